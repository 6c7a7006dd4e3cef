//! Writes the audit log file and rotates it by size and age. A batch of lines is written completely
//! or not at all, because a partial line would look like a whole one.

use std::fs::{File, Metadata, OpenOptions, remove_file, rename};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The rotation policy.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RotationPolicy {
    /// The maximum file size, or `None` for no limit.
    pub(super) bytes: Option<u64>,
    /// The maximum file age, or `None` for no limit.
    pub(super) age: Option<Duration>,
    /// The number of rotated files retained. `NAME.1` is the newest.
    pub(super) max_files: u32,
}

/// An open audit log file.
pub(super) struct AuditFile {
    path: PathBuf,
    rotation: RotationPolicy,
    file: File,
    /// The device and inode, used to detect that the file was moved.
    id: (u64, u64),
    started: SystemTime,
    /// Set once a failed rotation has been logged.
    is_overdue: bool,
}

impl AuditFile {
    /// Opens the file, creating it and its directory if necessary.
    pub(super) fn open(path: &Path, rotation: RotationPolicy) -> io::Result<AuditFile> {
        if let Some(dir) = path.parent() {
            zooid_store::FileSystem::create_dirs(&zooid_store::OsFileSystem, dir)?;
        }
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        let found = file.metadata()?;
        let begun = found.created().or_else(|_| found.modified());
        Ok(AuditFile {
            path: path.to_owned(),
            rotation,
            id: (found.dev(), found.ino()),
            started: begun.unwrap_or(SystemTime::now()),
            is_overdue: false,
            file,
        })
    }

    /// Writes whole lines.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        let length = self.follow()?;
        let written = self.file.write_all(lines);
        if let (Err(_), Some(length)) = (&written, length) {
            // Remove the partial write. Truncation works even on a full disk.
            self.file.set_len(length)?;
        }
        written
    }

    /// Rotates the file if it is too large or too old, and reopens it if a tool such as logrotate
    /// moved it. Returns its current length, since another program may have truncated it. Returns
    /// `None` for a terminal, pipe or other special file, which is never rotated.
    fn follow(&mut self) -> io::Result<Option<u64>> {
        let there = std::fs::metadata(&self.path);
        let is_it = |there: &Metadata| (there.dev(), there.ino()) == self.id;
        let Some(there) = there.ok().filter(is_it) else {
            return self.reopen();
        };
        let length = there.is_file().then_some(there.len());
        let Some(length) = length.filter(|length| *length > 0) else {
            return Ok(length);
        };
        let age = SystemTime::now().duration_since(self.started);
        let is_full = self.rotation.bytes.is_some_and(|limit| length >= limit);
        let is_old = (self.rotation.age).is_some_and(|limit| age.is_ok_and(|age| age >= limit));
        if !is_full && !is_old {
            return Ok(Some(length));
        }
        let Err(error) = self.rotate_files() else {
            return self.reopen();
        };
        if !std::mem::replace(&mut self.is_overdue, true) {
            let path = self.path.display();
            tracing::warn!(
                %path,
                %error,
                "the audit log cannot be rotated, because old files cannot be renamed or removed: it keeps \
                 growing until rotation succeeds"
            );
        }
        Ok(Some(length))
    }

    fn reopen(&mut self) -> io::Result<Option<u64>> {
        *self = AuditFile::open(&self.path, self.rotation)?;
        let found = self.file.metadata()?;
        Ok(found.is_file().then_some(found.len()))
    }

    /// Renames each file to the next number and removes those beyond the retention count.
    fn rotate_files(&self) -> io::Result<()> {
        let keep = self.rotation.max_files;
        if keep == 0 {
            return remove_file(&self.path);
        }
        let there = (1..).take_while(|number| self.numbered(*number).exists());
        for number in (1..=there.last().unwrap_or(0)).rev() {
            let old = self.numbered(number);
            match number >= keep {
                true => remove_file(old)?,
                false => rename(old, self.numbered(number + 1))?,
            }
        }
        rename(&self.path, self.numbered(1))
    }

    fn numbered(&self, number: u32) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{number}"));
        name.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{read_to_string, write};

    #[test]
    fn files_rotate_by_size_with_limited_retention() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("logs/audit.log");
        let turnover = RotationPolicy {
            bytes: Some(4),
            age: None,
            max_files: 2,
        };
        let mut file = AuditFile::open(&path, turnover).unwrap();
        let numbered = [1, 2, 3].map(|number| file.numbered(number));
        // These files are left over from a higher retention count.
        write(&numbered[0], "x").unwrap();
        write(&numbered[1], "x").unwrap();
        write(&numbered[2], "x").unwrap();
        for line in ["one\n", "two\n", "3\n", "4\n", "5\n"] {
            file.write(line.as_bytes()).unwrap();
        }
        assert_eq!(read_to_string(&path).unwrap(), "5\n");
        assert_eq!(read_to_string(&numbered[0]).unwrap(), "3\n4\n");
        assert_eq!(read_to_string(&numbered[1]).unwrap(), "two\n");
        assert!(!numbered[2].exists());
    }

    #[test]
    fn files_rotate_by_age() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let turnover = RotationPolicy {
            bytes: None,
            age: Some(Duration::from_secs(3600)),
            max_files: 1,
        };
        let mut file = AuditFile::open(&path, turnover).unwrap();
        file.write(b"old\n").unwrap();
        file.write(b"old too\n").unwrap();
        file.started -= Duration::from_secs(3600);
        file.write(b"new\n").unwrap();
        assert_eq!(read_to_string(&path).unwrap(), "new\n");
        assert_eq!(read_to_string(file.numbered(1)).unwrap(), "old\nold too\n");
    }

    #[test]
    fn a_file_grows_while_rotation_fails() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let turnover = RotationPolicy {
            bytes: Some(4),
            age: None,
            max_files: 1,
        };
        let mut file = AuditFile::open(&path, turnover).unwrap();
        let in_the_way = file.numbered(1);
        std::fs::create_dir(&in_the_way).unwrap();
        for line in ["one\n", "two\n", "3\n"] {
            file.write(line.as_bytes()).unwrap();
        }
        assert_eq!(read_to_string(&path).unwrap(), "one\ntwo\n3\n");
        std::fs::remove_dir(&in_the_way).unwrap();
        file.write(b"4\n").unwrap();
        assert_eq!(read_to_string(&path).unwrap(), "4\n");
        assert_eq!(read_to_string(&in_the_way).unwrap(), "one\ntwo\n3\n");
    }

    #[test]
    fn a_truncated_file_rotates_by_its_actual_size() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let turnover = RotationPolicy {
            bytes: Some(4),
            age: None,
            max_files: 1,
        };
        let mut file = AuditFile::open(&path, turnover).unwrap();
        file.write(b"one\n").unwrap();
        // As `copytruncate` of logrotate does.
        write(&path, "").unwrap();
        file.write(b"2\n").unwrap();
        file.write(b"3\n").unwrap();
        assert_eq!(read_to_string(&path).unwrap(), "2\n3\n");
        assert!(!file.numbered(1).exists());
    }

    #[test]
    fn a_file_that_was_moved_is_left() {
        let dir = tempfile::tempdir().unwrap();
        let (path, moved) = (dir.path().join("audit.log"), dir.path().join("moved"));
        let mut file = AuditFile::open(&path, RotationPolicy::default()).unwrap();
        file.write(b"one\n").unwrap();
        rename(&path, &moved).unwrap();
        file.write(b"two\n").unwrap();
        assert_eq!(read_to_string(&path).unwrap(), "two\n");
        assert_eq!(read_to_string(&moved).unwrap(), "one\n");
    }
}
