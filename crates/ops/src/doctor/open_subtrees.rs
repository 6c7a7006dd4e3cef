//! Checks an ensemble for world-writable subtrees, for `zooid doctor`.

use zooid_client::Security;
use zooid_health::{Finding, Level, Survey};
use zooid_runtime::control::open_subtrees::OpenSubtrees;

use crate::administrator::{Administrator, CallError, MemberEndpoint};

/// Has one serving member scan its tree. That needs the `local` administrator, or a secret in `security`.
/// It writes no node, so a local administrator asks only its own member.
pub async fn scan(
    survey: &Survey,
    local: Option<Administrator>,
    security: &Security,
) -> Option<Finding> {
    let remote = || {
        security
            .administrator()
            .map(|_| Administrator::remote("", security.clone(), Vec::new()))
    };
    let admin = local.or_else(remote)?;
    let members = survey
        .serving()
        .filter_map(|(one, _)| match admin.local_member() {
            Some(own) => (own.id.is_none() || own.id == one.id).then_some(own),
            None => Some(MemberEndpoint::new(one.id, &one.address)),
        });
    let mut failure = None;
    for member in members {
        match admin.call(&member, &OpenSubtrees::default()).await {
            Ok(found) => {
                let level = if found.is_warning() {
                    Level::Risk
                } else {
                    Level::Note
                };
                let advice = "cover them with `zooid subtree-acl set`, because a new node inherits no ACL (docs/guides/access.md)";
                return Some(Finding::new(level, "ACLs", found.summary()?, advice));
            }
            Err(CallError::Unsupported) => {}
            Err(error) => failure = Some(format!("not checked: {member}: {error}")),
        }
    }
    Some(Finding::new(
        Level::Note,
        "ACLs",
        failure?,
        "correct this, and run the command again",
    ))
}
