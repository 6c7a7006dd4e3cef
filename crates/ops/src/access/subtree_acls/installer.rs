//! Installs the subtree ACLs that an import, a restore or a link brings along.

use std::fmt;
use std::pin::Pin;

use anyhow::ensure;
use zooid_client::internal::split_chroot;
use zooid_client::{Security, Tls};
use zooid_config::{Config, SubtreeAcl};
use zooid_runtime::{PathRules, PolicyUpdate, RuleReplacement};
use zooid_subtree::acl;
use zooid_subtree::protection::{RuleChange, RuleInstaller};

use super::by_path;
use crate::access::policy_views::PolicyViews;
use crate::administrator::Administrator;

/// The credential with which rules are installed. It is used only if a copy needs a rule.
#[derive(Clone)]
pub enum AdministratorInstaller {
    /// That of [`Administrator::local`].
    Local(Box<Config>, Option<Tls>),
    /// That of [`Administrator::remote`]. The connect string may have a chroot.
    Remote(String, Security, Vec<(String, Vec<u8>)>),
}

impl fmt::Debug for AdministratorInstaller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The fields hold secrets.
        f.debug_struct("AdministratorInstaller")
            .finish_non_exhaustive()
    }
}

impl RuleInstaller for AdministratorInstaller {
    fn install<'a>(
        &'a self,
        changes: &'a [RuleChange],
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + 'a>> {
        Box::pin(async move {
            let describe = |error: anyhow::Error| format!("{error:#}");
            let admin = match self.clone() {
                AdministratorInstaller::Local(config, tls) => {
                    Administrator::local(*config, tls).map_err(describe)?
                }
                AdministratorInstaller::Remote(servers, security, auth) => {
                    Administrator::remote(split_chroot(&servers).0, security, auth)
                }
            };
            let result = replace(&admin, changes).await;
            admin.close().await;
            result.map_err(describe)
        })
    }
}

/// The rules' users need not exist yet, and trials stay as they are.
async fn replace(admin: &Administrator, changes: &[RuleChange]) -> anyhow::Result<()> {
    let views = PolicyViews::collect(admin, None).await?;
    let rules = by_path(&views.newest()?.1.subtree_acls);
    views.require_support("subtree ACLs", !rules.is_empty())?;
    let mut replacements = Vec::new();
    for RuleChange { path, old, new } in changes {
        let current = rules.get(path).cloned().unwrap_or_default();
        let [found, expected] =
            [&current.enforced, old].map(|it| it.as_deref().unwrap_or_default());
        ensure!(
            acl::same(found, expected),
            "the rule at {path} has changed meanwhile"
        );
        let wanted = SubtreeAcl {
            enforced: new.clone(),
            trial: current.trial.clone(),
        };
        replacements.push(RuleReplacement {
            path: path.clone(),
            old: PathRules::of(&current),
            new: PathRules::of(&wanted),
        });
    }
    views
        .commit(admin, PolicyUpdate::ReplaceSubtreeAcls(replacements))
        .await?;
    Ok(())
}
