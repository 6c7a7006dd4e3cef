//! Decides the value of each reloadable setting and of each user, without I/O.
//!
//! A local override precedes the policy, which precedes the operator's file. The last change of a name wins: the
//! server's own files have the version of the policy that they include, and a later entry ends a local override.
//!
//! While an edit is pending, the member remembers the [`Original`] state to which an undo returns.
//!
//! A user's line is *retired* once a command has replaced it. It never counts as an edit again.

use std::collections::{BTreeMap, BTreeSet};

use crate::overrides::policy::{Policy, PolicyEntry, is_stricter_without};

/// The values of settings, or the password hashes of users, by name.
pub type Lines = BTreeMap<String, String>;

/// New values by name. `None` removes one.
pub type Changes = BTreeMap<String, Option<String>>;

/// The fingerprints of lines, by name.
pub(crate) type Fingerprints = BTreeMap<String, u64>;

/// The two kinds of names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameKind {
    /// Removing it from the policy uncovers the operator's line.
    Setting,
    /// Removing it from the policy hides the operator's lines.
    User,
}

/// The version of a policy that a file includes. The default includes none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) id: i64,
    pub(crate) version: i64,
}

/// The lines of a file, with its marker.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct MarkedLines {
    pub(crate) lines: Lines,
    pub(crate) marker: Marker,
}

/// The state of a name before its pending edits.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Original {
    /// The fingerprint of the operator's line.
    pub(crate) line: Option<u64>,
    /// The value in the server's own file.
    pub(crate) saved: Option<String>,
}

/// Where the value of a name comes from. `None` is a removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision<'a> {
    /// The operator's file, because the line was edited.
    Edit,
    /// A command that only this member has.
    Local(Option<&'a str>),
    /// The policy, which holds the name.
    Policy(Option<&'a str>),
    /// The operator's file, because nothing overrides it.
    File,
}

/// Everything but the policy that decides the names of one kind.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Layers {
    pub(crate) kind: NameKind,
    /// The operator's lines.
    pub(crate) file: Lines,
    /// Those lines when the server last saved its own files.
    pub(crate) last_read: Fingerprints,
    /// The server's own file: the overrides in force, or all users.
    pub(crate) saved: Option<MarkedLines>,
    /// The names with a pending edit, which `last_read` and `saved` already include.
    pub(crate) originals: BTreeMap<String, Original>,
    /// The retired lines, each as a user and a fingerprint.
    pub(crate) retired: BTreeSet<(String, u64)>,
    /// Whether `file` has no content at all, as while a tool writes it or after one has failed.
    pub(crate) is_blank: bool,
    /// The lines that a start takes for the default, as Java does.
    pub(crate) misspelt: BTreeSet<String>,
}

impl Marker {
    /// The version of `policy` that the file includes. It is 0 if the marker is absent, or is that of another ensemble's policy.
    pub(crate) fn version_of(self, policy: &Policy) -> i64 {
        if self.id == policy.id {
            self.version
        } else {
            0
        }
    }

    /// The marker after `policy` is saved. It never goes back, even if a wipe or a restore brings back an older policy or none.
    fn advanced_to(self, policy: &Policy) -> Marker {
        // A marker of another ensemble's policy counts as version 0, so any committed policy replaces it.
        if policy.version <= self.version_of(policy) {
            return self;
        }
        Marker {
            id: policy.id,
            version: policy.version,
        }
    }
}

impl MarkedLines {
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.lines.get(name).map(String::as_str)
    }
}

impl Layers {
    /// Creates layers without pending edits. A file without `last_read` is read for the first time, so none of its lines is an edit.
    pub(crate) fn new(
        kind: NameKind,
        file: Lines,
        last_read: Option<Fingerprints>,
        saved: Option<MarkedLines>,
    ) -> Layers {
        Layers {
            kind,
            last_read: last_read.unwrap_or_else(|| kind.fingerprints(&file)),
            file,
            saved,
            originals: BTreeMap::new(),
            retired: BTreeSet::new(),
            is_blank: false,
            misspelt: BTreeSet::new(),
        }
    }

    /// Decides where the value of `name` comes from: an edit, a local command, the policy or the file, in that order.
    pub(crate) fn decide<'a>(&'a self, name: &str, policy: &'a Policy) -> Decision<'a> {
        // An entry of the policy that this member has not saved yet counts as the last change, and wins over both local kinds.
        if self.includes_last_change(name, policy) {
            // Deleting a line that had no effect only tidies the file, so it must not end the override.
            let is_tidied = !self.file.contains_key(name) && !self.was_in_force(name, policy);
            if self.is_edited(name, policy) && !is_tidied {
                return Decision::Edit;
            }
            if let Some(value) = self.local_override(name, policy) {
                return Decision::Local(value);
            }
        }
        match self.held(name, policy) {
            Some(value) => Decision::Policy(value),
            None => Decision::File,
        }
    }

    /// Whether the member has saved the policy's last change of `name`. Only then is a change of its own the later one.
    ///
    /// It is also true if the policy has never changed `name`.
    fn includes_last_change(&self, name: &str, policy: &Policy) -> bool {
        let included = (self.saved.as_ref()).map_or(0, |it| it.marker.version_of(policy));
        let entry = self.entries(policy).get(name);
        entry.is_none_or(|it| it.version <= included)
    }

    /// Whether the operator has added, changed or deleted the line of `name`.
    fn is_edited(&self, name: &str, policy: &Policy) -> bool {
        self.current_line(name, policy) != self.original_line(name)
    }

    /// The fingerprint of the operator's line. A misspelt line, a retired line or a blank file counts as unchanged, so that a
    /// mistake ends no override.
    fn current_line(&self, name: &str, policy: &Policy) -> Option<u64> {
        // Only a held name has an override to protect. For the others, a blank file deletes the line.
        let is_blanked = self.is_blank && self.held(name, policy).is_some();
        if is_blanked || self.misspelt.contains(name) || self.is_retired(name, policy) {
            return self.original_line(name);
        }
        self.fingerprint(self.line(name))
    }

    /// Whether the operator's line is a password that a command has replaced, and that the policy has not returned to.
    fn is_retired(&self, name: &str, policy: &Policy) -> bool {
        let (Some(line), Some(held)) = (self.fingerprint(self.line(name)), self.held(name, policy))
        else {
            return false;
        };
        self.fingerprint(held) != Some(line) && self.retired.contains(&(name.to_owned(), line))
    }

    /// Retires the original line of each user whose password a command has set or removed.
    fn retire_lines(&mut self, policy: &Policy) {
        if self.kind != NameKind::User {
            return;
        }
        for (name, entry) in &policy.users {
            let replaced = self.original_line(name).filter(|_| !entry.is_edit);
            self.retired
                .extend(replaced.map(|line| (name.clone(), line)));
            if let Some(current) = self.fingerprint(entry.value.as_deref()) {
                self.retired.remove(&(name.clone(), current));
            }
        }
    }

    /// The fingerprint of the operator's line before any pending edit.
    fn original_line(&self, name: &str) -> Option<u64> {
        match self.originals.get(name) {
            Some(original) => original.line,
            None => self.last_read.get(name).copied(),
        }
    }

    /// The saved value before any pending edit.
    fn original_saved(&self, name: &str) -> Option<&str> {
        match self.originals.get(name) {
            Some(original) => original.saved.as_deref(),
            None => self.saved_value(name),
        }
    }

    /// Whether the original line provided the value in force, so that deleting it removes the value.
    fn was_in_force(&self, name: &str, policy: &Policy) -> bool {
        // A saved value that differs from the line has overridden it.
        let equals_saved = self.fingerprint(self.original_saved(name)) == self.original_line(name);
        equals_saved && !self.only_repeats_command(name, policy)
    }

    /// Whether a line that equals the value in force is only a copy of a setting that a command has put in the policy.
    ///
    /// Deleting a copy changes nothing. A user, or a setting that grants an access, is never taken for a copy, because the operator
    /// may delete its line to revoke that access.
    fn only_repeats_command(&self, name: &str, policy: &Policy) -> bool {
        let Some(entry) = self.entries(policy).get(name) else {
            return false;
        };
        // The value admits no client that would be refused without it.
        let grants_nothing = |value: &str| !is_stricter_without(name, value);
        // An entry with `is_edit` came from the operator's lines, so the line is its source and no copy.
        self.kind == NameKind::Setting
            && !entry.is_edit
            && entry.value.as_deref().is_some_and(grants_nothing)
    }

    /// The value that a command has given `name` on this member alone. `Some(None)` is a removal, and `None` no command.
    ///
    /// No file marks such an override. It is a saved value that differs from what settling alone would have saved.
    fn local_override(&self, name: &str, policy: &Policy) -> Option<Option<&str>> {
        let has_own_file = self.saved.is_some();
        // Settling saves the policy's value of a held name. For any other name it saves the line of a user, because that file has
        // all users, and nothing for a setting. A setting with an original is the exception: its saved value may be a copy of its line.
        let copies_line = self.kind == NameKind::User || self.originals.contains_key(name);
        let without_command = match self.held(name, policy) {
            Some(value) => self.fingerprint(value),
            None if copies_line => self.original_line(name),
            None => None,
        };
        // Both sides are from before any pending edit, so that an edit is not mistaken for a command.
        let saved = self.original_saved(name);
        // Without an own file nothing is saved, which would otherwise look like a removal.
        (has_own_file && self.fingerprint(saved) != without_command).then_some(saved)
    }

    /// The policy's value of `name`, if that overrides the file. `Some(None)` is a removed user, whose lines are hidden.
    ///
    /// A removed setting is not held, because its line applies again.
    pub(crate) fn held<'p>(&self, name: &str, policy: &'p Policy) -> Option<Option<&'p str>> {
        let value = self.entries(policy).get(name)?.value.as_deref();
        let is_removed_setting = value.is_none() && self.kind == NameKind::Setting;
        (!is_removed_setting).then_some(value)
    }

    /// The operator's line.
    pub(crate) fn line(&self, name: &str) -> Option<&str> {
        self.file.get(name).map(String::as_str)
    }

    /// The value in the server's own file.
    pub(crate) fn saved_value(&self, name: &str) -> Option<&str> {
        self.saved.as_ref()?.get(name)
    }

    /// The value in force.
    pub(crate) fn value<'a>(&'a self, name: &str, policy: &'a Policy) -> Option<&'a str> {
        match self.decide(name, policy) {
            Decision::Edit | Decision::File => self.line(name),
            // Removing a setting uncovers its line, while removing a user hides it.
            Decision::Local(None) if self.kind == NameKind::Setting => self.line(name),
            Decision::Local(value) | Decision::Policy(value) => value,
        }
    }

    /// The values in force.
    pub(crate) fn values(&self, policy: &Policy) -> Lines {
        self.map_names(policy, |name| Some(self.value(name, policy)?.to_owned()))
    }

    /// The values that override the file.
    pub(crate) fn overrides(&self, policy: &Policy) -> Lines {
        self.map_names(policy, |name| match self.decide(name, policy) {
            Decision::Local(value) | Decision::Policy(value) => value.map(str::to_owned),
            Decision::Edit | Decision::File => None,
        })
    }

    /// The values that are in force instead of the operator's lines. `None` is a removed user.
    pub(crate) fn overridden(&self, policy: &Policy) -> Changes {
        self.map_names(policy, |name| {
            let (line, value) = (self.line(name)?, self.value(name, policy));
            (self.fingerprint(value) != self.fingerprint(Some(line)))
                .then(|| value.map(str::to_owned))
        })
    }

    /// The values that stay in force, although their lines have just been deleted.
    pub(crate) fn ignored_deletions(&self, policy: &Policy) -> Lines {
        self.map_names(policy, |name| {
            let (old_line, value) = (*self.last_read.get(name)?, self.value(name, policy)?);
            let is_deleted = self.line(name).is_none();
            // Deleting an overridden setting is the usual way to keep the override, so that is only surprising if the deleted value
            // itself stays. Deleting a user may be a revocation, so it always is.
            let is_surprising =
                self.kind == NameKind::User || self.kind.fingerprint(value) == old_line;
            (is_deleted && is_surprising).then(|| value.to_owned())
        })
    }

    /// The local overrides, from commands and from edits.
    pub(crate) fn local_changes(&self, policy: &Policy) -> Changes {
        self.map_names(policy, |name| {
            let value = match self.decide(name, policy) {
                Decision::Local(value) => value,
                Decision::Edit => {
                    // An edit is an override only where it differs from a value that the policy holds.
                    let (held, line) = (self.held(name, policy)?, self.line(name));
                    if self.fingerprint(held) == self.fingerprint(line) {
                        return None;
                    }
                    line
                }
                Decision::Policy(_) | Decision::File => return None,
            };
            Some(value.map(str::to_owned))
        })
    }

    /// The operator's line of each name that the policy holds, or `None` where it has none.
    pub(crate) fn held_lines(&self, policy: &Policy) -> Changes {
        self.map_names(policy, |name| {
            let is_held = self.held(name, policy).is_some();
            is_held.then(|| self.line(name).map(str::to_owned))
        })
    }

    /// The changed lines of the names that the policy holds, whether or not they change a value.
    pub(crate) fn pending_edits(&self, policy: &Policy) -> Changes {
        self.map_names(policy, |name| {
            let is_pending = self.held(name, policy).is_some()
                && self.includes_last_change(name, policy)
                && self.is_edited(name, policy);
            is_pending.then(|| self.line(name).map(str::to_owned))
        })
    }

    /// Saves the values in force under a committed policy, and remembers the file as read. No value changes.
    pub(crate) fn settle(&mut self, policy: &Policy) {
        // All three depend on the old state, so they are computed before any is assigned.
        let lines = self.map_names(policy, |name| {
            Some(self.value_to_save(name, policy)?.to_owned())
        });
        let last_read = self.map_names(policy, |name| self.current_line(name, policy));
        let originals = self.pending_edits(policy).into_keys().map(|name| {
            let original = Original {
                line: self.original_line(&name),
                saved: self.original_saved(&name).map(str::to_owned),
            };
            (name, original)
        });
        let originals = originals.collect();
        // A command replaces both the line from before a pending edit, and the line that this call makes the original.
        self.retire_lines(policy);
        (self.originals, self.last_read) = (originals, last_read);
        self.retire_lines(policy);
        // Until a command has changed a name of this kind, the operator's file has everything.
        let needs_own_file = self.saved.is_some() || !self.entries(policy).is_empty();
        if needs_own_file {
            let old = self.saved.as_ref().map(|it| it.marker).unwrap_or_default();
            let marker = old.advanced_to(policy);
            self.saved = Some(MarkedLines { lines, marker });
        }
    }

    /// What the server's own file must have for `name`: every user in force, but only the settings that override a line.
    fn value_to_save<'a>(&'a self, name: &str, policy: &'a Policy) -> Option<&'a str> {
        if self.kind == NameKind::User {
            return self.value(name, policy);
        }
        match self.decide(name, policy) {
            Decision::Local(value) | Decision::Policy(value) => value,
            // A pending edit. If nothing were saved for a held name, `local_override` would take that for a command's removal.
            Decision::Edit if self.held(name, policy).is_some() => self.line(name),
            Decision::Edit | Decision::File => None,
        }
    }

    /// Overrides `name` on this member, which also ends an edit of it. The layers must be [settled](Layers::settle).
    pub(crate) fn set_local(&mut self, name: &str, value: Option<&str>) {
        self.discard_edit(name);
        // The server's own file of users begins as a copy of the operator's. Settings always have `saved`, even without a file.
        let saved = self.saved.get_or_insert_with(|| MarkedLines {
            lines: self.file.clone(),
            marker: Marker::default(),
        });
        set(&mut saved.lines, name, value.map(str::to_owned));
    }

    /// Remembers the line of `name` as read, so that it changes nothing and cannot be undone.
    pub(crate) fn discard_edit(&mut self, name: &str) {
        let line = self.fingerprint(self.line(name));
        set(&mut self.last_read, name, line);
        self.originals.remove(name);
    }

    /// Takes the line of `name` from a later read of the file.
    pub(crate) fn take_line(&mut self, later: &Layers, name: &str) {
        set(&mut self.file, name, later.file.get(name).cloned());
    }

    /// Calls `map` for each name that any layer or the policy has, and collects the values that it returns.
    fn map_names<T>(
        &self,
        policy: &Policy,
        map: impl Fn(&str) -> Option<T>,
    ) -> BTreeMap<String, T> {
        let mut names = BTreeSet::from_iter(self.file.keys());
        names.extend(self.last_read.keys().chain(self.originals.keys()));
        names.extend(self.saved.iter().flat_map(|it| it.lines.keys()));
        names.extend(self.entries(policy).keys());
        let mapped = names
            .into_iter()
            .filter_map(|name| Some((name.clone(), map(name)?)));
        mapped.collect()
    }

    /// The policy's entries of this kind.
    fn entries<'p>(&self, policy: &'p Policy) -> &'p BTreeMap<String, PolicyEntry> {
        match self.kind {
            NameKind::Setting => &policy.settings,
            NameKind::User => &policy.users,
        }
    }

    pub(crate) fn fingerprint(&self, value: Option<&str>) -> Option<u64> {
        value.map(|value| self.kind.fingerprint(value))
    }
}

impl NameKind {
    /// Hashes a line, with equal results for lines with the same effect. The result is stored, so it must not change.
    fn fingerprint(self, value: &str) -> u64 {
        let value = match self {
            NameKind::Setting => value,
            NameKind::User => comparable_hash(value),
        };
        let mix = |hash, byte| zooid_proto::random::mix(hash ^ u64::from(byte));
        value.bytes().fold(0, mix)
    }

    pub(crate) fn fingerprints(self, lines: &Lines) -> Fingerprints {
        let all = lines.iter();
        all.map(|(name, value)| (name.clone(), self.fingerprint(value)))
            .collect()
    }
}

/// The part of a user's lines that is equal wherever the passwords are equal, if there is one. Otherwise all of its lines.
///
/// That part is the DIGEST-MD5 hash, which has no salt. It does not cover an old password, which a user can keep as a second valid
/// one during a rotation, so all lines count then.
pub fn comparable_hash(lines: &str) -> &str {
    if zooid_sasl::has_old_password(lines) {
        return lines;
    }
    // Only a SCRAM line, `NAME:SCRAM-SHA-256$ITERATIONS:SALT$KEY:KEY`, has a `$` in its hash.
    let is_salted = |line: &str| line.contains('$');
    lines.lines().find(|line| !is_salted(line)).unwrap_or(lines)
}

/// Inserts `value`, or removes the name for `None`.
fn set<T>(map: &mut BTreeMap<String, T>, name: &str, value: Option<T>) {
    match value {
        Some(value) => map.insert(name.to_owned(), value),
        None => map.remove(name),
    };
}
