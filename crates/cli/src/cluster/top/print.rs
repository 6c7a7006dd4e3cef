//! Formats the activity of one interval as the lines of a screen.

use zooid_health::activity::{Activity, MemberActivity};
use zooid_health::ranking::{Load, Rankings, rankings};
use zooid_health::{HealthState, Presence, RosterEntry, Survey, WHITELIST};

use crate::terminal::text::{self, ColumnAlignment, fit, table};

/// Clients, subtrees, paths and watchers.
const LISTS: usize = 4;

/// Returns the number of lines needed if each list has `entries` entries.
pub(super) fn height(activity: &Activity, entries: usize) -> usize {
    header_height(activity) + LISTS * (entries + 2)
}

/// The totals, and two tables with a heading and a blank line each.
fn header_height(activity: &Activity) -> usize {
    1 + (activity.members.len() + 2) + (activity.stages.len().max(1) + 2)
}

/// Whether a member would show an administrator more of its traffic.
pub(super) fn needs_administrator(survey: &Survey) -> bool {
    survey.reports().any(|(member, own)| {
        member
            .report
            .as_ref()
            .is_ok_and(|report| own.hides_traffic || report.metrics.is_refused())
    })
}

/// Returns at most `lines` lines of at most `columns` columns.
pub(super) fn text(
    survey: &Survey,
    activity: &Activity,
    columns: usize,
    lines: usize,
) -> Vec<String> {
    let total = |rate: fn(&MemberActivity) -> Option<f64>| {
        // `sum` would return -0 for no values.
        let rates = activity.members.iter().filter_map(rate);
        rates.fold(0.0, |total, rate| total + rate)
    };
    let verdict = survey.evaluate();
    let (roster, outsiders) = (survey.roster(&verdict), survey.outsiders());
    let rankings = &rankings(survey);
    let listed = || {
        roster
            .iter()
            .filter(|one| one.id.is_none_or(|id| !outsiders.contains_key(&id)))
    };
    let mut out = vec![format!(
        "{} of {} members up   {} requests/s   {}/s in   {}/s out",
        listed()
            .filter(|one| one.verdict.presence == Presence::Up)
            .count(),
        match survey.membership().is_some() || survey.is_standalone() {
            true => listed().count().to_string(),
            false => "?".to_owned(),
        },
        text::count(total(|one| one.requests_per_second)),
        text::bytes(total(|one| one.bytes_in_per_second) as u64),
        text::bytes(total(|one| one.bytes_out_per_second) as u64),
    )];
    out.push(String::new());
    out.extend(members(&roster, activity, columns));
    out.push(String::new());
    out.extend(stages(activity, columns));
    let entries = lines.saturating_sub(header_height(activity)) / LISTS;
    let entries = entries.saturating_sub(2).max(1);
    out.extend(loads(activity, rankings, entries, columns));
    let mut list = |unit, title, ranked: &mut dyn Iterator<Item = (f64, &str, &str)>| {
        let rows = ranked.map(|(value, name, detail)| {
            [text::count(value), text::shown(name), text::shown(detail)]
        });
        // A rate that has decayed to 0 is not worth a line.
        let rows: Vec<_> = rows.take_while(|row| row[0] != "0").take(entries).collect();
        if !rows.is_empty() {
            let head = [
                ColumnAlignment::Number(unit),
                ColumnAlignment::Text(title),
                ColumnAlignment::Text(""),
            ];
            out.push(String::new());
            out.extend(table(head, &rows, columns));
        }
    };
    let paths = activity.paths.iter();
    let mut paths = paths.map(|one| (one.requests_per_second, &*one.path, &*one.kind));
    list("requests/s", "busiest paths", &mut paths);
    let clients = activity.clients.iter();
    let mut clients = clients.map(|one| (one.requests_per_second, &*one.client, ""));
    if rankings.client_loads.is_empty() {
        list("requests/s", "busiest clients", &mut clients);
    }
    let watchers = activity.watchers.iter();
    let mut watchers = watchers.map(|one| (one.watches, &*one.session, &*one.client));
    list("watches", "sessions with most watches", &mut watchers);

    let unknown = activity.members.iter().filter(|one| one.is_unknown);
    let mut warnings: Vec<String> = unknown
        .filter_map(|one| {
            Some(text::shown(&format!(
                "! {}: {}",
                one.address,
                one.error.as_ref()?
            )))
        })
        .collect();
    if !activity.refused.is_empty() {
        let members = text::shown(&activity.refused.join(", "));
        warnings.push(format!("! mntr is not allowed on {members}"));
        warnings.push(format!("  -> {WHITELIST} in zoo.cfg"));
    }
    if needs_administrator(survey) {
        warnings
            .push("! the busiest paths and clients are shown only to an administrator".to_owned());
        warnings.push(
            "  -> use an administrator's --context, or -c zoo.cfg on a member's host".to_owned(),
        );
    }
    if verdict.state != HealthState::Healthy {
        warnings.push(format!("! {}", verdict.summary));
        warnings.push("  -> zooid status shows the details".to_owned());
    }
    out.truncate(lines.saturating_sub(warnings.len()));
    out.extend(warnings);
    let lines = out.iter().take(lines);
    lines
        .map(|line| fit(line, columns).trim_end().to_owned())
        .collect()
}

/// Returns the tables of clients and subtrees by cost and growth, each after a blank line.
fn loads(activity: &Activity, rankings: &Rankings, entries: usize, columns: usize) -> Vec<String> {
    use ColumnAlignment::{Number, Text};
    let cells = |load: &Load| {
        let growth = text::bytes(load.growth_bytes_per_second as u64);
        [
            text::count(load.cost_per_second),
            growth,
            text::shown(&load.name),
        ]
    };
    let mut out = Vec::new();
    if !rankings.client_loads.is_empty() {
        let rows = rankings.client_loads.iter().take(entries).map(|load| {
            let [cost, growth, name] = cells(load);
            let rate = activity.clients.iter().find(|one| one.client == load.name);
            let requests = rate.map_or("-".to_owned(), |one| text::count(one.requests_per_second));
            let delayed = format!("{:.1}", load.delayed_connections.unwrap_or(0.0));
            [cost, growth, requests, delayed, name]
        });
        let head = [
            Number("cost/s"),
            Number("growth/s"),
            Number("requests/s"),
            Number("delayed"),
            Text("busiest clients"),
        ];
        out.push(String::new());
        out.extend(table(head, &Vec::from_iter(rows), columns));
    }
    if !rankings.subtree_loads.is_empty() {
        let rows = rankings.subtree_loads.iter().take(entries).map(cells);
        let head = [
            Number("cost/s"),
            Number("growth/s"),
            Text("busiest subtrees"),
        ];
        out.push(String::new());
        out.extend(table(head, &Vec::from_iter(rows), columns));
    }
    out
}

fn members(roster: &[RosterEntry<'_>], activity: &Activity, columns: usize) -> Vec<String> {
    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let bytes = |rate: Option<f64>| or_dash(rate.map(|rate| text::bytes(rate as u64)));
    let rows = roster.iter().map(|entry| {
        let id = entry.id.map_or("?".to_owned(), |id| id.to_string());
        let address = entry.member.map(|member| &member.address);
        let Some(one) = activity
            .members
            .iter()
            .find(|one| Some(&one.address) == address)
        else {
            return [&id, "?", &entry.role, "-", "-", "-", "-", "-", "-"].map(str::to_owned);
        };
        [
            id,
            text::shown(&one.address),
            text::shown(&entry.role),
            or_dash(one.lag.map(|lag| lag.to_string())),
            or_dash(one.requests_per_second.map(text::count)),
            bytes(one.bytes_in_per_second),
            bytes(one.bytes_out_per_second),
            or_dash(one.outstanding.map(|count| count.to_string())),
            one.connections.to_string(),
        ]
    });
    let head = [
        ColumnAlignment::Number("id"),
        ColumnAlignment::Text("address"),
        ColumnAlignment::Text("role"),
        ColumnAlignment::Number("lag"),
        ColumnAlignment::Number("req/s"),
        ColumnAlignment::Number("in/s"),
        ColumnAlignment::Number("out/s"),
        ColumnAlignment::Number("in flight"),
        ColumnAlignment::Number("clients"),
    ];
    table(head, &rows.collect::<Vec<_>>(), columns)
}

fn stages(activity: &Activity, columns: usize) -> Vec<String> {
    if activity.stages.is_empty() {
        let text = match activity.refused.is_empty() {
            true => "no writes",
            false => "write latency unknown",
        };
        return vec![text.to_owned()];
    }
    let rows = activity.stages.iter().map(|one| {
        [
            one.name.to_owned(),
            format!("{:.2}", one.mean_ms),
            one.p99_ms
                .map_or("-".to_owned(), |p99| format!("< {p99:.2}")),
        ]
    });
    let head = [
        ColumnAlignment::Text("stage"),
        ColumnAlignment::Number("mean ms"),
        ColumnAlignment::Number("p99 ms"),
    ];
    table(head, &rows.collect::<Vec<_>>(), columns)
}

#[cfg(test)]
mod tests {
    use zooid_health::testing::{ensemble, set_metric, stop};

    use super::*;

    #[test]
    fn the_output_fits_the_screen() {
        let mut sample = ensemble();
        stop(&mut sample, 2);
        for number in 0..50 {
            let path = format!("/{}{number}", "long/".repeat(30));
            let name = format!("hot_path_requests_per_second{{path=\"{path}\",kind=\"read\"}}");
            set_metric(&mut sample, 1, &name, "5");
        }
        let activity = zooid_health::activity::between(&sample, &sample, 0.0);
        assert_eq!(activity.paths.len(), 50);
        for (columns, lines) in [(80, 24), (40, 10), (200, 60)] {
            let screen = text(&sample, &activity, columns, lines);
            assert!(screen.len() <= lines, "{screen:#?}");
            assert!(
                screen.iter().all(|line| text::width(line) <= columns),
                "{screen:#?}"
            );
        }
    }
}
