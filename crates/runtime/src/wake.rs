//! Wakes the connections for which the core has output.

use std::sync::Arc;
use tokio::runtime::Handle;
use zooid_node::ConnHandle;

/// Up to this many connections are woken at once.
const MAX_UNPACED: usize = 128;
/// The watchers that a worker serves before it polls the sockets again.
const WATCHERS_PER_WORKER: usize = 16;

/// Wakes a herd of watchers in groups. Tokio runs tasks in order, so every other client would
/// otherwise wait for the whole herd.
#[inline]
pub(crate) fn wake_all(links: impl ExactSizeIterator<Item = Arc<ConnHandle>>) {
    if links.len() <= MAX_UNPACED {
        return links.for_each(|link| link.wake());
    }
    let (watchers, others): (Vec<_>, Vec<_>) = links.partition(|link| link.has_only_events());
    others.iter().for_each(|link| link.wake());
    if !watchers.is_empty() {
        tokio::spawn(wake_in_groups(watchers));
    }
}

async fn wake_in_groups(watchers: Vec<Arc<ConnHandle>>) {
    let workers = Handle::current().metrics().num_workers();
    for group in watchers.chunks(WATCHERS_PER_WORKER * workers) {
        group.iter().for_each(|link| link.wake());
        tokio::task::yield_now().await;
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
        let link = move |id| {
            let waker = Box::new(Report(id, sender.clone()));
            let link = ConnHandle::new(id, ([127, 0, 0, 1], 1).into(), 0, waker);
            link.post(|mailbox| {
                mailbox.frames.push(0);
                mailbox.event_bytes += usize::from(id != WRITER);
            });
            Arc::new(link)
        };
        wake_all(Vec::from_iter((0..=WRITER).map(link)).into_iter());
        assert_eq!(woken.try_recv(), Ok(WRITER));
        for id in 0..WRITER {
            assert!(woken.len() <= 2 * WATCHERS_PER_WORKER);
            assert_eq!(woken.recv().await, Some(id));
        }
    }
}
