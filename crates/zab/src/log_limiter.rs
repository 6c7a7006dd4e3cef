//! Rate-limits repeated log lines, in bounded memory.

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// Allows one line per key and interval, for at most `MAX_KEYS` keys at a time.
#[derive(Debug, Default)]
pub struct LogLimiter<const INTERVAL_MS: i64, K = (), const MAX_KEYS: usize = 1> {
    /// The monotonic time of each key's last line, and the number of events since then.
    lines: BTreeMap<K, (i64, u64)>,
}

impl<const INTERVAL_MS: i64, K: Ord + Clone, const MAX_KEYS: usize>
    LogLimiter<INTERVAL_MS, K, MAX_KEYS>
{
    /// Records an event. If a line is due, returns the number of events since the key's last line,
    /// including this one.
    #[cold]
    pub fn record<Q>(&mut self, key: &Q, now_ms: i64) -> Option<u64>
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        let is_due = |logged_ms: i64| now_ms >= logged_ms + INTERVAL_MS;
        if let Some(line) = self.lines.get_mut(key) {
            line.1 += 1;
            return is_due(line.0).then(|| std::mem::replace(line, (now_ms, 0)).1);
        }
        if self.lines.len() >= MAX_KEYS {
            // Evicting a key within its interval would let varying keys flood the log.
            let due = self.lines.iter().filter(|(_, line)| is_due(line.0));
            let oldest = due.min_by_key(|(_, line)| line.0)?.0.clone();
            self.lines.remove::<K>(&oldest);
        }
        self.lines.insert(key.to_owned(), (now_ms, 0));
        Some(1)
    }

    /// Whether the key was logged, and has been neither evicted nor expired.
    pub fn contains(&self, key: &K) -> bool {
        self.lines.contains_key(key)
    }

    /// Drops the keys that were last logged at or before `cutoff_ms`, and returns how many remain.
    pub fn expire(&mut self, cutoff_ms: i64) -> usize {
        self.lines.retain(|_, line| line.0 > cutoff_ms);
        self.lines.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_counts_the_events_since_the_previous_one() {
        let mut limiter = LogLimiter::<10>::default();
        let lines = [0, 9, 10, 5, 19, 20].map(|now_ms| limiter.record(&(), now_ms));
        assert_eq!(lines, [Some(1), None, Some(2), None, None, Some(3)]);
    }

    #[test]
    fn a_new_key_evicts_the_oldest_only_after_its_interval() {
        let mut limiter = LogLimiter::<10, char, 2>::default();
        let events = [('b', 0), ('a', 1), ('a', 2), ('c', 9), ('c', 11), ('a', 12)];
        let lines = events.map(|(key, now_ms)| limiter.record(&key, now_ms));
        assert_eq!(lines, [Some(1), Some(1), None, None, Some(1), Some(2)]);
        assert_eq!([10, 11, 12].map(|ms| limiter.expire(ms)), [2, 1, 0]);
    }
}
