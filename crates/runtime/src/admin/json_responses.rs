//! Builds the responses that are HTTP-only or differ from those of the four-letter words.

use crate::admin::context::CommandContext;
use crate::admin::query::query;
use crate::admin::responses::{directories, has_zooid_argument, server_stats, set_mask};
use crate::admin::value::{Fields, Value, fields};
use crate::admin::{connections, environment, java, member, mntr, self_report};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::UNIX_EPOCH;
use zooid_config::{Membership, Role as MemberRole};
use zooid_node::ConnHandle;
use zooid_proto::members::{Member, MemberAddress};
use zooid_proto::zxid;
use zooid_store::OsFileSystem;
use zooid_store::layout::ZxidFile;
use zooid_zab::Role;

const CONFIGURATION: [&str; 9] = [
    "client_port",
    "data_dir",
    "data_log_dir",
    "tick_time",
    "max_client_cnxns",
    "min_session_timeout",
    "max_session_timeout",
    "server_id",
    "client_port_listen_backlog",
];

/// Selects the `conf` fields that Java's AdminServer reports.
pub(in crate::admin) fn configuration(all: &Fields) -> Fields {
    let mut out = Fields::default();
    for name in CONFIGURATION {
        out.add(name, all[name].clone());
    }
    out
}

/// Lists connections grouped by port.
pub(in crate::admin) fn connections(ask: &CommandContext<'_>, with_sessions: bool) -> Fields {
    let at = |secure: bool| {
        connections::matching(ask, with_sessions, |handle: &ConnHandle| {
            handle.is_secure == secure
        })
    };
    fields! { "connections": at(false), "secure_connections": at(true) }
}

pub(in crate::admin) fn stats(ask: &CommandContext<'_>) -> Fields {
    let mut out = server(ask);
    for (name, connections) in connections(ask, false).iter() {
        out.add(name.to_owned(), connections.clone());
    }
    out
}

/// Extends `srvr` to all fields of Java's response, with the same names and order.
pub(in crate::admin) fn server(ask: &CommandContext<'_>) -> Fields {
    let all = server_stats(ask);
    let shared = &ask.server.shared;
    let totals = shared.stats.totals();
    let sizes = || {
        fields! {
            "last_buffer_size": totals.response_last,
            "min_buffer_size": totals.response_min,
            "max_buffer_size": totals.response_max,
        }
    };
    let told = &all["server_stats"];
    let directories = directories(ask);
    let handshakes = &ask.server.handshakes;
    let count = |counter: &std::sync::atomic::AtomicU64| {
        Value::from(counter.load(std::sync::atomic::Ordering::Relaxed))
    };
    let stats = fields! {
        "packets_sent": told["packets_sent"].clone(),
        "packets_received": told["packets_received"].clone(),
        "fsync_threshold_exceed_count": count(&ask.server.disk.slow_syncs),
        "client_response_stats": sizes(),
        "provider_null": false,
        "data_dir_size": directories["datadir_size"].clone(),
        "log_dir_size": directories["logdir_size"].clone(),
        "last_processed_zxid": told["last_processed_zxid"].clone(),
        "outstanding_requests": told["outstanding_requests"].clone(),
        "server_state": told["server_state"].clone(),
        "avg_latency": told["avg_latency"].clone(),
        "max_latency": told["max_latency"].clone(),
        "min_latency": told["min_latency"].clone(),
        "num_alive_client_connections": told["num_alive_client_connections"].clone(),
        "uptime": ask.now.mono_ms - ask.server.started.mono_ms,
        "auth_failed_count": count(&handshakes.failed),
        "non_mtlsremote_conn_count": count(&handshakes.plain_remote),
        "non_mtlslocal_conn_count": count(&handshakes.plain_local),
    };
    let mut out = fields! {
        "version": all["version"].clone(),
        "read_only": all["read_only"].clone(),
        "server_stats": stats,
        "client_response": sizes(),
    };
    if let Some(sizes) = all.get("proposal_stats") {
        out.add("proposal_stats", sizes.clone());
    }
    out.add("node_count", all["node_count"].clone());
    if has_zooid_argument(ask) {
        out.add(
            "zooid",
            self_report::srvr(ask.server, true)
                + &super::text::lines(&mntr::traffic(ask.server), "zk_", "\t"),
        );
    }
    out
}

pub(in crate::admin) fn dump(ask: &CommandContext<'_>) -> Fields {
    let all = connections::dump(ask);
    let none = || Value::Map(Vec::new());
    // A learner does not expire sessions, so it reports an empty map.
    let sessions = all.get("expiry_time_to_session_ids").cloned();
    fields! {
        "expiry_time_to_session_ids": sessions.unwrap_or_else(none),
        "session_id_to_ephemeral_paths": all["session_id_to_ephemeral_paths"].clone(),
    }
}

pub(in crate::admin) fn initial_configuration(ask: &CommandContext<'_>) -> Fields {
    fields! { "initial_configuration": ask.server.config().initial_text.clone() }
}

/// Reports the newest snapshot on disk, from its file name and completion time.
pub(in crate::admin) fn last_snapshot(ask: &CommandContext<'_>) -> Fields {
    let snapshots = ask.server.dirs.snapshots(&OsFileSystem).unwrap_or_default();
    let newest = snapshots.iter().max_by_key(|file| file.zxid);
    let finished = |file: &ZxidFile| {
        let modified = std::fs::metadata(&file.path).and_then(|found| found.modified());
        let since = modified.ok()?.duration_since(UNIX_EPOCH).ok()?;
        i64::try_from(since.as_secs()).ok()
    };
    fields! {
        "zxid": format!("{:x}", newest.map_or(-1, |file| file.zxid)),
        "timestamp": newest.and_then(finished).unwrap_or(-1),
    }
}

const NO_MEMBER: &str = "server is not initialized";

pub(in crate::admin) fn leader(ask: &CommandContext<'_>) -> Fields {
    let seen = ask.server.member_state();
    let Some(seen) = seen.filter(|_| !ask.server.shared.is_read_only()) else {
        return fields! { "error": NO_MEMBER };
    };
    // An observer names the member that it follows.
    let leader = seen.status.master.or(seen.status.leader);
    let members = member::in_force(ask.server);
    let hosts = leader.and_then(|sid| members.members.get(&sid));
    let hosts = hosts.iter().flat_map(|member| &member.addresses);
    let hosts: Vec<&str> = hosts.map(|address| &*address.host).collect();
    fields! {
        "is_leader": matches!(seen.status.role, Role::Leading { .. }),
        "leader_id": leader.unwrap_or(-1),
        "leader_ip": hosts.join("|"),
    }
}

/// Lists the observers of a leader or an observer master.
pub(in crate::admin) fn observers(ask: &CommandContext<'_>) -> Fields {
    let seen = ask.server.member_state();
    let (observers, before) = seen.map_or_else(Default::default, |seen| {
        (seen.observers, seen.counted_before)
    });
    let shown = observers.iter().map(|one| {
        let one = one.since(before.get(&one.conn).copied().unwrap_or_default());
        Value::from(fields! {
            "remote_socket_address": one.peer.map_or_else(|| "<null>".to_owned(), java::address),
            "sid": one.sid,
            "established": one.since_ms,
            "queued_packets": one.lag,
            "queued_packets_size": one.queued_bytes,
            "packets_received": one.counts.received,
            "packets_sent": one.counts.sent,
            "requests": one.counts.requests,
            "last_zxid": one.last_zxid,
        })
    });
    fields! {
        "synced_observers": observers.iter().filter(|one| one.synced).count(),
        "observers": shown.collect::<Vec<_>>(),
    }
}

/// Resets the counters of observer connections.
pub(in crate::admin) fn reset_observers(ask: &CommandContext<'_>) -> Fields {
    if let Some(member) = ask.server.member() {
        let mut seen = member.state.lock();
        let counts = seen.observers.iter().map(|one| (one.conn, one.counts));
        seen.counted_before = counts.collect();
    }
    Fields::default()
}

/// Reports the Java system properties that have an equivalent in Zooid.
pub(in crate::admin) fn system_properties(ask: &CommandContext<'_>) -> Fields {
    let mut all = BTreeMap::new();
    let environment = environment::fields();
    let of_system = ["os.", "user.", "java.io."];
    for (name, value) in environment.iter() {
        if of_system.iter().any(|start| name.starts_with(start)) && !name.starts_with("os.memory.")
        {
            all.insert(name.to_owned(), value.to_string());
        }
    }
    for (name, value) in [
        ("file.separator", "/"),
        ("line.separator", "\n"),
        ("path.separator", ":"),
    ] {
        all.insert(name.to_owned(), value.to_owned());
    }
    all.extend(ask.server.config().properties.clone());
    let mut out = Fields::default();
    for (name, value) in all {
        out.add(name, value);
    }
    out
}

pub(in crate::admin) fn set_trace_mask(ask: &CommandContext<'_>) -> Fields {
    const MISSING_TRACE_MASK: &str = "setTraceMask requires long traceMask argument";
    let Some(text) = query(ask.argument, "traceMask") else {
        return fields! { "error": MISSING_TRACE_MASK };
    };
    match text.parse() {
        Ok(mask) => set_mask(mask),
        Err(_) => fields! { "error": format!("{MISSING_TRACE_MASK}, got {text}") },
    }
}

/// Lists the voters.
pub(in crate::admin) fn voting_view(ask: &CommandContext<'_>) -> Fields {
    let members = match ask.server.shared.is_read_only() {
        true => Membership::default(),
        false => member::in_force(ask.server),
    };
    let voters = members.members.values().filter(|member| is_voter(member));
    let voters = voters.map(|member| {
        let at = |port: fn(&MemberAddress) -> u16| -> Vec<Value> {
            let addresses = member.addresses.iter();
            addresses
                .map(|own| address(&own.host, port(own)).into())
                .collect()
        };
        let shown = fields! {
            "server_addresses": at(|own| own.quorum_port),
            "election_addresses": at(|own| own.election_port),
            "client_address": client_address(ask, member),
            "learner_type": "participant",
        };
        (member.id.into(), shown.into())
    });
    fields! { "current_config": voters.collect::<Vec<_>>() }
}

pub(in crate::admin) fn zab_state(ask: &CommandContext<'_>) -> Fields {
    let shared = &ask.server.shared;
    let members = member::in_force(ask.server);
    let seen = ask.server.member_state();
    let seen = seen.filter(|_| shared.is_running());
    let own = seen
        .as_ref()
        .and_then(|seen| members.members.get(&seen.status.sid));
    let (Some(seen), Some(own)) = (&seen, own) else {
        return fields! { "voting": false, "zabstate": "" };
    };
    let last = shared.tree.read().last_processed_zxid();
    fields! {
        "myid": seen.status.sid,
        "is_leader": matches!(seen.status.role, Role::Leading { .. }),
        "quorum_address": addresses(own, |own| own.quorum_port),
        "election_address": addresses(own, |own| own.election_port),
        "client_address": client_address(ask, own),
        "voting": is_voter(own),
        "last_zxid": format!("{last:#x}"),
        "zab_epoch": zxid::epoch(last),
        "zab_counter": zxid::counter(last),
        "zabstate": seen.status.progress.name(),
    }
}

fn is_voter(member: &Member) -> bool {
    member.role == MemberRole::Participant
}

/// Formats a member's addresses like Java's `MultipleAddresses`. They are not probed: every
/// configured address is reported as reachable.
fn addresses(member: &Member, port: fn(&MemberAddress) -> u16) -> Fields {
    let each = |show: &dyn Fn(&MemberAddress) -> Value| -> Vec<Value> {
        member.addresses.iter().map(show).collect()
    };
    let all = || each(&|own| address(&own.host, port(own)).into());
    let first = || all().into_iter().next().unwrap_or_else(|| "".into());
    fields! {
        "empty": member.addresses.is_empty(),
        "all_addresses": all(),
        "wildcard_addresses": each(&|own| address("0.0.0.0", port(own)).into()),
        "all_ports": each(&|own| port(own).into()),
        "all_host_strings": each(&|own| own.host.clone().into()),
        "reachable_address": first(),
        "all_reachable_addresses": all(),
        "all_reachable_addresses_or_all": all(),
        "reachable_or_one": first(),
        "one": first(),
    }
}

/// Returns a member's client address. This server's own is known even if the membership omits it.
fn client_address(ask: &CommandContext<'_>, member: &Member) -> String {
    let server = ask.server;
    let is_own = server
        .config()
        .ensemble
        .as_ref()
        .is_some_and(|own| own.sid == member.id);
    match (member.plaintext_client(), *server.client_address.read()) {
        (Some(client), _) => address(&client.host, client.port),
        (None, Some(own)) if is_own => {
            let config = server.config();
            let host = config.client_port_address.as_deref();
            address(host.unwrap_or("0.0.0.0"), own.port())
        }
        _ => String::new(),
    }
}

fn address(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip) => java::address(SocketAddr::new(ip, port)).split_off(1),
        Err(_) => format!("{host}:{port}"),
    }
}
