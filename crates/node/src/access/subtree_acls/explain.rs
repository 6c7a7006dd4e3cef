//! Explains which ACLs decide an operation, by running the checks of a request without counting a denial.

use super::{RequestDenials, SubtreeAcls, SubtreeCheck, SubtreeRule, denied_operation};
use crate::ServerState;
use crate::access::auth::is_administrator;
use crate::access::{acl, write_fences};
use std::sync::atomic::AtomicU64;
use zooid_proto::client::{CreateRequest, DeleteRequest, SetAclRequest, SetDataRequest};
use zooid_proto::records::{Acl, Id, perms};
use zooid_proto::reserved::{CLOSED, SYSTEM_SUBTREES, is_guarded};
use zooid_proto::{Jute, OpCode, Writer, path};
use zooid_tree::Tree;
use zooid_tree::visit::is_below;

/// Whether a client may perform one operation, and the ACLs that were checked.
pub struct AccessExplanation {
    /// Whether the client has the permission. The request can still fail for another reason.
    pub is_allowed: bool,
    /// The ACLs, in the order in which a request meets them.
    pub checks: Vec<AclCheck>,
    /// What decides instead of the ACLs.
    pub exception: Option<&'static str>,
}

/// The answer of one ACL.
pub struct AclCheck {
    /// What the ACL belongs to.
    pub source: AclSource,
    /// The path of the rule or node.
    pub path: String,
    /// The entries.
    pub acl: Vec<Acl<'static>>,
    /// Whether it grants the permission.
    pub grants: bool,
}

/// What an ACL belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AclSource {
    /// An enforced subtree ACL.
    Rule,
    /// A subtree ACL on trial. It is listed only if it would deny the operation.
    Trial,
    /// The node, or its parent for a create or delete.
    Node,
}

/// Explains the operation that needs `permission` on the node at a valid `path`. The caller must hold no lock.
pub fn explain_access(
    shared: &ServerState,
    path: &str,
    permission: i32,
    ids: &[Id<'static>],
) -> AccessExplanation {
    let (mut is_allowed, mut checks) = match shared.subtree_acls.get() {
        Some(acls) => check_rules(shared, &acls, path, permission, ids),
        None => (true, Vec::new()),
    };
    let (settings, tree) = (shared.settings(), shared.tree.read());
    let holder = match permission {
        perms::CREATE | perms::DELETE => path::parent(path),
        _ => Some(path),
    };
    if let Some((holder, node)) = holder.and_then(|it| Some((it, tree.get(it)?))) {
        let list = tree.acl(node.acl());
        let grants = acl::allows(&settings, list, permission, ids);
        is_allowed &= grants;
        checks.extend((!settings.skip_acl).then(|| AclCheck {
            source: AclSource::Node,
            path: holder.to_owned(),
            acl: match list.is_empty() {
                true => acl::open(),
                false => list.iter().cloned().map(Acl::into_owned).collect(),
            },
            grants,
        }));
    }
    let exception = if !crate::access::auth::meets_requirement(&settings, ids) {
        is_allowed = false;
        Some("the ensemble requires a login that this client lacks")
    } else if permission != perms::READ && is_guarded(path) {
        is_allowed = false;
        Some("only the commands that manage access change this node")
    } else if let Some(why) = is_allowed
        .then(|| fence_refusal(shared, &tree, path, permission, ids))
        .flatten()
    {
        is_allowed = false;
        Some(why)
    } else {
        is_administrator(ids).then_some("a super user bypasses all ACLs")
    };
    AccessExplanation {
        is_allowed,
        checks,
        exception,
    }
}

/// Says why the present fences refuse a write that the ACLs permit. A new fence depends on the data of the request.
fn fence_refusal(
    shared: &ServerState,
    tree: &Tree,
    path: &str,
    permission: i32,
    ids: &[Id<'static>],
) -> Option<&'static str> {
    if permission == perms::READ {
        return None;
    }
    let data = tree.get(CLOSED).and_then(|node| node.data());
    let fences = write_fences::subtrees(data.unwrap_or_default());
    if path != CLOSED {
        let is_fenced = fences.iter().any(|(top, _)| is_below(path, top))
            && !SYSTEM_SUBTREES.iter().any(|top| is_below(path, top));
        return is_fenced.then_some("a write fence in /zooid/closed makes it read-only");
    }
    let (settings, acls) = (shared.settings(), shared.subtree_acls.get());
    let is_denied = |(top, _): &(String, _)| {
        let mut denying = (acls.iter()).flat_map(|it| it.denying_control(&settings, top, ids));
        denying.any(|rule| !rule.is_trial)
    };
    if matches!(permission, perms::DELETE | perms::ADMIN) && fences.iter().any(is_denied) {
        return Some("a fence in it needs ADMIN from the subtree ACLs that it affects");
    }
    let may_close =
        permission == perms::ADMIN || write_fences::may_change(&settings, tree.acls(), ids);
    (!may_close).then_some("the client does not match every node ACL entry that grants writes")
}

fn check_rules(
    shared: &ServerState,
    acls: &SubtreeAcls,
    path: &str,
    permission: i32,
    ids: &[Id<'static>],
) -> (bool, Vec<AclCheck>) {
    let denials = RequestDenials::default();
    let check = SubtreeCheck {
        acls,
        settings: &shared.settings(),
        readable_region: &AtomicU64::new(0),
        ids,
        denials: &denials,
    };
    let is_allowed = match write_request(path, permission) {
        Some((op, body)) => denied_operation(&check, &shared.tree, op, &body) == Ok(None),
        None => check.may_read(path),
    };
    let describe = |rule: &SubtreeRule, grants| AclCheck {
        source: match rule.is_trial {
            true => AclSource::Trial,
            false => AclSource::Rule,
        },
        path: rule.path.clone(),
        acl: rule.acl.to_vec(),
        grants,
    };
    let granting = acls.enforced(path).filter(|_| is_allowed);
    let mut checks = Vec::from_iter(granting.map(|rule| describe(rule, true)));
    checks.extend(denials.into_rules().map(|rule| describe(&rule, false)));
    (is_allowed, checks)
}

/// Encodes the simplest write that needs a permission. Returns `None` for READ.
fn write_request(path: &str, permission: i32) -> Option<(OpCode, Vec<u8>)> {
    let (path, data, acl, version) = (Some(path.into()), None, Some(acl::open()), -1);
    let mut body = Vec::new();
    let to = &mut Writer::for_network(&mut body);
    let op = match permission {
        perms::CREATE => {
            let flags = 0;
            let request = CreateRequest {
                path,
                data,
                acl,
                flags,
            };
            request.write(to);
            OpCode::Create
        }
        perms::DELETE => {
            DeleteRequest { path, version }.write(to);
            OpCode::Delete
        }
        perms::WRITE => {
            let request = SetDataRequest {
                path,
                data,
                version,
            };
            request.write(to);
            OpCode::SetData
        }
        perms::ADMIN => {
            SetAclRequest { path, acl, version }.write(to);
            OpCode::SetAcl
        }
        _ => return None,
    };
    Some((op, body))
}
