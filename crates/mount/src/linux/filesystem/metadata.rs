//! Lookups, attributes, directory listings and extended attributes.

use std::ffi::OsStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{AccessFlags, Errno, FileAttr, FileHandle, FileType, INodeNo};
use rustix::process::{getegid, geteuid};
use zooid_client::{EventKind, Stat};
use zooid_proto::path::name;
use zooid_subtree::path::child;
use zooid_subtree::{MAX_IN_FLIGHT, acl};

use super::state::{Entry, FileSystem, SaveState};
use crate::linux::inodes::{Content, Inode, Precondition};
use crate::linux::names::{DATA_FILE, directory_of, escape, file_of};
use crate::linux::watcher::Invalidation;

/// How long the kernel caches what the watch covers. ACL changes trigger no event.
const CACHE_TTL: Duration = Duration::from_secs(300);
/// How long the kernel caches that a name is a directory. Invalidating such an entry would break
/// `getcwd` in every process below it.
const DIRECTORY_ENTRY_TTL: Duration = Duration::from_secs(1);
/// The kernel rejects a whole listing that contains a longer name.
const MAX_NAME_BYTES: usize = 1024;
/// The conventional `d_ino` of a file that has no inode yet.
const UNKNOWN_INODE: INodeNo = INodeNo(0xffff_ffff);
const XATTR_PREFIX: &str = "user.zookeeper.";

/// The attributes of an inode, and how long the kernel may cache them and the name.
pub(crate) struct Attributes {
    pub(crate) attr: FileAttr,
    pub(crate) ttl: Duration,
    pub(crate) entry_ttl: Duration,
}

/// An inode whose cached attributes are stale.
pub(crate) struct StaleInode {
    pub(crate) inode: INodeNo,
    /// The parent and the name, if the name may now refer to another inode.
    pub(crate) entry: Option<(INodeNo, String)>,
}

fn stat_attributes(stat: &Stat) -> [(&'static str, String); 11] {
    [
        ("czxid", format!("{:#x}", stat.czxid)),
        ("mzxid", format!("{:#x}", stat.mzxid)),
        ("pzxid", format!("{:#x}", stat.pzxid)),
        ("ctime", stat.ctime.to_string()),
        ("mtime", stat.mtime.to_string()),
        ("version", stat.version.to_string()),
        ("cversion", stat.cversion.to_string()),
        ("aversion", stat.aversion.to_string()),
        ("ephemeralOwner", format!("{:#x}", stat.ephemeral_owner)),
        ("dataLength", stat.data_length.to_string()),
        ("numChildren", stat.num_children.to_string()),
    ]
}

impl FileSystem {
    pub(crate) fn lookup(&mut self, parent: INodeNo, name: &OsStr) -> Result<Attributes, Errno> {
        let file = self.child(parent, name).map_err(|_| Errno::ENOENT)?;
        if let Some((number, inode)) = self.inodes.find(&file)
            && inode.content.is_in_memory()
        {
            self.inodes.retain(number);
            return self.attributes(number, None);
        }
        let entry = self.entry(&file)?.ok_or(Errno::ENOENT)?;
        let is_current = |inode: &Inode| match (&inode.content, entry) {
            (Content::Directory, Entry::Directory(_)) => true,
            (Content::Stored { pinned: None }, Entry::File(_) | Entry::Unreadable) => true,
            (Content::Stored { pinned: Some(open) }, Entry::File(stat)) => {
                open.stat.mzxid == stat.mzxid
            }
            _ => false,
        };
        let number = match self.inodes.find(&file) {
            Some((number, inode)) if is_current(inode) => {
                self.inodes.retain(number);
                number
            }
            _ if matches!(entry, Entry::Directory(_)) => {
                self.inodes.insert(&file, Content::Directory)
            }
            _ => self.inodes.insert(&file, Content::Stored { pinned: None }),
        };
        let stat = match entry {
            Entry::Directory(stat) | Entry::File(stat) => Some(stat),
            Entry::Unreadable => None,
        };
        self.describe(number, stat, None)
    }

    pub(crate) fn forget(&mut self, inode: INodeNo, count: u64) {
        self.inodes.forget(inode, count);
    }

    pub(crate) fn attributes(
        &self,
        number: INodeNo,
        handle: Option<FileHandle>,
    ) -> Result<Attributes, Errno> {
        let inode = self.inodes.get(number)?;
        let stat = match &inode.content {
            Content::Local { .. } | Content::Unsaved(_) => None,
            Content::Stored { pinned: Some(open) } => Some(open.stat),
            _ => match self.remote.stat(&self.node(&inode.file)) {
                Ok(Some(stat)) => Some(stat),
                Ok(None) if number != INodeNo::ROOT => return Err(Errno::ENOENT),
                Ok(None) | Err(Errno::EACCES) => None,
                Err(error) => return Err(error),
            },
        };
        self.describe(number, stat, handle)
    }

    /// Whether the kernel has the attributes of the version that a file's readers have open.
    pub(crate) fn has_described_open_version(&self, number: INodeNo) -> bool {
        self.inodes.get(number).is_ok_and(|inode| {
            matches!(&inode.content, Content::Stored { pinned: Some(open) } if inode.described.get() == Some(open.stat.mzxid))
        })
    }

    /// Builds the attributes of an inode. `stat` is `None` if the node is unreadable or absent.
    pub(super) fn describe(
        &self,
        number: INodeNo,
        stat: Option<Stat>,
        handle: Option<FileHandle>,
    ) -> Result<Attributes, Errno> {
        let Inode {
            content, described, ..
        } = self.inodes.get(number)?;
        described.set(stat.map(|stat| stat.mzxid));
        let millis = stat.map_or(0, |stat| u64::try_from(stat.mtime).unwrap_or(0));
        let mut modified = UNIX_EPOCH + Duration::from_millis(millis);
        let mut size = stat.map_or(0, |stat| stat.data_length.max(0) as usize);
        let (kind, mut perm) = match content {
            Content::Directory => (FileType::Directory, 0o755),
            Content::Stored { .. } if stat.is_none() => (FileType::RegularFile, 0),
            Content::Stored { .. } => (FileType::RegularFile, 0o644),
            Content::Unsaved(_) => {
                modified = SystemTime::now();
                (FileType::RegularFile, 0o644)
            }
            Content::Local {
                data,
                modified: time,
            } => {
                (size, modified) = (data.len(), *time);
                (FileType::RegularFile, 0o644)
            }
        };
        if !self.settings.writable {
            perm &= 0o555;
        }
        // `fstat` passes no handle. Readers need the size of the saved version, so a writer's size is
        // reported only if there is no reader.
        let has_reader = self.open_files_of(number).any(|open| !open.is_writer);
        let writer = self.open_files_of(number).find(|open| open.is_writer);
        let unsaved =
            writer.filter(|open| !has_reader && !matches!(open.state, SaveState::Failed(_)));
        if let Some(open) = handle
            .and_then(|handle| self.open_files.get(&handle))
            .or(unsaved)
            && !matches!(content, Content::Local { .. })
        {
            size = open.data.len();
        }
        let is_cached = stat.is_some() && writer.is_none();
        let ttl = if is_cached { CACHE_TTL } else { Duration::ZERO };
        let (size, entry_ttl) = match kind {
            FileType::Directory => (0, DIRECTORY_ENTRY_TTL),
            _ => (size as u64, ttl),
        };
        let attr = FileAttr {
            ino: number,
            size,
            blocks: size.div_ceil(512),
            atime: modified,
            mtime: modified,
            ctime: modified,
            crtime: modified,
            kind,
            perm,
            nlink: 1,
            uid: geteuid().as_raw(),
            gid: getegid().as_raw(),
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        Ok(Attributes {
            attr,
            ttl,
            entry_ttl,
        })
    }

    pub(crate) fn access(&self, number: INodeNo, mask: AccessFlags) -> Result<(), Errno> {
        let inode = self.inodes.get(number)?;
        let is_file = !matches!(inode.content, Content::Directory);
        if is_file && mask.contains(AccessFlags::X_OK) {
            return Err(Errno::EACCES);
        }
        if inode.content.is_in_memory() {
            return Ok(());
        }
        let node = self.node(&inode.file);
        let stat = match self.remote.stat(&node) {
            Err(Errno::EACCES) if !mask.intersects(AccessFlags::R_OK | AccessFlags::W_OK) => {
                return Ok(());
            }
            result => result?.ok_or(Errno::ENOENT)?,
        };
        match mask.contains(AccessFlags::W_OK) {
            true if !self.settings.writable => Err(Errno::EROFS),
            true if is_file => self
                .remote
                .check_permission(&node, &Precondition::Unchanged(stat)),
            _ => Ok(()),
        }
    }

    pub(crate) fn open_directory(&mut self, number: INodeNo) -> Result<FileHandle, Errno> {
        self.access(number, AccessFlags::R_OK)?;
        Ok(self.new_handle())
    }

    fn list(&self, number: INodeNo) -> Result<Vec<String>, Errno> {
        let directory = &self.inodes.get(number)?.file;
        let node = self.node(directory);
        let (children, stat) = self.remote.children(&node)?;
        let mut names: Vec<String> = children.iter().map(|name| escape(name)).collect();
        // A listing without such a child would let `tar` and `cp -r` succeed with an incomplete copy.
        if names.iter().any(|name| name.len() > MAX_NAME_BYTES) {
            tracing::warn!(
                path = node,
                limit = MAX_NAME_BYTES,
                "cannot list a node with a child whose name is too long; use `zooid cli ls`"
            );
            return Err(Errno::ENAMETOOLONG);
        }
        names.extend((stat.data_length > 0).then(|| DATA_FILE.to_owned()));
        names.extend(
            self.inodes
                .in_memory_files(directory)
                .map(|file| name(file).to_owned()),
        );
        names.sort_unstable();
        names.dedup();
        names.splice(..0, [".".to_owned(), "..".to_owned()]);
        Ok(names)
    }

    /// Passes the entries from `offset` on, each with the next offset, until `add` returns `true`.
    pub(crate) fn read_directory(
        &mut self,
        number: INodeNo,
        handle: FileHandle,
        offset: usize,
        mut add: impl FnMut(INodeNo, u64, FileType, &str) -> bool,
    ) -> Result<(), Errno> {
        // Offset 0 is the only sign of `rewinddir`, which must show the current entries.
        if offset == 0 || !self.listings.contains_key(&handle) {
            self.listings.insert(handle, self.list(number)?);
        }
        let directory = &self.inodes.get(number)?.file;
        let names = &self.listings[&handle];
        let mut next = offset as u64;
        for names in names
            .get(offset..)
            .unwrap_or_default()
            .chunks(MAX_IN_FLIGHT)
        {
            let files = names.iter().map(|name| match name.as_str() {
                "." | ".." => directory.clone(),
                name => child(directory, name),
            });
            let files: Vec<String> = files.collect();
            let nodes: Vec<String> = files.iter().map(|file| self.node(file)).collect();
            for ((name, file), visit) in names.iter().zip(&files).zip(self.remote.stat_all(&nodes)?)
            {
                next += 1;
                let known = self.inodes.find(file);
                let kind = match visit {
                    _ if file == directory => FileType::Directory,
                    _ if known.is_some_and(|(_, inode)| inode.content.is_in_memory()) => {
                        FileType::RegularFile
                    }
                    None => continue,
                    Some(visit) => match visit.stat().and_then(|stat| self.classify(file, *stat)) {
                        Some(Entry::Directory(_)) => FileType::Directory,
                        _ => FileType::RegularFile,
                    },
                };
                let known = known.filter(|_| name != "..");
                if add(
                    known.map_or(UNKNOWN_INODE, |(number, _)| number),
                    next,
                    kind,
                    name,
                ) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    pub(crate) fn close_directory(&mut self, handle: FileHandle) {
        self.listings.remove(&handle);
    }

    /// Returns the names of the extended attributes, each terminated by NUL.
    pub(crate) fn list_xattrs(&self, number: INodeNo) -> Result<String, Errno> {
        if self.inodes.get(number)?.content.is_in_memory() {
            return Ok(String::new());
        }
        let names = stat_attributes(&Stat::default()).map(|(name, _)| name);
        let names = names.into_iter().chain(["acl"]);
        Ok(names.flat_map(|name| [XATTR_PREFIX, name, "\0"]).collect())
    }

    pub(crate) fn xattr(&self, number: INodeNo, name: &OsStr) -> Result<String, Errno> {
        let inode = self.inodes.get(number)?;
        let name = name
            .to_str()
            .and_then(|name| name.strip_prefix(XATTR_PREFIX));
        let name = name
            .filter(|_| !inode.content.is_in_memory())
            .ok_or(Errno::ENODATA)?;
        let node = self.node(&inode.file);
        if name == "acl" {
            return Ok(acl::format(&self.remote.acl(&node)?));
        }
        let current = self.remote.stat(&node);
        let stat = match (&inode.content, current) {
            // An open file reports the version that it contains.
            (Content::Stored { pinned: Some(open) }, Ok(now)) => now
                .filter(|now| now.mzxid == open.stat.mzxid)
                .unwrap_or(open.stat),
            (_, current) => current?.ok_or(Errno::ENOENT)?,
        };
        let mut attributes = stat_attributes(&stat).into_iter();
        attributes
            .find_map(|(key, value)| (key == name).then_some(value))
            .ok_or(Errno::ENODATA)
    }

    /// Returns the inodes that the kernel must no longer answer from its cache.
    pub(crate) fn stale_inodes(&self, invalidation: &Invalidation) -> Vec<StaleInode> {
        let stale = |(number, inode): (INodeNo, &Inode)| {
            let parent = self.inodes.find(directory_of(&inode.file));
            let parent = parent.filter(|_| matches!(inode.content, Content::Stored { .. }));
            StaleInode {
                inode: number,
                entry: parent.map(|(parent, _)| (parent, name(&inode.file).to_owned())),
            }
        };
        let Invalidation::Node(event) = invalidation else {
            return self.inodes.with_prefix("/").map(stale).collect();
        };
        let Some(file) = file_of(&self.settings.path, &event.path) else {
            return Vec::new();
        };
        let data_file = child(&file, DATA_FILE);
        // A first child turns its parent from a file into a directory.
        let parent = (event.kind != EventKind::NodeDataChanged).then(|| directory_of(&file));
        let files = [file.as_str(), data_file.as_str()]
            .into_iter()
            .chain(parent);
        files
            .filter_map(|file| self.inodes.find(file))
            .map(stale)
            .collect()
    }
}
