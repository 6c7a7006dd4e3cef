//! Deletes empty containers and expired TTL nodes (`ContainerManager` in Java).

use super::pipeline::Pipeline;
use super::proposer::Proposer;
use crate::time::ClockReading;
use zooid_proto::{OpCode, Writer};

/// The shortest time between an election and a sweep, ms. The writes that other members have held
/// arrive in it.
const MIN_SWEEP_DELAY_MS: i64 = 1_000;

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
}

impl SweepSchedule {
    pub(super) fn new(interval_ms: i64, now: ClockReading) -> SweepSchedule {
        SweepSchedule {
            interval_ms,
            due_ms: now.mono_ms + interval_ms,
            term_start_ms: now.mono_ms,
            term_end_ms: now.mono_ms,
        }
    }

    /// When the next sweep is due on a server that prepares transactions, monotonic ms.
    pub(super) fn due_ms(&self) -> Option<i64> {
        (self.interval_ms > 0).then_some(self.due_ms)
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
        let Some(due_ms) = self.due_ms().filter(|at| *at <= now.mono_ms) else {
            return;
        };
        let settings = pipeline.shared.settings();
        let interval_ms = self.interval_ms;
        self.due_ms = now.mono_ms + interval_ms;
        // A sweep that waited for a quorum runs just as the delayed writes arrive, so it spares the
        // nodes that expired meanwhile.
        let wall_ms = match pipeline.shared.is_fast_failover_active() {
            true => now.wall_ms - (now.mono_ms - due_ms),
            false => now.wall_ms,
        };
        let per_sweep = settings.container_max_per_minute as i64 * interval_ms / 60_000;
        let tree = pipeline.shared.tree.read();
        let mut candidates = tree.reap_candidates(wall_ms, settings.container_max_never_used_ms);
        candidates.retain(|path| proposer.prep.may_sweep(settings, &tree, path, wall_ms));
        drop(tree);
        for path in candidates.into_iter().take(per_sweep.max(1) as usize) {
            let mut body = Vec::new();
            Writer::for_network(&mut body).buf(Some(path.as_bytes()));
            proposer.internal(pipeline, OpCode::DeleteContainer, None, &body, now);
        }
    }
}
