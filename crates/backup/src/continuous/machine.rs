//! Holds the whole state of a member's backup, and chooses its timeline.
//!
//! ```text
//!                  finds its timeline           the lease expires
//!     Searching ------------------------> Standby ---------------> Claiming
//!       |  ^     is foreign or closed       ^  ^    another claim      |
//!       |  +------- (any state) ------------+  +-----------------------+
//!       |                                      | another writer        | reads its claim back
//!       +-------- finds none in its turn ---> Writing <----------------+
//! ```
//!
//! The three states on the right exist only within a [`TrackedTimeline`], and only `Writing` has a writer.
//!
//! - A member's *turn* to begin a timeline comes after a delay that grows with its rank, so that members do not each begin one.

use super::findings::Findings;
use super::head::TimelineHead;
use super::host::ClockReading;
use super::invariant::invariant;
use super::lease::{ArchiverTiming, RELEASED};
use super::member::{ArchiverOptions, BackupMember, Relation};
use super::tracked::TrackedTimeline;
use crate::mutations::Rule;
use crate::names::Timeline;
use crate::timeline_relations::MAX_CLOCK_SKEW_MS;

/// What a member knows of the backup. The times are Unix milliseconds.
#[derive(Debug, Clone, Default)]
pub struct ArchiverStatus {
    pub timeline: Option<Timeline>,
    pub writes: bool,
    /// The latest restorable point in time, or 0.
    pub restorable_ms: i64,
    /// Whether its log has all transactions that are not archived yet.
    pub has_log: bool,
    /// The end of the newest gap.
    pub gap_end_ms: Option<i64>,
    /// A timeline that another ensemble has written beside this one, and when it last did.
    pub other_writer: Option<(Timeline, i64)>,
}

/// The state of one member's backup. A round can fail or be cancelled at any request, so each transition is a single
/// synchronous call.
#[derive(Debug)]
pub(super) struct Machine {
    options: ArchiverOptions,
    state: State,
    /// What the member has learned about the backup. It outlives a change of timeline, and supplies the status.
    findings: Findings,
    /// The member's [`BackupMember::state_replacements`] in the previous round.
    state_replacements: u64,
    /// The timelines of histories that a restore has replaced while the server ran.
    excluded: Vec<Timeline>,
}

#[derive(Debug)]
enum State {
    Searching(TimelineSearch),
    Tracking(Box<TrackedTimeline>),
}

/// The state of a member that has no timeline.
#[derive(Debug, Default)]
struct TimelineSearch {
    /// A timeline that ends before this zxid has a clone as its writer.
    min_zxid: i64,
    /// Since when nothing but its turn has kept this member from beginning a timeline.
    ready_since_ms: Option<i64>,
}

/// The result of a search for the member's timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// The machine now tracks an existing timeline, on standby.
    Found,
    /// Search again in a later round.
    Wait,
    /// Store the first checkpoint of a new timeline, and call [`Machine::on_begun`].
    Begin,
}

impl Machine {
    pub(super) fn new(options: ArchiverOptions) -> Machine {
        invariant!(
            options.writer_id != RELEASED,
            "this ID marks a released lease"
        );
        Machine {
            options,
            state: State::Searching(TimelineSearch::default()),
            findings: Findings::default(),
            state_replacements: 0,
            excluded: Vec::new(),
        }
    }

    pub(super) fn status(&self, wall_ms: i64) -> ArchiverStatus {
        let tracked = self.tracked();
        // A time from a wrong clock does not say which writes are archived. It would count as current until it has passed.
        let restorable_ms = match self.findings.restorable_ms {
            ms if ms > wall_ms + MAX_CLOCK_SKEW_MS => 0,
            ms => ms,
        };
        ArchiverStatus {
            timeline: tracked.map(|it| it.timeline().clone()),
            writes: tracked.is_some_and(TrackedTimeline::is_writing),
            restorable_ms,
            has_log: self.findings.has_log,
            gap_end_ms: self.findings.gap_end_ms,
            other_writer: self.findings.other_writer.clone(),
        }
    }

    pub(super) fn findings(&self) -> &Findings {
        &self.findings
    }

    pub(super) fn is_searching(&self) -> bool {
        self.tracked().is_none()
    }

    fn tracked(&self) -> Option<&TrackedTimeline> {
        match &self.state {
            State::Searching(_) => None,
            State::Tracking(tracked) => Some(tracked),
        }
    }

    /// Returns the state that a round on the member's timeline updates, or `None` while it searches.
    pub(super) fn tracked_mut(&mut self) -> Option<(&mut TrackedTimeline, &mut Findings)> {
        match &mut self.state {
            State::Searching(_) => None,
            State::Tracking(tracked) => Some((tracked, &mut self.findings)),
        }
    }

    /// Searches again if a snapshot has replaced the member's tree since the previous round, because the tree may now
    /// have another history.
    pub(super) fn start_round(&mut self, member: &BackupMember) {
        if member.state_replacements == self.state_replacements {
            return;
        }
        self.state_replacements = member.state_replacements;
        // A standalone server's tree is replaced only by a restore, after which old zxids mean other transactions, so it must never
        // return to its timeline. A member may only have received its leader's snapshot, and may find the same timeline again.
        if member.is_standalone
            && let Some(tracked) = self.tracked()
        {
            self.excluded.push(tracked.timeline().clone());
        }
        // The timeline that it left earlier may not precede the new tree's history either.
        self.findings.previous_timeline = None;
        self.state = State::Searching(TimelineSearch::default());
    }

    /// Chooses among all timelines at the location, which `heads` has in the order of their names. It tracks the longest
    /// one of the member's own history. Without one, the member may begin a new one.
    pub(super) fn choose(
        &mut self,
        heads: &[TimelineHead],
        member: &BackupMember,
        now: ClockReading,
    ) -> SearchResult {
        invariant!(self.is_searching(), "a member has one timeline");
        // Only a release build, which skips the invariant, can take the `else`. The member then keeps its timeline.
        let State::Searching(search) = &mut self.state else {
            return SearchResult::Found;
        };
        // A closed timeline gets no more objects. The other two tests keep the member from returning to one that it had to leave.
        let candidates = Vec::from_iter(heads.iter().filter(|it| {
            it.is_open() && it.zxid() >= search.min_zxid && !self.excluded.contains(&it.timeline)
        }));
        let own = candidates.iter().filter(|it| it.relation == Relation::Own);
        // `max_by_key` returns the last of equally long timelines, which in reverse is the oldest.
        if let Some(longest) = own.rev().max_by_key(|it| it.zxid()) {
            let tracked = TrackedTimeline::found(self.options, longest, now.wall_ms);
            self.state = State::Tracking(Box::new(tracked));
            return SearchResult::Found;
        }
        // The member has no timeline, so the status must not describe an earlier one.
        self.findings.clear_status();
        match delay_before_begin_ms(&candidates, member, self.options.timing()) {
            Some(delay_ms) => search.await_turn(delay_ms, now.mono_ms),
            // The wait for its turn starts again once it may begin one.
            None => {
                search.ready_since_ms = None;
                SearchResult::Wait
            }
        }
    }

    /// Tracks the timeline whose first checkpoint this member has just stored.
    pub(super) fn on_begun(&mut self, tracked: TrackedTimeline) {
        invariant!(self.is_searching(), "a member has one timeline");
        invariant!(tracked.is_writing(), "a new timeline needs no claim");
        self.state = State::Tracking(Box::new(tracked));
    }

    /// Leaves the timeline, and searches for one that reaches `min_zxid`. It remembers where the old one ended, so that a
    /// new one can record the gap between them.
    pub(super) fn leave(&mut self, min_zxid: i64) {
        invariant!(!self.is_searching(), "there is a timeline to leave");
        // The gap begins at the last restorable time, which is read before `clear_status` resets it.
        let restorable_ms = self.findings.restorable_ms;
        self.findings.previous_timeline = self.tracked().map(|it| it.as_predecessor(restorable_ms));
        self.findings.clear_status();
        self.state = State::Searching(TimelineSearch {
            min_zxid,
            ready_since_ms: None,
        });
    }

    /// Makes a writer take over from itself, which records its new encryption keys and requires a snapshot with them. Any other
    /// member does that when it becomes the writer.
    pub(super) fn on_new_keys(&mut self) {
        if let State::Tracking(tracked) = &mut self.state {
            tracked.restart_writer();
        }
    }
}

impl TimelineSearch {
    /// Lets the member begin a timeline once it has been ready to for `delay_ms` without interruption.
    fn await_turn(&mut self, delay_ms: i64, now_ms: i64) -> SearchResult {
        let ready_since_ms = *self.ready_since_ms.get_or_insert(now_ms);
        match now_ms - ready_since_ms < delay_ms {
            true => SearchResult::Wait,
            false => SearchResult::Begin,
        }
    }
}

/// Returns how long a member waits before it begins a timeline, although none of `candidates` is known to be its own.
/// Returns `None` if it must not begin one yet.
fn delay_before_begin_ms(
    candidates: &[&TimelineHead],
    member: &BackupMember,
    timing: ArchiverTiming,
) -> Option<i64> {
    // A timeline that is ahead may prove to be its own once it has caught up.
    let may_lag = candidates.iter().any(|it| it.relation == Relation::Ahead);
    if !member.may_write || may_lag {
        return None;
    }
    let mut delay_ms = 0;
    if Rule::MembersBeginInTurn.applies() {
        // Within two searches, a member finds the timeline that the one before it has begun.
        delay_ms += member.rank * 2 * timing.search_ms();
    }
    // Another member may recognise an `Unknown` timeline and continue it, so this one waits. It does not if the tool wrote that
    // timeline last, because no server is then known to write it. Nor does a standalone server, which has no other member.
    let unidentified = candidates
        .iter()
        .filter(|it| it.relation == Relation::Unknown && !it.checkpoint.is_from_tool());
    if let Some(end) = unidentified.map(|it| it.zxid()).max()
        && !member.is_standalone
        && Rule::UnknownTimelineIsAwaited.applies()
    {
        // This member can compare that timeline only once it is continued with a transaction from the local log. Until such a
        // transaction exists, there is no evidence to wait for, and nothing new to archive.
        let has_later_transaction = member.last_transaction.is_some_and(|last| last > end);
        if !has_later_transaction {
            return None;
        }
        delay_ms += timing.evidence_ms();
    }
    Some(delay_ms)
}
