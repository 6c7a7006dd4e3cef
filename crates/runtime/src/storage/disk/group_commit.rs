//! Decides, without I/O, how long the next sync waits for the sessions that the last one has answered.
//!
//! Clients that await each reply would otherwise form two groups. Each group's writes would arrive just after the
//! other's sync has begun, and take two syncs.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// With a faster sync, the CPUs limit concurrent writes, and need the overlap of two groups.
const MIN_SYNC_TIME: Duration = Duration::from_micros(500);

/// A prompt write adds one to a session's score, and any other subtracts [`AWAITED_SCORE`]. Chance therefore rarely
/// makes a session awaited, and one delay does not end that.
const AWAITED_SCORE: u8 = 3;
const MAX_SCORE: u8 = 2 * AWAITED_SCORE;

/// A session is forgotten after this many syncs without a write.
const MAX_IDLE_SYNCS: u64 = 2;

/// Learns which sessions write *promptly*: after their last write is durable, but well within the time of one sync.
#[derive(Default)]
pub(super) struct GroupCommit {
    /// A low estimate, so that neither a stall nor a large batch lengthens the wait.
    sync_time: Duration,
    /// The number of syncs that have begun.
    syncs: u64,
    /// The end of the last one, unless it is in flight.
    synced_at: Option<Instant>,
    sessions: HashMap<i64, Writer>,
    /// The prompt sessions of the last sync, and how many of them have not written since.
    expected: u32,
    awaited: u32,
    longest_pause: Duration,
    /// The other sessions that have a write for the next sync.
    others: u32,
}

#[derive(Default)]
struct Writer {
    /// The number of the sync that has its last write.
    sync: u64,
    /// When that write became durable.
    synced_at: Option<Instant>,
    /// The time from a sync to its next write, when that was last prompt.
    pause: Duration,
    score: u8,
}

impl GroupCommit {
    /// Records transactions of these sessions, which were submitted `at`.
    pub(super) fn record_writes(&mut self, sessions: impl Iterator<Item = i64>, at: Instant) {
        if self.sync_time < MIN_SYNC_TIME {
            return;
        }
        for session in sessions {
            let writer = self.sessions.entry(session).or_default();
            if writer.sync > self.syncs {
                continue;
            }
            match writer.is_awaited(self.syncs) {
                true => self.awaited -= 1,
                false => self.others += 1,
            }
            // The margin keeps the wait from timing out, which would cost a late session two syncs.
            let pause = writer
                .synced_at
                .take()
                .and_then(|it| at.checked_duration_since(it));
            let pause = pause.filter(|&it| it < self.sync_time * 7 / 8);
            writer.pause = pause.unwrap_or(writer.pause);
            writer.score = match pause.is_some() {
                true => (writer.score + 1).min(MAX_SCORE),
                false => writer.score.saturating_sub(AWAITED_SCORE),
            };
            writer.sync = self.syncs + 1;
        }
    }

    pub(super) fn begin_sync(&mut self) {
        self.syncs += 1;
        (self.synced_at, self.awaited, self.others) = (None, 0, 0);
    }

    pub(super) fn end_sync(&mut self, start: Instant, end: Instant) {
        let raised = self.sync_time + self.sync_time.max(MIN_SYNC_TIME) / 8;
        (self.sync_time, self.synced_at) = (raised.min(end - start), Some(end));
        self.longest_pause = Duration::ZERO;
        self.sessions.retain(|_, writer| {
            if writer.sync == self.syncs {
                writer.synced_at = Some(end);
            }
            if writer.is_awaited(self.syncs) {
                self.awaited += 1;
                self.longest_pause = self.longest_pause.max(writer.pause);
            }
            writer.sync + MAX_IDLE_SYNCS >= self.syncs
        });
        // Each sync visits the whole table.
        self.sessions.shrink_to(4 * self.sessions.len());
        self.expected = self.awaited;
    }

    /// The number of sessions that the next sync waits for, and until when.
    pub(super) fn awaited(&self) -> Option<(u32, Instant)> {
        let synced_at = self.synced_at.filter(|_| self.awaited > 0)?;
        // A few prompt sessions must not delay many others. A shortened wait would help none of them.
        let affordable = self.sync_time * 2 * self.expected / (2 * self.expected + self.others);
        (self.longest_pause <= affordable).then(|| (self.awaited, synced_at + self.sync_time))
    }
}

impl Writer {
    fn is_awaited(&self, last_sync: u64) -> bool {
        self.sync == last_sync && self.synced_at.is_some() && self.score >= AWAITED_SCORE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    const SYNC: Duration = Duration::from_millis(4);

    struct Log(GroupCommit, Instant);

    impl Log {
        fn write(&mut self, after: Duration, sessions: Range<i64>) {
            self.1 += after;
            self.0.record_writes(sessions, self.1);
        }

        fn sync(&mut self, took: Duration) {
            self.0.begin_sync();
            self.0.end_sync(self.1, self.1 + took);
            self.1 += took;
        }

        /// Eight sessions have long written `pause` after each sync.
        fn trained(sync: Duration, pause: Duration) -> Log {
            let mut log = Log(GroupCommit::default(), Instant::now());
            for _ in 0..100 {
                log.write(pause, 0..8);
                log.sync(sync);
            }
            log
        }
    }

    #[test]
    fn a_sync_waits_until_the_prompt_sessions_are_back() {
        let mut log = Log::trained(SYNC, SYNC / 4);
        let end = log.1;
        log.write(SYNC / 8, 0..5);
        log.write(Duration::ZERO, 0..5);
        assert_eq!(log.0.awaited(), Some((3, end + SYNC)));
        log.write(Duration::ZERO, 100..148);
        assert_eq!(log.0.awaited(), Some((3, end + SYNC)));
        log.write(SYNC / 16, 5..8);
        assert_eq!(log.0.awaited(), None);
    }

    #[test]
    fn a_wait_that_costs_the_others_too_much_does_not_begin() {
        let mut log = Log::trained(SYNC, SYNC * 4 / 5);
        assert!(log.0.awaited().is_some());
        log.write(Duration::ZERO, 100..108);
        assert_eq!(log.0.awaited(), None);
    }

    #[test]
    fn nothing_waits_for_slow_or_pipelining_clients_or_on_a_fast_disk() {
        assert_eq!(Log::trained(SYNC, SYNC * 2).0.awaited(), None);
        assert_eq!(
            Log::trained(MIN_SYNC_TIME / 2, Duration::ZERO).0.awaited(),
            None
        );
        let mut log = Log::trained(SYNC, SYNC / 4);
        for _ in 0..2 {
            log.0.record_writes(0..8, log.1 - SYNC / 2);
            log.sync(SYNC);
        }
        assert_eq!(log.0.awaited(), None);
    }

    #[test]
    fn a_stall_barely_lengthens_the_wait_and_absent_sessions_are_awaited_once() {
        let mut log = Log::trained(SYNC, SYNC / 4);
        log.write(SYNC / 4, 0..2);
        log.sync(SYNC * 1000);
        assert_eq!(log.0.awaited(), Some((2, log.1 + SYNC * 9 / 8)));
        (0..=MAX_IDLE_SYNCS).for_each(|_| log.sync(SYNC));
        assert!(log.0.sessions.is_empty());
    }
}
