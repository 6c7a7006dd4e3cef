//! Decides the value of each reloadable setting and of each user, without I/O.
//!
//! A local override precedes the policy, which precedes the operator's file. The last change of a name wins: the
//! server's own files have the version of the policy that they include, and a later entry replaces an override or an edit.

use std::collections::{BTreeMap, BTreeSet};

use crate::policy::{Policy, PolicyEntry, is_stricter_without};

/// The values of settings, or the password hashes of users, by name.
pub type Lines = BTreeMap<String, String>;

/// New values by name. `None` removes one.
pub type Changes = BTreeMap<String, Option<String>>;

/// The two kinds of names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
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

/// What a member remembers of an operator's file, to recognise an edit.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct LastRead {
    pub(crate) fingerprints: BTreeMap<String, u64>,
    pub(crate) marker: Marker,
    /// The ID of the policy under which the file was read, or 0.
    pub(crate) policy_id: i64,
}

/// Where the value of a name comes from. `None` is a removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision<'a> {
    /// The operator's file, because the line was edited.
    Edit,
    /// A change that only this member has.
    Local(Option<&'a str>),
    Policy(Option<&'a str>),
    /// The operator's file, because nothing overrides it.
    File,
}

/// Everything but the policy that decides the names of one kind.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Layers {
    pub(crate) kind: Kind,
    /// The operator's lines. They have a marker only if release 0.1.2 has saved the policy among them.
    pub(crate) file: MarkedLines,
    pub(crate) last_read: LastRead,
    /// Whether `file` has no content at all, as while a tool writes it or after one has failed.
    pub(crate) is_blank: bool,
    /// The server's own file: the policy's and the local values of settings, or all users.
    pub(crate) saved: Option<MarkedLines>,
}

impl Marker {
    /// The version of `policy` that the file includes, or 0.
    pub(crate) fn version_of(self, policy: &Policy) -> i64 {
        if self.id == policy.id {
            self.version
        } else {
            0
        }
    }
}

impl MarkedLines {
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.lines.get(name).map(String::as_str)
    }
}

impl Layers {
    /// A file without `last_read` is read for the first time, so none of its lines is an edit.
    pub(crate) fn new(
        kind: Kind,
        file: MarkedLines,
        last_read: Option<LastRead>,
        saved: Option<MarkedLines>,
    ) -> Layers {
        let last_read = last_read.unwrap_or_else(|| LastRead {
            fingerprints: (file.lines.iter())
                .map(|(name, value)| (name.clone(), kind.fingerprint(value)))
                .collect(),
            marker: file.marker,
            policy_id: 0,
        });
        Layers {
            kind,
            file,
            last_read,
            is_blank: false,
            saved,
        }
    }

    /// Decides where the value of `name` comes from.
    pub(crate) fn decide<'a>(&'a self, name: &str, policy: &'a Policy) -> Decision<'a> {
        // Nothing shows whether an edit is later than a change that the member has missed, so that change wins.
        let included = self
            .saved
            .as_ref()
            .map_or(0, |it| it.marker.version_of(policy));
        if self.is_edited(name, policy) && self.changed_at(name, policy) <= included {
            return Decision::Edit;
        }
        self.decide_without_edit(name, policy)
    }

    fn decide_without_edit<'a>(&'a self, name: &str, policy: &'a Policy) -> Decision<'a> {
        match (self.local(name, policy), self.held(name, policy)) {
            (Some(value), _) => Decision::Local(value),
            (None, Some(value)) => Decision::Policy(value),
            (None, None) => Decision::File,
        }
    }

    fn is_edited(&self, name: &str, policy: &Policy) -> bool {
        let (line, last_read) = (
            self.fingerprint(self.file.get(name)),
            self.last_read.fingerprints.get(name).copied(),
        );
        // Release 0.1.2 changes the marker when it writes the file, and a tool that regenerates the file drops it. The
        // lines that either adds or removes are then those of the policy, not the operator's.
        let is_rewritten = self.file.marker != self.last_read.marker;
        // A host that joins may have run another server before. For this policy, its file is new.
        let is_new = self.last_read.policy_id != policy.id;
        let is_held = self.held(name, policy).is_some();
        if line == last_read || is_held && (is_rewritten || is_new || self.is_blank) {
            return false;
        }
        if self.kind == Kind::User {
            return true;
        }
        !is_rewritten && (line.is_some() || self.has_set_value(name, policy))
    }

    /// Whether the setting in force came from the line that was last read. Only then does deleting that line unset it.
    fn has_set_value(&self, name: &str, policy: &Policy) -> bool {
        let saved = self.fingerprint(self.saved.as_ref().and_then(|it| it.get(name)));
        let is_overridden =
            saved.is_some() && saved != self.last_read.fingerprints.get(name).copied();
        let entry = self.entries(policy).get(name);
        // Deleting a copy of a command's value undoes a canary, unless it is meant to revoke an access.
        let is_command = (entry.filter(|it| !it.is_edit))
            .and_then(|it| it.value.as_deref())
            .is_some_and(|value| !is_stricter_without(name, value));
        // Release 0.1.2 has saved its commands as lines of the file.
        !is_overridden && (!is_command || self.file.marker != Marker::default())
    }

    /// The values that stay in force, although a line with the same value has just been deleted.
    pub(crate) fn ignored_deletions(&self, policy: &Policy) -> Lines {
        self.select(policy, |name| {
            let last_read = *self.last_read.fingerprints.get(name)?;
            let value = self.value(name, policy)?;
            (self.file.get(name).is_none() && self.kind.fingerprint(value) == last_read)
                .then(|| value.to_owned())
        })
    }

    /// The local override of `name`: a saved value that differs from what was saved for the policy or the file.
    fn local<'a>(&'a self, name: &str, policy: &Policy) -> Option<Option<&'a str>> {
        let held = self.held(name, policy);
        let is_current =
            |it: &&MarkedLines| it.marker.version_of(policy) >= self.changed_at(name, policy);
        let written_by_0_1_2 = Some(&self.file).filter(|_| held.is_some());
        let value = self
            .saved
            .iter()
            .chain(written_by_0_1_2)
            .find(is_current)?
            .get(name);
        // After a rollback, that release moves each setting that it changes from the server's file to the operator's.
        let moved = written_by_0_1_2.filter(|it| self.kind == Kind::Setting && is_current(it));
        let value = value.or_else(|| moved?.get(name));
        let expected = match (held, self.kind) {
            (Some(value), _) => self.fingerprint(value),
            (None, Kind::Setting) => None,
            (None, Kind::User) => self.last_read.fingerprints.get(name).copied(),
        };
        (self.fingerprint(value) != expected).then_some(value)
    }

    /// The policy's value of `name`, if that overrides the file.
    pub(crate) fn held<'p>(&self, name: &str, policy: &'p Policy) -> Option<Option<&'p str>> {
        let value = self.entries(policy).get(name)?.value.as_deref();
        (value.is_some() || self.kind == Kind::User).then_some(value)
    }

    /// The value in force.
    pub(crate) fn value<'a>(&'a self, name: &str, policy: &'a Policy) -> Option<&'a str> {
        self.value_of(name, self.decide(name, policy))
    }

    fn value_of<'a>(&'a self, name: &str, decision: Decision<'a>) -> Option<&'a str> {
        match (decision, self.kind) {
            (Decision::Edit | Decision::File, _) | (Decision::Local(None), Kind::Setting) => {
                self.file.get(name)
            }
            (Decision::Local(value) | Decision::Policy(value), _) => value,
        }
    }

    /// The values in force.
    pub(crate) fn values(&self, policy: &Policy) -> Lines {
        self.select(policy, |name| Some(self.value(name, policy)?.to_owned()))
    }

    /// The values that override the file.
    pub(crate) fn overrides(&self, policy: &Policy) -> Lines {
        self.select(policy, |name| match self.decide(name, policy) {
            Decision::Local(value) | Decision::Policy(value) => value.map(str::to_owned),
            Decision::Edit | Decision::File => None,
        })
    }

    /// The values that are in force instead of the operator's lines.
    pub(crate) fn overridden(&self, policy: &Policy) -> Changes {
        self.select(policy, |name| {
            let line = self.file.get(name)?;
            let value = self.value(name, policy);
            (self.fingerprint(value) != self.fingerprint(Some(line)))
                .then(|| value.map(str::to_owned))
        })
    }

    pub(crate) fn local_changes(&self, policy: &Policy) -> Changes {
        self.select(policy, |name| match self.decide(name, policy) {
            Decision::Local(value) => Some(value.map(str::to_owned)),
            _ => None,
        })
    }

    pub(crate) fn edits(&self, policy: &Policy) -> Changes {
        self.select(policy, |name| {
            (self.decide(name, policy) == Decision::Edit)
                .then(|| self.file.get(name).map(str::to_owned))
        })
    }

    /// The edits of names for which the policy has another value.
    pub(crate) fn uncommitted_edits(&self, policy: &Policy) -> Changes {
        let mut edits = self.edits(policy);
        edits.retain(|name, line| {
            let held = self.held(name, policy);
            held.is_some_and(|value| self.fingerprint(value) != self.fingerprint(line.as_deref()))
        });
        edits
    }

    /// Saves a committed policy, and remembers the file as read, except for the `uncommitted` edits. No value changes.
    pub(crate) fn settle(&mut self, policy: &Policy, uncommitted: &Changes) {
        let lines = self.select(policy, |name| {
            let decision = match uncommitted.contains_key(name) {
                true => self.decide_without_edit(name, policy),
                false => self.decide(name, policy),
            };
            let value = match (self.kind, decision) {
                (Kind::User, _) => self.value_of(name, decision),
                (Kind::Setting, Decision::Local(value)) => value,
                (Kind::Setting, _) => self.held(name, policy).flatten(),
            };
            value.map(str::to_owned)
        });
        let stays_unread = |name: &str| {
            uncommitted.contains_key(name) || self.is_blank && self.held(name, policy).is_some()
        };
        let fingerprints = self.select(policy, |name| match stays_unread(name) {
            true => self.last_read.fingerprints.get(name).copied(),
            false => self.fingerprint(self.file.get(name)),
        });
        if self.saved.is_some() || !self.entries(policy).is_empty() {
            let old = self.saved.as_ref().map(|it| it.marker).unwrap_or_default();
            // The tree is behind the files after a wipe or an exact restore.
            let marker = match policy.version > old.version_of(policy) {
                true => Marker {
                    id: policy.id,
                    version: policy.version,
                },
                false => old,
            };
            self.saved = Some(MarkedLines { lines, marker });
        }
        let policy_id = if policy.exists() {
            policy.id
        } else {
            self.last_read.policy_id
        };
        self.last_read = LastRead {
            fingerprints,
            marker: self.file.marker,
            policy_id,
        };
    }

    /// Overrides `name` on this member, which also ends an edit of it. The layers must be [settled](Layers::settle).
    pub(crate) fn set_local(&mut self, name: &str, value: Option<&str>) {
        self.discard_edit(name);
        let saved = self.saved.get_or_insert_with(|| MarkedLines {
            lines: self.file.lines.clone(),
            marker: Marker::default(),
        });
        set(&mut saved.lines, name, value.map(str::to_owned));
    }

    /// Remembers the line of `name` as read, so that it changes nothing.
    pub(crate) fn discard_edit(&mut self, name: &str) {
        let line = self.fingerprint(self.file.get(name));
        set(&mut self.last_read.fingerprints, name, line);
    }

    /// Discards the edits of the names that this version of the policy has changed.
    pub(crate) fn discard_edits_before(&mut self, policy: &Policy, version: i64) {
        for (name, _) in self
            .entries(policy)
            .iter()
            .filter(|(_, it)| it.version == version)
        {
            self.discard_edit(name);
        }
    }

    /// Maps each name that any layer has.
    fn select<T>(&self, policy: &Policy, map: impl Fn(&str) -> Option<T>) -> BTreeMap<String, T> {
        let mut names = BTreeSet::from_iter(self.file.lines.keys());
        names.extend(self.last_read.fingerprints.keys());
        names.extend(self.saved.iter().flat_map(|it| it.lines.keys()));
        names.extend(self.entries(policy).keys());
        let mapped = names
            .into_iter()
            .filter_map(|name| Some((name.clone(), map(name)?)));
        mapped.collect()
    }

    fn entries<'p>(&self, policy: &'p Policy) -> &'p BTreeMap<String, PolicyEntry> {
        match self.kind {
            Kind::Setting => &policy.settings,
            Kind::User => &policy.users,
        }
    }

    fn changed_at(&self, name: &str, policy: &Policy) -> i64 {
        self.entries(policy).get(name).map_or(0, |it| it.version)
    }

    fn fingerprint(&self, value: Option<&str>) -> Option<u64> {
        value.map(|value| self.kind.fingerprint(value))
    }
}

impl Kind {
    /// Equal for values with the same effect. It is stored, so it must not change.
    fn fingerprint(self, value: &str) -> u64 {
        let value = match self {
            Kind::Setting => value,
            Kind::User => comparable_hash(value),
        };
        let mix = |hash, byte| zooid_proto::random::mix(hash ^ u64::from(byte));
        value.bytes().fold(0, mix)
    }
}

/// A user's DIGEST-MD5 hash, which has no salt, if that identifies its passwords. Otherwise all of its lines.
pub fn comparable_hash(lines: &str) -> &str {
    let digest = lines.lines().find(|it| !it.contains('$'));
    digest
        .filter(|_| !zooid_sasl::internal::has_old_password(lines))
        .unwrap_or(lines)
}

fn set<T>(map: &mut BTreeMap<String, T>, name: &str, value: Option<T>) {
    match value {
        Some(value) => map.insert(name.to_owned(), value),
        None => map.remove(name),
    };
}
