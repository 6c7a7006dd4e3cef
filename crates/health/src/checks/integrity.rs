//! Combines what each member and its peers report about its data, and explains the result.

use std::collections::{BTreeMap, BTreeSet};

use zooid_model::api::integrity::{Integrity, MemberData, MemberDataState};
use zooid_model::id::HexId;

use crate::checks::split_brain;
use crate::ensemble::{MemberSample, member_name};
use crate::finding::{Finding, Level};
use crate::reports::metrics::Metrics;
use crate::reports::observation::{Observation, parse_data};
use crate::reports::report::ProbeFailure;
use crate::reports::wait::{Wait, WaitReason};
use crate::survey::Survey;

/// The reason of a preserved copy that holds only proposals which were never committed.
const ROUTINE_TRUNCATION: &str = "uncommitted";

impl Survey {
    /// Returns the state of the members' data.
    pub fn integrity(&self) -> Integrity {
        let mut reported = self.faults_seen_by_peers();
        let mut integrity = Integrity::default();
        for member in self.members.iter() {
            let mut data = member.data.clone();
            // A peer's view can be outdated, so it yields to a member that serves or knows of a fault.
            let is_decided = |data: &MemberData| member.report.is_ok() || data.state.is_fault();
            if let Some(state) = member.id.and_then(|id| reported.remove(&id))
                && !data.as_ref().is_some_and(is_decided)
            {
                data.get_or_insert_default().state = state;
            }
            if let Some(mut data) = data {
                if data.state == MemberDataState::Founding && self.must_join(member) {
                    (data.state, data.cause) =
                        (MemberDataState::Recovering, Some("empty".to_owned()));
                }
                (data.id, data.address) = (member.id, Some(member.address.clone()));
                integrity.members.push(data);
            }
        }
        for (id, state) in reported {
            let mut data = MemberData::default();
            (data.id, data.state) = (Some(id), state);
            integrity.members.push(data);
        }
        // A recovering member that is cut off from a serving quorum delays nobody else.
        if !self.has_quorum() {
            let awaited = integrity.members.iter().flat_map(|one| &one.waiting_for);
            integrity.waiting_for = Vec::from_iter(BTreeSet::from_iter(awaited.copied()));
        }
        let addresses =
            |group: &Vec<&MemberSample>| group.iter().map(|one| one.address.clone()).collect();
        integrity.groups = split_brain::groups(self).iter().map(addresses).collect();
        integrity
    }

    /// Whether an empty member depends on the data of others. It learns that itself only once it reaches them.
    fn must_join(&self, member: &Observation) -> bool {
        let is_uninitialised = member.own.as_ref().is_some_and(|it| it.is_uninitialised);
        let mut zxids = self.members.iter().map(|one| one.zxid);
        zxids.any(|zxid| zxid.map_or(is_uninitialised, |zxid| zxid > 0))
    }

    /// Returns the members that cannot take over from `id` even if they serve, each with the reason.
    pub fn unreliable_peers(&self, id: i64) -> BTreeMap<i64, String> {
        let members = self.integrity().members.into_iter();
        let faulty = members.filter_map(|data| Some((data.id?, describe_fault(&data)?)));
        let groups = split_brain::groups(self).into_iter();
        let others = groups.filter(|group| group.iter().all(|one| one.id != Some(id)));
        let separate = others.flatten().filter_map(|member| member.id);
        let separate = separate.map(|id| (id, "belongs to another ensemble".to_owned()));
        faulty.chain(separate).collect()
    }

    /// Returns the faults that members report of each other, by server ID.
    fn faults_seen_by_peers(&self) -> BTreeMap<i64, MemberDataState> {
        // To a member with another history, the rest of the ensemble looks foreign.
        let witnesses = (self.members.iter())
            .filter(|one| one.report.is_ok() || !self.has_quorum())
            .filter(|one| one.data_state() != Some(MemberDataState::Foreign));
        let states = witnesses.flat_map(|one| one.peer_states.clone());
        let is_member =
            |id: &i64| (self.membership.as_ref()).is_none_or(|all| all.members.contains_key(id));
        states
            .filter(|(id, state)| state.is_fault() && is_member(id))
            .collect()
    }
}

/// Explains why its data keeps a member from serving, given its response to `srvr zooid`.
pub fn srvr_data_fault(response: &str) -> Option<String> {
    explain_data_fault(&parse_data(&Metrics::parse(response))?)
}

/// Explains why its data keeps a member from serving, if it does.
pub fn explain_data_fault(data: &MemberData) -> Option<String> {
    let fault = describe_fault(data)?;
    let waiting = match data.waiting_for.as_slice() {
        [] => String::new(),
        ids => format!("; it waits for {}", server_names(ids)),
    };
    Some(format!(
        "this member {fault}{waiting}. Run `zooid status -c zoo.cfg` for the next step"
    ))
}

/// Returns the verdict on the ensemble's data, which `status` and rolling operations share.
pub(crate) fn verdict(survey: &Survey, integrity: &Integrity) -> Vec<Finding> {
    let mut all = Vec::from_iter(waiting(survey, integrity));
    all.extend(known_loss(survey, integrity));
    all.extend(missing_log(survey, integrity));
    all.extend(missing_space(survey));
    if all.is_empty() && waits(survey).all(|it| it.reason == WaitReason::Electing) {
        all.extend(stalled_election(survey, integrity));
    }
    all.extend(findings(integrity, survey.has_quorum()));
    all
}

/// Returns why a member has no report, unless the state of its data explains that. A restart would not help then.
pub fn unexplained_failure<'m>(
    integrity: &Integrity,
    member: &'m MemberSample,
) -> Option<&'m ProbeFailure> {
    let fault = integrity.fault_of(member.id, Some(&member.address));
    member.report.as_ref().err().filter(|_| fault.is_none())
}

/// Returns a member's own reason for waiting, unless the findings about the data already have it.
pub(crate) fn own_reason(
    survey: &Survey,
    integrity: &Integrity,
    member: &Observation,
) -> Option<Finding> {
    let (wait, has_quorum) = (member.wait()?, survey.has_quorum());
    let is_covered = match wait.reason {
        WaitReason::Foreign | WaitReason::MissingCommit { .. } | WaitReason::MissingLog { .. } => {
            true
        }
        WaitReason::AbsentCopy => !has_quorum,
        // Without a quorum, the reason of another member is the cause.
        WaitReason::Electing => {
            unexplained_failure(integrity, member).is_none()
                || !has_quorum && waits(survey).any(|it| it.reason != wait.reason)
        }
        _ => false,
    };
    (!is_covered).then(|| {
        Finding::new(
            Level::Blocker,
            member.name(),
            wait.text(),
            wait.advice(has_quorum),
        )
    })
}

fn waits(survey: &Survey) -> impl Iterator<Item = &Wait> {
    survey.members.iter().filter_map(Observation::wait)
}

/// Returns a finding for each disk that has no room to synchronise or repair a member's data.
pub(crate) fn missing_space(survey: &Survey) -> impl Iterator<Item = Finding> {
    survey.reports().flat_map(|(member, report)| {
        report.missing_bytes.iter().map(|(setting, bytes)| {
            let (level, purpose) = match member.report {
                Ok(_) if member.report.as_ref().is_ok_and(crate::checks::resources::has_capacity_alarm) => (Level::Blocker, "extend its files, so even deletes and new sessions may wait"),
                Ok(_) => (Level::Risk, "repair or extend its files"),
                Err(_) => (Level::Blocker, "synchronise"),
            };
            let megabytes = bytes.div_ceil(1_000_000);
            Finding::new(
                level,
                member.name(),
                format!("needs {megabytes} MB more on the disk of {setting} to {purpose}"),
                "free that space or enlarge the volume; the server then continues without a restart. Otherwise stop it, \
                 and run `zooid purge --compact` (docs/guides/capacity.md)",
            )
        })
    })
}

/// Returns the findings about each member's data.
pub(crate) fn findings(integrity: &Integrity, has_quorum: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for data in &integrity.members {
        let name = member_name(data.id, data.address.as_deref());
        let mut add = |level, text: String, advice: &str| {
            findings.push(Finding::new(level, &name, text, advice));
        };
        if let Some(text) = describe_fault(data) {
            add(Level::Blocker, text, &remedy(data.state, has_quorum));
        }
        if let Some(HexId(zxid)) = data.lost_after.filter(|_| !awaits_files(data, has_quorum)) {
            add(
                Level::Risk,
                format!(
                    "writes after zxid 0x{zxid:x} may have been lost, because no intact copy of them was left"
                ),
                "check the applications' latest writes; `zooid log -c zoo.cfg -n 20` lists those that remain. \
                 A restart of the member clears this warning",
            );
        }
        if data.needs_scrub_repair {
            add(
                Level::Risk,
                "has missing or damaged files, and has not yet rewritten them from memory"
                    .to_owned(),
                "keep it running. If this persists, check its log and its free disk space",
            );
        } else if data.scrub_repairs > 0 {
            add(
                Level::Note,
                format!(
                    "repaired missing or damaged files from memory ({} since it started)",
                    times(data.scrub_repairs)
                ),
                "check its disk and any job that deletes its files; `zooid verify -c zoo.cfg` checks them again",
            );
        }
        let copies = data.preserved.iter();
        let copies = copies.filter(|copy| copy.reason != ROUTINE_TRUNCATION);
        let copies = Vec::from_iter(copies.map(|copy| copy.name.as_str()));
        if !copies.is_empty() {
            add(
                Level::Note,
                format!("has preserved data in {}", copies.join(", ")),
                "`zooid verify -c zoo.cfg` lists the copies; delete them once the ensemble is healthy and nothing is missing",
            );
        }
    }
    findings
}

/// Names the voters that the ensemble waits for, if any.
fn waiting(survey: &Survey, integrity: &Integrity) -> Option<Finding> {
    let mut wait = Wait::new(WaitReason::AbsentCopy, &[]);
    for member in survey.members.iter().filter(|_| !survey.has_quorum()) {
        match member.wait() {
            Some(own) if own.reason == wait.reason => wait.peers.extend(own.peers.clone()),
            Some(_) => {}
            // The report can have no reason.
            None => {
                for id in member.data.iter().flat_map(|it| &it.waiting_for) {
                    wait.peers.entry(*id).or_default();
                }
            }
        }
    }
    (!wait.peers.is_empty()).then(|| ensemble_finding(&wait, survey, integrity))
}

fn ensemble_finding(wait: &Wait, survey: &Survey, integrity: &Integrity) -> Finding {
    let advice = wait.advice(false) + &positions(survey, integrity);
    Finding::new(Level::Blocker, "quorum", wait.text(), advice)
}

/// Whether a member abstains because no voter has a write that is known to be committed.
fn awaits_files(data: &MemberData, has_quorum: bool) -> bool {
    !has_quorum && data.state == MemberDataState::Recovering && data.lost_after.is_some()
}

/// Reports that the ensemble waits for an operator, although all voters are present.
fn known_loss(survey: &Survey, integrity: &Integrity) -> Option<Finding> {
    let mut members = integrity.members.iter();
    let data = members.find(|data| awaits_files(data, survey.has_quorum()))?;
    let HexId(after_zxid) = data.lost_after?;
    let wait = Wait::new(WaitReason::MissingCommit { after_zxid }, &[]);
    let is_only_cause = integrity.waiting_for.is_empty()
        && waits(survey).all(|it| it.reason != WaitReason::NestedDatabase);
    is_only_cause.then(|| ensemble_finding(&wait, survey, integrity))
}

/// Reports that the ensemble waits for the logs that Apache ZooKeeper wrote.
fn missing_log(survey: &Survey, integrity: &Integrity) -> Option<Finding> {
    let wait = waits(survey).find(|it| matches!(it.reason, WaitReason::MissingLog { .. }))?;
    (!survey.has_quorum()).then(|| ensemble_finding(wait, survey, integrity))
}

/// Reports that nobody leads, although a recovering member has heard from all voters.
fn stalled_election(survey: &Survey, integrity: &Integrity) -> Option<Finding> {
    let has = |state| integrity.members.iter().any(|data| data.state == state);
    let is_stalled = !survey.has_quorum()
        && survey.members.iter().all(|one| one.data.is_some())
        && has(MemberDataState::Recovering)
        && !has(MemberDataState::Foreign);
    let advice = format!(
        "if this lasts for a minute and the members reach each other, a server that was being added may have the \
         latest data. Stop all, and run `zooid recover -c zoo.cfg --alone` on the one with the latest data{}",
        positions(survey, integrity)
    );
    is_stalled.then(|| Finding::new(Level::Note, "quorum", "no leader is elected yet", advice))
}

/// Lists the members' last zxids, as the end of a sentence.
fn positions(survey: &Survey, integrity: &Integrity) -> String {
    // A high zxid is worth nothing if the data is wrong.
    let candidates = integrity.members.iter().filter(|data| {
        data.state != MemberDataState::Foreign && data.cause.as_deref() != Some("diverged")
    });
    let positions = candidates.filter_map(|data| {
        let zxid = survey.at(data.address.as_ref()?)?.zxid?.max(0);
        Some(format!("; server.{} is at zxid 0x{zxid:x}", data.id?))
    });
    positions.collect()
}

pub(crate) fn server_names(ids: &[i64]) -> String {
    Vec::from_iter(ids.iter().map(|id| member_name(Some(*id), None))).join(" and ")
}

fn describe_fault(data: &MemberData) -> Option<String> {
    let why = match (data.state, data.cause.as_deref()) {
        (state, _) if !state.is_fault() => return None,
        (MemberDataState::Recovering, Some("empty")) => "it started without data",
        (MemberDataState::Recovering, Some("damaged")) => "its files are missing or damaged",
        (MemberDataState::Recovering, Some("missing_log")) => {
            "its dataLogDir had no transaction log"
        }
        (MemberDataState::Recovering, Some("outdated")) => {
            "its disk lacks writes that it has acknowledged"
        }
        (MemberDataState::Recovering, Some("diverged")) => {
            "its data has diverged from the quorum's"
        }
        (MemberDataState::Recovering, _) => "its data is incomplete or wrong",
        (MemberDataState::Foreign, _) => {
            "its data belongs to another history, so it stays out of the quorum"
        }
        (MemberDataState::Disputed, _) => {
            "its data differs from another member's, and no majority shows which is right"
        }
        _ => return Some("reports a data state that this release does not know".to_owned()),
    };
    Some(format!("is {}: {why}", data.state.name()))
}

fn remedy(state: MemberDataState, has_quorum: bool) -> String {
    let advice = match state {
        MemberDataState::Recovering if has_quorum => {
            "it synchronises from the leader unaided; stop no other voter until it serves"
        }
        MemberDataState::Recovering => "leave it running; it synchronises once there is a leader",
        MemberDataState::Foreign => return Wait::new(WaitReason::Foreign, &[]).advice(has_quorum),
        MemberDataState::Disputed => {
            "start any voter that is down, so that a majority decides. Otherwise compare the members' data, stop the \
             wrong one, run `zooid reset -c zoo.cfg` there, which preserves a copy, and start it"
        }
        _ => "run `zooid status` of the member's release",
    };
    advice.to_owned()
}

fn times(count: u64) -> String {
    match count {
        1 => "once".to_owned(),
        _ => format!("{count} times"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{at, change, ensemble, fail, one_blocker, set_metric, stop};
    use crate::{CheckOutcome, DiagnosisInputs, HealthState, Presence, ProbeFailure};

    const PEER_1_FOREIGN: &str = r#"peer_data_state{member="1",state="foreign"}"#;
    const PEER_2_FOREIGN: &str = r#"peer_data_state{member="2",state="foreign"}"#;
    const WAITS_FOR_3: &str = r#"waiting_for_member{member="3"}"#;

    /// Formats the metrics of a member in `state`. Each further series has the value 1.
    fn response(state: &str, series: &[&str]) -> String {
        let more: String = series.iter().map(|one| format!("zk_{one}\t1\n")).collect();
        format!(
            "Zxid: 0x1f\nzk_data_state{{state=\"disputed\"}}\t0\nzk_data_state{{state=\"{state}\"}}\t1\n{more}"
        )
    }

    fn report(sample: &mut Survey, id: i64, state: &str, series: &[&str]) {
        let metrics = Metrics::parse(&response(state, series));
        change(sample, id, |report| report.health_metrics = metrics);
    }

    /// Surveys `sample` while server 1 runs without serving.
    fn with_idle(mut sample: Survey, state: &str, series: &[&str]) -> Survey {
        fail(&mut sample, 1, ProbeFailure::NotServing);
        let mut survey = sample;
        survey.add_idle_response("host1:2181", &response(state, series));
        survey
    }

    fn without_quorum() -> Survey {
        let mut sample = ensemble();
        (2..=4).for_each(|id| stop(&mut sample, id));
        sample
    }

    fn may_stop(survey: &Survey) -> Vec<bool> {
        Vec::from_iter(survey.evaluate().members.iter().map(|one| one.may_stop))
    }

    #[test]
    fn a_recovering_member_is_one_warning_with_its_cause() {
        let series = [r#"data_recovery{cause="diverged"}"#, WAITS_FOR_3];
        let survey = with_idle(ensemble(), "recovering", &series);
        let verdict = survey.evaluate();
        one_blocker(
            &verdict.findings,
            &["server.1", "is recovering", "diverged"],
        );
        assert_eq!(may_stop(&survey), [true, false, false, true]);
        let checks = survey
            .diagnose(&verdict, &DiagnosisInputs::default(), &[])
            .checks;
        let data = checks.iter().find(|one| one.name == "data").unwrap();
        assert_eq!(
            (data.outcome, &data.findings),
            (CheckOutcome::Warning, &verdict.findings)
        );
    }

    #[test]
    fn a_wiped_member_is_not_shown_as_founding() {
        for (sample, is_uninitialised, expected) in [
            (ensemble(), false, MemberDataState::Recovering),
            (without_quorum(), true, MemberDataState::Recovering),
            (without_quorum(), false, MemberDataState::Founding),
        ] {
            let mut survey = with_idle(sample, "founding", &[]);
            let empty = &mut crate::survey::observations_mut(&mut survey)[0];
            empty.zxid = Some(0);
            empty.own.get_or_insert_default().is_uninitialised = is_uninitialised;
            assert_eq!(survey.integrity().members[0].state, expected);
        }
    }

    #[test]
    fn a_rolling_operation_gets_the_same_verdict_on_data() {
        let mut disputed = ensemble();
        report(&mut disputed, 1, "disputed", &[]);
        let idle = |state| with_idle(ensemble(), state, &[]);
        for survey in [idle("foreign"), idle("recovering"), disputed] {
            let mut found = crate::checks::consistency::rolling_checks(&survey, None);
            one_blocker(&found, &["server.1"]);
            found.retain(|one| one.level.is_warning());
            assert_eq!(found, survey.evaluate().findings);
        }
    }

    #[test]
    fn a_waiting_ensemble_names_the_voter_and_the_override() {
        let verdict = with_idle(without_quorum(), "recovering", &[WAITS_FOR_3]).evaluate();
        assert_eq!(
            verdict.summary,
            "Unavailable: no quorum, waiting for server.3."
        );
        assert!(
            verdict.findings[0]
                .advice
                .contains("`zooid recover -c zoo.cfg --lost 3`")
        );
        let reason = srvr_data_fault(&response("recovering", &[WAITS_FOR_3])).unwrap();
        assert!(reason.contains("waits for server.3"), "{reason}");
    }

    #[test]
    fn the_override_lists_the_zxids_of_usable_data() {
        for (cause, is_listed) in [("damaged", true), ("diverged", false)] {
            let cause = format!("data_recovery{{cause=\"{cause}\"}}");
            let survey = with_idle(without_quorum(), "recovering", &[WAITS_FOR_3, &cause]);
            let advice = &survey.evaluate().findings[0].advice;
            assert_eq!(advice.ends_with("server.1 is at zxid 0x1f"), is_listed);
        }
    }

    #[test]
    fn peers_name_a_foreign_member_whose_address_is_unknown() {
        let mut sample = ensemble();
        sample.members.remove(0);
        sample.unknown = vec![1];
        set_metric(&mut sample, 3, "synced_followers", "1");
        report(&mut sample, 2, "intact", &[PEER_1_FOREIGN]);
        let verdict = sample.evaluate();
        one_blocker(&verdict.findings, &["server.1: is foreign"]);
        assert_eq!(verdict.members[3].presence, Presence::Down);
    }

    #[test]
    fn a_foreign_member_does_not_accuse_the_others() {
        for sample in [ensemble(), without_quorum()] {
            let members = with_idle(sample, "foreign", &[PEER_2_FOREIGN])
                .integrity()
                .members;
            assert_eq!(Vec::from_iter(members.iter().map(|one| one.id)), [Some(1)]);
        }
    }

    #[test]
    fn a_serving_member_with_doubtful_data_cannot_replace_another() {
        for state in ["disputed", "recovering", "from-a-later-release"] {
            let mut sample = ensemble();
            report(&mut sample, 1, state, &[]);
            let survey = sample;
            assert_eq!(survey.evaluate().state, HealthState::Degraded);
            assert_eq!(may_stop(&survey), [true, false, false, true]);
            assert!(survey.unreliable_peers(3).contains_key(&1));
        }
    }

    #[test]
    fn possibly_lost_writes_are_a_warning_with_the_exact_zxid() {
        let mut sample = ensemble();
        let lost = r#"writes_possibly_lost{after_zxid="0xd27309800000001"}"#;
        report(&mut sample, 3, "intact", &[lost]);
        let survey = sample;
        assert!(at(&survey.evaluate().findings, Level::Risk)[0].contains("0xd27309800000001"));
        assert_eq!(may_stop(&survey), [true; 4]);
    }

    #[test]
    fn files_that_await_their_repair_are_a_warning() {
        let mut sample = ensemble();
        report(&mut sample, 1, "intact", &["scrub_repair_pending"]);
        assert_eq!(sample.evaluate().state, HealthState::Degraded);
    }

    #[test]
    fn first_starts_finished_repairs_and_routine_truncations_are_no_alarm() {
        assert_eq!(srvr_data_fault(&response("founding", &[])), None);
        let mut sample = ensemble();
        let routine = format!(r#"preserved_data_bytes{{copy="a",reason="{ROUTINE_TRUNCATION}"}}"#);
        report(&mut sample, 1, "intact", &["data_repairs_total", &routine]);
        // An outdated view of server 1, and one of a server that is no member.
        let removed = r#"peer_data_state{member="9",state="foreign"}"#;
        report(&mut sample, 2, "intact", &[PEER_1_FOREIGN, removed]);
        assert_eq!(sample.clone().evaluate().findings, []);

        let damaged = r#"preserved_data_bytes{copy="zooid-replaced.2",reason="damaged"}"#;
        report(&mut sample, 3, "intact", &["scrub_repairs_total", damaged]);
        let verdict = sample.evaluate();
        assert_eq!(
            (verdict.state, verdict.notes().count()),
            (HealthState::Healthy, 2)
        );
    }
}
