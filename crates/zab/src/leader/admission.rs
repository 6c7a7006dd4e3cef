//! Decides when a learner that has sent ACKEPOCH is synchronised, and when it may serve.
//!
//! No synchronisation may remove a proposal that a follower has applied. Java gets no protected tree unless the quorum
//! needs it.

use super::{Leader, Phase};
use crate::core::{JAVA_REFUSAL, NextRole, PeerContext};
use crate::io::{ConnId, Sid};
use crate::master::handler::{LearnerHandler, Stage};
use crate::master::handlers::LearnerMaster;

impl Leader {
    /// Lets each waiting learner proceed, unless it must wait for a commit or for another follower.
    pub(super) fn admit_learners(&mut self, core: &mut PeerContext) {
        self.has_waiting_learners = false;
        let waiting =
            |it: &LearnerHandler| matches!(it.stage, Stage::AwaitingSync { .. } | Stage::Synced);
        for conn in self.handlers.select(waiting) {
            match self.handlers.get(conn).map(|it| it.stage) {
                _ if core.next_role.is_some() => return,
                Some(Stage::AwaitingSync { position }) => self.admit(conn, position, core),
                Some(Stage::Synced) if self.phase == Phase::Broadcast => {
                    self.confirm_up_to_date(conn, core);
                }
                _ => {}
            }
        }
    }

    fn admit(&mut self, conn: ConnId, position: i64, core: &mut PeerContext) {
        let handler = self.handlers.get(conn).expect("it is waiting");
        let sid = handler.sid;
        let is_overdue = core.now >= handler.last_received + core.params.tick_ms / 2;
        if core.ignores_subtree_acls(sid) {
            // Java reconnects at once, so the refusal waits too.
            if is_overdue && self.has_zooid_quorum(LearnerHandler::is_synced, core) {
                return self.reject(conn, JAVA_REFUSAL, core);
            }
            // The ensemble stays available if the Zooid voters fail to join.
            if self.has_zooid_quorum(LearnerHandler::is_forwarding, core)
                || core.hears_zooid_quorum() && !is_overdue
            {
                self.has_waiting_learners = true;
                return;
            }
        }
        if self.may_truncate_decided(handler, position, core) {
            if is_overdue {
                // Every quorum includes this server or the learner, so the next leader has the proposal.
                let why = format!(
                    "synchronising server {sid} could remove a proposal that it has applied, and no other \
                     voter has acknowledged it"
                );
                core.leave(NextRole::Look, why);
            }
            self.has_waiting_learners = true;
            return;
        }
        self.synchronize(conn, position, core);
    }

    /// Sends UPTODATE to a learner that has acknowledged NEWLEADER, unless it must wait for a commit.
    pub(super) fn confirm_up_to_date(&mut self, conn: ConnId, core: &mut PeerContext) {
        let sid = self.handlers.handler_mut(conn).sid;
        match self.may_lack_decided(sid, core) {
            true => self.has_waiting_learners = true,
            false => self.send_up_to_date(conn, core),
        }
    }

    /// Disconnects the Java learners that were admitted while the quorum needed one of them.
    pub(super) fn disconnect_java_learners(&mut self, core: &mut PeerContext) {
        let is_java = |it: &LearnerHandler| it.is_forwarding() && core.ignores_subtree_acls(it.sid);
        for conn in self.handlers.select(is_java) {
            if self.has_zooid_quorum(LearnerHandler::is_synced, core) {
                self.reject(conn, JAVA_REFUSAL, core);
            }
        }
    }

    /// The running Java members that this leader does not synchronise.
    pub(crate) fn excluded_members(&self, core: &PeerContext) -> impl Iterator<Item = Sid> {
        let has_quorum = self.has_zooid_quorum(LearnerHandler::is_synced, core);
        let running = core.elections.reports.connected().map(|(sid, _)| sid);
        running.filter(move |&sid| has_quorum && core.ignores_subtree_acls(sid))
    }

    /// Whether this server forms a quorum with the working Zooid followers that are at `stage`.
    fn has_zooid_quorum(&self, stage: fn(&LearnerHandler) -> bool, core: &PeerContext) -> bool {
        let mut tracker = core.tracker();
        tracker.add(core.params.sid);
        for handler in self.handlers.values().filter(|it| stage(it)) {
            let is_working =
                !handler.is_stalled(core) && !core.elections.detector.is_suspected(handler.sid);
            if is_working && !handler.observer && !core.ignores_subtree_acls(handler.sid) {
                tracker.add(handler.sid);
            }
        }
        tracker.is_decided(None)
    }
}
