//! Pipelined traversal of a subtree with bounded memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use zooid_client::internal::server_path;
use zooid_client::{ChildPages, Client, Error, ErrorCode};
use zooid_proto::reserved::SYSTEM_SUBTREES;

use crate::path::{child, is_within};
use crate::read::{
    MAX_IN_FLIGHT, Node, NodeReadResult, ReadFields, ReadOptions, read_all, read_node,
};

/// Read-ahead slows down as the number of buffered nodes approaches this limit.
const MAX_BUFFERED: usize = 2048;
/// The smallest read-ahead batch, used when the buffer is full.
const MIN_BATCH: usize = 16;
/// Longer data is read only when its node is returned, one node at a time.
const MAX_PREFETCH_BYTES: i32 = 16 << 10;
/// With a rate limit, the reads of one second are spread over this many batches.
const BATCHES_PER_SECOND: u32 = 10;

type Filter = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// Children that have not been read yet.
struct UnreadChildren {
    parent: String,
    /// All names, or the current page of `pages`.
    names: Arc<[String]>,
    next: usize,
    pages: Option<Box<ChildPages>>,
    /// Their share of [`Walker::unread`]. A paged listing can turn out shorter or longer.
    unread: usize,
    depth: usize,
}

impl UnreadChildren {
    fn of(node: &mut Node, depth: usize) -> Option<UnreadChildren> {
        let pages = node.pages.take();
        let unread = match &pages {
            Some(pages) => pages.stat().num_children as usize,
            None => node.children.len(),
        };
        (unread > 0).then(|| UnreadChildren {
            parent: node.path.clone(),
            names: node.children.clone(),
            next: 0,
            pages,
            unread,
            depth,
        })
    }

    /// Reads the next page if necessary, and returns whether any name remains.
    async fn has_names(&mut self) -> Result<bool, Error> {
        if self.next == self.names.len()
            && let Some(pages) = &mut self.pages
            && let Some(names) = pages.next().await?
        {
            (self.names, self.next) = (names.into(), 0);
        }
        if self.next == self.names.len() {
            self.unread = 0;
        }
        Ok(self.next < self.names.len())
    }
}

/// Whether a node's data was too long to read ahead.
fn lacks_data(visit: &NodeReadResult, options: ReadOptions) -> bool {
    options.fields.data
        && matches!(visit, NodeReadResult::Node(node) if node.data.is_none() && node.stat.data_length > MAX_PREFETCH_BYTES)
}

enum Item {
    Buffered(Box<NodeReadResult>),
    /// A node of the batch in flight.
    Requested {
        depth: usize,
    },
    Unread(UnreadChildren),
}

/// Returns the number of names in a path.
fn levels(path: &str) -> usize {
    path.trim_end_matches('/').matches('/').count()
}

/// Visits each node of a subtree, parents first and siblings in the order of their names.
///
/// Memory use is the child names along the current path plus a few thousand small nodes. The walk
/// is not a snapshot: it omits nodes that are deleted before they are read. A node that the session
/// may not read is returned as [`NodeReadResult::Unreadable`].
pub struct Walker {
    client: Client,
    /// `None` once the root has been read.
    root: Option<String>,
    options: ReadOptions,
    max_depth: usize,
    skip: Option<Filter>,
    allow_missing_root: bool,
    /// Nodes per second, and the earliest time of the next batch.
    rate: Option<(u32, Instant)>,
    /// The node limit of a breadth-first walk.
    breadth_first: Option<usize>,
    /// In visit order.
    queue: VecDeque<Item>,
    /// The batch that the server reads while the caller works on the previous one.
    in_flight: JoinSet<Result<Vec<Option<NodeReadResult>>, Error>>,
    /// The number of its first nodes that [`Walker::skip_children`] has dropped from the queue.
    discarded: usize,
    root_levels: usize,
    /// The buffered and the requested nodes.
    buffered: usize,
    unread: usize,
    /// Names that were not queued because the node limit makes them unreachable.
    dropped: usize,
    read: usize,
    current: String,
    /// A failed batch loses part of the queue, so the error is permanent.
    error: Option<Error>,
}

impl Walker {
    /// Creates a depth-first walker that reads the `Stat` and the children of each node.
    pub fn new(client: &Client, root: &str) -> Walker {
        Walker {
            client: client.clone(),
            root: Some(root.to_owned()),
            options: ReadOptions {
                max_data_length: Some(MAX_PREFETCH_BYTES),
                ..ReadOptions::new(ReadFields::CHILDREN)
            },
            max_depth: usize::MAX,
            skip: None,
            allow_missing_root: false,
            rate: None,
            breadth_first: None,
            queue: VecDeque::new(),
            in_flight: JoinSet::new(),
            discarded: 0,
            root_levels: 0,
            buffered: 0,
            unread: 0,
            dropped: 0,
            read: 0,
            current: String::new(),
            error: None,
        }
    }

    /// Selects the fields to read. Children are always read.
    pub fn fields(mut self, fields: ReadFields) -> Walker {
        self.options.fields = ReadFields {
            children: true,
            ..fields
        };
        self
    }

    /// Also reads the data.
    pub fn with_data(mut self) -> Walker {
        self.options.fields.data = true;
        self
    }

    /// Also reads the ACL.
    pub fn with_acl(mut self) -> Walker {
        self.options.fields.acl = true;
        self
    }

    /// Sets a child watch on each node.
    pub fn with_child_watches(mut self) -> Walker {
        self.options.watch_children = true;
        self
    }

    /// May leave [`Node::children`] empty, and lists a large directory page by page as the walk proceeds.
    /// It must therefore stay readable until its last child has been visited. Without batched reads, a walk
    /// that reads data and ACLs also saves one request per leaf.
    pub fn without_child_names(mut self) -> Walker {
        self.options.paged = true;
        self
    }

    /// Limits the depth. The root has depth 0.
    pub fn max_depth(mut self, depth: usize) -> Walker {
        self.max_depth = depth;
        self
    }

    /// Omits the nodes below the root for which `skip` returns `true`, and their descendants.
    pub fn skip(mut self, skip: impl Fn(&str) -> bool + Send + Sync + 'static) -> Walker {
        self.skip = Some(Box::new(skip));
        self
    }

    /// Omits `/zookeeper` and `/zooid`, the server's own state, unless the root is within them.
    pub fn without_system_nodes(self) -> Walker {
        let has_chroot = server_path(&self.client, "/") != "/";
        self.skip(move |path| !has_chroot && SYSTEM_SUBTREES.contains(&path))
    }

    /// Treats a missing root as an empty subtree instead of an error.
    pub fn allow_missing_root(mut self) -> Walker {
        self.allow_missing_root = true;
        self
    }

    /// Limits the number of nodes read per second.
    pub fn rate_limit(mut self, nodes_per_second: u32) -> Walker {
        self.rate = Some((nodes_per_second.max(1), Instant::now()));
        self
    }

    /// Walks level by level and stops after `max_nodes`, which also bounds the queued names.
    pub fn breadth_first(mut self, max_nodes: usize) -> Walker {
        self.breadth_first = Some(max_nodes);
        self
    }

    /// Starts again at `root`, with the same options.
    pub(crate) fn restart(&mut self, root: &str) {
        self.root = Some(root.to_owned());
        self.queue.clear();
        (self.in_flight, self.discarded) = (JoinSet::new(), 0);
        (self.buffered, self.unread, self.dropped, self.read) = (0, 0, 0, 0);
    }

    /// Returns the number of nodes that are known to exist but have not been returned.
    pub fn unvisited(&self) -> u64 {
        (self.buffered + self.unread + self.dropped + usize::from(self.root.is_some())) as u64
    }

    /// Omits the descendants of the node that was returned last. Depth-first walks only.
    pub fn skip_children(&mut self) {
        debug_assert!(self.breadth_first.is_none());
        // In depth-first order, the descendants are a prefix of the queue.
        while let Some(item) = self.queue.front() {
            match item {
                Item::Buffered(visit) if is_within(visit.path(), &self.current) => {
                    self.buffered -= 1;
                }
                Item::Requested { depth } if self.root_levels + depth > levels(&self.current) => {
                    (self.buffered, self.discarded) = (self.buffered - 1, self.discarded + 1);
                }
                Item::Unread(siblings) if is_within(&siblings.parent, &self.current) => {
                    self.unread -= siblings.unread;
                }
                _ => return,
            }
            self.queue.pop_front();
        }
    }

    /// Returns the next node, or `None` at the end. Not cancellation safe.
    ///
    /// # Errors
    /// The root does not exist, the session ended, or the connection was lost repeatedly. All later
    /// calls return the same error.
    pub async fn next(&mut self) -> Result<Option<NodeReadResult>, Error> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        // An async function is compiled in its caller's crate, which may be optimised for size.
        if let Some(visit) = self.pop_complete() {
            return Ok(Some(visit));
        }
        let result = Box::pin(self.advance()).await;
        match &result {
            Ok(Some(visit)) => visit.path().clone_into(&mut self.current),
            Ok(None) => {}
            Err(error) => self.error = Some(error.clone()),
        }
        result
    }

    /// Returns the next node if that needs no request.
    fn pop_complete(&mut self) -> Option<NodeReadResult> {
        let (options, queue) = (self.options, &mut self.queue);
        let is_complete =
            |item: &mut Item| matches!(item, Item::Buffered(visit) if !lacks_data(visit, options));
        let Item::Buffered(visit) = queue.pop_front_if(is_complete)? else {
            return None;
        };
        self.buffered -= 1;
        visit.path().clone_into(&mut self.current);
        Some(*visit)
    }

    async fn advance(&mut self) -> Result<Option<NodeReadResult>, Error> {
        if self.batch_size() > 0
            && let Some(root) = self.root.take()
        {
            self.root_levels = levels(&root);
            self.pace(1).await;
            match read_all(&self.client, vec![root.clone()], self.options)
                .await?
                .pop()
                .flatten()
            {
                Some(visit) => self.enqueue(visit, 0),
                None if self.allow_missing_root => {}
                None => {
                    return Err(Error::Refused {
                        op: "GetChildren",
                        path: root,
                        code: ErrorCode::NoNode as i32,
                    });
                }
            }
        }
        while let Some(item) = self.queue.pop_front() {
            match item {
                Item::Buffered(visit) => {
                    self.buffered -= 1;
                    if let Some(visit) = self.read_deferred_data(*visit).await? {
                        return Ok(Some(visit));
                    }
                }
                item => {
                    self.queue.push_front(item);
                    if let Some(batch) = self.in_flight.join_next().await {
                        self.receive(batch.expect("the task is not aborted and does not panic")?);
                        // A limited walk reads only what it needs next.
                        if self.rate.is_none() && self.breadth_first.is_none() {
                            self.request_batch().await?;
                        }
                    } else if self.batch_size() == 0 {
                        break;
                    } else {
                        self.request_batch().await?;
                    }
                }
            }
        }
        Ok(None)
    }

    async fn read_deferred_data(
        &self,
        visit: NodeReadResult,
    ) -> Result<Option<NodeReadResult>, Error> {
        if !lacks_data(&visit, self.options) {
            return Ok(Some(visit));
        }
        let node = visit.readable()?;
        let fields = ReadFields {
            acl: false,
            ..ReadFields::CONTENT
        };
        Ok(match read_node(&self.client, &node.path, fields).await? {
            Some(NodeReadResult::Node(Node { data, stat, .. })) => {
                Some(NodeReadResult::Node(Node { data, stat, ..node }))
            }
            other => other,
        })
    }

    fn batch_size(&self) -> usize {
        let size = (MAX_BUFFERED.saturating_sub(self.buffered) / 2).clamp(MIN_BATCH, MAX_IN_FLIGHT);
        let by_rate = self.rate.map_or(usize::MAX, |(rate, _)| {
            rate.div_ceil(BATCHES_PER_SECOND) as usize
        });
        let remaining = self.breadth_first.map_or(usize::MAX, |max| max - self.read);
        size.min(by_rate).min(remaining)
    }

    /// Waits until the rate limit admits a batch, and counts its nodes.
    async fn pace(&mut self, nodes: usize) {
        if let Some((rate, not_before)) = &mut self.rate {
            sleep_until(*not_before).await;
            *not_before = Instant::now() + Duration::from_secs(nodes as u64) / *rate;
        }
        self.read += nodes;
    }

    /// Starts to read the next unread nodes in visit order, and marks their positions in the queue.
    async fn request_batch(&mut self) -> Result<(), Error> {
        let size = self.batch_size();
        let (mut front, mut paths) = (Vec::new(), Vec::new());
        while paths.len() < size
            && front.len() < MAX_BUFFERED
            && let Some(item) = self.queue.pop_front()
        {
            let Item::Unread(mut siblings) = item else {
                front.push(item);
                continue;
            };
            self.unread -= siblings.unread;
            while paths.len() < size && siblings.has_names().await? {
                self.add_names(&mut siblings, size, (&mut paths, &mut front));
            }
            self.unread += siblings.unread;
            // Only a full batch can have stopped before the end of the names.
            if paths.len() == size {
                front.push(Item::Unread(siblings));
            }
        }
        self.prepend(front);
        if !paths.is_empty() {
            self.pace(paths.len()).await;
            self.spawn(paths);
        }
        Ok(())
    }

    /// Adds the known names of `siblings` to a batch of at most `size` paths.
    fn add_names(
        &self,
        siblings: &mut UnreadChildren,
        size: usize,
        (paths, front): (&mut Vec<String>, &mut Vec<Item>),
    ) {
        while paths.len() < size
            && let Some(name) = siblings.names.get(siblings.next)
        {
            let (path, depth) = (child(&siblings.parent, name), siblings.depth);
            (siblings.next, siblings.unread) =
                (siblings.next + 1, siblings.unread.saturating_sub(1));
            if !self.skip.as_ref().is_some_and(|skip| skip(&path)) {
                paths.push(path);
                front.push(Item::Requested { depth });
            }
        }
    }

    fn spawn(&mut self, paths: Vec<String>) {
        let (client, options) = (self.client.clone(), self.options);
        self.buffered += paths.len();
        self.in_flight
            .spawn(async move { read_all(&client, paths, options).await });
    }

    /// Puts the nodes of the batch in flight at their positions in the queue.
    fn receive(&mut self, visits: Vec<Option<NodeReadResult>>) {
        let mut front = Vec::with_capacity(visits.len());
        for visit in visits.into_iter().skip(std::mem::take(&mut self.discarded)) {
            let depth = loop {
                match self
                    .queue
                    .pop_front()
                    .expect("each requested node has a position")
                {
                    Item::Requested { depth } => break depth,
                    item => front.push(item),
                }
            };
            self.buffered -= 1;
            if let Some(visit) = visit {
                front.extend(self.expand(visit, depth));
            }
        }
        self.prepend(front);
    }

    fn prepend(&mut self, items: Vec<Item>) {
        for item in items.into_iter().rev() {
            self.queue.push_front(item);
        }
    }

    fn enqueue(&mut self, visit: NodeReadResult, depth: usize) {
        for item in self.expand(visit, depth).rev() {
            self.queue.push_front(item);
        }
    }

    /// Returns the items that replace a node in the queue. A breadth-first walk appends the
    /// children to the queue instead.
    fn expand(
        &mut self,
        mut visit: NodeReadResult,
        depth: usize,
    ) -> impl DoubleEndedIterator<Item = Item> + use<> {
        let mut children = None;
        if let NodeReadResult::Node(node) = &mut visit
            && let Some(siblings) = UnreadChildren::of(node, depth + 1)
            && depth < self.max_depth
        {
            let count = siblings.unread;
            let item = Item::Unread(siblings);
            if self.breadth_first.is_some_and(|max| self.unread >= max) {
                self.dropped += count;
            } else {
                self.unread += count;
                match self.breadth_first {
                    Some(_) => self.queue.push_back(item),
                    None => children = Some(item),
                }
            }
        }
        self.buffered += 1;
        std::iter::once(Item::Buffered(Box::new(visit))).chain(children)
    }
}
