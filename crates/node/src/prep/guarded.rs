//! Refuses the writes to credentials, revocations and limit rules that `zooid admin` and `zooid limit` do not send.
//!
//! Those commands use ordinary requests, so that they work with the leader of every release: a create with
//! [`Rule::acl`], a single delete of any version, and the multi of [`replaces_rule`].

use super::PrepContext;
use crate::administrators::REVOKED;
use crate::limits::Rule;
use crate::outstanding_changes::{OutstandingChanges, PendingNodeState};
use zooid_proto::client::MultiOp;
use zooid_proto::reserved::{LIMITS, is_guarded};
use zooid_proto::{ErrorCode, path};

#[inline]
pub(super) fn check_unguarded(path: &str) -> Result<(), ErrorCode> {
    match is_guarded(path) {
        true => Err(ErrorCode::NoAuth),
        false => Ok(()),
    }
}

/// Whether a multi deletes one limit rule and creates it again.
pub(super) fn replaces_rule(ops: &[MultiOp<'_>]) -> bool {
    let [
        MultiOp::Delete(old),
        MultiOp::Create(new) | MultiOp::Create2(new),
    ] = ops
    else {
        return false;
    };
    old.path == new.path && old.path.as_deref().and_then(path::parent) == Some(LIMITS)
}

impl PrepContext<'_> {
    /// Checks the deletion of a node. `is_command` says that the request has the form that the commands send.
    #[inline]
    pub(super) fn check_removable(
        &self,
        path: &str,
        node: &PendingNodeState,
        is_command: bool,
    ) -> Result<(), ErrorCode> {
        let is_refused = is_guarded(path)
            && self.is_genuine(path)
            && (!is_command || self.is_revocation(path, node));
        match is_refused {
            true => Err(ErrorCode::NoAuth),
            false => Ok(()),
        }
    }

    /// Whether a guarded node and its guarded ancestors have their ACL. Another leader lets clients create other
    /// nodes there, which the commands must be able to clear away.
    fn is_genuine(&self, path: &str) -> bool {
        let lineage = std::iter::successors(Some(path), |path| path::parent(path));
        lineage.take_while(|path| is_guarded(path)).all(|path| {
            self.existing(path)
                .is_ok_and(|node| OutstandingChanges::acl(self.tree, &node) == Rule::acl())
        })
    }

    fn is_revocation(&self, path: &str, node: &PendingNodeState) -> bool {
        let czxid = node.stat.map(|stat| stat.czxid);
        match self.tree.get(path) {
            Some(stored) if Some(stored.persisted().czxid) == czxid => {
                stored.data() == Some(REVOKED.as_bytes())
            }
            // Of a node that is still in flight, only the length is known.
            _ => OutstandingChanges::data_len(self.tree, path, node) == REVOKED.len(),
        }
    }
}
