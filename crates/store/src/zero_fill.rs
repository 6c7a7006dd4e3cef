//! Decides which part of a log file's sparse padding to overwrite with zeros.
//!
//! A sync that reaches a hole must also persist the allocation of its blocks, which about doubles
//! its latency. Writing zeros ahead of the log allocates the blocks for many syncs at once.
//!
//! The log thread writes the zeros itself, so they can never overwrite an entry. It uses the same kind of write as for
//! entries, because a direct write must first evict any cached page.

use std::ops::Range;

/// Zeros are written in aligned blocks of this size, so they never share one with an entry.
const BLOCK_BYTES: u64 = crate::direct::BLOCK_BYTES as u64;

/// The number of average batches that one fill provides for.
const BATCHES_PER_FILL: u64 = 128;
const MIN_FILL_BYTES: u64 = 64 << 10;
/// This bounds how long a fill delays the next batch.
const MAX_FILL_BYTES: u64 = 1 << 20;

/// With larger batches, writing every block twice costs about as much as it saves, and takes
/// bandwidth that a busy log needs.
const MAX_AVERAGE_BATCH_BYTES: u64 = 16 << 10;

/// The number of recent batches that dominate the average.
const AVERAGE_BATCHES: u64 = 8;

/// The state of zero filling, which outlives a log file.
#[derive(Debug)]
pub(crate) struct ZeroFill {
    /// The batches to wait for before the first fill.
    warmup_batches: u64,
    /// A moving average of the batch length.
    average_batch: u64,
}

impl ZeroFill {
    pub(crate) fn new(warmup_batches: u64) -> ZeroFill {
        ZeroFill {
            warmup_batches,
            average_batch: 0,
        }
    }

    pub(crate) fn record_batch(&mut self, bytes: u64) {
        self.warmup_batches = self.warmup_batches.saturating_sub(1);
        self.average_batch = (self.average_batch * (AVERAGE_BATCHES - 1) + bytes) / AVERAGE_BATCHES;
    }

    /// Returns the blocks to fill now, in a file of length `len` whose entries end at `end` and
    /// that is filled up to `filled`. They lie after `end` and within `len`.
    pub(crate) fn next_range(&self, end: u64, filled: u64, len: u64) -> Option<Range<u64>> {
        if self.warmup_batches > 0 || self.average_batch > MAX_AVERAGE_BATCH_BYTES {
            return None;
        }
        let start = filled.max(end.next_multiple_of(BLOCK_BYTES));
        if start - end > 2 * self.average_batch {
            return None;
        }
        let wanted = (self.average_batch * BATCHES_PER_FILL).clamp(MIN_FILL_BYTES, MAX_FILL_BYTES);
        let stop = (start + wanted).min(len) / BLOCK_BYTES * BLOCK_BYTES;
        (start < stop).then_some(start..stop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEN: u64 = 64 << 20;

    /// Logs `count` batches. Returns the ranges filled, and how many batches reached a hole.
    fn simulate(batch: u64, count: u64) -> (Vec<Range<u64>>, u64) {
        let mut fill = ZeroFill::new(32);
        let (mut end, mut filled, mut ranges, mut holes) = (16, 0, Vec::new(), 0);
        for _ in 0..count {
            holes += u64::from(end + batch > filled.max(end.next_multiple_of(BLOCK_BYTES)));
            end += batch;
            fill.record_batch(batch);
            if let Some(range) = fill.next_range(end, filled, LEN) {
                assert!(
                    range.start >= end.max(filled) && range.end <= LEN,
                    "{range:?}"
                );
                assert_eq!((range.start % BLOCK_BYTES, range.end % BLOCK_BYTES), (0, 0));
                filled = range.end;
                ranges.push(range);
            }
        }
        (ranges, holes)
    }

    #[test]
    fn a_server_with_few_writes_fills_nothing() {
        assert_eq!(simulate(3000, 31).0, []);
    }

    #[test]
    fn no_batch_reaches_a_hole_after_the_warmup() {
        for batch in [45, 170, 3000, 4096, 6000, 15_000] {
            assert_eq!(
                simulate(batch, 3000 * 170 / batch.max(170) + 500).1,
                simulate(batch, 32).1,
                "{batch}"
            );
        }
    }

    #[test]
    fn the_fill_follows_the_batch_size() {
        for (batch, kib) in [(170, 64), (3000, 372), (15_000, 1024)] {
            let last = simulate(batch, 1000).0.pop().unwrap();
            assert_eq!((last.end - last.start) >> 10, kib, "{batch}");
        }
    }

    #[test]
    fn large_batches_are_written_once() {
        assert_eq!(simulate(20_000, 1000).0, []);
    }

    #[test]
    fn a_fill_never_extends_the_file() {
        let mut fill = ZeroFill::new(0);
        fill.record_batch(8000);
        assert_eq!(fill.next_range(4000, 0, 16_400), Some(4096..16_384));
        assert_eq!(fill.next_range(16_000, 16_384, 16_400), None);
        assert_eq!(fill.next_range(4000, 0, 4000), None);
    }
}
