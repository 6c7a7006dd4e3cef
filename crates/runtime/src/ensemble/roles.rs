//! Records a member's role history, which shows who led when and how long there was no leader.

use super::elections::ElectionLog;
use super::entrance::PeerHosts;
#[doc(hidden)]
pub use crate::compat::ensemble_roles::*;
use crate::leadership_request::LeadershipRequest;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::sync::mpsc::{self, Sender};
use zooid_node::ClockReading;
use zooid_proto::members::Membership;
use zooid_zab::{DataStatus, ElectionCause, Role};

/// The number of changes retained. Each election adds three.
const MAX_CHANGES: usize = 300;

/// The most recent role changes and elections since startup.
#[derive(Debug, Clone)]
pub struct RoleHistory {
    changes: VecDeque<RoleTransition>,
    /// The causes and durations of the completed elections.
    pub election_log: ElectionLog,
    /// The hosts of the other members, also of those that the membership lists with a wildcard.
    pub(crate) hosts: Arc<PeerHosts>,
    /// The state of this member's data, or `None` if the history belongs to no member.
    pub(crate) data: Option<DataStatus>,
    /// The committed membership, or `None` if the history belongs to no member.
    pub(crate) membership: Option<Arc<Membership>>,
    /// The servers that have left the membership since startup.
    pub(crate) removed: BTreeSet<i64>,
    /// Passes an operator's request to the member.
    pub(crate) leadership: Sender<LeadershipRequest>,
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
    /// Returns a history that belongs to no member, so leadership requests fail.
    fn default() -> RoleHistory {
        let election_log = ElectionLog::new(ElectionCause::Startup, ClockReading::default());
        RoleHistory::new(election_log, Arc::default(), mpsc::channel(1).0)
    }
}

impl RoleHistory {
    pub(crate) fn new(
        election_log: ElectionLog,
        hosts: Arc<PeerHosts>,
        leadership: Sender<LeadershipRequest>,
    ) -> RoleHistory {
        RoleHistory {
            changes: VecDeque::new(),
            election_log,
            hosts,
            data: None,
            membership: None,
            removed: BTreeSet::new(),
            leadership,
        }
    }

    /// Records the text of the committed membership.
    pub(crate) fn record_membership(&mut self, text: &str) {
        let new = Membership::parse(text, true).unwrap_or_default();
        // A joining server starts with a provisional membership of version 0, which lists itself.
        let old = self.membership.iter().filter(|old| old.version > 0);
        self.removed.extend(old.flat_map(|old| old.members.keys()));
        self.removed.retain(|id| !new.members.contains_key(id));
        self.membership = Some(Arc::new(new));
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
