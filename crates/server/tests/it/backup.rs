//! Tests continuous backup: what can be restored, and which server writes it.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use zooid_backup::{
    Archive, Catalog, EncryptionKeys, LogSegment, PointInTime, StoredCheckpoint, TOOL_WRITER,
    TimelineCheckpoint,
};
use zooid_client::{Client, CreateMode, Options, acl};
use zooid_config::{Config, ConfigSources};
use zooid_ports::free_address;
use zooid_server::{StartError, serve};
use zooid_store::{DataDirs, OsFileSystem};

const DEADLINE: Duration = Duration::from_secs(120);

struct Running {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), StartError>>,
}

impl Running {
    fn start(dir: &Path, place: &Path, lines: &str) -> Running {
        let text = format!(
            "dataDir={}\ntickTime=2000\nbackup.place={}\n\
             backup.intervalInSeconds=1\n{lines}",
            dir.display(),
            place.display()
        );
        let config = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let config = config.unwrap_or_else(|error| panic!("{error}")).config;
        let (stop, stopped) = oneshot::channel();
        let stopped = async move {
            let _ = stopped.await;
        };
        let ended = tokio::spawn(serve(config, stopped));
        Running { stop, ended }
    }

    async fn end(self) {
        self.stop.send(()).unwrap();
        let ended = tokio::time::timeout(DEADLINE, self.ended).await;
        ended.expect("it stops").unwrap().unwrap();
    }
}

fn client_port(at: SocketAddr) -> String {
    let (port, host) = (at.port(), at.ip());
    format!("clientPort={port}\nclientPortAddress={host}\nadmin.enableServer=false\n")
}

async fn connected(to: SocketAddr) -> Client {
    let start = Instant::now();
    loop {
        match Client::connect(&to.to_string(), Options::default()).await {
            Ok(client) => return client,
            Err(error) => assert!(start.elapsed() < DEADLINE, "{to}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Creates a node, and returns its zxid.
async fn create(client: &Client, path: &str) -> i64 {
    let (acl, mode) = (acl::open(), CreateMode::Persistent);
    client.create(path, b"x", &acl, mode).await.unwrap();
    let (_, stat) = client.get(path).await.unwrap();
    stat.czxid
}

fn archive(place: &Path) -> Archive {
    Archive::open(&place.to_string_lossy(), EncryptionKeys::default()).unwrap()
}

/// Polls the backup until its catalog satisfies the condition.
async fn eventually(place: &Path, what: &str, is_so: impl Fn(&Catalog) -> bool) -> Catalog {
    let start = Instant::now();
    loop {
        let catalog = archive(place).catalog().await;
        if let Ok(catalog) = &catalog
            && is_so(catalog)
        {
            return catalog.clone();
        }
        assert!(start.elapsed() < DEADLINE, "{what}: {catalog:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn restores(zxid: i64) -> impl Fn(&Catalog) -> bool {
    move |catalog| catalog.chain(&PointInTime::Zxid(zxid), None).is_ok()
}

/// The first backup starts at the server's first poll.
fn reaches(zxid: i64) -> impl Fn(&Catalog) -> bool {
    move |catalog| {
        let line = catalog.timelines.last();
        let span = line.and_then(|line| line.spans.last());
        span.is_some_and(|span| span.upto >= zxid)
    }
}

async fn unpack(place: &Path, at: PointInTime, into: &Path) {
    let catalog = archive(place).catalog().await.unwrap();
    let chain = catalog.chain(&at, None).unwrap();
    let dirs = DataDirs::new(into, None);
    archive(place).unpack(&chain, &dirs).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_restorable_and_the_timeline_continues() {
    let dir = tempfile::tempdir().unwrap();
    let (data, place, restored) = (
        dir.path().join("data"),
        dir.path().join("backup"),
        dir.path().join("restored"),
    );
    let address = free_address([127, 0, 0, 31]);
    let server = Running::start(&data, &place, &client_port(address));
    let client = connected(address).await;
    let first = create(&client, "/first").await;
    eventually(&place, "the first node", restores(first)).await;
    let last = create(&client, "/last").await;
    client.close().await;
    // The server archives its last transactions before it exits.
    server.end().await;
    let catalog = archive(&place).catalog().await.unwrap();
    assert!(restores(last)(&catalog), "{catalog:?}");

    let server = Running::start(&data, &place, &client_port(address));
    let client = connected(address).await;
    let later = create(&client, "/later").await;
    let catalog = eventually(&place, "the last node", restores(later)).await;
    assert_eq!(catalog.timelines.len(), 1, "{catalog:?}");
    client.close().await;
    server.end().await;

    // Restoring an earlier point in time starts another timeline.
    unpack(&place, PointInTime::Zxid(first), &restored).await;
    let server = Running::start(&restored, &place, &client_port(address));
    let client = connected(address).await;
    let (_, stat) = client.get("/first").await.unwrap();
    assert_eq!(stat.czxid, first);
    assert!(client.get("/last").await.is_err());
    let other = create(&client, "/other").await;
    let is_apart = |catalog: &Catalog| {
        let has_other =
            |line: &zooid_backup::TimelineEntry| line.newest().is_some_and(|one| one.zxid >= other);
        catalog.timelines.len() == 2 && catalog.timelines.iter().all(has_other)
    };
    eventually(&place, "a second timeline", is_apart).await;
    client.close().await;
    server.end().await;
}

/// Simulates a restore drill that uses the live server's configuration.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_leaves_the_timeline_to_the_live_server() {
    let dir = tempfile::tempdir().unwrap();
    let (place, copy) = (dir.path().join("backup"), dir.path().join("copy"));
    let (address, other) = (free_address([127, 0, 0, 36]), free_address([127, 0, 0, 37]));
    let server = Running::start(&dir.path().join("data"), &place, &client_port(address));
    let client = connected(address).await;
    let first = create(&client, "/first").await;
    let catalog = eventually(&place, "the first node", restores(first)).await;
    let timeline = catalog.timelines[0].timeline.clone();

    unpack(&place, PointInTime::Latest, &copy).await;
    let copied = Running::start(&copy, &place, &client_port(other));
    let exercise = connected(other).await;
    create(&exercise, "/exercise").await;
    let has_two = |catalog: &Catalog| catalog.timelines.len() == 2;
    eventually(&place, "a timeline of the copy", has_two).await;
    exercise.close().await;
    copied.end().await;

    let mut last = first;
    for number in 0..5 {
        last = create(&client, &format!("/live-{number}")).await;
    }
    let goes_on = |catalog: &Catalog| {
        catalog
            .chain(&PointInTime::Zxid(last), Some(&timeline))
            .is_ok()
    };
    eventually(&place, "the timeline of the live server", goes_on).await;
    client.close().await;
    server.end().await;
}

fn copy_data(data: &Path, copy: &Path) {
    std::fs::create_dir_all(copy.join("version-2")).unwrap();
    for file in std::fs::read_dir(data.join("version-2")).unwrap().flatten() {
        std::fs::copy(file.path(), copy.join("version-2").join(file.file_name())).unwrap();
    }
}

/// Staging is cloned from stopped production, starts first, and has no clients.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_clone_does_not_stop_the_backup_of_the_original() {
    let dir = tempfile::tempdir().unwrap();
    let [data, copy, place] = ["data", "copy", "backup"].map(|name| dir.path().join(name));
    // An ensemble of one, so that the writer could be another member.
    let start = |data: &Path, host: [u8; 4]| {
        let (address, quorum, election) =
            (free_address(host), free_address(host), free_address(host));
        let lines = format!(
            "standaloneEnabled=false\ninitLimit=20\nsyncLimit=10\nserver.1={quorum}:{}\n{}",
            election.port(),
            client_port(address)
        );
        std::fs::create_dir_all(data).unwrap();
        std::fs::write(data.join("myid"), "1").unwrap();
        (Running::start(data, &place, &lines), address)
    };
    let (production, address) = start(&data, [127, 0, 0, 38]);
    let client = connected(address).await;
    let first = create(&client, "/first").await;
    client.close().await;
    eventually(&place, "the first node", reaches(first)).await;
    production.end().await;

    copy_data(&data, &copy);
    let renewed_ms = |catalog: &Catalog| catalog.timelines.iter().map(|line| line.last_ms()).max();
    let stopped_ms = renewed_ms(&archive(&place).catalog().await.unwrap());
    let (staging, _) = start(&copy, [127, 0, 0, 39]);
    eventually(&place, "staging writes", |catalog| {
        renewed_ms(catalog) > stopped_ms
    })
    .await;

    let (production, address) = start(&data, [127, 0, 0, 38]);
    let client = connected(address).await;
    let later = create(&client, "/later").await;
    let has_later = |catalog: &Catalog| {
        let mut spans = catalog.timelines.iter().flat_map(|line| &line.spans);
        spans.any(|span| span.upto >= later)
    };
    eventually(&place, "the write to production", has_later).await;
    client.close().await;
    production.end().await;
    staging.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clones_that_resume_together_do_not_share_a_timeline() {
    let dir = tempfile::tempdir().unwrap();
    let [data, copy, place] = ["data", "copy", "backup"].map(|name| dir.path().join(name));
    let addresses = [free_address([127, 0, 0, 40]), free_address([127, 0, 0, 41])];
    let server = Running::start(&data, &place, &client_port(addresses[0]));
    let client = connected(addresses[0]).await;
    let first = create(&client, "/first").await;
    client.close().await;
    eventually(&place, "the first node", reaches(first)).await;
    server.end().await;
    copy_data(&data, &copy);

    let servers = [(&data, addresses[0]), (&copy, addresses[1])]
        .map(|(data, address)| Running::start(data, &place, &client_port(address)));
    let (mut last, mut clients) = (0, Vec::new());
    for address in addresses {
        let client = connected(address).await;
        last = create(&client, "/second").await;
        clients.push(client);
        // The two histories differ in their timestamps.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let catalog = eventually(&place, "a timeline for each", |catalog| {
        let lines = catalog.timelines.iter();
        let is_current = |line: &&zooid_backup::TimelineEntry| {
            line.spans.last().is_some_and(|span| span.upto >= last)
        };
        lines.clone().any(|line| !line.conflicts().is_empty())
            || lines.filter(is_current).count() == 2
    })
    .await;
    for line in &catalog.timelines {
        assert!(line.conflicts().is_empty(), "{line:#?}");
    }
    for (client, server) in clients.into_iter().zip(servers) {
        client.close().await;
        server.end().await;
    }
}

/// `zooid backup` runs on a clone while the original is idle, and continues the original's timeline.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_leaves_a_timeline_that_a_backup_of_a_clone_continued() {
    let dir = tempfile::tempdir().unwrap();
    let (place, address) = (dir.path().join("backup"), free_address([127, 0, 0, 42]));
    let server = Running::start(&dir.path().join("data"), &place, &client_port(address));
    let client = connected(address).await;
    let first = create(&client, "/first").await;
    let catalog = eventually(&place, "the first node", reaches(first)).await;
    let shared = &catalog.timelines[0].timeline;

    let mut payload = vec![0; 36];
    payload[12..20].copy_from_slice(&(first + 1).to_be_bytes());
    let mut segment = LogSegment::new(first);
    segment.push(&payload).unwrap();
    let mark = TimelineCheckpoint {
        zxid: first + 1,
        time_ms: 0,
        restorable_ms: 0,
        member: TOOL_WRITER.to_owned(),
    };
    let checkpoint = StoredCheckpoint::new(mark, segment.last_fingerprint());
    archive(&place).put_segment(shared, segment).await.unwrap();
    archive(&place)
        .put_checkpoint(shared, checkpoint)
        .await
        .unwrap();

    let second = create(&client, "/second").await;
    eventually(&place, "the second node in a new timeline", |catalog| {
        let mut others = catalog
            .timelines
            .iter()
            .filter(|line| line.timeline != *shared);
        others.any(|line| line.spans.last().is_some_and(|span| span.upto >= second))
    })
    .await;
    client.close().await;
    server.end().await;
}

/// Returns the response to `POST /commands/restore`.
async fn restore(admin: SocketAddr, snapshot: &[u8]) -> String {
    let mut connection = TcpStream::connect(admin).await.unwrap();
    let head = format!(
        "POST /commands/restore HTTP/1.0\r\nAuthorization: digest admin:secret\r\nContent-Type: application/octet-stream\r\n\
         Content-Length: {}\r\n\r\n",
        snapshot.len()
    );
    connection.write_all(head.as_bytes()).await.unwrap();
    connection.write_all(snapshot).await.unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).await.unwrap();
    answer
}

/// After a restore, an old zxid identifies a different transaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_was_restored_while_serving_has_its_own_timeline() {
    let dir = tempfile::tempdir().unwrap();
    let (data, place) = (dir.path().join("data"), dir.path().join("backup"));
    let (address, admin) = (free_address([127, 0, 0, 34]), free_address([127, 0, 0, 35]));
    let lines = format!(
        "clientPort={}\nclientPortAddress={}\nadmin.serverPort={}\nadmin.serverAddress={}\n",
        address.port(),
        address.ip(),
        admin.port(),
        admin.ip()
    );
    let server = Running::start(&data, &place, &lines);
    let client = connected(address).await;
    let old = create(&client, "/old").await;
    eventually(&place, "the old state", restores(old)).await;
    client.close().await;
    let snapshot = std::fs::read(data.join("version-2/snapshot.0")).unwrap();
    let answer = restore(admin, &snapshot).await;
    assert!(answer.contains(" 200 "), "{answer}");

    let client = connected(address).await;
    let mut new = 0;
    for number in 0..9 {
        new = create(&client, &format!("/new-{number}")).await;
    }
    assert!(new > old);
    let is_apart = |catalog: &Catalog| catalog.timelines.len() == 2 && reaches(new)(catalog);
    eventually(&place, "a timeline of its own", is_apart).await;
    client.close().await;
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_its_storage_serves_and_catches_up() {
    let dir = tempfile::tempdir().unwrap();
    let in_the_way = dir.path().join("mount");
    std::fs::write(&in_the_way, "").unwrap();
    let place = in_the_way.join("backup");
    let address = free_address([127, 0, 0, 32]);
    let data = dir.path().join("data");
    let server = Running::start(&data, &place, &client_port(address));
    let client = connected(address).await;
    let early = create(&client, "/early").await;
    std::fs::remove_file(&in_the_way).unwrap();
    eventually(&place, "what was written before", |catalog| {
        let line = catalog.timelines.last();
        line.and_then(zooid_backup::TimelineEntry::newest)
            .is_some_and(|newest| newest.zxid >= early)
    })
    .await;
    let late = create(&client, "/late").await;
    eventually(&place, "what was written later", restores(late)).await;
    client.close().await;
    server.end().await;
}

/// The unarchived log stays within its limit during a storage outage. The backup then resumes with
/// a gap.
#[tokio::test(flavor = "multi_thread")]
async fn an_outage_costs_disk_within_its_bound() {
    let dir = tempfile::tempdir().unwrap();
    let (mount, away) = (dir.path().join("mount"), dir.path().join("away"));
    let (place, data) = (mount.join("backup"), dir.path().join("data"));
    let address = free_address([127, 0, 0, 33]);
    let lines = "snapCount=20\npreAllocSize=64\nbackup.maxLogInMb=1\nautopurge.snapRetainCount=3\n";
    let lines = client_port(address) + lines;
    let server = Running::start(&data, &place, &lines);
    let client = connected(address).await;
    let first = create(&client, "/large").await;
    eventually(&place, "the first node", restores(first)).await;

    std::fs::rename(&mount, &away).unwrap();
    std::fs::write(&mount, "").unwrap();
    let oldest_log = || {
        let logs = DataDirs::new(&data, None).logs(&OsFileSystem).unwrap();
        logs[0].zxid
    };
    let (large, start) = (vec![7; 100_000], Instant::now());
    while oldest_log() <= first {
        assert!(start.elapsed() < DEADLINE, "the old log stays");
        client.set("/large", &large[..], None).await.unwrap();
    }
    let last = create(&client, "/last").await;
    std::fs::remove_file(&mount).unwrap();
    std::fs::rename(&away, &mount).unwrap();
    let catalog = eventually(&place, "the last node", restores(last)).await;
    assert_eq!(catalog.timelines.len(), 1, "{catalog:?}");
    assert!(!catalog.timelines[0].gaps.is_empty(), "{catalog:?}");
    client.close().await;
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_member_takes_over() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backup");
    let hosts = [1_u8, 2, 3].map(|id| [127, 0, 3, id]);
    let ports = hosts.map(|host| [free_address(host), free_address(host), free_address(host)]);
    let list: String =
        (1..)
            .zip(&ports)
            .fold(String::new(), |list, (id, [_, quorum, election])| {
                let host = quorum.ip();
                list + &format!("server.{id}={host}:{}:{}\n", quorum.port(), election.port())
            });
    let start = |id: usize| {
        let data = dir.path().join(id.to_string());
        std::fs::create_dir_all(&data).unwrap();
        std::fs::write(data.join("myid"), id.to_string()).unwrap();
        let port = client_port(ports[id - 1][0]);
        Running::start(
            &data,
            &place,
            &format!("initLimit=20\nsyncLimit=10\n{port}{list}"),
        )
    };
    let mut members: Vec<Option<Running>> = (1..=3).map(|id| Some(start(id))).collect();
    let client = connected(ports[0][0]).await;
    let first = create(&client, "/first").await;
    client.close().await;
    let catalog = eventually(&place, "the first node", reaches(first)).await;
    let writer = |catalog: &Catalog| {
        let mark = catalog
            .timelines
            .last()
            .and_then(|line| line.progress.clone());
        mark.and_then(|mark| mark.member.parse::<usize>().ok())
    };
    let before = writer(&catalog).expect("a mark");
    members[before - 1].take().expect("it runs").end().await;
    let other = (1..=3).find(|id| *id != before).expect("one of two");
    let client = connected(ports[other - 1][0]).await;
    let second = create(&client, "/second").await;
    client.close().await;
    let is_other = |catalog: &Catalog| restores(second)(catalog) && writer(catalog) != Some(before);
    let catalog = eventually(&place, "the second node", is_other).await;
    assert_eq!(catalog.timelines.len(), 1, "{catalog:?}");
    for member in members.into_iter().flatten() {
        member.end().await;
    }
}
