//! Chooses the TLS settings with which a local administrator reaches its own member and the others.

use anyhow::Context as _;
use zooid_client::Tls;
use zooid_config::Config;
use zooid_proto::address;
use zooid_proto::address::is_loopback;
use zooid_proto::filter::{Filter, FilterError};
use zooid_runtime::security::certificates;
use zooid_tls::{ClientAuth, Context};

use crate::container::probe::unverified_context;

/// Returns the TLS settings of a local administrator. Other hosts are always verified.
pub(crate) fn for_all(
    config: &Config,
    own_host: String,
    given: Option<Tls>,
) -> anyhow::Result<Tls> {
    let Some(port) = &config.clients_tls else {
        return given.context("the server accepts only TLS: pass its --config, or --tls-ca");
    };
    let settings = certificates::settings(&port.tls);
    let verified = match given {
        Some(tls) if settings.client_auth == ClientAuth::Need => {
            return Ok(with_listed_name(config, own_host, tls));
        }
        Some(tls) => tls,
        None => Context::load(settings)?.into(),
    };
    // The token is valid only while its server runs, and so holds this local port.
    let own = unverified_context(&port.tls)?;
    Ok(Tls::new(move |host| match host == own_host {
        true => own.connect_unverified(host),
        false => verified.filter(&address::join(host, 0)),
    }))
}

/// Verifies the member at `own_host` by the host of its `server.N` line, because certificates rarely name a loopback address.
fn with_listed_name(config: &Config, own_host: String, tls: Tls) -> Tls {
    let own = (config.membership.as_ref())
        .and_then(|it| it.members.get(&config.my_id?)?.addresses.first());
    let Some(listed) = own
        .map(|it| it.host.clone())
        .filter(|it| !is_loopback(it) && it != "0.0.0.0")
    else {
        return tls;
    };
    Tls::new(move |host| {
        let name = if host == own_host { &listed } else { host };
        tls.filter(&address::join(name, 0))
    })
}

/// For a member that accepts both plaintext and TLS: returns the TLS port of the members whose `server.N` line names none, and
/// settings that leave only the connections to `own_host` in plaintext. Returns `None` if no connection can or need use TLS.
///
/// There is no fallback to plaintext, even if the member's stores cannot serve a client: the network would see the administrator's secret.
pub(crate) fn for_other_hosts(
    config: &Config,
    own_host: String,
    given: Option<Tls>,
) -> anyhow::Result<Option<(u16, Tls)>> {
    let members = config.membership.iter().flat_map(|it| it.members.values());
    let mut others = members.filter(|member| Some(member.id) != config.my_id);
    let has_other_hosts = others.any(|member| {
        let host = member.addresses.first().map(|it| &it.host);
        host.is_some_and(|host| !is_loopback(host) && *host != own_host)
    });
    let clients = config.clients_tls.as_ref().filter(|_| has_other_hosts);
    // With `client.portUnification`, the plaintext port accepts TLS too.
    let Some((clients, secure_port)) =
        clients.and_then(|it| Some((it, it.port.or(config.client_port)?)))
    else {
        return Ok(None);
    };
    let verified = match given {
        Some(tls) => tls,
        None => Context::load(certificates::settings(clients.outbound.as_ref().unwrap_or(&clients.tls)))
            .context("cannot use the member's stores to reach the other members: pass --tls-ca, and --cert if they need one")?
            .into(),
    };
    let tls = Tls::new(move |host| match host == own_host {
        true => Box::new(Plaintext),
        false => verified.filter(&address::join(host, 0)),
    });
    Ok(Some((secure_port, tls)))
}

struct Plaintext;

impl Filter for Plaintext {
    fn receive(&mut self, wire: &[u8], plain: &mut dyn FnMut(&[u8])) -> Result<(), FilterError> {
        plain(wire);
        Ok(())
    }

    fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), FilterError> {
        wire.extend_from_slice(plain);
        Ok(())
    }

    fn is_handshaking(&self) -> bool {
        false
    }

    fn is_closed(&self) -> bool {
        false
    }

    fn close(&mut self, _: &mut Vec<u8>) {}
}
