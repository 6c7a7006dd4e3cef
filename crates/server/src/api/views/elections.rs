//! `GET /v1/elections`: the epochs in the log, and this server's roles since it started.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use zooid_backup::payload_time;
use zooid_model::api::elections::{self as api, Elections, Epoch, RoleChange};
use zooid_model::id::HexId;
use zooid_node::feed;
use zooid_proto::zxid::{counter, epoch};
use zooid_runtime::Server;
use zooid_store::layout::ZxidFile;
use zooid_store::log_reader::LogReader;
use zooid_store::{DataDirs, OsFileSystem, StoreError};
use zooid_zab::Role;

/// The maximum number of epochs in a response.
const MAX_EPOCHS: usize = 200;

/// No further file is opened after this time. The next request continues from the cache.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);

/// Java writes entries that are longer than its own limit.
const ANY_LENGTH: usize = i32::MAX as usize;

/// The first transaction of an epoch in a file, and its time.
type EpochStart = (i64, i64);

/// The epochs of each log file, by the zxid in its name, with the newest epoch at the time of the scan. An entry stays valid
/// until that epoch changes.
#[derive(Default)]
pub(super) struct EpochCache(Mutex<BTreeMap<i64, (i64, Vec<EpochStart>)>>);

impl EpochCache {
    /// Epochs and changes of role, the oldest first.
    pub(super) fn show(&self, server: &Server) -> Elections {
        let (epochs, is_complete) = self.find(server).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read past epochs from the transaction log");
            (Vec::new(), false)
        });
        let epochs = epochs.into_iter().map(|(zxid, time_ms)| Epoch {
            epoch: epoch(zxid),
            zxid: HexId(zxid),
            time_ms,
        });
        Elections {
            epochs: epochs.collect(),
            complete: is_complete,
            roles: roles(server),
        }
    }

    /// The first transaction of each epoch in the log, and whether all files were looked through.
    fn find(&self, server: &Server) -> Result<(Vec<EpochStart>, bool), StoreError> {
        let committed = feed::committed(&server.shared).unwrap_or(0);
        let logs = server.dirs.logs(&OsFileSystem)?;
        let started = Instant::now();
        let mut known = self.0.lock();
        known.retain(|zxid, _| logs.iter().any(|log| log.zxid == *zxid));
        let mut all: Vec<EpochStart> = Vec::new();
        let mut is_complete = true;
        for (at, log) in logs.iter().enumerate().rev().filter(|(_, log)| log.len > 0) {
            let last = logs.get(at + 1).map_or(committed, |next| next.zxid - 1);
            let found = match known.get(&log.zxid) {
                Some((upto, found)) if *upto == newest(last) => found.clone(),
                _ if all.len() > MAX_EPOCHS || started.elapsed() > SCAN_TIMEOUT => {
                    is_complete = false;
                    break;
                }
                _ => {
                    let found = epoch_starts(&server.dirs, log, last)?;
                    known.insert(log.zxid, (newest(last), found.clone()));
                    found
                }
            };
            // An epoch can continue in the next file.
            if let Some((zxid, _)) = found.last() {
                all.retain(|(other, _)| epoch(*other) != epoch(*zxid));
            }
            all.extend(found.into_iter().rev());
        }
        all.truncate(MAX_EPOCHS);
        all.reverse();
        Ok((all, is_complete))
    }
}

/// The epoch of a transaction. A file that begins with an epoch follows one of the epoch before, mostly.
fn newest(last: i64) -> i64 {
    epoch(last) - i64::from(counter(last) == 0)
}

/// The first transaction of each epoch in a file, up to the last that is committed.
fn epoch_starts(dirs: &DataDirs, log: &ZxidFile, last: i64) -> Result<Vec<EpochStart>, StoreError> {
    let mut reader = LogReader::open(&OsFileSystem, &log.path, ANY_LENGTH)?;
    let mut found: Vec<EpochStart> = Vec::new();
    while let Some(entry) = reader.next_entry()? {
        if entry.zxid > last {
            break;
        }
        if found
            .last()
            .is_none_or(|(before, _)| epoch(*before) != epoch(entry.zxid))
        {
            found.push((entry.zxid, payload_time(entry.payload).unwrap_or_default()));
            if epoch(entry.zxid) >= newest(last) {
                break;
            }
            let end_of_epoch = entry.zxid | i64::from(u32::MAX);
            reader.seek(dirs, end_of_epoch)?;
        }
    }
    Ok(found)
}

/// This server's roles since it started, without the periods in which it was synchronising.
fn roles(server: &Server) -> Vec<RoleChange> {
    let Some(seen) = server.member_state() else {
        return Vec::new();
    };
    let mut changes = Vec::new();
    for change in seen.roles.all() {
        let (role, leader, epoch) = match change.role {
            Role::Looking => (api::Role::Looking, None, None),
            Role::Leading {
                epoch,
                serving: true,
            } => (api::Role::Leader, Some(seen.status.sid), Some(epoch)),
            Role::Following {
                leader,
                epoch,
                serving: true,
            } => (api::Role::Follower, Some(leader), Some(epoch)),
            Role::Observing {
                leader,
                epoch,
                serving: true,
            } => (api::Role::Observer, Some(leader), Some(epoch)),
            _ => continue,
        };
        // Both histories are written with one clock reading.
        let mut elections = seen.roles.election_log.recent();
        let election =
            elections.find(|one| one.ended == change.at && Some(one.leadership.epoch) == epoch);
        changes.push(RoleChange {
            time_ms: change.at.wall_ms,
            role,
            leader,
            epoch,
            without_leader_ms: election.map(|one| one.duration_ms),
            cause: election.map(|one| one.cause.name().to_owned()),
        });
    }
    changes
}
