//! A resumed session reads its own earlier writes, and its old connection can add none.

use crate::standalone::driver::{Frame, PeerId, World, create, exists, get, handshake};
use crate::support::writes::every_kind_of_write;
use zooid_proto::ErrorCode;
use zooid_proto::client::{ConnectResponse, SyncRequest, create_mode};
use zooid_proto::ops::Request;

/// Resumes a session without letting the disk catch up.
fn resume(world: &mut World, session: &ConnectResponse) -> PeerId {
    let peer = world.accept();
    let hello = handshake(10_000, session.session_id, session.password);
    world.bytes(peer, &hello);
    assert_eq!(world.frames(peer), [Frame::Connected(session.clone())]);
    peer
}

#[test]
fn sync_and_reads_wait_for_the_write_of_an_earlier_connection() {
    for write in every_kind_of_write() {
        let mut world = World::new(World::settings());
        let (old, session) = world.connect(10_000);
        world.send(old, &create("/old", b"1", create_mode::PERSISTENT));
        world.sync();
        world.send(old, &write);
        let written = world.writing()[0];
        world.hang_up(old);
        let new = resume(&mut world, &session);
        let path = Some("/".into());
        world.send_all(new, &[Request::Sync(SyncRequest { path }), get("/", false)]);
        assert_eq!(world.frames(new), [], "{write:?}");
        // The client sends no pings while its read is held.
        world.pass(30_000);
        world.sync();
        let seen = world.frames(new).into_iter().map(|frame| match frame {
            Frame::Reply { zxid, err, .. } => (zxid, err),
            other => panic!("{other:?}"),
        });
        let seen: Vec<_> = seen.collect();
        assert_eq!(seen, [(written, ErrorCode::Ok); 2], "{write:?}");
    }
}

#[test]
fn the_writes_of_other_sessions_hold_no_read() {
    let mut world = World::new(World::settings());
    let (_, session) = world.connect(10_000);
    let (other, _) = world.connect(10_000);
    world.send(other, &create("/x", b"", create_mode::PERSISTENT));
    let new = resume(&mut world, &session);
    world.send(new, &exists("/x", false));
    assert_eq!(world.frames(new)[0].err(), ErrorCode::NoNode);
}

#[test]
fn a_write_that_reaches_the_core_after_the_resume_is_dropped() {
    let mut world = World::new(World::settings());
    let (old, session) = world.connect(10_000);
    world.held = true;
    let new = world.accept();
    let hello = handshake(10_000, session.session_id, session.password);
    world.bytes(new, &hello);
    world.send(old, &create("/x", b"", create_mode::PERSISTENT));
    world.sync();
    assert_eq!(world.frames(new), [Frame::Connected(session)]);
    assert!(world.ended(old).is_some());
    assert!(world.shared.tree.read().get("/x").is_none());
}
