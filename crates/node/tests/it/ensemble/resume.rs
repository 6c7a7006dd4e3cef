//! A resumed session reads its own earlier writes, whichever members it wrote through and reconnects to.
//! These members have no fast failover, and so use the barrier; `failover` tests the logged move.

use crate::ensemble::{Hello, NEW, World, create, settings};
use crate::support::writes::every_kind_of_write;
use zooid_node::Settings;
use zooid_proto::client::create_mode::PERSISTENT;
use zooid_proto::client::{ExistsRequest, SyncRequest};
use zooid_proto::ops::Request;
use zooid_proto::{ErrorCode, OpCode};

fn exists(path: &str) -> Request<'static> {
    Request::Exists(ExistsRequest {
        path: Some(path.to_owned().into()),
        watch: false,
    })
}

fn sync() -> Request<'static> {
    let path = Some("/".into());
    Request::Sync(SyncRequest { path })
}

fn global_sessions() -> Settings {
    Settings {
        local_sessions: false,
        ..settings()
    }
}

/// Leaves each kind of write undecided at `first`, resumes the session at `second`, and sends `reads` there.
/// Member 0 is an observer, 1 a follower and 2 the leader.
fn reads_wait(settings: &Settings, first: usize, second: usize, reads: &[Request<'_>]) {
    for write in every_kind_of_write() {
        let case = format!("{write:?} through {first}, then {reads:?} at {second}");
        let mut world = World::mixed(
            settings,
            ["observer", "participant", "participant"],
            [false; 3],
        );
        assert_eq!(world.leader(), Some(2));
        let (old, session) = world.client(first, NEW);
        world.ask(old, &[create("/old", PERSISTENT)]);
        let before = world.newest();
        world.stall_disks();
        assert_eq!(world.ask(old, &[write]), [], "{case}");
        let (new, _) = world.client(second, Hello { session, ..NEW });
        assert_eq!(world.ask(new, reads), [], "{case}");
        world.resume_disks();
        assert!(world.newest() > before, "{case}");
        let expected = vec![(world.newest(), ErrorCode::Ok); reads.len()];
        assert_eq!(world.replies(new), expected, "{case}");
    }
}

#[test]
fn reads_wait_for_the_write_of_an_earlier_connection() {
    for (first, second) in (0..3).flat_map(|first| (0..3).map(move |second| (first, second))) {
        reads_wait(&global_sessions(), first, second, &[exists("/")]);
        reads_wait(&global_sessions(), first, second, &[sync(), exists("/")]);
    }
}

#[test]
fn so_do_the_reads_of_a_local_session() {
    for at in 0..3 {
        reads_wait(&settings(), at, at, &[exists("/")]);
    }
}

#[test]
fn a_reply_is_not_taken_from_an_earlier_write_with_the_same_xid() {
    // kazoo numbers the requests of each connection from 1.
    let mut world = World::without_fast_failover(&global_sessions());
    let (old, session) = world.client(0, NEW);
    world.stall_disks();
    assert_eq!(world.ask(old, &[create("/x", PERSISTENT)]), []);
    let (new, _) = world.client(1, Hello { session, ..NEW });
    assert_eq!(world.ask(new, &[create("/x", PERSISTENT)]), []);
    world.resume_disks();
    assert_eq!(
        world.replies(new),
        [(world.newest(), ErrorCode::NodeExists)]
    );
}

#[test]
fn a_reply_is_not_taken_from_a_write_that_the_leader_refused_after_the_move() {
    for late in every_kind_of_write() {
        let mut world = World::without_fast_failover(&global_sessions());
        let (old, session) = world.client(0, NEW);
        let (new, _) = world.client(1, Hello { session, ..NEW });
        world.stall_disks();
        assert_eq!(world.ask(old, std::slice::from_ref(&late)), []);
        assert_eq!(world.ask(new, &[create("/x", PERSISTENT)]), []);
        world.resume_disks();
        // The refusal has the xid of the create, whose outcome the member therefore cannot tell.
        for client in [old, new] {
            assert_eq!(world.replies(client), [], "{late:?}");
            assert!(world.is_closed(client), "{late:?}");
        }
    }
}

#[test]
fn a_lost_leader_releases_held_connections() {
    let mut world = World::without_fast_failover(&global_sessions());
    let (old, session) = world.client(0, NEW);
    world.stall_disks();
    world.ask(old, &[create("/x", PERSISTENT)]);
    let (new, _) = world.client(1, Hello { session, ..NEW });
    assert_eq!(world.ask(new, &[exists("/x")]), []);
    world.isolate(1);
    assert!(world.is_closed(new));
    let outstanding = &world.shared(1).outstanding;
    assert_eq!(outstanding.load(std::sync::atomic::Ordering::Relaxed), 0);
}

#[test]
fn the_barrier_cannot_be_mistaken_for_a_transaction_of_its_session() {
    // A Java observer master matches commits to forwarded requests by session and cxid alone.
    let mut world = World::mixed(
        &global_sessions(),
        ["observer", "participant", "participant"],
        [false; 3],
    );
    let (_, session) = world.client(2, NEW);
    let sent = world.record(|world| world.client(0, Hello { session, ..NEW }));
    // A forwarded request starts with its session, cxid and opcode.
    let is_sync = |bytes: &&[u8]| {
        bytes[..8] == session.to_be_bytes() && bytes[12..] == OpCode::Sync.code().to_be_bytes()
    };
    let barrier = sent.windows(16).find(is_sync).expect("a forwarded sync");
    let cxid = i32::from_be_bytes(barrier[8..12].try_into().unwrap());
    assert!(cxid < 0, "transactions can have the cxid {cxid}");
}
