//! Warns in the log about directories whose listing approaches the reply limit of Java clients.

use crate::time::ClockReading;
use parking_lot::RwLock;
use zooid_tree::{LargeListing, Tree};
use zooid_zab::LogLimiter;

/// How often the tree is checked, ms.
const CHECK_INTERVAL_MS: i64 = 1000;

/// How often the warning about one directory is repeated, ms.
const REPEAT_INTERVAL_MS: i64 = 3_600_000;

/// The most directories that are named within [`REPEAT_INTERVAL_MS`].
const MAX_REPORTED: usize = 100;

/// Rate-limits the warnings about large listings.
#[derive(Debug, Default)]
pub(super) struct ListingWarnings {
    next_check_ms: i64,
    limiter: LogLimiter<REPEAT_INTERVAL_MS, String, MAX_REPORTED>,
}

impl ListingWarnings {
    pub(super) fn tick(&mut self, tree: &RwLock<Tree>, now: ClockReading) {
        if now.mono_ms < self.next_check_ms {
            return;
        }
        self.next_check_ms = now.mono_ms + CHECK_INTERVAL_MS;
        let due = self.due(tree.read().large_listings(), now.mono_ms);
        for listing in due {
            tracing::warn!(
                path = ?listing.path,
                children = listing.children,
                estimated_bytes = listing.bytes,
                "a directory's listing is near or above the 1 MB that Java clients accept by default; \
                 delete children, spread them over subdirectories, or raise jute.maxbuffer on the clients"
            );
        }
    }

    fn due(&mut self, large: impl Iterator<Item = LargeListing>, now_ms: i64) -> Vec<LargeListing> {
        Vec::from_iter(large.filter(|listing| self.limiter.record(&listing.path, now_ms).is_some()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_limited_per_directory_and_in_total() {
        let mut warnings = ListingWarnings::default();
        let mut due = |directories: usize, now_ms| {
            let large = (0..directories).map(|n| LargeListing {
                path: format!("/{n}"),
                children: 100_000,
                bytes: 1 << 20,
            });
            warnings.due(large, now_ms).len()
        };
        assert_eq!((due(1, 0), due(1, 1000), due(2, 2000)), (1, 0, 1));
        assert_eq!((due(500, 3000), due(500, 4000)), (MAX_REPORTED - 2, 0));
        assert_eq!(due(2, REPEAT_INTERVAL_MS), 1);
    }
}
