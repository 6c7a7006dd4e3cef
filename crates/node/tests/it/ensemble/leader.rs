//! A leader that does not serve clients (`leaderServes`), and write fencing across a leader change.

use crate::ensemble::{NEW, Reply, World, create, settings};
use zooid_node::Settings;
use zooid_proto::ErrorCode;
use zooid_proto::client::CreateRequest;
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT};
use zooid_proto::ops::Request;
use zooid_proto::records::Acl;

fn reserved() -> World {
    World::new(&Settings {
        leader_serves: false,
        local_sessions: false,
        ..settings()
    })
}

#[test]
fn a_leader_that_does_not_serve_makes_the_transactions_of_others() {
    let mut world = reserved();
    let leader = world.leader().unwrap();
    assert!(world.connect(leader, NEW).is_none());
    assert!(!world.shared(leader).is_serving() && world.shared(leader).is_running());
    let at = (leader + 1) % 3;
    let (client, _) = world.client(at, NEW);
    let made = world.ask(client, &[create("/a", PERSISTENT), create("/b", EPHEMERAL)]);
    assert!(
        made.iter().all(|reply| reply.1 == ErrorCode::Ok),
        "{made:?}"
    );
    world.pass(1000);
    assert!((0..3).all(|at| world.zxid(at) == world.newest()));
    // A silent session expires even though the leader serves no clients.
    world.pass(60_000);
    assert!(
        world.shared(at).sessions.len() < 2,
        "who says nothing is forgotten"
    );
}

#[test]
fn clients_move_when_their_server_begins_to_lead() {
    let mut world = reserved();
    let before = world.leader().unwrap();
    let others: Vec<usize> = (0..3).filter(|&at| at != before).collect();
    let clients: Vec<_> = others.iter().map(|&at| world.client(at, NEW)).collect();
    world.isolate(before);
    world.pass(20_000);
    let leader = world.leader().expect("two of three elect a leader");
    let at = others.iter().position(|&at| at == leader).unwrap();
    let (client, session) = clients[at];
    assert!(world.is_closed(client));
    assert!(world.connect(leader, NEW).is_none());
    let follower = others[1 - at];
    let back = crate::ensemble::Hello { session, ..NEW };
    let (client, _) = world.client(follower, back);
    assert_eq!(
        world.ask(client, &[create("/c", PERSISTENT)])[0].1,
        ErrorCode::Ok
    );
    // The former leader accepts clients again as a follower.
    world.heal();
    world.until_all_serve();
    assert!(world.shared(before).is_serving());
    world.client(before, NEW);
}

#[test]
fn the_next_leader_knows_what_is_closed() {
    let mut world = World::new(&settings());
    let before = world.leader().unwrap();
    let follower = (before + 1) % 3;
    let (client, _) = world.client(follower, NEW);
    let close = Request::Create(CreateRequest {
        path: Some("/zooid/closed".into()),
        data: Some(b"/a".as_slice().into()),
        acl: Some(vec![Acl::new(31, "world", "anyone")]),
        flags: PERSISTENT,
    });
    let made = [
        create("/a", PERSISTENT),
        create("/zooid", PERSISTENT),
        close,
    ];
    let codes = |replies: Vec<Reply>| replies.into_iter().map(|reply| reply.1).collect::<Vec<_>>();
    assert_eq!(codes(world.ask(client, &made)), [ErrorCode::Ok; 3]);
    let more = [create("/a/b", PERSISTENT), create("/b", PERSISTENT)];
    assert_eq!(
        codes(world.ask(client, &more)),
        [ErrorCode::NotReadOnly, ErrorCode::Ok]
    );
    world.isolate(before);
    world.pass(20_000);
    let after = world.leader().expect("two of three elect a leader");
    assert_ne!(after, before);
    let (client, _) = world.client(after, NEW);
    let more = [create("/a/b", PERSISTENT), create("/c", PERSISTENT)];
    assert_eq!(
        codes(world.ask(client, &more)),
        [ErrorCode::NotReadOnly, ErrorCode::Ok]
    );
}
