//! Chooses the source of the history from the options, the configuration that `zooid serve` would use, and the context.

use std::path::PathBuf;

use clap::Args;
use zooid_history::Sources;
use zooid_link::SourceEndpoints;
use zooid_options::{ConnectionArgs, HttpConnection};

use super::source::{HistorySource, LocalFiles, RemoteEnsemble};
use crate::shared::memory_args::MemoryArgs;
use crate::shared::server_config::{self, Properties};

/// The options of every command that reads the history.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "History location", about = None, long_about = None)]
pub(super) struct LocationArgs {
    /// The server's configuration file [default: from the environment, as for zooid serve].
    #[arg(short, long, value_name = "FILE", conflicts_with = "data_dir")]
    config: Option<PathBuf>,
    /// The data directory of a server, which may be running [default: from the configuration].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The transaction log directory (dataLogDir), if it differs.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// A backup with older history: a directory or the URL of an object store.
    #[arg(long, value_name = "PLACE")]
    backup: Option<String>,
    /// The decryption keys of the backup.
    #[arg(long, value_name = "FILE", requires = "backup")]
    key_file: Option<PathBuf>,
    /// Read from these HTTP ports instead of files. Use https://HOST:PORT for TLS [env: ZOOID_HTTP_SERVER] [default:
    /// those of the context, or those that the members report].
    #[arg(long, value_name = "HOST:PORT,...", conflicts_with_all = ["config", "data_dir", "log_dir", "backup"])]
    http_server: Option<String>,
    #[command(flatten)]
    pub(super) memory: MemoryArgs,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

impl LocationArgs {
    /// Files are read if an option names them, or if nothing selects an ensemble.
    pub(super) fn resolve(&self) -> anyhow::Result<HistorySource> {
        let files = [&self.config, &self.data_dir, &self.log_dir];
        let names_files = files.iter().any(|it| it.is_some()) || self.backup.is_some();
        match !names_files
            && (self.http_server.is_some()
                || self.names_ensemble()
                || self.connection.selects_ensemble())
        {
            true => self.ensemble(),
            false => self.files().map(HistorySource::Files),
        }
    }

    /// Whether `--server` or `--context` is given.
    pub(super) fn names_ensemble(&self) -> bool {
        let (server, session) = (self.connection.server.as_deref(), &self.connection.session);
        server.is_some() || session.context_flag().is_some()
    }

    fn ensemble(&self) -> anyhow::Result<HistorySource> {
        let (connection, chroot) = self.connection.resolve_http(self.http_server.as_deref())?;
        let HttpConnection {
            servers,
            user,
            tls_ca,
            cert,
        } = connection;
        Ok(HistorySource::Ensemble(RemoteEnsemble {
            members: SourceEndpoints {
                servers,
                user,
                tls_ca,
                cert,
            },
            chroot: chroot.unwrap_or_else(|| "/".to_owned()),
        }))
    }

    fn files(&self) -> anyhow::Result<LocalFiles> {
        let mut sources = Sources {
            data_dir: self.data_dir.clone(),
            log_dir: self.log_dir.clone(),
            backup: self.backup.clone(),
            key_file: self.key_file.clone(),
        };
        let memory = self.memory.clone();
        let from_environment =
            || zooid_config::config_file_from_environment(&zooid_config::environment());
        let config_file = self.config.clone().or_else(from_environment);
        if self.data_dir.is_some() || config_file.is_none() && self.backup.is_some() {
            return Ok(LocalFiles {
                sources,
                memory,
                ..LocalFiles::default()
            });
        }
        let origin = match &config_file {
            Some(file) => format!("dataDir of {}", file.display()),
            None => "the default of `zooid serve`".to_owned(),
        };
        let config =
            server_config::load(Properties::default().sources(config_file.clone()).0)?.config;
        let member = Some(Box::new(config.clone()));
        let log_dir = self.log_dir.clone().unwrap_or(config.data_log_dir);
        sources.log_dir = (log_dir != config.data_dir).then_some(log_dir);
        sources.data_dir = Some(config.data_dir);
        Ok(LocalFiles {
            sources,
            config_file,
            member,
            configured_backup: config
                .backup
                .map(|backup| backup.location)
                .filter(|_| self.backup.is_none()),
            audit_log: config.audit.file.filter(|_| config.audit.enabled),
            origin: Some(origin),
            memory,
        })
    }
}
