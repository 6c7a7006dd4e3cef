//! `zooid rebalance`: spreads client connections over the members.

use std::num::NonZeroU16;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use zooid_ops::clients::rebalance::{self, Balance};

use crate::shared::admin_args::AdminArgs;
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::print_error;

/// Spread client connections evenly over the members, as after a rolling restart.
///
/// It closes a few connections at a time, and waits until their clients have resumed their sessions. This requires an
/// administrator. The exit code is 1 if the members are not balanced afterwards.
#[derive(Args)]
#[command(after_help = "Example:\n  zooid rebalance --dry-run --context prod")]
pub(crate) struct RebalanceArgs {
    /// Close at most this many connections per second.
    #[arg(long, value_name = "COUNT", default_value = "20", value_parser = |text: &str| text.parse::<NonZeroU16>().map_err(|_| "expected a number from 1 to 65535"))]
    rate: NonZeroU16,
    /// Show how many clients would have to move, and disconnect none.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) fn run(args: &RebalanceArgs) -> anyhow::Result<ExitCode> {
    let balance = args.admin.run(async |admin| match args.dry_run {
        true => rebalance::dry_run(admin).await,
        false => rebalance::run(admin, args.rate, |now| print_error(&connections(now))).await,
    })?;
    let count = balance.disconnected;
    let summary = match (balance.balanced, args.dry_run) {
        (true, _) if count == 0 => "Already balanced.".to_owned(),
        (true, _) => format!("Balanced. Connections closed: {count}."),
        (false, true) => format!("Not balanced. Clients to move: {count}."),
        (false, false) => format!(
            "Not balanced. Connections closed: {count}. The other clients did not move: check that their connect \
             strings list every member."
        ),
    };
    args.format.print(
        count > 0 && !args.dry_run,
        json!(balance),
        &format!("{}\n{summary}\n", connections(&balance)),
    )?;
    Ok(ExitCode::from(u8::from(!balance.balanced && !args.dry_run)))
}

fn connections(balance: &Balance) -> String {
    let members = balance.members.iter().map(|one| match one.id {
        Some(id) => format!("{} on server.{id}", one.connections),
        None => format!("{} on {}", one.connections, one.address),
    });
    format!("Connections: {}", Vec::from_iter(members).join(", "))
}
