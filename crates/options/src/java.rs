//! Reads the settings of a Java client: `-D` system properties and the `-client-configuration` file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use zooid_client::Login;
use zooid_config::SystemProperty;
use zooid_proto::{Secret, properties};
use zooid_sasl::jaas::Jaas;
use zooid_tls::{ClientAuth, Settings, StoreFile};

use crate::warn;

const SECURE: &str = "zookeeper.client.secure";

/// The properties that this module applies.
const SUPPORTED: [&str; 27] = [
    SECURE,
    "java.security.auth.login.config",
    "zookeeper.sasl.client",
    "zookeeper.sasl.client.username",
    "zookeeper.sasl.clientconfig",
    "zookeeper.server.principal",
    "zookeeper.ssl.ciphersuites",
    "zookeeper.ssl.client.keyStore.location",
    "zookeeper.ssl.client.keyStore.password",
    "zookeeper.ssl.client.keyStore.passwordPath",
    "zookeeper.ssl.client.keyStore.type",
    "zookeeper.ssl.commonNames",
    "zookeeper.ssl.context.supplier.class",
    "zookeeper.ssl.crl",
    "zookeeper.ssl.crl.files",
    "zookeeper.ssl.enabledProtocols",
    "zookeeper.ssl.hostnameVerification",
    "zookeeper.ssl.keyStore.location",
    "zookeeper.ssl.keyStore.password",
    "zookeeper.ssl.keyStore.passwordPath",
    "zookeeper.ssl.keyStore.type",
    "zookeeper.ssl.ocsp",
    "zookeeper.ssl.protocol",
    "zookeeper.ssl.trustStore.location",
    "zookeeper.ssl.trustStore.password",
    "zookeeper.ssl.trustStore.passwordPath",
    "zookeeper.ssl.trustStore.type",
];

/// Namespaces in which an unknown property is probably a mistake.
const SECURITY_PREFIXES: [&str; 4] = [
    "com.sun.net.ssl.",
    "zookeeper.ssl.",
    "zookeeper.sasl.",
    "zookeeper.client.",
];

/// Prefixes of valid properties in those namespaces that do not affect a client's security. Most are server settings,
/// which reach the client through the shared `JVMFLAGS`.
const IRRELEVANT_PREFIXES: [&str; 15] = [
    "zookeeper.client.certReload",
    "zookeeper.client.portUnification",
    "zookeeper.sasl.client.canonicalize.hostname",
    "zookeeper.sasl.keytab",
    "zookeeper.sasl.passwordFile",
    "zookeeper.sasl.principal",
    "zookeeper.sasl.serverconfig",
    "zookeeper.ssl.allowReverseDnsLookup",
    "zookeeper.ssl.authProvider",
    "zookeeper.ssl.clientAuth",
    "zookeeper.ssl.clientHostnameVerification",
    "zookeeper.ssl.handshakeDetectionTimeoutMillis",
    "zookeeper.ssl.quorum.",
    "zookeeper.ssl.server.trustStore.",
    "zookeeper.ssl.sslProvider",
];

/// Kafka's names for the ZooKeeper client's properties, after `zookeeper.ssl.`.
const KAFKA_NAMES: [(&str, &str); 12] = [
    ("client.enable", SECURE),
    ("cipher.suites", "zookeeper.ssl.ciphersuites"),
    ("crl.enable", "zookeeper.ssl.crl"),
    ("enabled.protocols", "zookeeper.ssl.enabledProtocols"),
    (KAFKA_HOSTNAME_CHECK, "zookeeper.ssl.hostnameVerification"),
    ("keystore.location", "zookeeper.ssl.keyStore.location"),
    ("keystore.password", "zookeeper.ssl.keyStore.password"),
    ("keystore.type", "zookeeper.ssl.keyStore.type"),
    ("ocsp.enable", "zookeeper.ssl.ocsp"),
    ("truststore.location", "zookeeper.ssl.trustStore.location"),
    ("truststore.password", "zookeeper.ssl.trustStore.password"),
    ("truststore.type", "zookeeper.ssl.trustStore.type"),
];
const KAFKA_HOSTNAME_CHECK: &str = "endpoint.identification.algorithm";

/// Returns the `-D` arguments that zkCli.sh passes to its client.
pub fn client_jvm_flags() -> Vec<String> {
    let variable = |name| std::env::var(name).unwrap_or_default();
    let flags = ["CLIENT_JVMFLAGS", "JVMFLAGS"].map(variable).join(" ");
    let words = flags.split_whitespace().map(str::to_owned);
    words.filter(|word| word.starts_with("-D")).collect()
}

/// The properties of a Java client, under ZooKeeper's names.
pub(crate) struct JavaProperties(BTreeMap<String, String>);

impl JavaProperties {
    /// The file overrides the `-D` arguments, as in `ZKClientConfig`.
    pub(crate) fn load(words: &[String], file: Option<&Path>) -> anyhow::Result<JavaProperties> {
        let words = words
            .iter()
            .filter_map(|word| SystemProperty::from_word(word));
        let mut all: BTreeMap<_, _> = words.map(|word| (word.name, word.value)).collect();
        if let Some(path) = file {
            let name = path.display();
            let bytes = std::fs::read(path).with_context(|| format!("cannot read {name}"))?;
            if let Some(problem) = zooid_config::encoding_problem(&bytes) {
                bail!("{name}: {problem}");
            }
            // Properties files are ISO-8859-1, so they do not go through the text decoder.
            let text = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes);
            let entries = properties::parse(text).map_err(|errors| {
                let first = errors.into_iter().next().expect("at least one error");
                anyhow!("{name}, {first}")
            })?;
            if entries.is_empty() {
                warn(&format!(
                    "{name} has no settings, so it enables neither TLS nor SASL"
                ));
            }
            let trimmed = |entry: properties::Entry| (entry.key, entry.value.trim().to_owned());
            all.extend(entries.into_iter().map(trimmed));
        }
        for (suffix, name) in KAFKA_NAMES {
            let Some(mut value) = all.remove(&format!("zookeeper.ssl.{suffix}")) else {
                continue;
            };
            if suffix == KAFKA_HOSTNAME_CHECK {
                // In Kafka, the empty string disables the check.
                value = (!value.is_empty()).to_string();
            }
            if *all.entry(name.to_owned()).or_insert_with(|| value.clone()) != value {
                bail!(
                    "zookeeper.ssl.{suffix} and {name} have different values: remove one of them"
                );
            }
        }
        Ok(JavaProperties(all))
    }

    /// Returns a property unless it is empty.
    fn text(&self, name: &str) -> Option<&str> {
        let value = self.0.get(name).map(String::as_str);
        value.filter(|value| !value.is_empty())
    }

    /// Returns a boolean property. Java reads every invalid value as false, which would turn a protection off.
    fn flag(&self, name: &str, default: bool) -> anyhow::Result<bool> {
        let Some(value) = self.0.get(name) else {
            return Ok(default);
        };
        match &*value.to_ascii_lowercase() {
            "true" => Ok(true),
            "false" => Ok(false),
            "" if default => Ok(true),
            _ if value.starts_with(['"', '\'']) => {
                bail!("{name}={value}: expected true or false, without quotation marks")
            }
            _ => bail!("{name}={value}: expected true or false"),
        }
    }

    pub(crate) fn is_secure(&self) -> anyhow::Result<bool> {
        self.flag(SECURE, false)
    }

    /// Returns a warning for each security property that has no effect.
    ///
    /// # Errors
    /// A property is a misspelling of one that would protect this connection.
    pub(crate) fn check_names(&self, uses_tls: bool) -> anyhow::Result<Vec<String>> {
        let normalized = |name: &str| {
            let letters = name.to_ascii_lowercase().replace(['.', '_', '-'], "");
            let letters = letters.strip_prefix("dzookeeper").unwrap_or(&letters);
            letters.trim_start_matches("zookeeper").to_owned()
        };
        let mut warnings = Vec::new();
        for name in self
            .0
            .keys()
            .filter(|name| !SUPPORTED.contains(&name.as_str()))
        {
            let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|p| name.starts_with(p));
            let intended = SUPPORTED
                .iter()
                .find(|known| normalized(known) == normalized(name));
            match intended {
                // A correctly spelled copy takes effect, so nothing is lost.
                Some(intended) if self.0.contains_key(*intended) => {}
                Some(intended) if uses_tls || !intended.starts_with("zookeeper.ssl.") => {
                    bail!("unknown client property {name}: did you mean {intended}?")
                }
                _ if has_prefix(&SECURITY_PREFIXES) && !has_prefix(&IRRELEVANT_PREFIXES) => {
                    warnings.push(format!("ignoring unknown client property {name}"));
                }
                _ => {}
            }
        }
        let stores = [
            "zookeeper.ssl.trustStore.location",
            "zookeeper.ssl.keyStore.location",
            "zookeeper.ssl.client.keyStore.location",
        ];
        if let Some(store) = stores.into_iter().find(|name| self.text(name).is_some())
            && !uses_tls
            && !self.0.contains_key(SECURE)
        {
            warnings.push(format!(
                "connecting without TLS: {store} has no effect without {SECURE}=true"
            ));
        }
        Ok(warnings)
    }

    pub(crate) fn tls(&self) -> anyhow::Result<Settings> {
        let name = |suffix: &str| format!("zookeeper.ssl.{suffix}");
        let text = |suffix: &str| self.text(&name(suffix));
        let list = |suffix: &str| -> Vec<String> {
            let parts = text(suffix).unwrap_or_default().split(',').map(str::trim);
            parts
                .filter(|part| !part.is_empty())
                .map(str::to_owned)
                .collect()
        };
        let store = |kind: &str| {
            let part = |suffix: &str| text(&format!("{kind}.{suffix}"));
            part("location").map(|location| StoreFile {
                password: part("password").map(Secret::new),
                password_file: part("passwordPath").map(PathBuf::from),
                kind: part("type").map(str::to_owned),
                ..StoreFile::at(location)
            })
        };
        let crl_files = list("crl.files");
        let unsupported = [
            (
                "context.supplier.class",
                text("context.supplier.class").is_some(),
            ),
            ("ocsp", self.flag(&name("ocsp"), false)?),
            (
                "crl",
                self.flag(&name("crl"), false)? && crl_files.is_empty(),
            ),
        ];
        if let Some((suffix, _)) = unsupported.into_iter().find(|(_, is_set)| *is_set) {
            bail!(
                "zookeeper.ssl.{suffix} is not supported, and ignoring it would weaken the connection: remove it \
                 (to check revocation, list CRL files in zookeeper.ssl.crl.files)"
            );
        }
        let versions = match list("enabledProtocols") {
            none if none.is_empty() => list("protocol")
                .into_iter()
                .filter(|one| one != "TLS")
                .collect(),
            named => named,
        };
        Ok(Settings {
            keys: store("client.keyStore").or_else(|| store("keyStore")),
            trust: store("trustStore"),
            protocols: versions,
            cipher_suites: list("ciphersuites"),
            client_auth: ClientAuth::None,
            check_server_name: self.flag(&name("hostnameVerification"), true)?,
            common_names: self.flag(&name("commonNames"), false)?,
            crl_files: crl_files.into_iter().map(PathBuf::from).collect(),
            ..Settings::default()
        })
    }

    /// Returns the login from the client section of the JAAS file.
    pub(crate) fn login(&self) -> anyhow::Result<Option<Login>> {
        let Some(file) = self.text("java.security.auth.login.config") else {
            return Ok(None);
        };
        if !self.flag("zookeeper.sasl.client", true)? {
            return Ok(None);
        }
        let property = |name: &str| {
            let set = self.text(name).map(str::to_owned);
            set.or_else(|| zooid_config::builtin_property(name))
        };
        let path = zooid_sasl::jaas::locate(file, &property);
        let path = path.map_err(|reason| anyhow!("{file}: {reason}"))?;
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {file}"))?;
        let jaas = Jaas::parse(&bytes, &property).with_context(|| file.to_owned())?;
        let named = self.text("zookeeper.sasl.clientconfig");
        let name = named.unwrap_or("Client");
        let Some(section) = jaas.section(name) else {
            let others: Vec<&str> = jaas.names().collect();
            let text = match others.is_empty() {
                true => format!("{file} has no sections"),
                false => format!("{file} has no section {name}, only {}", others.join(", ")),
            };
            // The Java client also continues without a login.
            if named.is_none() {
                warn(&format!("{text}: connecting without a login"));
                return Ok(None);
            }
            bail!(text);
        };
        section.check().with_context(|| file.to_owned())?;
        if let Some(account) = section.kerberos() {
            return Ok(Some(Login::kerberos(account, &self.service_principal())));
        }
        match section.account().with_context(|| file.to_owned())? {
            Some((user, password)) => Ok(Some(Login::digest_md5(user, password.clone()))),
            None => bail!("{file}: section {name} has no username and password"),
        }
    }

    /// Returns the servers' Kerberos principal or service name.
    pub(crate) fn service_principal(&self) -> String {
        let principal = self.text("zookeeper.server.principal");
        let service = self.text("zookeeper.sasl.client.username");
        principal.or(service).unwrap_or("zookeeper").to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    fn java(text: &str) -> JavaProperties {
        JavaProperties::load(&words(text), None).unwrap()
    }

    #[test]
    fn kafka_names_are_applied() {
        let kafka = java(
            "-Dzookeeper.ssl.client.enable=true -Dzookeeper.ssl.truststore.location=t.p12 \
             -Dzookeeper.ssl.endpoint.identification.algorithm=HTTPS",
        );
        assert!(kafka.is_secure().unwrap());
        assert!(kafka.check_names(true).unwrap().is_empty());
        let tls = kafka.tls().unwrap();
        assert!(tls.check_server_name);
        assert_eq!(tls.trust.unwrap().location, Path::new("t.p12"));
        let conflict = words("-Dzookeeper.ssl.client.enable=true -Dzookeeper.client.secure=false");
        assert!(JavaProperties::load(&conflict, None).is_err());
    }

    #[test]
    fn ineffective_security_properties_cause_warnings() {
        let warnings = |text, uses_tls| java(text).check_names(uses_tls).unwrap().join("\n");
        assert!(
            warnings("-Dzookeeper.ssl.trustStor.location=t", true).contains("trustStor.location")
        );
        assert!(warnings("-Dzookeeper.client.secur=true", false).contains("client.secur"));
        assert!(warnings("-Dzookeeper.ssl.trustStore.location=t", false).contains("without TLS"));
        let harmless =
            "-Dzookeeper.ssl.quorum.protocol=x -Djute.maxbuffer=1 -Dzookeeper.clientCnxnSocket=x";
        assert_eq!(warnings(harmless, false), "");
    }

    #[test]
    fn java_tls_properties_are_applied() {
        let java = java(
            "-Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location=k.jks \
             -Dzookeeper.ssl.keyStore.password=Mark -Dzookeeper.ssl.trustStore.location=t.p12 \
             -Dzookeeper.ssl.trustStore.passwordPath=p -Dzookeeper.ssl.enabledProtocols=TLSv1.2,TLSv1.3 \
             -Dzookeeper.ssl.hostnameVerification=false",
        );
        assert!(java.is_secure().unwrap());
        let tls = java.tls().unwrap();
        let keys = tls.keys.unwrap();
        assert_eq!(keys.location, Path::new("k.jks"));
        assert_eq!(keys.password, Some("Mark".into()));
        let trust = tls.trust.unwrap();
        assert_eq!(trust.password_file, Some("p".into()));
        assert_eq!(tls.protocols, ["TLSv1.2", "TLSv1.3"]);
        assert!(!tls.check_server_name);
    }

    #[test]
    fn hostname_verification_is_on_by_default() {
        assert!(java("-Da=b").tls().unwrap().check_server_name);
    }

    #[test]
    fn unsupported_protections_are_rejected() {
        for word in [
            "-Dzookeeper.ssl.ocsp=true",
            "-Dzookeeper.ssl.crl=true",
            "-Dzookeeper.ssl.context.supplier.class=a.B",
        ] {
            let error = java(word).tls().unwrap_err().to_string();
            let name = word[2..].split('=').next().unwrap();
            assert!(error.contains(name), "{error}");
        }
        assert!(
            java("-Dzookeeper.ssl.crl=true -Dzookeeper.ssl.crl.files=a")
                .tls()
                .is_ok()
        );
    }

    #[test]
    fn the_file_overrides_system_properties() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("client.cfg");
        let text = "\u{feff}# TLS\r\nzookeeper.client.secure = true \r\na=file";
        std::fs::write(&file, text).unwrap();
        let java = JavaProperties::load(&words("-Da=word -Db=word"), Some(&file)).unwrap();
        assert!(java.is_secure().unwrap());
        assert_eq!(
            (java.text("a"), java.text("b")),
            (Some("file"), Some("word"))
        );
    }

    #[test]
    fn the_login_comes_from_the_jaas_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("jaas.conf");
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        let text = format!("Client {{ {module} username=\"bob\" password=\"Mark\"; }};");
        std::fs::write(&file, text).unwrap();
        let login = |more: &str| {
            let file = file.display();
            java(&format!("-Djava.security.auth.login.config={file}{more}")).login()
        };
        let found = login("").unwrap().unwrap();
        assert_eq!(found.to_string(), "bob by DIGEST-MD5");
        assert!(login(" -Dzookeeper.sasl.client=false").unwrap().is_none());
        let error = login(" -Dzookeeper.sasl.clientconfig=Other").unwrap_err();
        assert!(
            error.to_string().contains("no section Other, only Client"),
            "{error}"
        );
    }
}
