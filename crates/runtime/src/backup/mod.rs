//! Continuously backs up committed transactions on a dedicated thread, so that slow or unreachable
//! storage does not affect clients.
//!
//! `zooid_backup` decides what each round does. [`host`] gives it this server ([`member`], [`segment_reader`],
//! [`snapshots`]) and the storage. [`log_retention`] retains the unarchived log, and [`disk_space`] protects a disk
//! shared with the data.
//!
//! - The *restorable time* is the latest point in time to which the backup can restore.
//! - The *progress* in the metrics is what this member reports about its backup, as in health checks.
//!
//! `zooid_backup` and its `continuous` module define the backup's terms. In addition, the *purge* is the server's deletion
//! of old snapshots and log files, like ZooKeeper's autopurge. The *hold* is the zxid after which the purge must keep the
//! log, because it is not archived yet. Releasing log moves the hold past it.

mod disk_space;
mod host;
mod log_retention;
mod member;
mod segment_reader;
mod snapshots;

pub use crate::state::backup_metrics::{BackupMetrics, BackupMetricsSnapshot};

use crate::Server;
use host::{ServerHost, Transfers};
use log_retention::LogRetentionHold;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use zooid_backup::continuous::{Archiver, ArchiverOptions};
use zooid_backup::lineage::Lineage;
use zooid_backup::{Archive, BackupError, EncryptionKeys, is_read_failure, reread_keys};
use zooid_config::{BackupConfig, Config};
use zooid_node::feed;

/// The nice increment for compression, encryption and uploads, which must yield to client requests.
const NICENESS: i32 = 10;

/// How soon the rounds continue after an election.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long shutdown waits for the last transactions to be archived.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

const FINAL_UPLOAD_FAILED: &str =
    "the final backup upload failed; any unarchived transactions remain in this server's log";

/// The running backup of a server.
pub struct BackupHandle {
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl Server {
    /// Returns the history of this server's data. This reads files.
    pub fn lineage(&self) -> Result<Lineage, BackupError> {
        Lineage::new(&self.dirs, self.epoch_history())
    }

    /// Returns where this server's epochs began, which is empty if nothing is recorded yet.
    fn epoch_history(&self) -> zooid_proto::timeline::Timeline {
        self.shared.provenance.latest().unwrap_or_default().timeline
    }
}

/// Opens the configured backup location without reading or writing it.
pub fn open(config: &BackupConfig) -> Result<Archive, BackupError> {
    let keys = EncryptionKeys::read(config.key_file.as_deref())?;
    let archive = Archive::open(&config.location, keys)?;
    Ok(match config.is_compressed {
        true => archive,
        false => archive.without_compression(),
    })
}

/// Starts the backup's thread. The thread opens the location, runs rounds until [`BackupHandle::end`] stops it, and then runs a
/// last one. Returns `None` if no backup is configured, or after logging why it cannot start. The server runs on either way.
pub fn start(server: &Arc<Server>) -> Option<BackupHandle> {
    let (Some(config), Some(metrics)) = (&server.config().backup, &server.backup) else {
        return None;
    };
    let failed = |error| tracing::error!(%error, "cannot start the backup");
    let writer_id = new_writer_id().map_err(failed).ok()?;
    let (config, metrics) = (config.clone(), metrics.clone());
    let (server, server_runtime) = (server.clone(), Handle::current());
    // The hold is dropped with the thread, which releases the log to the purge.
    let hold = Arc::new(LogRetentionHold::new(server.clone(), metrics.clone()));
    // `known_ms` is when a restorable time was last known. Until there is one, the report counts from the server's start.
    metrics.progress().known_ms = Some(server.started.mono_ms);
    metrics.progress().writer_id = Some(writer_id);
    let (stop, mut stopped) = oneshot::channel();
    let (ending, ended) = oneshot::channel();
    let run = async move {
        let (archive, hold) = match open(&config) {
            Ok(archive) => (archive, hold),
            Err(error) => {
                // The operator's repair may take long, and `watch`, which limits the retained log, does not run yet. The hold could
                // fill the disk meanwhile, so it is dropped until the location opens.
                drop(hold);
                report_open_failure(error, &metrics);
                let archive = tokio::select! {
                    _ = &mut stopped => return,
                    archive = retry_open(&config, &metrics) => archive,
                };
                let hold = LogRetentionHold::new(server.clone(), metrics.clone());
                (archive, Arc::new(hold))
            }
        };
        warn_about_location(&archive, &config, &server);
        tokio::spawn(hold.clone().watch());
        let options = ArchiverOptions {
            interval_ms: config.interval_ms.cast_signed(),
            snapshot_interval_ms: config.snapshot_interval_ms.cast_signed(),
            writer_id,
        };
        let host = ServerHost {
            server,
            config,
            archive,
            hold,
            metrics,
            server_runtime,
            transfers: Transfers::default(),
        };
        let mut archiver = Archiver::new(host, options);
        tokio::select! {
            _ = &mut stopped => {}
            () = run_rounds(&mut archiver) => {}
        }
        // Stopping has cancelled any round in progress. The last round uploads the remaining log and releases the lease.
        let is_last = true;
        if let Err(error) = round(&mut archiver, is_last).await {
            tracing::warn!(%error, "{FINAL_UPLOAD_FAILED}");
        }
    };
    let thread = std::thread::Builder::new().name("backup".to_owned());
    let started = thread.spawn(move || {
        match runtime() {
            Ok(runtime) => {
                runtime.block_on(run);
                // Do not wait for unresponsive storage.
                runtime.shutdown_background();
            }
            Err(error) => tracing::error!(%error, "cannot start the backup"),
        }
        // This wakes `BackupHandle::end`.
        drop(ending);
    });
    started.map_err(failed).ok()?;
    Some(BackupHandle { stop, ended })
}

/// Returns the random ID that identifies the checkpoints of this process. It is positive, because 0 marks a released lease.
fn new_writer_id() -> io::Result<i64> {
    let random = getrandom::u64().map_err(io::Error::other)?;
    // The shift clears the sign bit.
    Ok((random >> 1).max(1).cast_signed())
}

fn report_open_failure(error: BackupError, metrics: &BackupMetrics) {
    metrics.failed();
    tracing::error!(%error, "cannot open the backup; repair its key file, or fix the configuration and restart");
    metrics.progress().config_error = Some(error);
}

/// Logs what works at this location, but is probably not what the operator wants.
fn warn_about_location(archive: &Archive, config: &BackupConfig, server: &Server) {
    // The archive's only warning is about storage credentials in the environment that it does not use.
    if let Some(warning) = archive.warning() {
        tracing::warn!(warning, "backup credentials are ignored");
    }
    if let Some(dir) = disk_space::on_data_disk(&config.location, &server.dirs) {
        tracing::warn!(
            dir = %dir.display(),
            "the backup shares the data disk, so one disk failure loses both; copy it elsewhere"
        );
    }
}

/// Waits until the backup opens, as it does once its key file is repaired.
async fn retry_open(config: &BackupConfig, metrics: &BackupMetrics) -> Archive {
    loop {
        tokio::time::sleep(Duration::from_millis(config.interval_ms)).await;
        match open(config) {
            Ok(archive) => {
                metrics.progress().config_error = None;
                return archive;
            }
            Err(error) => metrics.progress().config_error = Some(error),
        }
    }
}

/// Builds the runtime of the backup's thread, whose blocking pool has a low priority.
fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .thread_name("backup")
        // This affects only the blocking pool. The backup thread itself briefly locks the tree, so
        // it must keep its priority.
        .on_thread_start(|| crate::platform::lower_thread_priority(NICENESS))
        .build()
}

impl BackupHandle {
    /// Archives the last committed transactions after the server has stopped, with a short timeout.
    pub async fn end(self) {
        // This fails only if the thread has already ended.
        let _ = self.stop.send(());
        if let Err(error) = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.ended).await {
            tracing::warn!(%error, timeout = ?SHUTDOWN_TIMEOUT, "{FINAL_UPLOAD_FAILED}");
        }
    }
}

/// Runs rounds forever, and pauses while the server does not serve. A failed round is retried after the usual interval.
async fn run_rounds(archiver: &mut Archiver<ServerHost>) {
    let interval_ms = archiver.host().config.interval_ms.cast_signed();
    let server = archiver.host().server.clone();
    let metrics = archiver.host().metrics.clone();
    let mut failures = 0_u32;
    loop {
        // A member without a leader commits nothing, so no round counts as overdue.
        while !server.shared.is_running() {
            metrics.progress().overdue_ms = None;
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
        reload_keys(archiver);
        let restorable_ms = metrics.view().restorable_ms;
        let is_last = false;
        let next_ms = match round(archiver, is_last).await {
            Ok(next_ms) => {
                // A round on standby succeeds without writing, so only a later restorable time shows a recovery. `None`, for no
                // restorable time, sorts first.
                if failures > 0 && metrics.view().restorable_ms > restorable_ms {
                    tracing::info!(failures, "the backup has recovered");
                    failures = 0;
                    metrics.progress().error = None;
                }
                next_ms
            }
            Err(error) => {
                failures += 1;
                metrics.failed();
                // Log with decreasing frequency.
                if failures.is_power_of_two() {
                    tracing::warn!(failures, %error, "continuous backup failed on this server; retrying");
                }
                metrics.progress().error = Some(error);
                server.clock.now().mono_ms + interval_ms
            }
        };
        let pause_ms = (next_ms - server.clock.now().mono_ms).max(0);
        tokio::time::sleep(Duration::from_millis(pause_ms.cast_unsigned())).await;
    }
}

/// Runs one round, publishes its results, and returns the monotonic time of the next.
async fn round(archiver: &mut Archiver<ServerHost>, is_last: bool) -> Result<i64, BackupError> {
    let host = archiver.host();
    let (server, metrics) = (host.server.clone(), host.metrics.clone());
    metrics.progress().key_fingerprint = Some(host.archive.key_fingerprint());
    let started = server.clock.now();
    let result = match feed::committed(&server.shared) {
        // An ensemble without transactions skips the round. A round confirms the quorum with a `sync`, which can commit an empty
        // multi, as under a Java leader. An ensemble that has lost its data would then have a transaction, and begin a timeline
        // of its empty tree.
        Some(committed) if member::is_empty(&server, committed) => {
            // With nothing to lose, the backup counts as up to date. A read-only member has no quorum, and cannot know that.
            if !server.shared.is_read_only() {
                metrics.empty(committed, started.wall_ms);
            }
            Ok(started.mono_ms + host.config.interval_ms.cast_signed())
        }
        _ => {
            // A failed round can also have changed the status.
            let result = archiver.round(is_last).await;
            metrics.publish(archiver.status());
            result
        }
    };
    // Only a member that may be the writer has a rank. After its last round, this one writes no more.
    let may_write = member::rank(&server).is_some() && !is_last;
    // If `backup.member` names a member, only that one may write, so it is this one.
    let is_named = may_write && member::named(&server).is_some();
    let now_ms = server.clock.now().mono_ms;
    let mut progress = metrics.progress();
    progress.may_write = Some(may_write);
    progress.is_named = is_named;
    progress.is_unreadable = result.as_ref().is_err_and(is_read_failure);
    // If no further round has ended by then, this member reports its backup as not ready.
    progress.overdue_ms = Some(now_ms.saturating_add(archiver.round_timeout_ms()));
    // If the restorable time becomes unknown later, the report counts that period from here.
    if metrics.view().restorable_ms.is_some() {
        progress.known_ms = Some(now_ms);
    }
    result
}

/// Adopts a changed key file. The loaded keys stay while it is invalid, as it can be during its replacement.
fn reload_keys(archiver: &mut Archiver<ServerHost>) {
    let ServerHost {
        config,
        archive,
        metrics,
        ..
    } = archiver.host();
    let Some(file) = config.key_file.as_deref() else {
        return;
    };
    // `None` means that the file is a pipe or device, which can be read only once, at startup.
    let Some(keys) = reread_keys(file) else {
        return;
    };
    let replaced = keys.and_then(|keys| archive.replace_keys(keys));
    let has_changed = matches!(replaced, Ok(true));
    // This runs before every round, so it logs only the first of consecutive failures.
    if let Err(error) = &replaced
        && metrics.progress().config_error.is_none()
    {
        tracing::warn!(%error, "cannot reload the backup keys; still using the previous ones");
    }
    metrics.progress().config_error = replaced.err();
    if has_changed {
        tracing::info!(file = %file.display(), "loaded new backup keys");
        archiver.on_new_keys();
    }
}

/// Whether a server with this configuration takes part in the backup. Each that has a location at least reports on it.
pub fn participates(config: &Config) -> bool {
    config.backup.is_some()
}
