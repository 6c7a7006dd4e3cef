//! Writes a repaired or truncated copy of a transaction log. The original stays unchanged.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use zooid_proto::txn::LogEntry;
use zooid_proto::zxid::{counter, epoch};
use zooid_runtime::StartError;
use zooid_runtime::startup::claim;
use zooid_store::files::unfinished;
use zooid_store::layout::DirLocks;
use zooid_store::log::END_BYTE;
use zooid_store::{DataDirs, OsFileSystem};

use crate::inspect::log_file::{ends_complete, open, title};
use crate::inspect::txn;

/// A log that gets its name only when it is complete. A server reads every file named `log.*`, so the temporary
/// file has the name that servers ignore and clean up, not that of an `AtomicFile`.
struct StagedLogFile {
    file: BufWriter<File>,
    temp_path: PathBuf,
    path: PathBuf,
    _claim: Option<DirLocks>,
}

impl StagedLogFile {
    fn create(path: PathBuf) -> anyhow::Result<StagedLogFile> {
        let claim = lock_enclosing_data_dir(&path)?;
        let temp_path = unfinished(&path);
        let file = File::create(&temp_path)
            .with_context(|| format!("cannot create {}", path.display()))?;
        Ok(StagedLogFile {
            file: BufWriter::new(file),
            temp_path,
            path,
            _claim: claim,
        })
    }

    fn put(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let path = &self.path;
        (self.file.write_all(bytes)).with_context(|| format!("cannot write {}", path.display()))
    }

    fn entry(&mut self, checksum: u64, payload: &[u8]) -> anyhow::Result<()> {
        self.put(&checksum.to_be_bytes())?;
        self.put(&u32::try_from(payload.len())?.to_be_bytes())?;
        self.put(payload)?;
        self.put(&[END_BYTE])
    }

    fn finish(mut self) -> anyhow::Result<()> {
        let path = &self.path;
        let synced = self
            .file
            .flush()
            .and_then(|()| self.file.get_ref().sync_all());
        synced
            .and_then(|()| fs::rename(&self.temp_path, path))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

impl Drop for StagedLogFile {
    fn drop(&mut self) {
        // After `finish` has renamed the file, there is nothing to remove.
        let _ = fs::remove_file(&self.temp_path);
    }
}

/// Locks the data directory that contains the file, if any.
fn lock_enclosing_data_dir(path: &Path) -> Result<Option<DirLocks>, StartError> {
    let around = path
        .parent()
        .and_then(|dir| match dir.as_os_str().is_empty() {
            true => Path::new(".").canonicalize().ok(),
            false => dir.canonicalize().ok(),
        });
    let Some(dir) = around.as_deref().and_then(DataDirs::outer) else {
        return Ok(None);
    };
    let dirs = DataDirs::new(dir, None);
    claim::claim(&dirs, &OsFileSystem, false).map(Some)
}

/// `FILE.SUFFIX`.
fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// The decision about an entry with a wrong checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairDecision {
    /// Store the computed checksum.
    Fix,
    /// Keep the stored checksum.
    Keep,
    /// Write no file.
    Abort,
}

/// The result of [`fix_checksums`].
#[derive(Debug)]
pub struct RepairResult {
    /// The new file.
    pub path: PathBuf,
    /// Whether the log ended after a complete entry.
    pub is_complete: bool,
}

/// Writes `PATH.fixed`. `decide` gets the text of each entry with a wrong checksum. Returns `None` if it aborts.
///
/// # Errors
/// The target exists, a server uses the directory, an entry cannot be decoded, or I/O fails.
pub fn fix_checksums<W: Write>(
    path: &Path,
    verbose: bool,
    out: &mut W,
    mut decide: impl FnMut(&mut W, &str) -> anyhow::Result<RepairDecision>,
    warn: &mut impl FnMut(String),
) -> anyhow::Result<Option<RepairResult>> {
    let mut log = open(path)?;
    let target = with_suffix(path, ".fixed");
    if target.exists() {
        bail!(
            "{} already exists: remove it, or give it another name",
            target.display()
        );
    }
    let mut new = StagedLogFile::create(target.clone())?;
    out.write_all(title(&log).as_bytes())?;
    new.put(log.header())?;
    let (mut count, mut fixed) = (0_u64, 0_u64);
    while let Some((entry, mut stored)) = log.next_unchecked()? {
        let computed = u64::from(entry.checksum);
        if stored != computed || verbose {
            let decoded = LogEntry::decode(entry.payload).with_context(|| {
                format!(
                    "{}: the entry at offset {} (zxid {:#x}) cannot be decoded, and no checksum repairs that; \
                     --chop keeps what is before it",
                    path.display(),
                    entry.offset,
                    entry.zxid
                )
            })?;
            let text = txn::text(&decoded);
            if stored != computed {
                match decide(out, &text)? {
                    RepairDecision::Fix => (stored, fixed) = (computed, fixed + 1),
                    RepairDecision::Keep => {}
                    RepairDecision::Abort => return Ok(None),
                }
            }
            if verbose {
                out.write_all(text.as_bytes())?;
            }
        }
        new.entry(stored, entry.payload)?;
        count += 1;
    }
    let is_complete = ends_complete(&log, warn);
    new.finish()?;
    writeln!(out, "EOF reached after {count} txns.")?;
    let name = target.display();
    writeln!(
        out,
        "Recovery file {name} has been written with {fixed} fixed CRC error(s)"
    )?;
    out.flush()?;
    Ok(Some(RepairResult {
        path: target,
        is_complete,
    }))
}

/// Writes `PATH.choppedZXID`, which ends with the transaction `zxid`.
///
/// # Errors
/// The log does not contain `zxid` or ends with it, a server uses the directory, or I/O fails.
pub fn chop(path: &Path, zxid: i64, out: &mut impl Write) -> anyhow::Result<PathBuf> {
    let mut log = open(path)?;
    let target = with_suffix(path, &format!(".chopped{zxid}"));
    let mut new = StagedLogFile::create(target.clone())?;
    out.write_all(title(&log).as_bytes())?;
    new.put(log.header())?;
    let (mut count, mut previous) = (0_u64, None);
    while let Some(entry) = log.next_entry()? {
        if let Some(previous) = previous
            && let Some(kind) = gap(previous, entry.zxid)
        {
            let next = entry.zxid;
            writeln!(out, "There is {kind} gap between {previous:x} and {next:x}")?;
        }
        if entry.zxid > zxid {
            if previous != Some(zxid) {
                out.flush()?;
                bail!(
                    "{} does not contain zxid {zxid:#x}: nothing was written",
                    path.display()
                );
            }
            new.finish()?;
            writeln!(out, "Chopping at {zxid:x} new log has {count} records")?;
            out.flush()?;
            return Ok(target);
        }
        new.entry(u64::from(entry.checksum), entry.payload)?;
        previous = Some(entry.zxid);
        count += 1;
    }
    writeln!(out, "EOF reached after {count} txns.")?;
    out.flush()?;
    bail!(
        "{} has nothing after zxid {zxid:#x}: nothing was written",
        path.display()
    )
}

/// Classifies the zxid gap between two consecutive transactions, if there is one.
fn gap(previous: i64, next: i64) -> Option<&'static str> {
    if next == previous + 1 {
        None
    } else if epoch(previous) == epoch(next) {
        Some("intra-epoch")
    } else {
        (counter(next) != 1).then_some("inter-epoch")
    }
}
