//! Authenticates HTTP callers for all routes, and decides who may administer the server.

use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::task::spawn_blocking;
use zooid_http::{Caller, PeerCertificates, axum};
use zooid_node::acl::grants;
use zooid_node::administrators::Credential;
use zooid_node::auth::{self, SUPER, certified};
use zooid_proto::admin::HTTP_USER;
use zooid_proto::client::AuthPacket;
use zooid_proto::records::{Acl, Id};
use zooid_runtime::Server;

/// The status and message of a rejection. The message matches Java's where possible.
pub(crate) type AccessRejection = (StatusCode, &'static str);

const MISSING: AccessRejection = (
    StatusCode::UNAUTHORIZED,
    "Auth info is missing for the command",
);
const UNAUTHENTICATED: AccessRejection = (StatusCode::UNAUTHORIZED, "Not authenticated");
const NOT_ALLOWED: AccessRejection = (StatusCode::FORBIDDEN, "Not authorized");
const LOCAL_ONLY: AccessRejection = (
    StatusCode::FORBIDDEN,
    "Not authorized: permissions that the ACL of / grants to world:anyone apply only to requests from the \
     server's own host; send the request from there, or grant your identity all permissions in that ACL",
);

const SHARED_ENSEMBLE: AccessRejection = (
    StatusCode::FORBIDDEN,
    "Not authorized: the ensemble has subtree ACLs, so this needs an administrator or the super user",
);

const AUTHENTICATED_CLIENTS: AccessRejection = (
    StatusCode::FORBIDDEN,
    "Not authorized: clients need a login or a certificate, so this needs an administrator, the super user, or an \
     identity that the ACL of / names with all permissions",
);

const PROTECTED_NODES: AccessRejection = (
    StatusCode::FORBIDDEN,
    "Not authorized: ACLs protect some nodes, so this needs an administrator, the super user, or an identity that \
     the ACL of / names with all permissions",
);

const CLOSED: AccessRejection = (
    StatusCode::SERVICE_UNAVAILABLE,
    "This member admits only administrators: see `zooid status`",
);

/// The remedy for a rejection, on the routes that Java does not have.
pub(crate) const SEND_SECRET: &str =
    "send the header Authorization: Bearer SECRET, with a secret from zooid admin add";

/// The number of permission bits: create, read, write, delete and admin.
const PERMISSION_BITS: i32 = 5;

/// The subtree whose nodes the server protects by itself.
const SYSTEM_SUBTREE: &str = "/zookeeper";

/// The parts of a request that identify its caller.
#[derive(Clone)]
pub(crate) struct Presented {
    pub(crate) caller: Caller,
    pub(crate) headers: HeaderMap,
    chain: Option<PeerCertificates>,
}

impl Presented {
    pub(crate) fn of(request: &Parts) -> Option<Presented> {
        Some(Presented {
            caller: request.extensions.get::<Caller>()?.clone(),
            headers: request.headers.clone(),
            chain: request.extensions.get().cloned(),
        })
    }
}

/// The verified identities of one request.
#[derive(Debug, Clone)]
pub(crate) struct Credentials {
    /// The caller's address, or the one that a trusted proxy reports.
    pub(crate) peer: SocketAddr,
    is_local: bool,
    /// The identities that the client certificate authenticates.
    certificate: Vec<Id<'static>>,
    /// The identities that the `Authorization` header authenticates, if present.
    header: Vec<Id<'static>>,
    /// Set if that header has an administrator's secret.
    pub(crate) administrator: Option<Credential>,
}

impl Credentials {
    /// Authenticates a request. `None`: its `Authorization` header or its forwarded address is invalid.
    pub(crate) async fn of(server: &Arc<Server>, request: &Presented) -> Option<Credentials> {
        let (caller, headers) = (&request.caller, &request.headers);
        let ip = address(server, caller, headers)?;
        let mut credentials = Credentials {
            peer: SocketAddr::new(ip, caller.address.port()),
            is_local: is_local(caller, headers),
            certificate: certificate_identities(server, caller, request.chain.as_ref()),
            header: Vec::new(),
            administrator: None,
        };
        if let Some(secret) = presented_secret(headers) {
            let (secret, now) = (secret.parse().ok()?, server.clock.now());
            let found = server
                .shared
                .authenticate(&secret, credentials.is_local, now)?;
            credentials.header.push(found.identity());
            credentials.administrator = Some(found);
            return Some(credentials);
        }
        let Some(header) = headers.get(AUTHORIZATION) else {
            return Some(credentials);
        };
        let text = header.to_str().ok()?.trim().to_owned();
        let is_slow = server.shared.settings().digest_algorithm.is_slow();
        let server = server.clone();
        let prove = move || {
            credentials.header = header_identities(&server, &credentials, &text)?;
            Some(credentials).filter(|proved| !proved.header.is_empty())
        };
        match is_slow {
            true => spawn_blocking(prove).await.ok().flatten(),
            false => prove(),
        }
    }

    /// The identities of the certificate and the header, without duplicates.
    pub(crate) fn ids(&self) -> Vec<Id<'static>> {
        let more = (self.header.iter()).filter(|id| !self.certificate.contains(id));
        self.certificate.iter().chain(more).cloned().collect()
    }

    /// Requires every permission on the root, and returns the identities for the log. Any one permission alone is not
    /// enough (CVE-2025-58457). As in Java, only the identities that the header selects count.
    ///
    /// Unlike in Java, a root that is open to everyone grants this only while the client port protects nothing.
    pub(crate) fn require_administrator(&self, server: &Server) -> Result<String, AccessRejection> {
        let ids = &self.header;
        if ids.is_empty() {
            return Err(MISSING);
        }
        if !ids.iter().any(|id| id.scheme() == SUPER) {
            self.require_root_permissions(server)?;
        }
        Ok(display_identities(ids))
    }

    fn require_root_permissions(&self, server: &Server) -> Result<(), AccessRejection> {
        // A snapshot has the nodes of every application, whatever the ACL of the root says.
        if server
            .shared
            .subtree_acls()
            .is_some_and(|it| it.rules().any(|it| !it.is_trial))
        {
            return Err(SHARED_ENSEMBLE);
        }
        let (settings, ids) = (server.shared.settings(), &self.header);
        let has_all = |list: &[Acl<'_>], ids: &[Id<'_>]| {
            (0..PERMISSION_BITS).all(|bit| grants(&settings, list, 1 << bit, ids))
        };
        let is_open = |list: &[Acl<'_>]| list.is_empty() || has_all(list, &[]);
        let tree = server.shared.tree.read();
        let root = tree.acl(tree.get("/").ok_or(NOT_ALLOWED)?.acl());
        let named = root.iter().filter(|entry| entry.id.scheme() != "world");
        if has_all(&named.cloned().collect::<Vec<_>>(), ids) {
            return Ok(());
        }
        if settings.skip_acl || is_open(root) {
            // `digest` accepts any name and password, so the caller may be anyone.
            if server.config().requires_authentication() {
                return Err(AUTHENTICATED_CLIENTS);
            }
            if settings.skip_acl {
                return Ok(());
            }
            if tree.has_acl_outside(SYSTEM_SUBTREE, |list| !is_open(list)) {
                return Err(PROTECTED_NODES);
            }
        } else if !has_all(root, ids) {
            return Err(NOT_ALLOWED);
        }
        self.is_local.then_some(()).ok_or(LOCAL_ONLY)
    }
}

/// Authenticates a request and applies [`Credentials::require_administrator`].
pub(super) async fn check(
    server: &Arc<Server>,
    request: &Parts,
) -> Result<CallerInfo, AccessRejection> {
    authorize(server, Presented::of(request).ok_or(UNAUTHENTICATED)?).await
}

/// Whether a request has the valid secret of an administrator. It verifies no other login.
pub(super) async fn has_administrator_secret(server: &Arc<Server>, request: &Parts) -> bool {
    let presented = presented_secret(&request.headers).and_then(|_| Presented::of(request));
    match presented {
        Some(request) => {
            (Credentials::of(server, &request).await).is_some_and(|it| it.administrator.is_some())
        }
        None => false,
    }
}

async fn authorize(
    server: &Arc<Server>,
    request: Presented,
) -> Result<CallerInfo, AccessRejection> {
    let credentials = Credentials::of(server, &request)
        .await
        .ok_or(UNAUTHENTICATED)?;
    if credentials.administrator.is_none() && server.shared.policy.is_closed() {
        return Err(CLOSED);
    }
    Ok(CallerInfo {
        user: credentials.require_administrator(server)?,
        peer: credentials.peer,
        ids: credentials.header,
        request: Some(request),
    })
}

/// A caller that may administer the server.
pub(super) struct CallerInfo {
    pub(super) peer: SocketAddr,
    /// The identities, for log lines.
    pub(super) user: String,
    pub(super) ids: Vec<Id<'static>>,
    /// `None` only in tests.
    pub(super) request: Option<Presented>,
}

impl CallerInfo {
    /// Repeats [`check`] for a command that has waited.
    pub(super) async fn check_again(&self, server: &Arc<Server>) -> Result<(), AccessRejection> {
        let Some(request) = self.request.clone() else {
            return Ok(());
        };
        let is_same = authorize(server, request).await?.ids == self.ids;
        is_same.then_some(()).ok_or(UNAUTHENTICATED)
    }

    /// Records a command in the audit log if the caller has an administrator's credential. The commands of other
    /// callers appear only in the server's log.
    pub(super) fn audit(&self, server: &Server, command: &'static str, succeeded: bool) {
        if self.ids.iter().any(auth::is_credential) {
            server
                .shared
                .audit_action(&self.ids, self.peer.ip(), command, "", succeeded);
        }
    }
}

/// Returns the unverified secret in a `Bearer` header, or in the password of the user [`HTTP_USER`].
pub(crate) fn presented_secret(headers: &HeaderMap) -> Option<String> {
    let (scheme, data) = headers
        .get(AUTHORIZATION)?
        .to_str()
        .ok()?
        .trim()
        .split_once(' ')?;
    let login = match (&*scheme.to_ascii_lowercase(), data.trim()) {
        ("bearer", secret) => return Some(secret.to_owned()),
        ("basic", encoded) => String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?,
        ("digest", login) => login.to_owned(),
        _ => return None,
    };
    Some(login.strip_prefix(HTTP_USER)?.strip_prefix(':')?.to_owned())
}

/// Returns the identities of the caller's certificate, or none unless it is trusted for clients.
fn certificate_identities(
    server: &Server,
    caller: &Caller,
    chain: Option<&PeerCertificates>,
) -> Vec<Id<'static>> {
    let Some(PeerCertificates(chain)) = chain.filter(|_| !caller.identities.is_empty()) else {
        return Vec::new();
    };
    let peer = caller.address;
    match (server.security).verify_client(&server.config(), chain, peer.ip()) {
        Ok(()) => certified(&server.shared.settings(), caller.identities.to_vec()),
        Err(reason) => {
            tracing::debug!(%peer, reason, "HTTPS certificate is not a client identity");
            Vec::new()
        }
    }
}

/// The maximum number of characters of identities in a log line.
const MAX_LOGGED_CHARS: usize = 200;

/// Formats identities for the log, without password hashes or line breaks.
fn display_identities(ids: &[Id<'_>]) -> String {
    let ids = ids
        .iter()
        .map(|id| format!("{}:{}", id.scheme(), auth::user_of(id)));
    let all = ids.collect::<Vec<_>>().join(",");
    all.escape_debug().take(MAX_LOGGED_CHARS).collect()
}

/// The prefixes of headers which show that a local proxy forwarded the request.
const PROXY_HEADERS: [&str; 5] = ["x-forwarded-", "x-envoy-", "x-real-ip", "forwarded", "via"];

/// The addresses of local callers. A service mesh sidecar forwards remote requests from other
/// loopback addresses.
const LOCAL_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(std::net::Ipv4Addr::LOCALHOST),
    IpAddr::V6(std::net::Ipv6Addr::LOCALHOST),
];

/// Whether the request comes from this machine and was not forwarded by a proxy.
pub(crate) fn is_local(caller: &Caller, headers: &HeaderMap) -> bool {
    let mut names = headers.keys().map(|name| name.as_str());
    let is_proxy = names.any(|name| PROXY_HEADERS.iter().any(|start| name.starts_with(start)));
    LOCAL_ADDRESSES.contains(&caller.address.ip().to_canonical()) && !is_proxy
}

/// Authenticates a `SCHEME` or `SCHEME DATA` header. `Basic` maps to `digest`, so that any HTTP
/// client can log in.
fn header_identities(
    server: &Server,
    credentials: &Credentials,
    text: &str,
) -> Option<Vec<Id<'static>>> {
    let settings = server.shared.settings();
    let (scheme, data) = match text.split_once(' ') {
        Some((scheme, data)) => (scheme, Some(data.trim())),
        None => (text, None),
    };
    if data.is_some_and(|data| data.contains(' ')) {
        return None;
    }
    if scheme.eq_ignore_ascii_case("basic") {
        let packet = AuthPacket {
            kind: 0,
            scheme: Some("digest".into()),
            auth: Some(STANDARD.decode(data?).ok()?.into()),
        };
        return auth::authenticate(&settings, &packet, credentials.peer.ip());
    }
    if scheme == "x509" {
        return Some(credentials.certificate.clone());
    }
    let packet = AuthPacket {
        kind: 0,
        scheme: Some(scheme.into()),
        auth: data.map(|data| data.as_bytes().into()),
    };
    auth::authenticate(&settings, &packet, credentials.peer.ip())
}

/// Returns the caller's address. Forwarding headers can be forged (CVE-2024-51504), so they count
/// only if the operator has configured a proxy, and then only the address that this proxy appended.
fn address(server: &Server, caller: &Caller, headers: &HeaderMap) -> Option<IpAddr> {
    let own = caller.address.ip().to_canonical();
    if !server.config().admin.uses_forwarded_for {
        return Some(own);
    }
    let forwarded = headers.get_all("x-forwarded-for").iter().next_back();
    match forwarded {
        None => Some(own),
        Some(text) => {
            let last = text.to_str().ok()?.rsplit(',').next()?;
            last.trim().parse().ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logged_identities_have_no_hashes_or_newlines() {
        let id = |scheme: &'static str, name: &'static str| Id {
            scheme: Some(scheme.into()),
            id: Some(name.into()),
        };
        let ids = [id("digest", "eve\nroot:hash"), id("ip", "10.0.0.7")];
        assert_eq!(display_identities(&ids), "digest:eve\\nroot,ip:10.0.0.7");
    }
}
