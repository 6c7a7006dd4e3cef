//! Defines the Zooid-specific metrics, which `/metrics` and `mntr zooid` report.

use crate::admin::metric_family::{Labels, MetricFamily, MetricType, Sample, histogram};
use crate::admin::metrics::MetricsSnapshot;
use crate::admin::ranking_metrics::{self as ranking, COST, DELAY, GROWTH};
use crate::admin::{
    capacity_metrics as capacity, connections, data_metrics as data, election_metrics as elections,
    sequences, subtree_metrics as subtrees,
};
use crate::net::tls_accept::max_handshakes;
use crate::resources::descriptors;
use crate::state::backup_metrics::BackupMetricsSnapshot;
use crate::storage::space;
use std::borrow::Cow;
use std::collections::HashMap;
use zooid_health::AccessReport;
use zooid_node::Demand;
use zooid_node::hottest::{Access, Hotspot, HotspotReport};
use zooid_node::limit_rules::has_unenforced_quota;
use zooid_node::operations::Traffic;
use zooid_node::stages::Stage;

/// A Zooid-specific metric.
pub struct ZooidMetric {
    pub name: &'static str,
    pub kind: MetricType,
    /// The label names, separated by commas.
    pub labels: &'static str,
    pub help: &'static str,
    pub(super) samples: fn(&MetricsSnapshot<'_>) -> Vec<Sample>,
}

macro_rules! own {
    ($($kind:ident $name:ident { $labels:literal }, $samples:expr, $help:expr;)*) => {
        /// All Zooid-specific metrics.
        pub const OWN: &[ZooidMetric] = &[$(ZooidMetric {
            name: stringify!($name),
            kind: MetricType::$kind,
            labels: $labels,
            help: $help,
            samples: $samples,
        }),*];
    };
}

own! {
    Histogram request_seconds { "kind" }, requests, "Request latency in this server, from reading the request to its reply. kind is read or write. Busy connections are sampled.";
    Histogram request_stage_seconds { "stage" }, stages, "Write latency by stage. queue: waiting for the core; disk: writing and syncing the local log; quorum: from proposal to commit (ensembles only); apply: from commit to reply; reply: until the connection picks up the reply. The disk stage measures every write; the others are sampled.";
    Counter operation_requests_total { "operation" }, |at| operations(at, |traffic| traffic.requests), "Client requests to this server, by operation.";
    Counter operation_request_bytes_total { "operation" }, |at| operations(at, |traffic| traffic.request_bytes), "Request bytes, by operation.";
    Counter operation_reply_bytes_total { "operation" }, |at| operations(at, |traffic| traffic.reply_bytes), "Reply bytes, by operation.";
    Gauge hot_path_requests_per_second { "path, kind" }, |at| paths(at, |hot| hot.requests), "Request rate of this server's busiest paths over the last 10 to 20 seconds, estimated under load. kind is read or write.";
    Gauge hot_path_bytes_per_second { "path, kind" }, |at| paths(at, |hot| hot.bytes), "Throughput of the busiest paths: reply bytes for reads, request bytes for writes.";
    Gauge hot_client_requests_per_second { "client" }, |at| clients(at, |hot| hot.requests), "Request rate of the busiest client addresses over the last 10 to 20 seconds, excluding pings.";
    Gauge hot_client_bytes_per_second { "client" }, |at| clients(at, |hot| hot.bytes), "Throughput of the busiest client addresses: reply bytes for reads, request bytes for writes.";
    Gauge hot_client_cost_per_second { "client" }, |at| ranking::clients(at, COST), "Work caused by the most expensive client addresses over the last 10 to 20 seconds. A small request costs 1.";
    Gauge hot_client_growth_bytes_per_second { "client" }, |at| ranking::clients(at, GROWTH), "Net bytes of paths and data added by the client addresses that add the most.";
    Gauge hot_client_delayed_connections { "client" }, |at| ranking::clients(at, DELAY), "Average number of an address's connections that wait for a rate limit or for their turn.";
    Gauge hot_subtree_cost_per_second { "path" }, |at| ranking::subtrees(at, COST), "Cost of this server's requests by subtree, excluding listed subtrees below it.";
    Gauge hot_subtree_growth_bytes_per_second { "path" }, |at| ranking::subtrees(at, GROWTH), "Net growth of the fastest-growing subtrees. Every member reports the writes of the whole ensemble.";
    Gauge client_limit_rules { "" }, limit_rules, "Active rules of `zooid limit` that throttle or block clients.";
    Gauge access_rules_fingerprint { "" }, |at| access(at, |it| it.fingerprint), "Equal on members that enforce the same users and login settings.";
    Gauge policy_has_access_rules { "" }, |at| access(at, |it| it.has_access_rules.into()), "1 if the replicated policy has users, login settings or subtree ACLs, which Apache ZooKeeper ignores.";
    Counter subtree_acl_denials_total { "path, mode" }, subtree_acl_denials, "Requests that each subtree ACL has denied on this server. mode is enforced, or trial for requests that it would have denied.";
    Gauge subtree_nodes { "path" }, |at| subtrees::gauges(at, |it| it.nodes), "Nodes at and below each path that has a quota or a subtree ACL.";
    Gauge subtree_data_bytes { "path" }, |at| subtrees::gauges(at, |it| it.bytes), "Data of those nodes.";
    Counter subtree_sampled_requests_total { "path, kind" }, subtrees::requests, "Requests to this server at and below that path, including failed ones. kind is read or write. Busy connections are sampled.";
    Gauge subtree_quota_nodes { "path" }, |at| subtrees::gauges(at, |it| it.node_limit), "The quota on subtree_nodes: the hard limit, or else the soft one.";
    Gauge subtree_quota_bytes { "path" }, |at| subtrees::gauges(at, |it| it.byte_limit), "The quota on subtree_data_bytes.";
    Gauge subtree_quota_used_ratio { "path" }, subtrees::ratios, "The used share of the nearer of those two limits. An empty path stands for the fullest unlisted quota.";
    Gauge subtree_quotas_unlisted { "" }, subtrees::unlisted, "Quotas without series of their own, because there are too many or their paths are private.";
    Gauge policy_fault { "" }, policy_fault, "1 if the replicated policy is invalid, this member cannot apply it or read its password file, or a run-time change overrides a stricter access setting.";
    Gauge client_connections_limit { "" }, connections_limit, "Number of connections at which new clients are refused: the lowest of maxCnxns, the clients' share of the open file limit, and what fits in memory.";
    Gauge client_addresses_at_limit { "" }, addresses_at_limit, "Client addresses that have maxClientCnxns connections, so that their next one is refused.";
    Gauge client_limit { "setting" }, |at| demands(at, |it| it.limit), "The value in effect of each enabled limit that Apache ZooKeeper lacks.";
    Gauge client_limit_demand { "setting" }, |at| demands(at, |it| it.required), "The lowest value of that limit that would affect no current client.";
    Gauge hard_quotas_unenforced { "" }, unenforced_quotas, "1 if a hard quota is set, but neither enforceQuota nor `zooid limit set quotas` enforces it.";
    Gauge session_watches { "session, client" }, watches, "Watched paths of the sessions with the most watches.";
    Gauge client_memory_bytes { "kind" }, |at| memory(at, |(used, _)| used), "Memory held for clients. kind is replies (unsent replies and events) or requests (large requests that are partly received or unanswered).";
    Gauge client_memory_limit_bytes { "kind" }, |at| memory(at, |(_, limit)| limit), "The limit on client_memory_bytes. Beyond it, large replies and requests are queued.";
    Gauge max_buffer_bytes { "" }, max_buffer, "The value of jute.maxbuffer, which must be the same on all members.";
    Gauge certificate_renewal_overdue { "key" }, overdue_renewals, "1 if a certificate that this server presents has less than 14 days and less than a quarter of its lifetime left. key is as in certificate_days_left.";
    Gauge sequence_numbers_left { "path" }, sequence_numbers, "Children that can still be created below a parent before its sequential creates fail. Only parents that have used three quarters of their 2^31 numbers are listed.";
    Gauge tree_memory_bytes { "" }, capacity::tree_bytes, "Estimated memory of the nodes, ACLs, sessions and their indexes.";
    Gauge tree_memory_limit_bytes { "" }, capacity::tree_limit, "This server's maxTreeBytes, or less if its measured memory requires that. Absent without a limit.";
    Gauge memory_used_bytes { "use" }, capacity::memory_uses, "Resident memory by its estimated use: tree, watches, replies, connections or other. Absent if the memory is not measured.";
    Gauge capacity_level { "resource" }, capacity::levels, "0 if this server has room, 1 if it is running low, 2 if it is full. resource is memory or disk.";
    Gauge capacity_alarm { "resource" }, capacity::alarms, "1 while writes are refused because no quorum has room.";
    Counter capacity_refused_writes_total { "" }, capacity::refused_writes, "Writes that this server refused because of a capacity alarm.";
    Gauge leader_id { "" }, |at| elections::leadership(at, |current| current.leader), "Server ID of the leader. Absent while this member has none.";
    Gauge leader_epoch { "" }, |at| elections::leadership(at, |current| current.epoch), "Epoch of that leader.";
    Gauge leader_priority { "" }, |at| elections::priority(at, |it| it.get().into()), "The value of leaderPriority on this member.";
    Gauge leader_priority_suspended { "" }, |at| elections::priority(at, |it| it.is_suspended().into()), "1 on a leader that a manual transfer has chosen. It ignores higher priorities until the next election.";
    Gauge fast_failover_enabled { "" }, elections::fast_failover_enabled, "1 if fastFailover is enabled on this member.";
    Gauge fast_failover_active { "" }, elections::fast_failover_active, "1 if both this member and its leader have fastFailover enabled. Absent while this member has no leader.";
    Gauge linearizable_reads_active { "" }, elections::linearizable_reads_active, "0 if linearizableReads has no effect, because the leader runs without fastFailover. Absent without that setting, or without a leader.";
    Counter elections_total { "cause" }, |at| elections::by_cause(at, |totals| totals.count as f64), "Times that this member found a leader, also the same one again, by the reason that it had none.";
    Counter election_duration_seconds_total { "cause" }, |at| elections::by_cause(at, |totals| seconds(totals.duration_ms)), "Time spent in those elections, from leaving a serving role to serving again.";
    Gauge last_election_duration_seconds { "cause" }, elections::last_duration, "Duration of this member's last completed election.";
    Gauge last_election_age_seconds { "" }, elections::last_age, "Time since that election ended.";
    Counter election_connections_total { "result" }, elections::connections, "Client connections that this member held during an election. result is kept or closed.";
    Counter election_resubmitted_requests_total { "" }, |at| elections::failover(at, |stats| &stats.requests_resubmitted), "Requests in flight that this member sent again after an election.";
    Counter session_lease_waits_total { "" }, |at| elections::failover(at, |stats| &stats.lease_waits), "Session lease renewals that a client had to wait for.";
    Counter session_lease_timeouts_total { "" }, |at| elections::failover(at, |stats| &stats.lease_timeouts), "Connections closed because their session's lease could not be renewed.";
    Gauge data_state { "state" }, data::state, "1 for the state of this server's data, 0 for the others: intact, founding, recovering, foreign or disputed.";
    Gauge data_recovery { "cause" }, data::recovery, "1 while this member is recovering, otherwise absent. cause is empty, damaged, missing_log, outdated or diverged.";
    Gauge peer_data_state { "member, state" }, data::peer_states, "1 for the data state of each connected Zooid member, as this member sees it.";
    Gauge voter_impaired { "member, fault" }, elections::impaired, "On the leader, 1 for each voter that follows it but is stalled (has left a proposal unacknowledged for syncLimit) or disconnected (exchanges no heartbeats with another). Otherwise absent.";
    Gauge waiting_for_member { "member" }, data::waiting_for, "1 for each absent voter that this member waits for, because it may have the only copy of acknowledged writes.";
    Gauge writes_possibly_lost { "after_zxid" }, data::possibly_lost, "1 if no voter had an intact copy of the writes after this zxid, whether the ensemble waits or has resumed. Absent otherwise, and after a restart.";
    Counter data_repairs_total { "" }, data::repairs, "Recoveries that this member has completed, including those after an empty start.";
    Counter scrub_repairs_total { "" }, data::scrub_repairs, "Times that this server has rewritten missing or damaged files from memory.";
    Gauge scrub_repair_pending { "" }, data::scrub_repair_pending, "1 while this server has found such files and not yet rewritten them.";
    Counter scrub_passes_total { "" }, data::scrub_passes, "Completed checksum passes over the files that a restart needs.";
    Gauge preserved_data_bytes { "copy, reason" }, data::preserved, "Size of each copy that this server has kept of removed data. reason is replaced, damaged, or uncommitted after an ordinary election or power failure.";
    Gauge history_seconds { "" }, history, "How far back this server's own snapshots and log reach.";
    Gauge log_since_snapshot_bytes { "" }, log_backlog, "Log written since the last complete snapshot, which a restart would replay.";
    Gauge disk_free_bytes { "dir" }, |at| free(at, |it| Some(it.bytes)), "Disk space available to this server. dir is data (snapshots) or log.";
    Gauge disk_free_inodes { "dir" }, |at| free(at, |it| it.files), "Files that this server can still create. Absent without a limit.";
    Counter audit_lines_total { "result" }, audit, "Audit log lines, if auditing is enabled. result is written or lost.";
    Gauge backup_restorable_age_seconds { "" }, |at| backup(at, restorable_age), "Age of the latest restorable point in time known to this member. If it knows none, the age counts from 1970. \
         Requires `backup.location`.";
    Gauge backup_gap_end_timestamp_seconds { "" }, |at| backup(at, gap_end), "Unix time at which the newest gap in the backup ends; 0 if this member has found none.";
    Gauge backup_writes { "" }, |at| backup(at, |_, seen| f64::from(u8::from(seen.writes))), "1 on the member that writes the backup, 0 on standby members.";
    Gauge backup_last_stored_timestamp_seconds { "" }, |at| backup(at, |_, seen| seconds(seen.stored_ms.unwrap_or(0))), "Unix time of this member's last backup upload; 0 if none since startup.";
    Counter backup_uploads_total { "result" }, uploads, "Backup object uploads. result is stored or failed.";
    Counter backup_stored_bytes_total { "" }, |at| backup(at, |_, seen| seen.bytes as f64), "Size of the backup objects that this member has uploaded.";
    Counter backup_dropped_log_bytes_total { "" }, |at| backup(at, |_, seen| seen.dropped_bytes as f64), "Log bytes that this member purged before it saw them archived. See `backup.maxLogInMb`.";
}

/// Samples all Zooid-specific metrics.
pub fn families(at: &MetricsSnapshot<'_>) -> Vec<MetricFamily> {
    let families = OWN.iter().map(|own| MetricFamily {
        name: own.name,
        help: own.help,
        kind: own.kind,
        samples: (own.samples)(at),
    });
    families.collect()
}

fn requests(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let stages = &at.server.shared.stats.stages;
    let kinds = [("read", Access::Read), ("write", Access::Write)].into_iter();
    let samples = kinds.flat_map(|(name, kind)| {
        let labels = vec![("kind", Cow::Borrowed(name))];
        histogram(&labels, &stages.end_to_end(kind).view())
    });
    samples.collect()
}

fn stages(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let stages = &at.server.shared.stats.stages;
    let is_member = at.server.member().is_some();
    let shown = Stage::ALL.into_iter();
    let shown = shown.filter(|stage| is_member || *stage != Stage::Quorum);
    let samples = shown.flat_map(|stage| {
        let labels = vec![("stage", Cow::Borrowed(stage.name()))];
        histogram(&labels, &stages.of(stage).view())
    });
    samples.collect()
}

fn memory(at: &MetricsSnapshot<'_>, value: fn((i64, i64)) -> i64) -> Vec<Sample> {
    let kinds = ["replies", "requests"].into_iter();
    let sums = kinds.zip(at.server.memory_budget.sums());
    let sample =
        |(kind, sum)| Sample::new("", vec![("kind", Cow::Borrowed(kind))], value(sum) as f64);
    sums.map(sample).collect()
}

/// Omits operations that have had no requests.
fn max_buffer(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let bytes = at.server.config().settings.max_frame_bytes;
    vec![Sample::new("", Vec::new(), f64::from(bytes))]
}

fn operations(at: &MetricsSnapshot<'_>, value: fn(&Traffic) -> u64) -> Vec<Sample> {
    let all = at.server.shared.stats.operations.totals();
    let asked = all.filter(|(_, traffic)| traffic.requests > 0);
    let samples = asked.map(|(op, traffic)| {
        let labels = vec![("operation", Cow::Owned(snake_case(op.name())))];
        Sample::new("", labels, value(&traffic) as f64)
    });
    samples.collect()
}

fn snake_case(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 4);
    for (at, letter) in name.char_indices() {
        if letter.is_ascii_uppercase() && at > 0 {
            out.push('_');
        }
        out.push(letter.to_ascii_lowercase());
    }
    out
}

fn hottest(at: &MetricsSnapshot<'_>) -> HotspotReport {
    match at.shows_hottest() {
        true => at.server.shared.stats.hottest.view(at.now.mono_ms),
        false => HotspotReport::default(),
    }
}

/// Paths whose visible parts are equal are summed.
fn paths(at: &MetricsSnapshot<'_>, value: fn(&Hotspot<String>) -> f64) -> Vec<Sample> {
    let view = hottest(at);
    let mut samples: Vec<Sample> = Vec::new();
    for (kind, paths) in [("read", view.reads), ("write", view.writes)] {
        let mut sums: Vec<(&str, f64)> = Vec::new();
        for hot in &paths {
            let path = at.visible_path(&hot.key);
            match sums.iter_mut().find(|(other, _)| *other == path) {
                Some((_, sum)) => *sum += value(hot),
                None => sums.push((path, value(hot))),
            }
        }
        samples.extend(sums.into_iter().map(|(path, sum)| {
            let labels = vec![("path", path.to_owned().into()), ("kind", kind.into())];
            Sample::new("", labels, sum)
        }));
    }
    samples
}

fn clients(at: &MetricsSnapshot<'_>, value: fn(&Hotspot<std::net::IpAddr>) -> f64) -> Vec<Sample> {
    let view = hottest(at);
    let samples = view.clients.into_iter().map(|hot| {
        let labels = vec![("client", Cow::Owned(hot.key.to_string()))];
        Sample::new("", labels, value(&hot))
    });
    samples.collect()
}

fn access(at: &MetricsSnapshot<'_>, value: fn(&AccessReport) -> u32) -> Vec<Sample> {
    let summary = at.server.access.read().clone();
    Vec::from_iter(summary.map(|it| Sample::new("", Vec::new(), f64::from(value(&it.report)))))
}

fn subtree_acl_denials(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let acls = at.server.shared.subtree_acls();
    let samples = acls.iter().flat_map(|acls| acls.rules()).map(|rule| {
        let mode = if rule.is_trial { "trial" } else { "enforced" };
        let labels = vec![
            ("path", Cow::Owned(rule.path.clone())),
            ("mode", Cow::Borrowed(mode)),
        ];
        Sample::new("", labels, rule.denials().requests as f64)
    });
    samples.collect()
}

fn policy_fault(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let state = &at.server.shared.policy;
    let summary = at.server.access.read().clone();
    let ignores_file =
        summary.is_some_and(|it| !it.report.stricter.is_empty() || it.report.users_error.is_some());
    let has_fault = state.invalid().or(state.conflict()).is_some() || ignores_file;
    vec![Sample::new("", Vec::new(), f64::from(has_fault))]
}

fn limit_rules(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let count = at.server.shared.limits.client_rules(at.now);
    vec![Sample::new("", Vec::new(), count as f64)]
}

fn demands(at: &MetricsSnapshot<'_>, value: fn(&Demand) -> u64) -> Vec<Sample> {
    let mut all = zooid_node::demands(&at.server.shared, at.now.mono_ms);
    all.extend(max_handshakes(at.server).map(|limit| {
        let required = at.server.handshakes.required_limit();
        Demand::new(
            "netty.server.outstandingHandshake.limit",
            required,
            limit.into(),
        )
    }));
    let sample =
        |it: &Demand| Sample::new("", vec![("setting", it.setting.into())], value(it) as f64);
    all.iter().map(sample).collect()
}

fn connections_limit(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let configured = at.server.config().max_cnxns.unwrap_or(u32::MAX);
    let limit = descriptors::for_clients().min(configured.into());
    let limit = limit.min(at.server.max_connections_in_memory());
    vec![Sample::new("", Vec::new(), limit as f64)]
}

fn addresses_at_limit(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let mut counts = HashMap::<_, u32>::new();
    for handle in at.server.shared.handles.read().values() {
        *counts
            .entry((handle.peer.ip(), handle.is_secure))
            .or_default() += u32::from(handle.has_socket());
    }
    let limit = at
        .server
        .config()
        .client_connection_limit()
        .unwrap_or(u32::MAX);
    let full = counts.values().filter(|count| **count >= limit).count();
    vec![Sample::new("", Vec::new(), full as f64)]
}

fn unenforced_quotas(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let shared = &at.server.shared;
    let has_one = has_unenforced_quota(&shared.settings(), &shared.tree.read());
    vec![Sample::new("", Vec::new(), f64::from(has_one))]
}

fn watches(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let shared = &at.server.shared;
    let shown = shared.stats.hottest.shown();
    if shown == 0 || !at.shows_hottest() {
        return Vec::new();
    }
    let (mut most, mut place) = (Vec::new(), Some(0));
    while let Some(from) = place {
        let watches = shared.watches.lock();
        place = watches.busiest(from, shown, &mut most);
    }
    let handles = shared.handles.read();
    let samples = most.into_iter().filter_map(|(conn, count)| {
        let handle = handles.get(&conn)?;
        let labels: Labels = vec![
            (
                "session",
                format!("0x{:x}", connections::session(handle)).into(),
            ),
            ("client", handle.peer.to_string().into()),
        ];
        Some(Sample::new("", labels, count as f64))
    });
    samples.collect()
}

fn overdue_renewals(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let renewals = at.server.security.overdue_renewals().into_iter();
    let samples = renewals.map(|(key, is_overdue)| {
        Sample::new(
            "",
            vec![("key", key.into())],
            f64::from(u8::from(is_overdue)),
        )
    });
    samples.collect()
}

fn sequence_numbers(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let left = sequences::numbers_left(at.server).into_iter();
    left.map(|(path, left)| Sample::new("", vec![("path", path.into())], f64::from(left)))
        .collect()
}

fn audit(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let counts = at.server.shared.auditor.get().map(|log| log.counts());
    let results = ["written", "lost"].into_iter();
    let samples = results.zip(counts.into_iter().flatten());
    let samples = samples
        .map(|(result, count)| Sample::new("", vec![("result", result.into())], count as f64));
    samples.collect()
}

fn backup(
    at: &MetricsSnapshot<'_>,
    value: fn(&MetricsSnapshot<'_>, &BackupMetricsSnapshot) -> f64,
) -> Vec<Sample> {
    let seen = at.server.backup.as_ref().map(|backup| backup.view());
    let sample = seen.map(|seen| Sample::new("", Vec::new(), value(at, &seen)));
    sample.into_iter().collect()
}

fn restorable_age(at: &MetricsSnapshot<'_>, seen: &BackupMetricsSnapshot) -> f64 {
    let newest = seen.restorable_ms.unwrap_or(0);
    seconds((at.now.wall_ms - newest).max(0))
}

fn gap_end(at: &MetricsSnapshot<'_>, _: &BackupMetricsSnapshot) -> f64 {
    let backup = at.server.backup.as_ref();
    seconds(backup.and_then(|it| it.progress().gap_end_ms).unwrap_or(0))
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

fn uploads(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let seen = at.server.backup.as_ref().map(|backup| backup.view());
    let counts = seen.map(|seen| [("stored", seen.stored), ("failed", seen.failed)]);
    let samples = counts.into_iter().flatten();
    let samples = samples
        .map(|(result, count)| Sample::new("", vec![("result", result.into())], count as f64));
    samples.collect()
}

fn history(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let age = |start: i64| {
        Sample::new(
            "",
            Vec::new(),
            ((at.now.wall_ms - start).max(0) / 1000) as f64,
        )
    };
    at.server
        .snapshots
        .history
        .time_ms()
        .map(age)
        .into_iter()
        .collect()
}

fn log_backlog(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let bytes = at.server.shared.backlog.log_bytes();
    vec![Sample::new("", Vec::new(), bytes as f64)]
}

fn free(at: &MetricsSnapshot<'_>, value: fn(space::FreeSpace) -> Option<u64>) -> Vec<Sample> {
    let dirs = &at.server.dirs;
    let dirs = [("data", dirs.data_dir()), ("log", dirs.data_log_dir())];
    let samples = dirs.into_iter().filter_map(|(name, dir)| {
        // Omit a file system that reports no size.
        let free = space::free(dir).ok().filter(|free| free.bytes < u64::MAX)?;
        Some(Sample::new(
            "",
            vec![("dir", name.into())],
            value(free)? as f64,
        ))
    });
    samples.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_have_the_names_of_the_manual() {
        assert_eq!(snake_case("GetChildren2"), "get_children2");
        assert_eq!(snake_case("Ping"), "ping");
    }
}
