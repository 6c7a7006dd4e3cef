//! The load generator of `cargo xtask bench-compare --targets`. Unlike `zooid bench`, it spreads its connections over
//! several servers, replays the application mix, and speaks etcd's protocol. It prints the JSON of `zooid bench`.

mod etcd;

use anyhow::{bail, ensure};
use std::time::Duration;
use zooid_bench::{BenchConfig, Operation, application, report};

const USAGE: &str = "usage: compare zookeeper|etcd HOST:PORT[,...] set|create|application|WRITE_PERCENT CONNECTIONS OUTSTANDING SECONDS";

fn main() -> anyhow::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [
        protocol,
        servers,
        workload,
        connections,
        outstanding,
        seconds,
    ] = &args[..]
    else {
        bail!(USAGE);
    };
    let operation = match workload.as_str() {
        "set" | "application" => Operation::Set,
        "create" => Operation::Create,
        percent => Operation::Mixed {
            writes_percent: percent.parse()?,
        },
    };
    let plan = BenchConfig {
        connections: connections.parse()?,
        outstanding: outstanding.parse()?,
        warm_up: Duration::from_secs(1),
        duration: Duration::from_secs(seconds.parse()?),
        // Sessions are opened one by one and send no pings until the load starts.
        timeout_ms: 600_000,
        keep: true,
        ..BenchConfig::new(servers, operation)
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let result = match (protocol.as_str(), workload.as_str()) {
        ("zookeeper", "application") => runtime.block_on(application::run(&BenchConfig {
            size: 1024,
            per_parent: 10,
            multi: 3,
            ..plan
        })),
        ("zookeeper", _) => runtime.block_on(zooid_bench::run(&plan, |_| Ok(()), async {})),
        ("etcd", "application") => bail!("the application mix needs ZooKeeper's data model"),
        ("etcd", _) => runtime.block_on(etcd::run(plan)),
        _ => bail!(USAGE),
    }?;
    ensure!(
        result.errors.is_empty(),
        "requests failed: {}",
        result.errors_in_words()
    );
    ensure!(result.requests > 0, "no request was answered in time");
    print!("{}", report::json(&result)?);
    Ok(())
}
