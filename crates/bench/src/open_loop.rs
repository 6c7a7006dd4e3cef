//! Open-loop load: requests are sent on a fixed schedule, and latency is measured from the scheduled time. A server
//! stall therefore counts against every request due during it, which avoids coordinated omission.

use crate::closed_loop::cpu_between;
use crate::connection::{CLOSED, Connection, ReplyBuffer, SessionConnector};
use crate::frames::RequestSource;
use crate::outcome::{BenchResult, RequestCategory, ResultCollector, histogram};
use crate::plan::BenchConfig;
use crate::progress::Progress;
use crate::{RESPONSE_TIMEOUT, with_timeout};
use anyhow::Context;
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use zooid_client::Stream;

/// The pacer's minimum sleep. Requests that become due during it are sent together.
const MIN_SLEEP: Duration = Duration::from_micros(20);

/// The pacer's timer slack in nanoseconds. The system default is 50,000.
const TIMER_SLACK_NS: u64 = 1_000;

/// How long the pacer waits before retrying a blocked connection.
const BLOCKED_RETRY_DELAY: Duration = Duration::from_millis(1);

struct PacedConnection {
    stream: Mutex<Stream>,
    /// The scheduled time and class of each request in flight, in order.
    sent: Mutex<VecDeque<(Instant, RequestCategory)>>,
}

pub(crate) async fn run<S: RequestSource>(
    plan: &BenchConfig,
    target: &SessionConnector,
    progress: &Progress,
    source: impl Fn(usize) -> S,
) -> anyhow::Result<BenchResult> {
    let (mut lanes, mut tasks) = (Vec::new(), JoinSet::new());
    let mut connections = Vec::new();
    for _ in 0..plan.connections {
        connections.push(Connection::open(target).await?);
    }
    let begin = Instant::now();
    let from = begin + plan.warm_up;
    let collector = Arc::new(ResultCollector::new(from, from + plan.duration));
    let done = Arc::new(AtomicBool::new(false));
    for (number, connection) in connections.into_iter().enumerate() {
        let lane = Arc::new(PacedConnection {
            stream: Mutex::new(connection.stream),
            sent: Mutex::default(),
        });
        lanes.push(lane.clone());
        let (collector, progress, done) = (collector.clone(), progress.share(), done.clone());
        tasks.spawn(async move {
            read(
                number,
                &lane,
                connection.replies,
                &collector,
                &progress,
                &done,
            )
            .await
        });
    }
    let pacer = RequestPacer {
        frames: (0..lanes.len()).map(source).collect(),
        output: vec![Vec::new(); lanes.len()],
        connections: lanes,
        rate: plan.rate.expect("only a plan with a rate is paced"),
        late_us: histogram(),
    };
    let cpu = tokio::spawn(cpu_between(from, collector.to));
    let paced = collector.clone();
    let finished = done.clone();
    // Use a thread, because the runtime's timer has millisecond resolution.
    let thread = std::thread::Builder::new()
        .name("pacer".into())
        .spawn(move || {
            let late = pacer.run(begin, &paced);
            finished.store(true, Ordering::Release);
            late
        })?;
    let limit = plan.warm_up + plan.duration + RESPONSE_TIMEOUT;
    with_timeout("load", limit, async {
        while let Some(ended) = tasks.join_next().await {
            ended??;
        }
        Ok(())
    })
    .await?;
    let late = thread.join().expect("the pacer does not panic")?;
    let mut outcome = collector.outcome();
    outcome.late_us = Some(late);
    outcome.cpu = cpu.await?;
    Ok(outcome)
}

async fn read(
    number: usize,
    lane: &PacedConnection,
    mut replies: ReplyBuffer,
    collector: &ResultCollector,
    progress: &Progress,
    done: &AtomicBool,
) -> anyhow::Result<()> {
    let mut answered = Vec::new();
    loop {
        if done.load(Ordering::Acquire)
            && lane
                .sent
                .lock()
                .expect("the mutex is not poisoned")
                .is_empty()
        {
            return Ok(());
        }
        // Poll with a timeout, because the pacer does not signal when it finishes.
        let wait = tokio::time::timeout(Duration::from_millis(50), replies.arrive(&lane.stream));
        let Ok(arrived) = wait.await else { continue };
        arrived?;
        let now = Instant::now();
        let mut unasked = false;
        {
            let mut sent = lane.sent.lock().expect("the mutex is not poisoned");
            replies.each(|head| match sent.pop_front() {
                Some((due, class)) => answered.push((due, class, head.err)),
                None => unasked = true,
            })?;
        }
        anyhow::ensure!(!unasked, "the server sent a reply that matches no request");
        progress.add(collector.add(number, now, answered.drain(..)));
    }
}

struct RequestPacer<S> {
    connections: Vec<Arc<PacedConnection>>,
    frames: Vec<S>,
    /// Requests for each connection.
    output: Vec<Vec<u8>>,
    rate: f64,
    late_us: Histogram<u64>,
}

impl<S: RequestSource> RequestPacer<S> {
    fn run(
        mut self,
        begin: Instant,
        collector: &ResultCollector,
    ) -> anyhow::Result<Histogram<u64>> {
        // If this fails, requests are sent slightly later, which `late` reports.
        crate::platform::set_timer_slack(TIMER_SLACK_NS);
        let due = |count: u64| begin + Duration::from_secs_f64(count as f64 / self.rate);
        let mut touched = Vec::new();
        let mut count = 0;
        let mut next = due(0);
        while next < collector.to {
            let now = Instant::now();
            while next <= now && next < collector.to {
                let at = (count % self.connections.len() as u64) as usize;
                let mut sent = self.connections[at]
                    .sent
                    .lock()
                    .expect("the mutex is not poisoned");
                self.frames[at].next(&mut self.output[at], |class| {
                    sent.push_back((next, class));
                });
                drop(sent);
                if !touched.contains(&at) {
                    touched.push(at);
                }
                if next >= collector.from {
                    let late = now.saturating_duration_since(next).as_micros() as u64;
                    self.late_us.saturating_record(late.max(1));
                }
                count += 1;
                next = due(count);
                if touched.len() == self.connections.len() {
                    break;
                }
            }
            for at in std::mem::take(&mut touched) {
                if !flush(&self.connections[at].stream, &mut self.output[at])? {
                    touched.push(at);
                }
            }
            let wait = next.saturating_duration_since(Instant::now());
            if !touched.is_empty() {
                std::thread::sleep(BLOCKED_RETRY_DELAY.min(wait));
            } else if wait > MIN_SLEEP {
                std::thread::sleep(wait);
            }
        }
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        while !touched.is_empty() {
            anyhow::ensure!(
                Instant::now() < deadline,
                "the server is not accepting requests"
            );
            std::thread::sleep(BLOCKED_RETRY_DELAY);
            for at in std::mem::take(&mut touched) {
                if !flush(&self.connections[at].stream, &mut self.output[at])? {
                    touched.push(at);
                }
            }
        }
        Ok(self.late_us)
    }
}

/// Writes as much as the connection accepts. Returns true if nothing remains.
fn flush(stream: &Mutex<Stream>, output: &mut Vec<u8>) -> anyhow::Result<bool> {
    let mut stream = stream.lock().expect("the mutex is not poisoned");
    let sent = stream.send(output).and_then(|()| stream.try_flush());
    sent.context(CLOSED)
}
