//! Validates certificate chains with the same result as Java's PKIX trust manager.
//!
//! [`crate::path`] proposes paths. One of them must pass AWS-LC's RFC 5280 validation, [`crate::java_rules`], the
//! minimum algorithm strength and the CRLs. `interop/auth/chains` compares the result with Java's.

use aws_lc_sys as ffi;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};

use crate::awslc::{Certificate, TrustAnchorStore, ValidationFailure};
use crate::certificate::{CertificateInfo, Role};
use crate::der::{self, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE};
use crate::distinguished_name::CanonicalName;
use crate::error::rejection;
use crate::extensions::{self as ext, Extension};
use crate::java_rules::{self, AUTHORITY_KEY, name_violation};
use crate::name_constraints::NameConstraints;
use crate::path::{self, Path, PathCertificate};
use crate::revocation::RevocationLists;
use crate::strength;

/// The default of `jdk.tls.maxCertificateChainLength`.
const MAX_CHAIN_LENGTH: usize = 10;

/// Validates chains against the certificates of a trust store.
#[derive(Debug)]
pub(crate) struct Validator {
    /// The trusted certificates with their subjects.
    trusted: Vec<(CanonicalName, CertificateDer<'static>)>,
    crls: RevocationLists,
}

impl Validator {
    pub(crate) fn new(trusted: &[PathCertificate<'_>], crls: RevocationLists) -> Validator {
        let trusted = trusted
            .iter()
            .map(|one| (one.subject.clone(), one.der.clone().into_owned()));
        Validator {
            trusted: trusted.collect(),
            crls,
        }
    }

    /// Validates `chain`, which starts with `leaf`, for a peer in `role`. Returns the constraints on its host name,
    /// which the caller checks.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateInfo,
        chain: &[&CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<Vec<NameConstraints>, Error> {
        if chain.len() > MAX_CHAIN_LENGTH {
            return Err(rejection(format!(
                "its chain has more than {MAX_CHAIN_LENGTH} certificates: send only its issuers"
            )));
        }
        let chain: Option<Vec<_>> = chain.iter().map(|der| PathCertificate::read(der)).collect();
        let chain = chain.ok_or(CertificateError::BadEncoding)?;
        let first = chain.first().ok_or(Error::NoCertificatesPresented)?;
        let mut constraints = Vec::new();
        if self.trusted.iter().any(|(_, der)| der == first.der) {
            self.verify_trusted_leaf(leaf, first, now)?;
        } else {
            leaf.check_key_usage(role).map_err(rejection)?;
            constraints = self.verify_any_path(&chain, now)?;
        }
        if !leaf.is_for(role) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        Ok(constraints)
    }

    /// Checks a leaf that is in the trust store, and therefore needs no issuer.
    fn verify_trusted_leaf(
        &self,
        facts: &CertificateInfo,
        leaf: &PathCertificate<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.crls.names(leaf) {
            Err(CertificateError::Revoked.into())
        } else if now.as_secs() > facts.until.to_unix_duration().as_secs() {
            Err(CertificateError::Expired.into())
        } else if now.as_secs() < facts.from.to_unix_duration().as_secs() {
            Err(CertificateError::NotValidYet.into())
        } else {
            strength::weak_key(leaf.der).map_or(Ok(()), |reason| Err(rejection(reason)))
        }
    }

    fn verify_any_path(
        &self,
        chain: &[PathCertificate<'_>],
        now: UnixTime,
    ) -> Result<Vec<NameConstraints>, Error> {
        let anchors: Vec<_> = (self.trusted.iter())
            .filter(|(subject, _)| chain.iter().any(|one| one.issuer == *subject))
            .filter_map(|(_, der)| PathCertificate::read(der))
            .filter(PathCertificate::can_be_anchor)
            .collect();
        let mut best = (
            ValidationProgress::NoPath,
            CertificateError::UnknownIssuer.into(),
        );
        for path in path::candidates(chain, &anchors) {
            match self.verify_path(&path, now) {
                Ok(constraints) => return Ok(constraints),
                Err(failed) if failed.0 > best.0 => best = failed,
                Err(_) => {}
            }
        }
        Err(best.1)
    }

    fn verify_path(
        &self,
        path: &Path<'_>,
        now: UnixTime,
    ) -> Result<Vec<NameConstraints>, (ValidationProgress, Error)> {
        let malformed = || {
            (
                ValidationProgress::NameOnly,
                CertificateError::BadEncoding.into(),
            )
        };
        let refuse = |reason| (ValidationProgress::Path, rejection(reason));
        let below = &path.certificates;
        let parsed: Option<Vec<_>> = (0..=below.len())
            .map(|depth| prepare(path, depth))
            .collect();
        let parsed = parsed.ok_or_else(malformed)?;
        // The common name of a version 1 certificate is always a host name.
        let checks_common_name = below[0].fields.version == 1;
        let store = TrustAnchorStore::new(&parsed[below.len()]).ok_or_else(malformed)?;
        let time = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        store
            .verify(&parsed[..below.len()], time, checks_common_name)
            .map_err(|failure| {
                explain(
                    failure,
                    failure.certificate.map_or(path.anchor, |at| below[at]).der,
                )
            })?;
        let weak = below.iter().find_map(|one| strength::weakness(one.der));
        if let Some(reason) = weak.or_else(|| strength::weak_key(path.anchor.der)) {
            return Err(refuse(reason));
        }
        let constraints = java_rules::check(path, !self.crls.is_empty()).map_err(refuse)?;
        if !self.crls.is_empty() {
            for (certificate, issuer) in below.iter().zip(&parsed[1..]) {
                let checked = self.crls.check(certificate, issuer, now);
                checked.map_err(|error| (ValidationProgress::Path, error))?;
            }
        }
        Ok(constraints)
    }
}

/// Prepares the certificate at `depth` for AWS-LC, with only the extensions that AWS-LC is to enforce there. It would
/// otherwise refuse what Java ignores, such as the path length of an anchor.
fn prepare(path: &Path<'_>, depth: usize) -> Option<Certificate> {
    let below = &path.certificates;
    let certificate = below.get(depth).unwrap_or(&path.anchor);
    let has_policy_constraints = below
        .iter()
        .any(|one| one.extensions.get(ext::POLICY_CONSTRAINTS).is_some());
    let is_enforced = |one: &&Extension<'_>| match one.id {
        ext::NAME_CONSTRAINTS => depth > 0,
        _ if depth == below.len() => false,
        _ if !one.has_expected_type() => false,
        ext::BASIC_CONSTRAINTS => depth > 0,
        ext::POLICIES => has_policy_constraints || one.is_critical,
        ext::POLICY_MAPPINGS => certificate.extensions.get(ext::POLICIES).is_some(),
        ext::INHIBIT_ANY_POLICY => one.is_critical,
        ext::ALTERNATIVE_NAMES | ext::POLICY_CONSTRAINTS => true,
        _ => false,
    };
    let encode = |id: &[u8], value: &[u8]| {
        der::value(
            SEQUENCE,
            &[
                &der::value(OBJECT_IDENTIFIER, &[id]),
                &der::value(OCTET_STRING, &[value]),
            ],
        )
    };
    let enforced = certificate.extensions.iter().filter(is_enforced);
    let mut extensions: Vec<_> = enforced.map(|one| encode(one.id, one.value)).collect();
    // AWS-LC cannot be given a path. It follows key identifiers and never backtracks, so these identifiers, which are
    // only hints, dictate the path.
    let own = der::value(OCTET_STRING, &[&depth.to_be_bytes()]);
    let issuer = der::value(AUTHORITY_KEY, &[&(depth + 1).to_be_bytes()]);
    extensions.push(encode(ext::SUBJECT_KEY_ID, &own));
    extensions.push(encode(
        ext::AUTHORITY_KEY_ID,
        &der::value(SEQUENCE, &[&issuer]),
    ));
    Certificate::with_extensions(certificate.der, &extensions).map(Certificate::normalize_emails)
}

/// How far validation got with one path. The error of the attempt that got furthest is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ValidationProgress {
    NoPath,
    /// The issuer name matches, but a signature does not verify.
    NameOnly,
    Path,
}

/// Translates a failure at `certificate` into the rustls error that selects the alert and the log message.
fn explain(
    failure: ValidationFailure,
    certificate: &CertificateDer<'_>,
) -> (ValidationProgress, Error) {
    let facts = CertificateInfo::of(certificate);
    let subject = facts
        .as_ref()
        .map_or("a certificate", |facts| &facts.subject);
    let time = UnixTime::now();
    let error = match (failure.code, &facts) {
        (
            ffi::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
            | ffi::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
            | ffi::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
            | ffi::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN,
            _,
        ) => return (ValidationProgress::NoPath, CertificateError::UnknownIssuer.into()),
        (ffi::X509_V_ERR_CERT_SIGNATURE_FAILURE, _) => {
            // AWS-LC reports an algorithm that it refuses, such as MD5, as a wrong signature.
            let weak = strength::weakness(certificate).map(rejection);
            let error = weak.unwrap_or(CertificateError::BadSignature.into());
            return (ValidationProgress::NameOnly, error);
        }
        (ffi::X509_V_ERR_CERT_HAS_EXPIRED, Some(facts)) => {
            let not_after = UnixTime::since_unix_epoch(facts.until.to_unix_duration());
            CertificateError::ExpiredContext { time, not_after }.into()
        }
        (ffi::X509_V_ERR_CERT_NOT_YET_VALID, Some(facts)) => {
            let not_before = UnixTime::since_unix_epoch(facts.from.to_unix_duration());
            CertificateError::NotValidYetContext { time, not_before }.into()
        }
        (ffi::X509_V_ERR_INVALID_CA, _) => rejection(format!(
            "{subject} issued a certificate but is not a CA: use an issuer with CA:TRUE"
        )),
        (ffi::X509_V_ERR_PERMITTED_VIOLATION | ffi::X509_V_ERR_EXCLUDED_VIOLATION, _) => {
            rejection(name_violation(subject))
        }
        (ffi::X509_V_ERR_NO_EXPLICIT_POLICY, _) => rejection(
            "a CA requires a certificate policy that is missing from the chain: issue it with that policy"
                .to_owned(),
        ),
        _ => rejection(format!("{} at {subject}", failure.description())),
    };
    (ValidationProgress::Path, error)
}
