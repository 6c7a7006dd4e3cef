//! Keeps the sizes of the subtrees that no quota counts, and counts them again when metrics are read.
//!
//! Exact counters would cost every request. The price is that a large subtree's size can be minutes old.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use zooid_node::ServerState;
use zooid_tree::{SubtreeCounter, SubtreeSize};

/// The traversal steps under one read lock. A node takes two.
const STEPS_PER_LOCK: usize = 2048;

/// The reader of the metrics waits for this many locks. A larger count continues on a thread.
const MAX_INLINE_LOCKS: usize = 16;

/// After a count, the next one waits for this multiple of the time that it held the tree.
const PAUSE_FACTOR: u32 = 100;
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// The result of the last count. Counting on demand adds no work to writes.
#[derive(Default, Clone)]
pub(crate) struct SubtreeSizes(Arc<Mutex<LastCount>>);

#[derive(Default)]
struct LastCount {
    sizes: BTreeMap<String, SubtreeSize>,
    is_counting: bool,
    paused_until: Option<Instant>,
}

impl SubtreeSizes {
    /// Returns the last known sizes, which lack a path until a count has included it.
    pub(crate) fn get(
        &self,
        shared: &Arc<ServerState>,
        paths: BTreeSet<String>,
    ) -> BTreeMap<String, SubtreeSize> {
        if !paths.is_empty() && self.claim() {
            let mut count = Count::new(shared, paths, self.clone());
            if !(0..MAX_INLINE_LOCKS).any(|_| count.advance(shared)) {
                // A server that has stopped ends the count.
                let shared = Arc::downgrade(shared);
                let work = move || while shared.upgrade().is_some_and(|it| !count.advance(&it)) {};
                let thread = std::thread::Builder::new().name("subtree-sizes".to_owned());
                if let Err(error) = thread.spawn(work) {
                    tracing::debug!(%error, "cannot start the count of subtrees");
                }
            }
        }
        self.0.lock().sizes.clone()
    }

    fn claim(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = !last.is_counting && last.paused_until.is_none_or(|it| it <= Instant::now());
        last.is_counting |= is_due;
        is_due
    }
}

/// A claimed count. Dropping it permits the next one.
struct Count {
    /// `None` once the count has ended.
    counter: Option<SubtreeCounter>,
    generation: u64,
    locked: Duration,
    result: SubtreeSizes,
}

impl Count {
    fn new(shared: &ServerState, paths: BTreeSet<String>, result: SubtreeSizes) -> Count {
        let tree = shared.tree.read();
        Count {
            counter: Some(SubtreeCounter::new(&tree, paths)),
            generation: shared.generation(),
            locked: Duration::ZERO,
            result,
        }
    }

    /// Counts under one lock. Returns whether the count has ended.
    fn advance(&mut self, shared: &ServerState) -> bool {
        let (tree, start) = (shared.tree.read(), Instant::now());
        // The counter's positions mean nothing in a replaced tree.
        self.counter
            .take_if(|_| shared.generation() != self.generation);
        let complete = self.counter.take_if(|it| it.advance(&tree, STEPS_PER_LOCK));
        drop(tree);
        self.locked += start.elapsed();
        if let Some(counter) = complete {
            self.result.0.lock().sizes = counter.finish();
        }
        self.counter.is_none()
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        let mut last = self.result.0.lock();
        last.is_counting = false;
        last.paused_until = Some(Instant::now() + MAX_PAUSE.min(self.locked * PAUSE_FACTOR));
    }
}
