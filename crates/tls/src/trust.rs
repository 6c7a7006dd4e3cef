//! Verifies the peer's certificate for rustls: [`crate::pkix`] validates the chain, and this module the host name.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::certificate::{CertificateInfo, Role, strip_ipv6_decoration};
use crate::error::rejection;
use crate::java_rules::name_violation;
use crate::name_constraints::NameConstraints;
use crate::path::PathCertificate;
use crate::pkix::Validator;
use crate::revocation::RevocationLists;
use crate::signature::HandshakeVerifier;
use crate::{ClientAuth, TlsError, failure_message};

/// A loaded trust store.
#[derive(Debug)]
pub(crate) struct TrustStore {
    /// The subjects of all trusted certificates, sent to clients to help them select a certificate.
    subjects: Vec<DistinguishedName>,
    /// The subjects of those that are not CAs, for messages.
    leaves: Vec<String>,
    validator: Validator,
}

impl TrustStore {
    /// Trusts `certificates` and the chains that they issue. As in Java, if `revoked` is not empty,
    /// an unexpired CRL must cover every certificate below the trust anchor.
    pub(crate) fn new(
        certificates: &[CertificateDer<'_>],
        revoked: &[CertificateRevocationListDer<'_>],
    ) -> Result<TrustStore, TlsError> {
        let trusted: Vec<_> = certificates
            .iter()
            .filter_map(PathCertificate::read)
            .collect();
        if trusted.len() < certificates.len() {
            tracing::warn!(
                count = certificates.len() - trusted.len(),
                "ignoring unreadable certificates in the trust store"
            );
        }
        if trusted.is_empty() {
            return Err(TlsError::Settings(
                "none of the trusted certificates can be read".to_owned(),
            ));
        }
        let subjects = trusted.iter().map(|one| one.fields.subject.to_vec().into());
        let leaves = trusted.iter().filter(|one| !one.can_be_anchor());
        Ok(TrustStore {
            subjects: subjects.collect(),
            leaves: leaves.map(PathCertificate::name).collect(),
            validator: Validator::new(&trusted, RevocationLists::read(revoked)?),
        })
    }

    /// Returns the subject of a trusted certificate that issued one of `facts` but is not a CA.
    fn no_authority(&self, facts: &[CertificateInfo]) -> Option<&String> {
        self.leaves.iter().find(|&subject| {
            (facts.iter()).any(|one| one.issuer == *subject && one.subject != *subject)
        })
    }
}

/// Why the name in a certificate does not match. It is empty if the name does.
pub type NameMismatch = Arc<OnceLock<String>>;

/// The certificate verifier of one connection.
#[derive(Debug)]
pub(crate) struct PeerVerifier {
    /// The trust store. It is required whenever a certificate is verified.
    pub(crate) trust: Option<Arc<TrustStore>>,
    /// Whether every certificate is accepted. Only health checks set this.
    pub(crate) is_unverified: bool,
    pub(crate) signatures: HandshakeVerifier,
    /// The client certificate policy.
    pub(crate) client_auth: ClientAuth,
    /// The certificate must match one of these names. `None` disables the check.
    pub(crate) names: Option<Vec<String>>,
    /// If present, a certificate for another host is accepted too, if a server could use it. The mismatch is recorded here.
    pub(crate) other_server: Option<NameMismatch>,
    /// Whether to match the common name if there are no alternative names.
    pub(crate) common_names: bool,
    /// The reason for a rejection, in more detail than a rustls error can carry.
    pub(crate) refusal: OnceLock<String>,
    /// The rejected chain.
    pub(crate) refused: OnceLock<Vec<CertificateDer<'static>>>,
}

impl PeerVerifier {
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        let trust = self.trust.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        let chain: Vec<_> = std::iter::once(certificate).chain(others).collect();
        let leaf = CertificateInfo::of(certificate).ok_or(CertificateError::BadEncoding.into());
        let done = leaf.and_then(|leaf| {
            let constraints = trust.validator.verify(&leaf, &chain, role, now)?;
            let is_server = || {
                !leaf.names().is_empty()
                    && (trust.validator.verify(&leaf, &chain, Role::Server, now)).is_ok()
            };
            match self.check_name(&leaf, &constraints) {
                Err(error) => {
                    let mismatch = self.other_server.as_ref().filter(|_| is_server());
                    let mismatch = mismatch.ok_or_else(|| error.clone())?;
                    let names = self.names.as_deref().unwrap_or_default();
                    let _ = mismatch.set(failure_message::refused(&error, &[leaf], names, false));
                    Ok(())
                }
                Ok(()) => Ok(()),
            }
        });
        done.inspect_err(|error| {
            let all: Vec<_> = chain.iter().map(|&one| one.clone().into_owned()).collect();
            let facts: Vec<CertificateInfo> = all.iter().map_while(CertificateInfo::of).collect();
            let names = self.names.as_deref().unwrap_or_default();
            let mut why = failure_message::refused(error, &facts, names, role == Role::Server);
            if let Some(issuer) = trust.no_authority(&facts) {
                why += &format!("; {issuer} is trusted, but not as a CA: it does not have CA:TRUE");
            }
            let _ = self.refusal.set(why);
            let _ = self.refused.set(all);
        })
    }

    /// The host itself must meet the constraints, because a common name or a wildcard can match a host that the CA
    /// may not certify.
    fn check_name(
        &self,
        leaf: &CertificateInfo,
        constraints: &[NameConstraints],
    ) -> Result<(), Error> {
        let Some(names) = &self.names else {
            return Ok(());
        };
        let mut error = CertificateError::NotValidForName.into();
        let hosts = names.iter().map(|name| strip_ipv6_decoration(name));
        for host in hosts.filter(|host| leaf.matches_host(host, self.common_names)) {
            if constraints.iter().all(|one| one.permits_host(host)) {
                return Ok(());
            }
            error = rejection(name_violation(&format!("the host {host}")));
        }
        Err(error)
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.is_unverified {
            return Ok(ServerCertVerified::assertion());
        }
        self.verify(end_entity, intermediates, Role::Server, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls12(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls13(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.schemes()
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn offer_client_auth(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Need
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trust.as_ref().map_or(&[], |trust| &trust.subjects)
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(end_entity, intermediates, Role::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ServerCertVerifier::supported_verify_schemes(self)
    }
}
