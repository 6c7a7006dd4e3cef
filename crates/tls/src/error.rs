//! Defines the errors of TLS configuration.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use crate::StoreError;

/// An error in the TLS settings or their files. The message is one line and includes the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// The key store cannot be used.
    #[error("{0}")]
    Keys(StoreError),
    /// The trust store cannot be used.
    #[error("{0}")]
    Trust(StoreError),
    /// A certificate revocation list (CRL) cannot be used.
    #[error("{0}")]
    Revoked(String),
    /// The settings are invalid or inconsistent.
    #[error("{0}")]
    Settings(String),
}

/// A reason to reject a chain for which rustls has no variant, as a phrase for the log.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

pub(crate) fn rejection(reason: String) -> rustls::Error {
    CertificateError::Other(OtherError(Arc::new(Rejection(reason)))).into()
}
