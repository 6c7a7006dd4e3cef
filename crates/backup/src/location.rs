//! Abstracts over storage locations. Objects are read and written as streams, and appear
//! atomically. All calls block.
//!
//! Directories do not use `object_store`, because it renames a file into place without syncing it.
//!
//! A *range* ([`NameRange`]) selects the entries of one directory that start with `prefix` and sort after `after`, with everything
//! below them. Both are relative to that directory, whereas an object's name is relative to the location.

use crate::bucket_url::{NameRange, ObjectEntry, Visitor};
use crate::error::{BackupError, IoAction};
use crate::name_sorter::{NameSorter, SortedNames};
use crate::store::{self, BucketStore};
use percent_encoding::percent_decode_str;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Name prefix of temporary files, which readers ignore.
const TEMP_PREFIX: &str = ".zooid-unfinished.";

/// A temporary file that is unmodified for this long was left by a killed process.
const MAX_TEMP_FILE_AGE: Duration = Duration::from_secs(24 * 3600);

/// A member's log may share the disk, and its next sync waits for whatever a sync here flushes.
const SYNC_INTERVAL_BYTES: usize = 2 << 20;

/// Upper bound in bytes on the size of a metadata object.
const MAX_METADATA_LEN: u64 = 64 << 10;

/// A storage location.
#[derive(Debug)]
pub(crate) enum Location {
    /// A local or mounted directory.
    Directory(PathBuf),
    /// A bucket, or a prefix within one.
    Store(Arc<BucketStore>),
}

impl Location {
    /// Opens a bucket URL, a `file://` URL or the path of a directory, without accessing it.
    pub(crate) fn open(place: &str) -> Result<Location, BackupError> {
        if let Some(store) = BucketStore::open(place) {
            return Ok(Location::Store(Arc::new(store?)));
        }
        let dir = match place.strip_prefix("file://") {
            Some(url) => percent_decode_str(url).decode_utf8_lossy().into_owned(),
            None => place.to_owned(),
        };
        // A URL with an unknown scheme must not become a local directory.
        if dir.trim().is_empty() || dir.contains("://") {
            return Err(BackupError::Usage(format!(
                "invalid backup location {place:?}: expected a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX \
                 or az://CONTAINER/PREFIX"
            )));
        }
        Ok(Location::Directory(PathBuf::from(dir)))
    }

    /// Returns an object's full path or URL, for error messages.
    pub(crate) fn display_name(&self, name: &str) -> String {
        match self {
            Location::Directory(dir) => dir.join(name).display().to_string(),
            Location::Store(store) => store.display_name(name),
        }
    }

    /// Returns the error for a failed operation on an object, with its full path or URL.
    pub(crate) fn failed(&self, action: IoAction, name: &str, error: io::Error) -> BackupError {
        BackupError::io(action, &self.display_name(name), error)
    }

    pub(crate) fn warning(&self) -> Option<String> {
        match self {
            Location::Directory(_) => None,
            Location::Store(store) => store.warning(),
        }
    }

    /// Passes the objects of a range to `visit`, in the order of their names. A missing directory is empty.
    pub(crate) fn visit(
        &self,
        range: NameRange<'_>,
        visit: Visitor<'_, ObjectEntry>,
    ) -> Result<(), BackupError> {
        let listed = match self {
            Location::Directory(root) => visit_files(root, range, visit).map(drop),
            Location::Store(store) => store.visit(range, visit),
        };
        listed.map_err(|error| self.failed(IoAction::List, range.directory, error))
    }

    /// Returns the name of the first object under a directory that sorts after `after`.
    pub(crate) fn first(
        &self,
        directory: &str,
        after: Option<&str>,
    ) -> Result<Option<String>, BackupError> {
        let mut first = None;
        self.visit(NameRange::first(directory, after), &mut |object| {
            first = Some(object.name);
            ControlFlow::Break(())
        })?;
        Ok(first)
    }

    /// Whether a listing returns the object `name`.
    pub(crate) fn is_listed(&self, name: &str) -> Result<bool, BackupError> {
        let (directory, prefix) = name.rsplit_once('/').unwrap_or(("", name));
        let range = NameRange {
            prefix,
            ..NameRange::first(directory, None)
        };
        let mut is_listed = false;
        self.visit(range, &mut |object| {
            is_listed |= object.name.trim_prefix('/') == name;
            ControlFlow::Continue(())
        })?;
        Ok(is_listed)
    }

    /// Returns the entries of a directory that sort after `after`, without listing what is below them.
    pub(crate) fn entries(
        &self,
        directory: &str,
        after: Option<&str>,
    ) -> Result<Vec<String>, BackupError> {
        if let Location::Directory(root) = self {
            let range = NameRange {
                after,
                ..NameRange::all(directory)
            };
            let names = sorted_names(root, range).and_then(Iterator::collect);
            return names.map_err(|error| self.failed(IoAction::List, directory, error));
        }
        // A bucket has only keys. A listing with the delimiter `/` would group them, but cannot get past a key that `object_store`
        // rejects, such as `a//b`. So each request fetches one key, and the next starts after the entry to which that key belongs.
        let mut entries = Vec::new();
        let mut after = after.map(str::to_owned);
        while let Some(name) = self.first(directory, after.as_deref())? {
            // Strip the directory and its slash.
            let below = &name[directory.len() + 1..];
            let (entry, next) = match below.split_once('/') {
                // `0` is the character after `/`, so this offset sorts after everything in the subdirectory.
                Some((subdirectory, _)) => (subdirectory, format!("{subdirectory}0")),
                // `!` sorts before `/`, so this offset skips the object, but not a subdirectory of the same name.
                None => (below, format!("{below}!")),
            };
            entries.push(entry.to_owned());
            after = Some(next);
        }
        Ok(entries)
    }

    /// Reads a metadata object, such as a checkpoint. Returns `None` if it does not exist. To bound the memory, an oversized object
    /// is truncated to [`MAX_METADATA_LEN`]: the caller validates the contents.
    pub(crate) fn read_small(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        let mut text = Vec::new();
        let object = self.read(name);
        match object.and_then(|object| object.take(MAX_METADATA_LEN).read_to_end(&mut text)) {
            Ok(_) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failed(IoAction::Read, name, error)),
        }
    }

    /// Stores a metadata object, such as a checkpoint.
    pub(crate) fn put_small(&self, name: &str, text: &str) -> Result<(), BackupError> {
        let put = self.upload(name, |mut upload| {
            upload.write_all(text.as_bytes())?;
            upload.finish()
        });
        put.map_err(|error| self.failed(IoAction::Write, name, error))
    }

    pub(crate) fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(match self {
            Location::Directory(dir) => Box::new(File::open(dir.join(name))?),
            Location::Store(store) => Box::new(store.read(name)?),
        })
    }

    /// Runs `send` on a new upload, and again if the bucket turns out to require checksums. If the
    /// upload is dropped before [`Upload::finish`], no object becomes visible.
    pub(crate) fn upload<T>(
        &self,
        name: &str,
        mut send: impl FnMut(Upload) -> io::Result<T>,
    ) -> io::Result<T> {
        match (send(self.begin_upload(name)?), self) {
            (Err(error), Location::Store(store)) if store.enable_checksums(&error) => {
                send(self.begin_upload(name)?)
            }
            (result, _) => result,
        }
    }

    fn begin_upload(&self, name: &str) -> io::Result<Upload> {
        match self {
            Location::Directory(dir) => Ok(Upload::File(StagedFile::new(dir, name)?)),
            Location::Store(store) => Ok(Upload::Store(store.write(name))),
        }
    }

    /// Removes objects, ignoring those that no longer exist.
    pub(crate) fn remove(&self, names: &[String]) -> io::Result<()> {
        let dir = match self {
            Location::Directory(dir) => dir,
            Location::Store(store) => return store.remove(names),
        };
        for name in names {
            match fs::remove_file(dir.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                done => done?,
            }
        }
        Ok(())
    }

    /// Removes a small directory with its objects, and its parent if that is then empty.
    pub(crate) fn remove_directory(&self, directory: &str) -> Result<(), BackupError> {
        let mut names = Vec::new();
        self.visit(NameRange::all(directory), &mut |object| {
            names.push(object.name);
            ControlFlow::Continue(())
        })?;
        (self.remove(&names)).map_err(|error| self.failed(IoAction::Remove, directory, error))?;
        if let Location::Directory(root) = self {
            // Unlike a prefix in a bucket, an emptied directory remains. Checkpoints are stored in two levels of directories, so the
            // parent is tried too. The error is ignored, because it usually means that the parent has other entries.
            let path = root.join(directory);
            let mut directory_and_parent = path.ancestors().take(2);
            let _ = directory_and_parent.try_for_each(fs::remove_dir);
        }
        Ok(())
    }
}

/// An upload in progress.
#[derive(Debug)]
pub(crate) enum Upload {
    File(StagedFile),
    Store(store::ObjectUpload),
}

impl Upload {
    /// Makes the object visible and durable.
    pub(crate) fn finish(self) -> io::Result<()> {
        match self {
            Upload::File(temp_path) => temp_path.finish(),
            Upload::Store(upload) => upload.finish(),
        }
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Upload::File(staged) => staged.write(bytes),
            Upload::Store(upload) => upload.write(bytes),
        }
    }

    /// Does nothing: only [`Upload::finish`] makes the bytes visible and durable.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A temporary file that is renamed into place once it is complete. Unlike `zooid_store::AtomicFile`,
/// it has a name that listings skip and that is unique across the hosts that share the directory.
#[derive(Debug)]
pub(crate) struct StagedFile {
    file: File,
    unsynced_bytes: usize,
    temp_path: TempPath,
    path: PathBuf,
}

/// A path whose file is removed on drop.
#[derive(Debug)]
struct TempPath(PathBuf);

impl StagedFile {
    /// Creates the temporary file for the object `name`, and its directory.
    fn new(dir: &Path, name: &str) -> io::Result<StagedFile> {
        let path = dir.join(name);
        let parent = path.parent().unwrap_or(dir);
        create_dirs(parent)?;
        // The name is random because two members may write the same object concurrently.
        let mut random = [0; 8];
        getrandom::fill(&mut random).map_err(io::Error::other)?;
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let random = u64::from_be_bytes(random);
        let temp_path = parent.join(format!("{TEMP_PREFIX}{random:016x}.{file}"));
        Ok(StagedFile {
            file: OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&temp_path)?,
            unsynced_bytes: 0,
            temp_path: TempPath(temp_path),
            path,
        })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Sync in small steps. One large sync at the end would stall the log of a member on the same disk.
        if self.unsynced_bytes >= SYNC_INTERVAL_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        let written = self.file.write(bytes)?;
        self.unsynced_bytes += written;
        Ok(written)
    }

    /// Syncs the file before it renames it, so that a crash cannot leave an incomplete object.
    fn finish(self) -> io::Result<()> {
        self.file.sync_all()?;
        // Some network file systems cannot rename an open file.
        drop(self.file);
        fs::rename(&self.temp_path.0, &self.path)?;
        sync_dir(self.path.parent().unwrap_or(Path::new(".")))
    }
}

impl Drop for TempPath {
    fn drop(&mut self) {
        // After `finish`, the file has been renamed and this has no effect.
        let _ = fs::remove_file(&self.0);
    }
}

/// Passes the files of a range to `visit`, in the order of their names, and descends into subdirectories.
fn visit_files(
    root: &Path,
    range: NameRange<'_>,
    visit: Visitor<'_, ObjectEntry>,
) -> io::Result<ControlFlow<()>> {
    for file in sorted_names(root, range)? {
        let name = format!("{}/{}", range.directory, file?);
        let flow = match fs::metadata(root.join(&name)) {
            // The file was removed after the directory was read.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
            Ok(meta) if meta.is_dir() => visit_files(root, NameRange::all(&name), visit)?,
            Ok(meta) => visit(ObjectEntry {
                name,
                bytes: meta.len(),
            }),
        };
        if flow.is_break() {
            return Ok(flow);
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Returns the files and subdirectories of a range, without descending. It also removes abandoned temporary files, because no
/// listing shows them, so that retention would never delete them.
fn sorted_names(root: &Path, range: NameRange<'_>) -> io::Result<SortedNames> {
    // A missing directory is empty, as a prefix without keys is in a bucket.
    let mut names = NameSorter::default();
    let entries = match fs::read_dir(root.join(range.directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return names.finish(),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(TEMP_PREFIX) {
            // A recent file, or one of unknown age, may be another process's upload in progress.
            let age = entry.metadata().ok().and_then(|meta| age_of(&meta));
            if age.is_some_and(|age| age > MAX_TEMP_FILE_AGE) {
                // Best effort: with read-only access, the file stays.
                let _ = fs::remove_file(entry.path());
            }
        } else if name.starts_with(range.prefix)
            && range.after.is_none_or(|after| name.as_str() > after)
        {
            names.push(name)?;
        }
    }
    names.finish()
}

/// Returns the time since the last modification, or `None` if that is unknown or in the future.
fn age_of(meta: &fs::Metadata) -> Option<Duration> {
    meta.modified().ok()?.elapsed().ok()
}

/// Durably creates a directory and its missing ancestors, accessible only to the owner.
fn create_dirs(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    // The parent of a relative path with one component is empty, and stands for the current directory.
    if let Some(parent) = dir.parent()
        && !parent.as_os_str().is_empty()
    {
        create_dirs(parent)?;
    }
    match DirBuilder::new().mode(0o700).create(dir) {
        // Another thread or member has just created it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => created?,
    }
    // The new entry is durable only once its parent is synced.
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync_dir(parent.unwrap_or(Path::new(".")))
}

/// Makes the entries of a directory durable, if its file system supports that.
fn sync_dir(dir: &Path) -> io::Result<()> {
    match File::open(dir)?.sync_all() {
        // Many network file systems cannot sync a directory.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported
            ) =>
        {
            Ok(())
        }
        synced => synced,
    }
}
