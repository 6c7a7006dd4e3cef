//! Deletes empty containers and expired TTL nodes (`ContainerManager` in Java).

use super::pipeline::Pipeline;
use super::proposer::Proposer;
use crate::time::ClockReading;
use zooid_proto::{OpCode, Writer};
use zooid_tree::{ReapCursor, ReapStep};

/// The shortest time between an election and a sweep, ms. The writes that other members have held
/// arrive in it.
const MIN_SWEEP_DELAY_MS: i64 = 1_000;

/// A sweep runs in slices, so that other requests are served in between. A slice ends when it has
/// examined this many nodes, or has found this many that are due.
const SLICE_NODES: usize = 8192;
const SLICE_CANDIDATES: usize = 512;
const SLICE_INTERVAL_MS: i64 = 2;

/// Schedules the sweeps. A new leader waits one interval, in which clients can refresh their nodes.
/// Fast failover may elect more often than that, so terms that were too short for a sweep count
/// toward the wait. Every member measures them, because any may lead next.
pub(super) struct SweepSchedule {
    interval_ms: i64,
    /// Monotonic ms.
    due_ms: i64,
    /// When the current or last term began, and its latest tick, monotonic ms.
    term_start_ms: i64,
    term_end_ms: i64,
    cursor: ReapCursor,
    current: Option<Sweep>,
}

/// A sweep in progress. It ends early if the term ends, or if the next sweep is due.
struct Sweep {
    /// When it was due, and when its next slice is, monotonic ms.
    due_ms: i64,
    next_slice_ms: i64,
    /// The deletes that the rate limit still allows.
    deletes_left: i64,
    /// The zxid of its latest delete.
    last_zxid: Option<i64>,
}

impl SweepSchedule {
    pub(super) fn new(interval_ms: i64, now: ClockReading) -> SweepSchedule {
        SweepSchedule {
            interval_ms,
            due_ms: now.mono_ms + interval_ms,
            term_start_ms: now.mono_ms,
            term_end_ms: now.mono_ms,
            cursor: ReapCursor::default(),
            current: None,
        }
    }

    /// When the next slice is due on a server that prepares transactions, monotonic ms.
    pub(super) fn due_ms(&self) -> Option<i64> {
        let slice_ms = self
            .current
            .as_ref()
            .map_or(i64::MAX, |it| it.next_slice_ms);
        (self.interval_ms > 0).then_some(self.due_ms.min(slice_ms))
    }

    pub(super) fn begin_term(&mut self, has_fast_failover: bool, now: ClockReading) {
        let was_short = self.term_end_ms - self.term_start_ms <= self.interval_ms;
        let left_ms = (self.due_ms - self.term_end_ms).max(MIN_SWEEP_DELAY_MS);
        *self = SweepSchedule::new(self.interval_ms, now);
        if was_short && has_fast_failover {
            self.due_ms = self.due_ms.min(now.mono_ms + left_ms);
        }
    }

    /// Records that this server still serves.
    pub(super) fn extend_term(&mut self, now: ClockReading) {
        self.term_end_ms = now.mono_ms;
    }

    pub(super) fn sweep_if_due(
        &mut self,
        pipeline: &mut Pipeline,
        proposer: &mut Proposer,
        now: ClockReading,
    ) {
        if self.due_ms().is_none_or(|at| at > now.mono_ms) {
            return;
        }
        if self.due_ms <= now.mono_ms {
            let per_minute = pipeline.shared.settings().container_max_per_minute as i64;
            self.current = Some(Sweep {
                due_ms: self.due_ms,
                next_slice_ms: now.mono_ms,
                deletes_left: (per_minute * self.interval_ms / 60_000).max(1),
                last_zxid: None,
            });
            self.due_ms = now.mono_ms + self.interval_ms;
            self.cursor.begin_pass();
        }
        self.current
            .take_if(|sweep| sweep.run_slice(&mut self.cursor, pipeline, proposer, now));
    }
}

impl Sweep {
    /// Proposes the next deletes, and returns whether the sweep is complete.
    fn run_slice(
        &mut self,
        cursor: &mut ReapCursor,
        pipeline: &mut Pipeline,
        proposer: &mut Proposer,
        now: ClockReading,
    ) -> bool {
        self.next_slice_ms = now.mono_ms + SLICE_INTERVAL_MS;
        let shared = pipeline.shared.clone();
        // On a slow disk, slices would otherwise pile up and be applied together.
        if self.last_zxid > Some(shared.tree.read().last_processed_zxid()) {
            return false;
        }
        // A sweep that waited for a quorum runs just as the delayed writes arrive, so it spares the
        // nodes that expired meanwhile.
        let wall_ms = match shared.is_fast_failover_active() {
            true => now.wall_ms - (now.mono_ms - self.due_ms),
            false => now.wall_ms,
        };
        let (settings, mut budget) = (shared.settings(), SLICE_NODES);
        let never_used_ms = settings.container_max_never_used_ms;
        for _ in 0..SLICE_CANDIDATES {
            let tree = shared.tree.read();
            let path = match cursor.next(&tree, wall_ms, never_used_ms, &mut budget) {
                ReapStep::Candidate(path) => path,
                ReapStep::Paused => return false,
                ReapStep::End => return true,
            };
            if !proposer.prep.may_sweep(&settings, &tree, &path, wall_ms) {
                continue;
            }
            drop(tree);
            let mut body = Vec::new();
            Writer::for_network(&mut body).buf(Some(path.as_bytes()));
            proposer.internal(pipeline, OpCode::DeleteContainer, None, &body, now);
            self.last_zxid = Some(proposer.prep.last_zxid());
            self.deletes_left -= 1;
            if self.deletes_left == 0 {
                return true;
            }
        }
        false
    }
}
