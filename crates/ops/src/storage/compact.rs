//! Frees a stopped server's full disk by replacing its snapshots and logs with one snapshot.

use std::fs::{self, DirBuilder};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use zooid_config::Config;
use zooid_node::disk::write_snapshot;
use zooid_node::{ClockReading, ServerState, startup};
use zooid_runtime::settings::storage_options;
use zooid_runtime::startup::claim;
use zooid_runtime::storage::space;
use zooid_store::compact::{PendingCompaction, keep_only, staging_dirs};
use zooid_store::layout::ZxidFile;
use zooid_store::{DataDirs, FileSystem, OsFileSystem, StoreError};

use crate::storage::fork;
use crate::storage::verify::offline_options;

/// Compacts the data and returns the snapshot. If that does not fit beside the old files, it waits
/// in `scratch`. After an interruption, repeat the call with the same `scratch`.
pub fn compact(config: &Config, scratch: &Path) -> anyhow::Result<ZxidFile> {
    let (files, dirs) = (&OsFileSystem, &storage_options::directories(config));
    ensure!(
        dirs.snap_dir().is_dir(),
        "{} has no version-2 directory: specify the dataDir of a server",
        dirs.data_dir().display()
    );
    ensure!(
        scratch.is_dir(),
        "{} is not a directory: specify one with room for a snapshot",
        scratch.display()
    );
    claim::check(dirs, files)?;
    space::release_reserve(dirs);
    let _locks = claim::claim(dirs, files, false)?;
    dirs.remove_unfinished(files)?;
    let snapshot = match PendingCompaction::find(files, dirs)? {
        Some(pending) => finish(pending, dirs, scratch),
        None => replace_files(config, dirs, scratch),
    };
    fork::restore_ownership(dirs)?;
    snapshot
}

fn replace_files(config: &Config, dirs: &DataDirs, scratch: &Path) -> anyhow::Result<ZxidFile> {
    let files: Arc<dyn FileSystem> = Arc::new(OsFileSystem);
    let state = load(config, dirs)?;
    let write = |into| {
        write_snapshot(
            &files,
            into,
            &state,
            storage_options::snapshot_format(config),
        )
    };
    match write(dirs) {
        Err(StoreError::Io { source, .. }) if space::is_out_of_space(&source) => {}
        written => {
            let snapshot = written?;
            keep_only(&*files, dirs, &snapshot)?;
            return Ok(snapshot);
        }
    }
    let id = compaction_id(dirs)?;
    let staging = staging_dirs(scratch, id);
    let stage = || {
        // Without a marker, what an earlier attempt has staged is not needed.
        let _ = fs::remove_dir_all(staging.data_dir());
        // The scratch directory may be readable by users who may not read the data.
        DirBuilder::new().mode(0o700).create(staging.data_dir())?;
        crate::storage::files::create_dirs(&staging.snap_dir())?;
        let staged = write(&staging)?;
        check_room(dirs, staged.len)?;
        anyhow::Ok(staged)
    };
    let staged = stage()
        .inspect_err(|_| drop(fs::remove_dir_all(staging.data_dir())))
        .with_context(|| {
            format!(
                "cannot compact through {}, and the data is unchanged",
                scratch.display()
            )
        })?;
    finish(
        PendingCompaction::begin(&*files, dirs, &staged, id)?,
        dirs,
        scratch,
    )
}

fn load(config: &Config, dirs: &DataDirs) -> anyhow::Result<ServerState> {
    let options = offline_options(&OsFileSystem, dirs, config)?;
    let found = startup::assess(&OsFileSystem, dirs, &config.settings, &options, &mut |_| {})?;
    if let Some(damage) = found.damage {
        anyhow::bail!(
            "cannot compact damaged data: {damage}; `zooid verify` reports what is intact"
        );
    }
    let recovered = found.recovered;
    ensure!(
        recovered.last_zxid > 0,
        "{} has no transactions to compact",
        dirs.data_dir().display()
    );
    // Entries behind a torn write are preserved, as at a start.
    if recovered
        .torn_tail
        .as_ref()
        .is_some_and(|torn| torn.entry_behind.is_some())
    {
        recovered.repair_directory(&OsFileSystem, dirs)?;
    }
    Ok(ServerState::new(
        config.settings.clone(),
        found.tree.tree,
        ClockReading::default(),
    ))
}

fn finish(pending: PendingCompaction, dirs: &DataDirs, scratch: &Path) -> anyhow::Result<ZxidFile> {
    let staging = pending.staging_dirs(scratch);
    let snapshot = pending
        .finish(&OsFileSystem, dirs, scratch)
        .context("the compaction is unfinished: correct the error, and run the command again")?;
    let dir = staging.data_dir();
    fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    Ok(snapshot)
}

/// Fails unless the removal of the old files makes room for `snapshot_bytes` and a new log.
fn check_room(dirs: &DataDirs, snapshot_bytes: u64) -> anyhow::Result<()> {
    let dir = dirs.snap_dir();
    let device = fs::metadata(&dir)?.dev();
    // Removing a file that a preserved copy links to frees nothing.
    let freed = data_files(dirs)?
        .into_iter()
        .filter(|meta| meta.dev() == device && meta.nlink() == 1);
    let room = freed
        .map(|meta| meta.blocks() * 512)
        .sum::<u64>()
        .saturating_add(space::free(&dir)?.bytes);
    let wanted = snapshot_bytes + space::FULL_BYTES;
    ensure!(
        room >= wanted,
        "the data needs {wanted} bytes, but {} would have only {room}: add space, or remove other files",
        dir.display()
    );
    Ok(())
}

/// Differs between servers, which may share the scratch directory, but not between attempts, so
/// that a killed one leaves no second snapshot there.
fn compaction_id(dirs: &DataDirs) -> anyhow::Result<u64> {
    let mut hasher = DefaultHasher::new();
    for meta in data_files(dirs)? {
        (meta.dev(), meta.ino(), meta.ctime(), meta.ctime_nsec()).hash(&mut hasher);
    }
    fs::read(dirs.data_dir().join("myid"))
        .ok()
        .hash(&mut hasher);
    Ok(hasher.finish())
}

fn data_files(dirs: &DataDirs) -> anyhow::Result<Vec<fs::Metadata>> {
    let found = [dirs.snapshots(&OsFileSystem)?, dirs.logs(&OsFileSystem)?].concat();
    found
        .iter()
        .map(|file| Ok(fs::symlink_metadata(&file.path)?))
        .collect()
}
