//! Keeps the released methods with which a program drives a connection without
//! [`ConnFlow`](zooid_node::conn::ConnFlow). The server does not use them.

use super::fields::Keepalive;
use crate::net::filtered_socket::MAX_UNREAD_BYTES;
use crate::net::memory_budget::{
    ConnectionBudget, LARGE_REQUEST_BYTES, MemoryPermit, POLL_INTERVAL,
};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout_at};
use zooid_node::ConnHandle;

impl<'r> ConnectionBudget<'r> {
    /// Whether the connection is queued, which suspends its requests.
    pub fn is_waiting(&self) -> bool {
        self.waits.is_some()
    }

    /// Returns whether only small replies are allowed now, and the turn for a large reply if one is
    /// held. Dropping the guard ends the turn.
    pub fn begin(&mut self) -> (bool, Option<MutexGuard<'r, ()>>) {
        let turn = self.reply.take();
        (turn.is_none() && self.budget.is_full(), turn)
    }

    /// Whether more of the request in `input` may be read. If not, queues the connection for a
    /// permit.
    pub fn may_receive(&mut self, input: &[u8]) -> bool {
        if input.len() < LARGE_REQUEST_BYTES || self.partial_request.is_some() {
            return true;
        }
        let length = input
            .first_chunk()
            .map_or(0, |length| u32::from_be_bytes(*length));
        self.wait(self.budget.for_request(length as usize));
        false
    }

    /// Queues the connection to produce a large reply.
    pub fn wait_for_reply(&mut self) {
        self.wait(self.budget.for_reply());
    }

    fn wait(&mut self, turn: impl Future<Output = MemoryPermit<'r>> + Send + 'r) {
        self.waits = Some(Box::pin(turn));
        self.keepalive = Keepalive::new();
    }

    /// Whether the client has sent anything since the last call, given `unread` bytes in the
    /// socket. Once the count saturates, new input cannot be detected and the client is assumed to
    /// be alive.
    pub fn has_new_input(&mut self, unread: usize) -> bool {
        let before = std::mem::replace(&mut self.keepalive.unread, unread);
        unread > before || unread == MAX_UNREAD_BYTES
    }

    /// Waits for the connection's turn and returns `false`, or returns `true` when a keepalive is
    /// due.
    pub async fn wait_for_permit(&mut self, input: &[u8], link: &ConnHandle) -> bool {
        // A client disconnects after receiving nothing for two thirds of its session timeout.
        let timeout_ms = link.counters.timeout_ms.load(Ordering::Relaxed);
        let every =
            Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0) / 4).max(POLL_INTERVAL);
        let granted = timeout_at(self.keepalive.since + every, self.granted(input.len())).await;
        if granted.is_err() {
            self.keepalive.since = Instant::now();
        }
        granted.is_err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_node::ConnWaker;

    struct NoopWake;

    impl ConnWaker for NoopWake {
        fn wake(&self) {}
    }

    #[tokio::test]
    async fn a_released_driver_gets_keepalives_and_then_its_turn() {
        let server = crate::state::testing::server(&[]);
        let link = ConnHandle::new(1, ([127, 0, 0, 1], 1).into(), 0, Box::new(NoopWake));
        let others = server.room.hold(server.room.sums()[0].1 as usize + 1);
        let mut budget = ConnectionBudget::new(&server.room);
        assert!(matches!(budget.begin(), (true, None)));
        budget.wait_for_reply();
        assert!(budget.wait_for_permit(&[], &link).await && budget.is_waiting());
        assert_eq!(
            [0, 12, 12].map(|unread| budget.has_new_input(unread)),
            [false, true, false]
        );
        link.counters.timeout_ms.store(60_000, Ordering::Relaxed);
        drop(others);
        assert!(!budget.wait_for_permit(&[], &link).await);
        assert!(matches!(budget.begin(), (false, Some(_))));

        let large = vec![0; LARGE_REQUEST_BYTES];
        assert!(!budget.may_receive(&large));
        assert!(!budget.wait_for_permit(&large, &link).await);
        assert!(budget.may_receive(&large));
    }
}
