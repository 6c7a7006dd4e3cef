//! Records a member's role history, which shows who led when and how long there was no leader.

use super::elections::ElectionLog;
use std::collections::VecDeque;
use zooid_node::ClockReading;
use zooid_zab::{ElectionCause, Role};

/// The number of changes retained. Each election adds three.
const MAX_CHANGES: usize = 300;

/// The most recent role changes and elections since startup.
#[derive(Debug, Clone)]
pub struct RoleHistory {
    changes: VecDeque<RoleTransition>,
    /// The causes and durations of the completed elections.
    pub election_log: ElectionLog,
}

/// A role change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoleTransition {
    /// When the role changed.
    pub at: ClockReading,
    /// The new role.
    pub role: Role,
}

impl Default for RoleHistory {
    fn default() -> RoleHistory {
        let election_log = ElectionLog::new(ElectionCause::Startup, ClockReading::default());
        RoleHistory::new(election_log)
    }
}

impl RoleHistory {
    pub(crate) fn new(election_log: ElectionLog) -> RoleHistory {
        RoleHistory {
            changes: VecDeque::new(),
            election_log,
        }
    }

    /// Records a role if it differs from the current one.
    pub fn record(&mut self, role: Role, at: ClockReading) {
        if self.now().is_some_and(|now| now.role == role) {
            return;
        }
        if self.changes.len() == MAX_CHANGES {
            self.changes.pop_front();
        }
        self.changes.push_back(RoleTransition { at, role });
    }

    /// Returns the change to the current role.
    pub fn now(&self) -> Option<&RoleTransition> {
        self.changes.back()
    }

    /// Returns all retained changes, oldest first.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &RoleTransition> {
        self.changes.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_history_is_deduplicated_and_bounded() {
        let mut roles = RoleHistory::default();
        let leads = |epoch| Role::Leading {
            epoch,
            serving: true,
        };
        for epoch in 0..=MAX_CHANGES as i64 {
            for mono_ms in [epoch * 2, epoch * 2 + 1] {
                let now = ClockReading {
                    mono_ms,
                    wall_ms: 7,
                };
                roles.record(leads(epoch), now);
            }
        }
        assert_eq!(roles.all().count(), MAX_CHANGES);
        assert_eq!(roles.all().next().unwrap().role, leads(1));
        assert_eq!(roles.now().unwrap().at.mono_ms, MAX_CHANGES as i64 * 2);
    }
}
