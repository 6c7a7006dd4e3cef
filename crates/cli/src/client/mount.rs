//! `zooid mount`: mounts a subtree as a file system.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use zooid_client::Options;
use zooid_config::{LogFormat, MessagesConfig};
use zooid_model::units;
use zooid_mount::Settings;
use zooid_runtime::platform::systemd;

use crate::shared::executor::block_on;
use crate::shared::target::{Reach, TargetArgs};
use crate::shared::{logging, signals};

/// A short timeout makes the client fail over sooner.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Mount a subtree as a file system (Linux).
///
/// A leaf is a file. A node with children is a directory, and its own data is in the file .data. The command runs until
/// it receives SIGTERM or SIGINT, or until the directory is unmounted.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid mount /app /mnt/app
  zooid mount --write --context prod /app/config ./config")]
pub(crate) struct MountArgs {
    /// The root of the subtree.
    path: String,
    /// The mount point: an existing directory.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Allow changes. Each save is one version-checked write.
    #[arg(long)]
    write: bool,
    /// Let other local users read the files, with this command's credentials.
    #[arg(long)]
    allow_other: bool,
    /// The size limit of a saved file. Keep it 1 KiB below the servers' jute.maxbuffer.
    #[arg(long, value_name = "SIZE", default_value = "1023KiB", value_parser = units::parse_size)]
    max_size: u64,
    /// How long a file operation waits for a server before it fails.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = units::seconds)]
    io_timeout: Duration,
    #[command(flatten)]
    connection: TargetArgs,
}

pub(crate) fn run(args: MountArgs) -> anyhow::Result<ExitCode> {
    let messages = MessagesConfig {
        level: None,
        format: LogFormat::Text,
    };
    logging::start(None, &messages, None);
    let connection = args.connection.resolve(Reach::AllMembers)?;
    let settings = Settings {
        servers: connection.servers.clone(),
        path: args.path,
        directory: args.directory,
        writable: args.write,
        allow_other: args.allow_other,
        max_file_size: usize::try_from(args.max_size)?,
        io_timeout: args.io_timeout,
    };
    let connect = connection.connect(Options {
        session_timeout: SESSION_TIMEOUT,
        ..Options::default()
    });
    let ready = || systemd::ready(None);
    block_on(async { zooid_mount::serve(settings, connect, ready, signals::stop()?).await })??;
    Ok(ExitCode::SUCCESS)
}
