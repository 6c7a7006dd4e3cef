//! Saves the closed files when the mount ends, and names the files that are lost.

use fuser::{Errno, FileHandle};

use super::state::{FileSystem, SaveState};
use crate::linux::inodes::Content;
use crate::linux::process::Process;

/// The state of the FUSE connection when the mount ends.
#[derive(Clone, Copy)]
pub(crate) enum Ending {
    /// It ended after our lazy unmount, so all files are closed.
    Drained,
    /// It failed, or another program ended it. `umount -f` does so while files are open.
    External,
    /// It is still in use.
    Busy,
}

impl FileSystem {
    /// Ends the mount, and returns the local paths of the files whose contents are lost.
    pub(crate) fn shut_down(&mut self, ending: Ending) -> Vec<String> {
        let handles: Vec<FileHandle> = self.open_files.keys().copied().collect();
        let mut unsaved: Vec<String> = handles
            .into_iter()
            .filter_map(|handle| self.end_open_file(handle, ending))
            .collect();
        self.store_backups(true);
        // Other temporary files may hold secrets, and no ACL is known to be right for them.
        for (_, inode) in self.inodes.with_prefix("/") {
            if matches!(&inode.content, Content::Local { data, .. } if !data.is_empty()) {
                unsaved.push(self.local_path(&inode.file));
            }
        }
        unsaved
    }

    /// Returns the local path of the file if its changes are lost.
    ///
    /// `close` does not wait for the release request, and the kernel drops the queued requests when
    /// the connection ends. A file that is known to be closed is therefore released here.
    fn end_open_file(&mut self, handle: FileHandle, ending: Ending) -> Option<String> {
        let open = self.open_files.get(&handle)?;
        let inode = self.inodes.get(open.inode).ok()?;
        let path = self.local_path(&inode.file);
        let has_changes =
            matches!(open.state, SaveState::Emptied | SaveState::Written(_)) && !inode.is_unlinked;
        let is_closed = match ending {
            // The writer's `close` would have saved what it wrote, so it was interrupted.
            _ if matches!(open.state, SaveState::Written(_)) => false,
            Ending::Drained => true,
            Ending::External => open.opener.is_some_and(Process::has_exited),
            Ending::Busy => false,
        };
        let is_saved = if is_closed {
            self.release(handle).is_ok()
        } else {
            // The process is about to exit, so a later save could not report its result.
            self.open_files.get_mut(&handle)?.state = SaveState::Failed(Errno::ENOTCONN);
            false
        };
        (has_changes && !is_saved).then_some(path)
    }
}
