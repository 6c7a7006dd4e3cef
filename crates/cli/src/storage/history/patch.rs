//! Formats changes as unified diffs, with terminal control characters escaped.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::time::Duration;

use similar::{ChangeTag, TextDiff};
use zooid_backup::PointInTime;
use zooid_tree::EphemeralType;

use zooid_history::{ChangeKind, Node, NodeChange};
use zooid_subtree::acl;

use crate::terminal::text::shown;

/// How long to search for a minimal diff before settling for a larger one.
const DIFF_TIMEOUT: Duration = Duration::from_millis(200);
/// The unchanged lines around each difference.
const CONTEXT_LINES: usize = 3;

/// Names a kind of change, in text and JSON.
pub(super) fn kind_name(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Created => "created",
        ChangeKind::Deleted => "deleted",
        ChangeKind::Replaced => "replaced",
        ChangeKind::Modified => "changed",
        ChangeKind::Transient => "created and deleted",
    }
}

/// Formats changes, in color on a terminal.
pub(super) struct PatchFormatter {
    colours: bool,
}

const RED: &str = "31";
const GREEN: &str = "32";
const YELLOW: &str = "33";
const CYAN: &str = "36";
const BOLD: &str = "1";

impl PatchFormatter {
    pub(super) fn new() -> PatchFormatter {
        let set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var("TERM").is_ok_and(|term| term == "dumb");
        PatchFormatter {
            colours: std::io::stdout().is_terminal() && !dumb && !set("NO_COLOR"),
        }
    }

    fn line(&self, out: &mut String, colour: &str, text: &str) {
        let _ = match self.colours {
            true => writeln!(out, "\x1b[{colour}m{text}\x1b[m"),
            false => writeln!(out, "{text}"),
        };
    }

    /// Appends the heading of a transaction.
    pub(super) fn title(&self, out: &mut String, text: &str) {
        self.line(out, YELLOW, text);
    }

    /// Appends the diff of one node between two points in time.
    pub(super) fn node(
        &self,
        out: &mut String,
        change: &NodeChange,
        before: &PointInTime,
        after: &PointInTime,
    ) {
        let path = shown(&change.path);
        let mut head = format!("{} {path}", kind_name(change.kind()));
        match (&change.before, &change.after) {
            (None, Some(node)) | (Some(node), None) => {
                let _ = write!(head, " ({})", lifetime(node));
            }
            (Some(old), Some(new)) if old.stat.version != new.stat.version => {
                let _ = write!(
                    head,
                    " (version {} to {})",
                    old.stat.version, new.stat.version
                );
            }
            _ => {}
        }
        self.line(out, BOLD, &head);
        if let (Some(old), Some(new)) = (&change.before, &change.after)
            && old.acl != new.acl
        {
            self.line(out, RED, &format!("-acl {}", shown(&acl::format(&old.acl))));
            self.line(
                out,
                GREEN,
                &format!("+acl {}", shown(&acl::format(&new.acl))),
            );
        }
        let data = |node: &Option<Node>| node.as_ref().and_then(|node| node.data.clone());
        let (old, new) = (data(&change.before), data(&change.after));
        if old.as_deref().unwrap_or_default() == new.as_deref().unwrap_or_default() {
            return;
        }
        let name = |node: &Option<Node>, at: &PointInTime| match node {
            Some(_) => format!("{path}@{at}"),
            None => "/dev/null".to_owned(),
        };
        self.line(out, BOLD, &format!("--- {}", name(&change.before, before)));
        self.line(out, BOLD, &format!("+++ {}", name(&change.after, after)));
        self.data(
            out,
            old.as_deref().unwrap_or_default(),
            new.as_deref().unwrap_or_default(),
        );
    }

    fn data(&self, out: &mut String, old: &[u8], new: &[u8]) {
        let (Some(old_text), Some(new_text)) = (text(old), text(new)) else {
            let _ = writeln!(
                out,
                "Binary data: {} bytes before, {} bytes after",
                old.len(),
                new.len()
            );
            return;
        };
        let diff = TextDiff::configure()
            .timeout(DIFF_TIMEOUT)
            .diff_lines(old_text, new_text);
        // Most data has no final newline, so only a difference is noted.
        let ends_differ =
            !old.is_empty() && !new.is_empty() && old.ends_with(b"\n") != new.ends_with(b"\n");
        for hunk in diff
            .unified_diff()
            .context_radius(CONTEXT_LINES)
            .iter_hunks()
        {
            self.line(out, CYAN, &hunk.header().to_string());
            for change in hunk.iter_changes() {
                let line = change.value().trim_end_matches('\n');
                let line = safe(line);
                match change.tag() {
                    ChangeTag::Equal => drop(writeln!(out, " {line}")),
                    ChangeTag::Delete => self.line(out, RED, &format!("-{line}")),
                    ChangeTag::Insert => self.line(out, GREEN, &format!("+{line}")),
                }
                if ends_differ && change.missing_newline() {
                    out.push_str("\\ No newline at the end\n");
                }
            }
        }
    }
}

/// Returns data as text, unless it is binary.
pub(super) fn text(data: &[u8]) -> Option<&str> {
    std::str::from_utf8(data)
        .ok()
        .filter(|text| !text.contains('\0'))
}

/// Escapes the control characters in a line, except tabs.
pub(super) fn safe(line: &str) -> Cow<'_, str> {
    if line.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t')) {
        return line.into();
    }
    let parts: Vec<String> = line.split('\t').map(shown).collect();
    parts.join("\t").into()
}

/// Describes a node's lifetime.
fn lifetime(node: &Node) -> String {
    match node.owner_class() {
        EphemeralType::Void => "persistent".to_owned(),
        EphemeralType::Ephemeral(session) => format!("ephemeral, session 0x{session:x}"),
        EphemeralType::Container => "container".to_owned(),
        EphemeralType::Ttl(ms) => format!("time to live {ms} ms"),
        EphemeralType::Illegal => format!("of unknown type 0x{:x}", node.stat.ephemeral_owner),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::records::{Acl, StatPersisted};

    fn node(data: &[u8], version: i32) -> Option<Node> {
        Some(Node {
            data: Some(data.to_vec()),
            acl: vec![Acl::new(31, "world", "anyone")],
            stat: StatPersisted {
                version,
                ..StatPersisted::default()
            },
        })
    }

    fn patch(before: Option<Node>, after: Option<Node>) -> String {
        let mut out = String::new();
        let change = NodeChange {
            path: "/a".to_owned(),
            before,
            after,
        };
        let patch = PatchFormatter { colours: false };
        patch.node(
            &mut out,
            &change,
            &PointInTime::Zxid(4),
            &PointInTime::Zxid(5),
        );
        out
    }

    #[test]
    fn a_change_is_a_unified_diff() {
        assert_eq!(
            patch(node(b"one\ntwo\nthree", 1), node(b"one\n2\nthree", 2)),
            "changed /a (version 1 to 2)\n--- /a@0x4\n+++ /a@0x5\n@@ -1,3 +1,3 @@\n one\n-two\n+2\n three\n"
        );
        assert_eq!(
            patch(None, node(b"x", 0)),
            "created /a (persistent)\n--- /dev/null\n+++ /a@0x5\n@@ -0,0 +1 @@\n+x\n"
        );
        assert_eq!(patch(node(b"", 0), None), "deleted /a (persistent)\n");
    }

    #[test]
    fn binary_data_and_control_characters_are_not_printed() {
        let text = patch(node(b"\xff\x1b[2J", 0), node(b"a", 1));
        assert!(
            text.ends_with("Binary data: 5 bytes before, 1 bytes after\n"),
            "{text}"
        );
        let text = patch(node(b"a", 0), node(b"\t\x1b[2J\r", 1));
        assert!(text.ends_with("-a\n+\t\\u{1b}[2J\\r\n"), "{text}");
    }
}
