//! `cp`, `mv` and `import`.

use std::io::Write as _;

use zooid_client::Stat;
use zooid_proto::path::name;
use zooid_subtree::copy::{
    CopyOptions, CopyPlan, CopyReport, Ephemerals, MovePhase, PlannedChange, move_subtree,
};
use zooid_subtree::path::is_within;
use zooid_subtree::{ProgressTracker, Source, Walker};

use super::{argument_count_error, check_problems, exactly, open_export};
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellResult, fail};
use crate::client::shell::output::{self, print_notice};
use crate::client::shell::render::nodes;
use crate::client::shell::reply::Reply;
use crate::client::shell::state::Shell;
use crate::terminal::progress::ProgressBar;
use crate::terminal::text::shown;

pub(super) async fn cp(shell: &mut Shell, args: Args) -> ShellResult {
    let (from, to, stat) = endpoints(shell, &args).await?;
    let mut walker = Walker::new(&shell.client, from);
    if !args.has("r") {
        walker = walker.max_depth(0);
    } else if is_within(&to, from) {
        return fail(format!("cannot copy {from} into itself ({to})"));
    }
    let mut tracker = shell.tracker(from).await;
    let source = Source::live(walker, from);
    let mut plan = CopyPlan::new(&shell.client, source, &to, options(&args)?, &mut tracker).await?;
    plan.apply(&shell.client, None, &mut tracker).await?;
    if !args.has("r") && stat.num_children > 0 {
        let from = shown(from);
        print_notice(&format!(
            "the children of {from} were not copied: use cp -r"
        ));
    }
    report_skipped(plan.report);
    let summary = tracker.summary();
    let (copied, transactions) = (summary.written, summary.transactions);
    print_summary(
        shell,
        &Reply::Copied {
            copied,
            transactions,
        },
        "copied",
        &tracker,
    )?;
    check_problems(&tracker, "not copied")
}

pub(super) async fn import(shell: &mut Shell, args: Args) -> ShellResult {
    let (name, to) = match &args.plain[..] {
        [name] => (name, None),
        [name, to] => (name, Some(to.as_str())),
        _ => return Err(argument_count_error()),
    };
    let (options, file) = (options(&args)?, open_export(shell, name)?);
    let deletes = options.deletes;
    let is_stream =
        name == "-" || std::fs::metadata(name).is_ok_and(|it| !it.is_file() && !it.is_dir());
    match file.is_complete() {
        None if deletes && is_stream => {
            return fail(
                "--delete needs a regular file, or an export with a closing line: a pipe that ends early would delete the remaining nodes",
            );
        }
        Some(false) if !deletes => {
            print_notice("the export is incomplete: it does not have its closing marker")
        }
        _ => {}
    }
    let Some(to) = to.or(file.root()).map(str::to_owned) else {
        return fail(format!(
            "an archive or a directory does not record its path: use import {name} /path"
        ));
    };
    let mut tracker = output::tracker(ProgressBar::start());
    let mut plan = CopyPlan::new(
        &shell.client,
        Source::file(file),
        &to,
        options,
        &mut tracker,
    )
    .await?;
    if options.is_dry_run {
        report_skipped(plan.report);
        return print_plan(shell, &plan, deletes);
    }
    plan.apply(&shell.client, Some(&shell.installer), &mut tracker)
        .await?;
    for rule in &plan.installation.changes {
        print_notice(&format!(
            "installed the subtree ACL for {}",
            shown(&rule.path)
        ));
    }
    report_skipped(plan.report);
    if let Some(first) = plan.extra.roots.first().filter(|_| !deletes) {
        let (count, first) = (nodes(plan.extra.count), shown(first));
        print_notice(&format!(
            "kept {count} not in the file, such as {first}: import --delete removes such nodes"
        ));
    }
    let summary = tracker.summary();
    let reply = Reply::Imported {
        deleted: deletes.then_some(summary.deleted),
        imported: summary.written,
        transactions: summary.transactions,
    };
    let verb = match deletes {
        true => format!("imported and {} deleted", summary.deleted),
        false => "imported".to_owned(),
    };
    print_summary(shell, &reply, &verb, &tracker)?;
    let what = if deletes {
        "not imported or not deleted"
    } else {
        "not imported"
    };
    check_problems(&tracker, what)
}

fn print_plan(shell: &mut Shell, plan: &CopyPlan, deletes: bool) -> ShellResult {
    for (change, path) in &plan.changes {
        let change = match change {
            PlannedChange::Protect => "protect",
            PlannedChange::Create => "create",
            PlannedChange::Update => "update",
            PlannedChange::Delete => "delete",
        };
        let line = format!("{change} {}\n", shell.out.escape(path));
        shell.out.reply(&Reply::Planned { change, path }, &line)?;
    }
    shell.out.flush()?;
    let count = plan.extra.count;
    let deleted = match (deletes, plan.needs_consent()) {
        (false, _) => String::new(),
        (true, false) => format!(" and {count} deleted"),
        (true, true) => format!(" and {count} deleted, which needs --allow-deletes {count}"),
    };
    print_notice(&format!(
        "dry run: {} would be imported{deleted}",
        nodes(plan.writes)
    ));
    Ok(())
}

pub(super) async fn mv(shell: &mut Shell, args: Args) -> ShellResult {
    let (from, to, stat) = endpoints(shell, &args).await?;
    if stat.num_children > 0 && !args.has("r") {
        return fail(format!("Node not empty: {from} (mv -r moves a subtree)"));
    }
    let mut guard = MoveGuard {
        from: shown(from),
        to: shown(&to),
        phase: MovePhase::Done,
    };
    if !is_within(&to, from) && shell.client.exists(&to).await?.is_some() {
        return fail(match stat.num_children {
            0 => format!("Node already exists: {to}"),
            _ => format!(
                "Node already exists: {to} (to finish an interrupted move, {})",
                guard.advice()
            ),
        });
    }
    let mut tracker = output::tracker(ProgressBar::start());
    let (paths, accepts) = ((from, &*to), args.has("accept-target-access"));
    report_skipped(
        move_subtree(&shell.client, paths, accepts, &mut tracker, |phase| {
            guard.phase = phase
        })
        .await?,
    );
    let summary = tracker.summary();
    if guard.phase == MovePhase::Done {
        let (moved, transactions) = (summary.written, summary.transactions);
        print_summary(
            shell,
            &Reply::Moved {
                moved,
                transactions,
            },
            "moved",
            &tracker,
        )?;
    }
    match guard.phase {
        MovePhase::Copying => check_problems(&tracker, "not copied, so nothing was deleted"),
        _ => check_problems(&tracker, "not deleted"),
    }
}

/// Explains how to recover when an error or Ctrl-C ends a move between its transactions.
struct MoveGuard {
    from: String,
    to: String,
    phase: MovePhase,
}

impl MoveGuard {
    fn advice(&self) -> String {
        let (from, to) = (&self.from, &self.to);
        // In the delete phase, a node that changed after it was copied is newer in the source.
        let force = match self.phase {
            MovePhase::Deleting => " -f",
            _ => "",
        };
        format!("run `cp -r{force} {from} {to}` and, only if that succeeds, `rm -r {from}`")
    }
}

impl Drop for MoveGuard {
    fn drop(&mut self) {
        let (from, to) = (&self.from, &self.to);
        let state = match self.phase {
            MovePhase::Copying => format!("{from} is complete"),
            MovePhase::Deleting => {
                format!("The copy in {to} is finished, but {from} may have newer changes")
            }
            MovePhase::Done => return,
        };
        let advice = self.advice();
        print_notice(&format!(
            "The move was interrupted. {state}. To finish, {advice}"
        ));
    }
}

/// Returns the source, the destination and the source's `Stat`. A destination with a trailing slash
/// is the parent of the copy.
async fn endpoints<'a>(shell: &Shell, args: &'a Args) -> ShellResult<(&'a str, String, Stat)> {
    let [from, to] = exactly(args)?;
    let to = match to.ends_with('/') {
        true => format!("{to}{}", name(from)),
        false => to.to_owned(),
    };
    match shell.client.exists(from).await? {
        Some(stat) => Ok((from, to, stat)),
        None => fail(format!("Node does not exist: {from}")),
    }
}

fn options(args: &Args) -> ShellResult<CopyOptions> {
    Ok(CopyOptions {
        overwrite: args.has("f"),
        ephemerals: if args.has("e") {
            Ephemerals::Create
        } else {
            Ephemerals::Skip
        },
        accepts_target_access: args.has("accept-target-access"),
        deletes: args.has("delete"),
        allowed_deletes: args.number("allow-deletes")?.unwrap_or(0),
        is_dry_run: args.has("dry-run"),
        keeps_existing: false,
    })
}

fn report_skipped(report: CopyReport) {
    for (count, what) in [
        (
            report.ephemerals_skipped,
            "skipped: -e creates ephemeral nodes in this session",
        ),
        (
            report.system_nodes_skipped,
            "skipped: /zooid and /zookeeper belong to the exported ensemble",
        ),
        (
            report.partially_specified,
            "kept data or an ACL that the file does not specify",
        ),
        (
            report.types_kept,
            "kept a type that differs from the original's",
        ),
    ] {
        if count > 0 {
            print_notice(&format!("{} {what}", nodes(count)));
        }
    }
    if report.untyped > 0 {
        print_notice("the source does not reveal node types, so the new nodes are persistent");
    }
}

/// The text goes to standard error, because it is not data for a script.
fn print_summary(
    shell: &mut Shell,
    reply: &Reply<'_>,
    verb: &str,
    tracker: &ProgressTracker,
) -> ShellResult {
    let summary = tracker.summary();
    if shell.out.is_json {
        return Ok(shell.out.json(reply)?);
    }
    let detail = match summary.transactions {
        0 if tracker.counters_raised > 0 => "but sequence counters were raised".to_owned(),
        0 if summary.failed > 0 => "nothing was written".to_owned(),
        0 => "nothing to change".to_owned(),
        1 => "in one transaction".to_owned(),
        count => format!("in {count} transactions: other clients may have seen a partial result"),
    };
    print_notice(&format!("{} {verb}, {detail}", nodes(summary.written)));
    Ok(())
}
