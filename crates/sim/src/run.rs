//! One run: a server restarts several times on one disk, and recovery is checked after a crash at
//! every boundary between two disk operations.

use crate::check::{
    CrashOutcome, CrashPoint, POST_CRASH_ACTIONS, PostCrashAction, RecoveryOracle, any_crash,
    check, expect,
};
use crate::dice::{SimRng, hash};
use crate::disk::{BIT_ROT_KINDS, Crash, Disk, FaultCounts, Faults, FaultyFileSystem, Op};
use crate::history::History;
pub use crate::server::choose_step;
use crate::server::{LogTuning, Options, Server, Step, open};
use std::fmt;
use zooid_node::ClockReading;
use zooid_store::DataDirs;
use zooid_store::log::LogOptions;
use zooid_store::snapshot::Compression;

/// The number of crashes tested at each boundary.
const CRASHES_PER_BOUNDARY: u64 = 4;
/// The number of server starts in one run.
const STARTS_PER_RUN: u64 = 6;

/// A failed check.
#[derive(Debug)]
pub struct Failure {
    /// Seed of the run.
    pub seed: u64,
    /// The index of the crash point in the run, or `None` if the run itself failed.
    pub point: Option<u64>,
    /// A description of the failure.
    pub what: String,
}

/// The statistics of a series of runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CrashTestStats {
    /// Runs.
    pub runs: u64,
    /// Crash points.
    pub points: u64,
    /// Boundaries between operations.
    pub boundaries: u64,
    /// Crash points by kind: process kill, and power failure with no, all or some unsynced data
    /// kept.
    pub crashes: [u64; 4],
    /// Points by what followed, as in [`POST_CRASH_ACTIONS`].
    pub then: [u64; 5],
    /// Corrupted logs by kind of corruption, in the order of [`BIT_ROT_KINDS`].
    pub rotted: [u64; 4],
    /// Corrupted logs that recovery refused, by kind of corruption.
    pub refused: [u64; 4],
    /// Servers that stopped because the log could not be written.
    pub stopped: u64,
    /// Server starts on a slow disk.
    pub slow: u64,
    /// Operations that failed once.
    pub failed: u64,
    /// Operations that failed because the disk was full.
    pub full: u64,
    /// Writes that failed after partial completion.
    pub short: u64,
    /// Transactions prepared.
    pub made: u64,
    /// Transactions acknowledged.
    pub acknowledged: u64,
    /// Group commits.
    pub batches: u64,
    /// Log rolls for a snapshot.
    pub rolls: u64,
    /// Snapshots finished: plain, gz, snappy.
    pub snapshots: [u64; 3],
    /// Snapshots that failed.
    pub failed_snapshots: u64,
    /// Files that purges removed.
    pub purged: u64,
}

/// How the run of a seed is configured.
pub fn options(seed: u64) -> Options {
    let mut dice = SimRng::new(seed, 30);
    let split = dice.once_in(3);
    let dirs = DataDirs::new("/data", split.then(|| "/log".into()));
    Options {
        dirs,
        compression: dice.of(&[Compression::Plain, Compression::Gz, Compression::Snappy]),
        log: LogOptions {
            pre_alloc: dice.of(&[0, 1024, 4096, 16 << 10, 64 << 10]),
            size_limit: dice.of(&[None, None, Some(2000), Some(20_000)]),
            force_sync: true,
        },
        snap_count: dice.of(&[8, 20, 40]),
        snap_size: dice.of(&[None, None, Some(30_000)]),
        ..Options::default()
    }
}

/// How the log is tuned in one incarnation of the server.
fn tuning(seed: u64) -> LogTuning {
    let mut dice = SimRng::new(seed, 34);
    LogTuning {
        zero_fill_after: dice.of(&[None, None, Some(1), Some(4)]),
        proportional_snapshots: dice.once_in(3),
        direct_writes: dice.once_in(2),
    }
}

/// Runs a seed, checking all crash points or only the one given.
pub fn run(seed: u64, only: Option<u64>, stats: &mut CrashTestStats) -> Result<(), Failure> {
    let options = options(seed);
    let mut run = Run {
        seed,
        only,
        points: 0,
        history: History::new(options.tree()),
        acknowledged: 0,
        options,
        now: ClockReading {
            mono_ms: 0,
            wall_ms: 1_800_000_000_000,
        },
        stats,
    };
    let result = run.run_incarnations();
    run.stats.runs += 1;
    result.map_err(|what| Failure {
        seed,
        point: what.point,
        what: what.message,
    })
}

struct Run<'t> {
    seed: u64,
    only: Option<u64>,
    points: u64,
    options: Options,
    history: History,
    /// The last zxid that earlier incarnations of the server acknowledged.
    acknowledged: i64,
    now: ClockReading,
    stats: &'t mut CrashTestStats,
}

struct CheckError {
    point: Option<u64>,
    message: String,
}

impl From<String> for CheckError {
    fn from(message: String) -> CheckError {
        CheckError {
            point: None,
            message,
        }
    }
}

impl Run<'_> {
    fn run_incarnations(&mut self) -> Result<(), CheckError> {
        let mut dice = SimRng::new(self.seed, 31);
        let exist: &[&str] = if dice.once_in(2) {
            &[]
        } else {
            &["/data", "/log"]
        };
        let mut disk = Disk::new(self.seed, exist.iter().copied());
        for life in 0..STARTS_PER_RUN {
            let mut dice = SimRng::new(self.seed, 100 + life);
            let files = FaultyFileSystem::new(disk);
            let before = files.fault_counts();
            self.run_incarnation(&files, &mut dice)?;
            self.count_faults(before, files.fault_counts());
            if self.is_done() {
                return Ok(());
            }
            disk = files.disk().crash(any_crash(&mut dice));
        }
        Ok(())
    }

    /// Runs one incarnation of the server, which a disk fault may stop early.
    fn run_incarnation(
        &mut self,
        files: &FaultyFileSystem,
        dice: &mut SimRng,
    ) -> Result<(), CheckError> {
        // Recover a copy to learn which of the permitted states the last crash left.
        let copy = FaultyFileSystem::new(files.disk());
        let opened = open(&copy, &self.options)?;
        let whole = RecoveryOracle {
            history: &self.history,
            acknowledged: self.acknowledged,
            made: self.history.last_zxid(),
        };
        let zxid = expect(&opened, &self.options, &whole)?;
        self.history.truncate(zxid, self.options.tree());

        files.record();
        let faults = faults(dice, files.ops());
        files.set_faults(faults);
        self.stats.slow += u64::from(faults.slowness > 1);
        // A reboot takes time, so the wall clock advances between incarnations.
        self.now.wall_ms += 1000;
        let mut busy_us = files.busy_us();
        let seed = dice.any();
        let started =
            Server::start_tuned(files.clone(), &self.options, tuning(seed), seed, self.now);
        // No client sees the recovered state until startup is complete.
        self.check_boundaries(files.take_boundaries(), self.acknowledged)?;
        let mut server = match started {
            Ok(server) => server,
            Err(_) if faults != Faults::default() => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let steps = 60 + dice.below(140);
        for _ in 0..steps {
            if self.is_done() {
                break;
            }
            let acknowledged = server.acknowledged();
            let step = choose_step(dice, &mut self.now);
            let ended = server.step(step, self.now);
            let slept = (files.busy_us() - busy_us) / 1000;
            self.now.mono_ms += slept as i64;
            self.now.wall_ms += slept as i64;
            busy_us += slept * 1000;
            self.history.record(&server.take_prepared())?;
            self.check_boundaries(files.take_boundaries(), acknowledged)?;
            if let Err(error) = ended {
                if faults == Faults::default() {
                    return Err(error.to_string().into());
                }
                self.stats.stopped += 1;
                self.check_failed_log(&mut server)?;
                break;
            }
        }
        self.check_boundaries(files.take_boundaries(), server.acknowledged())?;
        self.acknowledged = server.acknowledged();
        self.check_boundaries(vec![files.disk()], self.acknowledged)?;
        self.count(&server, zxid);
        Ok(())
    }

    /// Checks that a failed log accepts nothing more, and that only transactions which were already
    /// durable are acknowledged.
    fn check_failed_log(&mut self, server: &mut Server) -> Result<(), CheckError> {
        server.files().set_faults(Faults::default());
        let mut last = None;
        for _ in 0..3 {
            for step in [Step::Ask(2), Step::Core] {
                let _ = server.step(step, self.now);
                self.history.record(&server.take_prepared())?;
            }
            if server.step(Step::Log, self.now).is_ok() {
                return Err("the log was used after an error".to_string().into());
            }
            let acknowledged = server.acknowledged();
            if last.is_some_and(|last| last != acknowledged) {
                return Err("a write was acknowledged after the log failed"
                    .to_string()
                    .into());
            }
            last = Some(acknowledged);
        }
        Ok(())
    }

    fn check_boundaries(&mut self, disks: Vec<Disk>, acknowledged: i64) -> Result<(), CheckError> {
        for disk in disks {
            self.stats.boundaries += 1;
            for crash in 0..CRASHES_PER_BOUNDARY {
                let number = self.points;
                self.points += 1;
                if self.only.is_some_and(|only| only != number) {
                    continue;
                }
                let point = self.point(number, crash);
                let witness = RecoveryOracle {
                    history: &self.history,
                    acknowledged,
                    made: self.history.last_zxid(),
                };
                let outcome = check(&disk, &point, &self.options, &witness);
                self.stats.add(&point, &outcome);
                outcome.map_err(|error| CheckError {
                    point: Some(number),
                    message: format!(
                        "crash before operation {} ({:?}, then {:?}; {:?}): {error}",
                        disk.ops() + 1,
                        point.crash,
                        point.then,
                        self.options
                    ),
                })?;
            }
        }
        Ok(())
    }

    fn point(&self, number: u64, crash: u64) -> CrashPoint {
        let seed = hash(self.seed, 32, number);
        let mut dice = SimRng::new(seed, 33);
        CrashPoint {
            crash: match crash {
                0 => Crash::Kill,
                1 => Crash::PowerNothingKept,
                _ if dice.once_in(8) => Crash::PowerAllKept,
                _ => Crash::Power(dice.any()),
            },
            then: match dice.below(16) {
                0..=6 => PostCrashAction::Start,
                7..=8 => PostCrashAction::CrashInStart,
                9..=11 => PostCrashAction::GoOn,
                12..=13 => PostCrashAction::RotSnapshots,
                _ => PostCrashAction::RotLog,
            },
            seed,
            now: ClockReading {
                mono_ms: 0,
                wall_ms: self.now.wall_ms + 1000,
            },
        }
    }

    fn is_done(&self) -> bool {
        self.only.is_some_and(|only| self.points > only)
    }

    fn count_faults(&mut self, before: FaultCounts, after: FaultCounts) {
        self.stats.failed += after.failed - before.failed;
        self.stats.full += after.full - before.full;
        self.stats.short += after.short - before.short;
    }

    fn count(&mut self, server: &Server, began: i64) {
        let counts = server.counts();
        let tally = &mut *self.stats;
        tally.made += (self.history.last_zxid() - began) as u64;
        tally.acknowledged += (server.acknowledged() - began) as u64;
        tally.batches += counts.batches;
        tally.rolls += counts.rolls;
        let compression = match self.options.compression {
            Compression::Plain => 0,
            Compression::Gz => 1,
            Compression::Snappy => 2,
        };
        tally.snapshots[compression] += counts.snapshots;
        tally.failed_snapshots += counts.failed_snapshots;
        tally.purged += counts.purged;
    }
}

/// Picks the disk faults for one incarnation. Half of them get none.
fn faults(dice: &mut SimRng, ops: u64) -> Faults {
    let at = ops + 1 + dice.below(300);
    let mut faults = Faults::default();
    match dice.below(12) {
        0 | 1 => faults.fails = Some((Op::Sync, at)),
        2 => {
            let ops = [Op::Create, Op::Write, Op::Rename, Op::Remove, Op::SyncDir];
            faults.fails = Some((dice.of(&ops), at));
        }
        3 | 4 => faults.full_from = Some(at),
        5 => faults.slowness = 1 + dice.below(2000),
        _ => {}
    }
    faults
}

impl CrashTestStats {
    fn add(&mut self, point: &CrashPoint, outcome: &Result<CrashOutcome, String>) {
        self.points += 1;
        self.crashes[match point.crash {
            Crash::Kill => 0,
            Crash::PowerNothingKept => 1,
            Crash::PowerAllKept => 2,
            Crash::Power(_) => 3,
        }] += 1;
        let then = POST_CRASH_ACTIONS
            .iter()
            .position(|then| *then == point.then);
        self.then[then.expect("the table lists every variant")] += 1;
        if let Ok(CrashOutcome::Rotted { how, refused }) = outcome {
            let kind = BIT_ROT_KINDS
                .iter()
                .position(|rot| rot == how)
                .expect("the table lists every variant");
            self.rotted[kind] += 1;
            self.refused[kind] += u64::from(*refused);
        }
    }

    /// The events that a sufficiently long series of runs must cover and has not.
    pub fn missing(&self) -> Vec<&'static str> {
        let seen = [
            ("a process that was killed", self.crashes[0]),
            ("a power cut that kept nothing", self.crashes[1]),
            ("a power cut that kept everything", self.crashes[2]),
            ("a power cut that kept a part", self.crashes[3]),
            ("a crash in the start", self.then[1]),
            ("a server that went on", self.then[2]),
            ("rotten snapshots", self.then[3]),
            ("rotten logs", self.then[4]),
            ("a log with a rotten bit that was refused", self.refused[0]),
            ("a log with rotten bits that was refused", self.refused[1]),
            (
                "a log with a rotten sector that was refused",
                self.refused[2],
            ),
            (
                "a log with a sector of zeros that was refused",
                self.refused[3],
            ),
            ("a server that stopped because of its log", self.stopped),
            ("a slow disk", self.slow),
            ("an operation that failed", self.failed),
            ("a full disk", self.full),
            ("a short write", self.short),
            ("a roll of the log", self.rolls),
            ("a plain snapshot", self.snapshots[0]),
            ("a gz snapshot", self.snapshots[1]),
            ("a snappy snapshot", self.snapshots[2]),
            ("a snapshot that failed", self.failed_snapshots),
            ("a purged file", self.purged),
        ];
        let unseen = seen.into_iter().filter(|(_, count)| *count == 0);
        unseen.map(|(what, _)| what).collect()
    }
}

impl fmt::Display for CrashTestStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [kill, nothing, all, part] = self.crashes;
        let [_, in_start, go_on, rot_snapshots, rot_log] = self.then;
        let [bit, bits, noise, zeros] = self.rotted;
        let [no_bit, no_bits, no_noise, no_zeros] = self.refused;
        let [plain, gz, snappy] = self.snapshots;
        writeln!(
            f,
            "{} crash points at {} boundaries of {} runs",
            self.points, self.boundaries, self.runs
        )?;
        writeln!(
            f,
            "crashes: process {kill}, power {nothing} with nothing kept, {all} with all, {part} \
             with a part"
        )?;
        writeln!(
            f,
            "then: second crash in the start {in_start}, went on and crashed again {go_on}, \
             rotten snapshots {rot_snapshots}, rotten log {rot_log}"
        )?;
        writeln!(
            f,
            "logs rotten and refused: a bit {bit} {no_bit}, bits {bits} {no_bits}, a sector {noise} \
             {no_noise}, a sector of zeros {zeros} {no_zeros}"
        )?;
        writeln!(
            f,
            "disk: {} failed operations, {} refused as full, {} short writes, {} slow lives; {} \
             servers stopped by their log",
            self.failed, self.full, self.short, self.slow, self.stopped
        )?;
        write!(
            f,
            "servers: {} transactions made, {} acknowledged, {} batches, {} rolls, snapshots {} \
             plain, {} gz, {} snappy, {} failed; {} files purged",
            self.made,
            self.acknowledged,
            self.batches,
            self.rolls,
            plain,
            gz,
            snappy,
            self.failed_snapshots,
            self.purged
        )
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.what)?;
        write!(
            f,
            "to reproduce: simulator crash-points --run {}",
            self.seed
        )?;
        if let Some(point) = self.point {
            write!(f, " --point {point}")?;
        }
        Ok(())
    }
}
