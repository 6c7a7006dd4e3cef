//! The background task of a cache, which reads nodes, watches them and rereads those that change.
//!
//! The task uses one-shot watches. After a reconnect, the client restores them and the server
//! immediately reports missed changes, including recreated nodes. Unchanged nodes are therefore not
//! reread.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use zooid_client::internal::{has_admin_secret, is_administrator};
use zooid_client::{
    Client, Error as ClientError, ErrorCode, EventKind, SessionEvents, SessionState, Stat, Watch,
    WatchedEvent,
};

use super::shared::{SharedCache, below};
use super::{CacheStatus, Node};
use crate::ephemeral::{join, parent, with_retries};
use crate::error::Error;
use crate::persistent_node::{RETRY_DELAY, renewed};

/// Maximum number of concurrent node reads.
pub(super) const MAX_CONCURRENT_READS: usize = 64;

/// Maximum number of nodes in one cache, so that a wrong path cannot exhaust memory.
const MAX_NODES: usize = 1_000_000;

/// The minimum interval between the reloads of a polling cache.
const MIN_RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Limits the average load from the reloads of a large cache.
const RELOADED_NODES_PER_SECOND: u64 = 100;

/// Selects the parts of a node to read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct ReadSelection {
    data: bool,
    children: bool,
}

const ALL: ReadSelection = ReadSelection {
    data: true,
    children: true,
};

const CHILDREN: ReadSelection = ReadSelection {
    data: false,
    children: true,
};

/// The result of a read.
enum FetchResult {
    /// The server has applied every write from before the reconnect.
    Synced,
    Node {
        path: String,
        parts: Box<FetchedNode>,
    },
    Missing {
        path: String,
        /// A watch for the node's creation.
        watch: Option<Watch>,
    },
    /// An ACL denies a descendant.
    Unreadable { path: String, error: ClientError },
}

impl FetchResult {
    fn path(&self) -> Option<&String> {
        match self {
            FetchResult::Synced => None,
            FetchResult::Node { path, .. }
            | FetchResult::Missing { path, .. }
            | FetchResult::Unreadable { path, .. } => Some(path),
        }
    }
}

type PendingFutures<T> = FuturesUnordered<Pin<Box<dyn Future<Output = T> + Send>>>;

/// Configures a cache that polls, and stays current for the readable nodes while an administrator is denied others.
#[derive(Clone)]
pub(crate) struct ServingMode {
    /// How long after the start of a denial the denied nodes keep their last known values.
    pub(crate) keep: Duration,
    /// Publishes the start and the cause of such a denial.
    pub(crate) denial: watch::Sender<Option<(Instant, ClientError)>>,
}

impl ServingMode {
    fn report(&self, error: Option<ClientError>) {
        if error.is_some() != self.denial.borrow().is_some() {
            self.denial
                .send_replace(error.map(|it| (Instant::now(), it)));
        }
    }

    fn has_expired(&self) -> bool {
        matches!(&*self.denial.borrow(), Some((since, _)) if since.elapsed() >= self.keep)
    }
}

pub(super) async fn run(
    mut client: Client,
    root: String,
    depth: usize,
    serving: Option<ServingMode>,
    shared: Arc<SharedCache>,
    told: watch::Sender<CacheStatus>,
) {
    loop {
        let follower = CacheUpdater {
            client: client.clone(),
            root: root.clone(),
            depth,
            serving: serving.clone(),
            shared: shared.clone(),
            status: told.clone(),
            watches: PendingFutures::new(),
            reads: PendingFutures::new(),
            busy: HashSet::new(),
            watched_paths: BTreeSet::new(),
            dirty: BTreeMap::from([(root.clone(), ALL)]),
            synced: true,
            unreadable: None,
            denied_reads: 0,
            needs_reload: false,
            reload_at: None,
        };
        let error = follower.run().await;
        if !error.is_session_ended() {
            let is_hopeless = matches!(error, Error::Misuse { .. });
            publish(&told, CacheStatus::Refused(error));
            if is_hopeless {
                return shared.end();
            }
            sleep(RETRY_DELAY).await;
            continue;
        }
        stale(&told);
        match renewed(&client).await {
            Some(next) => client = next,
            None => {
                told.send_replace(CacheStatus::Over);
                return shared.end();
            }
        }
    }
}

fn publish(status: &watch::Sender<CacheStatus>, new: CacheStatus) {
    status.send_if_modified(|old| {
        // `loaded` reports a refusal of the initial load. Readers of changes would miss a later one.
        if let (CacheStatus::Current | CacheStatus::Stale { .. }, CacheStatus::Refused(error)) =
            (&*old, &new)
        {
            tracing::warn!(%error, "cannot update the cached nodes, retrying");
        }
        std::mem::replace(old, new) != *old
    });
}

fn stale(told: &watch::Sender<CacheStatus>) {
    told.send_if_modified(|now| {
        let was_current = *now == CacheStatus::Current;
        if was_current {
            let since = Instant::now();
            *now = CacheStatus::Stale { since };
        }
        was_current
    });
}

/// The state of the task within one session.
struct CacheUpdater {
    client: Client,
    root: String,
    /// The maximum depth below the root.
    depth: usize,
    serving: Option<ServingMode>,
    shared: Arc<SharedCache>,
    status: watch::Sender<CacheStatus>,
    watches: PendingFutures<Result<WatchedEvent, ClientError>>,
    reads: PendingFutures<Result<FetchResult, ClientError>>,
    /// Paths that are being read.
    busy: HashSet<String>,
    /// Paths that were read in this session and are therefore watched.
    watched_paths: BTreeSet<String>,
    /// Paths that need to be read, with the parts to read.
    dirty: BTreeMap<String, ReadSelection>,
    /// Whether all changes missed during a disconnect have been reported.
    synced: bool,
    /// The first [`FetchResult::Unreadable`] since the last reload.
    unreadable: Option<ClientError>,
    /// The number of denied reads since the last reload.
    denied_reads: usize,
    /// Set if the watches may have missed events.
    needs_reload: bool,
    reload_at: Option<Instant>,
}

impl CacheUpdater {
    /// Keeps the cache up to date until a non-transient error occurs.
    async fn run(mut self) -> Error {
        let mut session = self.client.session_events();
        loop {
            if let Err(error) = self.step(&mut session).await {
                return error.into();
            }
            if self.watched_paths.len() + self.dirty.len() > MAX_NODES {
                return Error::Misuse {
                    path: self.root,
                    problem: "the subtree has more than a million nodes: cache a smaller subtree",
                };
            }
        }
    }

    async fn step(&mut self, session: &mut SessionEvents) -> Result<(), ClientError> {
        // Drain events first: an event precedes any reply that reflects its change.
        while let Some(Some(event)) = self.watches.next().now_or_never() {
            self.on_event(event?);
        }
        if self.needs_reload && self.reads.is_empty() {
            self.reload();
        }
        self.read_on();
        if self.synced && self.reads.is_empty() {
            self.on_idle();
        }
        tokio::select! {
            biased;
            state = session.next() => match state {
                Some(SessionState::Connected) if !self.synced => {
                    let (client, root) = (self.client.clone(), self.root.clone());
                    let sync = async move { with_retries(|| client.sync(&root)).await.map(|()| FetchResult::Synced) };
                    self.reads.push(Box::pin(sync));
                }
                Some(SessionState::Connected) => {}
                // The session has ended, so a request or a watch is about to fail.
                None => self.client.sync(&self.root).await?,
                Some(_) => {
                    self.synced = false;
                    stale(&self.status);
                }
            },
            Some(event) = self.watches.next() => self.on_event(event?),
            Some(found) = self.reads.next() => {
                let found = found?;
                while let Some(Some(event)) = self.watches.next().now_or_never() {
                    self.on_event(event?);
                }
                let path = self.serving.as_ref().and_then(|_| found.path().cloned());
                self.apply(found);
                if let Some(path) = path.filter(|it| !self.dirty.contains_key(it)) {
                    self.shared.update_pending(|all| _ = all.remove(&path));
                }
            }
            Some(()) = OptionFuture::from(self.reload_at.map(sleep_until)) => {
                (self.needs_reload, self.reload_at) = (true, None);
            }
        }
        Ok(())
    }

    fn reload(&mut self) {
        (self.needs_reload, self.reload_at, self.unreadable) = (false, None, None);
        self.denied_reads = 0;
        self.watches.clear();
        self.watched_paths.clear();
        self.dirty = BTreeMap::from([(self.root.clone(), ALL)]);
    }

    fn on_idle(&mut self) {
        let mut error = self.unreadable.clone();
        if let Some(serving) = &self.serving {
            // A reload or a new session abandons reads.
            self.shared.update_pending(BTreeSet::clear);
            serving.report(error.take());
        }
        let status = error.map_or(CacheStatus::Current, |it| CacheStatus::Refused(it.into()));
        publish(&self.status, status);
        // ACLs suppress watch events.
        let polls = self.serving.is_some() || has_admin_secret(&self.client);
        if self.unreadable.is_some() || polls && !is_administrator(&self.client) {
            let nodes = self.watched_paths.len() + self.denied_reads;
            let seconds = nodes as u64 / RELOADED_NODES_PER_SECOND;
            let interval = MIN_RELOAD_INTERVAL.max(Duration::from_secs(seconds));
            self.reload_at.get_or_insert(Instant::now() + interval);
        }
    }

    fn on_event(&mut self, event: WatchedEvent) {
        if event.kind.is_removal() {
            self.needs_reload = true;
            return;
        }
        let part = match event.kind {
            // If the node is recreated, the parent's child watch adds it again.
            EventKind::NodeDeleted if event.path != self.root => {
                // The parent's event may still be in flight, and its listing may have a successor.
                if let Some(parent) = parent(&event.path).filter(|_| self.serving.is_some()) {
                    self.schedule_read(parent.to_owned(), CHILDREN);
                }
                return self.forget(&event.path);
            }
            EventKind::NodeChildrenChanged => CHILDREN,
            EventKind::NodeDataChanged => ReadSelection {
                data: true,
                children: false,
            },
            _ => ALL,
        };
        self.schedule_read(event.path, part);
    }

    fn schedule_read(&mut self, path: String, part: ReadSelection) {
        if self.serving.is_some() {
            self.shared
                .update_pending(|all| _ = all.insert(path.clone()));
        }
        let wanted = self.dirty.entry(path).or_default();
        wanted.data |= part.data;
        wanted.children |= part.children;
    }

    fn forget(&mut self, path: &str) {
        let gone: Vec<String> = self.watched_paths.range(below(path)).cloned().collect();
        for path in gone.iter().map(String::as_str).chain([path]) {
            self.watched_paths.remove(path);
        }
        self.shared.remove(path);
    }

    /// Starts reading dirty nodes, with at most one read in flight per node.
    fn read_on(&mut self) {
        while !self.needs_reload && self.reads.len() < MAX_CONCURRENT_READS {
            let free = self.dirty.keys().find(|path| !self.busy.contains(*path));
            let Some(path) = free.cloned() else {
                return;
            };
            let mut part = self
                .dirty
                .remove(&path)
                .expect("the path was just found in the dirty set");
            part.children &= self.depth_of(&path) < self.depth;
            if part != ReadSelection::default() {
                self.busy.insert(path.clone());
                let is_root = path == self.root;
                let read = read(self.client.clone(), path, part, is_root);
                self.reads.push(Box::pin(read));
            }
        }
    }

    fn depth_of(&self, path: &str) -> usize {
        let root = self.root.trim_end_matches('/');
        path[root.len()..]
            .split('/')
            .filter(|name| !name.is_empty())
            .count()
    }

    fn apply(&mut self, found: FetchResult) {
        match found {
            FetchResult::Synced => self.synced = true,
            FetchResult::Unreadable { path, error } => {
                self.busy.remove(&path);
                self.denied_reads += 1;
                // An administrator's cache must be complete, so the last known value stays.
                if has_admin_secret(&self.client) {
                    self.unreadable.get_or_insert(error.clone());
                    let Some(serving) = &self.serving else {
                        return;
                    };
                    serving.report(Some(error.clone()));
                    if !serving.has_expired() {
                        return;
                    }
                }
                match self.shared.get(&path) {
                    Some(_) => tracing::warn!(%error, "omitting a node that has become unreadable"),
                    None => tracing::debug!(%error, "omitting an unreadable node"),
                }
                self.forget(&path);
            }
            FetchResult::Missing { path, watch } => {
                self.busy.remove(&path);
                self.forget(&path);
                self.watches.extend(watch.map(fired));
            }
            FetchResult::Node { path, parts } => {
                let (data, children) = *parts;
                self.busy.remove(&path);
                let is_whole =
                    data.is_some() && (children.is_some() || self.depth_of(&path) >= self.depth);
                if is_whole {
                    self.watched_paths.insert(path.clone());
                } else if !self.watched_paths.contains(&path) {
                    // The node was deleted and recreated during the read.
                    return self.schedule_read(path, ALL);
                }
                if let Some((node, watch)) = data {
                    self.shared.put(&path, node);
                    self.watches.push(fired(watch));
                }
                if let Some((names, stat, watch)) = children {
                    self.shared.put_stat(&path, stat);
                    let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
                    self.shared.retain_children(&path, &names);
                    for name in names {
                        let child = join(&path, name);
                        if !self.watched_paths.contains(&child) {
                            self.schedule_read(child, ALL);
                        }
                    }
                    self.watches.push(fired(watch));
                }
            }
        }
    }
}

fn fired(watch: Watch) -> Pin<Box<dyn Future<Output = Result<WatchedEvent, ClientError>> + Send>> {
    Box::pin(watch.event())
}

async fn read(
    client: Client,
    path: String,
    part: ReadSelection,
    is_root: bool,
) -> Result<FetchResult, ClientError> {
    loop {
        let found = parts(&client, &path, part).await;
        match found {
            Ok(parts) => {
                let parts = Box::new(parts);
                return Ok(FetchResult::Node { path, parts });
            }
            Err(error) if is_root && error.is_no_node() => {
                let (stat, watch) = with_retries(|| client.exists_watch(&path)).await?;
                if stat.is_none() {
                    let watch = Some(watch);
                    return Ok(FetchResult::Missing { path, watch });
                }
            }
            Err(error) if !is_root && error.code() == Some(ErrorCode::NoAuth) => {
                return Ok(FetchResult::Unreadable { path, error });
            }
            Err(error) if error.is_no_node() => {
                tracing::debug!("not in the copy: {error}");
                return Ok(FetchResult::Missing { path, watch: None });
            }
            Err(error) => return Err(error),
        }
    }
}

/// The data and children of a node, if requested.
type FetchedNode = (Option<(Node, Watch)>, Option<(Vec<String>, Stat, Watch)>);

async fn parts(
    client: &Client,
    path: &str,
    part: ReadSelection,
) -> Result<FetchedNode, ClientError> {
    let mut data = None;
    if part.data {
        let (bytes, stat, watch) = with_retries(|| client.get_watch(path)).await?;
        data = Some((Node { data: bytes, stat }, watch));
    }
    let mut children = None;
    if part.children {
        children = Some(with_retries(|| client.get_children_watch(path)).await?);
    }
    Ok((data, children))
}
