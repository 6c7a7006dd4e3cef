//! A program written for 0.1.1, which drives a server through the items that are now adapters.
//!
//! It uses only items of that release, so it also compiles and passes there.
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_fields
)]

use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use zooid_config::{ActiveValues, ConfigSources};
use zooid_node::cost::Cost;
use zooid_node::disk::{Disk, DiskStepResult};
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::member::Member;
use zooid_node::{Conn, ConnHandle, ConnWaker, CoreRequest, ServerCore};
use zooid_proto::admin::CONTROL_WORD;
use zooid_proto::client::{CreateRequest, RequestHeader};
use zooid_proto::records::{Acl, perms};
use zooid_proto::{Jute, OpCode, Writer};
use zooid_runtime::admin_token::AdminToken;
use zooid_runtime::core::StandaloneEngine;
use zooid_runtime::disk::{DiskThread, DiskThreadContext};
use zooid_runtime::inbox::CoreInput;
use zooid_runtime::net::wire::Filters;
use zooid_runtime::{Server, operator, testing};
use zooid_store::OsFileSystem;
use zooid_store::log::{LogOptions, LogWriter};
use zooid_zab::{Effect, Input, PeerSettings, RecoveredPeerState, Role};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Enough pipelined writes to need shares of the write window.
const WRITES: i32 = 100;

struct NoopWaker;

impl ConnWaker for NoopWaker {
    fn wake(&self) {}
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < TIMEOUT, "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn create(path: &str) -> CreateRequest<'_> {
    CreateRequest {
        path: Some(path.into()),
        data: None,
        acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
        flags: 0,
    }
}

fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes(), body].concat()
}

/// Opens a session, creates nodes and reads one. `submit` takes the requests to the core.
async fn write(server: &Server, prefix: &str, mut submit: impl FnMut(Vec<CoreRequest>)) {
    let shared = &server.shared;
    let peer = ([127, 0, 0, 1], 1).into();
    let link = Arc::new(ConnHandle::new(
        shared.next_conn(),
        peer,
        0,
        Box::new(NoopWaker),
    ));
    shared.links.write().insert(link.id, link.clone());
    let mut conn = Conn::new(shared.clone(), link);
    let timeout = 30_000_i32.to_be_bytes();
    let mut input = frame(&[&[0; 12][..], &timeout, &[0; 8], &frame(&[0; 16])].concat());
    for xid in 1..=WRITES {
        let (mut body, op) = (Vec::new(), OpCode::Create.code());
        let mut to = Writer::for_network(&mut body);
        RequestHeader { xid, op }.write(&mut to);
        create(&format!("{prefix}{xid}")).write(&mut to);
        input.extend(frame(&body));
    }
    let header = [WRITES + 1, OpCode::Exists.code()].map(i32::to_be_bytes);
    let last = frame(format!("{prefix}{WRITES}").as_bytes());
    input.extend(frame(&[header.as_flattened(), &last, &[0]].concat()));

    let (mut replies, mut has_used_window) = (Vec::new(), false);
    until("the replies", || {
        let (mut out, mut requests) = (Vec::new(), Vec::new());
        let result = conn.receive(&input, server.clock.now(), &mut out, &mut requests);
        input.drain(..result.consumed);
        has_used_window |= shared.scheduler.writes_in_flight() > Cost::ZERO;
        submit(requests);
        while let Some(&length) = out.first_chunk() {
            let end = 4 + u32::from_be_bytes(length) as usize;
            replies.push(Vec::from_iter(out.drain(..end)));
        }
        replies.len() == WRITES as usize + 2
    })
    .await;
    for (xid, reply) in (1_i32..).zip(&replies[1..]) {
        assert_eq!([&reply[4..8], &reply[16..20]], [xid.to_be_bytes(), [0; 4]]);
    }
    drop(conn);
    assert!(has_used_window);
    assert_eq!(shared.scheduler.writes_in_flight(), Cost::ZERO);
    assert_eq!(shared.outstanding.load(Ordering::Relaxed), 0);
}

async fn start(dir: &Path, sid: usize, ports: &[u16]) -> Arc<Server> {
    let mut text = format!("dataDir={}\n", dir.display());
    text += "initLimit=10\nsyncLimit=10\nfailureTimeoutMs=10000\nlinearizableReads=true\n";
    for (sid, [quorum, election, client]) in (1..).zip(ports.as_chunks().0) {
        text += &format!("server.{sid}=127.0.0.1:{quorum}:{election};127.0.0.1:{client}\n");
    }
    std::fs::write(dir.join("myid"), sid.to_string()).unwrap();
    std::fs::write(dir.join("zoo.cfg"), text).unwrap();
    let sources = ConfigSources {
        file: Some(dir.join("zoo.cfg")),
        ..ConfigSources::default()
    };
    let (loaded, values) = ActiveValues::load(sources).unwrap();
    zooid_runtime::reload::enable(&loaded.config, values);
    let (started, server) = oneshot::channel();
    let application = |server| async move { assert!(started.send(server).is_ok()) };
    let (filters, stop) = (Filters::default(), std::future::pending());
    tokio::spawn(zooid_runtime::run::serve(
        loaded.config,
        filters,
        stop,
        application,
    ));
    server.await.unwrap()
}

/// Waits until all servers serve under one of them, and returns its index.
async fn leader(servers: &[Arc<Server>]) -> usize {
    let mut leader = None;
    until("an election", || {
        let states = Vec::from_iter(
            servers
                .iter()
                .map(|it| it.ensemble.as_ref().unwrap().lock().clone()),
        );
        leader = (states.iter()).position(|it| matches!(it.status.role, Role::Leading { .. }));
        let known = leader.and_then(|index| states[index].election_log.leadership());
        known.is_some() && (states.iter()).all(|it| it.election_log.leadership() == known)
    })
    .await;
    leader.unwrap()
}

async fn control(server: &Server, name: &str, body: &Value) -> Value {
    let token = AdminToken::read(&server.config.data_dir).unwrap();
    let mut socket = BufReader::new(tokio::net::TcpStream::connect(token.address).await.unwrap());
    let request = format!("{} {name} {body}\n", token.secret.reveal());
    let mut reply = String::new();
    for bytes in [Vec::from(CONTROL_WORD), request.into_bytes()] {
        reply.clear();
        socket.write_all(&bytes).await.unwrap();
        socket.read_line(&mut reply).await.unwrap();
    }
    serde_json::from_str(reply.strip_prefix("ok ").expect(&reply)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_program_drives_a_write_an_election_and_a_reload() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let (ports, mut servers) = (zooid_ports::free_ports::<9>(), Vec::new());
    for (sid, dir) in (1..).zip(&dirs) {
        servers.push(start(dir.path(), sid, &ports).await);
    }
    let old = servers.remove(leader(&servers).await);
    let server = &servers[0];
    let submit = |requests| server.core.send(CoreInput::Submit(requests)).unwrap();
    write(server, "/before", submit).await;

    old.core.send(CoreInput::Stop).unwrap();
    until("the old leader's exit", || old.core.is_closed()).await;
    leader(&servers).await;
    write(server, "/after", submit).await;

    let edits = json!({"settings": {"globalOutstandingLimit": "77"}, "is_exclusive": false});
    let plan = control(server, "planReload", &edits).await;
    let apply = json!({"edits": edits, "fingerprint": plan["fingerprint"], "id": 1});
    control(server, "reload", &apply).await;
    assert_eq!(server.config().settings.outstanding_limit, 77);
    assert_eq!(server.shared.settings().outstanding_limit, 77);
    assert_ne!(server.config.settings.outstanding_limit, 77);
    assert_eq!(server.shared.settings, server.config.settings);
}

fn disk(server: &Server) -> Disk {
    let (files, dirs) = (Arc::new(OsFileSystem), server.dirs.clone());
    dirs.open(&*files, true).unwrap();
    let options = LogOptions {
        pre_alloc: 0,
        size_limit: None,
        force_sync: false,
    };
    let writer = LogWriter::new(files.clone(), dirs.log_dir(), options, Some(0));
    let log = Log::new(writer, SnapshotPolicy::new(100_000, None, 1));
    let format = zooid_runtime::open::snapshot_format(&server.config);
    Disk::new(files, dirs, server.shared.clone(), log, format)
}

#[tokio::test]
async fn a_released_program_assembles_a_server_around_its_own_inbox() {
    let dir = tempfile::tempdir().unwrap();
    let (core, inputs) = mpsc::unbounded_channel();
    let parts = Arc::into_inner(testing::server_in(&[], dir.path())).unwrap();
    let server = Arc::new(Server { core, ..parts });
    let context = DiskThreadContext {
        disk: disk(&server),
        shared: server.shared.clone(),
        snapshots: server.snapshots.clone(),
        slow_sync: TIMEOUT,
        stats: server.disk.clone(),
        write_config: Box::new(|_| Ok(())),
    };
    let (log, now) = (
        DiskThread::start(context, server.core.clone()).unwrap(),
        server.clock.now(),
    );
    let engine = StandaloneEngine::new(ServerCore::new(server.shared.clone(), now), log, now);
    let running = tokio::spawn(zooid_runtime::core::run(engine, inputs, server.clock));

    let request = create("/node");
    let created = operator::submit_request(&server, OpCode::Create, &request);
    assert_eq!(tokio::time::timeout(TIMEOUT, created).await, Ok(Ok(())));
    server.core.send(CoreInput::Stop).unwrap();
    until("the core's exit", || running.is_finished()).await;
    running.await.unwrap().unwrap();
    assert!(server.shared.tree.read().get("/node").is_some());
}

#[tokio::test]
async fn a_released_program_polls_a_member_and_its_disk() {
    let dir = tempfile::tempdir().unwrap();
    let server = testing::server_in(&[], dir.path());
    let boot = RecoveredPeerState {
        params: PeerSettings::of(1),
        config: "server.1=127.0.0.1:1:2:participant\nversion=0".to_owned(),
        next_config: None,
        accepted_epoch: 0,
        current_epoch: 0,
        last_zxid: 0,
        log: Vec::new(),
        recent: Vec::new(),
        may_have_lost_data: false,
    };
    let mut member = Member::new(server.shared.clone(), boot, server.clock.now());
    let mut disk = disk(&server);
    let mut turn = |requests: Vec<CoreRequest>| {
        let now = server.clock.now();
        requests.into_iter().for_each(|it| member.submit(it, now));
        member.tick(now);
        while let Some(effect) = member.poll(now) {
            if let Effect::Disk { token, op } = effect {
                disk.enqueue(token, op, None);
            }
        }
        while let Some(step) = disk.step().unwrap() {
            if let DiskStepResult::Done(token) | DiskStepResult::Config(token, _) = step {
                member.input(Input::Persisted { token }, now);
            }
        }
    };
    until("an election", || {
        turn(Vec::new());
        server.shared.is_serving()
    })
    .await;
    write(&server, "/node", turn).await;
}
