//! Defines a server's directory layout and file names, and validates and locks the directories.

use crate::epochs;
use crate::error::{IoContext, StoreError};
use crate::files::{DirectoryEntry, FileSystem, Lock, LockError, UNFINISHED};
use crate::log_index::{LogIndex, LogMark};
use std::collections::BTreeMap;
use std::io::ErrorKind::{NotFound, PermissionDenied};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// File name prefix of logs, without the dot.
pub const LOG: &str = "log";
/// File name prefix of snapshots, without the dot.
pub const SNAPSHOT: &str = "snapshot";
/// Name of the lock file in each of the two directories.
pub const LOCK_FILE: &str = "zooid.lock";
/// Name of the marker file with which an operator allows an empty server to vote.
pub const INITIALIZE: &str = "initialize";

const VERSION_DIR: &str = "version-2";

/// A server's `dataDir` and `dataLogDir`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDirs {
    data: PathBuf,
    log: PathBuf,
    pub(crate) index: LogIndex,
    pub(crate) boundaries: BoundaryVerifier,
}

/// Returns whether changes are missing between two zxids, if the transactions themselves show that.
pub(crate) type BoundaryCheck =
    fn(&dyn FileSystem, &DataDirs, i64, i64) -> Result<Option<bool>, StoreError>;

/// Whether a boundary is a gap, by its zxids and the checksum of the later transaction.
type BoundaryVerdicts = BTreeMap<(i64, i64, u32), Option<bool>>;

/// The check for the epoch boundaries that the timeline omits. Clones share its results.
#[derive(Debug, Clone, Default)]
pub(crate) struct BoundaryVerifier {
    pub(crate) check: Option<BoundaryCheck>,
    pub(crate) verdicts: Arc<Mutex<BoundaryVerdicts>>,
}

/// It does not distinguish the directories that hold it.
impl PartialEq for BoundaryVerifier {
    fn eq(&self, _: &BoundaryVerifier) -> bool {
        true
    }
}

impl Eq for BoundaryVerifier {}

/// Exclusive locks on the directories, released on drop.
#[derive(Debug)]
pub struct DirLocks {
    _locks: Vec<Box<dyn Lock>>,
    /// Warnings about features that the file system does not support.
    pub warnings: Vec<String>,
}

/// A log or snapshot, identified by its file name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZxidFile {
    /// Path of the file.
    pub path: PathBuf,
    /// The zxid in the file name; never negative.
    pub zxid: i64,
    /// Length in bytes.
    pub len: u64,
}

impl DataDirs {
    /// Creates the layout from configured paths. `data_log_dir` defaults to `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>, data_log_dir: Option<PathBuf>) -> DataDirs {
        let data = data_dir.into();
        let log = data_log_dir.unwrap_or_else(|| data.clone());
        DataDirs {
            data,
            log,
            index: LogIndex::default(),
            boundaries: BoundaryVerifier::default(),
        }
    }

    /// Returns the known starting points inside a log, in order. Clones of this value share them.
    pub fn log_marks(&self, log: &ZxidFile) -> Vec<LogMark> {
        self.index.marks(&log.path, log.len)
    }

    /// Returns the enclosing data directory if `dir` is a `version-2` directory. Only the name is
    /// examined, so the caller must resolve `.` to a full path.
    pub fn outer(dir: &Path) -> Option<&Path> {
        let outer = dir.parent().filter(|_| dir.ends_with(VERSION_DIR))?;
        match outer.as_os_str().is_empty() {
            true => Some(Path::new(".")),
            false => Some(outer),
        }
    }

    /// Returns `dataDir`.
    pub fn data_dir(&self) -> &Path {
        &self.data
    }

    /// Returns `dataLogDir`.
    pub fn data_log_dir(&self) -> &Path {
        &self.log
    }

    /// Returns the directory that holds the snapshots and epoch files.
    pub fn snap_dir(&self) -> PathBuf {
        self.data.join(VERSION_DIR)
    }

    /// Returns the directory that holds the logs.
    pub fn log_dir(&self) -> PathBuf {
        self.log.join(VERSION_DIR)
    }

    /// Returns the snapshot directory, and the log directory if it is another one.
    pub fn version_dirs(&self, files: &dyn FileSystem) -> Vec<PathBuf> {
        match self.same_dir(files) {
            true => vec![self.snap_dir()],
            false => vec![self.snap_dir(), self.log_dir()],
        }
    }

    /// Returns the path of the marker that allows an empty database to vote. It is a sibling of the
    /// log directory.
    pub fn initialize_marker(&self) -> PathBuf {
        self.log.join(INITIALIZE)
    }

    /// Returns the markers that exist. One in `dataDir` counts too, because `dataLogDir` may have been set after it
    /// was created.
    pub fn initialize_markers(&self, files: &dyn FileSystem) -> Result<Vec<PathBuf>, StoreError> {
        let mut found = Vec::new();
        for marker in [self.initialize_marker(), self.data_dir().join(INITIALIZE)] {
            if !found.contains(&marker) && files.stat(&marker).on("look at", &marker)?.is_some() {
                found.push(marker);
            }
        }
        Ok(found)
    }

    /// Validates the directories (see [`DataDirs::check`]), creates missing ones and locks them.
    /// Every error is a configuration error (exit code 3 in Java).
    pub fn open(&self, files: &dyn FileSystem, autocreate: bool) -> Result<DirLocks, StoreError> {
        self.check(files, autocreate)?;
        for dir in [self.log_dir(), self.snap_dir()] {
            if files.stat(&dir).on("look at", &dir)?.is_none() {
                create(files, &dir)?;
            }
        }
        let mut locks = self.lock(files)?;
        let mut dirs = vec![&self.data, &self.log];
        dirs.dedup();
        for dir in dirs {
            sync_dir_and_parent(files, dir)?;
            if !files.can_sync_dir(dir) {
                locks.warnings.push(format!(
                    "{}: the file system cannot sync a directory; recently created files may be lost in a power \
                     failure",
                    dir.display()
                ));
            }
        }
        locks.warnings.dedup();
        Ok(locks)
    }

    /// Checks, without modifying anything, that a server can use the directories. They must exist
    /// (or be creatable, with `autocreate`) and must not be swapped, and every path that the server
    /// writes or replaces must be writable.
    pub fn check(&self, files: &dyn FileSystem, autocreate: bool) -> Result<(), StoreError> {
        for dir in [self.log_dir(), self.snap_dir()] {
            let found = files.stat(&dir);
            if found
                .as_ref()
                .is_err_and(|it| it.kind() == PermissionDenied)
            {
                check_ancestors(files, &dir)?;
            }
            match found.on("look at", &dir)? {
                Some(meta) if meta.is_dir => {}
                Some(_) => return Err(directory(&dir, "is not a directory")),
                None if autocreate => check_creatable(files, &dir)?,
                None => {
                    return Err(directory(
                        &dir,
                        "does not exist, and zookeeper.datadir.autocreate=false prevents creating it",
                    ));
                }
            }
        }
        self.check_separation(files)?;
        let mut written = vec![self.data.clone(), self.log.clone()];
        written.extend([&self.data, &self.log].map(|dir| dir.join(LOCK_FILE)));
        written.extend([self.log_dir(), self.snap_dir()]);
        let temp_files = [epochs::CURRENT, epochs::ACCEPTED].map(|name| format!("{name}.tmp"));
        written.extend(temp_files.map(|name| self.snap_dir().join(name)));
        for path in written {
            match files.may_write(&path) {
                Err(error) if error.kind() != NotFound => {
                    let what = error.to_string();
                    return Err(StoreError::NotWritable { path, what });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Rejects snapshots in a separate log directory and logs in a separate snapshot directory.
    /// Either means that `dataDir` and `dataLogDir` were swapped, or that one was added without
    /// moving the files. As in `FileTxnSnapLog`, only the name prefix is checked.
    pub fn check_separation(&self, files: &dyn FileSystem) -> Result<(), StoreError> {
        let (log_dir, snap_dir) = (self.log_dir(), self.snap_dir());
        if self.same_dir(files) {
            return Ok(());
        }
        for (dir, prefix, advice, target) in [
            (
                &log_dir,
                "snapshot.",
                "the log directory (dataLogDir) must not hold snapshots",
                &snap_dir,
            ),
            (
                &snap_dir,
                "log.",
                "the snapshot directory (dataDir) must not hold logs",
                &log_dir,
            ),
        ] {
            let names = list(files, dir)?;
            if let Some(found) = names.iter().find(|entry| entry.name.starts_with(prefix)) {
                return Err(directory(
                    dir,
                    &format!(
                        "holds {}: {advice}. If dataLogDir is new, move all {prefix}* files to {}; \
                         otherwise check whether dataDir and dataLogDir were swapped",
                        found.name,
                        target.display()
                    ),
                ));
            }
        }
        Ok(())
    }

    fn lock(&self, files: &dyn FileSystem) -> Result<DirLocks, StoreError> {
        let mut dirs = vec![&self.data];
        if !self.same_dir(files) {
            dirs.push(&self.log);
        }
        let (mut locks, mut warnings) = (Vec::new(), Vec::new());
        for dir in dirs {
            let path = dir.join(LOCK_FILE);
            match files.lock(&path) {
                Ok(lock) => locks.push(lock),
                Err(LockError::NoLocks(error)) => warnings.push(format!(
                    "{}: the file system has no locks ({error}); make sure that no second server \
                     uses this directory",
                    dir.display()
                )),
                Err(LockError::Io(error)) => return Err(error).on("lock", &path),
                Err(source) => return Err(StoreError::Locked { path, source }),
            }
        }
        Ok(DirLocks {
            _locks: locks,
            warnings,
        })
    }

    fn same_dir(&self, files: &dyn FileSystem) -> bool {
        files.same(&self.data, &self.log)
    }

    /// Lists the logs, oldest first. Names with an unparsable or negative zxid are ignored. As in
    /// Java, `log.1.bak` counts as a log.
    pub fn logs(&self, files: &dyn FileSystem) -> Result<Vec<ZxidFile>, StoreError> {
        list_named(files, &self.log_dir(), LOG)
    }

    /// Lists the snapshots by name, newest first, without reading them.
    pub fn snapshots(&self, files: &dyn FileSystem) -> Result<Vec<ZxidFile>, StoreError> {
        let mut found = list_named(files, &self.snap_dir(), SNAPSHOT)?;
        found.reverse();
        Ok(found)
    }

    /// Removes temporary files left by a crash. Readers never open files with these names.
    pub fn remove_unfinished(&self, files: &dyn FileSystem) -> Result<Vec<PathBuf>, StoreError> {
        let mut dirs = vec![self.log_dir()];
        if !self.same_dir(files) {
            dirs.push(self.snap_dir());
        }
        let mut removed = Vec::new();
        for dir in dirs {
            for entry in list(files, &dir)? {
                if entry.name.starts_with(UNFINISHED) && !entry.is_dir {
                    let path = dir.join(entry.name);
                    files.remove(&path).on("remove", &path)?;
                    removed.push(path);
                }
            }
        }
        Ok(removed)
    }
}

/// Parses the zxid from a file name: the second dot-separated part, in hexadecimal. Further parts
/// are ignored.
///
/// Returns `None` if the first part is not `prefix` or the zxid does not fit in 63 bits. (Java's
/// parser accepts a sign, and then ignores zxids that are negative or at least 2^63.)
pub fn zxid_of(name: &str, prefix: &str) -> Option<i64> {
    let mut parts = name.split('.');
    if parts.next() != Some(prefix) {
        return None;
    }
    let zxid = i64::from_str_radix(parts.next()?, 16).ok()?;
    (zxid >= 0).then_some(zxid)
}

/// Returns the name of the log whose first entry is `zxid`.
pub fn log_name(zxid: i64) -> String {
    format!("{LOG}.{zxid:x}")
}

fn list_named(
    files: &dyn FileSystem,
    dir: &Path,
    prefix: &str,
) -> Result<Vec<ZxidFile>, StoreError> {
    let mut found: Vec<ZxidFile> = list(files, dir)?
        .into_iter()
        .filter(|entry| !entry.is_dir)
        .filter_map(|entry| {
            let zxid = zxid_of(&entry.name, prefix)?;
            let path = dir.join(&entry.name);
            Some(ZxidFile {
                path,
                zxid,
                len: entry.len,
            })
        })
        .collect();
    // Java leaves files with equal zxids in directory order. Sorting by path is deterministic.
    found.sort_by(|a, b| (a.zxid, &a.path).cmp(&(b.zxid, &b.path)));
    Ok(found)
}

/// Returns the ancestors of a path, ending at the working directory if the path is relative.
fn parents(path: &Path) -> impl Iterator<Item = &Path> {
    let above = path.ancestors().skip(1);
    above.map(|dir| {
        if dir == Path::new("") {
            Path::new(".")
        } else {
            dir
        }
    })
}

/// Names the ancestor that keeps this user from a directory, such as one that a start as root has created.
fn check_ancestors(files: &dyn FileSystem, dir: &Path) -> Result<(), StoreError> {
    if let Some(closed) = parents(dir).find(|parent| files.stat(parent).is_ok())
        && let Err(error) = files.may_write(closed)
    {
        let (path, what) = (closed.to_owned(), error.to_string());
        return Err(StoreError::NotWritable { path, what });
    }
    Ok(())
}

/// Checks that a missing directory can be created.
fn check_creatable(files: &dyn FileSystem, dir: &Path) -> Result<(), StoreError> {
    for parent in parents(dir) {
        match files.may_write(parent) {
            Err(error) if error.kind() == NotFound => {}
            Err(error) => {
                let is_denied = error.kind() == std::io::ErrorKind::PermissionDenied;
                let cause = match dir.parent().filter(|it| is_denied && *it != parent) {
                    // The owner of a directory such as /mnt must not change.
                    Some(missing) if dir.is_absolute() => format!(
                        "{}; mount or create {}, and make the server's user its owner",
                        error.kind(),
                        missing.display()
                    ),
                    _ => error.to_string(),
                };
                let text = format!("cannot be created in {}: {cause}", parent.display());
                return Err(directory(dir, &text));
            }
            Ok(()) => return Ok(()),
        }
    }
    Ok(())
}

/// Durably creates a directory and its missing ancestors.
fn create(files: &dyn FileSystem, dir: &Path) -> Result<(), StoreError> {
    let mut missing = Vec::new();
    for parent in parents(dir) {
        if files.stat(parent).on("look at", parent)?.is_some() {
            break;
        }
        missing.push(parent);
    }
    files.create_dirs(dir).on("create", dir)?;
    for parent in missing {
        sync_dir_and_parent(files, parent)?;
    }
    Ok(())
}

/// Syncs a directory and its parent. The process that created the directory may have been killed
/// before syncing, and losing the directory entry would lose all acknowledged data below it.
fn sync_dir_and_parent(files: &dyn FileSystem, dir: &Path) -> Result<(), StoreError> {
    files.sync_dir(dir).on("sync directory", dir)?;
    let Some(parent) = parents(dir).next() else {
        return Ok(());
    };
    match files.sync_dir(parent) {
        // Another user created the directory for the server; its entry becomes durable through
        // normal writeback.
        Err(error) if error.kind() == PermissionDenied => Ok(()),
        result => result.on("sync directory", parent),
    }
}

/// Lists a directory, treating a missing directory as empty.
pub(crate) fn list(files: &dyn FileSystem, dir: &Path) -> Result<Vec<DirectoryEntry>, StoreError> {
    match files.list(dir) {
        Err(error) if error.kind() == NotFound => Ok(Vec::new()),
        result => result.on("list", dir),
    }
}

fn directory(path: &Path, what: &str) -> StoreError {
    StoreError::Directory {
        path: path.to_path_buf(),
        what: what.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::MemFileSystem;

    #[test]
    fn names_parse_as_java_reads_them() {
        for (name, zxid) in [
            ("log.1", Some(1)),
            ("log.1.bak", Some(1)),
            ("log.ABC", Some(0xabc)),
            ("log.100000001", Some(0x1_0000_0001)),
            ("log.0", Some(0)),
            ("log.", None),
            ("log", None),
            ("log.foo", None),
            ("log.-5", None),
            ("log.ffffffffffffffff", None),
            ("logs.1", None),
            ("snapshot.1", None),
            ("zooid-unfinished.log.1", None),
        ] {
            assert_eq!(zxid_of(name, LOG), zxid, "{name}");
        }
        assert_eq!(zxid_of("snapshot.d.tmp", SNAPSHOT), Some(0xd));
        assert_eq!(log_name(0x1_0000_002a), "log.10000002a");
    }

    #[test]
    fn missing_directories_are_created_only_when_allowed() {
        let files = MemFileSystem::default();
        let dirs = DataDirs::new("/a/data", None);
        let refused = dirs.open(&files, false).unwrap_err();
        assert!(
            refused.to_string().contains("datadir.autocreate"),
            "{refused}"
        );
        drop(dirs.open(&files, true).unwrap());
        dirs.open(&files, false).unwrap();
    }

    #[test]
    fn zookeeper_2967_swapped_directories_are_refused() {
        let files = MemFileSystem::default();
        let dirs = DataDirs::new("/data", Some("/log".into()));
        drop(dirs.open(&files, true).unwrap());
        files
            .create(Path::new("/log/version-2/snapshot.foo"))
            .unwrap();
        let refused = dirs.open(&files, true).unwrap_err().to_string();
        assert!(
            refused.contains("snapshot.foo") && refused.contains("/log/version-2"),
            "{refused}"
        );
        files
            .remove(Path::new("/log/version-2/snapshot.foo"))
            .unwrap();
        files.create(Path::new("/data/version-2/log.1")).unwrap();
        assert!(
            dirs.open(&files, true)
                .unwrap_err()
                .to_string()
                .contains("log.1")
        );
        // A shared directory may hold both logs and snapshots.
        DataDirs::new("/data", None).open(&files, true).unwrap();
    }

    #[test]
    fn a_second_server_is_refused_in_either_directory() {
        let files = MemFileSystem::default();
        let first = DataDirs::new("/data", Some("/log".into()));
        let _held = first.open(&files, true).unwrap();
        for other in [
            DataDirs::new("/data", None),
            DataDirs::new("/other", Some("/log".into())),
        ] {
            let refused = other.open(&files, true).unwrap_err();
            assert!(matches!(refused, StoreError::Locked { .. }), "{refused}");
            assert!(refused.to_string().contains("process"), "{refused}");
        }
    }

    #[test]
    fn the_version_directory_is_recognised_by_name() {
        let outer = |path: &'static str| DataDirs::outer(Path::new(path));
        assert_eq!(outer("/zk/version-2"), Some(Path::new("/zk")));
        assert_eq!(outer("zk/version-2/"), Some(Path::new("zk")));
        assert_eq!(outer("version-2"), Some(Path::new(".")));
        assert_eq!(outer("/zk/conversion-2"), None);
        assert_eq!(outer("/zk"), None);
        assert_eq!(outer("/"), None);
    }

    #[test]
    fn a_relative_directory_is_made_in_the_working_directory() {
        let names = |path: &'static str| parents(Path::new(path)).collect::<Vec<_>>();
        assert_eq!(
            names("zkdata/version-2"),
            [Path::new("zkdata"), Path::new(".")]
        );
        assert_eq!(names("/a"), [Path::new("/")]);
    }

    /// A file system in which some files belong to another user.
    #[derive(Debug, Default)]
    struct ForeignOwnedFiles(MemFileSystem, Vec<&'static str>);

    impl FileSystem for ForeignOwnedFiles {
        fn may_write(&self, path: &Path) -> std::io::Result<()> {
            if self.1.iter().any(|foreign| path == Path::new(foreign)) {
                return Err(PermissionDenied.into());
            }
            self.0.stat(path)?.map(|_| ()).ok_or(NotFound.into())
        }
        fn list(&self, dir: &Path) -> std::io::Result<Vec<DirectoryEntry>> {
            self.0.list(dir)
        }
        fn create_dirs(&self, dir: &Path) -> std::io::Result<()> {
            self.0.create_dirs(dir)
        }
        fn stat(&self, path: &Path) -> std::io::Result<Option<crate::files::FileMetadata>> {
            self.0.stat(path)
        }
        fn open_read(&self, path: &Path) -> std::io::Result<Box<dyn crate::files::File>> {
            self.0.open_read(path)
        }
        fn open_write(&self, path: &Path) -> std::io::Result<Box<dyn crate::files::File>> {
            self.0.open_write(path)
        }
        fn create(&self, path: &Path) -> std::io::Result<Box<dyn crate::files::File>> {
            self.0.create(path)
        }
        fn rename(&self, from: &Path, to: &Path) -> std::io::Result<()> {
            self.0.rename(from, to)
        }
        fn remove(&self, path: &Path) -> std::io::Result<()> {
            self.0.remove(path)
        }
        fn sync_dir(&self, dir: &Path) -> std::io::Result<()> {
            self.0.sync_dir(dir)
        }
        fn can_sync_dir(&self, _dir: &Path) -> bool {
            false
        }
        fn same(&self, a: &Path, b: &Path) -> bool {
            self.0.same(a, b)
        }
        fn lock(&self, _path: &Path) -> Result<Box<dyn Lock>, LockError> {
            Err(LockError::NoLocks(std::io::ErrorKind::Unsupported.into()))
        }
    }

    #[test]
    fn an_unwritable_file_is_reported_before_anything_changes() {
        for foreign in [
            "/data/zooid.lock",
            "/data/version-2",
            "/data/version-2/currentEpoch.tmp",
        ] {
            let files = ForeignOwnedFiles(MemFileSystem::default(), vec![foreign]);
            for path in ["zooid.lock", "version-2/log.1", "version-2/log.5"] {
                files.0.put(format!("/data/{path}"), "x");
            }
            files.0.put("/data/version-2/currentEpoch.tmp", "1");
            let before = files.0.contents();
            let refused = DataDirs::new("/data", None).open(&files, true);
            let refused = refused.unwrap_err().to_string();
            assert!(
                refused.starts_with(&format!("{foreign}: is not writable")),
                "{refused}"
            );
            assert_eq!(files.0.contents(), before);
        }
        // An existing log need not be writable, unless it is the newest and ends in a torn entry.
        let files = ForeignOwnedFiles(MemFileSystem::default(), vec!["/data/version-2/log.5"]);
        files.0.put("/data/version-2/log.5", "x");
        DataDirs::new("/data", None).open(&files, true).unwrap();
    }

    #[test]
    fn a_directory_that_cannot_be_made_is_refused_with_the_parent_that_forbids_it() {
        let files = ForeignOwnedFiles(MemFileSystem::default(), vec!["/srv"]);
        files.0.create_dirs(Path::new("/srv")).unwrap();
        let refused = DataDirs::new("/srv/a/b", None).check(&files, true);
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("cannot be created in /srv:"), "{refused}");
        assert!(refused.contains("mount or create /srv/a/b,"), "{refused}");
    }

    #[test]
    fn a_file_system_without_locks_and_directory_syncs_is_warned_of() {
        let files = ForeignOwnedFiles::default();
        let locks = DataDirs::new("/data", None).open(&files, true).unwrap();
        let [lock, sync] = locks.warnings.as_slice() else {
            panic!("{:?}", locks.warnings);
        };
        assert!(lock.contains("no locks") && sync.contains("cannot sync"));
    }
}
