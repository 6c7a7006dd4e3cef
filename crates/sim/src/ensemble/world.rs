//! The discrete-event simulation: a clock and one queue of events, processed in order.

mod capacity;
mod clients;
mod condition;
mod connections;
mod episodes;
mod expiry;
mod feed;
mod health;
pub(super) mod incidents;
mod invariants;
mod known_loss;
mod membership;
mod net;
mod repair;
mod replies;
mod requests;
mod resends;
pub(crate) mod script;
pub(crate) mod script_clients;
mod scrub;
mod server;
mod stats;
mod surveys;
mod tls;

use std::collections::BTreeMap;

use super::check::committed::{CommittedState, RequestId};
use super::check::epochs::EpochChecker;
use super::check::order::OrderChecker;
use super::check::reconfig::ConfigHistory;
use super::check::sessions::SessionChecker;
use super::disk::Disk;
use super::history::Histories;
use super::plan::Safeguard;
use super::plan::{FAULT_KIND_COUNT, FaultKind, FaultTarget, Plan};
use super::profile::Profile;
use crate::dice::hash;
use clients::Client;
use episodes::ActiveEpisode;
use expiry::ExpiryChecker;
use incidents::Incidents;
use net::Net;
use repair::Succession;
use resends::SentWrites;
use script::Script;
use server::{Server, led_epoch};
use zooid_proto::members::Membership;
use zooid_proto::random::GOLDEN_GAMMA;
use zooid_zab::{Input, Port, Proposal, Role};

/// A scheduled event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    /// A connection reaches its destination.
    DialArrives(LinkId),
    /// The dialing side learns that it is connected.
    Dialed(LinkId),
    /// The accepting side learns of the connection.
    Accepted(LinkId),
    /// The connection attempt is refused or times out.
    DialEnds(LinkId),
    /// Data or a close arrives at one side.
    Link(LinkId, usize),
    /// The kernel sends again what was lost on its way to this side.
    Retransmit(LinkId, usize),
    /// A server's timer fires.
    Wake(usize, u64),
    /// Disk operations of one incarnation of a server complete.
    Disk(usize, u64),
    /// A server restarts, unless it already has.
    Start(usize, u64),
    /// A fault of the plan begins.
    Fault(usize),
    /// A fault ends.
    FaultEnds(usize),
    /// A client takes its next step.
    Client(usize),
    /// A client's ping or timeout may be due.
    ClientTimer(usize),
    /// The client connections of one incarnation of a server run.
    Sockets(usize, u64),
    /// Frames or a close reach a client.
    Delivery(usize),
    /// A client sends a request that exceeds the packet limit.
    OversizedRequest,
    /// The sessions without a client are checked.
    ExpirySample,
    /// The hosts of the clients lose power.
    ClientsDie,
    /// An operator moves the leadership.
    Transfer,
    /// A storage episode takes its next step.
    Episode,
    /// An operator asks for the ensemble's health.
    Health,
    /// Writes after this zxid must have been answered, since a server was stopped with permission.
    PermittedStop(usize, i64),
    /// The fault phase ends.
    Calm,
    /// A server writes a part of a snapshot.
    Snapshot(usize, u64),
    /// A server writes its record.
    Record(usize, u64),
    /// A server checks its files.
    Scrub(usize, u64),
    /// Clients stop sending new requests.
    Quiet,
    /// The run ends.
    End,
}

/// The statistics of a run.
#[derive(Debug, Clone, Default)]
pub struct SimulationStats {
    /// Simulated time, µs.
    pub time_us: u64,
    /// The part of that time with Java members, µs.
    pub mixed_us: u64,
    /// Faults by kind.
    pub faults: [u64; FAULT_KIND_COUNT],
    /// Effects of peers.
    pub effects: u64,
    /// Messages on the election ports.
    pub votes: u64,
    /// Messages on the quorum ports.
    pub packets: u64,
    /// Changes of roles.
    pub roles: u64,
    /// Transactions proposed by leaders.
    pub proposed: u64,
    /// Transactions that were delivered.
    pub delivered: u64,
    /// Writes of clients.
    pub writes: u64,
    /// Writes that were answered.
    pub answered: u64,
    /// Writes that were refused.
    pub refused: u64,
    /// Requests whose outcome the client never learnt.
    pub unknown: u64,
    /// Reads.
    pub reads: u64,
    /// Completed syncs.
    pub syncs: u64,
    /// Syncs that were checked to reflect all earlier writes.
    pub strict_syncs: u64,
    /// The longest time from the end of the faults until the ensemble was healthy, µs.
    pub recovery_us: u64,
    /// How often each coverage event occurred.
    pub marks: BTreeMap<&'static str, u64>,
}

/// An ensemble, its network, its clients.
pub struct Simulation {
    pub(super) plan: Plan,
    profile: Profile,
    pub(super) now_us: u64,
    /// The events and their times, the next one last. Most new events are due before all but a few
    /// others, which makes this faster than a heap.
    queue: Vec<(u64, Event)>,
    next: u64,
    counter: u64,
    servers: Vec<Server>,
    net: Net,
    clients: Vec<Client>,
    /// Set if a test directs the run.
    script: Option<Script>,
    pub(super) histories: Histories,
    pub(super) order: OrderChecker,
    pub(super) epochs: EpochChecker,
    pub(super) sessions: SessionChecker,
    pub(super) configurations: ConfigHistory,
    committed: CommittedState,
    pub(super) incidents: Incidents,
    expiry: ExpiryChecker,
    sent_writes: SentWrites,
    episode: Option<ActiveEpisode>,
    /// Whether `histories` may have different transactions with one zxid.
    reuses_zxids: bool,
    /// Set from the moment that the served history is given up until another one is established.
    succession: Option<Succession>,
    /// When the last effect of the plan's faults so far ends, µs.
    disturbed_until_us: u64,
    /// The broadcast transactions that are not committed, by zxid.
    uncommitted: BTreeMap<i64, Proposal>,
    /// The ID of the newest client request.
    requests: RequestId,
    /// The IDs of reconfig requests, by session and xid.
    reconfig_requests: BTreeMap<(i64, i32), RequestId>,
    /// The zxid of the newest write for which any client had a reply.
    pub(super) answered: i64,
    /// A reconfig that is waiting for a leader and an idle client.
    pub(super) change: Option<u64>,
    /// Whether the filler node exists.
    pub(super) is_filled: bool,
    leadership_changes: u64,
    /// The newest epoch in which a leader served.
    newest_epoch: i64,
    targets: Vec<Vec<usize>>,
    pub(super) calm: bool,
    /// Whether clients have stopped sending new requests.
    pub(super) requests_ended: bool,
    is_finished: bool,
    healthy_us: Option<u64>,
    answered_at_fault_end: Vec<u64>,
    pub(super) stats: SimulationStats,
    /// The first failure, which ends the run.
    pub(super) failure: Option<String>,
    /// A hash of all events, for checking determinism.
    pub(super) trace: u64,
    /// The event log, if one was requested.
    pub(super) event_log: Option<Vec<String>>,
}

/// The key in [`SimulationStats::marks`] of the time simulated with fast failover on every server.
pub const FAST_FAILOVER_SECONDS: &str = "seconds with fast failover on every server";

const DISKS: u64 = 0xD15C5;

/// More events than any correct run has. Exceeding it indicates a livelock.
const MAX_EVENTS: u64 = 40_000_000;

/// How long a server still counts as faulty after its fault has ended, µs.
const RECOVERY_GRACE_US: u64 = 3_000_000;

/// The grace period for a session that expires just before the end of a run, so that its
/// transaction reaches all members.
const FINAL_COMMIT_GRACE_US: u64 = 2_000_000;

/// The longest that a request may be in flight at the end of a run, µs.
const MAX_FINAL_REPLY_US: u64 = 5_000_000;

fn serving(role: Role) -> bool {
    match role {
        Role::Looking => false,
        Role::Leading { serving, .. }
        | Role::Following { serving, .. }
        | Role::Observing { serving, .. } => serving,
    }
}

impl Simulation {
    /// An ensemble that has not started.
    pub fn new(plan: Plan, story: bool) -> Simulation {
        let profile = Profile::of(&plan);
        Simulation::with_profile(plan, profile, story)
    }

    /// Like [`Simulation::new`], with a profile that does not come from the plan's seed.
    pub fn with_profile(plan: Plan, profile: Profile, story: bool) -> Simulation {
        let members = plan.members();
        let servers = plan.servers();
        let breaks = match plan.without {
            Some(Safeguard::Driver(promise)) => Some(promise),
            _ => None,
        };
        let mut world = Simulation {
            now_us: 0,
            queue: Vec::new(),
            next: 0,
            counter: 0,
            servers: (0..servers)
                .map(|s| {
                    Server::new(Disk::new(
                        hash(plan.seed, DISKS, s as u64),
                        &members,
                        breaks,
                    ))
                })
                .collect(),
            net: Net::new(servers),
            clients: (0..plan.clients as u64)
                .map(|c| Client::new(&plan, &profile, c))
                .collect(),
            script: None,
            histories: Histories::default(),
            order: OrderChecker::default(),
            epochs: EpochChecker::default(),
            sessions: SessionChecker::new(plan.has_java_masters()),
            configurations: ConfigHistory::default(),
            committed: CommittedState::default(),
            incidents: Incidents::default(),
            expiry: ExpiryChecker::default(),
            sent_writes: SentWrites::default(),
            episode: None,
            reuses_zxids: !profile.episodes.is_empty(),
            succession: None,
            disturbed_until_us: 0,
            uncommitted: BTreeMap::new(),
            requests: 0,
            reconfig_requests: BTreeMap::new(),
            answered: 0,
            change: None,
            is_filled: false,
            leadership_changes: 0,
            newest_epoch: 0,
            targets: vec![Vec::new(); plan.faults.len()],
            calm: false,
            requests_ended: false,
            is_finished: false,
            healthy_us: None,
            answered_at_fault_end: Vec::new(),
            stats: SimulationStats::default(),
            failure: None,
            trace: plan.seed,
            event_log: story.then(Vec::new),
            plan,
            profile,
        };
        for s in 0..servers {
            let late = hash(world.plan.seed, 0xB007, s as u64) % 1_000_000;
            world.at(late, Event::Start(s, 0));
        }
        for c in 0..world.plan.clients {
            world.at(1000 * c as u64, Event::Client(c));
        }
        for n in 0..world.plan.faults.len() {
            world.at(world.plan.faults[n].at_us, Event::Fault(n));
        }
        for at_us in world.profile.transfers.clone() {
            world.at(at_us, Event::Transfer);
        }
        for at_us in world.profile.oversized_requests.clone() {
            world.at(at_us, Event::OversizedRequest);
        }
        if let Some(at_us) = world.profile.clients_die_us {
            world.at(at_us, Event::ClientsDie);
        }
        if let Some(first) = world.profile.episodes.first() {
            world.at(first.at_us, Event::Episode);
        }
        let calm = world.plan.storm_us;
        world.at(calm, Event::Calm);
        let end = calm + world.plan.calm_us;
        world.at(end - world.plan.tick_ms * 4000 - 5_000_000, Event::Quiet);
        world.at(end, Event::End);
        world
    }

    /// Processes the next event. Returns `false` when the run is over.
    pub fn step(&mut self) -> bool {
        let Some((at, event)) = self.queue.pop() else {
            return false;
        };
        self.process_event(at, event);
        !self.is_finished && self.failure.is_none()
    }

    fn process_event(&mut self, at: u64, event: Event) {
        self.now_us = at;
        self.trace =
            (self.trace.rotate_left(23) ^ at ^ self.event_sum(event)).wrapping_mul(GOLDEN_GAMMA);
        if self.next > MAX_EVENTS {
            self.fail("L1: the event loop does not terminate".into());
        }
        self.dispatch(event);
        let now = self.now_us;
        if self.calm && self.healthy_us.is_none() && self.is_healthy() {
            self.healthy_us = Some(now);
        }
    }

    fn dispatch(&mut self, event: Event) {
        if self.servers.iter().any(|server| server.paused > 0)
            && let Some(s) = self.handling_server(event)
            && self.servers[s].paused > 0
        {
            self.servers[s].backlog.push(event);
            return;
        }
        let lives = |world: &Simulation, s: usize, life| {
            world.servers[s].incarnation == life && world.servers[s].process.is_some()
        };
        let now = self.now_us;
        match event {
            Event::DialArrives(link) => self.dial_arrives(link),
            Event::Dialed(link) => self.dialed(link),
            Event::Accepted(link) => self.accepted(link),
            Event::DialEnds(link) => self.dial_ends(link),
            Event::Link(link, side) => self.link_due(link, side),
            Event::Retransmit(link, side) => self.retransmit(link, side),
            Event::Wake(s, at) => self.wake(s, at),
            Event::Disk(s, life) if lives(self, s, life) => self.disk_done(s),
            Event::Snapshot(s, life) if lives(self, s, life) => {
                let choice = hash(self.plan.seed, now, s as u64);
                self.snapshot(s, choice);
            }
            Event::Sockets(s, life) if lives(self, s, life) => self.sockets_due(s),
            Event::Record(s, life) if lives(self, s, life) => self.write_record(s),
            Event::Scrub(s, life) if lives(self, s, life) => self.scrub(s),
            Event::Disk(..)
            | Event::Record(..)
            | Event::Scrub(..)
            | Event::Snapshot(..)
            | Event::Sockets(..) => {}
            Event::Start(s, life) => {
                if self.servers[s].incarnation == life {
                    self.start(s);
                }
            }
            Event::Episode => self.advance_episode(),
            Event::Fault(_) | Event::Transfer if self.is_undisturbed() => {}
            Event::Fault(n) => self.inject_fault(n),
            Event::FaultEnds(n) => self.end_fault(n),
            Event::Client(c) => self.client(c),
            Event::ClientTimer(c) => self.client_timer(c),
            Event::Delivery(c) => self.deliver_to_client(c),
            Event::OversizedRequest => self.send_oversized_request(),
            Event::ExpirySample => self.sample_expiry(),
            Event::ClientsDie => self.kill_clients(),
            Event::Transfer => self.transfer_leadership(),
            Event::Health => self.check_health(),
            Event::PermittedStop(s, proposed) => self.check_permitted_stop(s, proposed),
            Event::Calm => self.calm(),
            Event::Quiet => self.requests_ended = true,
            Event::End => {
                let last = self.plan.storm_us + self.plan.calm_us + FINAL_COMMIT_GRACE_US;
                self.is_finished = now >= last || self.states().is_sorted_by(|a, b| a == b);
                if self.is_finished {
                    self.end();
                } else {
                    self.after(FINAL_COMMIT_GRACE_US / 100, Event::End);
                }
            }
        }
    }

    /// The server that handles an event, which is deferred while that server is paused.
    fn handling_server(&self, event: Event) -> Option<usize> {
        match event {
            Event::Dialed(link) => self.net.other(link, 1),
            Event::DialEnds(link) => self.net.other(link, 1),
            Event::Accepted(link) => self.net.other(link, 0),
            Event::Link(link, side) => self.net.other(link, 1 - side),
            Event::Wake(s, _)
            | Event::Disk(s, _)
            | Event::Snapshot(s, _)
            | Event::Record(s, _)
            | Event::Scrub(s, _)
            | Event::Sockets(s, _) => Some(s),
            _ => None,
        }
    }

    fn event_sum(&self, event: Event) -> u64 {
        let (kind, a, b) = match event {
            Event::DialArrives(link) => (1, link, 0),
            Event::Dialed(link) => (2, link, 0),
            Event::DialEnds(link) => (3, link, 0),
            Event::Link(link, side) => (4, link, side as u64),
            Event::Retransmit(link, side) => (4, link, 2 + side as u64),
            Event::Wake(s, at) => (5, s as u64, at),
            Event::Disk(s, life) => (6, s as u64, life),
            Event::Start(s, life) => (9, s as u64, life),
            Event::Fault(n) => (10, n as u64, 0),
            Event::FaultEnds(n) => (11, n as u64, 0),
            Event::Client(c) => (12, c as u64, 0),
            Event::Calm => (13, 0, 0),
            Event::Quiet => (14, 0, 0),
            Event::End => (15, 0, 0),
            Event::Accepted(link) => (16, link, 0),
            Event::Snapshot(s, life) => (17, s as u64, life),
            Event::ClientTimer(c) => (18, c as u64, 0),
            Event::Sockets(s, life) => (19, s as u64, life),
            Event::Transfer => (20, 0, 0),
            Event::Delivery(c) => (21, c as u64, 0),
            Event::OversizedRequest => (22, 0, 0),
            Event::ExpirySample => (23, 0, 0),
            Event::ClientsDie => (24, 0, 0),
            Event::Episode => (25, 0, 0),
            Event::Record(s, life) => (26, s as u64, life),
            Event::Scrub(s, life) => (27, s as u64, life),
            Event::Health => (28, 0, 0),
            Event::PermittedStop(s, _) => (29, s as u64, 0),
        };
        kind << 56 ^ a << 40 ^ b << 16 ^ self.stats.effects
    }

    /// Schedules an event at an absolute time.
    fn at(&mut self, at_us: u64, event: Event) {
        self.next += 1;
        let at_us = at_us.max(self.now_us);
        // Simultaneous events run in scheduling order.
        let later = self.queue.iter().rposition(|(at, _)| *at > at_us);
        self.queue
            .insert(later.map_or(0, |index| index + 1), (at_us, event));
    }

    /// Schedules an event after a delay.
    fn after(&mut self, wait_us: u64, event: Event) {
        self.at(self.now_us + wait_us, event);
    }

    /// Returns a unique number.
    pub(super) fn counter(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// The clock of a server, ms.
    pub(super) fn clock_ms(&self, s: usize) -> u64 {
        let now = self.now_us as i64;
        let clock = now + now * self.plan.clocks[s] / 1_000_000;
        self.clock_offset_ms(s) + clock as u64 / 1000
    }

    fn clock_offset_ms(&self, s: usize) -> u64 {
        match self.script {
            Some(_) => 1_000_000,
            None => 1000 * s as u64,
        }
    }

    /// When the clock of a server will show `ms`.
    pub(super) fn at_clock(&self, s: usize, ms: u64) -> u64 {
        let clock_us = ms.saturating_sub(self.clock_offset_ms(s)) * 1000;
        let rate = (1_000_000 + self.plan.clocks[s]) as u64;
        clock_us * 1_000_000 / rate + 2
    }

    /// Counts a coverage event.
    pub(super) fn count_coverage(&mut self, what: &'static str) {
        *self.stats.marks.entry(what).or_default() += 1;
    }

    /// Appends a line to the event log, if one was requested.
    pub(super) fn log_event(&mut self, what: impl FnOnce() -> String) {
        if let Some(story) = &mut self.event_log {
            let at = self.now_us;
            story.push(format!(
                "{:>5}.{:06} {}",
                at / 1_000_000,
                at % 1_000_000,
                what()
            ));
        }
    }

    /// Fails the run. The first failure is the one reported.
    pub(super) fn fail(&mut self, why: String) {
        self.log_event(|| format!("FAIL {why}"));
        self.failure.get_or_insert(why);
    }

    /// The number of leader changes, and whether the only serving leader is that of the newest
    /// epoch. A deposed leader that has not noticed does not qualify, even if its successor is
    /// gone.
    pub(super) fn leadership(&self) -> (u64, bool) {
        let epochs = self.servers.iter().filter_map(Server::leads_in);
        (self.leadership_changes, epochs.eq([self.newest_epoch]))
    }

    pub(super) fn leadership_changes(&mut self, old: Role, new: Role) {
        if led_epoch(old) != led_epoch(new) {
            self.leadership_changes += 1;
            self.expiry.interrupt();
        }
        self.newest_epoch = self.newest_epoch.max(led_epoch(new).unwrap_or(0));
    }

    fn inject_fault(&mut self, n: usize) {
        let fault = self.plan.faults[n];
        let (number, name) = fault.kind.name();
        let servers = self.servers.len();
        let s = match fault.kind {
            FaultKind::Kill(whom)
            | FaultKind::Power(whom)
            | FaultKind::KillAtEffect(whom, _)
            | FaultKind::PowerAtEffect(whom, _)
            | FaultKind::Stop(whom)
            | FaultKind::Pause(whom)
            | FaultKind::Isolate(whom)
            | FaultKind::Mute(whom)
            | FaultKind::Deaf(whom)
            | FaultKind::Reset(whom)
            | FaultKind::SlowDisk(whom)
            | FaultKind::DiskError(whom)
            | FaultKind::Snapshot(whom)
            | FaultKind::Stranger(whom) => self.resolve_target(whom),
            _ => 0,
        };
        self.log_event(|| format!("fault {n}: {name} {:?} -> {}", fault.kind, s + 1));
        self.stats.faults[number] += 1;
        self.expiry.interrupt();
        let others = |s| (0..servers).filter(move |other| *other != s);
        let mut targets = vec![s];
        // A crash or disk error that strikes at the end of its fault adds the same downtime.
        let ends_us = self.now_us + 2 * fault.lasts_us + RECOVERY_GRACE_US;
        self.disturbed_until_us = self.disturbed_until_us.max(ends_us);
        let faulty_until_us = &mut self.servers[s].faulty_until_us;
        *faulty_until_us = (self.now_us + fault.lasts_us + RECOVERY_GRACE_US).max(*faulty_until_us);
        match fault.kind {
            FaultKind::Kill(_) | FaultKind::Power(_) => {
                self.crash(s, matches!(fault.kind, FaultKind::Power(_)));
                self.starts_in(s, fault.lasts_us);
            }
            FaultKind::PowerAll => {
                for s in 0..servers {
                    self.crash(s, true);
                    let later = hash(self.plan.seed, n as u64, s as u64) % 2_000_000;
                    self.starts_in(s, fault.lasts_us + later);
                }
            }
            FaultKind::KillAtEffect(_, steps) => {
                self.servers[s].crash_in = Some((steps, false, fault.lasts_us));
            }
            FaultKind::PowerAtEffect(_, steps) => {
                self.servers[s].crash_in = Some((steps, true, fault.lasts_us));
            }
            FaultKind::Stop(_) => self.stop(s),
            FaultKind::Pause(_) => {
                self.servers[s].paused += 1;
                (self.servers[s].history.halted_us).get_or_insert(self.now_us);
            }
            FaultKind::Isolate(_) => others(s).for_each(|other| {
                self.block(s, other, true);
                self.block(other, s, true);
            }),
            FaultKind::Mute(_) => others(s).for_each(|other| self.block(s, other, true)),
            FaultKind::Deaf(_) => others(s).for_each(|other| self.block(other, s, true)),
            FaultKind::Split(group) => self.split(group, true),
            FaultKind::OneWay(from, to) => self.block(from, to, true),
            FaultKind::Reset(_) => {
                for link in self.net.between(s, None) {
                    self.break_link(link, fault.lasts_us.is_multiple_of(2));
                }
            }
            FaultKind::Cut(one, other) => {
                let links = self.net.between(one, Some(other));
                let choice = fault.lasts_us as usize;
                if let Some(link) = links.get(choice % links.len().max(1)) {
                    self.break_link(*link, choice.is_multiple_of(3));
                }
            }
            FaultKind::SlowLink(one, other) => self.slow(one, other, true),
            FaultKind::SlowDisk(_) => {
                self.servers[s].slow_disk += 1;
                self.hang_disk(s, fault);
            }
            FaultKind::DiskError(_) => self.servers[s].disk_error = Some(fault.lasts_us),
            FaultKind::Snapshot(_) => self.snapshot(s, fault.lasts_us),
            FaultKind::Stranger(_) => self.connect_unknown_peer(s, fault.lasts_us),
            FaultKind::Reconfig(choice) => self.reconfigure(choice),
        }
        if matches!(fault.kind, FaultKind::OneWay(..) | FaultKind::SlowLink(..)) {
            targets.clear();
        }
        self.targets[n] = targets;
        self.schedule_health_checks(fault);
        self.after(fault.lasts_us, Event::FaultEnds(n));
    }

    fn end_fault(&mut self, n: usize) {
        let Some(s) = self.targets[n].first().copied().or(Some(0)) else {
            return;
        };
        let fault = self.plan.faults[n];
        let servers = self.servers.len();
        let others = |s| (0..servers).filter(move |other| *other != s);
        match fault.kind {
            FaultKind::Pause(_) => {
                self.servers[s].paused = self.servers[s].paused.saturating_sub(1);
                if self.servers[s].paused == 0 {
                    self.servers[s].resumed_us = self.now_us;
                    if self.servers[s].process.is_some() {
                        self.servers[s].history.halted_us = None;
                    }
                    self.log_event(|| format!("resume {}", s + 1));
                    for event in std::mem::take(&mut self.servers[s].backlog) {
                        self.at(self.now_us, event);
                    }
                }
            }
            FaultKind::Isolate(_) => others(s).for_each(|other| {
                self.block(s, other, false);
                self.block(other, s, false);
            }),
            FaultKind::Mute(_) => others(s).for_each(|other| self.block(s, other, false)),
            FaultKind::Deaf(_) => others(s).for_each(|other| self.block(other, s, false)),
            FaultKind::Split(group) => self.split(group, false),
            FaultKind::OneWay(from, to) => self.block(from, to, false),
            FaultKind::SlowLink(one, other) => self.slow(one, other, false),
            FaultKind::SlowDisk(_) => {
                self.servers[s].slow_disk = self.servers[s].slow_disk.saturating_sub(1);
            }
            FaultKind::DiskError(_) => self.servers[s].disk_error = None,
            FaultKind::KillAtEffect(..) | FaultKind::PowerAtEffect(..) => {
                self.servers[s].crash_in = None
            }
            _ => {}
        }
    }

    fn split(&mut self, group: u64, stop: bool) {
        let side = |s: usize| group >> s & 1;
        for from in 0..self.servers.len() {
            for to in 0..self.servers.len() {
                if side(from) != side(to) {
                    self.block(from, to, stop);
                }
            }
        }
    }

    fn resolve_target(&self, whom: FaultTarget) -> usize {
        let leader = self.servers.iter().position(Server::leads);
        match whom {
            FaultTarget::Server(s) => s,
            FaultTarget::Leader => leader.unwrap_or(0),
            FaultTarget::Other(n) if Some(n) == leader => (n + 1) % self.servers.len(),
            FaultTarget::Other(n) => n,
        }
    }

    /// Connects a non-member that sends garbage.
    fn connect_unknown_peer(&mut self, s: usize, choice: u64) {
        if self.servers[s].paused > 0 {
            return;
        }
        let Some(process) = self.servers[s].process.as_mut() else {
            return;
        };
        process.accepted += 1;
        let conn = zooid_zab::ConnId::accepted(process.accepted);
        let port = if choice.is_multiple_of(2) {
            Port::Election
        } else {
            Port::Quorum
        };
        self.input(s, Input::Accepted { conn, port });
        let length = choice % 100;
        let byte = |n| match choice % 3 {
            0 => 0xff,
            1 => hash(choice, 1, n) as u8,
            _ => b'G',
        };
        let bytes: Vec<u8> = (0..length).map(byte).collect();
        let bytes = &bytes[..];
        if !bytes.is_empty() && !choice.is_multiple_of(5) {
            self.input(s, Input::Received { conn, bytes });
        }
        if choice % 7 > 2 {
            self.input(s, Input::Closed { conn });
        }
    }

    fn calm(&mut self) {
        self.log_event(|| "calm".into());
        for n in 0..self.plan.faults.len() {
            if self.plan.faults[n].at_us + self.plan.faults[n].lasts_us > self.now_us {
                self.end_fault(n);
                self.plan.faults[n].lasts_us = 0;
            }
        }
        for s in 0..self.servers.len() {
            self.servers[s].crash_in = None;
            self.servers[s].disk_error = None;
            self.start(s);
        }
        self.calm = true;
        self.answered_at_fault_end = self.clients.iter().map(|client| client.answered).collect();
    }

    /// F1 and the first half of L1: there is one leader, and all members follow it.
    fn is_healthy(&self) -> bool {
        let leader = self.servers.iter().position(Server::leads);
        let Some(leader) = leader else {
            return false;
        };
        self.servers
            .iter()
            .enumerate()
            .filter(|(s, _)| self.is_member(*s) && !self.may_stay_out(*s))
            .all(|(s, server)| {
                match server.role() {
                    Some(Role::Leading { serving, .. }) => serving && s == leader,
                    // Behind a master, an observer reports the leader of its last election.
                    Some(Role::Observing { serving, epoch, .. }) if self.plan.masters => {
                        serving && Some(epoch) == self.servers[leader].leads_in()
                    }
                    Some(
                        Role::Following {
                            leader: follows,
                            serving,
                            epoch,
                        }
                        | Role::Observing {
                            leader: follows,
                            serving,
                            epoch,
                        },
                    ) => {
                        // After a power failure, a learner can still have a connection to the leader's last process.
                        serving
                            && follows == leader as i64 + 1
                            && Some(epoch) == self.servers[leader].leads_in()
                    }
                    _ => false,
                }
            })
    }

    /// Whether a server is in the newest active configuration.
    fn is_member(&self, s: usize) -> bool {
        self.configurations.newest().is_none_or(|newest| {
            let line = format!("server.{}=", s + 1);
            newest.lines().any(|own| own.starts_with(&line))
        })
    }

    /// Whether a server may legitimately stay out of the ensemble until the next election.
    fn may_stay_out(&self, s: usize) -> bool {
        self.waits_for_an_epoch(s) || self.waits_for_a_config(s)
    }

    /// Whether a server has accepted a newer epoch than that of its Java leader. This happens when
    /// a candidate dies before reaching a quorum. A Zooid leader steps down in that case.
    fn waits_for_an_epoch(&self, s: usize) -> bool {
        self.servers.iter().enumerate().any(|(leader, server)| {
            self.plan.kind(leader).is_java()
                && matches!(server.role(), Some(Role::Leading { serving: true, epoch })
                    if self.servers[s].disk.said.accepted > epoch)
        })
    }

    /// Whether a Java member, formerly a leader or its follower, is stuck in an election among the
    /// members of a configuration that will never be committed.
    fn waits_for_a_config(&self, s: usize) -> bool {
        let role = self.servers[s].role();
        self.plan.kind(s).is_java() && role == Some(Role::Looking) && self.has_abandoned_config(s)
    }

    /// Whether a server has a proposed configuration that is newer than every active one, after
    /// reconfig requests have stopped.
    fn has_abandoned_config(&self, s: usize) -> bool {
        let version = |text: &str| Membership::parse(text, true).map_or(0, |list| list.version);
        let newest = self.configurations.newest().map_or(0, version);
        let next = self.servers[s].disk.next_config.as_deref();
        next.map_or(0, version) > newest
    }

    /// The history that each member has applied.
    fn states(&self) -> Vec<u64> {
        self.servers
            .iter()
            .enumerate()
            .filter(|(s, _)| self.is_member(*s) && !self.may_stay_out(*s))
            .filter_map(|(_, server)| Some(server.process.as_ref()?.applied))
            .collect()
    }

    /// L1: at the end the ensemble is healthy, all members have the same state, and every client
    /// has made progress.
    fn end(&mut self) {
        self.stats.time_us += self.now_us;
        if self.plan.has_java() {
            self.count_coverage("a run with members of Java");
            self.stats.mixed_us += self.now_us;
        }
        if self.profile.has_fast_failover_everywhere(&self.plan) {
            let seconds = self.stats.marks.entry(FAST_FAILOVER_SECONDS);
            *seconds.or_default() += self.now_us / 1_000_000;
        }
        if self.episode.is_some() {
            return self.fail("R5: the last episode did not end".into());
        }
        if !self.is_healthy() {
            let roles: Vec<String> = self
                .servers
                .iter()
                .map(|server| format!("{:?}", server.role()))
                .collect();
            return self.fail(format!(
                "L1: the ensemble did not recover after the faults ended: {}",
                roles.join(", ")
            ));
        }
        for s in 0..self.servers.len() {
            if !self.is_member(s) {
                continue;
            }
            if self.waits_for_an_epoch(s) {
                self.count_coverage("a member that waits for an epoch");
            } else if self.waits_for_a_config(s) {
                self.count_coverage("a member of Java that waits for a list");
            } else if self.has_abandoned_config(s) {
                let why = format!(
                    "L1: server {} has a membership that will never be committed",
                    s + 1
                );
                return self.fail(why);
            }
        }
        let chains = self.states();
        if chains.iter().any(|chain| *chain != chains[0]) {
            let tails: Vec<String> = chains
                .iter()
                .map(|chain| self.histories.tail(*chain, 3))
                .collect();
            return self.fail(format!(
                "L1: the run ended without converging: {}",
                tails.join(", ")
            ));
        }
        for (c, client) in self.clients.iter().enumerate() {
            if client.answered <= self.answered_at_fault_end[c] {
                return self.fail(format!(
                    "L1: client {c} got no response after the faults ended"
                ));
            }
            let connection = client.connection.as_ref();
            if let Some(request) = connection.and_then(|open| open.pending.front())
                && request.since_us + MAX_FINAL_REPLY_US < self.now_us
            {
                return self.fail(format!(
                    "L1: request {} of client {c} was never answered",
                    request.id
                ));
            }
        }
        self.check_final_health();
        let well = self.healthy_us.unwrap_or(self.now_us) - self.plan.storm_us;
        self.stats.recovery_us = well;
    }
}

/// A connection ID.
type LinkId = u64;
