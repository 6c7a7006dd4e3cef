//! Lists the keys that a running server can change, and reads the file that overrides them.

use std::path::Path;

use crate::keys::Key;
use crate::lookup;
use crate::problem::{ValueOrigin, WarningSeverity};
use crate::properties::Entry;
use crate::values::Values;

/// The file in `dataDir` in which a server saves settings if it cannot write its configuration file.
pub const OVERRIDES_FILE: &str = "zooid.overrides.cfg";

/// Every use of these settings must read the live configuration, or be updated by `runtime/reload`.
pub(crate) const RELOADABLE: &[Key] = &[
    Key::LogLevel,
    Key::SlowRequest,
    Key::MinSessionTimeout,
    Key::MaxSessionTimeout,
    Key::MaxClientCnxns,
    Key::MaxCnxns,
    Key::MaxTreeBytes,
    Key::GlobalOutstandingLimit,
    Key::MultiReadMaxOps,
    Key::MultiReadMaxResponseBytes,
    Key::ThrottledOpWaitTime,
    Key::ConnectionThrottleTokens,
    Key::ConnectionThrottleFillTime,
    Key::ConnectionThrottleFillCount,
    Key::ConnectionThrottleFreezeTime,
    Key::ConnectionThrottleDropIncrease,
    Key::ConnectionThrottleDropDecrease,
    Key::ConnectionThrottleDecreaseRatio,
    Key::ConnectionThrottleWeightEnabled,
    Key::ConnectionThrottleGlobalWeight,
    Key::ConnectionThrottleLocalWeight,
    Key::ConnectionThrottleRenewWeight,
    Key::EnforceQuota,
    Key::FourLetterWhitelist,
    Key::ApiAccess,
    Key::ReconfigEnabled,
    Key::Administrators,
    Key::AuthProvider,
    Key::SaslPasswordFile,
    Key::SuperDigest,
    Key::SaslSuperUser,
    Key::AllowSaslFailedClients,
    Key::EnforceAuthEnabled,
    Key::EnforceAuthSchemes,
    Key::SessionRequireClientSaslAuth,
];

/// Adds the content of [`OVERRIDES_FILE`], which takes precedence over the sources added so far.
pub(crate) fn add_overrides(values: &mut Values, path: &Path, text: &[u8]) {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    for Entry { key, value, line } in values.entries(path, text) {
        let path = path.to_owned();
        let origin = ValueOrigin::File { path, line };
        // Ignoring a line could drop an authentication requirement.
        let Some(spec) = lookup::find(&key).filter(|spec| RELOADABLE.contains(&spec.key)) else {
            let text = format!("{key:?} is not a reloadable setting: correct or remove this line");
            values.problem(Some(&origin), text);
            continue;
        };
        let weaker = values.value_named(spec.key, &key);
        if let Some(weaker) = weaker.filter(|weaker| weaker.text != value).cloned() {
            let text = match spec.key {
                // Unsetting this key would discard every change of `zooid passwd`.
                Key::SaslPasswordFile => format!(
                    "has no effect: the users are in {value}, which {OVERRIDES_FILE} in dataDir names"
                ),
                _ => format!(
                    "has no effect: {OVERRIDES_FILE} in dataDir takes precedence until `zooid reload --unset {key}`"
                ),
            };
            values.warn(
                WarningSeverity::Warning,
                Some(&weaker.origin),
                Some(&key),
                text,
            );
        }
        values.add_file_entry(key, value, origin);
    }
}
