//! Benchmarks a complete server without sockets, from request frame to reply, with an in-memory log.

use crate::IterationCounts;
use crate::samples::{self, NODES, PARENT, TIME_MS};
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use zooid_config::{Policy, SubtreeAcl};
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::snapshot::SnapshotTask;
use zooid_node::{
    ClockReading, Conn, ConnHandle, ConnWaker, DriverAction, ServerCore, ServerState, Settings,
    Submission, replace_policy,
};
use zooid_proto::Writer;
use zooid_proto::client::{
    AddWatchRequest, ConnectRequest, DeleteRequest, Empty, ExistsRequest, GetChildrenRequest,
    MultiOp,
};
use zooid_proto::ops::Request;
use zooid_proto::records::{Acl, perms};
use zooid_proto::txn::{CreateTxn, Txn};
use zooid_store::FileSystem;
use zooid_store::mem::MemFileSystem;
use zooid_store::snapshot::Compression;
use zooid_tree::Tree;

pub(crate) const NOW: ClockReading = ClockReading {
    mono_ms: 1000,
    wall_ms: TIME_MS,
};

/// Bytes of a reply with nothing but its header.
pub(crate) const REPLY_HEADER_BYTES: usize = 20;

/// Bytes of a stat.
pub(crate) const STAT_BYTES: usize = 68;

/// The pipeline depth.
const PIPELINE_DEPTH: usize = 64;

/// A server with one client.
pub(crate) struct ServerFixture {
    shared: Arc<ServerState>,
    core: ServerCore,
    log: Log,
    conn: Conn,
    pub(crate) out: Vec<u8>,
    submits: Vec<Submission>,
}

struct NoopWake;

impl ConnWaker for NoopWake {
    fn wake(&self) {}
}

impl ServerFixture {
    pub(crate) fn new() -> ServerFixture {
        ServerFixture::with(NODES)
    }

    fn with(nodes: u64) -> ServerFixture {
        ServerFixture::around(samples::tree_of(nodes))
    }

    /// A server with 100 subtree ACLs. The one above the nodes admits the client by its address.
    fn with_subtree_acls() -> ServerFixture {
        let others = (1..100).map(|number| format!("/services/application-{number}"));
        let rules = others.chain([PARENT.to_owned()]).map(|path| {
            let acl = vec![Acl::new(perms::ALL, "ip", "127.0.0.0/8")];
            let (enforced, trial) = (Some(acl), None);
            (path, SubtreeAcl { enforced, trial })
        });
        let policy = Policy {
            version: 1,
            subtree_acls: rules.collect(),
            ..Policy::default()
        };
        let mut tree = samples::tree();
        for op in replace_policy(&tree, &policy).ops {
            let MultiOp::Create(create) = op else {
                unreachable!("there is no policy to delete");
            };
            let txn = Txn::Create(CreateTxn {
                path: create.path.unwrap_or_default(),
                data: create.data,
                acl: create.acl,
                ephemeral: false,
                parent_cversion: -1,
            });
            let header = samples::header(tree.last_processed_zxid() + 1, &txn);
            assert_eq!(tree.apply(&header, &txn, &mut ()).err, 0);
        }
        let world = ServerFixture::around(tree);
        assert!(world.shared.subtree_acls().is_some());
        world
    }

    fn around(tree: Tree) -> ServerFixture {
        let shared = Arc::new(ServerState::new(Settings::default(), tree, NOW));
        let start = Instant::now();
        let micros = move || start.elapsed().as_micros() as u64;
        shared.stats.stages.set_clock(Box::new(micros));
        let conn = connect(&shared);
        let mut world = ServerFixture {
            core: ServerCore::new(shared.clone(), NOW),
            log: Log::new(
                crate::log::writer(Path::new("/log")),
                SnapshotPolicy::new(u64::MAX, None, 1),
            ),
            shared,
            conn,
            out: Vec::with_capacity(1 << 16),
            submits: Vec::with_capacity(PIPELINE_DEPTH),
        };
        let (frame, reply_bytes) = handshake();
        world.write(&frame, reply_bytes);
        world
    }

    /// Sends bytes to the server and checks the length of the replies, without syncing the log.
    pub(crate) fn read(&mut self, input: &[u8], expected: usize) {
        self.out.clear();
        self.receive(input);
        assert_eq!(black_box(&self.out).len(), expected);
    }

    /// Sends bytes and runs the complete write path until the reply is ready.
    fn write(&mut self, input: &[u8], expected: usize) {
        self.out.clear();
        self.receive(input);
        for submit in self.submits.drain(..) {
            self.core.accept(submit, NOW);
        }
        let appends = self.core.take_appends();
        self.log.push(&appends).expect("they are short");
        self.log.write().expect("memory takes all");
        let durable = self.log.sync().expect("memory is durable");
        self.core.durable(durable.expect("something was written"));
        assert!(!self.core.advance(), "one call applies so few");
        // An event and the reply each wake the connection.
        let has_event = self.conn.handle().pending_events() > 0;
        assert_eq!(self.core.take_woken().len(), 1 + usize::from(has_event));
        self.receive(&[]);
        assert_eq!(black_box(&self.out).len(), expected);
    }

    fn receive(&mut self, input: &[u8]) {
        let (out, submits) = (&mut self.out, &mut self.submits);
        let progress = self.conn.handle_input(black_box(input), NOW, out, submits);
        assert!(progress.consumed == input.len() && progress.next == DriverAction::More);
    }
}

/// Returns the frame that opens a session, and the length of its reply.
pub(crate) fn handshake() -> (Vec<u8>, usize) {
    let mut handshake = vec![0; 4];
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout_ms: 30_000,
        session_id: 0,
        password: Some([0; 16].as_slice().into()),
        read_only: Some(false),
    }
    .write(&mut Writer::for_network(&mut handshake));
    let length = handshake.len() as u32 - 4;
    handshake[..4].copy_from_slice(&length.to_be_bytes());
    (handshake, 4 + 4 + 4 + 8 + 4 + 16 + 1)
}

pub(crate) fn connect(shared: &Arc<ServerState>) -> Conn {
    let peer = ([127, 0, 0, 1], 40_000).into();
    let id = shared.next_conn();
    let handle = Arc::new(ConnHandle::new(id, peer, TIME_MS, Box::new(NoopWake)));
    shared.handles.write().insert(id, handle.clone());
    Conn::new(shared.clone(), handle)
}

fn frames(requests: impl IntoIterator<Item = Vec<u8>>) -> Vec<Vec<u8>> {
    requests.into_iter().collect()
}

pub(crate) fn get(times: IterationCounts) {
    get_from(ServerFixture::new(), times);
}

pub(crate) fn get_under_rules(times: IterationCounts) {
    get_from(ServerFixture::with_subtree_acls(), times);
}

fn get_from(mut world: ServerFixture, times: IterationCounts) {
    let frames = frames(
        samples::paths()
            .iter()
            .map(|path| samples::frame(1, &samples::get_request(path))),
    );
    times.each(|round| {
        let frame = &frames[round as usize % frames.len()];
        world.read(
            frame,
            REPLY_HEADER_BYTES + 4 + samples::DATA.len() + STAT_BYTES,
        );
    });
}

pub(crate) fn get_many(times: IterationCounts) {
    get_many_from(ServerFixture::new(), times);
}

pub(crate) fn get_many_under_rules(times: IterationCounts) {
    get_many_from(ServerFixture::with_subtree_acls(), times);
}

fn get_many_from(mut world: ServerFixture, times: IterationCounts) {
    let frames: Vec<u8> = samples::paths()[..PIPELINE_DEPTH]
        .iter()
        .flat_map(|path| samples::frame(1, &samples::get_request(path)))
        .collect();
    times.each(|_| {
        world.read(
            &frames,
            PIPELINE_DEPTH * (REPLY_HEADER_BYTES + 4 + samples::DATA.len() + STAT_BYTES),
        )
    });
}

pub(crate) fn exists(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let path = samples::path(1);
    let request = Request::Exists(ExistsRequest {
        path: Some((&*path).into()),
        watch: false,
    });
    let frame = samples::frame(1, &request);
    times.each(|_| world.read(&frame, REPLY_HEADER_BYTES + STAT_BYTES));
}

pub(crate) fn children(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let request = Request::GetChildren(GetChildrenRequest {
        path: Some(PARENT.into()),
        watch: false,
    });
    let frame = samples::frame(1, &request);
    times.each(|_| world.read(&frame, REPLY_HEADER_BYTES + 4 + NODES as usize * (4 + 12)));
}

pub(crate) fn ping(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let frame = samples::frame(-2, &Request::Ping(Empty {}));
    times.each(|_| world.read(&frame, REPLY_HEADER_BYTES));
}

pub(crate) fn set(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let frames = frames(samples::paths().iter().map(|path| set_frame(path)));
    times.each(|round| {
        world.write(
            &frames[round as usize % frames.len()],
            REPLY_HEADER_BYTES + STAT_BYTES,
        )
    });
}

pub(crate) fn set_many(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let frames: Vec<u8> = samples::paths()[..PIPELINE_DEPTH]
        .iter()
        .flat_map(|path| set_frame(path))
        .collect();
    times.each(|_| world.write(&frames, PIPELINE_DEPTH * (REPLY_HEADER_BYTES + STAT_BYTES)));
}

pub(crate) fn create(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let frames = frames((0..times.most).map(|n| {
        let path = samples::path(NODES + n);
        samples::frame(1, &samples::create_request(&path))
    }));
    let reply = REPLY_HEADER_BYTES + 4 + samples::path(0).len();
    times.each(|round| world.write(&frames[round as usize], reply));
}

pub(crate) fn delete(times: IterationCounts) {
    let mut world = ServerFixture::with(times.most);
    let frames = frames((0..times.most).map(|n| {
        let request = Request::Delete(DeleteRequest {
            path: Some(samples::path(n).into()),
            version: -1,
        });
        samples::frame(1, &request)
    }));
    times.each(|round| world.write(&frames[round as usize], REPLY_HEADER_BYTES));
}

pub(crate) fn multi(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let paths = samples::paths();
    let frame = samples::frame(1, &samples::multi_request(&paths));
    let reply = REPLY_HEADER_BYTES + 10 * (9 + STAT_BYTES) + 9;
    times.each(|_| world.write(&frame, reply));
}

/// The writer has a persistent watch, so the event precedes the reply.
pub(crate) fn watched_set(times: IterationCounts) {
    let mut world = ServerFixture::new();
    let path = samples::path(1);
    let watch = Request::AddWatch(AddWatchRequest {
        path: Some((&*path).into()),
        mode: 0,
    });
    world.read(&samples::frame(1, &watch), REPLY_HEADER_BYTES + 4);
    let frame = set_frame(&path);
    let event = REPLY_HEADER_BYTES + 4 + 4 + 4 + path.len();
    times.each(|_| world.write(&frame, event + REPLY_HEADER_BYTES + STAT_BYTES));
}

pub(crate) fn snapshot(times: IterationCounts) {
    let world = ServerFixture::new();
    let dir = Path::new("/data");
    times.each(|_| {
        let files = Arc::new(MemFileSystem::default());
        files.create_dirs(dir).expect("memory takes all");
        let begun = SnapshotTask::begin(&world.shared, files, dir, Compression::Plain);
        let mut task = begun.expect("memory takes all");
        while task.step(&world.shared, 128).expect("memory takes all") {}
        let file = task.finish(&world.shared, true).expect("memory takes all");
        assert!(black_box(file).len > NODES * 200);
    });
}

pub(crate) fn set_frame(path: &str) -> Vec<u8> {
    samples::frame(1, &Request::SetData(samples::set_request(path)))
}
