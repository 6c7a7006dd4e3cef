//! Buffers the newest changes for all readers. One thread fills the buffer while there are readers.

use super::acl_index::AclIndex;
use super::cursor::Cursor;
use super::error::StreamError;
use super::page::ChangePage;
use super::restrictions::ReadRestrictions;
use super::source::{PageSource, SourceStart};
use parking_lot::{Mutex, RwLock};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use zooid_node::ConnWaker;
use zooid_node::feed::committed;
use zooid_runtime::Server;
use zooid_runtime::resources::memory_limit;

/// The memory limit for transactions and their events. Lagging readers fall back to the log.
const MAX_BYTES: usize = 64 << 20;

/// How long the thread outlives the last reader, so that a reconnect is served from memory.
const LINGER_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the thread checks for readers.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Batching grows with the number of readers, because each batch wakes all of them.
const DELAY_PER_READER: Duration = Duration::from_micros(100);

/// The minimum interval between batches under continuous writes. Waking the threads for every change would take CPU
/// from clients. A change after an idle period is sent at once.
const BATCH_INTERVAL: Duration = Duration::from_millis(8);

/// What a reader does next.
pub(super) enum RingPoll {
    /// A page, and the index that knows the later ACLs.
    Page(Arc<ChangePage>, Arc<RwLock<AclIndex>>),
    /// The reader has caught up.
    Wait,
    /// The changes after its cursor are not in memory.
    Lagging,
    /// The ring has stopped, for this reason.
    Stopped(String),
}

pub(super) struct PageRing {
    server: Arc<Server>,
    /// Whether changes include previous values.
    pub(super) with_tree: bool,
    used_bytes: Arc<AtomicUsize>,
    state: Mutex<RingState>,
    /// Notifies readers of each change to `state`.
    updates: watch::Sender<u64>,
}

#[derive(Default)]
struct RingState {
    readers: usize,
    /// When the last reader left.
    left: Option<Instant>,
    /// Set at shutdown.
    is_closed: bool,
    is_running: bool,
    live: Option<Buffer>,
    /// The number of barriers that readers have requested, and how many of them preceded a read to the end of the feed.
    barriers_requested: u64,
    barriers_passed: u64,
    waker: Option<ChannelWake>,
    /// Why the thread has ended.
    error: Option<String>,
}

struct Buffer {
    /// Consecutive pages, starting after `begin`.
    pages: VecDeque<Arc<ChangePage>>,
    begin: i64,
    head: i64,
    /// The feed's count of state replacements when the source was opened.
    replaced: u64,
    /// The index after the last page.
    now: Arc<RwLock<AclIndex>>,
}

/// Keeps the thread running for one reader.
pub(super) struct ReaderGuard(Arc<PageRing>);

impl Drop for ReaderGuard {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.readers -= 1;
        state.left = Some(Instant::now());
    }
}

impl PageRing {
    pub(super) fn new(server: Arc<Server>, with_tree: bool) -> Arc<PageRing> {
        Arc::new(PageRing {
            server,
            with_tree,
            used_bytes: Arc::default(),
            state: Mutex::default(),
            updates: watch::Sender::new(0),
        })
    }

    /// Returns the time of a transaction that is in memory.
    pub(super) fn time_of(&self, zxid: i64) -> Option<i64> {
        let state = self.state.lock();
        let pages = &state.live.as_ref()?.pages;
        pages
            .get(pages.partition_point(|page| page.upto < zxid))?
            .time_of(zxid)
    }

    /// Lets the thread exit as soon as it has no readers.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
    }

    /// Registers a reader and waits until the ring has indexed the transactions up to `committed`. If the thread is not
    /// running, it starts at `begin`.
    ///
    /// The index trails the tree by a batch. Without the wait, it could authorize a reader with a replaced ACL.
    pub(super) async fn join(
        self: &Arc<PageRing>,
        begin: SourceStart,
        committed: i64,
    ) -> Result<ReaderGuard, StreamError> {
        let mut updates = self.updates.subscribe();
        let replaced = self.server.shared.feed.snapshots();
        let (guard, barrier) = {
            let mut state = self.state.lock();
            state.readers += 1;
            if !state.is_running {
                state.is_running = true;
                state.error = None;
                let ring = self.clone();
                let name = "changes".to_owned();
                let started = thread::Builder::new()
                    .name(name)
                    .spawn(move || ring.run(begin));
                state.is_running = started.is_ok();
            }
            state.barriers_requested += 1;
            if let Some(waker) = &state.waker {
                waker.wake();
            }
            (ReaderGuard(self.clone()), state.barriers_requested)
        };
        loop {
            {
                let state = self.state.lock();
                // No page reaches the initial zxid of an epoch, so only the barrier ends a wait for it.
                if let Some(live) = &state.live
                    && live.replaced >= replaced
                    && (live.head >= committed || state.barriers_passed >= barrier)
                {
                    return Ok(guard);
                }
                if !state.is_running {
                    let why = state.error.clone();
                    let why = why.unwrap_or_else(|| {
                        "cannot start the thread of the change stream".to_owned()
                    });
                    return Err(StreamError::Failed(why));
                }
            }
            // The sender is in `self`.
            let _ = updates.changed().await;
        }
    }

    fn run(&self, mut begin: SourceStart) {
        let _guard = PanicGuard(self);
        let error = loop {
            let (updates, woken) = sync_channel(1);
            self.state.lock().waker = Some(ChannelWake(updates.clone()));
            let wake = Box::new(ChannelWake(updates));
            match PageSource::open(&self.server, begin, self.with_tree, wake) {
                Ok(source) => match self.publish(source, &woken) {
                    Ok(()) => return,
                    // The tree was replaced, or log files were purged.
                    Err(StreamError::Missing { .. } | StreamError::Replaced) => {
                        begin = SourceStart::Now
                    }
                    Err(error) => break error,
                },
                // The leader was lost or the tree replaced while it was indexed.
                Err(StreamError::Replaced) => {}
                // Restart after the gap.
                Err(StreamError::Missing { .. }) if begin == SourceStart::Recent => {
                    begin = SourceStart::Now
                }
                Err(error) => break error,
            }
        };
        self.end(error.to_string());
    }

    /// Stops the ring until the next reader joins.
    fn end(&self, error: String) {
        tracing::warn!(%error, "change stream stopped");
        let mut state = self.state.lock();
        state.live = None;
        state.is_running = false;
        state.error = Some(error);
        drop(state);
        self.notify();
    }

    /// Fills the buffer until there are no more readers.
    fn publish(&self, mut source: PageSource, woken: &Receiver<()>) -> Result<(), StreamError> {
        let upto = committed(&self.server.shared).unwrap_or(0);
        source.index.write().restrictions = Some(ReadRestrictions::default());
        let mut live = Some(Buffer {
            pages: VecDeque::new(),
            begin: source.position,
            head: source.position,
            replaced: source.replaced,
            now: source.index.clone(),
        });
        let (mut checked, mut round) = (Instant::now(), Instant::now());
        loop {
            let barrier = self.state.lock().barriers_requested;
            let page = source.page(&self.used_bytes)?;
            let is_last = page.is_none();
            let mut state = self.state.lock();
            if let Some(page) = page
                && let Some(live) = live.as_mut().or(state.live.as_mut())
            {
                live.push(page, &self.used_bytes);
            }
            // The buffer is published only once it has caught up, so that `from=now` starts at the present.
            let is_ready = (is_last || source.position >= upto) && live.is_some();
            if is_ready {
                state.live = live.take();
            }
            let passes_barrier =
                is_last && std::mem::replace(&mut state.barriers_passed, barrier) < barrier;
            if checked.elapsed() > IDLE_CHECK_INTERVAL {
                checked = Instant::now();
                let is_over = |left: Instant| left.elapsed() > LINGER_TIMEOUT || state.is_closed;
                if state.readers == 0 && state.left.is_none_or(is_over) {
                    state.live = None;
                    state.is_running = false;
                    return Ok(());
                }
            }
            let readers = u32::try_from(state.readers).unwrap_or(u32::MAX);
            let is_live = state.live.is_some();
            let begin = live.as_ref().or(state.live.as_ref()).map(|live| live.begin);
            drop(state);
            if let Some(begin) = begin.filter(|_| !is_last)
                && let Some(restrictions) = &mut source.index.write().restrictions
            {
                restrictions.prune(begin);
            }
            if is_ready || passes_barrier || is_live && !is_last {
                self.notify();
            }
            if is_last && woken.recv_timeout(IDLE_CHECK_INTERVAL).is_ok() && is_live {
                let rest = BATCH_INTERVAL.saturating_sub(round.elapsed());
                thread::sleep(rest.max(DELAY_PER_READER.saturating_mul(readers)));
                round = Instant::now();
            }
        }
    }

    fn notify(&self) {
        self.updates
            .send_modify(|count| *count = count.wrapping_add(1));
    }

    pub(super) fn updates(&self) -> watch::Receiver<u64> {
        self.updates.subscribe()
    }

    /// The last buffered transaction.
    pub(super) fn head(&self) -> Option<i64> {
        let state = self.state.lock();
        state.live.as_ref().map(|live| live.head)
    }

    /// The index of the current ACLs.
    pub(super) fn now(&self) -> Option<Arc<RwLock<AclIndex>>> {
        let state = self.state.lock();
        state.live.as_ref().map(|live| live.now.clone())
    }

    /// Returns what follows a cursor.
    pub(super) fn next(&self, cursor: Cursor) -> RingPoll {
        let state = self.state.lock();
        let Some(live) = &state.live else {
            return match state.is_running {
                true => RingPoll::Wait,
                false => RingPoll::Stopped(state.error.clone().unwrap_or_default()),
            };
        };
        let after = cursor.after();
        if after < live.begin {
            return RingPoll::Lagging;
        }
        let read = live.pages.partition_point(|page| page.upto <= after);
        (live.pages.get(read)).map_or(RingPoll::Wait, |page| {
            RingPoll::Page(page.clone(), live.now.clone())
        })
    }
}

/// Stops the ring if its thread panics. Readers would otherwise receive heartbeats forever, and no changes.
struct PanicGuard<'r>(&'r PageRing);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            let why = "the thread of the change stream panicked (see the server's log): retry, or use another member";
            self.0.end(why.to_owned());
        }
    }
}

impl Buffer {
    fn push(&mut self, page: ChangePage, used_bytes: &AtomicUsize) {
        self.head = page.upto;
        self.pages.push_back(Arc::new(page));
        while used_bytes.load(Ordering::Relaxed) > memory_limit::at_most(MAX_BYTES, 16)
            && self.pages.len() > 1
            && let Some(oldest) = self.pages.pop_front()
        {
            self.begin = oldest.upto;
        }
    }
}

struct ChannelWake(SyncSender<()>);

impl ConnWaker for ChannelWake {
    fn wake(&self) {
        let _ = self.0.try_send(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::testing::server;
    use std::pin::pin;
    use std::task::{Context, Waker};
    use zooid_store::snapshot::SnapshotMeta;

    #[test]
    fn a_reader_joins_only_once_the_index_is_current() {
        let ring = PageRing::new(server(&[]), false);
        let empty = AclIndex::load(&ring.server.shared.settings(), 0, None, |_| {
            Ok(SnapshotMeta::default())
        });
        // The test takes the place of the thread.
        ring.state.lock().is_running = true;
        ring.state.lock().live = Some(Buffer {
            pages: VecDeque::new(),
            begin: 0,
            head: 4,
            replaced: 0,
            now: Arc::new(RwLock::new(empty.unwrap().0)),
        });
        let context = &mut Context::from_waker(Waker::noop());
        let mut after_write = pin!(ring.join(SourceStart::Now, 5));
        let mut after_election = pin!(ring.join(SourceStart::Now, 1 << 32));
        assert!(after_write.as_mut().poll(context).is_pending());
        ring.state.lock().live.as_mut().unwrap().head = 5;
        ring.notify();
        assert!(after_write.poll(context).is_ready());
        ring.state.lock().barriers_passed = 1;
        assert!(after_election.as_mut().poll(context).is_pending());
        ring.state.lock().barriers_passed = 2;
        ring.notify();
        assert!(after_election.poll(context).is_ready());
    }

    #[test]
    fn a_panic_of_the_thread_ends_all_streams() {
        let ring = PageRing::new(server(&[]), false);
        ring.state.lock().is_running = true;
        let cursor = Cursor::end_of(0);
        assert!(matches!(ring.next(cursor), RingPoll::Wait));
        let (updates, its) = (ring.updates(), ring.clone());
        let ended = thread::spawn(move || {
            let _guard = PanicGuard(&its);
            panic!("on purpose");
        });
        assert!(ended.join().is_err());
        assert!(updates.has_changed().unwrap());
        assert!(matches!(ring.next(cursor), RingPoll::Stopped(why) if why.contains("panicked")));
    }
}
