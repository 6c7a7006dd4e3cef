//! A semaphore that serves addresses equally by cost, and likewise the connections of one address.
//!
//! This is self-clocked fair queueing. A waiter is due at the virtual time of its arrival plus its
//! weighted cost, and each grant advances that time. New arrivals therefore cannot starve it.

use crate::clients::handle::ConnHandle;
use crate::metrics::cost::Cost;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct FairQueue(Mutex<State>);

/// The virtual time at which a waiter is due, and its arrival number.
type Position = (Cost, u64);

#[derive(Default)]
struct State {
    capacity: Cost,
    used: Cost,
    virtual_time: Cost,
    arrivals: u64,
    waiters: BTreeMap<Position, Waiter>,
    waiters_by_address: BTreeMap<IpAddr, usize>,
}

struct Waiter {
    handle: Arc<ConnHandle>,
    share: Cost,
}

/// A position in the queue, and then a share of the capacity. Dropping it gives up either.
pub(crate) struct Ticket {
    queue: Arc<FairQueue>,
    /// `None` once the grant has been seen.
    position: Option<Position>,
    share: Cost,
}

impl FairQueue {
    /// Requests a `share` of the current `capacity`, for work of `cost`. If the ticket has to wait,
    /// its grant wakes the connection.
    pub(super) fn request(
        self: &Arc<Self>,
        handle: &Arc<ConnHandle>,
        share: Cost,
        cost: Cost,
        capacity: Cost,
    ) -> Ticket {
        let mut state = self.0.lock();
        state.capacity = capacity;
        let position = if state.waiters.is_empty() && state.fits(share) {
            state.used += share;
            None
        } else {
            Some(state.enqueue(handle.clone(), share, cost))
        };
        Ticket {
            queue: self.clone(),
            position,
            share,
        }
    }

    pub(super) fn release(&self, share: Cost) {
        let mut state = self.0.lock();
        if !state.waiters.is_empty() {
            state.pass_idle_time(share);
        }
        state.used -= share;
        state.grant();
    }

    pub(super) fn used(&self) -> Cost {
        self.0.lock().used
    }
}

impl State {
    /// A share that exceeds the capacity runs alone.
    fn fits(&self, share: Cost) -> bool {
        self.used == Cost::ZERO || self.used + share <= self.capacity
    }

    /// Advances the virtual time by the capacity that was unused while `share` was held. Otherwise a
    /// trickle of small shares would block a large one until they had added up to its cost.
    fn pass_idle_time(&mut self, share: Cost) {
        let idle = self.capacity.units().saturating_sub(self.used.units());
        self.virtual_time += (share.times(idle as usize)).divided_by(self.used.units() as usize);
    }

    fn enqueue(&mut self, handle: Arc<ConnHandle>, share: Cost, cost: Cost) -> Position {
        // An address gains nothing from more connections, because each waits that much longer.
        let count = self.waiters_by_address.entry(handle.peer.ip()).or_default();
        *count += 1;
        self.arrivals += 1;
        let position = (self.virtual_time + cost.times(*count), self.arrivals);
        self.waiters.insert(position, Waiter { handle, share });
        self.grant();
        position
    }

    fn remove(&mut self, position: Position) -> Option<Waiter> {
        let waiter = self.waiters.remove(&position)?;
        let address = waiter.handle.peer.ip();
        match self.waiters_by_address.get_mut(&address) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.waiters_by_address.remove(&address)),
        }
        Some(waiter)
    }

    /// Grants strictly in order: small shares that fit would otherwise starve a large one.
    fn grant(&mut self) {
        while let Some((&position, first)) = self.waiters.first_key_value()
            && self.fits(first.share)
            && let Some(waiter) = self.remove(position)
        {
            self.used += waiter.share;
            self.virtual_time = self.virtual_time.max(position.0);
            waiter.handle.wake();
        }
    }
}

impl Ticket {
    #[inline]
    pub(crate) fn is_granted(&mut self) -> bool {
        (self.position).take_if(|at| !self.queue.0.lock().waiters.contains_key(at));
        self.position.is_none()
    }

    /// The share that has not been spent.
    pub(crate) fn share(&self) -> Cost {
        self.share
    }

    /// Passes a part of a granted share to the caller, who must release it.
    pub(crate) fn spend(&mut self, part: Cost) {
        self.share -= part;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.queue.0.lock();
        if self.position.and_then(|at| state.remove(at)).is_none() {
            state.used -= self.share;
        }
        state.grant();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnWaker;

    struct NoopWake;

    impl ConnWaker for NoopWake {
        fn wake(&self) {}
    }

    fn request(queue: &Arc<FairQueue>, (host, units): (u8, usize), capacity: usize) -> Ticket {
        let handle = ConnHandle::new(0, ([127, 0, 0, host], 1).into(), 0, Box::new(NoopWake));
        let cost = Cost::of_bytes(units);
        queue.request(&Arc::new(handle), cost, cost, Cost::of_bytes(capacity))
    }

    /// The percentage of the cost that the first connection gets if all of them always wait.
    fn percent_of_first(connections: &[(u8, usize)]) -> usize {
        let queue = Arc::default();
        let mut tickets: Vec<_> = connections
            .iter()
            .map(|it| request(&queue, *it, 1))
            .collect();
        let mut served = vec![0; tickets.len()];
        for _ in 0..5_000 {
            let next = tickets.iter_mut().position(Ticket::is_granted).unwrap();
            served[next] += connections[next].1;
            tickets[next] = request(&queue, connections[next], 1);
        }
        served[0] * 100 / served.iter().sum::<usize>()
    }

    #[test]
    fn addresses_and_their_connections_get_equal_cost() {
        let crowd = [&[(1, 100)], &[(2, 100); 20][..]].concat();
        for connections in [&crowd[..], &[(1, 10), (2, 500)], &[(1, 500), (1, 10)]] {
            let percent = percent_of_first(connections);
            assert!(
                (48..=52).contains(&percent),
                "{percent}% in {connections:?}"
            );
        }
    }

    #[test]
    fn small_shares_do_not_starve_one_that_exceeds_the_capacity() {
        let queue = Arc::default();
        let mut small = request(&queue, (1, 1), 100);
        let mut large = request(&queue, (2, 200), 100);
        // Two small shares overlap, so five of them leave twice the capacity unused.
        for _ in 0..5 {
            assert!(small.is_granted() && !large.is_granted());
            small.spend(small.share());
            small = request(&queue, (1, 1), 100);
            queue.release(Cost::of_bytes(1));
        }
        assert!(large.is_granted() && !small.is_granted());
    }

    #[test]
    fn a_dropped_ticket_leaves_nothing_behind() {
        let queue = Arc::default();
        let [held, waiting, unseen] = [60; 3].map(|units| request(&queue, (1, units), 100));
        drop((waiting, held));
        assert_eq!(queue.used(), Cost::of_bytes(60));
        drop(unseen);
        assert_eq!(queue.used(), Cost::ZERO);
        assert!(queue.0.lock().waiters_by_address.is_empty());
    }
}
