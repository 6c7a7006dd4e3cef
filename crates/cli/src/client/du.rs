//! `zooid du`: reports the largest subtrees, the widest nodes and the largest nodes.

use std::fmt::Write as _;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use serde::Serialize;
use zooid_client::Options;
use zooid_config::ConfigSources;
use zooid_node::recover::Recovery;
use zooid_node::{Depth, Selection, Settings};
use zooid_options::Connection;
use zooid_probe::{DEFAULT_TIMEOUT, observe};
use zooid_proto::records::Acl;
use zooid_store::recover::recover;
use zooid_store::snapshot::{SnapshotNode, SnapshotSink, read_file};
use zooid_store::{DataDirs, FileSystem as _, OsFileSystem};
use zooid_subtree::usage::{Size, Usage};
use zooid_subtree::{Walker, estimate_usage};

use crate::shared::memory_args::MemoryArgs;
use crate::shared::target::{Reach, TargetArgs};
use crate::shared::{executor, server_config};
use crate::terminal::output;
use crate::terminal::progress::ProgressBar;
use crate::terminal::text::{self, ColumnAlignment, table};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The default of `--max-nodes`. A sample cannot find the largest nodes, so only a larger subtree is sampled.
const MAX_EXACT_NODES: usize = 1_000_000;
const SAMPLE_NODES: usize = 20_000;
/// The width of the tables.
const WIDTH: usize = 80;

/// Show the largest subtrees, the widest nodes and the largest nodes.
///
/// From a server, it lists the children of each node but reads no data. If a Zooid server has more nodes than
/// --max-nodes, it estimates the sizes from a sample, which can miss large nodes. With --file, it is exact and needs
/// no server.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid du                                    the current context, or the server on this host
  zooid du /app --depth 2 -c zoo.cfg          two levels below /app
  zooid du --file /var/lib/zookeeper          a data directory, even while its server runs
  zooid du --file snapshot.1200000003 --json | jq -r '.widest[0].path'")]
pub(crate) struct DuArgs {
    /// Client addresses of the ensemble and the root of the subtree, as alternatives to --server and --path.
    #[arg(value_name = "HOST:PORT,...|PATH")]
    targets: Vec<String>,
    /// Read a snapshot, or a data directory including its transaction log.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["server", "config"])]
    file: Option<PathBuf>,
    /// Directory of the transaction log (dataLogDir), if it is separate.
    #[arg(long, value_name = "DIR", requires = "file")]
    log_dir: Option<PathBuf>,
    /// Root of the subtree to report on.
    #[arg(long, value_name = "PATH", default_value = "/")]
    path: String,
    /// Report subtrees down to this many levels below the root.
    #[arg(short, long, value_name = "LEVELS", default_value_t = 3)]
    depth: usize,
    /// Number of lines in each list.
    #[arg(short = 'n', long, value_name = "LINES", default_value_t = 10)]
    top: usize,
    /// Maximum number of nodes to read from a server [default: 1000000].
    #[arg(long, value_name = "NODES")]
    max_nodes: Option<usize>,
    /// Maximum number of nodes to read per second from a server.
    #[arg(long, value_name = "PER_SECOND", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    memory: MemoryArgs,
    #[command(flatten)]
    connection: TargetArgs,
}

pub(crate) fn run(mut args: DuArgs) -> anyhow::Result<ExitCode> {
    let mut servers = None;
    for target in &args.targets {
        match target.starts_with('/') {
            true if args.path == "/" => args.path.clone_from(target),
            false if servers.is_none() && args.file.is_none() => servers = Some(target.as_str()),
            _ => {
                output::print_error(&format!(
                    "zooid: unexpected argument {target:?}: name one path, and either the servers or --file"
                ));
                return Ok(ExitCode::from(2));
            }
        }
    }
    args.path = text::without_trailing_slash(&args.path).to_owned();
    zooid_proto::path::validate(&args.path).with_context(|| format!("--path {:?}", args.path))?;
    let mut usage = Usage::new(&args.path, args.depth, args.top);
    let (source, is_estimate) = match &args.file {
        Some(file) => (from_file(file, &args, &mut usage)?, false),
        None => {
            let connection = args
                .connection
                .target(servers)?
                .resolve(Reach::LocalFirst)?;
            executor::block_on(from_server(&connection, &args, &mut usage))??
        }
    };
    if usage.total.nodes + usage.unvisited == 0 {
        bail!("{source} has no node {}", text::shown(&args.path));
    }
    match args.json {
        true => output::print_json(&Report::new(&source, &args.path, &usage, is_estimate))?,
        false => output::print(&format_report(&source, &args.path, &usage, is_estimate))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Walks breadth-first, so that a truncated walk still covers the upper levels. Returns the server, and whether
/// the sizes are estimates.
async fn from_server(
    connection: &Connection,
    args: &DuArgs,
    usage: &mut Usage,
) -> anyhow::Result<(String, bool)> {
    let options = Options {
        patience: Duration::ZERO,
        read_only: true,
        ..Options::default()
    };
    let client = connection.connect(options).await?;
    let server = client.server().map(|address| address.to_string());
    let sample = args.max_nodes.unwrap_or(SAMPLE_NODES);
    let is_estimate = is_zooid(connection, client.server()).await
        && client
            .all_children_number(&args.path)
            .await
            .is_ok_and(|count| count as usize >= args.max_nodes.unwrap_or(MAX_EXACT_NODES));
    let progress = &mut ProgressBar::start();
    if is_estimate {
        estimate_usage(
            &client,
            &args.path,
            sample as u64,
            args.rate,
            usage,
            progress,
        )
        .await?;
    } else {
        let walker = Walker::new(&client, &args.path)
            .allow_missing_root()
            .rate_limit(args.rate)
            .breadth_first(args.max_nodes.unwrap_or(MAX_EXACT_NODES));
        usage.add_walk(walker, progress).await?;
    }
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, client.close()).await;
    Ok((
        server.unwrap_or_else(|| connection.servers.clone()),
        is_estimate,
    ))
}

async fn is_zooid(connection: &Connection, server: Option<SocketAddr>) -> bool {
    // TLS needs the server's name.
    let mut names = zooid_client::servers(&connection.servers)
        .into_iter()
        .flatten();
    let Some(name) = names.find(|name| {
        name.to_socket_addrs()
            .into_iter()
            .flatten()
            .any(|it| Some(it) == server)
    }) else {
        return false;
    };
    let member = observe(&name, connection.security.tls.as_ref(), DEFAULT_TIMEOUT).await;
    member.report.as_ref().is_ok_and(|it| it.kind.is_zooid())
}

/// Streams a snapshot, or recovers a data directory without changing it. Returns the path that was read.
fn from_file(file: &Path, args: &DuArgs, usage: &mut Usage) -> anyhow::Result<String> {
    let _watchdog = args.memory.watch(1);
    let found = OsFileSystem.stat(file);
    let Some(found) = found.with_context(|| file.display().to_string())? else {
        bail!("{}: there is no such file", file.display());
    };
    if !found.is_dir {
        read_file(&OsFileSystem, file, &mut UsageSink(usage))?;
        return Ok(file.display().to_string());
    }
    let canonical = file.canonicalize()?;
    let dir = DataDirs::outer(&canonical).unwrap_or(file);
    let dirs = DataDirs::new(dir, args.log_dir.clone());
    if dirs.snapshots(&OsFileSystem)?.is_empty() && dirs.logs(&OsFileSystem)?.is_empty() {
        bail!(
            "{} has no snapshot and no log: specify a data directory or a snapshot file",
            dir.display()
        );
    }
    let sources = ConfigSources {
        data_dir: Some(dir.to_owned()),
        ..ConfigSources::default()
    };
    let config = server_config::load(sources)?.config;
    let options = zooid_runtime::settings::storage_options::recover_options(&config);
    let selection = Selection::of(&args.path, Depth::Subtree);
    if selection.is_all() {
        args.memory.require_tree(&dirs, 1)?;
    }
    let load = |extended_types| {
        let settings = Settings {
            extended_types,
            ..config.settings.clone()
        };
        let mut recovery = Recovery::new(&settings, |_| {});
        recovery.select(&selection);
        recover(&OsFileSystem, &dirs, &options, &mut recovery)?;
        anyhow::Ok(recovery.finish()?.tree)
    };
    // The data does not record the setting. TTL nodes need it, and the sessions of server 255 exclude it.
    usage.add_tree(&load(true).or_else(|error| load(false).map_err(|_| error))?);
    Ok(dir.display().to_string())
}

struct UsageSink<'a>(&'a mut Usage);

impl SnapshotSink for UsageSink<'_> {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        Ok(())
    }
    fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }
    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let path = if node.path.is_empty() {
            "/"
        } else {
            &node.path
        };
        self.0.add(path, node.data.map_or(0, <[u8]>::len) as u64);
        self.0.count_as_child(path);
        Ok(())
    }
}

fn format_report(source: &str, root: &str, usage: &Usage, is_estimate: bool) -> String {
    let mut out = format!(
        "{}: {} nodes below {}, {} of data and paths\n",
        text::shown(source),
        usage.total.nodes,
        text::shown(root),
        text::bytes(usage.total.bytes)
    );
    if is_estimate {
        let read = usage.total.nodes - usage.unvisited;
        let _ = writeln!(
            out,
            "Sizes are estimated from {read} nodes, so the lists can miss large nodes.\nFor exact results, raise --max-nodes or use --file."
        );
    }
    let subtrees = usage.subtrees().into_iter();
    let subtrees: Vec<_> = subtrees
        .map(|(path, size)| {
            [
                text::bytes(size.bytes),
                size.nodes.to_string(),
                text::shown(path),
            ]
        })
        .collect();
    let rows = |ranking: Vec<(u64, &str)>, format: fn(u64) -> String| -> Vec<[String; 2]> {
        let rows = ranking.into_iter();
        rows.map(|(value, path)| [format(value), text::shown(path)])
            .collect()
    };
    let widest = rows(usage.widest(), |count| count.to_string());
    let largest = rows(usage.largest(), text::bytes);
    let [size, nodes, children] = ["size", "nodes", "children"].map(ColumnAlignment::Number);
    let path = ColumnAlignment::Text("path");
    for (title, lines) in [
        (
            "Biggest subtrees",
            table([size, nodes, path], &subtrees, WIDTH),
        ),
        ("Widest nodes", table([children, path], &widest, WIDTH)),
        ("Largest nodes", table([size, path], &largest, WIDTH)),
    ] {
        if lines.len() > 1 {
            let _ = writeln!(out, "\n{title}\n{}", lines.join("\n"));
        }
    }
    if usage.unreadable > 0 {
        let _ = writeln!(
            out,
            "\n! unreadable nodes (ACL): {}; their descendants are not counted\n  \
             -> add --auth SCHEME:ID for a user with the READ permission",
            usage.unreadable
        );
    }
    if usage.unvisited > 0 && !is_estimate {
        let _ = writeln!(
            out,
            "\n! at least {} nodes were not read\n  -> raise --max-nodes, or select a subtree with --path",
            usage.unvisited
        );
    }
    out
}

/// The output of `--json`.
#[derive(Serialize)]
struct Report<'a> {
    bytes: u64,
    estimated: bool,
    largest: Vec<RankingEntry<'a>>,
    nodes: u64,
    not_read: u64,
    path: &'a str,
    refused: u64,
    source: &'a str,
    subtrees: Vec<RankingEntry<'a>>,
    widest: Vec<RankingEntry<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
#[rustfmt::skip]
enum RankingEntry<'a> {
    Subtree { bytes: u64, nodes: u64, path: &'a str },
    Wide { children: u64, path: &'a str },
    Large { bytes: u64, path: &'a str },
}

impl<'a> Report<'a> {
    fn new(source: &'a str, path: &'a str, usage: &'a Usage, estimated: bool) -> Report<'a> {
        let subtree = |(path, Size { nodes, bytes })| RankingEntry::Subtree { bytes, nodes, path };
        let wide = |(children, path)| RankingEntry::Wide { children, path };
        let large = |(bytes, path)| RankingEntry::Large { bytes, path };
        Report {
            bytes: usage.total.bytes,
            estimated,
            largest: usage.largest().into_iter().map(large).collect(),
            nodes: usage.total.nodes,
            not_read: usage.unvisited,
            path,
            refused: usage.unreadable,
            source,
            subtrees: usage.subtrees().into_iter().map(subtree).collect(),
            widest: usage.widest().into_iter().map(wide).collect(),
        }
    }
}
