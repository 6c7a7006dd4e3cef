//! Distributed queues that neither lose nor duplicate items.

mod backlog;
mod frame;
mod names;
mod take;

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use zooid_client::{Client, CreateMode, Op, OpResult};

use crate::ephemeral::{create_parents, join, number, with_retries};
use crate::error::Error;
use crate::exactly_once::IdempotencyMarkers;
use crate::options::{NamingConvention, RecipeOptions};
use backlog::Backlog;
use names::ItemAttributes;
pub use take::Item;

/// The node layout and ordering of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum QueueKind {
    /// Curator's `SimpleDistributedQueue`, the default: unframed data in FIFO order.
    Simple,
    /// Curator's `DistributedQueue`: first in, first out.
    Framed,
    /// Curator's `DistributedIdQueue`: FIFO order, with an ID for each item.
    Ids,
    /// Curator's `DistributedPriorityQueue`: lower numbers come first.
    Priority,
    /// Curator's `DistributedDelayQueue`: an item is not delivered before its due time.
    Delay,
    /// kazoo's `Queue`: priorities from 0, the most urgent, to 999.
    Entries,
    /// kazoo's `LockingQueue`, the default with [`NamingConvention::Kazoo`]: the same priorities.
    Locking,
}

/// A distributed work queue.
///
/// Each item is enqueued exactly once, even if replies are lost. A consumer owns an item until
/// [`Item::done`]. If the consumer dies, the item is delivered to another.
///
/// These guarantees hold for every [`QueueKind`] among users of this crate. Curator and kazoo clients
/// can share the queue, but may lose the items that they take.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// # fn work(_: &[u8]) {}
/// let queue = zooid_recipes::Queue::new(&client, "/mails");
/// queue.put("to all").await?;
/// let item = queue.take().await?;
/// work(item.data());
/// item.done().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Queue {
    client: Client,
    path: String,
    setup: RecipeOptions,
    kind: Option<QueueKind>,
    lock_path: Option<String>,
    limit: Option<usize>,
    once: IdempotencyMarkers,
    /// The last listing of a long queue. A consumer takes it out while it looks for an item.
    backlog: Arc<Mutex<Option<Backlog>>>,
}

impl Queue {
    /// Creates a handle to the queue at `path`.
    pub fn new(client: &Client, path: &str) -> Queue {
        Queue::with(client, path, RecipeOptions::default())
    }

    /// Like [`Queue::new`], but with a custom [`RecipeOptions`].
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> Queue {
        let kind = match setup.convention() {
            NamingConvention::Curator => Some(QueueKind::Simple),
            NamingConvention::Kazoo => Some(QueueKind::Locking),
            NamingConvention::Both => None,
        };
        Queue {
            client: client.clone(),
            path: path.to_owned(),
            // The markers come first, and share the queue's parents. kazoo's are persistent.
            once: IdempotencyMarkers::alongside(
                path,
                &setup.clone().names(NamingConvention::Kazoo),
            ),
            setup,
            kind,
            lock_path: None,
            limit: None,
            backlog: Arc::default(),
        }
    }

    /// Sets the kind of the queue.
    #[must_use]
    pub fn kind(mut self, kind: QueueKind) -> Queue {
        (self.kind, self.backlog) = (Some(kind), Arc::default());
        self
    }

    /// Sets the path under which items are claimed, to match Java clients that use Curator's
    /// `QueueBuilder.lockPath`.
    #[must_use]
    pub fn lock_path(mut self, path: &str) -> Queue {
        self.lock_path = Some(path.to_owned());
        self
    }

    /// Rejects new items while `items` are waiting. Concurrent producers may exceed the limit
    /// slightly.
    ///
    /// Java consumers list all names, and cannot read a list of more than about 50,000.
    #[must_use]
    pub fn limit(mut self, items: usize) -> Queue {
        self.limit = Some(items);
        self
    }

    /// Appends an item. In a priority queue, the item has the default priority.
    ///
    /// # Errors
    ///
    /// [`Error::may_have_executed`] is true only if the session ended before the servers replied.
    pub async fn put(&self, data: impl AsRef<[u8]>) -> Result<(), Error> {
        self.put_at(ItemAttributes::default(), &[data.as_ref()])
            .await
    }

    /// Enqueues an item with a priority. Lower numbers are delivered first.
    pub async fn put_first(&self, priority: i32, data: impl AsRef<[u8]>) -> Result<(), Error> {
        let place = ItemAttributes {
            priority: Some(priority),
            ..ItemAttributes::default()
        };
        self.put_at(place, &[data.as_ref()]).await
    }

    /// Enqueues an item that is not delivered before `due`, by the consumer's clock.
    pub async fn put_later(&self, due: SystemTime, data: impl AsRef<[u8]>) -> Result<(), Error> {
        let place = ItemAttributes {
            due_ms: Some(unix_ms(due)),
            ..ItemAttributes::default()
        };
        self.put_at(place, &[data.as_ref()]).await
    }

    /// Enqueues an item with an ID that can be passed to [`Queue::remove`].
    pub async fn put_with_id(&self, id: &str, data: impl AsRef<[u8]>) -> Result<(), Error> {
        let place = ItemAttributes {
            id: Some(id),
            ..ItemAttributes::default()
        };
        self.put_at(place, &[data.as_ref()]).await
    }

    /// Enqueues items in one transaction.
    pub(crate) async fn put_all(
        &self,
        items: &[&[u8]],
        priority: Option<i32>,
        due: Option<SystemTime>,
    ) -> Result<(), Error> {
        let place = ItemAttributes {
            id: None,
            priority,
            due_ms: due.map(unix_ms),
        };
        self.put_at(place, items).await
    }

    async fn put_at(&self, place: ItemAttributes<'_>, values: &[&[u8]]) -> Result<(), Error> {
        let kind = self.known_kind()?;
        let name = kind.prefix(place).map_err(|problem| self.misuse(problem))?;
        let client = self.client.renew_session().await?;
        let items = self.items(kind);
        // The check and the create are not atomic, so concurrent producers can exceed the limit.
        if let Some(limit) = self.limit {
            let stat = with_retries(|| client.exists(&items)).await?;
            let waiting = stat.map_or(0, |stat| usize::try_from(stat.num_children).unwrap_or(0));
            if waiting + values.len() > limit {
                return Err(Error::Full { path: items, limit });
            }
        }
        let path = join(&items, &name);
        let acl = &self.setup.acl;
        let values = Vec::from_iter(values.iter().map(|data| match kind {
            QueueKind::Simple | QueueKind::Entries | QueueKind::Locking => data.to_vec(),
            _ => frame::pack(data),
        }));
        let mode = CreateMode::PersistentSequential;
        let creates = Vec::from_iter(
            values
                .iter()
                .map(|data| Op::create(&path, data.as_slice(), acl, mode)),
        );
        loop {
            // A sequential create is not idempotent: a plain retry after a lost reply would enqueue
            // the item twice.
            match self.once.multi(&client, &creates).await {
                Err(error) if is_no_node(&error) => {
                    create_parents(&client, &items, CreateMode::Persistent, acl).await?;
                }
                Err(Error::Client(error)) => {
                    return Err(crate::ephemeral::explain_sequence(&client, &items, error).await);
                }
                Err(error) => return Err(error),
                Ok(results) => {
                    if let Some([.., OpResult::Created { path, .. }]) = results.as_deref()
                        && number(path).is_none()
                    {
                        tracing::warn!(
                            "{items} has nearly exhausted its sequence numbers, after which ordering \
                             is lost: drain and delete it to reset the counter to 0"
                        );
                    }
                    return Ok(());
                }
            }
        }
    }

    /// Returns the number of waiting items.
    pub async fn len(&self) -> Result<usize, Error> {
        Ok(self.waiting().await?.len())
    }

    /// Returns `true` if no item is waiting.
    pub async fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.len().await? == 0)
    }

    /// Removes the waiting items with this ID and returns their number.
    pub async fn remove(&self, id: &str) -> Result<usize, Error> {
        let kind = self.known_kind()?;
        let client = self.client.renew_session().await?;
        let start = format!("queue-|{}|", names::clean(id));
        let mut removed = 0;
        for name in self.waiting().await? {
            if kind == QueueKind::Ids && name.starts_with(&start) {
                let path = join(&self.items(kind), &name);
                let delete = Op::delete(&path, None);
                match self.once.multi(&client, &[delete]).await {
                    Ok(_) => removed += 1,
                    Err(error) if is_no_node(&error) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(removed)
    }

    fn known_kind(&self) -> Result<QueueKind, Error> {
        self.kind.ok_or_else(|| {
            self.misuse("a queue cannot use both Curator's and kazoo's item format: choose one")
        })
    }

    fn misuse(&self, problem: &'static str) -> Error {
        let path = self.path.clone();
        Error::Misuse { path, problem }
    }

    /// Returns the parent of the waiting items.
    fn items(&self, kind: QueueKind) -> String {
        match kind {
            QueueKind::Locking => join(&self.path, "entries"),
            _ => self.path.clone(),
        }
    }
}

fn is_no_node(error: &Error) -> bool {
    matches!(error, Error::Client(error) if error.is_no_node())
}

fn unix_ms(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
