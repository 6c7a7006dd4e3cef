//! The state of one session, shared by its connection and the session table.

use crate::clients::handle::ConnHandle;
use crate::clients::handle::lease::Lease;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use zooid_proto::ErrorCode;
use zooid_zab::ConnId;

/// One session.
pub struct Session {
    /// The session ID.
    pub id: i64,
    pub(crate) timeout_ms: AtomicI32,
    /// Monotonic time at which it expires unless touched, ms. Activity sets a multiple of a tick.
    pub(crate) expires_at_ms: AtomicI64,
    /// The bucket in which [`SessionExpiryQueue`] tracks the session. Entries in other buckets are stale.
    pub(crate) bucket_ms: AtomicI64,
    /// The number of writes in flight. The connection may stop reading while it waits for them, so
    /// silence does not mean that the client is gone.
    pub(crate) waiting: AtomicU32,
    /// zxid of its newest transaction, on the server that makes transactions.
    pub(crate) last_proposed: AtomicI64,
    /// Whether the session is closing. Set only under the `state` lock, but read without it by
    /// every request.
    pub(crate) closing: AtomicBool,
    pub(crate) state: Mutex<SessionAttachment>,
    /// Whether the session exists only on this server (`LocalSessionTracker` in Java).
    pub(crate) local: AtomicBool,
    /// Whether the session is already in the next activity report to the leader.
    pub(crate) active: AtomicBool,
    pub(crate) lease: Lease,
}

#[derive(Default)]
pub(crate) struct SessionAttachment {
    pub(crate) owner: SessionOwner,
    pub(crate) handle: Weak<ConnHandle>,
    /// The client of `link` once that has ended, until the session is known to have moved.
    pub(crate) last_client: Option<Box<LastClient>>,
}

/// The client that the log names if its session expires.
#[derive(Debug, Clone)]
pub(crate) struct LastClient {
    pub(crate) address: SocketAddr,
    /// Its users, separated by spaces.
    pub(crate) users: String,
}

/// The server through which a session submits requests. The leader uses it to reject requests that
/// a previous server forwards after the session has moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SessionOwner {
    /// Not yet known. The first server to claim the session becomes its owner.
    #[default]
    Nobody,
    /// This server.
    Here,
    /// A learner, identified by its connection ID.
    Learner(u64),
}

impl Session {
    /// Negotiated timeout, ms.
    pub fn timeout_ms(&self) -> i32 {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    /// Monotonic time at which it expires unless touched, ms.
    pub fn expires_at_ms(&self) -> i64 {
        self.expires_at_ms.load(Ordering::Relaxed)
    }

    /// Whether the session exists only on this server. No transaction records its creation or its
    /// end.
    pub fn is_local(&self) -> bool {
        self.local.load(Ordering::Relaxed)
    }

    /// On a leader, the connection ID of the learner that owns the session, or of its observer master.
    pub fn learner(&self) -> Option<u64> {
        match self.state.lock().owner {
            SessionOwner::Learner(conn) => Some(ConnId(conn).direct().0),
            SessionOwner::Nobody | SessionOwner::Here => None,
        }
    }

    pub(crate) fn proposed(&self, zxid: i64) {
        self.last_proposed.store(zxid, Ordering::Relaxed);
    }

    pub(crate) fn last_proposed(&self) -> i64 {
        self.last_proposed.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_write(&self) {
        self.waiting.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn end_write(&self) {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }

    /// Claims the session for the server through which a request arrived. Fails if the session is
    /// closing or another server owns it.
    pub(crate) fn claim(&self, requester: SessionOwner) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        if self.is_closing() {
            return Err(ErrorCode::SessionExpired);
        }
        if state.owner == SessionOwner::Nobody {
            state.owner = requester;
        }
        if state.owner == requester {
            Ok(())
        } else {
            Err(ErrorCode::SessionMoved)
        }
    }

    /// Whether the session is closing.
    pub fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Marks the session as closing, and returns `false` if it already was. `_state` shows that the
    /// caller holds the lock, which excludes a concurrent attach.
    pub(crate) fn end(&self, _state: &mut SessionAttachment) -> bool {
        !self.closing.swap(true, Ordering::AcqRel)
    }

    /// Keeps the client of a connection that has ended, unless the session has ended or moved too.
    pub(crate) fn remember_client(&self, handle: &ConnHandle, client: impl FnOnce() -> LastClient) {
        let mut state = self.state.lock();
        if std::ptr::eq(state.handle.as_ptr(), handle) && !self.is_closing() {
            state.last_client = Some(Box::new(client()));
        }
    }

    pub(crate) fn last_client(&self) -> Option<LastClient> {
        self.state.lock().last_client.as_deref().cloned()
    }

    /// The attached connection, if it still exists.
    pub fn handle(&self) -> Option<Arc<ConnHandle>> {
        self.state.lock().handle.upgrade()
    }
}
