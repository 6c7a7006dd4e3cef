//! Defines the workloads that run on warmed-up clusters.

use super::cluster::Product::{self, Baseline, Echo, Etcd, Java, Minimal, Zooid};
use super::results::RATE;
use Load::{Bench, Counted, JavaClient, Requests};

/// How a load is generated. Unless stated otherwise, the text holds arguments of the `compare` example:
/// `WORKLOAD CONNECTIONS OUTSTANDING [OPTION...]`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Load {
    Requests(&'static str),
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
    /// The numbers of members.
    pub(crate) sizes: &'static [usize],
    pub(crate) products: &'static [Product],
    pub(crate) workloads: &'static [Workload],
}

const DURABLE: &[Product] = &[Zooid, Baseline, Java, Etcd, Minimal("")];

/// In execution order. Loads that leave much garbage or many closed sockets come last.
#[rustfmt::skip]
pub(crate) const PLAINTEXT: &[Group] = &[
    Group { table: "reads", sizes: &[1, 3], products: &[Zooid, Baseline, Java, Etcd, Echo], workloads: &[
        Workload("get", "get 32 x 16", Requests("0 32 16"), &[THROUGHPUT]),
        Workload("sync", "get 10 x 1", Requests("0 10 1"), &[THROUGHPUT, P999]),
        Workload("sync", "get 100 x 1", Requests("0 100 1"), &[THROUGHPUT, P999]),
    ] },
    Group { table: "mixed", sizes: &[1, 3], products: &[Zooid, Baseline, Java, Etcd], workloads: &[
        Workload("mixed", "90% get 32 x 16", Requests("10 32 16"), &[THROUGHPUT]),
        Workload("mixed", "50% get 32 x 16", Requests("50 32 16"), &[THROUGHPUT]),
    ] },
    Group { table: "applications", sizes: &[1, 3], products: &[Zooid, Java], workloads: &[
        Workload("application", "application mix", Requests("application 1000 4 warm-up=1"), &[THROUGHPUT]),
        Workload("java-client", "Java client, set 32 x 1", JavaClient, &[THROUGHPUT]),
    ] },
    Group { table: "rates", sizes: &[1, 3], products: &[Zooid, Java], workloads: &[
        Workload("rate", "1,000 sets/s", Requests("set 32 1 rate=1000"), &[P50, P99]),
        Workload("rate", "5,000 sets/s", Requests("set 32 1 rate=5000"), &[P50, P99]),
        Workload("rate", "10,000 gets/s", Requests("0 32 1 rate=10000"), &[P50, P999]),
    ] },
    Group { table: "writes", sizes: &[1, 3], products: DURABLE, workloads: &[
        Workload("sync", "set 1 x 1", Requests("set 1 1"), &[P50]),
        Workload("sync", "set 32 x 1", Requests("set 32 1"), &[THROUGHPUT]),
        Workload("set", "set 32 x 16", Requests("set 32 16"), &[THROUGHPUT]),
        Workload("create", "create 32 x 16", Requests("create 32 16"), &[THROUGHPUT]),
    ] },
    Group { table: "counts", sizes: &[1, 3], products: DURABLE, workloads: &[
        Workload("counts", "set 1 x 1", Counted, &[SYSTEM_CALLS, SWITCHES]),
    ] },
    // 256 concurrent handshakes are typical of clients that have lost their server, and fit in the listen backlog.
    Group { table: "sessions", sizes: &[1], products: &[Zooid, Java], workloads: &[
        Workload("storm", "5,000 new sessions, 256 at a time", Bench("storm --sessions 5000 -c 256"), &[THROUGHPUT]),
        Workload("fanout", "one change to 10,000 watchers", Bench("fanout -c 10000 --rounds 5"), &[LAST_EVENT]),
    ] },
];

#[rustfmt::skip]
pub(crate) const TLS: &[Group] = &[
    Group { table: "tls", sizes: &[1], products: &[Zooid, Java], workloads: &[
        Workload("tls-get", "get 32 x 16", Bench("get"), &[THROUGHPUT]),
        Workload("tls-set", "set 32 x 16", Bench("set"), &[THROUGHPUT]),
        Workload("tls-storm", "500 new sessions, 32 at a time", Bench("storm --sessions 500 -c 32"), &[THROUGHPUT]),
    ] },
];

/// The designs of the write path that the minimal server implements.
#[rustfmt::skip]
pub(crate) const DESIGNS: &[Group] = &[
    Group { table: "designs", sizes: &[1, 3], products: &[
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
