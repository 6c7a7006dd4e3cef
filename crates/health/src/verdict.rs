//! Combines all checks into the state of an ensemble and decides which members can stop.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;
use zooid_model::api::integrity::Integrity;

use crate::checks::backup::backup_health;
use crate::checks::{
    agreement, consistency, impairments, integrity, resources, successors, whitelist,
};
use crate::ensemble::MemberSample;
use crate::finding::{Finding, Level, merge};
use crate::quorum::{Presence, QuorumStatus};
use crate::reports::observation::Observation;
use crate::reports::report::{ProbeFailure, ServerImplementation};
use crate::survey::Survey;

/// A healthy follower can have fewer proposals in flight.
const MAX_LAG: i64 = 1000;

const ASK_FOR_MEMBERS: &str =
    "pass the addresses of all members, their zoo.cfg (-c), or credentials that can open a session";

const ALREADY_DOWN: &str = "it is already down";
const NO_ROOM: &str = "too few of the other voters have room for more data";

pub(crate) const NOT_A_MEMBER: &str = "it is not a member, so it has no vote";

/// The state of an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum HealthState {
    /// It serves requests, and there are no warnings.
    #[serde(rename = "healthy")]
    Healthy,
    /// It serves requests, but there are warnings.
    #[serde(rename = "warning")]
    Degraded,
    /// It has no quorum, or no server could be queried.
    #[serde(rename = "down")]
    Unavailable,
}

impl fmt::Display for HealthState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            HealthState::Healthy => "Healthy",
            HealthState::Degraded => "Degraded",
            HealthState::Unavailable => "Unavailable",
        })
    }
}

/// The verdict on one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberVerdict {
    /// Whether the member takes part in the ensemble.
    pub presence: Presence,
    /// Whether the ensemble keeps serving if the member stops now.
    pub may_stop: bool,
    /// The reason for `may_stop`.
    pub reason: &'static str,
}

/// The health of an ensemble.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// The overall state.
    pub state: HealthState,
    /// Whether the ensemble tolerates the loss of any one member.
    pub survives_one_loss: bool,
    /// The quorum in one line.
    pub quorum: String,
    /// The state and the quorum in one line.
    pub summary: String,
    /// One entry for each member with a known client address, followed by one for each of the others.
    pub members: Vec<MemberVerdict>,
    /// Warnings and notes, the most severe first.
    pub findings: Vec<Finding>,
}

impl Verdict {
    /// Returns the findings that make the ensemble degraded.
    pub fn warnings(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|one| one.level.is_warning())
    }

    /// Returns the informational findings.
    pub fn notes(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|one| !one.level.is_warning())
    }
}

impl Survey {
    /// Evaluates the health of the ensemble.
    pub fn evaluate(&self) -> Verdict {
        let integrity = self.integrity();
        let quorum = QuorumStatus::of(self, &integrity);
        let located = self.members.iter().zip(&quorum.ids);
        let located = located.map(|(member, id)| evaluate_member(self, &quorum, *id, Some(member)));
        let unlocated =
            (self.unknown.iter()).map(|id| evaluate_member(self, &quorum, Some(*id), None));
        let members: Vec<MemberVerdict> = located.chain(unlocated).collect();
        let survives_one_loss = quorum.is_available && members.iter().all(|one| one.may_stop);

        let mut findings = consistency::faults(self, &integrity, &quorum);
        findings.extend(absent_members(self, &integrity, &quorum, &members));
        if !quorum.is_split {
            findings.extend(agreement::memberships(self));
            findings.extend(replication(self, &quorum, &members));
            findings.extend(agreement::outsiders(self));
            findings.extend(crate::checks::access::findings(self));
            findings.extend(agreement::settings(self, Level::Note));
        }
        findings.extend(self.strays.iter().map(|address| {
            Finding::new(
                Level::Note,
                address,
                "does not answer, and is not the address of a member",
                "correct it, or remove it from the command or the context",
            )
        }));
        for check in resources::CHECKS {
            findings.extend(resources::run(self, check));
        }
        findings.extend(backup_health(self).iter().flat_map(|it| it.findings()));
        findings.extend(whitelist::missing_metrics(self));
        findings.extend(agreement::outdated_members(self));
        findings.extend(crate::checks::limits::findings(self));
        findings.extend(crate::checks::limits::write_fences(self));
        if findings.iter().all(|one| !one.level.is_warning()) {
            findings.extend(indispensable_voter(self, &quorum, &members));
        }
        let findings = merge(findings);

        let state = match findings.iter().any(|one| one.level.is_warning()) {
            _ if !quorum.is_available || quorum.is_stalled() => HealthState::Unavailable,
            true => HealthState::Degraded,
            false => HealthState::Healthy,
        };
        let description = describe_quorum(self, &integrity, &quorum, &members);
        Verdict {
            state,
            survives_one_loss,
            summary: match is_unobserved(self) {
                true => format!("Unknown: {description}"),
                false => format!("{state}: {description}"),
            },
            quorum: description,
            members,
            findings,
        }
    }
}

fn evaluate_member(
    survey: &Survey,
    quorum: &QuorumStatus,
    id: Option<i64>,
    member: Option<&Observation>,
) -> MemberVerdict {
    let report = member.and_then(|member| member.report.as_ref().ok());
    let presence = match (id, member) {
        (Some(id), _) => quorum.presence(id),
        _ if report.is_some() => Presence::Up,
        (_, Some(member)) if !member.is_unknown() => Presence::Down,
        _ => Presence::Unknown,
    };
    let is_observer = id.is_some_and(|id| quorum.is_observer(id))
        || member.is_some_and(|member| survey.is_observer(member));
    let is_running = member.is_some_and(Observation::is_running) || survey.is_heard_waiting(id);
    let is_down = presence == Presence::Down && !is_running;
    // A member that merely does not answer may run, and be needed in the next election.
    let is_refused = member.is_some_and(|one| matches!(one.report, Err(ProbeFailure::Refused(_))));
    let (may_stop, reason) = if !quorum.is_available {
        (false, "no member is known to be serving")
    } else if quorum.is_split {
        (false, "the servers belong to different ensembles")
    } else if survey.is_standalone() {
        (false, "it is the only server")
    } else if survey.named_leaders().len() > 1 {
        (false, "the members follow different leaders")
    } else if is_observer && !id.is_some_and(|id| successors::has_vote(survey, id)) {
        (true, "an observer has no vote")
    } else if id
        .is_some_and(|id| survey.outsiders().contains_key(&id) && !successors::has_vote(survey, id))
    {
        (true, NOT_A_MEMBER)
    } else if id.is_none() && presence != Presence::Down {
        (
            false,
            "its server ID is unknown, so it may be needed for the quorum",
        )
    } else if !quorum.holds_without(id) {
        match quorum.is_incomplete() {
            true => (false, "the state of the other voters is unknown"),
            false => (false, "the other voters do not form a quorum"),
        }
    } else if !quorum.remains_without(id, &quorum.stalled) {
        (false, "too few of the other voters acknowledge writes")
    } else if !quorum.remains_without(id, &(&quorum.full | &quorum.stalled)) {
        (false, NO_ROOM)
    } else if is_down && is_refused && leader_does_without(survey, id) {
        (true, ALREADY_DOWN)
    } else if !quorum.is_intact_without(id) {
        (false, "too few of the other voters have intact data")
    } else if !quorum.admits_clients_without(id) {
        (false, "too few of the other voters admit clients")
    } else if let Some(obstacle) = id.and_then(|id| successors::obstacle(survey, quorum, id)) {
        (false, obstacle)
    } else if is_down {
        (true, ALREADY_DOWN)
    } else if member
        .and_then(|one| one.own.as_ref())
        .is_some_and(|own| own.has_rejected_certificate)
    {
        (
            true,
            "the other voters keep the quorum, but its TLS files may keep it from rejoining",
        )
    } else if report.is_some_and(|report| report.is_leader()) {
        (
            true,
            "the other voters elect a new leader; clients reconnect",
        )
    } else {
        (true, "the other voters keep the quorum")
    };
    MemberVerdict {
        presence,
        may_stop,
        reason,
    }
}

/// Whether a leader is known to do without the member. Otherwise the next election may need its vote.
fn leader_does_without(survey: &Survey, id: Option<i64>) -> bool {
    let is_in_sync = id.and_then(|id| survey.is_in_sync(id));
    is_in_sync.map_or(survey.leader().is_some(), |is_in_sync| !is_in_sync)
}

fn describe_quorum(
    survey: &Survey,
    integrity: &Integrity,
    quorum: &QuorumStatus,
    members: &[MemberVerdict],
) -> String {
    let (up, voters) = (quorum.voters(Presence::Up).len(), quorum.voter_count());
    if quorum.is_split {
        let count = integrity.groups.len();
        return format!("split brain. The servers form {count} separate ensembles.");
    }
    if !integrity.waiting_for.is_empty() {
        let names = integrity::server_names(&integrity.waiting_for);
        return format!("no quorum, waiting for {names}.");
    }
    if !quorum.is_available {
        let has_fault =
            |one: &MemberSample| integrity.fault_of(one.id, Some(&one.address)).is_some();
        return if !quorum.has_all_voters && matches!(&survey.members[..], [only] if has_fault(only)) {
            "this member does not serve, and the others were not queried."
        } else if survey.members.iter().any(Observation::is_running) && quorum.may_serve_unseen() {
            "the servers that answered have no quorum, and the others are unknown."
        } else if survey.members.iter().any(Observation::is_running) {
            "servers are running but have no quorum."
        } else if survey.members().any(|one| one.report.as_ref().is_err_and(ProbeFailure::is_starting)) {
            "no server has finished starting."
        } else if is_unobserved(survey) {
            "no server could be queried."
        } else {
            "no server responds."
        }
        .to_owned();
    }
    if survey.is_standalone() {
        return "standalone server.".to_owned();
    }
    if quorum.is_stalled() {
        return "too few voters acknowledge writes, so none commits.".to_owned();
    }
    if !quorum.has_all_voters {
        return "serving, but the membership is unknown.".to_owned();
    }
    if quorum.is_incomplete() {
        return format!("serving, but only {up} of {voters} voters are confirmed up.");
    }
    let observers = match quorum.observer_count() {
        0 => String::new(),
        1 => ", 1 observer".to_owned(),
        count => format!(", {count} observers"),
    };
    let tolerance = match members.iter().all(|one| one.may_stop) {
        true => "Any one member can stop.",
        false
            if members
                .iter()
                .all(|one| one.may_stop || one.reason == successors::UNCONFIRMED) =>
        {
            "Failure tolerance is unconfirmed."
        }
        false
            if members
                .iter()
                .all(|one| one.may_stop || one.reason == NO_ROOM) =>
        {
            "Too few have room to tolerate a failure."
        }
        false if up == voters => "One failure loses quorum.",
        false => "One more failure loses quorum.",
    };
    let stalled = match quorum.stalled.len() {
        0 => String::new(),
        count => format!(", {count} stalled"),
    };
    format!("{up} of {voters} voters up{stalled}{observers}. {tolerance}")
}

/// Whether no server responded, although some may be healthy.
fn is_unobserved(survey: &Survey) -> bool {
    !survey.members.iter().any(Observation::is_running)
        && survey.members().any(MemberSample::is_unknown)
}

/// Returns a finding for each member without a report, unless the state of its data explains that.
fn absent_members(
    survey: &Survey,
    integrity: &Integrity,
    quorum: &QuorumStatus,
    members: &[MemberVerdict],
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let (located, unlocated) = members.split_at(survey.members.len());
    let mut members = survey.members.iter().zip(located);
    let has_faulty_network =
        members.any(|(one, it)| one.query_failure().is_some() && it.presence == Presence::Up);
    for (member, verdict) in survey.members.iter().zip(located) {
        // A removed server never rejoins, and has a finding of its own.
        if !quorum.is_split
            && quorum.is_available
            && member
                .id
                .is_some_and(|id| survey.outsiders().get(&id) == Some(&"removed"))
        {
            continue;
        }
        if let Some(finding) = excluded_member(survey, member.id, member.name()) {
            findings.push(finding);
        } else if member.wait().is_some() {
            findings.extend(integrity::own_reason(survey, integrity, member));
        } else if let Some(failure) = integrity::unexplained_failure(integrity, member) {
            let absence = Absence::of(survey, member.id, verdict.presence);
            let mut finding = failed_member(member.name(), failure, absence, quorum);
            // Only its master is sure to know an observer. A witness that has lost contact with it does know of a fault.
            if has_faulty_network
                && verdict.presence == Presence::Unknown
                && survey.is_observer(member)
                && member
                    .id
                    .and_then(|id| survey.contact_lost_ms(id))
                    .is_none()
            {
                finding.level = Level::Note;
            }
            findings.push(finding);
        }
    }
    for (id, verdict) in survey.unknown.iter().zip(unlocated) {
        if integrity.fault_of(Some(*id), None).is_some() {
            continue;
        }
        if let Some(finding) = excluded_member(survey, Some(*id), format!("server.{id}")) {
            findings.push(finding);
            continue;
        }
        let failure = ProbeFailure::Unknown("its client address is unknown".to_owned());
        let absence = Absence::of(survey, Some(*id), verdict.presence);
        let mut finding = failed_member(format!("server.{id}"), &failure, absence, quorum);
        if verdict.presence != Presence::Down {
            let listed = survey
                .membership
                .as_ref()
                .and_then(|all| all.members.get(id));
            match listed.is_some_and(|one| one.addresses.is_empty()) {
true => ASK_FOR_MEMBERS,
false => "name its client port in its server.N line, or pass its host:port to the command",
}
                .clone_into(&mut finding.advice);
        }
        if quorum.is_observer(*id) {
            finding.level = Level::Note;
        }
        findings.push(finding);
    }
    findings
}

/// Explains the absence of a member that the leader refuses.
fn excluded_member(survey: &Survey, id: Option<i64>, name: String) -> Option<Finding> {
    let quorum = survey.leader_report()?.quorum.as_ref()?;
    quorum.excluded.contains(&id?).then(|| {
        Finding::new(
            Level::Blocker,
            name,
            "runs Apache ZooKeeper, which cannot enforce the subtree ACLs, so the leader does not synchronise it",
            "run Zooid on it again. Before a rollback, resolve the blockers of `zooid migrate plan --to java`, which \
             include `zooid subtree-acl remove` for each rule",
        )
    })
}

/// Returns the findings about the quorum, roles and replication of a single ensemble.
fn replication(survey: &Survey, quorum: &QuorumStatus, members: &[MemberVerdict]) -> Vec<Finding> {
    // Without a membership, each address counts as a voter.
    let level = survey
        .membership
        .as_ref()
        .map_or(Level::Blocker, |_| Level::Note);
    let mut findings = Vec::from_iter(consistency::shared_addresses(survey, level));
    let tolerates_loss = members.iter().all(|one| one.may_stop);
    let level = if tolerates_loss {
        Level::Note
    } else {
        Level::Risk
    };
    findings.extend(impairments::disconnected(survey, level));
    findings.extend(impairments::full(survey, quorum));
    if quorum.is_available && !survey.is_standalone() {
        findings.extend(quorum_size(quorum));
        // A member without a report may be the leader, and its absence already explains missing followers.
        if survey.serving().count() == members.len()
            && quorum.has_all_voters
            && quorum.stalled.is_empty()
            && survey.shared.is_empty()
        {
            // The leader counts only the followers in its own membership.
            let mut listed = survey.clone();
            if let Some(own) = survey
                .leader()
                .and_then(|(one, _)| survey.membership_of(one))
            {
                listed
                    .members
                    .retain(|one| one.id.is_none_or(|id| own.members.contains_key(&id)));
            }
            let roles = consistency::roles(&listed).into_iter();
            findings.extend(roles.filter(|one| one.level.is_warning()));
        }
    }
    for (member, report) in survey.serving() {
        if let Some(lag) = survey.measured_lag(member).filter(|lag| *lag >= MAX_LAG) {
            findings.push(Finding::new(
                Level::Risk,
                member.name(),
                format!("is {lag} transactions behind the leader"),
                "check its disk and network with zooid top",
            ));
        }
        if report.is_read_only() && survey.serving().count() < members.len() || !quorum.is_available
        {
            findings.push(Finding::new(
                Level::Blocker,
                member.name(),
                "serves only reads because it has no quorum",
                "start the other voters; if they are running, check the network between them",
            ));
        }
    }
    if survey.has_digests {
        let (differences, coverage) = consistency::digests(survey);
        findings.extend(differences);
        // The note about missing metrics covers digests that cannot be compared.
        findings.extend(coverage.filter(|one| one.level.is_warning()));
    }
    findings.extend(mixed_versions(survey));
    findings
}

/// What the other members know about one that has no report.
#[derive(Clone, Copy)]
enum Absence {
    InQuorum,
    /// It sends heartbeats, but has no leader.
    Waiting,
    OutsideQuorum,
    Unknown,
}

impl Absence {
    fn of(survey: &Survey, id: Option<i64>, presence: Presence) -> Absence {
        match presence {
            Presence::Up => Absence::InQuorum,
            Presence::Down if survey.is_heard_waiting(id) => Absence::Waiting,
            Presence::Down => Absence::OutsideQuorum,
            Presence::Unknown => Absence::Unknown,
        }
    }
}

fn failed_member(
    name: String,
    failure: &ProbeFailure,
    absence: Absence,
    quorum: &QuorumStatus,
) -> Finding {
    const RESTART: &str = "restart it before you stop another member";
    let (level, text, advice) = match (failure, absence) {
        _ if failure.is_starting() => (
            Level::Blocker,
            "is starting, and loading its data".to_owned(),
            "wait until it serves; a restart would load the data again",
        ),
        (ProbeFailure::NotServing, Absence::InQuorum) => (
            Level::Note,
            "is in the quorum but serves no clients (leaderServes=no)".to_owned(),
            "",
        ),
        (ProbeFailure::NotServing, _) if quorum.is_available => (
            Level::Blocker,
            "is running but has not joined the quorum".to_owned(),
            "wait for it to synchronise; if it does not, check its log before you restart any member",
        ),
        (ProbeFailure::NotServing, _) => (
            Level::Blocker,
            "is running and waiting for a quorum".to_owned(),
            "start the other voters; if they are running, check its log. If they are lost for good, see \
             docs/guides/quorum-loss.md",
        ),
        (ProbeFailure::Unknown(why), Absence::InQuorum) => (
            Level::Note,
            format!("is in the quorum, but was not queried: {why}"),
            "",
        ),
        (_, Absence::InQuorum) => (
            Level::Note,
            format!(
                "is in the quorum, but from this host it {}",
                from_here(failure)
            ),
            "check the network from this host to its client port; until then, its own warnings are missing",
        ),
        (_, Absence::Waiting) => (
            Level::Blocker,
            format!(
                "is running outside the quorum, and from this host it {}",
                from_here(failure)
            ),
            "run `zooid status -c zoo.cfg` on its host, which shows its reason",
        ),
        (ProbeFailure::Unknown(why), Absence::OutsideQuorum) => (
            Level::Blocker,
            format!("is not following the leader, and was not queried: {why}"),
            RESTART,
        ),
        (ProbeFailure::Unknown(why), Absence::Unknown) => (Level::Risk, why.clone(), ""),
        (ProbeFailure::Refused(_), Absence::OutsideQuorum) if quorum.is_available => {
            (Level::Blocker, failure.to_string(), RESTART)
        }
        (_, Absence::OutsideQuorum) if quorum.is_available => (
            Level::Blocker,
            format!(
                "is not in the quorum, and from this host it {}",
                from_here(failure)
            ),
            "restart it, or repair its network, before you stop another member",
        ),
        (_, Absence::Unknown) => (
            Level::Blocker,
            failure.to_string(),
            "check the address, and ask from another host whether it serves; start the server if it is stopped",
        ),
        _ => (
            Level::Blocker,
            failure.to_string(),
            "check the address, and start the server if it is stopped",
        ),
    };
    Finding::new(level, name, text, advice)
}

fn from_here(failure: &ProbeFailure) -> String {
    match failure {
        ProbeFailure::Unexpected(why) | ProbeFailure::Unknown(why) => {
            format!("gives no report: {why}")
        }
        _ => failure.to_string(),
    }
}

/// Warns of a voter that may not stop. An ensemble is healthy only if any one may.
fn indispensable_voter(
    survey: &Survey,
    quorum: &QuorumStatus,
    members: &[MemberVerdict],
) -> Option<Finding> {
    let ids = quorum.ids.iter().copied();
    let ids = ids.chain(survey.unknown.iter().copied().map(Some));
    let mut voters = ids.zip(members).filter(|(id, _)| id.is_some());
    let (_, verdict) = voters.find(|(_, one)| !one.may_stop)?;
    let advice = match verdict.reason {
        successors::UNCONFIRMED => {
            "run the command on a host that can query all members, and pass their addresses"
        }
        _ => "run `zooid status -c zoo.cfg` on each member's host, which shows its own warnings",
    };
    let text = format!("not every voter may stop: {}", verdict.reason);
    (quorum.is_available && !survey.is_standalone())
        .then(|| Finding::new(Level::Risk, "quorum", text, advice))
}

/// Warns if the membership is unknown, or too small to tolerate a failure.
fn quorum_size(quorum: &QuorumStatus) -> Option<Finding> {
    let up = quorum.voters(Presence::Up);
    let all_up = up.len() == quorum.voter_count();
    let (text, advice) = if !quorum.has_all_voters {
        (
            "the membership could not be read, so other voters may be down",
            ASK_FOR_MEMBERS,
        )
    } else if all_up && !up.iter().all(|id| quorum.holds_without(Some(*id))) {
        (
            "all voters are up, but a single failure loses the quorum",
            "add a voter: three tolerate one failure, five tolerate two",
        )
    } else {
        return None;
    };
    Some(Finding::new(Level::Risk, "quorum", text, advice))
}

fn mixed_versions(survey: &Survey) -> Option<Finding> {
    let known = survey
        .serving()
        .filter(|(_, one)| one.kind != ServerImplementation::Unknown);
    let versions: BTreeSet<String> = known.map(|(_, one)| one.to_string()).collect();
    (versions.len() > 1).then(|| {
        let text = format!("the members run {}", Vec::from_iter(versions).join(" and "));
        Finding::new(Level::Note, "versions", text, "finish the upgrade")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{at, change, ensemble, fail, set_metric, stop};
    use crate::{FourLetterReply, Metrics};

    fn may_stop(verdict: &Verdict) -> Vec<bool> {
        verdict.members.iter().map(|one| one.may_stop).collect()
    }

    fn presence(verdict: &Verdict) -> Vec<Presence> {
        verdict.members.iter().map(|one| one.presence).collect()
    }

    #[test]
    fn a_member_of_an_outdated_release_is_reported() {
        for (version, state) in [
            ("0.1.3", HealthState::Degraded),
            ("0.1.4", HealthState::Healthy),
        ] {
            let mut sample = ensemble();
            change(&mut sample, 2, |it| {
                it.kind = crate::ServerImplementation::Zooid(version.to_owned())
            });
            let verdict = sample.evaluate();
            let is_reported = verdict
                .findings
                .iter()
                .any(|it| it.text.contains("does not support"));
            assert_eq!(
                (verdict.state, is_reported),
                (state, state == HealthState::Degraded)
            );
        }
    }

    #[test]
    fn a_healthy_ensemble_tolerates_the_loss_of_any_member() {
        let verdict = ensemble().evaluate();
        assert_eq!(verdict.findings, []);
        assert_eq!(may_stop(&verdict), [true; 4]);
        assert_eq!(
            verdict.summary,
            "Healthy: 3 of 3 voters up, 1 observer. Any one member can stop."
        );
    }

    #[test]
    fn after_a_failure_no_other_voter_can_stop() {
        let mut sample = ensemble();
        stop(&mut sample, 1);
        set_metric(&mut sample, 3, "synced_followers", "1");
        let verdict = sample.evaluate();
        assert_eq!(may_stop(&verdict), [true, false, false, true]);
        assert_eq!(
            verdict.summary,
            "Degraded: 2 of 3 voters up, 1 observer. One more failure loses quorum."
        );
        assert_eq!(verdict.findings.len(), 1, "{verdict:?}");
    }

    #[test]
    fn the_leader_cannot_stop_while_a_follower_keeps_diverging() {
        let mut sample = ensemble();
        change(&mut sample, 1, |report| {
            report.before = report.baseline();
            (report.zxid, report.mismatches) = (report.zxid + 1, Some(1));
        });
        let verdict = sample.evaluate();
        assert_eq!(may_stop(&verdict), [true, false, false, true]);
        assert_eq!(verdict.warnings().count(), 1, "{verdict:?}");
    }

    #[test]
    fn an_ensemble_without_a_quorum_is_unavailable() {
        let mut sample = ensemble();
        for id in [2, 3, 4] {
            stop(&mut sample, id);
        }
        change(&mut sample, 1, |report| {
            report.mode = "read-only".to_owned()
        });
        let read_only = sample.evaluate();
        fail(&mut sample, 1, ProbeFailure::NotServing);
        for verdict in [read_only, sample.evaluate()] {
            assert_eq!(verdict.state, HealthState::Unavailable);
            assert_eq!(may_stop(&verdict), [false; 4]);
            assert!(verdict.summary.contains("no quorum"), "{verdict:?}");
        }
    }

    #[test]
    fn the_leader_accounts_for_voters_that_were_not_queried() {
        use Presence::{Down, Unknown, Up};
        let mut sample = ensemble();
        sample.members.retain(|one| one.id == Some(3));
        sample.unknown = vec![1, 2, 4];
        let verdict = sample.evaluate();
        assert_eq!(presence(&verdict), [Up, Up, Up, Unknown]);
        assert_eq!(
            (verdict.state, verdict.survives_one_loss),
            (HealthState::Healthy, true)
        );

        set_metric(&mut sample, 3, "synced_followers", "1");
        let verdict = sample.evaluate();
        assert_eq!(presence(&verdict), [Up, Unknown, Unknown, Unknown]);
        assert_eq!(may_stop(&verdict), [false, false, false, true]);
        assert_eq!(
            verdict.summary,
            "Degraded: serving, but only 1 of 3 voters are confirmed up."
        );

        sample.in_quorum = [2, 3].into();
        assert_eq!(presence(&sample.evaluate()), [Up, Down, Up, Unknown]);
    }

    #[test]
    fn an_unknown_membership_is_not_healthy() {
        let mut sample = ensemble();
        sample.membership = None;
        set_metric(&mut sample, 3, "quorum_size", "5");
        let verdict = sample.evaluate();
        assert_eq!(
            verdict.summary,
            "Degraded: serving, but the membership is unknown."
        );
        assert_eq!(may_stop(&verdict), [false, false, false, true]);
        set_metric(&mut sample, 3, "quorum_size", "3");
        assert_eq!(sample.evaluate().state, HealthState::Healthy);
    }

    #[test]
    fn a_server_that_was_not_queried_is_not_down() {
        let mut sample = ensemble();
        sample.membership = None;
        sample.members.truncate(1);
        fail(
            &mut sample,
            1,
            ProbeFailure::Unknown("this port speaks TLS".to_owned()),
        );
        let verdict = sample.evaluate();
        assert_eq!(verdict.summary, "Unknown: no server could be queried.");
        assert_eq!(presence(&verdict), [Presence::Unknown]);
        assert_eq!(verdict.state, HealthState::Unavailable);
    }

    #[test]
    fn a_leader_that_serves_no_clients_is_up() {
        let mut sample = ensemble();
        fail(&mut sample, 3, ProbeFailure::NotServing);
        let verdict = sample.evaluate();
        assert_eq!(may_stop(&verdict), [true; 4]);
        assert!(
            verdict.summary.starts_with("Healthy: 3 of 3"),
            "{verdict:?}"
        );
    }

    #[test]
    fn an_idle_java_voter_is_down_if_another_voter_is_known_to_lead() {
        use Presence::{Down, Up};
        let mut sample = ensemble();
        fail(&mut sample, 2, ProbeFailure::NotServing);

        let mut unreachable_leader = sample.clone();
        fail(
            &mut unreachable_leader,
            3,
            ProbeFailure::Unreachable("no route".to_owned()),
        );
        change(&mut unreachable_leader, 1, |follower| {
            follower.health_metrics = Metrics::parse("zk_leader_id\t3\nzk_leader_epoch\t1\n");
        });

        fail(&mut sample, 3, ProbeFailure::NotServing);
        let mut idle_leader = sample;
        let mut own = crate::SelfReport::default();
        (own.id, own.state) = (Some(3), "leader".to_owned());
        own.learners = [1, 4].into();
        idle_leader.add_response("host3:2181", &own.line());

        let verdicts = [unreachable_leader.evaluate(), idle_leader.evaluate()];
        assert_eq!(verdicts.each_ref().map(presence), [[Up, Down, Up, Up]; 2]);
        assert_eq!(verdicts.map(|it| may_stop(&it)[2]), [false; 2]);
    }

    #[test]
    fn a_client_port_that_the_caller_cannot_reach_is_a_note() {
        let mut sample = ensemble();
        stop(&mut sample, 1);
        // The leader still counts both followers.
        let verdict = sample.evaluate();
        assert!(
            verdict.summary.starts_with("Healthy: 3 of 3"),
            "{verdict:?}"
        );
        assert!(verdict.findings[0].text.contains("is in the quorum"));
    }

    #[test]
    fn through_a_tunnel_an_observer_is_a_warning_once_a_witness_has_lost_it() {
        for lost_ms in [None, Some(7)] {
            let mut sample = ensemble();
            for at in [0, 1, 3] {
                fail(
                    &mut sample,
                    at as i64 + 1,
                    ProbeFailure::Unreachable("no route".to_owned()),
                );
            }
            let mut own = crate::SelfReport::default();
            (own.id, own.state) = (Some(3), "leader".to_owned());
            own.learners = [1, 2].into();
            own.contacts.extend(lost_ms.map(|ms| (4, Some(ms))));
            let mut survey = sample;
            survey.add_response("host3:2181", &own.line());
            let verdict = survey.evaluate();
            let warns = verdict.warnings().any(|it| it.about.contains("server.4"));
            assert_eq!(warns, lost_ms.is_some(), "{verdict:?}");
        }
    }

    #[test]
    fn metrics_beyond_their_thresholds_are_warnings() {
        let mut sample = ensemble();
        change(&mut sample, 3, |leader| leader.zxid += 9000);
        let mut leader = crate::SelfReport::default();
        (leader.state, leader.learners) = ("leader".to_owned(), [1, 2, 4].into());
        leader.lags = [(1, 5000), (2, 5000)].into();
        sample.members[2].own = Some(leader);
        set_metric(&mut sample, 2, "disk_free_bytes{dir=\"log\"}", "7000000.0");
        set_metric(&mut sample, 2, "open_file_descriptor_count", "1020");
        set_metric(&mut sample, 2, "max_file_descriptor_count", "1024");
        set_metric(&mut sample, 2, "capacity_level{resource=\"disk\"}", "1");
        set_metric(&mut sample, 1, "members_certificate_days_left", "-3");
        set_metric(
            &mut sample,
            1,
            "certificate_renewal_overdue{key=\"members\"}",
            "1",
        );
        let verdict = sample.evaluate();
        let found = at(&verdict.findings, Level::Risk);
        let all = found.join("\n");
        assert_eq!(verdict.state, HealthState::Degraded);
        let parts = [
            "5000 transactions",
            "7 MB free",
            "dataLogDir",
            "1020 of 1024",
            "has expired",
        ];
        for part in parts {
            assert!(all.contains(part), "no {part:?} in {all}");
        }
        // The lagging members share one warning, and the later zxid of the leader adds none.
        assert_eq!(found.len(), 4, "{found:?}");
    }

    #[test]
    fn the_whitelist_is_mentioned_once_and_only_if_it_hides_a_check() {
        let mut sample = ensemble();
        for id in 1..=4 {
            change(&mut sample, id, |report| {
                (report.metrics, report.digests) =
                    (FourLetterReply::NotAllowed, FourLetterReply::NotAllowed);
                (report.conf, report.clients) =
                    (FourLetterReply::NotAllowed, FourLetterReply::NotAllowed);
            });
        }
        assert_eq!(sample.evaluate().findings.len(), 1);
        for id in 1..=4 {
            change(&mut sample, id, |report| {
                report.health_metrics = Metrics::parse("zk_quorum_size\t3\n");
            });
        }
        assert_eq!(sample.evaluate().findings, []);
    }
}
