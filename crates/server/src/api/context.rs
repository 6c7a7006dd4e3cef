//! The extractor that gives a handler its caller, node path and query parameters.

use super::ApiState;
use super::auth::{Access, AuthorizedCaller, Principal};
use super::problem::Problem;
use super::query::Query;
use super::session_pool::Reply;
use crate::admin::http::access::Credentials;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use std::sync::Arc;
use std::time::Duration;
use zooid_http::{RequestControl, axum};
use zooid_proto::client::SyncRequest;
use zooid_proto::path::validate;
use zooid_proto::{Jute, OpCode};

/// An authorized request.
pub(crate) struct RequestContext {
    pub(crate) api: Arc<ApiState>,
    pub(crate) principal: Principal,
    pub(crate) credentials: Credentials,
    pub(crate) access: Arc<Access>,
    pub(crate) headers: HeaderMap,
    /// The HTTP connection, for handlers that wait on it.
    pub(crate) control: Option<RequestControl>,
    pub(crate) uri: Uri,
}

impl FromRequestParts<Arc<ApiState>> for RequestContext {
    type Rejection = Problem;

    async fn from_request_parts(
        parts: &mut Parts,
        api: &Arc<ApiState>,
    ) -> Result<RequestContext, Problem> {
        let AuthorizedCaller {
            principal,
            credentials,
            access,
        } = parts.extensions.remove().ok_or_else(|| {
            let why = "this route is not behind the authorization layer";
            Problem::new(StatusCode::INTERNAL_SERVER_ERROR, why)
        })?;
        Ok(RequestContext {
            principal,
            credentials,
            access,
            api: api.clone(),
            headers: parts.headers.clone(),
            control: parts.extensions.get::<RequestControl>().cloned(),
            uri: parts.uri.clone(),
        })
    }
}

/// A member that takes longer to reach its leader leaves the present to the others.
pub(crate) const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

impl RequestContext {
    /// Submits a ZooKeeper request as this caller.
    pub(crate) async fn submit<'a>(
        &self,
        op: OpCode,
        request: &impl Jute<'a>,
    ) -> Result<Reply, Problem> {
        self.submit_code(op.code(), request).await
    }

    /// Like [`RequestContext::submit`], also for an extension, which has no [`OpCode`].
    pub(crate) async fn submit_code<'a>(
        &self,
        op: i32,
        request: &impl Jute<'a>,
    ) -> Result<Reply, Problem> {
        self.access.authorize().await?;
        self.api.submit(&self.principal, op, request).await
    }

    /// Waits briefly until this server has applied every acknowledged write, and returns whether it has.
    pub(crate) async fn sync(&self) -> bool {
        let request = SyncRequest {
            path: Some("/".into()),
        };
        let synced = tokio::time::timeout(SYNC_TIMEOUT, self.submit(OpCode::Sync, &request));
        matches!(synced.await, Ok(Ok(_)))
    }

    /// Parses the query string, rejecting parameters that are not in `known`.
    pub(crate) fn query(&self, known: &[&str]) -> Result<Query, Problem> {
        Query::read(&self.uri, known)
    }

    /// The validated node path that follows the route, such as `/v1/nodes`.
    pub(crate) fn path(&self) -> Result<String, Problem> {
        path(&self.uri)
    }

    /// The node path, not validated.
    pub(crate) fn raw_path(&self) -> Result<String, Problem> {
        raw_path(&self.uri)
    }
}

/// The validated node path of a URI.
pub(crate) fn path(uri: &Uri) -> Result<String, Problem> {
    let path = raw_path(uri)?;
    check(&path, false).map_err(|why| Problem::new(StatusCode::BAD_REQUEST, why))?;
    Ok(path)
}

/// `%2F` separates names like `/`, for clients that encode the whole path.
fn raw_path(uri: &Uri) -> Result<String, Problem> {
    let rest = uri.path().splitn(4, '/').nth(3).unwrap_or_default();
    let why = "the percent-decoded path is not valid UTF-8";
    let rest = percent_decode_str(rest).decode_utf8();
    let rest = rest.map_err(|_| Problem::new(StatusCode::BAD_REQUEST, why))?;
    Ok(format!("/{rest}"))
}

/// Validates a node path. The path of a sequential node is checked with a counter appended.
pub(crate) fn check(path: &str, is_sequential: bool) -> Result<(), String> {
    let checked = match is_sequential {
        true => validate(&format!("{path}0")),
        false => validate(path),
    };
    checked.map_err(|error| format!("{path:?} is not a valid node path: {error}"))
}
