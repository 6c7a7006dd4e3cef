//! Translates source changes into target writes.

use std::hash::BuildHasher as _;

use zooid_proto::path::parent;

use super::Target;
use super::batch::{AclStep, Action, Write};
use crate::change::{Change, Kind, NodeLifetime};
use crate::node::{Node, ReplicaNodes, owner_path};
use crate::options::EphemeralPolicy;

impl Target {
    /// Appends the writes that replicate `change`.
    pub(super) fn translate(
        &mut self,
        change: Change,
        writes: &mut Vec<Write>,
    ) -> anyhow::Result<()> {
        let Some(path) = self.options.map.to(&change.path) else {
            return Ok(());
        };
        // Only a create is sure to carry the mode, so ephemeral nodes are tracked until their deletion.
        let key = self.hasher.hash_one(&path);
        let is_ephemeral = match change.mode {
            Some(mode) => mode == NodeLifetime::Ephemeral,
            None => self.ephemerals.contains(&key),
        };
        match is_ephemeral && change.kind != Kind::Delete {
            true => self.ephemerals.insert(key),
            false => self.ephemerals.remove(&key),
        };
        if is_ephemeral && self.options.ephemerals == EphemeralPolicy::Leave {
            return Ok(());
        }
        match change.kind {
            Kind::State | Kind::Create => {
                let Some(ReplicaNodes { node, owner }) =
                    ReplicaNodes::new(&self.options, &path, change)?
                else {
                    return Ok(());
                };
                // The root always exists.
                if path == "/" {
                    let (data, acl) = (node.data, None);
                    writes.push(Write::new(path, Action::Set { data, acl }));
                    return Ok(());
                }
                self.track_expiring(&path, &node);
                self.deleted.remove(&key);
                let owner = owner.map(|owner| Write::create(owner_path(&path), owner));
                let expiring = self.expiring_at(&[parent(&path)]);
                let create = Write::create(path, node);
                writes.push(Write { expiring, ..create });
                writes.extend(owner);
            }
            Kind::Set => {
                let acl = change.acl.map(|acl| self.options.acls.of(&path, acl));
                let (data, acl) = (change.data, acl.transpose()?);
                let expiring = self.expiring_at(&[parent(&path), Some(&path)]);
                if let Some(node) = self.expiring.get_mut(&path) {
                    node.data.clone_from(&data);
                }
                let set = Write::new(path, Action::Set { data, acl });
                writes.push(Write { expiring, ..set });
            }
            Kind::Acl => {
                let acl = change.acl.unwrap_or_default();
                let acl = self.options.acls.of(&path, acl)?;
                if let Some(node) = self.expiring.get_mut(&path) {
                    node.acl.clone_from(&acl);
                }
                writes.push(Write::new(path, Action::Acl(acl, AclStep::Standalone)));
            }
            Kind::Delete => {
                self.expiring.remove(&path);
                if is_ephemeral {
                    writes.push(Write::new(owner_path(&path), Action::Delete));
                }
                writes.push(Write::new(path, Action::Delete));
            }
        }
        Ok(())
    }

    /// Remembers a container or TTL node, so that it can be recreated if the target deletes it early.
    pub(super) fn track_expiring(&mut self, path: &str, node: &Node) {
        if matches!(node.mode, NodeLifetime::Container | NodeLifetime::Ttl(_)) {
            self.expiring.insert(path.to_owned(), node.clone());
        }
    }

    fn expiring_at(&self, paths: &[Option<&str>]) -> Vec<(String, Node)> {
        let paths = paths.iter().flatten();
        let found = paths.filter_map(|path| self.expiring.get_key_value(*path));
        let found = found.map(|(path, node)| (path.clone(), node.clone()));
        found.collect()
    }
}
