//! Checks crash recovery. The recovered state must be intact, must include every acknowledged
//! transaction and nothing that was never prepared, and must survive later crashes once clients may
//! have seen it.

use crate::dice::SimRng;
use crate::disk::{BIT_ROT_KINDS, BitRotKind, Crash, Disk, FaultyFileSystem, SECTOR_BYTES};
use crate::history::{History, StateFingerprint, dump};
use crate::server::choose_step;
use crate::server::{Options, RecoveredServer, Server, Step, open};
use std::ops::Range;
use zooid_node::ClockReading;
use zooid_node::recover::DigestMismatches;
use zooid_store::files::FileSystem;
use zooid_store::layout::ZxidFile;
use zooid_store::log::HEADER_LEN;
use zooid_store::log_reader::LogReader;
use zooid_store::purge::{MIN_RETAIN, verify};

/// The bounds on the state that recovery may produce after a crash.
#[derive(Debug, Clone, Copy)]
pub struct RecoveryOracle<'h> {
    /// The expected state after each transaction.
    pub history: &'h History,
    /// The last zxid whose reply may have been sent.
    pub acknowledged: i64,
    /// The last zxid that was prepared.
    pub made: i64,
}

/// What happens after the crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PostCrashAction {
    /// The server recovers.
    Start,
    /// A second crash interrupts recovery.
    CrashInStart,
    /// The server recovers, runs for a while, and crashes again.
    GoOn,
    /// Up to two of the three newest snapshots are corrupted. The server recovers and then purges.
    RotSnapshots,
    /// Part of a log file is corrupted.
    RotLog,
}

/// Every variant of [`PostCrashAction`].
pub const POST_CRASH_ACTIONS: [PostCrashAction; 5] = [
    PostCrashAction::Start,
    PostCrashAction::CrashInStart,
    PostCrashAction::GoOn,
    PostCrashAction::RotSnapshots,
    PostCrashAction::RotLog,
];

/// A crash point: one crash and what follows it.
#[derive(Debug, Clone, Copy)]
pub struct CrashPoint {
    /// The kind of crash.
    pub crash: Crash,
    /// What follows.
    pub then: PostCrashAction,
    /// The seed for further random choices.
    pub seed: u64,
    /// The time of the restart.
    pub now: ClockReading,
}

/// The result of a crash point that passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashOutcome {
    /// A valid state was recovered.
    Recovered,
    /// A log was corrupted, and recovery either refused it or was unaffected by the damage.
    Rotted {
        /// The kind of corruption.
        how: BitRotKind,
        /// Whether recovery refused the log.
        refused: bool,
    },
}

/// Crashes a disk, recovers from it, and checks the result.
pub fn check(
    disk: &Disk,
    point: &CrashPoint,
    options: &Options,
    witness: &RecoveryOracle<'_>,
) -> Result<CrashOutcome, String> {
    let mut dice = SimRng::new(point.seed, 20);
    let mut disk = disk.crash(point.crash);
    match point.then {
        PostCrashAction::CrashInStart => {
            let files = FaultyFileSystem::new(disk);
            files.record();
            let started = Server::start(files.clone(), options, point.seed, point.now);
            started.map_err(|error| format!("interrupted recovery failed: {error}"))?;
            let mut boundaries = files.take_boundaries();
            boundaries.push(files.disk());
            disk = dice.of(&boundaries).crash(any_crash(&mut dice));
        }
        PostCrashAction::RotSnapshots => corrupt_snapshots(&mut disk, options, &mut dice),
        PostCrashAction::RotLog => {
            let Some((name, how)) = corrupt_log(&mut disk, options, &mut dice) else {
                return Ok(CrashOutcome::Recovered);
            };
            return match open(&FaultyFileSystem::new(disk), options) {
                Ok(opened) => expect(&opened, options, witness)
                    .map(|_| CrashOutcome::Rotted {
                        how,
                        refused: false,
                    })
                    .map_err(|error| format!("{name} rotted ({how:?}): {error}")),
                Err(error) if error.contains(&name) => {
                    Ok(CrashOutcome::Rotted { how, refused: true })
                }
                Err(error) => Err(format!("after corrupting {name} ({how:?}): {error}")),
            };
        }
        PostCrashAction::Start | PostCrashAction::GoOn => {}
    }
    let files = FaultyFileSystem::new(disk);
    let first = open(&files, options)?;
    let zxid = expect(&first, options, witness)?;
    // Clients may now have seen this state, so a second crash must recover exactly the same one.
    let seen = RecoveryOracle {
        acknowledged: zxid,
        made: zxid,
        ..*witness
    };
    let files = FaultyFileSystem::new(files.disk().crash(Crash::PowerNothingKept));
    let again = |error| format!("after a second crash following recovery: {error}");
    let second = open(&files, options).map_err(again)?;
    expect(&second, options, &seen).map_err(again)?;
    if point.then == PostCrashAction::RotSnapshots {
        let good = valid_snapshots(&files, options).len();
        let mut server = Server::start(files.clone(), options, dice.any(), point.now)?;
        let purged = server.step(Step::Purge, point.now);
        purged.map_err(|error| error.to_string())?;
        let files = FaultyFileSystem::new(files.disk().crash(Crash::PowerNothingKept));
        let behind = |error| format!("after a purge with corrupt snapshots: {error}");
        let third = open(&files, options).map_err(behind)?;
        expect(&third, options, &seen).map_err(behind)?;
        let left = valid_snapshots(&files, options).len();
        if left < good.min(MIN_RETAIN) {
            return Err(behind(format!(
                "only {left} of {good} intact snapshots remain"
            )));
        }
    }
    if point.then == PostCrashAction::GoOn {
        let history = History::from(second.tree.tree);
        continue_and_crash(files, point, options, history, dice)
            .map_err(|error| format!("writes failed after recovery to zxid {zxid:#x}: {error}"))?;
    }
    Ok(CrashOutcome::Recovered)
}

/// Runs a few more steps, crashes at one of their disk operations, and recovers again.
fn continue_and_crash(
    files: FaultyFileSystem,
    point: &CrashPoint,
    options: &Options,
    mut history: History,
    mut dice: SimRng,
) -> Result<(), String> {
    files.record();
    let mut now = point.now;
    let mut server = Server::start(files.clone(), options, dice.any(), now)?;
    let mut boundaries = Vec::new();
    let steps = 8 + dice.below(40);
    for _ in 0..steps {
        let acknowledged = server.acknowledged();
        let step = choose_step(&mut dice, &mut now);
        server.step(step, now).map_err(|error| error.to_string())?;
        history.record(&server.take_prepared())?;
        let made = history.last_zxid();
        let before = files.take_boundaries().into_iter();
        boundaries.extend(before.map(|disk| (disk, acknowledged, made)));
    }
    boundaries.push((files.disk(), server.acknowledged(), history.last_zxid()));
    let (disk, acknowledged, made) = dice.of(&boundaries);
    let opened = open(
        &FaultyFileSystem::new(disk.crash(any_crash(&mut dice))),
        options,
    )?;
    let witness = RecoveryOracle {
        history: &history,
        acknowledged,
        made,
    };
    expect(&opened, options, &witness).map(drop)
}

/// Picks a random kind of crash.
pub fn any_crash(dice: &mut SimRng) -> Crash {
    match dice.below(6) {
        0 => Crash::Kill,
        1 => Crash::PowerNothingKept,
        2 => Crash::PowerAllKept,
        _ => Crash::Power(dice.any()),
    }
}

/// Checks a recovered state against `witness`, and returns its zxid.
pub fn expect(
    opened: &RecoveredServer,
    options: &Options,
    witness: &RecoveryOracle<'_>,
) -> Result<i64, String> {
    let RecoveryOracle {
        history,
        acknowledged,
        made,
    } = *witness;
    let tree = &opened.tree.tree;
    let zxid = tree.last_processed_zxid();
    if zxid != opened.recovered.last_zxid {
        let log = opened.recovered.last_zxid;
        return Err(format!(
            "the recovered tree ends at zxid {zxid:#x}, but the log ends at {log:#x}"
        ));
    }
    if zxid < acknowledged {
        return Err(format!(
            "LOST: {acknowledged:#x} was acknowledged, the state ends at {zxid:#x}: {:?}",
            opened.recovered.warnings
        ));
    }
    if zxid > made {
        return Err(format!(
            "recovered zxid {zxid:#x} was never written; the last transaction is {made:#x}"
        ));
    }
    if opened.tree.mismatches != DigestMismatches::default() {
        return Err(format!("digests differ: {:?}", opened.tree.mismatches));
    }
    if let Some(session) = opened.tree.orphan_sessions.first() {
        return Err(format!(
            "session {session:#x} owns ephemeral nodes but does not exist"
        ));
    }
    let state = StateFingerprint::of(tree);
    let expected = history.state(zxid);
    if expected != Some(state) {
        return Err(format!(
            "the recovered tree at zxid {zxid:#x} differs from the expected tree\n--- expected\n{}\n--- found\n{}",
            history.dump(zxid, options.tree()),
            dump(tree)
        ));
    }
    Ok(zxid)
}

fn valid_snapshots(files: &FaultyFileSystem, options: &Options) -> Vec<ZxidFile> {
    let mut snapshots = options.dirs.snapshots(files).unwrap_or_default();
    snapshots.retain(|snapshot| verify(files, snapshot));
    snapshots
}

/// Corrupts up to two of the three newest valid snapshots. Purge retains the logs that the third
/// needs.
fn corrupt_snapshots(disk: &mut Disk, options: &Options, dice: &mut SimRng) {
    let snapshots = valid_snapshots(&FaultyFileSystem::new(disk.clone()), options);
    let bad = dice.below(snapshots.len().min(3) as u64) as usize;
    for snapshot in &snapshots[..bad] {
        // Corrupt the second half: compressed formats start with header bytes that are not
        // verified.
        let len = snapshot.len as usize;
        disk.corrupt(
            &snapshot.path,
            len / 2..len,
            dice.of(&BIT_ROT_KINDS),
            dice.any(),
        );
    }
    let files = FaultyFileSystem::new(disk.clone());
    for snapshot in &snapshots[..bad] {
        if verify(&files, snapshot) {
            // The corruption changed nothing significant, so truncate the file instead.
            let _ = files
                .open_write(&snapshot.path)
                .and_then(|mut file| file.set_len(snapshot.len / 2));
        }
    }
    *disk = files.disk().crash(Crash::PowerAllKept);
}

/// Corrupts part of one log, and returns its name and the kind of corruption.
fn corrupt_log(
    disk: &mut Disk,
    options: &Options,
    dice: &mut SimRng,
) -> Option<(String, BitRotKind)> {
    let files = FaultyFileSystem::new(disk.clone());
    let mut logs = options.dirs.logs(&files).unwrap_or_default();
    logs.retain(|log| log.len > 0);
    if logs.is_empty() {
        return None;
    }
    let log = dice.of(&logs);
    let content = disk.content(&log.path)?;
    let end = content.iter().rposition(|byte| *byte != 0)? + 1;
    let mut how = dice.of(&BIT_ROT_KINDS);
    let mut range = 0..end;
    if how != BitRotKind::Bit {
        // A log counts as the newest if no later file has an entry that would reveal a loss.
        let mut later = logs.iter().filter(|later| later.zxid > log.zxid);
        let newest = later.all(|later| last_entry(&files, later).is_none());
        match detectable_range(&files, &log, &content, how, newest) {
            Some(entries) => range = entries,
            None => how = BitRotKind::Bit,
        }
    }
    disk.corrupt(&log.path, range, how, dice.any());
    Some((log.path.display().to_string(), how))
}

/// The range of a log in which multi-bit corruption is detectable.
///
/// An unacknowledged torn write leaves a zeroed sector followed by few or no entries. At the end of
/// the newest log, corruption that looks the same cannot be told apart from it. The range therefore
/// excludes the last entry, and the whole of the newest log if the corruption writes zeros or an
/// entry already contains a zeroed sector.
fn detectable_range(
    files: &FaultyFileSystem,
    log: &ZxidFile,
    content: &[u8],
    how: BitRotKind,
    newest: bool,
) -> Option<Range<usize>> {
    let range = HEADER_LEN as usize..last_entry(files, log)?;
    let hollow = || {
        let mut sectors = content[..range.end].chunks(SECTOR_BYTES);
        sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
    };
    let ambiguous = newest && (how == BitRotKind::Zeros || hollow());
    (!range.is_empty() && !ambiguous).then_some(range)
}

/// The offset of the last complete entry of a log.
fn last_entry(files: &FaultyFileSystem, log: &ZxidFile) -> Option<usize> {
    let mut reader = LogReader::open(files, &log.path, i32::MAX as usize).ok()?;
    while let Ok(true) = reader.advance() {}
    Some(reader.last_entry()? as usize)
}
