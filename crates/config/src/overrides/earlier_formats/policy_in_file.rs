//! Converts the files of release 0.1.2 when they are loaded, so that `precedence` sees only the current form.
//!
//! That release saved the policy among the operator's lines of a writable file, with a marker. The result is stored
//! with the next save. Releases 0.1.1 and 0.1.3 need no conversion.
//!
//! Overrides are *incomplete* if 0.1.2 has written their marker, so that the policy's settings may be in `zoo.cfg` instead.

use crate::overrides::policy::is_replicated;
use crate::overrides::precedence::{Layers, MarkedLines, Marker, Original};
use crate::overrides::saved_files::{has_marker, may_be_incomplete};

/// The marker of an operator's file.
#[derive(Clone, Copy)]
pub(crate) struct FileMarkers {
    pub(crate) current: Marker,
    /// `None` at the first read.
    pub(crate) last_read: Option<Marker>,
}

impl FileMarkers {
    /// Whether the marker has changed since the last read, so that the differences in the file are no edits.
    ///
    /// That release changes the marker when it writes the file, and a tool that regenerates the file drops it. The
    /// lines that either adds or removes are then those of the policy, not the operator's.
    fn is_rewritten(self) -> bool {
        self.last_read.is_some_and(|it| it != self.current)
    }

    /// Whether that release has saved a policy in the file.
    fn has_policy(self) -> bool {
        self.current != Marker::default()
    }
}

/// Adjusts the settings of a member whose `zoo.cfg` release 0.1.2 may have written.
///
/// It first decides which differences in `zoo.cfg` are the operator's, and then which version of the policy the member has saved.
/// `overrides` is the content of the server's own file. `markers` and `is_writable` are about `zoo.cfg`.
pub(crate) fn convert_settings(
    layers: &mut Layers,
    markers: FileMarkers,
    overrides: &[u8],
    is_writable: impl FnOnce() -> bool,
) {
    if markers.is_rewritten() {
        accept_lines_as_unedited(layers);
    } else if markers.has_policy() {
        unset_deleted_commands(layers);
    }
    let (is_unmarked, is_incomplete) = (!has_marker(overrides), may_be_incomplete(overrides));
    let saved = layers.saved.get_or_insert_default();
    let has_replicated = saved.lines.keys().any(|name| is_replicated(name));
    // That release used a writable `zoo.cfg`, and otherwise the overrides, which would then have replicated settings.
    let has_saved_in_config = is_incomplete && !has_replicated && is_writable();
    if is_unmarked || has_saved_in_config {
        // The policy's lines are in the operator's file, if anywhere. Its marker thus says which version the member has.
        saved.marker = markers.current;
    }
    // If `zoo.cfg` has a policy and no later release has saved the overrides, their marker claims a version whose values may
    // be only in `zoo.cfg`. A value that they lack would look as if a command had removed it on this member.
    if markers.has_policy() && (is_unmarked || is_incomplete) {
        count_lines_as_saved(layers);
    }
}

/// Makes each line its own original, so that none counts as edited. `last_read` stays, for the warnings about deleted ones.
fn accept_lines_as_unedited(layers: &mut Layers) {
    let original = |name: &String| Original {
        line: layers.fingerprint(layers.line(name)),
        saved: layers.saved_value(name).map(str::to_owned),
    };
    let names = layers.file.keys().chain(layers.last_read.keys());
    layers.originals = names.map(|name| (name.clone(), original(name))).collect();
}

/// Treats the line of each replicated setting that the overrides lack as its saved value, because 0.1.2 saved in `zoo.cfg`.
///
/// Only the policy, which is not loaded yet, shows which lines 0.1.2 has written. So the value goes into the original, and not into
/// the overrides: for a setting that the policy lacks, an original that repeats the line overrides nothing.
fn count_lines_as_saved(layers: &mut Layers) {
    for (name, line) in &layers.file {
        if is_replicated(name) && layers.saved_value(name).is_none() {
            // An existing original keeps its fingerprint, so that a pending edit stays one.
            let unedited = Original {
                line: layers.last_read.get(name).copied(),
                saved: None,
            };
            let original = layers.originals.entry(name.clone()).or_insert(unedited);
            original.saved = Some(line.clone());
        }
    }
}

/// Removes the saved value of each setting whose line 0.1.2 wrote for a command, and the operator has since deleted.
///
/// That line was the command's only form, so its deletion unsets the setting on this member.
fn unset_deleted_commands(layers: &mut Layers) {
    // The line is gone, has no earlier edit, and had the saved value: it was the line that the command had written.
    let is_deleted = |name: &String, read: u64| {
        layers.line(name).is_none()
            && !layers.originals.contains_key(name)
            && layers.fingerprint(layers.saved_value(name)) == Some(read)
    };
    let mut deleted = layers.last_read.clone();
    deleted.retain(|name, read| is_deleted(name, *read));
    for name in deleted.keys() {
        layers.set_local(name, None);
    }
}

/// Adjusts the users of a member whose password file release 0.1.2 may have written.
pub(crate) fn convert_users(layers: &mut Layers, markers: FileMarkers) {
    match &mut layers.saved {
        // The differences may be the policy's users, added by 0.1.2 or dropped by a tool. Clearing the marker of `zooid.users` makes
        // every entry of the policy count as later than any edit. So the policy wins for its users, while edits of the others apply.
        Some(saved) if markers.is_rewritten() => saved.marker = Marker::default(),
        // There is no `zooid.users`, because 0.1.2 saved in the password file. Its lines become the saved values, and none is an edit.
        None if markers.has_policy() => {
            layers.last_read = layers.kind.fingerprints(&layers.file);
            layers.saved = Some(MarkedLines {
                lines: layers.file.clone(),
                marker: markers.current,
            });
        }
        // That release has not written the file, or the file is already converted.
        _ => {}
    }
}
