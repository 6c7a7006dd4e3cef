//! The change feed of a standalone server, read live and from the log.

use crate::standalone::driver::{PeerId, World, create, set};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use zooid_node::ConnWaker;
use zooid_node::feed::{self, CommitFeedReader, Event};
use zooid_store::log::{LogBatch, LogOptions, LogWriter};
use zooid_store::mem::MemFileSystem;
use zooid_store::{DataDirs, FileSystem};

/// A server with an in-memory log.
struct Server {
    world: World,
    client: PeerId,
    files: MemFileSystem,
    writer: LogWriter,
    /// The number of transactions written to the files.
    written: usize,
}

fn dirs() -> DataDirs {
    DataDirs::new("/data", None)
}

impl Server {
    fn new() -> Server {
        let files = MemFileSystem::default();
        files.create_dirs(&dirs().log_dir()).unwrap();
        Server::start(World::new(World::settings()), files)
    }

    fn start(mut world: World, files: MemFileSystem) -> Server {
        let (client, _) = world.connect(10_000);
        let options = LogOptions {
            pre_alloc: 4096,
            ..LogOptions::default()
        };
        let shared = Arc::new(files.clone());
        let mut server = Server {
            writer: LogWriter::new(shared, dirs().log_dir(), options, None),
            world,
            client,
            files,
            written: 0,
        };
        server.save();
        server
    }

    /// Restarts the server from its log.
    fn restart(self) -> Server {
        let tree = self.world.replayed();
        Server::start(World::around(tree, World::settings()), self.files)
    }

    fn create(&mut self, paths: &[&str]) {
        let requests: Vec<_> = paths.iter().map(|path| create(path, b"x", 0)).collect();
        self.world.send_all(self.client, &requests);
        self.save();
    }

    fn save(&mut self) {
        self.world.sync();
        let mut batch = LogBatch::default();
        for payload in &self.world.log[self.written..] {
            batch.push(payload).unwrap();
        }
        self.writer.write(&batch).unwrap();
        self.writer.sync().unwrap();
        self.written = self.world.log.len();
    }

    fn roll(&mut self) {
        self.writer.roll().unwrap();
        let last = self.writer.last_zxid().unwrap();
        self.world.shared.feed.log_closed(last);
    }

    fn follow(&self, after: Option<i64>) -> (CommitFeedReader, Arc<AtomicUsize>) {
        let woken = Arc::new(AtomicUsize::new(0));
        let wake = Box::new(Count(woken.clone()));
        let files = Arc::new(self.files.clone());
        let shared = &self.world.shared;
        (
            CommitFeedReader::new(shared, files, dirs(), after, true, wake),
            woken,
        )
    }
}

struct Count(Arc<AtomicUsize>);

impl ConnWaker for Count {
    fn wake(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Reads all available events as text: `5` is a transaction, `4-6` a gap from 4 to 6, and `|6` a
/// closed log.
fn read(changes: &mut CommitFeedReader) -> String {
    let mut all = Vec::new();
    while let Some(event) = changes.next_event().unwrap() {
        all.push(match event {
            Event::Transaction(append) => {
                assert_eq!(append.payload[12..20], append.zxid.to_be_bytes());
                append.zxid.to_string()
            }
            Event::Gap { after, upto } => format!("{}-{upto}", after + 1),
            Event::LogClosed { upto } => format!("|{upto}"),
        });
    }
    all.join(" ")
}

#[test]
fn logged_transactions_come_first_without_duplicates() {
    let mut server = Server::new();
    server.create(&["/a", "/b", "/c"]);
    let (mut old, _) = server.follow(Some(2));
    let (mut new, _) = server.follow(None);
    server.create(&["/d"]);
    assert_eq!(read(&mut new), "5");
    assert_eq!(read(&mut old), "3 4 5");
    server.create(&["/e", "/f"]);
    assert_eq!(
        (read(&mut old), read(&mut new)),
        ("6 7".into(), "6 7".into())
    );
    assert_eq!(read(&mut old), "");
}

#[test]
fn a_reader_is_woken_once_it_has_seen_all() {
    let mut server = Server::new();
    let (mut changes, woken) = server.follow(None);
    server.create(&["/a"]);
    assert_eq!(woken.load(Ordering::Relaxed), 0, "it does not wait");
    assert_eq!(read(&mut changes), "2");
    server.create(&["/b", "/c"]);
    assert_eq!(woken.load(Ordering::Relaxed), 1);
    assert_eq!(read(&mut changes), "3 4");
}

#[test]
fn a_reader_resumes_after_a_restart() {
    let mut server = Server::new();
    server.create(&["/a", "/b"]);
    let (mut changes, _) = server.follow(Some(0));
    assert_eq!(read(&mut changes), "1 2 3");
    let position = changes.position();
    server.create(&["/c"]);
    let mut server = server.restart();
    server.create(&["/d"]);
    let (mut changes, _) = server.follow(Some(position));
    // Transaction 5 opens the new client's session.
    assert_eq!(read(&mut changes), "4 5 6 |4");
}

#[test]
fn a_closed_log_is_reported_after_its_last_transaction() {
    let mut server = Server::new();
    let (mut changes, _) = server.follow(None);
    server.create(&["/a"]);
    server.roll();
    server.create(&["/b"]);
    assert_eq!(read(&mut changes), "2 |2 3");
}

#[test]
fn a_purge_leaves_a_gap_or_what_a_reader_still_needs() {
    let mut server = Server::new();
    for path in ["/a", "/b", "/c"] {
        server.create(&[path]);
        server.roll();
    }
    let (needs, _) = server.follow(Some(2));
    let (needs_less, _) = server.follow(Some(3));
    assert_eq!(server.world.shared.feed.log_retained_after(), Some(2));
    drop((needs, needs_less));
    assert_eq!(server.world.shared.feed.log_retained_after(), None);
    let logs = dirs().logs(&server.files).unwrap();
    for log in &logs[..2] {
        server.files.remove(&log.path).unwrap();
    }
    let (mut changes, _) = server.follow(Some(1));
    assert_eq!(read(&mut changes), "2-3 4 |4");
}

/// A backup reads this way, and costs the core nothing between reads.
#[test]
fn a_periodic_reader_misses_nothing() {
    let mut server = Server::new();
    let shared = server.world.shared.clone();
    let (mut place, mut position, mut read_so_far) = (None, 0, Vec::new());
    for path in ["/a", "/b", "/c", "/d"] {
        server.create(&[path]);
        if path == "/b" {
            server.roll();
        }
        let (changes, _) = server.follow(Some(position));
        let mut changes = changes.from_log_position(place.take());
        while let Some(event) = changes.next_event().unwrap() {
            if let Event::Transaction(append) = event {
                read_so_far.push(append.zxid);
            }
        }
        position = changes.position();
        assert_eq!(feed::committed(&shared), Some(position));
        place = changes.log_position();
        assert!(place.is_some());
        drop(changes);
        shared.feed.retain_log_after(Some(position));
        assert_eq!(shared.feed.log_retained_after(), Some(position));
    }
    assert_eq!(read_so_far, [1, 2, 3, 4, 5]);
}

/// The writes exceed the feed's in-memory buffer.
#[test]
fn a_lagging_reader_falls_back_to_the_log() {
    let mut server = Server::new();
    server.create(&["/a"]);
    let (mut changes, _) = server.follow(None);
    let data = vec![7; 900_000];
    for _ in 0..25 {
        server.world.send(server.client, &set("/a", &data));
        server.save();
    }
    let expected: Vec<String> = (3..28).map(|zxid| zxid.to_string()).collect();
    assert_eq!(read(&mut changes), expected.join(" "));
}
