//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use zooid_client::Client;

use crate::TreeCache;

/// Like [`TreeCache::to_depth`], but also reloads periodically, to notice the changes whose events an ACL has suppressed.
/// That load suits a few servers, not every host of a fleet.
pub fn polling_cache(client: &Client, path: &str, depth: usize) -> TreeCache {
    TreeCache::start(client, path, depth, true)
}
