//! Lists the certification paths that Java would try for a presented chain. Only names are compared here.
//!
//! AWS-LC validates one path at a time, never backtracks, and differs from Java in both directions. This module therefore
//! chooses the paths, and `java_rules` and `revocation` add checks. `interop/auth/chains` compares the result with the JDK.

use std::collections::VecDeque;

use rustls::pki_types::CertificateDer;

use crate::certificate::sanitize_for_log;
use crate::distinguished_name::CanonicalName;
use crate::extensions::{Extensions, KEY_CERT_SIGN};
use crate::raw_certificate::RawCertificateFields;

/// Java's limit on the intermediate CAs of a chain that is out of order.
const MAX_UNORDERED_INTERMEDIATES: usize = 5;
/// Bounds the search among certificates with equal names, and with it the signatures to verify.
const MAX_SEARCH_STEPS: usize = 64;

/// A certificate with the fields that path validation reads.
pub(crate) struct PathCertificate<'a> {
    pub(crate) der: &'a CertificateDer<'a>,
    pub(crate) fields: RawCertificateFields<'a>,
    pub(crate) extensions: Extensions<'a>,
    pub(crate) subject: CanonicalName,
    pub(crate) issuer: CanonicalName,
}

impl<'a> PathCertificate<'a> {
    /// Returns `None` if the certificate is malformed.
    pub(crate) fn read(der: &'a CertificateDer<'a>) -> Option<PathCertificate<'a>> {
        let fields = RawCertificateFields::read(der)?;
        Some(PathCertificate {
            der,
            extensions: fields.extensions()?,
            subject: CanonicalName::read(fields.subject)?,
            issuer: CanonicalName::read(fields.issuer).filter(|name| !name.is_empty())?,
            fields,
        })
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether it may issue certificates if it is in the trust store. Versions 1 and 2 have no basic constraints, and
    /// Java treats them as CAs.
    pub(crate) fn can_be_anchor(&self) -> bool {
        self.fields.version < 3
            || self.extensions.is_ca() && self.extensions.allows_usage(KEY_CERT_SIGN)
    }

    /// The subject, for messages.
    pub(crate) fn name(&self) -> String {
        let name = crate::subject::name(self.fields.subject).filter(|name| !name.is_empty());
        name.map_or("a certificate".to_owned(), |name| sanitize_for_log(&name))
    }
}

/// A path that is still to be validated.
pub(crate) struct Path<'a> {
    /// The leaf and its intermediate CAs.
    pub(crate) certificates: Vec<&'a PathCertificate<'a>>,
    pub(crate) anchor: &'a PathCertificate<'a>,
    /// Whether the peer sent the certificates in this order.
    pub(crate) is_ordered: bool,
}

/// A chain that leads to an anchor in the presented order is the only candidate. Otherwise all orders are.
pub(crate) fn candidates<'a>(
    chain: &'a [PathCertificate<'a>],
    anchors: &'a [PathCertificate<'a>],
) -> Vec<Path<'a>> {
    // A rotated CA often keeps its name, so several anchors can match.
    let complete = |certificates: &[&'a PathCertificate<'a>], is_ordered| -> Vec<Path<'a>> {
        let issuer = certificates.last().map(|last| &last.issuer);
        let matching = anchors
            .iter()
            .filter(|anchor| Some(&anchor.subject) == issuer);
        matching
            .map(|anchor| Path {
                certificates: certificates.to_vec(),
                anchor,
                is_ordered,
            })
            .collect()
    };
    let mut found = complete(&ordered_prefix(chain, anchors), true);
    if !found.is_empty() {
        return found;
    }
    let mut partial = VecDeque::from_iter(chain.first().map(|leaf| vec![leaf]));
    for _ in 0..MAX_SEARCH_STEPS {
        let Some(path) = partial.pop_front() else {
            break;
        };
        found.extend(complete(&path, false));
        if path.len() > MAX_UNORDERED_INTERMEDIATES {
            continue;
        }
        for next in chain {
            if next.subject == path[path.len() - 1].issuer
                && path.iter().all(|used| used.der != next.der)
            {
                partial.push_back([&path[..], &[next]].concat());
            }
        }
    }
    found
}

/// The certificates before the first CA with the name and key of an anchor. Empty if they are out of order.
fn ordered_prefix<'a>(
    chain: &'a [PathCertificate<'a>],
    anchors: &[PathCertificate<'_>],
) -> Vec<&'a PathCertificate<'a>> {
    let mut prefix = Vec::from_iter(chain.first());
    for (below, ca) in chain.iter().zip(chain.iter().skip(1)) {
        if below.issuer != ca.subject {
            return Vec::new();
        }
        if anchors
            .iter()
            .any(|anchor| anchor.subject == ca.subject && anchor.fields.key == ca.fields.key)
        {
            break;
        }
        prefix.push(ca);
    }
    prefix
}
