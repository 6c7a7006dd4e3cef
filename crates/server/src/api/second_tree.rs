//! Limits the trees that the API builds beside the live one.

use zooid_history::SizeLimit;
use zooid_node::ServerState;
use zooid_runtime::resources::memory_limit;
use zooid_tree::Tree;

/// The most bytes of paths, data, ACLs and sessions in a second tree.
const MAX_BYTES: usize = 256 << 20;

/// The size that a second tree may grow to. It is lower on a server with little memory.
pub(super) fn limit(max_nodes: usize) -> SizeLimit {
    SizeLimit {
        nodes: max_nodes,
        bytes: memory_limit::at_most(MAX_BYTES, 4) as i64,
    }
}

/// The size of a second tree that can be built now.
pub(super) fn limit_now(shared: &ServerState, max_nodes: usize) -> SizeLimit {
    within(limit(max_nodes), shared.free_memory())
}

/// The nodes and their contents each get half of the free memory.
fn within(limit: SizeLimit, free_bytes: u64) -> SizeLimit {
    let half = free_bytes / 2;
    SizeLimit {
        nodes: (half / Tree::leaf_bytes(0, 0)).min(limit.nodes as u64) as usize,
        bytes: half.min(limit.bytes as u64) as i64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_small_nodes_are_limited_by_the_free_memory() {
        let most = limit(2_000_000);
        assert_eq!(within(most, u64::MAX), most);
        let SizeLimit { nodes, bytes } = within(most, 100 << 20);
        assert!(nodes > 400_000);
        assert!(nodes as u64 * Tree::leaf_bytes(0, 0) + bytes as u64 <= 100 << 20);
    }
}
