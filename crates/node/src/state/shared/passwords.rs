//! Reports the state of a server's session passwords.

use super::ServerState;
use crate::clients::sessions::passwords::{PasswordState, has_secret_password};
use std::sync::atomic::Ordering::Relaxed;

impl ServerState {
    /// Whether they do not, because this member could not commit a secret.
    pub fn is_missing_session_secret(&self) -> bool {
        let state = self.password_state();
        state.is_enabled() && state.is_waived && !state.has_secret
    }

    /// What decides the passwords of this server's sessions.
    pub fn password_state(&self) -> PasswordState {
        self.sessions.passwords.state()
    }

    /// The number of global sessions that began with a secret password.
    pub fn secret_sessions(&self) -> usize {
        let tree = self.tree.read();
        let ids = tree.sessions().keys();
        ids.filter(|&&id| has_secret_password(id)).count()
    }

    /// How many of those are connected to this server, and have received their public password.
    pub fn reconnected_sessions(&self) -> usize {
        if !self.password_state().issues_only_public() {
            return 0;
        }
        // The connections from before the change have a cause.
        let mut ids = Vec::from_iter(
            (self.handles.read().values())
                .filter(|handle| handle.close_cause.get().is_none())
                .map(|handle| handle.counters.session.load(Relaxed)),
        );
        let tree = self.tree.read();
        ids.retain(|id| has_secret_password(*id) && tree.sessions().contains_key(id));
        ids.len()
    }

    /// The password with which a session is resumed.
    pub fn session_password(&self, id: i64) -> [u8; 16] {
        self.sessions.passwords.of(id).unwrap_or_default()
    }
}
