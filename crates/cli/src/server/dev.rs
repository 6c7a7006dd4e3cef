//! `zooid dev`: runs a temporary ensemble until a signal stops it.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use zooid_model::terminal::escape;
use zooid_ops::dev::{DevEnsemble, DevMember};
use zooid_ops::platform;
use zooid_ops::shell::quote;
use zooid_options::context::{Context, ContextFile};

use crate::terminal::output::{print, print_error};
use crate::terminal::text::ColumnAlignment::Text;
use crate::terminal::text::{key_value, table};

const CONTEXT: &str = "dev";

/// Run a temporary three-member ensemble on this machine.
///
/// The members listen only on 127.0.0.1. Kill one to try a failover. Ctrl-C stops them and deletes their data.
/// The defaults suit tests: TTL nodes, all four-letter words, no connection limit, short ticks and no fsync.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  zooid dev --restart-delay 1m\n  zooid dev --set maxClientCnxns=60 --set jute.maxbuffer=4194304"
)]
pub(crate) struct DevArgs {
    /// First of three consecutive client ports [default: the first free ports from 2181].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65533))]
    port: Option<u16>,
    /// How long a member stays down after it exits.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = zooid_model::units::seconds)]
    restart_delay: Duration,
    /// Set a zoo.cfg key or a system property on every member. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,
}

pub(crate) fn run(args: &DevArgs) -> Result<ExitCode> {
    // `nohup` ignores SIGHUP.
    let stops_on_hangup =
        !platform::ignored_signals().contains(&SignalKind::hangup().as_raw_value());
    crate::shared::executor::block_on(async {
        // The handlers are installed before there is anything to clean up.
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        tokio::select! {
            failure = serve(args) => failure?,
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv(), if stops_on_hangup => {}
        }
        print_error("Stopped the ensemble and deleted its data.");
        Ok(ExitCode::SUCCESS)
    })?
}

async fn serve(args: &DevArgs) -> Result<()> {
    let warn = |text: &str| print_error(&format!("zooid: warning: {}", escape(text)));
    let mut ensemble = DevEnsemble::start(args.port, &args.set, warn, || {
        let mut command = Command::new(platform::current_exe());
        command.arg0("zooid").arg("dev-member");
        command
    })?;
    ensemble.wait_ready().await?;
    let context_file = write_context(&ensemble)?;
    print(&describe(&ensemble, &context_file))?;
    let delay = args.restart_delay;
    ensemble
        .supervise(delay, |member, exit| report(member, exit, delay))
        .await
}

/// Writes a context file that is deleted with the ensemble, and returns its path.
fn write_context(ensemble: &DevEnsemble) -> Result<PathBuf> {
    let list = |address: fn(&DevMember) -> &str| {
        Vec::from_iter(ensemble.members().iter().map(address)).join(",")
    };
    let context = Context::new(CONTEXT, list(|member| &member.address))
        .with_http_server(list(|member| &member.http_address))
        .with_admin_file(ensemble.admin_file());
    let path = ensemble.dir().join("contexts.json");
    ContextFile::update(&path, |file| file.add(context, false))?;
    Ok(path)
}

fn describe(ensemble: &DevEnsemble, context_file: &Path) -> String {
    let members = ensemble.members();
    let row = |member: &DevMember| {
        let console = format!("http://{}/", member.http_address);
        [
            member.id.to_string(),
            member.pid().to_string(),
            member.address.clone(),
            console,
        ]
    };
    let rows = Vec::from_iter(members.iter().map(row));
    let rows = table(
        ["ID", "PID", "CLIENTS", "CONSOLE"].map(Text),
        &rows,
        usize::MAX,
    );
    format!(
        "{}\n\n\
         To use it as its administrator, in another terminal:\n  \
         unset ZOOID_SERVER; export ZOOID_CONTEXT={CONTEXT} ZOOID_CONTEXT_FILE={}\n  \
         zooid status\n\n\
         Configuration, data and logs are in {}\n\
         Ready. Kill a member to try a failover. Ctrl-C stops the ensemble and deletes its data.\n",
        rows.join("\n"),
        quote(context_file.display()),
        ensemble.dir().display()
    )
}

fn report(member: &DevMember, exit: Option<ExitStatus>, delay: Duration) {
    let id = member.id;
    let Some(status) = exit else {
        return print_error(&format!("server.{id} restarted with PID {}", member.pid()));
    };
    print_error(&format!(
        "server.{id} exited ({status}); restarting it in {delay:?}"
    ));
    if status.code().is_some_and(|code| code != 0) {
        print_error(&format!("  {}", member.last_log_line()));
    }
}
