//! Computes rates, latencies and the busiest paths and clients from two samples of an ensemble.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use zooid_proto::address;

use crate::ensemble::MemberSample;
use crate::reports::report::ServerReport;
use crate::survey::Survey;

const MAX_RANKED: usize = 100;

/// The stages of a write in Zooid, in order.
const STAGES: [&str; 5] = ["queue", "disk", "quorum", "apply", "reply"];
/// The closest equivalents among Apache ZooKeeper's summaries, which are in ms.
const JAVA_SUMMARIES: [(&str, &str); 4] = [
    ("read", "readlatency"),
    ("write", "updatelatency"),
    ("disk", "fsynctime"),
    ("quorum", "quorum_ack_latency"),
];

/// The activity of an ensemble during one interval.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Activity {
    /// The length of the interval.
    pub seconds: f64,
    /// The activity of each member.
    pub members: Vec<MemberActivity>,
    /// The members that do not allow `mntr`.
    pub refused: Vec<String>,
    /// The write latency by stage, over all members.
    pub stages: Vec<StageLatency>,
    /// The busiest paths, in descending order.
    pub paths: Vec<PathRate>,
    /// The busiest client hosts, in descending order.
    pub clients: Vec<ClientRate>,
    /// The sessions with the most watches, in descending order.
    pub watchers: Vec<SessionWatchCount>,
}

/// The activity of one member. A rate is `None` if its counter is unavailable or was reset.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MemberActivity {
    /// The server ID.
    pub id: Option<i64>,
    /// The client address.
    pub address: String,
    /// The role, if the member is serving.
    pub role: Option<String>,
    /// Why the member has no role.
    #[serde(rename = "trouble")]
    pub error: Option<String>,
    /// Whether the member could not be queried, as opposed to being down.
    #[serde(skip)]
    pub is_unknown: bool,
    /// The replication lag in transactions.
    pub lag: Option<i64>,
    /// Requests received.
    pub requests_per_second: Option<f64>,
    /// Bytes received.
    pub bytes_in_per_second: Option<f64>,
    /// Bytes sent.
    pub bytes_out_per_second: Option<f64>,
    /// Requests in flight.
    pub outstanding: Option<i64>,
    /// Client connections.
    pub connections: u64,
}

/// The latency of one stage of request processing.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct StageLatency {
    /// The name of the stage.
    #[serde(rename = "stage")]
    pub name: &'static str,
    /// Requests that passed the stage.
    pub per_second: f64,
    /// The mean latency.
    pub mean_ms: f64,
    /// An upper bound of the 99th percentile. Apache ZooKeeper does not provide it.
    pub p99_ms: Option<f64>,
}

/// The request rate of a path.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PathRate {
    /// The path.
    pub path: String,
    /// `read` or `write`.
    pub kind: String,
    /// The rate over all members.
    pub requests_per_second: f64,
}

/// The request rate of a client host.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ClientRate {
    /// The host's address.
    pub client: String,
    /// The rate over all members.
    pub requests_per_second: f64,
}

/// The watch count of a session.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct SessionWatchCount {
    /// The session ID.
    pub session: String,
    /// The client's address and port.
    pub client: String,
    /// The number of watched paths.
    pub watches: f64,
}

/// The earlier and the later report of a member.
type ReportPair<'a> = (&'a ServerReport, &'a ServerReport);

/// Compares two samples that were taken `seconds` apart.
pub fn between(before: &Survey, after: &Survey, seconds: f64) -> Activity {
    let earlier = |member: &MemberSample| {
        let same = before
            .members
            .iter()
            .find(|one| one.address == member.address);
        same?.report.as_ref().ok()
    };
    let pairs = (after.serving()).filter_map(|(member, report)| Some((earlier(member)?, report)));
    let pairs: Vec<ReportPair<'_>> = pairs.collect();
    let members = after.members.iter();
    let refused = after.serving().filter(|(_, one)| one.metrics.is_refused());
    let paths = rank(after, "hot_path_requests_per_second", ["path", "kind"]);
    let watchers = rank(after, "session_watches", ["session", "client"]);
    Activity {
        seconds,
        members: members
            .map(|one| MemberActivity::new(after, one, earlier(one), seconds))
            .collect(),
        refused: refused
            .map(|(member, _)| match member.id {
                Some(id) => format!("server.{id}"),
                None => member.address.clone(),
            })
            .collect(),
        stages: stages(&pairs, seconds),
        paths: paths
            .map(|([path, kind], requests_per_second)| PathRate {
                path,
                kind,
                requests_per_second,
            })
            .collect(),
        clients: clients(after, &pairs, seconds),
        watchers: watchers
            .map(|([session, client], watches)| SessionWatchCount {
                session,
                client,
                watches,
            })
            .collect(),
    }
}

impl MemberActivity {
    fn new(
        survey: &Survey,
        member: &MemberSample,
        before: Option<&ServerReport>,
        seconds: f64,
    ) -> MemberActivity {
        let report = member.report.as_ref().ok();
        let rate = |name: &str| {
            let increase = report?.metric(name)? - before?.metric(name)?;
            (increase >= 0 && seconds > 0.0).then(|| increase as f64 / seconds)
        };
        MemberActivity {
            id: member.id,
            address: member.address.clone(),
            role: report.map(|report| report.mode.clone()),
            error: member.report.as_ref().err().map(ToString::to_string),
            is_unknown: member.is_unknown(),
            lag: survey.lag_of(member),
            requests_per_second: rate("packets_received"),
            bytes_in_per_second: rate("bytes_received_count"),
            bytes_out_per_second: rate("response_bytes"),
            outstanding: report
                .and_then(|one| one.metric("outstanding_requests").or(one.outstanding)),
            connections: report.map_or(0, |report| report.connections),
        }
    }
}

/// Returns the increase of a counter, summed over all members.
fn increase(pairs: &[ReportPair<'_>], name: &str) -> f64 {
    let increases = pairs.iter().filter_map(|(before, after)| {
        let value = |report: &ServerReport| report.metrics.get()?.float(name);
        Some((value(after)? - value(before).unwrap_or(0.0)).max(0.0))
    });
    increases.sum()
}

fn stages(pairs: &[ReportPair<'_>], seconds: f64) -> Vec<StageLatency> {
    let stage = |name, count: f64, sum_ms: f64, p99_ms| {
        (count > 0.0).then(|| StageLatency {
            name,
            per_second: count / seconds.max(f64::MIN_POSITIVE),
            mean_ms: sum_ms / count,
            p99_ms,
        })
    };
    let zooid = STAGES.into_iter().filter_map(|name| {
        let part = |part| {
            increase(
                pairs,
                &format!("request_stage_seconds_{part}{{stage=\"{name}\"}}"),
            )
        };
        stage(
            name,
            part("count"),
            part("sum") * 1000.0,
            p99_ms(pairs, name),
        )
    });
    let zooid: Vec<StageLatency> = zooid.collect();
    if !zooid.is_empty() {
        return zooid;
    }
    let java = JAVA_SUMMARIES.into_iter().filter_map(|(name, summary)| {
        let part = |part| increase(pairs, &format!("{part}_{summary}"));
        stage(name, part("cnt"), part("sum"), None)
    });
    java.collect()
}

/// Returns the lowest bucket bound that covers 99 % of the interval's observations.
fn p99_ms(pairs: &[ReportPair<'_>], stage: &str) -> Option<f64> {
    // Positive floats sort in the order of their bits.
    let mut buckets: BTreeMap<u64, f64> = BTreeMap::new();
    let metrics = pairs.iter().filter_map(|(_, after)| after.metrics.get());
    for (name, labels) in metrics.flat_map(|all| all.series("request_stage_seconds_bucket")) {
        if labels.get("stage").is_some_and(|one| one == stage) {
            let bound: f64 = labels.get("le")?.parse().ok()?;
            let bucket = buckets.entry(bound.to_bits());
            bucket.or_insert_with(|| increase(pairs, name));
        }
    }
    let total = *buckets.values().next_back()?;
    let (bound, _) = buckets.iter().find(|(_, count)| **count >= total * 0.99)?;
    Some(f64::from_bits(*bound) * 1000.0).filter(|bound| total > 0.0 && bound.is_finite())
}

/// Sums a gauge over all members by the given labels, and returns the largest values.
fn rank<const N: usize>(
    survey: &Survey,
    metric: &str,
    labels: [&str; N],
) -> impl Iterator<Item = ([String; N], f64)> + use<N> {
    let mut sums = BTreeMap::new();
    for metrics in survey.serving().filter_map(|(_, one)| one.metrics.get()) {
        for (name, mut values) in metrics.series(metric) {
            let key = labels.map(|label| values.remove(label).unwrap_or_default());
            *sums.entry(key).or_default() += metrics.float(name).unwrap_or(0.0);
        }
    }
    largest(sums)
}

fn largest<K>(sums: BTreeMap<K, f64>) -> impl Iterator<Item = (K, f64)> {
    let mut entries: Vec<(K, f64)> = sums.into_iter().filter(|(_, sum)| *sum > 0.0).collect();
    // Rounding keeps nearly equal entries in name order, so that the display does not flicker.
    entries.sort_by_key(|(_, sum)| Reverse(sum.round() as u64));
    entries.into_iter().take(MAX_RANKED)
}

/// Returns the busiest clients: from Zooid's metrics, or else from the counters in Apache ZooKeeper's `cons`.
fn clients(survey: &Survey, pairs: &[ReportPair<'_>], seconds: f64) -> Vec<ClientRate> {
    let rate = |([client], requests_per_second): ([String; 1], f64)| ClientRate {
        client,
        requests_per_second,
    };
    let zooid = rank(survey, "hot_client_requests_per_second", ["client"]);
    let zooid: Vec<ClientRate> = zooid.map(rate).collect();
    if !zooid.is_empty() || seconds <= 0.0 {
        return zooid;
    }
    let mut sums = BTreeMap::new();
    for (before, after) in pairs.iter().filter(|(_, after)| !after.kind.is_zooid()) {
        let (Some(before), Some(after)) = (before.clients.get(), after.clients.get()) else {
            continue;
        };
        let earlier: BTreeMap<&str, u64> = (before.connections.iter())
            .filter_map(|one| Some((one.client.as_str(), one.number("recved")?)))
            .collect();
        for connection in &after.connections {
            let client = connection.client.as_str();
            let received = connection.number("recved").unwrap_or(0);
            let requests = received.saturating_sub(earlier.get(client).copied().unwrap_or(0));
            let host = client.rsplit_once(':').map_or(client, |(host, _)| host);
            let host = address::without_brackets(host).to_owned();
            *sums.entry([host]).or_default() += requests as f64 / seconds;
        }
    }
    largest(sums).map(rate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{change, ensemble, set_metric, stop};

    fn activity(before: Survey, now: Survey) -> Activity {
        between(&before, &now, 2.0)
    }

    #[test]
    fn counters_become_rates() {
        let (mut before, mut now) = (ensemble(), ensemble());
        set_metric(&mut before, 1, "packets_received", "100");
        set_metric(&mut now, 1, "packets_received", "300");
        // It was restarted in between.
        set_metric(&mut before, 2, "packets_received", "100");
        set_metric(&mut now, 2, "packets_received", "3");
        stop(&mut now, 4);
        let activity = activity(before, now);
        let requests: Vec<_> = activity
            .members
            .iter()
            .map(|one| one.requests_per_second)
            .collect();
        assert_eq!(requests, [Some(100.0), None, None, None]);
        assert!(activity.members[3].error.is_some());
        assert!(activity.refused.is_empty());
    }

    #[test]
    fn stages_cover_only_the_interval() {
        let (mut before, mut now) = (ensemble(), ensemble());
        let bucket =
            |le: &str| format!("request_stage_seconds_bucket{{stage=\"disk\",le=\"{le}\"}}");
        for (sample, all, slow) in [(&mut before, 10, 9), (&mut now, 210, 9)] {
            set_metric(sample, 3, &bucket("0.001"), &slow.to_string());
            set_metric(sample, 3, &bucket("0.01"), &all.to_string());
            set_metric(sample, 3, &bucket("+Inf"), &all.to_string());
            let name = |end: &str| format!("request_stage_seconds_{end}{{stage=\"disk\"}}");
            set_metric(sample, 3, &name("count"), &all.to_string());
            set_metric(
                sample,
                3,
                &name("sum"),
                &(f64::from(all) * 0.005).to_string(),
            );
        }
        let activity = activity(before, now);
        let [disk] = activity.stages.as_slice() else {
            panic!("{:?}", activity.stages);
        };
        assert_eq!((disk.name, disk.per_second), ("disk", 100.0));
        assert_eq!((disk.mean_ms.round(), disk.p99_ms), (5.0, Some(10.0)));
    }

    #[test]
    fn busy_paths_are_summed_over_members() {
        let mut now = ensemble();
        let path =
            |path: &str| format!("hot_path_requests_per_second{{path=\"{path}\",kind=\"write\"}}");
        set_metric(&mut now, 1, &path("/a"), "5");
        set_metric(&mut now, 2, &path("/a"), "7.5");
        set_metric(&mut now, 2, &path("/b"), "9");
        let paths = activity(ensemble(), now).paths;
        assert_eq!(
            (paths[0].path.as_str(), paths[0].requests_per_second),
            ("/a", 12.5)
        );
        assert_eq!(paths[1].path, "/b");
    }

    #[test]
    fn java_clients_are_counted_by_address() {
        let clients = |received: u64| {
            let line = |port: u16| {
                format!(" /10.0.0.7:{port}[1](queued=0,recved={received},sent=1,sid=0x1,to=4000)\n")
            };
            crate::reports::report::Clients::parse(&(line(1) + &line(2)))
        };
        let (mut before, mut now) = (ensemble(), ensemble());
        for (sample, received) in [(&mut before, 10), (&mut now, 110)] {
            change(sample, 1, |report| {
                report.clients =
                    crate::reports::report::FourLetterReply::Received(clients(received));
            });
        }
        let found = activity(before, now).clients;
        assert_eq!(
            (found[0].client.as_str(), found[0].requests_per_second),
            ("10.0.0.7", 100.0)
        );
    }
}
