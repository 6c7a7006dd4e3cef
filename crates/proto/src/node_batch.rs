//! Defines Zooid's extension that reads many nodes in one request.
//!
//! A server accepts the opcode only from a connection that has read [`FEATURES`](crate::paging::FEATURES).

use crate::jute::{Buf, List, Str};
use crate::records::{Acl, Stat};

/// The line of [`FEATURES`](crate::paging::FEATURES) that announces [`READ_NODES`].
pub const READ_NODES_FEATURE: &str = "read_nodes";

/// The opcode. Each node needs READ. The reply has, for each of the first paths, a boolean that says whether the node
/// exists, and then its [`BatchNode`]. It ends at a size limit or before an unreadable node. If that is the first one, the
/// request fails.
pub const READ_NODES: i32 = 9002;

records! {
    /// Body of [`READ_NODES`].
    ReadNodesRequest<'a> {
        /// The first path, to which statistics attribute the request.
        first: Str<'a>,
        /// The other paths.
        others: List<Str<'a>>,
        /// Longer data is omitted. With -1, all data is.
        max_data_length: i32,
        /// Whether to return ACLs.
        with_acl: bool,
        /// Whether to return the names of children.
        with_children: bool,
    }

    /// One node in the reply to [`READ_NODES`].
    BatchNode<'a> {
        /// The node's stat.
        stat: Stat,
        /// The [flags](crate::client::create_mode) that create such a node. They are never sequential.
        flags: i32,
        /// The time to live, or 0.
        ttl_ms: i64,
        /// Null if it was not requested, or equals the previous node's.
        acl: List<Acl<'a>>,
        /// Null if it is null or omitted.
        data: Buf<'a>,
        /// Unsorted. Null if they were not requested, or exceed a page.
        children: List<Str<'a>>,
    }
}
