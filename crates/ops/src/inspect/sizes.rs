//! Computes the subtree sizes of a snapshot. Only digests of data and ACLs stay in memory.

use std::cmp::Ordering;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use zooid_proto::records::Acl;
use zooid_store::snapshot::{SnapshotNode, SnapshotSink};

use crate::inspect::snapshot_file::read_intact;
use zooid_model::terminal::escape;
use zooid_model::terminal::json_line;

/// One node. Its path is empty for the root.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) path: Box<str>,
    /// The size of its data in bytes.
    pub(super) data_bytes: u64,
    /// The data size of the node and all its descendants.
    pub(super) bytes: u64,
    /// The number of descendants.
    pub(super) below: u64,
    /// A digest of its data. Null and empty differ.
    pub(super) data: u64,
    /// A digest of its ACL.
    pub(super) acl: u64,
}

impl Node {
    /// 0 for the root.
    pub(super) fn depth(&self) -> usize {
        self.path.matches('/').count()
    }
}

/// All nodes: parents before children, children by name.
#[derive(Debug, Default)]
pub(super) struct SubtreeSizes {
    pub(super) nodes: Vec<Node>,
}

#[derive(Default)]
struct SizeCollector {
    nodes: Vec<Node>,
    acls: std::collections::HashMap<i64, u64>,
}

impl SnapshotSink for SizeCollector {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        Ok(())
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        let entries = acl
            .iter()
            .map(|acl| (acl.perms, &acl.id.scheme, &acl.id.id));
        self.acls.insert(id, digest(&entries.collect::<Vec<_>>()));
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let data_bytes = node.data.map_or(0, <[u8]>::len) as u64;
        self.nodes.push(Node {
            path: node.path.as_ref().into(),
            data_bytes,
            bytes: data_bytes,
            below: 0,
            data: digest(&node.data),
            acl: self.acls.get(&node.acl_id).copied().unwrap_or(0),
        });
        Ok(())
    }
}

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Orders paths depth-first: a slash sorts before every other character.
pub(super) fn order(a: &str, b: &str) -> Ordering {
    let rank = |byte| if byte == b'/' { 0 } else { byte };
    a.bytes().map(rank).cmp(b.bytes().map(rank))
}

impl SubtreeSizes {
    /// Reads a snapshot.
    pub(super) fn read(path: &Path) -> anyhow::Result<SubtreeSizes> {
        let mut collector = SizeCollector::default();
        read_intact(path, &mut collector)?;
        Ok(SubtreeSizes::of(collector.nodes))
    }

    fn of(mut nodes: Vec<Node>) -> SubtreeSizes {
        nodes.sort_unstable_by(|a, b| order(&a.path, &b.path));
        // Iterate in reverse so that children precede their parent, and accumulate the totals per depth.
        let mut sums: Vec<(u64, u64)> = Vec::new();
        for node in nodes.iter_mut().rev() {
            let depth = node.depth();
            sums.resize(sums.len().max(depth + 2), (0, 0));
            let (bytes, below) = std::mem::take(&mut sums[depth + 1]);
            node.bytes += bytes;
            node.below = below;
            sums[depth].0 += node.bytes;
            sums[depth].1 += below + 1;
        }
        SubtreeSizes { nodes }
    }

    /// Returns a node and its descendants. The root is `/` or the empty path.
    pub(super) fn subtree(&self, path: &str) -> Option<&[Node]> {
        let path = path.strip_suffix('/').unwrap_or(path);
        let at = self
            .nodes
            .binary_search_by(|node| order(&node.path, path))
            .ok()?;
        let end = at + 1 + usize::try_from(self.nodes[at].below).ok()?;
        self.nodes.get(at..end)
    }
}

/// Writes ncdu's export format, in which each subtree is an array of a node and its children.
///
/// # Errors
/// The file cannot be read, or `out` fails.
pub fn ncdu(file: &Path, out: &mut impl Write) -> anyhow::Result<()> {
    Ok(write_ncdu(&SubtreeSizes::read(file)?, out)?)
}

fn write_ncdu(shape: &SubtreeSizes, out: &mut impl Write) -> io::Result<()> {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let head = r#"[1,0,{"progname":"SnapshotFormatter.java","progver":"0.01","timestamp":"#;
    write!(out, "{head}{}}}", now.as_millis())?;
    let mut open: Vec<usize> = Vec::new();
    // ncdu treats entries with the same inode number as one file.
    for (number, node) in (1001_u64..).zip(&shape.nodes) {
        let depth = node.depth();
        while open.last().is_some_and(|above| *above >= depth) {
            open.pop();
            out.write_all(b"]")?;
        }
        out.write_all(b",")?;
        if node.below > 0 {
            open.push(depth);
            out.write_all(b"[")?;
        }
        let name = match node.path.rsplit('/').next() {
            None | Some("") => "/",
            Some(name) => name,
        };
        let (name, own) = (json_line(name), node.data_bytes);
        write!(
            out,
            r#"{{"name":{name},"asize":{own},"dsize":{own},"dev":0,"ino":{number}}}"#
        )?;
    }
    out.write_all("]".repeat(open.len() + 1).as_bytes())
}

/// Writes the node count and data size below each node under `start`, `depth` levels deep or all levels for 0.
///
/// # Errors
/// The file cannot be read or has no node `start`, or `out` fails.
pub fn summary(file: &Path, start: &str, depth: usize, out: &mut impl Write) -> anyhow::Result<()> {
    let shape = SubtreeSizes::read(file)?;
    let file = file.display();
    let nodes = shape
        .subtree(start)
        .with_context(|| format!("{file} has no node {start}"))?;
    let top = nodes.first().map_or(0, Node::depth);
    for node in nodes.iter().filter(|node| node.below > 0) {
        let level = node.depth() - top;
        if depth == 0 || level <= depth {
            let tab = "--".repeat(level);
            let path = if node.path.is_empty() {
                "/"
            } else {
                &node.path
            };
            writeln!(
                out,
                "{tab} {}\n{tab}   children: {}\n{tab}   data: {}",
                escape(path),
                node.below,
                node.bytes
            )?;
        }
    }
    writeln!(out)?;
    out.flush()?;
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use serde_json::Value;

    /// Builds nodes from their paths and data sizes.
    pub(crate) fn shape(nodes: &[(&str, u64)]) -> SubtreeSizes {
        let nodes = nodes.iter().map(|(path, own)| Node {
            path: (*path).into(),
            data_bytes: *own,
            bytes: *own,
            below: 0,
            data: *own,
            acl: 0,
        });
        SubtreeSizes::of(nodes.collect())
    }

    #[test]
    fn sizes_add_up_in_the_order_of_a_walk() {
        let shape = shape(&[
            ("", 1),
            ("/a-b", 4),
            ("/a", 2),
            ("/a/x", 3),
            ("/a-b/y", 5),
            ("/a/x/z", 6),
        ]);
        let seen: Vec<_> = shape
            .nodes
            .iter()
            .map(|node| (&*node.path, node.bytes, node.below))
            .collect();
        let expected = [
            ("", 21, 5),
            ("/a", 11, 2),
            ("/a/x", 9, 1),
            ("/a/x/z", 6, 0),
            ("/a-b", 9, 1),
            ("/a-b/y", 5, 0),
        ];
        assert_eq!(seen, expected);
        let below = |path| shape.subtree(path).map(<[Node]>::len);
        assert_eq!(
            [below("/"), below("/a"), below("/a/x/z"), below("/b")],
            [Some(6), Some(3), Some(1), None]
        );
    }

    #[test]
    fn ncdu_gets_nested_arrays() {
        let mut out = Vec::new();
        write_ncdu(
            &shape(&[("", 1), ("/a", 2), ("/a/\"x", 3), ("/b", 4)]),
            &mut out,
        )
        .unwrap();
        let text: Value = serde_json::from_slice(&out).unwrap();
        assert_eq!(text[3][0]["name"], "/");
        assert_eq!(text[3][1][1]["name"], "\"x");
        assert_eq!(text[3][2]["asize"], 4);
        assert_eq!(text.as_array().unwrap().len(), 4);
    }
}
