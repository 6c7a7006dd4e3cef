//! Reads the files from which a member takes its reloadable settings and its users, and prepares the ones that it saves.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use zooid_sasl::Users;

use crate::misspelling::is_misspelt;
use crate::policy::{Policy, is_access_setting, is_replicated, is_stricter};
use crate::precedence::{Changes, Decision, Kind, LastRead, Layers, Lines, MarkedLines, Marker};
use crate::problem::{ValueOrigin, Warning, WarningSeverity};
use crate::reloadable::{
    OVERRIDES_FILE, USERS_FILE, add_overrides, explain_override, is_reloadable, shown,
};
use crate::saved_files::{self, LAST_READ_FILE, PASSWORD_FILE_KEY, SavedFiles};
use crate::values::{Value, Values};
use crate::{os, read};

/// The operator's lines, and what the server has saved beside them.
#[derive(Clone)]
pub struct MemberSources {
    settings: Layers,
    users: Layers,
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
pub struct PolicyEdits {
    /// By key.
    pub settings: Changes,
    /// A user's value is its lines of a password file.
    pub users: Changes,
}

/// A line of the operator's files that has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverriddenLine {
    /// The key, or `user NAME`.
    pub name: String,
    /// The value in force and the way back, without secrets. Messages put it after the name.
    pub explanation: String,
    /// Whether the line would refuse clients that the value in force admits.
    pub is_stricter: bool,
}

impl PolicyEdits {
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

impl OverriddenLine {
    /// Returns it as a warning about the configuration.
    pub fn warning(&self) -> Warning {
        Warning {
            level: WarningSeverity::Warning,
            origin: None,
            key: Some(self.name.clone()),
            text: self.explanation.clone(),
        }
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
        let overrides = read_optional(&data_dir.join(OVERRIDES_FILE))?.unwrap_or_default();
        let (mut saved, _) = saved_files::parse_overrides(&overrides);
        let has_replicated = saved.lines.keys().any(|name| is_replicated(name));
        if saved_files::may_be_incomplete(&overrides)
            && !has_replicated
            && file.is_some_and(os::is_writable)
        {
            // The missing lines are in the configuration file, and are no local removals.
            saved.marker = Marker::default();
        }
        // A tool may lack the permission. It then sees no edits.
        let last_read = os::read(&data_dir.join(LAST_READ_FILE)).unwrap_or_default();
        let (last_settings, last_users) = saved_files::parse_last_read(&last_read)
            .map(<(_, _)>::from)
            .unzip();
        let reloadable = values.all().filter(|(spec, _)| is_reloadable(spec.key));
        let configured = Vec::from_iter(reloadable.map(|(_, value)| value.clone()));
        let lines = MarkedLines {
            lines: configured
                .iter()
                .map(|it| (it.name.clone(), it.text.clone()))
                .collect(),
            marker: Marker::of(config),
        };
        let users_file = data_dir.join(USERS_FILE);
        Ok(MemberSources {
            settings: Layers::new(Kind::Setting, lines, last_settings, Some(saved)),
            users: Layers::new(Kind::User, MarkedLines::default(), last_users, None),
            configured,
            passwords: None,
            saved: SavedFiles {
                overrides,
                users: None,
                last_read,
            },
            users_file: std::path::absolute(&users_file).unwrap_or(users_file),
        })
    }

    /// A start takes a misspelt value for the default, as Java does. That must not spread to the other members.
    pub(crate) fn discard_misspelt_edits(&mut self) {
        for (name, line) in self.settings.edits(&Policy::default()) {
            if line.is_some_and(|line| is_misspelt(&name, &line)) {
                self.settings.discard_edit(&name);
            }
        }
    }

    /// Reads the operator's password file and [`USERS_FILE`].
    ///
    /// # Errors
    /// One of them is unreadable or invalid. Nothing has changed then.
    pub fn read_users(&mut self) -> Result<(), String> {
        let is_configured = self
            .password_path()
            .is_some_and(|it| os::is_same(&it, &self.users_file));
        let saved = match self.names_users_file() || is_configured {
            true => read_optional(&self.users_file)?,
            false => None,
        };
        if let Some(text) = &saved {
            check_users(&self.users_file, text)?;
        }
        let last_read = saved_files::parse_last_read(&self.saved.last_read).map(|[_, users]| users);
        let passwords = self.read_passwords(saved.is_some(), last_read.as_ref())?;
        let file = saved_files::parse_users(passwords.as_deref().unwrap_or_default());
        self.users = Layers::new(
            Kind::User,
            file,
            last_read,
            saved.as_deref().map(saved_files::parse_users),
        );
        self.users.is_blank = passwords
            .as_ref()
            .is_some_and(|it| it.trim_ascii().is_empty());
        self.passwords = passwords;
        self.saved.users = saved;
        self.record_last_read();
        Ok(())
    }

    fn read_passwords(
        &self,
        has_saved: bool,
        last_read: Option<&LastRead>,
    ) -> Result<Option<Vec<u8>>, String> {
        let Some(path) = self.password_file() else {
            return Ok(None);
        };
        // A missing file must not remove users. Earlier releases did not read it once they had their own.
        let is_needed = !has_saved || last_read.is_some_and(|it| !it.fingerprints.is_empty());
        match os::read(&path) {
            Ok(text) => check_users(&path, &text).map(|()| Some(text)),
            Err(error) if error.kind() == ErrorKind::NotFound && !is_needed => Ok(None),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    /// Lets the command that has committed `version` replace the edits that were in the files by then.
    pub fn discard_edits_before(&mut self, policy: &Policy, version: i64) {
        self.settings.discard_edits_before(policy, version);
        self.users.discard_edits_before(policy, version);
        self.record_last_read();
    }

    /// The operator's password file.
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

    fn password_path(&self) -> Option<PathBuf> {
        Some(read::path_of(
            &mut Values::default(),
            &self.password_value()?,
        ))
    }

    fn password_value(&self) -> Option<Value> {
        match self.settings.decide(PASSWORD_FILE_KEY, &Policy::default()) {
            Decision::Local(Some(text)) => Some(Value {
                name: PASSWORD_FILE_KEY.to_owned(),
                text: text.to_owned(),
                origin: ValueOrigin::File {
                    path: self.overrides_file(),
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
        [&self.settings.file.lines, &self.users.file.lines]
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

    /// Likewise, without the settings that the policy can hold and that do not concern access.
    pub(crate) fn essential_overrides(&self, policy: &Policy) -> Vec<u8> {
        let mut settings = self.settings.overrides(policy);
        settings.retain(|name, _| !is_replicated(name) || is_access_setting(name));
        self.overrides_with(settings)
    }

    fn overrides_with(&self, settings: Lines) -> Vec<u8> {
        let users_file = self.saved.users.as_ref().map(|_| self.users_file.as_path());
        saved_files::with_settings(&self.saved.overrides, settings, users_file)
    }

    /// Whether the overrides name [`USERS_FILE`] as the password file.
    pub(crate) fn names_users_file(&self) -> bool {
        saved_files::parse_overrides(&self.saved.overrides).1
    }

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

    /// The latest version of `policy` that the files include.
    pub fn saved_version(&self, policy: &Policy) -> i64 {
        policy
            .version_in(&self.saved.overrides)
            .max(self.settings.file.marker.version_of(policy))
    }

    /// Whether there is a password file, even an empty one.
    pub fn has_passwords(&self) -> bool {
        self.passwords.is_some() || self.saved.users.is_some()
    }

    /// Whether the policy decides the password of a user.
    pub fn is_policy_user(&self, name: &str, policy: &Policy) -> bool {
        matches!(self.users.decide(name, policy), Decision::Policy(_))
    }

    /// The overrides that only this member has, of the names that the policy can hold.
    pub fn local_changes(&self, policy: &Policy) -> PolicyEdits {
        let mut settings = self.settings.local_changes(policy);
        settings.retain(|name, _| is_replicated(name));
        PolicyEdits {
            settings,
            users: self.users.local_changes(policy),
        }
    }

    /// The edits that are in force on this member, and that the policy must get too.
    pub fn uncommitted_edits(&self, policy: &Policy) -> PolicyEdits {
        let mut settings = self.settings.uncommitted_edits(policy);
        // One of them can be invalid without the others, and would then close the members that have yet to read those.
        if settings.keys().any(|name| is_access_setting(name)) {
            let edits = self.settings.edits(policy).into_iter();
            settings.extend(edits.filter(|(name, line)| is_access_setting(name) && line.is_some()));
        }
        PolicyEdits {
            settings,
            users: self.users.uncommitted_edits(policy),
        }
    }

    /// The operator's lines that have no effect.
    pub fn overridden(&self, policy: &Policy) -> Vec<OverriddenLine> {
        [
            self.overridden_settings(policy),
            self.overridden_users(policy),
        ]
        .concat()
    }

    fn overridden_settings(&self, policy: &Policy) -> Vec<OverriddenLine> {
        let overridden = self.settings.overridden(policy).into_iter();
        let lines = overridden.filter_map(|(name, value)| {
            let value = value?;
            Some(OverriddenLine {
                explanation: explain_override(&name, &value),
                is_stricter: is_stricter(&name, self.settings.file.get(&name)?, &value),
                name,
            })
        });
        lines.collect()
    }

    pub(crate) fn overridden_users(&self, policy: &Policy) -> Vec<OverriddenLine> {
        let file = self.password_path().unwrap_or_default();
        let file = file.display();
        let lines = self.users.overridden(policy).into_iter().map(|(name, value)| {
            let explanation = match value {
                Some(_) => format!(
                    "its password in {file} has no effect, because a command has set another one. Set the same one in both, with \
                     `zooid user passwd {name}` or `zooid passwd {file} {name}`. Deleting its lines removes the user"
                ),
                None => format!(
                    "its lines in {file} have no effect, because a command has removed it. Delete them, or run `zooid user add {name}`"
                ),
            };
            OverriddenLine { name: format!("user {name}"), explanation, is_stricter: false }
        });
        lines.collect()
    }

    /// Warns of each setting and user that stays although its line was deleted. [`MemberSources::settle`] forgets them.
    pub fn ignored_deletions(&self, policy: &Policy) -> Vec<Warning> {
        let settings = self.settings.ignored_deletions(policy).into_iter().map(|(name, value)| {
            let text = format!(
                "deleting this line has no effect, because the policy has the value {}. To remove it on all members, run \
                 `zooid reload --unset {name}`",
                shown(&name, &value)
            );
            (name, text)
        });
        let users = self.users.ignored_deletions(policy).into_keys().map(|name| {
            let text = format!(
                "the password file no longer has this user, but the policy keeps it. To remove it, run `zooid user remove {name}`"
            );
            (format!("user {name}"), text)
        });
        let warning = |(name, text)| Warning {
            level: WarningSeverity::Warning,
            origin: None,
            key: Some(name),
            text,
        };
        settings.chain(users).map(warning).collect()
    }

    /// Describes each edit that ends a saved override, before the policy is known.
    pub(crate) fn explain_edits(&self) -> impl Iterator<Item = (String, String)> {
        self.settings
            .edits(&Policy::default())
            .into_iter()
            .filter_map(|(name, line)| {
                let saved = self
                    .settings
                    .saved
                    .as_ref()?
                    .get(&name)
                    .filter(|it| Some(*it) != line.as_deref())?;
                let saved = shown(&name, saved);
                let text = match line {
                    Some(_) => format!("this edit replaces the run-time value {saved}, on all members if the policy has it"),
                    None => format!("deleting this line removes the run-time value {saved} on all members, unless a later warning says otherwise"),
                };
                Some((name, text))
            })
    }

    /// Saves a committed policy, and remembers the operator's files as read, except for the uncommitted edits.
    pub fn settle(&mut self, policy: &Policy) {
        self.settle_layers(policy);
        self.format(&policy.secret);
    }

    fn settle_layers(&mut self, policy: &Policy) {
        let uncommitted = self.uncommitted_edits(policy);
        self.settings.settle(policy, &uncommitted.settings);
        self.users.settle(policy, &uncommitted.users);
    }

    /// Overrides a setting on this member. `None` returns to the operator's line.
    ///
    /// # Errors
    /// The new password file is invalid.
    pub fn set(&mut self, name: &str, value: Option<&str>, policy: &Policy) -> Result<(), String> {
        let is_password_file = name == PASSWORD_FILE_KEY;
        self.settle_layers(policy);
        self.settings.set_local(name, value);
        if is_password_file && value.is_none() {
            self.users.saved = None;
            self.saved.users = None;
        }
        if is_password_file {
            self.passwords = self.read_passwords(false, None)?;
            self.users.file =
                saved_files::parse_users(self.passwords.as_deref().unwrap_or_default());
            self.users.is_blank = false;
        }
        self.settle(policy);
        Ok(())
    }

    /// Whether `--unset` can only be meant for the operator's line. That includes one that release 0.1.2 has saved.
    pub fn is_only_in_file(&self, name: &str, policy: &Policy) -> bool {
        let Some(line) = self.settings.file.get(name) else {
            return false;
        };
        let is_local = matches!(self.settings.decide(name, policy), Decision::Local(_))
            || name == PASSWORD_FILE_KEY && self.users.saved.is_some();
        match policy.settings.get(name) {
            Some(entry) => {
                entry.value.as_deref() == Some(line)
                    && self.settings.file.marker != Marker::default()
            }
            None => !is_local,
        }
    }

    /// Overrides a user on this member. `seed` gives a first user the same decoy on all members.
    ///
    /// # Errors
    /// The lines are invalid.
    pub fn set_user(
        &mut self,
        name: &str,
        lines: Option<&str>,
        policy: &Policy,
        seed: &[u8; 32],
    ) -> Result<(), String> {
        self.settle_layers(policy);
        self.users.set_local(name, lines);
        self.format(seed);
        check_users(
            &self.users_file,
            self.saved.users.as_deref().unwrap_or_default(),
        )
    }

    /// Brings the saved files up to date with the layers.
    fn format(&mut self, seed: &[u8; 32]) {
        let earlier = [self.passwords.as_deref(), self.saved.users.as_deref()];
        self.saved.users = (self.users.saved.as_ref())
            .map(|users| saved_files::format_users(users, earlier, seed));
        let MarkedLines { lines, marker } = self.settings.saved.clone().unwrap_or_default();
        self.saved.overrides = saved_files::with_marker(&self.overrides_with(lines), marker);
        self.record_last_read();
    }

    fn record_last_read(&mut self) {
        if !self.saved.overrides.is_empty() {
            self.saved.last_read =
                saved_files::format_last_read([&self.settings.last_read, &self.users.last_read]);
        }
    }
}

/// It has password hashes.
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
    password_text(
        &Layers::new(Kind::User, file, None, None),
        policy,
        [passwords, None],
    )
}

fn password_text(users: &Layers, policy: &Policy, files: [Option<&[u8]>; 2]) -> Option<Vec<u8>> {
    if users.saved.is_none() && policy.users.is_empty() {
        return files[0].map(<[u8]>::to_vec);
    }
    let in_force = MarkedLines {
        lines: users.values(policy),
        marker: Marker::default(),
    };
    Some(saved_files::format_users(&in_force, files, &policy.secret))
}

/// Describes the settings and users that a server has saved in a data directory, without secrets.
pub fn describe_saved(data_dir: &Path) -> Vec<String> {
    let read = |name| os::read(&data_dir.join(name)).unwrap_or_default();
    let (settings, names_users) = saved_files::parse_overrides(&read(OVERRIDES_FILE));
    let users = saved_files::parse_users(&read(USERS_FILE))
        .lines
        .into_keys()
        .filter(|_| names_users);
    let settings =
        (settings.lines.iter()).map(|(name, value)| format!("{name}={}", shown(name, value)));
    settings
        .chain(users.map(|name| format!("user {name}")))
        .collect()
}

fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, String> {
    let text = os::read_if_file(path).transpose();
    text.map_err(|error| format!("{}: {error}", path.display()))
}

fn check_users(path: &Path, text: &[u8]) -> Result<(), String> {
    let users = Users::read(text, [0; 32]);
    users
        .map(drop)
        .map_err(|error| format!("{}: {error}", path.display()))
}
