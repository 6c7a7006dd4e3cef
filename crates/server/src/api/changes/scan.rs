//! Sends the current nodes for `from=state`. Concurrent writes follow in the stream as changes.

use super::encode::Encode as _;
use super::error::StreamError;
use super::page::{ChangeVisibility, content, list, node_mode, stat};
use super::subscription::Subscription;
use crate::api::visibility::acl_bytes;
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use zooid_history::NodeMode;
use zooid_node::ServerState;
use zooid_proto::records::{Acl, Stat};
use zooid_proto::zxid::counter;
use zooid_runtime::security::visibility::ReadPermissions;
use zooid_tree::visit::TraversalStep;
use zooid_tree::{AclId, EphemeralType, NodeRef, Traversal, Tree};

/// The tree lock is released after this many nodes or bytes, unless one node is larger.
const STEP_NODES: usize = 1024;
const STEP_BYTES: usize = 64 << 10;

/// The memory of a copied node, excluding its path and data.
const NODE_BYTES: usize = 100;

/// The typical size of its event, excluding the same.
const TEXT_BYTES: usize = 400;

/// The number of copied ACLs that are searched for reuse. Neighboring nodes usually share one.
const RECENT_ACLS: usize = 8;

/// A scan of the live tree for one reader.
pub(super) struct TreeScan {
    shared: Arc<ServerState>,
    visit: Traversal,
    /// Detects a replacement of the tree.
    generation: u64,
    /// The last transaction whose effects the scan may include. It is never the initial zxid of an epoch.
    pub(super) upto: i64,
    /// A scan uses one bit per node, so it occupies a catch-up slot.
    _slot: OwnedSemaphorePermit,
}

impl TreeScan {
    pub(super) fn begin(
        shared: &Arc<ServerState>,
        subscription: &Subscription,
        slot: OwnedSemaphorePermit,
    ) -> Result<TreeScan, StreamError> {
        let tree = shared.tree.read();
        check(shared, shared.generation())?;
        let (tops, visibility) = (
            subscription.prefixes.iter(),
            ReadPermissions::on(shared, &subscription.ids),
        );
        let tops = tops.filter(|top| {
            let parent = tree.get(super::acl_index::parent(top));
            parent.is_some_and(|parent| visibility.may_read(&tree, parent))
        });
        let visit = tree.begin_visit(tops.cloned().collect());
        Ok(TreeScan {
            visit,
            generation: shared.generation(),
            upto: 0,
            shared: shared.clone(),
            _slot: slot,
        })
    }

    /// The zxid at which the scan started. The stream continues after it.
    pub(super) fn zxid(&self) -> i64 {
        self.visit.zxid()
    }

    /// Encodes the next batch of nodes. Returns `None` when the scan is complete.
    pub(super) fn page(
        &mut self,
        subscription: &Subscription,
    ) -> Result<Option<Bytes>, StreamError> {
        let mut copy = Batch::default();
        let has_more = self.copy(subscription, &mut copy)?;
        // Base64 adds a third.
        let capacity = copy.bytes.len() / 3 * 4 + copy.nodes.len() * TEXT_BYTES;
        let mut text = Vec::with_capacity(capacity);
        for node in &copy.nodes {
            copy.event(&mut text, node, subscription);
        }
        Ok((has_more || !text.is_empty()).then(|| text.into()))
    }

    /// Copies a batch of nodes, so that they are encoded without the tree lock. Returns whether more may follow.
    fn copy(&mut self, subscription: &Subscription, to: &mut Batch) -> Result<bool, StreamError> {
        let shared = &self.shared;
        let tree = shared.tree.read();
        check(shared, self.generation)?;
        let last = tree.last_processed_zxid();
        if counter(last) != 0 {
            self.upto = last;
        }
        let (visibility, mut acls) = (ReadPermissions::on(shared, &subscription.ids), 0);
        for _ in 0..STEP_NODES {
            let node = match self.visit.next(&tree) {
                TraversalStep::End => return Ok(false),
                TraversalStep::Nothing => continue,
                TraversalStep::Node(node) => node,
            };
            match visibility.may_read(&tree, node) {
                true => to.add(&tree, node),
                false => self.visit.leave(),
            }
            // An ACL can be as large as a node's data, and it is checked and written for each node.
            acls += acl_bytes(tree.acl(node.acl()));
            if (to.bytes.len() + to.nodes.len() * NODE_BYTES).max(acls) >= STEP_BYTES {
                break;
            }
        }
        Ok(true)
    }
}

/// Fails if this member has no leader, and so does not learn of commits.
pub(super) fn check_leader(shared: &ServerState) -> Result<(), StreamError> {
    let why = "this member has no leader: retry later, or use another member";
    match shared.is_running() {
        true => Ok(()),
        false => Err(StreamError::Failed(why.to_owned())),
    }
}

/// The tree of a member without a leader may contain uncommitted transactions, and may be replaced.
fn check(shared: &ServerState, generation: u64) -> Result<(), StreamError> {
    check_leader(shared)?;
    match shared.generation() == generation {
        true => Ok(()),
        false => Err(StreamError::Replaced),
    }
}

/// A batch of copied nodes.
#[derive(Default)]
struct Batch {
    /// Their paths and data, concatenated.
    bytes: Vec<u8>,
    nodes: Vec<Node>,
    lists: Vec<(AclId, Vec<Acl<'static>>)>,
}

struct Node {
    path: Range<usize>,
    data: Option<Range<usize>>,
    stat: Stat,
    class: EphemeralType,
    /// The index of its ACL in `lists`.
    list: usize,
}

impl Batch {
    fn add(&mut self, tree: &Tree, node: NodeRef<'_>) {
        let acl = node.acl();
        let recent = self.lists.iter().enumerate().rev().take(RECENT_ACLS);
        let mut recent = recent.filter(|(_, (id, _))| *id == acl);
        let list = recent.next().map(|(at, _)| at).unwrap_or_else(|| {
            self.lists.push((acl, tree.acl(acl).to_vec()));
            self.lists.len() - 1
        });
        let path = self.put(node.path().as_bytes());
        let data = node.data().map(|data| self.put(data));
        self.nodes.push(Node {
            path,
            data,
            stat: node.stat(),
            class: node.owner_class(),
            list,
        });
    }

    fn put(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        start..self.bytes.len()
    }

    /// Encodes a node with the fields of a `create`.
    fn event(&self, to: &mut Vec<u8>, node: &Node, subscription: &Subscription) {
        let path = String::from_utf8_lossy(&self.bytes[node.path.clone()]);
        to.raw("data: {\"kind\":\"state\",\"path\":").string(&path);
        node_mode(
            to,
            match node.class {
                EphemeralType::Void | EphemeralType::Illegal => NodeMode::Persistent,
                EphemeralType::Ephemeral(_) => NodeMode::Ephemeral,
                EphemeralType::Container => NodeMode::Container,
                EphemeralType::Ttl(ttl_ms) => NodeMode::Ttl(ttl_ms),
            },
        );
        stat(to.raw(",\"stat\":"), &node.stat);
        let disclosure = if subscription.bypasses_acls {
            ChangeVisibility::All
        } else {
            ChangeVisibility::Node
        };
        list(to.raw(",\"acl\":"), &self.lists[node.list].1, disclosure);
        let data = node.data.clone().map(|data| &self.bytes[data]);
        content(to, data, subscription.data);
        to.raw("}\n\n");
    }
}
