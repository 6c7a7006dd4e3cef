//! Liveness and readiness probes for the server in this container.

use std::io;
use std::time::Duration;

use anyhow::{Context as _, bail};
use zooid_client::{Tls, is_refusal};
use zooid_config::{AdminHttps, Config, TlsConfig};
use zooid_health::{REFUSES_CLIENTS, srvr_data_fault, srvr_mode, srvr_refuses_clients};
use zooid_http::client::Request;
use zooid_probe::four_letter_word;
use zooid_runtime::security::certificates;
use zooid_tls::{ClientAuth, Context};

use crate::addresses::endpoint::{ClientEndpoint, local_address};
use crate::bootstrap::discovery::is_waiting;

/// Limit for the body of a `/readyz` response.
const MAX_BODY_BYTES: usize = 64 << 10;
/// Limit for the part of a server's answer that an error quotes.
const MAX_QUOTED_CHARS: usize = 200;

/// `srvr zooid` reads the disk, and a slow one must not fail the probe of a member that serves.
const DETAILS_TIMEOUT: Duration = Duration::from_millis(500);

/// A container probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probe {
    /// The server answers. It also does so while it recovers or has no quorum, and a restart would not help then.
    Live,
    /// The server serves reads and writes.
    Ready,
}

impl Probe {
    /// Probes the local server that runs with `config`. The error says why the probe failed.
    ///
    /// A member that is waiting for its peers answers only on `election_port`, and counts as live.
    pub async fn run(
        self,
        config: &Config,
        election_port: u16,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let endpoint =
            ClientEndpoint::of(config).context("the configuration has no client port")?;
        let tls = config.clients_tls.as_ref().filter(|_| endpoint.secure);
        let tls = tls.map(|port| unverified_context(&port.tls)).transpose()?;
        let tls = tls.map(|context| Tls::new(move |host| context.connect_unverified(host)));
        // `srvr` needs no whitelist entry.
        let address = endpoint.address();
        let ask = |word| four_letter_word(&address, word, tls.as_ref(), timeout);
        match ask("srvr").await {
            Ok(answer) if self == Probe::Ready && srvr_mode(&answer).is_none() => {
                let details = ask("srvr zooid\n").await.unwrap_or_default();
                self.evaluate(None, &srvr_data_fault(&details).unwrap_or(answer))
            }
            Ok(answer) if self == Probe::Ready => {
                let details = tokio::time::timeout(DETAILS_TIMEOUT, ask("srvr zooid\n")).await;
                if matches!(details, Ok(Ok(details)) if srvr_refuses_clients(&details)) {
                    bail!(REFUSES_CLIENTS);
                }
                self.evaluate(srvr_mode(&answer), &answer)
            }
            Ok(answer) => self.evaluate(srvr_mode(&answer), &answer),
            // A server that rejects the probe's certificate has answered.
            Err(error) if is_refusal(&error) => match self {
                Probe::Live => Ok(()),
                Probe::Ready => {
                    let (status, body) = get_readyz(config, &error, timeout).await?;
                    self.evaluate(readyz_mode(status, &body), &body)
                }
            },
            Err(_) if self == Probe::Live && is_waiting(election_port).await => Ok(()),
            Err(error) => {
                Err(error).with_context(|| format!("no answer at port {}", endpoint.port))
            }
        }
    }

    /// `mode` is the server's mode if `answer` says that it is serving.
    fn evaluate(self, mode: Option<&str>, answer: &str) -> anyhow::Result<()> {
        match (self, mode) {
            _ if answer.trim().is_empty() => {
                bail!("the server closed the connection without an answer")
            }
            (Probe::Ready, Some("read-only")) => {
                bail!("the server has no leader, and serves reads only")
            }
            (Probe::Ready, None) => bail!("{answer:.MAX_QUOTED_CHARS$}", answer = answer.trim()),
            _ => Ok(()),
        }
    }
}

/// Returns the status and body of `/readyz`. Used after the TLS port has `rejected` the probe.
async fn get_readyz(
    config: &Config,
    rejected: &io::Error,
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    let admin = &config.admin;
    let advice = format!(
        "the TLS port refuses the probe ({rejected}); add a certificate with clientAuth from a trusted CA to the key \
         store, or enable the HTTP port (admin.enableServer)"
    );
    if !admin.enabled {
        bail!("{advice}");
    }
    let port = u16::try_from(admin.port).context("admin.serverPort")?;
    let address = local_address(&admin.address, port);
    let https = (admin.tls.as_ref()).filter(|_| admin.https == AdminHttps::Only);
    let https = https.map(unverified_context).transpose()?;
    let filter =
        https.map(|context| context.connect_unverified(zooid_probe::hosts::host_of(&address)));
    let response = async {
        let response = Request::get(&address, "/readyz", timeout)
            .tls(filter)
            .send()
            .await?;
        io::Result::Ok((
            response.status.as_u16(),
            response.text(MAX_BODY_BYTES).await?,
        ))
    };
    let response = response.await;
    response.with_context(|| format!("{advice}; no answer from the HTTP port at {address}"))
}

/// The body of `/readyz` is `serves as MODE`, or the reason for a 503.
fn readyz_mode(status: u16, body: &str) -> Option<&str> {
    body.trim_end()
        .strip_prefix("serves as ")
        .filter(|_| status == 200)
}

/// Returns a TLS context for probing a port with the settings `server`.
///
/// The port's trust store holds the clients' CAs, so it cannot verify the server, and a probe sends
/// nothing confidential. The key store is used only if the port requires a certificate.
pub(crate) fn unverified_context(server: &TlsConfig) -> anyhow::Result<Context> {
    let mut settings = certificates::settings(server);
    settings.keys = settings
        .keys
        .filter(|_| settings.client_auth == ClientAuth::Need);
    settings.client_auth = ClientAuth::None;
    settings.trust = None;
    Ok(Context::load(settings)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_over_http_agrees_with_srvr() {
        for (status, body, ready) in [
            (200, "serves as follower\n", true),
            (200, "serves as read-only\n", false),
            (200, "another program\n", false),
            (503, "this member has no leader\n", false),
        ] {
            let result = Probe::Ready.evaluate(readyz_mode(status, body), body);
            assert_eq!(result.is_ok(), ready, "{body}");
        }
    }

    #[test]
    fn a_server_without_a_quorum_is_live_but_not_ready() {
        for (answer, live, ready) in [
            (
                "Zookeeper version: 3.9.5\nMode: follower\nNode count: 5\n",
                true,
                true,
            ),
            ("Mode: standalone\n", true, true),
            ("Mode: read-only\n", true, false),
            (
                "This ZooKeeper instance is not currently serving requests\n",
                true,
                false,
            ),
            ("", false, false),
        ] {
            let passes = |probe: Probe| probe.evaluate(srvr_mode(answer), answer).is_ok();
            assert_eq!(
                (passes(Probe::Live), passes(Probe::Ready)),
                (live, ready),
                "{answer}"
            );
        }
    }
}
