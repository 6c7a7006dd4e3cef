//! Passes the nodes of a snapshot to the tree: one at a time at first, and then in batches to the host's threads.

use std::mem;
use std::sync::OnceLock;
use zooid_proto::records::Acl;
use zooid_store::snapshot::SnapshotNode;
use zooid_tree::{
    BatchHasher, BatchLoader, LoadError, SnapshotBatch, Tree, TreeLoader, TreeOptions,
};

/// Fewer nodes load in a few milliseconds, and are not worth a thread.
const MIN_BATCHED_NODES: usize = 20_000;

/// Prepares batches and adds them in order. How it schedules that work does not affect the tree.
pub trait BatchExecutor: Send {
    /// Takes a batch and returns an empty one. An error may be that of an earlier batch.
    fn add(&mut self, batch: SnapshotBatch) -> Result<SnapshotBatch, LoadError>;

    /// Waits for all batches, and returns the tree.
    fn finish(self: Box<Self>) -> Result<Tree, LoadError>;
}

type StartExecutor = fn(BatchLoader, BatchHasher) -> Box<dyn BatchExecutor>;

static START_EXECUTOR: OnceLock<StartExecutor> = OnceLock::new();

/// Sets how this process loads large trees. Without an executor, the caller's thread does all the work.
pub fn set_batch_executor(start: StartExecutor) {
    START_EXECUTOR.get_or_init(|| start);
}

pub(super) enum SnapshotLoader {
    /// With the number of nodes so far.
    Direct(Box<TreeLoader>, usize),
    Batched(Box<dyn BatchExecutor>, Box<SnapshotBatch>),
}

impl SnapshotLoader {
    pub(super) fn new(options: TreeOptions) -> SnapshotLoader {
        SnapshotLoader::Direct(Box::new(TreeLoader::new(options)), 0)
    }

    pub(super) fn add_session(&mut self, id: i64, timeout_ms: i32) {
        match self {
            SnapshotLoader::Direct(loader, _) => loader.add_session(id, timeout_ms),
            SnapshotLoader::Batched(_, batch) => batch.push_session(id, timeout_ms),
        }
    }

    pub(super) fn add_acl(&mut self, id: i64, acl: &[Acl<'_>]) {
        match self {
            SnapshotLoader::Direct(loader, _) => loader.add_acl(id, acl.to_vec()),
            SnapshotLoader::Batched(_, batch) => batch.push_acl(id, acl),
        }
    }

    pub(super) fn add_node(&mut self, node: &SnapshotNode<'_>) -> Result<(), LoadError> {
        match self {
            SnapshotLoader::Direct(loader, count) => {
                loader.add_node(&node.path, node.data, node.acl_id, &node.stat)?;
                *count += 1;
                if *count == MIN_BATCHED_NODES
                    && let Some(start) = START_EXECUTOR.get()
                {
                    let loader =
                        mem::replace(&mut **loader, TreeLoader::new(TreeOptions::default()));
                    let (loader, hasher) = BatchLoader::new(loader)?;
                    *self = SnapshotLoader::Batched(start(loader, hasher), Box::default());
                }
            }
            SnapshotLoader::Batched(executor, batch) => {
                if batch.push_node(&node.path, node.data, node.acl_id, &node.stat) {
                    **batch = executor.add(mem::take(batch))?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Tree, LoadError> {
        match self {
            SnapshotLoader::Direct(loader, _) => loader.finish(),
            SnapshotLoader::Batched(mut executor, batch) => {
                executor.add(*batch)?;
                executor.finish()
            }
        }
    }
}
