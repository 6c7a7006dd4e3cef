//! Defines the quorums of a configuration and counts acknowledgements against them.
//!
//! With an oracle (`oraclePath`, `QuorumOracleMaj`), one of two voters may decide alone. As in
//! Java, the process that writes the oracle's answers must never grant that to both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use smallvec::SmallVec;
use zooid_proto::members::{Member, MembersError, Membership, Role};

use crate::io::Sid;
use crate::mutations::{PeerSafeguard, without};

/// A configuration and its quorum rule (`QuorumMaj` and `QuorumHierarchical` in Java).
#[derive(Debug, Clone)]
pub(crate) struct QuorumVerifier {
    membership: Membership,
    voters: BTreeSet<Sid>,
    /// The weight of each voter, and of any other server that has one configured.
    weights: BTreeMap<Sid, i64>,
    /// The group of each server. Empty for majority quorums.
    groups: BTreeMap<Sid, i64>,
    /// The total weight of each group, omitting groups with weight 0.
    group_weights: BTreeMap<i64, i128>,
    fingerprint: u32,
}

impl QuorumVerifier {
    /// Parses `server.N`, `group.G`, `weight.N` and `version` lines.
    ///
    /// # Errors
    /// Fails if the lines are not a valid membership.
    pub(crate) fn parse(text: &str) -> Result<QuorumVerifier, MembersError> {
        // Java rejects multiple addresses unless `multiAddress` is enabled. A server that sends
        // them has it enabled.
        Membership::parse(text, true).map(QuorumVerifier::new)
    }

    pub(crate) fn new(membership: Membership) -> QuorumVerifier {
        let voters: BTreeSet<Sid> = membership
            .members
            .values()
            .filter(|member| member.role == Role::Participant)
            .map(|member| member.id)
            .collect();
        let mut weights: BTreeMap<Sid, i64> = voters.iter().map(|&sid| (sid, 1)).collect();
        let mut groups = BTreeMap::new();
        let mut group_weights: BTreeMap<i64, i128> = BTreeMap::new();
        if membership.hierarchical {
            weights.extend(&membership.weights);
            for (&group, sids) in &membership.groups {
                for &sid in sids {
                    groups.insert(sid, group);
                    let weight = weights.get(&sid).copied().unwrap_or(0);
                    *group_weights.entry(group).or_default() += i128::from(weight);
                }
            }
            group_weights.retain(|_, &mut weight| weight != 0);
        }
        // FNV-1a. Heartbeats carry the result, so it must not change between releases.
        let rule = (voters.iter())
            .flat_map(|sid| [*sid, weights[sid], groups.get(sid).copied().unwrap_or(-1)]);
        let hash = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        let fingerprint = rule.flat_map(i64::to_be_bytes).fold(0x811c_9dc5, hash);
        QuorumVerifier {
            fingerprint: fingerprint.max(1),
            membership,
            voters,
            weights,
            groups,
            group_weights,
        }
    }

    /// Equal for configurations with the same voters, groups and weights. It is never 0.
    pub(crate) fn fingerprint(&self) -> u32 {
        self.fingerprint
    }

    /// Returns a copy with a different version.
    pub(crate) fn with_version(&self, version: i64) -> QuorumVerifier {
        let mut other = self.clone();
        other.membership.version = version;
        other
    }

    /// The zxid of the transaction that created the configuration, or 0 for a static one.
    pub(crate) fn version(&self) -> i64 {
        self.membership.version
    }

    /// The wire form: one line per member, and the version.
    pub(crate) fn text(&self) -> String {
        self.membership.to_string()
    }

    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Looks up a voter or an observer.
    pub(crate) fn member(&self, sid: Sid) -> Option<&Member> {
        self.membership.members.get(&sid)
    }

    pub(crate) fn voters(&self) -> &BTreeSet<Sid> {
        &self.voters
    }

    pub(crate) fn is_voter(&self, sid: Sid) -> bool {
        self.voters.contains(&sid)
    }

    /// The weight of a server's vote. With majority quorums it is 1 for any ID, as in Java. With
    /// groups it is 0 for a non-voter, for which Java's lookup fails.
    pub(crate) fn weight(&self, sid: Sid) -> i64 {
        if self.membership.hierarchical {
            self.weights.get(&sid).copied().unwrap_or(0)
        } else {
            1
        }
    }

    /// Whether `sid` is a voter whose vote has weight.
    pub(crate) fn may_lead(&self, sid: Sid) -> bool {
        self.is_voter(sid) && self.weight(sid) != 0
    }

    /// Whether the voters among `sids`, which must be distinct, form a quorum.
    pub(crate) fn contains_quorum<'s>(
        &self,
        sids: impl IntoIterator<Item = &'s Sid> + Copy,
    ) -> bool {
        let acked = sids.into_iter().filter(|&&sid| self.is_voter(sid));
        if !self.membership.hierarchical {
            if without(PeerSafeguard::VotersOnly) {
                return sids.into_iter().count() > self.voters.len() / 2;
            }
            return acked.count() > self.voters.len() / 2;
        }
        let mut sums: BTreeMap<i64, i128> = BTreeMap::new();
        for &sid in acked {
            if let Some(&group) = self.groups.get(&sid) {
                *sums.entry(group).or_default() += i128::from(self.weight(sid));
            }
        }
        let won = self
            .group_weights
            .iter()
            .filter(|&(group, &all)| sums.get(group).is_some_and(|&sum| sum > all / 2))
            .count();
        won > self.group_weights.len() / 2
    }

    /// Whether `sids` form a quorum, or include the voter `alone` that the oracle allows to decide
    /// by itself. Acknowledgements from the other voter cannot substitute for that voter's own.
    pub(crate) fn decides<'s>(
        &self,
        sids: impl IntoIterator<Item = &'s Sid> + Copy,
        alone: Option<Sid>,
    ) -> bool {
        let one =
            alone.is_some_and(|one| self.is_voter(one) && sids.into_iter().any(|&sid| sid == one));
        self.contains_quorum(sids) || (one && self.voters.len() <= 2)
    }

    /// Whether both have the same version, or the same members and quorum rule. Addresses are
    /// compared as configured, so a host name that moves to another machine changes nothing. Java
    /// compares resolved addresses, and a leader may then fail to recognise itself
    /// (ZOOKEEPER-4708).
    pub(crate) fn is_same(&self, other: &QuorumVerifier) -> bool {
        self.membership.is_same(&other.membership)
    }
}

/// Whether `sids` form a quorum of `members`.
pub fn is_quorum(members: &Membership, sids: &BTreeSet<Sid>) -> bool {
    QuorumVerifier::new(members.clone()).contains_quorum(sids)
}

/// Counts acknowledgements in each configuration whose quorum is required (`SyncedLearnerTracker`
/// in Java).
#[derive(Debug, Clone)]
pub(crate) struct QuorumTracker {
    /// Every proposal has a tracker, so the usual one must need no allocation.
    sets: SmallVec<(Arc<QuorumVerifier>, AckedServers), 1>,
}

/// Distinct server IDs.
type AckedServers = SmallVec<Sid, 5>;

impl QuorumTracker {
    /// Creates an empty tracker for the committed configuration and, if it is newer, the proposed
    /// one.
    pub(crate) fn new(
        committed: &Arc<QuorumVerifier>,
        seen: Option<&Arc<QuorumVerifier>>,
    ) -> QuorumTracker {
        let newer = seen.filter(|seen| seen.version() > committed.version());
        let mut sets = SmallVec::from([(committed.clone(), AckedServers::new())]);
        if let Some(newer) = newer {
            sets.push((newer.clone(), AckedServers::new()));
        }
        QuorumTracker { sets }
    }

    /// Counts `sid` in each configuration in which it votes. Returns whether that changed anything.
    pub(crate) fn add(&mut self, sid: Sid) -> bool {
        let mut added = false;
        for (verifier, acked) in &mut self.sets {
            let counts = verifier.is_voter(sid) || without(PeerSafeguard::VotersOnly);
            if counts && !acked.contains(&sid) {
                acked.push(sid);
                added = true;
            }
        }
        added
    }

    /// Discards the acknowledgement of `sid`.
    pub(crate) fn remove(&mut self, sid: Sid) {
        for (_, acked) in &mut self.sets {
            acked.retain(|other| *other != sid);
        }
    }

    /// Whether `sid` was counted in any configuration.
    pub(crate) fn contains(&self, sid: Sid) -> bool {
        self.sets.iter().any(|(_, acked)| acked.contains(&sid))
    }

    /// Whether every configuration has a quorum. See [`QuorumVerifier::decides`].
    pub(crate) fn is_decided(&self, alone: Option<Sid>) -> bool {
        self.sets
            .iter()
            .all(|(verifier, acked)| verifier.decides(acked, alone))
    }

    /// Whether `sids` alone are a quorum in every configuration.
    pub(crate) fn is_quorum(&self, sids: &[Sid]) -> bool {
        (self.sets.iter()).all(|(verifier, _)| verifier.contains_quorum(sids))
    }

    /// The servers counted in the newest configuration.
    pub(crate) fn acked_in_newest(&self) -> BTreeSet<Sid> {
        let newest = self.sets.last().into_iter();
        newest.flat_map(|(_, acked)| acked).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(lines: &str, voters: i64) -> QuorumVerifier {
        let servers: String = (1..=voters)
            .map(|sid| format!("server.{sid}=host{sid}:2888:3888:participant\n"))
            .collect();
        QuorumVerifier::parse(&(servers + lines)).expect("a configuration")
    }

    fn quorum(verifier: &QuorumVerifier, sids: &[Sid]) -> bool {
        verifier.contains_quorum(sids)
    }

    #[test]
    fn majority_of_voters_is_a_quorum() {
        let five = members("server.6=o:1:2:observer", 5);
        assert!(!quorum(&five, &[1, 2]));
        assert!(!quorum(&five, &[1, 2, 6, 7]), "neither votes");
        assert!(quorum(&five, &[1, 2, 5]));
        assert!(!quorum(&members("", 4), &[1, 2]));
        assert!(!quorum(&members("", 2), &[1]));
        assert_eq!((five.weight(1), five.weight(6)), (1, 1));
    }

    #[test]
    fn hierarchical_quorum_needs_weighted_majority_in_most_groups() {
        let groups = "group.1=1:2:3\ngroup.2=4:5:6\ngroup.3=7:8:9\n";
        let nine = members(groups, 9);
        assert!(quorum(&nine, &[1, 2, 4, 5]));
        assert!(!quorum(&nine, &[1, 2, 3, 4, 7]));
        assert!(!quorum(&nine, &[]));
        let weights = "weight.1=3\nweight.7=0\nweight.8=0\nweight.9=0";
        let weighted = members(&format!("{groups}{weights}"), 9);
        assert!(quorum(&weighted, &[1, 4, 5]), "3 of 5 and 2 of 3");
        assert!(!quorum(&weighted, &[1, 7, 8, 9]), "a group without weight");
        assert!(
            !quorum(&weighted, &[2, 3, 4, 5]),
            "one of two groups is not a majority"
        );
        assert_eq!((weighted.weight(1), weighted.weight(7)), (3, 0));
    }

    #[test]
    fn large_weights_do_not_overflow() {
        let lines = "group.1=1:2:3\nweight.1=9223372036854775807\nweight.2=9223372036854775807";
        assert!(quorum(&members(lines, 3), &[1, 2]));
        assert!(!quorum(&members(lines, 3), &[1]));
    }

    #[test]
    fn tracker_requires_both_configurations_during_reconfiguration() {
        let old = Arc::new(members("version=1", 3));
        let new = Arc::new(members("version=2", 5));
        let mut tracker = QuorumTracker::new(&old, Some(&new));
        assert!(tracker.add(1) && tracker.add(2));
        assert!(!tracker.add(2), "it has agreed before");
        assert!(!tracker.is_decided(None), "two of five");
        assert!(tracker.add(5));
        assert!(tracker.is_decided(None));
        assert!(!tracker.add(6) && !tracker.contains(6));
        let mut tracker = QuorumTracker::new(&new, Some(&old));
        assert_eq!(tracker.sets.len(), 1, "an older one has no say");
        for sid in [3, 4, 5] {
            tracker.add(sid);
        }
        assert!(tracker.is_decided(None));
    }

    #[test]
    fn an_oracle_lets_one_of_two_decide_alone() {
        let two = Arc::new(members("server.6=o:1:2:observer", 2));
        let set = |sids: &[Sid]| sids.iter().copied().collect::<BTreeSet<Sid>>();
        assert!(two.decides(&set(&[1]), Some(1)));
        assert!(!two.decides(&set(&[1]), None), "without its word");
        assert!(!two.decides(&set(&[2]), Some(1)), "who is gone may not");
        assert!(!two.decides(&set(&[6]), Some(6)), "nor who has no vote");
        assert!(two.decides(&set(&[1, 2]), None));
        assert!(!members("", 3).decides(&set(&[1]), Some(1)), "one of three");
        let mut tracker = QuorumTracker::new(&two, None);
        assert!(!tracker.is_decided(Some(1)));
        tracker.add(1);
        assert!(tracker.is_decided(Some(1)) && !tracker.is_decided(None));
    }

    /// Java compares resolved addresses. A leader whose name has moved does not recognise itself,
    /// and hands over or stops committing.
    #[test]
    fn zookeeper_4708_addresses_are_compared_as_configured() {
        let one = members("version=1", 3);
        assert!(one.is_same(&one.with_version(7)));
        assert!(!one.is_same(&members("version=3", 4)));
        assert!(
            one.is_same(&members("version=1", 4)),
            "the version says all"
        );
        let grouped = members("group.1=1:2:3\nversion=1", 3);
        assert!(
            !one.is_same(&grouped),
            "another rule is another configuration"
        );
    }

    #[test]
    fn text_form_round_trips() {
        let text = members("group.1=1:2:3\nweight.1=2\nversion=10000000a", 3).text();
        assert!(text.ends_with("version=10000000a"), "{text}");
        let again = QuorumVerifier::parse(&text).expect("the text of a configuration");
        assert_eq!((again.text(), again.version()), (text, 0x1_0000_000a));
    }
}
