//! `zooid reset`: moves a member's data aside, so that it synchronises from the ensemble.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use zooid_config::examine;
use zooid_ops::storage::reset::Reset;
use zooid_store::kept;

use crate::shared::repair_output;
use crate::shared::server_config::ServeArgs;
use crate::terminal::outcome::OutputFormat;

/// Move a stopped member's data aside, so that it synchronises from the ensemble at its next start.
///
/// The data is preserved in zooid-replaced.N in the data directory, and myid and the membership stay. Without
/// options, the command finds the directories as a server does, for example from a container's variables.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid reset -c zoo.cfg --dry-run    show what would be moved
  zooid reset -c zoo.cfg              reset the stopped member
  zooid reset --on-restart            in a running container; then restart it")]
pub(crate) struct ResetArgs {
    /// The member's configuration file.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The data directory, if the server is started with this option.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Check and report, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Reset the server although no other voter has its data, such as a standalone server.
    #[arg(long)]
    force: bool,
    /// Let the next start of the server perform the reset. The server may be running.
    #[arg(long)]
    on_restart: bool,
    #[command(flatten)]
    format: OutputFormat,
}

pub(crate) fn run(args: ResetArgs) -> anyhow::Result<ExitCode> {
    let server = ServeArgs {
        config: args.config,
        data_dir: args.data_dir,
        ..ServeArgs::default()
    };
    let config = examine(server.found().0).config;
    let config =
        config.context("the configuration cannot be read: run `zooid check-config` on it")?;
    let (reset, dir) = (Reset::new(&config), config.data_dir.display());
    let files = reset.check(args.force)?;
    if !args.on_restart {
        reset.require_stopped()?;
    }
    let (mut changed, mut preserved) = (false, None);
    let report = if args.dry_run {
        format!("{files} snapshots and logs of {dir} would be moved aside. Nothing was changed.")
    } else if args.on_restart {
        let request = reset.request_file();
        changed = !request.exists();
        reset.request()?;
        format!(
            "The server resets its data when it next starts. To cancel, remove {}.",
            request.display()
        )
    } else {
        preserved = reset.run()?.map(|copy| kept::locations(&copy));
        changed = preserved.is_some();
        let outcome = match &preserved {
            Some(copy) => format!("The data is preserved in {copy}"),
            None => format!("{dir} has no data"),
        };
        format!("{outcome}. At its next start, a member synchronises from the leader.")
    };
    let kept = reset.membership().unwrap_or_default();
    args.format.print(
        changed,
        json!({"files": files, "preserved": preserved}),
        &format!("{report}\n{}", repair_output::members(&kept)),
    )?;
    Ok(ExitCode::SUCCESS)
}
