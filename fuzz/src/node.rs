//! A standalone server without sockets, disk or clock, driven by fuzz input.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_node::sessions::password;
use zooid_node::{
    ClockReading, Conn, ConnHandle, ConnWaker, DriverAction, LogAppend, ServerCore, ServerState,
    Settings,
};
use zooid_proto::Writer;
use zooid_proto::client::ConnectRequest;
use zooid_proto::txn::LogEntry;
use zooid_tree::{Tree, TreeOptions};

use crate::Bytes;

/// Connections that an input may use.
const CONNECTIONS: usize = 3;

/// The output size in bytes at which a connection is dropped as a stalled client.
const MAX_OUTPUT: usize = 1 << 20;

/// Session timeout that connections ask for, ms.
const TIMEOUT_MS: i32 = 10_000;

struct NoopWake;

impl ConnWaker for NoopWake {
    fn wake(&self) {}
}

/// A server, its connections, and what it logged.
pub struct Server {
    shared: Arc<ServerState>,
    core: ServerCore,
    now: ClockReading,
    conns: BTreeMap<usize, Client>,
    /// Logged and not yet durable.
    pending: Option<i64>,
    log: Vec<LogAppend>,
}

struct Client {
    conn: Conn,
    input: Vec<u8>,
    over: bool,
}

impl Server {
    /// An empty server.
    pub fn new(settings: Settings) -> Server {
        let now = ClockReading {
            mono_ms: 1000,
            wall_ms: 1_800_000_000_000,
        };
        let tree = Tree::new(tree_options(&settings));
        let shared = Arc::new(ServerState::new(settings, tree, now));
        Server {
            core: ServerCore::new(shared.clone(), now),
            shared,
            now,
            conns: BTreeMap::new(),
            pending: None,
            log: Vec::new(),
        }
    }

    /// Derives the settings from one byte.
    pub fn settings(byte: u8) -> Settings {
        let bit = |n: u8| byte >> n & 1 == 1;
        Settings {
            extended_types: !bit(0),
            enforce_quota: bit(1),
            skip_acl: bit(2),
            digest: !bit(3),
            close_session_txn: !bit(4),
            emulate353: bit(5),
            super_digest: bit(6)
                .then(|| zooid_node::auth::digest_of(zooid_node::DigestAlgorithm::Sha1, "super:x")),
            enforced_schemes: if byte == u8::MAX {
                vec!["digest".to_owned()]
            } else {
                Vec::new()
            },
            container_check_interval_ms: 1000,
            // Small enough for an input to reach it.
            max_frame_bytes: 3000,
            outstanding_limit: 20,
            ..Settings::default()
        }
    }

    /// The ID of the first session, which is the same for each of these servers.
    pub fn first_session() -> i64 {
        let mut server = Server::new(Settings::default());
        server.receive(0, &[], true);
        server.session(0).expect("there is one")
    }

    fn session(&self, which: usize) -> Option<i64> {
        let client = self.conns.get(&which)?;
        Some(
            client
                .conn
                .handle()
                .counters
                .session
                .load(Ordering::Relaxed),
        )
    }

    /// Executes the input as steps, each with a kind, a connection, a length and a payload.
    pub fn drive(&mut self, mut input: Bytes<'_>) {
        while !input.is_empty() {
            let what = input.byte();
            let which = usize::from(what >> 4) % CONNECTIONS;
            match what % 8 {
                // A complete request, a delayed request, or arbitrarily fragmented bytes.
                kind @ 0..=3 => {
                    let len = input.short();
                    let bytes = input.take(len);
                    let settle = kind % 2 == 0;
                    if kind < 2 {
                        let head = i32::try_from(bytes.len()).expect("a short piece");
                        self.receive(which, &head.to_be_bytes(), false);
                    }
                    self.receive(which, bytes, settle);
                }
                4 => self.settle(),
                5 => self.tick(i64::from(input.byte()) * 100),
                6 => {
                    self.conns.remove(&which);
                }
                _ => self.reattach(which),
            }
        }
        self.settle();
        self.check();
    }

    /// Sends bytes on a connection without a session and returns any reply.
    pub fn greet(&mut self, which: usize, bytes: &[u8]) {
        self.open(which);
        self.push(which, bytes);
        self.settle();
    }

    /// Sends bytes on a connection, opening a session first.
    pub fn receive(&mut self, which: usize, bytes: &[u8], settle: bool) {
        if self.conns.get(&which).is_none_or(|client| client.over) {
            self.connect(which, 0);
        }
        self.push(which, bytes);
        if settle {
            self.settle();
        }
    }

    /// Closes the connection and resumes its session on a new one.
    fn reattach(&mut self, which: usize) {
        let session = self.session(which);
        self.conns.remove(&which);
        self.connect(which, session.unwrap_or(0));
    }

    fn connect(&mut self, which: usize, session_id: i64) {
        self.open(which);
        let mut frame = vec![0; 4];
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: TIMEOUT_MS,
            session_id,
            password: Some(password(session_id).to_vec().into()),
            read_only: Some(false),
        }
        .write(&mut Writer::for_network(&mut frame));
        let len = i32::try_from(frame.len() - 4).expect("a short frame");
        frame[..4].copy_from_slice(&len.to_be_bytes());
        self.push(which, &frame);
        self.settle();
    }

    fn open(&mut self, which: usize) {
        let peer = ([127, 0, 0, 1], 40_000).into();
        let id = self.shared.next_conn();
        let handle = Arc::new(ConnHandle::new(
            id,
            peer,
            self.now.wall_ms,
            Box::new(NoopWake),
        ));
        self.shared.handles.write().insert(id, handle.clone());
        let client = Client {
            conn: Conn::new(self.shared.clone(), handle),
            input: Vec::new(),
            over: false,
        };
        self.conns.insert(which, client);
    }

    fn push(&mut self, which: usize, bytes: &[u8]) {
        if let Some(client) = self.conns.get_mut(&which) {
            client.input.extend_from_slice(bytes);
        }
        self.read(which);
    }

    fn read(&mut self, which: usize) {
        let Some(client) = self.conns.get_mut(&which) else {
            return;
        };
        if client.over {
            return;
        }
        let mut sent = 0;
        loop {
            let (mut out, mut submit) = (Vec::new(), Vec::new());
            let progress = client
                .conn
                .handle_input(&client.input, self.now, &mut out, &mut submit);
            whole_frames(&out);
            sent += out.len();
            client.input.drain(..progress.consumed);
            for submit in submit {
                self.core.accept(submit, self.now);
            }
            match progress.next {
                DriverAction::Again if sent < MAX_OUTPUT => {}
                DriverAction::More | DriverAction::Wait => return,
                DriverAction::Authenticate => {
                    let proof = client.conn.take_auth_request().expect("something to judge");
                    client.conn.set_auth_result(proof.verify());
                }
                DriverAction::Again | DriverAction::Word(_) | DriverAction::Close(_) => {
                    client.over = true;
                    client.input = Vec::new();
                    return;
                }
            }
        }
    }

    /// Advances the clock.
    fn tick(&mut self, ms: i64) {
        self.now.mono_ms += ms;
        self.now.wall_ms += ms;
        self.core.tick(self.now);
        self.settle();
    }

    /// Syncs the log and delivers all replies.
    fn settle(&mut self) {
        loop {
            while self.core.advance() {}
            self.core.take_woken();
            let appends = self.core.take_appends();
            if let Some(last) = appends.last() {
                self.pending = Some(last.zxid);
            }
            self.log.extend(appends);
            if let Some(zxid) = self.pending.take() {
                self.core.durable(zxid);
            }
            let mut waiting: Vec<usize> = self.conns.keys().copied().collect();
            waiting.retain(|which| {
                let client = &self.conns[which];
                !client.over && client.conn.handle().has_pending_output()
            });
            if waiting.is_empty() && !self.core.has_appends() && self.core.in_flight() == 0 {
                return;
            }
            for which in waiting {
                self.read(which);
            }
        }
    }

    /// Checks the invariants that hold for any input: the state matches the log, the log can be read back, and sessions
    /// end with their connections.
    pub fn check(&mut self) {
        let mismatches = self.shared.digest_mismatches.load(Ordering::Relaxed);
        assert_eq!(mismatches, 0, "the tree differs from what was predicted");
        let mut replayed = Tree::new(tree_options(&self.shared.settings()));
        for append in &self.log {
            let entry = LogEntry::decode(&append.payload).expect("what was logged can be read");
            assert_eq!(entry.header.zxid, append.zxid);
            replayed.apply(&entry.header, &entry.txn, &mut ());
            if let Some(digest) = entry.digest {
                assert_eq!(digest.tree_digest, replayed.digest(), "{entry:?}");
            }
        }
        same(&replayed, &self.shared.tree.read());

        self.conns.clear();
        assert!(self.shared.handles.read().is_empty());
        self.tick(10 * i64::from(TIMEOUT_MS.max(60_000)));
        assert!(
            self.shared.sessions.is_empty(),
            "sessions outlive their time"
        );
        let tree = self.shared.tree.read();
        assert_eq!(
            tree.ephemerals_count(),
            0,
            "ephemerals outlive their sessions"
        );
        assert_eq!(self.shared.outstanding.load(Ordering::Relaxed), 0);
    }
}

fn tree_options(settings: &Settings) -> TreeOptions {
    TreeOptions {
        digest_enabled: settings.digest,
        extended_types: settings.extended_types,
        emulate353: settings.emulate353,
    }
}

fn same(a: &Tree, b: &Tree) {
    assert_eq!(a.last_processed_zxid(), b.last_processed_zxid());
    assert_eq!(a.digest(), b.digest());
    assert_eq!(a.node_count(), b.node_count());
    assert_eq!(a.sessions(), b.sessions());
    assert_eq!(a.ephemerals_count(), b.ephemerals_count());
}

/// A client must be able to read what it is sent.
fn whole_frames(mut out: &[u8]) {
    while let Some((head, rest)) = out.split_first_chunk::<4>() {
        let len = usize::try_from(i32::from_be_bytes(*head)).expect("a length");
        out = rest.get(len..).expect("a whole frame");
    }
    assert!(out.is_empty(), "half a frame: {out:?}");
}
