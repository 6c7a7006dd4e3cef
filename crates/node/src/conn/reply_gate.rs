//! Holds a connection's replies until the ensemble has answered: the renewal of the
//! session's lease, or the barrier of a linearizable read.
//!
//! No reply may let a client trust an expired session.

use super::{Conn, FrameResult, ReceiveContext, RequestKind, State, Submission};
use crate::clients::sessions::Session;
use crate::state::service::ServingMode;
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::OpCode;
use zooid_zab::mutations::{PeerSafeguard, without};

impl Conn {
    /// Whether the client may be sent a reply at `now`. Any frame makes it trust its session for
    /// two thirds of the timeout, so in an ensemble the session must be known to outlast that.
    #[inline]
    pub fn has_lease(&self, now: ClockReading) -> bool {
        match &self.state {
            State::Leaving(_) if without(PeerSafeguard::ClosingClientNeedsLease) => true,
            State::Open(session) | State::Leaving(Some(session)) => self.is_leased(session, now),
            State::Handshake | State::Opening | State::Leaving(None) => true,
        }
    }

    #[inline]
    fn is_leased(&self, session: &Session, now: ClockReading) -> bool {
        !self.shared.is_fast_failover_active()
            || session.lease.is_valid(now.mono_ms)
            || self.shared.sessions.are_leases_waived()
            || without(PeerSafeguard::RepliesNeedLease)
    }

    /// Whether the mailbox must wait for a renewal, which is then requested.
    #[inline]
    pub(super) fn withholds_mailbox(&self, batch: &mut ReceiveContext<'_>) -> bool {
        let session = match &self.state {
            State::Open(_) | State::Leaving(_) if batch.has_lease => return false,
            // An event needs no renewal while the client is idle. Otherwise events alone would keep
            // the session of a dead client alive. Once the session may have expired, for example while this
            // server was frozen, events wait for the renewal that the client's next request causes.
            State::Open(session) if self.unanswered == 0 && session.lease.covers_activity() => {
                // A client whose request waits is not idle: the C client then sends no ping.
                let is_waiting = self.is_suspended || self.resume_ms().is_some();
                return (is_waiting || session.lease.may_have_expired(batch.now.mono_ms))
                    && self.handle.peek(|mailbox| mailbox.close.is_none());
            }
            // A client trusts its session until closeSession is answered.
            State::Open(session) | State::Leaving(Some(session)) => Some(session.clone()),
            State::Opening => (self.handle.peek(|mailbox| mailbox.established.clone()))
                .filter(|session| !self.is_leased(session, batch.now)),
            State::Handshake | State::Leaving(None) => None,
        };
        // The close that follows the last frames ends the client's trust.
        let session = session.filter(|_| self.handle.peek(|mailbox| mailbox.close.is_none()));
        session
            .inspect(|session| self.request_lease(session, batch))
            .is_some()
    }

    /// Blocks the current request until the lease is renewed.
    #[cold]
    pub(super) fn await_lease(&self, batch: &mut ReceiveContext<'_>) -> FrameResult {
        self.renew_lease(batch.now, batch.submit);
        FrameResult::Blocked
    }

    /// Records the client's activity, and asks for the lease that a reply to it needs.
    pub(super) fn renew_lease(&self, now: ClockReading, submit: &mut Vec<Submission>) {
        self.touch(now);
        if let State::Open(session) = &self.state
            && session.lease.request()
        {
            submit.push(Submission::lease_renewal(
                self.handle.clone(),
                session.clone(),
            ));
        }
    }

    #[cold]
    pub(super) fn request_lease(&self, session: &Arc<Session>, batch: &mut ReceiveContext<'_>) {
        if session.lease.request() {
            let renewal = Submission::lease_renewal(self.handle.clone(), session.clone());
            batch.submit.push(renewal);
        }
    }

    /// Submits a barrier for the current read, unless one began after the read had arrived. The read
    /// then waits for it like for a write, and all requests in the input share it.
    #[cold]
    pub(super) fn begin_read_barrier(
        &mut self,
        service: ServingMode,
        batch: &mut ReceiveContext<'_>,
    ) {
        // A client of a read-only server has asked for reads without a quorum.
        let is_member = !matches!(service, ServingMode::Standalone | ServingMode::ReadOnly);
        if let State::Open(session) = &self.state
            && is_member
            && batch.consumed >= self.linearized_bytes
        {
            // The read may wait for long. Only recorded activity renews the lease meanwhile, or
            // closes the connection if that fails.
            if !without(PeerSafeguard::WaitingReadIsActivity) {
                (batch.shared.sessions).touch(session, self.timeout_ms, batch.now);
            }
            let (kind, session) = (RequestKind::ReadBarrier, session.clone());
            let barrier = self.admit_without_body(kind, (OpCode::Sync, 1), session, batch.now);
            batch.submit.push(barrier);
            self.linearized_bytes = batch.input.len();
        }
    }
}
