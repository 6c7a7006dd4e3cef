//! Runs the steps of a large tree's loader on every core.
//!
//! The caller reads the snapshot. Each worker takes the next batch, prepares it, and waits for its turn to add it.

use crate::resources::memory_limit::MEMORY_RELEASE;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread::{self, JoinHandle};
use zooid_node::internal::{BatchExecutor, set_batch_executor};
use zooid_tree::internal::{BatchHasher, BatchLoader, SnapshotBatch};
use zooid_tree::{LoadError, Tree};

/// Reading and adding are sequential, and take longer than preparing. More workers would only wait.
const MAX_WORKERS: usize = 4;
const MAX_INDEX_THREADS: usize = 32;

/// The batches that wait for a worker.
const QUEUED_BATCHES: usize = 8;

/// Makes this process load large trees on several threads.
pub fn load_trees_in_parallel() {
    set_batch_executor(|loader, hasher| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Box::new(ParallelLoader::start(loader, hasher, cores))
    });
}

struct ParallelLoader {
    shared: Arc<Shared>,
    /// `None` once the workers are told to end.
    full: Option<SyncSender<(u64, SnapshotBatch)>>,
    /// Each batch comes back empty, or as the error that ended the load.
    results: Receiver<Result<SnapshotBatch, LoadError>>,
    submitted: u64,
    workers: Vec<JoinHandle<()>>,
    cores: usize,
}

struct Shared {
    hasher: BatchHasher,
    progress: Mutex<Progress>,
    turn_changed: Condvar,
}

struct Progress {
    loader: Result<BatchLoader, LoadError>,
    /// The number of the batch that is added next.
    turn: u64,
}

impl Shared {
    fn add(&self, number: u64, mut batch: SnapshotBatch) -> Result<SnapshotBatch, LoadError> {
        batch.prepare(&self.hasher);
        let mut progress = self.progress.lock();
        self.turn_changed
            .wait_while(&mut progress, |progress| progress.turn != number);
        progress.turn += 1;
        self.turn_changed.notify_all();
        let loader = progress.loader.as_mut().map_err(|error| error.clone())?;
        let added = loader.add(&mut batch).map(|()| batch);
        added.inspect_err(|error| progress.loader = Err(error.clone()))
    }

    fn work(
        &self,
        full: &Mutex<Receiver<(u64, SnapshotBatch)>>,
        results: &Sender<Result<SnapshotBatch, LoadError>>,
    ) {
        let next = || full.lock().recv();
        while let Ok((number, batch)) = next() {
            let _ = results.send(self.add(number, batch));
        }
    }
}

impl ParallelLoader {
    fn start(loader: BatchLoader, hasher: BatchHasher, cores: usize) -> ParallelLoader {
        let shared = Arc::new(Shared {
            hasher,
            progress: Mutex::new(Progress {
                loader: Ok(loader),
                turn: 0,
            }),
            turn_changed: Condvar::new(),
        });
        let ((full, queue), (done, results)) = (sync_channel(QUEUED_BATCHES), channel());
        let queue = Arc::new(Mutex::new(queue));
        let spawn = |_| {
            let (shared, queue, done) = (shared.clone(), queue.clone(), done.clone());
            builder().spawn(move || shared.work(&queue, &done)).ok()
        };
        let count = if cores == 1 {
            0
        } else {
            cores.min(MAX_WORKERS)
        };
        ParallelLoader {
            workers: (0..count).filter_map(spawn).collect(),
            shared,
            full: Some(full),
            results,
            submitted: 0,
            cores,
        }
    }

    /// Returns the panic of a worker.
    fn join(&mut self) -> thread::Result<()> {
        self.full = None;
        self.workers.drain(..).try_for_each(JoinHandle::join)
    }
}

impl BatchExecutor for ParallelLoader {
    fn add(&mut self, batch: SnapshotBatch) -> Result<SnapshotBatch, LoadError> {
        let number = self.submitted;
        self.submitted += 1;
        let Some(full) = self.full.as_ref().filter(|_| !self.workers.is_empty()) else {
            return self.shared.add(number, batch);
        };
        full.send((number, batch))
            .expect("a worker ends only with the queue");
        self.results
            .try_recv()
            .unwrap_or_else(|_| Ok(SnapshotBatch::default()))
    }

    fn finish(mut self: Box<Self>) -> Result<Tree, LoadError> {
        self.join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let mut loader = std::mem::replace(
            &mut self.shared.progress.lock().loader,
            Err(LoadError::NoRoot),
        )?;
        thread::scope(|scope| {
            let jobs = loader.index_jobs(self.cores.min(MAX_INDEX_THREADS));
            // `BatchLoader::finish` does the work of a thread that cannot be started.
            let threads = jobs.filter_map(|job| builder().spawn_scoped(scope, || job.run()).ok());
            let threads: Vec<_> = threads.collect();
            let mut results = threads.into_iter().map(|thread| thread.join());
            results.try_for_each(|result| {
                result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })?;
        let tree = loader.finish();
        drop(self);
        // No other thread could reuse the loader's temporary memory.
        if let Some(release) = MEMORY_RELEASE.get() {
            release();
        }
        tree
    }
}

/// An abandoned tree is freed before the next attempt begins.
impl Drop for ParallelLoader {
    fn drop(&mut self) {
        let _ = self.join();
    }
}

fn builder() -> thread::Builder {
    thread::Builder::new().name("tree-loader".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::records::StatPersisted;
    use zooid_tree::{TreeLoader, TreeOptions};

    fn load(cores: usize, paths: impl Iterator<Item = String>) -> Result<Tree, LoadError> {
        let (mut loader, stat) = (
            TreeLoader::new(TreeOptions::default()),
            StatPersisted::default(),
        );
        loader.add_node("", None, -1, &stat)?;
        let (loader, hasher) = BatchLoader::new(loader)?;
        let mut executor = Box::new(ParallelLoader::start(loader, hasher, cores));
        let mut batch = SnapshotBatch::default();
        for (count, path) in paths.enumerate() {
            batch.push_node(&path, Some(path.as_bytes()), -1, &stat);
            if count % 7 == 0 {
                batch = executor.add(batch)?;
            }
        }
        executor.add(batch)?;
        executor.finish()
    }

    /// Each child follows its parent by a few nodes, so any reordering of batches loses a parent.
    fn paths() -> impl Iterator<Item = String> {
        (0..5000)
            .flat_map(|n: u32| {
                [
                    Some(format!("/{n}")),
                    n.checked_sub(3).map(|n| format!("/{n}/child")),
                ]
            })
            .flatten()
    }

    #[test]
    fn any_number_of_threads_builds_the_same_tree() {
        let summary = |cores| {
            let tree = load(cores, paths()).unwrap();
            assert!(paths().all(|path| tree.get(&path).unwrap().data() == Some(path.as_bytes())));
            (
                tree.len(),
                tree.digest(),
                Vec::from_iter(tree.get("/").unwrap().children().map(str::to_owned)),
            )
        };
        let alone = summary(1);
        assert_eq!(alone.0, 9998);
        assert!([2, 3, 64].into_iter().all(|cores| summary(cores) == alone));
    }

    #[test]
    fn an_error_in_any_batch_ends_the_load() {
        for (cores, at) in [(1, 100), (4, 100), (4, 9997)] {
            let with = |path: &str| {
                let paths = paths()
                    .take(at)
                    .chain([path.to_owned()])
                    .chain(paths().skip(at));
                load(cores, paths).err()
            };
            assert_eq!(
                with("/no/parent"),
                Some(LoadError::NoParent("/no/parent".into()))
            );
            assert_eq!(with("/1/child"), Some(LoadError::Twice("/1/child".into())));
        }
    }
}
