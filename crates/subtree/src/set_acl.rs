//! Replaces the ACL of every node in a subtree.

use futures_util::future::join_all;
use zooid_client::{Acl, Client, Error, Stat};

use crate::read::MAX_IN_FLIGHT;
use crate::tracker::{OperationError, Problem, ProgressTracker};
use crate::walk::Walker;
use crate::write::check_unguarded;

/// Sets the ACL of `root` and its descendants, and passes each new `Stat` to `on_set`. It skips the
/// credentials and limit rules.
///
/// # Errors
/// The walk or `on_set` fails, or too many nodes have a problem.
pub async fn set_acl_recursive(
    client: &Client,
    root: &str,
    acl: &[Acl<'_>],
    version: Option<i32>,
    tracker: &mut ProgressTracker,
    mut on_set: impl FnMut(&str, &Stat) -> std::io::Result<()>,
) -> Result<(), OperationError> {
    check_unguarded(client, "SetACL", root)?;
    let session = client.clone();
    let mut walker = Walker::new(client, root).skip(move |path| session.is_guarded(path));
    loop {
        // A node's children are listed before its ACL changes, so the new ACL cannot hide them.
        let mut paths = Vec::new();
        while paths.len() < MAX_IN_FLIGHT
            && let Some(visit) = walker.next().await?
        {
            paths.push(visit.path().to_owned());
            tracker.visit(visit)?;
        }
        if paths.is_empty() {
            return Ok(());
        }
        let replies = join_all(paths.iter().map(|path| client.set_acl(path, acl, version))).await;
        for (path, reply) in paths.iter().zip(replies) {
            match reply {
                Ok(stat) => on_set(path, &stat)?,
                Err(error) if error.is_no_node() && path != root => {}
                Err(error @ Error::Refused { .. }) => tracker.problem(Problem::Rejected(error))?,
                Err(error) => return Err(error.into()),
            }
        }
    }
}
