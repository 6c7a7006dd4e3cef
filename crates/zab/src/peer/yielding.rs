//! Decides when a server that has yielded leadership, or could not take it up, is a candidate.

use tracing::info;

use super::{Peer, State};
use crate::core::NextRole;
use crate::java::JavaQuirk;
use crate::leader::{HAND_OVER_TIMEOUT_MS, Phase};

impl Peer {
    /// Yields in the next election if this server has won the last one, and no quorum has connected to it. It would
    /// otherwise win again, although a firewall may block its quorum port.
    ///
    /// The others get as long as this server had, which grows with each failure. A Java follower needs that, because
    /// it keeps dialling a leader that has given up.
    pub(super) fn yield_if_unreached(&mut self) {
        let timeout_ms = self.connect_timeout_ms().min(HAND_OVER_TIMEOUT_MS);
        let core = &mut self.core;
        let (own, elections) = (core.params.sid, &core.elections);
        let is_reached = |sid| {
            sid == own || elections.is_connected(sid) && !elections.detector.is_suspected(sid)
        };
        if matches!(&self.state, State::Leading(leader) if leader.phase() == Phase::Discovery)
            && elections.is_quorum(is_reached)
            && !core.model.has(JavaQuirk::StandsAfterFailingToLead)
        {
            info!(
                sid = own,
                "no quorum has connected to this elected leader, so it yields to another: if that recurs, check that \
                 the other members can reach its quorum port"
            );
            core.yield_deadline = Some(core.now + timeout_ms);
            core.elections.yield_after_failure();
        }
    }

    /// Stands for election again, because the other voters have not established a leader.
    pub(super) fn abandon_yield(&mut self) {
        self.core.end_yield();
        if matches!(self.state, State::Looking) {
            self.core
                .leave(NextRole::Look, "no other server has taken over");
        }
    }
}
