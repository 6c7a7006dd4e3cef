//! Compares a node's ACL with the source's before its data is set, if a conflict may have left them different.

use std::collections::HashSet;
use std::hash::BuildHasher as _;

use anyhow::Context as _;
use zooid_client::{Acl, Error};
use zooid_subtree::acl::transitional;

use super::Target;
use super::batch::{Action, MAX_CACHED_NODES, Write};
use crate::node::Node;
use crate::session::is_transient;

/// The target nodes that may not have the source's ACL, by path hash.
#[derive(Default)]
pub(super) struct UnverifiedAcls {
    /// A restart forgets which nodes had conflicts, so every node of unknown version is then suspect.
    pub(super) has_earlier_conflicts: bool,
    /// The exceptions from that.
    verified: HashSet<u64>,
    /// Further suspects, such as ancestors that were created with a descendant's ACL.
    pub(super) suspects: HashSet<u64>,
}

impl Target {
    /// Adds the ACL to each write that would otherwise show data to more readers than the source does.
    pub(super) async fn verify_acls(&mut self, writes: Vec<Write>) -> anyhow::Result<Vec<Write>> {
        if !self.unverified.has_earlier_conflicts && self.unverified.suspects.is_empty() {
            return Ok(writes);
        }
        let mut checked = Vec::with_capacity(writes.len());
        for write in writes {
            let (path, key) = (&write.path, self.hasher.hash_one(&write.path));
            let unverified = &mut self.unverified;
            if unverified.verified.len() >= MAX_CACHED_NODES {
                unverified.verified.clear();
            }
            // Every write but a set settles the node's ACL by itself.
            let is_suspect = unverified.suspects.remove(&key)
                || unverified.has_earlier_conflicts
                    && self.versions.of(path).is_none()
                    && unverified.verified.insert(key);
            let (true, Action::Set { data, acl }) = (is_suspect && path != "/", &write.action)
            else {
                checked.push(write);
                continue;
            };
            let wanted = match acl {
                Some(acl) => Some(acl.clone()),
                None => self.source_acl(path).await?,
            };
            match (self.target_acl(path).await?, wanted) {
                (Some(current), Some(wanted)) if transitional(&current, &wanted).is_some() => {
                    checked.extend(Write::data_and_acl(path, data.clone(), wanted));
                }
                // The source has deleted or hidden the node since, so its ACL is unknown.
                (Some(_), None) if self.source.is_some() => {
                    tracing::warn!(
                        ?path,
                        "data withheld: the source no longer shows the node's ACL"
                    );
                    self.unverified.suspects.insert(key);
                }
                _ => checked.push(write),
            }
        }
        Ok(checked)
    }

    /// Returns the ACL that a target node should have now, if the source can tell.
    pub(super) async fn source_acl(
        &mut self,
        path: &str,
    ) -> anyhow::Result<Option<Vec<Acl<'static>>>> {
        let (Some(source), Some(from)) = (self.source.clone(), self.options.map.from(path)) else {
            return Ok(None);
        };
        let node = source.get(&from).await?;
        node.map(|node| Ok(Node::new(&self.options, path, node)?.acl))
            .transpose()
    }

    /// Returns the ACL of a target node, if it exists.
    pub(super) async fn target_acl(
        &mut self,
        path: &str,
    ) -> anyhow::Result<Option<Vec<Acl<'static>>>> {
        loop {
            match self.client.get_acl(path).await {
                Ok((acl, _)) => return Ok(Some(acl)),
                Err(error) if error.is_no_node() => return Ok(None),
                Err(error) => self.await_retry(path, error).await?,
            }
        }
    }

    /// Waits until a failed read of the target can be repeated, or returns its error.
    pub(super) async fn await_retry(&mut self, path: &str, error: Error) -> anyhow::Result<()> {
        match is_transient(&error) {
            true => self.read().await.map(drop),
            false => Err(error).context(format!("cannot read {path} in the target")),
        }
    }
}
