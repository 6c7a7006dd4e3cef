//! Restores a backup into an empty data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde::Serialize;
use zooid_backup::{Archive, PointInTime, TimelineEntry};
use zooid_config::CARRIED_OVER;
use zooid_history::replay_chain;
use zooid_model::id::HexId;
use zooid_node::GuardedNodes;
use zooid_node::recover::RecoveryError;
use zooid_probe::hosts::ConfigHosts;
use zooid_proto::members::Membership;
use zooid_proto::path::CONFIG;
use zooid_proto::provenance::Provenance;
use zooid_proto::reserved::POLICY;
use zooid_proto::zxid;
use zooid_runtime::startup::claim;
use zooid_store::{DataDirs, FileSystem as _, OsFileSystem, epochs};

use super::selection::{BackupSource, RestorePoint, RestoreWarning, SelectedObjects};
use crate::addresses::members;
use crate::shell::quote;
use crate::storage::data_dir::{RecoveredState, RestoreRecord, data_files, is_unmodified_restore};
use crate::storage::files::write_atomically;
use crate::storage::fork;
use crate::storage::kept_membership::KeptMembership;

/// The timeout for checking whether another member is running.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The options of [`to_directory`].
#[derive(Debug, Clone)]
pub struct DirectoryOptions {
    /// The directories to fill.
    pub dirs: DataDirs,
    /// The new server's configuration file, which provides the membership.
    pub config: Option<PathBuf>,
    /// The server ID to write to `myid`.
    pub server_id: Option<i64>,
    /// Keeps the zxid, the epochs and the sessions, for a copy that is only inspected.
    pub exact: bool,
}

impl DirectoryOptions {
    /// Returns these options as they are written on a command line.
    fn words(&self) -> String {
        let path = |option: &str, path: &Path| format!("{option} {}", quote(path.display()));
        let (data_dir, log_dir) = (self.dirs.data_dir(), self.dirs.data_log_dir());
        let mut words = match &self.config {
            Some(file) => vec![path("--config", file)],
            None if log_dir == data_dir => vec![path("--data-dir", data_dir)],
            None => vec![path("--data-dir", data_dir), path("--log-dir", log_dir)],
        };
        words.extend(self.server_id.map(|id| format!("--myid {id}")));
        words.extend(self.exact.then(|| "--exact".to_owned()));
        words.join(" ")
    }
}

/// A completed restore into a directory.
#[derive(Debug, Clone, Serialize)]
pub struct DirectoryRestoreResult {
    /// The restored point in time.
    #[serde(flatten)]
    pub point: RestorePoint,
    /// Number of nodes at that point.
    pub nodes: usize,
    /// Number of transactions replayed on top of the snapshot.
    pub transactions: u64,
    /// The epoch that the directory is in now.
    pub epoch: i64,
    /// Number of sessions that were expired.
    pub expired_sessions: usize,
}

/// A completed restore.
pub struct RestoredDirectory {
    /// What was restored.
    pub result: DirectoryRestoreResult,
    /// The backup's members, if the configured ones apply instead and may be outdated.
    pub unused_membership: Option<Membership>,
}

/// The operator's choices about zxids and access rules.
#[derive(Clone, Copy, Default)]
pub struct RestoreChoices {
    /// All later zxids exceed this one.
    pub above_zxid: Option<i64>,
    /// The point whose access rules apply, instead of the newest.
    pub policy_at: Option<PointInTime>,
}

/// Fills the directories with the state at `at`.
///
/// If this fails on directories without data, or after it has started writing, no Zooid server starts
/// on them until a restore succeeds.
pub async fn to_directory(
    backup: &BackupSource,
    at: &PointInTime,
    options: &DirectoryOptions,
    choices: RestoreChoices,
    notify: &mut dyn FnMut(RestoreWarning),
) -> anyhow::Result<RestoredDirectory> {
    let dirs = &options.dirs;
    let config = options.config.as_deref().map(members::from_config_file);
    let config = config.transpose()?.unwrap_or_default();
    // A member of a running ensemble may start empty, so this check precedes the record.
    require_stopped(&config, options).await?;
    require_own_id(options, &config.membership)?;
    // Check for a running server first: the next error advises moving the data away.
    claim::check(dirs, &OsFileSystem)?;
    require_replaceable(dirs)?;
    let _locks = claim::claim(dirs, &OsFileSystem, true)?;
    let files = data_files(dirs)?;
    let is_empty = files.is_empty();
    let record = RestoreRecord {
        from: backup.location.clone(),
        timeline: String::new(),
        at: at.to_string(),
        files: Some(files),
        finished: Some(false),
    };
    if is_empty {
        // A service that starts after a failed restore would otherwise serve an empty tree. An
        // earlier restore, in contrast, stays usable until this one has found its objects.
        record.write(dirs)?;
        fork::restore_ownership(dirs)?;
    }
    let mut used = fork::UsedEpochs::of(dirs);
    used.exceed(choices.above_zxid);
    let restored = fill(
        backup,
        (at, choices.policy_at),
        options,
        (config, used),
        record,
        notify,
    )
    .await;
    if RestoreRecord::read(dirs).is_some_and(|record| record.finished == Some(false)) {
        let dir = dirs.data_dir().display();
        return restored.context(format!(
            "no server starts on {dir} until a restore succeeds"
        ));
    }
    restored
}

/// Runs a blocking step that chooses other objects.
async fn bypass(
    mut selection: SelectedObjects,
    archive: &Archive,
    step: impl FnOnce(&mut SelectedObjects, &Archive) -> anyhow::Result<Option<RestoreWarning>>
    + Send
    + 'static,
    notify: &mut dyn FnMut(RestoreWarning),
) -> anyhow::Result<SelectedObjects> {
    let archive = archive.clone();
    let run = move || (step(&mut selection, &archive), selection);
    let (warning, selection) = tokio::task::spawn_blocking(run).await?;
    warning?.into_iter().for_each(notify);
    Ok(selection)
}

/// Replaces the data in the locked directories. `record` lists the files that they hold now.
async fn fill(
    backup: &BackupSource,
    (at, policy_at): (&PointInTime, Option<PointInTime>),
    options: &DirectoryOptions,
    (mut config, mut used): (ConfigHosts, fork::UsedEpochs),
    mut record: RestoreRecord,
    notify: &mut dyn FnMut(RestoreWarning),
) -> anyhow::Result<RestoredDirectory> {
    let dirs = &options.dirs;
    let archive = backup.open()?;
    let select = {
        let (archive, at, backup) = (archive.clone(), *at, backup.clone());
        move || SelectedObjects::new(&archive, &at, &backup)
    };
    let mut selection = tokio::task::spawn_blocking(select).await??;
    // Other timelines may have continued from the same point, and their epochs must not be reused.
    for stored in selection
        .catalog
        .timelines
        .iter()
        .flat_map(TimelineEntry::objects)
    {
        used.add(zxid::epoch(stored.upto()), Some(stored.time_ms()));
    }
    selection.require_complete(|point| {
        let (backup, target) = (backup.options(), options.words());
        format!("run:\n  zooid restore {backup} {point} {target}")
    })?;

    // An earlier state must not bring back a password or an administrator.
    let is_newest = policy_at.is_none() && *at == PointInTime::Latest && backup.timeline.is_none();
    let mut rules = Ok(GuardedNodes::default());
    if !(options.exact || is_newest) {
        let newest = selection.newest_of_history(&archive).await?;
        let choose = {
            let (archive, timeline) = (archive.clone(), backup.timeline.clone());
            move |at| {
                archive
                    .catalog_at(&at, timeline.as_ref())?
                    .chain(&at, timeline.as_ref())
            }
        };
        let chosen =
            tokio::task::spawn_blocking(move || policy_at.map(choose).transpose()).await??;
        let archive = archive.clone();
        let read =
            move |chain| replay_chain(&archive, &chain, None).map(|it| GuardedNodes::of(&it.tree));
        rules = tokio::task::spawn_blocking(move || match chosen {
            None => read(newest),
            Some(chosen) => read(chosen).map(|mut rules| {
                rules.supersede(read(newest).unwrap_or_default());
                rules
            }),
        })
        .await?;
    }

    // The record precedes every change to the data, and is marked finished after the last one.
    record.timeline = selection.chain.timeline.to_string();
    record.write(dirs)?;
    let (unpacked, state) = loop {
        remove_data(dirs)?;
        record.files = None;
        record.write(dirs)?;
        let unpacked = match archive.unpack(&selection.chain, dirs).await {
            Ok(unpacked) => unpacked,
            Err(error) => {
                let step = |it: &mut SelectedObjects, archive: &_| {
                    it.bypass_damaged_object(archive, error)
                };
                selection = bypass(selection, &archive, step, notify).await?;
                continue;
            }
        };
        record.files = Some(data_files(dirs)?);
        record.write(dirs)?;
        let mismatch = match RecoveredState::read_with(dirs, !selection.is_verified) {
            Err(error) if matches!(error.downcast_ref(), Some(RecoveryError::Digest(_))) => error,
            Ok(state) if state.is_inexact => {
                let step = |it: &mut SelectedObjects, archive: &_| {
                    it.bypass_inexact_snapshot(archive).map(|()| None)
                };
                selection = bypass(selection, &archive, step, notify).await?;
                continue;
            }
            state => break (unpacked, state?),
        };
        let step = |it: &mut SelectedObjects, archive: &_| it.bypass_mismatch(archive, mismatch);
        selection = bypass(selection, &archive, step, notify).await?;
    };
    let rules = match rules {
        Ok(rules) => rules,
        Err(error) if policy_at.is_some() || state.tree.get(POLICY).is_some() => bail!(
            "cannot read the users and access rules of a later point: {error}. To restore earlier ones, add --policy-at {:#x}",
            unpacked.zxid
        ),
        // Such a backup must stay restorable.
        Err(error) => {
            notify(RestoreWarning::Damaged(format!(
                "any later change of the access rules is lost: {error}"
            )));
            GuardedNodes::default()
        }
    };
    let mut provenance = Provenance::default();
    provenance.timeline = archive.epoch_history(&selection.chain.timeline).await?;
    provenance.timeline.truncate(unpacked.zxid - 1);
    let source = backup.clone();
    let check = move || selection.require_monotonic_time(&source, &archive, unpacked.zxid);
    tokio::task::spawn_blocking(check).await??;

    let mut restored = DirectoryRestoreResult {
        point: RestorePoint {
            timeline: Some(record.timeline.clone()),
            zxid: HexId(unpacked.zxid),
            time_ms: Some(unpacked.time_ms),
        },
        nodes: state.tree.len(),
        transactions: unpacked.transactions,
        epoch: zxid::epoch(unpacked.zxid),
        expired_sessions: 0,
    };
    let kept = KeptMembership::of_file(options.config.as_deref(), dirs.data_dir());
    let own_id = options.server_id.or_else(|| stored_id(dirs));
    let mut backed_up = backed_up_membership(&state, &config.membership, own_id)
        .filter(|_| kept.is_unversioned() && !options.exact);
    // The first leader of a history assigns a version with counter 0. It does not show whether the
    // members were reconfigured before a restore, or the operator has now edited the configuration.
    if let Some(membership) = backed_up.take_if(|it| zxid::counter(it.version) > 0) {
        config.membership = membership.clone();
        require_stopped(&config, options).await?;
        kept.store(membership, CARRIED_OVER)?;
    } else {
        kept.carry_over(&restored.epoch.to_string())?;
    }
    if !options.exact {
        let membership = match config.membership.members.is_empty() {
            true => String::new(),
            false => config.membership.to_string(),
        };
        // The fork continues this record, so that members can still recognise an unrelated history.
        zooid_store::record::rewrite(&OsFileSystem, dirs, &provenance, unpacked.zxid)?;
        let started = fork::start_epoch(dirs, state, &membership, used, rules)?;
        (restored.epoch, restored.expired_sessions) = (started.epoch, started.expired_sessions);
    }
    if let Some(id) = options.server_id {
        let path = dirs.data_dir().join("myid");
        write_atomically(&path, &format!("{id}\n"))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    fork::restore_ownership(dirs)?;
    (record.files, record.finished) = (Some(data_files(dirs)?), Some(true));
    record.write(dirs)?;
    Ok(RestoredDirectory {
        result: restored,
        unused_membership: backed_up.filter(|it| !has_same_members(it, &config.membership)),
    })
}

fn has_same_members(one: &Membership, other: &Membership) -> bool {
    let mut pairs = one.members.values().zip(other.members.values());
    one.members.len() == other.members.len()
        && pairs.all(|(a, b)| a.id == b.id && a.role == b.role && a.has_addresses_of(b))
}

/// Returns the membership in the backup, if it has this server at its configured address.
/// A clone on another host must not contact the original's members.
fn backed_up_membership(
    state: &RecoveredState,
    configured: &Membership,
    own_id: Option<i64>,
) -> Option<Membership> {
    let text = String::from_utf8_lossy(state.tree.get(CONFIG)?.data()?);
    let membership = Membership::parse(&text, true).ok()?;
    let own = configured.members.get(&own_id?)?;
    let is_own = membership.members.get(&own.id)?.has_addresses_of(own);
    is_own.then_some(membership)
}

fn stored_id(dirs: &DataDirs) -> Option<i64> {
    let text = std::fs::read_to_string(dirs.data_dir().join("myid")).ok()?;
    text.trim().parse().ok()
}

/// Fails if `--myid` would give one member's directory the ID of another.
fn require_own_id(options: &DirectoryOptions, membership: &Membership) -> anyhow::Result<()> {
    if let (Some(wanted), Some(stored)) = (options.server_id, stored_id(&options.dirs))
        && wanted != stored
        && (membership.members.is_empty() || membership.members.contains_key(&stored))
        && !is_unmodified_restore(&options.dirs)?
    {
        bail!(
            "--myid {wanted}: {} belongs to server.{stored}. Omit --myid, or remove that file if this host changes its ID",
            options.dirs.data_dir().join("myid").display()
        );
    }
    Ok(())
}

/// Fails if one of the members may be running.
async fn require_stopped(config: &ConfigHosts, options: &DirectoryOptions) -> anyhow::Result<()> {
    let tls = options.config.as_deref().and_then(members::client_tls);
    let (running, _) = members::find_running(config, tls, PROBE_TIMEOUT).await;
    if let Some((id, member)) = running.iter().find(|(_, it)| it.has_answered()) {
        bail!(
            "server.{id} runs ({}), and the restored data would replace that of a live ensemble. A member that has lost \
             its disk needs no backup: start it with an empty dataDir that contains only `myid`. To roll back the whole \
             ensemble, stop every member first, or use --into",
            member.address
        );
    }
    if let Some((id, member)) = running.first_key_value() {
        let unchecked = DirectoryOptions {
            config: None,
            ..options.clone()
        };
        bail!(
            "{}. If the ensemble runs, a member that has lost its disk needs no backup: start it with an empty dataDir \
             that contains only `myid`. If you know that every member is stopped, check that zoo.cfg lists the current \
             members, and pass `{}` instead of --config",
            member.silence(*id),
            unchecked.words()
        );
    }
    Ok(())
}

/// Fails if the directories hold data, unless a restore wrote it and no server has changed it.
fn require_replaceable(dirs: &DataDirs) -> anyhow::Result<()> {
    let files = data_files(dirs)?;
    let is_from_restore = match RestoreRecord::read(dirs).map(|record| record.files) {
        None => false,
        Some(Some(recorded)) => files.iter().all(|file| recorded.contains(file)),
        // Unpacking was interrupted. It writes the snapshot last, and every server has a snapshot.
        Some(None) => dirs.snapshots(&OsFileSystem)?.is_empty(),
    };
    if let Some((example, _)) = files.first().filter(|_| !is_from_restore) {
        let dir = dirs.data_dir().display();
        // A data directory is often a mount point, which cannot be renamed, and it holds `myid`.
        let mut occupied = vec![dirs.snap_dir(), dirs.log_dir()];
        occupied.dedup();
        let moves = occupied.iter().filter(|dir| dir.exists()).map(|dir| {
            let old = dir.with_extension("old");
            format!("mv {} {}", quote(dir.display()), quote(old.display()))
        });
        let moves = moves.collect::<Vec<_>>().join(" && ");
        bail!(
            "{dir} holds data of a server ({example} and others), which a restore does not replace: move it away first, \
             as with `{moves}`, or name another --data-dir"
        );
    }
    Ok(())
}

/// Removes what an earlier restore has written.
fn remove_data(dirs: &DataDirs) -> anyhow::Result<()> {
    dirs.remove_unfinished(&OsFileSystem)?;
    let (logs, snapshots) = (dirs.logs(&OsFileSystem)?, dirs.snapshots(&OsFileSystem)?);
    let files = logs.into_iter().chain(snapshots).map(|file| file.path);
    let epoch_files = [epochs::CURRENT, epochs::ACCEPTED].map(|name| dirs.snap_dir().join(name));
    let lineage = dirs.data_dir().join(zooid_backup::lineage::LINEAGE);
    let records =
        [dirs.snap_dir(), dirs.log_dir()].map(|dir| dir.join(zooid_store::record::FILE_NAME));
    for path in files.chain(records).chain(epoch_files).chain([lineage]) {
        match OsFileSystem.remove(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("cannot remove {}", path.display()));
            }
            _ => {}
        }
    }
    Ok(())
}
