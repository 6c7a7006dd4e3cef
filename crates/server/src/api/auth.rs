//! The authorization layer of `/v1`: identifies the caller, and admits it only if the client port would.

use super::ApiState;
use super::problem::Problem;
use crate::admin::http::access::{Credentials, Presented, is_local, presented_secret};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use zooid_config::ApiAccess;
use zooid_http::{Caller, axum};
use zooid_node::administrators::Credential;
use zooid_node::auth::ip_identity;
use zooid_proto::ErrorCode;
use zooid_proto::records::Id;

/// How soon an open request notices that its certificate has expired, or that a changed file rejects it.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

const MEMBER_ROUTES: [&str; 4] = [
    "/v1/whoami",
    "/v1/members",
    "/v1/elections",
    "/v1/metrics/history",
];

/// An authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The identities from its certificate and password. The address is a further identity.
    pub(crate) ids: Vec<Id<'static>>,
    /// The caller's address.
    pub(crate) peer: SocketAddr,
}

impl zooid_runtime::security::visibility::Identities for Principal {
    fn all_ids(&self) -> Vec<Id<'static>> {
        Principal::all_ids(self)
    }
}

impl Principal {
    /// All identities that ACLs are checked against, including the address.
    pub(crate) fn all_ids(&self) -> Vec<Id<'static>> {
        let mut ids = vec![ip_identity(self.peer.ip())];
        ids.extend(self.ids.iter().cloned());
        ids
    }
}

/// What a caller has presented. A request keeps it, and is authorized again whenever it acts or sends data.
pub(crate) struct Access {
    api: Arc<ApiState>,
    request: Presented,
    /// Whether the route shows no data, but helps to find out why the member does not serve.
    is_about_members: bool,
    /// Whether it can read from the log or a backup.
    shows_history: bool,
    proof: Mutex<Option<Arc<Proof>>>,
}

/// The result of authentication, which is too slow to repeat for every event of a stream.
struct Proof {
    credentials: Credentials,
    principal: Principal,
    access_version: u64,
    made: Instant,
}

impl Access {
    /// Decides whether the caller has access now, for a new and for an open request. Call it after reading data and
    /// before sending it, so that nothing committed after a revocation is sent.
    pub(crate) async fn authorize(&self) -> Result<(), Problem> {
        self.prove().await.map(drop)
    }

    /// Whether the request arrived over TLS.
    pub(crate) fn has_tls(&self) -> bool {
        self.request.caller.has_tls
    }

    async fn prove(&self) -> Result<Arc<Proof>, Problem> {
        let (api, request) = (&self.api, &self.request);
        api.check_origin(&request.caller, &request.headers)?;
        let known = self.proof.lock().clone();
        let proof = match known {
            Some(proof) if self.is_current(&proof) => proof,
            known => match self.authenticate(known.as_deref()).await {
                Ok(proof) => proof,
                // A member without the current rules may not know a valid credential. A reader must try another one.
                Err(refusal) => return self.check_rules_are_known(None).and(Err(refusal)),
            },
        };
        self.check_rules_are_known(proof.credentials.administrator.as_ref())?;
        if proof.credentials.administrator.is_none() {
            api.check_identity(&proof.principal)?;
        }
        Ok(proof)
    }

    /// A member with an outdated tree could serve the later history from a backup, under its earlier rules.
    fn check_rules_are_known(&self, administrator: Option<&Credential>) -> Result<(), Problem> {
        let server = &self.api.server;
        // Read-only mode serves the member's own data under its own rules, as on the client port.
        let needs_quorum =
            self.shows_history || !(self.is_about_members || server.shared.is_read_only());
        let why = if administrator.is_none() && server.shared.policy.is_closed() {
            "this member cannot apply the policy, and admits only administrators: see `zooid status`"
        } else if needs_quorum
            && server.awaits_data()
            && !administrator.is_some_and(|it| it.is_local_token())
        {
            "this member has not joined a quorum since it started, so its access rules may be outdated: use another \
             member, or the token in zooid.admin"
        } else {
            return Ok(());
        };
        Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }

    fn is_current(&self, proof: &Proof) -> bool {
        let (shared, now) = (&self.api.server.shared, self.api.server.clock.now());
        let administrator = proof.credentials.administrator.as_ref();
        proof.access_version == shared.live_config.access_version()
            && administrator.is_none_or(|credential| shared.accepts(credential, now))
            && (self.request.caller.identities.is_empty()
                || proof.made.elapsed() < CERTIFICATE_CHECK_INTERVAL)
    }

    /// An open request continues only with all of its identities, because it has used them to select data.
    async fn authenticate(&self, known: Option<&Proof>) -> Result<Arc<Proof>, Problem> {
        let server = &self.api.server;
        let access_version = server.shared.live_config.access_version();
        let credentials = Credentials::of(server, &self.request).await;
        let is_same = |new: &Credentials| known.is_none_or(|old| old.principal.ids == new.ids());
        let credentials = credentials.filter(is_same).ok_or_else(|| {
            let why = match known {
                Some(_) => {
                    "the credentials of this request were revoked, or have expired or changed"
                }
                None if presented_secret(&self.request.headers).is_some() => {
                    "the administrator credential is unknown, revoked or expired"
                }
                None => {
                    "invalid Authorization header: send Basic, digest USER:PASSWORD, x509 with a \
                         certificate, or Bearer with the secret of a current administrator"
                }
            };
            Problem::new(StatusCode::UNAUTHORIZED, why)
        })?;
        let proof = Arc::new(Proof {
            principal: Principal {
                ids: credentials.ids(),
                peer: credentials.peer,
            },
            credentials,
            access_version,
            made: Instant::now(),
        });
        *self.proof.lock() = Some(proof.clone());
        Ok(proof)
    }
}

/// The request extension by which [`authorize`] passes an admitted caller to the handler.
#[derive(Clone)]
pub(super) struct AuthorizedCaller {
    pub(super) principal: Principal,
    pub(super) credentials: Credentials,
    pub(super) access: Arc<Access>,
}

/// The middleware in front of every route that serves data.
pub(super) async fn authorize(
    State(api): State<Arc<ApiState>>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (mut parts, body) = request.into_parts();
    let request = Presented::of(&parts).ok_or_else(|| {
        let why = "the HTTP server did not identify the caller";
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, why)
    })?;
    let access = Arc::new(Access {
        api,
        request,
        is_about_members: MEMBER_ROUTES.contains(&parts.uri.path()),
        shows_history: ["/v1/history", "/v1/changes", "/v1/replay"]
            .iter()
            .any(|it| parts.uri.path().starts_with(it)),
        proof: Mutex::default(),
    });
    let proof = access.prove().await?;
    parts.extensions.insert(AuthorizedCaller {
        principal: proof.principal.clone(),
        credentials: proof.credentials.clone(),
        access: access.clone(),
    });
    let is_read = parts.method.is_safe();
    let response = next.run(Request::from_parts(parts, body)).await;
    // The outcome of a write is reported, because it has taken effect.
    if is_read {
        access.authorize().await?;
    }
    Ok(response)
}

impl ApiState {
    /// Rejects foreign web pages, and the machines that `api.access` excludes.
    fn check_origin(&self, caller: &Caller, headers: &HeaderMap) -> Result<(), Problem> {
        let refusal = caller.foreign.or(match self.server.config().admin.api {
            ApiAccess::All => None,
            ApiAccess::Local if is_local(caller, headers) => None,
            // The secret is verified next.
            ApiAccess::Local if !self.server.config().admin.api_is_set && presented_secret(headers).is_some() => None,
            ApiAccess::Local => Some(
                "the data API answers only programs on the server's own machine: api.access=all opens it to others",
            ),
            ApiAccess::None => Some("the data API is switched off (api.access=none)"),
        });
        refusal.map_or(Ok(()), |why| Err(Problem::new(StatusCode::FORBIDDEN, why)))
    }

    /// Rejects a caller that is blocked, or lacks an identity which the client port requires.
    fn check_identity(&self, who: &Principal) -> Result<(), Problem> {
        let ids = who.all_ids();
        if self
            .server
            .shared
            .limits
            .blocks(&ids, self.server.clock.now())
        {
            let problem = Problem::new(StatusCode::FORBIDDEN, zooid_proto::admin::BLOCKED);
            return Err(problem.with_cause(Some(zooid_model::api::ProblemCause::Blocked)));
        }
        let has = |scheme: &str| ids.iter().any(|id| id.scheme() == scheme);
        if self.server.config().api_requires_certificate() && !has("x509") {
            let why = "this server accepts only clients with a trusted certificate, and so does its data API: send one \
                       over HTTPS (admin.forceHttps, admin.needClientAuth), or set api.access=local to serve local \
                       programs without one";
            return Err(Problem::new(StatusCode::FORBIDDEN, why));
        }
        let enforced = &self.server.shared.settings().enforced_schemes;
        if !enforced.is_empty() && !enforced.iter().any(|scheme| has(scheme)) {
            return Err(ErrorCode::SessionClosedRequireSaslAuth.into());
        }
        Ok(())
    }
}
