//! Loads keys and certificates from PEM, PKCS12 and JKS files.
//!
//! The format is detected from the content. The file name and the configured type are ignored,
//! because `keytool` writes PKCS12 into `*.jks` files and Java reads either format.

mod chain;
mod error;
mod file;
mod jks;
mod pem;
mod pkcs12;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zooid_proto::Secret;

use crate::StoreFile;
use crate::der::{self, INTEGER, SEQUENCE};
use crate::raw_certificate::RawCertificateFields;

pub use error::{StoreError, StoreErrorKind};
pub use file::read_password;

/// A private key and its certificate chain.
#[derive(Debug)]
pub struct KeyEntry {
    /// The private key.
    pub key: PrivateKeyDer<'static>,
    /// The leaf certificate, followed by its CAs.
    pub chain: Vec<CertificateDer<'static>>,
}

/// A private key with candidate certificates that have not yet been matched to it.
struct UnmatchedKey {
    key: PrivateKeyDer<'static>,
    chain: Vec<CertificateDer<'static>>,
}

/// Reads the usable private keys of a store with their chains. The result is never empty.
///
/// # Errors
///
/// Fails if the store cannot be opened or has no usable key.
pub fn read_keys(file: &StoreFile) -> Result<Vec<KeyEntry>, StoreError> {
    let Some(key_file) = &file.key_file else {
        return open(file, keys);
    };
    let chain = open(file, trusted)?;
    let file = StoreFile {
        location: key_file.clone(),
        ..file.clone()
    };
    open(&file, |bytes, password| {
        let keys = match Format::of(bytes)? {
            Format::Pem(text) => pem::keys(&text, password)?,
            _ => return Err(StoreErrorKind::NoKey(", since it is not PEM".into())),
        };
        usable(with_chain(keys, &chain))
    })
}

/// Reads the trusted certificates of a store. The result is never empty.
///
/// # Errors
///
/// Fails if the store cannot be opened or has no trusted certificate.
pub fn read_trust(file: &StoreFile) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    open(file, trusted)
}

fn open<T>(
    file: &StoreFile,
    read: impl Fn(&[u8], &Secret) -> Result<T, StoreErrorKind>,
) -> Result<T, StoreError> {
    let password = match &file.password_file {
        Some(path) => read_password(path)?,
        None => file.password.clone().unwrap_or_default(),
    };
    file::read(&file.location)
        .and_then(|bytes| read(&bytes, &password))
        .map_err(|cause| StoreError {
            setting: match cause {
                StoreErrorKind::WrongPassword
                | StoreErrorKind::BlankPassword
                | StoreErrorKind::NoPassword => match file.password_file {
                    Some(_) => "passwordPath",
                    None => "password",
                },
                _ => "location",
            },
            file: file.location.clone(),
            cause,
        })
}

/// Parses the private keys from the content of a store.
///
/// # Errors
///
/// Fails if there is no usable key.
pub fn keys(bytes: &[u8], password: &Secret) -> Result<Vec<KeyEntry>, StoreErrorKind> {
    let found = match Format::of(bytes)? {
        Format::Pem(text) => {
            let keys = pem::keys(&text, password)?;
            with_chain(keys, &pem::certificates(&text)?)
        }
        Format::Jks => jks::keys(bytes, password)?,
        Format::Pkcs12 => pkcs12::keys(bytes, password)?,
        Format::Certificate(_) => Vec::new(),
    };
    usable(found)
}

fn with_chain(
    keys: Vec<PrivateKeyDer<'static>>,
    chain: &[CertificateDer<'static>],
) -> Vec<UnmatchedKey> {
    let found = |key| UnmatchedKey {
        key,
        chain: chain.to_vec(),
    };
    keys.into_iter().map(found).collect()
}

/// Keeps the keys that have a certificate. A store may also contain keys for other purposes.
fn usable(found: Vec<UnmatchedKey>) -> Result<Vec<KeyEntry>, StoreErrorKind> {
    let mut entries = Vec::new();
    let mut first = None;
    for found in found {
        match chain::entries(found) {
            Ok(found) => entries.extend(found),
            Err(cause) => first = first.or(Some(cause)),
        }
    }
    match entries[..] {
        [] => Err(first.unwrap_or(StoreErrorKind::NoKey(String::new()))),
        _ => Ok(entries),
    }
}

/// Parses the trusted certificates from the content of a store.
///
/// # Errors
///
/// Fails if there is no trusted certificate.
pub fn trusted(
    bytes: &[u8],
    password: &Secret,
) -> Result<Vec<CertificateDer<'static>>, StoreErrorKind> {
    let trusted = match Format::of(bytes)? {
        Format::Pem(text) => pem::certificates(&text)?,
        Format::Jks => jks::trusted(bytes, password)?,
        Format::Pkcs12 => pkcs12::trusted(bytes, password)?,
        Format::Certificate(certificate) => vec![certificate],
    };
    match trusted[..] {
        [] => Err(StoreErrorKind::NoCertificate(String::new())),
        _ => Ok(trusted),
    }
}

/// The detected format of a store.
enum Format {
    Pem(String),
    Jks,
    Pkcs12,
    /// A single DER certificate.
    Certificate(CertificateDer<'static>),
}

impl Format {
    fn of(bytes: &[u8]) -> Result<Format, StoreErrorKind> {
        if bytes.trim_ascii().is_empty() {
            return Err(StoreErrorKind::Empty);
        }
        if bytes.starts_with(jks::MAGIC) {
            return Ok(Format::Jks);
        }
        if bytes.starts_with(&[0xce; 4]) {
            return Err(StoreErrorKind::Convert {
                what: "a JCEKS file, which Apache ZooKeeper does not read either",
                command: "keytool -importkeystore -srckeystore FILE -srcstoretype JCEKS \
                          -destkeystore store.p12 -deststoretype PKCS12",
            });
        }
        // The text around PEM blocks may be in any encoding.
        let text = zooid_proto::text::decode_lossy(bytes);
        if pem::is_pem(&text) {
            return Ok(Format::Pem(text.into_owned()));
        }
        let first = der::next(&mut &bytes[..]);
        if let Some(first) =
            first.filter(|first| RawCertificateFields::read(first.encoded).is_some())
        {
            return Ok(Format::Certificate(first.encoded.to_vec().into()));
        }
        match first.and_then(|first| der::next(&mut &first.body[..])) {
            Some(first) if first.tag == INTEGER && first.body == [3] => Ok(Format::Pkcs12),
            Some(first) if first.tag == SEQUENCE => Err(StoreErrorKind::Convert {
                what: "a BCFKS file",
                command: "keytool -importkeystore -srckeystore FILE -srcstoretype BCFKS \
                          -destkeystore store.p12 -deststoretype PKCS12 \
                          -providerclass org.bouncycastle.jcajce.provider.BouncyCastleFipsProvider \
                          -providerpath bc-fips.jar",
            }),
            _ => Err(StoreErrorKind::Damaged(
                "neither PEM nor PKCS12 nor JKS, or it is damaged".into(),
            )),
        }
    }
}
