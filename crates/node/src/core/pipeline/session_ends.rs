//! Reports the end of a session to the session history and the log.

use super::{Pipeline, ReplyTarget};
use crate::clients::handle::ConnHandle;
use crate::clients::handle::close_cause::CloseCause;
use crate::clients::handle::session::LastClient;
use crate::clients::sessions::Session;
use crate::clients::sessions::events::{ConnectionSummary, SessionEnd, SessionEvent};
use crate::conn::Conn;
use std::sync::atomic::Ordering;
use zooid_proto::txn::TxnHeader;

/// The xid with which a leader closes an expired session, also in Java.
const EXPIRY_XID: i32 = 0;

impl Pipeline {
    /// Counts and logs a session whose expiry this server has decided.
    pub(crate) fn record_expiry(&self, session: &Session) {
        log_expiry(session);
        let expired = &self.shared.stats.events.sessions_expired;
        expired.fetch_add(1, Ordering::Relaxed);
        // The expiry of a global session is reported once it is committed.
        if session.is_local() {
            let event = SessionEvent::Ended(session.id, SessionEnd::Expired, self.wall_ms);
            self.shared.session_events.push(event);
        }
    }

    /// Reports the transaction that closes a live session. Every member reports an expiry or an administrator's close.
    /// A client's own close is far more frequent, so only its member does.
    #[cold]
    pub(super) fn report_close(&mut self, header: &TxnHeader, reply: &ReplyTarget) {
        let id = header.client_id;
        let end = match (header.cxid, reply) {
            (Conn::OPERATOR_XID, _) => SessionEnd::ClosedByAdministrator(None),
            (_, ReplyTarget::Write { request, .. }) => {
                return self.report_close_by_client(id, &request.handle, header.time_ms);
            }
            (EXPIRY_XID, _) => SessionEnd::Expired,
            _ => return,
        };
        // The leader has logged the expiry, but knows only its own clients.
        if end == SessionEnd::Expired && self.shared.is_learning() {
            self.expired.extend(self.shared.sessions.get(id));
        }
        let event = SessionEvent::Ended(id, end, header.time_ms);
        self.shared.session_events.push(event);
    }

    pub(super) fn report_close_by_client(&self, id: i64, handle: &ConnHandle, time_ms: i64) {
        // Some clients disconnect without waiting for the reply.
        let has_ended = !handle.set_close_cause(CloseCause::ClosedSession);
        if has_ended {
            let event = SessionEvent::Ended(id, SessionEnd::ClosedByClient, time_ms);
            self.shared.session_events.push(event);
        }
    }

    /// Logs the expiries of this learner's clients. The caller must hold no lock.
    #[cold]
    pub(super) fn log_expired_clients(&mut self) {
        let expired = std::mem::take(&mut self.expired);
        for session in expired.iter().filter(|it| client_of(it).is_some()) {
            log_expiry(session);
        }
    }
}

fn client_of(session: &Session) -> Option<LastClient> {
    let connection = session
        .handle()
        .and_then(|handle| ConnectionSummary::of(&handle));
    (connection.map(|it| it.client())).or_else(|| session.last_client())
}

fn log_expiry(session: &Session) {
    let client = client_of(session);
    let users = client.as_ref().map(|it| &it.users);
    tracing::info!(
        session = format_args!("0x{:x}", session.id),
        timeout_ms = session.timeout_ms(),
        local = session.is_local(),
        client = client
            .as_ref()
            .map(|it| tracing::field::display(it.address)),
        users = users.filter(|it| !it.is_empty()).map(tracing::field::debug),
        "session expired"
    );
}
