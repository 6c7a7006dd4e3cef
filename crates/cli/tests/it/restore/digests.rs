//! Restores from a backup to which a diverged member has contributed.

use zooid_backup::{Archive, EncryptionKeys, Timeline};
use zooid_store::{DataDirs, OsFileSystem};

use crate::restore::accidents::{assert_serves, expect, write_nodes};
use crate::restore::backups::{back_up_as, restore};
use crate::restore::servers::Server;
use crate::restore::sites::command;

#[tokio::test]
async fn wrong_digests_are_accepted_only_if_a_later_one_matches() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, repaired, unrepaired, new] =
        ["data", "repaired", "unrepaired", "new"].map(|name| dir.path().join(name));
    let zxids = write_nodes(&data, &["/a", "/b", "/c", "/d"]).await;
    for (backup, last_wrong) in [(&repaired, zxids[2]), (&unrepaired, i64::MAX)] {
        back_up_as(&data, backup, &Timeline::begin(1), |zxid, payload| {
            // An entry ends with its digest.
            *payload.last_mut().expect("an entry") ^=
                u8::from((zxids[1]..=last_wrong).contains(&zxid));
        })
        .await;
    }
    let at = format!("{:#x}", zxids[1]);
    expect(
        1,
        restore(&unrepaired, &new, &["--at", &at]),
        &["cannot be verified"],
    );
    expect(0, restore(&repaired, &new, &[]), &[]);
    expect(0, restore(&repaired, &new, &["--at", &at]), &[]);
    assert_serves(&new, "/b", "/c").await;

    let server = Server::alone(&new, &[]);
    let (backup, into) = (repaired.display(), server.address());
    let line = format!(
        "restore --backup {backup} --into {into} --path /c --at {:#x}",
        zxids[2]
    );
    expect(0, command(&line), &["1 nodes created"]);
    expect(0, command(&format!("backup verify --backup {backup}")), &[]);
}

#[tokio::test]
async fn the_snapshot_of_a_diverged_member_is_bypassed() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, backup, new] = ["data", "backup", "new"].map(|name| dir.path().join(name));
    let zxids = write_nodes(&data, &["/a", "/b"]).await;
    let timeline = Timeline::begin(1);
    back_up_as(&data, &backup, &timeline, |_, _| {}).await;
    // The empty tree stands in for the state of a member that has lost /a.
    let snapshots = DataDirs::new(&data, None).snapshots(&OsFileSystem);
    let mut wrong = snapshots.expect("readable").pop().expect("a snapshot");
    wrong.zxid = zxids[0];
    let archive =
        Archive::open(&backup.to_string_lossy(), EncryptionKeys::default()).expect("a location");
    archive
        .put_snapshot(&timeline, &wrong, 0)
        .await
        .expect("room");

    expect(0, restore(&backup, &new, &[]), &["contradicts the digests"]);
    assert_serves(&new, "/a", "/c").await;
}
