//! Explains the operator's lines and deletions that have no effect.
//!
//! `zooid reload --unset` cannot delete a line, so it can override one with the setting's default.

use super::MemberSources;
use crate::overrides::policy::{Policy, is_stricter};
use crate::overrides::precedence::Decision;
use crate::overrides::reloadable::{explain_default, explain_override, shown};
use crate::problem::{Warning, WarningSeverity};

/// A line of the operator's files that has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverriddenLine {
    /// The key, or `user NAME`.
    pub name: String,
    /// The value in force and the way back, without secrets. Messages put it after the name.
    pub explanation: String,
    /// Whether the line would refuse clients that the value in force admits.
    pub is_stricter: bool,
    /// Whether `--unset` has replaced it with the default.
    pub is_unset: bool,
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
    /// The operator's lines that have no effect.
    pub fn overridden(&self, policy: &Policy) -> Vec<OverriddenLine> {
        [
            self.overridden_settings(policy),
            self.overridden_users(policy),
        ]
        .concat()
    }

    /// The operator's settings that have another value in force.
    fn overridden_settings(&self, policy: &Policy) -> Vec<OverriddenLine> {
        let overridden = self.settings.overridden(policy).into_iter();
        let lines = overridden.filter_map(|(name, value)| {
            // `None` is a removed user. A setting with a line always has a value.
            let value = value?;
            let (line, is_unset) = (self.settings.line(&name)?, self.has_default(&name, policy));
            Some(OverriddenLine {
                explanation: match is_unset {
                    true => explain_default(&name, line),
                    false => explain_override(&name, &value),
                },
                is_stricter: is_stricter(&name, line, &value),
                is_unset,
                name,
            })
        });
        lines.collect()
    }

    /// The users of the operator's password file that a command has changed or removed.
    pub(crate) fn overridden_users(&self, policy: &Policy) -> Vec<OverriddenLine> {
        // Without a password file there are no lines, so the empty path is never shown.
        let file = self.password_path().unwrap_or_default();
        let file = file.display();
        let lines = self.users.overridden(policy).into_iter().map(|(name, value)| {
            let explanation = match value {
                Some(_) => format!(
                    "its password in {file} has no effect, because a command has set another one. To keep that one, delete the \
                     user's lines. Otherwise run `zooid user passwd {name}`"
                ),
                None => format!(
                    "its lines in {file} have no effect, because a command has removed it. Delete them, or run `zooid user add {name}`"
                ),
            };
            OverriddenLine { name: format!("user {name}"), explanation, is_stricter: false, is_unset: false }
        });
        lines.collect()
    }

    /// Warns of each setting and user that stays although its line was deleted.
    ///
    /// Call it before [`MemberSources::settle`], which records the files as read and so forgets the deleted lines.
    pub fn ignored_deletions(&self, policy: &Policy) -> Vec<Warning> {
        let settings = self.settings.ignored_deletions(policy).into_iter().map(|(name, value)| {
            let text = format!(
                "deleting this line has no effect, because a run-time change has set {}. To remove it on all members, run \
                 `zooid reload --unset {name}`",
                shown(&name, &value)
            );
            (name, text)
        });
        let users = self.users.ignored_deletions(policy).into_keys().map(|name| {
            let text = format!(
                "the password file no longer has this user, but a run-time change keeps it. To remove it, run `zooid user remove {name}`"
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

    /// Describes each edit that replaces a saved override, as the key and a message.
    ///
    /// It runs while the configuration is read, before the policy is loaded, so the saved values stand for the policy.
    pub(crate) fn explain_edits(&self) -> impl Iterator<Item = (String, String)> {
        let saved = self.settings.saved.iter().flat_map(|it| &it.lines);
        saved.filter_map(|(name, saved)| {
            let line = self.settings.line(name);
            let is_edited = self.settings.decide(name, &Policy::default()) == Decision::Edit;
            // An edit to the saved value replaces nothing.
            if !is_edited || line == Some(saved) {
                return None;
            }
            let saved = shown(name, saved);
            let text = match line {
                Some(_) => format!("this edit replaces the run-time value {saved} on this member"),
                // Deleting a line that merely copies the value of `--set` changes nothing, but only the policy shows that case.
                None => format!("deleting this line removes the run-time value {saved} on this member, unless it only repeated a command"),
            };
            Some((name.clone(), text))
        })
    }
}
