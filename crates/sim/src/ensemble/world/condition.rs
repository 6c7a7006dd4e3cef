//! Records what the simulator has done to the data of a member.

use crate::ensemble::durable_state::DurableState;
use crate::ensemble::history::HistoryId;

/// What the simulator knows about a member's data. The default is a correct member.
#[derive(Default)]
pub(super) struct Condition {
    /// What has happened to its disk since it last started.
    pub(super) damage: Option<Damage>,
    /// What its disk held before the fault. Acknowledgements of that may still be in transit.
    pub(super) before_fault: Option<DurableState>,
    /// Acknowledged writes outside the served history, which only an operator may discard.
    pub(super) own_history: Option<HistoryId>,
    /// Whether it has other transactions outside the served history, and so may stay out.
    pub(super) may_be_foreign: bool,
    /// Whether damage has raised its `acceptedEpoch`.
    pub(super) has_corrupt_promise: bool,
    pub(super) may_alarm: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    /// Files are missing or corrupt.
    Files,
    /// The disk is an old image.
    Reverted,
    /// The disk is empty, or was written by another server or by a restore.
    Replaced,
}

impl Condition {
    pub(super) fn record_damage(&mut self, damage: Damage, before: DurableState) {
        self.damage = Some(damage);
        self.before_fault.get_or_insert(before);
        self.may_alarm = true;
    }

    pub(super) fn is_of_other_history(&self) -> bool {
        self.may_be_foreign || self.own_history.is_some()
    }
}
