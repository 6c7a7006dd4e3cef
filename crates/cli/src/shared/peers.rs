//! `--peers dns:NAME`: discovers the other members through a headless service.

use std::process::ExitCode;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use zooid_config::ConfigSources;
use zooid_ops::bootstrap::{self, BootstrapOutcome, HeadlessService, PeerOptions};
use zooid_ops::container::host_name;

use crate::terminal::output::LossyLogWriter;

#[derive(Args, Default)]
pub(crate) struct PeersArgs {
    /// Discover the other members by DNS. NAME is a headless service whose hosts are HOST-0.NAME, HOST-1.NAME and so on,
    /// including this one. dns:NAME:2888:3888 also sets the quorum and election ports.
    #[arg(long, value_name = "dns:NAME")]
    peers: Option<String>,
    /// How many members form a new ensemble; others join it later.
    #[arg(long, value_name = "N", default_value_t = 3, requires = "peers")]
    first_members: usize,
    /// Server ID of the member whose host name ends with 0.
    #[arg(long, value_name = "N", default_value_t = 1, requires = "peers")]
    first_id: i64,
}

impl PeersArgs {
    pub(crate) fn service(&self) -> anyhow::Result<Option<HeadlessService>> {
        self.peers.as_deref().map(str::parse).transpose()
    }
}

/// Determines the membership if `--peers` is given. The inner `Err` is the exit code after a signal ended the wait.
pub(crate) fn prepare(
    args: &PeersArgs,
    sources: &mut ConfigSources,
) -> anyhow::Result<Result<(), ExitCode>> {
    let Some(service) = args.service()? else {
        return Ok(Ok(()));
    };
    let options = PeerOptions {
        service,
        initial_members: args.first_members,
        first_id: args.first_id,
    };
    Ok(
        match bootstrap::prepare(&host_name(), options, sources, termination(), log_waiting)? {
            BootstrapOutcome::Ready => Ok(()),
            BootstrapOutcome::Cancelled => Err(ExitCode::SUCCESS),
        },
    )
}

async fn termination() -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}

fn log_waiting(missing: &[String]) {
    LossyLogWriter::write_fatal(&match missing {
        [] => "all initial members are reachable; waiting until each has discovered the others"
            .to_owned(),
        _ => format!(
            "this member has no data, so it needs all initial members or a running ensemble: waiting for {}",
            missing.join(", ")
        ),
    });
}
