//! Decides whether a member keeps its clients across an election, and keeps its tree at the last
//! commit meanwhile.
//!
//! Outside a term, the peer applies the end of its log and a leader's DIFF before either is known to
//! be committed. Connected clients must not see those transactions, so they are deferred until a
//! leader is established, or until the clients are released.

use super::Member;
use crate::clients::sessions::SessionOwner;
use crate::conn::Request;
use crate::time::ClockReading;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use zooid_zab::mutations::{PeerSafeguard, without};
use zooid_zab::{ConnId, DiskOp, Input, Proposal, Role, Sid};

/// The longest hold, ms, unless `syncLimit` is longer. It bounds the age of reads in local sessions,
/// which have no lease.
const HOLD_TIMEOUT_MS: i64 = 10_000;

/// The size limit of the deferred transactions, in bytes.
const MAX_UNCONFIRMED_BYTES: usize = 64 << 20;

/// How long a stopping learner waits for the replies to its forwarded requests, ms.
const DRAIN_TIMEOUT_MS: i64 = 1_000;

/// The maximum number of learners whose connections a leader remembers. Any peer can claim an ID.
const MAX_KNOWN_LEARNERS: usize = 1024;

pub(super) struct FailoverState {
    /// The last transaction that was passed to the core. The tree's own zxid may be the start of an
    /// epoch instead.
    pub applied_zxid: i64,
    /// The last term in which this member served.
    term: Term,
    hold: Option<Hold>,
    /// Whether the hold must end with a barrier, because the leader is the same as before.
    needs_barrier: bool,
    /// On a leader, the latest connection of each learner.
    learners: BTreeMap<Sid, ConnId>,
    /// When a stopping learner stops waiting for replies, monotonic ms.
    drain_deadline_ms: Option<i64>,
}

#[derive(Default, Clone, Copy)]
struct Term {
    epoch: i64,
    route: Route,
}

/// How a member's requests reach the leader.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Route {
    #[default]
    Direct,
    /// Through an observer master, in the observer's name.
    Tracked,
    /// Through an observer master, in the master's name.
    Untracked,
}

/// An election during which clients stay connected.
struct Hold {
    /// When the clients are released, monotonic ms.
    deadline_ms: i64,
    /// Transactions that the peer has applied, but that a leader may still truncate.
    unconfirmed: Vec<Proposal>,
    unconfirmed_bytes: usize,
}

impl FailoverState {
    pub(super) fn new(applied_zxid: i64) -> FailoverState {
        FailoverState {
            applied_zxid,
            term: Term::default(),
            hold: None,
            needs_barrier: false,
            learners: BTreeMap::new(),
            drain_deadline_ms: None,
        }
    }

    /// Whether connected clients are reading the tree during an election.
    pub(super) fn holds_clients(&self) -> bool {
        self.hold.is_some()
    }

    /// Whether the tree is behind the position that the peer has applied.
    pub(super) fn has_unconfirmed(&self) -> bool {
        (self.hold.as_ref()).is_some_and(|hold| !hold.unconfirmed.is_empty())
    }

    pub(super) fn next_tick_ms(&self) -> i64 {
        let release = self.hold.as_ref().map(|hold| hold.deadline_ms);
        release.or(self.drain_deadline_ms).unwrap_or(i64::MAX)
    }
}

impl Member {
    /// Whether a truncation is in flight that leaves the tree as it is, because the tree contains none
    /// of the transactions to remove.
    pub fn keeps_tree(&self) -> bool {
        self.rebuilding.is_some_and(|rebuild| rebuild.keeps_tree)
    }

    /// Ends a term. A leader without fast failover logs no session moves, so after its term the
    /// requests in flight cannot be sent again.
    pub(super) fn hold_or_disconnect(&mut self, now: ClockReading) {
        self.failover.learners.clear();
        if !self.core.has_fast_failover() || self.stopping {
            return self.core.stop_serving();
        }
        self.core.begin_hold(now);
        self.failover.hold = Some(Hold {
            deadline_ms: (now.mono_ms + HOLD_TIMEOUT_MS).max(self.sync_deadline_ms()),
            unconfirmed: Vec::new(),
            unconfirmed_bytes: 0,
        });
    }

    #[inline]
    pub(super) fn apply_or_defer(&mut self, proposal: Proposal, now: ClockReading) {
        let hold = self.failover.hold.as_mut();
        let Some(hold) = hold.filter(|_| !without(PeerSafeguard::HeldTreeStaysCommitted)) else {
            return self.apply(proposal, now);
        };
        hold.unconfirmed_bytes += proposal.bytes.len();
        hold.unconfirmed.push(proposal);
        if hold.unconfirmed_bytes <= MAX_UNCONFIRMED_BYTES {
            return;
        }
        if self.peer.leader_epoch() != Some(self.failover.term.epoch) {
            return self.release_clients("this server is too far behind the leader", now);
        }
        // The leader of the last term is established, so the history that it sends is committed.
        hold.unconfirmed_bytes = 0;
        for proposal in std::mem::take(&mut hold.unconfirmed) {
            self.apply(proposal, now);
        }
    }

    /// Releases the clients, unless the disk operation can run without changing the tree.
    #[inline]
    pub(super) fn prepare_hold_for(&mut self, op: &DiskOp, now: ClockReading) {
        match *op {
            DiskOp::Truncate { zxid } | DiskOp::InstallSnapshot { zxid } => {
                let is_deferred =
                    matches!(op, DiskOp::Truncate { .. }) && zxid >= self.failover.applied_zxid;
                match self.failover.hold.as_mut().filter(|_| is_deferred) {
                    Some(hold) => hold.unconfirmed.retain(|proposal| proposal.zxid <= zxid),
                    None => {
                        self.release_clients("the leader replaces this server's state", now);
                        self.failover.applied_zxid = zxid;
                    }
                }
            }
            DiskOp::Keep { .. } if self.failover.has_unconfirmed() => {
                self.release_clients("this server must write its state before it votes", now);
            }
            _ => {}
        }
    }

    /// Handles a truncation that has discarded all data.
    pub(super) fn discard_history(&mut self) {
        self.failover.applied_zxid = 0;
        self.deferred_commits.clear();
        if self.failover.hold.take().is_some() {
            self.disconnect_held("this server's data was discarded");
        }
    }

    /// The time until which a member without fast failover would still serve in the last term.
    pub(super) fn sync_deadline_ms(&self) -> i64 {
        (self.peer.sync_deadline_ms()).map_or(i64::MIN, |ms| ms as i64)
    }

    /// Waives the leases for as long as this member would serve without fast failover, unless a silent
    /// leader is replaced quickly.
    pub(super) fn update_lease_waiver(&self, now: ClockReading) {
        let sessions = &self.shared.sessions;
        sessions.set_leases_waived(match self.failover.hold {
            None => !self.peer.has_fast_detection(),
            Some(_) => sessions.are_leases_waived() && now.mono_ms < self.sync_deadline_ms(),
        });
    }

    /// Ends a hold that has timed out. Isolation alone releases no client: the other members may be no
    /// better off, and each lease closes its connection before that session can expire.
    pub(super) fn tick_hold(&mut self, now: ClockReading) {
        if (self.failover.hold.as_ref()).is_some_and(|hold| now.mono_ms >= hold.deadline_ms) {
            self.release_clients("no leader was found in time", now);
        }
    }

    /// Disconnects the held clients, if any, and applies the deferred transactions.
    pub(super) fn release_clients(&mut self, reason: &str, now: ClockReading) {
        let Some(hold) = self.failover.hold.take() else {
            return;
        };
        self.disconnect_held(reason);
        for proposal in hold.unconfirmed {
            self.apply(proposal, now);
        }
        self.core.advance_all();
        if self.rebuilding.is_none() && !self.has_config() {
            self.write_config(now);
        }
    }

    fn disconnect_held(&mut self, reason: &str) {
        let connections = self.core.connected_sessions() as u64;
        if connections > 0 {
            tracing::info!(
                connections,
                reason,
                "disconnecting clients during an election"
            );
            let released = &self.shared.ensemble.failover.connections_released;
            released.fetch_add(connections, Ordering::Relaxed);
        }
        self.core.stop_serving();
    }

    /// Applies the deferred transactions, which the established leader of `role` has committed. The
    /// clients stay if those transactions show all that has happened to their sessions.
    pub(super) fn apply_unconfirmed(&mut self, role: Role, now: ClockReading) {
        let (Role::Leading { epoch, .. }
        | Role::Following { epoch, .. }
        | Role::Observing { epoch, .. }) = role
        else {
            return;
        };
        let route = match self.peer.uses_observer_master() {
            false => Route::Direct,
            true if self.peer.leader_tracks_observers() => Route::Tracked,
            true => Route::Untracked,
        };
        let term = Term { epoch, route };
        let before = std::mem::replace(&mut self.failover.term, term);
        let is_same_epoch = epoch == before.epoch;
        if !self.peer.leader_has_fast_failover() {
            self.release_clients("the new leader does not have fast failover", now);
        } else if matches!(role, Role::Leading { .. }) && !self.shared.settings().leader_serves {
            self.release_clients("this server leads, and leaderServes is off", now);
        } else if self.peer.fast_failover_since() > before.epoch + 1
            && !without(PeerSafeguard::MissedEpochDisconnects)
        {
            // The leader of an epoch in between may have moved sessions without logging it.
            self.release_clients(
                "this server may have missed a leader without fast failover",
                now,
            );
        } else if is_same_epoch && (route != before.route || route == Route::Untracked) {
            // The previous route may still deliver requests, and the leader would accept them.
            self.release_clients("this observer has lost its master", now);
        }
        self.failover.needs_barrier = is_same_epoch && !without(PeerSafeguard::RejoinBarrier);
        let hold = self.failover.hold.take();
        for proposal in hold.into_iter().flat_map(|hold| hold.unconfirmed) {
            self.apply(proposal, now);
        }
    }

    /// Starts to serve in the current role, and continues with the held clients, if any.
    pub(super) fn begin_term(&mut self, now: ClockReading) {
        let was_holding = self.core.is_holding();
        if let Role::Leading { epoch, .. } = self.role {
            let held = self.core.lead(epoch, &self.peer, now);
            self.resubmit(held, now);
        } else {
            self.core.learn(&self.peer, now);
            if was_holding && self.failover.needs_barrier {
                self.core.request_hold_barrier();
            } else {
                let held = self.core.end_hold();
                self.resubmit(held, now);
            }
        }
        if was_holding {
            self.report_activity(now);
        }
    }

    pub(super) fn resubmit(&mut self, held: Vec<Request>, now: ClockReading) {
        for request in held {
            self.submit_request(request, now);
        }
    }

    /// Replicates the changed session deadlines. They must precede whatever confirms their leases.
    pub(super) fn flush_deadlines(&mut self) {
        if let Some(changes) = self.core.take_deadline_changes() {
            self.peer.change_session_deadlines(changes);
        }
    }

    #[inline(never)]
    pub(super) fn on_learner_joined(&mut self, conn: ConnId, sid: Sid) {
        let learners = &mut self.failover.learners;
        if self.core.has_fast_failover()
            && (learners.len() < MAX_KNOWN_LEARNERS || learners.contains_key(&sid))
            && let Some(previous) = learners.insert(sid, conn)
        {
            // The learner may have kept its clients, which do not resume their sessions.
            let [from, to] = [previous, conn].map(|conn| SessionOwner::Learner(conn.0));
            self.shared.sessions.transfer(from, to);
        }
    }

    #[inline(never)]
    pub(super) fn renew_sessions(
        &mut self,
        conn: ConnId,
        sessions: Vec<zooid_proto::quorum::Touch>,
        now: ClockReading,
    ) {
        let rejected = self.core.extend_sessions(conn, sessions, now);
        self.flush_deadlines();
        self.peer.confirm_renewal(conn, rejected);
    }

    /// Starts a shutdown, after which the driver submits no more requests. Those already submitted are
    /// answered first.
    pub(super) fn begin_drain(&mut self, now: ClockReading) {
        self.release_clients("the server is shutting down", now);
        // A leader waits for its own proposals when it steps down.
        self.flush_to_peer(now);
        let timeout_ms = match self.peer.has_fast_failover() {
            true => DRAIN_TIMEOUT_MS,
            false => 0,
        };
        let deadline_ms = &mut self.failover.drain_deadline_ms;
        deadline_ms.get_or_insert(now.mono_ms + timeout_ms);
        self.end_drain(now);
    }

    /// Stops the peer if a shutdown has nothing more to wait for. Returns whether it did.
    #[inline]
    pub(super) fn end_drain(&mut self, now: ClockReading) -> bool {
        let is_drained = |at: &mut i64| now.mono_ms >= *at || !self.core.has_forwarded_requests();
        let has_ended = self
            .failover
            .drain_deadline_ms
            .take_if(is_drained)
            .is_some();
        if has_ended {
            self.peer.handle(Input::Stop, now.mono_ms as u64);
        }
        has_ended
    }
}
