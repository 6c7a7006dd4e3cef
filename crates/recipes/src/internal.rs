//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use zooid_client::{Client, Error};

use crate::cache::ServingMode;
pub use crate::layout::{Namings, OverlapDetector};
use crate::{Change, Changes, TreeCache};

/// Like [`TreeCache::to_depth`], but also reloads periodically, to notice the changes whose events an ACL has suppressed.
/// That load suits a few servers, not every host of a fleet.
///
/// If an administrator is denied descendants, the cache stays current and omits them after `keep`. The receiver then has
/// the start and the cause of that denial.
pub fn serving_cache(
    client: &Client,
    path: &str,
    depth: usize,
    keep: Duration,
) -> (TreeCache, watch::Receiver<Option<(Instant, Error)>>) {
    let (denial, receiver) = watch::channel(None);
    let mode = Some(ServingMode { keep, denial });
    (TreeCache::start(client, path, depth, mode), receiver)
}

/// Returns the next change without waiting.
pub fn ready_change(changes: &mut Changes) -> Option<Change> {
    changes.ready()
}

/// Whether a [`serving_cache`] knows of a change at or below `path` that it has not read yet.
pub fn is_reading(cache: &TreeCache, path: &str) -> bool {
    cache.is_reading(path)
}

/// Enqueues `items` in one transaction, which must fit the server's `jute.maxbuffer`.
pub async fn put_all(
    queue: &crate::Queue,
    items: &[&[u8]],
    priority: Option<i32>,
    due: Option<std::time::SystemTime>,
) -> Result<(), crate::Error> {
    queue.put_all(items, priority, due).await
}
