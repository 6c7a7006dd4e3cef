//! Warns in the log about parents that are running out of sequence numbers.

use super::ServerCore;
use crate::time::ClockReading;

/// How often the tree is checked while there is nothing to report, ms.
const CHECK_INTERVAL_MS: i64 = 1000;

/// How often a warning is repeated, ms.
const REPEAT_INTERVAL_MS: i64 = 3_600_000;

/// Parents named in one round.
const MAX_REPORTED: usize = 20;

impl ServerCore {
    pub(super) fn warn_of_high_counters(&mut self, now: ClockReading) {
        if now.mono_ms < self.next_counter_check_ms {
            return;
        }
        let tree = self.pipeline.shared.tree.read();
        let counters: Vec<_> = tree.high_counters().take(MAX_REPORTED).collect();
        drop(tree);
        let interval_ms = if counters.is_empty() {
            CHECK_INTERVAL_MS
        } else {
            REPEAT_INTERVAL_MS
        };
        self.next_counter_check_ms = now.mono_ms + interval_ms;
        for counter in counters {
            tracing::warn!(
                path = ?counter.path,
                remaining = counter.remaining,
                "a parent is running out of sequence numbers, after which sequential creates below it fail; \
                 delete and recreate it while it is unused"
            );
        }
    }
}
