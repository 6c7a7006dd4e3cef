//! Decides in which files a reload saves its edits, and replaces those files.

use super::messages::{Edits, UserEdit};
use crate::security::file_modes::{NOT_OWNER, OTHERS, restrict, secrets_in};
use rustix::fs::{Access, access};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};
use zooid_config::internal::{ConfigTexts, Policy, logins_under, read_password_file, users_in};
use zooid_config::{Config, OVERRIDES_FILE, SaslConfig, check_reloadable};
use zooid_sasl::{Users, users};
use zooid_store::AtomicFile;

/// The password file that a server creates if it has no writable one.
const USERS_FILE: &str = "zooid.users";

pub(super) const PASSWORD_FILE: &str = "sasl.passwordFile";

pub(super) const SASL_PROVIDER_KEY: &str = "authProvider.sasl";
pub(super) const SASL_PROVIDER: &str =
    "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

const OVERRIDES_HEADER: &str = "# format 1. Written by `zooid reload --set`. These settings override the configuration file.\n";

/// A file's content before and after a reload. A missing file is empty.
struct FileEdit {
    path: PathBuf,
    old: Vec<u8>,
    new: Vec<u8>,
}

/// The files of a reload, edited in memory.
pub(super) struct EditedFiles {
    config: Option<FileEdit>,
    overrides: FileEdit,
    users: Option<FileEdit>,
    is_config_writable: bool,
    /// The keys that were set or removed.
    pub(super) keys: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
}

impl EditedFiles {
    pub(super) fn read(running: &Config, file: Option<&Path>) -> Result<EditedFiles, String> {
        // Reading a pipe again would block, or return nothing.
        if let Some(file) = file.filter(|file| !file.is_file()) {
            return Err(format!(
                "cannot read {} again: it is missing or not a regular file",
                file.display()
            ));
        }
        Ok(EditedFiles {
            config: file.map(FileEdit::read).transpose()?,
            overrides: FileEdit::read(&running.data_dir.join(OVERRIDES_FILE))?,
            users: None,
            is_config_writable: file.is_some_and(is_replaceable),
            keys: BTreeSet::new(),
            warnings: Vec::new(),
        })
    }

    pub(super) fn texts(&self) -> ConfigTexts {
        ConfigTexts {
            config: self.config.as_ref().map(|file| file.new.clone()),
            overrides: self.overrides.new.clone(),
            is_config_writable: self.is_config_writable,
        }
    }

    pub(super) fn set_texts(&mut self, texts: ConfigTexts) {
        self.overrides.new = texts.overrides;
        if let Some((file, text)) = self.config.as_mut().zip(texts.config) {
            file.new = text;
        }
    }

    pub(super) fn edit(
        &mut self,
        running: &Config,
        policy: &Policy,
        edits: &Edits,
    ) -> Result<(), String> {
        for (key, value) in &edits.settings {
            self.set(key, value.as_deref())?;
        }
        (edits.user.iter()).try_for_each(|user| self.edit_user(running, policy, user))
    }

    /// Adds the users that the password file has missed. Returns its new path, if it has to move.
    pub(super) fn update_users(
        &mut self,
        running: &Config,
        policy: &Policy,
    ) -> Result<Option<String>, String> {
        let text = read_password_file(&running.sasl)?.unwrap_or_default();
        if policy.update_users(&text).is_none() {
            return Ok(None);
        }
        let file = self.writable_users(running, policy)?;
        let path = self.users.insert(file).path.to_string_lossy().into();
        Ok(self.keys.contains(PASSWORD_FILE).then_some(path))
    }

    fn set(&mut self, key: &str, value: Option<&str>) -> Result<(), String> {
        check_reloadable(key)?;
        self.keys.insert(key.to_owned());
        let mut texts = self.texts();
        if let Some(config) = self
            .config
            .as_ref()
            .filter(|_| !self.is_config_writable && value.is_none())
            && texts.configured().contains_key(key)
            && !texts.overridden().contains_key(key)
        {
            let file = config.path.display();
            return Err(format!(
                "the server cannot write {file}: remove {key} there, or override it with --set"
            ));
        }
        if texts.overrides.is_empty() && value.is_some() && !self.is_config_writable {
            texts.overrides = OVERRIDES_HEADER.into();
        }
        texts.set(key, value);
        self.set_texts(texts);
        Ok(())
    }

    fn edit_user(
        &mut self,
        running: &Config,
        policy: &Policy,
        user: &UserEdit,
    ) -> Result<(), String> {
        let UserEdit {
            name,
            hashes,
            decoy_seed,
        } = user;
        if jaas_users(&running.sasl).contains(name) {
            return Err(format!(
                "the JAAS file or superPassword defines the user {name}: change it there, and repeat this command if `zooid user list` shows another source too"
            ));
        }
        if hashes.is_empty() && !user_names(&running.sasl, policy).contains(name) {
            return Ok(());
        }
        let mut file = self.writable_users(running, policy)?;
        let mut text = users::edit(&file.new, name, None, &[], decoy_seed);
        text.extend(hashes.iter().map(|hash| format!("{name}:{hash}\n")));
        file.new = text.into_bytes();
        Users::read(&file.new, *decoy_seed)
            .map_err(|error| format!("{}: {error}", file.path.display()))?;
        self.users = Some(file);
        match running.settings.auth.sasl {
            true => Ok(()),
            false => self.set(SASL_PROVIDER_KEY, Some(SASL_PROVIDER)),
        }
    }

    fn writable_users(&mut self, running: &Config, policy: &Policy) -> Result<FileEdit, String> {
        let mut file = self.password_file(running)?;
        file.new = policy.update_users(&file.new).unwrap_or(file.new);
        Ok(file)
    }

    /// Returns the password file, or else configures a new one with the same users.
    fn password_file(&mut self, running: &Config) -> Result<FileEdit, String> {
        let configured = running.sasl.password_file.as_deref();
        if let Some(path) = configured.filter(|path| is_replaceable(path)) {
            return FileEdit::read(path);
        }
        let beside = self.config.as_ref().filter(|_| self.is_config_writable);
        // Several servers can share a configuration directory, so the name includes the file's.
        let path = beside.map_or(running.data_dir.join(USERS_FILE), |it| {
            it.path.with_extension("users")
        });
        let path = std::path::absolute(&path).map_err(|error| failed("find", &path, &error))?;
        // The configuration is valid only if the file exists. It has no effect until it is named there.
        if !path.exists() {
            AtomicFile::replace(&path, b"", 0o600)
                .map_err(|error| failed("create", &path, &error))?;
        }
        let mut file = FileEdit::read(&path)?;
        if let Some(configured) = configured {
            file.new = FileEdit::read(configured)?.old;
            let (from, to) = (configured.display(), path.display());
            self.warnings.push(format!(
                "the server cannot write {from}, so a copy replaces it: {to}"
            ));
        }
        self.set(PASSWORD_FILE, Some(&path.to_string_lossy()))?;
        Ok(file)
    }

    /// The users precede the settings that name their file, so a server can start after any step.
    fn changed(&self) -> impl DoubleEndedIterator<Item = &FileEdit> {
        let all = self
            .users
            .iter()
            .chain(&self.config)
            .chain([&self.overrides]);
        all.filter(|file| file.old != file.new)
    }

    pub(super) fn has_changes(&self) -> bool {
        self.changed().next().is_some()
    }

    /// Returns the permission bits that a file must not have, because of the hashes that this reload puts in it. The
    /// operator's files keep their group, which may be the server's.
    fn denied_bits(&self, file: &FileEdit) -> u32 {
        let secrets = secrets_in(&file.new);
        let is_users = self.users.as_ref().is_some_and(|it| it.path == file.path);
        if file.path == self.overrides.path && !secrets.is_empty() {
            NOT_OWNER
        } else if is_users || !secrets.is_subset(&secrets_in(&file.old)) {
            OTHERS
        } else {
            0
        }
    }

    /// Writes the new contents to temporary files, and removes those.
    pub(super) fn check_writable(&self) -> Result<(), String> {
        self.changed().try_for_each(|file| {
            // The file may not be private yet.
            let blank = vec![b' '; file.new.len()];
            file.write(&blank, 0, |mut draft| draft.finish().map(drop))
        })
    }

    pub(super) fn save(&self) -> Result<(), String> {
        self.changed()
            .try_for_each(|file| file.write(&file.new, self.denied_bits(file), AtomicFile::commit))
    }

    /// Reverts a complete or partial [`EditedFiles::save`].
    pub(super) fn restore(&self) -> Result<(), String> {
        for file in self.changed().rev() {
            let current = FileEdit::read(&file.path)?.old;
            if current == file.new {
                file.write(&file.old, 0, AtomicFile::commit)?;
            } else if current != file.old {
                return Err(format!("{} has changed again", file.path.display()));
            }
        }
        Ok(())
    }
}

impl FileEdit {
    fn read(path: &Path) -> Result<FileEdit, String> {
        let old = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| failed("read", path, &error))?,
        };
        Ok(FileEdit {
            path: path.to_owned(),
            new: old.clone(),
            old,
        })
    }

    fn write(
        &self,
        text: &[u8],
        denied: u32,
        finish: fn(AtomicFile) -> io::Result<()>,
    ) -> Result<(), String> {
        // A draft inherits the mode of its target. Only the overrides can be new, and tools that read the data directory
        // need them too.
        let draft = restrict(&self.path, denied)
            .and_then(|()| AtomicFile::create(&self.path, 0o644 & !denied));
        let written = draft.and_then(|mut draft| {
            io::Write::write_all(&mut draft, text)?;
            finish(draft)
        });
        written.map_err(|error| failed("write", &self.path, &error))
    }
}

/// Returns the users with a password. Invalid files, which validation reports, have none.
pub(super) fn user_names(sasl: &SaslConfig, policy: &Policy) -> BTreeSet<String> {
    let mut names = jaas_users(sasl);
    names.extend(stored_users(sasl, policy).into_keys());
    names
}

/// Returns the lines of the users in the password file and the policy.
pub(super) fn stored_users(sasl: &SaslConfig, policy: &Policy) -> BTreeMap<String, String> {
    let text = read_password_file(sasl).ok().flatten().unwrap_or_default();
    users_in(&policy.update_users(&text).unwrap_or(text))
}

/// Returns the users that Apache ZooKeeper would have too.
pub(super) fn jaas_users(sasl: &SaslConfig) -> BTreeSet<String> {
    let logins = logins_under(&Policy::default(), sasl, None, users::Seed::default());
    let users = logins.unwrap_or_default().users;
    users
        .iter()
        .flat_map(Users::names)
        .map(str::to_owned)
        .collect()
}

/// Whether a server has created this password file, so that no operator maintains it.
pub(super) fn is_own_password_file(path: &Path, config: &Config) -> bool {
    let beside = config
        .file
        .as_ref()
        .map(|file| file.with_extension("users"));
    let mut own = beside.into_iter().chain([config.data_dir.join(USERS_FILE)]);
    own.any(|it| std::path::absolute(it).is_ok_and(|it| it == path))
}

/// Whether a rename can replace the file and keep its owner. It cannot replace a mount point.
fn is_replaceable(path: &Path) -> bool {
    let probe = || -> io::Result<bool> {
        let real = fs::canonicalize(path)?;
        let (file, dir) = (
            fs::metadata(&real)?,
            fs::metadata(real.with_file_name("."))?,
        );
        access(&real, Access::WRITE_OK)?;
        let is_suitable =
            file.is_file() && file.dev() == dir.dev() && !file.permissions().readonly();
        Ok(is_suitable && AtomicFile::create(&real, 0o600).is_ok())
    };
    probe().unwrap_or(false)
}

fn failed(action: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {action} {}: {error}", path.display())
}
