//! Per-client resource limits, and the errors that a client gets when it exceeds them.

use crate::standalone::driver::{Frame, World, create, exists, get, set};
use zooid_node::{CloseReason, Settings};
use zooid_proto::ErrorCode;
use zooid_proto::client::{
    GetChildrenRequest, GetDataRequest, GetEphemeralsRequest, MultiOp, MultiRequest,
    SetDataRequest, SetWatches2, create_mode,
};
use zooid_proto::ops::Request;

fn limited(change: impl FnOnce(&mut Settings)) -> World {
    let mut settings = World::settings();
    change(&mut settings);
    World::new(settings)
}

#[test]
fn watches_per_session_are_limited() {
    let mut world = limited(|settings| settings.client_limits.session_watches = 2);
    let (one, _) = world.connect(10_000);
    let (two, _) = world.connect(10_000);
    let mut watch = |peer, path| {
        world.send(peer, &exists(path, true));
        world.frames(peer)[0].err()
    };
    // A watch on a missing node counts too.
    assert_eq!(watch(one, "/a"), ErrorCode::NoNode);
    assert_eq!(watch(one, "/b"), ErrorCode::NoNode);
    assert_eq!(watch(one, "/c"), ErrorCode::QuotaExceeded);
    assert_eq!(watch(one, "/a"), ErrorCode::NoNode, "it watches that one");
    assert_eq!(watch(two, "/c"), ErrorCode::NoNode);
    // A watch that has fired no longer counts.
    world.send(two, &create("/a", b"", create_mode::PERSISTENT));
    world.sync();
    assert_eq!(world.frames(one).len(), 1);
    world.send(one, &exists("/c", true));
    assert_eq!(world.frames(one)[0].err(), ErrorCode::NoNode);
}

#[test]
fn long_paths_are_watched_while_there_is_memory() {
    let mut world = limited(|settings| settings.client_limits.watch_bytes = 10_000);
    let (client, _) = world.connect(10_000);
    let mut watch = |path: &str| {
        world.send(client, &exists(path, true));
        world.frames(client)[0].err()
    };
    let long = |name| format!("/{name}{}", "x".repeat(3000));
    assert_eq!(watch(&long("a")), ErrorCode::NoNode);
    assert_eq!(watch(&long("b")), ErrorCode::QuotaExceeded);
    assert_eq!(watch(&long("a")), ErrorCode::NoNode, "it watches that one");
    assert_eq!(watch("/short"), ErrorCode::NoNode);
}

/// The request with which a reconnecting client restores these watches.
fn set_watches(paths: impl IntoIterator<Item = String>) -> Request<'static> {
    let paths = paths.into_iter().map(|path| Some(path.into()));
    Request::SetWatches2(SetWatches2 {
        relative_zxid: 0,
        data: Some(vec![]),
        exist: Some(paths.collect()),
        child: Some(vec![]),
        persistent: Some(vec![]),
        recursive: Some(vec![]),
    })
}

#[test]
fn watch_memory_is_reserved_for_other_addresses_and_reconnects() {
    let mut world = limited(|settings| settings.client_limits.watch_bytes = 40_000);
    let long = |number: usize| format!("/{number:02000}");
    let mut count = 0;
    // Each client has its own account here, and adds watches until it is rejected.
    let taken = [0; 3].map(|_| {
        let (client, _) = world.connect(10_000);
        let before = count;
        let mut watch = |path: String| {
            world.send(client, &exists(&path, true));
            world.frames(client)[0].err()
        };
        while watch(long(count)) == ErrorCode::NoNode {
            count += 1;
        }
        count - before
    });
    assert_eq!(taken, [9, 3, 1]);
    let (client, _) = world.connect(10_000);
    world.send(client, &set_watches((100..103).map(long)));
    assert_eq!(world.frames(client)[0].err(), ErrorCode::Ok);
    assert_eq!(world.ended(client), None);
    world.send(client, &set_watches([long(200)]));
    let Some(CloseReason::TooManyWatches(reached)) = world.ended(client) else {
        panic!("{:?}", world.ended(client));
    };
    assert_eq!((reached.key, reached.limit), ("watches.bytes", 40_000));
}

/// Clients ignore the reply to setWatches, and would wait for events that never come.
#[test]
fn restoring_too_many_watches_closes_the_connection() {
    let mut world = limited(|settings| settings.client_limits.session_watches = 2);
    let (client, _) = world.connect(10_000);
    world.send(client, &set_watches(["/a", "/b", "/c"].map(str::to_owned)));
    let Some(CloseReason::TooManyWatches(reached)) = world.ended(client) else {
        panic!("{:?}", world.ended(client));
    };
    assert_eq!((reached.key, reached.limit), ("watches.session", 2));
}

#[test]
fn requests_without_an_answer_are_bounded_in_bytes() {
    let mut world = limited(|settings| settings.client_limits.session_bytes = 3000);
    let (client, _) = world.connect(10_000);
    world.send(client, &create("/a", b"", create_mode::PERSISTENT));
    world.sync();
    world.frames(client);
    let data = [7; 1000];
    let requests: Vec<_> = (0..9).map(|_| set("/a", &data)).collect();
    world.send_all(client, &requests);
    // The last admitted request may exceed the limit, so that a request of any size can proceed.
    assert_eq!(world.writing().len(), 3);
    world.sync_some(1);
    assert_eq!(world.writing().len(), 3);
    world.sync();
    let answers = world.frames(client);
    assert!(answers.iter().all(|frame| frame.err() == ErrorCode::Ok));
    assert_eq!(answers.len(), 9);
    world.send(client, &get("/a", false));
    assert_eq!(world.frames(client)[0].data().unwrap(), data);
}

#[test]
fn the_replies_to_pipelined_multis_fit_in_the_mailbox() {
    let mut world = limited(|settings| settings.client_limits.session_bytes = 16_000);
    let (client, _) = world.connect(10_000);
    let op = MultiOp::SetData(SetDataRequest {
        path: Some("/".into()),
        data: None,
        version: -1,
    });
    let multi = Request::Multi(MultiRequest { ops: vec![op; 45] });
    world.send_all(client, &vec![multi; 30]);
    world.sync();
    assert_eq!(world.ended(client), None);
    assert_eq!(world.frames(client).len(), 30);
}

#[test]
fn large_replies_are_deferred_but_events_are_not() {
    let mut world = World::new(World::settings());
    let (client, _) = world.connect(10_000);
    let (other, _) = world.connect(10_000);
    let long = [7; 5000];
    world.send(other, &create("/long", &long, create_mode::PERSISTENT));
    world.send(other, &create("/short", b"", create_mode::PERSISTENT));
    world.sync();
    world.be_brief(client, true);
    let asked = [
        get("/short", true),
        get("/long", true),
        get("/short", false),
    ];
    let xids = world.send_all(client, &asked);
    let answers = world.frames(client);
    assert_eq!(answers.len(), 1);
    assert_eq!(answers[0].xid(), xids[0]);
    world.send(other, &set("/short", b"new"));
    world.sync();
    assert!(matches!(&world.frames(client)[..], [Frame::Event { path, .. }] if path == "/short"));
    world.be_brief(client, false);
    let answers = world.frames(client);
    let order: Vec<_> = answers.iter().map(Frame::xid).collect();
    assert_eq!(order, xids[1..]);
    assert_eq!(answers[0].data().unwrap(), long);
    assert_eq!(answers[1].data().unwrap(), b"new");
}

#[test]
fn a_deferred_read_adds_no_watch_and_keeps_an_earlier_one() {
    for has_watch in [false, true] {
        let mut world = World::new(World::settings());
        let [(client, _), (other, _)] = [(); 2].map(|()| world.connect(10_000));
        world.send(other, &create("/long", &[7; 5000], create_mode::PERSISTENT));
        world.sync();
        world.send(client, &get("/long", has_watch));
        assert_eq!(world.frames(client).len(), 1);
        world.be_brief(client, true);
        world.send(client, &get("/long", true));
        world.send(other, &set("/long", &[8; 5000]));
        world.sync();
        assert_eq!(world.frames(client).len(), usize::from(has_watch));
        world.be_brief(client, false);
        world.send(other, &set("/long", b""));
        world.sync();
        assert!(matches!(
            world.frames(client)[..],
            [Frame::Reply { .. }, Frame::Event { .. }]
        ));
    }
}

#[test]
fn a_deferred_read_does_not_extend_its_session() {
    let mut world = World::new(World::settings());
    let (client, connected) = world.connect(10_000);
    world.send(
        client,
        &create("/long", &[7; 5000], create_mode::PERSISTENT),
    );
    world.sync();
    world.be_brief(client, true);
    world.send(client, &get("/long", false));
    let session = world.shared.sessions.get(connected.session_id).unwrap();
    let end = session.expires_at_ms();
    world.pass(5000);
    world.be_brief(client, false);
    assert_eq!(world.frames(client).len(), 2);
    assert_eq!(session.expires_at_ms(), end);
    world.send(client, &get("/long", false));
    assert!(session.expires_at_ms() > end);
}

fn multi_read(ops: impl IntoIterator<Item = MultiOp<'static>>) -> Request<'static> {
    let ops = ops.into_iter().collect();
    Request::MultiRead(MultiRequest { ops })
}

fn data_of(path: &'static str) -> MultiOp<'static> {
    let (path, watch) = (Some(path.into()), false);
    MultiOp::GetData(GetDataRequest { path, watch })
}

#[test]
fn the_operations_of_a_multi_read_can_be_limited() {
    let mut world = limited(|settings| settings.multi_read_max_ops = 1000);
    let (client, _) = world.connect(10_000);
    for (count, expected) in [(1000, ErrorCode::Ok), (1001, ErrorCode::BadArguments)] {
        world.send(client, &multi_read(vec![data_of("/"); count]));
        assert_eq!(world.frames(client)[0].err(), expected, "{count}");
    }
}

#[test]
fn data_and_names_count_against_the_size_of_a_reply() {
    let mut world = limited(|settings| settings.multi_read_max_bytes = 20);
    let (client, _) = world.connect(10_000);
    let mut ask = |request: &Request<'_>| {
        world.send(client, request);
        world.sync();
        world.frames(client)[0].err()
    };
    let (ok, refused) = (ErrorCode::Ok, ErrorCode::BadArguments);
    assert_eq!(ask(&create("/a", &[7; 10], create_mode::PERSISTENT)), ok);
    assert_eq!(ask(&create("/a/six-ch", b"1", create_mode::EPHEMERAL)), ok);
    let (path, watch) = (Some("/a".into()), false);
    let children = MultiOp::GetChildren(GetChildrenRequest { path, watch });
    let full = [data_of("/a"), children, data_of("/missing")];
    assert_eq!(ask(&multi_read(full.clone())), ok);
    let one_more = full.into_iter().chain([data_of("/a/six-ch")]);
    assert_eq!(ask(&multi_read(one_more)), refused);

    let ephemerals = Request::GetEphemerals(GetEphemeralsRequest { prefix: None });
    assert_eq!(ask(&ephemerals), ok);
    assert_eq!(ask(&create("/a/b", b"", create_mode::EPHEMERAL)), ok);
    assert_eq!(ask(&ephemerals), refused);
}
