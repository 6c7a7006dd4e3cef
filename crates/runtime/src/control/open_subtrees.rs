//! Finds the subtrees that any client can change.

use super::operation::{Caller, Operation};
use crate::Server;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use zooid_model::terminal::escape;
use zooid_node::SubtreeAcls;
use zooid_proto::records::{Acl, perms};
use zooid_proto::reserved::SYSTEM_SUBTREES;
use zooid_tree::visit::TraversalStep;
use zooid_tree::{NodeRef, Traversal, Tree};

/// The nodes and ACL entries that are examined under one read lock.
const WORK_PER_LOCK: usize = 2048;

/// Ends the scan of a huge tree, after about two million nodes.
const MAX_LOCKS: usize = 3000;

const MAX_PATHS: usize = 5;

/// Scans the member's tree, except for `/zookeeper` and `/zooid`.
#[derive(Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OpenSubtrees {}

/// The nodes on which `world:anyone` has any permission but READ, also under the subtree ACLs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OpenNodes {
    open: u64,
    restricted: u64,
    /// The first open nodes whose parent is the root or restricted.
    paths: Vec<String>,
    has_more_paths: bool,
    is_complete: bool,
}

impl OpenNodes {
    /// Whether the tree has both open and restricted nodes. An entirely open tree is the default.
    pub fn is_warning(&self) -> bool {
        self.open > 0 && self.restricted > 0
    }

    /// Describes the result, unless a complete scan found no open node.
    pub fn summary(&self) -> Option<String> {
        let (open, all) = (self.open, self.open + self.restricted);
        let more = if self.has_more_paths { " and more" } else { "" };
        let text = match (open, self.restricted) {
            (0, _) if self.is_complete => return None,
            (0, _) => "no node is world-writable".to_owned(),
            (_, 0) => "all nodes are world-writable".to_owned(),
            _ => format!(
                "world-writable: {}{more} ({open} of {all} nodes)",
                escape(&self.paths.join(", "))
            ),
        };
        Some(match self.is_complete {
            true => text,
            false => format!("{text}; only the first {all} nodes were checked"),
        })
    }
}

impl Operation for OpenSubtrees {
    const NAME: &'static str = "openSubtrees";
    type Reply = OpenNodes;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<OpenNodes, String> {
        let shared = &server.shared;
        let generation = shared.generation();
        let mut scan = Scan::new(&shared.tree.read(), shared.settings().skip_acl);
        scan.subtree_acls = shared.subtree_acls();
        for _ in 0..MAX_LOCKS {
            tokio::task::yield_now().await;
            let tree = shared.tree.read();
            if shared.generation() != generation {
                return Err("the member replaced its data during the scan: try again".to_owned());
            }
            scan.advance(&tree);
            if scan.found.is_complete {
                break;
            }
        }
        Ok(scan.found)
    }
}

fn public_permissions(acl: &[Acl<'_>]) -> i32 {
    let public = acl.iter().filter(|entry| entry.id.scheme() == "world");
    public.fold(0, |all, entry| all | entry.perms) & perms::ALL
}

struct Scan {
    visit: Traversal,
    skips_acls: bool,
    subtree_acls: Option<Arc<SubtreeAcls>>,
    /// Whether each ancestor of the current node is open, from the root down.
    ancestors: Vec<bool>,
    found: OpenNodes,
}

impl Scan {
    fn new(tree: &Tree, skips_acls: bool) -> Scan {
        Scan {
            visit: tree.begin_visit(vec!["/".to_owned()]),
            skips_acls,
            subtree_acls: None,
            ancestors: Vec::new(),
            found: OpenNodes::default(),
        }
    }

    fn advance(&mut self, tree: &Tree) {
        let mut work = 0;
        while work < WORK_PER_LOCK && !self.found.is_complete {
            work += 1;
            match self.visit.next(tree) {
                TraversalStep::End => self.found.is_complete = true,
                TraversalStep::Nothing => {}
                TraversalStep::Node(node) => work += self.examine(tree, node),
            }
        }
    }

    /// Returns the work that the node took, including that of building a long path.
    fn examine(&mut self, tree: &Tree, node: NodeRef<'_>) -> usize {
        let (path, acl, found) = (node.path(), tree.acl(node.acl()), &mut self.found);
        let work = acl.len() + path.len() / 64;
        if SYSTEM_SUBTREES.contains(&&*path) {
            self.visit.leave();
            return work;
        }
        let rule = (self.subtree_acls.as_ref()).and_then(|acls| acls.enforced(&path));
        let by_rule = rule.map_or(perms::ALL, |rule| public_permissions(&rule.acl));
        let by_node = match self.skips_acls || acl.is_empty() {
            true => perms::ALL,
            false => public_permissions(acl),
        };
        let is_open = by_rule & by_node & !perms::READ != 0;
        self.ancestors.truncate(path.matches('/').count());
        if is_open && !matches!(self.ancestors[..], [_, .., true]) {
            match found.paths.len() < MAX_PATHS {
                true => found.paths.push(path),
                false => found.has_more_paths = true,
            }
        }
        self.ancestors.push(is_open);
        found.open += u64::from(is_open);
        found.restricted += u64::from(!is_open);
        work
    }
}
