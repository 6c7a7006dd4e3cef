//! Finds the connected clients whose access a change of settings or users ends.
//!
//! An identity of the scheme [`SUPER`] bypasses ACLs. Its name is empty for a *super user* from the reloadable settings `superDigest`
//! and `superUser`. It has a name for an *administrator*, who has logged in with a Zooid credential, and for the X.509 super user.
//! The *requirement* is that a client has an identity of one of the enforced schemes, if there are any.

use super::ServerState;
use crate::Settings;
use crate::access::auth::{SUPER, Scheme, meets_requirement};
use crate::clients::handle::ConnHandle;
use crate::clients::handle::close_cause::ACCESS_CHANGED;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use zooid_proto::records::Id;

/// The access rules before and after a reload.
pub struct AccessChange<'a> {
    /// The settings before.
    pub old: &'a Settings,
    /// The settings after.
    pub new: &'a Settings,
    /// The SASL users that no longer exist.
    pub removed_users: &'a BTreeSet<String>,
}

impl AccessChange<'_> {
    /// The connections whose clients could not connect again.
    pub fn locked_out(&self, shared: &ServerState) -> Vec<Arc<ConnHandle>> {
        connections(shared, |ids| self.locks_out(ids))
    }

    /// Closes the connections that are locked out, or whose super user may no longer be one.
    pub fn disconnect(&self, shared: &ServerState) {
        let (old, new) = (self.old, self.new);
        let has_same_super_users = old.super_digest == new.super_digest
            && old.auth.sasl_super_users == new.auth.sasl_super_users;
        // The identity does not record which setting has granted it, so all such clients must log in again.
        let is_stale =
            |id: &Id<'_>| !has_same_super_users && id.scheme() == SUPER && id.name().is_empty();
        for handle in connections(shared, |ids| {
            self.locks_out(ids) || ids.iter().any(is_stale)
        }) {
            handle.disconnect_for(ACCESS_CHANGED);
        }
    }

    /// Whether a client with these identities no longer meets the requirement, or loses one of them.
    fn locks_out(&self, ids: &[Id<'_>]) -> bool {
        // A named `SUPER` identity does not come from the reloadable super user settings or from a SASL user, so its client stays.
        let is_named_super = |id: &Id<'_>| id.scheme() == SUPER && !id.name().is_empty();
        if ids.iter().any(is_named_super) {
            return false;
        }
        let is_revoked = |id: &Id<'_>| {
            // A scheme is on if the settings have an authentication provider for it.
            let [was_on, is_on] =
                [self.old, self.new].map(|it| Scheme::by_name(it, id.scheme()).is_some());
            let is_scheme_disabled = was_on && !is_on;
            let is_user_removed = id.scheme() == "sasl" && self.removed_users.contains(id.name());
            is_scheme_disabled || is_user_removed
        };
        // A client that did not meet the old requirement is still logging in, so it has no access to lose.
        let fails_new_requirement =
            meets_requirement(self.old, ids) && !meets_requirement(self.new, ids);
        fails_new_requirement || ids.iter().any(is_revoked)
    }
}

/// The client connections that have a session and whose identities match, in the order of their addresses.
///
/// It skips in-process sessions, which have no socket. A connection that is still in its handshake has the session ID 0.
pub(super) fn connections(
    shared: &ServerState,
    matches: impl Fn(&[Id<'static>]) -> bool,
) -> Vec<Arc<ConnHandle>> {
    let mut handles = Vec::from_iter(shared.handles.read().values().cloned());
    handles.retain(|handle| {
        handle.has_socket()
            && handle.counters.session.load(Relaxed) != 0
            && matches(&handle.identities())
    });
    handles.sort_by_key(|handle| handle.peer);
    handles
}
