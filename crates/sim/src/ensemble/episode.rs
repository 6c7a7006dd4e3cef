//! The storage faults and operator mistakes of a run, and the steps that stage each one.

use crate::dice::SimRng;

/// A storage fault, an operator's mistake, or a procedure that must not be taken for one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StorageFault {
    Wipe,
    MissingFile,
    ShortFile,
    ZeroedSector,
    FlippedBit,
    BadEpochFile,
    UnmountedLog,
    /// The member gets the log volume of another ensemble.
    ForeignLog,
    /// The disk reverts to an earlier state.
    OldImage,
    /// The member gets a disk of another ensemble.
    ForeignVolume,
    /// A standalone server accepts writes on the member's directory.
    StandaloneDetour,
    /// The directory of a standalone server and empty ones form an ensemble.
    Growth,
    /// One member is restored from a backup, and the others are emptied.
    RestoreOne,
    /// Each member is restored separately, into a different epoch.
    RestoreEach,
    /// A quorum is restored, and the others return later with the abandoned history.
    RestoreQuorum,
    /// One member is restored while the others keep their data.
    StrayRestore,
    DivergedFollower,
    DivergedLeader,
    /// Files are deleted under a running member.
    LiveLoss,
    /// A file is corrupted under a running member.
    LiveRot,
    JavaPeriod,
    ReleasePeriod,
    /// A release has installed the leader's snapshot beside the record of another history.
    StaleRecord,
    /// The power fails right after a TRUNC, which a release may have executed.
    CrashAfterTrunc,
    /// The member is seeded with a copy of the leader's directory.
    CopiedDirectory,
    /// The logs move to a new `dataLogDir`.
    MovedLogs,
    /// All members are emptied.
    FreshStart,
}

/// The state of the other members while a fault strikes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Situation {
    /// They serve.
    Healthy,
    /// Those with the newest writes are down, and the rest are behind.
    Lagging,
    /// The same, by partitions.
    Partitioned,
    /// They are down, after a quorum has promised an epoch that was never established.
    Electing,
    /// The fault strikes a majority.
    Majority,
    /// The fault strikes every voter.
    AllVoters,
}

/// One fault, from its preparation until all members serve again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Episode {
    /// The earliest start, µs. An episode waits for the end of the previous one.
    pub(crate) at_us: u64,
    pub(crate) fault: StorageFault,
    pub(crate) situation: Situation,
    /// Whether the plan's crashes and network faults are suspended, which allows stricter checks.
    pub(crate) is_undisturbed: bool,
    pub(crate) seed: u64,
}

/// How an episode ended. If several apply, the last one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// No member raised an alarm.
    Unaffected,
    Repaired,
    /// A member was repaired after it had waited for an absent one.
    Waited,
    /// A foreign member kept its data until the operator reset it.
    Reset,
    /// Writes were lost, because the fault was undetectable or left no intact copy.
    Lost,
}

/// How a process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Halt {
    Stop,
    Kill,
    Power,
}

/// A completed disk operation, or a leader's first DIFF, TRUNC or SNAP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CrashTrigger {
    Append,
    Truncate,
    Sync,
}

/// One step of an episode. A `usize` is the index of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Time passes, µs.
    Wait(u64),
    /// The clients are busy for a few seconds.
    Traffic,
    /// The clients stay away until the last step.
    DismissClients,
    /// Ends the process, and keeps it down until [`Step::Start`].
    Halt(usize, Halt),
    /// Like [`Step::Halt`], by a power failure at the next such event.
    CrashAfter(usize, CrashTrigger),
    Start(usize),
    /// Begins or ends a partition between the servers whose bit is set and the rest.
    Split(u64, bool),
    /// Copies the disk, for a later fault.
    TakeImage(usize),
    Inject(usize, StorageFault),
    /// Ends a period under Java or a release.
    Upgrade(usize),
    /// The operator gives up the served history for the one on this server.
    Adopt(usize),
    /// A client asks to make another server a voter, if the ensemble reconfigures.
    AddVoter,
    /// The operator undoes the fault on a stopped server.
    PutFilesBack(usize),
    /// The operator gives up what this stopped server lacks, as `zooid recover` does.
    Recover(usize),
    /// Runs `zooid reset` on a stopped server.
    Reset(usize),
    /// No intact copy may be left.
    AcceptLoss,
    /// The scrubber has had the time to rewrite the files.
    ExpectScrubbed(usize),
}

pub(crate) const SECOND_US: u64 = 1_000_000;

impl StorageFault {
    pub(crate) const ALL: [StorageFault; 27] = {
        use StorageFault::*;
        [
            Wipe,
            MissingFile,
            ShortFile,
            ZeroedSector,
            FlippedBit,
            BadEpochFile,
            UnmountedLog,
            ForeignLog,
            OldImage,
            ForeignVolume,
            StandaloneDetour,
            Growth,
            RestoreOne,
            RestoreEach,
            RestoreQuorum,
            StrayRestore,
            DivergedFollower,
            DivergedLeader,
            LiveLoss,
            LiveRot,
            JavaPeriod,
            ReleasePeriod,
            StaleRecord,
            CrashAfterTrunc,
            CopiedDirectory,
            MovedLogs,
            FreshStart,
        ]
    };

    /// Whether the fault involves only one history and only this release, so that the simulator can
    /// follow the membership through it.
    pub(crate) fn allows_reconfiguration(self) -> bool {
        use StorageFault::*;
        matches!(
            self,
            Wipe | MissingFile | ShortFile | ZeroedSector | FlippedBit | BadEpochFile
        ) || matches!(self, UnmountedLog | OldImage | CopiedDirectory | MovedLogs)
            || matches!(self, DivergedFollower | DivergedLeader | LiveLoss | LiveRot)
    }

    /// The situations in which the fault is staged.
    pub(crate) fn situations(self) -> &'static [Situation] {
        use {Situation::*, StorageFault::*};
        match self {
            MissingFile | ShortFile | ZeroedSector | FlippedBit | UnmountedLog => {
                &[Healthy, Lagging, Partitioned, Majority, AllVoters]
            }
            Wipe | BadEpochFile => &[Healthy, Lagging, Partitioned, Electing, Majority],
            ForeignLog | OldImage | ForeignVolume | StandaloneDetour | StrayRestore => {
                &[Healthy, Lagging, Partitioned]
            }
            JavaPeriod if !cfg!(feature = "mutations") => &[],
            JavaPeriod | ReleasePeriod | MovedLogs => &[Healthy, AllVoters],
            Growth | RestoreOne | RestoreEach | RestoreQuorum | FreshStart => &[AllVoters],
            DivergedFollower | DivergedLeader | LiveLoss | LiveRot | StaleRecord
            | CopiedDirectory => &[Healthy],
            CrashAfterTrunc => &[Partitioned],
        }
    }
}

impl Episode {
    /// The steps for an ensemble of `servers`, of which `voters` vote.
    pub(crate) fn steps(&self, voters: &[usize], servers: usize, leader: usize) -> Vec<Step> {
        use StorageFault::*;
        let mut script = Script {
            // Delayed packets arrive, and the members record their positions.
            steps: vec![Step::Wait(5 * SECOND_US)],
            dice: SimRng::new(self.seed, 0),
            fault: self.fault,
        };
        let all = script.shuffled(0..servers);
        let voters = script.shuffled(voters.iter().copied());
        let learner = all[usize::from(all[0] == leader)];
        let victims = match self.situation {
            Situation::Healthy => &all[..1],
            _ => &voters,
        };
        if let OldImage | RestoreOne | RestoreEach | RestoreQuorum | StrayRestore = self.fault {
            script.steps.extend([
                Step::TakeImage(victims[0]),
                Step::Traffic,
                Step::Wait(5 * SECOND_US),
            ]);
        }
        match (self.fault, self.situation) {
            (Growth | RestoreOne | RestoreEach | RestoreQuorum | FreshStart, _) => {
                script.replace_history(&voters, &all);
            }
            (DivergedFollower, _) => script.strike_running(learner),
            (DivergedLeader, _) => script.diverge_leader(leader, learner),
            (CrashAfterTrunc, _) => script.interrupt_truncation(leader),
            (StaleRecord, _) => {
                // Our epoch must be the higher one.
                script.halt(&[leader]);
                script
                    .steps
                    .extend([Step::Traffic, Step::Start(leader), Step::Traffic]);
                script.restart(leader, Step::Inject(leader, StaleRecord));
            }
            (LiveLoss | LiveRot, _) => {
                script.strike_running(all[0]);
                script
                    .steps
                    .extend([Step::Wait(15 * SECOND_US), Step::ExpectScrubbed(all[0])]);
                script.restart(all[0], Step::Wait(0));
            }
            (JavaPeriod | ReleasePeriod | MovedLogs, _) => script.rolling_change(victims),
            (CopiedDirectory, _) => {
                script.halt(&[learner]);
                script
                    .steps
                    .extend([Step::Traffic, Step::TakeImage(leader)]);
                script.inject(&[learner]);
                script.start(&[learner]);
            }
            (_, Situation::Healthy) => {
                script.steps.push(Step::Traffic);
                script.restart(all[0], Step::Inject(all[0], self.fault));
            }
            (_, Situation::Lagging) => script.strike_beside_lagging(&voters),
            (_, Situation::Partitioned) => script.strike_in_partition(&voters),
            (_, Situation::Electing) => script.strike_in_election(&voters, leader),
            (_, Situation::Majority) => script.strike_majority(&voters),
            (_, Situation::AllVoters) => {
                script.steps.push(Step::Traffic);
                for &s in &all {
                    script.pause();
                    script.stop(&[s]);
                }
                script.steps.push(Step::AcceptLoss);
                script.inject(&voters);
                script.steps.extend(all.into_iter().map(Step::Start));
            }
        }
        script.steps
    }
}

/// Builds the steps of an episode. Lists of servers are in random order, with the victim first.
struct Script {
    steps: Vec<Step>,
    dice: SimRng,
    fault: StorageFault,
}

impl Script {
    fn strike_running(&mut self, s: usize) {
        self.steps
            .extend([Step::Traffic, Step::Inject(s, self.fault), Step::Traffic]);
    }

    fn diverge_leader(&mut self, leader: usize, learner: usize) {
        self.steps
            .extend([Step::Traffic, Step::Inject(leader, self.fault)]);
        if self.dice.once_in(2) {
            // Its log then ends with a wrong digest.
            self.steps
                .push(Step::CrashAfter(learner, CrashTrigger::Append));
        }
        self.steps.extend([Step::Traffic, Step::Start(learner)]);
    }

    fn interrupt_truncation(&mut self, leader: usize) {
        self.steps
            .extend([Step::Split(1 << leader, true), Step::Traffic]);
        if self.dice.once_in(2) {
            self.restart(leader, Step::Inject(leader, StorageFault::ReleasePeriod));
        }
        self.steps.extend([
            Step::CrashAfter(leader, CrashTrigger::Truncate),
            Step::Split(1 << leader, false),
            Step::Wait(8 * SECOND_US),
        ]);
        self.restart(leader, Step::Upgrade(leader));
    }

    fn strike_beside_lagging(&mut self, voters: &[usize]) {
        let (quorum, intact) = split_quorum(voters);
        let (victim, lagging) = quorum.split_at(1);
        self.halt(lagging);
        if self.fault == StorageFault::OldImage && self.dice.once_in(2) {
            // No lagging member has witnessed anything newer than this image.
            self.steps.push(Step::TakeImage(victim[0]));
        }
        self.steps.extend([Step::AddVoter, Step::Traffic]);
        self.pause();
        self.halt(&[intact, victim].concat());
        self.inject(victim);
        self.start(quorum);
        self.long_pause();
        self.start(intact);
        if self.dice.once_in(2) {
            // They disappear again in the middle of the election.
            let max_us = self.dice.of(&[2_000, 20_000, 300_000]);
            self.steps.extend([
                Step::Wait(self.dice.below(max_us)),
                Step::Split(mask(intact), true),
                Step::Wait(6 * SECOND_US),
                Step::Split(mask(intact), false),
            ]);
        }
    }

    fn strike_in_partition(&mut self, voters: &[usize]) {
        let (quorum, intact) = split_quorum(voters);
        let (victim, lagging) = quorum.split_at(1);
        let (intact, lagging) = (mask(intact), mask(lagging));
        self.steps
            .extend([Step::Split(lagging, true), Step::AddVoter, Step::Traffic]);
        self.pause();
        self.steps.push(Step::Split(intact, true));
        self.halt(victim);
        self.inject(victim);
        self.steps.push(Step::Split(lagging, false));
        self.start(victim);
        self.long_pause();
        self.steps.push(Step::Split(intact, false));
    }

    fn strike_in_election(&mut self, voters: &[usize], leader: usize) {
        self.steps.extend(
            voters
                .iter()
                .map(|s| Step::CrashAfter(*s, CrashTrigger::Sync)),
        );
        self.steps
            .extend([Step::Halt(leader, Halt::Kill), Step::Wait(2 * SECOND_US)]);
        self.halt(voters);
        self.inject(&[voters[usize::from(voters[0] == leader)]]);
        self.steps.extend(voters.iter().copied().map(Step::Start));
    }

    fn strike_majority(&mut self, voters: &[usize]) {
        let (quorum, intact) = split_quorum(voters);
        // The last commits then need the members that stay intact.
        self.stop(&quorum[1..]);
        self.steps.push(Step::Traffic);
        self.stop(&quorum[..1]);
        // Without a witness, an empty majority is a new ensemble.
        if self.fault != StorageFault::Wipe && self.dice.once_in(2) {
            self.halt(intact);
        }
        self.inject(quorum);
        self.start(quorum);
        self.long_pause();
        self.start(intact);
    }

    fn replace_history(&mut self, voters: &[usize], all: &[usize]) {
        let (seeded, late) = match self.fault {
            StorageFault::RestoreQuorum => split_quorum(voters),
            StorageFault::RestoreEach => (voters, &[][..]),
            _ => (&voters[..1], &[][..]),
        };
        let early: Vec<usize> = all.iter().copied().filter(|s| !late.contains(s)).collect();
        self.halt(all);
        self.steps
            .extend(early.iter().map(|s| Step::Inject(*s, StorageFault::Wipe)));
        self.inject(seeded);
        if seeded.len() == 1 && !self.dice.once_in(3) {
            self.steps.push(Step::DismissClients);
        }
        self.steps.push(Step::Adopt(voters[0]));
        if seeded.len() == 1 && self.dice.once_in(2) {
            // The empty members are alone for less than a tick, or for longer.
            self.start(&voters[1..]);
            self.long_pause();
        }
        self.start(&early);
        self.steps
            .extend([Step::Wait(10 * SECOND_US), Step::Traffic]);
        self.start(late);
    }

    fn rolling_change(&mut self, servers: &[usize]) {
        for &s in servers {
            self.restart(s, Step::Inject(s, self.fault));
            self.steps.push(Step::Traffic);
        }
        if self.fault != StorageFault::MovedLogs {
            self.long_pause();
            for &s in servers {
                self.restart(s, Step::Upgrade(s));
            }
        }
    }

    fn restart(&mut self, s: usize, meanwhile: Step) {
        self.halt(&[s]);
        self.steps.push(meanwhile);
        self.start(&[s]);
    }

    fn stop(&mut self, servers: &[usize]) {
        self.steps
            .extend(servers.iter().map(|s| Step::Halt(*s, Halt::Stop)));
    }

    fn halt(&mut self, servers: &[usize]) {
        for s in self.shuffled(servers.iter().copied()) {
            let how = self
                .dice
                .of(&[Halt::Stop, Halt::Stop, Halt::Kill, Halt::Power]);
            self.steps.push(Step::Halt(s, how));
        }
    }

    fn inject(&mut self, servers: &[usize]) {
        self.steps
            .extend(servers.iter().map(|s| Step::Inject(*s, self.fault)));
    }

    fn start(&mut self, servers: &[usize]) {
        for s in self.shuffled(servers.iter().copied()) {
            self.pause();
            self.steps.push(Step::Start(s));
        }
    }

    fn pause(&mut self) {
        let max_us = self.dice.of(&[10_000, SECOND_US, 8 * SECOND_US]);
        self.steps.push(Step::Wait(2_000 + self.dice.below(max_us)));
    }

    /// A pause that may outlast `initLimit`.
    fn long_pause(&mut self) {
        self.steps
            .push(Step::Wait(self.dice.of(&[1, 6, 30]) * SECOND_US));
    }

    fn shuffled(&mut self, servers: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut servers: Vec<usize> = servers.collect();
        servers.sort_by_cached_key(|_| self.dice.any());
        servers
    }
}

/// A smallest quorum, and the other voters.
fn split_quorum(voters: &[usize]) -> (&[usize], &[usize]) {
    voters.split_at(voters.len() / 2 + 1)
}

fn mask(servers: &[usize]) -> u64 {
    servers.iter().map(|s| 1 << s).sum()
}
