//! Provides sans-I/O TLS for the server, the client and the tools.

mod algorithm;
mod awslc;
mod certificate;
mod context;
mod crypto_policy;
mod der;
mod distinguished_name;
mod error;
mod extensions;
mod failure_message;
mod files;
mod filter;
mod https;
#[cfg(feature = "internal")]
#[doc(hidden)]
pub mod internal;
mod java_rules;
mod key_material;
mod keys;
mod name_constraints;
mod path;
mod pkix;
mod probe;
mod raw_certificate;
#[cfg(feature = "internal")]
mod renewal;
mod revocation;
pub mod settings;
mod signature;
pub mod stores;
mod strength;
mod subject;
mod summary;
mod trust;

pub use context::{Context, ReloadResult};
pub use error::TlsError;
pub use https::https_client_config;
pub use probe::Probe;
pub use raw_certificate::lifetime;
pub use rustls::pki_types::CertificateDer;
pub use settings::{ClientAuth, Settings, StoreFile};
pub use stores::{KeyEntry, StoreError, read_keys, read_password, read_trust};
pub use strength::{weak_certificates, weak_in_chain, weak_key};
pub use subject::{InvalidSubjectError, subject};
pub use summary::CertificateSummary;
