//! Reports the members whose access rules differ from the policy, or from those of the others.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::checks::agreement::{differences, join};
use crate::finding::{Finding, Level};
use crate::reports::self_report::{AccessReport, IsolationReport, SelfReport};
use crate::survey::Survey;

/// Why a member that cannot establish its access rules is not ready.
pub const REFUSES_CLIENTS: &str = "this member admits only administrators, because it cannot apply the policy. Run `zooid status -c zoo.cfg` for the next step";

/// The number of differing rules that a finding names.
const MAX_DETAILS: usize = 5;

/// How long members may take to report a new policy.
const POLICY_TIMEOUT: Duration = Duration::from_secs(3);
const RESAMPLE_INTERVAL: Duration = Duration::from_millis(200);

/// Postpones a verdict while a new policy is reaching the members, so that an ordinary change raises no alarm.
/// A lasting lag costs one timeout, however many verdicts follow.
#[derive(Debug)]
pub struct PolicyWait {
    timeout: Duration,
    deadline: Option<Instant>,
}

impl Default for PolicyWait {
    fn default() -> PolicyWait {
        PolicyWait::new(POLICY_TIMEOUT)
    }
}

impl PolicyWait {
    /// Waits for up to `timeout` per lag.
    pub fn new(timeout: Duration) -> PolicyWait {
        PolicyWait {
            timeout,
            deadline: None,
        }
    }

    /// Returns how long to wait before sampling again, or `None` if the verdict is due.
    pub fn delay(&mut self, survey: &Survey, now: Instant) -> Option<Duration> {
        let is_lagging = !behind_policy(survey).is_empty();
        self.deadline = is_lagging.then(|| self.deadline.unwrap_or(now + self.timeout));
        (now < self.deadline?).then_some(RESAMPLE_INTERVAL)
    }
}

/// Whether a member admits only administrators, given its response to `srvr zooid`.
pub fn srvr_refuses_clients(response: &str) -> bool {
    SelfReport::parse(response).is_some_and(|own| refuses_clients(&own))
}

pub(crate) fn refuses_clients(own: &SelfReport) -> bool {
    own.access.as_ref().is_some_and(|it| it.is_closed)
}

/// Names the serving members that have yet to report the newest policy, so that their rules cannot be compared.
fn behind_policy(survey: &Survey) -> Vec<String> {
    let serving = survey.reports().filter(|(one, _)| one.report.is_ok());
    let all = Vec::from_iter(serving.filter_map(|(one, own)| Some((one, own.access.as_ref()?))));
    let newest = all.iter().map(|(_, it)| it.version).max();
    let behind = all.iter().filter(|(_, it)| {
        Some(it.version) < newest && it.invalid.is_none() && it.conflict.is_none()
    });
    behind.map(|(one, _)| one.name()).collect()
}

/// Whether a subtree ACL denies writes to `/` without a login, on every member that serves.
pub(crate) fn protects_root(survey: &Survey) -> bool {
    let mut serving = survey.members.iter().filter(|one| one.report.is_ok());
    serving.all(|one| {
        let access = one.own.as_ref().and_then(|it| it.access.as_ref());
        (access.and_then(|it| it.isolation.as_ref())).is_some_and(|it| it.protects_root)
    })
}

pub(crate) fn findings(survey: &Survey) -> Vec<Finding> {
    let serving = survey.members.iter().filter(|one| one.report.is_ok());
    let all = serving.map(|one| {
        (
            &one.sample,
            one.own.as_ref().and_then(|it| it.access.as_ref()),
        )
    });
    let reports = all
        .clone()
        .filter_map(|(member, report)| Some((member, report?)));
    let has_rules = reports.clone().any(|it| it.1.has_access_rules);
    let uses_secret_passwords = reports.clone().any(|it| it.1.uses_secret_passwords());
    let isolation = Vec::from_iter(reports.clone().filter_map(|it| it.1.isolation.as_ref()));
    let mut findings = Vec::new();
    for (member, report) in all {
        let mut add = |level, text: &str, advice: &str| {
            findings.push(Finding::new(level, member.name(), text, advice))
        };
        check_isolation(
            report.and_then(|it| it.isolation.as_ref()),
            &isolation,
            uses_secret_passwords,
            &mut add,
        );
        match report {
            Some(report) => {
                check_policy(report, has_rules, &mut add);
                check_files(report, &mut add);
            }
            None if has_rules => add(
                Level::Risk,
                "ignores the replicated users and login settings, so it may admit other clients",
                "upgrade it to this release of Zooid; until then, keep its own files as strict as the policy",
            ),
            None => {}
        }
    }
    for name in behind_policy(survey) {
        let text = "has not reported the newest policy, so its access rules were not compared";
        findings.push(Finding::new(
            Level::Risk,
            name,
            text,
            "check its replication lag, and the disks that hold its zoo.cfg and dataDir",
        ));
    }
    let newest = reports.clone().map(|it| it.1.version).max();
    let current = reports
        .filter(|it| Some(it.1.version) == newest && !it.1.is_closed && it.1.fingerprint != 0);
    let fingerprints = current
        .clone()
        .map(|(member, it)| (member, format!("fingerprint {}", it.fingerprint)));
    let text = differences(fingerprints).map(|groups| {
        let is_detailed = current.clone().all(|it| !it.1.rules.is_empty());
        let names = BTreeSet::from_iter(current.clone().flat_map(|it| it.1.rules.keys()));
        let details = names
            .into_iter()
            .filter(|_| is_detailed)
            .filter_map(|name| {
                let values = current.clone().map(|(member, it)| {
                    (
                        member,
                        it.rules.get(name).map_or("unset", |it| it).to_owned(),
                    )
                });
                Some(format!("{name} is {}", differences(values)?))
            });
        match Vec::from_iter(details.take(MAX_DETAILS)).join(". ") {
            details if details.is_empty() => {
                format!("{groups}. An administrator's context shows which rules")
            }
            details => details,
        }
    });
    if let Some(text) = text {
        let advice =
            "set the intended value with `zooid reload --set` or `zooid user`, or in every zoo.cfg";
        findings.push(Finding::new(
            Level::Risk,
            "access rules",
            format!("differ between members: {text}"),
            advice,
        ));
    }
    findings
}

/// Reports a member that lets applications reach each other's nodes or sessions. `all` are the reports of the ensemble.
fn check_isolation(
    own: Option<&IsolationReport>,
    all: &[&IsolationReport],
    uses_secret_passwords: bool,
    add: &mut impl FnMut(Level, &str, &str),
) {
    if own.is_none() && all.iter().any(|it| it.subtree_acls > 0) {
        add(
            Level::Risk,
            "cannot enforce the subtree ACLs, so its clients may read and change other applications' nodes",
            "stop it, or upgrade it to this release of Zooid",
        );
    }
    if own.is_none() && uses_secret_passwords {
        add(
            Level::Risk,
            "does not know secret session passwords: a client that moves to it loses its session, and any client can take one over",
            "upgrade it to this release of Zooid. Otherwise run `zooid reload --partial --set session.secretPasswords=false`",
        );
    }
    if own.is_some_and(|it| it.lacks_secret) {
        add(
            Level::Risk,
            "gives new sessions public passwords, because it could not commit a secret",
            "its log has the cause; the leader must run this release of Zooid, and accept writes",
        );
    }
}

/// Reports why a member does not enforce the policy.
fn check_policy(report: &AccessReport, has_rules: bool, add: &mut impl FnMut(Level, &str, &str)) {
    let effect = |otherwise| {
        if report.is_closed {
            "admits only administrators"
        } else {
            otherwise
        }
    };
    if let Some(why) = &report.invalid {
        add(
            Level::Risk,
            &format!(
                "{}, because the policy is invalid: {why}",
                effect("keeps its previous access rules")
            ),
            "upgrade it if a later release wrote the policy; otherwise run `zooid reload --reset-policy -c zoo.cfg`",
        );
    } else if let Some(why) = &report.conflict {
        add(
            Level::Risk,
            &format!(
                "{}, because it cannot apply the policy: {why}",
                effect("ignores a setting")
            ),
            "correct its zoo.cfg and run `zooid reload`, or run `zooid reload --unset KEY -c zoo.cfg`",
        );
    } else if has_rules && report.fingerprint == 0 {
        add(
            Level::Risk,
            "is embedded in a program that cannot reload, so its access rules were not compared",
            "run it with `zooid serve`; until then, keep its own files as strict as those of the others",
        );
    }
}

/// Reports where a member's files differ from the policy.
fn check_files(report: &AccessReport, add: &mut impl FnMut(Level, &str, &str)) {
    if !report.stricter.is_empty() {
        let options = report
            .stricter
            .iter()
            .map(|key| match report.unset.contains(key) {
                true => format!("--set {key}=VALUE"),
                false => format!("--unset {key}"),
            });
        add(
            Level::Risk,
            &format!(
                "admits clients that its configuration would refuse, because a run-time change overrides {}",
                join(&report.stricter)
            ),
            &format!(
                "return to the configuration with `zooid reload {}`. To keep the change, delete the line and reload",
                Vec::from_iter(options).join(" ")
            ),
        );
    }
    if let Some(why) = &report.users_error {
        add(
            Level::Risk,
            &format!("keeps its previous users, because it cannot read its password file: {why}"),
            "correct the file; the member reads it again within two seconds",
        );
    }
    let others = report
        .overridden
        .iter()
        .filter(|name| !report.stricter.contains(name));
    let others = join(others.take(MAX_DETAILS));
    if !others.is_empty() {
        add(
            Level::Note,
            &format!("run-time changes override its files for {others}"),
            "`zooid reload --dry-run` shows the values in force, and how to return to the files",
        );
    }
    if let Some(why) = &report.save_error {
        add(
            Level::Note,
            &format!("cannot save its settings in dataDir: {why}"),
            "make the file writable; an earlier release would start without the policy",
        );
    }
    if !report.local_changes.is_empty() {
        add(
            Level::Note,
            &format!(
                "has local overrides that a new disk would lose: {}",
                join(report.local_changes.keys())
            ),
            "they join the policy once all members have them. Otherwise undo the edit or the command",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::observations_mut;

    fn survey(versions: [i64; 3]) -> Survey {
        let mut survey = crate::testing::ensemble();
        for (member, version) in observations_mut(&mut survey).iter_mut().zip(versions) {
            let own = member.own.get_or_insert_default();
            own.access.get_or_insert_default().version = version;
        }
        survey
    }

    #[test]
    fn rules_without_a_fingerprint_are_a_risk() {
        let mut survey = survey([2, 2, 2]);
        assert!(findings(&survey).is_empty());
        for member in &mut observations_mut(&mut survey)[1..] {
            let access = member
                .own
                .get_or_insert_default()
                .access
                .get_or_insert_default();
            (access.version, access.has_access_rules, access.fingerprint) = (2, true, 7);
        }
        let levels = Vec::from_iter(findings(&survey).iter().map(|it| it.level));
        assert_eq!(levels, [Level::Risk]);
    }

    fn change(survey: &mut Survey, index: usize, change: impl FnOnce(&mut AccessReport)) {
        let own = observations_mut(survey)[index].own.get_or_insert_default();
        change(own.access.get_or_insert_default());
    }

    #[test]
    fn only_a_stricter_line_that_is_overridden_is_a_risk() {
        let mut survey = survey([2, 2, 2]);
        change(&mut survey, 0, |it| {
            it.overridden = vec!["api.access".to_owned(), "maxCnxns".to_owned()]
        });
        assert_eq!(
            Vec::from_iter(findings(&survey).iter().map(|it| it.level)),
            [Level::Note]
        );
        change(&mut survey, 0, |it| {
            it.stricter = vec!["api.access".to_owned()]
        });
        let found = findings(&survey);
        assert!(found[0].level == Level::Risk && found[0].text.ends_with("overrides api.access"));
        assert!(found[1].text.ends_with("files for maxCnxns"));
    }

    #[test]
    fn a_voter_that_refuses_clients_cannot_replace_another() {
        let mut survey = survey([2, 2, 2]);
        let may_stop = |survey: &Survey| {
            Vec::from_iter(survey.evaluate().members.iter().map(|it| it.may_stop))
        };
        assert_eq!(may_stop(&survey), [true; 4]);
        change(&mut survey, 0, |it| it.is_closed = true);
        assert_eq!(may_stop(&survey), [true, false, false, true]);
        change(&mut survey, 1, |it| it.is_closed = true);
        assert_eq!(may_stop(&survey), [true, true, false, true]);
    }

    #[test]
    fn each_lag_is_awaited_once() {
        let (mut wait, start) = (PolicyWait::default(), Instant::now());
        let mut waits = |versions, timeouts| {
            wait.delay(&survey(versions), start + POLICY_TIMEOUT * timeouts)
                .is_some()
        };
        assert!(waits([2, 1, 2], 0));
        assert!(!waits([2, 1, 2], 1));
        assert!(!waits([3, 1, 3], 2));
        assert!(!waits([3, 3, 3], 3));
        assert!(waits([4, 3, 3], 4));
    }
}
