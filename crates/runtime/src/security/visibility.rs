//! The one rule for which names, data and past values a caller may see outside a client session.
//!
//! - Data, stat and ACL of a node require READ on that node, as `getData` does.
//! - A name requires READ on every node above it, as finding it with `getChildren` does. The check starts at the path that
//!   the caller named, or at the root.
//! - A past value requires READ under the node's ACL at that time, and under its last ACL. For a deleted node that is the
//!   ACL it was deleted with.
//! - An ACL that cannot be determined grants nothing.
//! - READ also requires the permission of the current subtree ACLs, even for a past value.

use std::borrow::Cow;
use std::sync::Arc;
use zooid_node::acl::allows;
use zooid_node::auth::SUPER;
use zooid_node::{ServerState, Settings, SubtreeAcls};
use zooid_proto::records::{Acl, Id, perms};
use zooid_tree::{NodeRef, Tree};

/// The work that checking one path may cost while the tree is locked, in bytes hashed. Each ancestor is looked up by its
/// full path, so the cost grows with the square of the depth. This allows about 200 levels of 12-byte names.
const MAX_PATH_CHECK_BYTES: usize = 256 << 10;

/// What one ACL entry counts as in a budget of bytes, in addition to its ID.
const ACL_ENTRY_BYTES: usize = 64;

/// A caller that has authenticated outside a client session.
pub trait Identities {
    /// Every identity that ACL checks consider.
    fn all_ids(&self) -> Vec<Id<'static>>;
}

/// The read permissions of one caller.
pub struct ReadPermissions<'a> {
    settings: Arc<Settings>,
    ids: Cow<'a, [Id<'static>]>,
    /// `None` if no subtree ACL applies to the caller.
    subtree_acls: Option<Arc<SubtreeAcls>>,
}

impl<'a> ReadPermissions<'a> {
    /// The permissions of an authenticated caller.
    pub fn of(settings: Arc<Settings>, who: &impl Identities) -> ReadPermissions<'a> {
        let ids = who.all_ids().into();
        ReadPermissions {
            settings,
            ids,
            subtree_acls: None,
        }
    }

    /// The permissions of these identities. Without any, only `world:anyone` applies.
    pub fn new(settings: Arc<Settings>, ids: &'a [Id<'static>]) -> ReadPermissions<'a> {
        let ids = ids.into();
        ReadPermissions {
            settings,
            ids,
            subtree_acls: None,
        }
    }

    /// Like [`ReadPermissions::new`], with the settings and the subtree ACLs of a running server.
    pub fn on(shared: &'a ServerState, ids: &'a [Id<'static>]) -> ReadPermissions<'a> {
        let is_exempt = ids.iter().any(|id| id.scheme() == SUPER);
        ReadPermissions {
            subtree_acls: shared.subtree_acls().filter(|_| !is_exempt),
            ..ReadPermissions::new(shared.settings(), ids)
        }
    }

    /// Whether any subtree ACL applies to the caller.
    pub fn has_subtree_acls(&self) -> bool {
        self.subtree_acls.is_some()
    }

    fn passes_subtree_acls(&self, path: &str) -> bool {
        let acls = self.subtree_acls.as_ref();
        acls.is_none_or(|acls| acls.permits(&self.settings, path, perms::READ, &self.ids))
    }

    /// Whether the subtree ACLs let the caller read `path`, and list every node from `top` down to it.
    pub fn may_reach(&self, top: &str, path: &str) -> bool {
        let acls = self.subtree_acls.as_ref();
        acls.is_none_or(|acls| acls.may_reach(&self.settings, top, path, &self.ids))
    }

    /// The identities that are checked.
    pub fn ids(&self) -> &[Id<'static>] {
        &self.ids
    }

    /// Whether an ACL grants READ.
    pub fn allows(&self, acl: &[Acl<'_>]) -> bool {
        allows(&self.settings, acl, perms::READ, &self.ids)
    }

    /// Whether the caller may read a node's data and list its children.
    pub fn may_read(&self, tree: &Tree, node: NodeRef<'_>) -> bool {
        self.allows(tree.acl(node.acl()))
            && (!self.has_subtree_acls() || self.passes_subtree_acls(&node.path()))
    }

    /// Whether the caller may learn a path, which need not exist.
    pub fn may_see_path(&self, tree: &Tree, path: &str) -> bool {
        self.visible_prefix(tree, path).len() == path.len()
    }

    /// Cuts a path after its first node that is missing, not listable, or beyond [`MAX_PATH_CHECK_BYTES`].
    pub fn visible_prefix<'p>(&self, tree: &Tree, path: &'p str) -> &'p str {
        let mut cost = 0;
        for (slash, _) in path.match_indices('/') {
            let ancestor = &path[..slash.max(1)];
            cost += ancestor.len();
            let node = (cost <= MAX_PATH_CHECK_BYTES).then(|| tree.get(ancestor));
            let acl = node.flatten().map(|node| tree.acl(node.acl()));
            let Some(acl) =
                acl.filter(|acl| self.allows(acl) && self.passes_subtree_acls(ancestor))
            else {
                return ancestor;
            };
            cost += acl.len() * ACL_ENTRY_BYTES;
        }
        // Clients can send any text as a path.
        if path.starts_with('/') { path } else { "" }
    }
}

/// The approximate size of a copy of an ACL.
pub fn acl_bytes(acl: &[Acl<'_>]) -> usize {
    let sizes = acl.iter().map(|entry| entry.id.name().len());
    sizes.sum::<usize>() + acl.len() * ACL_ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::txn::{CreateTxn, Txn, TxnHeader};
    use zooid_tree::TreeOptions;

    fn create(tree: &mut Tree, path: &str, scheme: &'static str, id: &'static str) {
        let txn = Txn::Create(CreateTxn {
            path: path.into(),
            data: None,
            acl: Some(vec![Acl::new(perms::ALL, scheme, id)]),
            ephemeral: false,
            parent_cversion: -1,
        });
        let header = TxnHeader {
            client_id: 1,
            cxid: 1,
            zxid: tree.last_processed_zxid() + 1,
            time_ms: 1,
            kind: txn.kind(),
        };
        tree.apply(&header, &txn, &mut ());
    }

    #[test]
    fn a_path_is_cut_at_the_first_node_that_cannot_be_listed() {
        let mut tree = Tree::new(TreeOptions::default());
        create(&mut tree, "/open", "world", "anyone");
        create(&mut tree, "/open/closed", "digest", "ann:x");
        create(&mut tree, "/open/closed/name", "world", "anyone");
        let settings = Settings::default();
        let anyone = ReadPermissions::new(settings.clone().into(), &[]);
        let deep = format!("/missing{}", "/a".repeat(500_000));
        for (path, visible) in [
            ("/", "/"),
            ("/open/new", "/open/new"),
            ("/open/closed", "/open/closed"),
            ("/open/closed/name/below", "/open/closed"),
            (&deep, "/missing"),
            ("relative", ""),
        ] {
            assert_eq!(anyone.visible_prefix(&tree, path), visible);
        }
    }

    #[test]
    fn the_check_of_a_very_deep_path_stops_at_its_budget() {
        let mut tree = Tree::new(TreeOptions::default());
        let mut path = String::new();
        for _ in 0..1_000 {
            path += "/a";
            create(&mut tree, &path, "world", "anyone");
        }
        let settings = Settings::default();
        let visible =
            ReadPermissions::new(settings.clone().into(), &[]).visible_prefix(&tree, &path);
        assert!((800..1_100).contains(&visible.len()), "{}", visible.len());
    }
}
