//! Decides whether a membership change is safe, and what it consists of, without any I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::{Context as _, Error, bail, ensure};
use zooid_config::{Member, Membership, Role};
use zooid_health::BackupReport;
use zooid_proto::address;
use zooid_runtime::startup::admission::{Admission, remove_member};
use zooid_zab::is_quorum;

/// A session ID has one byte for the server ID, and TTL nodes reserve 255.
const MAX_SERVER_ID: i64 = 254;

/// A requested change. An address is a host, or the value of a `server.N` line.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Adds a member.
    #[non_exhaustive]
    Add {
        /// Its address.
        address: String,
        /// Its server ID. The default is one that no member has had.
        id: Option<i64>,
        /// Whether it does not vote.
        observer: bool,
        /// Its group in a hierarchical quorum.
        group: Option<i64>,
    },
    /// Removes the member with this ID, or withdraws its invitation.
    #[non_exhaustive]
    Remove(i64),
    /// Replaces a member with a new one at this address.
    #[non_exhaustive]
    ReplaceHost(i64, String),
    /// Restarts a member on an empty disk.
    #[non_exhaustive]
    ReplaceDisk(i64),
    /// Gives a member this address. It keeps its ID and its data.
    #[non_exhaustive]
    ChangeAddress(i64, String),
}

impl Change {
    /// Returns a [`Change::Add`].
    pub fn add(address: String, id: Option<i64>, observer: bool, group: Option<i64>) -> Change {
        Change::Add {
            address,
            id,
            observer,
            group,
        }
    }

    /// Returns a [`Change::Remove`].
    pub fn remove(id: i64) -> Change {
        Change::Remove(id)
    }

    /// Replaces a member's disk, or its host. With `keep_data`, only the address changes.
    pub fn replace(id: i64, address: Option<String>, keep_data: bool) -> Change {
        match address {
            None => Change::ReplaceDisk(id),
            Some(address) if keep_data => Change::ChangeAddress(id, address),
            Some(address) => Change::ReplaceHost(id, address),
        }
    }
}

/// What is known about the ensemble.
#[derive(Debug, Default)]
pub(super) struct Facts {
    pub(super) membership: Membership,
    /// The members that are up, with intact data.
    pub(super) live: BTreeSet<i64>,
    /// The servers that report their own state, whatever it is.
    pub(super) running: BTreeSet<i64>,
    pub(super) leader: Option<i64>,
    pub(super) invited: BTreeMap<i64, Member>,
    /// The servers that replicate, including removed ones that still run.
    pub(super) learners: BTreeSet<i64>,
    /// The servers whose removal a running member has seen.
    pub(super) removed: BTreeSet<i64>,
    /// The highest ID in the current and the former memberships.
    pub(super) highest_id: Option<i64>,
    pub(super) standalone_enabled: bool,
    /// The reports of the members that have a backup location.
    pub(super) backups: BTreeMap<i64, BackupReport>,
}

/// The steps of a safe change.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) action: Action,
    /// The member that the action applies to, as it will be listed.
    pub(super) member: Member,
    pub(super) after: Membership,
    /// One sentence each: the change, then its consequences.
    pub(super) description: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Invite the server, which requests the reconfiguration itself.
    Admit(Admission),
    /// Invite a member back under its own ID. It recovers like any member that has lost its data.
    Reinstall,
    /// Reconfigure, and then invite the member.
    Move,
    Remove,
    Withdraw,
}

impl Facts {
    /// Checks a change. `resolve` returns the IP addresses of a host, if it has any.
    pub(super) fn plan(
        &self,
        change: &Change,
        resolve: impl Fn(&str) -> Vec<IpAddr>,
    ) -> anyhow::Result<Plan> {
        let mut plan = self.steps(change)?;
        if plan.action == Action::Withdraw {
            return Ok(plan);
        }
        if matches!(plan.action, Action::Admit(_) | Action::Move) {
            self.check_addresses(&plan.member, &resolve)?;
            let hosts = plan.member.addresses.iter().map(|it| &it.host);
            let unknown = hosts.filter(|host| resolve(host).is_empty());
            plan.description.extend(unknown.map(|host| {
                format!("{host} does not resolve here: make sure that it does on every member.")
            }));
        }
        let tolerance = self.check_quorum(&plan)?;
        plan.description.push(tolerance);
        // At its old address it could win an election, although no member can connect to it.
        let id = plan.member.id;
        ensure!(
            plan.action != Action::Move || !self.live.contains(&id) && !self.running.contains(&id),
            "server.{id} is running: stop it, and then change its address"
        );
        if let Some(leader) = self.leader
            && plan.after.members.get(&leader) != self.membership.members.get(&leader)
        {
            plan.description.push(format!(
                "server.{leader} is the leader, so another voter takes over."
            ));
        }
        if let Change::Remove(id) | Change::ReplaceHost(id, _) | Change::ReplaceDisk(id) = change {
            let stays = plan.after.members.contains_key(id);
            plan.description.extend(self.backup_consequence(*id, stays));
        }
        Ok(plan)
    }

    /// Describes what happens to the backup without the data of member `id`.
    fn backup_consequence(&self, id: i64, stays: bool) -> Option<String> {
        let mut others = self
            .backups
            .iter()
            .filter(|(other, _)| **other != id && self.membership.members.contains_key(other));
        if !self.backups.is_empty() && !others.any(|(_, it)| it.has_log) {
            return Some(format!(
                "Warning: no other member is known to be able to continue the backup. Keep the data of \
                 server.{id} until `zooid status` shows a current backup without a gap; `zooid backup --data-dir` fills one."
            ));
        }
        (self.backups.get(&id)?.is_named && !stays).then(|| {
            format!("backup.member names server.{id}, so another member takes over the backup.")
        })
    }

    /// Describes the result of a change that an earlier command has finished. An ID that never existed is a mistake.
    pub(super) fn already_done(&self, change: &Change) -> Option<String> {
        let members = &self.membership.members;
        let (newest, _) = members.last_key_value()?;
        if self.membership.version == 0 || !is_quorum(&self.membership, &self.live) {
            return None;
        }
        // Members forget a removal when they restart, but IDs are assigned in ascending order.
        let is_absent = |id: &i64| !members.contains_key(id) && !self.invited.contains_key(id);
        let has_left =
            |id: &i64| is_absent(id) && (self.removed.contains(id) || (1..*newest).contains(id));
        let live_at = |address: &str| {
            members.values().find(|it| {
                self.live.contains(&it.id) && at_address(it, address).is_ok_and(|new| new == **it)
            })
        };
        let member = match change {
            Change::Remove(id) if is_absent(id) => {
                return Some(format!("server.{id} is not a member"));
            }
            Change::ReplaceHost(id, address) if has_left(id) => live_at(address)?,
            Change::ChangeAddress(id, address) => live_at(address).filter(|it| it.id == *id)?,
            Change::Add {
                address,
                id,
                observer,
                group,
            } => live_at(address).filter(|it| {
                id.is_none_or(|id| id == it.id)
                    && *observer == (it.role == Role::Observer)
                    && group.is_none_or(|group| {
                        self.membership
                            .groups
                            .get(&group)
                            .is_some_and(|ids| ids.contains(&it.id))
                    })
            })?,
            _ => return None,
        };
        Some(format!("server.{}={member} is already a member", member.id))
    }

    fn steps(&self, change: &Change) -> anyhow::Result<Plan> {
        let mut after = self.membership.clone();
        let (action, member, summary) = match change {
            Change::Add {
                address,
                id,
                observer,
                group,
            } => {
                let like = self.membership.members.values().next();
                let role = if *observer {
                    Role::Observer
                } else {
                    Role::Participant
                };
                let like = Member {
                    role,
                    ..like.context("the membership is empty")?.clone()
                };
                let member = at_address(&like, address)?;
                self.refuse_change_of_role(&member)?;
                let member = self.with_unused_id(member, *id)?;
                let summary = format!("Add server.{}={member}", member.id);
                (
                    Action::Admit(Admission::new(&member, *group, None)),
                    member,
                    summary,
                )
            }
            Change::ReplaceHost(id, address) => {
                let old = self.member(*id)?;
                let member = at_address(old, address)?;
                if member.has_addresses_of(old) {
                    return self.steps(&Change::ReplaceDisk(*id));
                }
                let member = self.with_unused_id(member, None)?;
                let group = after.groups.iter().find(|(_, ids)| ids.contains(id));
                let admission = Admission::new(&member, group.map(|it| *it.0), Some(*id));
                let summary = format!("Replace server.{id} with server.{}={member}", member.id);
                (Action::Admit(admission), member, summary)
            }
            Change::ReplaceDisk(id) => {
                let summary = format!("Resynchronise server.{id} from the other members");
                (Action::Reinstall, self.member(*id)?.clone(), summary)
            }
            Change::ChangeAddress(id, address) => {
                let member = at_address(self.member(*id)?, address)?;
                after.members.insert(*id, member.clone());
                let summary = format!("Move server.{id} to {member}");
                (Action::Move, member, summary)
            }
            Change::Remove(id) if self.invited.contains_key(id) => {
                let summary = format!("Withdraw the invitation of server.{id}");
                (Action::Withdraw, self.invited[id].clone(), summary)
            }
            Change::Remove(id) => {
                let member = self.member(*id)?;
                remove_member(&mut after, *id);
                (
                    Action::Remove,
                    member.clone(),
                    format!("Remove server.{id}={member}"),
                )
            }
        };
        if let Action::Admit(admission) = &action {
            after = admission.apply(&after).map_err(Error::msg)?;
        }
        Ok(Plan {
            action,
            member,
            after,
            description: vec![summary],
        })
    }

    fn member(&self, id: i64) -> anyhow::Result<&Member> {
        let members = &self.membership.members;
        members.get(&id).with_context(|| {
            format!(
                "server.{id} is not a member: the members are {}",
                names(members.keys())
            )
        })
    }

    /// Adding an observer as a voter, or the reverse, is meant as a change of its role.
    fn refuse_change_of_role(&self, wanted: &Member) -> anyhow::Result<()> {
        let mut members = self.membership.members.values();
        let Some(old) = members.find(|it| it.has_addresses_of(wanted) && it.role != wanted.role)
        else {
            return Ok(());
        };
        let (id, role) = (old.id, wanted.role);
        let new = Member {
            role,
            ..old.clone()
        };
        anyhow::bail!(
            "server.{id}={old} is already a member. To change its role, check that `zooid status` is healthy, \
             and run `zooid cli reconfig -add 'server.{id}={new}'`"
        )
    }

    /// Assigns the server ID. A repeated command gets the ID of its earlier invitation.
    fn with_unused_id(&self, member: Member, wanted: Option<i64>) -> anyhow::Result<Member> {
        let earlier = self
            .invited
            .values()
            .find(|it| it.has_addresses_of(&member));
        let earlier = earlier.map(|it| it.id);
        let mut used = self.learners.clone();
        used.extend(self.membership.members.keys().chain(self.invited.keys()));
        // A former holder of an ID in use is refused, so it never learns that it was replaced.
        let highest = used
            .iter()
            .chain(&self.removed)
            .chain(&self.highest_id)
            .max();
        let next = highest.map_or(1, |last| last.saturating_add(1));
        let id = wanted.or(earlier).unwrap_or(next);
        ensure!(
            Some(id) == earlier || !used.contains(&id),
            "the server ID {id} is in use: omit --id, or run `zooid member replace {id}`"
        );
        ensure!(
            (1..=MAX_SERVER_ID).contains(&id),
            "the server ID {id} is not between 1 and {MAX_SERVER_ID}: choose one with `zooid member add --id`"
        );
        Ok(Member { id, ..member })
    }

    fn check_addresses(
        &self,
        member: &Member,
        resolve: &impl Fn(&str) -> Vec<IpAddr>,
    ) -> anyhow::Result<()> {
        let is_same_host = |a: &str, b: &str| {
            a.eq_ignore_ascii_case(b) || resolve(a).iter().any(|ip| resolve(b).contains(ip))
        };
        let all = self
            .membership
            .members
            .values()
            .chain(self.invited.values());
        for other in all.filter(|other| other.id != member.id) {
            for (host, port) in listeners(member) {
                let mut taken = listeners(other).into_iter();
                ensure!(
                    !taken.any(|it| it.1 == port && is_same_host(&it.0, &host)),
                    "{} is already used by server.{}={other}: choose another host or other ports",
                    address::join(&host, port),
                    other.id
                );
            }
        }
        Ok(())
    }

    /// Requires a live quorum before and after the change, and describes the remaining tolerance.
    fn check_quorum(&self, plan: &Plan) -> anyhow::Result<String> {
        let (id, after) = (plan.member.id, &plan.after);
        let absent = &voters(&self.membership) - &self.live;
        ensure!(
            is_quorum(&self.membership, &self.live),
            "the ensemble has no quorum (not serving: {}), and an absent member may have the only copy of a write: \
             if `zooid status` confirms this, start the absent members, or accept that loss with `zooid recover`",
            names(&absent)
        );
        let voters = voters(after);
        ensure!(
            voters.iter().any(|&id| after.weight(id) > 0),
            "server.{id} is the last voter: add another one first"
        );
        ensure!(
            voters.len() > 1 || !self.standalone_enabled,
            "a single voter needs standaloneEnabled=false: set it on all members, and restart them one at a time"
        );
        let mut live = &self.live & &voters;
        live.extend(voters.get(&id));
        let without = |id: i64| &live - &BTreeSet::from([id]);
        let meanwhile = match plan.action {
            Action::Admit(_) => live.clone(),
            _ => without(id),
        };
        if !is_quorum(after, &meanwhile) {
            let advice = match &voters - &live {
                down if down.is_empty() => "add another voter first".to_owned(),
                down => format!("start or remove {} first", names(&down)),
            };
            bail!(
                "the ensemble would lose its quorum, with {} of {} voters up: {advice}",
                meanwhile.len(),
                voters.len()
            );
        }
        let warning = match live.iter().all(|&id| is_quorum(after, &without(id))) {
            true => "",
            false => " One more failure loses quorum.",
        };
        Ok(format!(
            "Afterwards, {} of {} voters are up.{warning}",
            live.len(),
            voters.len()
        ))
    }
}

/// Returns `like` at another address. It keeps the role and the ports that `text` omits.
fn at_address(like: &Member, text: &str) -> anyhow::Result<Member> {
    let host = address::without_brackets(text);
    let mut line = text.to_owned();
    if address::ip(host).is_some() || !text.contains([':', ';']) {
        let ports = &like.addresses[0];
        line = format!(
            "{}:{}",
            address::join(host, ports.quorum_port),
            ports.election_port
        );
    }
    if !line.contains(';') && like.client.is_some() {
        let port = |it: zooid_config::ClientAddress| format!(";{}", it.port);
        line += &like.plaintext_client().map_or(";".to_owned(), port);
        line.extend(like.secure_client().map(port));
    }
    let invalid = || {
        format!(
            "{text:?} is not an address: expected HOST, or HOST:QUORUM_PORT:ELECTION_PORT;CLIENT_PORT"
        )
    };
    let mut member = Member::parse(like.id, &line, true)
        .ok()
        .with_context(invalid)?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:;|[]%".contains(c);
    let has_wildcard = member
        .addresses
        .iter()
        .any(|it| address::is_wildcard(&it.host));
    ensure!(
        !text.is_empty() && text.chars().all(is_plain) && !has_wildcard,
        invalid()
    );
    let mut sockets = listeners(&member);
    sockets.sort();
    ensure!(
        sockets.iter().all(|it| it.1 != 0) && sockets.windows(2).all(|it| it[0] != it[1]),
        "{text}: the quorum, election and client ports must differ, and cannot be 0"
    );
    if like.role == Role::Observer && !text.contains(":participant") {
        member.role = Role::Observer;
    }
    Ok(member)
}

/// Returns the hosts and ports that a member binds.
fn listeners(member: &Member) -> Vec<(String, u16)> {
    let mut all = Vec::new();
    for peer in &member.addresses {
        all.extend([peer.quorum_port, peer.election_port].map(|port| (peer.host.clone(), port)));
    }
    for client in member
        .plaintext_client()
        .into_iter()
        .chain(member.secure_client())
    {
        all.push(match address::is_wildcard(&client.host) {
            true => (member.addresses[0].host.clone(), client.port),
            false => (client.host, client.port),
        });
    }
    all
}

fn voters(membership: &Membership) -> BTreeSet<i64> {
    let all = membership.members.values();
    all.filter(|it| it.role == Role::Participant)
        .map(|it| it.id)
        .collect()
}

pub(super) fn names<'a>(ids: impl IntoIterator<Item = &'a i64>) -> String {
    Vec::from_iter(ids.into_iter().map(|id| format!("server.{id}"))).join(", ")
}

#[cfg(test)]
mod tests {
    use super::Change::*;
    use super::*;

    const GROUPS: &str = "group.1=1:2\ngroup.2=3\nweight.2=5";

    /// Voters 1 to `count`, led by the first.
    fn facts(count: i64, more: &str, live: &[i64]) -> Facts {
        let lines = String::from_iter((1..=count).map(|n| format!("server.{n}=zk{n}:1:2;3\n")));
        Facts {
            membership: Membership::parse(&(lines + more), true).unwrap(),
            live: live.iter().copied().collect(),
            leader: Some(1),
            ..Facts::default()
        }
    }

    fn add(address: &str, id: Option<i64>, group: Option<i64>) -> Change {
        Add {
            address: address.to_owned(),
            id,
            observer: false,
            group,
        }
    }

    fn resolve(host: &str) -> Vec<IpAddr> {
        Vec::from_iter(host.replace("zk", "10.0.0.").parse())
    }

    #[track_caller]
    fn allows(facts: &Facts, change: Change, text: &str) -> Plan {
        let plan = facts.plan(&change, resolve).unwrap();
        assert!(plan.description.join(" ").contains(text), "{plan:?}");
        // Every member must be able to parse the result.
        Membership::parse(&plan.after.to_string(), true).unwrap();
        plan
    }

    #[track_caller]
    fn refuses(facts: &Facts, change: Change, text: &str) {
        let error = facts.plan(&change, resolve).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }

    #[test]
    fn addresses_are_completed_and_checked() {
        let healthy = facts(3, "", &[1, 2, 3]);
        for (address, text) in [
            ("zk4", "server.4=zk4:1:2:participant;0.0.0.0:3"),
            ("::4", "server.4=[0:0:0:0:0:0:0:4]:1:2"),
            ("zk2:4:5;6", "4 of 4 voters"),
            ("zk4:1:2:observer", "3 of 3 voters"),
            ("typo", "typo does not resolve"),
        ] {
            allows(&healthy, add(address, None, None), text);
        }
        for address in ["zk2", "ZK2", "10.0.0.2", "zk2:4:5", "zk2:2:7;8"] {
            refuses(&healthy, add(address, None, None), "used by server.2");
            refuses(
                &healthy,
                ChangeAddress(3, address.into()),
                "used by server.2",
            );
        }
        for address in [
            "",
            "zk4:2181",
            "zk4,zk5",
            "a b",
            "0.0.0.0",
            "server.4=zk4:1:2",
        ] {
            refuses(&healthy, add(address, None, None), "is not an address");
        }
        refuses(&healthy, add("zk4:3:4", None, None), "must differ");
        let tls = facts(0, "server.1=zk1:1:2;;4", &[1]);
        allows(&tls, add("zk2", None, None), "participant;;0.0.0.0:4");
    }

    #[test]
    fn server_ids_are_known_or_unused() {
        let mut facts = facts(3, "", &[1, 2, 3]);
        for change in [
            Remove(9),
            ReplaceDisk(9),
            ReplaceHost(9, "zk4".into()),
            ChangeAddress(9, "zk4".into()),
        ] {
            refuses(&facts, change, "server.9 is not a member");
        }
        facts
            .invited
            .insert(4, Member::parse(4, "zk4:1:2;3", false).unwrap());
        facts.learners.insert(5);
        allows(&facts, add("zk4", None, None), "server.4=");
        allows(&facts, add("zk7", None, None), "server.6=");
        allows(&facts, Remove(4), "Withdraw");
        for id in [2, 4, 5] {
            refuses(&facts, add("zk7", Some(id), None), "is in use");
        }
        refuses(&facts, add("zk7", Some(255), None), "between 1 and 254");
        refuses(&facts, add("zk4", Some(8), None), "used by server.4");
    }

    #[test]
    fn a_live_quorum_remains() {
        let degraded = facts(3, "server.4=zk4:1:2:observer", &[1, 2, 4]);
        for change in [
            Remove(2),
            ReplaceDisk(2),
            ReplaceHost(2, "zk2".into()),
            ChangeAddress(2, "zk9".into()),
        ] {
            refuses(&degraded, change, "start or remove server.3 first");
        }
        allows(
            &degraded,
            Remove(3),
            "2 of 2 voters are up. One more failure",
        );
        allows(&degraded, Remove(4), "2 of 3");
        allows(&degraded, ChangeAddress(3, "zk9".into()), "Move");
        refuses(
            &facts(3, "", &[1, 2, 3]),
            ChangeAddress(3, "zk9".into()),
            "stop it",
        );
        allows(&degraded, ReplaceDisk(3), "3 of 3");
        allows(&degraded, ReplaceHost(2, "zk9".into()), "2 of 3");
        allows(&degraded, ReplaceHost(4, "zk9".into()), "zk9:1:2:observer");
        allows(&degraded, add("zk9", None, None), "3 of 4");
        refuses(&facts(3, "", &[1]), ReplaceDisk(2), "only copy of a write");
        allows(
            &facts(3, "", &[1, 2, 3]),
            Remove(1),
            "another voter takes over",
        );
    }

    #[test]
    fn the_last_voter_stays() {
        refuses(
            &facts(1, "server.2=zk2:1:2:observer", &[1, 2]),
            Remove(1),
            "last voter",
        );
        refuses(&facts(1, "", &[1]), ReplaceDisk(1), "add another voter");
        let mut two = facts(2, "", &[1, 2]);
        allows(&two, Remove(2), "1 of 1");
        two.standalone_enabled = true;
        refuses(&two, Remove(2), "standaloneEnabled=false");
    }

    #[test]
    fn groups_and_weights_count() {
        let grouped = facts(3, GROUPS, &[2, 3]);
        for group in [None, Some(7)] {
            refuses(
                &grouped,
                add("zk4", None, group),
                "--group with one of 1, 2",
            );
        }
        refuses(
            &facts(1, "", &[1]),
            add("zk4", None, Some(1)),
            "hierarchical",
        );
        assert_eq!(
            allows(&grouped, add("zk4", None, Some(2)), "").after.groups[&2],
            [3, 4]
        );
        refuses(&grouped, Remove(2), "lose its quorum");
        allows(&grouped, Remove(3), "1 of 2");
        let after = allows(&grouped, ReplaceHost(2, "zk4".into()), "").after;
        assert_eq!((after.weight(4), &after.groups[&1][..]), (5, &[1, 4][..]));
    }

    #[test]
    fn a_stored_admission_applies_to_a_later_membership() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zooid.admission");
        let sample = r#"{"format":1,"id":5,"line":"zk9:1:2;3","group":null,"replaces":2}"#;
        std::fs::write(&file, sample).unwrap();
        let admission = Admission::read(dir.path()).unwrap().unwrap();
        let after = admission.apply(&facts(4, "", &[]).membership).unwrap();
        assert_eq!(voters(&after), [1, 3, 4, 5].into());
        assert!(admission.apply(&facts(5, "", &[]).membership).is_err());
        std::fs::write(&file, sample.replace(":1,", ":2,")).unwrap();
        assert!(Admission::read(dir.path()).is_err());
    }
}
