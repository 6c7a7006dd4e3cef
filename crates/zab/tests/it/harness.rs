//! Drives a single peer, with the test acting as the remote end of every connection.

use zooid_proto::quorum::{LearnerInfo, LearnerPacket};
use zooid_zab::{
    ConnId, DiskOp, Effect, Input, Peer, PeerSettings, Port, Proposal, RecoveredPeerState, Role,
};

use crate::world::{self, txn};

/// A peer and a record of its effects. Disk operations complete at once unless they are held.
pub(crate) struct Harness {
    pub(crate) peer: Peer,
    pub(crate) now: u64,
    pub(crate) done: Vec<Effect>,
    /// The bytes sent on quorum connections that the test has not taken yet.
    pub(crate) sent: Vec<(ConnId, Vec<u8>)>,
    pub(crate) hold: bool,
    pub(crate) held: Vec<u64>,
    pub(crate) election: Vec<ConnId>,
    pub(crate) quorum: Vec<ConnId>,
}

pub(crate) fn boot(sid: i64, voters: i64, log: &[(i64, i64)]) -> RecoveredPeerState {
    let mut recent = Vec::new();
    for &(first, last) in log {
        recent.extend((first..=last).map(|zxid| txn(zxid, 5, &[0; 8])));
    }
    let last_zxid = log.last().map_or(0, |run| run.1);
    RecoveredPeerState {
        params: PeerSettings::of(sid),
        config: world::config(voters, 0, 0),
        next_config: None,
        accepted_epoch: last_zxid >> 32,
        current_epoch: last_zxid >> 32,
        last_zxid,
        log: log.to_vec(),
        recent,
        may_have_lost_data: false,
        origin: Default::default(),
    }
}

impl Harness {
    pub(crate) fn new(boot: RecoveredPeerState) -> Harness {
        let now = 1000;
        let mut harness = Harness {
            peer: Peer::new(boot, now),
            now,
            done: Vec::new(),
            sent: Vec::new(),
            hold: false,
            held: Vec::new(),
            election: Vec::new(),
            quorum: Vec::new(),
        };
        harness.effects();
        harness
    }

    pub(crate) fn input(&mut self, input: Input<'_>) {
        self.peer.handle(input, self.now);
        self.effects();
    }

    pub(crate) fn effects(&mut self) {
        while let Some(effect) = self.peer.poll_output() {
            match &effect {
                Effect::Dial { conn, port, .. } => match port {
                    Port::Election => self.election.push(*conn),
                    _ => self.quorum.push(*conn),
                },
                Effect::Send { conn, bytes } if self.quorum.contains(conn) => {
                    self.sent.push((*conn, bytes.clone()));
                }
                Effect::Disk { token, .. } => {
                    let token = *token;
                    if self.hold {
                        self.held.push(token);
                    } else {
                        self.peer.handle(Input::Persisted { token }, self.now);
                    }
                }
                _ => {}
            }
            self.done.push(effect);
        }
    }

    pub(crate) fn release(&mut self) {
        for token in std::mem::take(&mut self.held) {
            self.input(Input::Persisted { token });
        }
    }

    /// The disk operations requested so far.
    pub(crate) fn disk(&self) -> Vec<DiskOp> {
        let ops = self.done.iter().filter_map(|effect| match effect {
            Effect::Disk { op, .. } => Some(op.clone()),
            _ => None,
        });
        ops.collect()
    }

    pub(crate) fn applied(&self) -> Vec<i64> {
        let applied = self.done.iter().filter_map(|effect| match effect {
            Effect::Apply(proposal) => Some(proposal.zxid),
            _ => None,
        });
        applied.collect()
    }

    pub(crate) fn role(&self) -> Role {
        self.peer.status().role
    }

    /// Takes the bytes sent on `conn` since the last call.
    pub(crate) fn take(&mut self, conn: ConnId) -> String {
        let mut text = String::new();
        self.sent.retain(|(to, bytes)| {
            if *to == conn {
                text += &hex(bytes);
            }
            *to != conn
        });
        text
    }

    pub(crate) fn give(&mut self, conn: ConnId, packet: &str) {
        let bytes = unhex(packet);
        self.input(Input::Received {
            conn,
            bytes: &bytes,
        });
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        while let Some(due) = self.peer.poll_timeout().filter(|&due| due <= end) {
            self.now = due.max(self.now + 1);
            self.input(Input::Tick);
        }
        self.now = end;
    }

    /// Delivers a vote on an election connection from a server with a higher ID.
    pub(crate) fn vote(
        &mut self,
        from: i64,
        n: u64,
        state: i32,
        leader: i64,
        zxid: i64,
        epoch: i64,
    ) {
        let conn = ConnId::accepted(n);
        let port = Port::Election;
        if !self.election.contains(&conn) {
            self.election.push(conn);
            self.input(Input::Accepted { conn, port });
            let address = format!("127.0.0.1:{}", 21120 + from);
            let mut hello = (-65536i64).to_be_bytes().to_vec();
            hello.extend_from_slice(&from.to_be_bytes());
            hello.extend_from_slice(&(address.len() as i32).to_be_bytes());
            hello.extend_from_slice(address.as_bytes());
            self.input(Input::Received {
                conn,
                bytes: &hello,
            });
        }
        let frame = notification(3, state, [leader, zxid, 1, epoch]);
        self.input(Input::Received {
            conn,
            bytes: &frame,
        });
    }

    /// Makes server 1 follow server 2, and returns its connection to that leader.
    pub(crate) fn follow(boot: RecoveredPeerState) -> (Harness, ConnId) {
        let mut harness = Harness::new(boot);
        harness.vote(2, 1, 2, 2, 0, 0);
        harness.vote(3, 2, 1, 2, 0, 0);
        harness.pass(300);
        assert!(
            matches!(harness.role(), Role::Following { leader: 2, .. }),
            "{:?}",
            harness.role()
        );
        let conn = *harness.quorum.last().expect("it dials its leader");
        harness.input(Input::Dialed { conn });
        (harness, conn)
    }

    /// Makes server 3 the leader, elected by server 1.
    pub(crate) fn lead(boot: RecoveredPeerState) -> Harness {
        let (zxid, epoch) = (boot.last_zxid, boot.current_epoch);
        let mut harness = Harness::new(boot);
        for conn in harness.election.clone() {
            harness.input(Input::Dialed { conn });
        }
        let conn = harness.election[0];
        // Server 1 agrees with this server's vote.
        let frame = notification(3, 0, [3, zxid, 1, epoch]);
        harness.input(Input::Received {
            conn,
            bytes: &frame,
        });
        harness.pass(300);
        assert!(
            matches!(harness.role(), Role::Leading { .. }),
            "{:?}",
            harness.role()
        );
        harness
    }

    pub(crate) fn accept(&mut self, n: u64) -> ConnId {
        self.accept_on(Port::Quorum, n)
    }

    pub(crate) fn accept_on(&mut self, port: Port, n: u64) -> ConnId {
        let conn = ConnId::accepted(n);
        self.quorum.push(conn);
        self.input(Input::Accepted { conn, port });
        conn
    }

    /// Runs the handshake of server `sid` through ACKEPOCH, with a leader whose epoch will be
    /// `epoch`.
    pub(crate) fn join(
        &mut self,
        n: u64,
        sid: i64,
        accepted: i64,
        current: i32,
        zxid: i64,
    ) -> ConnId {
        let conn = self.accept(n);
        let mut bytes = Vec::new();
        LearnerPacket::Info {
            observer: sid > 3,
            accepted_epoch: accepted,
            info: LearnerInfo::new(sid, 0),
        }
        .encode(&mut bytes);
        self.input(Input::Received {
            conn,
            bytes: &bytes,
        });
        let leader_info = self.take(conn);
        assert!(
            leader_info.starts_with("00000011"),
            "LEADERINFO: {leader_info}"
        );
        let mut bytes = Vec::new();
        LearnerPacket::AckEpoch {
            last_zxid: zxid,
            current_epoch: Some(current),
        }
        .encode(&mut bytes);
        self.input(Input::Received {
            conn,
            bytes: &bytes,
        });
        conn
    }

    /// Counts what was sent on election connections after the first `since` effects.
    pub(crate) fn votes_sent(&self, since: usize) -> usize {
        let election = |effect: &&Effect| matches!(effect, Effect::Send { conn, .. } if self.election.contains(conn));
        self.done[since..].iter().filter(election).count()
    }

    pub(crate) fn closed(&self, conn: ConnId) -> bool {
        self.done.contains(&Effect::Close { conn })
    }
}

/// Encodes a notification from a server that knows `voters`. `vote` holds leader, zxid, round and
/// epoch.
pub(crate) fn notification(voters: i64, state: i32, vote: [i64; 4]) -> Vec<u8> {
    let config = world::config(voters, 0, 0);
    let mut body = state.to_be_bytes().to_vec();
    for field in vote {
        body.extend_from_slice(&field.to_be_bytes());
    }
    body.extend_from_slice(&2i32.to_be_bytes());
    body.extend_from_slice(&(config.len() as i32).to_be_bytes());
    body.extend_from_slice(config.as_bytes());
    let mut frame = (body.len() as i32).to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    frame
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text
        .bytes()
        .filter(|byte| !byte.is_ascii_whitespace())
        .collect();
    let pair = |pair: &[u8]| {
        let text = std::str::from_utf8(pair).expect("hex");
        u8::from_str_radix(text, 16).expect("hex")
    };
    digits.chunks(2).map(pair).collect()
}

pub(crate) fn bare(text: &str) -> String {
    text.split_whitespace().collect()
}

pub(crate) fn newleader(zxid: i64) -> String {
    let config = world::config(3, 0, 0);
    format!(
        "0000000a{zxid:016x}{:08x}{}ffffffff",
        config.len(),
        hex(config.as_bytes())
    )
}

pub(crate) fn ack(zxid: i64) -> String {
    format!("00000003{zxid:016x}ffffffffffffffff")
}

pub(crate) fn proposal(entry: &Proposal) -> String {
    let (zxid, bytes) = (entry.zxid, &entry.bytes);
    format!(
        "00000002{zxid:016x}{:08x}{}ffffffff",
        bytes.len(),
        hex(bytes)
    )
}

pub(crate) fn commit(zxid: i64) -> String {
    format!("00000004{zxid:016x}ffffffffffffffff")
}

pub(crate) const UPTODATE: &str = "0000000cffffffffffffffffffffffffffffffff";

/// The signature that ends a snapshot.
pub(crate) const SIGNATURE: &str = "0000000a42656e57617348657265";

impl Harness {
    /// Makes server 5 of five the leader, elected by servers 1 and 2.
    pub(crate) fn lead_of_five() -> Harness {
        let mut harness = Harness::new(boot(5, 5, &[]));
        for conn in harness.election.clone() {
            harness.input(Input::Dialed { conn });
        }
        let frame = notification(5, 0, [5, 0, 1, 0]);
        for conn in [harness.election[0], harness.election[1]] {
            harness.input(Input::Received {
                conn,
                bytes: &frame,
            });
        }
        harness.pass(300);
        assert!(matches!(harness.role(), Role::Leading { .. }));
        for (n, sid) in [(101, 1), (102, 2)] {
            let conn = harness.accept(n);
            let mut bytes = Vec::new();
            LearnerPacket::Info {
                observer: false,
                accepted_epoch: 0,
                info: LearnerInfo::new(sid, 0),
            }
            .encode(&mut bytes);
            harness.input(Input::Received {
                conn,
                bytes: &bytes,
            });
            harness.input(Input::Closed { conn });
        }
        harness
    }
}
