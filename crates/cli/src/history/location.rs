//! Finds the history from command-line options, or from the configuration that `zooid serve` would use.

use std::path::PathBuf;

use clap::Args;
use zooid_history::internal::{Selection, data_dirs};
use zooid_history::{AuditIndex, NoHistoryError, Sources, TransactionNotFound};

use crate::memory_args::MemoryArgs;
use crate::server_config::{self, Properties};
use crate::text::shown;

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
    #[command(flatten)]
    pub(super) memory: MemoryArgs,
}

/// The resolved options.
#[derive(Default)]
pub(super) struct HistoryLocation {
    pub(super) sources: Sources,
    pub(super) config_file: Option<PathBuf>,
    /// The server's backup, unless one was given. It is only suggested: reading it can be slow and need credentials.
    configured_backup: Option<String>,
    audit_log: Option<PathBuf>,
    /// Where the data directory came from, unless it was given.
    origin: Option<String>,
}

impl LocationArgs {
    /// Fails if `selection` is the whole tree, and `copies` of it do not fit in memory.
    pub(super) fn require_memory(
        &self,
        sources: &Sources,
        selection: &Selection,
        copies: u64,
    ) -> anyhow::Result<()> {
        match data_dirs(sources).filter(|_| selection.is_all()) {
            Some(dirs) => self.memory.require_tree(&dirs, copies),
            None => Ok(()),
        }
    }

    pub(super) fn resolve(&self) -> anyhow::Result<HistoryLocation> {
        let mut sources = Sources {
            data_dir: self.data_dir.clone(),
            log_dir: self.log_dir.clone(),
            backup: self.backup.clone(),
            key_file: self.key_file.clone(),
        };
        let from_environment =
            || zooid_config::config_file_from_environment(&zooid_config::environment());
        let config_file = self.config.clone().or_else(from_environment);
        if self.data_dir.is_some() || config_file.is_none() && self.backup.is_some() {
            return Ok(HistoryLocation {
                sources,
                ..HistoryLocation::default()
            });
        }
        let origin = match &config_file {
            Some(file) => format!("dataDir of {}", file.display()),
            None => "the default of `zooid serve`".to_owned(),
        };
        let config =
            server_config::load(Properties::default().sources(config_file.clone()).0)?.config;
        let log_dir = self.log_dir.clone().unwrap_or(config.data_log_dir);
        sources.log_dir = (log_dir != config.data_dir).then_some(log_dir);
        sources.data_dir = Some(config.data_dir);
        Ok(HistoryLocation {
            sources,
            config_file,
            configured_backup: config
                .backup
                .map(|backup| backup.place)
                .filter(|_| self.backup.is_none()),
            audit_log: config.audit.file.filter(|_| config.audit.enabled),
            origin: Some(origin),
        })
    }
}

impl HistoryLocation {
    /// Reads the configured audit log. It is optional, so a failure only leaves clients unnamed.
    pub(super) fn audit_index(&self) -> AuditIndex {
        let index = self.audit_log.as_deref().map(AuditIndex::read);
        index.and_then(Result::ok).unwrap_or_default()
    }

    /// A suffix for messages about history that is too old.
    pub(super) fn backup_hint(&self) -> String {
        let hint = |backup: &String| format!(": --backup {} may reach further back", shown(backup));
        self.configured_backup
            .as_ref()
            .map(hint)
            .unwrap_or_default()
    }

    /// Adds the options that can resolve an error of the library.
    pub(super) fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        if error.is::<NoHistoryError>() {
            let origin = self
                .origin
                .as_ref()
                .map(|origin| format!(" ({origin})"))
                .unwrap_or_default();
            return anyhow::anyhow!(
                "{error}{origin}: pass the server's --data-dir or --config, or a --backup"
            );
        }
        match error.downcast_ref() {
            Some(TransactionNotFound {
                history_start: Some(_),
                ..
            }) => anyhow::anyhow!("{error}{}", self.backup_hint()),
            _ => error,
        }
    }
}
