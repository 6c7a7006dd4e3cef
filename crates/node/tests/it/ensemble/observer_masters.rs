//! Sessions keep their order and their connections behind an observer master.

use crate::ensemble::failover::{codes, exists, global_sessions, pipeline_survives_in, sync};
use crate::ensemble::{Hello, Kind, MemberIndex, NEW, World, create, settings};
use zooid_node::Settings;
use zooid_proto::ErrorCode::{NoNode, NodeExists, Ok};
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT, PERSISTENT_SEQUENTIAL};

const VOTER: &str = "participant";

/// What the leader and the other members support.
const KINDS: [(Kind, Kind); 4] = [
    (Kind::Fast, Kind::Fast),
    (Kind::Plain, Kind::Plain),
    (Kind::Fast, Kind::Plain),
    (Kind::WithoutExtensions, Kind::Fast),
];

/// Member 0 is the master of the observers 2 and 3. A session on the leader, member 1, holds `/lock`.
fn one_master((leader, other): (Kind, Kind)) -> World {
    let roles = [VOTER, VOTER, "observer", "observer"];
    let kinds = [other, leader, other, other];
    let mut world = World::build(&global_sessions(), &roles, &kinds, true);
    assert_eq!(world.leader(), Some(1));
    let (holder, _) = world.client(1, NEW);
    assert_eq!(
        codes(&mut world, holder, &[create("/lock", EPHEMERAL)]),
        [Ok]
    );
    world
}

/// Three voters, followed by observers.
fn two_masters(settings: &Settings, observers: usize) -> World {
    let roles = [vec![VOTER; 3], vec!["observer"; observers]].concat();
    World::build(settings, &roles, &vec![Kind::Fast; roles.len()], true)
}

fn master_of(world: &mut World, observer: MemberIndex) -> MemberIndex {
    let sid = world.operate(observer, |member, _| member.peer().status().master);
    sid.expect("the observer has a master") as usize - 1
}

#[test]
fn a_delayed_write_neither_commits_nor_answers_a_request_with_its_xid() {
    for (kinds, to) in KINDS.into_iter().flat_map(|it| [(it, 0), (it, 3)]) {
        let case = format!("{kinds:?}, to member {to}");
        let mut world = one_master(kinds);
        let (bystander, _) = world.client(2, NEW);
        let (old, session) = world.client(2, NEW);
        world.delay(2, 0);
        assert_eq!(world.ask(old, &[create("/old", PERSISTENT)]), []);
        let (new, _) = world.client(to, Hello { session, ..NEW });
        world.stall_disks();
        world.resume();
        assert_eq!(world.ask(new, &[create("/lock", EPHEMERAL)]), []);
        world.resume_disks();
        let replies = codes(&mut world, new, &[]);
        let is_lost = replies.is_empty() && world.is_closed(new);
        assert!(is_lost || replies == [NodeExists], "{case}: {replies:?}");
        let is_link_closed = kinds.0 == Kind::WithoutExtensions;
        assert_eq!(world.is_closed(bystander), is_link_closed, "{case}");

        world.until_all_serve();
        let (back, _) = world.client(2, Hello { session, ..NEW });
        let requests = [create("/new", PERSISTENT), exists("/old", false)];
        assert_eq!(codes(&mut world, back, &requests), [Ok, NoNode], "{case}");
    }
}

#[test]
fn a_write_on_the_previous_connection_does_not_follow_the_move() {
    for kinds in KINDS {
        for (from, to) in [(0, 2), (2, 0), (2, 3), (2, 2), (0, 0)] {
            let case = format!("{kinds:?}, from member {from} to {to}");
            let mut world = one_master(kinds);
            let (old, session) = world.client(from, NEW);
            world.delay(0, 1);
            let new = world.begin_handshake(to, Hello { session, ..NEW });
            world.ask(old, &[create("/old", PERSISTENT)]);
            world.resume();
            assert!(world.handshake(new).is_some(), "{case}");
            let requests = [create("/lock", EPHEMERAL), exists("/old", false)];
            let replies = codes(&mut world, new, &requests);
            assert_eq!(replies, [NodeExists, NoNode], "{case}");
            assert!(world.is_closed(old), "{case}");
        }
    }
}

#[test]
fn a_pipeline_survives_the_loss_of_the_master_at_every_packet() {
    for settings in [global_sessions(), settings()] {
        for is_delivered in [false, true] {
            let interrupt = |world: &mut World| {
                let master = master_of(world, 3);
                world.fail(master, is_delivered);
                world.heal();
                world.until_all_serve();
            };
            pipeline_survives_in(|| two_masters(&settings, 1), 3, interrupt);
        }
    }
}

#[test]
fn a_master_that_resumes_does_not_repeat_the_writes_of_its_former_observer() {
    for settings in [global_sessions(), settings()] {
        let interrupt = |world: &mut World| {
            let master = master_of(world, 3);
            world.freeze(master);
            world.pass(1_000);
            assert_ne!(master_of(world, 3), master);
            assert!(world.shared(3).is_running());
            world.resume();
        };
        pipeline_survives_in(|| two_masters(&settings, 1), 3, interrupt);
    }
}

#[test]
fn an_observer_keeps_its_clients_when_it_returns_to_the_same_master() {
    for is_delivered in [false, true] {
        let interrupt = |world: &mut World| {
            world.fail(2, is_delivered);
            world.heal();
            world.until_all_serve();
        };
        pipeline_survives_in(|| one_master(KINDS[0]), 2, interrupt);
    }
}

#[test]
fn observers_do_not_wait_for_a_frozen_leader() {
    // Each observer tries the voters in its own order.
    let mut world = two_masters(&global_sessions(), 6);
    let clients: Vec<_> = (3..9).map(|at| world.client(at, NEW).0).collect();
    world.freeze(world.leader().expect("all members serve"));
    world.pass(900);
    assert!((3..9).all(|at| world.shared(at).is_running()));
    for client in clients {
        assert_eq!(codes(&mut world, client, &[sync()]), [Ok]);
        // A renewal tells the new leader which member owns the session.
        world.pass(300);
        let write = create("/n", PERSISTENT_SEQUENTIAL);
        assert_eq!(codes(&mut world, client, &[write]), [Ok]);
    }
}

#[test]
fn members_that_hold_clients_catch_up_without_a_snapshot() {
    let mut world = two_masters(&global_sessions(), 1);
    let master = master_of(&mut world, 3);
    let clients = [master, 3].map(|at| world.client(at, NEW).0);
    let (writer, _) = world.client(world.leader().expect("all members serve"), NEW);
    world.isolate(3);
    world.isolate(master);
    // A member keeps 500 transactions in memory.
    let writes = vec![create("/a", PERSISTENT); 600];
    assert_eq!(world.ask(writer, &writes).len(), writes.len());
    world.heal();
    world.until_all_serve();
    for client in clients {
        assert_eq!(codes(&mut world, client, &[exists("/a", false)]), [Ok]);
    }
}
