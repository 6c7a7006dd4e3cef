//! Decides when a changed password file is read again.

use crate::platform::file_stamp::FileStamp;
use std::time::{Duration, Instant};

/// A tool that writes in place empties the file first, and reading it then would refuse its users.
const QUIET_PERIOD: Duration = Duration::from_millis(500);

/// The stamps of some files. A missing file has none.
pub(super) type Stamps = Vec<Option<FileStamp>>;

/// Compares the files with users with what the server has read of them.
#[derive(Clone, Default)]
pub(super) struct PasswordWatch {
    /// The stamps at the last read.
    read: Stamps,
    /// The stamps at the last observation.
    seen: Stamps,
    /// When `seen` was first observed.
    seen_since: Option<Instant>,
    /// Whether `seen` has lasted for [`QUIET_PERIOD`].
    is_quiet: bool,
}

impl PasswordWatch {
    /// Records the stamps that the files have at `now`. Any change restarts the quiet period.
    pub(super) fn observe(&mut self, stamps: Stamps, now: Instant) {
        if stamps != self.seen {
            self.seen = stamps;
            self.seen_since = Some(now);
        }
        self.is_quiet = (self.seen_since).is_some_and(|since| now >= since + QUIET_PERIOD);
    }

    /// Whether the files have changed since the last read, and then stayed the same for [`QUIET_PERIOD`].
    pub(super) fn is_due(&self) -> bool {
        self.is_quiet && self.seen != self.read
    }

    /// Records a read of the observed files. Even after a failure, only their next change is due.
    pub(super) fn mark_read(&mut self) {
        self.read.clone_from(&self.seen);
    }

    /// Whether the files had these stamps at the last read.
    pub(super) fn has_read(&self, stamps: &Stamps) -> bool {
        self.read == *stamps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_keeps_changing_is_not_read() {
        let (mut watch, start) = (PasswordWatch::default(), Instant::now());
        let mut is_due = |state, periods| {
            watch.observe(vec![None; state], start + QUIET_PERIOD * periods);
            let is_due = watch.is_due();
            if is_due {
                watch.mark_read();
            }
            is_due
        };
        assert_eq!(
            [
                is_due(1, 0),
                is_due(2, 1),
                is_due(2, 1),
                is_due(2, 2),
                is_due(2, 3)
            ],
            [false, false, false, true, false]
        );
    }
}
