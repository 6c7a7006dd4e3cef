//! Holds the private state of a running server. New server-wide state of the runtime goes here.

use crate::ensemble::status::MemberStatus;
use crate::security::open_streams::OpenStreams;
use crate::session_history::SessionHistory;
use crate::settings::reload::Reloader;
use crate::settings::reload::summary::AccessSummary;
use crate::state::Server;
use crate::state::events::EventLog;
use crate::state::subtree_sizes::SubtreeSizes;
use crate::tasks::inbox::{CoreMessage, CoreSender};
use parking_lot::{Mutex, RwLock};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use zooid_config::Extensions;
use zooid_node::ServerState;
use zooid_node::internal::{Submission, has_synchronised, runtime_slot};
use zooid_zab::DataStatus;

/// It lives in the [`ServerState`], so it must not hold a strong reference to that or to the [`Server`].
pub(crate) struct RuntimeState {
    pub core: Box<dyn CoreSender>,
    /// `None` on a standalone server.
    pub member: Option<Arc<MemberStatus>>,
    /// `None` unless the server knows the sources of its configuration.
    pub reloader: Mutex<Option<Reloader>>,
    /// `None` until the reloader has examined the access rules.
    pub access: RwLock<Option<Arc<AccessSummary>>>,
    /// The parsed extensions of the current configuration.
    pub extensions: RwLock<Arc<Extensions>>,
    /// A reconfiguration can move or close the TLS-only client port.
    pub tls_address: RwLock<Option<SocketAddr>>,
    pub events: EventLog,
    /// Unset if a program has assembled the server itself.
    pub session_history: OnceLock<SessionHistory>,
    pub open_streams: OpenStreams,
    pub subtree_sizes: SubtreeSizes,
    /// `None` unless the server keeps within the measured memory of its process.
    pub memory: Mutex<Option<MeasuredMemory>>,
}

/// The last measurement of the process's memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MeasuredMemory {
    /// How many client connections fit before the tree would lose room to them.
    pub max_connections: u64,
    /// The resident bytes by their use.
    pub uses: [(&'static str, u64); 5],
}

impl RuntimeState {
    pub(crate) fn new(
        core: impl CoreSender + 'static,
        member: Option<Arc<MemberStatus>>,
        extensions: Extensions,
        tls_address: Option<SocketAddr>,
    ) -> Box<RuntimeState> {
        Box::new(RuntimeState {
            core: Box::new(core),
            member,
            reloader: Mutex::new(None),
            access: RwLock::new(None),
            extensions: RwLock::new(extensions.into()),
            tls_address: RwLock::new(tls_address),
            events: EventLog::default(),
            session_history: OnceLock::new(),
            open_streams: OpenStreams::default(),
            subtree_sizes: SubtreeSizes::default(),
            memory: Mutex::new(None),
        })
    }

    pub(crate) fn install(self: Box<Self>, shared: &ServerState) {
        let installed = runtime_slot(shared).set(self);
        assert!(installed.is_ok(), "a ServerState belongs to one server");
    }
}

impl Server {
    #[inline]
    pub(crate) fn runtime(&self) -> &RuntimeState {
        // The slot is empty only if a program has assembled the server itself.
        let state = runtime_slot(&self.shared).get_or_init(|| self.adopt());
        state
            .downcast_ref()
            .expect("only this crate fills the slot")
    }

    pub(crate) fn extensions(&self) -> Arc<Extensions> {
        self.runtime().extensions.read().clone()
    }

    pub(crate) fn member(&self) -> Option<&MemberStatus> {
        self.runtime().member.as_deref()
    }

    /// Whether the member has not synchronised since it started, and so may have missed any change of the access rules.
    pub(crate) fn awaits_data(&self) -> bool {
        self.member().is_some() && !has_synchronised(&self.shared)
    }

    /// Waits briefly if this member has just resumed from a stall. Until it has read its connections, its status
    /// shows the role and the followers from before.
    pub(crate) async fn await_current_status(&self) {
        let history = self.member().and(self.runtime().session_history.get());
        if let Some(delay) = history.and_then(|it| it.catch_up_delay(self)) {
            tokio::time::sleep(delay).await;
        }
    }

    pub(crate) fn data_status(&self) -> Option<DataStatus> {
        self.member()?.data.lock().clone()
    }

    /// Moves the requests of one connection to the core. A core that has exited drops them.
    #[inline]
    pub(crate) fn submit(&self, requests: &mut Vec<Submission>) {
        if !requests.is_empty() {
            let message = CoreMessage::Submit(std::mem::take(requests));
            self.runtime().core.post(message);
        }
    }
}

impl Server {
    /// How many client connections the measured memory allows.
    pub(crate) fn max_connections_in_memory(&self) -> u64 {
        (self.runtime().memory.lock()).map_or(u64::MAX, |it| it.max_connections)
    }
}
