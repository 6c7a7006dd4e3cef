//! Backs up a snapshot from the HTTP port of Zooid, or of Apache ZooKeeper 3.9 or later.

use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use zooid_backup::{Archive, StoredCheckpoint, TimelineCheckpoint};
use zooid_client::Tls;
use zooid_http::client::{Request, Response};
use zooid_model::api::INSTANCE_HEADER;
use zooid_model::id::{HexId, parse_id};
use zooid_node::Settings;
use zooid_node::recover::{Recovery, RecoveryError};
use zooid_probe::{USE_TLS, hosts, speaks_tls};
use zooid_proto::Compression;
use zooid_store::OsFileSystem;
use zooid_store::layout::ZxidFile;
use zooid_store::recover::RecoveryTarget as _;
use zooid_store::snapshot::{read_file, snapshot_name, xerial};

use super::destination::Destination;
use super::{CreatedBackup, Server, TOOL_WRITER, now_ms};

/// The server writes the whole snapshot before it responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);
/// The limit for connecting and for each read.
const IO_TIMEOUT: Duration = Duration::from_secs(30);
/// How many snapshots are requested in search of one without concurrent writes.
const MAX_ATTEMPTS: usize = 5;
/// Apache ZooKeeper 3.9.5 rejects a second snapshot within 0.3 s.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn back_up(
    archive: &Archive,
    server: Server<'_>,
    (admin_port, instance): (u16, Option<&str>),
    auth: Option<&(String, Vec<u8>)>,
) -> anyhow::Result<CreatedBackup> {
    let client_address = server.single_address()?;
    let host = hosts::host_of(&client_address);
    let address = match host.contains(':') {
        true => format!("[{}]:{admin_port}", host.trim_matches(['[', ']'])),
        false => format!("{host}:{admin_port}"),
    };
    let authorization = match auth {
        Some((scheme, id)) => format!("{scheme} {}", String::from_utf8_lossy(id)),
        None => "ip".to_owned(),
    };
    if authorization.contains(char::is_control) {
        bail!("--auth has a control character: expected SCHEME:ID");
    }
    if let Some(instance) = instance {
        // Behind a port mapping, another server may own the reported port.
        let tls = server.tls.map(|tls| tls.filter(&address));
        let response = Request::get(&address, "/livez", IO_TIMEOUT)
            .tls(tls)
            .send()
            .await;
        if response.is_ok_and(|it| it.header(INSTANCE_HEADER) != Some(instance)) {
            bail!(
                "{client_address} reports the HTTP address {address}, where another server answers: pass --admin-port"
            );
        }
    }
    // A snapshot contains secrets.
    let dir = tempfile::Builder::new()
        .prefix("zooid-backup-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
        .context("cannot create a temporary directory (TMPDIR sets its location)")?;
    let mut notes = Vec::new();
    let mut attempt = 1;
    let (snapshot, time_ms) = loop {
        let time_ms = now_ms();
        let response = request(&address, server.tls, &authorization).await?;
        if response.status == 429 {
            anyhow::ensure!(
                attempt < MAX_ATTEMPTS,
                "{address} rejected the snapshot request with status 429; it is rate-limited: wait, or lower admin.rateLimiterIntervalInMS"
            );
            attempt += 1;
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        }
        let saved = save(response, dir.path()).await;
        let mut snapshot =
            saved.with_context(|| format!("cannot download the snapshot from {address}"))?;
        match load(&mut snapshot)? {
            SnapshotConsistency::Exact => break (snapshot, time_ms),
            _ if attempt < MAX_ATTEMPTS => fs::remove_file(&snapshot.path)?,
            SnapshotConsistency::Fuzzy => {
                let note = "the snapshot includes only some of the writes made while it was taken: for an exact \
                            backup, use --data-dir on the server's host";
                notes.push(note.to_owned());
                break (snapshot, time_ms);
            }
            SnapshotConsistency::NeedsLog(why) => bail!(
                "{address} is under constant write load, and its snapshot cannot be loaded without the log ({why}): \
                 use --data-dir on the server's host"
            ),
        }
        attempt += 1;
        tokio::time::sleep(RETRY_INTERVAL).await;
    };

    // Without a log there is no fingerprint, so successive snapshots of one address form a timeline.
    let member = format!("{TOOL_WRITER} {address}");
    let catalog = archive.catalog().await?;
    let own = catalog.timelines.iter().rev().find(|line| {
        let is_same = line
            .progress
            .as_ref()
            .is_some_and(|mark| mark.member == member)
            && !line.is_continued();
        let last = line.snapshots.last();
        is_same && line.pieces.is_empty() && last.is_some_and(|last| last.upto() <= snapshot.zxid)
    });
    let (mut to, mut created) = Destination::choose(archive, &catalog, own, time_ms).await?;
    (created.zxid, created.time_ms) = (HexId(snapshot.zxid), time_ms);
    created.notes.extend(notes);
    let newest = to.previous.and_then(|line| line.snapshots.last());
    if newest.is_none_or(|newest| newest.zxid() < snapshot.zxid) {
        let stored = archive
            .put_snapshot(&created.timeline, &snapshot, time_ms)
            .await?;
        created.add(&stored);
        to.keys.add_snapshot(&stored);
    }
    let mark = TimelineCheckpoint {
        zxid: snapshot.zxid,
        time_ms,
        restorable_ms: time_ms,
        member,
    };
    let checkpoint = StoredCheckpoint::new(mark, None);
    to.write_checkpoint(archive, &created.timeline, checkpoint, Default::default())
        .await?;
    Ok(created)
}

async fn request(
    address: &str,
    tls: Option<&Tls>,
    authorization: &str,
) -> anyhow::Result<Response> {
    let request = Request::get(
        address,
        "/commands/snapshot?streaming=true&hashes=true",
        IO_TIMEOUT,
    )
    .header("Authorization", authorization)
    .tls(tls.map(|tls| tls.filter(address)))
    .response_timeout(RESPONSE_TIMEOUT);
    let response = match request.send().await {
        Ok(response) => response,
        Err(error) if error.kind() == ErrorKind::InvalidData && tls.is_none() => {
            if speaks_tls(address).await {
                bail!("{address}: {USE_TLS}");
            }
            bail!(
                "{address} does not speak HTTP: specify the port of its admin server (--admin-port)"
            );
        }
        Err(error) => return Err(error).context(format!("cannot get a snapshot from {address}")),
    };
    let status = response.status.as_u16();
    let advice = match status {
        200 | 429 => return Ok(response),
        401 | 403 => {
            "it requires all permissions on /, and on a secured ensemble its ACL must name the user: pass \
             --admin-file, or use --auth digest:USER:PASSWORD"
        }
        404 => "Apache ZooKeeper has this command from 3.9 on: use --data-dir",
        503 => "the command is disabled: set admin.snapshot.enabled=true",
        _ => "see its log",
    };
    bail!("{address} rejected the snapshot request with status {status}; {advice}");
}

/// Writes the response to a file whose name gives the snapshot's zxid and compression.
async fn save(mut response: Response, dir: &Path) -> anyhow::Result<ZxidFile> {
    let zxid = response.header("last_zxid").and_then(parse_id);
    let zxid = zxid.context("the response has no last_zxid header")?;
    let size = response
        .header("snapshot_size")
        .and_then(|size| size.parse::<u64>().ok());
    let partial = dir.join("download");
    let mut file = File::create(&partial)?;
    let (mut len, mut magic) = (0, Vec::new());
    while let Some(chunk) = response.chunk().await? {
        magic.extend(chunk.iter().take(xerial::MAGIC.len() - magic.len()));
        file.write_all(&chunk)?;
        len += chunk.len() as u64;
    }
    if size.is_some_and(|size| size != len) {
        bail!("the connection ended after {len} bytes: try again");
    }
    let compression = match magic.as_slice() {
        [0x1f, 0x8b, ..] => Compression::Gz,
        magic if magic == xerial::MAGIC => Compression::Snappy,
        _ => Compression::Plain,
    };
    let path = dir.join(snapshot_name(zxid, compression));
    fs::rename(&partial, &path)?;
    Ok(ZxidFile { path, zxid, len })
}

/// Whether a snapshot is usable without a log. Apache ZooKeeper applies writes while it takes one.
enum SnapshotConsistency {
    /// It is the state at one zxid.
    Exact,
    /// It loads, but has only part of some transactions.
    Fuzzy,
    /// It does not load, for the given reason.
    NeedsLog(String),
}

/// Loads a snapshot, and raises its zxid to the end of its fuzzy window.
fn load(snapshot: &mut ZxidFile) -> anyhow::Result<SnapshotConsistency> {
    let settings = Settings {
        extended_types: true,
        ..Settings::default()
    };
    let mut recovery = Recovery::new(&settings, |_| {});
    recovery.begin();
    let meta = read_file(&OsFileSystem, &snapshot.path, &mut recovery)?;
    let start = snapshot.zxid;
    snapshot.zxid = meta.digest.map_or(0, |digest| digest.zxid).max(start);
    if let Err(why) = recovery.end_snapshot(snapshot.zxid, &meta) {
        return Ok(SnapshotConsistency::NeedsLog(why));
    }
    match recovery.finish() {
        Ok(tree) if tree.mismatches.count == 0 || snapshot.zxid == start => {
            Ok(SnapshotConsistency::Exact)
        }
        Ok(_) => Ok(SnapshotConsistency::Fuzzy),
        Err(error @ RecoveryError::UnresolvedAcls { .. }) => {
            Ok(SnapshotConsistency::NeedsLog(error.to_string()))
        }
        Err(error) => Err(error.into()),
    }
}
