//! Tracks how far back the history in a server's own files reaches.

use parking_lot::Mutex;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use zooid_node::ServerState;
use zooid_store::continuity::oldest_continued_snapshot;
use zooid_store::{DataDirs, OsFileSystem};

/// Another program, or a purge for space, can remove files at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A new member has no snapshot yet.
const FIRST_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The start of the history in a server's own files.
#[derive(Debug, Default)]
pub(crate) struct HistoryStart {
    time_ms: Mutex<Option<i64>>,
    pub(super) purged: Notify,
}

impl HistoryStart {
    /// Returns it in Unix milliseconds, without touching the disk.
    pub(crate) fn time_ms(&self) -> Option<i64> {
        *self.time_ms.lock()
    }
}

/// Keeps [`HistoryStart`] up to date until shutdown.
pub(crate) async fn track(dirs: DataDirs, shared: Arc<ServerState>, start: Arc<HistoryStart>) {
    // Only a received snapshot adds a gap, so the logs are read once for each of those.
    let mut verified: Option<(u64, i64)> = None;
    loop {
        let (dirs, generation) = (dirs.clone(), shared.feed.snapshots());
        let known = verified
            .filter(|(at, _)| *at == generation)
            .map(|(_, zxid)| zxid);
        let look = move || {
            let continued = known.or_else(|| oldest_continued_snapshot(&dirs, 0).ok()?)?;
            let all = dirs.snapshots(&OsFileSystem).ok()?;
            let first_log = dirs.logs(&OsFileSystem).ok()?.first().map(|log| log.zxid);
            // A log that is removed by hand takes the history of the snapshots before it along.
            let has_log =
                |zxid: i64| zxid == continued || first_log.is_none_or(|first| first <= zxid + 1);
            let oldest = all
                .iter()
                .rfind(|it| it.zxid >= continued && has_log(it.zxid));
            let metadata = oldest.or(all.first())?.path.metadata().ok()?;
            Some((
                continued,
                metadata.mtime() * 1000 + metadata.mtime_nsec() / 1_000_000,
            ))
        };
        let found = tokio::task::spawn_blocking(look).await.ok().flatten();
        verified = found.map(|(zxid, _)| (generation, zxid));
        *start.time_ms.lock() = found.map(|(_, time_ms)| time_ms);
        let pause = if found.is_some() {
            CHECK_INTERVAL
        } else {
            FIRST_CHECK_INTERVAL
        };
        let _ = tokio::time::timeout(pause, start.purged.notified()).await;
    }
}
