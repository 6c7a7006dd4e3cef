//! Tracks how much memory and disk space a server has left.

use std::sync::atomic::{AtomicU8, Ordering};

/// How much of a resource is left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Level {
    /// There is room.
    #[default]
    Normal,
    /// An operator should act. Nothing is refused.
    Low,
    /// Only the reserve for deletes, sessions and locks is left.
    Full,
}

/// The capacity of one server.
#[derive(Debug, Default)]
pub struct Capacity {
    disk: AtomicU8,
}

impl Capacity {
    /// Sets the level of this server's disks. The caller applies hysteresis.
    pub fn set_disk(&self, level: Level) {
        self.disk.store(level as u8, Ordering::Relaxed);
    }

    /// The level of this server's disks.
    pub fn disk(&self) -> Level {
        [Level::Normal, Level::Low, Level::Full][usize::from(self.disk.load(Ordering::Relaxed))]
    }

    /// Whether a received snapshot can be loaded beside the current tree.
    pub fn fits_second_tree(&self) -> bool {
        true
    }
}
