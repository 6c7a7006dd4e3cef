//! Derives a quorum's headroom from the members' data reports. The leader decides, and its own
//! report tells the learners.

use std::collections::BTreeMap;

use super::{Peer, State};
use crate::leader::Leader;
use crate::storage::headroom::Headroom;

impl Peer {
    /// Sets this member's headroom. Returns whether it has changed, which produces outputs.
    #[inline]
    pub fn set_headroom(&mut self, own: Headroom) -> bool {
        let has_changed = own != self.core.headroom.own;
        if has_changed {
            self.core.headroom.own = own;
            self.core.elections.reports.needs_review = true;
            self.run_transitions();
        }
        has_changed
    }

    /// The most room that a quorum of the running voters has. It is unlimited under a leader that
    /// reports none, and keeps its value during an election.
    #[inline]
    pub fn quorum_headroom(&self) -> Headroom {
        self.core.headroom.quorum
    }

    pub(super) fn review_headroom(&mut self) {
        self.core.headroom.quorum = match &self.state {
            State::Leading(leader) if leader.is_established() => self.find_headroom(leader),
            State::Learning(learner) if learner.is_up_to_date() => {
                let mut reports = self.core.elections.reports.reporting();
                let leader = reports.find(|&(sid, _)| sid == learner.leader());
                leader.map_or_else(Headroom::default, |(_, it)| it.headroom.quorum)
            }
            _ => return,
        };
    }

    /// An absent voter has no room: it could not replace one that runs out.
    fn find_headroom(&self, leader: &Leader) -> Headroom {
        let (core, elections) = (&self.core, &self.core.elections);
        let mut voters = BTreeMap::from([(core.params.sid, core.headroom.own)]);
        for (_, learner) in leader.learners().filter(|(_, it)| it.is_identified()) {
            let sid = learner.sid;
            if elections.voters().contains(&sid) && !elections.detector.is_suspected(sid) {
                // Java reports nothing, and counts as unlimited.
                let reported = elections.reports.last_of(sid).map(|it| it.headroom.own);
                voters.insert(sid, reported.unwrap_or_default());
            }
        }
        // With an oracle, the voters that serve need not be a quorum.
        let suffices = |has_room: &dyn Fn(&Headroom) -> bool| {
            voters.values().all(has_room)
                || elections.is_quorum(|sid| voters.get(&sid).is_some_and(has_room))
        };
        let limits = voters.values().map(|it| it.max_tree_bytes);
        let limits = limits.filter(|&limit| suffices(&|it| it.max_tree_bytes >= limit));
        let limit = limits
            .max()
            .expect("all voters have room for the lowest limit");
        // A voter with a full disk can wait for space, but one without memory is killed. An observer never blocks writes.
        let measured = voters.values().map(|it| it.measured_tree_bytes);
        let limit = measured.fold(limit, u64::min);
        Headroom::new(limit, !suffices(&|it| !it.is_disk_full))
    }
}
