//! A load generator for any ZooKeeper server.
//!
//! - [`plan`]: the workload and the tree layout
//! - `closed`: a fixed number of requests in flight; `open`: requests on a fixed schedule
//! - [`application`]: a mix of requests that resembles an application; `clickhouse`: that of ClickHouse
//! - `fanout`, `sessions`, `watches`: workloads with many watchers, sessions or watches
//! - `nodes`: setup and cleanup of the tree
//! - `frames`, `wire`: pre-encoded requests and header-only reply parsing, which keep the generator cheaper than the
//!   server
//! - [`echo`]: a stateless server that gives an upper bound on performance
//! - [`outcome`]: the results, including the generator's own CPU time; [`report`]: their presentation

#![allow(missing_docs)]

pub mod application;
mod clickhouse;
mod closed_loop;
mod connection;
pub mod echo;
mod fanout;
mod frames;
mod nodes;
mod open_loop;
pub mod outcome;
pub mod plan;
mod platform;
mod progress;
pub mod report;
mod sessions;
mod watches;

use anyhow::{Context, bail};
use clickhouse::ClickHouseSession;
use connection::{Connection, SessionConnector};
use frames::{RequestGenerator, RequestSource, WorkloadTemplates};
pub use outcome::BenchResult;
pub use plan::{BenchConfig, Operation};
use progress::Progress;
use std::hash::{BuildHasher as _, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for an unresponsive server.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a plan: creates its nodes, generates the load and passes the outcome to `report`. Then waits for `held` if the
/// plan holds its sessions, and removes the nodes.
///
/// Fails if the server is unreachable, rejects the setup or closes a connection. Error replies to the load itself are
/// counted instead.
pub async fn run(
    plan: &BenchConfig,
    report: impl FnOnce(&BenchResult) -> anyhow::Result<()>,
    held: impl Future<Output = ()>,
) -> anyhow::Result<BenchResult> {
    run_with_auth(plan, &[], report, held).await
}

/// Like [`run`], but every session first sends an `addAuth` request for each scheme and credential in `auth`.
pub async fn run_with_auth(
    plan: &BenchConfig,
    auth: &[(String, Vec<u8>)],
    report: impl FnOnce(&BenchResult) -> anyhow::Result<()>,
    held: impl Future<Output = ()>,
) -> anyhow::Result<BenchResult> {
    plan.check()?;
    let target = Arc::new(SessionConnector::new(plan, auth).await?);
    // Connect first, so that a wrong address fails immediately.
    Connection::open(&target)
        .await
        .with_context(|| format!("no session with {}", plan.server))?
        .close()
        .await?;
    let progress = Progress::start(plan.progress);
    let outcome = load(plan, &target, &progress, report, held).await;
    let cleaned = if plan.keeps() {
        Ok(())
    } else {
        nodes::remove(&target, &plan.root, &progress).await
    };
    progress.stop();
    let outcome = outcome?;
    cleaned.with_context(|| format!("cannot remove the benchmark's nodes at {}", plan.root))?;
    Ok(outcome)
}

async fn load(
    plan: &BenchConfig,
    target: &Arc<SessionConnector>,
    progress: &Progress,
    report: impl FnOnce(&BenchResult) -> anyhow::Result<()>,
    held: impl Future<Output = ()>,
) -> anyhow::Result<BenchResult> {
    let mut open = Vec::new();
    let outcome = generate(plan, target, progress, &mut open).await?;
    report(&outcome)?;
    if plan.hold {
        sessions::hold(&mut open, held).await?;
    }
    sessions::close(open, plan.connections).await?;
    Ok(outcome)
}

/// Creates the nodes and runs the workload. `open` receives the sessions that outlive it.
///
/// Boxing compiles the future in this crate. An `async fn` is compiled in its caller's, which may be unoptimised.
fn generate<'a>(
    plan: &'a BenchConfig,
    target: &'a Arc<SessionConnector>,
    progress: &'a Progress,
    open: &'a mut Vec<Connection>,
) -> Pin<Box<dyn Future<Output = anyhow::Result<BenchResult>> + Send + 'a>> {
    Box::pin(async move {
        if plan.creates_nodes() {
            nodes::create_nodes(plan, target, progress).await?;
        }
        progress.phase("load");
        match plan.operation {
            Operation::Fill => nodes::fill(plan, target, progress).await,
            Operation::Fanout => fanout::run(plan, target, progress).await,
            Operation::Storm => sessions::storm(plan, target, progress, open).await,
            Operation::Churn => sessions::churn(plan, target, progress).await,
            Operation::Watches => watches::run(plan, target, progress, open).await,
            Operation::ClickHouse => {
                let (shared, seeds) = (Arc::new(plan.clone()), RandomState::new());
                let source =
                    |number| ClickHouseSession::new(shared.clone(), seeds.hash_one(number));
                send(plan, target, progress, source).await
            }
            _ => {
                let parts = WorkloadTemplates::new(plan);
                send(plan, target, progress, |number| {
                    RequestGenerator::new(&parts, number)
                })
                .await
            }
        }
    })
}

/// Sends the requests that `source` provides for each connection number, at the plan's rate if it has one.
async fn send<S: RequestSource>(
    plan: &BenchConfig,
    target: &SessionConnector,
    progress: &Progress,
    source: impl Fn(usize) -> S,
) -> anyhow::Result<BenchResult> {
    match plan.rate {
        Some(_) => open_loop::run(plan, target, progress, source).await,
        None => closed_loop::run(plan, target, progress, source).await,
    }
}

/// Applies the timeout `limit` to an operation, and names the operation in the error.
async fn with_timeout<T>(
    what: &str,
    limit: Duration,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    match tokio::time::timeout(limit, work).await {
        Ok(done) => done,
        Err(_) => bail!("{what}: the server has stopped responding"),
    }
}
