//! The coordination commands: locks, elections, groups, barriers, queues, watches and templates.
//!
//! The algorithms are in `zooid-recipes` and `zooid-template`. This module has the arguments, the output and the
//! supervision of child processes (`child`, `guard`, `process_tree`, `signals`).

mod child;
mod connect;
mod exec;
mod group;
mod lock;
mod process_tree;
mod queue;
mod render;
mod signals;
mod stragglers;
mod wait;
mod watch;
mod watchdog;

use std::ffi::OsString;
use std::io::{self, ErrorKind, Write as _};
use std::process::ExitCode;

use clap::Subcommand;
use jiff::Timestamp;

use crate::terminal::advice;
use crate::terminal::output::print_error;
use signals::Interrupted;

/// `--wait` elapsed, as for `flock`.
const EXIT_TIMED_OUT: u8 = 1;
/// The command was stopped because the hold was lost. This and the following codes match `timeout` and `env`.
const EXIT_LOST: u8 = 124;
/// This program failed, not the command.
const EXIT_FAILED: u8 = 125;
/// The command cannot be executed.
const EXIT_CANNOT_RUN: u8 = 126;
/// There is no such command.
const EXIT_NOT_FOUND: u8 = 127;

/// Returns the help footer of a command that runs a child command.
fn help(examples: &str) -> String {
    format!(
        "Examples:\n  {}\n\nExit codes: that of COMMAND, or 128 plus the signal that ended it; 1 (or -E) on timeout; 124 if \
         COMMAND was stopped because the hold was lost, or 137 if that took SIGKILL; 125 if zooid failed; 126 if COMMAND is \
         not executable; 127 if it was not found.",
        examples.trim_start()
    )
}

#[derive(Subcommand)]
pub(crate) enum RecipeCommand {
    Lock(lock::LockArgs),
    Semaphore(lock::SemaphoreArgs),
    Elect(lock::ElectArgs),
    Register(group::RegisterArgs),
    Members(group::MembersArgs),
    Wait(wait::WaitArgs),
    Barrier(wait::BarrierArgs),
    Queue(queue::QueueArgs),
    Watch(watch::WatchArgs),
    Config(render::ConfigArgs),
    #[command(hide = true)]
    Guard(watchdog::GuardArgs),
}

/// The commands that exit with [`EXIT_FAILED`] on a usage error.
const NAMES: [&str; 10] = [
    "lock",
    "semaphore",
    "elect",
    "register",
    "members",
    "wait",
    "barrier",
    "queue",
    "watch",
    "config",
];

pub(crate) fn run(recipe: &RecipeCommand) -> ExitCode {
    let done = match recipe {
        RecipeCommand::Guard(args) => return watchdog::run(args),
        RecipeCommand::Lock(args) => lock::lock(args),
        RecipeCommand::Semaphore(args) => lock::semaphore(args),
        RecipeCommand::Elect(args) => lock::elect(args),
        RecipeCommand::Register(args) => group::register(args),
        RecipeCommand::Members(args) => group::members(args),
        RecipeCommand::Wait(args) => wait::wait(args),
        RecipeCommand::Barrier(args) => wait::barrier(args),
        RecipeCommand::Queue(args) => queue::run(args),
        RecipeCommand::Watch(args) => watch::run(args),
        RecipeCommand::Config(args) => render::run(args),
    };
    match done {
        Ok(ended) => ended.code(),
        Err(error) => match error.downcast_ref() {
            Some(Interrupted(signal)) => watchdog::end_by(*signal),
            None => {
                print_error(&format!("zooid: {error:#}{}", advice::for_error(&error)));
                ExitCode::from(EXIT_FAILED)
            }
        },
    }
}

/// Formats Unix milliseconds as UTC, to the second.
fn format_time(millis: i64) -> String {
    let time = Timestamp::from_millisecond(millis).unwrap_or_default();
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Writes raw bytes to standard output. Returns `false` if the reader has closed it.
fn write_stdout(bytes: &[u8]) -> io::Result<bool> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true),
    }
}

/// Returns the exit code for a usage error, if `command` is a coordination command.
pub(crate) fn usage_code(command: Option<&OsString>) -> Option<u8> {
    let is_one = |command: &OsString| NAMES.iter().any(|name| command == name);
    command.is_some_and(is_one).then_some(EXIT_FAILED)
}
