//! The content of one node, independent of where it is stored.

use std::time::Duration;

use zooid_client::{Acl, CreateMode, acl};
use zooid_tree::owner::MAX_TTL_MS;

use crate::read::Node;
use crate::sequence::next_number;

/// A node to copy. A field that a file omits is `None`: an existing node keeps its value, and a new
/// node gets the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entry {
    /// The path [relative](crate::path::relative) to the root of the subtree.
    pub path: String,
    /// The data, which may be null. The default is null.
    pub data: Option<Option<Vec<u8>>>,
    /// The ACL. The default is `world:anyone:cdrwa`.
    pub acl: Option<Vec<Acl<'static>>>,
    /// The type, which is never sequential. `None` is unknown, but not ephemeral. The default is persistent.
    pub mode: Option<CreateMode>,
    /// The subtree ACL that begins at this node. The root also has that of an ancestor.
    pub subtree_acl: Option<Vec<Acl<'static>>>,
    /// The sequence counter. The default is the number of children.
    pub next_sequence: Option<u32>,
}

impl Entry {
    pub(crate) fn from_node(node: Node, path: String) -> Entry {
        Entry {
            path,
            mode: node.known_mode(),
            subtree_acl: None,
            data: Some(node.data),
            acl: Some(node.acl),
            next_sequence: Some(next_number(&node.stat)),
        }
    }

    /// Returns the data that a new node gets.
    pub fn data(&self) -> Option<&[u8]> {
        self.data.as_ref()?.as_deref()
    }

    /// Returns the ACL that a new node gets.
    pub fn acl(&self) -> Vec<Acl<'static>> {
        self.acl.clone().unwrap_or_else(|| acl::open().to_vec())
    }

    /// Whether the node belongs to a session.
    pub fn is_ephemeral(&self) -> bool {
        self.mode == Some(CreateMode::Ephemeral)
    }

    /// Whether the node has the type `other`, as far as both are known.
    pub fn has_type_of(&self, other: Option<CreateMode>) -> bool {
        match (self.mode, other) {
            (Some(own), Some(other)) => own == other,
            (own, other) => own.or(other) != Some(CreateMode::Ephemeral),
        }
    }

    /// Returns the TTL in milliseconds, if the node has one.
    pub fn ttl_ms(&self) -> Option<u64> {
        match self.mode? {
            CreateMode::Ttl(ttl) => u64::try_from(ttl.as_millis()).ok(),
            _ => None,
        }
    }

    /// Sets the type that a file states.
    pub(super) fn set_mode(&mut self, mode: CreateMode) -> Result<(), String> {
        let max_ttl = Duration::from_millis(MAX_TTL_MS.unsigned_abs());
        if matches!(mode, CreateMode::Ttl(ttl) if ttl.is_zero() || ttl > max_ttl) {
            return Err(format!("a TTL must be 1 to {MAX_TTL_MS} ms"));
        }
        match self.mode.replace(mode) {
            Some(other) if other != mode => {
                Err("a node can be only one of ephemeral, a container and a TTL node".to_owned())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn masked_user(&self) -> Option<String> {
        crate::acl::masked_user(self.acl.as_ref()?).map(str::to_owned)
    }
}

/// The format that `export` writes. A file that states none has format 1.
pub(super) const FORMAT: u32 = 2;

/// What a file says about itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Markers {
    /// It has format 2, which records types and announces a closing marker.
    pub(super) is_announced: bool,
    /// Its server revealed no types.
    pub(super) is_untyped: bool,
    /// It has the closing marker.
    pub(super) is_closed: bool,
}

impl Markers {
    pub(super) fn announce(&mut self, format: u32) -> Result<(), String> {
        self.is_announced = format == FORMAT;
        match format {
            1 | FORMAT => Ok(()),
            _ => Err(format!("format {format} needs a newer release of Zooid")),
        }
    }
}
