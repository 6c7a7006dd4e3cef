//! Maintains the session and its recursive watch, and reports which cached state is stale.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use zooid_client::internal::is_temporary;
use zooid_client::{AddWatchMode, Client, Error, NoReplyReason, SessionState, WatchedEvent};

/// The number of queued events above which the whole cache is invalidated instead.
const MAX_QUEUED_EVENTS: usize = 4096;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The part of the kernel's cache that is stale.
pub(crate) enum Invalidation {
    Node(WatchedEvent),
    All,
}

/// The sending end of the invalidation queue. It never blocks.
pub(crate) struct InvalidationSender {
    queue: SyncSender<Invalidation>,
    overflowed: Arc<AtomicBool>,
}

/// Returns a bounded queue. The iterator blocks, and ends when the sender is dropped.
pub(crate) fn invalidation_queue() -> (InvalidationSender, impl Iterator<Item = Invalidation>) {
    let (queue, receiver): (_, Receiver<Invalidation>) = sync_channel(MAX_QUEUED_EVENTS);
    let overflowed = Arc::new(AtomicBool::new(false));
    let flag = overflowed.clone();
    let items = receiver
        .into_iter()
        .map(move |item| match flag.swap(false, Ordering::SeqCst) {
            true => Invalidation::All,
            false => item,
        });
    (InvalidationSender { queue, overflowed }, items)
}

impl InvalidationSender {
    fn send(&self, item: Invalidation) {
        if self.queue.try_send(item).is_err() {
            self.overflowed.store(true, Ordering::SeqCst);
            // Either this succeeds or the queue is still full, so the receiver will see the flag.
            let _ = self.queue.try_send(Invalidation::All);
        }
    }
}

/// Watches `root` across reconnects and session expiry. Returns only a permanent error.
///
/// `current` holds the client while it is connected and the watch is set.
pub(crate) async fn watch(
    mut client: Client,
    root: String,
    current: watch::Sender<Option<Client>>,
    invalidations: InvalidationSender,
) -> Error {
    let mut reported = None;
    loop {
        let Err(error) = watch_connection(&mut client, &root, &current, &invalidations).await;
        let was_connected = current.send_replace(None).is_some();
        if !is_temporary(&error) {
            return error;
        }
        if reported.replace(error.code()) != Some(error.code()) || was_connected {
            tracing::warn!(%error, "watch interrupted, restoring it");
        }
        if !was_connected {
            sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn watch_connection(
    client: &mut Client,
    root: &str,
    current: &watch::Sender<Option<Client>>,
    invalidations: &InvalidationSender,
) -> Result<Infallible, Error> {
    *client = client.renew_session().await?;
    // A new session may be on a server that is behind the previous one.
    client.sync(root).await?;
    let mut states = client.session_events();
    let mut events = client
        .add_watch(root, AddWatchMode::PersistentRecursive)
        .await?;
    // A persistent watch does not report the changes that it missed while disconnected.
    invalidations.send(Invalidation::All);
    current.send_replace(Some(client.clone()));
    tracing::info!(
        path = root,
        server = client.server().map(tracing::field::display),
        session = %format_args!("{:#x}", client.credentials().id),
        "watching for changes"
    );
    loop {
        tokio::select! {
            Some(event) = events.next() => invalidations.send(Invalidation::Node(event?)),
            state = states.next() => {
                let loss = match state {
                    Some(SessionState::Connected) => {
                        invalidations.send(Invalidation::All);
                        continue;
                    }
                    Some(SessionState::Expired) => NoReplyReason::Expired,
                    // If the session has ended for good, the next renewal reports the reason.
                    _ => NoReplyReason::Connection,
                };
                return Err(Error::Lost { op: "Watch", path: root.to_owned(), loss });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use zooid_client::EventKind;

    use super::*;

    #[test]
    fn an_overflow_invalidates_everything() {
        for (count, expected) in [(MAX_QUEUED_EVENTS, false), (MAX_QUEUED_EVENTS + 1, true)] {
            let (sender, mut items) = invalidation_queue();
            for _ in 0..count {
                sender.send(Invalidation::Node(WatchedEvent {
                    kind: EventKind::NodeDataChanged,
                    path: "/a".to_owned(),
                    zxid: 1,
                }));
            }
            drop(sender);
            assert_eq!(
                items.any(|item| matches!(item, Invalidation::All)),
                expected
            );
        }
    }
}
