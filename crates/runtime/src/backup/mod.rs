//! Continuously backs up committed transactions on a dedicated thread, so that slow or unreachable
//! storage does not affect clients.
//!
//! [`archiver`] runs each [`round`], and picks a timeline with [`selection`]. [`tracked`] learns from [`writer_lease`] whether that has a
//! writer, and agrees on the next one with [`succession`]. It then either uploads ([`writer`], [`segment_reader`],
//! [`snapshots`]) or verifies the other writer ([`monitor`]). Every member runs the [`inventory`]. [`log_retention`] retains
//! the unarchived log, and [`disk_space`] protects a disk shared with the data.

mod archiver;
mod disk_space;
mod inventory;
mod log_retention;
mod monitor;
mod round;
mod segment_reader;
mod selection;
mod snapshots;
mod succession;
mod tracked;
mod writer;
mod writer_lease;

pub use crate::state::backup_metrics::{BackupMetrics, BackupMetricsSnapshot};

#[doc(hidden)]
pub use crate::compat::backup::*;
use crate::state::Server;
use archiver::Archiver;
use log_retention::LogRetentionHold;
use round::Context;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use zooid_backup::lineage::Lineage;
use zooid_backup::{Archive, BackupError, EncryptionKeys};
use zooid_config::{BackupConfig, Config};

/// The nice increment for compression, encryption and uploads, which must yield to client requests.
const NICENESS: i32 = 10;

/// The maximum backoff after failures.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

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

    fn epoch_history(&self) -> zooid_proto::timeline::Timeline {
        self.shared.provenance.latest().unwrap_or_default().timeline
    }
}

/// Opens the configured backup location without reading or writing it.
pub fn open(config: &BackupConfig) -> Result<Archive, BackupError> {
    let keys = EncryptionKeys::read(config.key_file.as_deref())?;
    let archive = Archive::open(&config.place, keys)?;
    Ok(match config.is_compressed {
        true => archive,
        false => archive.without_compression(),
    })
}

/// Starts the backup if this server takes part in it.
pub fn start(server: &Arc<Server>) -> Option<BackupHandle> {
    let (Some(config), Some(metrics)) = (&server.config().backup, &server.backup) else {
        return None;
    };
    let failed = |error| tracing::error!(%error, "cannot start the backup");
    let writer_id = getrandom::u64()
        .map_err(io::Error::other)
        .map_err(failed)
        .ok()?;
    let writer_id = (writer_id >> 1).max(1).cast_signed();
    let (config, metrics) = (config.clone(), metrics.clone());
    let (server, server_runtime) = (server.clone(), Handle::current());
    // The hold is dropped with the thread, which releases the log to the purge.
    let hold = Arc::new(LogRetentionHold::new(server.clone(), metrics.clone()));
    metrics.progress().known_ms = Some(server.started.mono_ms);
    metrics.progress().writer_id = Some(writer_id);
    let (stop, mut stopped) = oneshot::channel();
    let (ending, ended) = oneshot::channel();
    let run = async move {
        let (archive, hold) = match open(&config) {
            Ok(archive) => (archive, hold),
            Err(error) => {
                drop(hold);
                metrics.failed();
                tracing::error!(%error, "cannot open the backup; repair its key file, or fix the configuration and restart");
                metrics.progress().config_error = Some(error);
                let archive = tokio::select! {
                    _ = &mut stopped => return,
                    archive = retry_open(&config, &metrics) => archive,
                };
                (
                    archive,
                    Arc::new(LogRetentionHold::new(server.clone(), metrics.clone())),
                )
            }
        };
        if let Some(warning) = archive.warning() {
            tracing::warn!(warning, "backup credentials are ignored");
        }
        if let Some(dir) = disk_space::on_data_disk(&config.place, &server.dirs) {
            tracing::warn!(
                dir = %dir.display(),
                "the backup shares the data disk, so one disk failure loses both; copy it elsewhere"
            );
        }
        tokio::spawn(hold.clone().watch());
        let mut archiver = Archiver::new(Context {
            name: name(server.config()),
            server,
            config,
            archive,
            hold,
            metrics,
            server_runtime,
            writer_id,
            peer_writer_ids: Default::default(),
        });
        tokio::select! {
            _ = &mut stopped => {}
            () = run_rounds(&mut archiver) => {}
        }
        if let Err(error) = archiver.round(true).await {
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
        drop(ending);
    });
    started.map_err(failed).ok()?;
    Some(BackupHandle { stop, ended })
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
        let _ = self.stop.send(());
        if let Err(error) = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.ended).await {
            tracing::warn!(%error, timeout = ?SHUTDOWN_TIMEOUT, "{FINAL_UPLOAD_FAILED}");
        }
    }
}

/// Runs rounds forever, with exponential backoff while they fail.
async fn run_rounds(archiver: &mut Archiver) {
    let interval = Duration::from_millis(archiver.context.config.interval_ms);
    let (server, metrics) = (
        archiver.context.server.clone(),
        archiver.context.metrics.clone(),
    );
    let mut failures = 0_u32;
    loop {
        while !server.shared.is_running() {
            metrics.progress().overdue_ms = None;
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
        let restorable_ms = metrics.view().restorable_ms;
        match archiver.round(false).await {
            // A round on standby proves nothing about writing, unless another member has advanced the backup.
            Ok(()) if failures > 0 && metrics.view().restorable_ms > restorable_ms => {
                tracing::info!(failures, "the backup has recovered");
                (failures, metrics.progress().error) = (0, None);
            }
            Ok(()) => {}
            Err(error) => {
                failures += 1;
                metrics.failed();
                // Log with decreasing frequency.
                if failures.is_power_of_two() {
                    tracing::warn!(failures, %error, "continuous backup failed on this server; retrying");
                }
                metrics.progress().error = Some(error);
                tokio::time::sleep(backoff(interval, failures)).await;
                continue;
            }
        }
        tokio::time::sleep(interval).await;
    }
}

fn backoff(interval: Duration, failures: u32) -> Duration {
    let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
    let grown = interval.saturating_mul(factor);
    grown.min(MAX_BACKOFF).max(interval)
}

/// Returns the name that identifies this server in checkpoints.
fn name(config: &Config) -> String {
    match &config.ensemble {
        Some(member) => member.sid.to_string(),
        None => {
            let system = rustix::system::uname();
            system.nodename().to_string_lossy().into_owned()
        }
    }
}

/// Whether a server with this configuration takes part in the backup. Each that has a location at least reports on it.
pub fn participates(config: &Config) -> bool {
    config.backup.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_grows_up_to_a_minute() {
        let second = Duration::from_secs(1);
        let delays = [0, 1, 2, 3, 6, 7, 99].map(|failures| backoff(second, failures).as_secs());
        assert_eq!(delays, [1, 1, 2, 4, 32, 60, 60]);
        assert_eq!(backoff(90 * second, 5), 90 * second);
    }
}
