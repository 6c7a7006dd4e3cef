//! Loads a snapshot in batches, in steps that a caller can give to several threads.
//!
//! 1. [`SnapshotBatch::push_node`] copies the records, in file order.
//! 2. [`SnapshotBatch::prepare`] hashes them. Batches are independent.
//! 3. [`BatchLoader::add`] links them into the tree, one batch at a time and in file order.
//! 4. Each [`IndexJob`] enters its share of the nodes into the path index.
//!
//! The tree is the same as with [`TreeLoader::add_node`], including its node IDs.

use super::{LoadError, LoadedNode, TreeLoader};
use crate::arena::{Node, NodeExtension, Slab};
use crate::index::{IndexPart, PathHash, PathHasher, Unindexed};
use crate::payload::PayloadStore;
use crate::tree::{Tree, TreeOptions, text};
use zooid_proto::Jute;
use zooid_proto::records::{Acl, StatPersisted};

/// A batch of this size stays in a second-level cache.
const BATCH_BYTES: usize = 256 << 10;

/// Consecutive records of a snapshot.
#[derive(Debug, Default)]
pub struct SnapshotBatch {
    sessions: Vec<(i64, i32)>,
    acls: Vec<(i64, Vec<Acl<'static>>)>,
    paths: String,
    data: Vec<u8>,
    nodes: Vec<BatchNode>,
    /// The hash and the digest of each node, once the batch is prepared.
    prepared: Vec<(PathHash, u32)>,
}

#[derive(Debug)]
struct BatchNode {
    path_len: usize,
    data_len: Option<usize>,
    acl_id: i64,
    stat: StatPersisted,
}

/// What [`SnapshotBatch::prepare`] needs to know of the tree.
#[derive(Debug, Clone)]
pub struct BatchHasher {
    paths: PathHasher,
    options: TreeOptions,
}

impl SnapshotBatch {
    /// Appends a session.
    pub fn push_session(&mut self, id: i64, timeout_ms: i32) {
        self.sessions.push((id, timeout_ms));
    }

    /// Appends an entry of the ACL table.
    pub fn push_acl(&mut self, id: i64, list: &[Acl<'_>]) {
        let list = list.iter().cloned().map(Jute::into_owned);
        self.acls.push((id, list.collect()));
    }

    /// Appends a node, and returns whether the batch is full.
    #[inline]
    pub fn push_node(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: &StatPersisted,
    ) -> bool {
        self.paths.push_str(path);
        self.data.extend_from_slice(data.unwrap_or_default());
        self.nodes.push(BatchNode {
            path_len: path.len(),
            data_len: data.map(<[u8]>::len),
            acl_id,
            stat: *stat,
        });
        self.bytes() >= BATCH_BYTES
    }

    /// Returns the size of the nodes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.paths.len() + self.data.len() + self.nodes.len() * size_of::<BatchNode>()
    }

    /// Computes the hashes and digests of the nodes.
    pub fn prepare(&mut self, hasher: &BatchHasher) {
        let mut prepared = std::mem::take(&mut self.prepared);
        prepared.clear();
        prepared.extend(
            self.loaded_nodes()
                .map(|node| (hasher.paths.hash(node.path), node.digest(hasher.options))),
        );
        self.prepared = prepared;
    }

    fn loaded_nodes(&self) -> impl Iterator<Item = LoadedNode<'_>> {
        let (mut paths, mut data) = (self.paths.as_str(), self.data.as_slice());
        self.nodes.iter().map(move |node| {
            let (path, own);
            (path, paths) = paths.split_at(node.path_len);
            (own, data) = data.split_at(node.data_len.unwrap_or(0));
            LoadedNode {
                path,
                data: node.data_len.map(|_| own),
                acl_id: node.acl_id,
                stat: &node.stat,
            }
        })
    }
}

/// Continues a [`TreeLoader`] with batches.
#[derive(Debug)]
pub struct BatchLoader(TreeLoader);

impl BatchLoader {
    /// Takes over from a loader that has the root.
    pub fn new(loader: TreeLoader) -> Result<(BatchLoader, BatchHasher), LoadError> {
        let tree = loader.tree.as_ref().ok_or(LoadError::NoRoot)?;
        let hasher = BatchHasher {
            paths: tree.index.hasher(),
            options: tree.options,
        };
        Ok((BatchLoader(loader), hasher))
    }

    /// Adds a prepared batch, and empties it for reuse. A repeated path is reported only later.
    pub fn add(&mut self, batch: &mut SnapshotBatch) -> Result<(), LoadError> {
        assert_eq!(
            batch.prepared.len(),
            batch.nodes.len(),
            "the batch is prepared"
        );
        let loader = &mut self.0;
        loader.sessions.extend(batch.sessions.drain(..));
        loader.lists.extend(batch.acls.drain(..));
        for (node, &(hash, digest)) in batch.loaded_nodes().zip(&batch.prepared) {
            let id = loader.link(node, hash, digest)?;
            loader.unindexed.push(hash, id);
        }
        batch.paths.clear();
        batch.data.clear();
        batch.data.shrink_to(2 * BATCH_BYTES);
        batch.nodes.clear();
        Ok(())
    }

    /// Divides the remaining work on the index into `count` jobs.
    pub fn index_jobs(&mut self, count: usize) -> impl Iterator<Item = IndexJob<'_>> {
        let tree = self.0.tree.as_mut().expect("a batch loader has the root");
        IndexJob::divide(tree, &mut self.0.unindexed, count)
    }

    /// Like [`TreeLoader::finish`]. It does the work of any job that has not run.
    pub fn finish(self) -> Result<Tree, LoadError> {
        self.0.finish()
    }
}

/// Enters nodes into a part of the path index.
#[derive(Debug)]
pub struct IndexJob<'t> {
    part: IndexPart<'t>,
    nodes: &'t Slab<Node>,
    exts: &'t Slab<NodeExtension>,
    payloads: &'t PayloadStore,
}

impl<'t> IndexJob<'t> {
    pub(super) fn divide(
        tree: &'t mut Tree,
        unindexed: &'t mut Unindexed,
        count: usize,
    ) -> impl Iterator<Item = IndexJob<'t>> {
        let (nodes, exts, payloads) = (&tree.nodes, &tree.exts, &tree.payloads);
        let parts = tree.index.parts(unindexed, count);
        parts.map(move |part| IndexJob {
            part,
            nodes,
            exts,
            payloads,
        })
    }

    /// Returns the job for the shard of one path.
    pub(super) fn for_path(
        tree: &'t mut Tree,
        unindexed: &'t mut Unindexed,
        hash: PathHash,
    ) -> IndexJob<'t> {
        IndexJob {
            part: tree.index.part_of(unindexed, hash),
            nodes: &tree.nodes,
            exts: &tree.exts,
            payloads: &tree.payloads,
        }
    }

    /// Runs the job.
    ///
    /// # Errors
    /// [`LoadError::Twice`].
    pub fn run(self) -> Result<(), LoadError> {
        let IndexJob {
            part,
            nodes,
            exts,
            payloads,
        } = self;
        let position = |id| (nodes[id].parent, payloads.name(nodes[id].payload));
        let is_same = |one, other| position(one) == position(other);
        part.fill(|id| nodes[id].tag, is_same).map_err(|id| {
            let (parent, name) = position(id);
            LoadError::Twice(format!("{}/{}", exts[nodes[parent].ext].path, text(name)))
        })
    }
}
