//! `zooid wait` and `zooid barrier`: block a script until a condition is met.

use std::ffi::OsString;

use anyhow::ensure;
use clap::{Args, Subcommand};
use tokio::time::sleep;
use zooid_recipes::{Barrier, Condition, DoubleBarrier};

use super::child::{self, ChildCommand, Termination};
use super::connect::{self, CommandLifetime, RecipeConnectionArgs, WaitTimeoutArgs};
use crate::shared::retry::RETRY_DELAY;
use crate::terminal::output::print_error;

/// Wait until a node meets a condition.
///
/// Without an option, wait until the node exists.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid wait /app/ready                          until it exists
  zooid wait --gone /app/maintenance
  zooid wait --value done --wait 10m /jobs/import || echo 'not yet'
  zooid wait --children 3 /groups/workers        until it has three children

Exit codes: 0 if the condition is met, 1 (or -E) on timeout, 125 if zooid failed.")]
pub(crate) struct WaitArgs {
    /// Path of the node.
    path: String,
    /// Wait until the node does not exist.
    #[arg(long, group = "what")]
    gone: bool,
    /// Wait until the node's data equals TEXT.
    #[arg(long, value_name = "TEXT", group = "what")]
    value: Option<String>,
    /// Wait until the node has at least NUMBER children.
    #[arg(long, value_name = "NUMBER", group = "what")]
    children: Option<usize>,
    #[command(flatten)]
    wait_limit: WaitTimeoutArgs,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

impl WaitArgs {
    fn condition(&self) -> Condition {
        match (&self.value, self.children) {
            (Some(text), _) => Condition::Data(text.clone().into_bytes()),
            (_, Some(count)) => Condition::MinChildren(count),
            _ if self.gone => Condition::Absent,
            _ => Condition::Exists,
        }
    }
}

pub(super) fn wait(args: &WaitArgs) -> anyhow::Result<Termination> {
    connect::run(
        &args.server,
        CommandLifetime::OneShot,
        async |client, signals| {
            let condition = args.condition();
            let is_met = async {
                match args.wait_limit.is_zero() {
                    true => condition.check(client, &args.path).await,
                    false => condition.wait(client, &args.path).await.map(|()| true),
                }
            };
            let is_met = signals
                .interruptible(args.wait_limit.within(is_met))
                .await?;
            Ok(match is_met.transpose()? {
                Some(true) => Termination::Exited(0),
                _ => args.wait_limit.timed_out(),
            })
        },
    )
}

/// Let scripts on several hosts wait for each other.
#[derive(Args)]
pub(crate) struct BarrierArgs {
    #[command(subcommand)]
    what: BarrierCommand,
}

#[derive(Subcommand)]
enum BarrierCommand {
    /// Close the barrier, so that `barrier wait` blocks.
    Close(BarrierPathArgs),
    /// Open the barrier and release all waiters.
    Open(BarrierPathArgs),
    /// Wait until the barrier is open.
    Wait(BarrierWaitArgs),
    /// Start COMMAND when all members have arrived, and exit when all have finished.
    Run(BarrierRunArgs),
}

#[derive(Args)]
struct BarrierPathArgs {
    /// Path of the node that exists while the barrier is closed.
    path: String,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

#[derive(Args)]
struct BarrierWaitArgs {
    /// Path of the node that exists while the barrier is closed.
    path: String,
    #[command(flatten)]
    wait_limit: WaitTimeoutArgs,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

#[derive(Args)]
#[command(after_help = super::help("  zooid barrier run --members 3 /steps/1 -- load-data.sh"))]
struct BarrierRunArgs {
    /// Path of the barrier. Do not use it for anything else.
    path: String,
    /// Number of members.
    #[arg(short, long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    members: u32,
    #[command(flatten)]
    wait_limit: WaitTimeoutArgs,
    /// The command and its arguments.
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

pub(super) fn barrier(args: &BarrierArgs) -> anyhow::Result<Termination> {
    match &args.what {
        BarrierCommand::Close(args) => gate(args, true),
        BarrierCommand::Open(args) => gate(args, false),
        BarrierCommand::Wait(args) => {
            connect::run(
                &args.server,
                CommandLifetime::OneShot,
                async |client, signals| {
                    let barrier = Barrier::new(client, &args.path);
                    let open = async {
                        // A zero limit allows one check.
                        match args.wait_limit.is_zero() {
                            true => barrier.is_closed().await.map(|is_closed| !is_closed),
                            false => barrier.wait().await.map(|()| true),
                        }
                    };
                    let open = signals.interruptible(args.wait_limit.within(open)).await?;
                    Ok(match open.transpose()? {
                        Some(true) => Termination::Exited(0),
                        _ => args.wait_limit.timed_out(),
                    })
                },
            )
        }
        BarrierCommand::Run(args) => run_in_barrier(args),
    }
}

fn gate(args: &BarrierPathArgs, closes: bool) -> anyhow::Result<Termination> {
    connect::run(
        &args.server,
        CommandLifetime::OneShot,
        async |client, signals| {
            let barrier = Barrier::with(client, &args.path, args.server.setup(None));
            let done = async {
                match closes {
                    true => barrier.close().await,
                    false => barrier.open().await,
                }
            };
            signals.interruptible(done).await??;
            Ok(Termination::Exited(0))
        },
    )
}

fn run_in_barrier(args: &BarrierRunArgs) -> anyhow::Result<Termination> {
    ensure!(
        !args.wait_limit.no_wait,
        "--no-wait is not supported: every member waits for the last one to arrive"
    );
    if args.wait_limit.is_zero() {
        return Ok(args.wait_limit.timed_out());
    }
    connect::run(
        &args.server,
        CommandLifetime::OneShot,
        async |client, signals| {
            let setup = args.server.setup(None);
            let barrier = DoubleBarrier::with(client, &args.path, args.members as usize, setup);
            let enter = async {
                loop {
                    match barrier.enter().await {
                        // Enter again with a new session.
                        Err(error) if error.is_transient() => {
                            print_error(&format!("zooid: {error}: waiting again"));
                        }
                        entered => return entered,
                    }
                    sleep(RETRY_DELAY).await;
                }
            };
            let inside = signals.interruptible(args.wait_limit.within(enter)).await?;
            let Some(inside) = inside.transpose()? else {
                return Ok(args.wait_limit.timed_out());
            };
            let work = ChildCommand {
                command: &args.command,
                ..ChildCommand::default()
            };
            let ended = child::run(work, None, signals).await?;
            if let Err(error) = signals.interruptible(inside.leave()).await? {
                let program = args.command[0].display();
                print_error(&format!(
                    "zooid: {error}: the other barrier members may not have finished, but {program} {ended}"
                ));
            }
            Ok(ended)
        },
    )
}
