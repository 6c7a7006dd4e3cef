//! What a leader concludes about its learners from the failure detector.

use zooid_proto::quorum::LeaderPacket;

use super::{Leader, Phase};
use crate::core::{NextRole, PeerContext};
use crate::io::Sid;
use crate::java::JavaQuirk;
use crate::master::handler::Stage;
use crate::mutations::report::ReportSafeguard;

impl Leader {
    /// Whether this server and the followers that it can count on form a quorum. Only `syncLimit`
    /// applies to a voter that sends no heartbeats.
    pub(crate) fn has_live_quorum(&self, core: &PeerContext) -> bool {
        let detector = &core.elections.detector;
        let is_connected = |sid: Sid| {
            self.handlers
                .values()
                .any(|it| it.is_identified() && it.sid == sid)
        };
        core.elections.is_quorum(|sid| {
            // `connect_deadline` limits the wait for the followers of a new leader.
            let may_follow = !self.is_established() || is_connected(sid);
            sid == core.params.sid
                || detector.lacks_heartbeats(sid)
                || may_follow && !detector.is_suspected(sid)
        })
    }

    /// Starts a new election if too few voters can still accept the epoch. Java waits for `initLimit`.
    pub(super) fn require_possible_quorum(&self, core: &mut PeerContext) {
        if self.phase != Phase::AwaitingAckEpoch || core.model.has(JavaQuirk::WaitsForInitLimit) {
            return;
        }
        let may_promise = |sid: &Sid| {
            let is_connected =
                (self.handlers.values()).any(|it| it.is_identified() && it.sid == *sid);
            self.epoch_acks.contains(*sid)
                || !self.answered.contains(sid) && (is_connected || !core.elections.is_down(*sid))
        };
        let possible = Vec::from_iter(core.committed.voters().iter().copied().filter(may_promise));
        if !(core.committed).decides(&possible, core.params.oracle.then_some(core.params.sid)) {
            core.leave(NextRole::Look, "too few voters can accept this epoch");
        }
    }

    /// Pings the learners whose heartbeats are late. The quorum connection then carries evidence in
    /// both directions, so that a fault of the election connection alone raises no suspicion.
    pub(crate) fn probe_late_learners(&self, core: &mut PeerContext) {
        let detector = &core.elections.detector;
        let late = self
            .handlers
            .select(|it| it.stage == Stage::UpToDate && detector.is_late(it.sid));
        let zxid = self.last_proposed;
        core.send_to_learners(late.into_iter(), &LeaderPacket::Ping { zxid });
    }

    /// This server, and the followers that have its history and are connected.
    pub(crate) fn following_voters(&self, core: &PeerContext) -> impl Iterator<Item = Sid> {
        let followers = (self.handlers.values()).filter(|it| it.is_synced() && !it.observer);
        followers.map(|it| it.sid).chain([core.params.sid])
    }

    /// Those of [`Leader::following_voters`] that have left a proposal unacknowledged for `syncLimit`.
    pub(crate) fn stalled_voters(&self, core: &PeerContext) -> impl Iterator<Item = Sid> {
        let limit_ms = core.ticks(core.params.sync_limit);
        let own = (self.unlogged).filter(|(_, since)| core.now > since + limit_ms);
        let followers = self.handlers.values().filter(|it| it.is_stalled(core));
        let stalled = followers.map(|it| it.sid);
        let stalled = stalled.chain(own.map(|_| core.params.sid));
        stalled.filter(|_| ReportSafeguard::StalledVoterReported.applies())
    }

    /// Whether `sid` is up to date, and has left no proposal unacknowledged for a tick.
    pub(crate) fn keeps_up(&self, sid: Sid, core: &PeerContext) -> bool {
        let is_recent = |&(_, sent): &(i64, u64)| core.now < sent + core.ticks(1);
        self.handlers.values().any(|it| {
            it.sid == sid && it.stage == Stage::UpToDate && it.unacked.front().is_none_or(is_recent)
        })
    }

    /// Whether a learner is being sent its missing history.
    pub(crate) fn is_synchronizing_learner(&self) -> bool {
        self.handlers.values().any(|it| it.stage == Stage::Syncing)
    }
}
