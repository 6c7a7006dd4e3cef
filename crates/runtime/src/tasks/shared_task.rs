//! Provides futures that a Tokio task owns, but that any thread may poll.
//!
//! Waking a task from outside the runtime wakes a worker, which takes longer than answering a write.
//! With [`run_woken`], the log thread polls the core and the waiting connection itself. That is always
//! allowed: a future must tolerate a poll from any thread at any time.

use parking_lot::{Mutex, MutexGuard};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Wake, Waker};

/// The tasks that one [`run_woken`] polls. Further ones go to the workers, which serve them in parallel.
const MAX_INLINE_TASKS: usize = 4;

/// The loop iterations that those tasks get in all.
const MAX_INLINE_TURNS: usize = 8;

thread_local! {
    /// What remains of the two limits, during [`run_woken`].
    static TASKS_LEFT: Cell<usize> = const { Cell::new(0) };
    static TURNS_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
    static WOKEN: RefCell<Vec<Arc<dyn Pollable>>> = const { RefCell::new(Vec::new()) };
}

/// Calls `wake`, and then polls the [`SharedTask`]s that it wakes, and those that they wake, on this
/// thread. The caller must have entered their runtime, and must hold no lock.
pub(crate) fn run_woken<T>(wake: impl FnOnce() -> T) -> T {
    TASKS_LEFT.set(MAX_INLINE_TASKS);
    TURNS_LEFT.set(Some(MAX_INLINE_TURNS));
    let result = wake();
    while let Some(task) = WOKEN.with_borrow_mut(Vec::pop) {
        task.poll_here(true);
    }
    TASKS_LEFT.set(0);
    TURNS_LEFT.set(None);
    result
}

/// Whether this thread is in [`run_woken`].
#[inline]
pub(crate) fn is_inline() -> bool {
    TURNS_LEFT.get().is_some()
}

/// Moves a task that keeps finding work from [`run_woken`] to a worker. Tokio's own budget applies only
/// there, so the loop of a [`SharedTask`] must call this.
#[inline]
pub(crate) async fn consume_budget() {
    match TURNS_LEFT.get() {
        None => {}
        Some(0) => requeue().await,
        Some(left) => TURNS_LEFT.set(Some(left - 1)),
    }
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

/// The owner's end of a future that other threads may poll. It must stay in one Tokio task.
pub(crate) struct SharedTask<F: Future> {
    task: Arc<Task<F>>,
    waker: Waker,
}

/// The other threads' end of a [`SharedTask`].
pub(crate) trait Pollable: Send + Sync {
    /// Polls the future, unless it is running. If it `is_woken`, its owner then polls it again.
    fn poll_here(self: Arc<Self>, is_woken: bool);
}

struct Task<F: Future> {
    /// Not locked during a poll, so no thread blocks while another runs the future.
    state: Mutex<TaskState<F>>,
    /// Wakes the Tokio task. It is set by that task's first poll.
    owner: OnceLock<Waker>,
}

struct TaskState<F: Future> {
    /// `None` while the future is being polled, and after it has ended.
    future: Option<Pin<Box<F>>>,
    /// Set if the owner's poll has found the future in use. That wake-up must be repeated.
    needs_wake: bool,
    is_cancelled: bool,
    /// The result or panic of another thread's poll.
    output: Option<std::thread::Result<F::Output>>,
}

impl<F: Future<Output: Send> + Send + 'static> SharedTask<F> {
    pub(crate) fn new(future: F) -> SharedTask<F> {
        let task = Arc::new(Task {
            state: Mutex::new(TaskState {
                future: Some(Box::pin(future)),
                needs_wake: false,
                is_cancelled: false,
                output: None,
            }),
            owner: OnceLock::new(),
        });
        let waker = task.clone().into();
        SharedTask { task, waker }
    }

    pub(crate) fn downgrade(&self) -> Weak<dyn Pollable> {
        Arc::<Task<F>>::downgrade(&self.task)
    }
}

impl<F: Future> Future for SharedTask<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let mut state = self.task.state.lock();
        if let Some(output) = state.output.take() {
            return Poll::Ready(output.unwrap_or_else(|panic| resume_unwind(panic)));
        }
        let Some(mut future) = state.future.take() else {
            state.needs_wake = true;
            return Poll::Pending;
        };
        self.task.owner.get_or_init(|| context.waker().clone());
        drop(state);
        let polled = future.as_mut().poll(&mut Context::from_waker(&self.waker));
        if polled.is_pending() {
            self.task.state.lock().future = Some(future);
        }
        polled
    }
}

/// The future holds wakers of its own task, so reference counts alone would never drop it.
impl<F: Future> Drop for SharedTask<F> {
    fn drop(&mut self) {
        let mut state = self.task.state.lock();
        state.is_cancelled = true;
        let future = state.future.take();
        // Dropping the future may wake this task, which takes the lock.
        drop(state);
        drop(future);
    }
}

impl<F: Future> Task<F> {
    fn wake_owner(&self) {
        if let Some(owner) = self.owner.get() {
            owner.wake_by_ref();
        }
    }
}

impl<F: Future<Output: Send> + Send + 'static> Wake for Task<F> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // A running task is yielding, or is on another thread.
        let left = TASKS_LEFT.get();
        if left == 0 || self.state.lock().future.is_none() {
            return self.wake_owner();
        }
        TASKS_LEFT.set(left - 1);
        WOKEN.with_borrow_mut(|woken| woken.insert(0, self.clone()));
    }
}

impl<F: Future<Output: Send> + Send + 'static> Pollable for Task<F> {
    fn poll_here(self: Arc<Self>, is_woken: bool) {
        let mut state = self.state.lock();
        let mut future = state.future.take_if(|_| self.owner.get().is_some());
        let mut needs_wake = is_woken;
        if let Some(running) = &mut future {
            let waker = self.clone().into();
            let poll = AssertUnwindSafe(|| running.as_mut().poll(&mut Context::from_waker(&waker)));
            match MutexGuard::unlocked(&mut state, || catch_unwind(poll)) {
                Ok(Poll::Pending) => state.future = future.take_if(|_| !state.is_cancelled),
                Ok(Poll::Ready(output)) => state.output = Some(Ok(output)),
                Err(panic) => state.output = Some(Err(panic)),
            }
            needs_wake = std::mem::take(&mut state.needs_wake) || state.output.is_some();
        }
        drop(state);
        drop(future);
        if needs_wake {
            self.wake_owner();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use tokio::sync::{Notify, mpsc, oneshot};
    use tokio::task::{JoinHandle, yield_now};

    /// Spawns a task, and lets it reach its first wait. On the tests' single thread, Tokio polls it
    /// again only when the test awaits.
    async fn started(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let task = tokio::spawn(SharedTask::new(future));
        yield_now().await;
        task
    }

    #[tokio::test]
    async fn the_waking_thread_runs_a_chain_of_tasks() {
        let (sync, synced) = oneshot::channel();
        let (apply, applied) = oneshot::channel();
        let (reply, mut replied) = oneshot::channel();
        let core = started(async { apply.send(synced.await.unwrap()).unwrap() }).await;
        let connection = started(async { reply.send(applied.await.unwrap()).unwrap() }).await;
        run_woken(|| sync.send(7)).unwrap();
        assert_eq!(replied.try_recv(), Ok(7));
        tokio::try_join!(core, connection).unwrap();
    }

    #[tokio::test]
    async fn the_workers_get_the_rest_of_a_herd() {
        let (event, (done, mut woken)) = (Arc::new(Notify::new()), mpsc::unbounded_channel());
        for done in std::iter::repeat_n(done, 100) {
            let event = event.clone();
            started(async move {
                event.notified().await;
                done.send(()).unwrap();
            })
            .await;
        }
        run_woken(|| event.notify_waiters());
        assert_eq!(woken.len(), MAX_INLINE_TASKS);
        for _ in 0..100 {
            woken.recv().await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_busy_task_moves_to_a_worker() {
        static TURNS: AtomicUsize = AtomicUsize::new(0);
        let (wake, woken) = oneshot::channel();
        let busy = started(async {
            woken.await.unwrap();
            for _ in 0..1000 {
                consume_budget().await;
                TURNS.fetch_add(1, Relaxed);
            }
        })
        .await;
        run_woken(|| wake.send(())).unwrap();
        assert_eq!(TURNS.load(Relaxed), MAX_INLINE_TURNS);
        busy.await.unwrap();
    }

    #[tokio::test]
    async fn an_aborted_task_is_dropped_even_while_another_thread_polls_it() {
        for is_polled in [false, true] {
            let (wake, mut woken) = mpsc::unbounded_channel();
            let (resume, resumed) = std::sync::mpsc::channel::<()>();
            let task = started(async move {
                while let Some(entered) = woken.recv().await {
                    oneshot::Sender::send(entered, ()).unwrap();
                    resumed.recv().unwrap_err();
                }
            })
            .await;
            let ((entered, has_entered), sender) = (oneshot::channel(), wake.clone());
            let poller = std::thread::spawn(move || {
                is_polled.then(|| run_woken(|| sender.send(entered).unwrap()))
            });
            assert_eq!(has_entered.await.is_ok(), is_polled);
            task.abort();
            assert!(task.await.unwrap_err().is_cancelled());
            drop(resume);
            poller.join().unwrap();
            assert!(wake.is_closed(), "polled: {is_polled}");
        }
    }

    #[tokio::test]
    async fn a_wake_up_during_the_poll_of_another_thread_is_repeated() {
        let (polled, mut polls) = mpsc::unbounded_channel();
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        started(poll_fn(move |context| {
            polled.send(context.waker().clone()).unwrap();
            if is_inline() {
                resumed.recv().unwrap_err();
            }
            Poll::Pending
        }))
        .await;
        let waker = polls.recv().await.unwrap();
        let poller = std::thread::spawn(|| run_woken(|| waker.wake()));
        polls.recv().await.unwrap().wake();
        // The owner finds the future in use.
        yield_now().await;
        assert!(polls.is_empty());
        drop(resume);
        poller.join().unwrap();
        yield_now().await;
        assert_eq!(polls.len(), 1);
    }
}
