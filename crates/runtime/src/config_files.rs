//! Persists membership changes in a member's static and dynamic configuration files.

use std::io;
use std::path::{Path, PathBuf};
use zooid_config::{Membership, stored_membership_path, with_dynamic_file_for};
use zooid_store::error::IoContext;
use zooid_store::files::DirectoryEntry;
use zooid_store::{FileSystem, StoreError};

/// The maximum number of bytes read from a configuration file.
const MAX_CONFIG_BYTES: u64 = 16 << 20;

/// Held while the configuration file is read and rewritten, which reloads and reconfigurations both do.
pub(crate) static REWRITING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

/// A member's configuration file and its dynamic configuration files.
pub struct ConfigFiles {
    path: PathBuf,
    sid: i64,
    /// Set if the configuration file is read-only or missing. The dynamic files are then in the
    /// data directory, and the newest one applies.
    uses_data_dir: bool,
}

/// Reads the members from the configuration file `file`, or from the backup made before they moved
/// to a dynamic file. These lines name the hosts of members that the current membership lists only
/// by a wildcard address.
pub fn configured_members(file: &Path, files: &dyn FileSystem) -> Option<Membership> {
    let backup = ConfigFiles::new(file.to_owned(), 0).path_with_suffix(".bak");
    [file, &backup].into_iter().find_map(|path| {
        let bytes = read_all(files, path).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = (text.lines())
            .filter(|line| line.trim_start().starts_with("server."))
            .collect();
        let members = Membership::parse(&lines.join("\n"), true).ok()?;
        (!members.members.is_empty()).then_some(members)
    })
}

impl ConfigFiles {
    /// Uses the configuration file at `path` for member `sid`.
    pub fn new(path: PathBuf, sid: i64) -> ConfigFiles {
        ConfigFiles {
            path,
            sid,
            uses_data_dir: false,
        }
    }

    /// Chooses where to store the membership: next to `file`, or in the data directory if `file` is
    /// read-only or missing.
    pub fn find(
        file: Option<&Path>,
        data_dir: &Path,
        sid: i64,
        files: &dyn FileSystem,
    ) -> ConfigFiles {
        if let Some(file) = file {
            let own = ConfigFiles::new(file.to_owned(), sid);
            let can_write = files.may_write(own.dir()).is_ok() && files.open_write(file).is_ok();
            if can_write {
                return own;
            }
        }
        ConfigFiles {
            path: stored_membership_path(file, data_dir),
            sid,
            uses_data_dir: true,
        }
    }

    /// Checks that the directory is writable, which every reconfiguration requires.
    pub fn check(&self, files: &dyn FileSystem) -> Result<(), StoreError> {
        let dir = self.dir();
        files
            .may_write(dir)
            .map_err(|error| StoreError::NotWritable {
                path: dir.to_path_buf(),
                what: format!(
                    "{error}; with reconfigEnabled=true, the server writes membership files next to {}",
                    self.path.display()
                ),
            })
    }

    /// Saves a `.bak` copy of the configuration file while it still contains the members.
    pub fn back_up(&self, files: &dyn FileSystem) -> Result<(), StoreError> {
        if self.uses_data_dir {
            return Ok(());
        }
        let text = self.read(files)?;
        let backup = self.path_with_suffix(".bak");
        self.replace(files, &backup, &text)?;
        if !crate::file_modes::secrets_in(&text).is_empty() {
            // Not every file system has permissions.
            let _ = crate::file_modes::restrict(&backup, crate::file_modes::OTHERS);
        }
        Ok(())
    }

    /// Writes a proposed membership.
    pub fn propose(&self, files: &dyn FileSystem, text: &str) -> Result<(), StoreError> {
        let text = self.parsed(text)?.dynamic_file(true);
        self.replace(files, &self.next(), text.as_bytes())
    }

    /// Writes a committed membership. The dynamic file is written before the reference to it, so a
    /// crash in between leaves the previous membership with the new one as a proposal.
    pub fn commit(&self, files: &dyn FileSystem, text: &str) -> Result<(), StoreError> {
        let _rewriting = REWRITING.lock();
        let members = self.parsed(text)?;
        let dynamic = self.path_with_suffix(&format!(".dynamic.{:x}", members.version));
        self.replace(files, &dynamic, members.dynamic_file(false).as_bytes())?;
        if self.uses_data_dir {
            self.forget_older(files, members.version)?;
            return self.forget_proposal(files, members.version);
        }
        let own = members.members.get(&self.sid);
        let named = std::fs::canonicalize(&dynamic).on("find", &dynamic)?;
        let text = with_dynamic_file_for(&self.read(files)?, &named.to_string_lossy(), own);
        self.replace(files, &self.path, &text)?;
        self.forget_proposal(files, members.version)
    }

    /// Removes dynamic files older than `version`. Only the newest applies, and nothing else cleans
    /// them up.
    fn forget_older(&self, files: &dyn FileSystem, version: i64) -> Result<(), StoreError> {
        let prefix = self.path_with_suffix(".dynamic.");
        let prefix = prefix.file_name().unwrap_or_default().to_string_lossy();
        let names = files.list(self.dir()).on("list", self.dir())?;
        for DirectoryEntry { name, .. } in names {
            let old = name.strip_prefix(&*prefix);
            let old = old.and_then(|old| i64::from_str_radix(old, 16).ok());
            if old.is_some_and(|old| old < version) {
                let path = self.dir().join(&name);
                files.remove(&path).on("remove", &path)?;
            }
        }
        Ok(())
    }

    /// Removes the proposal file, unless it is newer than the committed `version`.
    fn forget_proposal(&self, files: &dyn FileSystem, version: i64) -> Result<(), StoreError> {
        let next = self.next();
        if files.stat(&next).on("look at", &next)?.is_none() {
            return Ok(());
        }
        let text = read_all(files, &next)?;
        let proposed = Membership::parse(&String::from_utf8_lossy(&text), true);
        if proposed.is_ok_and(|proposed| proposed.version > version) {
            return Ok(());
        }
        files.remove(&next).on("remove", &next)?;
        self.sync(files)
    }

    fn parsed(&self, text: &str) -> Result<Membership, StoreError> {
        Membership::parse(text, true)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
            .on("read the membership for", &self.path)
    }

    fn read(&self, files: &dyn FileSystem) -> Result<Vec<u8>, StoreError> {
        read_all(files, &self.path)
    }

    fn next(&self) -> PathBuf {
        self.path_with_suffix(".dynamic.next")
    }

    fn path_with_suffix(&self, ending: &str) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(ending);
        path.into()
    }

    /// Replaces a file atomically: a crash leaves either the old or the new content.
    fn replace(&self, files: &dyn FileSystem, path: &Path, text: &[u8]) -> Result<(), StoreError> {
        let mut draft = path.as_os_str().to_owned();
        draft.push(".tmp");
        let draft = PathBuf::from(draft);
        let mut file = files.create(&draft).on("create", &draft)?;
        // The configuration may contain passwords. Not every file system has permissions.
        if let Ok(original) = std::fs::metadata(&self.path) {
            let _ = std::fs::set_permissions(&draft, original.permissions());
        }
        file.write_at(text, 0).on("write to", &draft)?;
        file.sync_data().on("sync", &draft)?;
        drop(file);
        match files.rename(&draft, path) {
            // A bind-mounted file, common in containers, cannot be replaced by a rename.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                write_in_place(files, path, text);
                files.remove(&draft).on("remove", &draft)?;
            }
            renamed => renamed.on("rename", &draft)?,
        }
        self.sync(files)
    }

    fn sync(&self, files: &dyn FileSystem) -> Result<(), StoreError> {
        files.sync_dir(self.dir()).on("sync directory", self.dir())
    }

    fn dir(&self) -> &Path {
        match self.path.parent() {
            Some(dir) if dir != Path::new("") => dir,
            _ => Path::new("."),
        }
    }
}

/// Overwrites a file in place. As in Java, a failure is only logged.
fn write_in_place(files: &dyn FileSystem, path: &Path, text: &[u8]) {
    let write = || {
        let mut file = files.open_write(path)?;
        // Write before truncating, so that a crash cannot leave an empty file.
        file.write_at(text, 0)?;
        file.set_len(text.len() as u64)?;
        file.sync_data()
    };
    if let Err(error) = write() {
        tracing::warn!(
            file = %path.display(),
            %error,
            "cannot save the membership, because the file is a mount point that cannot be replaced; after a \
             restart this server starts with the outdated membership in the file"
        );
    }
}

fn read_all(files: &dyn FileSystem, path: &Path) -> Result<Vec<u8>, StoreError> {
    let file = files.open_read(path).on("open", path)?;
    let len = file.len().on("look at", path)?.min(MAX_CONFIG_BYTES);
    let mut text = vec![0; len as usize];
    let mut done = 0;
    while done < text.len() {
        let read = file
            .read_at(&mut text[done..], done as u64)
            .on("read", path)?;
        if read == 0 {
            break;
        }
        done += read;
    }
    text.truncate(done);
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_store::OsFileSystem;

    const STATIC: &str = "# a comment\ntickTime=2000\nclientPort=2181\nserver.1=a:1:2\n";

    fn around(text: &str) -> (tempfile::TempDir, ConfigFiles) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        std::fs::write(&path, text).unwrap();
        (dir, ConfigFiles::new(path, 1))
    }

    fn names(dir: &tempfile::TempDir) -> Vec<String> {
        let entries = std::fs::read_dir(dir.path()).unwrap();
        let mut names: Vec<String> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    fn read(dir: &tempfile::TempDir, name: &str) -> String {
        std::fs::read_to_string(dir.path().join(name)).unwrap()
    }

    #[test]
    fn a_proposal_is_kept_until_its_commit() {
        let (dir, config) = around(STATIC);
        config.back_up(&OsFileSystem).unwrap();
        let text = "server.2=b:1:2\nserver.1=a:1:2;5\nversion=1a";
        config.propose(&OsFileSystem, text).unwrap();
        assert_eq!(
            read(&dir, "zoo.cfg.dynamic.next"),
            "server.1=a:1:2:participant;0.0.0.0:5\nserver.2=b:1:2:participant\nversion=1a"
        );
        config.commit(&OsFileSystem, text).unwrap();
        assert_eq!(
            names(&dir),
            ["zoo.cfg", "zoo.cfg.bak", "zoo.cfg.dynamic.1a"]
        );
        assert_eq!(read(&dir, "zoo.cfg.bak"), STATIC);
        assert_eq!(
            read(&dir, "zoo.cfg.dynamic.1a"),
            "server.1=a:1:2:participant;0.0.0.0:5\nserver.2=b:1:2:participant"
        );
        let named = dir
            .path()
            .canonicalize()
            .unwrap()
            .join("zoo.cfg.dynamic.1a");
        assert_eq!(
            read(&dir, "zoo.cfg"),
            format!(
                "# a comment\ntickTime=2000\ndynamicConfigFile={}\n",
                named.display()
            )
        );
    }

    #[test]
    fn lists_are_in_the_data_directory_where_the_file_is_missing() {
        let dir = tempfile::tempdir().unwrap();
        let files = ConfigFiles::find(None, dir.path(), 1, &OsFileSystem);
        files.back_up(&OsFileSystem).unwrap();
        for version in ["9", "1a", "1b"] {
            let text = format!("server.1=a:1:2;5\nversion={version}");
            files.propose(&OsFileSystem, &text).unwrap();
            files.commit(&OsFileSystem, &text).unwrap();
        }
        assert_eq!(names(&dir), ["zoo.cfg.dynamic.1b"]);

        let config = dir.path().join("conf.d");
        std::fs::create_dir(&config).unwrap();
        let config = config.join("zk.cfg");
        std::fs::write(&config, STATIC).unwrap();
        let beside = ConfigFiles::find(Some(&config), dir.path(), 1, &OsFileSystem);
        assert!(!beside.uses_data_dir);
        // The file disappears, as after an unmount. The fallback path keeps its name.
        std::fs::remove_file(&config).unwrap();
        let apart = ConfigFiles::find(Some(&config), dir.path(), 1, &OsFileSystem);
        assert_eq!(apart.path, dir.path().join("zk.cfg"));
    }

    #[test]
    fn a_newer_proposal_outlives_a_commit() {
        let (dir, config) = around(STATIC);
        config
            .propose(&OsFileSystem, "server.1=a:1:2\nversion=1b")
            .unwrap();
        config
            .commit(&OsFileSystem, "server.1=a:1:2\nversion=1a")
            .unwrap();
        assert_eq!(
            names(&dir),
            ["zoo.cfg", "zoo.cfg.dynamic.1a", "zoo.cfg.dynamic.next"]
        );
        assert!(
            read(&dir, "zoo.cfg").contains("clientPort=2181\n"),
            "the own line has no address for clients"
        );
    }
}
