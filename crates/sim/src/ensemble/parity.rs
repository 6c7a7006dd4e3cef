//! Runs a disturbance with and without fast failover, and compares what it costs the clients.
//!
//! - P1: the default disconnects a client only if the disturbance endangers its session.
//! - P2: the default expires no more sessions of live clients.
//! - P3: the default frees a dead client's locks at most T/3 and two ticks later, outages aside.
//!
//! What a guarantee requires follows from the injected faults alone, so a slow recovery cannot excuse
//! its own cost.

use super::plan::FaultKind::{Isolate, Kill, Pause, Reset, SlowDisk};
use super::plan::FaultTarget::{Leader, Other, Server};
use super::plan::{Fault, FaultKind, Plan};
use super::profile::Profile;
use super::run::{Outcome, run_recorded};
use super::world::incidents::{Disconnect, Incidents};
use crate::dice::{SimRng, hash};

const MS: u64 = 1_000;
const SECOND: u64 = 1_000_000;

/// The time by which all clients are connected.
const STARTUP_US: u64 = 10 * SECOND;

/// The time that the members may take to serve again after an outage: the second between two SYN
/// packets, and an election.
const RECOVERY_US: u64 = 1250 * MS;

const PARITY: u64 = 0x9A21;

/// A disturbance that fast failover must not make worse.
#[derive(Debug, Clone, Copy)]
pub struct Disturbance {
    name: &'static str,
    shape: fn(&mut Setup),
}

/// A run, and the outages that its faults cause.
struct Setup {
    plan: Plan,
    profile: Profile,
    dice: SimRng,
    /// The start of each outage.
    outages: Vec<u64>,
    /// How long each outage keeps the faulty members from a quorum.
    outage_us: u64,
    /// Whether the other members have no working leader for that time either.
    affects_all: bool,
}

impl Disturbance {
    /// The name that selects it.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Runs a seed both ways. Returns the run with fast failover, unless only the other one fails.
    pub fn run(&self, seed: u64, story: bool) -> Outcome {
        let mut setup = Setup::new(hash(
            seed,
            PARITY,
            super::history::digest(self.name.as_bytes()),
        ));
        (self.shape)(&mut setup);
        setup.plan.clients = 3 * setup.plan.servers();
        setup.plan.clocks = vec![0; setup.plan.servers()];
        setup.plan.faults.sort_by_key(|fault| fault.at_us);
        let (mut outcome, default) = run_recorded(&setup.plan, &setup.profile, story);
        if outcome.failure.is_some() {
            return outcome;
        }
        let without = Profile {
            fast_failover: 0,
            ..setup.profile.clone()
        };
        let (mut other, baseline) = run_recorded(&setup.plan, &without, story);
        if let Some(why) = &mut other.failure {
            why.insert_str(0, "without fast failover: ");
            return other;
        }
        outcome.failure = setup.compare(&default, &baseline).err();
        outcome
    }
}

impl Setup {
    /// Three members with the default settings on a LAN, and clients that stay where they are.
    fn new(seed: u64) -> Setup {
        let plan = Plan {
            voters: 3,
            observers: 0,
            latency_us: (50, 300),
            disk_us: (100, 2 * MS),
            stalls: u64::MAX,
            think_us: SimRng::new(seed, 0).of(&[2, 20]) * SECOND,
            storm_us: STARTUP_US + 60 * SECOND,
            calm_us: 30 * SECOND,
            snapshot_every: 100_000,
            filler: 0,
            faults: Vec::new(),
            ..Plan::with_defaults(seed)
        };
        let profile = Profile {
            writers: 4,
            churn: 0,
            renegotiates: false,
            session_timeout_ms: Some(30_000),
            transfers: Vec::new(),
            oversized_requests: Vec::new(),
            ..Profile::of(&plan)
        };
        Setup {
            plan,
            profile,
            dice: SimRng::new(seed, PARITY),
            outages: Vec::new(),
            outage_us: 0,
            affects_all: false,
        }
    }

    fn fault(&mut self, at_us: u64, kind: FaultKind, lasts_us: u64) {
        self.plan.faults.push(Fault {
            at_us,
            kind,
            lasts_us,
        });
    }

    /// Repeats simultaneous faults for one of `lengths_ms`, with at least `calm_us` in between.
    fn repeat(&mut self, kinds: &[FaultKind], lengths_ms: &[u64], calm_us: u64) {
        self.outage_us = self.dice.of(lengths_ms) * MS;
        let mut at_us = STARTUP_US + SECOND + self.dice.below(2 * SECOND);
        while at_us + self.outage_us < self.plan.storm_us {
            self.outages.push(at_us);
            for kind in kinds {
                self.fault(at_us, *kind, self.outage_us);
            }
            at_us += self.outage_us + calm_us + self.dice.below(SECOND);
        }
    }

    fn choose_timeout(&mut self, seconds: &[i32]) {
        self.profile.session_timeout_ms = Some(self.dice.of(seconds) * 1000);
    }

    /// Adds one of `counts` observers, with or without observer masters and local sessions.
    fn choose_observers(&mut self, counts: &[usize]) {
        self.plan.observers = self.dice.of(counts);
        self.plan.masters = self.dice.once_in(2);
        self.profile.local_sessions = self.dice.once_in(2);
    }

    fn timeout_us(&self) -> u64 {
        self.profile.session_timeout_ms.unwrap_or_default() as u64 * MS
    }

    /// Whether an outage forces a disconnect. An idle client's session was last confirmed up to T/3
    /// before the outage, and nothing may make the client trust it beyond 2T/3.
    fn is_required(&self, lost: &Disconnect) -> bool {
        let length_us = self.outage_us + RECOVERY_US;
        let is_during = |start_us: &u64| {
            (start_us + self.timeout_us() / 4..=start_us + length_us).contains(&lost.at_us)
        };
        let has_lease = lost.is_global && self.profile.has_fast_failover_everywhere(&self.plan);
        length_us >= self.timeout_us() / 3
            && self.outages.iter().any(is_during)
            && (self.affects_all || lost.is_faulty)
            && (has_lease || lost.is_blocked)
    }

    fn compare(&self, default: &Incidents, baseline: &Incidents) -> Result<(), String> {
        let context = format!(
            "T is {} ms, and an outage lasts {} ms",
            self.timeout_us() / MS,
            self.outage_us / MS
        );
        if let Some(lost) = default
            .disconnects
            .iter()
            .find(|lost| !lost.follows_stale_handshake && !self.is_required(lost))
        {
            return Err(format!(
                "P1: no guarantee required client {} to lose server {} at {} ms; {} disconnects, and {} without fast failover; {context}",
                lost.client,
                lost.server + 1,
                lost.at_us / MS,
                default.disconnects.len(),
                baseline.disconnects.len()
            ));
        }
        // A local session cannot move, so it ends with a disconnect that the fault has forced.
        let local = default.disconnects.iter().filter(|lost| !lost.is_global);
        if default.expiries.len() > baseline.expiries.len() + local.count() {
            return Err(format!(
                "P2: live clients lost their sessions at {:?} us, and without fast failover at {:?} us; {context}",
                default.expiries, baseline.expiries
            ));
        }
        if self.profile.clients_die_us.is_none() {
            return Ok(());
        }
        let (freed_us, baseline_us) = (all_freed_us(default)?, all_freed_us(baseline)?);
        let outages = self
            .outages
            .iter()
            .filter(|at_us| **at_us < freed_us)
            .count() as u64;
        let limit_us = baseline_us
            + self.timeout_us() / 3
            + 2 * self.plan.tick_ms * MS
            + outages * self.outage_us;
        if freed_us > limit_us {
            return Err(format!(
                "P3: the last lock was freed at {freed_us} us, and without fast failover at {baseline_us} us; the limit is {limit_us} us; {context}"
            ));
        }
        Ok(())
    }
}

/// When the last session of a dead client expired.
fn all_freed_us(incidents: &Incidents) -> Result<u64, &'static str> {
    let times: Option<Vec<u64>> = incidents.locks.iter().map(|(_, at_us)| *at_us).collect();
    let times = times.ok_or("P3: a lock was never freed")?;
    times
        .into_iter()
        .max()
        .ok_or("P3: no client had a session when the clients died")
}

/// All disturbances.
pub const DISTURBANCES: &[Disturbance] = &[
    Disturbance {
        name: "clients_die_and_a_learner_keeps_rejoining",
        shape: |setup| {
            setup.choose_timeout(&[10]);
            setup.choose_observers(&[0, 1]);
            (setup.profile.clients_die_us, setup.profile.local_sessions) =
                (Some(STARTUP_US), false);
            let s = setup.dice.below(setup.plan.servers() as u64) as usize;
            setup.repeat(&[Reset(Other(s))], &[0], 5 * SECOND);
        },
    },
    Disturbance {
        name: "clients_die_and_the_leader_keeps_pausing",
        shape: |setup| {
            setup.choose_timeout(&[10, 20]);
            setup.profile.clients_die_us = Some(STARTUP_US);
            setup.repeat(&[Pause(Leader)], &[1000, 3000], 5 * SECOND);
        },
    },
    Disturbance {
        name: "all_links_drop_packets",
        shape: |setup| {
            setup.choose_timeout(&[10, 30, 30]);
            setup.choose_observers(&[0, 0, 2]);
            setup.affects_all = true;
            setup.repeat(
                &[0, 1, 2].map(|s| Isolate(Server(s))),
                &[1000, 2000, 5000],
                20 * SECOND,
            );
        },
    },
    Disturbance {
        name: "a_voter_is_cut_off",
        shape: |setup| {
            setup.choose_observers(&[0, 2]);
            let target = setup.dice.of(&[Leader, Other(0), Other(1)]);
            setup.repeat(&[Isolate(target)], &[700, 1500, 5000], 20 * SECOND);
        },
    },
    Disturbance {
        name: "an_observer_is_cut_off",
        shape: |setup| {
            setup.choose_timeout(&[10, 30, 30]);
            setup.choose_observers(&[1]);
            setup.repeat(&[Isolate(Server(3))], &[1500, 5000], 20 * SECOND);
        },
    },
    Disturbance {
        name: "a_member_is_down_and_another_pauses",
        shape: |setup| {
            setup.choose_observers(&[0, 0, 1]);
            setup.affects_all = true;
            // Every server starts within the first second.
            setup.fault(0, Isolate(Server(0)), SECOND);
            setup.fault(SECOND, Kill(Server(0)), setup.plan.storm_us);
            let s = setup.dice.of(&[1, 2]);
            setup.repeat(&[Pause(Server(s))], &[1000, 3000, 5000], 20 * SECOND);
        },
    },
    Disturbance {
        name: "the_leadership_moves_beside_a_slow_disk",
        shape: |setup| {
            setup.choose_observers(&[0, 0, 1]);
            setup.profile.slow_disk_us = Some(300 * MS);
            let target = setup.dice.of(&[Leader, Other(0)]);
            setup.fault(STARTUP_US, SlowDisk(target), 55 * SECOND);
            setup.profile.transfers = (1..=4).map(|n| n * 15 * SECOND).collect();
        },
    },
    Disturbance {
        name: "the_leader_freezes_beside_observer_masters",
        shape: |setup| {
            setup.choose_observers(&[2]);
            setup.plan.masters = true;
            setup.repeat(&[Pause(Leader)], &[3000, 8000], 15 * SECOND);
        },
    },
    Disturbance {
        name: "the_leader_freezes_during_a_migration",
        shape: |setup| {
            setup.choose_timeout(&[4, 6]);
            (setup.profile.fast_failover, setup.affects_all) = (!1, true);
            // The member without fast failover joins late, so that it does not lead.
            setup.fault(0, Isolate(Server(0)), 2 * SECOND);
            setup.repeat(&[Pause(Leader)], &[3000, 7000], 20 * SECOND);
        },
    },
    Disturbance {
        name: "all_members_are_throttled",
        shape: |setup| {
            setup.choose_timeout(&[4, 6, 30]);
            setup.profile.is_busy_at_faults = false;
            let spread_us = setup.dice.of(&[10, 400]) * MS;
            for s in 0..3 {
                let first_us = STARTUP_US + setup.dice.below(spread_us);
                for n in 0..75 {
                    setup.fault(first_us + n * 400 * MS, Pause(Server(s)), 380 * MS);
                }
            }
        },
    },
];
