//! The inodes that the kernel knows, and the files that exist only in this mount.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::SystemTime;

use fuser::{Errno, INodeNo};
use zooid_client::{Acl, Stat};
use zooid_subtree::path::{absolute, relative};

use super::names::directory_of;

/// File contents, shared until one holder changes them.
pub(crate) type Bytes = Arc<Vec<u8>>;

/// One version of a node.
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(crate) data: Bytes,
    pub(crate) stat: Stat,
}

/// The state that a node must be in for a save to succeed.
#[derive(Clone)]
pub(crate) enum Precondition {
    /// The node still has this version.
    Unchanged(Stat),
    /// The node does not exist. It is created with this ACL.
    Absent(Vec<Acl<'static>>),
}

/// What an inode represents.
pub(crate) enum Content {
    Directory,
    /// A node's data. While the file is open, the inode is pinned to one version, so that its size
    /// matches what readers get. A newer version gets a new inode.
    Stored {
        pinned: Option<Snapshot>,
    },
    /// A new file that is open and has not been saved yet.
    Unsaved(Precondition),
    /// A temporary file or an editor's backup, which the servers do not have.
    Local {
        data: Bytes,
        modified: SystemTime,
    },
}

impl Content {
    pub(crate) fn local(data: Bytes) -> Content {
        let modified = SystemTime::now();
        Content::Local { data, modified }
    }

    /// Returns `true` if the servers do not have the file.
    pub(crate) fn is_in_memory(&self) -> bool {
        matches!(self, Content::Unsaved(_) | Content::Local { .. })
    }
}

pub(crate) struct Inode {
    /// The file path. It stays set when the inode is detached from it.
    pub(crate) file: String,
    pub(crate) content: Content,
    /// Set when the file is deleted through the mount. Later writes are not saved.
    pub(crate) is_unlinked: bool,
    /// The `mzxid` of the version whose attributes the kernel got last.
    pub(crate) described: Cell<Option<i64>>,
    /// The kernel's reference count.
    lookups: u64,
}

/// Inodes by number and by file path. Numbers are never reused.
pub(crate) struct InodeTable {
    inodes: HashMap<INodeNo, Inode>,
    attached: BTreeMap<String, INodeNo>,
    next: u64,
}

impl InodeTable {
    pub(crate) fn new() -> InodeTable {
        let mut table = InodeTable {
            inodes: HashMap::new(),
            attached: BTreeMap::new(),
            next: INodeNo::ROOT.0,
        };
        table.insert("/", Content::Directory);
        table
    }

    /// Attaches a new inode to a path, with one kernel reference.
    pub(crate) fn insert(&mut self, file: &str, content: Content) -> INodeNo {
        self.detach(file);
        let number = INodeNo(self.next);
        self.next += 1;
        let inode = Inode {
            file: file.to_owned(),
            content,
            is_unlinked: false,
            described: Cell::new(None),
            lookups: 1,
        };
        self.inodes.insert(number, inode);
        self.attached.insert(file.to_owned(), number);
        number
    }

    pub(crate) fn get(&self, number: INodeNo) -> Result<&Inode, Errno> {
        self.inodes.get(&number).ok_or(Errno::ESTALE)
    }

    pub(crate) fn get_mut(&mut self, number: INodeNo) -> Result<&mut Inode, Errno> {
        self.inodes.get_mut(&number).ok_or(Errno::ESTALE)
    }

    /// Returns the inode that is attached to a path.
    pub(crate) fn find(&self, file: &str) -> Option<(INodeNo, &Inode)> {
        let number = *self.attached.get(file)?;
        Some((number, self.inodes.get(&number)?))
    }

    /// Returns the contents of the temporary file at a path.
    pub(crate) fn local_data(&self, file: &str) -> Option<Bytes> {
        match &self.find(file)?.1.content {
            Content::Local { data, .. } => Some(data.clone()),
            _ => None,
        }
    }

    /// Returns all attached inodes whose path starts with `prefix`.
    pub(crate) fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (INodeNo, &Inode)> {
        let from = self.attached.range(prefix.to_owned()..);
        from.take_while(move |(file, _)| file.starts_with(prefix))
            .map(|(_, number)| (*number, &self.inodes[number]))
    }

    /// Returns the paths of a directory's files that the servers do not have.
    pub(crate) fn in_memory_files(&self, directory: &str) -> impl Iterator<Item = &str> {
        let inodes = self.with_prefix(directory).map(|(_, inode)| inode);
        inodes
            .filter(move |inode| {
                inode.content.is_in_memory() && directory_of(&inode.file) == directory
            })
            .map(|inode| inode.file.as_str())
    }

    /// Adds a kernel reference.
    pub(crate) fn retain(&mut self, number: INodeNo) {
        if let Some(inode) = self.inodes.get_mut(&number) {
            inode.lookups += 1;
        }
    }

    /// Drops kernel references. A temporary file outlives them until it is deleted.
    pub(crate) fn forget(&mut self, number: INodeNo, count: u64) {
        let Some(inode) = self.inodes.get_mut(&number) else {
            return;
        };
        inode.lookups = inode.lookups.saturating_sub(count);
        let is_attached = self.attached.get(&inode.file) == Some(&number);
        let is_kept = is_attached && matches!(inode.content, Content::Local { .. });
        if inode.lookups == 0 && !is_kept && number != INodeNo::ROOT {
            if is_attached {
                self.attached.remove(&inode.file);
            }
            self.inodes.remove(&number);
        }
    }

    /// Separates a path from its inode, which lives on while the kernel refers to it.
    pub(crate) fn detach(&mut self, file: &str) {
        if let Some(number) = self.attached.remove(file) {
            self.forget(number, 0);
        }
    }

    /// Detaches a path whose file was deleted through the mount.
    pub(crate) fn unlink(&mut self, file: &str) {
        let number = self.attached.get(file);
        if let Some(inode) = number.and_then(|number| self.inodes.get_mut(number)) {
            inode.is_unlinked = true;
        }
        self.detach(file);
    }

    /// Moves an inode and its descendants to another path.
    pub(crate) fn rename(&mut self, from: &str, to: &str) {
        let moves: Vec<_> = self
            .with_prefix(from)
            .filter_map(|(number, inode)| {
                Some((number, absolute(to, relative(&inode.file, from)?)))
            })
            .collect();
        for (number, file) in moves {
            self.detach(&file);
            if let Some(inode) = self.inodes.get_mut(&number) {
                self.attached.remove(&inode.file);
                self.attached.insert(file.clone(), number);
                inode.file = file;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_temporary_files_outlive_the_kernels_references() {
        let mut table = InodeTable::new();
        let stored = table.insert("/a", Content::Stored { pinned: None });
        let local = table.insert("/a~", Content::local(Bytes::default()));
        table.forget(stored, 1);
        table.forget(local, 1);
        assert!(table.find("/a").is_none() && table.find("/a~").is_some());
        table.unlink("/a~");
        assert_eq!((table.inodes.len(), table.attached.len()), (1, 1));
    }

    #[test]
    fn a_rename_moves_descendants_but_not_siblings() {
        let mut table = InodeTable::new();
        for file in ["/a", "/a-b", "/a/b"] {
            table.insert(file, Content::Directory);
        }
        table.rename("/a", "/c");
        assert!(table.attached.keys().eq(["/", "/a-b", "/c", "/c/b"]));
    }
}
