//! `zooid live` and `zooid ready`: container probes that need no shell or other program.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use zooid_config::examine;
use zooid_model::units::seconds;
use zooid_ops::bootstrap::HeadlessService;
pub(crate) use zooid_ops::container::probe::Probe as Question;

use crate::shared::server_config::ServeArgs;

/// Pass the options that the server was started with, if any.
#[derive(Args)]
#[command(after_help = "Examples:\n  zooid live\n  zooid ready -c /conf/zoo.cfg --timeout 5s")]
pub(crate) struct ProbeArgs {
    /// How long to wait for an answer, at least 1s; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = seconds)]
    timeout: Duration,
    #[command(flatten)]
    server: ServeArgs,
}

/// Exits with 0 if the probe succeeds. Otherwise the error says why in one line.
pub(crate) fn run(probe: Question, args: ProbeArgs) -> anyhow::Result<ExitCode> {
    let timeout = args.timeout.max(Duration::from_secs(1));
    let election_port = HeadlessService::election_port(args.server.peers.service()?.as_ref());
    // The environment scripts are not run, because they may take longer than the probe's timeout.
    let examined = examine(args.server.found().0);
    let Some(config) = examined.config else {
        let problems = examined.problems.iter().map(ToString::to_string);
        bail!("{}", problems.collect::<Vec<_>>().join("; "));
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(probe.run(&config, election_port, timeout))?;
    Ok(ExitCode::SUCCESS)
}
