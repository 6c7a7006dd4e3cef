//! A distributed read-write lock.

use std::sync::Arc;
use std::time::Duration;

use zooid_client::Client;

use crate::ephemeral::{EphemeralGuard, EphemeralSpec, hex, name, uuid};
use crate::error::Error;
use crate::hold::{Hold, ReadWriteRole};
use crate::layout::{READ, WRITE};
use crate::options::RecipeOptions;
use crate::wait_queue::{LockParticipant, WaitQueue};

/// A distributed lock that is granted to many readers or one writer, in request order.
///
/// It is compatible with Curator's `InterProcessReadWriteLock`, or kazoo's `ReadLock` and
/// `WriteLock`.
///
/// A writer can downgrade with [`Hold::step_down`]. A reader cannot upgrade, because it would
/// deadlock with itself, so a `ReadWriteLock` that holds a read lock rejects a request to write. Give
/// each task its own clone.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// let lock = zooid_recipes::ReadWriteLock::new(&client, "/locks/index");
/// let mut hold = lock.write().lock().await?;
/// // Write; then let others read too, but no other writer in between:
/// hold.step_down().await?;
/// hold.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct ReadWriteLock {
    read: WaitQueue,
    write: WaitQueue,
    /// Shared with this handle's read holds, so the reference count shows whether any exist.
    reads: Arc<()>,
}

/// The read side or the write side of a [`ReadWriteLock`].
#[derive(Debug, Clone, Copy)]
pub struct ReadWriteLockHalf<'l> {
    lock: &'l ReadWriteLock,
    is_reader: bool,
}

impl Clone for ReadWriteLock {
    fn clone(&self) -> ReadWriteLock {
        ReadWriteLock {
            read: self.read.clone(),
            write: self.write.clone(),
            reads: Arc::default(),
        }
    }
}

impl ReadWriteLock {
    /// Creates a handle to the lock at `path`.
    pub fn new(client: &Client, path: &str) -> ReadWriteLock {
        ReadWriteLock::with(client, path, RecipeOptions::default())
    }

    /// Like [`ReadWriteLock::new`], but with a custom [`RecipeOptions`].
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> ReadWriteLock {
        ReadWriteLock {
            read: WaitQueue::new(client, path, setup.clone(), READ),
            write: WaitQueue::new(client, path, setup, WRITE),
            reads: Arc::default(),
        }
    }

    /// Returns the shared, read side of the lock.
    pub fn read(&self) -> ReadWriteLockHalf<'_> {
        let is_reader = true;
        ReadWriteLockHalf {
            lock: self,
            is_reader,
        }
    }

    /// Returns the exclusive, write side of the lock.
    pub fn write(&self) -> ReadWriteLockHalf<'_> {
        let is_reader = false;
        ReadWriteLockHalf {
            lock: self,
            is_reader,
        }
    }

    /// Returns the holders and the waiters, in order. The result may already be stale.
    pub async fn line(&self) -> Result<Vec<LockParticipant>, Error> {
        self.write.all().await
    }
}

impl ReadWriteLockHalf<'_> {
    /// Waits to acquire the lock, or fails when the session ends.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future gives up its position in the wait queue.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Misuse`] if a handle that holds a read lock requests the write lock.
    pub async fn lock(&self) -> Result<Hold, Error> {
        self.may_wait()?;
        Ok(self.with_role(self.line().wait().await?))
    }

    /// Acquires the lock if no conflicting holder or waiter exists, and returns `None` otherwise.
    pub async fn try_lock(&self) -> Result<Option<Hold>, Error> {
        let hold = self.line().try_now().await?;
        Ok(hold.map(|hold| self.with_role(hold)))
    }

    /// Like [`ReadWriteLockHalf::lock`], but returns `None` after `limit`. A zero limit is equivalent to
    /// [`ReadWriteLockHalf::try_lock`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Misuse`] if a handle that holds a read lock requests the write lock.
    pub async fn lock_within(&self, limit: Duration) -> Result<Option<Hold>, Error> {
        self.may_wait()?;
        let hold = self.line().wait_within(limit).await?;
        Ok(hold.map(|hold| self.with_role(hold)))
    }

    fn line(&self) -> &WaitQueue {
        match self.is_reader {
            true => &self.lock.read,
            false => &self.lock.write,
        }
    }

    fn may_wait(&self) -> Result<(), Error> {
        // Each read hold of this handle owns a reference. A writer would queue behind that hold and
        // wait for itself.
        if self.is_reader || Arc::strong_count(&self.lock.reads) == 1 {
            return Ok(());
        }
        Err(Error::Misuse {
            path: self.lock.write.path.clone(),
            problem: "acquiring the write lock while holding the read lock would deadlock: release the read lock \
                 first, or use a clone if another task holds it",
        })
    }

    fn with_role(&self, mut hold: Hold) -> Hold {
        let reads = &self.lock.reads;
        hold.role = Some(match self.is_reader {
            true => ReadWriteRole::Reader {
                _reads: reads.clone(),
            },
            false => ReadWriteRole::Writer {
                parent: self.lock.read.path.clone(),
                setup: self.lock.read.setup.clone(),
                reads: Arc::downgrade(reads),
            },
        });
        hold
    }
}

impl Hold {
    /// Downgrades a write lock to a read lock without admitting another writer in between.
    ///
    /// The fencing token is unchanged. After an error, the hold is still a write lock.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Misuse`] if the hold does not come from [`ReadWriteLock::write`].
    pub async fn step_down(&mut self) -> Result<(), Error> {
        let Some(ReadWriteRole::Writer {
            parent,
            setup,
            reads,
        }) = &self.role
        else {
            return Err(Error::Misuse {
                path: self.path().to_owned(),
                problem: "only a write lock can be downgraded to a read lock",
            });
        };
        let role = ReadWriteRole::Reader {
            // The `ReadWriteLock` handle may already have been dropped.
            _reads: reads.upgrade().unwrap_or_default(),
        };
        // The read node reuses the writer's sequence number, so that all waiters stay after it.
        let names = self.ephemeral().nodes().iter().map(|node| {
            let name = name(&node.path);
            let (stem, number) = name.split_at(name.len() - 10);
            match stem.ends_with(WRITE.curator) {
                true => format!("_c_{}-{}{number}", uuid(), READ.curator),
                false => format!("f{}{}{number}", &hex()[1..], READ.kazoo),
            }
        });
        let wanted = EphemeralSpec {
            client: self.ephemeral().client().clone(),
            parent: parent.clone(),
            names: names.collect(),
            sequential: false,
        };
        // The read node is created in one multi with a check on the write node. If the write lock
        // is already gone, reusing its number would jump the queue past a new holder.
        let own = EphemeralGuard::create_if_others_exist(wanted, setup, &self.ephemeral().paths())
            .await?;
        self.change(own).await?;
        self.role = Some(role);
        Ok(())
    }
}
