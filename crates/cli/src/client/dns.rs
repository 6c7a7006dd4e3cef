//! `zooid dns`: serves registered services over DNS.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use tracing::Level;
use zooid_client::{Client, Options};
use zooid_config::{LogFormat, MessagesConfig};
use zooid_dns::{Name, Strategy, Zone, domain};
use zooid_model::units;
use zooid_options::Connection;
use zooid_proto::path;
use zooid_runtime::platform::systemd;

use crate::shared::logging;
use crate::shared::retry::outlast;
use crate::shared::signals;
use crate::shared::target::{Reach, TargetArgs};

/// A short timeout makes the client fail over sooner.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Serve registered services over DNS.
///
/// SERVICE.ZONE resolves to the addresses of all serving instances, and _SERVICE._tcp.ZONE adds their ports (SRV). It serves
/// services registered by Curator, Spring Cloud and zooid register. Queries for other zones are refused, not forwarded.
///
/// An instance registered by host name gets a CNAME. systemd-resolved follows it, but dnsmasq and the CoreDNS forward plugin
/// do not: with those, use zooid register --address.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid dns --zone svc.example.org
  dig -p 5353 @127.0.0.1 web.svc.example.org
  dig -p 5353 @127.0.0.1 SRV _web._tcp.svc.example.org")]
pub(crate) struct DnsArgs {
    /// The zone to serve: the suffix of all service names.
    #[arg(long, value_name = "DOMAIN", value_parser = domain)]
    zone: Name,
    /// The node under which services are registered.
    #[arg(long, value_name = "PATH", default_value = "/services")]
    prefix: String,
    /// Listen on this address, on UDP and TCP. Can be repeated.
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:5353", value_parser = zooid_http::listen_address)]
    listen: Vec<SocketAddr>,
    /// The TTL of the records, such as 5s or 1m.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = ttl)]
    ttl: u32,
    /// The order of the instances: rotating, random, fixed per client, or random by
    /// weight. A forwarder counts as one client, and may reorder the answer.
    #[arg(long, value_enum, value_name = "HOW", default_value = "round-robin")]
    strategy: StrategyArg,
    /// The domain appended to instance host names that have no dot.
    #[arg(long, value_name = "DOMAIN", value_parser = domain)]
    domain: Option<Name>,
    /// How long to serve the last known services while ZooKeeper is unreachable. After that, queries fail with SERVFAIL.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = units::seconds)]
    keep: Duration,
    /// Host name under which the parent zone delegates to this server. Can be repeated [default: ns in the zone, with the addresses of
    /// --listen].
    #[arg(long, value_name = "HOST", value_parser = domain)]
    name_server: Vec<Name>,
    /// Rate limit for UDP queries per second per address; excess queries are redirected to TCP. Each /24 network gets 2% of it for
    /// responses over 512 bytes. 0 means unlimited. Loopback clients are exempt.
    #[arg(long, value_name = "NUMBER", default_value_t = 1000)]
    rate: u32,
    /// Serve /metrics for Prometheus and /health on this address.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
    /// Log level: error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL")]
    log: Option<String>,
    #[command(flatten)]
    connection: TargetArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum StrategyArg {
    RoundRobin,
    Random,
    Sticky,
    Weighted,
}

impl From<StrategyArg> for Strategy {
    fn from(order: StrategyArg) -> Strategy {
        match order {
            StrategyArg::RoundRobin => Strategy::RoundRobin,
            StrategyArg::Random => Strategy::Random,
            StrategyArg::Sticky => Strategy::Sticky,
            StrategyArg::Weighted => Strategy::Weighted,
        }
    }
}

impl DnsArgs {
    /// The log filter. It excludes the DNS library, which would log every malformed packet.
    fn log_filter(&self) -> Option<String> {
        let named = self.log.clone().or_else(|| std::env::var("ZOOID_LOG").ok());
        let named = named.filter(|text| !text.trim().is_empty());
        match named.as_deref().unwrap_or("info").trim().parse::<Level>() {
            Ok(level) => Some(format!("{level},hickory_proto=off")),
            // Rules for several parts, or a mistake, which the log will name.
            Err(_) => self.log.clone(),
        }
    }

    fn zone(&self) -> Zone {
        Zone {
            origin: self.zone.clone(),
            ttl: self.ttl,
            strategy: self.strategy.into(),
            name_servers: self.name_server.clone(),
            addresses: zooid_dns::server::advertised_addresses(&self.listen),
        }
    }
}

/// Connects, and retries without limit: this program may start before the servers.
async fn connect(connection: &Connection) -> anyhow::Result<Client> {
    let options = || Options {
        session_timeout: SESSION_TIMEOUT,
        ..Options::default()
    };
    outlast(None, async || connection.connect(options()).await).await
}

pub(crate) fn run(args: &DnsArgs) -> anyhow::Result<ExitCode> {
    let messages = MessagesConfig {
        level: None,
        format: LogFormat::Text,
    };
    logging::start(args.log_filter(), &messages, None);
    let prefix = match args.prefix.trim_end_matches('/') {
        "" => "/",
        prefix => prefix,
    };
    path::validate(prefix).with_context(|| format!("--prefix {:?}", args.prefix))?;
    let metrics = args.metrics.as_deref();
    let metrics = metrics.map(|text| zooid_http::probe::address("--metrics", text));
    let metrics = metrics.transpose()?;
    let connection = args.connection.resolve(Reach::AllMembers)?;
    let zone = args.zone();
    if zone.name_servers.is_empty() && zone.addresses.is_empty() {
        tracing::warn!(
            "the name server ns.{} has no address, so remote resolvers may lose the zone: \
             set --name-server HOST, or list this host's addresses in --listen",
            zone.origin
        );
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let ended = runtime.block_on(async {
        let stop = signals::stop()?;
        let settings = zooid_dns::server::Settings {
            zone,
            prefix: prefix.to_owned(),
            listen: args.listen.clone(),
            metrics,
            default_domain: args.domain.clone(),
            rate_limit: args.rate,
            max_staleness: args.keep,
        };
        let work =
            zooid_dns::server::serve(settings, connect(&connection), || systemd::ready(None));
        tokio::select! {
            () = stop => {
                systemd::stopping();
                Ok(ExitCode::SUCCESS)
            }
            ended = work => ended.map(|()| ExitCode::FAILURE),
        }
    });
    runtime.shutdown_background();
    ended
}

fn ttl(text: &str) -> anyhow::Result<u32> {
    let ttl = units::seconds(text)?;
    let is_valid = ttl.subsec_nanos() == 0 && ttl.as_secs() <= 86_400;
    anyhow::ensure!(
        is_valid,
        "a TTL is a whole number of seconds, at most one day"
    );
    Ok(ttl.as_secs() as u32)
}
