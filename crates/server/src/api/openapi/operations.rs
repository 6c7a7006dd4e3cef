//! Describes every `/v1` route. A test compares this list with the router.

use super::builder::{
    Document, JSON, body, boolean, header, integer, matching, one_of, operation, path_segment,
    query, response, string,
};
use crate::api::views::subtree_acl::CoveringRules;
use utoipa::openapi::HttpMethod::{Delete, Get, Head, Post, Put};
use utoipa::openapi::path::{OperationBuilder, ParameterBuilder};
use utoipa::openapi::schema::{AnyOfBuilder, ArrayBuilder};
use utoipa::openapi::{
    Content, HeaderBuilder, KnownFormat, ObjectBuilder, RefOr, Required, ResponseBuilder, Schema,
    SchemaFormat,
};
use zooid_history::ReplayResult;
use zooid_model::api::AclEntry;
use zooid_model::api::backups::{Backups, Preview};
use zooid_model::api::changes::{ChangeEvent, Heartbeat, StateEvent, StreamEnd};
use zooid_model::api::elections::{Elections, LeaderTransfer};
use zooid_model::api::history::History;
use zooid_model::api::links::Links;
use zooid_model::api::members::EnsembleHealth;
use zooid_model::api::metrics::MetricsHistory;
use zooid_model::api::nodes::{
    AclUpdate, Children, DeletedNodes, MissingNode, MultiResults, Node, NodeAcl, Operation, WhoAmI,
    WrittenNode,
};
use zooid_model::api::recipes::Recipes;
use zooid_model::api::session_history::SessionHistory;
use zooid_model::api::sessions::{Session, Sessions};

const BYTES: &str = "application/octet-stream";
const EVENTS: &str = "text/event-stream";

const HEX_ID: &str = "^0x[0-9a-f]{1,16}$";

pub(super) fn describe(document: &mut Document) {
    let content = Content::new(Some(ObjectBuilder::new()));
    let this = operation("Get this document")
        .securities(Some([]))
        .response(
            "200",
            response("An OpenAPI document").content(JSON, content),
        );
    document.add(Get, "/v1/openapi.json", this);
    let whoami = operation("Get the caller's identities")
        .response("200", document.json::<WhoAmI>("The identities"));
    document.add(Get, "/v1/whoami", whoami);
    nodes(document);
    children_and_acls(document);
    changes(document);
    sessions_and_recipes(document);
    ensemble(document);
}

/// It has no pattern, because generated clients cannot compile the ranges of the forbidden characters.
fn node_path() -> ParameterBuilder {
    let description = "The node's path without the leading slash; empty for the root. `%2F` is equivalent to `/`.";
    path_segment("path", string(), description)
}

/// An operation on a node that accepts preconditions.
fn conditional(summary: &str) -> OperationBuilder {
    let if_match = "`*`, or entity tags of which the node must have one. A bare version, such as \"3\", also matches a \
                    recreated node.";
    let if_none_match = "`*`, or entity tags of which the node must have none.";
    operation(summary)
        .parameter(node_path())
        .parameter(header("If-Match", if_match))
        .parameter(header("If-None-Match", if_none_match))
}

fn with_header(response: ResponseBuilder, name: &str, description: &str) -> ResponseBuilder {
    let header = HeaderBuilder::new().schema(Some(string()));
    response.header(name, header.description(Some(description)).build())
}

fn with_etag(response: ResponseBuilder) -> ResponseBuilder {
    let description =
        "VERSION@CZXID in quotes: a strong tag of the data, or of the ACL under /v1/acl.";
    with_header(response, "ETag", description)
}

fn not_modified() -> ResponseBuilder {
    response("If-None-Match contains the current tag")
}

fn binary() -> ObjectBuilder {
    string().format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)))
}

fn any_of(first: impl Into<RefOr<Schema>>, second: impl Into<RefOr<Schema>>) -> Schema {
    Schema::AnyOf(AnyOfBuilder::new().item(first).item(second).build())
}

fn array_of(item: impl Into<RefOr<Schema>>) -> Schema {
    Schema::Array(ArrayBuilder::new().items(item.into()).build())
}

#[rustfmt::skip]
fn nodes(document: &mut Document) {
    let path = "/v1/nodes/{path}";
    let data = || Some(body(BYTES, binary()).description(Some("The node's data.")).build());

    document.schema::<MissingNode>();
    let version = any_of(integer(-1, Some(i32::MAX.into())), matching("^(-1|[0-9]{1,9}|0x[0-9a-f]{1,16})$"));
    let node = document.json::<Node>("The node")
        .content(BYTES, Content::new(Some(binary())))
        .content(EVENTS, Content::new(Some(string())));
    let get = conditional("Get the data and stat of a node")
        .description(Some("With `Accept: text/event-stream`, streams a `node` (Node) or `missing` (MissingNode) event for each state."))
        .parameter(query("wait", version, "Waits until the node no longer has this version or mzxid. -1 waits for its creation."))
        .parameter(query("timeout", string(), "The longest wait, such as 500ms or 5m. The default is 30s, the maximum 10m."))
        .response("200", with_etag(node))
        .response("304", not_modified());
    document.add(Get, path, get);

    let head = operation("Check whether a node exists")
        .parameter(node_path())
        .response("200", with_etag(response("The node exists")));
    document.add(Head, path, head);

    let acl = query("acl", string(), "The initial ACL. The default is world:anyone:cdrwa.")
        .schema(None::<Schema>)
        .content(JSON, Content::new(Some(array_of(document.schema::<AclEntry>()))));
    let created = with_etag(document.json::<WrittenNode>("The node was created"));
    let create = operation("Create a node")
        .parameter(node_path())
        .parameter(query("mode", one_of(&["persistent", "sequential", "container", "ttl"]), "`sequential` appends a counter to the name. Ephemeral nodes are not supported: use `ttl`."))
        .parameter(query("ttl", string(), "Deletes the node once it has had no children and no writes for this long, such as 30s."))
        .parameter(acl)
        .request_body(data())
        .response("201", with_header(created, "Location", "The URL of the node."));
    document.add(Post, path, create);

    let set = conditional("Set the data of a node")
        .request_body(data())
        .response("200", with_etag(document.json::<WrittenNode>("The data was set")));
    document.add(Put, path, set);

    let delete = conditional("Delete a node")
        .parameter(query("recursive", boolean(), "Deletes the whole subtree in one transaction."))
        .parameter(query("limit", integer(1, Some(10_000)), "With `recursive`: deletes nothing if the subtree has more nodes. The default is 1,000."))
        .response("200", document.json::<DeletedNodes>("The node was deleted"));
    document.add(Delete, path, delete);

    let operations = body(JSON, array_of(document.schema::<Operation>()));
    let multi = operation("Apply several operations atomically")
        .request_body(Some(operations.required(Some(Required::True)).build()))
        .response("200", document.json::<MultiResults>("All operations were applied"));
    document.add(Post, "/v1/multi", multi);
}

#[rustfmt::skip]
fn children_and_acls(document: &mut Document) {
    let children = operation("List the children of a node")
        .parameter(node_path())
        .parameter(query("after", string(), "The `next` value of the previous page."))
        .parameter(query("limit", integer(1, None), "The page size: 100 by default, at most 10,000, or 1,000 with `stat`. A page also ends at 2 MiB."))
        .parameter(query("stat", boolean(), "Includes the stat of each child."))
        .parameter(query("contains", string(), "Lists only names that contain this text, ignoring case."))
        .response("200", document.json::<Children>("A page of children"));
    document.add(Get, "/v1/children/{path}", children);

    let get = conditional("Get the ACL of a node")
        .response("200", with_etag(document.json::<NodeAcl>("The ACL")))
        .response("304", not_modified());
    document.add(Get, "/v1/acl/{path}", get);

    let update = body(JSON, document.schema::<AclUpdate>());
    let set = conditional("Set the ACL of a node")
        .request_body(Some(update.required(Some(Required::True)).build()))
        .response("200", with_etag(document.json::<NodeAcl>("The new ACL")));
    document.add(Put, "/v1/acl/{path}", set);
}

#[rustfmt::skip]
fn changes(document: &mut Document) {
    document.schema::<ChangeEvent>();
    document.schema::<StateEvent>();
    document.schema::<Heartbeat>();
    document.schema::<StreamEnd>();
    let events = response("Unnamed events (ChangeEvent, StateEvent), `heartbeat` (Heartbeat) and `end` (StreamEnd)");
    let stream = operation("Stream every committed change, in order")
        .description(Some("The response does not end. Every member sends the same events. `Last-Event-ID` overrides `from`."))
        .parameter(query("from", string(), "`now` (the default), `oldest`, `state` (the current tree, then its changes), a zxid or event ID to resume after, a time or an age."))
        .parameter(query("prefix", array_of(string()), "Only this subtree. May be given up to 100 times."))
        .parameter(query("data", one_of(&["full", "hash", "none"]), "How much data to include. The default is `full`."))
        .parameter(query("before", boolean(), "Includes the node as it was before each change."))
        .response("200", events.content(EVENTS, Content::new(Some(string()))))
        .response("410", document.problem("This server no longer has these changes"));
    document.add(Get, "/v1/changes", stream);

    for path in ["/v1/history", "/v1/history/{path}"] {
        let history = match path {
            "/v1/history" => operation("List the past changes of the root"),
            _ => operation("List the past changes of a node").parameter(node_path()),
        };
        let history = history
            .parameter(query("before", matching(HEX_ID), "The `next` value of the previous page."))
            .parameter(query("limit", integer(1, Some(200)), "The page size. The default is 20."))
            .response("200", document.json::<History>("A page of changes from the log and the backup"));
        document.add(Get, path, history);
    }

    let replay = operation("Replay this member's log, as `zooid log`, `show`, `diff` and `undo` do")
        .parameter(query("view", one_of(&["log", "transaction", "nodes", "diff", "undo", "deleted"]), "The default is `log`. `undo` lists all that a revert needs, or fails; it changes nothing. `deleted` lists the deleted nodes of a subtree."))
        .parameter(query("path", array_of(string()), "The node or subtree. The default is `/`. Only `undo` accepts several."))
        .parameter(query("depth", one_of(&["node", "children", "subtree"]), "For `log` and `nodes`. The default is `node`."))
        .parameter(query("from", string(), "The start of a `log`, `diff` or `deleted`: a zxid, or Unix milliseconds."))
        .parameter(query("at", string(), "The point in time, the end of a range, or the transaction. The default is `latest`."))
        .parameter(query("limit", integer(0, None), "For `log`: only this many of the newest records."))
        .parameter(query("deletions", boolean(), "For `log`: only the deleted nodes."))
        .parameter(query("after", string(), "For `deleted`: the last path of the previous page."))
        .parameter(query("data", boolean(), "Includes the data of nodes. The default is true."))
        .response("200", document.json::<ReplayResult>("The records that the caller may read"))
        .response("422", document.problem("The replay exceeds a limit of memory, time or response size"));
    document.add(Get, "/v1/replay", replay);
}

#[rustfmt::skip]
fn sessions_and_recipes(document: &mut Document) {
    let scope = || query("scope", one_of(&["server", "ensemble"]), "`ensemble` also queries the other members for the addresses of their clients.");
    let list = operation("List the sessions of the ensemble")
        .parameter(scope())
        .parameter(query("after", matching(HEX_ID), "The `next` value of the previous page."))
        .parameter(query("limit", integer(1, Some(1000)), "The page size. The default is 100."))
        .response("200", document.json::<Sessions>("A page of sessions"));
    document.add(Get, "/v1/sessions", list);

    let id = || path_segment("id", matching(HEX_ID), "The session ID, such as 0x100002f3a5b0000.");
    let get = operation("Get a session with its ephemeral nodes, watches and locks")
        .parameter(scope())
        .parameter(id())
        .response("200", document.json::<Session>("The session"));
    document.add(Get, "/v1/sessions/{id}", get);
    let history = operation("Get the history of a live or ended session")
        .description(Some("Requires an administrator. The other members are asked only for one with a secret from `zooid admin add`."))
        .parameter(id())
        .response("200", document.json::<SessionHistory>("What the members have observed"));
    document.add(Get, "/v1/sessions/{id}/history", history);

    let close = operation("Close a session")
        .description(Some("Requires all permissions on the root."))
        .parameter(id())
        .response("204", response("The session was closed"));
    document.add(Delete, "/v1/sessions/{id}", close);

    let recipes = operation("List locks, elections, queues, groups and services")
        .parameter(scope())
        .parameter(query("prefix", string(), "Only this subtree. The default is `/`."))
        .response("200", document.json::<Recipes>("The recipes"));
    document.add(Get, "/v1/recipes", recipes);

    let rules = operation("Get the subtree ACLs that cover a path")
        .parameter(query("path", string(), "The node, which need not exist. The default is `/`."))
        .response("200", document.json::<CoveringRules>("The rules"));
    document.add(Get, "/v1/subtree-acl", rules);
}

#[rustfmt::skip]
fn ensemble(document: &mut Document) {
    let members = operation("Get the health of the ensemble and its members")
        .parameter(query("traffic", boolean(), "Also list the busiest clients and paths of all members."))
        .response("200", document.json::<EnsembleHealth>("The members"));
    document.add(Get, "/v1/members", members);

    for (path, summary, response) in [
        ("/v1/elections", "List past epochs and this server's role changes", document.json::<Elections>("The elections")),
        ("/v1/metrics/history", "Get recent values of this server's main metrics", document.json::<MetricsHistory>("The samples")),
        ("/v1/links", "List replication links and write-fenced subtrees", document.json::<Links>("The links")),
    ] {
        document.add(Get, path, operation(summary).response("200", response));
    }

    let transfer = operation("Move leadership to another member")
        .description(Some("Any member accepts the request, and responds when the new leader serves. Requires WRITE permission on /zookeeper/config."))
        .parameter(query("member", integer(0, None), "The server ID of the next leader. By default, the leader chooses a voter."))
        .parameter(query("timeout", string(), "The longest wait, such as 500ms. The default is 30s, the maximum 10m."))
        .response("200", document.json::<LeaderTransfer>("The requested member leads"))
        .response("409", document.problem("The member cannot lead now, or another member was elected"))
        .response("504", document.problem("No new leader was seen in time; the transfer may still complete"));
    document.add(Post, "/v1/leader/transfer", transfer);

    let either = any_of(document.schema::<Backups>(), document.schema::<Preview>());
    let found = response("Backups, or Preview if `zxid` or `time` is given");
    let backups = operation("List what can be restored, or preview a restore")
        .parameter(query("zxid", matching(HEX_ID), "Previews a restore to this transaction."))
        .parameter(query("time", string(), "Previews a restore to this time, in any form that `zooid restore --at` accepts, such as 14:03 or \"2 days ago\"."))
        .response("200", found.content(JSON, Content::new(Some(either))));
    document.add(Get, "/v1/backups", backups);
}
