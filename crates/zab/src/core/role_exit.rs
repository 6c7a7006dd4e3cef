//! Ends a role with the cause that operators see.

use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};

impl PeerContext {
    /// Like [`PeerContext::leave`], which reports [`ElectionCause::Other`].
    pub(crate) fn leave_for(
        &mut self,
        cause: ElectionCause,
        next: NextRole,
        why: impl std::fmt::Display,
    ) {
        if self.next_role.is_none() {
            self.elections.pending_cause = Some(cause);
            self.leave(next, why);
        }
    }
}
