//! Asks the members at their client ports for their HTTP addresses.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use zooid_client::Tls;
use zooid_link::SourceEndpoints;
use zooid_model::api::INSTANCE_HEADER;
use zooid_probe::{hosts, observe};

const TIMEOUT: Duration = Duration::from_secs(3);
/// Once a member has answered, a command waits only this long for the others.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns the HTTP addresses of the members in `clients` that answer. `http` has the certificates for HTTPS.
pub(crate) fn discover(
    clients: &str,
    tls: Option<&Tls>,
    http: &SourceEndpoints,
) -> anyhow::Result<Vec<String>> {
    let addresses = hosts::parse(clients).map_err(anyhow::Error::msg)?;
    let collect = async {
        let mut tasks = JoinSet::new();
        for (index, address) in addresses.iter().cloned().enumerate() {
            let (tls, http) = (tls.cloned(), http.clone());
            tasks.spawn(async move { (index, ask(&address, tls.as_ref(), http).await) });
        }
        let mut results = Vec::from_iter(
            addresses
                .iter()
                .map(|_| Err(anyhow!("it does not respond"))),
        );
        let mut deadline = Instant::now() + 2 * TIMEOUT;
        while let Ok(Some(joined)) = timeout_at(deadline, tasks.join_next()).await {
            let (index, result) = joined?;
            if result.is_ok() {
                deadline = deadline.min(Instant::now() + STRAGGLER_TIMEOUT);
            }
            results[index] = result;
        }
        anyhow::Ok(results)
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let results = runtime.block_on(collect)?;
    // A name lookup may still be running.
    runtime.shutdown_background();
    if results.iter().any(Result::is_ok) {
        return Ok(results.into_iter().flatten().collect());
    }
    let failures = addresses
        .iter()
        .zip(results)
        .filter_map(|(address, result)| Some(format!("{address}: {:#}", result.err()?)));
    bail!("{}", Vec::from_iter(failures).join("; "))
}

/// Behind a port mapping, another server may own the reported port. It must get no credentials, and give no answers.
async fn ask(
    address: &str,
    tls: Option<&Tls>,
    mut http: SourceEndpoints,
) -> anyhow::Result<String> {
    let member = observe(address, tls, TIMEOUT).await;
    let own = match (member.own, member.sample.report) {
        (Some(own), _) if !own.instance.is_empty() => own,
        (None, Err(failure)) => bail!("{failure}"),
        _ => bail!("it runs Apache ZooKeeper or an older Zooid"),
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let is_local = ["localhost", "127.0.0.1", "[::1]"].contains(&host);
    let server = match (own.http_port, own.https_port, tls) {
        (_, Some(port), Some(_)) | (None, Some(port), None) => format!("https://{host}:{port}"),
        (Some(port), ..) if tls.is_none() || is_local => format!("http://{host}:{port}"),
        (Some(_), ..) => bail!("its HTTP port has no TLS (admin.portUnification)"),
        (None, ..) => bail!("it has no HTTP port"),
    };
    http.servers = vec![server.clone()];
    let request = zooid_link::stream::client(&http)?.get(format!("{server}/livez"));
    let response = request
        .send()
        .await
        .with_context(|| format!("it reports {server}"))?;
    let instance = response.headers().get(INSTANCE_HEADER);
    ensure!(
        instance.is_some_and(|it| *it == own.instance),
        "it reports {server}, where another server answers"
    );
    Ok(server.trim_start_matches("http://").to_owned())
}
