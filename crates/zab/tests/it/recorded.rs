//! Replays traffic between 3.9.5 servers, captured by `tests/recorded/record.py`. Every packet must
//! decode and encode back to the same bytes, and a peer that replaces either side must send what
//! that side sent.

use zooid_proto::members::Membership;
use zooid_proto::quorum::{
    LeaderPacket, LearnerPacket, Limits, PacketDecoder, SnapshotDecoder, SnapshotEncoder,
    SnapshotItem, kind,
};
use zooid_proto::vote::{FrameDecoder, InitialMessage, Notification};
use zooid_zab::{ConnId, Effect, Input, Port, Proposal, RecoveredPeerState, Role};

use crate::harness::{Harness, ack, boot, notification, unhex};

macro_rules! recorded {
    ($($name:literal)*) => {
        [$(($name, include_str!(concat!("../recorded/", $name, ".txt")))),*]
    };
}

/// The captures cover follower 1 and observer 4 of leader 2; follower 3, first empty and later
/// rejoining; and server 2 following 3 with transactions that no other server has.
const CONVERSATIONS: [(&str, &str); 5] = recorded!("empty-diff" "snap" "observer" "diff" "trunc");

const ELECTIONS: [(&str, &str); 3] = recorded!("election-1" "election-2" "election-3");

/// Splits a capture into chunks by direction. `true` marks those from the side that connected.
fn pieces(text: &str) -> Vec<(bool, Vec<u8>)> {
    let piece = |line: &str| (line.starts_with('>'), unhex(&line[1..]));
    text.lines().map(piece).collect()
}

fn one_side(text: &str, opener: bool) -> Vec<u8> {
    let own = pieces(text).into_iter().filter(|piece| piece.0 == opener);
    own.flat_map(|piece| piece.1).collect()
}

/// A packet's type, zxid and complete bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RecordedPacket {
    kind: i32,
    zxid: i64,
    bytes: Vec<u8>,
}

/// Incrementally decodes the stream from a leader or a learner.
struct PacketReader {
    learner: bool,
    /// The harness does not stream snapshots.
    states: bool,
    decoder: PacketDecoder,
    snapshot: Option<SnapshotDecoder>,
}

impl PacketReader {
    fn new(learner: bool) -> PacketReader {
        PacketReader {
            learner,
            states: true,
            decoder: PacketDecoder::new(Limits::default()),
            snapshot: None,
        }
    }

    /// Returns the packets that are complete so far, encoded again. A snapshot is part of its SNAP
    /// packet.
    fn feed(&mut self, bytes: &[u8]) -> Vec<RecordedPacket> {
        let mut all: Vec<RecordedPacket> = Vec::new();
        match &mut self.snapshot {
            Some(snapshot) => snapshot.push(bytes),
            None => self.decoder.push(bytes),
        }
        loop {
            if let Some(snapshot) = &mut self.snapshot {
                let written = reencoded(snapshot);
                self.decoder.push(&snapshot.take_rest());
                self.snapshot = None;
                all.last_mut().expect("SNAP").bytes.extend(written);
            }
            let Some(packet) = self.decoder.next_packet().unwrap() else {
                return all;
            };
            let (kind, zxid) = (packet.kind, packet.zxid);
            let mut bytes = Vec::new();
            if self.learner {
                LearnerPacket::read(packet).unwrap().encode(&mut bytes);
            } else {
                LeaderPacket::read(packet).unwrap().encode(&mut bytes);
            }
            all.push(RecordedPacket { kind, zxid, bytes });
            if kind == kind::SNAP && self.states {
                let mut snapshot = SnapshotDecoder::new(Limits::default());
                snapshot.push(&self.decoder.take_rest());
                self.snapshot = Some(snapshot);
            }
        }
    }
}

/// Decodes a snapshot, which must be complete, and encodes it again.
fn reencoded(decoder: &mut SnapshotDecoder) -> Vec<u8> {
    let (mut sessions, mut acls, mut nodes) = ((0, Vec::new()), (0, Vec::new()), Vec::new());
    let encoder = SnapshotEncoder;
    loop {
        match decoder.next_item().unwrap().expect("the whole state") {
            SnapshotItem::Session(session) => {
                sessions.0 += 1;
                encoder.session(session, &mut sessions.1);
            }
            SnapshotItem::Acl { id, acl } => {
                acls.0 += 1;
                encoder.acl(id, &acl, &mut acls.1);
            }
            SnapshotItem::Node(node) => encoder.node(&node, &mut nodes),
            SnapshotItem::End => break,
        }
    }
    let mut out = Vec::new();
    encoder.sessions(sessions.0, &mut out);
    out.append(&mut sessions.1);
    encoder.acls(acls.0, &mut out);
    out.append(&mut acls.1);
    out.append(&mut nodes);
    encoder.end(&mut out);
    out
}

/// All packets from one side.
fn packets_of(text: &str, learner: bool) -> Vec<RecordedPacket> {
    let bytes = one_side(text, learner);
    let packets = PacketReader::new(learner).feed(&bytes);
    let again: Vec<u8> = packets
        .iter()
        .flat_map(|packet| packet.bytes.clone())
        .collect();
    assert!(again == bytes, "what was read is not what is written");
    packets
}

fn kinds(packets: &[RecordedPacket]) -> Vec<(&'static str, String)> {
    let name = |packet: &RecordedPacket| (kind::name(packet.kind), format!("{:x}", packet.zxid));
    packets.iter().map(name).collect()
}

/// The parameters of a conversation, derived from its first packets.
struct Conversation {
    learner: Vec<RecordedPacket>,
    leader: Vec<RecordedPacket>,
    sid: i64,
    leads: i64,
    accepted: i64,
    current: i64,
    position: i64,
    epoch: i64,
    /// The configuration in NEWLEADER.
    config: String,
    config_version: i64,
}

impl Conversation {
    fn of(name: &str, text: &str) -> Conversation {
        let (learner, leader) = (packets_of(text, true), packets_of(text, false));
        let read = |packet: &RecordedPacket| {
            let mut decoder = PacketDecoder::new(Limits::default());
            decoder.push(&packet.bytes);
            let packet = decoder.next_packet().unwrap().expect("a packet");
            match LearnerPacket::read(packet).unwrap() {
                LearnerPacket::Info { info, .. } => (
                    info.sid.expect("a number"),
                    info.config_version.expect("a version"),
                ),
                LearnerPacket::AckEpoch { current_epoch, .. } => {
                    (current_epoch.map_or(-1, i64::from), 0)
                }
                other => panic!("{other:?}"),
            }
        };
        let (sid, config_version) = read(&learner[0]);
        let accepted = learner[0].zxid >> 32;
        let (told, _) = read(&learner[1]);
        let newleader = leader.iter().find(|packet| packet.kind == kind::NEW_LEADER);
        let newleader = newleader.expect("NEWLEADER");
        let config = String::from_utf8(newleader.bytes[16..newleader.bytes.len() - 4].to_vec());
        Conversation {
            sid,
            leads: if name == "trunc" { 3 } else { 2 },
            accepted,
            current: if told < 0 { accepted } else { told },
            position: learner[1].zxid,
            epoch: leader[0].zxid >> 32,
            config: config.expect("text"),
            config_version,
            learner,
            leader,
        }
    }

    /// The boot state of server `sid`, with this conversation's membership at `version`.
    fn boot(&self, sid: i64, log: &[(i64, i64)], version: i64) -> RecoveredPeerState {
        let mut boot = boot(sid, 3, log);
        let end = self.config.rfind("version=").expect("a version");
        boot.config = format!("{}version={version:x}", &self.config[..end]);
        boot.params.reconfig = true;
        boot
    }
}

/// Makes the peer imitate Java, since that model must match the captures too.
#[cfg(feature = "mutations")]
fn imitate(harness: &mut Harness, java: bool) {
    if java {
        harness.peer.imitate(zooid_zab::java::JavaRelease::V3_9);
    }
}

/// A peer can imitate Java only with the `mutations` feature.
#[cfg(not(feature = "mutations"))]
fn imitate(_: &mut Harness, _: bool) {}

/// Every conversation, once for a Zooid peer and once for the Java model.
fn conversations() -> impl Iterator<Item = (&'static str, &'static str, bool)> {
    let models = [false, true].into_iter();
    models.flat_map(|java| CONVERSATIONS.map(|(name, text)| (name, text, java)))
}

/// Delivers another server's vote, on a connection opened by either side.
fn vote(harness: &mut Harness, from: i64, n: u64, state: i32, vote: [i64; 4]) {
    let dialed = harness.done.iter().find_map(|effect| match effect {
        Effect::Dial {
            conn, port, sid, ..
        } if *port == Port::Election && *sid == from => Some(*conn),
        _ => None,
    });
    let own = harness.peer.status().sid;
    let [leader, zxid, _, epoch] = vote;
    match dialed.filter(|_| own > from) {
        Some(conn) => {
            harness.input(Input::Dialed { conn });
            let bytes = notification(3, state, vote);
            let bytes = &bytes[..];
            harness.input(Input::Received { conn, bytes });
        }
        None => harness.vote(from, n, state, leader, zxid, epoch),
    }
}

#[test]
fn recorded_conversations_round_trip() {
    for (name, text) in CONVERSATIONS {
        let conversation = Conversation::of(name, text);
        assert!(
            conversation.learner.len() > 3 && conversation.leader.len() > 5,
            "{name}"
        );
        let members = Membership::parse(&conversation.config, false).unwrap();
        assert_eq!(members.to_string(), conversation.config, "{name}");
    }
}

#[test]
fn recorded_elections_round_trip() {
    for (name, text) in ELECTIONS {
        let opener = one_side(text, true);
        let (hello, end) = InitialMessage::read(&opener).unwrap().expect("a hello");
        let mut written = Vec::new();
        hello.encode(false, &mut written);
        assert_eq!(written, opener[..end], "{name}");
        for frames in [&opener[end..], &one_side(text, false)] {
            let mut decoder = FrameDecoder::new();
            decoder.push(frames);
            let mut written = Vec::new();
            while let Some(body) = decoder.next_frame().unwrap() {
                let vote = Notification::read(body).unwrap();
                assert_eq!(vote.version, 2);
                vote.encode_frame(&mut written);
            }
            assert!(!frames.is_empty() && written == frames, "{name}");
        }
    }
}

/// The packets that a learner originates, as opposed to those that it forwards for clients.
fn own_packets(packets: &[RecordedPacket], pings: bool) -> Vec<(&'static str, String)> {
    let own = |packets: &&RecordedPacket| match packets.kind {
        kind::REQUEST | kind::REVALIDATE => false,
        kind::PING => pings,
        _ => !pings,
    };
    kinds(&packets.iter().filter(own).cloned().collect::<Vec<_>>())
}

#[test]
fn learner_sends_the_same_packets_as_java() {
    for (name, text, java) in conversations() {
        let conversation = Conversation::of(name, text);
        let epoch = conversation.position >> 32;
        let first = epoch << 32 | 1;
        let log = [(first, conversation.position)];
        let log = if conversation.position > 0 {
            &log[..]
        } else {
            &[]
        };
        let mut boot = conversation.boot(conversation.sid, log, conversation.config_version);
        boot.accepted_epoch = conversation.accepted;
        boot.current_epoch = conversation.current;
        boot.params.observer = name == "observer";
        let mut harness = Harness::new(boot);
        imitate(&mut harness, java);
        for voter in (1..=3).filter(|voter| *voter != conversation.sid) {
            let state = if voter == conversation.leads { 2 } else { 1 };
            let n = voter as u64;
            vote(&mut harness, voter, n, state, [conversation.leads, 0, 1, 0]);
        }
        harness.pass(300);
        let follows = match harness.role() {
            Role::Following { leader, .. } | Role::Observing { leader, .. } => leader,
            other => panic!("{name}: {other:?}"),
        };
        assert_eq!(follows, conversation.leads, "{name}");
        let conn = *harness.quorum.last().expect("it dials its leader");
        harness.input(Input::Dialed { conn });
        let (mut reader, mut packets) = (PacketReader::new(true), Vec::new());
        for (_, bytes) in pieces(text).iter().filter(|piece| !piece.0) {
            harness.input(Input::Received { conn, bytes });
            packets.extend(reader.feed(&unhex(&harness.take(conn))));
        }
        for pings in [false, true] {
            let wanted = own_packets(&conversation.learner, pings);
            assert_eq!(own_packets(&packets, pings), wanted, "{name}");
        }
        assert_eq!(packets[..2], conversation.learner[..2], "{name}");
        let committed = |packets: &&RecordedPacket| {
            matches!(
                packets.kind,
                kind::COMMIT | kind::COMMIT_AND_ACTIVATE | kind::INFORM | kind::INFORM_AND_ACTIVATE
            )
        };
        let committed: Vec<i64> = conversation
            .leader
            .iter()
            .filter(committed)
            .map(|packet| packet.zxid)
            .collect();
        assert_eq!(harness.applied(), committed, "{name}");
    }
}

/// The transaction of a PROPOSAL, INFORM or INFORMANDACTIVATE.
fn transaction(recorded: &RecordedPacket) -> Option<Proposal> {
    let mut decoder = PacketDecoder::new(Limits::default());
    decoder.push(&recorded.bytes);
    match LeaderPacket::read(decoder.next_packet().ok()??).ok()? {
        LeaderPacket::Proposal { zxid, txn }
        | LeaderPacket::Inform { zxid, txn }
        | LeaderPacket::InformAndActivate { zxid, txn, .. } => Some(Proposal {
            zxid,
            bytes: txn.into_owned().into(),
        }),
        _ => None,
    }
}

/// A leader with one other follower and all transactions that precede the conversation.
struct Leading {
    harness: Harness,
    helper: ConnId,
    conn: ConnId,
    proposed: i64,
}

impl Leading {
    fn new(name: &str, conversation: &Conversation, java: bool) -> Leading {
        let first = |packet: &RecordedPacket| transaction(packet).map(|txn| txn.zxid);
        let before = conversation.epoch - 1;
        let log = match conversation
            .leader
            .iter()
            .find(|packet| packet.kind == kind::TRUNC)
        {
            Some(trunc) => vec![(before << 32 | 1, trunc.zxid)],
            None => Vec::new(),
        };
        let version = match Membership::parse(&conversation.config, false)
            .unwrap()
            .version
        {
            version if version >> 32 == conversation.epoch => 0,
            version => version,
        };
        let mut harness = Harness::new(conversation.boot(conversation.leads, &log, version));
        imitate(&mut harness, java);
        let last = log.last().map_or(0, |run| run.1);
        vote(&mut harness, 1, 1, 0, [conversation.leads, last, 1, before]);
        harness.pass(300);
        assert!(matches!(harness.role(), Role::Leading { .. }), "{name}");
        let helper = if conversation.sid == 1 { 3 } else { 1 };
        let helper = harness.join(50, helper, before, before as i32, last);
        harness.give(helper, &ack(conversation.epoch << 32));
        assert!(
            matches!(harness.role(), Role::Leading { serving: true, .. }),
            "{name}: {:?}",
            harness.role()
        );
        let mut leading = Leading {
            harness,
            helper,
            conn: ConnId::accepted(60),
            proposed: conversation.epoch << 32,
        };
        let sync = conversation.leader.iter().find(|packet| {
            matches!(packet.kind, kind::DIFF | kind::SNAP) && packet.zxid > conversation.epoch << 32
        });
        let known = conversation.leader.iter().filter_map(transaction);
        let known: Vec<Proposal> = known.collect();
        if let Some(upto) = sync.map(|packet| packet.zxid) {
            let made_up = |zxid| match zxid == conversation.config_version {
                true => crate::members::config_txn(zxid, &conversation.config),
                false => crate::world::txn(zxid, 5, &[0; 8]),
            };
            while leading.proposed < upto {
                let zxid = leading.proposed + 1;
                let txn = known.iter().find(|txn| txn.zxid == zxid).cloned();
                leading.propose(txn.unwrap_or_else(|| made_up(zxid)));
                leading.agree(zxid);
            }
            if conversation
                .leader
                .iter()
                .any(|packet| packet.kind == kind::SNAP)
            {
                // Java found no log after its snapshot that was short enough.
                leading.harness.input(Input::LogStartsAt { zxid: upto });
            }
        }
        assert!(
            conversation
                .leader
                .iter()
                .any(|packet| first(packet).is_some()),
            "{name}"
        );
        leading.conn = leading.harness.accept(60);
        leading
    }

    fn propose(&mut self, txn: Proposal) {
        self.proposed = txn.zxid;
        self.harness.input(Input::Propose(txn));
    }

    /// Delivers the other follower's acknowledgement.
    fn agree(&mut self, zxid: i64) {
        let helper = self.helper;
        self.harness.give(helper, &ack(zxid));
    }

    /// Handles the learners' requests as a leader's state machine would.
    fn answer(&mut self) {
        for effect in self.harness.done.split_off(0) {
            match effect {
                Effect::Request { conn, request } if request.op == 9 => {
                    self.harness.input(Input::LearnerSync { conn });
                }
                Effect::Revalidate { conn, session, .. } => {
                    let valid = true;
                    self.harness.input(Input::Revalidated {
                        conn,
                        session,
                        valid,
                    });
                }
                _ => {}
            }
        }
    }
}

#[test]
fn leader_sends_the_same_packets_as_java() {
    for (name, text, java) in conversations() {
        let conversation = Conversation::of(name, text);
        let mut leading = Leading::new(name, &conversation, java);
        leading.harness.done.clear();
        let conn = leading.conn;
        let (mut reader, mut packets) = (PacketReader::new(false), Vec::new());
        reader.states = false;
        let mut other = PacketReader::new(false);
        for (learner, bytes) in pieces(text) {
            if learner {
                let bytes = &bytes[..];
                leading.harness.input(Input::Received { conn, bytes });
            } else {
                for packet in other.feed(&bytes) {
                    if let Some(txn) = transaction(&packet)
                        && txn.zxid > leading.proposed
                    {
                        leading.propose(txn);
                    }
                    if leading.proposed >= packet.zxid && packet.kind != kind::PROPOSAL {
                        leading.agree(packet.zxid);
                    }
                }
            }
            leading.answer();
            let heard = leading.harness.take(conn);
            packets.extend(reader.feed(&unhex(&heard)));
        }
        let but_pings = |packets: &[RecordedPacket]| -> Vec<RecordedPacket> {
            let own = packets.iter().filter(|packet| packet.kind != kind::PING);
            own.cloned().collect()
        };
        let (packets, wanted) = (but_pings(&packets), but_pings(&conversation.leader));
        assert_eq!(kinds(&packets), kinds(&wanted), "{name}");
        // Compare byte for byte, except for the snapshot, which the driver writes.
        for (packets, wanted) in packets.iter().zip(&wanted) {
            if wanted.kind != kind::SNAP {
                assert_eq!(packets, wanted, "{name}");
            }
        }
    }
}
