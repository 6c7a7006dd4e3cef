//! `zooid restore`: restores a backup into a data directory or a running ensemble.

mod print;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use zooid_backup::{PointInTime, Timeline};
use zooid_client::Options;
use zooid_ops::restore::{
    self, BackupSource, DirectoryOptions, LiveOptions, RestoreWarning, Scope, Source,
};
use zooid_ops::{RestoreChoices, RestoredDirectory};
use zooid_options::SessionArgs;
use zooid_store::DataDirs;

use crate::shared::executor::block_on;
use crate::shared::memory_args::MemoryArgs;
use crate::shared::repair_output::{self, AboveZxidArg};
use crate::shared::target::{Reach, Target, report_unselected};
use crate::terminal::advice;
use crate::terminal::outcome::with_changed;
use crate::terminal::output::{self, print_error};
use crate::terminal::progress::{self, during};
use crate::terminal::text::shown;
use print::Printer;

/// How long to look for a server, at the start and after a lost connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// Restore a backup into an empty data directory, or into a running ensemble.
///
/// For a whole ensemble, run it on one member and start the others empty. This keeps the membership, and expires all
/// client sessions. Never start restored data alongside members that kept theirs: the ensemble could roll back and
/// lose the later writes.
///
/// With --path or --into, it writes the differences to a running ensemble as ordinary transactions; see --dry-run.
///
/// Exit codes: 0, done; 1, failed, or some nodes were not restored; 2, invalid arguments.
#[derive(Args)]
#[command(group = clap::ArgGroup::new("live").args(["into", "path"]).multiple(true))]
#[command(mut_arg("above_zxid", |arg| arg.conflicts_with_all(["live", "exact"])))]
#[command(after_help = "Examples:
  zooid restore --backup s3://zk/prod --data-dir /var/lib/zookeeper              a standalone server lost its disk
  zooid restore --backup s3://zk/prod --at 0x1200000034 -c zoo.cfg               one member of an ensemble
  zooid restore --backup s3://zk/prod --context prod --path /app --at 14:03 --dry-run
  zooid restore --data-dir /copy/of/zk2 --into zk1:2181 --path /app              from a server's data directory")]
pub(crate) struct RestoreArgs {
    /// The backup: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    #[arg(long, value_name = "LOCATION", required_unless_present = "live")]
    backup: Option<String>,
    /// The timeline to restore from, as listed by `zooid backup list`.
    #[arg(long, value_name = "NAME", requires = "backup")]
    timeline: Option<Timeline>,
    /// The age key file that decrypts the backup.
    #[arg(long, value_name = "FILE", requires = "backup")]
    key_file: Option<PathBuf>,
    /// The point in time: latest, a zxid (0x1a), a time (14:03, "2026-12-24 14:03") or an age (2h).
    #[arg(
        long,
        value_name = "POINT",
        default_value = "latest",
        allow_hyphen_values = true
    )]
    at: PointInTime,
    /// Take the users, settings, administrators and limit rules from this point in time [default: latest].
    #[arg(long, value_name = "POINT", allow_hyphen_values = true, conflicts_with_all = ["live", "exact"])]
    policy_at: Option<PointInTime>,
    /// The data directory (dataDir) to fill. With --path or --into, the one to read; its server may be running.
    #[arg(long, value_name = "DIR", required_unless_present_any = ["live", "config"])]
    data_dir: Option<PathBuf>,
    /// zoo.cfg of the new server, for its directories and the membership. With --path, that of a running member, whose
    /// files are the default source.
    #[arg(short, long, value_name = "FILE", conflicts_with = "into")]
    config: Option<PathBuf>,
    /// The transaction log directory (dataLogDir), if it is separate.
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    log_dir: Option<PathBuf>,
    /// The server ID to write to the file myid.
    #[arg(long, value_name = "ID", conflicts_with = "live", value_parser = clap::value_parser!(i64).range(0..))]
    myid: Option<i64>,
    /// Keep the last zxid, the epochs and the sessions, for a copy to inspect. A server on that copy rejects clients that
    /// have seen a later zxid.
    #[arg(long, conflicts_with = "live")]
    exact: bool,
    #[command(flatten)]
    minimum: AboveZxidArg,
    /// Print JSON: one object, or for a running ensemble one line per change and one for the totals.
    #[arg(long)]
    json: bool,
    /// Restore into the running ensemble with these client addresses.
    #[arg(long, visible_alias = "server", value_name = "HOST:PORT,...")]
    into: Option<String>,
    /// Restore this node and its descendants into the running ensemble [default with --into: /].
    #[arg(long, value_name = "PATH")]
    path: Option<String>,
    /// List what would be created, changed and removed, and change nothing.
    #[arg(long, requires = "live")]
    dry_run: bool,
    /// Keep nodes that are not in the backup.
    #[arg(long, requires = "live")]
    keep_new: bool,
    /// Delete up to N nodes even if that is more than half of those below --path.
    #[arg(long, value_name = "N", requires = "live", conflicts_with = "keep_new")]
    allow_deletes: Option<u64>,
    /// Do not install the subtree ACLs of the restored nodes, even if anyone can then read them.
    #[arg(long, requires = "live")]
    accept_target_access: bool,
    #[command(flatten)]
    memory: MemoryArgs,
    #[command(flatten)]
    session: SessionArgs,
}

pub(crate) fn run(args: &RestoreArgs) -> anyhow::Result<ExitCode> {
    let backup = args.backup.clone().map(|location| BackupSource {
        location,
        key_file: args.key_file.clone(),
        timeline: args.timeline.clone(),
    });
    match args.into.is_some() || args.path.is_some() {
        true => into_ensemble(args, backup),
        false if args.config.is_some() && args.data_dir.is_some() => {
            print_error(
                "zooid: --config cannot be used with --data-dir, because both name the directory to fill",
            );
            Ok(ExitCode::from(2))
        }
        false => to_directory(args, &backup.context("--backup is required")?),
    }
}

fn warn(notice: RestoreWarning) {
    progress::clear();
    print_error(&format!("! {}", shown(&notice.to_string())));
}

fn into_ensemble(args: &RestoreArgs, backup: Option<BackupSource>) -> anyhow::Result<ExitCode> {
    let ensemble = Target {
        config: args.config.as_deref(),
        servers: args.into.as_deref(),
        session: &args.session,
    };
    if !ensemble.is_selected() {
        return Ok(report_unselected());
    }
    let source = match (backup, args.data_dir.clone(), ensemble.config) {
        (None, None, Some(file)) => {
            let dirs = zooid_ops::storage::data_dir::from_config_file(file)?;
            Source::DataDir {
                data_dir: dirs.data_dir().to_owned(),
                log_dir: Some(dirs.data_log_dir().to_owned()),
            }
        }
        (Some(backup), None, _) => Source::Backup(backup),
        (None, Some(data_dir), _) => Source::DataDir {
            data_dir,
            log_dir: args.log_dir.clone(),
        },
        _ => bail!(
            "a restore into a running ensemble needs exactly one source: --backup or --data-dir"
        ),
    };
    let (connection, installer) = ensemble.resolve_with_installer(Reach::LocalFirst)?;
    let path = args.path.as_deref().unwrap_or("/");
    let scope = Scope::new(path)?;
    if let (Source::DataDir { data_dir, .. }, "/") = (&source, path) {
        args.memory
            .require_tree(&DataDirs::new(data_dir, None), 1)?;
    }
    let _watchdog = args.memory.watch(1);
    let target = during("reading", || source.load(&args.at, scope, &mut warn))?;
    if !args.json {
        print_error(&format!("restore point: {}", target.point));
    }
    let options = LiveOptions {
        dry_run: args.dry_run,
        keep_new: args.keep_new,
        allow_deletes: args.allow_deletes.unwrap_or(0),
        accepts_target_access: args.accept_target_access,
    };
    let attempt = |patience| {
        connection.connect(Options {
            patience,
            ..Options::default()
        })
    };
    let connect = async || match attempt(Duration::ZERO).await {
        Err(error) if advice::may_pass(&error) => {
            progress::clear();
            print_error(&format!(
                "zooid: {error:#}; retrying for {} s",
                CONNECT_TIMEOUT.as_secs()
            ));
            attempt(CONNECT_TIMEOUT).await
        }
        result => result,
    };
    let mut printer = Printer::new(args.json, options);
    let summary = block_on(restore::into_ensemble(
        &target,
        options,
        &installer,
        connect,
        &mut |event| printer.event(event),
    ))?;
    printer.finish(summary.as_ref().ok(), &target.point)?;
    Ok(ExitCode::from(u8::from(summary?.failed > 0)))
}

fn to_directory(args: &RestoreArgs, backup: &BackupSource) -> anyhow::Result<ExitCode> {
    let dirs = match (&args.config, &args.data_dir) {
        (Some(file), _) => zooid_ops::storage::data_dir::from_config_file(file)?,
        (None, Some(dir)) => DataDirs::new(dir, args.log_dir.clone()),
        (None, None) => bail!("--data-dir or --config is required"),
    };
    let options = DirectoryOptions {
        dirs,
        config: args.config.clone(),
        server_id: args.myid,
        exact: args.exact,
    };
    let choices = RestoreChoices {
        above_zxid: args.minimum.above_zxid,
        policy_at: args.policy_at,
    };
    let _watchdog = args.memory.watch(1);
    let run = || {
        block_on(zooid_ops::restore::to_directory(
            backup, &args.at, &options, choices, &mut warn,
        ))
    };
    let RestoredDirectory {
        result: restored,
        unused_membership,
    } = during("restoring", run)??;
    if let Some(membership) = unused_membership {
        print_error(&repair_output::unused_members(&membership));
    }
    let mut text = print::restored(&restored, &options);
    if let Some(Ok(config)) = args.config.as_deref().map(zooid_probe::hosts::from_file) {
        text += &repair_output::members(&config.membership);
    }
    if !args.exact {
        text += &(repair_output::first_zxid(restored.epoch) + "\n");
    }
    output::print(&match args.json {
        true => {
            serde_json::to_string_pretty(&with_changed(serde_json::json!(restored), !args.dry_run))?
                + "\n"
        }
        false => text,
    })?;
    Ok(ExitCode::SUCCESS)
}
