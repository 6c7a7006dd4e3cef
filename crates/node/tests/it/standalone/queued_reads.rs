//! Reads between pipelined writes: they do not hold back the later writes, they see the state at
//! their position, and they keep the limits of the reads that a connection answers itself.

use crate::standalone::driver::{Frame, PeerId, World, create, exists, frame, get, set};
use crate::standalone::random::with_seeds;
use crate::support::pipeline_model::{self, PARENT, SessionHistory, random_pipeline};
use std::sync::atomic::Ordering;
use zooid_node::Settings;
use zooid_proto::client::create_mode::PERSISTENT;
use zooid_proto::client::{AuthPacket, GetChildrenRequest, SetAclRequest, event};
use zooid_proto::ops::Request;
use zooid_proto::random::SplitMix64;
use zooid_proto::records::Acl;
use zooid_proto::{ErrorCode, OpCode, keeper};

/// The largest data that fits into a request with the default `jute.maxbuffer`.
const LARGE_BYTES: usize = (1 << 20) - 100;

/// A server with the node `/a`, and two clients.
fn start(settings: Settings) -> (World, PeerId, PeerId) {
    let mut world = World::new(settings);
    let [one, two] = [(); 2].map(|()| world.connect(10_000).0);
    world.send(two, &create("/a", b"0", PERSISTENT));
    world.sync();
    world.frames(two);
    (world, one, two)
}

/// A write, `count` copies of `read`, and another write.
fn between_writes(read: Request<'static>, count: usize) -> Vec<Request<'static>> {
    let write = || vec![set("/a", b"1")];
    [write(), vec![read; count], write()].concat()
}

fn list(path: &'static str) -> Request<'static> {
    let (path, watch) = (Some(path.into()), false);
    Request::GetChildren(GetChildrenRequest { path, watch })
}

#[test]
fn writes_after_a_read_join_the_same_commit() {
    let (mut world, one, _) = start(World::settings());
    let requests = [
        set("/a", b"1"),
        get("/a", true),
        set("/a", b"2"),
        get("/a", false),
        set("/a", b"3"),
    ];
    world.send_all(one, &requests);
    assert_eq!((world.writing().len(), world.frames(one)), (3, vec![]));
    world.sync_some(3);
    let frames = world.frames(one);
    let (kind, path) = (event::DATA_CHANGED, "/a".to_owned());
    assert_eq!(frames[1].data().unwrap(), b"1");
    assert_eq!(frames[2], Frame::Event { kind, path });
    assert_eq!(frames[4].data().unwrap(), b"2");
    assert_eq!(frames.len(), 6);
}

/// The driver reads from the socket after `More`, and not after `Wait`.
#[test]
fn a_connection_keeps_receiving_while_a_write_may_follow_its_reads() {
    let (mut world, one, _) = start(World::settings());
    world.send_all(one, &[set("/a", b"1"), get("/a", false)]);
    assert!(world.is_receiving(one));
    world.send(one, &set("/a", b"2"));
    assert_eq!(world.writing().len(), 2);
    // The input that it buffers is bounded in requests and in bytes.
    world.send_all(one, &vec![get("/a", false); 20]);
    assert!(!world.is_receiving(one));
    world.sync();
    let long = get(&"/long".repeat(2000), false);
    world.send_all(one, &[set("/a", b"3"), long]);
    assert!(!world.is_receiving(one));
}

#[test]
fn random_pipelines_match_the_model() {
    with_seeds(40, |seed| {
        let (mut world, one, two) = start(World::settings());
        world.send(one, &create(PARENT, b"", PERSISTENT));
        world.sync();
        world.frames(one);
        let (clients, random) = ([one, two], &mut SplitMix64(seed));
        let mut histories = [(); 2].map(|()| SessionHistory::default());
        for _ in 0..60 {
            let at = random.below(2) as usize;
            match random.below(8) {
                0..3 => {
                    let requests = random_pipeline(random);
                    let mut bytes = Vec::new();
                    requests.iter().for_each(|it| frame(&mut bytes, 1, it));
                    let (first, rest) = bytes.split_at(random.below(bytes.len() as u64) as usize);
                    world.bytes(clients[at], first);
                    world.bytes(clients[at], rest);
                    histories[at].requests.extend(requests);
                }
                3 => world.held = !world.held,
                4 => world.be_brief(clients[at], random.below(4) == 0),
                _ => world.sync_some(random.below(world.writing().len() as u64 + 1) as usize),
            }
        }
        clients.iter().for_each(|it| world.be_brief(*it, false));
        world.sync();
        for (history, client) in histories.iter_mut().zip(clients) {
            let output = world.output(client);
            let mut rest = &output[..];
            while let Some((length, tail)) = rest.split_first_chunk() {
                let (frame, tail) = tail.split_at(u32::from_be_bytes(*length) as usize);
                history.frames.push(frame.to_vec());
                rest = tail;
            }
        }
        pipeline_model::check(&histories);
        assert_eq!(world.shared.outstanding.load(Ordering::Relaxed), 0);
    });
}

#[test]
fn a_queued_read_uses_the_acl_and_the_identities_at_its_position() {
    let (mut world, one, _) = start(World::settings());
    let id = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";
    let requests = [
        set("/a", b"1"),
        get("/a", false),
        Request::SetAcl(SetAclRequest {
            path: Some("/a".into()),
            acl: Some(vec![Acl::new(31, "digest", id)]),
            version: -1,
        }),
        get("/a", false),
        set("/", b""),
        Request::Auth(AuthPacket {
            kind: 0,
            scheme: Some("digest".into()),
            auth: Some(b"super:test".as_slice().into()),
        }),
        get("/a", false),
        set("/a", b"2"),
    ];
    let xids = world.send_all(one, &requests);
    assert_eq!(world.writing().len(), 4);
    world.sync();
    let frames = world.frames(one);
    let error = |at: usize| frames.iter().find(|it| it.xid() == xids[at]).unwrap().err();
    use ErrorCode::{NoAuth, Ok};
    assert_eq!([1, 3, 6].map(error), [Ok, NoAuth, Ok]);
}

#[test]
fn a_queued_read_leaves_no_watch_of_a_closed_connection() {
    for (hangs_up, has_watch) in [(false, true), (true, false)] {
        let (mut world, one, _) = start(World::settings());
        let before = world.shared.watches.lock().bytes();
        world.send_all(one, &between_writes(exists("/missing", true), 1));
        assert_eq!(world.writing().len(), 2);
        if hangs_up {
            world.hang_up(one);
        }
        world.sync();
        assert_eq!(world.shared.watches.lock().bytes() > before, has_watch);
    }
}

#[test]
fn a_queued_read_respects_the_limit_on_watches() {
    let mut settings = World::settings();
    settings.client_limits.session_watches = 1;
    let (mut world, one, _) = start(settings);
    let write = || set("/a", b"");
    world.send_all(
        one,
        &[write(), exists("/x", true), exists("/y", true), write()],
    );
    assert_eq!(world.writing().len(), 2);
    world.sync();
    let errors: Vec<ErrorCode> = world.frames(one).iter().map(Frame::err).collect();
    assert_eq!(errors[1..3], [ErrorCode::NoNode, ErrorCode::QuotaExceeded]);
}

#[test]
fn expensive_and_virtual_reads_wait_on_the_connection() {
    let (mut world, one, two) = start(World::settings());
    world.send(two, &create("/large", &vec![7; LARGE_BYTES], PERSISTENT));
    for number in 0..200 {
        world.send(two, &create(&format!("/large/{number}"), b"", PERSISTENT));
    }
    world.sync();
    let own_large_write = [set("/a", &[7; 20_000]), get("/a", false), set("/a", b"")];
    for (requests, writes) in [
        (between_writes(exists("/large", false), 15), 2),
        (between_writes(list("/"), 1), 2),
        (between_writes(exists("/large", false), 16), 1),
        (between_writes(get("/large", false), 2), 1),
        (between_writes(list("/large"), 1), 1),
        (between_writes(get(keeper::API_VERSION, false), 1), 1),
        (own_large_write.to_vec(), 1),
    ] {
        world.send_all(one, &requests);
        assert_eq!(world.writing().len(), writes, "{:?}", requests[1]);
        world.sync();
        let errors: Vec<ErrorCode> = world.frames(one).iter().map(Frame::err).collect();
        assert_eq!(errors, vec![ErrorCode::Ok; requests.len()]);
    }
    world.be_brief(one, true);
    world.send_all(one, &between_writes(get("/a", false), 1));
    assert_eq!(world.writing().len(), 1, "under memory pressure");
}

/// The size of a reply is known only when the read is answered.
#[test]
fn a_node_that_grows_under_queued_reads_does_not_disconnect_the_reader() {
    for session_bytes in [16 << 20, 4 << 20, 1 << 20] {
        let mut settings = World::settings();
        settings.client_limits.session_bytes = session_bytes;
        let (mut world, one, two) = start(settings);
        world.send(two, &set("/a", &vec![7; LARGE_BYTES]));
        let pairs = (0..20).flat_map(|_| [set("/", b""), get("/a", false)]);
        world.send_all(one, &pairs.collect::<Vec<_>>());
        world.sync();
        assert_eq!(world.ended(one), None);
        let frames = world.frames(one);
        assert_eq!(frames.len(), 40);
        assert_eq!(frames[1].data().unwrap().len(), LARGE_BYTES);
    }
}

#[test]
fn queued_reads_count_as_reads() {
    let (mut world, one, _) = start(World::settings());
    let counts = |world: &World| {
        let (stats, totals) = (&world.shared.stats, world.shared.stats.totals());
        let (updates, sampled) = (stats.updates.view().count, stats.read_ms.view().count);
        [totals.received, totals.sent, totals.reads, sampled, updates]
    };
    let before = counts(&world);
    world.send_all(one, &between_writes(get("/a", false), 3));
    assert_eq!(world.writing().len(), 2);
    world.sync();
    let after = counts(&world);
    assert_eq!(
        [0, 1, 2, 3, 4].map(|at| after[at] - before[at]),
        [5, 5, 3, 3, 2]
    );
    let mut operations = world.shared.stats.operations.totals();
    let (_, gets) = operations.find(|(op, _)| *op == OpCode::GetData).unwrap();
    // A header, the data with its length, and a stat.
    assert_eq!((gets.requests, gets.reply_bytes), (3, 3 * (20 + 5 + 68)));
}
