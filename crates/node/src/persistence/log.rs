//! Group commit for the transaction log: batch, write, sync, and only then acknowledge. The caller
//! provides the thread that blocks on the disk.

use crate::persistence::append::LogAppend;
use crate::persistence::backlog::LogBacklog;
use std::sync::Arc;
use zooid_proto::random::{GOLDEN_GAMMA, mix};
use zooid_store::StoreError;
use zooid_store::log::{ClosedLog, LogBatch, LogWriter, payload_time};

/// The transaction log of one server. For each batch, call [`Log::push`] until the input is
/// exhausted or [`Log::is_full`], then [`Log::write`], [`Log::sync`] and [`Log::roll_if_due`].
///
/// The log accepts nothing after an error, because the state of the page cache is unknown after a
/// failed sync.
#[derive(Debug)]
pub struct Log {
    writer: LogWriter,
    rule: SnapshotPolicy,
    batch: LogBatch,
    /// The last zxid in the batch.
    last_zxid: Option<i64>,
}

impl Log {
    /// Creates a log that appends with `writer` and schedules snapshots by `rule`.
    pub fn new(writer: LogWriter, rule: SnapshotPolicy) -> Log {
        Log {
            writer,
            rule,
            // Prep rejects transactions too large for Java to read. One that gets here already has
            // a zxid, and dropping it would leave a gap.
            batch: LogBatch::new(i32::MAX as usize),
            last_zxid: None,
        }
    }

    /// Adds transactions to the batch.
    pub fn push(&mut self, appends: &[LogAppend]) -> Result<(), StoreError> {
        for append in appends {
            self.batch.push(&append.payload)?;
            self.last_zxid = Some(append.zxid);
            if let Some(time_ms) = payload_time(&append.payload) {
                self.rule.now_ms = time_ms;
            }
        }
        Ok(())
    }

    /// Whether the batch should be written before more is added.
    pub fn is_full(&self) -> bool {
        self.batch.is_full()
    }

    /// The number of transactions in the batch.
    pub fn entries(&self) -> usize {
        self.batch.entries()
    }

    /// The length of the batch on disk.
    pub(crate) fn batch_bytes(&self) -> u64 {
        self.batch.bytes().len() as u64
    }

    /// Writes the batch. It must not be acknowledged before [`Log::sync`].
    pub fn write(&mut self) -> Result<(), StoreError> {
        self.writer.write(&self.batch)
    }

    /// Makes the batch durable and returns its last zxid, up to which transactions may be applied
    /// and acknowledged. Returns `None` for an empty batch.
    pub fn sync(&mut self) -> Result<Option<i64>, StoreError> {
        // On failure the batch keeps its zxid, so nothing in it can be reported as durable.
        self.writer.sync()?;
        self.rule.record(self.entries() as u64, self.batch_bytes());
        self.batch.clear();
        Ok(self.last_zxid.take())
    }

    /// Completes the batch and returns whether a snapshot is due. If so, the log rolls over to a
    /// new file.
    pub fn roll_if_due(&mut self) -> Result<bool, StoreError> {
        self.complete_batch(true, true)
    }

    /// Like [`Log::roll_if_due`]. A server takes no snapshot unless it `is_serving`, and continues in
    /// the same file unless it `may_roll`.
    pub(crate) fn complete_batch(
        &mut self,
        is_serving: bool,
        may_roll: bool,
    ) -> Result<bool, StoreError> {
        let is_due = self.rule.decide(is_serving);
        if is_due && may_roll {
            self.writer.roll()?;
        }
        Ok(is_due)
    }

    /// Prepares space for the next batches. See [`LogWriter::fill_ahead`].
    pub(crate) fn fill_ahead(&mut self, is_idle: bool) -> Result<(), StoreError> {
        self.writer.fill_ahead(is_idle)
    }

    /// Continues in a new file after `zxid`, following a truncation or a state replacement.
    pub fn restart_after(&mut self, zxid: i64) -> Result<(), StoreError> {
        self.writer.restart_after(Some(zxid))
    }

    /// Takes the log files closed since the last call.
    pub fn take_closed(&mut self) -> Vec<ClosedLog> {
        self.writer.take_closed()
    }

    /// The underlying file writer.
    pub fn writer(&self) -> &LogWriter {
        &self.writer
    }
}

/// Decides when to take a snapshot, by transaction count or log size. Each threshold is random
/// between half of the limit and the limit, so that the servers of an ensemble do not take
/// snapshots simultaneously (`SyncRequestProcessor.shouldSnapshot` in Java).
#[derive(Debug)]
pub struct SnapshotPolicy {
    snap_count: u64,
    size_limit_bytes: Option<u64>,
    /// Set if the policy is [proportional](SnapshotPolicy::proportional).
    backlog: Option<Arc<LogBacklog>>,
    seed: u64,
    draws: u64,
    /// The transactions since a snapshot was last due.
    transactions: u64,
    /// Their length, which may span several log files.
    bytes: u64,
    /// The time of the last transaction.
    now_ms: i64,
    random_count: u64,
    random_size: u64,
    /// The log size that makes a snapshot due, in percent of the last snapshot's size.
    growth_percent: u64,
}

/// The highest value of [`SnapshotPolicy::growth_percent`]. It bounds the replay at a restart.
const MAX_GROWTH_PERCENT: u64 = 200;

impl SnapshotPolicy {
    /// Creates a rule from the limits on transactions and log bytes. Each server needs a different
    /// seed.
    pub fn new(snap_count: u64, size_limit_bytes: Option<u64>, seed: u64) -> SnapshotPolicy {
        let mut rule = SnapshotPolicy {
            snap_count,
            size_limit_bytes,
            backlog: None,
            seed,
            draws: 0,
            transactions: 0,
            bytes: 0,
            now_ms: 0,
            random_count: 0,
            random_size: 0,
            growth_percent: 0,
        };
        rule.draw();
        rule
    }

    /// Postpones a snapshot that is due by count until the log is also one to two times as large as
    /// the last snapshot. The cost of snapshots per transaction is then independent of the size of
    /// the tree. The size limit still applies, and the log replayed at startup counts.
    ///
    /// Nothing is postponed once the last snapshot [is old](LogBacklog::is_snapshot_old).
    pub fn proportional(mut self, backlog: Arc<LogBacklog>) -> SnapshotPolicy {
        (self.transactions, self.bytes) = backlog.replayed();
        self.backlog = Some(backlog);
        self.draw();
        self
    }

    fn draw(&mut self) {
        self.random_count = self.next() % (self.snap_count / 2).max(1);
        let half = self.size_limit_bytes.unwrap_or(0) / 2;
        self.random_size = self.next() % half.max(1);
        if self.backlog.is_some() {
            let half = MAX_GROWTH_PERCENT / 2;
            self.growth_percent = half + self.next() % half;
        }
    }

    /// SplitMix64.
    fn next(&mut self) -> u64 {
        self.draws += 1;
        mix(self
            .seed
            .wrapping_add(self.draws.wrapping_mul(GOLDEN_GAMMA)))
    }

    /// Counts logged transactions and returns whether a snapshot is due. `log_bytes` is the length
    /// of the current log file.
    pub fn is_due(&mut self, transactions: u64, log_bytes: u64) -> bool {
        self.record(transactions, log_bytes.saturating_sub(self.bytes));
        self.decide(true)
    }

    fn record(&mut self, transactions: u64, bytes: u64) {
        self.transactions += transactions;
        self.bytes += bytes;
    }

    fn decide(&mut self, is_serving: bool) -> bool {
        let by_count = self.transactions > self.snap_count / 2 + self.random_count;
        let by_size = self
            .size_limit_bytes
            .is_some_and(|limit| self.bytes > limit / 2 + self.random_size);
        let is_due = match &self.backlog {
            None => (by_count || by_size) && is_serving,
            // A snapshot that cannot start now stays due. Only a complete snapshot reduces the
            // backlog, so a failed one is retried as soon as the count allows.
            Some(backlog) => {
                let threshold = || backlog.snapshot_bytes() * self.growth_percent / 100;
                let is_justified =
                    || backlog.log_bytes() >= threshold() || backlog.is_snapshot_old(self.now_ms);
                (by_size || by_count && is_justified())
                    && is_serving
                    && !backlog.is_snapshot_in_progress()
            }
        };
        if is_due {
            (self.transactions, self.bytes) = (0, 0);
            self.draw();
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_between_half_and_all_of_the_count() {
        let mut all = std::collections::BTreeSet::new();
        for seed in 0..100 {
            let mut rule = SnapshotPolicy::new(100, None, seed);
            for _ in 0..3 {
                let at = (1..).find(|_| rule.is_due(1, 0)).unwrap();
                assert!((51..=100).contains(&at), "{at}");
                all.insert(at);
            }
        }
        assert!(all.len() > 40, "{all:?}");
    }

    #[test]
    fn a_snapshot_is_due_by_size() {
        let mut rule = SnapshotPolicy::new(u64::MAX, Some(1000), 7);
        assert!(!rule.is_due(1, 500));
        assert!(rule.is_due(1, 1000));
    }

    const COUNT: u64 = 100;
    const TXN_BYTES: u64 = 10;

    /// A proportional policy after a recovery that replayed `replayed` transactions.
    fn recovered(
        snapshot_bytes: u64,
        replayed: u64,
        limit: Option<u64>,
        seed: u64,
    ) -> SnapshotPolicy {
        let backlog = Arc::new(LogBacklog::default());
        backlog.reset(snapshot_bytes, replayed, replayed * TXN_BYTES);
        SnapshotPolicy::new(COUNT, limit, seed).proportional(backlog)
    }

    fn log_one(policy: &mut SnapshotPolicy, is_serving: bool) -> bool {
        if let Some(backlog) = &policy.backlog {
            backlog.record_logged(TXN_BYTES);
        }
        policy.record(1, TXN_BYTES);
        policy.decide(is_serving)
    }

    /// Logs transactions until a snapshot is due, and returns their number.
    fn until_snapshot(policy: &mut SnapshotPolicy) -> u64 {
        let due = (1..100_000).find(|_| log_one(policy, true));
        due.expect("a snapshot becomes due")
    }

    #[test]
    fn a_large_tree_waits_for_one_to_two_times_its_size_in_log() {
        let mut all = std::collections::BTreeSet::new();
        for seed in 0..50 {
            let mut policy = recovered(10_000, 0, None, seed);
            let backlog = policy.backlog.clone().unwrap();
            let first = until_snapshot(&mut policy);
            assert!((1000..2000).contains(&first), "seed {seed}: {first}");
            all.insert(first);
            backlog.begin_snapshot().complete(30_000);
            let second = until_snapshot(&mut policy);
            assert!((3000..6000).contains(&second), "seed {seed}: {second}");
        }
        assert!(all.len() > 30, "members would snapshot together: {all:?}");
    }

    #[test]
    fn a_small_tree_is_snapshotted_by_count() {
        for seed in 0..50 {
            let at = until_snapshot(&mut recovered(20, 0, None, seed));
            assert!((51..=COUNT).contains(&at), "seed {seed}: {at}");
        }
    }

    #[test]
    fn the_size_limit_bounds_the_log_of_any_tree_across_files() {
        for seed in 0..50 {
            let at = until_snapshot(&mut recovered(1 << 40, 0, Some(8000), seed));
            assert!((401..=800).contains(&at), "seed {seed}: {at}");
        }
        let mut by_count = SnapshotPolicy::new(u64::MAX, Some(8000), 1);
        assert!((401..=800).contains(&until_snapshot(&mut by_count)));
    }

    #[test]
    fn a_snapshot_is_postponed_for_at_most_an_hour() {
        let mut policy = recovered(10_000, COUNT, None, 1);
        policy.backlog.as_ref().unwrap().record_snapshot_time(0);
        policy.now_ms = 3_599_999;
        assert!(!log_one(&mut policy, true));
        policy.now_ms += 1;
        assert!(log_one(&mut policy, true));
        assert!(!log_one(&mut policy, true), "the count still applies");
    }

    #[test]
    fn the_replayed_log_counts() {
        for seed in 0..50 {
            let fresh = until_snapshot(&mut recovered(10_000, 0, None, seed));
            let restarted = until_snapshot(&mut recovered(10_000, 990, None, seed));
            assert_eq!(restarted, fresh - 990, "seed {seed}");
            assert_eq!(until_snapshot(&mut recovered(20, COUNT, None, seed)), 1);
            let mut limited = recovered(1 << 40, 800, Some(8000), seed);
            assert_eq!(until_snapshot(&mut limited), 1);
        }
    }

    #[test]
    fn a_failed_snapshot_is_retried_after_the_count() {
        let mut policy = recovered(10_000, 2000, None, 1);
        until_snapshot(&mut policy);
        drop(policy.backlog.as_ref().unwrap().begin_snapshot());
        let at = until_snapshot(&mut policy);
        assert!((51..=COUNT).contains(&at), "{at}");
    }

    #[test]
    fn a_snapshot_that_cannot_start_stays_due() {
        let mut policy = recovered(10_000, 2000, None, 1);
        assert!(!log_one(&mut policy, false));
        let other = policy.backlog.as_ref().unwrap().begin_snapshot();
        assert!(!log_one(&mut policy, true));
        drop(other);
        assert!(log_one(&mut policy, true));
    }

    #[test]
    fn the_log_written_during_a_snapshot_counts_towards_the_next() {
        let backlog = Arc::new(LogBacklog::default());
        backlog.record_logged(500);
        let pending = backlog.begin_snapshot();
        backlog.record_logged(70);
        assert_eq!(backlog.log_bytes(), 570);
        pending.complete(9000);
        assert_eq!((backlog.log_bytes(), backlog.snapshot_bytes()), (70, 9000));
    }
}
