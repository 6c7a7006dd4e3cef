//! Moves a subtree: atomically if it fits in one transaction, otherwise by copying and deleting.

use zooid_client::internal::server_path;
use zooid_client::{Client, Error, ErrorCode};

use super::{
    CopyOptions, CopyPlan, CopyReport, Ephemerals, check_destination, check_unreserved, create,
    ephemeral_error,
};
use crate::acl;
use crate::delete::{DeleteOptions, delete_subtree};
use crate::export::Entry;
use crate::path::{absolute, is_within, relative};
use crate::read::last_zxid;
use crate::sequence::next_number;
use crate::source::Source;
use crate::tracker::{OperationError, Problem, ProgressTracker};
use crate::walk::Walker;
use crate::write::{MAX_BATCH_BYTES, MAX_BATCH_OPS, Write, commit, jump_writes};

/// An atomic move raises a counter in steps up to this distance, which needs neither ADMIN permission nor Zooid.
const MAX_ATOMIC_STEPS: u32 = 100;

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
    (from, to): (&str, &str),
    accepts_target_access: bool,
    tracker: &mut ProgressTracker,
    mut on_phase: impl FnMut(MovePhase),
) -> Result<CopyReport, OperationError> {
    if is_within(to, from) {
        return Err(OperationError::Precondition(format!(
            "cannot move {from} into itself ({to})"
        )));
    }
    check_unreserved(client, from)?;
    check_destination(client, to).await?;
    let options = CopyOptions {
        ephemerals: Ephemerals::Refuse,
        accepts_target_access,
        ..CopyOptions::default()
    };
    let new_plan = async |tracker: &mut ProgressTracker| {
        let source = Source::live(Walker::new(client, from), from);
        CopyPlan::new(client, source, to, options, tracker).await
    };
    if !accepts_target_access && check_rules(client, from, to).await? {
        // Only the nodes' own ACLs show whether they would be open.
        new_plan(tracker).await?;
    }
    if let Some(report) = move_atomically(client, from, to, tracker).await? {
        return Ok(report);
    }
    // Taken before the first read, so every change that the copy can miss has a higher zxid.
    let unchanged_since = Some(last_zxid(client).await?);
    let mut plan = new_plan(tracker).await?;
    on_phase(MovePhase::Copying);
    plan.apply(client, None, tracker).await?;
    if tracker.summary.failed + tracker.summary.counters_failed > 0 {
        return Ok(plan.report);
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
    Ok(plan.report)
}

/// Fails if a rule within the source has no equal in the destination. Returns whether a rule protects a part of the source.
async fn check_rules(client: &Client, from: &str, to: &str) -> Result<bool, OperationError> {
    let rules = crate::source::read_source_rules(client).await?;
    let (from, to) = (server_path(client, from), server_path(client, to));
    for (path, own) in &rules.0 {
        let Some(moved) = relative(path, &from).map(|rest| absolute(&to, rest)) else {
            continue;
        };
        let there = rules.nearest(&moved).and_then(|(_, acl)| acl);
        if !own
            .as_deref()
            .zip(there)
            .is_some_and(|(own, there)| acl::same(own, there))
        {
            return Err(OperationError::Precondition(format!(
                "the subtree ACL for {path} would stay behind, so nothing was moved. Set the same one for {moved} with \
                 `zooid subtree-acl set`, or add --accept-target-access"
            )));
        }
    }
    Ok(!rules.mapped(&from, &to).is_empty())
}

/// Returns `None`, without writing, if one transaction cannot make the move.
async fn move_atomically(
    client: &Client,
    from: &str,
    to: &str,
    tracker: &mut ProgressTracker,
) -> Result<Option<CopyReport>, OperationError> {
    let mut walker = Walker::new(client, from).with_data().with_acl();
    let (mut writes, mut deletes, mut raises) = (Vec::new(), Vec::new(), Vec::new());
    let (mut report, mut ops, mut bytes) = (CopyReport::default(), 0, 0);
    while let Some(visit) = walker.next().await? {
        let node = visit.readable()?;
        let next = next_number(&node.stat);
        let steps = next.saturating_sub(node.stat.num_children.unsigned_abs());
        let (path, version) = (node.path.clone(), Some(node.stat.version));
        let rest = relative(&path, from).expect("the walk starts at the root");
        let destination = absolute(to, rest);
        let entry = Entry::from_node(node, rest.to_owned());
        if entry.is_ephemeral() {
            return Err(ephemeral_error(&path));
        }
        if let Some(user) = entry.masked_user() {
            return Err(OperationError::Aborted(Problem::MaskedAcl { path, user }));
        }
        report.untyped += u64::from(entry.mode.is_none());
        let raise = match steps {
            0 => Vec::new(),
            1..=MAX_ATOMIC_STEPS => vec![Write::RaiseCounter {
                path: destination.clone(),
                steps,
            }],
            _ => jump_writes(&destination, next).into(),
        };
        let (create, delete) = (create(destination, entry), Write::Delete { path, version });
        for write in raise.iter().chain([&create, &delete]) {
            (ops, bytes) = (ops + write.op_count(), bytes + write.size());
        }
        writes.push(create);
        deletes.push(delete);
        raises.extend(raise);
        if ops > MAX_BATCH_OPS || bytes > MAX_BATCH_BYTES {
            return Ok(None);
        }
    }
    let nodes = writes.len() as u64;
    // The deletions come first, so a denied creation shows that they are permitted.
    writes.splice(..0, deletes.into_iter().rev());
    if let Some((index, code)) = commit(client, writes.iter().chain(&raises).collect()).await? {
        // A copy has more ways to raise a counter and to fill a read-only node, and explains if none is left.
        let is_read_only = code == ErrorCode::NoAuth.code() && index as u64 > nodes;
        let Some(write) = writes.get(index).filter(|_| !is_read_only) else {
            return Ok(None);
        };
        let (op, path) = ("Multi", write.path().to_owned());
        return Err(OperationError::Aborted(Problem::rejected(
            write,
            Error::Refused { op, path, code },
        )));
    }
    tracker.summary.written += nodes;
    tracker.summary.deleted += nodes;
    tracker.summary.transactions += 1;
    Ok(Some(report))
}
