//! Injects failures that interrupt the ensemble at a chosen packet, or that no member is told of.

use super::{ClientId, Event, MemberIndex, World};

impl World {
    /// Delivers only `packets` more packets, until the next failure.
    pub(crate) fn stop_after(&mut self, packets: usize) {
        self.deliveries_left = Some(packets);
    }

    /// Whether [`World::stop_after`] has kept back a packet.
    pub(crate) fn has_packets_in_flight(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn next_delivery(&mut self) -> Option<(MemberIndex, Event)> {
        if let Some(left) = &mut self.deliveries_left
            && !self.queue.is_empty()
        {
            *left = left.checked_sub(1)?;
        }
        let next = self.queue.iter().position(|(to, event)| {
            let from = match event {
                Event::Bytes(conn, _) => self.ends.get(&(*to, *conn)),
                _ => None,
            };
            let is_delayed = from.is_some_and(|from| self.delayed.contains(&(from.0, *to)));
            !is_delayed && self.frozen != Some(*to)
        });
        self.queue.remove(next?)
    }

    /// Keeps back the bytes from one member to another, until [`World::resume`].
    pub(crate) fn delay(&mut self, from: MemberIndex, to: MemberIndex) {
        self.delayed.insert((from, to));
    }

    /// Pauses a member's process, until [`World::resume`].
    pub(crate) fn freeze(&mut self, at: MemberIndex) {
        self.frozen = Some(at);
        self.deliveries_left = None;
    }

    pub(crate) fn resume(&mut self) {
        self.delayed.clear();
        self.frozen = None;
        self.settle();
    }

    /// Partitions a member. The packets in flight to it are lost, and those from it too unless
    /// `are_sent_packets_delivered`.
    pub(crate) fn fail(&mut self, at: MemberIndex, are_sent_packets_delivered: bool) {
        let ends = &self.ends;
        self.queue.retain(|(to, event)| match event {
            Event::Bytes(conn, _) => {
                let is_sender = ends.get(&(*to, *conn)).is_some_and(|from| from.0 == at);
                *to != at && (are_sent_packets_delivered || !is_sender)
            }
            _ => true,
        });
        self.deliveries_left = None;
        self.isolate(at);
    }

    /// Drops all packets from and to a member, while its connections stay open.
    pub(crate) fn silence(&mut self, at: MemberIndex) {
        self.silent.insert(at);
        self.cut.insert(at);
    }

    /// Ends [`World::silence`]. The member's connections have lost packets, so they are reset.
    pub(crate) fn reconnect(&mut self, at: MemberIndex) {
        self.isolate(at);
        self.silent.remove(&at);
        self.heal();
    }

    /// Closes a client's socket, without closing its session.
    pub(crate) fn close_socket(&mut self, client: ClientId) {
        self.clients[client].ended = Some(super::CloseReason::Now);
        self.drive(client);
    }

    /// Advances time without running any member, as when their host is paused.
    pub(crate) fn pause_all(&mut self, ms: i64) {
        self.now.mono_ms += ms;
        self.now.wall_ms += ms;
    }

    /// Advances time until a member other than `old` leads.
    pub(crate) fn until_replaced(&mut self, old: MemberIndex) {
        for _ in 0..60_000 {
            let mut others = (0..3).filter(|at| *at != old).map(|at| self.shared(at));
            let is_replaced = others.clone().any(|shared| !shared.is_learning());
            if is_replaced && others.all(|shared| shared.is_running()) {
                return;
            }
            self.pass(1);
        }
        panic!("no member has replaced member {old} within a minute");
    }
}
