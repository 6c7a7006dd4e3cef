//! Reads between pipelined writes on a leader, a follower and an observer.

use crate::ensemble::{ClientId, NEW, World, create, settings};
use crate::support::pipeline_model::{self, PARENT, SessionHistory, random_pipeline};
use std::sync::atomic::Ordering;
use zooid_node::Settings;
use zooid_proto::ErrorCode;
use zooid_proto::client::ExistsRequest;
use zooid_proto::client::create_mode::PERSISTENT;
use zooid_proto::ops::Request;
use zooid_proto::random::SplitMix64;

const WITH_OBSERVER: [&str; 3] = ["observer", "participant", "participant"];

/// An ensemble with the model's parent node, and a client on each member.
fn start(local_sessions: bool, roles: [&str; 3]) -> (World, [ClientId; 3]) {
    let settings = Settings {
        local_sessions,
        ..settings()
    };
    let mut world = World::with_roles(&settings, roles);
    let clients = [0, 1, 2].map(|at| world.client(at, NEW).0);
    world.ask(clients[0], &[create(PARENT, PERSISTENT)]);
    (world, clients)
}

fn check(world: &mut World, clients: &[ClientId], histories: &mut [SessionHistory]) {
    for (history, client) in histories.iter_mut().zip(clients) {
        assert!(!world.is_closed(*client));
        history.frames = world.frames(*client);
    }
    pipeline_model::check(histories);
    for at in 0..3 {
        assert_eq!(world.shared(at).outstanding.load(Ordering::Relaxed), 0);
    }
}

#[test]
fn writes_after_a_read_are_proposed_before_the_read_is_answered() {
    for at in 0..3 {
        let (mut world, clients) = start(false, WITH_OBSERVER);
        let exists = |path: &'static str| {
            let (path, watch) = (Some(path.into()), false);
            Request::Exists(ExistsRequest { path, watch })
        };
        let leader = world.shared(world.leader().unwrap()).clone();
        let proposals = || leader.ensemble.proposals.load(Ordering::Relaxed);
        let before = proposals();
        world.stall_disks();
        let (a, b) = (create("/a", PERSISTENT), create("/b", PERSISTENT));
        let replies = world.ask(clients[at], &[a, exists("/a"), exists("/b"), b]);
        assert_eq!((replies, proposals() - before), (vec![], 2));
        world.resume_disks();
        let replies = world.replies(clients[at]);
        let zxid = replies[0].0;
        use ErrorCode::{NoNode, Ok};
        assert_eq!(
            replies,
            [(zxid, Ok), (zxid, Ok), (zxid, NoNode), (zxid + 1, Ok)]
        );
    }
}

#[test]
fn random_pipelines_match_the_model() {
    for seed in 0..12 {
        println!("seed {seed}");
        let random = &mut SplitMix64(seed);
        let (mut world, clients) = start(seed % 2 == 0, WITH_OBSERVER);
        if seed % 3 == 0 {
            (0..3).for_each(|at| world.shared(at).enable_linearizable_reads());
        }
        let mut histories = [(); 3].map(|()| SessionHistory::default());
        for _ in 0..8 {
            world.stall_disks();
            for _ in 0..random.below(6) {
                let (at, requests) = (random.below(3) as usize, random_pipeline(random));
                world.begin(clients[at], &requests);
                histories[at].requests.extend(requests);
                if random.below(2) == 0 {
                    world.pass(1);
                }
            }
            world.resume_disks();
        }
        check(&mut world, &clients, &mut histories);
    }
}

/// The leader fails before it has received the requests, or after it has proposed them.
#[test]
fn pipelines_keep_their_order_across_an_election() {
    for seed in 0..16 {
        println!("seed {seed}");
        let random = &mut SplitMix64(seed);
        let (mut world, clients) = start(false, ["participant"; 3]);
        let leader = world.leader().unwrap();
        let followers = (0..3).filter(|at| *at != leader);
        let clients: Vec<ClientId> = followers.map(|at| clients[at]).collect();
        let mut histories = [(); 2].map(|()| SessionHistory::default());
        let mut send = |world: &mut World, random: &mut SplitMix64| {
            for (history, client) in histories.iter_mut().zip(&clients) {
                let requests = random_pipeline(random);
                world.begin(*client, &requests);
                history.requests.extend(requests);
            }
        };
        world.stall_disks();
        send(&mut world, random);
        if seed % 2 == 0 {
            world.pass(1);
        }
        send(&mut world, random);
        world.isolate(leader);
        send(&mut world, random);
        world.resume_disks();
        world.pass(1000);
        world.heal();
        world.until_all_serve();
        world.pass(1000);
        check(&mut world, &clients, &mut histories);
    }
}
