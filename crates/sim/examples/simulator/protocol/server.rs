//! One server of the search: the shipped peer, with a disk and the smallest state machine that can check it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use zooid_proto::quorum::{PacketDecoder, kind};
use zooid_proto::zxid::make;
use zooid_proto::{Jute, OpCode, Writer};
use zooid_zab::java::JavaRelease;
use zooid_zab::{
    ConnId, DiskOp, DiskOpId, Effect, Input, LearnerRequest, Peer, PeerSettings, Proposal, Role,
    Sid,
};

use super::checks::{Coverage, Invariant};
use super::scenario::{Implementation, Request, Scenario};
use super::storage::{Storage, decode_snapshot, encode_snapshot, request_number, transaction};

pub(super) type Packet = Arc<[u8]>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Port {
    Election,
    Quorum,
}

/// What can happen to a server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Event {
    /// The next start runs this.
    Install(Implementation),
    Start,
    Crash,
    Tick,
    Accepted(ConnId, Port),
    Dialed(ConnId),
    Received(ConnId, Packet),
    Closed(ConnId),
    /// The oldest disk operation completes.
    Persisted,
    Request(Request, Sent),
}

/// When a request was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Sent {
    /// Its position in the scenario.
    pub(super) number: i32,
    /// How many transactions were committed.
    pub(super) committed: usize,
}

/// What the rest of the ensemble sees of a server's step.
#[derive(Debug)]
pub(super) enum Output {
    Dial(ConnId, Sid, Port),
    Send(ConnId, Packet),
    Close(ConnId),
    /// It leads this epoch, from this history.
    Established(i64, Vec<i64>),
    /// It shows this history to clients.
    Serves {
        history: Vec<i64>,
        is_leader: bool,
    },
    Shows(Coverage),
    Violates(Invariant),
}

/// The part of a server's state that decides what can happen next.
#[derive(Debug, Clone)]
pub(super) struct Summary {
    pub(super) is_running: bool,
    pub(super) serving_epoch: Option<i64>,
    /// Whether it has won an election. It need not be established.
    pub(super) is_leading: bool,
    /// How many transactions its unanswered requests must reflect.
    pub(super) awaited: usize,
    pub(super) is_disk_busy: bool,
    pub(super) timeout: Option<u64>,
    pub(super) durable: Vec<i64>,
    pub(super) applied: usize,
}

/// Its `Debug` text is its whole state.
#[derive(Debug)]
pub(super) struct Server {
    sid: Sid,
    implementation: Implementation,
    storage: Storage,
    process: Option<Process>,
}

#[derive(Debug)]
struct Process {
    peer: Peer,
    role: Role,
    applied: Vec<i64>,
    last_proposed: i64,
    disk_queue: VecDeque<(DiskOpId, DiskOp)>,
    incoming_snapshot: Vec<u8>,
    quorum_conns: BTreeSet<ConnId>,
    syncs: VecDeque<Sent>,
    barrier: Option<Sent>,
}

impl Server {
    pub(super) fn new(sid: Sid) -> Server {
        Server {
            sid,
            implementation: Implementation::Zooid,
            storage: Storage::new(),
            process: None,
        }
    }

    pub(super) fn summary(&self) -> Summary {
        let process = self.process.as_ref();
        let unanswered = (process.into_iter()).flat_map(|it| it.syncs.iter().chain(&it.barrier));
        Summary {
            is_running: process.is_some(),
            serving_epoch: process.and_then(|it| serving_epoch(it.role)),
            is_leading: process.is_some_and(|it| matches!(it.role, Role::Leading { .. })),
            awaited: unanswered.map(|sent| sent.committed).max().unwrap_or(0),
            is_disk_busy: process.is_some_and(|it| !it.disk_queue.is_empty()),
            timeout: process.and_then(|it| it.peer.poll_timeout()),
            durable: self.storage.history.clone(),
            applied: process.map_or(0, |it| it.applied.len()),
        }
    }

    pub(super) fn handle(&mut self, event: &Event, now: u64, scenario: &Scenario) -> Vec<Output> {
        match event {
            Event::Start => self.process = Some(self.start(now, scenario)),
            Event::Crash => self.process = None,
            Event::Install(implementation) => self.implementation = *implementation,
            _ => {}
        }
        let Some(process) = &mut self.process else {
            return Vec::new();
        };
        let mut step = Step {
            process,
            storage: &mut self.storage,
            sid: self.sid,
            scenario,
            now,
            outputs: Vec::new(),
        };
        step.handle(event);
        step.execute_outputs();
        step.outputs
    }

    fn start(&self, now: u64, scenario: &Scenario) -> Process {
        let params = PeerSettings {
            force_snapshot: scenario.sends_snapshots,
            fast_failover: self.implementation == Implementation::Zooid,
            ..PeerSettings::of(self.sid)
        };
        let recovered = self.storage.recover(params, scenario.membership());
        let mut peer = Peer::new(recovered, now);
        if self.implementation == Implementation::Java {
            peer.imitate(JavaRelease::V3_9);
        }
        Process {
            peer,
            role: Role::Looking,
            applied: self.storage.history.clone(),
            last_proposed: 0,
            disk_queue: VecDeque::new(),
            incoming_snapshot: Vec::new(),
            quorum_conns: BTreeSet::new(),
            syncs: VecDeque::new(),
            barrier: None,
        }
    }
}

/// Drives a peer through one event.
struct Step<'a> {
    process: &'a mut Process,
    storage: &'a mut Storage,
    sid: Sid,
    scenario: &'a Scenario,
    now: u64,
    outputs: Vec<Output>,
}

impl Step<'_> {
    fn handle(&mut self, event: &Event) {
        match *event {
            Event::Install(_) | Event::Start | Event::Crash => {}
            Event::Tick => self.input(Input::Tick),
            Event::Accepted(conn, port) => {
                self.open(conn, port);
                let port = match port {
                    Port::Election => zooid_zab::Port::Election,
                    Port::Quorum => zooid_zab::Port::Quorum,
                };
                self.input(Input::Accepted { conn, port });
            }
            Event::Dialed(conn) => self.input(Input::Dialed { conn }),
            Event::Received(conn, ref bytes) => self.input(Input::Received { conn, bytes }),
            Event::Closed(conn) => {
                self.process.quorum_conns.remove(&conn);
                self.input(Input::Closed { conn });
            }
            Event::Persisted => self.persist(),
            Event::Request(request, sent) => self.request(request, sent),
        }
    }

    fn input(&mut self, input: Input<'_>) {
        self.process.peer.handle(input, self.now);
    }

    fn open(&mut self, conn: ConnId, port: Port) {
        if port == Port::Quorum {
            self.process.quorum_conns.insert(conn);
        }
    }

    fn persist(&mut self) {
        let (token, op) = self.process.disk_queue.pop_front().expect("it is busy");
        let storage = &mut *self.storage;
        match op {
            DiskOp::AcceptedEpoch(epoch) => storage.accepted_epoch = epoch,
            DiskOp::CurrentEpoch(epoch) => storage.current_epoch = epoch,
            DiskOp::Append(proposal) => {
                storage.history.push(proposal.zxid);
                storage.log.push(proposal);
            }
            DiskOp::Truncate { zxid } => {
                storage.history.retain(|&it| it <= zxid);
                storage.log.retain(|it| it.zxid <= zxid);
                self.reload(Coverage::Truncation);
            }
            DiskOp::InstallSnapshot { .. } => {
                let bytes = std::mem::take(&mut self.process.incoming_snapshot);
                (storage.history, storage.log) = (decode_snapshot(&bytes), Vec::new());
                self.reload(Coverage::Snapshot);
            }
            other => unreachable!("a fixed membership of voters needs no {other:?}"),
        }
        self.input(Input::Persisted { token });
    }

    fn reload(&mut self, cause: Coverage) {
        self.process.applied.clone_from(&self.storage.history);
        self.outputs.push(Output::Shows(cause));
    }

    fn request(&mut self, request: Request, sent: Sent) {
        let op = match request {
            Request::Write => OpCode::SetData,
            Request::Sync => {
                self.process.syncs.push_back(sent);
                OpCode::Sync
            }
            Request::Barrier => {
                self.process.barrier = Some(sent);
                return self.process.peer.request_barrier(sent.number as u64);
            }
        };
        let request = LearnerRequest {
            session: 1,
            cxid: sent.number,
            op: op.code(),
            body: Vec::new(),
            identities: Arc::new([]),
        };
        match self.process.role {
            Role::Leading { .. } => self.prepare(ConnId::LOCAL, &request),
            _ => self.input(Input::Forward(request)),
        }
    }

    fn prepare(&mut self, conn: ConnId, request: &LearnerRequest) {
        if request.op == OpCode::Sync.code() {
            return self.input(Input::LearnerSync { conn });
        }
        self.process.last_proposed += 1;
        let proposal = transaction(self.process.last_proposed, request.cxid);
        self.input(Input::Propose(proposal));
    }

    fn execute_outputs(&mut self) {
        while let Some(effect) = self.process.peer.poll_output() {
            self.execute(effect);
        }
        let completed = self.process.peer.completed_barrier();
        let is_complete = |sent: &mut Sent| completed == Some(sent.number as u64);
        if let Some(sent) = self.process.barrier.take_if(is_complete) {
            self.answer(sent);
        }
        // They would tell apart states that behave alike.
        self.process.peer.take_samples();
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Dial {
                conn, sid, port, ..
            } => {
                let port = match port {
                    zooid_zab::Port::Election => Port::Election,
                    _ => Port::Quorum,
                };
                self.open(conn, port);
                self.outputs.push(Output::Dial(conn, sid, port));
            }
            Effect::Send { conn, bytes } if self.process.quorum_conns.contains(&conn) => {
                let packets = split_packets(&bytes).into_iter();
                (self.outputs).extend(packets.map(|packet| Output::Send(conn, packet)));
            }
            Effect::Send { conn, bytes } => self.outputs.push(Output::Send(conn, bytes.into())),
            Effect::SendSnapshot { conn, .. } => {
                let bytes = encode_snapshot(&self.process.applied);
                self.outputs.push(Output::Send(conn, bytes.into()));
            }
            Effect::Close { conn } => {
                self.process.quorum_conns.remove(&conn);
                self.outputs.push(Output::Close(conn));
            }
            Effect::Disk { token, op } => self.process.disk_queue.push_back((token, op)),
            Effect::SnapshotBegin | Effect::SnapshotAbort => self.process.incoming_snapshot.clear(),
            Effect::SnapshotBytes(bytes) => self.process.incoming_snapshot.extend(bytes),
            Effect::Apply(proposal) => self.apply(&proposal),
            Effect::Role(role) => self.change_role(role),
            Effect::Request { conn, request } => self.prepare(conn, &request),
            Effect::Synced => match self.process.syncs.pop_front() {
                Some(sent) => self.answer(sent),
                None => self.outputs.push(Output::Violates(Invariant::Ordered)),
            },
            // The model has no stored provenance, renewals or reports.
            Effect::Remark { .. }
            | Effect::BroughtUp(_)
            | Effect::LearnerJoined { .. }
            | Effect::RenewalRequested { .. }
            | Effect::Renewed { .. }
            | Effect::ProvenanceChanged { .. } => {}
            other => panic!("server has the unexpected effect {other:?}"),
        }
    }

    fn apply(&mut self, proposal: &Proposal) {
        self.process.applied.push(proposal.zxid);
        let number = request_number(proposal);
        // Each server has one client. Another client's write may overtake the `sync`.
        let is_overtaken = |sync: &Sent| {
            sync.number < number && self.scenario.requests[number as usize].1 == self.sid
        };
        if self.process.syncs.front().is_some_and(is_overtaken) {
            self.outputs.push(Output::Violates(Invariant::Ordered));
        }
        self.serve();
    }

    fn change_role(&mut self, role: Role) {
        let process = &mut *self.process;
        (process.role, process.barrier) = (role, None);
        process.syncs.clear();
        if let (Role::Leading { .. }, Some(epoch)) = (role, serving_epoch(role)) {
            process.last_proposed = make(epoch, 0);
            (self.outputs).push(Output::Established(epoch, process.applied.clone()));
        }
        self.serve();
    }

    fn serve(&mut self) {
        if serving_epoch(self.process.role).is_some() {
            self.outputs.push(Output::Serves {
                history: self.process.applied.clone(),
                is_leader: matches!(self.process.role, Role::Leading { .. }),
            });
        }
    }

    fn answer(&mut self, sent: Sent) {
        self.outputs
            .push(match self.process.applied.len() >= sent.committed {
                true => Output::Shows(Coverage::Answer),
                false => Output::Violates(Invariant::Fresh),
            });
    }
}

fn serving_epoch(role: Role) -> Option<i64> {
    match role {
        Role::Looking | Role::Observing { .. } => None,
        Role::Leading { epoch, serving } | Role::Following { epoch, serving, .. } => {
            serving.then_some(epoch)
        }
    }
}

/// Splits what a peer has coalesced, so that other events can come between the packets. Session deadlines have no
/// effect without sessions, so they stay with the packet that follows.
fn split_packets(bytes: &[u8]) -> Vec<Packet> {
    let mut decoder = PacketDecoder::new(Default::default());
    decoder.push(bytes);
    let (mut packets, mut encoded) = (Vec::new(), Vec::new());
    while let Some(packet) = decoder.next_packet().expect("a peer sends valid packets") {
        packet.write(&mut Writer::for_network(&mut encoded));
        if packet.kind != kind::SESSION_DEADLINES {
            packets.push(std::mem::take(&mut encoded).into());
        }
    }
    packets.extend((!encoded.is_empty()).then(|| encoded.into()));
    packets
}
