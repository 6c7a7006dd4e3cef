//! `zooid truncate`: lets a server without peers start on the readable part of damaged data.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use zooid_config::ConfigSources;
use zooid_ops::storage::truncate::truncate;

use crate::shared::server_config::{self, Properties};
use crate::terminal::outcome::OutputFormat;

/// Discard the damaged part of a stopped standalone server's data, so that it can start.
///
/// All writes after the damage are lost, so prefer a backup that has them. The files are first preserved in
/// zooid-replaced.N. The data continues in a new epoch, and all sessions expire. A member with other voters needs no
/// command: it repairs itself.
///
/// Without --yes, the command changes nothing, and exits with 1 if the data is damaged.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid truncate -c zoo.cfg          show what would remain
  zooid truncate -c zoo.cfg --yes    accept the loss")]
pub(crate) struct TruncateArgs {
    /// Data directory (dataDir) [default: that of the configuration file].
    #[arg(required_unless_present = "config")]
    dir: Option<PathBuf>,
    /// Transaction log directory (dataLogDir), if it is separate.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// The server's configuration file.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Accept the loss, and change the files.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    properties: Properties,
}

pub(crate) fn run(args: TruncateArgs) -> anyhow::Result<ExitCode> {
    let sources = ConfigSources {
        data_dir: args.dir,
        ..args.properties.sources(args.config).0
    };
    let mut config = server_config::load(sources)?.config;
    config.data_log_dir = args.log_dir.unwrap_or(config.data_log_dir);
    let Some(done) = truncate(&config, args.yes)? else {
        args.format.print(
            false,
            json!({"damage": null}),
            "The data is intact. Nothing was changed.\n",
        )?;
        return Ok(ExitCode::SUCCESS);
    };
    let details = json!({
        "damage": done.damage.to_string(),
        "nodes": done.nodes,
        "last_zxid": zooid_model::id::HexId(done.last_zxid),
        "preserved": done.preserved.as_ref().map(|it| it.to_string_lossy()),
    });
    let mut report = format!(
        "Damage: {}\nReadable: {} nodes, up to zxid {:#x}\n",
        done.damage, done.nodes, done.last_zxid
    );
    if let Some(copy) = done.preserved {
        report += &format!("Preserved: {}\n", copy.display());
    }
    report += match args.yes {
        true => "Later writes were discarded. Start the server.\n",
        false => "Nothing was changed. To discard all later writes, add --yes.\n",
    };
    args.format.print(args.yes, details, &report)?;
    Ok(ExitCode::from(u8::from(!args.yes)))
}
