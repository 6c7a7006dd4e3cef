//! Reads a member's configuration file, and writes the server's own files in `dataDir`. It never writes the operator's.
//!
//! The server's own files are:
//!
//! - `OVERRIDES_FILE`, with the settings that take precedence over `zoo.cfg`;
//! - `USERS_FILE`, with the password hashes of the users in force;
//! - `LAST_READ_FILE`, with fingerprints of the operator's lines, by which the next read detects an edit;
//! - `EDITS_FILE`, with the state before each edit that can still be undone.
//!
//! A *draft* is the temporary file that atomically replaces one of them.

use crate::security::file_modes::{NOT_OWNER, OTHERS, restrict, secrets_in};
use std::path::{Path, PathBuf};
use std::{fs, io};
use zooid_config::{EDITS_FILE, LAST_READ_FILE, OVERRIDES_FILE, SavedFiles, USERS_FILE};
use zooid_store::AtomicFile;

/// A file whose content must change.
struct OutdatedFile<'a> {
    path: PathBuf,
    content: &'a [u8],
    /// Its permissions, if it is new.
    mode: u32,
    /// The permission bits that it must not have, because of its hashes.
    denied_bits: u32,
}

/// Returns the content of the configuration file, if the server has one.
pub(super) fn read_config(file: Option<&Path>) -> Result<Option<Vec<u8>>, String> {
    let Some(file) = file else { return Ok(None) };
    // Reading a pipe again would block, or return nothing.
    if !file.is_file() {
        return Err(format!(
            "cannot read {} again: it is missing or not a regular file",
            file.display()
        ));
    }
    let text =
        fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    Ok(Some(text))
}

/// Replaces the files whose content differs, each atomically. It stops at the first error.
pub(super) fn save(data_dir: &Path, files: &SavedFiles) -> Result<(), String> {
    for file in outdated(data_dir, files) {
        file.write(file.content, file.denied_bits, AtomicFile::commit)?;
    }
    Ok(())
}

/// Checks that [`save`] would succeed: writes temporary files of the same sizes, and removes them.
pub(super) fn check_writable(data_dir: &Path, files: &SavedFiles) -> Result<(), String> {
    for file in outdated(data_dir, files) {
        // A check changes no permissions. The draft may thus be readable by others, so it gets spaces instead of hashes.
        let blank = vec![b' '; file.content.len()];
        let no_denied_bits = 0;
        // The draft is dropped without a commit, which removes it.
        file.write(&blank, no_denied_bits, |mut draft| draft.finish().map(drop))?;
    }
    Ok(())
}

/// Returns the files whose content on the disk differs from `files`, in the order in which they must be written.
///
/// A crash between two writes must leave files from which the server can start:
///
/// - `USERS_FILE` precedes `OVERRIDES_FILE`, which refers to it.
/// - `EDITS_FILE` comes first, so that the state before an edit is saved before the other files lose it.
/// - `LAST_READ_FILE` comes last, so that the next start detects an edit again unless its effect is saved.
fn outdated<'a>(data_dir: &Path, files: &'a SavedFiles) -> Vec<OutdatedFile<'a>> {
    let file = |name: &str, content: &'a [u8], mode, denied_bits| OutdatedFile {
        path: data_dir.join(name),
        content,
        mode,
        denied_bits,
    };
    // A new file gets `mode`, and an existing one loses only `denied_bits`. `OTHERS` leaves it the access of its group.
    let mut all = vec![file(EDITS_FILE, &files.edits, 0o600, OTHERS)];
    // `None` while the operator's password file has all users.
    if let Some(users) = &files.users {
        all.push(file(USERS_FILE, users, 0o600, OTHERS));
    }
    // Tools that read the data directory need the next two files, so their modes are wider. Overrides with a secret, such as
    // `superDigest`, are for the owner alone.
    let has_secrets = !secrets_in(&files.overrides).is_empty();
    let denied_bits = if has_secrets { NOT_OWNER } else { 0 };
    all.push(file(OVERRIDES_FILE, &files.overrides, 0o644, denied_bits));
    all.push(file(LAST_READ_FILE, &files.last_read, 0o640, OTHERS));
    // A missing or unreadable file counts as empty, so no empty one is created.
    all.retain(|file| fs::read(&file.path).unwrap_or_default() != file.content);
    all
}

impl OutdatedFile<'_> {
    /// Writes `text` to a temporary draft of this file without `denied_bits`. `finish` commits or discards the draft.
    fn write(
        &self,
        text: &[u8],
        denied_bits: u32,
        finish: fn(AtomicFile) -> io::Result<()>,
    ) -> Result<(), String> {
        // A draft inherits the mode of its target, so the target is restricted first.
        let draft = restrict(&self.path, denied_bits)
            .and_then(|()| AtomicFile::create(&self.path, self.mode & !denied_bits));
        let written = draft.and_then(|mut draft| {
            io::Write::write_all(&mut draft, text)?;
            finish(draft)
        });
        written.map_err(|error| format!("cannot write {}: {error}", self.path.display()))
    }
}
