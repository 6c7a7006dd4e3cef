//! The entry point of the crate: routes inputs to the current role and moves between roles.

mod exclusion;
mod extensions;
mod headroom;
mod join_failures;
mod monitor;
mod repair;
mod sessions;
mod status;
mod sync;
pub(crate) mod view;
mod yielding;

use std::collections::BTreeMap;
use std::sync::Arc;

use tracing::{debug, error, info};
use zooid_proto::ErrorCode;
use zooid_proto::members::Membership;
use zooid_proto::vote::PeerState;

use crate::boot::RecoveredPeerState;
use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::election::{Candidacy, ElectionEvent, Elections, Vote};
use crate::io::{ConnId, Effect, Input, Port, Role, Sid};
use crate::java::JavaQuirk;
use crate::leader::{self, Leader};
use crate::learner::Learner;
use crate::master::handlers::LearnerMaster;
use crate::membership::own_hosts::OwnHosts;
use crate::membership::quorum::QuorumVerifier;
use crate::membership::reconfig::{self, ReconfigRequest};
use crate::repair::{is_unlogged_proposal, reconcile};
use crate::status::LeaderMeasurement;
use crate::storage::store::Store;
use join_failures::JoinFailures;
use monitor::Monitor;
use repair::DataMonitor;
use view::JoinFailure;

/// The maximum number of quorum connections that wait for this server to learn its role. This
/// exceeds the number of learners in any realistic ensemble.
const MAX_PARKED: usize = 128;

/// The buffer limit of a parked connection. A learner sends only its first packet before it gets a
/// reply.
const MAX_PARKED_BYTES: usize = 4 << 10;

/// How long a connection stays parked, or one tick if that is longer. Parking only has to bridge
/// the gap between two servers' decisions in one election: Java has no socket open at that point,
/// and its learners retry for half a second. A longer timeout would delay a learner whose candidate
/// lost.
const PARK_TIMEOUT_MS: u64 = 1000;

/// How long a follower parks a connection. Its leader may have named it as the successor in a packet
/// that is still in flight.
const FOLLOWER_PARK_TIMEOUT_MS: u64 = 100;

/// The base delay before another election after a role that never served. It doubles with each
/// failure, up to one tick. Without it, a server that has accepted a later epoch than the leader's
/// would spin until the leader changes. Java's elections are slow enough to need no backoff.
const ELECTION_BACKOFF_MS: u64 = 25;

/// How long an elected leader waits for a quorum to connect, or one tick if that is longer. Its
/// voters either connect at once or have found another leader. The timeout doubles with each failed
/// role, up to `initLimit`, which is what Java always waits.
const QUORUM_CONNECT_TIMEOUT_MS: u64 = 2_000;

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a peer has one state")]
enum State {
    /// Waits for the previous role's disk operations and for the election backoff, then enters the
    /// next role.
    Draining(NextRole),
    Looking,
    Leading(Leader),
    Learning(Learner),
    /// Ignores all further input.
    Stopped,
}

/// A connection on the quorum port that arrived before this server knew its role.
#[derive(Debug)]
struct ParkedConnection {
    since: u64,
    bytes: Vec<u8>,
}

/// One server of an ensemble. [`io`](crate::io) lists its inputs and effects.
#[derive(Debug)]
pub struct Peer {
    core: PeerContext,
    state: State,
    role: Role,
    parked: BTreeMap<ConnId, ParkedConnection>,
    looking_since: u64,
    election_ms: Option<u64>,
    election_cause: ElectionCause,
    monitor: Monitor,
    data: DataMonitor,
    /// The number of consecutive roles that ended without serving.
    failures: u32,
    join_failures: JoinFailures,
    /// The earliest time for the next election.
    not_before: u64,
    /// Whether this server stays out of all elections. See [`exclusion`].
    has_withdrawn: bool,
}

impl Peer {
    /// Creates a peer at time `now` (ms) and starts an election. If the recovered state is
    /// inconsistent, the peer's only effect is [`Effect::Fatal`].
    pub fn new(mut boot: RecoveredPeerState, now: u64) -> Peer {
        let origin = std::mem::take(&mut boot.origin);
        let data = DataMonitor::new(&boot.params, &origin, now);
        let stored_epoch = boot.current_epoch;
        let provenance = (origin.provenance.as_ref()).map(|stored| reconcile(stored, &mut boot));
        let (committed, seen, error) = match configurations(&boot) {
            Ok((committed, seen)) => (committed, seen, None),
            Err(error) => (
                QuorumVerifier::new(Membership::default()),
                None,
                Some(error),
            ),
        };
        let is_unlogged = (provenance.as_ref().zip(seen.as_ref()))
            .is_some_and(|(known, it)| is_unlogged_proposal(it.version(), boot.last_zxid, known));
        let seen = seen.filter(|_| !is_unlogged);
        let (committed, seen) = (Arc::new(committed), seen.map(Arc::new));
        let elections = Elections::new(&boot.params, committed.clone(), seen.clone());
        let store = Store::new(&boot);
        let mut peer = Peer {
            core: PeerContext::new(boot.params, store, elections, committed, seen, now),
            state: State::Draining(NextRole::Look),
            role: Role::Looking,
            parked: BTreeMap::new(),
            looking_since: now,
            election_ms: None,
            election_cause: ElectionCause::Startup,
            monitor: Monitor::default(),
            data,
            failures: 0,
            join_failures: JoinFailures::default(),
            not_before: now,
            has_withdrawn: false,
        };
        let core = &mut peer.core;
        let own = (core.params.configured_line.as_ref()).or(core.committed.member(core.params.sid));
        core.own_hosts = OwnHosts::new(own, core.params.is_local);
        core.exits_if_displaced(&core.committed.clone());
        if is_unlogged {
            (core.store).next_config(core.committed.text(), &mut core.out);
        }
        core.restored_zxid = origin.is_unused_restore.then(|| core.store.end());
        if let Some(provenance) = provenance {
            core.repair.unused_detour = repair::unused_detour(&provenance, &boot.recent);
            core.store.provenance = provenance;
            core.repair.is_enabled = true;
            core.repair.has_hidden_data = origin.has_hidden_data;
            core.repair.tolerates_loss = core.params.skips_sync || core.params.oracle;
            core.fast_failover_since = core.fast_failover_since.max(stored_epoch + 1);
        }
        if let Some(Ok(stored)) = (origin.stored_membership.as_deref()).map(QuorumVerifier::parse)
            && core.committed.version() > 0
        {
            let _ = core.activate(&Arc::new(stored), None);
        }
        match error {
            Some(error) => peer.core.fatal(error),
            None => peer.log_transition(NextRole::Look),
        }
        peer.run_transitions();
        peer.enable_extensions();
        peer
    }

    /// Makes this peer behave like a Java server, for simulations.
    #[cfg(feature = "mutations")]
    pub fn imitate(&mut self, java: crate::java::JavaRelease) {
        self.core.model.java = Some(java);
        self.core.elections.imitate(self.core.model);
        self.configure_detection();
    }

    /// Makes this leader's epochs end at `counter` instead of 2^32 - 1, for simulations.
    #[cfg(feature = "mutations")]
    pub fn end_epochs_at(&mut self, counter: u32) {
        self.set_last_counter(counter);
    }

    /// Makes this leader's epochs end at `counter`.
    pub fn set_last_counter(&mut self, counter: u32) {
        self.core.last_counter = counter;
    }

    /// Handles one input at time `now` (ms, monotonic).
    pub fn handle(&mut self, input: Input<'_>, now: u64) {
        // Time never moves backwards here, so elapsed times can be computed by subtraction.
        self.core.now = self.core.now.max(now);
        if matches!(self.state, State::Stopped) {
            return;
        }
        self.dispatch(input);
        self.run_transitions();
    }

    /// Returns the measurements taken since the last call. Those beyond an internal limit are
    /// dropped.
    pub fn take_samples(&mut self) -> Vec<LeaderMeasurement> {
        std::mem::take(&mut self.core.samples)
    }

    /// The time (ms) by which the driver must deliver [`Input::Tick`].
    pub fn poll_timeout(&self) -> Option<u64> {
        if matches!(self.state, State::Stopped) {
            return None;
        }
        let role = match &self.state {
            State::Leading(leader) => Some(leader.next_timeout()),
            State::Learning(learner) => learner.next_timeout(&self.core),
            State::Draining(_) if self.has_withdrawn => None,
            // While a disk operation is in flight, its completion resumes the transition. A timer
            // that has already expired would make the driver spin.
            State::Draining(_) if self.core.store.may_vote() => Some(self.not_before),
            _ => None,
        };
        let parked = self.parked.values().map(|parked| parked.since).min();
        let parked = parked.map(|since| since + self.park_timeout_ms());
        let elections = self.core.elections.next_timeout();
        let hand_over = self.core.hand_over_deadline.or(self.core.yield_deadline);
        let detector = self.core.elections.detector.timing.next_timeout();
        let detector = detector.filter(|_| self.is_monitored());
        let timeouts = [
            role,
            parked,
            elections,
            hand_over,
            detector,
            self.review_timeout(),
        ];
        timeouts.into_iter().flatten().min()
    }

    fn dispatch(&mut self, input: Input<'_>) {
        let core = &mut self.core;
        match (input, &mut self.state) {
            (Input::Accepted { conn, port }, _) => self.accepted(conn, port),
            (Input::Dialed { conn }, state) => {
                if core.elections.owns(conn) {
                    let events = core.elections.dialed(conn, core.now, &mut core.out);
                    core.events.extend(events);
                } else if let State::Learning(learner) = state {
                    learner.dialed(conn, core);
                }
            }
            (Input::Received { conn, bytes }, _) => self.received(conn, bytes),
            (Input::Closed { conn }, state) => {
                match core.elections.closed(conn, core.now, &mut core.out) {
                    Some(events) => core.events.extend(events),
                    None => match state {
                        State::Leading(leader) => leader.closed(conn, core),
                        State::Learning(learner) => learner.closed(conn, core),
                        _ => {}
                    },
                }
                self.parked.remove(&conn);
            }
            (Input::Persisted { token }, state) => {
                // Record the completion in every state: the role that requested the write may have
                // ended, and the next one waits for it.
                core.store.persisted(token);
                self.monitor.on_persisted(core);
                match state {
                    State::Leading(leader) => leader.persisted(core),
                    State::Learning(learner) => learner.persisted(core),
                    _ => {}
                }
            }
            (Input::CannotTruncate { token }, state) => {
                core.store.cannot_truncate(token);
                core.on_data_discarded();
                if let State::Learning(learner) = state {
                    learner.persisted(core);
                }
            }
            (Input::LogStartsAt { zxid }, _) => core.store.purge_before(zxid),
            (Input::StateSize { nodes }, _) => core.state_nodes = nodes,
            (Input::Oracle { alone }, state) if core.params.oracle => {
                core.oracle_grant = alone;
                let events = core.elections.oracle(alone, core.now, &mut core.out);
                core.events.extend(events);
                if let State::Leading(leader) = state {
                    leader.recheck_quorums(core);
                }
            }
            (Input::Tick, _) => self.tick(),
            (Input::Stop, State::Leading(leader))
                if !core.model.has(JavaQuirk::StopsWithoutHandOver) =>
            {
                leader.stop(core)
            }
            (Input::Stop, _) => core.leave_for(
                ElectionCause::Shutdown,
                NextRole::Stop,
                "the server is shutting down",
            ),
            (Input::Propose(proposal), State::Leading(leader)) => leader.propose(proposal, core),
            (Input::LearnerSync { conn }, State::Leading(leader)) => {
                leader.learner_sync(conn, core);
            }
            (
                Input::Revalidated {
                    conn,
                    session,
                    valid,
                },
                State::Leading(leader),
            ) => leader.revalidated(conn, session, valid, core),
            (Input::Forward(request), State::Learning(learner)) => learner.forward(&request, core),
            (
                Input::AskRevalidation {
                    session,
                    timeout_ms,
                },
                State::Learning(learner),
            ) => learner.request_revalidation(session, timeout_ms, core),
            (
                Input::Touch {
                    session,
                    timeout_ms,
                },
                State::Learning(learner),
            ) => learner.touch(session, timeout_ms),
            // The input was meant for a role that has ended.
            (_, _) => {}
        }
    }

    #[inline(never)]
    fn accepted(&mut self, conn: ConnId, port: Port) {
        let core = &mut self.core;
        let may_lead_soon = match &self.state {
            State::Looking | State::Draining(_) => true,
            State::Learning(learner) => {
                learner.is_up_to_date()
                    && !learner.is_observing()
                    && core.elections.detector.sends_heartbeats(learner.leader())
            }
            State::Leading(_) | State::Stopped => false,
        };
        match (port, &mut self.state) {
            _ if self.has_withdrawn => core.out.close(conn),
            (Port::Election, State::Draining(NextRole::Stop)) => core.out.close(conn),
            (Port::Election, _) => core.elections.accepted(conn, core.now, &mut core.out),
            (Port::Quorum, State::Leading(leader)) => leader.accept(conn, core),
            // A learner may decide the election before its leader does. Parking the connection
            // spares it a retry.
            (Port::Quorum, _)
                if may_lead_soon && !core.model.has(JavaQuirk::QuorumPortOnlyWhileLeading) =>
            {
                if self.parked.len() >= MAX_PARKED {
                    // A learner identifies itself at once, so silent connections are evicted first.
                    // An evicted learner will retry.
                    let parked = self.parked.iter();
                    let oldest = parked.min_by_key(|(_, one)| (!one.bytes.is_empty(), one.since));
                    let oldest = oldest
                        .map(|(&conn, _)| conn)
                        .expect("at least one connection is parked");
                    self.parked.remove(&oldest);
                    core.reject(oldest, None, "too many connections wait for a leader");
                }
                let parked = ParkedConnection {
                    since: core.now,
                    bytes: Vec::new(),
                };
                self.parked.insert(conn, parked);
            }
            (Port::ObserverMaster, State::Learning(learner))
                if learner.is_observer_master(core) =>
            {
                learner.accept(conn, core);
            }
            // Java's quorum port is closed on a learner.
            (Port::Quorum, State::Learning(learner))
                if !core.model.has(JavaQuirk::QuorumPortOnlyWhileLeading) =>
            {
                core.reject(conn, None, not_leader_reason(learner));
            }
            (Port::Quorum | Port::ObserverMaster, _) => core.out.close(conn),
        }
    }

    fn received(&mut self, conn: ConnId, bytes: &[u8]) {
        let is_serving = self.is_serving();
        let core = &mut self.core;
        if core.elections.owns(conn) {
            core.elections.conflicts.serving_epoch = is_serving.then(|| core.store.current_epoch());
            let events = core
                .elections
                .received(conn, bytes, core.now, &mut core.out);
            core.events.extend(events);
            return;
        }
        if let Some(parked) = self.parked.get_mut(&conn) {
            if parked.bytes.len() + bytes.len() > MAX_PARKED_BYTES {
                self.parked.remove(&conn);
                core.reject(
                    conn,
                    None,
                    "it sent too much data before the handshake completed",
                );
            } else {
                parked.bytes.extend_from_slice(bytes);
            }
            return;
        }
        match &mut self.state {
            State::Leading(leader) => leader.received(conn, bytes, core),
            State::Learning(learner) => learner.received(conn, bytes, core),
            _ => {}
        }
    }

    #[inline(never)]
    fn tick(&mut self) {
        let core = &mut self.core;
        core.elections.reports.needs_review |= core.now >= self.data.next_review;
        let events = core.elections.tick(core.now, &mut core.out);
        core.events.extend(events);
        match &mut self.state {
            State::Leading(leader) => leader.tick(core),
            State::Learning(learner) => learner.tick(core),
            _ => {}
        }
        if core
            .hand_over_deadline
            .is_some_and(|until| core.now >= until)
        {
            core.leave(
                NextRole::Stop,
                "hand-over timed out: no quorum follows another leader",
            );
        }
        if core.yield_deadline.is_some_and(|until| core.now >= until) {
            self.abandon_yield();
        }
        let (now, timeout_ms) = (self.core.now, self.park_timeout_ms());
        let expired: Vec<ConnId> = self
            .parked
            .iter()
            .filter(|(_, parked)| now >= parked.since + timeout_ms)
            .map(|(&conn, _)| conn)
            .collect();
        for conn in expired {
            self.parked.remove(&conn);
            let why = match &self.state {
                State::Learning(learner) => not_leader_reason(learner),
                _ => "timed out waiting for a leader to be elected".to_owned(),
            };
            self.core.reject(conn, None, why);
        }
    }

    /// How long this server, if it is elected now, waits for a quorum to connect.
    fn connect_timeout_ms(&self) -> u64 {
        let core = &self.core;
        let timeout_ms =
            QUORUM_CONNECT_TIMEOUT_MS.max(core.params.tick_ms) << self.failures.min(10);
        timeout_ms.min(core.ticks(core.params.init_limit))
    }

    fn park_timeout_ms(&self) -> u64 {
        let timeout_ms = match self.state {
            State::Learning(_) => FOLLOWER_PARK_TIMEOUT_MS,
            _ => PARK_TIMEOUT_MS.max(self.core.params.tick_ms),
        };
        self.core.ticks(self.core.params.init_limit).min(timeout_ms)
    }

    /// Applies role changes and election events until none is pending.
    ///
    /// A role change comes first, so that no event is handled by a role that has already ended.
    fn run_transitions(&mut self) {
        loop {
            if let Some(next) = self.core.next_role.take() {
                self.leave(next);
            } else if self.core.elections.reports.needs_review {
                self.review_data();
            } else if self.must_withdraw() {
                self.withdraw();
            } else if let State::Draining(next) = self.state
                && self.core.store.may_vote()
                && (next != NextRole::Look
                    || self.core.now >= self.not_before && !self.has_withdrawn)
            {
                self.drained(next);
            } else if let Some(event) = self.core.events.pop_front() {
                self.on_election_event(event);
            } else if self.is_monitor_due() {
                self.run_monitor();
            } else {
                return;
            }
        }
    }

    #[inline(never)]
    fn leave(&mut self, next: NextRole) {
        self.record_role_end();
        self.core.is_operators_choice &= matches!(next, NextRole::Lead(_));
        self.core.elections.reports.needs_review = true;
        let cause = self.core.elections.pending_cause.take();
        let next = match &self.state {
            // A stopping leader can lose its followers before they have caught up. It then has no
            // successor to hand over to, and must not stand for election again.
            State::Leading(leader)
                if leader.is_stopping()
                    && self.core.hand_over_deadline.is_none()
                    && next != NextRole::Fail =>
            {
                NextRole::Stop
            }
            _ => next,
        };
        if next == NextRole::Look {
            self.yield_if_unreached();
        }
        match next {
            // Close the election connections before the learners notice the loss of their leader,
            // so that their election does not wait for this server's vote.
            NextRole::Stop => self.core.elections.stop(&mut self.core.out),
            _ => self.core.elections.suspend(),
        }
        match &mut self.state {
            State::Leading(leader) => leader.end(&mut self.core),
            State::Learning(learner) => learner.end(&mut self.core),
            State::Stopped => return,
            State::Looking | State::Draining(_) => {}
        }
        self.log_transition(next);
        self.monitor.on_role_change(&mut self.core);
        let served = match &self.state {
            State::Leading(leader) => Some(leader.phase() == leader::Phase::Broadcast),
            State::Learning(learner) => Some(learner.is_up_to_date()),
            _ => None,
        };
        if let Some(served) = served {
            // The first failure incurs no backoff, since another leader may be available at once.
            if served {
                self.failures = 0;
                self.join_failures.on_served();
                self.election_cause = cause.unwrap_or(ElectionCause::Other);
            }
            self.not_before = match self.failures {
                0 => self.core.now,
                n => {
                    self.core.now + (ELECTION_BACKOFF_MS << n.min(10)).min(self.core.params.tick_ms)
                }
            };
            self.failures += u32::from(!served);
            if next == NextRole::Look && !served {
                self.report_failure_to_follow();
            }
            let delay_ms = self.core.params.observer_election_delay_ms;
            if delay_ms > 0 && matches!(&self.state, State::Learning(it) if it.is_observing()) {
                self.not_before += self.core.observer_delay_ms(delay_ms);
            }
            self.looking_since = self.core.now;
            self.core.out.push(Effect::Role(Role::Looking));
        }
        if next == NextRole::Fail {
            // A fatal error does not wait for the disk, which may be the cause.
            self.state = State::Stopped;
            return;
        }
        if next == NextRole::Stop {
            self.core.hand_over_deadline = None;
        }
        let core = &mut self.core;
        if core.store.is_ahead_of_disk() && !core.is_observer() {
            // An observer without a log has become a voter. Its state must be durable before it
            // votes.
            while core.store.apply_next(&mut core.out).is_some() {}
            core.store.persist_state(&mut core.out);
        }
        self.state = State::Draining(next);
    }

    /// Logs why the current role ends. A role that follows without an election logs its own start,
    /// and the driver logs fatal errors.
    fn log_transition(&self, next: NextRole) {
        let core = &self.core;
        let what = match next {
            NextRole::Look => "LOOKING",
            NextRole::Stop if core.hand_over_deadline.is_some() => "leadership hand-over finished",
            // The driver that requested the stop logs it.
            NextRole::Stop | NextRole::Lead(_) | NextRole::Follow(_) | NextRole::Fail => return,
        };
        info!(
            sid = core.params.sid,
            zxid = format_args!("0x{:x}", core.store.end()),
            epoch = core.store.current_epoch(),
            "{what}: {}",
            core.leave_reason
        );
    }

    /// Logs an error if this learner keeps losing its leader before it can serve.
    fn report_failure_to_follow(&mut self) {
        let core = &self.core;
        if let State::Learning(learner) = &self.state
            && let Some(attempts) = self.join_failures.on_failure(
                JoinFailure {
                    leader: learner.leader(),
                    cause: core.leave_reason.clone(),
                    is_epoch_ahead: learner.has_rejected_epoch(),
                },
                core.now,
                core.ticks(core.params.sync_limit),
            )
        {
            error!(
                sid = core.params.sid,
                leader = learner.leader(),
                attempts,
                cause = core.leave_reason,
                "cannot follow the leader, retrying: check its log, and that both servers have the same settings"
            );
        }
    }

    /// Enters the next role once no disk operation of the previous one is in flight
    /// (ZOOKEEPER-4712, ZOOKEEPER-4541).
    ///
    /// The whole log counts as history from here on, committed or not. It is applied first, so that
    /// the state, the log and the vote are at the same position (ZOOKEEPER-2845).
    #[inline(never)]
    fn drained(&mut self, next: NextRole) {
        let core = &mut self.core;
        while core.store.apply_next(&mut core.out).is_some() {}
        if core.store.is_ahead_of_disk() && core.is_voter_or_proposed() {
            // A proposed configuration makes this observer a voter, so its state must be durable
            // first. The write could not start earlier: the synchronisation may have ended at any
            // point, and a leader's snapshot that was still being installed replaces the state.
            core.store.persist_state(&mut core.out);
            self.state = State::Draining(next);
            return;
        }
        // The vote must carry a report of the same position.
        self.review_data();
        let core = &mut self.core;
        if core.next_role.is_some() {
            return;
        }
        self.state = State::Looking;
        match next {
            NextRole::Look => self.start_election(),
            // A reconfiguration designated this server, but it is shutting down.
            NextRole::Lead(_) if core.hand_over_deadline.is_some() => self.start_election(),
            NextRole::Lead(vote) => self.become_role(PeerState::Leading, vote, true),
            NextRole::Follow(vote) => {
                let state = if core.is_observer() {
                    PeerState::Observing
                } else {
                    PeerState::Following
                };
                self.become_role(state, vote, true);
            }
            NextRole::Stop => {
                for conn in std::mem::take(&mut self.parked).into_keys() {
                    core.out.close(conn);
                }
                let effect = core.exit_error.take().map(Effect::Fatal);
                core.out.push(effect.unwrap_or(Effect::Stopped));
                self.state = State::Stopped;
            }
            NextRole::Fail => self.state = State::Stopped,
        }
    }

    fn start_election(&mut self) {
        let core = &mut self.core;
        let position = core.data_position();
        let candidacy = Candidacy {
            zxid: if core.abstains() { -1 } else { position.zxid },
            current_epoch: position.epoch,
            observer: core.is_observer(),
        };
        // Events from before this election refer to a round that is over.
        core.events.clear();
        let events = core.elections.start(candidacy, core.now, &mut core.out);
        core.events.extend(events);
    }

    #[inline(never)]
    fn on_election_event(&mut self, event: ElectionEvent) {
        match event {
            ElectionEvent::Decided { state, vote } => {
                // A decision that was queued before the state changed is stale.
                if matches!(self.state, State::Looking) {
                    self.become_role(state, vote, false);
                }
            }
            // A server that has a role learns of new configurations through the broadcast.
            ElectionEvent::NewerConfig(_) if !matches!(self.state, State::Looking) => {}
            ElectionEvent::NewerConfig(text) | ElectionEvent::LeftBehind(text) => {
                match QuorumVerifier::parse(&text) {
                    Ok(config) if !self.core.params.reconfig => {
                        if !self.core.exits_if_displaced(&config) {
                            self.core.exit_if_left_behind(&config);
                        }
                    }
                    Ok(config) => {
                        // The election restarts whether or not the leader or the role changes.
                        let _ = self.core.activate(&Arc::new(config), None);
                        self.core
                            .leave(NextRole::Look, "another member has a newer membership");
                    }
                    Err(error) => debug!("ignored a configuration: {error}"),
                }
            }
            // The supporters are short of a quorum, so waiting for them until `initLimit` is
            // pointless (ZOOKEEPER-3109).
            ElectionEvent::SupporterLooking { sid } => {
                debug!("server {sid} is looking again");
                if let State::Leading(leader) = &self.state
                    && !leader.is_established()
                    && !self.core.model.has(JavaQuirk::WaitsForInitLimit)
                {
                    let why = "the servers that voted for this leader have started a new election";
                    self.core.leave(NextRole::Look, why);
                }
            }
            // An up-to-date learner has an established leader, and only its connection decides when
            // that leader is lost.
            ElectionEvent::LeaderLooking { to } => {
                if let State::Learning(learner) = &self.state
                    && !learner.is_up_to_date()
                {
                    let why = format!(
                        "the elected leader, server {}, has started a new election",
                        learner.leader()
                    );
                    self.core
                        .leave(to.map_or(NextRole::Look, NextRole::Follow), why);
                }
            }
            // Only a shutdown sets this deadline. A server that has yielded keeps running.
            ElectionEvent::HandOverDone if self.core.hand_over_deadline.is_none() => {
                self.abandon_yield();
            }
            ElectionEvent::HandOverDone => {
                let why = match self.state {
                    State::Looking => "no other voter is reachable",
                    _ => "a quorum follows another leader",
                };
                self.core.leave(NextRole::Stop, why);
            }
        }
    }

    fn become_role(&mut self, state: PeerState, vote: Vote, publish: bool) {
        let connect_timeout_ms = self.connect_timeout_ms();
        let core = &mut self.core;
        self.monitor.on_role_change(core);
        core.elections.reports.needs_review = true;
        if publish {
            core.elections.publish(state, vote, core.now, &mut core.out);
            info!(
                sid = core.params.sid,
                leader = vote.leader,
                "server {} {} without an election: {}",
                vote.leader,
                match core.hand_over_deadline {
                    Some(_) => "takes over as leader",
                    None => "leads",
                },
                core.leave_reason
            );
        } else {
            let took = core.now - self.looking_since;
            self.election_ms = Some(took);
            info!(
                sid = core.params.sid,
                leader = vote.leader,
                zxid = format_args!("0x{:x}", vote.zxid),
                epoch = vote.epoch,
                round = vote.round,
                ms = took,
                "elected server {}: {}",
                vote.leader,
                core.elections.reason()
            );
        }
        let parked = std::mem::take(&mut self.parked);
        if state == PeerState::Leading {
            let mut leader = Leader::new(core, vote, connect_timeout_ms);
            for (conn, parked) in parked {
                leader.accept(conn, core);
                // Replay the first packet, which arrived while the connection was parked.
                leader.received(conn, &parked.bytes, core);
            }
            self.state = State::Leading(leader);
        } else {
            for conn in parked.into_keys() {
                core.out.close(conn);
            }
            self.state = State::Learning(Learner::new(core, vote));
        }
    }

    /// Enables reconfiguration at run time. A static configuration keeps version 0 until the next
    /// reconfiguration or election.
    pub fn enable_reconfig(&mut self) {
        self.core.params.reconfig = true;
        self.core.elections.enable_reconfig();
    }

    /// Validates a reconfiguration request, and returns the text of the configuration for the
    /// transaction `zxid`. The caller must have checked that the client may write
    /// `/zookeeper/config`.
    ///
    /// # Errors
    /// Returns the error code that Java's `PrepRequestProcessor` would.
    pub fn reconfigure(
        &self,
        request: &ReconfigRequest<'_>,
        zxid: i64,
    ) -> Result<String, ErrorCode> {
        if !self.core.params.reconfig {
            return Err(ErrorCode::ReconfigDisabled);
        }
        let State::Leading(leader) = &self.state else {
            return Err(ErrorCode::SystemError);
        };
        let config = reconfig::check(
            request,
            &self.core.committed,
            self.core.proposed_config.as_deref(),
            self.core.params.standalone_enabled,
            &leader.synced_participants(&self.core),
            zxid,
        )?;
        Ok(config.text())
    }

    /// The text of the committed configuration, including its version.
    pub fn config(&self) -> String {
        self.core.committed.text()
    }

    /// The handshake that starts each outgoing election connection. A driver that needs to send
    /// more after it may send the handshake itself and drop the peer's copy.
    pub fn hello(&self) -> &[u8] {
        self.core.elections.hello()
    }

    /// Whether an election connection to `sid` is up, regardless of which side opened it.
    pub fn is_connected(&self, sid: Sid) -> bool {
        self.core.elections.is_connected(sid)
    }
}

fn not_leader_reason(learner: &Learner) -> String {
    format!(
        "this server is not the leader, it follows {}",
        learner.leader()
    )
}

/// Validates the recovered epochs and parses the committed and the proposed configuration.
fn configurations(
    boot: &RecoveredPeerState,
) -> Result<(QuorumVerifier, Option<QuorumVerifier>), String> {
    let parse = |which, text: &str| {
        QuorumVerifier::parse(text).map_err(|error| format!("the {which} configuration: {error}"))
    };
    let (accepted, current) = (boot.accepted_epoch, boot.current_epoch);
    if accepted < current {
        return Err(format!(
            "acceptedEpoch {accepted} is below currentEpoch {current}: one of the two files was lost or belongs \
             to another server; restore both from one backup, or remove this server's data so that it \
             resynchronises from the leader"
        ));
    }
    let committed = parse("committed", &boot.config)?;
    let next = boot.next_config.as_deref().filter(|_| boot.params.reconfig);
    let next = next.map(|text| parse("next", text)).transpose()?;
    // A proposed configuration that is not newer than the committed one is obsolete.
    let next = next.filter(|next| next.version() > committed.version());
    Ok((committed, next))
}
