//! Defines the format of the file in `dataDir` that lets a member undo an edit, and recognise a retired password or a repeated `--unset`.
//!
//! The other saved files have the values in force, so a release that ignores this one starts with the same values.
//!
//! A record's *state* is a checksum that ties it to the other saved files.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use zooid_proto::random::mix;
use zooid_proto::text::decode_lossy;

use crate::overrides::precedence::{Layers, NameKind, Original};

/// The file with the state before each pending edit.
pub const EDITS_FILE: &str = "zooid.edits";

const HEADER: &str = "# format 1. Written by the server. The state before each pending edit.\n";
const ABSENT: &str = "-";

/// Returns the content, which is empty if there is nothing to remember. `unset` has the keys that were unset on this member.
///
/// `all` has the settings and the users. Each original becomes `KIND STATE LINE SAVED NAME`, and the final `end` reveals truncation.
pub(crate) fn format(all: [&Layers; 2], unset: &BTreeSet<String>) -> Vec<u8> {
    let mut text = String::new();
    for layers in all {
        for (name, Original { line, saved }) in &layers.originals {
            let line = line.map_or(ABSENT.to_owned(), |it| format!("{it:x}"));
            let saved = saved.as_deref().map_or(ABSENT.to_owned(), to_hex);
            let (kind, state) = (word(layers.kind), state_of(layers, name));
            // Writing to a `String` cannot fail. The name comes last, because it may contain spaces.
            let _ = writeln!(text, "{kind} {state:x} {line} {saved} {name}");
        }
        for (name, line) in &layers.retired {
            let _ = writeln!(text, "retired {line:x} {name}");
        }
    }
    text.extend(unset.iter().map(|name| format!("unset {name}\n")));
    match text.is_empty() {
        true => Vec::new(),
        false => format!("{HEADER}{text}end\n").into_bytes(),
    }
}

/// Gives `layers` the originals of their kind from the file's `text`. Each record is `STATE LINE SAVED NAME`.
///
/// A record is dropped if it is malformed, or if its state no longer matches the other saved files. That happens after a crash
/// between two writes, or after a release that ignores this file has run.
pub(crate) fn read_originals(text: &[u8], layers: &mut Layers) {
    let parse = |record: &str| {
        let [state, line, saved, name] = Vec::from_iter(record.splitn(4, ' '))[..] else {
            return None;
        };
        let line = match line {
            ABSENT => None,
            line => Some(u64::from_str_radix(line, 16).ok()?),
        };
        let saved = match saved {
            ABSENT => None,
            saved => Some(from_hex(saved)?),
        };
        let is_current = u64::from_str_radix(state, 16) == Ok(state_of(layers, name));
        is_current.then(|| (name.to_owned(), Original { line, saved }))
    };
    let records = records(text, word(layers.kind));
    layers.originals = records.iter().filter_map(|it| parse(it)).collect();
}

/// Returns the users' lines that commands have replaced. Each record is `FINGERPRINT NAME`.
pub(crate) fn read_retired(text: &[u8]) -> BTreeSet<(String, u64)> {
    let parse = |record: String| {
        let (line, name) = record.split_once(' ')?;
        Some((name.to_owned(), u64::from_str_radix(line, 16).ok()?))
    };
    records(text, "retired")
        .into_iter()
        .filter_map(parse)
        .collect()
}

/// Returns the keys that were unset on this member.
pub(crate) fn read_unset(text: &[u8]) -> BTreeSet<String> {
    records(text, "unset").into_iter().collect()
}

/// The rest of each line that starts with `word`. A truncated file, or one of another format, has none.
fn records(text: &[u8], word: &str) -> Vec<String> {
    let text = decode_lossy(text);
    let has_header = text.starts_with("# format 1.");
    let is_truncated = text.split_whitespace().next_back() != Some("end");
    if !has_header || is_truncated {
        return Vec::new();
    }
    let rest = |line: &str| {
        Some(
            line.trim()
                .strip_prefix(word)?
                .strip_prefix(' ')?
                .to_owned(),
        )
    };
    text.split(['\r', '\n']).filter_map(rest).collect()
}

/// Hashes what the other saved files have for `name`, to recognise a record that is out of step with them.
fn state_of(layers: &Layers, name: &str) -> u64 {
    let line = layers.last_read.get(name).copied();
    let saved = layers.fingerprint(layers.saved_value(name));
    // The two fingerprints are often equal, and would cancel out unless one is mixed again.
    mix(line.unwrap_or(0)) ^ saved.unwrap_or(0)
}

/// The first word of a record of this kind.
fn word(kind: NameKind) -> &'static str {
    match kind {
        NameKind::Setting => "setting",
        NameKind::User => "user",
    }
}

/// Encodes a value as one word. The prefix `x` keeps an empty value from vanishing as a field.
fn to_hex(text: &str) -> String {
    format!("x{}", hex::encode(text))
}

/// Decodes the result of [`to_hex`].
fn from_hex(text: &str) -> Option<String> {
    String::from_utf8(hex::decode(text.strip_prefix('x')?).ok()?).ok()
}
