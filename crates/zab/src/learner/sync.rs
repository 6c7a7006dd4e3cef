//! Synchronisation: the learner adopts the leader's history by DIFF, TRUNC or SNAP, and enters the
//! new epoch.

use std::sync::Arc;

use tracing::{debug, info};
use zooid_proto::quorum::{LearnerPacket, PacketDecoder};
use zooid_proto::vote::PeerState;
use zooid_proto::zxid::make;

use super::{ForwardingState, Learner, State};
use crate::core::{NextRole, PeerContext};
use crate::io::{Effect, Sid};
use crate::java::JavaQuirk;
use crate::learner::snapshot_receiver::SnapshotReceiver;
use crate::membership::quorum::QuorumVerifier;
use crate::mutations::{PeerSafeguard, without};
use crate::storage::store::PendingWrite;

/// Why a hand-over ends at TRUNC or SNAP: replacing the state may take longer than the shutdown
/// allows.
const HAND_OVER_ABANDONED: &str =
    "hand-over abandoned: the new leader requires a TRUNC or SNAP sync";

/// The zxid of an ACK that only reports progress. Every Zooid release restarts its timeout for it.
const PROGRESS_ZXID: i64 = 0;

/// The progress of a synchronisation. SNAP starts at the first step, TRUNC at the second and DIFF
/// at the third.
#[derive(Debug)]
pub(super) enum SyncStep {
    /// A snapshot is streaming in. The existing state is untouched until the stream is complete.
    Snapshot(Box<SnapshotReceiver>),
    /// A truncation or snapshot installation is in flight. The transactions that follow it can only
    /// be checked against the new end of the history, so they wait.
    Persisting(PendingWrite<i64>),
    /// Transactions arrive until NEWLEADER.
    Transactions,
}

/// The log summary of one synchronisation.
#[derive(Debug, Clone, Copy)]
pub(super) struct SyncStats {
    /// DIFF, TRUNC or SNAP.
    kind: &'static str,
    /// The last zxid before the synchronisation.
    from: i64,
    truncated_to: Option<i64>,
    /// The last zxid at NEWLEADER.
    to: i64,
    started_at: u64,
    /// Bytes of proposals, commits and snapshot.
    bytes: u64,
}

impl SyncStats {
    fn new(kind: &'static str, truncated_to: Option<i64>, core: &PeerContext) -> SyncStats {
        SyncStats {
            kind,
            from: core.store.end(),
            truncated_to,
            to: core.store.end(),
            started_at: core.now,
            bytes: 0,
        }
    }

    /// Logs a synchronisation that completed or was aborted.
    pub(super) fn log(&self, done: bool, master: Sid, core: &PeerContext) {
        info!(
            sid = core.params.sid,
            from = format_args!("0x{:x}", self.from),
            back_to = self
                .truncated_to
                .map(|zxid| tracing::field::display(Hex(zxid))),
            to = format_args!("0x{:x}", self.to),
            bytes = self.bytes,
            ms = core.now - self.started_at,
            "{} {} server {}",
            self.kind,
            if done { "from" } else { "interrupted, from" },
            master
        );
    }
}

impl Learner {
    pub(super) fn on_diff(&mut self, zxid: i64, core: &mut PeerContext) {
        debug!("DIFF up to 0x{zxid:x}");
        self.state = State::Syncing {
            step: SyncStep::Transactions,
            stats: SyncStats::new("DIFF", None, core),
        };
        if without(PeerSafeguard::EpochAfterHistory) {
            core.store.enter_epoch(self.epoch, &mut core.out);
        }
    }

    fn refuses_to_rewind(&self, zxid: i64, core: &mut PeerContext) -> bool {
        // An observer master may lag behind its observers.
        self.master() == self.leader() && core.refuses_to_rewind(zxid, self.leader(), self.epoch)
    }

    pub(super) fn on_trunc(&mut self, zxid: i64, core: &mut PeerContext) {
        if core.hand_over_deadline.is_some() {
            return core.leave(NextRole::Stop, HAND_OVER_ABANDONED);
        }
        if self.refuses_to_rewind(zxid, core) {
            return;
        }
        let position = core.store.end();
        let known = zxid > 0 && zxid <= position && core.store.history().contains_position(zxid);
        if !known || core.store.is_ahead_of_disk() {
            // Truncating to a zxid that is not in the log would leave a state that no server ever
            // had.
            core.want_snapshot = true;
            let why = format!("cannot truncate from 0x{position:x} to 0x{zxid:x}");
            return core.leave(NextRole::Look, why);
        }
        self.state = State::Syncing {
            stats: SyncStats::new("TRUNC", Some(zxid), core),
            step: SyncStep::Persisting(core.store.truncate(zxid, &mut core.out)),
        };
    }

    pub(super) fn on_snap(
        &mut self,
        zxid: i64,
        decoder: &mut PacketDecoder,
        core: &mut PeerContext,
    ) {
        if core.hand_over_deadline.is_some() {
            return core.leave(NextRole::Stop, HAND_OVER_ABANDONED);
        }
        if zxid < 0 {
            return core.leave(NextRole::Look, "the leader sent a snapshot without a zxid");
        }
        if self.refuses_to_rewind(zxid, core) {
            return;
        }
        let receiver = SnapshotReceiver::new(zxid, core.now, core.limits());
        self.state = State::Syncing {
            step: SyncStep::Snapshot(Box::new(receiver)),
            stats: SyncStats::new("SNAP", None, core),
        };
        core.out.push(Effect::SnapshotBegin);
        // The decoder may already hold the first bytes of the snapshot.
        let buffered = decoder.take_rest();
        self.on_snapshot_bytes(&buffered, decoder, core);
    }

    /// Passes snapshot bytes to the driver. Bytes after the end of the snapshot go back to
    /// `decoder`.
    pub(super) fn on_snapshot_bytes(
        &mut self,
        bytes: &[u8],
        decoder: &mut PacketDecoder,
        core: &mut PeerContext,
    ) {
        let State::Syncing { step, stats } = &mut self.state else {
            return;
        };
        let SyncStep::Snapshot(receiver) = step else {
            return;
        };
        let chunk = match receiver.push(bytes) {
            Ok(chunk) => chunk,
            // The step stays as it is, so that `Learner::end` aborts the snapshot.
            Err(error) => {
                return core.leave(NextRole::Look, format!("the snapshot is invalid: {error}"));
            }
        };
        if !chunk.bytes.is_empty() {
            core.out.push(Effect::SnapshotBytes(chunk.bytes));
        }
        let Some(rest) = chunk.rest else { return };
        decoder.push(&rest);
        let zxid = receiver.zxid();
        debug!(
            sid = core.params.sid,
            bytes = receiver.total(),
            ms = core.now - receiver.started_at(),
            "received the snapshot at 0x{zxid:x}"
        );
        stats.bytes += receiver.total();
        // Proposals and commits up to this zxid are skipped from now on: the snapshot includes
        // them.
        self.snapshot_zxid = zxid;
        *step = SyncStep::Persisting(core.store.install(zxid, &mut core.out));
    }

    /// Continues after a truncation or snapshot installation. Returns whether one has just
    /// completed.
    pub(super) fn try_resume_sync(&mut self, core: &mut PeerContext) -> bool {
        let State::Syncing { step, .. } = &mut self.state else {
            return false;
        };
        let SyncStep::Persisting(write) = step else {
            return false;
        };
        if !core.store.is_done(write) {
            return false;
        }
        if core.store.end() != *write.value() {
            // No snapshot was old enough to rebuild the state from, so the driver discarded all
            // data.
            core.leave(
                NextRole::Look,
                "the local data was discarded because it could not be truncated",
            );
            return false;
        }
        *step = SyncStep::Transactions;
        core.on_data_replaced(self.vote.leader);
        // Time spent on the local disk must not count against the leader.
        self.upstream.reset_read_timeout(core.now);
        true
    }

    /// Tells the master, at most twice per tick, that the synchronisation has advanced.
    pub(crate) fn report_progress(&mut self, core: &mut PeerContext) {
        let (State::Syncing { stats, .. } | State::PersistingHistory { stats, .. }) = &self.state
        else {
            return;
        };
        let due = stats.started_at.max(self.last_progress_report) + core.params.tick_ms / 2;
        // Java takes any ACK for that of NEWLEADER. An observer master passes on only the extensions
        // of its leader, so its heartbeats identify it.
        let master = self.master();
        let is_zooid = self.leader_has_extensions
            || master != self.leader() && core.elections.detector.sends_heartbeats(master);
        if core.now >= due && is_zooid && !core.model.has(JavaQuirk::SilentDuringSync) {
            self.last_progress_report = core.now;
            let zxid = PROGRESS_ZXID;
            self.upstream.send(&LearnerPacket::Ack { zxid }, core);
        }
    }

    pub(super) fn count_sync_bytes(&mut self, bytes: u64) {
        if let State::Syncing { stats, .. } = &mut self.state {
            stats.bytes += bytes;
        }
    }

    pub(super) fn on_new_leader(
        &mut self,
        zxid: i64,
        config: Option<&str>,
        mut stats: SyncStats,
        core: &mut PeerContext,
    ) {
        if zxid != make(self.epoch, 0) {
            let why = format!(
                "the leader sent NEWLEADER with zxid 0x{zxid:x}, which does not match epoch {}",
                self.epoch
            );
            return core.leave(NextRole::Look, why);
        }
        let config = match config
            .filter(|_| core.params.reconfig)
            .map(QuorumVerifier::parse)
        {
            None => None,
            Some(Ok(config)) => {
                // This write precedes that of the epoch, so the ACK also covers the configuration.
                core.adopt_leader_config(config.clone());
                if core.next_role.is_some() {
                    return;
                }
                Some(Arc::new(config))
            }
            Some(Err(error)) => {
                let why = format!("the leader's configuration cannot be read: {error}");
                return core.leave(NextRole::Look, why);
            }
        };
        self.java_new_leader(core);
        if core.store.is_ahead_of_disk() && core.is_voter_or_proposed() {
            // The leader would count this ACK for the proposed configuration, as a claim about the
            // disk. Leaving the role makes `Peer::drained` persist the state first.
            let why =
                "a proposed membership makes this server a voter, but its state is not on disk";
            return core.leave(NextRole::Look, why);
        }
        stats.to = core.store.end();
        core.fast_failover_since = match self.has_fast_failover {
            true => self.fast_failover_since.unwrap_or(self.epoch),
            false => self.epoch + 1,
        };
        // The whole initial history is already queued for the disk, which works in order. A durable
        // `currentEpoch` therefore implies a durable history.
        let write = core.store.enter_epoch(self.epoch, &mut core.out);
        self.state = State::PersistingHistory {
            ack: write.with(zxid),
            stats,
            config,
        };
        if without(PeerSafeguard::HistoryAckAfterFlush) || core.store.is_done(&write) {
            self.acknowledge(core);
        }
        if without(PeerSafeguard::ServeAfterUpToDate) {
            core.out.push(Effect::Role(self.role(true)));
        }
    }

    /// Acknowledges NEWLEADER if the history and the epoch have become durable.
    pub(super) fn try_ack_new_leader(&mut self, core: &mut PeerContext) {
        if let State::PersistingHistory { ack, stats, config } = &mut self.state
            && let Some(zxid) = core.store.durable(ack, PeerSafeguard::HistoryAckAfterFlush)
        {
            stats.log(true, self.upstream.master(), core);
            let config = config.take();
            self.state = State::AwaitingUpToDate { config };
            // The timeout shrinks to `syncLimit` here. Time spent on the disk must not count
            // against it.
            self.upstream.reset_read_timeout(core.now);
            self.send_ack(zxid, core);
        }
    }

    /// UPTODATE proves that a quorum has the leader's history, so the learner may serve clients.
    pub(super) fn on_up_to_date(
        &mut self,
        config: Option<Arc<QuorumVerifier>>,
        core: &mut PeerContext,
    ) {
        if let Some(config) = config
            && let Some(next) = core.activate(&config, None)
        {
            return core.leave(
                next,
                "the leader's membership changes the leader or this server's role",
            );
        }
        self.state = State::Broadcast(ForwardingState::default());
        core.store.clear_data_lost();
        core.elections.reports.needs_review = true;
        // The leader expects a second ACK with counter 0 in reply to UPTODATE.
        let zxid = make(self.epoch, 0);
        self.upstream.send(&LearnerPacket::Ack { zxid }, core);
        // Servers that join later compare votes by leader and epoch (ZOOKEEPER-1732).
        self.vote.epoch = self.epoch;
        let state = match self.observer {
            true => PeerState::Observing,
            false => PeerState::Following,
        };
        core.elections
            .publish(state, self.vote, core.now, &mut core.out);
        core.end_yield();
        // A former leader that is shutting down follows only to complete its successor's quorum.
        let serves = core.hand_over_deadline.is_none();
        core.out.push(Effect::Role(self.role(serves)));
        info!(
            sid = core.params.sid,
            leader = self.vote.leader,
            epoch = self.epoch,
            zxid = format_args!("0x{:x}", core.store.end()),
            "{} server {}: up to date, {}",
            self.role_name(),
            self.vote.leader,
            match serves {
                true => "clients are served",
                false => "shutting down once the leader has a quorum",
            }
        );
        if !serves {
            let events = core.elections.confirm_hand_over(core.now, &mut core.out);
            return core.events.extend(events);
        }
        self.admit_observers(core);
        self.java_up_to_date(core);
    }
}

/// Formats a zxid for the log.
struct Hex(i64);

impl std::fmt::Display for Hex {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}
