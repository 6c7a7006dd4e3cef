//! Derives from a configuration where a server keeps its data, and how it reads and writes it.

use crate::ensemble;
use crate::ensemble::config_files::ConfigFiles;
use std::hash::{BuildHasher, RandomState};
use zooid_config::Config;
use zooid_config::internal::autocreates_with_all_voters;
use zooid_node::disk::SnapshotFormat;
use zooid_node::startup::{Redundancy, StartupOptions};
use zooid_proto::members::Role;
use zooid_store::log::MAX_UNSYNCED;
use zooid_store::recover::RecoverOptions;
use zooid_store::{DataDirs, FileSystem};

/// The directories of a configuration.
pub fn directories(config: &Config) -> DataDirs {
    let log_dir = (config.data_log_dir != config.data_dir).then(|| config.data_log_dir.clone());
    DataDirs::new(config.data_dir.clone(), log_dir)
}

/// Returns the files in which a member persists its membership, if any.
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
        autocreate: config.db_autocreate || autocreates_with_all_voters(config),
        max_payload: i32::MAX as usize,
        max_unsynced: if config.log.force_sync {
            MAX_UNSYNCED
        } else {
            u64::MAX
        },
    }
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
    let mut options = StartupOptions::new(redundancy, RandomState::new().hash_one(0));
    options.recover = recover_options(config);
    options.format = snapshot_format(config);
    if let Some(member) = &config.ensemble {
        options.tail = (ensemble::history_entries(member), ensemble::history_bytes());
    }
    options
}
