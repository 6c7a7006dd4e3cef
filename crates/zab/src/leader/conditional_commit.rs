//! The leader's part in [conditional commit](crate::packets::conditional_commit).

use zooid_proto::zxid::epoch;

use super::{Leader, Phase};
use crate::core::PeerContext;
use crate::io::{ConnId, Sid};
use crate::master::handler::{LearnerHandler, Stage};
use crate::mutations::{PeerSafeguard, without};
use crate::packets::conditional_commit::{self, LOGGED};
use crate::repair::DataReport;

impl Leader {
    /// Handles REQUEST_LOGGED.
    ///
    /// The follower may have applied the proposals up to `logged` on its last connection, and their ACKs may be
    /// lost. They must commit now, because the synchronisation removes whatever is not committed.
    pub(super) fn enable_conditional_commit(
        &mut self,
        conn: ConnId,
        logged: i64,
        core: &mut PeerContext,
    ) {
        let handler = self.handlers.handler_mut(conn);
        let sid = handler.sid;
        if handler.observer || !core.fast_failover {
            return;
        }
        handler.has_acknowledged_log = true;
        handler.announced_logged = core.offers_conditional_commit.then_some(0);
        if self.phase == Phase::Broadcast
            && epoch(logged) == self.epoch()
            && logged <= self.last_proposed
            && !core.conflicts_with(sid)
            && !without(PeerSafeguard::RejoinAcknowledges)
        {
            self.count_acks_upto(sid, logged);
            self.try_commit(core);
        }
    }

    /// Whether synchronising a learner at `position` could remove a proposal that it has applied before its commit.
    ///
    /// A follower that returns as Java, an observer or an observer master sends no REQUEST_LOGGED. Its position
    /// is no ACK, because Java's log may be unsynced. A negative position requests a snapshot, and says nothing.
    pub(super) fn may_truncate_decided(
        &self,
        learner: &LearnerHandler,
        position: i64,
        core: &PeerContext,
    ) -> bool {
        !learner.has_acknowledged_log
            && (position < 0 || position > core.store.applied())
            && self.has_uncommitted_logged(learner.sid, core)
            && !without(PeerSafeguard::SyncAwaitsDecided)
    }

    /// Whether a recovering follower may have applied a proposal that is still uncommitted, and lost it since.
    /// UPTODATE would end its recovery before the proposal is on its disk again.
    pub(super) fn may_lack_decided(&self, sid: Sid, core: &PeerContext) -> bool {
        self.has_uncommitted_logged(sid, core)
            && (core.elections.reports.last_of(sid)).is_some_and(DataReport::is_recovering)
    }

    fn has_uncommitted_logged(&self, sid: Sid, core: &PeerContext) -> bool {
        (self.announced_logged.get(&sid)).is_some_and(|&zxid| zxid > core.store.applied())
    }

    /// Tells each follower which proposals are decided as soon as its own log has them.
    #[inline]
    pub(super) fn announce_logged(&mut self, core: &mut PeerContext) {
        let durable = match without(PeerSafeguard::LoggedAfterFlush) {
            true => self.last_proposed,
            false => self.own_acked,
        };
        let Some(head) = self.outstanding.front().filter(|it| it.zxid <= durable) else {
            return;
        };
        // Only COMMITANDACTIVATE can name the next leader, and change the quorum of later proposals.
        let is_reconfiguring =
            core.proposed_config.is_some() && !without(PeerSafeguard::LoggedAwaitsReconfig);
        if is_reconfiguring || core.next_role.is_some() {
            return;
        }
        for (conn, handler) in self.handlers.iter_mut() {
            let Some(announced) = handler.announced_logged.filter(|&it| it < durable) else {
                continue;
            };
            let zxid = durable.min(self.confirmations.last_zxid_before_answer(conn));
            if handler.stage != Stage::UpToDate || zxid <= announced || zxid < head.zxid {
                continue;
            }
            // The oldest proposal has the strictest quorum: it may still need the last configuration's too.
            if head.tracker.is_quorum(&[core.params.sid, handler.sid])
                || without(PeerSafeguard::LoggedNeedsQuorum)
            {
                handler.announced_logged = Some(zxid);
                let highest = self.announced_logged.entry(handler.sid).or_default();
                *highest = zxid.max(*highest);
                let bytes = conditional_commit::encode(LOGGED, zxid);
                core.out.send_batched(conn, &bytes);
            }
        }
    }
}
