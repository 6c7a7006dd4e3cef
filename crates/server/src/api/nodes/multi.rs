//! `POST /v1/multi`: applies several operations atomically.

use super::conditions::Preconditions;
use super::create::{NewNode, explain, is_sequential};
use super::multi_reply::each_result;
use super::{acl, bad, text_body};
use crate::api::context::{RequestContext, check};
use crate::api::problem::Problem;
use crate::api::response::json;
use axum::Extension;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserializer;
use serde::de::{Error as _, SeqAccess, Visitor};
use std::fmt;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};
use zooid_http::{BYTES_PER_REQUEST, axum};
use zooid_model::api::nodes::{MultiResults, Operation, OperationKind, OperationResult};
use zooid_model::units::seconds;
use zooid_proto::OpCode;
use zooid_proto::client::{
    CheckVersionRequest, DeleteRequest, MultiOp, MultiRequest, SetDataRequest,
};
use zooid_runtime::resources::memory_limit;

/// The memory that a byte of the body can take. An operation of 32 bytes costs up to 2 KiB on its way through the server.
const MEMORY_PER_BODY_BYTE: usize = 64;

/// The memory for the multis that exceed the budget of an HTTP request.
const MAX_LARGE_MULTI_BYTES: usize = 128 << 20;

/// Queues large multis until there is memory for them.
pub(super) struct MultiBudget {
    available: Semaphore,
    bytes: usize,
}

impl MultiBudget {
    pub(super) fn new() -> MultiBudget {
        let bytes = memory_limit::at_most(MAX_LARGE_MULTI_BYTES, 16);
        MultiBudget {
            available: Semaphore::new(bytes),
            bytes,
        }
    }

    /// A multi that exceeds the whole budget runs alone.
    async fn reserve(&self, body_bytes: usize) -> Option<SemaphorePermit<'_>> {
        let bytes = body_bytes
            .saturating_mul(MEMORY_PER_BODY_BYTE)
            .checked_sub(BYTES_PER_REQUEST)?;
        let permit = self.available.acquire_many(bytes.min(self.bytes) as u32);
        Some(permit.await.expect("the semaphore is never closed"))
    }
}

pub(super) async fn post(
    context: RequestContext,
    Extension(budget): Extension<Arc<MultiBudget>>,
    sent: Body,
) -> Result<Response, Problem> {
    context.query(&[])?;
    Preconditions::of(&context.headers)?.without_target("use \"version\" in an operation")?;
    let body = text_body(&context.api, sent).await?;
    let _permit = budget.reserve(body.len()).await;
    let ops = parse(&body).map_err(bad)?;
    drop(body);
    // The leader refuses the other writes, unless they come with such a create.
    for (number, op) in (1..).zip(&ops) {
        if let MultiOp::Create2(create) = op {
            super::check_unguarded(create.path.as_deref().unwrap_or_default())
                .map_err(|problem| problem.of_operation(number))?;
        }
    }
    let request = MultiRequest { ops };
    let answer = context.submit(OpCode::Multi, &request).await?;
    let mut results = Vec::with_capacity(request.ops.len());
    let decoded = each_result(&answer, |created, stat| {
        let (op, path) = match request.ops.get(results.len()) {
            Some(MultiOp::SetData(set)) => (OperationKind::Set, set.path.as_deref()),
            Some(MultiOp::Delete(delete)) => (OperationKind::Delete, delete.path.as_deref()),
            Some(MultiOp::Check(check)) => (OperationKind::Check, check.path.as_deref()),
            // Only the result has the path with its sequence number.
            _ => (OperationKind::Create, created.as_deref()),
        };
        let path = path.unwrap_or_default().to_owned();
        results.push(OperationResult { op, path, stat });
    });
    if let Err(problem) = decoded {
        let failed = problem
            .operation()
            .and_then(|number| request.ops.get(number - 1));
        return Err(match failed {
            Some(op) => explain(problem, op),
            None => problem,
        });
    }
    Ok(json(StatusCode::OK, &MultiResults { results }))
}

/// Parses a body, one operation at a time.
fn parse(body: &str) -> Result<Vec<MultiOp<'static>>, String> {
    let mut json = serde_json::Deserializer::from_str(body);
    let ops = json.deserialize_seq(OperationsVisitor);
    let ops = ops.and_then(|ops| json.end().map(|()| ops));
    ops.map_err(|error| match error.is_data() {
        true => error.to_string(),
        false => format!("the body is not JSON: {error}"),
    })
}

struct OperationsVisitor;

impl<'de> Visitor<'de> for OperationsVisitor {
    type Value = Vec<MultiOp<'static>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list such as [{\"op\":\"create\",\"path\":\"/a\"}]")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut ops = Vec::new();
        loop {
            let number = ops.len() + 1;
            let wrong = |why: String| A::Error::custom(format!("operation {number}: {why}"));
            let next = list.next_element::<Operation>();
            match next.map_err(|error| wrong(error.to_string()))? {
                Some(op) => ops.push(to_request(op).map_err(wrong)?),
                None => return Ok(ops),
            }
        }
    }
}

/// Validates an operation and converts it to the protocol's form.
fn to_request(op: Operation) -> Result<MultiOp<'static>, String> {
    let (kind, allowed): (_, &[&str]) = match op.op {
        OperationKind::Create => ("create", &["data", "encoding", "acl", "mode", "ttl"]),
        OperationKind::Set => ("set", &["data", "encoding", "version"]),
        OperationKind::Delete => ("delete", &["version"]),
        OperationKind::Check => ("check", &["version"]),
    };
    for (key, is_given) in [
        ("data", op.data.is_some()),
        ("encoding", op.encoding.is_some()),
        ("acl", op.acl.is_some()),
        ("mode", op.mode.is_some()),
        ("ttl", op.ttl.is_some()),
        ("version", op.version.is_some()),
    ] {
        if is_given && !allowed.contains(&key) {
            return Err(format!("{kind} takes {}, not {key:?}", allowed.join(", ")));
        }
    }
    let mode = op.mode.as_deref();
    check(&op.path, is_sequential(mode))?;
    if op.op == OperationKind::Set && op.data.is_none() {
        return Err("set needs \"data\": \"\" makes the node empty".to_owned());
    }
    let data = op
        .encoding
        .unwrap_or_default()
        .decode(op.data.unwrap_or_default());
    let data = data.map_err(|error| format!("\"data\" is not base64: {error}"))?;
    let version = op.version.unwrap_or(-1);
    Ok(match op.op {
        OperationKind::Create => {
            let ttl = op.ttl.as_deref().map(seconds).transpose();
            let new = NewNode {
                path: op.path,
                data,
                acl: op.acl.map(acl::list).transpose()?,
                mode,
                ttl: ttl.map_err(|error| format!("invalid \"ttl\": {error}"))?,
            };
            new.operation()?
        }
        OperationKind::Set => MultiOp::SetData(SetDataRequest {
            path: Some(op.path.into()),
            data: Some(data.into()),
            version,
        }),
        OperationKind::Delete => MultiOp::Delete(DeleteRequest {
            path: Some(op.path.into()),
            version,
        }),
        OperationKind::Check => MultiOp::Check(CheckVersionRequest {
            path: Some(op.path.into()),
            version,
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[tokio::test]
    async fn only_large_multis_wait_for_memory() {
        let budget = MultiBudget::new();
        let largest = budget.reserve(usize::MAX).await;
        assert!(budget.reserve(1000).await.is_none());
        let mut large = std::pin::pin!(budget.reserve(1 << 20));
        assert!(
            tokio::time::timeout(std::time::Duration::ZERO, &mut large)
                .await
                .is_err()
        );
        drop(largest);
        assert!(large.await.is_some());
    }

    #[test]
    fn a_set_without_data_is_a_mistake() {
        let read = |op: Value| match &parse(&format!("[{op}]"))?[..] {
            [MultiOp::SetData(set)] => Ok::<_, String>(set.data.as_deref().unwrap().to_vec()),
            _ => panic!("{op}"),
        };
        let set = |data: Value| json!({ "op": "set", "path": "/a", "version": 3, "data": data });
        assert_eq!(read(set("x".into())), Ok(b"x".to_vec()));
        assert_eq!(read(set("".into())), Ok(Vec::new()));
        for op in [set(Value::Null), json!({ "op": "set", "path": "/a" })] {
            assert!(read(op).is_err_and(|why| why.contains("\"data\"")));
        }
    }

    #[test]
    fn errors_name_the_operation_and_the_key() {
        for (op, named) in [
            (r#"{"op":"check","path":"/a","verison":1}"#, "verison"),
            (r#"{"op":"check","path":"/a","data":""}"#, "\"data\""),
            (r#"{"op":"check","path":"/a","path":"/b"}"#, "duplicate"),
            (r#"{"op":"create","path":"/a","acl":null}"#, "null"),
            (
                r#"{"op":"create","path":"/a","acl":[{"perms":1}]}"#,
                "perms",
            ),
        ] {
            let body = format!(r#"[{{"op":"check","path":"/"}},{op}]"#);
            let why = parse(&body).unwrap_err();
            assert!(why.starts_with("operation 2: "), "{why}");
            assert!(why.contains(named), "{why}");
        }
    }
}
