//! Yields the entries of a live subtree or of an export through one interface.

use zooid_client::Client;
use zooid_client::internal::server_path;

use crate::export::{Entry, ExportFile};
use crate::path::{absolute, relative};
use crate::protection::Rules;
use crate::read::NodeReadResult;
use crate::tracker::{OperationError, Problem, ProgressTracker};
use crate::walk::Walker;

/// A subtree to copy, export or compare.
pub struct Source(SourceKind);

enum SourceKind {
    Live {
        walker: Box<Walker>,
        root: String,
        /// The subtree's rules, with its root at `/`.
        rules: Rules,
    },
    File(Box<ExportFile>),
}

pub(crate) enum Item {
    /// A node, and its number of children if the source is live.
    Entry(Entry, u32),
    /// The relative path of a node that was reported as unreadable.
    Unreadable(String),
}

impl Item {
    pub(crate) fn path(&self) -> &str {
        match self {
            Item::Entry(entry, _) => &entry.path,
            Item::Unreadable(path) => path,
        }
    }
}

impl Source {
    /// Reads the nodes of a depth-first `walker` that starts at `root`, without their subtree ACLs.
    pub fn live(walker: Walker, root: &str) -> Source {
        Source(SourceKind::Live {
            walker: Box::new(
                walker
                    .with_data()
                    .with_acl()
                    .without_child_names()
                    .without_system_nodes(),
            ),
            root: root.to_owned(),
            rules: Rules::default(),
        })
    }

    /// Reads the nodes of an export.
    pub fn file(file: ExportFile) -> Source {
        Source(SourceKind::File(Box::new(file)))
    }

    /// Makes the entries of a live source carry the subtree ACLs that `client` can read.
    pub(crate) async fn read_rules(&mut self, client: &Client) -> Result<(), OperationError> {
        if let SourceKind::Live { root, rules, .. } = &mut self.0 {
            let all = read_source_rules(client).await?;
            *rules = all.mapped(&server_path(client, root), "/");
        }
        Ok(())
    }

    pub(crate) fn as_file(&self) -> Option<&ExportFile> {
        match &self.0 {
            SourceKind::Live { .. } => None,
            SourceKind::File(file) => Some(file),
        }
    }

    /// Returns the path by which messages refer to an entry.
    pub(crate) fn display_path(&self, path: &str) -> String {
        match &self.0 {
            SourceKind::Live { root, .. } => absolute(root, path),
            SourceKind::File(file) => absolute(file.root().unwrap_or("/"), path),
        }
    }

    /// Starts again at the first entry.
    pub(crate) fn rewind(&mut self) -> Result<(), OperationError> {
        match &mut self.0 {
            SourceKind::Live { walker, root, .. } => walker.restart(root),
            SourceKind::File(file) => file.rewind()?,
        }
        Ok(())
    }

    pub(crate) async fn next(
        &mut self,
        tracker: &mut ProgressTracker,
    ) -> Result<Option<Item>, OperationError> {
        let (walker, root, rules) = match &mut self.0 {
            SourceKind::File(file) => return Ok(file.next()?.map(|entry| Item::Entry(entry, 0))),
            SourceKind::Live {
                walker,
                root,
                rules,
            } => (walker, root, rules),
        };
        let Some(visit) = walker.next().await? else {
            return Ok(None);
        };
        let path = relative(visit.path(), root).expect("the walk starts at the root");
        let path = path.to_owned();
        Ok(Some(match visit {
            NodeReadResult::Node(node) => {
                let rule = rules.0.get(if path.is_empty() { "/" } else { &path });
                let children = node.stat.num_children.unsigned_abs();
                let entry = Entry {
                    subtree_acl: rule.cloned().flatten(),
                    ..Entry::from_node(node, path)
                };
                Item::Entry(entry, children)
            }
            NodeReadResult::Unreadable(node) => {
                tracker.problem(Problem::Unreadable(node.path))?;
                Item::Unreadable(path)
            }
        }))
    }
}

/// Reads the rules of a source, for which unknown rules must not pass for none.
pub(crate) async fn read_source_rules(client: &Client) -> Result<Rules, OperationError> {
    match Rules::fetch(client).await {
        Err(error) if error.code() == Some(zooid_client::ErrorCode::NoAuth) => {
            Err(OperationError::Precondition(format!(
                "the server denies {} to this user, so a copy could lose its subtree ACL. Upgrade the server, or log in as an administrator",
                zooid_proto::rule_list::RULE_LIST
            )))
        }
        rules => Ok(rules?.unwrap_or_default()),
    }
}
