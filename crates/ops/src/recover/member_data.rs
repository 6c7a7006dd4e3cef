//! Summarises the data directory of a surviving member.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context as _, bail};
use zooid_proto::path::CONFIG;
use zooid_proto::zxid;
use zooid_runtime::startup::claim;
use zooid_store::{DataDirs, OsFileSystem, epochs, record};

use crate::storage::data_dir::{RECOVERED, RecoveredState, is_unmodified_restore};

/// What one member has on disk.
#[derive(Debug, Clone)]
pub struct MemberData {
    /// Its directories.
    pub dirs: DataDirs,
    /// Its server ID.
    pub id: i64,
    /// The epoch that it would vote with.
    pub current_epoch: i64,
    /// The higher of its accepted and current epoch.
    pub highest_epoch: i64,
    /// Its last zxid.
    pub last_zxid: i64,
    /// The Unix time in milliseconds of that transaction, if known.
    pub time_ms: Option<i64>,
    /// Number of nodes.
    pub nodes: usize,
    /// Whether this directory has been through a recovery before.
    pub was_recovered: bool,
    /// The content of `/zookeeper/config`.
    pub(super) membership: String,
    /// The process that is writing to the directory.
    pub(super) writer: Option<String>,
    /// Set if there are only snapshots and no restore explains that. The log may then be in a
    /// dataLogDir that was not copied.
    pub(super) is_log_missing: bool,
    /// Set if the member may lack writes that it has acknowledged.
    pub(super) is_recovering: bool,
}

impl MemberData {
    pub(super) fn read(dirs: DataDirs) -> anyhow::Result<MemberData> {
        let state = RecoveredState::read(&dirs)?;
        let myid = dirs.data_dir().join("myid");
        let text = fs::read_to_string(&myid)
            .with_context(|| format!("{}: write this member's server ID there", myid.display()))?;
        let Ok(id) = text.trim().parse() else {
            bail!(
                "{} contains {text:?}, which is not a server ID",
                myid.display()
            );
        };
        let (current, accepted) = epochs::read_both(&OsFileSystem, &dirs.snap_dir())?;
        let last_zxid = state.recovered.last_zxid;
        let current_epoch = current.unwrap_or(0).max(zxid::epoch(last_zxid));
        let membership = state.tree.get(CONFIG).and_then(|node| node.data());
        let was_recovered = match fs::metadata(dirs.data_dir().join(RECOVERED)) {
            Err(error) if error.kind() == ErrorKind::NotFound => false,
            record => record.context(RECOVERED)?.len() > 0,
        };
        let is_fresh_restore =
            is_unmodified_restore(&dirs)? && current_epoch == zxid::epoch(last_zxid);
        let stored = record::read(&OsFileSystem, &dirs)?;
        let record = stored.newest.unwrap_or_default();
        let is_recovering = record.provenance.recovery.is_some();
        // The server itself has found no usable log.
        let has_lost_log = is_recovering && record.synced <= last_zxid;
        Ok(MemberData {
            is_recovering: is_recovering || stored.is_unreadable,
            id,
            current_epoch,
            highest_epoch: accepted.unwrap_or(0).max(current_epoch),
            last_zxid,
            time_ms: state.time_ms,
            nodes: state.tree.len(),
            was_recovered,
            membership: String::from_utf8_lossy(membership.unwrap_or_default()).into_owned(),
            writer: claim::check(&dirs, &OsFileSystem)
                .err()
                .map(|error| error.to_string()),
            is_log_missing: dirs.logs(&OsFileSystem)?.is_empty()
                && !was_recovered
                && !has_lost_log
                && !is_fresh_restore,
            dirs,
        })
    }

    /// Returns the key by which leader election orders members.
    pub(super) fn vote(&self) -> (i64, i64, i64) {
        // A recovering member may have lost the history that its epoch stands for.
        let epoch = match self.is_recovering {
            true => zxid::epoch(self.last_zxid),
            false => self.current_epoch,
        };
        (epoch, self.last_zxid, self.id)
    }
}
