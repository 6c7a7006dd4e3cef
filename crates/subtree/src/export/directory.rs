//! Stores the files of the [layout](super::layout) in a directory, which may be a Git work tree.

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::layout::{
    END, FORMAT_FILE, FileSink, GIT, Index, SUBTREE_ACL, UNTYPED, is_field, reject_stray_file,
};

/// The subdirectory in which an export grows until it is complete.
const STAGING: &str = "@staging";
/// An export contains data that ACLs protect.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// An export that replaces the contents of a directory once it is complete.
pub(crate) struct DirectoryWriter {
    root: PathBuf,
    staging: PathBuf,
    has_created_root: bool,
}

impl DirectoryWriter {
    /// Refuses a directory with other files than an export's, because [`DirectoryWriter::commit`] would delete them.
    pub(crate) fn create(root: &Path) -> io::Result<DirectoryWriter> {
        let has_created_root = match DirBuilder::new().mode(DIRECTORY_MODE).create(root) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
            created => created.map(|()| true)?,
        };
        let names = names(root)?;
        if !names.is_empty() && !names.iter().any(|name| name == FORMAT_FILE) {
            return Err(io::Error::other(format!(
                "the directory has files, but no {FORMAT_FILE} of an earlier export: name an empty or a new one"
            )));
        }
        let (root, staging) = (root.to_owned(), root.join(STAGING));
        remove(&staging)?;
        Ok(DirectoryWriter {
            root,
            staging,
            has_created_root,
        })
    }

    /// Returns the nodes of the directory that the new export does not have. Only the user knows whether they are
    /// outdated or new work.
    pub(crate) fn surplus(&self) -> io::Result<Vec<PathBuf>> {
        let (mut surplus, mut directories) = (Vec::new(), vec![PathBuf::new()]);
        while let Some(directory) = directories.pop() {
            let nodes = names(&self.root.join(&directory))?
                .into_iter()
                .filter(|name| !is_field(name));
            for path in nodes.map(|name| directory.join(name)) {
                if !self.staging.join(&path).exists() {
                    surplus.push(path);
                } else if fs::symlink_metadata(self.root.join(&path))?.is_dir() {
                    directories.push(path);
                }
            }
        }
        surplus.sort();
        Ok(surplus)
    }

    /// Replaces the earlier export. The closing marker goes first and returns last, so an interruption leaves an
    /// incomplete export.
    pub(crate) fn commit(self) -> io::Result<()> {
        remove(&self.root.join(END))?;
        let paths = |name: &OsStr| (self.staging.join(name), self.root.join(name));
        publish(paths(FORMAT_FILE.as_ref()))?;
        for name in names(&self.root)?
            .iter()
            .filter(|name| *name != FORMAT_FILE)
        {
            clear(paths(name))?;
        }
        for name in names(&self.staging)?.iter().filter(|name| *name != END) {
            publish(paths(name))?;
        }
        publish(paths(END.as_ref()))
    }
}

/// Removes `old`, except for Git's files in the directories that `new` has too.
fn clear((new, old): (PathBuf, PathBuf)) -> io::Result<()> {
    if !(new.is_dir() && fs::symlink_metadata(&old)?.is_dir()) {
        return remove(&old);
    }
    for name in names(&old)? {
        clear((new.join(&name), old.join(&name)))?;
    }
    Ok(())
}

fn publish((new, old): (PathBuf, PathBuf)) -> io::Result<()> {
    match fs::rename(&new, &old) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => names(&new)?
            .iter()
            .try_for_each(|name| publish((new.join(name), old.join(name)))),
        renamed => renamed,
    }
}

impl FileSink for DirectoryWriter {
    fn append(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        // Two names can be one file on a file system that ignores case, so an existing one is an error.
        let target = self.staging.join(path.trim_prefix("./"));
        let written = match path.ends_with('/') {
            true => DirBuilder::new().mode(DIRECTORY_MODE).create(target),
            false => (File::options()
                .write(true)
                .create_new(true)
                .mode(FILE_MODE)
                .open(target))
            .and_then(|mut file| file.write_all(content)),
        };
        written.map_err(|error| io::Error::other(format!("{path}: {error}")))
    }
}

impl Drop for DirectoryWriter {
    fn drop(&mut self) {
        // The next export removes what remains, and an import ignores it.
        let _ = remove(&self.staging);
        if self.has_created_root {
            // This fails after a commit.
            let _ = fs::remove_dir(&self.root);
        }
    }
}

/// Lists a directory, without what is no part of an export.
fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    let mut names = fs::read_dir(directory)?
        .map(|it| Ok(it?.file_name()))
        .collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| !name.as_encoded_bytes().starts_with(GIT.as_bytes()) && name != STAGING);
    Ok(names)
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    }
}

/// Indexes a directory. The location of a node's data is its file.
pub(super) fn index(root: &Path) -> Result<Index<PathBuf>, String> {
    let (mut index, mut directories) = (Index::new(), vec![".".to_owned()]);
    inherit(
        &mut index,
        &root.canonicalize().map_err(|error| error.to_string())?,
    )?;
    while let Some(directory) = directories.pop() {
        for name in
            names(&root.join(&directory)).map_err(|error| format!("{directory}: {error}"))?
        {
            let name = name
                .into_string()
                .map_err(|name| format!("the name {directory}/{} is not UTF-8", name.display()))?;
            let path = format!("{directory}/{name}").trim_prefix("./").to_owned();
            let is_directory =
                add(&mut index, root, &path).map_err(|reason| format!("{path}: {reason}"))?;
            directories.extend(is_directory.then_some(path));
        }
    }
    Ok(index)
}

/// Gives a subdirectory of an export that export's markers, and the nearest subtree ACL above it.
fn inherit(index: &mut Index<PathBuf>, root: &Path) -> Result<(), String> {
    let Some(depth) = root
        .ancestors()
        .position(|it| it.join(FORMAT_FILE).is_file())
    else {
        return Ok(());
    };
    let above: Vec<&Path> = root.ancestors().skip(1).take(depth).collect();
    for name in [FORMAT_FILE, UNTYPED, END, SUBTREE_ACL] {
        if let Some(directory) = above.iter().find(|it| it.join(name).exists()) {
            add(index, directory, name)
                .map_err(|reason| format!("{}: {reason}", directory.join(name).display()))?;
        }
    }
    Ok(())
}

/// Returns whether `path` is a directory.
fn add(index: &mut Index<PathBuf>, root: &Path, path: &str) -> Result<bool, String> {
    let file = root.join(path);
    // A symbolic link in a checkout could otherwise import any file of this user.
    let metadata = fs::symlink_metadata(&file).map_err(|error| error.to_string())?;
    if metadata.is_file() {
        reject_stray_file(path)?;
    } else if !metadata.is_dir() {
        return Err("not a regular file or a directory".to_owned());
    }
    index.add(path, metadata.is_file().then(|| file.clone()), || {
        File::open(&file)
    })?;
    Ok(metadata.is_dir())
}
