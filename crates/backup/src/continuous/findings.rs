//! Keeps what a member has learned about the backup location, beyond the state of its own timeline.
//!
//! - A *routine listing* is the periodic look at the other timelines by a member that has one. A search lists all of them.

use crate::checkpoint::Predecessor;
use crate::names::Timeline;

/// A member that has a timeline looks only at this many of the newest ones.
const MAX_WATCHED_TIMELINES: usize = 8;

/// The results of a member's rounds. The first four fields are those of its `ArchiverStatus`.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) restorable_ms: i64,
    pub(super) has_log: bool,
    pub(super) gap_end_ms: Option<i64>,
    pub(super) other_writer: Option<(Timeline, i64)>,
    /// The timeline that this member has left, and how far it had verified it.
    pub(super) previous_timeline: Option<Predecessor>,
    /// A routine listing covers the timelines after this one.
    pub(super) list_after: Option<Timeline>,
}

impl Findings {
    /// Withdraws everything that the member reports, because it has no timeline.
    pub(super) fn clear_status(&mut self) {
        self.restorable_ms = 0;
        self.has_log = false;
        self.gap_end_ms = None;
        self.other_writer = None;
    }

    /// Returns the newest timelines of a sorted listing, and excludes the older ones from all later routine listings.
    pub(super) fn keep_newest(&mut self, mut listed: Vec<Timeline>) -> Vec<Timeline> {
        let newest = listed.split_off(listed.len().saturating_sub(MAX_WATCHED_TIMELINES));
        // `listed` now has only the older ones. If there are none, the previous bound stays.
        if let Some(last_excluded) = listed.pop() {
            self.list_after = Some(last_excluded);
        }
        newest
    }
}
