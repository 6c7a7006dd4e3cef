//! `zooid show`: prints a node at a point in time, or one transaction.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write};
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use zooid_backup::PointInTime;
use zooid_history::{Depth, PastNode, Query, Record};
use zooid_model::id::HexId;
use zooid_subtree::acl;
use zooid_subtree::display::{self, json_line};

use super::clients::ClientNames;
use super::format::Format;
use super::json::NodeAtJson;
use super::location::LocationArgs;
use super::patch::{PatchFormatter, safe, text};
use super::source::{HistorySource, warn_of_hidden_nodes};
use super::stdout;
use crate::terminal::text::shown;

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

pub(super) fn run(args: &ShowArgs, source: &HistorySource) -> anyhow::Result<ExitCode> {
    if !args.what.starts_with('/') {
        let Ok(PointInTime::Zxid(zxid)) = args.what.parse() else {
            bail!(
                "{:?} is neither PATH@MOMENT nor a zxid: a path begins with /",
                args.what
            );
        };
        return transaction(args, source, zxid);
    }
    // A node name may contain `@` too.
    let named = args.what.rsplit_once('@');
    let dated = named.and_then(|(path, at)| Some((path, at.parse::<PointInTime>().ok()?)));
    let (path, at) = dated.unwrap_or((&args.what, PointInTime::Latest));
    let path = source.path(path)?;
    let depth = match args.recursive {
        true => Depth::Subtree,
        false if args.stat || args.list || args.json => Depth::Children,
        false => Depth::Node,
    };
    if args.recursive && !args.list && !args.json {
        bail!("--recursive shows many nodes: add --list or --json");
    }
    let query = Query::Nodes {
        path: path.clone(),
        at,
        depth,
    };
    let (mut out, mut is_found) = (stdout(), false);
    let summary = source.run(&query, !args.list, &mut |record| {
        if let Record::Node(node) = record {
            is_found = true;
            write_node(&mut out, args, &node)?;
        }
        Ok(())
    })?;
    out.flush()?;
    if !is_found {
        let (path, zxid) = (shown(&path), summary.zxid.unwrap_or_default());
        if summary.has_hidden_nodes {
            bail!(
                "permission denied for {path} at {at}: its ACL at that time, or its last ACL, does not let you read it"
            );
        }
        let hint = match named.map(|(_, at)| at.parse::<PointInTime>()) {
            Some(Err(error)) => format!(" ({})", shown(&error.to_string())),
            _ => format!(": `zooid log {path}` shows when it existed"),
        };
        bail!("there was no node {path} at {at} (zxid {zxid:#x}){hint}");
    }
    warn_of_hidden_nodes(&summary);
    Ok(ExitCode::SUCCESS)
}

fn write_node(out: &mut impl Write, args: &ShowArgs, past: &PastNode) -> io::Result<()> {
    let children = past.listing.as_ref().map(|(_, names)| &names[..]);
    if args.json {
        let json = NodeAtJson {
            path: &past.path,
            at: HexId(past.zxid),
            node: (&past.node).into(),
            children,
        };
        return writeln!(out, "{}", json_line(&json));
    }
    if args.recursive {
        return writeln!(out, "{}", shown(&past.path));
    }
    if args.list {
        let mut names = children.into_iter().flatten();
        return names.try_for_each(|name| writeln!(out, "{}", shown(name)));
    }
    let data = past.node.data.as_deref().unwrap_or_default();
    if io::stdout().is_terminal() {
        out.write_all(for_terminal(data).as_bytes())?;
    } else {
        out.write_all(data)?;
    }
    if let Some((stat, _)) = &past.listing {
        if !data.is_empty() && !data.ends_with(b"\n") {
            writeln!(out)?;
        }
        out.write_all(display::stat(stat).as_bytes())?;
        writeln!(out, "acl = {}", shown(&acl::format(&past.node.acl)))?;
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

fn transaction(args: &ShowArgs, source: &HistorySource, zxid: i64) -> anyhow::Result<ExitCode> {
    let format = Format {
        patch: PatchFormatter::new(),
        oneline: false,
        json: args.json,
    };
    let mut entry = None;
    let summary = source.run(&Query::Transaction { zxid }, true, &mut |record| {
        if let Record::Transaction(transaction) = record {
            entry = Some(format.transaction(transaction));
        }
        Ok(())
    })?;
    let Some(mut entry) = entry else {
        bail!("permission denied: you may not read any node that transaction {zxid:#x} changed");
    };
    let mut names = ClientNames::new(source.audit_index(), source, &args.location);
    names.complete(std::slice::from_mut(&mut entry));
    let mut out = stdout();
    out.write_all(format.finish(entry, names.audit()).as_bytes())?;
    out.flush()?;
    warn_of_hidden_nodes(&summary);
    Ok(ExitCode::SUCCESS)
}
