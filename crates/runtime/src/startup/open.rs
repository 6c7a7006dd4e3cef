//! The first step of startup: locks the data directories, recovers the state and repairs crash
//! damage.

use crate::net::filtered_socket::Filters;
use crate::platform::clock::Clock;
use crate::security::certificates::TlsContexts;
use crate::settings::storage_options::{self, is_declared_new};
use crate::startup::claim::claim;
use crate::state::error::StartError;
use crate::storage::parallel_load::load_trees_in_parallel;
use crate::storage::snapshots::Snapshotter;
use crate::storage::{nested_database, purge, reclaim, space};
use std::sync::Arc;
use std::time::{Duration, Instant};
use zooid_backup::lineage::Lineage;
use zooid_config::Config;
use zooid_node::ServerState;
use zooid_node::recover::{CommittedLogTail, RecoveryProgress};
use zooid_node::startup::{self, Damage, OpenedData, StartupError};
use zooid_store::layout::DirLocks;
use zooid_store::purge::{Retention, verify};
use zooid_store::recover::{Progress, RecoveryBase};
use zooid_store::{DataDirs, FileSystem, StoreError};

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
        ..
    } = setup;
    load_trees_in_parallel();
    // Everything below assumes that no other process writes to the directories.
    let locks = lock(dirs, &**files, config.datadir_autocreate)?;
    if let Some(why) = space::explain_full(dirs) {
        tracing::warn!("{why}");
        space::release_reserve(dirs);
        ensure_free_space(setup).await?;
    }
    let start_ms = setup.clock.now().mono_ms;
    // Reading the data removes the file `initialize`.
    let needs_all_voters = founding_needs_all_voters(setup);
    let (locks, opened, loaded_at_ms) = read(setup, locks).await?;
    let (shared, recovered) = (opened.shared, opened.recovered);
    if needs_all_voters {
        shared.storage.await_all_voters();
    }
    if let Some(zone) = config.availability_zone.clone() {
        shared.availability_zone.get_or_init(|| zone);
    }
    let events = &shared.stats.events;
    let loaded = i64::try_from(recovered.log.entries).unwrap_or(i64::MAX);
    events.startup_txns.add(loaded);
    events.startup_ms.add(loaded_at_ms - start_ms);
    let format = storage_options::snapshot_format(config);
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
    if let Some(file) = opened.snapshot {
        tracing::info!(file = %file.path.display(), bytes = file.len, "snapshot written");
        snapshots
            .time_ms
            .add(setup.clock.now().mono_ms - loaded_at_ms);
        snapshots.record_written(file);
    } else if config.ensemble.is_none() && shared.backlog.spare_logs() == 0 {
        // The first write begins one log file too many, so this snapshot cannot wait.
        if let Err(error) = snapshots.take() {
            tracing::error!(%error, "cannot write a snapshot");
        }
    } else if recovered.log.entries > 0
        && config.ensemble.is_none()
        && fits_snapshot(dirs, &shared)
        && (config.snapshot.snap_count_is_set
            || shared.backlog.justifies_startup_snapshot()
            || shared.backlog.is_snapshot_old(setup.clock.now().wall_ms))
    {
        // Standalone only: the tail of a member's log may be uncommitted and later truncated.
        snapshots.start_in_background();
    }
    Ok(OpenedStorage {
        locks,
        shared,
        snapshots,
        last_zxid: opened.last_zxid,
        tail: opened.tail,
        has_lost_data: opened.has_lost_data,
    })
}

/// Whether an uncompressed snapshot leaves room for the log, which is written at the same time.
fn fits_snapshot(dirs: &DataDirs, shared: &ServerState) -> bool {
    let wanted = reclaim::node_bytes(&shared.tree.read()) + space::FULL_BYTES;
    !space::writable(&dirs.snap_dir()).is_ok_and(|free| free.bytes < wanted)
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
    let parent = zooid_proto::zxid::epoch(fork.last_zxid);
    // Only a fork that closely follows another skips fewer epochs.
    let lowest = match fork.epoch - parent < zooid_backup::RENEWED_EPOCHS {
        true => parent + 1,
        false => parent + zooid_backup::RENEWED_EPOCHS,
    };
    (current_epoch == fork.epoch && lowest < fork.epoch).then_some(lowest)
}

/// The file that keeps a member that was reset from founding an ensemble while a voter is absent. It is
/// among the snapshots, so a script that removes `version-2` starts afresh as it does with Java.
pub fn reset_marker(dirs: &DataDirs) -> std::path::PathBuf {
    dirs.snap_dir().join("zooid-was-reset")
}

/// Whether this member, if it is empty, may found an ensemble only together with all voters.
fn founding_needs_all_voters(setup: &StartupContext) -> bool {
    let (files, dirs) = (&setup.files, &setup.dirs);
    let was_reset = !matches!(files.stat(&reset_marker(dirs)), Ok(None));
    was_reset || setup.config.autocreates_with_all_voters && !is_declared_new(&**files, dirs)
}

/// Converts an error of startup, and adds the operator's options if the data is damaged.
pub fn explain_refusal(error: StartupError, config: &Config) -> StartError {
    let dir = config.data_dir.clone();
    let (damage, last_zxid) = match error {
        StartupError::Store(source) => return source.into(),
        StartupError::Recovery(source) => return StartError::Recovery { dir, source },
        StartupError::Damaged {
            damage, last_zxid, ..
        } => (damage, last_zxid),
        error => return std::io::Error::other(error).into(),
    };
    let target = match &config.file {
        Some(file) => format!("-c {}", file.display()),
        None if config.data_log_dir == dir => dir.display().to_string(),
        None => format!(
            "{} --log-dir {}",
            dir.display(),
            config.data_log_dir.display()
        ),
    };
    let what = match *damage {
        // The data may be complete, and a truncation would discard all logs.
        Damage::MismatchedLogs(_) => format!("{damage}. Nothing was changed"),
        _ => format!(
            "{damage}. No other voter has the data, and nothing was changed. Put the files back, restore a backup, or \
             accept the loss of all writes after zxid {last_zxid:#x} with `zooid truncate {target} --yes`"
        ),
    };
    let source = StoreError::Directory {
        path: dir.clone(),
        what,
    };
    StartError::Data { dir, source }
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
    dirs.remove_unfinished(&**files)?;
    if space::explain_full(dirs).is_some()
        && let Some(retain) = purge::retain_range(config)
    {
        // A refused start must purge nothing.
        let options = storage_options::startup_options(config);
        startup::assess(&**files, dirs, &config.settings, &options, &mut |_| {})
            .and_then(|found| found.admit(&options))
            .map_err(|error| explain_refusal(error, config))?;
        let (files, dirs) = (files.clone(), dirs.clone());
        // The backup's progress is not known yet, so only the ordinary purge removes its logs.
        let (max, needed) = (*retain.end(), config.backup.as_ref().map(|_| 0));
        let purging = tokio::task::spawn_blocking(move || {
            purge::remove_archives(&*files, &dirs);
            for count in retain
                .rev()
                .take_while(|_| space::explain_full(&dirs).is_some())
            {
                let retention = Retention::new(count, needed.filter(|_| count < max));
                purge::for_space(&*files, &dirs, retention, |file| verify(&*files, file));
            }
        });
        purging.await.map_err(std::io::Error::other)?;
    }
    match space::explain_full(dirs) {
        None => Ok(()),
        Some(why) => Err(StartError::DiskFull {
            why,
            source: Box::new(StartError::Io(std::io::ErrorKind::StorageFull.into())),
        }),
    }
}

/// Opens the data, and also returns the time at which it was loaded. The blocking thread owns
/// `locks`, because it keeps running if a signal cancels startup.
async fn read(
    setup: &StartupContext,
    locks: DirLocks,
) -> Result<(DirLocks, OpenedData, i64), StartError> {
    let (mut options, settings) = (
        storage_options::startup_options(&setup.config),
        setup.config.settings.clone(),
    );
    if let Some(why) = nested_database::explain(&setup.config, &setup.dirs) {
        tracing::warn!("{why}");
        options.recover.autocreate = false;
    }
    let (files, dirs, clock) = (setup.files.clone(), setup.dirs.clone(), setup.clock);
    let read = tokio::task::spawn_blocking(move || {
        let start = Instant::now();
        let mut said = start;
        let mut reading = String::new();
        let mut progress = |stage: RecoveryProgress<'_>| {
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
        };
        let mut loaded_at = clock.now();
        let opened = purge::track_inherited(&*files, &dirs, || {
            startup::open(&files, &dirs, &settings, &options, &mut progress, || {
                loaded_at = clock.now();
                loaded_at
            })
        })?;
        log_recovery(&opened, start.elapsed());
        Ok((locks, opened, loaded_at.mono_ms))
    });
    match read.await {
        Ok(read) => read.map_err(|error| explain_refusal(error, &setup.config)),
        Err(error) => Err(StartError::Io(std::io::Error::other(error))),
    }
}

fn log_recovery(opened: &OpenedData, took: Duration) {
    let (recovered, tree) = (&opened.recovered, opened.shared.tree.read());
    let from = match &recovered.base {
        RecoveryBase::Snapshot { file, .. } => file.path.display().to_string(),
        RecoveryBase::New => "nothing: a new database".to_owned(),
        RecoveryBase::Trusted => "the log alone (snapshot.trust.empty)".to_owned(),
        RecoveryBase::Uninitialised => "nothing, and zookeeper.db.autocreate is off".to_owned(),
    };
    tracing::info!(
        from,
        log_entries = recovered.log.entries,
        zxid = format_args!("0x{:x}", tree.last_processed_zxid()),
        nodes = tree.len(),
        sessions = tree.sessions().len(),
        ms = took.as_millis() as u64,
        "recovered"
    );
    if matches!(recovered.base, RecoveryBase::Uninitialised) {
        tracing::info!(
            "this member is empty, and votes only for a member that has data. To found an ensemble, create the file \
             `initialize` in dataDir and restart"
        );
    }
}

/// Explains that a subdirectory has the database which the configured directories are missing, if one does.
pub fn explain_nested_database(config: &Config) -> Option<String> {
    crate::storage::nested_database::explain(
        config,
        &crate::settings::storage_options::directories(config),
    )
}

/// Whether the configured directories have a snapshot or a log.
pub fn has_data(config: &Config) -> Result<bool, StoreError> {
    crate::storage::nested_database::has_data(&crate::settings::storage_options::directories(
        config,
    ))
}
