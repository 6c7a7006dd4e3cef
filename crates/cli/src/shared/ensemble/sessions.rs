//! Formats client sessions and their histories.

use std::fmt::Write as _;

use zooid_model::api::session_history::SessionHistory;
use zooid_ops::clients::sessions::Session;
use zooid_subtree::display::Time;

use crate::terminal::text::ColumnAlignment::{Number, Text};
use crate::terminal::text::{self, table};

pub(crate) fn list_text(all: &[Session]) -> String {
    if all.is_empty() {
        return "No sessions.\n".to_owned();
    }
    let rows = all.iter().map(|one| {
        let connection = one.details.connection.as_ref();
        let cells = [
            Some(one.details.session.to_string()),
            one.member.map(|id| id.to_string()),
            connection.map(|it| it.client.to_string()),
            connection.map(|it| it.requests_per_second.to_string()),
            Some(one.details.ephemerals.to_string()),
            connection.map(|it| it.watches.to_string()),
            connection.map(|it| text::shown(&it.users.join(" "))),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
    });
    let head = [
        Text("session"),
        Number("member"),
        Text("client"),
        Number("requests/s"),
        Number("ephemerals"),
        Number("watches"),
        Text("users"),
    ];
    table(head, &Vec::from_iter(rows), usize::MAX).join("\n") + "\n"
}

/// Lists ended sessions, of which at most `limit` were requested.
pub(crate) fn ended_text(all: &[SessionHistory], limit: usize) -> String {
    if all.is_empty() {
        return "No member that answered remembers such a session.\n".to_owned();
    }
    let rows = all.iter().map(|one| {
        let client = one.client.as_ref();
        let cells = [
            Some(one.session.to_string()),
            one.ended_ms.map(|ms| Time(ms).to_string()),
            Some(one.cause.as_deref().unwrap_or("unknown").to_owned()),
            client.and_then(|it| it.member).map(|id| id.to_string()),
            client.map(|it| it.address.to_string()),
            client.map(|it| text::shown(&it.users.join(" "))),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
    });
    let head = [
        Text("session"),
        Text("ended"),
        Text("cause"),
        Number("member"),
        Text("client"),
        Text("users"),
    ];
    let mut out = table(head, &Vec::from_iter(rows), usize::MAX).join("\n") + "\n";
    if all.len() == limit {
        let _ = writeln!(
            out,
            "These are the latest {limit}. For more, raise --limit or name a client."
        );
    }
    out
}

pub(crate) fn history_text(history: &SessionHistory) -> String {
    let mut out = format!("{}\n\n", text::shown(&history.summary));
    let _ = writeln!(out, "Session: {}", history.session);
    if let Some(client) = &history.client {
        let _ = writeln!(out, "Client:  {}", text::shown(&client.to_string()));
    }
    if let Some(timeout_ms) = history.timeout_ms {
        let _ = writeln!(out, "Timeout: {} s", f64::from(timeout_ms) / 1000.0);
    }
    if !history.events.is_empty() {
        let rows = history.events.iter().map(|event| {
            let member = event
                .member
                .map_or_else(|| "-".to_owned(), |id| id.to_string());
            [
                Time(event.time_ms).to_string(),
                member,
                text::shown(&event.text),
            ]
        });
        let head = [Text("time"), Number("member"), Text("event")];
        let _ = writeln!(
            out,
            "\n{}",
            table(head, &Vec::from_iter(rows), usize::MAX).join("\n")
        );
    }
    if !history.unknown.is_empty() {
        out.push_str("\nNot known:\n");
    }
    for gap in &history.unknown {
        let _ = writeln!(out, "  {}", text::shown(gap));
    }
    out
}
