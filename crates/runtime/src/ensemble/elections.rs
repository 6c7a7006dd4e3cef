//! Records the cause and duration of each election, as one member saw it.

use std::collections::{BTreeMap, VecDeque};
use zooid_health::Leadership;
use zooid_node::ClockReading;
use zooid_zab::{ElectionCause, Role, Sid};

/// The number of elections retained.
const MAX_ELECTIONS: usize = 150;

/// The period from leaving a serving role, or from startup, until serving again. A member that
/// rejoins the same leader counts one too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Election {
    /// When the member served again.
    pub ended: ClockReading,
    /// How long it did not serve.
    pub duration_ms: i64,
    /// Why it stopped serving.
    pub cause: ElectionCause,
    /// The outcome.
    pub leadership: Leadership,
}

/// The sums over all completed elections with one cause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ElectionTotals {
    /// Their number.
    pub count: u64,
    /// Their durations.
    pub duration_ms: i64,
}

/// The elections since startup.
#[derive(Debug, Clone)]
pub struct ElectionLog {
    /// The start, in monotonic milliseconds, and the cause of the election in progress.
    in_progress: Option<(i64, ElectionCause)>,
    recent: VecDeque<Election>,
    totals: BTreeMap<ElectionCause, ElectionTotals>,
}

impl ElectionLog {
    /// Creates the log of a member that has just started.
    pub fn new(cause: ElectionCause, now: ClockReading) -> ElectionLog {
        ElectionLog {
            in_progress: Some((now.mono_ms, cause)),
            recent: VecDeque::new(),
            totals: BTreeMap::new(),
        }
    }

    /// Records the current role of server `own`. Failed attempts to follow or lead belong to the
    /// election in progress, which keeps its first cause.
    pub fn record(&mut self, own: Sid, role: Role, cause: ElectionCause, now: ClockReading) {
        let leadership = leadership(own, role);
        if leadership == self.leadership() {
            return;
        }
        let (started_ms, cause) = *self.in_progress.get_or_insert((now.mono_ms, cause));
        let Some(leadership) = leadership else {
            return;
        };
        self.in_progress = None;
        let duration_ms = now.mono_ms - started_ms;
        let totals = self.totals.entry(cause).or_default();
        totals.count += 1;
        totals.duration_ms += duration_ms;
        if self.recent.len() == MAX_ELECTIONS {
            self.recent.pop_front();
        }
        self.recent.push_back(Election {
            ended: now,
            duration_ms,
            cause,
            leadership,
        });
    }

    /// Returns the leader under which the member serves, if it does.
    pub fn leadership(&self) -> Option<Leadership> {
        let last = self.recent.back().filter(|_| self.in_progress.is_none());
        last.map(|election| election.leadership)
    }

    /// Returns the retained elections, oldest first.
    pub fn recent(&self) -> impl DoubleEndedIterator<Item = &Election> {
        self.recent.iter()
    }

    /// Returns the sums for one cause.
    pub fn totals(&self, cause: ElectionCause) -> ElectionTotals {
        self.totals.get(&cause).copied().unwrap_or_default()
    }
}

fn leadership(own: Sid, role: Role) -> Option<Leadership> {
    let (leader, epoch, serving) = match role {
        Role::Looking => return None,
        Role::Leading { epoch, serving } => (own, epoch, serving),
        Role::Following {
            leader,
            epoch,
            serving,
        }
        | Role::Observing {
            leader,
            epoch,
            serving,
        } => (leader, epoch, serving),
    };
    serving.then_some(Leadership { leader, epoch })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ElectionCause::{LeaderDisconnected, Startup, Transfer};

    fn at(mono_ms: i64) -> ClockReading {
        ClockReading {
            mono_ms,
            wall_ms: 0,
        }
    }

    fn following(epoch: i64, serving: bool) -> Role {
        Role::Following {
            leader: 3,
            epoch,
            serving,
        }
    }

    #[test]
    fn an_election_spans_failed_attempts_and_keeps_its_first_cause() {
        let (first, second, third) = (Startup, Transfer, LeaderDisconnected);
        let mut log = ElectionLog::new(first, at(0));
        for (role, cause, ms) in [
            (following(1, true), first, 40),
            (following(1, true), first, 90),
            (following(2, false), second, 100),
            (Role::Looking, third, 150),
        ] {
            log.record(1, role, cause, at(ms));
        }
        assert_eq!(log.leadership(), None);
        log.record(
            1,
            Role::Leading {
                epoch: 3,
                serving: true,
            },
            third,
            at(400),
        );
        assert_eq!(
            log.leadership(),
            Some(Leadership {
                leader: 1,
                epoch: 3
            })
        );
        let seen: Vec<_> = log
            .recent()
            .map(|one| (one.cause, one.duration_ms))
            .collect();
        assert_eq!(seen, [(first, 40), (second, 300)]);
        assert_eq!(log.totals(third), ElectionTotals::default());
    }

    #[test]
    fn totals_outlast_the_retained_elections() {
        let cause = Transfer;
        let mut log = ElectionLog::new(cause, at(0));
        for epoch in 0..200 {
            log.record(1, following(epoch, false), cause, at(epoch * 10));
            log.record(1, following(epoch, true), cause, at(epoch * 10 + 2));
        }
        assert_eq!(log.recent().count(), MAX_ELECTIONS);
        let (count, duration_ms) = (200, 400);
        assert_eq!(log.totals(cause), ElectionTotals { count, duration_ms });
    }
}
