//! Manages the certificate directory, in which no file is ever overwritten.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use zooid_store::AtomicFile;

use anyhow::{Context, Result};

/// A directory that only its owner can read.
pub(super) struct PrivateDirectory(PathBuf);

impl PrivateDirectory {
    /// Opens the directory, creating it if necessary.
    pub(super) fn open(path: &Path) -> Result<PrivateDirectory> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        let absolute = made.and_then(|()| fs::canonicalize(path));
        let absolute =
            absolute.with_context(|| format!("{}: cannot create the directory", path.display()))?;
        Ok(PrivateDirectory(absolute))
    }

    /// The absolute path of a file.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Reads a file. Returns `None` if it does not exist.
    pub(super) fn read(&self, name: &str) -> Result<Option<String>> {
        match fs::read_to_string(self.path(name)) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failed(name, error)),
        }
    }

    /// The names of all files, sorted.
    pub(super) fn names(&self) -> Vec<String> {
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let names = files.filter_map(|file| file.file_name().into_string().ok());
        let mut names: Vec<String> = names.collect();
        names.sort();
        names
    }

    /// Returns whether an entry with this name exists.
    pub(super) fn has(&self, name: &str) -> bool {
        self.path(name).symlink_metadata().is_ok()
    }

    /// Creates a file. Fails if it already exists.
    pub(super) fn add(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let mut file = self.stage(name, bytes)?;
        // Unlike a rename, a hard link never replaces a file.
        let linked = file
            .finish()
            .and_then(|staged| fs::hard_link(staged, self.path(name)));
        linked.map_err(|error| self.failed(name, error))
    }

    /// Replaces a file. The old one is kept under the first free number, such as `NAME.1`.
    pub(super) fn replace(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let file = self.stage(name, bytes)?;
        let mut numbers = 1..;
        let kept = loop {
            let number: u32 = numbers.next().unwrap_or(u32::MAX);
            match fs::hard_link(self.path(name), self.path(&format!("{name}.{number}"))) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists && number < u32::MAX => {}
                kept => break kept,
            }
        };
        kept.and_then(|()| file.commit())
            .map_err(|error| self.failed(name, error))
    }

    fn stage(&self, name: &str, bytes: &[u8]) -> Result<AtomicFile> {
        let file = AtomicFile::create_like(&self.path(name), None, 0o600);
        let written = file.and_then(|mut file| file.write_all(bytes).map(|()| file));
        written.map_err(|error| self.failed(name, error))
    }

    fn failed(&self, name: &str, error: io::Error) -> anyhow::Error {
        anyhow::Error::new(error).context(self.path(name).display().to_string())
    }
}
