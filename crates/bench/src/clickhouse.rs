//! Generates the requests of ClickHouse's replicated tables, after a production profile that RaftKeeper's authors published.
//!
//! Two of three requests are reads: 65% getData, 33% getChildren of a directory, and 2% exists. The third is a multi that
//! creates two nodes, sets one, and deletes the two that the session's previous multi created.

use crate::frames::{self, RequestSource};
use crate::outcome::RequestCategory;
use crate::plan::{BenchConfig, CLICKHOUSE_NAME_BYTES};
use std::sync::Arc;
use zooid_proto::client::{CreateRequest, DeleteRequest, MultiOp, MultiRequest, SetDataRequest};
use zooid_proto::ops::Request;
use zooid_proto::random::SplitMix64;
use zooid_proto::records::{Acl, perms};

/// The requests of one ClickHouse server.
pub(crate) struct ClickHouseSession {
    plan: Arc<BenchConfig>,
    data: Vec<u8>,
    random: SplitMix64,
    /// Sessions start at different steps, so that their writes do not coincide.
    step: usize,
    /// The nodes of the previous multi.
    created: Vec<String>,
}

impl ClickHouseSession {
    /// `seed` must differ between sessions and runs, because it makes the names of new nodes unique.
    pub(crate) fn new(plan: Arc<BenchConfig>, seed: u64) -> ClickHouseSession {
        ClickHouseSession {
            data: vec![b'x'; plan.size],
            random: SplitMix64(seed),
            step: (seed % 3) as usize,
            created: Vec::new(),
            plan,
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        (self.random.next_u64() % limit as u64) as usize
    }

    fn multi(&mut self, key: usize) -> Vec<u8> {
        let (parent, digits) = (self.plan.parent(key), CLICKHOUSE_NAME_BYTES - 1);
        let new = [(); 2].map(|()| format!("{parent}/c{:0digits$}", self.random.next_u64()));
        let old = std::mem::replace(&mut self.created, new.into());
        let data = || Some(self.data.as_slice().into());
        let mut ops = Vec::from_iter(self.created.iter().map(|path| {
            MultiOp::Create(CreateRequest {
                path: Some(path.into()),
                data: data(),
                acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
                flags: 0,
            })
        }));
        ops.push(MultiOp::SetData(SetDataRequest {
            path: Some(self.plan.path(key).into()),
            data: data(),
            version: -1,
        }));
        ops.extend(old.into_iter().map(|path| {
            MultiOp::Delete(DeleteRequest {
                path: Some(path.into()),
                version: -1,
            })
        }));
        frames::framed(&Request::Multi(MultiRequest { ops }))
    }
}

impl RequestSource for ClickHouseSession {
    fn next(&mut self, out: &mut Vec<u8>, mut class: impl FnMut(RequestCategory)) {
        use RequestCategory::{Read, Write};
        self.step += 1;
        let key = self.below(self.plan.keys);
        let (frame, category) = match self.below(100) {
            _ if self.step.is_multiple_of(3) => (self.multi(key), Write),
            0..65 => (frames::get(&self.plan.path(key), false), Read),
            65..98 => (frames::children(&self.plan.parent(key)), Read),
            _ => (frames::exists(&self.plan.path(key), false), Read),
        };
        out.extend_from_slice(&frame);
        class(category);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Operation;
    use zooid_proto::OpCode;

    #[test]
    fn a_session_sends_the_documented_mix() {
        let plan = Arc::new(BenchConfig::new("", Operation::ClickHouse));
        assert_eq!(
            zooid_proto::path::name(&plan.path(7)).len(),
            CLICKHOUSE_NAME_BYTES
        );
        let mut session = ClickHouseSession::new(plan, 1);
        let next_op = |_| {
            let mut frame = Vec::new();
            session.next(&mut frame, |_| {});
            i32::from_be_bytes(*frame[8..].first_chunk().unwrap())
        };
        let ops = Vec::from_iter((0..150_000).map(next_op));
        let thousands =
            |op: OpCode| (ops.iter().filter(|it| **it == op.code()).count() + 500) / 1000;
        let kinds = [
            OpCode::GetData,
            OpCode::GetChildren,
            OpCode::Exists,
            OpCode::Multi,
        ];
        assert_eq!(kinds.map(thousands), [65, 33, 2, 50]);
    }
}
