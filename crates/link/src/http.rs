//! Sends requests to the source's data API, and tells a rejection from a failure that another member may not have.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use zooid_model::api::ProblemCause;

/// Why a request has failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Another member, or a later attempt, can succeed.
    Unavailable(String),
    /// The source rejects the request.
    Rejected(StatusCode, String),
    /// The cursor belongs to another history than the member's.
    Diverged(String),
    /// None of the addresses has the data API.
    NoApi(String),
}

/// Returns the `cause` of an error response or of an `end` event.
pub(crate) fn problem_cause(problem: &Value) -> Option<ProblemCause> {
    let stated = serde_json::from_value(problem["cause"].clone()).ok();
    stated.or_else(|| crate::earlier_formats::problem_cause(problem["detail"].as_str()?))
}

/// An authenticated HTTP client for all members of the source.
#[derive(Debug, Clone)]
pub(crate) struct ApiClient {
    client: Client,
    authorization: Option<HeaderValue>,
    /// The addresses that may have the data API, or `None` once one of them has served a request.
    candidates: Arc<Mutex<Option<BTreeSet<String>>>>,
}

impl ApiClient {
    pub(crate) fn new(
        client: Client,
        authorization: Option<HeaderValue>,
        servers: &[Url],
    ) -> ApiClient {
        let addresses = servers.iter().map(origin).collect();
        ApiClient {
            client,
            authorization,
            candidates: Arc::new(Mutex::new(Some(addresses))),
        }
    }

    pub(crate) fn has_login(&self) -> bool {
        self.authorization.is_some()
    }

    /// Sends the request that `complete` returns, and accepts only a successful response.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: Url,
        complete: impl FnOnce(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        let address = origin(&url);
        let mut request = complete(self.client.request(method, url));
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let unavailable = |error| Failure::Unavailable(cause(&error));
        let response = request.send().await.map_err(unavailable)?;
        let status = response.status();
        if status.is_success() {
            *self.candidates.lock().expect("no holder panics") = None;
            return Ok(response);
        }
        let body = response.bytes().await.map_err(unavailable)?;
        let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
        let detail = match (problem["detail"].as_str(), status) {
            (Some(detail), _) => detail.to_owned(),
            (None, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) => {
                return Err(self.rule_out(&address, status));
            }
            (None, _) => format!("HTTP status {status}"),
        };
        let is_transient = status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED
            || status == StatusCode::TOO_MANY_REQUESTS;
        Err(match problem_cause(&problem) {
            // A block may expire, and says nothing about the ACL of a node.
            Some(ProblemCause::Blocked) => Failure::Unavailable(detail),
            Some(ProblemCause::Diverged) => Failure::Diverged(detail),
            None if is_transient => Failure::Unavailable(detail),
            None => Failure::Rejected(status, detail),
        })
    }

    /// A server that does not know the route, such as a member under Apache ZooKeeper, says nothing about the node.
    fn rule_out(&self, address: &str, status: StatusCode) -> Failure {
        let reason = format!(
            "HTTP status {status}: this server has no data API, which needs the HTTP port of a Zooid member"
        );
        if let Some(candidates) = &mut *self.candidates.lock().expect("no holder panics") {
            candidates.remove(address);
            if candidates.is_empty() {
                return Failure::NoApi(reason);
            }
        }
        Failure::Unavailable(reason)
    }
}

pub(crate) fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}

/// Returns the innermost error. The outer ones only repeat the URL.
pub(crate) fn cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}
