//! Names the rules of the continuous backup, so that its simulation can show that it notices the absence of each.

/// A rule that a test can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A checkpoint claims a time only after a quorum has answered.
    QuorumBeforeCheckpoint,
    /// A position beyond the local history is foreign only after a quorum has answered.
    QuorumBeforeForeign,
    /// The lease of a member that is not connected is short.
    AbsentWriterIsReplaced,
    /// The lease of a connected member is long.
    ConnectedWriterIsAwaited,
    /// A member without the unarchived log waits for one that has it.
    MemberWithLogGoesFirst,
    /// Of several members that claim a timeline together, only the last writes.
    ClaimIsReadBack,
    /// Members begin a timeline in the order of their IDs.
    MembersBeginInTurn,
    /// A member that cannot identify a timeline waits for evidence.
    UnknownTimelineIsAwaited,
    /// The younger of two timelines of one ensemble ends.
    YoungerTwinEnds,
    /// A member leaves a timeline whose checkpoint is from another history.
    ForeignCheckpointIsLeft,
    /// A member leaves a timeline whose writer does not see its commits.
    IdleCloneIsLeft,
    /// A writer closes a timeline that has another ensemble's objects.
    MixedTimelineIsClosed,
    /// A member reports another ensemble's timeline.
    OtherWriterIsReported,
    /// A restore does not choose between a clone and its original.
    RestoreAsks,
    /// Points after a gap count as restorable only with a later snapshot.
    SnapshotAfterGap,
    /// Any member fills a gap from its log.
    GapsAreFilled,
    /// A checkpoint records the gaps, for the members that start later.
    GapsAreRecorded,
    /// A new timeline records where the previous one ended.
    PredecessorIsRecorded,
    /// The period whose objects have disappeared is a gap.
    LossIsRecorded,
    /// A writer continues from its checkpoint if the location has an earlier one than it wrote.
    OlderCheckpointIsResumed,
    /// A member uploads its unarchived log when it stops.
    StoppingMemberUploads,
}

#[cfg(test)]
thread_local! {
    pub(crate) static DISABLED: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

impl Rule {
    #[cfg(test)]
    pub(crate) fn applies(self) -> bool {
        DISABLED.get() != Some(self)
    }

    #[cfg(not(test))]
    pub(crate) const fn applies(self) -> bool {
        true
    }
}
