//! Records statistics for sampled requests: hottest paths and clients, namespaces, and stage
//! latencies.

use super::{Conn, ReceiveContext};
use crate::clients::handle::ConnHandle;
use crate::metrics::cost::Cost;
use crate::metrics::hottest::Access;
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use std::borrow::Cow;
use zooid_proto::client::{MultiHeader, MultiOp, MultiRequest, RequestHeader};
use zooid_proto::{Jute, OpCode, Reader};

/// The maximum number of paths recorded for one multi.
const MAX_PATHS: usize = 16;

/// The size of a reply header in bytes, including the length prefix.
const REPLY_HEADER_BYTES: usize = 20;

/// A connection adds its cost to the rankings after this much, or after this time. The request that
/// crosses the amount gets all of it, so a path is sampled in proportion to its cost. A prime avoids
/// aliasing with a client that repeats a sequence.
const RANKING_STEP: Cost = Cost::REQUEST.times(251);
const RANKING_INTERVAL_MS: i64 = 250;

/// The part of a connection's meter that the rankings already have.
#[derive(Default)]
pub(super) struct RankedTotals {
    cost: Cost,
    delayed_ms: u64,
    due_ms: i64,
}

/// A read and its reply.
pub(crate) struct SampledRead<'r> {
    pub op: OpCode,
    /// The opcode on the wire, which differs for an extension.
    pub code: i32,
    pub body: &'r [u8],
    pub reply: &'r [u8],
    /// The start time on the stage clock.
    pub started_us: u64,
}

impl SampledRead<'_> {
    #[inline(never)]
    pub(crate) fn record(
        self,
        shared: &ServerState,
        handle: &ConnHandle,
        weight: u32,
        now: ClockReading,
    ) {
        let SampledRead {
            op,
            code,
            body,
            reply,
            started_us,
        } = self;
        // Pings are keep-alives and would distort the read statistics.
        if op == OpCode::Ping {
            return;
        }
        let stats = &shared.stats;
        let took_us = stats.stages.now_us().saturating_sub(started_us);
        stats
            .stages
            .end_to_end(Access::Read)
            .add(took_us, weight.into());
        let took_ms = (took_us / 1000) as i64;
        stats.read_ms.add_for(took_ms, weight.into());
        if shared.subtree_requests.has_paths() {
            count_for_subtrees(shared, Access::Read, (op, body), weight);
        }
        let path = path(op, body);
        let (client, times) = (handle.peer.ip(), (weight, reply.len()));
        let hottest = &shared.stats.hottest;
        hottest.note(Access::Read, path.as_deref(), client, times, now.mono_ms);
        let bytes = match code {
            zooid_proto::node_batch::READ_NODES => reply.len().checked_sub(REPLY_HEADER_BYTES),
            _ => content(op, reply),
        };
        if let Some((path, bytes)) = path.zip(bytes) {
            let namespaces = &shared.stats.namespaces;
            namespaces.read(&path, bytes, weight);
        }
    }
}

impl Conn {
    /// Updates the rankings if that is due. `frame` has just been handled and charged.
    #[inline]
    pub(super) fn rank_cost(&mut self, frame: &[u8], now: ClockReading) {
        let total = self.handle.meter.total();
        if total >= self.ranked.cost + RANKING_STEP || now.mono_ms >= self.ranked.due_ms {
            self.update_rankings(total, frame, now);
        }
    }

    #[inline(never)]
    fn update_rankings(&mut self, mut cost: Cost, frame: &[u8], now: ClockReading) {
        use OpCode::{Create, Create2, CreateContainer, CreateTtl, Delete};
        if cost == self.ranked.cost || self.shared.stats.hottest.shown() == 0 {
            return;
        }
        let totals = RankedTotals {
            cost,
            delayed_ms: self.handle.meter.delayed_ms(),
            due_ms: now.mono_ms + RANKING_INTERVAL_MS,
        };
        let before = std::mem::replace(&mut self.ranked, totals);
        cost -= before.cost;
        let mut from = Reader::of_request(frame);
        let header = RequestHeader::read(&mut from).ok();
        let op = header.and_then(|header| OpCode::from_i32(header.op));
        let path = match op {
            Some(OpCode::MultiRead) => first_path(OpCode::Multi, from.rest()),
            // The extensions begin with a path too.
            op => first_path(op.unwrap_or(OpCode::GetData), from.rest()),
        };
        let subtree = path.as_deref().and_then(|path| match op {
            // Each of these names another child.
            Some(Create | Create2 | CreateContainer | CreateTtl | Delete) => {
                zooid_proto::path::parent(path)
            }
            _ => Some(path),
        });
        let (rankings, client) = (&self.shared.rankings, self.handle.peer.ip());
        rankings.record_cost(client, subtree, cost, now.wall_ms);
        let delayed_ms = (self.ranked.delayed_ms - before.delayed_ms) as i64;
        if delayed_ms > 0 {
            rankings
                .delay
                .add(Some(client), None, delayed_ms, now.wall_ms);
        }
    }

    /// The start time of the next read on the stage clock, including any time that it was blocked.
    #[inline(never)]
    pub(super) fn read_started_us(&self, batch: &ReceiveContext<'_>) -> u64 {
        let since_ms = self.waits_since_ms.unwrap_or(batch.now.mono_ms);
        let waited_ms = (batch.now.mono_ms - since_ms).max(0) as u64;
        let now_us = batch.shared.stats.stages.now_us();
        now_us.saturating_sub(waited_ms * 1000)
    }

    /// Records a sampled write. Returns whether its stage latencies are traced.
    #[inline(never)]
    pub(super) fn sampled_write(
        &self,
        shared: &ServerState,
        (op, body): (OpCode, &[u8]),
        weight: u32,
        now: ClockReading,
    ) -> bool {
        let stats = &shared.stats;
        if shared.subtree_requests.has_paths() {
            let access = if op == OpCode::Sync {
                Access::Read
            } else {
                Access::Write
            };
            count_for_subtrees(shared, access, (op, body), weight);
        }
        let mut paths = Vec::new();
        if op == OpCode::Multi {
            let from = &mut Reader::of_request(body);
            // The core rejects a malformed multi.
            let _ = MultiRequest::read_each(from, |part| {
                paths.extend(written(part));
                (paths.len() >= MAX_PATHS).then_some(())
            });
        } else {
            paths.extend(path(op, body));
        }
        let client = self.handle.peer.ip();
        let times = (weight, body.len());
        let mut paths = paths.iter().map(|path| &**path);
        let hottest = &stats.hottest;
        hottest.note(Access::Write, paths.next(), client, times, now.mono_ms);
        for path in paths {
            hottest.note_path(Access::Write, path, weight, now.mono_ms);
        }
        self.handle.trace.begin(&stats.stages, weight)
    }
}

#[cold]
fn count_for_subtrees(
    shared: &ServerState,
    access: Access,
    (op, body): (OpCode, &[u8]),
    weight: u32,
) {
    let op = if op == OpCode::MultiRead {
        OpCode::Multi
    } else {
        op
    };
    if let Some(path) = first_path(op, body) {
        shared.subtree_requests.record(access, &path, weight);
    }
}

/// Returns the path of a request, or the first path of a multi. `body` may be truncated.
pub(crate) fn first_path(op: OpCode, body: &[u8]) -> Option<Cow<'_, str>> {
    match op {
        OpCode::Multi => path(OpCode::Check, body.get(MultiHeader::MIN_BYTES..)?),
        _ => path(op, body),
    }
}

/// Returns the path that an operation of a multi modifies, if any.
fn written(part: MultiOp<'_>) -> Option<Cow<'_, str>> {
    match part {
        MultiOp::Create(r) | MultiOp::Create2(r) | MultiOp::CreateContainer(r) => r.path,
        MultiOp::CreateTtl(r) => r.path,
        MultiOp::Delete(r) => r.path,
        MultiOp::SetData(r) => r.path,
        MultiOp::Check(_) | MultiOp::GetData(_) | MultiOp::GetChildren(_) => None,
    }
}

/// The path that a request begins with.
fn path(op: OpCode, body: &[u8]) -> Option<Cow<'_, str>> {
    match op {
        OpCode::Multi
        | OpCode::MultiRead
        | OpCode::Reconfig
        | OpCode::Ping
        | OpCode::Auth
        | OpCode::Sasl
        | OpCode::SetWatches
        | OpCode::SetWatches2
        | OpCode::WhoAmI
        | OpCode::CloseSession => None,
        _ => Reader::of_request(body).str().ok()?,
    }
}

/// The bytes of node data or child names in a reply, as Java counts them per namespace. Returns
/// `None` for an error reply and for operations that are not counted.
fn content(op: OpCode, reply: &[u8]) -> Option<usize> {
    if reply.get(REPLY_HEADER_BYTES - 4..REPLY_HEADER_BYTES)? != [0; 4] {
        return None;
    }
    let number = || {
        let bytes = reply.get(REPLY_HEADER_BYTES..)?.first_chunk()?;
        usize::try_from(i32::from_be_bytes(*bytes)).ok()
    };
    let names =
        |rest: usize| Some(reply.len().checked_sub(REPLY_HEADER_BYTES + 4 + rest)? - 4 * number()?);
    match op {
        OpCode::Exists => Some(0),
        OpCode::GetData => Some(number().unwrap_or(0)),
        OpCode::GetChildren => names(0),
        OpCode::GetChildren2 => names(crate::metrics::namespaces::STAT_BYTES),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_count_without_their_lengths() {
        let mut reply = vec![0; REPLY_HEADER_BYTES];
        for field in [&b"\0\0\0\x02"[..], b"\0\0\0\x01a", b"\0\0\0\x03bcd"] {
            reply.extend_from_slice(field);
        }
        assert_eq!(content(OpCode::GetChildren, &reply), Some(4));
        reply.extend_from_slice(&[0; crate::metrics::namespaces::STAT_BYTES]);
        assert_eq!(content(OpCode::GetChildren2, &reply), Some(4));
        assert_eq!(content(OpCode::GetData, &reply), Some(2));
        assert_eq!(content(OpCode::GetChildren, &[]), None);
        reply[REPLY_HEADER_BYTES - 1] = 1;
        assert_eq!(content(OpCode::GetData, &reply), None);
    }
}
