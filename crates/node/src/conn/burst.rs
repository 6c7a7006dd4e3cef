//! Sends a mailbox that has shared events in slices, so that no connection copies them all at once.
//!
//! A burst behaves like one long socket write: no request is handled until it ends.

use super::{CloseReason, Conn, DriverAction, OUTPUT_FLUSH_BYTES, ReceiveContext};
use crate::clients::handle::events::{MemoryCharge, QueuedEvents};
use crate::clients::handle::{CloseMode, Mailbox, bump};
use std::collections::VecDeque;
use std::mem::take;
use std::sync::atomic::Ordering;

/// The unsent part of a collected mailbox.
pub(super) struct Burst {
    frames: Vec<u8>,
    event_bytes: usize,
    shared: VecDeque<QueuedEvents>,
    /// The part of `frames` and of `event_bytes` that is sent.
    sent: (usize, usize),
    /// Whether the last call has left events for the next.
    is_continued: bool,
    closes: bool,
    _charge: MemoryCharge,
}

impl Conn {
    /// Takes over the mailbox's output and its orderly close.
    #[cold]
    pub(super) fn begin_burst(&mut self, mailbox: &mut Mailbox) {
        let (frames, event_bytes) = (take(&mut mailbox.frames), take(&mut mailbox.event_bytes));
        let closes = mailbox
            .close
            .take_if(|how| *how == CloseMode::Flush)
            .is_some();
        if mailbox.close.is_none() {
            self.burst = Some(Box::new(Burst {
                _charge: MemoryCharge::new(&self.shared.output_budget, frames.len()),
                frames,
                event_bytes,
                shared: take(&mut mailbox.shared).into(),
                sent: (0, 0),
                is_continued: false,
                closes,
            }));
        }
    }

    /// Appends the next slice to the output. Returns `None` if the connection can go on to its mailbox.
    #[cold]
    pub(super) fn continue_burst(
        &mut self,
        batch: &mut ReceiveContext<'_>,
    ) -> Option<DriverAction> {
        let mut burst = self.burst.take()?;
        if self.handle.ends_now() {
            // The newer frames in the mailbox must not follow a gap.
            return Some(DriverAction::Close(match self.handle.exceeded_limit() {
                Some(_) => CloseReason::Overflow,
                None => CloseReason::Now,
            }));
        }
        if burst.is_continued {
            if !self.admit_events(batch) {
                self.burst = Some(burst);
                return Some(DriverAction::Wait);
            }
            // The client's pings are not read meanwhile, so its reading keeps the session alive.
            self.touch(batch.now);
        }
        let end = match burst.shared.front() {
            Some(next) => (next.offset, next.earlier_event_bytes),
            None => (burst.frames.len(), burst.event_bytes),
        };
        let start = std::mem::replace(&mut burst.sent, end);
        batch.out.extend_from_slice(&burst.frames[start.0..end.0]);
        self.event_bytes += end.1 - start.1;
        let Some(QueuedEvents { cursor, .. }) = burst.shared.front_mut() else {
            self.handle.end_burst();
            return burst
                .closes
                .then_some(DriverAction::Close(CloseReason::Flush));
        };
        let (stats, before) = (&self.shared.stats, batch.out.len());
        let events = cursor.write(&self.settings, OUTPUT_FLUSH_BYTES, batch.out);
        let bytes = batch.out.len() - before;
        self.event_bytes += bytes;
        stats
            .events
            .watch_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
        stats.sent(self.handle.id, events);
        bump(&self.handle.counters.sent, events);
        if cursor.is_finished() {
            burst.shared.pop_front();
        }
        burst.is_continued = events > 0 && !burst.shared.is_empty();
        self.burst = Some(burst);
        Some(DriverAction::Again)
    }
}
