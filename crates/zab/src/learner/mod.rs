//! The follower and observer side of discovery, synchronisation and broadcast.
//!
//! This file holds the learner's states and routes each input to the module of its phase.

mod broadcast;
mod conditional_commit;
mod discovery;
mod forwarding;
mod java;
pub(crate) mod master_rotation;
mod observer_master;
pub(crate) mod snapshot_receiver;
mod sync;
mod transfer;
mod upstream;

use std::collections::VecDeque;
use std::sync::Arc;

use tracing::{debug, info};
use zooid_proto::quorum::kind::{
    DESIGNATE_LEADER, LEADER_INFO, SESSION_DEADLINES, SESSIONS_RENEWED,
};
use zooid_proto::quorum::{LeaderPacket, PacketDecoder};

use crate::cause::ElectionCause;
use crate::core::deadlines::DeadlineReceiver;
use crate::core::{NextRole, PeerContext};
use crate::election::Vote;
use crate::io::{ConnId, Effect, Role, Sid};
use crate::master::handlers::{LearnerHandlers, LearnerMaster};
use crate::membership::quorum::QuorumVerifier;
use crate::mutations::{PeerSafeguard, without};
use crate::packets::conditional_commit::LOGGED;
use crate::packets::leader_info;
use crate::packets::relay::OBSERVER_REVOKED;
use crate::status::ZabState;
use crate::storage::store::PendingWrite;
use forwarding::ForwardingState;
use java::JavaQueue;
use sync::{SyncStats, SyncStep};
use upstream::Upstream;

/// The learner's position in the protocol. States only advance, in this order. `PersistingEpoch` is
/// skipped if the epoch was accepted before.
#[derive(Debug)]
// Every packet is dispatched on the state, and an explicit tag is cheaper to read than a niche.
#[repr(u8)]
enum State {
    /// Connecting, or waiting for the reply to FOLLOWERINFO or OBSERVERINFO. Nothing has been
    /// promised yet, so this is the only state in which a lost connection is retried.
    AwaitingLeaderInfo,
    /// ACKEPOCH waits for `acceptedEpoch` to become durable.
    PersistingEpoch(PendingWrite<i64>),
    /// ACKEPOCH was sent. DIFF, TRUNC or SNAP comes next.
    AwaitingSync,
    /// Receiving the leader's history, up to NEWLEADER.
    Syncing { step: SyncStep, stats: SyncStats },
    /// The ACK of NEWLEADER waits for the history and `currentEpoch` to become durable.
    PersistingHistory {
        ack: PendingWrite<i64>,
        stats: SyncStats,
        /// The configuration that NEWLEADER carried. UPTODATE activates it.
        config: Option<Arc<QuorumVerifier>>,
    },
    /// NEWLEADER was acknowledged.
    AwaitingUpToDate { config: Option<Arc<QuorumVerifier>> },
    /// UPTODATE was received.
    Broadcast(ForwardingState),
}

impl State {
    /// Whether the next packet depends on a disk operation and must stay in the decoder until then.
    fn is_blocked_on_disk(&self) -> bool {
        matches!(
            self,
            State::PersistingEpoch(_)
                | State::Syncing {
                    step: SyncStep::Persisting(_),
                    ..
                }
        )
    }

    /// Whether incoming bytes are a snapshot stream instead of packets.
    fn is_receiving_snapshot(&self) -> bool {
        matches!(
            self,
            State::Syncing {
                step: SyncStep::Snapshot(_),
                ..
            }
        )
    }

    fn has_acked_new_leader(&self) -> bool {
        matches!(self, State::AwaitingUpToDate { .. } | State::Broadcast(_))
    }
}

/// A follower or an observer, from its election until it loses the leader.
#[derive(Debug)]
pub(crate) struct Learner {
    vote: Vote,
    observer: bool,
    /// The leader's epoch once LEADERINFO has arrived; before that, this server's `currentEpoch`.
    epoch: i64,
    /// Whether LEADERINFO had an earlier epoch than this server has accepted.
    has_rejected_epoch: bool,
    /// Whether LEADERINFO announced Zooid's extensions.
    leader_has_extensions: bool,
    /// Whether both the leader and this server have fast failover.
    has_fast_failover: bool,
    /// Whether the leader tells apart the observers behind a master, and any master in between helps it.
    leader_tracks_observers: bool,
    /// See [`leader_info`].
    fast_failover_since: Option<i64>,
    /// Whether LEADERINFO offered conditional commit.
    leader_offers_logged: bool,
    /// The zxid of the last LOGGED, or `None` if this server has asked for none.
    leader_logged: Option<i64>,
    deadline_receiver: DeadlineReceiver,
    state: State,
    upstream: Upstream,
    /// The last zxid of the snapshot received from the leader, or `i64::MIN` if there was none.
    snapshot_zxid: i64,
    /// When progress was last reported to the master.
    last_progress_report: u64,
    /// Log appends that are not acknowledged yet, in zxid order.
    acks: VecDeque<PendingWrite<i64>>,
    /// The observers that use this follower as their master.
    observers: LearnerHandlers,
    /// Empty unless this peer imitates Java.
    java: JavaQueue,
}

impl Learner {
    pub(crate) fn new(core: &mut PeerContext, vote: Vote) -> Learner {
        let position = core.store.position();
        let observer = core.is_observer();
        let mut learner = Learner {
            vote,
            observer,
            epoch: core.store.current_epoch(),
            has_rejected_epoch: false,
            leader_has_extensions: false,
            has_fast_failover: false,
            leader_tracks_observers: false,
            fast_failover_since: None,
            leader_offers_logged: false,
            leader_logged: None,
            deadline_receiver: DeadlineReceiver::default(),
            state: State::AwaitingLeaderInfo,
            upstream: Upstream::new(vote.leader, observer, core),
            snapshot_zxid: i64::MIN,
            last_progress_report: 0,
            acks: VecDeque::new(),
            observers: LearnerHandlers::new(core),
            java: JavaQueue::default(),
        };
        info!(
            sid = core.params.sid,
            leader = vote.leader,
            zxid = format_args!("0x{position:x}"),
            "{} server {}: connecting",
            learner.role_name(),
            vote.leader
        );
        core.out.push(Effect::Role(learner.role(false)));
        learner.upstream.connect(0, core);
        learner
    }

    pub(crate) fn dialed(&mut self, conn: ConnId, core: &mut PeerContext) {
        if self.upstream.dialed(conn, core) {
            self.send_learner_info(core);
        }
    }

    /// Handles a connection that closed or could not be opened.
    pub(crate) fn closed(&mut self, conn: ConnId, core: &mut PeerContext) {
        if !self.upstream.owns(conn) {
            return LearnerMaster::closed(self, conn, core);
        }
        let may_retry = matches!(self.state, State::AwaitingLeaderInfo);
        self.upstream.closed(may_retry, core);
    }

    pub(crate) fn received(&mut self, conn: ConnId, bytes: &[u8], core: &mut PeerContext) {
        if !self.upstream.owns(conn) {
            return LearnerMaster::received(self, conn, bytes, core);
        }
        self.upstream.reset_read_timeout(core.now);
        // Pings and proposals keep arriving while the disk hangs, so only the history counts.
        if matches!(self.state, State::Syncing { .. }) && !self.state.is_blocked_on_disk() {
            self.report_progress(core);
        }
        self.read(bytes, core);
    }

    /// Resumes whatever waited for a disk operation.
    pub(crate) fn persisted(&mut self, core: &mut PeerContext) {
        self.acknowledge(core);
        self.apply_decided(core);
        let unblocked = match self.state {
            State::PersistingEpoch(write) => self.try_ack_epoch(&write, core),
            State::Syncing { .. } => self.try_resume_sync(core),
            _ => false,
        };
        if unblocked {
            // The packets that arrived in the meantime are still in the decoder.
            self.read(&[], core);
        }
        self.report_progress(core);
    }

    fn read(&mut self, bytes: &[u8], core: &mut PeerContext) {
        // Packets borrow from the decoder, so it moves out of `self` while they are handled.
        let Some(mut decoder) = self.upstream.take_decoder() else {
            return;
        };
        if self.state.is_receiving_snapshot() {
            self.on_snapshot_bytes(bytes, &mut decoder, core);
        } else {
            decoder.push(bytes);
        }
        self.read_packets(&mut decoder, core);
        self.upstream.restore_decoder(decoder);
    }

    fn read_packets(&mut self, decoder: &mut PacketDecoder, core: &mut PeerContext) {
        // The conditions are checked before every packet, since handling one can end the role or
        // start a disk operation that the next one depends on.
        while core.next_role.is_none()
            && !self.state.is_blocked_on_disk()
            && !self.state.is_receiving_snapshot()
        {
            let packet = match decoder.next_packet() {
                Ok(Some(packet)) => packet,
                Ok(None) => return,
                Err(error) => {
                    return core.leave(
                        NextRole::Look,
                        format!("the leader sent an invalid packet: {error}"),
                    );
                }
            };
            if packet.kind == LOGGED {
                self.on_logged(packet.zxid, core);
                continue;
            }
            if packet.kind == DESIGNATE_LEADER {
                self.on_designation(&packet, core);
                continue;
            }
            if packet.kind == SESSIONS_RENEWED {
                self.on_renewal_reply(&packet, core);
                continue;
            }
            if packet.kind == SESSION_DEADLINES {
                let receiver = &mut self.deadline_receiver;
                if let Err(error) = receiver.receive(&packet, &mut core.deadlines, core.now) {
                    core.leave(NextRole::Look, format!("the leader sent {error}"));
                }
                continue;
            }
            if packet.kind == OBSERVER_REVOKED {
                self.on_observer_revoked(packet.zxid, core);
                continue;
            }
            if packet.kind == LEADER_INFO && matches!(self.state, State::AwaitingLeaderInfo) {
                self.leader_tracks_observers =
                    core.announces_extensions && leader_info::tracks_observers(&packet);
                self.fast_failover_since = leader_info::fast_failover_since(&packet);
                self.leader_offers_logged = leader_info::offers_logged(&packet);
            }
            let packet = match LeaderPacket::read(packet) {
                Ok(packet) => packet,
                Err(error) => {
                    return core.leave(
                        NextRole::Look,
                        format!("the leader sent an invalid packet: {error}"),
                    );
                }
            };
            // The bytes after SNAP are not framed as packets, so its handler needs the decoder.
            if let LeaderPacket::Snap { zxid } = packet {
                if !matches!(self.state, State::AwaitingSync) {
                    return core.leave(NextRole::Look, "unexpected SNAP");
                }
                self.on_snap(zxid, decoder, core);
                continue;
            }
            self.dispatch(packet, core);
        }
    }

    /// Routes a packet. An unexpected one ends the role during discovery and is ignored afterwards.
    fn dispatch(&mut self, packet: LeaderPacket<'_>, core: &mut PeerContext) {
        let kind = packet.kind();
        let unexpected = |state: &str, core: &mut PeerContext| {
            let name = zooid_proto::quorum::kind::name(kind);
            core.leave(
                NextRole::Look,
                format!("the leader sent an unexpected {name} while {state}"),
            );
        };
        match (&self.state, packet) {
            (
                State::AwaitingLeaderInfo,
                LeaderPacket::LeaderInfo {
                    epoch,
                    protocol_version,
                },
            ) => self.on_leader_info(epoch, protocol_version, core),
            (State::AwaitingLeaderInfo, _) => unexpected("AwaitingLeaderInfo", core),
            (State::PersistingEpoch(_), _) => unexpected("PersistingEpoch", core),
            (State::AwaitingSync, LeaderPacket::Diff { zxid }) => self.on_diff(zxid, core),
            (State::AwaitingSync, LeaderPacket::Trunc { zxid }) => self.on_trunc(zxid, core),
            (State::AwaitingSync, _) => unexpected("AwaitingSync", core),

            // Transactions may arrive in any later state, including between NEWLEADER and UPTODATE
            // (ZOOKEEPER-4394).
            (_, LeaderPacket::Proposal { zxid, txn }) => self.on_proposal(zxid, &txn, core),
            (_, LeaderPacket::Commit { zxid }) => self.on_commit(zxid, None, core),
            (
                _,
                LeaderPacket::CommitAndActivate {
                    zxid,
                    designated_leader,
                },
            ) => self.on_commit(zxid, Some(designated_leader), core),
            (_, LeaderPacket::Inform { zxid, txn }) => self.on_inform(zxid, &txn, None, core),
            (
                _,
                LeaderPacket::InformAndActivate {
                    zxid,
                    designated_leader,
                    txn,
                },
            ) => self.on_inform(zxid, &txn, Some(designated_leader), core),

            (&State::Syncing { stats, .. }, LeaderPacket::NewLeader { zxid, config }) => {
                self.on_new_leader(zxid, config.as_deref(), stats, core);
            }
            (State::PersistingHistory { .. }, LeaderPacket::UpToDate) => {
                core.leave(NextRole::Look, "UPTODATE before NEWLEADER was acknowledged");
            }
            (State::AwaitingUpToDate { config }, LeaderPacket::UpToDate) => {
                self.on_up_to_date(config.clone(), core);
            }
            (State::Broadcast(_), LeaderPacket::Ping { zxid }) => self.on_ping(zxid, core),
            (State::Broadcast(_), LeaderPacket::Sync) => self.on_sync_reply(core),
            (State::Broadcast(_), LeaderPacket::Revalidated { session_id, valid }) => {
                self.on_revalidation_reply(session_id, valid, core);
            }
            _ => debug!("ignored a packet of kind {kind} of the leader"),
        }
    }

    /// The last instant at which a silent leader is still trusted, or `None` while connecting.
    fn read_deadline(&self, core: &PeerContext) -> Option<u64> {
        let limit = match self.state.has_acked_new_leader() {
            true => core.params.sync_limit,
            false => core.params.init_limit,
        };
        Some(self.upstream.last_received()? + core.ticks(limit))
    }

    pub(crate) fn next_timeout(&self, core: &PeerContext) -> Option<u64> {
        let due = match self.read_deadline(core) {
            // `tick` ignores the deadline, so once it has passed the driver would spin.
            Some(_) if self.state.is_blocked_on_disk() => return None,
            Some(deadline) => deadline + 1,
            None => self.upstream.next_connect_timeout(),
        };
        Some(match self.is_observer_master(core) {
            true => due.min(self.observers.next_half_tick()),
            false => due,
        })
    }

    pub(crate) fn tick(&mut self, core: &mut PeerContext) {
        match self.read_deadline(core) {
            None => self.upstream.tick_connecting(core),
            // While the local disk holds up the protocol, silence is not the leader's fault.
            Some(deadline)
                if core.now > deadline
                    && !self.state.is_blocked_on_disk()
                    && !without(PeerSafeguard::SilentLeaderLeft) =>
            {
                core.leave_for(
                    ElectionCause::LeaderUnresponsive,
                    NextRole::Look,
                    format!(
                        "timed out waiting for a packet from server {}",
                        self.master()
                    ),
                );
            }
            Some(_) => {}
        }
        if self.is_observer_master(core) {
            self.tick_observers(core);
        }
    }

    /// Closes all connections and discards a partial snapshot.
    pub(crate) fn end(&mut self, core: &mut PeerContext) {
        if let State::Syncing { stats, .. } | State::PersistingHistory { stats, .. } = &self.state {
            stats.log(false, self.master(), core);
        }
        self.upstream.close(core);
        if self.state.is_receiving_snapshot() {
            // Only a partial snapshot is aborted. A complete one is already queued for the disk,
            // and the next role waits for its installation.
            core.out.push(Effect::SnapshotAbort);
        }
        self.observers.close_all(core);
    }

    pub(crate) fn progress(&self) -> ZabState {
        match self.state {
            State::AwaitingLeaderInfo | State::PersistingEpoch(_) | State::AwaitingSync => {
                ZabState::Discovery
            }
            State::Syncing { .. }
            | State::PersistingHistory { .. }
            | State::AwaitingUpToDate { .. } => ZabState::Synchronization,
            State::Broadcast(_) => ZabState::Broadcast,
        }
    }

    pub(crate) fn leader_epoch(&self) -> Option<i64> {
        (self.progress() != ZabState::Discovery).then_some(self.epoch)
    }

    pub(crate) fn is_up_to_date(&self) -> bool {
        matches!(self.state, State::Broadcast(_))
    }

    pub(crate) fn leader_has_extensions(&self) -> bool {
        self.leader_has_extensions
    }

    pub(crate) fn has_fast_failover(&self) -> bool {
        self.has_fast_failover
    }

    pub(crate) fn leader_tracks_observers(&self) -> bool {
        self.leader_tracks_observers
    }

    /// Gives up the attempt to connect to an observer master, and tries the next. Returns `false` if
    /// this learner is not at that stage.
    pub(crate) fn skip_master(&mut self, core: &mut PeerContext) -> bool {
        matches!(self.state, State::AwaitingLeaderInfo) && self.upstream.skip_master(core)
    }

    pub(crate) fn is_observing(&self) -> bool {
        self.observer
    }

    pub(crate) fn leader(&self) -> Sid {
        self.vote.leader
    }

    /// The server that sends this one its commits: the leader or an observer master.
    pub(crate) fn master(&self) -> Sid {
        self.upstream.master()
    }

    /// When the master last sent bytes, or `None` while connecting.
    pub(crate) fn last_received(&self) -> Option<u64> {
        self.upstream.last_received()
    }

    fn role(&self, serving: bool) -> Role {
        let (leader, epoch) = (self.vote.leader, self.epoch);
        if self.observer {
            Role::Observing {
                leader,
                epoch,
                serving,
            }
        } else {
            Role::Following {
                leader,
                epoch,
                serving,
            }
        }
    }

    fn role_name(&self) -> &'static str {
        if self.observer {
            "OBSERVING"
        } else {
            "FOLLOWING"
        }
    }
}
