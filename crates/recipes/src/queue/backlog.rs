//! Remembers the order of a long queue's items, so that taking one does not list them all.

use std::collections::VecDeque;

use zooid_client::{ChildPages, Client, Stat};

use super::QueueKind;
use crate::ephemeral::with_retries;
use crate::error::Error;

/// A shorter queue is listed for each item, which saves the round trip that validates a backlog.
const MIN_KEPT_ITEMS: i32 = 64;
/// Each item that another consumer has taken costs a round trip to skip, so more than these cause a new listing.
const MAX_STALE_ITEMS: i32 = 4;

/// The items of one listing that are not known to be gone.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The due time and name of the first items, in delivery order.
    first: VecDeque<(u64, String)>,
    /// The rest of the listing.
    pages: Option<ChildPages>,
    session: i64,
    /// The parent at the time of the listing.
    listed: Stat,
    removed: i32,
}

impl Backlog {
    pub(super) fn of(kind: QueueKind, names: impl IntoIterator<Item = String>) -> Backlog {
        Backlog {
            first: kind.sorted(names).into_iter().rev().collect(),
            ..Backlog::default()
        }
    }

    /// Lists the items at `path`. If they are delivered in the order of their names, it reads only the first page.
    pub(super) async fn list(
        client: &Client,
        kind: QueueKind,
        path: &str,
    ) -> Result<Backlog, Error> {
        let mut pages = match with_retries(|| client.list_children(path)).await {
            Err(error) if error.is_no_node() => return Ok(Backlog::default()),
            pages => pages?,
        };
        let mut names = Vec::new();
        while matches!(kind, QueueKind::Ids | QueueKind::Delay)
            && let Some(page) = pages.next().await?
        {
            names.extend(page);
        }
        Ok(Backlog {
            session: client.credentials().id,
            listed: pages.stat(),
            pages: Some(pages),
            ..Backlog::of(kind, names)
        })
    }

    /// Whether it is worth keeping for the next item.
    pub(super) fn is_long(&self) -> bool {
        self.listed.num_children - self.removed >= MIN_KEPT_ITEMS
    }

    /// Whether no item was added since the listing, given the parent's present stat. A new or returned item may come first.
    pub(super) fn is_current(&self, client: &Client, now: &Stat) -> bool {
        // This sum is twice the number of children ever created.
        let created = |stat: &Stat| (stat.czxid, stat.cversion.wrapping_add(stat.num_children));
        self.session == client.credentials().id
            && created(now) == created(&self.listed)
            && self.listed.num_children - self.removed - now.num_children <= MAX_STALE_ITEMS
    }

    /// Returns the due time and name of the item at a position.
    pub(super) async fn get(
        &mut self,
        kind: QueueKind,
        position: usize,
    ) -> Result<Option<(u64, String)>, Error> {
        while position >= self.first.len()
            && let Some(pages) = &mut self.pages
            && let Some(page) = pages.next().await?
        {
            let items = page
                .into_iter()
                .filter(|name| name.starts_with(kind.name_start()));
            self.first.extend(items.map(|name| (0, name)));
        }
        Ok(self.first.get(position).cloned())
    }

    /// Forgets an item whose node was deleted.
    pub(super) fn remove(&mut self, position: usize) {
        self.first.remove(position);
        self.removed += 1;
    }
}
