//! `zooid undo`: reverts a transaction, or names the restore that can.

use std::fmt::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::Args;
use tokio::time::{sleep, timeout};
use zooid_backup::PointInTime;
use zooid_client::{Client, Options};
use zooid_history::undo::{EnsembleMatch, UndoError, UndoPlan, UndoResult};
use zooid_history::{ChangeKind, Query};
use zooid_options::{Connection, SettingOrigin};
use zooid_tree::visit::is_below;

use super::location::LocationArgs;
use super::patch::{PatchFormatter, kind_name};
use super::source::{HistorySource, RemoteEnsemble, Wanted};
use crate::shared::target::{Reach, Target};
use crate::terminal::output::{print, print_error};
use crate::terminal::text::shown;

/// How long closing the session may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A member may list a new session later than the one that created it.
const SESSION_LOOKUPS: usize = 10;
const SESSION_LOOKUP_INTERVAL: Duration = Duration::from_millis(100);

/// The number of restore commands that a message lists.
const MAX_ADVISED_COMMANDS: usize = 10;

/// Revert a transaction with a new one.
///
/// Nodes that it created are deleted, deleted nodes are created again, and data and ACLs are set back. The revert is
/// atomic: if a later transaction changed one of the nodes, nothing is written and the exit code is 1. The old values
/// come from the server's files or, without files, from a member over HTTP. The new transaction is an ordinary write,
/// which clients see. ACLs must allow it, unless you are an administrator, as with --config.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid log /app -r -c zoo.cfg                           find the transaction
  zooid undo 0x100000005 --dry-run -c zoo.cfg            preview the revert
  zooid undo 0x100000005 -c zoo.cfg                      revert all of it
  zooid undo 0x100000005 --path /app/config -c zoo.cfg   revert a part of it")]
pub(crate) struct UndoArgs {
    /// The transaction, as zooid log prints it.
    #[arg(value_name = "ZXID")]
    transaction: PointInTime,
    /// Revert only this subtree. Can be repeated.
    #[arg(long = "path", value_name = "PATH")]
    paths: Vec<String>,
    /// Print the changes without making them.
    #[arg(long)]
    dry_run: bool,
    /// Continue if nothing is left to show that the history belongs to this ensemble. A mismatch is always an error.
    #[arg(long)]
    assume_same_ensemble: bool,
    #[command(flatten)]
    pub(super) location: LocationArgs,
}

pub(super) fn run(args: &UndoArgs, source: &HistorySource) -> anyhow::Result<ExitCode> {
    let PointInTime::Zxid(zxid) = args.transaction else {
        bail!("{} is not a zxid, such as 0x100000005", args.transaction);
    };
    let paths = args.paths.iter().map(|path| source.path(path));
    let paths = paths.collect::<Result<_, _>>()?;
    let mut records = Vec::new();
    source.run(&Query::Undo { zxid, paths }, Wanted::ALL, &mut |record| {
        records.push(record);
        Ok(())
    })?;
    let undo = UndoPlan::from_records(zxid, records)?;
    if undo.changes().len() == 0 {
        bail!(
            "transaction {zxid:#x} changed no such node: `zooid show {zxid:#x}` prints what it did"
        );
    }
    let config_file = source.files().and_then(|it| it.config_file.as_deref());
    let target = Target::of(config_file, None, &args.location.connection)?;
    let mut connection = target.resolve(Reach::LocalFirst)?;
    // The log is local, while the current context can be any ensemble.
    if source.files().is_some() && connection.servers_origin == SettingOrigin::Context {
        bail!(
            "the current context ({}) may not be the ensemble that wrote this log: name the ensemble with --context or --server",
            connection.servers
        );
    }
    if let Some(chroot) = connection.chroot() {
        let servers = connection.servers.trim_end_matches(chroot).to_owned();
        if source.files().is_some() {
            bail!(
                "the log has absolute paths, so the chroot {chroot} cannot apply: use --server {servers}/"
            );
        }
        if let Some(outside) = undo.changes().find(|it| !is_below(&it.path, chroot)) {
            bail!(
                "cannot revert {zxid:#x}: {} is outside the chroot {chroot}. To revert only the part inside, add --path {chroot}",
                shown(&outside.path)
            );
        }
        connection.servers = servers;
    }
    let ensemble = match target.selecting_file() {
        Some(file) => format!("--config {}", quoted(&file.to_string_lossy())),
        None => format!("--into {}", quoted(&connection.servers)),
    };
    let advice = restore_advice(&undo, source, &ensemble);
    let failed = |error: UndoError| {
        let next = match error {
            UndoError::Client(error) => return error.into(),
            UndoError::Membership => ": use `zooid cli reconfig`",
            UndoError::NoAuth(_) => ": authenticate with --auth SCHEME:ID",
            UndoError::Conflicts(_) => "",
            UndoError::NoParent(_) if undo.series().is_none() => "",
            UndoError::Ephemeral { .. } | UndoError::TooLarge(_) | UndoError::NoParent(_) => {
                &advice
            }
        };
        anyhow!(
            "cannot revert {zxid:#x}: {}{next}",
            shown(&error.to_string())
        )
    };
    undo.validate().map_err(failed)?;
    let reverted = crate::shared::executor::block_on(execute(&undo, source, &connection, args))??
        .map_err(failed)?;
    print(&report(&undo, zxid, reverted.as_ref()))?;
    if let Some(series) = undo.series() {
        print_error(&format!(
            "zooid: warning: {zxid:#x} is only one of {} transactions that deleted the {} nodes of {}{advice}",
            series.transactions,
            series.nodes,
            shown(&series.root),
        ));
    } else if let Some(bytes) = undo.excess_size().filter(|_| args.dry_run) {
        print_error(&format!(
            "zooid: warning: the request has {bytes} bytes, more than the default jute.maxbuffer allows{advice}"
        ));
    }
    let failures = match reverted.map(|reverted| reverted.counters) {
        None => Vec::new(),
        Some(Ok(failures)) => failures
            .iter()
            .map(|failure| shown(&failure.to_string()))
            .collect(),
        Some(Err(error)) => vec![format!(
            "the sequence counters were not restored: {error}{advice}"
        )],
    };
    failures
        .iter()
        .for_each(|failure| print_error(&format!("zooid: {failure}")));
    Ok(ExitCode::from(u8::from(!failures.is_empty())))
}

/// The outer error is a failure to connect, or the wrong ensemble. A dry run yields `None`.
async fn execute(
    undo: &UndoPlan,
    source: &HistorySource,
    connection: &Connection,
    args: &UndoArgs,
) -> anyhow::Result<Result<Option<UndoResult>, UndoError>> {
    let options = Options {
        patience: Duration::ZERO,
        ..Options::default()
    };
    let client = connection.connect(options).await?;
    let servers = &connection.servers;
    let identified = match source {
        HistorySource::Files(files) => undo.identify(&client, &files.sources).await,
        HistorySource::Ensemble(ensemble) => identify_remote(undo, &client, ensemble).await,
    };
    let result = match identified {
        Ok(EnsembleMatch::Different(path)) => Err(anyhow!(
            "the ensemble at {servers} did not write this history: its node {} differs from the logged one. Check --server and the history location",
            shown(&path)
        )),
        Ok(EnsembleMatch::Unknown) if !args.assume_same_ensemble => Err(anyhow!(
            "cannot verify that the ensemble at {servers} wrote this history, because they have no node in common. If it did, add --assume-same-ensemble"
        )),
        Err(error) => Err(error),
        Ok(_) if args.dry_run => Ok(undo.check(&client).await.map(|()| None)),
        Ok(_) => Ok(undo.apply(&client).await.map(Some)),
    };
    let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
    result
}

/// The HTTP ports and the client ports belong to one ensemble if they agree on a node, or on this client's session.
async fn identify_remote(
    undo: &UndoPlan,
    client: &Client,
    ensemble: &RemoteEnsemble,
) -> anyhow::Result<EnsembleMatch> {
    match undo.identify_by_nodes(client).await? {
        EnsembleMatch::Unknown => {}
        found => return Ok(found),
    }
    for _ in 0..SESSION_LOOKUPS {
        if ensemble.has_session(client.credentials().id).await? {
            return Ok(EnsembleMatch::Same);
        }
        sleep(SESSION_LOOKUP_INTERVAL).await;
    }
    Ok(EnsembleMatch::Unknown)
}

fn report(undo: &UndoPlan, zxid: i64, reverted: Option<&UndoResult>) -> String {
    let Some(reverted) = reverted else {
        let (mut out, patch) = (
            format!("Would revert {zxid:#x}:\n\n"),
            PatchFormatter::new(),
        );
        for change in undo.changes() {
            patch.node(
                &mut out,
                &change,
                &PointInTime::Latest,
                &PointInTime::Zxid(zxid - 1),
            );
        }
        return out;
    };
    let with = reverted
        .zxid
        .map_or(String::new(), |new| format!(" with {new:#x}"));
    let mut out = format!("Reverted {zxid:#x}{with}:\n");
    for change in undo
        .changes()
        .filter(|change| change.kind() != ChangeKind::Transient)
    {
        let _ = writeln!(
            out,
            "  {} {}",
            kind_name(change.kind()),
            shown(&change.path)
        );
    }
    out
}

/// A suffix with the `zooid restore` commands that bring the nodes back. It is empty if all were ephemeral.
fn restore_advice(undo: &UndoPlan, source: &HistorySource, ensemble: &str) -> String {
    let scope = undo.restore_scope();
    if scope.roots.is_empty() {
        return String::new();
    }
    let path = |flag: &str, path: &Option<std::path::PathBuf>| {
        let word = |path: &Path| format!(" {flag} {}", quoted(&path.to_string_lossy()));
        path.as_deref().map(word).unwrap_or_default()
    };
    let mut place = "with the same connection options";
    let source = match source.files().map(|files| &files.sources) {
        Some(sources) => match &sources.backup {
            Some(backup) if !sources.has_local_snapshot(scope.zxid) => {
                format!(
                    " --backup {}{}",
                    quoted(backup),
                    path("--key-file", &sources.key_file)
                )
            }
            _ => path("--data-dir", &sources.data_dir) + &path("--log-dir", &sources.log_dir),
        },
        None => {
            place = "with the same connection options, on a member's host or with a --backup";
            " --data-dir DATA_DIR".to_owned()
        }
    };
    let mut advice = format!(". To restore the persistent nodes, run this {place}:");
    for root in scope.roots.iter().take(MAX_ADVISED_COMMANDS) {
        let (at, root) = (scope.zxid, quoted(root));
        let _ = write!(
            advice,
            "\n  zooid restore {ensemble}{source} --at {at:#x} --path {root} --keep-new"
        );
    }
    if let Some(more @ 1..) = scope.roots.len().checked_sub(MAX_ADVISED_COMMANDS) {
        let _ = write!(
            advice,
            "\nRepeat it for the {more} other subtrees of the transaction."
        );
    }
    advice
}

/// Quotes a word for a POSIX shell, if it needs that.
fn quoted(word: &str) -> String {
    match word
        .chars()
        .all(|one| one.is_ascii_alphanumeric() || "/._-:,=@".contains(one))
    {
        true => word.to_owned(),
        false => format!("'{}'", shown(word).replace('\'', r"'\''")),
    }
}
