//! Explains what a named client may do with a node, and lists the clients that the subtree ACLs have denied.

use super::operation::{Caller, Operation};
use super::policy_view::{AclEntry, DenialView};
use crate::Server;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use zooid_node::{AccessExplanation, AclSource, assumed_identities, explain_access};
use zooid_proto::path;
use zooid_proto::records::{Acl, perms};
use zooid_proto::reserved::SYSTEM_SUBTREES;
use zooid_tree::visit::is_below;

/// Keeps a reply well below the size that a command accepts.
const MAX_DENIED_CLIENTS: usize = 10_000;

/// The operations on a node, with the permission that each needs.
pub const NODE_OPERATIONS: [(&str, i32); 5] = [
    ("read", perms::READ),
    ("write", perms::WRITE),
    ("create", perms::CREATE),
    ("delete", perms::DELETE),
    ("set-acl", perms::ADMIN),
];

/// Returns an [`AccessReport`].
#[derive(Serialize, Deserialize)]
pub struct CheckAccess {
    /// The node, which need not exist.
    pub path: String,
    /// The scheme and the ID of each of the client's identities.
    pub identities: Vec<(String, String)>,
}

/// What a client may do with a node.
#[derive(Serialize, Deserialize)]
pub struct AccessReport {
    /// Whether the member is part of a quorum, and so has current data.
    pub is_running: bool,
    /// One for each of [`NODE_OPERATIONS`]. The root has no create and delete.
    pub decisions: Vec<AccessDecision>,
    /// What else can change the outcome of a request.
    pub notes: Vec<String>,
}

/// Whether a client may perform one operation.
#[derive(Serialize, Deserialize)]
pub struct AccessDecision {
    /// A name from [`NODE_OPERATIONS`].
    pub operation: String,
    /// Whether the client has the permission.
    pub is_allowed: bool,
    /// The ACLs that were checked.
    pub checks: Vec<CheckedAcl>,
    /// What decides instead of them.
    pub exception: Option<String>,
}

/// The answer of one ACL.
#[derive(Serialize, Deserialize)]
pub struct CheckedAcl {
    /// What the ACL belongs to.
    pub kind: AclKind,
    /// The path of the rule or node.
    pub path: String,
    /// The entries.
    pub acl: Vec<AclEntry>,
    /// Whether it grants the permission.
    pub grants: bool,
}

/// What an ACL belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AclKind {
    /// An enforced subtree ACL.
    Rule,
    /// A subtree ACL on trial, which would deny the operation.
    Trial,
    /// A node.
    Node,
}

impl AccessDecision {
    fn of(operation: &str, explanation: AccessExplanation) -> AccessDecision {
        let checks = explanation.checks.into_iter().map(|check| CheckedAcl {
            kind: match check.source {
                AclSource::Rule => AclKind::Rule,
                AclSource::Trial => AclKind::Trial,
                AclSource::Node => AclKind::Node,
            },
            path: check.path,
            acl: check.acl.iter().map(AclEntry::of).collect(),
            grants: check.grants,
        });
        AccessDecision {
            operation: operation.to_owned(),
            is_allowed: explanation.is_allowed,
            checks: checks.collect(),
            exception: explanation.exception.map(str::to_owned),
        }
    }
}

impl Operation for CheckAccess {
    const NAME: &'static str = "checkAccess";
    type Reply = AccessReport;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<AccessReport, String> {
        let (shared, path) = (&*server.shared, self.path.as_str());
        path::validate(path).map_err(|error| format!("invalid path {path:?}: {error}"))?;
        let operations = NODE_OPERATIONS.into_iter().filter(|&(_, permission)| {
            path != "/" || !matches!(permission, perms::CREATE | perms::DELETE)
        });
        // A client without identities meets every ACL that could expect one.
        let unnamed =
            (operations.clone()).flat_map(|it| explain_access(shared, path, it.1, &[]).checks);
        let mut entries = Vec::from_iter(unnamed.flat_map(|check| check.acl));
        let acls = shared.subtree_acls();
        // An enforced rule that denies it hides the trial.
        let trial = acls.as_ref().and_then(|it| it.trial(path));
        entries.extend(trial.iter().flat_map(|rule| rule.acl.iter().cloned()));
        let mut ids = Vec::new();
        for (scheme, name) in &self.identities {
            let named = Acl::new(0, scheme, name).id;
            ids.extend(assumed_identities(&shared.settings(), &named, &entries)?);
        }
        let decisions = Vec::from_iter(operations.map(|(operation, permission)| {
            AccessDecision::of(operation, explain_access(shared, path, permission, &ids))
        }));

        let mut notes = Vec::new();
        if shared.tree.read().get(path).is_none() {
            notes.push(format!(
                "there is no node {path}, so it has no ACL of its own"
            ));
        }
        if shared.settings().skip_acl {
            notes.push("skipACL disables the ACLs of nodes".to_owned());
        }
        if entries.iter().any(|it| it.id.scheme() == "ip")
            && !ids.iter().any(|it| it.scheme() == "ip")
        {
            notes.push(
                "an ACL has entries for addresses: add the client's as ip:ADDRESS".to_owned(),
            );
        }
        if let Some(top) = SYSTEM_SUBTREES.iter().find(|top| is_below(path, top)) {
            notes.push(format!(
                "a write below {top} that affects other subtrees, such as a fence, needs their permissions too"
            ));
        }
        Ok(AccessReport {
            is_running: shared.is_running(),
            decisions,
            notes,
        })
    }
}

/// Returns the [`MemberDenials`].
#[derive(Serialize, Deserialize)]
pub struct ListDenials {}

/// The requests that a member's rules have denied since it started, or since the rule changed.
#[derive(Serialize, Deserialize)]
pub struct MemberDenials {
    /// The most recent clients of each rule, the latest first.
    pub clients: Vec<DeniedClient>,
    /// The requests of the other clients.
    pub other_requests: u64,
}

/// The requests of one client that one rule has denied.
#[derive(Serialize, Deserialize)]
pub struct DeniedClient {
    /// The path of the rule.
    pub rule: String,
    /// Whether the rule has only counted them.
    pub is_trial: bool,
    /// Their number.
    pub requests: u64,
    /// The last of them.
    pub last: DenialView,
}

impl Operation for ListDenials {
    const NAME: &'static str = "listDenials";
    type Reply = MemberDenials;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<MemberDenials, String> {
        let (acls, now_ms) = (server.shared.subtree_acls(), server.clock.now().mono_ms);
        let (mut clients, mut requests) = (Vec::new(), 0);
        for rule in acls.iter().flat_map(|acls| acls.rules()) {
            let (total, recent) = rule.denied_clients();
            requests += total;
            clients.extend(recent.into_iter().map(|(last, requests)| DeniedClient {
                rule: rule.path.clone(),
                is_trial: rule.is_trial,
                requests,
                last: DenialView::of(last, now_ms),
            }));
        }
        clients.sort_by_key(|it| it.last.age_seconds);
        clients.truncate(MAX_DENIED_CLIENTS);
        Ok(MemberDenials {
            other_requests: requests - clients.iter().map(|it| it.requests).sum::<u64>(),
            clients,
        })
    }
}
