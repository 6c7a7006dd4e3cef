//! Reads the TLS settings: `ssl.*` for clients and `ssl.quorum.*` for members.

use std::path::{Path, PathBuf};

use zooid_proto::Secret;

use crate::keys::registry::ParsedValue;
use crate::keys::security_keys::NOT_ENFORCED;
use crate::keys::table::Key;
use crate::parsing::values::{Value, Values};
use crate::problem::WarningSeverity;
use crate::sections::read::{if_set, part, path_of, port, positive};
use crate::syntax::java;

part! {
    /// The TLS settings for one kind of connection.
    TlsConfig(v, side: TlsScope, needs_key: bool) {
        /// The key store. Members and servers always have one.
        keys: Option<StoreConfig> = keys(v, side, needs_key),
        /// The trust store. If `server.trustStore` is set, it is that one, and
        trust: Option<StoreConfig> = store(v, side, SERVER_TRUST_STORE).or_else(|| store(v, side, TRUST_STORE)),
        /// The client certificate policy.
        client_auth: ClientAuth = client_auth(v, side, trust.is_some()),
        /// Protocol versions, such as `TLSv1.3`. Empty enables all supported versions.
        protocols: Vec<String> = protocols(v, side, PROTOCOL_KEYS),
        /// Cipher suites by Java name. Empty enables all supported suites.
        cipher_suites: Vec<String> = list(v, side, Key::SslCiphersuites),
        /// Whether a server's certificate must match the dialled name.
        check_server_name: bool = side.bool(v, Key::SslHostnameVerification, true),
        /// Whether a connecting peer's certificate must match its address.
        check_client_name: bool = check_server_name
            && side.bool(v, Key::SslClientHostnameVerification, side == TlsScope::Members),
        /// Whether to match the common name if a certificate has no alternative names.
        common_names: bool = side.bool(v, Key::SslCommonNames, false),
        /// The certificate revocation list (CRL) files.
        crl_files: Vec<PathBuf> = crl_files(v, side),
        /// Whether changed files are reloaded at runtime.
        reload: bool = side.reload(v),
    }
}

part! {
    /// TLS between members.
    MembersTls(v, tls: TlsConfig) {
        /// The stores and handshake options.
        tls: TlsConfig = tls,
        /// The settings for connections to other members, if they have their own stores.
        outbound: Option<TlsConfig> = outbound(v, TlsScope::Members, &tls),
        /// Whether outbound connections use TLS.
        dials_tls: bool = v.bool(Key::SslQuorum),
        /// Whether the member ports also accept plaintext.
        accepts_plain: bool = v.bool(Key::PortUnification),
        /// The timeout for protocol detection on a port that accepts both, ms; at least 1.
        detection_ms: u32 = detection_ms(v),
    }
}

part! {
    /// TLS for clients.
    ClientsTls(v, tls: TlsConfig, secure_port: Option<u16>) {
        /// The stores and handshake options.
        tls: TlsConfig = tls,
        /// The settings for connections to other members, if they have their own stores.
        outbound: Option<TlsConfig> = outbound(v, TlsScope::Clients, &tls),
        /// The TLS-only port, if any; 0 selects a free port.
        port: Option<u16> = secure_port,
        /// The unresolved bind host, without brackets for IPv6. `None` binds all addresses.
        address: Option<String> = v.text(Key::SecureClientPortAddress).map(crate::parsing::values::without_brackets),
        /// Whether the client port accepts both plaintext and TLS.
        is_unified: bool = v.bool(Key::ClientPortUnification),
        /// The maximum number of handshakes in flight. `None` uses the server's default.
        handshake_limit: Option<u32> = positive(v.int(Key::NettyHandshakeLimit)),
        /// Whether a server that is not serving closes connections before the handshake.
        drops_early: bool = v.bool(Key::NettyEarlyDrop),
    }
}

/// A key store or trust store file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreConfig {
    /// The configuration key that names the store, for messages.
    pub key: String,
    /// The path of the store.
    pub location: PathBuf,
    /// The store password.
    pub password: Option<Secret>,
    /// A file that contains the password. It takes precedence over `password`.
    pub password_file: Option<PathBuf>,
    /// The configured store type.
    pub kind: Option<String>,
}

/// The client certificate policy of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    None,
    /// A certificate is optional.
    Want,
    /// A certificate is required.
    Need,
}

/// Selects the client or the quorum variant of the TLS keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TlsScope {
    /// `ssl.*`
    Clients,
    /// `ssl.quorum.*`
    Members,
}

/// The keys for a store's location, password, password file and type.
type StoreKeys = [Key; 4];

const KEY_STORE: StoreKeys = [
    Key::SslKeyStoreLocation,
    Key::SslKeyStorePassword,
    Key::SslKeyStorePasswordPath,
    Key::SslKeyStoreType,
];
const TRUST_STORE: StoreKeys = [
    Key::SslTrustStoreLocation,
    Key::SslTrustStorePassword,
    Key::SslTrustStorePasswordPath,
    Key::SslTrustStoreType,
];
const SERVER_TRUST_STORE: StoreKeys = [
    Key::SslServerTrustStoreLocation,
    Key::SslServerTrustStorePassword,
    Key::SslServerTrustStorePasswordPath,
    Key::SslServerTrustStoreType,
];
const CLIENT_KEY_STORE: StoreKeys = [
    Key::SslClientKeyStoreLocation,
    Key::SslClientKeyStorePassword,
    Key::SslClientKeyStorePasswordPath,
    Key::SslClientKeyStoreType,
];
const METRICS_KEY_STORE: StoreKeys = [
    Key::MetricsKeyStoreLocation,
    Key::MetricsKeyStorePassword,
    Key::MetricsKeyStorePasswordPath,
    Key::MetricsKeyStoreType,
];
const METRICS_TRUST_STORE: StoreKeys = [
    Key::MetricsTrustStoreLocation,
    Key::MetricsTrustStorePassword,
    Key::MetricsTrustStorePasswordPath,
    Key::MetricsTrustStoreType,
];

/// As in Java, `ssl.protocol` applies only if `ssl.enabledProtocols` is unset.
const PROTOCOL_KEYS: &[Key] = &[Key::SslEnabledProtocols, Key::SslProtocol];

/// The store types that Java accepts. Like Java, Zooid detects the format from the content.
const STORE_TYPES: [&str; 4] = ["JKS", "PEM", "PKCS12", "BCFKS"];

/// The insecure `ssl.enabledProtocols` values that Java recognises.
const OLD_PROTOCOLS: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];

impl TlsScope {
    fn name(self, key: Key) -> String {
        let mut names = key.spec().names();
        let members = names.pop().unwrap_or_default();
        match self {
            TlsScope::Members => members,
            TlsScope::Clients => names.pop().unwrap_or(members),
        }
    }

    pub(crate) fn value(self, v: &Values, key: Key) -> Option<Value> {
        let value = v.value_named(key, &self.name(key))?;
        Some(value.clone()).filter(|value| !value.text.is_empty())
    }

    fn bool(self, v: &Values, key: Key, default: bool) -> bool {
        let value = self.value(v, key);
        let parsed = value.and_then(|value| key.spec().parse(&value.text).ok());
        parsed.map_or(default, |parsed| parsed == ParsedValue::Bool(true))
    }

    fn reload(self, v: &mut Values) -> bool {
        let key = match self {
            TlsScope::Clients => Key::ClientCertReload,
            TlsScope::Members => Key::SslQuorumReloadCertFiles,
        };
        if_set(v, key, |v, key| v.bool(key)).unwrap_or(true)
    }

    /// Returns the key that enabled TLS.
    fn enabling_key(self, v: &Values) -> Key {
        let keys = match self {
            TlsScope::Clients => [Key::SecureClientPort, Key::ClientPortUnification],
            TlsScope::Members => [Key::SslQuorum, Key::PortUnification],
        };
        match v.value(keys[0]) {
            Some(value) if value.text != "false" => keys[0],
            _ => keys[1],
        }
    }

    /// Reports that TLS requires the missing `key`.
    fn needs(self, v: &mut Values, key: Key, why: &str) {
        let text = format!("needs {}, {why}", self.name(key));
        v.problem_key(self.enabling_key(v), text);
    }
}

impl TlsConfig {
    /// Reads the quorum stores for the HTTP port. Returns `None` if no key store is set.
    pub(crate) fn of_admin(v: &mut Values, needs_certificates: bool) -> Option<TlsConfig> {
        let side = TlsScope::Members;
        let keys = store(v, side, KEY_STORE)?;
        Some(TlsConfig {
            keys: Some(keys),
            trust: store(v, side, TRUST_STORE),
            client_auth: match needs_certificates {
                true => ClientAuth::Need,
                false => ClientAuth::None,
            },
            protocols: protocols(v, side, PROTOCOL_KEYS),
            cipher_suites: list(v, side, Key::SslCiphersuites),
            check_server_name: false,
            check_client_name: false,
            common_names: side.bool(v, Key::SslCommonNames, false),
            crl_files: crl_files(v, side),
            reload: side.reload(v),
        })
    }

    /// Reads `metricsProvider.ssl.*`. Returns `None` if a required store is not set.
    pub(crate) fn of_metrics(v: &mut Values) -> Option<TlsConfig> {
        // These keys have one name, which either scope selects.
        let side = TlsScope::Clients;
        let keys = store(v, side, METRICS_KEY_STORE);
        let trust = store(v, side, METRICS_TRUST_STORE);
        let client_auth = match (
            v.bool(Key::MetricsNeedClientAuth),
            v.bool(Key::MetricsWantClientAuth),
        ) {
            (true, _) => ClientAuth::Need,
            (false, true) if trust.is_some() => ClientAuth::Want,
            (false, _) => ClientAuth::None,
        };
        if keys.is_none() {
            v.warn_key(
                WarningSeverity::Danger,
                Key::MetricsHttpsPort,
                "stays closed without metricsProvider.ssl.keyStore.location",
            );
            return None;
        }
        if trust.is_none() && client_auth == ClientAuth::Need {
            let text = "stays closed without metricsProvider.ssl.trustStore.location or \
                        metricsProvider.ssl.need.client.auth=false";
            v.warn_key(WarningSeverity::Danger, Key::MetricsHttpsPort, text);
            return None;
        }
        Some(TlsConfig {
            keys,
            trust,
            client_auth,
            protocols: protocols(v, side, &[Key::MetricsProtocols]),
            cipher_suites: list(v, side, Key::MetricsCiphersuites),
            check_server_name: false,
            check_client_name: false,
            common_names: false,
            crl_files: Vec::new(),
            reload: true,
        })
    }
}

/// Returns the settings for outgoing connections, if their stores differ from those of the `listener`.
fn outbound(v: &mut Values, side: TlsScope, listener: &TlsConfig) -> Option<TlsConfig> {
    let keys = unchecked_store(v, side, CLIENT_KEY_STORE);
    let differs = keys.is_some() || side.value(v, Key::SslServerTrustStoreLocation).is_some();
    differs.then(|| TlsConfig {
        keys: keys.or_else(|| listener.keys.clone()),
        trust: unchecked_store(v, side, TRUST_STORE),
        client_auth: ClientAuth::None,
        ..listener.clone()
    })
}

impl ClientsTls {
    /// Reads the settings. Returns `None` if client TLS is disabled.
    pub(crate) fn find(v: &mut Values) -> Option<ClientsTls> {
        let secure_port = port(v, Key::SecureClientPort);
        if secure_port.is_none() && !v.bool(Key::ClientPortUnification) {
            idle(
                v,
                TlsScope::Clients,
                "secureClientPort or client.portUnification",
            );
            return None;
        }
        let tls = TlsConfig::read(v, TlsScope::Clients, true);
        if let Some(value) = TlsScope::Clients.value(v, Key::SslAuthProvider)
            && value.text != "x509"
        {
            let text = "expected x509, the one provider for certificates";
            v.problem_value(Key::SslAuthProvider.spec(), &value, text);
        }
        Some(ClientsTls::read(v, tls, secure_port))
    }
}

impl MembersTls {
    /// Reads the settings. Returns `None` if TLS between members is disabled.
    pub(crate) fn find(v: &mut Values) -> Option<MembersTls> {
        if !v.bool(Key::SslQuorum) && !v.bool(Key::PortUnification) {
            if !v.bool(Key::AdminForceHttps) && !v.bool(Key::AdminPortUnification) {
                idle(v, TlsScope::Members, "sslQuorum or portUnification");
            }
            return None;
        }
        let tls = TlsConfig::read(v, TlsScope::Members, true);
        Some(MembersTls::read(v, tls))
    }
}

/// Warns about an unused key store, which suggests that TLS was intended.
fn idle(v: &mut Values, side: TlsScope, without: &str) {
    if let Some(value) = side.value(v, Key::SslKeyStoreLocation) {
        let text = format!("has no effect without {without}");
        v.warn(
            WarningSeverity::Warning,
            Some(&value.origin),
            Some(&value.name),
            text,
        );
    }
}

fn keys(v: &mut Values, side: TlsScope, needs_key: bool) -> Option<StoreConfig> {
    refuse(v, side);
    let keys = store(v, side, KEY_STORE);
    if keys.is_none() && needs_key {
        let text = "the file with the key and the certificate of this server";
        side.needs(v, Key::SslKeyStoreLocation, text);
    }
    keys
}

/// Rejects unsupported keys that would weaken security if they were ignored.
fn refuse(v: &mut Values, side: TlsScope) {
    if let Some(value) = side.value(v, Key::SslContextSupplier) {
        let text = "Java classes cannot be loaded, and ignoring this key would weaken the server: remove it, and \
             configure the stores with the other ssl keys";
        v.problem_value(Key::SslContextSupplier.spec(), &value, text);
    }
    if side.bool(v, Key::SslOcsp, false)
        && let Some(value) = side.value(v, Key::SslOcsp)
    {
        let files = side.name(Key::SslCrlFiles);
        let text = format!(
            "OCSP is not supported, and ignoring this key would weaken the server: remove it, and configure \
             certificate revocation lists with {files}"
        );
        v.problem_value(Key::SslOcsp.spec(), &value, text);
    }
}

fn store(v: &mut Values, side: TlsScope, keys: StoreKeys) -> Option<StoreConfig> {
    let store = unchecked_store(v, side, keys)?;
    let [.., kind] = keys;
    if let Some(value) = side.value(v, kind)
        && !STORE_TYPES.contains(&value.text.to_uppercase().as_str())
    {
        let text = format!("expected one of {}", STORE_TYPES.join(", "));
        v.problem_value(kind.spec(), &value, text);
    }
    Some(store)
}

/// Reads a store that may never be opened, so that its type must not prevent startup.
fn unchecked_store(v: &mut Values, side: TlsScope, keys: StoreKeys) -> Option<StoreConfig> {
    let [location, password, password_path, kind] = keys;
    let named = side.value(v, location)?;
    let password_file = side.value(v, password_path);
    Some(StoreConfig {
        location: path_of(v, &named),
        key: named.name,
        password: side.value(v, password).map(|value| Secret::new(value.text)),
        password_file: password_file.map(|value| path_of(v, &value)),
        kind: side.value(v, kind).map(|value| value.text),
    })
}

fn client_auth(v: &mut Values, side: TlsScope, trusts: bool) -> ClientAuth {
    let value = side.value(v, Key::SslClientAuth);
    let text = value.as_ref().map_or("need", |value| &value.text);
    let asked = match text.to_lowercase().as_str() {
        "none" => return ClientAuth::None,
        "want" => ClientAuth::Want,
        "need" => ClientAuth::Need,
        _ => {
            if let Some(value) = value {
                let text = "expected none, want or need";
                v.problem_value(Key::SslClientAuth.spec(), &value, text);
            }
            return ClientAuth::Need;
        }
    };
    if !trusts {
        let text = format!(
            "the file with the trusted CA certificates ({}=none asks for no certificates)",
            side.name(Key::SslClientAuth)
        );
        side.needs(v, Key::SslTrustStoreLocation, &text);
    }
    asked
}

/// Reads the protocol versions from the first of `keys` that is set.
fn protocols(v: &mut Values, side: TlsScope, keys: &[Key]) -> Vec<String> {
    let Some((key, value)) = keys
        .iter()
        .find_map(|&key| Some((key, side.value(v, key)?)))
    else {
        return Vec::new();
    };
    // `TLS` selects all versions.
    if key == Key::SslProtocol && value.text == "TLS" {
        return Vec::new();
    }
    let (old, safe): (Vec<_>, Vec<_>) = names(&value.text)
        .into_iter()
        .partition(|name| OLD_PROTOCOLS.contains(&name.as_str()));
    if safe.is_empty() {
        let text = "expected TLSv1.2 or TLSv1.3: older versions are insecure and not supported";
        v.problem_value(key.spec(), &value, text);
    } else if !old.is_empty() {
        let text = format!("insecure and not supported: {}", old.join(", "));
        v.warn(
            WarningSeverity::Warning,
            Some(&value.origin),
            Some(&value.name),
            text,
        );
    }
    if let Some(unknown) =
        (safe.iter()).find(|name| !["TLSv1.2", "TLSv1.3"].contains(&name.as_str()))
    {
        let text = format!("{unknown:?} is not a version of TLS: expected TLSv1.2 or TLSv1.3");
        v.problem_value(key.spec(), &value, text);
    }
    safe
}

fn list(v: &Values, side: TlsScope, key: Key) -> Vec<String> {
    let value = side.value(v, key);
    value.map_or(Vec::new(), |value| names(&value.text))
}

fn names(text: &str) -> Vec<String> {
    let names = java::split(text, ',').into_iter().map(str::trim);
    names
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

fn crl_files(v: &mut Values, side: TlsScope) -> Vec<PathBuf> {
    let files = list(v, side, Key::SslCrlFiles);
    let asked = side.value(v, Key::SslCrl);
    if v.bool(Key::CheckRevocation) && asked.is_none() && files.is_empty() {
        let text = format!(
            "{NOT_ENFORCED} (revocation checks need {})",
            side.name(Key::SslCrlFiles)
        );
        v.warn_key(WarningSeverity::Unenforced, Key::CheckRevocation, text);
    }
    if side.bool(v, Key::SslCrl, false)
        && files.is_empty()
        && let Some(value) = asked
    {
        let text = format!(
            "certificate revocation lists are not downloaded: list their files in {}",
            side.name(Key::SslCrlFiles)
        );
        v.problem_value(Key::SslCrl.spec(), &value, text);
    }
    files
        .iter()
        .map(|file| Path::new(file).to_owned())
        .collect()
}

fn detection_ms(v: &mut Values) -> u32 {
    let key = Key::SslHandshakeDetectionTimeout;
    let value = TlsScope::Members.value(v, key);
    let parsed = value.and_then(|value| key.spec().parse(&value.text).ok());
    match parsed {
        Some(ParsedValue::Number(ms)) if ms > 0 => u32::try_from(ms).unwrap_or(u32::MAX),
        _ => 5000,
    }
}
