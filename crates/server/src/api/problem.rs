//! Error responses: RFC 9457 problem details with ZooKeeper's error code.

use super::response::{json_line, reply};
use zooid_http::axum::http::StatusCode;
use zooid_http::axum::http::header::{HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use zooid_http::axum::response::{IntoResponse, Response};
use zooid_model::api;
use zooid_proto::ErrorCode;

/// Why a request failed.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    status: StatusCode,
    detail: String,
    code: Option<ErrorCode>,
    /// The operation of a multi that failed, counted from 1.
    operation: Option<usize>,
    cause: Option<api::ProblemCause>,
}

impl Problem {
    /// An error without a ZooKeeper code. `detail` says what is wrong and what to do.
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Problem {
        Problem {
            status,
            detail: detail.into(),
            code: None,
            operation: None,
            cause: None,
        }
    }

    pub(crate) fn with_cause(self, cause: Option<api::ProblemCause>) -> Problem {
        Problem { cause, ..self }
    }

    /// Attributes the error to an operation of a multi, counted from 1.
    pub(crate) fn of_operation(mut self, operation: usize) -> Problem {
        self.operation = Some(operation);
        self
    }

    /// The error of a server that accepts writes. There, `NotReadOnly` means a write fence, which a retry cannot pass.
    pub(crate) fn of_writable(code: ErrorCode) -> Problem {
        let mut problem = Problem::from(code);
        if code == ErrorCode::NotReadOnly {
            problem.status = StatusCode::CONFLICT;
            problem.detail = "/zooid/closed fences writes to this path: if it has moved to another ensemble, write there"
                .to_owned();
        }
        problem
    }

    /// ZooKeeper's code, if it has one.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        self.code
    }

    /// The description.
    pub(crate) fn detail(&self) -> &str {
        &self.detail
    }

    /// Replaces the generic description of the error code.
    pub(crate) fn with_detail(self, detail: impl Into<String>) -> Problem {
        let detail = detail.into();
        Problem { detail, ..self }
    }

    /// The operation of a multi that failed, counted from 1.
    pub(crate) fn operation(&self) -> Option<usize> {
        self.operation
    }

    /// The response body.
    pub(crate) fn body(&self) -> api::Problem {
        api::Problem {
            type_uri: "about:blank".to_owned(),
            title: self
                .status
                .canonical_reason()
                .unwrap_or_default()
                .to_owned(),
            status: self.status.as_u16(),
            detail: self.detail.clone(),
            code: self.code.map(|code| code.name().to_owned()),
            number: self.code.map(ErrorCode::code),
            operation: self.operation,
            cause: self.cause,
        }
    }
}

/// The HTTP status and the description of an error code.
fn status_and_description(code: ErrorCode) -> (StatusCode, &'static str) {
    use StatusCode as S;
    match code {
        ErrorCode::NoNode => (S::NOT_FOUND, "the node does not exist"),
        ErrorCode::NoAuth => (
            S::FORBIDDEN,
            "permission denied by the ACL or a subtree ACL: the Authorization header must name a user with that permission",
        ),
        ErrorCode::BadVersion => (
            S::PRECONDITION_FAILED,
            "the version does not match: read the node again",
        ),
        ErrorCode::NodeExists => (S::CONFLICT, "the node already exists"),
        ErrorCode::NotEmpty => (
            S::CONFLICT,
            "the node has children: recursive=true deletes them too",
        ),
        ErrorCode::NoChildrenForEphemerals => {
            (S::CONFLICT, "an ephemeral node cannot have children")
        }
        ErrorCode::InvalidAcl => (
            S::BAD_REQUEST,
            "the ACL is empty, or an entry is invalid for its scheme",
        ),
        ErrorCode::BadArguments => (S::BAD_REQUEST, "invalid path or argument"),
        ErrorCode::MarshallingError => (S::BAD_REQUEST, "the request is malformed"),
        ErrorCode::Unimplemented => (
            S::NOT_IMPLEMENTED,
            "the server does not support this operation",
        ),
        ErrorCode::QuotaExceeded => (
            S::INSUFFICIENT_STORAGE,
            "the quota of the subtree or of the client is exceeded, or the disk or memory is full",
        ),
        ErrorCode::AuthFailed | ErrorCode::SessionClosedRequireSaslAuth => (
            S::UNAUTHORIZED,
            "this server requires authentication (enforce.auth.schemes)",
        ),
        ErrorCode::ReconfigDisabled => (
            S::FORBIDDEN,
            "reconfiguration is disabled (reconfigEnabled)",
        ),
        ErrorCode::NotReadOnly => (
            S::SERVICE_UNAVAILABLE,
            "this server has no leader and is read-only",
        ),
        ErrorCode::ConnectionLoss => (
            S::SERVICE_UNAVAILABLE,
            "the request timed out or the server stopped serving: a write may or may not have been applied",
        ),
        ErrorCode::SessionExpired | ErrorCode::SessionMoved => (
            S::SERVICE_UNAVAILABLE,
            "the request's session expired, and nothing was changed: retry",
        ),
        ErrorCode::ThrottledOp => (
            S::SERVICE_UNAVAILABLE,
            "the server is overloaded, and nothing was changed: retry later",
        ),
        _ => (S::INTERNAL_SERVER_ERROR, "internal server error"),
    }
}

impl From<ErrorCode> for Problem {
    fn from(code: ErrorCode) -> Problem {
        let (status, detail) = status_and_description(code);
        Problem {
            status,
            detail: detail.to_owned(),
            code: Some(code),
            operation: None,
            cause: None,
        }
    }
}

/// No browser knows this scheme, so none prompts for a password.
const CHALLENGE: HeaderValue = HeaderValue::from_static("ZooKeeper");

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let kind = "application/problem+json";
        let mut reply = reply(self.status, kind, json_line(&self.body()));
        let headers = reply.headers_mut();
        match self.status {
            StatusCode::UNAUTHORIZED => {
                headers.insert(WWW_AUTHENTICATE, CHALLENGE);
            }
            // After `ConnectionLoss`, an automatic retry could apply a write twice.
            StatusCode::SERVICE_UNAVAILABLE if self.code != Some(ErrorCode::ConnectionLoss) => {
                headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
            }
            _ => {}
        }
        reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_without_an_effect_have_retry_after() {
        let says_when = |code: ErrorCode| {
            let reply = Problem::from(code).into_response();
            assert_eq!(reply.status(), StatusCode::SERVICE_UNAVAILABLE);
            reply.headers().contains_key(RETRY_AFTER)
        };
        assert!(says_when(ErrorCode::ThrottledOp));
        assert!(!says_when(ErrorCode::ConnectionLoss));
        assert!(says_when(ErrorCode::NotReadOnly));
    }

    #[test]
    fn a_write_fence_is_a_conflict_and_not_an_outage() {
        let closed = Problem::of_writable(ErrorCode::NotReadOnly);
        assert!(closed.detail().contains("/zooid/closed"));
        let reply = closed.into_response();
        assert_eq!(reply.status(), StatusCode::CONFLICT);
        assert!(!reply.headers().contains_key(RETRY_AFTER));
        let other = Problem::of_writable(ErrorCode::NoNode);
        assert_eq!(other.into_response().status(), StatusCode::NOT_FOUND);
    }
}
