//! Serves one file whose writes complete after a delay, and in parallel, like those of a network volume.

use crate::queue::DelayQueue;
use fuser::{
    Config, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, InitFlags,
    KernelConfig, LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyOpen, ReplyWrite, Request,
    WriteFlags,
};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, UNIX_EPOCH};

const QUEUE_DEPTH: u16 = 256;

struct SlowFile {
    image: File,
    size: u64,
    replies: DelayQueue<(ReplyWrite, u32)>,
}

/// Mounts the file on another file. The caller unmounts it.
pub(crate) fn serve(mount_point: &str, image: &str) -> io::Result<()> {
    let image = File::options().read(true).write(true).open(image)?;
    let file = SlowFile {
        size: image.metadata()?.len(),
        image,
        replies: DelayQueue::start(|(reply, len): (ReplyWrite, u32)| reply.written(len)),
    };
    fuser::spawn_mount(file, mount_point, &Config::default()).map(std::mem::forget)
}

impl Filesystem for SlowFile {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let is_parallel = config.set_max_background(QUEUE_DEPTH).is_ok()
            && config.add_capabilities(InitFlags::FUSE_ASYNC_DIO).is_ok();
        is_parallel.then_some(()).ok_or(io::Error::other(
            "the kernel does not support asynchronous FUSE writes",
        ))
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = FileAttr {
            ino,
            size: self.size,
            blocks: self.size / 512,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        reply.attr(&Duration::from_secs(3600), &attributes);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.opened(
            FileHandle(0),
            FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES,
        );
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let mut data = vec![0; size as usize];
        match self.image.read_at(&mut data, offset) {
            Ok(count) => reply.data(&data[..count]),
            Err(error) => reply.error(error.into()),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.image.write_all_at(data, offset) {
            Ok(()) => self.replies.push((reply, data.len() as u32)),
            Err(error) => reply.error(error.into()),
        }
    }
}
