//! Lets a task outside the engine wait until the member has applied everything that its ensemble has committed.

use tokio::sync::{mpsc, oneshot};
use zooid_node::member::Member;

/// Receives a value when the barrier completes, and is dropped if it cannot.
pub(crate) type BarrierRequest = oneshot::Sender<()>;

/// The engine's side of the barriers. A new request replaces the one in flight.
pub(super) struct Barrier {
    requests: mpsc::Receiver<BarrierRequest>,
    received: Option<BarrierRequest>,
    in_flight: Option<BarrierRequest>,
    id: u64,
}

impl Barrier {
    pub(super) fn new(requests: mpsc::Receiver<BarrierRequest>) -> Barrier {
        Barrier {
            requests,
            received: None,
            in_flight: None,
            id: 0,
        }
    }

    /// Waits for a request. This is cancel safe.
    pub(super) async fn receive(&mut self) -> Option<()> {
        self.received = Some(self.requests.recv().await?);
        Some(())
    }

    pub(super) fn start(&mut self, member: &mut Member) {
        if let Some(request) = self
            .received
            .take()
            .or_else(|| self.requests.try_recv().ok())
        {
            (self.in_flight, self.id) = (Some(request), self.id + 1);
            member.request_barrier(self.id);
        }
    }

    /// Answers the request if it is complete. The member's output must have been polled.
    pub(super) fn answer(&mut self, member: &Member) {
        if let Some(request) = self
            .in_flight
            .take_if(|_| member.has_passed_barrier(self.id))
        {
            let _ = request.send(());
        }
    }

    pub(super) fn cancel(&mut self) {
        self.in_flight = None;
    }
}
