//! Searches the log from its end, so that a query about recent changes need not replay the older ones.

use std::ops::ControlFlow;

use zooid_proto::txn::{LogEntry, Txn};

use crate::effects::{EffectKind, effects};
use crate::replay::PathPredicate;
use crate::segment::SegmentItem;
use crate::storage::Storage;

/// Passes what `summarise` makes of each item in `(after, upto]` to `visit`, newest first. A part of the log that cannot
/// be read counts as a gap: the replay that follows reports it.
pub(crate) fn scan_backwards<T>(
    storage: &Storage,
    (after, upto): (i64, i64),
    summarise: impl Fn(Option<&LogEntry<'_>>) -> Option<T>,
    mut visit: impl FnMut(i64, T) -> ControlFlow<()>,
) -> anyhow::Result<ControlFlow<()>> {
    let mut end = upto.min(storage.last_zxid()).min(i64::MAX - 1);
    for segment in storage
        .local_segments()?
        .into_iter()
        .chain(storage.backup_segments()?)
    {
        if end <= after || storage.is_exhausted() {
            break;
        } else if segment.after() >= end {
            continue;
        }
        let mut found = Vec::new();
        let read = segment.read(end, &mut |item| {
            let (zxid, entry) = match item {
                SegmentItem::Transaction(zxid, payload) => (zxid, LogEntry::decode(payload).ok()),
                SegmentItem::GapBefore(zxid) => (zxid, None),
            };
            found.extend(summarise(entry.as_ref()).map(|summary| (zxid, summary)));
        });
        found.extend(read.err().and_then(|_| Some((end, summarise(None)?))));
        let mut newest_first = found
            .into_iter()
            .rev()
            .take_while(|(zxid, _)| *zxid > after);
        if newest_first
            .try_for_each(|(zxid, summary)| visit(zxid, summary))
            .is_break()
        {
            return Ok(ControlFlow::Break(()));
        }
        end = segment.after();
    }
    Ok(ControlFlow::Continue(()))
}

/// Returns the range that has the newest `count` transactions which change a selected node, or `None` if there are fewer.
pub(crate) fn newest_changes(
    storage: &Storage,
    range: (i64, i64),
    count: usize,
    selects: PathPredicate<'_>,
    only_deletions: bool,
) -> anyhow::Result<Option<(i64, i64)>> {
    // `Some(false)` may change a node: only the tree knows what a session owns, or what a gap has done.
    let is_change = |entry: Option<&LogEntry<'_>>| match entry {
        None
        | Some(LogEntry {
            txn: Txn::CloseSession { paths: None },
            ..
        }) => Some(false),
        Some(LogEntry {
            txn: Txn::CloseSession { paths },
            ..
        }) => paths
            .iter()
            .flatten()
            .flatten()
            .any(|path| selects(path))
            .then_some(false),
        Some(entry) => effects(entry, &())
            .any(|it| selects(&it.path) && (!only_deletions || it.kind == EffectKind::Delete))
            .then_some(true),
    };
    let (mut left, mut oldest, mut newest) = (count, 0, None);
    let flow = scan_backwards(storage, range, is_change, |zxid, is_certain| {
        newest.get_or_insert(zxid);
        (oldest, left) = (zxid, left.saturating_sub(usize::from(is_certain)));
        match left == 0 && is_certain {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    })?;
    Ok(newest
        .filter(|_| flow.is_break())
        .map(|newest| (oldest - 1, newest.min(range.1))))
}
