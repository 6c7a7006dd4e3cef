//! `zooid bench`: generates load on a ZooKeeper server and reports throughput and latency.

use crate::shared::target::{Reach, Target};
use crate::terminal::output;
use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};
use std::io::{IsTerminal, Read};
use std::process::ExitCode;
use std::time::Duration;
use zooid_bench::{BenchConfig, BenchResult, Operation, report};
use zooid_model::units;
use zooid_ops::addresses::locate::first_serving;
use zooid_options::{Connection, SessionArgs, SettingOrigin};
use zooid_probe::diagnose_port;

const DEFAULT_SERVER: &str = "127.0.0.1:2181";
const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args)]
pub(crate) struct BenchArgs {
    /// The server to measure. Of a context's or a file's members, it is the first that serves [env: ZOOID_SERVER] [default: 127.0.0.1:2181].
    #[arg(short, long, value_name = "HOST:PORT")]
    server: Option<String>,
    /// The requests to send.
    #[arg(value_enum, default_value = "get")]
    operation: OperationArg,
    /// Number of connections, each with its own session. For fanout, the watchers; for storm, the concurrent handshakes
    /// [default: 32, or 226 for clickhouse].
    #[arg(short, long)]
    connections: Option<usize>,
    /// Requests in flight on each connection [default: 16, or 2 for clickhouse].
    #[arg(short, long)]
    outstanding: Option<usize>,
    /// Total requests per second, on a fixed schedule. Latency is measured from the scheduled send time, which avoids
    /// coordinated omission.
    #[arg(short, long, value_name = "PER_SECOND", conflicts_with = "outstanding")]
    rate: Option<f64>,
    /// Data size of each node, such as 100 or 4KiB [default: 100, or 97 for clickhouse].
    #[arg(long, value_parser = units::parse_size)]
    size: Option<u64>,
    /// Number of nodes that requests use [default: 1000, or 96000 for clickhouse].
    #[arg(long)]
    keys: Option<usize>,
    /// Number of intermediate levels between --root and the nodes.
    #[arg(long, default_value_t = 0)]
    depth: usize,
    /// Nodes per parent; 0 puts all under one parent [default: 0, or 1000 for clickhouse].
    #[arg(long, value_name = "NODES")]
    per_parent: Option<usize>,
    /// Length of each path in characters; 0 for the shortest.
    #[arg(long, value_name = "CHARACTERS", default_value_t = 0)]
    path_length: usize,
    /// Percentage of writes in the mixed workload.
    #[arg(long, value_name = "PERCENT", default_value_t = 10)]
    writes: u32,
    /// Operations in each multi.
    #[arg(long, value_name = "OPERATIONS", default_value_t = 8)]
    multi: usize,
    /// Number of sessions that the storm workload opens.
    #[arg(long, default_value_t = 1000)]
    sessions: usize,
    /// Number of storm connections to drop without closing their sessions.
    #[arg(long, value_name = "SESSIONS", default_value_t = 0)]
    abandon: usize,
    /// Number of writes in the fanout workload.
    #[arg(long, default_value_t = 10)]
    rounds: usize,
    /// Older name of --session-timeout.
    #[arg(long, value_name = "DURATION", value_parser = units::millis, conflicts_with = "session_timeout")]
    timeout: Option<Duration>,
    /// Time to run before measuring. A bare number is in seconds.
    #[arg(long, value_name = "DURATION", value_parser = units::seconds, default_value = "2s")]
    warm_up: Duration,
    /// Time to measure. A bare number is in seconds.
    #[arg(long, visible_alias = "duration", value_name = "DURATION", value_parser = units::seconds, default_value = "5s")]
    seconds: Duration,
    /// Parent of the benchmark's nodes, deleted afterwards. By default, each run uses a new path.
    #[arg(long, value_name = "PATH")]
    root: Option<String>,
    /// Do not remove the nodes.
    #[arg(long)]
    keep: bool,
    /// Reuse the nodes of an earlier fill with the same root and layout.
    #[arg(long, requires = "root")]
    existing: bool,
    /// Keep the sessions of the storm and watches workloads open until standard input is closed.
    #[arg(long)]
    hold: bool,
    /// Print progress every second, even if standard error is not a terminal.
    #[arg(long)]
    progress: bool,
    /// Print one line of JSON instead of a table.
    #[arg(long)]
    json: bool,
    /// Find the ensemble and its TLS settings in a member's zoo.cfg.
    #[arg(long, value_name = "FILE", help_heading = "Connection")]
    config: Option<std::path::PathBuf>,
    #[command(flatten)]
    session: SessionArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum OperationArg {
    /// getData.
    Get,
    /// exists.
    Exists,
    /// getChildren.
    #[value(alias = "getChildren", alias = "get-children")]
    Children,
    /// setData.
    Set,
    /// create, with a new path each time.
    Create,
    /// delete of a newly created node. The create is not measured.
    Delete,
    /// multi with several setData operations.
    Multi,
    /// A mix of getData and setData.
    Mixed,
    /// The mix of ClickHouse's replicated tables: getData, getChildren and multis, in directories of 1,000 nodes.
    Clickhouse,
    /// Time from one write until the last watcher is notified.
    Fanout,
    /// New sessions, as fast as the server creates them.
    Storm,
    /// Sessions that send one request and close.
    Churn,
    /// Set a watch on every node from every connection.
    Watches,
    /// Create the nodes and keep them.
    Fill,
}

impl BenchArgs {
    fn plan(&self, connection: &Connection) -> anyhow::Result<BenchConfig> {
        let servers = match connection.servers_origin {
            SettingOrigin::Default => DEFAULT_SERVER,
            _ => &connection.servers,
        };
        let [server] = &zooid_client::servers(servers)?[..] else {
            bail!("{servers}: expected one server: select it with --server");
        };
        let timeout = self
            .timeout
            .or(connection.session_timeout)
            .unwrap_or(DEFAULT_SESSION_TIMEOUT);
        let operation = match self.operation {
            OperationArg::Get => Operation::Get,
            OperationArg::Exists => Operation::Exists,
            OperationArg::Children => Operation::Children,
            OperationArg::Set => Operation::Set,
            OperationArg::Create => Operation::Create,
            OperationArg::Delete => Operation::Delete,
            OperationArg::Multi => Operation::Multi,
            OperationArg::Mixed => Operation::Mixed {
                writes_percent: self.writes,
            },
            OperationArg::Clickhouse => Operation::ClickHouse,
            OperationArg::Fanout => Operation::Fanout,
            OperationArg::Storm => Operation::Storm,
            OperationArg::Churn => Operation::Churn,
            OperationArg::Watches => Operation::Watches,
            OperationArg::Fill => Operation::Fill,
        };
        let defaults = BenchConfig::new(server, operation);
        let root = self.root.as_ref().unwrap_or(&defaults.root);
        Ok(BenchConfig {
            connections: self.connections.unwrap_or(defaults.connections),
            outstanding: self.outstanding.unwrap_or(defaults.outstanding),
            rate: self.rate,
            size: self
                .size
                .map_or(Ok(defaults.size), usize::try_from)
                .context("--size is too large")?,
            keys: self.keys.unwrap_or(defaults.keys),
            depth: self.depth,
            per_parent: self.per_parent.unwrap_or(defaults.per_parent),
            path_length: self.path_length,
            multi: self.multi,
            sessions: self.sessions,
            abandon: self.abandon,
            rounds: self.rounds,
            timeout_ms: timeout
                .as_millis()
                .try_into()
                .context("--timeout is too long")?,
            security: connection.security.clone(),
            warm_up: self.warm_up,
            duration: self.seconds,
            root: match connection.chroot() {
                // The plan rejects a relative root.
                Some(chroot) if root.starts_with('/') => format!("{chroot}{root}"),
                _ => root.clone(),
            },
            existing: self.existing,
            keep: self.keep,
            hold: self.hold,
            progress: self.progress || std::io::stderr().is_terminal(),
            ..defaults
        })
    }
}

/// Runs the benchmark. The exit code is 1 if any request failed.
pub(crate) fn run(args: BenchArgs) -> anyhow::Result<ExitCode> {
    let target = Target {
        config: args.config.as_deref(),
        servers: args.server.as_deref(),
        session: &args.session,
    };
    let mut connection = target.resolve(Reach::AllMembers)?;
    let is_srv = zooid_client::internal::is_srv(&connection.servers);
    if is_srv || args.server.is_none() && connection.servers.contains(',') {
        let member = crate::shared::executor::block_on(first_serving(
            &connection.servers,
            connection.security.tls.as_ref(),
        ))??;
        connection.servers = member.sample.address + connection.chroot().unwrap_or_default();
    }
    let plan = args.plan(&connection)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let report = |outcome: &BenchResult| {
        let text = if args.json {
            report::json(outcome)?
        } else {
            report::table(outcome)
        };
        Ok(output::print(&text)?)
    };
    let (end, ended) = tokio::sync::oneshot::channel();
    if plan.hold {
        // A read of standard input cannot be cancelled, so it gets its own thread.
        std::thread::spawn(move || {
            let _ = std::io::stdin().read_to_end(&mut Vec::new());
            let _ = end.send(());
        });
    }
    let held = async {
        let _ = ended.await;
    };
    let outcome = runtime.block_on(async {
        let outcome = zooid_bench::run_with_auth(&plan, &connection.auth, report, held).await;
        if outcome.is_err()
            && let Some((_, reason)) = diagnose_port(&plan.server, plan.security.tls.as_ref()).await
        {
            bail!("no session with {}: {reason}", plan.server);
        }
        outcome
    })?;
    Ok(if outcome.errors.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
