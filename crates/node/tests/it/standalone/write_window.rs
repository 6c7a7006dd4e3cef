//! The window of write cost in flight.

use super::driver::{Frame, PeerId, World, delete, get, set};
use zooid_node::cost::Cost;
use zooid_proto::client::{AddWatchRequest, MultiOp, MultiRequest};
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
    for handle in world.shared.handles.read().values() {
        handle.meter.charge_fan_out(Cost::EVENT.times(3000));
    }
    world.sync();
    world.send_all(peer, &sets(100, 0));
    assert_eq!(world.writing().len(), 2);
}

#[test]
fn the_latency_of_a_pipeline_does_not_enlarge_the_window() {
    let (mut world, [lone, heavy]) = world_with();
    let window = world.shared.scheduler.write_window();
    for _ in 0..8 {
        world.send(lone, &set("/", b""));
        world.send_all(heavy, &sets(100, 0));
        world.pass(50);
        world.sync();
    }
    assert_eq!(world.shared.scheduler.write_window(), window);
}

#[test]
fn a_large_multi_of_deletes_counts_twice() {
    let (mut world, [peer]) = world_with();
    let Request::Delete(op) = delete("/a") else {
        unreachable!()
    };
    let ops = vec![MultiOp::Delete(op); 1000];
    world.send_all(peer, &vec![Request::Multi(MultiRequest { ops }); 5]);
    assert_eq!(world.writing().len(), 2);
}

fn watch_all(world: &mut World, peers: &[PeerId]) {
    for &peer in peers {
        world.send(
            peer,
            &Request::AddWatch(AddWatchRequest {
                path: Some("/".into()),
                mode: 1,
            }),
        );
        world.frames(peer);
    }
}

#[test]
fn a_new_pipeline_counts_the_watchers_of_its_paths() {
    let (mut world, [writer, watchers @ ..]) = world_with::<201>();
    watch_all(&mut world, &watchers);
    world.send_all(writer, &sets(500, 0));
    assert!(world.writing().len() < 60);
    world.sync();
    assert_eq!(world.frames(watchers[0]).len(), 500);
}

#[test]
fn a_run_of_events_keeps_its_place_among_the_replies_to_a_watcher() {
    let (mut world, [writer, busy, idle]) = world_with();
    watch_all(&mut world, &[busy, idle]);
    world.send_all(writer, &sets(2, 0));
    world.send(busy, &set("/", b""));
    world.send_all(writer, &sets(2, 0));
    world.send_all(busy, &[get("/", false), set("/", b"")]);
    world.send_all(writer, &sets(2, 0));
    world.sync();
    let kind = |frame: &Frame| {
        if matches!(frame, Frame::Event { .. }) {
            'e'
        } else {
            'R'
        }
    };
    for (peer, expected) in [(busy, "eeeReeReRee"), (idle, "eeeeeeee")] {
        assert_eq!(
            String::from_iter(world.frames(peer).iter().map(kind)),
            expected
        );
    }
}

#[test]
fn many_sessions_expire_in_slices() {
    let (mut world, _) = world_with::<300>();
    for _ in 0..40_000 {
        if world.writing().is_empty() {
            world.pass(1);
        }
    }
    assert_eq!(world.writing().len(), 128);
    (0..2).for_each(|_| world.pass(3));
    assert_eq!(world.writing().len(), 300);
}
