//! Checks a member's files for passwords and keys that other local users can read, for `zooid doctor`.

use zooid_config::Config;
use zooid_health::{Finding, Level};
use zooid_runtime::{is_in_private_directory, readable_secrets};

use crate::shell::quote;

/// Returns a finding for each such file on this host.
pub fn check(config: &Config) -> Vec<Finding> {
    let findings = readable_secrets(config).into_iter().map(|file| {
        let (level, text) = match is_in_private_directory(&file) {
            true => (Level::Note, "it holds a password, hash or key, and only a directory above it keeps other users out"),
            false => (Level::Risk, "it holds a password, hash or key, and every local user can read it"),
        };
        let advice = format!("make sure that the server's user or group owns it, and run chmod o= {}", quote(file.display()));
        Finding::new(level, file.display().to_string(), text, advice)
    });
    findings.collect()
}
