//! Evaluates the continuous backup from the members' reports.

use std::fmt;

use serde::Serialize;
use zooid_proto::zxid::counter;

use crate::checks::agreement::{differences, join};
use crate::finding::{Finding, Level};
use crate::reports::metrics::format_age;
use crate::survey::Survey;

/// The alert `ZooKeeperBackupIsOld` has the same threshold.
const MAX_AGE_SECONDS: i64 = 300;
/// How long a gap is a warning, as in the alert `ZooKeeperBackupHasGap`. It is a note until it expires.
const RECENT_GAP_SECONDS: i64 = 3600;

/// For how long after another ensemble's last upload `zooid restore` asks for the timeline.
const AMBIGUOUS_SECONDS: i64 = 7 * 86_400;

/// The state of an ensemble's continuous backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupHealth {
    /// The age of the latest restorable point in time. If none is known, it counts from 1970.
    pub restorable_age_seconds: i64,
    /// The member that writes the backup.
    pub writer: Option<String>,
}

/// The `backup` of `zooid status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupStatus {
    #[serde(flatten)]
    pub(crate) health: BackupHealth,
    state: BackupState,
    error: Option<String>,
    gap_age_seconds: Option<i64>,
    /// Another ensemble's timeline at the location, and the age of its checkpoint.
    #[serde(skip)]
    other_writer: Option<(String, i64)>,
    /// Whether no member can read the location.
    #[serde(skip)]
    is_unreachable: bool,
    #[serde(skip)]
    is_overdue: bool,
    /// Whether a member has no report, and could be the writer.
    #[serde(skip)]
    has_unqueried_member: bool,
    /// The members whose settings or key file are not in effect.
    #[serde(skip)]
    misconfigured: Vec<String>,
    #[serde(skip)]
    key_differences: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum BackupState {
    Restorable,
    Empty,
    Unknown,
}

/// Returns the most recent state that any member reports, or `None` if no member reports a backup.
pub fn backup_health(survey: &Survey) -> Option<BackupStatus> {
    let reported = survey.reports();
    let mut reports =
        Vec::from_iter(reported.filter_map(|(one, own)| Some((one.name(), own.backup.clone()?))));
    reports.sort_by_key(|(_, it)| (it.age_seconds, !it.writes));
    let (_, newest) = reports.first()?;
    let writer = (reports.iter()).find(|(_, it)| {
        it.writes && (it.is_ready || it.error.is_none()) && it.unknown_seconds.is_none()
    });
    let misconfigured = reports.iter().filter(|(_, it)| it.has_config_error);
    let mut eligible = (reports
        .iter()
        .filter(|(_, it)| it.may_write && !it.has_config_error))
    .chain(misconfigured.clone());
    let keys = survey.reports().filter_map(|(one, own)| {
        let keys = match own.backup.as_ref()?.key_fingerprint? {
            0 => "no key".to_owned(),
            fingerprint => format!("fingerprint {fingerprint}"),
        };
        Some((one, keys))
    });
    // A member that cannot read the archive does not see that a gap was filled.
    let gaps = reports.iter().filter(|(_, it)| it.is_ready || it == newest);
    Some(BackupStatus {
        health: BackupHealth {
            restorable_age_seconds: newest.age_seconds,
            writer: writer.map(|(name, _)| name.clone()),
        },
        state: match reports.iter().any(|(_, it)| it.unknown_seconds.is_none()) {
            false => BackupState::Unknown,
            true if newest.timeline.is_none() && reports.iter().any(|(_, it)| it.is_empty) => {
                // A member that lags still has an empty tree.
                match survey.serving().any(|(_, it)| counter(it.zxid) > 0) {
                    true => BackupState::Unknown,
                    false => BackupState::Empty,
                }
            }
            true => BackupState::Restorable,
        },
        error: eligible.find_map(|(name, it)| Some(format!("{name}: {}", it.error.as_ref()?))),
        gap_age_seconds: gaps.filter_map(|(_, it)| it.gap_age_seconds).min(),
        other_writer: (reports.iter().filter_map(|(_, it)| it.other_writer.clone()))
            .min_by_key(|(_, age)| *age),
        is_unreachable: reports.iter().all(|(_, it)| it.is_unreadable),
        has_unqueried_member: !survey.unknown.is_empty()
            || survey.members.iter().any(|it| it.query_failure().is_some()),
        misconfigured: misconfigured.map(|(name, _)| name.clone()).collect(),
        key_differences: differences(keys),
        is_overdue: (reports.iter())
            .any(|(_, it)| it.is_unreadable || it.unknown_seconds > Some(MAX_AGE_SECONDS))
            || reports.iter().all(|(_, it)| !it.may_write),
    })
}

impl BackupStatus {
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let level = |is_risk| if is_risk { Level::Risk } else { Level::Note };
        let age = self.health.restorable_age_seconds;
        let problem = match self.state {
            BackupState::Unknown => Some((
                self.error.is_some() || self.is_overdue,
                "no member knows of a restorable point".to_owned(),
            )),
            _ if age > MAX_AGE_SECONDS => Some((
                true,
                format!(
                    "the latest restorable point is {} old; later writes are not backed up",
                    format_age(age)
                ),
            )),
            _ if !self.misconfigured.is_empty() => Some((
                true,
                format!(
                    "the key file or the settings are not in effect on {}",
                    join(&self.misconfigured)
                ),
            )),
            _ if self.is_unreachable => Some((false, "no member can read the location".to_owned())),
            _ => (self.error.as_ref())
                .map(|_| (false, "a member cannot write it as configured".to_owned())),
        };
        let problem = problem.map(|(is_risk, text)| {
            let advice = match &self.error {
                Some(error) if !self.misconfigured.is_empty() => format!("keep any previous keys, test backup.keyFile with `zooid check-config zoo.cfg` on that member, and see the error of {error}"),
                Some(error) => format!("fix the error of {error}"),
                None if is_risk => {
                    "check that the member that backup.member names runs and has backup.location, or search the server logs for \"backup\"".to_owned()
                }
                None => "wait for the upload of a snapshot".to_owned(),
            };
            Finding::new(level(is_risk), "backup", text, advice)
        });
        let gap = self.gap_age_seconds.map(|age| {
            Finding::new(
                level(age < RECENT_GAP_SECONDS),
                "backup",
                format!("the points in a gap that ended {} ago cannot be restored", format_age(age)),
                "if backup.location was emptied or unmounted, the gap covers all earlier points; `zooid backup list --backup LOCATION` shows what you can restore; if a stopped or removed member has the missing log, run `zooid backup --backup LOCATION --data-dir DIR` on it",
            )
        });
        let other_writer = self
            .other_writer
            .iter()
            .filter(|(_, age)| *age < AMBIGUOUS_SECONDS);
        let other_writer = other_writer.map(|(timeline, age)| {
            Finding::new(
                level(*age < RECENT_GAP_SECONDS),
                "backup",
                format!("another ensemble wrote timeline {timeline} at this location {} ago, so a restore asks which timeline you mean", format_age(*age)),
                "give each ensemble its own backup.location; `zooid backup list` shows the timelines",
            )
        });
        // Not a warning, which would stall a rolling restart that changes `backup.keyFile`.
        let keys = self.key_differences.as_ref().map(|groups| {
            Finding::new(
                Level::Note,
                "backup",
                format!("the keys differ between members: {groups}"),
                "give all members the same backup.keyFile; until then, a restore can need any of these keys",
            )
        });
        problem
            .into_iter()
            .chain(gap)
            .chain(other_writer)
            .chain(keys)
            .collect()
    }
}

impl fmt::Display for BackupStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.state {
            BackupState::Restorable if self.is_unreachable => {
                let age = format_age(self.health.restorable_age_seconds);
                write!(f, "Last backup: {age} ago; the location is unreachable")
            }
            BackupState::Restorable
                if self.health.writer.is_none() && self.has_unqueried_member =>
            {
                let age = format_age(self.health.restorable_age_seconds);
                write!(
                    f,
                    "Last backup: {age} ago, no member that answered is writing it"
                )
            }
            BackupState::Restorable => self.health.fmt(f),
            BackupState::Empty => f.write_str("Last backup: none, because nothing was written yet"),
            BackupState::Unknown => f.write_str("Last backup: none known"),
        }
    }
}

impl fmt::Display for BackupHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Last backup: {} ago, ",
            format_age(self.restorable_age_seconds)
        )?;
        match &self.writer {
            Some(writer) => write!(f, "written by {writer}"),
            None => f.write_str("no member is writing it"),
        }
    }
}

/// Replaces a backup error that only an administrator may read.
pub const HIDDEN_BACKUP_ERROR: &str = "ask as an administrator, or see its log";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::self_report::BackupReport;
    use crate::testing::ensemble;

    #[test]
    fn the_most_recent_report_counts() {
        let mut survey = ensemble();
        assert!(backup_health(&survey).is_none());
        let mut report = |at: usize, age_seconds, writes| {
            survey.members[at].own.get_or_insert_default().backup = Some(BackupReport {
                age_seconds,
                writes,
                may_write: true,
                ..BackupReport::default()
            });
            backup_health(&survey).unwrap()
        };
        let old = report(0, 9000, false);
        assert_eq!(
            old.health.to_string(),
            "Last backup: 2 h ago, no member is writing it"
        );
        assert!(old.findings()[0].text.contains("2 h"));
        let new = report(1, 3, true);
        assert_eq!(
            new.health.to_string(),
            "Last backup: 3 s ago, written by server.2 (host2:2181)"
        );
        assert!(new.findings().is_empty());
    }
}
