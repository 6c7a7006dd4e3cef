//! Tells sequence numbers from other digits at the end of a name, by the counters of the source's parents.

use std::collections::HashMap;

use zooid_link::change::Metadata;
use zooid_link::{Change, Kind, sequence_suffix};
use zooid_proto::path::{name, parent};

/// The map starts afresh at this size.
const MAX_PARENTS: usize = 1 << 20;

/// The counters that the scan and the creates have shown.
#[derive(Default)]
pub(crate) struct ParentCounters(HashMap<String, u32>);

impl ParentCounters {
    pub(crate) fn observe(&mut self, change: &Change, metadata: &Metadata) {
        if self.0.len() >= MAX_PARENTS {
            self.0.clear();
        }
        match (change.kind, parent(&change.path)) {
            (Kind::State, _) if metadata.children > 0 => {
                _ = self.0.insert(change.path.clone(), metadata.next_number)
            }
            (Kind::Create, Some(parent))
                if metadata.parent_next_number > 0
                    && sequence_suffix(name(&change.path)).is_some() =>
            {
                self.0
                    .insert(parent.to_owned(), metadata.parent_next_number);
            }
            _ => {}
        }
    }

    /// Whether `path` ends in a number that its parent is known not to have issued. A scan also finds children that are
    /// newer than their parent's counter, but the creates of those follow it.
    pub(crate) fn is_unnumbered(&self, path: &str) -> bool {
        let next = || self.0.get(parent(path)?);
        sequence_suffix(name(path)).is_some_and(|number| next().is_some_and(|next| number >= *next))
    }
}
