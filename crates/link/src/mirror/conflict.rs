//! Rewrites a rejected multi against the target's current nodes. A write that is already in effect is dropped
//! without a conflict.

use std::collections::HashMap;
use std::hash::BuildHasher as _;

use tokio::task::JoinSet;
use zooid_client::{Acl, Client, CreateMode};
use zooid_proto::path::parent;
use zooid_subtree::delete_all;

use super::Target;
use super::batch::{Action, Batch, Expected, MAX_CACHED_NODES, Write};
use super::decision::{Existing, Policy, Resolution, TargetNode, decide};
use crate::change::NodeLifetime;
use crate::node::{Node, OWNER, owner_path};
use crate::options::{ConflictPolicy, EphemeralPolicy};
use crate::session::is_transient;

/// The affected nodes; `None` for a missing one.
type Nodes = HashMap<String, Option<TargetNode>>;

impl Target {
    /// Returns the writes that can be applied, and records the versions that it reads.
    pub(super) async fn resolve_conflicts(&mut self, mut batch: Batch) -> anyhow::Result<Batch> {
        // After a lost connection the unchanged multi is rejected again, which repeats this call.
        let Some(mut nodes) = read_affected(&self.client, &batch.writes).await? else {
            return Ok(batch);
        };
        // Not those of ancestors: that would make another client's node the link's own.
        for Write { path, .. } in &batch.writes {
            let version = nodes[path].as_ref().and_then(|node| node.version);
            self.versions.record(path, version.map(Expected::Version));
            if version.is_none() {
                self.versions.record_acl(path, 0);
            }
        }
        let policy = Policy {
            overwrites: self.options.conflicts == ConflictPolicy::Overwrite,
            is_replay: self.replay_until != 0,
            skips_unknown_nodes: self.source.is_none()
                && self.options.ephemerals == EphemeralPolicy::Leave,
        };
        let writes = std::mem::take(&mut batch.writes);
        for mut write in writes {
            let path = write.path.clone();
            let needs = match write.action {
                Action::Create { .. } => parent(&path),
                Action::Set { .. } => Some(&*path),
                _ => None,
            };
            if let Some(needs) = needs
                && !self
                    .recreate_expired(needs, &write.expiring, &mut nodes, &mut batch.writes)
                    .await?
            {
                continue;
            }
            let existing = self.read_existing(&mut write, &nodes, policy).await?;
            let (resolution, conflict) = decide(&write, &existing, policy);
            self.resolve(write, resolution, existing, &mut nodes, &mut batch.writes)
                .await?;
            if let Some(kind) = conflict {
                let source_wins = !matches!(resolution, Resolution::Keep | Resolution::Skip);
                self.conflict(&mut batch, kind, &path, source_wins);
            }
        }
        Ok(batch)
    }

    /// Reads the rest of what the decision on a write depends on.
    async fn read_existing(
        &mut self,
        write: &mut Write,
        nodes: &Nodes,
        policy: Policy,
    ) -> anyhow::Result<Existing> {
        let path = &write.path;
        let node_at = |path: &str| nodes.get(path).cloned().flatten();
        let mut existing = Existing {
            node: node_at(path),
            parent: parent(path).and_then(node_at),
            ..Existing::default()
        };
        let is_foreign = existing
            .node
            .as_ref()
            .is_some_and(|node| node.is_foreign(write));
        let may_win = policy.overwrites || policy.is_replay;
        match (&mut write.action, &mut existing.node) {
            (Action::Create { .. }, Some(node)) if node.acl.is_none() => {
                node.acl = self.target_acl(path).await?
            }
            // A link never changes the ACL of the root.
            (Action::Set { data, acl }, Some(node))
                if is_foreign && path != "/" && (may_win || node.data == *data) =>
            {
                node.acl = self.target_acl(path).await?;
                if acl.is_none() {
                    *acl = self.source_acl(path).await?;
                    existing.is_gone_from_source = acl.is_none() && self.source.is_some();
                }
            }
            (
                Action::Set {
                    acl: acl @ None, ..
                },
                None,
            ) if policy.overwrites && !policy.is_replay => *acl = self.source_acl(path).await?,
            (Action::Delete, Some(node)) => {
                let names = self.remaining_children(path, node, nodes).await?;
                match self.options.ephemerals == EphemeralPolicy::Keep && names == [OWNER] {
                    true => existing.has_owner = true,
                    false => existing.children = names,
                }
            }
            _ => {}
        }
        Ok(existing)
    }

    /// Appends the writes that carry out a resolution.
    async fn resolve(
        &mut self,
        write: Write,
        resolution: Resolution,
        existing: Existing,
        nodes: &mut Nodes,
        writes: &mut Vec<Write>,
    ) -> anyhow::Result<()> {
        let path = write.path.clone();
        if existing.has_owner {
            writes.push(Write::new(owner_path(&path), Action::Delete));
        }
        let action = match (resolution, write.action) {
            (Resolution::Skip, _) => return Ok(()),
            (Resolution::Adopt, _) => {
                if let Some(Some(node)) = nodes.get_mut(&path) {
                    node.is_resolved = true;
                }
                return Ok(());
            }
            (Resolution::Keep, _) => {
                if let Some(Some(node)) = nodes.get_mut(&path) {
                    node.is_foreign = true;
                }
                self.versions.record(&path, Some(Expected::Foreign));
                return Ok(());
            }
            (Resolution::Apply, action) => {
                for name in &existing.children {
                    remove(&self.client, &format!("{path}/{name}")).await?;
                }
                action
            }
            (Resolution::CreateAncestors, Action::Create { data, acl, mode }) => {
                self.create_parents(nodes, writes, &path, &acl).await?;
                Action::Create { data, acl, mode }
            }
            (
                Resolution::Recreate,
                Action::Set {
                    data,
                    acl: Some(acl),
                },
            ) => {
                let mode = CreateMode::Persistent;
                Action::Create { data, acl, mode }
            }
            (Resolution::SetData, Action::Create { data, acl, .. }) => Action::Set {
                data,
                acl: Some(acl),
            },
            (
                Resolution::SetDataAndAcl,
                Action::Create { data, acl, .. }
                | Action::Set {
                    data,
                    acl: Some(acl),
                },
            ) => {
                for write in Write::data_and_acl(&path, data, acl) {
                    push(nodes, writes, write);
                }
                return Ok(());
            }
            _ => unreachable!("{resolution:?} does not fit the write to {path}"),
        };
        push(nodes, writes, Write { action, ..write });
        Ok(())
    }

    /// Recreates containers and TTL nodes that the target has deleted before the source. Returns `false` if the
    /// write is to be dropped, because the source has deleted the node or it is a skipped ephemeral node.
    async fn recreate_expired(
        &mut self,
        path: &str,
        known: &[(String, Node)],
        nodes: &mut Nodes,
        writes: &mut Vec<Write>,
    ) -> anyhow::Result<bool> {
        let ends = path.match_indices('/').skip(1).map(|(at, _)| at);
        for end in ends.chain([path.len()]) {
            let part = &path[..end];
            if !matches!(nodes.get(part), Some(None)) {
                continue;
            }
            let known = known.iter().find(|(path, _)| path == part);
            if known.is_none() && !self.expiring.contains_key(part) && !self.look_up(part).await? {
                return Ok(false);
            }
            let node = known
                .map(|(_, node)| node)
                .or_else(|| self.expiring.get(part));
            if let Some(node) = node {
                push(nodes, writes, Write::create(part.to_owned(), node.clone()));
            }
        }
        Ok(true)
    }

    /// Looks up the mode of a node in the source. Returns `false` if it is deleted or skipped.
    pub(super) async fn look_up(&mut self, path: &str) -> anyhow::Result<bool> {
        let key = self.hasher.hash_one(path);
        let from = self.options.map.from(path);
        let (Some(source), Some(from)) = (self.source.clone(), from) else {
            return Ok(true);
        };
        if self.persistent.contains(&key) {
            return Ok(true);
        }
        if self.deleted.contains(&key) {
            return Ok(false);
        }
        let Some(node) = source.get(&from).await? else {
            // Many more changes to the same node may follow.
            if self.deleted.len() >= MAX_CACHED_NODES {
                self.deleted.clear();
            }
            self.deleted.insert(key);
            return Ok(false);
        };
        match node.mode {
            Some(NodeLifetime::Ephemeral) => {
                self.ephemerals.insert(key);
                return Ok(self.options.ephemerals == EphemeralPolicy::Keep);
            }
            Some(NodeLifetime::Container | NodeLifetime::Ttl(_)) => {
                let node = Node::new(&self.options, path, node)?;
                self.track_expiring(path, &node);
            }
            _ => {
                if self.persistent.len() >= MAX_CACHED_NODES {
                    self.persistent.clear();
                }
                self.persistent.insert(key);
            }
        }
        Ok(true)
    }

    /// Returns the children that the preceding writes do not delete.
    async fn remaining_children(
        &mut self,
        path: &str,
        existing: &TargetNode,
        nodes: &Nodes,
    ) -> anyhow::Result<Vec<String>> {
        if existing.children == 0 {
            return Ok(Vec::new());
        }
        let mut names = loop {
            match self.client.get_children(path).await {
                Ok((names, _)) => break names,
                Err(error) if error.is_no_node() => break Vec::new(),
                Err(error) => self.await_retry(path, error).await?,
            }
        };
        names.retain(|name| !matches!(nodes.get(&format!("{path}/{name}")), Some(None)));
        Ok(names)
    }

    /// Creates the missing ancestors of `path`, with the source's ACL or else with `fallback`.
    async fn create_parents(
        &mut self,
        nodes: &mut Nodes,
        writes: &mut Vec<Write>,
        path: &str,
        fallback: &[Acl<'static>],
    ) -> anyhow::Result<()> {
        for (end, _) in path.match_indices('/').skip(1) {
            let part = &path[..end];
            if matches!(nodes.get(part), Some(Some(_))) {
                continue;
            }
            let acl = self.source_acl(part).await?.unwrap_or_else(|| {
                self.unverified.suspects.insert(self.hasher.hash_one(part));
                fallback.to_vec()
            });
            let (data, mode) = (None, CreateMode::Persistent);
            push(
                nodes,
                writes,
                Write::new(part.to_owned(), Action::Create { data, acl, mode }),
            );
        }
        Ok(())
    }
}

/// Appends a write, and records its effect for the decisions that follow.
fn push(nodes: &mut Nodes, writes: &mut Vec<Write>, write: Write) {
    match (&write.action, nodes.entry(write.path.clone()).or_default()) {
        (Action::Create { data, acl, .. }, node) => {
            *node = Some(TargetNode {
                data: data.clone(),
                acl: Some(acl.clone()),
                is_resolved: true,
                ..TargetNode::default()
            });
        }
        (Action::Set { data, .. }, Some(node)) => {
            (node.data, node.is_resolved) = (data.clone(), true)
        }
        (Action::Acl(acl, _), Some(node)) => node.acl = Some(acl.clone()),
        (Action::Delete, node) => *node = None,
        _ => {}
    }
    writes.push(write);
}

/// Reads the nodes of `writes`, and the ancestors of those that are created or set. Returns `None` if the
/// connection was lost.
async fn read_affected(client: &Client, writes: &[Write]) -> anyhow::Result<Option<Nodes>> {
    let mut nodes = Nodes::new();
    let mut reads = JoinSet::new();
    let mut read = |path: &str| {
        if nodes.insert(path.to_owned(), None).is_none() {
            let (client, path) = (client.clone(), path.to_owned());
            reads.spawn(async move {
                let node = client.get(&path).await;
                (path, node)
            });
        }
    };
    for write in writes {
        read(&write.path);
        let mut parent_node = parent(&write.path)
            .filter(|_| matches!(write.action, Action::Create { .. } | Action::Set { .. }));
        while let Some(path) = parent_node {
            read(path);
            parent_node = parent(path);
        }
    }
    while let Some(read) = reads.join_next().await {
        let (path, node) = read.expect("a read does not panic");
        match node {
            Ok((data, stat)) => {
                let existing = TargetNode {
                    data,
                    version: Some(stat.version),
                    children: stat.num_children,
                    is_ephemeral: stat.ephemeral_owner != 0,
                    ..TargetNode::default()
                };
                nodes.insert(path, Some(existing));
            }
            Err(error) if error.is_no_node() => {}
            Err(error) if is_transient(&error) => return Ok(None),
            Err(error) => anyhow::bail!("cannot read {path} in the target: {error}"),
        }
    }
    Ok(Some(nodes))
}

/// Deletes a target subtree. After a lost connection, the retry of the multi repeats this.
async fn remove(client: &Client, path: &str) -> anyhow::Result<()> {
    match delete_all(client, path).await {
        Err(error) if !error.is_no_node() && !is_transient(&error) => Err(error.into()),
        _ => Ok(()),
    }
}
