//! Reads the files from which a member takes its reloadable settings and its users, and prepares the ones that it saves.

mod commands;
mod warnings;

pub use warnings::OverriddenLine;

use std::collections::BTreeSet;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use zooid_sasl::Users;

use crate::os;
use crate::overrides::earlier_formats::policy_in_file::{
    FileMarkers, convert_settings, convert_users,
};
use crate::overrides::edits_file::{self, EDITS_FILE};
use crate::overrides::misspelling::is_misspelt;
use crate::overrides::policy::{Policy, is_access_setting, is_replicated};
use crate::overrides::precedence::{
    Changes, Decision, Layers, Lines, MarkedLines, Marker, NameKind,
};
use crate::overrides::reloadable::{
    OVERRIDES_FILE, USERS_FILE, add_overrides, is_reloadable, shown,
};
use crate::overrides::saved_files::{
    self, LAST_READ_FILE, LastRead, PASSWORD_FILE_KEY, SavedFiles,
};
use crate::parsing::values::{Value, Values};
use crate::problem::ValueOrigin;
use crate::sections::read;

/// The operator's lines, and what the server has saved beside them.
#[derive(Clone)]
pub struct MemberSources {
    settings: Layers,
    users: Layers,
    /// The marker of the operator's configuration file. It has one only if the policy was saved there.
    config_marker: Marker,
    /// The same for the operator's password file.
    passwords_marker: Marker,
    /// The keys with a line whose last command on this member was `--unset`.
    unset: BTreeSet<String>,
    /// The operator's reloadable settings, from the configuration file, options and variables.
    configured: Vec<Value>,
    /// The content of the operator's password file.
    passwords: Option<Vec<u8>>,
    saved: SavedFiles,
    /// The absolute path of [`USERS_FILE`].
    users_file: PathBuf,
}

/// Changes of settings and users.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ChangeSet {
    /// By key.
    pub settings: Changes,
    /// A user's value is its lines of a password file.
    pub users: Changes,
}

impl ChangeSet {
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.settings.is_empty() && self.users.is_empty()
    }

    /// Lists the changes for the log, without secrets.
    pub fn describe(&self) -> String {
        let settings = self.settings.iter().map(|(name, value)| match value {
            Some(value) => format!("{name}={}", shown(name, value)),
            None => format!("unset {name}"),
        });
        let users = self.users.iter().map(|(name, lines)| match lines {
            Some(_) => format!("set user {name}"),
            None => format!("remove user {name}"),
        });
        Vec::from_iter(settings.chain(users)).join(", ")
    }
}

impl MemberSources {
    /// Reads the server's files in `data_dir`. `values` are those of the operator, and `config` is the content of `file`.
    ///
    /// The result has no users until [`MemberSources::read_users`].
    pub(crate) fn read_settings(
        values: &Values,
        file: Option<&Path>,
        config: &[u8],
        data_dir: &Path,
    ) -> Result<MemberSources, String> {
        // Unreadable overrides are an error, because they may hold a login requirement.
        let overrides = read_optional(&data_dir.join(OVERRIDES_FILE))?.unwrap_or_default();
        // These two have no values in force, and only serve to recognise edits. So a read error is ignored: a command-line tool
        // may lack the permission, and then sees no edits.
        let [last_read, edits] =
            [LAST_READ_FILE, EDITS_FILE].map(|it| os::read(&data_dir.join(it)).unwrap_or_default());
        let (last_settings, last_users) = match saved_files::parse_last_read(&last_read) {
            Some([settings, users]) => (Some(settings), users),
            // The file is missing or invalid, so this counts as the first read, in which no line is an edit.
            None => (None, LastRead::default()),
        };
        let reloadable = values.all().filter(|(spec, _)| is_reloadable(spec.key));
        let configured = Vec::from_iter(reloadable.map(|(_, value)| value.clone()));
        let operator_file = MarkedLines {
            lines: configured
                .iter()
                .map(|it| (it.name.clone(), it.text.clone()))
                .collect(),
            marker: Marker::of(config),
        };
        // Unlike the users, the settings always have saved values: a missing file is the same as one that overrides nothing.
        let saved = Some(saved_files::parse_overrides(&overrides));
        let (mut settings, markers) = build_layers(
            NameKind::Setting,
            operator_file,
            last_settings,
            saved,
            &edits,
        );
        // A writable `zoo.cfg` can contain lines that were saved from the policy. Such lines must not count as edits.
        let is_config_writable = || file.is_some_and(os::is_writable);
        convert_settings(&mut settings, markers, &overrides, is_config_writable);
        let users_file = data_dir.join(USERS_FILE);
        Ok(MemberSources {
            settings,
            // A placeholder without lines or saved users. It keeps the fingerprints, so that a save does not lose them.
            users: Layers {
                retired: edits_file::read_retired(&edits),
                ..Layers::new(
                    NameKind::User,
                    Lines::new(),
                    Some(last_users.fingerprints),
                    None,
                )
            },
            config_marker: markers.current,
            passwords_marker: last_users.marker,
            unset: edits_file::read_unset(&edits),
            configured,
            passwords: None,
            saved: SavedFiles {
                overrides,
                users: None,
                last_read,
                edits,
            },
            // The overrides store this path, so it should not depend on the working directory. If that is unknown, it stays relative.
            users_file: std::path::absolute(&users_file).unwrap_or(users_file),
        })
    }

    /// Makes misspelt lines count as unedited.
    ///
    /// A start takes a misspelt value for the default, as Java does. That must not end an override, such as a required login.
    pub(crate) fn ignore_misspelt_lines(&mut self) {
        let lines = self.settings.file.iter();
        let misspelt = lines.filter(|(name, line)| is_misspelt(name, line));
        self.settings.misspelt = misspelt.map(|(name, _)| name.clone()).collect();
    }

    /// Reads the operator's password file and [`USERS_FILE`].
    ///
    /// # Errors
    /// One of them is unreadable or invalid. Nothing has changed then.
    pub fn read_users(&mut self) -> Result<(), String> {
        // Everything that can fail comes before the first assignment.
        let own_text = self.read_own_users()?;
        let last_read = saved_files::parse_last_read(&self.saved.last_read).map(|[_, users]| users);
        let is_first_read = last_read.is_none();
        // A missing password file is an error, because it must not remove users. The exception is a server with its own file that
        // has read no user from the operator's: its data directory can date from when only its own file was read.
        let had_users = last_read
            .as_ref()
            .is_some_and(|it| !it.fingerprints.is_empty());
        let is_required = own_text.is_none() || had_users;
        let passwords = self.read_passwords(is_required)?;

        let file = saved_files::parse_users(passwords.as_deref().unwrap_or_default());
        let own = own_text.as_deref().map(saved_files::parse_users);
        let (mut users, markers) =
            build_layers(NameKind::User, file, last_read, own, &self.saved.edits);
        // The operator's file can contain users that were saved from the policy. Those must not count as edits.
        convert_users(&mut users, markers);
        // An empty file is probably being written, so it does not count as a deletion of the users that the policy holds.
        users.is_blank = passwords
            .as_ref()
            .is_some_and(|it| it.trim_ascii().is_empty());
        users.retired = std::mem::take(&mut self.users.retired);
        self.users = users;
        self.passwords_marker = markers.current;
        self.passwords = passwords;
        self.saved.users = own_text;
        // The next read needs these fingerprints to recognise edits.
        if is_first_read {
            self.record_last_read();
        }
        Ok(())
    }

    /// Reads and checks [`USERS_FILE`], if the overrides or the operator name it. Otherwise it is a leftover.
    fn read_own_users(&self) -> Result<Option<Vec<u8>>, String> {
        let is_configured =
            (self.password_path()).is_some_and(|it| os::is_same(&it, &self.users_file));
        if !self.names_users_file() && !is_configured {
            return Ok(None);
        }
        let text = read_optional(&self.users_file)?;
        if let Some(text) = &text {
            check_users(&self.users_file, text)?;
        }
        Ok(text)
    }

    /// Reads and checks the operator's password file, if one is configured. Unless it `is_required`, it may be missing.
    fn read_passwords(&self, is_required: bool) -> Result<Option<Vec<u8>>, String> {
        let Some(path) = self.password_file() else {
            return Ok(None);
        };
        match os::read(&path) {
            Ok(text) => check_users(&path, &text).map(|()| Some(text)),
            Err(error) if error.kind() == ErrorKind::NotFound && !is_required => Ok(None),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    /// Takes the lines of `keys` from a later read of the files. The edits of other keys stay unread.
    pub fn take_lines(&mut self, later: &MemberSources, keys: &BTreeSet<String>) {
        self.configured.retain(|it| !keys.contains(&it.name));
        let taken = later.configured.iter().filter(|it| keys.contains(&it.name));
        self.configured.extend(taken.cloned());
        for key in keys {
            self.settings.take_line(&later.settings, key);
            // Only the replaced line was misspelt. The new one must be able to count as an edit.
            self.settings.misspelt.remove(key);
        }
    }

    /// For each name that the policy `version` has changed, takes its line from `later`, a new read of the files, as already read.
    ///
    /// The command of that version thus wins over any edit that was made before it.
    pub fn discard_edits_before(&mut self, later: &MemberSources, policy: &Policy, version: i64) {
        // An entry has the version of the policy that last changed it.
        let [keys, users] = [&policy.settings, &policy.users].map(|entries| {
            let changed = entries.iter().filter(|(_, it)| it.version == version);
            BTreeSet::from_iter(changed.map(|(name, _)| name.clone()))
        });
        self.take_lines(later, &keys);
        keys.iter().for_each(|key| self.settings.discard_edit(key));
        for name in &users {
            self.users.take_line(&later.users, name);
            self.users.discard_edit(name);
        }
    }

    /// The operator's password file. It is `None` if the setting names the server's own.
    pub fn password_file(&self) -> Option<PathBuf> {
        self.password_path()
            .filter(|it| !os::is_same(it, &self.users_file))
    }

    /// The files that [`MemberSources::read_users`] reads.
    pub fn user_files(&self) -> impl Iterator<Item = PathBuf> {
        self.password_path()
            .into_iter()
            .chain([self.users_file.clone()])
    }

    /// The file that `sasl.passwordFile` names, which can be the server's own.
    fn password_path(&self) -> Option<PathBuf> {
        // Warnings about the path are reported when the configuration is built.
        let mut ignored_warnings = Values::default();
        Some(read::path_of(
            &mut ignored_warnings,
            &self.password_value()?,
        ))
    }

    /// The value of `sasl.passwordFile`: a local override, or else the operator's line. The policy never holds this key.
    fn password_value(&self) -> Option<Value> {
        let no_policy = Policy::default();
        match self.settings.decide(PASSWORD_FILE_KEY, &no_policy) {
            Decision::Local(Some(text)) => Some(Value {
                name: PASSWORD_FILE_KEY.to_owned(),
                text: text.to_owned(),
                origin: ValueOrigin::File {
                    path: self.overrides_file(),
                    // The line number is unknown.
                    line: 0,
                },
            }),
            _ => self
                .configured
                .iter()
                .find(|it| it.name == PASSWORD_FILE_KEY)
                .cloned(),
        }
    }

    /// Returns what to show for a value in force: the operator's password file stands for [`USERS_FILE`].
    pub(crate) fn shown(&self, value: &Value) -> Option<Value> {
        match value.name == PASSWORD_FILE_KEY {
            true => self.password_value(),
            false => Some(value.clone()),
        }
    }

    /// The settings and the users in the operator's files.
    pub fn operator_lines(&self) -> [&Lines; 2] {
        [&self.settings.file, &self.users.file]
    }

    /// The reloadable settings in the operator's files.
    pub fn setting_lines(&self) -> &Lines {
        &self.settings.file
    }

    /// The files that the server should have.
    pub fn saved(&self) -> &SavedFiles {
        &self.saved
    }

    /// The reloadable settings in force.
    pub(crate) fn values(&self, policy: &Policy) -> Values {
        let mut values = Values::default();
        for Value { name, text, origin } in self.configured.iter().cloned() {
            values.add_file_entry(name, text, origin);
        }
        add_overrides(&mut values, &self.overrides_file(), &self.overrides(policy));
        values
    }

    fn overrides_file(&self) -> PathBuf {
        self.users_file.with_file_name(OVERRIDES_FILE)
    }

    /// The text of the overrides in force. It differs from the saved one by the edits and by a later policy.
    pub(crate) fn overrides(&self, policy: &Policy) -> Vec<u8> {
        self.overrides_with(self.settings.overrides(policy))
    }

    /// The text of the overrides that a start cannot do without: those of this member alone, and those about access.
    pub(crate) fn essential_overrides(&self, policy: &Policy) -> Vec<u8> {
        let mut settings = self.settings.overrides(policy);
        settings.retain(|name, _| !is_replicated(name) || is_access_setting(name));
        self.overrides_with(settings)
    }

    /// The saved overrides, edited to have exactly `settings`. They name [`USERS_FILE`] if the server has users of its own.
    fn overrides_with(&self, settings: Lines) -> Vec<u8> {
        let users_file = self.saved.users.as_ref().map(|_| self.users_file.as_path());
        saved_files::with_settings(&self.saved.overrides, settings, users_file)
    }

    /// Whether the overrides name [`USERS_FILE`] as the password file.
    pub(crate) fn names_users_file(&self) -> bool {
        saved_files::names_users_file(&self.saved.overrides)
    }

    /// Whether [`USERS_FILE`] is on the disk.
    pub(crate) fn has_users_file(&self) -> bool {
        os::exists(&self.users_file)
    }

    /// The password hashes of the users in force.
    pub fn users(&self, policy: &Policy) -> Lines {
        self.users.values(policy)
    }

    /// The users in force as a password file, or `None` if nothing provides any.
    pub fn password_text(&self, policy: &Policy) -> Option<Vec<u8>> {
        password_text(
            &self.users,
            policy,
            [self.passwords.as_deref(), self.saved.users.as_deref()],
        )
    }

    /// Whether both have the same content of the files with users.
    pub fn has_same_users(&self, other: &MemberSources) -> bool {
        self.passwords == other.passwords && self.saved.users == other.saved.users
    }

    /// The latest version of `policy` that the files include: the overrides, or a `zoo.cfg` with a marker.
    pub fn saved_version(&self, policy: &Policy) -> i64 {
        policy
            .version_in(&self.saved.overrides)
            .max(self.config_marker.version_of(policy))
    }

    /// Whether there is a password file, even an empty one.
    pub fn has_passwords(&self) -> bool {
        self.passwords.is_some() || self.saved.users.is_some()
    }

    /// Whether the policy decides the password of a user.
    pub fn is_policy_user(&self, name: &str, policy: &Policy) -> bool {
        matches!(self.users.decide(name, policy), Decision::Policy(_))
    }

    /// The local overrides, from commands and from edits, of the names that the policy can hold.
    pub fn local_changes(&self, policy: &Policy) -> ChangeSet {
        let mut settings = self.settings.local_changes(policy);
        settings.retain(|name, _| is_replicated(name));
        ChangeSet {
            settings,
            users: self.users.local_changes(policy),
        }
    }

    /// The changed lines of the names that the policy holds. Undoing one restores the earlier state.
    pub fn pending_edits(&self, policy: &Policy) -> ChangeSet {
        ChangeSet {
            settings: self.settings.pending_edits(policy),
            users: self.users.pending_edits(policy),
        }
    }

    /// The pending edits that are no local overrides, because they change no value: the new line equals the policy's value, or
    /// the deleted line had no effect.
    pub fn idle_edits(&self, policy: &Policy) -> ChangeSet {
        let (mut edits, local) = (self.pending_edits(policy), self.local_changes(policy));
        (edits.settings).retain(|key, _| !local.settings.contains_key(key));
        (edits.users).retain(|name, _| !local.users.contains_key(name));
        edits
    }

    /// The operator's lines of the names that the policy holds.
    pub fn held_lines(&self, policy: &Policy) -> ChangeSet {
        ChangeSet {
            settings: self.settings.held_lines(policy),
            users: self.users.held_lines(policy),
        }
    }

    /// Includes a committed policy in the [saved files](MemberSources::saved), and remembers the operator's files as read.
    ///
    /// It changes no value in force, and writes nothing.
    pub fn settle(&mut self, policy: &Policy) {
        self.settle_layers(policy);
        self.format_saved_files(&policy.secret);
    }

    /// Settles in memory, without computing the content of the saved files.
    fn settle_layers(&mut self, policy: &Policy) {
        self.settings.settle(policy);
        self.users.settle(policy);
    }

    /// Computes the content of the saved files from the layers. `seed` generates the decoy, if neither password file has one.
    fn format_saved_files(&mut self, seed: &[u8; 32]) {
        let earlier = [self.passwords.as_deref(), self.saved.users.as_deref()];
        // The users come first, because the overrides name their file only if there is one.
        self.saved.users = (self.users.saved.as_ref())
            .map(|users| saved_files::format_users(users, earlier, seed));
        let MarkedLines { lines, marker } = self.settings.saved.clone().unwrap_or_default();
        self.saved.overrides = saved_files::with_marker(&self.overrides_with(lines), marker);
        self.saved.edits = edits_file::format([&self.settings, &self.users], &self.unset);
        self.record_last_read();
    }

    /// Computes the content of [`LAST_READ_FILE`].
    fn record_last_read(&mut self) {
        // Fingerprints only decide between an edit and an override. Without overrides every line applies, edited or not.
        if self.saved.overrides.is_empty() {
            return;
        }
        let read = |layers: &Layers, marker| LastRead {
            fingerprints: layers.last_read.clone(),
            marker,
        };
        let all = [
            read(&self.settings, self.config_marker),
            read(&self.users, self.passwords_marker),
        ];
        self.saved.last_read =
            saved_files::format_last_read(all, Marker::of(&self.saved.overrides).id);
    }
}

/// Combines an operator's file with what the server has saved about it. `edits` is the content of [`EDITS_FILE`].
///
/// `last_read` is `None` at the first read, and `saved` if the server has no file of its own.
fn build_layers(
    kind: NameKind,
    file: MarkedLines,
    last_read: Option<LastRead>,
    saved: Option<MarkedLines>,
    edits: &[u8],
) -> (Layers, FileMarkers) {
    let markers = FileMarkers {
        current: file.marker,
        last_read: last_read.as_ref().map(|it| it.marker),
    };
    let mut layers = Layers::new(kind, file.lines, last_read.map(|it| it.fingerprints), saved);
    edits_file::read_originals(edits, &mut layers);
    (layers, markers)
}

/// Omits all fields, because they have password hashes.
impl fmt::Debug for MemberSources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("MemberSources")
            .finish_non_exhaustive()
    }
}

/// Applies the policy to the one password file of a server that cannot reload.
pub fn password_text_under(policy: &Policy, passwords: Option<&[u8]>) -> Option<Vec<u8>> {
    let file = saved_files::parse_users(passwords.unwrap_or_default());
    // Such a server tracks no edits, and has no second file.
    let (last_read, saved, own_file) = (None, None, None);
    let users = Layers::new(NameKind::User, file.lines, last_read, saved);
    password_text(&users, policy, [passwords, own_file])
}

/// Returns a password file with the users in force. `files` has the content of the operator's file, and of the server's own.
fn password_text(users: &Layers, policy: &Policy, files: [Option<&[u8]>; 2]) -> Option<Vec<u8>> {
    let [operator_file, _] = files;
    let has_run_time_changes = users.saved.is_some() || !policy.users.is_empty();
    // Nothing overrides the operator's file, so it applies verbatim. Otherwise `files` only provide the decoy.
    if !has_run_time_changes {
        return operator_file.map(<[u8]>::to_vec);
    }
    let in_force = MarkedLines {
        lines: users.values(policy),
        // The text is not saved, so it needs no marker.
        marker: Marker::default(),
    };
    Some(saved_files::format_users(&in_force, files, &policy.secret))
}

/// Describes the settings and users that a server has saved in a data directory, without secrets. It skips an unreadable file.
pub fn describe_saved(data_dir: &Path) -> Vec<String> {
    let read = |name| os::read(&data_dir.join(name)).unwrap_or_default();
    let overrides = read(OVERRIDES_FILE);
    let settings = saved_files::parse_overrides(&overrides).lines.into_iter();
    let mut described =
        Vec::from_iter(settings.map(|(name, value)| format!("{name}={}", shown(&name, &value))));
    // A file of users that the overrides do not name is a leftover.
    if saved_files::names_users_file(&overrides) {
        let users = saved_files::parse_users(&read(USERS_FILE))
            .lines
            .into_keys();
        described.extend(users.map(|name| format!("user {name}")));
    }
    described
}

/// Reads a file, or returns `None` if there is no regular file at `path`.
fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, String> {
    let text = os::read_if_file(path).transpose();
    text.map_err(|error| format!("{}: {error}", path.display()))
}

/// Checks the syntax of a password file. `path` is for the error.
fn check_users(path: &Path, text: &[u8]) -> Result<(), String> {
    // The seed only generates a decoy, and these users are dropped.
    let unused_seed = [0; 32];
    let users = Users::read(text, unused_seed);
    users
        .map(drop)
        .map_err(|error| format!("{}: {error}", path.display()))
}
