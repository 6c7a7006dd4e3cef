//! The state of self-repair that outlives a role.

use zooid_proto::provenance::Position;

use super::digests::DigestTrace;
use super::eligibility::Eligibility;
use crate::mutations::RepairSafeguard;

#[derive(Debug, Default)]
pub(crate) struct RepairState {
    pub(crate) is_enabled: bool,
    /// Set with `forceSync=no` or an oracle, with which a quorum can lose committed transactions.
    pub(crate) tolerates_loss: bool,
    pub(crate) eligibility: Eligibility,
    pub(crate) digests: DigestTrace,
    /// The last commit of the current or previous role. It may not be durable here yet.
    pub(crate) commit: Option<Position>,
    /// See [`DataReport::unused_detour`](super::DataReport::unused_detour).
    pub(crate) unused_detour: Option<i64>,
    pub(crate) has_hidden_data: bool,
    /// Set when a leader's first transaction precedes an epoch in which this member has served.
    pub(crate) is_tree_ahead: bool,
    /// Set when a leader has lacked a transaction that this member knows to be committed.
    pub(crate) has_refused_leader: bool,
    /// Set if that leader sends no reports, so that nothing else keeps the histories apart.
    pub(crate) must_withdraw: bool,
    /// The last zxid of a leader that this member has supported although writes may be lost.
    pub(crate) risked_after: Option<i64>,
}

impl RepairState {
    /// Returns whether this member counts toward the quorum of a leader at `leader`, and records
    /// the risk if it does.
    pub(crate) fn support(&mut self, leader: Position) -> bool {
        match self.eligibility {
            Eligibility::Unrestricted => true,
            Eligibility::Waiting(_)
            | Eligibility::KnownLoss { .. }
            | Eligibility::MissingLog { .. } => false,
            Eligibility::AtLeast {
                position,
                risks_loss,
            } => {
                if risks_loss {
                    self.risked_after = Some(position.zxid);
                }
                leader >= position || !RepairSafeguard::MostCompleteWins.applies()
            }
        }
    }
}
