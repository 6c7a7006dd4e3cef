//! Extracts the certificate fields that validation and error messages use.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use x509_cert::der::Decode;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::time::{Time, Validity};

use crate::der::Value;
use crate::distinguished_name::common_name;
use crate::extensions::{
    ALTERNATIVE_NAMES, DIGITAL_SIGNATURE, DNS_NAME, EXTENDED_KEY_USAGE, IP_ADDRESS, NETSCAPE_TYPE,
};
use crate::raw_certificate::RawCertificateFields;
use crate::subject::name;

/// The maximum number of characters shown of a name, which an untrusted peer may have chosen.
const MAX_DISPLAY_CHARS: usize = 200;

const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const ANY_USE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// The end of a connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

/// The parsed fields of a certificate.
#[derive(Debug, Clone)]
pub(crate) struct CertificateInfo {
    /// The subject, sanitized for messages.
    pub(crate) subject: String,
    /// The issuer, sanitized for messages.
    pub(crate) issuer: String,
    /// The start of the validity period.
    pub(crate) from: Time,
    /// The end of the validity period.
    pub(crate) until: Time,
    /// The DNS subject alternative names.
    pub(crate) hosts: Vec<String>,
    /// The IP address subject alternative names.
    pub(crate) addresses: Vec<IpAddr>,
    /// The most specific common name.
    pub(crate) common_name: Option<String>,
    /// X.509 version 1 has no extensions, so the common name is the only place for a host name.
    pub(crate) is_version_1: bool,
    uses: Option<Vec<ObjectIdentifier>>,
    /// Whether the key usage, if there is one, includes `digitalSignature`.
    may_sign: bool,
    /// The first byte of `nsCertType`. All bits are set if there is none.
    netscape_type: u8,
}

impl CertificateInfo {
    /// Parses a certificate. Returns `None` if it is malformed.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Option<CertificateInfo> {
        let parts = RawCertificateFields::read(certificate)?;
        let extensions = parts.extensions()?;
        let validity: Validity = Validity::from_der(parts.validity).ok()?;
        let other_names = extensions.elements(ALTERNATIVE_NAMES)?;
        let uses = extensions.elements(EXTENDED_KEY_USAGE)?.into_iter();
        let uses = uses.filter_map(|id| ObjectIdentifier::from_bytes(id.body).ok());
        Some(CertificateInfo {
            subject: sanitize_for_log(&name(parts.subject)?),
            issuer: sanitize_for_log(&name(parts.issuer)?),
            from: validity.not_before,
            until: validity.not_after,
            hosts: other_names.iter().filter_map(host).collect(),
            addresses: other_names.iter().filter_map(address).collect(),
            common_name: common_name(parts.subject)
                .and_then(|name| String::from_utf8(name.body.to_vec()).ok()),
            is_version_1: parts.version == 1,
            uses: extensions.get(EXTENDED_KEY_USAGE).map(|_| uses.collect()),
            may_sign: extensions.allows_usage(DIGITAL_SIGNATURE),
            netscape_type: extensions.bits(NETSCAPE_TYPE),
        })
    }

    /// Whether its extended key usage allows `role`.
    pub(crate) fn is_for(&self, role: Role) -> bool {
        let usage = match role {
            Role::Server => SERVER_AUTH,
            Role::Client => CLIENT_AUTH,
        };
        let uses = self.uses.as_ref();
        uses.is_none_or(|uses| uses.contains(&usage) || uses.contains(&ANY_USE))
    }

    /// Checks `keyUsage` and `nsCertType` of a leaf, as Java's `EndEntityChecker` does.
    pub(crate) fn check_key_usage(&self, role: Role) -> Result<(), String> {
        let (bit, name) = match role {
            Role::Server => (0x40, "server"),
            Role::Client => (0x80, "client"),
        };
        if !self.may_sign {
            Err("its key usage lacks digitalSignature: reissue it with that usage".to_owned())
        } else if self.netscape_type & bit == 0 {
            Err(format!(
                "its nsCertType lacks {name}: reissue it without that extension"
            ))
        } else {
            Ok(())
        }
    }

    /// Whether the certificate matches `host`, a DNS name or IP address. The common name is used
    /// only if there are no alternative names, and either `may_be_common` is set or the certificate
    /// is X.509 version 1.
    pub(crate) fn matches_host(&self, host: &str, may_be_common: bool) -> bool {
        let may_be_common = may_be_common || self.is_version_1;
        let common = (self.common_name.as_deref())
            .filter(|_| may_be_common && self.hosts.is_empty() && self.addresses.is_empty());
        if let Ok(address) = host.parse::<IpAddr>().map(|address| address.to_canonical()) {
            return self.addresses.contains(&address)
                || common.is_some_and(|name| name.parse() == Ok(address));
        }
        (self.hosts.iter().map(String::as_str).chain(common)).any(|name| covers(name, host))
    }

    /// Lists the alternative names for messages.
    pub(crate) fn names(&self) -> String {
        let addresses = self.addresses.iter().map(IpAddr::to_string);
        let names: Vec<String> = self.hosts.iter().cloned().chain(addresses).collect();
        sanitize_for_log(&names.join(", "))
    }
}

/// Whether a certificate name matches `host`. As in Java, one `*` matches all or part of a label,
/// except in the last label.
fn covers(name: &str, host: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let Some((before, behind)) = name.split_once('*') else {
        return name == host;
    };
    let found = (host.strip_prefix(before)).and_then(|rest| rest.strip_suffix(behind));
    behind.contains('.') && found.is_some_and(|letters| !letters.contains('.'))
}

fn host(name: &Value<'_>) -> Option<String> {
    (name.tag == DNS_NAME).then(|| String::from_utf8_lossy(name.body).into_owned())
}

fn address(name: &Value<'_>) -> Option<IpAddr> {
    let octets = (name.tag == IP_ADDRESS).then_some(name.body)?;
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
        .ok()
}

/// Sanitizes untrusted text for logging by replacing control characters and truncating it.
pub(crate) fn sanitize_for_log(text: &str) -> String {
    let mut shown: String = text.chars().take(MAX_DISPLAY_CHARS).map(visible).collect();
    if text.chars().nth(MAX_DISPLAY_CHARS).is_some() {
        shown.push_str("...");
    }
    shown
}

fn visible(letter: char) -> char {
    if letter.is_control() { '?' } else { letter }
}

/// Strips the brackets and the zone ID from an IPv6 address.
pub(crate) fn strip_ipv6_decoration(host: &str) -> &str {
    let inner = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    let host = inner.unwrap_or(host);
    host.split_once('%').map_or(host, |(address, _)| address)
}
