//! Builds the ordered certificate chains of a private key.

use std::collections::BTreeSet;

use rustls::pki_types::CertificateDer;

use super::{KeyEntry, StoreErrorKind, UnmatchedKey};
use crate::algorithm::PublicKey;
use crate::awslc::Certificate;
use crate::raw_certificate::RawCertificateFields;
use crate::signature::signing_key;

/// Bounds the work for a file with very many certificates of one key.
const MAX_CERTIFICATES_PER_KEY: usize = 16;

type ParsedCertificate<'a> = (RawCertificateFields<'a>, &'a CertificateDer<'static>);

/// One entry for each certificate of the key: after a renewal, both the old and the new one may be there.
pub(super) fn entries(found: UnmatchedKey) -> Result<Vec<KeyEntry>, StoreErrorKind> {
    let UnmatchedKey { key, chain } = found;
    if chain.is_empty() {
        return Err(StoreErrorKind::NoCertificate(String::new()));
    }
    let usable = signing_key(&key).ok_or(StoreErrorKind::KeyKind)?;
    let public = usable.public_key().ok_or(StoreErrorKind::KeyKind)?;
    let public = PublicKey::read(&public).ok_or(StoreErrorKind::KeyKind)?;
    let mut seen = BTreeSet::new();
    let all: Vec<ParsedCertificate<'_>> = chain
        .iter()
        // A certificate can appear twice: in a key's chain and as a trusted entry.
        .filter(|certificate| seen.insert(&certificate[..]))
        .filter_map(|certificate| Some((RawCertificateFields::read(certificate)?, certificate)))
        .collect();
    let (leaves, others): (Vec<_>, Vec<_>) = (all.into_iter())
        .partition(|(parts, _)| PublicKey::read(parts.key).is_some_and(|own| own.matches(&public)));
    if leaves.is_empty() {
        return Err(StoreErrorKind::OtherKey);
    }
    let entry = |leaf| KeyEntry {
        key: key.clone_key(),
        chain: sort(leaf, others.clone()),
    };
    Ok(leaves
        .into_iter()
        .take(MAX_CERTIFICATES_PER_KEY)
        .map(entry)
        .collect())
}

/// Orders the chain from the leaf up through its issuers. Unrelated certificates are omitted.
fn sort<'a>(
    leaf: ParsedCertificate<'a>,
    mut left: Vec<ParsedCertificate<'a>>,
) -> Vec<CertificateDer<'static>> {
    let mut sorted = vec![leaf];
    let mut at = 0;
    while let Some((below, issued)) = sorted.get(at) {
        let issuer = below.issuer;
        // A cross-signed CA has several certificates with the same subject.
        let above = left.extract_if(.., |(parts, _)| parts.subject == issuer);
        let mut above: Vec<_> = above.collect();
        // Peers validate the chain in this order, so a rotated CA with the same name must not come first.
        above.sort_by_cached_key(|(_, ca)| !is_signed_by(issued, ca));
        sorted.extend(above);
        at += 1;
    }
    sorted.into_iter().map(|(_, whole)| whole.clone()).collect()
}

fn is_signed_by(certificate: &[u8], issuer: &[u8]) -> bool {
    let parse = |der| Certificate::with_extensions(der, &[]);
    parse(certificate)
        .zip(parse(issuer))
        .is_some_and(|(certificate, issuer)| certificate.is_signed_by(&issuer))
}
