//! Estimates the write outage of a switchover by timing writes that change nothing.

use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::Instant;
use zooid_client::{Client, Error};
use zooid_proto::reserved::LINKS;
use zooid_subtree::MAX_IN_FLIGHT;

use crate::session::rejected_set;
use crate::verify::POLL_INTERVAL;

/// The number of consecutive requests to each side while the source is fenced, apart from the comparison.
const ROUND_TRIPS: u32 = 10;

/// Adds the fixed steps, and the deletion of `ephemerals` copies, to the time of the last comparison.
pub(crate) async fn estimate(
    source: &Client,
    target: &Client,
    comparison: Duration,
    ephemerals: usize,
) -> anyhow::Result<Duration> {
    let latency = time_writes(source, 1).await? + time_writes(target, 1).await?;
    let sample = ephemerals.min(MAX_IN_FLIGHT);
    let batches = ephemerals as f64 / sample.max(1) as f64;
    let deletion = time_writes(target, sample).await?.mul_f64(batches);
    Ok(comparison + latency * ROUND_TRIPS + POLL_INTERVAL + deletion)
}

/// Times concurrent writes. A rejected write is logged and replicated like any other.
async fn time_writes(client: &Client, count: usize) -> anyhow::Result<Duration> {
    let (start, mut writes) = (Instant::now(), JoinSet::new());
    for _ in 0..count {
        let client = client.clone();
        writes.spawn(async move { client.multi(&rejected_set(LINKS, b"")).await });
    }
    for result in writes.join_all().await {
        if let Err(error @ Error::Lost { .. }) = result {
            return Err(error).context("cannot measure the write latency");
        }
    }
    Ok(start.elapsed())
}
