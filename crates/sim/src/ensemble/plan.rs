//! The fault schedule of a run, generated from the seed before the run starts. Each fault is drawn
//! independently, so removing one does not change the others.

use std::fmt;
use zooid_zab::PeerSettings;
#[cfg(feature = "mutations")]
use zooid_zab::mutations::PeerSafeguard as Peer;

use crate::dice::{SimRng, hash};

/// The target of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultTarget {
    /// A server, by index.
    Server(usize),
    /// The leader at that time, or the first server if there is none.
    Leader,
    /// The server with this index, or the next one if that is the leader.
    Other(usize),
}

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// The process is killed; what it sent still arrives, and connections are closed.
    Kill(FaultTarget),
    /// The machine loses power, which leaves its connections half open.
    Power(FaultTarget),
    /// All machines lose power.
    PowerAll,
    /// The process is killed at its `n`th effect from then on.
    KillAtEffect(FaultTarget, u64),
    /// The machine loses power at the server's `n`th effect from then on.
    PowerAtEffect(FaultTarget, u64),
    /// An orderly stop.
    Stop(FaultTarget),
    /// The process is paused. Its input is buffered.
    Pause(FaultTarget),
    /// The server is partitioned from all others.
    Isolate(FaultTarget),
    /// The server's outbound traffic is blocked.
    Mute(FaultTarget),
    /// The server's inbound traffic is blocked.
    Deaf(FaultTarget),
    /// A partition between the servers whose bit is set and the rest.
    Split(u64),
    /// Traffic from one server to another is blocked.
    OneWay(usize, usize),
    /// All connections of a server are reset.
    Reset(FaultTarget),
    /// One connection between two servers is reset.
    Cut(usize, usize),
    /// Traffic between two servers is delayed.
    SlowLink(usize, usize),
    /// The server's disk operations are delayed.
    SlowDisk(FaultTarget),
    /// The next operation on the disk fails.
    DiskError(FaultTarget),
    /// A snapshot is written and old logs are purged.
    Snapshot(FaultTarget),
    /// A program that is not a member connects.
    Stranger(FaultTarget),
    /// A reconfig changes the membership.
    Reconfig(u64),
}

/// The number of fault kinds.
pub const FAULT_KIND_COUNT: usize = 20;

impl FaultKind {
    /// The kind's index and name.
    pub fn name(self) -> (usize, &'static str) {
        match self {
            FaultKind::Kill(_) => (0, "kill"),
            FaultKind::Power(_) => (1, "power"),
            FaultKind::PowerAll => (2, "power of all"),
            FaultKind::KillAtEffect(..) => (3, "kill at a step"),
            FaultKind::PowerAtEffect(..) => (4, "power at a step"),
            FaultKind::Stop(_) => (5, "stop"),
            FaultKind::Pause(_) => (6, "pause"),
            FaultKind::Isolate(_) => (7, "isolated"),
            FaultKind::Mute(_) => (8, "mute"),
            FaultKind::Deaf(_) => (9, "deaf"),
            FaultKind::Split(_) => (10, "split"),
            FaultKind::OneWay(..) => (11, "one way"),
            FaultKind::Reset(_) => (12, "reset"),
            FaultKind::Cut(..) => (13, "cut"),
            FaultKind::SlowLink(..) => (14, "slow link"),
            FaultKind::SlowDisk(_) => (15, "slow disk"),
            FaultKind::DiskError(_) => (16, "disk error"),
            FaultKind::Snapshot(_) => (17, "snapshot"),
            FaultKind::Stranger(_) => (18, "stranger"),
            FaultKind::Reconfig(_) => (19, "reconfiguration"),
        }
    }
}

/// One fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fault {
    /// The start time, µs.
    pub at_us: u64,
    /// The kind of fault.
    pub kind: FaultKind,
    /// The time until the fault ends or the server restarts, µs.
    pub lasts_us: u64,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, lasts) = (self.at_us as f64 / 1e6, self.lasts_us as f64 / 1e6);
        write!(f, "{at:.3} s: {:?} for {lasts:.3} s", self.kind)
    }
}

/// The implementation whose behaviour a server has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MemberImplementation {
    /// Zooid.
    #[default]
    Zooid,
    /// Apache ZooKeeper 3.8.6.
    Java38,
    /// Apache ZooKeeper 3.9.5.
    Java39,
}

impl MemberImplementation {
    /// Whether this is a version of Apache ZooKeeper.
    pub fn is_java(self) -> bool {
        self != MemberImplementation::Zooid
    }
}

/// Which runs include members that imitate Java.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JavaMemberMix {
    /// No run does.
    Pure,
    /// The seed decides.
    Some,
    /// Every run has both Java and Zooid members.
    All,
    /// Every run has only Java members.
    Java,
}

/// The configuration and fault schedule of one run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed of all random choices.
    pub seed: u64,
    /// The number of voters. Their server IDs start at 1.
    pub voters: usize,
    /// The number of observers. Their server IDs follow those of the voters.
    pub observers: usize,
    /// Weights and groups instead of a majority.
    pub groups: Option<Vec<(Vec<usize>, u64)>>,
    /// Length of a tick.
    pub tick_ms: u64,
    /// `initLimit`
    pub init_limit: u64,
    /// `syncLimit`
    pub sync_limit: u64,
    /// Transactions kept in memory for learners.
    pub history_entries: usize,
    /// Synchronize learners from the log however far they lag (`snapshotSizeFactor=0`).
    pub from_log: bool,
    /// The minimum and maximum network latency, µs.
    pub latency_us: (u64, u64),
    /// One in this many fragments is stalled.
    pub stalls: u64,
    /// One in this many messages is fragmented.
    pub cuts: u64,
    /// The minimum and maximum latency of a disk operation, µs.
    pub disk_us: (u64, u64),
    /// The drift of each server's clock, in parts per million.
    pub clocks: Vec<i64>,
    /// The number of clients.
    pub clients: usize,
    /// The maximum think time of a client, µs.
    pub think_us: u64,
    /// The length of the fault phase, µs.
    pub storm_us: u64,
    /// The length of the fault-free phase that follows, in which the ensemble must recover, µs.
    pub calm_us: u64,
    /// Whether reconfig is enabled.
    pub reconfig: bool,
    /// The number of transactions between snapshots, each of which may be followed by a purge.
    pub snapshot_every: u64,
    /// The size of a filler node that makes snapshots larger, in bytes.
    pub filler: usize,
    /// The servers whose bit is set purge old logs.
    pub purging: u64,
    /// Faults that do not come from the seed.
    pub scripted: Vec<Fault>,
    /// The implementation of each server. Servers beyond the end of the list are Zooid.
    pub kinds: Vec<MemberImplementation>,
    /// Whether observers connect through followers (observer masters).
    pub masters: bool,
    /// Whether observers write their log (`syncEnabled`). Their ACKs count towards no quorum.
    pub observers_log: bool,
    /// If set, members communicate over TLS. Server N has the host name `sN`.
    pub tls: Option<zooid_tls::Context>,
    /// The zxid counter at which an epoch is exhausted, or 0 for the real limit.
    pub last_counter: u32,
    /// A safeguard to disable, to verify that the checks detect its absence.
    pub without: Option<Safeguard>,
    /// The fault schedule.
    pub faults: Vec<Fault>,
}

const SHAPE: u64 = 0x5AFE;
const FAULTS: u64 = 0xFA17;
const DEFAULTS: u64 = 0xDEFA;
const JAVA: u64 = 0x1A7A;
const MASTERS: u64 = 0x0B5E;

impl Plan {
    /// The plan of a seed. Three seeds in five use the shipped defaults.
    pub fn of(seed: u64) -> Plan {
        match hash(seed, DEFAULTS, 0) % 5 {
            0..3 => Plan::defaults_for(seed, &[2, 5, 10, 20]),
            _ => Plan::varied(seed),
        }
    }

    /// The plan of a seed for an hour of faults on Zooid members with the shipped defaults.
    pub fn with_defaults(seed: u64) -> Plan {
        Plan::defaults_for(seed, &[60])
    }

    fn defaults_for(seed: u64, minutes: &[u64]) -> Plan {
        let dice = &mut SimRng::new(seed, DEFAULTS);
        let (minutes, shipped) = (dice.of(minutes), PeerSettings::of(1));
        let mut plan = Plan {
            voters: if dice.once_in(12) { 5 } else { 3 },
            observers: usize::from(dice.once_in(8)),
            groups: None,
            tick_ms: shipped.tick_ms,
            init_limit: shipped.init_limit,
            sync_limit: shipped.sync_limit,
            history_entries: shipped.history_entries,
            from_log: false,
            stalls: dice.of(&[1000, 20_000, 1_000_000]),
            cuts: dice.of(&[20, 1_000_000]),
            clients: dice.of(&[3, 4, 6]),
            think_us: dice.of(&[200_000, 1_000_000]) * minutes,
            storm_us: minutes * 60_000_000,
            calm_us: 120_000_000,
            reconfig: false,
            snapshot_every: dice.of(&[40, 400, 100_000]),
            kinds: Vec::new(),
            masters: false,
            ..Plan::varied(seed)
        };
        plan.clocks.resize(plan.servers(), 0);
        let count = (dice.of(&[1, 2, 6]) * minutes).min(150);
        plan.faults = choose(&plan, dice.any() | dice.any(), count);
        plan
    }

    /// Whether all members are Zooid, with the shipped settings for replication.
    pub(crate) fn has_defaults(&self) -> bool {
        let shipped = PeerSettings::of(1);
        self.tick_ms == shipped.tick_ms
            && self.init_limit == shipped.init_limit
            && self.sync_limit == shipped.sync_limit
            && self.history_entries == shipped.history_entries
            && self.groups.is_none()
            && !(self.from_log || self.reconfig || self.masters || self.has_java())
    }

    /// The plan of a seed that also selects the settings.
    fn varied(seed: u64) -> Plan {
        let dice = &mut SimRng::new(seed, SHAPE);
        let voters = dice.of(&[3, 3, 3, 3, 5, 5, 7]);
        let observers = dice.of(&[0, 0, 0, 1, 2]);
        let tick_ms = dice.of(&[100, 200, 500, 2000, 2000]);
        let groups = (voters >= 5 && dice.once_in(4)).then(|| grouped(voters, dice));
        let minutes = dice.of(&[1, 2, 5, 60, 60]);
        // Short ticks are for short, intense runs.
        let tick_ms = if minutes < 20 { tick_ms } else { 2000 };
        let storm_us = minutes * 60_000_000;
        let servers = voters + observers;
        let latency_us = dice.of(&[(50, 300), (100, 2_000), (1_000, 30_000), (20_000, 60_000)]);
        let groups_are_none = groups.is_none();
        let mut plan = Plan {
            seed,
            voters,
            observers,
            groups,
            tick_ms,
            init_limit: dice.of(&[5, 10]),
            sync_limit: dice.of(&[2, 5]),
            history_entries: dice.of(&[0, 5, 50, 500]),
            from_log: hash(seed, SHAPE, 1).is_multiple_of(2),
            latency_us,
            stalls: dice.of(&[50, 1000, 1_000_000]),
            cuts: dice.of(&[2, 20, 1_000_000]),
            disk_us: dice.of(&[(50, 500), (500, 8_000), (1_000, 60_000)]),
            clocks: (0..servers)
                .map(|_| dice.below(100_000) as i64 - 50_000)
                .collect(),
            clients: dice.of(&[1, 3, 6]),
            think_us: match minutes {
                1 => dice.of(&[10_000, 50_000, 200_000]),
                _ => dice.of(&[60_000, 600_000, 4_000_000]) * minutes,
            },
            storm_us,
            calm_us: tick_ms * 1000 * 100 + 30_000_000,
            reconfig: groups_are_none && dice.once_in(3),
            snapshot_every: dice.of(&[6, 40, 400, 1_000_000]),
            filler: dice.of(&[0, 1_000, 10_000]),
            purging: dice.any() | dice.any(),
            scripted: Vec::new(),
            kinds: Vec::new(),
            observers_log: true,
            tls: None,
            masters: observers > 0 && hash(seed, MASTERS, 0).is_multiple_of(2),
            last_counter: 0,
            without: None,
            faults: Vec::new(),
        };
        plan.cap_latencies();
        plan.faults = faults(&plan, minutes);
        // One of these runs in three has a mixed ensemble.
        if cfg!(feature = "mutations") && hash(seed, JAVA, 0).is_multiple_of(3) {
            plan.mix(JavaMemberMix::All);
        }
        plan
    }

    /// Makes none, some or all of the servers imitate Java.
    pub fn mix(&mut self, mix: JavaMemberMix) {
        let servers = self.servers() as u64;
        let all = (1 << servers) - 1;
        let java = match mix {
            JavaMemberMix::Pure => 0,
            JavaMemberMix::Some => return,
            JavaMemberMix::All => 1 + hash(self.seed, JAVA, 1) % (all - 1),
            JavaMemberMix::Java => all,
        };
        let member = |n| match (java >> n & 1, hash(self.seed, JAVA, 2 + n) % 2) {
            (0, _) => MemberImplementation::Zooid,
            (_, 0) => MemberImplementation::Java38,
            _ => MemberImplementation::Java39,
        };
        self.kinds = (0..servers).map(member).collect();
    }

    /// The implementation of a server.
    pub fn kind(&self, s: usize) -> MemberImplementation {
        self.kinds
            .get(s)
            .copied()
            .unwrap_or(MemberImplementation::Zooid)
    }

    /// Whether any server imitates Java.
    pub(crate) fn has_java(&self) -> bool {
        self.kinds.iter().any(|kind| kind.is_java())
    }

    /// Whether a Java voter may be an observer master. Java does not track which of a master's
    /// servers owns a session, so it accepts a late write from a connection that the client has left.
    pub(crate) fn has_java_masters(&self) -> bool {
        let voters = if self.reconfig {
            self.servers()
        } else {
            self.voters
        };
        self.masters && (0..voters).any(|s| self.kind(s).is_java())
    }

    /// Caps network and disk latency well below `syncLimit`. Otherwise no learner could stay in
    /// sync.
    fn cap_latencies(&mut self) {
        let timeout_us = self.tick_ms * self.sync_limit * 1000;
        self.latency_us.1 = self.latency_us.1.min(timeout_us / 10);
        self.latency_us.0 = self.latency_us.0.min(self.latency_us.1);
        self.disk_us.1 = self.disk_us.1.min(timeout_us / 10);
        self.disk_us.0 = self.disk_us.0.min(self.disk_us.1);
    }

    /// Generates a short run that focuses on some kinds of faults. `shape` adjusts the plan, and
    /// `count` faults are drawn from `kinds`.
    pub fn themed(seed: u64, kinds: &[usize], count: u64, shape: impl Fn(&mut Plan)) -> Plan {
        let mut plan = Plan::varied(seed);
        plan.voters = 3;
        plan.observers = 0;
        plan.groups = None;
        plan.tick_ms = plan.tick_ms.min(200);
        plan.latency_us.1 = plan.latency_us.1.min(30_000);
        plan.latency_us.0 = plan.latency_us.0.min(1_000);
        plan.clients = plan.clients.max(3);
        plan.think_us = 100_000;
        plan.storm_us = 60_000_000;
        plan.calm_us = plan.tick_ms * 100_000 + 30_000_000;
        plan.reconfig = false;
        plan.mix(JavaMemberMix::Pure);
        shape(&mut plan);
        plan.clocks.resize(plan.servers(), 0);
        plan.cap_latencies();
        let allowed = kinds.iter().fold(0, |mask, kind| mask | 1 << kind);
        plan.faults = choose(&plan, allowed, count);
        plan.faults.append(&mut plan.scripted);
        plan.faults.sort_by_key(|fault| fault.at_us);
        plan
    }

    /// Whether this driver guarantee is broken on purpose.
    pub fn breaks(&self, promise: DriverGuarantee) -> bool {
        self.without == Some(Safeguard::Driver(promise))
    }

    /// The total number of servers.
    pub fn servers(&self) -> usize {
        self.voters + self.observers
    }

    /// The members as text, without version.
    pub fn members(&self) -> String {
        let mut text = String::new();
        for n in 1..=self.servers() {
            let role = if n <= self.voters {
                "participant"
            } else {
                "observer"
            };
            text += &format!("server.{n}=s{n}:2888:3888:{role};s{n}:2181\n");
        }
        for (n, (group, _)) in self.groups.iter().flatten().enumerate() {
            let members: Vec<String> = group.iter().map(usize::to_string).collect();
            text += &format!("group.{}={}\n", n + 1, members.join(":"));
        }
        for (group, weight) in self.groups.iter().flatten() {
            for member in group {
                text += &format!("weight.{member}={weight}\n");
            }
        }
        text
    }
}

/// Splits the voters into up to three groups, each with the weight of its members.
fn grouped(voters: usize, dice: &mut SimRng) -> Vec<(Vec<usize>, u64)> {
    let cut = 1 + dice.below(voters as u64 - 2) as usize;
    let first: Vec<usize> = (1..=cut).collect();
    let second: Vec<usize> = (cut + 1..voters).collect();
    let third = vec![voters];
    let last = dice.below(2);
    let groups = [(first, 1 + dice.below(3)), (second, 1), (third, last)];
    groups
        .into_iter()
        .filter(|(group, _)| !group.is_empty())
        .collect()
}

fn faults(plan: &Plan, minutes: u64) -> Vec<Fault> {
    let dice = &mut SimRng::new(plan.seed, FAULTS);
    // Swarm testing: each run enables only some kinds of faults, to exercise those more deeply.
    let allowed = dice.any() | dice.any();
    let per_minute = dice.of(&[0, 2, 6, 15]);
    choose(plan, allowed, (per_minute * minutes).min(150))
}

/// Draws `count` faults of the kinds whose bit is set in `allowed`.
pub fn choose(plan: &Plan, allowed: u64, count: u64) -> Vec<Fault> {
    let allowed = match plan.reconfig {
        true => allowed,
        false => allowed & !(1 << FaultKind::Reconfig(0).name().0),
    };
    let fault = |n| {
        let mut tries = (1..200).map(|attempt| one_fault(plan, n, attempt));
        tries.find(|fault| allowed >> fault.kind.name().0 & 1 == 1)
    };
    let mut faults: Vec<Fault> = (0..count).filter_map(fault).collect();
    faults.sort_by_key(|fault| fault.at_us);
    faults
}

fn one_fault(plan: &Plan, n: u64, attempt: u64) -> Fault {
    let dice = &mut SimRng::new(hash(plan.seed, FAULTS, n), attempt);
    let servers = plan.servers() as u64;
    let tick_us = plan.tick_ms * 1000;
    let server = dice.below(servers) as usize;
    let whom = match dice.below(4) {
        0 | 1 => FaultTarget::Leader,
        2 => FaultTarget::Other(server),
        _ => FaultTarget::Server(server),
    };
    let other = (server + 1 + dice.below(servers.max(2) - 1) as usize) % servers as usize;
    let steps = dice.of(&[1, 5, 20, 60, 200]);
    let step = 1 + dice.below(steps);
    let kind = match dice.below(28) {
        0 | 1 => FaultKind::Kill(whom),
        2 | 3 => FaultKind::Power(whom),
        4 => FaultKind::PowerAll,
        5..=7 => FaultKind::KillAtEffect(whom, step),
        8..=10 => FaultKind::PowerAtEffect(whom, step),
        11 => FaultKind::Stop(whom),
        12 | 13 => FaultKind::Pause(whom),
        14 => FaultKind::Isolate(whom),
        15 => FaultKind::Mute(whom),
        16 => FaultKind::Deaf(whom),
        17 => FaultKind::Split(1 + dice.below((1 << servers) - 2)),
        18 => FaultKind::OneWay(server, other),
        19 => FaultKind::Reset(whom),
        20 => FaultKind::Cut(server, other),
        21 => FaultKind::SlowLink(server, other),
        22 => FaultKind::SlowDisk(whom),
        23 => FaultKind::DiskError(whom),
        24 => FaultKind::Snapshot(whom),
        25 => FaultKind::Stranger(whom),
        _ => FaultKind::Reconfig(dice.any()),
    };
    // Faults come in bursts, which find more bugs than isolated faults do.
    let burst = hash(plan.seed, FAULTS, 1000 + n / 4) % plan.storm_us;
    let at_us = (burst + dice.below(tick_us * 8)).min(plan.storm_us);
    let scale = dice.of(&[1, 10, 100, 400, 1500]);
    let lasts_us = 1 + tick_us * scale * (50 + dice.below(100)) / 10_000;
    Fault {
        at_us,
        kind,
        lasts_us,
    }
}

/// A protocol safeguard that a mutation test disables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Safeguard {
    /// A safeguard in the peers, together with any others that would mask its absence.
    #[cfg(feature = "mutations")]
    Peer(&'static [Peer]),
    /// A guarantee of the code that drives a peer.
    Driver(DriverGuarantee),
}

/// A guarantee that a peer relies on its driver for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DriverGuarantee {
    /// A truncation is durable when it is reported complete.
    TruncationDurable,
    /// A truncation removes the snapshots that contain truncated transactions.
    TruncationDropsStates,
    /// An aborted snapshot transfer leaves the state unchanged.
    BrokenStateDropped,
    /// A disk error stops the server.
    DiskErrorEnds,
    /// An epoch file and its directory entry are durable when the write is reported complete.
    EpochDurable,
    /// A truncation keeps nothing after its zxid.
    TruncationExact,
    /// An installed snapshot is durable before older logs and snapshots are removed.
    StateBeforeRemoval,
}
