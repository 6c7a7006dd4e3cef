//! Validates the librdkafka properties that users set, and builds the configuration of each client.
//!
//! Only listed properties are accepted. librdkafka has aliases and a `topic.` prefix, which would bypass a list of
//! forbidden ones.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use rdkafka::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaConfRes;

/// The properties on which the link's guarantees depend. Users may only repeat these values.
const FIXED: [(&str, &str); 9] = [
    ("acks", "all"),
    ("enable.idempotence", "true"),
    // A resumed link skips all changes before a partition's last one, so no message may follow a failed one.
    ("enable.gapless.guarantee", "true"),
    // That guarantee does not cover messages that time out.
    ("message.timeout.ms", "0"),
    // A broker would create the topic without compaction.
    ("allow.auto.create.topics", "false"),
    ("auto.offset.reset", "earliest"),
    // The cursor is stored in the target.
    ("enable.auto.commit", "false"),
    ("check.crcs", "true"),
    ("enable.ssl.certificate.verification", "true"),
];

/// The link's defaults, which users may override.
const DEFAULTS: [(&str, &str); 13] = [
    ("client.id", "zooid-kafka"),
    ("enable.metrics.push", "false"),
    ("reconnect.backoff.max.ms", "1000"),
    ("socket.keepalive.enable", "true"),
    ("linger.ms", "2"),
    // The source is not read while this much is unacknowledged.
    ("queue.buffering.max.kbytes", "32768"),
    // librdkafka requires a group to assign partitions. The consumer neither joins it nor commits to it.
    ("group.id", "zooid-kafka"),
    ("isolation.level", "read_uncommitted"),
    ("fetch.wait.max.ms", "100"),
    // These three bound the memory of fetched messages that have not been processed.
    ("fetch.max.bytes", "8388608"),
    ("max.partition.fetch.bytes", "2097152"),
    ("queued.max.messages.kbytes", "16384"),
    // By default, fetching stops for a second whenever that queue is full.
    ("fetch.queue.backoff.ms", "10"),
];

/// The other properties that users may set.
const OPTIONAL: [&str; 43] = [
    "batch.num.messages",
    "broker.address.family",
    "broker.address.ttl",
    "client.dns.lookup",
    "client.rack",
    "compression.level",
    "compression.type",
    "connections.max.idle.ms",
    "debug",
    "fetch.error.backoff.ms",
    "fetch.min.bytes",
    "max.in.flight.requests.per.connection",
    "metadata.max.age.ms",
    "metadata.recovery.strategy",
    "queue.buffering.max.messages",
    "queued.min.messages",
    "receive.message.max.bytes",
    "reconnect.backoff.ms",
    "request.timeout.ms",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "sasl.mechanism",
    "sasl.password",
    "sasl.username",
    "security.protocol",
    "session.timeout.ms",
    "socket.connection.setup.timeout.ms",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
    "socket.timeout.ms",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.cipher.suites",
    "ssl.crl.location",
    "ssl.curves.list",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.location",
    "ssl.key.password",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.sigalgs.list",
    "topic.metadata.propagation.max.ms",
    "topic.metadata.refresh.interval.ms",
];

/// librdkafka's aliases, and the names that this module uses.
const ALIASES: [(&str, &str); 8] = [
    ("compression.codec", "compression.type"),
    ("delivery.timeout.ms", "message.timeout.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("request.required.acks", "acks"),
    ("sasl.mechanisms", "sasl.mechanism"),
];

/// Properties that would add to or replace what a flag has loaded into the second property.
const OVERLAPS: [(&str, &str); 4] = [
    ("ssl.ca.location", "ssl.ca.pem"),
    ("ssl.certificate.location", "ssl.certificate.pem"),
    ("ssl.key.location", "ssl.key.pem"),
    ("ssl.keystore.location", "ssl.key.pem"),
];

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// The properties that flags, a file and `-X` have set. It has no `Debug`, because it holds secrets.
#[derive(Default)]
pub(crate) struct Settings {
    values: BTreeMap<String, String>,
    /// The flag that has set a property.
    flags: BTreeMap<&'static str, &'static str>,
}

impl Settings {
    /// Sets a property on behalf of `flag`. Call this before adding the user's properties.
    pub(crate) fn set_by_flag(&mut self, flag: &'static str, key: &'static str, value: &str) {
        self.values.insert(key.to_owned(), value.to_owned());
        self.flags.insert(key, flag);
    }

    /// Adds the `KEY=VALUE` lines of a file.
    pub(crate) fn add_file(&mut self, path: &Path) -> anyhow::Result<()> {
        self.add_lines(&zooid_options::text::read(path)?)
            .with_context(|| path.display().to_string())
    }

    fn add_lines(&mut self, text: &str) -> anyhow::Result<()> {
        for (line, number) in text.lines().map(str::trim).zip(1..) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            // A malformed line is not quoted, because it may be part of a secret.
            let is_key = |key: &str| key.contains('.') || !key.contains(char::is_uppercase);
            let (key, value) = line
                .split_once('=')
                .map(|(key, value)| (key.trim_end(), value.trim_start()))
                .filter(|(key, _)| is_key(key) && !key.contains([' ', '\t', ':']))
                .with_context(|| format!("line {number}: expected KEY=VALUE"))?;
            self.add(key, value)
                .with_context(|| format!("line {number}"))?;
        }
        Ok(())
    }

    /// Adds a property from the command line.
    pub(crate) fn add_argument(&mut self, key: &str, value: &str) -> anyhow::Result<()> {
        ensure!(
            !key.ends_with(".password"),
            "-X {key}: other users of this host can read arguments; put it in a file and pass --kafka-config-file"
        );
        self.add(key, value).context("-X")
    }

    fn add(&mut self, name: &str, value: &str) -> anyhow::Result<()> {
        let key = lookup(&ALIASES, name).unwrap_or(name);
        if let Some(fixed) = lookup(&FIXED, key) {
            ensure!(
                value == fixed || (key, value) == ("acks", "-1"),
                "{name}={value} would weaken the link's guarantees, which require {name}={fixed}: remove it"
            );
            return Ok(());
        }
        let overlap = lookup(&OVERLAPS, key).unwrap_or(key);
        if let Some(flag) = self.flags.get(overlap) {
            let is_same = |set: &String| match key {
                "security.protocol" => set.eq_ignore_ascii_case(value),
                _ => set == value,
            };
            ensure!(
                self.values.get(key).is_some_and(is_same),
                "{name} conflicts with {flag}: use only one of them"
            );
            return Ok(());
        }
        match ClientConfig::new().set(key, value).create_native_config() {
            Err(KafkaError::ClientConfig(RDKafkaConfRes::RD_KAFKA_CONF_UNKNOWN, ..)) => {
                bail!(
                    "unknown property {name}: docs/reference/link-kafka.md lists the supported ones"
                )
            }
            _ if lookup(&DEFAULTS, key).is_none() && !OPTIONAL.contains(&key) => {
                bail!(
                    "unsupported property {name}: docs/reference/link-kafka.md lists the supported ones"
                )
            }
            Err(KafkaError::ClientConfig(_, reason, ..)) => bail!("invalid {name}: {reason}"),
            Err(error) => bail!("invalid {name}: {error}"),
            Ok(_) => {}
        }
        ensure!(!value.is_empty(), "{name} has no value");
        self.values.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    /// Rejects TLS and SASL properties that librdkafka would ignore, and returns the configuration of all clients.
    pub(crate) fn finish(mut self) -> anyhow::Result<ClientConfig> {
        let protocol = self.get("security.protocol").unwrap_or("plaintext");
        let protocol = protocol.to_ascii_lowercase();
        let (uses_tls, uses_sasl) = (protocol.ends_with("ssl"), protocol.starts_with("sasl"));
        for key in self.values.keys() {
            ensure!(
                uses_tls || !key.starts_with("ssl."),
                "{key} is set, but the connection would not use TLS: pass --kafka-tls, or set security.protocol to ssl or sasl_ssl"
            );
            ensure!(
                uses_sasl || !key.starts_with("sasl."),
                "{key} is set, but the connection would not use SASL: pass --kafka-user, or set security.protocol=sasl_ssl"
            );
        }
        if uses_sasl {
            let mechanism = self.values.entry("sasl.mechanism".to_owned());
            let mechanism = mechanism.or_insert_with(|| "SCRAM-SHA-512".to_owned());
            ensure!(
                MECHANISMS.contains(&mechanism.as_str()),
                "unsupported sasl.mechanism {mechanism}: use one of {}",
                MECHANISMS.join(", ")
            );
        }
        for warning in self.warnings() {
            tracing::warn!("{warning}");
        }
        let mut config = ClientConfig::new();
        // librdkafka only emits debug messages for the contexts in `debug`.
        config.set_log_level(RDKafkaLogLevel::Debug);
        for (key, value) in DEFAULTS.into_iter().chain(FIXED) {
            config.set(key, value);
        }
        // A statically linked OpenSSL does not know where this host keeps its CAs.
        let is_overridden = ["SSL_CERT_FILE", "SSL_CERT_DIR"].map(std::env::var_os) != [None, None];
        if uses_tls && self.get("ssl.ca.pem").is_none() && !is_overridden {
            config.set("ssl.ca.location", "probe");
        }
        config.extend(self.values);
        Ok(config)
    }

    /// Describes the accepted properties that can weaken TLS.
    fn warnings(&self) -> Vec<&'static str> {
        let mut warnings = Vec::new();
        let identification = self.get("ssl.endpoint.identification.algorithm");
        if identification.is_some_and(|name| !name.eq_ignore_ascii_case("https")) {
            warnings.push(
                "ssl.endpoint.identification.algorithm=none: any certificate of a trusted CA can impersonate a broker",
            );
        }
        if self.get("ssl.cipher.suites").is_some() {
            warnings.push(
                "ssl.cipher.suites replaces OpenSSL's default ciphers and may enable weak ones",
            );
        }
        warnings
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }
}

fn lookup(table: &[(&str, &'static str)], key: &str) -> Option<&'static str> {
    let found = table.iter().find(|(name, _)| *name == key);
    found.map(|(_, value)| *value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configure(mut settings: Settings, lines: &str) -> Result<ClientConfig, String> {
        let added = settings.add_lines(lines);
        let config = added.and_then(|()| settings.finish());
        config.map_err(|error| format!("{error:#}"))
    }

    fn error(lines: &str) -> String {
        configure(Settings::default(), lines).expect_err(lines)
    }

    fn effective(config: &ClientConfig, key: &str) -> String {
        config.create_native_config().unwrap().get(key).unwrap()
    }

    #[test]
    fn later_values_and_aliases_override_defaults() {
        let mut settings = Settings::default();
        let lines = "# tuning\n\n queue.buffering.max.ms = 7\r\nclient.id=a\nacks=-1";
        settings.add_lines(lines).unwrap();
        settings.add_argument("client.id", "b=c").unwrap();
        let config = settings.finish().unwrap();
        assert_eq!(effective(&config, "linger.ms"), "7");
        assert_eq!(effective(&config, "client.id"), "b=c");
        assert_eq!(effective(&config, "acks"), "-1");
        assert_eq!(effective(&config, "enable.idempotence"), "true");
    }

    #[test]
    fn unknown_keys_and_invalid_values_are_errors() {
        assert!(error("\nlingr.ms=1").starts_with("line 2: unknown property lingr.ms"));
        assert!(error("linger.ms=soon").contains("invalid linger.ms"));
        assert!(error("client.id=").contains("has no value"));
        assert!(error("security.protocol=sasl_ssl\nsasl.mechanism=GSSAPI").contains("PLAIN"));
    }

    #[test]
    fn no_spelling_weakens_a_guarantee() {
        for line in [
            "acks=1",
            "request.required.acks=0",
            "enable.idempotence=false",
            "delivery.timeout.ms=1000",
            "auto.offset.reset=latest",
            "enable.ssl.certificate.verification=false",
        ] {
            assert!(error(line).contains("would weaken"), "{line}");
        }
        for line in ["topic.acks=1", "retries=0", "transactional.id=a"] {
            assert!(error(line).contains("unsupported property"), "{line}");
        }
    }

    #[test]
    fn security_properties_are_never_ignored() {
        assert!(error("ssl.ca.location=ca.pem").contains("would not use TLS"));
        let login = "security.protocol=SSL\nsasl.username=link";
        assert!(error(login).contains("would not use SASL"));
    }

    #[test]
    fn a_property_cannot_override_a_flag() {
        let with_flags = |lines| {
            let mut settings = Settings::default();
            settings.set_by_flag("--kafka-tls", "security.protocol", "ssl");
            settings.set_by_flag("--kafka-ca", "ssl.ca.pem", "certificate");
            configure(settings, lines)
        };
        let config = with_flags("security.protocol=SSL").unwrap();
        assert_eq!(config.get("ssl.ca.location"), None);
        for (line, flag) in [
            ("security.protocol=plaintext", "--kafka-tls"),
            ("ssl.ca.location=probe", "--kafka-ca"),
        ] {
            let error = with_flags(line).unwrap_err();
            assert!(error.contains(&format!("conflicts with {flag}")), "{error}");
        }
    }

    #[test]
    fn weaker_tls_is_logged() {
        let mut settings = Settings::default();
        let key = "ssl.endpoint.identification.algorithm";
        settings.add_argument(key, "https").unwrap();
        assert!(settings.warnings().is_empty());
        settings.add_argument(key, "NONE").unwrap();
        assert!(settings.warnings()[0].contains("impersonate"));
    }

    #[test]
    fn secrets_come_from_a_file_and_are_not_printed() {
        let mut settings = Settings::default();
        let refused = settings.add_argument("sasl.password", "hunter2");
        let refused = format!("{:#}", refused.unwrap_err());
        assert!(refused.contains("--kafka-config-file") && !refused.contains("hunter2"));
        for line in ["hunter2", "sasl.password: hunter2=", "aHVudGVyMg=="] {
            assert_eq!(error(line), "line 1: expected KEY=VALUE");
        }
        let config = configure(settings, "security.protocol=sasl_ssl\nsasl.password=a=#b").unwrap();
        assert_eq!(effective(&config, "sasl.password"), "a=#b");
        assert_eq!(effective(&config, "sasl.mechanism"), "SCRAM-SHA-512");
    }

    #[test]
    fn every_accepted_property_exists_and_is_documented() {
        let docs = include_str!("../../../docs/reference/link-kafka.md");
        let with_values = DEFAULTS.into_iter().chain(FIXED).map(|(key, _)| key);
        for key in with_values.chain(OPTIONAL) {
            let mut config = ClientConfig::new();
            let result = config.set(key, "1").create_native_config();
            let unknown = RDKafkaConfRes::RD_KAFKA_CONF_UNKNOWN;
            assert!(
                !matches!(result, Err(KafkaError::ClientConfig(code, ..)) if code == unknown),
                "{key}"
            );
            let is_documented = ["`", "="].map(|end| docs.contains(&format!("`{key}{end}")));
            assert!(is_documented.contains(&true), "{key}");
        }
    }

    #[test]
    fn librdkafka_has_tls_scram_and_every_codec() {
        let features = effective(&ClientConfig::new(), "builtin.features");
        for feature in ["ssl", "sasl_scram", "gzip", "snappy", "lz4", "zstd"] {
            assert!(features.split(',').any(|it| it == feature), "{features}");
        }
    }
}
