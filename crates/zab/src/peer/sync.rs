//! The peer's interface for what only its driver knows about a synchronisation.

use super::{Peer, State};
use crate::core::NextRole;
use crate::io::{ConnId, DiskOpId};
use crate::master::handlers::LearnerMaster;

impl Peer {
    /// Reports, several times per tick, how many bytes the connection of a learner has taken. `unsent`
    /// is what remains queued, or `None` while a snapshot or log of unknown size is being sent.
    ///
    /// A synchronisation that advances does not time out.
    pub fn record_output(&mut self, conn: ConnId, sent: u64, unsent: Option<u64>, now: u64) {
        self.core.now = self.core.now.max(now);
        let handlers = match &mut self.state {
            State::Leading(leader) => leader.handlers(),
            State::Learning(learner) => learner.handlers(),
            _ => return,
        };
        handlers.record_output(conn, sent, unsent, &self.core);
    }

    /// Ends the role, because the driver could not store the snapshot that `token` would install. The
    /// data stays as it is. The next election begins when the driver reports `token` as complete.
    pub fn abandon_install(&mut self, token: DiskOpId) {
        self.core.store.cancel(token);
        if matches!(self.state, State::Learning(_)) {
            let why = "the leader's snapshot does not fit on the disk";
            self.core.leave(NextRole::Look, why);
            self.run_transitions();
        }
    }

    /// Whether this learner's synchronisation waits for a disk operation.
    pub fn is_sync_awaiting_disk(&self) -> bool {
        matches!(&self.state, State::Learning(learner) if !learner.is_up_to_date())
            && !self.core.store.is_idle()
    }

    /// Reports that a long disk operation has advanced, so that the master keeps waiting for it.
    pub fn record_disk_progress(&mut self, now: u64) {
        self.core.now = self.core.now.max(now);
        if let State::Learning(learner) = &mut self.state {
            learner.report_progress(&mut self.core);
        }
    }
}
