//! The window of write cost in flight.

use super::driver::{Frame, PeerId, World, set};
use zooid_node::cost::Cost;
use zooid_proto::client::{MultiOp, MultiRequest};
use zooid_proto::ops::Request;

fn world_with<const N: usize>() -> (World, [PeerId; N]) {
    let mut world = World::new(World::settings());
    let peers = [(); N].map(|()| world.connect(30_000).0);
    (world, peers)
}

fn sets(count: usize, bytes: usize) -> Vec<Request<'static>> {
    vec![set("/", &vec![7; bytes]); count]
}

fn answered(world: &mut World, peer: PeerId) -> Vec<i32> {
    world.frames(peer).iter().map(Frame::xid).collect()
}

#[test]
fn a_small_write_waits_for_one_large_write_only() {
    let (mut world, [victim, writers @ ..]) = world_with::<6>();
    for writer in writers {
        world.send_all(writer, &sets(3, 1_000_000));
    }
    world.send_all(victim, &sets(2, 100));
    assert_eq!(world.writing().len(), 3);
    world.sync_some(3);
    assert_eq!(answered(&mut world, victim), [1, 2]);
    world.sync();
    for writer in writers {
        assert_eq!(answered(&mut world, writer), [1, 2, 3]);
    }
    assert_eq!(world.shared.scheduler.writes_in_flight(), Cost::ZERO);
}

#[test]
fn ordinary_pipelines_fit_in_the_window() {
    let (mut world, peers) = world_with::<32>();
    for peer in peers {
        world.send_all(peer, &sets(16, 1024));
    }
    assert_eq!(world.writing().len(), 32 * 16);
    world.sync();
    world.send_all(peers[0], &sets(2000, 100));
    assert_eq!(
        world.writing().len(),
        world.shared.settings().outstanding_limit + 1
    );
}

#[test]
fn slow_commits_enlarge_the_window() {
    let (mut world, [peer]) = world_with();
    for _ in 0..5 {
        world.send(peer, &set("/", b""));
        world.pass(50);
        world.sync();
    }
    world.send_all(peer, &sets(1000, 10_000));
    assert_eq!(world.writing().len(), 1000);
}

#[test]
fn a_multi_counts_its_operations() {
    let (mut world, [peer]) = world_with();
    let Request::SetData(op) = set("/", b"") else {
        unreachable!()
    };
    let ops = vec![MultiOp::SetData(op); 1000];
    world.send_all(peer, &vec![Request::Multi(MultiRequest { ops }); 5]);
    assert_eq!(world.writing().len(), 4);
    world.sync();
    assert_eq!(answered(&mut world, peer), [1, 2, 3, 4, 5]);
}

#[test]
fn a_write_counts_the_events_of_the_previous_one() {
    let (mut world, [peer]) = world_with();
    world.send(peer, &set("/", b""));
    for link in world.shared.links.read().values() {
        link.meter.charge_fan_out(Cost::EVENT.times(3000));
    }
    world.sync();
    world.send_all(peer, &sets(100, 0));
    assert_eq!(world.writing().len(), 6);
}
