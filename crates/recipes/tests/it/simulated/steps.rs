//! Tests the shared-state recipes with one fault at each message of party 0. Party 1 has no faults
//! and observes the result.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use zooid_client::{Client, CreateMode, acl};
use zooid_recipes::{
    Barrier, CacheStatus, Config, Counter, Discovery, DoubleBarrier, Error, Group, Instance,
    NamingConvention, Queue, QueueKind, RecipeOptions, Strategy, TreeCache,
};

use crate::simulated::sweep_steps;
use crate::simulated::world::{TIMEOUT, World};

const PATH: &str = "/recipes/one";
const SECOND: Duration = Duration::from_secs(1);
/// The time after which a fault has ended, along with any session that it caused to expire.
const HEALED: Duration = TIMEOUT.saturating_mul(5);

/// Connects the party that suffers the fault and the observing party.
async fn two(world: &Arc<World>) -> (Client, Client) {
    (world.begin_steps().await, world.connect(1).await)
}

/// Stops injecting faults and waits for any injected fault to end.
async fn heal(world: &World) {
    world.end_steps();
    if world.steps().is_hurt {
        sleep(HEALED).await;
    }
}

/// Returns whether the operation definitely and possibly took effect. Only an injected fault may
/// cause an error.
fn fate<T>(world: &World, result: Result<T, Error>) -> (bool, bool) {
    let Err(error) = result else {
        return (true, true);
    };
    world.note(&error);
    let is_lost = matches!(error, Error::Lost { .. });
    assert!(
        world.steps().is_hurt && (error.may_have_executed() || error.is_session_ended() || is_lost),
        "{error}"
    );
    (false, error.may_have_executed())
}

/// Has both parties increment three times. Returns lower and upper bounds on the applied
/// increments.
async fn count<T>(
    world: &World,
    one: impl AsyncFn() -> Result<T, Error>,
    other: impl AsyncFn() -> Result<T, Error>,
) -> (i64, i64) {
    let hurt = async {
        let (mut least, mut most) = (0, 0);
        for _ in 0..3 {
            let (is_done, may_be) = fate(world, one().await);
            least += i64::from(is_done);
            most += i64::from(may_be);
        }
        heal(world).await;
        (least, most)
    };
    let spared = async {
        for _ in 0..3 {
            other().await.unwrap();
        }
    };
    let ((least, most), ()) = tokio::join!(biased; hurt, spared);
    (least + 3, most + 3)
}

#[test]
fn counter_at_each_step() {
    sweep_steps("counter", |world| async move {
        let (one, other) = two(&world).await;
        let (here, there) = (Counter::new(&one, PATH), Counter::new(&other, PATH));
        let sums = RefCell::new(BTreeSet::new());
        let add = async |counter: &Counter| {
            let sum = counter.add(1).await?;
            assert!(sums.borrow_mut().insert(sum), "{sum} is given twice");
            Ok(())
        };
        let (least, most) = count(
            &world,
            async || add(&here).await,
            async || add(&there).await,
        )
        .await;
        let sum = there.get().await.unwrap();
        assert!((least..=most).contains(&sum), "{sum}: {least} to {most}");
    });
}

#[test]
fn config_at_each_step() {
    sweep_steps("config", |world| async move {
        let (one, other) = two(&world).await;
        let there = Config::<i64>::new(&other, PATH);
        there.set(&0).await.unwrap();
        let here = Config::<i64>::new(&one, PATH);
        let add = async |config: &Config<i64>| config.update(|sum| *sum += 1).await;
        let (least, most) = count(
            &world,
            async || add(&here).await,
            async || add(&there).await,
        )
        .await;
        sleep(5 * SECOND).await;
        let sum = *there.get().await.unwrap();
        assert!((least..=most).contains(&sum), "{sum}: {least} to {most}");
        assert_eq!(here.last().as_deref(), Some(&sum), "it has followed");
    });
}

/// Party 0 enqueues two items, gives one back and processes all. Party 1 takes what remains.
async fn queue(world: Arc<World>, kind: QueueKind) {
    let (one, other) = two(&world).await;
    let here = Queue::new(&one, PATH).kind(kind);
    let there = Queue::new(&other, PATH).kind(kind);
    // Each item must be completed as many times as it was enqueued.
    let mut put = Vec::new();
    let mut done = Vec::new();
    for item in [b"a", b"b"] {
        put.push((item.to_vec(), fate(&world, here.put(item).await)));
    }
    let mut fences = Vec::new();
    for gives_back in [true, false, false] {
        let item = match here.try_take().await {
            Ok(Some(item)) => item,
            none => {
                fate(&world, none);
                continue;
            }
        };
        if gives_back || fences.len() == 1 {
            match item.fence().await {
                Ok(fence) => fences.push(fence),
                lost => _ = fate(&world, lost),
            }
        }
        let data = item.data().to_vec();
        match gives_back {
            true => _ = fate(&world, item.requeue().await),
            false => done.push((data, fate(&world, item.done().await))),
        }
    }
    assert!(fences.is_sorted_by(|one, next| one < next), "{fences:?}");
    heal(&world).await;
    while let Some(item) = there.try_take().await.unwrap() {
        done.push((item.data().to_vec(), (true, true)));
        item.done().await.unwrap();
    }
    for (item, (is_put, may_be_put)) in put {
        let fates = || done.iter().filter(|(data, _)| *data == item);
        let least = fates().filter(|(_, (is_done, _))| *is_done).count();
        let most = fates().filter(|(_, (_, may_be))| *may_be).count();
        assert!(most >= usize::from(is_put), "{item:?} is lost: {done:?}");
        assert!(
            least <= usize::from(may_be_put),
            "{item:?} too often: {done:?}"
        );
    }
}

#[test]
fn queue_at_each_step() {
    sweep_steps("queue", |world| queue(world, QueueKind::Simple));
}

#[test]
fn locking_queue_at_each_step() {
    sweep_steps("locking_queue", |world| queue(world, QueueKind::Locking));
}

#[test]
fn group_at_each_step() {
    sweep_steps("group", |world| async move {
        let names = NamingConvention::ALL[world.round() as usize % NamingConvention::ALL.len()];
        let (one, other) = two(&world).await;
        let group = |client| Group::with(client, PATH, RecipeOptions::default().names(names));
        let (here, there) = (group(&one), group(&other));
        let ids = async || -> Vec<String> {
            let members = there.members().await.unwrap().into_iter();
            members.map(|member| member.id).collect()
        };
        let me = here.join("0").await.unwrap();
        let mut members = here.watch();
        let _other = there.join("1").await.unwrap();
        while members.next().await.unwrap().len() != 2 {}
        if world.steps().is_hurt {
            sleep(HEALED).await;
        }
        assert_eq!(ids().await, ["0", "1"]);
        me.leave().await.unwrap();
        heal(&world).await;
        assert_eq!(ids().await, ["1"]);
    });
}

#[test]
fn discovery_at_each_step() {
    sweep_steps("discovery", |world| async move {
        let (one, other) = two(&world).await;
        let (here, there) = (Discovery::new(&one, PATH), Discovery::new(&other, PATH));
        let ids = |all: Vec<Instance>| -> BTreeSet<String> {
            all.into_iter().map(|instance| instance.id).collect()
        };
        let instance = |id| Instance::new("web").id(id).address("host");
        let provider = here.provider("web", Strategy::RoundRobin);
        let me = here.register(instance("0")).await.unwrap();
        let _other = there.register(instance("1")).await.unwrap();
        while provider.instances().await.unwrap().len() != 2 {
            sleep(SECOND).await;
        }
        if world.steps().is_hurt {
            sleep(HEALED).await;
        }
        assert_eq!(there.instances("web").await.unwrap().len(), 2);
        me.unregister().await.unwrap();
        heal(&world).await;
        sleep(5 * SECOND).await;
        let left = BTreeSet::from(["1".to_owned()]);
        assert_eq!(ids(there.instances("web").await.unwrap()), left);
        assert_eq!(ids(provider.instances().await.unwrap()), left);
    });
}

#[test]
fn tree_cache_at_each_step() {
    sweep_steps("tree_cache", |world| async move {
        let (one, other) = two(&world).await;
        let cache = TreeCache::new(&one, "/t");
        let paths = ["/t", "/t/a", "/t/a/b", "/t/c"];
        let make = async |path| {
            let (open, mode) = (acl::open(), CreateMode::Persistent);
            other.create(path, b"", &open, mode).await.unwrap();
        };
        for path in paths {
            make(path).await;
        }
        other.set("/t/a", b"x", None).await.unwrap();
        for path in ["/t/a/b", "/t/c"] {
            other.delete(path, None).await.unwrap();
        }
        make("/t/c").await;
        sleep(SECOND).await;
        heal(&world).await;
        sleep(5 * SECOND).await;
        assert_eq!(cache.freshness(), CacheStatus::Current);
        for path in paths {
            let there = other.exists(path).await.unwrap();
            let here = cache.get(path).map(|node| node.stat.mzxid);
            assert_eq!(here, there.map(|stat| stat.mzxid), "{path}");
        }
    });
}

#[test]
fn barrier_at_each_step() {
    sweep_steps("barrier", |world| async move {
        let (one, other) = two(&world).await;
        let (here, there) = (Barrier::new(&one, PATH), Barrier::new(&other, PATH));
        while !fate(&world, here.close().await).0 {}
        assert!(there.is_closed().await.unwrap());
        let is_open = Cell::new(false);
        let waits = async {
            here.wait().await.unwrap();
            assert!(is_open.get(), "it has passed a closed barrier");
        };
        let opens = async {
            sleep(3 * SECOND).await;
            // Losing a session must not open the barrier.
            if world.steps().is_hurt {
                sleep(HEALED).await;
            }
            is_open.set(true);
            there.open().await.unwrap();
        };
        tokio::join!(biased; waits, opens);
        there.close().await.unwrap();
        while !fate(&world, here.open().await).0 {}
        heal(&world).await;
        assert!(!there.is_closed().await.unwrap());
    });
}

#[test]
fn double_barrier_at_each_step() {
    sweep_steps("double_barrier", |world| async move {
        let (one, other) = two(&world).await;
        let barriers = [&one, &other].map(|client| DoubleBarrier::new(client, PATH, 2));
        let come = Cell::new(0);
        let round = async |party: usize| {
            // The parties alternate in arriving first.
            if (party as u64 + world.round()) % 2 == 1 {
                sleep(SECOND).await;
            }
            come.set(come.get() + 1);
            // The other party may have lost its session and will not return.
            match timeout(HEALED, barriers[party].enter()).await {
                Ok(Ok(inside)) => {
                    assert_eq!(come.get(), 2, "{party} begins alone");
                    fate(&world, inside.leave().await);
                }
                Ok(lost) => _ = fate(&world, lost),
                Err(_) => assert!(world.steps().is_hurt, "{party} does not begin"),
            }
        };
        tokio::join!(biased; round(0), round(1));
        heal(&world).await;
        // No state from that round may affect the next.
        let [here, there] = &barriers;
        assert!(timeout(5 * SECOND, here.enter()).await.is_err(), "alone");
        let (here, there) = tokio::join!(biased; here.enter(), there.enter());
        let (here, there) = tokio::join!(biased; here.unwrap().leave(), there.unwrap().leave());
        here.and(there).unwrap();
    });
}
