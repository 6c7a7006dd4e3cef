//! Decides when a changed password file is read again.

use crate::platform::file_stamp::FileStamp;
use std::time::{Duration, Instant};

/// A tool that writes in place empties the file first, and reading it then would refuse its users.
const QUIET_PERIOD: Duration = Duration::from_millis(500);

/// The states of the files with users.
pub(super) type Stamps = Vec<Option<FileStamp>>;

#[derive(Default)]
pub(super) struct PasswordWatch {
    read: Stamps,
    /// Another state, and when it was first seen.
    changed: Option<(Stamps, Instant)>,
}

impl PasswordWatch {
    /// Whether the files have changed, and then stayed the same for [`QUIET_PERIOD`]. Each change is due once.
    pub(super) fn is_due(&mut self, stamps: &Stamps, now: Instant) -> bool {
        let since = self
            .changed
            .take()
            .filter(|(seen, _)| seen == stamps)
            .map_or(now, |(_, since)| since);
        if *stamps == self.read {
            return false;
        }
        if now < since + QUIET_PERIOD {
            self.changed = Some((stamps.clone(), since));
            return false;
        }
        self.read.clone_from(stamps);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_keeps_changing_is_not_read() {
        let (mut watch, start) = (PasswordWatch::default(), Instant::now());
        let mut is_due =
            |state, periods| watch.is_due(&vec![None; state], start + QUIET_PERIOD * periods);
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
