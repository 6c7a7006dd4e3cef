//! `zooid diff`: compares a subtree at two points in time.

use std::io::Write as _;
use std::process::ExitCode;

use clap::Args;
use zooid_backup::PointInTime;
use zooid_history::{ChangeKind, Query, Record};
use zooid_subtree::display::json_line;

use super::json::ChangeJson;
use super::location::LocationArgs;
use super::patch::PatchFormatter;
use super::source::{HistorySource, warn_of_hidden_nodes};
use super::stdout;
use crate::terminal::text::shown;

/// Compare a subtree at two points in time.
///
/// Both states of the subtree are held in memory. Use zooid log to see the individual changes between them.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid diff --at yesterday /app                           since the start of yesterday
  zooid diff --at 14:00 --at 14:30 /app                    between two times
  zooid diff --at 0x100000005 --name-status                paths only: A added, M modified, D deleted")]
pub(crate) struct DiffArgs {
    /// The root of the subtree.
    #[arg(default_value = "/")]
    path: String,
    /// A point in time, such as 14:03, 2h or a zxid. The second one defaults to latest.
    #[arg(long, value_name = "MOMENT", required = true)]
    at: Vec<PointInTime>,
    /// Print a status letter and a path, without data.
    #[arg(long, conflicts_with = "json")]
    name_status: bool,
    /// Print one JSON object per node.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub(super) location: LocationArgs,
}

pub(super) fn run(args: &DiffArgs, source: &HistorySource) -> anyhow::Result<ExitCode> {
    let (first, second) = match args.at[..] {
        [first] => (first, PointInTime::Latest),
        [first, second] => (first, second),
        _ => anyhow::bail!(
            "--at was given {} times: give it once or twice",
            args.at.len()
        ),
    };
    let path = match &*args.path {
        "/" => source.root(),
        path => path,
    };
    let query = Query::Diff {
        path: source.path(path)?,
        from: first,
        to: second,
    };
    let (patch, mut out) = (PatchFormatter::new(), stdout());
    let summary = source.run(&query, !args.name_status, &mut |record| {
        let Record::Change(change) = record else {
            return Ok(());
        };
        if args.json {
            writeln!(out, "{}", json_line(&ChangeJson::from(&change)))?;
        } else if args.name_status {
            let letter = match change.kind() {
                ChangeKind::Created => 'A',
                ChangeKind::Deleted | ChangeKind::Transient => 'D',
                ChangeKind::Replaced | ChangeKind::Modified => 'M',
            };
            writeln!(out, "{letter}\t{}", shown(&change.path))?;
        } else {
            let mut text = String::new();
            patch.node(&mut text, &change, &first, &second);
            out.write_all(text.as_bytes())?;
        }
        Ok(())
    })?;
    out.flush()?;
    warn_of_hidden_nodes(&summary);
    Ok(ExitCode::SUCCESS)
}
