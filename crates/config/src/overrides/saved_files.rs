//! Defines the formats of the files in `dataDir` in which a server saves its settings and users.
//!
//! The previous release and embedded servers start from the overrides and the users. Each of the two files has a marker.
//!
//! A *plain* line of the overrides is an ordinary setting. A *hidden* line has a prefix that makes it look like a comment.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use zooid_proto::text::decode_lossy;

use crate::overrides::policy::Policy;
use crate::overrides::precedence::{Fingerprints, Lines, MarkedLines, Marker};
use crate::overrides::reloadable::{is_users_file, override_lines, with_override, without_bom};
use crate::parsing::rewrite::{natural_lines, with_setting};
use crate::parsing::values::java_trim;
use zooid_proto::properties;

/// The file with the fingerprints of the operator's lines, as the server has last read them.
pub const LAST_READ_FILE: &str = "zooid.last-read";

/// The key of the operator's password file.
pub const PASSWORD_FILE_KEY: &str = "sasl.passwordFile";

const MARKER: &str = "# zooid-policy format=1 ";

/// Shows that the overrides have all settings of the policy. Without this line, they can be in a writable `zoo.cfg`.
const COMPLETE: &str = "# zooid-policy format=1 complete\n";

/// Precedes an override of [`PASSWORD_FILE_KEY`], while the plain line names `zooid.users`.
const FORMAT_3: &str = "#format3 ";

const OVERRIDES_HEADER: &str =
    "# format 1. Written by the server. These settings override the configuration file.\n";
const USERS_HEADER: &str = "# Written by the server, from the password file and `zooid user`.\n";
const LAST_READ_HEADER: &str =
    "# format 1. Fingerprints of the settings and users that the server has last read.\n";

/// The content of a server's own files.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SavedFiles {
    /// Empty if there is no such file.
    pub overrides: Vec<u8>,
    /// `None` while the operator's password file has all users.
    pub users: Option<Vec<u8>>,
    /// Empty while nothing overrides the operator's files.
    pub last_read: Vec<u8>,
    /// Empty unless an edit is pending, or a setting was unset on this member.
    pub edits: Vec<u8>,
}

/// What a member remembers of an operator's file, to recognise an edit.
#[derive(Clone, Default)]
pub(crate) struct LastRead {
    pub(crate) fingerprints: Fingerprints,
    pub(crate) marker: Marker,
}

impl Marker {
    /// Finds the marker among the lines of a file. A file without one gets the default, which stands for no policy.
    pub(crate) fn of(text: &[u8]) -> Marker {
        let parse = |line: &str| {
            let fields = line.trim().strip_prefix(MARKER)?.strip_prefix("id=")?;
            Marker::parse(fields.split_once(" version=")?)
        };
        decode_lossy(text)
            .split(['\r', '\n'])
            .find_map(parse)
            .unwrap_or_default()
    }

    /// Parses a hexadecimal policy ID and a decimal version.
    fn parse((id, version): (&str, &str)) -> Option<Marker> {
        Some(Marker {
            id: u64::from_str_radix(id, 16).ok()?.cast_signed(),
            version: version.parse().ok()?,
        })
    }

    /// The comment line that stores this marker. It is empty for the default.
    fn line(self) -> String {
        match self == Marker::default() {
            true => String::new(),
            false => format!("{MARKER}id={:x} version={}\n", self.id, self.version),
        }
    }
}

impl Policy {
    /// The version of this policy that a file includes, or 0.
    pub fn version_in(&self, text: &[u8]) -> i64 {
        Marker::of(text).version_of(self)
    }
}

/// Whether a file includes any policy.
pub fn has_marker(text: &[u8]) -> bool {
    decode_lossy(text).contains(MARKER)
}

/// Whether the overrides have a marker but no `COMPLETE` line, so that settings of the policy can be missing.
pub(crate) fn may_be_incomplete(overrides: &[u8]) -> bool {
    has_marker(overrides) && !decode_lossy(overrides).contains(COMPLETE.trim())
}

/// Returns the settings that the overrides file overrides.
///
/// A plain line that names `zooid.users` as the password file is no override. If a command has
/// overridden the password file too, that value is in a hidden line with the prefix [`FORMAT_3`].
pub(crate) fn parse_overrides(text: &[u8]) -> MarkedLines {
    let mut lines = settings_in(&override_lines(text));
    if names_users_file(text) {
        lines.remove(PASSWORD_FILE_KEY);
        let hidden = natural_lines(text)
            .into_iter()
            .filter_map(|it| it.strip_prefix(FORMAT_3.as_bytes()));
        lines.extend(hidden.flat_map(settings_in));
    }
    MarkedLines {
        lines,
        marker: Marker::of(text),
    }
}

/// Whether the overrides name `zooid.users` as the password file.
pub(crate) fn names_users_file(overrides: &[u8]) -> bool {
    let lines = settings_in(&override_lines(overrides));
    lines
        .get(PASSWORD_FILE_KEY)
        .is_some_and(|it| is_users_file(it))
}

/// Edits the overrides so that they have exactly `settings`, and name `users_file` as the password file.
///
/// `users_file` is `None` while the server has no users of its own.
pub(crate) fn with_settings(
    text: &[u8],
    mut settings: Lines,
    users_file: Option<&Path>,
) -> Vec<u8> {
    // The plain line must name `users_file`, so it displaces an override of that key to a hidden line.
    let mut displaced = None;
    if let Some(path) = users_file {
        displaced = settings.insert(PASSWORD_FILE_KEY.to_owned(), path.to_string_lossy().into());
    }
    // The old hidden line is dropped, and the current one is prepended below.
    let mut text = without_lines(without_bom(text), FORMAT_3);
    // A new file gets a header. Without settings the text stays empty, which stands for no file.
    if text.is_empty() && !settings.is_empty() {
        text = OVERRIDES_HEADER.into();
    }
    // Only the changed lines are rewritten, so comments and the order stay.
    let old = settings_in(&override_lines(&text));
    for name in BTreeSet::from_iter(old.keys().chain(settings.keys())) {
        if old.get(name) != settings.get(name) {
            text = with_override(&text, name, settings.get(name).map(String::as_str));
        }
    }
    match displaced {
        Some(path) => [
            FORMAT_3.as_bytes(),
            &with_setting(b"", PASSWORD_FILE_KEY, Some(&path)),
            &text,
        ]
        .concat(),
        None => text,
    }
}

/// Puts `marker` and [`COMPLETE`] at the top of the overrides, in place of the old ones, which both start with [`MARKER`].
///
/// The default marker means that no policy was saved, so there is nothing to record.
pub(crate) fn with_marker(overrides: &[u8], marker: Marker) -> Vec<u8> {
    match marker == Marker::default() {
        true => overrides.to_vec(),
        false => [
            marker.line().as_bytes(),
            COMPLETE.as_bytes(),
            &without_lines(overrides, MARKER),
        ]
        .concat(),
    }
}

/// Returns the lines of each user in a password file. Each is `NAME:HASH`, and a user has one for each kind of hash.
pub(crate) fn parse_users(text: &[u8]) -> MarkedLines {
    let mut lines = Lines::new();
    for line in decode_lossy(text).split(['\r', '\n']).map(str::trim) {
        // The line without a name is the decoy.
        let is_comment_or_decoy = line.starts_with(['#', ':']);
        if !is_comment_or_decoy && let Some((name, _)) = line.split_once(':') {
            let user = lines.entry(name.trim().to_owned()).or_default();
            user.extend([line, "\n"]);
        }
    }
    MarkedLines {
        lines,
        marker: Marker::of(text),
    }
}

/// Returns a password file with these users, and with the decoy line from which unknown names are answered.
///
/// The decoy is the first one in the `earlier` files, so that those answers stay the same. Otherwise it is made from `seed`.
pub(crate) fn format_users(
    users: &MarkedLines,
    earlier: [Option<&[u8]>; 2],
    seed: &[u8; 32],
) -> Vec<u8> {
    let decoy_in = |text: &[u8]| {
        let text = decode_lossy(text);
        let decoy = text
            .split(['\r', '\n'])
            .map(str::trim)
            .find(|it| it.starts_with(':'));
        decoy.map(|line| format!("{line}\n"))
    };
    let decoy = earlier.into_iter().flatten().find_map(decoy_in);
    // `edit` adds a decoy to any file that lacks one. So an edit without any other effect generates it: the removal of a user
    // that cannot exist from an empty file.
    let decoy = decoy.or_else(|| {
        let (impossible_name, no_password) = (":", None);
        let only_decoy = zooid_sasl::users::edit(b"", impossible_name, no_password, &[], seed);
        decoy_in(only_decoy.as_bytes())
    });
    let mut text = users.marker.line() + USERS_HEADER;
    text.extend(decoy.iter().chain(users.lines.values()).map(String::as_str));
    text.into_bytes()
}

/// Returns what was last read of the settings and of the users, or `None` unless the file has this format.
pub(crate) fn parse_last_read(text: &[u8]) -> Option<[LastRead; 2]> {
    let text = decode_lossy(text);
    let mut lines = text
        .split(['\r', '\n'])
        .map(str::trim)
        .filter(|it| !it.is_empty());
    let has_header = lines.next().is_some_and(|it| it.starts_with("# format 1."));
    // In a truncated file, the missing lines would look like edits.
    let is_complete = lines.next_back() == Some("end");
    if !has_header || !is_complete {
        return None;
    }
    let [mut settings, mut users] = <[LastRead; 2]>::default();
    // Each line is `KIND HEX NAME`. In that of a marker, the version takes the place of the name.
    for line in lines {
        let (kind, fields) = line.split_once(' ')?;
        let (number, name) = fields.split_once(' ').unwrap_or((fields, ""));
        let value = u64::from_str_radix(number, 16).ok()?;
        match kind {
            // The policy's ID, which is stored but not used.
            "policy" => {}
            "setting" => drop(settings.fingerprints.insert(name.to_owned(), value)),
            "user" => drop(users.fingerprints.insert(name.to_owned(), value)),
            "setting-marker" => settings.marker = Marker::parse((number, name))?,
            "user-marker" => users.marker = Marker::parse((number, name))?,
            _ => return None,
        }
    }
    Some([settings, users])
}

/// Returns the content of [`LAST_READ_FILE`]. The format includes `policy_id`, which the parser skips.
pub(crate) fn format_last_read([settings, users]: [LastRead; 2], policy_id: i64) -> Vec<u8> {
    let mut text = format!("{LAST_READ_HEADER}policy {policy_id:x}\n");
    for (kind, read) in [("setting", settings), ("user", users)] {
        let (fingerprints, marker) = (read.fingerprints, read.marker);
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "{kind}-marker {:x} {}", marker.id, marker.version);
        // A name with a line break would corrupt this file. It needs no fingerprint, because the policy holds no such name.
        for (name, fingerprint) in fingerprints
            .iter()
            .filter(|it| !it.0.contains(['\r', '\n']))
        {
            let _ = writeln!(text, "{kind} {fingerprint:x} {name}");
        }
    }
    (text + "end\n").into_bytes()
}

/// Removes the lines that start with `prefix`.
fn without_lines(text: &[u8], prefix: &str) -> Vec<u8> {
    let mut lines = natural_lines(text);
    lines.retain(|line| !line.starts_with(prefix.as_bytes()));
    lines.concat()
}

/// Parses properties into trimmed keys and values. Malformed text has none.
fn settings_in(text: &[u8]) -> Lines {
    let entries = properties::parse(text).unwrap_or_default().into_iter();
    let trimmed = entries.map(|it| {
        (
            java_trim(&it.key).to_owned(),
            java_trim(&it.value).to_owned(),
        )
    });
    trimmed.collect()
}
