//! Brings back the deleted nodes of a subtree, as a copy from the past.

use std::collections::HashSet;

use anyhow::{Context as _, ensure};
use zooid_backup::PointInTime;
use zooid_client::Client;
use zooid_subtree::copy::{CopyOptions, CopyPlan};
use zooid_subtree::export::{Entry, ExportFile};
use zooid_subtree::path::{ancestors, is_reserved, relative};
use zooid_subtree::{OperationError, ProgressTracker, Source, create_mode};

use crate::deleted::EarlierDeletions;
use crate::members::Answer;
use crate::node::NodeChange;
use crate::query::{PastNode, Query, Record};
use crate::series::RecursiveDelete;

/// The persistent nodes that were deleted in a subtree.
#[derive(Debug)]
pub struct DeletedSubtree {
    /// The transactions that deleted them.
    pub series: RecursiveDelete,
    /// The last of those.
    pub last_zxid: i64,
    /// The deletions just before, which are not part of it.
    pub earlier: Option<EarlierDeletions>,
    /// Parents precede their children.
    nodes: Vec<PastNode>,
}

impl DeletedSubtree {
    /// Reads all pages of [`Query::Deleted`].
    ///
    /// # Errors
    /// The history has no such deletion or only a part of it, or the reader may not see all nodes.
    pub fn read(
        root: &str,
        since: Option<PointInTime>,
        ask: &mut dyn FnMut(&Query) -> anyhow::Result<Answer>,
    ) -> anyhow::Result<DeletedSubtree> {
        let (mut since, mut until, mut nodes) =
            (since, PointInTime::Latest, Vec::<PastNode>::new());
        let mut earlier = None;
        loop {
            let after = nodes.last().map(|it| it.path.clone());
            let Answer { records, summary } = ask(&Query::Deleted {
                path: root.to_owned(),
                since,
                until,
                after,
            })?;
            ensure!(
                !summary.has_hidden_nodes,
                "the subtree had nodes that you may not read: use an administrator, or name a part of it"
            );
            earlier = earlier.or(summary.earlier);
            let mut series = None;
            for record in records {
                match record {
                    Record::Node(node) => nodes.push(node),
                    Record::RecursiveDelete(found) => series = Some(found),
                    _ => {}
                }
            }
            let (series, last_zxid) = series
                .zip(summary.zxid)
                .context("the member sent a malformed page")?;
            if summary.omitted == 0 {
                nodes.retain(|node| !is_reserved(&node.path));
                ensure!(
                    !nodes.is_empty(),
                    "only the server's own nodes were deleted there, which are never brought back"
                );
                return Ok(DeletedSubtree {
                    series,
                    last_zxid,
                    earlier,
                    nodes,
                });
            }
            (since, until) = (
                Some(PointInTime::Zxid(series.first_zxid - 1)),
                PointInTime::Zxid(last_zxid),
            );
        }
    }

    /// Returns one of the deletions with its transaction, by which an ensemble can be identified.
    pub fn evidence(&self) -> (i64, NodeChange) {
        let PastNode {
            path, zxid, node, ..
        } = self.nodes[0].clone();
        (
            zxid,
            NodeChange {
                path,
                before: Some(node),
                after: None,
            },
        )
    }

    /// Plans the copy. A node that exists again is only changed with `overwrite`, and never if it is ephemeral.
    ///
    /// # Errors
    /// Those of [`CopyPlan::new`].
    pub async fn plan(
        self,
        client: &Client,
        (overwrite, is_dry_run): (bool, bool),
        tracker: &mut ProgressTracker,
    ) -> Result<CopyPlan, OperationError> {
        let (root, mut entries, mut listed) = (&self.series.root, Vec::new(), HashSet::new());
        for PastNode { path, node, .. } in self.nodes {
            // A parent that was not deleted stays as it is.
            let parents = ancestors(&path).filter_map(|path| relative(path, root));
            let mut parents =
                Vec::from_iter(parents.take_while(|path| listed.insert((*path).to_owned())));
            parents.reverse();
            entries.extend(parents.into_iter().map(|path| Entry {
                path: path.to_owned(),
                ..Entry::default()
            }));
            let path = relative(&path, root).unwrap_or_default().to_owned();
            listed.insert(path.clone());
            entries.push(Entry {
                path,
                mode: Some(create_mode(node.owner_class())),
                next_sequence: Some(node.stat.cversion.cast_unsigned()),
                data: Some(node.data),
                acl: Some(node.acl),
                subtree_acl: None,
            });
        }
        // The nodes return to their own paths, and so under their own subtree ACLs.
        let options = CopyOptions {
            overwrite,
            keeps_existing: true,
            accepts_target_access: true,
            is_dry_run,
            ..CopyOptions::default()
        };
        CopyPlan::new(
            client,
            Source::file(ExportFile::of_entries(root, entries)),
            root,
            options,
            tracker,
        )
        .await
    }
}
