//! Backup errors, which name the affected object and tell the operator what to do.

use std::io;
use zooid_store::StoreError;

/// The error for an object that none of the secret keys decrypts.
pub(crate) const OTHER_KEY: &str = "it is encrypted with another key, which is not in the key file: `zooid backup list` names the recorded keys";

/// The operation in the error of a failed deletion.
pub(crate) const REMOVING: &str = "remove objects of";

/// Whether an object could not be read because none of the secret keys decrypts it.
pub fn needs_other_key(error: &BackupError) -> bool {
    error.to_string().ends_with(OTHER_KEY)
}

/// An error from a backup operation.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The location, a key file or an argument is invalid.
    #[error("{0}")]
    Usage(String),
    /// A storage operation failed.
    #[error("cannot {doing} {name}: {cause}")]
    Io {
        /// The failed operation, as a verb.
        doing: &'static str,
        /// The object's full path or URL.
        name: String,
        /// The underlying error, which the message already includes.
        cause: io::Error,
    },
    /// An object is corrupt or does not match its name.
    #[error("{name} is damaged: {what}")]
    Damaged {
        /// The object's full path or URL.
        name: String,
        /// Description of the corruption.
        what: String,
    },
    /// The backup does not cover the requested restore point.
    #[error("{0}")]
    NotCovered(String),
    /// An operation on local files failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl BackupError {
    /// Returns whether an object is corrupt or missing, as opposed to temporarily unreadable.
    pub fn is_data_loss(&self) -> bool {
        match self {
            BackupError::Damaged { .. } => true,
            BackupError::Io { cause, .. } => cause.kind() == io::ErrorKind::NotFound,
            _ => false,
        }
    }

    /// Returns whether the storage denied the request, as it does when a locked object is overwritten.
    pub(crate) fn is_refusal(&self) -> bool {
        use io::ErrorKind::{AlreadyExists, PermissionDenied};
        matches!(self, BackupError::Io { cause, .. } if matches!(cause.kind(), PermissionDenied | AlreadyExists))
    }

    pub(crate) fn io(doing: &'static str, name: &str, cause: io::Error) -> BackupError {
        let name = name.to_owned();
        BackupError::Io { doing, name, cause }
    }

    pub(crate) fn damaged(name: &str, what: impl Into<String>) -> BackupError {
        BackupError::Damaged {
            name: name.to_owned(),
            what: what.into(),
        }
    }
}
