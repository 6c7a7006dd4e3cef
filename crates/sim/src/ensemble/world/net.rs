//! The simulated network. Connections are byte streams that can be fragmented, delayed, reset or
//! left half open, and their bytes may arrive after the sender has died.

use crate::ensemble::world::LinkId;
use std::collections::{BTreeMap, VecDeque};

use zooid_zab::{ConnId, Input, Port, Role};

use super::tls::TlsEndpoint;
use super::{Event, Simulation};
use crate::dice::{SimRng, hash};
use crate::ensemble::check::packets::QuorumConnState;

/// An item in transit on a connection.
#[derive(Debug)]
enum Segment {
    Bytes(Vec<u8>),
    /// The other side has closed, or is gone.
    End,
}

/// One direction of a connection.
#[derive(Debug, Default)]
struct Pipe {
    segments: VecDeque<(u64, Segment)>,
    last_us: u64,
    sent: u64,
    /// Whether an [`Event::Link`] is scheduled for the first segment.
    awaited: bool,
    /// Whether an [`Event::Retransmit`] is scheduled.
    retransmits: bool,
}

/// A connection: side 0 dialed, side 1 accepted.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) servers: [usize; 2],
    /// Each side's ID for the connection, or `None` once that side is gone.
    pub(super) ends: [Option<ConnId>; 2],
    pub(super) port: Port,
    key: u64,
    pipes: [Pipe; 2],
    accepted: bool,
    lost_syns: u32,
    /// The TLS state of both sides, once a TLS connection is accepted.
    pub(super) tls_endpoints: Option<[TlsEndpoint; 2]>,
    /// The protocol checker for a quorum connection.
    pub(super) checker: QuorumConnState,
}

impl Link {
    /// Whether the member on this side knows of the connection. With TLS, that is only after the
    /// handshake.
    fn is_known(&self, side: usize) -> bool {
        (self.tls_endpoints.as_ref()).is_none_or(|tls_endpoints| tls_endpoints[side].is_established)
    }
}

/// All connections, and the network faults between servers.
#[derive(Debug)]
pub(super) struct Net {
    links: BTreeMap<LinkId, Link>,
    next: LinkId,
    /// How often each server has dialed each other one.
    dialed: BTreeMap<(usize, usize), u64>,
    /// `blocked[from][to]`: the number of active faults that block this direction.
    blocked: Vec<Vec<u32>>,
    /// When each of those directions was last blocked, µs.
    blocked_us: Vec<Vec<u64>>,
    /// When each direction last delivered bytes to a process, µs.
    delivered_us: Vec<Vec<u64>>,
    /// `slow[from][to]`: the number of active faults that delay this direction.
    slow: Vec<Vec<u32>>,
}

const NETWORK: u64 = 0x3A4;

/// The time until the first retransmission of a SYN, which doubles each time, µs.
const SYN_TIMEOUT_US: u64 = 1_000_000;

/// The interval at which unacknowledged bytes are sent again, once the kernel has backed off, µs.
const RETRANSMISSION_INTERVAL_US: u64 = 30_000_000;

impl Net {
    pub(super) fn new(servers: usize) -> Net {
        Net {
            links: BTreeMap::new(),
            next: 1,
            dialed: BTreeMap::new(),
            blocked: vec![vec![0; servers]; servers],
            blocked_us: vec![vec![0; servers]; servers],
            delivered_us: vec![vec![0; servers]; servers],
            slow: vec![vec![0; servers]; servers],
        }
    }

    fn open(&self, from: usize, to: usize) -> bool {
        self.blocked[from][to] == 0
    }

    /// Since when a direction has been blocked, µs.
    pub(super) fn blocked_since(&self, from: usize, to: usize) -> Option<u64> {
        (!self.open(from, to)).then(|| self.blocked_us[from][to])
    }

    /// When a process on `to` last read bytes from `from`, µs.
    pub(super) fn delivered_us(&self, from: usize, to: usize) -> u64 {
        self.delivered_us[from][to]
    }

    pub(super) fn link(&mut self, link: LinkId) -> Option<&mut Link> {
        self.links.get_mut(&link)
    }

    /// The server on the other side.
    pub(super) fn other(&self, link: LinkId, side: usize) -> Option<usize> {
        Some(self.links.get(&link)?.servers[1 - side])
    }

    /// The leader or observer master that a learner is connected to.
    pub(super) fn master_of(&self, s: usize) -> Option<usize> {
        let is_upstream = |link: &&Link| {
            link.port != Port::Election && link.servers[0] == s && link.ends[0].is_some()
        };
        Some(self.links.values().rfind(is_upstream)?.servers[1])
    }

    /// Drops what is in transit between the senders and recipients that `is_lost` selects.
    pub(super) fn drop_in_flight(&mut self, is_lost: impl Fn(usize, usize) -> bool) {
        for Link { servers, pipes, .. } in self.links.values_mut() {
            for side in (0..2).filter(|side| is_lost(servers[1 - side], servers[*side])) {
                pipes[side].segments.clear();
            }
        }
    }

    /// The connections between two servers, or all connections of `one` if `other` is `None`.
    pub(super) fn between(&self, one: usize, other: Option<usize>) -> Vec<LinkId> {
        let between = |link: &Link| {
            link.servers.contains(&one) && other.is_none_or(|other| link.servers.contains(&other))
        };
        let links = self.links.iter().filter(|(_, link)| between(link));
        links.map(|(id, _)| *id).collect()
    }
}

impl Simulation {
    /// Opens a connection.
    pub(super) fn dial(
        &mut self,
        from: usize,
        conn: ConnId,
        port: Port,
        addresses: &[String],
        timeout_us: u64,
    ) {
        let host = addresses
            .first()
            .and_then(|address| address.split(':').next());
        let number = host.and_then(|host| host.strip_prefix('s')?.parse::<usize>().ok());
        let Some(to) = number.filter(|n| (1..=self.servers.len()).contains(n)) else {
            self.fail(format!(
                "server {} connects to the unexpected addresses {addresses:?}",
                from + 1
            ));
            return;
        };
        let to = to - 1;
        let count = self.net.dialed.entry((from, to)).or_default();
        *count += 1;
        let key = hash(
            hash(self.plan.seed, NETWORK, *count),
            from as u64,
            to as u64,
        );
        let id = self.net.next;
        self.net.next += 1;
        let link = Link {
            servers: [from, to],
            ends: [Some(conn), None],
            port,
            key,
            pipes: Default::default(),
            accepted: false,
            lost_syns: 0,
            tls_endpoints: None,
            checker: QuorumConnState::default(),
        };
        self.net.links.insert(id, link);
        self.conns(from).insert(conn, (id, 0));
        let delay = self.delay_us(from, to, hash(key, 7, 7));
        self.after(delay, Event::DialArrives(id));
        self.after(timeout_us.max(1), Event::DialEnds(id));
    }

    /// Handles a connection attempt that reaches its destination.
    pub(super) fn dial_arrives(&mut self, id: LinkId) {
        let Some(link) = self.net.links.get(&id) else {
            return;
        };
        let ([from, to], key) = (link.servers, link.key);
        let open = self.net.open(from, to) && self.net.open(to, from);
        if !open || !self.servers[to].powered {
            // The kernel retransmits the SYN until the attempt times out.
            let link = self.net.links.get_mut(&id).expect("the link exists");
            link.lost_syns += 1;
            let wait_us = SYN_TIMEOUT_US << (link.lost_syns - 1);
            self.after(wait_us, Event::DialArrives(id));
            self.count_coverage("a dial without an answer");
            return;
        }
        // Java binds its quorum port only to lead. Its learners retry a refused connection, but no closed one.
        let is_bound = link.port != Port::Quorum
            || !self.plan.kind(to).is_java()
            || matches!(self.servers[to].role(), Some(Role::Leading { .. }));
        if link.port == Port::ObserverMaster {
            self.count_coverage("an observer goes to a follower");
        }
        let delay = self.delay_us(to, from, hash(key, 8, 8));
        let Some(process) = self.servers[to].process.as_mut().filter(|_| is_bound) else {
            self.count_coverage("a refused dial");
            self.after(delay, Event::DialEnds(id));
            return;
        };
        process.accepted += 1;
        let conn = ConnId::accepted(process.accepted);
        process.conns.insert(conn, (id, 1));
        let tls_endpoints = self.tls_endpoints(to);
        let link = self.net.links.get_mut(&id).expect("the link exists");
        link.tls_endpoints = tls_endpoints;
        link.ends[1] = Some(conn);
        link.accepted = true;
        self.after(delay, Event::Dialed(id));
        // The kernel has accepted the connection. A paused process learns of it later.
        self.after(0, Event::Accepted(id));
    }

    /// The accepting side learns of a connection.
    pub(super) fn accepted(&mut self, id: LinkId) {
        let Some(link) = self.net.links.get(&id) else {
            return;
        };
        let port = link.port;
        if let Some(conn) = link.ends[1].filter(|_| link.is_known(1)) {
            self.input(link.servers[1], Input::Accepted { conn, port });
        }
    }

    /// The dialing side learns that it is connected.
    pub(super) fn dialed(&mut self, id: LinkId) {
        let Some(link) = self.net.links.get_mut(&id) else {
            return;
        };
        let Some(conn) = link.ends[0] else {
            return;
        };
        let from = link.servers[0];
        match link
            .tls_endpoints
            .as_mut()
            .map(|tls_endpoints| tls_endpoints[0].cipher(&[]))
        {
            None => self.input(from, Input::Dialed { conn }),
            Some(Ok(hello)) => self.transmit(id, 0, hello),
            Some(Err(error)) => self.fail(format!("server {}: {error}", from + 1)),
        }
    }

    /// Fails a connection attempt that was refused or has timed out.
    pub(super) fn dial_ends(&mut self, id: LinkId) {
        let Some(link) = self.net.links.get_mut(&id) else {
            return;
        };
        if link.accepted && link.is_known(0) {
            return;
        }
        let (from, conn) = (link.servers[0], link.ends[0]);
        self.close(id, 0);
        if let Some(conn) = conn {
            self.conns(from).remove(&conn);
            self.input(from, Input::Closed { conn });
        }
    }

    /// Sends a member's output, encrypting it if TLS is enabled.
    pub(super) fn send(&mut self, id: LinkId, side: usize, bytes: Vec<u8>) {
        if let Some(recording) = self.script.as_mut().and_then(|it| it.recording.as_mut()) {
            recording.extend_from_slice(&bytes);
        }
        if self.plan.tls.is_none() {
            return self.transmit(id, side, bytes);
        }
        let tls_endpoints = self
            .net
            .link(id)
            .and_then(|link| link.tls_endpoints.as_mut());
        match tls_endpoints.map(|tls_endpoints| tls_endpoints[side].cipher(&bytes)) {
            None => self.transmit(id, side, bytes),
            Some(Ok(bytes)) => self.transmit(id, side, bytes),
            Some(Err(error)) => self.fail(error),
        }
    }

    /// Transmits bytes, with random fragmentation and delay.
    pub(super) fn transmit(&mut self, id: LinkId, side: usize, bytes: Vec<u8>) {
        let (cuts, stalls) = (self.plan.cuts, self.plan.stalls);
        let Some(link) = self.net.links.get_mut(&id) else {
            return;
        };
        let (from, to) = (link.servers[side], link.servers[1 - side]);
        let pipe = &mut link.pipes[1 - side];
        pipe.sent += 1;
        let key = hash(link.key, 1 - side as u64, pipe.sent);
        let dice = &mut SimRng::new(key, 1);
        let mut rest = bytes;
        let mut pieces = Vec::new();
        if dice.once_in(cuts) {
            for _ in 0..1 + dice.below(3) {
                if rest.len() > 1 {
                    let at = 1 + dice.below(rest.len() as u64 - 1) as usize;
                    let tail = rest.split_off(at);
                    pieces.push(std::mem::replace(&mut rest, tail));
                }
            }
        }
        for piece in pieces.into_iter().chain([rest]) {
            let mut delay = self.delay_us(from, to, dice.any());
            if dice.once_in(stalls) && !self.calm && !self.is_undisturbed() {
                delay += dice.below(self.plan.tick_ms * 1500);
            }
            self.put(id, 1 - side, delay, Segment::Bytes(piece));
        }
    }

    /// One side closes; what it sent still arrives.
    pub(super) fn close(&mut self, id: LinkId, side: usize) {
        let Some(link) = self.net.links.get_mut(&id) else {
            return;
        };
        link.ends[side] = None;
        if !link.accepted && side == 0 {
            self.net.links.remove(&id);
            return;
        }
        if link.ends[1 - side].is_none() {
            self.net.links.remove(&id);
            return;
        }
        let (from, to, key) = (link.servers[side], link.servers[1 - side], link.key);
        let delay = self.delay_us(from, to, hash(key, 9, side as u64));
        self.put(id, 1 - side, delay, Segment::End);
    }

    /// One side disappears without closing. Anything sent to it is lost.
    pub(super) fn drop_silently(&mut self, id: LinkId, side: usize) {
        if let Some(link) = self.net.links.get_mut(&id) {
            link.ends[side] = None;
            if link.ends[1 - side].is_none() {
                self.net.links.remove(&id);
            }
        }
    }

    /// Resets a connection on both sides. If `lost`, the bytes in flight are dropped.
    pub(super) fn break_link(&mut self, id: LinkId, lost: bool) {
        let Some(link) = self.net.links.get_mut(&id) else {
            return;
        };
        if !link.accepted {
            return;
        }
        if lost {
            for pipe in &mut link.pipes {
                pipe.segments.clear();
            }
        }
        for side in 0..2 {
            self.put(id, side, 1, Segment::End);
        }
    }

    fn put(&mut self, id: LinkId, to: usize, delay_us: u64, piece: Segment) {
        let now = self.now_us;
        let link = self.net.links.get_mut(&id).expect("a link that is there");
        let pipe = &mut link.pipes[to];
        // Delivery is FIFO: a segment never overtakes an earlier one, whatever its own delay.
        let at = (now + delay_us).max(pipe.last_us);
        pipe.last_us = at;
        pipe.segments.push_back((at, piece));
        if !pipe.awaited {
            pipe.awaited = true;
            self.at(at, Event::Link(id, to));
        }
    }

    /// Sends again to a side that is gone. It reads nothing, so the content does not matter.
    pub(super) fn retransmit(&mut self, id: LinkId, side: usize) {
        if let Some(link) = self.net.links.get_mut(&id) {
            link.pipes[side].retransmits = false;
            self.put(id, side, 0, Segment::Bytes(Vec::new()));
        }
    }

    /// Delivers the segments that are due on one side.
    pub(super) fn link_due(&mut self, id: LinkId, side: usize) {
        let now = self.now_us;
        let Some(link) = self.net.links.get_mut(&id) else {
            return;
        };
        let (from, to) = (link.servers[1 - side], link.servers[side]);
        let learns = side == 0 && link.port != Port::Election;
        link.pipes[side].awaited = false;
        if self.net.blocked[from][to] > 0 {
            return;
        }
        let Some(conn) = link.ends[side] else {
            // The process is gone. A running host resets the connection; a powered-off one stays
            // silent, and resets it at the first retransmission after its return.
            let other = link.ends[1 - side];
            let had_bytes = !link.pipes[side].segments.is_empty();
            link.pipes[side].segments.clear();
            if other.is_none() {
                self.net.links.remove(&id);
            } else if had_bytes && self.servers[to].powered {
                let delay = self.delay_us(to, from, hash(now, id, side as u64));
                self.count_coverage("bytes for a server that died");
                self.put(id, 1 - side, delay, Segment::End);
            } else if had_bytes && !std::mem::replace(&mut link.pipes[side].retransmits, true) {
                self.after(RETRANSMISSION_INTERVAL_US, Event::Retransmit(id, side));
            }
            return;
        };
        let pipe = &mut link.pipes[side];
        let mut bytes = Vec::new();
        let mut ended = false;
        // A script can interrupt the ensemble between any two segments.
        while pipe.segments.front().is_some_and(|(at, _)| *at <= now)
            && (bytes.is_empty() || self.script.is_none())
        {
            match pipe.segments.pop_front() {
                Some((_, Segment::Bytes(more))) if bytes.is_empty() => bytes = more,
                Some((_, Segment::Bytes(more))) => bytes.extend(more),
                _ => {
                    ended = true;
                    pipe.segments.clear();
                }
            }
        }
        if let Some((at, _)) = pipe.segments.front() {
            pipe.awaited = true;
            let at = *at;
            self.at(at, Event::Link(id, side));
        }
        if !bytes.is_empty() {
            self.net.delivered_us[from][to] = now;
            // The learner is the dialing side, so these bytes come from its leader.
            if learns {
                let learner = self.servers[to].process.as_mut();
                learner
                    .expect("a connected server is running")
                    .leader_contact_us = now;
            }
            let bytes = &self.decipher(id, side, bytes)[..];
            let still = (self.net.link(id)).is_some_and(|link| link.ends[side] == Some(conn));
            if still && !bytes.is_empty() {
                self.input(to, Input::Received { conn, bytes });
            }
        }
        if ended && let Some(link) = self.net.links.get_mut(&id) {
            let still = link.ends[side] == Some(conn);
            let is_known = side == 0 || link.is_known(side);
            link.ends[side] = None;
            if link.ends[1 - side].is_none() {
                self.net.links.remove(&id);
            } else {
                // Half-close is not modelled: a close by one side closes both.
                let delay = self.delay_us(to, from, hash(now, id, 3));
                self.put(id, 1 - side, delay, Segment::End);
            }
            if still && let Some(process) = self.servers[to].process.as_mut() {
                process.conns.remove(&conn);
                if is_known {
                    self.input(to, Input::Closed { conn });
                }
            }
        }
    }

    /// Blocks or unblocks the traffic from one server to another.
    pub(super) fn block(&mut self, from: usize, to: usize, stop: bool) {
        if self.net.open(from, to) {
            self.net.blocked_us[from][to] = self.now_us;
        }
        let count = &mut self.net.blocked[from][to];
        *count = if stop {
            *count + 1
        } else {
            count.saturating_sub(1)
        };
        if *count > 0 {
            return;
        }
        let now = self.now_us;
        let mut due = Vec::new();
        for (&id, link) in &mut self.net.links {
            for side in 0..2 {
                let this_way = link.servers[1 - side] == from && link.servers[side] == to;
                let pipe = &mut link.pipes[side];
                if let Some((at, _)) = pipe.segments.front()
                    && this_way
                    && !pipe.awaited
                {
                    pipe.awaited = true;
                    // Lost packets are retransmitted after a delay.
                    due.push(((now + hash(link.key, 5, now) % 200_000).max(*at), id, side));
                }
            }
        }
        for (at, id, side) in due {
            self.at(at, Event::Link(id, side));
        }
    }

    /// Starts or stops delaying the traffic between two servers.
    pub(super) fn slow(&mut self, one: usize, other: usize, slow: bool) {
        for (from, to) in [(one, other), (other, one)] {
            let count = &mut self.net.slow[from][to];
            *count = if slow {
                *count + 1
            } else {
                count.saturating_sub(1)
            };
        }
    }

    /// The learners whose link to a leader or master is blocked, stalled or half open.
    pub(super) fn delayed_learners(&self) -> Vec<usize> {
        let prompt = self.now_us..=self.now_us + self.plan.latency_us.1;
        let is_delayed = |link: &Link, side: usize| {
            let mut segments = link.pipes[side].segments.iter();
            link.ends[side].is_some()
                && (link.ends[1 - side].is_none()
                    || !self.net.open(link.servers[1 - side], link.servers[side])
                    || segments.any(|(at, _)| !prompt.contains(at)))
        };
        let links = self
            .net
            .links
            .values()
            .filter(|link| link.port != Port::Election && link.accepted);
        links
            .filter(|link| is_delayed(link, 0) || is_delayed(link, 1))
            .map(|link| link.servers[0])
            .collect()
    }

    fn delay_us(&self, from: usize, to: usize, choice: u64) -> u64 {
        let (shortest, longest) = self.plan.latency_us;
        let delay = shortest + choice % (longest - shortest + 1);
        match self.net.slow[from][to] {
            0 => delay,
            _ => delay + (choice >> 20) % (self.plan.tick_ms * 2_000),
        }
    }

    fn conns(&mut self, server: usize) -> &mut BTreeMap<ConnId, (LinkId, usize)> {
        let process = self.servers[server].process.as_mut();
        &mut process
            .expect("only a running server has connections")
            .conns
    }
}
