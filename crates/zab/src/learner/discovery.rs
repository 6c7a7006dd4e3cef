//! Discovery: the learner identifies itself, accepts the leader's epoch and reports its position.

use zooid_proto::provenance::Position;
use zooid_proto::quorum::{
    EXTENDED_PROTOCOL_VERSION, FAST_FAILOVER_PROTOCOL_VERSION, LearnerInfo, LearnerPacket,
    PROTOCOL_VERSION,
};
use zooid_proto::zxid;

use super::{Learner, State};
use crate::core::deadlines::encode_copy;
use crate::core::{NextRole, PeerContext};
use crate::master::sync::HOLDING_LEARNER_VERSION;
use crate::mutations::{PeerSafeguard, without};
use crate::storage::store::{Durable, PendingWrite};

/// A position that no history contains, so that the leader sends a snapshot. Unlike -1, it counts
/// toward the leader's quorum.
const SNAPSHOT_POSITION: i64 = -2;

impl Learner {
    /// Sends FOLLOWERINFO or OBSERVERINFO.
    pub(super) fn send_learner_info(&self, core: &mut PeerContext) {
        let mut info = LearnerInfo::new(core.params.sid, core.committed.version());
        if core.holds_clients {
            info.protocol_version = HOLDING_LEARNER_VERSION;
        }
        let packet = LearnerPacket::Info {
            observer: self.observer,
            accepted_epoch: core.promised_epoch(self.leader()),
            info,
        };
        self.upstream.send(&packet, core);
    }

    pub(super) fn on_leader_info(
        &mut self,
        epoch: i64,
        protocol_version: i32,
        core: &mut PeerContext,
    ) {
        if protocol_version < PROTOCOL_VERSION || epoch < 0 {
            return core.leave(
                NextRole::Look,
                "the leader uses an unsupported protocol version",
            );
        }
        self.epoch = epoch;
        self.leader_has_extensions = protocol_version >= EXTENDED_PROTOCOL_VERSION;
        self.has_fast_failover =
            core.fast_failover && protocol_version >= FAST_FAILOVER_PROTOCOL_VERSION;
        if self.leader_has_extensions && core.awaits_report_of(self.leader()) {
            let why = "the leader has not answered on the election port, so its history is unknown";
            return core.leave(NextRole::Look, why);
        }
        let accepted = core.promised_epoch(self.leader());
        // This server has promised to reject older epochs. The quorum of a newer leader may depend
        // on that promise.
        if epoch < accepted {
            self.has_rejected_epoch = true;
            // A vote carries the leader's new epoch only once that is established.
            if self.vote.epoch == epoch && !self.observer && core.recovery().is_none() {
                let own = core.store.current_epoch();
                core.elections
                    .conflicts
                    .on_refused_leader(own, epoch, core.now);
            }
            let why = format!(
                "the leader has epoch {epoch}, but this server has accepted epoch {accepted}"
            );
            return core.leave(NextRole::Look, why);
        }
        if epoch == core.store.accepted_epoch() {
            // The earlier promise may have gone to another server. A second one for the same epoch
            // could give two leaders a quorum each, so this ACKEPOCH only reports the position.
            return self.send_ack_epoch(None, core);
        }
        // The promise must be durable before it is sent. After a crash, this server could otherwise
        // follow an older leader again.
        let write = core.store.accept_epoch(epoch, &mut core.out);
        self.state = State::PersistingEpoch(write);
        self.try_ack_epoch(&write, core);
    }

    pub(crate) fn has_rejected_epoch(&self) -> bool {
        self.has_rejected_epoch
    }

    /// Sends ACKEPOCH if `acceptedEpoch` is durable, and returns whether it did.
    pub(super) fn try_ack_epoch(
        &mut self,
        write: &PendingWrite<i64>,
        core: &mut PeerContext,
    ) -> bool {
        let Some(promise) = core.store.durable(write, PeerSafeguard::PromiseAfterFlush) else {
            return false;
        };
        self.send_ack_epoch(Some(promise), core);
        true
    }

    /// Whether this server holds an unused restore, and the leader was not elected with the same.
    fn has_separate_restore(&self, core: &PeerContext) -> bool {
        let end = core.store.end();
        let is_unused =
            core.restored_zxid == Some(end) && core.store.current_epoch() == core.startup_epoch;
        // Java votes with the restore's own epoch, so only its zxid can be compared.
        let is_same = self.vote.zxid == end
            && (self.vote.epoch == core.startup_epoch || !self.leader_has_extensions);
        is_unused && !is_same
    }

    /// Sends ACKEPOCH. The leader counts it toward its quorum only if it carries `currentEpoch`,
    /// which requires the `promise`.
    fn send_ack_epoch(&mut self, promise: Option<Durable<i64>>, core: &mut PeerContext) {
        self.state = State::AwaitingSync;
        // This server now confirms no lease of an earlier leader, so its table is final.
        if self.has_fast_failover && self.fast_failover_since.is_some() && !self.observer {
            let bytes = encode_copy(core.deadlines.as_ref());
            self.upstream.send_bytes(bytes, core);
        } else {
            core.deadlines = None;
        }
        self.request_conditional_commit(core);
        let current = i32::try_from(core.data_position().epoch).unwrap_or(i32::MAX);
        // Position -1 makes the leader send a snapshot. It also keeps this server out of the quorum
        // whose histories the leader has compared with its own.
        let last_zxid = if std::mem::take(&mut core.want_snapshot) {
            -1
        } else if core.needs_new_tree() {
            SNAPSHOT_POSITION
        } else if self.has_separate_restore(core) {
            // The restore skipped this epoch, so the leader finds no common point and sends a
            // snapshot. This server has acknowledged nothing, and may count toward the quorum.
            zxid::make(core.startup_epoch - 1, 1)
        } else {
            core.store.position()
        };
        let promises = promise.is_some() || without(PeerSafeguard::NoSecondPromise);
        let counts = promises
            && core
                .repair
                .support(Position::new(self.vote.epoch, self.vote.zxid));
        let packet = LearnerPacket::AckEpoch {
            last_zxid,
            current_epoch: counts.then_some(current),
        };
        self.upstream.send(&packet, core);
    }
}
