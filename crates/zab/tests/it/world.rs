//! An in-memory ensemble with ordered streams, disks that complete at once or on the test's
//! command, and a clock that jumps to the next timeout.

#![allow(dead_code, reason = "each test uses its part")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use zooid_proto::quorum::{SnapshotDecoder, SnapshotEncoder, SnapshotItem, StreamedNode};
use zooid_proto::records::StatPersisted;
use zooid_zab::{
    ConnId, DataOrigin, DiskOp, DiskOpId, Effect, Input, LearnerRequest, Peer, PeerSettings, Port,
    Proposal, RecoveredPeerState, Role, Sid,
};

/// The durable state of a server.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk {
    pub(crate) accepted: i64,
    pub(crate) current: i64,
    pub(crate) base: Vec<Proposal>,
    pub(crate) base_zxid: i64,
    pub(crate) log: Vec<Proposal>,
    pub(crate) config: String,
    pub(crate) next: Option<String>,
    pub(crate) lost: bool,
}

pub(crate) struct Server {
    pub(crate) peer: Option<Peer>,
    /// Configures each new peer.
    pub(crate) prepare: fn(&mut Peer),
    pub(crate) origin: DataOrigin,
    pub(crate) params: PeerSettings,
    pub(crate) disk: Disk,
    /// The transactions that the state machine has applied.
    pub(crate) state: Vec<Proposal>,
    pub(crate) role: Role,
    pub(crate) roles: Vec<Role>,
    /// Pending disk operations, while the disk is held.
    pub(crate) held: VecDeque<(DiskOpId, DiskOp)>,
    pub(crate) hold: bool,
    incoming: Option<Vec<u8>>,
    pub(crate) synced: u64,
    pub(crate) requests: Vec<(ConnId, LearnerRequest)>,
    pub(crate) revalidate: Vec<(ConnId, i64)>,
    pub(crate) revalidated: Vec<(i64, bool)>,
    pub(crate) touched: Vec<(i64, i32)>,
    pub(crate) configs: Vec<String>,
    pub(crate) fatal: Option<String>,
    pub(crate) stopped: bool,
    last_proposed: i64,
    /// Everything that was committed, in the order of application and including resets.
    pub(crate) sent_log: u64,
}

/// One end's view of a connection attempt that found its server.
pub(crate) struct Dial {
    pub(crate) remote: (Sid, ConnId),
    pub(crate) deadline: u64,
}

pub(crate) enum Event {
    Accepted(ConnId, Port),
    Dialed(ConnId),
    Bytes(ConnId, Vec<u8>),
    Closed(ConnId),
}

impl Event {
    pub(crate) fn conn(&self) -> ConnId {
        match self {
            Event::Accepted(conn, _)
            | Event::Dialed(conn)
            | Event::Bytes(conn, _)
            | Event::Closed(conn) => *conn,
        }
    }
}

pub(crate) use zooid_proto::random::SplitMix64 as Rng;

pub(crate) struct World {
    pub(crate) servers: BTreeMap<Sid, Server>,
    pub(crate) now: u64,
    pub(crate) queue: VecDeque<(Sid, Event)>,
    pub(crate) dials: BTreeMap<(Sid, ConnId), Dial>,
    /// The number of bytes sent on the election port, by sender and receiver.
    pub(crate) election_bytes: BTreeMap<(Sid, Sid), usize>,
    pub(crate) ends: BTreeMap<(Sid, ConnId), (Sid, ConnId)>,
    accepted: u64,
    /// Partitioned pairs of servers.
    pub(crate) cut: BTreeSet<(Sid, Sid)>,
    pub(crate) port: BTreeMap<(Sid, ConnId), Port>,
    /// The transactions applied by servers while they served.
    pub(crate) committed: BTreeMap<i64, Proposal>,
    /// The bytes sent on the quorum port, by sender and receiver.
    pub(crate) wire: Vec<(Sid, Sid, Vec<u8>)>,
}

/// A configuration with `voters` participants, followed by the observers.
pub(crate) fn config(voters: i64, observers: i64, version: i64) -> String {
    let members: Vec<i64> = (1..=voters + observers).collect();
    config_of(&members, voters, version)
}

pub(crate) fn config_of(sids: &[Sid], voters_upto: i64, version: i64) -> String {
    let mut text = String::new();
    for &sid in sids {
        let role = if sid <= voters_upto {
            "participant"
        } else {
            "observer"
        };
        text += &format!(
            "server.{sid}=127.0.0.1:{}:{}:{role}\n",
            21110 + sid,
            21120 + sid
        );
    }
    text + &format!("version={version:x}")
}

/// A transaction with a header for `zxid` and the given body.
pub(crate) fn txn(zxid: i64, kind: i32, body: &[u8]) -> Proposal {
    let mut bytes = Vec::new();
    bytes.extend_from_slice(&7i64.to_be_bytes());
    bytes.extend_from_slice(&1i32.to_be_bytes());
    bytes.extend_from_slice(&zxid.to_be_bytes());
    bytes.extend_from_slice(&1000i64.to_be_bytes());
    bytes.extend_from_slice(&kind.to_be_bytes());
    bytes.extend_from_slice(body);
    Proposal {
        zxid,
        bytes: bytes.into(),
    }
}

impl World {
    pub(crate) fn new(voters: i64, observers: i64) -> World {
        World::with(voters, observers, |_| {})
    }

    pub(crate) fn with(voters: i64, observers: i64, change: impl Fn(&mut PeerSettings)) -> World {
        let mut world = World::empty();
        for sid in 1..=voters + observers {
            let mut params = PeerSettings::of(sid);
            change(&mut params);
            world.add(params, config(voters, observers, 0));
        }
        world
    }

    pub(crate) fn empty() -> World {
        World {
            servers: BTreeMap::new(),
            now: 1000,
            queue: VecDeque::new(),
            dials: BTreeMap::new(),
            election_bytes: BTreeMap::new(),
            ends: BTreeMap::new(),
            accepted: 0,
            cut: BTreeSet::new(),
            port: BTreeMap::new(),
            wire: Vec::new(),
            committed: BTreeMap::new(),
        }
    }

    /// Adds a server without starting it.
    pub(crate) fn add(&mut self, params: PeerSettings, config: String) {
        let sid = params.sid;
        let disk = Disk {
            config,
            ..Disk::default()
        };
        self.servers.insert(sid, Server::new(params, disk));
    }

    pub(crate) fn start(&mut self, sid: Sid) {
        let server = self.servers.get_mut(&sid).unwrap();
        let boot = server.boot();
        server.state = server
            .disk
            .base
            .iter()
            .chain(&server.disk.log)
            .cloned()
            .collect();
        server.role = Role::Looking;
        let mut peer = Peer::new(boot, self.now);
        peer.set_first_write(server.state.first().map(|it| it.zxid));
        (server.prepare)(server.peer.insert(peer));
        self.effects(sid);
    }

    pub(crate) fn start_all(&mut self) {
        for sid in self.servers.keys().copied().collect::<Vec<_>>() {
            self.start(sid);
        }
    }

    /// Kills the process. Its pending disk operations are lost.
    pub(crate) fn crash(&mut self, sid: Sid) {
        let server = self.servers.get_mut(&sid).unwrap();
        server.peer = None;
        server.held.clear();
        server.incoming = None;
        server.hold = false;
        self.disconnect(|from, _| from == sid);
        self.queue.retain(|(to, _)| *to != sid);
    }

    /// Kills the process after a random part of its pending disk operations.
    pub(crate) fn crash_mid_write(&mut self, sid: Sid, rng: &mut Rng) {
        let server = self.servers.get_mut(&sid).unwrap();
        let done = rng.below(server.held.len() as u64 + 1);
        for _ in 0..done {
            let (token, op) = server.held.pop_front().expect("they were counted");
            let _ = server.disk_op(token, op);
        }
        self.crash(sid);
    }

    /// Breaks every connection between two servers that match `which`. Each running end is
    /// notified.
    pub(crate) fn disconnect(&mut self, which: impl Fn(Sid, Sid) -> bool) {
        let gone: Vec<_> = self
            .ends
            .iter()
            .filter(|(from, to)| which(from.0, to.0))
            .map(|(&from, &to)| (from, to))
            .collect();
        for (from, to) in gone {
            if self.ends.remove(&from).is_some() {
                self.ends.remove(&to);
                self.queue.push_back((to.0, Event::Closed(to.1)));
                self.queue.push_back((from.0, Event::Closed(from.1)));
            }
        }
    }

    /// Partitions two servers from each other.
    pub(crate) fn split(&mut self, a: Sid, b: Sid) {
        self.cut.insert((a, b));
        self.cut.insert((b, a));
        self.disconnect(|from, to| (from, to) == (a, b) || (from, to) == (b, a));
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    pub(crate) fn input(&mut self, sid: Sid, input: Input<'_>) {
        let now = self.now;
        let server = self.servers.get_mut(&sid).unwrap();
        if let Some(peer) = &mut server.peer {
            peer.handle(input, now);
            self.effects(sid);
        }
    }

    /// Proposes a transaction on the leader and returns its zxid.
    pub(crate) fn propose(&mut self, sid: Sid) -> i64 {
        self.propose_kind(sid, 5, &[0; 8])
    }

    /// The zxid of the next transaction.
    pub(crate) fn next_zxid(&self, sid: Sid) -> i64 {
        self.servers[&sid].last_proposed + 1
    }

    pub(crate) fn propose_kind(&mut self, sid: Sid, kind: i32, body: &[u8]) -> i64 {
        let server = self.servers.get_mut(&sid).unwrap();
        server.last_proposed += 1;
        let zxid = server.last_proposed;
        self.input(sid, Input::Propose(txn(zxid, kind, body)));
        zxid
    }

    /// The leader that is serving, if any.
    pub(crate) fn leader(&self) -> Option<Sid> {
        let serving = self.servers.iter().filter(|(_, server)| {
            server.peer.is_some() && matches!(server.role, Role::Leading { serving: true, .. })
        });
        serving
            .map(|(&sid, _)| sid)
            .max_by_key(|sid| self.epoch(*sid))
    }

    pub(crate) fn epoch(&self, sid: Sid) -> i64 {
        match self.servers[&sid].role {
            Role::Looking => 0,
            Role::Leading { epoch, .. }
            | Role::Following { epoch, .. }
            | Role::Observing { epoch, .. } => epoch,
        }
    }

    pub(crate) fn serves(&self, sid: Sid) -> bool {
        self.servers[&sid].serves()
    }

    /// Delivers everything in flight.
    pub(crate) fn deliver(&mut self) {
        let mut steps = 0;
        while self.deliver_one() {
            steps += 1;
            assert!(steps < 100_000, "it never ends:\n{}", self.describe());
        }
    }

    pub(crate) fn deliver_one(&mut self) -> bool {
        let Some((sid, event)) = self.queue.pop_front() else {
            return false;
        };
        if std::env::var("ZAB_SHOW").is_ok() {
            let what = match &event {
                Event::Accepted(_, port) => format!("accepted {port:?}"),
                Event::Dialed(_) => "dialed".to_owned(),
                Event::Bytes(conn, bytes) => {
                    format!(
                        "{:?} {:x?}",
                        self.port.get(&(sid, *conn)),
                        &bytes[..bytes.len().min(44)]
                    )
                }
                Event::Closed(_) => "closed".to_owned(),
            };
            println!("{} {sid} {:?} {what}", self.now, event.conn());
        }
        match event {
            Event::Accepted(conn, port) => self.input(sid, Input::Accepted { conn, port }),
            Event::Dialed(conn) => self.input(sid, Input::Dialed { conn }),
            Event::Bytes(conn, bytes) => self.input(
                sid,
                Input::Received {
                    conn,
                    bytes: &bytes,
                },
            ),
            Event::Closed(conn) => self.input(sid, Input::Closed { conn }),
        }
        true
    }

    /// Delivers a random event in flight, or part of it. Each connection keeps its order.
    pub(crate) fn deliver_any(&mut self, rng: &mut Rng) -> bool {
        if self.queue.is_empty() {
            return false;
        }
        let picked = rng.below(self.queue.len() as u64) as usize;
        let key = |(sid, event): &(Sid, Event)| (*sid, event.conn());
        let wanted = key(&self.queue[picked]);
        let first = self.queue.iter().position(|event| key(event) == wanted);
        let first = first.expect("it was found there");
        if let (sid, Event::Bytes(conn, bytes)) = &mut self.queue[first]
            && bytes.len() > 1
            && rng.below(4) == 0
        {
            let rest = bytes.split_off(1 + rng.below(bytes.len() as u64 - 1) as usize);
            let part = std::mem::replace(bytes, rest);
            let (sid, conn) = (*sid, *conn);
            self.input(sid, Input::Received { conn, bytes: &part });
            return true;
        }
        let event = self.queue.remove(first).expect("it is there");
        self.queue.push_front(event);
        self.deliver_one()
    }

    /// Delivers one event or completes a held disk operation. Returns whether there was either.
    pub(crate) fn step(&mut self, rng: &mut Rng) -> bool {
        let busy: Vec<Sid> = self
            .servers
            .iter()
            .filter(|(_, server)| !server.held.is_empty())
            .map(|(&sid, _)| sid)
            .collect();
        let at = rng.below(2 * busy.len() as u64 + self.queue.len() as u64) as usize / 2;
        match busy.get(at) {
            Some(&sid) => {
                self.release(sid, 1);
                true
            }
            None => self.deliver_any(rng),
        }
    }

    /// Advances the clock to the next timeout.
    pub(crate) fn jump(&mut self) {
        let peers = self
            .servers
            .values()
            .filter_map(|server| server.peer.as_ref());
        let due = peers
            .filter_map(Peer::poll_timeout)
            .min()
            .expect("peers have timers");
        self.now = due.max(self.now + 1);
        self.tick_all();
    }

    /// Advances the clock by `ms`.
    pub(crate) fn skip(&mut self, ms: u64) {
        self.now += ms;
        self.tick_all();
    }

    /// Runs until `done` holds.
    ///
    /// # Panics
    /// Panics if that takes longer than `ms`.
    pub(crate) fn until(&mut self, ms: u64, done: impl Fn(&World) -> bool) {
        let end = self.now + ms;
        loop {
            self.deliver();
            if done(self) {
                return;
            }
            let due = self
                .servers
                .values()
                .filter_map(|server| server.peer.as_ref()?.poll_timeout())
                .min();
            let due = due.unwrap_or(end).max(self.now);
            assert!(due < end, "not within {ms} ms:\n{}", self.describe());
            // The same timeout twice would mean that a timer made no progress.
            self.now = due;
            self.tick_all();
            self.now += 1;
        }
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.deliver();
            self.now = (self.now + 50).min(end);
            self.tick_all();
        }
        self.deliver();
    }

    fn tick_all(&mut self) {
        for sid in self.servers.keys().copied().collect::<Vec<_>>() {
            let now = self.now;
            let peer = self.servers[&sid].peer.as_ref();
            if peer.is_some_and(|peer| peer.poll_timeout().is_some_and(|at| at <= now)) {
                self.input(sid, Input::Tick);
            }
        }
    }

    /// Runs until all running servers serve under one leader and have its state.
    pub(crate) fn settle(&mut self, ms: u64) -> Sid {
        self.until(ms, World::is_settled);
        self.check_same();
        self.leader().unwrap()
    }

    pub(crate) fn is_settled(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let epoch = self.epoch(leader);
        self.servers.iter().all(|(&sid, server)| {
            server.peer.is_none() || (server.serves() && self.epoch(sid) == epoch)
        })
    }

    /// Checks the invariants that must hold after every step.
    pub(crate) fn check_invariants(&self) {
        let mut epochs = BTreeMap::new();
        for (sid, server) in &self.servers {
            assert_eq!(server.fatal, None, "server {sid}");
            let disk = &server.disk;
            assert!(disk.current <= disk.accepted, "D2 of server {sid}");
            for pair in disk.log.windows(2) {
                let (a, b) = (pair[0].zxid, pair[1].zxid);
                assert!(
                    b == a + 1 || (b >> 32 > a >> 32 && b as u32 == 1),
                    "D7 of server {sid}"
                );
            }
            if server.peer.is_some()
                && let Role::Leading {
                    epoch,
                    serving: true,
                } = server.role
            {
                let other = epochs.insert(epoch, sid);
                assert_eq!(other, None, "two leaders of epoch {epoch} (I2)");
            }
        }
    }

    /// Checks that all serving servers have the same state.
    pub(crate) fn check_same(&self) {
        let mut serving = self.servers.values().filter(|server| server.serves());
        let Some(first) = serving.next() else {
            return;
        };
        for other in serving {
            assert_eq!(
                zxids(&first.state),
                zxids(&other.state),
                "servers {} and {}",
                first.params.sid,
                other.params.sid
            );
            assert_eq!(first.state, other.state);
        }
    }

    /// Completes up to `n` of a server's held disk operations.
    pub(crate) fn release(&mut self, sid: Sid, n: usize) {
        for _ in 0..n {
            let server = self.servers.get_mut(&sid).unwrap();
            let Some((token, op)) = server.held.pop_front() else {
                return;
            };
            let done = server.disk_op(token, op);
            self.input(sid, done);
        }
    }

    pub(crate) fn release_all(&mut self, sid: Sid) {
        self.servers.get_mut(&sid).unwrap().hold = false;
        self.release(sid, usize::MAX);
    }

    pub(crate) fn effects(&mut self, sid: Sid) {
        loop {
            let server = self.servers.get_mut(&sid).unwrap();
            let Some(peer) = &mut server.peer else {
                return;
            };
            match peer.poll_output() {
                None => return,
                Some(effect) => self.effect(sid, effect),
            }
        }
    }

    fn effect(&mut self, sid: Sid, effect: Effect) {
        let server = self.servers.get_mut(&sid).unwrap();
        match effect {
            Effect::Dial {
                conn,
                sid: to,
                port,
                addresses,
                timeout_ms,
            } => {
                let there = !addresses.is_empty()
                    && self.servers.get(&to).is_some_and(|to| to.peer.is_some())
                    && !self.cut.contains(&(sid, to));
                if there {
                    self.accepted += 1;
                    let other = ConnId::accepted(self.accepted);
                    self.ends.insert((sid, conn), (to, other));
                    self.ends.insert((to, other), (sid, conn));
                    let deadline = self.now + timeout_ms;
                    for (end, remote) in [((sid, conn), (to, other)), ((to, other), (sid, conn))] {
                        self.dials.insert(end, Dial { remote, deadline });
                    }
                    self.port.insert((sid, conn), port);
                    self.port.insert((to, other), port);
                    self.queue.push_back((to, Event::Accepted(other, port)));
                    self.queue.push_back((sid, Event::Dialed(conn)));
                } else {
                    self.queue.push_back((sid, Event::Closed(conn)));
                }
            }
            Effect::Send { conn, bytes } => self.send(sid, conn, bytes),
            Effect::SendSnapshot { conn, zxid } => {
                let last = server.state.last().map_or(0, |last| last.zxid);
                assert!(zxid >= last, "the state at 0x{last:x} is not of 0x{zxid:x}");
                let bytes = snapshot(&server.state);
                self.send(sid, conn, bytes);
            }
            Effect::SendLog { conn, after, upto } => {
                server.sent_log += 1;
                let mut bytes = Vec::new();
                let entries = server.disk.log.iter();
                let mut sent = 0;
                for entry in entries.filter(|entry| entry.zxid > after && entry.zxid <= upto) {
                    let zxid = entry.zxid;
                    let txn = entry.bytes.as_ref().into();
                    zooid_proto::quorum::LeaderPacket::Proposal { zxid, txn }.encode(&mut bytes);
                    zooid_proto::quorum::LeaderPacket::Commit { zxid }.encode(&mut bytes);
                    sent += 1;
                }
                assert!(
                    sent > 0,
                    "nothing in the log from 0x{after:x} to 0x{upto:x}"
                );
                self.send(sid, conn, bytes);
            }
            Effect::Remark { .. } | Effect::BroughtUp(_) => {}
            Effect::Close { conn } => {
                if let Some(other) = self.ends.remove(&(sid, conn)) {
                    self.ends.remove(&other);
                    self.queue.push_back((other.0, Event::Closed(other.1)));
                }
            }
            Effect::Disk { token, op } => {
                if server.hold {
                    server.held.push_back((token, op));
                } else {
                    let done = server.disk_op(token, op);
                    self.input(sid, done);
                }
            }
            Effect::SnapshotBegin => server.incoming = Some(Vec::new()),
            Effect::SnapshotBytes(bytes) => {
                server.incoming.as_mut().unwrap().extend_from_slice(&bytes);
            }
            Effect::SnapshotAbort => {
                assert!(server.incoming.take().is_some());
            }
            Effect::Apply(proposal) => {
                if let Some(last) = server.state.last() {
                    assert!(last.zxid < proposal.zxid, "applied in order");
                }
                let role = server.role;
                server.state.push(proposal.clone());
                self.check_commit(sid, role, proposal);
            }
            Effect::Role(role) => {
                server.role = role;
                server.roles.push(role);
                if let Role::Leading {
                    epoch,
                    serving: true,
                } = role
                {
                    server.last_proposed = epoch << 32;
                }
            }
            Effect::Request { conn, request } => server.requests.push((conn, request)),
            Effect::Revalidate { conn, session, .. } => server.revalidate.push((conn, session)),
            Effect::Touched {
                session,
                timeout_ms,
            } => server.touched.push((session, timeout_ms)),
            Effect::Synced => server.synced += 1,
            Effect::RevalidationDone { session, valid } => {
                server.revalidated.push((session, valid));
            }
            Effect::Config(text) => server.configs.push(text),
            Effect::Stopped => server.stopped = true,
            Effect::Fatal(why) => server.fatal = Some(why),
            Effect::ProvenanceChanged { provenance, .. } => {
                self.servers.get_mut(&sid).unwrap().origin.provenance = Some(*provenance)
            }
            Effect::LearnerJoined { .. }
            | Effect::RenewalRequested { .. }
            | Effect::Renewed { .. } => {}
        }
    }

    /// Only a leader applies a transaction first, or a follower that has it on disk as its leader does.
    fn check_commit(&mut self, sid: Sid, role: Role, proposal: Proposal) {
        let zxid = proposal.zxid;
        let has_logged = |sid| {
            self.servers[&sid]
                .disk
                .log
                .iter()
                .rfind(|it| it.zxid <= zxid)
                == Some(&proposal)
        };
        let may_be_first = match role {
            _ if !self.serves(sid) => return,
            Role::Following { leader, .. } => has_logged(sid) && has_logged(leader),
            role => matches!(role, Role::Leading { .. }),
        };
        match self.committed.get(&zxid) {
            None if may_be_first => drop(self.committed.insert(zxid, proposal)),
            known => assert_eq!(known, Some(&proposal), "I3 at 0x{zxid:x}"),
        }
    }

    pub(crate) fn send(&mut self, sid: Sid, conn: ConnId, bytes: Vec<u8>) {
        if let Some(&(to, other)) = self.ends.get(&(sid, conn)) {
            if self.port[&(sid, conn)] == Port::Quorum {
                self.wire.push((sid, to, bytes.clone()));
            } else if self.port[&(sid, conn)] == Port::Election {
                *self.election_bytes.entry((sid, to)).or_default() += bytes.len();
            }
            self.queue.push_back((to, Event::Bytes(other, bytes)));
        }
    }

    pub(crate) fn describe(&self) -> String {
        let mut text = String::new();
        for (sid, server) in &self.servers {
            let end = server.state.last().map_or(0, |last| last.zxid);
            text += &format!(
                "{sid}: {:?} 0x{end:x} epochs {} {} fatal {:?} up {}\n",
                server.role,
                server.disk.accepted,
                server.disk.current,
                server.fatal,
                server.peer.is_some()
            );
        }
        text
    }
}

impl Server {
    fn new(params: PeerSettings, disk: Disk) -> Server {
        Server {
            peer: None,
            prepare: |_| {},
            origin: DataOrigin::default(),
            params,
            disk,
            state: Vec::new(),
            role: Role::Looking,
            roles: Vec::new(),
            held: VecDeque::new(),
            hold: false,
            incoming: None,
            synced: 0,
            requests: Vec::new(),
            revalidate: Vec::new(),
            revalidated: Vec::new(),
            touched: Vec::new(),
            configs: Vec::new(),
            fatal: None,
            stopped: false,
            last_proposed: 0,
            sent_log: 0,
        }
    }

    pub(crate) fn serves(&self) -> bool {
        self.peer.is_some()
            && matches!(
                self.role,
                Role::Leading { serving: true, .. }
                    | Role::Following { serving: true, .. }
                    | Role::Observing { serving: true, .. }
            )
    }

    fn boot(&self) -> RecoveredPeerState {
        let disk = &self.disk;
        let mut log: Vec<(i64, i64)> = Vec::new();
        for entry in &disk.log {
            match log.last_mut() {
                Some(run) if run.1 + 1 == entry.zxid => run.1 = entry.zxid,
                _ => log.push((entry.zxid, entry.zxid)),
            }
        }
        RecoveredPeerState {
            params: self.params.clone(),
            config: disk.config.clone(),
            next_config: disk.next.clone(),
            accepted_epoch: disk.accepted,
            current_epoch: disk.current,
            last_zxid: disk.log.last().map_or(disk.base_zxid, |last| last.zxid),
            log,
            recent: disk.log.clone(),
            may_have_lost_data: disk.lost,
            origin: self.origin.clone(),
        }
    }

    /// Executes a disk operation and returns its completion input.
    fn disk_op(&mut self, token: DiskOpId, op: DiskOp) -> Input<'static> {
        let disk = &mut self.disk;
        match op {
            DiskOp::AcceptedEpoch(epoch) => disk.accepted = epoch,
            DiskOp::CurrentEpoch(epoch) => disk.current = epoch,
            DiskOp::Append(proposal) => {
                if let Some(last) = disk.log.last() {
                    assert!(last.zxid < proposal.zxid, "the log is in order");
                }
                disk.log.push(proposal);
            }
            DiskOp::Truncate { zxid } => {
                if disk.base_zxid > zxid {
                    *disk = Disk {
                        base: Vec::new(),
                        base_zxid: 0,
                        log: Vec::new(),
                        lost: true,
                        ..disk.clone()
                    };
                    self.state.clear();
                    return Input::CannotTruncate { token };
                }
                disk.log.retain(|entry| entry.zxid <= zxid);
                self.state = disk.base.iter().chain(&disk.log).cloned().collect();
            }
            DiskOp::InstallSnapshot { zxid } => {
                let bytes = self.incoming.take().expect("a state came before");
                disk.base = read_snapshot(&bytes);
                disk.base_zxid = zxid;
                disk.log.clear();
                disk.lost = false;
                self.state = disk.base.clone();
            }
            DiskOp::Keep { zxid } => {
                assert_eq!(self.state.last().map_or(0, |last| last.zxid), zxid);
                disk.base.clone_from(&self.state);
                disk.base_zxid = zxid;
                disk.log.clear();
            }
            DiskOp::NextConfig(text) => disk.next = Some(text),
            DiskOp::CommitConfig(text) => {
                disk.config = text;
                disk.next = None;
            }
        }
        Input::Persisted { token }
    }
}

pub(crate) fn zxids(state: &[Proposal]) -> Vec<i64> {
    state.iter().map(|entry| entry.zxid).collect()
}

/// Encodes a state as a snapshot stream, with the transactions as the root's data.
fn snapshot(state: &[Proposal]) -> Vec<u8> {
    let mut data = Vec::new();
    for entry in state {
        data.extend_from_slice(&(entry.bytes.len() as u32).to_be_bytes());
        data.extend_from_slice(&entry.bytes);
    }
    let mut bytes = Vec::new();
    SnapshotEncoder.sessions(0, &mut bytes);
    SnapshotEncoder.acls(0, &mut bytes);
    let node = StreamedNode {
        path: "".into(),
        data: Some(data.into()),
        acl_id: -1,
        stat: StatPersisted::default(),
    };
    SnapshotEncoder.node(&node, &mut bytes);
    SnapshotEncoder.end(&mut bytes);
    bytes
}

fn read_snapshot(bytes: &[u8]) -> Vec<Proposal> {
    let mut decoder = SnapshotDecoder::new(zooid_proto::quorum::Limits::default());
    decoder.push(bytes);
    let mut data = Vec::new();
    while let Some(item) = decoder.next_item().unwrap() {
        if let SnapshotItem::Node(node) = item {
            data = node.data.unwrap().into_owned();
        }
    }
    let mut state = Vec::new();
    let mut rest = data.as_slice();
    while !rest.is_empty() {
        let length = u32::from_be_bytes(rest[..4].try_into().unwrap()) as usize;
        let bytes = &rest[4..4 + length];
        let zxid = i64::from_be_bytes(bytes[12..20].try_into().unwrap());
        state.push(Proposal {
            zxid,
            bytes: bytes.into(),
        });
        rest = &rest[4 + length..];
    }
    state
}
