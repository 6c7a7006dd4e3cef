//! Keeps an editor's backup in memory while the editor runs, so that its save is a single write.
//!
//! An editor is a process that has read the file. For any other process, `NAME~` is an ordinary file.

use std::sync::Arc;

use fuser::{Errno, INodeNo};

use super::state::{Backup, FileSystem, OpenFile};
use crate::linux::inodes::{Bytes, Content, Precondition};
use crate::linux::names::original_of;
use crate::linux::process::Process;
use crate::linux::remote::Mutation;

impl FileSystem {
    /// Returns the record for a new file, if it is the backup of a node that the process has read.
    pub(super) fn new_backup(&self, file: &str, editor: Process) -> Option<Backup> {
        let original = original_of(file)?;
        self.reads.get(editor, original)?;
        Some(Backup {
            editor,
            acl: self.remote.acl_to_copy(&self.node(original)),
            renamed: None,
            has_failed: false,
        })
        .filter(|backup| !matches!(backup.acl, Err(Errno::ENOENT)))
    }

    pub(super) fn is_writable(&self, file: &str) -> bool {
        let node = self.node(file);
        let stat = self.remote.stat(&node).ok().flatten();
        stat.is_some_and(|stat| {
            self.remote
                .check_permission(&node, &Precondition::Unchanged(stat))
                .is_ok()
        })
    }

    /// Handles an editor's rename of a file to its backup name as a copy, and returns the copy.
    ///
    /// The node stays, so the editor's new file is one write to it, checked against this version.
    pub(super) fn copy_to_backup(
        &mut self,
        number: INodeNo,
        file: &str,
        mut backup: Backup,
    ) -> Result<Content, Errno> {
        let node = self.node(file);
        let snapshot = self.remote.get(&node)?;
        self.remote
            .check_permission(&node, &Precondition::Unchanged(snapshot.stat))?;
        self.reads.insert(backup.editor, file, snapshot.stat);
        backup.renamed = Some(snapshot.data.clone());
        self.backups.insert(number, backup);
        Ok(Content::local(snapshot.data))
    }

    /// Returns the contents of a file that the process has renamed to its backup and not saved since.
    pub(super) fn renamed_data(&self, file: &str, process: Process) -> Option<&Bytes> {
        let backup = self
            .backups
            .get(&self.inodes.find(&format!("{file}~"))?.0)?;
        backup.renamed.as_ref().filter(|_| backup.editor == process)
    }

    /// Returns `true` if the rename restores an unmodified backup, which needs no write.
    pub(super) fn is_restore(&self, to: &str, data: &Bytes, process: Process) -> bool {
        self.renamed_data(to, process)
            .is_some_and(|original| Arc::ptr_eq(original, data))
    }

    /// Stores the closed backups whose editors have exited, or all without a writer if the mount ends.
    pub(crate) fn store_backups(&mut self, is_final: bool) {
        for number in self.backups.keys().copied().collect::<Vec<_>>() {
            let inode = self.inodes.get(number).ok();
            let file = inode.map(|inode| inode.file.clone());
            let Some(file) = file.filter(|file| {
                self.inodes
                    .find(file)
                    .is_some_and(|found| found.0 == number)
            }) else {
                self.backups.remove(&number);
                continue;
            };
            let backup = &self.backups[&number];
            let is_due = is_final || !backup.has_failed && backup.editor.has_exited();
            // Readers use the copy in memory, so only the end of the mount may replace it.
            let must_wait = |open: &OpenFile| open.is_writer || !is_final;
            if !is_due || self.open_files_of(number).any(must_wait) {
                continue;
            }
            // After a failure, the file stays in memory and is reported when the mount ends.
            if let Err(error) = self.store_backup(number, &file) {
                self.log_failed_save(&file, error);
                if let Some(backup) = self.backups.get_mut(&number) {
                    backup.has_failed = true;
                }
            }
        }
    }

    fn store_backup(&mut self, number: INodeNo, file: &str) -> Result<(), Errno> {
        let data = self.inodes.local_data(file).ok_or(Errno::ENOENT)?;
        self.check_size(file, data.len() as u64)?;
        let backup = &self.backups[&number];
        let precondition = Precondition::Absent(backup.acl.clone()?);
        self.remote
            .commit(&[Mutation::Save(&self.node(file), &data, &precondition)])?;
        if let Some(original) = original_of(file).filter(|_| backup.renamed.is_some()) {
            tracing::warn!(
                path = self.node(original),
                "node kept: a program renamed it to its backup name and saved no replacement"
            );
        }
        self.backups.remove(&number);
        self.inodes.get_mut(number)?.content = Content::Stored { pinned: None };
        self.inodes.forget(number, 0);
        Ok(())
    }
}
