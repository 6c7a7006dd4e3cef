//! Carries a server's credentials, revocations and limit rules into a restored tree.

use super::IncomingSnapshot;
use crate::administrators::{REVOKED, is_revocation};
use crate::limits::Rule;
use zooid_proto::reserved::{ADMINISTRATORS, LIMITS};
use zooid_proto::txn::{CreateTxn, DeleteTxn, Txn, TxnHeader};
use zooid_tree::{NodeRef, Tree};

/// The guarded nodes of a tree, parents first.
#[derive(Default)]
pub(super) struct GuardedNodes(Vec<GuardedNode>);

struct GuardedNode {
    path: String,
    data: Vec<u8>,
    /// A lifetime counts from this time.
    ctime: i64,
}

impl IncomingSnapshot<'_> {
    /// Makes the credentials, revocations and limit rules of `current` replace those of this state. Only a standalone
    /// server may do this.
    pub(crate) fn keep_guarded_nodes(&mut self, current: &Tree) {
        self.kept = GuardedNodes::of(current);
    }
}

impl GuardedNodes {
    fn of(tree: &Tree) -> GuardedNodes {
        // Creating any other node anew would put it into effect.
        let is_genuine = |node: &NodeRef<'_>| {
            tree.acl(node.acl()) == Rule::acl() && node.stat().mzxid == node.stat().czxid
        };
        let parents = [ADMINISTRATORS, LIMITS].map(|path| tree.get(path));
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
                    false => node.data().unwrap_or_default().to_vec(),
                },
                ctime: node.stat().ctime,
            }));
        }
        GuardedNodes(nodes)
    }

    /// Replaces the same subtrees of `tree`. A server that has never had one takes the snapshot's.
    pub(super) fn replace_in(self, tree: &mut Tree) {
        for GuardedNode { path, data, ctime } in self.0 {
            let (mut old, mut next) = (Vec::from_iter(tree.get(&path)), 0);
            while let Some(&node) = old.get(next) {
                old.extend(node.child_nodes(0).map(|(_, child)| child));
                next += 1;
            }
            let deletes = old.iter().rev().map(|node| {
                let path = node.path().into();
                Txn::Delete(DeleteTxn { path })
            });
            let mut txns = Vec::from_iter(deletes);
            txns.push(Txn::Create(CreateTxn {
                path: path.into(),
                data: Some(data.into()),
                acl: Some(Rule::acl().into()),
                ephemeral: false,
                parent_cversion: -1,
            }));
            for txn in &txns {
                let header = TxnHeader {
                    client_id: 0,
                    cxid: 0,
                    zxid: tree.last_processed_zxid(),
                    time_ms: ctime,
                    kind: txn.kind(),
                };
                tree.apply(&header, txn, &mut ());
            }
        }
    }
}
