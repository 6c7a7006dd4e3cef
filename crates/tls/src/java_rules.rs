//! Holds the rules in which Java's path validation is stricter than AWS-LC's.

use crate::der::{self, INTEGER, OCTET_STRING};
use crate::extensions::{self as ext, Id};
use crate::name_constraints::NameConstraints;
use crate::path::{Path, PathCertificate};

/// The extensions that may be critical below the anchor.
const SUPPORTED_EXTENSIONS: [Id; 9] = [
    ext::BASIC_CONSTRAINTS,
    ext::KEY_USAGE,
    ext::EXTENDED_KEY_USAGE,
    ext::ALTERNATIVE_NAMES,
    ext::NAME_CONSTRAINTS,
    ext::POLICIES,
    ext::POLICY_MAPPINGS,
    ext::POLICY_CONSTRAINTS,
    ext::INHIBIT_ANY_POLICY,
];

const ANY_POLICY: Id = &[0x55, 29, 32, 0];

// Tags of `AuthorityKeyIdentifier`.
pub(crate) const AUTHORITY_KEY: u8 = 0x80;
const AUTHORITY_SERIAL: u8 = 0x82;

/// Checks a path that AWS-LC has accepted. Returns the name constraints of its CAs, or the reason for a refusal.
pub(crate) fn check(path: &Path<'_>, uses_crls: bool) -> Result<Vec<NameConstraints>, String> {
    let constraints_of = |ca: &PathCertificate<'_>| {
        NameConstraints::of(ca)
            .ok_or_else(|| format!("{} has malformed name constraints: reissue it", ca.name()))
    };
    let mut constraints: Vec<NameConstraints> = Vec::new();
    for (depth, certificate) in path.certificates.iter().enumerate().rev() {
        let above = &path.certificates[depth + 1..];
        let explain = |reason| format!("{} {reason}", certificate.name());
        check_extensions(certificate, above).map_err(explain)?;
        if path.is_ordered && above.is_empty() && !identifies(certificate, path.anchor) {
            return Err(explain(
                "names another certificate of its CA as the issuer: trust that certificate, or reissue this one",
            ));
        }
        let is_exempt = depth > 0 && certificate.is_self_issued();
        if !is_exempt
            && !constraints
                .iter()
                .all(|one| one.permits_subject(certificate))
        {
            return Err(name_violation(&certificate.name()));
        }
        if depth > 0 {
            check_ca(certificate, &path.certificates[1..depth], uses_crls).map_err(explain)?;
            constraints.push(constraints_of(certificate)?);
        }
    }
    // Java ignores these, so they do not restrict a common name that is not used as a host name.
    constraints.push(constraints_of(path.anchor)?);
    Ok(constraints)
}

pub(crate) fn name_violation(name: &str) -> String {
    format!(
        "{name} violates the name constraints of a CA: issue it with a permitted subject and alternative names"
    )
}

fn check_extensions(
    certificate: &PathCertificate<'_>,
    above: &[&PathCertificate<'_>],
) -> Result<(), &'static str> {
    let extensions = &certificate.extensions;
    let is_critical = |id| extensions.get(id).is_some_and(|one| one.is_critical);
    let policies = extensions.elements(ext::POLICIES).unwrap_or_default();
    let has_qualifiers = (policies
        .iter()
        .filter_map(|policy| der::values(policy.body)))
    .any(|fields| matches!(fields[..], [id, _qualifiers] if id.body != ANY_POLICY));
    // Policy processing ends at a CA without policies.
    let has_policy_tree = above
        .iter()
        .all(|ca| ca.extensions.get(ext::POLICIES).is_some());
    if extensions
        .iter()
        .any(|one| one.is_critical && !SUPPORTED_EXTENSIONS.contains(&one.id))
    {
        Err("has an unknown critical extension: issue it with that extension marked non-critical")
    } else if certificate.subject.is_empty() && !is_critical(ext::ALTERNATIVE_NAMES) {
        Err("has no subject: issue it with one, or mark its alternative names critical")
    } else if is_critical(ext::POLICIES) && has_qualifiers && has_policy_tree {
        Err("has a critical policy with qualifiers: issue it with its policies marked non-critical")
    } else {
        Ok(())
    }
}

fn check_ca(
    ca: &PathCertificate<'_>,
    cas_below: &[&PathCertificate<'_>],
    uses_crls: bool,
) -> Result<(), &'static str> {
    // AWS-LC ignores the limit of a self-issued CA, and miscounts above a self-issued leaf.
    let length = cas_below.iter().filter(|one| !one.is_self_issued()).count();
    let limits = ca
        .extensions
        .elements(ext::BASIC_CONSTRAINTS)
        .unwrap_or_default();
    if matches!(der::field(&limits, INTEGER), Some(&[limit]) if length > usize::from(limit)) {
        Err("has more CAs below it than its path length constraint allows: use a shorter chain")
    } else if !ca.extensions.allows_usage(ext::KEY_CERT_SIGN) {
        Err("issued a certificate, but its key usage lacks keyCertSign: reissue it with that usage")
    } else if uses_crls && !ca.extensions.allows_usage(ext::CRL_SIGN) {
        Err("cannot sign CRLs, because its key usage lacks cRLSign: reissue it with that usage")
    } else {
        Ok(())
    }
}

/// Whether the authority key identifier of `certificate` fits `anchor`. Java checks it nowhere else in a path.
fn identifies(certificate: &PathCertificate<'_>, anchor: &PathCertificate<'_>) -> bool {
    let wanted = certificate
        .extensions
        .elements(ext::AUTHORITY_KEY_ID)
        .unwrap_or_default();
    let key = anchor.extensions.get(ext::SUBJECT_KEY_ID);
    let key = key.map(|one| der::enter(&mut { one.value }, OCTET_STRING).unwrap_or_default());
    let serial = (anchor.fields.version >= 3).then_some(anchor.fields.serial);
    let fits = |tag, own: Option<&[u8]>| {
        der::field(&wanted, tag)
            .zip(own)
            .is_none_or(|(wanted, own)| wanted == own)
    };
    fits(AUTHORITY_KEY, key) && fits(AUTHORITY_SERIAL, serial)
}
