//! Collects the membership, the state of each member and the pending invitations.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use serde::Serialize;
use zooid_config::{Member, Membership, Role};
use zooid_health::{Presence, ProbeFailure};
use zooid_runtime::control::membership::{GetMembership, MembershipState};

use super::plan::{Change, Facts};
use crate::administrator::{self, Administrator, CallError};

/// The members and the invited servers of an ensemble.
pub struct Roster {
    pub(super) facts: Facts,
    /// The members that accept control requests, by server ID.
    pub(super) contacts: BTreeMap<i64, (administrator::MemberEndpoint, MembershipState)>,
    /// Why the other members do not.
    pub(super) failures: Vec<(administrator::MemberEndpoint, CallError)>,
    states: BTreeMap<i64, &'static str>,
    /// The members' client addresses, each with whether the member serves there.
    pub addresses: Vec<(String, bool)>,
}

/// One row of `zooid member list`.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct ListedMember {
    /// The server ID.
    pub id: i64,
    /// `leader`, `voter` or `observer`.
    pub role: &'static str,
    /// `up`, `waiting`, `down`, `unknown`, `degraded`, `invited` or `joining`.
    pub state: &'static str,
    /// The value of its `server.N` line.
    pub address: String,
}

impl Roster {
    /// Queries all members. It needs no quorum.
    ///
    /// # Errors
    /// The server is standalone, or no member reports the membership.
    pub async fn read(admin: &Administrator) -> anyhow::Result<Roster> {
        let survey = admin.prober().await?.survey().await;
        let (integrity, verdict) = (survey.integrity(), survey.evaluate());
        ensure!(
            !survey.is_standalone(),
            "this server is standalone, so it has no members. To make it a one-member ensemble that keeps its data, \
             write 1 to myid in its dataDir, add these lines to its zoo.cfg, and restart it:\n  \
             server.1=HOST:2888:3888\n  initLimit=10\n  syncLimit=5\n  standaloneEnabled=false\n  reconfigEnabled=true"
        );
        let (mut facts, mut states) = (Facts::default(), BTreeMap::new());
        let located = survey
            .members()
            .map(|it| (it.id, Some(it.address.as_str())));
        let all = located.chain(survey.unknown().iter().map(|&id| (Some(id), None)));
        facts.running = survey.reports().filter_map(|(one, _)| one.id).collect();
        let reports = survey.reports();
        facts.backups = reports
            .filter_map(|(one, own)| one.id.zip(own.backup.as_ref().cloned()))
            .collect();
        let is_silent = |id| {
            survey.members().any(|one| {
                one.id == id
                    && matches!(
                        one.report,
                        Err(ProbeFailure::Refused(_) | ProbeFailure::Unreachable(_))
                    )
            })
        };
        for ((id, address), member) in all.zip(&verdict.members) {
            // In a split brain, the largest group comes first.
            let mut separate = integrity.groups.iter().skip(1).flatten();
            let is_separate = separate.any(|it| Some(it.as_str()) == address);
            let state = match member.presence {
                _ if is_separate || integrity.fault_of(id, address).is_some() => "degraded",
                Presence::Up => {
                    // A change needs an answer from each member that it relies on.
                    facts.live.extend(id.filter(|_| !is_silent(id)));
                    "up"
                }
                Presence::Down if id.is_some_and(|id| facts.running.contains(&id)) => "waiting",
                Presence::Down => "down",
                _ => "unknown",
            };
            states.extend(id.map(|id| (id, state)));
        }
        facts.removed = survey
            .reports()
            .flat_map(|(_, own)| own.removed.clone())
            .collect();
        facts.leader = survey.leader().and_then(|(member, _)| member.id);

        let (mut contacts, mut failures) = (BTreeMap::new(), Vec::new());
        for (member, reply) in admin.call_all(&GetMembership::default()).await? {
            match reply {
                Ok(state) => drop(contacts.insert(state.id, (member, state))),
                Err(error) => failures.push((member, error)),
            }
        }
        let reported = contacts
            .values()
            .filter_map(|(_, it)| Membership::parse(&it.membership, true).ok());
        facts.membership = (reported.chain(survey.membership().cloned()))
            .max_by_key(|it| it.version)
            .with_context(|| format!("no member reports the membership. {}", verdict.summary))?;
        let members = &facts.membership.members;
        contacts.retain(|id, _| members.contains_key(id));
        for (_, state) in contacts.values() {
            facts.standalone_enabled |= state.standalone_enabled;
            facts.highest_id = facts.highest_id.max(state.highest_id);
            facts.learners.extend(&state.learners);
            for (&id, line) in state
                .invited
                .iter()
                .filter(|it| !members.contains_key(it.0))
            {
                facts
                    .invited
                    .extend(Member::parse(id, line, true).map(|it| (id, it)));
            }
        }
        Ok(Roster {
            facts,
            contacts,
            failures,
            states,
            addresses: crate::addresses::locate::current_addresses(&survey),
        })
    }

    /// Returns the members, followed by the invited servers.
    pub fn list(&self) -> Vec<ListedMember> {
        let facts = &self.facts;
        let all = facts.membership.members.iter().chain(&facts.invited);
        let rows = all.map(|(&id, member)| ListedMember {
            id,
            role: match member.role {
                _ if facts.leader == Some(id) => "leader",
                Role::Participant => "voter",
                Role::Observer => "observer",
            },
            state: match facts.invited.contains_key(&id) {
                true if facts.learners.contains(&id) => "joining",
                true => "invited",
                false => self.states.get(&id).unwrap_or(&"unknown"),
            },
            address: member.to_string(),
        });
        rows.collect()
    }

    /// Explains why the change needs no step, if it needs none.
    pub fn already_done(&self, change: &Change) -> Option<String> {
        self.facts.already_done(change)
    }

    /// Explains why members do not accept control requests.
    pub(super) fn describe_failures(&self) -> String {
        let failures = self.failures.iter();
        Vec::from_iter(failures.map(|(member, error)| format!("{member}: {error}"))).join("; ")
    }
}
