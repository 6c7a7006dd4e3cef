//! Creates a new ensemble from the surviving data of one that has permanently lost its quorum.

mod assess;
pub(crate) mod choices;
mod member_data;

use std::cmp::Reverse;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use zooid_model::id::HexId;
use zooid_probe::hosts::ConfigHosts;
use zooid_proto::members::{Member, Membership, Role};
use zooid_proto::path::CONFIG;
use zooid_proto::zxid;
use zooid_runtime::startup::claim;
use zooid_store::{DataDirs, OsFileSystem};

use crate::addresses::members;
use crate::storage::data_dir::{self, RECOVERED, RecoveredState};
use crate::storage::fork;
use crate::storage::kept_membership::KeptMembership;
pub use assess::{Assessment, server_names};
use choices::RecoveryChoices;
pub use member_data::MemberData;

/// The inputs of a recovery.
#[derive(Debug, Clone, Default)]
pub struct RecoverOptions {
    /// The configuration file of the member on this host.
    pub config: Option<PathBuf>,
    /// Data directories of further members, each with its `myid`.
    pub dirs: Vec<PathBuf>,
    /// The server IDs of members that will never return with their data.
    pub lost: Vec<i64>,
    /// Abandons members that are running and whose data is not available, and ignores ports on which no member answers.
    pub despite_running: bool,
    /// The timeout for probing a member.
    pub timeout: Duration,
}

/// A completed recovery.
#[derive(Debug, Clone, Serialize)]
pub struct Recovery {
    /// The first epoch of the new ensemble.
    pub epoch: i64,
    /// Number of sessions that were expired.
    pub expired_sessions: usize,
    /// The file that records the recovery.
    pub record: String,
}

/// One line of [`RECOVERED`].
#[derive(Serialize)]
struct RecoveryRecord<'a> {
    time: String,
    from: HexId,
    epoch_before: i64,
    epoch: i64,
    members_before: Vec<i64>,
    given_up: &'a [i64],
}

/// Reads the data directories and probes the other members. Changes nothing.
pub async fn assess(
    options: &RecoverOptions,
    choices: RecoveryChoices,
) -> anyhow::Result<Assessment> {
    let own = options
        .config
        .as_deref()
        .map(data_dir::from_config_file)
        .transpose()?;
    let mut data = Vec::new();
    if let Some(dirs) = own.clone() {
        // The configuration names this member's log directory, so no log can have been left behind.
        data.push(MemberData {
            is_log_missing: false,
            ..MemberData::read(dirs)?
        });
    }
    for dir in &options.dirs {
        let dirs = DataDirs::new(dir, None);
        if own.as_ref() != Some(&dirs) {
            data.push(MemberData::read(dirs)?);
        }
    }
    let old = old_membership(options.config.as_deref(), &data)?;
    let tls = options.config.as_deref().and_then(members::client_tls);
    let (running, recovering) = members::find_running(&old, tls, options.timeout).await;
    Assessment::new(
        old.membership,
        data,
        running,
        recovering,
        (options, choices),
    )
}

/// Returns the membership from the configuration or else from the latest data, and the client ports
/// that the members share.
fn old_membership(file: Option<&Path>, data: &[MemberData]) -> anyhow::Result<ConfigHosts> {
    let mut config = file
        .map(members::from_config_file)
        .transpose()?
        .unwrap_or_default();
    if !config.membership.members.is_empty() {
        // The member on this host may have missed a change that another directory has.
        let others = (data.iter()).filter_map(|it| Membership::parse(&it.membership, true).ok());
        let own = config.membership.version;
        let newest = others.max_by_key(|it| it.version);
        if let Some(newer) = newest.filter(|it| own > 0 && it.version > own) {
            config.membership = newer;
        }
        return Ok(config);
    }
    let mut latest_first = Vec::from_iter(data);
    latest_first.sort_by_key(|member| Reverse(member.vote()));
    for member in latest_first {
        config.membership = last_membership(file, member)?;
        if !config.membership.members.is_empty() {
            return Ok(config);
        }
    }
    bail!(
        "no membership was found in a configuration file, in dataDir or in {CONFIG}: a standalone server needs no \
         quorum, so just start it; otherwise specify its zoo.cfg with -c"
    );
}

/// Returns the newer of the memberships in a member's tree and in its files. A member that runs with `--peers` may
/// have only the files, and Apache ZooKeeper updates only the tree.
fn last_membership(file: Option<&Path>, member: &MemberData) -> anyhow::Result<Membership> {
    let stored = KeptMembership::of_file(file, member.dirs.data_dir()).current();
    if member.membership.is_empty() {
        return stored;
    }
    let in_tree = Membership::parse(&member.membership, true)
        .with_context(|| format!("{CONFIG} in the data"))?;
    let newer = stored.ok().filter(|it| it.version > in_tree.version);
    Ok(newer.unwrap_or(in_tree))
}

/// Turns the latest data into the start of a new ensemble.
///
/// Returns `None` and changes nothing if the assessment has blockers. An absent voter that was not
/// declared lost is added to them.
pub fn recover(
    assessment: &mut Assessment,
    options: &RecoverOptions,
    choices: RecoveryChoices,
) -> anyhow::Result<Option<Recovery>> {
    if !assessment.unconfirmed.is_empty() {
        assessment.blockers.push(format!(
            "the data of {} is not available: if it is permanently lost, confirm that with --lost",
            server_names(&assessment.unconfirmed)
        ));
    }
    if !assessment.blockers.is_empty() {
        return Ok(None);
    }
    let MemberData {
        dirs,
        id,
        last_zxid,
        highest_epoch,
        ..
    } = &assessment.latest;
    let _locks = claim::claim(dirs, &OsFileSystem, false)?;
    // The assessment read the directory without the lock.
    let state = RecoveredState::read(dirs)?;
    if state.recovered.last_zxid != *last_zxid {
        bail!(
            "a server has written to {} since it was inspected: stop all members first",
            dirs.data_dir().display()
        );
    }
    let mut used = fork::UsedEpochs::of(dirs);
    for member in &assessment.data {
        used.add(member.highest_epoch, member.time_ms);
    }
    used.exceed(choices.above_zxid);
    let started = fork::start_epoch(dirs, state, "", used, Default::default())?;
    let record = RecoveryRecord {
        time: jiff::Timestamp::now().to_string(),
        from: HexId(*last_zxid),
        epoch_before: *highest_epoch,
        epoch: started.epoch,
        members_before: assessment.membership.members.keys().copied().collect(),
        given_up: &assessment.absent,
    };
    let path = dirs.data_dir().join(RECOVERED);
    append(&path, &record).with_context(|| format!("cannot write {}", path.display()))?;
    if choices.is_alone {
        let own = Member {
            role: Role::Participant,
            ..assessment.membership.members[id].clone()
        };
        let alone = Membership {
            members: [(*id, own)].into(),
            ..Membership::default()
        };
        KeptMembership::of_file(options.config.as_deref(), dirs.data_dir())
            .store(alone, zxid::make(started.epoch, 0))?;
    }
    fork::restore_ownership(dirs)?;
    Ok(Some(Recovery {
        epoch: started.epoch,
        expired_sessions: started.expired_sessions,
        record: path.display().to_string(),
    }))
}

fn append(path: &Path, record: &RecoveryRecord<'_>) -> std::io::Result<()> {
    let mut file = fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)?;
    file.write_all((serde_json::to_string(record)? + "\n").as_bytes())?;
    file.sync_all()
}

/// Returns the epoch that the last recovery of a data directory started, if there was one.
pub(crate) fn last_recovery_epoch(data_dir: &Path) -> anyhow::Result<Option<i64>> {
    #[derive(Deserialize)]
    struct Record {
        epoch: i32,
    }
    let path = data_dir.join(RECOVERED);
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let record: Record = serde_json::from_str(text.lines().last().unwrap_or_default())
        .with_context(|| {
            format!(
                "{}: the last line does not contain an epoch",
                path.display()
            )
        })?;
    Ok(Some(record.epoch.into()))
}
