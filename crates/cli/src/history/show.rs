//! `zooid show`: prints a node at a point in time, or one transaction.

use std::fmt::Write as _;
use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use zooid_backup::PointInTime;
use zooid_history::internal::{Depth, Selection, selected_at};
use zooid_history::{Node, TreeAt};
use zooid_model::id::HexId;
use zooid_subtree::display::{self, json_line};
use zooid_subtree::{acl, path::child};
use zooid_tree::{NodeRef, Tree};

use super::format::Format;
use super::json::NodeAtJson;
use super::location::{HistoryLocation, LocationArgs};
use super::patch::{PatchFormatter, safe, text};
use super::{PathFilter, stdout};
use crate::text::shown;

/// Print a node as it was at a point in time, or what a transaction did.
///
/// A file or pipe receives the exact bytes. On a terminal, control characters are escaped.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid show /app/config@14:03                      the data at that time
  zooid show '/app/config@2 days ago' > config      save the old data to a file
  zooid show --stat /app/config@0x100000005         after a transaction, with stat and ACL
  zooid show -r --json /app@yesterday               a subtree, one JSON object per node
  zooid show 0x100000005                            what that transaction did")]
pub(crate) struct ShowArgs {
    /// PATH@MOMENT, PATH for the latest state, or a zxid.
    #[arg(value_name = "PATH@MOMENT")]
    what: String,
    /// Also print the stat and the ACL.
    #[arg(short, long)]
    stat: bool,
    /// Print the names of the children instead of the data.
    #[arg(short, long, conflicts_with = "json")]
    list: bool,
    /// Include all descendants. Needs --list or --json.
    #[arg(short, long)]
    recursive: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub(super) location: LocationArgs,
}

pub(super) fn run(args: &ShowArgs, location: &HistoryLocation) -> anyhow::Result<ExitCode> {
    if !args.what.starts_with('/') {
        let Ok(PointInTime::Zxid(zxid)) = args.what.parse() else {
            bail!(
                "{:?} is neither PATH@MOMENT nor a zxid: a path begins with /",
                args.what
            );
        };
        return transaction(location, zxid, args.json);
    }
    // A node name may contain `@` too.
    let named = args.what.rsplit_once('@');
    let dated = named.and_then(|(path, at)| Some((path, at.parse::<PointInTime>().ok()?)));
    let (path, at) = dated.unwrap_or((&args.what, PointInTime::Latest));
    let path = PathFilter::new(path, false)?.path;
    let depth = match args.recursive {
        true => Depth::Subtree,
        false if args.stat || args.list || args.json => Depth::Children,
        false => Depth::Node,
    };
    let selection = Selection::of(&path, depth);
    args.location
        .require_memory(&location.sources, &selection, 1)?;
    let TreeAt { tree, zxid, .. } = selected_at(&location.sources, &at, &selection)?;
    let (Some(found), Some(node)) = (tree.get(&path), Node::at(&tree, &path)) else {
        let path = shown(&path);
        let hint = match named.map(|(_, at)| at.parse::<PointInTime>()) {
            Some(Err(error)) => format!(" ({})", shown(&error.to_string())),
            _ => format!(": `zooid log {path}` shows when it existed"),
        };
        bail!("there was no node {path} at {at} (zxid {zxid:#x}){hint}");
    };
    let json = |path: &str, node: &Node, children: Option<NodeRef<'_>>| {
        json_line(&NodeAtJson {
            path,
            at: HexId(zxid),
            node: node.into(),
            children: children.map(names),
        })
    };
    let mut out = stdout();
    if args.recursive {
        if !args.list && !args.json {
            bail!("--recursive shows many nodes: add --list or --json");
        }
        visit_subtree(&tree, path, &mut |path, node| match args.json {
            true => writeln!(out, "{}", json(path, &node, None)),
            false => writeln!(out, "{}", shown(path)),
        })?;
    } else if args.json {
        writeln!(out, "{}", json(&path, &node, Some(found)))?;
    } else if args.list {
        for name in names(found) {
            writeln!(out, "{}", shown(name))?;
        }
    } else {
        let data = node.data.as_deref().unwrap_or_default();
        if std::io::stdout().is_terminal() {
            out.write_all(for_terminal(data).as_bytes())?;
        } else {
            out.write_all(data)?;
        }
        if args.stat {
            if !data.is_empty() && !data.ends_with(b"\n") {
                writeln!(out)?;
            }
            out.write_all(display::stat(&found.stat()).as_bytes())?;
            writeln!(out, "acl = {}", shown(&acl::format(&node.acl)))?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn names(node: NodeRef<'_>) -> Vec<&str> {
    let mut names: Vec<&str> = node.children().collect();
    names.sort_unstable();
    names
}

/// Visits a subtree, parents first.
fn visit_subtree(
    tree: &Tree,
    top: String,
    each: &mut dyn FnMut(&str, Node) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let mut open = vec![top];
    while let Some(path) = open.pop() {
        let (Some(found), Some(node)) = (tree.get(&path), Node::at(tree, &path)) else {
            continue;
        };
        each(&path, node)?;
        let below = names(found).into_iter().rev();
        open.extend(below.map(|name| child(&path, name)));
    }
    Ok(())
}

fn for_terminal(data: &[u8]) -> String {
    let Some(text) = text(data) else {
        return format!(
            "{} bytes of binary data: redirect the output to a file\n",
            data.len()
        );
    };
    let mut out = String::new();
    for line in text.lines() {
        let _ = writeln!(out, "{}", safe(line));
    }
    out
}

fn transaction(location: &HistoryLocation, zxid: i64, json: bool) -> anyhow::Result<ExitCode> {
    let format = Format {
        patch: PatchFormatter::new(),
        audit: location.audit_index(),
        oneline: false,
        json,
    };
    let text = location
        .sources
        .transaction(zxid, &|_| true, |transaction| {
            format.transaction(transaction)
        })?;
    let mut out = stdout();
    out.write_all(text.as_bytes())?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}
