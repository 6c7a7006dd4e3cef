//! Local caches of nodes that track the servers and report when they are stale.

mod shared;
mod updater;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::Instant;
use zooid_client::{Client, Stat};

use crate::ephemeral::{join, with_retries};
use crate::error::Error;
use crate::persistent_node::{AbortOnDrop, closed};
use shared::{ChangeSubscriber, SharedCache};
pub(crate) use updater::ServingMode;

/// A cached node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Node {
    /// The node's data, or `None` if it is null.
    pub data: Option<Vec<u8>>,
    /// The node's stat when its data or children were last read.
    pub stat: Stat,
}

/// A change to one cached node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The path of the node.
    pub path: String,
    /// The previous value, or `None` if the node was created.
    pub old: Option<Arc<Node>>,
    /// The new value, or `None` if the node was deleted. A recreated node has a different `czxid`.
    pub new: Option<Arc<Node>>,
}

/// Whether a cache is up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum CacheStatus {
    /// The initial load has not finished.
    Loading,
    /// Every change known to the connected server is in the cache or in flight.
    Current,
    /// The client is disconnected and may be missing changes. The cache catches up on reconnect.
    Stale {
        /// When the connection was lost.
        since: Instant,
    },
    /// The servers rejected a read. The cache keeps retrying.
    Refused(Error),
    /// The client was closed.
    Over,
}

/// A local cache of a node and all its descendants.
///
/// The cache survives reconnects and session expiry. Each entry is a past state of its node, but
/// the entries do not form a consistent snapshot. Every node has its own watches, so the cache
/// suits trees of up to tens of thousands of nodes.
///
/// Descendants that the client may not read are omitted. For an administrator on a server that
/// ignores its secret, they make the cache [`CacheStatus::Refused`] instead. ZooKeeper sends no
/// event for an ACL change or an unreadable node, so create a new cache after changing who may read.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// let cache = zooid_recipes::TreeCache::new(&client, "/config");
/// cache.loaded().await?;
/// println!("{:?}", cache.get("/config/web/port"));
/// let mut changes = cache.changes();
/// while let Some(change) = changes.next().await {
///     println!("{} is now {:?}", change.path, change.new);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct TreeCache {
    path: Arc<str>,
    shared: Arc<SharedCache>,
    freshness: watch::Receiver<CacheStatus>,
    /// The background task, which stops when the last handle is dropped.
    task: Arc<AbortOnDrop>,
}

impl TreeCache {
    /// Starts caching the subtree at `path`, which need not exist.
    pub fn new(client: &Client, path: &str) -> TreeCache {
        TreeCache::to_depth(client, path, usize::MAX)
    }

    /// Like [`TreeCache::new`], but limited to `depth`: 0 caches only the node, and 1 adds its
    /// children.
    pub fn to_depth(client: &Client, path: &str, depth: usize) -> TreeCache {
        TreeCache::start(client, path, depth, None)
    }

    pub(crate) fn start(
        client: &Client,
        path: &str,
        depth: usize,
        serving: Option<ServingMode>,
    ) -> TreeCache {
        let shared = Arc::new(SharedCache::default());
        let (told, freshness) = watch::channel(CacheStatus::Loading);
        let follow = updater::run(
            client.clone(),
            path.to_owned(),
            depth,
            serving,
            shared.clone(),
            told,
        );
        TreeCache {
            path: path.into(),
            shared,
            freshness,
            task: Arc::new(AbortOnDrop(tokio::spawn(follow))),
        }
    }

    pub(crate) fn is_reading(&self, path: &str) -> bool {
        self.shared.is_pending(path)
    }

    /// Waits for the initial load to finish.
    ///
    /// # Errors
    ///
    /// Fails if the servers reject the read or the client was closed.
    pub async fn loaded(&self) -> Result<(), Error> {
        let mut freshness = self.freshness.clone();
        let read = freshness.wait_for(|now| *now != CacheStatus::Loading).await;
        match read.as_deref() {
            Ok(CacheStatus::Refused(error)) => Err(error.clone()),
            Ok(CacheStatus::Over) | Err(_) => Err(closed(&self.path)),
            Ok(_) => Ok(()),
        }
    }

    /// Returns whether the cache is up to date.
    pub fn freshness(&self) -> CacheStatus {
        self.freshness.borrow().clone()
    }

    /// Waits for the freshness to change and returns the new value.
    pub async fn freshness_changed(&mut self) -> CacheStatus {
        // An error means that the task has exited, which the last value reflects.
        let _ = self.freshness.changed().await;
        self.freshness.borrow_and_update().clone()
    }

    /// Returns a node, or `None` if it does not exist or has not been loaded yet.
    pub fn get(&self, path: &str) -> Option<Arc<Node>> {
        self.shared.get(path)
    }

    /// Returns the cached children of a node, keyed by path.
    pub fn children(&self, path: &str) -> BTreeMap<String, Arc<Node>> {
        self.shared.children(path)
    }

    /// Returns all cached nodes, keyed by path.
    pub fn all(&self) -> BTreeMap<String, Arc<Node>> {
        self.shared.all()
    }

    /// Returns a stream that yields every cached node and then each change.
    ///
    /// Unread changes to the same node are coalesced, so a slow reader's backlog is bounded by the
    /// size of the tree.
    pub fn changes(&self) -> Changes {
        Changes {
            reader: self.shared.reader(),
            _task: self.task.clone(),
        }
    }
}

/// Reads the children of a node once. A missing node has no children.
pub(crate) async fn children(client: &Client, path: &str) -> Result<Vec<(String, Node)>, Error> {
    let names = match with_retries(|| client.get_children(path)).await {
        Ok((names, _)) => names,
        Err(error) if error.is_no_node() => return Ok(Vec::new()),
        Err(error) => return Err(error.into()),
    };
    let read = |name: String| async move {
        let path = join(path, &name);
        let found = with_retries(|| client.get(&path)).await;
        found.map(|(data, stat)| (path, Node { data, stat }))
    };
    let mut reads = stream::iter(names)
        .map(read)
        .buffered(updater::MAX_CONCURRENT_READS);
    let mut children = Vec::new();
    while let Some(child) = reads.next().await {
        match child {
            Err(error) if !error.is_no_node() => return Err(error.into()),
            child => children.extend(child.ok()),
        }
    }
    Ok(children)
}

/// A local cache of one node.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// let cache = zooid_recipes::NodeCache::new(&client, "/motd");
/// cache.loaded().await?;
/// println!("{:?}, {:?}", cache.get(), cache.freshness());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct NodeCache(TreeCache);

impl NodeCache {
    /// Starts caching the node at `path`, which need not exist.
    pub fn new(client: &Client, path: &str) -> NodeCache {
        NodeCache(TreeCache::to_depth(client, path, 0))
    }

    /// Waits for the initial load to finish.
    ///
    /// # Errors
    ///
    /// Fails if the servers reject the read or the client was closed.
    pub async fn loaded(&self) -> Result<(), Error> {
        self.0.loaded().await
    }

    /// Returns whether the cache is up to date.
    pub fn freshness(&self) -> CacheStatus {
        self.0.freshness()
    }

    /// Waits for the freshness to change and returns the new value.
    pub async fn freshness_changed(&mut self) -> CacheStatus {
        self.0.freshness_changed().await
    }

    /// Returns the node, or `None` if it does not exist or has not been loaded yet.
    pub fn get(&self) -> Option<Arc<Node>> {
        self.0.get(&self.0.path)
    }

    /// Returns a stream that yields the node, if it exists, and then each change. Unread changes
    /// are coalesced.
    pub fn changes(&self) -> Changes {
        self.0.changes()
    }
}

/// A stream of changes to a [`TreeCache`] or [`NodeCache`]. It keeps the cache running.
#[derive(Debug)]
pub struct Changes {
    reader: ChangeSubscriber,
    _task: Arc<AbortOnDrop>,
}

impl Changes {
    /// Waits for the next change. Returns `None` once the client is closed.
    pub async fn next(&mut self) -> Option<Change> {
        std::future::poll_fn(|context| self.reader.poll(context)).await
    }

    /// Returns the next change without waiting.
    pub(crate) fn ready(&mut self) -> Option<Change> {
        match self.reader.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(change) => change,
            Poll::Pending => None,
        }
    }
}

impl Stream for Changes {
    type Item = Change;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Change>> {
        self.get_mut().reader.poll(context)
    }
}
