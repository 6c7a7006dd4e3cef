//! A transaction too large for Java to read back must never reach the log (ZOOKEEPER-4306). It
//! would be acknowledged and then fail every restart.

use crate::standalone::driver::{Frame, World, create, exists};
use crate::support::keeper::results;
use zooid_node::Settings;
use zooid_proto::ErrorCode;
use zooid_proto::client::{AuthPacket, CreateRequest, Empty, MultiOp, MultiRequest, create_mode};
use zooid_proto::ops::Request;
use zooid_proto::records::Acl;
use zooid_proto::txn::{LogEntry, Txn};
use zooid_proto::{Jute, Writer};

const FRAME: i32 = 1000;

fn settings() -> Settings {
    Settings {
        max_frame_bytes: FRAME,
        ..World::settings()
    }
}

fn authenticate(world: &mut World, peer: usize, user: &str) {
    let mut body = Vec::new();
    let mut to = Writer::for_network(&mut body);
    to.i32(-4);
    to.i32(100);
    AuthPacket {
        kind: 0,
        scheme: Some("digest".into()),
        auth: Some(user.as_bytes().into()),
    }
    .write(&mut to);
    let mut bytes = (body.len() as i32).to_be_bytes().to_vec();
    bytes.extend(body);
    world.bytes(peer, &bytes);
}

fn short_enough(world: &World) {
    for payload in &world.log {
        assert!(payload.len() <= 2 * FRAME as usize, "{}", payload.len());
    }
    assert_eq!(
        world.replayed().digest(),
        world.shared.tree.read().digest(),
        "what is replayed differs from what is served"
    );
}

#[test]
fn a_multi_with_oversized_acls_is_rejected_entirely() {
    let mut world = World::new(settings());
    let (client, _) = world.connect(10_000);
    for user in 0..20 {
        authenticate(&mut world, client, &format!("user{user}:password"));
    }
    world.frames(client);
    let part = |at: i32| {
        MultiOp::Create(CreateRequest {
            path: Some(format!("/n{at}").into()),
            data: None,
            acl: Some(vec![Acl::new(31, "auth", "")]),
            flags: create_mode::PERSISTENT,
        })
    };
    // A single operation fits, which shows that only the size causes the rejection.
    let refused = ["error -5", "error -2", "error -2", "error -2", "error -2"];
    for (count, expected) in [(5, &refused[..]), (1, &["1 /n0"])] {
        let ops = (0..count).map(part).collect();
        world.send(client, &Request::Multi(MultiRequest { ops }));
        world.sync();
        let frames = world.frames(client);
        assert_eq!(frames[0].err(), ErrorCode::Ok, "{count} parts: {frames:?}");
        assert!(matches!(&frames[0], Frame::Reply { body, .. } if results(body) == expected));
    }
    world.send(client, &exists("/n1", false));
    assert_eq!(world.frames(client)[0].err(), ErrorCode::NoNode);
    short_enough(&world);
}

#[test]
fn zookeeper_4306_the_end_of_a_session_with_many_nodes_can_be_read_back() {
    for expire in [false, true] {
        let mut world = World::new(settings());
        let (client, response) = world.connect(10_000);
        let (other, _) = world.connect(60_000);
        let name = "e".repeat(50);
        for at in 0..60 {
            world.send(
                client,
                &create(&format!("/{name}{at}"), b"", create_mode::EPHEMERAL),
            );
        }
        world.sync();
        assert!(
            world
                .frames(client)
                .iter()
                .all(|f| f.err() == ErrorCode::Ok)
        );
        if expire {
            world.hang_up(client);
            world.pass(20_000);
        } else {
            world.send(client, &Request::CloseSession(Empty {}));
        }
        // The next write is validated against the state after the session's end.
        let again = create(&format!("/{name}0"), b"", create_mode::PERSISTENT);
        world.send(other, &again);
        world.sync();
        let frames = world.frames(other);
        assert!(
            matches!(
                frames[..],
                [Frame::Reply {
                    err: ErrorCode::Ok,
                    ..
                }]
            ),
            "{frames:?}"
        );
        short_enough(&world);
        let ends: Vec<_> = world
            .log
            .iter()
            .map(|payload| LogEntry::decode(payload).unwrap())
            .filter(|entry| matches!(entry.txn, Txn::CloseSession { .. }))
            .collect();
        assert_eq!(ends.len(), 1);
        assert_eq!(ends[0].header.client_id, response.session_id);
        assert_eq!(ends[0].txn, Txn::CloseSession { paths: None });
        // Java would parse a digest after a missing path list as that list.
        assert_eq!(ends[0].digest, None);
        assert_eq!(world.replayed().ephemerals(response.session_id).count(), 0);
    }
}
