//! Wakes the connections for which the core has output.

use parking_lot::Mutex;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::time::{Duration, Instant};
use zooid_node::ConnHandle;

/// Up to this many connections are woken at once, unless a herd is busy.
const MAX_UNPACED: usize = 128;

/// The watchers that a worker serves before it polls the sockets again.
const WATCHERS_PER_WORKER: usize = 16;

/// A watcher with this many events from one turn of the core watches a busy subtree.
const BUSY_EVENTS: u64 = 4;

/// A herd of such watchers is woken once in this interval, so that each packet carries many events.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);

/// Wakes a herd of watchers in groups. Tokio runs tasks in order, so every other client would
/// otherwise wait for the whole herd.
#[derive(Default)]
pub(crate) struct WakeQueue {
    /// The busy watchers of the next interval. It is `Some` while a task wakes them.
    busy: Arc<Mutex<Option<Vec<Arc<ConnHandle>>>>>,
}

impl WakeQueue {
    #[inline]
    pub(crate) fn wake_all(&self, handles: impl ExactSizeIterator<Item = Arc<ConnHandle>>) {
        if handles.len() == 0 || handles.len() <= MAX_UNPACED && self.busy.lock().is_none() {
            return handles.for_each(|handle| handle.wake());
        }
        let (watchers, others): (Vec<_>, Vec<_>) =
            handles.partition(|handle| handle.has_only_events());
        others.iter().for_each(|handle| handle.wake());
        let (busy, mut watchers): (Vec<_>, Vec<_>) = watchers
            .into_iter()
            .partition(|it| it.pending_events() >= BUSY_EVENTS);
        match &mut *self.busy.lock() {
            Some(queued) => queued.extend(busy),
            None if busy.len() <= MAX_UNPACED => watchers.extend(busy),
            idle => {
                *idle = Some(Vec::new());
                tokio::spawn(
                    WakeQueue {
                        busy: self.busy.clone(),
                    }
                    .wake_evenly(busy),
                );
            }
        }
        if !watchers.is_empty() {
            tokio::spawn(wake_in_groups(watchers, Duration::ZERO));
        }
    }

    async fn wake_evenly(self, mut watchers: Vec<Arc<ConnHandle>>) {
        // A single burst is not delayed.
        let mut duration = Duration::ZERO;
        while watchers.len() > MAX_UNPACED {
            wake_in_groups(watchers, duration).await;
            duration = BUSY_INTERVAL;
            let mut queued = self.busy.lock();
            watchers = queued.take().unwrap_or_default();
            *queued = (watchers.len() > MAX_UNPACED).then(Vec::new);
        }
        watchers.iter().for_each(|handle| handle.wake());
    }
}

/// Spreads the groups over at least `duration`.
async fn wake_in_groups(watchers: Vec<Arc<ConnHandle>>, duration: Duration) {
    let per_worker = if duration.is_zero() {
        WATCHERS_PER_WORKER
    } else {
        WATCHERS_PER_WORKER / 2
    };
    let groups = watchers.chunks(per_worker * Handle::current().metrics().num_workers());
    let (interval, mut due) = (duration / groups.len() as u32, Instant::now());
    for group in groups {
        group.iter().for_each(|handle| handle.wake());
        due += interval;
        match due > Instant::now() {
            true => tokio::time::sleep_until(due).await,
            false => tokio::task::yield_now().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    struct Report(u64, UnboundedSender<u64>);

    impl zooid_node::ConnWaker for Report {
        fn wake(&self) {
            self.1.send(self.0).unwrap();
        }
    }

    #[tokio::test]
    async fn a_reply_overtakes_a_herd_and_every_watcher_is_woken() {
        const WRITER: u64 = 1000;
        let (sender, mut woken) = unbounded_channel();
        let handle = move |id| {
            let waker = Box::new(Report(id, sender.clone()));
            let handle = ConnHandle::new(id, ([127, 0, 0, 1], 1).into(), 0, waker);
            handle.post(|mailbox| {
                mailbox.frames.push(0);
                mailbox.event_bytes += usize::from(id != WRITER);
            });
            Arc::new(handle)
        };
        let queue = WakeQueue::default();
        queue.wake_all(Vec::from_iter((0..=WRITER).map(handle)).into_iter());
        assert_eq!(woken.try_recv(), Ok(WRITER));
        for id in 0..WRITER {
            assert!(woken.len() <= 2 * WATCHERS_PER_WORKER);
            assert_eq!(woken.recv().await, Some(id));
        }
    }

    #[tokio::test]
    async fn a_herd_that_stays_busy_is_woken_once_in_the_interval() {
        let (sender, mut woken) = unbounded_channel();
        let handles = Vec::from_iter((0..500).map(|id| {
            let handle = ConnHandle::new(
                id,
                ([127, 0, 0, 1], 1).into(),
                0,
                Box::new(Report(id, sender.clone())),
            );
            handle.post(|mailbox| mailbox.events = BUSY_EVENTS);
            Arc::new(handle)
        }));
        let (queue, start) = (WakeQueue::default(), Instant::now());
        queue.wake_all(handles.iter().cloned());
        for id in (0..500).cycle().take(1001) {
            assert_eq!(woken.recv().await, Some(id));
            queue.wake_all([handles[id as usize].clone()].into_iter());
        }
        assert!(start.elapsed() >= BUSY_INTERVAL);
    }
}
