//! The state that all roles share: time, effects, storage, elections and configurations.

pub(crate) mod deadlines;
mod java_members;
pub(crate) mod outbox;
mod repair;
pub(crate) mod role_exit;

use std::collections::VecDeque;
use std::sync::Arc;

use tracing::info;
use zooid_proto::members::Role as MemberRole;
use zooid_proto::quorum::{LeaderPacket, LearnerPacket, Limits};

use crate::boot::PeerSettings;
use crate::core::deadlines::DeadlineTable;
use crate::core::outbox::Outbox;
use crate::election::{ElectionEvent, Elections, Vote};
use crate::io::{ConnId, Effect, Port, Proposal, Sid};
use crate::java::ImplementationModel;
use crate::learner::master_rotation::MasterRotation;
use crate::membership::own_hosts::OwnHosts;
use crate::membership::quorum::{QuorumTracker, QuorumVerifier};
use crate::membership::reconfig;
use crate::mutations::{PeerSafeguard, without};
use crate::repair::RepairState;
use crate::status::LeaderMeasurement;
use crate::storage::headroom::HeadroomReport;
use crate::storage::store::Store;
pub(crate) use java_members::JAVA_REFUSAL;

/// Bounds the samples that accumulate if the driver never collects them.
const MAX_SAMPLES: usize = 4096;

/// The capacity that the packet buffer keeps after a large packet.
const MAX_IDLE_PACKET_BYTES: usize = 64 << 10;

/// What the peer does after its current role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextRole {
    /// Start an election.
    Look,
    /// Lead without an election, as designated by a reconfiguration.
    Lead(Vote),
    /// Follow or observe without an election.
    Follow(Vote),
    /// Shut down gracefully.
    Stop,
    /// Stop at once, after a fatal error.
    Fail,
}

/// The part of a peer that outlives its roles.
#[derive(Debug)]
pub(crate) struct PeerContext {
    pub(crate) params: PeerSettings,
    pub(crate) now: u64,
    pub(crate) out: Outbox,
    /// The buffer in which packets are encoded. It is empty between sends.
    packet_buffer: Vec<u8>,
    pub(crate) store: Store,
    pub(crate) elections: Elections,
    pub(crate) repair: RepairState,
    pub(crate) headroom: HeadroomReport,
    /// Whether the state has a subtree ACL that is not on trial.
    pub(crate) enforces_subtree_acls: bool,
    /// Election events that the peer has not handled yet.
    pub(crate) events: VecDeque<ElectionEvent>,
    /// The active configuration.
    pub(crate) committed: Arc<QuorumVerifier>,
    /// A newer configuration that is proposed but not committed (Java's `lastSeenQuorumVerifier`).
    pub(crate) proposed_config: Option<Arc<QuorumVerifier>>,
    /// Set when the current role has ended. A role must process no further packet once this is set.
    pub(crate) next_role: Option<NextRole>,
    /// Why the role ended, for the log.
    pub(crate) leave_reason: String,
    pub(crate) own_hosts: OwnHosts,
    /// The error with which [`NextRole::Stop`] ends, if it was not requested.
    pub(crate) exit_error: Option<String>,
    /// Set when a leader's transactions did not fit the local history. The next ACKEPOCH then
    /// requests a snapshot.
    pub(crate) want_snapshot: bool,
    /// Whether clients stay connected while this server finds a leader.
    pub(crate) holds_clients: bool,
    /// The ID of the last [barrier](crate::Peer::request_barrier) that has completed.
    pub(crate) completed_barrier: Option<u64>,
    /// Whether the oracle currently allows this server to decide alone.
    pub(crate) oracle_grant: bool,
    /// Set while this server, stopped as leader, hands over. It exits at this time at the latest.
    pub(crate) hand_over_deadline: Option<u64>,
    /// Set while this server has yielded leadership and is not a candidate. It stands for election
    /// again from this time at the latest.
    pub(crate) yield_deadline: Option<u64>,
    /// A leader hands over to a healthy follower with a higher priority.
    pub(crate) priority: u32,
    /// Whether an operator's transfer has made this server the leader, or is about to.
    pub(crate) is_operators_choice: bool,
    /// Whether this server tells its learners that it understands Zooid's extensions.
    pub(crate) announces_extensions: bool,
    /// See [`PeerSettings::fast_failover`].
    pub(crate) fast_failover: bool,
    /// Whether this server, as leader, tells its followers what it has logged.
    pub(crate) offers_conditional_commit: bool,
    /// See [`Peer::fast_failover_since`](crate::Peer::fast_failover_since). It is set together with
    /// `currentEpoch`. No established epoch lies between that and an epoch that this server leads.
    pub(crate) fast_failover_since: i64,
    /// `None` if this server may have confirmed a lease that it has no record of: after a restart, as
    /// an observer, or under a leader that sends no deadlines.
    pub(crate) deadlines: Option<DeadlineTable>,
    /// The highest epoch for which this server has stepped down. Its next epoch will be higher.
    pub(crate) yielded_epoch: i64,
    /// `currentEpoch` when the server started.
    pub(crate) startup_epoch: i64,
    /// The last zxid at startup, if the state is an [unused restore](crate::DataOrigin::is_unused_restore).
    pub(crate) restored_zxid: Option<i64>,
    /// An observer's position among its masters, which persists across roles.
    pub(crate) masters: MasterRotation,
    /// The implementation that this peer imitates in simulations.
    pub(crate) model: ImplementationModel,
    /// The zxid counter that ends an epoch instead of being assigned. Only tests lower it.
    pub(crate) last_counter: u32,
    /// The number of nodes in the state, or `u64::MAX` until the driver reports it.
    pub(crate) state_nodes: u64,
    /// Measurements that the driver has not collected yet.
    pub(crate) samples: Vec<LeaderMeasurement>,
    pub(crate) diffs_sent: u64,
    pub(crate) snapshots_sent: u64,
}

impl PeerContext {
    pub(crate) fn new(
        params: PeerSettings,
        store: Store,
        elections: Elections,
        committed: Arc<QuorumVerifier>,
        proposed_config: Option<Arc<QuorumVerifier>>,
        now: u64,
    ) -> PeerContext {
        PeerContext {
            out: Outbox::new(params.seed),
            packet_buffer: Vec::new(),
            fast_failover_since: store.current_epoch() + 1,
            params,
            now,
            startup_epoch: store.current_epoch(),
            restored_zxid: None,
            store,
            elections,
            repair: RepairState::default(),
            headroom: HeadroomReport::default(),
            enforces_subtree_acls: false,
            events: VecDeque::new(),
            committed,
            proposed_config,
            next_role: None,
            leave_reason: "the server is starting".to_owned(),
            own_hosts: OwnHosts::default(),
            exit_error: None,
            want_snapshot: false,
            holds_clients: false,
            completed_barrier: None,
            oracle_grant: false,
            hand_over_deadline: None,
            yield_deadline: None,
            priority: 0,
            is_operators_choice: false,
            announces_extensions: false,
            fast_failover: false,
            offers_conditional_commit: true,
            deadlines: None,
            yielded_epoch: 0,
            masters: MasterRotation::default(),
            model: ImplementationModel::default(),
            last_counter: u32::MAX,
            state_nodes: u64::MAX,
            samples: Vec::new(),
            diffs_sent: 0,
            snapshots_sent: 0,
        }
    }

    /// The proposed configuration if there is one, otherwise the committed one.
    pub(crate) fn last_seen(&self) -> &Arc<QuorumVerifier> {
        self.proposed_config.as_ref().unwrap_or(&self.committed)
    }

    /// An empty tracker that requires a quorum of both the committed and the proposed
    /// configuration.
    pub(crate) fn tracker(&self) -> QuorumTracker {
        let seen = self
            .proposed_config
            .as_ref()
            .filter(|_| !without(PeerSafeguard::BothQuorums));
        QuorumTracker::new(&self.committed, seen)
    }

    pub(crate) fn record_sample(&mut self, sample: LeaderMeasurement) {
        if self.samples.len() < MAX_SAMPLES {
            self.samples.push(sample);
        }
    }

    /// Converts ticks to milliseconds.
    pub(crate) fn ticks(&self, n: u64) -> u64 {
        n.saturating_mul(self.params.tick_ms)
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits {
            field: self.params.max_packet,
        }
    }

    /// Whether this server is an observer. As in Java (`QuorumPeer.updateLearnerType`), a server
    /// that is absent from the configuration is a follower without a vote, so that a leader can
    /// count it toward the quorum of a configuration that adds it.
    pub(crate) fn is_observer(&self) -> bool {
        let own = self.committed.member(self.params.sid);
        own.is_some_and(|own| own.role == MemberRole::Observer)
    }

    /// Whether a leader may count this server's acknowledgements, under the committed or the
    /// proposed configuration.
    pub(crate) fn is_voter_or_proposed(&self) -> bool {
        !self.is_observer() || self.last_seen().is_voter(self.params.sid)
    }

    /// Opens a connection to a leader or an observer master.
    pub(crate) fn dial_master(&mut self, sid: Sid, port: Port, timeout_ms: u64) -> ConnId {
        let member = self.committed.member(sid);
        let member = member.or_else(|| self.last_seen().member(sid));
        let addresses = member.map(|member| member.addresses.as_slice());
        let addresses = addresses
            .unwrap_or_default()
            .iter()
            .map(|address| {
                let number = match port {
                    Port::Election => address.election_port,
                    Port::Quorum => address.quorum_port,
                    // This port is the same on all servers and is not part of the membership.
                    Port::ObserverMaster => self.params.observer_master_port,
                };
                let host = &address.host;
                if host.contains(':') {
                    format!("[{host}]:{number}")
                } else {
                    format!("{host}:{number}")
                }
            })
            .collect();
        self.out.dial(sid, port, addresses, timeout_ms)
    }

    pub(crate) fn send_to_learner(&mut self, conn: ConnId, packet: &LeaderPacket<'_>) {
        self.send_to_learners(std::iter::once(conn), packet);
    }

    /// Sends a packet to several learners, encoding it at most once.
    pub(crate) fn send_to_learners(
        &mut self,
        conns: impl Iterator<Item = ConnId>,
        packet: &LeaderPacket<'_>,
    ) {
        // INFORM is not batched, because the driver reports its sends as an observer's packet count.
        let is_batched = matches!(
            packet,
            LeaderPacket::Proposal { .. } | LeaderPacket::Commit { .. }
        );
        self.send_packet(conns, is_batched, |bytes| packet.encode(bytes));
    }

    /// A random delay below `limit_ms` before an observer reconnects. Held clients cannot wait long.
    pub(crate) fn observer_delay_ms(&mut self, limit_ms: u64) -> u64 {
        const MAX_HOLDING_DELAY_MS: u64 = 200;
        self.out.random(match self.holds_clients {
            true => limit_ms.min(MAX_HOLDING_DELAY_MS),
            false => limit_ms,
        })
    }

    pub(crate) fn send_to_leader(&mut self, conn: ConnId, packet: &LearnerPacket<'_>) {
        self.send_packet(std::iter::once(conn), false, |bytes| packet.encode(bytes));
    }

    fn send_packet(
        &mut self,
        conns: impl Iterator<Item = ConnId>,
        is_batched: bool,
        encode: impl Fn(&mut Vec<u8>),
    ) {
        for conn in conns {
            if self.packet_buffer.is_empty() {
                encode(&mut self.packet_buffer);
            }
            let bytes = self.packet_buffer.as_slice();
            match is_batched {
                true => self.out.send_batched(conn, bytes),
                false => self.out.send_coalesced(conn, bytes.into()),
            }
        }
        self.packet_buffer.clear();
        self.packet_buffer.shrink_to(MAX_IDLE_PACKET_BYTES);
    }

    /// Ends the current role once the current input is handled. The first call wins.
    pub(crate) fn leave(&mut self, next: NextRole, why: impl std::fmt::Display) {
        if self.next_role.is_none() {
            self.leave_reason = why.to_string();
            self.next_role = Some(next);
        }
    }

    /// Makes this server a candidate again if it has yielded leadership.
    pub(crate) fn end_yield(&mut self) {
        // A shutdown that began in the meantime needs the hand-over to continue.
        if self.yield_deadline.take().is_some() && self.hand_over_deadline.is_none() {
            self.elections.end_hand_over();
        }
    }

    /// Ends the server. This overrides any pending role change.
    pub(crate) fn fatal(&mut self, why: String) {
        if self.next_role != Some(NextRole::Fail) {
            self.next_role = Some(NextRole::Fail);
            self.out.push(Effect::Fatal(why));
        }
    }

    /// Closes a connection that violates the protocol. `sid` is the ID that the remote side claims.
    pub(crate) fn reject(&mut self, conn: ConnId, sid: Option<Sid>, why: impl std::fmt::Display) {
        self.report_peer(conn, sid, format!("refused: {why}"));
        self.out.close(conn);
    }

    /// Warns operators about a connection. The remote side can claim any ID, so the warning carries
    /// `sid` only if it is a member's.
    pub(crate) fn report_peer(&mut self, conn: ConnId, sid: Option<Sid>, what: String) {
        let sid = sid.filter(|&sid| self.last_seen().member(sid).is_some());
        self.out.push(Effect::Remark { conn, sid, what });
    }

    /// Records the configuration in `proposal`, if it is a reconfiguration. Call this before the
    /// proposal is appended: the disk works in order, so an ACK of the proposal then implies that
    /// the configuration is durable.
    pub(crate) fn record_config_of(&mut self, proposal: &Proposal) {
        if !self.params.reconfig || !reconfig::is_reconfig(proposal) {
            return;
        }
        match reconfig::config_of(proposal) {
            Ok(config) => self.record_config(config),
            Err(why) => self.fatal(format!(
                "cannot parse the membership in transaction 0x{:x}: {why}",
                proposal.zxid
            )),
        }
    }

    /// Stops the server, and returns `true`, if `config` gives its ID to another host. It stores
    /// nothing, so that its next start does not take that address for its own.
    pub(crate) fn exits_if_displaced(&mut self, config: &QuorumVerifier) -> bool {
        let sid = self.params.sid;
        let Some(line) = config.member(sid).filter(|it| !self.own_hosts.accept(it)) else {
            return false;
        };
        self.exit_error = Some(format!(
            "membership version {:x} has server.{sid}={line}, which is not an address of this host. If this \
             server was replaced or moved, do not start it again. If the address leads here, as through NAT, \
             put that line in this server's configuration",
            config.version()
        ));
        self.leave(NextRole::Stop, "another host has this server's ID");
        true
    }

    /// Stops a server that cannot adopt the newer `config`, if the voters that it omits form a quorum
    /// here. They would take the ensemble's data, and later elect a second leader.
    pub(crate) fn exit_if_left_behind(&mut self, config: &QuorumVerifier) {
        let omitted = self.committed.voters() - config.voters();
        if omitted.contains(&self.params.sid) && self.committed.decides(&omitted, None) {
            self.exit_error = Some(format!(
                "the ensemble now has only the voters {:?}, so {omitted:?} could form a second one. Add this \
                 server with `zooid member add`. If you are editing server.N lines, restart those voters first",
                config.voters()
            ));
            self.leave(NextRole::Stop, "the ensemble has left this server behind");
        }
    }

    /// Records a newer proposed configuration. From now on, decisions also need its quorum.
    pub(crate) fn record_config(&mut self, config: QuorumVerifier) {
        if self.params.reconfig && config.version() > self.last_seen().version() {
            // A member that is being moved counts until the commit. A former member never does.
            if self.committed.member(self.params.sid).is_none() && self.exits_if_displaced(&config)
            {
                return;
            }
            self.store.next_config(config.text(), &mut self.out);
            self.proposed_config = Some(Arc::new(config));
            self.reconfigure_elections();
        }
    }

    /// Adopts the configuration that NEWLEADER carries, even if that discards a newer proposal.
    ///
    /// A quorum has accepted this leader's epoch, and its history does not contain the proposal, so
    /// the proposal can never be committed. A server that kept it would require its quorum in every
    /// election and would activate it on becoming leader. Java also takes the older configuration
    /// (`QuorumPeer.setLastSeenQuorumVerifier`).
    pub(crate) fn adopt_leader_config(&mut self, config: QuorumVerifier) {
        let abandoned = self
            .proposed_config
            .as_ref()
            .is_some_and(|seen| seen.version() > config.version());
        if abandoned && config.version() >= self.committed.version() && self.params.reconfig {
            info!(
                sid = self.params.sid,
                version = format_args!("0x{:x}", self.last_seen().version()),
                "reverting a proposed membership that the leader does not have"
            );
            self.store.next_config(config.text(), &mut self.out);
            let pending = config.version() > self.committed.version();
            self.proposed_config = pending.then(|| Arc::new(config));
            self.reconfigure_elections();
            return;
        }
        self.record_config(config);
    }

    /// Makes `config` the committed configuration. Returns the next role if the leader or this
    /// server's role changes as a result.
    ///
    /// `designated` holds the next leader and the zxid that named it. With it, the change needs no
    /// election.
    pub(crate) fn activate(
        &mut self,
        config: &Arc<QuorumVerifier>,
        designated: Option<(Sid, i64)>,
    ) -> Option<NextRole> {
        if !self.params.reconfig {
            return None;
        }
        // Capture the vote and the role first. The result compares them with the new configuration.
        let vote = self.elections.current_vote();
        let was_observer = self.is_observer();
        let before = self.committed.clone();
        if config.version() > before.version() {
            if self.exits_if_displaced(config) {
                return Some(NextRole::Stop);
            }
            info!(
                sid = self.params.sid,
                version = format_args!("0x{:x}", config.version()),
                "new membership activated"
            );
            self.store.commit_config(config.text(), &mut self.out);
            self.out.push(Effect::Config(config.text()));
            self.committed = config.clone();
            // A proposal that is newer than this configuration stays pending.
            self.proposed_config = self
                .proposed_config
                .take()
                .filter(|seen| seen.version() > config.version());
            self.reconfigure_elections();
        }
        let role_changed = was_observer != self.is_observer();
        let Some(vote) = vote else {
            // No leader has been chosen yet.
            return Some(NextRole::Look);
        };
        let Some((leader, zxid)) = designated else {
            // Without a designated leader, the current one stays only if it still votes at the same
            // addresses.
            let address = |config: &QuorumVerifier| config.member(vote.leader).cloned();
            let (old, new) = (address(&before), address(&self.committed));
            let same_leader = self.committed.version() == before.version()
                || matches!((&old, &new), (Some(old), Some(new)) if new.has_addresses_of(old)
                    && self.committed.is_voter(vote.leader));
            return (role_changed || !same_leader).then_some(NextRole::Look);
        };
        if leader == vote.leader && !role_changed {
            return None;
        }
        let vote = if leader == vote.leader {
            vote
        } else {
            Vote::designated(leader, zxid)
        };
        Some(if leader == self.params.sid {
            NextRole::Lead(vote)
        } else {
            NextRole::Follow(vote)
        })
    }

    fn reconfigure_elections(&mut self) {
        self.elections.reconfigure(
            self.committed.clone(),
            self.proposed_config.clone(),
            self.now,
            &mut self.out,
        );
    }
}
