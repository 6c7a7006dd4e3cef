//! What the store asks of a file system, small enough that a simulated disk can answer it: every
//! call is one step that can fail or be the last one before a crash.

use std::fmt;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// The permissions of a new directory before the umask. The files in it hold data that ACLs protect.
const DIRECTORY_MODE: u32 = 0o770;

/// A file system.
///
/// A write is durable once [`File::sync_data`] returned; a name is durable once
/// [`FileSystem::sync_dir`] of its directory returned.
pub trait FileSystem: Send + Sync + fmt::Debug {
    /// The entries of a directory, in any order. Names that are not Unicode come with U+FFFD.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>>;
    /// Creates a directory and its parents, closed to other users. Existing ones stay as they are.
    fn create_dirs(&self, dir: &Path) -> io::Result<()>;
    /// What a path is, `None` if it is nothing.
    fn stat(&self, path: &Path) -> io::Result<Option<FileMetadata>>;
    /// Opens an existing file for reading.
    fn open_read(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Opens an existing file for writing; its content stays.
    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Like [`FileSystem::open_write`], but may bypass the page cache and sync within each write. The
    /// offset, length and address of a write must be multiples of 4,096. [`File::sync_data`] covers only
    /// the writes through this handle.
    fn open_direct(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open_write(path)
    }
    /// Creates a file, or empties an existing one.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Gives a file another name, replacing what has it.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Takes a file's name away. If it is gone already, that is fine: a purge runs beside the rest.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Gives a file a second name, where the file system can do that.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Removes an empty directory, where that is worth it.
    fn remove_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Makes the names in a directory durable, where the file system can do that.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Whether [`FileSystem::sync_dir`] can make names in this directory durable.
    fn can_sync_dir(&self, _dir: &Path) -> bool {
        true
    }
    /// Whether this process may write to a file, or create and replace files in a directory; the error
    /// says whose it is. Changes nothing.
    fn may_write(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Drops the first `len` bytes of a file from the cache, where that is possible, so that the
    /// next read checks the disk.
    fn evict(&self, _path: &Path, _len: u64) {}
    /// What tells a file from its copies, if that is known.
    fn identity(&self, _path: &Path) -> Option<FileIdentity> {
        None
    }
    /// Whether two paths name one existing directory.
    fn same(&self, a: &Path, b: &Path) -> bool;
    /// Takes an exclusive lock on a file, created if need be, that ends with the returned guard or
    /// with the process, and writes the process id into it.
    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError>;
}

/// An open file.
pub trait File: Send + fmt::Debug {
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no byte.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Reads at most `buf.len()` bytes at an offset; 0 means end of file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all bytes at an offset; a gap before it reads as zeros.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Cuts or extends (with zeros) the file.
    fn set_len(&mut self, len: u64) -> io::Result<()>;
    /// Makes the content durable (fdatasync). After an error the file must not be used any more:
    /// the kernel may have dropped the pages and report success the next time.
    fn sync_data(&mut self) -> io::Result<()>;
}

/// A lock that is held.
pub trait Lock: Send + fmt::Debug {}

/// One entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// Name without the directory.
    pub name: String,
    /// Length in bytes.
    pub len: u64,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// What a path is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileMetadata {
    /// Length in bytes.
    pub len: u64,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// Modification time in Unix seconds, or 0 if the file system does not record it.
    pub modified_s: i64,
}

/// The attributes that a file keeps across renames, remounts and reboots, but that a copy does not
/// inherit. The device number is not among them, because a remount can change it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileIdentity {
    pub(crate) inode: i64,
    /// The creation time in Unix nanoseconds, or 0 if it is unknown.
    pub(crate) created_ns: i64,
}

impl FileIdentity {
    /// Prefers creation times: some file systems renumber inodes at a remount, and others give a
    /// restored file the inode that the original has just freed.
    pub(crate) fn is_same_file(self, other: FileIdentity) -> bool {
        match self.created_ns == 0 || other.created_ns == 0 {
            true => self.inode == other.inode,
            false => self.created_ns == other.created_ns,
        }
    }
}

/// The reason why a lock could not be acquired.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error("holds the lock, process {}", .holder.map_or("?".to_string(), |pid| pid.to_string()))]
    Held {
        /// Process id found in the file.
        holder: Option<u32>,
    },
    /// The file system has no locks.
    #[error("{0}")]
    NoLocks(io::Error),
    /// The file could not be created or locked.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The file system of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct OsFileSystem;

#[derive(Debug)]
struct OsFile(fs::File);

#[derive(Debug)]
struct OsLock {
    _file: fs::File,
}

impl Lock for OsLock {}

impl FileSystem for OsFileSystem {
    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            // The target counts, as for Java: operators do link files between directories.
            let meta = match fs::metadata(entry.path()) {
                Ok(meta) => meta,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            entries.push(DirectoryEntry {
                name: entry.file_name().to_string_lossy().into_owned(),
                len: meta.len(),
                is_dir: meta.is_dir(),
            });
        }
        Ok(entries)
    }

    fn create_dirs(&self, dir: &Path) -> io::Result<()> {
        use std::os::unix::fs::DirBuilderExt;
        fs::DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(dir)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileMetadata>> {
        match fs::metadata(path) {
            Ok(meta) => {
                let modified = meta.modified().ok();
                let modified = modified.and_then(|t| t.duration_since(std::time::UNIX_EPOCH).ok());
                Ok(Some(FileMetadata {
                    len: meta.len(),
                    is_dir: meta.is_dir(),
                    modified_s: modified.map_or(0, |d| d.as_secs().cast_signed()),
                }))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(OsFile(fs::File::open(path)?)))
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Box::new(OsFile(file)))
    }

    #[cfg(target_os = "linux")]
    fn open_direct(&self, path: &Path) -> io::Result<Box<dyn File>> {
        use std::os::unix::fs::OpenOptionsExt;
        let mut how = fs::OpenOptions::new();
        how.read(true).write(true);
        // The `DSYNC` of rustix is `O_SYNC`, which also syncs the modification time.
        how.custom_flags(libc::O_DIRECT | libc::O_DSYNC);
        let file = OsFile(how.open(path)?);
        Ok(Box::new(SyncedFile(file)))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut how = fs::OpenOptions::new();
        how.read(true).write(true).create(true).truncate(true);
        Ok(Box::new(OsFile(how.open(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done,
        }
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match fs::File::open(dir)?.sync_all() {
            Err(error) if is_unsupported(&error) => Ok(()),
            synced => synced,
        }
    }

    fn can_sync_dir(&self, dir: &Path) -> bool {
        let synced = fs::File::open(dir).and_then(|dir| dir.sync_all());
        !synced.is_err_and(|error| is_unsupported(&error))
    }

    fn may_write(&self, path: &Path) -> io::Result<()> {
        use rustix::fs::{Access, AtFlags, CWD, accessat};
        use std::os::unix::fs::MetadataExt;
        let meta = fs::metadata(path)?;
        let mut wanted = Access::WRITE_OK;
        if meta.is_dir() {
            wanted |= Access::READ_OK | Access::EXEC_OK;
        }
        // Without flags: containers with an older list of system calls refuse faccessat2(2).
        let refused = match accessat(CWD, path, wanted, AtFlags::empty()) {
            Ok(()) => return Ok(()),
            Err(error) => io::Error::from(error),
        };
        let (owner, own) = (meta.uid(), rustix::process::geteuid().as_raw());
        if refused.kind() != io::ErrorKind::PermissionDenied || owner == own {
            return Err(refused);
        }
        let whose = format!(
            "{refused}; it belongs to user {owner}, this process runs as user {own}: change the owner \
             (chown -R {own}), or run the server as the owner (in a container: `user: \"{owner}\"`)"
        );
        Err(io::Error::new(io::ErrorKind::PermissionDenied, whose))
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, path: &Path, _len: u64) {
        if let Ok(file) = fs::File::open(path) {
            // Linux keeps a page, or a larger folio, that the range covers only in part.
            let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }

    fn identity(&self, path: &Path) -> Option<FileIdentity> {
        use std::os::unix::fs::MetadataExt;
        let meta = fs::metadata(path).ok()?;
        let created = meta.created().ok();
        let created = created.and_then(|t| t.duration_since(std::time::UNIX_EPOCH).ok());
        Some(FileIdentity {
            inode: meta.ino().cast_signed(),
            created_ns: created.map_or(0, |d| d.as_nanos() as i64),
        })
    }

    fn same(&self, a: &Path, b: &Path) -> bool {
        a == b || matches!((fs::canonicalize(a), fs::canonicalize(b)), (Ok(a), Ok(b)) if a == b)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        let mut how = fs::OpenOptions::new();
        how.read(true).write(true).create(true).truncate(false);
        let mut file = how.open(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                let mut text = String::new();
                let _ = file.take(32).read_to_string(&mut text);
                let holder = text.trim().parse().ok();
                return Err(LockError::Held { holder });
            }
            Err(fs::TryLockError::Error(error)) if is_unsupported(&error) => {
                return Err(LockError::NoLocks(error));
            }
            Err(fs::TryLockError::Error(error)) => return Err(error.into()),
        }
        file.set_len(0)?;
        match file.write_all(format!("{}\n", std::process::id()).as_bytes()) {
            // The ID only improves a message, and the lock is needed to free the space.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            written => written?,
        }
        Ok(Box::new(OsLock { _file: file }))
    }
}

/// Returns whether the error means that the operation is unsupported. Network and shared file
/// systems often cannot sync a directory or lock a file.
fn is_unsupported(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported
    ) || error.raw_os_error() == Some(rustix::io::Errno::NOLCK.raw_os_error())
}

#[cfg(unix)]
impl File for OsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match std::os::unix::fs::FileExt::read_at(&self.0, buf, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::write_all_at(&self.0, bytes, offset)
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }
}

/// A file that is open with `O_DSYNC`.
#[cfg(target_os = "linux")]
#[derive(Debug)]
struct SyncedFile(OsFile);

#[cfg(target_os = "linux")]
impl File for SyncedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)?;
        self.0.sync_data()
    }

    fn sync_data(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a small file whole, at most `limit` bytes of it.
pub(crate) fn read_small(files: &dyn FileSystem, path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let file = files.open_read(path)?;
    let mut bytes = vec![0; limit];
    let mut have = 0;
    while have < limit {
        match file.read_at(&mut bytes[have..], have as u64)? {
            0 => break,
            n => have += n,
        }
    }
    bytes.truncate(have);
    Ok(bytes)
}

/// A path beside `path` that means nothing to Java: its name starts with neither `log.` nor
/// `snapshot.`, so that no reader takes an unfinished file for a finished one.
pub fn unfinished(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!("{UNFINISHED}{name}"))
}

/// Start of the names of unfinished files.
pub const UNFINISHED: &str = "zooid-unfinished.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_holder_gets_an_error_that_names_the_first() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zooid.lock");
        let held = OsFileSystem.lock(&path).unwrap();
        match OsFileSystem.lock(&path) {
            Err(LockError::Held { holder }) => assert_eq!(holder, Some(std::process::id())),
            other => panic!("{other:?}"),
        }
        drop(held);
        OsFileSystem.lock(&path).unwrap();
    }

    #[test]
    fn writing_past_the_end_leaves_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let mut file = OsFileSystem.create(&path).unwrap();
        file.write_at(b"x", 9).unwrap();
        file.write_at(b"ab", 0).unwrap();
        file.sync_data().unwrap();
        assert_eq!(
            read_small(&OsFileSystem, &path, 64).unwrap(),
            b"ab\0\0\0\0\0\0\0x"
        );
        assert_eq!(OsFileSystem.stat(&path).unwrap().unwrap().len, 10);
        assert_eq!(OsFileSystem.stat(&dir.path().join("no")).unwrap(), None);
    }
}
