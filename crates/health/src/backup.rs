//! Evaluates the continuous backup from the members' reports.

use std::fmt;

use serde::Serialize;
use zooid_proto::zxid::counter;

use crate::agreement::{differences, join};
use crate::finding::{Finding, Level};
use crate::metrics::format_age;
use crate::self_report::BackupReport;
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
    /// The members that run release 0.1.1, if the backup can be encrypted.
    #[serde(skip)]
    unknown_keys: Vec<String>,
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
    // Release 0.1.1 has only metrics, and reports its uptime as the age of an unknown point. That age counts only
    // if no member reads the archive.
    let mut released = Vec::from_iter(survey.serving().filter_map(|(member, metrics)| {
        let report = BackupReport {
            writes: metrics.metric("backup_writes") == Some(1),
            age_seconds: metrics.metric("backup_restorable_age_seconds")?,
            ..BackupReport::default()
        };
        Some((member.name(), report))
    }));
    released.retain(|(name, _)| reports.iter().all(|(other, _)| other != name));
    let unknown_keys = if reports.is_empty() {
        // No member says whether the backup is encrypted.
        let writers = survey.serving().filter(|(_, it)| {
            it.metric("backup_writes") == Some(1)
                && matches!(it.kind.zooid_version(), Some("0.1.0" | "0.1.1"))
        });
        writers.map(|(member, _)| member.name()).collect()
    } else if reports.iter().any(|(_, it)| it.key_fingerprint > Some(0)) {
        released.iter().map(|(name, _)| name.clone()).collect()
    } else {
        Vec::new()
    };
    if reports.is_empty() {
        reports.append(&mut released);
    }
    let released_writer = released.iter().find(|(_, it)| it.writes);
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
            writer: writer.or(released_writer).map(|(name, _)| name.clone()),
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
        unknown_keys,
        key_differences: differences(keys),
        is_overdue: match released_writer {
            // The location may be a directory on that member's host.
            Some((_, it)) => it.age_seconds > MAX_AGE_SECONDS,
            None => {
                (reports.iter())
                    .any(|(_, it)| it.is_unreadable || it.unknown_seconds > Some(MAX_AGE_SECONDS))
                    || reports.iter().all(|(_, it)| !it.may_write)
            }
        },
    })
}

impl BackupStatus {
    fn writer_with_unknown_keys(&self) -> Option<&String> {
        let writer = self.health.writer.as_ref();
        writer.filter(|name| self.unknown_keys.contains(name))
    }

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
        let unknown_keys = self.unknown_keys.iter().map(|name| {
            Finding::new(
                Level::Note,
                name,
                "runs a release that cannot change backup keys safely",
                "upgrade all members before you change the key, and keep previous keys until their backups expire",
            )
        });
        // Not a warning, which would stall every upgrade of an ensemble with an encrypted backup.
        let unknown_writer = self.writer_with_unknown_keys().map(|_| {
            Finding::new(
                Level::Note,
                "backup",
                "the writer's keys are unknown; if the key was changed, a restore can need every key that was used",
                "`zooid backup verify --backup LOCATION --key-file FILE` shows how far a key restores",
            )
        });
        problem
            .into_iter()
            .chain(gap)
            .chain(other_writer)
            .chain(keys)
            .chain(unknown_writer)
            .chain(unknown_keys)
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
            BackupState::Restorable if self.writer_with_unknown_keys().is_some() => {
                write!(f, "{} with unknown keys", self.health)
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
    use crate::report::ServerImplementation;
    use crate::testing::{change, ensemble, set_metric};

    #[test]
    fn the_most_recent_report_counts() {
        let mut sample = ensemble();
        assert_eq!(backup_health(&sample).map(|it| it.health), None);
        set_metric(&mut sample, 1, "backup_restorable_age_seconds", "9000.5");
        set_metric(&mut sample, 1, "backup_writes", "0.0");
        let old = backup_health(&sample).map(|it| it.health).unwrap();
        assert_eq!(
            old.to_string(),
            "Last backup: 2 h ago, no member is writing it"
        );
        let findings = |sample: &Survey| backup_health(&sample).unwrap().findings();
        assert!(findings(&sample)[0].text.contains("2 h"));
        set_metric(&mut sample, 2, "backup_restorable_age_seconds", "3.2");
        set_metric(&mut sample, 2, "backup_writes", "1.0");
        let backup = backup_health(&sample).map(|it| it.health).unwrap();
        assert_eq!(
            backup.to_string(),
            "Last backup: 3 s ago, written by server.2 (host2:2181)"
        );
        assert!(findings(&sample).is_empty());

        // A member that reads the archive finds nothing, so the 3 s are the writer's uptime.
        let mut survey = sample;
        let backup = Some(BackupReport {
            age_seconds: 1_800_000_000,
            unknown_seconds: Some(3),
            key_fingerprint: Some(7),
            ..BackupReport::default()
        });
        let reader = &mut crate::survey::observations_mut(&mut survey)[2];
        reader.own.get_or_insert_default().backup = backup;
        assert_eq!(backup_health(&survey).unwrap().state, BackupState::Unknown);
        assert_eq!(backup_health(&survey).unwrap().unknown_keys.len(), 2);
    }

    #[test]
    fn the_keys_are_unknown_before_the_first_member_is_upgraded() {
        for (version, is_unknown) in [("0.1.1", true), ("0.1.2", false)] {
            let mut sample = ensemble();
            set_metric(&mut sample, 2, "backup_restorable_age_seconds", "3");
            set_metric(&mut sample, 2, "backup_writes", "1");
            change(&mut sample, 2, |it| {
                it.kind = ServerImplementation::Zooid(version.to_owned())
            });
            let status = backup_health(&sample).unwrap();
            assert_eq!(status.writer_with_unknown_keys().is_some(), is_unknown);
        }
    }

    #[test]
    fn the_keys_of_a_released_writer_are_shown_as_unknown() {
        for (is_released_writer, fingerprint, is_unknown) in
            [(true, 7, true), (true, 0, false), (false, 7, false)]
        {
            let mut sample = ensemble();
            let writes = if is_released_writer { "1" } else { "0" };
            set_metric(&mut sample, 2, "backup_restorable_age_seconds", "3");
            set_metric(&mut sample, 2, "backup_writes", writes);
            let mut survey = sample;
            let upgraded = &mut crate::survey::observations_mut(&mut survey)[2];
            upgraded.own.get_or_insert_default().backup = Some(BackupReport {
                writes: !is_released_writer,
                key_fingerprint: Some(fingerprint),
                ..BackupReport::default()
            });
            let status = backup_health(&survey).unwrap();
            assert_eq!(
                status.to_string().ends_with("with unknown keys"),
                is_unknown
            );
            let mut findings = status.findings().into_iter();
            assert_eq!(findings.any(|it| it.text.contains("every key")), is_unknown);
        }
    }
}
