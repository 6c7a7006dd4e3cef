//! Reports the members whose access rules differ from the policy, or from those of the others.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::agreement::{differences, join};
use crate::finding::{Finding, Level};
use crate::survey::Survey;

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
    let mut findings = Vec::new();
    for (member, report) in all {
        let mut add = |level, text: &str, advice| {
            findings.push(Finding::new(level, member.name(), text, advice))
        };
        let Some(report) = report else {
            if has_rules {
                let text = "ignores the replicated users and login settings, so it may admit other clients";
                add(
                    Level::Risk,
                    text,
                    "run this release on it; until then, keep its own files as strict as the policy",
                );
            }
            continue;
        };
        let effect = match report.is_closed {
            true => "admits only administrators",
            false => "keeps its previous access rules",
        };
        if let Some(why) = &report.invalid {
            let advice = "upgrade it if a later release wrote the policy; otherwise run `zooid reload --reset-policy -c zoo.cfg`";
            add(
                Level::Risk,
                &format!("{effect}, because the policy is invalid: {why}"),
                advice,
            );
        } else if let Some(why) = &report.conflict {
            let advice =
                "correct its zoo.cfg and restart it, or run `zooid reload --unset KEY -c zoo.cfg`";
            add(
                Level::Risk,
                &format!("{effect}, because it cannot apply the policy: {why}"),
                advice,
            );
        } else if report.unconfirmed_after.is_some() {
            let text = "admits only administrators, because it may have missed a change of the others' access rules";
            let advice = "start and upgrade all other members. If it still waits, repeat or undo their own changes of users and logins. \
                          `zooid reload --accept-policy -c zoo.cfg` on its host also ends the wait, but can bring back removed users";
            add(Level::Risk, text, advice);
        } else if has_rules && report.fingerprint == 0 {
            let text = "is embedded in a program that cannot reload, so its access rules were not compared";
            let advice = "run it with `zooid serve`; until then, keep its own files as strict as those of the others";
            add(Level::Risk, text, advice);
        }
        if let Some(why) = &report.save_error {
            let advice = "make the file writable; Apache ZooKeeper and earlier releases would start without the policy";
            add(
                Level::Note,
                &format!("cannot save the policy in its files: {why}"),
                advice,
            );
        }
        if !report.unsaved.is_empty() {
            let text = format!(
                "the policy overrides its files for {}",
                join(report.unsaved.iter().take(MAX_DETAILS))
            );
            let advice = "change these with `zooid reload` or `zooid user`. An earlier release would use the files";
            add(Level::Note, &text, advice);
        }
        if !report.local_changes.is_empty() {
            let text = format!(
                "has changes that a new disk would lose: {}",
                join(report.local_changes.keys())
            );
            let advice = "they join the policy once all members have them. Otherwise repeat or undo them with `zooid reload` or `zooid user`";
            add(Level::Note, &text, advice);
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
    let current = reports.filter(|it| {
        Some(it.1.version) == newest
            && (!it.1.is_closed || it.1.unconfirmed_after.is_some())
            && it.1.fingerprint != 0
    });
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
    let opposed = join(current.filter(|it| it.1.is_opposed).map(|it| it.0.name()));
    let passwords = (!opposed.is_empty()).then(|| {
        format!("a password or another change is not the same on {opposed} as on another member")
    });
    if let Some(text) = text.or(passwords) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::observations_mut;

    fn survey(versions: [i64; 3]) -> Survey {
        let mut survey = Survey::new(crate::testing::ensemble());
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
