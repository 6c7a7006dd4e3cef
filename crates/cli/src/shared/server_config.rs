//! Loads a server's configuration, for the server and for the tools that read its files.

use crate::shared::peers::PeersArgs;
use std::path::PathBuf;
use zooid_ops::container::find_sources;

use clap::Args;
use rustix::fs::Mode;
use zooid_config::{
    Config, ConfigError, ConfigSources, LoadedConfig, SystemProperty, Warning, WarningSeverity,
};

use zooid_ops::java_env;
use zooid_ops::membership::JoinToken;

#[derive(Default, Args)]
pub(crate) struct Properties {
    /// A Java system property of Apache ZooKeeper, such as -Dzookeeper.skipACL=yes.
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    pub(crate) properties: Vec<String>,
}

impl Properties {
    pub(crate) fn parse(&self) -> Vec<SystemProperty> {
        let words = self.properties.iter();
        words
            .filter_map(|word| SystemProperty::from_word(word))
            .collect()
    }

    /// Returns the sources that a server with this configuration file would use, and its umask.
    pub(crate) fn sources(&self, file: Option<PathBuf>) -> (ConfigSources, Option<Mode>) {
        let mut sources = ConfigSources {
            system_properties: self.parse(),
            env: zooid_config::environment(),
            ..ConfigSources::default()
        };
        let umask = file
            .as_deref()
            .and_then(|file| java_env::add(file, &mut sources));
        (ConfigSources { file, ..sources }, umask)
    }
}

/// Loads a server's configuration.
pub(crate) fn load(sources: ConfigSources) -> Result<LoadedConfig, ConfigError> {
    let mut loaded = Config::load(sources)?;
    loaded.warnings.extend(use_kerberos_config(&loaded.config));
    Ok(loaded)
}

/// Points the Kerberos library to its configuration file. This works only before the process starts threads.
pub(crate) fn use_kerberos_config(config: &Config) -> Option<Warning> {
    let error = zooid_runtime::use_kerberos_config(config.sasl.kerberos_config.as_ref()?).err()?;
    Some(Warning {
        level: WarningSeverity::Warning,
        origin: None,
        key: None,
        text: error.to_string(),
    })
}

/// Returns the configuration sources for `file`, or else those that the container provides.
pub(crate) fn sources(file: Option<PathBuf>, properties: Properties) -> ConfigSources {
    match file {
        None => find_sources(None, false, properties.parse()).0,
        file => properties.sources(file).0,
    }
}

// Precedence: options, the file, -D arguments, then JVMFLAGS, SERVER_JVMFLAGS, JAVA_OPTS and KAFKA_OPTS.
#[derive(Default, Args)]
pub(crate) struct ServeArgs {
    /// Configuration file in zoo.cfg format.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Directory for snapshots and, unless dataLogDir is set, the transaction log.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// TCP port for clients.
    #[arg(long, value_name = "PORT")]
    pub(crate) client_port: Option<u16>,
    /// Log level: error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL")]
    pub(crate) log: Option<String>,
    /// Join an ensemble with the token from `zooid member add` or `replace`. The first start writes the configuration file.
    #[arg(long, value_name = "TOKEN", requires = "config", conflicts_with_all = ["peers", "client_port"])]
    pub(crate) join: Option<JoinToken>,
    /// With --join, only write the files, for a service manager to start the server.
    #[arg(long, requires = "join")]
    pub(crate) no_start: bool,
    #[command(flatten)]
    pub(crate) peers: PeersArgs,
    #[command(flatten)]
    pub(crate) properties: Properties,
}

impl ServeArgs {
    /// Returns the configuration sources, and the log level that the environment requests.
    pub(crate) fn found(self) -> (ConfigSources, Option<String>) {
        let has_data_dir = self.data_dir.is_some();
        let (sources, level) = find_sources(self.config, has_data_dir, self.properties.parse());
        let sources = ConfigSources {
            data_dir: self.data_dir,
            client_port: self.client_port,
            ..sources
        };
        (sources, level)
    }
}
