//! Verifies that a running ensemble is the one that committed a transaction.
//!
//! ZooKeeper has no ensemble ID, and zxids repeat between ensembles. The evidence is therefore a node with the same
//! creation zxid and creation time on both sides, or the client's own session in the log.

use std::collections::BTreeSet;

use tokio::task::spawn_blocking;
use zooid_backup::PointInTime;
use zooid_client::{Client, ErrorCode, Stat};
use zooid_node::{Depth, Selection};
use zooid_proto::records::StatPersisted;
use zooid_proto::txn::LogEntry;
use zooid_subtree::path::ancestors;

use crate::node::NodeChange;
use crate::reader::{ReadItem, TransactionReader};
use crate::sources::Sources;

/// The number of top-level nodes, and of ancestors of changed nodes, that are tried as evidence.
const MAX_CANDIDATES: usize = 100;

/// Whether an ensemble committed a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EnsembleMatch {
    /// The ensemble shares the history.
    Same,
    /// The node at this path contradicts the history.
    Different(String),
    /// Nothing that the history describes is left to compare.
    Unknown,
}

fn is_same_node(live: &Stat, logged: &StatPersisted) -> bool {
    (live.czxid, live.ctime) == (logged.czxid, logged.ctime)
}

/// Compares a live node with its logged state just after `zxid`. Built-in and younger nodes are no evidence.
fn compare(
    path: &str,
    live: &Stat,
    logged: Option<&StatPersisted>,
    zxid: i64,
) -> Option<EnsembleMatch> {
    // A clone shares the creation of a node, but not the writes after it was taken.
    let agrees = |logged: &StatPersisted| {
        let is_same_write = (live.mzxid, live.mtime) == (logged.mzxid, logged.mtime);
        let has_later_write = live.version.wrapping_sub(logged.version) > 0;
        is_same_node(live, logged) && (is_same_write || has_later_write)
    };
    (1..=zxid)
        .contains(&live.czxid)
        .then(|| match logged.is_some_and(agrees) {
            true => EnsembleMatch::Same,
            false => EnsembleMatch::Different(path.to_owned()),
        })
}

/// Compares only the nodes that the transaction changed.
pub(super) async fn identify_by_nodes(
    client: &Client,
    zxid: i64,
    changes: &[NodeChange],
) -> anyhow::Result<EnsembleMatch> {
    client.sync("/").await?;
    for change in changes.iter().take(MAX_CANDIDATES) {
        let logged = change.after.as_ref().map(|node| &node.stat);
        if let Some(live) = stat(client, &change.path).await?
            && let Some(found) = compare(&change.path, &live, logged, zxid)
        {
            return Ok(found);
        }
    }
    Ok(EnsembleMatch::Unknown)
}

pub(super) async fn identify(
    client: &Client,
    sources: &Sources,
    zxid: i64,
    changes: &[NodeChange],
) -> anyhow::Result<EnsembleMatch> {
    match identify_by_nodes(client, zxid, changes).await? {
        EnsembleMatch::Unknown => {}
        found => return Ok(found),
    }
    let (history, session) = (sources.clone(), client.credentials().id);
    if spawn_blocking(move || has_session(&history, zxid, session)).await?? {
        return Ok(EnsembleMatch::Same);
    }
    // The history is a copy or a backup, or it belongs to another ensemble. Only now is a second replay needed.
    let above: BTreeSet<&str> = changes
        .iter()
        .flat_map(|change| ancestors(&change.path))
        .collect();
    let above = above.into_iter().take(MAX_CANDIDATES).map(str::to_owned);
    let top_level = match client.get_children("/").await {
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => Vec::new(),
        listed => listed?.0,
    };
    let top_level = top_level
        .iter()
        .take(MAX_CANDIDATES)
        .map(|name| format!("/{name}"));
    let candidates: Vec<String> = above.chain(top_level).collect();
    let (history, mut selection) = (sources.clone(), Selection::of("/", Depth::Node));
    for path in &candidates {
        selection.add(path, Depth::Node);
    }
    let load = move || history.selected_at(&PointInTime::Zxid(zxid), &selection);
    let tree = spawn_blocking(load).await??.tree;
    let mut found = EnsembleMatch::Unknown;
    for path in candidates {
        let Some(live) = stat(client, &path).await? else {
            continue;
        };
        let logged = tree.get(&path).map(|node| node.persisted());
        // A parent's pzxid never decreases. A lower one shows an ensemble that lacks a logged create or delete.
        if logged
            .as_ref()
            .is_some_and(|logged| logged.pzxid == zxid && live.pzxid < zxid)
        {
            return Ok(EnsembleMatch::Different(path));
        }
        match compare(&path, &live, logged.as_ref(), zxid) {
            Some(EnsembleMatch::Same) => found = EnsembleMatch::Same,
            Some(different) => return Ok(different),
            None => {}
        }
    }
    Ok(found)
}

/// Returns `None` if the node is missing or unreadable: neither is evidence.
async fn stat(client: &Client, path: &str) -> Result<Option<Stat>, zooid_client::Error> {
    match client.exists(path).await {
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => Ok(None),
        result => result,
    }
}

/// Returns whether the history has a transaction of `session` after `zxid`. The log of a running member has one for the
/// creation of each session.
fn has_session(sources: &Sources, zxid: i64, session: i64) -> anyhow::Result<bool> {
    let storage = sources.open(&PointInTime::Zxid(zxid))?;
    let mut reader = TransactionReader::open(&storage, zxid, i64::MAX)?;
    loop {
        match reader.advance() {
            Ok(ReadItem::Transaction(_)) => {
                if LogEntry::decode(reader.entry().1)?.header.client_id == session {
                    return Ok(true);
                }
            }
            Ok(ReadItem::Gap { .. }) => {}
            // Damage after the transaction only removes this evidence.
            Ok(ReadItem::Limit | ReadItem::End) | Err(_) => return Ok(false),
        }
    }
}
