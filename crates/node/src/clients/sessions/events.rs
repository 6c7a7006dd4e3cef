//! Queues what a server observes of its sessions, until its driver stores that in the session history.
//!
//! The queue is bounded, and nothing in the server reads it or waits for it.

use crate::Settings;
use crate::access::auth::{SUPER, digest_of, is_credential, user_of};
use crate::clients::handle::close_cause::CloseCause;
use crate::clients::handle::session::LastClient;
use crate::clients::handle::{ConnHandle, ConnId};
use parking_lot::Mutex;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering;
use zooid_proto::records::Id;

/// The memory of the queue: about 25,000 events.
const MAX_QUEUED_BYTES: usize = 4 << 20;

/// The users that are listed for one connection, and the characters of each. Clients choose both freely.
const MAX_USERS: usize = 16;
const MAX_USER_CHARS: usize = 256;

/// Replaces a digest login without a colon, whose user name is the whole password.
const UNNAMED_USER: &str = "digest:(no user name)";

/// One observation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionEvent {
    /// A connection has got its session, or has logged in. If it has ended since, another event describes it.
    Connected(ConnId),
    /// A connection has ended.
    Disconnected(ConnectionSummary, CloseCause, i64),
    /// A client with the session's password tried to resume it, and the connection ended before it could.
    NotResumed(ConnectionSummary, CloseCause, i64),
    /// A session has ended at this time. A close by a client that is still connected is only that connection's cause.
    Ended(i64, SessionEnd, i64),
    /// A connection limit refused this address at this time, before it could name a session.
    AddressRefused(IpAddr, &'static str, i64),
}

/// How a session ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionEnd {
    /// Its timeout passed.
    Expired,
    /// Its client closed it.
    ClosedByClient,
    /// An administrator closed it. Only the member that got the request knows who.
    ClosedByAdministrator(Option<String>),
}

/// A client's connection. Times are in Unix ms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionSummary {
    /// The session ID.
    pub session: i64,
    /// The client's address.
    pub address: SocketAddr,
    /// See [`users`].
    pub users: Vec<String>,
    /// The negotiated timeout, or 0.
    pub timeout_ms: i32,
    /// When it was accepted.
    pub connected_ms: i64,
    /// When its last request or ping was read.
    pub last_heard_ms: i64,
}

impl ConnectionSummary {
    /// Describes a connection of a client. `None` if it has no session, or is the server's own.
    pub fn of(handle: &ConnHandle) -> Option<ConnectionSummary> {
        ConnectionSummary::with_session(handle, handle.counters.session.load(Ordering::Relaxed))
    }

    pub(crate) fn with_session(handle: &ConnHandle, session: i64) -> Option<ConnectionSummary> {
        // The server's own connections, with which it commits a policy for example, have no port.
        (session != 0 && handle.peer.port() != 0).then(|| ConnectionSummary {
            session,
            address: handle.peer,
            users: users(handle),
            timeout_ms: handle.counters.timeout_ms.load(Ordering::Relaxed),
            connected_ms: handle.since_ms,
            last_heard_ms: handle.last_heard_ms.load(Ordering::Relaxed),
        })
    }

    pub(crate) fn client(&self) -> LastClient {
        LastClient {
            address: self.address,
            users: self.users.join(" "),
        }
    }
}

/// The users of a connection, each as `SCHEME:NAME`. They include no password and no hash.
pub fn users(handle: &ConnHandle) -> Vec<String> {
    let ids = handle.identities();
    let hides_digests = handle.has_unnamed_login.load(Ordering::Relaxed);
    let users = ids.iter().filter_map(|id| match id.scheme() {
        _ if is_credential(id) => Some(id.name().to_owned()),
        "ip" | SUPER => None,
        "digest" if hides_digests => Some(UNNAMED_USER.to_owned()),
        scheme => Some(format!("{scheme}:{:.MAX_USER_CHARS$}", user_of(id))),
    });
    users.take(MAX_USERS).collect()
}

/// Notes whether a digest login that was verified elsewhere had no colon. Its name is then all of its credentials.
pub fn detect_unnamed_login(handle: &ConnHandle, settings: &Settings) {
    let is_unnamed = |id: &Id<'_>| {
        id.scheme() == "digest" && digest_of(settings.digest_algorithm, user_of(id)) == id.name()
    };
    let has_one = handle.identities().iter().any(is_unnamed);
    handle.has_unnamed_login.store(has_one, Ordering::Relaxed);
}

impl SessionEvent {
    fn memory_bytes(&self) -> usize {
        let text_bytes = match self {
            SessionEvent::Disconnected(connection, cause, _)
            | SessionEvent::NotResumed(connection, cause, _) => {
                let users = connection.users.iter();
                let reason_bytes = match cause {
                    CloseCause::Server(reason) => reason.len(),
                    _ => 0,
                };
                reason_bytes + (users.map(|it| size_of::<String>() + it.len())).sum::<usize>()
            }
            _ => 0,
        };
        size_of::<SessionEvent>() + text_bytes
    }
}

/// The events that the driver has yet to take. It is `None`, and nothing is queued, until the driver first asks.
#[derive(Default)]
pub struct SessionEvents(Mutex<Option<QueuedSessionEvents>>);

/// The events since the last [`SessionEvents::take`].
#[derive(Default)]
pub struct QueuedSessionEvents {
    /// The events, oldest first.
    pub events: Vec<SessionEvent>,
    /// The number of events that did not fit.
    pub dropped: u64,
    bytes: usize,
}

impl SessionEvents {
    /// Queues an event, or counts it as dropped.
    pub fn push(&self, event: SessionEvent) {
        let Some(queue) = &mut *self.0.lock() else {
            return;
        };
        let bytes = queue.bytes + event.memory_bytes();
        if bytes > MAX_QUEUED_BYTES {
            queue.dropped += 1;
            return;
        }
        queue.bytes = bytes;
        queue.events.push(event);
    }

    /// Whether there is nothing to take.
    pub fn is_empty(&self) -> bool {
        self.0.lock().as_ref().is_none_or(|it| it.events.is_empty())
    }

    /// Empties the queue. The first call enables it.
    pub fn take(&self) -> QueuedSessionEvents {
        let empty = QueuedSessionEvents::default();
        self.0.lock().replace(empty).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storm_of_events_is_counted_and_not_queued() {
        let queue = SessionEvents::default();
        queue.push(SessionEvent::Connected(1));
        assert_eq!(queue.take().events, [], "nobody has asked before");
        for id in 0..1_000_000 {
            queue.push(SessionEvent::Connected(id));
        }
        let taken = queue.take();
        assert!(taken.events.len() * size_of::<SessionEvent>() <= MAX_QUEUED_BYTES);
        assert_eq!(taken.events.len() as u64 + taken.dropped, 1_000_000);
        queue.push(SessionEvent::Connected(7));
        assert_eq!(queue.take().events, [SessionEvent::Connected(7)]);
    }
}
