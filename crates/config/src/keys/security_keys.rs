//! Recognises unknown keys that look like security settings, and mistakes that would switch a login or TLS off.
//!
//! Such a key is misspelt, or comes from a newer Apache ZooKeeper. Either way, ignoring it can admit
//! clients that the operator meant to reject.

use crate::keys::lookup::{is_key, nearest};
use crate::keys::table::Key;
use crate::problem::WarningSeverity;

/// A name is security-related if one of its words starts with one of these.
const STEMS: &str = "acl allowlist audit auth cert cipher credential crl encrypt fips https kerberos keystore \
                     keytab krb mtls oauth ocsp passw permission principal revocation sasl secret secur ssl \
                     super tls trust whitelist x509";

/// The namespaces of the JVM and of libraries, such as `com.sun.management.jmxremote.ssl`.
const JVM_NAMESPACES: [&str; 7] = ["com.", "io.", "java.", "javax.", "jdk.", "org.", "sun."];

/// The text of a [`WarningSeverity::Unenforced`].
pub(crate) const NOT_ENFORCED: &str =
    "looks like a security setting, which this server does not enforce: correct or remove it";

/// The keys that require a login or TLS. Java ignores a mistake in one of them, and then admits everyone.
pub(crate) const REQUIREMENTS: [Key; 12] = [
    Key::SessionRequireClientSaslAuth,
    Key::EnforceAuthEnabled,
    Key::SecretPasswords,
    Key::QuorumSaslEnable,
    Key::QuorumSaslLearnerRequire,
    Key::QuorumSaslServerRequire,
    Key::SslQuorum,
    Key::SecureClientPort,
    Key::AdminForceHttps,
    Key::AdminNeedClientAuth,
    Key::MetricsHttpsPort,
    Key::MetricsNeedClientAuth,
];

/// The one of the [`REQUIREMENTS`] that has this name in any case.
pub(crate) fn requirement_named(name: &str) -> Option<Key> {
    let mut keys = REQUIREMENTS.into_iter();
    keys.find(|key| key.spec().name.eq_ignore_ascii_case(name))
}

/// Whether a value clearly switches a setting off, so that ignoring it does no harm.
pub(crate) fn means_off(text: &str) -> bool {
    let words = ["false", "no", "off", "0", ""];
    words
        .iter()
        .any(|word| text.trim().eq_ignore_ascii_case(word))
}

/// Whether a `zoo.cfg` key or a full property name is unknown and looks like a security setting.
pub fn is_unknown_security_key(name: &str) -> bool {
    let short = name.strip_prefix("zookeeper.").unwrap_or(name);
    !is_key(name) && !is_key(short) && looks_like_security(name)
}

/// Returns the severity and the text of the warning about an unknown key.
pub(crate) fn describe_unknown(name: &str, suggestion: Option<&str>) -> (WarningSeverity, String) {
    let text = match suggestion {
        Some(suggestion) => format!("unknown, has no effect; did you mean {suggestion}?"),
        None => format!("{name} is unknown and has no effect"),
    };
    match looks_like_security(name) {
        true => (
            WarningSeverity::Unenforced,
            format!("{NOT_ENFORCED} ({text})"),
        ),
        false => (WarningSeverity::Warning, text),
    }
}

fn looks_like_security(name: &str) -> bool {
    if JVM_NAMESPACES.iter().any(|prefix| name.starts_with(prefix)) {
        return false;
    }
    let short = name.strip_prefix("zookeeper.").unwrap_or(name);
    let protects =
        |key: &str| has_stem(key) || key.ends_with("Address") || key == "admin.enableServer";
    has_stem(short) || nearest(short).is_some_and(|intended| protects(&intended))
}

/// A word starts after punctuation or at a capital letter, so `oraclePath` does not contain `acl`.
fn has_stem(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    name.char_indices()
        .filter(|&(at, c)| c.is_ascii_uppercase() || !name[..at].ends_with(char::is_alphabetic))
        .filter(|&(at, _)| !lower[at..].starts_with("author") || lower[at..].starts_with("authori"))
        .any(|(at, _)| STEMS.split(' ').any(|stem| lower[at..].starts_with(stem)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_author_is_not_authorization() {
        assert!(!super::has_stem("author") && super::has_stem("authorizer.class"));
    }

    #[test]
    fn a_misspelt_key_that_leaves_a_port_open_is_a_security_key() {
        for name in ["clientPortAdress", "admin.enableSever"] {
            assert!(super::is_unknown_security_key(name), "{name}");
        }
    }
}
