//! `zooid backup` on data directories in the states that a server under load passes through.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;

use zooid_backup::{Archive, BackupObject, EncryptionKeys, PointInTime};
use zooid_proto::Compression;
use zooid_proto::records::StatPersisted;
use zooid_store::layout::log_name;
use zooid_store::log::{LogBatch, header};
use zooid_store::snapshot::{SnapshotDigest, SnapshotNode, SnapshotWriter};
use zooid_store::{DataDirs, OsFileSystem};

/// Writes `data` under `root`, with a log up to `last` and snapshots with the given fuzzy windows.
fn write_data(root: &Path, snapshots: &[(i64, i64)], last: i64) {
    let dir = DataDirs::new(root.join("data"), None).snap_dir();
    std::fs::create_dir_all(&dir).unwrap();
    let mut log = LogBatch::new(usize::MAX);
    for zxid in 1..=last {
        // An error transaction, which has no effect on the tree.
        let mut payload = vec![0; 12];
        payload.extend(zxid.to_be_bytes());
        payload.extend((1_790_000_000_000 + zxid).to_be_bytes());
        payload.extend([-1_i32, -101].map(i32::to_be_bytes).concat());
        log.push(&payload).unwrap();
    }
    std::fs::write(dir.join(log_name(1)), [&header()[..], log.bytes()].concat()).unwrap();
    for &(zxid, upto) in snapshots {
        let (files, plain) = (Arc::new(OsFileSystem), Compression::Plain);
        let (sessions, acls) = (std::iter::empty(), std::iter::empty());
        let mut writer = SnapshotWriter::create(files, &dir, zxid, plain, sessions, acls).unwrap();
        let root = SnapshotNode {
            path: "".into(),
            data: None,
            acl_id: -1,
            stat: StatPersisted::default(),
        };
        writer.node(&root).unwrap();
        let digest = SnapshotDigest {
            zxid: upto,
            version: 2,
            value: 0,
        };
        writer.finish(Some(digest), None).unwrap();
    }
}

/// Answers one `srvr` request with the given commit point, and returns the address.
fn member(committed: i64) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.read_exact(&mut [0; 4]).unwrap();
        let report = format!(
            "Zookeeper version: 3.9.5-abc, built on 2026-02-11 20:18 UTC\nLatency min/avg/max: 0/0.0/0\n\
             Received: 1\nSent: 0\nConnections: 1\nOutstanding: 0\nZxid: {committed:#x}\nMode: leader\n\
             Node count: 5\n"
        );
        stream.write_all(report.as_bytes()).unwrap();
    });
    address
}

fn back_up(root: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zooid"));
    command.current_dir(root);
    command.args(["backup", "--backup", "backup", "--data-dir", "data"]);
    command.args(args).output().unwrap()
}

fn open(root: &Path) -> Archive {
    Archive::open(
        root.join("backup").to_str().unwrap(),
        EncryptionKeys::default(),
    )
    .unwrap()
}

/// Restores the latest state and returns its zxid.
async fn restore(root: &Path) -> i64 {
    let archive = open(root);
    let catalog = archive.catalog().await.unwrap();
    let chain = catalog.chain(&PointInTime::Latest, None).unwrap();
    let target = tempfile::tempdir().unwrap();
    let dirs = DataDirs::new(target.path(), None);
    archive.unpack(&chain, &dirs).await.unwrap().zxid
}

#[tokio::test]
async fn a_snapshot_past_the_commit_point_is_skipped() {
    for newest in [(5, 8), (7, 9), (8, 8)] {
        let root = tempfile::tempdir().unwrap();
        write_data(root.path(), &[(0, 0), newest], 10);
        let output = back_up(root.path(), &[&member(6)]);
        assert!(output.status.success(), "{newest:?}: {output:?}");
        assert_eq!(restore(root.path()).await, 6, "{newest:?}");
    }
}

#[tokio::test]
async fn a_fuzzy_snapshot_past_the_end_of_the_log_is_skipped() {
    let root = tempfile::tempdir().unwrap();
    write_data(root.path(), &[(0, 0), (5, 12)], 10);
    let output = back_up(root.path(), &[]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(restore(root.path()).await, 10);
}

#[test]
fn a_backup_without_a_usable_snapshot_fails() {
    let root = tempfile::tempdir().unwrap();
    write_data(root.path(), &[(5, 12)], 10);
    let output = back_up(root.path(), &[]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("no intact snapshot"));
}

/// Returns the zxids of each timeline's snapshots, sorted.
fn stored_snapshots(root: &Path) -> Vec<Vec<i64>> {
    let catalog = open(root).catalog_now().unwrap();
    let lines = catalog.timelines.iter();
    let lines = lines.map(|line| line.snapshots.iter().map(BackupObject::zxid).collect());
    let mut zxids: Vec<Vec<i64>> = lines.collect();
    zxids.sort();
    zxids
}

/// Takes three backups, each with a new snapshot.
fn back_up_three_times(root: &Path) {
    for zxid in [10, 20, 30] {
        write_data(root, &[(zxid, zxid)], zxid + 5);
        assert!(back_up(root, &[]).status.success());
    }
}

#[test]
fn retention_leaves_the_timeline_of_another_ensemble_alone() {
    let root = tempfile::tempdir().unwrap();
    back_up_three_times(root.path());
    std::fs::remove_dir_all(root.path().join("data")).unwrap();
    write_data(root.path(), &[(0, 0)], 3);
    let output = back_up(root.path(), &["--retain-snapshots", "1"]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(stored_snapshots(root.path()), [vec![0], vec![10, 20, 30]]);
}

#[test]
fn retention_reports_a_damaged_snapshot_and_keeps_the_previous_one() {
    let root = tempfile::tempdir().unwrap();
    back_up_three_times(root.path());
    let catalog = open(root.path()).catalog_now().unwrap();
    let newest = catalog.timelines[0].snapshots[2].name();
    std::fs::write(root.path().join("backup").join(&newest), "damaged").unwrap();
    let output = back_up(root.path(), &["--retain-snapshots", "1"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(&newest));
    assert_eq!(stored_snapshots(root.path()), [[20, 30]]);
}

#[test]
fn a_recovered_directory_starts_a_new_timeline() {
    let root = tempfile::tempdir().unwrap();
    write_data(root.path(), &[(0, 0)], 5);
    assert!(back_up(root.path(), &[]).status.success());
    // `zooid recover` keeps the log and adds a snapshot in a much later epoch.
    let renewed = zooid_proto::zxid::make(zooid_backup::RENEWED_EPOCHS, 0);
    write_data(root.path(), &[(renewed, renewed)], 5);
    assert!(back_up(root.path(), &[]).status.success());
    assert_eq!(stored_snapshots(root.path()), [[0], [renewed]]);
}

#[test]
fn a_recovering_member_is_not_backed_up() {
    let root = tempfile::tempdir().unwrap();
    write_data(root.path(), &[(0, 0)], 5);
    let mut provenance = zooid_proto::provenance::Provenance::default();
    provenance.recovery = Some(zooid_proto::provenance::RecoveryCause::Diverged);
    let dirs = zooid_store::DataDirs::new(root.path().join("data"), None);
    zooid_store::record::rewrite(&zooid_store::OsFileSystem, &dirs, &provenance, 5).unwrap();
    let output = back_up(root.path(), &[]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("is recovering (diverged)"));
}
