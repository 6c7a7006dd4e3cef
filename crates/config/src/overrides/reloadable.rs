//! Lists the keys that a running server can change, and reads the file that overrides them.
//!
//! `zooid reload --unset` cannot delete a line, so it can override one with the setting's default.

use std::path::Path;

use crate::keys::lookup;
use crate::keys::table::Key;
use crate::overrides::earlier_formats::line_prefixes::without_prefix;
use crate::overrides::misspelling::is_misspelt;
use crate::parsing::rewrite::{natural_lines, with_setting};
use crate::parsing::values::{Values, display_value};
use crate::problem::{ValueOrigin, WarningSeverity};
use zooid_proto::properties::Entry;

/// The file in `dataDir` in which a server saves the settings that override its configuration file.
pub const OVERRIDES_FILE: &str = "zooid.overrides.cfg";

/// The file in `dataDir` with all users in force, once they differ from the operator's password file.
pub const USERS_FILE: &str = "zooid.users";

/// Whether a running server can change this key.
///
/// A release does not start with an override that it cannot reload, so a newly reloadable key needs an upgrade step for the rollback.
/// Every use of a reloadable setting must read the live configuration, or be updated by `runtime/settings/reload`.
pub(crate) fn is_reloadable(key: Key) -> bool {
    matches!(
        key,
        Key::LogLevel
            | Key::SlowRequest
            | Key::MinSessionTimeout
            | Key::MaxSessionTimeout
            | Key::MaxClientCnxns
            | Key::MaxCnxns
            | Key::MaxTreeBytes
            | Key::GlobalOutstandingLimit
            | Key::MultiReadMaxOps
            | Key::MultiReadMaxResponseBytes
            | Key::ThrottledOpWaitTime
            | Key::ConnectionThrottleTokens
            | Key::ConnectionThrottleFillTime
            | Key::ConnectionThrottleFillCount
            | Key::ConnectionThrottleFreezeTime
            | Key::ConnectionThrottleDropIncrease
            | Key::ConnectionThrottleDropDecrease
            | Key::ConnectionThrottleDecreaseRatio
            | Key::ConnectionThrottleWeightEnabled
            | Key::ConnectionThrottleGlobalWeight
            | Key::ConnectionThrottleLocalWeight
            | Key::ConnectionThrottleRenewWeight
            | Key::EnforceQuota
            | Key::FourLetterWhitelist
            | Key::ApiAccess
            | Key::ReconfigEnabled
            | Key::Administrators
            | Key::AuthProvider
            | Key::SaslPasswordFile
            | Key::SuperDigest
            | Key::SaslSuperUser
            | Key::AllowSaslFailedClients
            | Key::EnforceAuthEnabled
            | Key::EnforceAuthSchemes
            | Key::SessionRequireClientSaslAuth
            | Key::WaitingBytesSession
            | Key::WaitingBytesAddress
            | Key::WaitingBytesAll
            | Key::WatchesSession
            | Key::WatchesAddress
            | Key::WatchesBytes
            | Key::MaxIdentities
            | Key::SecretPasswords
            | Key::NettyHandshakeLimit
            | Key::LeaderPriority
    )
}

/// Sets or removes a key in the content of [`OVERRIDES_FILE`].
pub(crate) fn with_override(text: &[u8], key: &str, value: Option<&str>) -> Vec<u8> {
    with_setting(&override_lines(text), key, value)
}

/// Returns the content of [`OVERRIDES_FILE`] as lines of a configuration file, without the format prefixes.
pub(crate) fn override_lines(text: &[u8]) -> Vec<u8> {
    let lines = natural_lines(without_bom(text)).into_iter();
    Vec::from_iter(lines.map(without_prefix)).concat()
}

/// Whether a value of `sasl.passwordFile` in the overrides is the server's own file. Its directory may have moved.
pub(crate) fn is_users_file(value: &str) -> bool {
    Path::new(value).ends_with(USERS_FILE)
}

/// Removes a leading UTF-8 byte order mark, which some editors add.
pub(crate) fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// Returns a value as messages show it, which hides a secret. That of an unknown key is shown as it is.
pub(crate) fn shown(name: &str, value: &str) -> String {
    lookup::find(name).map_or_else(|| value.to_owned(), |spec| display_value(spec, value))
}

/// The value that, as an override, makes a setting behave as if the operator had no line for it. `None` if no valid value does.
pub(crate) fn default_override(name: &str) -> Option<&'static str> {
    let spec = lookup::find(name)?;
    let default = match spec.key {
        // By default there is no provider and no file, and no class name or path says that.
        Key::AuthProvider | Key::SaslPasswordFile => return None,
        // The documented default is `local`, but without a line the API also admits remote administrators. An empty value does too.
        Key::ApiAccess => "",
        _ => spec.default,
    };
    // The key table has an empty default where the server computes it, as for `maxTreeBytes` from the memory. An empty text is
    // no valid number, so `is_misspelt`, the check of a reload, rejects it.
    let is_valid_value = !is_misspelt(name, default);
    is_valid_value.then_some(default)
}

/// Says why the operator's line of `name` has no effect, and how it applies again.
pub(crate) fn explain_override(name: &str, in_force: &str) -> String {
    let value = match in_force {
        "" => format!("cleared {name}"),
        value => format!("set {name}={}", shown(name, value)),
    };
    format!(
        "has no effect, because a run-time change has {value}. To keep that value, delete or correct this line. To use this \
         line, run `zooid reload --unset {name}`"
    )
}

/// Says why the operator's `line` has no effect after `--unset` has set the default. Repeating that command would change nothing.
pub(crate) fn explain_default(name: &str, line: &str) -> String {
    format!(
        "has no effect, because --unset has set the default. To keep the default, delete this line. To use this line, run \
         `zooid reload --set {name}={}`",
        shown(name, line)
    )
}

/// Adds the content of [`OVERRIDES_FILE`], which takes precedence over the sources added so far.
///
/// It warns of each line of those sources that loses its effect.
pub(crate) fn add_overrides(values: &mut Values, path: &Path, text: &[u8]) {
    for Entry { key, value, line } in values.entries(path, &override_lines(text)) {
        let path = path.to_owned();
        let origin = ValueOrigin::File { path, line };
        // Ignoring a line could drop an authentication requirement.
        let Some(spec) = lookup::find(&key).filter(|spec| is_reloadable(spec.key)) else {
            let text = format!("{key:?} is not a reloadable setting: correct or remove this line");
            values.problem(Some(&origin), text);
            continue;
        };
        let line = values.value_named(spec.key, &key);
        // An override that names `USERS_FILE` needs no warning. That file includes the users of the operator's password file, so
        // the operator's line keeps its effect.
        let extends_line = spec.key == Key::SaslPasswordFile && is_users_file(&value);
        if let Some(line) = line
            && line.text != value
            && !extends_line
        {
            let (origin, mut text) = (line.origin.clone(), explain_override(&key, &value));
            // The text advises `--unset`. If an earlier `--unset` has set this default, another one changes nothing and prints the
            // right advice. The policy, which tells that from a `--set` of the default, is not available here.
            if default_override(&key) == Some(&value) {
                text += ", and follow any warning that it prints";
            }
            values.warn(WarningSeverity::Warning, Some(&origin), Some(&key), text);
        }
        values.add_file_entry(key, value, origin);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_override_with_a_format_prefix_is_read_and_replaced() {
        for (sample, name, key) in [
            (
                "#format2 watches.session=7\n",
                "watches.session",
                Key::WatchesSession,
            ),
            (
                "#format4 leaderPriority=7\n",
                "leaderPriority",
                Key::LeaderPriority,
            ),
        ] {
            let sample = sample.as_bytes();
            let mut values = Values::default();
            add_overrides(&mut values, Path::new(OVERRIDES_FILE), sample);
            assert_eq!(values.long(key), 7);
            let replaced = with_override(sample, name, Some("8"));
            assert_eq!(replaced, format!("{name}=8\n").as_bytes());
            assert_eq!(with_override(sample, name, None), b"");
        }
    }
}
