//! Decides whether a voter may help to elect a leader.
//!
//! An ordinary vote says that the candidate has everything that the voter has acknowledged. An
//! *unproven* voter cannot know that from its own data, so it must learn it from the others.
//!
//! A member that has lost data must not outvote an intact one, and a leader must have every recorded commit. The
//! simulator's model check explores both.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::provenance::{Position, RecoveryCause};
use zooid_proto::zxid;

use super::report::DataReport;
use crate::io::Sid;
use crate::mutations::RepairSafeguard;

/// Which leaders a voter may support.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Eligibility {
    /// Any that Zab accepts.
    #[default]
    Unrestricted,
    /// Only one with the most complete copy.
    AtLeast {
        /// The position of that copy.
        position: Position,
        /// Whether a quorum has lost data, so that even this position may lack acknowledged writes.
        risks_loss: bool,
    },
    /// None, while these voters are absent.
    Waiting(Vec<Sid>),
    /// None, until an operator restores or gives up a commit that no voter has.
    KnownLoss {
        /// The last zxid of the most complete copy.
        available: i64,
        /// The recorded commit.
        committed: i64,
    },
    /// None, until an operator returns a voter's missing log, or accepts the snapshots without it.
    MissingLog {
        /// The last zxid of the most complete copy.
        available: i64,
    },
}

impl Eligibility {
    /// Whether the voter supports no leader.
    pub fn abstains(&self) -> bool {
        matches!(
            self,
            Eligibility::Waiting(_)
                | Eligibility::KnownLoss { .. }
                | Eligibility::MissingLog { .. }
        )
    }
}

/// What a voter knows before an election.
#[derive(Debug)]
pub struct VotingEvidence<'a> {
    /// Its server ID.
    pub sid: Sid,
    /// Its own report, and those of the connected servers.
    pub reports: BTreeMap<Sid, &'a DataReport>,
    /// The position beyond which it is known to have acknowledged nothing.
    pub max_acknowledged: Option<Position>,
    /// Whether its membership has a version.
    pub is_versioned: bool,
    /// Whether it may not found an ensemble (`db.autocreate=false`), and has no data.
    pub is_uninitialised: bool,
}

impl VotingEvidence<'_> {
    /// Applies the rules. `is_quorum` is that of the voter's membership.
    pub fn eligibility(&self, is_quorum: impl Fn(&BTreeSet<Sid>) -> bool) -> Eligibility {
        let listed = self.listed_voters();
        let present = || (self.reports.iter()).filter(|(sid, _)| listed.contains(sid));
        let own = self.reports[&self.sid];
        let related = || {
            present()
                .map(|it| *it.1)
                .filter(|it| !it.conflicts_with(own))
        };
        let missing_commit = |it: &DataReport| {
            let commits = related().map(DataReport::recorded_commit);
            let missing = commits.filter(|&zxid| it.lacks(zxid)).max();
            missing.filter(|_| RepairSafeguard::CommitAwaited.applies())
        };
        let lacks_commit = |it| missing_commit(it).is_some();
        // Among intact members, the election itself finds the commits. One that they have passed is
        // from another history, and must not stall them.
        let is_contradicted = !own.is_serving
            && related().any(DataReport::is_recovering)
            && related()
                .all(|it| it.is_recovering() || missing_commit(it) > Some(it.position.zxid));
        if !own.is_recovering() && own.provenance.standalone_after.is_none() && !is_contradicted {
            if !RepairSafeguard::IntactVoterUnrestricted.applies()
                && related().any(DataReport::is_recovering)
            {
                return Eligibility::Waiting(Vec::new());
            }
            return Eligibility::Unrestricted;
        }

        let best = present().max_by_key(|(_, it)| (it.position, !it.is_recovering()));
        let (&best_sid, best) = best.expect("the voter itself is present");
        let is_growing = related().any(|it| it.proposal.is_some());
        let has_answered = |sid: &Sid| {
            // A joining voter lists itself once it has seen the proposal. A former holder of its ID does not.
            let is_listed_host = |it: &&&DataReport| {
                !is_growing
                    || *sid == self.sid
                    || it.electorate.is_empty()
                    || it.electorate.contains(sid)
            };
            // A diverged member's log may be the most complete one, but it cannot lead.
            self.reports
                .get(sid)
                .filter(is_listed_host)
                .is_some_and(|it| {
                    it.provenance.recovery != Some(RecoveryCause::Diverged)
                        || !best.is_recovering() && !best.is_empty()
                })
        };
        let absent = Vec::from_iter(listed.iter().copied().filter(|sid| !has_answered(sid)));
        let has_lost_nothing = (self.max_acknowledged).is_some_and(|max| best.position >= max)
            || self.is_only_copy(best_sid, best);
        let may_miss_a_copy = !absent.is_empty()
            && (!has_lost_nothing || lacks_commit(best))
            && RepairSafeguard::WaitForVoters.applies();
        // Only an operator chooses between two histories, or founds one.
        let has_conflict = present().any(|(_, it)| it.conflicts_with(best));
        if may_miss_a_copy || has_conflict {
            return Eligibility::Waiting(absent);
        }
        if let Some(committed) = missing_commit(best) {
            // The report of a serving member lags, so its next one may show the commit.
            if related().any(|it| it.is_serving && it.position.epoch == zxid::epoch(committed)) {
                return Eligibility::Waiting(absent);
            }
            // An empty member of a later epoch gives way once it hears from the voter that has the commit.
            if best.is_empty() && related().any(|it| !it.is_empty() && !it.lacks(committed)) {
                return Eligibility::Waiting(absent);
            }
            return Eligibility::KnownLoss {
                available: best.position.zxid,
                committed,
            };
        }
        // A voter without its log has recorded no commit, so only an intact copy can stand in for it.
        let lacks_log = |it: &DataReport| it.provenance.recovery == Some(RecoveryCause::MissingLog);
        if related().any(lacks_log)
            && (best.is_recovering() || best.position == Position::default())
        {
            let available = best.position.zxid;
            return Eligibility::MissingLog { available };
        }
        if self.is_uninitialised && best.is_empty() {
            return Eligibility::Waiting(absent);
        }
        // A voter that was added after the best copy last served looks wiped, but has lost nothing.
        let former = (best.provenance.voters.as_ref()).filter(|_| !best.is_recovering());
        let incomplete = former.unwrap_or(&listed).iter().copied();
        let incomplete = incomplete.filter(|sid| listed.contains(sid) && !self.is_intact(*sid));
        Eligibility::AtLeast {
            position: best.position,
            risks_loss: !has_lost_nothing && !is_elected(best) && is_quorum(&incomplete.collect()),
        }
    }

    /// The voters that this one lists, and those that they list in turn. Any of them may have formed a
    /// quorum with it, because a member acknowledges under its leader's membership.
    fn listed_voters(&self) -> BTreeSet<Sid> {
        let own = self.reports[&self.sid];
        let (mut listed, mut unread) = (BTreeSet::from([self.sid]), vec![self.sid]);
        while let Some(sid) = unread.pop() {
            let report = self.reports.get(&sid).filter(|it| !it.conflicts_with(own));
            let voters = report.into_iter().flat_map(|it| &it.electorate);
            unread.extend(voters.filter(|&&voter| listed.insert(voter)));
        }
        listed
    }

    /// Whether no other server can have continued the data of `sid`.
    fn is_only_copy(&self, sid: Sid, report: &DataReport) -> bool {
        !report.is_recovering()
            && match &report.provenance.voters {
                // A reconfiguration copies the data before the record says so.
                Some(voters) => voters.iter().all(|&it| it == sid && !self.is_versioned),
                // Only a standalone server writes in epoch 0.
                None => report.position.epoch == 0 && !report.is_empty(),
            }
    }

    /// A member learns from the others that it is outdated, so its first report does not say so.
    fn is_intact(&self, sid: Sid) -> bool {
        self.reports.get(&sid).is_some_and(|it| {
            // The reports of serving members lag, and cannot be compared.
            let mut witnesses = self.reports.values().filter(|other| !other.is_serving);
            let is_outdated =
                !it.is_serving && witnesses.any(|other| it.is_outdated_for(sid, other));
            !it.is_recovering() && !is_outdated
        })
    }
}

/// Whether a leader has found its quorum without this voter. The reports of that quorum can lag, and still show
/// members without data.
fn is_elected(leader: &DataReport) -> bool {
    // A standalone server's data enters its first epoch before the record lists any voters.
    let has_entered_first_epoch = leader.provenance.voters.is_none()
        && leader.position.epoch > 0
        && zxid::epoch(leader.position.zxid) == 0
        && !leader.is_empty();
    leader.is_serving || has_entered_first_epoch
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serving_at(counter: u32) -> DataReport {
        DataReport {
            position: Position::new(5, zxid::make(5, counter)),
            is_serving: true,
            electorate: BTreeSet::from([1, 2, 3]),
            ..DataReport::default()
        }
    }

    fn eligibility_of_wiped_member(leader: &DataReport, follower: &DataReport) -> Eligibility {
        let mut own = DataReport::default();
        own.electorate.clone_from(&leader.electorate);
        own.provenance.recovery = Some(RecoveryCause::Empty);
        let evidence = VotingEvidence {
            sid: 1,
            reports: BTreeMap::from([(1, &own), (2, leader), (3, follower)]),
            max_acknowledged: None,
            is_versioned: false,
            is_uninitialised: false,
        };
        evidence.eligibility(|sids| sids.len() >= 2)
    }

    #[test]
    fn the_last_of_two_new_members_reports_no_loss() {
        let mut first = DataReport::default();
        first.provenance.recovery = Some(RecoveryCause::Empty);
        for is_serving in [false, true] {
            let mut leader = DataReport {
                position: Position::new(1, 0x17),
                is_serving,
                ..serving_at(0)
            };
            leader.provenance.voters = is_serving.then(|| leader.electorate.clone());
            let expected = Eligibility::AtLeast {
                position: leader.position,
                risks_loss: false,
            };
            assert_eq!(eligibility_of_wiped_member(&leader, &first), expected);
        }
    }

    #[test]
    fn a_delayed_report_of_a_serving_member_proves_no_loss() {
        let (mut leader, mut follower) = (serving_at(3), serving_at(7));
        let commit = serving_at(11).position;
        follower.provenance.witnessed.insert(2, commit);
        assert_eq!(
            eligibility_of_wiped_member(&leader, &follower),
            Eligibility::Waiting(Vec::new())
        );

        (leader.is_serving, follower.is_serving) = (false, false);
        assert_eq!(
            eligibility_of_wiped_member(&leader, &follower),
            Eligibility::KnownLoss {
                available: follower.position.zxid,
                committed: commit.zxid,
            }
        );
    }
}
