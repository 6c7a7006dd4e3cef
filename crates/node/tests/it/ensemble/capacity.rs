//! An ensemble without room refuses growth, and keeps serving everything else.

use crate::ensemble::failover::{codes, exists, global_sessions, sync};
use crate::ensemble::{ClientId, Hello, Kind, MemberIndex, NEW, World, create, settings};
use crate::support::keeper::{self, path};
use zooid_node::capacity::{Level, Resource};
use zooid_proto::ErrorCode::{self, NoNode, NodeExists, Ok, QuotaExceeded};
use zooid_proto::client::create_mode::{
    CONTAINER, EPHEMERAL, EPHEMERAL_SEQUENTIAL, PERSISTENT, PERSISTENT_SEQUENTIAL,
};
use zooid_proto::client::{
    CreateRequest, DeleteRequest, MultiOp, MultiRequest, SetAclRequest, SetDataRequest,
};
use zooid_proto::keeper::WriteOp;
use zooid_proto::ops::Request;
use zooid_proto::records::Acl;

const LEADER: MemberIndex = 2;
const LIMIT: u64 = 1 << 20;
const FAST: Kind = Kind::Fast;
const PLAIN: Kind = Kind::Plain;
const VOTERS: [&str; 3] = ["participant"; 3];

fn new_world(kinds: [Kind; 3]) -> World {
    World::build(&global_sessions(), &VOTERS, &kinds, false)
}

fn limit_memory(world: &mut World, members: &[MemberIndex], limit: u64) {
    for &at in members {
        world.shared(at).capacity.set_max_tree_bytes(Some(limit));
    }
    world.pass(0);
}

fn set_disks(world: &mut World, members: &[MemberIndex], level: Level) {
    for &at in members {
        world.shared(at).capacity.set_disk(level);
    }
    world.pass(0);
}

fn alarms(world: &World, resource: Resource) -> [bool; 3] {
    [0, 1, 2].map(|at| world.shared(at).capacity.has_alarm(resource))
}

fn node(at: &str, bytes: usize, flags: i32) -> CreateRequest<'static> {
    let data = Some(vec![0; bytes].into());
    CreateRequest {
        data,
        ..keeper::node(at, flags)
    }
}

fn set(at: &str, bytes: usize) -> Request<'static> {
    let (path, data, version) = (path(at), Some(vec![1; bytes].into()), -1);
    Request::SetData(SetDataRequest {
        path,
        data,
        version,
    })
}

fn set_acl(at: &str, perms: i32) -> Request<'static> {
    let acl = Some(vec![Acl::new(perms, "world", "anyone")]);
    let (path, version) = (path(at), -1);
    Request::SetAcl(SetAclRequest { path, acl, version })
}

fn delete(at: &str) -> DeleteRequest<'static> {
    let (path, version) = (path(at), -1);
    DeleteRequest { path, version }
}

fn replace(old: &str, new: &str, bytes: usize) -> Request<'static> {
    let new = MultiOp::Create(node(new, bytes, PERSISTENT));
    let ops = vec![MultiOp::Delete(delete(old)), new];
    Request::Multi(MultiRequest { ops })
}

/// Sends requests one at a time until one is refused, and returns the number that succeeded.
fn until_refused(
    world: &mut World,
    client: ClientId,
    request: impl Fn(usize) -> Request<'static>,
) -> usize {
    let mut replies = (0..1000).map(|n| (n, codes(world, client, &[request(n)])));
    let (count, code) = replies.find(|it| it.1 != [Ok]).expect("a refusal");
    assert_eq!(code, [QuotaExceeded]);
    count
}

/// Creates `/0`, `/1` and so on, each with 1% of the limit.
fn fill(world: &mut World, client: ClientId) -> usize {
    until_refused(world, client, |n| {
        Request::Create(node(&format!("/{n}"), 10_000, PERSISTENT))
    })
}

/// Sends the requests as one pipeline.
#[track_caller]
fn expect(world: &mut World, client: ClientId, steps: &[(Request<'_>, ErrorCode)]) {
    let (requests, expected): (Vec<_>, Vec<_>) = steps.iter().cloned().unzip();
    assert_eq!(codes(world, client, &requests), expected);
}

#[test]
fn the_memory_alarm_refuses_only_growth_and_clears_after_deletes() {
    for (kind, at) in [(FAST, 0), (FAST, LEADER), (PLAIN, 0)] {
        let world = &mut new_world([kind; 3]);
        limit_memory(world, &[0, 1, 2], LIMIT);
        let (leaker, _) = world.client(at, NEW);
        assert_eq!(fill(world, leaker), 102);
        assert_eq!(alarms(world, Resource::Memory), [true; 3]);
        let (client, _) = world.client(at, NEW);
        let steps = [
            (create("/new", PERSISTENT), QuotaExceeded),
            (exists("/new", false), NoNode),
            (create("/0", PERSISTENT), NodeExists),
            (set("/0", 20_000), QuotaExceeded),
            (set("/0", 10_000), Ok),
            (set("/0", 5_000), Ok),
            (set("/0", 10_000), QuotaExceeded),
            (set_acl("/0", 30), QuotaExceeded),
            (set_acl("/0", 31), Ok),
            (replace("/1", "/moved", 10_000), Ok),
            (Request::CreateContainer(node("/lock", 0, CONTAINER)), Ok),
            (create("/lock/a", EPHEMERAL), Ok),
            (set("/lock/a", 5_000), QuotaExceeded),
            (Request::Create(node("/b", 5_000, EPHEMERAL)), QuotaExceeded),
        ];
        expect(world, client, &steps);
        for n in 2..8 {
            assert_eq!(alarms(world, Resource::Memory), [true; 3], "{n}");
            world.ask(client, &[Request::Delete(delete(&format!("/{n}")))]);
        }
        assert_eq!(alarms(world, Resource::Memory), [false; 3]);
        expect(world, client, &[(create("/new", PERSISTENT), Ok)]);
        let mismatches = &world.shared(0).digest_mismatches;
        assert_eq!(mismatches.load(std::sync::atomic::Ordering::Relaxed), 0);
    }
}

#[test]
fn leaks_during_an_alarm_are_bounded_and_leave_room_for_locks() {
    let world = &mut new_world([FAST; 3]);
    limit_memory(world, &[0, 1, 2], LIMIT);
    let (leaker, _) = world.client(0, NEW);
    // The writes in flight take the tree well beyond the limit.
    let large = Request::Create(node("/n", 100_000, PERSISTENT_SEQUENTIAL));
    world.ask(leaker, &vec![large; 15]);
    let start = world.shared(0).tree.read().memory_bytes();
    let lock = |_| create("/e", EPHEMERAL_SEQUENTIAL);
    let replies = codes(world, leaker, &vec![lock(0); 100]);
    assert_eq!(replies.iter().filter(|code| **code == Ok).count(), 64);
    let container = |n| Request::CreateContainer(node(&format!("/c{n}"), 0, CONTAINER));
    assert!(until_refused(world, leaker, container) > 0);
    let locks = [0; 4].map(|at| {
        let (client, _) = world.client(at, NEW);
        until_refused(world, client, lock)
    });
    assert_eq!((locks[0], locks[3]), (64, 0));
    assert!(world.shared(0).tree.read().memory_bytes() < start + LIMIT * 6 / 100);
}

#[test]
fn writes_in_flight_do_not_use_up_a_followers_reserve() {
    let world = &mut new_world([FAST; 3]);
    limit_memory(world, &[0, 1, 2], LIMIT);
    let (client, _) = world.client(0, NEW);
    world.stall_disks();
    world.ask(client, &[set("/", 100_000)]);
    set_disks(world, &[0, 1, 2], Level::Full);
    world.resume_disks();
    assert_eq!(codes(world, client, &[create("/a", EPHEMERAL)]), [Ok, Ok]);
    world.isolate(LEADER);
    world.until_replaced(LEADER);
    expect(world, client, &[(create("/b", EPHEMERAL), Ok)]);
}

#[test]
fn a_tree_far_above_a_new_limit_still_takes_locks() {
    let world = &mut new_world([FAST; 3]);
    let (client, _) = world.client(0, NEW);
    world.ask(client, &[Request::Create(node("/a", 500_000, PERSISTENT))]);
    limit_memory(world, &[0, 1, 2], 100_000);
    expect(world, client, &[(create("/b", PERSISTENT), QuotaExceeded)]);
    expect(world, client, &[(create("/b", EPHEMERAL), Ok)]);
}

#[test]
fn one_full_member_raises_an_alarm_only_while_the_quorum_needs_it() {
    for (kind, full) in [(FAST, 0), (FAST, LEADER), (PLAIN, 0)] {
        let world = &mut new_world([kind; 3]);
        limit_memory(world, &[full], 100);
        set_disks(world, &[full], Level::Full);
        set_disks(world, &[1], Level::Low);
        let (client, _) = world.client(full, NEW);
        expect(world, client, &[(create("/a", PERSISTENT), Ok)]);
        world.isolate(1);
        world.pass(500);
        for &resource in Resource::ALL {
            assert_eq!(alarms(world, resource), [true, false, true]);
        }
        world.heal();
        world.until_all_serve();
        world.pass(500);
        expect(world, client, &[(create("/b", PERSISTENT), Ok)]);
    }
}

#[test]
fn the_disk_alarm_refuses_in_order_without_logging() {
    let roles = ["participant", "participant", "participant", "observer"];
    for (kind, settings) in [
        (FAST, global_sessions()),
        (FAST, settings()),
        (PLAIN, global_sessions()),
    ] {
        for at in [0, LEADER, 3] {
            let world = &mut World::build(&settings, &roles, &[kind; 4], false);
            let (client, _) = world.client(at, NEW);
            world.ask(client, &[create("/a", PERSISTENT), create("/e", EPHEMERAL)]);
            set_disks(world, &[0, 1], Level::Full);
            let before = world.newest();
            let steps = [
                (set("/a", 0), QuotaExceeded),
                (create("/a", PERSISTENT), NodeExists),
                (create("/a/lock", EPHEMERAL), Ok),
                (create("/b", PERSISTENT), QuotaExceeded),
                (exists("/a/lock", false), Ok),
                (Request::Delete(delete("/a/lock")), Ok),
                (sync(), Ok),
                (set_acl("/a", 31), QuotaExceeded),
                (Request::Create(node("/b", 5_000, EPHEMERAL)), QuotaExceeded),
            ];
            expect(world, client, &steps);
            assert_eq!(world.newest() - before, 3, "{kind:?}, member {at}");
            assert_eq!(world.shared(at).capacity.refused_writes(), 4);
            let (other, _) = world.client(at, NEW);
            assert_eq!(
                world.call(other, &keeper::multi(&[keeper::delete("/a")])).0,
                Ok
            );
            set_disks(world, &[0], Level::Low);
            expect(world, client, &[(create("/a", PERSISTENT), Ok)]);
        }
    }
}

#[test]
fn a_refused_multi_has_one_result_per_operation_on_every_member() {
    let roles = ["participant", "participant", "participant", "observer"];
    // The last kind does not learn of alarms, like Java: its leader logs the refusal.
    for learner in [FAST, PLAIN, Kind::WithoutExtensions] {
        for (at, &resource) in [0, LEADER, 3]
            .iter()
            .flat_map(|at| Resource::ALL.iter().map(move |it| (*at, it)))
        {
            let voter = if learner == FAST { FAST } else { PLAIN };
            let kinds = [learner, voter, voter, learner];
            let world = &mut World::build(&global_sessions(), &roles, &kinds, false);
            let (client, _) = world.client(at, NEW);
            world.ask(client, &[create("/a", PERSISTENT)]);
            match resource {
                Resource::Memory => limit_memory(world, &[1, 2], 100),
                _ => set_disks(world, &[1, 2], Level::Full),
            }
            let ops = [
                keeper::delete("/a"),
                WriteOp::Standard(MultiOp::Create(node("/b", 5_000, PERSISTENT))),
                WriteOp::Standard(MultiOp::Create(node("/c", 0, PERSISTENT))),
            ];
            let (code, reply) = world.call(client, &keeper::multi(&ops));
            let case = format!("{learner:?}, member {at}, {resource:?}");
            assert_eq!(code, Ok, "{case}");
            let expected = ["error -125", "error -2", "error -2"];
            assert_eq!(keeper::results(&reply), expected, "{case}");
            let (other, _) = world.client(at, NEW);
            let steps = [(exists("/a", false), Ok), (exists("/b", false), NoNode)];
            expect(world, other, &steps);
        }
    }
}

#[test]
fn only_an_administrator_can_store_a_rule_during_an_alarm() {
    let world = &mut new_world([FAST; 3]);
    limit_memory(world, &[0, 1, 2], 100);
    set_disks(world, &[0, 1, 2], Level::Full);
    for (proved, code) in [(None, QuotaExceeded), (Some(("super", "")), Ok)] {
        let (client, _) = world.client(0, Hello { proved, ..NEW });
        expect(
            world,
            client,
            &[(create("/zookeeper/quota/a", PERSISTENT), code)],
        );
        expect(world, client, &[(create("/a", PERSISTENT), QuotaExceeded)]);
    }
}

#[test]
fn members_without_reports_obey_an_alarm_but_raise_none() {
    for old in [Kind::WithoutExtensions, Kind::WithoutReports] {
        for (kinds, code) in [([old, FAST, FAST], QuotaExceeded), ([FAST, FAST, old], Ok)] {
            let world = &mut new_world(kinds);
            assert_eq!(world.leader(), Some(LEADER));
            set_disks(world, &[0, 1, 2], Level::Full);
            let (client, _) = world.client(0, NEW);
            let steps = [(set("/", 0), code), (create("/lock", EPHEMERAL), Ok)];
            expect(world, client, &steps);
        }
    }
}

#[test]
fn refusals_keep_their_order_if_the_leader_fails_at_any_packet() {
    let pipeline = [
        create("/a", EPHEMERAL),
        create("/b", PERSISTENT),
        Request::Delete(delete("/a")),
        create("/c", PERSISTENT),
        exists("/a", false),
    ];
    for &resource in Resource::ALL {
        for packets in 0.. {
            let world = &mut new_world([FAST; 3]);
            let (client, _) = world.client(0, NEW);
            world.ask(client, &[set("/", 10_000)]);
            match resource {
                Resource::Memory => limit_memory(world, &[0, 1, 2], 10_000),
                _ => set_disks(world, &[0, 1, 2], Level::Full),
            }
            world.stop_after(packets);
            let mut replies = codes(world, client, &pipeline);
            if !world.has_packets_in_flight() {
                assert!(packets > 3);
                break;
            }
            world.fail(LEADER, packets % 2 == 0);
            world.until_replaced(LEADER);
            replies.extend(codes(world, client, &[]));
            let expected = [Ok, QuotaExceeded, Ok, QuotaExceeded, NoNode];
            assert_eq!(replies, expected, "{resource:?}, {packets} packets");
        }
    }
}
