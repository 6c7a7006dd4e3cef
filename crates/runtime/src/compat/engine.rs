//! Adapts the released inbox and [`Engine`] to those of the event loop.

use super::fields::CoreInput;
use crate::core::{StandaloneEngine, StateMachine, drive};
use crate::ensemble::EnsembleEngine;
use crate::platform::clock::Clock;
use crate::state::error::StartError;
use crate::storage::disk::{DiskThread, DiskThreadContext};
use crate::tasks::inbox::{CoreMessage, CoreSender, RestoreRequest};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use zooid_node::internal::{Submission, released_disk_job};
use zooid_node::transfer::IncomingSnapshot;
use zooid_node::{ClockReading, CoreRequest};
use zooid_zab::{DiskOp, DiskOpId};

/// The state machine that the event loop drives.
pub trait Engine: Send {
    /// Handles a submission from a connection.
    fn submit(&mut self, submit: CoreRequest, now: ClockReading);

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
    fn has_writes_in_flight(&self) -> bool {
        true
    }

    /// Returns the deadline for the next turn, in monotonic milliseconds.
    fn next_turn_ms(&self, now: ClockReading) -> i64;

    /// Waits for events that do not arrive through the inbox. Must be cancel safe.
    fn hear(&mut self) -> impl Future<Output = ()> + Send;

    /// Consumes the engine and returns its log thread, which the caller must drain.
    fn into_disk(self) -> DiskThread;
}

/// Implements the methods that both traits have by calling those of `$other`.
macro_rules! delegate_to {
    ($other:path) => {
        fn persisted(&mut self, token: DiskOpId, emptied: bool, now: ClockReading) {
            <Self as $other>::persisted(self, token, emptied, now)
        }
        fn restore(&mut self, restored: RestoreRequest) {
            <Self as $other>::restore(self, restored)
        }
        fn stop(&mut self, now: ClockReading) {
            <Self as $other>::stop(self, now)
        }
        fn turn(&mut self, now: ClockReading) -> Result<bool, StartError> {
            <Self as $other>::turn(self, now)
        }
        fn has_writes_in_flight(&self) -> bool {
            <Self as $other>::has_writes_in_flight(self)
        }
        fn next_turn_ms(&self, now: ClockReading) -> i64 {
            <Self as $other>::next_turn_ms(self, now)
        }
        fn hear(&mut self) -> impl Future<Output = ()> + Send {
            <Self as $other>::hear(self)
        }
        fn into_disk(self) -> DiskThread {
            <Self as $other>::into_disk(self)
        }
    };
}

impl<E: Engine> StateMachine<CoreRequest> for E {
    fn submit(&mut self, submit: CoreRequest, now: ClockReading) {
        Engine::submit(self, submit, now);
    }

    delegate_to!(Engine);
}

impl Engine for StandaloneEngine {
    fn submit(&mut self, submit: CoreRequest, now: ClockReading) {
        self.core.set_wall_clock(now);
        self.core.submit(submit, now);
    }

    delegate_to!(StateMachine<Submission>);
}

impl Engine for EnsembleEngine {
    fn submit(&mut self, submit: CoreRequest, now: ClockReading) {
        self.member.submit(submit, now);
    }

    delegate_to!(StateMachine<Submission>);
}

/// Runs an engine until it is stopped or fails.
pub async fn run(
    engine: impl Engine,
    inputs: UnboundedReceiver<CoreInput>,
    clock: Clock,
) -> Result<(), StartError> {
    let (inbox, messages) = unbounded_channel();
    let forwarding = forward(inputs, &inbox, |request| request);
    tokio::join!(forwarding, drive(engine, messages, clock)).1
}

/// Passes released inputs to `inbox` in order, until either side closes.
pub(super) async fn forward<R>(
    mut inputs: UnboundedReceiver<CoreInput>,
    inbox: &UnboundedSender<CoreMessage<R>>,
    convert: impl Fn(CoreRequest) -> R,
) {
    while let Some(input) = tokio::select! { it = inputs.recv() => it, () = inbox.closed() => None }
    {
        let _ = inbox.send(match input {
            CoreInput::Submit(all) => CoreMessage::Submit(all.into_iter().map(&convert).collect()),
            CoreInput::Persisted { token, emptied } => CoreMessage::Persisted { token, emptied },
            CoreInput::Restore(request) => CoreMessage::Restore(request),
            CoreInput::DiskFailed(error) => CoreMessage::DiskFailed(error),
            CoreInput::Stop => CoreMessage::Stop,
        });
    }
}

/// The inbox of a core that a program runs itself. The clock dates lease renewals.
pub(super) struct ReleasedInbox(pub UnboundedSender<CoreInput>, pub Clock);

impl CoreSender for ReleasedInbox {
    fn post(&self, message: CoreMessage) -> bool {
        let convert = |request: Submission| request.into_released(self.1.now());
        let input = match message {
            CoreMessage::Submit(all) => CoreInput::Submit(all.into_iter().map(convert).collect()),
            CoreMessage::Persisted { token, emptied } => CoreInput::Persisted { token, emptied },
            CoreMessage::Restore(request) => CoreInput::Restore(request),
            CoreMessage::DiskFailed(error) => CoreInput::DiskFailed(error),
            CoreMessage::Stop => CoreInput::Stop,
        };
        self.0.send(input).is_ok()
    }

    fn has_exited(&self) -> bool {
        self.0.is_closed()
    }
}

impl DiskThread {
    /// Starts the thread.
    pub fn start(
        parts: DiskThreadContext,
        core: UnboundedSender<CoreInput>,
    ) -> std::io::Result<DiskThread> {
        let core = Box::new(ReleasedInbox(core, Clock::start()));
        DiskThread::start_for(parts, core, None, None)
    }

    /// Submits an operation. Installing a snapshot takes the received state from `incoming`.
    pub fn submit(
        &self,
        token: DiskOpId,
        op: DiskOp,
        incoming: &mut Option<IncomingSnapshot<'static>>,
    ) {
        let job = released_disk_job(&self.shared, token, op);
        match job.op {
            DiskOp::Append(_) => self.append_proposals(vec![job]),
            DiskOp::InstallSnapshot { .. } => self.submit_job(job, incoming.take()),
            _ => self.submit_job(job, None),
        }
    }
}
