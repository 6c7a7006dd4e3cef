//! `POST /v1/leader/transfer`: moves leadership to another member, and verifies the result.

use super::ApiState;
use super::context::RequestContext;
use super::problem::Problem;
use super::response;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::post;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use zooid_health::Leadership;
use zooid_health::transfer::{POLL_INTERVAL, Transfer, TransferFailure};
use zooid_http::axum;
use zooid_model::api::elections::LeaderTransfer;
use zooid_proto::leadership::TransferAnswer;
use zooid_proto::{ErrorCode, OpCode};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) fn routes() -> Router<Arc<ApiState>> {
    Router::new().route("/v1/leader/transfer", post(transfer_leader))
}

async fn transfer_leader(context: RequestContext, body: Body) -> Result<Response, Problem> {
    // Ignoring a member named in the body would move leadership to a different one.
    if to_bytes(body, 0).await.is_err() {
        let why = "this route takes no body: name the next leader in the query, as in ?member=2";
        return Err(Problem::new(StatusCode::BAD_REQUEST, why));
    }
    let query = context.query(&["member", "timeout"])?;
    let target = query.number("member")?;
    let limit = query.time("timeout")?.unwrap_or(DEFAULT_TIMEOUT);
    if limit.is_zero() || limit > MAX_TIMEOUT {
        let why = format!("invalid timeout={limit:?}: use more than 0s and at most 10m");
        return Err(Problem::new(StatusCode::BAD_REQUEST, why));
    }
    let server = &context.api.server;
    let from = match (server.leadership(), &server.config().ensemble) {
        (Some(from), _) => from,
        // A standalone server rejects the request itself, after it has checked the caller's rights.
        (None, None) => Leadership {
            leader: 0,
            epoch: 0,
        },
        (None, Some(_)) => {
            let why =
                "this member has no leader, and nothing was changed: retry, or use another member";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
    };
    let done = timeout(limit, request(&context, Transfer { from, target })).await;
    let done = done.map_err(|_| problem(TransferFailure::TimedOut(limit)))??;
    Ok(response::json(StatusCode::OK, &done))
}

async fn request(context: &RequestContext, transfer: Transfer) -> Result<LeaderTransfer, Problem> {
    let started = Instant::now();
    let reconfig = transfer.request().to_reconfig();
    let answer = match context.submit(OpCode::Reconfig, &reconfig).await {
        Ok(_) => Some(TransferAnswer::Started),
        // The election may have closed the session before the reply arrived.
        Err(error) if error.code() == Some(ErrorCode::ConnectionLoss) => None,
        Err(error) => Some((error.code().and_then(TransferAnswer::from_code)).ok_or(error)?),
    };
    if let Some(result) = answer.and_then(|answer| transfer.answered(answer, started.elapsed())) {
        return result.map_err(problem);
    }
    if let Some(control) = &context.control {
        control.waits();
    }
    let mut requested = Instant::now();
    loop {
        if let Some(current) = context.api.server.leadership() {
            if let Some(result) = transfer.observed(current, started.elapsed()) {
                return result.map_err(problem);
            }
            if transfer.should_repeat(current, requested.elapsed()) {
                let error = context.submit(OpCode::Reconfig, &reconfig).await.err();
                let answer = error.and_then(|error| TransferAnswer::from_code(error.code()?));
                if let Some(failure) = answer.and_then(|answer| transfer.abandoned(answer)) {
                    return Err(problem(failure));
                }
                requested = Instant::now();
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn problem(failure: TransferFailure) -> Problem {
    let status = match failure {
        TransferFailure::Rejected { answer, .. } => match answer {
            TransferAnswer::NotAuthorized => {
                return Problem::from(ErrorCode::NoAuth).with_detail(failure.to_string());
            }
            TransferAnswer::UnknownMember => StatusCode::NOT_FOUND,
            _ => StatusCode::CONFLICT,
        },
        TransferFailure::OtherLeader(_) => StatusCode::CONFLICT,
        TransferFailure::TimedOut(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    Problem::new(status, failure.to_string())
}
