//! Randomised elections among three to seven servers, with broken connections, crashes, restarts
//! and abandoned roles. Discovery and synchronisation are reduced to their outcome: a leader with a
//! quorum of followers is established, and every other server looks again after a timeout.
//!
//! Some servers replay their last notification on each new connection, as Java does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use zooid_proto::vote::{InitialMessage, PeerState};

use super::{Candidacy, ElectionEvent, Elections};
use crate::core::outbox::Outbox;
use crate::election::fixtures::{config, params, vote};
use crate::io::{ConnId, Effect, Sid};
use crate::membership::quorum::QuorumVerifier;

/// How long a role lasts without the leader or the quorum that it needs.
const ROLE_TIMEOUT_MS: u64 = 1000;

/// One end of a connection: the server, its incarnation and its connection ID.
type ConnectionEnd = (Sid, u64, ConnId);

struct Server {
    incarnation: u64,
    alive: bool,
    elections: Elections,
    out: Outbox,
    accepted: u64,
    /// The durable state.
    zxid: i64,
    current_epoch: i64,
    observer: bool,
    java: bool,
    state: PeerState,
    leader: Sid,
    established: bool,
    /// When the role times out unless it is established by then.
    role_deadline: Option<u64>,
    open: BTreeSet<ConnId>,
}

enum Event {
    Dialed(ConnectionEnd),
    Accepted(ConnectionEnd),
    Bytes(usize, ConnectionEnd, Vec<u8>),
    Closed(ConnectionEnd),
    Restart(Sid),
}

type ServerAction = Box<dyn FnOnce(&mut Server) -> Vec<ElectionEvent>>;

struct Pipe {
    sides: [ConnectionEnd; 2],
    /// The earliest next delivery in each direction, which keeps the stream in order.
    not_before: [u64; 2],
    broken: bool,
}

struct ElectionSimulation {
    now: u64,
    sequence: u64,
    rng: Outbox,
    committed: Arc<QuorumVerifier>,
    servers: BTreeMap<Sid, Server>,
    queue: BTreeMap<(u64, u64), Event>,
    pipes: Vec<Pipe>,
    pipe_of: BTreeMap<ConnectionEnd, (usize, usize)>,
    /// Isolated servers, and when their isolation ends.
    isolated: BTreeMap<Sid, u64>,
    /// The number of frames sent, and the last frame for each pair of servers.
    last_words: BTreeMap<(Sid, Sid), Vec<u8>>,
    frames: u64,
    decisions: u64,
    epoch: i64,
    delay: u64,
}

impl ElectionSimulation {
    fn new(seed: u64, voters: i64, observers: i64) -> ElectionSimulation {
        let mut rng = Outbox::new(seed);
        let committed = config(voters, observers, 0);
        let delay = [2, 10, 60][rng.random(3) as usize];
        let mut storm = ElectionSimulation {
            now: 0,
            sequence: 0,
            committed: committed.clone(),
            servers: BTreeMap::new(),
            queue: BTreeMap::new(),
            pipes: Vec::new(),
            pipe_of: BTreeMap::new(),
            isolated: BTreeMap::new(),
            last_words: BTreeMap::new(),
            frames: 0,
            decisions: 0,
            epoch: 1,
            delay,
            rng,
        };
        for sid in 1..=voters + observers {
            let observer = sid > voters;
            let server = Server {
                incarnation: 0,
                alive: false,
                elections: Elections::new(&params(sid), committed.clone(), None),
                out: Outbox::new(0),
                accepted: 0,
                zxid: 0x1_0000_0000 + storm.rng.random(3) as i64,
                current_epoch: 1,
                observer,
                java: storm.rng.random(3) == 0,
                state: PeerState::Looking,
                leader: i64::MIN,
                established: false,
                role_deadline: None,
                open: BTreeSet::new(),
            };
            storm.servers.insert(sid, server);
            let at = storm.rng.random(300);
            storm.at(at, Event::Restart(sid));
        }
        storm
    }

    fn at(&mut self, at: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), event);
    }

    fn sids(&self) -> Vec<Sid> {
        self.servers.keys().copied().collect()
    }

    fn latency(&mut self) -> u64 {
        1 + self.rng.random(self.delay)
    }

    /// Runs the simulation until `end`.
    fn run(&mut self, end: u64) {
        loop {
            let next_event = self.queue.keys().next().map(|&(at, _)| at);
            let alive = self.servers.values().filter(|server| server.alive);
            let next_timer = alive
                .flat_map(|server| [server.elections.next_timeout(), server.role_deadline])
                .flatten()
                .min();
            let next = [next_event, next_timer].into_iter().flatten().min();
            let Some(next) = next.filter(|&next| next <= end) else {
                self.now = end;
                return;
            };
            self.now = self.now.max(next);
            if next_event == Some(next) {
                let (_, event) = self.queue.pop_first().expect("there is one");
                self.handle(event);
            } else {
                self.timers();
            }
        }
    }

    fn timers(&mut self) {
        for sid in self.sids() {
            let now = self.now;
            let server = self.servers.get_mut(&sid).expect("it is there");
            if !server.alive {
                continue;
            }
            if server.elections.next_timeout().is_some_and(|at| at <= now) {
                let events = server.elections.tick(now, &mut server.out);
                self.after(sid, events);
            }
            let server = self.servers.get_mut(&sid).expect("it is there");
            if server.role_deadline.is_some_and(|at| at <= now) {
                server.role_deadline = None;
                self.start_election(sid);
            }
        }
    }

    fn handle(&mut self, event: Event) {
        let now = self.now;
        let (side, act): (ConnectionEnd, ServerAction) = match event {
            Event::Restart(sid) => return self.start(sid),
            Event::Dialed(side) => (
                side,
                Box::new(move |s| s.elections.dialed(side.2, now, &mut s.out)),
            ),
            Event::Accepted(side) => (
                side,
                Box::new(move |s| {
                    s.elections.accepted(side.2, now, &mut s.out);
                    Vec::new()
                }),
            ),
            Event::Bytes(pipe, side, bytes) => {
                if self.pipes[pipe].broken {
                    return;
                }
                (
                    side,
                    Box::new(move |s| s.elections.received(side.2, &bytes, now, &mut s.out)),
                )
            }
            Event::Closed(side) => (
                side,
                Box::new(move |s| {
                    s.open.remove(&side.2);
                    let own = s.elections.closed(side.2, now, &mut s.out);
                    own.expect("a connection that it has not closed")
                }),
            ),
        };
        let server = self.servers.get_mut(&side.0).expect("it is there");
        if server.alive && server.incarnation == side.1 && server.open.contains(&side.2) {
            let events = act(server);
            self.after(side.0, events);
        }
    }

    fn start(&mut self, sid: Sid) {
        let seed = self.rng.random(u64::MAX);
        let now = self.now;
        let server = self.servers.get_mut(&sid).expect("it is there");
        if server.alive {
            return;
        }
        server.alive = true;
        server.elections = Elections::new(&params(sid), self.committed.clone(), None);
        server.out = Outbox::new(seed);
        server.accepted = 0;
        server.role_deadline = None;
        assert_eq!(server.elections.next_timeout(), None, "at {now}");
        self.start_election(sid);
    }

    fn start_election(&mut self, sid: Sid) {
        let now = self.now;
        let server = self.servers.get_mut(&sid).expect("it is there");
        server.state = PeerState::Looking;
        server.established = false;
        let candidacy = Candidacy {
            zxid: server.zxid,
            current_epoch: server.current_epoch,
            observer: server.observer,
        };
        let events = server.elections.start(candidacy, now, &mut server.out);
        self.after(sid, events);
    }

    fn crash(&mut self, sid: Sid) {
        let server = self.servers.get_mut(&sid).expect("it is there");
        if !server.alive {
            return;
        }
        server.alive = false;
        server.state = PeerState::Looking;
        server.established = false;
        let (life, open) = (server.incarnation, std::mem::take(&mut server.open));
        server.incarnation += 1;
        self.last_words.retain(|&(from, _), _| from != sid);
        for conn in open {
            self.close_end((sid, life, conn));
        }
        self.lose_roles();
    }

    /// Executes a server's effects and handles its election events.
    fn after(&mut self, sid: Sid, events: Vec<ElectionEvent>) {
        for event in events {
            match event {
                ElectionEvent::Decided { state, vote } => {
                    self.decisions += 1;
                    let server = self.servers.get_mut(&sid).expect("it is there");
                    server.state = state;
                    server.leader = vote.leader;
                    server.role_deadline = Some(self.now + ROLE_TIMEOUT_MS);
                    assert_eq!(state == PeerState::Leading, vote.leader == sid);
                    assert_eq!(state == PeerState::Observing, server.observer);
                    assert!(self.committed.is_voter(vote.leader));
                }
                ElectionEvent::SupporterLooking { .. } => {}
                ElectionEvent::NewerConfig(text) => panic!("unexpected configuration {text}"),
                ElectionEvent::LeaderLooking { to } => assert_eq!(to, None, "no leader hands over"),
                ElectionEvent::LeftBehind(_) => panic!("no membership changes"),
                ElectionEvent::HandOverDone => panic!("no leader hands over"),
            }
        }
        self.execute_effects(sid);
        self.establish();
    }

    fn execute_effects(&mut self, sid: Sid) {
        loop {
            let server = self.servers.get_mut(&sid).expect("it is there");
            let Some(effect) = server.out.pop() else {
                break;
            };
            let life = server.incarnation;
            match effect {
                Effect::Dial {
                    conn,
                    sid: to,
                    timeout_ms,
                    ..
                } => {
                    server.open.insert(conn);
                    self.dial((sid, life, conn), to, timeout_ms);
                }
                Effect::Send { conn, bytes } => {
                    assert!(server.open.contains(&conn), "it has closed {conn:?}");
                    self.send((sid, life, conn), bytes);
                }
                Effect::Remark { .. } => {}
                Effect::Close { conn } => {
                    assert!(server.open.remove(&conn), "it has closed {conn:?}");
                    self.close_end((sid, life, conn));
                }
                other => panic!("not for an election: {other:?}"),
            }
        }
    }

    fn dial(&mut self, from: ConnectionEnd, to: Sid, timeout_ms: u64) {
        let latency = self.latency();
        let at = self.now + latency;
        let cut_off = |sid| {
            self.isolated
                .get(&sid)
                .is_some_and(|&until| self.now < until)
        };
        if cut_off(from.0) || cut_off(to) {
            // The connection attempt either times out or is refused.
            let timeout = [0, timeout_ms][self.rng.random(2) as usize];
            return self.at(at + timeout, Event::Closed(from));
        }
        let target = self.servers.get_mut(&to);
        let Some(target) = target.filter(|target| target.alive) else {
            return self.at(at, Event::Closed(from));
        };
        target.accepted += 1;
        let conn = ConnId::accepted(target.accepted);
        target.open.insert(conn);
        let (side, java) = ((to, target.incarnation, conn), target.java);
        let pipe = self.pipes.len();
        self.pipes.push(Pipe {
            sides: [from, side],
            not_before: [at; 2],
            broken: false,
        });
        self.pipe_of.insert(from, (pipe, 0));
        self.pipe_of.insert(side, (pipe, 1));
        self.at(at, Event::Accepted(side));
        self.at(at, Event::Dialed(from));
        if java && from.0 > to {
            self.replay_last_frame(side, from.0);
        }
    }

    fn replay_last_frame(&mut self, side: ConnectionEnd, to: Sid) {
        if let Some(words) = self.last_words.get(&(side.0, to)).cloned() {
            self.transmit(side, words);
        }
    }

    fn send(&mut self, side: ConnectionEnd, bytes: Vec<u8>) {
        let Some(&(pipe, index)) = self.pipe_of.get(&side) else {
            return;
        };
        let to = self.pipes[pipe].sides[1 - index].0;
        // An optional handshake precedes the frames.
        let greeting = match InitialMessage::read(&bytes) {
            Ok(Some((_, length))) if bytes[0] == 0xff => length,
            _ => 0,
        };
        let mut frames = bytes;
        let greeting: Vec<u8> = frames.drain(..greeting).collect();
        if !greeting.is_empty() {
            self.transmit(side, greeting);
            if self.servers[&side.0].java && side.0 > to {
                self.replay_last_frame(side, to);
            }
        }
        let mut rest = &frames[..];
        while let Some((length, _)) = rest.split_first_chunk() {
            let (frame, behind) = rest.split_at(4 + u32::from_be_bytes(*length) as usize);
            self.frames += 1;
            self.last_words.insert((side.0, to), frame.to_vec());
            rest = behind;
        }
        self.transmit(side, frames);
    }

    /// Delivers bytes in order, in random chunks.
    fn transmit(&mut self, side: ConnectionEnd, bytes: Vec<u8>) {
        let (pipe, index) = self.pipe_of[&side];
        let mut rest = VecDeque::from(bytes);
        while !rest.is_empty() {
            let cut = 1 + self.rng.random(rest.len() as u64 * 2) as usize;
            let piece = rest.drain(..cut.min(rest.len())).collect();
            let latency = self.latency();
            let (at, to) = {
                let pipe = &mut self.pipes[pipe];
                let at = (self.now + latency).max(pipe.not_before[index]);
                pipe.not_before[index] = at;
                (at, pipe.sides[1 - index])
            };
            self.at(at, Event::Bytes(pipe, to, piece));
        }
    }

    /// Closes one end. The other end notices after the bytes in flight.
    fn close_end(&mut self, side: ConnectionEnd) {
        let Some(&(pipe, index)) = self.pipe_of.get(&side) else {
            return;
        };
        let latency = self.latency();
        let at = (self.now + latency).max(self.pipes[pipe].not_before[index]);
        let to = self.pipes[pipe].sides[1 - index];
        self.at(at, Event::Closed(to));
    }

    /// Breaks a random connection and drops the bytes in flight.
    fn break_one(&mut self) {
        let working: Vec<usize> = (0..self.pipes.len())
            .filter(|&pipe| !self.pipes[pipe].broken)
            .collect();
        let Some(&pipe) = working.get(self.rng.random(working.len() as u64) as usize) else {
            return;
        };
        self.break_pipe(pipe);
    }

    /// Partitions a server from all others for a while.
    fn isolate(&mut self, sid: Sid) {
        let until = self.now + self.rng.random(3000);
        self.isolated.insert(sid, until);
        for pipe in 0..self.pipes.len() {
            if !self.pipes[pipe].broken && self.pipes[pipe].sides.iter().any(|side| side.0 == sid) {
                self.break_pipe(pipe);
            }
        }
    }

    fn break_pipe(&mut self, pipe: usize) {
        self.pipes[pipe].broken = true;
        for (side, not_before) in [0, 1].map(|i| {
            (
                self.pipes[pipe].sides[i],
                self.pipes[pipe].not_before[1 - i],
            )
        }) {
            let at = (self.now + self.latency() * 3).max(not_before);
            self.at(at, Event::Closed(side));
        }
    }

    /// Establishes a leader that a quorum follows, and admits later followers.
    fn establish(&mut self) {
        for leader in self.sids() {
            if self.servers[&leader].state != PeerState::Leading {
                continue;
            }
            let with = self.followers(leader);
            if !self.committed.contains_quorum(&with) {
                continue;
            }
            if !self.servers[&leader].established {
                self.epoch += 1;
                self.servers
                    .get_mut(&leader)
                    .expect("it leads")
                    .current_epoch = self.epoch;
            }
            let (epoch, zxid) = {
                let leader = &self.servers[&leader];
                (leader.current_epoch, leader.zxid)
            };
            for sid in with {
                let server = self.servers.get_mut(&sid).expect("it follows");
                if std::mem::replace(&mut server.established, true) {
                    continue;
                }
                server.role_deadline = None;
                (server.current_epoch, server.zxid) = (epoch, zxid);
                let vote = crate::vote::Vote {
                    epoch,
                    ..server.elections.current_vote().expect("it has decided")
                };
                server
                    .elections
                    .publish(server.state, vote, self.now, &mut server.out);
                self.execute_effects(sid);
            }
        }
    }

    /// The leader and the servers that have decided for it.
    fn followers(&self, leader: Sid) -> BTreeSet<Sid> {
        self.servers
            .iter()
            .filter(|(_, s)| s.alive && s.state != PeerState::Looking && s.leader == leader)
            .map(|(&sid, _)| sid)
            .collect()
    }

    /// Times out servers that have lost their leader or quorum. Leaders go first, since their
    /// followers depend on them.
    fn lose_roles(&mut self) {
        let mut sids = self.sids();
        sids.sort_by_key(|sid| self.servers[sid].state != PeerState::Leading);
        for sid in sids {
            let server = &self.servers[&sid];
            if !server.alive || !server.established {
                continue;
            }
            let whole = if server.state == PeerState::Leading {
                self.committed.contains_quorum(&self.followers(sid))
            } else {
                self.servers[&server.leader].established
            };
            if !whole {
                let at = self.now + self.rng.random(30);
                let server = self.servers.get_mut(&sid).expect("it is there");
                (server.state, server.established) = (PeerState::Looking, false);
                server.role_deadline = Some(at);
            }
        }
    }

    /// Injects random faults until `end`.
    fn inject_faults(&mut self, end: u64) {
        while self.now < end {
            let pause = 1 + self.rng.random(400);
            self.run(self.now + pause);
            let sids = self.sids();
            let sid = sids[self.rng.random(sids.len() as u64) as usize];
            match self.rng.random(6) {
                0 => {
                    self.crash(sid);
                    let at = self.now + self.rng.random(1500);
                    self.at(at, Event::Restart(sid));
                }
                1 if self.servers[&sid].alive => {
                    // The server abandons its role.
                    self.servers
                        .get_mut(&sid)
                        .expect("it is there")
                        .role_deadline = None;
                    self.start_election(sid);
                    self.lose_roles();
                }
                2 => {
                    self.servers.get_mut(&sid).expect("it is there").zxid += 1;
                }
                3 => self.isolate(sid),
                _ => self.break_one(),
            }
        }
    }

    /// Whether all servers name the same leader, and that server leads.
    fn agree(&self) -> bool {
        let mut leaders = self.servers.values().map(|server| {
            (server.alive && server.established && server.state != PeerState::Looking)
                .then_some(server.leader)
        });
        let first = leaders.next().expect("there are servers");
        let leads = first.is_some_and(|l| self.servers[&l].state == PeerState::Leading);
        leads && leaders.all(|leader| leader == first)
    }

    /// Runs until all servers agree, and returns the time taken in ms.
    fn run_until_agreed(&mut self) -> u64 {
        let begin = self.now;
        self.isolated.clear();
        for sid in self.sids() {
            self.start(sid);
        }
        while !self.agree() {
            self.run(self.now + 5);
            assert!(
                self.now - begin < 120_000,
                "no leader: {:?}",
                self.servers
                    .iter()
                    .map(|(sid, s)| (sid, s.alive, s.state, s.leader, s.established))
                    .collect::<Vec<_>>()
            );
        }
        self.now - begin
    }
}

#[test]
fn all_agree_on_a_leader_once_faults_end() {
    let mut times = Vec::new();
    for seed in 0..60 {
        println!("seed {seed}");
        let voters = [3, 5, 7][seed as usize % 3];
        let mut storm = ElectionSimulation::new(seed, voters, seed as i64 % 2);
        storm.inject_faults(10_000);
        times.push(storm.run_until_agreed());
        // A stable ensemble stays quiet.
        let (frames, decisions) = (storm.frames, storm.decisions);
        storm.run(storm.now + 5_000);
        let (frames, decisions) = (storm.frames - frames, storm.decisions - decisions);
        assert!(storm.agree());
        assert_eq!(decisions, 0);
        assert!(frames < 100, "{frames} frames in peace");
        storm.run(storm.now + 120_000);
        let frames = storm.frames;
        storm.run(storm.now + 120_000);
        assert_eq!(storm.frames, frames, "in peace");
    }
    times.sort_unstable();
    println!("ms until all agree: {times:?}");
    assert!(times[times.len() / 2] < 1_000, "half of them are quick");
    // An attempt to connect to an isolated server takes up to 5 s to fail.
    assert!(times[times.len() - 1] < 10_000, "and none is slow");
}

/// If all connections are up when the leader fails, the others elect a new one within two or three
/// messages.
#[test]
fn failed_leader_is_replaced_within_a_few_messages() {
    let mut all = Vec::new();
    for seed in 0..40 {
        println!("seed {seed}");
        let mut storm = ElectionSimulation::new(seed, [3, 5][seed as usize % 2], 0);
        storm.delay = 2;
        storm.run_until_agreed();
        storm.run(storm.now + 3_000);
        let leader = storm.servers[&1].leader;
        let frames = storm.frames;
        storm.crash(leader);
        let begin = storm.now;
        let others = |storm: &ElectionSimulation| {
            let alive = storm.servers.values().filter(|server| server.alive);
            alive
                .clone()
                .all(|server| server.established && server.leader != leader)
        };
        while !others(&storm) {
            storm.run(storm.now + 1);
            assert!(storm.now - begin < 10_000);
        }
        assert!(storm.frames - frames < 80);
        all.push(storm.now - begin);
    }
    all.sort_unstable();
    println!(
        "ms until all follow another leader, of which 0 to 30 pass until they notice: {all:?}"
    );
    assert!(all[all.len() / 2] < 60, "{all:?}");
}

#[test]
fn simulation_is_deterministic() {
    let run = || {
        let mut storm = ElectionSimulation::new(7, 5, 1);
        storm.inject_faults(10_000);
        storm.run_until_agreed();
        (storm.now, storm.frames, storm.decisions, storm.sequence)
    };
    assert_eq!(run(), run());
    let unlike = vote(1, 2, 3, 4);
    assert_ne!(unlike, vote(1, 2, 3, 5));
}
