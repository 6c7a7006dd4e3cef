//! Blocking access to the servers, with retries and the mapping of errors to `errno`.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use fuser::Errno;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use zooid_client::{Acl, Client, CreateMode, Error, ErrorCode, Op, OpResult, Stat, perms};
use zooid_subtree::copy::move_subtree;
use zooid_subtree::path::child;
use zooid_subtree::{NodeReadResult, OperationError, ProgressTracker, ReadFields, acl, read_nodes};

use super::inodes::{Precondition, Snapshot};
use super::names::directory_of;
use super::process::has_fatal_signal;

const RETRY_INTERVAL: Duration = Duration::from_millis(20);
const KILL_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a write is sent if the connection is lost each time and the write has no effect.
const MAX_WRITE_ATTEMPTS: usize = 4;
/// Below this size, repeated connection loss is not attributed to `jute.maxbuffer`.
const MIN_OVERSIZED_BYTES: usize = 1024;
/// The child that `mkdir` creates and deletes.
const DIRECTORY_MARKER: &str = "zooid-mkdir";

/// A conditional change of one node.
#[derive(Clone, Copy)]
pub(crate) enum Mutation<'a> {
    Save(&'a str, &'a [u8], &'a Precondition),
    Delete(&'a str, &'a Stat),
}

impl<'a> Mutation<'a> {
    fn path(self) -> &'a str {
        let (Mutation::Save(path, ..) | Mutation::Delete(path, _)) = self;
        path
    }

    fn expected(self) -> Option<&'a Stat> {
        match self {
            Mutation::Save(_, _, Precondition::Absent(_)) => None,
            Mutation::Save(_, _, Precondition::Unchanged(stat)) | Mutation::Delete(_, stat) => {
                Some(stat)
            }
        }
    }

    fn op(self) -> Op<'a> {
        match self {
            Mutation::Save(path, data, Precondition::Absent(acl)) => {
                Op::create(path, data, acl, CreateMode::Persistent)
            }
            Mutation::Save(path, data, Precondition::Unchanged(stat)) => {
                Op::set(path, data, Some(stat.version))
            }
            Mutation::Delete(path, stat) => Op::delete(path, Some(stat.version)),
        }
    }

    /// Decides from the node's current state whether a request without a reply was applied.
    fn was_applied(self, current: Option<&Snapshot>) -> Result<bool, Errno> {
        let is_same_node = |stat: &Stat| current.is_some_and(|now| now.stat.czxid == stat.czxid);
        let (data, before) = match self {
            Mutation::Delete(_, stat) => return Ok(!is_same_node(stat)),
            Mutation::Save(_, data, Precondition::Absent(_)) => (data, None),
            Mutation::Save(_, data, Precondition::Unchanged(stat)) if is_same_node(stat) => {
                (data, Some(stat.version))
            }
            Mutation::Save(..) => return Err(Errno::EIO),
        };
        let after = before.map_or(0, zooid_proto::version::next);
        match current {
            None => Ok(false),
            Some(now) if Some(now.stat.version) == before => Ok(false),
            // If the version is another client's, sending the request again reports the conflict.
            Some(now) if zooid_proto::version::matches(after, now.stat.version) => {
                Ok(*now.data == data)
            }
            // Later writes hide whose write came first.
            Some(_) => Err(Errno::EIO),
        }
    }
}

fn errno(error: &Error) -> Errno {
    match error.code() {
        Some(ErrorCode::NoNode) => Errno::ENOENT,
        Some(ErrorCode::NoAuth) => Errno::EACCES,
        Some(ErrorCode::BadVersion) => Errno::ESTALE,
        Some(ErrorCode::NodeExists) => Errno::EEXIST,
        Some(ErrorCode::NotEmpty) => Errno::ENOTEMPTY,
        Some(ErrorCode::QuotaExceeded) => Errno::EDQUOT,
        Some(ErrorCode::NoChildrenForEphemerals) => Errno::EPERM,
        Some(ErrorCode::BadArguments | ErrorCode::InvalidAcl) => Errno::EINVAL,
        _ => {
            tracing::warn!(%error, "request failed");
            Errno::EIO
        }
    }
}

/// The servers, as the thread that handles file operations uses them.
pub(crate) struct Remote {
    runtime: Handle,
    current: watch::Receiver<Option<Client>>,
    timeout: Duration,
    /// Set after a timeout. Requests are handled in order, so each would otherwise add its own
    /// timeout to the wait of all others.
    timed_out: Cell<bool>,
    /// The thread whose death ends the current wait.
    pub(super) killable_caller: Option<u32>,
}

impl Remote {
    pub(crate) fn new(current: watch::Receiver<Option<Client>>, timeout: Duration) -> Remote {
        Remote {
            runtime: Handle::current(),
            current,
            timeout,
            timed_out: Cell::new(false),
            killable_caller: None,
        }
    }

    /// Waits for a connection and runs `request` once. It may take effect despite a timeout.
    fn write<T>(&self, request: impl AsyncFnOnce(&Client) -> T) -> Result<T, Errno> {
        let client = self.block_on(self.connected())?;
        self.block_on(async { Ok(request(&client).await) })
            .map_err(|_| Errno::EIO)
    }

    /// Runs an idempotent request, and repeats it if the connection or the session is lost.
    fn read<T>(&self, request: impl AsyncFn(&Client) -> Result<T, Error>) -> Result<T, Errno> {
        self.block_on(async {
            loop {
                match request(&self.connected().await?).await {
                    Err(Error::Lost { .. }) => sleep(RETRY_INTERVAL).await,
                    result => return result.map_err(|error| errno(&error)),
                }
            }
        })
    }

    async fn connected(&self) -> Result<Client, Errno> {
        let mut current = self.current.clone();
        let client = current.wait_for(Option::is_some).await;
        client
            .ok()
            .and_then(|client| client.clone())
            .ok_or(Errno::ENOTCONN)
    }

    fn block_on<T>(&self, work: impl Future<Output = Result<T, Errno>>) -> Result<T, Errno> {
        if self.timed_out.get() && self.current.borrow().is_none() {
            return Err(Errno::ETIMEDOUT);
        }
        let result = self.runtime.block_on(async {
            tokio::select! {
                biased;
                result = timeout(self.timeout, work) => Ok(result),
                () = self.caller_killed() => Err(Errno::EINTR),
            }
        })?;
        self.timed_out.set(result.is_err());
        result.unwrap_or_else(|_| {
            tracing::warn!(timeout = ?self.timeout, "no reply from any server");
            Err(Errno::ETIMEDOUT)
        })
    }

    /// Polls `/proc`, because this thread cannot read the kernel's interrupt request while it waits.
    async fn caller_killed(&self) {
        loop {
            sleep(KILL_POLL_INTERVAL).await;
            if self.killable_caller.is_some_and(has_fatal_signal) {
                return;
            }
        }
    }

    pub(crate) fn stat(&self, path: &str) -> Result<Option<Stat>, Errno> {
        self.read(async |client| client.exists(path).await)
    }

    /// Reads the metadata of several nodes in one round trip.
    pub(crate) fn stat_all(&self, paths: &[String]) -> Result<Vec<Option<NodeReadResult>>, Errno> {
        self.read(async |client| read_nodes(client, paths.to_vec(), ReadFields::STAT).await)
    }

    pub(crate) fn get(&self, path: &str) -> Result<Snapshot, Errno> {
        let (data, stat) = self.read(async |client| client.get(path).await)?;
        let data = Arc::new(data.unwrap_or_default());
        Ok(Snapshot { data, stat })
    }

    pub(crate) fn children(&self, path: &str) -> Result<(Vec<String>, Stat), Errno> {
        self.read(async |client| client.get_children(path).await)
    }

    pub(crate) fn acl(&self, path: &str) -> Result<Vec<Acl<'static>>, Errno> {
        Ok(self.read(async |client| client.get_acl(path).await)?.0)
    }

    /// Fails if the session lacks the permission for a save. Shells ignore the errors of `close`, so
    /// this must be known when the file is opened.
    pub(crate) fn check_permission(
        &self,
        path: &str,
        precondition: &Precondition,
    ) -> Result<(), Errno> {
        let (guard, permission) = match precondition {
            Precondition::Unchanged(_) => (path, perms::WRITE),
            Precondition::Absent(_) => (directory_of(path), perms::CREATE),
        };
        let is_public =
            |entry: &Acl<'_>| entry.id.scheme() == "world" && entry.perms & permission != 0;
        if self.acl(guard)?.iter().any(is_public) {
            return Ok(());
        }
        // Only the server can evaluate other schemes. The second operation always conflicts with the
        // first, so this transaction never commits.
        let op = Mutation::Save(path, b"", precondition).op();
        let ops = [op.clone(), op];
        match self.read(async |client| client.multi(&ops).await) {
            Ok(_) | Err(Errno::ESTALE | Errno::EEXIST) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Applies the mutations atomically and at most once. Returns the `Stat` that the first produced.
    ///
    /// After `EIO` the outcome is unknown. After any other error, nothing was changed.
    pub(crate) fn commit(&self, mutations: &[Mutation<'_>]) -> Result<Stat, Errno> {
        self.commit_with(mutations, &[])
    }

    /// Creates a node that has had a child, which is how every mount recognises an empty directory.
    pub(crate) fn create_directory(&self, path: &str, acl: &[Acl<'static>]) -> Result<Stat, Errno> {
        let (absent, marker) = (
            Precondition::Absent(acl.to_vec()),
            child(path, DIRECTORY_MARKER),
        );
        let create = [Mutation::Save(path, b"", &absent)];
        let mark = [
            Mutation::Save(&marker, b"", &absent).op(),
            Op::delete(&marker, None),
        ];
        match self.commit_with(&create, &mark) {
            Err(Errno::EACCES) => self.commit(&create).inspect(|_| {
                tracing::warn!(path, "no DELETE permission: other mounts show this directory as a file until it has a child");
            }),
            result => result,
        }
    }

    /// Like [`Remote::commit`], with further operations in the same transaction.
    fn commit_with(&self, mutations: &[Mutation<'_>], further: &[Op<'_>]) -> Result<Stat, Errno> {
        // The version check alone would accept a node that was deleted and created again.
        for mutation in mutations {
            if let Some(expected) = mutation.expected()
                && self.stat(mutation.path())?.map(|stat| stat.czxid) != Some(expected.czxid)
            {
                return Err(Errno::ESTALE);
            }
        }
        let ops = mutations.iter().map(|mutation| mutation.op());
        let ops: Vec<_> = ops.chain(further.iter().cloned()).collect();
        for attempt in 0..MAX_WRITE_ATTEMPTS {
            let rejection = match self.write(async |client| client.multi(&ops).await)? {
                Ok(results) => {
                    return Ok(match results.first() {
                        Some(OpResult::Set(stat) | OpResult::Created { stat, .. }) => *stat,
                        _ => Stat::default(),
                    });
                }
                Err(error) if error.may_have_executed() || matches!(error, Error::Lost { .. }) => {
                    None
                }
                Err(error) if attempt == 0 => return Err(errno(&error)),
                // An earlier attempt may have committed late and caused this rejection.
                Err(error) => Some(errno(&error)),
            };
            if let Some(stat) = self.verify(mutations).map_err(|_| Errno::EIO)? {
                return Ok(stat);
            }
            if let Some(error) = rejection {
                return Err(error);
            }
        }
        let size = match mutations[0] {
            Mutation::Save(_, data, _) if data.len() >= MIN_OVERSIZED_BYTES => data.len(),
            _ => return Err(Errno::EIO),
        };
        tracing::warn!(
            path = mutations[0].path(),
            size,
            "the server closes the connection on this write: set --max-size below its jute.maxbuffer"
        );
        Err(Errno::EFBIG)
    }

    /// Returns the first node's `Stat` if all mutations were applied.
    fn verify(&self, mutations: &[Mutation<'_>]) -> Result<Option<Stat>, Errno> {
        self.read(async |client| client.sync("/").await)?;
        let mut first = None;
        for mutation in mutations {
            let current = match self.get(mutation.path()) {
                Err(Errno::ENOENT) => None,
                result => Some(result?),
            };
            if !mutation.was_applied(current.as_ref())? {
                return Ok(None);
            }
            first.get_or_insert(current.map(|now| now.stat).unwrap_or_default());
        }
        Ok(first)
    }

    /// Moves a subtree with its ACLs. Nothing is deleted unless everything was copied.
    pub(crate) fn move_tree(&self, from: &str, to: &str) -> Result<(), Errno> {
        let mut tracker = ProgressTracker::new(());
        let moved = self.write(async |client| {
            move_subtree(client, (from, to), false, &mut tracker, drop).await
        })?;
        let summary = tracker.summary();
        match moved {
            Ok(_) if summary.failed + summary.counters_failed == 0 => Ok(()),
            Ok(_) => {
                tracing::warn!(from, to, "move incomplete: check both subtrees");
                Err(Errno::EIO)
            }
            Err(OperationError::Client(error)) => Err(errno(&error)),
            Err(error) => {
                tracing::warn!(from, to, %error, "cannot move the subtree");
                Err(Errno::EPERM)
            }
        }
    }

    /// Returns a node's ACL for use on another node.
    pub(crate) fn acl_to_copy(&self, path: &str) -> Result<Vec<Acl<'static>>, Errno> {
        let entries = self.acl(path)?;
        if acl::masked_user(&entries).is_some() {
            tracing::warn!(
                path,
                "cannot copy a digest ACL without the ADMIN permission"
            );
            return Err(Errno::EACCES);
        }
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(czxid: i64, version: i32, data: &str) -> Snapshot {
        let stat = Stat {
            czxid,
            version,
            ..Stat::default()
        };
        let data = Arc::new(data.into());
        Snapshot { data, stat }
    }

    #[test]
    fn the_outcome_of_a_lost_save_is_never_guessed() {
        let precondition = Precondition::Unchanged(node(7, 3, "old").stat);
        let save = Mutation::Save("/a", b"new", &precondition);
        for (current, expected) in [
            (Some(node(7, 3, "old")), Ok(false)),
            (Some(node(7, 4, "new")), Ok(true)),
            (Some(node(7, 4, "other")), Ok(false)),
            (Some(node(7, 5, "new")), Err(Errno::EIO)),
            (Some(node(8, 3, "old")), Err(Errno::EIO)),
            (None, Err(Errno::EIO)),
        ] {
            assert_eq!(save.was_applied(current.as_ref()), expected);
        }
    }
}
