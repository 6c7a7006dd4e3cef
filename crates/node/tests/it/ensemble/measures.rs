//! The metrics that ensemble members record.

use crate::ensemble::{NEW, World, create, settings};
use crate::support::with_log;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};
use zooid_node::ensemble_stats::EnsembleStats;
use zooid_node::hottest::Access;
use zooid_node::stages::Stage;
use zooid_node::{ServerState, Settings};
use zooid_proto::client::ExistsRequest;
use zooid_proto::client::create_mode::PERSISTENT;
use zooid_proto::ops::Request;

#[test]
fn leaders_and_learners_count_proposals_and_commits() {
    let mut world = World::new(&settings());
    let leader = world.leader().unwrap();
    let counts = |stats: &EnsembleStats| {
        [
            &stats.proposals,
            &stats.commits,
            &stats.learner_proposals,
            &stats.learner_commits,
        ]
        .map(|counter| counter.load(Ordering::Relaxed))
    };
    let times = |stats: &EnsembleStats| {
        [
            &stats.quorum_ack_ms,
            &stats.ack_creation_ms,
            &stats.proposal_ms,
            &stats.commit_ms,
            &stats.applied_ms,
        ]
        .map(|summary| summary.view().count)
    };
    let before: Vec<_> = (0..3)
        .map(|at| counts(&world.shared(at).ensemble))
        .collect();
    let (client, _) = world.client((leader + 1) % 3, NEW);
    for number in 0..5 {
        world.ask(client, &[create(&format!("/n-{number}"), PERSISTENT)]);
    }
    for (at, before) in before.into_iter().enumerate() {
        let stats = &world.shared(at).ensemble;
        let now = counts(stats);
        let more: Vec<_> = now.iter().zip(before).map(|(now, was)| now - was).collect();
        let (expected, timed) = if at == leader {
            ([5, 5, 0, 0], [5, 5, 0, 0, 5])
        } else {
            ([0, 0, 5, 5], [0, 5, 5, 5, 5])
        };
        assert_eq!(more, expected, "on {at}");
        assert_eq!(times(stats), timed, "on {at}");
        assert_eq!(stats.election_ms.view().count, 1, "on {at}");
        assert_eq!(stats.unavailable_ms.view().count, 1, "on {at}");
        let led = stats.leader_unavailable_ms.view().count;
        let followed = stats.follower_sync_ms.view().count;
        assert_eq!([led, followed], if at == leader { [1, 0] } else { [0, 1] });
    }
    let moved = world.client((leader + 1) % 3, NEW);
    world.ask(moved.0, &[create("/e", 1)]);
    let back = crate::ensemble::Hello {
        session: moved.1,
        ..NEW
    };
    world.client((leader + 2) % 3, back);
    let asked = &world.shared(leader).ensemble.revalidations;
    assert_eq!(asked.load(Ordering::Relaxed), 1);
    world.shared(leader).ensemble.reset();
    assert_eq!(counts(&world.shared(leader).ensemble), [0; 4]);
}

/// Counts slow-write warnings, separately for an unlocked and a locked tree.
struct Log {
    shared: Arc<ServerState>,
    lines: Arc<[AtomicUsize; 2]>,
}

impl Subscriber for Log {
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        about.target().ends_with("::slow_writes")
    }

    fn event(&self, _: &Event<'_>) {
        let is_locked = self.shared.tree.is_locked();
        self.lines[usize::from(is_locked)].fetch_add(1, Ordering::Relaxed);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn a_slow_write_is_logged_after_the_tree_is_unlocked() {
    let mut world = World::new(&Settings {
        slow_request_ms: 10,
        ..settings()
    });
    let at = (world.leader().unwrap() + 1) % 3;
    let (client, _) = world.client(at, NEW);
    let lines = Arc::<[AtomicUsize; 2]>::default();
    let log = Log {
        shared: world.shared(at).clone(),
        lines: lines.clone(),
    };
    with_log(log, || {
        world.begin(client, &[create("/a", PERSISTENT)]);
        world.pause_all(11);
        world.pass(0);
    });
    let [free, locked] = lines.each_ref().map(|count| count.load(Ordering::Relaxed));
    assert_eq!([free, locked], [1, 0]);
}

#[test]
fn a_read_takes_as_long_as_it_waits_for_a_write_before_it() {
    let mut world = World::new(&settings());
    let at = (world.leader().unwrap() + 1) % 3;
    let us = Arc::new(AtomicUsize::new(0));
    let clock = us.clone();
    let stats = world.shared(at).clone();
    let stages = &stats.stats.stages;
    stages.set_clock(Box::new(move || clock.load(Ordering::Relaxed) as u64));
    let exists = |path| Request::Exists(ExistsRequest { path, watch: false });
    let (client, _) = world.client(at, NEW);
    let before = stages.end_to_end(Access::Read).view();
    world.begin(
        client,
        &[create("/a", PERSISTENT), exists(Some("/a".into()))],
    );
    world.pause_all(20);
    us.store(20_000, Ordering::Relaxed);
    world.pass(0);
    let after = stages.end_to_end(Access::Read).view();
    let took_us = after.sum_us - before.sum_us;
    assert_eq!((after.count - before.count, took_us), (1, 20_000));
    assert_eq!(stages.end_to_end(Access::Write).view().sum_us, 20_000);
    assert_eq!(stats.stats.read_ms.view().max, 20);
}

#[test]
fn writes_that_get_no_answer_are_measured_no_longer() {
    let mut world = World::without_fast_failover(&settings());
    let leader = world.leader().unwrap();
    let at = (leader + 1) % 3;
    let looks = Arc::new(AtomicUsize::new(0));
    let clock = looks.clone();
    let stages = &world.shared(at).stats.stages;
    stages.set_clock(Box::new(move || {
        clock.fetch_add(1, Ordering::Relaxed) as u64
    }));
    let (client, _) = world.client(at, NEW);
    world.begin(client, &[create("/lost", PERSISTENT)]);
    world.isolate(at);
    world.heal();
    world.until_all_serve();
    let before = looks.load(Ordering::Relaxed);
    assert!(before > 0 && world.is_closed(client));
    let (other, _) = world.client(world.leader().unwrap(), NEW);
    world.ask(other, &[create("/a", PERSISTENT)]);
    assert_eq!(looks.load(Ordering::Relaxed), before);
}

#[test]
fn each_stage_counts_every_write_even_if_xids_repeat() {
    let mut world = World::new(&settings());
    let at = (world.leader().unwrap() + 1) % 3;
    let stages = &world.shared(at).stats.stages;
    stages.set_clock(Box::new(|| 1));
    let (client, _) = world.client(at, NEW);
    let mut written = 0;
    for together in [1, 600, 1, 600, 600] {
        let paths = written..written + together;
        let requests: Vec<_> = paths
            .map(|n| create(&format!("/{n}"), PERSISTENT))
            .collect();
        world.begin(client, &requests);
        world.pass(0);
        written += together;
    }
    let stages = &world.shared(at).stats.stages;
    let all = [Stage::Queue, Stage::Quorum, Stage::Apply, Stage::Reply];
    let counts = all.map(|stage| stages.of(stage).view().count);
    // Writes after the last traced one are not counted yet.
    assert!((600..=written).contains(&counts[0]), "{counts:?}");
    assert_eq!(counts, [counts[0]; 4]);
}
