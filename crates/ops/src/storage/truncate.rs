//! Accepts the loss of damaged data on a server that has no peer to repair it.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use zooid_config::Config;
use zooid_node::ClockReading;
use zooid_node::startup::{self, Damage, Redundancy};
use zooid_proto::path::CONFIG;
use zooid_runtime::startup::claim;
use zooid_store::{DataDirs, FileSystem, OsFileSystem, kept};

use crate::storage::data_dir::RecoveredState;
use crate::storage::fork::{self, UsedEpochs};
use crate::storage::verify::offline_options;

/// What a truncation has found, and what it keeps.
#[derive(Debug)]
#[non_exhaustive]
pub struct Truncation {
    /// The damage.
    pub damage: Damage,
    /// The last readable zxid.
    pub last_zxid: i64,
    /// The number of nodes at that zxid.
    pub nodes: usize,
    /// The copy of the files, if any was cut or removed.
    pub preserved: Option<PathBuf>,
}

/// Cuts a stopped server's data to its readable prefix, and continues it in a new epoch so that no
/// zxid is reused. Returns `None` if the data is intact. Changes nothing unless `is_confirmed`.
///
/// After an interruption the server still refuses to start, and the call can be repeated.
pub fn truncate(config: &Config, is_confirmed: bool) -> anyhow::Result<Option<Truncation>> {
    let files: Arc<dyn FileSystem> = Arc::new(OsFileSystem);
    let (dirs, settings) = (
        &zooid_runtime::settings::storage_options::directories(config),
        &config.settings,
    );
    let dir = dirs.data_dir().display();
    if !dirs.snap_dir().is_dir() {
        bail!("{dir} has no version-2 directory: specify the dataDir of a server");
    }
    claim::check(dirs, &*files).context("cannot truncate the data of a running server")?;
    let mut options = offline_options(&*files, dirs, config)?;
    if options.redundancy == Redundancy::Replicated {
        bail!(
            "{dir} belongs to a member of an ensemble: start the member, and it repairs its data from the others. \
             If they are lost, see `zooid recover --help`"
        );
    }
    options.accepts_loss = true;
    let found = startup::assess(&*files, dirs, settings, &options, &mut |_| {})?;
    let Some(damage) = found.damage else {
        return Ok(None);
    };
    let mut done = Truncation {
        damage,
        last_zxid: found.recovered.last_zxid.max(0),
        nodes: found.tree.tree.len(),
        preserved: None,
    };
    drop(found.tree);
    if !is_confirmed {
        return Ok(Some(done));
    }
    let _locks = claim::claim(dirs, &*files, true)?;
    let older = kept::list_preserved(&*files, dirs)?;
    options.recover.autocreate = true;
    startup::open(
        &files,
        dirs,
        settings,
        &options,
        &mut |_| {},
        ClockReading::default,
    )?;
    let state = RecoveredState::read_with(dirs, settings.digest)?;
    let membership = state.tree.get(CONFIG).and_then(|node| node.data());
    let membership = String::from_utf8_lossy(membership.unwrap_or_default()).into_owned();
    fork::start_epoch(
        dirs,
        state,
        &membership,
        UsedEpochs::of(dirs),
        Default::default(),
    )?;
    fork::restore_ownership(dirs)?;
    let newest = kept::list_preserved(&*files, dirs)?.pop();
    done.preserved = newest
        .filter(|copy| !older.contains(copy))
        .map(|copy| copy.path);
    if let Some(copy) = &done.preserved {
        let logs = copy.file_name().map(|name| dirs.data_log_dir().join(name));
        fork::set_ownership(&DataDirs::new(copy, logs), dirs)?;
    }
    Ok(Some(done))
}
