//! Loads and caches the nodes that a template reads.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use anyhow::Context as _;
use tokio::runtime::Handle;
use tokio::time::sleep;
use zooid_client::{Client, ErrorCode};
use zooid_recipes::{CacheStatus, Changes, Node, TreeCache};

const REFUSAL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A path and a depth: 0 for the node alone, 1 to include its children.
type CacheKey = (String, usize);

/// The watched caches of one template.
#[derive(Debug, Default)]
pub(crate) struct Caches {
    by_key: BTreeMap<CacheKey, (TreeCache, Changes)>,
    refused: Option<TreeCache>,
}

impl Caches {
    /// Waits for a change, or until the cache that has failed the last pass is readable, which need not change a node.
    pub(crate) async fn changed(&mut self) {
        let refused = self.refused.clone();
        let mut is_readable = pin!(async {
            let Some(cache) = refused else {
                return pending().await;
            };
            while cache.freshness() != CacheStatus::Current {
                sleep(REFUSAL_POLL_INTERVAL).await;
            }
        });
        poll_fn(|context| {
            let mut caches = self.by_key.values_mut();
            match caches.any(|(_, changes)| pin!(changes.next()).poll(context).is_ready()) {
                true => Poll::Ready(()),
                false => is_readable.as_mut().poll(context),
            }
        })
        .await;
    }

    pub(crate) fn discard_changes(&mut self) {
        self.refused = None;
        let context = &mut Context::from_waker(Waker::noop());
        for (_, changes) in self.by_key.values_mut() {
            while let Poll::Ready(Some(_)) = pin!(changes.next()).poll(context) {}
        }
    }
}

/// One run of a template. It runs on a blocking thread, which waits for each node that is not cached yet.
pub(crate) struct RenderPass {
    client: Client,
    runtime: Handle,
    caches: Caches,
    used: BTreeSet<CacheKey>,
    /// The nodes and variables that do not exist.
    pub(crate) missing: BTreeSet<String>,
    pub(crate) warnings: BTreeSet<String>,
    pub(crate) has_loaded: bool,
    /// The number of nodes that this pass has looked up or listed.
    #[cfg(test)]
    pub(crate) visits: usize,
    /// The first load error. Nothing is loaded after it.
    pub(crate) failure: Option<anyhow::Error>,
}

pub(crate) fn lock(pass: &Mutex<RenderPass>) -> MutexGuard<'_, RenderPass> {
    pass.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RenderPass {
    pub(crate) fn new(client: &Client, caches: Caches) -> RenderPass {
        RenderPass {
            client: client.clone(),
            runtime: Handle::current(),
            caches,
            used: BTreeSet::new(),
            missing: BTreeSet::new(),
            warnings: BTreeSet::new(),
            has_loaded: false,
            #[cfg(test)]
            visits: 0,
            failure: None,
        }
    }

    /// Returns the caches. After a complete pass, those that the template no longer uses are dropped.
    pub(crate) fn take_caches(&mut self) -> Caches {
        if !self.has_loaded {
            self.caches.by_key.retain(|key, _| self.used.contains(key));
        }
        std::mem::take(&mut self.caches)
    }

    pub(crate) fn node(&mut self, path: &str) -> Option<Arc<Node>> {
        #[cfg(test)]
        {
            self.visits += 1;
        }
        self.listed(path).or_else(|| Some(self.load(path, 0)?.1))
    }

    /// Returns the readable children of a node by path, or `None` if the node does not exist.
    pub(crate) fn children(&mut self, path: &str) -> Option<BTreeMap<String, Arc<Node>>> {
        let (cache, node) = self.load(path, 1)?;
        let children = cache.children(path);
        #[cfg(test)]
        {
            self.visits += children.len();
        }
        if usize::try_from(node.stat.num_children) != Ok(children.len()) {
            self.warn_of_unreadable(path, &children);
        }
        Some(children)
    }

    /// Returns a node from the cache of its parent, if this pass has listed the parent. That saves a round trip.
    fn listed(&self, path: &str) -> Option<Arc<Node>> {
        let parent = (zooid_proto::path::parent(path)?.to_owned(), 1);
        let (cache, _) = self.caches.by_key.get(self.used.get(&parent)?)?;
        cache.get(path)
    }

    fn load(&mut self, path: &str, depth: usize) -> Option<(TreeCache, Arc<Node>)> {
        let key = (path.to_owned(), depth);
        self.used.insert(key.clone());
        if self.failure.is_none() {
            self.failure = self.wait_until_loaded(&key).err();
        }
        let (cache, _) = self.caches.by_key.get(&key)?;
        let Some(node) = cache.get(path) else {
            self.missing.insert(path.to_owned());
            return None;
        };
        Some((cache.clone(), node))
    }

    fn wait_until_loaded(&mut self, key: &CacheKey) -> anyhow::Result<()> {
        let (path, depth) = key;
        zooid_proto::path::validate(path).with_context(|| format!("{path:?}"))?;
        // A cache stays after a rejected read, so that it reports a corrected ACL. It is checked on every pass,
        // because an unreadable node must not look like a missing one.
        let (cache, _) = self.caches.by_key.entry(key.clone()).or_insert_with(|| {
            self.has_loaded = true;
            let cache = TreeCache::to_depth(&self.client, path, *depth);
            let changes = cache.changes();
            (cache, changes)
        });
        let loaded = self.runtime.block_on(cache.loaded());
        self.caches.refused = loaded.is_err().then(|| cache.clone());
        Ok(loaded?)
    }

    /// A cache omits the children that the client may not read. It may also just lag, so each one is checked.
    fn warn_of_unreadable(&mut self, path: &str, cached: &BTreeMap<String, Arc<Node>>) {
        let listed = self.runtime.block_on(self.client.get_children(path));
        for name in listed.map(|(names, _)| names).unwrap_or_default() {
            let child = format!("{}/{name}", path.trim_end_matches('/'));
            if !cached.contains_key(&child)
                && let Err(error) = self.runtime.block_on(self.client.get(&child))
                && error.code() == Some(ErrorCode::NoAuth)
            {
                self.warnings
                    .insert(format!("skipping {child}: no permission to read it"));
            }
        }
    }
}
