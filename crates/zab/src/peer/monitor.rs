//! Acts on the failure detector's evidence: pre-vote, check-quorum, hand-over and isolation.

use std::collections::BTreeMap;

use tracing::{info, warn};

use super::view::voter_bits;
use super::{Peer, State};
use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::detector::{DiskMonitor, Report, Standing};
use crate::io::Sid;
use crate::leader::Leader;
use crate::learner::Learner;
use crate::mutations::{DetectorSafeguard, PeerSafeguard, without};

/// A member is isolated after this many suspicion timeouts.
const ISOLATION_TIMEOUTS: u64 = 2;

/// After this silence of the leader or its quorum, time no longer counts against session deadlines.
const MAX_SERVING_SILENCE_MS: u64 = 250;

/// A suspicion was false if contact returns within this many timeouts after the role has ended.
const FALSE_SUSPICION_TIMEOUTS: u64 = 4;

/// A leader hands over to a better connected follower after this many timeouts. When a partition
/// heals, the connections do not all return at once, and that must not cause a hand-over.
const CHAIN_TIMEOUTS: u64 = 8;

/// The minimum time between two hand-overs of this member for a partial partition.
const CHAIN_HAND_OVER_INTERVAL_MS: u64 = 60_000;

/// A leader's disk is slow if it takes `MIN_SLOW_DISK_MS`, and `SLOW_DISK_FACTOR` times as long as
/// those of a quorum, for `SLOW_DISK_DURATION_MS`.
const MIN_SLOW_DISK_MS: u64 = 250;
const SLOW_DISK_FACTOR: u64 = 10;
const SLOW_DISK_DURATION_MS: u64 = 60_000;

/// The minimum time between two hand-overs of this member for a disk that is slow, but not stalled.
const DISK_HAND_OVER_INTERVAL_MS: u64 = 600_000;

/// A leader hands over to a follower with a higher priority that has been healthy and caught up for this long.
const PRIORITY_DELAY_MS: u64 = 30_000;

/// A follower with a still higher priority is awaited if it lacks no more than this. Followers do not join all at once.
const PRIORITY_GRACE_MS: u64 = 2_000;

/// The minimum time between two hand-overs of this member for a priority. The preferred member may fail whenever
/// it leads.
const PRIORITY_HAND_OVER_INTERVAL_MS: u64 = 600_000;

/// Measures for how long a condition has held without interruption.
#[derive(Debug, Default)]
struct Condition {
    since: Option<u64>,
}

impl Condition {
    fn has_lasted(&mut self, holds: bool, now: u64, duration_ms: u64) -> bool {
        self.since = holds.then(|| self.since.unwrap_or(now));
        self.since.is_some_and(|since| now >= since + duration_ms)
    }
}

/// The conditions that a leader watches during one role.
#[derive(Debug, Default)]
struct LeaderConditions {
    quorum_lost: Condition,
    outreached: Condition,
    slow_disk: Condition,
    /// Since when each follower with a higher priority has been able to take over.
    preferred_since: BTreeMap<Sid, u64>,
}

/// The state of the rules in this module. Its times use the detector's clock.
#[derive(Debug, Default)]
pub(super) struct Monitor {
    disk: DiskMonitor,
    leading: LeaderConditions,
    /// Holds while others serve and this member does not.
    excluded: Condition,
    /// The leader, possibly this server, that suspicion has deposed, and until when renewed contact
    /// proves that suspicion false.
    deposed: Option<(Sid, u64)>,
    next_chain_hand_over: u64,
    next_disk_hand_over: u64,
    next_priority_hand_over: u64,
    serving: Condition,
    was_serving: bool,
    /// Stays set until the member serves again.
    pub(super) is_isolated: bool,
    /// If suspicion ended the last serving role, when `syncLimit` would have, in the driver's time.
    pub(super) sync_deadline: Option<u64>,
}

impl Peer {
    #[inline]
    pub(super) fn is_monitor_due(&self) -> bool {
        let detector = &self.core.elections.detector;
        let has_changed = detector.is_enabled() && self.is_serving() != self.monitor.was_serving;
        (has_changed || detector.needs_update(self.core.now)) && self.is_monitored()
    }

    /// A server that is about to exit, or has withdrawn, has closed its election connections.
    pub(super) fn is_monitored(&self) -> bool {
        !self.has_withdrawn
            && !matches!(self.state, State::Stopped | State::Draining(NextRole::Stop))
    }

    pub(super) fn is_serving(&self) -> bool {
        match &self.state {
            State::Leading(leader) => leader.is_established(),
            State::Learning(learner) => learner.is_up_to_date(),
            _ => false,
        }
    }

    /// Updates the detector, applies the rules of the current role, and sends heartbeats.
    pub(super) fn run_monitor(&mut self) {
        let is_serving = self.is_serving();
        self.collect_evidence(is_serving);
        let (core, monitor) = (&mut self.core, &mut self.monitor);
        monitor.check_false_suspicion(core);
        let leader = match &mut self.state {
            State::Leading(leader) => monitor.watch_leader(leader, core),
            State::Learning(learner) => monitor.watch_learner(learner, core),
            _ => None,
        };
        if is_serving && core.next_role.is_some() {
            // A leader whose followers have disconnected does not wait for `syncLimit`.
            let contact = match &self.state {
                State::Leading(leader) => leader.quorum_contact_ms(core),
                State::Learning(learner) => learner.last_received(),
                _ => None,
            };
            monitor.sync_deadline = contact.map(|at| at + core.ticks(core.params.sync_limit));
        }
        let detector = &core.elections.detector;
        let now = detector.timing.now();
        if !is_serving {
            let has_master = matches!(&self.state, State::Learning(learner)
                if !detector.is_silent_for(learner.master(), ISOLATION_TIMEOUTS));
            monitor.watch_outage(has_master, core);
        }
        if let Some(deadlines) = &mut core.deadlines {
            // A busy member renews no session.
            let is_heard =
                |sid| detector.silence_ms(sid) < MAX_SERVING_SILENCE_MS && !detector.is_busy(sid);
            let has_contact = match leader.filter(|_| is_serving) {
                Some(sid) if sid == core.params.sid => core.elections.is_quorum(is_heard),
                leader => leader.is_some_and(is_heard),
            };
            deadlines.advance(core.now, has_contact);
        }
        let report = Report {
            voters: voter_bits(&self.state, core),
            standing: Standing {
                leader,
                epoch: core.store.current_epoch(),
                serving: is_serving && leader.is_some(),
                reaches_quorum: core.elections.reaches_quorum(1),
            },
            reach: core.elections.reach(),
            leader_silence_ms: leader.map_or(0, |sid| detector.silence_ms(sid)),
            disk_ms: monitor.disk.latency_ms(now),
            backlog_full: monitor.disk.is_backlog_full(&core.store),
            priority: core.priority,
        };
        core.elections
            .send_heartbeats(report, core.now, &mut core.out);
    }

    fn collect_evidence(&mut self, is_serving: bool) {
        let (core, monitor) = (&mut self.core, &mut self.monitor);
        let detector = &mut core.elections.detector;
        detector.timing.advance(core.now);
        let mut is_synchronizing = !is_serving;
        match &self.state {
            State::Leading(leader) => {
                is_synchronizing |= leader.is_synchronizing_learner();
                for (_, handler) in leader.learners().filter(|(_, it)| it.is_identified()) {
                    detector.on_quorum_traffic(handler.sid, handler.last_received);
                }
            }
            State::Learning(learner) => {
                if let Some(at) = learner.last_received() {
                    detector.on_quorum_traffic(learner.master(), at);
                }
            }
            _ => {}
        }
        // The synchronisation may have caused the pause, and would then do so on every attempt.
        if detector.timing.take_overslept()
            && is_synchronizing
            && DetectorSafeguard::SyncBackoff.applies()
        {
            detector.timing.back_off();
        }
        // Heartbeats that the synchronisation held up may still arrive, so the timeout must not
        // shrink at once.
        let (now, duration_ms) = (
            detector.timing.now(),
            ISOLATION_TIMEOUTS * detector.own_timeout_ms(),
        );
        if monitor.serving.has_lasted(is_serving, now, duration_ms) {
            detector.timing.on_serving();
        }
        if is_serving && !monitor.was_serving {
            (monitor.is_isolated, monitor.excluded) = (false, Condition::default());
            monitor.sync_deadline = None;
        }
        monitor.was_serving = is_serving;
        monitor.disk.sample(&core.store, now);
        let events = core
            .elections
            .update_detector(core.params.sid, core.now, &mut core.out);
        core.events.extend(events);
    }
}

impl Monitor {
    pub(super) fn on_role_change(&mut self, core: &mut PeerContext) {
        self.leading = LeaderConditions::default();
        self.was_serving = false;
        core.elections.detector.request_update();
    }

    pub(super) fn on_persisted(&mut self, core: &mut PeerContext) {
        let detector = &mut core.elections.detector;
        if detector.is_enabled() {
            detector.timing.advance(core.now);
            self.disk.on_persisted(&core.store, detector.timing.now());
        }
    }

    /// Applies a leader's rules. Returns this server's ID while it has a quorum.
    fn watch_leader(&mut self, leader: &mut Leader, core: &mut PeerContext) -> Option<Sid> {
        let (own, elections) = (core.params.sid, &core.elections);
        if !elections.sends_heartbeats() {
            return Some(own);
        }
        let (now, timeout_ms) = (
            elections.detector.timing.now(),
            elections.suspicion_timeout_ms(),
        );
        let is_lost = !leader.has_live_quorum(core);
        let has_timed_out = self
            .leading
            .quorum_lost
            .has_lasted(is_lost, now, timeout_ms);
        let is_later = |it: &Standing| it.serving && it.epoch > leader.epoch();
        let is_replaced = is_lost
            && elections
                .voter_reports()
                .any(|(_, it)| is_later(&it.standing));
        let may_step_down =
            DetectorSafeguard::CheckQuorum.applies() && !without(PeerSafeguard::LonelyLeaderStops);
        if (has_timed_out || is_replaced) && may_step_down {
            if !elections.reaches_quorum(1) {
                self.depose(own, leader.is_established(), core);
            }
            let why = "lost contact with a quorum of followers";
            core.leave_for(ElectionCause::QuorumLost, NextRole::Look, why);
            return None;
        }
        if elections.detector.is_heartbeat_due() && DetectorSafeguard::QuorumLinkProbe.applies() {
            leader.probe_late_learners(core);
        }
        if leader.is_established() {
            self.check_connectivity(leader, core);
            self.check_disk(leader, core);
            self.check_priority(leader, core);
        }
        (!is_lost).then_some(own)
    }

    /// Hands over if a follower reaches more voters than the leader does.
    fn check_connectivity(&mut self, leader: &mut Leader, core: &mut PeerContext) {
        let elections = &core.elections;
        let (now, reach) = (elections.detector.timing.now(), elections.reach());
        let is_better = |report: &Report| report.reach > reach;
        let holds = elections
            .voter_reports()
            .any(|(_, report)| is_better(report));
        let duration_ms = CHAIN_TIMEOUTS * elections.suspicion_timeout_ms();
        if self.leading.outreached.has_lasted(holds, now, duration_ms)
            && now >= self.next_chain_hand_over
            && DetectorSafeguard::ChainHandOver.applies()
            && let Some(successor) =
                leader.hand_over(ElectionCause::PartialPartition, is_better, core)
        {
            self.next_chain_hand_over = now + CHAIN_HAND_OVER_INTERVAL_MS;
            warn!(
                sid = core.params.sid,
                successor, "handing over leadership to a member that reaches more voters"
            );
        }
    }

    /// Hands over if the leader's disk is stalled or slow, and those of a quorum are not.
    fn check_disk(&mut self, leader: &mut Leader, core: &mut PeerContext) {
        let elections = &core.elections;
        let now = elections.detector.timing.now();
        let (disk_ms, busy_ms) = (self.disk.latency_ms(now), self.disk.busy_ms(now));
        let is_faster = |report: &Report| report.disk_ms * SLOW_DISK_FACTOR <= disk_ms;
        let is_healthy = |sid| {
            let report = elections.detector.report(sid);
            report.is_some_and(|report| report.standing.serving && is_faster(report))
        };
        let is_slow = disk_ms >= MIN_SLOW_DISK_MS && elections.is_quorum(is_healthy);
        let has_lasted = self
            .leading
            .slow_disk
            .has_lasted(is_slow, now, SLOW_DISK_DURATION_MS);
        let is_stalled =
            busy_ms >= core.ticks(core.params.sync_limit) || self.disk.is_backlog_full(&core.store);
        // The followers commit without this leader, which keeps each write in memory. That justifies even an election.
        let can_continue = |sid| {
            is_healthy(sid)
                || elections.detector.lacks_heartbeats(sid) && leader.keeps_up(sid, core)
        };
        let must_leave =
            is_stalled && disk_ms >= MIN_SLOW_DISK_MS && elections.is_quorum(can_continue);
        let may_leave = has_lasted && now >= self.next_disk_hand_over;
        if !(must_leave || may_leave) || !DetectorSafeguard::DiskHandOver.applies() {
            return;
        }
        let successor = leader.hand_over(ElectionCause::SlowDisk, is_faster, core);
        if successor.is_some()
            || must_leave && leader.yield_to_election(ElectionCause::SlowDisk, core)
        {
            self.next_disk_hand_over = now + DISK_HAND_OVER_INTERVAL_MS;
            warn!(
                sid = core.params.sid,
                successor, disk_ms, "handing over leadership because the disk is slow or full"
            );
        }
    }

    /// Hands over to a follower with a higher priority, unless an operator has chosen this leader.
    fn check_priority(&mut self, leader: &mut Leader, core: &mut PeerContext) {
        let (now, reach) = (core.elections.detector.timing.now(), core.elections.reach());
        // The other two rules must not move the leadership back.
        let is_suitable =
            |it: &Report| it.standing.serving && it.disk_ms < MIN_SLOW_DISK_MS && !it.backlog_full;
        // This is no part of the 30 s: the leader may hear a returning member a heartbeat earlier than its followers.
        let is_connected = |sid| {
            let report = core.elections.detector.report(sid);
            report.is_some_and(|it| it.reach >= reach)
        };
        let preferred = leader.preferred_successors(is_suitable, core);
        let since = &mut self.leading.preferred_since;
        *since = (preferred.iter())
            .map(|(sid, _)| (*sid, since.get(sid).copied().unwrap_or(now)))
            .collect();
        let remaining_ms = |sid| (since[&sid] + PRIORITY_DELAY_MS).saturating_sub(now);
        let best = (preferred.into_iter())
            .find(|&(sid, _)| remaining_ms(sid) <= PRIORITY_GRACE_MS && is_connected(sid));
        if let Some((successor, conn)) = best
            && remaining_ms(successor) == 0
            && now >= self.next_priority_hand_over
            && !core.is_operators_choice
        {
            self.next_priority_hand_over = now + PRIORITY_HAND_OVER_INTERVAL_MS;
            info!(
                sid = core.params.sid,
                successor, "handing over leadership to a member with a higher leaderPriority"
            );
            leader.begin_transfer(conn, false, ElectionCause::Priority, core);
        }
    }

    /// Applies a learner's rules. Returns its leader unless it suspects its master.
    fn watch_learner(&mut self, learner: &mut Learner, core: &mut PeerContext) -> Option<Sid> {
        let (leader, master) = (learner.leader(), learner.master());
        let (own, elections) = (core.params.sid, &core.elections);
        let standing = |sid| elections.detector.report(sid).map(|report| report.standing);
        // An observer can miss that its candidate has lost, and would dial it until the timeout.
        let follows_another = |it: Standing| {
            it.serving && it.leader != Some(leader) && it.epoch > core.store.current_epoch()
        };
        if learner.is_observing()
            && core.params.observer_master_port == 0
            && standing(leader).is_some_and(follows_another)
        {
            let why = format!("server {leader} follows another leader");
            core.leave_for(ElectionCause::LeaderDisconnected, NextRole::Look, why);
            return None;
        }
        if core.hand_over_deadline.is_some() && elections.sends_heartbeats() {
            let follows =
                |sid| standing(sid).is_some_and(|it| it.serving && it.leader == Some(leader));
            let is_running = |sid| sid != own && !elections.is_down(sid);
            let why = if learner.is_up_to_date() && elections.is_quorum(follows) {
                Some("a quorum follows another leader")
            } else {
                (!elections.is_quorum(is_running)).then_some("no other voter is reachable")
            };
            if let Some(why) = why {
                core.leave_for(ElectionCause::Shutdown, NextRole::Stop, why);
                return None;
            }
        }
        if !elections.detector.is_suspected(master) || without(PeerSafeguard::SilentLeaderLeft) {
            return Some(leader);
        }
        if learner.skip_master(core) {
            return None;
        }
        if has_other_master(learner, core) {
            let why = format!("server {master} is unresponsive, but another follower serves");
            core.leave_for(ElectionCause::PartialPartition, NextRole::Look, why);
            return None;
        }
        let elections = &core.elections;
        let standing = |sid| elections.detector.report(sid).map(|report| report.standing);
        // A voter without heartbeats never agrees, so `syncLimit` applies if its vote is needed.
        let agrees = |sid| sid == own || standing(sid).is_some_and(|it| it.leader != Some(leader));
        if elections.is_quorum(agrees) || !DetectorSafeguard::PreVote.applies() {
            self.depose(master, learner.is_up_to_date(), core);
            let why = format!("server {master} is unresponsive, and a quorum agrees");
            core.leave_for(ElectionCause::LeaderUnresponsive, NextRole::Look, why);
        } else if elections.detector.is_silent_for(master, ISOLATION_TIMEOUTS)
            && DetectorSafeguard::Isolation.applies()
        {
            let (cause, why) = if others_are_served(core) {
                (
                    ElectionCause::PartialPartition,
                    "but other members still have a leader",
                )
            } else if !elections.reaches_quorum(ISOLATION_TIMEOUTS) {
                (ElectionCause::LeaderUnresponsive, "and so is a quorum")
            } else {
                return None;
            };
            self.is_isolated = true;
            if !learner.is_up_to_date() {
                core.elections.detector.timing.on_aborted_role();
            }
            core.leave_for(
                cause,
                NextRole::Look,
                format!("server {master} is unreachable, {why}"),
            );
        }
        None
    }

    /// Decides whether a member that does not serve is isolated.
    fn watch_outage(&mut self, has_master: bool, core: &PeerContext) {
        let elections = &core.elections;
        let duration_ms = ISOLATION_TIMEOUTS * elections.suspicion_timeout_ms();
        let now = elections.detector.timing.now();
        let is_excluded = self
            .excluded
            .has_lasted(others_are_served(core), now, duration_ms);
        let is_cut_off = !has_master && !elections.reaches_quorum(ISOLATION_TIMEOUTS);
        self.is_isolated |= (is_excluded || is_cut_off) && DetectorSafeguard::Isolation.applies();
    }

    /// Records that suspicion ends the role in which `leader` led.
    fn depose(&mut self, leader: Sid, has_served: bool, core: &mut PeerContext) {
        let window_ms = FALSE_SUSPICION_TIMEOUTS * core.elections.suspicion_timeout_ms();
        let timing = &mut core.elections.detector.timing;
        self.deposed = Some((leader, timing.now() + window_ms));
        if !has_served {
            timing.on_aborted_role();
        }
    }

    /// Doubles the timeout if the deposed leader was only late.
    fn check_false_suspicion(&mut self, core: &mut PeerContext) {
        let Some((leader, until)) = self.deposed else {
            return;
        };
        let (sid, elections) = (core.params.sid, &mut core.elections);
        let is_back = match leader == sid {
            true => elections.reaches_quorum(1),
            false => elections.detector.report(leader).is_some(),
        };
        if elections.detector.timing.now() > until {
            self.deposed = None;
        } else if is_back && DetectorSafeguard::Backoff.applies() {
            self.deposed = None;
            elections.detector.timing.back_off();
            let timeout_ms = elections.suspicion_timeout_ms();
            info!(
                sid,
                leader,
                timeout_ms,
                "the deposed leader was only late: raising the suspicion timeout"
            );
        }
    }
}

/// Whether an observer can leave its suspected master for another follower without losing clients.
fn has_other_master(learner: &Learner, core: &PeerContext) -> bool {
    let elections = &core.elections;
    let is_follower = |(sid, report): (Sid, &Report)| {
        report.standing.serving
            && report.standing.leader != Some(sid)
            && !elections.detector.is_late(sid)
    };
    let mut voters = core.committed.voters().iter();
    let keeps_clients = learner.has_fast_failover()
        && learner.leader_tracks_observers()
        && !voters.any(|&sid| elections.detector.lacks_heartbeats(sid));
    learner.is_observing()
        && core.params.observer_master_port != 0
        && (keeps_clients || !learner.is_up_to_date())
        && elections.voter_reports().any(is_follower)
}

/// Whether another voter serves under a leader that it has heard from within the timeout. A voter
/// that is merely slower to suspect a failed leader does not count.
fn others_are_served(core: &PeerContext) -> bool {
    let elections = &core.elections;
    elections.voter_reports().any(|(sid, report)| {
        let silence_ms = report.leader_silence_ms + elections.detector.silence_ms(sid);
        report.standing.serving && silence_ms < elections.detector.own_timeout_ms()
    })
}
