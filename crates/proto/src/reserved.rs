//! The paths under which Zooid stores its own state in the tree.

/// The parent of the state of links.
pub const ROOT: &str = "/zooid";
/// Lists the subtrees whose writes are fenced, one per line.
pub const CLOSED: &str = "/zooid/closed";
/// Holds a random ID by which links recognise the ensemble.
pub const ID: &str = "/zooid/id";
/// Has one child per link, with its checkpoint and status.
pub const LINKS: &str = "/zooid/links";
/// Has one child per rule of `zooid limit`. It is not below [`ROOT`], which any client could occupy
/// with an ephemeral node.
pub const LIMITS: &str = "/zookeeper/limits";
/// Has one child per stored or revoked administrator credential.
pub const ADMINISTRATORS: &str = "/zookeeper/administrators";
/// A virtual node: `true` or `false`, for whether the server enforces hard quotas.
pub const ENFORCE_QUOTA: &str = "/zooid/enforce-quota";
/// The subtrees that are never replicated or fenced.
pub const SYSTEM_SUBTREES: [&str; 2] = [ROOT, "/zookeeper"];

/// Has one child, which holds the replicated users and settings.
pub const POLICY: &str = "/zookeeper/policy";
/// That child in a first policy that has only the secret. A server creates it by itself, so the data does not count as used.
pub const INITIAL_POLICY: &str = "/zookeeper/policy/initial";
/// Begins that child's data.
pub const POLICY_MAGIC: &[u8; 4] = b"\0ZPL";

/// Whether `path` is in the subtree of the credentials, the limit rules or the policy. Only the commands that manage
/// access change those.
#[inline]
pub fn is_guarded(path: &str) -> bool {
    path.starts_with("/zookeeper/")
        && [LIMITS, ADMINISTRATORS, POLICY]
            .iter()
            .any(|top| is_within(path, top))
}

#[inline]
pub(crate) fn is_within(path: &str, top: &str) -> bool {
    (path.strip_prefix(top)).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a path is that of the policy, or below it.
#[inline]
pub fn is_policy(path: &str) -> bool {
    is_within(path, POLICY)
}
