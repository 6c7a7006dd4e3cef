//! Opens a server's data: assesses the directories, sets damage aside and records the result.
//!
//! A member with peers starts on the longest readable prefix of damaged data, and is recovering
//! until it has synchronised. A server without peers refuses to start and changes nothing.

mod assessment;
mod options;
mod prefix;
mod returned_files;

pub use assessment::{Assessment, assess};
pub use options::{Damage, ProgressFn, Redundancy, StartupError, StartupOptions};

use crate::persistence::disk::{has_nodes, write_snapshot};
use crate::persistence::expected_files::{Recorder, RecorderMode};
use crate::persistence::recover::{CommittedLogTail, RecoveredTree};
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_config::Settings;
use zooid_proto::provenance::{Provenance, RecoveryCause};
use zooid_proto::random::mix;
use zooid_store::epochs::{self, Epochs};
use zooid_store::layout::ZxidFile;
use zooid_store::record::next_pair_id;
use zooid_store::recover::{RecoveryBase, RecoveryResult, remove_initialize_marker};
use zooid_store::truncate::finish_emptying;
use zooid_store::{DataDirs, FileSystem};
use zooid_zab::mutations::RepairSafeguard;

/// A server's data, ready to be served.
#[non_exhaustive]
pub struct OpenedData {
    /// The state.
    pub shared: Arc<ServerState>,
    /// The last zxid, or -1 if `db.autocreate=false` leaves the server uninitialised.
    pub last_zxid: i64,
    /// The newest transactions, for synchronising learners.
    pub tail: CommittedLogTail,
    /// A member's epochs.
    pub epochs: Epochs,
    /// Whether a member has lost all of its data, and has not synchronised since.
    pub has_lost_data: bool,
    /// The damage that this start found.
    pub damage: Option<Damage>,
    /// How the state was read.
    pub recovered: RecoveryResult,
    /// The snapshot that this start had to write.
    pub snapshot: Option<ZxidFile>,
}

/// Opens the data in `dirs`, which the caller has locked. `now` is read once the data is loaded.
pub fn open(
    files: &Arc<dyn FileSystem>,
    dirs: &DataDirs,
    settings: &Settings,
    options: &StartupOptions,
    progress: &mut ProgressFn<'_>,
    now: impl FnOnce() -> ClockReading,
) -> Result<OpenedData, StartupError> {
    // A crash may have interrupted the removal of all data. Recovery must not mistake the remaining
    // files for a complete state.
    finish_emptying(&**files, dirs)?;
    let mut found = assess(&**files, dirs, settings, options, progress)?.admit(options)?;
    if returned_files::take_back(&**files, dirs, &found)? {
        drop(found);
        found = assess(&**files, dirs, settings, options, progress)?.admit(options)?;
    }
    let (damage, was_recovering) = (found.damage.take(), found.provenance.recovery.is_some());
    if let Some(damage) = &damage {
        record_damage(&**files, dirs, options, &mut found, damage)?;
    }
    // The marker precedes the removal. After a crash between them, only this copy may have all files.
    let mark = |copy: &DataDirs, found: &Assessment| match damage {
        Some(Damage::MismatchedLogs(_)) => Ok(()),
        _ => returned_files::mark(&**files, copy, found),
    };
    while (found.remove_damage_after(&**files, dirs, |copy| mark(copy, &found))?).is_some() {
        // Free the tree before the next one is loaded.
        drop(found);
        found = assess(&**files, dirs, settings, options, progress)?;
    }
    found.was_recovering = was_recovering;
    found.recovered.repair_directory(&**files, dirs)?;
    for left in dirs.remove_unfinished(&**files)? {
        tracing::info!(file = %left.display(), "removed an incomplete file left by the previous process");
    }
    if let Some(synced) = found.original_synced {
        tracing::warn!(
            last_zxid = format_args!("0x{:x}", found.recovered.last_zxid.max(0)),
            original_zxid = format_args!("0x{synced:x}"),
            "this directory is a copy of a running server's, and lacks that server's last writes"
        );
    }
    log_warnings(&found.recovered, &found.tree, damage.is_some());
    complete(files, dirs, settings, options, found, damage, now())
}

/// Makes the recovering state durable, before any evidence of the damage is removed.
fn record_damage(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    options: &StartupOptions,
    found: &mut Assessment,
    damage: &Damage,
) -> Result<(), StartupError> {
    if options.redundancy == Redundancy::Replicated {
        tracing::error!(
            %damage,
            readable_zxid = format_args!("0x{:x}", found.recovered.last_zxid.max(0)),
            "this member's data is damaged: it is recovering, and votes again once it has synchronised with a leader"
        );
    }
    // A diverged member must still take a snapshot, and one without its log must still wait for an intact voter.
    let is_stricter = matches!(
        found.provenance.recovery,
        Some(RecoveryCause::Diverged | RecoveryCause::MissingLog)
    );
    if !is_stricter && RepairSafeguard::DamageRecorded.applies() {
        found.provenance.recovery = Some(RecoveryCause::Damaged);
    }
    found.record.provenance = found.provenance.clone();
    // The record in a mismatched `dataLogDir` must stay until its logs are gone.
    found
        .record
        .commit(files, &DataDirs::new(dirs.data_dir(), None))?;
    Ok(())
}

/// Writes what a readable directory still lacks: a snapshot, the epoch files and the record.
fn complete(
    files: &Arc<dyn FileSystem>,
    dirs: &DataDirs,
    settings: &Settings,
    options: &StartupOptions,
    found: Assessment,
    damage: Option<Damage>,
    now: ClockReading,
) -> Result<OpenedData, StartupError> {
    let Assessment {
        recovered,
        tree,
        mut provenance,
        mut record,
        mut epochs,
        was_recovering,
        ..
    } = found;
    let (last_zxid, dir) = (recovered.last_zxid, dirs.snap_dir());
    let is_member = options.redundancy != Redundancy::Standalone;
    // Nodes that were restored as `snapshot.0` have no zxid that would outvote the empty members.
    let is_seeded = is_member && last_zxid == 0 && epochs.accepted == 0 && has_nodes(&tree.tree);
    if is_seeded {
        (epochs.current, epochs.accepted) = (1, 1);
    }
    let is_new = recovered.base == RecoveryBase::New;
    let shared = Arc::new(ServerState::new(settings.clone(), tree.tree, now));
    shared.backlog.record_recovery(&recovered);
    shared
        .digest_mismatches
        .store(tree.mismatches.count, Ordering::Relaxed);
    *shared.digest_log.lock() = tree.digest_log;

    let mut has_lost_data = false;
    if is_member && epochs.accepted > 0 {
        // After a crash, a bare snapshot with new epoch files and no record would look as if it had lost its log.
        if options.keeps_record && record.sequence == 0 && dirs.logs(&**files)?.is_empty() {
            record.provenance = provenance.clone();
            record.commit(&**files, &DataDirs::new(dirs.data_dir(), None))?;
        }
        epochs::persist(&**files, &dir, epochs)?;
        // A server that ignores the record reads this mark. The first snapshot would hide the loss from it.
        has_lost_data = epochs::has_lost_data(&**files, &dir, is_new)?;
    }
    {
        let snapshots = dirs.snapshots(&**files)?;
        let mut inventory = shared.storage.inventory.lock();
        inventory.snapshots = snapshots.iter().map(|file| file.zxid).collect();
        inventory.record_recovery(&recovered);
        inventory.synced = last_zxid.max(0);
        inventory.epochs = is_member.then_some(epochs);
    }
    // Recovery does not trust a log without a snapshot. And no transaction records the removal of
    // orphaned ephemeral nodes, so a replay from the previous snapshot would not match later digests.
    let lacks_base = is_new || recovered.base == RecoveryBase::Trusted && damage.is_some();
    let snapshot = (lacks_base || !tree.orphan_sessions.is_empty())
        .then(|| write_snapshot(files, dirs, &shared, options.format))
        .transpose()?;
    // Only now, so that a start that crashes before its first snapshot can initialise again.
    remove_initialize_marker(&**files, dirs)?;

    if options.keeps_record {
        if !is_member {
            provenance
                .recovery
                .take_if(|cause| *cause == RecoveryCause::Empty);
            // Only a member records its epochs.
            if record.epochs.is_some()
                && epochs.current > 0
                && RepairSafeguard::DetourRecorded.applies()
            {
                record_detour(&mut provenance, epochs.current, last_zxid.max(0));
            }
            provenance.serve_alone(last_zxid.max(0));
        }
        // If the log volume is merely unmounted, its logs must not match once they are outdated.
        let has_logs = !dirs.logs(&**files)?.is_empty();
        if record.pair_id == 0 || !has_logs && provenance.recovery.is_none() {
            record.pair_id = (mix(options.seed) | 1).cast_signed();
        } else if !has_logs && !was_recovering {
            record.pair_id = next_pair_id(record.pair_id);
        }
        let mode = RecorderMode {
            is_standalone: !is_member,
            skips_sync: options.recover.max_unsynced == u64::MAX,
        };
        let mut inventory = shared.storage.inventory.lock();
        inventory.stopped_at = record.stopped_at.filter(|_| provenance.recovery.is_some());
        record.provenance = provenance.clone();
        record.is_live = true;
        let recorder = Recorder::start(files.clone(), dirs.clone(), mode, record, &inventory)?;
        shared.storage.recorder.get_or_init(|| recorder);
        shared.provenance.publish(provenance, false);
    }
    // After the record: epoch files alone would hide that the data was a standalone server's.
    if is_member {
        epochs::persist(&**files, &dir, epochs)?;
    }
    Ok(OpenedData {
        shared,
        last_zxid,
        tail: tree.tail,
        epochs,
        has_lost_data,
        damage,
        recovered,
        snapshot,
    })
}

/// Records that a standalone server continues the data of a member of `epoch` after `last_zxid`.
fn record_detour(provenance: &mut Provenance, epoch: i64, last_zxid: i64) {
    // The member stopped before it recorded that epoch's voters. Its next start must not conclude
    // that it has entered the epoch after the detour.
    if epoch > provenance.committed.epoch {
        provenance.committed.epoch = epoch;
        (provenance.voters, provenance.standalone_after) = (None, None);
    }
    if !provenance.is_unreplicated() {
        provenance.standalone_after.get_or_insert(last_zxid);
    }
}

fn log_warnings(recovered: &RecoveryResult, tree: &RecoveredTree, is_damaged: bool) {
    // These assume a crash, and would contradict the report of the damage.
    for warning in recovered.warnings.iter().filter(|_| !is_damaged) {
        tracing::warn!("{warning}");
    }
    if let Some(first) = &tree.mismatches.first {
        tracing::warn!(
            count = tree.mismatches.count,
            file = %first.file.display(),
            offset = first.offset,
            zxid = format_args!("0x{:x}", first.zxid),
            "some digests in the log did not match the tree"
        );
    }
    if let Some(zxid) = tree.mismatches.snapshot {
        tracing::warn!(
            zxid = format_args!("0x{zxid:x}"),
            "the snapshot's digest does not match its tree, and no later transaction shows which is right"
        );
    }
    for session in &tree.orphan_sessions {
        tracing::warn!(
            session = format_args!("0x{session:x}"),
            "removed the ephemeral nodes of an unknown session"
        );
    }
}
