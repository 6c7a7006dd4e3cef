//! `GET /v1/children/..`: lists the children of a node in pages.

use crate::api::context::RequestContext;
use crate::api::problem::Problem;
use crate::api::response::{MAX_LIST_BYTES, json};
use axum::http::StatusCode;
use axum::response::Response;
use zooid_http::axum;
use zooid_model::api::json_len;
use zooid_model::api::nodes::{Child, Children};
use zooid_proto::client::{ExistsRequest, StatResponse};
use zooid_proto::paging::{LIST_PAGE, ListPageRequest, ListPageResponse};
use zooid_proto::{ErrorCode, OpCode};

/// The default page size.
const DEFAULT_LIMIT: usize = 100;

/// The largest page with `stat=true`, which costs one request per child.
const MAX_LIMIT_WITH_STAT: usize = 1000;

/// The largest page of names alone.
const MAX_LIMIT: usize = 10_000;

pub(super) async fn get(context: RequestContext) -> Result<Response, Problem> {
    let (path, query) = (
        context.path()?,
        context.query(&["after", "limit", "stat", "contains"])?,
    );
    let has_stat = query.flag("stat")?;
    let max_limit = if has_stat {
        MAX_LIMIT_WITH_STAT
    } else {
        MAX_LIMIT
    };
    let limit = query
        .number("limit")?
        .unwrap_or(DEFAULT_LIMIT)
        .min(max_limit);
    if limit == 0 {
        let why = "limit must be at least 1";
        return Err(Problem::new(StatusCode::BAD_REQUEST, why));
    }
    let (after, contains) = (query.text("after"), query.text("contains"));
    let (after, contains) = (after.unwrap_or_default(), contains.unwrap_or_default());
    let page = page(&context, &path, after, contains, limit).await?;
    let (mut children, mut bytes) = (Vec::new(), 0);
    let mut next = page.names.last().filter(|_| page.has_more);
    for (at, name) in page.names.iter().enumerate() {
        if bytes >= MAX_LIST_BYTES {
            next = Some(&page.names[at - 1]);
            break;
        }
        let mut child = Child {
            name: name.to_string(),
            stat: None,
        };
        if has_stat {
            let path = format!("{}/{name}", path.trim_end_matches('/'));
            let request = ExistsRequest {
                path: Some(path.into()),
                watch: false,
            };
            child.stat = Some(match context.submit(OpCode::Exists, &request).await {
                Ok(answer) => Some((&answer.read::<StatResponse>()?.stat).into()),
                // The child was deleted after the listing.
                Err(problem) if problem.code() == Some(ErrorCode::NoNode) => continue,
                Err(problem) if problem.code() == Some(ErrorCode::NoAuth) => None,
                Err(problem) => return Err(problem),
            });
        }
        bytes += json_len(&child) + 1;
        children.push(child);
    }
    let body = Children {
        children,
        path,
        next: next.map(ToString::to_string),
        total: page.total,
    };
    Ok(json(StatusCode::OK, &body))
}

/// A page of names, sorted.
#[derive(Default)]
struct Page {
    names: Vec<String>,
    /// Whether another page follows.
    has_more: bool,
    /// The number of matching names on all pages.
    total: usize,
}

/// The first names after `after` that contain a text, ignoring case. The page ends after `limit` names,
/// or once they reach [`MAX_LIST_BYTES`].
async fn page(
    context: &RequestContext,
    path: &str,
    after: &str,
    contains: &str,
    limit: usize,
) -> Result<Page, Problem> {
    let wanted = contains.to_lowercase();
    // A search reads all names, because it reports the number of matches.
    let is_search = !wanted.is_empty();
    let mut cursor = Some(if is_search { "" } else { after }.to_owned());
    let (mut page, mut bytes) = (Page::default(), 0);
    while let Some(from) = cursor {
        let request = ListPageRequest {
            path: Some(path.into()),
            after: Some(from.into()),
            max_czxid: i64::MAX,
        };
        let answer = context.submit_code(LIST_PAGE, &request).await?;
        let reply: ListPageResponse<'_> = answer.read()?;
        let names = reply.children.into_iter().flatten().flatten();
        for name in names.filter(|name| !is_search || name.to_lowercase().contains(&wanted)) {
            page.total += 1;
            if *name <= *after {
                continue;
            }
            page.has_more = page.names.len() == limit || bytes >= MAX_LIST_BYTES;
            if !page.has_more {
                bytes += name.len();
                page.names.push(name.into_owned());
            }
        }
        if !is_search {
            page.total = reply.stat.num_children as usize;
        }
        cursor = (reply.next.map(String::from)).filter(|_| is_search || !page.has_more);
    }
    Ok(page)
}
