//! Detects servers that were sampled as one ensemble but accept writes independently.
//!
//! Different leaders alone are an election in progress, and different memberships alone are a rolling change. Only
//! both together are a split brain, unless one side has merely missed a reconfiguration and an election.

use std::cmp::Reverse;

use zooid_proto::members::{MemberAddress, Membership};
use zooid_proto::zxid::counter;

use crate::checks::agreement::voters;
use crate::elections::Leadership;
use crate::ensemble::MemberSample;
use crate::finding::{Finding, Level};
use crate::reports::report::ServerReport;
use crate::survey::Survey;

/// What one server believes its ensemble to be.
struct View<'a> {
    member: &'a MemberSample,
    report: &'a ServerReport,
    membership: Option<&'a Membership>,
}

/// Returns the servers of each ensemble, the largest group first, or nothing if there is only one.
pub(crate) fn groups(survey: &Survey) -> Vec<Vec<&MemberSample>> {
    let serving = survey.serving();
    let writable = serving.filter(|(_, report)| !report.is_read_only());
    let views = writable.map(|(member, report)| View {
        member,
        report,
        membership: survey.membership_of(member),
    });
    let mut views: Vec<View<'_>> = views.collect();
    // A group is represented by its first server, which is its leader if that was sampled.
    views.sort_by_key(|view| !view.report.is_leader());
    let mut groups: Vec<(&View<'_>, Vec<&MemberSample>)> = Vec::new();
    for view in &views {
        let candidates = (groups.iter_mut()).filter(|(first, _)| !first.is_separate_from(view));
        match candidates.min_by_key(|(first, _)| first.has_other_voters_than(view)) {
            Some((_, members)) => members.push(view.member),
            None => groups.push((view, vec![view.member])),
        }
    }
    // A frozen or partitioned leader still reports its role, but its quorum has moved on.
    let all = groups.clone();
    groups.retain(|(old, members)| {
        let mut successors = all.iter().filter(|(new, _)| old.precedes(new));
        successors.all(|(new, others)| {
            old.is_quorum(members) && (new.report.is_leader() || new.is_quorum(others))
        })
    });
    if groups.len() < 2 {
        return Vec::new();
    }
    groups.sort_by_key(|(_, members)| Reverse(members.len()));
    groups.into_iter().map(|(_, members)| members).collect()
}

/// Lists the groups of a split brain.
pub(crate) fn finding(groups: &[Vec<&MemberSample>]) -> Finding {
    let describe = |group: &Vec<&MemberSample>| {
        let names: Vec<String> = group.iter().map(|member| member.name()).collect();
        format!("[{}]", names.join(", "))
    };
    let groups: Vec<String> = groups.iter().map(describe).collect();
    Finding::new(
        Level::Blocker,
        "split brain",
        format!(
            "these servers belong to different ensembles, each with its own data: {}",
            groups.join(" and ")
        ),
        "check the addresses. To form one ensemble, choose the group whose data to keep, and stop the other servers. \
         Give all servers the same server.N lines, then run `zooid reset -c zoo.cfg` on the stopped ones, which \
         preserves a copy. Restart those that changed, the kept ones first",
    )
}

impl View<'_> {
    fn is_separate_from(&self, other: &View<'_>) -> bool {
        if self.is_alias_of(other) {
            return false;
        }
        if self.report.mode == "standalone" || other.report.mode == "standalone" {
            return true;
        }
        if self.report.is_leader() && other.report.is_leader() {
            // A sole voter has no rival in an election.
            return self.voter_count() == Some(1) || self.has_other_voters_than(other);
        }
        differ(self.leader(), other.leader()) && self.has_other_voters_than(other)
    }

    /// Whether the membership of `other` comes from a transaction that this server has yet to apply.
    fn precedes(&self, other: &View<'_>) -> bool {
        self.membership
            .zip(other.membership)
            .is_some_and(|(ours, theirs)| {
                // Edited `server.N` lines get the first zxid of an epoch, or no version.
                counter(theirs.version) != 0
                    && theirs.version > ours.version.max(self.report.zxid)
                    && self.report.mode != "standalone"
                    && may_overlap(ours, theirs)
            })
    }

    fn is_quorum(&self, members: &[&MemberSample]) -> bool {
        let id = |one: &&MemberSample| one.report.as_ref().ok()?.server_id.or(one.id);
        self.membership
            .is_some_and(|own| zooid_zab::is_quorum(own, &members.iter().filter_map(id).collect()))
    }

    /// Whether both addresses reach the same process. Only Zooid provides the evidence.
    fn is_alias_of(&self, other: &View<'_>) -> bool {
        let identity = |report: &ServerReport| Some((report.role_since_ms?, report.server_id));
        identity(self.report).is_some_and(|own| Some(own) == identity(other.report))
    }

    fn has_other_voters_than(&self, other: &View<'_>) -> bool {
        let Some((ours, theirs)) = self.membership.zip(other.membership) else {
            return differ(self.voter_count(), other.voter_count());
        };
        // Hand-written lines may spell an address differently, but a reconfiguration gives all members the same.
        let reuses_id = ours.version != theirs.version
            && counter(ours.version.max(theirs.version)) != 0
            && (addresses(ours).next().is_none() || addresses(ours).ne(addresses(theirs)));
        voters(ours) != voters(theirs) || !may_overlap(ours, theirs) || reuses_id
    }

    fn leader(&self) -> Option<i64> {
        let reported = Leadership::of(self.report).map(|current| current.leader);
        reported.or(self.member.id.filter(|_| self.report.is_leader()))
    }

    fn voter_count(&self) -> Option<i64> {
        let listed = self.membership.map(|all| all.participants() as i64);
        listed.or(self.report.metric("quorum_size"))
    }
}

/// Whether two memberships have a common address, or hide theirs.
fn may_overlap(ours: &Membership, theirs: &Membership) -> bool {
    // A member may list itself with a wildcard, so one common address is enough.
    let shares_address = addresses(ours).any(|own| addresses(theirs).any(|one| one == own));
    shares_address || addresses(ours).next().is_none() || addresses(theirs).next().is_none()
}

fn addresses(membership: &Membership) -> impl Iterator<Item = &MemberAddress> {
    membership.members.values().flat_map(|one| &one.addresses)
}

/// Whether both values are known and unequal.
fn differ(a: Option<i64>, b: Option<i64>) -> bool {
    a.zip(b).is_some_and(|(a, b)| a != b)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::metrics::Metrics;
    use crate::testing::{change, ensemble, one_blocker, set_metric, stop};

    /// Surveys an ensemble in which server 1 has the given role and membership.
    fn survey(mode: &str, membership: &str) -> Survey {
        let mut sample = ensemble();
        change(&mut sample, 1, |report| report.mode = mode.to_owned());
        let common = sample.membership.clone().unwrap();
        let mut survey = sample;
        survey.add_membership("host1:2181", Membership::parse(membership, true).unwrap());
        for id in 2..=4 {
            survey.add_membership(&format!("host{id}:2181"), common.clone());
        }
        survey
    }

    #[test]
    fn a_server_of_another_ensemble_is_its_own_group() {
        for (mode, membership) in [
            ("standalone", ""),
            ("leader", "server.1=a:1:2"),
            ("leader", "server.1=x:1:2\nserver.2=y:1:2\nserver.3=z:1:2"),
        ] {
            let verdict = survey(mode, membership).evaluate();
            let groups = "[server.3 (host3:2181), server.2 (host2:2181), server.4 (host4:2181)] and [server.1 (host1:2181)]";
            one_blocker(&verdict.findings, &["split brain", groups]);
            assert_eq!(
                verdict.summary,
                "Degraded: split brain. The servers form 2 separate ensembles."
            );
            assert!(verdict.members.iter().all(|one| !one.may_stop));
        }
    }

    #[test]
    fn the_number_of_voters_stands_in_for_the_membership() {
        let mut sample = ensemble();
        change(&mut sample, 1, |report| report.mode = "leader".to_owned());
        for (id, voters) in [(1, "1"), (2, "3"), (3, "3"), (4, "3")] {
            set_metric(&mut sample, id, "quorum_size", voters);
        }
        let survey = sample;
        assert_eq!(survey.integrity().groups[1], ["host1:2181"]);
        assert_eq!(Vec::from_iter(survey.unreliable_peers(2).into_keys()), [1]);
    }

    #[test]
    fn elections_rolling_changes_and_proxies_are_no_split_brain() {
        for (mode, membership) in [
            (
                "leader",
                "server.1=0.0.0.0:1:2\nserver.2=b:1:2\nserver.3=c:1:2",
            ),
            ("follower", "server.1=a:1:2\nserver.3=c:1:2\nserver.5=e:1:2"),
            ("follower", "server.1=x:1:2\nserver.2=y:1:2\nserver.3=z:1:2"),
        ] {
            assert!(groups(&survey(mode, membership)).is_empty(), "{membership}");
        }
    }

    /// Counts the groups if `old` serve under leader 1, and `new` under leader 3 after the reconfiguration `version`.
    fn groups_after_a_replacement(old: &[i64], new: &[i64], version: i64, host: &str) -> usize {
        let mut sample = ensemble();
        for id in 1..=4 {
            let leader = if old.contains(&id) { 1 } else { 3 };
            change(&mut sample, id, |report| {
                report.mode = if id == leader { "leader" } else { "follower" }.to_owned();
                report.health_metrics = Metrics::parse(&format!(
                    "zk_leader_id\t{leader}\nzk_leader_epoch\t{leader}\n"
                ));
            });
            if !old.contains(&id) && !new.contains(&id) {
                stop(&mut sample, id);
            }
        }
        let mut survey = sample;
        for (ids, voters, version, host) in [
            (old, [1, 2, 3], 0x1_0000_0000, "zk"),
            (new, [1, 3, 4], version, host),
        ] {
            let lines = voters
                .map(|id| format!("server.{id}={host}{id}:1:2\n"))
                .concat();
            let membership = Membership {
                version,
                ..Membership::parse(&lines, true).unwrap()
            };
            for id in ids {
                survey.add_membership(&format!("host{id}:2181"), membership.clone());
            }
        }
        groups(&survey).len()
    }

    #[test]
    fn servers_that_have_missed_a_reconfiguration_are_no_split_brain() {
        for (old, new) in [
            (&[1][..], &[3][..]),
            (&[1], &[4]),
            (&[2], &[3, 4]),
            (&[1], &[3, 4]),
            (&[1, 2], &[4]),
        ] {
            let count = |version, host| groups_after_a_replacement(old, new, version, host);
            assert_eq!(count(0x3_0000_000a, "zk"), 0, "{old:?} {new:?}");
            assert_eq!(count(0x3_0000_000a, "staging"), 2, "other hosts");
            assert_eq!(count(0x3_0000_0000, "zk"), 2, "edited lines");
            assert_eq!(count(0x1_0000_0005, "zk"), 2, "it has passed that zxid");
        }
        let both_write = groups_after_a_replacement(&[1, 2], &[3, 4], 0x3_0000_000a, "zk");
        assert_eq!(both_write, 2);
    }

    #[test]
    fn a_recovered_member_that_has_grown_with_the_same_ids_is_its_own_group() {
        let lines = "server.1=a:1:2\nserver.2=y:1:2\nserver.3=z:1:2\nversion=d2ba2b800000009";
        assert_eq!(
            survey("leader", lines).integrity().groups[1],
            ["host1:2181"]
        );
    }

    #[test]
    fn two_addresses_of_one_standalone_server_are_one_group() {
        let mut sample = ensemble();
        for (id, started) in [(1, 7), (2, 7), (3, 8), (4, 9)] {
            change(&mut sample, id, |report| {
                report.mode = "standalone".to_owned();
                report.role_since_ms = Some(started);
            });
        }
        let groups = sample.integrity().groups;
        assert_eq!(Vec::from_iter(groups.iter().map(Vec::len)), [2, 1, 1]);
    }
}
