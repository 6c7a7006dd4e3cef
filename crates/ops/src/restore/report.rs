//! Describes the progress and the result of a restore into a running ensemble.

use serde::Serialize;
use zooid_client::{Client, ErrorCode, perms};

/// A difference that a restore removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The node is created.
    Create {
        /// The length of its data.
        bytes: usize,
    },
    /// The node's data, its ACL or both are replaced.
    Update {
        /// The current and the restored length, if the data differs.
        data: Option<(usize, usize)>,
        /// Whether the ACL differs.
        acl: bool,
    },
    /// The node's sequence counter is raised.
    RaiseCounter {
        /// The number that its next sequential child gets.
        next: u32,
    },
    /// The node is deleted.
    Delete,
}

/// Why a node is left in a state that differs from the restore point.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SkipReason {
    /// It is not in the backup, and belongs to a live session.
    #[error("kept: it is an ephemeral node of a live session")]
    Ephemeral,
    /// It is not in the backup, and new nodes are to be kept.
    #[error("kept as requested: it is not in the backup")]
    KeepNew,
    /// It is `/zooid`. Rolling it back would undo switchovers and change the ensemble's ID.
    #[error("not restored: it is Zooid's own state for links and write fences")]
    ZooidState,
    /// A live session has an ephemeral node at the path of a persistent one.
    #[error("it is now an ephemeral node of a live session")]
    EphemeralConflict,
    /// Another client wrote to it after the restore began.
    #[error("another client changed it during the restore")]
    ConcurrentWrite,
    /// This client does not have a permission.
    #[error(
        "missing {permission} permission on {path}, which {holders} has: authenticate with --auth or the login options"
    )]
    Denied {
        /// The permission's name.
        permission: &'static str,
        /// The node whose ACL applies.
        path: String,
        /// Who has the permission.
        holders: String,
    },
    /// The leader cannot raise the counter in one transaction, and it would take too many steps.
    #[error(
        "its sequence counter was {wanted} and is now {current}: raising it that far needs a leader that runs Zooid"
    )]
    CounterTooFar {
        /// The counter after the restore.
        current: u32,
        /// The counter at the restore point.
        wanted: u32,
    },
    /// The counter was in the last quarter of its range, and this client is no administrator.
    #[error(
        "its sequence counter was {wanted} and is now {current}: raising it that far needs an administrator or the super user"
    )]
    CounterNeedsAdministrator {
        /// The counter after the restore.
        current: u32,
        /// The counter at the restore point.
        wanted: u32,
    },
    /// The server rejected the write for another reason.
    #[error("{}", explain(*.0))]
    Rejected(Option<ErrorCode>),
}

/// What a raise of a sequence counter in one transaction needs on the parent.
pub(super) const JUMP_PERMISSIONS: i32 = perms::ADMIN | perms::CREATE | perms::DELETE;

fn explain(code: Option<ErrorCode>) -> String {
    match code {
        Some(ErrorCode::InvalidAcl) => {
            "the server does not know a scheme in its ACL: enable that scheme first".to_owned()
        }
        Some(ErrorCode::Unimplemented) => {
            "the server does not allow TTL nodes: set extendedTypesEnabled=true".to_owned()
        }
        Some(ErrorCode::QuotaExceeded) => {
            "it would exceed a quota, or the disk or memory is full".to_owned()
        }
        code => format!(
            "the server rejected it: {}",
            code.map_or("unknown error", ErrorCode::name)
        ),
    }
}

impl SkipReason {
    /// Returns whether the restore is incomplete because of this node.
    pub fn is_failure(&self) -> bool {
        !matches!(
            self,
            SkipReason::Ephemeral | SkipReason::KeepNew | SkipReason::ZooidState
        )
    }

    /// Returns [`SkipReason::Denied`] with the identities that have the `required` permission bits.
    pub(super) async fn denied(client: &Client, path: &str, required: i32) -> SkipReason {
        let permission = match required {
            perms::READ => "READ",
            perms::WRITE => "WRITE",
            perms::CREATE => "CREATE",
            perms::DELETE => "DELETE",
            perms::ADMIN => "ADMIN",
            JUMP_PERMISSIONS => "ADMIN (with CREATE and DELETE)",
            _ => "CREATE and DELETE",
        };
        let holders = client.get_acl(path).await.map(|(acl, _)| {
            let entries = acl
                .iter()
                .filter(|entry| entry.perms & required == required);
            let names = entries.map(|entry| {
                // A digest ID ends with a password hash.
                let user = entry.id.name().split(':').next().unwrap_or_default();
                format!("{}:{user}", entry.id.scheme())
            });
            names.collect::<Vec<_>>().join(", ")
        });
        let holders = match holders {
            Ok(names) if names.is_empty() => "only the super user".to_owned(),
            Ok(names) => names,
            Err(_) => "its owner or the super user".to_owned(),
        };
        SkipReason::Denied {
            permission,
            path: path.to_owned(),
            holders,
        }
    }
}

/// The progress of a restore.
#[derive(Debug)]
pub enum Event<'a> {
    /// This many live nodes have been compared so far.
    Compared(u64),
    /// A change to the node at this path was applied, or would be in a dry run.
    Changed(&'a str, &'a Change),
    /// The node at this path is left as it is.
    Skipped(&'a str, &'a SkipReason),
    /// The subtree ACL for this path was installed, or would be in a dry run.
    Protected(&'a str),
    /// The connection was lost. The comparison starts again.
    Reconnecting,
}

/// The totals of a restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Nodes created.
    pub created: u64,
    /// Nodes whose data or ACL was replaced.
    #[serde(rename = "altered")]
    pub updated: u64,
    /// Nodes deleted.
    #[serde(rename = "removed")]
    pub deleted: u64,
    /// Sequence counters raised.
    #[serde(rename = "counted")]
    pub counters_raised: u64,
    /// Ephemeral nodes of the restore point, which are not restored.
    #[serde(rename = "ephemeral_left_out")]
    pub ephemerals_omitted: u64,
    /// Nodes that were left as they are on purpose.
    pub kept: u64,
    /// Nodes that could not be restored.
    #[serde(rename = "refused")]
    pub failed: u64,
    /// Changes that were not attempted because they depend on a failed one.
    #[serde(rename = "not_tried")]
    pub blocked: u64,
    /// Whether the deletions need [`allow_deletes`](super::LiveOptions::allow_deletes).
    pub mass_delete: bool,
}

impl Summary {
    /// Returns the number of changes.
    pub fn changes(&self) -> u64 {
        self.created + self.updated + self.deleted + self.counters_raised
    }
}

/// Counts events and forwards them to the caller.
pub(super) struct Reporter<'a> {
    pub(super) summary: Summary,
    pub(super) on_event: &'a mut dyn FnMut(Event<'_>),
}

impl Reporter<'_> {
    pub(super) fn changed(&mut self, path: &str, change: &Change) {
        *match change {
            Change::Create { .. } => &mut self.summary.created,
            Change::Update { .. } => &mut self.summary.updated,
            Change::RaiseCounter { .. } => &mut self.summary.counters_raised,
            Change::Delete => &mut self.summary.deleted,
        } += 1;
        (self.on_event)(Event::Changed(path, change));
    }

    pub(super) fn skipped(&mut self, path: &str, reason: &SkipReason) {
        match reason.is_failure() {
            true => self.summary.failed += 1,
            false => self.summary.kept += 1,
        }
        (self.on_event)(Event::Skipped(path, reason));
    }

    /// Resets the totals that the next comparison counts again. Applied changes remain counted.
    pub(super) fn reconnecting(&mut self) {
        let summary = &mut self.summary;
        (
            summary.ephemerals_omitted,
            summary.kept,
            summary.failed,
            summary.blocked,
        ) = (0, 0, 0, 0);
        (self.on_event)(Event::Reconnecting);
    }
}
