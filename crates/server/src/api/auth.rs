//! The authorization layer of `/v1`: identifies the caller, and admits it only if the client port would.

use super::ApiState;
use super::problem::Problem;
use crate::admin::http::access::{Credentials, is_local, presented_secret};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use std::net::SocketAddr;
use std::sync::Arc;
use zooid_config::ApiAccess;
use zooid_http::{Caller, axum};
use zooid_node::auth::ip_identity;
use zooid_proto::ErrorCode;
use zooid_proto::records::Id;

/// An authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The identities from its certificate and password. The address is a further identity.
    pub(crate) ids: Vec<Id<'static>>,
    /// The caller's address.
    pub(crate) peer: SocketAddr,
}

impl zooid_runtime::visibility::Identities for Principal {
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

/// The request extension by which [`authorize`] passes an admitted caller to the handler.
#[derive(Clone)]
pub(super) struct AuthorizedCaller {
    pub(super) principal: Principal,
    pub(super) credentials: Credentials,
}

/// The middleware in front of every route that serves data.
pub(super) async fn authorize(
    State(api): State<Arc<ApiState>>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (mut parts, body) = request.into_parts();
    let caller = parts.extensions.get::<Caller>().ok_or_else(|| {
        let why = "the HTTP server did not identify the caller";
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, why)
    })?;
    api.check_origin(caller, &parts.headers)?;
    let credentials = Credentials::of(&api.server, &parts).await.ok_or_else(|| {
        let why = "invalid Authorization header: send Basic, digest USER:PASSWORD, x509 with a \
                   certificate, or Bearer with the secret of a current administrator";
        Problem::new(StatusCode::UNAUTHORIZED, why)
    })?;
    let principal = Principal {
        ids: credentials.ids(),
        peer: credentials.peer,
    };
    if credentials.administrator.is_none() {
        api.check_identity(&principal)?;
    }
    parts.extensions.insert(AuthorizedCaller {
        principal,
        credentials,
    });
    Ok(next.run(Request::from_parts(parts, body)).await)
}

impl ApiState {
    /// Rejects foreign web pages, and the machines that `api.access` excludes.
    fn check_origin(&self, caller: &Caller, headers: &HeaderMap) -> Result<(), Problem> {
        let refusal = caller.foreign.or(match self.server.config().admin.api {
            ApiAccess::All => None,
            ApiAccess::Local if is_local(caller, headers) => None,
            // `authorize` verifies the secret next.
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
            let why = "an administrator has blocked this address or user (zooid limit list)";
            return Err(Problem::new(StatusCode::FORBIDDEN, why));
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
