//! Progress, per-node problems and fatal errors of subtree operations.

use std::io;

use zooid_client::Error;

use crate::protection::Exposure;
use crate::read::{Node, NodeReadResult};
use crate::sequence::CounterFailure;
use crate::write::{BatchWriter, Status, Write};

/// An operation stops after this many problems, which probably have a common cause.
const MAX_PROBLEMS: u64 = 1000;

/// An error that stops an operation.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// A request failed.
    #[error(transparent)]
    Client(#[from] Error),
    /// An export file cannot be read, or is invalid.
    #[error("{file}: {reason}")]
    Input {
        /// The name of the file.
        file: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The export cannot be written.
    #[error(transparent)]
    Output(#[from] io::Error),
    /// A precondition failed, and nothing was changed.
    #[error("{0}")]
    Precondition(String),
    /// A problem prevents an atomic operation, and nothing was changed.
    #[error("{0}")]
    Aborted(Problem),
    /// The plan has found this many problems, and nothing was changed.
    #[error("{} cannot be copied exactly, so nothing was changed", if *.0 == 1 { "1 node".to_owned() } else { format!("{} nodes", .0) })]
    Inexact(u64),
    /// The copy would be open to anyone, and nothing was changed.
    #[error("{0}. Nothing was changed. To accept the target's access, add --accept-target-access")]
    Exposed(Exposure),
    /// Too many nodes had a problem.
    #[error("stopped after {MAX_PROBLEMS} errors: fix their cause and run the command again")]
    TooManyProblems,
}

/// The reason that an operation skipped a node, or did not complete it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The session may not read the node, so its descendants are unknown.
    #[error("{0}: no permission to read the node")]
    Unreadable(String),
    /// The server rejected the creation of a node.
    #[error(transparent)]
    CreateRejected(Error),
    /// The server rejected another write.
    #[error(transparent)]
    Rejected(Error),
    /// The ACL cannot be copied, because the server masks a password hash in it.
    #[error(
        "{path}: the server hides the password hash in its ACL: authenticate as {user}, or as another user with the ADMIN permission"
    )]
    MaskedAcl {
        /// The node.
        path: String,
        /// The user whose hash is masked.
        user: String,
    },
    /// The destination exists with different content, and overwriting is off.
    #[error("Node already exists: {path}, with {}", if *.data_differs { "different data" } else { "a different ACL" })]
    Conflict {
        /// The destination.
        path: String,
        /// Whether the data differs. Otherwise only the ACL does.
        data_differs: bool,
    },
    /// The destination exists with another type, which no write can change, and overwriting is off.
    #[error("Node already exists: {0}, with a different type")]
    TypeConflict(String),
    /// The server closes a connection that sends the node.
    #[error(
        "{path}: the data has {bytes} bytes, and the server rejects requests above jute.maxbuffer (1 MiB by default): raise that limit"
    )]
    TooLarge {
        /// The destination.
        path: String,
        /// The length of the data.
        bytes: usize,
    },
    /// The server has TTL nodes disabled.
    #[error("{0}: the server does not allow TTL nodes: set extendedTypesEnabled=true")]
    TtlUnsupported(String),
    /// The server rejects the ACL.
    #[error("{0}: the server rejects its ACL: enable the schemes that it names")]
    InvalidAcl(String),
    /// The node's ACL would deny this client the creation of its children, and no working ACL helps.
    #[error("{0}: its ACL would deny you the creation of its children: authenticate first")]
    ChildrenDenied(String),
    /// The destination is in a subtree of the server's own state.
    #[error("{0}: /zooid and /zookeeper hold the server's own state, which no copy changes")]
    Reserved(String),
    /// The node was not deleted, because another client changed it during the operation.
    #[error("{0}: not deleted, because another client changed it during the operation")]
    Modified(String),
    /// A sequence counter is below that of the original.
    #[error(transparent)]
    Counter(CounterFailure),
}

// `#[from]` would make the exposure the error's source, which is then printed twice.
impl From<Exposure> for OperationError {
    fn from(exposure: Exposure) -> OperationError {
        OperationError::Exposed(exposure)
    }
}

impl Problem {
    pub(crate) fn rejected(write: &Write, error: Error) -> Problem {
        match write {
            Write::Create { .. } => Problem::CreateRejected(error),
            _ => Problem::Rejected(error),
        }
    }
}

/// Receives the events of an operation.
pub trait ProgressListener: Send {
    /// Called when more nodes have been processed.
    fn progress(&mut self, _nodes: u64) {}
    /// Called once for each problem.
    fn problem(&mut self, _problem: &Problem) {}
}

impl ProgressListener for () {}

/// The totals of an operation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Summary {
    /// Nodes that were created or updated.
    pub written: u64,
    /// Nodes that were deleted.
    pub deleted: u64,
    /// Committed transactions, not counting those that raise sequence counters.
    pub transactions: u64,
    /// Nodes that had a problem, or were blocked by a node that had one.
    pub failed: u64,
    /// Sequence counters that could not be raised.
    pub counters_failed: u64,
}

/// Accumulates the [`Summary`] of an operation and forwards its events to an [`ProgressListener`].
pub struct ProgressTracker {
    observer: Box<dyn ProgressListener>,
    problems: u64,
    pub(crate) summary: Summary,
    /// The number of sequence counters that were raised.
    pub counters_raised: u64,
}

impl ProgressTracker {
    /// Creates a tracker. Pass `()` to ignore events.
    pub fn new(observer: impl ProgressListener + 'static) -> ProgressTracker {
        ProgressTracker {
            observer: Box::new(observer),
            problems: 0,
            summary: Summary::default(),
            counters_raised: 0,
        }
    }

    /// Returns the totals so far.
    pub fn summary(&self) -> Summary {
        self.summary
    }

    /// Counts a visited node as progress. Returns it if it is readable, and reports it otherwise.
    ///
    /// # Errors
    /// [`OperationError::TooManyProblems`].
    pub fn visit(&mut self, visit: NodeReadResult) -> Result<Option<Node>, OperationError> {
        self.progress();
        match visit {
            NodeReadResult::Node(node) => Ok(Some(node)),
            NodeReadResult::Unreadable(node) => {
                self.problem(Problem::Unreadable(node.path)).map(|()| None)
            }
        }
    }

    pub(crate) fn progress(&mut self) {
        self.observer.progress(1);
    }

    pub(crate) fn problem(&mut self, problem: Problem) -> Result<(), OperationError> {
        self.observer.problem(&problem);
        self.summary.failed += 1;
        self.problems += 1;
        match self.problems < MAX_PROBLEMS {
            true => Ok(()),
            false => Err(OperationError::TooManyProblems),
        }
    }

    /// Records the outcomes of a writer. The tag is `true` for one write per node.
    pub(crate) fn collect(&mut self, writer: &mut BatchWriter<bool>) -> Result<(), OperationError> {
        for outcome in writer.take_outcomes() {
            let nodes = u64::from(outcome.tag);
            self.observer.progress(nodes);
            match (outcome.status, &outcome.write) {
                (Status::Applied, Write::Delete { .. }) => self.summary.deleted += nodes,
                (Status::Applied, _) => self.summary.written += nodes,
                (Status::Blocked, _) => self.summary.failed += nodes,
                (Status::Rejected(error), write) => {
                    self.problem(Problem::rejected(write, error))?
                }
            }
        }
        Ok(())
    }

    /// Flushes a writer and records its outcomes and transactions.
    pub(crate) async fn finish(
        &mut self,
        mut writer: BatchWriter<bool>,
    ) -> Result<(), OperationError> {
        writer.flush().await?;
        self.summary.transactions += writer.transactions();
        self.collect(&mut writer)
    }

    /// Reports a counter that was not raised.
    pub(crate) fn counter_failed(&mut self, failure: CounterFailure) {
        self.summary.counters_failed += 1;
        self.observer.problem(&Problem::Counter(failure));
    }
}
