//! The keys and trust store of one version of the certificate files.

use crate::TlsError;
use crate::certificate::{CertificateInfo, Role};
use crate::keys::Keys;
use crate::trust::TrustStore;
use std::sync::{Arc, OnceLock};

/// The loaded keys and trust store. A connection keeps the version that it started with.
#[derive(Debug, Clone)]
pub(crate) struct KeyMaterial {
    pub(crate) keys: Arc<Keys>,
    /// Newer keys from the key store, which are not in use yet.
    pub(crate) staged_keys: Option<Arc<Keys>>,
    pub(crate) trust: Option<Arc<TrustStore>>,
    /// The system trust store. It is loaded on first use, because the host may not have one.
    pub(crate) system: OnceLock<Result<Arc<TrustStore>, TlsError>>,
    pub(crate) versions: String,
}

impl KeyMaterial {
    /// Returns a copy that uses the staged keys, if there are any.
    pub(crate) fn with_staged_keys(&self) -> Option<Arc<KeyMaterial>> {
        Some(Arc::new(KeyMaterial {
            keys: self.staged_keys.clone()?,
            staged_keys: None,
            ..self.clone()
        }))
    }

    /// The leaf that this end normally presents in `role`.
    pub(crate) fn leaf(&self, role: Role) -> Option<&CertificateInfo> {
        self.keys.preferred(role)?.leaf.as_ref()
    }

    pub(crate) fn versions(&self) -> String {
        self.versions.clone()
    }
}
