//! Builds the structured responses of the admin commands.

use crate::COMPATIBLE_VERSION;
use crate::admin::context::CommandContext;
use crate::admin::listing::path_filter;
use crate::admin::value::{Fields, Value, fields};
use crate::admin::{connections, health_metrics, java, member, metrics, mntr};
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use zooid_config::{MemberAddress, Membership, Role as MemberRole};
use zooid_tree::DIGEST_VERSION;
use zooid_zab::Role;

/// The mask of `gtmk` and `stmk`. It has no effect, but scripts read back what they set. The
/// initial value is Java's (`ZooTrace`).
static TRACE_MASK: AtomicI64 = AtomicI64::new(0b1_0011_0010);

pub(super) fn trace_mask() -> Fields {
    fields! { "tracemask": TRACE_MASK.load(Ordering::Relaxed) }
}

pub(super) fn set_trace_mask(ask: &CommandContext<'_>) -> Option<Fields> {
    // Like Java, use only the bytes that arrived with the word, and close if they are too few.
    Some(set_mask(i64::from_be_bytes(*ask.argument.first_chunk()?)))
}

pub(super) fn set_mask(mask: i64) -> Fields {
    TRACE_MASK.store(mask, Ordering::Relaxed);
    trace_mask()
}

/// `srvr zooid` adds what `zooid status` and `zooid migrate` need where only `srvr` is allowed: the implementation,
/// the server ID, digest mismatches and a few metrics. Java ignores the argument.
pub(super) const ZOOID_ARGUMENT: &[u8] = b" zooid";

/// A proxy may split the request anywhere, so a prefix of the name is enough. The server does not
/// wait for more input after the bare word, because that would delay every monitor that sends only
/// the word.
pub(super) fn has_zooid_argument(ask: &CommandContext<'_>) -> bool {
    let is_cut = !ask.argument.is_empty() && ZOOID_ARGUMENT.starts_with(ask.argument);
    is_cut || ask.argument.trim_ascii() == ZOOID_ARGUMENT.trim_ascii()
}

pub(super) fn server_stats(ask: &CommandContext<'_>) -> Fields {
    let shared = &ask.server.shared;
    let totals = shared.stats.totals();
    let (zxid, nodes) = {
        let tree = shared.tree.read();
        (tree.last_processed_zxid(), tree.node_count())
    };
    let mode = member::mode(ask.server);
    let mut out = fields! {
        "version": COMPATIBLE_VERSION,
        "read_only": shared.is_read_only(),
        "server_stats": fields! {
            "packets_sent": totals.sent,
            "packets_received": totals.received,
            "last_processed_zxid": zxid,
            "outstanding_requests": shared.outstanding.load(Ordering::Relaxed),
            "server_state": mode,
            "avg_latency": java::rounded_to_4(totals.latency_avg_ms()),
            "max_latency": totals.latency_max_ms,
            "min_latency": totals.latency_min_ms,
            "num_alive_client_connections": shared.handles.read().len(),
        },
    };
    if mode == "leader" {
        let [last, min, max] = shared.proposal_sizes.get();
        let sizes = fields! {
            "last_buffer_size": last,
            "min_buffer_size": min,
            "max_buffer_size": max,
        };
        out.add("proposal_stats", sizes);
    }
    out.add("node_count", nodes);
    if has_zooid_argument(ask) {
        let mismatches = shared.digest_mismatches.load(Ordering::Relaxed);
        out.add("digest_mismatches", mismatches);
        out.add("zooid_version", crate::VERSION);
        out.add("role_since", member::since_ms(ask.server));
        if let Some(ensemble) = &ask.server.config().ensemble {
            out.add("server_id", ensemble.sid);
        }
        let at = metrics::MetricsSnapshot::now(ask.server, ask.now);
        out.add("vitals", health_metrics::collect(&at));
        let sequences = super::sequences::numbers_left(ask.server).into_iter();
        if let Some((path, left)) = sequences.min_by_key(|(_, left)| *left) {
            out.add("sequence_numbers_left", format!("{left} {path}"));
        }
    }
    out
}

pub(super) fn stats(ask: &CommandContext<'_>) -> Fields {
    let connections = connections::all(ask, false);
    let mut out = server_stats(ask);
    out.add("connections", connections);
    out
}

pub(super) fn reset_connections(ask: &CommandContext<'_>) -> Fields {
    for handle in ask.server.shared.handles.read().values() {
        handle.counters.reset();
    }
    Fields::default()
}

pub(super) fn reset_server(ask: &CommandContext<'_>) -> Fields {
    metrics::reset(ask.server);
    Fields::default()
}

pub(super) fn configuration(ask: &CommandContext<'_>) -> Fields {
    let (server, config) = (ask.server, ask.server.config());
    let settings = server.shared.settings();
    let (snapshots, logs) = (server.dirs.snap_dir(), server.dirs.log_dir());
    let mut out = fields! {
        "client_port": server.client_address.read().map_or(-1, |at| i32::from(at.port())),
        "secure_client_port": server.tls_address().map_or(-1, |at| i32::from(at.port())),
        "data_dir": absolute(&snapshots),
        "data_dir_size": bytes_in(&snapshots),
        "data_log_dir": absolute(&logs),
        "data_log_size": bytes_in(&logs),
        "tick_time": settings.tick_time_ms,
        "max_client_cnxns": config.max_client_cnxns,
        "min_session_timeout": settings.min_session_timeout_ms,
        "max_session_timeout": settings.max_session_timeout_ms,
        "client_port_listen_backlog": config.client_port_listen_backlog,
        "server_id": config.ensemble.as_ref().map_or(0, |member| member.sid),
    };
    let Some(member) = &config.ensemble else {
        return out;
    };
    let members = member::members(server);
    let in_force = Membership::parse(&members, true).unwrap_or_default();
    let own = in_force.members.get(&member.sid);
    let ports = |port: fn(&MemberAddress) -> u16| -> Vec<Value> {
        let addresses = own.map(|own| &own.addresses[..]).unwrap_or_default();
        addresses
            .iter()
            .map(|address| port(address).into())
            .collect()
    };
    let observes = own.map_or(member.observer, |own| own.role == MemberRole::Observer);
    out.add("init_limit", member.init_limit);
    out.add("sync_limit", member.sync_limit);
    out.add("election_alg", 3);
    out.add("election_port", ports(|address| address.election_port));
    out.add("quorum_port", ports(|address| address.quorum_port));
    out.add("peer_type", i32::from(observes));
    if !server.shared.is_read_only() {
        out.add("membership", members);
    }
    out
}

pub(super) fn directories(ask: &CommandContext<'_>) -> Fields {
    let dirs = &ask.server.dirs;
    fields! {
        "datadir_size": bytes_in(&dirs.snap_dir()),
        "logdir_size": bytes_in(&dirs.log_dir()),
    }
}

fn absolute(path: &Path) -> String {
    let absolute = std::path::absolute(path);
    absolute.as_deref().unwrap_or(path).display().to_string()
}

/// Returns the total size of the files under a directory, including preallocated space. Files that
/// disappear or cannot be read count as empty.
fn bytes_in(dir: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(dir) else {
        return 0;
    };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_in(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    });
    sizes.sum()
}

pub(super) fn digests(ask: &CommandContext<'_>) -> Fields {
    let log = ask.server.shared.digest_log.lock();
    let digests = log.entries().map(|(zxid, digest)| {
        let digest = fields! { "zxid": zxid, "digest": digest, "digest_version": DIGEST_VERSION };
        Value::from(digest)
    });
    fields! { "digests": digests.collect::<Vec<_>>() }
}

pub(super) fn monitor(ask: &CommandContext<'_>) -> Fields {
    let mut out = fields! {
        "version": COMPATIBLE_VERSION,
        "server_state": member::mode(ask.server),
    };
    let seen = ask.server.member_state();
    // The ensemble fields are omitted while there is no leader.
    if let Some(seen) = seen.filter(|_| !ask.server.shared.is_read_only()) {
        out.add("peer_state", member::peer_state(&seen));
        if let Role::Observing { .. } = seen.status.role {
            // As in Java, -1 means that the observer is still looking for a master.
            out.add("observer_master_id", seen.status.master.unwrap_or(-1));
        }
    }
    mntr::dump(ask, &mut out);
    out
}

pub(super) fn watch_summary(ask: &CommandContext<'_>) -> Fields {
    let watches = ask.server.shared.watches.lock().summary();
    fields! {
        "num_connections": watches.connections,
        "num_paths": watches.paths,
        "num_total_watches": watches.watches,
    }
}

pub(super) fn watches_by_session(ask: &CommandContext<'_>) -> Fields {
    let shared = &ask.server.shared;
    let mut watched = Vec::new();
    {
        let watches = shared.watches.lock();
        let handles = shared.handles.read();
        for (conn, paths) in watches.by_connection() {
            if let Some(handle) = handles.get(&conn) {
                let paths: Vec<String> = paths.into_iter().map(str::to_owned).collect();
                watched.push((connections::session(handle), paths));
            }
        }
    }
    let visible = path_filter(ask);
    let out = watched.into_iter().map(|(session, paths)| {
        let paths = paths.into_iter().map(|path| visible(path).into());
        (session, Value::List(paths.collect()))
    });
    fields! { "session_id_to_watched_paths": out.collect::<Vec<_>>() }
}

/// Paths whose visible parts are equal share an entry, which lists a session once for each of its watches.
pub(super) fn watches_by_path(ask: &CommandContext<'_>) -> Fields {
    let shared = &ask.server.shared;
    let mut watched = Vec::new();
    {
        let watches = shared.watches.lock();
        let handles = shared.handles.read();
        for (path, conns) in watches.by_path() {
            let handles = conns.iter().filter_map(|conn| handles.get(conn));
            let sessions: Vec<Value> = handles.map(|handle| connections::session(handle)).collect();
            watched.push((path.to_owned(), sessions));
        }
    }
    let visible = path_filter(ask);
    let mut merged = HashMap::<String, (usize, Vec<Value>)>::new();
    for (position, (path, sessions)) in watched.into_iter().enumerate() {
        let entry = merged
            .entry(visible(path))
            .or_insert((position, Vec::new()));
        entry.1.extend(sessions);
    }
    let mut merged = Vec::from_iter(merged);
    merged.sort_unstable_by_key(|(_, (position, _))| *position);
    let out = (merged.into_iter())
        .map(|(path, (_, sessions))| (Value::from(path), Value::List(sessions)));
    fields! { "path_to_session_ids": out.collect::<Vec<_>>() }
}
