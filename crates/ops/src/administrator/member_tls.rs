//! Chooses the TLS settings with which a local administrator reaches its own member and the others.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use zooid_client::Tls;
use zooid_config::Config;
use zooid_probe::hosts::{ConfigHosts, client_address, host_of, secure_address};
use zooid_proto::address;
use zooid_proto::filter::{Filter, FilterError};
use zooid_proto::internal::is_loopback;
use zooid_runtime::security::certificates;
use zooid_tls::{ClientAuth, Context};

use crate::container::probe::unverified_context;
use crate::members::{RunningMember, find_running};

/// How long each step of the search for members without a TLS port may take.
const PORT_TIMEOUT: Duration = Duration::from_secs(1);

/// How a member with both client ports reaches the other members.
pub(super) struct OtherHosts {
    /// The TLS port of those whose `server.N` line names none.
    pub(super) secure_port: u16,
    plaintext: Arc<OnceCell<Vec<String>>>,
}

impl OtherHosts {
    /// Returns the client addresses of the members that have no TLS port yet, and allows plaintext to them.
    pub(super) async fn plaintext_members(&self, config: &Config) -> &[String] {
        self.plaintext
            .get_or_init(|| self.find_plaintext(config))
            .await
    }

    /// Such a member is running, lists no TLS port, and refuses connections to the assumed one. A fallback for a
    /// stopped member or after a failed handshake would give the secret to any listener.
    async fn find_plaintext(&self, config: &Config) -> Vec<String> {
        let mut membership = config.membership.clone().unwrap_or_default();
        membership.members.retain(|id, _| Some(*id) != config.my_id);
        let others = ConfigHosts {
            membership,
            client_port: config.client_port,
            ..ConfigHosts::default()
        };
        let (running, _) = find_running(&others, None, PORT_TIMEOUT).await;
        let (mut plaintext, mut secure) = (Vec::new(), Vec::new());
        for member in others.membership.members.values() {
            let address = secure_address(member, self.secure_port).unwrap_or_default();
            if member.secure_client().is_none()
                && running
                    .get(&member.id)
                    .is_some_and(RunningMember::has_answered)
                && let Ok(Err(error)) = timeout(PORT_TIMEOUT, TcpStream::connect(&address)).await
                && error.kind() == ErrorKind::ConnectionRefused
            {
                plaintext.extend(client_address(member, config.client_port));
            } else {
                secure.push(address);
            }
        }
        // The filter is chosen by host.
        plaintext.retain(|one| secure.iter().all(|other| host_of(other) != host_of(one)));
        plaintext
    }
}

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

/// For a member with both client ports: returns settings that leave only the connections to `own_host` and to
/// [`OtherHosts::plaintext_members`] in plaintext. With `given` settings, there are no such members.
pub(super) fn for_other_hosts(
    config: &Config,
    own_host: String,
    given: Option<Tls>,
) -> Option<(OtherHosts, Tls)> {
    let clients = config.clients_tls.as_ref()?;
    let members = config.membership.as_ref()?.members.values();
    let others = members.filter(|member| Some(member.id) != config.my_id);
    let hosts = Vec::from_iter(others.filter_map(|it| Some(&it.addresses.first()?.host)));
    if hosts.iter().all(|host| is_loopback(host)) || hosts.contains(&&own_host) {
        return None;
    }
    let plaintext = Arc::new(OnceCell::new_with(given.is_some().then(Vec::new)));
    let others = OtherHosts {
        secure_port: clients.port?,
        plaintext: plaintext.clone(),
    };
    let lacks_tls = move |host: &str| {
        plaintext
            .get()
            .is_some_and(|all| all.iter().any(|it| host_of(it) == host))
    };
    let verified = given.or_else(|| {
        // The port's stores serve a client only if they accept their own certificate.
        let context = Context::load(certificates::settings(&clients.tls)).ok()?;
        context.verify_chain(&context.client_chain(), None).ok()?;
        // If it does not name this member's listed host, those of the others would fail verification too.
        let own = config.membership.as_ref()?.members.get(&config.my_id?);
        let listed = own.and_then(|own| secure_address(own, others.secure_port));
        let host = listed.as_deref().map(host_of);
        if host.is_some_and(|it| !address::is_wildcard(it) && !is_loopback(it)) {
            context.verify_chain(&context.server_chain(), host).ok()?;
        }
        Some(context.into())
    })?;
    let tls = Tls::new(move |host| match host == own_host || lacks_tls(host) {
        true => Box::new(Plaintext),
        false => verified.filter(&address::join(host, 0)),
    });
    Some((others, tls))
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
