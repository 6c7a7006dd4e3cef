//! Simulates the shared-state recipes: nothing is lost or duplicated, and all parties make progress
//! once the network recovers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zooid_client::{Client, CreateMode, acl};
use zooid_recipes::{
    CacheStatus, Counter, DoubleBarrier, Group, NamingConvention, Queue, QueueKind, RecipeOptions,
    TreeCache,
};

use crate::simulated::sweep;
use crate::simulated::world::{Dice, World};

const PATH: &str = "/recipes/one";

/// Waits for all parties to finish.
async fn all(mut parties: JoinSet<Client>) -> Vec<Client> {
    let mut clients = Vec::new();
    while let Some(client) = parties.join_next().await {
        clients.push(client.expect("no party fails"));
    }
    clients
}

fn dice(world: &World, party: usize) -> Dice {
    Dice::new(world.seed ^ (party as u64 + 1) << 32)
}

/// The recorded history of an item.
#[derive(Debug, Default)]
struct Fate {
    /// Whether the item was definitely enqueued.
    is_put: bool,
    working: Option<usize>,
    done: usize,
    perhaps_done: usize,
}

type Items = Arc<Mutex<BTreeMap<String, Fate>>>;

const ITEMS: usize = 12;

async fn put(world: Arc<World>, party: usize, kind: QueueKind, items: Items) -> Client {
    let mut dice = dice(&world, party);
    let client = world.connect(party).await;
    let queue = Queue::new(&client, PATH).kind(kind);
    for number in 0..ITEMS {
        let item = format!("{party}-{number}");
        items.lock().insert(item.clone(), Fate::default());
        match queue.put(&item).await {
            Ok(()) => items.lock().get_mut(&item).unwrap().is_put = true,
            Err(error) => {
                world.note(format_args!("{item} is not put: {error}"));
                assert!(
                    error.may_have_executed() || error.is_session_ended(),
                    "{error}"
                );
            }
        }
        sleep(dice.within(Duration::from_secs(12))).await;
    }
    client
}

async fn take(world: Arc<World>, party: usize, kind: QueueKind, items: Items) -> Client {
    let mut dice = dice(&world, party);
    let client = world.connect(party).await;
    let queue = Queue::new(&client, PATH).kind(kind);
    loop {
        let max_wait = match world.is_calm() {
            true => Duration::from_secs(60),
            false => dice.within(Duration::from_secs(10)),
        };
        let item = match timeout(max_wait, queue.take()).await {
            Ok(Ok(item)) => item,
            Ok(Err(error)) => {
                world.note(format_args!("{party} takes nothing: {error}"));
                continue;
            }
            Err(_) if world.is_calm() => return client,
            Err(_) => continue,
        };
        let text = String::from_utf8(item.data().to_vec()).unwrap();
        world.note(format_args!("{party} works on {text}"));
        {
            let mut items = items.lock();
            let fate = items.get_mut(&text).unwrap();
            assert_eq!(
                (fate.working, fate.done),
                (None, 0),
                "{party} gets {text} again"
            );
            fate.working = Some(party);
        }
        let longest = if dice.once_in(8) { 20 } else { 1 };
        let work = dice.within(Duration::from_secs(longest));
        let is_lost = tokio::select! {
            biased;
            _ = item.lost() => true,
            () = sleep(work) => false,
        };
        items.lock().get_mut(&text).unwrap().working = None;
        if is_lost || dice.once_in(6) {
            world.note(format_args!("{party} leaves {text}"));
            continue;
        }
        // From here on, another party may observe the item as done.
        items.lock().get_mut(&text).unwrap().perhaps_done += 1;
        let done = item.done().await;
        let mut items = items.lock();
        let fate = items.get_mut(&text).unwrap();
        match done {
            Ok(()) => {
                fate.done += 1;
                assert_eq!(fate.done, 1, "{text} is done twice");
            }
            Err(error) if error.may_have_executed() => {}
            Err(error) => {
                world.note(format_args!("{party} has not done {text}: {error}"));
                fate.perhaps_done -= 1;
            }
        }
    }
}

async fn queues(world: Arc<World>, kind: QueueKind) {
    let items = Items::default();
    let mut parties = JoinSet::new();
    for party in 0..2 {
        parties.spawn(put(world.clone(), party, kind, items.clone()));
    }
    for party in 2..5 {
        parties.spawn(take(world.clone(), party, kind, items.clone()));
    }
    let clients = all(parties).await;
    for (item, fate) in &*items.lock() {
        let is_done = fate.done + fate.perhaps_done > 0;
        assert!(is_done || !fate.is_put, "{item} is lost: {fate:?}");
    }
    let left = Queue::new(&clients[0], PATH).kind(kind).len().await;
    assert_eq!(left.unwrap(), 0);
}

#[test]
fn queue() {
    sweep(3, |world| queues(world, QueueKind::Simple));
    sweep(3, |world| queues(world, QueueKind::Locking));
}

#[test]
fn counter() {
    sweep(6, |world| async move {
        let sums = Arc::new(Mutex::new(BTreeSet::new()));
        let unknown = Arc::new(Mutex::new(0));
        let mut parties = JoinSet::new();
        for party in 0..4 {
            let (world, sums, unknown) = (world.clone(), sums.clone(), unknown.clone());
            parties.spawn(async move {
                let mut dice = dice(&world, party);
                let client = world.connect(party).await;
                let counter = Counter::new(&client, PATH);
                for _ in 0..25 {
                    match counter.add(1).await {
                        Ok(sum) => assert!(sums.lock().insert(sum), "{sum} is given twice"),
                        Err(error) if error.may_have_executed() => *unknown.lock() += 1,
                        Err(error) => assert!(error.is_session_ended(), "{error}"),
                    }
                    sleep(dice.within(Duration::from_secs(6))).await;
                }
                client
            });
        }
        let clients = all(parties).await;
        let sum = Counter::new(&clients[0], PATH).get().await.unwrap();
        let (known, unknown) = (sums.lock().len() as i64, *unknown.lock());
        world.note(format_args!("{sum} of {known} and perhaps {unknown}"));
        assert!(
            (known..=known + unknown).contains(&sum),
            "{sum}: {known}, {unknown}"
        );
    });
}

#[test]
fn group() {
    sweep(3, |world| async move {
        let mut dice = Dice::new(!world.seed);
        let setup = RecipeOptions::default().names(dice.of(&NamingConvention::ALL));
        let mut parties = JoinSet::new();
        for party in 0..4 {
            let (world, setup) = (world.clone(), setup.clone());
            parties.spawn(async move {
                let client = world.connect(party).await;
                let group = Group::with(&client, PATH, setup);
                let me = group.join(&format!("{party}")).await.unwrap();
                let mut members = group.watch();
                loop {
                    let now = members.next().await.unwrap();
                    let ids: Vec<String> = now.into_iter().map(|member| member.id).collect();
                    world.note(format_args!("{party} sees {ids:?}"));
                    if ids == ["0", "1", "2", "3"] && world.is_calm() {
                        break;
                    }
                    if ids == ["0", "1", "2", "3"] {
                        sleep(Duration::from_secs(1)).await;
                        members = group.watch();
                    }
                }
                // No member leaves before every member has seen all the others.
                sleep(Duration::from_secs(200)).await;
                me.leave().await.unwrap();
                client
            });
        }
        let _clients = all(parties).await;
        assert_eq!(world.server.children(PATH).unwrap_or_default(), [""; 0]);
    });
}

#[test]
fn tree_cache() {
    sweep(4, |world| async move {
        let reader = world.connect(0).await;
        let writer = world.connect(1).await;
        let cache = TreeCache::new(&reader, "/tree");
        let mut changes = cache.changes();
        let mut dice = Dice::new(!world.seed);
        let mut told = BTreeMap::new();
        let key = |node: &zooid_recipes::Node| (node.stat.czxid, node.stat.mzxid);
        let paths = [
            "/tree",
            "/tree/a",
            "/tree/a/b",
            "/tree/a/b/c",
            "/tree/d",
            "/tree/d/e",
        ];
        for _ in 0..300 {
            // Any write may fail because of a missing parent, an existing child or a lost reply.
            let path = dice.of(&paths);
            let writer = writer.renew_session().await.unwrap();
            let _ = match dice.below(3) {
                0 => writer.delete(path, None).await,
                1 => writer.set(path, b"x", None).await.map(drop),
                _ => (writer
                    .create(path, b"", &acl::open(), CreateMode::Persistent)
                    .await)
                    .map(drop),
            };
            sleep(dice.within(Duration::from_millis(600))).await;
        }
        while !world.is_calm() || cache.freshness() != CacheStatus::Current {
            sleep(Duration::from_secs(1)).await;
        }
        sleep(Duration::from_secs(5)).await;
        while let Ok(Some(change)) = timeout(Duration::from_secs(1), changes.next()).await {
            let old = change.old.as_deref().map(key);
            assert_eq!(told.remove(&change.path), old, "{}", change.path);
            if let Some(new) = &change.new {
                told.insert(change.path, key(new));
            }
        }
        let writer = writer.renew_session().await.unwrap();
        let mut there = BTreeMap::new();
        for path in paths {
            if let Some(stat) = writer.exists(path).await.unwrap() {
                there.insert(path.to_owned(), (stat.czxid, stat.mzxid));
            }
        }
        assert_eq!(told, there);
    });
}

/// The parties that are waiting at or inside the barrier, and those that are inside.
#[derive(Default)]
struct Round {
    here: BTreeSet<usize>,
    inside: BTreeSet<usize>,
    working: BTreeSet<usize>,
    /// The number of rounds that each party has completed.
    done: BTreeMap<usize, usize>,
}

#[test]
fn double_barrier() {
    const PARTIES: usize = 3;
    const ROUNDS: usize = 3;
    sweep(4, |world| async move {
        let round = Arc::new(Mutex::new(Round::default()));
        let mut parties = JoinSet::new();
        for party in 0..PARTIES {
            let (world, round) = (world.clone(), round.clone());
            parties.spawn(async move {
                let mut dice = dice(&world, party);
                let client = world.connect(party).await;
                let barrier = DoubleBarrier::new(&client, PATH, PARTIES);
                let is_done = || {
                    let done = &round.lock().done;
                    done.len() == PARTIES && done.values().all(|done| *done >= ROUNDS)
                };
                while !is_done() {
                    round.lock().here.insert(party);
                    // The last round ends while some parties wait for the next.
                    match timeout(Duration::from_secs(30), barrier.enter()).await {
                        Err(_) => {}
                        Ok(Err(error)) => {
                            assert!(
                                error.is_session_ended() || error.may_have_executed(),
                                "{error}"
                            );
                        }
                        Ok(Ok(inside)) => {
                            world.note(format_args!("{party} is in"));
                            let is_settled = world.is_settled();
                            {
                                let round = &mut *round.lock();
                                let are_all = round.here.len() == PARTIES;
                                assert!(
                                    !is_settled || are_all || !round.inside.is_empty(),
                                    "{party} begins with {:?} alone",
                                    round.here
                                );
                                round.inside.insert(party);
                                round.working.insert(party);
                            }
                            sleep(dice.within(Duration::from_secs(1))).await;
                            round.lock().working.remove(&party);
                            let left = inside.leave().await;
                            world.note(format_args!("{party} is out: {left:?}"));
                            let round = &mut *round.lock();
                            round.inside.remove(&party);
                            if left.is_ok() && is_settled {
                                assert_eq!(round.working, BTreeSet::new());
                                *round.done.entry(party).or_default() += 1;
                            }
                        }
                    }
                    // Let the party's nodes be deleted before it counts as absent.
                    sleep(Duration::from_secs(1)).await;
                    drop(client.renew_session().await);
                    round.lock().here.remove(&party);
                    sleep(dice.within(Duration::from_secs(10))).await;
                }
                client
            });
        }
        let _clients = all(parties).await;
    });
}
