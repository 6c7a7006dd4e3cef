//! `zooid undo`: reverts a transaction, or names the command that can.

use std::fmt::Write as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{anyhow, bail, ensure};
use clap::Args;
use serde_json::json;
use zooid_backup::PointInTime;
use zooid_client::Client;
use zooid_history::undo::{UndoError, UndoPlan, UndoResult};
use zooid_history::{ChangeKind, Query};
use zooid_model::id::HexId;
use zooid_tree::visit::is_below;

use super::location::LocationArgs;
use super::patch::{PatchFormatter, kind_name};
use super::source::HistorySource;
use super::undo_subtree::{self, SubtreeRequest};
use super::undo_target::UndoTarget;
use crate::terminal::causes::read_only_cause;
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::print_error;
use crate::terminal::text::shown;

/// The number of restore commands that a message lists.
const MAX_ADVISED_COMMANDS: usize = 10;

/// Revert a transaction, or bring back a deleted subtree.
///
/// Nodes that the transaction created are deleted, deleted nodes are created again, and data and ACLs are set back. The revert is
/// atomic: if a later transaction changed one of the nodes, nothing is written and the exit code is 1. The old values
/// come from the server's files or, without files, from a member over HTTP. The new transaction is an ordinary write,
/// which clients see. ACLs must allow it, unless you are an administrator, as with --config.
///
/// Given a path, it creates the persistent nodes again that were deleted together with that node, by one client or by a
/// script. This can take several transactions, and can be repeated.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid log /app -r -c zoo.cfg                           find the transaction
  zooid undo 0x100000005 --dry-run -c zoo.cfg            preview the revert
  zooid undo 0x100000005 -c zoo.cfg                      revert all of it
  zooid undo 0x100000005 --path /app/config -c zoo.cfg   revert a part of it
  zooid undo /app --dry-run -c zoo.cfg                   list the nodes of a deleted subtree
  zooid undo /app --since 1h -c zoo.cfg                  bring back all that was deleted there")]
pub(crate) struct UndoArgs {
    /// The transaction, as zooid log prints it, or the root of a subtree.
    #[arg(value_name = "ZXID|PATH", value_parser = subject)]
    subject: Subject,
    /// With a path: bring back all nodes of the subtree that were deleted after this point in time.
    #[arg(long, value_name = "MOMENT")]
    since: Option<PointInTime>,
    /// With a path: also set back the data and ACLs of the nodes that exist again.
    #[arg(long)]
    force: bool,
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
    format: OutputFormat,
    #[command(flatten)]
    pub(super) location: LocationArgs,
}

#[derive(Clone)]
enum Subject {
    Transaction(i64),
    Subtree(String),
}

fn subject(text: &str) -> Result<Subject, String> {
    match text.parse() {
        _ if text.starts_with('/') => Ok(Subject::Subtree(text.to_owned())),
        Ok(PointInTime::Zxid(zxid)) => Ok(Subject::Transaction(zxid)),
        _ => Err("it is not a zxid, such as 0x100000005, or a path".to_owned()),
    }
}

pub(super) fn run(args: &UndoArgs, source: &HistorySource) -> anyhow::Result<ExitCode> {
    let zxid = match &args.subject {
        Subject::Transaction(zxid) => *zxid,
        Subject::Subtree(path) => {
            ensure!(
                args.paths.is_empty(),
                "--path selects a part of a transaction: name the subtree alone"
            );
            let request = SubtreeRequest {
                root: source.path(path)?,
                since: args.since,
                overwrites: args.force,
                is_dry_run: args.dry_run,
                assumes_same: args.assume_same_ensemble,
                format: args.format,
            };
            return undo_subtree::run(&request, source, &args.location);
        }
    };
    ensure!(
        args.since.is_none() && !args.force,
        "--since and --force apply to a path, not to a transaction"
    );
    let paths = args.paths.iter().map(|path| source.path(path));
    let paths = paths.collect::<Result<_, _>>()?;
    let undo = UndoPlan::from_records(zxid, source.answer(&Query::Undo { zxid, paths })?.records)?;
    if undo.changes().len() == 0 {
        bail!(
            "transaction {zxid:#x} changed no such node: `zooid show {zxid:#x}` prints what it did"
        );
    }
    let target = UndoTarget::resolve(source, &args.location)?;
    if let Some(chroot) = &target.chroot
        && let Some(outside) = undo.changes().find(|it| !is_below(&it.path, chroot))
    {
        bail!(
            "cannot revert {zxid:#x}: {} is outside the chroot {chroot}. To revert only the part inside, add --path {chroot}",
            shown(&outside.path)
        );
    }
    let advice = restore_advice(&undo, source, &target);
    let failed = |error: UndoError| {
        let next = match error {
            UndoError::Client(error) => match read_only_cause(&error) {
                "" => return error.into(),
                cause => return anyhow!("{}{cause}", shown(&error.to_string())),
            },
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
    let work = async |client: &Client| match args.dry_run {
        true => undo.check(client).await.map(|()| None),
        false => undo.apply(client).await.map(Some),
    };
    let reverted = target
        .run((source, &undo), args.assume_same_ensemble, work)?
        .map_err(failed)?;
    let changes = undo
        .changes()
        .filter(|it| it.kind() != ChangeKind::Transient);
    let details = json!({
        "zxid": reverted.as_ref().and_then(|it| it.zxid).map(HexId),
        "changes": Vec::from_iter(changes.map(|it| json!({"path": it.path, "change": kind_name(it.kind())}))),
    });
    args.format.print(
        reverted.is_some(),
        details,
        &report(&undo, zxid, reverted.as_ref()),
    )?;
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

/// A suffix with the commands that bring the nodes back. It is empty if all were ephemeral.
fn restore_advice(undo: &UndoPlan, source: &HistorySource, target: &UndoTarget) -> String {
    let scope = undo.restore_scope();
    if scope.roots.is_empty() {
        return String::new();
    }
    let path = |flag: &str, path: &Option<std::path::PathBuf>| {
        let word = |path: &Path| format!(" {flag} {}", quoted(&path.to_string_lossy()));
        path.as_deref().map(word).unwrap_or_default()
    };
    let files = source.files().map(|files| &files.sources);
    let directories =
        files.map(|it| path("--data-dir", &it.data_dir) + &path("--log-dir", &it.log_dir));
    let backup = files.and_then(|it| {
        Some(format!(
            " --backup {}{}",
            quoted(it.backup.as_ref()?),
            path("--key-file", &it.key_file)
        ))
    });
    let (config, servers) = (
        target.config_file.as_deref().map(quoted),
        quoted(&target.connection.servers),
    );
    let only_deleted = undo.changes().all(|it| it.kind() == ChangeKind::Created);
    let mut place = "with the same connection options";
    let options = if only_deleted {
        let ensemble = match (config, directories) {
            (Some(file), _) => format!(" --config {file}"),
            (None, Some(directories)) => format!(" --server {servers}{directories}"),
            (None, None) => String::new(),
        };
        ensemble + &backup.unwrap_or_default()
    } else {
        let backup = backup.filter(|_| files.is_some_and(|it| !it.has_local_snapshot(scope.zxid)));
        let source = backup.or(directories).unwrap_or_else(|| {
            place = "with the same connection options, on a member's host or with a --backup";
            " --data-dir DATA_DIR".to_owned()
        });
        config.map_or(format!(" --into {servers}"), |file| {
            format!(" --config {file}")
        }) + &source
    };
    let mut advice = format!(". To restore the persistent nodes, run this {place}:");
    for root in scope.roots.iter().take(MAX_ADVISED_COMMANDS) {
        let (at, root) = (scope.zxid, quoted(root));
        let _ = match only_deleted {
            true => write!(advice, "\n  zooid undo {root} --since {at:#x}{options}"),
            false => write!(
                advice,
                "\n  zooid restore{options} --at {at:#x} --path {root} --keep-new"
            ),
        };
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
