//! Formats four-letter word responses byte for byte as Java does, because scripts and exporters
//! parse them.

use crate::admin::value::{Fields, Value};
use std::fmt::Write;

pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// Appends a line with the line ending of Java's `println` on Linux.
macro_rules! line {
    ($to:expr) => {
        $to.push('\n')
    };
    ($to:expr, $($text:tt)*) => {
        writeln!($to, $($text)*).expect("a string takes all")
    };
}

/// Formats one name and value per line.
pub(super) fn lines(fields: &Fields, before: &str, between: &str) -> String {
    let mut out = String::new();
    for (name, value) in fields.iter() {
        line!(out, "{before}{name}{between}{value}");
    }
    out
}

pub(super) fn envi(environment: &Fields) -> String {
    format!("Environment:\n{}", lines(environment, "", "="))
}

pub(super) fn conf(configuration: &Fields) -> String {
    let mut out = String::new();
    for (name, value) in configuration.iter() {
        match name {
            // The membership spans several lines and has no trailing newline.
            "membership" => {
                write!(out, "membership: \n{value}").expect("a string takes all");
            }
            _ => line!(out, "{}={value}", camel_case(name)),
        }
    }
    out
}

fn camel_case(name: &str) -> String {
    let mut out = String::new();
    for (at, word) in name.split('_').enumerate() {
        let (first, rest) = word.split_at(usize::from(at > 0));
        out.push_str(&first.to_ascii_uppercase());
        out.push_str(rest);
    }
    out
}

pub(super) fn isro(state: &Fields) -> String {
    let read_only = state["read_only"] == Value::Bool(true);
    if read_only { "ro" } else { "rw" }.to_owned()
}

pub(super) fn hash(history: &Fields) -> String {
    let mut out = String::new();
    for digest in list(&history["digests"]) {
        line!(out, "{:x}: {}", digest["zxid"], digest["digest"]);
    }
    out
}

pub(super) fn srvr(server: &Fields) -> String {
    let mut out = version(server);
    counters(server, &mut out);
    if let Some(mismatches) = server.get("digest_mismatches") {
        if let Value::Fields(vitals) = &server["vitals"] {
            for (name, value) in vitals.iter() {
                line!(out, "zk_{name}\t{value}");
            }
        }
        out.extend(server.get("report").map(Value::to_string));
        if let Some(id) = server.get("server_id") {
            line!(out, "Server ID: {id}");
        }
        line!(out, "Role since: {}", server["role_since"]);
        line!(out, "Digest mismatches: {mismatches}");
        if let Some(left) = server.get("sequence_numbers_left") {
            line!(out, "Sequence numbers left: {left}");
        }
        line!(out, "Zooid version: {}", server["zooid_version"]);
    }
    out
}

pub(super) fn stat(server: &Fields) -> String {
    let mut out = version(server);
    line!(out, "Clients:");
    for connection in list(&server["connections"]) {
        line!(out, "{})", brief(connection));
    }
    line!(out);
    counters(server, &mut out);
    out
}

fn version(server: &Fields) -> String {
    let mut out = String::new();
    line!(out, "Zookeeper version: {}", server["version"]);
    if server["read_only"] == Value::Bool(true) {
        line!(out, "READ-ONLY mode; serving only read-only clients");
    }
    out
}

fn counters(server: &Fields, out: &mut String) {
    let stats = &server["server_stats"];
    line!(
        out,
        "Latency min/avg/max: {}/{}/{}",
        stats["min_latency"],
        stats["avg_latency"],
        stats["max_latency"]
    );
    line!(out, "Received: {}", stats["packets_received"]);
    line!(out, "Sent: {}", stats["packets_sent"]);
    line!(
        out,
        "Connections: {}",
        stats["num_alive_client_connections"]
    );
    line!(out, "Outstanding: {}", stats["outstanding_requests"]);
    line!(out, "Zxid: {:#x}", stats["last_processed_zxid"]);
    line!(out, "Mode: {}", stats["server_state"]);
    line!(out, "Node count: {}", server["node_count"]);
    if let Some(sizes) = server.get("proposal_stats") {
        line!(
            out,
            "Proposal sizes last/min/max: {}/{}/{}",
            sizes["last_buffer_size"],
            sizes["min_buffer_size"],
            sizes["max_buffer_size"]
        );
    }
}

pub(super) fn cons(connections: &Fields) -> String {
    let mut out = String::new();
    for connection in list(&connections["connections"]) {
        out.push_str(&brief(connection));
        if let Value::Fields(fields) = connection
            && fields.get("session_id").is_some()
        {
            session(fields, &mut out);
        }
        line!(out, ")");
    }
    line!(out);
    out
}

/// Formats a connection, without the closing parenthesis.
fn brief(connection: &Value) -> String {
    format!(
        " {}[{}](queued={},recved={},sent={}",
        connection["remote_socket_address"],
        connection["interest_ops"],
        connection["outstanding_requests"],
        connection["packets_received"],
        connection["packets_sent"]
    )
}

/// The session fields of `cons`: the key, its label and whether it is hexadecimal.
const SESSION: [(&str, &str, bool); 11] = [
    ("session_id", "sid", true),
    ("last_operation", "lop", false),
    ("established", "est", false),
    ("session_timeout", "to", false),
    ("last_cxid", "lcxid", true),
    ("last_zxid", "lzxid", true),
    ("last_response_time", "lresp", false),
    ("last_latency", "llat", false),
    ("min_latency", "minlat", false),
    ("avg_latency", "avglat", false),
    ("max_latency", "maxlat", false),
];

fn session(connection: &Fields, out: &mut String) {
    for (name, shown, hexadecimal) in SESSION {
        let value = &connection[name];
        let done = match value {
            // No request has come yet.
            Value::Int(..0) if name == "last_cxid" => Ok(()),
            _ if hexadecimal => write!(out, ",{shown}={value:#x}"),
            _ => write!(out, ",{shown}={value}"),
        };
        done.expect("a string takes all");
    }
}

pub(super) fn dump(dump: &Fields) -> String {
    let mut out = String::new();
    let id = |session: &Value| format!("{session:#x}");
    line!(out, "SessionTracker dump:");
    let local = dump.get("expiry_time_to_local_session_ids");
    if let Some(sessions) = local {
        sets(&mut out, "Local Session", sessions, id);
    }
    match dump.get("global_session_id_to_timeout") {
        Some(sessions) => {
            let sessions = map(sessions);
            line!(out, "Global Sessions({}):", sessions.len());
            for (session, timeout_ms) in sessions {
                line!(out, "{session:#x}\t{timeout_ms}ms");
            }
        }
        None => {
            let title = local.map_or("Session", |_| "Global Session");
            sets(&mut out, title, &dump["expiry_time_to_session_ids"], id);
        }
    }
    let owners = map(&dump["session_id_to_ephemeral_paths"]);
    line!(out, "ephemeral nodes dump:");
    line!(out, "Sessions with Ephemerals ({}):", owners.len());
    for (owner, paths) in owners {
        line!(out, "{owner:#x}:");
        for path in list(paths) {
            line!(out, "\t{path}");
        }
    }
    line!(out, "Connections dump:");
    let connections = &dump["expiry_time_to_connections"];
    sets(&mut out, "Connections", connections, |connection| {
        format!(
            "ip: {} sessionId: {:#x}",
            connection["remote_socket_address"], connection["session_id"]
        )
    });
    out
}

/// Formats items grouped by expiry time.
fn sets(out: &mut String, title: &str, sets: &Value, show: impl Fn(&Value) -> String) {
    let sets = map(sets);
    let elements: usize = sets.iter().map(|(_, elements)| list(elements).len()).sum();
    line!(out, "{title} Sets ({})/({elements}):", sets.len());
    for (expiry, elements) in sets {
        line!(out, "{} expire at {expiry}:", list(elements).len());
        for element in list(elements) {
            line!(out, "\t{}", show(element));
        }
    }
}

pub(super) fn wchs(watches: &Fields) -> String {
    format!(
        "{} connections watching {} paths\nTotal watches:{}\n",
        watches["num_connections"], watches["num_paths"], watches["num_total_watches"]
    )
}

pub(super) fn wchc(watches: &Fields) -> String {
    let mut out = String::new();
    for (session, paths) in map(&watches["session_id_to_watched_paths"]) {
        line!(out, "{session:#x}");
        for path in list(paths) {
            line!(out, "\t{path}");
        }
    }
    line!(out);
    out
}

pub(super) fn wchp(watches: &Fields) -> String {
    let mut out = String::new();
    for (path, sessions) in map(&watches["path_to_session_ids"]) {
        line!(out, "{path}");
        for session in list(sessions) {
            line!(out, "\t{session:#x}");
        }
    }
    line!(out);
    out
}

fn list(value: &Value) -> &[Value] {
    match value {
        Value::List(values) => values,
        _ => &[],
    }
}

fn map(value: &Value) -> &[(Value, Value)] {
    match value {
        Value::Map(values) => values,
        _ => &[],
    }
}
