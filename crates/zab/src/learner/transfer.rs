//! A follower's part in a leadership transfer: it asks to lead, and accepts the leader's choice.

use zooid_proto::quorum::{QuorumPacket, kind};
use zooid_proto::{Jute, Writer};

use super::Learner;
use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::election::Vote;
use crate::packets::designation;

impl Learner {
    /// Asks the leader to step down for this server. Returns whether the request was sent.
    pub(crate) fn request_leadership(&self, core: &mut PeerContext) -> bool {
        let is_stopping = core.hand_over_deadline.is_some();
        if self.observer || is_stopping || !self.is_up_to_date() || !self.leader_has_extensions {
            return false;
        }
        let packet = QuorumPacket {
            kind: kind::REQUEST_LEADERSHIP,
            ..QuorumPacket::default()
        };
        let mut bytes = Vec::new();
        packet.write(&mut Writer::for_network(&mut bytes));
        self.upstream.send_bytes(bytes, core);
        true
    }

    /// Moves to the successor that the leader has chosen, as after a reconfiguration.
    pub(super) fn on_designation(&self, packet: &QuorumPacket<'_>, core: &mut PeerContext) {
        let leader = packet.zxid;
        if !self.is_up_to_date() || !core.committed.is_voter(leader) {
            return;
        }
        core.is_operators_choice = leader == core.params.sid && designation::is_manual(packet);
        let vote = Vote::designated(leader, core.store.end());
        let next = match leader == core.params.sid {
            true => NextRole::Lead(vote),
            false => NextRole::Follow(vote),
        };
        core.leave_for(
            ElectionCause::Transfer,
            next,
            "the leader has transferred leadership to it",
        );
    }
}
