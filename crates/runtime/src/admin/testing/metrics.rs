//! Tests the output of `/metrics` and `mntr`.

use super::{answer, ask, connect, connect_with_session, server, server_with};
use crate::Server;
use crate::admin::metrics::MetricsSnapshot;
use crate::admin::prometheus::{MetricNamingVersion, page};
use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use zooid_config::{Config, MetricsProvider};
use zooid_node::hottest::Access;
use zooid_node::stages::Stage;
use zooid_proto::records::{Acl, perms};
use zooid_proto::txn::{CreateTxn, Txn, TxnHeader};
use zooid_tree::Mode;

fn scrape(server: &Server) -> String {
    scrape_only(server, &[])
}

fn scrape_only(server: &Server, only: &[&str]) -> String {
    let only: Vec<String> = only.iter().map(|name| name.to_string()).collect();
    let at = MetricsSnapshot::now(server, server.clock.now());
    page(&at, MetricNamingVersion::of(&at), &only)
}

fn with_metrics(change: impl FnOnce(&mut Config)) -> Arc<Server> {
    let mut config = Config::default_standalone();
    config.four_letter_words.all = true;
    change(&mut config);
    server_with(config, Path::new("missing"))
}

#[test]
fn a_scrape_has_the_form_of_3_9_5() {
    let server = server(&["*"]);
    server.disk.sync_ms.add(3);
    let page = scrape(&server);
    for lines in [
        "# TYPE znode_count gauge\nznode_count 5.0\n",
        "# TYPE diff_count counter\ndiff_count 0.0\n",
        "# TYPE fsynctime summary\nfsynctime{quantile=\"0.5\",} 3.0\nfsynctime_count 1.0\nfsynctime_sum 3.0\n",
        "# TYPE readlatency summary\nreadlatency{quantile=\"0.5\",} NaN\nreadlatency{quantile=\"0.9\",} NaN\n\
         readlatency{quantile=\"0.99\",} NaN\nreadlatency_count 0.0\nreadlatency_sum 0.0\n",
        // A set has a header even before it has a key.
        "# TYPE read_per_namespace summary\n# HELP",
        "# TYPE process_start_time_seconds gauge\n",
        "# TYPE request_stage_seconds histogram\nrequest_stage_seconds_bucket{stage=\"queue\",le=\"2.0E-6\",} 0.0\n",
    ] {
        assert!(page.contains(lines), "{lines}\n--- is not in\n{page}");
    }
    // The Prometheus parser requires each family and each series to be unique.
    let (mut families, mut series) = (HashSet::new(), HashSet::new());
    for line in page.lines() {
        match line.strip_prefix("# TYPE ") {
            Some(title) => assert!(families.insert(title.to_owned()), "{title}"),
            None if line.starts_with('#') => {}
            None => {
                let (name, value) = line.rsplit_once(' ').unwrap();
                assert!(value.parse::<f64>().is_ok() || value == "+Inf", "{line}");
                assert!(series.insert(name.to_owned()), "{name} is there twice");
            }
        }
    }
}

#[test]
fn the_names_of_3_10_are_an_option() {
    let server = with_metrics(|config| config.metrics.total_names = true);
    let page = scrape(&server);
    for line in [
        "# TYPE diff_count_total counter\ndiff_count_total 0.0\n",
        "\nreadlatency{quantile=\"0.95\"} NaN\n",
        "\nprocess_cpu_seconds_total ",
        "\nlooking_count_total 0.0\n",
    ] {
        assert!(page.contains(line), "{line}\n--- is not in\n{page}");
    }
    assert!(!page.contains("_total_total") && !page.contains(",}"));
}

#[test]
fn a_scrape_may_ask_for_some_names() {
    let server = server(&["*"]);
    let page = scrape_only(&server, &["znode_count", "fsynctime_sum", "none"]);
    let lines: Vec<_> = page
        .lines()
        .filter(|line| !line.starts_with("# H"))
        .collect();
    let expected = [
        "# TYPE znode_count gauge",
        "znode_count 5.0",
        "# TYPE fsynctime summary",
        "fsynctime_sum 0.0",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn without_a_leader_there_are_no_gauges_of_java() {
    let server = server(&["*"]);
    server.shared.stop_serving();
    let page = scrape(&server);
    assert!(!page.contains("znode_count") && !page.contains("\nuptime"));
    assert!(page.contains("\ndiff_count 0.0\n") && page.contains("\nprocess_open_fds"));
}

#[test]
fn mntr_follows_the_provider() {
    let plain = ask(&server(&["*"]), "mntr");
    assert!(
        plain.contains("\nzk_znode_count\t5\n") && !plain.contains('{'),
        "{plain}"
    );
    let prometheus = with_metrics(|config| {
        config.metrics.provider = MetricsProvider::Prometheus;
        config.metrics.export_jvm_info = false;
    });
    let shown = ask(&prometheus, "mntr");
    for line in [
        "zk_znode_count\t5.0",
        "zk_fsynctime{quantile=\"0.5\"}\tNaN",
        "zk_fsynctime_sum\t0.0",
    ] {
        assert!(shown.lines().any(|other| other == line), "{line}\n{shown}");
    }
    assert!(!shown.contains("process_open_fds"));
    let none = with_metrics(|config| config.metrics.provider = MetricsProvider::Null);
    assert_eq!(ask(&none, "mntr").lines().count(), 2);
}

#[test]
fn zooid_metrics_appear_in_prometheus_and_mntr_zooid() {
    let server = server(&["*"]);
    let handle = connect_with_session(&server, 41_234, 0x5a);
    let busy = connect_with_session(&server, 41_235, 0x5b);
    {
        let mut watches = server.shared.watches.lock();
        watches.add(handle.id, "/a", Mode::StdData);
        watches.add(busy.id, "/a", Mode::StdData);
        watches.add(busy.id, "/b", Mode::StdData);
    }
    server.shared.stats.stages.of(Stage::Disk).add(70, 3);
    server
        .shared
        .stats
        .stages
        .end_to_end(Access::Read)
        .add(4, 1);
    server.shared.stats.read_ms.add_for(7, 2);
    let shown = answer(&server, &handle, *b"mntr", b" zooid\n");
    let shown = String::from_utf8(shown).unwrap();
    let shown: BTreeMap<&str, &str> = shown
        .lines()
        .map(|line| line.split_once('\t').unwrap())
        .collect();
    let watches = |session, port| {
        let client = SocketAddr::from(([127, 0, 0, 1], port));
        shown[&*format!("zk_session_watches{{session=\"{session}\",client=\"{client}\"}}")]
    };
    assert_eq!(
        (watches("0x5a", 41_234), watches("0x5b", 41_235)),
        ("1.0", "2.0")
    );
    let bucket =
        |le| shown[&*format!("zk_request_stage_seconds_bucket{{stage=\"disk\",le=\"{le}\"}}")];
    assert_eq!(
        (bucket("5.0E-5"), bucket("1.0E-4"), bucket("+Inf")),
        ("0.0", "3.0", "3.0")
    );
    assert_eq!(
        shown["zk_request_stage_seconds_sum{stage=\"disk\"}"],
        "2.1E-4"
    );
    assert_eq!(
        shown["zk_request_seconds_bucket{kind=\"read\",le=\"5.0E-6\"}"],
        "1.0"
    );
    assert_eq!(shown["zk_max_readlatency"], "7");
    assert_eq!(shown["zk_znode_count"], "5");
    assert!(
        scrape(&server)
            .contains("\nsession_watches{session=\"0x5b\",client=\"127.0.0.1:41235\",} 2.0\n")
    );
    server.shared.stats.hottest.show(0);
    assert!(
        !scrape(&server).contains("\nsession_watches"),
        "addresses are hidden"
    );
}

/// Adds nodes and clients, each client with a session and two watches.
fn fill(server: &Server, nodes: usize, clients: usize) {
    {
        let mut tree = server.shared.tree.write();
        for zxid in 1..=nodes as i64 {
            let txn = Txn::Create(CreateTxn {
                path: format!("/node-{zxid}").into(),
                data: Some(b"data".into()),
                acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
                ephemeral: false,
                parent_cversion: -1,
            });
            let header = TxnHeader {
                client_id: 1,
                cxid: 1,
                zxid,
                time_ms: 1,
                kind: txn.kind(),
            };
            assert_eq!(tree.apply(&header, &txn, &mut ()).err, 0);
        }
    }
    let now = server.clock.now();
    for client in 0..clients {
        let handle = connect(server, client as u16);
        let session = server.shared.sessions.create(10_000, &handle, now);
        handle.counters.session.store(session.id, Ordering::Relaxed);
        let mut watches = server.shared.watches.lock();
        watches.add(handle.id, &format!("/node-{client}"), Mode::StdData);
        watches.add(handle.id, "/all", Mode::StdData);
    }
}

/// To time a scrape of a large server, run
/// `NODES=1000000 CLIENTS=100000 cargo test --release -p zooid-runtime --lib scrape_does_not_grow
/// -- --nocapture`.
#[test]
fn a_scrape_does_not_grow_with_nodes_and_clients() {
    let size = |name| {
        let given = std::env::var(name).ok();
        given.map_or(500, |text| text.parse().expect("a number"))
    };
    let (few, many) = (server(&["*"]), server(&["*"]));
    fill(&few, 20, 10);
    fill(&many, size("NODES"), size("CLIENTS"));
    let lines = [few, many].map(|server| {
        let start = Instant::now();
        let page = scrape(&server);
        println!("{} bytes in {:?}", page.len(), start.elapsed());
        page.lines().count()
    });
    assert_eq!(lines[0], lines[1]);
}
