//! The `--exec` option of the commands that react to events.

use std::ffi::OsString;

use clap::Args;

use super::child::{self, ChildCommand, Termination};
use super::signals::Signals;
use crate::terminal::output::print_error;

#[derive(Args)]
pub(super) struct ExecArgs {
    /// Run this command, with all remaining arguments. `-- COMMAND` is equivalent.
    #[arg(long, value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true)]
    exec: Vec<OsString>,
    #[arg(
        last = true,
        value_name = "COMMAND",
        conflicts_with = "exec",
        hide = true
    )]
    command: Vec<OsString>,
}

impl ExecArgs {
    /// The command, if there is one.
    pub(super) fn words(&self) -> Option<&[OsString]> {
        let mut both = [&self.exec, &self.command].into_iter();
        both.find(|words| !words.is_empty()).map(Vec::as_slice)
    }
}

/// Runs a command and reports its failure without failing. An error means that this process must exit.
pub(super) async fn each_time(work: ChildCommand<'_>, signals: &mut Signals) -> anyhow::Result<()> {
    let command = work.command;
    let ended = child::run(work, None, signals).await?;
    signals.check()?;
    report_failure(command, ended);
    Ok(())
}

/// Reports how a command ended, unless it succeeded.
pub(super) fn report_failure(command: &[OsString], ended: Termination) {
    if !ended.is_success() {
        print_error(&format!("zooid: {} {ended}", command[0].display()));
    }
}
