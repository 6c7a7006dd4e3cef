//! Turns TLS failures into messages that name the cause, the certificate and the remedy.

use std::net::IpAddr;

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

use crate::certificate::{CertificateInfo, sanitize_for_log, strip_ipv6_decoration};

/// Explains why the peer's certificate was rejected. `chain` starts with the leaf.
pub(crate) fn refused(
    error: &Error,
    chain: &[CertificateInfo],
    names: &[String],
    is_server: bool,
) -> String {
    let Error::InvalidCertificate(error) = error else {
        return format!("the peer's certificate cannot be verified: {error}");
    };
    let Some(own) = chain.first() else {
        return "the peer's certificate cannot be read: reissue it".to_owned();
    };
    let subject = &own.subject;
    let who = format!("the peer's certificate ({subject})");
    let outdated = |moment: fn(&CertificateInfo) -> u64, is_it: u64| {
        chain
            .iter()
            .find(|facts| moment(facts) == is_it)
            .unwrap_or(own)
    };
    match error {
        CertificateError::Expired => expired(own),
        CertificateError::ExpiredContext { not_after, .. } => {
            expired(outdated(until, not_after.as_secs()))
        }
        CertificateError::NotValidYet => not_yet_valid(own),
        CertificateError::NotValidYetContext { not_before, .. } => {
            not_yet_valid(outdated(from, not_before.as_secs()))
        }
        CertificateError::Revoked => {
            format!("{who} or one of its issuers has been revoked: issue a new one")
        }
        CertificateError::UnknownRevocationStatus => format!(
            "no certificate revocation list covers {who}, issued by {}: add the CRL of that CA",
            own.issuer
        ),
        CertificateError::ExpiredRevocationList
        | CertificateError::ExpiredRevocationListContext { .. } => format!(
            "the certificate revocation list for {who} has expired: replace it with a current one"
        ),
        CertificateError::UnknownIssuer => format!(
            "{who} was issued by {}, which does not chain to a CA in the trust store: add that CA to the trust \
             store, or configure the peer to send its intermediate certificates",
            own.issuer
        ),
        CertificateError::BadSignature => {
            format!(
                "{who} was not signed by the trusted CA of that name: {}",
                own.issuer
            )
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            if let Some(name) = names
                .iter()
                .find(|name| own.matches_host(strip_ipv6_decoration(name), true))
            {
                return format!(
                    "{who} has {name} only as its common name: issue it with that alternative name, or set {}",
                    keys("commonNames=true")
                );
            }
            let has = match (own.names(), &own.common_name) {
                (names, _) if !names.is_empty() => format!("is for {names}"),
                (_, Some(name)) => format!("has only the common name {}", sanitize_for_log(name)),
                _ => "has no name".to_owned(),
            };
            if names.is_empty() {
                // The expected names are empty only if this server is the sole member.
                return format!(
                    "{who} {has}, and this server is the only member: to let a second member in, add it first with \
                     `zooid member add HOST`, or set \
                     ssl.quorum.clientHostnameVerification=false here until reconfig has added it"
                );
            }
            if names.iter().all(|name| {
                strip_ipv6_decoration(name)
                    .parse()
                    .is_ok_and(|ip: IpAddr| ip.is_unspecified())
            }) {
                return format!(
                    "{who} {has}, but it was dialled at a wildcard address: use its host instead"
                );
            }
            let names = names.join(" or ");
            let advice = match is_server {
                true => "",
                false => {
                    "if it is a new member, add it first with `zooid member add HOST`; otherwise "
                }
            };
            format!("{who} {has}, not for {names}: {advice}issue it with that alternative name")
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            let (role, usage) = if is_server {
                ("servers", "serverAuth")
            } else {
                ("clients", "clientAuth")
            };
            format!("{who} is not for {role}: issue it with {usage} in its extended key usage")
        }
        CertificateError::BadEncoding => {
            format!("{who} or one of its issuers is malformed: reissue it")
        }
        CertificateError::Other(error) => format!("{who} is refused: {error}"),
        error => format!("{who} is refused: {error}"),
    }
}

fn until(facts: &CertificateInfo) -> u64 {
    facts.until.to_unix_duration().as_secs()
}

fn from(facts: &CertificateInfo) -> u64 {
    facts.from.to_unix_duration().as_secs()
}

fn expired(facts: &CertificateInfo) -> String {
    format!(
        "the peer's certificate has expired: {} ended at {}; renew it",
        facts.subject,
        facts.until.to_date_time()
    )
}

fn not_yet_valid(facts: &CertificateInfo) -> String {
    format!(
        "the peer's certificate is not valid yet: {} begins at {}; is the clock of this machine right?",
        facts.subject,
        facts.from.to_date_time()
    )
}

/// Formats both keys of a setting, because this crate does not know whether the peer is a client or
/// a member.
pub(crate) fn keys(setting: &str) -> String {
    format!("ssl.{setting} (between members ssl.quorum.{setting})")
}

/// Describes the local endpoint in error messages.
pub(crate) struct LocalEndpoint<'a> {
    /// The subject of the local certificate.
    pub(crate) subject: Option<&'a str>,
    /// The alternative names of the local certificate.
    pub(crate) names: String,
    /// The enabled protocol versions.
    pub(crate) versions: String,
    /// Whether this endpoint initiated the connection.
    pub(crate) is_client: bool,
}

impl LocalEndpoint<'_> {
    fn certificate(&self) -> String {
        match self.subject {
            Some(subject) => format!("our certificate ({subject})"),
            None => "a connection without a certificate".to_owned(),
        }
    }

    /// Explains a failure other than a local rejection of the peer's certificate.
    pub(crate) fn failed(&self, error: &Error) -> String {
        match error {
            Error::AlertReceived(alert) => self.explain_alert(*alert),
            Error::InvalidCertificate(CertificateError::BadSignature) => {
                "the peer's handshake signature does not match its certificate: check its private key"
                    .to_owned()
            }
            Error::General(text) if text == "incompatible signing key" => {
                "the peer supports no signature that our key can make: an RSA-PSS key needs TLS 1.3; use an \
                 RSA or EC key"
                    .to_owned()
            }
            Error::NoCertificatesPresented => format!(
                "the peer sent no certificate, but clientAuth=need requires one: give it a key store, or set {}",
                keys("clientAuth=want")
            ),
            Error::PeerIncompatible(
                PeerIncompatible::NoCipherSuitesInCommon
                | PeerIncompatible::NoKxGroupsInCommon
                | PeerIncompatible::NoSignatureSchemesInCommon
                | PeerIncompatible::NoCertificateRequestSignatureSchemesInCommon,
            ) => format!(
                "the peer has no cipher suite in common with this side: compare {}, and the key type of the \
                 certificate",
                keys("ciphersuites")
            ),
            Error::PeerIncompatible(
                PeerIncompatible::ServerDoesNotSupportTls12Or13
                | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
                | PeerIncompatible::SupportedVersionsExtensionRequired
                | PeerIncompatible::Tls12NotOffered
                | PeerIncompatible::Tls12NotOfferedOrEnabled,
            ) => format!(
                "the peer has no TLS version in common with this side, which supports {}: compare {}",
                self.versions,
                keys("enabledProtocols")
            ),
            error => format!("TLS failed: {}", sanitize_for_log(&error.to_string())),
        }
    }

    /// Whether the peer sends this alert because this side has presented no certificate.
    pub(crate) fn needs_certificate(&self, alert: AlertDescription) -> bool {
        // Java sends `BadCertificate` to a client that presents none.
        alert == AlertDescription::CertificateRequired
            || alert == AlertDescription::BadCertificate && self.subject.is_none()
    }

    /// Explains an alert received from the peer.
    fn explain_alert(&self, alert: AlertDescription) -> String {
        let ours = self.certificate();
        match alert {
            AlertDescription::CertificateExpired => format!(
                "the peer says that {ours} has expired or is not valid yet: renew it, or set its clock"
            ),
            AlertDescription::UnknownCA => format!(
                "the peer does not trust the CA of {ours}: add that CA to the peer's trust store"
            ),
            AlertDescription::CertificateRevoked => {
                format!("the peer says that {ours} has been revoked: issue a new one")
            }
            AlertDescription::UnsupportedCertificate => {
                let usage = if self.is_client {
                    "clientAuth"
                } else {
                    "serverAuth"
                };
                format!("the peer refuses {ours}: issue it with {usage} in its extended key usage")
            }
            _ if self.needs_certificate(alert) => {
                "the peer asks for a certificate: configure a key store here".to_owned()
            }
            AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
                let names = match self.names.as_str() {
                    "" => "it has none".to_owned(),
                    names => format!("it is for {names}"),
                };
                format!(
                    "the peer refuses {ours}: usually it lacks the host name that the peer connected to \
                     ({names}), or the peer does not trust its CA; see the peer's log"
                )
            }
            AlertDescription::ProtocolVersion => format!(
                "the peer does not speak {}: compare {}",
                self.versions,
                keys("enabledProtocols")
            ),
            AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity => format!(
                "the peer found no common TLS parameters: compare {}, {}, and the key type of the certificate",
                keys("enabledProtocols"),
                keys("ciphersuites")
            ),
            alert => format!("the peer ended TLS with the alert {alert:?}"),
        }
    }

    /// Gives the likely reason why the peer disconnected during the handshake.
    pub(crate) fn left(&self, has_answered: bool) -> String {
        let why = match (self.is_client, has_answered) {
            (true, false) => "the port may not have TLS enabled",
            (true, true) => {
                "it probably rejected this side's certificate, or requires one; see its log"
            }
            (false, false) => {
                return "the peer closed the connection without a TLS alert".to_owned();
            }
            (false, true) => "it probably rejected this side's certificate; see its log",
        };
        format!("the peer closed the connection during the TLS handshake: {why}")
    }

    /// Explains that the peer sent plaintext instead of TLS.
    pub(crate) fn plain(&self) -> String {
        if self.is_client {
            "the peer answers in plain text: this port has no TLS".to_owned()
        } else {
            "the peer sent plain text to a TLS port: enable TLS on the peer, or use the plaintext port"
                .to_owned()
        }
    }
}
