//! Batches writes into transactions, and continues after individual writes are rejected.

use std::collections::{HashSet, VecDeque};
use std::mem::take;

use futures_util::future::join_all;
use tokio::task::JoinSet;
use zooid_client::internal::expecting_denial;
use zooid_client::{Acl, Client, CreateMode, Error, ErrorCode, Op, acl};
use zooid_proto::counter_jump_acl;

use crate::path::{ancestors, child};
use crate::read::MAX_IN_FLIGHT;

/// The maximum number of operations in one transaction.
pub const MAX_BATCH_OPS: usize = 1000;
/// The maximum size of one transaction: half of the default `jute.maxbuffer`.
pub const MAX_BATCH_BYTES: usize = 512 << 10;
/// The child that is created and deleted to advance its parent's sequence counter.
pub const STEP_NODE: &str = "zooid-sequence-step";
/// The furthest that one counter is raised in steps, each of which creates and deletes a child. Steps are needed
/// without ADMIN permission on the node, or under a leader that cannot raise a counter in one transaction.
pub const MAX_STEPS: u32 = 1_000_000;
/// An upper bound for the encoding overhead of one operation or ACL entry.
const OVERHEAD_BYTES: usize = 64;
/// After this many rejections in one batch, the remaining writes are sent one at a time.
const MAX_BATCH_RETRIES: usize = 8;

/// A change to one node. A `version` of `None` matches any version.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(
    missing_docs,
    reason = "the fields are the arguments of the client's methods"
)]
pub enum Write {
    /// Creates a node.
    Create {
        path: String,
        data: Option<Vec<u8>>,
        acl: Vec<Acl<'static>>,
        mode: CreateMode,
    },
    /// Replaces the data.
    SetData {
        path: String,
        data: Option<Vec<u8>>,
        version: Option<i32>,
    },
    /// Deletes a node. Without a version, a missing node counts as deleted.
    Delete { path: String, version: Option<i32> },
    /// Replaces the ACL. The protocol does not allow this in a transaction.
    SetAcl {
        path: String,
        acl: Vec<Acl<'static>>,
        version: Option<i32>,
    },
    /// Advances the sequence counter by creating and deleting a child `steps` times.
    RaiseCounter { path: String, steps: u32 },
}

impl Write {
    /// Returns the path of the node.
    pub fn path(&self) -> &str {
        match self {
            Write::Create { path, .. }
            | Write::SetData { path, .. }
            | Write::Delete { path, .. }
            | Write::SetAcl { path, .. }
            | Write::RaiseCounter { path, .. } => path,
        }
    }

    /// Returns an upper bound for the encoded size in bytes.
    pub fn size(&self) -> usize {
        let data_size = |data: &Option<Vec<u8>>| data.as_ref().map_or(0, Vec::len);
        let acl_size = |acl: &[Acl<'_>]| -> usize {
            let entries = acl.iter();
            entries
                .map(|entry| entry.id.name().len() + OVERHEAD_BYTES)
                .sum()
        };
        let base = self.path().len() + OVERHEAD_BYTES;
        match self {
            Write::Create { data, acl, .. } => base + data_size(data) + acl_size(acl),
            Write::SetData { data, .. } => base + data_size(data),
            Write::Delete { .. } => base,
            Write::SetAcl { acl, .. } => base + acl_size(acl),
            Write::RaiseCounter { path, steps } => step_size(path).saturating_mul(*steps as usize),
        }
    }

    /// Returns the multi operation, if the write corresponds to exactly one.
    pub fn op(&self) -> Option<Op<'_>> {
        match self {
            Write::Create {
                path,
                data,
                acl,
                mode,
            } => Some(Op::create(path, data.as_deref(), acl, *mode)),
            Write::SetData {
                path,
                data,
                version,
            } => Some(Op::set(path, data.as_deref(), *version)),
            Write::Delete { path, version } => Some(Op::delete(path, *version)),
            Write::SetAcl { .. } | Write::RaiseCounter { .. } => None,
        }
    }

    pub(crate) fn op_count(&self) -> usize {
        match self {
            Write::RaiseCounter { steps, .. } => (*steps as usize).saturating_mul(2),
            _ => 1,
        }
    }

    fn is_set_acl(&self) -> bool {
        matches!(self, Write::SetAcl { .. })
    }
}

fn step_size(path: &str) -> usize {
    2 * (path.len() + STEP_NODE.len() + OVERHEAD_BYTES)
}

/// Returns the transaction after which the next sequential child of `path` gets at least the number `next`. It needs
/// ADMIN permission. The value is absolute, so two clients that raise one counter at once do not add their jumps.
pub(crate) fn jump_writes(path: &str, next: u32) -> [Write; 4] {
    let create = |acl| Write::Create {
        path: child(path, STEP_NODE),
        data: Some(Vec::new()),
        acl,
        mode: CreateMode::Persistent,
    };
    let delete = Write::Delete {
        path: child(path, STEP_NODE),
        version: None,
    };
    let (step, jump) = (create(acl::open().to_vec()), create(counter_jump_acl(next)));
    [step, delete.clone(), jump, delete]
}

/// The result of one write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// The server applied the write.
    Applied,
    /// The server rejected the write. The error is always [`Error::Refused`].
    Rejected(Error),
    /// The write was not sent: an ancestor could not be created, or a descendant was not deleted.
    Blocked,
}

/// A completed write.
#[derive(Debug)]
pub struct CompletedWrite<T = ()> {
    /// The write.
    pub write: Write,
    /// The value that was passed to [`BatchWriter::push`].
    pub tag: T,
    /// The result.
    pub status: Status,
}

/// The index and error code of the write that a transaction failed at, if any.
type CommitResult = Result<Option<(usize, i32)>, Error>;

/// Applies writes in order, in as few transactions as the size limits allow.
///
/// When the server rejects a write, the rest of its batch is retried without it. Each write yields
/// one [`CompletedWrite`]. Call [`take_outcomes`](Self::take_outcomes) regularly, because outcomes hold
/// the written data.
pub struct BatchWriter<T = ()> {
    client: Client,
    max_ops: usize,
    /// Either only `SetAcl` writes or none.
    batch: VecDeque<(Write, T)>,
    batch_ops: usize,
    batch_bytes: usize,
    /// The previous batch, which is in flight while this one fills. The next is sent only after its result.
    sent: JoinSet<(Vec<Write>, CommitResult)>,
    sent_tags: Vec<T>,
    outcomes: Vec<CompletedWrite<T>>,
    /// Nodes that could not be created.
    missing: HashSet<String>,
    /// Nodes that cannot or must not be deleted. Closed under ancestors.
    protected: HashSet<String>,
    transactions: u64,
}

impl<T> BatchWriter<T> {
    /// Creates a writer with an empty batch.
    pub fn new(client: &Client) -> Self {
        BatchWriter {
            client: client.clone(),
            max_ops: MAX_BATCH_OPS,
            batch: VecDeque::new(),
            batch_ops: 0,
            batch_bytes: 0,
            sent: JoinSet::new(),
            sent_tags: Vec::new(),
            outcomes: Vec::new(),
            missing: HashSet::new(),
            protected: HashSet::new(),
            transactions: 0,
        }
    }

    /// Sets the maximum number of operations in one transaction.
    pub fn max_ops(mut self, max_ops: usize) -> Self {
        self.max_ops = max_ops;
        self
    }

    /// Returns the number of transactions committed so far.
    pub fn transactions(&self) -> u64 {
        self.transactions
    }

    /// Removes and returns the outcomes of the writes that have completed.
    pub fn take_outcomes(&mut self) -> Vec<CompletedWrite<T>> {
        take(&mut self.outcomes)
    }

    /// Blocks later deletes of `path` and its ancestors.
    pub fn protect(&mut self, path: &str) {
        self.protected.insert(path.to_owned());
        self.protected.extend(ancestors(path).map(str::to_owned));
    }

    /// Adds a write to the batch, after sending the batch if the write does not fit.
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    pub async fn push(&mut self, write: Write, tag: T) -> Result<(), Error> {
        self.enqueue(write, None, tag).await
    }

    /// Adds a [`Write::RaiseCounter`] by `steps`, after which the counter is `next`. If the steps do not fit in one
    /// transaction, it jumps to `next` where the server permits that. More than [`MAX_STEPS`] can only jump, so their
    /// rejection is that of the jump: `InvalidAcl` from a leader without that extension.
    pub async fn push_raise(
        &mut self,
        path: String,
        (steps, next): (u32, u32),
        tag: T,
    ) -> Result<(), Error> {
        let write = Write::RaiseCounter { path, steps };
        self.enqueue(write, Some(next), tag).await
    }

    async fn enqueue(&mut self, write: Write, jump_to: Option<u32>, tag: T) -> Result<(), Error> {
        let (ops, bytes) = (write.op_count(), write.size());
        let max_ops = match write.is_set_acl() {
            true => MAX_IN_FLIGHT,
            false => self.max_ops,
        };
        let same_kind = |(last, _): &(Write, T)| last.is_set_acl() == write.is_set_acl();
        let is_full = self.batch_ops.saturating_add(ops) > max_ops
            || self.batch_bytes.saturating_add(bytes) > MAX_BATCH_BYTES;
        if !self.batch.back().is_none_or(same_kind) || is_full && write.op().is_none() {
            self.flush().await?;
        } else if is_full {
            self.send().await?;
        }
        let status = match &write {
            _ if self.is_blocked(&write) => Status::Blocked,
            // This scheme marks credentials and limit rules. An administrator who imports another user's file must
            // not create them, under any chroot.
            Write::Create { acl, .. } if acl.iter().any(|entry| entry.id.scheme() == "super") => {
                self.reject(&write, ErrorCode::InvalidAcl.code())
            }
            Write::RaiseCounter { steps: 0, .. } => Status::Applied,
            // A leader that does not guard these nodes would apply it.
            _ if self.client.is_guarded(write.path()) => {
                self.reject(&write, ErrorCode::NoAuth.code())
            }
            Write::RaiseCounter { path, steps } if ops > max_ops || bytes > MAX_BATCH_BYTES => {
                match jump_to {
                    Some(next) => self.jump_or_step(&write, *steps, next).await?,
                    None => self.raise_in_chunks(path, *steps).await?,
                }
            }
            _ => {
                self.batch_ops += ops;
                self.batch_bytes += bytes;
                self.batch.push_back((write, tag));
                return Ok(());
            }
        };
        self.outcomes.push(CompletedWrite { write, tag, status });
        Ok(())
    }

    /// Sends writes one at a time, and drops those that follow a failed one.
    pub(crate) async fn send_dependent(&mut self, writes: Vec<(Write, T)>) -> Result<(), Error> {
        self.flush().await?;
        for (write, tag) in writes {
            self.push(write, tag).await?;
            self.flush().await?;
            if self
                .outcomes
                .last()
                .is_none_or(|last| last.status != Status::Applied)
            {
                break;
            }
        }
        Ok(())
    }

    /// Sends the batch, and waits for all outcomes.
    ///
    /// # Errors
    /// The connection or the session was lost, a path is invalid, or the server rejected a request
    /// as a whole. The unfinished writes of the batch are dropped without an outcome, and may or
    /// may not have been applied.
    pub async fn flush(&mut self) -> Result<(), Error> {
        let batch = self.take_batch().await?;
        match batch.front().is_some_and(|(write, _)| write.is_set_acl()) {
            true => self.set_acls(batch).await,
            false => self.complete(batch, None).await,
        }
    }

    /// Sends the batch without waiting for its result.
    async fn send(&mut self) -> Result<(), Error> {
        let (client, writes): (_, Vec<Write>);
        (client, (writes, self.sent_tags)) = (
            self.client.clone(),
            self.take_batch().await?.into_iter().unzip(),
        );
        if !writes.is_empty() {
            self.sent.spawn(async move {
                let result = commit(&client, writes.iter().collect()).await;
                (writes, result)
            });
        }
        Ok(())
    }

    /// Completes the batch in flight, and returns the writes of the next one that its rejections do not block.
    async fn take_batch(&mut self) -> Result<VecDeque<(Write, T)>, Error> {
        (self.batch_ops, self.batch_bytes) = (0, 0);
        let mut batch = take(&mut self.batch);
        if let Some(sent) = self.sent.join_next().await {
            let (writes, result) = sent.expect("the task is not aborted and does not panic");
            let (sent, is_rejected) = (
                writes.into_iter().zip(take(&mut self.sent_tags)),
                result != Ok(None),
            );
            self.complete(sent.collect(), Some(result)).await?;
            if is_rejected {
                self.drop_blocked(&mut batch, 0);
            }
        }
        Ok(batch)
    }

    /// Commits a batch, without the writes that are rejected. `first` is the result of an attempt that was already made.
    async fn complete(
        &mut self,
        mut batch: VecDeque<(Write, T)>,
        mut first: Option<CommitResult>,
    ) -> Result<(), Error> {
        let mut rejections = 0;
        while !batch.is_empty() {
            // Each retry resends the batch, so many rejections would cost quadratic traffic.
            let count = match rejections < MAX_BATCH_RETRIES {
                true => batch.len(),
                false => 1,
            };
            let result = match first.take() {
                Some(result) => result,
                None => {
                    let writes = Vec::from_iter(batch.iter().take(count).map(|(write, _)| write));
                    commit(&self.client, writes).await
                }
            };
            let Some((index, code)) = result? else {
                self.transactions += 1;
                for (write, tag) in batch.drain(..count) {
                    let status = Status::Applied;
                    self.outcomes.push(CompletedWrite { write, tag, status });
                }
                continue;
            };
            rejections += 1;
            let (write, tag) = batch.remove(index).expect("the index is from this batch");
            let status = self.reject(&write, code);
            self.outcomes.push(CompletedWrite { write, tag, status });
            // The writes before the rejected one do not depend on it.
            self.drop_blocked(&mut batch, index);
        }
        Ok(())
    }

    fn drop_blocked(&mut self, batch: &mut VecDeque<(Write, T)>, start: usize) {
        for (write, tag) in batch.split_off(start) {
            if self.is_blocked(&write) {
                let status = Status::Blocked;
                self.outcomes.push(CompletedWrite { write, tag, status });
            } else {
                batch.push_back((write, tag));
            }
        }
    }

    async fn set_acls(&mut self, batch: VecDeque<(Write, T)>) -> Result<(), Error> {
        let mut requests = Vec::with_capacity(batch.len());
        for (write, _) in &batch {
            if let Write::SetAcl { path, acl, version } = write {
                requests.push(self.client.set_acl(path, acl, *version));
            }
        }
        let replies = join_all(requests).await;
        let mut result = Ok(());
        for ((write, tag), reply) in batch.into_iter().zip(replies) {
            let status = match reply {
                Ok(_) => Status::Applied,
                Err(error @ Error::Refused { .. }) => Status::Rejected(error),
                Err(error) => {
                    result = result.and(Err(error));
                    continue;
                }
            };
            self.transactions += u64::from(status == Status::Applied);
            self.outcomes.push(CompletedWrite { write, tag, status });
        }
        result
    }

    async fn jump_or_step(
        &mut self,
        write: &Write,
        steps: u32,
        next: u32,
    ) -> Result<Status, Error> {
        let writes = jump_writes(write.path(), next);
        match commit(&expecting_denial(&self.client), writes.iter().collect()).await? {
            None => {
                self.transactions += 1;
                Ok(Status::Applied)
            }
            Some(_) if steps <= MAX_STEPS => self.raise_in_chunks(write.path(), steps).await,
            Some((_, code)) => Ok(self.reject(write, code)),
        }
    }

    async fn raise_in_chunks(&mut self, path: &str, mut remaining: u32) -> Result<Status, Error> {
        let chunk = (MAX_BATCH_BYTES / step_size(path)).min(self.max_ops / 2);
        while remaining > 0 {
            let steps = remaining.min(chunk.max(1) as u32);
            let path = path.to_owned();
            let write = Write::RaiseCounter { path, steps };
            if let Some((_, code)) = commit(&self.client, vec![&write]).await? {
                return Ok(self.reject(&write, code));
            }
            self.transactions += 1;
            remaining -= steps;
        }
        Ok(Status::Applied)
    }

    /// Records which later writes a rejection blocks.
    fn reject(&mut self, write: &Write, code: i32) -> Status {
        match (write, ErrorCode::from_i32(code)) {
            (Write::Delete { version: None, .. }, Some(ErrorCode::NoNode)) => {
                return Status::Applied;
            }
            // Another client got there first, so the dependent writes can still succeed.
            (Write::Delete { .. }, Some(ErrorCode::NoNode))
            | (Write::Create { .. }, Some(ErrorCode::NodeExists)) => {}
            (Write::Delete { path, .. }, _) => self.protect(path),
            (Write::Create { path, .. }, _) => _ = self.missing.insert(path.clone()),
            _ => {}
        }
        Status::Rejected(Error::Refused {
            op: "Multi",
            path: write.path().to_owned(),
            code,
        })
    }

    fn is_blocked(&self, write: &Write) -> bool {
        let path = write.path();
        match write {
            Write::Delete { .. } => self.protected.contains(path),
            _ if self.missing.is_empty() => false,
            _ => {
                self.missing.contains(path)
                    || ancestors(path).any(|path| self.missing.contains(path))
            }
        }
    }
}

/// Refuses a write to a credential or a limit rule, as the leader does.
pub(crate) fn check_unguarded(client: &Client, op: &'static str, path: &str) -> Result<(), Error> {
    if !client.is_guarded(path) {
        return Ok(());
    }
    let (path, code) = (path.to_owned(), ErrorCode::NoAuth.code());
    Err(Error::Refused { op, path, code })
}

/// Sends one transaction. Returns the index and error code of the rejected write, if any.
pub(crate) async fn commit(client: &Client, writes: Vec<&Write>) -> CommitResult {
    let step_path = |write: &&Write| match write {
        Write::RaiseCounter { path, .. } => child(path, STEP_NODE),
        _ => String::new(),
    };
    let step_paths: Vec<String> = writes.iter().map(step_path).collect();
    let open = acl::open();
    let (mut ops, mut owners) = (Vec::with_capacity(writes.len()), Vec::new());
    for (index, (write, step)) in writes.iter().zip(&step_paths).enumerate() {
        ops.extend(write.op());
        if let Write::RaiseCounter { steps, .. } = write {
            for _ in 0..*steps {
                ops.push(Op::create(step, "", &open, CreateMode::Persistent));
                ops.push(Op::delete(step, None));
            }
        }
        owners.resize(ops.len(), index);
    }
    match client.multi(&ops).await {
        Ok(_) => Ok(None),
        Err(Error::Multi { index, code, .. }) if index < owners.len() => {
            Ok(Some((owners[index], code)))
        }
        Err(error) => Err(error),
    }
}
