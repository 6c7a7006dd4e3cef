//! Runs with storage faults and operator mistakes.

use std::collections::BTreeMap;
use std::fmt;

use super::episode::{Ending, Episode, SECOND_US, Situation, StorageFault};
use super::plan::{FaultKind, Plan, choose};
use super::profile::Profile;
use super::run::{Outcome, run_recorded};
use crate::dice::SimRng;

/// The simulated time of a random run, in minutes.
pub const RUN_MINUTES: u64 = 30;

/// The time after the start of the last episode, in which it must end, µs.
const CALM_US: u64 = 180 * SECOND_US;

const EPISODES_PER_RUN: usize = 12;
const STORAGE: u64 = 0x5702;

/// The plan and the episodes of one run.
#[derive(Debug, Clone)]
pub struct StorageRun {
    plan: Plan,
    profile: Profile,
}

/// One kind of fault in one situation. It displays as its name, such as `Wipe/Lagging`.
#[derive(Debug, Clone, Copy)]
pub struct StorageScenario(StorageFault, Situation);

/// How often each kind of fault had each ending. It displays as a table.
#[derive(Debug, Clone, Default)]
pub struct StorageStats {
    pub(super) endings: BTreeMap<(StorageFault, Ending), u64>,
    pub(super) undetectable_faults: u64,
    pub(super) unreported_losses: u64,
}

impl StorageRun {
    /// Random episodes, most of which coincide with crashes and network faults.
    pub fn random(seed: u64) -> StorageRun {
        let dice = &mut SimRng::new(seed, STORAGE);
        let storm_us = RUN_MINUTES * 60 * SECOND_US - CALM_US;
        let reconfigures = dice.once_in(2);
        let faults = dice.of(&[40, 80, 160]);
        let mut run = StorageRun::new(seed, (storm_us, faults), reconfigures, dice);
        // Heartbeats are most of the cost of a run, and the rules must also hold without them.
        if dice.once_in(3) {
            run.profile.fast_failover = 0;
        }
        let mut scenarios = StorageScenario::all();
        scenarios.retain(|one| !reconfigures || one.0.allows_reconfiguration());
        for _ in 0..EPISODES_PER_RUN {
            let burst = run
                .plan
                .faults
                .get(dice.below(run.plan.faults.len() as u64) as usize);
            let at_us = burst.map_or(0, |fault| {
                fault.at_us.saturating_sub(dice.below(25 * SECOND_US))
            });
            let episode = dice.of(&scenarios).episode(at_us, dice.once_in(3), dice);
            run.profile.episodes.push(episode);
        }
        run.profile.episodes.sort_by_key(|episode| episode.at_us);
        // After a downgrade, a member may no longer know how the earlier epochs began.
        let mut knows_origin = true;
        run.profile.episodes.retain(|episode| {
            use StorageFault::*;
            knows_origin &= !matches!(episode.fault, JavaPeriod | ReleasePeriod | StaleRecord);
            knows_origin || episode.fault != ForeignVolume
        });
        run
    }

    fn new(
        seed: u64,
        (storm_us, faults): (u64, u64),
        reconfigures: bool,
        dice: &mut SimRng,
    ) -> StorageRun {
        let mut plan = Plan {
            clients: 3,
            think_us: 30 * SECOND_US,
            filler: 100,
            storm_us,
            calm_us: CALM_US,
            ..Plan::with_defaults(seed)
        };
        if reconfigures {
            let servers = dice.of(&[4, 5]);
            plan.voters = dice.of(&[1, 2, 3, 3]);
            (plan.observers, plan.reconfig) = (servers - plan.voters, true);
        } else if dice.once_in(6) {
            plan.voters = 4;
        }
        plan.clocks.resize(plan.servers(), 0);
        let reconfiguration = 1 << FaultKind::Reconfig(0).name().0;
        plan.faults = choose(&plan, dice.any() | dice.any() | reconfiguration, faults);
        let mut profile = Profile::of(&plan);
        profile.oversized_requests.clear();
        profile.has_read_only_config = reconfigures;
        // As after `zooid init`. A wiped founder could otherwise found a second ensemble in a partition.
        profile.autocreates = !reconfigures || plan.voters > 2 && dice.once_in(2);
        StorageRun { plan, profile }
    }

    /// Makes every member behave like a release without self-repair.
    #[must_use]
    pub fn unprotected(mut self) -> StorageRun {
        self.profile.self_repair = 0;
        self
    }

    /// Runs to the end. `story` requests the event log.
    pub fn run(&self, story: bool) -> (Outcome, StorageStats) {
        let (outcome, incidents) = run_recorded(&self.plan, &self.profile, story);
        let stats = StorageStats {
            endings: incidents.endings,
            undetectable_faults: incidents.undetectable_faults,
            unreported_losses: incidents.unreported_losses,
        };
        (outcome, stats)
    }
}

impl fmt::Display for StorageRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n{}", self.plan.summary(), self.profile)
    }
}

impl StorageScenario {
    /// Every scenario.
    pub fn all() -> Vec<StorageScenario> {
        let of = |fault: StorageFault| {
            fault
                .situations()
                .iter()
                .map(move |one| StorageScenario(fault, *one))
        };
        StorageFault::ALL.into_iter().flat_map(of).collect()
    }

    /// A short run with this episode. With an odd seed, no other fault coincides with it. Two seeds
    /// in eight reconfigure.
    pub fn setup(self, seed: u64) -> StorageRun {
        let dice = &mut SimRng::new(seed, STORAGE + self.0 as u64);
        let reconfigures = seed % 8 > 5 && self.0.allows_reconfiguration();
        let mut run = StorageRun::new(seed, (60 * SECOND_US, 6), reconfigures, dice);
        run.profile.episodes = vec![self.episode(10 * SECOND_US, seed % 2 == 1, dice)];
        run
    }

    fn episode(self, at_us: u64, is_undisturbed: bool, dice: &mut SimRng) -> Episode {
        let StorageScenario(fault, situation) = self;
        // These rely on particular members being up to date.
        let needs_control = situation == Situation::Majority
            || matches!(
                fault,
                StorageFault::CopiedDirectory
                    | StorageFault::RestoreQuorum
                    | StorageFault::StrayRestore
                    | StorageFault::StaleRecord
            );
        Episode {
            at_us,
            fault,
            situation,
            is_undisturbed: is_undisturbed || needs_control,
            seed: dice.any(),
        }
    }
}

impl fmt::Display for StorageScenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{:?}", self.0, self.1)
    }
}

impl StorageStats {
    /// Adds another run.
    pub fn add(&mut self, other: &StorageStats) {
        self.undetectable_faults += other.undetectable_faults;
        self.unreported_losses += other.unreported_losses;
        for (key, count) in &other.endings {
            *self.endings.entry(*key).or_default() += count;
        }
    }

    /// The number of episodes that ended.
    pub fn episodes(&self) -> u64 {
        self.endings.values().sum()
    }
}

impl fmt::Display for StorageStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use Ending::*;
        write!(
            f,
            "fault                injected unaffected   repaired     waited      reset       lost"
        )?;
        for fault in StorageFault::ALL {
            let counts = [Unaffected, Repaired, Waited, Reset, Lost]
                .map(|ending| self.endings.get(&(fault, ending)).copied().unwrap_or(0));
            let injected: u64 = counts.iter().sum();
            if injected > 0 {
                write!(f, "\n{:<18} {injected:>10}", format!("{fault:?}"))?;
                counts
                    .iter()
                    .try_for_each(|count| write!(f, " {count:>10}"))?;
            }
        }
        Ok(())
    }
}
