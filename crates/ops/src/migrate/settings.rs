//! Validates a member's configuration as Zooid does at startup.

use std::path::Path;

use zooid_config::{
    Config, ConfigSources, StoreConfig, TlsConfig, WarningSeverity, examine, exposure,
};
use zooid_proto::address::is_wildcard;
use zooid_runtime::security::certificates::{self, TlsContexts};
use zooid_tls::{Context, TlsError};

/// A setting that Zooid rejects or treats differently from Java.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettingIssue {
    /// How much it matters.
    pub severity: Severity,
    /// The setting, its location and the problem.
    pub text: String,
}

/// How much a [`SettingIssue`] matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Zooid does not start with the setting, or would ignore what looks like a security setting.
    Refused,
    /// Data or access control is at risk.
    Danger,
    /// The setting has no effect, or a different one.
    Note,
}

/// Validates a member's configuration. The member's data directory may be on another host.
pub fn check_settings(mut sources: ConfigSources) -> Vec<SettingIssue> {
    sources.is_afar = true;
    let examined = examine(sources);
    let problems = examined.problems.iter().map(|problem| SettingIssue {
        severity: Severity::Refused,
        text: problem.to_string(),
    });
    let warnings = examined.warnings.iter().map(|warning| SettingIssue {
        severity: match warning.level {
            WarningSeverity::Unenforced => Severity::Refused,
            WarningSeverity::Danger => Severity::Danger,
            WarningSeverity::Note | WarningSeverity::Warning => Severity::Note,
        },
        text: warning.to_string(),
    });
    let mut issues: Vec<SettingIssue> = problems.chain(warnings).collect();
    if let Some(config) = &examined.config {
        issues.extend(stores(config));
        issues.extend((!config.purge.interval_is_set).then(|| SettingIssue {
            severity: Severity::Note,
            text: format!(
                "autopurge.purgeInterval is not set: of the files that it writes, Zooid keeps only the newest {} \
                 snapshots and their logs; set it to 0 if you keep or archive older files",
                config.purge.retain
            ),
        }));
        let saved = zooid_config::describe_saved(&config.data_dir);
        issues.extend((!saved.is_empty()).then(|| SettingIssue {
            severity: Severity::Note,
            text: format!(
                "Zooid has stored these, and applies them although Java does not: {}",
                saved.join(", ")
            ),
        }));
        issues.extend(risks(config).into_iter().map(|text| SettingIssue {
            severity: Severity::Danger,
            text,
        }));
        issues.extend(exposure(config).into_iter().map(|text| SettingIssue {
            severity: Severity::Note,
            text,
        }));
    }
    issues
}

/// Returns the risks of a configuration that Zooid starts with.
fn risks(config: &Config) -> Vec<String> {
    let mut risks = Vec::from_iter(certificates::weak_certificates(config));
    if let Ok(security) = TlsContexts::load(config) {
        risks.extend(security.danger());
        if risks.is_empty() {
            risks.extend(refused_member_certificate(config, &security));
        }
    }
    if !config.settings.digest {
        risks.push("digest.enabled=false: members' data cannot be compared".to_owned());
    }
    risks
}

/// Java does not verify the host names of members by default, so a working ensemble can have certificates for other
/// names. The ID of this member may be unknown here, so the host of any member passes.
fn refused_member_certificate(config: &Config, security: &TlsContexts) -> Option<String> {
    let tls = &config.ensemble.as_ref()?.tls.as_ref()?.tls;
    let context = security
        .members
        .as_ref()
        .filter(|_| tls.check_server_name)?;
    let chain = context.server_chain();
    let members = config.membership.as_ref()?.members.values();
    let mut refusal = None;
    for address in members.flat_map(|member| &member.addresses) {
        if is_wildcard(&address.host) {
            return None;
        }
        refusal.get_or_insert(context.verify_chain(&chain, Some(&address.host)).err()?);
    }
    Some(format!(
        "Zooid members with this trust store reject the quorum certificate for every host in the membership: {}; \
         ssl.quorum.hostnameVerification=false disables the check of host names",
        refusal?
    ))
}

/// Loads the key stores and trust stores of every port. One that is readable here and rejected stops the start.
fn stores(config: &Config) -> Vec<SettingIssue> {
    let rejected = certificates::tls_configs(config)
        .into_iter()
        .filter_map(|(port, tls)| {
            let error = Context::load(certificates::settings(&tls)).err()?;
            Some(match is_conclusive(&tls, &error) {
                true => SettingIssue {
                    severity: Severity::Refused,
                    text: format!("TLS for {port}: {error}"),
                },
                false => SettingIssue {
                    severity: Severity::Danger,
                    text: format!(
                        "TLS for {port}: {error}; run `zooid check-config` on the \
                     server's host to confirm"
                    ),
                },
            })
        });
    rejected.collect()
}

/// Returns false if the cause can be local: the files are on another host, or the server's environment has the
/// password.
fn is_conclusive(tls: &TlsConfig, error: &TlsError) -> bool {
    let is_readable = |file: &Path| std::fs::File::open(file).is_ok();
    let (store, error) = match error {
        TlsError::Keys(error) => (&tls.keys, error),
        TlsError::Trust(error) => (&tls.trust, error),
        _ => return tls.crl_files.iter().all(|file| is_readable(file)),
    };
    let has_password =
        |store: &StoreConfig| store.password.is_some() || store.password_file.is_some();
    is_readable(&error.file)
        && (error.setting == "location" || store.as_ref().is_some_and(has_password))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a file on a host that has no data directory.
    fn check(more: &str) -> Vec<SettingIssue> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = format!(
            "dataDir=/var/lib/zk-not-here\nclientPort=2181\ninitLimit=10\nsyncLimit=5\n\
             server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nadmin.enableServer=false\n{more}\n\
             autopurge.purgeInterval=1\n"
        );
        std::fs::write(&file, text).unwrap();
        check_settings(ConfigSources {
            file: Some(file),
            ..ConfigSources::default()
        })
    }

    #[test]
    fn a_rejected_setting_is_reported_with_its_line() {
        let issues = check("maxClientCnxns=many\n");
        let [only] = issues.as_slice() else {
            panic!("{issues:?}");
        };
        assert_eq!(only.severity, Severity::Refused);
        assert!(only.text.contains("zoo.cfg:9: maxClientCnxns"), "{only:?}");
    }

    #[test]
    fn an_unknown_security_key_is_a_blocker() {
        let issues = check("ssl.vendor.trustStore.location=/a\nvendor.colour=red\n");
        let severities: Vec<Severity> = issues.iter().map(|one| one.severity).collect();
        assert_eq!(severities, [Severity::Refused, Severity::Note]);
    }

    #[test]
    fn tls_stores_are_checked() {
        let issues = check(
            "secureClientPort=2281\nssl.keyStore.location=/not/here.jks\nssl.clientAuth=none\n",
        );
        let [only] = issues.as_slice() else {
            panic!("{issues:?}");
        };
        assert_eq!(only.severity, Severity::Danger);
        assert!(only.text.contains("/not/here.jks"), "{only:?}");
    }

    #[test]
    fn a_readable_store_that_is_rejected_is_a_blocker() {
        let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/stores");
        let store = format!("ssl.keyStore.location={samples}/java17.p12");
        let not_a_store = concat!("ssl.keyStore.location=", env!("CARGO_MANIFEST_PATH"));
        for (lines, severity) in [
            (not_a_store.to_owned(), Severity::Refused),
            (
                format!("{store}\nssl.keyStore.password=wrong"),
                Severity::Refused,
            ),
            // The password can be in the environment of the server.
            (store, Severity::Danger),
        ] {
            let issues = check(&format!(
                "secureClientPort=2281\nssl.clientAuth=none\n{lines}\n"
            ));
            let severities: Vec<Severity> = issues.iter().map(|one| one.severity).collect();
            assert_eq!(severities, [severity], "{lines}: {issues:?}");
        }
    }

    /// `keytool -genkeypair -dname cn=zk1` makes such a one.
    #[test]
    fn a_certificate_that_other_members_refuse_is_a_danger() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zk1.pem");
        let key = rcgen::KeyPair::generate().unwrap();
        let with = |names: &[&str], more: &str| {
            let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
            let mut own = rcgen::CertificateParams::new(names).unwrap();
            own.distinguished_name.push(rcgen::DnType::CommonName, "b");
            let own = own.self_signed(&key).unwrap();
            std::fs::write(&file, key.serialize_pem() + &own.pem()).unwrap();
            let file = file.display();
            let lines = format!(
                "sslQuorum=true\nssl.quorum.keyStore.location={file}\n\
                 ssl.quorum.trustStore.location={file}\n{more}"
            );
            check(&lines)
        };
        let issues = with(&[], "");
        let [only] = issues.as_slice() else {
            panic!("{issues:?}");
        };
        assert_eq!(only.severity, Severity::Danger);
        assert!(
            only.text.contains("ssl.quorum.commonNames=true"),
            "{only:?}"
        );
        assert_eq!(with(&[], "ssl.quorum.commonNames=true\n"), []);
        assert_eq!(with(&["b"], ""), []);
        let issues = with(&["zookeeper"], "");
        assert!(
            matches!(&issues[..], [only] if only.text.contains("is for zookeeper, not for a")),
            "{issues:?}"
        );
        assert_eq!(
            with(&["zookeeper"], "ssl.quorum.hostnameVerification=false\n"),
            []
        );
    }

    #[test]
    fn what_java_does_not_expose_is_noted() {
        let issues = check("admin.enableServer=true\n");
        let is_api = |one: &SettingIssue| {
            one.severity == Severity::Note && one.text.contains("api.access=none")
        };
        assert!(issues.iter().any(is_api), "{issues:?}");
    }

    #[test]
    fn without_digests_nothing_can_be_compared() {
        let issues = check("digest.enabled=false\n");
        assert!(issues.iter().any(|one| one.severity == Severity::Danger));
    }

    #[test]
    fn notes_are_reported_on_another_host() {
        let issues = check("jvm.pause.monitor=true\n");
        assert!(
            issues
                .iter()
                .any(|one| one.text.contains("jvm.pause.monitor")),
            "{issues:?}"
        );
    }

    #[test]
    fn the_default_purge_is_announced() {
        let issues = check_settings(ConfigSources {
            data_dir: Some("/var/lib/zk-not-here".into()),
            ..ConfigSources::default()
        });
        assert!(
            issues.iter().any(|one| one.text.contains("purgeInterval")),
            "{issues:?}"
        );
    }

    #[test]
    fn myid_is_not_required_on_another_host() {
        assert_eq!(check(""), []);
    }
}
