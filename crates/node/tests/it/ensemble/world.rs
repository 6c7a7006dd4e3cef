//! The test harness: the members, the network between them, and their clients.

mod faults;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use zooid_node::auth::certified;
use zooid_node::disk::{Disk, DiskStepResult, SnapshotFormat};
use zooid_node::feed::CommitFeedReader;
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::member::Member;
use zooid_node::snapshot::SnapshotTask;
use zooid_node::transfer::{IncomingSnapshot, OutgoingSnapshot};
use zooid_node::{
    ClockReading, CloseReason, Conn, ConnHandle, ConnWaker, CoreRequest, DriverAction, ServerState,
    Settings,
};
use zooid_proto::client::{
    ConnectRequest, ConnectResponse, CreateRequest, ReplyHeader, WatcherEvent, xid,
};
use zooid_proto::ops::Request;
use zooid_proto::quorum::LeaderPacket;
use zooid_proto::records::{Acl, Id};
use zooid_proto::{ErrorCode, Jute, Reader, Writer};
use zooid_store::log::{LogOptions, LogWriter};
use zooid_store::mem::MemFileSystem;
use zooid_store::scan::LogScan;
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, FileSystem};
use zooid_tree::{Tree, TreeOptions};
use zooid_zab::{
    ConnId, DiskOp, DiskOpId, Effect, Input, Peer, PeerOptions, PeerSettings, Port,
    RecoveredPeerState, Role,
};

/// Length of a tick, ms.
pub(crate) const TICK_MS: i32 = 1000;

const OPTIONS: TreeOptions = TreeOptions {
    digest_enabled: true,
    extended_types: false,
    emulate353: false,
};

/// The index of a member, which is its server ID minus one.
pub(crate) type MemberIndex = usize;

/// What a member supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Fast,
    /// `fastFailover=false`.
    Plain,
    /// Only the packets of Apache ZooKeeper.
    WithoutExtensions,
    /// Sends data reports, as the server does.
    Reporting {
        fast_failover: bool,
    },
}

pub(crate) struct World {
    members: Vec<Running>,
    pub(crate) now: ClockReading,
    queue: VecDeque<(MemberIndex, Event)>,
    ends: BTreeMap<(MemberIndex, ConnId), (MemberIndex, ConnId)>,
    accepted: u64,
    /// Members that are partitioned from all others.
    cut: BTreeSet<MemberIndex>,
    /// Members whose packets, in both directions, are lost without a trace.
    silent: BTreeSet<MemberIndex>,
    /// The senders and recipients between which bytes stay queued.
    delayed: BTreeSet<(MemberIndex, MemberIndex)>,
    /// A member that neither ticks nor receives, although connections to it succeed.
    frozen: Option<MemberIndex>,
    /// If set, how many more packets are delivered. The others stay queued.
    deliveries_left: Option<usize>,
    /// The operations that wait while all disks are stalled.
    stalled: Option<Vec<(MemberIndex, DiskOpId, DiskOp)>>,
    clients: Vec<Client>,
    /// Everything that members send to each other, while a test records it.
    pub(crate) recording: Option<Vec<u8>>,
}

struct Running {
    member: Member,
    shared: Arc<ServerState>,
    disk: Disk,
    files: MemFileSystem,
    /// The state that a leader is sending.
    incoming: Vec<u8>,
}

fn dirs() -> DataDirs {
    DataDirs::new("/data", None)
}

enum Event {
    Accepted(ConnId, Port),
    Dialed(ConnId),
    Bytes(ConnId, Vec<u8>),
    Closed(ConnId),
}

struct Client {
    at: MemberIndex,
    conn: Conn,
    woken: Arc<AtomicBool>,
    input: Vec<u8>,
    output: Vec<u8>,
    next_xid: i32,
    /// The xid of the next expected reply.
    answered_xid: i32,
    answered_zxid: i64,
    /// The paths of the watch events among the replies taken so far.
    events: Vec<String>,
    ended: Option<CloseReason>,
}

/// The index of a client in its world.
pub(crate) type ClientId = usize;

/// The parameters of a client's handshake.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hello {
    pub(crate) timeout_ms: i32,
    /// The session to resume, or 0 for a new one.
    pub(crate) session: i64,
    pub(crate) read_only: bool,
    /// The scheme and name of the identity from the TLS handshake.
    pub(crate) proved: Option<(&'static str, &'static str)>,
}

pub(crate) const NEW: Hello = Hello {
    timeout_ms: 20_000,
    session: 0,
    read_only: false,
    proved: None,
};

/// A reply: its zxid and its code.
pub(crate) type Reply = (i64, ErrorCode);

struct Flag(Arc<AtomicBool>);

impl ConnWaker for Flag {
    fn wake(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl World {
    /// Three members that have elected the last of them.
    pub(crate) fn new(settings: &Settings) -> World {
        World::with_roles(settings, ["participant"; 3])
    }

    /// The same with these roles in the `server.N` lines.
    pub(crate) fn with_roles(settings: &Settings, roles: [&str; 3]) -> World {
        World::mixed(settings, roles, [true; 3])
    }

    /// Like [`World::new`], with Java's behaviour during elections.
    pub(crate) fn without_fast_failover(settings: &Settings) -> World {
        World::mixed(settings, ["participant"; 3], [false; 3])
    }

    /// Three members, of which only some members have fast failover.
    pub(crate) fn mixed(settings: &Settings, roles: [&str; 3], is_fast: [bool; 3]) -> World {
        let kinds = is_fast.map(|is_fast| if is_fast { Kind::Fast } else { Kind::Plain });
        World::build(settings, &roles, &kinds, 0)
    }

    /// Members with these roles. Observers connect to followers unless `observer_master_port` is 0.
    pub(crate) fn build(
        settings: &Settings,
        roles: &[&str],
        kinds: &[Kind],
        observer_master_port: u16,
    ) -> World {
        let now = ClockReading {
            mono_ms: 1_000_000,
            wall_ms: 1_800_000_000_000,
        };
        let members = (0..roles.len())
            .map(|at| Running::new(at, settings, roles, kinds[at], observer_master_port, now))
            .collect();
        let mut world = World {
            members,
            now,
            queue: VecDeque::new(),
            ends: BTreeMap::new(),
            accepted: 0,
            cut: BTreeSet::new(),
            silent: BTreeSet::new(),
            delayed: BTreeSet::new(),
            frozen: None,
            deliveries_left: None,
            stalled: None,
            clients: Vec::new(),
            recording: None,
        };
        world.until_all_serve();
        world
    }

    pub(crate) fn shared(&self, at: MemberIndex) -> &Arc<ServerState> {
        &self.members[at].shared
    }

    /// The committed transactions of a member after a zxid.
    pub(crate) fn follow(&self, at: MemberIndex, after: Option<i64>) -> CommitFeedReader {
        let Running { shared, files, .. } = &self.members[at];
        let wake = Box::new(Flag(Arc::default()));
        CommitFeedReader::new(shared, Arc::new(files.clone()), dirs(), after, false, wake)
    }

    /// Tells a member that its log before the newest transaction was purged.
    pub(crate) fn purge(&mut self, at: MemberIndex) {
        let zxid = self.zxid(at);
        let member = &mut self.members[at].member;
        member.input(Input::LogStartsAt { zxid }, self.now);
    }

    pub(crate) fn zxid(&self, at: MemberIndex) -> i64 {
        self.shared(at).tree.read().last_processed_zxid()
    }

    /// The highest zxid on any member. A learner does not have the initial zxid of an empty epoch.
    pub(crate) fn newest(&self) -> i64 {
        let zxids = (0..self.members.len()).map(|at| self.zxid(at));
        zxids.max().expect("there are three")
    }

    /// Local and global sessions that a member knows.
    pub(crate) fn sessions(&self, at: MemberIndex) -> (usize, usize) {
        let sessions = &self.shared(at).sessions;
        (sessions.local_len(), sessions.len() - sessions.local_len())
    }

    /// The time of a member's next tick, monotonic ms.
    pub(crate) fn next_tick_ms(&self, at: MemberIndex) -> i64 {
        self.members[at].member.next_tick_ms(self.now)
    }

    pub(crate) fn leader(&self) -> Option<MemberIndex> {
        self.members.iter().position(|running| {
            matches!(running.member.role(), Role::Leading { serving: true, .. })
        })
    }

    /// Partitions a member from all others.
    pub(crate) fn isolate(&mut self, at: MemberIndex) {
        self.cut.insert(at);
        let gone: Vec<_> = self.ends.iter().map(|(from, to)| (*from, *to)).collect();
        for (from, to) in gone {
            if (from.0 == at || to.0 == at) && self.ends.remove(&from).is_some() {
                self.queue.push_back((from.0, Event::Closed(from.1)));
            }
        }
        self.settle();
    }

    /// No disk completes anything, so no write is decided.
    pub(crate) fn stall_disks(&mut self) {
        self.stalled = Some(Vec::new());
    }

    pub(crate) fn resume_disks(&mut self) {
        for (at, token, op) in self.stalled.take().expect("the disks are stalled") {
            self.members[at].write(token, op, self.now);
        }
        self.settle();
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        !self.cut.is_empty()
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Advances time until all members serve and one of them leads.
    pub(crate) fn until_all_serve(&mut self) {
        for _ in 0..60_000 {
            let serving = |running: &Running| match running.member.role() {
                Role::Looking => false,
                Role::Leading { serving, .. }
                | Role::Following { serving, .. }
                | Role::Observing { serving, .. } => serving,
            };
            if self.members.iter().all(serving) && self.leader().is_some() {
                return;
            }
            self.pass(1);
        }
        let all = self.members.iter().map(|one| one.member.peer().status());
        let all: Vec<_> = all.collect();
        panic!("a minute has passed, and not all serve: {all:#?}");
    }

    /// Advances time, ticking each member when it is due.
    pub(crate) fn pass(&mut self, ms: i64) {
        let until = self.now.mono_ms + ms;
        self.settle();
        while self.now.mono_ms < until {
            let now = self.now;
            let next = self.members.iter().map(|one| one.member.next_tick_ms(now));
            let next = next.min().expect("there are three");
            let step = (next - now.mono_ms).max(1).min(until - now.mono_ms);
            self.now.mono_ms += step;
            self.now.wall_ms += step;
            for at in 0..self.members.len() {
                let member = &mut self.members[at].member;
                if member.next_tick_ms(self.now) <= self.now.mono_ms && self.frozen != Some(at) {
                    member.tick(self.now);
                }
            }
            self.settle();
        }
    }

    /// A client connects. `None`: the server closed the connection.
    pub(crate) fn connect(
        &mut self,
        at: MemberIndex,
        hello: Hello,
    ) -> Option<(ClientId, ConnectResponse)> {
        let client = self.begin_handshake(at, hello);
        Some((client, self.handshake(client)?))
    }

    /// A client sends its handshake.
    pub(crate) fn begin_handshake(&mut self, at: MemberIndex, hello: Hello) -> ClientId {
        let shared = self.members[at].shared.clone();
        let woken = Arc::new(AtomicBool::new(false));
        let wake = Box::new(Flag(woken.clone()));
        let peer = ([127, 0, 0, 1], 40_000).into();
        let link = ConnHandle::new(shared.next_conn(), peer, self.now.wall_ms, wake);
        let proved = hello.proved.map(|(scheme, name)| Id {
            scheme: Some(scheme.into()),
            id: Some(name.into()),
        });
        link.add_identities(certified(shared.settings(), proved.into_iter().collect()));
        let link = Arc::new(link);
        shared.links.write().insert(link.id, link.clone());
        self.clients.push(Client {
            at,
            conn: Conn::new(shared, link),
            woken,
            input: Vec::new(),
            output: Vec::new(),
            next_xid: 1,
            answered_xid: 1,
            answered_zxid: 0,
            events: Vec::new(),
            ended: None,
        });
        let client = self.clients.len() - 1;
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: hello.timeout_ms,
            session_id: hello.session,
            password: Some(
                zooid_node::sessions::password(hello.session)
                    .to_vec()
                    .into(),
            ),
            read_only: Some(hello.read_only),
        };
        let mut body = Vec::new();
        request.write(&mut Writer::for_network(&mut body));
        self.bytes(client, &[body]);
        client
    }

    /// Takes the response to a client's handshake, if it has arrived.
    pub(crate) fn handshake(&mut self, client: ClientId) -> Option<ConnectResponse> {
        let answer = self.frames(client).pop()?;
        let answer = ConnectResponse::read(&mut Reader::new(&answer));
        Some(answer.expect("an answer to a handshake"))
    }

    /// Connects a client and asserts that it gets a session.
    pub(crate) fn client(&mut self, at: MemberIndex, hello: Hello) -> (ClientId, i64) {
        let (client, answer) = self.connect(at, hello).expect("it is let in");
        assert_ne!(answer.session_id, 0, "its session is refused");
        (client, answer.session_id)
    }

    /// Sends requests as one batch, and returns the replies that arrive without advancing time.
    pub(crate) fn ask(&mut self, client: ClientId, requests: &[Request<'_>]) -> Vec<Reply> {
        let mut bodies = Vec::new();
        for request in requests {
            let mut body = Vec::new();
            let mut to = Writer::for_network(&mut body);
            to.i32(self.clients[client].next_xid);
            self.clients[client].next_xid += 1;
            to.i32(request.op().code());
            request.write(&mut to);
            bodies.push(body);
        }
        self.bytes(client, &bodies);
        self.replies(client)
    }

    /// Sends an opcode with its body, and returns the code and the body of the reply.
    pub(crate) fn call(
        &mut self,
        client: ClientId,
        (op, body): &(i32, Vec<u8>),
    ) -> (ErrorCode, Vec<u8>) {
        let header = [1, *op].map(i32::to_be_bytes).concat();
        self.bytes(client, &[[&header, &body[..]].concat()]);
        let reply = self.frames(client).pop().expect("a reply");
        let from = &mut Reader::new(&reply);
        let header = ReplyHeader::read(from).expect("a header");
        let code = ErrorCode::from_i32(header.err).expect("a known code");
        (code, from.rest().to_vec())
    }

    /// Applies an operator's action to a member, and runs the ensemble without advancing time.
    pub(crate) fn operate<T>(
        &mut self,
        at: MemberIndex,
        action: impl FnOnce(&mut Member, ClockReading) -> T,
    ) -> T {
        let result = action(&mut self.members[at].member, self.now);
        self.settle();
        result
    }

    /// Delivers requests that all have the same xid, without running the ensemble.
    pub(crate) fn begin(&mut self, client: ClientId, requests: &[Request<'_>]) {
        let input = &mut self.clients[client].input;
        for request in requests {
            let mut body = Vec::new();
            let mut to = Writer::for_network(&mut body);
            to.i32(1);
            to.i32(request.op().code());
            request.write(&mut to);
            input.extend((body.len() as i32).to_be_bytes());
            input.extend(body);
        }
        self.drive(client);
    }

    /// Takes the replies that a client has received.
    ///
    /// # Panics
    /// If the replies are out of order.
    pub(crate) fn replies(&mut self, client: ClientId) -> Vec<Reply> {
        let frames = self.frames(client);
        let client = &mut self.clients[client];
        let mut replies = Vec::new();
        for frame in frames {
            let from = &mut Reader::new(&frame);
            let header = ReplyHeader::read(from).expect("a header");
            if header.xid == xid::NOTIFICATION {
                let event = WatcherEvent::read(from).expect("an event");
                client.events.push(event.path.unwrap_or_default().into());
            }
            if matches!(header.xid, xid::NOTIFICATION | xid::PING) {
                continue;
            }
            assert_eq!(header.xid, client.answered_xid, "the order of requests");
            assert!(header.zxid >= client.answered_zxid, "the state goes back");
            client.answered_xid += 1;
            client.answered_zxid = header.zxid;
            let code = ErrorCode::from_i32(header.err).expect("a known code");
            replies.push((header.zxid, code));
        }
        replies
    }

    /// Takes the paths of the events that [`World::replies`] has skipped.
    pub(crate) fn events(&mut self, client: ClientId) -> Vec<String> {
        std::mem::take(&mut self.clients[client].events)
    }

    /// Whether the server ended a connection.
    pub(crate) fn is_closed(&self, client: ClientId) -> bool {
        self.clients[client].ended.is_some()
    }

    fn bytes(&mut self, client: ClientId, bodies: &[Vec<u8>]) {
        let input = &mut self.clients[client].input;
        for body in bodies {
            input.extend((body.len() as i32).to_be_bytes());
            input.extend(body);
        }
        self.drive(client);
        self.settle();
    }

    /// Takes the frames that a client has received, without their lengths.
    pub(crate) fn frames(&mut self, client: ClientId) -> Vec<Vec<u8>> {
        let bytes = std::mem::take(&mut self.clients[client].output);
        let mut rest = &bytes[..];
        let mut frames = Vec::new();
        while let Some((length, tail)) = rest.split_first_chunk() {
            let (body, tail) = tail.split_at(i32::from_be_bytes(*length) as usize);
            frames.push(body.to_vec());
            rest = tail;
        }
        frames
    }

    fn drive(&mut self, client: ClientId) {
        let client = &mut self.clients[client];
        while client.ended.is_none() {
            let mut submits: Vec<CoreRequest> = Vec::new();
            // Start empty, as after a send: a connection pauses while its output buffer is full.
            let (now, mut output) = (self.now, Vec::new());
            let progress = client
                .conn
                .receive(&client.input, now, &mut output, &mut submits);
            client.output.append(&mut output);
            client.input.drain(..progress.consumed);
            progress.woken.iter().for_each(|link| link.wake());
            for submit in submits {
                self.members[client.at].member.submit(submit, now);
            }
            match progress.next {
                DriverAction::Again => {}
                DriverAction::More | DriverAction::Wait => break,
                DriverAction::Prove => {
                    let proof = client.conn.take_auth_request().expect("something to judge");
                    client.conn.set_auth_result(proof.verify());
                }
                DriverAction::Word(_) => client.ended = Some(CloseReason::Flush),
                DriverAction::Close(closing) => client.ended = Some(closing),
            }
        }
        if client.ended.is_some() {
            client.conn.closed();
        }
    }

    /// Runs until no further progress is possible without advancing time.
    fn settle(&mut self) {
        loop {
            for at in 0..self.members.len() {
                self.carry_out(at);
            }
            if let Some((at, event)) = self.next_delivery() {
                let now = self.now;
                let member = &mut self.members[at].member;
                match &event {
                    Event::Accepted(conn, port) => {
                        let (conn, port) = (*conn, *port);
                        member.input(Input::Accepted { conn, port }, now);
                    }
                    Event::Dialed(conn) => member.input(Input::Dialed { conn: *conn }, now),
                    Event::Bytes(conn, bytes) => {
                        member.input(Input::Received { conn: *conn, bytes }, now);
                    }
                    Event::Closed(conn) => member.input(Input::Closed { conn: *conn }, now),
                }
                continue;
            }
            let is_woken = |client: &Client| client.woken.swap(false, Ordering::Relaxed);
            let Some(woken) = self.clients.iter().position(is_woken) else {
                return;
            };
            self.drive(woken);
        }
    }

    fn carry_out(&mut self, at: MemberIndex) {
        while let Some(effect) = self.members[at].member.poll(self.now) {
            match effect {
                Effect::Dial {
                    conn, sid, port, ..
                } => {
                    let to = usize::try_from(sid).expect("small") - 1;
                    if self.cut.contains(&at) || self.cut.contains(&to) {
                        self.queue.push_back((at, Event::Closed(conn)));
                        continue;
                    }
                    self.accepted += 1;
                    let other = ConnId::accepted(self.accepted);
                    self.ends.insert((at, conn), (to, other));
                    self.ends.insert((to, other), (at, conn));
                    self.queue.push_back((to, Event::Accepted(other, port)));
                    self.queue.push_back((at, Event::Dialed(conn)));
                }
                Effect::Send { conn, bytes } => {
                    if let Some(recording) = &mut self.recording {
                        recording.extend_from_slice(&bytes);
                    }
                    if let Some((to, conn)) = self.ends.get(&(at, conn))
                        && !self.silent.contains(&at)
                        && !self.silent.contains(to)
                    {
                        self.queue.push_back((*to, Event::Bytes(*conn, bytes)));
                    }
                }
                Effect::Remark { .. } | Effect::BroughtUp(_) => {}
                Effect::Close { conn } => {
                    if let Some((to, other)) = self.ends.remove(&(at, conn)) {
                        self.ends.remove(&(to, other));
                        self.queue.push_back((to, Event::Closed(other)));
                    }
                }
                Effect::Disk { token, op } => match &mut self.stalled {
                    Some(stalled) => stalled.push((at, token, op)),
                    None => self.members[at].write(token, op, self.now),
                },
                Effect::SendSnapshot { conn, .. } => {
                    let shared = &self.members[at].shared;
                    let mut outgoing = OutgoingSnapshot::begin(shared);
                    let mut bytes = Vec::new();
                    while outgoing.step(shared, 100, &mut bytes).expect("it stays") {}
                    if let Some((to, conn)) = self.ends.get(&(at, conn)) {
                        self.queue.push_back((*to, Event::Bytes(*conn, bytes)));
                    }
                }
                Effect::SendLog { conn, after, upto } => {
                    let bytes = self.members[at].read_log(after, upto);
                    if let Some((to, conn)) = self.ends.get(&(at, conn)) {
                        self.queue.push_back((*to, Event::Bytes(*conn, bytes)));
                    }
                }
                Effect::SnapshotBegin | Effect::SnapshotAbort => {
                    self.members[at].incoming.clear();
                }
                Effect::SnapshotBytes(bytes) => self.members[at].incoming.extend(bytes),
                Effect::Role(_) | Effect::Config(_) | Effect::Stopped => {}
                other => panic!("{other:?} is not for histories this short"),
            }
        }
        let woken = self.members[at].member.take_woken();
        woken.for_each(|link| link.wake());
    }
}

impl Running {
    fn new(
        at: MemberIndex,
        settings: &Settings,
        roles: &[&str],
        kind: Kind,
        observer_master_port: u16,
        now: ClockReading,
    ) -> Running {
        let settings = Settings {
            server_id: at as u8 + 1,
            ..settings.clone()
        };
        let tick_ms = settings.tick_time_ms as u64;
        let tree = Tree::new(TreeOptions {
            extended_types: settings.extended_types,
            ..OPTIONS
        });
        let shared = Arc::new(ServerState::new(settings, tree, now));
        let config: String = (1..)
            .zip(roles)
            .map(|(sid, role)| {
                format!(
                    "server.{sid}=127.0.0.1:{}:{}:{role}\n",
                    100 + sid,
                    200 + sid
                )
            })
            .collect();
        let boot = RecoveredPeerState {
            params: PeerSettings {
                tick_ms,
                max_notification_ms: 1000,
                seed: at as u64,
                observer_master_port,
                ..PeerSettings::of(at as i64 + 1)
            },
            config: config + "version=0",
            next_config: None,
            accepted_epoch: 0,
            current_epoch: 0,
            last_zxid: 0,
            log: Vec::new(),
            recent: Vec::new(),
            may_have_lost_data: false,
        };
        let files = MemFileSystem::default();
        for dir in [dirs().log_dir(), dirs().snap_dir()] {
            files.create_dirs(&dir).expect("there is room");
        }
        let options = LogOptions {
            pre_alloc: 0,
            ..LogOptions::default()
        };
        let all = Arc::new(files.clone());
        let log = Log::new(
            LogWriter::new(all.clone(), dirs().log_dir(), options, None),
            SnapshotPolicy::new(u64::MAX, None, 0),
        );
        // A new server first writes an empty snapshot, from which a truncation can rebuild the
        // tree.
        let snapshots = dirs().snap_dir();
        let task = SnapshotTask::begin(&shared, all.clone(), &snapshots, Compression::Plain);
        let mut task = task.expect("memory does not fail");
        while task.step(&shared, 100).expect("memory does not fail") {}
        task.finish(&shared, true).expect("memory does not fail");
        let format = SnapshotFormat {
            compression: Compression::Plain,
            last_zxid_section: true,
        };
        Running {
            member: match kind {
                Kind::WithoutExtensions => {
                    let config = boot.config.clone();
                    let peer = Peer::new(boot, now.mono_ms as u64);
                    Member::with_peer(shared.clone(), peer, config, now)
                }
                Kind::Reporting { fast_failover } => {
                    let (config, mut options) = (boot.config.clone(), PeerOptions::default());
                    options.announces_extensions = true;
                    options.fast_failover = fast_failover;
                    options.provenance = Some(Default::default());
                    let peer = Peer::with_options(boot, &options, now.mono_ms as u64);
                    Member::with_peer(shared.clone(), peer, config, now)
                }
                Kind::Fast => Member::new(shared.clone(), boot, now),
                Kind::Plain => Member::without_fast_failover(shared.clone(), boot, now),
            },
            disk: Disk::new(all, dirs(), shared.clone(), log, format),
            shared,
            files,
            incoming: Vec::new(),
        }
    }

    /// The packets of a DIFF.
    fn read_log(&self, after: i64, upto: i64) -> Vec<u8> {
        let logs = dirs().logs(&self.files).expect("memory does not fail");
        let mut scan = LogScan::new(&self.files, logs, after + 1, Some(after), 1 << 20);
        let mut bytes = Vec::new();
        while scan.advance().expect("memory does not fail") {
            if let Some(entry) = scan.entry().filter(|it| it.zxid > after && it.zxid <= upto) {
                let (zxid, txn) = (entry.zxid, entry.payload.into());
                LeaderPacket::Proposal { zxid, txn }.encode(&mut bytes);
                LeaderPacket::Commit { zxid }.encode(&mut bytes);
            }
        }
        bytes
    }

    fn write(&mut self, token: DiskOpId, op: DiskOp, now: ClockReading) {
        let incoming = matches!(op, DiskOp::InstallSnapshot { .. }).then(|| {
            let mut incoming = IncomingSnapshot::new(self.shared.settings());
            incoming.take(&self.incoming).expect("it was sent whole");
            Box::new(incoming)
        });
        self.disk.enqueue(token, op, incoming);
        while let Some(step) = self.disk.step().expect("memory does not fail") {
            let input = match step {
                DiskStepResult::Done(token) | DiskStepResult::Config(token, _) => {
                    Input::Persisted { token }
                }
                DiskStepResult::CannotTruncate(token) => Input::CannotTruncate { token },
                _ => continue,
            };
            self.member.input(input, now);
        }
    }
}

/// The settings of most tests.
pub(crate) fn settings() -> Settings {
    Settings {
        tick_time_ms: TICK_MS,
        min_session_timeout_ms: 2000,
        local_sessions: true,
        local_sessions_upgrading: true,
        read_only_mode: true,
        ..Settings::default()
    }
}

pub(crate) fn create(path: &str, flags: i32) -> Request<'static> {
    Request::Create(CreateRequest {
        path: Some(path.to_owned().into()),
        data: None,
        acl: Some(vec![Acl::new(31, "world", "anyone")]),
        flags,
    })
}
