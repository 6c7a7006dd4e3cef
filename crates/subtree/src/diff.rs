//! Compares two subtrees by merging their entries in walk order.

use std::cmp::Ordering;

use crate::acl;
use crate::export::Entry;
use crate::path::{is_within, walk_order};
use crate::source::{Item, Source};
use crate::tracker::{OperationError, ProgressTracker};
use futures_util::future::BoxFuture;

/// A node that differs. Sequence counters are not compared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    /// Only the old subtree has the node.
    Removed(Entry),
    /// Only the new subtree has the node.
    Added(Entry),
    /// The data, the ACL or the node type differs. The old entry comes first.
    Changed(Entry, Entry),
}

/// A source with one item of lookahead.
struct PeekableSource {
    source: Source,
    head: Option<Item>,
}

impl PeekableSource {
    /// Returns the head and reads the next item.
    async fn advance(
        &mut self,
        tracker: &mut ProgressTracker,
    ) -> Result<Option<Item>, OperationError> {
        let next = self.source.next(tracker).await?;
        if let (Some(head), Some(next), Some(file)) = (&self.head, &next, self.source.as_file())
            && walk_order(head.path(), next.path()) != Ordering::Less
        {
            return Err(OperationError::Input {
                file: file.name().to_owned(),
                reason: format!(
                    "{} comes after {}, but a comparison needs the nodes sorted by name: import the file, and compare the two subtrees",
                    self.source.display_path(next.path()),
                    self.source.display_path(head.path()),
                ),
            });
        }
        Ok(std::mem::replace(&mut self.head, next))
    }

    async fn skip_within(
        &mut self,
        root: &str,
        tracker: &mut ProgressTracker,
    ) -> Result<(), OperationError> {
        while (self.head.as_ref()).is_some_and(|head| is_within(head.path(), root)) {
            self.advance(tracker).await?;
        }
        Ok(())
    }
}

/// Streams the differences between two subtrees. A node that is unreadable on either side is
/// reported to the tracker, and neither it nor its descendants are compared.
pub struct Diff {
    old: PeekableSource,
    new: PeekableSource,
}

impl Diff {
    /// Starts a comparison.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn new(
        old: Source,
        new: Source,
        tracker: &mut ProgressTracker,
    ) -> Result<Diff, OperationError> {
        let [mut old, mut new] = [old, new].map(|source| PeekableSource { source, head: None });
        old.advance(tracker).await?;
        new.advance(tracker).await?;
        Ok(Diff { old, new })
    }

    /// Returns the next difference, or `None` at the end.
    ///
    /// # Errors
    /// A source fails, or a file is not sorted.
    pub fn next<'a>(
        &'a mut self,
        tracker: &'a mut ProgressTracker,
    ) -> BoxFuture<'a, Result<Option<Difference>, OperationError>> {
        Box::pin(async move {
            loop {
                let order = match (&self.old.head, &self.new.head) {
                    (None, None) => return Ok(None),
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    (Some(old), Some(new)) => walk_order(old.path(), new.path()),
                };
                let (mut old, mut new) = (None, None);
                if order.is_le() {
                    old = self.old.advance(tracker).await?;
                }
                if order.is_ge() {
                    new = self.new.advance(tracker).await?;
                }
                tracker.progress();
                match (old, new) {
                    (Some(Item::Unreadable(path)), _) | (_, Some(Item::Unreadable(path))) => {
                        self.old.skip_within(&path, tracker).await?;
                        self.new.skip_within(&path, tracker).await?;
                    }
                    (Some(Item::Entry(old, _)), None) => return Ok(Some(Difference::Removed(old))),
                    (None, Some(Item::Entry(new, _))) => return Ok(Some(Difference::Added(new))),
                    (Some(Item::Entry(old, _)), Some(Item::Entry(new, _))) if !same(&old, &new) => {
                        return Ok(Some(Difference::Changed(old, new)));
                    }
                    _ => {}
                }
            }
        })
    }
}

fn same(a: &Entry, b: &Entry) -> bool {
    a.data() == b.data() && a.has_type_of(b.mode) && acl::same(&a.acl(), &b.acl())
}
