//! Serves registered services over DNS. The crate `zooid-dns` builds the responses; this one has the sockets.
//!
//! - `registry`: follows the services in the tree; `instance`: their records
//! - `sockets`: UDP and TCP; `responder`: the shared state; `limits`: rate and connection limits
//! - `metrics`, `probe`: `/metrics` and `/health`

mod instance;
mod limits;
mod metrics;
mod probe;
mod records;
mod registry;
mod responder;
mod sockets;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::{Name, Zone};
use zooid_client::Client;

use crate::server::probe::DnsProbe;
use crate::server::responder::Responder;
use crate::server::sockets::Listeners;

/// The settings of a DNS server.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The zone to serve.
    pub zone: Zone,
    /// The node under which services are registered.
    pub prefix: String,
    /// The addresses to bind, for UDP and TCP.
    pub listen: Vec<SocketAddr>,
    /// The address of `/metrics` and `/health`.
    pub metrics: Option<SocketAddr>,
    /// The domain appended to host names without a dot.
    pub default_domain: Option<Name>,
    /// UDP queries per second and address. 0 means unlimited.
    pub rate_limit: u32,
    /// How long to serve the last known services while ZooKeeper is unreachable.
    pub max_staleness: Duration,
}

/// Serves until an error occurs. Calls `on_ready` once the services are loaded.
///
/// The ports are bound before `client` is awaited, so a port conflict is reported even while ZooKeeper is down.
///
/// # Errors
/// A port cannot be bound, `client` fails, or the client is closed.
pub async fn serve(
    settings: Settings,
    client: impl Future<Output = anyhow::Result<Client>>,
    on_ready: impl Fn(),
) -> anyhow::Result<()> {
    let listeners = Listeners::bind(&settings.listen).await?;
    let responder = Arc::new(Responder::new(
        settings.zone,
        settings.default_domain,
        settings.rate_limit,
    )?);
    let probe = DnsProbe(responder.clone());
    let _http = settings
        .metrics
        .map(|address| zooid_http::probe::serve(address, &probe))
        .transpose()?;
    listeners.serve(&responder);
    let client = client.await?;
    registry::follow(
        &client,
        &settings.prefix,
        settings.max_staleness,
        &responder,
        on_ready,
    )
    .await
}

/// The addresses to publish for this name server. A remote resolver would query itself at a loopback address, so those
/// count only if there are no others.
pub fn advertised_addresses(listen: &[SocketAddr]) -> Vec<IpAddr> {
    let all = listen.iter().map(SocketAddr::ip);
    let (here, mut elsewhere): (Vec<_>, Vec<_>) = all.partition(IpAddr::is_loopback);
    if elsewhere.is_empty() {
        return here;
    }
    elsewhere.retain(|address| !address.is_unspecified());
    elsewhere
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reachable_addresses_are_advertised() {
        for (listen, expected) in [
            ("127.0.0.1:53", "127.0.0.1"),
            ("127.0.0.1:53 10.0.0.2:53", "10.0.0.2"),
            ("0.0.0.0:53 [fd00::2]:53", "fd00::2"),
            ("0.0.0.0:53 [::1]:53", ""),
        ] {
            let listen = listen.split(' ').map(|one| one.parse().unwrap());
            let listen: Vec<SocketAddr> = listen.collect();
            let got = advertised_addresses(&listen);
            let got: Vec<String> = got.iter().map(IpAddr::to_string).collect();
            assert_eq!(got.join(" "), expected);
        }
    }
}
