//! The arguments of `serve`, `check-config` and `verify`, and the configuration sources that they select.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use rustix::fs::Mode;
use zooid_config::ConfigSources;
use zooid_ops::container::implied_config_path;
use zooid_ops::storage::reset::Reset;
use zooid_ops::{java_env, membership};

use crate::server::{check_config, serve};
use crate::shared::memory_args::MemoryArgs;
use crate::shared::server_config::{Properties, ServeArgs};
use crate::storage::verify;
use crate::terminal::output;

impl ServeArgs {
    pub(crate) fn run(mut self) -> ExitCode {
        if let (Some(token), Some(file)) = (&self.join, &self.config)
            && let Err(error) = membership::install(token, file, self.data_dir.as_deref())
        {
            return fail(&error);
        }
        if self.no_start {
            let next =
                "Wrote the member's files. It joins at its next start: systemctl restart zooid\n";
            return output::printed(next, ExitCode::SUCCESS);
        }
        let level = self.log.take();
        let peers = std::mem::take(&mut self.peers);
        let (mut sources, environment_level) = self.found();
        if let Some(umask) = run_scripts(&mut sources) {
            rustix::process::umask(umask);
        }
        match resume_pending(&sources)
            .and_then(|()| crate::shared::peers::prepare(&peers, &mut sources))
        {
            Ok(Ok(())) => serve::run(sources, level.or(environment_level)),
            Ok(Err(stopped)) => stopped,
            Err(error) => fail(&error),
        }
    }
}

fn fail(error: &anyhow::Error) -> ExitCode {
    output::LossyLogWriter::write_fatal(&format!("{error:#}"));
    ExitCode::from(2)
}

/// Resumes a pending admission or reset. Both change the stored membership, so they precede loading that.
fn resume_pending(sources: &ConfigSources) -> anyhow::Result<()> {
    // A pipe can be read only once.
    if sources.file.as_ref().is_some_and(|file| !file.is_file()) {
        return Ok(());
    }
    let config = zooid_config::examine(sources.clone()).config;
    config.iter().try_for_each(membership::resume_admission)?;
    if let Some(reset) = config.as_ref().map(Reset::new).filter(Reset::is_requested)
        && let Some(copy) = reset.run()?
    {
        let dir = zooid_store::kept::locations(&copy);
        output::LossyLogWriter::write_fatal(&format!(
            "reset this server as requested; its data is preserved in {dir}"
        ));
    }
    config
        .iter()
        .try_for_each(|it| zooid_ops::storage::reset::Reset::new(it).finish_at_start())
}

/// Adds the settings of the server's environment scripts, and returns their umask.
fn run_scripts(sources: &mut ConfigSources) -> Option<Mode> {
    // A container may have the scripts without a configuration file.
    let file = sources.file.clone();
    let file = file.or_else(|| implied_config_path(sources))?;
    java_env::add(&file, sources)
}

/// Check a configuration file and show its settings.
///
/// Loads key stores, JAAS files and keytabs, and checks directories and listen addresses. The exit code is 0 if a server
/// would start for this user and environment. Ports and directories that a running server holds are ignored. To check the
/// data, use `zooid verify`.
#[derive(Args)]
pub(crate) struct CheckConfigArgs {
    /// The configuration file, usually zoo.cfg [default: what a server would find, such as a container's variables].
    file: Option<PathBuf>,
    /// Alternative to the positional file.
    #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
    config: Option<PathBuf>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    properties: Properties,
}

impl CheckConfigArgs {
    pub(crate) fn run(self) -> ExitCode {
        let server = ServeArgs {
            config: self.file.or(self.config),
            properties: self.properties,
            ..ServeArgs::default()
        };
        let (mut sources, _) = server.found();
        run_scripts(&mut sources);
        check_config::run(sources, self.json)
    }
}

/// Check a data directory without changing it.
///
/// The exit code is 0 if a server would start with every logged transaction, and 1 otherwise. Damage in files that
/// startup does not need is reported but does not affect the exit code. It is 2 if the tree does not fit in the free memory.
#[derive(Args)]
pub(crate) struct VerifyArgs {
    /// Data directory (dataDir) [default: that of the configuration file].
    #[arg(required_unless_present = "config")]
    dir: Option<PathBuf>,
    /// Transaction log directory (dataLogDir), if it is separate.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// The server's configuration file, for its directories and extendedTypesEnabled.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    properties: Properties,
    #[command(flatten)]
    memory: MemoryArgs,
}

impl VerifyArgs {
    pub(crate) fn run(self) -> ExitCode {
        let (sources, _) = self.properties.sources(self.config);
        let sources = ConfigSources {
            data_dir: self.dir,
            ..sources
        };
        verify::run(sources, self.log_dir, self.json, &self.memory)
    }
}
