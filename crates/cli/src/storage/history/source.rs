//! Runs history queries on local files, or on a member over its HTTP port.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use zooid_config::Config;
use zooid_history::{
    Answer, AuditIndex, NoHistoryError, Query, QuerySummary, Record, ReplayResult, ReplaySource,
    Sources, TransactionNotFound, ask_members,
};
use zooid_link::{SourceEndpoints, get_json, get_json_from_others};
use zooid_model::api::sessions::Sessions;
use zooid_tree::visit::is_below;

use crate::shared::executor::block_on;
use crate::shared::memory_args::MemoryArgs;
use crate::terminal::output::print_error;
use crate::terminal::text::shown;

/// Longer than a member waits for its turn and then replays.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(80);
const SESSION_LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Where the history is read.
pub(super) enum HistorySource {
    Files(LocalFiles),
    Ensemble(RemoteEnsemble),
}

/// A data directory, a backup, or both.
#[derive(Default)]
pub(super) struct LocalFiles {
    pub(super) sources: Sources,
    pub(super) config_file: Option<PathBuf>,
    /// The configuration that the data directory came from.
    pub(super) member: Option<Box<Config>>,
    /// The server's backup, unless one was given. It is only suggested: reading it can be slow and need credentials.
    pub(super) configured_backup: Option<String>,
    pub(super) audit_log: Option<PathBuf>,
    /// Where the data directory came from, unless it was given.
    pub(super) origin: Option<String>,
    pub(super) memory: MemoryArgs,
}

/// The HTTP ports of an ensemble.
pub(super) struct RemoteEnsemble {
    pub(super) members: SourceEndpoints,
    /// The chroot of the client addresses, or `/`.
    pub(super) chroot: String,
}

impl HistorySource {
    /// Passes the records of a query to `visit`. Without `with_data`, a member omits the data of nodes.
    pub(super) fn run(
        &self,
        query: &Query,
        with_data: bool,
        visit: &mut dyn FnMut(Record) -> anyhow::Result<()>,
    ) -> anyhow::Result<QuerySummary> {
        match self {
            HistorySource::Files(files) => {
                files.require_memory(query)?;
                ReplaySource::of_files(&files.sources).run(query, None, visit)
            }
            HistorySource::Ensemble(ensemble) => {
                let ask = &mut |query: &Query, skipped: &[usize]| {
                    ensemble.replay(query, with_data, skipped)
                };
                let Answer { records, summary } =
                    ask_members(query, ensemble.members.servers.len(), ask)?;
                records.into_iter().try_for_each(visit)?;
                Ok(summary)
            }
        }
    }

    /// Collects the records of a query, with their data.
    pub(super) fn answer(&self, query: &Query) -> anyhow::Result<Answer> {
        let mut records = Vec::new();
        let summary = self.run(query, true, &mut |record| {
            records.push(record);
            Ok(())
        })?;
        Ok(Answer { records, summary })
    }

    pub(super) fn files(&self) -> Option<&LocalFiles> {
        match self {
            HistorySource::Files(files) => Some(files),
            HistorySource::Ensemble(_) => None,
        }
    }

    /// Returns the subtree that a command covers without a path.
    pub(super) fn root(&self) -> &str {
        match self {
            HistorySource::Files(_) => "/",
            HistorySource::Ensemble(ensemble) => &ensemble.chroot,
        }
    }

    /// Validates a path. A trailing slash is ignored.
    pub(super) fn path(&self, text: &str) -> anyhow::Result<String> {
        let path = match text.trim_end_matches('/') {
            "" if !text.is_empty() => "/",
            trimmed => trimmed,
        };
        zooid_proto::path::validate(path).with_context(|| format!("{text:?} is not a path"))?;
        let root = self.root();
        ensure!(
            is_below(path, root),
            "{} is outside the chroot {root}, and this command takes absolute paths: use {root}{}",
            shown(path),
            shown(path.trim_end_matches('/'))
        );
        Ok(path.to_owned())
    }

    /// Reads the configured audit log. It is optional, so a failure only leaves clients unnamed.
    pub(super) fn audit_index(&self) -> AuditIndex {
        let log = self.files().and_then(|files| files.audit_log.as_deref());
        let index = log.map(AuditIndex::read);
        index.and_then(Result::ok).unwrap_or_default()
    }

    /// A suffix for messages about history that is too old.
    pub(super) fn backup_hint(&self) -> String {
        let backup = match self {
            HistorySource::Files(files) => files.configured_backup.as_deref(),
            HistorySource::Ensemble(_) => Some("PLACE"),
        };
        let hint = |backup| format!(": --backup {} may reach further back", shown(backup));
        backup.map(hint).unwrap_or_default()
    }

    /// Adds the options that can resolve an error of the library.
    pub(super) fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        if error.is::<NoHistoryError>() {
            let origin = self.files().and_then(|files| files.origin.as_ref());
            let origin = origin.map(|it| format!(" ({it})")).unwrap_or_default();
            return anyhow!(
                "{error}{origin}: pass the server's --data-dir or --config, or a --backup. Without files, select an \
                 ensemble with --context or --http-server"
            );
        }
        match error.downcast_ref() {
            Some(TransactionNotFound {
                history_start: Some(_),
                ..
            }) => anyhow!("{error}{}", self.backup_hint()),
            _ => error,
        }
    }
}

impl LocalFiles {
    /// Fails if the query loads the whole tree, and that does not fit in memory.
    fn require_memory(&self, query: &Query) -> anyhow::Result<()> {
        let is_whole_tree = query.selection().is_some_and(|it| it.is_all());
        match self.sources.dirs().filter(|_| is_whole_tree) {
            Some(dirs) => self.memory.require_tree(&dirs, query.trees() as u64),
            None => Ok(()),
        }
    }
}

impl RemoteEnsemble {
    fn replay(
        &self,
        query: &Query,
        with_data: bool,
        skipped: &[usize],
    ) -> anyhow::Result<(usize, Answer)> {
        let mut parameters = query.to_parameters();
        parameters.push(("data", with_data.to_string()));
        let request = ("/v1/replay", &parameters[..]);
        // A transaction is either in a member's log or not found.
        let is_exact = matches!(query, Query::Transaction { .. } | Query::Undo { .. });
        let check = |result: &ReplayResult| match is_exact || result.current.is_some() {
            true => Ok(()),
            false => Err(
                "it runs Zooid 0.1.4, whose history may be outdated: upgrade it, or read its files with --data-dir",
            ),
        };
        let result = block_on(get_json_from_others(
            &self.members,
            skipped,
            request,
            REPLAY_TIMEOUT,
            check,
        ))?;
        let (member, result): (_, ReplayResult) =
            result.map_err(|error| anyhow!(shown(&format!("{error:#}"))))?;
        warn_of_unnamed_clients(&result.unavailable);
        let summary = result.summary();
        let records: Result<_, _> = result
            .records
            .into_iter()
            .map(|record| record.decode())
            .collect();
        let records = records.context("the member sent a malformed record")?;
        Ok((member, Answer { records, summary }))
    }

    /// Returns whether the ensemble lists a live session.
    pub(super) async fn has_session(&self, id: i64) -> anyhow::Result<bool> {
        let after = format!("{:#x}", id.wrapping_sub(1));
        let parameters = [("after", after), ("limit", "1".to_owned())];
        let request = ("/v1/sessions", &parameters[..]);
        let page: Sessions = get_json(&self.members, request, SESSION_LOOKUP_TIMEOUT).await?;
        Ok(page.sessions.iter().any(|one| one.session.0 == id))
    }
}

/// Tells the user that the output is partial.
pub(super) fn warn_of_hidden_nodes(summary: &QuerySummary) {
    if summary.has_hidden_nodes {
        print_error("zooid: warning: nodes that you may not read were left out");
    }
}

/// Tells the user which members may know the clients that the output does not name.
pub(super) fn warn_of_unnamed_clients(failures: &[String]) {
    for failure in failures {
        print_error(&format!(
            "zooid: warning: some clients are unknown: {}",
            shown(failure)
        ));
    }
}
