//! `zooid log`: lists the changes of a node, newest first.

use std::collections::VecDeque;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use jiff::Timestamp;
use zooid_backup::PointInTime;
use zooid_history::internal::walk_selected;
use zooid_history::{AuditIndex, HistoryEvent};

use super::format::Format;
use super::location::{HistoryLocation, LocationArgs};
use super::patch::PatchFormatter;
use super::{PathFilter, stdout};
use crate::output::print_error;

/// The limit for buffered output. The log is read forwards, but printed newest first.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
/// A member's transaction that is older than this is assumed to be committed.
const COMMIT_WINDOW_MS: i64 = 10_000;

/// List who changed a node and when, with the data before and after.
///
/// It reads a server's files and needs no connection. The server can keep running. The newest change comes first. On
/// an ensemble member, the last few changes may not be committed yet.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid log /app/config                         every change of a node
  zooid log /app -r --since 2h                  a subtree, in the last two hours
  zooid log -n 20 --oneline                     the last 20 changes of any node
  zooid log /app -r --json | jq -r .session     one JSON object per line")]
pub(crate) struct LogArgs {
    /// The node [default: all nodes].
    path: Option<String>,
    /// Include its descendants.
    #[arg(short, long)]
    recursive: bool,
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
    /// The audit log that identifies the client of each session [default: from the configuration].
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
    #[command(flatten)]
    pub(super) location: LocationArgs,
}

pub(super) fn run(args: &LogArgs, location: &HistoryLocation) -> anyhow::Result<ExitCode> {
    let filter = match &args.path {
        Some(path) => PathFilter::new(path, args.recursive)?,
        None => PathFilter::new("/", true)?,
    };
    let format = Format {
        patch: PatchFormatter::new(),
        audit: match &args.audit_log {
            Some(log) => AuditIndex::read(log)?,
            None => location.audit_index(),
        },
        oneline: args.oneline,
        json: args.json,
    };
    let mut out = stdout();
    let is_streamed = args.reverse && args.max_count.is_none();
    let mut newest = NewestEntries {
        max_count: args.max_count.unwrap_or(usize::MAX),
        ..NewestEntries::default()
    };
    let mut newest_ms = 0;
    let since = args.since.unwrap_or(PointInTime::Zxid(0));
    let selection = filter.selection();
    args.location
        .require_memory(&location.sources, &selection, 1)?;
    let walked = walk_selected(
        &location.sources,
        (&since, &args.until),
        &selection,
        &|path| filter.matches(path),
        &mut |event| {
            let text = match event {
                HistoryEvent::Transaction(transaction) if transaction.nodes.is_empty() => {
                    return Ok(());
                }
                HistoryEvent::Transaction(transaction) => {
                    newest_ms = transaction.header.time_ms;
                    format.transaction(transaction)
                }
                HistoryEvent::Gap { after, upto } => format.gap(after, upto),
            };
            match is_streamed {
                true => out.write_all(text.as_bytes())?,
                false => newest.push(text),
            }
            Ok(())
        },
    );
    // The entries before an error are printed too, because they help to diagnose it.
    if !args.reverse {
        newest.texts.make_contiguous().reverse();
    }
    newest
        .texts
        .iter()
        .try_for_each(|text| out.write_all(text.as_bytes()))?;
    out.flush()?;
    let history_start = walked?;
    let age_ms = Timestamp::now().as_millisecond().saturating_sub(newest_ms);
    if age_ms < COMMIT_WINDOW_MS && location.sources.is_member() {
        print_error(
            "zooid: this log belongs to an ensemble member: its most recent changes may not be committed yet",
        );
    }
    if newest.omitted > 0 {
        let omitted = newest.omitted;
        print_error(&format!(
            "zooid: {omitted} older changes were omitted: use --reverse, or --since and --until"
        ));
    }
    if let Some(start) = history_start {
        print_error(&format!(
            "zooid: the available history starts at {start:#x}{}",
            location.backup_hint()
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Keeps the newest formatted entries, within a count and [`MAX_BUFFERED_BYTES`].
#[derive(Default)]
struct NewestEntries {
    texts: VecDeque<String>,
    bytes: usize,
    max_count: usize,
    /// The entries that were dropped for their size rather than by `max_count`.
    omitted: usize,
}

impl NewestEntries {
    fn push(&mut self, text: String) {
        self.bytes += text.len();
        self.texts.push_back(text);
        while self.texts.len() > self.max_count
            || self.bytes > MAX_BUFFERED_BYTES && self.texts.len() > 1
        {
            self.omitted += usize::from(self.texts.len() <= self.max_count);
            self.bytes -= self.texts.pop_front().map_or(0, |oldest| oldest.len());
        }
    }
}
