//! Stores the policy in the tree, as the only child of [`POLICY`].
//!
//! Java rejects the `super` scheme there, so no client can forge a policy. They
//! let anyone delete a node in `/zookeeper` that has no children, which is why there is a parent.
//!
//! The parent has the same ACL as the limit rules, [`Rule::acl`]. Both that ACL and the child's have an entry of the
//! `super` scheme, so they show that Zooid has created the node. Another leader does not guard these nodes.

use crate::access::acl::policy_acl;
use crate::access::auth::SUPER;
use crate::access::limit_rules::Rule;
use zooid_config::Policy;
use zooid_proto::client::{CreateRequest, DeleteRequest, MultiOp, MultiRequest};
use zooid_proto::records::{Acl, Id};
use zooid_proto::reserved::{INITIAL_POLICY, POLICY};
use zooid_tree::{NodeRef, Tree};

/// The only identity that may write the policy. No login grants it.
pub fn policy_writer() -> Id<'static> {
    Id {
        scheme: Some(SUPER.into()),
        id: Some("policy".into()),
    }
}

/// Reads the policy, or says why it is invalid. A tree without one gives the default.
pub fn read_policy(tree: &Tree) -> Result<Policy, String> {
    let Some(parent) = tree.get(POLICY) else {
        return Ok(Policy::default());
    };
    let children_to_skip = 0;
    let children = parent.child_nodes(children_to_skip).map(|(_, child)| child);
    // No client can set the policy's ACL, so a child with any other ACL is ignored.
    match Vec::from_iter(children.filter(|it| tree.acl(it.acl()) == policy_acl()))[..] {
        // Zooid replaces the node and never sets its data, so a modified one is invalid.
        [node] if node.stat().mzxid == node.stat().czxid => {
            Policy::decode(node.stored_data().unwrap_or_default())
        }
        // Under another leader, any client can create the parent, but not with this ACL. Then there has never been a policy.
        [] if tree.acl(parent.acl()) != Rule::acl() => Ok(Policy::default()),
        // The child was modified, is missing below a parent that Zooid has created, or is not the only one.
        _ => Err("its node was changed or deleted under another leader".to_owned()),
    }
}

/// Returns the request that replaces the policy in `tree`. It fails if that has changed meanwhile.
///
/// The child is named after the policy's version, so a concurrent change removes the path that this request deletes. For a first
/// policy, the creation of the parent fails instead. If that has only the secret, the child is [`INITIAL_POLICY`].
pub fn replace_policy(tree: &Tree, policy: &Policy) -> MultiRequest<'static> {
    let (any_version, persistent) = (-1, 0);
    let delete = |path: String| {
        MultiOp::Delete(DeleteRequest {
            path: Some(path.into()),
            version: any_version,
        })
    };
    let create = |path: String, data: Vec<u8>, acl: &[Acl<'static>]| {
        MultiOp::Create(CreateRequest {
            path: Some(path.into()),
            data: Some(data.into()),
            acl: Some(acl.to_vec()),
            flags: persistent,
        })
    };
    let child = match policy.has_only_secret() && tree.get(POLICY).is_none() {
        true => INITIAL_POLICY.to_owned(),
        false => format!("{POLICY}/{}", policy.version),
    };
    let creates = [
        create(POLICY.to_owned(), Vec::new(), &Rule::acl()),
        create(child, policy.encode(), &policy_acl()),
    ];
    // The whole subtree goes, including any nodes that clients have added under another leader.
    let deletes = deletion_order(tree, POLICY).into_iter().map(delete);
    MultiRequest {
        ops: deletes.chain(creates).collect(),
    }
}

/// The paths of a subtree, children first. It is empty if `top` does not exist.
pub(crate) fn deletion_order(tree: &Tree, top: &str) -> Vec<String> {
    // A breadth-first walk, with `nodes` as its queue. It lists each parent before its children, so the result is reversed.
    let (mut nodes, mut next) = (Vec::from_iter(tree.get(top)), 0);
    while let Some(&node) = nodes.get(next) {
        let children_to_skip = 0;
        nodes.extend(node.child_nodes(children_to_skip).map(|(_, child)| child));
        next += 1;
    }
    nodes.iter().rev().map(NodeRef::path).collect()
}
