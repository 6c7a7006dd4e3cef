//! Tracks watches and determines which connections to notify of a change (`WatchManager` in Java).
//!
//! A watch is a connection and a path, with up to four flags: one-time data, one-time child,
//! persistent and recursive. Java has separate tables for data watches and child watches. A
//! persistent watch is always in both and a recursive watch only in the data table, so one table
//! with flags is equivalent.

mod fanout;

use crate::acl::AclId;
use crate::allocation::allocated;
use crate::apply::{Change, ChangeKind};
use crate::arena::Slab;
use crate::index::PathIndex;
use crate::index::split;
use fanout::EventSink;
pub use fanout::{Fanout, FanoutEvent};
use foldhash::quality::FixedState;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use zooid_proto::client::event;

/// A server-assigned connection ID.
pub type ConnId = u64;

/// The scope and lifetime of a watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// A one-time watch on a node, set by `exists` and `getData`.
    StdData,
    /// A one-time watch on a node's children, set by `getChildren`.
    StdChild,
    /// A persistent watch on a node and its list of children (`addWatch` mode 0).
    Persistent,
    /// A persistent watch on a node and all its descendants (`addWatch` mode 1).
    Recursive,
}

impl Mode {
    /// All modes.
    pub const ALL: [Mode; 4] = [
        Mode::StdData,
        Mode::StdChild,
        Mode::Persistent,
        Mode::Recursive,
    ];

    fn flag(self) -> u32 {
        match self {
            Mode::StdData => DATA_ONCE,
            Mode::StdChild => CHILD_ONCE,
            Mode::Persistent => PERSISTENT,
            Mode::Recursive => RECURSIVE,
        }
    }
}

/// The kind of watch that a `checkWatches` or `removeWatches` request selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum WatchType {
    /// One-time child watches.
    Children = 1,
    /// One-time data watches.
    Data = 2,
    /// Watches of any kind.
    Any = 3,
    /// Persistent watches.
    Persistent = 4,
    /// Persistent recursive watches.
    PersistentRecursive = 5,
}

impl WatchType {
    /// Decodes the wire value.
    pub fn from_i32(value: i32) -> Option<WatchType> {
        Some(match value {
            1 => WatchType::Children,
            2 => WatchType::Data,
            3 => WatchType::Any,
            4 => WatchType::Persistent,
            5 => WatchType::PersistentRecursive,
            _ => return None,
        })
    }

    fn flags(self) -> u32 {
        match self {
            WatchType::Children => CHILD_ONCE,
            WatchType::Data => DATA_ONCE,
            WatchType::Any => ALL,
            WatchType::Persistent => PERSISTENT,
            WatchType::PersistentRecursive => RECURSIVE,
        }
    }
}

/// An event for one connection, before the check of its read permission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggeredEvent {
    /// The connection to notify.
    pub conn: ConnId,
    /// One of the [`event`] constants.
    pub event_type: i32,
    /// The path that the event reports.
    pub path: Arc<str>,
    /// The ACL that must grant the connection read permission. The ID is valid until the next
    /// transaction is applied.
    pub acl: AclId,
}

/// The totals reported by `wchs`. As in Java, child watches are excluded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WatchSummary {
    /// Connections with data watches.
    pub connections: usize,
    /// Paths with data watches.
    pub paths: usize,
    /// Data watches.
    pub watches: usize,
}

/// Number of connections that [`Watches::busiest`] scans per call, which bounds how long it blocks
/// other users of the table.
const CONNS_PER_SCAN: u32 = 4096;

/// Estimated bytes per watched path, excluding its text, and per connection that watches it.
const PATH_BYTES: usize = 72;
const WATCH_BYTES: usize = 16;

const DATA_ONCE: u32 = 1;
const CHILD_ONCE: u32 = 2;
const PERSISTENT: u32 = 4;
const RECURSIVE: u32 = 8;
const ALL: u32 = 15;

/// The flags that correspond to each of Java's two tables.
const DATA_TABLE: u32 = DATA_ONCE | PERSISTENT | RECURSIVE;
const CHILD_TABLE: u32 = CHILD_ONCE | PERSISTENT;

/// The combined watch usage of a group of connections.
#[derive(Debug, Default)]
pub struct WatchUsage {
    paths: AtomicUsize,
    bytes: AtomicUsize,
}

impl WatchUsage {
    /// Returns the number of watched paths, counting a path once per connection that watches it.
    pub fn paths(&self) -> usize {
        self.paths.load(Ordering::Relaxed)
    }

    /// Returns the memory that the watches would use if the connections shared no paths.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn add(&self, path: &str) {
        self.paths.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(cost(path), Ordering::Relaxed);
    }

    fn remove(&self, path: &str) {
        self.paths.fetch_sub(1, Ordering::Relaxed);
        self.bytes.fetch_sub(cost(path), Ordering::Relaxed);
    }
}

/// Returns the estimated memory of one watch on a path that no other connection watches.
fn cost(path: &str) -> usize {
    WATCH_BYTES + PATH_BYTES + allocated(path.len())
}

/// All watches of a server.
#[derive(Debug)]
pub struct Watches {
    slots: HashMap<ConnId, u32, FixedState>,
    conns: Slab<ConnWatches>,
    index: PathIndex,
    paths: Slab<PathWatches>,
    /// The watch lists of paths that have more than one watcher.
    watch_lists: Slab<Vec<Watch>>,
    /// The number of recursive watches by path length. Only ancestors of these lengths are looked up,
    /// because hashing every ancestor is quadratic in the depth.
    recursive: BTreeMap<usize, usize>,
    data: WatchSummary,
    child_watches: usize,
    bytes: usize,
    /// Sequence number of the current trigger, used to notify each connection only once per
    /// trigger.
    trigger: u64,
}

#[derive(Debug, Default)]
struct ConnWatches {
    id: ConnId,
    /// The last trigger for which this connection was notified.
    last_trigger: u64,
    /// IDs of the watched paths, unordered. Each watch stores its index in this list.
    paths: Vec<u32>,
    /// The memory that the watches would use if no other connection shared their paths.
    bytes: usize,
    /// The usage counters of the connection's group.
    group_usage: Arc<WatchUsage>,
    data_watches: u32,
}

#[derive(Debug, Default)]
struct PathWatches {
    path: Box<str>,
    data_watches: u32,
    watchers: Watchers,
}

#[derive(Debug)]
enum Watchers {
    One(Watch),
    /// Index of the path's watch list, which is sorted by connection slot.
    Many(u32),
}

impl Default for Watchers {
    fn default() -> Self {
        Watchers::One(Watch::new(0, 0))
    }
}

const _: () = assert!(size_of::<PathWatches>() <= 32);

#[derive(Debug, Clone, Copy)]
struct Watch {
    /// Slot of the connection.
    conn: u32,
    /// The low four bits are the flags; the rest is the index in the connection's list of paths.
    word: u32,
}

impl Watch {
    fn new(conn: u32, place: usize) -> Watch {
        assert!(place < 1 << 28, "a connection has fewer than 2^28 watches");
        let word = (place as u32) << 4;
        Watch { conn, word }
    }

    fn flags(self) -> u32 {
        self.word & ALL
    }

    fn position(self) -> usize {
        (self.word >> 4) as usize
    }

    fn set_flags(&mut self, flags: u32) {
        self.word = self.word & !ALL | flags;
    }
}

/// Collects one record per event and connection.
struct EventRecords<'a> {
    fired: &'a mut Vec<TriggeredEvent>,
    event: (i32, &'a str, AclId),
    /// The event's path, which is copied for its first watcher.
    path: Option<Arc<str>>,
}

impl<'a> EventSink<'a> for EventRecords<'a> {
    fn begin(&mut self, event_type: i32, path: &'a str, acl: AclId) {
        (self.event, self.path) = ((event_type, path, acl), None);
    }

    fn notify(&mut self, conn: ConnId) {
        let (event_type, path, acl) = self.event;
        let path = self.path.get_or_insert_with(|| path.into()).clone();
        self.fired.push(TriggeredEvent {
            conn,
            event_type,
            path,
            acl,
        });
    }
}

impl Default for Watches {
    fn default() -> Self {
        Watches::new()
    }
}

impl Watches {
    /// Creates an empty watch table.
    pub fn new() -> Watches {
        Watches::with_seed(0)
    }

    /// Like [`Watches::new`], with a seed for the hash tables. It affects only the order of
    /// listings.
    pub fn with_seed(seed: u64) -> Watches {
        Watches {
            slots: HashMap::with_hasher(FixedState::with_seed(seed)),
            conns: Slab::default(),
            index: PathIndex::new(seed),
            paths: Slab::default(),
            watch_lists: Slab::default(),
            recursive: BTreeMap::new(),
            data: WatchSummary::default(),
            child_watches: 0,
            bytes: 0,
            trigger: 0,
        }
    }

    /// Registers a watch; registering it again has no effect. Paths are compared literally, so `""`
    /// is not `/`.
    pub fn add(&mut self, conn: ConnId, path: &str, mode: Mode) {
        self.add_counted(conn, path, mode, &Arc::default());
    }

    /// Like [`Watches::add`], and returns the number of paths that the connection watches.
    /// `together` accumulates the usage of all connections that are registered with it.
    pub fn add_counted(
        &mut self,
        conn: ConnId,
        path: &str,
        mode: Mode,
        together: &Arc<WatchUsage>,
    ) -> usize {
        let flag = mode.flag();
        let slot = self.slot(conn, together);
        let place = self.conns[slot].paths.len();
        let mut new = Watch::new(slot, place);
        new.set_flags(flag);
        let (id, before) = match self.find(path) {
            None => (self.insert_path(path, new), 0),
            Some(id) => (id, self.add_watcher(id, new)),
        };
        if before == 0 {
            let conn = &mut self.conns[slot];
            conn.paths.push(id);
            self.bytes += WATCH_BYTES;
            conn.bytes += cost(path);
            conn.group_usage.add(path);
        }
        self.count(slot, id, before, before | flag);
        self.conns[slot].paths.len()
    }

    /// Returns the approximate memory used by all watches. It grows whenever a connection watches a
    /// new path.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that a connection's watches would use if it shared no paths.
    pub fn bytes_of(&self, conn: ConnId) -> usize {
        let slot = self.slots.get(&conn);
        slot.map_or(0, |&slot| self.conns[slot].bytes)
    }

    /// Returns each connection that has watches, with the number of its paths, its
    /// [`Watches::bytes_of`], and the usage of its group.
    pub fn holders(&self) -> impl Iterator<Item = (ConnId, usize, usize, &WatchUsage)> {
        let conns = (0..self.conns.end()).map(|slot| &self.conns[slot]);
        (conns.filter(|conn| !conn.paths.is_empty()))
            .map(|conn| (conn.id, conn.paths.len(), conn.bytes, &*conn.group_usage))
    }

    /// Removes a connection's watches of the given type on `path`. Returns `false` if there were
    /// none.
    pub fn remove(&mut self, conn: ConnId, path: &str, what: WatchType) -> bool {
        let Some((slot, id)) = self.locate(conn, path) else {
            return false;
        };
        let before = self.flags(id, slot);
        let after = before & !what.flags();
        if before == after {
            return false;
        }
        self.count(slot, id, before, after);
        if after == 0 {
            self.remove_watch(id, slot);
        } else if let Some(watch) = self.watch_mut(id, slot) {
            watch.set_flags(after);
        }
        true
    }

    /// Returns whether a connection has a watch of the given type on `path`.
    pub fn contains(&self, conn: ConnId, path: &str, what: WatchType) -> bool {
        let found = self.locate(conn, path);
        found.is_some_and(|(slot, id)| self.flags(id, slot) & what.flags() != 0)
    }

    /// Removes all watches of a connection.
    pub fn remove_conn(&mut self, conn: ConnId) {
        self.remove_conn_slice(conn, usize::MAX);
    }

    /// Removes a connection's watches on up to `paths` paths. Returns whether it has more.
    pub fn remove_conn_slice(&mut self, conn: ConnId, paths: usize) -> bool {
        let Some(&slot) = self.slots.get(&conn) else {
            return false;
        };
        let kept = self.conns[slot].paths.len().saturating_sub(paths);
        while let Some(&id) = self.conns[slot].paths[kept..].last() {
            self.count(slot, id, self.flags(id, slot), 0);
            self.remove_watch(id, slot);
        }
        if kept == 0 {
            self.slots.remove(&conn);
            self.conns.remove(slot);
        }
        kept > 0
    }

    /// Appends the events for a change to `fired`. Triggered one-time watches are removed, even if
    /// the ACL check later drops their event.
    pub fn trigger(&mut self, change: &Change<'_>, fired: &mut Vec<TriggeredEvent>) {
        if !self.slots.is_empty() {
            let (event, path) = ((0, "", AclId::OPEN), None);
            self.run(change, &mut EventRecords { fired, event, path });
        }
    }

    /// Like [`Watches::trigger`], without a record per event and connection. No watch may be added or
    /// removed between two calls with the same `fanout`.
    pub fn trigger_into(&mut self, change: &Change<'_>, fanout: &mut Fanout) {
        if !self.slots.is_empty() {
            self.run(change, &mut fanout.sink());
        }
    }

    /// Returns an upper bound on the connections that learn of a change of `path`, without those that list its parent.
    pub fn max_watchers(&self, path: &str) -> usize {
        let paths = watched_ancestors(&self.recursive, path).chain([path]);
        paths
            .filter_map(|it| self.find(it))
            .map(|id| self.paths[id].data_watches as usize)
            .sum()
    }

    /// Returns the number of data and child watches. A persistent watch counts as both.
    pub fn watch_count(&self) -> usize {
        self.data.watches + self.child_watches
    }

    /// Scans one batch of connections, starting at cursor `place`, for those that watch the most
    /// paths. `most` accumulates up to `count` connections with their path counts, busiest first.
    /// Returns the next cursor, or `None` after the last connection.
    pub fn busiest(
        &self,
        place: u32,
        count: usize,
        most: &mut Vec<(ConnId, usize)>,
    ) -> Option<u32> {
        let end = self.conns.end();
        let next = place.saturating_add(CONNS_PER_SCAN).min(end);
        for conn in (place..next).map(|slot| &self.conns[slot]) {
            let paths = conn.paths.len();
            let least = most.last().map_or(0, |(_, least)| *least);
            if paths == 0 || most.len() == count && paths <= least {
                continue;
            }
            let place = most.partition_point(|(_, other)| *other >= paths);
            most.insert(place, (conn.id, paths));
            most.truncate(count);
        }
        (next < end).then_some(next)
    }

    /// Returns the totals reported by `wchs`.
    pub fn summary(&self) -> WatchSummary {
        self.data
    }

    /// Returns the number of paths that a connection watches.
    pub fn count_of(&self, conn: ConnId) -> usize {
        let slot = self.slots.get(&conn);
        slot.map_or(0, |&slot| self.conns[slot].paths.len())
    }

    /// Returns the paths that a connection watches from position `start` on, each with whether it does so recursively.
    pub fn paths_of(&self, conn: ConnId, start: usize) -> impl Iterator<Item = (&str, bool)> {
        self.slots.get(&conn).into_iter().flat_map(move |&slot| {
            let ids = self.conns[slot].paths.iter().skip(start);
            ids.map(move |&id| (&*self.paths[id].path, self.flags(id, slot) & RECURSIVE != 0))
        })
    }

    /// What a connection watches, and how; of many paths some: `most` of them, or as many as first reach 1 MiB.
    pub fn of_connection(&self, conn: ConnId, most: usize) -> Vec<(String, Vec<Mode>)> {
        let Some(&slot) = self.slots.get(&conn) else {
            return Vec::new();
        };
        let mut bytes_left: usize = 1 << 20;
        let paths = self.conns[slot].paths.iter().take(most).take_while(|&&id| {
            let has_room = bytes_left > 0;
            bytes_left = bytes_left.saturating_sub(self.paths[id].path.len());
            has_room
        });
        let watched = paths.map(|&id| {
            let flags = self.flags(id, slot);
            let modes = Mode::ALL
                .into_iter()
                .filter(|mode| flags & mode.flag() != 0);
            (self.paths[id].path.to_string(), modes.collect())
        });
        watched.collect()
    }

    /// Returns each connection with the paths of its data watches, for `wchc`.
    pub fn by_connection(&self) -> impl Iterator<Item = (ConnId, Vec<&str>)> {
        let conns = self.slots.iter().map(|(&id, &slot)| (id, slot));
        conns
            .filter(|&(_, slot)| self.conns[slot].data_watches > 0)
            .map(move |(id, slot)| {
                let paths = self.conns[slot].paths.iter();
                let data = paths.filter(move |&&path| self.flags(path, slot) & DATA_TABLE != 0);
                (id, data.map(|&path| &*self.paths[path].path).collect())
            })
    }

    /// Returns each path that has data watches with the watching connections, for `wchp`.
    pub fn by_path(&self) -> impl Iterator<Item = (&str, Vec<ConnId>)> {
        let paths = (0..self.paths.end()).map(|id| &self.paths[id]);
        paths
            .filter(|watched| watched.data_watches > 0)
            .map(|watched| {
                let watches = self.watches(watched).iter();
                let data = watches.filter(|watch| watch.flags() & DATA_TABLE != 0);
                let conns = data.map(|watch| self.conns[watch.conn].id);
                (&*watched.path, conns.collect())
            })
    }

    fn run<'p>(&mut self, change: &'p Change<'_>, sink: &mut impl EventSink<'p>) {
        let path = &*change.path;
        let event_type = match change.kind {
            ChangeKind::DataChanged => event::DATA_CHANGED,
            ChangeKind::Created => event::CREATED,
            ChangeKind::Deleted => event::DELETED,
        };
        self.trigger += 1;
        sink.begin(event_type, path, change.acl);
        self.fire_at(path, DATA_TABLE, sink);
        if !self.recursive.is_empty() {
            self.fire_ancestors(path, sink);
        }
        match change.kind {
            ChangeKind::DataChanged => return,
            ChangeKind::Created => {}
            // Reuse the trigger number, so that no connection receives the event twice.
            ChangeKind::Deleted => self.fire_at(path, CHILD_TABLE, sink),
        }
        let parent = parent_path(path);
        self.trigger += 1;
        sink.begin(event::CHILDREN_CHANGED, parent, change.parent_acl);
        self.fire_at(parent, CHILD_TABLE, sink);
    }

    /// Notifies the recursive watchers above `path`, nearest first.
    fn fire_ancestors<'p>(&mut self, path: &str, sink: &mut impl EventSink<'p>) {
        for ancestor in watched_ancestors(&self.recursive, path) {
            let Some(id) = self.find(ancestor) else {
                continue;
            };
            if sink.notify_group((id, RECURSIVE), || self.watchers(id, RECURSIVE)) {
                continue;
            }
            for watch in watches_of(&self.watch_lists, &self.paths[id]) {
                if watch.flags() & RECURSIVE != 0 {
                    notify_once(&mut self.conns[watch.conn], self.trigger, sink);
                }
            }
        }
    }

    /// Returns the connections that have one of `flags` on a path.
    fn watchers(&self, id: u32, flags: u32) -> impl Iterator<Item = ConnId> {
        let watches = self.watches(&self.paths[id]).iter();
        let selected = watches.filter(move |watch| watch.flags() & flags != 0);
        selected.map(|watch| self.conns[watch.conn].id)
    }

    /// Notifies every connection that watches `path` in one of Java's tables, and clears its
    /// one-time watch in that table.
    fn fire_at<'p>(&mut self, path: &str, table: u32, sink: &mut impl EventSink<'p>) {
        let Some(id) = self.find(path) else { return };
        if sink.notify_group((id, table), || self.watchers(id, table)) {
            return;
        }
        let once = table & (DATA_ONCE | CHILD_ONCE);
        let mut has_flagless = false;
        for i in 0..self.watches(&self.paths[id]).len() {
            let watch = self.watches(&self.paths[id])[i];
            let before = watch.flags();
            if before & table == 0 {
                continue;
            }
            notify_once(&mut self.conns[watch.conn], self.trigger, sink);
            if before & once != 0 {
                let after = before & !once;
                self.count(watch.conn, id, before, after);
                self.watches_mut(id)[i].set_flags(after);
                has_flagless |= after == 0;
            }
        }
        if has_flagless {
            self.drop_flagless(id);
        }
    }

    /// Like [`trim_tree`], for the slots of removed watches.
    pub fn trim(&mut self) -> bool {
        self.paths.trim() || self.watch_lists.trim()
    }

    /// Removes a path's watches that have no flags left, in one pass.
    fn drop_flagless(&mut self, id: u32) {
        let list = match self.paths[id].watchers {
            Watchers::One(watch) => {
                self.unlink_from_conn(watch);
                self.remove_path(id);
                return;
            }
            Watchers::Many(list) => list,
        };
        let mut watches = std::mem::take(&mut self.watch_lists[list]);
        watches.retain(|watch| {
            let stays = watch.flags() != 0;
            if !stays {
                self.unlink_from_conn(*watch);
            }
            stays
        });
        self.store_watch_list(id, list, watches);
    }

    /// Removes one watch of a path.
    fn remove_watch(&mut self, id: u32, slot: u32) {
        let watch = *self
            .watch_mut(id, slot)
            .expect("connections list what they watch");
        self.unlink_from_conn(watch);
        match self.paths[id].watchers {
            Watchers::One(_) => self.remove_path(id),
            Watchers::Many(list) => {
                let mut watches = std::mem::take(&mut self.watch_lists[list]);
                let at = watches.binary_search_by_key(&slot, |watch| watch.conn);
                watches.remove(at.expect("the watch was just found"));
                self.store_watch_list(id, list, watches);
            }
        }
    }

    /// Stores a path's remaining watches in the most compact form, or removes the path if none
    /// remain.
    fn store_watch_list(&mut self, id: u32, list: u32, mut watches: Vec<Watch>) {
        match watches[..] {
            [] => {
                self.watch_lists.remove(list);
                self.remove_path(id);
            }
            [watch] => {
                self.watch_lists.remove(list);
                self.paths[id].watchers = Watchers::One(watch);
            }
            _ => {
                if watches.len() < watches.capacity() / 4 {
                    watches.shrink_to(watches.capacity() / 2);
                }
                self.watch_lists[list] = watches;
            }
        }
    }

    /// Removes a path from a connection's list. The last path moves into its position, so that
    /// path's watch is updated with the new index.
    fn unlink_from_conn(&mut self, watch: Watch) {
        let ConnWatches {
            paths,
            bytes,
            group_usage,
            ..
        } = &mut self.conns[watch.conn];
        self.bytes -= WATCH_BYTES;
        let place = watch.position();
        let path = paths.swap_remove(place);
        *bytes -= cost(&self.paths[path].path);
        group_usage.remove(&self.paths[path].path);
        if let Some(&moved) = paths.get(place) {
            let moved = self.watch_mut(moved, watch.conn);
            let moved = moved.expect("connections list what they watch");
            let flags = moved.flags();
            *moved = Watch::new(watch.conn, place);
            moved.set_flags(flags);
        } else if paths.capacity() > 64 && paths.len() < paths.capacity() / 4 {
            let half = paths.capacity() / 2;
            paths.shrink_to(half);
        }
    }

    /// Adds a watch to a path that is already watched. Returns the connection's previous flags on
    /// it.
    fn add_watcher(&mut self, id: u32, new: Watch) -> u32 {
        match self.paths[id].watchers {
            Watchers::One(one) if one.conn != new.conn => {
                let mut pair = vec![one, new];
                pair.sort_unstable_by_key(|watch| watch.conn);
                self.paths[id].watchers = Watchers::Many(self.watch_lists.insert(pair));
                return 0;
            }
            Watchers::One(_) => {}
            Watchers::Many(list) => {
                let watches = &mut self.watch_lists[list];
                if let Err(at) = watches.binary_search_by_key(&new.conn, |watch| watch.conn) {
                    watches.insert(at, new);
                    return 0;
                }
            }
        }
        let watch = self
            .watch_mut(id, new.conn)
            .expect("the watch was just found");
        let before = watch.flags();
        watch.set_flags(before | new.flags());
        before
    }

    /// Updates the totals after a watch's flags change.
    fn count(&mut self, slot: u32, id: u32, before: u32, after: u32) {
        let step = |mask: u32| i32::from(after & mask != 0) - i32::from(before & mask != 0);
        if step(RECURSIVE) != 0 {
            let length = self.paths[id].path.len();
            let watches = self.recursive.entry(length).or_default();
            *watches = watches.wrapping_add_signed(step(RECURSIVE) as isize);
            if *watches == 0 {
                self.recursive.remove(&length);
            }
        }
        self.child_watches = self
            .child_watches
            .wrapping_add_signed(step(CHILD_TABLE) as isize);
        let data = step(DATA_TABLE);
        if data == 0 {
            return;
        }
        self.data.watches = self.data.watches.wrapping_add_signed(data as isize);
        for (watches, total) in [
            (
                &mut self.conns[slot].data_watches,
                &mut self.data.connections,
            ),
            (&mut self.paths[id].data_watches, &mut self.data.paths),
        ] {
            let had = *watches > 0;
            *watches = watches.wrapping_add_signed(data);
            let change = isize::from(*watches > 0) - isize::from(had);
            *total = total.wrapping_add_signed(change);
        }
    }

    fn slot(&mut self, conn: ConnId, together: &Arc<WatchUsage>) -> u32 {
        let conns = &mut self.conns;
        *self.slots.entry(conn).or_insert_with(|| {
            conns.insert(ConnWatches {
                id: conn,
                group_usage: together.clone(),
                ..ConnWatches::default()
            })
        })
    }

    fn locate(&self, conn: ConnId, path: &str) -> Option<(u32, u32)> {
        let slot = *self.slots.get(&conn)?;
        let id = self.find(path)?;
        Some((slot, id))
    }

    fn find(&self, path: &str) -> Option<u32> {
        self.index
            .find(self.index.hash(path), |id| &*self.paths[id].path == path)
    }

    fn insert_path(&mut self, path: &str, watch: Watch) -> u32 {
        let hash = self.index.hash(path);
        self.bytes += PATH_BYTES + allocated(path.len());
        let id = self.paths.insert(PathWatches {
            path: path.into(),
            data_watches: 0,
            watchers: Watchers::One(watch),
        });
        let (paths, hasher) = (&self.paths, self.index.hasher());
        self.index
            .insert(hash, id, |id| hasher.hash(&paths[id].path).tag());
        id
    }

    fn remove_path(&mut self, id: u32) {
        let watched = self.paths.remove(id);
        self.bytes -= PATH_BYTES + allocated(watched.path.len());
        assert_eq!(
            watched.data_watches, 0,
            "{} must have no watches",
            watched.path
        );
        self.index.remove(self.index.hash(&watched.path), id);
    }

    fn watches<'w>(&'w self, watched: &'w PathWatches) -> &'w [Watch] {
        watches_of(&self.watch_lists, watched)
    }

    fn watches_mut(&mut self, id: u32) -> &mut [Watch] {
        match &mut self.paths[id].watchers {
            Watchers::One(watch) => std::slice::from_mut(watch),
            Watchers::Many(list) => &mut self.watch_lists[*list],
        }
    }

    fn watch_mut(&mut self, id: u32, slot: u32) -> Option<&mut Watch> {
        let watches = self.watches_mut(id);
        let at = watches
            .binary_search_by_key(&slot, |watch| watch.conn)
            .ok()?;
        Some(&mut watches[at])
    }

    /// Returns a connection's flags on a path, or 0 if it has no watch there.
    fn flags(&self, id: u32, slot: u32) -> u32 {
        let watches = self.watches(&self.paths[id]);
        let at = watches.binary_search_by_key(&slot, |watch| watch.conn);
        at.map_or(0, |at| watches[at].flags())
    }
}

fn watches_of<'w>(watch_lists: &'w Slab<Vec<Watch>>, watched: &'w PathWatches) -> &'w [Watch] {
    match &watched.watchers {
        Watchers::One(watch) => std::slice::from_ref(watch),
        Watchers::Many(list) => &watch_lists[*list],
    }
}

fn notify_once<'p>(conn: &mut ConnWatches, trigger: u64, sink: &mut impl EventSink<'p>) {
    if conn.last_trigger != trigger {
        conn.last_trigger = trigger;
        sink.notify(conn.id);
    }
}

/// Returns the parent of a path, which is `/` for a top-level node.
fn parent_path(path: &str) -> &str {
    match split(path) {
        None | Some(("", _)) => "/",
        Some((dir, _)) => dir,
    }
}

/// Returns the ancestors of `path` whose length is a key of `lengths`, nearest first.
fn watched_ancestors<'p>(
    lengths: &BTreeMap<usize, usize>,
    path: &'p str,
) -> impl Iterator<Item = &'p str> {
    lengths
        .range(..path.len())
        .rev()
        .filter_map(|(&length, _)| match length {
            0 => None,
            1 => Some("/"),
            _ => (path.as_bytes()[length] == b'/').then(|| &path[..length]),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_do_not_grow_with_the_depth() {
        let (mut watches, path) = (Watches::new(), "/é".repeat(10_000));
        for watched in ["", "/", "/a", "/other", &"/x".repeat(15_000)] {
            watches.add(1, watched, Mode::Recursive);
        }
        let lookups: Vec<_> = watched_ancestors(&watches.recursive, &path).collect();
        assert_eq!(lookups, ["/é/é", "/"]);
        watches.remove_conn(1);
        assert!(watches.recursive.is_empty());
    }
}
