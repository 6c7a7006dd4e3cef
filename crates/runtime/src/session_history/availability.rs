//! Derives a member's stalls and its periods without a quorum from regular samples, without I/O.

use std::time::Duration;

use zooid_health::{MemberEvent, MemberEventKind};
use zooid_node::ClockReading;

/// The time between two samples.
pub(super) const SAMPLE_INTERVAL_MS: i64 = 500;

/// A sample that is this late shows a stall.
const MIN_STALL_MS: i64 = 750;

/// After a stall, a member needs this long to read its connections to the others and to publish its status again.
const CATCH_UP_MS: i64 = 300;

/// Bounds the events that wait for a stalled disk.
const MAX_EVENTS: usize = 1000;

pub(super) struct Availability {
    last_sample: ClockReading,
    /// When the member will have caught up with its last stall, on the monotonic clock.
    caught_up_ms: i64,
    without_quorum_since_ms: Option<i64>,
    /// The events that are complete, and not recorded yet.
    events: Vec<MemberEvent>,
}

impl Availability {
    /// The first event is the start of the process, which is when the monotonic clock was 0.
    pub(super) fn new(now: ClockReading) -> Availability {
        let start_ms = now.wall_ms - now.mono_ms;
        let started = MemberEvent {
            from_ms: start_ms,
            to_ms: start_ms,
            kind: MemberEventKind::Started,
        };
        Availability {
            last_sample: now,
            caught_up_ms: now.mono_ms,
            without_quorum_since_ms: None,
            events: vec![started],
        }
    }

    pub(super) fn sample(&mut self, now: ClockReading, has_quorum: bool) {
        // The monotonic clock measures the pause, so that setting the wall clock is no stall.
        let pause_ms = now.mono_ms - self.last_sample.mono_ms - SAMPLE_INTERVAL_MS;
        if pause_ms >= MIN_STALL_MS {
            self.add(now.wall_ms - pause_ms, now, MemberEventKind::Stalled);
            self.caught_up_ms = now.mono_ms + CATCH_UP_MS;
        }
        self.last_sample = now;
        if !has_quorum {
            self.without_quorum_since_ms.get_or_insert(now.wall_ms);
        } else if let Some(since_ms) = self.without_quorum_since_ms.take() {
            self.add(since_ms, now, MemberEventKind::NoQuorum);
        }
    }

    fn add(&mut self, from_ms: i64, now: ClockReading, kind: MemberEventKind) {
        if self.events.len() < MAX_EVENTS {
            let to_ms = now.wall_ms;
            self.events.push(MemberEvent {
                from_ms,
                to_ms,
                kind,
            });
        }
    }

    /// How long after the last sample the member's status may still date from before a stall.
    pub(super) fn catch_up_delay(&self) -> Option<Duration> {
        let left_ms = self.caught_up_ms - self.last_sample.mono_ms;
        (left_ms > 0).then(|| Duration::from_millis(left_ms.unsigned_abs()))
    }

    /// The start of the current period without a quorum, which is no event yet.
    pub(super) fn without_quorum_since_ms(&self) -> Option<i64> {
        self.without_quorum_since_ms
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(super) fn take(&mut self) -> Vec<MemberEvent> {
        std::mem::take(&mut self.events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MemberEventKind::{NoQuorum, Stalled, Started};

    #[test]
    fn a_late_sample_is_a_stall_and_a_clock_change_is_not() {
        let at = |mono_ms, wall_ms| ClockReading { mono_ms, wall_ms };
        let mut member = Availability::new(at(100, 1100));
        for (now, has_quorum) in [
            (at(600, 1600), false),
            (at(1100, 2100), false),
            (at(1600, 2600), true),
            (at(2100, 60_000), true),
            (at(7100, 65_000), true),
        ] {
            member.sample(now, has_quorum);
        }
        let events = member
            .take()
            .into_iter()
            .map(|it| (it.from_ms, it.to_ms, it.kind));
        let expected = [
            (1000, 1000, Started),
            (1600, 2600, NoQuorum),
            (60_500, 65_000, Stalled),
        ];
        assert_eq!(Vec::from_iter(events), expected);
    }

    #[test]
    fn only_a_stall_delays_reports() {
        let at = |mono_ms| ClockReading {
            mono_ms,
            wall_ms: 0,
        };
        let mut member = Availability::new(at(0));
        let delays = [500, 1700, 5000, 5100, 5300].map(|mono_ms| {
            member.sample(at(mono_ms), true);
            member.catch_up_delay().map(|it| it.as_millis())
        });
        assert_eq!(delays, [None, None, Some(300), Some(200), None]);
    }
}
