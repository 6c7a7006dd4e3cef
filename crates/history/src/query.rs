//! Answers the queries of `zooid log`, `show`, `diff` and `undo`, both in the command and in a running member.

use std::sync::Arc;

use anyhow::bail;
use zooid_backup::PointInTime;
use zooid_model::api::session_history::SessionClient;
use zooid_node::{Depth, Selection};
use zooid_proto::records::Stat;
use zooid_proto::txn::{LogEntry, Txn};
use zooid_store::DataDirs;
use zooid_tree::visit::is_below;

use crate::access::{AccessFilter, ReadAccess};
use crate::backwards::newest_changes;
use crate::budget::ReplayBudget;
use crate::deleted::{EarlierDeletions, deleted_page};
use crate::effects::operation_name;
use crate::node::{ChangeKind, Node, NodeChange};
use crate::reader::{ReadItem, TransactionReader};
use crate::replay::{HistoryEvent, NodeFilter, Transaction, TreeAt};
use crate::series::RecursiveDelete;
use crate::sources::{
    HistoryStart, Sources, resolve, resolve_covered, selected_at, transaction, walk_selected,
};
use crate::storage::Storage;

/// A question about the past. Its paths are valid and absolute.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Query {
    /// The transactions in `(since, until]` that changed a node or a subtree, and the gaps between them, oldest first.
    Log {
        path: String,
        is_recursive: bool,
        since: PointInTime,
        until: PointInTime,
        /// Allows the result to omit all but this many of the newest.
        max_count: Option<usize>,
        only_deletions: bool,
    },
    /// The persistent nodes of a subtree that were deleted in `(since, until]`, or else with its root, as they were before.
    /// The totals come first, and then a page of the nodes that follow the path `after`, with parents first.
    Deleted {
        path: String,
        since: Option<PointInTime>,
        until: PointInTime,
        after: Option<String>,
    },
    /// One transaction.
    Transaction { zxid: i64 },
    /// A node, or a subtree with parents first. [`Depth::Children`] adds the stat and the names of the children.
    Nodes {
        path: String,
        at: PointInTime,
        depth: Depth,
    },
    /// The differences between two states of a subtree.
    Diff {
        path: String,
        from: PointInTime,
        to: PointInTime,
    },
    /// All changes of a transaction in some subtrees, and the recursive delete that it belongs to.
    Undo { zxid: i64, paths: Vec<String> },
}

impl Query {
    /// Returns the paths that the query names.
    pub fn roots(&self) -> Vec<&str> {
        match self {
            Query::Log { path, .. }
            | Query::Nodes { path, .. }
            | Query::Diff { path, .. }
            | Query::Deleted { path, .. } => {
                vec![path.as_str()]
            }
            Query::Undo { paths, .. } if !paths.is_empty() => {
                paths.iter().map(String::as_str).collect()
            }
            Query::Undo { .. } | Query::Transaction { .. } => vec!["/"],
        }
    }

    /// Returns the nodes that the query loads, unless they depend on a transaction.
    pub fn selection(&self) -> Option<Selection> {
        Some(match self {
            Query::Log {
                path, is_recursive, ..
            } => match is_recursive {
                true => Selection::of(path, Depth::Subtree),
                false => Selection::of(path, Depth::Node),
            },
            Query::Nodes { path, depth, .. } => Selection::of(path, *depth),
            Query::Diff { path, .. } | Query::Deleted { path, .. } => {
                Selection::subtrees([path.as_str()])
            }
            Query::Transaction { .. } | Query::Undo { .. } => return None,
        })
    }

    /// Returns the latest point that the query needs.
    pub fn end(&self) -> PointInTime {
        match *self {
            Query::Log { until: at, .. }
            | Query::Deleted { until: at, .. }
            | Query::Nodes { at, .. } => at,
            Query::Transaction { zxid } | Query::Undo { zxid, .. } => PointInTime::Zxid(zxid),
            Query::Diff {
                from: PointInTime::Zxid(from),
                to: PointInTime::Zxid(to),
                ..
            } => PointInTime::Zxid(from.max(to)),
            Query::Diff { .. } => PointInTime::Latest,
        }
    }

    /// Whether a record of a log is not after [`Query::end`].
    pub(crate) fn covers(&self, record: &Record) -> bool {
        match (self.end(), record) {
            (PointInTime::Zxid(end), Record::Transaction(found)) => found.zxid <= end,
            (PointInTime::Time(end), Record::Transaction(found)) => found.time_ms <= end,
            _ => true,
        }
    }

    /// Returns the number of trees that the query holds at once.
    pub fn trees(&self) -> usize {
        1 + usize::from(matches!(self, Query::Diff { .. }))
    }
}

/// A transaction, with the state of its selected nodes before and after.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedTransaction {
    /// Its ID.
    pub zxid: i64,
    /// Its time in Unix milliseconds.
    pub time_ms: i64,
    /// The session that requested it, or 0 for the server.
    pub session: i64,
    /// The client of that session, which the log does not record. A caller may add it.
    pub client: Option<SessionClient>,
    /// The name of its operation, as in the audit log.
    pub operation: String,
    /// The changed nodes.
    pub nodes: Vec<NodeChange>,
}

impl From<&Transaction<'_>> for LoggedTransaction {
    fn from(transaction: &Transaction<'_>) -> LoggedTransaction {
        LoggedTransaction {
            zxid: transaction.header.zxid,
            time_ms: transaction.header.time_ms,
            session: transaction.header.client_id,
            client: None,
            operation: operation_name(transaction.txn).to_owned(),
            nodes: transaction.nodes.clone(),
        }
    }
}

/// A node at a point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PastNode {
    /// Its path.
    pub path: String,
    /// The last transaction of the tree that it was read from, or for [`Query::Deleted`] the one that deleted it.
    pub zxid: i64,
    /// Its state.
    pub node: Node,
    /// For [`Depth::Children`]: the stat that a client saw, and the sorted names of the children.
    pub listing: Option<(Stat, Vec<String>)>,
}

/// One item of a query's result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// A transaction.
    Transaction(LoggedTransaction),
    /// The changes in `(after, upto]` are unavailable.
    #[allow(missing_docs, reason = "the variant describes its fields")]
    Gap { after: i64, upto: i64 },
    /// A node.
    Node(PastNode),
    /// The change of one node.
    Change(NodeChange),
    /// The series of transactions that the queried one belongs to.
    RecursiveDelete(RecursiveDelete),
}

/// What is known about a result once all its records have been passed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QuerySummary {
    /// For [`Query::Nodes`]: the last transaction of the tree. For [`Query::Deleted`]: the last one that deleted a node.
    pub zxid: Option<i64>,
    /// For [`Query::Log`]: the start of the available history, if that is later than requested.
    pub history_start: Option<HistoryStart>,
    /// For [`Query::Log`]: whether `max_count` has spared the replay of older transactions.
    pub is_cut: bool,
    /// For [`Query::Deleted`] without a period.
    pub earlier: Option<EarlierDeletions>,
    /// For [`Query::Log`]: the number of older records that a member left out to limit its response. For [`Query::Deleted`]: 1 if
    /// another page follows.
    pub omitted: usize,
    /// Whether nodes were left out because the reader may not see them.
    pub has_hidden_nodes: bool,
}

/// Why a reader with limited permissions gets no result for [`Query::Undo`].
#[derive(Debug, thiserror::Error)]
pub enum UndoRefusal {
    /// A revert from the visible changes could be incomplete.
    #[error(
        "it changed nodes that you may not read, or none in a selected subtree. Use an administrator, or select \
         the subtrees that you may read with --path"
    )]
    HiddenNodes,
    /// A revert would write an ACL with masked hashes.
    #[error(
        "the ACL of {0} has another user's password hash, which only an administrator may read"
    )]
    MaskedAcl(String),
}

/// The files that queries read.
#[derive(Debug)]
pub struct ReplaySource<'a>(Origin<'a>);

#[derive(Debug)]
enum Origin<'a> {
    Files(&'a Sources),
    /// With the size of a page in bytes.
    Member(Storage, usize),
}

type RecordVisitor<'v> = &'v mut dyn FnMut(Record) -> anyhow::Result<()>;

impl<'a> ReplaySource<'a> {
    /// Reads a data directory, a backup or both, without limits.
    pub fn of_files(sources: &'a Sources) -> ReplaySource<'a> {
        ReplaySource(Origin::Files(sources))
    }

    /// Reads the directories of a running member within a budget. A page has at most `page_bytes` as JSON.
    pub fn of_member(
        dirs: &DataDirs,
        budget: Arc<ReplayBudget>,
        page_bytes: usize,
    ) -> ReplaySource<'a> {
        ReplaySource(Origin::Member(
            Storage::with_budget(dirs, budget),
            page_bytes,
        ))
    }

    /// Passes the records that the reader may see to `visit`. Without `access`, the reader may see everything.
    ///
    /// # Errors
    /// The history cannot be read, or lacks the point in time. After [`BudgetExceeded`](crate::budget::BudgetExceeded),
    /// the records must be discarded.
    pub fn run(
        &self,
        query: &Query,
        access: Option<&dyn ReadAccess>,
        visit: RecordVisitor<'_>,
    ) -> anyhow::Result<QuerySummary> {
        let access = access.map(|access| AccessFilter::new(access, query.roots()));
        let result = self.answer(query, access.as_ref(), visit);
        if let Origin::Member(storage, _) = &self.0
            && let Some(exceeded) = storage.budget().and_then(|budget| budget.exceeded())
        {
            bail!(exceeded);
        }
        Ok(QuerySummary {
            has_hidden_nodes: access.is_some_and(|access| access.has_denied()),
            ..result?
        })
    }

    /// Visits the transactions after a zxid, without building a tree. `None` stands for a gap that ends at the given zxid.
    ///
    /// # Errors
    /// The history cannot be read.
    pub fn scan(
        &self,
        after: i64,
        visit: &mut dyn FnMut(i64, Option<&Txn<'_>>),
    ) -> anyhow::Result<()> {
        let storage = self.open(&PointInTime::Latest)?;
        let mut reader = TransactionReader::open(&storage, after, i64::MAX)?;
        loop {
            match reader.advance()? {
                ReadItem::Transaction(zxid) => {
                    visit(zxid, Some(&LogEntry::decode(reader.entry().1)?.txn));
                }
                ReadItem::Gap { upto, .. } => visit(upto, None),
                ReadItem::Limit | ReadItem::End => return Ok(()),
            }
        }
    }

    fn open(&self, at: &PointInTime) -> anyhow::Result<Storage> {
        match &self.0 {
            Origin::Files(sources) => sources.open(at),
            Origin::Member(storage, _) => Ok(storage.clone()),
        }
    }

    fn answer(
        &self,
        query: &Query,
        access: Option<&AccessFilter<'_>>,
        visit: RecordVisitor<'_>,
    ) -> anyhow::Result<QuerySummary> {
        let selection = query.selection().unwrap_or_else(Selection::all);
        let mut summary = QuerySummary::default();
        match query {
            Query::Log {
                path,
                is_recursive,
                since,
                until,
                max_count,
                only_deletions,
            } => {
                let selects =
                    &|other: &str| other == path || *is_recursive && is_below(other, path);
                let (storage, mut range) = (self.open(until)?, (*since, *until));
                if let Some(count) = *max_count {
                    let all = (resolve(&storage, since)?, resolve_covered(&storage, until)?);
                    if let Some((after, upto)) =
                        newest_changes(&storage, all, count, selects, *only_deletions)?
                    {
                        (range, summary.is_cut) =
                            ((PointInTime::Zxid(after), PointInTime::Zxid(upto)), true);
                    }
                }
                let is_listed = |node: &NodeChange| {
                    !only_deletions
                        || !matches!(node.kind(), ChangeKind::Created | ChangeKind::Modified)
                };
                summary.history_start = walk_selected(
                    &storage,
                    (&range.0, &range.1),
                    &selection,
                    NodeFilter { selects, access },
                    &mut |event| match event {
                        HistoryEvent::Transaction(found) if !found.nodes.iter().any(is_listed) => {
                            Ok(())
                        }
                        HistoryEvent::Transaction(found) => {
                            let mut found = LoggedTransaction::from(found);
                            found.nodes.retain(is_listed);
                            visit(Record::Transaction(found))
                        }
                        HistoryEvent::Gap { after, upto } => visit(Record::Gap { after, upto }),
                    },
                )?;
            }
            Query::Deleted {
                path,
                since,
                until,
                after,
            } => {
                let max_bytes = match self.0 {
                    Origin::Files(_) => usize::MAX,
                    Origin::Member(_, page_bytes) => page_bytes,
                };
                let page = deleted_page(
                    &self.open(until)?,
                    (path, after.as_deref()),
                    (*since, *until),
                    max_bytes,
                    access,
                )?;
                (summary.zxid, summary.omitted) =
                    (Some(page.last_zxid), usize::from(page.next.is_some()));
                summary.earlier = page.earlier;
                visit(Record::RecursiveDelete(page.series))?;
                for (names, (zxid, node)) in page.nodes {
                    visit(Record::Node(PastNode {
                        path: names.join("/"),
                        zxid,
                        node,
                        listing: None,
                    }))?;
                }
            }
            Query::Transaction { zxid } => {
                let storage = self.open(&PointInTime::Zxid(*zxid))?;
                let selects = &|_: &str| true;
                let filter = NodeFilter { selects, access };
                let found = transaction(&storage, *zxid, filter, |it| LoggedTransaction::from(it))?;
                // The author of a change is as confidential as its data.
                if !(found.nodes.is_empty() && access.is_some_and(AccessFilter::has_withheld)) {
                    visit(Record::Transaction(found))?;
                }
            }
            Query::Nodes { path, at, depth } => {
                let storage = self.open(at)?;
                let state = selected_at(&storage, at, &selection)?;
                summary.zxid = Some(state.zxid);
                visit_nodes(&storage, &state, (path, *depth), access, visit)?;
            }
            Query::Diff { path, from, to } => {
                let old = selected_at(&self.open(from)?, from, &selection)?;
                let storage = self.open(to)?;
                let new = selected_at(&storage, to, &selection)?;
                let changes = crate::diff(&old.tree, &new.tree, path);
                let changes = changes.take_while(|_| !storage.is_exhausted());
                let admit = |change: NodeChange| {
                    let Some(access) = access else {
                        return Some(change);
                    };
                    let before = access.check(&old.tree, old.zxid, &change.path);
                    access.admit_change(change, before, (&new.tree, new.zxid))
                };
                changes
                    .filter_map(admit)
                    .map(Record::Change)
                    .try_for_each(visit)?;
            }
            Query::Undo { zxid, paths } => {
                let (storage, roots) = (self.open(&PointInTime::Zxid(*zxid))?, query.roots());
                let selects = &|path: &str| roots.iter().any(|root| is_below(path, root));
                let records = undo_records(&storage, *zxid, NodeFilter { selects, access })?;
                if let Some(access) = access {
                    require_complete(&records, paths, access)?;
                }
                records.into_iter().try_for_each(visit)?;
            }
        }
        Ok(summary)
    }
}

/// Visits a node, or a subtree with parents first.
fn visit_nodes(
    storage: &Storage,
    &TreeAt { ref tree, zxid, .. }: &TreeAt,
    (top, depth): (&str, Depth),
    access: Option<&AccessFilter<'_>>,
    visit: RecordVisitor<'_>,
) -> anyhow::Result<()> {
    let mut open = vec![top.to_owned()];
    while let Some(path) = open.pop().filter(|_| !storage.is_exhausted()) {
        let node = match access {
            Some(access) => access.admit_node(tree, zxid, &path),
            None => Node::at(tree, &path),
        };
        let (Some(found), Some(node)) = (tree.get(&path), node) else {
            continue;
        };
        let mut names = match depth {
            Depth::Node => Vec::new(),
            Depth::Children | Depth::Subtree => found.children().collect(),
        };
        names.sort_unstable();
        if depth == Depth::Subtree {
            let parent = path.trim_end_matches('/');
            open.extend(names.iter().rev().map(|name| format!("{parent}/{name}")));
        }
        let listing = || (found.stat(), names.into_iter().map(str::to_owned).collect());
        visit(Record::Node(PastNode {
            listing: (depth == Depth::Children).then(listing),
            path,
            zxid,
            node,
        }))?;
    }
    Ok(())
}

/// Reads the selected changes of a transaction, and the recursive delete that they are a part of.
pub(crate) fn undo_records(
    storage: &Storage,
    zxid: i64,
    filter: NodeFilter<'_>,
) -> anyhow::Result<Vec<Record>> {
    let LoggedTransaction { session, nodes, .. } =
        transaction(storage, zxid, filter, |it| LoggedTransaction::from(it))?;
    let is_deletion = nodes.iter().all(|it| it.kind() == ChangeKind::Deleted);
    // The last node that a recursive delete removes is the closest to its root.
    let series = match nodes.last().filter(|_| is_deletion) {
        Some(last) => RecursiveDelete::find(storage, session, zxid, &last.path)?,
        None => None,
    };
    // With a filter that excludes the root, the caller asked for a part and needs no notice of the rest.
    let series = series.filter(|series| (filter.selects)(&series.root));
    let changes = nodes.into_iter().map(Record::Change);
    Ok(changes.chain(series.map(Record::RecursiveDelete)).collect())
}

/// Fails unless the reader has received everything that a revert of the selected subtrees writes.
fn require_complete(
    records: &[Record],
    paths: &[String],
    access: &AccessFilter<'_>,
) -> Result<(), UndoRefusal> {
    let changes = || {
        records.iter().filter_map(|record| match record {
            Record::Change(change) => Some(change),
            _ => None,
        })
    };
    // A subtree without changes gets the same refusal, so that the result does not confirm a guessed name.
    let is_unchanged = |root: &String| !changes().any(|change| is_below(&change.path, root));
    if access.has_withheld() || paths.iter().any(is_unchanged) {
        return Err(UndoRefusal::HiddenNodes);
    }
    for change in changes() {
        let Some(before) = &change.before else {
            continue;
        };
        let identity = |node: &Node| (node.stat.czxid, node.stat.aversion);
        let writes_acl = change.after.as_ref().map(identity) != Some(identity(before));
        // Masking changes every real hash.
        let is_masked = before.acl.iter().any(|entry| {
            entry.id.scheme() == "digest"
                && zooid_node::acl::masked(std::slice::from_ref(entry))[0] == *entry
        });
        if writes_acl && is_masked {
            return Err(UndoRefusal::MaskedAcl(change.path.clone()));
        }
    }
    Ok(())
}
