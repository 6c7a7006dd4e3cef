//! Tracks a session's watches to route events and to restore the watches after a reconnect
//! (`ZKWatchManager` in Java).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::client::{SetWatches, SetWatches2};
use zooid_proto::ops::Request;
use zooid_proto::path;

use crate::types::{EventKind, WatchKind};

/// Maximum total path length in one setWatches request. As in Java, it is well below the frame
/// limit.
const SET_WATCHES_BYTES: usize = 128 * 1024;

/// A caller-chosen ID for a receiver of watch events.
pub type WatcherId = u64;

/// What a watch waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatchTableKind {
    /// Change or deletion of a node that exists.
    Data,
    /// Creation of a node that does not exist.
    Exist,
    /// Change of the list of children.
    Child,
    /// All of these, until removed.
    Persistent,
    /// All of these for a subtree, until removed.
    Recursive,
}

const TABLES: [WatchTableKind; 5] = [
    WatchTableKind::Data,
    WatchTableKind::Exist,
    WatchTableKind::Child,
    WatchTableKind::Persistent,
    WatchTableKind::Recursive,
];

/// All watches of a session, by table and path.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    tables: [BTreeMap<String, Vec<WatcherId>>; 5],
    /// The table and path of each watcher.
    by_watcher: BTreeMap<WatcherId, (usize, String)>,
}

impl Watches {
    pub(crate) fn add(&mut self, table: WatchTableKind, path: String, id: WatcherId) {
        let table = table as usize;
        self.by_watcher.insert(id, (table, path.clone()));
        self.tables[table].entry(path).or_default().push(id);
    }

    pub(crate) fn contains(&self, id: WatcherId) -> bool {
        self.by_watcher.contains_key(&id)
    }

    pub(crate) fn forget(&mut self, id: WatcherId) {
        let Some((table, path)) = self.by_watcher.remove(&id) else {
            return;
        };
        if let Some(ids) = self.tables[table].get_mut(&path) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.tables[table].remove(&path);
            }
        }
    }

    pub(crate) fn paths(&self) -> BTreeSet<String> {
        self.tables
            .iter()
            .flat_map(BTreeMap::keys)
            .cloned()
            .collect()
    }

    pub(crate) fn clear(&mut self) {
        *self = Watches::default();
    }

    /// Returns the watchers to notify of an event, and removes the one-shot watches among them.
    pub(crate) fn fire(&mut self, kind: EventKind, path: &str) -> Vec<WatcherId> {
        let mut told = Vec::new();
        match kind {
            EventKind::NodeCreated | EventKind::NodeDataChanged => {
                self.take(WatchTableKind::Data, path, &mut told);
                self.take(WatchTableKind::Exist, path, &mut told);
            }
            EventKind::NodeDeleted => {
                self.take(WatchTableKind::Data, path, &mut told);
                self.take(WatchTableKind::Exist, path, &mut told);
                self.take(WatchTableKind::Child, path, &mut told);
            }
            EventKind::NodeChildrenChanged => self.take(WatchTableKind::Child, path, &mut told),
            _ => return told,
        }
        self.collect_watchers(WatchTableKind::Persistent, path, &mut told);
        // Recursive watches get an event for the child itself, not for the list of children.
        if kind != EventKind::NodeChildrenChanged
            && !self.table(WatchTableKind::Recursive).is_empty()
        {
            let mut ancestor = Some(path);
            while let Some(path) = ancestor {
                self.collect_watchers(WatchTableKind::Recursive, path, &mut told);
                ancestor = path::parent(path);
            }
        }
        told
    }

    /// Removes all watches of a kind on a path, and returns the removal events for their watchers.
    pub(crate) fn remove(
        &mut self,
        kind: WatchKind,
        path: &str,
    ) -> Vec<(EventKind, Vec<WatcherId>)> {
        let groups: &[(EventKind, &[WatchTableKind])] = &[
            (EventKind::ChildWatchRemoved, &[WatchTableKind::Child]),
            (
                EventKind::DataWatchRemoved,
                &[WatchTableKind::Data, WatchTableKind::Exist],
            ),
            (
                EventKind::PersistentWatchRemoved,
                match kind {
                    WatchKind::Persistent => &[WatchTableKind::Persistent],
                    WatchKind::PersistentRecursive => &[WatchTableKind::Recursive],
                    _ => &[WatchTableKind::Persistent, WatchTableKind::Recursive],
                },
            ),
        ];
        let wanted = match kind {
            WatchKind::Children => &groups[..1],
            WatchKind::Data => &groups[1..2],
            WatchKind::Persistent | WatchKind::PersistentRecursive => &groups[2..],
            WatchKind::Any => groups,
        };
        let mut removed = Vec::new();
        for (event, tables) in wanted {
            let mut ids = Vec::new();
            for table in *tables {
                self.take(*table, path, &mut ids);
            }
            if !ids.is_empty() {
                removed.push((*event, ids));
            }
        }
        removed
    }

    /// Builds the requests that restore all watches, in chunks. They use setWatches where possible,
    /// because servers before 3.6 do not support setWatches2.
    pub(crate) fn restore_requests(&self, last_zxid: i64) -> Vec<Request<'_>> {
        let mut requests = Vec::new();
        let mut chunk: [Vec<_>; 5] = Default::default();
        let mut bytes = 0;
        for table in TABLES {
            for path in self.table(table).keys() {
                if bytes > 0 && bytes + path.len() > SET_WATCHES_BYTES {
                    requests.push(set_watches(std::mem::take(&mut chunk), last_zxid));
                    bytes = 0;
                }
                bytes += path.len() + 4;
                chunk[table as usize].push(Some(Cow::Borrowed(path.as_str())));
            }
        }
        if bytes > 0 {
            requests.push(set_watches(chunk, last_zxid));
        }
        requests
    }

    fn table(&self, table: WatchTableKind) -> &BTreeMap<String, Vec<WatcherId>> {
        &self.tables[table as usize]
    }

    fn take(&mut self, table: WatchTableKind, path: &str, to: &mut Vec<WatcherId>) {
        for id in self.tables[table as usize].remove(path).unwrap_or_default() {
            self.by_watcher.remove(&id);
            to.push(id);
        }
    }

    fn collect_watchers(&self, table: WatchTableKind, path: &str, to: &mut Vec<WatcherId>) {
        to.extend(self.table(table).get(path).into_iter().flatten());
    }
}

fn set_watches<'a>(chunk: [Vec<Option<Cow<'a, str>>>; 5], relative_zxid: i64) -> Request<'a> {
    let [data, exist, child, persistent, recursive] = chunk;
    let (data, exist, child) = (Some(data), Some(exist), Some(child));
    if persistent.is_empty() && recursive.is_empty() {
        Request::SetWatches(SetWatches {
            relative_zxid,
            data,
            exist,
            child,
        })
    } else {
        Request::SetWatches2(SetWatches2 {
            relative_zxid,
            data,
            exist,
            child,
            persistent: Some(persistent),
            recursive: Some(recursive),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_find_their_watchers() {
        let mut watches = Watches::default();
        watches.add(WatchTableKind::Data, "/a".into(), 1);
        watches.add(WatchTableKind::Child, "/a".into(), 2);
        watches.add(WatchTableKind::Exist, "/b".into(), 3);
        watches.add(WatchTableKind::Persistent, "/a".into(), 4);
        watches.add(WatchTableKind::Recursive, "/".into(), 5);
        watches.add(WatchTableKind::Recursive, "/a/b".into(), 6);

        assert_eq!(watches.fire(EventKind::NodeDataChanged, "/a"), [1, 4, 5]);
        assert_eq!(watches.fire(EventKind::NodeDataChanged, "/a"), [4, 5]);
        assert_eq!(watches.fire(EventKind::NodeChildrenChanged, "/a"), [2, 4]);
        assert_eq!(watches.fire(EventKind::NodeCreated, "/b"), [3, 5]);
        assert_eq!(watches.fire(EventKind::NodeCreated, "/a/b/c"), [6, 5]);
        assert_eq!(watches.fire(EventKind::NodeDeleted, "/ab"), [5]);
        watches.forget(5);
        assert!(watches.fire(EventKind::NodeDeleted, "/ab").is_empty());
        assert!(!watches.contains(1) && watches.contains(4));
    }

    #[test]
    fn removal_takes_what_was_asked_for() {
        let mut watches = Watches::default();
        watches.add(WatchTableKind::Data, "/a".into(), 1);
        watches.add(WatchTableKind::Exist, "/a".into(), 2);
        watches.add(WatchTableKind::Child, "/a".into(), 3);
        watches.add(WatchTableKind::Persistent, "/a".into(), 4);
        watches.add(WatchTableKind::Recursive, "/a".into(), 5);
        assert_eq!(
            watches.remove(WatchKind::Data, "/a"),
            [(EventKind::DataWatchRemoved, vec![1, 2])]
        );
        assert_eq!(
            watches.remove(WatchKind::PersistentRecursive, "/a"),
            [(EventKind::PersistentWatchRemoved, vec![5])]
        );
        assert_eq!(
            watches.remove(WatchKind::Any, "/a"),
            [
                (EventKind::ChildWatchRemoved, vec![3]),
                (EventKind::PersistentWatchRemoved, vec![4])
            ]
        );
        assert!(watches.restore_requests(0).is_empty());
    }

    #[test]
    fn many_watches_are_registered_again_in_chunks() {
        let mut watches = Watches::default();
        for n in 0..3000 {
            watches.add(
                WatchTableKind::Data,
                format!("/{}{n:04}", "x".repeat(100)),
                n,
            );
        }
        watches.add(WatchTableKind::Recursive, "/r".into(), 9999);
        let requests = watches.restore_requests(7);
        assert!(requests.len() > 2);
        let mut paths = 0;
        for request in &requests[..requests.len() - 1] {
            let Request::SetWatches(body) = request else {
                panic!("{request:?}")
            };
            assert_eq!(body.relative_zxid, 7);
            paths += body.data.as_ref().unwrap().len();
        }
        let Some(Request::SetWatches2(last)) = requests.last() else {
            panic!("the recursive watch is missing")
        };
        assert_eq!(paths + last.data.as_ref().unwrap().len(), 3000);
        assert_eq!(last.recursive.as_ref().unwrap().len(), 1);
    }
}
