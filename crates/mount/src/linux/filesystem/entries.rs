//! Creates, deletes and renames files and directories.

use std::ffi::OsStr;

use fuser::{Errno, FileHandle, INodeNo, RenameFlags};
use zooid_client::{Acl, Stat};
use zooid_subtree::path::{absolute, relative};

use super::metadata::Attributes;
use super::state::{Entry, FileSystem, SaveState};
use crate::linux::inodes::{Bytes, Content, Precondition, Snapshot};
use crate::linux::names::{
    directory_of, is_data_file, is_temporary, is_vim_probe, original_of, subject_of,
};
use crate::linux::process::Process;
use crate::linux::remote::Mutation;

impl FileSystem {
    /// Creates and opens a file. Its node is created by the first save.
    pub(crate) fn create(
        &mut self,
        parent: INodeNo,
        name: &OsStr,
        flags: i32,
        mode: u32,
        process: Process,
    ) -> Result<(Attributes, FileHandle), Errno> {
        let file = self.child(parent, name)?;
        let backup = self.new_backup(&file, process);
        // No save can follow the backup of a read-only node, so its errors are reported at once.
        let backup = backup
            .filter(|_| original_of(&file).is_some_and(|original| self.is_writable(original)));
        let content = if backup.is_some() || is_temporary(&file, flags, mode) {
            Content::local(Bytes::default())
        } else {
            let precondition = self.precondition_for_new(&file, None, process)?;
            self.remote
                .check_permission(&self.node(&file), &precondition)?;
            Content::Unsaved(precondition)
        };
        let number = self.inodes.insert(&file, content);
        self.backups.extend(backup.map(|backup| (number, backup)));
        // Even a read-only open creates the file, which takes a save.
        let handle = self.open(number, libc::O_RDWR, Some(process))?;
        if !is_vim_probe(&file, flags) {
            self.resize(handle, 0)?;
        }
        Ok((self.attributes(number, Some(handle))?, handle))
    }

    /// Returns the precondition for saving a file that is absent, and is being moved from `source`.
    fn precondition_for_new(
        &self,
        file: &str,
        source: Option<&str>,
        process: Process,
    ) -> Result<Precondition, Errno> {
        let directory = self.node(directory_of(file));
        if is_data_file(file) {
            return match self.remote.stat(&directory)?.ok_or(Errno::ENOENT)? {
                stat if stat.data_length == 0 => Ok(Precondition::Unchanged(stat)),
                _ => Err(Errno::EEXIST),
            };
        }
        // A moved node keeps its own ACL, unless it replaces a file that was backed up, as in `mv -b`.
        let keeps_acl = || -> Result<bool, Errno> {
            let is_node = source.is_some_and(|source| self.inodes.local_data(source).is_none());
            let backup = format!("{file}~");
            // The kernel may forget the inode of a stored backup at any time.
            Ok(is_node
                && self.inodes.find(&backup).is_none()
                && self.remote.stat(&self.node(&backup))?.is_none())
        };
        Ok(Precondition::Absent(match &self.last_removed {
            // `install` and `sed -i.bak` remove a file to replace it. That must not widen its ACL.
            Some((remover, removed, acl))
                if *remover == process && removed == file && !keeps_acl()? =>
            {
                acl.clone().ok_or(Errno::EACCES)?
            }
            _ => self.inherited_acl(file, source)?,
        }))
    }

    /// Returns the ACL of the node whose contents a new file holds, or else that of its parent.
    fn inherited_acl(&self, file: &str, source: Option<&str>) -> Result<Vec<Acl<'static>>, Errno> {
        if let Some((number, inode)) = source.and_then(|source| self.inodes.find(source)) {
            if let Some(backup) = self.backups.get(&number) {
                return backup.acl.clone();
            }
            if !inode.content.is_in_memory() {
                return self.remote.acl_to_copy(&self.node(&inode.file));
            }
        }
        match subject_of(file).map(|subject| self.remote.acl_to_copy(&self.node(&subject))) {
            None | Some(Err(Errno::ENOENT)) => {
                self.remote.acl_to_copy(&self.node(directory_of(file)))
            }
            Some(acl) => acl,
        }
    }

    pub(crate) fn make_directory(
        &mut self,
        parent: INodeNo,
        name: &OsStr,
    ) -> Result<Attributes, Errno> {
        let file = self.child(parent, name)?;
        if is_data_file(&file) {
            return Err(Errno::EINVAL);
        }
        let acl = self.remote.acl_to_copy(&self.node(directory_of(&file)))?;
        let stat = self.remote.create_directory(&self.node(&file), &acl)?;
        self.directories.insert(file.clone(), stat.czxid);
        let number = self.inodes.insert(&file, Content::Directory);
        self.describe(number, Some(stat), None)
    }

    pub(crate) fn remove_directory(&mut self, parent: INodeNo, name: &OsStr) -> Result<(), Errno> {
        let file = self.child(parent, name)?;
        let node = self.node(&file);
        let stat = self.remote.stat(&node)?.ok_or(Errno::ENOENT)?;
        if stat.data_length > 0 || self.inodes.in_memory_files(&file).next().is_some() {
            return Err(Errno::ENOTEMPTY);
        }
        self.keep_parent_directory(&file)?;
        self.remote.commit(&[Mutation::Delete(&node, &stat)])?;
        self.directories.remove(&file);
        self.inodes.unlink(&file);
        Ok(())
    }

    /// Keeps the parent a directory after its last child is removed, as `rm -r` expects.
    fn keep_parent_directory(&mut self, file: &str) -> Result<(), Errno> {
        let directory = directory_of(file);
        if let Some(Entry::Directory(stat)) = self.entry(directory)? {
            self.directories.insert(directory.to_owned(), stat.czxid);
        }
        Ok(())
    }

    pub(crate) fn unlink(
        &mut self,
        parent: INodeNo,
        name: &OsStr,
        process: Process,
    ) -> Result<(), Errno> {
        let file = self.child(parent, name)?;
        let known = self.inodes.find(&file);
        if !known.is_some_and(|(_, inode)| inode.content.is_in_memory()) {
            // After a failed save, Vim deletes what it takes for its own incomplete file.
            if self.renamed_data(&file, process).is_some() {
                return Err(Errno::ENOENT);
            }
            // `cp -f` and Vim's `:w!` delete a file that they cannot write, and Vim also one that it
            // cannot rename to its backup name.
            if self
                .last_denied
                .as_ref()
                .is_some_and(|denied| denied.0 == process && denied.1 == file)
            {
                return Err(Errno::EACCES);
            }
            let stat = self.remote.stat(&self.node(&file))?.ok_or(Errno::ENOENT)?;
            self.remove(&file, stat, None, process)?;
        }
        self.inodes.unlink(&file);
        Ok(())
    }

    /// Removes a file from the servers, in one transaction with `save`, whose `Stat` is returned.
    fn remove(
        &mut self,
        file: &str,
        stat: Stat,
        save: Option<Mutation<'_>>,
        process: Process,
    ) -> Result<Stat, Errno> {
        self.keep_parent_directory(file)?;
        let (node, unchanged) = (self.node(file), Precondition::Unchanged(stat));
        let acl = self.remote.acl_to_copy(&node).ok();
        let removal = match is_data_file(file) {
            true => Mutation::Save(&node, b"", &unchanged),
            false => Mutation::Delete(&node, &stat),
        };
        let mutations: Vec<_> = save.into_iter().chain([removal]).collect();
        let result = self.remote.commit(&mutations)?;
        self.last_removed = Some((process, file.to_owned(), acl));
        Ok(result)
    }

    /// Renames a file or a directory, and returns its inode.
    pub(crate) fn rename(
        &mut self,
        from: (INodeNo, &OsStr),
        to: (INodeNo, &OsStr),
        flags: RenameFlags,
        process: Process,
    ) -> Result<INodeNo, Errno> {
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return Err(Errno::EINVAL);
        }
        let (from, to) = (self.child(from.0, from.1)?, self.child(to.0, to.1)?);
        let (number, inode) = self.inodes.find(&from).ok_or(Errno::ENOENT)?;
        if matches!(inode.content, Content::Directory) {
            return self.rename_directory(&from, &to).map(|()| number);
        }
        // A program may rename a file before it closes it.
        for handle in self.handles_of(number) {
            self.save(handle)?;
        }
        let replaced = match self.entry(&to)? {
            None => None,
            Some(_) if !flags.is_empty() => return Err(Errno::EEXIST),
            Some(Entry::File(stat)) => Some(stat),
            Some(Entry::Directory(_)) => return Err(Errno::EISDIR),
            Some(Entry::Unreadable) => return Err(Errno::EACCES),
        };
        let local = self.inodes.local_data(&from);
        let is_backup = local.is_none() && original_of(&to) == Some(&from);
        let content = match is_backup.then(|| self.new_backup(&to, process)).flatten() {
            Some(backup) => {
                let copy = self.copy_to_backup(number, &from, backup).and_then(|copy| {
                    let removed = replaced.map(|stat| self.remove(&to, stat, None, process));
                    removed.transpose().map(|_| copy)
                });
                if copy.is_err() {
                    self.backups.remove(&number);
                }
                self.last_denied = copy.is_err().then(|| (process, from.clone()));
                copy?
            }
            None => {
                let saved = self.save_as(&from, &to, local, replaced, process);
                let snapshot = saved.inspect_err(|error| self.log_failed_save(&to, *error))?;
                self.backups.remove(&number);
                self.record_save(&to, snapshot.stat, Some(process));
                self.reopen(number, snapshot)
            }
        };
        self.inodes.get_mut(number)?.content = content;
        self.inodes.rename(&from, &to);
        Ok(number)
    }

    fn handles_of(&self, inode: INodeNo) -> Vec<FileHandle> {
        let handles = self
            .open_files
            .iter()
            .filter(|(_, open)| open.inode == inode);
        handles.map(|(handle, _)| *handle).collect()
    }

    /// Stores the contents of `from` at `to`. A node that is replaced keeps its identity and ACL.
    fn save_as(
        &mut self,
        from: &str,
        to: &str,
        local: Option<Bytes>,
        replaced: Option<Stat>,
        process: Process,
    ) -> Result<Snapshot, Errno> {
        if replaced.is_some()
            && local
                .as_ref()
                .is_some_and(|data| self.is_restore(to, data, process))
        {
            return self.remote.get(&self.node(to));
        }
        let (data, source) = match local {
            Some(data) => (data, None),
            None => {
                let Snapshot { data, stat } = self.remote.get(&self.node(from))?;
                (data, Some(stat))
            }
        };
        self.check_size(to, data.len() as u64)?;
        // Only its session can recreate an ephemeral node.
        if source.is_some_and(|stat| stat.ephemeral_owner != 0) {
            return Err(Errno::EPERM);
        }
        let precondition = match replaced {
            // The new contents derive from the version that the process read, if it read one.
            Some(current) => {
                Precondition::Unchanged(self.reads.get(process, to).unwrap_or(current))
            }
            None => self.precondition_for_new(to, Some(from), process)?,
        };
        let node = self.node(to);
        let save = Mutation::Save(&node, &data, &precondition);
        let stat = match source {
            Some(stat) => self.remove(from, stat, Some(save), process)?,
            None => self.remote.commit(&[save])?,
        };
        Ok(Snapshot { data, stat })
    }

    /// Points the handles of a renamed file at its new node.
    fn reopen(&mut self, inode: INodeNo, snapshot: Snapshot) -> Content {
        let mut pinned = None;
        for open in self
            .open_files
            .values_mut()
            .filter(|open| open.inode == inode)
        {
            open.data = snapshot.data.clone();
            open.precondition = open
                .is_writer
                .then_some(Precondition::Unchanged(snapshot.stat));
            open.state = SaveState::Clean;
            pinned = Some(snapshot.clone());
        }
        Content::Stored { pinned }
    }

    fn rename_directory(&mut self, from: &str, to: &str) -> Result<(), Errno> {
        if is_data_file(to) {
            return Err(Errno::EINVAL);
        }
        if self.entry(to)?.is_some() {
            return Err(Errno::EEXIST);
        }
        // The moved nodes are new, so the saves of open files would conflict.
        let is_below = |file: &str| relative(file, from).is_some();
        let writers = self
            .open_files
            .values()
            .filter(|open| open.precondition.is_some());
        if writers
            .filter_map(|open| self.inodes.get(open.inode).ok())
            .any(|inode| is_below(&inode.file))
        {
            return Err(Errno::EBUSY);
        }
        self.keep_parent_directory(from)?;
        self.remote.move_tree(&self.node(from), &self.node(to))?;
        self.inodes.rename(from, to);
        let kept = self.directories.extract_if(|file, _| is_below(file));
        let moved = kept.filter_map(|(file, _)| Some(absolute(to, relative(&file, from)?)));
        for file in moved.chain([to.to_owned()]).collect::<Vec<_>>() {
            if let Ok(Some(stat)) = self.remote.stat(&self.node(&file)) {
                self.directories.insert(file, stat.czxid);
            }
        }
        Ok(())
    }
}
