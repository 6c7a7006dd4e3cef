//! `zooid link run`: replicates until it is stopped.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use zooid_config::{LogFormat, MessagesConfig};
use zooid_link::metrics::LinkProbe;
use zooid_link::supervisor::Shutdown;
use zooid_link::{PathMap, direct};
use zooid_options::SourceArgs;
use zooid_options::link::{ListenArgs, PreviousSourceArgs, ReplicationArgs};
use zooid_runtime::platform::systemd;

use super::TargetArgs;
use crate::shared::target::remote_installer;
use crate::shared::{executor, logging, signals};

/// Replicate subtrees from one ensemble to another.
///
/// A full sync writes the differences first. After that, each change is applied once and in order. The checkpoint is the node
/// /zooid/links/NAME in the target, so the link can resume on any host. If several instances run, one is active and the others
/// are standbys.
///
/// Exit codes: 0, stopped by a signal or ended by `switch` or `promote`; 1, failed.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid link run --name standby --from-context prod --context standby --map /app --listen :9142
  zooid link run --name copy --from-context prod --context dev --map /app=/copy --acl world:anyone:r
  zooid link run --name west --from a1:8080,a2:8080 --from-user super --to b1:2181 --map /app")]
pub(super) struct RunArgs {
    /// Name of the link. Use one name for each pair of ensembles and direction.
    #[arg(long, value_name = "NAME")]
    name: String,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    moved: PreviousSourceArgs,
    /// A subtree to replicate, and its path in the target if that differs. Repeatable.
    #[arg(long, value_name = "/A[=/B]", required = true)]
    map: Vec<String>,
    #[command(flatten)]
    replication: ReplicationArgs,
    #[command(flatten)]
    listen: ListenArgs,
    /// Log level: error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL")]
    log: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
}

pub(super) fn run(args: &RunArgs) -> anyhow::Result<ExitCode> {
    let map = PathMap::new(&args.map)?;
    let members = args.source.resolve()?.into();
    let target = args.target.resolve()?;
    let installer = Arc::new(remote_installer(&target));
    let mut supervisor = args.replication.supervisor(&args.name, target, installer)?;
    supervisor.options.map = map;
    supervisor.previous_source = args.moved.previous_source.clone();
    let messages = MessagesConfig {
        level: None,
        format: LogFormat::Text,
    };
    logging::start(args.log.clone(), &messages, None);
    executor::block_on(async {
        let (signal, (stop, shutdown)) = (signals::stop()?, Shutdown::channel());
        tokio::spawn(async move {
            signal.await;
            systemd::stopping();
            stop.send_replace(true);
        });
        let probe = LinkProbe::single(&args.name, &supervisor.metrics);
        let _http = args.listen.serve(&probe)?;
        direct::run(&members, supervisor, &shutdown).await?;
        Ok(ExitCode::SUCCESS)
    })?
}
