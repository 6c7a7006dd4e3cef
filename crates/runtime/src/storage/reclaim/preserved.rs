//! Gives up preserved data when snapshots and purges have not freed enough space.

use std::sync::Arc;
use std::time::Duration;
use zooid_store::{DataDirs, FileSystem, kept};

/// The level is measured several times in this interval, so it includes the last removal.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The warning is repeated hourly.
const POLLS_PER_WARNING: u32 = 720;

/// Removes one preserved copy at a time while the disk stays low, but never the most important one.
pub(crate) async fn evict_preserved(
    dirs: DataDirs,
    files: Arc<dyn FileSystem>,
    is_low: impl Fn() -> bool,
) {
    let mut low_polls = 0;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        low_polls = if is_low() { low_polls + 1 } else { 0 };
        // The level also rises briefly when the log outruns a purge.
        if low_polls < 2 {
            continue;
        }
        if low_polls % POLLS_PER_WARNING == 2 {
            tracing::warn!(
                "disk space is low: add space or delete nodes (docs/guides/capacity.md)"
            );
        }
        let (dirs, files) = (dirs.clone(), files.clone());
        let evicted = tokio::task::spawn_blocking(move || kept::evict_one(&*files, &dirs));
        if let Ok(Ok(Some(path))) = evicted.await {
            tracing::warn!(path = %path.display(), "removed preserved data because disk space is low");
        }
    }
}
