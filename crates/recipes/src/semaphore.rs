//! A distributed counting semaphore.

use std::time::Duration;

use tokio::time::timeout;
use zooid_client::{Client, CreateMode, ErrorCode};

use crate::ephemeral::{
    self, EphemeralGuard, EphemeralSpec, create_parents, hex, join, uuid, with_retries,
};
use crate::error::Error;
use crate::hold::Hold;
use crate::layout::{self, LEASES, LOCK};
use crate::options::{NamingConvention, RecipeOptions};
use crate::wait_queue::{LockParticipant, WaitQueue, waiting};

/// A distributed semaphore that grants a fixed number of leases in request order.
///
/// It is compatible with either Curator's `InterProcessSemaphoreV2` or kazoo's `Semaphore`, which
/// have no common layout. All participants must use the same number of leases. A lock, an
/// election or a semaphore with the other layout on the same path is an [`Error::Conflict`].
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// // Three downloads at a time, on all machines together.
/// let lease = zooid_recipes::Semaphore::new(&client, "/downloads", 3).acquire().await?;
/// lease.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Semaphore {
    client: Client,
    path: String,
    limit: usize,
    setup: RecipeOptions,
    /// The parent of the lease nodes.
    leases: String,
    /// The internal lock. Only its holder waits for a lease, and other participants queue for the
    /// lock.
    line: WaitQueue,
}

impl Semaphore {
    /// Creates a handle to the semaphore at `path` with `leases` leases.
    pub fn new(client: &Client, path: &str, leases: usize) -> Semaphore {
        Semaphore::with(client, path, leases, RecipeOptions::default())
    }

    /// Like [`Semaphore::new`], but with a custom [`RecipeOptions`].
    pub fn with(client: &Client, path: &str, leases: usize, setup: RecipeOptions) -> Semaphore {
        let (line, place) = match setup.convention() {
            NamingConvention::Kazoo => (format!("{path}-__lock__"), path.to_owned()),
            _ => (join(path, "locks"), join(path, LEASES)),
        };
        Semaphore {
            line: WaitQueue::new(client, &line, setup.clone().names(setup.convention()), LOCK),
            client: client.clone(),
            path: path.to_owned(),
            limit: leases,
            setup,
            leases: place,
        }
    }

    /// Waits to acquire a lease, or fails when the session ends.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future gives up its position in the wait queue.
    pub async fn acquire(&self) -> Result<Hold, Error> {
        self.prepare().await?;
        loop {
            // The lock admits one waiter at a time, so only one lease node is ever in excess of the
            // limit.
            let turn = self.line.wait().await?;
            let lease = tokio::select! {
                biased;
                // Another participant may hold the lock now. Two waiters with a lease node each
                // would deadlock.
                _ = turn.lost() => continue,
                lease = self.lease(true) => lease?,
            };
            if let Some(lease) = lease {
                return Ok(lease);
            }
        }
    }

    /// Acquires a lease if one is free and there are no waiters, and returns `None` otherwise.
    pub async fn try_acquire(&self) -> Result<Option<Hold>, Error> {
        self.prepare().await?;
        if self.held_leases().await?.len() >= self.limit {
            return Ok(None);
        }
        // Release the lock in the background, because the lease could be lost while waiting for
        // that.
        match self.line.try_now().await? {
            Some(_turn) => self.lease(false).await,
            None => Ok(None),
        }
    }

    /// Like [`Semaphore::acquire`], but returns `None` after `limit`. A zero limit is equivalent to
    /// [`Semaphore::try_acquire`].
    pub async fn acquire_within(&self, limit: Duration) -> Result<Option<Hold>, Error> {
        if limit.is_zero() {
            return self.try_acquire().await;
        }
        timeout(limit, self.acquire()).await.ok().transpose()
    }

    /// Returns the holders and then the waiters, in order. The result may already be stale.
    pub async fn line(&self) -> Result<Vec<LockParticipant>, Error> {
        let leases = self.held_leases().await?;
        let paths = leases.iter().map(|name| join(&self.leases, name)).collect();
        let mut all = waiting(&self.client, paths).await?;
        all.sort_by_key(|one| one.fence);
        // The first waiter has already created its lease node, but is not a holder.
        all.truncate(self.limit);
        all.iter_mut().for_each(|one| one.holds = true);
        let waiters = self.line.all().await?.into_iter();
        all.extend(waiters.map(|one| LockParticipant {
            holds: false,
            ..one
        }));
        Ok(all)
    }

    /// Creates a lease node and, if `waits` is set, waits until the count is within the limit.
    /// Returns `None` if no lease was free or another client deleted the node.
    async fn lease(&self, waits: bool) -> Result<Option<Hold>, Error> {
        let (name, sequential) = match self.setup.convention() {
            NamingConvention::Kazoo => (hex(), false),
            _ => (format!("_c_{}-lease-", uuid()), true),
        };
        let wanted = EphemeralSpec {
            client: self.client.clone(),
            parent: self.leases.clone(),
            names: vec![name],
            sequential,
        };
        // Create first, then count. Counting first could let two clients take the same free lease.
        let own = EphemeralGuard::create(wanted, &self.setup).await?;
        if let Err(error) = self.reject_other_recipes().await {
            own.remove().await?;
            return Err(error);
        }
        loop {
            let children = with_retries(|| self.client.get_children_watch(&self.leases)).await;
            let (names, watch) = match children {
                Ok((names, _, watch)) => (names, watch),
                Err(error) if error.is_no_node() => return Ok(None),
                Err(error) => return Err(error.into()),
            };
            // The lease node was deleted, so the count below would not include this participant.
            if !names.iter().any(|name| name == own.name()) {
                return Ok(None);
            }
            if names.len() <= self.limit {
                return match Hold::new(own).await {
                    Err(Error::Client(error)) if error.is_no_node() => Ok(None),
                    held => held.map(Some),
                };
            }
            if !waits {
                own.remove().await?;
                return Ok(None);
            }
            watch.event().await?;
        }
    }

    async fn held_leases(&self) -> Result<Vec<String>, Error> {
        layout::children(&self.client, &self.leases).await
    }

    /// Fails if a lock, an election or a semaphore with the other layout is active on this path.
    async fn reject_other_recipes(&self) -> Result<(), Error> {
        let (client, path) = (&self.client, &self.path);
        let names = layout::children(client, path).await?;
        layout::reject_contenders(path, &names)?;
        match self.setup.convention() {
            NamingConvention::Kazoo => layout::reject_curator_leases(client, path, &names).await,
            _ => layout::reject_kazoo_leases(client, path, &names).await,
        }
    }

    /// Validates the settings. With kazoo's names, the number of leases is stored in the parent
    /// node.
    async fn prepare(&self) -> Result<(), Error> {
        let misuse = |problem| {
            let path = self.path.clone();
            Err(Error::Misuse { path, problem })
        };
        match self.setup.convention() {
            _ if self.limit == 0 => {
                return misuse("a semaphore needs at least one lease");
            }
            NamingConvention::Curator => return Ok(()),
            NamingConvention::Both => {
                return misuse("Curator's and kazoo's semaphores are incompatible: choose one");
            }
            NamingConvention::Kazoo => {}
        }
        let limit = self.limit.to_string();
        loop {
            let data = match with_retries(|| self.client.get(&self.path)).await {
                Ok((data, _)) => data.unwrap_or_default(),
                Err(error) if error.is_no_node() => {
                    self.make_counted(&limit).await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            // As in kazoo, non-numeric data is ignored.
            let stated = std::str::from_utf8(&data).ok().map(str::trim);
            return match stated.and_then(|text| text.parse::<usize>().ok()) {
                Some(stated) if stated != self.limit => Err(Error::Data {
                    path: self.path.clone(),
                    found: format!("the number {stated}"),
                    expected: "the configured number of leases",
                }),
                _ => Ok(()),
            };
        }
    }

    async fn make_counted(&self, limit: &str) -> Result<(), Error> {
        let (acl, mode) = (&self.setup.acl, CreateMode::Persistent);
        match with_retries(|| self.client.create(&self.path, limit, acl, mode)).await {
            Err(error) if error.is_no_node() => match ephemeral::parent(&self.path) {
                Some(parent) => create_parents(&self.client, parent, mode, acl).await,
                None => Err(error.into()),
            },
            Err(error) if error.code() != Some(ErrorCode::NodeExists) => Err(error.into()),
            _ => Ok(()),
        }
    }
}
