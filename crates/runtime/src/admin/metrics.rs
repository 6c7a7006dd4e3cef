//! Defines the table of Apache ZooKeeper metrics that `mntr` and `/metrics` report.
//!
//! The names are Java's. Each metric is either measured, or describes a component that Zooid does
//! not have and is therefore 0.

use crate::Server;
use crate::admin::java;
pub use crate::admin::mntr::dump;
use crate::admin::subtree_usage::UsageReport;
use crate::admin::value::{Fields, Value};
use crate::ensemble::status::MemberState;
use crate::security::visibility::ReadPermissions;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use zooid_config::MetricsProvider;
use zooid_node::ClockReading;
use zooid_node::stats::{Summary, SummaryView, Totals};
use zooid_proto::OpCode;
use zooid_proto::path::QUOTA;
use zooid_tree::{QuotaStats, Tree};
use zooid_zab::{LearnerStatus, Role};

/// A metric.
pub struct Metric {
    /// The name, without a prefix.
    pub name: &'static str,
    /// The description, including the unit unless the name has it.
    pub help: &'static str,
    pub source: MetricSource,
}

/// A metric's type and the function that reads it. A set has one value per key.
pub enum MetricSource {
    /// A current value, or `None` if it does not apply to this server.
    Gauge(fn(&MetricsSnapshot<'_>) -> Option<Value>),
    GaugeSet(fn(&MetricsSnapshot<'_>) -> BTreeMap<String, i64>),
    /// Events since the start or the last reset.
    Counter(fn(&MetricsSnapshot<'_>) -> u64),
    CounterSet(fn(&MetricsSnapshot<'_>) -> BTreeMap<String, u64>),
    /// Samples since the start or the last reset.
    Summary(fn(&MetricsSnapshot<'_>) -> SummaryView),
    /// A summary that also shows percentiles.
    Quantiles(fn(&MetricsSnapshot<'_>) -> SummaryView),
    SummarySet(fn(&MetricsSnapshot<'_>) -> BTreeMap<String, SummaryView>),
    QuantilesSet(fn(&MetricsSnapshot<'_>) -> BTreeMap<String, SummaryView>),
}

/// A point-in-time view of a server, so that related metrics are consistent.
pub struct MetricsSnapshot<'a> {
    pub server: &'a Server,
    pub now: ClockReading,
    totals: Totals,
    pub(super) member: Option<MemberState>,
    pub(super) data: Option<zooid_zab::DataStatus>,
    /// Whether percentiles cover the last few minutes, as for Prometheus, or all samples.
    pub(super) is_recent: bool,
    /// Whether the reader may see every path and client.
    pub(super) is_for_administrator: bool,
    /// Several metrics share it.
    pub(super) subtree_usage: OnceLock<UsageReport>,
}

impl<'a> MetricsSnapshot<'a> {
    /// Samples the server for Prometheus.
    pub fn now(server: &'a Server, now: ClockReading) -> MetricsSnapshot<'a> {
        MetricsSnapshot {
            server,
            now,
            totals: server.shared.stats.totals(),
            member: server.member_state(),
            data: server.data_status(),
            is_recent: true,
            is_for_administrator: false,
            subtree_usage: OnceLock::new(),
        }
    }

    /// Whether the busiest paths, clients and sessions are named.
    pub(super) fn shows_hottest(&self) -> bool {
        self.is_for_administrator || self.server.config().shows_hottest()
    }

    /// Metrics need no login, so a path is cut to the part that everyone may list.
    pub(super) fn visible_path<'p>(&self, path: &'p str) -> &'p str {
        let shared = &self.server.shared;
        match self.is_for_administrator {
            true => path,
            false => ReadPermissions::on(shared, &[]).visible_prefix(&shared.tree.read(), path),
        }
    }

    fn view(&self, summary: &Summary) -> SummaryView {
        match self.is_recent {
            true => summary.recent(self.now.mono_ms),
            false => summary.view(),
        }
    }

    /// Whether Java's gauges are present. Java registers them only while a member has a leader or
    /// serves without one.
    pub fn has_gauges(&self) -> bool {
        self.server.shared.is_running() || self.server.shared.is_read_only()
    }

    pub fn is_follower(&self) -> bool {
        let follows = |seen: &MemberState| matches!(seen.status.role, Role::Following { .. });
        self.member().is_some_and(follows)
    }

    /// Returns the ensemble status if this member has a leader.
    fn member(&self) -> Option<&MemberState> {
        let seen = self.member.as_ref();
        seen.filter(|_| !self.server.shared.is_read_only())
    }

    fn leader(&self) -> Option<&MemberState> {
        let member = self.member();
        member.filter(|seen| matches!(seen.status.role, Role::Leading { .. }))
    }

    /// A leader, or a follower with `observerMasterPort`.
    fn serves_observers(&self) -> Option<&MemberState> {
        let config = self.server.config();
        let ensemble = config.ensemble.as_ref();
        let has_port = ensemble.is_some_and(|ensemble| ensemble.observer_master_port != 0);
        self.member().filter(|seen| match seen.status.role {
            Role::Leading { .. } => true,
            Role::Following { .. } => has_port,
            _ => false,
        })
    }
}

/// Adds all metrics with the names of Java's default provider.
pub(super) fn add_all(at: &MetricsSnapshot<'_>, out: &mut Fields) {
    for Metric { name, source, .. } in METRICS {
        match source {
            MetricSource::Gauge(value) => {
                if let Some(value) = value(at) {
                    out.add(*name, value);
                }
            }
            MetricSource::GaugeSet(values) => {
                for (key, value) in values(at) {
                    out.add(format!("{key}_{name}"), value);
                }
            }
            MetricSource::Counter(value) => out.add(*name, value(at)),
            MetricSource::CounterSet(values) => {
                for (key, value) in values(at) {
                    out.add(format!("{key}_{name}"), value);
                }
            }
            MetricSource::Summary(view) => summary(name, &view(at), out),
            MetricSource::Quantiles(view) => quantiles(name, &view(at), out),
            MetricSource::SummarySet(views) => {
                for (key, view) in views(at) {
                    summary(&format!("{key}_{name}"), &view, out);
                }
            }
            MetricSource::QuantilesSet(views) => {
                for (key, view) in views(at) {
                    quantiles(&format!("{key}_{name}"), &view, out);
                }
            }
        }
    }
}

fn quantiles(name: &str, view: &SummaryView, out: &mut Fields) {
    summary(name, view, out);
    for (rank, value) in ["p50", "p95", "p99", "p999"].iter().zip(view.percentiles) {
        out.add(format!("{rank}_{name}"), value);
    }
}

fn summary(name: &str, view: &SummaryView, out: &mut Fields) {
    out.add(format!("avg_{name}"), java::rounded_to_4(view.avg()));
    out.add(format!("min_{name}"), view.min);
    out.add(format!("max_{name}"), view.max);
    out.add(format!("cnt_{name}"), view.count);
    out.add(format!("sum_{name}"), view.sum);
}

/// Resets counters and summaries. Gauges are unaffected.
pub fn reset(server: &Server) {
    server.shared.proposal_sizes.reset();
    // A periodic `srst` would otherwise hide the events since the last scrape from every alert.
    if server.config().metrics.provider == MetricsProvider::Prometheus {
        return server.shared.stats.reset_server_stats();
    }
    server.shared.stats.reset();
    server.shared.ensemble.reset();
    server.shared.load_ms.reset();
    server.shared.digest_mismatches.store(0, Ordering::Relaxed);
    server.snapshots.time_ms.reset();
    server.disk.reset();
    server.handshakes.reset();
    server.transferred.reset();
}

macro_rules! metrics {
    ($($kind:ident $name:ident, $source:expr, $help:expr;)*) => {
        /// All metrics, grouped by type in Java's order.
        pub const METRICS: &[Metric] = &[$(Metric {
            name: stringify!($name),
            help: $help,
            source: MetricSource::$kind($source),
        }),*];
    };
}

const REQUESTS: &str = "Client requests of this type since the start, including rejected ones.";
const MEMBERS: &str = "Java quorum internals; not measured.";
const COMMITS: &str = "Java's commit processor; not applicable.";
const OBSERVERS: &str = "Observer master timing; not measured.";
const NO_CACHE: &str = "Java's response cache; not applicable.";
const NO_STAGE: &str = "Java's request throttler; not applicable.";
const DEAD: &str = "Not applicable: Zooid removes dead watchers immediately.";
const NETTY: &str = "Netty buffers; not applicable.";
const JVM: &str = "JVM pauses; not applicable.";
const PREP: &str = "Java's request processor queues; not applicable.";
const FATAL: &str = "Not applicable: Zooid exits on an unrecoverable error.";

metrics! {
    Gauge avg_latency, |at| some(java::rounded_to_4(at.totals.latency_avg_ms())), "Mean request latency, ms.";
    Gauge min_latency, |at| some(at.totals.latency_min_ms), "Minimum request latency, ms.";
    Gauge max_latency, |at| some(at.totals.latency_max_ms), "Maximum request latency, ms.";
    Gauge packets_received, |at| some(at.totals.received), "Packets received.";
    Gauge packets_sent, |at| some(at.totals.sent), "Packets sent.";
    Gauge num_alive_connections, |at| some(at.server.shared.handles.read().len()), "Open client connections.";
    Gauge outstanding_requests, |at| some(at.server.shared.outstanding.load(Ordering::Relaxed)), "Requests in the pipeline.";
    Gauge uptime, |at| some(at.now.mono_ms - at.server.started.mono_ms), "Time since the server began to serve, ms.";
    Gauge znode_count, |at| some(at.server.shared.tree.read().node_count()), "Nodes; the root counts twice.";
    Gauge ephemerals_count, |at| some(at.server.shared.tree.read().ephemerals_count()), "Ephemeral nodes.";
    Gauge approximate_data_size, |at| some(at.server.shared.tree.read().approximate_data_size()), "Length of all paths and data, bytes.";
    Gauge watch_count, |at| some(at.server.shared.watches.lock().watch_count()), "Data and child watches.";
    Gauge global_sessions, |at| some(global_sessions(at)), "Sessions replicated to all members.";
    Gauge local_sessions, |at| some(at.server.shared.sessions.local_len()), "Sessions local to this member.";
    Gauge connection_drop_probability, |at| some(at.server.shared.throttle.lock().drop_probability()), "Probability that a handshake is refused, 0 to 1.";
    Gauge open_file_descriptor_count, |_| some(open_files()), "Open file descriptors.";
    Gauge max_file_descriptor_count, |_| some(files_allowed()), "File descriptor limit.";
    Gauge last_client_response_size, |at| some(at.totals.response_last), "Size of the last batch of replies, bytes.";
    Gauge min_client_response_size, |at| some(at.totals.response_min), "Size of the smallest batch of replies, bytes.";
    Gauge max_client_response_size, |at| some(at.totals.response_max), "Size of the largest batch of replies, bytes.";
    Gauge auth_failed_count, |at| some(event(&at.server.handshakes.failed)), "TLS handshakes that failed.";
    Gauge outstanding_tls_handshake, |at| some(at.server.handshakes.in_flight_count()), "TLS handshakes in flight.";
    Gauge non_mtls_remote_conn_count, |at| some(event(&at.server.handshakes.plain_remote)), "Remote connections to the plaintext port, if client TLS is configured.";
    Gauge non_mtls_local_conn_count, |at| some(event(&at.server.handshakes.plain_local)), "Loopback connections to the plaintext port, if client TLS is configured.";
    Gauge quorum_size, |at| at.member().map(|seen| seen.status.quorum_size.into()), "Voters.";
    Gauge learners, |at| at.leader().map(|seen| seen.status.learners.len().into()), "Followers and observers of this leader.";
    Gauge synced_followers, |at| at.leader().map(|seen| synced(seen, |one| !one.observer && one.voting)), "Followers of this leader that vote and are up to date.";
    Gauge synced_non_voting_followers, |at| at.leader().map(|seen| synced(seen, |one| !one.observer && !one.voting)), "Followers of this leader that do not vote yet.";
    Gauge synced_observers, |at| at.serves_observers().map(|seen| synced(seen, |one| one.observer)), "Observers of this server that are up to date.";
    Gauge pending_syncs, |at| at.leader().map(|seen| seen.status.pending_syncs.into()), "Pending sync requests on this leader.";
    Gauge leader_uptime, |at| at.leader().map(|seen| (at.now.mono_ms - seen.leading_since_ms.unwrap_or(at.now.mono_ms)).into()), "Time since this leader began to serve, ms.";
    Gauge last_proposal_size, |at| at.leader().map(|_| at.server.shared.proposal_sizes.get()[0].into()), "Bytes of this leader's last proposal.";
    Gauge min_proposal_size, |at| at.leader().map(|_| at.server.shared.proposal_sizes.get()[1].into()), "Bytes of this leader's shortest proposal.";
    Gauge max_proposal_size, |at| at.leader().map(|_| at.server.shared.proposal_sizes.get()[2].into()), "Bytes of this leader's longest proposal.";
    GaugeSet certificate_days_left, |at| at.server.security.days_left(), "Days until this server's client or quorum certificate expires.";
    GaugeSet quota_count_limit_per_namespace, |at| quotas(at, LIMITS, |q| first_set(q.count_hard_limit(), q.count())), "Node quota, by top-level node.";
    GaugeSet quota_bytes_limit_per_namespace, |at| quotas(at, LIMITS, |q| first_set(q.byte_hard_limit(), q.bytes())), "Byte quota, by top-level node.";
    GaugeSet quota_count_usage_per_namespace, |at| quotas(at, STATS, QuotaStats::count), "Nodes counted against quotas, by top-level node.";
    GaugeSet quota_bytes_usage_per_namespace, |at| quotas(at, STATS, QuotaStats::bytes), "Bytes counted against quotas, by top-level node.";

    Counter bytes_received_count, |at| at.totals.received_bytes, "Bytes of packets received.";
    Counter response_bytes, |at| at.totals.reply_bytes, "Bytes of replies.";
    Counter watch_bytes, |at| event(&at.server.shared.stats.events.watch_bytes), "Bytes of watch events.";
    Counter connection_rejected, |at| event(&at.server.shared.stats.events.connections_rejected), "Connections beyond a connection limit. All but those of probes and administrators are rejected.";
    Counter sessionless_connections_expired, |at| event(&at.server.shared.stats.events.sessionless_expired), "Connections closed because they opened no session.";
    Counter cnxn_closed_without_zk_server_running, |at| event(&at.server.shared.stats.events.closed_not_serving), "Connections closed because there is no leader.";
    Counter prep_processor_request_queued, none, PREP;
    Counter outstanding_changes_queued, none, PREP;
    Counter outstanding_changes_removed, none, PREP;
    Counter stale_replies, none, NO_STAGE;
    Counter connection_request_count, |at| event(&at.server.shared.stats.events.connection_requests), "Session handshakes.";
    Counter connection_drop_count, |at| event(&at.server.shared.stats.events.connections_dropped), "Handshakes that the token bucket refused.";
    Counter connection_revalidate_count, |at| event(&at.server.shared.stats.events.revalidations), "Handshakes that tried to resume a session.";
    Counter stale_sessions_expired, |at| event(&at.server.shared.stats.events.sessions_expired), "Sessions that expired.";
    Counter large_requests_rejected, |at| event(&at.server.shared.stats.events.large_requests_rejected), "Connections closed for a large request.";
    Counter throttled_ops, |at| event(&at.server.shared.stats.events.throttled_ops), "Writes refused because they waited too long.";
    Counter sync_processor_request_queued, |at| at.server.disk.transactions.load(Ordering::Relaxed), "Transactions queued for the log.";
    Counter digest_mismatches_count, |at| at.server.shared.digest_mismatches.load(Ordering::Relaxed), "Transactions after which the tree's digest differed from the log's.";
    Counter looking_count, |at| at.member.as_ref().map_or(0, |seen| seen.elections), "Elections that this member began.";
    Counter diff_count, |at| at.member.as_ref().map_or(0, |seen| seen.status.diffs_sent), "DIFF synchronisations by this leader.";
    Counter snap_count, |at| at.member.as_ref().map_or(0, |seen| seen.status.snapshots_sent), "SNAP synchronisations by this leader.";
    Counter commit_count, |at| event(&at.server.shared.ensemble.commits), "Transactions that this leader committed.";
    Counter proposal_count, |at| event(&at.server.shared.ensemble.proposals), "Transactions that this leader proposed.";
    Counter quit_leading_due_to_disloyal_voter, none, MEMBERS;
    Counter learner_proposal_received_count, |at| event(&at.server.shared.ensemble.learner_proposals), "Proposals that this follower received.";
    Counter learner_commit_received_count, |at| event(&at.server.shared.ensemble.learner_commits), "Commits that this learner received.";
    Counter skip_learner_request_to_next_processor_count, none, MEMBERS;
    Counter revalidate_count, |at| event(&at.server.shared.ensemble.revalidations), "Sessions that this leader revalidated for its learners.";
    Counter ensemble_auth_success, |at| event(&at.server.shared.stats.events.ensemble_auth_succeeded), "Clients that named this ensemble.";
    Counter ensemble_auth_fail, |at| event(&at.server.shared.stats.events.ensemble_auth_failed), "Clients that named another ensemble.";
    Counter ensemble_auth_skip, |at| event(&at.server.shared.stats.events.ensemble_auth_skipped), "Clients whose ensemble name was not checked.";
    Counter request_commit_queued, none, COMMITS;
    Counter requests_not_forwarded_to_commit_processor, none, COMMITS;
    Counter stale_requests, none, NO_STAGE;
    Counter stale_requests_dropped, none, NO_STAGE;
    Counter request_throttle_wait_count, none, NO_STAGE;
    Counter response_packet_cache_hits, none, NO_CACHE;
    Counter response_packet_cache_misses, none, NO_CACHE;
    Counter response_packet_get_children_cache_hits, none, NO_CACHE;
    Counter response_packet_get_children_cache_misses, none, NO_CACHE;
    Counter add_dead_watcher_stall_time, none, DEAD;
    Counter dead_watchers_queued, none, DEAD;
    Counter dead_watchers_cleared, none, DEAD;
    Counter unrecoverable_error_count, none, FATAL;
    Counter snapshot_error_count, |at| event(&at.server.transferred.snapshot_errors), "Snapshots over HTTP that failed.";
    Counter restore_error_count, |at| event(&at.server.transferred.restore_errors), "Restores over HTTP that failed.";
    Counter snapshot_rate_limited_count, |at| event(&at.server.transferred.snapshots_limited), "HTTP snapshots rejected by the rate limit.";
    Counter restore_rate_limited_count, |at| event(&at.server.transferred.restores_limited), "HTTP restores rejected by the rate limit.";
    Counter ttl_node_created_count, |at| at.server.shared.tree.read().ttl_nodes_created(), "TTL nodes created since this server loaded a snapshot.";
    Counter ttl_node_deleted_count, |at| at.server.shared.tree.read().ttl_nodes_deleted(), "TTL nodes deleted since this server loaded a snapshot.";
    Counter op_count_total, all_requests, "Sessions created and client requests since the start, excluding authentication.";
    Counter op_count_create_session, |at| event(&at.server.shared.stats.sessions_created), "Sessions created on this server since the start.";
    Counter op_count_add_watch, |at| requests(at, &[OpCode::AddWatch]), REQUESTS;
    Counter op_count_check, |at| requests(at, &[OpCode::Check]), REQUESTS;
    Counter op_count_check_watches, |at| requests(at, &[OpCode::CheckWatches]), REQUESTS;
    Counter op_count_close_session, |at| requests(at, &[OpCode::CloseSession]), REQUESTS;
    Counter op_count_create, |at| requests(at, &[OpCode::Create, OpCode::Create2, OpCode::CreateContainer, OpCode::CreateTtl]), REQUESTS;
    Counter op_count_delete, |at| requests(at, &[OpCode::Delete]), REQUESTS;
    Counter op_count_exists, |at| requests(at, &[OpCode::Exists]), REQUESTS;
    Counter op_count_get_acl, |at| requests(at, &[OpCode::GetAcl]), REQUESTS;
    Counter op_count_get_all_children_number, |at| requests(at, &[OpCode::GetAllChildrenNumber]), REQUESTS;
    Counter op_count_get_children, |at| requests(at, &[OpCode::GetChildren, OpCode::GetChildren2]), REQUESTS;
    Counter op_count_get_data, |at| requests(at, &[OpCode::GetData]), REQUESTS;
    Counter op_count_get_ephemerals, |at| requests(at, &[OpCode::GetEphemerals]), REQUESTS;
    Counter op_count_multi, |at| requests(at, &[OpCode::Multi]), REQUESTS;
    Counter op_count_multi_read, |at| requests(at, &[OpCode::MultiRead]), REQUESTS;
    Counter op_count_ping, |at| requests(at, &[OpCode::Ping]), REQUESTS;
    Counter op_count_reconfig, |at| requests(at, &[OpCode::Reconfig]), REQUESTS;
    Counter op_count_remove_watches, |at| requests(at, &[OpCode::RemoveWatches]), REQUESTS;
    Counter op_count_set_acl, |at| requests(at, &[OpCode::SetAcl]), REQUESTS;
    Counter op_count_set_data, |at| requests(at, &[OpCode::SetData]), REQUESTS;
    Counter op_count_set_watches, |at| requests(at, &[OpCode::SetWatches, OpCode::SetWatches2]), REQUESTS;
    Counter op_count_sync, |at| requests(at, &[OpCode::Sync]), REQUESTS;
    Counter op_count_who_am_i, |at| requests(at, &[OpCode::WhoAmI]), REQUESTS;
    Counter insecure_admin_count, |at| event(&at.server.transferred.plain), "Plaintext requests to an HTTP port that also accepts TLS.";
    Counter unsuccessful_handshake, |at| event(&at.server.handshakes.failed), "TLS handshakes that failed.";
    Counter tls_handshake_exceeded, |at| event(&at.server.handshakes.exceeded), "Connections closed because too many TLS handshakes were in flight.";

    CounterSet quota_exceeded_error_per_namespace, |at| at.server.shared.stats.namespaces.quotas_exceeded(), "Writes rejected by a quota, by top-level node.";

    Summary fsynctime, |at| at.view(&at.server.disk.sync_ms), "Log fsync duration, ms.";
    Summary snapshottime, |at| at.view(&at.server.snapshots.time_ms), "Time to write a snapshot, ms.";
    Summary dbinittime, |at| at.view(&at.server.shared.load_ms), "Time to load the data at startup, ms.";
    Summary sync_processor_queue_size, |at| at.view(&at.server.disk.queue_size), "Transactions that wait for the log thread.";
    Summary sync_processor_batch_size, |at| at.view(&at.server.disk.batch_size), "Transactions per fsync.";
    Summary startup_txns_loaded, |at| at.view(&at.server.shared.stats.events.startup_txns), "Transactions loaded at the start.";
    Summary startup_snap_load_time, |at| at.view(&at.server.shared.stats.events.startup_ms), "Time to load the snapshot and log at startup, ms.";
    Summary startup_txns_load_time, no_samples, "The log is loaded with the snapshot: see startup_snap_load_time.";
    Summary connection_token_deficit, |at| at.view(&at.server.shared.stats.events.token_deficit), "Tokens missing at a handshake.";
    Summary node_created_watch_count, |at| at.view(&at.server.shared.stats.events.fired[0]), "Watches fired by the creation of a node.";
    Summary node_deleted_watch_count, |at| at.view(&at.server.shared.stats.events.fired[1]), "Watches fired by the deletion of a node.";
    Summary node_changed_watch_count, |at| at.view(&at.server.shared.stats.events.fired[2]), "Watches fired by a change of data.";
    Summary node_children_watch_count, |at| at.view(&at.server.shared.stats.events.fired[3]), "Watches fired by a change of children.";
    Summary prep_processor_queue_size, no_samples, PREP;
    Summary prep_process_time, no_samples, PREP;
    Summary proposal_process_time, no_samples, PREP;
    Summary sync_process_time, no_samples, PREP;
    Summary restore_time, |at| at.view(&at.server.transferred.restore_ms), "How long restores over HTTP took, ms.";
    Summary follower_sync_time, |at| at.view(&at.server.shared.ensemble.follower_sync_ms), "Time for a follower to synchronise and start serving, ms.";
    Summary observer_sync_time, |at| at.view(&at.server.shared.ensemble.observer_sync_ms), "Time for an observer to synchronise and start serving, ms.";
    Summary election_time, |at| at.view(&at.server.shared.ensemble.election_ms), "Election duration, ms.";
    Summary unavailable_time, |at| at.view(&at.server.shared.ensemble.unavailable_ms), "Time without a leader, ms.";
    Summary leader_unavailable_time, |at| at.view(&at.server.shared.ensemble.leader_unavailable_ms), "Time without a leader, measured on the new leader, ms.";
    Summary inflight_snap_count, |at| at.view(&at.server.shared.ensemble.inflight_snaps), "Concurrent SNAP synchronisations.";
    Summary inflight_diff_count, |at| at.view(&at.server.shared.ensemble.inflight_diffs), "Concurrent DIFF synchronisations.";
    Summary learner_request_processor_queue_size, no_samples, MEMBERS;
    Summary socket_closing_time, no_samples, MEMBERS;
    Summary requests_in_session_queue, no_samples, COMMITS;
    Summary pending_session_queue_size, no_samples, COMMITS;
    Summary reads_after_write_in_session_queue, no_samples, COMMITS;
    Summary reads_issued_from_session_queue, no_samples, COMMITS;
    Summary session_queues_drained, no_samples, COMMITS;
    Summary concurrent_request_processing_in_commit_processor, no_samples, COMMITS;
    Summary time_waiting_empty_pool_in_commit_processor_read_ms, no_samples, COMMITS;
    Summary write_batch_time_in_commit_processor, no_samples, COMMITS;
    Summary commit_process_time, no_samples, COMMITS;
    Summary read_commit_proc_req_queued, no_samples, COMMITS;
    Summary write_commit_proc_req_queued, no_samples, COMMITS;
    Summary commit_commit_proc_req_queued, no_samples, COMMITS;
    Summary read_commit_proc_issued, no_samples, COMMITS;
    Summary write_commit_proc_issued, no_samples, COMMITS;
    Summary netty_queued_buffer_capacity, no_samples, NETTY;

    Quantiles readlatency, reads, "Read latency, ms, sampled under load. `request_seconds` has finer resolution.";
    Quantiles updatelatency, |at| at.view(&at.server.shared.stats.updates), "Latency of writes and handshakes, ms.";
    Quantiles sync_processor_queue_time_ms, |at| at.view(&at.server.disk.queue_ms), "Time that a transaction waits for the log thread.";
    Quantiles sync_processor_queue_flush_time_ms, |at| at.view(&at.server.disk.flush_ms), "Time to write and sync a batch.";
    Quantiles sync_processor_queue_and_flush_time_ms, |at| at.view(&at.server.disk.queue_and_flush_ms), "Time from queueing a transaction until it is durable.";
    Quantiles read_commitproc_time_ms, no_samples, COMMITS;
    Quantiles write_commitproc_time_ms, no_samples, COMMITS;
    Quantiles local_write_committed_time_ms, no_samples, COMMITS;
    Quantiles server_write_committed_time_ms, no_samples, COMMITS;
    Quantiles read_final_proc_time_ms, no_samples, COMMITS;
    Quantiles write_final_proc_time_ms, no_samples, COMMITS;
    Quantiles proposal_latency, |at| at.view(&at.server.shared.ensemble.proposal_ms), "Time from transaction creation to its proposal on this member, ms.";
    Quantiles proposal_ack_creation_latency, |at| at.view(&at.server.shared.ensemble.ack_creation_ms), "Time from transaction creation to its fsync on this member, ms.";
    Quantiles commit_propagation_latency, |at| at.view(&at.server.shared.ensemble.commit_ms), "Time from transaction creation to its commit on this learner, ms.";
    Quantiles quorum_ack_latency, |at| at.view(&at.server.shared.ensemble.quorum_ack_ms), "Time from transaction creation until a quorum acknowledges it, ms.";
    Quantiles propagation_latency, |at| at.view(&at.server.shared.ensemble.applied_ms), "Time from transaction creation until this server applies it, ms.";
    Quantiles om_proposal_process_time_ms, no_samples, OBSERVERS;
    Quantiles om_commit_process_time_ms, no_samples, OBSERVERS;
    Quantiles request_throttle_queue_time_ms, no_samples, NO_STAGE;
    Quantiles dead_watchers_cleaner_latency, no_samples, DEAD;
    Quantiles prep_processor_queue_time_ms, no_samples, PREP;
    Quantiles close_session_prep_time, no_samples, PREP;
    Quantiles jvm_pause_time_ms, no_samples, JVM;

    SummarySet write_per_namespace, |at| at.server.shared.stats.namespaces.writes(|one| at.view(one)), "Bytes per applied write, by top-level node. Sampled under load.";
    SummarySet read_per_namespace, |at| at.server.shared.stats.namespaces.reads(|one| at.view(one)), "Bytes per read, by top-level node. Sampled under load.";
    SummarySet learner_handler_qp_size, |at| learners(at, |queued, _| Some(queued)), "Proposals that wait for the acknowledgement of a learner.";
    QuantilesSet learner_handler_qp_time_ms, |at| learners(at, |_, ack_ms| Some(ack_ms)), "How long a learner takes to acknowledge a proposal.";
    QuantilesSet ack_latency, |at| learners(at, |_, ack_ms| (ack_ms.count > 0).then_some(ack_ms)), "How long a learner takes to acknowledge a proposal, ms.";
}

fn some(value: impl Into<Value>) -> Option<Value> {
    Some(value.into())
}

fn none(_: &MetricsSnapshot<'_>) -> u64 {
    0
}

fn no_samples(_: &MetricsSnapshot<'_>) -> SummaryView {
    SummaryView::default()
}

fn requests(at: &MetricsSnapshot<'_>, ops: &[OpCode]) -> u64 {
    let totals = at.server.shared.stats.operations.totals();
    totals
        .filter(|(op, _)| ops.contains(op))
        .map(|(_, traffic)| traffic.requests)
        .sum()
}

fn all_requests(at: &MetricsSnapshot<'_>) -> u64 {
    let mut ops = OpCode::ALL.to_vec();
    ops.retain(|op| !matches!(op, OpCode::Auth | OpCode::Sasl));
    requests(at, &ops) + event(&at.server.shared.stats.sessions_created)
}

fn event(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

/// Read latency is 0, because a read is answered in the same step that receives it.
fn reads(at: &MetricsSnapshot<'_>) -> SummaryView {
    SummaryView {
        // The count is exact even when latencies are sampled.
        count: at.totals.reads,
        has_percentiles: at.totals.reads > 0,
        ..at.view(&at.server.shared.stats.read_ms)
    }
}

fn global_sessions(at: &MetricsSnapshot<'_>) -> usize {
    let sessions = &at.server.shared.sessions;
    sessions.len().saturating_sub(sessions.local_len())
}

fn synced(seen: &MemberState, of: fn(&LearnerStatus) -> bool) -> Value {
    let synced = seen.status.learners.iter().filter(|one| one.synced);
    synced.filter(|one| of(one)).count().into()
}

/// Returns a leader's metrics for each learner, by server ID: the unacknowledged proposals, or the
/// acknowledgement latency in milliseconds.
fn learners(
    at: &MetricsSnapshot<'_>,
    choose: fn(SummaryView, SummaryView) -> Option<SummaryView>,
) -> BTreeMap<String, SummaryView> {
    let learners = at.leader().map(|seen| &seen.status.learners[..]);
    let views = learners.unwrap_or_default().iter().filter_map(|one| {
        let stats = &at.server.shared.ensemble;
        let (queued, ack_ms) = stats.learner_as(one.sid, |summary| at.view(summary));
        Some((one.sid.to_string(), choose(queued, ack_ms)?))
    });
    views.collect()
}

pub fn open_files() -> usize {
    // Listing the directory is the fallback, because it is slow with many clients.
    if let Some(count) = crate::platform::open_file_count() {
        return count;
    }
    // Exclude the descriptor of the listing itself.
    std::fs::read_dir("/dev/fd").map_or(0, |files| files.count().saturating_sub(1))
}

pub fn files_allowed() -> u64 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    limit.current.unwrap_or(u64::MAX)
}

pub(super) const LIMITS: &str = "/zookeeper_limits";
const STATS: &str = "/zookeeper_stats";

/// A hard limit takes precedence over a soft one.
pub(super) fn first_set(hard: i64, soft: i64) -> i64 {
    if hard > -1 { hard } else { soft }
}

/// Sums the quotas under each top-level node (`QuotaMetricsUtils`).
fn quotas(
    at: &MetricsSnapshot<'_>,
    leaf: &str,
    value: fn(&QuotaStats) -> i64,
) -> BTreeMap<String, i64> {
    let tree = &at.server.shared.tree;
    let mut sums = BTreeMap::new();
    if !tree.read().has_quotas() {
        return sums;
    }
    for (path, stats) in quota_nodes(tree, leaf) {
        let namespace = path[QUOTA.len()..path.len() - leaf.len()].split('/').nth(1);
        if let Some(namespace) = namespace.filter(|name| !name.is_empty()) {
            *sums.entry(namespace.to_owned()).or_default() += value(&stats);
        }
    }
    sums
}

/// Returns the leaves of the quota subtree whose paths end with `leaf`. It locks the tree for one node
/// at a time, so that a write does not wait for all quotas.
pub(super) fn quota_nodes(
    tree: &RwLock<Tree>,
    leaf: &str,
) -> impl Iterator<Item = (String, QuotaStats)> {
    let mut paths = vec![QUOTA.to_owned()];
    std::iter::from_fn(move || {
        loop {
            let (path, tree) = (paths.pop()?, tree.read());
            let Some(node) = tree.get(&path) else {
                continue;
            };
            paths.extend(node.children().map(|name| format!("{path}/{name}")));
            if node.child_count() == 0
                && path.ends_with(leaf)
                && let Some(stats) = QuotaStats::of_data(node.data())
            {
                return Some((path, stats));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn a_write_can_proceed_between_two_quotas() {
        use zooid_proto::txn::{CreateTxn, Txn, TxnHeader};
        let tree = RwLock::new(Tree::new(zooid_tree::TreeOptions::default()));
        let paths = ["/a", "/a/zookeeper_limits", "/b", "/b/zookeeper_limits"];
        for (zxid, path) in (1..).zip(paths) {
            let txn = Txn::Create(CreateTxn {
                path: format!("{QUOTA}{path}").into(),
                data: Some(b"count=5,bytes=-1"[..].into()),
                acl: None,
                ephemeral: false,
                parent_cversion: -1,
            });
            let header = TxnHeader {
                client_id: 7,
                cxid: 1,
                zxid,
                time_ms: 0,
                kind: txn.kind(),
            };
            tree.write().apply(&header, &txn, &mut ());
        }
        let found = quota_nodes(&tree, LIMITS).map(|(_, stats)| (stats.count(), tree.is_locked()));
        assert_eq!(Vec::from_iter(found), [(5, false); 2]);
    }

    #[test]
    fn names_are_unique_and_grouped_by_type() {
        let names: HashSet<_> = METRICS.iter().map(|metric| metric.name).collect();
        assert_eq!(names.len(), METRICS.len());
        let rank = |metric: &Metric| match metric.source {
            MetricSource::Gauge(_) => 0,
            MetricSource::GaugeSet(_) => 1,
            MetricSource::Counter(_) => 2,
            MetricSource::CounterSet(_) => 3,
            MetricSource::Summary(_) => 4,
            MetricSource::Quantiles(_) => 5,
            MetricSource::SummarySet(_) | MetricSource::QuantilesSet(_) => 6,
        };
        assert!(METRICS.is_sorted_by_key(rank));
    }
}
