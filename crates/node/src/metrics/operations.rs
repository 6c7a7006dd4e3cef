//! Counts requests and their bytes per operation.

use std::sync::atomic::{AtomicU64, Ordering};
use zooid_proto::OpCode;

/// Counters are striped by connection to avoid cache-line contention between workers.
const STRIPES: usize = 16;

const OPERATIONS: usize = OpCode::ALL.len();

/// Maps the low 7 bits of an opcode, which are unique, to the index of its counters.
const INDEXES: [u8; 128] = {
    let mut indexes = [u8::MAX; 128];
    let mut index = 0;
    while index < OPERATIONS {
        let low = (OpCode::ALL[index] as i32 & 127) as usize;
        assert!(
            indexes[low] == u8::MAX,
            "two operations have the same lowest bits"
        );
        indexes[low] = index as u8;
        index += 1;
    }
    indexes
};

/// The traffic counters of all operations.
#[derive(Default)]
pub struct OperationMetrics {
    stripes: [OperationCounterShard; STRIPES],
}

#[derive(Default)]
#[repr(align(128))]
struct OperationCounterShard {
    counts: [OperationCounters; OPERATIONS],
}

#[derive(Default)]
struct OperationCounters {
    requests: AtomicU64,
    request_bytes: AtomicU64,
    reply_bytes: AtomicU64,
}

/// Requests of one operation and their bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Traffic {
    /// Requests.
    pub requests: u64,
    /// Their bytes.
    pub request_bytes: u64,
    /// Bytes of the replies.
    pub reply_bytes: u64,
}

impl OperationMetrics {
    /// Adds requests or replies of a connection.
    pub(crate) fn add(&self, conn: u64, op: OpCode, traffic: Traffic) {
        let index = INDEXES[(op.code() & 127) as usize];
        let counts = &self.stripes[conn as usize % STRIPES].counts[usize::from(index)];
        let Traffic {
            requests,
            request_bytes,
            reply_bytes,
        } = traffic;
        for (counter, more) in [
            (&counts.requests, requests),
            (&counts.request_bytes, request_bytes),
            (&counts.reply_bytes, reply_bytes),
        ] {
            if more > 0 {
                counter.fetch_add(more, Ordering::Relaxed);
            }
        }
    }

    /// The totals since startup.
    pub fn totals(&self) -> impl Iterator<Item = (OpCode, Traffic)> + '_ {
        OpCode::ALL.iter().enumerate().map(|(index, op)| {
            let mut sum = Traffic::default();
            for stripe in &self.stripes {
                let counts = &stripe.counts[index];
                sum.requests += counts.requests.load(Ordering::Relaxed);
                sum.request_bytes += counts.request_bytes.load(Ordering::Relaxed);
                sum.reply_bytes += counts.reply_bytes.load(Ordering::Relaxed);
            }
            (*op, sum)
        })
    }
}

/// Accumulates consecutive requests or replies of one operation, to update the shared counters less
/// often. It is flushed at the end of each batch.
#[derive(Debug)]
pub(crate) struct TrafficAccumulator {
    op: OpCode,
    traffic: Traffic,
}

impl Default for TrafficAccumulator {
    fn default() -> TrafficAccumulator {
        TrafficAccumulator {
            op: OpCode::Ping,
            traffic: Traffic::default(),
        }
    }
}

impl TrafficAccumulator {
    /// Adds a request.
    #[inline]
    pub(crate) fn add(
        &mut self,
        operations: &OperationMetrics,
        conn: u64,
        op: OpCode,
        request_bytes: usize,
        reply_bytes: usize,
    ) {
        self.switch_to(operations, conn, op);
        self.traffic.requests += 1;
        self.traffic.request_bytes += request_bytes as u64;
        self.traffic.reply_bytes += reply_bytes as u64;
    }

    /// Adds the reply to a request that was counted elsewhere.
    #[inline]
    pub(crate) fn add_reply(&mut self, operations: &OperationMetrics, op: OpCode, bytes: usize) {
        self.switch_to(operations, 0, op);
        self.traffic.reply_bytes += bytes as u64;
    }

    #[inline]
    fn switch_to(&mut self, operations: &OperationMetrics, conn: u64, op: OpCode) {
        if self.op != op {
            self.end(operations, conn);
            self.op = op;
        }
    }

    /// Flushes the accumulated traffic to the shared counters.
    #[inline(never)]
    pub(crate) fn end(&mut self, operations: &OperationMetrics, conn: u64) {
        if self.traffic != Traffic::default() {
            let traffic = std::mem::take(&mut self.traffic);
            operations.add(conn, self.op, traffic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_has_its_own_counters() {
        let (operations, mut run) = (OperationMetrics::default(), TrafficAccumulator::default());
        for op in OpCode::ALL {
            run.add(&operations, 1, *op, 10, 0);
            run.add(&operations, 1, *op, 10, 5);
        }
        run.end(&operations, 1);
        run.end(&operations, 1);
        let reply_bytes = 7;
        let late = Traffic {
            reply_bytes,
            ..Traffic::default()
        };
        operations.add(2, OpCode::CloseSession, late);
        for (op, traffic) in operations.totals() {
            let more = if op == OpCode::CloseSession { 7 } else { 0 };
            let expected = Traffic {
                requests: 2,
                request_bytes: 20,
                reply_bytes: 5 + more,
            };
            assert_eq!(traffic, expected, "{op:?}");
        }
    }
}
