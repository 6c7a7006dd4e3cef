//! `zooid txnlog`: dumps, repairs or truncates a transaction log.

use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use zooid_ops::inspect::{LogDump, RepairDecision};

use super::{format, stdout};
use crate::terminal::output::print_error;

/// Print, repair or truncate a transaction log (zkTxnLogToolkit.sh).
///
/// The log of a running server can be printed. Exit codes: 0 on success; 1 if a file cannot be read, an entry cannot be
/// decoded, or on a usage error; 3 if --recover or --chop would write to a data directory that another process has
/// locked.
#[derive(Args)]
#[command(after_help = "\
Examples:
  zooid txnlog /var/lib/zookeeper/version-2/log.1
  zooid txnlog --from 0x100000005 --to 0x100000010 --json /var/lib/zookeeper
  zooid txnlog --recover --yes log.1       writes log.1.fixed
  zooid txnlog --chop --zxid 0x5 log.1     writes log.1.chopped5")]
pub(crate) struct TxnLogArgs {
    /// A log file, such as log.1, or a data directory to read all its logs.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print the entries (the default).
    #[arg(short, long)]
    dump: bool,
    /// Write FILE.fixed with corrected checksums, prompting for each mismatch.
    #[arg(short, long, conflicts_with_all = ["json", "csv", "from", "to"])]
    recover: bool,
    /// With --recover, also print the valid entries.
    #[arg(short, long)]
    verbose: bool,
    /// With --recover, correct all checksums without prompting.
    #[arg(short = 'y', long = "yes")]
    yes: bool,
    /// Write FILE.choppedZXID, a copy truncated after the transaction given by --zxid.
    #[arg(short, long)]
    chop: bool,
    /// The last transaction that --chop keeps, such as 0x1a or 26.
    #[arg(short, long, value_name = "ZXID", value_parser = zxid)]
    zxid: Option<i64>,
    /// First zxid to print.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    from: Option<i64>,
    /// Last zxid to print.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    to: Option<i64>,
    /// Print one JSON object per transaction.
    #[arg(long, conflicts_with = "csv")]
    json: bool,
    /// Print CSV, with one row per operation of a multi.
    #[arg(long)]
    csv: bool,
}

pub(super) fn run(args: &TxnLogArgs) -> anyhow::Result<ExitCode> {
    let mut out = stdout();
    let mut warn = |text| print_error(&format!("zooid: {text}"));
    let is_intact = if let Some(zxid) = args.zxid.filter(|_| args.chop) {
        advise(
            &args.file,
            &zooid_ops::inspect::chop(&args.file, zxid, &mut out)?,
        );
        true
    } else if args.recover {
        let decide = |out: &mut _, entry: &str| decide(args.yes, out, entry);
        let repaired = zooid_ops::inspect::fix_checksums(
            &args.file,
            args.verbose,
            &mut out,
            decide,
            &mut warn,
        )?;
        match &repaired {
            Some(repaired) => advise(&args.file, &repaired.path),
            None => print_error("Recovery aborted."),
        }
        repaired.is_none_or(|repaired| repaired.is_complete)
    } else {
        let dump = LogDump {
            file: args.file.clone(),
            from: args.from,
            to: args.to,
            format: format(args.json, args.csv),
        };
        zooid_ops::inspect::dump_log(&dump, &mut out, &mut warn)?
    };
    Ok(ExitCode::from(u8::from(!is_intact)))
}

fn decide(yes: bool, out: &mut impl Write, entry: &str) -> anyhow::Result<RepairDecision> {
    if yes {
        write!(out, "CRC FIXED - {entry}")?;
        return Ok(RepairDecision::Fix);
    }
    write!(out, "CRC ERROR - {entry}")?;
    loop {
        write!(out, "Would you like to fix it (Yes/No/Abort) ? ")?;
        out.flush()?;
        let mut line = String::new();
        if io::stdin().lock().read_line(&mut line)? == 0 {
            bail!("standard input ended before an answer: use --yes to correct all checksums");
        }
        match line
            .trim_start()
            .chars()
            .next()
            .map(|letter| letter.to_ascii_uppercase())
        {
            Some('Y') => return Ok(RepairDecision::Fix),
            Some('N') => return Ok(RepairDecision::Keep),
            Some('A') => return Ok(RepairDecision::Abort),
            _ => {}
        }
    }
}

fn advise(old: &Path, new: &Path) {
    print_error(&format!(
        "zooid: a server reads every file named log.*: before the next start, move {} out of the data directory or \
         over {}",
        new.display(),
        old.display()
    ));
}

/// Parses a zxid: hexadecimal after `0x`, otherwise decimal.
fn zxid(text: &str) -> Result<i64, &'static str> {
    let zxid = zooid_model::id::parse_id(text).or_else(|| text.parse().ok());
    zxid.filter(|zxid| *zxid >= 0)
        .ok_or("expected a zxid such as 0x1a or 26")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxids_parse_as_hex_or_decimal() {
        assert_eq!(zxid("0x1A"), Ok(26));
        assert_eq!(zxid("26"), Ok(26));
        for wrong in ["", "0x", "1a", "-1", "0x-1", "0xffffffffffffffff"] {
            assert!(zxid(wrong).is_err(), "{wrong}");
        }
    }
}
