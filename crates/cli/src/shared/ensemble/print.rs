//! Formats findings for a terminal.

use std::fmt::Write as _;

use zooid_health::{Finding, Level};

use crate::terminal::text::shown;

/// The width of `status` and `doctor`.
pub(crate) const SCREEN_WIDTH: usize = 80;
const REPORT_WIDTH: usize = 108;

/// Formats findings with their level spelled out.
pub(crate) fn findings(findings: &[Finding]) -> String {
    let mut out = String::new();
    for finding in findings {
        let level = match finding.level {
            Level::Ok => "ok",
            Level::Note => "note",
            Level::Risk => "RISK",
            Level::Blocker => "BLOCKER",
        };
        write_finding(&mut out, &format!("  {level:8}"), finding, REPORT_WIDTH);
    }
    out
}

/// Appends findings, marking a warning with `!` and a note with `-`.
pub(crate) fn marked_findings(out: &mut String, indent: usize, findings: &[Finding]) {
    for finding in findings {
        let marker = if finding.level.is_warning() { '!' } else { '-' };
        write_finding(
            out,
            &format!("{:indent$}{marker} ", ""),
            finding,
            SCREEN_WIDTH,
        );
    }
}

fn write_finding(out: &mut String, prefix: &str, finding: &Finding, width: usize) {
    let text = format!("{}: {}", shown(&finding.about), shown(&finding.text));
    wrap(out, prefix, &text, width);
    if !finding.advice.is_empty() {
        let indent = prefix.len();
        wrap(out, &format!("{:indent$}-> ", ""), &finding.advice, width);
    }
}

/// Appends `text` after `prefix`, wrapped between words at `width` columns with a hanging indent.
pub(crate) fn wrap(out: &mut String, prefix: &str, text: &str, width: usize) {
    let mut line = prefix.to_owned();
    let indent = prefix.chars().count();
    let mut is_empty = true;
    // A command between backticks stays on one line, so that it can be copied.
    let is_balanced = text.matches('`').count().is_multiple_of(2);
    let mut is_command = false;
    let words = text.split(|c: char| {
        is_command ^= is_balanced && c == '`';
        c.is_whitespace() && !is_command
    });
    for word in words.filter(|word| !word.is_empty()) {
        if !is_empty && line.chars().count() + word.chars().count() >= width {
            let _ = writeln!(out, "{}", line.trim_end());
            line = " ".repeat(indent);
            is_empty = true;
        }
        line.push_str(if is_empty { "" } else { " " });
        line.push_str(word);
        is_empty = false;
    }
    let _ = writeln!(out, "{line}");
}
