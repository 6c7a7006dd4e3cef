//! Creates a certificate authority and issues certificates.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use p12_keystore::{
    Certificate, EncryptionAlgorithm, KeyStore, KeyStoreEntry, MacAlgorithm, PrivateKey,
    PrivateKeyChain,
};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, RsaKeySize,
};
use zooid_proto::Secret;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The validity of a CA in days. It should outlive the deployment.
const CA_VALIDITY_DAYS: u32 = 20 * 365;

/// Certificates are backdated by this, to tolerate clock skew.
const CLOCK_SKEW_TOLERANCE: Duration = Duration::from_secs(60 * 60);

/// The X.509 limit on a common name, in characters.
const MAX_COMMON_NAME: usize = 64;

/// The type of key to generate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyKind {
    /// EC on the curve P-256.
    Ec,
    /// RSA with 3072 bits.
    Rsa,
}

impl KeyKind {
    fn generate(self) -> Result<KeyPair> {
        Ok(match self {
            KeyKind::Ec => KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?,
            KeyKind::Rsa => KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_3072)?,
        })
    }
}

/// The subject of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateSubject {
    /// A member of the ensemble, with all its names and addresses. The first one names its files.
    Member(Vec<String>),
    /// A client.
    Client(String),
}

impl CertificateSubject {
    /// Returns the common name.
    pub(super) fn name(&self) -> &str {
        match self {
            CertificateSubject::Member(names) => &names[0],
            CertificateSubject::Client(name) => name,
        }
    }

    /// Sets the names and key usages of the holder's certificate.
    fn params(&self) -> Result<CertificateParams> {
        let (names, uses, common) = match self {
            // A member also presents this certificate as a client of other members.
            CertificateSubject::Member(names) => {
                let uses = vec![
                    ExtendedKeyUsagePurpose::ServerAuth,
                    ExtendedKeyUsagePurpose::ClientAuth,
                ];
                // Host name verification uses only the subject alternative names, so the common name is informational.
                let first = &names[0];
                let label = first.split('.').next().unwrap_or_default();
                let is_short = first.chars().count() <= MAX_COMMON_NAME;
                (names.clone(), uses, if is_short { first } else { label })
            }
            CertificateSubject::Client(name) => {
                let uses = vec![ExtendedKeyUsagePurpose::ClientAuth];
                (Vec::new(), uses, name.as_str())
            }
        };
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = common_name(common);
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages = uses;
        params.use_authority_key_identifier_extension = true;
        Ok(params)
    }
}

fn common_name(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject
}

/// An issued certificate and its private key, in several encodings.
pub struct IssuedCertificate {
    /// The certificate in DER.
    pub der: Vec<u8>,
    /// The key and the certificate in PEM.
    pub(super) pem: String,
    /// The key, the certificate and the CA certificate in PKCS#12.
    pub(super) pkcs12: Vec<u8>,
    /// The expiry time.
    pub until: SystemTime,
}

/// A certificate authority.
pub(super) struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    der: Vec<u8>,
    /// The expiry time, which also caps the certificates that it issues.
    until: SystemTime,
}

impl CertificateAuthority {
    /// Creates a CA, and also returns its certificate and key for storage.
    pub(super) fn new(
        kind: KeyKind,
        now: SystemTime,
    ) -> Result<(CertificateAuthority, String, String)> {
        let key = kind.generate()?;
        let until = now + DAY * CA_VALIDITY_DAYS;
        let mut params = CertificateParams::default();
        // A trust store confuses two CAs with the same name.
        let id = hex::encode(&params.key_identifier(&key)[..4]);
        params.distinguished_name = common_name(&format!("ZooKeeper authority {id}"));
        params.not_before = (now - CLOCK_SKEW_TOLERANCE).into();
        params.not_after = until.into();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?;
        let secret = key.serialize_pem();
        let authority = CertificateAuthority {
            der: certificate.der().to_vec(),
            issuer: Issuer::new(params, key),
            until,
        };
        Ok((authority, certificate.pem(), secret))
    }

    /// Loads a CA from its certificate and key.
    pub(super) fn read(certificate: &[u8], key: &str) -> Result<CertificateAuthority> {
        let trusted = zooid_tls::stores::trusted(certificate, &Secret::default())?;
        let der = &trusted[0];
        let key = KeyPair::from_pem(key).context("its key cannot be read")?;
        let (_, until) = zooid_tls::lifetime(der).context("its dates cannot be read")?;
        Ok(CertificateAuthority {
            issuer: Issuer::from_ca_cert_der(der, key)
                .context("its certificate cannot be used as an issuer")?,
            der: der.to_vec(),
            until,
        })
    }

    /// Returns the CA certificate as a Java trust store.
    pub(super) fn pkcs12(&self, password: &Secret) -> Result<Vec<u8>> {
        let certificate = Certificate::from_der(&self.der)?;
        write(
            "authority",
            KeyStoreEntry::Certificate(certificate),
            password,
        )
    }

    /// Issues a certificate that is valid for `days`, or until the CA expires if that is sooner.
    pub(super) fn issue(
        &self,
        holder: &CertificateSubject,
        kind: KeyKind,
        days: u32,
        now: SystemTime,
        password: &Secret,
    ) -> Result<IssuedCertificate> {
        if self.until <= now {
            bail!("the CA has expired: create a new one in an empty directory (--dir)");
        }
        let until = self.until.min(now + DAY * days);
        let key = kind.generate()?;
        let mut params = holder.params()?;
        params.not_before = (now - CLOCK_SKEW_TOLERANCE).into();
        params.not_after = until.into();
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        if kind == KeyKind::Rsa {
            params.key_usages.push(KeyUsagePurpose::KeyEncipherment);
        }
        let certificate = params.signed_by(&key, &self.issuer)?;
        let chain = [&certificate.der()[..], &self.der];
        let chain = chain.into_iter().map(Certificate::from_der);
        let chain = PrivateKeyChain::new(
            holder.name(),
            PrivateKey::from_der(key.serialized_der())?,
            chain.collect::<Result<Vec<_>, _>>()?,
        );
        let entry = KeyStoreEntry::PrivateKeyChain(chain);
        Ok(IssuedCertificate {
            der: certificate.der().to_vec(),
            pem: key.serialize_pem() + &certificate.pem(),
            pkcs12: write(holder.name(), entry, password)?,
            until,
        })
    }
}

/// Encodes a PKCS#12 file with legacy encryption, because Java before 8u301 cannot read the modern algorithms. The
/// password is stored in the same directory, so only the file mode protects the key.
fn write(alias: &str, entry: KeyStoreEntry, password: &Secret) -> Result<Vec<u8>> {
    let mut store = KeyStore::new();
    store.add_entry(alias, entry);
    let writer = store
        .writer(password.reveal())
        .encryption_algorithm(EncryptionAlgorithm::PbeWithShaAnd3KeyTripleDesCbc)
        .mac_algorithm(MacAlgorithm::HmacSha1);
    Ok(writer.write()?)
}
