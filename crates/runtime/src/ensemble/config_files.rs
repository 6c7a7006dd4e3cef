//! Persists membership changes in the data directory and, for Java, beside the configuration file.

use std::io;
use std::path::{Path, PathBuf};
use zooid_config::{
    Config, Membership, MembershipChoice, configured_membership, membership_file,
    read_stored_versions, stored_membership_path, void_marker, void_versions,
    with_dynamic_file_for,
};
use zooid_store::error::IoContext;
use zooid_store::{FileSystem, StoreError};

/// The maximum number of bytes read from a configuration file.
const MAX_CONFIG_BYTES: u64 = 16 << 20;

/// The label of the memberships that an edit has retired.
const EDIT: &str = "edit";

/// Held while the configuration file is read and rewritten, which reloads and reconfigurations both do.
pub(crate) static REWRITING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

/// A member's configuration file and its dynamic configuration files.
pub struct ConfigFiles {
    path: PathBuf,
    sid: i64,
    /// Whether the configuration file at `path` can be rewritten. If not, `path` equals `stored`.
    is_writable: bool,
    /// The base path of the files in the data directory.
    stored: Option<PathBuf>,
    /// The lines to store as version 0 before any other version.
    origin: Option<String>,
}

/// Reads the members from the configuration file `file`, or from the backup made before they moved
/// to a dynamic file. These lines name the hosts of members that the current membership lists only
/// by a wildcard address.
pub fn configured_members(file: &Path, files: &dyn FileSystem) -> Option<Membership> {
    let backup = ConfigFiles::new(file.to_owned(), 0).path_with_suffix(".bak");
    [file, &backup]
        .into_iter()
        .find_map(|path| members_in(path, files))
}

fn members_in(path: &Path, files: &dyn FileSystem) -> Option<Membership> {
    let bytes = read_all(files, path).ok()?;
    let mut members = Membership::default();
    for entry in zooid_config::properties::parse(&bytes).ok()? {
        if (["server.", "group", "weight"].iter()).any(|it| entry.key.starts_with(it)) {
            members.add(&entry.key, &entry.value, true).ok()?;
        }
    }
    (!members.members.is_empty()).then_some(members)
}

impl ConfigFiles {
    /// Uses the configuration file at `path` for member `sid`.
    pub fn new(path: PathBuf, sid: i64) -> ConfigFiles {
        ConfigFiles {
            path,
            sid,
            is_writable: true,
            stored: None,
            origin: None,
        }
    }

    /// Stores the membership in the data directory, and also next to `file` if that is writable.
    pub fn find(
        file: Option<&Path>,
        data_dir: &Path,
        sid: i64,
        files: &dyn FileSystem,
    ) -> ConfigFiles {
        let stored = stored_membership_path(file, data_dir);
        let writable = file.filter(|file| is_rewritable(files, file));
        ConfigFiles {
            path: writable.map_or_else(|| stored.clone(), Path::to_owned),
            sid,
            is_writable: writable.is_some(),
            stored: Some(stored),
            origin: None,
        }
    }

    /// Brings the data directory in line with the membership that the server has started with.
    pub(crate) fn adopt(
        &mut self,
        files: &dyn FileSystem,
        config: &Config,
    ) -> Result<(), StoreError> {
        let Some(base) = self.stored.clone().filter(|_| config.joins.is_none()) else {
            return Ok(());
        };
        let (configured, choice) = configured_membership(config);
        if choice == MembershipChoice::Edited {
            tracing::warn!("the configured members were edited, and replace the stored membership");
            let named = config.dynamic_config_file.as_deref();
            retire(files, &base, EDIT, named, |_| true)?;
        }
        let backup = || members_in(&with_suffix(config.file.as_ref()?, ".bak"), files);
        let origin = match configured.version {
            0 => Some(configured.clone()),
            _ => backup(),
        };
        self.origin = Some(origin.unwrap_or_default().dynamic_file(false));
        match choice {
            MembershipChoice::Stored(_) => self.store_origin(files, &base),
            _ if configured.version > 0 => self.store(files, &configured),
            _ => Ok(()),
        }
    }

    /// The newest membership in the data directory.
    pub(crate) fn newest_stored(&self) -> Option<Membership> {
        read_stored_versions(self.stored.as_ref()?).pop_last()?.1
    }

    fn store_origin(&self, files: &dyn FileSystem, base: &Path) -> Result<(), StoreError> {
        let path = membership_file(base, Some(0));
        match &self.origin {
            Some(text) if files.stat(&path).on("look at", &path)?.is_none() => {
                replace(files, &path, text.as_bytes(), None)
            }
            _ => Ok(()),
        }
    }

    /// Writes a committed membership to the data directory.
    fn store(&self, files: &dyn FileSystem, members: &Membership) -> Result<(), StoreError> {
        let Some(base) = &self.stored else {
            return Ok(());
        };
        self.store_origin(files, base)?;
        write_membership(files, base, members)?;
        // A version that the ensemble has reached cannot override the ensemble's.
        for version in void_versions(base)
            .into_iter()
            .filter(|it| *it <= members.version)
        {
            let marker = void_marker(base, version);
            files.remove(&marker).on("remove", &marker)?;
            sync_parent(files, base)?;
        }
        Ok(())
    }

    /// Restores the versions that an edit has retired, if the ensemble still has the newest. The edit
    /// has then not taken effect: an earlier file is still stale, and a repeated edit is still an edit.
    fn take_back_if_edit_is_undone(
        &self,
        files: &dyn FileSystem,
        members: &Membership,
    ) -> Result<(), StoreError> {
        let Some(base) = &self.stored else {
            return Ok(());
        };
        let retired_base = retired(base, EDIT);
        let versions = read_stored_versions(&retired_base);
        let newest = versions.values().next_back().and_then(Option::as_ref);
        if newest.is_none_or(|it| it.dynamic_file(true) != members.dynamic_file(true)) {
            return Ok(());
        }
        tracing::warn!(
            "the other members have undone the edit of the members: use `zooid member`, or stop all of them first"
        );
        // A read-only file keeps the edited lines, so they must become version 0 and count as stale.
        let is_restored = |&it: &i64| it > 0 || self.is_writable;
        // The newest goes first, so that a crash cannot leave an older one in effect.
        for version in versions.into_keys().rev().filter(is_restored) {
            let [from, to] = [&retired_base, base].map(|it| membership_file(it, Some(version)));
            files.rename(&from, &to).on("rename", &from)?;
            sync_parent(files, base)?;
        }
        Ok(())
    }

    /// The base paths of all membership files.
    fn bases(&self) -> impl Iterator<Item = &PathBuf> {
        let beside = self.is_writable.then_some(&self.path);
        self.stored.iter().chain(beside)
    }

    /// Checks that the directory is writable, which every reconfiguration requires.
    pub fn check(&self, files: &dyn FileSystem) -> Result<(), StoreError> {
        let dir = parent(&self.path);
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
        if !self.is_writable {
            return Ok(());
        }
        let text = self.read(files)?;
        let backup = self.path_with_suffix(".bak");
        replace(files, &backup, &text, Some(&self.path))?;
        if !crate::security::file_modes::secrets_in(&text).is_empty() {
            // Not every file system has permissions.
            let _ =
                crate::security::file_modes::restrict(&backup, crate::security::file_modes::OTHERS);
        }
        Ok(())
    }

    /// Writes a proposed membership.
    pub fn propose(&self, files: &dyn FileSystem, text: &str) -> Result<(), StoreError> {
        let text = self.parsed(text)?.dynamic_file(true);
        self.bases().try_for_each(|base| {
            replace(
                files,
                &membership_file(base, None),
                text.as_bytes(),
                Some(base),
            )
        })
    }

    /// Writes a committed membership. The dynamic file is written before the reference to it, so a
    /// crash in between leaves the previous membership with the new one as a proposal.
    pub fn commit(&self, files: &dyn FileSystem, text: &str) -> Result<(), StoreError> {
        let _rewriting = REWRITING.lock();
        let members = self.parsed(text)?;
        self.take_back_if_edit_is_undone(files, &members)?;
        self.store(files, &members)?;
        if self.is_writable {
            write_membership(files, &self.path, &members)?;
            let dynamic = membership_file(&self.path, Some(members.version));
            let own = members.members.get(&self.sid);
            let named = std::fs::canonicalize(&dynamic).on("find", &dynamic)?;
            let text = with_dynamic_file_for(&self.read(files)?, &named.to_string_lossy(), own);
            replace(files, &self.path, &text, Some(&self.path))?;
        }
        self.bases()
            .try_for_each(|base| forget_proposal(files, base, members.version))
    }

    fn parsed(&self, text: &str) -> Result<Membership, StoreError> {
        Membership::parse(text, true)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
            .on("read the membership for", &self.path)
    }

    fn read(&self, files: &dyn FileSystem) -> Result<Vec<u8>, StoreError> {
        read_all(files, &self.path)
    }

    fn path_with_suffix(&self, ending: &str) -> PathBuf {
        with_suffix(&self.path, ending)
    }
}

/// Whether this process can replace `file`.
fn is_rewritable(files: &dyn FileSystem, file: &Path) -> bool {
    files.may_write(parent(file)).is_ok() && files.open_write(file).is_ok()
}

/// Writes a membership beside `base`, under its version, unless it is there already.
pub fn write_membership(
    files: &dyn FileSystem,
    base: &Path,
    members: &Membership,
) -> Result<(), StoreError> {
    let (path, text) = (
        membership_file(base, Some(members.version)),
        members.dynamic_file(false),
    );
    let known = read_all(files, &path).ok();
    let known = known.and_then(|it| Membership::parse(&String::from_utf8_lossy(&it), true).ok());
    match known.is_some_and(|known| known.dynamic_file(false) == text) {
        true => Ok(()),
        false => replace(files, &path, text.as_bytes(), Some(base)),
    }
}

/// Renames the proposal and the selected versions beside `base`, except the file that is `named` by the
/// configuration. The newest version decides and version 0 recognises an edit, so those two go last.
pub fn retire(
    files: &dyn FileSystem,
    base: &Path,
    label: &str,
    named: Option<&Path>,
    is_selected: impl Fn(i64) -> bool,
) -> Result<(), StoreError> {
    let mut versions = Vec::from_iter(read_stored_versions(base).into_keys());
    versions.retain(|&version| is_selected(version));
    versions.sort_by_key(|&version| version == 0);
    let named = named.and_then(|path| path.canonicalize().ok());
    for version in [None].into_iter().chain(versions.into_iter().map(Some)) {
        let path = membership_file(base, version);
        if path.canonicalize().is_ok_and(|real| Some(real) != named) {
            files
                .rename(&path, &retired(&path, label))
                .on("rename", &path)?;
            sync_parent(files, base)?;
        }
    }
    Ok(())
}

fn retired(path: &Path, label: &str) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!("before-{label}.{name}"))
}

/// Removes the proposal beside `base`, unless it is newer than the committed `version`.
fn forget_proposal(files: &dyn FileSystem, base: &Path, version: i64) -> Result<(), StoreError> {
    let next = membership_file(base, None);
    if files.stat(&next).on("look at", &next)?.is_none() {
        return Ok(());
    }
    let text = read_all(files, &next)?;
    let proposed = Membership::parse(&String::from_utf8_lossy(&text), true);
    if proposed.is_ok_and(|proposed| proposed.version > version) {
        return Ok(());
    }
    files.remove(&next).on("remove", &next)?;
    sync_parent(files, base)
}

/// Replaces a file atomically, with the permissions of `like`: a crash leaves either the old or the new content.
fn replace(
    files: &dyn FileSystem,
    path: &Path,
    text: &[u8],
    like: Option<&Path>,
) -> Result<(), StoreError> {
    let draft = with_suffix(path, ".tmp");
    let mut file = files.create(&draft).on("create", &draft)?;
    // The configuration may contain passwords. Not every file system has permissions.
    if let Some(Ok(original)) = like.map(std::fs::metadata) {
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
    sync_parent(files, path)
}

fn with_suffix(path: &Path, ending: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(ending);
    path.into()
}

fn sync_parent(files: &dyn FileSystem, path: &Path) -> Result<(), StoreError> {
    files
        .sync_dir(parent(path))
        .on("sync directory", parent(path))
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if dir != Path::new("") => dir,
        _ => Path::new("."),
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
            "cannot save the membership, because the file is a mount point that cannot be replaced; Zooid uses the \
             copy in dataDir, but Apache ZooKeeper would start with the outdated one"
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
        assert_eq!(
            names(&dir),
            ["1a", "1b", "9"].map(|it| format!("zoo.cfg.dynamic.{it}"))
        );

        let config = dir.path().join("conf.d");
        std::fs::create_dir(&config).unwrap();
        let config = config.join("zk.cfg");
        std::fs::write(&config, STATIC).unwrap();
        let beside = ConfigFiles::find(Some(&config), dir.path(), 1, &OsFileSystem);
        assert!(beside.is_writable);
        // The file disappears, as after an unmount. The fallback path keeps its name.
        std::fs::remove_file(&config).unwrap();
        let apart = ConfigFiles::find(Some(&config), dir.path(), 1, &OsFileSystem);
        assert_eq!(apart.path, dir.path().join("zk.cfg"));
    }

    #[test]
    fn an_edit_that_the_ensemble_has_undone_leaves_no_trace() {
        let [dir, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (file, data) = (dir.path().join("zoo.cfg"), data.path());
        std::fs::write(data.join("myid"), "1").unwrap();
        let lines =
            |count| String::from_iter((1..=count).map(|id| format!("server.{id}=h{id}:1:2\n")));
        // Returns the number of members at the start. The leader then sends its three.
        let start_with = |count| {
            let settings = "clientPort=3\ninitLimit=5\nsyncLimit=2\nreconfigEnabled=true";
            let text = format!("dataDir={}\n{settings}\n{}", data.display(), lines(count));
            std::fs::write(&file, text).unwrap();
            let sources = zooid_config::ConfigSources {
                file: Some(file.clone()),
                ..Default::default()
            };
            let config = Config::load(sources).unwrap().config;
            let mut files = ConfigFiles::find(Some(&file), data, 1, &OsFileSystem);
            files.adopt(&OsFileSystem, &config).unwrap();
            files
                .commit(&OsFileSystem, &(lines(3) + "version=100000005"))
                .unwrap();
            config.membership.unwrap().members.len()
        };
        assert_eq!([2, 4, 4, 2].map(start_with), [2, 4, 4, 3]);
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
