//! Tests each recipe's guarantees without faults.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use zooid_client::{Client, CreateMode, ErrorCode, SessionState, acl};
use zooid_node::Settings;
use zooid_recipes::{
    DoubleBarrier, Error, Hold, LeaderLatch, LeaderSelector, LockLossReason, MultiLock, Mutex,
    NamingConvention, Queue, ReadWriteLock, RecipeOptions, Semaphore,
};

use crate::simulated::server::USED_UP;
use crate::simulated::sweep;
use crate::simulated::world::{DEAF, World};

const PATH: &str = "/recipes/one";

/// Runs a case with two sessions and no faults.
fn calm<F: Future<Output = ()>>(case: impl Fn(Arc<World>, Client, Client) -> F) {
    sweep(1, |world| {
        let case = &case;
        async move {
            world.plan();
            let (one, other) = (world.connect(0).await, world.connect(1).await);
            case(world, one, other).await;
        }
    });
}

fn only(world: &World, path: &str) -> String {
    let mut children = world.server.children(path).expect("there is a node");
    assert_eq!(children.len(), 1, "{children:?}");
    children.remove(0)
}

#[test]
fn nodes_are_those_of_curator_or_kazoo() {
    calm(|world, client, _| async move {
        for (names, uuid, lock, latch, write, read) in [
            (
                NamingConvention::Curator,
                39,
                "-lock-",
                "-latch-",
                "-__WRIT__",
                "-__READ__",
            ),
            (
                NamingConvention::Kazoo,
                32,
                "__lock__",
                "__lock__",
                "__lock__",
                "__rlock__",
            ),
        ] {
            let setup = RecipeOptions::default().names(names);
            let at = |place: &str| format!("/{names}/{place}");
            let mutex = Mutex::with(&client, &at("a"), setup.clone());
            let selector = LeaderSelector::with(&client, &at("b"), "me", setup.clone());
            let latch_ = LeaderLatch::with(&client, &at("c"), setup.clone());
            let both = ReadWriteLock::with(&client, &at("d"), setup.clone());
            let reader = ReadWriteLock::with(&client, &at("e"), setup.clone());
            let holds = [
                (mutex.lock().await, lock),
                (selector.lead().await, lock),
                (latch_.lead().await, latch),
                (both.write().lock().await, write),
                (reader.read().lock().await, read),
            ];
            for ((hold, label), place) in holds.iter().zip(["a", "b", "c", "d", "e"]) {
                let name = only(&world, &at(place));
                assert_eq!(name[uuid..], format!("{label}0000000000"));
                assert!(hold.as_ref().unwrap().path().ends_with(&name));
            }
            let leader = selector.leader().await.unwrap().unwrap();
            assert_eq!(leader.data, b"me");
        }
        let one = Semaphore::new(&client, "/s", 3);
        let lease = one.acquire().await.unwrap();
        assert!(lease.path().starts_with("/s/leases/_c_"), "{lease:?}");
        let setup = RecipeOptions::default().names(NamingConvention::Kazoo);
        let lease = Semaphore::with(&client, "/k", 3, setup.clone())
            .acquire()
            .await;
        assert_eq!(lease.unwrap().path().len(), "/k/".len() + 32);
        assert_eq!(client.get("/k").await.unwrap().0.unwrap(), b"3");
        let another = Semaphore::with(&client, "/k", 4, setup).acquire().await;
        let error = another.unwrap_err().to_string();
        assert!(error.starts_with("/k holds the number 3"), "{error}");
    });
}

#[test]
fn a_writer_becomes_a_reader_but_no_reader_a_writer() {
    calm(|_, client, other| async move {
        let lock = ReadWriteLock::new(&client, PATH);
        let others = ReadWriteLock::new(&other, PATH);
        let mut hold = lock.write().lock().await.unwrap();
        let token = hold.fence();
        assert!(others.read().try_lock().await.unwrap().is_none());
        let waits = others.clone();
        let writer = tokio::spawn(async move { waits.write().lock().await });
        sleep(Duration::from_secs(1)).await;
        hold.step_down().await.unwrap();
        assert_eq!(hold.fence(), token);
        assert!(hold.step_down().await.is_err(), "it is a reader");
        sleep(Duration::from_secs(1)).await;
        assert!(!writer.is_finished(), "there is a reader");
        hold.release().await.unwrap();
        writer.await.unwrap().unwrap().release().await.unwrap();

        // Two tasks that only write take turns.
        let second = Duration::from_secs(1);
        let hold = lock.write().lock().await.unwrap();
        assert!(lock.write().lock_within(second).await.unwrap().is_none());
        hold.release().await.unwrap();

        let reads = lock.read().lock().await.unwrap();
        let refused = lock.write().lock().await.unwrap_err();
        assert!(matches!(refused, Error::Misuse { .. }), "{refused}");
        let clone = lock.clone();
        assert!(clone.write().lock_within(second).await.unwrap().is_none());
        assert!(others.read().lock().await.is_ok());
        drop(reads);
        assert!(lock.write().lock().await.is_ok());
    });
}

#[test]
fn a_holder_is_notified_of_a_revocation_request() {
    calm(|_, client, other| async move {
        let hold = Mutex::new(&client, PATH).lock().await.unwrap();
        let mutex = Mutex::new(&other, PATH);
        let second = Duration::from_secs(1);
        assert!(timeout(second, hold.revoked()).await.is_err());
        let line = mutex.line().await.unwrap();
        assert_eq!(line[0].fence, hold.fence());
        mutex.revoke(&line[0]).await.unwrap();
        hold.revoked().await.unwrap();
        assert_eq!(hold.is_lost(), None);
        other.delete(hold.path(), None).await.unwrap();
        assert_eq!(hold.lost().await, LockLossReason::Deleted);
        assert!(hold.revoked().await.is_err());
    });
}

#[test]
fn a_holder_with_two_nodes_has_lost_when_one_is_deleted() {
    calm(|world, client, other| async move {
        let setup = RecipeOptions::default().names(NamingConvention::Both);
        let mutex = Mutex::with(&client, PATH, setup);
        for label in ["-lock-", "__lock__"] {
            let hold = mutex.lock().await.unwrap();
            let names = world.server.children(PATH).unwrap();
            let name = names.iter().find(|name| name.contains(label)).unwrap();
            other.delete(&format!("{PATH}/{name}"), None).await.unwrap();
            assert_eq!(hold.lost().await, LockLossReason::Deleted, "{label}");
            hold.release().await.unwrap();
            assert_eq!(world.server.children(PATH).unwrap(), [""; 0]);
        }
    });
}

/// Tries to acquire the recipe of this kind at `path` without waiting.
async fn try_kind(
    client: &Client,
    path: &str,
    (kind, names): (&str, NamingConvention),
) -> Result<Option<Hold>, Error> {
    let setup = RecipeOptions::default().names(names);
    match kind {
        "mutex" => Mutex::with(client, path, setup).try_lock().await,
        "read" => {
            ReadWriteLock::with(client, path, setup)
                .read()
                .try_lock()
                .await
        }
        "write" => {
            ReadWriteLock::with(client, path, setup)
                .write()
                .try_lock()
                .await
        }
        "latch" => {
            LeaderLatch::with(client, path, setup)
                .lead_within(Duration::ZERO)
                .await
        }
        _ => Semaphore::with(client, path, 2, setup).try_acquire().await,
    }
}

#[test]
fn recipes_of_different_kinds_on_one_path_never_hold_together() {
    calm(|_, client, other| async move {
        let kinds = ["mutex", "read", "write", "latch", "semaphore"].into_iter();
        let forms = kinds.flat_map(|kind| NamingConvention::ALL.map(|names| (kind, names)));
        let forms: Vec<_> = forms
            .filter(|form| *form != ("semaphore", NamingConvention::Both))
            .collect();
        for (&first, &second) in forms.iter().flat_map(|a| forms.iter().map(move |b| (a, b))) {
            let path = format!("/{}-{}-{}-{}", first.0, first.1, second.0, second.1);
            let hold = try_kind(&client, &path, first).await.unwrap().unwrap();
            let result = try_kind(&other, &path, second).await;
            match (first.0, second.0) {
                ("read", "read") => assert!(result.unwrap().is_some(), "{path}"),
                ("semaphore", "semaphore") if first == second => {
                    assert!(result.unwrap().is_some(), "{path}")
                }
                // kazoo's layout counts every child as a lease, so the semaphore may find none free.
                (_, "semaphore")
                    if second.1 == NamingConvention::Kazoo && matches!(result, Ok(None)) => {}
                ("semaphore", _) | (_, "semaphore") => {
                    assert!(
                        matches!(result, Err(Error::Conflict { .. })),
                        "{path}: {result:?}"
                    );
                    hold.release().await.unwrap();
                    // The nodes that an idle semaphore leaves are no conflict.
                    if second.0 != "semaphore" {
                        assert!(
                            try_kind(&other, &path, second).await.unwrap().is_some(),
                            "{path}"
                        );
                    }
                }
                _ => {
                    assert!(result.unwrap().is_none(), "{path}");
                    let line = Mutex::new(&other, &path).line().await.unwrap();
                    assert!(matches!(&line[..], [one] if one.holds), "{path}: {line:?}");
                }
            }
        }
    });
}

#[test]
fn a_writer_waits_for_a_mutex_on_the_same_path() {
    calm(|_, client, other| async move {
        let hold = Mutex::new(&client, PATH).lock().await.unwrap();
        let lock = ReadWriteLock::new(&other, PATH);
        let write = lock.write();
        let mut waiting = std::pin::pin!(write.lock());
        assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err());
        let line = lock.line().await.unwrap();
        assert_eq!(
            Vec::from_iter(line.iter().map(|one| one.holds)),
            [true, false]
        );
        let fence = hold.fence();
        hold.release().await.unwrap();
        assert!(waiting.await.unwrap().fence() > fence);
    });
}

#[test]
fn several_locks_in_another_order_do_not_wait_for_each_other() {
    calm(|_, client, other| async move {
        let one = MultiLock::new(&client, ["/a", "/b", "/c"]);
        let two = MultiLock::new(&other, ["/c", "/b", "/a", "/b"]);
        let turns = |locks: MultiLock| async move {
            for _ in 0..20 {
                let holds = locks.lock().await.unwrap();
                assert_eq!(holds.each().len(), 3);
                holds.release().await.unwrap();
            }
        };
        tokio::join!(biased; turns(one.clone()), turns(two.clone()));
        let b = Mutex::new(&client, "/b").lock().await.unwrap();
        assert!(two.try_lock().await.unwrap().is_none());
        let second = Duration::from_secs(1);
        assert!(two.lock_within(second).await.unwrap().is_none());
        b.release().await.unwrap();
        assert!(one.lock().await.is_ok());
    });
}

#[test]
fn a_holder_that_may_not_be_read_is_an_error_and_no_hang() {
    calm(|world, client, other| async move {
        for path in ["/recipes", PATH] {
            let open = acl::open();
            client
                .create(path, b"", &open, CreateMode::Persistent)
                .await
                .unwrap();
        }
        client.add_auth("digest", b"ann:secret").await.unwrap();
        let setup = RecipeOptions::default()
            .names(NamingConvention::Curator)
            .acl(acl::creator());
        let hold = Mutex::with(&client, PATH, setup).lock().await.unwrap();
        let refused = Mutex::new(&other, PATH).lock().await.unwrap_err();
        let Error::Client(error) = refused else {
            panic!("{refused}");
        };
        assert_eq!(error.code(), Some(ErrorCode::NoAuth));
        assert!(error.to_string().contains(hold.path()), "{error}");
        sleep(Duration::from_secs(1)).await;
        assert!(hold.path().ends_with(&only(&world, PATH)));
    });
}

#[test]
fn numbers_that_are_nearly_used_up_are_refused() {
    calm(|world, client, _| async move {
        let refused = Mutex::new(&client, USED_UP).lock().await.unwrap_err();
        assert!(matches!(refused, Error::UsedUp { .. }), "{refused}");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(world.server.children(USED_UP).unwrap(), [""; 0]);
    });
}

#[test]
fn a_queue_explains_an_exhausted_sequence_counter() {
    calm(|_, client, _| async move {
        let queue = zooid_recipes::Queue::new(&client, crate::simulated::server::EXHAUSTED);
        let refused = queue.put("item").await.unwrap_err();
        assert!(matches!(refused, Error::UsedUp { .. }), "{refused}");
    });
}

#[test]
fn a_round_that_no_party_left_does_not_open_the_next() {
    calm(|_, client, other| async move {
        let one = DoubleBarrier::new(&client, PATH, 2);
        let two = DoubleBarrier::new(&other, PATH, 2);
        let second = Duration::from_secs(1);
        for _ in 0..2 {
            assert!(timeout(second, one.enter()).await.is_err(), "it is alone");
            let (here, there) = tokio::join!(biased; one.enter(), two.enter());
            // Both members drop their guards without calling `leave`.
            drop((here.unwrap(), there.unwrap()));
            sleep(second).await;
        }
        let (here, there) = tokio::join!(biased; one.enter(), two.enter());
        let (here, there) = (here.unwrap(), there.unwrap());
        let (here, there) = tokio::join!(biased; here.leave(), there.leave());
        here.and(there).unwrap();
    });
}

#[test]
fn a_party_that_returns_in_a_new_session_counts_once() {
    calm(|world, client, _| async move {
        let barrier = DoubleBarrier::new(&client, PATH, 2);
        world.hurt(0, 6, DEAF);
        let first = barrier.enter().await.unwrap_err();
        assert!(first.is_session_ended(), "{first}");
        let minute = Duration::from_secs(60);
        assert!(timeout(minute, barrier.enter()).await.is_err(), "alone");
    });
}

#[test]
fn a_former_session_ends_on_servers_that_require_authentication() {
    sweep(1, |world| async move {
        let settings = Settings {
            enforced_schemes: vec!["digest".to_owned()],
            ..Settings::default()
        };
        let world = World::with(world.seed, settings);
        world.plan();
        let client = world.connect(0).await;
        client.add_auth("digest", b"me:secret").await.unwrap();
        let open = acl::open();
        let made = client.create("/here", b"", &open, CreateMode::Ephemeral);
        made.await.unwrap();
        let mut states = client.session_events();
        world.hurt(0, 0, DEAF);
        while client.state() != SessionState::Expired {
            states.next().await;
        }
        let next = client.renew_session().await.unwrap();
        assert_eq!(next.exists("/here").await.unwrap(), None);
    });
}

#[test]
fn a_queue_needs_permissions_on_only_two_nodes() {
    calm(|world, client, other| async move {
        let open = acl::open();
        for path in ["/app", "/app/jobs", "/app/own"] {
            let made = client.create(path, b"", &open, CreateMode::Persistent);
            made.await.unwrap();
        }
        client.set_acl("/app", &acl::read(), None).await.unwrap();
        let refused = Queue::new(&other, "/app/jobs").put("one").await;
        let refused = refused.unwrap_err();
        assert!(matches!(refused, Error::Aside { .. }), "{refused}");
        assert!(refused.to_string().contains("/app/jobs-marks"), "{refused}");

        let setup = RecipeOptions::default().aside("/app/own");
        let queue = Queue::with(&other, "/app/jobs", setup);
        queue.put("one").await.unwrap();
        let item = queue.take().await.unwrap();
        assert_eq!(item.data(), b"one");
        item.done().await.unwrap();
        let mut names = world.server.children("/app").unwrap();
        names.sort();
        assert_eq!(names, ["jobs", "own"]);
    });
}

#[test]
fn a_queue_with_a_reset_counter_delivers_old_and_new_items() {
    calm(|_, client, other| async move {
        let here = Queue::new(&client, PATH);
        let there = Queue::new(&other, PATH);
        let mut old = Vec::new();
        for item in ["a", "b", "c"] {
            here.put(item).await.unwrap();
            old.push(here.take().await.unwrap());
        }
        // Delete the queue's node, as the servers do after it has been empty for a while.
        other.delete(PATH, None).await.unwrap();
        here.put("new").await.unwrap();
        let new = there.try_take().await.unwrap().unwrap();
        assert_eq!(new.data(), b"new");
        old.pop().unwrap().requeue().await.unwrap();
        here.put("last").await.unwrap();
        new.requeue().await.unwrap();
        old.remove(0).requeue().await.unwrap();
        old.remove(0).done().await.unwrap();
        assert_eq!(here.len().await.unwrap(), 4);
        for item in ["new", "c", "last", "a"] {
            let next = there.try_take().await.unwrap().unwrap();
            assert_eq!(next.data(), item.as_bytes());
            next.done().await.unwrap();
        }
        assert!(there.is_empty().await.unwrap());
    });
}
