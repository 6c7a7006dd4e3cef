//! Refuses the writes to credentials, revocations and limit rules that `zooid admin` and `zooid limit` do not send.
//!
//! Those commands use ordinary requests, so that they work with the leader of every release: a create with
//! [`Rule::acl`], a single delete of any version, and the multis of [`replaced_paths`]. Only a server writes the policy.
//!
//! The price is that the same `delete` from an administrator's other client has the same effect.

use super::PrepContext;
use crate::access::acl::policy_acl;
use crate::access::administrators::{REVOKED, is_credential_path, is_revocation};
use crate::access::auth::is_administrator;
use crate::access::limit_rules::Rule;
use crate::access::policy_node::policy_writer;
use crate::writes::outstanding_changes::{OutstandingChanges, PendingNodeState};
use std::collections::BTreeSet;
use zooid_proto::client::MultiOp;
use zooid_proto::records::Acl;
use zooid_proto::reserved::{LIMITS, is_guarded, is_policy};
use zooid_proto::{ErrorCode, path};

#[inline]
pub(super) fn check_unguarded(path: &str) -> Result<(), ErrorCode> {
    match is_guarded(path) {
        true => Err(ErrorCode::NoAuth),
        false => Ok(()),
    }
}

/// The kind of request that deletes a node.
#[derive(Clone, Copy)]
pub(super) enum Removal {
    /// A single delete of any version, as the commands send it.
    Single,
    /// A multi that creates the node again. See [`replaced_paths`].
    Replacement,
    Other,
}

/// Returns the guarded nodes that a multi may delete because it ends by creating them: one limit rule, or revocations.
pub(super) fn replaced_paths(ops: &[MultiOp<'_>]) -> BTreeSet<String> {
    let paths = ops.iter().rev().map_while(|op| {
        let (MultiOp::Create(new) | MultiOp::Create2(new)) = op else {
            return None;
        };
        let path = new.path.as_deref()?;
        let is_rule = ops.len() == 2 && path::parent(path) == Some(LIMITS);
        let revokes = new.data.as_deref() == Some(REVOKED.as_bytes()) && is_credential_path(path);
        (is_rule || revokes).then(|| path.to_owned())
    });
    paths.collect()
}

/// Whether a guarded node may be created with this ACL.
pub(super) fn is_own_acl(path: &str, list: &[Acl<'_>]) -> bool {
    list == Rule::acl() || is_policy(path) && list == policy_acl()
}

impl PrepContext<'_> {
    #[cold]
    pub(super) fn may_write_guarded(&self, path: &str) -> bool {
        match is_policy(path) {
            true => self.requester.ids.contains(&policy_writer()),
            false => is_administrator(self.requester.ids),
        }
    }

    #[inline]
    pub(super) fn check_removable(
        &self,
        path: &str,
        node: &PendingNodeState,
        removal: Removal,
    ) -> Result<(), ErrorCode> {
        let is_refused = is_guarded(path)
            && match removal {
                _ if is_policy(path) => !self.may_write_guarded(path),
                Removal::Single => self.is_revocation(path, node),
                Removal::Replacement => {
                    is_credential_path(path)
                        && self.is_genuine(path)
                        && !self.is_revocation(path, node)
                }
                Removal::Other => self.is_revocation(path, node) || self.is_genuine(path),
            };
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
            Some(stored) if Some(stored.persisted().czxid) == czxid => is_revocation(&stored),
            // Of a node that is still in flight, only the length is known.
            _ => {
                is_credential_path(path)
                    && OutstandingChanges::data_len(self.tree, path, node) == REVOKED.len()
            }
        }
    }
}
