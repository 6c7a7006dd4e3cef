//! A follower's part in [conditional commit](crate::packets::conditional_commit).

use super::Learner;
use crate::core::PeerContext;
use crate::mutations::{PeerSafeguard, without};
use crate::packets::conditional_commit::{self, REQUEST_LOGGED};

impl Learner {
    /// Sends REQUEST_LOGGED, if both sides can use conditional commit. No disk operation may be in flight.
    pub(super) fn request_conditional_commit(&mut self, core: &mut PeerContext) {
        // The observers of a master would get ahead of the leader, which could then truncate them.
        let is_master = core.params.observer_master_port != 0;
        if !self.leader_offers_logged || !self.has_fast_failover || self.observer || is_master {
            return;
        }
        self.leader_logged = Some(0);
        let position = core.data_position();
        // A standalone server may have reused the leader's zxids.
        let replicated = core.store.provenance.standalone_after.unwrap_or(i64::MAX);
        let acknowledged = match position.epoch == self.epoch && !core.store.has_lost_data() {
            true => position.zxid.min(replicated),
            false => 0,
        };
        let bytes = conditional_commit::encode(REQUEST_LOGGED, acknowledged);
        self.upstream.send_bytes(bytes, core);
    }

    pub(super) fn on_logged(&mut self, zxid: i64, core: &mut PeerContext) {
        if self.is_up_to_date()
            && let Some(logged) = &mut self.leader_logged
        {
            *logged = zxid.max(*logged);
            self.apply_decided(core);
        }
    }

    /// Applies the proposals that are durable both here and on the leader.
    pub(super) fn apply_decided(&mut self, core: &mut PeerContext) {
        let own = match without(PeerSafeguard::ApplyAfterFlush) {
            true => core.store.end(),
            false => core.store.logged(),
        };
        let decided = self.leader_logged.unwrap_or(0).min(own);
        while core.store.applied() < decided
            && core.next_role.is_none()
            && let Some(next) = core.store.history().next_after(core.store.applied())
            && next.zxid <= decided
        {
            self.apply(next.zxid, None, core);
        }
    }

    /// Whether the COMMIT of `zxid` may follow its application.
    pub(super) fn has_applied_early(&self, zxid: i64, core: &PeerContext) -> bool {
        zxid <= core.store.applied() && Some(zxid) <= self.leader_logged
    }
}
