//! Starts a new history from restored or recovered data.
//!
//! Clients and former members may know transactions that this data does not have. The state
//! therefore moves to an epoch that none of them has reached: the server accepts those clients, no
//! zxid is reused, and a member with the abandoned history loses every election.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use zooid_backup::lineage::{LINEAGE, Lineage, TimelineFork};
use zooid_backup::{RENEWED_EPOCHS, RESTORED};
use zooid_node::GuardedNodes;
use zooid_node::shared::ServerState;
use zooid_node::snapshot::SnapshotTask;
use zooid_node::time::ClockReading;
use zooid_proto::path::CONFIG;
use zooid_proto::provenance::Provenance;
use zooid_proto::txn::{LogEntry, Txn, TxnHeader};
use zooid_proto::zxid;
use zooid_store::layout::LOCK_FILE;
use zooid_store::log::{LogBatch, LogOptions, LogWriter};
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, OsFileSystem, epochs, record};
use zooid_tree::Tree;

use crate::storage::data_dir::{RECOVERED, RecoveredState};
use crate::storage::files::{file_names, membership_files};

/// The start of 2020 as Unix time in seconds. A new epoch is at least the number of seconds since then.
const EPOCH_ORIGIN: i64 = 1_577_836_800;
/// The highest epoch that keeps a zxid positive.
const MAX_EPOCH: i64 = 0x7FFF_FFFF;
/// How far elections can put an epoch ahead of the clock. A larger lead means that the clock cannot order the forks.
const MAX_CLOCK_LEAD: i64 = 10;
/// Nodes written per step of a snapshot.
const SNAPSHOT_STEP_NODES: usize = 1 << 14;

/// The start of a new history.
pub(crate) struct NewEpoch {
    pub(crate) epoch: i64,
    pub(crate) expired_sessions: usize,
}

/// Chooses an epoch above those of all earlier histories.
///
/// An earlier fork of the same data may have left no record. The choice therefore rises by one each
/// second, which is faster than an ensemble holds elections.
pub(crate) struct UsedEpochs {
    /// The Unix time in seconds.
    now: i64,
    next: i64,
}

impl UsedEpochs {
    /// Starts with the epochs of the data in `dirs`, and of the data that was moved aside there.
    pub(crate) fn of(dirs: &DataDirs) -> UsedEpochs {
        let now = jiff::Timestamp::now().as_second();
        let children = file_names(dirs.data_dir()).map(|name| dirs.data_dir().join(name));
        // An epoch that is ahead of the clock keeps its lead, because this member may have missed elections.
        let next_after = |dir: std::path::PathBuf| {
            let epoch = epochs::read(&OsFileSystem, &dir, epochs::ACCEPTED).ok()??;
            let written = fs::metadata(dir.join(epochs::ACCEPTED)).ok()?.mtime();
            let was_ahead =
                (EPOCH_ORIGIN..now).contains(&written) && epoch > written - EPOCH_ORIGIN;
            Some(epoch + 1 + if was_ahead { now - written } else { 0 })
        };
        // These get no margin, because members that are restored separately need similar epochs.
        let next = children
            .flat_map(|dir| [DataDirs::new(&dir, None).snap_dir(), dir])
            .filter_map(next_after)
            .fold(now - EPOCH_ORIGIN, i64::max);
        UsedEpochs { now, next }
    }

    /// Adds a zxid that an operator knows to have been issued.
    pub(crate) fn exceed(&mut self, zxid: Option<i64>) {
        self.next = zxid.map_or(self.next, |zxid| self.next.max(zxid::epoch(zxid) + 1));
    }

    /// Adds an epoch that was in use at a Unix time in milliseconds.
    pub(crate) fn add(&mut self, epoch: i64, time_ms: Option<i64>) {
        let time = time_ms.map(|ms| ms / 1000);
        let plausible = time.filter(|time| (EPOCH_ORIGIN..self.now).contains(time));
        let age = plausible.map_or(0, |time| self.now - time);
        // A margin would put the epoch ahead of the clock, and so above that of a later restore on an empty disk.
        let is_behind_clock = epoch + age < self.now - EPOCH_ORIGIN + MAX_CLOCK_LEAD;
        let margin = if is_behind_clock { 1 } else { RENEWED_EPOCHS };
        self.next = self.next.max(epoch + margin + age);
    }

    /// How long the clock needs to pass the next epoch, if that is only seconds ahead.
    fn lead(&self) -> Option<Duration> {
        let lead = self.next - (self.now - EPOCH_ORIGIN);
        (1..=MAX_CLOCK_LEAD)
            .contains(&lead)
            .then(|| Duration::from_secs(lead.unsigned_abs() + 1))
    }
}

/// Moves `state` to a new epoch, expires its sessions and writes a snapshot. Existing files remain.
///
/// `membership` becomes the content of `/zookeeper/config`, which Java does not always rewrite at
/// startup. `used` has the epochs seen outside this directory. `rules` replace the access rules in `state`.
pub(crate) fn start_epoch(
    dirs: &DataDirs,
    state: RecoveredState,
    membership: &str,
    mut used: UsedEpochs,
    rules: GuardedNodes,
) -> anyhow::Result<NewEpoch> {
    let RecoveredState {
        mut tree,
        recovered,
        time_ms,
        settings,
        ..
    } = state;
    let last_zxid = recovered.last_zxid;
    used.add(zxid::epoch(last_zxid), time_ms);
    std::thread::sleep(used.lead().unwrap_or_default());
    let UsedEpochs { now, next: epoch } = used;
    if epoch >= MAX_EPOCH {
        bail!("cannot start epoch {epoch}: the maximum is {MAX_EPOCH}");
    }
    // Members are restored separately. Those that choose the same epoch must write identical log
    // entries, so the clock may contribute only what the epoch already contains.
    let time_ms = match epoch == now - EPOCH_ORIGIN {
        true => time_ms.unwrap_or(0).max(now * 1000),
        false => time_ms.unwrap_or(now * 1000),
    };
    recovered.repair_directory(&OsFileSystem, dirs)?;
    let mut provenance = Provenance::default();
    provenance.timeline = Lineage::read(dirs)?.into_timeline();
    // Each step is durable before the next. No reader may see a zxid of the new epoch without the
    // fork, and the epoch files may be ahead of the last transaction but never behind it.
    Lineage::record_fork(dirs, TimelineFork { last_zxid, epoch })?;
    let snap_dir = dirs.snap_dir();
    epochs::write(&OsFileSystem, &snap_dir, epochs::ACCEPTED, epoch)?;
    epochs::write(&OsFileSystem, &snap_dir, epochs::CURRENT, epoch)?;
    tree.set_last_processed_zxid(zxid::make(epoch, 0));
    let expired_sessions = log_first_transactions(dirs, &mut tree, time_ms, rules)?;
    let config = tree.get(CONFIG).and_then(|node| node.data());
    if config.unwrap_or_default() != membership.as_bytes() {
        tree.set_config(membership.as_bytes(), zxid::make(epoch, 0), 0);
    }
    let shared = ServerState::new(
        settings,
        tree,
        ClockReading {
            mono_ms: 0,
            wall_ms: 0,
        },
    );
    let mut task = SnapshotTask::begin(
        &shared,
        Arc::new(OsFileSystem),
        &snap_dir,
        Compression::Plain,
    )?;
    while task.step(&shared, SNAPSHOT_STEP_NODES)? {}
    task.finish(&shared, true)?;
    provenance.fork(last_zxid, epoch);
    record::rewrite(
        &OsFileSystem,
        dirs,
        &provenance,
        shared.tree.read().last_processed_zxid(),
    )?;
    Ok(NewEpoch {
        epoch,
        expired_sessions,
    })
}

/// Logs and applies a `closeSession` transaction for every session, and then the `rules`. Returns the number of sessions.
///
/// A client's locks, watches and cached data belong to the abandoned history, and session expiry is
/// the one signal that makes every client discard them. The closes are logged, not just left out of
/// the snapshot, so that a replay across the fork or a DIFF to a lagging member gives the same tree.
fn log_first_transactions(
    dirs: &DataDirs,
    tree: &mut Tree,
    time_ms: i64,
    rules: GuardedNodes,
) -> anyhow::Result<usize> {
    let sessions: Vec<i64> = tree.sessions().keys().copied().collect();
    let epoch_start = tree.last_processed_zxid();
    let mut entries = Vec::new();
    let mut apply = |tree: &mut Tree, txn: Txn<'static>, client_id, time_ms| {
        let zxid = tree.last_processed_zxid() + 1;
        let header = TxnHeader {
            client_id,
            cxid: 0,
            zxid,
            time_ms,
            kind: txn.kind(),
        };
        tree.apply(&header, &txn, &mut ());
        entries.push(LogEntry {
            header,
            txn,
            digest: None,
        });
    };
    for &session in &sessions {
        // Without a path list the entry stays below `jute.maxbuffer`, and every release reads it.
        apply(tree, Txn::CloseSession { paths: None }, session, time_ms);
    }
    rules.replace_in(tree, |tree, txn, time_ms| apply(tree, txn, 0, time_ms));
    let mut batch = LogBatch::new(usize::MAX);
    for entry in entries {
        batch.push_with(|out| entry.encode(out))?;
    }
    let options = LogOptions {
        pre_alloc: 0,
        size_limit: None,
        force_sync: true,
    };
    let mut log = LogWriter::new(
        Arc::new(OsFileSystem),
        dirs.log_dir(),
        options,
        Some(epoch_start),
    );
    log.write(&batch)?;
    log.roll()?;
    Ok(sessions.len())
}

/// When run as root, gives the new files to the data directory's owner, so that the server can start.
pub(crate) fn restore_ownership(dirs: &DataDirs) -> anyhow::Result<()> {
    set_ownership(dirs, dirs)
}

/// When run as root, gives `dirs` and the server's files in them to the owners of `like`.
pub(crate) fn set_ownership(dirs: &DataDirs, like: &DataDirs) -> anyhow::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    for (dir, like) in [
        (dirs.data_dir(), like.data_dir()),
        (dirs.data_log_dir(), like.data_log_dir()),
    ] {
        let owner = fs::metadata(like).with_context(|| like.display().to_string())?;
        let own = ["myid", LOCK_FILE, RESTORED, RECOVERED, LINEAGE].map(|name| dir.join(name));
        let inner = DataDirs::new(dir, None).snap_dir();
        let files = fs::read_dir(&inner).into_iter().flatten().flatten();
        let files = files.map(|entry| entry.path());
        for path in files
            .chain([inner.clone()])
            .chain((dir != like).then(|| dir.to_owned()))
            .chain(own)
            .chain(membership_files(dir))
            .filter(|path| path.exists())
        {
            chown(&path, Some(owner.uid()), Some(owner.gid()))
                .with_context(|| format!("cannot set the owner of {}", path.display()))?;
        }
    }
    Ok(())
}
