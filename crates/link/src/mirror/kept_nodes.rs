//! The set of nodes that a link leaves to other clients.

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};

pub(super) type PathHash = [u8; 8];

/// The nodes that the link leaves to other clients. The state is world-readable, so it has hashes instead of paths.
#[derive(Debug, Default)]
pub(crate) struct KeptNodes {
    pub(super) hashes: BTreeSet<PathHash>,
    pub(super) is_changed: bool,
}

pub(super) fn short_hash(bytes: &[u8]) -> PathHash {
    *Sha256::digest(bytes)
        .first_chunk()
        .expect("a SHA-256 has 32 bytes")
}

impl KeptNodes {
    pub(super) fn contains(&self, path: &str) -> bool {
        !self.hashes.is_empty() && self.hashes.contains(&short_hash(path.as_bytes()))
    }

    pub(super) fn set(&mut self, path: &str, is_kept: bool) {
        self.is_changed |= match is_kept {
            true => self.hashes.insert(short_hash(path.as_bytes())),
            false => !self.hashes.is_empty() && self.hashes.remove(&short_hash(path.as_bytes())),
        };
    }
}
