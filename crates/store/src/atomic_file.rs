//! Replaces a file atomically: readers see the old content or all of the new, never a part.

use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// A temporary file that [`commit`](AtomicFile::commit) renames over its target. Dropping it
/// removes it.
///
/// An existing target keeps its owner, mode and POSIX ACL, because its reader may be another user. If the
/// target is a symbolic link, the file that it points to is replaced.
#[derive(Debug)]
pub struct AtomicFile {
    temp_path: PathBuf,
    target: PathBuf,
    writer: Option<File>,
    committed: bool,
    /// Marks the temporary file as in use. It is read-only, so that a finished file can be
    /// executed.
    _lock: Option<File>,
}

impl AtomicFile {
    /// Starts a new version of `target`. `mode` applies if the target does not exist yet.
    ///
    /// # Errors
    /// The temporary file cannot be created, or cannot get the target's owner.
    pub fn create(target: &Path, mode: u32) -> io::Result<AtomicFile> {
        match fs::metadata(target) {
            Ok(old) => AtomicFile::create_like(target, Some(&old), mode),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                AtomicFile::create_like(target, None, mode)
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`create`](AtomicFile::create), with the owner and mode of `like`. Without it, `mode`
    /// applies even if the target exists, as a private key requires.
    ///
    /// # Errors
    /// As [`create`](AtomicFile::create).
    pub fn create_like(
        target: &Path,
        like: Option<&Metadata>,
        mode: u32,
    ) -> io::Result<AtomicFile> {
        let target = fs::canonicalize(target).unwrap_or_else(|_| target.to_owned());
        // A rename is atomic only within one file system, so the file is created beside its target.
        let mut temp_path = target.as_os_str().to_owned();
        temp_path.push(format!(".{}", std::process::id()));
        let temp_path = PathBuf::from(temp_path);
        // Keep the file private until it has the owner and mode that it inherits.
        let mode = if like.is_some() { 0o600 } else { mode };
        let writer = match create_new(&temp_path, mode) {
            // In a container, a process often has the ID of its killed predecessor.
            Err(error) if error.kind() == ErrorKind::AlreadyExists && is_abandoned(&temp_path) => {
                fs::remove_file(&temp_path)?;
                create_new(&temp_path, mode)?
            }
            created => created?,
        };
        let lock = File::open(&temp_path).ok();
        // The guard exists before the next fallible step, so that an error removes the file.
        let mut file = AtomicFile {
            _lock: lock.filter(|lock| lock.try_lock().is_ok()),
            temp_path,
            target,
            writer: None,
            committed: false,
        };
        if let Some(like) = like {
            let new = writer.metadata()?;
            if (new.uid(), new.gid()) != (like.uid(), like.gid()) {
                fchown(&writer, Some(like.uid()), Some(like.gid()))?;
            }
            #[cfg(target_os = "linux")]
            copy_acl(&file.target, &writer)?;
            // Set the mode last: changing the owner can clear the setuid and setgid bits.
            writer.set_permissions(like.permissions())?;
        }
        file.writer = Some(writer);
        Ok(file)
    }

    /// Replaces `target` with `content` in one call.
    ///
    /// # Errors
    /// Any I/O error. The target is then unchanged.
    pub fn replace(target: &Path, content: &[u8], mode: u32) -> io::Result<()> {
        let mut file = AtomicFile::create(target, mode)?;
        file.write_all(content)?;
        file.commit()
    }

    /// Syncs and closes the temporary file and returns its path, so that the caller can validate
    /// it.
    ///
    /// # Errors
    /// The sync fails. The file can then not be committed.
    pub fn finish(&mut self) -> io::Result<&Path> {
        if let Some(writer) = self.writer.take() {
            // A second sync could report success for pages that were dropped. Removing the file
            // makes a later commit fail at the rename.
            writer.sync_all().inspect_err(|_| self.discard())?;
        }
        Ok(&self.temp_path)
    }

    /// Syncs the content and renames it over the target.
    ///
    /// # Errors
    /// The sync or the rename fails. The target is then unchanged.
    pub fn commit(mut self) -> io::Result<()> {
        // Sync before the rename, or a crash could leave the target empty or incomplete.
        self.finish()?;
        fs::rename(&self.temp_path, &self.target)?;
        self.committed = true;
        // Best effort: some file systems cannot sync a directory.
        let parent = self
            .target
            .parent()
            .filter(|dir| !dir.as_os_str().is_empty());
        if let Ok(directory) = File::open(parent.unwrap_or(Path::new("."))) {
            let _ = directory.sync_all();
        }
        Ok(())
    }

    fn discard(&self) {
        let _ = fs::remove_file(&self.temp_path);
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let writer = self.writer.as_mut();
        writer
            .ok_or_else(|| io::Error::other("the file has already been committed"))?
            .write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        if !self.committed {
            self.discard();
        }
    }
}

/// Gives `new` the POSIX ACL of `old`, or none. Otherwise the mask in the mode would become the group's permission, or
/// admit the users of the directory's default ACL.
#[cfg(target_os = "linux")]
fn copy_acl(old: &Path, new: &File) -> io::Result<()> {
    use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, getxattr};
    use rustix::io::Errno;
    const NAME: &str = "system.posix_acl_access";
    // No attribute is larger.
    let mut acl = vec![0; 64 << 10];
    match getxattr(old, NAME, &mut acl[..]) {
        Ok(length) => Ok(fsetxattr(new, NAME, &acl[..length], XattrFlags::empty())?),
        Err(Errno::NODATA) => match fremovexattr(new, NAME) {
            Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
            removed => Ok(removed?),
        },
        Err(Errno::NOTSUP | Errno::NOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn create_new(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(mode).open(path)
}

/// Whether a killed process left the file. Another container that shares the directory may still be
/// writing it.
fn is_abandoned(path: &Path) -> bool {
    let locked = File::open(path).map(|file| file.try_lock());
    !matches!(locked, Ok(Err(TryLockError::WouldBlock)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn an_abandoned_temporary_file_is_replaced_and_one_in_use_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("a.conf");
        let abandoned = dir.path().join(format!("a.conf.{}", std::process::id()));
        fs::write(&abandoned, "half of a longer te").unwrap();
        let mut file = AtomicFile::create(&target, 0o600).unwrap();
        file.write_all(b"new").unwrap();
        let error = AtomicFile::create(&target, 0o600).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        file.commit().unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"new");
        assert!(!abandoned.exists());
    }

    #[test]
    fn the_target_keeps_its_mode_and_changes_only_on_commit() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("a.conf");
        fs::write(&target, "old").unwrap();
        fs::set_permissions(&target, fs::Permissions::from_mode(0o640)).unwrap();
        AtomicFile::create(&target, 0o600)
            .unwrap()
            .write_all(b"dropped")
            .unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"old");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        AtomicFile::replace(&target, b"new", 0o600).unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"new");
        assert_eq!(target.metadata().unwrap().mode() & 0o777, 0o640);
    }
}
