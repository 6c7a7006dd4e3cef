//! Defines the errors that prevent a server from starting or force it to stop.

use std::path::PathBuf;
use zooid_node::recover::RecoveryError;
use zooid_store::StoreError;

const FOREIGN_ADDRESS: &str = "but this machine does not have it. If it is a clone of the member, or its former host, \
    do not start it with this configuration. If the address leads here through NAT, set quorumListenOnAllIPs=true";

/// Why a server did not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directories cannot be used.
    #[error("{0}")]
    Directories(#[source] StoreError),
    /// Another process is using the data directory.
    #[error(
        "{0}: the data directory is in use. Stop that process first, or give this server its own directory; \
         nothing was changed"
    )]
    InUse(String),
    /// The data cannot be trusted or read.
    #[error("{0}")]
    Store(#[from] StoreError),
    /// The recovered data failed validation.
    #[error("{source}; `zooid verify {dir}` checks the directory and reports what is intact", dir = .dir.display())]
    Data {
        /// The data directory.
        dir: PathBuf,
        /// The cause.
        source: StoreError,
    },
    /// A disk is full.
    #[error("{source}: {why}")]
    DiskFull {
        /// Which disk is full and what to do about it.
        why: String,
        /// The operation's error.
        source: Box<StartError>,
    },
    /// The files are intact, but the tree cannot be recovered from them.
    #[error("{dir}: {source}; `zooid verify {dir}` checks the whole directory", dir = .dir.display())]
    Recovery {
        /// The data directory.
        dir: PathBuf,
        /// The cause.
        source: RecoveryError,
    },
    /// The client port cannot be bound.
    #[error("cannot listen on {address}: {source}{hint}")]
    Listen {
        /// Host and port.
        address: String,
        /// The operating system's error.
        source: std::io::Error,
        /// What to do.
        hint: String,
    },
    /// A key store or trust store cannot be used.
    #[error("{0}")]
    Tls(String),
    /// No port for other members can be bound.
    #[error(
        "cannot listen on {address}: {source}; this is the member's address in its server.N line, {}",
        if source.kind() == std::io::ErrorKind::AddrNotAvailable { FOREIGN_ADDRESS } else { "and electionPortBindRetry sets the number of attempts" }
    )]
    MemberPort {
        /// Host and port.
        address: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The audit log cannot be written.
    #[error("{0}")]
    Audit(String),
    /// SASL authentication cannot be set up.
    #[error("{0}")]
    Logins(String),
    /// This member cannot continue in the ensemble.
    #[error("{0}")]
    Ensemble(String),
    /// Any other I/O error.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}

impl StartError {
    /// Returns the process exit code, matching Java's `ExitCode` where one applies.
    pub fn exit_code(&self) -> u8 {
        match self {
            StartError::Directories(_) | StartError::InUse(_) => 3,
            StartError::MemberPort { .. } => 14,
            // The same code as for an invalid configuration.
            StartError::Tls(_) | StartError::Audit(_) => 2,
            StartError::DiskFull { source, .. } => source.exit_code(),
            _ => 1,
        }
    }
}
