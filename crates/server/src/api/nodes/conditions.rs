//! Entity tags and conditional requests (RFC 9110, sections 8.8.3 and 13).

use super::multi_reply::each_result;
use crate::api::context::RequestContext;
use crate::api::problem::Problem;
use crate::api::session_pool::Reply;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use std::fmt;
use zooid_http::axum;
use zooid_proto::client::SyncRequest;
use zooid_proto::ops::CzxidGuardedWrite;
use zooid_proto::records::Stat;
use zooid_proto::{ErrorCode, Jute, OpCode};

/// The expected version of an unconditional write.
const ANY_VERSION: i32 = -1;

/// How often conditions are evaluated while other clients keep changing the node.
const MAX_ATTEMPTS: usize = 8;

/// Identifies the data, or the ACL, of a node. Versions restart at 0 when a node is recreated; `czxid` tells the nodes apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NodeEtag {
    version: i32,
    czxid: i64,
}

impl NodeEtag {
    /// Returns a tag that does not match the node that has `current`. Another leader than Zooid compares only the
    /// version, so that is about 2^31 writes away.
    fn other_than(current: Option<NodeEtag>) -> NodeEtag {
        let version = match current.map_or(0, |tag| tag.version) ^ i32::MIN {
            ANY_VERSION => ANY_VERSION - 1,
            version => version,
        };
        NodeEtag { version, czxid: -2 }
    }

    pub(super) fn of_data(stat: &Stat) -> NodeEtag {
        NodeEtag {
            version: stat.version,
            czxid: stat.czxid,
        }
    }

    pub(super) fn of_acl(stat: &Stat) -> NodeEtag {
        NodeEtag {
            version: stat.aversion,
            czxid: stat.czxid,
        }
    }

    /// Adds the `ETag` header to a reply.
    pub(super) fn attach(self, mut reply: Response) -> Response {
        let value = HeaderValue::try_from(format!("\"{self}\"")).expect("a tag is ASCII");
        reply.headers_mut().insert(ETAG, value);
        reply
    }
}

impl fmt::Display for NodeEtag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:#x}", self.version, self.czxid)
    }
}

/// One element of `If-Match` or `If-None-Match`.
#[derive(Debug, PartialEq, Eq)]
enum EtagPattern {
    /// `*`.
    Any,
    /// A version alone, as in `stat`. It matches that version of any node at the path.
    Version(i32),
    Strong(String),
    Weak(String),
}

/// The preconditions of a request. `None`: the header is absent.
#[derive(Debug)]
pub(super) struct Preconditions {
    if_match: Option<Vec<EtagPattern>>,
    if_none_match: Option<Vec<EtagPattern>>,
    /// An expected version from the body.
    version: Option<i32>,
}

impl Preconditions {
    pub(super) fn of(headers: &HeaderMap) -> Result<Preconditions, Problem> {
        Ok(Preconditions {
            if_match: patterns(headers, &IF_MATCH)?,
            if_none_match: patterns(headers, &IF_NONE_MATCH)?,
            version: None,
        })
    }

    /// Also requires this version.
    pub(super) fn and_version(self, version: i32) -> Preconditions {
        let version = Some(version);
        Preconditions { version, ..self }
    }

    fn passes_if_match(&self, tag: NodeEtag) -> bool {
        let current = tag.to_string();
        let matches = |pattern: &EtagPattern| match pattern {
            EtagPattern::Any => true,
            EtagPattern::Version(version) => *version == tag.version,
            EtagPattern::Strong(text) => *text == current,
            EtagPattern::Weak(_) => false,
        };
        self.version.is_none_or(|version| version == tag.version)
            && (self.if_match.as_ref()).is_none_or(|list| list.iter().any(matches))
    }

    fn passes_if_none_match(&self, tag: NodeEtag) -> bool {
        let current = tag.to_string();
        let matches = |pattern: &EtagPattern| match pattern {
            EtagPattern::Any => true,
            EtagPattern::Version(version) => *version == tag.version,
            EtagPattern::Strong(text) | EtagPattern::Weak(text) => *text == current,
        };
        !self.if_none_match.iter().flatten().any(matches)
    }

    /// The reply to a read whose result has this tag: `reply`, 304 or 412.
    pub(super) fn read(&self, tag: NodeEtag, mut reply: Response) -> Result<Response, Problem> {
        if !self.passes_if_match(tag) {
            return Err(ErrorCode::BadVersion.into());
        }
        if !self.passes_if_none_match(tag) {
            *reply.status_mut() = StatusCode::NOT_MODIFIED;
            *reply.body_mut() = axum::body::Body::empty();
        }
        Ok(tag.attach(reply))
    }

    /// Rejects `If-Match` on a request whose target has no entity tag, and so cannot match.
    pub(super) fn without_target(&self, advice: &str) -> Result<(), Problem> {
        match self.if_match {
            None => Ok(()),
            Some(_) => Err(Problem::new(
                StatusCode::PRECONDITION_FAILED,
                format!("If-Match cannot match in this request: {advice}"),
            )),
        }
    }

    /// The expected version, if the conditions need nothing else.
    fn as_version(&self) -> Option<i32> {
        match (self.if_match.as_deref(), &self.if_none_match, self.version) {
            (None | Some([EtagPattern::Any]), None, version) => {
                Some(version.unwrap_or(ANY_VERSION))
            }
            (Some([EtagPattern::Version(version)]), None, None) => {
                // In a request, -1 would match every version.
                Some(*version).filter(|version| *version != ANY_VERSION)
            }
            _ => None,
        }
    }

    /// Sends a write that takes effect only if the conditions hold for the node at `path`. `request` builds it for an
    /// expected version.
    pub(super) async fn write<'a, R: Jute<'a>>(
        &self,
        context: &RequestContext,
        path: &str,
        tag_of: impl Fn(&Stat) -> NodeEtag,
        op: OpCode,
        request: impl Fn(i32) -> R,
    ) -> Result<Reply, Problem> {
        if let Some(version) = self.as_version() {
            return send(context, op, &request(version)).await;
        }
        for _ in 0..MAX_ATTEMPTS {
            // The client may have its tag from a member that is ahead of this one.
            let sync = SyncRequest {
                path: Some(path.into()),
            };
            context.submit(OpCode::Sync, &sync).await?;
            // Not through the session: a client may have the right to write a node that it cannot read.
            let stat = (context.api.server.shared.tree.read().get(path)).map(|node| node.stat());
            let current = stat.as_ref().map(&tag_of);
            let matched =
                current.filter(|tag| self.passes_if_match(*tag) && self.passes_if_none_match(*tag));
            // A mismatch is sent too, so that NoNode and NoAuth take precedence and the reply reveals nothing.
            let NodeEtag { version, czxid } = matched.unwrap_or(NodeEtag::other_than(current));
            let request = CzxidGuardedWrite {
                request: request(version),
                czxid,
            };
            match send(context, op, &request).await {
                // The node changed in between. Its new tag may satisfy the conditions as well.
                Err(problem)
                    if matched.is_some() && problem.code() == Some(ErrorCode::BadVersion) => {}
                answer => return answer,
            }
        }
        Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "the node changed on every attempt to evaluate the conditions, and nothing was written: retry",
        ))
    }
}

/// Sends a write. A multi reports its failure in the body of the answer.
async fn send<'a>(
    context: &RequestContext,
    op: OpCode,
    request: &impl Jute<'a>,
) -> Result<Reply, Problem> {
    let answer = context.submit(op, request).await?;
    if op == OpCode::Multi {
        each_result(&answer, |_, _| {})?;
    }
    Ok(answer)
}

/// Parses all lines of a header as one list.
fn patterns(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Vec<EtagPattern>>, Problem> {
    let mut list = None;
    for line in headers.get_all(name) {
        let line = String::from_utf8_lossy(line.as_bytes());
        let parsed = parse(&line).ok_or_else(|| {
            let why = format!(
                "{name} must be *, or a list of entity tags or versions such as \"3@0x1a\", \"3\", not {line:?}"
            );
            Problem::new(StatusCode::BAD_REQUEST, why)
        })?;
        list.get_or_insert_with(Vec::new).extend(parsed);
    }
    Ok(list)
}

fn parse(line: &str) -> Option<Vec<EtagPattern>> {
    let version = |text: &str| text.parse().ok();
    let mut rest = line.trim();
    if rest == "*" {
        return Some(vec![EtagPattern::Any]);
    }
    // Shells often strip the quotes.
    if let Some(version) = version(rest.trim_start_matches("W/")) {
        return Some(vec![EtagPattern::Version(version)]);
    }
    let mut list = Vec::new();
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        if rest.is_empty() {
            return Some(list).filter(|list| !list.is_empty());
        }
        let weak = rest.strip_prefix("W/");
        let (text, after) = weak.unwrap_or(rest).strip_prefix('"')?.split_once('"')?;
        rest = after.trim_start();
        if !rest.is_empty() && !rest.starts_with(',') {
            return None;
        }
        list.push(match (version(text), weak) {
            (Some(version), _) => EtagPattern::Version(version),
            (None, Some(_)) => EtagPattern::Weak(text.to_owned()),
            (None, None) => EtagPattern::Strong(text.to_owned()),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_may_contain_commas_and_lists_may_have_gaps() {
        let expected = [
            EtagPattern::Strong("a,b".to_owned()),
            EtagPattern::Weak("1@0x2".to_owned()),
            EtagPattern::Version(3),
        ];
        assert_eq!(parse(r#""a,b" ,, W/"1@0x2","3","#).unwrap(), expected);
        assert_eq!(parse("-2").unwrap(), [EtagPattern::Version(-2)]);
        for wrong in ["", ",", "three", "-", "\"a", r#""a" "b""#, r#"*, "a""#] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
