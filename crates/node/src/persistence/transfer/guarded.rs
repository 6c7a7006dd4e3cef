//! Carries the policy, credentials, revocations and limit rules into a restored tree.

use super::IncomingSnapshot;
use crate::access::acl::policy_acl;
use crate::access::administrators::{REVOKED, is_revocation};
use crate::access::limit_rules::Rule;
use crate::access::policy_node::deletion_order;
use zooid_config::Policy;
use zooid_proto::path;
use zooid_proto::records::Acl;
use zooid_proto::reserved::{ADMINISTRATORS, INITIAL_POLICY, LIMITS, POLICY, is_policy};
use zooid_proto::txn::{CreateTxn, DeleteTxn, Txn};
use zooid_tree::{NodeRef, Tree};

/// The guarded nodes of a tree, parents first.
#[derive(Default, PartialEq)]
pub struct GuardedNodes(Vec<GuardedNode>);

#[derive(PartialEq)]
struct GuardedNode {
    path: String,
    data: Vec<u8>,
    /// A lifetime counts from this time.
    ctime: i64,
}

impl IncomingSnapshot<'_> {
    /// Makes the guarded nodes of `current` replace those of this state. Only a standalone
    /// server may do this.
    pub(crate) fn keep_guarded_nodes(&mut self, current: &Tree) {
        self.kept = GuardedNodes::of(current);
    }
}

impl GuardedNodes {
    /// Copies the nodes that are in effect.
    pub fn of(tree: &Tree) -> GuardedNodes {
        // Creating any other node anew would put it into effect.
        let is_genuine = |node: &NodeRef<'_>| {
            tree.acl(node.acl()) == acl_of(&node.path()) && node.stat().mzxid == node.stat().czxid
        };
        let parents = [ADMINISTRATORS, LIMITS, POLICY].map(|path| tree.get(path));
        let mut nodes = Vec::new();
        for parent in parents.into_iter().flatten() {
            let children = || parent.child_nodes(0).map(|(_, child)| child);
            if !is_genuine(&parent) && !children().any(|it| is_revocation(&it)) {
                continue;
            }
            let kept = children().filter(|it| is_genuine(it) || is_revocation(it));
            let all = std::iter::once(parent).chain(kept);
            nodes.extend(all.map(|node| GuardedNode {
                path: node.path(),
                data: match is_revocation(&node) {
                    true => REVOKED.into(),
                    false => node.stored_data().unwrap_or_default().to_vec(),
                },
                ctime: node.stat().ctime,
            }));
        }
        nodes.sort_by(|one, other| one.path.cmp(&other.path));
        GuardedNodes(nodes)
    }

    /// Makes this policy succeed that of `newest`, which surviving files may include.
    pub fn supersede(&mut self, newest: GuardedNodes) {
        let decode = |node: &GuardedNode| Policy::decode(&node.data).ok();
        if let Some(mut policy) = newest.0.iter().find_map(decode) {
            policy.revert_to(&self.0.iter().find_map(decode).unwrap_or_default());
            self.0.retain(|node| !is_policy(&node.path));
            let nodes = [
                (POLICY.to_owned(), Vec::new()),
                (format!("{POLICY}/{}", policy.version), policy.encode()),
            ];
            self.0.extend(nodes.map(|(path, data)| GuardedNode {
                path,
                data,
                ctime: policy.version,
            }));
        }
    }

    /// Replaces the same subtrees of `tree`. A server that has never had one takes the snapshot's.
    /// `apply` must apply each transaction, with the given time.
    pub fn replace_in(
        mut self,
        tree: &mut Tree,
        mut apply: impl FnMut(&mut Tree, Txn<'static>, i64),
    ) {
        // A policy that the server has created only for its secret must not replace the snapshot's users and rules.
        if tree.get(POLICY).is_some() && self.0.iter().any(|it| it.path == INITIAL_POLICY) {
            self.0.retain(|node| !is_policy(&node.path));
        }
        if self.0.is_empty() || self == GuardedNodes::of(tree) {
            return;
        }
        for GuardedNode { path, data, ctime } in self.0 {
            for path in deletion_order(tree, &path) {
                apply(tree, Txn::Delete(DeleteTxn { path: path.into() }), ctime);
            }
            let create = CreateTxn {
                acl: Some(acl_of(&path)),
                path: path.into(),
                data: Some(data.into()),
                ephemeral: false,
                parent_cversion: -1,
            };
            apply(tree, Txn::Create(create), ctime);
        }
    }
}

fn acl_of(path: &str) -> Vec<Acl<'static>> {
    match path::parent(path) {
        Some(POLICY) => policy_acl().into(),
        _ => Rule::acl().into(),
    }
}
