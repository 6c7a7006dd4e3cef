//! The epoch invariants. Each epoch has one leader and exceeds the accepted epochs of a quorum (I1,
//! I2), and promises are kept (D4).

use std::collections::BTreeMap;

use zooid_proto::members::Membership;

use super::quorum::is_quorum;
use crate::ensemble::history::HistoryId;

/// One incarnation of a server: its index and its start count.
pub type ServerIncarnation = (usize, u64);

/// The leaders of all epochs, and the promises made to them.
#[derive(Debug, Default)]
pub struct EpochChecker {
    /// The leader that synchronizes learners in each epoch.
    leaders: BTreeMap<i64, ServerIncarnation>,
    /// The initial history of each epoch.
    initial: BTreeMap<i64, HistoryId>,
    /// The leader to which each server promised each epoch.
    promised: BTreeMap<(usize, i64), ServerIncarnation>,
    /// The highest epoch that a server has promised.
    highest: BTreeMap<usize, i64>,
}

impl EpochChecker {
    /// Records that a leader with a quorum of promises starts to synchronize a learner.
    pub fn leads(&mut self, epoch: i64, life: ServerIncarnation) -> Result<(), String> {
        let leader = *self.leaders.entry(epoch).or_insert(life);
        if leader != life {
            return Err(format!(
                "I1, I2: servers {} and {} both lead epoch {epoch}",
                leader.0 + 1,
                life.0 + 1
            ));
        }
        Ok(())
    }

    /// The server that leads an epoch.
    pub(crate) fn leader(&self, epoch: i64) -> Option<usize> {
        Some(self.leaders.get(&epoch)?.0)
    }

    /// Records the initial history of an epoch.
    pub fn begins_with(&mut self, epoch: i64, chain: HistoryId) {
        self.initial.entry(epoch).or_insert(chain);
    }

    /// The initial history of an epoch.
    pub fn initial(&self, epoch: i64) -> Option<HistoryId> {
        self.initial.get(&epoch).copied()
    }

    /// Releases a server from the promises that a storage fault may have erased.
    pub(crate) fn forget_promises(&mut self, server: usize) {
        self.highest.remove(&server);
        self.promised.retain(|(by, _), _| *by != server);
    }

    /// Records an ACKEPOCH that counts as a promise.
    pub fn promises(
        &mut self,
        server: usize,
        epoch: i64,
        to: ServerIncarnation,
    ) -> Result<(), String> {
        let highest = self.highest.entry(server).or_insert(epoch);
        let leader = *self.promised.entry((server, epoch)).or_insert(to);
        if *highest > epoch || leader != to {
            return Err(format!(
                "D4: server {} promised epoch {epoch} to leader {} after it promised epoch {highest} to leader {}",
                server + 1,
                to.0 + 1,
                leader.0 + 1
            ));
        }
        *highest = epoch;
        Ok(())
    }
}

/// Checks that a new epoch exceeds the accepted epochs of a quorum. `accepted` holds the epoch that
/// each learner reported, and the leader's own.
pub fn above_a_quorum(
    members: &Membership,
    epoch: i64,
    accepted: &BTreeMap<i64, i64>,
) -> Result<(), String> {
    let lower = |id| accepted.get(&id).is_some_and(|told| *told < epoch);
    if is_quorum(members, lower) {
        return Ok(());
    }
    Err(format!(
        "I2: epoch {epoch} was chosen, but the accepted epochs are {accepted:?}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_that_is_not_new_is_seen() {
        let text = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=0";
        let members = Membership::parse(text, true).expect("members");
        let accepted = BTreeMap::from([(1, 3), (2, 4)]);
        assert_eq!(above_a_quorum(&members, 5, &accepted), Ok(()));
        assert!(above_a_quorum(&members, 4, &accepted).is_err());
    }

    #[test]
    fn two_leaders_and_two_promises_are_seen() {
        let mut epochs = EpochChecker::default();
        assert_eq!(epochs.leads(1, (0, 1)), Ok(()));
        assert_eq!(epochs.leads(1, (0, 1)), Ok(()));
        assert!(epochs.leads(1, (0, 2)).is_err());
        assert_eq!(epochs.promises(1, 2, (0, 1)), Ok(()));
        assert!(epochs.promises(1, 2, (2, 1)).is_err());
        assert!(epochs.promises(1, 1, (0, 1)).is_err());
    }
}
