//! Opens, reads, writes and saves files.

use std::sync::Arc;
use std::time::SystemTime;

use fuser::{Errno, FileHandle, INodeNo, LockOwner};
use zooid_client::Stat;

use super::state::{FileSystem, OpenFile, SaveState};
use crate::linux::inodes::{Bytes, Content, Precondition, Snapshot};
use crate::linux::names::{directory_of, is_data_file};
use crate::linux::process::{Process, was_killed};
use crate::linux::remote::Mutation;

/// How much larger than a saved file a temporary file may be, in bytes.
const LOCAL_FILE_ALLOWANCE: usize = 64 << 20;

impl FileSystem {
    pub(crate) fn open(
        &mut self,
        number: INodeNo,
        flags: i32,
        process: Option<Process>,
    ) -> Result<FileHandle, Errno> {
        let is_writer = flags & libc::O_ACCMODE != libc::O_RDONLY;
        let inode = self.inodes.get(number)?;
        let (data, precondition) = match &inode.content {
            Content::Directory => return Err(Errno::EISDIR),
            Content::Local { .. } => (Bytes::default(), None),
            Content::Unsaved(precondition) => (Bytes::default(), Some(precondition.clone())),
            Content::Stored { .. } => {
                let file = inode.file.clone();
                let snapshot = self.pin(number, is_writer, process);
                if is_writer {
                    self.last_denied = process.zip(snapshot.is_err().then_some(file));
                }
                let snapshot = snapshot?;
                (snapshot.data, Some(Precondition::Unchanged(snapshot.stat)))
            }
        };
        let handle = self.new_handle();
        let open = OpenFile {
            inode: number,
            data,
            precondition: precondition.filter(|_| is_writer),
            is_writer,
            state: SaveState::Clean,
            opener: process,
        };
        self.open_files.insert(handle, open);
        if is_writer && flags & libc::O_TRUNC != 0 {
            self.resize(handle, 0)?;
        }
        Ok(handle)
    }

    /// Reads the version of a node that a new handle gets, and pins the inode to it.
    ///
    /// `ESTALE` makes the kernel look up the name again and repeat the open once.
    fn pin(
        &mut self,
        number: INodeNo,
        is_writer: bool,
        process: Option<Process>,
    ) -> Result<Snapshot, Errno> {
        let inode = self.inodes.get(number)?;
        let (file, node) = (inode.file.clone(), self.node(&inode.file));
        let mut snapshot = match self.remote.get(&node) {
            Err(Errno::ENOENT) if is_writer => return Err(Errno::ESTALE),
            result => result?,
        };
        if let Content::Stored { pinned: Some(open) } = &inode.content {
            if is_writer && open.stat.mzxid != snapshot.stat.mzxid {
                return Err(Errno::ESTALE);
            }
            // A reader whose lookup preceded the change gets the earlier version.
            snapshot = open.clone();
        }
        if is_writer {
            // After a failed save, Vim writes its backup over the file. That must not revert the
            // change that caused the conflict.
            let has_backup = self.inodes.local_data(&format!("{file}~")).is_some();
            let read = process
                .filter(|_| has_backup)
                .and_then(|process| self.reads.get(process, &file));
            if read.is_some_and(|read| read.mzxid != snapshot.stat.mzxid) {
                return Err(Errno::ESTALE);
            }
            self.remote
                .check_permission(&node, &Precondition::Unchanged(snapshot.stat))?;
        } else if self.settings.writable
            && let Some(process) = process
        {
            self.reads.insert(process, &file, snapshot.stat);
        }
        let pinned = Some(snapshot.clone());
        self.inodes.get_mut(number)?.content = Content::Stored { pinned };
        Ok(snapshot)
    }

    fn open_file(&mut self, handle: FileHandle) -> Result<&mut OpenFile, Errno> {
        self.open_files.get_mut(&handle).ok_or(Errno::EBADF)
    }

    fn contents(&self, handle: FileHandle) -> Result<&[u8], Errno> {
        let open = self.open_files.get(&handle).ok_or(Errno::EBADF)?;
        Ok(match &self.inodes.get(open.inode)?.content {
            Content::Local { data, .. } => data,
            _ => &open.data,
        })
    }

    pub(crate) fn read(&self, handle: FileHandle, offset: u64, size: u32) -> Result<&[u8], Errno> {
        let data = self.contents(handle)?;
        let start = offset.min(data.len() as u64) as usize;
        Ok(&data[start..data.len().min(start + size as usize)])
    }

    /// Fails the open file if its descriptor has reached a writer that the mount cannot see.
    pub(crate) fn check_writer(&mut self, handle: FileHandle, thread: u32) -> Result<(), Errno> {
        let open = self.open_file(handle)?;
        Process::writer(thread).inspect_err(|error| open.state = SaveState::Failed(*error))?;
        Ok(())
    }

    /// Writes at `offset`, or at the end if it is `None`.
    pub(crate) fn write(
        &mut self,
        handle: FileHandle,
        offset: Option<u64>,
        bytes: &[u8],
        owner: Option<LockOwner>,
    ) -> Result<(), Errno> {
        let length = self.contents(handle)?.len() as u64;
        let end = offset.unwrap_or(length).saturating_add(bytes.len() as u64);
        self.modify(handle, owner, end.max(length), |data| {
            data[end as usize - bytes.len()..end as usize].copy_from_slice(bytes);
        })
    }

    pub(crate) fn resize(&mut self, handle: FileHandle, size: u64) -> Result<(), Errno> {
        self.modify(handle, None, size, |_| {})
    }

    /// Resizes the contents of an open file, and then applies `change` to them.
    fn modify(
        &mut self,
        handle: FileHandle,
        owner: Option<LockOwner>,
        size: u64,
        change: impl FnOnce(&mut [u8]),
    ) -> Result<(), Errno> {
        let apply = |data: &mut Bytes| {
            let data = Arc::make_mut(data);
            data.resize(size as usize, 0);
            change(data);
        };
        let open = self.open_files.get(&handle).ok_or(Errno::EBADF)?;
        let number = open.inode;
        if let Content::Local { data, modified } = &mut self.inodes.get_mut(number)?.content {
            let limit = self
                .settings
                .max_file_size
                .saturating_add(LOCAL_FILE_ALLOWANCE);
            if size > limit as u64 {
                return self.check_size(&self.inodes.get(number)?.file, size);
            }
            *modified = SystemTime::now();
            apply(data);
            return Ok(());
        }
        if let SaveState::Failed(error) = open.state {
            return Err(error);
        }
        let checked = self.check_size(&self.inodes.get(number)?.file, size);
        let open = self.open_file(handle)?;
        checked.inspect_err(|error| open.state = SaveState::Failed(*error))?;
        apply(&mut open.data);
        match &mut open.state {
            state if open.data.is_empty() => *state = SaveState::Emptied,
            SaveState::Written(owners) if owners.contains(&owner) => {}
            SaveState::Written(owners) => owners.push(owner),
            state => *state = SaveState::Written(vec![owner]),
        }
        Ok(())
    }

    /// Truncates a file that the caller has not opened.
    pub(crate) fn truncate(
        &mut self,
        number: INodeNo,
        size: u64,
        process: Process,
    ) -> Result<(), Errno> {
        let handle = self.open(number, libc::O_WRONLY, Some(process))?;
        let resized = self.resize(handle, size);
        resized.and(self.release(handle))
    }

    /// Handles the `close` of one descriptor of an open file.
    pub(crate) fn flush(
        &mut self,
        handle: FileHandle,
        owner: LockOwner,
        thread: u32,
    ) -> Result<(), Errno> {
        let open = self.open_files.get_mut(&handle).ok_or(Errno::EBADF)?;
        let is_author = match &open.state {
            SaveState::Clean => return Ok(()),
            SaveState::Failed(error) => return Err(*error),
            SaveState::Emptied => false,
            SaveState::Written(owners) => owners.contains(&Some(owner)) || owners.contains(&None),
        };
        let process = Process::of(thread);
        if process.is_none() {
            // An invisible process has only inherited the descriptor, unless it was still visible when it wrote.
            return match &open.state {
                SaveState::Written(owners) if owners.contains(&Some(owner)) => {
                    self.check_writer(handle, thread)
                }
                _ => Ok(()),
            };
        }
        if was_killed(thread) && (is_author || process == open.opener) {
            open.state = SaveState::Failed(Errno::ECANCELED);
            let number = open.inode;
            let path = self.node(&self.inodes.get(number)?.file);
            tracing::warn!(path, "file not saved: the writer was killed");
            return Ok(());
        }
        if is_author { self.save(handle) } else { Ok(()) }
    }

    /// Sends the changes of an open file to the servers, as one conditional write.
    pub(crate) fn save(&mut self, handle: FileHandle) -> Result<(), Errno> {
        let open = self.open_files.get(&handle).ok_or(Errno::EBADF)?;
        let inode = self.inodes.get(open.inode)?;
        let precondition = match (&open.state, &open.precondition) {
            (SaveState::Failed(error), _) => return Err(*error),
            (SaveState::Emptied | SaveState::Written(_), Some(precondition))
                if !inode.is_unlinked =>
            {
                precondition
            }
            _ => return Ok(()),
        };
        let (number, process) = (open.inode, open.opener);
        let (file, data) = (inode.file.clone(), open.data.clone());
        match self
            .remote
            .commit(&[Mutation::Save(&self.node(&file), &data, precondition)])
        {
            Ok(stat) => {
                let open = self.open_file(handle)?;
                open.precondition = Some(Precondition::Unchanged(stat));
                open.state = SaveState::Clean;
                let pinned = Some(Snapshot { data, stat });
                self.inodes.get_mut(number)?.content = Content::Stored { pinned };
                self.record_save(&file, stat, process);
                Ok(())
            }
            Err(error) => {
                self.log_failed_save(&file, error);
                self.open_file(handle)?.state = SaveState::Failed(error);
                Err(error)
            }
        }
    }

    pub(super) fn record_save(&mut self, file: &str, stat: Stat, process: Option<Process>) {
        let backup = self.inodes.find(&format!("{file}~"));
        if let Some(backup) = backup.and_then(|(number, _)| self.backups.get_mut(&number)) {
            backup.renamed = None;
        }
        self.last_denied.take_if(|(_, denied)| denied == file);
        if let Some(process) = process {
            self.reads.advance(process, file, stat);
        }
        if is_data_file(file) {
            self.directories
                .insert(directory_of(file).to_owned(), stat.czxid);
        }
    }

    /// Handles the last close of an open file. The kernel does not report the result.
    pub(crate) fn release(&mut self, handle: FileHandle) -> Result<(), Errno> {
        let saved = self.save(handle);
        let number = self.open_files.remove(&handle).ok_or(Errno::EBADF)?.inode;
        if self.open_files_of(number).next().is_none() {
            let inode = self.inodes.get_mut(number)?;
            if matches!(inode.content, Content::Stored { .. } | Content::Unsaved(_)) {
                inode.content = Content::Stored { pinned: None };
            }
        }
        saved
    }
}
