//! Closed-loop load: each connection keeps a fixed number of requests in flight.

use crate::connection::{CLOSED, Connection, SessionConnector};
use crate::frames::RequestSource;
use crate::outcome::{BenchResult, RequestCategory, ResultCollector, cpu};
use crate::plan::BenchConfig;
use crate::progress::Progress;
use crate::{RESPONSE_TIMEOUT, with_timeout};
use anyhow::Context;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use zooid_proto::client::xid;

pub(crate) async fn run<S: RequestSource>(
    plan: &BenchConfig,
    target: &SessionConnector,
    progress: &Progress,
    source: impl Fn(usize) -> S,
) -> anyhow::Result<BenchResult> {
    let mut connections = Vec::new();
    for _ in 0..plan.connections {
        connections.push(Connection::open(target).await?);
    }
    let from = Instant::now() + plan.warm_up;
    let collector = Arc::new(ResultCollector::new(from, from + plan.duration));
    let mut tasks = JoinSet::new();
    for (number, connection) in connections.into_iter().enumerate() {
        let frames = source(number);
        let each = ClosedLoopWorker {
            number,
            outstanding: plan.outstanding,
            collector: collector.clone(),
            progress: progress.share(),
        };
        tasks.spawn(each.run(connection, frames));
    }
    let limit = plan.warm_up + plan.duration + RESPONSE_TIMEOUT;
    let cpu = tokio::spawn(cpu_between(from, collector.to));
    with_timeout("load", limit, async {
        while let Some(done) = tasks.join_next().await {
            done??.close().await?;
        }
        Ok(())
    })
    .await?;
    let mut outcome = collector.outcome();
    outcome.cpu = cpu.await?;
    Ok(outcome)
}

/// Measures this process's CPU time over an interval.
pub(crate) async fn cpu_between(from: Instant, to: Instant) -> Duration {
    tokio::time::sleep_until(from.into()).await;
    let before = cpu();
    tokio::time::sleep_until(to.into()).await;
    cpu() - before
}

struct ClosedLoopWorker {
    number: usize,
    outstanding: usize,
    collector: Arc<ResultCollector>,
    progress: Progress,
}

impl ClosedLoopWorker {
    async fn run(
        self,
        mut connection: Connection,
        mut frames: impl RequestSource,
    ) -> anyhow::Result<Connection> {
        let mut sent: VecDeque<(Instant, RequestCategory)> =
            VecDeque::with_capacity(2 * self.outstanding);
        let mut answered: Vec<(Instant, RequestCategory, i32)> =
            Vec::with_capacity(2 * self.outstanding);
        let mut output = Vec::new();
        loop {
            let now = Instant::now();
            if now < self.collector.to {
                while sent.len() < self.outstanding {
                    frames.next(&mut output, |class| sent.push_back((now, class)));
                }
            } else if sent.is_empty() {
                return Ok(connection);
            }
            connection.stream.send(&mut output).context(CLOSED)?;
            connection.fill().await?;
            let mut unasked = false;
            connection.replies.each(|head| {
                if head.xid == xid::NOTIFICATION {
                    return;
                }
                match sent.pop_front() {
                    Some((start, class)) => answered.push((start, class, head.err)),
                    None => unasked = true,
                }
            })?;
            anyhow::ensure!(!unasked, "the server sent a reply that matches no request");
            let replies = answered.drain(..);
            let counted = self.collector.add(self.number, Instant::now(), replies);
            self.progress.add(counted);
        }
    }
}
