//! Transfers leadership on an operator's request, while this server keeps running.
//!
//! Neither method affects safety: like an election result, the choice of a successor is a hint that
//! discovery validates.

use tracing::{info, warn};
use zooid_proto::quorum::{QuorumPacket, kind};
use zooid_proto::{Jute, Writer};

use super::step_down::HAND_OVER_TIMEOUT_MS;
use super::{Leader, Phase};
use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::election::Vote;
use crate::handler::Stage;
use crate::io::{ConnId, Sid};
use crate::transfer_error::TransferError;

/// Who leads after a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Successor {
    /// The winner of an election among the other voters, which may be a Java server.
    Elected,
    /// The follower on this connection, which has asked to lead.
    Follower(ConnId),
}

impl Leader {
    /// See [`Peer::transfer_leadership`](crate::Peer::transfer_leadership).
    pub(crate) fn transfer_to(
        &mut self,
        to: Option<Sid>,
        core: &mut PeerContext,
    ) -> Result<Option<Sid>, TransferError> {
        if to == Some(core.params.sid) {
            return Err(TransferError::AlreadyLeader(core.params.sid));
        }
        if self.stopping.is_some() || core.proposed_config.is_some() {
            return Err(TransferError::InProgress);
        }
        if let Some(sid) = to {
            // The leader cannot tell whether a follower understands DESIGNATE_LEADER.
            return Err(TransferError::Unsupported(sid));
        }
        match self.transfer(Successor::Elected, core) {
            true => Ok(None),
            false => Err(TransferError::NoQuorum),
        }
    }

    /// Stops proposing, so that the followers can catch up. Returns `false`, and changes nothing,
    /// if there is no possible successor or the leader is already stepping down.
    pub(crate) fn transfer(&mut self, successor: Successor, core: &mut PeerContext) -> bool {
        let is_possible = match successor {
            Successor::Elected => self.has_quorum_without_self(core),
            Successor::Follower(conn) => self.candidate(conn, core).is_some(),
        };
        let sid = core.params.sid;
        if !is_possible || self.stopping.is_some() || self.phase != Phase::Broadcast {
            warn!(sid, "leadership is not transferred: no successor is ready");
            return false;
        }
        info!(sid, "transferring leadership");
        self.successor = Some(successor);
        self.stopping = Some((core.now + core.ticks(1), NextRole::Look));
        self.try_stop(core);
        true
    }

    /// Ends the role, once the followers have caught up or have run out of time.
    pub(super) fn finish_transfer(&mut self, successor: Successor, core: &mut PeerContext) {
        if core.next_role.is_some() {
            return;
        }
        let designated = match successor {
            Successor::Follower(conn) => self.candidate(conn, core),
            Successor::Elected => None,
        };
        if let Some(leader) = designated {
            // A follower that does not know this packet finds the new leader by an election.
            let packet = QuorumPacket {
                kind: kind::DESIGNATE_LEADER,
                zxid: leader,
                ..QuorumPacket::default()
            };
            let mut bytes = Vec::new();
            packet.write(&mut Writer::for_network(&mut bytes));
            for conn in self.handlers.select(|it| it.stage == Stage::UpToDate) {
                core.out.send_coalesced(conn, bytes.as_slice().into());
            }
            let vote = Vote::designated(leader, core.store.end());
            return core.leave_for(
                ElectionCause::Transfer,
                NextRole::Follow(vote),
                "it has asked to lead",
            );
        }
        if self.has_quorum_without_self(core) {
            core.yield_deadline = Some(core.now + HAND_OVER_TIMEOUT_MS);
            core.elections.begin_hand_over();
        }
        core.leave_for(
            ElectionCause::Transfer,
            NextRole::Look,
            "this server yields leadership",
        );
    }

    /// Returns the ID of the follower on `conn` if it is up to date and may lead.
    fn candidate(&self, conn: ConnId, core: &PeerContext) -> Option<Sid> {
        let handler = self.handlers.get(conn)?;
        let sid = handler.sid;
        let may_lead = core.committed.may_lead(sid);
        // A pending reconfiguration designates a leader itself.
        let is_ready =
            handler.stage == Stage::UpToDate && !handler.observer && core.proposed_config.is_none();
        (may_lead && is_ready).then_some(sid)
    }
}
