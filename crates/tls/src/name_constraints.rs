//! Applies name constraints to the subject and to the expected host. AWS-LC applies them to the alternative names.

use std::net::{IpAddr, Ipv4Addr};

use crate::der::{self, FIRST};
use crate::distinguished_name::{CanonicalName, common_name, text};
use crate::extensions::{
    ALTERNATIVE_NAMES, DIRECTORY_NAME, DNS_NAME, IP_ADDRESS, NAME_CONSTRAINTS,
};
use crate::path::PathCertificate;

const PERMITTED: u8 = FIRST;
const EXCLUDED: u8 = 0xa1;

/// The name constraints of one CA. Each subtree has the tag and the content of a `GeneralName`.
#[derive(Debug, Default)]
pub(crate) struct NameConstraints {
    permitted: Vec<(u8, Vec<u8>)>,
    excluded: Vec<(u8, Vec<u8>)>,
}

impl NameConstraints {
    /// Returns `None` if they are malformed, or have a minimum or maximum distance, which RFC 5280 forbids.
    pub(crate) fn of(ca: &PathCertificate<'_>) -> Option<NameConstraints> {
        let lists = ca.extensions.elements(NAME_CONSTRAINTS)?;
        let subtrees = |tag| -> Option<Vec<_>> {
            let list = der::values(der::field(&lists, tag).unwrap_or_default())?;
            let bases = list
                .iter()
                .map(|subtree| match der::values(subtree.body)?[..] {
                    [base] => Some((base.tag, base.body.to_vec())),
                    _ => None,
                });
            bases.collect()
        };
        Some(NameConstraints {
            permitted: subtrees(PERMITTED)?,
            excluded: subtrees(EXCLUDED)?,
        })
    }

    /// Checks the subject. As in Java, a common name that looks like an address or a DNS name is checked as one,
    /// unless the certificate has an alternative name of that type.
    pub(crate) fn permits_subject(&self, certificate: &PathCertificate<'_>) -> bool {
        let subject = &certificate.subject;
        let is_within =
            |base: &[u8]| CanonicalName::read(base).is_some_and(|base| subject.is_within(&base));
        if !subject.is_empty() && !self.permits(DIRECTORY_NAME, is_within) {
            return false;
        }
        let common = common_name(certificate.fields.subject)
            .map(text)
            .unwrap_or_default();
        let names = certificate
            .extensions
            .elements(ALTERNATIVE_NAMES)
            .unwrap_or_default();
        let has = |tag| der::field(&names, tag).is_some();
        match address_literal(&common) {
            // A plain number counts as neither.
            Some(_) if !common.contains(['.', ':']) => true,
            Some(address) => has(IP_ADDRESS) || self.permits_address(address),
            None => has(DNS_NAME) || !is_dns_name(&common) || self.permits_host(&common),
        }
    }

    /// Checks a DNS name or IP address.
    pub(crate) fn permits_host(&self, host: &str) -> bool {
        if let Ok(address) = host.parse() {
            return self.permits_address(address);
        }
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        self.permits(DNS_NAME, |base| {
            let base = base.strip_suffix(b".").unwrap_or(base).to_ascii_lowercase();
            let labels = host.as_bytes().strip_suffix(&base[..]);
            labels.is_some_and(|labels| {
                matches!(labels, [] | [.., b'.']) || matches!(base[..], [] | [b'.', ..])
            })
        })
    }

    fn permits_address(&self, address: IpAddr) -> bool {
        let octets = match address.to_canonical() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        self.permits(IP_ADDRESS, |base| {
            let (network, mask) = base.split_at(base.len() / 2);
            network.len() == octets.len()
                && (0..octets.len()).all(|at| (octets[at] ^ network[at]) & mask[at] == 0)
        })
    }

    fn permits(&self, tag: u8, is_within: impl Fn(&[u8]) -> bool) -> bool {
        let is_in = |subtrees: &[(u8, Vec<u8>)]| {
            subtrees
                .iter()
                .any(|(kind, base)| *kind == tag && is_within(base))
        };
        let is_limited = self.permitted.iter().any(|(kind, _)| *kind == tag);
        !is_in(&self.excluded) && (!is_limited || is_in(&self.permitted))
    }
}

/// Parses an address as Java does, which allows leading zeros and short forms such as `10.1`.
fn address_literal(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        return text.parse().ok();
    }
    let numbers: Option<Vec<u32>> = text.split('.').map(|number| number.parse().ok()).collect();
    let numbers =
        numbers.filter(|numbers| numbers.len() <= 4 && text.len() <= "255.255.255.255".len())?;
    let (last, leading) = numbers.split_last()?;
    let mut octets = last.to_be_bytes();
    for (octet, number) in octets.iter_mut().zip(leading) {
        *octet = u8::try_from(*number).ok().filter(|_| *octet == 0)?;
    }
    Some(Ipv4Addr::from(octets).into())
}

fn is_dns_name(text: &str) -> bool {
    text.split('.').all(|label| {
        label.starts_with(|first: char| first.is_ascii_alphanumeric())
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    })
}
