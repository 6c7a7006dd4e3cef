//! `zooid transfer-leader`: moves leadership to another member.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use zooid_options::ConnectionArgs;
use zooid_probe::Prober;

use crate::ensemble::args::positive_seconds;
use crate::executor::block_on;
use crate::output::{print, print_json};

/// How long each member may take to answer while the ensemble is discovered.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Move leadership to another member, and wait until it serves.
///
/// The address of any member is enough. Like reconfig, it requires WRITE permission on /zookeeper/config or the super
/// user, but not reconfigEnabled. The exit code is 0 if MEMBER leads afterwards, and 1 if the transfer failed.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid transfer-leader --auth-file super.auth                 to any other voter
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
    connection: ConnectionArgs,
}

pub(crate) fn run(args: &TransferLeaderArgs) -> anyhow::Result<ExitCode> {
    let connection = args.connection.resolve()?;
    let prober = Prober::new(Some(&connection.servers), None, 0, connection.security);
    let prober = prober.map_err(anyhow::Error::msg)?;
    let mut prober = prober.with_auth(connection.auth).best_effort(PROBE_TIMEOUT);
    let transfer =
        zooid_ops::leadership::transfer(&mut prober, args.member.as_deref(), args.timeout);
    let done = block_on(transfer)??;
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
