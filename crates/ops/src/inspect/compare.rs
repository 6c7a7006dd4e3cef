//! Compares two snapshots: which subtrees grew or shrank, and which nodes differ.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::io::{self, BufRead, Write};
use std::path::Path;
use std::time::Instant;

use anyhow::bail;

use crate::inspect::sizes::{Node, SubtreeSizes, order};
use zooid_model::terminal::escape;

/// Writes each node that was added, removed or changed.
///
/// # Errors
/// A file cannot be read, or `out` fails.
pub fn changed_nodes(left: &Path, right: &Path, out: &mut impl Write) -> anyhow::Result<()> {
    changes(&SubtreeSizes::read(left)?, &SubtreeSizes::read(right)?, out)?;
    Ok(out.flush()?)
}

/// Which differences [`compare_sizes`] reports.
#[derive(Debug, Clone, Copy)]
pub struct Thresholds {
    /// Subtrees that differ by more than this many bytes.
    pub bytes: u64,
    /// Subtrees that differ by more than this many nodes.
    pub nodes: u64,
    /// Also every comparison, and the subtrees below both thresholds.
    pub debug: bool,
}

/// Writes the report of `SnapshotComparer`. With `input`, the user chooses which depths and paths to show.
///
/// # Errors
/// A file cannot be read, `input` ends early, or `out` fails.
pub fn compare_sizes(
    left: &Path,
    right: &Path,
    thresholds: Thresholds,
    input: Option<impl BufRead>,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    writeln!(out, "Successfully parsed options!")?;
    let left = NodesByDepth::read(left, out)?;
    let right = NodesByDepth::read(right, out)?;
    left.sizes(out)?;
    right.sizes(out)?;
    let Thresholds {
        bytes,
        nodes,
        debug,
    } = thresholds;
    let mut comparison = Comparison {
        left: &left,
        right: &right,
        bytes,
        nodes,
        debug,
        shows_filtered: debug || input.is_some(),
        out: &mut *out,
    };
    if let Some(mut input) = input {
        comparison.run_interactive(&mut input)?;
    } else {
        comparison.thresholds()?;
        for depth in 0..comparison.depths() {
            comparison.layer(depth)?;
        }
    }
    writeln!(out, "All layers compared.")?;
    out.flush()?;
    Ok(())
}

/// Writes each difference, in depth-first order.
fn changes(left: &SubtreeSizes, right: &SubtreeSizes, out: &mut impl Write) -> io::Result<()> {
    let path = |node: &Node| match &*node.path {
        "" => "/".to_owned(),
        path => escape(path),
    };
    for step in merge(&left.nodes, &right.nodes, order) {
        match step {
            (Ordering::Equal, Some(old), Some(new)) => {
                let mut what = Vec::new();
                if old.data != new.data {
                    what.push(format!(
                        "data ({} to {} bytes)",
                        old.data_bytes, new.data_bytes
                    ));
                }
                if old.acl != new.acl {
                    what.push("acl".to_owned());
                }
                if !what.is_empty() {
                    writeln!(out, "~ {} {}", path(new), what.join(", "))?;
                }
            }
            (Ordering::Less, Some(old), _) => writeln!(out, "- {}", path(old))?,
            (_, _, Some(new)) => writeln!(out, "+ {}", path(new))?,
            _ => {}
        }
    }
    Ok(())
}

/// The next node of each side, and which comes first. Equal paths advance both sides.
type MergeStep<'n> = (Ordering, Option<&'n Node>, Option<&'n Node>);

/// Merges two lists that are sorted by `by`.
fn merge<'n, N: Borrow<Node>>(
    left: &'n [N],
    right: &'n [N],
    by: impl Fn(&str, &str) -> Ordering + 'n,
) -> impl Iterator<Item = MergeStep<'n>> {
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    std::iter::from_fn(move || {
        let old = left.peek().map(|node| (**node).borrow());
        let new = right.peek().map(|node| (**node).borrow());
        let due = match (old, new) {
            (None, None) => return None,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(old), Some(new)) => by(&old.path, &new.path),
        };
        if due.is_le() {
            left.next();
        }
        if due.is_ge() {
            right.next();
        }
        Some((due, old, new))
    })
}

/// The nodes of a snapshot, grouped by depth and sorted by path as in `SnapshotComparer`.
struct NodesByDepth {
    sizes: SubtreeSizes,
    depths: Vec<Vec<usize>>,
}

impl NodesByDepth {
    fn read(path: &Path, out: &mut impl Write) -> anyhow::Result<NodesByDepth> {
        let start = Instant::now();
        let shape = SubtreeSizes::read(path)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let seconds = start.elapsed().as_secs_f64();
        writeln!(
            out,
            "Deserialized snapshot in {} in {seconds:.6} seconds",
            escape(&name)
        )?;
        let start = Instant::now();
        let layers = NodesByDepth::of(shape);
        let seconds = start.elapsed().as_secs_f64();
        writeln!(out, "Processed data tree in {seconds:.6} seconds")?;
        Ok(layers)
    }

    fn of(sizes: SubtreeSizes) -> NodesByDepth {
        let mut depths: Vec<Vec<usize>> = Vec::new();
        for (at, node) in sizes.nodes.iter().enumerate() {
            let depth = node.depth();
            depths.resize(depths.len().max(depth + 1), Vec::new());
            depths[depth].push(at);
        }
        for layer in &mut depths {
            layer.sort_unstable_by(|a, b| sizes.nodes[*a].path.cmp(&sizes.nodes[*b].path));
        }
        NodesByDepth { sizes, depths }
    }

    fn sizes(&self, out: &mut impl Write) -> io::Result<()> {
        let bytes = self.sizes.nodes.first().map_or(0, |root| root.bytes);
        writeln!(
            out,
            "Node count: {}\nTotal size: {bytes}",
            self.sizes.nodes.len()
        )?;
        writeln!(out, "Max depth: {}", self.depths.len())?;
        for (depth, nodes) in self.depths.iter().enumerate() {
            writeln!(out, "Count of nodes at depth {depth}: {}", nodes.len())?;
        }
        writeln!(out)
    }

    fn layer(&self, depth: usize) -> Vec<&Node> {
        let layer = self.depths.get(depth).into_iter().flatten();
        layer.map(|at| &self.sizes.nodes[*at]).collect()
    }

    /// The children of a node, by path; `None` if there is no such node.
    fn children(&self, path: &str) -> Option<Vec<&Node>> {
        let nodes = self.sizes.subtree(path)?;
        let depth = nodes.first()?.depth() + 1;
        Some(nodes.iter().filter(|node| node.depth() == depth).collect())
    }
}

struct Comparison<'c, W> {
    left: &'c NodesByDepth,
    right: &'c NodesByDepth,
    bytes: u64,
    nodes: u64,
    debug: bool,
    /// Whether nodes below the thresholds are shown too.
    shows_filtered: bool,
    out: &'c mut W,
}

impl<W: Write> Comparison<'_, W> {
    fn depths(&self) -> usize {
        self.left.depths.len().max(self.right.depths.len())
    }

    fn thresholds(&mut self) -> io::Result<()> {
        let (bytes, nodes) = (self.bytes, self.nodes);
        writeln!(
            self.out,
            "Printing analysis for nodes difference larger than {bytes} bytes or node count difference larger than \
             {nodes}."
        )
    }

    fn layer(&mut self, depth: usize) -> io::Result<()> {
        writeln!(self.out, "Analysis for depth {depth}")?;
        self.compare(&self.left.layer(depth), &self.right.layer(depth))
    }

    fn compare(&mut self, left: &[&Node], right: &[&Node]) -> io::Result<()> {
        for (due, old, new) in merge(left, right, |a, b| a.cmp(b)) {
            if let (true, Some(old), Some(new)) = (self.debug, old, new) {
                let (old, new) = (escape(&old.path), escape(&new.path));
                let what = match due {
                    Ordering::Less => "left is less",
                    Ordering::Equal => "same",
                    Ordering::Greater => "right is less",
                };
                writeln!(self.out, "Comparing {old} to {new}\n{what}")?;
            }
            match (due, old, new) {
                (Ordering::Equal, Some(old), Some(new)) => self.both(old, new)?,
                (Ordering::Less, Some(old), _) => self.one(old, "left")?,
                (_, _, Some(new)) => self.one(new, "right")?,
                _ => {}
            }
        }
        Ok(())
    }

    fn both(&mut self, old: &Node, new: &Node) -> io::Result<()> {
        let path = escape(&old.path);
        if old.bytes.abs_diff(new.bytes) > self.bytes || old.below.abs_diff(new.below) > self.nodes
        {
            let delta = |old: u64, new: u64| new.cast_signed() - old.cast_signed();
            let (bytes, below) = (delta(old.bytes, new.bytes), delta(old.below, new.below));
            writeln!(
                self.out,
                "Node {path} found in both trees. Delta: {bytes} bytes, {below} descendants"
            )
        } else if self.shows_filtered {
            let (old, new) = (old.bytes, new.bytes);
            writeln!(
                self.out,
                "Filtered node {path} of left size {old}, right size {new}"
            )
        } else {
            Ok(())
        }
    }

    fn one(&mut self, node: &Node, side: &str) -> io::Result<()> {
        let (path, bytes, below) = (escape(&node.path), node.bytes, node.below);
        if bytes > self.bytes || below > self.nodes {
            writeln!(
                self.out,
                "Node {path} found only in {side} tree. Descendant size: {bytes}. Descendant count: {below}"
            )
        } else if self.shows_filtered {
            writeln!(self.out, "Filtered {side} node {path} of size {bytes}")
        } else {
            Ok(())
        }
    }

    fn run_interactive(&mut self, input: &mut impl BufRead) -> anyhow::Result<()> {
        let (mut depth, depths) = (0, self.depths());
        while depth < depths {
            writeln!(
                self.out,
                "Current depth is {depth}\n- Press enter to move to print current depth layer;\n- Type a number to \
                 jump to and print all nodes at a given depth;\n- Enter an ABSOLUTE path to print the immediate \
                 subtree of a node. Path must start with '/'."
            )?;
            self.out.flush()?;
            let mut line = String::new();
            if input.read_line(&mut line)? == 0 {
                bail!("standard input closed before the interactive comparison finished");
            }
            let line = line.trim();
            self.thresholds()?;
            if line.is_empty() {
                self.layer(depth)?;
                depth += 1;
            } else if line.starts_with('/') {
                writeln!(self.out, "Analysis for node {}", escape(line))?;
                match (self.left.children(line), self.right.children(line)) {
                    (None, None) => {
                        let path = escape(line);
                        writeln!(
                            self.out,
                            "Path {path} is neither found in left tree nor right tree."
                        )?;
                    }
                    (left, right) => {
                        self.compare(&left.unwrap_or_default(), &right.unwrap_or_default())?
                    }
                }
            } else if let Ok(wanted) = line.parse::<i64>() {
                match usize::try_from(wanted) {
                    Ok(wanted) if wanted < depths => {
                        depth = wanted;
                        self.layer(depth)?;
                    }
                    _ => {
                        writeln!(self.out, "Depth must be in range [0, {}]", depths - 1)?;
                        continue;
                    }
                }
            } else {
                let (line, last) = (escape(line), depths - 1);
                writeln!(
                    self.out,
                    "Input {line} is not valid. Depth must be in range [0, {last}]. Path must be an absolute path \
                     which starts with '/'."
                )?;
            }
            writeln!(self.out)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::sizes::tests::shape;

    #[test]
    fn each_change_is_reported_once() {
        let left = shape(&[("", 0), ("/a", 1), ("/a/x", 2), ("/a-b", 1)]);
        let right = shape(&[("", 0), ("/a", 3), ("/a-b", 1), ("/c", 1)]);
        let mut out = Vec::new();
        changes(&left, &right, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert_eq!(text, "~ /a data (1 to 3 bytes)\n- /a/x\n+ /c\n");
    }

    #[test]
    fn questions_are_answered_until_all_depths_are_escape() {
        let left = NodesByDepth::of(shape(&[("", 0), ("/a", 1), ("/a/x", 2)]));
        let right = NodesByDepth::of(shape(&[("", 0), ("/a", 1), ("/a/x", 9)]));
        let mut out = Vec::new();
        let mut comparison = Comparison {
            left: &left,
            right: &right,
            bytes: 0,
            nodes: 0,
            debug: false,
            shows_filtered: true,
            out: &mut out,
        };
        comparison
            .run_interactive(&mut &b"/a\n/b\n7\nx\n2\n\n"[..])
            .unwrap();
        assert!(comparison.run_interactive(&mut &b"\n"[..]).is_err());
        let text = String::from_utf8(out).unwrap();
        for part in [
            "Analysis for node /a\nNode /a/x found in both trees. Delta: 7 bytes, 0 descendants\n",
            "Path /b is neither found",
            "Depth must be in range [0, 2]\n",
            "Input x is not valid",
            "Analysis for depth 2\n",
        ] {
            assert!(text.contains(part), "no {part:?} in {text}");
        }
    }
}
