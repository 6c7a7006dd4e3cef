//! Chooses the observer master that an observer connects to next.

use std::collections::BTreeSet;

use crate::core::outbox::Outbox;
use crate::io::Sid;

/// A round-robin over the voters (`QuorumPeer.nextObserverMaster`). Each observer shuffles its own
/// order, which spreads the observers over the followers.
#[derive(Debug, Default)]
pub(crate) struct MasterRotation {
    order: Vec<Sid>,
    next: usize,
}

impl MasterRotation {
    /// Returns the next master and whether the rotation wrapped around to reach it. A change in
    /// `voters` starts a new rotation.
    pub(crate) fn advance(
        &mut self,
        voters: &BTreeSet<Sid>,
        out: &mut Outbox,
    ) -> Option<(Sid, bool)> {
        let same =
            self.order.len() == voters.len() && self.order.iter().all(|sid| voters.contains(sid));
        if !same {
            self.order = voters.iter().copied().collect();
            self.next = 0;
            for at in (1..self.order.len()).rev() {
                let other = out.random(at as u64 + 1) as usize;
                self.order.swap(at, other);
            }
        }
        let wrapped = self.next >= self.order.len();
        let at = if wrapped { 0 } else { self.next };
        self.next = at + 1;
        self.order.get(at).map(|&sid| (sid, wrapped))
    }
}
