//! Formats transactions for `log` and `show`.

use std::fmt::Write as _;

use zooid_backup::PointInTime;
use zooid_history::{AuditIndex, AuditedClient, LoggedTransaction};
use zooid_model::api::session_history::SessionClient;
use zooid_model::id::HexId;
use zooid_subtree::display::{Time, json_line};

use super::json::{ChangeJson, GapJson, TransactionJson};
use super::patch::{PatchFormatter, kind_name};
use crate::terminal::text::shown;

/// The output options.
pub(super) struct Format {
    pub(super) patch: PatchFormatter,
    pub(super) oneline: bool,
    pub(super) json: bool,
}

/// A transaction or a gap, formatted except for the heading. That names the client, which is looked up later.
pub(super) struct Entry {
    /// Without its nodes. `None` for a gap.
    pub(super) transaction: Option<LoggedTransaction>,
    pub(super) body: String,
}

impl Format {
    /// Formats the nodes of a transaction.
    pub(super) fn transaction(&self, mut transaction: LoggedTransaction) -> Entry {
        let nodes = std::mem::take(&mut transaction.nodes);
        let mut body = String::new();
        if self.json {
            body = json_line(&Vec::from_iter(nodes.iter().map(ChangeJson::from)));
        } else if self.oneline {
            for node in &nodes {
                let _ = writeln!(body, "{} {}", kind_name(node.kind()), shown(&node.path));
            }
        } else {
            let (before, after) = (
                PointInTime::Zxid(transaction.zxid - 1),
                PointInTime::Zxid(transaction.zxid),
            );
            for node in &nodes {
                self.patch.node(&mut body, node, &before, &after);
                body.push('\n');
            }
        }
        let transaction = Some(transaction);
        Entry { transaction, body }
    }

    /// Formats a gap in the history.
    pub(super) fn gap(&self, after: i64, upto: i64) -> Entry {
        let mut body = String::new();
        if self.json {
            let (after, upto) = (HexId(after), HexId(upto));
            body = json_line(&GapJson::Missing { after, upto }) + "\n";
        } else {
            self.patch.title(
                &mut body,
                &format!("(the changes after {after:#x}, up to {upto:#x}, are unavailable)"),
            );
            if !self.oneline {
                body.push('\n');
            }
        }
        let transaction = None;
        Entry { transaction, body }
    }

    /// Completes an entry with its heading.
    pub(super) fn finish(&self, entry: Entry, audit: &AuditIndex) -> String {
        let Entry { transaction, body } = entry;
        let Some(transaction) = transaction else {
            return body;
        };
        let (zxid, session) = (transaction.zxid, transaction.session);
        let client = transaction.client.as_ref();
        // Scripts have the audit log's form of these fields, so it takes precedence there.
        let brief = (audit.get(session).cloned()).or_else(|| client.map(as_audited));
        let operation = match &*transaction.operation {
            // The server uses this operation for expired TTL nodes too.
            "deleteContainer" => "deleteContainer: empty, or not changed for too long",
            name => name,
        };
        if self.json {
            let mut heading = json_line(&TransactionJson {
                zxid: HexId(zxid),
                time: Time(transaction.time_ms),
                session: HexId(session),
                user: brief.as_ref().map(|client| &*client.user),
                ip: brief.as_ref().map(|client| &*client.ip),
                client,
                operation,
            });
            // The nodes become the last key of the object.
            heading.pop();
            return format!("{heading},\"nodes\":{body}}}\n");
        }
        let mut out = String::new();
        let time = PointInTime::Time(transaction.time_ms);
        if self.oneline {
            let user = brief.map_or(String::new(), |client| format!(" {}", shown(&client.user)));
            for line in body.lines() {
                let _ = writeln!(out, "{zxid:#x} {time}{user} {line}");
            }
            return out;
        }
        let title = format!("transaction {zxid:#x} ({})", shown(operation));
        self.patch.title(&mut out, &title);
        match session {
            0 => out.push_str("Session: none (the server)\n"),
            session => drop(writeln!(out, "Session: {session:#x}")),
        }
        if let Some(client) = client.map(ToString::to_string).or(brief.map(|it| it.user)) {
            let _ = writeln!(out, "Client:  {}", shown(&client));
        }
        let _ = writeln!(out, "Date:    {time}\n");
        out + &body
    }
}

/// Lists a client's users and its address, separated by commas as in the audit log.
fn as_audited(client: &SessionClient) -> AuditedClient {
    let ip = client.address.ip().to_string();
    let user = [&client.users[..], std::slice::from_ref(&ip)]
        .concat()
        .join(",");
    AuditedClient { user, ip }
}
