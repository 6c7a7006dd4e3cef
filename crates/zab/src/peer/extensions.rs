//! The peer's interface to the extensions that only Zooid members have.

use super::{Peer, State};
use crate::cause::ElectionCause;
use crate::io::Sid;
use crate::leader::Successor;
use crate::transfer_error::TransferError;

/// How long a server looks for a leader before it counts as isolated.
const ISOLATION_TIMEOUT_MS: u64 = 1_000;

impl Peer {
    /// Makes this server, whenever it leads, tell its learners that the state machine understands
    /// Zooid's extensions ([`EXTENDED_PROTOCOL_VERSION`](zooid_proto::quorum::EXTENDED_PROTOCOL_VERSION)).
    /// Call it before the first input.
    pub fn announce_extensions(&mut self) {
        self.core.announces_extensions = true;
    }

    /// Enables the protocol extensions that hide a change of leader from clients. It implies
    /// [`Peer::announce_extensions`]. Call it before the first input.
    pub fn enable_fast_failover(&mut self) {
        self.announce_extensions();
        self.core.fast_failover = true;
    }

    /// Whether [`Peer::enable_fast_failover`] was called.
    pub fn has_fast_failover(&self) -> bool {
        self.core.fast_failover
    }

    /// Whether this server has no leader and no prospect of one, so that its clients are better off
    /// on another member.
    pub fn is_isolated(&self) -> bool {
        matches!(self.state, State::Looking | State::Draining(_))
            && self.core.now >= self.looking_since + ISOLATION_TIMEOUT_MS
    }

    /// Whether this server is a learner whose master has announced the extensions. The answer
    /// changes only with the role.
    pub fn leader_has_extensions(&self) -> bool {
        matches!(&self.state, State::Learning(learner) if learner.leader_has_extensions())
    }

    /// Steps down and endorses the winner among the other voters, which may be Java servers.
    /// Returns `false`, and changes nothing, unless this server leads and the others form a quorum.
    pub fn yield_leadership(&mut self, now: u64) -> bool {
        self.core.now = self.core.now.max(now);
        let State::Leading(leader) = &mut self.state else {
            return false;
        };
        let has_begun = leader.transfer(Successor::Elected, &mut self.core);
        self.run_transitions();
        has_begun
    }

    /// Why this server last left a serving role.
    pub fn election_cause(&self) -> ElectionCause {
        self.election_cause
    }

    /// Starts a leadership transfer to `to` or, without it, to the most up-to-date follower. Returns
    /// the successor, or `None` if the other voters elect one because too few of them understand a
    /// named successor. The transfer is complete when the role changes.
    ///
    /// A follower accepts only its own ID, and passes the request to its leader, which may refuse.
    ///
    /// # Errors
    /// Returns the reason if the transfer cannot start. Nothing has changed then.
    pub fn transfer_leadership(
        &mut self,
        to: Option<Sid>,
        now: u64,
    ) -> Result<Option<Sid>, TransferError> {
        self.core.now = self.core.now.max(now);
        let core = &mut self.core;
        let own = core.params.sid;
        if let Some(sid) = to.filter(|&sid| !core.committed.may_lead(sid)) {
            return Err(TransferError::NotVoter(sid));
        }
        let successor = match &mut self.state {
            State::Leading(leader) if leader.is_established() => leader.transfer_to(to, core),
            State::Learning(learner) if learner.is_up_to_date() => {
                let leader = learner.leader();
                if to == Some(leader) {
                    Err(TransferError::AlreadyLeader(leader))
                } else if to != Some(own) {
                    Err(TransferError::NotLeader { leader })
                } else if core.hand_over_deadline.is_some() || core.proposed_config.is_some() {
                    Err(TransferError::InProgress)
                } else if learner.request_leadership(core) {
                    Ok(to)
                } else {
                    Err(TransferError::Unsupported(own))
                }
            }
            _ => Err(TransferError::NoLeader),
        };
        self.run_transitions();
        successor
    }

    /// Asks the leader to transfer leadership to this server. Returns `false` unless this server is
    /// an up-to-date follower of a leader that has announced the extensions. The leader may refuse.
    pub fn request_leadership(&mut self) -> bool {
        match &self.state {
            State::Learning(learner) => learner.request_leadership(&mut self.core),
            _ => false,
        }
    }
}
