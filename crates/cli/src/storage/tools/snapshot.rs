//! `zooid snapshot` and `zooid snapshot-summary`: dump one snapshot.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::{format, stdout};
use crate::shared::memory_args::MemoryArgs;
use crate::terminal::output::print_error;

/// Print a snapshot (zkSnapShotToolkit.sh).
///
/// The file extension selects the compression: none, gzip or snappy. For a corrupt file, the readable part is printed,
/// followed by the location of the error. Exit codes: 0 on success; 1 if the file is corrupt or is not a snapshot; 2 if
/// it does not exist, or on a usage error.
#[derive(Args)]
#[command(after_help = "\
Examples:
  zooid snapshot /var/lib/zookeeper/version-2/snapshot.100000005
  zooid snapshot --json --data snapshot.5.gz | jq 'select(.path == \"/app\")'
  zooid snapshot --ncdu snapshot.5 | ncdu -f-      browse by size")]
pub(crate) struct SnapshotArgs {
    /// The snapshot, such as snapshot.5.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Include node data, in Base64. With --json, valid UTF-8 is printed as text.
    #[arg(short, long, conflicts_with = "ncdu")]
    data: bool,
    /// Print one JSON object per line: nodes first, then sessions.
    #[arg(long, conflicts_with_all = ["csv", "ncdu"])]
    json: bool,
    /// Print the nodes as CSV.
    #[arg(long, conflicts_with = "ncdu")]
    csv: bool,
    /// Print sizes in the JSON format of the ncdu disk usage viewer (-json in Apache ZooKeeper, also accepted). All node
    /// paths are held in memory.
    #[arg(long)]
    ncdu: bool,
    #[command(flatten)]
    memory: MemoryArgs,
}

pub(super) fn run(args: &SnapshotArgs) -> anyhow::Result<ExitCode> {
    let path = args.file.as_path();
    let wrong = match fs::metadata(path) {
        Ok(meta) if meta.is_dir() => {
            Some("is a directory; snapshots are the files snapshot.* in it".to_owned())
        }
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    };
    if let Some(wrong) = wrong {
        print_error(&format!("zooid: {}: {wrong}", path.display()));
        return Ok(ExitCode::from(2));
    }
    let _watchdog = args.memory.watch(1);
    let mut out = stdout();
    match args.ncdu {
        true => zooid_ops::inspect::ncdu(path, &mut out)?,
        false => zooid_ops::inspect::dump_snapshot(
            path,
            format(args.json, args.csv),
            args.data,
            &mut out,
        )?,
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Show subtree sizes (zkSnapshotRecursiveSummaryToolkit.sh).
///
/// Prints the node count and data size of each subtree. All node paths are held in memory, but not their data. Exit
/// codes: 0 on success; 1 if the file cannot be read or the node does not exist; 2 on a usage error.
#[derive(Args)]
pub(crate) struct SummaryArgs {
    /// The snapshot, such as snapshot.5.
    file: PathBuf,
    /// Root of the subtree to summarise.
    #[arg(default_value = "/")]
    start: String,
    /// Maximum depth below START; 0 shows every node that has children.
    #[arg(default_value_t = 0)]
    depth: usize,
    #[command(flatten)]
    memory: MemoryArgs,
}

pub(super) fn summary(args: &SummaryArgs) -> anyhow::Result<ExitCode> {
    let _watchdog = args.memory.watch(1);
    zooid_ops::inspect::summary(&args.file, &args.start, args.depth, &mut stdout())?;
    Ok(ExitCode::SUCCESS)
}
