//! Defines the errors that reject or end a stream.

use std::fmt;
use zooid_model::api::ProblemCause;

/// Why a reader receives no more changes.
#[derive(Debug)]
pub(super) enum StreamError {
    /// The transactions after `after` are unavailable.
    Missing {
        after: i64,
        /// The zxid after which the history is complete again.
        next: Option<i64>,
        /// Why the backup could not supply them, if it is unreadable.
        backup_error: Option<String>,
    },
    /// The cursor's zxid belongs to another history, such as one that a restore abandoned.
    Diverged(i64),
    /// The server's state was replaced during the read.
    Replaced,
    /// The tree is too large to keep a second copy.
    TooLarge,
    /// A failure that a retry may overcome.
    Failed(String),
}

impl StreamError {
    /// Whether this server can never resume from the cursor.
    pub(super) fn is_permanent(&self) -> bool {
        matches!(self, StreamError::Missing { .. } | StreamError::Diverged(_))
    }

    pub(super) fn cause(&self) -> Option<ProblemCause> {
        matches!(self, StreamError::Diverged(_)).then_some(ProblemCause::Diverged)
    }
}

impl fmt::Display for StreamError {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        const ADVICE: &str =
            "use another member, or start again from the current tree (from=state)";
        match self {
            StreamError::Missing { after, next, backup_error } => {
                write!(to, "the changes after {after:#x} are no longer available")?;
                if let Some(error) = backup_error {
                    write!(to, " (the backup cannot be read: {error})")?;
                }
                write!(to, ": {ADVICE}")?;
                next.map_or(Ok(()), |next| write!(to, "; the changes after {next:#x} are available"))
            }
            // Links of the previous release recognise this text.
            StreamError::Diverged(zxid) => write!(
                to,
                "{zxid:#x} is not in this server's history, which may have been restored or replaced: {ADVICE}"
            ),
            StreamError::Replaced => to.write_str("the server's state was replaced during the read: retry"),
            StreamError::TooLarge => to.write_str(
                "the tree is too large for before=true, which keeps a second copy in memory: run `zooid log` on the \
                 server's host to see previous values",
            ),
            StreamError::Failed(why) => to.write_str(why),
        }
    }
}

impl<E: Into<anyhow::Error>> From<E> for StreamError {
    fn from(error: E) -> StreamError {
        StreamError::Failed(format!("{:#}", error.into()))
    }
}
