//! Finds out from a tree whether its history has ever changed a node.

use zooid_proto::reserved::INITIAL_POLICY;
use zooid_tree::Tree;

/// The nodes of every tree that clients can change. Only reconfigurations change `/zookeeper/config`.
const BUILT_IN_PATHS: [&str; 3] = ["/", "/zookeeper", "/zookeeper/quota"];

/// How many top-level nodes are examined. Any change will do, and an early one is surely committed.
const MAX_EXAMINED_NODES: usize = 64;

/// Returns the zxid of an early change, `i64::MAX` for a change without one, or `None` for an unused tree.
///
/// The creation of [`INITIAL_POLICY`] is no change.
pub(crate) fn first_write(tree: &Tree) -> Option<i64> {
    let built_in = BUILT_IN_PATHS.iter().filter_map(|path| tree.get(path));
    let top_level = tree.get("/").into_iter().flat_map(|root| root.children());
    let top_level = top_level.take(MAX_EXAMINED_NODES);
    let nodes = built_in.chain(top_level.filter_map(|name| tree.get(&format!("/{name}"))));
    let changes = nodes.map(|node| node.persisted()).flat_map(|stat| {
        let acl = if stat.aversion != 0 { i64::MAX } else { 0 };
        [stat.czxid, stat.mzxid, stat.pzxid, acl]
    });
    // `cversion` counts the children that were ever created, so 1 shows that only the policy's parent was.
    let has_only_policy = (tree.get("/zookeeper")).is_some_and(|it| it.persisted().cversion == 1);
    let initial_policy = tree.get(INITIAL_POLICY).filter(|_| has_only_policy);
    let initial_zxid = initial_policy.map(|node| node.persisted().czxid);
    let policy_nodes = if initial_zxid.is_some() { 2 } else { 0 };
    let has_nodes = tree.len() > BUILT_IN_PATHS.len() + 1 + policy_nodes;
    let changes = changes.filter(|&zxid| zxid > 0 && Some(zxid) != initial_zxid);
    changes.min().or(has_nodes.then_some(i64::MAX))
}

/// Whether the history of a tree has never changed a node.
pub fn is_unused(tree: &zooid_tree::Tree) -> bool {
    first_write(tree).is_none()
}
