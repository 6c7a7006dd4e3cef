//! The load generator of `cargo xtask bench-compare`. Unlike `zooid bench`, it spreads its connections over
//! several servers, replays the application mix, and speaks etcd's protocol. It prints the JSON of `zooid bench`.

mod etcd;
mod exchanges;

use anyhow::{bail, ensure};
use exchanges::Exchange;
use std::time::Duration;
use zooid_bench::{BenchConfig, Operation, application, report};

const USAGE: &str = "usage: compare zookeeper|etcd HOST:PORT[,...] set|create|application|clickhouse|sync|resume|hand-over|WRITE_PERCENT CONNECTIONS OUTSTANDING SECONDS \
    [warm-up=SECONDS] [rate=PER_SECOND] [keys=COUNT] [size=BYTES] [keep]";

fn main() -> anyhow::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [
        protocol,
        servers,
        workload,
        connections,
        outstanding,
        seconds,
        options @ ..,
    ] = &args[..]
    else {
        bail!(USAGE);
    };
    let exchange = Exchange::named(workload);
    let operation = match workload.as_str() {
        _ if exchange.is_some() => Operation::Set,
        "set" | "application" => Operation::Set,
        "create" => Operation::Create,
        "clickhouse" => Operation::ClickHouse,
        percent => Operation::Mixed {
            writes_percent: percent.parse()?,
        },
    };
    let mut plan = BenchConfig {
        connections: connections.parse()?,
        outstanding: outstanding.parse()?,
        warm_up: Duration::from_secs(1),
        duration: Duration::try_from_secs_f64(seconds.parse()?)?,
        // Sessions are opened one by one and send no pings until the load starts.
        timeout_ms: 600_000,
        ..BenchConfig::new(servers, operation)
    };
    for option in options {
        match option.split_once('=') {
            Some(("warm-up", value)) => plan.warm_up = Duration::try_from_secs_f64(value.parse()?)?,
            Some(("rate", value)) => plan.rate = Some(value.parse()?),
            Some(("keys", value)) => plan.keys = value.parse()?,
            Some(("size", value)) => plan.size = value.parse()?,
            None if option == "keep" => plan.keep = true,
            _ => bail!(USAGE),
        }
    }
    plan.check()?;
    ensure!(
        plan.rate.is_none() || protocol != "etcd" && workload != "application",
        "etcd and the application mix do not support a fixed rate"
    );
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
        ("zookeeper", _) => match exchange {
            Some(exchange) => runtime.block_on(exchanges::run(exchange, &plan)),
            None => runtime.block_on(zooid_bench::run(&plan, |_| Ok(()), async {})),
        },
        ("etcd", _)
            if workload == "application" || workload == "clickhouse" || exchange.is_some() =>
        {
            bail!("{workload} needs ZooKeeper's data model")
        }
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
