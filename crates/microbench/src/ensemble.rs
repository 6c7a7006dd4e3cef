//! Benchmarks a leader and two followers without sockets or logs. A count is the sum over all three.

use crate::IterationCounts;
use crate::node::{NOW, REPLY_HEADER_BYTES, STAT_BYTES, connect, handshake, set_frame};
use crate::samples::{self, NODES};
use std::collections::BTreeMap;
use std::sync::Arc;
use zooid_node::member::{Member, MemberOutput};
use zooid_node::{ClockReading, Conn, ServerState, Settings, Submission};
use zooid_zab::{ConnId, Effect, Input, PeerSettings, RecoveredPeerState, Role};

const MEMBERS: usize = 3;
const CONFIG: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=0";

/// The pipeline depth of each member's client.
const PIPELINE_DEPTH: usize = 16;

/// A member with one client.
struct Server {
    member: Member,
    conn: Conn,
    out: Vec<u8>,
    submits: Vec<Submission>,
    /// The other end of each connection to a member.
    handles: BTreeMap<ConnId, (usize, ConnId)>,
}

impl Server {
    fn new(index: usize) -> Server {
        let tree = samples::tree();
        let boot = RecoveredPeerState {
            params: PeerSettings::of(index as i64 + 1),
            config: CONFIG.to_owned(),
            next_config: None,
            accepted_epoch: 0,
            current_epoch: 0,
            last_zxid: tree.last_processed_zxid(),
            log: Vec::new(),
            recent: Vec::new(),
            may_have_lost_data: false,
            origin: Default::default(),
        };
        let settings = Settings {
            server_id: index as u8 + 1,
            ..Settings::default()
        };
        let shared = Arc::new(ServerState::new(settings, tree, NOW));
        Server {
            member: Member::new(shared.clone(), boot, NOW),
            conn: connect(&shared),
            out: Vec::new(),
            submits: Vec::new(),
            handles: BTreeMap::new(),
        }
    }

    fn receive(&mut self, input: &[u8], now: ClockReading) {
        let result = (self.conn).handle_input(input, now, &mut self.out, &mut self.submits);
        assert_eq!(result.consumed, input.len());
        for request in self.submits.drain(..) {
            self.member.accept(request, now);
        }
    }
}

struct Ensemble {
    servers: [Server; MEMBERS],
    /// The members that have had input since they were last polled.
    has_input: [bool; MEMBERS],
    now: ClockReading,
}

impl Ensemble {
    fn new() -> Ensemble {
        let mut ensemble = Ensemble {
            servers: std::array::from_fn(Server::new),
            has_input: [false; MEMBERS],
            now: NOW,
        };
        for _ in 0..50 {
            ensemble.now.mono_ms += 10;
            for server in &mut ensemble.servers {
                server.member.tick(ensemble.now);
            }
            ensemble.has_input.fill(true);
            ensemble.settle();
        }
        let role = ensemble.servers[0].member.role();
        assert!(matches!(role, Role::Following { serving: true, .. }));
        let (frame, reply_bytes) = handshake();
        ensemble.write(&vec![frame; MEMBERS], reply_bytes);
        ensemble
    }

    /// Sends each input to the member with its index, and checks the length of the replies.
    fn write(&mut self, inputs: &[Vec<u8>], expected: usize) {
        for (index, input) in inputs.iter().enumerate() {
            self.servers[index].out.clear();
            self.servers[index].receive(input, self.now);
            self.has_input[index] = true;
        }
        self.settle();
        for server in &self.servers[..inputs.len()] {
            assert_eq!(server.out.len(), expected);
        }
    }

    fn settle(&mut self) {
        while let Some(index) = self.has_input.iter().position(|&it| it) {
            self.has_input[index] = false;
            self.poll(index);
        }
    }

    fn input(&mut self, index: usize, input: Input<'_>) {
        self.servers[index].member.input(input, self.now);
        self.has_input[index] = true;
    }

    fn poll(&mut self, index: usize) {
        let mut persisted = None;
        while let Some(output) = self.servers[index].member.poll_output(self.now) {
            match output {
                MemberOutput::Disk(job) => persisted = Some(job.token),
                MemberOutput::Effect(effect) => self.execute(index, effect),
            }
        }
        if let Some(token) = persisted {
            self.input(index, Input::Persisted { token });
        }
        if self.servers[index].member.take_woken().len() > 0 {
            self.servers[index].receive(&[], self.now);
            self.has_input[index] = true;
        }
    }

    fn execute(&mut self, index: usize, effect: Effect) {
        match effect {
            Effect::Dial {
                conn, sid, port, ..
            } => {
                let to = sid as usize - 1;
                let accepted = ConnId::accepted(self.servers[to].handles.len() as u64);
                self.servers[index].handles.insert(conn, (to, accepted));
                self.servers[to].handles.insert(accepted, (index, conn));
                self.input(
                    to,
                    Input::Accepted {
                        conn: accepted,
                        port,
                    },
                );
                self.input(index, Input::Dialed { conn });
            }
            Effect::Send { conn, ref bytes } => {
                let (to, conn) = self.servers[index].handles[&conn];
                self.input(to, Input::Received { conn, bytes });
            }
            Effect::Close { conn } => {
                let (to, conn) = self.servers[index].handles[&conn];
                self.input(to, Input::Closed { conn });
            }
            _ => {}
        }
    }
}

/// One set through a follower.
pub(crate) fn set(times: IterationCounts) {
    let mut ensemble = Ensemble::new();
    let frames = [set_frame(&samples::path(1))];
    times.each(|_| ensemble.write(&frames, REPLY_HEADER_BYTES + STAT_BYTES));
}

pub(crate) fn set_many(times: IterationCounts) {
    let frame = |number| set_frame(&samples::path(number % NODES));
    pipelined(times, frame, STAT_BYTES);
}

pub(crate) fn create_many(times: IterationCounts) {
    let frame =
        |number| samples::frame(1, &samples::create_request(&samples::path(NODES + number)));
    pipelined(times, frame, 4 + samples::path(0).len());
}

/// Sends a full pipeline to every member in each round.
fn pipelined(times: IterationCounts, frame: impl Fn(u64) -> Vec<u8>, body_bytes: usize) {
    let mut ensemble = Ensemble::new();
    let mut frames = (0..).map(frame);
    let mut pipeline = || Vec::from_iter(frames.by_ref().take(PIPELINE_DEPTH)).concat();
    let rounds: Vec<_> = (0..times.most)
        .map(|_| [(); MEMBERS].map(|()| pipeline()))
        .collect();
    let expected = PIPELINE_DEPTH * (REPLY_HEADER_BYTES + body_bytes);
    times.each(|round| ensemble.write(&rounds[round as usize], expected));
}
