//! Withdraws a voter whose data belongs to another history than that of the serving quorum.
//!
//! This covers what data reports cannot: members and data from Java. The voter
//! could win the next election and replace the quorum's data. It cannot tell which history the operator
//! wants, so it keeps its data and contacts no member until it is restarted.

use tracing::error;

use super::Peer;
use crate::core::NextRole;
use crate::java::JavaQuirk;

impl Peer {
    pub(super) fn must_withdraw(&self) -> bool {
        let (core, elections) = (&self.core, &self.core.elections);
        if self.has_withdrawn || self.is_serving() || !self.is_monitored() {
            return false;
        }
        if core.repair.must_withdraw {
            return true;
        }
        // Every heartbeat was sent after this server started. In its own history, a quorum had
        // rejected all earlier epochs by then, and that quorum intersects any other.
        let serves_earlier_epoch = |sid| {
            let standing = elections.detector.report(sid).map(|report| report.standing);
            standing.is_some_and(|it| it.serving && it.epoch < core.startup_epoch.min(core.data_position().epoch))
 // The rules of `repair` cover these cases, and keep the connections open.
 && !elections.reports.is_conflicting(sid)
 && !(elections.reports.last_of(sid)).is_some_and(|it| it.is_empty())
        };
        core.committed.is_voter(core.params.sid)
            && !core.model.has(JavaQuirk::KeepsEpochDespiteVoterAhead)
            && (elections.conflicts.is_self_foreign() || elections.is_quorum(serves_earlier_epoch))
    }

    pub(super) fn withdraw(&mut self) {
        let core = &mut self.core;
        error!(
            sid = core.params.sid,
            epoch = core.store.current_epoch(),
            zxid = format_args!("0x{:x}", core.store.end()),
            "this member stays out of the ensemble: its data is from another history than the serving quorum's, \
             such as an old volume or a separate restore; to join with the quorum's data, stop this member, run \
             `zooid reset -c zoo.cfg`, which keeps a copy, and start it again; do that before you restart any \
             other member, because without a serving quorum this data could win the election"
        );
        self.has_withdrawn = true;
        self.monitor.is_isolated = core.fast_failover;
        core.events.clear();
        core.elections.withdraw(core.now, &mut core.out);
        core.leave(NextRole::Look, "this member has withdrawn from elections");
    }
}
