//! Defines the types of the fields that only the adapters use.

use crate::tasks::inbox::RestoreRequest;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;
use zooid_node::CoreRequest;
use zooid_store::StoreError;
use zooid_zab::DiskOpId;

/// One message to the core of any server.
pub enum CoreInput {
    /// Requests of one connection, in order.
    Submit(Vec<CoreRequest>),
    /// Disk operations up to this one are done.
    Persisted {
        /// The last operation that is done.
        token: DiskOpId,
        /// Set if there was nothing to rebuild an earlier state from, so all data was removed.
        emptied: bool,
    },
    /// An operator's request to replace the server's state.
    Restore(RestoreRequest),
    /// The log cannot be written: nothing may be acknowledged any more.
    DiskFailed(StoreError),
    /// A request to shut down.
    Stop,
}

pub(crate) type ReleasedSender = UnboundedSender<CoreInput>;

pub(crate) struct Keepalive {
    /// When the wait began or the client was last sent a keepalive.
    pub(super) since: Instant,
    /// The unread bytes in the socket at the last keepalive.
    pub(super) unread: usize,
}

impl Keepalive {
    pub(crate) fn new() -> Keepalive {
        Keepalive {
            since: Instant::now(),
            unread: 0,
        }
    }
}
