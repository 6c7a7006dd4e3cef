//! Dumps transaction logs, as `TxnLogToolkit` does.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::bail;
use zooid_proto::txn::LogEntry;
use zooid_store::{DataDirs, OsFileSystem};

use crate::inspect::format::Format;
use crate::inspect::log_file::{ends_complete, open, title};
use crate::inspect::txn;
use zooid_model::terminal::json_line;

/// What to dump.
#[derive(Debug, Clone)]
pub struct LogDump {
    /// A log file, or a data directory for all its logs.
    pub file: PathBuf,
    /// The first zxid.
    pub from: Option<i64>,
    /// The last zxid.
    pub to: Option<i64>,
    /// The output format.
    pub format: Format,
}

/// Writes the transactions to `out`. Returns whether all entries were intact; `warn` receives each defect.
///
/// # Errors
/// A file cannot be read or is not a log, or `out` fails.
pub fn dump_log(
    args: &LogDump,
    out: &mut impl Write,
    warn: &mut impl FnMut(String),
) -> anyhow::Result<bool> {
    if args.format == Format::Csv {
        out.write_all(txn::COLUMNS.as_bytes())?;
    }
    let mut intact = true;
    for log in logs(args)? {
        intact &= dump_one(&log, args, out, warn)?;
    }
    out.flush()?;
    Ok(intact)
}

/// The logs that may hold the range.
fn logs(args: &LogDump) -> anyhow::Result<Vec<PathBuf>> {
    let file = &args.file;
    if !file.is_dir() {
        return Ok(vec![file.clone()]);
    }
    let absolute = file.canonicalize()?;
    let dir = DataDirs::outer(&absolute).unwrap_or(&absolute);
    let logs = DataDirs::new(dir, None).logs(&OsFileSystem)?;
    if logs.is_empty() {
        bail!(
            "{}: there is no log here or in version-2; if dataLogDir is set, use that directory",
            file.display()
        );
    }
    let (from, to) = (args.from.unwrap_or(0), args.to.unwrap_or(i64::MAX));
    let ends = logs.iter().skip(1).map(|next| next.zxid).chain([i64::MAX]);
    let wanted = logs
        .iter()
        .zip(ends)
        .filter(|(log, next)| log.zxid <= to && *next > from);
    Ok(wanted.map(|(log, _)| log.path.clone()).collect())
}

/// Dumps one log, and returns whether it is intact.
///
/// A generic function would be compiled in the caller's crate, which may be unoptimised.
fn dump_one(
    path: &Path,
    args: &LogDump,
    out: &mut dyn Write,
    mut warn: &mut dyn FnMut(String),
) -> anyhow::Result<bool> {
    let mut log = open(path)?;
    let is_text = args.format == Format::Text;
    if is_text {
        out.write_all(title(&log).as_bytes())?;
    }
    let (from, to) = (args.from.unwrap_or(i64::MIN), args.to.unwrap_or(i64::MAX));
    let (mut count, mut intact) = (0_u64, true);
    while let Some((entry, stored)) = log.next_unchecked()? {
        if entry.zxid < from {
            continue;
        }
        if entry.zxid > to {
            break;
        }
        count += 1;
        let is_right = stored == u64::from(entry.checksum);
        let decoded = match LogEntry::decode(entry.payload) {
            Ok(decoded) => decoded,
            Err(error) => {
                let (at, zxid) = (entry.offset, entry.zxid);
                let sum = if is_right {
                    ""
                } else {
                    ", and its checksum is wrong"
                };
                let path = path.display();
                out.flush()?;
                warn(format!(
                    "{path}: the entry at offset {at} (zxid {zxid:#x}) cannot be decoded: {error}{sum}"
                ));
                intact = false;
                continue;
            }
        };
        if args.format == Format::Json {
            let mut line = txn::json(entry.offset, &decoded);
            if !is_right {
                line.crc_error = Some(true);
            }
            writeln!(out, "{}", json_line(&line))?;
        } else if args.format == Format::Csv {
            out.write_all(txn::rows(entry.offset, &decoded).as_bytes())?;
        } else {
            let text = txn::text(&decoded);
            if !is_right {
                write!(out, "CRC ERROR - {text}")?;
            }
            out.write_all(text.as_bytes())?;
        }
    }
    if is_text {
        writeln!(out, "EOF reached after {count} txns.")?;
    }
    out.flush()?;
    Ok(ends_complete(&log, &mut warn) && intact)
}
