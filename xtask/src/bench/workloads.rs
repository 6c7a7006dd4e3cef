//! Defines the workloads that run on warmed-up clusters.

use super::cluster::Delay;
use super::cluster::Product::{self, Baseline, Echo, Etcd, Java, Minimal, Zooid};
use super::results::{OF_LIMIT_UNIT, RATE};
use Load::{Bench, Counted, JavaClient, Requests, Waiting};

/// How a load is generated. Unless stated otherwise, the text holds arguments of the `compare` example:
/// `WORKLOAD CONNECTIONS OUTSTANDING [OPTION...]`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Load {
    Requests(&'static str),
    /// Clients that await each reply, compared with a lone one.
    Waiting(usize),
    /// Single writes, while `perf stat` counts the events of all members.
    Counted,
    JavaClient,
    /// Arguments of `zooid bench`, which uses TLS if the cluster has it.
    Bench(&'static str),
}

/// The suffix of a row's label, the path of its value in the load's output, and its unit.
pub(crate) type Metric = (&'static str, &'static str, &'static str);

const THROUGHPUT: Metric = ("", "rate", RATE);
const P50: Metric = (", median", "latency_us/p50", "µs");
const P99: Metric = (", p99", "latency_us/p99", "µs");
const P999: Metric = (", p99.9", "latency_us/p99.9", "µs");
const OF_LIMIT: Metric = ("", "percent_of_limit", OF_LIMIT_UNIT);
const LAST_EVENT: Metric = (", last event", "last_event_us_median", "µs");
const SYSTEM_CALLS: Metric = (", system calls", "raw_syscalls:sys_enter", "");
const SWITCHES: Metric = (", context switches", "context-switches", "");

/// The row name for `--only`, the label, the load, and what is reported.
pub(crate) struct Workload(
    pub(crate) &'static str,
    pub(crate) &'static str,
    pub(crate) Load,
    pub(crate) &'static [Metric],
);

/// The workloads of one table.
pub(crate) struct Group {
    pub(crate) table: &'static str,
    pub(crate) delay: Delay,
    /// The numbers of members.
    pub(crate) sizes: &'static [usize],
    pub(crate) products: &'static [Product],
    pub(crate) workloads: &'static [Workload],
}

/// The plaintext groups, by the clusters that they share.
pub(crate) const ON_ONE_CLUSTER: [&[Group]; 5] =
    [PLAINTEXT, SLOW_DISK, SLOW_NETWORK, DESIGNS, SYNC_DESIGNS];

const ZOOKEEPERS: &[Product] = &[Zooid, Baseline, Java];
const DURABLE: &[Product] = &[Zooid, Baseline, Java, Etcd, Minimal("")];

/// In execution order. Loads that leave much garbage or many closed sockets come last.
#[rustfmt::skip]
const PLAINTEXT: &[Group] = &[
    Group { table: "reads", delay: Delay::NONE, sizes: &[1, 3], products: &[Zooid, Baseline, Java, Etcd, Echo], workloads: &[
        Workload("get", "get 32 x 16", Requests("0 32 16"), &[THROUGHPUT]),
        Workload("100kb", "100 KB get 8 x 2", Requests("0 8 2 size=100000 keys=100"), &[THROUGHPUT]),
        Workload("sync", "get 10 x 1", Requests("0 10 1"), &[THROUGHPUT, P999]),
        Workload("sync", "get 100 x 1", Requests("0 100 1"), &[THROUGHPUT, P999]),
    ] },
    Group { table: "reads", delay: Delay::NONE, sizes: &[1, 3], products: &[Zooid, Baseline, Java, Etcd], workloads: &[
        Workload("mixed", "90% get 32 x 16", Requests("10 32 16"), &[THROUGHPUT]),
        Workload("mixed", "50% get 32 x 16", Requests("50 32 16"), &[THROUGHPUT]),
    ] },
    Group { table: "applications", delay: Delay::NONE, sizes: &[1, 3], products: ZOOKEEPERS, workloads: &[
        Workload("application", "application mix", Requests("application 1000 4 warm-up=1"), &[THROUGHPUT]),
        Workload("clickhouse", "ClickHouse mix", Requests("clickhouse 226 2"), &[THROUGHPUT]),
        Workload("java-client", "Java client, set 32 x 1", JavaClient, &[THROUGHPUT]),
    ] },
    Group { table: "rates", delay: Delay::NONE, sizes: &[1, 3], products: ZOOKEEPERS, workloads: &[
        Workload("rate", "1,000 sets/s", Requests("set 32 1 rate=1000"), &[P50, P99]),
        Workload("rate", "5,000 sets/s", Requests("set 32 1 rate=5000"), &[P50, P99]),
        Workload("clickhouse", "ClickHouse mix, 2,000/s", Requests("clickhouse 226 2 rate=2000"), &[P50, P99]),
        Workload("rate", "10,000 gets/s", Requests("0 32 1 rate=10000"), &[P50, P999]),
    ] },
    Group { table: "writes", delay: Delay::NONE, sizes: &[1, 3], products: DURABLE, workloads: &[
        Workload("sync", "set 1 x 1", Requests("set 1 1"), &[P50]),
        Workload("sync", "set 32 x 1", Requests("set 32 1"), &[THROUGHPUT]),
        Workload("set", "set 32 x 16", Requests("set 32 16"), &[THROUGHPUT]),
        Workload("100kb", "100 KB set 8 x 2", Requests("set 8 2 size=100000 keys=100"), &[THROUGHPUT]),
        Workload("create", "create 32 x 16", Requests("create 32 16"), &[THROUGHPUT]),
    ] },
    Group { table: "counts", delay: Delay::NONE, sizes: &[1, 3], products: DURABLE, workloads: &[
        Workload("counts", "set 1 x 1", Counted, &[SYSTEM_CALLS, SWITCHES]),
    ] },
    // 256 concurrent handshakes are typical of clients that have lost their server, and fit in the listen backlog.
    Group { table: "sessions", delay: Delay::NONE, sizes: &[1], products: ZOOKEEPERS, workloads: &[
        Workload("storm", "5,000 new sessions, 256 at a time", Bench("storm --sessions 5000 -c 256"), &[THROUGHPUT]),
        Workload("fanout", "one change to 10,000 watchers", Bench("fanout -c 10000 --rounds 5"), &[LAST_EVENT]),
    ] },
];

#[rustfmt::skip]
const SLOW_DISK: &[Group] = &[
    Group { table: "slow", delay: Delay::sync(1), sizes: &[1, 3], products: ZOOKEEPERS, workloads: &slow_writes("slow-disk") },
    Group { table: "slow", delay: Delay::sync(4), sizes: &[1, 3], products: ZOOKEEPERS, workloads: &slow_writes("slow-disk") },
];

const TYPICAL: Delay = Delay {
    sync_ms: 1,
    round_trip_ms: 1,
};

#[rustfmt::skip]
const SLOW_NETWORK: &[Group] = &[
    Group { table: "typical", delay: TYPICAL, sizes: &[3], products: &[Zooid, Baseline, Java, Etcd], workloads: &[
        Workload("typical", "set 1 x 1", Requests("set 1 1"), &[P50]),
        Workload("typical", "set 32 x 1", Requests("set 32 1"), &[THROUGHPUT]),
    ] },
    Group { table: "typical", delay: TYPICAL, sizes: &[3], products: ZOOKEEPERS, workloads: &[
        Workload("typical", "sync and get", Requests("sync 1 1"), &[P50]),
        Workload("typical", "lock hand-over", Requests("hand-over 1 1"), &[P50]),
        Workload("typical", "session resume", Requests("resume 1 1"), &[P50]),
        Workload("typical", "application mix", Requests("application 1000 4 warm-up=1"), &[THROUGHPUT]),
    ] },
];

#[rustfmt::skip]
const fn slow_writes(row: &'static str) -> [Workload; 4] {
    [
        Workload(row, "set", Waiting(8), &[(" 1 x 1, median", "lone_us", "µs"), (" 8 x 1", OF_LIMIT.1, OF_LIMIT.2)]),
        Workload(row, "set 32 x 1", Waiting(32), &[THROUGHPUT, OF_LIMIT]),
        Workload(row, "1,000 sets/s", Requests("set 32 1 rate=1000"), &[P50]),
        Workload(row, "5,000 sets/s", Requests("set 32 1 rate=5000"), &[P50]),
    ]
}

/// The designs of group commit that the minimal server implements.
#[rustfmt::skip]
const SYNC_DESIGNS: &[Group] = &[
    Group { table: "sync-designs", delay: Delay::sync(1), sizes: &[1, 3], products: &[
        Minimal("--finish"), Minimal("--finish --wait"), Minimal("--finish --overlap"),
    ], workloads: &slow_writes("sync-designs") },
];

#[rustfmt::skip]
pub(crate) const TLS: &[Group] = &[
    Group { table: "tls", delay: Delay::NONE, sizes: &[1], products: ZOOKEEPERS, workloads: &[
        Workload("tls-get", "get 32 x 16", Bench("get"), &[THROUGHPUT]),
        Workload("tls-set", "set 32 x 16", Bench("set"), &[THROUGHPUT]),
        Workload("tls-storm", "500 new sessions, 32 at a time", Bench("storm --sessions 500 -c 32"), &[THROUGHPUT]),
    ] },
];

/// The designs of the write path that the minimal server implements.
#[rustfmt::skip]
const DESIGNS: &[Group] = &[
    Group { table: "designs", delay: Delay::NONE, sizes: &[1, 3], products: &[
        Minimal("--hand-back"), Minimal("--finish"), Minimal("--buffered --hand-back"), Minimal("--buffered --finish"),
    ], workloads: &[
        Workload("designs", "set 1 x 1", Requests("set 1 1"), &[P50]),
        Workload("designs", "set 1 x 1", Counted, &[SYSTEM_CALLS, SWITCHES]),
        Workload("designs", "set 32 x 1", Requests("set 32 1"), &[THROUGHPUT]),
        Workload("designs", "set 32 x 16", Requests("set 32 16"), &[THROUGHPUT]),
    ] },
];

/// Loads that make the JIT compiler see every kind of request, pipelined or not.
pub(crate) const WARM_UP: &[Load] = &[
    Requests("application 100 4"),
    Requests("create 32 1"),
    Requests("50 32 16"),
    Requests("50 32 1"),
];

pub(crate) const TLS_WARM_UP: &[Load] = &[Bench("churn"), Bench("mixed --writes 50")];

/// The load that selects Java's garbage collector.
pub(crate) const COLLECTOR_TRIAL: Load = Requests("50 32 16");
