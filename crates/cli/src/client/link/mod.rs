//! `zooid link`: replication between ensembles.

mod kafka;
mod print;
mod promote;
mod rules;
mod run;
mod status;
mod switch;
mod verify;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use zooid_client::{Client, Options};
use zooid_options::{Connection, SessionArgs};

use crate::shared::target::{ConfigArg, Reach, Target};

/// The one-shot commands give up on an unreachable ensemble after this long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Replicate subtrees to another ensemble, Zooid or Apache ZooKeeper, and switch over to it.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid link run --name standby --from-context prod --context standby --map /app
  zooid link status --context standby
  zooid link verify --name standby --from-context prod --context standby")]
pub(crate) struct LinkArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Run(run::RunArgs),
    Status(status::StatusArgs),
    Verify(verify::VerifyArgs),
    Switch(switch::SwitchArgs),
    Promote(promote::PromoteArgs),
    /// Write the changes of an ensemble to Kafka topics.
    #[command(disable_help_flag = true)]
    ToKafka(kafka::KafkaArgs),
    /// Apply the changes in Kafka topics to an ensemble.
    #[command(disable_help_flag = true)]
    FromKafka(kafka::KafkaArgs),
}

pub(crate) fn run(args: &LinkArgs) -> anyhow::Result<ExitCode> {
    match &args.command {
        Command::Run(args) => run::run(args),
        Command::Status(args) => status::run(args),
        Command::Verify(args) => verify::run(args),
        Command::Switch(args) => switch::run(args),
        Command::Promote(args) => promote::run(args),
        Command::ToKafka(args) => Err(kafka::exec("to-kafka", args)),
        Command::FromKafka(args) => Err(kafka::exec("from-kafka", args)),
    }
}

// Flatten this last: it opens the help heading "Connection".
#[derive(Args)]
struct TargetArgs {
    /// Client addresses of the target ensemble.
    #[arg(long, visible_alias = "server", value_name = "HOST:PORT,...", required_unless_present_any = ["context", "config"])]
    to: Option<String>,
    #[command(flatten)]
    file: ConfigArg,
    #[command(flatten)]
    session: SessionArgs,
}

impl TargetArgs {
    fn resolve(&self) -> anyhow::Result<Connection> {
        let target = Target {
            config: self.file.config.as_deref(),
            servers: self.to.as_deref(),
            session: &self.session,
        };
        target.resolve(Reach::AllMembers)
    }
}

/// Runs `work` with a session, and closes it.
async fn with_session<T>(
    side: &str,
    connection: &Connection,
    work: impl AsyncFnOnce(&Client) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let options = Options {
        patience: CONNECT_TIMEOUT,
        ..Options::default()
    };
    let client = connection.connect(options).await;
    let client = client.with_context(|| format!("cannot connect to the {side}"))?;
    let result = work(&client).await;
    client.close().await;
    result
}

fn exit_code(is_success: bool) -> ExitCode {
    match is_success {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}
