//! Checks certificates against the configured CRLs.
//!
//! AWS-LC's own check consults one CRL per issuer name. It fails while two CAs share a name, or after a CA's renewal.

use std::collections::BTreeSet;

use rustls::pki_types::{CertificateRevocationListDer, UnixTime};
use rustls::{CertificateError, Error};
use x509_cert::der::Decode;
use x509_cert::time::Time;

use crate::awslc::{Certificate, Crl};
use crate::der::{self, FIRST, INTEGER, SEQUENCE, Value};
use crate::distinguished_name::CanonicalName;
use crate::error::{TlsError, rejection};
use crate::extensions::{CRL_POINTS, CRL_SCOPE, DELTA_CRL, Extensions};
use crate::path::PathCertificate;

/// How far the clock of a CA may be ahead, as in Java.
const MAX_CLOCK_SKEW_S: u64 = 15 * 60;

// Tags of `IssuingDistributionPoint`.
const ONLY_LEAVES: u8 = 0x81;
const ONLY_CAS: u8 = 0x82;
const ONLY_SOME_REASONS: u8 = 0x83;
const INDIRECT: u8 = 0x84;
const ONLY_ATTRIBUTES: u8 = 0x85;

/// The configured CRLs.
#[derive(Debug)]
pub(crate) struct RevocationLists(Vec<RevocationList>);

#[derive(Debug)]
struct RevocationList {
    signed: Crl,
    issuer: CanonicalName,
    this_update_s: u64,
    next_update_s: u64,
    serials: BTreeSet<Vec<u8>>,
    covers_leaves: bool,
    covers_cas: bool,
    /// The distribution point to which it is limited.
    point: Option<Vec<u8>>,
}

impl RevocationLists {
    pub(crate) fn read(
        lists: &[CertificateRevocationListDer<'_>],
    ) -> Result<RevocationLists, TlsError> {
        let lists: Option<_> = lists.iter().map(|der| RevocationList::read(der)).collect();
        lists.map(RevocationLists).ok_or_else(|| {
            TlsError::Revoked(
                "the certificate revocation list cannot be used: it must be well-formed and have a next update, and \
                 must not be a delta CRL, indirect, limited to some reasons or have an unknown critical extension"
                    .to_owned(),
            )
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any CRL names the certificate. This needs no path, so a peer cannot avoid it by omitting its issuer.
    pub(crate) fn names(&self, certificate: &PathCertificate<'_>) -> bool {
        self.0.iter().any(|list| list.names(certificate))
    }

    /// Requires a current CRL of `issuer` that covers `certificate`, and that no such CRL names it.
    pub(crate) fn check(
        &self,
        certificate: &PathCertificate<'_>,
        issuer: &Certificate,
        now: UnixTime,
    ) -> Result<(), Error> {
        let refuse = |reason| {
            Err(rejection(format!(
                "the CRL for {} {reason}",
                certificate.name()
            )))
        };
        let mut lists: Vec<_> = self
            .0
            .iter()
            .filter(|list| list.covers(certificate))
            .collect();
        if lists.is_empty() {
            return Err(CertificateError::UnknownRevocationStatus.into());
        }
        lists.retain(|list| list.signed.is_signed_by(issuer));
        if lists.is_empty() {
            return refuse("was not signed by its issuer: replace the CRL");
        }
        lists.retain(|list| now.as_secs() <= list.next_update_s);
        if lists.is_empty() {
            Err(CertificateError::ExpiredRevocationList.into())
        } else if lists.iter().any(|list| list.names(certificate)) {
            Err(CertificateError::Revoked.into())
        } else if lists
            .iter()
            .all(|list| now.as_secs() + MAX_CLOCK_SKEW_S < list.this_update_s)
        {
            refuse("is not valid yet: check the clock of this machine")
        } else {
            Ok(())
        }
    }
}

impl RevocationList {
    /// Returns `None` for a malformed or unsupported CRL, because skipping it could hide a revocation.
    fn read(encoded: &[u8]) -> Option<RevocationList> {
        let mut fields = der::sequence(der::sequence(encoded)?.first()?.encoded)?;
        // Version 1 omits the version field.
        fields.retain(|field| field.tag != INTEGER);
        let [_algorithm, issuer, this_update, next_update, optional @ ..] = &fields[..] else {
            return None;
        };
        let extensions = Extensions::read(optional, FIRST)?;
        let scope = extensions.elements(CRL_SCOPE)?;
        if extensions
            .iter()
            .any(|one| one.id == DELTA_CRL || one.is_critical && one.id != CRL_SCOPE)
            || [ONLY_SOME_REASONS, INDIRECT, ONLY_ATTRIBUTES]
                .iter()
                .any(|tag| der::is_true(&scope, *tag))
        {
            return None;
        }
        let entries = der::values(der::field(optional, SEQUENCE).unwrap_or_default())?;
        let serials = entries
            .iter()
            .map(|entry| der::enter(&mut { entry.body }, INTEGER).map(serial_number));
        let seconds = |time: &Value<'_>| {
            Some(
                Time::from_der(time.encoded)
                    .ok()?
                    .to_unix_duration()
                    .as_secs(),
            )
        };
        Some(RevocationList {
            signed: Crl::parse(encoded)?,
            issuer: CanonicalName::read(issuer.encoded)?,
            this_update_s: seconds(this_update)?,
            next_update_s: seconds(next_update)?,
            serials: serials.collect::<Option<_>>()?,
            covers_leaves: !der::is_true(&scope, ONLY_CAS),
            covers_cas: !der::is_true(&scope, ONLY_LEAVES),
            point: der::field(&scope, FIRST).map(<[u8]>::to_vec),
        })
    }

    fn names(&self, certificate: &PathCertificate<'_>) -> bool {
        self.issuer == certificate.issuer
            && self
                .serials
                .contains(&serial_number(certificate.fields.serial))
    }

    fn covers(&self, certificate: &PathCertificate<'_>) -> bool {
        let extensions = &certificate.extensions;
        let covers_type = if extensions.is_ca() {
            self.covers_cas
        } else {
            self.covers_leaves
        };
        let points = extensions.elements(CRL_POINTS).unwrap_or_default();
        let covers_point = points.is_empty() && self.point.is_none()
            || points.iter().any(|point| self.serves(point));
        self.issuer == certificate.issuer && covers_type && covers_point
    }

    fn serves(&self, point: &Value<'_>) -> bool {
        // A point with more fields than its name is limited to some reasons, or has another issuer.
        let [
            Value {
                tag: FIRST, body, ..
            },
        ] = der::values(point.body).unwrap_or_default()[..]
        else {
            return false;
        };
        let names = point_names(body);
        self.point
            .as_ref()
            .is_none_or(|own| point_names(own).iter().any(|name| names.contains(name)))
    }
}

fn point_names(mut point: &[u8]) -> Vec<Value<'_>> {
    der::enter(&mut point, FIRST)
        .and_then(der::values)
        .unwrap_or_default()
}

/// Removes leading zeros, with which some CAs pad their serial numbers.
fn serial_number(integer: &[u8]) -> Vec<u8> {
    integer
        .iter()
        .copied()
        .skip_while(|byte| *byte == 0)
        .collect()
}
