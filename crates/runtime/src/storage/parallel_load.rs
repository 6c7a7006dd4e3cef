//! Runs the steps of a large tree's loader on every core.
//!
//! The caller reads the snapshot, and workers prepare its batches. The worker that finds the loader free adds
//! every batch whose turn has come, so that this sequential step never waits for a thread to wake up.
//!
//! The tree crate has no threads: it divides the work, and the result does not depend on the schedule. The scheduler
//! registers itself once per process, because every recovery would otherwise need it as an argument.

use crate::resources::memory_limit::{MEMORY_RELEASE, at_most};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use zooid_node::{BatchExecutor, set_batch_executor};
use zooid_tree::{BatchHasher, BatchLoader, LoadError, SnapshotBatch, Tree};

/// Reading and adding are sequential, and take longer than preparing. More workers would only wait.
const MAX_WORKERS: usize = 4;
const MAX_INDEX_THREADS: usize = 32;

/// Enough batches to bridge a time slice in which one of the threads has no CPU.
const MAX_BYTES_IN_FLIGHT: usize = 6 << 20;

/// Makes this process load large trees on several threads.
pub fn load_trees_in_parallel() {
    set_batch_executor(|loader, hasher| {
        // The workers cannot reuse the memory of a tree that other threads have built.
        release_freed_memory();
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Box::new(ParallelLoader::start(loader, hasher, cores))
    });
}

/// An emptied batch, the error that ended the load, or a worker's panic.
type BatchResult = thread::Result<Result<SnapshotBatch, LoadError>>;

struct ParallelLoader {
    shared: Arc<Shared>,
    /// `None` once the workers are told to end.
    queue: Option<Sender<(u64, SnapshotBatch)>>,
    /// Has one result per batch, in order.
    results: Receiver<BatchResult>,
    submitted: u64,
    /// The size of each batch that has not returned.
    in_flight: VecDeque<usize>,
    workers: Vec<JoinHandle<()>>,
    cores: usize,
}

struct Shared {
    hasher: BatchHasher,
    progress: Mutex<Progress>,
    results: Sender<BatchResult>,
}

struct Progress {
    /// `None` while a worker adds batches.
    loader: Option<BatchLoader>,
    prepared: BTreeMap<u64, SnapshotBatch>,
    /// The number of the batch that is added next.
    turn: u64,
}

impl Shared {
    fn process(&self, number: u64, mut batch: SnapshotBatch) {
        batch.prepare(&self.hasher);
        let mut progress = self.progress.lock();
        progress.prepared.insert(number, batch);
        // The worker that has the loader looks for this batch before it returns the loader.
        let Some(mut loader) = progress.loader.take() else {
            return;
        };
        while let Some(mut batch) = progress.next_batch() {
            MutexGuard::unlocked(&mut progress, || {
                let added = loader.add(&mut batch).map(|()| batch);
                let _ = self.results.send(Ok(added));
            });
        }
        progress.loader = Some(loader);
    }

    fn work(&self, queue: &Mutex<Receiver<(u64, SnapshotBatch)>>) {
        let next = || queue.lock().recv();
        while let Ok((number, batch)) = next() {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.process(number, batch))) {
                let _ = self.results.send(Err(panic));
            }
        }
    }
}

impl Progress {
    fn next_batch(&mut self) -> Option<SnapshotBatch> {
        let batch = self.prepared.remove(&self.turn)?;
        self.turn += 1;
        Some(batch)
    }
}

impl ParallelLoader {
    fn start(loader: BatchLoader, hasher: BatchHasher, cores: usize) -> ParallelLoader {
        let ((queue, queued), (done, results)) = (channel(), channel());
        let shared = Arc::new(Shared {
            hasher,
            progress: Mutex::new(Progress {
                loader: Some(loader),
                prepared: BTreeMap::new(),
                turn: 0,
            }),
            results: done,
        });
        let queued = Arc::new(Mutex::new(queued));
        let spawn = |_| {
            let (shared, queued) = (shared.clone(), queued.clone());
            builder().spawn(move || shared.work(&queued)).ok()
        };
        let count = if cores == 1 {
            0
        } else {
            cores.min(MAX_WORKERS)
        };
        ParallelLoader {
            workers: (0..count).filter_map(spawn).collect(),
            shared,
            queue: Some(queue),
            results,
            submitted: 0,
            in_flight: VecDeque::new(),
            cores,
        }
    }

    fn wait_for_batch(&mut self) -> Result<SnapshotBatch, LoadError> {
        self.in_flight.pop_front();
        let result = self.results.recv().expect("the shared state has a sender");
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn join(&mut self) {
        self.queue = None;
        // A worker has already sent its panic.
        self.workers
            .drain(..)
            .for_each(|worker| drop(worker.join()));
    }
}

impl BatchExecutor for ParallelLoader {
    fn add(&mut self, batch: SnapshotBatch) -> Result<SnapshotBatch, LoadError> {
        let number = self.submitted;
        self.submitted += 1;
        self.in_flight.push_back(batch.bytes());
        let Some(queue) = self.queue.as_ref().filter(|_| !self.workers.is_empty()) else {
            self.shared.process(number, batch);
            return self.wait_for_batch();
        };
        queue
            .send((number, batch))
            .expect("a worker ends only with the queue");
        let mut empty = SnapshotBatch::default();
        while self.in_flight.iter().sum::<usize>() > at_most(MAX_BYTES_IN_FLIGHT, 64) {
            empty = self.wait_for_batch()?;
        }
        Ok(empty)
    }

    fn finish(mut self: Box<Self>) -> Result<Tree, LoadError> {
        while !self.in_flight.is_empty() {
            self.wait_for_batch()?;
        }
        self.join();
        let loader = self.shared.progress.lock().loader.take();
        let mut loader = loader.expect("the workers have ended");
        thread::scope(|scope| {
            let jobs = loader.index_jobs(self.cores.min(MAX_INDEX_THREADS));
            // `BatchLoader::finish` does the work of a thread that cannot be started.
            let threads = jobs.filter_map(|job| builder().spawn_scoped(scope, || job.run()).ok());
            let threads: Vec<_> = threads.collect();
            let mut results = threads.into_iter().map(|thread| thread.join());
            results.try_for_each(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
        })?;
        let tree = loader.finish();
        // No other thread could reuse the loader's temporary memory.
        release_freed_memory();
        tree
    }
}

/// An abandoned tree is freed before the next attempt begins.
impl Drop for ParallelLoader {
    fn drop(&mut self) {
        self.join();
    }
}

fn release_freed_memory() {
    if let Some(release) = MEMORY_RELEASE.get() {
        release();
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
