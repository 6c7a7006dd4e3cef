//! Keeper's write extensions through learners, and leadership transfer.

use crate::ensemble::{ClientId, MemberIndex, NEW, World, settings};
use crate::support::keeper::{
    create, delete, multi, node, path, remove_recursive, results, single,
};
use zooid_node::Settings;
use zooid_proto::client::GetDataRequest;
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT_SEQUENTIAL};
use zooid_proto::keeper::{FEATURE_FLAGS, ReadOp, WriteOp};
use zooid_proto::{ErrorCode, Reader};

const WITH_WRITES: [u8; 2] = [0xff, 0xf6];
const WITHOUT_WRITES: [u8; 2] = [0xc5, 0xb6];

/// Connects a client, and returns it with the flags that it was offered.
fn keeper_client(world: &mut World, at: MemberIndex) -> (ClientId, Vec<u8>) {
    let (client, _) = world.client(at, NEW);
    let (path, watch) = (path(FEATURE_FLAGS), false);
    let get = single(&ReadOp::GetData(GetDataRequest { path, watch }));
    let (_, reply) = world.call(client, &get);
    (client, Reader::new(&reply).raw().unwrap().unwrap().to_vec())
}

#[test]
fn every_role_returns_one_result_per_operation() {
    let mut world = World::with_roles(&settings(), ["observer", "participant", "participant"]);
    for at in 0..3 {
        let (client, flags) = keeper_client(&mut world, at);
        assert_eq!(flags, WITH_WRITES);
        let tree = ["/t", "/t/a", "/t/a/x", "/t/b", "/other"].map(|at| create(at, 0));
        world.call(client, &multi(&tree));
        let long = format!("/{}", "n".repeat(2000));
        let ops = [
            remove_recursive(&long, 1),
            remove_recursive("/t/a", 9),
            delete("/other"),
            create("/t/s", PERSISTENT_SEQUENTIAL),
            remove_recursive("/t", 9),
        ];
        let (_, reply) = world.call(client, &multi(&ops));
        assert_eq!(
            results(&reply),
            ["503", "503", "2", "1 /t/s0000000002", "503"]
        );
        let (_, reply) = world.call(client, &multi(&[ops[0].clone(), delete("/t")]));
        assert_eq!(results(&reply), ["error 0", "error -101"]);
        // The ephemeral node upgrades the local session.
        let ensure = single(&WriteOp::CreateIfNotExists(node("/e", EPHEMERAL)));
        assert_eq!(
            world.call(client, &ensure),
            (ErrorCode::Ok, b"\0\0\0\x02/e".into())
        );
        let too_small = single(&remove_recursive("/e", 0));
        assert_eq!(world.call(client, &too_small).0, ErrorCode::NotEmpty);
        assert_eq!(
            world.call(client, &(503, vec![0])).0,
            ErrorCode::MarshallingError
        );
        assert_eq!(world.call(client, &single(&delete("/e"))).0, ErrorCode::Ok);
    }
}

#[test]
fn a_session_that_cannot_be_upgraded_gets_the_usual_error() {
    let mut world = World::new(&Settings {
        local_sessions_upgrading: false,
        ..settings()
    });
    for at in 0..3 {
        let (client, _) = keeper_client(&mut world, at);
        let ensure = single(&WriteOp::CreateIfNotExists(node("/e", EPHEMERAL)));
        assert_eq!(
            world.call(client, &ensure).0,
            ErrorCode::EphemeralOnLocalSession
        );
    }
}

#[test]
fn a_read_only_member_offers_no_write_extension() {
    let mut world = World::new(&settings());
    let (client, _) = keeper_client(&mut world, 0);
    world.isolate(0);
    world.pass(10_000);
    assert!(world.is_closed(client) && world.shared(0).is_read_only());
    let offered = zooid_node::keeper::features(world.shared(0));
    assert_eq!(offered.to_bytes(), WITHOUT_WRITES);
}

#[test]
fn a_leader_that_yields_follows_its_successor_and_can_lead_again() {
    let mut world = World::new(&settings());
    let first = world.leader().unwrap();
    for round in 0..4 {
        let before = world.leader().unwrap();
        let (client, _) = world.client(before, NEW);
        world.call(client, &single(&create(&format!("/{round}"), 0)));
        assert!(!world.operate((before + 1) % 3, |it, now| it.yield_leadership(now)));
        assert!(world.operate(before, |it, now| it.yield_leadership(now)));
        let start_ms = world.now_ms();
        world.until_all_serve();
        assert!(world.now_ms() - start_ms < 1000);
        let after = world.leader().unwrap();
        assert!(after != before && (after == first) == (round % 2 == 1));
        assert!((0..3).all(|at| {
            world
                .shared(at)
                .tree
                .read()
                .get(&format!("/{round}"))
                .is_some()
        }));
    }
    let leader = world.leader();
    world.pass(20_000);
    assert_eq!(world.leader(), leader);
}

#[test]
fn a_leader_without_a_quorum_of_successors_does_not_yield() {
    let mut world = World::new(&settings());
    let leader = world.leader().unwrap();
    world.isolate((leader + 1) % 3);
    assert!(!world.operate(leader, |it, now| it.yield_leadership(now)));
    world.pass(5000);
    assert_eq!(world.leader(), Some(leader));
}

#[test]
fn a_server_that_has_yielded_stands_again_if_no_successor_emerges() {
    let mut world = World::new(&settings());
    let leader = world.leader().unwrap();
    // The successors cannot make their new epoch durable.
    world.stall_disks();
    assert!(world.operate(leader, |it, now| it.yield_leadership(now)));
    world.isolate((leader + 2) % 3);
    world.resume_disks();
    world.pass(20_000);
    assert!(world.leader().is_some());
    world.heal();
    world.until_all_serve();
}

#[test]
fn any_follower_gets_the_leadership_that_it_requests() {
    let mut world = World::new(&settings());
    for (round, at) in [0, 1, 0, 2].into_iter().enumerate() {
        let (client, _) = world.client(at, NEW);
        world.call(client, &single(&create(&format!("/{round}"), 0)));
        assert!(world.operate(at, |it, _| it.request_leadership()));
        world.until_all_serve();
        assert_eq!(world.leader(), Some(at));
        assert_eq!(
            world.shared(at).tree.read().get("/").unwrap().child_count(),
            round + 2
        );
        assert_eq!(keeper_client(&mut world, (at + 1) % 3).1, WITH_WRITES);
    }
    let mut world = World::with_roles(&settings(), ["observer", "participant", "participant"]);
    assert!(!world.operate(0, |it, _| it.request_leadership()));
}
