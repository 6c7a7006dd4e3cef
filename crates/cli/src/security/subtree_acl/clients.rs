//! Prints the clients that the subtree ACLs have denied, and the connected ones that would lose access.

use serde_json::{Value, json};
use zooid_model::terminal::escape;
use zooid_ops::access::subtree_acls;
use zooid_ops::access::subtree_acls::{describe_age, mode_name};
use zooid_ops::administrator::MemberEndpoint;
use zooid_runtime::AffectedClient;

use crate::shared::admin_args::{AdminArgs, warn_of_members};
use crate::terminal::output::{print, print_json};
use crate::terminal::text::{ColumnAlignment, counted, table};

pub(super) fn print_denials(admin: &AdminArgs, is_json: bool) -> anyhow::Result<()> {
    let found = admin.run(subtree_acls::denials)?;
    warn_of_members(&found.skipped);
    if is_json {
        let denials = found.denied.iter().map(|(member, it)| {
            json!({
                "rule": it.rule,
                "mode": mode_name(it.is_trial),
                "client": it.last.client,
                "member": member_name(member),
                "requests": it.requests,
                "last_denial": it.last,
            })
        });
        return Ok(print_json(&json!({
            "denials": Vec::from_iter(denials),
            "other_requests": found.other_requests,
            "clients": Vec::from_iter(found.affected.iter().map(client_json)),
            "skipped": found.skipped,
        }))?);
    }
    let rows = Vec::from_iter(found.denied.iter().map(|(member, it)| {
        let last = &it.last;
        [
            &it.rule,
            mode_name(it.is_trial),
            &last.client,
            &member_name(member),
            &it.requests.to_string(),
            &format!("{} {}, {}", last.operation, last.path, describe_age(last)),
        ]
        .map(escape)
    }));
    let head = ["rule", "mode", "client", "member", "requests", "last"];
    let mut lines = match (rows.is_empty(), found.skipped.is_empty()) {
        (true, true) => vec!["No request has been denied.".to_owned()],
        (true, false) => vec!["The members that answered have denied no request.".to_owned()],
        (false, _) => table(head.map(ColumnAlignment::Text), &rows, usize::MAX),
    };
    if found.other_requests > 0 {
        lines.push(format!(
            "Denied requests of earlier clients: {}",
            found.other_requests
        ));
    }
    if !found.affected.is_empty() {
        lines.push(
            "\nEnforcing the trials would take access from these connected clients:".to_owned(),
        );
        lines.extend(client_lines(found.affected.iter()));
    }
    Ok(print(&(lines.join("\n") + "\n"))?)
}

/// Returns a table.
pub(super) fn client_lines<'a>(
    clients: impl Iterator<Item = &'a (MemberEndpoint, AffectedClient)>,
) -> Vec<String> {
    let rows = clients.map(|(member, it)| {
        let holdings = [
            (it.ephemerals, "ephemeral node"),
            (it.watches, "watched path"),
            (it.streams, "streamed subtree"),
        ];
        let held = holdings.into_iter().filter(|(count, _)| *count > 0);
        [
            escape(&it.rule),
            escape(&it.client),
            it.address.to_string(),
            member_name(member),
            it.session.map_or("-".to_owned(), |id| id.to_string()),
            Vec::from_iter(held.map(|(count, noun)| counted(count, noun))).join(", "),
        ]
    });
    let head = ["rule", "client", "address", "member", "session", "affected"];
    table(
        head.map(ColumnAlignment::Text),
        &Vec::from_iter(rows),
        usize::MAX,
    )
}

pub(super) fn client_json((member, client): &(MemberEndpoint, AffectedClient)) -> Value {
    json!({
        "rule": client.rule,
        "mode": mode_name(client.is_trial),
        "client": client.client,
        "address": client.address,
        "member": member_name(member),
        "session": client.session,
        "ephemerals": client.ephemerals,
        "watches": client.watches,
        "streams": client.streams,
    })
}

fn member_name(member: &MemberEndpoint) -> String {
    (member.id).map_or_else(|| escape(&member.address), |id| format!("server.{id}"))
}
