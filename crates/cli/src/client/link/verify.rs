//! `zooid link verify`: compares the subtrees of a link on both sides.

use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use zooid_link::LaggingSequenceCounter;
use zooid_link::verify::{Report, verify_with_counters};
use zooid_options::SourceArgs;

use super::print::{MAX_LISTED, ProgressPrinter, report};
use super::{TargetArgs, exit_code, rules, with_session};
use crate::shared::executor;
use crate::terminal::output::{print, print_error, print_json};
use crate::terminal::text::shown;

/// The number of bytes of a digest that are printed.
const DIGEST_BYTES: usize = 16;

/// Compare the source and the target of a link, and list the differences.
///
/// Nothing is written, and clients can keep writing. A node is reported as missing or extra in the target, as differing in data
/// or acl, or as unreadable in the source. A subtree that does not exist in the source is reported as absent. A subtree
/// ACL that the target lacks gets a warning.
///
/// Exit codes: 0, both sides are equal; 1, they differ, could not be compared in full, or anyone can read the copy of a
/// protected subtree although the link does not have --accept-target-access.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid link verify --name standby --from a1:8080 --to b1:2181")]
pub(super) struct VerifyArgs {
    /// Name of the link.
    #[arg(long, value_name = "NAME")]
    name: String,
    /// List all differences instead of the first 50.
    #[arg(long)]
    all: bool,
    /// Print one JSON object, with all differences, instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    target: TargetArgs,
}

pub(super) fn run(args: &VerifyArgs) -> anyhow::Result<ExitCode> {
    let (members, connection) = (args.source.resolve()?.into(), args.target.resolve()?);
    let limit = if args.all { usize::MAX } else { MAX_LISTED };
    let ((result, counters), warnings) =
        executor::block_on(with_session("target", &connection, async |target| {
            let printer = ProgressPrinter::new();
            let result =
                verify_with_counters(&members, target, &args.name, &|step| printer.print(step))
                    .await?;
            drop(printer);
            Ok((
                result,
                rules::warn(&members, (target, &args.target), &args.name, limit).await,
            ))
        }))??;
    warn_about_counters(&counters, limit);
    let is_exposed = warnings.iter().any(|it| it.is_exposure);
    let differences = result
        .differences
        .iter()
        .map(|it| json!({"path": it.path, "kind": it.what.word()}));
    match args.json {
        true => print_json(&json!({
            "equal": result.is_equal(),
            "exposed": is_exposed,
            "nodes": result.nodes,
            "differences": Vec::from_iter(differences),
            "unreadable": result.unreadable,
            "absent": result.missing_subtrees,
            "unsettled": result.unsettled,
        }))?,
        false => print(&(digests(&result) + &report(&result, limit)))?,
    }
    if is_exposed {
        print_error(
            "zooid: anyone can read nodes in the target that a subtree ACL protects in the source",
        );
    }
    Ok(exit_code(result.is_equal() && !is_exposed))
}

fn warn_about_counters(counters: &[LaggingSequenceCounter], limit: usize) {
    for counter in counters.iter().take(limit) {
        print_error(&format!(
            "zooid: warning: the sequence counter of {} is {} in the target and {} in the source",
            shown(&counter.path),
            counter.current,
            counter.required
        ));
    }
    if !counters.is_empty() {
        print_error(
            "zooid: warning: a promotion could repeat sequence numbers. Remove the cause that the link has logged, \
             restart the link, and create a child of each such node in the source",
        );
    }
}

fn digests(report: &Report) -> String {
    let mut text = String::new();
    for subtree in &report.digests {
        for (side, digest) in [("source", subtree.source), ("target", subtree.target)] {
            let hex: String = match digest {
                Some(digest) => hex::encode(&digest[..DIGEST_BYTES]),
                None => "none".to_owned(),
            };
            text += &format!(
                "{side:8} {hex:0$} {1}\n",
                2 * DIGEST_BYTES,
                shown(&subtree.root)
            );
        }
    }
    if report.is_equal() && report.digests.iter().any(|it| it.source != it.target) {
        text += "the digests differ because nodes changed in the source during the comparison\n";
    }
    text
}
