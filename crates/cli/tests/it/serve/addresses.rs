//! Addresses with an IPv6 zone work for listeners, members and clients.

use zooid_ports::free_ports;

use super::configuration::dir_with;
use super::tls::Authority;
use super::*;

/// Panics without IPv6 if `CI=true`, where a skip is a failure.
fn has_ipv6() -> bool {
    let bound = TcpListener::bind("[::1]:0");
    let is_ci = std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(bound.is_ok() || !is_ci, "this test needs IPv6: {bound:?}");
    bound.is_ok()
}

#[test]
fn listeners_and_tools_accept_a_zone() {
    if !has_ipv6() {
        return eprintln!("skipped: this machine has no IPv6");
    }
    for host in ["::1%lo", "::1%1", "[::1%lo]"] {
        let [admin, metrics] = free_ports();
        let authority = Authority::new();
        authority.sign("server.pem", "zk1", 2099);
        let (mut server, secure) = authority.start(&format!(
            "clientPort=0\nclientPortAddress={host}\nsecureClientPort=0\nsecureClientPortAddress={host}\n\
             admin.serverAddress={host}\nadmin.serverPort={admin}\n\
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
             metricsProvider.httpHost={host}\nmetricsProvider.httpPort={metrics}"
        ));
        server.wait_for("metrics for Prometheus are at");
        for port in [server.port, secure, admin, metrics] {
            TcpStream::connect(("::1", port))
                .unwrap_or_else(|error| panic!("{host} {port}: {error}"));
        }
        let address = format!("{host}:{}", server.port);
        for words in [
            &["cli", "-server", &address, "ls", "/"][..],
            &["status", &address],
            &["mode", "--config", "zoo.cfg"],
        ] {
            let config = format!(
                "dataDir=./data\nclientPort={}\nclientPortAddress={host}\n",
                server.port
            );
            fs::write(authority.path("zoo.cfg"), config).expect("a file");
            let (code, said) = run(zooid(&authority.path("")).args(words));
            assert_eq!(code, Some(0), "{words:?}: {said}");
        }
    }
}

#[test]
fn members_with_zones_form_an_ensemble() {
    if !has_ipv6() {
        return eprintln!("skipped: this machine has no IPv6");
    }
    let [a, b, c, d, e, f] = free_ports();
    let config = format!(
        "dataDir=./data\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\n\
         server.1=[::1%lo]:{a}:{b};[::1%lo]:{c}\nserver.2=[::1%1]:{d}:{e};[::1%1]:{f}\n"
    );
    let dirs = ["1", "2"].map(|id| dir_with(&[("zoo.cfg", &config), ("data/myid", id)]));
    let mut servers =
        [0, 1].map(|index| Server::launch(zooid(dirs[index].path()).arg("-czoo.cfg")));
    servers[1].wait_for("LEADING: established");
    let address = format!("[::1%lo]:{c},[::1%1]:{f}");
    let (code, said) =
        run(zooid(dirs[0].path()).args(["cli", "-server", &address, "create", "/a"]));
    assert_eq!(code, Some(0), "{said}");
}
