//! The scenarios of fast failover: safety under faults aimed at one of its rules, and the
//! availability targets for the clients of healthy members.

#[cfg(feature = "mutations")]
use zooid_zab::mutations::PeerSafeguard;

use super::plan::FaultKind::{
    Cut, Deaf, Isolate, Kill, Mute, Pause, Power, PowerAll, Reconfig, Reset, SlowDisk, Split, Stop,
};
use super::plan::FaultTarget::{Leader, Other, Server};
use super::plan::{Fault, FaultKind, JavaMemberMix, Plan, Safeguard};
use super::profile::{ALL_SERVERS, Profile};
use super::run::{Outcome, run_with};
use super::scenarios::{
    CUT, ISOLATE, KILL, KILL_AT, MUTE, ONE_WAY, PAUSE, POWER, POWER_AT, RECONFIG, RESET, SLOW_DISK,
    SLOW_LINK, SPLIT, STOP,
};
use super::world::SimulationStats;
use crate::dice::{SimRng, hash};

/// One scenario of fast failover.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct FailoverScenario {
    /// The name of its test.
    pub name: &'static str,
    /// The events that a series of runs must cover.
    pub marks: &'static [&'static str],
    shape: fn(&mut Setup),
}

/// A run under construction.
struct Setup {
    plan: Plan,
    profile: Profile,
    dice: SimRng,
}

const MS: u64 = 1_000;
const SECOND: u64 = 1_000_000;

/// The time by which the first leader is established.
const STARTUP_US: u64 = 3 * SECOND;

const FAILOVER: u64 = 0xFA11;

impl FailoverScenario {
    /// The plan and the profile of a seed.
    pub fn setup(&self, seed: u64) -> (Plan, Profile) {
        let seed = hash(seed, FAILOVER, super::history::digest(self.name.as_bytes()));
        let plan = Plan::themed(seed, &[], 0, |plan| {
            (plan.tick_ms, plan.init_limit, plan.sync_limit) = (200, 10, 5);
            (plan.storm_us, plan.calm_us) = (15 * SECOND, 15 * SECOND);
            (plan.clients, plan.think_us) = (4, 30 * MS);
            (plan.latency_us, plan.disk_us) = ((100, 2 * MS), (500, 8 * MS));
            (plan.masters, plan.filler) = (false, 0);
        });
        let mut profile = Profile::of(&plan);
        (profile.fast_failover, profile.local_sessions) = (ALL_SERVERS, false);
        (profile.pipeline, profile.churn, profile.writers) = (12, 300, usize::MAX);
        profile.transfers.clear();
        profile.oversized_requests.clear();
        let mut setup = Setup {
            plan,
            profile,
            dice: SimRng::new(seed, FAILOVER),
        };
        (self.shape)(&mut setup);
        let Setup {
            mut plan, profile, ..
        } = setup;
        plan.clocks.resize(plan.servers(), 0);
        plan.faults.sort_by_key(|fault| fault.at_us);
        (plan, profile)
    }

    /// The events of [`FailoverScenario::marks`] that the runs in `stats` did not cover.
    pub fn missing(&self, stats: &SimulationStats) -> Vec<&'static str> {
        let marks = self.marks.iter().copied();
        marks
            .filter(|mark| !stats.marks.contains_key(mark))
            .collect()
    }

    /// Runs a seed, optionally with a safeguard disabled.
    pub fn run(&self, seed: u64, without: Option<Safeguard>) -> Outcome {
        let (mut plan, profile) = self.setup(seed);
        plan.without = without;
        run_with(&plan, &profile, false)
    }
}

/// Looks up a scenario by name.
pub fn failover_scenario(name: &str) -> Option<&'static FailoverScenario> {
    let mut all = FAILOVER_SCENARIOS.iter();
    all.find(|scenario| scenario.name == name)
}

impl Setup {
    fn fault(&mut self, at_us: u64, kind: FaultKind, lasts_us: u64) {
        self.plan.faults.push(Fault {
            at_us,
            kind,
            lasts_us,
        });
    }

    /// Adds `count` random faults of the given kinds.
    fn random_faults(&mut self, kinds: &[usize], count: u64) {
        let allowed = kinds.iter().fold(0, |mask, kind| mask | 1 << kind);
        let faults = super::plan::choose(&self.plan, allowed, count);
        self.plan.faults.extend(faults);
    }

    /// Calls `round` with the start time of each period of the fault phase.
    fn every(&mut self, period_us: u64, round: impl Fn(&mut Setup, u64)) {
        for n in 0..(self.plan.storm_us - STARTUP_US) / period_us {
            let at_us = STARTUP_US + n * period_us + self.dice.below(200 * MS);
            round(self, at_us);
        }
    }

    /// Keeps the whole log, so that no member needs a snapshot.
    fn synchronize_from_log(&mut self) {
        (self.plan.history_entries, self.plan.from_log) = (500, true);
        (self.plan.snapshot_every, self.plan.purging) = (1_000_000, 0);
    }

    /// Uses sessions that can expire within one fault.
    fn short_sessions(&mut self, timeout_ms: i32) {
        self.plan.tick_ms = 100;
        self.plan.sync_limit = 20;
        self.profile.session_timeout_ms = Some(timeout_ms);
    }

    /// Repeatedly defers the replies to most reads, for more than twice the session timeout.
    fn memory_shortages(&mut self) {
        self.short_sessions(900);
        (self.profile.padding_bytes, self.profile.renegotiates) = (5 << 10, false);
        self.every(3 * SECOND, |setup, at_us| {
            let shortage = at_us - 500 * MS..at_us + 1500 * MS;
            setup.profile.memory_shortages.push(shortage);
        });
    }

    /// Delays requests for as long as a rate limit may.
    fn throttle(&mut self) {
        self.short_sessions(900);
        (self.profile.rate_limit, self.profile.renegotiates) =
            (Some(self.dice.of(&[1, 2, 5])), false);
    }

    /// Repeatedly blocks the output of two members, which still post events, and then freezes them.
    fn mute_and_freeze(&mut self) {
        self.short_sessions(900);
        (self.plan.voters, self.plan.clients) = (5, 12);
        (self.plan.think_us, self.profile.writers) = (100 * MS, 3);
        self.every(3 * SECOND, |setup, at_us| {
            let first = setup.dice.below(5) as usize;
            for s in [first, (first + 1) % 5] {
                setup.fault(at_us, Mute(Server(s)), 2 * SECOND);
                let frozen_us = at_us + 450 * MS + setup.dice.below(300 * MS);
                setup.fault(frozen_us, Pause(Server(s)), 1300 * MS);
            }
        });
    }

    /// Three members with the default settings on a LAN, and clients that stay where they are.
    fn availability_target(&mut self, max_write_gap_us: u64) {
        self.synchronize_from_log();
        let plan = &mut self.plan;
        (plan.tick_ms, plan.stalls, plan.clients) = (2000, u64::MAX, 8);
        (plan.latency_us, plan.disk_us) = ((50, 300), (100, 2 * MS));
        (plan.storm_us, plan.calm_us) = (STARTUP_US + 2 * TARGET_PERIOD_US, 20 * SECOND);
        plan.think_us = 200 * MS;
        let profile = &mut self.profile;
        (profile.churn, profile.renegotiates) = (0, false);
        profile.thread_delay_us = profile.thread_delay_us.min(200);
        profile.client_delay_us = profile.client_delay_us.min(300);
        profile.session_timeout_ms = Some(10_000);
        profile.max_write_gap_us = Some(max_write_gap_us);
        profile.forbids_expiry = true;
    }

    /// Repeats a fault of the leader, which its healthy members must hide from their clients.
    fn hide(&mut self, kind: FaultKind, max_write_gap_us: u64) {
        self.availability_target(max_write_gap_us);
        self.every(TARGET_PERIOD_US, |setup, at_us| {
            setup.fault(at_us, kind, 12 * SECOND);
        });
    }
}

/// The time between two faults in a run with availability targets.
const TARGET_PERIOD_US: u64 = 18 * SECOND;

/// The longest write gap after a leader has announced its end, or its process has died.
const MAX_HANDOVER_GAP_US: u64 = 50 * MS;

/// The longest write gap after a leader has gone silent.
const MAX_DETECTION_GAP_US: u64 = SECOND;

const WAITED_FOR_MEMORY: &str = "a reply that waited for memory";
const DELAYED: &str = "a delayed request";
const KEPT: &str = "a reply on a connection kept across an election";
const KEPT_IN_EPOCH: &str = "a reply on a connection kept within an epoch";
const ANSWERED_FROM_HISTORY: &str = "a write answered from the next leader's history";
const RESUBMITTED: &str = "a write submitted to the next leader";
const TREE_KEPT: &str = "a TRUNC that kept the tree";
const EXPIRED: &str = "a session that expired";

/// All scenarios of fast failover.
pub const FAILOVER_SCENARIOS: &[FailoverScenario] = &[
    FailoverScenario {
        name: "the_leader_fails_during_a_pipeline",
        marks: &[KEPT, ANSWERED_FROM_HISTORY, RESUBMITTED, "SNAP"],
        shape: |setup| {
            setup.plan.observers = setup.dice.below(2) as usize;
            setup.plan.think_us = 15 * MS;
            setup.profile.churn = 60;
            setup.random_faults(&[KILL_AT, POWER_AT, STOP], 4);
            setup.every(SECOND, |setup, at_us| {
                let kind = setup.dice.of(&[Kill(Leader), Power(Leader), Reset(Leader)]);
                let lasts_us = 300 * MS + setup.dice.below(2);
                setup.fault(at_us, kind, lasts_us);
            });
        },
    },
    FailoverScenario {
        name: "a_second_leader_fails_before_its_quorum",
        marks: &[KEPT, TREE_KEPT],
        shape: |setup| {
            setup.synchronize_from_log();
            setup.plan.voters = 5;
            setup.plan.disk_us = (5 * MS, 30 * MS);
            setup.every(2 * SECOND, |setup, at_us| {
                // Only one follower gets the last proposals, and passes them on as the next leader.
                let heir = setup.dice.below(5) as usize;
                for s in (0..5).filter(|s| *s != heir) {
                    setup.fault(at_us, Deaf(Other(s)), 100 * MS);
                }
                setup.fault(at_us + 90 * MS, Reset(Leader), 2);
                setup.fault(at_us + 90 * MS, Kill(Leader), SECOND);
                let later_us = at_us + 100 * MS + setup.dice.below(400 * MS);
                let kind = setup.dice.of(&[Kill(Server(heir)), Isolate(Server(heir))]);
                setup.fault(later_us, kind, 700 * MS);
            });
        },
    },
    FailoverScenario {
        name: "a_link_breaks_within_an_epoch",
        marks: &[KEPT_IN_EPOCH],
        shape: |setup| {
            setup.synchronize_from_log();
            setup.random_faults(&[CUT, SLOW_LINK], 6);
            setup.every(SECOND, |setup, at_us| {
                // The requests from the old link are still uncommitted when the member is back.
                let s = setup.dice.below(3) as usize;
                for other in (0..3).filter(|other| *other != s) {
                    setup.fault(at_us, SlowDisk(Server(other)), 200 * MS);
                    // An odd duration selects the newer link, which is usually the quorum port's.
                    let choice = setup.dice.of(&[1, 3]);
                    setup.fault(at_us + 150 * MS, Cut(s, other), choice);
                }
            });
        },
    },
    FailoverScenario {
        name: "a_client_moves_while_the_leader_changes",
        marks: &[KEPT, "a move mark", "an abandoned connection"],
        shape: |setup| {
            setup.synchronize_from_log();
            setup.profile.churn = 8;
            setup.random_faults(&[SLOW_LINK, PAUSE, ISOLATE], 4);
            setup.every(700 * MS, |setup, at_us| {
                setup.fault(at_us, Kill(Leader), 100 * MS);
            });
        },
    },
    FailoverScenario {
        name: "a_member_misses_an_epoch_without_move_marks",
        marks: &["an abandoned connection"],
        shape: |setup| {
            setup.synchronize_from_log();
            (setup.plan.voters, setup.plan.clients) = (5, 8);
            (setup.plan.think_us, setup.plan.stalls) = (300 * MS, u64::MAX);
            (setup.profile.fast_failover, setup.profile.churn) = (0b10001, 3);
            setup.every(1500 * MS, |setup, at_us| {
                // A server without fast failover leads while the first is paused, and the fifth
                // leads before and afterwards.
                setup.fault(at_us, Pause(Server(0)), 601 * MS);
                setup.fault(at_us + MS, Kill(Server(4)), 300 * MS);
                setup.fault(at_us + 600 * MS, Kill(Leader), 400 * MS);
            });
        },
    },
    FailoverScenario {
        name: "a_deposed_leader_keeps_answering",
        marks: &[EXPIRED, "a sync while leaders changed"],
        shape: |setup| {
            let timeout_ms = setup.dice.of(&[600, 10_000]);
            setup.short_sessions(timeout_ms);
            (setup.plan.clients, setup.profile.writers) = (7, 1);
            setup.plan.think_us = 80 * MS;
            setup.every(3 * SECOND, |setup, at_us| {
                setup.fault(at_us, Isolate(Leader), 1500 * MS);
                // Restarted followers elect a leader sooner. But their clients move to the old one,
                // whose syncs then wait for move marks that never commit.
                let restarts = setup.profile.session_timeout_ms < Some(1000);
                for s in (0..3).filter(|_| restarts) {
                    setup.fault(at_us + MS, Kill(Other(s)), 5 * MS);
                }
            });
        },
    },
    FailoverScenario {
        name: "a_leader_that_could_not_hear_expires_no_session",
        marks: &["a client that gave up on a silent server"],
        shape: |setup| {
            setup.plan.storm_us = STARTUP_US + 16 * SECOND;
            (setup.plan.sync_limit, setup.plan.stalls) = (25, u64::MAX);
            setup.plan.think_us = 200 * MS;
            setup.profile.session_timeout_ms = Some(3000);
            // A new leader knows only the original timeout, so a longer one carries no guarantee.
            setup.profile.renegotiates = false;
            (setup.profile.churn, setup.profile.forbids_expiry) = (0, true);
            setup.every(8 * SECOND, |setup, at_us| {
                let all = [Pause(Server(0)), Pause(Server(1)), Pause(Server(2))];
                let followers = [Pause(Other(0)), Pause(Other(1)), Pause(Other(2))];
                let cut = [Isolate(Server(0)), Isolate(Server(1))];
                for kind in setup
                    .dice
                    .of(&[&all[..], &all, &followers, &cut, &[Pause(Leader)]])
                {
                    setup.fault(at_us, *kind, 4 * SECOND);
                }
            });
        },
    },
    FailoverScenario {
        name: "a_member_answers_and_freezes",
        marks: &[EXPIRED],
        shape: |setup| {
            setup.short_sessions(900);
            setup.profile.writers = 1;
            (setup.plan.voters, setup.plan.clients) = (5, 8);
            (setup.plan.think_us, setup.profile.renegotiates) = (100 * MS, true);
            setup.every(3 * SECOND, |setup, at_us| {
                let s = setup.dice.below(5) as usize;
                let pair = 1 << s | 1 << ((s + 1) % 5);
                let cut = setup
                    .dice
                    .of(&[Isolate(Server(s)), Mute(Server(s)), Split(pair)]);
                setup.fault(at_us, cut, 2 * SECOND);
                let freeze = setup.dice.of(&[Pause(Server(s)), Power(Server(s))]);
                // Shortly before the member would close the connections itself.
                let frozen_us = at_us + 450 * MS + setup.dice.below(150 * MS);
                setup.fault(frozen_us, freeze, 1300 * MS);
            });
        },
    },
    FailoverScenario {
        name: "a_client_closes_its_session_on_a_cut_off_member",
        marks: &[EXPIRED],
        shape: |setup| {
            setup.mute_and_freeze();
            setup.profile.churn = 12;
        },
    },
    FailoverScenario {
        name: "a_linearizable_read_waits_on_a_cut_off_member",
        marks: &[EXPIRED],
        shape: |setup| {
            setup.mute_and_freeze();
            setup.profile.linearizable_reads = true;
        },
    },
    FailoverScenario {
        name: "a_client_keeps_sending_to_a_cut_off_member",
        marks: &[EXPIRED],
        shape: |setup| {
            setup.short_sessions(400);
            (setup.plan.clients, setup.plan.think_us) = (8, 80 * MS);
            setup.profile.pipeline = 64;
            setup.every(3 * SECOND, |setup, at_us| {
                let s = setup.dice.below(3) as usize;
                let cut = setup.dice.of(&[Isolate(Other(s)), Mute(Other(s))]);
                setup.fault(at_us, cut, 1500 * MS);
            });
        },
    },
    FailoverScenario {
        name: "watches_fire_across_elections",
        marks: &["a watch event after an election"],
        shape: |setup| {
            setup.synchronize_from_log();
            setup.profile.churn = 0;
            setup.random_faults(&[KILL, RESET, ISOLATE, CUT], 12);
        },
    },
    FailoverScenario {
        name: "reads_keep_their_place_between_pipelined_writes",
        marks: &[KEPT, "a read ahead of a pipelined write"],
        shape: |setup| {
            setup.plan.storm_us = 8 * SECOND;
            setup.profile.pipeline = 32;
            setup.random_faults(&[KILL, RESET, SLOW_DISK], 6);
        },
    },
    FailoverScenario {
        name: "local_sessions_are_upgraded_during_elections",
        marks: &[KEPT, "a local session that was upgraded"],
        shape: |setup| {
            setup.plan.observers = 1;
            setup.plan.masters = setup.dice.once_in(2);
            (setup.profile.local_sessions, setup.profile.churn) = (true, 20);
            setup.random_faults(&[KILL, KILL_AT, RESET, ISOLATE, CUT], 16);
        },
    },
    FailoverScenario {
        name: "nodes_are_swept_during_elections",
        marks: &[KEPT, "a swept TTL node", "a swept container"],
        shape: |setup| {
            setup.profile.sweep_interval_ms = 50;
            setup.random_faults(&[KILL, PAUSE, SLOW_DISK], 12);
        },
    },
    FailoverScenario {
        name: "a_request_breaks_the_link_to_the_leader",
        marks: &[KEPT_IN_EPOCH, "an oversized request"],
        shape: |setup| {
            setup.synchronize_from_log();
            setup.plan.observers = setup.dice.below(2) as usize;
            (setup.plan.masters, setup.plan.think_us) = (setup.dice.once_in(2), 200 * MS);
            setup.every(2 * SECOND, |setup, at_us| {
                setup.profile.oversized_requests.push(at_us);
            });
        },
    },
    FailoverScenario {
        name: "a_client_moves_behind_an_observer_master",
        marks: &["an observer goes to a follower", "an abandoned connection"],
        shape: |setup| {
            (setup.plan.observers, setup.plan.masters) = (3, true);
            setup.profile.fast_failover = setup.dice.of(&[0, ALL_SERVERS, ALL_SERVERS]);
            setup.profile.churn = 4;
            setup.random_faults(&[SLOW_LINK, MUTE, CUT], 16);
        },
    },
    FailoverScenario {
        name: "a_client_waits_for_memory_for_longer_than_its_timeout",
        marks: &[WAITED_FOR_MEMORY],
        shape: |setup| {
            setup.memory_shortages();
            (setup.profile.churn, setup.profile.forbids_expiry) = (0, true);
        },
    },
    FailoverScenario {
        name: "a_client_waits_for_memory_on_a_cut_off_member",
        marks: &[WAITED_FOR_MEMORY],
        shape: |setup| {
            setup.memory_shortages();
            setup.mute_and_freeze();
        },
    },
    FailoverScenario {
        name: "no_connection_starves_at_a_full_write_window",
        marks: &[DELAYED],
        shape: |setup| {
            // Nine connections share half of the window, so each of four pipelined writes may wait
            // for about 18 commits of 10 ms. A starved one would wait until the load ends.
            setup.availability_target(SECOND);
            setup.profile.pipeline = 4;
            setup.plan.storm_us = STARTUP_US + 2 * SECOND;
            (setup.plan.clients, setup.plan.think_us) = (12, 10 * MS);
            (setup.plan.disk_us, setup.profile.max_fan_out) = ((2 * MS, 4 * MS), 20_000);
        },
    },
    FailoverScenario {
        name: "delayed_requests_keep_their_order_across_elections",
        marks: &[DELAYED, KEPT],
        shape: |setup| {
            (setup.profile.rate_limit, setup.profile.max_fan_out) =
                setup.dice.of(&[(Some(20), 0), (None, 100_000)]);
            setup.profile.churn = 30;
            setup.random_faults(&[KILL, RESET, ISOLATE, PAUSE, STOP], 10);
        },
    },
    FailoverScenario {
        name: "throttled_clients_keep_their_connections",
        marks: &[DELAYED],
        shape: |setup| {
            setup.availability_target(u64::MAX);
            (setup.plan.storm_us, setup.plan.calm_us) = (15 * SECOND, 10 * SECOND);
            setup.throttle();
        },
    },
    FailoverScenario {
        name: "a_client_is_throttled_on_a_cut_off_member",
        marks: &[DELAYED],
        shape: |setup| {
            setup.throttle();
            setup.mute_and_freeze();
        },
    },
    FailoverScenario {
        name: "members_with_and_without_fast_failover",
        marks: &[KEPT],
        shape: |setup| {
            setup.plan.voters = 5;
            if setup.dice.once_in(2) {
                let groups = vec![(vec![1, 2], 2), (vec![3, 4], 1), (vec![5], 1)];
                setup.plan.groups = Some(groups);
            }
            if cfg!(feature = "mutations") && setup.dice.once_in(2) {
                setup.plan.mix(JavaMemberMix::All);
            } else {
                setup.profile.fast_failover = !(1 << setup.dice.below(5));
            }
            setup.profile.churn = 30;
            setup.random_faults(&[KILL, RESET, ISOLATE, PAUSE, SPLIT, STOP], 16);
        },
    },
    FailoverScenario {
        name: "the_membership_changes_while_clients_are_held",
        marks: &[KEPT, "a reconfiguration"],
        shape: |setup| {
            (setup.plan.voters, setup.plan.reconfig) = (5, true);
            setup.profile.churn = 60;
            setup.random_faults(&[RECONFIG, KILL, POWER, MUTE, ONE_WAY], 16);
        },
    },
    FailoverScenario {
        name: "the_power_fails_while_a_voter_is_added",
        marks: &["a reconfiguration", "a server that joins"],
        shape: |setup| {
            (setup.plan.voters, setup.plan.reconfig) = (3, true);
            (setup.plan.storm_us, setup.profile.churn) = (10 * SECOND, 0);
            // The first request removes the third server, and the second adds it again.
            setup.fault(STARTUP_US, Reconfig(2), 0);
            let at_us = 8 * SECOND;
            setup.fault(at_us, Reconfig(2), 0);
            // Only one of the other two logs the second proposal.
            let s = setup.dice.below(2) as usize;
            setup.fault(at_us, Deaf(Server(s)), 200 * MS);
            setup.fault(at_us + 150 * MS, PowerAll, 300 * MS);
        },
    },
    FailoverScenario {
        name: "clients_do_not_notice_a_killed_leader",
        marks: &[KEPT],
        shape: |setup| setup.hide(Kill(Leader), MAX_HANDOVER_GAP_US),
    },
    FailoverScenario {
        name: "clients_do_not_notice_a_stopped_leader",
        marks: &[KEPT, "an orderly stop"],
        shape: |setup| setup.hide(Stop(Leader), MAX_HANDOVER_GAP_US),
    },
    FailoverScenario {
        name: "clients_do_not_notice_a_leadership_transfer",
        marks: &[KEPT, "a leadership transfer"],
        shape: |setup| {
            setup.availability_target(MAX_HANDOVER_GAP_US);
            setup.every(4 * SECOND, |setup, at_us| {
                setup.profile.transfers.push(at_us);
            });
        },
    },
    FailoverScenario {
        name: "clients_do_not_notice_a_frozen_leader",
        marks: &[KEPT],
        shape: |setup| setup.hide(Pause(Leader), MAX_DETECTION_GAP_US),
    },
    FailoverScenario {
        name: "clients_do_not_notice_a_cut_off_leader",
        marks: &[KEPT],
        shape: |setup| setup.hide(Isolate(Leader), MAX_DETECTION_GAP_US),
    },
    FailoverScenario {
        name: "clients_do_not_notice_a_leader_that_cannot_send",
        marks: &[KEPT],
        shape: |setup| setup.hide(Mute(Leader), MAX_DETECTION_GAP_US),
    },
    FailoverScenario {
        name: "clients_do_not_notice_a_leader_that_cannot_receive",
        marks: &[KEPT],
        shape: |setup| setup.hide(Deaf(Leader), MAX_DETECTION_GAP_US),
    },
    FailoverScenario {
        name: "writes_continue_after_a_permitted_stop",
        marks: &[
            "a hung disk",
            "a stop that the verdict permits",
            "a stop that the verdict rightly refuses",
        ],
        shape: |setup| {
            setup.plan.voters = setup.dice.of(&[3, 3, 5]);
            (setup.plan.storm_us, setup.profile.follows_verdict) = (22 * SECOND, true);
            let count = 1 + setup.dice.below(setup.plan.voters as u64 / 2 + 1);
            setup.random_faults(&[SLOW_DISK, ONE_WAY], count);
            let others = setup.dice.below(2);
            setup.random_faults(&[KILL, POWER, PAUSE, ISOLATE, MUTE], others);
            for fault in &mut setup.plan.faults {
                (fault.at_us, fault.lasts_us) = (STARTUP_US, 19 * SECOND);
            }
        },
    },
];

/// Each safeguard of fast failover, with the scenario that must detect its absence.
#[cfg(feature = "mutations")]
pub const FAILOVER_SAFEGUARDS: &[(&[PeerSafeguard], &str)] = &[
    (
        &[PeerSafeguard::QueuedReadsWait],
        "reads_keep_their_place_between_pipelined_writes",
    ),
    (
        &[PeerSafeguard::SyncNeedsQuorum],
        "a_deposed_leader_keeps_answering",
    ),
    (
        &[PeerSafeguard::RenewalNeedsQuorum],
        "a_deposed_leader_keeps_answering",
    ),
    (
        &[PeerSafeguard::RepliesNeedLease],
        "a_member_answers_and_freezes",
    ),
    (
        &[PeerSafeguard::ClosingClientNeedsLease],
        "a_client_closes_its_session_on_a_cut_off_member",
    ),
    (
        &[PeerSafeguard::NonVoterEndsRound],
        "the_power_fails_while_a_voter_is_added",
    ),
    (
        &[PeerSafeguard::LeaseTimeoutCloses],
        "a_client_keeps_sending_to_a_cut_off_member",
    ),
    (
        &[PeerSafeguard::ExpiryNeedsContact],
        "a_leader_that_could_not_hear_expires_no_session",
    ),
    (
        &[PeerSafeguard::HeldTreeStaysCommitted],
        "a_second_leader_fails_before_its_quorum",
    ),
    (
        &[PeerSafeguard::MoveClosesConnection],
        "a_client_moves_while_the_leader_changes",
    ),
    (
        &[PeerSafeguard::HeldWritesMatched],
        "the_leader_fails_during_a_pipeline",
    ),
    (
        &[PeerSafeguard::RejoinBarrier],
        "a_link_breaks_within_an_epoch",
    ),
    (
        &[PeerSafeguard::MissedEpochDisconnects],
        "a_member_misses_an_epoch_without_move_marks",
    ),
];
