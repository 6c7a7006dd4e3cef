//! Connects the released fields of [`Server`] to its [`RuntimeState`], in both directions.

use super::engine::{ReleasedInbox, forward};
use super::fields::ReleasedSender;
use crate::ensemble::EnsembleEngine;
use crate::ensemble::roles::RoleHistory;
use crate::ensemble::status::MemberStatus;
use crate::settings::reload::Reloader;
use crate::state::runtime_state::RuntimeState;
use crate::state::{MemberState, Server};
use crate::tasks::inbox::CoreMessage;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use tokio::sync::mpsc::{UnboundedSender, channel, unbounded_channel};
use zooid_config::{ActiveValues, Config};
use zooid_node::ServerState;
use zooid_node::internal::Submission;

/// The members whose state a program has taken, and may put in a [`Server`] of its own.
static MEMBERS: Mutex<Vec<Weak<MemberStatus>>> = Mutex::new(Vec::new());

/// The servers that a program has passed to [`enable`], by data directory.
static RELOADERS: Mutex<BTreeMap<PathBuf, Reloader>> = Mutex::new(BTreeMap::new());

/// Returns the value of [`Server::core`], which forwards to `inbox`.
pub(crate) fn sender(
    inbox: UnboundedSender<CoreMessage>,
    shared: Arc<ServerState>,
) -> ReleasedSender {
    let (sender, inputs) = unbounded_channel();
    let convert = move |request| Submission::from_released(request, &shared);
    tokio::spawn(async move { forward(inputs, &inbox, convert).await });
    sender
}

/// Allows reloading the server that will run with `config`, which was loaded together with `values`.
pub fn enable(config: &Config, values: ActiveValues) {
    (RELOADERS.lock()).insert(config.data_dir.clone(), Reloader::new(values));
}

impl Server {
    /// Derives the private state of a server that a program has assembled.
    #[cold]
    pub(crate) fn adopt(&self) -> Box<RuntimeState> {
        let member = self.ensemble.clone().map(|state| {
            let members = MEMBERS.lock();
            let mut members = members.iter().filter_map(Weak::upgrade);
            let known = members.find(|member| Arc::ptr_eq(&member.state, &state));
            known.unwrap_or_else(|| {
                Arc::new(MemberStatus {
                    dials: Default::default(),
                    wait: Default::default(),
                    view: Default::default(),
                    state,
                    data: Mutex::default(),
                    membership: Mutex::default(),
                    barriers: channel(1).0,
                    hosts: Arc::default(),
                    leadership: channel(1).0,
                })
            })
        });
        let (core, extensions) = (self.core.clone(), self.config().extensions());
        let core = ReleasedInbox(core, self.clock);
        RuntimeState::new(core, member, extensions, self.secure_address)
    }

    /// Returns the reloader that a program has enabled for this server.
    pub(crate) fn enabled_reloader(&self) -> Option<MappedMutexGuard<'_, Reloader>> {
        MutexGuard::try_map(RELOADERS.lock(), |all| all.get_mut(&self.config.data_dir)).ok()
    }

    /// Returns the current configuration.
    pub fn config(&self) -> &Config {
        self.shared.live_config.get().unwrap_or(&self.config)
    }
}

impl EnsembleEngine {
    /// Returns the status for operators, which the engine keeps up to date.
    pub fn member_state(&self) -> Arc<Mutex<MemberState>> {
        let (mut members, own) = (MEMBERS.lock(), Arc::downgrade(&self.status));
        members.retain(|member| member.strong_count() > 0 && !member.ptr_eq(&own));
        members.push(own);
        self.status.state.clone()
    }
}

impl Deref for MemberState {
    type Target = RoleHistory;

    fn deref(&self) -> &RoleHistory {
        &self.roles
    }
}

impl DerefMut for MemberState {
    fn deref_mut(&mut self) -> &mut RoleHistory {
        &mut self.roles
    }
}
