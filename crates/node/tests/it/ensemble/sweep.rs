//! The sweep of container and TTL nodes respects writes in flight, and continues across elections.

use crate::ensemble::failover::{codes, global_sessions};
use crate::ensemble::{ClientId, Hello, NEW, World, create};
use zooid_node::Settings;
use zooid_proto::ErrorCode::Ok;
use zooid_proto::client::create_mode::{CONTAINER, PERSISTENT, PERSISTENT_WITH_TTL};
use zooid_proto::client::{CreateTtlRequest, DeleteRequest, SetDataRequest};
use zooid_proto::ops::Request;
use zooid_proto::records::Acl;

const INTERVAL_MS: i64 = 5_000;

fn start() -> (World, ClientId) {
    let mut world = World::new(&Settings {
        extended_types: true,
        container_check_interval_ms: INTERVAL_MS,
        ..global_sessions()
    });
    let timeout_ms = 40_000;
    let (client, _) = world.client(0, Hello { timeout_ms, ..NEW });
    (world, client)
}

fn create_ttl() -> Request<'static> {
    Request::CreateTtl(CreateTtlRequest {
        path: Some("/n".into()),
        data: None,
        acl: Some(vec![Acl::new(31, "world", "anyone")]),
        flags: PERSISTENT_WITH_TTL,
        ttl_ms: 1_500,
    })
}

fn create_container() -> Request<'static> {
    let Request::Create(request) = create("/n", CONTAINER) else {
        unreachable!("it is a create");
    };
    Request::CreateContainer(request)
}

fn delete(path: &'static str) -> Request<'static> {
    let path = Some(path.into());
    Request::Delete(DeleteRequest { path, version: -1 })
}

fn is_present(world: &World) -> bool {
    world.shared(0).tree.read().get("/n").is_some()
}

fn change_leader(world: &mut World) {
    let old = world.leader().expect("all members serve");
    let next = Some((old as i64 + 1) % 3 + 1);
    let started = world.operate(old, |member, now| member.transfer_leadership(next, now));
    started.expect("the follower is up to date");
    world.until_all_serve();
    assert_ne!(world.leader(), Some(old));
}

#[test]
fn a_node_is_deleted_only_if_it_is_due_after_the_writes_in_flight() {
    let ttl = vec![create_ttl()];
    let used = vec![
        create_container(),
        create("/n/c", PERSISTENT),
        delete("/n/c"),
    ];
    let set = Request::SetData(SetDataRequest {
        path: Some("/n".into()),
        data: None,
        version: -1,
    });
    for (applied, pending, is_kept) in [
        (&ttl, vec![], false),
        (&ttl, vec![set.clone()], true),
        (&ttl, vec![delete("/n"), create_ttl()], true),
        (&ttl, vec![delete("/n"), create("/n", PERSISTENT)], true),
        (&used, vec![set], false),
        (&used, vec![create("/n/c", PERSISTENT)], true),
        (&used, vec![delete("/n"), create_container()], true),
        (&used, vec![delete("/n"), create("/n", PERSISTENT)], true),
    ] {
        let (mut world, client) = start();
        assert_eq!(codes(&mut world, client, applied), vec![Ok; applied.len()]);
        world.pass(INTERVAL_MS - 500);
        world.stall_disks();
        world.ask(client, &pending);
        world.pass(1_000);
        world.resume_disks();
        assert_eq!(codes(&mut world, client, &[]), vec![Ok; pending.len()]);
        assert_eq!(is_present(&world), is_kept, "{pending:?}");
    }
}

#[test]
fn a_new_leader_waits_one_interval() {
    let (mut world, client) = start();
    world.pass(INTERVAL_MS + 500);
    assert_eq!(codes(&mut world, client, &[create_ttl()]), [Ok]);
    world.pass(2_000);
    change_leader(&mut world);
    world.pass(INTERVAL_MS - 200);
    assert!(is_present(&world));
    world.pass(400);
    assert!(!is_present(&world));
}

#[test]
fn frequent_elections_do_not_starve_the_sweep() {
    let (mut world, client) = start();
    for _ in 0..4 {
        assert_eq!(codes(&mut world, client, &[create_ttl()]), [Ok]);
        for _ in 0..4 {
            change_leader(&mut world);
            world.pass(2_000);
        }
        assert!(!is_present(&world));
    }
}
