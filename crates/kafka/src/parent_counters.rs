//! Tracks the sequence counters of the source's parents, for the messages of children that may be sequential.

use std::collections::HashMap;

use zooid_link::change::Metadata;
use zooid_link::{Change, Kind};
use zooid_proto::path::parent;

/// The map starts afresh at this size.
const MAX_PARENTS: usize = 1 << 20;
const SEQUENCE_DIGITS: usize = 10;

/// The counters that the scan, the creates and lookups have shown.
#[derive(Default)]
pub(crate) struct ParentCounters(HashMap<String, u32>);

/// Returns the parent of a node whose name could collide with a sequential one.
pub(crate) fn numbered_parent(path: &str) -> Option<&str> {
    let digits: &[u8; SEQUENCE_DIGITS] = path.as_bytes().last_chunk()?;
    parent(path).filter(|_| digits.iter().all(u8::is_ascii_digit))
}

impl ParentCounters {
    /// Returns the counter of the [`numbered_parent`] after the change, if it is known.
    pub(crate) fn observe(&mut self, change: &Change, metadata: &Metadata) -> Option<u32> {
        match change.kind {
            Kind::State if metadata.children > 0 => self.insert(&change.path, metadata.next_number),
            Kind::Delete => _ = self.0.remove(&change.path),
            _ => {}
        }
        let parent = numbered_parent(&change.path)?;
        if change.kind == Kind::Create && metadata.parent_next_number > 0 {
            self.insert(parent, metadata.parent_next_number);
        }
        self.get(parent)
    }

    pub(crate) fn get(&self, parent: &str) -> Option<u32> {
        self.0.get(parent).copied()
    }

    pub(crate) fn insert(&mut self, parent: &str, next: u32) {
        if self.0.len() >= MAX_PARENTS {
            self.0.clear();
        }
        self.0.insert(parent.to_owned(), next);
    }
}
