//! Authenticates connections between members, with TLS and then SASL, before the consensus layer
//! sees them. Each handshake runs in its own task with a timeout, so a silent peer blocks no other.

use super::invitations::Invitations;
use super::sasl::{self, AcceptorFactory, DetectedProtocol, InitiatorFactory};
use crate::net::filtered_socket::{ConnectionDirection, FilterFactory, FilteredSocket};
use crate::net::foreign_protocols;
use crate::state::error::StartError;
use bytes::BytesMut;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use zooid_config::EnsembleConfig;
use zooid_proto::vote::{ElectionAddress, InitialMessage};
use zooid_sasl::principal::{Principal, member_host};
use zooid_tls::{Context, NameMismatch};
use zooid_zab::{Peer, Port, Sid};

/// The timeout for each of the TLS and SASL handshakes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of incoming handshakes in flight. At the limit, the oldest is aborted.
const MAX_HANDSHAKES: usize = 256;

/// The first byte of a TLS connection. Plaintext members start with 0xff, 0x00 or 0x5f.
const TLS_HANDSHAKE: u8 = 0x16;

/// The fatal TLS alert `protocol_version`, sent to a peer that does not use TLS.
const ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 70];

/// What this member sends to an outsider.
#[derive(Debug, Clone)]
pub(crate) struct MembershipNotice {
    pub(super) sid: Sid,
    pub(super) hello: Vec<u8>,
    pub(super) frame: Vec<u8>,
}

impl MembershipNotice {
    pub(super) fn of(peer: &Peer, sid: Sid) -> Option<MembershipNotice> {
        Some(MembershipNotice {
            sid,
            hello: peer.hello().to_vec(),
            frame: peer.membership_notice()?,
        })
    }
}

/// The hosts of the other members and of the invited servers, by server ID.
#[derive(Debug, Default)]
pub struct PeerHosts {
    members: RwLock<BTreeMap<Sid, Vec<String>>>,
    pub(crate) invitations: Invitations,
    /// The hosts of the other servers in the stored memberships. A former member must be able to connect.
    pub(crate) former: OnceLock<BTreeSet<String>>,
    /// Signalled when the members or the invitations have changed.
    pub(crate) changed: AssertUnwindSafe<Notify>,
    /// Set while only a host that is not listed here can bring this member the current membership.
    pub(crate) is_stranded: AtomicBool,
    /// What an outsider is told, once the engine has published it.
    pub(crate) notice: RwLock<Option<MembershipNotice>>,
    /// The first component of the members' Kerberos principals.
    service: String,
    /// This server's host, if it uses `--peers`. A new pod is not listed yet, but shares its certificate.
    pub(crate) own_pod: OnceLock<String>,
    /// The members' TLS settings. The wrapper keeps this type unwind-safe.
    tls: AssertUnwindSafe<Option<Context>>,
}

impl PeerHosts {
    /// Applies a new membership.
    ///
    /// A member may list itself with a wildcard address, and as leader it sends that membership to
    /// all others. A wildcard identifies no host, so such a member keeps its previous hosts.
    pub fn follow(&self, mut hosts: BTreeMap<Sid, Vec<String>>) {
        // An invitation ends when its server enters or leaves the membership.
        (self.invitations.pending()).retain(|sid, it| it.is_new != hosts.contains_key(sid));
        let mut known = self.members.write();
        for (sid, hosts) in &mut hosts {
            hosts.retain(|host| !is_wildcard(host));
            if hosts.is_empty() {
                *hosts = known.remove(sid).unwrap_or_default();
            }
        }
        *known = hosts;
        self.changed.notify_waiters();
    }

    /// The known hosts of a member.
    pub(crate) fn of(&self, sid: Sid) -> Vec<String> {
        self.members.read().get(&sid).cloned().unwrap_or_default()
    }

    /// The members that have only ever been listed with a wildcard address.
    pub fn unnamed(&self) -> Vec<Sid> {
        let hosts = self.members.read();
        let unnamed = hosts.iter().filter(|(_, hosts)| hosts.is_empty());
        unnamed.map(|(&sid, _)| sid).collect()
    }

    /// Replaces the wildcard in each `host:port` of a member with its known hosts. Dialling a wildcard would reach
    /// this machine.
    pub fn dialable(&self, sid: Sid, places: Vec<String>) -> Vec<String> {
        let hosts = self.members.read();
        let Some(known) = hosts.get(&sid).filter(|known| !known.is_empty()) else {
            return places;
        };
        let expand = |place: String| match place.rsplit_once(':') {
            Some((_, port)) if is_wildcard(host_of(&place)) => {
                let join = |host: &String| match host.contains(':') {
                    true => format!("[{host}]:{port}"),
                    false => format!("{host}:{port}"),
                };
                known.iter().map(join).collect()
            }
            _ => vec![place],
        };
        places.into_iter().flat_map(expand).collect()
    }

    /// Returns all known hosts, sorted and deduplicated.
    pub fn all(&self) -> Vec<String> {
        let hosts = self.members.read();
        let mut all: Vec<String> = hosts.values().flatten().cloned().collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns the hosts that may connect.
    fn admitted(&self) -> Vec<String> {
        let mut hosts = self.all();
        hosts.extend(self.own_pod.get().cloned());
        hosts.extend(self.invited());
        hosts
    }

    pub(super) fn invited(&self) -> Vec<String> {
        let pending = self.invitations.pending();
        let addresses = pending.values().flat_map(|it| &it.member.addresses);
        addresses.map(|it| it.host.clone()).collect()
    }

    /// Returns a TLS filter that also accepts the other servers of the members' CA.
    fn filter_for_any_server(&self, mismatch: &NameMismatch) -> Option<FilterFactory> {
        let (context, hosts, mismatch) = (self.tls.0.clone()?, self.admitted(), mismatch.clone());
        Some(Arc::new(move |_| {
            context.accept_from_any_server(&hosts, mismatch.clone())
        }))
    }

    /// Whether a Kerberos principal is that of the members' service, on any host.
    fn is_service(&self, principal: &str) -> bool {
        member_host(principal).is_ok()
            && Principal::parse(principal).is_ok_and(|it| it.first == self.service)
    }

    /// Returns the name that the member's certificate must contain: the dialled host if the
    /// membership lists it, otherwise the first listed host. An address that a member announces for
    /// itself is not trusted.
    fn name_of(&self, sid: Sid, dialed: &str) -> String {
        let hosts = self.members.read();
        let own = hosts
            .get(&sid)
            .filter(|own| !own.iter().any(|host| host == dialed));
        let name = own.and_then(|own| own.first());
        name.map_or_else(|| dialed.to_owned(), String::clone)
    }

    /// Returns the member at this address according to `is_at`, if there is exactly one.
    pub fn at(&self, address: IpAddr, is_at: impl Fn(&str, IpAddr) -> bool) -> Option<Sid> {
        let hosts = self.members.read();
        let is_there = |hosts: &Vec<String>| hosts.iter().any(|host| is_at(host, address));
        let mut there = hosts.iter().filter(|(_, hosts)| is_there(hosts));
        let first = there.next().map(|(&sid, _)| sid);
        first.filter(|_| there.next().is_none())
    }
}

/// The authentication settings for incoming and outgoing member connections.
#[derive(Clone)]
pub struct PeerAuthenticator {
    /// The connection filter, usually TLS.
    pub filter: Option<FilterFactory>,
    /// The rules for mixing TLS and plaintext. With `None`, the filter applies to every connection.
    pub mixed: Option<MixedTlsPolicy>,
    /// The SASL exchange that follows the filter's handshake.
    pub sasl: Option<QuorumSasl>,
    /// The timeout for each handshake.
    pub patience: Duration,
    /// The other members.
    pub hosts: Arc<PeerHosts>,
}

/// The rules for using TLS alongside plaintext.
#[derive(Debug, Clone, Copy)]
pub struct MixedTlsPolicy {
    /// Whether outgoing connections use TLS.
    pub dials_tls: bool,
    /// Whether incoming plaintext connections are accepted.
    pub accepts_plain: bool,
    /// How long to wait for the first byte, which identifies TLS.
    pub detection: Duration,
}

/// SASL between members.
#[derive(Clone)]
pub struct QuorumSasl {
    /// Creates the accepting side.
    pub acceptor: AcceptorFactory,
    /// Creates the connecting side, or `None` if this member does not authenticate itself.
    pub initiator: Option<InitiatorFactory>,
    /// Whether incoming connections must authenticate.
    pub required: bool,
    /// Whether identities are Kerberos principals, whose hosts must belong to members.
    pub principals: bool,
}

/// Why a connection was rejected. `None` means that it closed without sending anything, as a probe
/// does.
pub type RejectionReason = Option<String>;

/// An authenticated incoming connection.
pub(super) struct Caller {
    pub(super) wire: FilteredSocket,
    /// Set for an outsider: why its credentials are not those of a member, although the quorum trusts their issuer.
    pub(super) outsider: Option<String>,
}

impl Default for PeerAuthenticator {
    /// Accepts every connection without authentication.
    fn default() -> PeerAuthenticator {
        PeerAuthenticator {
            filter: None,
            mixed: None,
            sasl: None,
            patience: HANDSHAKE_TIMEOUT,
            hosts: Arc::default(),
        }
    }
}

impl PeerAuthenticator {
    /// Builds the settings from the configuration. `filter` is used only if TLS is not configured.
    pub fn new(
        config: &EnsembleConfig,
        tls: Option<Context>,
        filter: Option<FilterFactory>,
    ) -> Result<PeerAuthenticator, StartError> {
        let tls = tls.zip(config.tls.as_ref());
        let hosts = Arc::new(PeerHosts {
            tls: AssertUnwindSafe(tls.as_ref().map(|(context, _)| context.clone())),
            service: (config.sasl.iter())
                .filter_map(|sasl| sasl.principal.split(['/', '@']).next())
                .collect(),
            ..PeerHosts::default()
        });
        Ok(PeerAuthenticator {
            mixed: tls.as_ref().map(|(_, config)| MixedTlsPolicy {
                dials_tls: config.dials_tls,
                accepts_plain: config.accepts_plain,
                detection: Duration::from_millis(config.detection_ms.into()),
            }),
            filter: match tls {
                Some((context, _)) => Some(tls_filter(context, hosts.clone())),
                None => filter,
            },
            sasl: config.sasl.as_ref().map(QuorumSasl::new).transpose()?,
            patience: HANDSHAKE_TIMEOUT,
            hosts,
        })
    }

    /// Whether incoming connections go through a handshake.
    pub fn requires_handshake(&self) -> bool {
        self.filter.is_some() || self.sasl.is_some()
    }

    /// Whether an incoming connection may be a request for an invitation.
    pub(crate) fn serves_invitations(&self, port: Port) -> bool {
        port == Port::Election && !self.hosts.invitations.pending().is_empty()
    }

    /// Whether this member uses SASL on outgoing connections, and so learns whether it is admitted.
    pub fn initiates_sasl(&self) -> bool {
        let initiator = self.sasl.as_ref().and_then(|sasl| sasl.initiator.as_ref());
        initiator.is_some()
    }

    /// Whether the election greeting is sent during the handshake, because it must precede SASL.
    pub fn sends_initial_message_first(&self, port: Port) -> bool {
        port == Port::Election && self.initiates_sasl()
    }

    /// Admits or rejects an incoming connection.
    pub async fn admit(
        &self,
        stream: TcpStream,
        port: Port,
    ) -> Result<FilteredSocket, RejectionReason> {
        Ok(self.identify(stream, port, false).await?.wire)
    }

    /// Like [`PeerAuthenticator::admit`]. With `accepts_outsiders`, the handshakes of an outsider succeed too.
    pub(super) async fn identify(
        &self,
        mut stream: TcpStream,
        port: Port,
        accepts_outsiders: bool,
    ) -> Result<Caller, RejectionReason> {
        if self.serves_invitations(port) {
            match timeout(self.patience, self.hosts.invitations.intercept(stream)).await {
                Ok(Ok(Some(unread))) => stream = unread,
                _ => return Err(None),
            }
        }
        let filter = match self.mixed {
            Some(mixed) if self.filter.is_some() => {
                match first_byte(&stream, mixed.detection).await? {
                    Some(TLS_HANDSHAKE) => self.filter.as_ref(),
                    _ if mixed.accepts_plain => None,
                    _ => return Err(Some(refuse_plain(stream).await)),
                }
            }
            _ => self.filter.as_ref(),
        };
        // A stranded member takes election connections from any server of the members' CA, as Java always does. A check
        // against its outdated membership would otherwise prevent the update of that membership.
        let is_stranded = port == Port::Election && self.hosts.is_stranded.load(Ordering::Relaxed);
        let mismatch = NameMismatch::default();
        let lenient = filter.filter(|_| is_stranded || accepts_outsiders);
        let lenient = lenient.and_then(|_| self.hosts.filter_for_any_server(&mismatch));
        let filter = lenient.as_ref().or(filter);
        let mut wire = FilteredSocket::new(stream, filter, ConnectionDirection::Accepted);
        match self
            .authenticate_incoming(&mut wire, port, accepts_outsiders)
            .await
        {
            Ok(outsider) => {
                let outsider =
                    outsider.or_else(|| mismatch.get().filter(|_| !is_stranded).cloned());
                Ok(Caller { wire, outsider })
            }
            Err(why) => {
                wire.linger_close().await;
                Err(why)
            }
        }
    }

    /// Authenticates the peer of an incoming connection. For an outsider's principal, returns why it is no member's.
    async fn authenticate_incoming(
        &self,
        wire: &mut FilteredSocket,
        port: Port,
        accepts_outsiders: bool,
    ) -> Result<Option<String>, RejectionReason> {
        let shaken = wire.peer_handshake(self.patience).await;
        shaken.map_err(|why| Some(why.to_string()))?;
        let Some(sasl) = &self.sasl else {
            return Ok(None);
        };
        let mut input = BytesMut::new();
        let greeting = match port {
            Port::Election => {
                let greeting = timeout(self.patience, read_hello(wire, &mut input)).await;
                greeting.unwrap_or_else(|_| Err(Some("it sent no handshake in time".to_owned())))?
            }
            Port::Quorum | Port::ObserverMaster => 0,
        };
        let mut rest = input.split_off(greeting);
        let outsider = OnceLock::new();
        if self.begins(wire, &mut rest).await == DetectedProtocol::Sasl {
            let acceptor = (sasl.acceptor)();
            let may_join = |id: &str| match sasl
                .principals
                .then(|| sasl::is_member(id, &self.hosts.admitted()))
            {
                Some(Err(why)) if accepts_outsiders && self.hosts.is_service(id) => {
                    outsider.set(why)
                }
                checked => checked.unwrap_or(Ok(())),
            };
            let agreed = timeout(
                self.patience,
                sasl::accept(wire, &mut rest, acceptor, may_join),
            )
            .await;
            let id = agreed.unwrap_or_else(|_| Err(self.late())).map_err(Some)?;
            tracing::debug!(id, "member authenticated");
        } else if sasl.required {
            if rest.is_empty() && greeting == 0 {
                return Err(None);
            }
            let _ = sasl::refuse(wire).await;
            return Err(Some(
                "it did not authenticate, but quorum.auth.serverRequireSasl is set: set quorum.auth.enableSasl \
                 and quorum.auth.learnerRequireSasl on that member"
                    .to_owned(),
            ));
        }
        input.unsplit(rest);
        wire.unread(&input);
        Ok(outsider.into_inner())
    }

    /// Detects whether the peer starts SASL. A timeout or a disconnect counts as no SASL.
    async fn begins(&self, wire: &mut FilteredSocket, input: &mut BytesMut) -> DetectedProtocol {
        let decided = async {
            loop {
                if !input.is_empty()
                    && let Some(begins) = sasl::begins(input)
                {
                    return begins;
                }
                if sasl::receive_bytes(wire, input).await.is_err() {
                    return DetectedProtocol::Otherwise;
                }
            }
        };
        let decided = timeout(self.patience, decided).await;
        decided.unwrap_or(DetectedProtocol::Otherwise)
    }

    fn late(&self) -> String {
        format!(
            "no answer in the SASL exchange in {} s",
            self.patience.as_secs()
        )
    }

    /// Authenticates an outgoing connection to member `sid` at `place` (`host:port`). `hello` is
    /// the greeting for an election port.
    pub async fn authenticate_outgoing(
        &self,
        stream: TcpStream,
        (sid, place): (Sid, &str),
        port: Port,
        hello: &[u8],
    ) -> Result<FilteredSocket, String> {
        let name = self.hosts.name_of(sid, host_of(place));
        let speaks_tls = self.mixed.is_none_or(|mixed| mixed.dials_tls);
        let filter = self.filter.as_ref().filter(|_| speaks_tls);
        let mut wire = FilteredSocket::new(
            stream,
            filter,
            ConnectionDirection::Dialed(&format!("[{name}]:0")),
        );
        let shaken = wire.peer_handshake(self.patience).await;
        shaken.map_err(|why| why.to_string())?;
        let initiator = self.sasl.as_ref().and_then(|sasl| sasl.initiator.clone());
        if let Some(initiator) = initiator {
            let mut input = BytesMut::new();
            let agreed = async {
                // With Kerberos, this requests a ticket.
                let initiator = sasl::blocking(move || initiator(&name)).await??;
                if self.sends_initial_message_first(port) {
                    sasl::send_bytes(&mut wire, hello).await?;
                }
                sasl::initiate(&mut wire, &mut input, initiator).await
            };
            let agreed = timeout(self.patience, agreed).await;
            agreed.unwrap_or_else(|_| {
                Err(format!(
                    "{}; with Kerberos, check that the KDC is reachable",
                    self.late()
                ))
            })?;
            wire.unread(&input);
        }
        Ok(wire)
    }
}

/// Creates the TLS filter. A connecting peer must present a certificate for a member's host. No DNS
/// lookup is made, because DNS responses are not authenticated (CVE-2026-24281).
fn tls_filter(context: Context, hosts: Arc<PeerHosts>) -> FilterFactory {
    Arc::new(move |side| match side {
        ConnectionDirection::Accepted => context.accept_from(&hosts.admitted()),
        ConnectionDirection::Dialed(place) => context.connect(host_of(place)),
    })
}

fn is_wildcard(host: &str) -> bool {
    let host = host.to_owned();
    ElectionAddress { host, port: 0 }.is_wildcard()
}

/// The host in `host:port`.
fn host_of(place: &str) -> &str {
    let host = place.rsplit_once(':').map_or(place, |(host, _)| host);
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    bare.unwrap_or(host)
}

/// Peeks at the first byte. Returns `None` on timeout.
async fn first_byte(stream: &TcpStream, max_wait: Duration) -> Result<Option<u8>, RejectionReason> {
    let mut first = [0];
    match timeout(max_wait, stream.peek(&mut first)).await {
        Ok(Ok(0)) => Err(None),
        Ok(Ok(_)) => Ok(Some(first[0])),
        Ok(Err(error)) => Err(Some(error.to_string())),
        Err(_) => Ok(None),
    }
}

/// Sends a TLS alert to a plaintext peer and returns the reason for the log.
async fn refuse_plain(stream: TcpStream) -> String {
    let mut first = [0; crate::tasks::peer_connection::FIRST_BYTES];
    let known = stream.try_read(&mut first).unwrap_or(0);
    let mut wire = FilteredSocket::new(stream, None, ConnectionDirection::Accepted);
    let _ = sasl::send_bytes(&mut wire, &ALERT).await;
    wire.linger_close().await;
    match foreign_protocols::name(&first[..known]) {
        Some(who) => format!("it does not use TLS, and looks like {who}"),
        None => {
            "it connected in plain text, but sslQuorum is set here: set sslQuorum on that member, or \
             portUnification here during the migration to TLS"
                .to_owned()
        }
    }
}

/// Reads until a member's greeting is complete and returns its length.
pub(super) async fn read_hello(
    wire: &mut FilteredSocket,
    input: &mut BytesMut,
) -> Result<usize, RejectionReason> {
    loop {
        // Check this first, because TLS bytes could parse as the server ID of an old-format
        // greeting.
        if let Some(who) = super::warning_limiter::name(input) {
            return Err(Some(format!("it looks like {who}")));
        }
        match InitialMessage::read(input) {
            Ok(Some((_, length))) => return Ok(length),
            Ok(None) => {}
            Err(error) => return Err(Some(error.to_string())),
        }
        let before = input.len();
        let heard = sasl::receive_bytes(wire, input).await;
        heard.map_err(|why| (before > 0).then_some(why))?;
    }
}

/// The incoming handshakes in flight.
#[derive(Debug, Default)]
pub struct PendingHandshakes(VecDeque<AbortHandle>);

impl PendingHandshakes {
    /// Adds a handshake, aborting the oldest if the limit is reached.
    pub fn add(&mut self, asking: AbortHandle) {
        if self.0.len() >= MAX_HANDSHAKES {
            self.0.retain(|one| !one.is_finished());
        }
        if self.0.len() >= MAX_HANDSHAKES
            && let Some(oldest) = self.0.pop_front()
        {
            oldest.abort();
        }
        self.0.push_back(asking);
    }
}

impl Drop for PendingHandshakes {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use zooid_config::{AcceptedPeerCredentials, MemberLogin, MembersSasl, QuorumCredentialsFile};

    /// A greeting of server 1, and a vote after it.
    const HELLO: &[u8] = b"\xff\xff\xff\xff\xff\xff\0\0\0\0\0\0\0\0\0\x01\0\0\0\x03a:1";
    const VOTE: &[u8] = b"\0\0\0\x02hi";

    fn entrance(password: Option<&str>, server_requires: bool) -> PeerAuthenticator {
        let config = MembersSasl {
            learner: password.map(|password| MemberLogin::Password {
                user: "ann".to_owned(),
                password: password.into(),
            }),
            server: AcceptedPeerCredentials::Users(vec![("ann".to_owned(), "wonderland".into())]),
            server_requires,
            principal: String::new(),
            file: QuorumCredentialsFile::default(),
        };
        PeerAuthenticator {
            sasl: Some(QuorumSasl::new(&config).unwrap()),
            ..PeerAuthenticator::default()
        }
    }

    async fn connected() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connecting = TcpStream::connect(listener.local_addr().unwrap());
        let (dialed, accepted) = tokio::join!(connecting, listener.accept());
        (dialed.unwrap(), accepted.unwrap().0)
    }

    async fn arrived(wire: FilteredSocket) -> Vec<u8> {
        let (mut from, _to) = wire.split();
        let mut all = Vec::new();
        while all.len() < HELLO.len() + VOTE.len() {
            let more = from.read().await.unwrap();
            assert!(!more.is_empty(), "only {all:?}");
            all.extend(more);
        }
        all
    }

    #[tokio::test]
    async fn a_correct_password_is_admitted_without_losing_input() {
        for port in [Port::Election, Port::Quorum] {
            let (dialed, accepted) = connected().await;
            let (learner, server) = (entrance(Some("wonderland"), true), entrance(None, true));
            let dialing = async {
                let shown = learner
                    .authenticate_outgoing(dialed, (1, "zk1:1"), port, HELLO)
                    .await;
                let (_, mut to) = shown.unwrap().split();
                if port == Port::Quorum {
                    to.write_all(HELLO).await.unwrap();
                }
                to.write_all(VOTE).await.unwrap();
                to
            };
            let (_open, admitted) = tokio::join!(dialing, server.admit(accepted, port));
            assert_eq!(arrived(admitted.unwrap()).await, [HELLO, VOTE].concat());
        }
    }

    #[tokio::test]
    async fn a_wrong_password_is_reported_on_both_sides() {
        let (dialed, accepted) = connected().await;
        let (learner, server) = (entrance(Some("mirror"), true), entrance(None, false));
        let (shown, admitted) = tokio::join!(
            learner.authenticate_outgoing(dialed, (1, "zk1:1"), Port::Election, HELLO),
            server.admit(accepted, Port::Election)
        );
        let why = shown.err().unwrap();
        assert!(why.contains("refuses the SASL identity"), "{why}");
        let why = admitted.err().unwrap().unwrap();
        assert!(
            why.contains("wrong password") && why.contains("ann"),
            "{why}"
        );
        assert!(!why.contains("mirror"), "{why}");
    }

    #[tokio::test]
    async fn an_unauthenticated_peer_is_admitted_only_if_sasl_is_optional() {
        for is_required in [false, true] {
            let (mut dialed, accepted) = connected().await;
            dialed.write_all(&[HELLO, VOTE].concat()).await.unwrap();
            let server = entrance(None, is_required);
            match server.admit(accepted, Port::Election).await {
                Ok(wire) => {
                    assert!(!is_required);
                    assert_eq!(arrived(wire).await, [HELLO, VOTE].concat());
                }
                Err(why) => {
                    assert!(is_required);
                    assert!(why.unwrap().contains("quorum.auth.learnerRequireSasl"));
                    let mut answer = [0; 4];
                    dialed.read_exact(&mut answer).await.unwrap();
                    let named = super::super::warning_limiter::name(&answer);
                    assert!(named.unwrap().contains("SASL"));
                }
            }
        }
    }

    #[tokio::test]
    async fn a_ticket_that_does_not_come_is_not_awaited() {
        let (dialed, _accepted) = connected().await;
        let (silent, answers) = std::sync::mpsc::channel::<()>();
        let answers = std::sync::Mutex::new(answers);
        let mut learner = entrance(None, true);
        learner.patience = Duration::from_millis(1);
        learner.sasl.as_mut().unwrap().initiator = Some(Arc::new(move |_| {
            let _ = answers.lock().unwrap().recv();
            Err("it came too late".to_owned())
        }));
        let shown = learner.authenticate_outgoing(dialed, (1, "zk1:1"), Port::Quorum, HELLO);
        let shown = timeout(Duration::from_secs(20), shown).await;
        drop(silent);
        let why = shown.expect("it ends").err().unwrap();
        assert!(why.contains("KDC"), "{why}");
    }

    #[tokio::test]
    async fn a_probe_is_not_logged() {
        let (dialed, accepted) = connected().await;
        drop(dialed);
        let server = entrance(None, true);
        assert_eq!(
            server.admit(accepted, Port::Election).await.err(),
            Some(None)
        );
    }

    #[tokio::test]
    async fn a_silent_peer_times_out() {
        let (dialed, accepted) = connected().await;
        let server = PeerAuthenticator {
            patience: Duration::from_millis(1),
            ..entrance(None, true)
        };
        let why = server.admit(accepted, Port::Election).await.err();
        assert!(why.unwrap().unwrap().contains("sent no handshake"));
        drop(dialed);
    }

    #[test]
    fn a_member_is_known_by_an_address_of_its_own() {
        let hosts = PeerHosts::default();
        let host = |name: &str| vec![name.to_owned()];
        let members = [
            (1, host("10.0.0.1")),
            (2, host("10.0.0.2")),
            (3, host("10.0.0.2")),
        ];
        hosts.follow(members.into());
        let is_at = |host: &str, address: IpAddr| host == address.to_string();
        let at = |address: &str| hosts.at(address.parse().unwrap(), is_at);
        assert_eq!(at("10.0.0.1"), Some(1));
        assert_eq!((at("10.0.0.2"), at("10.0.0.3")), (None, None));
        assert_eq!(hosts.all(), ["10.0.0.1", "10.0.0.2"]);
    }

    #[test]
    fn a_certificate_is_for_the_name_in_the_list_of_members() {
        let hosts = PeerHosts::default();
        let own = vec!["zk1.a".to_owned(), "zk1.b".to_owned()];
        hosts.follow([(1, own)].into());
        for (sid, dialed, name) in [
            (1, "zk1.b", "zk1.b"),
            (1, "evil.example", "zk1.a"),
            (9, "zk9", "zk9"),
        ] {
            assert_eq!(hosts.name_of(sid, dialed), name);
        }
    }

    #[test]
    fn a_wildcard_address_keeps_the_previous_hosts() {
        let list = |hosts: [&str; 3]| (1..).zip(hosts.map(|host| vec![host.to_owned()])).collect();
        let hosts = PeerHosts::default();
        hosts.follow(list(["zk1", "::1", "0.0.0.0"]));
        for _ in 0..2 {
            hosts.follow(list(["0.0.0.0", "0:0:0:0:0:0:0:0", "0.0.0.0"]));
            assert_eq!(hosts.all(), ["::1", "zk1"]);
            assert_eq!(hosts.unnamed(), [3]);
        }
        assert_eq!(hosts.name_of(1, "0.0.0.0"), "zk1");
        for (sid, listed, dialed) in [
            (1, "0.0.0.0:2888", "zk1:2888"),
            (1, "other:2888", "other:2888"),
            (2, "[::]:2888", "[::1]:2888"),
            (3, "0.0.0.0:2888", "0.0.0.0:2888"),
        ] {
            assert_eq!(hosts.dialable(sid, vec![listed.to_owned()]), [dialed]);
        }
        // A new host replaces the old one.
        hosts.follow(list(["moved", "::", "zk3"]));
        assert_eq!(hosts.all(), ["::1", "moved", "zk3"]);
    }

    #[test]
    fn the_host_of_a_place() {
        assert_eq!(host_of("zk1:2888"), "zk1");
        assert_eq!(host_of("[::1]:2888"), "::1");
        assert_eq!(host_of("::1:2888"), "::1");
    }

    #[tokio::test]
    async fn the_oldest_handshake_is_aborted_at_the_limit() {
        let mut asked = PendingHandshakes::default();
        let mut tasks = Vec::new();
        for _ in 0..=MAX_HANDSHAKES {
            let task = tokio::spawn(std::future::pending::<()>());
            asked.add(task.abort_handle());
            tasks.push(task);
        }
        assert!(tasks.remove(0).await.unwrap_err().is_cancelled());
        assert!(!tasks[0].is_finished());
        assert_eq!(asked.0.len(), MAX_HANDSHAKES);
    }
}
