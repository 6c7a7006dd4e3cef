//! `zooid undo PATH`: brings back a deleted subtree.

use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::Context as _;
use serde_json::json;
use zooid_backup::PointInTime;
use zooid_client::Client;
use zooid_history::Record;
use zooid_history::undo::{DeletedSubtree, UndoPlan};
use zooid_model::id::HexId;
use zooid_proto::path::parent;
use zooid_subtree::copy::PlannedChange;
use zooid_subtree::{Problem, ProgressListener, ProgressTracker};

use super::location::LocationArgs;
use super::source::HistorySource;
use super::undo_target::UndoTarget;
use crate::terminal::causes::read_only_cause;
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::print_error;
use crate::terminal::text::{counted, shown};

pub(super) struct SubtreeRequest {
    pub(super) root: String,
    pub(super) since: Option<PointInTime>,
    pub(super) overwrites: bool,
    pub(super) is_dry_run: bool,
    pub(super) assumes_same: bool,
    pub(super) format: OutputFormat,
}

struct ProblemPrinter;

impl ProgressListener for ProblemPrinter {
    fn problem(&mut self, problem: &Problem) {
        let cause = match problem {
            Problem::CreateRejected(error) | Problem::Rejected(error) => read_only_cause(error),
            _ => "",
        };
        print_error(&format!("zooid: {}{cause}", shown(&problem.to_string())));
    }
}

pub(super) fn run(
    request: &SubtreeRequest,
    source: &HistorySource,
    location: &LocationArgs,
) -> anyhow::Result<ExitCode> {
    let root = shown(&request.root);
    let failed = || format!("cannot bring back {root}");
    let deleted = DeletedSubtree::read(&request.root, request.since, &mut |query| {
        source.answer(query)
    });
    let deleted = deleted
        .map_err(|error| source.explain(error))
        .with_context(failed)?;
    let (first, last) = (deleted.series.first_zxid, deleted.last_zxid);
    let ((zxid, change), earlier) = (deleted.evidence(), deleted.earlier);
    let evidence = UndoPlan::from_records(zxid, vec![Record::Change(change)])?;
    let mut tracker = ProgressTracker::new(ProblemPrinter);
    let work = async |client: &Client| {
        if let Some(parent) = parent(&request.root) {
            anyhow::ensure!(
                client.exists(parent).await?.is_some(),
                "its parent does not exist: first run `zooid undo {}`",
                shown(parent)
            );
        }
        let mut plan = deleted
            .plan(
                client,
                (request.overwrites, request.is_dry_run),
                &mut tracker,
            )
            .await?;
        if !request.is_dry_run {
            plan.apply(client, None, &mut tracker).await?;
        }
        Ok(plan)
    };
    let target = UndoTarget::resolve(source, location)?;
    let plan = target
        .run((source, &evidence), request.assumes_same, work)?
        .with_context(failed)?;
    let summary = tracker.summary();
    let count = if request.is_dry_run {
        plan.writes
    } else {
        summary.written
    };
    let verb = if request.is_dry_run {
        "Would bring back"
    } else {
        "Brought back"
    };
    let by = if first == last {
        format!("{last:#x}")
    } else {
        format!("{first:#x} to {last:#x}")
    };
    let mut text = match count {
        0 if summary.failed == 0 => {
            format!("Nothing to do: the nodes of {root} that {by} deleted exist.\n")
        }
        _ => format!(
            "{verb} {} of {root}, deleted by {by}.\n",
            counted(count as usize, "node")
        ),
    };
    let name = |change| {
        if change == PlannedChange::Create {
            "created"
        } else {
            "modified"
        }
    };
    for (change, path) in &plan.changes {
        let _ = writeln!(text, "  {} {}", name(*change), shown(path));
    }
    let changes = Vec::from_iter(
        plan.changes
            .iter()
            .map(|(change, path)| json!({"path": path, "change": name(*change)})),
    );
    let kept = plan.report.differing_kept;
    let details = json!({"nodes": count, "kept": kept, "earlier_nodes": earlier.map_or(0, |it| it.nodes), "first_zxid": HexId(first), "last_zxid": HexId(last), "changes": changes});
    request.format.print(summary.written > 0, details, &text)?;
    if let Some(earlier) = earlier {
        let (nodes, since) = (
            counted(earlier.nodes as usize, "more node"),
            earlier.first_zxid - 1,
        );
        print_error(&format!(
            "zooid: warning: other clients deleted {nodes} there shortly before: to include those, add --since {since:#x}"
        ));
    }
    if kept > 0 && !request.overwrites {
        let nodes = counted(kept as usize, "node");
        print_error(&format!(
            "zooid: warning: kept the present data and ACL of {nodes} that clients created again: --force sets back the old values"
        ));
    }
    Ok(ExitCode::from(u8::from(
        summary.failed + summary.counters_failed > 0,
    )))
}
