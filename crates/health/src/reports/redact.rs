//! Removes secrets and user data from the files of a support bundle.

use std::fmt::Write as _;

use zooid_proto::properties::Entry;

use crate::reports::report::ServerReport;

/// A setting is redacted if its name contains one of these, whatever its value.
const SECRET_NAMES: [&str; 7] = [
    "pass",
    "pwd",
    "secret",
    "token",
    "credential",
    "superdigest",
    "key",
];
/// The settings whose text values are kept. Of all others, only numbers and booleans are.
const TEXT_SETTINGS: [&str; 8] = [
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "clientPortAddress",
    "secureClientPortAddress",
    "peerType",
    "serverCnxnFactory",
    "4lw.commands.whitelist",
];
/// Metrics whose names contain one of these include paths, sessions or client addresses.
const PRIVATE_METRICS: [&str; 5] = ["path=", "client=", "session=", "per_namespace", "quota"];

/// Formats the entries of a configuration file, keeping only values that are known to be harmless.
pub fn redact_config(entries: &[Entry]) -> String {
    let mut out = String::new();
    for Entry { key, value, .. } in entries {
        let value = value.trim();
        // A stray line, such as the rest of a wrapped password, parses as a key without a value.
        if value.is_empty() {
            continue;
        }
        let name = key.to_ascii_lowercase();
        let is_member = ["server.", "group."].iter().any(|prefix| {
            key.strip_prefix(prefix)
                .is_some_and(|id| id.parse::<u64>().is_ok())
        });
        let is_harmless = is_member
            || TEXT_SETTINGS.contains(&key.as_str())
            || value.parse::<i64>().is_ok()
            || value.parse::<bool>().is_ok();
        let is_secret = SECRET_NAMES.iter().any(|part| name.contains(part));
        let value = if is_harmless && !is_secret {
            value
        } else {
            "<redacted>"
        };
        let _ = writeln!(out, "{key}={value}");
    }
    out
}

/// Formats a member's metrics, without those that name paths, sessions or clients.
pub fn redact_metrics(report: &ServerReport) -> String {
    let mut all = report.health_metrics.0.clone();
    all.extend(
        report
            .metrics
            .get()
            .into_iter()
            .flat_map(|metrics| metrics.0.clone()),
    );
    all.retain(|name, _| !PRIVATE_METRICS.iter().any(|part| name.contains(part)));
    all.into_iter()
        .map(|(name, value)| format!("{name}\t{value}\n"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ensemble, set_metric};

    #[test]
    fn only_known_values_are_kept() {
        let text = "# hunter2\ntickTime=2000\nserver.1=a:1:2\nssl.keyStore.password=123456\nhunter2\n\
                    backup.place=s3://user:hunter2@bucket\nDigestAuthenticationProvider.superDigest=super:hunter2\n";
        let redacted = redact_config(&zooid_proto::properties::parse(text.as_bytes()).unwrap());
        assert!(
            redacted.starts_with("tickTime=2000\nserver.1=a:1:2\n"),
            "{redacted}"
        );
        assert!(
            !redacted.contains("hunter2") && !redacted.contains("123456"),
            "{redacted}"
        );
    }

    #[test]
    fn metrics_with_user_data_are_dropped() {
        let mut sample = ensemble();
        for name in [
            "znode_count",
            "hot_path_requests_per_second{path=\"/tenant\",kind=\"read\"}",
            "session_watches{session=\"0x1\",client=\"10.0.0.7:1\"}",
            "cnt_tenant_write_per_namespace",
        ] {
            set_metric(&mut sample, 1, name, "5");
        }
        let report = sample.members[0].report.as_ref().unwrap();
        assert_eq!(redact_metrics(report), "znode_count\t5\n");
    }
}
