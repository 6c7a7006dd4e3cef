//! Generates the metrics reference from the metric tables.

use crate::admin::metrics::{METRICS, Metric};
use crate::admin::process::FIGURES;
use crate::admin::zooid_metrics::OWN;
use std::fmt::Write as _;

const INTRODUCTION: &str = "\
# Metrics

<!-- Generated from the tables in crates/runtime/src/admin; do not edit. -->

Zooid exports all metrics of Apache ZooKeeper 3.9.5 with the same names, types and labels, so existing dashboards and alerts
work unchanged. It also has the `op_count_*` and `ttl_node_*` counters of 3.10, which `srst` does not reset.

| endpoint | content |
|---|---|
| `http://HOST:8080/metrics` | all metrics for Prometheus, on the HTTP port (`admin.serverPort`) |
| `http://HOST:7000/metrics` | the same on a dedicated port, with the `zoo.cfg` lines below |
| `http://HOST:8080/commands/monitor` | Java's metrics as JSON |
| `echo mntr \\| nc HOST 2181` | Java's metrics as text; requires `4lw.commands.whitelist=srvr,mntr` |
| `echo mntr zooid \\| nc HOST 2181` | the same, plus the [new metrics](#new-metrics) |

```
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpHost=0.0.0.0
metricsProvider.httpPort=7000
```

- With this provider, `mntr` uses the Prometheus names, as in Apache ZooKeeper.
- `?name[]=znode_count&name[]=uptime` selects metrics by name.
- `metricsProvider.totalNames=true` selects the 3.10 names, where counters end in `_total`. Apache ZooKeeper ignores this setting.
- For TLS, replace `httpPort` with `metricsProvider.httpsPort`, and set `metricsProvider.ssl.keyStore.location` and
  `metricsProvider.ssl.trustStore.location`. Scrapers then need a certificate. The HTTP port has [its own TLS settings](admin.md#tls).
- `srst` resets the counters, except for the new metrics. With the Prometheus provider, it resets only the latency, packet and size gauges.

## New metrics

**Labels expose [paths and client addresses](security.md#names-in-metrics).** Node names are truncated to 256 bytes.

The busiest paths and clients are tracked in fixed-size tables. A client that sends more than 1 in 64 requests is always tracked;
evenly spread load lists none. Busy connections are sampled, down to 1 request in 256, so their values are estimates.

";

const QUERIES: &str = "
Example queries:

| purpose | query |
|---|---|
| p99 read latency | `histogram_quantile(0.99, rate(request_seconds_bucket{kind=\"read\"}[5m]))` |
| p99 disk latency of writes | `histogram_quantile(0.99, rate(request_stage_seconds_bucket{stage=\"disk\"}[5m]))` |
| mean latency per stage | `rate(request_stage_seconds_sum[5m]) / rate(request_stage_seconds_count[5m])` |
| top writers | `topk(5, hot_path_requests_per_second{kind=\"write\"})`, `topk(5, hot_client_bytes_per_second)` |
| request rate by operation | `rate(operation_requests_total[5m])` |
| expiring certificates | `certificate_renewal_overdue == 1` |
| request rate by tenant | `sum by (path) (rate(subtree_sampled_requests_total[5m]))` |

### Usage per subtree

The `subtree_` usage metrics list every path with a [subtree ACL](subtree-acls.md), and the first 1,000 quotas in path order. That is at most
2,000 paths with 7 series each. A quota is unlisted if its path is [private](security.md#names-in-metrics) or longer than 1,024 bytes.

- A path's values include the listed paths below it. A multi counts as one request, for its first path.
- With a quota, nodes and bytes are those of `listquota`. Otherwise a scrape counts them, without blocking writes for long.
- Above about 16,000 such nodes, a scrape gets the result of the previous count. A count pauses for 100 times its duration, up to 5 minutes.
";

const JAVA: &str = "
## Metrics of Apache ZooKeeper

`/metrics` gives the type and description of each. `mntr` prefixes each name with `zk_`. Gauges are absent while a member has no leader.

| type | Prometheus | `mntr` |
|---|---|---|
| set (one value per key) | `NAME{key=\"KEY\"}` | `zk_KEY_NAME` |
| summary | `NAME{quantile=\"0.5\"}`, `NAME_count`, `NAME_sum` | `zk_avg_NAME`, `zk_min_NAME`, `zk_max_NAME`, `zk_cnt_NAME`, `zk_sum_NAME` |
| additional percentiles | over the last 5 to 10 minutes | since startup or `srst` |

";

const PROCESS: &str = "
## The process

`metricsProvider.exportJvmInfo=false` omits these. The `jvm_` metrics exist so that JVM panels and alerts have data.

";

const LINKS: &str = "
## Links

Each instance of `zooid link run` and `zooid-kafka` ([link.md](../guides/link.md)) serves these at `/metrics` on its `--listen` address.
The `link` label holds the link's name.

| name | type | labels | description |
|---|---|---|---|
| `link_works` | gauge | | 1 if this instance is active, 0 if it is a standby. |
| `link_lag_seconds` | gauge | | The age of the last change when the target applied it; 0 if no later change exists. |
| `link_place_zxid` | gauge | | All source transactions up to this zxid are replicated. `link_place` is an alias. |
| `link_unreadable_nodes` | gauge | | Source nodes that the link may not read. |
| `link_missing_subtrees` | gauge | | Mapped subtrees that do not exist in the source. |
| `link_changes_applied_total` | counter | | Replicated changes. |
| `link_conflicts_total` | counter | `kind` | Conflicts with another client's write to the target: exists, missing, changed or children. |
| `link_copies_total` | counter | | Full syncs: the first, and one whenever the source no longer has the next change. |
| `link_asked_total` | counter | | Nodes that `to-kafka` looked up in the source. |
| `link_reconnects_total` | counter | | Reconnections to the source or target. |
";

const DNS: &str = "
## DNS

Each instance of `zooid dns` ([dns.md](../guides/dns.md)) serves these at `/metrics` on its `--metrics` address, with a `zone` label.

| name | type | labels | description |
|---|---|---|---|
| `dns_works` | gauge | | 1 if the services are loaded; 0 if queries fail because they are not loaded yet or are staler than `--keep`. |
| `dns_stale_seconds` | gauge | | How long the services have been unreadable; 0 while they are current. |
| `dns_services` | gauge | | Services with an instance in the answers. |
| `dns_answers_total` | counter | `code` | Answers: noerror, nxdomain, servfail, refused, formerr or notimp. |
| `dns_limited_total` | counter | | UDP queries over `--rate`, redirected to TCP. |
";

fn name_list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.map(|name| format!("`{name}`")).collect();
    names.join(",\n") + "\n"
}

/// Renders `docs/reference/metrics.md`.
fn render_markdown() -> String {
    let mut page = INTRODUCTION.to_owned();
    page.push_str("| name | type | labels | description |\n|---|---|---|---|\n");
    for own in OWN {
        let labels = own.labels.replace(", ", "`, `");
        let (name, kind, help) = (own.name, own.kind.word(), own.help);
        let _ = writeln!(page, "| `{name}` | {kind} | `{labels}` | {help} |");
    }
    page.push_str(QUERIES);
    page.push_str(JAVA);
    let (placeholders, measured): (Vec<&Metric>, Vec<&Metric>) =
        METRICS.iter().partition(|metric| {
            let help = metric.help.to_lowercase();
            help.contains("not applicable") || help.contains("not measured")
        });
    page.push_str(&name_list(measured.iter().map(|metric| metric.name)));
    page.push_str("\nThese describe Java's internals, and are always 0:\n\n");
    page.push_str(&name_list(placeholders.iter().map(|metric| metric.name)));
    page.push_str(PROCESS);
    page.push_str(&name_list(FIGURES.iter().map(|metric| metric.name)));
    page.push_str(LINKS);
    page.push_str(DNS);
    page
}

/// `UPDATE_DOCS=1 cargo test -p zooid-runtime --lib manual` regenerates the page.
#[test]
fn the_metrics_reference_is_up_to_date() {
    let page =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/metrics.md");
    let made = render_markdown();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&page, made).unwrap();
        return;
    }
    let written = std::fs::read_to_string(&page).unwrap_or_default();
    assert!(
        written == made,
        "docs/reference/metrics.md is out of date; run UPDATE_DOCS=1 cargo test -p zooid-runtime --lib manual"
    );
}
