//! Reads the log ahead of a reader of old changes, to find the ACLs that denied it access later.

use super::acl_index::{parent, path_hash};
use super::error::StreamError;
use super::restrictions::{ReadRestrictions, RestrictedAcl};
use super::source::LogCursor;
use super::subscription::Subscription;
use crate::api::visibility::ReadPermissions;
use std::sync::Arc;
use zooid_history::{EffectKind, NodeEffect, effects};
use zooid_node::Settings;
use zooid_proto::records::Acl;
use zooid_proto::txn::LogEntry;

/// Bytes of log that one step reads. Other readers get the thread between steps.
const STEP_BYTES: usize = 4 << 20;

/// Restrictions that are kept for one reader, at about 100 bytes each.
const MAX_RESTRICTIONS: usize = 100_000;

pub(super) struct AclLookahead {
    cursor: LogCursor,
    subscription: Subscription,
    /// Stands for every ACL that denies this reader.
    denied: RestrictedAcl,
    pub(super) restrictions: ReadRestrictions,
}

impl AclLookahead {
    pub(super) fn new(cursor: LogCursor, subscription: Subscription) -> AclLookahead {
        AclLookahead {
            cursor,
            subscription,
            denied: Some(Arc::new([Acl::new(0, "world", "anyone")])),
            restrictions: ReadRestrictions::default(),
        }
    }

    /// Reads one step. Returns whether it has reached the last committed transaction.
    pub(super) fn advance(&mut self, settings: &Arc<Settings>) -> Result<bool, StreamError> {
        let mut bytes = 0;
        while bytes < STEP_BYTES {
            match self.cursor.next() {
                Ok(None) => return Ok(true),
                Ok(Some(append)) => {
                    bytes += append.payload.len();
                    self.record(settings, &LogEntry::decode(&append.payload)?);
                }
                // The reader itself ends at the gap, but restrictions after it still apply.
                Err(StreamError::Missing {
                    backup_error: None, ..
                }) => self.restrictions.gap(),
                Err(error) => return Err(error),
            }
            if self.restrictions.len() > MAX_RESTRICTIONS {
                return Err(StreamError::Failed(format!(
                    "more than {MAX_RESTRICTIONS} nodes became unreadable to this reader after its cursor: start later, \
                     narrow the prefix, or log in as a user who may read them"
                )));
            }
        }
        Ok(false)
    }

    fn record(&mut self, settings: &Arc<Settings>, entry: &LogEntry<'_>) {
        let Subscription { prefixes, ids, .. } = &self.subscription;
        for NodeEffect { path, kind, .. } in effects(entry, &()) {
            let path = &*path;
            if self.subscription.prefix_of(path).is_none()
                && !prefixes.iter().any(|prefix| parent(prefix) == path)
            {
                continue;
            }
            match kind {
                EffectKind::SetAcl { acl, .. } => {
                    let is_denied = !ReadPermissions::new(settings.clone(), ids).allows(acl);
                    let acl = self.denied.clone().filter(|_| is_denied);
                    (self.restrictions).set_acl(path_hash(path), entry.header.zxid, acl);
                }
                EffectKind::Create { .. } => {
                    self.restrictions.create(path_hash(path));
                }
                _ => {}
            }
        }
    }
}
