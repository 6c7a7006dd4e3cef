//! Equivalents of Apache ZooKeeper's maintenance scripts, with the same options, output and exit codes. The scripts in
//! `bin/` call them.

mod compare;
mod initialize;
mod mode;
mod purge;
mod snapshot;
mod txnlog;

use crate::terminal::output::stdout;
use std::io::{self};
use std::process::ExitCode;
use zooid_ops::inspect::Format;

use clap::Subcommand;
use zooid_server::StartError;

use crate::terminal::output::print_error;

/// The Java-compatible subcommands.
#[derive(Subcommand)]
pub(crate) enum Tool {
    #[command(name = "txnlog")]
    TxnLog(txnlog::TxnLogArgs),
    Snapshot(snapshot::SnapshotArgs),
    SnapshotCompare(compare::CompareArgs),
    SnapshotSummary(snapshot::SummaryArgs),
    Purge(purge::PurgeArgs),
    Initialize(initialize::InitializeArgs),
    Mode(mode::ModeArgs),
}

/// The tools that exit with 1 on a usage error, as in Apache ZooKeeper. The others exit with 2.
const USAGE_EXITS_1: [&str; 3] = ["txnlog", "purge", "initialize"];

/// Runs a tool. A broken pipe, as with `| head`, is not an error.
pub(crate) fn run(tool: Tool) -> anyhow::Result<ExitCode> {
    let done = match tool {
        Tool::TxnLog(args) => txnlog::run(&args),
        Tool::Snapshot(args) => snapshot::run(&args),
        Tool::SnapshotCompare(args) => compare::run(&args),
        Tool::SnapshotSummary(args) => snapshot::summary(&args),
        Tool::Purge(args) => purge::run(args),
        Tool::Initialize(args) => initialize::run(&args),
        Tool::Mode(args) => mode::run(args),
    };
    let Err(error) = done else { return done };
    let kind = error.downcast_ref().map(io::Error::kind);
    if kind == Some(io::ErrorKind::BrokenPipe) {
        return Ok(ExitCode::SUCCESS);
    }
    match error.downcast_ref::<StartError>() {
        Some(refused) => {
            print_error(&format!("zooid: {refused}"));
            Ok(ExitCode::from(refused.exit_code()))
        }
        None => Err(error),
    }
}

/// Rewrites Apache ZooKeeper's single-dash `-json` option to `--ncdu`.
pub(crate) fn translate(words: &mut [std::ffi::OsString]) {
    if words.get(1).is_some_and(|command| command == "snapshot") {
        for word in words.iter_mut().filter(|word| *word == "-json") {
            *word = "--ncdu".into();
        }
    }
}

/// Returns a command's exit code for a usage error.
pub(crate) fn usage_code(command: Option<&std::ffi::OsString>) -> u8 {
    let exits_1 = |command: &std::ffi::OsString| USAGE_EXITS_1.iter().any(|name| command == name);
    if command.is_some_and(exits_1) { 1 } else { 2 }
}

fn format(json: bool, csv: bool) -> Format {
    match (json, csv) {
        (true, _) => Format::Json,
        (_, true) => Format::Csv,
        _ => Format::Text,
    }
}
