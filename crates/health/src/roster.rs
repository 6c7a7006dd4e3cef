//! Describes each server in the terms that `status`, `top`, `/stopz` and the console share.

use zooid_model::api::members::ServerView;

use crate::checks::agreement::{join, voters};
use crate::checks::impairments::STALLED;
use crate::checks::resources::per_directory;
use crate::checks::successors;
use crate::ensemble::MemberSample;
use crate::quorum::{Presence, QuorumStatus};
use crate::reports::report::ProbeFailure;
use crate::survey::Survey;
use crate::verdict::{MemberVerdict, NOT_A_MEMBER, Verdict};

/// One server in a table of the ensemble.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RosterEntry<'a> {
    /// The server ID, if known.
    pub id: Option<i64>,
    /// The result of querying it, if its address is known.
    pub member: Option<&'a MemberSample>,
    /// Whether it is up and may stop.
    pub verdict: MemberVerdict,
    /// Its role, or in capitals why it has none.
    pub role: String,
}

impl Survey {
    /// Lists the members and the [outsiders](Survey::outsiders) by server ID. `verdict` must be the evaluation of this
    /// survey.
    pub fn roster(&self, verdict: &Verdict) -> Vec<RosterEntry<'_>> {
        let (integrity, outsiders) = (self.integrity(), self.outsiders());
        let unlocated = self.unknown.iter();
        let unlocated = unlocated.chain(outsiders.keys().filter(|id| self.member(**id).is_none()));
        let servers = self.members().map(|one| (one.id, Some(one)));
        let servers = servers.chain(unlocated.map(|id| (Some(*id), None)));
        let outsider = MemberVerdict {
            presence: Presence::Up,
            may_stop: true,
            reason: NOT_A_MEMBER,
        };
        let verdicts = verdict
            .members
            .iter()
            .copied()
            .chain(std::iter::repeat(outsider));
        let entries = servers.zip(verdicts).map(|((id, member), verdict)| {
            let outside = id
                .and_then(|id| outsiders.get(&id))
                .filter(|_| integrity.groups.is_empty());
            let fault = integrity.fault_of(id, member.map(|one| one.address.as_str()));
            let own = member.and_then(|one| self.report_of(one));
            let role = match (outside, member.map(|one| &one.report), fault) {
                (Some(state), ..) => state.to_uppercase(),
                (_, Some(Ok(report)), _) => report.mode.clone(),
                (_, Some(Err(failure)), _) if failure.is_starting() => "STARTING".to_owned(),
                (_, _, Some(fault)) => fault.name().to_uppercase(),
                (_, report, _) => match verdict.presence {
                    Presence::Up => own.map_or("up", |own| &own.state),
                    Presence::Unknown => "unknown",
                    Presence::Down if report == Some(&Err(ProbeFailure::NotServing)) => "WAITING",
                    Presence::Down if self.is_heard_waiting(id) => "WAITING",
                    Presence::Down => "DOWN",
                }
                .to_owned(),
            };
            RosterEntry {
                id,
                member,
                verdict,
                role,
            }
        });
        let mut entries = Vec::from_iter(entries);
        entries.sort_by_key(|entry| entry.id.unwrap_or(i64::MAX));
        entries
    }

    /// Returns the JSON form of the [roster](Survey::roster).
    pub fn server_views(&self, verdict: &Verdict) -> Vec<ServerView> {
        let views = self.roster(verdict).into_iter().map(|entry| {
            let mut view = ServerView::default();
            (view.id, view.role) = (entry.id, entry.role.to_lowercase());
            if let Some(member) = entry.member {
                view.address = Some(member.address.clone());
                view.voters = self.membership_of(member).map(voters);
                if let Ok(report) = &member.report {
                    view.requests = report.metric("packets_received");
                    view.tree_bytes = report.metric("tree_memory_bytes");
                    view.tree_limit_bytes = report.metric("tree_memory_limit_bytes");
                    let free = per_directory(report, "disk_free_bytes");
                    view.disk_free_bytes = free.map(|(_, bytes)| bytes).min();
                }
                if let Some(own) = self.report_of(member) {
                    (view.settings, view.events) = (own.settings.clone(), own.events.clone());
                }
            }
            if view.role == "down" {
                view.down_since_ms = entry.id.and_then(|id| self.contact_lost_ms(id));
            }
            view
        });
        views.collect()
    }

    /// Returns the verdict on stopping server `id`, as a sentence that names the voters which decide it.
    ///
    /// # Errors
    /// The server may not stop.
    pub fn explain_stop(&self, id: i64) -> Result<String, String> {
        let roster = self.roster(&self.evaluate());
        let entry = roster.iter().find(|one| one.id == Some(id));
        let verdict = entry.ok_or("this member's state is unknown")?.verdict;
        if self.membership.is_some() && !successors::has_vote(self, id) {
            return Ok("this member has no vote".to_owned());
        }
        let quorum = QuorumStatus::of(self, &self.integrity());
        let confirmed = successors::confirmed(self, &quorum, id);
        match (verdict.may_stop, verdict.presence) {
            (true, Presence::Up) => {
                return Ok(format!(
                    "the members {} make a quorum without it",
                    join(confirmed)
                ));
            }
            (true, _) => return Ok(verdict.reason.to_owned()),
            (false, _) => {}
        }
        let mut faults = self.unreliable_peers(id);
        faults.extend(quorum.stalled.iter().map(|id| (*id, STALLED.to_owned())));
        let missing = roster.iter().filter_map(|one| {
            let is_missing = |other: &i64| {
                *other != id && successors::has_vote(self, *other) && !confirmed.contains(other)
            };
            let other = one.id.filter(is_missing)?;
            let trouble = one
                .member
                .and_then(|member| Some(format!("{}: {}", member.address, self.trouble(member)?)));
            let why = faults.get(&other).cloned().or(trouble);
            Some(why.map_or(other.to_string(), |why| format!("{other} ({why})")))
        });
        Err(match join(missing).as_str() {
            "" => verdict.reason.to_owned(),
            missing => format!(
                "{}; not known to be up and in sync: {missing}",
                verdict.reason
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use zooid_proto::members::Membership;

    use super::*;
    use crate::checks::successors::{DISAGREEMENT, DISTRUST, UNCONFIRMED};
    use crate::{HealthState, SelfReport, current_memberships, parse_srvr};

    const THREE: &[i64] = &[1, 2, 3];
    const FIVE: &[i64] = &[1, 2, 3, 4, 5];

    /// Surveys the running servers, each with its own voters. Server 3 leads, and the others' addresses are unknown.
    fn survey(running: &[(i64, &[i64])], edit: impl Fn(i64, &mut SelfReport)) -> Survey {
        let (mut sample, mut responses, mut views) = (Survey::default(), Vec::new(), Vec::new());
        for &(id, voters) in running {
            let lines =
                String::from_iter(voters.iter().map(|id| format!("server.{id}=zk{id}:1:2\n")));
            let mut own = SelfReport::default();
            own.set_membership(Membership::parse(&lines, true).unwrap(), true);
            (own.id, own.state) = (Some(id), "follower".to_owned());
            if id == 3 {
                own.state = "leader".to_owned();
                own.learners = running.iter().map(|(id, _)| *id).collect();
            }
            edit(id, &mut own);
            let head = match own.has_leader() {
                true => format!("Zookeeper version: 3.9.5\nZxid: 0x1\nMode: {}\n", own.state),
                false => "This ZooKeeper instance is not currently serving requests\n".to_owned(),
            };
            let (address, report) = (format!("zk{id}:2181"), parse_srvr(&head));
            responses.push((address.clone(), head + &own.line()));
            sample.members.push(
                MemberSample {
                    address,
                    id: Some(id),
                    report,
                }
                .into(),
            );
            views.extend(own.membership());
        }
        let membership = current_memberships(views.iter().map(|view| (true, view)))[0];
        sample.unknown = voters(membership);
        sample
            .unknown
            .retain(|id| running.iter().all(|one| one.0 != *id));
        sample.membership = Some(membership.clone());
        let mut survey = sample;
        for (address, response) in responses {
            survey.add_response(&address, &response);
        }
        survey
    }

    #[test]
    fn a_member_is_down_since_its_last_contact_with_any_other() {
        for (ends, expected) in [
            ([Some(Some(9)), Some(Some(5))], Some(9)),
            ([None, Some(Some(5))], Some(5)),
            ([Some(None), Some(Some(5))], None),
            ([None, None], None),
        ] {
            let survey = survey(&[(2, THREE), (3, THREE)], |id, own| {
                own.contacts
                    .extend(ends[usize::from(id == 3)].map(|end| (1, end)));
            });
            assert_eq!(survey.contact_lost_ms(1), expected, "{ends:?}");
        }
    }

    fn roles(survey: &Survey) -> String {
        join(
            survey
                .roster(&survey.evaluate())
                .iter()
                .map(|one| &one.role),
        )
    }

    #[test]
    fn a_stop_needs_a_quorum_of_every_remaining_membership() {
        let survey = survey(&[(1, FIVE), (3, THREE), (4, FIVE), (5, FIVE)], |_, _| {});
        assert!(
            survey
                .explain_stop(1)
                .unwrap_err()
                .starts_with(DISAGREEMENT)
        );
        assert_eq!(
            survey.explain_stop(3).unwrap(),
            "the members 1, 4, 5 make a quorum without it"
        );
        let expected = "[1, 2, 3, 4, 5] on server.1, server.4, server.5; [1, 2, 3] on server.3";
        assert!(
            survey
                .evaluate()
                .warnings()
                .any(|one| one.text.ends_with(expected))
        );
    }

    #[test]
    fn a_rolling_change_with_all_members_up_can_finish() {
        for next in 1..=3 {
            let running = Vec::from_iter((1..=5).map(|id| {
                (
                    id,
                    if (next..=3).contains(&id) {
                        THREE
                    } else {
                        FIVE
                    },
                )
            }));
            assert!(survey(&running, |_, _| {}).explain_stop(next).is_ok());
        }
    }

    #[test]
    fn an_unqueried_voter_counts_only_if_it_has_the_leaders_membership() {
        for has_reconfig in [false, true] {
            let verdict = survey(&[(3, THREE)], |_, own| {
                own.learners = [1, 2].into();
                own.settings
                    .insert("reconfigEnabled".to_owned(), has_reconfig.to_string());
            })
            .evaluate();
            let expected = match has_reconfig {
                true => "Healthy: 3 of 3 voters up. Any one member can stop.",
                false => "Degraded: 3 of 3 voters up. Failure tolerance is unconfirmed.",
            };
            assert_eq!(verdict.summary, expected);
            assert_eq!(verdict.members[0].may_stop, has_reconfig);
        }
    }

    #[test]
    fn a_follower_counts_only_if_the_leader_has_it_in_sync_and_trusts_it() {
        let all = [(1, THREE), (2, THREE), (3, THREE)];
        let dropped = survey(&all, |_, own| own.learners.retain(|id| *id != 2));
        assert_eq!(dropped.evaluate().members[0].reason, UNCONFIRMED);
        let distrusted = survey(&all, |id, own| {
            own.distrusted
                .extend((id == 3).then(|| (2, "unknown CA".to_owned())))
        });
        assert_eq!(distrusted.explain_stop(1).unwrap_err(), DISTRUST);
        assert!(dropped.explain_stop(2).is_ok() && distrusted.explain_stop(2).is_ok());
    }

    #[test]
    fn a_member_that_is_looking_is_not_taken_for_an_idle_leader() {
        let survey = survey(&[(1, THREE), (2, THREE), (3, THREE)], |id, own| {
            if id == 3 {
                own.state = "looking".to_owned();
            }
        });
        assert_eq!(roles(&survey), "follower, follower, WAITING");
        assert!(
            survey
                .explain_stop(1)
                .unwrap_err()
                .ends_with("3 (zk3:2181: is running, but has no leader)")
        );
    }

    #[test]
    fn servers_outside_the_membership_are_listed_and_may_stop() {
        let survey = survey(
            &[(1, THREE), (2, THREE), (3, THREE), (4, THREE)],
            |_, own| {
                own.learners.insert(5);
                own.removed.insert(4);
            },
        );
        assert_eq!(
            roles(&survey),
            "follower, follower, leader, REMOVED, UNLISTED"
        );
        let verdict = survey.evaluate();
        assert_eq!(
            (verdict.state, verdict.notes().count()),
            (HealthState::Healthy, 2)
        );
        assert_eq!(verdict.members[3].reason, NOT_A_MEMBER);
    }
}
