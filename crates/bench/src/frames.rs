//! Assembles request frames from pre-encoded parts.

use crate::outcome::RequestCategory;
use crate::plan::{BenchConfig, Operation};
use std::sync::Arc;
use zooid_proto::client::{
    CreateRequest, DeleteRequest, ExistsRequest, GetChildrenRequest, GetDataRequest, MultiOp,
    MultiRequest, RequestHeader, SetDataRequest,
};
use zooid_proto::ops::{OpCode, Request};
use zooid_proto::records::{Acl, perms};
use zooid_proto::{Jute, Writer};

/// Encodes a complete request frame with xid 1.
pub(crate) fn framed(request: &Request<'_>) -> Vec<u8> {
    let mut frame = Vec::with_capacity(1024);
    frame.extend([0; 4]);
    let to = &mut Writer::for_network(&mut frame);
    RequestHeader {
        xid: 1,
        op: request.op().code(),
    }
    .write(to);
    request.write(to);
    let length = i32::try_from(frame.len() - 4).expect("a request is shorter than 2 GiB");
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame
}

/// Builds a create request for a persistent node with an open ACL.
pub(crate) fn create(path: &str, data: &[u8]) -> Vec<u8> {
    create_with_flags(path, data, 0)
}

pub(crate) fn create_with_flags(path: &str, data: &[u8], flags: i32) -> Vec<u8> {
    framed(&Request::Create(CreateRequest {
        path: Some(path.into()),
        data: Some(data.into()),
        acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
        flags,
    }))
}

pub(crate) fn delete(path: &str) -> Vec<u8> {
    framed(&Request::Delete(DeleteRequest {
        path: Some(path.into()),
        version: -1,
    }))
}

pub(crate) fn set(path: &str, data: &[u8]) -> Vec<u8> {
    framed(&Request::SetData(SetDataRequest {
        path: Some(path.into()),
        data: Some(data.into()),
        version: -1,
    }))
}

pub(crate) fn get(path: &str, watch: bool) -> Vec<u8> {
    framed(&Request::GetData(GetDataRequest {
        path: Some(path.into()),
        watch,
    }))
}

pub(crate) fn exists(path: &str, watch: bool) -> Vec<u8> {
    framed(&Request::Exists(ExistsRequest {
        path: Some(path.into()),
        watch,
    }))
}

pub(crate) fn children(path: &str) -> Vec<u8> {
    children_with_watch(path, false)
}

pub(crate) fn children_with_watch(path: &str, watch: bool) -> Vec<u8> {
    framed(&Request::GetChildren(GetChildrenRequest {
        path: Some(path.into()),
        watch,
    }))
}

/// A request template: the opcode and the bytes that follow the path.
struct RequestTemplate {
    op: i32,
    tail: Vec<u8>,
}

/// The size of the length, xid and opcode that precede the path.
const REQUEST_HEADER_BYTES: usize = 12;

impl RequestTemplate {
    /// Builds a template from a frame with an empty path.
    fn new(op: OpCode, frame: &[u8]) -> RequestTemplate {
        RequestTemplate {
            op: op.code(),
            tail: frame[REQUEST_HEADER_BYTES + 4..].to_vec(),
        }
    }

    /// Appends a frame. The path must be length-prefixed.
    fn put(&self, path: &[u8], out: &mut Vec<u8>) {
        let length = REQUEST_HEADER_BYTES - 4 + path.len() + self.tail.len();
        let length = i32::try_from(length).expect("a request is shorter than 2 GiB");
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&1i32.to_be_bytes());
        out.extend_from_slice(&self.op.to_be_bytes());
        out.extend_from_slice(path);
        out.extend_from_slice(&self.tail);
    }
}

/// A contiguous buffer of length-prefixed paths.
struct EncodedPaths {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl EncodedPaths {
    fn new(paths: impl Iterator<Item = String>) -> EncodedPaths {
        let (mut bytes, mut ends) = (Vec::new(), Vec::new());
        for path in paths {
            put_path(&path, &mut bytes);
            ends.push(bytes.len());
        }
        EncodedPaths { bytes, ends }
    }

    fn get(&self, number: usize) -> &[u8] {
        let number = number % self.ends.len();
        let start = number.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[number]]
    }
}

fn put_path(path: &str, out: &mut Vec<u8>) {
    let length = i32::try_from(path.len()).expect("a path is short");
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(path.as_bytes());
}

/// What all connections of a run share.
pub(crate) struct WorkloadTemplates {
    operation: Operation,
    paths: EncodedPaths,
    read: RequestTemplate,
    set: RequestTemplate,
    create: RequestTemplate,
    delete: RequestTemplate,
    multis: Vec<Vec<u8>>,
    root: String,
    connections: usize,
}

/// The number of distinct multi requests in a run.
const DISTINCT_MULTIS: usize = 64;

impl WorkloadTemplates {
    pub(crate) fn new(plan: &BenchConfig) -> Arc<WorkloadTemplates> {
        let data = vec![b'x'; plan.size];
        let (op, read) = match plan.operation {
            Operation::Exists => (OpCode::Exists, exists("", false)),
            Operation::Children => (OpCode::GetChildren, children("")),
            _ => (OpCode::GetData, get("", false)),
        };
        let paths = match plan.operation {
            Operation::Children => EncodedPaths::new(std::iter::once(plan.parent(0))),
            _ => EncodedPaths::new((0..plan.keys).map(|key| plan.path(key))),
        };
        let multis = match plan.operation {
            Operation::Multi => (0..DISTINCT_MULTIS)
                .map(|at| multi(plan, at, &data))
                .collect(),
            _ => Vec::new(),
        };
        Arc::new(WorkloadTemplates {
            operation: plan.operation,
            paths,
            read: RequestTemplate::new(op, &read),
            set: RequestTemplate::new(OpCode::SetData, &set("", &data)),
            create: RequestTemplate::new(OpCode::Create, &create("", &data)),
            delete: RequestTemplate::new(OpCode::Delete, &delete("")),
            multis,
            root: plan.root.clone(),
            connections: plan.connections,
        })
    }
}

/// Builds a multi that sets consecutive nodes.
pub(crate) fn multi(plan: &BenchConfig, number: usize, data: &[u8]) -> Vec<u8> {
    let op = |at: usize| {
        MultiOp::SetData(SetDataRequest {
            path: Some(plan.path((number * plan.multi + at) % plan.keys).into()),
            data: Some(data.into()),
            version: -1,
        })
    };
    framed(&Request::Multi(MultiRequest {
        ops: (0..plan.multi).map(op).collect(),
    }))
}

/// Provides the requests of one connection.
pub(crate) trait RequestSource: Send + 'static {
    /// Appends the next request, preceded by its setup request if it has one. `class` is called for each.
    fn next(&mut self, out: &mut Vec<u8>, class: impl FnMut(RequestCategory));
}

/// The requests of one connection, for the plan's operation.
pub(crate) struct RequestGenerator {
    parts: Arc<WorkloadTemplates>,
    connection: usize,
    count: u64,
}

impl RequestGenerator {
    pub(crate) fn new(parts: &Arc<WorkloadTemplates>, connection: usize) -> RequestGenerator {
        RequestGenerator {
            parts: parts.clone(),
            connection,
            count: 0,
        }
    }

    fn new_path(&self, count: u64) -> Vec<u8> {
        let mut path = Vec::new();
        put_path(
            &format!("{}/c{}-{count}", self.parts.root, self.connection),
            &mut path,
        );
        path
    }
}

impl RequestSource for RequestGenerator {
    fn next(&mut self, out: &mut Vec<u8>, mut class: impl FnMut(RequestCategory)) {
        let parts = &*self.parts;
        let count = self.count;
        self.count += 1;
        // Each connection visits the keys in a different order.
        let key = (count.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize
            + self.connection * (parts.paths.ends.len() / parts.connections).max(1);
        match parts.operation {
            Operation::Set => {
                parts.set.put(parts.paths.get(key), out);
                class(RequestCategory::Write);
            }
            Operation::Mixed { writes_percent } if is_write(count, writes_percent) => {
                parts.set.put(parts.paths.get(key), out);
                class(RequestCategory::Write);
            }
            Operation::Create => {
                parts.create.put(&self.new_path(count), out);
                class(RequestCategory::Write);
            }
            Operation::Delete => {
                let path = self.new_path(count);
                parts.create.put(&path, out);
                class(RequestCategory::Uncounted);
                parts.delete.put(&path, out);
                class(RequestCategory::Write);
            }
            Operation::Multi => {
                out.extend_from_slice(&parts.multis[key % DISTINCT_MULTIS]);
                class(RequestCategory::Write);
            }
            _ => {
                parts.read.put(parts.paths.get(key), out);
                class(RequestCategory::Read);
            }
        }
    }
}

/// Interleave writes evenly with reads, for any ratio.
fn is_write(count: u64, percent: u32) -> bool {
    let percent = u64::from(percent);
    (count + 1) * percent / 100 != count * percent / 100
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_from_parts_are_whole_frames() {
        let plan = |operation| BenchConfig {
            root: "/b".into(),
            keys: 1,
            connections: 1,
            size: 3,
            ..BenchConfig::new("", operation)
        };
        let first = |operation| {
            let mut out = Vec::new();
            RequestGenerator::new(&WorkloadTemplates::new(&plan(operation)), 0)
                .next(&mut out, |_| {});
            out
        };
        assert_eq!(first(Operation::Get), get("/b/k0", false));
        assert_eq!(first(Operation::Exists), exists("/b/k0", false));
        assert_eq!(first(Operation::Children), children("/b"));
        assert_eq!(first(Operation::Set), set("/b/k0", b"xxx"));
        assert_eq!(first(Operation::Create), create("/b/c0-0", b"xxx"));
        let pair = [create("/b/c0-0", b"xxx"), delete("/b/c0-0")].concat();
        assert_eq!(first(Operation::Delete), pair);
    }

    #[test]
    fn the_share_of_writes_is_exact() {
        for percent in [0, 1, 10, 33, 100] {
            let writes = (0..1000).filter(|count| is_write(*count, percent)).count();
            assert_eq!(writes, percent as usize * 10);
        }
    }
}
