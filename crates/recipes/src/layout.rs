//! The node names of locks, elections and semaphores, and the detection of incompatible recipes on one path.
//!
//! Locks and elections of every kind share one sequence of nodes, so they exclude each other. A semaphore's leases are
//! outside that sequence, so a lock and a semaphore refuse to share a path. Each side checks after it has created its own
//! node. Of two that race, at least one therefore sees the other.

use zooid_client::Client;

use crate::ephemeral::{join, number, with_retries};
use crate::error::Error;

/// The text before the sequence number in Curator's and kazoo's node names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeNamePrefix {
    pub(crate) curator: &'static str,
    pub(crate) kazoo: &'static str,
}

pub(crate) const LOCK: NodeNamePrefix = NodeNamePrefix {
    curator: "lock-",
    kazoo: "__lock__",
};
pub(crate) const LATCH: NodeNamePrefix = NodeNamePrefix {
    curator: "latch-",
    kazoo: "__lock__",
};
pub(crate) const WRITE: NodeNamePrefix = NodeNamePrefix {
    curator: "__WRIT__",
    kazoo: "__lock__",
};
pub(crate) const READ: NodeNamePrefix = NodeNamePrefix {
    curator: "__READ__",
    kazoo: "__rlock__",
};

/// The child under which Curator's semaphore creates its leases.
pub(crate) const LEASES: &str = "leases";

impl NodeNamePrefix {
    /// Returns whether `name` ends with this label, in either naming, and a sequence number.
    pub(crate) fn matches(&self, name: &str) -> bool {
        stem(name).is_some_and(|stem| stem.ends_with(self.curator) || stem.ends_with(self.kazoo))
    }
}

fn stem(name: &str) -> Option<&str> {
    number(name).map(|_| &name[..name.len() - 10])
}

/// Returns whether a node belongs to a lock or an election of any kind.
pub(crate) fn is_contender(name: &str) -> bool {
    [LOCK, LATCH, WRITE, READ]
        .iter()
        .any(|label| label.matches(name))
}

/// The kinds of names that a participant of a lock or an election has. A library recognises only one kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Namings(u8);

impl Namings {
    const KAZOO: u8 = 1;
    const MUTEX: u8 = 2;
    const READ_WRITE: u8 = 4;
    const LATCH: u8 = 8;

    /// Adds the kind of a node's name.
    #[must_use]
    pub fn with(self, name: &str) -> Namings {
        let kinds = [
            (LOCK.kazoo, Namings::KAZOO),
            (READ.kazoo, Namings::KAZOO),
            (WRITE.curator, Namings::READ_WRITE),
            (READ.curator, Namings::READ_WRITE),
            (LATCH.curator, Namings::LATCH),
        ];
        let kind = kinds.iter().find(|(label, _)| name.contains(label));
        Namings(self.0 | kind.map_or(Namings::MUTEX, |(_, kind)| *kind))
    }

    /// Whether it has the names of both libraries, as only Zooid's participants do.
    pub fn is_pair(self) -> bool {
        self.0.count_ones() > 1
    }
}

/// Finds the participants that must wait, but whose library sees no reason to.
#[derive(Debug, Default)]
pub struct OverlapDetector {
    all: Namings,
    writers: Namings,
}

impl OverlapDetector {
    /// Takes the next participant in queue order, and returns whether it is one of those.
    pub fn add(&mut self, own: Namings, is_reader: bool) -> bool {
        let blockers = if is_reader { self.writers } else { self.all };
        self.all.0 |= own.0;
        self.writers.0 |= if is_reader { 0 } else { own.0 };
        blockers.0 != 0 && blockers.0 & own.0 == 0 && !own.is_pair()
    }
}

/// Lists a node's children. A missing node has none.
pub(crate) async fn children(client: &Client, path: &str) -> Result<Vec<String>, Error> {
    match with_retries(|| client.get_children(path)).await {
        Ok((names, _)) => Ok(names),
        Err(error) if error.is_no_node() => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

fn conflict(path: &str, recipe: &'static str, node: String) -> Result<(), Error> {
    let path = path.to_owned();
    Err(Error::Conflict { path, recipe, node })
}

/// Fails if `names`, the children of `path`, include a node of a lock or an election.
pub(crate) fn reject_contenders(path: &str, names: &[String]) -> Result<(), Error> {
    match names.iter().find(|name| is_contender(name)) {
        Some(name) => conflict(path, "a lock or an election", join(path, name)),
        None => Ok(()),
    }
}

/// Fails if a semaphore with Curator's layout has a lease at `path`, whose children are `names`.
pub(crate) async fn reject_curator_leases(
    client: &Client,
    path: &str,
    names: &[String],
) -> Result<(), Error> {
    if !names.iter().any(|name| name == LEASES) {
        return Ok(());
    }
    let parent = join(path, LEASES);
    let leases = children(client, &parent).await?;
    let is_lease = |name: &&String| stem(name).is_some_and(|stem| stem.ends_with("lease-"));
    match leases.iter().find(is_lease) {
        Some(name) => conflict(
            path,
            "a semaphore with Curator's names",
            join(&parent, name),
        ),
        None => Ok(()),
    }
}

/// Fails if a semaphore with kazoo's layout has a lease at `path`, whose children are `names`.
pub(crate) async fn reject_kazoo_leases(
    client: &Client,
    path: &str,
    names: &[String],
) -> Result<(), Error> {
    let is_lease =
        |name: &&String| name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let Some(name) = names.iter().find(is_lease) else {
        return Ok(());
    };
    // Applications also name nodes after hashes. A semaphore is identified by the lease count in its parent node.
    let data = match with_retries(|| client.get(path)).await {
        Err(error) if error.is_no_node() => None,
        result => result?.0,
    };
    match data.is_some_and(|data| !data.is_empty() && data.iter().all(u8::is_ascii_digit)) {
        true => conflict(path, "a semaphore with kazoo's names", join(path, name)),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_waits_only_for_its_own_kind_of_name() {
        for (first, second, overlaps) in [
            ("lock- __lock__", "lock-", false),
            ("lock- __lock__", "__lock__", false),
            ("lock- __lock__", "__WRIT__", true),
            ("lock- __lock__", "latch-", true),
            ("__READ__ __rlock__", "lock-", true),
            ("__READ__ __rlock__", "__WRIT__", false),
            ("__READ__", "__rlock__", false),
            ("lock-", "latch- __lock__", false),
        ] {
            let mut detector = OverlapDetector::default();
            let found = [first, second].map(|names| {
                let own = names.split(' ').fold(Namings::default(), Namings::with);
                detector.add(
                    own,
                    names.contains(READ.curator) || names.contains(READ.kazoo),
                )
            });
            assert_eq!(found, [false, overlaps], "{first}, {second}");
        }
    }
}
