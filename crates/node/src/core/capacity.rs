//! Keeps the capacity alarms up to date with the tree and the members' headroom.

use super::ServerCore;
use super::role::Role;
use zooid_zab::Peer;

impl ServerCore {
    /// Gives the peer this member's headroom, and takes that of a quorum. Returns whether the peer
    /// has new outputs.
    #[inline]
    pub(crate) fn exchange_headroom(&mut self, peer: &mut Peer) -> bool {
        let has_changed = peer.set_headroom(self.pipeline.shared.capacity.headroom());
        if self.pipeline.alarms.headroom != peer.quorum_headroom() {
            self.pipeline.alarms.headroom = peer.quorum_headroom();
            self.update_alarms();
        }
        has_changed
    }

    pub(super) fn update_alarms(&mut self) {
        if matches!(self.role, Role::Standalone(_)) {
            self.pipeline.alarms.headroom = self.pipeline.shared.capacity.headroom();
        }
        let prepared_zxid = self.role.proposer_mut().map(|it| it.prep.last_zxid());
        self.pipeline
            .alarms
            .update(prepared_zxid, self.pipeline.wall_ms);
    }
}
