//! Sends a member's heartbeats from a thread of its own while the core is busy.
//!
//! The kernel's thread states tell busy from dead. Unlike a progress counter, they cover every long
//! operation, and also a core that waits for a CPU. Deadlocked threads sleep, and a frozen process stops
//! the watchdog too, so both fall silent.
//!
//! The price is that an endless loop is detected only after `syncLimit`.

use crate::platform;
use crate::tasks::peer_connection::SideSender;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};
use zooid_node::ServerState;

/// The core is late if it has sent no heartbeat for this long. It sends them every 100 ms.
const LATE_TIMEOUT: Duration = Duration::from_millis(150);

/// The interval between checks of a late core.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A busy period is logged if it would have caused suspicion with the default settings.
const MIN_LOGGED: Duration = Duration::from_millis(500);

const NO_THREAD: u32 = 0;

thread_local! {
    static THREAD_ID: u32 = platform::thread_id().unwrap_or(NO_THREAD);
}

pub(crate) struct Watchdog {
    shared: Arc<ServerState>,
    /// The thread that is polling the core.
    core_thread: AtomicU32,
    heartbeats: Mutex<Heartbeats>,
}

struct Heartbeats {
    frames: Vec<(SideSender, Vec<u8>)>,
    /// When the core last sent its own.
    since: Instant,
    /// How long after that the watchdog last sent them.
    busy_for: Duration,
}

impl Heartbeats {
    fn new(frames: Vec<(SideSender, Vec<u8>)>) -> Heartbeats {
        Heartbeats {
            frames,
            since: Instant::now(),
            busy_for: Duration::ZERO,
        }
    }
}

impl Watchdog {
    pub(super) fn new(shared: Arc<ServerState>) -> Arc<Watchdog> {
        Arc::new(Watchdog {
            shared,
            core_thread: AtomicU32::new(NO_THREAD),
            heartbeats: Mutex::new(Heartbeats::new(Vec::new())),
        })
    }

    /// Starts the thread, which ends with the returned future. A core that is busy for longer than
    /// `max_busy` is presumed to be in an endless loop.
    pub(crate) fn supervise<F: Future>(
        self: Arc<Self>,
        core: F,
        max_busy: Duration,
    ) -> io::Result<impl Future<Output = F::Output>> {
        let watchdog = Arc::downgrade(&self);
        thread::Builder::new()
            .name("watchdog".to_owned())
            .spawn(move || run(&watchdog, max_busy))?;
        let mut core = Box::pin(core);
        Ok(poll_fn(move |context| {
            self.core_thread
                .store(THREAD_ID.with(|id| *id), Ordering::Relaxed);
            let polled = core.as_mut().poll(context);
            self.core_thread.store(NO_THREAD, Ordering::Relaxed);
            polled
        }))
    }

    /// Records that the core sends heartbeats now, and the frames to send if the next ones are late.
    pub(super) fn reset(&self, frames: Vec<(SideSender, Vec<u8>)>) {
        let last = std::mem::replace(&mut *self.heartbeats.lock(), Heartbeats::new(frames));
        if last.busy_for >= MIN_LOGGED {
            tracing::warn!(
                ms = last.since.elapsed().as_millis() as u64,
                "writes were delayed by a long operation or a lack of CPU; check `zooid top` and the CPU limit"
            );
        }
    }

    /// Returns the time until the next check. `runnable` holds the runnable threads of the last one.
    fn check(&self, runnable: &mut Vec<u32>, max_busy: Duration) -> Duration {
        let earlier = std::mem::take(runnable);
        let (since, is_unused) = {
            let heartbeats = self.heartbeats.lock();
            let mut senders = heartbeats.frames.iter().map(|(sender, _)| sender);
            (heartbeats.since, senders.all(SideSender::is_closed))
        };
        let silence = since.elapsed();
        if is_unused || silence > max_busy {
            return LATE_TIMEOUT;
        } else if silence < LATE_TIMEOUT {
            return LATE_TIMEOUT - silence;
        }
        *runnable = other_runnable_threads();
        let core = self.core_thread.load(Ordering::Relaxed);
        // A writer that waits for readers has the lock too.
        if is_busy(
            core,
            self.shared.tree.is_locked_exclusive(),
            runnable,
            &earlier,
        ) {
            let heartbeats = &mut *self.heartbeats.lock();
            if heartbeats.since == since {
                heartbeats.busy_for = silence;
                for (sender, frame) in &heartbeats.frames {
                    sender.try_send(frame);
                }
            }
        }
        CHECK_INTERVAL
    }
}

fn run(watchdog: &Weak<Watchdog>, max_busy: Duration) {
    let mut runnable = Vec::new();
    while let Some(wait) = watchdog
        .upgrade()
        .map(|it| it.check(&mut runnable, max_busy))
    {
        thread::sleep(wait);
    }
}

fn other_runnable_threads() -> Vec<u32> {
    let threads = platform::threads().into_iter();
    let runnable = threads.filter(|thread| thread.state.as_deref() == Some("R"));
    let ids = runnable.filter_map(|thread| thread.id.parse().ok());
    ids.filter(|id| THREAD_ID.with(|own| own != id)).collect()
}

/// Whether the core runs, or may be waiting for a worker or the tree while another thread keeps running.
fn is_busy(core: u32, is_tree_locked: bool, runnable: &[u32], earlier: &[u32]) -> bool {
    let may_wait = core == NO_THREAD || is_tree_locked;
    runnable.contains(&core) || may_wait && runnable.iter().any(|id| earlier.contains(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_that_can_delay_the_core_counts() {
        assert!(is_busy(1, false, &[1], &[]), "a long transaction");
        assert!(is_busy(1, true, &[2], &[2]), "a long read");
        assert!(is_busy(NO_THREAD, false, &[2], &[2]), "no free worker");
        assert!(!is_busy(1, true, &[], &[2]), "a deadlock on the tree");
        assert!(!is_busy(1, true, &[2], &[3]), "the same, with timers");
        assert!(
            !is_busy(1, false, &[2], &[2]),
            "another deadlock, with readers"
        );
    }
}
