//! Raises the sequence counters of copied nodes to those of the originals.
//!
//! A sequential name ends in the number of children that its parent has ever had. A copy has had
//! fewer children than its original. Left alone, it would reuse numbers that served as fencing
//! tokens, and fail every sequential create once it reached the name of a copied child.

use std::collections::BTreeMap;
use std::fmt;

use zooid_client::internal::expecting_denial;
use zooid_client::{Client, Error, ErrorCode, Stat};
use zooid_proto::HIGH_CHILD_COUNTER;

use crate::read::{MAX_IN_FLIGHT, NodeReadResult, ReadFields, read_nodes};
use crate::write::{BatchWriter, Status, commit, jump_writes};
pub use crate::write::{MAX_STEPS, STEP_NODE};

/// Returns the number that the node's next sequential child will get.
pub fn next_number(stat: &Stat) -> u32 {
    // Clients see `cversion` = 2 * creates - children, which wraps at 2^31.
    stat.cversion
        .wrapping_add(stat.num_children)
        .cast_unsigned()
        / 2
}

/// Whether only an administrator can raise a counter from `current` to `required`.
pub fn needs_administrator(current: u32, required: u32) -> bool {
    required >= HIGH_CHILD_COUNTER.cast_unsigned() && required.saturating_sub(current) > MAX_STEPS
}

/// The reason that a counter was not raised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CounterFailureCause {
    /// The leader cannot raise it in one transaction, and it would take more than [`MAX_STEPS`] steps.
    TooFar,
    /// The server rejected a request.
    Rejected(Error),
}

/// A counter that is still below its required value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CounterFailure {
    /// The parent node.
    pub path: String,
    /// Its counter before the attempt, or 0 if it is unreadable.
    pub current: u32,
    /// The required counter.
    pub required: u32,
    /// The reason.
    pub cause: CounterFailureCause,
}

impl CounterFailure {
    pub(crate) fn new(path: String, (current, required): (u32, u32), error: Error) -> Self {
        // A step has the open ACL, so only a jump can have an invalid one.
        let cause = match error.code() {
            Some(ErrorCode::InvalidAcl) => CounterFailureCause::TooFar,
            _ => CounterFailureCause::Rejected(error),
        };
        CounterFailure {
            path,
            current,
            required,
            cause,
        }
    }

    /// Whether the counter is too far behind to be raised in steps.
    pub fn is_distant(&self) -> bool {
        self.required.saturating_sub(self.current) > MAX_STEPS
    }

    /// Explains the cause, with the remedy for a counter that cannot be raised in steps.
    pub(crate) fn reason(&self) -> String {
        match &self.cause {
            _ if i32::try_from(self.required).is_err() => format!("the limit is {}", i32::MAX),
            CounterFailureCause::TooFar => {
                format!("a raise by over {MAX_STEPS} needs a leader that runs Zooid")
            }
            CounterFailureCause::Rejected(error) => match error.code() {
                Some(ErrorCode::NoAuth) if needs_administrator(self.current, self.required) => {
                    "NoAuth: a raise into the last quarter of the range needs an administrator or the super user".to_owned()
                }
                Some(ErrorCode::NoAuth) if self.is_distant() => format!(
                    "NoAuth: a raise by over {MAX_STEPS} needs ADMIN permission on the copy, with CREATE and DELETE, \
                     from its ACL and from any subtree ACL"
                ),
                Some(code) => code.name().to_owned(),
                None => error.to_string(),
            },
        }
    }
}

impl fmt::Display for CounterFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, current, wanted) = (&self.path, self.current, self.required);
        write!(
            f,
            "{path}: cannot raise the sequence counter from {current} to {wanted} ({}): \
             new sequential children would reuse numbers, or fail with NodeExists",
            self.reason()
        )
    }
}

impl std::error::Error for CounterFailure {}

/// Lower bounds for the sequence counters of a set of nodes.
#[derive(Debug, Default)]
pub struct Counters(BTreeMap<String, u32>);

impl Counters {
    /// Requires the next sequential child of `path` to get at least the number `next`.
    pub fn require(&mut self, path: &str, next: u32) {
        match self.0.get_mut(path) {
            Some(wanted) => *wanted = next.max(*wanted),
            None if next > 0 => _ = self.0.insert(path.to_owned(), next),
            None => {}
        }
    }

    /// Raises each counter that is below its bound, and returns those that could not be raised.
    /// Nodes that do not exist are skipped. Call this after the children have been created.
    ///
    /// # Errors
    /// The connection or the session was lost.
    pub async fn raise(self, client: &Client) -> Result<Vec<CounterFailure>, Error> {
        self.raise_counting(client, &mut 0).await
    }

    /// Like [`Counters::raise`], and adds the number of counters that have changed to `raised`.
    pub(crate) async fn raise_counting(
        self,
        client: &Client,
        raised: &mut u64,
    ) -> Result<Vec<CounterFailure>, Error> {
        let required: Vec<(String, u32)> = self.0.into_iter().collect();
        let mut writer = BatchWriter::new(client);
        let mut failures = Vec::new();
        for chunk in required.chunks(MAX_IN_FLIGHT) {
            let paths: Vec<String> = chunk.iter().map(|(path, _)| path.clone()).collect();
            let visits = read_nodes(client, paths, ReadFields::STAT).await?;
            for ((path, wanted), visit) in chunk.iter().zip(visits) {
                let Some(visit) = visit else { continue };
                let (path, wanted) = (path.clone(), *wanted);
                let current = visit.stat().map_or(0, next_number);
                match (visit, wanted.saturating_sub(current)) {
                    (_, 0) => {}
                    (NodeReadResult::Unreadable(node), _) if node.stat.is_none() => {
                        failures.push(CounterFailure::new(path, (current, wanted), node.error()));
                    }
                    (_, steps) => {
                        (writer.push_raise(path, (steps, wanted), (current, wanted))).await?
                    }
                }
            }
            writer.flush().await?;
            for outcome in writer.take_outcomes() {
                *raised += u64::from(outcome.status == Status::Applied);
                if let Status::Rejected(error) = outcome.status
                    && !error.is_no_node()
                {
                    let path = outcome.write.path().to_owned();
                    failures.push(CounterFailure::new(path, outcome.tag, error));
                }
            }
        }
        Ok(failures)
    }
}

/// Returns the failure of a raise that needs more than [`MAX_STEPS`] steps, if the server would not let it jump.
/// It changes nothing, and ignores write fences.
pub async fn check_distant_raise(
    client: &Client,
    path: &str,
    (current, required): (u32, u32),
) -> Result<Option<CounterFailure>, Error> {
    if required.saturating_sub(current) <= MAX_STEPS {
        return Ok(None);
    }
    // A leader that permits the jump rejects it only because no ordinary step precedes it.
    let [_, _, jump, _] = jump_writes(path, required);
    let rejected = commit(&expecting_denial(client), vec![&jump]).await?;
    let harmless = [ErrorCode::BadArguments, ErrorCode::NoNode].map(ErrorCode::code);
    let rejected = rejected.filter(|(_, code)| !harmless.contains(code));
    Ok(rejected.map(|(_, code)| {
        let (op, path) = ("Multi", path.to_owned());
        let counters = (current, required);
        CounterFailure::new(path.clone(), counters, Error::Refused { op, path, code })
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_bound_wins() {
        let mut counters = Counters::default();
        counters.require("/", 2);
        counters.require("/q", 8);
        counters.require("/q", 3);
        counters.require("/leaf", 0);
        let bounds: Vec<_> = counters.0.into_iter().collect();
        assert_eq!(bounds, [("/".to_owned(), 2), ("/q".to_owned(), 8)]);
    }

    #[test]
    fn the_next_number_survives_a_wrapped_cversion() {
        for creates in [2, 3_000_000, i32::MAX] {
            let stat = Stat {
                cversion: creates.wrapping_mul(2).wrapping_sub(2),
                num_children: 2,
                ..Stat::default()
            };
            assert_eq!(next_number(&stat), creates.cast_unsigned());
        }
    }
}
