//! Checks W1: an open connection receives exactly the events of its watches, in commit order, and
//! each before any reply that shows the change.
//!
//! W2: a restored one-shot watch fires at once if its node has changed, and otherwise stays set.

use zooid_proto::client::event;

use super::access::User;
use super::committed::{CommittedState, KEYS, KeyChange};

/// A watch that a client sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Watch {
    OneShot(usize),
    Persistent(usize),
    /// A persistent recursive watch on the root.
    Recursive,
}

/// The watches of one connection, and its position in the committed changes.
#[derive(Debug, Default)]
pub(crate) struct WatchChecker {
    one_shot: [bool; KEYS.len()],
    persistent: [bool; KEYS.len()],
    is_recursive: bool,
    user: User,
    /// The keys and types of the events that precede the reply to setWatches.
    replayed: Vec<(usize, i32)>,
    /// The index of the first change that no frame has accounted for.
    cursor: usize,
}

impl WatchChecker {
    pub(crate) fn new(user: User) -> WatchChecker {
        WatchChecker {
            user,
            ..WatchChecker::default()
        }
    }

    /// The watches that have not fired.
    pub(crate) fn watches(&self) -> impl Iterator<Item = Watch> {
        let keys = |set: [bool; KEYS.len()]| (0..KEYS.len()).filter(move |key| set[*key]);
        keys(self.one_shot)
            .map(Watch::OneShot)
            .chain(keys(self.persistent).map(Watch::Persistent))
            .chain(self.is_recursive.then_some(Watch::Recursive))
    }

    /// Records an event that setWatches has caused.
    pub(crate) fn replay(&mut self, key: usize, event: i32) {
        self.replayed.push((key, event));
    }

    /// Checks a setWatches that was answered at `zxid`, from a client that had last seen `seen`.
    pub(crate) fn restore(
        &mut self,
        watches: &[Watch],
        committed: &CommittedState,
        seen: i64,
        zxid: i64,
    ) -> Result<(), String> {
        let mut due = Vec::new();
        for &watch in watches {
            let Watch::OneShot(key) = watch else {
                self.add(watch);
                continue;
            };
            let is_visible = self.user.may_access(committed.owner(key, zxid));
            match committed.node(key, zxid) {
                None => due.push((key, event::DELETED)),
                Some(node) if node.mzxid > seen && is_visible => {
                    due.push((key, event::DATA_CHANGED))
                }
                Some(_) => self.add(watch),
            }
        }
        let replayed = std::mem::take(&mut self.replayed);
        if replayed == due {
            return Ok(());
        }
        Err(format!(
            "W2: setWatches from {seen:x} at {zxid:x} caused the events {replayed:?} instead of {due:?}"
        ))
    }

    /// Registers a watch, after [`WatchChecker::reply`] has accepted the reply that confirms it.
    pub(crate) fn add(&mut self, watch: Watch) {
        match watch {
            Watch::OneShot(key) => self.one_shot[key] = true,
            Watch::Persistent(key) => self.persistent[key] = true,
            Watch::Recursive => self.is_recursive = true,
        }
    }

    /// Checks that no event is outstanding when a reply shows the state at `zxid`.
    pub(crate) fn reply(&mut self, changes: &[KeyChange], zxid: i64) -> Result<(), String> {
        match self.next_event(changes, zxid) {
            Some(missed) => Err(format!(
                "W1: a reply at {zxid:x} arrived without the event for {missed:x?}"
            )),
            None => Ok(()),
        }
    }

    /// Checks that an event is the next one due.
    pub(crate) fn event(&mut self, changes: &[KeyChange], event: KeyChange) -> Result<(), String> {
        let expected = self.next_event(changes, event.zxid);
        if expected == Some(event) {
            return Ok(());
        }
        Err(format!(
            "W1: the event {event:x?} arrived, but the next one due is {expected:x?}"
        ))
    }

    /// Advances to the first watched change up to `zxid`, and fires its watch.
    fn next_event(&mut self, changes: &[KeyChange], zxid: i64) -> Option<KeyChange> {
        if self.watches().next().is_none() {
            let passed = changes.partition_point(|change| change.zxid <= zxid);
            self.cursor = self.cursor.max(passed);
        }
        while let Some(change) = changes.get(self.cursor).filter(|one| one.zxid <= zxid) {
            self.cursor += 1;
            let is_of_node = change.event != event::CHILDREN_CHANGED;
            let fires = is_of_node
                && (std::mem::take(&mut self.one_shot[change.key]) || self.is_recursive)
                || self.persistent[change.key];
            if fires && self.user.may_access(change.owner) {
                return Some(*change);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_and_repeated_events_are_detected() {
        let change = |zxid| KeyChange {
            zxid,
            key: 0,
            event: 3,
            owner: User::Anonymous,
        };
        let changes = [change(1), change(2), change(3), change(4)];
        let mut watches = WatchChecker::default();
        assert_eq!(watches.reply(&changes, 1), Ok(()));
        watches.add(Watch::OneShot(0));
        assert_eq!(watches.event(&changes, change(2)), Ok(()));
        assert!(watches.event(&changes, change(3)).is_err());
        watches.add(Watch::Recursive);
        assert!(watches.reply(&changes, 4).is_err());
    }
}
