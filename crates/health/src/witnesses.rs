//! Answers what the members that responded have observed of each other, and of those that did not.

use std::collections::BTreeSet;

use zooid_proto::members::Membership;

use crate::checks::resources::is_set;
use crate::elections::Leadership;
use crate::reports::quorum_report::{MemberReport, QuorumReport};
use crate::reports::self_report::SelfReport;
use crate::survey::Survey;

/// A leader's account of the voters.
pub(crate) struct LeaderView {
    pub(crate) id: i64,
    /// The leader, and the voters that follow it.
    pub(crate) following: BTreeSet<i64>,
    /// Those of them that have left a proposal unacknowledged for `syncLimit`.
    pub(crate) stalled: BTreeSet<i64>,
}

impl Survey {
    /// Returns what member `id` says, in its own response or else in a heartbeat, and who reports that.
    fn testimony(&self, id: i64) -> Option<(&SelfReport, &MemberReport)> {
        let reports = self.reports().map(|(_, own)| own);
        let all = reports.filter_map(|own| Some((own, own.quorum.as_ref()?.members.get(&id)?)));
        all.max_by_key(|(own, it)| (own.id == Some(id), it.has_same_voters))
    }

    /// Returns what member `id` says about itself, if any response has that.
    pub(crate) fn statement_of(&self, id: i64) -> Option<&MemberReport> {
        Some(self.testimony(id)?.1)
    }

    /// Whether `id` says that it runs without a leader. The last heartbeat of a member that has just exited does not.
    pub(crate) fn is_heard_waiting(&self, id: Option<i64>) -> bool {
        let statement = id.and_then(|id| self.statement_of(id));
        statement.is_some_and(|it| it.leader.is_none())
    }

    /// Returns the membership by which `id` counts votes: its own, or that of a member which has the same voters.
    pub(crate) fn membership_by(&self, id: i64) -> Option<&Membership> {
        let of = |id| self.member(id)?.membership.as_ref();
        of(id).or_else(|| {
            let (witness, _) = self.testimony(id).filter(|(_, it)| it.has_same_voters)?;
            of(witness.id?)
        })
    }

    /// Returns the leader's account. Apache ZooKeeper gives none.
    pub(crate) fn leader_view(&self) -> Option<LeaderView> {
        let view_of = |id: i64| {
            let statement = self.statement_of(id)?;
            statement.following.contains(&id).then(|| LeaderView {
                id,
                following: statement.following.clone(),
                stalled: statement.stalled.clone(),
            })
        };
        if let Some(own) = self.leader_report() {
            let id = own.id?;
            return view_of(id).or_else(|| {
                Some(LeaderView {
                    id,
                    following: own.learners.iter().copied().chain([id]).collect(),
                    stalled: BTreeSet::new(),
                })
            });
        }
        if self.serving().any(|(_, one)| one.is_leader()) {
            return None;
        }
        let listed = self.membership.as_ref()?.members.keys();
        // The last heartbeat of a deposed leader may not have expired yet.
        let named = self.named_leaders();
        let listed = listed.filter(|id| named.is_empty() || named.contains(id));
        let mut views = listed.filter_map(|id| view_of(*id));
        views.next().filter(|_| views.next().is_none())
    }

    /// Whether the leader has voter `id` in sync, or `None` if the leader does not say.
    pub(crate) fn is_in_sync(&self, id: i64) -> Option<bool> {
        let leader = self.leader_view()?;
        Some(leader.following.contains(&id) && !leader.stalled.contains(&id))
    }

    /// Returns the leaders that the serving voters name. An observer behind a master may name a former one.
    pub(crate) fn named_leaders(&self) -> BTreeSet<i64> {
        let named = self
            .serving()
            .filter_map(|(member, one)| match one.mode.as_str() {
                "leader" => member.id,
                "follower" => Some(Leadership::of(one)?.leader),
                _ => None,
            });
        named.collect()
    }

    /// Returns when the last server lost contact with `id`, unless one still has contact or none ever had.
    pub(crate) fn contact_lost_ms(&self, id: i64) -> Option<i64> {
        let ends = self.reports().filter_map(|(_, own)| own.contacts.get(&id));
        ends.copied().collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Returns the voters that have no room for more data. Memory does not count under its alarm, because the remedy
    /// for that is a rolling restart.
    pub(crate) fn full_voters(&self) -> BTreeSet<i64> {
        let trees = (self.serving()).filter_map(|(_, one)| one.metric("tree_memory_bytes"));
        let tree_bytes = trees.max().map_or(0, i64::unsigned_abs);
        let has_alarm = (self.serving()).any(|(_, one)| is_set(one, "capacity_alarm", "memory"));
        let is_full = |id: &i64, report: &QuorumReport| {
            let limit = report.tree_limits.get(id).filter(|_| !has_alarm);
            report.full_disks.contains(id) || limit.is_some_and(|limit| tree_bytes >= *limit)
        };
        let listed = self.membership.iter().flat_map(|all| all.members.keys());
        let full = listed.filter(|id| {
            // A member that is out of contact keeps the last report, which may be outdated.
            let report = self
                .testimony(**id)
                .and_then(|(own, _)| own.quorum.as_ref());
            let of_leader = || self.leader_report()?.quorum.as_ref();
            report.or_else(of_leader).is_some_and(|it| is_full(id, it))
        });
        full.copied().collect()
    }

    /// Whether two voters should exchange heartbeats, and one of them receives none.
    pub(crate) fn are_disconnected(&self, one: i64, other: i64) -> bool {
        let [a, b] = [one, other].map(|id| self.statement_of(id));
        a.zip(b)
            .is_some_and(|(a, b)| lacks_heartbeats((one, a), (other, b)))
    }
}

/// Whether both members send heartbeats, and one of them receives none from the other.
pub(crate) fn lacks_heartbeats(one: (i64, &MemberReport), other: (i64, &MemberReport)) -> bool {
    let heard = one.1.heard.as_ref().zip(other.1.heard.as_ref());
    one.0 != other.0 && heard.is_some_and(|(a, b)| !a.contains(&other.0) || !b.contains(&one.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::observation::Observation;
    use crate::reports::wait::{Wait, WaitReason};
    use crate::survey::SurveyBuilder;
    use crate::{HealthState, ProbeFailure, Verdict};

    const FAILURES: [fn(String) -> ProbeFailure; 4] = [
        ProbeFailure::Refused,
        ProbeFailure::Unreachable,
        ProbeFailure::Unexpected,
        ProbeFailure::Unknown,
    ];

    /// What every member hears while server 3 leads servers 1 and 2.
    fn quorum() -> QuorumReport {
        let member = |id: i64| MemberReport {
            leader: Some(3),
            has_same_voters: true,
            heard: Some(&BTreeSet::from([1, 2, 3]) - &[id].into()),
            following: (1..=3).filter(|_| id == 3).collect(),
            stalled: BTreeSet::new(),
        };
        QuorumReport {
            members: (1..=3).map(|id| (id, member(id))).collect(),
            ..QuorumReport::default()
        }
    }

    fn statement(quorum: &mut QuorumReport, id: i64) -> &mut MemberReport {
        quorum.members.get_mut(&id).unwrap()
    }

    /// The `reached` members respond with `quorum`. The queries of the others end with `failure`.
    fn survey(
        reached: &[i64],
        quorum: &QuorumReport,
        failure: fn(String) -> ProbeFailure,
    ) -> Survey {
        let lines = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
        let membership = Membership::parse(lines, true).unwrap();
        let observe = |id: i64| {
            let address = format!("zk{id}:2181");
            let mut member = Observation::new(&address, Err(failure("an error".to_owned())));
            if reached.contains(&id) {
                let mut own = SelfReport::default();
                let state = match quorum.members[&id].leader {
                    None => "looking",
                    Some(leader) if leader == id => "leader",
                    Some(_) => "follower",
                };
                (own.id, own.state) = (Some(id), state.to_owned());
                own.quorum = Some(quorum.clone());
                own.set_membership(membership.clone(), true);
                let head = match own.has_leader() {
                    true => format!("Zookeeper version: 3.9.5\nZxid: 0x1\nMode: {state}\n"),
                    false => format!("{}\n", crate::reports::report::NOT_SERVING),
                };
                member = Observation::parse(&address, &(head + &own.line()));
            }
            member.sample.id = Some(id);
            member
        };
        let members = (1..=3).map(observe).collect();
        let builder = SurveyBuilder {
            membership: Some(membership),
            ..SurveyBuilder::default()
        };
        builder.build(members)
    }

    /// Checks the verdict through each single member and through all, whatever the caller's error.
    fn check(quorum: &QuorumReport, expected: impl Fn(&Verdict) -> bool) {
        for reached in [&[1][..], &[2], &[3], &[1, 2, 3]] {
            for failure in FAILURES {
                let verdict = survey(reached, quorum, failure).evaluate();
                assert!(expected(&verdict), "{reached:?}: {verdict:?}");
            }
        }
    }

    fn may_stop(verdict: &Verdict) -> Vec<bool> {
        verdict.members.iter().map(|one| one.may_stop).collect()
    }

    fn roles(survey: &Survey) -> Vec<String> {
        let roster = survey.roster(&survey.evaluate());
        roster.into_iter().map(|one| one.role).collect()
    }

    #[test]
    fn the_callers_own_error_changes_no_verdict() {
        check(&quorum(), |it| {
            it.state == HealthState::Healthy && it.survives_one_loss
        });
    }

    #[test]
    fn a_stalled_or_full_voter_is_the_only_one_that_may_stop() {
        for id in 1..=3 {
            let (mut stalled, mut full) = (quorum(), quorum());
            statement(&mut stalled, 3).stalled.insert(id);
            full.full_disks.insert(id);
            for quorum in [stalled, full] {
                check(&quorum, |it| {
                    it.state == HealthState::Degraded && may_stop(it) == [id == 1, id == 2, id == 3]
                });
            }
        }
    }

    #[test]
    fn a_stop_may_not_raise_the_memory_alarm_but_may_end_it() {
        for (full, has_alarm, expected) in [
            (&[1][..], false, [true, false, false]),
            (&[1, 2, 3], true, [true; 3]),
        ] {
            let mut quorum = quorum();
            quorum.tree_limits.extend(full.iter().map(|id| (*id, 10)));
            let mut survey = survey(&[3], &quorum, ProbeFailure::Unreachable);
            let alarm = u8::from(has_alarm);
            let metrics = format!(
                "zk_tree_memory_bytes\t10\nzk_capacity_alarm{{resource=\"memory\"}}\t{alarm}\n"
            );
            survey.members[2]
                .sample
                .report
                .as_mut()
                .unwrap()
                .health_metrics = crate::Metrics::parse(&metrics);
            assert_eq!(may_stop(&survey.evaluate()), expected);
        }
    }

    #[test]
    fn a_running_member_may_stop_only_if_the_leader_confirms_the_others() {
        let mut quorum = quorum();
        statement(&mut quorum, 3).following.remove(&2);
        statement(&mut quorum, 2).leader = None;
        quorum.members.remove(&1);
        let verdict = survey(&[2, 3], &quorum, ProbeFailure::Unreachable).evaluate();
        assert_eq!(may_stop(&verdict), [false; 3]);

        // One that only times out may be running too.
        quorum.members.remove(&2);
        let verdict = survey(&[3], &quorum, ProbeFailure::Unreachable).evaluate();
        assert_eq!(may_stop(&verdict), [false; 3]);

        // Only the leader would know of a stalled follower.
        let mut quorum = self::quorum();
        quorum.members.remove(&3);
        let verdict = survey(&[1, 2], &quorum, ProbeFailure::Unreachable).evaluate();
        assert_eq!(may_stop(&verdict), [false; 3]);
    }

    #[test]
    fn a_quorum_that_needs_a_stalled_voter_is_unavailable() {
        let mut quorum = quorum();
        statement(&mut quorum, 3).stalled = [2, 3].into();
        check(&quorum, |it| {
            it.state == HealthState::Unavailable && may_stop(it) == [false; 3]
        });
    }

    #[test]
    fn the_leader_may_not_stop_while_its_followers_are_disconnected() {
        let mut quorum = quorum();
        statement(&mut quorum, 1).heard = Some([3].into());
        check(&quorum, |it| {
            it.warnings().any(|one| one.text.contains("no heartbeats"))
                && may_stop(it) == [true, true, false]
        });
    }

    #[test]
    fn a_voter_that_the_leader_lacks_is_down_unless_it_sends_heartbeats() {
        let mut quorum = quorum();
        statement(&mut quorum, 3).following.remove(&2);
        statement(&mut quorum, 2).leader = None;
        for failure in FAILURES {
            assert_eq!(
                roles(&survey(&[1], &quorum, failure)),
                ["follower", "WAITING", "up"]
            );
        }
        quorum.members.remove(&2);
        for failure in FAILURES {
            assert_eq!(
                roles(&survey(&[1], &quorum, failure)),
                ["follower", "DOWN", "up"]
            );
        }
    }

    #[test]
    fn a_learner_is_down_once_the_leader_and_all_other_witnesses_have_lost_it() {
        // Each witness, and when its contact with server 2 ended.
        for (ends, expected) in [
            (&[(1, Some(7)), (3, Some(9))][..], "DOWN"),
            (&[(3, Some(9))], "DOWN"),
            (&[(1, None), (3, Some(9))], "up"),
            (&[(1, Some(7)), (3, None)], "up"),
            (&[(1, Some(7))], "up"),
        ] {
            let mut quorum = quorum();
            quorum.members.remove(&2);
            let reached = Vec::from_iter(ends.iter().map(|(id, _)| *id));
            let mut survey = survey(&reached, &quorum, ProbeFailure::Unreachable);
            for &(id, end) in ends {
                let own = survey.members[id as usize - 1].own.as_mut().unwrap();
                own.contacts.insert(2, end);
                own.learners.extend([1, 2].iter().filter(|_| id == 3));
            }
            assert_eq!(roles(&survey)[1], expected, "{ends:?}");
        }
    }

    #[test]
    fn a_member_that_is_cut_off_knows_the_others_as_down_only_if_they_refuse_it_too() {
        let mut quorum = QuorumReport::default();
        quorum.members.insert(1, MemberReport::default());
        let seen = |failure, closed_ports: &[i64]| {
            let mut survey = survey(&[1], &quorum, failure);
            survey.members[0].own.as_mut().unwrap().wait = Some(Wait {
                reason: WaitReason::Unreachable { has_data: true },
                peers: [(2, String::new()), (3, String::new())].into(),
                closed_ports: closed_ports.iter().copied().collect(),
                config_file: None,
            });
            let roles = roles(&survey).join(" ");
            let admits_doubt = survey.evaluate().summary.contains("the others are unknown");
            assert_eq!(admits_doubt, roles.contains("unknown"));
            roles
        };
        assert_eq!(seen(ProbeFailure::Refused, &[2, 3]), "WAITING DOWN DOWN");
        for failure in FAILURES {
            assert_eq!(seen(failure, &[]), "WAITING unknown unknown");
        }
    }
}
