//! Kills or disturbs a switchover after each of its steps.

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::task::Poll;

use tokio::sync::Notify;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use zooid_client::{Acl, Client, CreateMode, ErrorCode, acl, perms};
use zooid_link::CounterGapPolicy::Refuse;
use zooid_link::promote::promote;
use zooid_link::status::{self, LinkCondition};
use zooid_link::supervisor::{LinkExitReason, Shutdown, Supervisor};
use zooid_link::switchover::{Switchover, TreeMismatchError, WritableSide};
use zooid_link::verify::verify;
use zooid_link::{
    ConflictPolicy, EphemeralPolicy, PathMap, Progress, SourceEndpoints, TargetOptions,
    TrustedIdentities, direct,
};
use zooid_test::Server;

struct Site {
    server: Server,
    client: Client,
    members: SourceEndpoints,
}

impl Site {
    /// The HTTP port is on a loopback address that is unique to this process and `number`.
    async fn start(number: u8) -> Site {
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let host = format!("127.{}.{middle}.{low}", 64 + high);
        let port = 9700 + u16::from(number);
        let settings =
            format!("admin.enableServer=true\nadmin.serverAddress={host}\nadmin.serverPort={port}");
        let server = Server::with(&settings).await;
        let members = SourceEndpoints {
            servers: vec![format!("{host}:{port}")],
            ..SourceEndpoints::default()
        };
        let client = server.client().await;
        Site {
            server,
            client,
            members,
        }
    }

    async fn create(&self, path: &str, mode: CreateMode) -> String {
        self.client
            .create(path, b"", &acl::open(), mode)
            .await
            .unwrap()
    }

    async fn is_fenced(&self) -> bool {
        match self
            .client
            .set("/app", b"probe", Some(i32::MIN))
            .await
            .unwrap_err()
            .code()
        {
            Some(ErrorCode::NotReadOnly) => true,
            Some(ErrorCode::BadVersion) => false,
            other => panic!("{other:?}"),
        }
    }
}

/// Starts a link for `/app`, and waits until it has completed its full sync.
async fn link(name: &str, from: &Site, to: &Site) -> JoinHandle<anyhow::Result<LinkExitReason>> {
    let supervisor = Supervisor {
        servers: to.server.address().to_owned(),
        options: TargetOptions {
            name: name.to_owned(),
            map: PathMap::new(&["/app".to_owned()]).unwrap(),
            ephemerals: EphemeralPolicy::Keep,
            conflicts: ConflictPolicy::Overwrite,
            ..TargetOptions::default()
        },
        ..Supervisor::default()
    };
    let members = from.members.clone();
    let mut task = spawn_local(async move {
        let (_stop, shutdown) = Shutdown::channel();
        direct::run(&members, supervisor, &shutdown).await
    });
    let synced = async {
        loop {
            let path = format!("/zooid/links/{name}");
            let (_, watch) = to.client.exists_watch(&path).await.unwrap();
            let link = status::read(&to.client, name).await;
            if link.is_ok_and(|link| link.condition() == LinkCondition::Running) {
                return;
            }
            watch.event().await.unwrap();
        }
    };
    tokio::select! {
        () = synced => {}
        exit = &mut task => panic!("the link exited: {exit:?}"),
    }
    task
}

fn switchover<'a>(
    name: &'a str,
    (from, to): (&'a Site, &'a Site),
    trust: &'a TrustedIdentities,
    progress: &'a dyn Fn(Progress),
) -> Switchover<'a> {
    Switchover {
        name,
        members: &from.members,
        source: &from.client,
        target: &to.client,
        trust,
        progress,
    }
}

/// Polls `run` once. On a single-threaded runtime, that sends at most one of its consecutive requests.
async fn step<T: std::fmt::Debug>(mut run: Pin<&mut impl Future<Output = T>>) {
    let poll = poll_fn(|context| Poll::Ready(run.as_mut().poll(context))).await;
    assert!(poll.is_pending(), "the switchover has finished: {poll:?}");
}

/// Runs a switchover until `has_reached` is set, and pauses it there.
async fn run_until<T: std::fmt::Debug>(
    mut run: Pin<&mut impl Future<Output = T>>,
    has_reached: &Cell<bool>,
) {
    poll_fn(|context| match run.as_mut().poll(context) {
        Poll::Ready(result) => panic!("the switchover has finished: {result:?}"),
        Poll::Pending if has_reached.get() => Poll::Ready(()),
        Poll::Pending => Poll::Pending,
    })
    .await;
}

/// Returns which of the durable steps of a switchover have been taken, in their order. The reads
/// use the switchover's sessions, so they follow its request in flight.
async fn steps_taken(name: &str, (from, to): (&Site, &Site), reverse: &str) -> [bool; 7] {
    let link = status::read(&to.client, name).await.unwrap();
    let copies = to.client.get_children("/app/lock").await.unwrap().0;
    let reverse_end = format!("/zooid/links/{reverse}/end");
    [
        link.is_switching || link.has_ended,
        from.is_fenced().await,
        link.has_ended,
        !to.is_fenced().await,
        copies.is_empty(),
        from.client.exists(&reverse_end).await.unwrap().is_none(),
        link.has_ended && !link.is_switching,
    ]
}

#[tokio::test]
async fn a_switchover_that_is_killed_after_any_step_can_be_run_again() {
    let test = async {
        let (a, b, trust) = (
            Site::start(0).await,
            Site::start(1).await,
            TrustedIdentities::default(),
        );
        a.create("/app", CreateMode::Persistent).await;
        a.create("/app/lock", CreateMode::Persistent).await;
        let (mut from, mut to) = (&a, &b);
        let (mut name, mut reverse) = ("dr".to_owned(), "dr-back".to_owned());
        let mut last_token = String::new();
        // The first round is not killed. It leaves a fence and an ended link, so that the later
        // rounds, which alternate in direction, have every step to take.
        for kill_after in 0..=7 {
            let token = from
                .create("/app/lock/n-", CreateMode::EphemeralSequential)
                .await;
            assert!(token > last_token, "{token} after {last_token}");
            last_token = token;
            let task = link(&name, from, to).await;
            let written = from
                .create("/app/write-", CreateMode::PersistentSequential)
                .await;

            let is_fencing = Cell::new(false);
            let progress = |step| is_fencing.set(is_fencing.get() || step == Progress::Fencing);
            let switchover = switchover(&name, (from, to), &trust, &progress);
            if kill_after > 0 {
                let mut run = pin!(switchover.run(Refuse, pending()));
                run_until(run.as_mut(), &is_fencing).await;
                let taken = loop {
                    let taken = steps_taken(&name, (from, to), &reverse).await;
                    if taken[kill_after - 1] {
                        break taken;
                    }
                    step(run.as_mut()).await;
                };
                assert_eq!(taken, std::array::from_fn(|index| index < kill_after));
                let condition = status::read(&to.client, &name).await.unwrap().condition();
                let expected = match kill_after {
                    7 => LinkCondition::Ended,
                    _ => LinkCondition::Switching,
                };
                assert_eq!(condition, expected);
            }

            let outcome = switchover.run(Refuse, pending()).await.unwrap();
            assert_eq!(task.await.unwrap().unwrap(), LinkExitReason::Ended);
            let taken = steps_taken(&name, (from, to), &reverse).await;
            assert_eq!(taken, [true; 7], "killed after step {kill_after}");
            assert!(to.client.exists(&written).await.unwrap().is_some());
            assert_eq!(outcome.reverse.unwrap().name, reverse);
            (from, to, name, reverse) = (to, from, reverse, name);
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn a_node_that_becomes_unreadable_after_the_comparison_stops_the_switchover() {
    let test = async {
        let (a, b, trust) = (
            Site::start(4).await,
            Site::start(5).await,
            TrustedIdentities::default(),
        );
        a.create("/app", CreateMode::Persistent).await;
        a.create("/app/late", CreateMode::Persistent).await;
        let _task = link("dr", &a, &b).await;
        let is_fencing = Cell::new(false);
        let progress = |step| is_fencing.set(is_fencing.get() || step == Progress::Fencing);
        let switchover = switchover("dr", (&a, &b), &trust, &progress);
        let mut run = pin!(switchover.run(Refuse, pending()));
        run_until(run.as_mut(), &is_fencing).await;
        let write_only = [Acl::new(perms::ALL & !perms::READ, "world", "anyone")];
        a.client
            .set_acl("/app/late", &write_only, None)
            .await
            .unwrap();
        a.client
            .set("/app/late", b"acknowledged", None)
            .await
            .unwrap();
        let failure = run.await.unwrap_err();
        let TreeMismatchError(report) = failure.error.downcast_ref().unwrap();
        assert_eq!(report.unreadable, ["/app/late"]);
        assert_eq!(failure.side, WritableSide::Source);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn a_switchover_fails_if_its_fence_is_removed() {
    let test = async {
        let (a, b, trust) = (
            Site::start(6).await,
            Site::start(7).await,
            TrustedIdentities::default(),
        );
        a.create("/app", CreateMode::Persistent).await;
        let _task = link("dr", &a, &b).await;
        let is_ending = Cell::new(false);
        let progress = |step| is_ending.set(is_ending.get() || step == Progress::Ending);
        let switchover = switchover("dr", (&a, &b), &trust, &progress);
        let mut run = pin!(switchover.run(Refuse, pending()));
        run_until(run.as_mut(), &is_ending).await;
        a.client.delete("/zooid/closed", None).await.unwrap();
        a.create("/app/lost", CreateMode::Persistent).await;
        let failure = run.await.unwrap_err();
        assert_eq!(failure.side, WritableSide::Both, "{failure:?}");
        // The commands that the error recommends. The link has stopped before this write.
        a.create("/app/later", CreateMode::Persistent).await;
        let report = verify(&a.members, &b.client, "dr", &|_| {}).await.unwrap();
        assert!(report.differences.iter().any(|it| it.path == "/app/later"));
        let promotion = promote(&b.client, "dr", &trust, false, &|_| {}).await;
        assert_eq!(promotion.unwrap().link.condition(), LinkCondition::Ended);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn a_dry_run_checks_the_permission_to_fence() {
    let test = async {
        let (a, b, trust) = (
            Site::start(8).await,
            Site::start(9).await,
            TrustedIdentities::default(),
        );
        a.create("/app", CreateMode::Persistent).await;
        a.create("/app/member", CreateMode::Ephemeral).await;
        let _task = link("dr", &a, &b).await;
        let switchover = switchover("dr", (&a, &b), &trust, &|_| {});
        assert_eq!(switchover.dry_run(Refuse).await.unwrap().roots, ["/app"]);
        assert!(a.client.exists("/zooid/closed").await.unwrap().is_none());
        let private = [Acl::new(perms::ALL, "digest", "ann:x")];
        let created = a
            .client
            .create("/other", b"", &private, CreateMode::Persistent);
        created.await.unwrap();
        let failure = switchover.dry_run(Refuse).await.unwrap_err();
        let error = format!("{:#}", failure.error);
        assert!(error.contains("authenticate as super"), "{error}");
        assert_eq!(failure.side, WritableSide::Source);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_switchover_unfences_the_source() {
    let test = async {
        let (a, b, trust) = (
            Site::start(2).await,
            Site::start(3).await,
            TrustedIdentities::default(),
        );
        a.create("/app", CreateMode::Persistent).await;
        let task = link("dr", &a, &b).await;
        let fenced = Notify::new();
        let progress = |step| {
            if step == Progress::CatchingUp {
                fenced.notify_one();
            }
        };
        let switchover = switchover("dr", (&a, &b), &trust, &progress);
        let failure = switchover.run(Refuse, fenced.notified()).await.unwrap_err();
        assert_eq!(failure.side, WritableSide::Source, "{failure:?}");
        assert!(!a.is_fenced().await && !task.is_finished());
        let link = status::read(&b.client, "dr").await.unwrap();
        assert_eq!(link.condition(), LinkCondition::Running);
    };
    LocalSet::new().run_until(test).await;
}
