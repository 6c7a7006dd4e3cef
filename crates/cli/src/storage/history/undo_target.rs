//! Connects `zooid undo` to the ensemble that it changes, and verifies that this one wrote the history.

use std::time::Duration;

use anyhow::{anyhow, bail};
use tokio::time::{sleep, timeout};
use zooid_client::{Client, Options};
use zooid_history::undo::{EnsembleMatch, UndoPlan};
use zooid_options::{Connection, SettingOrigin};

use super::location::LocationArgs;
use super::source::{HistorySource, RemoteEnsemble};
use crate::shared::executor::block_on;
use crate::shared::target::{Reach, Target};
use crate::terminal::text::shown;

/// How long closing the session may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A member may list a new session later than the one that created it.
const SESSION_LOOKUPS: usize = 10;
const SESSION_LOOKUP_INTERVAL: Duration = Duration::from_millis(100);

/// The ensemble that is changed.
pub(super) struct UndoTarget {
    /// Without a chroot, because the log has absolute paths.
    pub(super) connection: Connection,
    pub(super) chroot: Option<String>,
    /// The configuration file that selects it.
    pub(super) config_file: Option<String>,
}

impl UndoTarget {
    pub(super) fn resolve(
        source: &HistorySource,
        location: &LocationArgs,
    ) -> anyhow::Result<UndoTarget> {
        let config_file = source.files().and_then(|it| it.config_file.as_deref());
        let target = Target::of(config_file, None, &location.connection)?;
        let mut connection = target.resolve(Reach::LocalFirst)?;
        // The log is local, while the current context can be any ensemble.
        if source.files().is_some() && connection.servers_origin == SettingOrigin::Context {
            bail!(
                "the current context ({}) may not be the ensemble that wrote this log: name the ensemble with --context or --server",
                connection.servers
            );
        }
        let chroot = connection.chroot().map(str::to_owned);
        if let Some(chroot) = &chroot {
            let servers = connection.servers.trim_end_matches(chroot).to_owned();
            if source.files().is_some() {
                bail!(
                    "the log has absolute paths, so the chroot {chroot} cannot apply: use --server {servers}/"
                );
            }
            connection.servers = servers;
        }
        let config_file = target
            .selecting_file()
            .map(|file| file.to_string_lossy().into_owned());
        Ok(UndoTarget {
            connection,
            chroot,
            config_file,
        })
    }

    /// Runs `work` if the ensemble has committed the transaction of `evidence`.
    pub(super) fn run<T>(
        &self,
        (source, evidence): (&HistorySource, &UndoPlan),
        assumes_same: bool,
        work: impl AsyncFnOnce(&Client) -> T,
    ) -> anyhow::Result<T> {
        block_on(async {
            let options = Options {
                patience: Duration::ZERO,
                ..Options::default()
            };
            let (client, servers) = (
                self.connection.connect(options).await?,
                &self.connection.servers,
            );
            let identified = match source {
                HistorySource::Files(files) => evidence.identify(&client, &files.sources).await,
                HistorySource::Ensemble(ensemble) => {
                    identify_remote(evidence, &client, ensemble).await
                }
            };
            let result = match identified {
                Ok(EnsembleMatch::Different(path)) => Err(anyhow!(
                    "the ensemble at {servers} did not write this history: its node {} differs from the logged one. Check --server and the history location",
                    shown(&path)
                )),
                Ok(EnsembleMatch::Unknown) if !assumes_same => Err(anyhow!(
                    "cannot verify that the ensemble at {servers} wrote this history, because they have no node in common. If it did, add --assume-same-ensemble"
                )),
                Err(error) => Err(error),
                Ok(_) => Ok(work(&client).await),
            };
            let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
            result
        })?
    }
}

/// The HTTP ports and the client ports belong to one ensemble if they agree on a node, or on this client's session.
async fn identify_remote(
    undo: &UndoPlan,
    client: &Client,
    ensemble: &RemoteEnsemble,
) -> anyhow::Result<EnsembleMatch> {
    match undo.identify_by_nodes(client).await? {
        EnsembleMatch::Unknown => {}
        found => return Ok(found),
    }
    for _ in 0..SESSION_LOOKUPS {
        if ensemble.has_session(client.credentials().id).await? {
            return Ok(EnsembleMatch::Same);
        }
        sleep(SESSION_LOOKUP_INTERVAL).await;
    }
    Ok(EnsembleMatch::Unknown)
}
