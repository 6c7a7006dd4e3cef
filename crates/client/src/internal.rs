//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use crate::{Error, ErrorCode, NoReplyReason};

/// Whether an error can clear with no change on the client's side, so that a long-running command waits and retries.
///
/// A capacity alarm has the same code as a quota, and a blocked client sees a lost connection.
pub fn is_temporary(error: &Error) -> bool {
    use ErrorCode::{
        ConnectionLoss, OperationTimeout, QuotaExceeded, RequestTimeout, SessionMoved, ThrottledOp,
    };
    match error {
        Error::Connect { .. } | Error::WatchOverflow { .. } => true,
        Error::Lost { loss, .. } => {
            matches!(loss, NoReplyReason::Connection | NoReplyReason::Expired)
        }
        _ => matches!(
            error.code(),
            Some(
                ConnectionLoss
                    | OperationTimeout
                    | QuotaExceeded
                    | RequestTimeout
                    | SessionMoved
                    | ThrottledOp
            )
        ),
    }
}
