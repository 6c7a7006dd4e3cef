//! Derives the target nodes that represent a source node.

use zooid_client::Acl;

use crate::change::{Change, NodeLifetime};
use crate::options::{EphemeralPolicy, TargetOptions};

/// The child that names the session of a copied ephemeral node. The original cannot have children.
pub(crate) const OWNER: &str = "owner";

/// The expected content of a target node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The data.
    pub data: Option<Vec<u8>>,
    /// The ACL, after `--acl` has been applied.
    pub acl: Vec<Acl<'static>>,
    /// The mode, which is never ephemeral.
    pub mode: NodeLifetime,
}

impl Node {
    /// Converts a `State` or `Create` change to the node at the target path `path`.
    pub(crate) fn new(options: &TargetOptions, path: &str, change: Change) -> anyhow::Result<Node> {
        let mode = change.mode.filter(|mode| *mode != NodeLifetime::Ephemeral);
        Ok(Node {
            data: change.data,
            acl: options.acls.of(path, change.acl.unwrap_or_default())?,
            mode: mode.unwrap_or(NodeLifetime::Persistent),
        })
    }
}

/// The target nodes for one source node.
pub(crate) struct ReplicaNodes {
    pub(crate) node: Node,
    /// The child [`OWNER`], if the source node is ephemeral.
    pub(crate) owner: Option<Node>,
}

impl ReplicaNodes {
    /// Converts a `State` or `Create` change. Returns `None` for a skipped ephemeral node.
    pub(crate) fn new(
        options: &TargetOptions,
        path: &str,
        change: Change,
    ) -> anyhow::Result<Option<ReplicaNodes>> {
        let session = (change.mode == Some(NodeLifetime::Ephemeral)).then_some(change.session);
        if session.is_some() && options.ephemerals == EphemeralPolicy::Leave {
            return Ok(None);
        }
        let node = Node::new(options, path, change)?;
        let owner = session.map(|session| Node {
            data: Some(format!("{session:#x}").into_bytes()),
            acl: node.acl.clone(),
            mode: NodeLifetime::Persistent,
        });
        Ok(Some(ReplicaNodes { node, owner }))
    }
}

pub(crate) fn owner_path(path: &str) -> String {
    format!("{path}/{OWNER}")
}
