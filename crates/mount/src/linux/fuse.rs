//! Translates between the kernel's FUSE requests and [`FileSystem`].

use std::ffi::OsStr;
use std::io;
use std::sync::{Arc, OnceLock};

use fuser::{
    AccessFlags, Errno, FileHandle, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig,
    LockOwner, Mode, Notifier, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyWrite, ReplyXattr, Request,
    SecurityContext, SetAttr, WriteFlags,
};
use parking_lot::Mutex;

use super::filesystem::{Attributes, FileSystem, StaleInode};
use super::process::Process;
use super::watcher::Invalidation;

/// Inode numbers are never reused.
const GENERATION: Generation = Generation(0);
/// Each open file has its own contents, which the page cache of an inode cannot represent.
const OPEN_FLAGS: FopenFlags = FopenFlags::FOPEN_DIRECT_IO;

/// The request handler.
pub(super) struct FuseHandler {
    pub(super) filesystem: Arc<Mutex<FileSystem>>,
    /// Set before the first request is handled.
    pub(super) notifier: Arc<OnceLock<Notifier>>,
    pub(super) writable: bool,
}

/// Drops an inode's cached attributes. This takes no lock that a request can hold.
fn invalidate_attributes(notifier: &Notifier, inode: INodeNo) -> io::Result<()> {
    notifier.inval_inode(inode, -1, 0)
}

/// Invalidates the kernel's cache until the queue is closed.
pub(super) fn invalidate(
    filesystem: &Mutex<FileSystem>,
    notifier: &Notifier,
    queue: impl Iterator<Item = Invalidation>,
) {
    for invalidation in queue {
        // The lock must be released first: invalidating an entry waits for the requests in its
        // directory. That wait also orders it after a lookup that returns the old state.
        let stale = filesystem.lock().stale_inodes(&invalidation);
        for StaleInode { inode, entry } in stale {
            let entry = entry.map_or(Ok(()), |(parent, name)| {
                notifier.inval_entry(parent, name.as_ref())
            });
            if let Err(error) = entry.and(invalidate_attributes(notifier, inode)) {
                tracing::debug!(%error, "cannot invalidate the kernel's cache");
            }
        }
    }
}

fn reply_empty(reply: ReplyEmpty, result: Result<(), Errno>) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

fn reply_entry(reply: ReplyEntry, result: Result<Attributes, Errno>) {
    match result {
        Ok(found) => reply.entry_with_ttls(&found.ttl, &found.entry_ttl, &found.attr, GENERATION),
        Err(error) => reply.error(error),
    }
}

fn reply_attr(reply: ReplyAttr, result: Result<Attributes, Errno>) {
    match result {
        Ok(found) => reply.attr(&found.ttl, &found.attr),
        Err(error) => reply.error(error),
    }
}

fn reply_xattr(reply: ReplyXattr, capacity: u32, result: Result<String, Errno>) {
    match result {
        Ok(value) if capacity == 0 => reply.size(value.len() as u32),
        Ok(value) if value.len() <= capacity as usize => reply.data(value.as_bytes()),
        Ok(_) => reply.error(Errno::ERANGE),
        Err(error) => reply.error(error),
    }
}

impl FuseHandler {
    fn killable<T>(&self, request: &Request, operation: impl FnOnce(&mut FileSystem) -> T) -> T {
        self.filesystem.lock().killable(request.pid(), operation)
    }

    /// Makes the next `stat` see the effect of this request, without waiting for the watch.
    fn refresh(&self, inode: INodeNo) {
        if let Some(notifier) = self.notifier.get() {
            let _ = invalidate_attributes(notifier, inode);
        }
    }
}

impl fuser::Filesystem for FuseHandler {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // The parts of a large write must arrive in order, and none after a part that failed.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        if !self.writable {
            // Shared mappings need Linux 6.6. Writes through them would bypass the save.
            let _ = config.add_capabilities(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);
        }
        // Without this, the kernel sends O_TRUNC as a separate request that empties the node.
        config
            .add_capabilities(InitFlags::FUSE_ATOMIC_O_TRUNC)
            .map_err(|_| io::Error::other("the kernel lacks FUSE_ATOMIC_O_TRUNC"))
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        reply_entry(reply, self.killable(request, |fs| fs.lookup(parent, name)));
    }

    fn forget(&self, _: &Request, inode: INodeNo, count: u64) {
        self.filesystem.lock().forget(inode, count);
    }

    fn getattr(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: Option<FileHandle>,
        reply: ReplyAttr,
    ) {
        reply_attr(
            reply,
            self.killable(request, |fs| fs.attributes(inode, handle)),
        );
    }

    /// Changes the size. Nodes have no mode, owner or settable times, so those are ignored.
    fn setattr(
        &self,
        request: &Request,
        inode: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let mut filesystem = self.filesystem.lock();
        let resized = match (changes.size, handle) {
            (Some(size), Some(handle)) => filesystem
                .check_writer(handle, request.pid())
                .and_then(|()| filesystem.resize(handle, size)),
            (Some(size), None) => Process::writer(request.pid())
                .and_then(|process| filesystem.truncate(inode, size, process)),
            (None, _) => Ok(()),
        };
        reply_attr(
            reply,
            resized.and_then(|()| filesystem.attributes(inode, handle)),
        );
    }

    fn access(&self, request: &Request, inode: INodeNo, mask: AccessFlags, reply: ReplyEmpty) {
        reply_empty(reply, self.killable(request, |fs| fs.access(inode, mask)));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        reply_entry(reply, self.filesystem.lock().make_directory(parent, name));
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        // `cp -f` and `install` delete a file that an invisible process could not create again.
        let unlinked = Process::writer(request.pid())
            .and_then(|process| self.filesystem.lock().unlink(parent, name, process));
        reply_empty(reply, unlinked);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        reply_empty(reply, self.filesystem.lock().remove_directory(parent, name));
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let (from, to) = ((parent, name), (new_parent, new_name));
        let renamed = Process::writer(request.pid())
            .and_then(|process| self.filesystem.lock().rename(from, to, flags, process));
        reply_empty(reply, renamed.map(|inode| self.refresh(inode)));
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        flags: OpenFlags,
        _kill_suid_gid: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = Process::writer(request.pid()).and_then(|process| {
            self.filesystem
                .lock()
                .create(parent, name, flags.0, mode.bits().into(), process)
        });
        match created {
            Ok((new, handle)) => reply.created(&new.ttl, &new.attr, GENERATION, handle, OPEN_FLAGS),
            Err(error) => reply.error(error),
        }
    }

    fn open(
        &self,
        request: &Request,
        inode: INodeNo,
        flags: OpenFlags,
        _kill_suid_gid: bool,
        reply: ReplyOpen,
    ) {
        let is_reader = flags.0 & libc::O_ACCMODE == libc::O_RDONLY;
        let process = match is_reader {
            // Only a later write needs to know who has read a file.
            true => Ok(self.writable.then(|| Process::of(request.pid())).flatten()),
            false => Process::writer(request.pid()).map(Some),
        };
        let opened = process
            .and_then(|process| self.killable(request, |fs| fs.open(inode, flags.0, process)));
        if !(is_reader && self.filesystem.lock().has_described_open_version(inode)) {
            self.refresh(inode);
        }
        match opened {
            Ok(handle) if is_reader => reply.opened(handle, OPEN_FLAGS | FopenFlags::FOPEN_NOFLUSH),
            Ok(handle) => reply.opened(handle, OPEN_FLAGS),
            Err(error) => reply.error(error),
        }
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.filesystem.lock().read(handle, offset, size) {
            Ok(data) => reply.data(data),
            Err(error) => reply.error(error),
        }
    }

    fn write(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        flags: OpenFlags,
        owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        // The kernel derives an append's offset from a size that may be another version's.
        let offset = (flags.0 & libc::O_APPEND == 0).then_some(offset);
        let mut filesystem = self.filesystem.lock();
        let checked = filesystem.check_writer(handle, request.pid());
        let mut written = checked.and_then(|()| filesystem.write(handle, offset, data, owner));
        // The kernel sends no `fsync` for direct I/O. O_SYNC includes this flag.
        if flags.0 & libc::O_DSYNC != 0 {
            written = written.and_then(|()| filesystem.save(handle));
        }
        match written {
            Ok(()) => reply.written(data.len() as u32),
            Err(error) => reply.error(error),
        }
    }

    fn flush(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        reply: ReplyEmpty,
    ) {
        reply_empty(
            reply,
            self.filesystem.lock().flush(handle, owner, request.pid()),
        );
    }

    fn fsync(&self, _: &Request, _: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        reply_empty(reply, self.filesystem.lock().save(handle));
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        reply_empty(reply, self.filesystem.lock().release(handle));
    }

    fn opendir(&self, request: &Request, inode: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        match self.killable(request, |fs| fs.open_directory(inode)) {
            Ok(handle) => reply.opened(handle, FopenFlags::empty()),
            Err(error) => reply.error(error),
        }
    }

    fn readdir(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let add = |inode, next, kind, name: &str| reply.add(inode, next, kind, name);
        let listed = self.killable(request, |fs| {
            fs.read_directory(inode, handle, offset as usize, add)
        });
        match listed {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error),
        }
    }

    fn releasedir(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.filesystem.lock().close_directory(handle);
        reply.ok();
    }

    fn getxattr(
        &self,
        request: &Request,
        inode: INodeNo,
        name: &OsStr,
        size: u32,
        reply: ReplyXattr,
    ) {
        reply_xattr(
            reply,
            size,
            self.killable(request, |fs| fs.xattr(inode, name)),
        );
    }

    fn listxattr(&self, _: &Request, inode: INodeNo, size: u32, reply: ReplyXattr) {
        reply_xattr(reply, size, self.filesystem.lock().list_xattrs(inode));
    }
}
