//! Keeps the core and its sockets from waiting behind client connections.
//!
//! They share the workers with the connections, because a thread of their own would add two hand-offs
//! to every write. Tokio has no priorities, so connections poll these tasks in between their own work.

use crate::tasks::shared_task::{self, Pollable, SharedTask};
use parking_lot::Mutex;
use std::cell::Cell;
use std::sync::Weak;
use tokio::runtime::{Handle, Id};
use tokio::task::JoinHandle;
use zooid_node::ClockReading;

/// How long a worker serves connections before it polls the priority tasks. Requests gather into
/// batches meanwhile.
const POLL_INTERVAL_MS: u64 = 2;

/// The priority tasks of all runtimes, oldest first.
static TASKS: Mutex<Vec<(Id, Weak<dyn Pollable>)>> = Mutex::new(Vec::new());

thread_local! {
    static POLLED_MS: Cell<i64> = const { Cell::new(0) };
}

/// Like [`tokio::spawn`], for a task that [`poll_if_due`] also runs.
pub(crate) fn spawn<F: Future<Output: Send> + Send + 'static>(future: F) -> JoinHandle<F::Output> {
    let task = SharedTask::new(future);
    {
        let mut tasks = TASKS.lock();
        tasks.retain(|(_, task)| task.strong_count() > 0);
        tasks.push((Handle::current().id(), task.downgrade()));
    }
    tokio::spawn(task)
}

/// Polls this runtime's priority tasks, unless this thread has just done so or is no worker. Returns
/// the time afterwards. The caller must hold no lock.
#[inline]
pub(crate) fn poll_if_due(clock: impl Fn() -> ClockReading) -> ClockReading {
    let mut now = clock();
    if now.mono_ms.abs_diff(POLLED_MS.get()) >= POLL_INTERVAL_MS && !shared_task::is_inline() {
        poll_all();
        now = clock();
        POLLED_MS.set(now.mono_ms);
    }
    now
}

fn poll_all() {
    let (runtime, tasks) = (Handle::current().id(), TASKS.lock().clone());
    // The core is the oldest, so it runs after the sockets that feed it.
    let own = tasks.iter().rev().filter(|(id, _)| *id == runtime);
    own.filter_map(|(_, task)| task.upgrade())
        .for_each(|task| task.poll_here(false));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicI64, Ordering};
    use tokio::sync::{mpsc, oneshot};
    use tokio::task::yield_now;

    #[tokio::test]
    async fn a_priority_task_overtakes_runnable_connections() {
        static NOW_MS: AtomicI64 = AtomicI64::new(0);
        let (wake, woken) = oneshot::channel();
        let core = spawn(async { woken.await.map(|()| NOW_MS.load(Ordering::Relaxed)) });
        yield_now().await;
        for _ in 0..1000 {
            tokio::spawn(async {
                let mono_ms = NOW_MS.fetch_add(1, Ordering::Relaxed) + 1;
                poll_if_due(|| ClockReading {
                    mono_ms,
                    wall_ms: 0,
                });
            });
        }
        wake.send(()).unwrap();
        assert_eq!(core.await.unwrap(), Ok(POLL_INTERVAL_MS as i64));
    }

    #[tokio::test]
    async fn a_panic_ends_its_own_task() {
        let (wake, woken) = oneshot::channel::<()>();
        let core = spawn(async { woken.await.unwrap() });
        yield_now().await;
        drop(wake);
        poll_all();
        assert!(core.await.unwrap_err().is_panic());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn early_polls_lose_no_wake_up() {
        let (requests, mut inbox) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        spawn(async move {
            while let Some(reply) = inbox.recv().await {
                yield_now().await;
                reply.send(()).unwrap();
            }
        });
        for _ in 0..2_000 {
            let (reply, replied) = oneshot::channel();
            requests.send(reply).unwrap();
            poll_all();
            replied.await.unwrap();
        }
    }
}
