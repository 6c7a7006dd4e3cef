//! Evaluates the continuous backup from the members' metrics.

use std::fmt;

use serde::Serialize;

use crate::ensemble::EnsembleView;
use crate::finding::{Finding, Level};
use crate::metrics::format_age;
use crate::survey::Survey;

/// The alert `ZooKeeperBackupIsOld` has the same threshold.
const MAX_AGE_SECONDS: i64 = 300;

/// The state of an ensemble's continuous backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupHealth {
    /// The age of the latest restorable point in time.
    pub restorable_age_seconds: i64,
    /// The member that writes the backup.
    pub writer: Option<String>,
}

/// Returns the most recent state that any member reports, or `None` if no member reports a backup.
pub fn backup_health(survey: &Survey) -> Option<BackupHealth> {
    let ages = survey
        .serving()
        .filter_map(|(_, report)| report.metric("backup_restorable_age_seconds"));
    let writer = survey
        .serving()
        .find(|(_, report)| report.metric("backup_writes") == Some(1));
    Some(BackupHealth {
        restorable_age_seconds: ages.min()?,
        writer: writer.map(|(member, _)| member.name()),
    })
}

impl BackupHealth {
    /// Returns a warning if the backup is too old.
    pub(crate) fn finding(&self) -> Option<Finding> {
        let text = format!(
            "the latest restorable point is {} old; later writes are not backed up",
            self.age()
        );
        let advice = "search the server logs for \"backup\" to find the cause";
        let finding = Finding::new(Level::Risk, "backup", text, advice);
        (self.restorable_age_seconds > MAX_AGE_SECONDS).then_some(finding)
    }

    fn age(&self) -> String {
        format_age(self.restorable_age_seconds)
    }
}

impl fmt::Display for BackupHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Last backup: {} ago, ", self.age())?;
        match &self.writer {
            Some(writer) => write!(f, "written by {writer}"),
            None => f.write_str("no member is writing it"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ensemble, set_metric};

    #[test]
    fn the_most_recent_report_counts() {
        let mut sample = ensemble();
        assert_eq!(BackupHealth::of(&sample), None);
        set_metric(&mut sample, 1, "backup_restorable_age_seconds", "9000.5");
        set_metric(&mut sample, 1, "backup_writes", "0.0");
        let old = BackupHealth::of(&sample).unwrap();
        assert_eq!(
            old.to_string(),
            "Last backup: 2 h ago, no member is writing it"
        );
        assert!(old.finding().unwrap().text.contains("2 h"));
        set_metric(&mut sample, 2, "backup_restorable_age_seconds", "3.2");
        set_metric(&mut sample, 2, "backup_writes", "1.0");
        let backup = BackupHealth::of(&sample).unwrap();
        assert_eq!(
            backup.to_string(),
            "Last backup: 3 s ago, written by server.2 (host2:2181)"
        );
        assert!(backup.finding().is_none());
    }
}
