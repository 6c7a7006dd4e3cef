//! Checks W1: an open connection receives exactly the events of its watches, in commit order, and
//! each before any reply that shows the change.

use super::committed::{KEYS, KeyChange};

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
    /// The index of the first change that no frame has accounted for.
    cursor: usize,
}

impl WatchChecker {
    /// Registers a watch, after [`WatchChecker::reply`] has accepted the reply that confirms it.
    pub(crate) fn add(&mut self, watch: Watch) {
        match watch {
            Watch::OneShot(key) => self.one_shot[key] = true,
            Watch::Persistent(key) => self.persistent[key] = true,
            Watch::Recursive => self.persistent.fill(true),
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
        if !self.one_shot.contains(&true) && !self.persistent.contains(&true) {
            let passed = changes.partition_point(|change| change.zxid <= zxid);
            self.cursor = self.cursor.max(passed);
        }
        while let Some(change) = changes.get(self.cursor).filter(|one| one.zxid <= zxid) {
            self.cursor += 1;
            if std::mem::take(&mut self.one_shot[change.key]) || self.persistent[change.key] {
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
