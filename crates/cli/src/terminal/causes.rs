//! Explains the error codes of the client protocol that have no message.

use zooid_client::{Error, ErrorCode};

/// Returns a suffix that names the causes of `NotReadOnly`. It is empty for other errors.
pub(crate) fn read_only_cause(error: &Error) -> &'static str {
    match error.code() {
        Some(ErrorCode::NotReadOnly) => {
            " (a write fence in /zooid/closed covers it, or the server has no quorum: see `zooid status`)"
        }
        _ => "",
    }
}
