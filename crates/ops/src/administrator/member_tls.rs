//! Chooses the TLS settings with which a local administrator reaches its own member and the others.

use anyhow::Context as _;
use zooid_client::Tls;
use zooid_config::Config;
use zooid_probe::hosts::{host_of, secure_address};
use zooid_proto::address;
use zooid_proto::filter::{Filter, FilterError};
use zooid_proto::internal::is_loopback;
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
        Some(tls) if settings.client_auth == ClientAuth::Need => return Ok(tls),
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

/// For a member with both client ports: returns the TLS port of the members whose `server.N` line names none, and settings that
/// leave only the connections to `own_host` in plaintext.
///
/// There is no fallback to plaintext: whoever can make a TLS connection fail would receive the administrator's secret.
pub(super) fn for_other_hosts(
    config: &Config,
    own_host: String,
    given: Option<Tls>,
) -> Option<(u16, Tls)> {
    let clients = config.clients_tls.as_ref()?;
    let members = config.membership.as_ref()?.members.values();
    let others = members.filter(|member| Some(member.id) != config.my_id);
    let hosts = Vec::from_iter(others.filter_map(|it| Some(&it.addresses.first()?.host)));
    if hosts.iter().all(|host| is_loopback(host)) || hosts.contains(&&own_host) {
        return None;
    }
    let secure_port = clients.port?;
    let verified = given.or_else(|| {
        // The port's stores serve a client only if they accept their own certificate.
        let context = Context::load(certificates::settings(&clients.tls)).ok()?;
        context.verify_chain(&context.client_chain(), None).ok()?;
        // If it does not name this member's listed host, those of the others would fail verification too.
        let own = config.membership.as_ref()?.members.get(&config.my_id?);
        let listed = own.and_then(|own| secure_address(own, secure_port));
        let host = listed.as_deref().map(host_of);
        if host.is_some_and(|it| !address::is_wildcard(it) && !is_loopback(it)) {
            context.verify_chain(&context.server_chain(), host).ok()?;
        }
        Some(context.into())
    })?;
    let tls = Tls::new(move |host| match host == own_host {
        true => Box::new(Plaintext),
        false => verified.filter(&address::join(host, 0)),
    });
    Some((secure_port, tls))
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
