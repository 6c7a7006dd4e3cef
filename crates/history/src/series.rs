//! Recognizes a recursive delete that a client split into several transactions.

use std::ops::ControlFlow;

use zooid_proto::txn::{LogEntry, Txn};
use zooid_tree::visit::is_below;

use crate::effects::{EffectKind, effects};
use crate::reader::{ReadItem, TransactionReader};
use crate::storage::Storage;

/// Consecutive transactions of one session that only delete nodes, and end by deleting the root of their subtree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecursiveDelete {
    /// The root of the deleted subtree.
    pub root: String,
    /// The first transaction.
    pub first_zxid: i64,
    /// The number of transactions.
    pub transactions: u64,
    /// The number of deleted nodes.
    pub nodes: u64,
}

impl RecursiveDelete {
    /// Finds the recursive delete in which transaction `zxid` of `session` deleted `path`.
    pub(crate) fn find(
        storage: &Storage,
        session: i64,
        zxid: i64,
        path: &str,
    ) -> anyhow::Result<Option<RecursiveDelete>> {
        // Session 0 is the server, which removes containers and TTL nodes one at a time.
        if session == 0 {
            return Ok(None);
        }
        let (mut root, mut last) = (path.to_owned(), zxid);
        scan(storage, session, (zxid, i64::MAX), &mut |at, deleted| {
            let Some(deleted) = deleted else {
                return ControlFlow::Break(());
            };
            for path in deleted {
                if path.len() < root.len() && is_below(&root, path) {
                    (root, last) = (path.clone(), at);
                }
            }
            ControlFlow::Continue(())
        })?;
        let segments = storage
            .local_segments()?
            .into_iter()
            .chain(storage.backup_segments()?);
        let mut starts: Vec<i64> = segments
            .map(|segment| segment.after())
            .filter(|after| *after < zxid)
            .collect();
        starts.sort_unstable();
        starts.dedup();
        // The series may have begun in an earlier segment. Go back until one adds nothing.
        let mut found = None;
        for after in starts.into_iter().rev() {
            let longer = RecursiveDelete::count(storage, session, (after, last), &root)?;
            if longer == found {
                break;
            }
            found = longer;
        }
        Ok(found.filter(|series| series.transactions > 1))
    }

    /// Counts the deletions below `root` since the session's last other write in a range.
    fn count(
        storage: &Storage,
        session: i64,
        range: (i64, i64),
        root: &str,
    ) -> anyhow::Result<Option<RecursiveDelete>> {
        let mut found = None;
        scan(storage, session, range, &mut |zxid, deleted| {
            match deleted.map(|paths| paths.iter().filter(|path| is_below(path, root)).count()) {
                None => found = None,
                Some(0) => {}
                Some(nodes) => {
                    let series = found.get_or_insert_with(|| RecursiveDelete {
                        root: root.to_owned(),
                        first_zxid: zxid,
                        transactions: 0,
                        nodes: 0,
                    });
                    series.transactions += 1;
                    series.nodes += nodes as u64;
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }
}

/// Receives a transaction's zxid and the paths that it deleted, or `None` if it interrupts a series.
type SeriesVisitor<'v> = &'v mut dyn FnMut(i64, Option<&[String]>) -> ControlFlow<()>;

/// Visits the transactions of one session in `(after, upto]`. A gap interrupts a series, and a failed write does not.
fn scan(
    storage: &Storage,
    session: i64,
    (after, upto): (i64, i64),
    visit: SeriesVisitor<'_>,
) -> anyhow::Result<()> {
    let mut reader = TransactionReader::open(storage, after, upto)?;
    loop {
        let flow = match reader.advance()? {
            ReadItem::Transaction(zxid) => {
                let entry = LogEntry::decode(reader.entry().1)?;
                if entry.header.client_id != session {
                    continue;
                }
                let deleted = effects(&entry, &()).map(|effect| {
                    (effect.kind == EffectKind::Delete).then(|| effect.path.into_owned())
                });
                let deleted: Option<Vec<String>> = deleted.collect();
                let is_closed = matches!(entry.txn, Txn::CloseSession { .. });
                visit(zxid, deleted.as_deref().filter(|_| !is_closed))
            }
            ReadItem::Gap { upto, .. } => visit(upto, None),
            ReadItem::Limit | ReadItem::End => return Ok(()),
        };
        if flow.is_break() {
            return Ok(());
        }
    }
}
