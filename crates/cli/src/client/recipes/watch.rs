//! `zooid watch`: prints a line or runs a command for each change.

use std::collections::HashMap;

use clap::Args;
use serde::Serialize;
use zooid_client::internal::final_error;
use zooid_model::api::Encoding;
use zooid_model::id::HexId;
use zooid_recipes::{CacheStatus, Change, TreeCache};
use zooid_subtree::display::json_line;

use super::child::{ChildCommand, Termination};
use super::connect::{self, CommandLifetime, RecipeConnectionArgs};
use super::exec::{ExecArgs, each_time};
use crate::shared::retry::outlast;
use crate::terminal::text::shown;

/// Print each change to a node, or run a command for it.
///
/// It starts with the current state and resumes after outages. The latest state of a node is never missed, but rapid
/// changes may be coalesced.
///
/// The command receives the data on standard input, the path in ZOOID_PATH, and present, created, changed or deleted in
/// ZOOID_EVENT. Later changes wait until it exits. A deletion gives it empty input, so write files with zooid config render.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid watch /app/config --exec systemctl reload app
  zooid watch -r /app                            include all descendants")]
pub(crate) struct WatchArgs {
    /// Path of the node, which need not exist.
    path: String,
    /// Include all descendants.
    #[arg(short, long)]
    recursive: bool,
    /// Skip the initial state.
    #[arg(long)]
    only_changes: bool,
    /// Print one JSON object per change, with the data. That is Base64 if it is not UTF-8, as the key `encoding` says.
    #[arg(long, conflicts_with = "exec")]
    json: bool,
    #[command(flatten)]
    exec: ExecArgs,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

pub(super) fn run(args: &WatchArgs) -> anyhow::Result<Termination> {
    connect::run(
        &args.server,
        CommandLifetime::Daemon,
        async |client, signals| {
            let depth = if args.recursive { usize::MAX } else { 0 };
            let cache = TreeCache::to_depth(client, &args.path, depth);
            signals
                .interruptible(outlast(None, async || cache.loaded().await))
                .await??;
            let all = cache.all().into_iter();
            let mut first: HashMap<String, i64> =
                all.map(|(path, node)| (path, node.stat.czxid)).collect();
            let mut changes = cache.changes();
            while let Some(change) = signals.interruptible(changes.next()).await? {
                let created = change.new.as_ref().map(|node| node.stat.czxid);
                let was_there = first
                    .remove(&change.path)
                    .is_some_and(|czxid| created == Some(czxid));
                let Some(event) = event(&change, was_there) else {
                    continue;
                };
                if args.only_changes && was_there && change.old.is_none() {
                    continue;
                }
                match args.exec.words() {
                    Some(command) => {
                        let work = ChildCommand {
                            command,
                            environment: vec![
                                ("ZOOID_EVENT", event.into()),
                                ("ZOOID_PATH", change.path.as_str().into()),
                            ],
                            input: Some(data(&change).to_vec()),
                        };
                        each_time(work, signals).await?;
                    }
                    None if !super::write_stdout(line(&change, event, args.json).as_bytes())? => {
                        return Ok(Termination::Exited(0));
                    }
                    None => {}
                }
            }
            if let CacheStatus::Refused(error) = cache.freshness() {
                return Err(error.into());
            }
            Err(signals.interruptible(final_error(client)).await?.into())
        },
    )
}

/// Returns the event name, or `None` if the data is unaffected.
fn event(change: &Change, was_there: bool) -> Option<&'static str> {
    match (&change.old, &change.new) {
        (_, None) => Some("deleted"),
        (None, Some(_)) if was_there => Some("present"),
        (None, Some(_)) => Some("created"),
        (Some(old), Some(new)) if old.stat.czxid != new.stat.czxid => Some("created"),
        (Some(old), Some(new)) if old.stat.mzxid != new.stat.mzxid => Some("changed"),
        _ => None,
    }
}

fn data(change: &Change) -> &[u8] {
    let node = change.new.as_ref();
    node.and_then(|node| node.data.as_deref())
        .unwrap_or_default()
}

fn line(change: &Change, event: &str, as_json: bool) -> String {
    if !as_json {
        return format!("{event} {}\n", shown(&change.path));
    }
    let node = change.new.as_ref();
    let (data, encoding) = node
        .and_then(|node| node.data.as_deref())
        .map(Encoding::encode)
        .unzip();
    let line = json_line(&Event {
        data: data.as_deref(),
        encoding,
        event,
        path: &change.path,
        version: node.map(|node| node.stat.version),
        zxid: node.map(|node| node.stat.mzxid.into()),
    });
    line + "\n"
}

/// A line of `watch --json`.
#[derive(Serialize)]
struct Event<'a> {
    data: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encoding: Option<Encoding>,
    event: &'a str,
    path: &'a str,
    version: Option<i32>,
    zxid: Option<HexId>,
}
