//! The peer's interface to the extensions that only Zooid members have.

use super::{Peer, State};
use crate::cause::ElectionCause;
use crate::io::{ConnId, Sid};
use crate::java::JavaQuirk;
use crate::transfer_error::TransferError;

/// The listed voters get this long to connect after a start.
const STRANDED_DELAY_MS: u64 = 1000;

impl Peer {
    /// Turns on what the settings select.
    pub(super) fn enable_extensions(&mut self) {
        let core = &mut self.core;
        core.announces_extensions = core.params.announces_extensions || core.params.fast_failover;
        if let Some(ms) = core.params.failure_timeout_ms {
            core.elections.detector.timing.set_min_timeout(ms);
        }
        if core.params.fast_failover {
            core.fast_failover = true;
            self.configure_detection();
        }
    }

    pub(super) fn configure_detection(&mut self) {
        let core = &mut self.core;
        let is_enabled = core.fast_failover && !core.model.has(JavaQuirk::NoHeartbeats);
        core.elections.set_detection(is_enabled, core.params.oracle);
    }

    /// Whether `fast_failover` is set.
    pub fn has_fast_failover(&self) -> bool {
        self.core.fast_failover
    }

    /// The frames that the driver may send, repeatedly, while a long operation keeps it from calling the
    /// peer. Other members then do not suspect this one, but `syncLimit` still applies.
    ///
    /// They are valid until the peer next sends on an election connection.
    pub fn busy_heartbeats(&self) -> Vec<(ConnId, Vec<u8>)> {
        self.core.elections.busy_heartbeats().collect()
    }

    /// Whether the membership may have changed so much without this server that it lists nobody to
    /// learn that from: the server has no leader, and is alone or connected to no quorum.
    pub fn is_stranded(&self) -> bool {
        let (own, elections) = (self.core.params.sid, &self.core.elections);
        self.core.params.reconfig
            && matches!(self.state, State::Looking)
            && (elections.voters().iter().eq([&own])
                || self.core.now >= self.looking_since + STRANDED_DELAY_MS
                    && !elections.is_quorum(|sid| sid == own || elections.is_connected(sid)))
    }

    /// The frame that tells a server outside the membership who the members are, and nothing else. There is none while
    /// this server contacts no member.
    pub fn membership_notice(&self) -> Option<Vec<u8>> {
        (self.is_monitored()).then(|| self.core.elections.membership_notice())
    }

    /// Whether this server has no leader and no prospect of one.
    ///
    /// That is the case once it has been out of contact with both a leader and a
    /// quorum, or has not served while others did, for two suspicion timeouts (normally 1 s). It
    /// ends when the server serves again, and requires `fast_failover`.
    pub fn is_isolated(&self) -> bool {
        self.monitor.is_isolated
    }

    /// Whether this server is a learner whose master has announced the extensions. The answer
    /// changes only with the role.
    pub fn leader_has_extensions(&self) -> bool {
        matches!(&self.state, State::Learning(learner) if learner.leader_has_extensions())
    }

    /// Steps down for the most up-to-date follower or, if the followers lack fast failover, for the
    /// winner of their election.
    /// Returns `false`, and changes nothing, unless this server leads and the others form a quorum.
    pub fn yield_leadership(&mut self, now: u64) -> bool {
        self.core.now = self.core.now.max(now);
        let State::Leading(leader) = &mut self.state else {
            return false;
        };
        let has_begun = leader.yield_leadership(&mut self.core);
        self.run_transitions();
        has_begun
    }

    /// Sets the priority that this server's heartbeats report. It never affects an election.
    pub fn set_priority(&mut self, priority: u32) {
        self.core.priority = priority;
    }

    /// Sets whether this server offers conditional commit to the followers that connect from now on.
    pub fn set_conditional_commit(&mut self, is_offered: bool) {
        self.core.offers_conditional_commit = is_offered;
    }

    /// Sets whether the state has an enforced subtree ACL. This server then synchronises a Java learner only if
    /// the quorum needs one.
    pub fn set_enforces_subtree_acls(&mut self, is_enforced: bool) {
        self.core.enforces_subtree_acls = is_enforced;
    }

    /// Whether this server leads because of an operator's transfer, and therefore ignores priorities.
    pub fn is_operators_choice(&self) -> bool {
        self.core.is_operators_choice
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
        self.check_transfer(to)?;
        let State::Leading(leader) = &mut self.state else {
            self.request_leadership();
            return Ok(to);
        };
        let successor = leader.transfer_to(to, &mut self.core);
        self.run_transitions();
        successor
    }

    /// Checks whether [`Peer::transfer_leadership`] would start a transfer now.
    ///
    /// # Errors
    /// Returns the reason if it would not.
    pub fn check_transfer(&self, to: Option<Sid>) -> Result<(), TransferError> {
        let (core, own) = (&self.core, self.core.params.sid);
        if let Some(sid) = to.filter(|&sid| !core.committed.may_lead(sid)) {
            return Err(TransferError::NotVoter(sid));
        }
        match &self.state {
            State::Leading(leader) if leader.is_established() => {
                leader.plan_transfer(to, core).map(drop)
            }
            State::Learning(learner) if learner.is_up_to_date() => {
                let leader = learner.leader();
                if to == Some(leader) {
                    Err(TransferError::AlreadyLeader(leader))
                } else if to != Some(own) {
                    Err(TransferError::NotLeader { leader })
                } else if core.hand_over_deadline.is_some() || core.proposed_config.is_some() {
                    Err(TransferError::InProgress)
                } else if !learner.leader_has_extensions() {
                    Err(TransferError::Unsupported(own))
                } else {
                    Ok(())
                }
            }
            _ => Err(TransferError::NoLeader),
        }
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
