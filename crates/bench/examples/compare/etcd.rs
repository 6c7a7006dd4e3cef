//! Generates closed-loop load on etcd's v3 gRPC API, with one HTTP/2 stream per request in flight.
//!
//! A write is a `Put`. A read is a serializable `Range` of one key, which a member answers locally, as in ZooKeeper.

use anyhow::{Context, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use hdrhistogram::Histogram;
use http::header::CONTENT_TYPE;
use http::{Request, Uri};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use zooid_bench::outcome::histogram;
use zooid_bench::{BenchConfig, BenchResult, Operation};
use zooid_proto::random::SplitMix64;

/// The protobuf tags of `key` and `value` in `PutRequest`. `RangeRequest` has the same tag for `key`.
const KEY_TAG: u8 = 0x0a;
const VALUE_TAG: u8 = 0x12;

/// The field `serializable = true` of `RangeRequest`.
const SERIALIZABLE: [u8; 2] = [0x38, 1];

/// The number of `Put` requests in flight while the keys are created.
const FILL_CONCURRENCY: usize = 100;

/// How long to wait for an unresponsive server.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone)]
struct KvClient {
    sender: SendRequest<Bytes>,
    put: Uri,
    range: Uri,
}

impl KvClient {
    async fn connect(address: &str) -> anyhow::Result<KvClient> {
        let socket = TcpStream::connect(address).await;
        let socket = socket.with_context(|| format!("cannot reach {address}"))?;
        socket.set_nodelay(true)?;
        let (sender, connection) = h2::client::handshake(socket).await?;
        // A connection error also fails the requests in flight, which report it.
        tokio::spawn(connection);
        let method = |name| format!("http://{address}/etcdserverpb.KV/{name}").parse();
        Ok(KvClient {
            sender,
            put: method("Put")?,
            range: method("Range")?,
        })
    }

    async fn put(&self, key: &str, value: &[u8]) -> anyhow::Result<()> {
        let message = [field(KEY_TAG, key.as_bytes()), field(VALUE_TAG, value)].concat();
        self.call(&self.put, &message).await.map(drop)
    }

    /// Reads a key, and returns the size of the response.
    async fn get(&self, key: &str) -> anyhow::Result<usize> {
        let mut message = field(KEY_TAG, key.as_bytes());
        message.extend(SERIALIZABLE);
        self.call(&self.range, &message).await
    }

    /// Makes a unary call, and returns the size of the response.
    async fn call(&self, method: &Uri, message: &[u8]) -> anyhow::Result<usize> {
        let request = Request::post(method)
            .header(CONTENT_TYPE, "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let mut sender = self.sender.clone().ready().await?;
        let (response, mut stream) = sender.send_request(request, false)?;
        // A message is preceded by its compression flag and its length.
        let length = u32::try_from(message.len())?.to_be_bytes();
        stream.send_data([&[0], &length[..], message].concat().into(), true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut bytes = 0;
        while let Some(chunk) = body.data().await {
            let length = chunk?.len();
            body.flow_control().release_capacity(length)?;
            bytes += length;
        }
        // A call that fails at once has its status in the headers.
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        let is_ok = trailers.get("grpc-status").is_some_and(|code| code == "0");
        ensure!(is_ok, "{method} failed: {trailers:?}");
        Ok(bytes)
    }
}

/// Encodes a length-delimited protobuf field.
fn field(tag: u8, bytes: &[u8]) -> Vec<u8> {
    let (mut out, mut length) = (vec![tag], bytes.len());
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(bytes);
    out
}

fn key(plan: &BenchConfig, number: usize) -> String {
    format!("{}/k{number}", plan.root)
}

/// Creates the plan's keys and runs its operation.
pub(crate) async fn run(plan: BenchConfig) -> anyhow::Result<BenchResult> {
    let limit = plan.warm_up + plan.duration + RESPONSE_TIMEOUT;
    let measured = tokio::time::timeout(limit, measure(Arc::new(plan))).await;
    measured.context("etcd has stopped responding")?
}

async fn measure(plan: Arc<BenchConfig>) -> anyhow::Result<BenchResult> {
    let mut clients = Vec::new();
    for address in plan.server.split(',').cycle().take(plan.connections) {
        clients.push(KvClient::connect(address).await?);
    }
    fill(&plan, &clients[0]).await?;
    let from = Instant::now() + plan.warm_up;
    let mut workers = JoinSet::new();
    for number in 0..plan.connections * plan.outstanding {
        let client = clients[number % clients.len()].clone();
        let window = from..from + plan.duration;
        workers.spawn(work(plan.clone(), client, number, window));
    }
    let (mut reads_us, mut writes_us) = (histogram(), histogram());
    while let Some(samples) = workers.join_next().await {
        for (is_write, latency) in samples?? {
            let latencies: &mut Histogram<u64> = match is_write {
                true => &mut writes_us,
                false => &mut reads_us,
            };
            latencies.saturating_record(latency.as_micros() as u64);
        }
    }
    let requests = reads_us.len() + writes_us.len();
    Ok(BenchResult {
        requests,
        in_all: requests,
        errors: BTreeMap::new(),
        elapsed: plan.duration,
        reads_us,
        writes_us,
        late_us: None,
        // Not measured.
        cpu: Duration::ZERO,
        more: Vec::new(),
    })
}

async fn fill(plan: &Arc<BenchConfig>, client: &KvClient) -> anyhow::Result<()> {
    let mut tasks = JoinSet::new();
    for first in 0..FILL_CONCURRENCY {
        let (plan, client) = (plan.clone(), client.clone());
        tasks.spawn(async move {
            let value = vec![b'x'; plan.size];
            for number in (first..plan.keys).step_by(FILL_CONCURRENCY) {
                client.put(&key(&plan, number), &value).await?;
            }
            anyhow::Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect()
}

/// Keeps one request in flight. For each one that is answered within `window`, returns whether it was a write, and its
/// latency.
async fn work(
    plan: Arc<BenchConfig>,
    client: KvClient,
    number: usize,
    window: Range<Instant>,
) -> anyhow::Result<Vec<(bool, Duration)>> {
    let value = vec![b'x'; plan.size];
    let mut random = SplitMix64(number as u64);
    let mut samples = Vec::new();
    for count in 0u64.. {
        let key = match plan.operation {
            Operation::Create => format!("{}/c{number}-{count}", plan.root),
            _ => key(&plan, (random.next_u64() % plan.keys as u64) as usize),
        };
        let is_write = match plan.operation {
            Operation::Mixed { writes_percent } => random.next_u64() % 100 < writes_percent.into(),
            _ => true,
        };
        let start = Instant::now();
        let has_value = match is_write {
            true => client.put(&key, &value).await.map(|()| true)?,
            false => client.get(&key).await? > value.len(),
        };
        let end = Instant::now();
        if end >= window.end {
            break;
        }
        // During the warm-up, a follower may not have applied the new keys yet.
        if end >= window.start {
            ensure!(has_value, "the response for {key} has no value");
            samples.push((is_write, end - start));
        }
    }
    Ok(samples)
}
