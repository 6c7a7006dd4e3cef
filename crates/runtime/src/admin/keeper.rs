//! Answers ClickHouse Keeper's four-letter words. Keeper's log indexes are zxids here, and its
//! terms are epochs.

use crate::Server;
use crate::ensemble::leadership_request::LeadershipRequest;
use std::fmt::Write as _;
use zooid_node::capacity::Level;
use zooid_proto::keeper::{CURRENT_API_VERSION, Feature};
use zooid_proto::zxid::epoch;
use zooid_store::{OsFileSystem, StoreError};
use zooid_zab::Role;

/// Returns the response to one of [`KEEPER_WORDS`](zooid_proto::words::KEEPER_WORDS).
pub(super) fn answer(server: &Server, word: &str) -> Option<String> {
    let or_failure = |what: &str, result: Result<String, String>| {
        result.unwrap_or_else(|why| format!("Failed to {what}: {why}.\n"))
    };
    Some(match word {
        "apiv" => CURRENT_API_VERSION.to_string(),
        "csnp" => or_failure("schedule snapshot creation task", start_snapshot(server)),
        "ftfl" => feature_flags(server),
        "lgif" => or_failure(
            "list the data directory",
            log_info(server).map_err(|error| error.to_string()),
        ),
        "rqld" => or_failure(
            "send leadership request to leader",
            request_leadership(server),
        ),
        "ydld" => or_failure("yield leadership", yield_leadership(server)),
        _ => return None,
    })
}

fn feature_flags(server: &Server) -> String {
    let offered = zooid_node::keeper::features(&server.shared);
    let line = |flag: &Feature| format!("{}\t{}\n", flag.name(), u8::from(offered.contains(*flag)));
    Feature::ALL.iter().map(line).collect()
}

fn applied_zxid(server: &Server) -> i64 {
    server.shared.tree.read().last_processed_zxid()
}

fn newest_snapshot(server: &Server) -> Result<Option<i64>, StoreError> {
    let snapshots = server.dirs.snapshots(&OsFileSystem)?;
    Ok(snapshots.iter().map(|file| file.zxid).max())
}

fn log_info(server: &Server) -> Result<String, StoreError> {
    let committed = applied_zxid(server);
    let proposed = server.member_state().map(|seen| seen.status.last_proposed);
    let last = proposed.unwrap_or(committed).max(committed);
    let logs = server.dirs.logs(&OsFileSystem)?;
    let first = logs.iter().map(|file| file.zxid).min().unwrap_or(0);
    let mut text = String::new();
    for (name, value) in [
        ("first_log_idx", first),
        ("first_log_term", epoch(first)),
        ("last_log_idx", last),
        ("last_log_term", epoch(last)),
        ("last_committed_log_idx", committed),
        // A learner applies each commit when it learns of it, so it knows of no later one.
        ("leader_committed_log_idx", committed),
        ("target_committed_log_idx", committed),
        ("last_snapshot_idx", newest_snapshot(server)?.unwrap_or(0)),
    ] {
        let _ = writeln!(text, "{name}\t{value}");
    }
    Ok(text)
}

/// Returns a zxid that `last_snapshot_idx` reaches once the snapshot is written.
fn start_snapshot(server: &Server) -> Result<String, String> {
    // Read before the snapshot begins, so the snapshot is at least this recent.
    let zxid = applied_zxid(server);
    let newest = newest_snapshot(server).map_err(|error| error.to_string())?;
    if newest == Some(zxid) {
        return Ok(zxid.to_string());
    }
    if !server.shared.is_running() {
        return Err("this server has no leader".into());
    }
    if server.shared.capacity.disk() > Level::Normal {
        return Err("the data directory is low on space".into());
    }
    match server.snapshots.try_start_in_background() {
        true => Ok(zxid.to_string()),
        false => Err("another snapshot is being written, try again later".into()),
    }
}

fn request_leadership(server: &Server) -> Result<String, String> {
    match server.member_state().map(|seen| seen.status.role) {
        None => return Err("this server is standalone".into()),
        Some(Role::Leading { .. }) => {}
        Some(Role::Following { .. }) if server.shared.has_write_extensions() => {
            submit(server, LeadershipRequest::Acquire)?;
        }
        Some(Role::Following { .. }) => {
            return Err("the leader runs Apache ZooKeeper or an older Zooid".into());
        }
        Some(Role::Observing { .. }) => return Err("an observer cannot lead".into()),
        Some(Role::Looking) => return Err("this server has no leader".into()),
    }
    Ok("Sent leadership request to leader.".into())
}

fn yield_leadership(server: &Server) -> Result<String, String> {
    match server.member_state().map(|seen| seen.status.role) {
        None => return Err("this server is standalone".into()),
        Some(Role::Leading { .. }) => submit(server, LeadershipRequest::Yield)?,
        Some(_) => return Err("this server is not the leader".into()),
    }
    Ok("Sent yield leadership request to leader.".into())
}

fn submit(server: &Server, request: LeadershipRequest) -> Result<(), String> {
    match server.change_leadership(request) {
        true => Ok(()),
        false => Err("another request is pending, try again later".into()),
    }
}
