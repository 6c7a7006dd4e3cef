//! Locates the main fields of a certificate without fully parsing it.

use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use x509_cert::der::Decode;
use x509_cert::time::Validity;

use crate::der::{self, FIRST, SEQUENCE};
use crate::extensions::Extensions;

/// The tag of the field `extensions`.
const EXTENSIONS: u8 = 0xa3;

/// The fields of a certificate, each in its original DER encoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RawCertificateFields<'a> {
    /// 1, 2 or 3.
    pub(crate) version: u8,
    /// The content octets of the serial number.
    pub(crate) serial: &'a [u8],
    pub(crate) signature_algorithm: &'a [u8],
    pub(crate) issuer: &'a [u8],
    /// The validity period.
    pub(crate) validity: &'a [u8],
    pub(crate) subject: &'a [u8],
    /// The public key with its algorithm.
    pub(crate) key: &'a [u8],
    /// The fields after the key.
    optional: &'a [u8],
}

impl<'a> RawCertificateFields<'a> {
    /// Splits a certificate of any X.509 version. The contents are not validated.
    pub(crate) fn read(mut certificate: &'a [u8]) -> Option<RawCertificateFields<'a>> {
        let mut outer = der::enter(&mut certificate, SEQUENCE)?;
        let mut fields = der::enter(&mut outer, SEQUENCE)?;
        // Version 1 omits the version field.
        let version = match fields.first() {
            Some(&FIRST) => der::next(&mut fields)?.body.last()?.saturating_add(1),
            _ => 1,
        };
        let serial = der::next(&mut fields)?.body;
        let signature_algorithm = der::next(&mut fields)?.encoded;
        let mut part = || {
            let value = der::next(&mut fields)?;
            (value.tag == SEQUENCE).then_some(value.encoded)
        };
        Some(RawCertificateFields {
            version,
            serial,
            signature_algorithm,
            issuer: part()?,
            validity: part()?,
            subject: part()?,
            key: part()?,
            optional: fields,
        })
    }

    /// Returns `None` if an extension is repeated, or is critical and malformed.
    pub(crate) fn extensions(&self) -> Option<Extensions<'a>> {
        let extensions = Extensions::read(&der::values(self.optional)?, EXTENSIONS);
        extensions.filter(|all| {
            all.iter()
                .all(|one| !one.is_critical || one.has_expected_type())
        })
    }
}

/// Returns the start and end of a certificate's validity period, or `None` if it is malformed.
pub fn lifetime(certificate: &CertificateDer<'_>) -> Option<(SystemTime, SystemTime)> {
    let parts = RawCertificateFields::read(certificate)?;
    let validity: Validity = Validity::from_der(parts.validity).ok()?;
    let moment = |time: x509_cert::time::Time| SystemTime::UNIX_EPOCH + time.to_unix_duration();
    Some((moment(validity.not_before), moment(validity.not_after)))
}
