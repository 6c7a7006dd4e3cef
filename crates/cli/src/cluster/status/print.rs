//! Formats a verdict as one screen.

use zooid_health::{
    HealthState, Presence, RosterEntry, Survey, Verdict, backup_health, last_election,
    leader_priorities,
};
use zooid_model::api::integrity::Integrity;

use crate::shared::ensemble::print::{SCREEN_WIDTH, marked_findings, wrap};
use crate::terminal::text::{self, ColumnAlignment, table};

pub(super) fn text(survey: &Survey, verdict: &Verdict) -> String {
    let integrity = survey.integrity();
    let roster = survey.roster(verdict);
    let rows = roster.iter().map(|entry| row(survey, &integrity, entry));
    let head = [
        ColumnAlignment::Number("id"),
        ColumnAlignment::Text("address"),
        ColumnAlignment::Text("role"),
        ColumnAlignment::Text("version"),
        ColumnAlignment::Number("lag"),
        ColumnAlignment::Number("clients"),
        ColumnAlignment::Number("disk"),
        ColumnAlignment::Number("stop"),
    ];
    let lines = table(head, &rows.collect::<Vec<_>>(), SCREEN_WIDTH);
    let mut out = format!("{}\n\n{}\n", verdict.summary, lines.join("\n"));
    if verdict.state != HealthState::Unavailable && integrity.groups.is_empty() {
        out.push('\n');
        wrap(&mut out, "", &survey.describe_size(), SCREEN_WIDTH);
        if let Some(election) = last_election(survey) {
            wrap(
                &mut out,
                "",
                &text::shown(&election.to_string()),
                SCREEN_WIDTH,
            );
        }
        if let Some(priorities) = leader_priorities(survey) {
            wrap(&mut out, "", &priorities.to_string(), SCREEN_WIDTH);
        }
        if let Some(history) = survey.history_span() {
            wrap(&mut out, "", &history.to_string(), SCREEN_WIDTH);
        }
        if let Some(backup) = backup_health(survey) {
            wrap(&mut out, "", &backup.to_string(), SCREEN_WIDTH);
        }
    }
    if !verdict.findings.is_empty() {
        out.push('\n');
    }
    marked_findings(&mut out, 0, &verdict.findings);
    out
}

fn row(survey: &Survey, integrity: &Integrity, entry: &RosterEntry<'_>) -> [String; 8] {
    let (id, member, verdict) = (entry.id, entry.member, entry.verdict);
    let role = text::shown(&entry.role);
    let or_unknown = |value: Option<String>| value.unwrap_or_else(|| "?".to_owned());
    let id = or_unknown(id.map(|id| id.to_string()));
    let address = or_unknown(member.map(|one| text::shown(&one.address)));
    let stop = match verdict.presence {
        Presence::Up if verdict.may_stop => "yes",
        Presence::Up => "NO",
        Presence::Down | Presence::Unknown => "-",
    };
    let Some(Ok(report)) = member.map(|one| &one.report) else {
        return [&id, &address, &role, "-", "-", "-", "-", stop].map(str::to_owned);
    };
    let sessions = report.clients.get().map(|clients| clients.sessions);
    let lag = member
        .and_then(|one| survey.lag_of(one))
        .filter(|_| integrity.groups.is_empty());
    [
        id,
        address,
        role,
        text::shown(&report.to_string()),
        or_unknown(lag.map(|lag| lag.to_string())),
        sessions.unwrap_or(report.connections).to_string(),
        or_unknown(report.disk.map(|disk| text::bytes(disk.total()))),
        stop.to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use zooid_health::testing::{ensemble, set_metric, stop};

    use super::*;

    #[test]
    fn the_screen_has_eighty_columns() {
        let mut sample = ensemble();
        stop(&mut sample, 2);
        set_metric(&mut sample, 3, "synced_followers", "1");
        zooid_health::testing::edit(&mut sample, 1, |it| {
            it.address = format!("{}.example.com:2181", "zookeeper-".repeat(9))
        });
        let survey = sample;
        let screen = text(&survey, &survey.evaluate());
        let too_wide = screen.lines().find(|line| text::width(line) > SCREEN_WIDTH);
        assert_eq!(too_wide, None, "{screen}");
        assert!(
            screen.contains("! server.2") && screen.contains("DOWN"),
            "{screen}"
        );
    }
}
