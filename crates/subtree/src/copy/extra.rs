//! Finds and deletes the nodes of an import's destination that the file does not have.

use zooid_client::Client;

use crate::delete::PostOrder;
use crate::export::ExportFile;
use crate::path::{is_within, relative};
use crate::read::NodeReadResult;
use crate::tracker::{OperationError, ProgressTracker};
use crate::walk::Walker;
use crate::write::BatchWriter;

/// The nodes of a destination that a file does not have. Ephemeral nodes do not count.
#[derive(Debug, Default)]
pub struct ExtraNodes {
    /// The topmost ones.
    pub roots: Vec<String>,
    /// Their number, with their descendants.
    pub count: u64,
    /// The number of all nodes in the destination.
    pub(super) total: u64,
}

/// Compares the subtree at `root` with `file`, and passes each extra node to `found`.
pub(super) async fn find_extra_nodes(
    client: &Client,
    root: &str,
    file: &ExportFile,
    mut found: impl FnMut(&str),
) -> Result<ExtraNodes, OperationError> {
    let mut walker = Walker::new(client, root)
        .without_child_names()
        .without_system_nodes()
        .allow_missing_root();
    let mut extra = ExtraNodes::default();
    while let Some(visit) = walker.next().await? {
        let path = visit.path();
        extra.total += 1;
        if is_ephemeral(&visit)
            || file.contains(relative(path, root).expect("the walk starts at the root"))
        {
            continue;
        }
        extra.count += 1;
        found(path);
        if !extra.roots.last().is_some_and(|last| is_within(path, last)) {
            extra.roots.push(path.to_owned());
        }
    }
    Ok(extra)
}

/// Deletes the subtrees at `roots`. It keeps ephemeral nodes, which belong to their sessions, and
/// unreadable nodes, which the export may have omitted. Their ancestors count as failed.
///
/// # Errors
/// The session was lost, or too many nodes have a problem.
pub(super) async fn delete_extra_nodes(
    client: &Client,
    roots: &[String],
    tracker: &mut ProgressTracker,
) -> Result<(), OperationError> {
    let mut writer = BatchWriter::new(client);
    for root in roots {
        let mut walker = Walker::new(client, root).allow_missing_root();
        let mut order = PostOrder::default();
        loop {
            let visit = walker.next().await?;
            while let Some(delete) = order.leave(visit.as_ref()) {
                writer.push(delete, true).await?;
                tracker.collect(&mut writer)?;
            }
            match visit {
                None => break,
                Some(NodeReadResult::Node(node)) if node.stat.ephemeral_owner == 0 => {
                    order.enter(&node.path, Some(node.stat.version));
                }
                Some(visit) => {
                    writer.protect(visit.path());
                    tracker.visit(visit)?;
                }
            }
        }
    }
    tracker.finish(writer).await
}

fn is_ephemeral(visit: &NodeReadResult) -> bool {
    visit.stat().is_some_and(|stat| stat.ephemeral_owner != 0)
}
