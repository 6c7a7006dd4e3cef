//! A distributed mutual exclusion lock.

use std::time::Duration;

use zooid_client::Client;

use crate::error::Error;
use crate::hold::Hold;
use crate::layout::LOCK;
use crate::options::RecipeOptions;
use crate::wait_queue::{LockParticipant, WaitQueue};

/// A distributed lock that is granted to one process at a time, in request order.
///
/// Depending on [`NamingConvention`](crate::NamingConvention), it is compatible with Curator's `InterProcessMutex` and
/// `LeaderSelector`, or with kazoo's `Lock` and `Election`. The lock is not re-entrant. It also waits
/// for read-write locks and elections on the same path, in either naming. A semaphore on that path is an
/// [`Error::Conflict`].
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use zooid_client::{Client, Options};
/// use zooid_recipes::Mutex;
///
/// let client = Client::connect("localhost:2181", Options::default()).await?;
/// let hold = Mutex::new(&client, "/locks/report").lock().await?;
/// println!("mine, with token {}", hold.fence());
/// hold.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Mutex {
    line: WaitQueue,
}

impl Mutex {
    /// Creates a handle to the lock at `path`.
    pub fn new(client: &Client, path: &str) -> Mutex {
        Mutex::with(client, path, RecipeOptions::default())
    }

    /// Like [`Mutex::new`], but with a custom [`RecipeOptions`].
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> Mutex {
        Mutex {
            line: WaitQueue::new(client, path, setup, LOCK),
        }
    }

    /// Waits to acquire the lock, or fails when the session ends.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future gives up its position in the wait queue.
    pub async fn lock(&self) -> Result<Hold, Error> {
        self.line.wait().await
    }

    /// Acquires the lock if it has no holder and no waiters, and returns `None` otherwise.
    pub async fn try_lock(&self) -> Result<Option<Hold>, Error> {
        self.line.try_now().await
    }

    /// Like [`Mutex::lock`], but returns `None` after `limit`. A zero limit is equivalent to
    /// [`Mutex::try_lock`].
    pub async fn lock_within(&self, limit: Duration) -> Result<Option<Hold>, Error> {
        self.line.wait_within(limit).await
    }

    /// Returns the holder and the waiters, in order. The result may already be stale.
    pub async fn line(&self) -> Result<Vec<LockParticipant>, Error> {
        self.line.all().await
    }

    /// Asks a holder from [`Mutex::line`] to release the lock. The request is advisory: see
    /// [`Hold::revoked`].
    pub async fn revoke(&self, holder: &LockParticipant) -> Result<(), Error> {
        holder.revoke(&self.line.client).await
    }
}
