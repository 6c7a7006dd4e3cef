//! Derives from a configuration where a server keeps its data, and how it reads and writes it.

use crate::ensemble;
use crate::ensemble::config_files::ConfigFiles;
use std::hash::{BuildHasher, RandomState};
use zooid_backup::lineage::Lineage;
use zooid_config::Config;
use zooid_node::disk::SnapshotFormat;
use zooid_node::startup::{Redundancy, StartupOptions};
use zooid_proto::members::Role;
use zooid_store::log::MAX_UNSYNCED;
use zooid_store::recover::RecoverOptions;
use zooid_store::{DataDirs, FileSystem, OsFileSystem, epochs};

/// The directories of a configuration.
pub fn directories(config: &Config) -> DataDirs {
    // `None` keeps the transaction log in the data directory.
    let log_dir = (config.data_log_dir != config.data_dir).then(|| config.data_log_dir.clone());
    DataDirs::new(config.data_dir.clone(), log_dir)
}

/// Returns the files in which a member persists its membership, or `None` for a standalone server.
pub fn config_files(config: &Config, files: &dyn FileSystem) -> Option<ConfigFiles> {
    let (file, member) = (config.file.as_deref(), config.ensemble.as_ref()?);
    Some(ConfigFiles::find(file, &config.data_dir, member.sid, files))
}

/// How a server with this configuration writes snapshots.
pub fn snapshot_format(config: &Config) -> SnapshotFormat {
    SnapshotFormat {
        compression: config.snapshot.compression,
        last_zxid_section: config.snapshot.serialize_last_processed_zxid,
    }
}

/// How a server with this configuration reads its data.
pub fn recover_options(config: &Config) -> RecoverOptions {
    RecoverOptions {
        trust_empty: config.snapshot.trust_empty,
        // With Zooid's `db.autocreate=all-voters`, an ensemble may start empty if all voters take part, so recovery must accept empty
        // directories. `db_autocreate` is false for that value, as Java reads it.
        autocreate: config.db_autocreate || config.autocreates_with_all_voters,
        // The largest length that the log format can express, so recovery does not depend on the current `jute.maxbuffer`.
        max_payload: i32::MAX as usize,
        // How much of the log's end a power failure may have left unwritten. With `forceSync=no`, there is no bound.
        max_unsynced: if config.log.force_sync {
            MAX_UNSYNCED
        } else {
            u64::MAX
        },
    }
}

/// Whether the file `initialize` exists.
pub(crate) fn is_declared_new(files: &dyn FileSystem, dirs: &DataDirs) -> bool {
    (dirs.initialize_markers(files)).is_ok_and(|found| !found.is_empty())
}

/// How a server with this configuration opens its data.
pub fn startup_options(config: &Config) -> StartupOptions {
    let has_other_voter = |sid| {
        let mut servers = config
            .membership
            .iter()
            .flat_map(|members| members.members.values());
        servers.any(|server| server.id != sid && server.role == Role::Participant)
    };
    let redundancy = match &config.ensemble {
        None => Redundancy::Standalone,
        Some(member) if has_other_voter(member.sid) => Redundancy::Replicated,
        Some(_) => Redundancy::SoleVoter,
    };
    // The seed marks a new `dataDir` and `dataLogDir` as a pair. Each `RandomState` has random keys, so any hash is a random number.
    let random_seed = RandomState::new().hash_one(0);
    let mut options = StartupOptions::new(redundancy, random_seed);
    options.recover = recover_options(config);
    options.format = snapshot_format(config);
    if let Some(member) = &config.ensemble {
        // A member keeps this many entries and bytes of the log's end in memory, to synchronise learners as a leader.
        options.tail = (ensemble::history_entries(member), ensemble::history_bytes());
    }
    options.expects_log =
        !is_observer_without_log(config) && !is_unused_restore(&directories(config));
    options
}

/// Whether this is an observer with `syncEnabled=false`.
fn is_observer_without_log(config: &Config) -> bool {
    let own = config.ensemble.as_ref().filter(|it| !it.observer_logs);
    let line = own.and_then(|it| config.membership.as_ref()?.members.get(&it.sid));
    line.is_some_and(|it| it.role == Role::Observer)
}

/// Whether the newest snapshot is the one that `zooid restore` has written, together with epoch files.
fn is_unused_restore(dirs: &DataDirs) -> bool {
    let snapshots = dirs.snapshots(&OsFileSystem).unwrap_or_default();
    let newest = snapshots.iter().map(|file| file.zxid).max();
    let current = epochs::read(&OsFileSystem, &dirs.snap_dir(), epochs::CURRENT);
    let fork = newest.and_then(|zxid| Lineage::read(dirs).ok()?.unused_restore(zxid));
    fork.is_some_and(|fork| current.is_ok_and(|epoch| epoch == Some(fork.epoch)))
}
