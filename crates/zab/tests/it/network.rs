//! Runs a [`World`] over a network with latency, TCP retransmissions and silent cuts, with
//! processes that pause and disks that take time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use zooid_zab::{ConnId, ElectionCause, Input, Peer, PeerSettings, Port, Role, Sid, TransferError};

use crate::world::{Event, Rng, World};

/// Linux adds this to the round-trip time for its first retransmission.
const MIN_RTO_MS: u64 = 200;
const SYN_RTO_MS: u64 = 1000;

/// A disk latency that means that no operation completes.
pub(crate) const STALLED: u64 = u64::MAX / 2;

/// One end of a connection.
type End = (Sid, ConnId);

/// The events in flight toward one end, each with its earliest arrival.
#[derive(Default)]
struct Stream {
    events: VecDeque<(u64, Event)>,
    /// The failed transmissions of the first event.
    retries: u32,
}

pub(crate) struct Network {
    pub(crate) world: World,
    pub(crate) rng: Rng,
    pub(crate) latency_ms: u64,
    pub(crate) loss_per_mille: u64,
    /// How long TCP keeps sending without acknowledgements, after the reverse direction is cut.
    pub(crate) unacknowledged_ms: u64,
    /// Restricts cuts to the connections of one port.
    pub(crate) cut_port: Option<Port>,
    /// The member to whose quorum port all packets are dropped.
    pub(crate) firewalled: Option<Sid>,
    /// The time between the leader's proposals, or 0 for none.
    pub(crate) write_interval_ms: u64,
    pub(crate) write_bytes: usize,
    /// The members that have reported isolation.
    pub(crate) isolated: BTreeSet<Sid>,
    /// The directions that drop all packets, and since when.
    cuts: BTreeMap<(Sid, Sid), u64>,
    paused_until: BTreeMap<Sid, u64>,
    disk_ms: BTreeMap<Sid, u64>,
    /// The start and the size of the batch that each disk is syncing.
    batches: BTreeMap<Sid, (u64, usize)>,
    streams: BTreeMap<End, Stream>,
    /// Both ends of the connections whose attempt timed out.
    timed_out: BTreeSet<End>,
    next_write: u64,
}

impl Network {
    /// A running ensemble with fast failover, on a LAN, under a light write load.
    pub(crate) fn new(voters: i64, observers: i64) -> Network {
        Network::start(World::new(voters, observers), &[], 1)
    }

    pub(crate) fn with(voters: i64, change: impl Fn(&mut PeerSettings)) -> Network {
        Network::start(World::with(voters, 0, change), &[], 1)
    }

    /// Starts all members, and enables fast failover on those that are not in `plain`.
    pub(crate) fn start(mut world: World, plain: &[Sid], latency_ms: u64) -> Network {
        for (sid, server) in &mut world.servers {
            if !plain.contains(sid) {
                server.params.fast_failover = true;
            }
        }
        world.start_all();
        let mut net = Network {
            world,
            rng: Rng(1),
            latency_ms,
            loss_per_mille: 0,
            unacknowledged_ms: 300,
            cut_port: None,
            firewalled: None,
            write_interval_ms: 50,
            write_bytes: 8,
            isolated: BTreeSet::new(),
            cuts: BTreeMap::new(),
            paused_until: BTreeMap::new(),
            disk_ms: BTreeMap::new(),
            batches: BTreeMap::new(),
            streams: BTreeMap::new(),
            timed_out: BTreeSet::new(),
            next_write: 0,
        };
        net.settle(10_000);
        net.pass(1_000);
        net.isolated.clear();
        net
    }

    pub(crate) fn sids(&self) -> Vec<Sid> {
        self.world.servers.keys().copied().collect()
    }

    pub(crate) fn peer(&self, sid: Sid) -> &Peer {
        self.world.servers[&sid].peer.as_ref().expect("it runs")
    }

    pub(crate) fn leader(&self) -> Sid {
        self.world.leader().expect("a leader serves")
    }

    pub(crate) fn cause(&self, sid: Sid) -> ElectionCause {
        self.peer(sid).election_cause()
    }

    /// The highest accepted epoch. Each election that gathers a quorum adds one.
    pub(crate) fn epoch(&self) -> i64 {
        let disks = self.world.servers.values().map(|server| &server.disk);
        disks.map(|disk| disk.accepted).max().expect("a server")
    }

    /// How often `sid` has left a role.
    pub(crate) fn departures(&self, sid: Sid) -> usize {
        let roles = self.world.servers[&sid].roles.iter();
        roles.filter(|role| **role == Role::Looking).count()
    }

    pub(crate) fn all_departures(&self) -> usize {
        self.sids().iter().map(|&sid| self.departures(sid)).sum()
    }

    /// Whether all of `sids` serve in one epoch after `epoch`.
    pub(crate) fn serve_after(&self, sids: &[Sid], epoch: i64) -> bool {
        let world = &self.world;
        let first = world.epoch(sids[0]);
        first > epoch
            && sids
                .iter()
                .all(|&sid| world.serves(sid) && world.epoch(sid) == first)
    }

    pub(crate) fn cut_one_way(&mut self, from: Sid, to: Sid) {
        self.cuts.entry((from, to)).or_insert(self.world.now);
    }

    pub(crate) fn cut(&mut self, a: Sid, b: Sid) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    pub(crate) fn cut_off(&mut self, sid: Sid) {
        for other in self.sids().into_iter().filter(|&other| other != sid) {
            self.cut(sid, other);
        }
    }

    /// Whether packets pass in both directions.
    pub(crate) fn connects(&self, a: Sid, b: Sid) -> bool {
        !self.cuts.contains_key(&(a, b)) && !self.cuts.contains_key(&(b, a))
    }

    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
    }

    /// Stops the process for `ms`. Its kernel keeps accepting connections and data.
    pub(crate) fn pause(&mut self, sid: Sid, ms: u64) {
        self.paused_until.insert(sid, self.world.now + ms);
    }

    /// Runs for `ms`, in which `sids` send only busy heartbeats.
    pub(crate) fn occupy(&mut self, sids: &[Sid], ms: u64) {
        sids.iter().for_each(|&sid| self.pause(sid, ms + 1));
        for _ in 0..ms / 100 {
            self.pass(100);
            for &sid in sids {
                for (conn, frame) in self.peer(sid).busy_heartbeats() {
                    self.world.send(sid, conn, frame);
                }
            }
        }
    }

    pub(crate) fn set_disk_ms(&mut self, sid: Sid, ms: u64) {
        self.disk_ms.insert(sid, ms);
        self.world.servers.get_mut(&sid).unwrap().hold = true;
    }

    pub(crate) fn transfer(
        &mut self,
        at: Sid,
        to: Option<Sid>,
    ) -> Result<Option<Sid>, TransferError> {
        let now = self.world.now;
        let peer = self.world.servers.get_mut(&at).unwrap().peer.as_mut();
        let result = peer.expect("it runs").transfer_leadership(to, now);
        self.world.effects(at);
        result
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        self.run(ms, |_| false);
    }

    /// Runs until `done` holds, and returns how long that took.
    #[track_caller]
    pub(crate) fn until(&mut self, ms: u64, done: impl Fn(&Network) -> bool) -> u64 {
        let start = self.world.now;
        let is_done = self.run(ms, done);
        assert!(
            is_done,
            "not within {ms} ms, cuts {:?}:\n{}",
            self.cuts.keys(),
            self.world.describe()
        );
        self.world.now - start
    }

    #[track_caller]
    pub(crate) fn settle(&mut self, ms: u64) {
        self.until(ms, |net| net.world.is_settled());
        self.world.check_invariants();
    }

    /// Runs for at most `ms`, and returns whether `done` has come to hold.
    pub(crate) fn run(&mut self, ms: u64, done: impl Fn(&Network) -> bool) -> bool {
        let end = self.world.now + ms;
        let mut steps = 0;
        while !done(self) {
            self.collect();
            let next = self.next_step().filter(|&(at, _)| at <= end);
            let Some((at, step)) = next else {
                self.world.now = end;
                return false;
            };
            steps = if at > self.world.now { 0 } else { steps + 1 };
            assert!(
                steps < 10_000,
                "a timer makes no progress:\n{}",
                self.world.describe()
            );
            self.world.now = self.world.now.max(at);
            self.execute(step);
            for (&sid, server) in &self.world.servers {
                if server.peer.as_ref().is_some_and(Peer::is_isolated) {
                    self.isolated.insert(sid);
                }
            }
        }
        true
    }

    /// Takes over the events and the disk operations that the peers have produced.
    fn collect(&mut self) {
        let now = self.world.now;
        while let Some((to, event)) = self.world.queue.pop_front() {
            let end = (to, event.conn());
            let trips = match event {
                Event::Dialed(_) => 2,
                Event::Accepted(..) => 3,
                Event::Bytes(..) | Event::Closed(_) => 1,
            };
            if !self.timed_out.contains(&end) {
                let stream = self.streams.entry(end).or_default();
                stream
                    .events
                    .push_back((now + trips * self.latency_ms, event));
            }
        }
        for (&sid, server) in &self.world.servers {
            if !server.held.is_empty() {
                self.batches.entry(sid).or_insert((now, server.held.len()));
            }
        }
    }

    fn next_step(&self) -> Option<(u64, Step)> {
        let awake = |sid: Sid, at: u64| at.max(self.paused_until.get(&sid).copied().unwrap_or(0));
        let arrivals = self
            .streams
            .iter()
            .map(|(&end, stream)| (awake(end.0, stream.events[0].0), Step::Deliver(end)));
        let disks = self
            .batches
            .iter()
            .map(|(&sid, batch)| (awake(sid, batch.0 + self.disk_ms[&sid]), Step::Sync(sid)));
        let timers = self.world.servers.iter().filter_map(|(&sid, server)| {
            Some((
                awake(sid, server.peer.as_ref()?.poll_timeout()?),
                Step::Tick(sid),
            ))
        });
        let write = (self.write_interval_ms > 0).then_some((self.next_write, Step::Write));
        arrivals.chain(disks).chain(timers).chain(write).min()
    }

    fn execute(&mut self, step: Step) {
        let now = self.world.now;
        match step {
            Step::Tick(sid) => self.world.input(sid, Input::Tick),
            Step::Deliver(end) => self.transmit(end),
            Step::Sync(sid) => {
                let (_, count) = self.batches.remove(&sid).expect("it was scheduled");
                self.world.release(sid, count);
            }
            Step::Write => {
                self.next_write = now + self.write_interval_ms;
                let is_awake =
                    |sid: &Sid| self.paused_until.get(sid).is_none_or(|&until| until <= now);
                if let Some(leader) = self.world.leader().filter(is_awake) {
                    self.world
                        .propose_kind(leader, 5, &vec![0; self.write_bytes]);
                    self.world.wire.clear();
                }
            }
        }
    }

    /// Delivers the first event of a stream, or schedules its retransmission.
    fn transmit(&mut self, end: End) {
        let now = self.world.now;
        let mut stream = self.streams.remove(&end).expect("it was scheduled");
        let (due, event) = stream.events.pop_front().expect("no stream is empty");
        let is_handshake = matches!(event, Event::Accepted(..) | Event::Dialed(_));
        // What reached the kernel of a paused process is not lost any more.
        let is_lost = self.is_cut(end, is_handshake, due)
            || due >= now && self.rng.below(1000) < self.loss_per_mille;
        if is_lost {
            let rto_ms = if is_handshake {
                SYN_RTO_MS
            } else {
                MIN_RTO_MS + 2 * self.latency_ms
            };
            let mut at = now + (rto_ms << stream.retries.min(8));
            if let (Event::Dialed(conn), Some(dial)) = (&event, self.world.dials.get(&end)) {
                if now >= dial.deadline {
                    self.timed_out.extend([end, dial.remote]);
                    self.streams.remove(&dial.remote);
                    return self.world.input(end.0, Input::Closed { conn: *conn });
                }
                at = at.min(dial.deadline);
            }
            stream.retries += 1;
            stream.events.push_front((at, event));
        } else {
            stream.retries = 0;
            self.world.queue.push_front((end.0, event));
            self.world.deliver_one();
        }
        if !stream.events.is_empty() {
            self.streams.insert(end, stream);
        }
    }

    fn is_cut(&self, end: End, is_handshake: bool, at: u64) -> bool {
        // A refused attempt has no remote end.
        let Some(dial) = self.world.dials.get(&end) else {
            return false;
        };
        let (from, to) = (dial.remote.0, end.0);
        let acceptor = if end.1.is_accepted() { to } else { from };
        if self.firewalled == Some(acceptor) && self.world.port[&end] == Port::Quorum {
            return true;
        }
        let grace_ms = if is_handshake {
            0
        } else {
            self.unacknowledged_ms
        };
        let is_cut = |direction, grace_ms: u64| {
            self.cuts
                .get(&direction)
                .is_some_and(|since| at >= since.saturating_add(grace_ms))
        };
        self.cut_port
            .is_none_or(|port| self.world.port[&end] == port)
            && (is_cut((from, to), 0) || is_cut((to, from), grace_ms))
    }
}

/// Steps that are due at the same time run in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Tick(Sid),
    Deliver(End),
    Sync(Sid),
    Write,
}
