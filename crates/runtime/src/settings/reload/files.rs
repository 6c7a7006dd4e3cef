//! Reads a member's configuration file, and writes the server's own files in `dataDir`. It never writes the operator's.

use crate::security::file_modes::{NOT_OWNER, OTHERS, restrict, secrets_in};
use std::path::{Path, PathBuf};
use std::{fs, io};
use zooid_config::OVERRIDES_FILE;
use zooid_config::internal::{EDITS_FILE, LAST_READ_FILE, SavedFiles, USERS_FILE};
use zooid_store::AtomicFile;

/// A file whose content must change.
struct Outdated<'a> {
    path: PathBuf,
    content: &'a [u8],
    /// Its permissions, if it is new.
    mode: u32,
    /// The permission bits that it must not have, because of its hashes.
    denied: u32,
}

/// Returns the content of the configuration file, if the server has one.
pub(super) fn read_config(file: Option<&Path>) -> Result<Option<Vec<u8>>, String> {
    let read = |file: &Path| match file.is_file() {
        true => fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display())),
        // Reading a pipe again would block, or return nothing.
        false => Err(format!(
            "cannot read {} again: it is missing or not a regular file",
            file.display()
        )),
    };
    file.map(read).transpose()
}

/// Replaces the files whose content differs.
pub(super) fn save(data_dir: &Path, files: &SavedFiles) -> Result<(), String> {
    outdated(data_dir, files)
        .try_for_each(|file| file.write(file.content, file.denied, AtomicFile::commit))
}

/// Writes temporary files of the same sizes, and removes them.
pub(super) fn check_writable(data_dir: &Path, files: &SavedFiles) -> Result<(), String> {
    outdated(data_dir, files).try_for_each(|file| {
        // The file may not be private yet.
        let blank = vec![b' '; file.content.len()];
        file.write(&blank, 0, |mut draft| draft.finish().map(drop))
    })
}

/// A server can start after any step: the users precede the overrides that name their file, and an edit counts as read
/// only once it is saved, with what an undo needs.
fn outdated<'a>(data_dir: &Path, files: &'a SavedFiles) -> impl Iterator<Item = Outdated<'a>> {
    let has_secrets = !secrets_in(&files.overrides).is_empty();
    let file = |name: &str, content: &'a [u8], mode, denied| Outdated {
        path: data_dir.join(name),
        content,
        mode,
        denied,
    };
    let users = files
        .users
        .as_deref()
        .map(|users| file(USERS_FILE, users, 0o600, OTHERS));
    // Tools that read the data directory need the other two.
    let overrides = file(
        OVERRIDES_FILE,
        &files.overrides,
        0o644,
        if has_secrets { NOT_OWNER } else { 0 },
    );
    let last_read = file(LAST_READ_FILE, &files.last_read, 0o640, OTHERS);
    let edits = file(EDITS_FILE, &files.edits, 0o600, OTHERS);
    ([edits]
        .into_iter()
        .chain(users)
        .chain([overrides, last_read]))
    .filter(|file| fs::read(&file.path).unwrap_or_default() != file.content)
}

impl Outdated<'_> {
    fn write(
        &self,
        text: &[u8],
        denied: u32,
        finish: fn(AtomicFile) -> io::Result<()>,
    ) -> Result<(), String> {
        // A draft inherits the mode of its target.
        let draft = restrict(&self.path, denied)
            .and_then(|()| AtomicFile::create(&self.path, self.mode & !denied));
        let written = draft.and_then(|mut draft| {
            io::Write::write_all(&mut draft, text)?;
            finish(draft)
        });
        written.map_err(|error| format!("cannot write {}: {error}", self.path.display()))
    }
}
