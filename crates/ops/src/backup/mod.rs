//! Takes a one-shot backup, and lists and verifies what a backup holds.
//!
//! [`create`] reads a data directory (`directory`) or downloads a snapshot (`download`), and then
//! applies retention. [`list`] and [`verify`] only read the backup.

mod destination;
mod directory;
mod download;
pub(crate) mod list;
pub(crate) mod verify;

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, bail};
use serde::Serialize;
use zooid_backup::{
    Archive, BackupObject, EncryptionKeys, Retention, TOOL_WRITER, Timeline, TimelineEntry,
};
use zooid_client::Tls;
use zooid_model::id::HexId;
use zooid_probe::hosts;

pub use list::{CheckpointSummary, Listing, RestorableRangeJson, TimelineSummary, list};
pub use verify::{Verification, VerifiedRange, verify};

/// What to do about a damaged object.
pub const DAMAGE_ADVICE: &str =
    "Further backups do not repair damaged objects: take a backup to a new location";

/// A server to query.
#[derive(Clone, Copy)]
pub struct Server<'a> {
    /// Its client address, as `HOST[:PORT]`.
    pub address: &'a str,
    /// The TLS settings, if its ports use TLS.
    pub tls: Option<&'a Tls>,
}

/// Whether a backup from `source` can include a policy with its hashes.
pub fn may_have_hashes(source: &Source<'_>) -> bool {
    match source {
        Source::Directory { data_dir, .. } => {
            std::fs::read(data_dir.join(zooid_config::OVERRIDES_FILE))
                .is_ok_and(|it| zooid_config::has_marker(&it))
        }
        Source::Download { auth, .. } => auth.is_some_and(|(scheme, _)| scheme == "Bearer"),
    }
}

impl Server<'_> {
    fn single_address(&self) -> anyhow::Result<String> {
        let mut addresses = hosts::parse(self.address).map_err(anyhow::Error::msg)?;
        if addresses.len() != 1 {
            bail!("{} names several servers: specify one", self.address);
        }
        Ok(addresses.remove(0))
    }
}

/// Where a backup is taken from.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// A data directory, whose server may be running.
    Directory {
        /// The `dataDir`.
        data_dir: &'a Path,
        /// The `dataLogDir`, if it differs.
        log_dir: Option<&'a Path>,
        /// The directory's server, which reports the commit point.
        server: Option<Server<'a>>,
    },
    /// The `snapshot` command of a server's HTTP port.
    Download {
        /// The server.
        server: Server<'a>,
        /// Its `admin.serverPort`.
        admin_port: u16,
        /// The process that must answer there, if the server has reported the port.
        instance: Option<&'a str>,
        /// A scheme and credential with all permissions on `/`. Without one, the server checks the
        /// client's IP address.
        auth: Option<&'a (String, Vec<u8>)>,
    },
}

/// The result of [`create`].
#[derive(Debug, Clone, Serialize)]
pub struct CreatedBackup {
    /// The timeline that was started or continued.
    #[serde(serialize_with = "serialize_display")]
    pub timeline: Timeline,
    /// The names of the uploaded objects.
    pub stored: Vec<String>,
    /// Their total size in bytes.
    pub bytes: u64,
    /// The last transaction in the timeline.
    pub zxid: HexId,
    /// The latest restorable point, as Unix time in milliseconds.
    pub time_ms: i64,
    /// Warnings for the operator.
    pub notes: Vec<String>,
    /// Why the backup is incomplete or damaged. Without an error, it is restorable up to `zxid`.
    pub error: Option<String>,
}

impl CreatedBackup {
    fn new(timeline: Timeline) -> CreatedBackup {
        CreatedBackup {
            timeline,
            stored: Vec::new(),
            bytes: 0,
            zxid: HexId(0),
            time_ms: 0,
            notes: Vec::new(),
            error: None,
        }
    }

    fn add(&mut self, stored: &BackupObject) {
        self.stored.push(stored.name());
        self.bytes += stored.bytes;
    }
}

/// Adds the new data of `source` to a backup, then applies `retention` to that timeline only.
///
/// # Errors
/// The source or the storage fails. A corrupt source log is reported in [`CreatedBackup::error`] instead,
/// after the transactions before the corruption are stored.
pub async fn create(
    archive: &Archive,
    source: Source<'_>,
    retention: Retention,
) -> anyhow::Result<CreatedBackup> {
    let mut created = match source {
        Source::Directory {
            data_dir,
            log_dir,
            server,
        } => directory::back_up(archive, data_dir, log_dir, server).await?,
        Source::Download {
            server,
            admin_port,
            instance,
            auth,
        } => download::back_up(archive, server, (admin_port, instance), auth).await?,
    };
    if created.error.is_some() {
        return Ok(created);
    }
    // Success is decided from a new listing, by the rules that a restore applies.
    let catalog = archive.catalog().await?;
    let mut lines = catalog.timelines.iter();
    let line = lines.find(|line| line.timeline == created.timeline);
    let is_restorable =
        |line: &&TimelineEntry| line.spans.last().map(|span| span.upto) >= Some(created.zxid.0);
    let Some(line) = line.filter(is_restorable) else {
        bail!(
            "timeline {} cannot be restored up to zxid {}, because no snapshot has the log that it needs: run the \
             backup again after the server's next snapshot",
            created.timeline,
            created.zxid
        );
    };
    // Every restore point depends on a sole snapshot, so its name is not evidence enough.
    if let [snapshot] = &line.snapshots[..]
        && !created.stored.contains(&snapshot.name())
    {
        match archive.read_back(snapshot).await {
            Ok(()) => {}
            Err(error) if error.is_data_loss() => {
                created.error = Some(format!(
                    "{error}; it is the timeline's only snapshot, so nothing can be restored. {DAMAGE_ADVICE}"
                ));
                return Ok(created);
            }
            Err(error) => created
                .notes
                .push(format!("the only snapshot was not verified: {error}")),
        }
    }
    if retention != Retention::default() {
        let pruned = archive.prune(line, retention, now_ms()).await?;
        created.error = pruned.damaged.first().map(|error| {
            format!("{error}; older objects were retained: run `zooid backup verify`")
        });
    }
    Ok(created)
}

/// Writes a new age key file and returns its public key.
///
/// # Errors
/// The file exists or cannot be written.
pub fn generate_key(path: &Path) -> anyhow::Result<String> {
    let (text, public) = EncryptionKeys::try_generate()?;
    // Never replace a key: the backups that it encrypted would become unreadable.
    let mut options = std::fs::OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    });
    written.with_context(|| format!("cannot write {}", path.display()))?;
    Ok(public)
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn serialize_display<S: serde::Serializer>(
    timeline: &Timeline,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_str(timeline)
}
