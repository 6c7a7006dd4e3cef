//! Times exchanges of several messages, one at a time, whose cost is their round trips between the members.

use anyhow::Context;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use zooid_bench::outcome::histogram;
use zooid_bench::{BenchConfig, BenchResult};
use zooid_client::{Client, CreateMode, Options, acl};

#[derive(Debug, Clone, Copy)]
pub(crate) enum Exchange {
    /// A `sync`, and a read that is sent without waiting for it.
    Sync,
    /// A new connection, until it has resumed a session.
    Resume,
    /// From the deletion of an ephemeral node, until a watcher on the next server has the event.
    HandOver,
}

impl Exchange {
    pub(crate) fn named(name: &str) -> Option<Exchange> {
        match name {
            "sync" => Some(Exchange::Sync),
            "resume" => Some(Exchange::Resume),
            "hand-over" => Some(Exchange::HandOver),
            _ => None,
        }
    }
}

/// A session on each of the first two servers of a plan, or both on its only one.
struct Sessions {
    address: String,
    first: Client,
    second: Client,
    lock: String,
}

pub(crate) async fn run(exchange: Exchange, plan: &BenchConfig) -> anyhow::Result<BenchResult> {
    let mut addresses = plan.server.split(',').cycle();
    let (address, other) = addresses
        .next()
        .zip(addresses.next())
        .context("no server")?;
    let mut sessions = Sessions {
        address: address.to_owned(),
        first: Client::connect(address, Options::default()).await?,
        second: Client::connect(other, Options::default()).await?,
        lock: format!("{}-lock", plan.root),
    };
    let (from, mut latencies_us) = (Instant::now() + plan.warm_up, histogram());
    while from.elapsed() < plan.duration {
        let latency;
        (sessions, latency) = sessions.time(exchange).await?;
        if Instant::now() >= from {
            latencies_us.saturating_record(latency.as_micros() as u64);
        }
    }
    sessions.first.close().await;
    sessions.second.close().await;
    Ok(BenchResult {
        requests: latencies_us.len(),
        in_all: latencies_us.len(),
        errors: BTreeMap::new(),
        elapsed: plan.duration,
        reads_us: latencies_us,
        writes_us: histogram(),
        late_us: None,
        // Not measured.
        cpu: Duration::ZERO,
        more: Vec::new(),
    })
}

impl Sessions {
    async fn time(mut self, exchange: Exchange) -> anyhow::Result<(Sessions, Duration)> {
        let start;
        match exchange {
            Exchange::Sync => {
                start = Instant::now();
                tokio::try_join!(biased; self.first.sync("/"), self.first.get("/"))?;
            }
            Exchange::Resume => {
                let options = Options {
                    attach: Some(self.first.abandon().await),
                    ..Options::default()
                };
                start = Instant::now();
                self.first = Client::connect(&self.address, options).await?;
            }
            Exchange::HandOver => {
                let (holder, waiter) = (&self.first, &self.second);
                (holder.create(&self.lock, "", &acl::open(), CreateMode::Ephemeral)).await?;
                waiter.sync("/").await?;
                let (_, _, watch) = waiter.get_watch(&self.lock).await?;
                start = Instant::now();
                let event = async { watch.event().await.map(|_| start.elapsed()) };
                let ((), latency) = tokio::try_join!(holder.delete(&self.lock, None), event)?;
                return Ok((self, latency));
            }
        }
        Ok((self, start.elapsed()))
    }
}
