//! Tracks the snapshots and logs that Apache ZooKeeper has written, which a default purge must keep.
//!
//! They stay in place until a purge removes a newer file. It then moves them to a subdirectory, because
//! they would otherwise precede a gap in the log, across which Apache ZooKeeper can synchronise a follower.

use crate::durable::replace_durably;
use crate::error::{IoContext, StoreError};
use crate::files::{FileSystem, read_small, unfinished};
use crate::layout::{DataDirs, ZxidFile};
use crate::record;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The subdirectory of each `version-2` directory that receives the files.
pub const ARCHIVE_DIR: &str = "zooid-inherited";

/// The file beside the snapshots that lists the names, one per line after [`FORMAT_LINE`].
const LIST_FILE: &str = "zooid-inherited.list";
const FORMAT_LINE: &str = "format=1";

/// The names of the inherited snapshots and logs that are still in place.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InheritedFiles(BTreeSet<String>);

impl InheritedFiles {
    /// Reads the stored list.
    pub fn read(files: &dyn FileSystem, dirs: &DataDirs) -> Result<InheritedFiles, StoreError> {
        let path = dirs.snap_dir().join(LIST_FILE);
        let Some(meta) = files.stat(&path).on("look at", &path)? else {
            return Ok(InheritedFiles::default());
        };
        let bytes = read_small(files, &path, meta.len as usize).on("read", &path)?;
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines();
        if lines.next() != Some(FORMAT_LINE) {
            let why =
                "unknown format; delete this file to let a purge remove Apache ZooKeeper's files";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why)).on("read", &path);
        }
        Ok(InheritedFiles(lines.map(str::to_owned).collect()))
    }

    /// Returns the listed files that still exist, and those that the record does not account for. Call it before a
    /// start rewrites the record.
    pub fn find(files: &dyn FileSystem, dirs: &DataDirs) -> Result<InheritedFiles, StoreError> {
        let (snapshots, logs) = (dirs.snapshots(files)?, dirs.logs(files)?);
        let stored = record::read(files, dirs)?;
        let foreign_after = match &stored.newest {
            None if stored.is_unreadable => i64::MAX,
            None => -1,
            Some(record) => {
                let stop = record.stopped_at.map(|it| it.zxid);
                let known = record.snapshots.iter().copied().chain(stop);
                let known = known.fold(record.synced, i64::max);
                // The record of a server that has crashed can miss its last snapshot and log.
                let unknown = snapshots.iter().filter(|file| file.zxid > known).count();
                if record.is_live && unknown < 2 {
                    i64::MAX
                } else {
                    known
                }
            }
        };
        let listed = InheritedFiles::read(files, dirs)?;
        let all = snapshots.iter().chain(&logs);
        let inherited = all.filter(|file| file.zxid > foreign_after || listed.contains(file));
        Ok(InheritedFiles(inherited.map(name).collect()))
    }

    /// Durably stores the list if it has changed. An empty list has no file.
    pub fn store(&self, files: &dyn FileSystem, dirs: &DataDirs) -> Result<(), StoreError> {
        let path = dirs.snap_dir().join(LIST_FILE);
        if InheritedFiles::read(files, dirs)? == *self {
            return Ok(());
        }
        if self.0.is_empty() {
            return files.remove(&path).on("remove", &path);
        }
        let lines = [FORMAT_LINE]
            .into_iter()
            .chain(self.0.iter().map(String::as_str));
        let text: String = lines.flat_map(|line| [line, "\n"]).collect();
        replace_durably(files, &unfinished(&path), &path, text.as_bytes())
    }

    /// Whether Apache ZooKeeper wrote a file.
    pub fn contains(&self, file: &ZxidFile) -> bool {
        self.0.contains(&name(file))
    }
}

fn name(file: &ZxidFile) -> String {
    let name = file.path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Moves a file to the archive beside it.
pub(crate) fn archive(files: &dyn FileSystem, file: &ZxidFile) -> Result<(), StoreError> {
    let dir = file.path.with_file_name(ARCHIVE_DIR);
    files.create_dirs(&dir).on("create", &dir)?;
    files
        .rename(&file.path, &dir.join(name(file)))
        .on("move", &file.path)?;
    files.sync_dir(&dir).on("sync directory", &dir)
}

/// Returns the archive of a `version-2` directory, if it has one.
pub fn find_archive(files: &dyn FileSystem, version_dir: &Path) -> Option<PathBuf> {
    let dir = version_dir.join(ARCHIVE_DIR);
    matches!(files.stat(&dir), Ok(Some(meta)) if meta.is_dir).then_some(dir)
}

/// Removes the archives, and returns how many files they had.
pub fn remove_archives(files: &dyn FileSystem, dirs: &DataDirs) -> Result<usize, StoreError> {
    let mut removed = 0;
    for version_dir in dirs.version_dirs(files) {
        let Some(dir) = find_archive(files, &version_dir) else {
            continue;
        };
        for entry in files.list(&dir).on("list", &dir)? {
            let path = dir.join(entry.name);
            files.remove(&path).on("remove", &path)?;
            removed += 1;
        }
        files.remove_dir(&dir).on("remove", &dir)?;
    }
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::OsFileSystem;
    use crate::purge::Retention;
    use crate::record::Record;
    use std::fs;

    struct Directory {
        dirs: DataDirs,
        _root: tempfile::TempDir,
    }

    impl Directory {
        fn with(names: &str) -> Directory {
            let root = tempfile::tempdir().unwrap();
            let dirs = DataDirs::new(root.path(), None);
            fs::create_dir(dirs.snap_dir()).unwrap();
            let directory = Directory { dirs, _root: root };
            directory.add(names);
            directory
        }

        fn add(&self, names: &str) {
            for name in names.split(' ') {
                fs::write(self.dirs.snap_dir().join(name), "").unwrap();
            }
        }

        /// Does what a start does, and returns the inherited names.
        fn start(&self) -> String {
            let found = InheritedFiles::find(&OsFileSystem, &self.dirs).unwrap();
            found.store(&OsFileSystem, &self.dirs).unwrap();
            Vec::from_iter(found.0).join(" ")
        }

        fn record(&self, synced: i64, is_live: bool) {
            let mut record = Record::default();
            (record.synced, record.is_live) = (synced, is_live);
            record.commit(&OsFileSystem, &self.dirs).unwrap();
        }

        fn purge(&self) {
            let inherited = InheritedFiles::read(&OsFileSystem, &self.dirs).unwrap();
            let retention = Retention::new(1, None);
            retention
                .purge_keeping(&OsFileSystem, &self.dirs, &inherited, |_| true)
                .unwrap();
        }

        fn data_files(&self, subdirectory: &str) -> String {
            let entries = fs::read_dir(self.dirs.snap_dir().join(subdirectory)).unwrap();
            let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            let names = BTreeSet::from_iter(names.filter(|name| !name.starts_with("zooid")));
            Vec::from_iter(names).join(" ")
        }
    }

    const JAVA: &str = "log.1 log.3 snapshot.0 snapshot.3";

    #[test]
    fn inherited_files_stay_until_a_newer_file_is_purged_and_then_move() {
        let directory = Directory::with(JAVA);
        assert_eq!(directory.start(), JAVA);
        directory.add("log.5 snapshot.5");
        directory.record(5, false);
        assert_eq!(directory.start(), JAVA);
        directory.purge();
        assert_eq!(
            directory.data_files(""),
            "log.1 log.3 log.5 snapshot.0 snapshot.3 snapshot.5"
        );

        directory.add("log.7 snapshot.7");
        directory.record(7, false);
        directory.purge();
        assert_eq!(directory.data_files(""), "log.7 snapshot.7");
        assert_eq!(directory.data_files(ARCHIVE_DIR), JAVA);
        assert_eq!(directory.start(), "");
        assert!(!directory.dirs.snap_dir().join(LIST_FILE).exists());

        assert_eq!(remove_archives(&OsFileSystem, &directory.dirs).unwrap(), 4);
        assert_eq!(
            find_archive(&OsFileSystem, &directory.dirs.snap_dir()),
            None
        );
    }

    #[test]
    fn files_from_a_rollback_are_inherited() {
        let directory = Directory::with("log.1 snapshot.0 log.5 snapshot.6");
        directory.record(4, false);
        assert_eq!(directory.start(), "log.5 snapshot.6");
    }

    #[test]
    fn the_last_files_before_a_crash_are_not_inherited() {
        let directory = Directory::with("log.1 snapshot.0 log.5 snapshot.6");
        directory.record(4, true);
        let stored = record::read(&OsFileSystem, &directory.dirs).unwrap();
        // Only a file system with stable identities can hold a live record.
        assert_eq!(directory.start().is_empty(), stored.newest.unwrap().is_live);
        directory.add("snapshot.8");
        assert_eq!(directory.start(), "log.5 snapshot.6 snapshot.8");
    }

    #[test]
    fn format_1_is_read_and_another_is_refused() {
        let directory = Directory::with(JAVA);
        directory.record(9, false);
        let list = directory.dirs.snap_dir().join(LIST_FILE);
        fs::write(&list, "format=1\nlog.1\nsnapshot.0\n").unwrap();
        assert_eq!(directory.start(), "log.1 snapshot.0");
        fs::write(&list, "format=2\n").unwrap();
        assert!(InheritedFiles::read(&OsFileSystem, &directory.dirs).is_err());
    }
}
