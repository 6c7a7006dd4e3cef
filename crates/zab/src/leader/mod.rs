//! The leader's side of discovery, synchronisation and broadcast.

mod admission;
mod conditional_commit;
mod confirmations;
mod deadlines;
mod observer_routes;
mod step_down;
mod supervision;
mod transfer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tracing::{debug, info};
use zooid_proto::OpCode;
use zooid_proto::quorum::{ForwardedRequest, LeaderPacket, Touch};
use zooid_proto::records::Id;
use zooid_proto::vote::PeerState;
use zooid_proto::zxid::{counter, epoch, make};

use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::election::Vote;
use crate::io::{ConnId, Effect, Proposal, Role, Sid};
use crate::java::JavaQuirk;
use crate::master::handler::{LearnerHandler, Stage, to_forwarded};
use crate::master::handlers::{LearnerHandlers, LearnerMaster, MAX_EPOCH, MAX_EPOCHS_AHEAD};
use crate::membership::quorum::{QuorumTracker, QuorumVerifier};
use crate::membership::reconfig;
use crate::mutations::{PeerSafeguard, without};
use crate::status::LeaderMeasurement;
use crate::storage::store::{Durable, PendingWrite};
use confirmations::Confirmations;
use observer_routes::ObserverRoutes;
pub(crate) use step_down::HAND_OVER_TIMEOUT_MS;
use transfer::{PendingTransfer, Successor};

/// The leader's position in the protocol. Phases only advance, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Waits for a quorum to report its `acceptedEpoch`.
    Discovery,
    /// The epoch is chosen. LEADERINFO waits for it to become durable.
    PersistingEpoch,
    /// Waits for a quorum to accept the epoch.
    AwaitingAckEpoch,
    /// Waits for a quorum to acknowledge NEWLEADER.
    Synchronizing,
    /// The leader is established and accepts proposals.
    Broadcast,
}

/// A proposal that is not committed yet.
#[derive(Debug)]
struct OutstandingProposal {
    zxid: i64,
    tracker: QuorumTracker,
    own: PendingWrite<i64>,
    /// The new configuration, if the proposal is a reconfiguration.
    config: Option<Arc<QuorumVerifier>>,
}

/// A leader, from its election until it loses its quorum or steps down.
#[derive(Debug)]
pub(crate) struct Leader {
    vote: Vote,
    phase: Phase,
    /// When the current phase times out. It does not apply to `Broadcast`.
    deadline: u64,
    /// When to give up because the connected learners are short of a quorum.
    connect_deadline: Option<u64>,
    /// The new epoch. It rises during discovery to exceed every reported `acceptedEpoch`.
    proposed_epoch: i64,
    /// The servers that have reported their `acceptedEpoch` during discovery, including this one.
    connecting: BTreeSet<Sid>,
    epoch_acks: QuorumTracker,
    /// The servers that have sent ACKEPOCH. Each can promise an epoch only once.
    answered: BTreeSet<Sid>,
    newleader_acks: QuorumTracker,
    /// `currentEpoch` and the last zxid at the start of the role. Each ACKEPOCH is compared with
    /// them.
    state_summary: (i64, i64),
    accepted_epoch_write: Option<PendingWrite<i64>>,
    /// The new epoch once it is durable. LEADERINFO requires it.
    accepted: Option<Durable<i64>>,
    current_epoch_write: Option<PendingWrite<i64>>,
    handlers: LearnerHandlers,
    /// Set while [`Leader::admit_learners`] has left a learner waiting.
    has_waiting_learners: bool,
    /// The last LOGGED that each follower was sent in this term, on any connection.
    announced_logged: BTreeMap<Sid, i64>,
    last_proposed: i64,
    /// The last proposal for which the leader has counted its own acknowledgement.
    own_acked: i64,
    /// A proposal that is not durable in the leader's own log, and since when.
    unlogged: Option<(i64, u64)>,
    /// The identities of the last forwarded request.
    last_identities: Arc<[Id<'static>]>,
    outstanding: VecDeque<OutstandingProposal>,
    confirmations: Confirmations,
    observer_routes: ObserverRoutes,
    /// Set once the leader drains its proposals, after [`Input::Stop`](crate::Input::Stop) or to
    /// step down. Holds the deadline for the followers to catch up, and the next role.
    stopping: Option<(u64, NextRole)>,
    /// A requested transfer whose successor has yet to respond.
    pending_transfer: Option<PendingTransfer>,
    /// Set if the leader steps down to transfer leadership.
    successor: Option<(Successor, ElectionCause)>,
    /// Voters that have accepted a later epoch, with the times of the first and the latest attempt
    /// in their current series of connections.
    voters_ahead: BTreeMap<Sid, (u64, u64)>,
    /// Servers that were already reported for claiming an implausible epoch.
    implausible: BTreeSet<Sid>,
}

impl Leader {
    /// Starts discovery. The leader gives up unless a quorum connects within `connect_timeout_ms`.
    pub(crate) fn new(core: &mut PeerContext, vote: Vote, connect_timeout_ms: u64) -> Leader {
        let sid = core.params.sid;
        let position = match core.store.position() {
            // An uninitialised member can receive a history before its recovery ends. It has voted with that.
            -1 if core.recovery().is_some() && core.store.end() > 0 => core.store.end(),
            position => position,
        };
        core.out.push(Effect::Role(Role::Leading {
            epoch: core.store.current_epoch(),
            serving: false,
        }));
        info!(sid, "LEADING: waiting for a quorum of followers");
        let voters_only = QuorumTracker::new(&core.committed, None);
        let mut leader = Leader {
            vote,
            phase: Phase::Discovery,
            deadline: core.now + core.ticks(core.params.init_limit),
            connect_deadline: None,
            proposed_epoch: used_epoch(core) + 1,
            connecting: BTreeSet::from([sid]),
            // Discovery counts votes under the committed configuration only. The NEWLEADER tracker
            // is replaced when synchronisation starts, to include a proposed one.
            epoch_acks: voters_only.clone(),
            answered: BTreeSet::new(),
            newleader_acks: voters_only,
            state_summary: (core.store.current_epoch(), position),
            accepted_epoch_write: None,
            accepted: None,
            current_epoch_write: None,
            handlers: LearnerHandlers::new(core),
            has_waiting_learners: false,
            announced_logged: BTreeMap::new(),
            last_proposed: position,
            last_identities: Arc::new([]),
            own_acked: position,
            unlogged: None,
            outstanding: VecDeque::new(),
            confirmations: Confirmations::default(),
            observer_routes: ObserverRoutes::default(),
            stopping: None,
            pending_transfer: None,
            successor: None,
            voters_ahead: BTreeMap::new(),
            implausible: BTreeSet::new(),
        };
        if !leader.has_connected_quorum(core) && !core.model.has(JavaQuirk::WaitsForInitLimit) {
            leader.connect_deadline = Some(core.now + connect_timeout_ms);
        }
        if core.may_lead() {
            leader.try_choose_epoch(core);
        } else {
            core.leave(NextRole::Look, "another member has more complete data");
        }
        leader
    }

    /// Whether a quorum has acknowledged NEWLEADER.
    pub(crate) fn is_established(&self) -> bool {
        self.phase == Phase::Broadcast
    }

    fn try_choose_epoch(&mut self, core: &mut PeerContext) {
        let quorum = match without(PeerSafeguard::VotersOnly) {
            true => self.connecting.len() > core.committed.voters().len() / 2,
            false => core
                .committed
                .decides(&self.connecting, self.oracle_grantee(core)),
        };
        let counted = self.connecting.contains(&core.params.sid) && quorum;
        if self.phase != Phase::Discovery || !counted {
            return;
        }
        if self.proposed_epoch >= MAX_EPOCH {
            core.fatal("the epoch counter is exhausted".to_owned());
            return;
        }
        // The epoch now exceeds the `acceptedEpoch` of a quorum. Every established epoch was
        // accepted by a quorum that intersects this one, so the new epoch is higher than all of
        // them.
        self.phase = Phase::PersistingEpoch;
        self.accepted_epoch_write =
            Some(core.store.accept_epoch(self.proposed_epoch, &mut core.out));
        if without(PeerSafeguard::LeaderInfoAfterFlush) {
            self.persisted(core);
        }
    }

    /// Sends LEADERINFO to all waiting learners, provided that the epoch is durable. Otherwise this
    /// server could crash and choose the same epoch a second time.
    fn send_leader_info(&mut self, core: &mut PeerContext) {
        if let Some(accepted) = self.accepted {
            let supports = (core.announces_extensions, core.fast_failover);
            self.handlers.send_leader_info(
                accepted.get(),
                supports,
                core.announces_extensions,
                core,
            );
        }
    }

    /// Resumes whatever waited for a disk operation.
    pub(crate) fn persisted(&mut self, core: &mut PeerContext) {
        if self.phase == Phase::PersistingEpoch
            && let Some(pending) = &self.accepted_epoch_write
            && let Some(durable) = core
                .store
                .durable(pending, PeerSafeguard::LeaderInfoAfterFlush)
        {
            self.accepted = Some(durable);
            self.phase = Phase::AwaitingAckEpoch;
            self.deadline = core.now + core.ticks(core.params.init_limit);
            // The leader's own promise counts only now that it survives a crash.
            self.epoch_acks.add(core.params.sid);
            self.send_leader_info(core);
            // A leader that is a quorum by itself receives no ACKEPOCH to trigger this step.
            self.try_start_sync(core);
        }
        if self.phase == Phase::Synchronizing
            && let Some(pending) = &self.current_epoch_write
            && let Some(own) = core.store.durable(pending, PeerSafeguard::OwnAckAfterFlush)
        {
            self.count_own_newleader(own, core);
        }
        if self.phase == Phase::Broadcast {
            let logged = core.store.logged();
            if self.unlogged.is_some_and(|(zxid, _)| zxid <= logged) {
                let newest = self.last_proposed;
                self.unlogged = (logged < newest).then_some((newest, core.now));
            }
            self.count_own_acks(core);
        }
    }

    fn try_start_sync(&mut self, core: &mut PeerContext) {
        if self.phase != Phase::AwaitingAckEpoch
            || !self.epoch_acks.is_decided(self.oracle_grantee(core))
        {
            return;
        }
        let e = self.epoch();
        // A quorum has promised to reject older epochs, and none of its members has a newer
        // history. The leader's history therefore contains every committed transaction.
        self.phase = Phase::Synchronizing;
        self.deadline = core.now + core.ticks(core.params.init_limit);
        self.inherit_deadlines(core);
        // The first leader with reconfiguration enabled assigns a version to the static
        // configuration (ZOOKEEPER-1783), and to one that has outlived its history.
        if epoch(core.last_seen().version()) == 0 {
            let config = core.committed.with_version(make(e, 0));
            core.record_config(config);
        }
        // The tracker is created after the configuration is recorded, so the epoch needs a quorum
        // of both configurations.
        self.newleader_acks = core.tracker();
        self.current_epoch_write = Some(core.store.enter_epoch(e, &mut core.out));
        // These learners sent ACKEPOCH before the quorum was complete. Synchronising them earlier
        // could have truncated committed transactions.
        self.admit_learners(core);
    }

    /// Sends a learner the committed transactions that it is missing, NEWLEADER and the outstanding
    /// proposals, and starts forwarding to it. All of this happens in one step, so that no proposal
    /// is skipped or sent twice.
    fn synchronize(&mut self, conn: ConnId, position: i64, core: &mut PeerContext) {
        let epoch = self.epoch();
        self.send_deadlines(conn, core);
        if let Err(why) = self.handlers.start_sync(conn, position, epoch, core) {
            return self.reject(conn, why, core);
        }
        let handler = self.handlers.handler_mut(conn);
        let (sid, observer) = (handler.sid, handler.observer);
        // This synchronisation may truncate proposals that the learner acknowledged on an earlier
        // connection, so those acknowledgements no longer count.
        for entry in &mut self.outstanding {
            entry.tracker.remove(sid);
        }
        // Observers receive no proposals. Each transaction reaches them as INFORM at its commit.
        let forwarded = !observer && !without(PeerSafeguard::OutstandingForwarded);
        let mut after = match forwarded {
            true => core.store.applied(),
            false => i64::MAX,
        };
        while let Some(proposal) = core.store.history().next_after(after).cloned() {
            after = proposal.zxid;
            let handler = self.handlers.handler_mut(conn);
            handler.unacked.push_back((proposal.zxid, core.now));
            core.send_to_learner(conn, &proposal_packet(&proposal));
        }
        self.handlers.send_deferred_newleader(conn, epoch, core);
    }

    /// Counts the leader's own ACK of NEWLEADER, which requires its history and epoch to be
    /// durable.
    fn count_own_newleader(&mut self, own: Durable<i64>, core: &mut PeerContext) {
        assert_eq!(own.get(), self.epoch(), "the epoch that was entered");
        self.current_epoch_write = None;
        self.newleader_acks.add(core.params.sid);
        self.try_establish(core);
    }

    fn try_establish(&mut self, core: &mut PeerContext) {
        // As in Java, the leader needs its own acknowledgement even if the others form a quorum.
        let own = self.current_epoch_write.is_none();
        let quorum = self.newleader_acks.is_decided(self.oracle_grantee(core))
            || without(PeerSafeguard::HistoryNeedsQuorum);
        if self.phase != Phase::Synchronizing || !own || !quorum {
            return;
        }
        let e = self.epoch();
        self.phase = Phase::Broadcast;
        // Counter 0 identifies NEWLEADER, so the first transaction of the epoch gets counter 1.
        self.last_proposed = make(e, 0);
        core.store.clear_data_lost();
        core.elections.reports.needs_review = true;
        core.want_snapshot = false;
        if core.params.reconfig {
            // A configuration that was only proposed is part of the initial history, which is now
            // committed.
            let seen = core.last_seen().clone();
            let acked = self.newleader_acks.acked_in_newest();
            let designated = self.designated_leader(&seen, acked, core);
            if let Some(next) = core.activate(&seen, Some((designated, make(e, 0)))) {
                core.leave_for(
                    ElectionCause::Reconfiguration,
                    next,
                    "a reconfiguration designated another leader",
                );
                return;
            }
        }
        self.vote.epoch = e;
        core.elections
            .publish(PeerState::Leading, self.vote, core.now, &mut core.out);
        core.out.push(Effect::Role(Role::Leading {
            epoch: e,
            serving: true,
        }));
        info!(
            sid = core.params.sid,
            epoch = e,
            "LEADING: established, a quorum of followers is synchronised"
        );
        // Learners that acknowledged NEWLEADER ahead of the quorum have been waiting for this.
        self.admit_learners(core);
    }

    /// Sends UPTODATE, which allows the learner to serve clients. The leader must be established.
    fn send_up_to_date(&mut self, conn: ConnId, core: &mut PeerContext) {
        assert_eq!(self.phase, Phase::Broadcast, "UPTODATE needs a quorum");
        self.handlers.send_up_to_date(conn, core);
        let sid = self.handlers.handler_mut(conn).sid;
        core.out.push(Effect::LearnerJoined { conn, sid });
        self.repeat_round_for(conn, core);
        self.announce_logged(core);
    }

    /// Logs a transaction and sends it to the followers.
    pub(crate) fn propose(&mut self, proposal: Proposal, core: &mut PeerContext) {
        let zxid = proposal.zxid;
        // A proposal prepared under an earlier role may still arrive. Its zxid belongs to that
        // role's epoch and must not enter this history.
        if self.phase != Phase::Broadcast || epoch(zxid) != self.epoch() {
            debug!("ignored transaction 0x{zxid:x} of another term");
            return;
        }
        // The end of the history must stay fixed while the followers catch up with it.
        if self.stopping.is_some() {
            return;
        }
        // The driver assigns zxids. A gap or a repeat means that it has lost track of the history,
        // and followers would reject the proposal.
        if zxid != self.last_proposed + 1 {
            let why = format!("0x{zxid:x} proposed after 0x{:x}", self.last_proposed);
            core.fatal(why);
            return;
        }
        if counter(zxid) == core.last_counter {
            // The last counter value of an epoch is never assigned (ZOOKEEPER-1277).
            core.leave(NextRole::Look, "the zxids of this epoch are exhausted");
            return;
        }
        core.record_config_of(&proposal);
        if core.next_role.is_some() {
            return;
        }
        let config = core
            .proposed_config
            .clone()
            .filter(|seen| seen.version() == zxid && reconfig::is_reconfig(&proposal));
        self.last_proposed = zxid;
        // The tracker is created after the configuration is recorded. A reconfiguration, and every
        // proposal until its commit, thus needs a quorum of both configurations.
        let tracker = core.tracker();
        // Followers receive the proposal while the local write is still in flight. This is safe
        // because the leader counts itself only once that write is durable.
        let own = core.store.append(proposal.clone(), &mut core.out);
        self.unlogged.get_or_insert((zxid, core.now));
        core.review_if_first(zxid);
        self.outstanding.push_back(OutstandingProposal {
            zxid,
            tracker,
            own,
            config,
        });
        let now = core.now;
        let followers = self.handlers.iter_mut().filter_map(|(conn, handler)| {
            let is_recipient = handler.is_forwarding() && !handler.observer;
            is_recipient.then(|| {
                handler.unacked.push_back((zxid, now));
                conn
            })
        });
        core.send_to_learners(followers, &proposal_packet(&proposal));
        if without(PeerSafeguard::OwnAckAfterFlush) || without(PeerSafeguard::LoggedAfterFlush) {
            self.count_own_acks(core);
        }
    }

    /// Counts the leader's own acknowledgement for each proposal that is durable in its log.
    fn count_own_acks(&mut self, core: &mut PeerContext) {
        let counted = self.own_acked;
        let from = self
            .outstanding
            .partition_point(|entry| entry.zxid <= counted);
        for entry in self.outstanding.range_mut(from..) {
            let Some(durable) = core
                .store
                .durable(&entry.own, PeerSafeguard::OwnAckAfterFlush)
            else {
                // Appends complete in order, so no later proposal is durable either.
                break;
            };
            assert_eq!(durable.get(), entry.zxid, "the proof of this transaction");
            entry.tracker.add(core.params.sid);
            self.own_acked = entry.zxid;
        }
        self.try_commit(core);
    }

    fn count_ack(&mut self, sid: Sid, zxid: i64) {
        // An ACK that arrives after the commit finds no entry and is ignored.
        let first = self.outstanding.front().map_or(0, |entry| entry.zxid);
        // The outstanding zxids are consecutive.
        if let Ok(at) = usize::try_from(zxid.wrapping_sub(first))
            && let Some(entry) = self.outstanding.get_mut(at)
            && entry.zxid == zxid
        {
            entry.tracker.add(sid);
        }
    }

    fn count_acks_upto(&mut self, sid: Sid, zxid: i64) {
        for entry in self.outstanding.iter_mut().take_while(|it| it.zxid <= zxid) {
            entry.tracker.add(sid);
        }
    }

    /// Commits proposals in zxid order. A proposal with a quorum waits for all earlier ones.
    fn try_commit(&mut self, core: &mut PeerContext) {
        while core.next_role.is_none() && self.head_has_quorum(core) {
            let head = self
                .outstanding
                .pop_front()
                .expect("the queue is not empty");
            self.commit(head, core);
        }
        if self.has_waiting_learners {
            self.admit_learners(core);
        }
        // A committed reconfiguration can shrink the quorum of the round in flight.
        self.advance_rounds(core);
        self.announce_logged(core);
        self.advance_transfer(core);
        self.try_stop(core);
    }

    fn head_has_quorum(&self, core: &PeerContext) -> bool {
        let alone = self.oracle_grantee(core);
        let agreed = |entry: &OutstandingProposal| {
            entry.tracker.is_decided(alone) || without(PeerSafeguard::CommitNeedsQuorum)
        };
        self.outstanding.front().is_some_and(agreed)
    }

    fn commit(&mut self, head: OutstandingProposal, core: &mut PeerContext) {
        let zxid = head.zxid;
        assert_eq!(
            self.phase,
            Phase::Broadcast,
            "COMMIT needs an established epoch"
        );
        self.answer_before_commit(zxid, core);
        let designated = head.config.as_ref().map(|config| {
            let acked = head.tracker.acked_in_newest();
            self.designated_leader(config, acked, core)
        });
        // The quorum need not include the leader, so this may apply a transaction that is not yet
        // durable in the local log.
        let proposal = core.store.apply_next(&mut core.out);
        let proposal = proposal.expect("what is outstanding is in memory");
        assert_eq!(proposal.zxid, zxid, "commits are in order (I12)");
        let txn = || proposal.bytes.as_ref().into();
        let (commit, inform) = match designated {
            None => (
                LeaderPacket::Commit { zxid },
                LeaderPacket::Inform { zxid, txn: txn() },
            ),
            Some(designated_leader) => (
                LeaderPacket::CommitAndActivate {
                    zxid,
                    designated_leader,
                },
                LeaderPacket::InformAndActivate {
                    zxid,
                    designated_leader,
                    txn: txn(),
                },
            ),
        };
        for (observer, packet) in [(false, &commit), (true, &inform)] {
            let recipients = self.handlers.iter();
            let recipients =
                recipients.filter(|(_, one)| one.is_forwarding() && one.observer == observer);
            core.send_to_learners(recipients.map(|(conn, _)| conn), packet);
        }
        // SYNC goes out after the COMMIT on the same connection, so the learner applies the
        // transaction first.
        self.answer_confirmed(core);
        // Activation comes after the broadcast: it may end the role, which closes the connections.
        if let (Some(designated), Some(config)) = (designated, head.config)
            && let Some(next) = core.activate(&config, Some((designated, zxid)))
            && !without(PeerSafeguard::HandOverEnds)
        {
            // Leaving the role stops `try_commit`. Later proposals are for the new leader to
            // commit.
            core.leave_for(
                ElectionCause::Reconfiguration,
                next,
                format!("a reconfiguration designated server {designated} as the leader"),
            );
        }
    }

    /// Chooses the leader of a new configuration (`Leader.getDesignatedLeader`). That is this
    /// server if it remains a voter at the same addresses. Otherwise it is a voter that has
    /// acknowledged the longest prefix of the outstanding proposals.
    fn designated_leader(
        &self,
        config: &QuorumVerifier,
        acked: BTreeSet<Sid>,
        core: &PeerContext,
    ) -> Sid {
        let own = core.params.sid;
        if let (Some(new), Some(old)) = (config.member(own), core.committed.member(own))
            && reconfig::is_participant(new)
            && new.has_addresses_of(old)
        {
            return own;
        }
        let mut candidates: BTreeSet<Sid> = acked
            .into_iter()
            .filter(|&sid| sid != own && config.is_voter(sid))
            .collect();
        for entry in &self.outstanding {
            if candidates.len() <= 1 {
                break;
            }
            let kept: BTreeSet<Sid> = candidates
                .iter()
                .copied()
                .filter(|&sid| entry.tracker.contains(sid))
                .collect();
            if kept.is_empty() {
                break;
            }
            candidates = kept;
        }
        candidates.first().copied().unwrap_or(own)
    }

    /// Whether this server and the connected voters form a quorum.
    fn has_connected_quorum(&self, core: &PeerContext) -> bool {
        let known = self
            .handlers
            .values()
            .filter(|handler| handler.is_identified());
        let mut sids: BTreeSet<Sid> = known.map(|handler| handler.sid).collect();
        sids.insert(core.params.sid);
        let voters = sids.iter().filter(|sid| core.committed.is_voter(**sid));
        let voters: BTreeSet<Sid> = voters.copied().collect();
        core.committed.decides(&voters, self.oracle_grantee(core))
    }

    pub(crate) fn next_timeout(&self) -> u64 {
        let waiting = (self.phase != Phase::Broadcast).then_some(self.deadline);
        let connect = self
            .connect_deadline
            .filter(|_| self.phase != Phase::Broadcast);
        let transfer = self.pending_transfer.map(|pending| pending.deadline);
        [
            waiting,
            connect,
            transfer,
            self.stopping.map(|stopping| stopping.0),
        ]
        .into_iter()
        .flatten()
        .fold(self.handlers.next_half_tick(), u64::min)
    }

    pub(crate) fn tick(&mut self, core: &mut PeerContext) {
        if self.phase == Phase::Synchronizing {
            // The quorum may need a follower whose synchronisation outlasts `initLimit`.
            let is_awaited = |one: &&LearnerHandler| one.stage == Stage::Syncing && !one.observer;
            let followers = self.handlers.values().filter(is_awaited);
            self.deadline = followers
                .map(|one| one.last_progress + core.ticks(core.params.init_limit))
                .fold(self.deadline, u64::max);
        }
        if self.phase != Phase::Broadcast && core.now >= self.deadline {
            let why = format!("no quorum within initLimit ({:?})", self.phase);
            core.leave(NextRole::Look, why);
            return;
        }
        let connect_timed_out = self.connect_deadline.is_some_and(|at| core.now >= at);
        if self.phase != Phase::Broadcast && connect_timed_out {
            core.leave(NextRole::Look, "no quorum is connected");
            return;
        }
        self.advance_transfer(core);
        self.try_stop(core);
        if core.next_role.is_none() && self.handlers.half_tick(core) {
            self.half_tick(core);
        }
    }

    fn half_tick(&mut self, core: &mut PeerContext) {
        // Expire learners first, so that the quorum checks below do not count them.
        self.close_timed_out(core);
        self.recheck_quorums(core);
        self.require_possible_quorum(core);
        if self.has_waiting_learners {
            self.admit_learners(core);
        }
        if self.phase != Phase::Broadcast {
            // A learner that is ready waits for the slower ones only while it receives packets.
            if !core.model.has(JavaQuirk::SilentDuringSync) {
                self.handlers.ping(self.last_proposed, core);
            }
            return;
        }
        // A partitioned leader cannot commit, but it would keep serving stale reads.
        let quorum_lost = self.handlers.is_full_tick() && !self.has_synced_quorums(core);
        if quorum_lost && !without(PeerSafeguard::LonelyLeaderStops) {
            core.leave_for(
                ElectionCause::QuorumLost,
                NextRole::Look,
                "lost contact with a quorum of followers",
            );
            return;
        }
        self.disconnect_java_learners(core);
        // This corrects the clock of a follower that was paused.
        self.change_deadlines(Vec::new(), core);
        self.handlers.ping(self.last_proposed, core);
    }

    /// Returns this server's ID if it may decide alone. That takes the oracle's grant, and that no
    /// responsive voter receives its proposals (`QuorumOracleMaj.updateNeedOracle`).
    fn oracle_grantee(&self, core: &PeerContext) -> Option<Sid> {
        let voter = |one: &LearnerHandler| {
            one.is_forwarding()
                && core.committed.is_voter(one.sid)
                && self.handlers.is_responsive(one)
        };
        let alone = core.oracle_grant && !self.handlers.values().any(voter);
        alone.then_some(core.params.sid)
    }

    /// Retries every step that waits for a quorum. The oracle's answer may have changed, or the
    /// other voter may have timed out.
    pub(crate) fn recheck_quorums(&mut self, core: &mut PeerContext) {
        if core.oracle_grant {
            self.try_choose_epoch(core);
            self.try_start_sync(core);
            self.try_establish(core);
            self.try_commit(core);
        }
    }

    /// Whether the responsive followers form a quorum in both configurations. Java also counts an
    /// observer that a proposal makes a voter, although it acknowledges nothing.
    fn has_synced_quorums(&self, core: &PeerContext) -> bool {
        let mut tracker = core.tracker();
        tracker.add(core.params.sid);
        for handler in self.handlers.values() {
            if self.handlers.is_responsive(handler) && !handler.observer {
                tracker.add(handler.sid);
            }
        }
        tracker.is_decided(self.oracle_grantee(core))
    }

    /// Closes all learner connections.
    pub(crate) fn end(&mut self, core: &mut PeerContext) {
        self.handlers.close_all(core);
    }

    /// The new epoch. It may still rise during discovery.
    pub(crate) fn epoch(&self) -> i64 {
        self.accepted.map_or(self.proposed_epoch, Durable::get)
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = (ConnId, &LearnerHandler)> {
        self.handlers.iter()
    }

    pub(crate) fn last_proposed(&self) -> i64 {
        self.last_proposed
    }

    pub(crate) fn pending_syncs(&self) -> usize {
        self.confirmations.pending_syncs()
    }

    pub(crate) fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// This server and the followers that are up to date, except those that are stalled.
    pub(crate) fn synced_participants(&self, core: &PeerContext) -> BTreeSet<Sid> {
        let mut synced: BTreeSet<Sid> = self
            .handlers
            .values()
            .filter(|handler| handler.stage == Stage::UpToDate && !handler.observer)
            .map(|handler| handler.sid)
            .collect();
        synced.insert(core.params.sid);
        &synced - &self.stalled_voters(core).collect()
    }
}

/// The highest epoch that this server knows to be used.
///
/// A membership's version is a zxid, and can outlive its history: operators wipe or restore `version-2` alone. Later
/// reconfigurations take effect only if their zxids exceed it.
fn used_epoch(core: &PeerContext) -> i64 {
    let promised = core.promised_epoch(core.params.sid).max(core.yielded_epoch);
    match epoch(core.last_seen().version()) {
        of_membership if of_membership < MAX_EPOCH - MAX_EPOCHS_AHEAD => {
            promised.max(of_membership)
        }
        _ => promised,
    }
}

impl LearnerMaster for Leader {
    fn handlers(&mut self) -> &mut LearnerHandlers {
        &mut self.handlers
    }

    fn accepts_followers(&self) -> bool {
        true
    }

    fn on_learner_info(&mut self, conn: ConnId, accepted: i64, core: &mut PeerContext) {
        let sid = self.handlers.handler_mut(conn).sid;
        if self.has_connected_quorum(core) {
            self.connect_deadline = None;
        }
        if self.phase == Phase::Discovery {
            // Any learner may raise the epoch, but only voters count toward the quorum
            // (ZOOKEEPER-2959).
            if !without(PeerSafeguard::EpochAboveAll) {
                self.proposed_epoch = self.proposed_epoch.max(accepted + 1);
            }
            self.connecting.insert(sid);
            self.try_choose_epoch(core);
        }
        if self.phase == Phase::Broadcast {
            self.step_down_for_later_epoch(conn, accepted, core);
        }
        self.send_leader_info(core);
    }

    fn on_ack_epoch(
        &mut self,
        conn: ConnId,
        position: i64,
        current: Option<i32>,
        core: &mut PeerContext,
    ) {
        let sid = self.handlers.handler_mut(conn).sid;
        if self.phase > Phase::AwaitingAckEpoch {
            // A quorum has already confirmed the leader's history. Whatever a late learner has
            // beyond it was never committed and may be truncated.
            return self.admit_learners(core);
        }
        self.answered.insert(sid);
        // An ACKEPOCH without an epoch is not a promise. The learner accepted this epoch earlier,
        // possibly from another leader, so it does not count.
        if let Some(current) = current {
            // A learner with a newer history may hold committed transactions that this leader is
            // missing. Synchronising it would truncate them.
            let is_newer = (i64::from(current), position) > self.state_summary;
            if is_newer && !without(PeerSafeguard::PositionsCompared) {
                let why = format!(
                    "server {sid} has a newer history than this leader: epoch {current} and zxid 0x{position:x}, \
                     against epoch {} and zxid 0x{:x}",
                    self.state_summary.0, self.state_summary.1
                );
                self.reject(conn, why, core);
                return self.require_possible_quorum(core);
            }
            // A learner that may have lost data, or that requests a snapshot, proves nothing about
            // the history.
            if position != -1 {
                self.epoch_acks.add(sid);
            }
        }
        self.try_start_sync(core);
        self.require_possible_quorum(core);
    }

    fn on_ack(&mut self, conn: ConnId, zxid: i64, core: &mut PeerContext) {
        let newleader = make(self.epoch(), 0);
        let handler = self.handlers.handler_mut(conn);
        let sid = handler.sid;
        if handler.stage != Stage::Syncing {
            // An ACK with counter 0 is the reply to UPTODATE.
            if counter(zxid) != 0 {
                let queued = handler.unacked.len() as u64;
                if let Some(sent) = handler.unacked.front().filter(|sent| sent.0 == zxid) {
                    core.record_sample(LeaderMeasurement::Ack {
                        learner: sid,
                        queued,
                        ms: core.now - sent.1.min(core.now),
                    });
                }
                handler.acknowledged(zxid);
                self.count_ack(sid, zxid);
                self.try_commit(core);
            }
            return;
        }
        if zxid != newleader {
            // Learners of 3.9.0 and 3.9.1 may acknowledge proposals before NEWLEADER
            // (ZOOKEEPER-4685). Such an ACK counts only once the history before it is known to be
            // durable.
            if epoch(zxid) == epoch(newleader) {
                handler.early_ack = handler.early_ack.max(Some(zxid));
            }
            return;
        }
        // From a voter, this ACK means that the initial history and `currentEpoch` are durable.
        handler.stage = Stage::Synced;
        let early = handler.early_ack.take();
        handler.finish_sync(core);
        let handler = self.handlers.handler_mut(conn);
        if let Some(early) = early {
            handler.acknowledged(early);
            self.count_acks_upto(sid, early);
        }
        self.newleader_acks.add(sid);
        if self.phase == Phase::Broadcast {
            self.confirm_up_to_date(conn, core);
            // The early ACKs counted above may have completed the quorum of a proposal.
            self.try_commit(core);
        } else {
            self.try_establish(core);
        }
    }

    fn on_touch(&mut self, touch: Touch, core: &mut PeerContext) {
        core.out.push(Effect::Touched {
            session: touch.session_id,
            timeout_ms: touch.timeout_ms,
        });
    }

    fn on_ping_reply(&mut self, conn: ConnId, zxid: i64, core: &mut PeerContext) {
        self.count_round_reply(conn, zxid, core);
    }

    fn on_renewal(
        &mut self,
        conn: ConnId,
        observer: Option<Sid>,
        sessions: Vec<Touch>,
        core: &mut PeerContext,
    ) {
        // A master matches answers by position, so a revoked route gets one too.
        let origin = self.observer_routes.resolve(conn, observer);
        let (conn, sessions) = origin.map_or((conn, Vec::new()), |origin| (origin, sessions));
        core.out.push(Effect::RenewalRequested { conn, sessions });
    }

    fn on_revalidate(&mut self, conn: ConnId, touch: Touch, core: &mut PeerContext) {
        let origin = self.observer_routes.origin(conn);
        core.out.push(Effect::Revalidate {
            conn: origin.unwrap_or_else(|| ObserverRoutes::revoked(conn)),
            session: touch.session_id,
            timeout_ms: touch.timeout_ms,
        });
    }

    fn on_request(&mut self, conn: ConnId, request: ForwardedRequest<'_>, core: &mut PeerContext) {
        let conn = match self.observer_routes.origin(conn) {
            Some(origin) => origin,
            None if request.op == OpCode::Sync.code() => conn,
            // The observer may have sent this write again, through its new master.
            None => return,
        };
        core.out.push(Effect::Request {
            conn,
            request: to_forwarded(request, &mut self.last_identities),
        });
    }

    fn on_logged_request(&mut self, conn: ConnId, logged: i64, core: &mut PeerContext) {
        self.enable_conditional_commit(conn, logged, core);
    }

    fn on_observer_joined(&mut self, conn: ConnId, sid: Sid, core: &mut PeerContext) {
        self.observer_routes.join(conn, sid, core);
    }

    fn on_request_origin(&mut self, conn: ConnId, observer: Option<Sid>) {
        self.observer_routes.set_origin(conn, observer);
    }

    fn on_leadership_request(&mut self, conn: ConnId, core: &mut PeerContext) {
        self.transfer(Successor::Follower(conn), ElectionCause::Transfer, core);
    }

    fn on_learner_lost(&mut self, conn: ConnId, replaced: bool, core: &mut PeerContext) {
        // The learner's ACKs stay counted: the proposals remain in its log until it is synchronised
        // again.
        self.confirmations.forget(conn);
        self.observer_routes.forget(conn);
        let unreplaced = !replaced && self.phase != Phase::Broadcast;
        if unreplaced
            && !self.has_connected_quorum(core)
            && !core.model.has(JavaQuirk::WaitsForInitLimit)
        {
            // The learner may be gone for good. Wait one tick for it instead of all of `initLimit`.
            let at = core.now + core.params.tick_ms;
            self.connect_deadline.get_or_insert(at);
        }
        self.try_stop(core);
    }
}

fn proposal_packet(proposal: &Proposal) -> LeaderPacket<'_> {
    LeaderPacket::Proposal {
        zxid: proposal.zxid,
        txn: proposal.bytes.as_ref().into(),
    }
}
