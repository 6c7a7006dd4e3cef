//! Determines how much memory this process may use. The kernel kills a process at its container's
//! limit, so buffers for slow readers must stay well below it.

use crate::platform;
use std::sync::{LazyLock, OnceLock};
use zooid_config::Config;
use zooid_node::capacity::default_max_tree_bytes;

/// The allocator's function that returns freed memory to the system.
pub(crate) static MEMORY_RELEASE: OnceLock<fn()> = OnceLock::new();

/// Returns `wanted` bytes, capped at `1 / parts` of the memory limit.
pub fn at_most(wanted: usize, parts: u64) -> usize {
    static MEMORY: LazyLock<u64> = LazyLock::new(|| platform::memory_limit().unwrap_or(u64::MAX));
    let part = usize::try_from(*MEMORY / parts).unwrap_or(usize::MAX);
    wanted.min(part)
}

/// Returns how many concurrent HTTP data requests fit in memory.
pub fn for_http() -> usize {
    at_most(usize::MAX, 4) / zooid_http::BYTES_PER_REQUEST
}

/// Less freed memory is not worth a purge of the allocator.
const MIN_RELEASED_BYTES: usize = 8 << 20;

/// Returns memory to the operating system after `bytes` were freed. The limits already offer that
/// memory to the tree and to other clients, whose threads could not reuse it.
pub(crate) fn release_freed(bytes: usize) {
    if bytes >= MIN_RELEASED_BYTES
        && let Some(&release) = MEMORY_RELEASE.get()
    {
        tokio::task::spawn_blocking(release);
    }
}

/// Returns the memory that the tree and the watches share. A `maxTreeBytes` above its default, or
/// none, promises no more memory.
pub(crate) fn for_tree_and_watches(config: &Config) -> u64 {
    let default = platform::memory_limit().map_or(u64::MAX, default_max_tree_bytes);
    for_tree(config).map_or(default, |bytes| bytes.min(default))
}

/// Returns the memory for the tree, or `None` if it is unlimited.
pub(crate) fn for_tree(config: &Config) -> Option<u64> {
    let default = || platform::memory_limit().map(default_max_tree_bytes);
    let limit = config.max_tree_bytes.or_else(default);
    limit.filter(|&bytes| bytes > 0)
}
