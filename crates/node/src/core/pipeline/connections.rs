//! Inspects, wakes and closes the connections of sessions.

use super::Pipeline;
use crate::clients::handle::close_cause::CloseCause;
use crate::clients::handle::{CloseMode, ConnHandle};
use crate::clients::sessions::Session;
use std::sync::Arc;

impl Pipeline {
    /// The sessions that have a connection on this server which may still submit requests.
    pub(crate) fn connected_sessions(&self) -> Vec<Arc<Session>> {
        let mut sessions = self.shared.sessions.all();
        sessions.retain(|session| self.is_connected(session));
        sessions
    }

    pub(crate) fn is_connected(&self, session: &Session) -> bool {
        session.handle().is_some_and(|handle| self.is_open(&handle))
    }

    /// A waiting request keeps the handle of its connection alive after the socket has closed.
    pub(crate) fn is_open(&self, handle: &ConnHandle) -> bool {
        !handle.is_fenced() && self.shared.handles.read().contains_key(&handle.id)
    }

    /// Grants a lease from `confirmed_ms`. The leader has extended the session by `timeout_ms`, but a
    /// new leader would use the timeout in the tree, so the shorter one counts.
    pub(crate) fn grant_lease(&mut self, session: &Session, timeout_ms: i32, confirmed_ms: i64) {
        let stored_ms = self.shared.tree.read().sessions().get(&session.id).copied();
        let timeout_ms = timeout_ms.min(stored_ms.unwrap_or(timeout_ms));
        session.lease.grant(confirmed_ms, timeout_ms);
        self.wake_if_waiting(session);
    }

    pub(crate) fn wake_if_waiting(&mut self, session: &Session) {
        if session.lease.take_request() {
            self.woken.extend(session.handle());
        }
    }

    /// Closes a connection at once, which tells its client that a request was dropped. The writes that
    /// it has already submitted are dropped too: none may take effect without an earlier one.
    ///
    /// The cause is the loss of the leader, unless the caller has set another.
    pub(crate) fn disconnect(&mut self, handle: Arc<ConnHandle>) {
        handle.set_close_cause(CloseCause::NoQuorum);
        handle.fence();
        self.close(handle, CloseMode::Now);
    }

    /// Disconnects the client of a session, if it is connected to this server.
    pub(crate) fn disconnect_session(&mut self, session: i64) {
        let session = self.shared.sessions.get(session);
        if let Some(handle) = session.and_then(|session| session.handle()) {
            self.disconnect(handle);
        }
    }

    /// Like [`Pipeline::disconnect_session`], for a session that another connection has taken over.
    pub(crate) fn disconnect_moved(&mut self, session: i64) {
        let Some(session) = self.shared.sessions.get(session) else {
            return;
        };
        session.state.lock().last_client = None;
        if let Some(handle) = session.handle() {
            handle.set_close_cause(CloseCause::Moved);
            self.disconnect(handle);
        }
    }

    /// Closes all connections at the end of a term.
    pub(crate) fn disconnect_all(&mut self) {
        for handle in self.shared.handles.read().values() {
            handle.set_close_cause(CloseCause::NoQuorum);
            // Writes that this connection has already queued must not execute in the next term.
            handle.fence();
            // Replies to committed writes stay valid under any leader, so they are flushed. A
            // client whose reconfig removed its own server or the leader still receives the result.
            handle.close(if handle.has_pending_output() {
                CloseMode::Flush
            } else {
                CloseMode::Now
            });
            self.woken.push(handle.clone());
        }
    }

    /// Removes a session from this server, and closes its connection.
    pub(crate) fn end_session(&mut self, session: i64) {
        let removed = self.shared.sessions.remove(session);
        if let Some(handle) = removed.and_then(|session| session.handle()) {
            handle.set_close_cause(CloseCause::SessionEnded);
            self.close(handle, CloseMode::Now);
        }
    }

    /// Closes a connection from the server side.
    pub(super) fn close(&mut self, handle: Arc<ConnHandle>, how: CloseMode) {
        handle.close(how);
        self.woken.push(handle);
    }
}
