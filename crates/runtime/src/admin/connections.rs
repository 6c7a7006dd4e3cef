//! Describes connections and sessions for `cons`, `stat` and `dump`.

use crate::Server;
use crate::admin::context::CommandContext;
use crate::admin::listing::path_filter;
use crate::admin::value::{Fields, Value, fields};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicI64, Ordering};
use zooid_node::handle::{NO_OPERATION, SESSION_OPENED};
use zooid_node::{ClockReading, ConnHandle};
use zooid_proto::OpCode;

/// Describes all connections, oldest first, optionally with their sessions.
pub fn all(ask: &CommandContext<'_>, with_sessions: bool) -> Vec<Value> {
    matching(ask, with_sessions, |_| true)
}

/// Like [`all`], for the connections that `which` selects.
pub fn matching(
    ask: &CommandContext<'_>,
    with_sessions: bool,
    which: impl Fn(&ConnHandle) -> bool,
) -> Vec<Value> {
    let handles = sorted(ask.server)
        .into_iter()
        .filter(|handle| which(handle));
    let shown = handles.map(|handle| {
        let mut shown = counters(&handle, ask);
        if with_sessions && number(&handle.counters.session) != 0 {
            add_session(&handle, &mut shown);
        }
        shown.into()
    });
    shown.collect()
}

fn sorted(server: &Server) -> Vec<Arc<ConnHandle>> {
    let mut handles: Vec<_> = server.shared.handles.read().values().cloned().collect();
    handles.sort_unstable_by_key(|handle| handle.id);
    handles
}

/// Returns a connection's session ID, or 0 if it has no session yet.
pub fn session(handle: &ConnHandle) -> Value {
    number(&handle.counters.session).into()
}

fn counters(handle: &ConnHandle, ask: &CommandContext<'_>) -> Fields {
    let c = &handle.counters;
    fields! {
        "remote_socket_address": handle.peer,
        // Java reports its selector's interest set: 1 for a connection that is being read, and 0
        // for the caller's, which has left the selector.
        "interest_ops": i32::from(Some(handle.id) != ask.conn),
        "outstanding_requests": c.outstanding.load(Ordering::Relaxed),
        "packets_received": c.received.load(Ordering::Relaxed),
        "packets_sent": c.sent.load(Ordering::Relaxed),
    }
}

fn add_session(handle: &ConnHandle, out: &mut Fields) {
    let c = &handle.counters;
    let min = number(&c.min_latency_ms);
    let (sum, count) = (number(&c.latency_sum_ms), number(&c.latency_count));
    out.add("session_id", session(handle));
    out.add("last_operation", operation(&c.last_op));
    out.add("established", handle.since_ms);
    out.add("session_timeout", c.timeout_ms.load(Ordering::Relaxed));
    out.add("last_cxid", number(&c.last_xid));
    out.add("last_zxid", number(&c.last_zxid));
    out.add("last_response_time", number(&c.last_reply_ms));
    out.add("last_latency", number(&c.last_latency_ms));
    out.add("min_latency", if min == i64::MAX { 0 } else { min });
    out.add("avg_latency", sum.checked_div(count).unwrap_or(0));
    out.add("max_latency", number(&c.max_latency_ms));
}

fn number(counter: &AtomicI64) -> i64 {
    counter.load(Ordering::Relaxed)
}

/// Returns an operation's short name (`FinalRequestProcessor`). Java reports `null` for a
/// connection that has only resumed a session.
fn operation(last_op: &AtomicI32) -> &'static str {
    let op = match last_op.load(Ordering::Relaxed) {
        NO_OPERATION => return "null",
        SESSION_OPENED => return "SESS",
        op => op,
    };
    match OpCode::from_i32(op) {
        Some(OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl) => {
            "CREA"
        }
        Some(OpCode::Delete | OpCode::DeleteContainer) => "DELE",
        Some(OpCode::Exists) => "EXIS",
        Some(OpCode::GetData) => "GETD",
        Some(OpCode::SetData) => "SETD",
        Some(OpCode::GetAcl) => "GETA",
        Some(OpCode::SetAcl) => "SETA",
        Some(OpCode::GetChildren | OpCode::GetChildren2) => "GETC",
        Some(OpCode::GetAllChildrenNumber) => "GETACN",
        Some(OpCode::GetEphemerals) => "GETE",
        Some(OpCode::Sync) => "SYNC",
        Some(OpCode::Ping) => "PING",
        Some(OpCode::Check) => "CHEC",
        Some(OpCode::Multi) => "MULT",
        Some(OpCode::MultiRead) => "MLTR",
        Some(OpCode::Reconfig) => "RECO",
        Some(OpCode::SetWatches) => "SETW",
        Some(OpCode::SetWatches2) => "STW2",
        Some(OpCode::AddWatch) => "ADDW",
        Some(OpCode::CheckWatches) => "CHKW",
        Some(OpCode::RemoveWatches) => "REMW",
        Some(OpCode::WhoAmI) => "HOMI",
        Some(OpCode::CloseSession) => "CLOS",
        Some(OpCode::Auth | OpCode::Sasl) | None => "NA",
    }
}

/// Lists sessions and connections by expiry time, and ephemeral nodes by session.
///
/// A learner expires only its local sessions, and knows just the timeouts of the others
/// (`LearnerSessionTracker` in Java).
pub fn dump(ask: &CommandContext<'_>) -> Fields {
    let shared = &ask.server.shared;
    let mut out = Fields::default();
    if shared.settings().local_sessions {
        out.add("expiry_time_to_local_session_ids", sessions(ask, true));
    }
    if shared.is_learning() || shared.is_read_only() {
        let mut all = shared.sessions.all();
        all.retain(|session| !session.is_local());
        all.sort_unstable_by_key(|session| session.id);
        let timeouts = all
            .iter()
            .map(|session| (session.id.into(), session.timeout_ms().into()));
        let timeouts: Vec<(Value, Value)> = timeouts.collect();
        out.add("global_session_id_to_timeout", timeouts);
    } else {
        out.add("expiry_time_to_session_ids", sessions(ask, false));
    }
    out.add("session_id_to_ephemeral_paths", ephemerals(ask));
    out.add("expiry_time_to_connections", connections(ask));
    out
}

/// Items grouped by monotonic expiry time.
type ExpiryBuckets = BTreeMap<i64, Vec<Value>>;

fn by_time(sets: ExpiryBuckets, now: ClockReading) -> Value {
    let sets = sets.into_iter().map(|(mono_ms, elements)| {
        let wall_ms = now.wall_ms + mono_ms - now.mono_ms;
        let end = ClockReading { mono_ms, wall_ms };
        (end.into(), elements.into())
    });
    Value::Map(sets.collect())
}

fn sessions(ask: &CommandContext<'_>, local: bool) -> Value {
    let mut all = ask.server.shared.sessions.all();
    all.retain(|session| !session.is_closing() && session.is_local() == local);
    all.sort_unstable_by_key(|session| session.id);
    let mut sets = ExpiryBuckets::new();
    for session in &all {
        let set = sets.entry(session.expires_at_ms()).or_default();
        set.push(session.id.into());
    }
    by_time(sets, ask.now)
}

fn ephemerals(ask: &CommandContext<'_>) -> Value {
    // Lock the tree for one session at a time, and sort outside the lock.
    let tree = &ask.server.shared.tree;
    let mut owners: Vec<_> = tree.read().ephemeral_sessions().collect();
    owners.sort_unstable();
    let visible = path_filter(ask);
    let owners = owners.into_iter().map(|owner| {
        let mut paths: Vec<_> = tree.read().ephemerals(owner).collect();
        paths.sort_unstable();
        let paths = paths.into_iter().map(|path| visible(path).into());
        (owner.into(), Value::List(paths.collect()))
    });
    Value::Map(owners.collect())
}

/// A connection expires with its session, or after the sessionless timeout if it has none. Java
/// groups both kinds into buckets of that timeout.
fn connections(ask: &CommandContext<'_>) -> Value {
    let server = ask.server;
    let step_ms = i64::try_from(server.config().sessionless_timeout_ms).unwrap_or(i64::MAX);
    let to_mono = ask.now.mono_ms - ask.now.wall_ms;
    let mut sets = ExpiryBuckets::new();
    for handle in sorted(server) {
        let session = number(&handle.counters.session);
        let end = match server.shared.sessions.get(session) {
            Some(session) => session.expires_at_ms(),
            None => (handle.since_ms + to_mono).saturating_add(step_ms),
        };
        let steps = end.div_euclid(step_ms.max(1)).saturating_add(1);
        let set = sets.entry(steps.saturating_mul(step_ms)).or_default();
        let shown = fields! { "remote_socket_address": handle.peer, "session_id": session };
        set.push(shown.into());
    }
    by_time(sets, ask.now)
}
