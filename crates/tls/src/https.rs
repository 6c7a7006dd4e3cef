//! Configures HTTP libraries that drive rustls themselves, so that they use this crate's chain validation.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::signature::HandshakeVerifier;
use crate::trust::{PeerVerifier, TrustStore};
use crate::{ClientAuth, TlsError};

/// Returns a client configuration that trusts the certificates in `trusted`, and presents the chain and key in
/// `identity`. Both are PEM.
///
/// # Errors
/// A certificate or the key is missing or invalid.
pub fn https_client_config(
    trusted: &[u8],
    identity: Option<&[u8]>,
) -> Result<ClientConfig, TlsError> {
    let certificates = |pem| {
        CertificateDer::pem_slice_iter(pem)
            .collect::<Result<Vec<_>, _>>()
            .ok()
    };
    let invalid = |text: &str| TlsError::Settings(text.to_owned());
    let trust = certificates(trusted).and_then(|all| TrustStore::new(&all, &[]).ok());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = HostVerifier {
        trust: Arc::new(trust.ok_or_else(|| invalid("the CA file has no valid certificate"))?),
        signatures: HandshakeVerifier(provider.signature_verification_algorithms),
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| invalid(&error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(pem) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    let entry = certificates(pem).zip(PrivateKeyDer::pem_slice_iter(pem).flatten().last());
    entry
        .and_then(|(chain, key)| builder.with_client_auth_cert(chain, key).ok())
        .ok_or_else(|| invalid("the client certificate file must hold a certificate and its key"))
}

/// Verifies the servers of many connections, each against the host that was dialled.
#[derive(Debug)]
struct HostVerifier {
    trust: Arc<TrustStore>,
    signatures: HandshakeVerifier,
}

impl ServerCertVerifier for HostVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verifier = PeerVerifier {
            other_server: None,
            trust: Some(self.trust.clone()),
            is_unverified: false,
            signatures: HandshakeVerifier(self.signatures.0),
            client_auth: ClientAuth::None,
            names: Some(vec![host.to_str().into_owned()]),
            common_names: false,
            refusal: OnceLock::new(),
            refused: OnceLock::new(),
        };
        verifier.verify_server_cert(leaf, intermediates, host, ocsp_response, now)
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
