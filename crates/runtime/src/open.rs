//! The first step of startup: locks the data directories, recovers the state and repairs crash
//! damage.

use crate::claim::claim;
use crate::clock::Clock;
#[doc(hidden)]
pub use crate::compat::open::*;
use crate::config_files::ConfigFiles;
use crate::ensemble;
use crate::error::StartError;
use crate::net::wire::Filters;
use crate::security::TlsContexts;
use crate::snapshots::Snapshotter;
use crate::{logins, purge, space};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use zooid_backup::lineage::Lineage;
use zooid_config::Config;
use zooid_node::disk::{SnapshotFormat, load_epochs, resolve_epochs};
use zooid_node::recover::{CommittedLogTail, RecoveredTree, Recovery, RecoveryProgress};
use zooid_node::{ServerState, Settings};
use zooid_store::layout::DirLocks;
use zooid_store::log::MAX_UNSYNCED;
use zooid_store::recover::{
    Progress, RecoverOptions, RecoveryBase, RecoveryResult, recover, remove_initialize_marker,
};
use zooid_store::truncate::finish_emptying;
use zooid_store::{DataDirs, FileSystem, StoreError, epochs};

/// The interval between progress messages during recovery.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The inputs shared by all startup steps.
pub struct StartupContext {
    /// The configuration.
    pub config: Config,
    /// Its directories.
    pub dirs: DataDirs,
    /// The file system.
    pub files: Arc<dyn FileSystem>,
    /// The clocks.
    pub clock: Clock,
    /// The connection filters.
    pub filters: Filters,
    /// Certificates.
    pub security: TlsContexts,
}

/// The data of a server, ready to be served.
pub struct OpenedStorage {
    /// The locks that keep other Zooid processes out of the directories.
    pub locks: DirLocks,
    /// The state.
    pub shared: Arc<ServerState>,
    /// The snapshot writer.
    pub snapshots: Arc<Snapshotter>,
    /// The zxid of the last recovered transaction.
    pub last_zxid: i64,
    /// The newest transactions, for synchronising learners.
    pub tail: CommittedLogTail,
    /// Set if this member has lost data that it previously acknowledged.
    pub has_lost_data: bool,
}

/// Recovers the data. If startup is refused here, the data is left unchanged.
pub async fn open(setup: &StartupContext) -> Result<OpenedStorage, StartError> {
    let StartupContext {
        config,
        dirs,
        files,
        clock,
        ..
    } = setup;
    let node_settings = config.settings.clone();
    // Everything below assumes that no other process writes to the directories.
    let locks = lock(dirs, &**files, config.datadir_autocreate)?;
    let was_full = space::explain_full(dirs);
    if let Some(why) = &was_full {
        tracing::warn!("{why}");
        space::release_reserve(dirs);
    }
    // A crash may have interrupted the removal of all data. Finish it before recovery, which must
    // not mistake the remaining files for a complete state.
    finish_emptying(&**files, dirs)?;
    let RecoveredData {
        locks,
        recovered,
        tree,
        load_ms,
    } = read(setup, &node_settings, locks).await?;
    let is_new = matches!(recovered.base, RecoveryBase::New);
    let last_zxid = recovered.last_zxid;
    if config.ensemble.is_some() && !is_new {
        load_epochs(&**files, dirs, last_zxid)?;
    }
    // Only after recovery has succeeded, so that a refused start keeps these files.
    for left in dirs.remove_unfinished(&**files)? {
        tracing::info!(file = %left.display(), "removed an incomplete file left by the previous process");
    }

    let orphans = !tree.orphan_sessions.is_empty();
    let shared = Arc::new(ServerState::new(node_settings, tree.tree, clock.now()));
    if let Some(zone) = config.extensions().availability_zone {
        shared.availability_zone.get_or_init(|| zone);
    }
    shared.backlog.record_recovery(&recovered);
    let mismatches = tree.mismatches.count;
    shared.digest_mismatches.store(mismatches, Relaxed);
    let events = &shared.stats.events;
    let loaded = i64::try_from(recovered.log.entries).unwrap_or(i64::MAX);
    events.startup_txns.add(loaded);
    events.startup_ms.add(load_ms);
    *shared.digest_log.lock() = tree.digest_log;
    let format = snapshot_format(config);
    let snapshots = Arc::new(Snapshotter::new(
        shared.clone(),
        files.clone(),
        dirs.clone(),
        format.compression,
        format.last_zxid_section,
    ));
    if let RecoveryBase::Snapshot { file, .. } = &recovered.base {
        snapshots.record_time(file);
    }
    if was_full.is_some() {
        ensure_free_space(setup).await?;
    }
    // Check this before taking the first snapshot, which would hide the loss.
    let has_lost_data =
        config.ensemble.is_some() && epochs::has_lost_data(&**files, &dirs.snap_dir(), is_new)?;
    if has_lost_data {
        tracing::warn!(
            epoch_file = %dirs.snap_dir().join(epochs::CURRENT).display(),
            "this member has lost its data and has only its epoch files: it does not vote until it has \
             synchronised with a leader; if no member has data, remove the epoch file on each member and restart \
             them"
        );
    }
    if is_new {
        // Recovery does not trust a log without a preceding snapshot.
        snapshots.take()?;
        // The marker is removed last, so a crash before the snapshot is durable can initialize
        // again.
        remove_initialize_marker(&**files, dirs)?;
    } else if orphans {
        // No transaction records the removal of the orphaned ephemeral nodes. A tree replayed from
        // the previous snapshot would not match later digests.
        snapshots.take()?;
    } else if config.ensemble.is_none() && shared.backlog.spare_logs() == 0 {
        // The first write begins one log file too many, so this snapshot cannot wait.
        if let Err(error) = snapshots.take() {
            tracing::error!(%error, "cannot write a snapshot");
        }
    } else if recovered.log.entries > 0
        && config.ensemble.is_none()
        && (config.has_snap_count()
            || shared.backlog.justifies_startup_snapshot()
            || shared.backlog.is_snapshot_old(clock.now().wall_ms))
    {
        // Standalone only: the tail of a member's log may be uncommitted and later truncated.
        snapshots.start_in_background();
    }
    Ok(OpenedStorage {
        locks,
        shared,
        snapshots,
        last_zxid,
        tail: tree.tail,
        has_lost_data,
    })
}

/// Checks that a server could use the files in this configuration, without starting it.
pub fn check(config: &Config, files: &dyn FileSystem) -> Result<(), StartError> {
    preflight(config, files).map(drop)
}

/// Loads the key stores, trust stores, JAAS file, user file and keytabs, and checks the directories.
///
/// A start runs it before it takes a port or changes a data directory.
pub(crate) fn preflight(
    config: &Config,
    files: &dyn FileSystem,
) -> Result<TlsContexts, StartError> {
    let security = TlsContexts::load(config)?;
    logins::check(config)?;
    check_data(config, files)?;
    Ok(security)
}

/// Checks that the directories are usable, before startup modifies anything.
fn check_data(config: &Config, files: &dyn FileSystem) -> Result<(), StartError> {
    let dirs = directories(config);
    let checked = dirs.check(files, config.datadir_autocreate);
    checked.map_err(StartError::Directories)?;
    check_restore_finished(&dirs, files)?;
    if config.ensemble.is_some() {
        epochs::read_both(files, &dirs.snap_dir())?;
    }
    let Some(config_files) = config_files(config, files).filter(|_| config.settings.reconfig)
    else {
        return Ok(());
    };
    match config_files.check(files) {
        // Java starts with such a file and logs each membership that it fails to write.
        Err(error) if config.dynamic_config_file.is_some() => tracing::warn!("{error}"),
        checked => checked.map_err(StartError::Directories)?,
    }
    Ok(())
}

/// Fails if `zooid restore` started writing to the directories and did not finish. The server would
/// otherwise serve an empty or partial tree, and back it up as the newest timeline.
fn check_restore_finished(dirs: &DataDirs, files: &dyn FileSystem) -> Result<(), StartError> {
    let path = dirs.data_dir().join(zooid_backup::RESTORED);
    let record: serde_json::Value = match std::fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_default(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            let text = format!("cannot read {}: {error}", path.display());
            return Err(std::io::Error::new(error.kind(), text).into());
        }
    };
    let is_finished = match record["finished"].as_bool() {
        Some(is_finished) => is_finished,
        // Version 0.1.0 lists the files only on success, but also starts without that list. A
        // snapshot then shows that a server has been using the directory since.
        None => record["files"].is_array() || !dirs.snapshots(files)?.is_empty(),
    };
    if is_finished {
        return Ok(());
    }
    Err(StartError::Io(std::io::Error::other(format!(
        "a restore into {} did not finish: run `zooid restore` again; to start on the directory as it is, \
         remove {}",
        dirs.data_dir().display(),
        path.display()
    ))))
}

/// Returns the epoch to vote with, if this member holds a restore that has never been in a quorum.
///
/// A restore takes its epoch from the clock, so a member that was restored later would outvote the
/// others and erase their writes. It votes with the lowest epoch that any restore of this point can
/// choose instead. That is safe, because it has acknowledged nothing.
pub(crate) fn unused_restore_epoch(
    dirs: &DataDirs,
    last_zxid: i64,
    current_epoch: i64,
) -> Option<i64> {
    let lineage = Lineage::read(dirs)
        .inspect_err(|error| tracing::warn!(%error, "cannot read the record of earlier restores"));
    let fork = lineage.ok()?.unused_restore(last_zxid)?;
    let lowest = zooid_proto::zxid::epoch(fork.last_zxid) + zooid_backup::RENEWED_EPOCHS;
    (current_epoch == fork.epoch && lowest < fork.epoch).then_some(lowest)
}

/// The directories of a configuration.
pub fn directories(config: &Config) -> DataDirs {
    let log_dir = (config.data_log_dir != config.data_dir).then(|| config.data_log_dir.clone());
    DataDirs::new(config.data_dir.clone(), log_dir)
}

/// Returns the files in which a member persists its membership, if any.
pub fn config_files(config: &Config, files: &dyn FileSystem) -> Option<ConfigFiles> {
    let member = config.ensemble.as_ref()?;
    let (file, data_dir) = (config.file.as_deref(), &config.data_dir);
    // Without a configuration file or reconfiguration, there is nothing to persist.
    (file.is_some() || config.settings.reconfig)
        .then(|| ConfigFiles::find(file, data_dir, member.sid, files))
}

/// How a server with this configuration writes snapshots.
pub fn snapshot_format(config: &Config) -> SnapshotFormat {
    SnapshotFormat {
        compression: config.snapshot.compression,
        last_zxid_section: config.snapshot.serialize_last_processed_zxid,
    }
}

/// How a server with this configuration reads its data.
pub fn recover_options(config: &Config) -> RecoverOptions {
    RecoverOptions {
        trust_empty: config.snapshot.trust_empty,
        autocreate: config.db_autocreate,
        max_payload: i32::MAX as usize,
        max_unsynced: if config.log.force_sync {
            MAX_UNSYNCED
        } else {
            u64::MAX
        },
    }
}

/// Locks the directories. If the disk is full, releases the reserve and retries.
fn lock(dirs: &DataDirs, files: &dyn FileSystem, autocreate: bool) -> Result<DirLocks, StartError> {
    let claimed = match claim(dirs, files, autocreate) {
        Err(StartError::Directories(StoreError::Io { source, .. }))
            if space::is_out_of_space(&source) =>
        {
            space::release_reserve(dirs);
            claim(dirs, files, autocreate)
        }
        claimed => claimed,
    };
    let locks = claimed?;
    for warning in &locks.warnings {
        tracing::warn!("{warning}");
    }
    Ok(locks)
}

/// Fails if the disk is still full after a purge. The server would otherwise stop as soon as it
/// logged the first client's session.
async fn ensure_free_space(setup: &StartupContext) -> Result<(), StartError> {
    let StartupContext {
        config,
        dirs,
        files,
        ..
    } = setup;
    if space::explain_full(dirs).is_some() && purge::interval(config).is_some() {
        let retain = config.purge.retain as usize;
        purge::once(files, dirs, retain, None, |_| false).await;
    }
    match space::explain_full(dirs) {
        None => Ok(()),
        Some(why) => Err(StartError::DiskFull {
            why,
            source: Box::new(StartError::Io(std::io::ErrorKind::StorageFull.into())),
        }),
    }
}

struct RecoveredData {
    locks: DirLocks,
    recovered: RecoveryResult,
    tree: RecoveredTree,
    load_ms: i64,
}

/// Recovers the state and repairs a log torn by a crash. The blocking thread owns `locks`, because
/// it keeps running if a signal cancels startup.
async fn read(
    setup: &StartupContext,
    settings: &Settings,
    locks: DirLocks,
) -> Result<RecoveredData, StartError> {
    let options = recover_options(&setup.config);
    let (files, dirs, settings) = (setup.files.clone(), setup.dirs.clone(), settings.clone());
    let keep = (setup.config.ensemble.as_ref()).map(ensemble::history_entries);
    let is_member = setup.config.ensemble.is_some();
    let read = tokio::task::spawn_blocking(move || {
        let start = Instant::now();
        let mut said = start;
        let mut reading = String::new();
        let mut recovery = Recovery::new(&settings, |stage| {
            // Remember the file, and log it only if loading takes long enough for a progress
            // message.
            if let RecoveryProgress::Store(Progress::Snapshot { file, len }) = stage {
                reading = format!("{} ({len} bytes)", file.display());
            }
            if said.elapsed() < PROGRESS_INTERVAL {
                return;
            }
            said = Instant::now();
            match stage {
                RecoveryProgress::Store(Progress::Snapshot { .. }) => {
                    tracing::info!(file = reading, "reading a snapshot");
                }
                RecoveryProgress::Nodes(nodes) => {
                    tracing::info!(file = reading, nodes, "reading a snapshot")
                }
                RecoveryProgress::Store(Progress::Log {
                    file,
                    zxid,
                    entries,
                }) => tracing::info!(
                    file = %file.display(),
                    zxid = format_args!("0x{zxid:x}"),
                    entries,
                    "replaying the log"
                ),
            }
        });
        if let Some(entries) = keep {
            recovery.retain_tail(entries, ensemble::history_bytes());
        }
        let dir = dirs.data_dir().to_path_buf();
        let recovered = match recover(&*files, &dirs, &options, &mut recovery) {
            Ok(recovered) => recovered,
            Err(source @ StoreError::Io { .. }) => return Err(source.into()),
            Err(source) => return Err(StartError::Data { dir, source }),
        };
        let tree = recovery
            .finish()
            .map_err(|source| StartError::Recovery { dir, source })?;
        if is_member && !matches!(recovered.base, RecoveryBase::New) {
            resolve_epochs(&*files, &dirs, recovered.last_zxid)?;
        }
        // Repair only after all checks pass, so that a refused start leaves the directory
        // unchanged.
        recovered.repair_directory(&*files, &dirs)?;
        log_recovery(&recovered, &tree, start.elapsed());
        Ok::<_, StartError>(RecoveredData {
            locks,
            recovered,
            tree,
            load_ms: start.elapsed().as_millis() as i64,
        })
    });
    match read.await {
        Ok(read) => read,
        Err(error) => Err(StartError::Io(std::io::Error::other(error))),
    }
}

fn log_recovery(recovered: &RecoveryResult, tree: &RecoveredTree, took: Duration) {
    for warning in &recovered.warnings {
        tracing::warn!("{warning}");
    }
    if let Some(first) = &tree.mismatches.first {
        tracing::warn!(
            count = tree.mismatches.count,
            file = %first.file.display(),
            offset = first.offset,
            zxid = format_args!("0x{:x}", first.zxid),
            "some digests in the log did not match the tree; later ones did"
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
    let from = match &recovered.base {
        RecoveryBase::Snapshot { file, .. } => file.path.display().to_string(),
        RecoveryBase::New => "nothing: a new database".to_owned(),
        RecoveryBase::Trusted => "the log alone (snapshot.trust.empty)".to_owned(),
        RecoveryBase::Uninitialised => "nothing, and zookeeper.db.autocreate is off".to_owned(),
    };
    tracing::info!(
        from,
        log_entries = recovered.log.entries,
        zxid = format_args!("0x{:x}", tree.tree.last_processed_zxid()),
        nodes = tree.tree.len(),
        sessions = tree.tree.sessions().len(),
        ms = took.as_millis() as u64,
        "recovered"
    );
}
