//! Reads the current leader and the election that chose it from the members' reports.

use std::fmt;

use serde::Serialize;

use crate::reports::metrics::format_age;
use crate::reports::report::ServerReport;
use crate::survey::Survey;

/// An established leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// Its server ID.
    pub leader: i64,
    /// Its epoch.
    pub epoch: i64,
}

impl Leadership {
    /// Returns the leader under which a member serves. Apache ZooKeeper does not report it.
    pub fn of(report: &ServerReport) -> Option<Leadership> {
        // Both values must come from one response, or an election could lie between them.
        let metrics = &report.health_metrics;
        Some(Leadership {
            leader: metrics.number("leader_id")?,
            epoch: metrics.number("leader_epoch")?,
        })
    }
}

/// The election of the current leader, as that leader saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LastElection {
    /// The `cause` label of `elections_total`.
    pub cause: String,
    /// How long the member did not serve.
    pub duration_ms: i64,
    /// The time since it ended.
    pub age_seconds: i64,
}

/// Returns `None` if the leader does not report its elections. A follower's last election is no
/// substitute, because it may only have rejoined.
pub fn last_election(survey: &Survey) -> Option<LastElection> {
    let metrics = &survey.leader()?.1.health_metrics;
    let (series, mut labels) = metrics.series("last_election_duration_seconds").next()?;
    Some(LastElection {
        cause: labels.remove("cause")?,
        duration_ms: (metrics.float(series)? * 1000.0).round() as i64,
        age_seconds: metrics.number("last_election_age_seconds")?,
    })
}

impl fmt::Display for LastElection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (age, cause) = (format_age(self.age_seconds), self.cause.replace('_', " "));
        let duration_ms = self.duration_ms;
        write!(
            f,
            "Last election: {age} ago, took {duration_ms} ms, cause: {cause}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::metrics::Metrics;
    use crate::testing::{change, ensemble};

    #[test]
    fn only_the_leader_reports_the_last_election() {
        let text = "zk_last_election_duration_seconds{cause=\"leader_unresponsive\"}\t0.612\n\
                    zk_last_election_age_seconds\t300\n";
        let mut sample = ensemble();
        change(&mut sample, 1, |one| {
            one.health_metrics = Metrics::parse(text)
        });
        assert_eq!(last_election(&sample), None);
        change(&mut sample, 3, |one| {
            one.health_metrics = Metrics::parse(text)
        });
        assert_eq!(
            last_election(&sample).unwrap().to_string(),
            "Last election: 5 min ago, took 612 ms, cause: leader unresponsive"
        );
    }
}
