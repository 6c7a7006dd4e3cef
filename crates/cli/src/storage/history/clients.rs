//! Names the clients of transactions, from the members' session history or from the audit log.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::anyhow;
use tokio::time::timeout;
use zooid_health::{MAX_SESSIONS, SessionClients};
use zooid_history::AuditIndex;
use zooid_ops::addresses::locate;
use zooid_ops::administrator::Administrator;
use zooid_ops::clients::session_history;

use super::format::Entry;
use super::location::LocationArgs;
use super::source::{HistorySource, warn_of_unnamed_clients};
use crate::shared::executor::block_on;
use crate::terminal::output::print_error;
use crate::terminal::text::shown;

/// Enough to get past one member that hangs.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The sources of client names for a command that reads files. Over HTTP, the member has already named the clients.
pub(super) struct ClientNames<'a> {
    audit: AuditIndex,
    source: &'a HistorySource,
    location: &'a LocationArgs,
    /// Cleared after a failure, so that a command waits and warns only once.
    asks_members: bool,
    has_warned: bool,
}

impl<'a> ClientNames<'a> {
    pub(super) fn new(
        audit: AuditIndex,
        source: &'a HistorySource,
        location: &'a LocationArgs,
    ) -> ClientNames<'a> {
        ClientNames {
            audit,
            source,
            location,
            asks_members: true,
            has_warned: false,
        }
    }

    pub(super) fn audit(&self) -> &AuditIndex {
        &self.audit
    }

    /// Adds the clients that the members know, for the newest [`MAX_SESSIONS`] sessions. It never fails.
    pub(super) fn complete(&mut self, oldest_first: &mut [Entry]) {
        let transactions = oldest_first.iter().rev().flat_map(|it| &it.transaction);
        let mut seen = HashSet::new();
        let sessions = transactions.map(|it| it.session);
        let sessions = sessions.filter(|id| *id != 0 && seen.insert(*id));
        let sessions = Vec::from_iter(sessions.take(MAX_SESSIONS));
        if sessions.is_empty() || !self.asks_members {
            return;
        }
        let clients = self.look_up(&sessions).unwrap_or_else(|error| {
            self.asks_members = false;
            let cause = format!("{error:#}");
            print_error(&format!(
                "zooid: cannot ask the members for the clients: {}",
                shown(&cause)
            ));
            SessionClients::default()
        });
        if !self.has_warned && !clients.gaps(&sessions).is_empty() {
            self.has_warned = true;
            warn_of_unnamed_clients(clients.gaps(&sessions));
        }
        for transaction in oldest_first.iter_mut().flat_map(|it| &mut it.transaction) {
            if let Some(client) = clients.get(transaction.session, transaction.time_ms) {
                transaction.client = Some(client.clone());
            }
        }
    }

    fn look_up(&self, sessions: &[i64]) -> anyhow::Result<SessionClients> {
        let Some(admin) = self.administrator()? else {
            return Ok(SessionClients::default());
        };
        block_on(async {
            let found = timeout(LOOKUP_TIMEOUT, session_history::clients(&admin, sessions)).await;
            admin.close().await;
            found.map_err(|_| anyhow!("no answer within {LOOKUP_TIMEOUT:?}"))?
        })?
    }

    /// The current context does not apply: it may be another ensemble than the one that wrote the files.
    fn administrator(&self) -> anyhow::Result<Option<Administrator>> {
        let Some(files) = self.source.files() else {
            return Ok(None);
        };
        if self.location.names_ensemble() {
            let connection = self.location.connection.resolve()?;
            let (servers, security) = (&connection.servers, connection.security);
            let servers = servers.split('/').next().unwrap_or_default();
            return Ok(Some(Administrator::remote(
                servers,
                security,
                connection.auth,
            )));
        }
        let member = files.member.clone().filter(|it| locate::has_live_token(it));
        member
            .map(|config| Administrator::local(*config, None))
            .transpose()
    }
}
