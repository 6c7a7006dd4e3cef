//! Runs the event loop of the core, for both a standalone server and an ensemble member.

pub(crate) mod wake;

use crate::core::wake::WakeQueue;
use crate::platform::clock::Clock;
use crate::state::error::StartError;
use crate::storage::disk::DiskThread;
use crate::tasks::inbox::{CoreMessage, RestoreRequest};
use crate::tasks::shared_task;
use std::future::{Future, pending};
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use zooid_node::{ClockReading, ServerCore, Submission, disk_job};
use zooid_zab::{DiskOp, DiskOpId};

/// The maximum number of inputs processed before the core checks timers and submits transactions to
/// the disk.
pub const MAX_INPUTS_PER_ITERATION: usize = 1024;

/// How long the core works before it lets other tasks run.
const MAX_BUSY: Duration = Duration::from_micros(500);

/// How long shutdown waits for requests in flight.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The state machine that the event loop drives.
pub(crate) trait StateMachine: Send {
    /// Handles a submission from a connection.
    fn submit(&mut self, submit: Submission, now: ClockReading);

    /// Reports that this disk operation and all earlier ones are complete. `emptied` is set if a
    /// truncation had no data from which to rebuild the earlier state.
    fn persisted(&mut self, token: DiskOpId, emptied: bool, now: ClockReading);

    /// Replaces the state from a snapshot. Only a standalone server supports this.
    fn restore(&mut self, _restored: RestoreRequest) {}

    /// Begins shutdown. No further requests are submitted.
    fn stop(&mut self, now: ClockReading);

    /// Performs all pending work. Returns `true` if nothing is in flight that shutdown must wait
    /// for.
    fn turn(&mut self, now: ClockReading) -> Result<bool, StartError>;

    /// Whether a write is waiting for its commit. If none is, the next one does not wait for others to
    /// join its batch.
    fn has_writes_in_flight(&self) -> bool;

    /// Returns the deadline for the next turn, in monotonic milliseconds.
    fn next_turn_ms(&self, now: ClockReading) -> i64;

    /// Waits for events that do not arrive through the inbox. Must be cancel safe.
    fn hear(&mut self) -> impl Future<Output = ()> + Send;

    /// Consumes the engine and returns its log thread, which the caller must drain.
    fn into_disk(self) -> DiskThread;
}

/// Runs an engine until it is stopped or fails.
pub(crate) async fn drive(
    mut engine: impl StateMachine,
    mut inputs: UnboundedReceiver<CoreMessage>,
    clock: Clock,
) -> Result<(), StartError> {
    let mut batch = Vec::with_capacity(MAX_INPUTS_PER_ITERATION);
    let mut stopping: Option<Instant> = None;
    let mut now = clock.now();
    let (mut turn_start, mut busy) = (Instant::now(), Duration::ZERO);
    // One timer serves all turns, because registering a new one can wake another worker thread.
    let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
    loop {
        // A turn runs before every wait, so no work from the last batch is left pending while the
        // loop sleeps. Everything that the batch produced reaches the disk together.
        let idle = engine.turn(now)?;
        if stopping.is_some_and(|deadline| idle || Instant::now() >= deadline) {
            // This drains the log thread, so submitted transactions become durable even after a
            // timeout. That thread may be the one that runs this turn, and cannot join itself.
            let disk = engine.into_disk();
            let stopped = tokio::task::spawn_blocking(|| disk.stop()).await;
            return stopped.map_err(|error| StartError::Io(error.into()));
        }
        // The connections that a turn wakes wait on this worker, and a full inbox would never release it.
        busy += turn_start.elapsed();
        if busy >= MAX_BUSY {
            busy = Duration::ZERO;
            shared_task::requeue().await;
        }
        let until = clock.instant(engine.next_turn_ms(now)).into();
        if timer.deadline() != until || timer.is_elapsed() {
            timer.as_mut().reset(until);
        }
        // Inputs come first. A busy inbox cannot starve peers or timers, because every turn also
        // checks both.
        tokio::select! {
            biased;
            _ = inputs.recv_many(&mut batch, MAX_INPUTS_PER_ITERATION) => {}
            () = engine.hear() => {}
            () = &mut timer => {}
            // Reached only if the task is about to release its thread.
            () = async { busy = Duration::ZERO; pending().await } => {}
        }
        shared_task::consume_budget().await;
        // Gathering wakes an idle worker, which a lone write does not need.
        if engine.has_writes_in_flight() {
            gather_requests(&mut inputs, &mut batch).await;
        }
        turn_start = Instant::now();
        now = clock.now();
        for input in batch.drain(..) {
            match input {
                // The request is neither executed nor answered. The client sees a connection loss.
                CoreMessage::Submit(_) if stopping.is_some() => {}
                CoreMessage::Submit(submits) => {
                    for submit in submits {
                        engine.submit(submit, now);
                    }
                }
                CoreMessage::Restore(restored) => engine.restore(restored),
                CoreMessage::Persisted { token, emptied } => engine.persisted(token, emptied, now),
                CoreMessage::DiskFailed(error) => {
                    tracing::error!(%error, "disk write failed: shutting down without acknowledging further writes");
                    return Err(error.into());
                }
                CoreMessage::Stop => {
                    stopping = Some(Instant::now() + SHUTDOWN_TIMEOUT);
                    engine.stop(now);
                }
            }
        }
    }
}

/// Lets the other runnable connections add their requests to a batch of requests.
///
/// Tokio runs a woken task next. Each connection would therefore get a turn of its own, with its own
/// writes to the other members. A disk completion is never delayed, because replies wait for it.
async fn gather_requests(
    inputs: &mut UnboundedReceiver<CoreMessage>,
    batch: &mut Vec<CoreMessage>,
) {
    let is_request = |input: &CoreMessage| matches!(input, CoreMessage::Submit(_));
    if batch.is_empty() || !batch.iter().all(is_request) {
        return;
    }
    shared_task::requeue().await;
    while batch.len() < MAX_INPUTS_PER_ITERATION
        && let Ok(input) = inputs.try_recv()
    {
        batch.push(input);
    }
}

/// The engine of a standalone server.
pub struct StandaloneEngine {
    pub(crate) core: ServerCore,
    disk: DiskThread,
    woken: WakeQueue,
    next_tick_ms: i64,
    stopping: bool,
    /// Signalled when the restore in progress completes.
    restoring: Option<oneshot::Sender<()>>,
}

/// The token of a restore's disk operation. All other tokens are zxids.
const RESTORE: DiskOpId = DiskOpId::MAX;

impl StandaloneEngine {
    /// Creates the engine from a core with recovered state.
    pub fn new(core: ServerCore, disk: DiskThread, now: ClockReading) -> StandaloneEngine {
        StandaloneEngine {
            next_tick_ms: core.next_tick_ms(now),
            core,
            disk,
            woken: WakeQueue::default(),
            stopping: false,
            restoring: None,
        }
    }
}

impl StateMachine for StandaloneEngine {
    fn submit(&mut self, submit: Submission, now: ClockReading) {
        self.core.set_wall_clock(now);
        self.core.accept(submit, now);
    }

    fn restore(&mut self, restored: RestoreRequest) {
        let RestoreRequest {
            zxid,
            mut state,
            done,
        } = restored;
        // Dropping `done` tells the caller that nothing was restored.
        if self.stopping || self.restoring.is_some() {
            return;
        }
        self.restoring = Some(done);
        self.core.keep_guarded_nodes(&mut state);
        self.core.begin_restore(zxid);
        let install = DiskOp::InstallSnapshot { zxid };
        self.disk
            .submit_job(disk_job(RESTORE, install), Some(*state));
    }

    fn persisted(&mut self, token: DiskOpId, _emptied: bool, now: ClockReading) {
        self.core.set_wall_clock(now);
        if token == RESTORE {
            self.core.end_restore(now);
            if let Some(done) = self.restoring.take() {
                let _ = done.send(());
            }
            return;
        }
        // Every other operation is an append, whose token is its zxid.
        self.core.durable(token.cast_signed());
    }

    fn stop(&mut self, _now: ClockReading) {
        self.stopping = true;
    }

    fn turn(&mut self, now: ClockReading) -> Result<bool, StartError> {
        self.core.set_wall_clock(now);
        // No sessions expire during shutdown: their clients can no longer be served, and each
        // expiry would add a transaction to wait for.
        if now.mono_ms >= self.next_tick_ms && !self.stopping {
            self.core.tick(now);
        }
        loop {
            let more = self.core.advance();
            // Wake after each batch, outside the tree lock, so early replies do not wait for the
            // rest.
            self.woken.wake_all(self.core.take_woken());
            if !more {
                break;
            }
        }
        if self.core.has_appends() {
            self.disk.append(self.core.take_appends());
        }
        self.next_tick_ms = self.core.next_tick_ms(now);
        Ok(self.core.in_flight() == 0 && self.restoring.is_none())
    }

    fn has_writes_in_flight(&self) -> bool {
        self.core.in_flight() > 0
    }

    fn next_turn_ms(&self, _now: ClockReading) -> i64 {
        self.next_tick_ms
    }

    fn hear(&mut self) -> impl Future<Output = ()> + Send {
        pending()
    }

    fn into_disk(self) -> DiskThread {
        self.disk
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of a batch that begins with `first`, while three connections are runnable.
    async fn gathered(first: CoreMessage) -> usize {
        let (sender, mut inputs) = tokio::sync::mpsc::unbounded_channel();
        let core = tokio::spawn(async move {
            let mut batch = vec![first];
            gather_requests(&mut inputs, &mut batch).await;
            batch.len()
        });
        for sender in std::iter::repeat_n(sender, 3) {
            tokio::spawn(async move { drop(sender.send(CoreMessage::Submit(Vec::new()))) });
        }
        core.await.unwrap()
    }

    #[tokio::test]
    async fn only_requests_wait_for_runnable_connections() {
        assert_eq!(gathered(CoreMessage::Submit(Vec::new())).await, 4);
        let (token, emptied) = (1, false);
        assert_eq!(gathered(CoreMessage::Persisted { token, emptied }).await, 1);
    }
}
