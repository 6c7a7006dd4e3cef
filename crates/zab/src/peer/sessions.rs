//! The peer's interface for a state machine that keeps its clients across elections.

use zooid_proto::quorum::Touch;

use super::{Peer, State};
use crate::io::{ConnId, Effect};

impl Peer {
    /// Returns the next effect. The driver must call this until it returns `None`.
    #[inline]
    pub fn poll_output(&mut self) -> Option<Effect> {
        let output = self.core.out.pop()?;
        if let Effect::Role(role) = &output {
            self.role = *role;
        }
        Some(output)
    }

    /// Whether both this server and its leader, which may be itself, have fast failover.
    pub fn leader_has_fast_failover(&self) -> bool {
        match &self.state {
            State::Leading(_) => self.core.fast_failover,
            State::Learning(learner) => learner.has_fast_failover(),
            _ => false,
        }
    }

    /// Sets whether clients stay connected while this server finds a leader. If so, it shortens an
    /// observer's random delays, and asks for the missing transactions even if a snapshot is cheaper.
    pub fn set_holds_clients(&mut self, holds_clients: bool) {
        self.core.holds_clients = holds_clients;
    }

    /// Whether this server's requests may reach the leader through an observer master.
    pub fn uses_observer_master(&self) -> bool {
        self.core.params.observer_master_port != 0
            && matches!(&self.state, State::Learning(learner) if learner.is_observing())
    }

    /// Whether this server is a learner whose leader treats an observer behind an observer master like
    /// a learner of its own: once the observer has reconnected, no earlier master delivers its writes.
    pub fn leader_tracks_observers(&self) -> bool {
        matches!(&self.state, State::Learning(learner) if learner.leader_tracks_observers())
    }

    /// Whether this server is an observer master whose leader cannot see a session move between it and
    /// its observers. It must check [`Peer::has_moved_to_observer`] for each write that it forwards.
    #[inline]
    pub fn tracks_session_owners(&self) -> bool {
        self.core.params.observer_master_port != 0
            && matches!(&self.state, State::Learning(learner)
                if !learner.is_observing() && !learner.leader_tracks_observers())
    }

    /// With [`Peer::tracks_session_owners`], whether a session was last resumed on one of this server's
    /// observers.
    pub fn has_moved_to_observer(&self, session: i64) -> bool {
        matches!(&self.state, State::Learning(learner) if learner.has_moved_to_observer(session))
    }

    /// Asks the leader to extend sessions. [`Effect::Renewed`] follows, unless the role ends first.
    /// It requires [`Peer::leader_has_fast_failover`].
    pub fn renew_sessions(&mut self, sessions: Vec<Touch>) {
        match &mut self.state {
            State::Leading(_) => self.core.out.push(Effect::RenewalRequested {
                conn: ConnId::LOCAL,
                sessions,
            }),
            State::Learning(learner) => learner.renew_sessions(&sessions, &mut self.core),
            _ => {}
        }
    }

    /// Leader only: the reply to [`Effect::RenewalRequested`].
    pub fn confirm_renewal(&mut self, conn: ConnId, rejected: Vec<Touch>) {
        if let State::Leading(leader) = &mut self.state {
            leader.confirm_renewal(conn, rejected, &mut self.core);
        }
    }

    /// On a leader with a connected quorum, the time (ms) since which it has heard all of it.
    pub fn quorum_contact_ms(&self) -> Option<u64> {
        match &self.state {
            State::Leading(leader) => leader.quorum_contact_ms(&self.core),
            _ => None,
        }
    }

    /// Starts a `sync` on this server's own behalf. It completes after the `Apply` of every transaction that was
    /// committed before this call, unless the role ends first or another barrier replaces it.
    pub fn request_barrier(&mut self, id: u64) {
        match &mut self.state {
            State::Leading(leader) => leader.request_barrier(id, &mut self.core),
            State::Learning(learner) => learner.request_barrier(id, &mut self.core),
            _ => {}
        }
    }

    /// The ID of the latest barrier that has completed.
    pub fn completed_barrier(&self) -> Option<u64> {
        self.core.completed_barrier
    }

    /// If suspicion ended the last serving role early, the time (ms) until which that role would have
    /// lasted without fast failover.
    pub fn sync_deadline_ms(&self) -> Option<u64> {
        self.monitor.sync_deadline
    }

    /// Whether the leader is replaced before `syncLimit` if it falls silent. That is not the case with
    /// an oracle, or if it takes the agreement of a voter without fast failover.
    pub fn has_fast_detection(&self) -> bool {
        let leader = match &self.state {
            State::Learning(learner) => learner.leader(),
            _ => self.core.params.sid,
        };
        let elections = &self.core.elections;
        let has_heartbeats = |sid| !elections.detector.lacks_heartbeats(sid);
        elections.sends_heartbeats()
            && (elections.voters().iter().copied().all(has_heartbeats)
                || elections.is_quorum(|sid| sid != leader && has_heartbeats(sid)))
    }

    /// The first epoch since which every established leader is known to have had fast failover, and so
    /// to have logged the moves of sessions.
    pub fn fast_failover_since(&self) -> i64 {
        self.core.fast_failover_since
    }

    /// The sessions that leaders have recorded with [`Peer::change_session_deadlines`], each with the
    /// time that it has left, in the order of their IDs. Outages do not count against that time.
    pub fn session_deadlines(&self) -> Vec<Touch> {
        (self.core.deadlines.as_ref()).map_or_else(Vec::new, |table| table.remaining())
    }

    /// Leader only: tells later leaders to keep each session for at least the given time. A negative
    /// time removes the session. Call it before the proposal or the confirmation that grants a lease.
    pub fn change_session_deadlines(&mut self, changes: Vec<Touch>) {
        if let State::Leading(leader) = &self.state {
            leader.change_deadlines(changes, &mut self.core);
        }
    }

    /// On a learner whose synchronisation has begun, the epoch of its leader.
    pub fn leader_epoch(&self) -> Option<i64> {
        match &self.state {
            State::Learning(learner) => learner.leader_epoch(),
            _ => None,
        }
    }
}
