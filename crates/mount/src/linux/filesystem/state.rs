//! The state of a mount, and the lookups that all operations share.

use std::collections::HashMap;
use std::ffi::OsStr;

use fuser::{Errno, FileHandle, INodeNo, LockOwner};
use zooid_client::{Acl, Stat};
use zooid_subtree::path::child;

use crate::linux::inodes::{Bytes, InodeTable, Precondition};
use crate::linux::names::{is_data_file, node_of};
use crate::linux::process::{Process, ReadHistory};
use crate::linux::remote::Remote;
use crate::settings::Settings;

/// How a node appears in the mount.
#[derive(Clone, Copy)]
pub(super) enum Entry {
    Directory(Stat),
    File(Stat),
    /// The ACL hides the node's `Stat`, so it appears as a file without permissions.
    Unreadable,
}

/// Whether an open file has changes to save.
pub(super) enum SaveState {
    Clean,
    /// Created or truncated, but not written. A shell closes a duplicate of the descriptor in this
    /// state before the command runs, so only `fsync` and the last close save it.
    Emptied,
    /// Written by these descriptor tables. A close by another, such as that of a forked child, does
    /// not save the file.
    Written(Vec<Option<LockOwner>>),
    /// A write or a save failed. The contents are incomplete or outdated, and are never saved.
    Failed(Errno),
}

/// An open file with a private copy of the contents. Temporary files use the inode's instead.
pub(super) struct OpenFile {
    pub(super) inode: INodeNo,
    pub(super) data: Bytes,
    /// `None` if the file is temporary or opened read-only.
    pub(super) precondition: Option<Precondition>,
    pub(super) is_writer: bool,
    pub(super) state: SaveState,
    /// `None` for a reader that the mount cannot see.
    pub(super) opener: Option<Process>,
}

/// An editor's copy of a node, which becomes a node if the editor leaves it behind.
pub(super) struct Backup {
    pub(super) editor: Process,
    /// The ACL of the original, or why it cannot be copied.
    pub(super) acl: Result<Vec<Acl<'static>>, Errno>,
    /// The original contents, from the editor's rename until the next save of the original.
    pub(super) renamed: Option<Bytes>,
    /// Set if storing the file failed. The next attempt is made when the mount ends.
    pub(super) has_failed: bool,
}

/// One mounted subtree.
pub(crate) struct FileSystem {
    pub(super) settings: Settings,
    pub(super) remote: Remote,
    pub(super) inodes: InodeTable,
    pub(super) open_files: HashMap<FileHandle, OpenFile>,
    /// The file names of each open directory that has been read.
    pub(super) listings: HashMap<FileHandle, Vec<String>>,
    /// The nodes, by `czxid`, that stay directories without children, because they were created or
    /// emptied through this mount.
    pub(super) directories: HashMap<String, i64>,
    /// The backups that are in memory.
    pub(super) backups: HashMap<INodeNo, Backup>,
    pub(super) reads: ReadHistory,
    /// The last file that was deleted or moved, and its ACL if that can be copied.
    pub(super) last_removed: Option<(Process, String, Option<Vec<Acl<'static>>>)>,
    /// The last file that could not be opened for writing or renamed to its backup name.
    pub(super) last_denied: Option<(Process, String)>,
    next_handle: u64,
}

impl FileSystem {
    pub(crate) fn new(settings: Settings, remote: Remote) -> FileSystem {
        FileSystem {
            settings,
            remote,
            inodes: InodeTable::new(),
            open_files: HashMap::new(),
            listings: HashMap::new(),
            directories: HashMap::new(),
            backups: HashMap::new(),
            reads: ReadHistory::default(),
            last_removed: None,
            last_denied: None,
            next_handle: 0,
        }
    }

    /// Runs an operation that changes no node, and stops waiting for the servers if `thread` is killed.
    pub(crate) fn killable<T>(&mut self, thread: u32, operation: impl FnOnce(&mut Self) -> T) -> T {
        self.remote.killable_caller = Some(thread);
        let result = operation(self);
        self.remote.killable_caller = None;
        result
    }

    pub(super) fn new_handle(&mut self) -> FileHandle {
        self.next_handle += 1;
        FileHandle(self.next_handle)
    }

    pub(super) fn node(&self, file: &str) -> String {
        node_of(&self.settings.path, file)
    }

    /// Returns the path under which the user sees a file.
    pub(super) fn local_path(&self, file: &str) -> String {
        let path = self.settings.directory.join(file.trim_start_matches('/'));
        path.display().to_string()
    }

    /// Fails with `EFBIG`, and logs the reason, if a node cannot have this size.
    pub(super) fn check_size(&self, file: &str, size: u64) -> Result<(), Errno> {
        let limit = self.settings.max_file_size;
        if size <= limit as u64 {
            return Ok(());
        }
        let path = self.node(file);
        tracing::warn!(path, size, limit, "file not saved: it exceeds --max-size");
        Err(Errno::EFBIG)
    }

    pub(super) fn log_failed_save(&self, file: &str, error: Errno) {
        let path = self.node(file);
        match error {
            // Already logged, with the size.
            Errno::EFBIG => {}
            Errno::ESTALE => {
                tracing::warn!(path, "file not saved: another writer changed the node")
            }
            Errno::EIO => tracing::warn!(path, "save not confirmed: read the file to check it"),
            _ => {
                let error = std::io::Error::from_raw_os_error(error.code());
                tracing::warn!(path, %error, "file not saved");
            }
        }
    }

    /// Returns the path of a directory entry, or `EINVAL` if no node can have that name.
    pub(super) fn child(&self, parent: INodeNo, name: &OsStr) -> Result<String, Errno> {
        let name = name.to_str().ok_or(Errno::EINVAL)?;
        let file = child(&self.inodes.get(parent)?.file, name);
        zooid_proto::path::validate(&file).map_err(|_| Errno::EINVAL)?;
        Ok(file)
    }

    /// Decides how a node appears at a path. A data file exists only if there is data.
    pub(super) fn classify(&self, file: &str, stat: Stat) -> Option<Entry> {
        if is_data_file(file) {
            return (stat.data_length > 0).then_some(Entry::File(stat));
        }
        let had_children = stat.cversion != 0;
        let is_directory = stat.num_children > 0
            || had_children && stat.data_length == 0
            || self.directories.get(file) == Some(&stat.czxid);
        Some(match is_directory {
            true => Entry::Directory(stat),
            false => Entry::File(stat),
        })
    }

    /// Reads what the servers have at a path.
    pub(super) fn entry(&self, file: &str) -> Result<Option<Entry>, Errno> {
        match self.remote.stat(&self.node(file)) {
            Ok(stat) => Ok(stat.and_then(|stat| self.classify(file, stat))),
            Err(Errno::EACCES) => Ok(Some(Entry::Unreadable)),
            Err(error) => Err(error),
        }
    }

    pub(super) fn open_files_of(&self, inode: INodeNo) -> impl Iterator<Item = &OpenFile> {
        self.open_files
            .values()
            .filter(move |open| open.inode == inode)
    }
}
