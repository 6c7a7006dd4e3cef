//! Records the events of many changes in space and time that grow with the changes plus the watches.

use crate::acl::AclId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use std::collections::BTreeMap;

/// The ID of a watched path, and the flags that select its watches.
type GroupKey = (u32, u32);

/// Receives the events of one change.
pub(super) trait EventSink<'p> {
    /// Starts an event, which may have no watcher.
    fn begin(&mut self, event_type: i32, path: &'p str, acl: AclId);

    fn notify(&mut self, conn: u64);

    /// Returns `false` if the caller must fire the group's watches one by one.
    fn notify_group<I: Iterator<Item = u64>>(
        &mut self,
        _key: GroupKey,
        _members: impl FnOnce() -> I,
    ) -> bool {
        false
    }
}

/// Events and their watchers. A connection receives the union of its streams, in the order of `events`.
///
/// The watches on a path fire one by one at first, into a stream per connection. That removes the
/// one-time watches. The remaining ones all see the same later events, and share a stream.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Fanout {
    /// The events that have a watcher, in order.
    pub events: Vec<FanoutEvent>,
    /// Ascending indices into `events`.
    pub streams: Vec<Vec<usize>>,
    /// The indices of the streams of each connection, by its ID. The first is its own.
    pub subscriptions: BTreeMap<u64, Vec<usize>>,
    /// The value is `None` until the watches fire again.
    groups: HashMap<GroupKey, Option<Group>, FixedState>,
}

/// An event, before the check of each watcher's read permission.
#[derive(Debug)]
#[non_exhaustive]
pub struct FanoutEvent {
    /// One of the [`event`](zooid_proto::client::event) constants.
    pub event_type: i32,
    /// The path that the event reports.
    pub path: Box<str>,
    /// The ACL that must grant read permission. The ID is valid until the next transaction is applied.
    pub acl: AclId,
    /// The number of watchers. A connection with overlapping watches may count more than once.
    pub watchers: usize,
}

#[derive(Debug, Clone, Copy)]
struct Group {
    stream: usize,
    members: usize,
}

impl Fanout {
    pub(super) fn sink<'a>(&'a mut self) -> impl EventSink<'a> {
        FanoutSink {
            fanout: self,
            unrecorded: None,
        }
    }

    fn add_stream(streams: &mut Vec<Vec<usize>>) -> usize {
        streams.push(Vec::new());
        streams.len() - 1
    }

    fn streams_of(&mut self, conn: u64) -> &mut Vec<usize> {
        let entry = self.subscriptions.entry(conn);
        entry.or_insert_with(|| vec![Fanout::add_stream(&mut self.streams)])
    }

    fn add_group(&mut self, key: GroupKey, conns: impl Iterator<Item = u64>) -> Group {
        let stream = Fanout::add_stream(&mut self.streams);
        let mut group = Group { stream, members: 0 };
        for conn in conns {
            self.streams_of(conn).push(stream);
            group.members += 1;
        }
        self.groups.insert(key, Some(group));
        group
    }
}

struct FanoutSink<'a> {
    fanout: &'a mut Fanout,
    /// The current event, until it has a watcher.
    unrecorded: Option<(i32, &'a str, AclId)>,
}

impl FanoutSink<'_> {
    fn append(&mut self, stream: usize, watchers: usize) {
        let events = &mut self.fanout.events;
        if let Some((event_type, path, acl)) = self.unrecorded.take() {
            events.push(FanoutEvent {
                event_type,
                path: path.into(),
                acl,
                watchers: 0,
            });
        }
        let index = events.len() - 1;
        events[index].watchers += watchers;
        self.fanout.streams[stream].push(index);
    }
}

impl<'a> EventSink<'a> for FanoutSink<'a> {
    fn begin(&mut self, event_type: i32, path: &'a str, acl: AclId) {
        self.unrecorded = Some((event_type, path, acl));
    }

    fn notify(&mut self, conn: u64) {
        let own = self.fanout.streams_of(conn)[0];
        self.append(own, 1);
    }

    fn notify_group<I: Iterator<Item = u64>>(
        &mut self,
        key: GroupKey,
        members: impl FnOnce() -> I,
    ) -> bool {
        let group = match self.fanout.groups.entry(key) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => {
                entry.insert(None);
                return false;
            }
        };
        let group = group.unwrap_or_else(|| self.fanout.add_group(key, members()));
        if group.members > 0 {
            self.append(group.stream, group.members);
        }
        true
    }
}
