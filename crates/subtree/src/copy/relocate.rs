//! Moves a subtree: atomically if it fits in one transaction, otherwise by copying and deleting.

use zooid_client::{Client, Error, Stat};

use super::{CopyOptions, SourceCounters, check_destination, copy, create};
use crate::delete::{DeleteOptions, delete_subtree};
use crate::export::Entry;
use crate::path::{absolute, is_within, relative};
use crate::read::last_zxid;
use crate::sequence::{CounterFailure, MAX_STEPS, check_distant_raise, next_number};
use crate::source::Source;
use crate::tracker::{OperationError, Problem, ProgressTracker};
use crate::walk::Walker;
use crate::write::{MAX_BATCH_BYTES, MAX_BATCH_OPS, Write, commit, jump_writes};

/// The state of a move that takes several transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MovePhase {
    /// The source is complete, and the destination is partial.
    Copying,
    /// The destination is complete, and the source is partial.
    Deleting,
    /// Only the destination exists.
    Done,
}

/// Moves the subtree at `from` to the new path `to`. Nothing is deleted unless everything was copied,
/// and nodes that change during the move stay in the source. An atomic move does not call `on_phase`.
///
/// # Errors
/// The subtree cannot be reproduced at `to`, the session was lost, or too many nodes have a problem.
pub async fn move_subtree(
    client: &Client,
    from: &str,
    to: &str,
    tracker: &mut ProgressTracker,
    mut on_phase: impl FnMut(MovePhase),
) -> Result<(), OperationError> {
    if is_within(to, from) {
        return Err(OperationError::Precondition(format!(
            "cannot move {from} into itself ({to})"
        )));
    }
    check_destination(client, to).await?;
    if move_atomically(client, from, to, tracker).await? {
        return Ok(());
    }
    // Taken before the first read, so every change that the copy can miss has a higher zxid.
    let unchanged_since = Some(last_zxid(client).await?);
    let mut walker = Walker::new(client, from).without_child_names();
    while let Some(visit) = walker.next().await? {
        if let Some(stat) = visit.stat() {
            check_persistent(visit.path(), stat)?;
            // The copy gets the same ACL. If another rule denies its jump, the source is not deleted.
            if let Some(failure) = check_distant_raise(client, visit.path(), raise_of(stat)).await?
            {
                return Err(counter_error(&failure));
            }
        }
    }
    on_phase(MovePhase::Copying);
    let mut source = Source::live(Walker::new(client, from), from);
    copy(client, &mut source, to, CopyOptions::default(), tracker).await?;
    if tracker.summary.failed + tracker.summary.counters_failed > 0 {
        return Ok(());
    }
    on_phase(MovePhase::Deleting);
    let options = DeleteOptions {
        unchanged_since,
        ..DeleteOptions::default()
    };
    delete_subtree(client, from, options, tracker).await?;
    if tracker.summary.failed == 0 {
        on_phase(MovePhase::Done);
    }
    Ok(())
}

/// Returns `false`, without writing, if the subtree is too large for one transaction.
async fn move_atomically(
    client: &Client,
    from: &str,
    to: &str,
    tracker: &mut ProgressTracker,
) -> Result<bool, OperationError> {
    let mut walker = Walker::new(client, from).with_data().with_acl();
    let mut counters = SourceCounters::default();
    let (mut writes, mut deletes, mut bytes) = (Vec::new(), Vec::new(), 0);
    // Each write of a jump, with the path and the counters to report if it is rejected.
    let mut jumps = Vec::new();
    while let Some(visit) = walker.next().await? {
        let node = visit.readable()?;
        check_persistent(&node.path, &node.stat)?;
        let (current, next) = raise_of(&node.stat);
        let (path, version) = (node.path.clone(), Some(node.stat.version));
        let rest = relative(&path, from).expect("the walk starts at the root");
        let destination = absolute(to, rest);
        let entry = Entry::from_node(node, rest.to_owned());
        if let Some(user) = entry.masked_user() {
            return Err(OperationError::Aborted(Problem::MaskedAcl { path, user }));
        }
        counters.add(&destination, &entry);
        // No later steps could make up for a rejected jump, so it is part of the move.
        if next.saturating_sub(current) > MAX_STEPS {
            for write in jump_writes(&destination, next) {
                bytes += write.size();
                jumps.push((write, (path.clone(), (current, next))));
            }
        }
        let (create, delete) = (create(destination, entry), Write::Delete { path, version });
        bytes += create.size() + delete.size();
        writes.push(create);
        deletes.push(delete);
        if writes.len() * 2 + jumps.len() > MAX_BATCH_OPS || bytes > MAX_BATCH_BYTES {
            return Ok(false);
        }
    }
    let nodes = writes.len() as u64;
    writes.extend(deletes.into_iter().rev());
    let all = writes.iter().chain(jumps.iter().map(|(write, _)| write));
    if let Some((index, code)) = commit(client, all.collect()).await? {
        if let Some(index) = index.checked_sub(writes.len()) {
            let (path, counters) = jumps.swap_remove(index).1;
            let (op, node) = ("Multi", path.clone());
            let error = Error::Refused { op, path, code };
            return Err(counter_error(&CounterFailure::new(node, counters, error)));
        }
        let (op, path) = ("Multi", writes[index].path().to_owned());
        let problem = Problem::rejected(&writes[index], Error::Refused { op, path, code });
        return Err(OperationError::Aborted(problem));
    }
    tracker.summary.written += nodes;
    tracker.summary.deleted += nodes;
    tracker.summary.transactions += 1;
    counters.raise(client, tracker).await?;
    Ok(true)
}

/// Returns the counter of a new copy that has all its children, and that of the original.
fn raise_of(stat: &Stat) -> (u32, u32) {
    (stat.num_children.unsigned_abs(), next_number(stat))
}

fn check_persistent(path: &str, stat: &Stat) -> Result<(), OperationError> {
    match stat.ephemeral_owner {
        0 => Ok(()),
        _ => Err(OperationError::Precondition(format!(
            "{path} is an ephemeral node, which only its session can create. Nothing was moved"
        ))),
    }
}

fn counter_error(failure: &CounterFailure) -> OperationError {
    OperationError::Precondition(format!(
        "{} has a sequence counter of {}, which a new node cannot be raised to ({}). \
         Nothing was moved: to accept a lower counter, copy it and delete the original",
        failure.path,
        failure.required,
        failure.reason()
    ))
}
