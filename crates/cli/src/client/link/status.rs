//! `zooid link status`: shows the links that write to an ensemble, and its write fences.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use zooid_link::status::{self, LinkCondition, LinkStatus, WriteFence};
use zooid_model::id::HexId;
use zooid_model::link::Problems;
use zooid_ops::addresses::locate::has_alarm;
use zooid_subtree::display::json_line;

use super::print::timestamp;
use super::{TargetArgs, exit_code, with_session};
use crate::shared::executor;
use crate::terminal::output::{print, print_error};
use crate::terminal::text::{ColumnAlignment, shown, table};

/// Show the state, lag and conflicts of the links to a target.
///
/// It also lists the ensemble's write fences. To see those that a switchover has set, pass the source to --to.
///
/// Exit codes: 0, every link that is shown replicates all of its subtrees; 1, otherwise.
#[derive(Args)]
#[command(mut_arg("to", |arg| arg.required_unless_present(clap::builder::Resettable::Reset)))]
#[command(after_help = "Examples:
  zooid link status --context prod
  zooid link status standby --to b1:2181 --json")]
pub(super) struct StatusArgs {
    /// Show only this link.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: TargetArgs,
}

#[derive(Serialize)]
struct LinksJson<'a> {
    links: Vec<LinkJson<'a>>,
    fences: Vec<FenceJson<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FenceJson<'a> {
    path: &'a str,
    exempt_session: Option<HexId>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LinkJson<'a> {
    name: &'a str,
    state: &'static str,
    runs: bool,
    from: &'a str,
    map: &'a BTreeMap<String, String>,
    place: &'a Value,
    head: &'a str,
    lag_ms: i64,
    lag_transactions: i64,
    lag_is_least: bool,
    source_heard: Option<i64>,
    last_change: i64,
    written: i64,
    applied: u64,
    conflicts: &'a BTreeMap<String, u64>,
    copies: u64,
    ephemerals: &'a str,
    acl: &'a [String],
    #[serde(flatten)]
    problems: &'a Problems,
}

pub(super) fn run(args: &StatusArgs) -> anyhow::Result<ExitCode> {
    let connection = args.target.resolve()?;
    let read = with_session("target", &connection, async |target| {
        let links = match &args.name {
            Some(name) => vec![status::read(target, name).await?],
            None => status::list(target).await?,
        };
        Ok((links, status::fences(target).await?))
    });
    let (links, fences) = executor::block_on(read)??;
    if args.json {
        let links = links.iter().map(json).collect();
        let fences = fences.iter().map(|fence| FenceJson {
            path: &fence.root,
            exempt_session: fence.exempt.map(HexId),
        });
        let fences = fences.collect();
        print(&(json_line(&LinksJson { links, fences }) + "\n"))?;
    } else {
        print(&(text(&links) + &fences.iter().map(fence_line).collect::<String>()))?;
    }
    let is_behind =
        |it: &LinkStatus| !it.has_ended && (!it.is_healthy() || it.state.lag().transactions > 0);
    // A link cannot record an alarm, because that write is refused too.
    let alarm = has_alarm(&connection.servers, connection.security.tls.as_ref());
    let is_refused = links.iter().any(is_behind) && executor::block_on(alarm)?;
    if is_refused {
        print_error(
            "zooid: the target has a capacity alarm, so its links wait and their state may be outdated: run `zooid status` there",
        );
    }
    Ok(exit_code(
        !is_refused && links.iter().all(LinkStatus::is_healthy),
    ))
}

fn json(link: &LinkStatus) -> LinkJson<'_> {
    let (state, lag) = (&link.state, link.state.lag());
    LinkJson {
        name: &link.name,
        state: link.condition().word(),
        runs: link.is_running(),
        from: &state.from,
        map: &state.map,
        place: &state.cursor,
        head: &state.head,
        lag_ms: lag.ms,
        lag_transactions: lag.transactions,
        lag_is_least: lag.is_lower_bound,
        source_heard: Some(state.source_heard).filter(|time| *time != 0),
        last_change: state.time,
        written: link.written_ms,
        applied: state.applied,
        conflicts: &state.conflicts,
        copies: state.copies,
        ephemerals: &state.ephemerals,
        acl: &state.acl,
        problems: &link.problems,
    }
}

fn text(links: &[LinkStatus]) -> String {
    if links.is_empty() {
        return "There are no links to this ensemble.\n".to_owned();
    }
    let header = [
        ColumnAlignment::Text("LINK"),
        ColumnAlignment::Text("STATE"),
        ColumnAlignment::Number("LAG"),
        ColumnAlignment::Number("BEHIND"),
        ColumnAlignment::Number("APPLIED"),
        ColumnAlignment::Text("CONFLICTS"),
        ColumnAlignment::Text("SUBTREES"),
    ];
    let rows: Vec<_> = links.iter().map(row).collect();
    let mut lines = table(header, &rows, usize::MAX);
    for link in links {
        let name = shown(&link.name);
        lines.extend(notes(link).iter().map(|note| format!("{name}: {note}")));
    }
    lines.join("\n") + "\n"
}

fn fence_line(fence: &WriteFence) -> String {
    let except = fence
        .exempt
        .map(|id| format!(", except from session {id:#x}"));
    let (root, except) = (shown(&fence.root), except.unwrap_or_default());
    format!("Write fence: {root} rejects writes with NotReadOnly{except}.\n")
}

fn row(link: &LinkStatus) -> [String; 7] {
    let (state, lag) = (&link.state, link.state.lag());
    let map = state.map.iter().map(|(from, to)| match from == to {
        true => from.clone(),
        false => format!("{from}={to}"),
    });
    let conflicts = state.conflicts.iter();
    let conflicts: Vec<_> = conflicts
        .map(|(kind, count)| format!("{count} {kind}"))
        .collect();
    let more = if lag.is_lower_bound { "+" } else { "" };
    // Only a running link updates these figures.
    let current = |text| {
        if link.is_running() {
            text
        } else {
            "-".to_owned()
        }
    };
    [
        shown(&link.name),
        link.condition().word().to_owned(),
        current(format!("{:.1} s", lag.ms as f64 / 1000.0)),
        current(format!("{}{more}", lag.transactions)),
        state.applied.to_string(),
        match conflicts.is_empty() {
            true => "none".to_owned(),
            false => shown(&conflicts.join(", ")),
        },
        shown(&map.collect::<Vec<_>>().join(" ")),
    ]
}

fn notes(link: &LinkStatus) -> Vec<String> {
    let mut notes = Vec::new();
    match link.condition() {
        LinkCondition::CutOff => notes.push(format!(
            "no contact with the source since {}. The last replicated change was made at {}; later ones may be missing.",
            timestamp(link.state.source_heard),
            timestamp(link.state.time)
        )),
        LinkCondition::Stopped => notes.push(format!(
            "nothing was written since {}. The link is not running, or waits because the target refuses it: see its log.",
            timestamp(link.written_ms)
        )),
        LinkCondition::Failed => notes.push("the link exited with an error. See its log.".to_owned()),
        LinkCondition::Switching => notes.push(
            "a switchover is unfinished, and the source may reject writes. If `zooid link switch` is not running, run it again."
                .to_owned(),
        ),
        _ => {}
    }
    if link.problems.unreadable > 0 {
        notes.push(format!(
            "unreadable source nodes that are not replicated: {}. `zooid link verify` lists them. Restart the link with --from-user super.",
            link.problems.unreadable
        ));
    }
    for root in &link.problems.missing_subtrees {
        notes.push(format!(
            "{} does not exist in the source. Check --map.",
            shown(root)
        ));
    }
    notes
}
