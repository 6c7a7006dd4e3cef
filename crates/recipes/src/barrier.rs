//! Barriers that synchronise processes.

mod double;

use std::time::Duration;

use tokio::time::timeout;
use zooid_client::{Client, CreateMode, Error as ClientError, ErrorCode};

use crate::ephemeral::{create_parents, parent, with_retries};
use crate::error::Error;
use crate::options::RecipeOptions;
use crate::persistent_node::renewed;

pub use double::{DoubleBarrier, DoubleBarrierGuard};

/// A distributed barrier that blocks callers while it is closed.
///
/// The barrier is closed while its node exists, even after the process that closed it has exited.
/// It is compatible with Curator's `DistributedBarrier` and kazoo's `Barrier`.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// let barrier = zooid_recipes::Barrier::new(&client, "/maintenance");
/// barrier.close().await?;
/// // Others stand at `barrier.wait().await?` until:
/// barrier.open().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Barrier {
    client: Client,
    path: String,
    setup: RecipeOptions,
}

impl Barrier {
    /// Creates a handle to the barrier at `path`.
    pub fn new(client: &Client, path: &str) -> Barrier {
        Barrier::with(client, path, RecipeOptions::default())
    }

    /// Like [`Barrier::new`], but with a custom [`RecipeOptions`].
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> Barrier {
        Barrier {
            client: client.clone(),
            path: path.to_owned(),
            setup,
        }
    }

    /// Closes the barrier. Does nothing if it is already closed.
    pub async fn close(&self) -> Result<(), Error> {
        let client = self.client.renew_session().await?;
        let RecipeOptions { acl, data, .. } = &self.setup;
        loop {
            let create = || client.create(&self.path, data.as_slice(), acl, CreateMode::Persistent);
            match with_retries(create).await {
                Err(error) if error.is_no_node() => match parent(&self.path) {
                    Some(above) => {
                        create_parents(&client, above, self.setup.convention().parents(), acl)
                            .await?
                    }
                    None => return Err(error.into()),
                },
                Err(error) if error.code() != Some(ErrorCode::NodeExists) => {
                    return Err(error.into());
                }
                _ => return Ok(()),
            }
        }
    }

    /// Opens the barrier and releases all waiters. Does nothing if it is already open.
    pub async fn open(&self) -> Result<(), Error> {
        let client = self.client.renew_session().await?;
        match with_retries(|| client.delete(&self.path, None)).await {
            Err(error) if !error.is_no_node() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Returns `true` if the barrier is closed.
    pub async fn is_closed(&self) -> Result<bool, Error> {
        let client = self.client.renew_session().await?;
        self.catch_up(&client).await?;
        Ok(with_retries(|| client.exists(&self.path)).await?.is_some())
    }

    /// Syncs with the leader, so that a lagging server cannot let a caller pass a closed barrier.
    async fn catch_up(&self, client: &Client) -> Result<(), ClientError> {
        with_retries(|| client.sync(&self.path)).await
    }

    /// Waits until the barrier is open, across reconnects and session expiry.
    pub async fn wait(&self) -> Result<(), Error> {
        let mut client = self.client.renew_session().await?;
        loop {
            let look = async {
                self.catch_up(&client).await?;
                let (stat, watch) = with_retries(|| client.exists_watch(&self.path)).await?;
                match stat {
                    Some(_) => watch.event().await.map(|_| false),
                    None => Ok(true),
                }
            };
            match look.await.map_err(Error::from) {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) if error.is_session_ended() => match renewed(&client).await {
                    Some(next) => client = next,
                    None => return Err(error),
                },
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits up to `limit` for the barrier to open, and returns whether it did. A zero limit checks
    /// once.
    pub async fn wait_within(&self, limit: Duration) -> Result<bool, Error> {
        if limit.is_zero() {
            return Ok(!self.is_closed().await?);
        }
        match timeout(limit, self.wait()).await {
            Ok(result) => result.map(|()| true),
            Err(_) => Ok(false),
        }
    }
}
