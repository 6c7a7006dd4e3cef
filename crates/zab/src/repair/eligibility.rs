//! Decides whether a recovering member may help to elect a leader.
//!
//! An ordinary vote says that the candidate has everything that the voter has acknowledged. A
//! recovering member cannot know that from its own data, so it must learn it from the others.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::provenance::{Position, RecoveryCause};

use super::report::DataReport;
use crate::io::Sid;
use crate::mutations::RepairSafeguard;
use crate::quorum::QuorumVerifier;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Eligibility {
    #[default]
    Unrestricted,
    /// The member supports only a leader with at least this position.
    AtLeast {
        position: Position,
        /// Whether a quorum has lost data, so that even this position may lack acknowledged writes.
        risks_loss: bool,
    },
    /// The member abstains. These voters are absent.
    Waiting(Vec<Sid>),
}

impl Eligibility {
    /// Decides for the recovering member `sid`. `present` has the reports that the voters have sent
    /// since it lost its data, and its own.
    pub(crate) fn of_recovering(
        sid: Sid,
        max_acknowledged: Option<Position>,
        present: &BTreeMap<Sid, &DataReport>,
        config: &QuorumVerifier,
    ) -> Eligibility {
        let best = (present.values()).max_by_key(|it| (it.position, !it.is_recovering()));
        let best = best.expect("the member itself is present");
        let former = former_voters(best, config);
        // A member learns from the others that it is outdated, so its first report does not say so.
        let is_intact = |&&sid: &&Sid| {
            present.get(&sid).is_some_and(|it| {
                // The reports of serving members lag, and cannot be compared.
                let mut witnesses = present.values().filter(|other| !other.is_serving);
                let is_outdated =
                    !it.is_serving && witnesses.any(|other| it.is_outdated_for(sid, other));
                !it.is_recovering() && !is_outdated
            })
        };
        // A diverged member's log may be the most complete one, but it cannot lead.
        let has_answered = |sid: &Sid| {
            present.get(sid).is_some_and(|it| {
                it.provenance.recovery != Some(RecoveryCause::Diverged)
                    || !best.is_recovering() && !best.is_empty()
            })
        };
        let voters = former.iter().copied().filter(|&sid| config.may_lead(sid));
        let absent: Vec<Sid> = voters.clone().filter(|sid| !has_answered(sid)).collect();

        let has_lost_nothing = max_acknowledged.is_some_and(|max| best.position >= max)
            || !former.contains(&sid) && 2 * former.iter().filter(is_intact).count() > former.len();
        let may_vote =
            has_lost_nothing || absent.is_empty() || !RepairSafeguard::WaitForVoters.applies();
        // Only an operator chooses between two histories.
        let has_conflict = present.values().any(|it| it.conflicts_with(best));
        if has_conflict || !may_vote {
            return Eligibility::Waiting(absent);
        }
        let incomplete: BTreeSet<Sid> = voters.filter(|sid| !is_intact(&sid)).collect();
        Eligibility::AtLeast {
            position: best.position,
            risks_loss: !has_lost_nothing && config.decides(&incomplete, None),
        }
    }

    pub(crate) fn abstains(&self) -> bool {
        matches!(self, Eligibility::Waiting(_))
    }
}

/// The servers that may have acknowledged transactions beyond `best`.
fn former_voters(best: &DataReport, config: &QuorumVerifier) -> BTreeSet<Sid> {
    match &best.provenance.voters {
        _ if best.is_recovering() => config.voters().clone(),
        Some(voters) => voters.clone(),
        // Only a standalone server writes in epoch 0.
        None if best.position.epoch == 0 && !best.is_empty() => BTreeSet::new(),
        None => config.voters().clone(),
    }
}
