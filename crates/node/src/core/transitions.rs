//! Changes the role of a core. A term begins in `Idle` or `Holding`, and ends in one of them.

use super::ServerCore;
use super::hold::{HeldRequests, Holding};
use super::leader::Leader;
use super::learner::Learner;
use super::leases::LeaseRenewals;
use super::proposer::Proposer;
use super::role::Role;
use crate::clients::handle::close_cause::CloseCause;
use crate::clients::sessions::{Session, SessionExpiryQueue};
use crate::conn::Request;
use crate::state::service::{ServingMode, ServingState};
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::zxid;
use zooid_zab::Peer;

/// The session of the barrier that ends a hold. No client has it.
const NO_SESSION: i64 = 0;

impl ServerCore {
    /// Starts preparing the transactions of `epoch`, once a quorum has this server's history. Returns
    /// the held requests, which the caller must submit in order.
    #[must_use]
    pub(crate) fn lead(&mut self, epoch: i64, peer: &Peer, now: ClockReading) -> Vec<Request> {
        // The feed starts first, so that it begins at the last applied zxid and not at the epoch
        // marker, which appears in no log.
        self.begin_feed();
        let shared = self.pipeline.shared.clone();
        shared
            .tree
            .write()
            .set_last_processed_zxid(zxid::make(epoch, 0));
        let (leases, held) =
            self.begin_term(ServingMode::Leader, peer.leader_has_fast_failover(), now);
        let mut leader = Leader::new(&mut self.pipeline, leases, now);
        let deadlines = &mut leader.proposer.deadlines;
        deadlines.inherit(&shared.sessions, &peer.session_deadlines(), now);
        self.enter(Role::Leading(leader));
        self.settle(held)
    }

    /// Starts serving as a learner, once the leader confirms that this server is up to date. Held
    /// requests wait for [`ServerCore::end_hold`].
    pub(crate) fn learn(&mut self, peer: &Peer, now: ClockReading) {
        self.begin_feed();
        let (leases, held) =
            self.begin_term(ServingMode::Learner, peer.leader_has_fast_failover(), now);
        let learner = Learner::new(leases, held, peer.leader_has_extensions());
        self.enter(Role::Learning(learner));
    }

    /// Enters read-only mode after a period without a leader. The tree does not change in this
    /// mode.
    pub(crate) fn serve_read_only(&mut self, now: ClockReading) {
        self.advance_all();
        self.begin_term(ServingMode::ReadOnly, false, now);
        self.enter(Role::ReadOnly);
    }

    /// Carries the current credentials, revocations and limit rules into the state that a restore installs.
    pub fn keep_guarded_nodes(
        &self,
        state: &mut crate::persistence::transfer::IncomingSnapshot<'_>,
    ) {
        state.keep_guarded_nodes(&self.pipeline.shared.tree.read());
    }

    /// Disconnects all clients. The driver then queues the installation of the state at `zxid`
    /// after all earlier disk operations.
    pub fn begin_restore(&mut self, zxid: i64) {
        for handle in self.pipeline.shared.handles.read().values() {
            handle.set_close_cause(CloseCause::server("an administrator restored a snapshot"));
        }
        self.stop_serving();
        self.pipeline.shared.feed.snapshot(zxid);
    }

    /// Resumes serving once the restored state is installed and durable. Clients can resume the
    /// sessions that it contains.
    pub fn end_restore(&mut self, now: ClockReading) {
        self.begin_feed();
        self.begin_term(ServingMode::Standalone, false, now);
        let proposer = Proposer::new(&mut self.pipeline, false);
        self.enter(Role::Standalone(proposer));
    }

    /// Ends a term with fast failover, but keeps its connections.
    pub(crate) fn begin_hold(&mut self, now: ClockReading) {
        if !self.is_holding() {
            self.recent_holds.record(now);
        }
        let holding = match self.end_term() {
            Role::Leading(leader) => leader.leases.map(|leases| Holding::new(leases, Vec::new())),
            Role::Learning(learner) => learner.into_holding(&mut self.pipeline),
            Role::Standalone(_) | Role::Holding(_) | Role::ReadOnly | Role::Idle => None,
        };
        let mut holding = holding.expect("only a term with fast failover is held");
        holding.keep_uncommitted(&mut self.pipeline);
        self.enter(Role::Holding(holding));
    }

    /// Whether requests are held.
    pub(crate) fn is_holding(&self) -> bool {
        match &self.role {
            Role::Holding(_) => true,
            Role::Learning(learner) => learner.is_holding(),
            Role::Standalone(_) | Role::Leading(_) | Role::ReadOnly | Role::Idle => false,
        }
    }

    /// Asks the leader to commit all that it has received. A leader that this member has rejoined may
    /// still be working on requests from the previous link.
    pub(crate) fn request_hold_barrier(&mut self) {
        if let Role::Learning(learner) = &mut self.role {
            learner.forward_barrier(NO_SESSION);
        }
    }

    /// Ends a learner's hold, once every earlier request that will ever commit is committed. Returns
    /// the requests that the caller must submit, in order.
    #[must_use]
    pub(crate) fn end_hold(&mut self) -> Vec<Request> {
        self.advance_all();
        let Role::Learning(learner) = &mut self.role else {
            return Vec::new();
        };
        let held = learner.take_held();
        self.settle(held)
    }

    fn settle(&mut self, held: Option<HeldRequests>) -> Vec<Request> {
        held.map(|held| held.settle(&mut self.pipeline, &self.recent_holds))
            .unwrap_or_default()
    }

    /// Ends the term, and disconnects all clients. Their pending requests get no error reply, because
    /// the next leader may still commit them.
    pub(crate) fn stop_serving(&mut self) {
        let held = match self.end_term() {
            Role::Learning(mut learner) => learner.take_held(),
            Role::Holding(holding) => Some(holding.requests),
            Role::Standalone(_) | Role::Leading(_) | Role::ReadOnly | Role::Idle => None,
        };
        self.pipeline.queue.clear();
        self.pipeline.disconnect_all();
        for request in held.into_iter().flat_map(|held| held.unsent) {
            self.pipeline.disconnect(request.into_link());
        }
        // Only now that every connection is closing may replies go out without a lease.
        self.enter(Role::Idle);
    }

    /// Publishes a role. Connections act on it at once, so all that it needs must be ready.
    fn enter(&mut self, role: Role) {
        self.pipeline.shared.publish(role.serving_state());
        self.role = role;
    }

    /// Starts a term of the change feed. Everything applied so far is committed.
    fn begin_feed(&self) {
        let applied = self.pipeline.shared.tree.read().last_processed_zxid();
        self.pipeline.shared.feed.begin_term(applied);
    }

    /// Prepares the sessions for a term in `mode`. Returns the term's leases, and the requests that
    /// were held for it.
    fn begin_term(
        &mut self,
        mode: ServingMode,
        has_fast_failover: bool,
        now: ClockReading,
    ) -> (Option<LeaseRenewals>, Option<HeldRequests>) {
        assert!(
            self.pipeline.queue.is_empty(),
            "the previous term has not ended"
        );
        self.sweeps.begin_term(has_fast_failover, now);
        // Only the server that prepares transactions may expire a global session. A learner does
        // not see the activity of clients on other members.
        self.expiry = match mode.prepares_transactions() {
            true => SessionExpiryQueue::default(),
            false => SessionExpiryQueue::of_local(),
        };
        let kept = self.kept_sessions(now);
        let shared = &self.pipeline.shared;
        let tree = shared.tree.read();
        crate::access::write_fences::warn_if_closed(&tree);
        // The tree is the authority on which sessions exist. Each one gets a full timeout again,
        // because its client could not send heartbeats during the election. With fast failover, the
        // leader then shortens those of clients that were silent before it.
        let stored = tree.sessions().iter().map(|(id, ms)| (*id, *ms));
        let reporting = mode == ServingMode::Learner || has_fast_failover;
        shared
            .sessions
            .begin_term_with(&kept, stored, reporting, now);
        drop(tree);
        let Role::Holding(mut holding) = std::mem::replace(&mut self.role, Role::Idle) else {
            return (has_fast_failover.then(LeaseRenewals::default), None);
        };
        assert!(has_fast_failover, "held clients need fast failover");
        holding.leases.restart(kept, now);
        (Some(holding.leases), Some(holding.requests))
    }

    /// The sessions that continue in the next term if clients are held. Those include every local
    /// session, whose client could not reconnect during the hold and so gets that time back.
    fn kept_sessions(&self, now: ClockReading) -> Vec<Arc<Session>> {
        let Some(since_ms) = self.recent_holds.latest().filter(|_| self.is_holding()) else {
            return Vec::new();
        };
        let sessions = &self.pipeline.shared.sessions;
        sessions.postpone_expiry(now.mono_ms - since_ms, now);
        let mut kept = sessions.all();
        kept.retain(|session| session.is_local() || self.pipeline.is_connected(session));
        kept
    }

    /// Applies what is committed, so that only uncommitted work remains, and stops accepting sessions.
    /// Returns the role that has ended. The caller must enter the next one.
    fn end_term(&mut self) -> Role {
        self.advance_all();
        self.pipeline.measured = 0;
        let shared = &self.pipeline.shared;
        let applied = shared.tree.read().last_processed_zxid();
        match self.role {
            Role::Leading(_) | Role::Learning(_) => shared.feed.end_term(Some(applied)),
            // A member at startup, or a standalone server before a restore.
            Role::Standalone(_) => shared.feed.end_term(None),
            Role::Holding(_) | Role::ReadOnly | Role::Idle => {}
        }
        shared.publish(ServingState {
            mode: ServingMode::NotServing,
            ..self.role.serving_state()
        });
        std::mem::replace(&mut self.role, Role::Idle)
    }
}
