//! Keeps the core and its sockets from waiting behind client connections.
//!
//! They share the workers with the connections, because a thread of their own would add two hand-offs
//! to every write. Tokio has no priorities, so connections poll these tasks in between their own work.
//! That is always allowed: a future must tolerate a poll without a wake-up.

use parking_lot::{Mutex, MutexGuard};
use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use tokio::runtime::{Handle, Id};
use tokio::task::JoinHandle;
use zooid_node::ClockReading;

/// How long a worker serves connections before it polls the priority tasks. Requests gather into
/// batches meanwhile.
const POLL_INTERVAL_MS: u64 = 2;

/// The priority tasks of all runtimes, oldest first.
static TASKS: Mutex<Vec<(Id, Weak<dyn PriorityTask>)>> = Mutex::new(Vec::new());

thread_local! {
    static POLLED_MS: Cell<i64> = const { Cell::new(0) };
}

/// Like [`tokio::spawn`], for a task that [`poll_if_due`] also runs.
pub(crate) fn spawn<F: Future<Output: Send> + Send + 'static>(future: F) -> JoinHandle<F::Output> {
    let task = Arc::new(Task(Mutex::new(TaskState {
        future: Some(Box::pin(future)),
        waker: None,
        needs_wake: false,
        output: None,
    })));
    {
        let mut tasks = TASKS.lock();
        tasks.retain(|(_, task)| task.strong_count() > 0);
        tasks.push((Handle::current().id(), Arc::<Task<F>>::downgrade(&task)));
    }
    tokio::spawn(poll_fn(move |context| task.poll(context)))
}

/// Polls this runtime's priority tasks, unless this thread has just done so. Returns the time
/// afterwards. The caller must hold no lock.
#[inline]
pub(crate) fn poll_if_due(clock: impl Fn() -> ClockReading) -> ClockReading {
    let mut now = clock();
    if now.mono_ms.abs_diff(POLLED_MS.get()) >= POLL_INTERVAL_MS {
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
        .for_each(|task| task.poll_early());
}

/// Lets the other runnable tasks run. Unlike `yield_now`, it makes no system call to poll for I/O.
pub(crate) async fn requeue() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

trait PriorityTask: Send + Sync {
    /// Polls the future from another task, unless it is running.
    fn poll_early(&self);
}

/// The lock is not held during a poll, so no worker blocks while another runs the future.
struct Task<F: Future>(Mutex<TaskState<F>>);

struct TaskState<F: Future> {
    /// `None` while the future is being polled, and after it has ended.
    future: Option<Pin<Box<F>>>,
    /// Wakes the Tokio task. It is set by that task's first poll.
    waker: Option<Waker>,
    /// Set if Tokio's poll has found the future in use. That wake-up must be repeated.
    needs_wake: bool,
    /// The result or panic of an early poll.
    output: Option<std::thread::Result<F::Output>>,
}

impl<F: Future> Task<F> {
    fn poll(&self, context: &mut Context<'_>) -> Poll<F::Output> {
        let mut state = self.0.lock();
        if let Some(output) = state.output.take() {
            return Poll::Ready(output.unwrap_or_else(|panic| resume_unwind(panic)));
        }
        let Some(mut future) = state.future.take() else {
            state.needs_wake = true;
            return Poll::Pending;
        };
        state.waker.get_or_insert_with(|| context.waker().clone());
        let polled = MutexGuard::unlocked(&mut state, || future.as_mut().poll(context));
        state.future = polled.is_pending().then_some(future);
        polled
    }
}

impl<F: Future<Output: Send> + Send> PriorityTask for Task<F> {
    fn poll_early(&self) {
        let mut state = self.0.lock();
        let Some(waker) = state.waker.clone() else {
            return;
        };
        let Some(mut future) = state.future.take() else {
            return;
        };
        let poll = AssertUnwindSafe(|| future.as_mut().poll(&mut Context::from_waker(&waker)));
        match MutexGuard::unlocked(&mut state, || catch_unwind(poll)) {
            Ok(Poll::Pending) => state.future = Some(future),
            Ok(Poll::Ready(output)) => state.output = Some(Ok(output)),
            Err(panic) => state.output = Some(Err(panic)),
        }
        if std::mem::take(&mut state.needs_wake) || state.output.is_some() {
            drop(state);
            waker.wake();
        }
    }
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
