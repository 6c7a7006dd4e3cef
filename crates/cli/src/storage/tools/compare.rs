//! `zooid snapshot-compare`: compares two snapshots.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use zooid_ops::inspect::Thresholds;

use super::stdout;
use crate::shared::memory_args::MemoryArgs;

/// Compare two snapshots (zkSnapshotComparer.sh).
///
/// All node paths are held in memory, but not their data. Exit codes: 0 on success, even if the snapshots differ; 1 if a
/// file cannot be read; 2 on a usage error.
#[derive(Args)]
#[command(after_help = "\
Examples:
  zooid snapshot-compare -l snapshot.5 -r snapshot.9 -b 1024 -n 100     show subtrees that changed in size
  zooid snapshot-compare -l snapshot.5 -r snapshot.9 --changes          list every node that differs")]
pub(crate) struct CompareArgs {
    /// The first snapshot.
    #[arg(short, long, value_name = "FILE")]
    left: PathBuf,
    /// The second snapshot.
    #[arg(short, long, value_name = "FILE")]
    right: PathBuf,
    /// Show nodes whose subtrees differ by more than this many bytes.
    #[arg(
        short,
        long,
        value_name = "SIZE",
        value_parser = zooid_model::units::parse_size,
        required_unless_present = "changes"
    )]
    bytes: Option<u64>,
    /// Show nodes whose subtrees differ by more than this many nodes.
    #[arg(
        short,
        long,
        value_name = "NUMBER",
        required_unless_present = "changes"
    )]
    nodes: Option<u64>,
    /// Also print each comparison, and the differences below the thresholds.
    #[arg(short, long)]
    debug: bool,
    /// Explore interactively: press Enter for the next depth, or type a depth or a path.
    #[arg(short, long)]
    interactive: bool,
    /// List only the nodes that were added (+), removed (-) or changed (~: data, acl).
    #[arg(long, conflicts_with_all = ["bytes", "nodes", "debug", "interactive"])]
    changes: bool,
    #[command(flatten)]
    memory: MemoryArgs,
}

pub(super) fn run(args: &CompareArgs) -> anyhow::Result<ExitCode> {
    let _watchdog = args.memory.watch(1);
    if args.changes {
        zooid_ops::inspect::changed_nodes(&args.left, &args.right, &mut stdout())?;
    } else {
        let thresholds = Thresholds {
            bytes: args.bytes.unwrap_or(0),
            nodes: args.nodes.unwrap_or(0),
            debug: args.debug,
        };
        let input = args.interactive.then(|| std::io::stdin().lock());
        zooid_ops::inspect::compare_sizes(
            &args.left,
            &args.right,
            thresholds,
            input,
            &mut stdout(),
        )?;
    }
    Ok(ExitCode::SUCCESS)
}
