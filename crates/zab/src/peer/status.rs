//! Reports a peer's state to operators.

use zooid_proto::zxid::make;

use super::{Peer, State};
use crate::io::ConnId;
use crate::leader;
use crate::master::handler::LearnerHandler;
use crate::mutations::report::ReportSafeguard;
use crate::status::{LearnerStatus, Status, ZabState};

impl Peer {
    fn learner_status<'h>(
        &self,
        handlers: impl Iterator<Item = (ConnId, &'h LearnerHandler)>,
    ) -> Vec<LearnerStatus> {
        handlers
            .filter(|(_, handler)| handler.is_identified())
            .map(|(conn, handler)| LearnerStatus {
                conn,
                sid: handler.sid,
                observer: handler.observer,
                voting: self.core.committed.is_voter(handler.sid),
                synced: handler.is_synced()
                    && !(handler.is_stalled(&self.core)
                        && ReportSafeguard::StalledVoterReported.applies()),
                lag: handler.unacked.len() as u64,
                acked_zxid: handler.acked,
                heard_ms: handler.last_received,
                received: handler.received,
                requests: handler.requests,
            })
            .collect()
    }

    /// The last durable zxid in the log. For an observer without a log, the end of its history.
    pub fn logged(&self) -> i64 {
        self.core.store.logged()
    }

    /// The peer's current status, for operators.
    pub fn status(&self) -> Status {
        let store = &self.core.store;
        let mut status = Status {
            sid: self.core.params.sid,
            role: self.role,
            progress: ZabState::Election,
            leader: None,
            accepted_epoch: store.accepted_epoch(),
            current_epoch: store.current_epoch(),
            last_zxid: store.applied(),
            last_proposed: store.end(),
            outstanding: 0,
            pending_syncs: 0,
            election_ms: self.election_ms,
            quorum_size: self.core.committed.voters().len() as u64,
            config_version: self.core.committed.version(),
            master: None,
            diffs_sent: self.core.diffs_sent,
            snapshots_sent: self.core.snapshots_sent,
            learners: Vec::new(),
        };
        match &self.state {
            State::Leading(leader) => {
                status.leader = Some(status.sid);
                status.progress = match leader.phase() {
                    leader::Phase::Discovery | leader::Phase::PersistingEpoch => {
                        ZabState::Discovery
                    }
                    leader::Phase::AwaitingAckEpoch | leader::Phase::Synchronizing => {
                        ZabState::Synchronization
                    }
                    leader::Phase::Broadcast => ZabState::Broadcast,
                };
                if leader.phase() == leader::Phase::Broadcast {
                    status.last_zxid = status.last_zxid.max(make(leader.epoch(), 0));
                    status.last_proposed = leader.last_proposed();
                }
                status.outstanding = leader.outstanding() as u64;
                status.pending_syncs = leader.pending_syncs() as u64;
                status.learners = self.learner_status(leader.learners());
            }
            State::Learning(learner) => {
                status.leader = Some(learner.leader());
                status.master = Some(learner.master());
                status.pending_syncs = learner.pending_syncs();
                status.learners = self.learner_status(learner.observers());
                status.progress = learner.progress();
            }
            State::Draining(_) | State::Looking | State::Stopped => {}
        }
        status
    }
}
