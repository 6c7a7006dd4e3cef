//! Keeps the target's subtree ACLs as restrictive as the source's, and touches only the rules that the link has installed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::bail;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zooid_client::Acl;
use zooid_client::internal::server_path;
use zooid_subtree::Node;
use zooid_subtree::path::{absolute, relative};
use zooid_subtree::protection::{Exposure, Installation, RuleChange, Rules};

use super::Target;
use crate::difference::walk;
use crate::map::is_within;
use crate::session::{RULES, has_transient_cause};
use crate::subtree_acls::{SourceRules, wanted_rules};

/// The interval at which a link compares the rules, even without a sign that they have changed.
pub const RULE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// By the path in the target server, the fingerprints of the ACLs that the link may have installed there. It records a new one before it
/// installs that. A rule with any other ACL is the operator's.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct InstalledRules {
    installed: BTreeMap<String, BTreeSet<String>>,
}

/// The link's view of the target's rules.
#[derive(Default)]
pub(super) struct RuleState {
    pub(super) stored: InstalledRules,
    /// The link's rules that the source did not have at the last periodic check.
    obsolete: BTreeSet<String>,
    /// For the obsolete rules that stay, one of the nodes that they still protect.
    held: BTreeMap<String, String>,
    /// The last exposure that was logged.
    reported: Option<Exposure>,
    /// The last logged failure that has exposed nothing.
    failure: Option<String>,
}

/// The state is world-readable, so this omits the password hashes and hides the users.
fn fingerprint(acl: &[Acl<'_>]) -> String {
    let mut hash = Sha256::new();
    for entry in acl {
        let (scheme, id) = (entry.id.scheme(), entry.id.name());
        let user = id
            .split_once(':')
            .filter(|_| scheme == "digest")
            .map_or(id, |it| it.0);
        hash.update(format!("{scheme}:{user}:{}\n", entry.perms));
    }
    hex::encode(&hash.finalize()[..16])
}

impl Target {
    /// Installs and updates the rules that protect the replicated subtrees in the source. Call it before the changes that
    /// they cover are applied.
    ///
    /// A rule is removed only if the source was without it at two calls in a row with `is_current`. The target may
    /// otherwise still have nodes that the source has deleted before the rule.
    ///
    /// # Errors
    /// A subtree that the link has not copied yet would be open to anyone. For any other, that is logged.
    pub async fn protect(&mut self, source: &SourceRules, is_current: bool) -> anyhow::Result<()> {
        self.protect_sparing(source, is_current, &[]).await
    }

    /// Like [`Target::protect`], before a full sync that leaves the nodes `others` to other clients.
    pub(super) async fn protect_sparing(
        &mut self,
        source: &SourceRules,
        is_current: bool,
        others: &[&str],
    ) -> anyhow::Result<()> {
        if self.options.ignores_rules() {
            return Ok(());
        }
        let exposure = loop {
            match self.try_protect(source, is_current, others).await {
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                result => break result?,
            }
        };
        match &exposure {
            Some(exposure) if !self.has_copied(&exposure.path) => {
                bail!(
                    "{exposure}. Nothing of it was copied. To accept the target's access, add --accept-target-access"
                )
            }
            Some(new) if exposure != self.rules.reported => {
                tracing::warn!(path = ?new.path, reason = new.reason, "anyone can read the copy of a protected subtree");
            }
            _ => {}
        }
        self.rules.reported = exposure;
        Ok(())
    }

    fn has_copied(&self, path: &str) -> bool {
        let mut roots = self.next.theirs.keys();
        self.stored.copies > 0
            && roots.any(|root| is_within(path, &server_path(&self.client, root)))
    }

    /// Whether a conflict has left a node at or below `root`. The source may have deleted its original before its rule.
    async fn keeps_node_within(&mut self, root: String) -> anyhow::Result<bool> {
        let kept = &self.versions.kept;
        if let Some(path) = self.rules.held.get(&root)
            && kept.contains(path)
            && self.client.exists(path).await?.is_some()
        {
            return Ok(true);
        }
        self.rules.held.remove(&root);
        let mut found = None;
        if !kept.hashes.is_empty() {
            let visit = |node: Node| {
                if kept.contains(&node.path) {
                    found = Some(node.path);
                }
            };
            walk(&self.client, std::slice::from_ref(&root), visit).await?;
        }
        let Some(node) = found else {
            return Ok(false);
        };
        tracing::warn!(path = ?root, ?node, "keeping a subtree ACL that the source has removed, because it protects a node with a conflict");
        self.rules.held.insert(root, node);
        Ok(true)
    }

    async fn try_protect(
        &mut self,
        source: &SourceRules,
        is_current: bool,
        others: &[&str],
    ) -> anyhow::Result<Option<Exposure>> {
        // Rules ignore the session's chroot, so all paths below include it.
        let chroot = server_path(&self.client, "/");
        let wanted = source
            .as_ref()
            .map(|rules| wanted_rules(rules, &self.options).mapped("/", &chroot));
        if wanted.as_ref().is_ok_and(Rules::is_empty) && self.rules.stored.installed.is_empty() {
            return Ok(None);
        }
        let target = Rules::read(&self.client).await?;
        let wanted = match wanted {
            Ok(wanted) => wanted,
            Err(reason) => {
                let roots = self.options.map.target_roots().into_iter();
                let roots = roots.map(|root| server_path(&self.client, &root));
                let open =
                    roots.filter(|root| !target.as_ref().is_some_and(|it| it.restricts(root)));
                let open = open.min_by_key(|root| self.has_copied(root));
                let reason = format!(
                    "the source does not list its rules to the link's user ({reason}). Log in there as an administrator"
                );
                return Ok(open.map(|path| Exposure { path, reason }));
            }
        };
        let known = &self.rules.stored.installed;
        let readable = (target.iter().flat_map(|it| &it.0))
            .filter_map(|(path, acl)| Some((path, acl.as_ref()?)));
        let own: BTreeMap<_, _> = readable
            .filter(|(path, acl)| {
                known
                    .get(*path)
                    .is_some_and(|it| it.contains(&fingerprint(acl)))
            })
            .collect();
        let is_own = |path: &str| own.keys().any(|it| *it == path);
        let mut installation =
            Installation::plan(&self.client, &wanted, target.as_ref(), is_own).await?;
        let others = others.iter().map(|path| server_path(&self.client, path));
        installation.spare(others.filter(|path| !self.has_copied(path)));
        if let Some(refusal) = installation
            .exposure
            .take_if(|it| !self.has_copied(&it.path))
        {
            return Ok(Some(refusal));
        }
        // The rules of a subtree that has left the map still protect its last copy.
        let mut obsolete = BTreeSet::new();
        for &path in own
            .keys()
            .filter(|path| is_current && !wanted.0.contains_key(**path))
        {
            if let Some(root) = relative(path, &chroot).map(|rest| absolute("/", rest))
                && self.options.map.from(&root).is_some()
                && !self.keeps_node_within(root).await?
            {
                obsolete.insert(path.clone());
            }
        }
        if installation.exposure.is_none() {
            installation
                .changes
                .extend(
                    obsolete
                        .intersection(&self.rules.obsolete)
                        .map(|path| RuleChange {
                            path: path.clone(),
                            old: Some(own[path].clone()),
                            new: None,
                        }),
                );
        }
        self.rules.obsolete = obsolete;
        if !installation.changes.is_empty() {
            let mut record = InstalledRules::default();
            let new = installation
                .changes
                .iter()
                .filter_map(|it| Some((&it.path, it.new.as_ref()?)));
            for (path, acl) in own.into_iter().chain(new) {
                record
                    .installed
                    .entry(path.clone())
                    .or_default()
                    .insert(fingerprint(acl));
            }
            if record != self.rules.stored {
                self.store_record(RULES, &record).await?;
                self.rules.stored = record;
            }
        }
        let installed = installation
            .install(self.options.installer.as_deref())
            .await;
        for RuleChange { path, new, .. } in
            installation.changes.iter().filter(|_| installed.is_ok())
        {
            match new {
                Some(_) => tracing::info!(?path, "replicated a subtree ACL"),
                None => tracing::info!(?path, "removed a subtree ACL"),
            }
        }
        let Some(Exposure { reason, .. }) = installed.err().or(installation.exposure) else {
            return Ok(None);
        };
        // A failed update can leave everything protected. Of several open subtrees, a new one decides.
        let target = Rules::read(&self.client).await?.unwrap_or_default();
        let paths = wanted.0.keys().chain(target.0.keys());
        let open = paths.filter(|path| wanted.restricts(path) && !target.restricts(path));
        let path = open.min_by_key(|path| self.has_copied(path)).cloned();
        if path.is_none() && self.rules.failure.replace(reason.clone()).as_ref() != Some(&reason) {
            tracing::warn!(reason, "cannot update a subtree ACL in the target");
        }
        Ok(path.map(|path| Exposure { path, reason }))
    }
}
