//! Walks the target's subtrees, and describes how a node differs from its source.

use anyhow::Context as _;
use zooid_client::{Acl, Client, Stat};
use zooid_subtree::{Node, NodeReadResult, ReadFields, Walker};

use crate::map::is_reserved;

/// A target node that does not match the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The path in the target.
    pub path: String,
    /// The kind of difference.
    pub what: DifferenceKind,
    /// The target node's metadata, or `None` if it is missing.
    pub there: Option<Stat>,
}

impl Difference {
    pub(crate) fn at(found: &Node, what: DifferenceKind) -> Difference {
        Difference {
            path: found.path.clone(),
            what,
            there: Some(found.stat),
        }
    }

    pub(crate) fn missing(path: &str) -> Difference {
        Difference {
            path: path.to_owned(),
            what: DifferenceKind::Missing,
            there: None,
        }
    }
}

/// The kind of a [`Difference`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DifferenceKind {
    /// The node exists only in the source.
    Missing,
    /// The node exists only in the target.
    Extra,
    /// The data differs. The value is the version in the target.
    Data(i32),
    /// The ACL differs.
    Acl,
}

impl DifferenceKind {
    /// Returns the word that `zooid link verify` prints.
    pub fn word(self) -> &'static str {
        match self {
            DifferenceKind::Missing => "missing",
            DifferenceKind::Extra => "extra",
            DifferenceKind::Data(_) => "data",
            DifferenceKind::Acl => "acl",
        }
    }
}

/// Compares a target node with its expected content. Null data equals empty data only at the `roots`, which operators
/// create beforehand. The order of an ACL does not matter, and a link never changes the ACL of `/`.
pub(crate) fn content_differences(
    data: Option<&[u8]>,
    acl: &[Acl<'static>],
    found: &Node,
    roots: &[String],
) -> Vec<Difference> {
    let is_same_data = data == found.data.as_deref()
        || data.is_none_or(<[u8]>::is_empty)
            && found.stat.data_length == 0
            && roots.contains(&found.path);
    let is_same_acl = acl == found.acl
        || acl.len() == found.acl.len() && acl.iter().all(|entry| found.acl.contains(entry));
    let data = (!is_same_data).then_some(DifferenceKind::Data(found.stat.version));
    let acl = (!is_same_acl && found.path != "/").then_some(DifferenceKind::Acl);
    let kinds = data.into_iter().chain(acl);
    kinds.map(|what| Difference::at(found, what)).collect()
}

/// Visits the target nodes at and below `roots`, parents first. An unreadable node is an error.
pub(crate) async fn walk(
    client: &Client,
    roots: &[String],
    visit: impl FnMut(Node),
) -> anyhow::Result<()> {
    walk_fields(client, roots, ReadFields::ALL, visit).await
}

/// Like [`walk`], but reads only `fields`.
pub(crate) async fn walk_fields(
    client: &Client,
    roots: &[String],
    fields: ReadFields,
    mut visit: impl FnMut(Node),
) -> anyhow::Result<()> {
    for root in roots {
        let walker = Walker::new(client, root).fields(fields);
        let mut walker = walker
            .without_child_names()
            .skip(is_reserved)
            .allow_missing_root();
        while let Some(found) = walker.next().await.context("cannot read the target")? {
            visit(readable(found)?);
        }
    }
    Ok(())
}

pub(crate) fn readable(visit: NodeReadResult) -> anyhow::Result<Node> {
    let advice =
        "cannot read the target: authenticate there as a user who may, with --auth or --sasl";
    visit.readable().context(advice)
}
