//! Describes this server to the rounds of the backup.
//!
//! - `backup.member` can restrict the writer's role to one server ID.
//! - The server stores the epoch history in its *provenance*, which also says whether it is *recovering*: waiting to
//!   replace damaged or wrong data with a leader's.

use crate::Server;
use crate::admin::cluster;
use zooid_backup::continuous::BackupMember;
use zooid_backup::{BackupError, last_logged_before, restored_from};
use zooid_config::{BackupWriterChoice, Role};
use zooid_node::feed;
use zooid_proto::zxid::{counter, make};
use zooid_store::OsFileSystem;

/// Describes this server as it is now. This reads files.
///
/// Returns `None` while it is recovering, or knows no committed zxid because it has not had a leader yet.
pub(super) fn describe(server: &Server) -> Result<Option<BackupMember>, BackupError> {
    let shared = &server.shared;
    // This counter changes whenever a snapshot replaces the tree. It is read first, so that a replacement during this call shows as
    // a change in the next round.
    let state_replacements = shared.feed.snapshots();
    // Rounds pause while a member does not serve, but the final round at shutdown runs anyway. It must not upload wrong data.
    let is_recovering = (shared.provenance.latest()).is_some_and(|it| it.recovery.is_some());
    if is_recovering {
        return Ok(None);
    }
    let Some(committed) = feed::committed(shared) else {
        return Ok(None);
    };
    let own_id = server.config().ensemble.as_ref().map(|own| own.sid);
    let contacts = (server.member()).map(|it| it.membership.lock().contacts.clone());
    // A contact is a connection to another member: its server ID, and the time at which it ended or `None` while it lasts. A
    // standalone server has no contacts.
    let connected = (contacts.unwrap_or_default().into_iter())
        .filter(|(id, ended)| ended.is_none() && Some(*id) != own_id);
    let rank = rank(server);
    Ok(Some(BackupMember {
        name: own_id.map_or_else(host_name, |id| id.to_string()),
        is_standalone: server.member().is_none(),
        may_write: rank.is_some(),
        is_only_writer: own_id.is_none() || named(server) == own_id,
        // The rank staggers the members that could begin a new timeline. It does not matter for one that may not write.
        rank: rank.unwrap_or(0) as i64,
        connected: connected.map(|(id, _)| id.to_string()).collect(),
        committed,
        epoch_start: (server.member_state()).map_or(0, |it| make(it.status.current_epoch, 0)),
        // If `committed` is an epoch start, the last transaction is an earlier one, which the log files show.
        last_transaction: match counter(committed) {
            0 => last_logged_before(&server.dirs, committed)?,
            _ => Some(committed),
        },
        first_logged: server.dirs.logs(&OsFileSystem)?.first().map(|log| log.zxid),
        history: server.lineage()?.into_timeline(),
        restored_from: restored_from(server.dirs.data_dir()),
        state_replacements,
    }))
}

/// Whether the ensemble has never had a transaction. A leader's zxid does not show that, because each election raises it.
pub(super) fn is_empty(server: &Server, committed: i64) -> bool {
    // At an epoch start, the ensemble is empty only if no earlier epoch has left a trace of a transaction: an entry in the epoch
    // history, a changed node or a log file. An unreadable log directory may hold such a file, so it means "not empty".
    // The closures defer the tree's lock and the listing until they are needed.
    let has_no_log = || (server.dirs.logs(&OsFileSystem)).is_ok_and(|logs| logs.is_empty());
    let has_no_epoch = server.epoch_history().last_epoch().is_none();
    let has_no_change = || zooid_node::is_unused(&server.shared.tree.read());
    let is_epoch_start = counter(committed) == 0;
    committed == 0 || (is_epoch_start && has_no_epoch && has_no_change() && has_no_log())
}

/// Returns the server that `backup.member` names, as long as it is a member. After its removal the setting is ignored, so that the
/// backup continues.
pub(super) fn named(server: &Server) -> Option<i64> {
    match server.config().backup.as_ref()?.archiver {
        BackupWriterChoice::Member(id) => {
            let members = cluster::membership(server).members;
            members.contains_key(&id).then_some(id)
        }
        BackupWriterChoice::Any => None,
    }
}

/// Returns this server's place, in the order of server IDs, among the members that may be the writer. Returns `None` if it is not
/// one of them.
pub(super) fn rank(server: &Server) -> Option<usize> {
    // A standalone server is the only candidate.
    let Some(own) = &server.config().ensemble else {
        return Some(0);
    };
    let named = named(server);
    let members = cluster::membership(server).members;
    let mut eligible = members.iter().filter(|(id, member)| {
        // An observer with `syncEnabled=false` has no log to upload. This server's setting stands in for those of the others.
        let has_log = own.observer_logs || member.role != Role::Observer;
        has_log && named.is_none_or(|named| named == **id)
    });
    eligible.position(|(id, _)| *id == own.sid)
}

fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}
