//! Makes a command's changes on one member, and decides what `--unset` means there.
//!
//! The methods change only the memory, and do not roll back: the caller works on a copy, and discards it after an error.

use std::collections::BTreeSet;

use super::{ChangeSet, MemberSources, check_users};
use crate::os;
use crate::overrides::policy::Policy;
use crate::overrides::precedence::{Decision, Marker};
use crate::overrides::reloadable::default_override;
use crate::overrides::saved_files::{self, PASSWORD_FILE_KEY};
use crate::problem::ValueOrigin;

impl MemberSources {
    /// Overrides a setting on this member.
    ///
    /// # Errors
    /// The new password file is invalid.
    pub fn set(&mut self, name: &str, value: &str, policy: &Policy) -> Result<(), String> {
        // The last command for this key is no longer `--unset`.
        self.unset.remove(name);
        self.set_local(name, Some(value), policy)
    }

    /// Makes this member's part of an `--unset` for all members. `default` overrides the operator's line; without one, the line applies.
    ///
    /// # Errors
    /// The new password file is invalid.
    pub fn unset(
        &mut self,
        name: &str,
        default: Option<&str>,
        policy: &Policy,
    ) -> Result<(), String> {
        // Remember the command. Otherwise a repeated `--unset` would find no override, and replace the line with the default.
        // Without a line there is nothing to replace.
        if self.settings.line(name).is_some() {
            self.unset.insert(name.to_owned());
        }
        self.set_local(name, default, policy)
    }

    /// Ends the local override of a setting, so that the policy applies, or else the operator's line.
    ///
    /// # Errors
    /// The new password file is invalid.
    pub fn end_override(&mut self, name: &str, policy: &Policy) -> Result<(), String> {
        // A saved value that equals the policy's is no override. If the policy has none, `None` removes the saved value.
        let policy_value = self.settings.held(name, policy).flatten();
        self.set_local(name, policy_value, policy)
    }

    /// Saves or removes this member's own value of a setting, and computes the saved files again.
    fn set_local(
        &mut self,
        name: &str,
        value: Option<&str>,
        policy: &Policy,
    ) -> Result<(), String> {
        // Settle first: an entry of the policy that the member has not saved yet would count as later, and end this override.
        self.settle_layers(policy);
        self.settings.set_local(name, value);
        if name == PASSWORD_FILE_KEY {
            // `--unset` returns to the operator's password file, which the server's own users would still override.
            if value.is_none() {
                self.forget_own_users();
            }
            self.switch_password_file()?;
        }
        // This computes the content of the saved files, now with the change and any new users.
        self.settle(policy);
        Ok(())
    }

    /// Drops the server's own copy of the users, so that only the operator's file and the policy remain.
    fn forget_own_users(&mut self) {
        self.users.saved = None;
        self.users.originals.clear();
        self.saved.users = None;
    }

    /// Takes the operator's users from the file that `sasl.passwordFile` now names. That file must exist.
    fn switch_password_file(&mut self) -> Result<(), String> {
        let is_required = true;
        self.passwords = self.read_passwords(is_required)?;
        let file = saved_files::parse_users(self.passwords.as_deref().unwrap_or_default());
        (self.users.file, self.passwords_marker) = (file.lines, file.marker);
        // `is_blank` makes an empty file count as half-written, and so as unchanged. A command has chosen this file, so it
        // applies even if it is empty.
        self.users.is_blank = false;
        Ok(())
    }

    /// Whether only the operator's line sets `name`, so that `--unset` can only be meant for that line.
    pub fn is_only_in_file(&self, name: &str, policy: &Policy) -> bool {
        let Some(line) = self.settings.line(name) else {
            return false;
        };
        if let Some(entry) = policy.settings.get(name) {
            // `--unset` is meant for the policy's entry, unless the line is that entry: a file with a marker has the policy's value
            // as a line. Removing only the entry would then leave the value in force.
            let has_marker = self.config_marker != Marker::default();
            return has_marker && entry.value.as_deref() == Some(line);
        }
        let has_override = matches!(self.settings.decide(name, policy), Decision::Local(_));
        // The server's own users override the password file.
        let has_own_users = name == PASSWORD_FILE_KEY && self.users.saved.is_some();
        // Repeating an `--unset` must change nothing.
        let is_already_unset = self.unset.contains(name);
        !has_override && !has_own_users && !is_already_unset
    }

    /// The default with which `--unset` overrides the operator's line, for the first time or again.
    ///
    /// The server never deletes a line, so it imitates the deletion with an override. `None` sets no such override: there is no line,
    /// its source is read-only, the command only ends another override, or no value stands for the default.
    pub fn default_for_unset(&self, name: &str, policy: &Policy) -> Option<&'static str> {
        let line = self.configured.iter().find(|it| it.name == name)?;
        let applies = match self.is_only_in_file(name, policy) {
            // A read-only file, an option or a variable belongs to a deployment tool, so the line must be removed there.
            true => matches!(&line.origin, ValueOrigin::File { path, .. } if os::is_writable(path)),
            // A repeated `--unset` keeps the default that the first one has set. Any other only ends an override.
            false => self.has_default(name, policy),
        };
        if applies {
            default_override(name)
        } else {
            None
        }
    }

    /// Whether an `--unset` has replaced the operator's line with the default.
    pub(super) fn has_default(&self, name: &str, policy: &Policy) -> bool {
        let Some(default) = default_override(name) else {
            return false;
        };
        let is_local = self.unset.contains(name)
            && self.settings.decide(name, policy) == Decision::Local(Some(default));
        // The default can also be in the policy. `is_edit` distinguishes it from a `--set` of the same value.
        let is_shared = (policy.settings.get(name))
            .is_some_and(|it| it.is_edit && it.value.as_deref() == Some(default));
        // An adopted edit has `is_edit` too, but then the line has the same value, and nothing has replaced it.
        let line_has_default = self.settings.line(name) == Some(default);
        (is_local || is_shared) && !line_has_default
    }

    /// The names whose local changes stand for the operator's lines, once the policy adopts them: the pending edits, and the
    /// keys that were unset. Their entries get `is_edit`, so that deleting the line later removes the value.
    pub fn edited_names(&self, policy: &Policy) -> BTreeSet<String> {
        let ChangeSet { settings, users } = self.pending_edits(policy);
        let edited = settings.into_keys().chain(users.into_keys());
        edited.chain(self.unset.iter().cloned()).collect()
    }

    /// Gives a user the password hashes `lines` on this member, or removes the user for `None`.
    ///
    /// `seed` generates the decoy, if no password file has one yet. The command sends the same seed to all members, because
    /// different answers for a name would reveal that no such user exists.
    ///
    /// # Errors
    /// The lines are invalid. `self` still has them, and must be discarded.
    pub fn set_user(
        &mut self,
        name: &str,
        lines: Option<&str>,
        policy: &Policy,
        seed: &[u8; 32],
    ) -> Result<(), String> {
        // Settle first: an entry of the policy that the member has not saved yet would count as later, and end this override.
        self.settle_layers(policy);
        self.users.set_local(name, lines);
        self.format_saved_files(seed);
        // This parses the new content of the file, which the next start must be able to read.
        check_users(
            &self.users_file,
            self.saved.users.as_deref().unwrap_or_default(),
        )
    }
}
