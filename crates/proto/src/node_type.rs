//! Defines Zooid's extension of `getACL` that also reveals a node's type, which a `Stat` hides.
//!
//! A server accepts the opcode only from a connection that has read [`FEATURES`](crate::paging::FEATURES).

use crate::jute::List;
use crate::records::{Acl, Stat};

/// The line of [`FEATURES`](crate::paging::FEATURES) that announces [`GET_ACL_AND_TYPE`].
pub const NODE_TYPE_FEATURE: &str = "node_type";

/// The opcode. Its request and its permissions are those of `getACL`.
pub const GET_ACL_AND_TYPE: i32 = 9001;

records! {
    /// Reply to [`GET_ACL_AND_TYPE`]. It begins with the reply to `getACL`.
    GetAclAndTypeResponse<'a> {
        /// The ACL.
        acl: List<Acl<'a>>,
        /// The node's stat.
        stat: Stat,
        /// The [flags](crate::client::create_mode) that create such a node. They are never sequential.
        flags: i32,
        /// The time to live, or 0.
        ttl_ms: i64,
    }
}
