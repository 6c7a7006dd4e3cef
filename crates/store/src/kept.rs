//! Preserves data that a repair, a reset or another server's state is about to replace.
//!
//! The data goes to `zooid-replaced.N` in `dataDir` and, if the logs have a separate directory, in
//! `dataLogDir`. Each such directory is a complete data directory on which a server can be started.
//! Otherwise, both Java and Zooid ignore it.

use crate::cut_entries::{DAMAGED_PREFIX, TORN_PREFIX, UNCOMMITTED_PREFIX, copy_number};
use crate::durable::{copy, remove_if_present};
use crate::error::{IoContext, StoreError};
use crate::files::FileSystem;
use crate::layout::{DataDirs, list};
use crate::truncate::remove_all;
use crate::{epochs, record};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Name prefix of the directories of preserved data; a sequence number follows.
pub const PRESERVED_DIR_PREFIX: &str = "zooid-replaced.";

/// Maximum number of directories retained. A server creates one only when it encounters damage
/// or a divergent history.
pub const MAX_PRESERVED_DIRS: usize = 3;

/// The file written last. A directory without it was left incomplete by a crash.
const README: &str = "README";

/// Hard-links all snapshots and logs into a new directory, and returns the [`DataDirs`] for
/// starting a server on it.
///
/// `note` produces the text of the directory's README. The original files stay in place, so a crash
/// at any point leaves a recoverable data directory. `cut` names a log that is about to be
/// truncated, which is copied instead of linked.
///
/// Only the newest [`MAX_PRESERVED_DIRS`] directories are retained.
pub fn preserve(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    note: impl FnOnce(&DataDirs) -> String,
    cut: Option<&Path>,
) -> Result<DataDirs, StoreError> {
    remove_matching(files, dirs, |preserved| !preserved.is_complete)?;
    let number = find(files, dirs)?.last().map_or(1, |last| last.number + 1);
    let oldest = number.saturating_sub(MAX_PRESERVED_DIRS as u64);
    // A crash may have kept the previous call from removing these.
    remove_matching(files, dirs, |preserved| preserved.number < oldest)?;
    let to = numbered(dirs, number);
    if let Err(source) = preserve_into(files, dirs, &to, &note(&to), cut) {
        // A partial copy may be what has filled the disk.
        let _ = remove_matching(files, dirs, |preserved| preserved.number == number);
        return Err(StoreError::CannotKeep {
            dir: to.data_dir().to_path_buf(),
            source: Box::new(source),
        });
    }
    // Remove old directories only once the new one is complete and durable.
    remove_matching(files, dirs, |preserved| preserved.number <= oldest)?;
    Ok(to)
}

/// Preserves all data and leaves the directories like those of a new server. `reason` is the text
/// of the copy's README. Returns the copy, or `None` if there was no snapshot or log.
pub fn set_aside(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    reason: &str,
) -> Result<Option<DataDirs>, StoreError> {
    let mut kept = None;
    if !dirs.snapshots(files)?.is_empty() || !dirs.logs(files)?.is_empty() {
        let to = preserve(files, dirs, |_| format!("{reason}\n"), None)?;
        for name in [epochs::CURRENT, epochs::ACCEPTED] {
            // A link keeps the modification time, from which a restore derives its epoch.
            let (from, copy) = (dirs.snap_dir(), to.snap_dir());
            if let Ok(Some(epoch)) = epochs::read(files, &from, name) {
                match files.link(&from.join(name), &copy.join(name)) {
                    Ok(()) => files.sync_dir(&copy).on("sync directory", &copy)?,
                    Err(_) => epochs::write(files, &copy, name, epoch)?,
                }
            }
        }
        remove_all(files, dirs)?;
        kept = Some(to);
    }
    // These go last: after a crash they show that the directory has lost its data.
    for dir in dirs.version_dirs(files) {
        for name in [record::FILE_NAME, epochs::ACCEPTED, epochs::CURRENT] {
            remove_if_present(files, &dir.join(name))?;
        }
        files.sync_dir(&dir).on("sync directory", &dir)?;
    }
    Ok(kept)
}

/// A directory or file of preserved data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PreservedData {
    /// The file, or the directory in `dataDir`.
    pub path: PathBuf,
    /// The length of its files, including the padding of logs.
    pub bytes: u64,
    /// Its modification time in Unix seconds.
    pub modified_s: i64,
    /// Whether an ordinary failover or power failure leaves such a copy.
    pub is_routine: bool,
    /// See [`locations`].
    pub locations: String,
}

/// Names the directories of a preserved copy, all of which an operator must delete to free its space.
pub fn locations(copy: &DataDirs) -> String {
    let (data, logs) = (copy.data_dir(), copy.data_log_dir());
    match data == logs {
        true => data.display().to_string(),
        false => format!("{} and {}", data.display(), logs.display()),
    }
}

/// Lists all preserved data: the routine copies first, and each kind oldest first.
pub fn list_preserved(
    files: &dyn FileSystem,
    dirs: &DataDirs,
) -> Result<Vec<PreservedData>, StoreError> {
    let mut found = Vec::new();
    let mut add = |path: PathBuf, locations, bytes, is_routine| {
        let meta = files.stat(&path).ok().flatten();
        found.push(PreservedData {
            path,
            bytes,
            modified_s: meta.map_or(0, |meta| meta.modified_s),
            is_routine,
            locations,
        });
    };
    let entries = list(files, dirs.data_log_dir())?;
    for prefix in [UNCOMMITTED_PREFIX, TORN_PREFIX, DAMAGED_PREFIX] {
        let copies = entries
            .iter()
            .filter_map(|entry| Some((copy_number(&entry.name, prefix)?, entry)));
        for entry in copies.collect::<BTreeMap<_, _>>().values() {
            let path = dirs.data_log_dir().join(&entry.name);
            let location = path.display().to_string();
            add(path, location, entry.len, prefix != DAMAGED_PREFIX);
        }
    }
    for preserved in find(files, dirs)?.into_iter().filter(|dir| dir.is_complete) {
        let copy = numbered(dirs, preserved.number);
        let contents = [copy.logs(files)?, copy.snapshots(files)?].concat();
        add(
            preserved.path,
            locations(&copy),
            contents.iter().map(|file| file.len).sum(),
            false,
        );
    }
    Ok(found)
}

/// Frees disk space by removing the first copy of [`list_preserved`], and returns its path. The
/// last copy is never removed.
pub fn evict_one(files: &dyn FileSystem, dirs: &DataDirs) -> Result<Option<PathBuf>, StoreError> {
    let [PreservedData { path, .. }, _, ..] = &list_preserved(files, dirs)?[..] else {
        return Ok(None);
    };
    match files.stat(path).on("look at", path)? {
        Some(meta) if meta.is_dir => remove_matching(files, dirs, |dir| dir.path == *path)?,
        _ => files.remove(path).on("remove", path)?,
    }
    Ok(Some(path.clone()))
}

/// Returns the complete preserved directories, oldest first.
pub fn preserved_dirs(
    files: &dyn FileSystem,
    dirs: &DataDirs,
) -> Result<Vec<DataDirs>, StoreError> {
    let complete = find(files, dirs)?.into_iter().filter(|dir| dir.is_complete);
    Ok(complete.map(|dir| numbered(dirs, dir.number)).collect())
}

/// Copies the logs and snapshots of `from` that `to` does not have, and returns their number. A link
/// would let a later truncation change the preserved file.
pub fn copy_back(
    files: &dyn FileSystem,
    from: &DataDirs,
    to: &DataDirs,
) -> Result<usize, StoreError> {
    let mut count = 0;
    let logs = (from.logs(files)?, to.log_dir());
    for (found, dir) in [logs, (from.snapshots(files)?, to.snap_dir())] {
        for file in found {
            let name = dir.join(file.path.file_name().unwrap_or_default());
            if files.stat(&name).on("look at", &name)?.is_none() {
                let draft = crate::files::unfinished(&name);
                copy(files, &file.path, &draft)?;
                files.rename(&draft, &name).on("rename", &draft)?;
                count += 1;
            }
        }
        files.sync_dir(&dir).on("sync directory", &dir)?;
    }
    Ok(count)
}

fn numbered(dirs: &DataDirs, number: u64) -> DataDirs {
    let name = format!("{PRESERVED_DIR_PREFIX}{number}");
    DataDirs::new(
        dirs.data_dir().join(&name),
        Some(dirs.data_log_dir().join(&name)),
    )
}

fn preserve_into(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    to: &DataDirs,
    note: &str,
    cut: Option<&Path>,
) -> Result<(), StoreError> {
    let logs = (dirs.logs(files)?, to.log_dir());
    let snapshots = (dirs.snapshots(files)?, to.snap_dir());
    for (found, dir) in [logs, snapshots] {
        files.create_dirs(&dir).on("create", &dir)?;
        for file in found {
            let name = dir.join(file.path.file_name().unwrap_or_default());
            // Fall back to a copy on file systems without hard links.
            if cut == Some(&file.path) || files.link(&file.path, &name).is_err() {
                match copy(files, &file.path, &name) {
                    // A concurrent purge removed the file.
                    Err(_) if files.stat(&file.path).on("look at", &file.path)?.is_none() => {}
                    copied => copied?,
                }
            }
        }
        for dir in dir.ancestors().take(3) {
            files.sync_dir(dir).on("sync directory", dir)?;
        }
    }
    // The README marks the directory as complete, so it is written after everything else is
    // durable.
    let path = to.data_dir().join(README);
    let mut file = files.create(&path).on("create", &path)?;
    file.write_at(note.as_bytes(), 0).on("write to", &path)?;
    file.sync_data().on("sync", &path)?;
    let dir = to.data_dir();
    files.sync_dir(dir).on("sync directory", dir)
}

struct PreservedDir {
    number: u64,
    path: PathBuf,
    is_complete: bool,
}

/// Lists the directories of preserved data, oldest first. One that exists only in `dataLogDir` is
/// incomplete.
fn find(files: &dyn FileSystem, dirs: &DataDirs) -> Result<Vec<PreservedDir>, StoreError> {
    let mut names = list(files, dirs.data_dir())?;
    names.extend(list(files, dirs.data_log_dir())?);
    let numbers = names.iter().filter_map(|entry| {
        let number = entry.name.strip_prefix(PRESERVED_DIR_PREFIX)?;
        number.parse().ok()
    });
    let numbers: BTreeSet<u64> = numbers.collect();
    let preserved = |number| {
        let path = dirs
            .data_dir()
            .join(format!("{PRESERVED_DIR_PREFIX}{number}"));
        let note = path.join(README);
        let is_complete = files.stat(&note).on("look at", &note)?.is_some();
        Ok(PreservedDir {
            number,
            path,
            is_complete,
        })
    };
    numbers.into_iter().map(preserved).collect()
}

fn remove_matching(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    should_remove: impl Fn(&PreservedDir) -> bool,
) -> Result<(), StoreError> {
    for preserved in find(files, dirs)?
        .iter()
        .filter(|preserved| should_remove(preserved))
    {
        let name = preserved.path.file_name().unwrap_or_default();
        // Remove the README before the data, so that a crash leaves a recognisably incomplete
        // directory.
        for dir in [&preserved.path, &dirs.data_log_dir().join(name)] {
            remove_files(files, dir)?;
            let inner = DataDirs::new(dir.clone(), None).log_dir();
            remove_files(files, &inner)?;
            // A directory with other contents is left in place.
            let _ = files
                .remove_dir(&inner)
                .and_then(|()| files.remove_dir(dir));
        }
    }
    Ok(())
}

/// Durably removes the files in `dir`, which may be missing.
fn remove_files(files: &dyn FileSystem, dir: &Path) -> Result<(), StoreError> {
    if files.stat(dir).on("look at", dir)?.is_none() {
        return Ok(());
    }
    for entry in list(files, dir)?.iter().filter(|entry| !entry.is_dir) {
        let path = dir.join(&entry.name);
        files.remove(&path).on("remove", &path)?;
    }
    files.sync_dir(dir).on("sync directory", dir)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::OsFileSystem;
    use std::fs;

    /// Creates `dataDir` and `dataLogDir` with a snapshot and a log that contain `text`.
    fn dirs(root: &Path, text: &str) -> DataDirs {
        let dirs = DataDirs::new(root.join("data"), Some(root.join("logs")));
        for (dir, name) in [(dirs.snap_dir(), "snapshot.5"), (dirs.log_dir(), "log.6")] {
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join(name), text).unwrap();
        }
        dirs
    }

    fn preserved_dirs(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<String> = names
            .filter(|name| name.starts_with(PRESERVED_DIR_PREFIX))
            .collect();
        names.sort();
        names
    }

    #[test]
    fn the_newest_directories_are_retained_on_both_disks() {
        let root = tempfile::tempdir().unwrap();
        for n in 1..=5 {
            // Create new files each time: the old ones are hard-linked into the preserved
            // directories.
            let _ = fs::remove_file(root.path().join("data/version-2/snapshot.5"));
            let _ = fs::remove_file(root.path().join("logs/version-2/log.6"));
            let dirs = dirs(root.path(), &n.to_string());
            let kept = preserve(&OsFileSystem, &dirs, |_| "why".to_owned(), None).unwrap();
            assert_eq!(
                kept.data_dir(),
                dirs.data_dir().join(format!("{PRESERVED_DIR_PREFIX}{n}"))
            );
        }
        for (dir, file) in [("data", "snapshot.5"), ("logs", "log.6")] {
            let dir = root.path().join(dir);
            let left = preserved_dirs(&dir);
            assert_eq!(
                left,
                [3, 4, 5].map(|n| format!("{PRESERVED_DIR_PREFIX}{n}"))
            );
            for (name, n) in left.iter().zip(3..) {
                let text = fs::read_to_string(dir.join(name).join("version-2").join(file));
                assert_eq!(text.unwrap(), n.to_string());
            }
        }
    }

    #[test]
    fn a_log_to_truncate_is_copied_and_an_incomplete_directory_is_removed() {
        let root = tempfile::tempdir().unwrap();
        let dirs = dirs(root.path(), "whole");
        // Simulate a crash before the README was written.
        fs::create_dir_all(root.path().join("data/zooid-replaced.7/version-2")).unwrap();
        let log = dirs.log_dir().join("log.6");
        preserve(&OsFileSystem, &dirs, |_| "why".to_owned(), Some(&log)).unwrap();
        fs::OpenOptions::new()
            .write(true)
            .open(&log)
            .unwrap()
            .set_len(1)
            .unwrap();
        assert_eq!(preserved_dirs(dirs.data_dir()), ["zooid-replaced.1"]);
        let kept = root.path().join("logs/zooid-replaced.1/version-2/log.6");
        assert_eq!(fs::read_to_string(kept).unwrap(), "whole");
    }

    /// Covers a crash between the writes to the two disks, and an operator who removed the
    /// directory named in the server's log message.
    #[test]
    fn a_leftover_log_directory_does_not_damage_a_live_log() {
        let root = tempfile::tempdir().unwrap();
        let dirs = dirs(root.path(), "whole");
        let log = dirs.log_dir().join("log.6");
        let kept = root.path().join("logs/zooid-replaced.1/version-2/log.6");
        for cut in [None, Some(&*log)] {
            fs::create_dir_all(kept.parent().unwrap()).unwrap();
            let _ = fs::remove_file(&kept);
            fs::hard_link(&log, &kept).unwrap();
            preserve(&OsFileSystem, &dirs, |_| "why".to_owned(), cut).unwrap();
            fs::remove_dir_all(root.path().join("data/zooid-replaced.1")).unwrap();
            assert_eq!(fs::read_to_string(&log).unwrap(), "whole");
            assert_eq!(fs::read_to_string(&kept).unwrap(), "whole");
        }
        copy(&OsFileSystem, &log, &kept).unwrap();
        fs::remove_file(&kept).unwrap();
        fs::hard_link(&log, &kept).unwrap();
        copy(&OsFileSystem, &log, &kept).unwrap();
        assert_eq!(fs::read_to_string(&log).unwrap(), "whole");
    }
}
