//! `zooid purge`: deletes snapshots and transaction logs that recovery no longer needs.

use std::collections::HashMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use zooid_config::{ConfigSources, examine};
use zooid_runtime::startup::claim;
use zooid_server::StartError;
use zooid_store::layout::DirLocks;
use zooid_store::{DataDirs, FileSystem, OsFileSystem, StoreError, purge};

use super::stdout;
use crate::shared::server_config::{self, Properties};
use crate::terminal::output::{print_error, printed};
use zooid_ops::inspect::format::{MEDIUM, time};

/// Delete old snapshots and logs (zkCleanup.sh).
///
/// Retains the newest valid snapshots, and the logs needed to recover from the oldest of them. It is safe to run while
/// the server is running. By default, a Zooid server also purges every hour (autopurge.purgeInterval). Exit codes: 0 on
/// success; 1 if a file cannot be deleted, or on a usage error; 3 if the directory is unusable.
#[derive(Args)]
#[command(after_help = "\
Examples:
  zooid purge --config /etc/zookeeper/zoo.cfg -n 3
  zooid purge /var/lib/zookeeper -n 5
  zooid purge --config /etc/zookeeper/zoo.cfg --compact /var/tmp")]
pub(crate) struct PurgeArgs {
    /// Transaction log directory (dataLogDir).
    #[arg(required_unless_present = "config", conflicts_with = "config")]
    log_dir: Option<PathBuf>,
    /// Snapshot directory (dataDir), if different.
    data_dir: Option<PathBuf>,
    /// Read the directories from this server configuration file.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Number of snapshots to retain, at least 3.
    #[arg(short = 'n', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(3..), required_unless_present = "compact")]
    count: Option<u32>,
    /// Replace all snapshots and logs of a stopped server with one new snapshot.
    ///
    /// This works on a full disk: the snapshot waits in DIR, on another disk, while the old files are removed. If the
    /// command is interrupted, keep DIR and run it again.
    #[arg(long, value_name = "DIR", conflicts_with = "count")]
    compact: Option<PathBuf>,
    #[command(flatten)]
    properties: Properties,
}

pub(super) fn run(args: PurgeArgs) -> anyhow::Result<ExitCode> {
    let Some(count) = args.count else {
        return compact(args);
    };
    let dirs = match (args.config, args.log_dir) {
        (Some(file), _) => {
            let (sources, _) = args.properties.sources(Some(file));
            let found = examine(sources);
            let Some(found) = found.config else {
                let problems = found.problems.iter().map(ToString::to_string);
                bail!("{}", problems.collect::<Vec<_>>().join("; "));
            };
            let log_dir = found.data_log_dir;
            DataDirs::new(found.data_dir, Some(log_dir))
        }
        (None, Some(log_dir)) => DataDirs::new(
            args.data_dir.unwrap_or_else(|| log_dir.clone()),
            Some(log_dir),
        ),
        (None, None) => bail!("specify the transaction log directory or --config"),
    };
    let _claim = claimed(&dirs)?;
    let mut modified = HashMap::new();
    for file in dirs
        .logs(&OsFileSystem)?
        .into_iter()
        .chain(dirs.snapshots(&OsFileSystem)?)
    {
        if let Some(meta) = OsFileSystem.stat(&file.path)? {
            modified.insert(file.path, meta.modified_s);
        }
    }
    let is_good = |file: &_| purge::verify(&OsFileSystem, file);
    let purged = purge::purge(&OsFileSystem, &dirs, count as usize, is_good)?;
    let mut out = stdout();
    for path in &purged.removed {
        let seconds = modified.get(path).copied().unwrap_or(0);
        let when = time(seconds.saturating_mul(1000), MEDIUM);
        writeln!(out, "Removing file: {when}\t{}", path.display())?;
    }
    out.flush()?;
    for path in &purged.bad {
        print_error(&format!(
            "zooid: {} is damaged or unfinished, and does not count as a retained snapshot",
            path.display()
        ));
    }
    if purged.oldest_kept.is_none() {
        print_error(&format!(
            "zooid: {} has no valid snapshot: nothing was removed",
            dirs.snap_dir().display()
        ));
    }
    Ok(ExitCode::SUCCESS)
}

fn compact(args: PurgeArgs) -> anyhow::Result<ExitCode> {
    let scratch = args.compact.expect("either -n or --compact is required");
    let sources = ConfigSources {
        data_dir: args.data_dir.or(args.log_dir.clone()),
        ..args.properties.sources(args.config).0
    };
    let mut config = server_config::load(sources)?.config;
    config.data_log_dir = args.log_dir.unwrap_or(config.data_log_dir);
    let snapshot = zooid_ops::storage::compact::compact(&config, &scratch)?;
    let report = format!(
        "Compacted into {} ({} bytes). Start the server.\n",
        snapshot.path.display(),
        snapshot.len
    );
    Ok(printed(&report, ExitCode::SUCCESS))
}

/// Locks the directories so that no server starts during the purge. A running server needs none of the purged files.
fn claimed(dirs: &DataDirs) -> Result<Option<DirLocks>, StartError> {
    match claim::claim(dirs, &OsFileSystem, false) {
        Err(StartError::InUse(_) | StartError::Directories(StoreError::Locked { .. })) => Ok(None),
        claimed => claimed.map(Some),
    }
}
