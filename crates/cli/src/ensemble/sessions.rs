//! Formats client sessions as a table.

use zooid_ops::sessions::Session;

use crate::text::ColumnAlignment::{Number, Text};
use crate::text::{self, table};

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
