//! `zooid link promote`: makes a standby writable when its source is gone.

use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use zooid_link::promote::promote;
use zooid_options::link::TrustArgs;

use super::print::{ProgressPrinter, timestamp, warn_about};
use super::{TargetArgs, with_session};
use crate::shared::executor;
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::print_error;

/// Make the target of a link writable after its source was lost.
///
/// The command ends the link for good, raises the sequence counters, deletes the copies of ephemeral nodes and removes the target's
/// write fences. Writes that the link had not replicated are lost. If the source still works, use `zooid link switch`.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid link promote --name standby --to b1:2181")]
pub(super) struct PromoteArgs {
    /// Name of the link.
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Promote even if the link still reaches its source or has not completed its full sync.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    target: TargetArgs,
}

pub(super) fn run(args: &PromoteArgs) -> anyhow::Result<ExitCode> {
    let connection = args.target.resolve()?;
    let promotion = executor::block_on(with_session("target", &connection, async |target| {
        let (printer, trust) = (ProgressPrinter::new(), args.trust.resolve());
        promote(target, &args.name, &trust, args.force, &|step| {
            printer.print(step)
        })
        .await
    }))??;
    warn_about(&promotion.cleanup);
    if let count @ 1.. = promotion.link.problems.unreadable {
        print_error(&format!(
            "zooid: warning: the link could not read {count} of the source's subtrees, which are missing here"
        ));
    }
    let state = &promotion.link.state;
    if state.is_syncing() {
        print_error(
            "zooid: warning: the link did not complete its full sync, so nodes are missing here",
        );
    }
    let last_change = (state.time > 0).then(|| timestamp(state.time));
    let missing = match &last_change {
        Some(time) => format!(
            "The last replicated change was made at {time}. Later writes to the source are missing here.\n"
        ),
        None => String::new(),
    };
    let details =
        json!({"last_change": last_change, "unreadable": promotion.link.problems.unreadable});
    args.format.print(
        !promotion.is_repeated,
        details,
        &format!(
            "The target accepts writes: restart the clients with the address {}.\n\
         {missing}The source is not fenced. If it returns, keep clients away from it.\n",
            connection.servers,
        ),
    )?;
    Ok(ExitCode::SUCCESS)
}
