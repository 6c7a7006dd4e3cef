//! `zooid transfer-leader`: moves leadership to another member.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use zooid_ops::administrator::{Administrator, MemberEndpoint};
use zooid_ops::leadership;
use zooid_probe::hosts::port_of;

use crate::shared::admin_args::AdminArgs;
use crate::shared::ensemble::args::positive_seconds;
use crate::shared::executor::block_on;
use crate::terminal::output::{print, print_json};

/// Move leadership to another member, and wait until it serves.
///
/// The address of any member is enough. It requires an administrator or WRITE permission on /zookeeper/config,
/// but not reconfigEnabled. The exit code is 0 if MEMBER leads afterwards, and 1 if the transfer failed.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid transfer-leader --config zoo.cfg                       to any other voter
  zooid transfer-leader 2 --context prod                       to server.2")]
pub(crate) struct TransferLeaderArgs {
    /// Server ID or client address of the next leader [default: the leader chooses a voter].
    member: Option<String>,
    /// How long to wait for the new leader, such as 500ms or 1m.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = positive_seconds)]
    timeout: Duration,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) fn run(args: &TransferLeaderArgs) -> anyhow::Result<ExitCode> {
    let admin = administrator(&args.admin)?;
    let done = block_on(async {
        let mut prober = match admin.local_member() {
            Some(_) => admin.prober().await?,
            // A user with WRITE permission cannot store a temporary credential, and needs none.
            None => admin.login_prober()?,
        };
        let done = leadership::transfer(&mut prober, args.member.as_deref(), args.timeout).await;
        admin.close().await;
        done
    })??;
    let (old, new, epoch, ms) = (
        done.old_leader,
        done.new_leader,
        done.epoch,
        done.duration_ms,
    );
    match (args.json, done.changed) {
        (true, _) => print_json(&done)?,
        (false, true) => print(&format!(
            "Transferred leadership from server.{old} to server.{new} in {ms} ms (epoch {epoch}).\n"
        ))?,
        (false, false) => print(&format!(
            "server.{new} is already the leader (epoch {epoch}).\n"
        ))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Without options, the command goes to the default port, and uses that server's token if it is readable.
fn administrator(args: &AdminArgs) -> anyhow::Result<Administrator> {
    let connection = args.connection()?;
    let has_default_port =
        |member: MemberEndpoint| port_of(&member.address) == port_of(&connection.servers);
    match args.local(&connection) {
        Some(local) if args.names_local_member() => local,
        Some(Ok(local)) if local.local_member().is_some_and(has_default_port) => Ok(local),
        _ => Ok(Administrator::remote(
            &connection.servers,
            connection.security,
            connection.auth,
        )),
    }
}
