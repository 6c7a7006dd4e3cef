//! Chooses which entry of the key store to present, by the criteria of Java's PKIX key manager.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::certificate::{CertificateInfo, Role};
use crate::raw_certificate::RawCertificateFields;
use crate::stores::{self, StoreErrorKind};
use crate::{StoreError, StoreFile, TlsError, signature, strength};

/// The entries of a key store, in the order of the file.
#[derive(Debug, Default)]
pub(crate) struct Keys(Vec<Entry>);

/// A private key with its certificate chain.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) certified: Arc<CertifiedKey>,
    /// `None`: the leaf does not parse, which is for the peer to reject.
    pub(crate) leaf: Option<CertificateInfo>,
    /// The validity period of each certificate of the chain.
    lifetimes: Vec<(SystemTime, SystemTime)>,
    /// Whether it is from the previous version of the file.
    is_fallback: bool,
}

/// What the peer asks for. An empty field accepts everything.
#[derive(Default)]
struct CertificateCriteria<'a> {
    schemes: &'a [SignatureScheme],
    /// Encoded subjects of the CAs that the peer trusts.
    authorities: &'a [&'a [u8]],
    server_name: Option<&'a str>,
}

impl Keys {
    pub(crate) fn read(file: &StoreFile) -> Result<Keys, TlsError> {
        let mut entries = Vec::new();
        for entry in stores::read_keys(file).map_err(TlsError::Keys)? {
            let key = signature::signing_key(&entry.key).ok_or_else(|| {
                TlsError::Keys(StoreError {
                    file: file.location.clone(),
                    cause: StoreErrorKind::KeyKind,
                    setting: "location",
                })
            })?;
            // Not an error: Java peers accept such a chain.
            for reason in strength::weak_in_chain(&entry.chain) {
                let file = file.location.display();
                tracing::warn!(%file, reason, "weak certificate in the key store: Zooid peers refuse it");
            }
            entries.push(Entry {
                leaf: entry.chain.first().and_then(CertificateInfo::of),
                lifetimes: entry.chain.iter().filter_map(crate::lifetime).collect(),
                is_fallback: false,
                // The store has already matched the key with the leaf.
                certified: Arc::new(CertifiedKey::new(entry.chain, key)),
            });
        }
        Ok(Keys(entries))
    }

    /// Adds the valid entries of `previous` if all of these begin in the future. The validity period then decides
    /// when a certificate that was installed early takes over.
    pub(crate) fn with_fallback(&self, previous: &Keys) -> Keys {
        let now = SystemTime::now();
        let is_early = |entry: &Entry| {
            (entry.leaf.as_ref()).is_some_and(|leaf| now < leaf.from.to_system_time())
        };
        let mut entries = self.0.clone();
        if entries.iter().all(is_early) {
            entries.extend(
                previous
                    .0
                    .iter()
                    .filter(|one| one.is_valid(now))
                    .map(|one| Entry {
                        is_fallback: true,
                        ..one.clone()
                    }),
            );
        }
        Keys(entries)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The entry for a peer that states no preference.
    pub(crate) fn preferred(&self, role: Role) -> Option<&Entry> {
        best(self.0.iter(), role, &CertificateCriteria::default())
    }

    /// The validity periods in the chains that are still in use. An entry is out of use once it has expired and a valid
    /// entry of the same key type replaces it in both roles.
    pub(crate) fn lifetimes(&self) -> Vec<(SystemTime, SystemTime)> {
        let now = SystemTime::now();
        let is_used = |entry: &&Entry| {
            let key_type = entry.certified.key.algorithm();
            let peers = (self.0.iter()).filter(|other| other.certified.key.algorithm() == key_type);
            let is_chosen = |role| {
                let chosen = best(peers.clone(), role, &CertificateCriteria::default());
                chosen.is_some_and(|chosen| std::ptr::eq(chosen, *entry))
            };
            entry.is_valid(now) && !entry.is_fallback
                || is_chosen(Role::Server)
                || is_chosen(Role::Client)
        };
        let used = self.0.iter().filter(is_used);
        used.flat_map(|entry| &entry.lifetimes).copied().collect()
    }

    fn choose(&self, role: Role, request: &CertificateCriteria<'_>) -> Option<Arc<CertifiedKey>> {
        best(self.0.iter(), role, request).map(|entry| entry.certified.clone())
    }
}

/// The first entry with the least serious mismatch. Even an unsuitable entry is presented, because the error of the
/// peer then names the problem.
fn best<'a>(
    entries: impl Iterator<Item = &'a Entry> + Clone,
    role: Role,
    request: &CertificateCriteria<'_>,
) -> Option<&'a Entry> {
    let now = SystemTime::now();
    let is_replaced = entries
        .clone()
        .any(|one| !one.is_fallback && one.is_valid(now));
    let entries = entries.filter(|one| !(one.is_fallback && is_replaced));
    entries.min_by_key(|entry| {
        let leaf = entry.leaf.as_ref();
        let key = &entry.certified.key;
        let matches = [
            request.schemes.is_empty() || key.choose_scheme(request.schemes).is_some(),
            request.authorities.is_empty() || entry.is_issued_by(request.authorities),
            leaf.is_some_and(|leaf| leaf.is_for(role) && leaf.check_key_usage(role).is_ok()),
            entry.is_valid(now),
            (request.server_name)
                .is_none_or(|name| leaf.is_some_and(|leaf| leaf.matches_host(name, true))),
        ];
        matches.map(|is_match| !is_match)
    })
}

impl Entry {
    fn is_valid(&self, now: SystemTime) -> bool {
        self.leaf.as_ref().is_some_and(|leaf| {
            (leaf.from.to_system_time()..=leaf.until.to_system_time()).contains(&now)
        })
    }

    /// A subject counts too, because a trust store may hold the leaf or an intermediate itself.
    fn is_issued_by(&self, authorities: &[&[u8]]) -> bool {
        let mut chain = self
            .certified
            .cert
            .iter()
            .filter_map(|der| RawCertificateFields::read(der));
        chain.any(|parts| {
            authorities.contains(&parts.issuer) || authorities.contains(&parts.subject)
        })
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let authorities = hello.certificate_authorities().unwrap_or_default();
        let authorities: Vec<&[u8]> = authorities.iter().map(AsRef::as_ref).collect();
        let request = CertificateCriteria {
            schemes: hello.signature_schemes(),
            authorities: &authorities,
            server_name: hello.server_name(),
        };
        self.choose(Role::Server, &request)
    }
}

impl ResolvesClientCert for Keys {
    fn resolve(
        &self,
        authorities: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let request = CertificateCriteria {
            schemes,
            authorities,
            server_name: None,
        };
        self.choose(Role::Client, &request)
    }

    fn has_certs(&self) -> bool {
        !self.is_empty()
    }
}
