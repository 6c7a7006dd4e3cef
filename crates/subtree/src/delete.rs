//! Deletes subtrees, children first.

use std::num::NonZeroU32;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{MissedTickBehavior, interval};
use zooid_client::{Client, Error, ErrorCode};

use crate::filter::Filter;
use crate::path::is_within;
use crate::read::NodeReadResult;
use crate::tracker::{OperationError, Problem, ProgressTracker};
use crate::walk::Walker;
use crate::write::{BatchWriter, MAX_BATCH_OPS, Status, Write, check_unguarded};

/// Options of [`delete_subtree`].
#[derive(Debug, Clone, Copy)]
pub struct DeleteOptions {
    /// The maximum number of deletes in one transaction.
    pub batch_size: usize,
    /// Keeps and reports the nodes that were created or modified after this zxid.
    pub unchanged_since: Option<i64>,
}

impl Default for DeleteOptions {
    fn default() -> Self {
        DeleteOptions {
            batch_size: MAX_BATCH_OPS,
            unchanged_since: None,
        }
    }
}

/// Fewer deletions than this never need consent.
const MIN_MASS_DELETE: u64 = 10;
/// With a rate limit, the deletes of one second are spread over this many transactions.
const BATCHES_PER_SECOND: u32 = 10;

/// Whether a restore, an import or a link needs consent to delete so many of a subtree's `total` nodes.
pub fn is_mass_delete(deletions: u64, total: u64) -> bool {
    deletions >= MIN_MASS_DELETE && deletions * 2 > total
}

/// Turns the pre-order of a walk into the post-order that deletes require.
#[derive(Default)]
pub(crate) struct PostOrder(Vec<Write>);

impl PostOrder {
    pub(crate) fn enter(&mut self, path: &str, version: Option<i32>) {
        let path = path.to_owned();
        self.0.push(Write::Delete { path, version });
    }

    /// Returns the next delete whose subtree is complete, given the walk's next node.
    pub(crate) fn leave(&mut self, next: Option<&NodeReadResult>) -> Option<Write> {
        let is_open = |write: &Write| next.is_some_and(|next| is_within(next.path(), write.path()));
        self.0.pop_if(|write| !is_open(write))
    }
}

/// Deletes one node, unless it is a credential or a limit rule. The leader would take that for the request of
/// `zooid admin rm` or `zooid limit rm`.
///
/// # Errors
/// As [`Client::delete`].
pub async fn delete_node(client: &Client, path: &str, version: Option<i32>) -> Result<(), Error> {
    check_unguarded(client, "Delete", path)?;
    client.delete(path, version).await
}

/// Deletes the nodes of a subtree, and reports those that remain.
///
/// # Errors
/// The root does not exist, the session was lost, or too many nodes remain.
pub fn delete_subtree<'a>(
    client: &'a Client,
    root: &'a str,
    options: DeleteOptions,
    tracker: &'a mut ProgressTracker,
) -> BoxFuture<'a, Result<(), OperationError>> {
    Box::pin(async move {
        let mut walker = Walker::new(client, root).without_child_names();
        let mut writer = BatchWriter::new(client).max_ops(options.batch_size);
        let mut order = PostOrder::default();
        loop {
            let visit = walker.next().await?;
            while let Some(delete) = order.leave(visit.as_ref()) {
                writer.push(delete, true).await?;
                tracker.collect(&mut writer)?;
            }
            let Some(visit) = visit else {
                return tracker.finish(writer).await;
            };
            let path = visit.path();
            let problem = match (options.unchanged_since, visit.stat()) {
                // Deleting needs no read permission. The server rejects it if the node has children.
                (None, _) => {
                    order.enter(path, None);
                    continue;
                }
                (Some(zxid), Some(stat)) if stat.czxid.max(stat.mzxid) <= zxid => {
                    // The version check covers changes between this read and the delete.
                    order.enter(path, Some(stat.version));
                    continue;
                }
                (Some(_), Some(_)) => Problem::Modified(path.to_owned()),
                (Some(_), None) => Problem::Unreadable(path.to_owned()),
            };
            writer.protect(path);
            tracker.problem(problem)?;
        }
    })
}

/// Deletes the nodes of a depth-first `walker` that match `filter`, at most `rate` per second. A match stays, and counts
/// as failed, if one of its children does or if it changes meanwhile.
///
/// # Errors
/// The root does not exist, the session was lost, or too many nodes remain.
pub async fn delete_matching(
    client: &Client,
    mut walker: Walker,
    filter: &Filter,
    rate: NonZeroU32,
    tracker: &mut ProgressTracker,
) -> Result<(), OperationError> {
    let batch_size = (rate.get().div_ceil(BATCHES_PER_SECOND) as usize).min(MAX_BATCH_OPS);
    let mut batches = interval(Duration::from_secs(batch_size as u64) / rate.get());
    batches.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut writer, mut order, mut queued) = (BatchWriter::new(client), PostOrder::default(), 0);
    loop {
        let visit = walker.next().await?;
        while let Some(delete) = order.leave(visit.as_ref()) {
            if queued % batch_size == 0 {
                writer.flush().await?;
                tracker.collect(&mut writer)?;
                batches.tick().await;
            }
            queued += 1;
            writer.push(delete, true).await?;
        }
        match visit {
            None => return tracker.finish(writer).await,
            Some(NodeReadResult::Node(node))
                if node.path != "/" && filter.matches(&node.path, Some(&node.stat)) =>
            {
                order.enter(&node.path, Some(node.stat.version));
            }
            Some(visit) => _ = tracker.visit(visit)?,
        }
    }
}

/// Deletes a subtree of at most `max_nodes` nodes with the server's recursive delete.
///
/// Returns `false`, and deletes nothing, if the root is missing or the server does not offer or
/// rejects the operation. Its permission rules are stricter than those of single deletes, so
/// [`delete_subtree`] may still succeed, and otherwise reports the nodes at fault.
///
/// # Errors
/// The path is invalid, or the connection or the session was lost.
pub async fn delete_atomically(
    client: &Client,
    root: &str,
    max_nodes: usize,
) -> Result<bool, Error> {
    let attempt = async {
        check_unguarded(client, "Delete", root)?;
        // A rejected write is logged too, so do not send one that cannot succeed.
        match client.exists(root).await? {
            Some(stat) if (1..max_nodes).contains(&(stat.num_children as usize)) => {
                let max_nodes = u32::try_from(max_nodes).unwrap_or(u32::MAX);
                client.try_delete_recursive(root, max_nodes).await
            }
            _ => Ok(false),
        }
    };
    match attempt.await {
        Err(Error::Refused { .. }) => Ok(false),
        result => result,
    }
}

/// Deletes a subtree, including nodes that are created concurrently.
///
/// # Errors
/// The root does not exist, or a node cannot be deleted. Other nodes may have been deleted.
pub async fn delete_all(client: &Client, root: &str) -> Result<(), Error> {
    match delete_node(client, root, None).await {
        Err(error) if error.code() == Some(ErrorCode::NotEmpty) => {}
        done => return done,
    }
    if delete_atomically(client, root, MAX_BATCH_OPS).await? {
        return Ok(());
    }
    while !try_delete_all(client, root).await? {}
    Ok(())
}

/// Returns `false` if another client created a node in the meantime.
async fn try_delete_all(client: &Client, root: &str) -> Result<bool, Error> {
    let walker = Walker::new(client, root).without_child_names();
    let mut walker = walker.allow_missing_root();
    let mut writer = BatchWriter::new(client);
    let mut order = PostOrder::default();
    let mut complete = true;
    loop {
        let visit = walker.next().await?;
        while let Some(delete) = order.leave(visit.as_ref()) {
            writer.push(delete, ()).await?;
        }
        match &visit {
            Some(NodeReadResult::Node(node)) => order.enter(&node.path, None),
            // Its children cannot be listed, so a retry would never end.
            Some(NodeReadResult::Unreadable(node)) => match client.delete(&node.path, None).await {
                Err(error) if error.code() == Some(ErrorCode::NotEmpty) => return Err(node.error()),
                Err(error) if !error.is_no_node() => return Err(error),
                _ => {}
            },
            None => writer.flush().await?,
        }
        for outcome in writer.take_outcomes() {
            match outcome.status {
                Status::Applied => {}
                Status::Rejected(Error::Refused { path, code, .. })
                    if code != ErrorCode::NotEmpty as i32 =>
                {
                    let op = "Delete";
                    return Err(Error::Refused { op, path, code });
                }
                Status::Rejected(_) | Status::Blocked => complete = false,
            }
        }
        if visit.is_none() {
            return Ok(complete);
        }
    }
}
