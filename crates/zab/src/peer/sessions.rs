//! The peer's interface for a state machine that keeps its clients across elections.

use zooid_proto::quorum::Touch;

use super::{Peer, State};
use crate::io::{ConnId, Effect};
use crate::notice::{Notice, PeerOutput};

impl Peer {
    /// Like [`Peer::poll_effect`], but also returns notices.
    #[inline]
    pub fn poll_output(&mut self) -> Option<PeerOutput> {
        let output = self.core.out.pop_output()?;
        if let PeerOutput::Effect(Effect::Role(role)) = &output {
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

    /// Whether this server's requests may reach the leader through an observer master.
    pub fn uses_observer_master(&self) -> bool {
        self.core.params.observer_master_port != 0
            && matches!(&self.state, State::Learning(learner) if learner.is_observing())
    }

    /// Asks the leader to extend sessions. [`Notice::Renewed`] follows, unless the role ends first.
    /// It requires [`Peer::leader_has_fast_failover`].
    pub fn renew_sessions(&mut self, sessions: Vec<Touch>) {
        match &mut self.state {
            State::Leading(_) => self.core.out.notify(Notice::RenewalRequested {
                conn: ConnId::LOCAL,
                sessions,
            }),
            State::Learning(learner) => learner.renew_sessions(&sessions, &mut self.core),
            _ => {}
        }
    }

    /// Leader only: the reply to [`Notice::RenewalRequested`].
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
}
