//! The test harness: a standalone server whose disk, clock and sockets the test controls.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use zooid_node::account::ClientUsage;
use zooid_node::{
    ClockReading, CloseReason, Conn, ConnHandle, ConnWaker, DriverAction, LogAppend, ServerCore,
    ServerState, Settings, Submission,
};
use zooid_proto::client::{
    ConnectRequest, ConnectResponse, CreateRequest, DeleteRequest, ExistsRequest, GetDataRequest,
    ReplyHeader, SetDataRequest, WatcherEvent, xid,
};
use zooid_proto::ops::Request;
use zooid_proto::records::{Acl, Id};
use zooid_proto::txn::LogEntry;
use zooid_proto::{ErrorCode, Jute, Reader, Writer};
use zooid_tree::{Tree, TreeOptions};

pub(crate) const OPTIONS: TreeOptions = TreeOptions {
    digest_enabled: true,
    extended_types: true,
    emulate353: false,
};

/// A server and its clients. They make progress only when a test drives them.
pub(crate) struct World {
    pub shared: Arc<ServerState>,
    core: ServerCore,
    pub now: ClockReading,
    peers: Vec<Peer>,
    /// Whether submitted requests are held back from the core.
    pub held: bool,
    submitted: VecDeque<Submission>,
    /// Transactions that the log thread would be writing.
    writing: VecDeque<LogAppend>,
    /// What is on disk.
    pub log: Vec<Arc<[u8]>>,
}

/// The index of a client in its world.
pub(crate) type PeerId = usize;

struct Peer {
    conn: Conn,
    woken: Arc<AtomicBool>,
    input: Vec<u8>,
    output: Vec<u8>,
    next_xid: i32,
    is_receiving: bool,
    ended: Option<CloseReason>,
}

struct Flag(Arc<AtomicBool>);

impl ConnWaker for Flag {
    fn wake(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// What a client receives.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Frame {
    Connected(ConnectResponse),
    Reply {
        xid: i32,
        zxid: i64,
        err: ErrorCode,
        body: Vec<u8>,
    },
    Event {
        kind: i32,
        path: String,
    },
}

impl World {
    pub(crate) fn new(settings: Settings) -> World {
        World::around(Tree::new(OPTIONS), settings)
    }

    pub(crate) fn around(tree: Tree, settings: Settings) -> World {
        let now = ClockReading {
            mono_ms: 1_000_000,
            wall_ms: 1_800_000_000_000,
        };
        let shared = Arc::new(ServerState::new(settings, tree, now));
        World {
            core: ServerCore::new(shared.clone(), now),
            shared,
            now,
            peers: Vec::new(),
            held: false,
            submitted: VecDeque::new(),
            writing: VecDeque::new(),
            log: Vec::new(),
        }
    }

    /// The settings of most tests.
    pub(crate) fn settings() -> Settings {
        Settings {
            extended_types: true,
            ..Settings::default()
        }
    }

    /// A connection without a handshake.
    pub(crate) fn accept(&mut self) -> PeerId {
        self.accept_as(Vec::new())
    }

    /// Accepts a connection that already has the identities `ids`.
    pub(crate) fn accept_as(&mut self, ids: Vec<Id<'static>>) -> PeerId {
        let woken = Arc::new(AtomicBool::new(false));
        let wake = Box::new(Flag(woken.clone()));
        let peer = ([127, 0, 0, 1], 40_000).into();
        let handle = ConnHandle::new(self.shared.next_conn(), peer, self.now.wall_ms, wake);
        handle.add_identities(ids);
        let limits = self.shared.settings().client_limits.clone();
        let handle = Arc::new(handle.with_account(Arc::new(ClientUsage::new(limits))));
        self.shared
            .handles
            .write()
            .insert(handle.id, handle.clone());
        self.peers.push(Peer {
            conn: Conn::new(self.shared.clone(), handle),
            woken,
            input: Vec::new(),
            output: Vec::new(),
            next_xid: 1,
            is_receiving: true,
            ended: None,
        });
        self.peers.len() - 1
    }

    /// Connects a client with a new session. This also syncs all transactions in flight.
    pub(crate) fn connect(&mut self, timeout_ms: i32) -> (PeerId, ConnectResponse) {
        self.attach(timeout_ms, 0, [0; 16])
    }

    /// Connects a client that tries to resume a session.
    pub(crate) fn attach(
        &mut self,
        timeout_ms: i32,
        session_id: i64,
        password: [u8; 16],
    ) -> (PeerId, ConnectResponse) {
        let peer = self.accept();
        self.bytes(peer, &handshake(timeout_ms, session_id, password));
        self.sync();
        match &self.frames(peer)[..] {
            [Frame::Connected(response)] => (peer, response.clone()),
            other => panic!("{other:?} in place of an answer to the handshake"),
        }
    }

    /// Bytes arrive from a client.
    pub(crate) fn bytes(&mut self, peer: PeerId, bytes: &[u8]) {
        self.peers[peer].input.extend_from_slice(bytes);
        self.drive(peer);
        self.settle();
    }

    /// A request arrives. Returns its xid.
    pub(crate) fn send(&mut self, peer: PeerId, request: &Request<'_>) -> i32 {
        self.send_all(peer, std::slice::from_ref(request))[0]
    }

    /// Requests arrive together.
    pub(crate) fn send_all(&mut self, peer: PeerId, requests: &[Request<'_>]) -> Vec<i32> {
        let mut bytes = Vec::new();
        let mut xids = Vec::new();
        for request in requests {
            let xid = self.peers[peer].next_xid;
            self.peers[peer].next_xid += 1;
            frame(&mut bytes, xid, request);
            xids.push(xid);
        }
        self.bytes(peer, &bytes);
        xids
    }

    /// Sets whether large replies to a client are deferred.
    pub(crate) fn be_brief(&mut self, peer: PeerId, defer: bool) {
        self.peers[peer].conn.set_defer_large_replies(defer);
        self.drive(peer);
        self.settle();
    }

    /// Makes all transactions in flight durable and applies them, but runs no connection. Returns the
    /// number of batches.
    pub(crate) fn apply(&mut self) -> usize {
        for append in self.writing.drain(..) {
            self.core.durable(append.zxid);
            self.log.push(append.payload);
        }
        1 + std::iter::from_fn(|| self.core.advance().then_some(())).count()
    }

    /// Runs a connection once without input, and returns the size of the output, which is dropped.
    pub(crate) fn step(&mut self, peer: PeerId) -> usize {
        let mut output = Vec::new();
        let _ = self.peers[peer]
            .conn
            .handle_input(&[], self.now, &mut output, &mut Vec::new());
        output.len()
    }

    /// Runs the newest connection once, and returns what it sends and does next. The transactions in flight are applied
    /// in the middle of that call, when it reads the latency clock for `request`.
    pub(crate) fn apply_during(mut self, request: &Request<'_>) -> (Vec<u8>, DriverAction) {
        let mut conn = self.peers.pop().expect("a connection").conn;
        let (shared, now) = (self.shared.clone(), self.now);
        let world = parking_lot::Mutex::new(Some(self));
        shared.stats.stages.set_clock(Box::new(move || {
            let world = world.lock().take();
            if let Some(mut world) = world {
                world.apply();
            }
            1
        }));
        let (mut input, mut output) = (Vec::new(), Vec::new());
        frame(&mut input, 100, request);
        let result = conn.handle_input(&input, now, &mut output, &mut Vec::new());
        (output, result.next)
    }

    /// The connection of a client breaks.
    pub(crate) fn hang_up(&mut self, peer: PeerId) {
        self.peers[peer].conn.closed();
        self.peers[peer].ended = Some(CloseReason::Now);
    }

    /// Whether the connection last asked its driver for more input.
    pub(crate) fn is_receiving(&self, peer: PeerId) -> bool {
        self.peers[peer].is_receiving
    }

    /// Whether the server ended a connection, and how.
    pub(crate) fn ended(&self, peer: PeerId) -> Option<&CloseReason> {
        self.peers[peer].ended.as_ref()
    }

    /// What a client received since the last call.
    pub(crate) fn frames(&mut self, peer: PeerId) -> Vec<Frame> {
        let bytes = std::mem::take(&mut self.peers[peer].output);
        let mut rest = &bytes[..];
        let mut frames = Vec::new();
        while let Some((length, tail)) = rest.split_first_chunk() {
            let (body, tail) = tail.split_at(i32::from_be_bytes(*length) as usize);
            frames.push(decode(body));
            rest = tail;
        }
        assert!(rest.is_empty(), "half a frame was sent");
        frames
    }

    /// Bytes that a client received since the last call.
    pub(crate) fn output(&mut self, peer: PeerId) -> Vec<u8> {
        std::mem::take(&mut self.peers[peer].output)
    }

    /// The zxids that the log thread is writing.
    pub(crate) fn writing(&self) -> Vec<i64> {
        self.writing.iter().map(|append| append.zxid).collect()
    }

    /// Makes the first `count` transactions in flight durable.
    pub(crate) fn sync_some(&mut self, count: usize) {
        let done: Vec<LogAppend> = self.writing.drain(..count).collect();
        let Some(last) = done.last().map(|append| append.zxid) else {
            return;
        };
        self.log
            .extend(done.into_iter().map(|append| append.payload));
        self.core.durable(last);
        self.core.set_wall_clock(self.now);
        self.settle();
    }

    /// Makes all transactions in flight durable, including any that they cause.
    pub(crate) fn sync(&mut self) {
        self.held = false;
        self.settle();
        while !self.writing.is_empty() {
            self.sync_some(self.writing.len());
        }
    }

    /// Replaces the server's state, as an operator's restore does.
    pub(crate) fn restore(&mut self, tree: Tree) {
        self.core.begin_restore(tree.last_processed_zxid());
        // Disk operations complete in order, so earlier appends are reported before the restore.
        if let Some(last) = self.writing.drain(..).next_back() {
            self.core.durable(last.zxid);
        }
        self.shared.replace_tree(tree);
        self.core.end_restore(self.now);
        self.settle();
    }

    /// Advances time tick by tick.
    pub(crate) fn pass(&mut self, ms: i64) {
        let until = self.now.mono_ms + ms;
        while self.now.mono_ms < until {
            let step = (self.core.next_tick_ms(self.now) - self.now.mono_ms).max(1);
            let step = step.min(until - self.now.mono_ms);
            self.now.mono_ms += step;
            self.now.wall_ms += step;
            self.core.tick(self.now);
            self.settle();
        }
    }

    /// The tree that recovery would build from the log.
    pub(crate) fn replayed(&self) -> Tree {
        let mut tree = Tree::new(OPTIONS);
        for payload in &self.log {
            let entry = LogEntry::decode(payload).expect("what was logged can be read");
            tree.apply(&entry.header, &entry.txn, &mut ());
        }
        tree
    }

    fn settle(&mut self) {
        loop {
            while !self.held
                && let Some(submit) = self.submitted.pop_front()
            {
                self.core.accept(submit, self.now);
            }
            while self.core.advance() {}
            self.core.take_woken().for_each(|handle| handle.wake());
            self.writing.extend(self.core.take_appends());
            let woken = self
                .peers
                .iter()
                .position(|peer| peer.woken.swap(false, Ordering::Relaxed));
            let Some(peer) = woken else {
                break;
            };
            self.drive(peer);
        }
    }

    fn drive(&mut self, peer: PeerId) {
        let peer = &mut self.peers[peer];
        while peer.ended.is_none() {
            let mut submit: Vec<Submission> = Vec::new();
            // Start empty, as after a send: a connection pauses while its output buffer is full.
            let mut output = Vec::new();
            let progress =
                (peer.conn).handle_input(&peer.input, self.now, &mut output, &mut submit);
            // This is an upper bound: a reply to a request with the notification xid also counts.
            let events = event_bytes(&output);
            peer.output.append(&mut output);
            assert!(progress.event_bytes <= events, "only what is sent counts");
            let now_ms = self.now.mono_ms;
            peer.conn.log_slow_reads(&peer.input, self.now, || now_ms);
            peer.input.drain(..progress.consumed);
            progress.woken.iter().for_each(|handle| handle.wake());
            self.submitted.extend(submit);
            peer.is_receiving = progress.next == DriverAction::More;
            match progress.next {
                DriverAction::Again => {}
                DriverAction::More | DriverAction::Wait => break,
                DriverAction::Authenticate => {
                    let proof = peer.conn.take_auth_request().expect("something to judge");
                    peer.conn.set_auth_result(proof.verify());
                }
                DriverAction::Word(_) => peer.ended = Some(CloseReason::Flush),
                DriverAction::Close(closing) => peer.ended = Some(closing),
            }
        }
        if peer.ended.is_some() {
            peer.conn.closed();
        }
    }
}

pub(crate) fn handshake(timeout_ms: i32, session_id: i64, password: [u8; 16]) -> Vec<u8> {
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout_ms,
        session_id,
        password: Some(password.to_vec().into()),
        read_only: Some(false),
    };
    let mut body = Vec::new();
    request.write(&mut Writer::for_network(&mut body));
    let mut bytes = (body.len() as i32).to_be_bytes().to_vec();
    bytes.extend(body);
    bytes
}

pub(crate) fn frame(out: &mut Vec<u8>, xid: i32, request: &Request<'_>) {
    let mut body = Vec::new();
    let mut to = Writer::for_network(&mut body);
    to.i32(xid);
    to.i32(request.op().code());
    request.write(&mut to);
    out.extend((body.len() as i32).to_be_bytes());
    out.extend(body);
}

/// The bytes of `frames` that are watch events.
fn event_bytes(mut frames: &[u8]) -> usize {
    let mut bytes = 0;
    while let Some((length, rest)) = frames.split_first_chunk() {
        let length = u32::from_be_bytes(*length) as usize;
        if rest.starts_with(&xid::NOTIFICATION.to_be_bytes()) {
            bytes += 4 + length;
        }
        frames = &rest[length..];
    }
    bytes
}

fn decode(body: &[u8]) -> Frame {
    let mut from = Reader::new(body);
    // The connect response is the only frame of this length that starts with protocol version 0.
    if body.len() == 37 && body.starts_with(&[0; 4]) {
        return Frame::Connected(ConnectResponse::read(&mut from).expect("an answer"));
    }
    let header = ReplyHeader::read(&mut from).expect("a header");
    if header.xid == xid::NOTIFICATION {
        let event = WatcherEvent::read(&mut from).expect("an event");
        return Frame::Event {
            kind: event.kind,
            path: event.path.expect("events have a path").into_owned(),
        };
    }
    Frame::Reply {
        xid: header.xid,
        zxid: header.zxid,
        err: ErrorCode::from_i32(header.err).expect("a known error"),
        body: from.rest().to_vec(),
    }
}

impl Frame {
    pub(crate) fn xid(&self) -> i32 {
        match self {
            Frame::Reply { xid, .. } => *xid,
            other => panic!("{other:?} is not a reply"),
        }
    }

    pub(crate) fn err(&self) -> ErrorCode {
        match self {
            Frame::Reply { err, .. } => *err,
            other => panic!("{other:?} is not a reply"),
        }
    }

    /// The data in the reply to a getData.
    pub(crate) fn data(&self) -> Option<Vec<u8>> {
        match self {
            Frame::Reply {
                err: ErrorCode::Ok,
                body,
                ..
            } => {
                let data = Reader::new(body).buf().expect("data come first");
                data.map(|data| data.into_owned())
            }
            other => panic!("{other:?} has no data"),
        }
    }
}

pub(crate) fn create(path: &str, data: &[u8], flags: i32) -> Request<'static> {
    Request::Create(CreateRequest {
        path: Some(path.to_owned().into()),
        data: Some(data.to_vec().into()),
        acl: Some(vec![Acl::new(31, "world", "anyone")]),
        flags,
    })
}

pub(crate) fn delete(path: &str) -> Request<'static> {
    Request::Delete(DeleteRequest {
        path: Some(path.to_owned().into()),
        version: -1,
    })
}

pub(crate) fn set(path: &str, data: &[u8]) -> Request<'static> {
    Request::SetData(SetDataRequest {
        path: Some(path.to_owned().into()),
        data: Some(data.to_vec().into()),
        version: -1,
    })
}

pub(crate) fn get(path: &str, watch: bool) -> Request<'static> {
    Request::GetData(GetDataRequest {
        path: Some(path.to_owned().into()),
        watch,
    })
}

pub(crate) fn exists(path: &str, watch: bool) -> Request<'static> {
    Request::Exists(ExistsRequest {
        path: Some(path.to_owned().into()),
        watch,
    })
}
