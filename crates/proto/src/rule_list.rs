//! Defines the virtual node through which a copy or a link learns an ensemble's subtree ACLs.

use crate::jute::List;
use crate::records::Acl;
use std::borrow::Cow;

/// Holds a [`RuleList`], and has the `czxid` 0. Its parent is guarded, so no client can store a node in its place.
pub const RULE_LIST: &str = "/zookeeper/policy/subtree-acls";

records! {
    /// The data of [`RULE_LIST`].
    RuleList<'a> {
        /// The enforced rules by path. Null if they do not fit in a reply.
        rules: List<ListedRule<'a>>,
    }

    /// An enforced subtree ACL.
    ListedRule<'a> {
        /// The top of its subtree.
        path: Cow<'a, str>,
        /// Its entries, with password hashes only for an administrator. Null if it does not grant READ to the caller.
        acl: List<Acl<'a>>,
    }
}
