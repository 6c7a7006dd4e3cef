//! Keeps a command that loads a tree from using the last free memory, for which the kernel would kill a member.

use crate::platform::{self, FreeMemory};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use zooid_proto::Compression;
use zooid_proto::records::Acl;
use zooid_store::snapshot::{SnapshotNode, SnapshotSink, read_file};
use zooid_store::{DataDirs, OsFileSystem};
use zooid_tree::Tree;

/// A twelfth of the limit and this much remain for a member's requests and for program code.
const BASE_RESERVE_BYTES: u64 = 16 << 20;
const MAX_RESERVE_BYTES: u64 = 512 << 20;

/// The next measurement comes before growth at this rate could use the free memory.
const MAX_GROWTH_PER_MS: u64 = 8 << 20;
const MAX_INTERVAL_MS: u64 = 200;

/// A tree takes at most these multiples of its snapshot's length.
const MAX_PLAIN_EXPANSION: u64 = 2;
const MAX_COMPRESSED_EXPANSION: u64 = 64;

/// A command needs more memory than it can safely take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "not enough free memory: this command needs more than the {} MiB that it can use safely. Of {} MiB, {} are free, \
     and {} must remain so that the kernel kills no server on this host",
    .free.saturating_sub(*.reserve) >> 20, .limit >> 20, .free >> 20, .reserve >> 20
)]
pub struct MemoryShortage {
    /// What must stay free.
    reserve: u64,
    free: u64,
    limit: u64,
}

/// Returns the shortage if a command that has taken `used` bytes must not take `more`. A command may
/// use half of the reserve, so that a small one still works beside a full member.
fn shortage(memory: FreeMemory, used: u64, more: u64) -> Option<MemoryShortage> {
    let reserve = (memory.limit / 12 + BASE_RESERVE_BYTES).min(MAX_RESERVE_BYTES);
    let (needed, left) = (used + more, memory.free.saturating_sub(more));
    (left < reserve.min(needed)).then_some(MemoryShortage {
        reserve: reserve.min((used + memory.free) / 2),
        free: used + memory.free,
        limit: memory.limit,
    })
}

/// Checks that `copies` of the tree in the newest snapshot fit in the free memory. If that snapshot
/// cannot be read, the check passes, and the command reports the cause.
pub fn require_memory_for_tree(dirs: &DataDirs, copies: u64) -> Result<(), MemoryShortage> {
    let snapshots = dirs.snapshots(&OsFileSystem).unwrap_or_default();
    let (Some(memory), Some(newest)) = (platform::free_memory(), snapshots.first()) else {
        return Ok(());
    };
    let expansion = match Compression::of_name(&newest.path.to_string_lossy()) {
        Compression::Plain => MAX_PLAIN_EXPANSION,
        _ => MAX_COMPRESSED_EXPANSION,
    };
    if shortage(memory, 0, newest.len * expansion * copies).is_none() {
        return Ok(());
    }
    let mut size = TreeSize(0);
    let _ = read_file(&OsFileSystem, &newest.path, &mut size);
    shortage(memory, 0, size.0 * copies).map_or(Ok(()), Err)
}

/// Adds up the memory that the nodes of a snapshot take at least.
struct TreeSize(u64);

impl SnapshotSink for TreeSize {
    fn session(&mut self, _: i64, _: i32) -> Result<(), String> {
        Ok(())
    }

    fn acl(&mut self, _: i64, _: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let name = zooid_proto::path::name(&node.path);
        self.0 += Tree::leaf_bytes(name.len(), node.data.map_or(0, <[u8]>::len));
        Ok(())
    }
}

/// Measures the free memory until it is dropped. The size of a subtree or of a backup's tree is
/// unknown before it is loaded, and other processes also grow.
#[derive(Debug)]
pub struct MemoryWatchdog {
    _stop: Sender<()>,
}

impl MemoryWatchdog {
    /// Calls `on_shortage`, which must end the process, from another thread.
    pub fn start(on_shortage: impl FnOnce(MemoryShortage) + Send + 'static) -> MemoryWatchdog {
        let (stop, stopped) = channel();
        platform::prefer_as_oom_victim();
        let watch = move || {
            let gauge = platform::memory_gauge()?;
            loop {
                let memory = platform::free_memory()?;
                if let Some(shortage) = shortage(memory, gauge()?, 0) {
                    on_shortage(shortage);
                    return Some(());
                }
                let interval_ms = (memory.free / MAX_GROWTH_PER_MS).clamp(1, MAX_INTERVAL_MS);
                let waited = stopped.recv_timeout(Duration::from_millis(interval_ms));
                if waited != Err(RecvTimeoutError::Timeout) {
                    return None;
                }
            }
        };
        // Without the thread, the kernel's choice of victim still protects the member.
        let _ = std::thread::Builder::new()
            .name("memory".into())
            .spawn(watch);
        MemoryWatchdog { _stop: stop }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_short(limit: u64, free: u64, used: u64, more: u64) -> bool {
        let memory = FreeMemory {
            limit: limit << 20,
            free: free << 20,
        };
        shortage(memory, used << 20, more << 20).is_some()
    }

    #[test]
    fn a_large_command_leaves_the_reserve_and_a_small_one_may_share_it() {
        assert!(!is_short(384, 150, 0, 100) && is_short(384, 150, 0, 110));
        assert!(!is_short(384, 50, 100, 0) && is_short(384, 40, 110, 0));
        assert!(!is_short(384, 30, 18, 0) && is_short(384, 20, 28, 0));
        // The reserve of a large host does not refuse a tree that fits many times.
        assert!(!is_short(512 << 10, 4096, 0, 3000));
    }
}
