//! `zooid log`: lists the changes of a node, newest first.

use std::collections::VecDeque;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use jiff::Timestamp;
use zooid_backup::PointInTime;
use zooid_history::{AuditIndex, Query, Record};

use super::clients::ClientNames;
use super::format::{Entry, Format};
use super::location::LocationArgs;
use super::patch::PatchFormatter;
use super::source::{HistorySource, warn_of_hidden_nodes};
use super::stdout;
use crate::terminal::output::print_error;

/// The limit for buffered output. The log is read forwards, but printed newest first.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
/// What the heading of an entry counts as in that limit.
const HEADING_BYTES: usize = 40;
/// With `--reverse`, entries are printed in batches of this size. Each batch asks the members for its clients.
const STREAMED_BATCH_BYTES: usize = 16 << 20;
/// A member's transaction that is older than this is assumed to be committed.
const COMMIT_WINDOW_MS: i64 = 10_000;

/// List who changed a node and when, with the data before and after.
///
/// It reads a server's files, or asks a member of the selected context over HTTP. The newest change comes first. In
/// the files of an ensemble member, the last few changes may not be committed yet. An administrator, as with --config,
/// also sees the address and the users of each client. If the history does not cover the period of --since or --until, it
/// prints what there is, and exits with 1.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid log /app/config                         every change of a node
  zooid log /app -r --since 2h                  a subtree, in the last two hours
  zooid log /app --deleted --oneline            what was deleted below a node
  zooid log -n 20 --oneline                     the last 20 changes of any node
  zooid log /app -r --json | jq -r .session     one JSON object per line")]
pub(crate) struct LogArgs {
    /// The node [default: all nodes].
    path: Option<String>,
    /// Include its descendants.
    #[arg(short, long)]
    recursive: bool,
    /// List only the deletions of the node and its descendants.
    #[arg(long)]
    deleted: bool,
    /// List changes after this point in time: 14:03, "2026-12-24 14:03", 2h or a zxid.
    #[arg(long, value_name = "MOMENT")]
    since: Option<PointInTime>,
    /// List changes up to this point in time.
    #[arg(long, value_name = "MOMENT", default_value = "latest")]
    until: PointInTime,
    /// List only this many of the newest changes.
    #[arg(short = 'n', long, value_name = "CHANGES")]
    max_count: Option<usize>,
    /// List the oldest change first.
    #[arg(long)]
    reverse: bool,
    /// Print one line per change, without data.
    #[arg(long, conflicts_with = "json")]
    oneline: bool,
    /// Print one JSON object per transaction.
    #[arg(long)]
    json: bool,
    /// The audit log, for clients that the members do not remember [default: from the configuration].
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
    #[command(flatten)]
    pub(super) location: LocationArgs,
}

pub(super) fn run(args: &LogArgs, source: &HistorySource) -> anyhow::Result<ExitCode> {
    let query = Query::Log {
        path: source.path(args.path.as_deref().unwrap_or(source.root()))?,
        is_recursive: args.recursive || args.deleted || args.path.is_none(),
        since: args.since.unwrap_or(PointInTime::Zxid(0)),
        until: args.until,
        max_count: args.max_count,
        only_deletions: args.deleted,
    };
    let format = Format {
        patch: PatchFormatter::new(),
        oneline: args.oneline,
        json: args.json,
    };
    let audit = match &args.audit_log {
        Some(log) => AuditIndex::read(log)?,
        None => source.audit_index(),
    };
    let mut out = stdout();
    let mut names = ClientNames::new(audit, source, &args.location);
    let mut print = |mut entries: Vec<Entry>| {
        names.complete(&mut entries);
        if !args.reverse {
            entries.reverse();
        }
        for entry in entries {
            out.write_all(format.finish(entry, names.audit()).as_bytes())?;
        }
        out.flush()
    };
    let is_streamed = args.reverse && args.max_count.is_none();
    let mut newest = NewestEntries {
        max_count: args.max_count.unwrap_or(usize::MAX),
        ..NewestEntries::default()
    };
    let (mut newest_ms, mut total, mut since_gap) = (0, 0, None);
    let walked = source.run(&query, !args.oneline, &mut |record| {
        let entry = match record {
            Record::Transaction(transaction) => {
                newest_ms = transaction.time_ms;
                since_gap = since_gap.map(|count| count + 1);
                total += 1;
                format.transaction(transaction)
            }
            Record::Gap { after, upto } => {
                since_gap = Some(0);
                format.gap(after, upto)
            }
            _ => return Ok(()),
        };
        if is_streamed && newest.bytes + entry.body.len() > STREAMED_BATCH_BYTES {
            print(newest.take())?;
        }
        newest.push(entry);
        Ok(())
    });
    // The entries before an error are printed too, because they help to diagnose it.
    print(newest.take())?;
    let summary = walked?;
    let age_ms = Timestamp::now().as_millisecond().saturating_sub(newest_ms);
    if age_ms < COMMIT_WINDOW_MS && source.files().is_some_and(|it| it.sources.is_member()) {
        print_error(
            "zooid: this log belongs to an ensemble member: its most recent changes may not be committed yet",
        );
    }
    if let omitted @ 1.. = newest.omitted + summary.omitted {
        let advice = source.files().map_or("", |_| "--reverse, or ");
        print_error(&format!(
            "zooid: {omitted} older changes were omitted: use {advice}--since and --until"
        ));
    }
    warn_of_hidden_nodes(&summary);
    // What is missing before the newest changes does not matter if only those are wanted.
    let is_wanted = |later: usize| args.max_count.is_none_or(|count| later < count);
    let start = summary.history_start.filter(|_| is_wanted(total));
    if let Some(start) = start {
        print_error(&format!("zooid: {start}{}", source.backup_hint()));
    }
    let reaches_too_far = start.is_some_and(|start| match args.until {
        _ if args.since.is_some() => true,
        PointInTime::Zxid(zxid) => zxid <= start.zxid,
        PointInTime::Time(ms) => start.time_ms.is_some_and(|start| ms < start),
        PointInTime::Latest => false,
    });
    ensure!(
        !reaches_too_far,
        "the log is incomplete: the period begins before the available history"
    );
    let must_be_whole = args.since.is_some() || source.files().is_none();
    ensure!(
        !(must_be_whole && since_gap.is_some_and(is_wanted)),
        "the log is incomplete: the history has a gap{}",
        source.backup_hint()
    );
    Ok(ExitCode::SUCCESS)
}

/// Keeps the newest formatted entries, within a count and [`MAX_BUFFERED_BYTES`].
#[derive(Default)]
struct NewestEntries {
    entries: VecDeque<Entry>,
    bytes: usize,
    max_count: usize,
    /// The entries that were dropped for their size rather than by `max_count`.
    omitted: usize,
}

impl NewestEntries {
    fn push(&mut self, entry: Entry) {
        let size = |entry: &Entry| entry.body.len() + HEADING_BYTES;
        self.bytes += size(&entry);
        self.entries.push_back(entry);
        while self.entries.len() > self.max_count
            || self.bytes > MAX_BUFFERED_BYTES && self.entries.len() > 1
        {
            self.omitted += usize::from(self.entries.len() <= self.max_count);
            self.bytes -= self.entries.pop_front().as_ref().map_or(0, size);
        }
    }

    fn take(&mut self) -> Vec<Entry> {
        self.bytes = 0;
        std::mem::take(&mut self.entries).into()
    }
}
