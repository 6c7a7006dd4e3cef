//! The options `--keep-old` and `--discard-old`, with which a user has two passwords for a while.

use anyhow::{anyhow, ensure};
use clap::Args;
use zooid_ops::access::password_rotation;
use zooid_proto::Secret;
use zooid_sasl::{
    Salt, Service, hash_with_salt, lines_of, salt_of, scram, users, with_old_password,
    without_old_password,
};

use crate::shared::reload_args::{ReloadOptions, print_update};

#[derive(Args, Default, Clone, Copy)]
pub(crate) struct RotationArgs {
    /// Let the current password work beside the new one, until --discard-old.
    #[arg(long, conflicts_with_all = ["local", "partial"])]
    pub(crate) keep_old: bool,
    /// Remove the password that --keep-old has kept. This asks for no password.
    #[arg(long, conflicts_with_all = ["keep_old", "scram_only", "new_password_file", "local", "partial"])]
    pub(crate) discard_old: bool,
}

/// A step of a rotation.
pub(crate) struct Rotation<'a> {
    pub(crate) name: &'a str,
    /// The new password, or `None` to discard the old one.
    pub(crate) password: Option<Secret>,
    pub(crate) services: &'a [Service],
    pub(crate) random: users::Seed,
}

impl RotationArgs {
    pub(crate) fn is_set(self) -> bool {
        self.keep_old || self.discard_old
    }
}

impl Rotation<'_> {
    pub(crate) fn apply_to_ensemble(&self, options: &ReloadOptions) -> anyhow::Result<()> {
        let name = self.name;
        let outcome = options.admin.run(async |admin| match &self.password {
            Some(password) => {
                let salt = self.fresh_salt();
                password_rotation::rotate(admin, name, password, self.services, salt).await
            }
            None => {
                let (users, _) = zooid_ops::reload::users(admin).await?;
                ensure!(users.contains_key(name), "there is no user {name}");
                password_rotation::discard_old(admin, name, options.force).await
            }
        })?;
        let done = match self.password {
            Some(_) => format!("The user {name} has the new and the old password"),
            None => format!("Discarded the old password of {name}"),
        };
        let unchanged = match self.password {
            Some(_) => format!("Nothing to do: the user {name} has the new and the old password"),
            None => format!("Nothing to do: the user {name} has no old password"),
        };
        print_update(outcome, [&done, &unchanged], options.json)
    }

    /// Returns the password file `text` after this step.
    pub(crate) fn apply_to_file(&self, text: &[u8]) -> anyhow::Result<String> {
        let (name, current) = (self.name, lines_of(text, self.name));
        let lines = match &self.password {
            Some(password) => {
                let salt = salt_of(name, &current).unwrap_or_else(|| self.fresh_salt());
                let new = hash_with_salt(name, password, self.services, &salt);
                with_old_password(name, &current, &new).map_err(|why| anyhow!(why))?
            }
            None => without_old_password(&current),
        };
        Ok(users::edit(text, name, None, &[], &self.random) + &lines)
    }

    fn fresh_salt(&self) -> Salt {
        (self.random[..16].to_vec(), scram::DEFAULT_ITERATIONS)
    }
}
