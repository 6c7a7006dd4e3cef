//! `zooid log`, `show`, `diff` and `undo`: the commands on top of [`zooid_history`].
//!
//! - `location`: the shared options; `source`: files or a member; `clients`: who made a change
//! - `format`, `patch`, `json`: output

mod clients;
mod diff;
mod format;
mod json;
mod location;
mod log;
mod patch;
mod show;
mod source;
mod undo;
mod undo_subtree;
mod undo_target;

use crate::terminal::output::stdout;
use std::io::{self};
use std::process::ExitCode;

use clap::Subcommand;

/// The history commands.
#[derive(Subcommand)]
pub(crate) enum HistoryCommand {
    Log(Box<log::LogArgs>),
    Show(Box<show::ShowArgs>),
    Diff(Box<diff::DiffArgs>),
    Undo(Box<undo::UndoArgs>),
}

/// Runs a command. A closed pipe, as after `head`, is not an error.
pub(crate) fn run(command: HistoryCommand) -> anyhow::Result<ExitCode> {
    let location = match &command {
        HistoryCommand::Log(args) => &args.location,
        HistoryCommand::Show(args) => &args.location,
        HistoryCommand::Diff(args) => &args.location,
        HistoryCommand::Undo(args) => &args.location,
    };
    let _watchdog = location.memory.watch(1);
    let source = location.resolve()?;
    let result = match &command {
        HistoryCommand::Log(args) => log::run(args, &source),
        HistoryCommand::Show(args) => show::run(args, &source),
        HistoryCommand::Diff(args) => diff::run(args, &source),
        HistoryCommand::Undo(args) => undo::run(args, &source),
    };
    result.or_else(|error| match error.downcast_ref().map(io::Error::kind) {
        Some(io::ErrorKind::BrokenPipe) => Ok(ExitCode::SUCCESS),
        _ => Err(source.explain(error)),
    })
}
