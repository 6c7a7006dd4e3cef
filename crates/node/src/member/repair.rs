//! Gives the peer the tree's digests, and keeps clients from data that the peer has found unusable.

use super::Member;
use crate::time::ClockReading;
use zooid_zab::DigestTrace;

impl Member {
    /// Tells the peer at once that a mismatch has begun or ended. Returns whether one has.
    #[inline]
    pub(super) fn report_digest_change(&mut self) -> bool {
        let digests = self.core.digests();
        if digests.has_mismatch() == self.has_digest_mismatch {
            return false;
        }
        self.has_digest_mismatch = digests.has_mismatch();
        self.peer.set_digests(digests);
        true
    }

    /// Discards the digests of a tree that is about to be replaced.
    pub(super) fn forget_digests(&mut self) {
        *self.core.digests() = DigestTrace::default();
        self.peer.set_digests(self.core.digests());
    }

    /// Disconnects the held and the read-only clients of a recovering or foreign member.
    pub(super) fn withhold_unusable_data(&mut self, now: ClockReading) {
        if self.peer.has_usable_data() {
            return;
        }
        self.release_clients("this server's data is not usable", now);
        if std::mem::take(&mut self.read_only) {
            self.core.stop_serving();
        }
    }
}
