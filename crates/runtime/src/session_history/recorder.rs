//! Converts the node's session events into records, and writes them. Its methods block.

use super::files::{HistoryFiles, MAX_FILE_BYTES};
use crate::Server;
use std::cell::RefCell;
use std::collections::HashSet;
use std::sync::atomic::Ordering;
use zooid_health::{
    ConnectionEnd, ConnectionRecord, EndCause, EndRecord, MemberEvent, MemberEventKind, Record,
    RecordSource, SessionEndKind,
};
use zooid_model::id::{HexId, parse_id};
use zooid_node::capacity::Resource;
use zooid_node::{CloseCause, ConnectionSummary, SessionEnd, SessionEvent};

/// The records that are kept in memory while they cannot be written.
const MAX_UNWRITTEN_BYTES: usize = 1 << 20;

/// The sessions whose failed attempts to resume are not recorded again. The set starts anew when it is full.
const MAX_FAILING_SESSIONS: usize = 50_000;

pub(super) struct Recorder {
    files: HistoryFiles,
    /// The lines that are not in the files yet.
    unwritten: Vec<u8>,
    /// No record in `unwritten` or in the node's queue is older than this Unix time.
    unwritten_since_ms: i64,
    /// When the node's queue was last emptied, Unix ms.
    taken_ms: i64,
    /// The sessions with a failed attempt since their last connection, and whether it was because they had ended.
    /// Without a quorum every client retries each second, which would soon displace all other records.
    failing: HashSet<(i64, bool)>,
    write_error: Option<String>,
    read_error: RefCell<Option<String>>,
    is_stopped: bool,
}

impl Recorder {
    pub(super) fn new(server: &Server) -> Recorder {
        let now_ms = server.clock.now().wall_ms;
        Recorder {
            files: HistoryFiles::new(server.dirs.data_dir(), member_id(server), MAX_FILE_BYTES),
            unwritten: Vec::new(),
            unwritten_since_ms: now_ms,
            taken_ms: now_ms,
            failing: HashSet::new(),
            write_error: None,
            read_error: RefCell::new(None),
            is_stopped: false,
        }
    }

    /// Records the member's `events` and those that the node has queued.
    pub(super) fn flush(&mut self, server: &Server, events: Vec<MemberEvent>) {
        // The next server may already own the directory.
        if self.is_stopped {
            return;
        }
        let now_ms = server.clock.now().wall_ms;
        let queued = server.shared.session_events.take();
        let from_ms = std::mem::replace(&mut self.taken_ms, now_ms);
        events
            .into_iter()
            .for_each(|event| self.add(&Record::Member(event)));
        // A connection that has logged in at once is in the queue twice.
        let mut described = HashSet::new();
        for event in queued.events {
            let is_repeated = matches!(event, SessionEvent::Connected(id) if !described.insert(id));
            if !is_repeated && let Some(record) = self.record_of(server, event) {
                self.add(&record);
            }
        }
        if queued.dropped > 0 {
            self.add_dropped(from_ms, queued.dropped);
        }
        self.write(server);
    }

    /// Records the shutdown. Nothing is recorded afterwards.
    pub(super) fn stop(&mut self, server: &Server, events: Vec<MemberEvent>) {
        self.flush(server, events);
        // This saves when each was last heard. A reader ends them with the event below.
        self.add_open_connections(server);
        let (from_ms, to_ms, kind) = (self.taken_ms, self.taken_ms, MemberEventKind::Stopped);
        self.flush(
            server,
            vec![MemberEvent {
                from_ms,
                to_ms,
                kind,
            }],
        );
        self.is_stopped = true;
    }

    fn record_of(&mut self, server: &Server, event: SessionEvent) -> Option<Record> {
        Some(match event {
            SessionEvent::Connected(id) => {
                let handle = server.shared.handles.read().get(&id).cloned()?;
                let connection = ConnectionSummary::of(&handle)?;
                self.failing.remove(&(connection.session, false));
                Record::Connection(connection_record(connection, None))
            }
            SessionEvent::Disconnected(connection, cause, time_ms) => {
                self.failing.remove(&(connection.session, false));
                Record::Connection(connection_record(connection, Some((cause, time_ms))))
            }
            SessionEvent::NotResumed(connection, cause, time_ms) => {
                if self.failing.len() >= MAX_FAILING_SESSIONS {
                    self.failing.clear();
                }
                if !self
                    .failing
                    .insert((connection.session, cause == CloseCause::SessionEnded))
                {
                    return None;
                }
                Record::Connection(ConnectionRecord {
                    failed: true,
                    ..connection_record(connection, Some((cause, time_ms)))
                })
            }
            SessionEvent::Ended(session, end, time_ms) => {
                Record::End(end_record(session, end, time_ms))
            }
            SessionEvent::AddressRefused(address, reason, time_ms) => Record::Member(MemberEvent {
                from_ms: time_ms,
                to_ms: time_ms,
                kind: MemberEventKind::Refused {
                    address,
                    reason: reason.to_owned(),
                },
            }),
        })
    }

    fn add(&mut self, record: &Record) {
        serde_json::to_writer(&mut self.unwritten, record).expect("a record has a JSON form");
        self.unwritten.push(b'\n');
    }

    fn add_dropped(&mut self, from_ms: i64, count: u64) {
        let (to_ms, kind) = (self.taken_ms, MemberEventKind::Dropped(count));
        self.add(&Record::Member(MemberEvent {
            from_ms,
            to_ms,
            kind,
        }));
    }

    /// They take at most half of a file, so that the file also has room for new records.
    fn add_open_connections(&mut self, server: &Server) {
        for connection in open_connections(server, None) {
            if self.unwritten.len() >= MAX_FILE_BYTES / 2 {
                break;
            }
            self.add(&Record::Connection(connection));
        }
    }

    fn write(&mut self, server: &Server) {
        if self.unwritten.is_empty() {
            return;
        }
        let written = self.append(server).and_then(|has_rotated| {
            // The next rotation deletes the records of connections that are still open, which a crash would leave unnamed.
            if has_rotated {
                self.add_open_connections(server);
                self.append(server)?;
            }
            Ok(())
        });
        if let (Err(why), None) = (&written, &self.write_error) {
            tracing::warn!(
                file = %self.files.path().display(),
                why,
                "cannot write the session history; `zooid session show` will know less"
            );
        }
        self.write_error = written.err();
        if self.unwritten.len() > MAX_UNWRITTEN_BYTES {
            let lines = std::mem::take(&mut self.unwritten);
            let count = lines.iter().filter(|byte| **byte == b'\n').count();
            self.add_dropped(self.unwritten_since_ms, count as u64);
        }
    }

    /// Moves the unwritten lines to the files. Returns whether that has started a new file.
    fn append(&mut self, server: &Server) -> Result<bool, String> {
        // The transaction log needs the space that is left.
        if server.shared.capacity.has_alarm(Resource::Disk) {
            return Err("the disk alarm is raised".to_owned());
        }
        let appended = self.files.append(&self.unwritten, self.unwritten_since_ms);
        let has_rotated = appended.map_err(|error| error.to_string())?;
        (self.unwritten, self.unwritten_since_ms) = (Vec::new(), self.taken_ms);
        Ok(has_rotated)
    }

    /// The time from which this member has all records.
    pub(super) fn since_ms(&self) -> i64 {
        self.files.since_ms().unwrap_or(self.unwritten_since_ms)
    }

    /// Why records may be missing from the last scan.
    pub(super) fn fault(&self) -> Option<String> {
        let unreadable = self
            .read_error
            .take()
            .map(|why| format!("it cannot read its records: {why}"));
        let unwritable = self
            .write_error
            .as_ref()
            .map(|why| format!("it cannot write its records: {why}"));
        unreadable.or(unwritable)
    }
}

impl RecordSource for Recorder {
    fn scan(&self, is_wanted: &dyn Fn(HexId) -> bool, visit: &mut dyn FnMut(Record)) {
        let mut visit_line = |line: &[u8]| {
            // A line that does not parse was cut by a crash, or is a kind of a later release.
            if session_of(line).is_none_or(is_wanted)
                && let Ok(record) = serde_json::from_slice(line)
            {
                visit(record);
            }
        };
        let scanned = self.files.scan(&mut visit_line);
        self.read_error
            .replace(scanned.err().map(|error| error.to_string()));
        self.unwritten
            .split_inclusive(|byte| *byte == b'\n')
            .for_each(visit_line);
    }
}

/// Finds the session of a line without parsing it. A search skips nearly all lines.
fn session_of(line: &[u8]) -> Option<HexId> {
    let mut strings = line.split(|byte| *byte == b'"').skip(1).step_by(2);
    let (_kind, key, value) = (strings.next()?, strings.next()?, strings.next()?);
    if key != b"session" {
        return None;
    }
    parse_id(str::from_utf8(value).ok()?).map(HexId)
}

pub(super) fn member_id(server: &Server) -> Option<i64> {
    server.config().ensemble.as_ref().map(|own| own.sid)
}

/// Describes the open connections of `sessions`, or of all sessions.
pub(super) fn open_connections(
    server: &Server,
    sessions: Option<&[HexId]>,
) -> Vec<ConnectionRecord> {
    let wanted = sessions.map(|ids| HashSet::<i64>::from_iter(ids.iter().map(|id| id.0)));
    let mut handles = Vec::from_iter(server.shared.handles.read().values().cloned());
    if let Some(wanted) = wanted {
        handles.retain(|handle| wanted.contains(&handle.counters.session.load(Ordering::Relaxed)));
    }
    let connections = handles
        .iter()
        .filter_map(|handle| ConnectionSummary::of(handle));
    connections.map(|it| connection_record(it, None)).collect()
}

fn connection_record(
    connection: ConnectionSummary,
    end: Option<(CloseCause, i64)>,
) -> ConnectionRecord {
    let end = end.map(|(cause, time_ms)| {
        let cause = match cause {
            CloseCause::ClosedSession => EndCause::ClosedSession,
            CloseCause::Disconnected => EndCause::Disconnected,
            CloseCause::SessionEnded => EndCause::SessionEnded,
            CloseCause::Moved => EndCause::Moved,
            CloseCause::NoQuorum => EndCause::NoQuorum,
            CloseCause::MemberStopped => EndCause::MemberStopped,
            CloseCause::Server(reason) => EndCause::Server(reason.into_owned()),
        };
        ConnectionEnd { time_ms, cause }
    });
    ConnectionRecord {
        session: HexId(connection.session),
        address: connection.address,
        users: connection.users,
        timeout_ms: connection.timeout_ms,
        connected_ms: connection.connected_ms,
        last_heard_ms: connection.last_heard_ms,
        failed: false,
        end,
    }
}

fn end_record(session: i64, end: SessionEnd, time_ms: i64) -> EndRecord {
    let (kind, by) = match end {
        SessionEnd::Expired => (SessionEndKind::Expired, None),
        SessionEnd::ClosedByClient => (SessionEndKind::ClosedByClient, None),
        SessionEnd::ClosedByAdministrator(by) => (SessionEndKind::ClosedByAdministrator, by),
    };
    EndRecord {
        session: HexId(session),
        time_ms,
        kind,
        by,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_about_a_session_has_one() {
        let end = Record::End(end_record(-2, SessionEnd::Expired, 5));
        assert_eq!(
            session_of(&serde_json::to_vec(&end).unwrap()),
            Some(HexId(-2))
        );
        let member = br#"{"member":{"from_ms":1,"to_ms":1,"kind":"started"}}"#;
        assert_eq!(
            (session_of(member), session_of(b"{\"end\":{\"sess")),
            (None, None)
        );
    }
}
