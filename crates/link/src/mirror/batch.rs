//! Defines the writes of a multi, and tracks the node versions that they expect.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use serde_json::Value;
use zooid_client::{Acl, CreateMode, Op};
use zooid_model::link::Checksums;

use super::checksum;
use super::kept_nodes::KeptNodes;
use crate::change::NodeLifetime;
use crate::node::Node;
use crate::session::rejected_set;

/// The maximum number of writes in a multi.
pub(crate) const MAX_OPS: usize = 500;
/// After this many lost connections, a multi is assumed to be too large for the target.
pub(crate) const MAX_CONNECTION_LOSSES: u32 = 3;
/// The size of an operation without its path and data.
const OP_BYTES: usize = 64;
/// The capacity of each per-node cache. An entry takes up to 16 bytes.
pub(crate) const MAX_CACHED_NODES: usize = 4 << 20;

/// What the link expects of a target node. Versions wrap, so no number can stand for a special case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expected {
    /// The version that the link has written or found.
    Version(i32),
    /// The node belongs to another client, so a write to it must be rejected.
    Foreign,
}

impl Expected {
    /// Whether a node at this version has had no other writer.
    pub(crate) fn matches(self, found: i32) -> bool {
        matches!(self, Expected::Version(own) if zooid_proto::version::matches(own, found))
    }
}

/// One write to the target.
#[derive(Debug, Clone)]
pub(crate) struct Write {
    pub(crate) path: String,
    pub(crate) action: Action,
    /// The expected version, if it is known.
    pub(crate) version: Option<Expected>,
    /// For a delete: the version of the ACL that the link has written, in case the node stays.
    pub(crate) acl_version: Option<i32>,
    /// The node and its parent as the source had them at this change, if the target may have expired them.
    pub(crate) expiring: Vec<(String, Node)>,
}

#[derive(Debug, Clone)]
pub(crate) enum Action {
    Create {
        data: Option<Vec<u8>>,
        acl: Vec<Acl<'static>>,
        mode: CreateMode,
    },
    Set {
        data: Option<Vec<u8>>,
        /// The ACL that the data belongs under, if it is known.
        acl: Option<Vec<Acl<'static>>>,
    },
    Delete,
    /// Sent separately, because a multi cannot contain it.
    Acl(Vec<Acl<'static>>, AclStep),
}

/// The purpose of an ACL write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AclStep {
    /// Changes only the ACL.
    Standalone,
    /// Sets the [transitional ACL](zooid_subtree::acl::transitional), which also proves the permission to set ACLs.
    BeforeData,
    AfterData,
}

impl Write {
    pub(crate) fn new(path: String, action: Action) -> Write {
        Write {
            path,
            action,
            version: None,
            acl_version: None,
            expiring: Vec::new(),
        }
    }

    pub(crate) fn create(path: String, Node { data, acl, mode }: Node) -> Write {
        let mode = match mode {
            NodeLifetime::Container => CreateMode::Container,
            NodeLifetime::Ttl(ms) => CreateMode::Ttl(Duration::from_millis(ms.unsigned_abs())),
            NodeLifetime::Persistent | NodeLifetime::Ephemeral => CreateMode::Persistent,
        };
        Write::new(path, Action::Create { data, acl, mode })
    }

    /// Returns the writes that replace the data and the ACL of a node, without disclosing its old or new data.
    pub(crate) fn data_and_acl(
        path: &str,
        data: Option<Vec<u8>>,
        acl: Vec<Acl<'static>>,
    ) -> [Write; 3] {
        [
            Action::Acl(acl.clone(), AclStep::BeforeData),
            Action::Set {
                data,
                acl: Some(acl.clone()),
            },
            Action::Acl(acl, AclStep::AfterData),
        ]
        .map(|action| Write::new(path.to_owned(), action))
    }

    pub(crate) fn is_acl(&self) -> bool {
        matches!(self.action, Action::Acl(..))
    }

    pub(crate) fn bytes(&self) -> usize {
        let ids = |list: &[Acl<'_>]| -> usize {
            list.iter()
                .map(|entry| entry.id.name().len() + entry.id.scheme().len() + 12)
                .sum()
        };
        let more = match &self.action {
            Action::Create { data, acl, .. } => data.as_ref().map_or(0, Vec::len) + ids(acl),
            Action::Set { data, .. } => data.as_ref().map_or(0, Vec::len),
            Action::Delete => 0,
            Action::Acl(list, _) => ids(list),
        };
        self.path.len() + OP_BYTES + more
    }

    /// Appends its operations to those of a multi.
    pub(crate) fn push_ops<'w>(&'w self, ops: &mut Vec<Op<'w>>) {
        let path = &self.path;
        let version = match (self.version, &self.action) {
            (Some(Expected::Foreign), Action::Set { .. }) => {
                return ops.extend(rejected_set(path, b""));
            }
            // The second delete finds no node, whatever its version was.
            (Some(Expected::Foreign), Action::Delete) => {
                return ops.extend([Op::delete(path, Some(0)), Op::delete(path, Some(0))]);
            }
            (Some(Expected::Version(version)), _) => Some(version),
            _ => None,
        };
        ops.push(match &self.action {
            Action::Create { data, acl, mode } => Op::create(path, data.as_deref(), acl, *mode),
            Action::Set { data, .. } => Op::set(path, data.as_deref(), version),
            Action::Delete => Op::delete(path, version),
            Action::Acl(..) => unreachable!("an ACL change is never part of a multi"),
        });
    }
}

/// The writes of one multi, and its update of the link's state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Batch {
    pub(crate) writes: Vec<Write>,
    /// The origins of the changes; `None` keeps those of the previous batch.
    pub(crate) origins: Option<Vec<String>>,
    /// The cursor after the writes, if there is one.
    pub(crate) cursor: Option<Value>,
    /// The last zxid before the next cursor. Changes up to it are replayed if the link stops before that cursor.
    pub(crate) last_zxid: i64,
    /// The time of the last change.
    pub(crate) time: i64,
    /// The number of source changes.
    pub(crate) changes: u64,
    /// The conflicts found so far, by kind.
    pub(crate) conflicts: BTreeMap<&'static str, u64>,
    /// The number of rejections, and of lost connections.
    pub(crate) rejections: u32,
    pub(crate) lost: u32,
}

impl Batch {
    /// Whether a write follows one whose resulting version depends on the target's release.
    pub(crate) fn continues_after_skip(&self) -> bool {
        let at_skip = Some(Expected::Version(zooid_proto::version::BEFORE_SKIP));
        let mut earlier = self.writes.iter().rev().skip(1);
        earlier.any(|write| write.version == at_skip)
    }

    /// Splits a batch in two. Only the second half has the cursor.
    pub(crate) fn split(mut self) -> [Batch; 2] {
        let rest = self.writes.split_off(self.writes.len() / 2);
        let first = Batch {
            writes: std::mem::take(&mut self.writes),
            origins: self.origins.clone(),
            last_zxid: self.last_zxid,
            // One more lost connection splits it again.
            lost: MAX_CONNECTION_LOSSES - 1,
            ..Batch::default()
        };
        let second = Batch {
            writes: rest,
            rejections: 0,
            lost: MAX_CONNECTION_LOSSES - 1,
            ..self
        };
        [first, second]
    }

    /// Makes TTL nodes persistent, for a target that does not support them.
    pub(crate) fn forget_ttl(&mut self) {
        for write in &mut self.writes {
            if let Action::Create { mode, .. } = &mut write.action
                && matches!(mode, CreateMode::Ttl(_))
            {
                *mode = CreateMode::Persistent;
            }
        }
    }
}

/// The versions of the nodes that the link has written. A mismatch reveals another client's write.
#[derive(Debug, Default)]
pub(crate) struct WrittenVersions {
    hasher: RandomState,
    all: HashMap<u64, Expected>,
    /// The versions of the nodes that only the target had when both trees were compared. A full sync does not own them.
    extra: HashMap<u64, i32>,
    /// The versions of all these nodes' ACLs, unless 0.
    acls: HashMap<u64, i32>,
    /// The paths that are [`Expected::Foreign`], also those that only an earlier instance has seen.
    pub(super) kept: KeptNodes,
    /// The sum of the nodes omits those in `extra`, so it differs from the target's for as long as they exist.
    checksums: Checksums,
    /// Set once every node of the target has been recorded.
    pub(super) is_complete: bool,
}

impl WrittenVersions {
    /// Returns the version that a node has unless another client has written to it.
    pub(crate) fn of(&self, path: &str) -> Option<Expected> {
        self.all.get(&self.hasher.hash_one(path)).copied()
    }

    /// Whether a node's ACL at `version` is as it was created, or as the link has written or found it.
    pub(crate) fn is_own_acl(&self, path: &str, version: i32) -> bool {
        version == 0 || self.acls.get(&self.hasher.hash_one(path)) == Some(&version)
    }

    /// Returns the sums, once all nodes are known.
    pub(crate) fn checksums(&self) -> Option<Checksums> {
        self.is_complete.then_some(self.checksums)
    }

    /// Returns the version that was recorded before, unless it was 0.
    pub(crate) fn record_acl(&mut self, path: &str, version: i32) -> Option<i32> {
        let key = self.hasher.hash_one(path);
        let before = match version {
            0 => self.acls.remove(&key),
            _ => self.acls.insert(key, version),
        };
        checksum::add(
            &mut self.checksums,
            path,
            [0, 0, version.wrapping_sub(before.unwrap_or(0))],
        );
        before
    }

    /// Makes room for `nodes` in total. Growing in steps would need twice the memory.
    pub(crate) fn reserve(&mut self, nodes: usize) {
        self.all.reserve(nodes.saturating_sub(self.all.len()));
    }

    pub(crate) fn record(&mut self, path: &str, version: Option<Expected>) {
        self.kept.set(path, version == Some(Expected::Foreign));
        self.replace(path, version);
    }

    /// Records a node that only the target has, without claiming it.
    pub(crate) fn record_extra(&mut self, path: &str, version: i32) {
        if self.of(path).is_none() && !self.kept.contains(path) {
            let before = self.extra.insert(self.hasher.hash_one(path), version);
            checksum::add(
                &mut self.checksums,
                path,
                [0, version.wrapping_sub(before.unwrap_or(0)), 0],
            );
        }
    }

    fn replace(&mut self, path: &str, version: Option<Expected>) -> Option<Expected> {
        let key = self.hasher.hash_one(path);
        let before = match version {
            Some(version) => self.all.insert(key, version),
            None => self.all.remove(&key),
        };
        let number = |expected| match expected {
            Some(Expected::Version(version)) => version,
            _ => 0,
        };
        let counted = self.extra.remove(&key).unwrap_or(number(before));
        let nodes = i32::from(version.is_some()) - i32::from(before.is_some());
        checksum::add(
            &mut self.checksums,
            path,
            [nodes, number(version).wrapping_sub(counted), 0],
        );
        before
    }

    /// Sets the expected version of each write, and records the version that it produces.
    pub(crate) fn expect(&mut self, writes: &mut [Write]) {
        for write in writes {
            let path = &write.path;
            match write.action {
                Action::Create { .. } => {
                    if self.replace(path, Some(Expected::Version(0))) == Some(Expected::Foreign) {
                        self.kept.set(path, false);
                    }
                }
                Action::Set { .. } => {
                    write.version = self.of(path);
                    let found = match write.version {
                        Some(Expected::Version(version)) => Some(version),
                        Some(Expected::Foreign) => None,
                        // The source had deleted the node by the time of the comparison.
                        None => self.extra.get(&self.hasher.hash_one(path)).copied(),
                    };
                    if let Some(version) = found {
                        write.version = Some(Expected::Version(version));
                        let next = zooid_proto::version::next(version);
                        self.replace(path, Some(Expected::Version(next)));
                    }
                }
                Action::Delete => {
                    write.version = self.replace(path, None);
                    write.acl_version = self.record_acl(path, 0);
                }
                Action::Acl(..) => {}
            }
        }
    }

    /// Reverts [`WrittenVersions::expect`] for writes that were not applied.
    pub(crate) fn undo(&mut self, writes: &[Write]) {
        for write in writes.iter().rev() {
            if !write.is_acl() {
                self.record(&write.path, write.version);
            }
            if let Some(version) = write.acl_version {
                self.record_acl(&write.path, version);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undo_restores_the_expected_versions() {
        let write = |action| Write::new("/a".to_owned(), action);
        let create = Action::Create {
            data: None,
            acl: Vec::new(),
            mode: CreateMode::Persistent,
        };
        let set = Action::Set {
            data: None,
            acl: None,
        };
        let mut versions = WrittenVersions::default();
        let mut unknown = [write(set.clone())];
        versions.expect(&mut unknown);
        assert_eq!(unknown[0].version, None, "the version is unknown");
        let mut first = [write(create), write(set.clone())];
        versions.expect(&mut first);
        let mut second = [write(set.clone()), write(Action::Delete), write(set)];
        versions.expect(&mut second);
        let expected: Vec<_> = first
            .iter()
            .chain(&second)
            .map(|write| write.version)
            .collect();
        let at = |version| Some(Expected::Version(version));
        assert_eq!(expected, [None, at(0), at(1), at(2), None]);
        versions.undo(&second);
        let mut again = [write(Action::Delete)];
        versions.expect(&mut again);
        assert_eq!(again[0].version, at(1), "as before the second piece");
        versions.record_acl("/a", 3);
        versions.expect(&mut again);
        assert!(!versions.is_own_acl("/a", 3));
        versions.undo(&again);
        assert!(versions.is_own_acl("/a", 3));
    }
}
