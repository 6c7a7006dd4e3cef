//! Aggregates and prints the statistics of runs.

use std::fmt;

use super::{FAST_FAILOVER_SECONDS, SimulationStats};
use crate::ensemble::plan::{FAULT_KIND_COUNT, Fault, FaultKind, FaultTarget, Plan};

/// The events that a long series of runs must cover.
const REQUIRED_COVERAGE: &[&str] = &[
    "DIFF",
    "TRUNC",
    "SNAP",
    "TRUNC on disk",
    "SNAP on disk",
    "UPTODATE",
    "a leader was established",
    "a follower serves",
    "an observer serves",
    "a server that stopped serving",
    "a crash between two effects",
    "a crash that lost what was not durable",
    "a disk that failed",
    "an orderly stop",
    "a snapshot",
    "a purged log",
    "transactions from the log",
    "a proposal in the initial history",
    "a commit between NEWLEADER and UPTODATE",
    "an ACKEPOCH that tells only a position",
    "bytes for a server that died",
    "a refused dial",
    "a dial without an answer",
    "a sync through the leader",
    "a sync while leaders changed",
    "a session that moved",
    "a read right after a write was left undecided",
    "a session that had gone",
    "a session that expired",
    "a refused write",
    "a reconfiguration",
    "a leader that hands over",
    "a server that joins",
    "an observer goes to a follower",
    "a reply on a connection kept across an election",
    "a reply on a connection kept within an epoch",
    "a write answered from the next leader's history",
    "a write submitted to the next leader",
    "a TRUNC that kept the tree",
    "a watch event after an election",
    "a read ahead of a pipelined write",
    "a linearizable read",
    "a move mark",
    "an abandoned connection",
    "a client that gave up on a silent server",
    "a local session that was upgraded",
    "a leadership transfer",
    "a swept TTL node",
    "a swept container",
    "a request that an ACL refused",
    "a restored watch that fired at once",
    "a large write",
    "a resent write",
    "an oversized request",
    "a client that died silently",
];

/// Additional events to cover when Java members are available.
const REQUIRED_MIXED_COVERAGE: &[&str] = &[
    "a member of Java follows one of Zooid",
    "a member of Zooid follows one of Java",
    "a run with members of Java",
];

impl SimulationStats {
    /// Adds another run.
    pub fn add(&mut self, other: &SimulationStats) {
        self.time_us += other.time_us;
        self.mixed_us += other.mixed_us;
        for (sum, count) in self.faults.iter_mut().zip(other.faults) {
            *sum += count;
        }
        self.effects += other.effects;
        self.votes += other.votes;
        self.packets += other.packets;
        self.roles += other.roles;
        self.proposed += other.proposed;
        self.delivered += other.delivered;
        self.writes += other.writes;
        self.answered += other.answered;
        self.refused += other.refused;
        self.unknown += other.unknown;
        self.reads += other.reads;
        self.syncs += other.syncs;
        self.strict_syncs += other.strict_syncs;
        self.recovery_us = self.recovery_us.max(other.recovery_us);
        for (what, count) in &other.marks {
            *self.marks.entry(what).or_default() += count;
        }
    }

    /// The total simulated time, in hours.
    pub fn hours(&self) -> f64 {
        self.time_us as f64 / 3.6e9
    }

    /// The required events and faults that no run covered.
    pub fn missing(&self) -> Vec<String> {
        let mixed = if cfg!(feature = "mutations") {
            REQUIRED_MIXED_COVERAGE
        } else {
            &[]
        };
        let all = REQUIRED_COVERAGE.iter().chain(mixed);
        let marks = all.filter(|mark| !self.marks.contains_key(**mark));
        let names = fault_names();
        let faults = (0..FAULT_KIND_COUNT).filter(|n| self.faults[*n] == 0);
        let faults = faults.map(|n| format!("fault: {}", names[n]));
        marks.map(|mark| (*mark).to_owned()).chain(faults).collect()
    }
}

fn fault_names() -> Vec<&'static str> {
    let who = FaultTarget::Leader;
    let all = [
        FaultKind::Kill(who),
        FaultKind::Power(who),
        FaultKind::PowerAll,
        FaultKind::KillAtEffect(who, 1),
        FaultKind::PowerAtEffect(who, 1),
        FaultKind::Stop(who),
        FaultKind::Pause(who),
        FaultKind::Isolate(who),
        FaultKind::Mute(who),
        FaultKind::Deaf(who),
        FaultKind::Split(1),
        FaultKind::OneWay(0, 1),
        FaultKind::Reset(who),
        FaultKind::Cut(0, 1),
        FaultKind::SlowLink(0, 1),
        FaultKind::SlowDisk(who),
        FaultKind::DiskError(who),
        FaultKind::Snapshot(who),
        FaultKind::Stranger(who),
        FaultKind::Reconfig(0),
    ];
    all.iter().map(|kind| kind.name().1).collect()
}

impl fmt::Display for SimulationStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = fault_names();
        let faults: Vec<String> = (0..FAULT_KIND_COUNT)
            .map(|n| format!("{} {}", names[n], self.faults[n]))
            .collect();
        writeln!(
            f,
            "{:.1} ensemble-hours ({:.1} with members of Java, {:.1} with fast failover on every \
             member), {} faults: {}",
            self.hours(),
            self.mixed_us as f64 / 3.6e9,
            self.marks
                .get(FAST_FAILOVER_SECONDS)
                .map_or(0.0, |seconds| *seconds as f64 / 3600.0),
            self.faults.iter().sum::<u64>(),
            faults.join(", ")
        )?;
        writeln!(
            f,
            "peers: {} effects, {} packets, {} votes, {} changes of role",
            self.effects, self.packets, self.votes, self.roles
        )?;
        writeln!(
            f,
            "requests: {} writes ({} answered, {} refused), {} reads, {} syncs ({} of them had to \
             see everything), {} without an outcome; {} transactions made, {} delivered",
            self.writes,
            self.answered,
            self.refused,
            self.reads,
            self.syncs,
            self.strict_syncs,
            self.unknown,
            self.proposed,
            self.delivered
        )?;
        let well = self.recovery_us as f64 / 1e6;
        writeln!(f, "longest recovery after the faults ended: {well:.3} s")?;
        write!(f, "seen:")?;
        for (what, count) in &self.marks {
            write!(f, "\n  {count:>9} {what}")?;
        }
        Ok(())
    }
}

impl Plan {
    /// A one-line summary of the plan.
    pub fn summary(&self) -> String {
        let last = self.faults.iter().map(|fault: &Fault| fault.at_us).max();
        format!(
            "seed {}: {} voters, {} observers, groups {:?}, tick {} ms, limits {}/{}, memory {}, \
             ways {:?} us, disk {:?} us, {} clients, {} faults until {} s of {} s, reconfig {}, \
             masters {}, {:?}",
            self.seed,
            self.voters,
            self.observers,
            self.groups,
            self.tick_ms,
            self.init_limit,
            self.sync_limit,
            self.history_entries,
            self.latency_us,
            self.disk_us,
            self.clients,
            self.faults.len(),
            last.unwrap_or(0) / 1_000_000,
            self.storm_us / 1_000_000,
            self.reconfig,
            self.masters,
            self.kinds
        )
    }
}
