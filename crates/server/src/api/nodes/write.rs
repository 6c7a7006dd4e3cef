//! `POST`, `PUT` and `DELETE /v1/nodes/..`: creates, sets and deletes nodes.

use super::conditions::{NodeEtag, Preconditions};
use super::create::{NewNode, explain, is_sequential};
use super::{acl, bad, body, unreadable};
use crate::api::context::{RequestContext, check};
use crate::api::problem::Problem;
use crate::api::response::json;
use crate::api::session_pool::Reply;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, LOCATION};
use axum::response::Response;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::borrow::Cow;
use zooid_http::axum;
use zooid_model::api::nodes::{DeletedNodes, WrittenNode};
use zooid_proto::client::{
    Create2Response, DeleteRequest, GetChildrenRequest, MultiOp, MultiRequest, SetDataRequest,
    StatResponse,
};
use zooid_proto::records::Stat;
use zooid_proto::{ErrorCode, OpCode, Reader, Str};

/// The default `limit` of a recursive `DELETE`.
const DEFAULT_DELETE_LIMIT: usize = 1000;

/// The largest `limit`. All nodes are deleted in one transaction.
const MAX_DELETE_LIMIT: usize = 10_000;

/// Bytes of a delete in a multi besides its path: header, path length and version.
const DELETE_OVERHEAD: usize = 17;

/// The characters to percent-encode in a `Location` header.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

pub(super) async fn post(context: RequestContext, sent: Body) -> Result<Response, Problem> {
    let query = context.query(&["mode", "ttl", "acl"])?;
    let mode = query.text("mode");
    Preconditions::of(&context.headers)?
        .without_target("POST creates a node; use PUT to change one")?;
    let acl = query.text("acl").map(serde_json::from_str).transpose();
    let acl = acl.map_err(|error| bad(format!("the parameter acl is not an ACL: {error}")))?;
    let path = context.raw_path()?;
    check(&path, is_sequential(mode)).map_err(bad)?;
    super::check_unguarded(&path)?;
    let new = NewNode {
        path,
        data: body(&context.api, sent).await?,
        acl: acl.map(acl::list).transpose().map_err(bad)?,
        mode,
        ttl: query.time("ttl")?,
    };
    let op = new.operation().map_err(bad)?;
    let answer = match &op {
        MultiOp::CreateContainer(request) => context.submit(OpCode::CreateContainer, request).await,
        MultiOp::CreateTtl(request) => context.submit(OpCode::CreateTtl, request).await,
        MultiOp::Create2(request) => context.submit(OpCode::Create2, request).await,
        _ => Err(ErrorCode::Unimplemented.into()),
    };
    let answer = answer.map_err(|problem| explain(problem, &op))?;
    let made: Create2Response<'_> = answer.read()?;
    let path = made.path.unwrap_or_default();
    let mut reply = written(StatusCode::CREATED, &path, &made.stat);
    let location = format!("/v1/nodes{}", utf8_percent_encode(&path, ESCAPED));
    if let Ok(location) = HeaderValue::try_from(location) {
        reply.headers_mut().insert(LOCATION, location);
    }
    Ok(reply)
}

pub(super) async fn put(context: RequestContext, sent: Body) -> Result<Response, Problem> {
    let path = context.path()?;
    context.query(&[])?;
    let conditions = Preconditions::of(&context.headers)?;
    let data = body(&context.api, sent).await?;
    let request = |version| SetDataRequest {
        path: Some((&*path).into()),
        data: Some((&*data).into()),
        version,
    };
    let answer = conditions.write(&context, &path, NodeEtag::of_data, OpCode::SetData, request);
    let answer = answer.await?;
    let set: StatResponse = answer.read()?;
    Ok(written(StatusCode::OK, &path, &set.stat))
}

fn written(status: StatusCode, path: &str, now: &Stat) -> Response {
    let body = WrittenNode {
        path: path.to_owned(),
        stat: now.into(),
    };
    NodeEtag::of_data(now).attach(json(status, &body))
}

pub(super) async fn delete(context: RequestContext) -> Result<Response, Problem> {
    let (path, query) = (context.path()?, context.query(&["recursive", "limit"])?);
    super::check_unguarded(&path)?;
    let conditions = Preconditions::of(&context.headers)?;
    let (is_recursive, limit) = (query.flag("recursive")?, query.number("limit")?);
    if !is_recursive && limit.is_some() {
        let why = "limit requires recursive=true";
        return Err(Problem::new(StatusCode::BAD_REQUEST, why));
    }
    let paths = match is_recursive {
        true => subtree(&context, &path, limit.unwrap_or(DEFAULT_DELETE_LIMIT)).await?,
        false => vec![path.clone()],
    };
    let deleted = paths.len();
    let delete = |at: usize, version| DeleteRequest {
        path: Some((&*paths[at]).into()),
        version,
    };
    if deleted == 1 {
        let request = |version| delete(0, version);
        let answer = conditions.write(&context, &path, NodeEtag::of_data, OpCode::Delete, request);
        answer.await?;
    } else {
        let request = |version| {
            // Children before their parents.
            let subtree = (1..deleted).rev().map(|at| delete(at, -1));
            let ops = subtree.chain([delete(0, version)]).map(MultiOp::Delete);
            MultiRequest { ops: ops.collect() }
        };
        let answer = conditions.write(&context, &path, NodeEtag::of_data, OpCode::Multi, request);
        answer.await?;
    }
    Ok(json(StatusCode::OK, &DeletedNodes { path, deleted }))
}

/// The paths of a subtree, parents first. Fails if there are more than `limit`.
async fn subtree(
    context: &RequestContext,
    path: &str,
    limit: usize,
) -> Result<Vec<String>, Problem> {
    if limit > MAX_DELETE_LIMIT {
        let why = format!("limit is at most {MAX_DELETE_LIMIT}: delete smaller subtrees first");
        return Err(Problem::new(StatusCode::BAD_REQUEST, why));
    }
    let mut all = vec![path.to_owned()];
    let max_bytes =
        usize::try_from(context.api.server.shared.settings().max_frame_bytes).unwrap_or(0);
    let mut bytes = path.len() + DELETE_OVERHEAD;
    let mut visited = 0;
    while let Some(parent) = all.get(visited).cloned() {
        visited += 1;
        let request = GetChildrenRequest {
            path: Some((&*parent).into()),
            watch: false,
        };
        let answer = match context.submit(OpCode::GetChildren, &request).await {
            // Deleted meanwhile; the multi reports that.
            Err(problem) if problem.code() == Some(ErrorCode::NoNode) && parent != path => continue,
            answer => answer?,
        };
        let names = names(&answer)?;
        if all.len() + names.len() > limit {
            let why = format!(
                "there are more than {limit} nodes, and nothing was deleted: limit=N allows up to {MAX_DELETE_LIMIT}"
            );
            return Err(Problem::new(StatusCode::CONFLICT, why));
        }
        for name in names {
            let child = format!("{}/{}", parent.trim_end_matches('/'), name?);
            bytes += child.len() + DELETE_OVERHEAD;
            if bytes > max_bytes {
                let why = format!(
                    "the paths of these nodes exceed the {max_bytes} bytes of one request (jute.maxbuffer), and nothing \
                     was deleted: delete smaller subtrees first"
                );
                return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, why));
            }
            all.push(child);
        }
    }
    Ok(all)
}

/// The names in an answer to `getChildren`, decoded one at a time.
fn names(
    answer: &Reply,
) -> Result<impl ExactSizeIterator<Item = Result<Cow<'_, str>, Problem>>, Problem> {
    let mut from = Reader::new(answer.bytes());
    let count = from.count().map_err(unreadable)?.unwrap_or(0);
    Ok((0..count).map(move |_| from.str().map(Str::unwrap_or_default).map_err(unreadable)))
}
