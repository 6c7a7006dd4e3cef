//! `GET /v1/subtree-acl`: the rules that cover a path.

use crate::api::visibility::ReadPermissions;
use serde::Serialize;
use utoipa::ToSchema;
use zooid_model::api::AclEntry;
use zooid_node::SubtreeRule;
use zooid_node::acl::masked;
use zooid_runtime::Server;

/// The subtree ACLs that cover a path.
#[derive(Serialize, ToSchema)]
pub(crate) struct CoveringRules {
    /// The enforced rule and the trial, as far as they exist.
    rules: Vec<CoveringRule>,
}

/// A subtree ACL.
#[derive(Serialize, ToSchema)]
pub(crate) struct CoveringRule {
    /// The top of its subtree.
    path: String,
    /// Whether its denials are only counted.
    trial: bool,
    /// Its entries, without password hashes; null if the caller may not read the subtree.
    #[schema(required)]
    acl: Option<Vec<AclEntry>>,
}

pub(super) fn covering(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    path: &str,
) -> CoveringRules {
    let may_read = visibility.may_reach(path, path);
    let describe = |rule: &SubtreeRule| CoveringRule {
        path: rule.path.clone(),
        trial: rule.is_trial,
        acl: may_read.then(|| masked(&rule.acl).iter().map(AclEntry::from).collect()),
    };
    let acls = server.shared.subtree_acls();
    let rules = (acls.iter()).flat_map(|acls| [acls.enforced(path), acls.trial(path)]);
    CoveringRules {
        rules: rules.flatten().map(describe).collect(),
    }
}
