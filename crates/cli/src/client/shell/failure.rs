//! The ways in which a command fails, with their messages and exit codes.

use std::io::{self, IsTerminal as _};

use zooid_client::ErrorCode;
use zooid_subtree::OperationError;

use super::render;
use crate::terminal::output::print_error;
use crate::terminal::text::shown;

pub(super) type ShellResult<T = ()> = Result<T, ShellError>;

#[derive(Debug)]
pub(super) enum ShellError {
    Message(String),
    /// A quota or a capacity alarm refused the request. The dispatcher adds the raised alarms.
    QuotaExceeded(String),
    /// The arguments are invalid. The reason may be empty; the dispatcher adds the usage.
    Usage(String),
    UnknownCommand(String),
    Output(io::Error),
    /// Exit code 1 without a message: `diff` found a difference, or `grep` found no match.
    Silent,
}

/// Fails with a message.
pub(super) fn fail<T>(message: impl Into<String>) -> ShellResult<T> {
    Err(ShellError::Message(message.into()))
}

impl From<zooid_client::Error> for ShellError {
    fn from(error: zooid_client::Error) -> Self {
        ShellError::caused_by(&error, render::error(&error))
    }
}

impl From<io::Error> for ShellError {
    fn from(error: io::Error) -> Self {
        ShellError::Output(error)
    }
}

impl From<OperationError> for ShellError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Client(error) => error.into(),
            OperationError::Output(error) => error.into(),
            OperationError::Aborted(problem) => ShellError::Message(render::problem(&problem)),
            other => ShellError::Message(shown(&other.to_string())),
        }
    }
}

impl ShellError {
    pub(super) fn caused_by(error: &zooid_client::Error, message: String) -> ShellError {
        match error.code() {
            Some(ErrorCode::QuotaExceeded) => ShellError::QuotaExceeded(message),
            _ => ShellError::Message(message),
        }
    }

    /// Prints the message and returns the exit code.
    pub(super) fn report(self) -> u8 {
        let (code, message) = match self {
            // The reader has exited, as `head` does, and the command did its work.
            ShellError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => return 0,
            ShellError::Silent => return 1,
            ShellError::Output(error) => (1, format!("cannot write the output: {error}")),
            ShellError::Message(message)
            | ShellError::QuotaExceeded(message)
            | ShellError::Usage(message) => (1, message),
            ShellError::UnknownCommand(message) => (127, message),
        };
        print_error(&render::escape_if(io::stderr().is_terminal(), &message));
        code
    }
}
