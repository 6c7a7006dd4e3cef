//! Tests the formats of checkpoints, their order, and their deletion.

use std::fs;
use std::path::{Path, PathBuf};

use zooid_backup::{Archive, Retention, Timeline, TimelineCheckpoint};

use crate::filled;
use crate::support::time_of;

fn put(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join("backup").join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, text).unwrap();
    path
}

fn legacy(member: &str, time_ms: i64) -> String {
    format!(r#"{{"member":"{member}","time_ms":{time_ms},"zxid":"0x1e"}}"#)
}

fn names(dir: &Path, below: &str) -> Vec<String> {
    let entries = fs::read_dir(dir.join("backup").join(below)).unwrap();
    let mut names =
        Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

async fn read(archive: &Archive, timeline: &Timeline) -> (String, i64) {
    let read = archive.read_checkpoint(timeline).await.unwrap().unwrap();
    (read.member, read.time_ms)
}

async fn write(archive: &Archive, timeline: &Timeline, member: &str, time_ms: i64) {
    let checkpoint = TimelineCheckpoint {
        zxid: 30,
        time_ms,
        restorable_ms: time_ms,
        member: member.to_owned(),
    };
    archive
        .write_checkpoint(timeline, &checkpoint)
        .await
        .unwrap();
    assert_eq!(read(archive, timeline).await, (member.to_owned(), time_ms));
}

#[tokio::test]
async fn format_2_is_read_and_continued() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, (archive, timeline)) = (dir.path(), filled(dir.path()).await);
    put(dir, &format!("archive-1/{timeline}/mark"), &legacy("2", 9));
    let sample = r#"{"legacy":{"mark_crc32":154443551,"writes":3},"member":"2","restorable_ms":5,"time_ms":5,"zxid":"0x1e"}"#;
    let root = format!("checkpoints-2/{timeline}");
    put(dir, &format!("{root}/ffffffffffff/00/00-0000000a"), sample);
    put(dir, &format!("{root}/.DS_Store"), "not a checkpoint");
    assert_eq!(read(&archive, &timeline).await, ("2".to_owned(), 5));

    write(&archive, &timeline, "2", 3).await;
    let next = format!("{root}/fffffffffffe/ff");
    let [name] = &names(dir, &next)[..] else {
        panic!("expected one checkpoint in {next}");
    };
    let text = fs::read_to_string(dir.join("backup").join(next).join(name)).unwrap();
    assert_eq!(
        (&name[..3], text.trim_end()),
        ("ff-", &*sample.replace("ms\":5", "ms\":3"))
    );
}

#[tokio::test]
async fn mark_is_written_once() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, (archive, timeline)) = (dir.path(), filled(dir.path()).await);
    let mark =
        || fs::read_to_string(dir.join(format!("backup/archive-1/{timeline}/mark"))).unwrap();
    let first = mark();
    write(&archive, &timeline, "1", 7).await;
    write(&archive, &timeline, "2", time_of(6 * 3600)).await;
    assert_eq!(mark(), first);
}

#[tokio::test]
async fn a_mark_of_an_earlier_release_applies_until_it_is_superseded() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, timeline) = filled(dir.path()).await;
    put(
        dir.path(),
        &format!("archive-1/{timeline}/mark"),
        &legacy("2", 5),
    );
    assert_eq!(read(&archive, &timeline).await, ("2".to_owned(), 5));
    // The order does not depend on the clock.
    write(&archive, &timeline, "2", 3).await;
}

#[tokio::test]
async fn format_1_is_read_and_superseded() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, (archive, timeline)) = (dir.path(), filled(dir.path()).await);
    let root = format!("checkpoints-1/{timeline}");
    put(dir, "immutable-1", "flag");
    put(
        dir,
        &format!("{root}/ffffffffffffffff-0000000a"),
        &legacy("2", 7),
    );
    put(
        dir,
        &format!("{root}/fffffffffffffffe-0000000b"),
        &legacy("2", 5),
    );
    assert_eq!(read(&archive, &timeline).await, ("2".to_owned(), 5));

    write(&archive, &timeline, "3", 3).await;
    write(&archive, &timeline, "3", 4).await;
    let names = names(dir, &root);
    assert_eq!(names.len(), 2, "{names:?}");

    // A lifecycle rule deletes them in any order.
    for name in names {
        fs::remove_file(dir.join("backup").join(&root).join(name)).unwrap();
        assert_eq!(read(&archive, &timeline).await, ("3".to_owned(), 4));
    }
}

#[tokio::test]
async fn retention_keeps_only_the_newest_directories() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, (archive, timeline)) = (dir.path(), filled(dir.path()).await);
    let root = format!("checkpoints-2/{timeline}");
    for index in 1..300 {
        let countdown = 0xffff - index;
        let name = format!(
            "{root}/ffffffffff{:02x}/{:02x}/ff-0000000a",
            countdown >> 8,
            countdown & 0xff
        );
        put(dir, &name, "{}");
    }
    write(&archive, &timeline, "2", 5).await;
    let line = archive.catalog().await.unwrap().timelines.remove(0);
    archive.prune(&line, Retention::default(), 0).await.unwrap();
    assert_eq!(names(dir, &root), ["fffffffffffe"]);
    assert_eq!(names(dir, &format!("{root}/fffffffffffe")), ["d4", "d5"]);
    assert_eq!(read(&archive, &timeline).await, ("2".to_owned(), 5));
}
