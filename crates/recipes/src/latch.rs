//! Leader election with the node names of Curator's `LeaderLatch`.

use std::time::Duration;

use zooid_client::Client;

use crate::error::Error;
use crate::hold::Hold;
use crate::layout::LATCH;
use crate::options::RecipeOptions;
use crate::wait_queue::{LockParticipant, WaitQueue};

/// A leader election. Each candidate identifies itself with [`RecipeOptions::data`] and can query the
/// leader.
///
/// It is compatible with Curator's `LeaderLatch` or kazoo's `Election`. For `LeaderSelector`, use
/// [`LeaderSelector`](crate::LeaderSelector).
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// # async fn lead() {}
/// use zooid_recipes::{LeaderLatch, RecipeOptions};
///
/// let latch = LeaderLatch::with(&client, "/billing/leader", RecipeOptions::default().data("host-1"));
/// loop {
///     let leadership = latch.lead().await?;
///     tokio::select! {
///         () = lead() => return leadership.release().await,
///         why = leadership.lost() => eprintln!("not the leader any more: {why}"),
///     }
/// }
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct LeaderLatch {
    line: WaitQueue,
}

impl LeaderLatch {
    /// Creates an anonymous candidate for the election at `path`.
    pub fn new(client: &Client, path: &str) -> LeaderLatch {
        LeaderLatch::with(client, path, RecipeOptions::default())
    }

    /// Like [`LeaderLatch::new`], but with a custom [`RecipeOptions`].
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> LeaderLatch {
        LeaderLatch {
            line: WaitQueue::new(client, path, setup, LATCH),
        }
    }

    /// Waits until this candidate is the leader, or fails when the session ends. Dropping the
    /// future withdraws the candidate.
    pub async fn lead(&self) -> Result<Hold, Error> {
        self.line.wait().await
    }

    /// Like [`LeaderLatch::lead`], but returns `None` after `limit`. A zero limit succeeds only if no
    /// other candidate exists.
    pub async fn lead_within(&self, limit: Duration) -> Result<Option<Hold>, Error> {
        self.line.wait_within(limit).await
    }

    /// Returns the current leader. The result may already be stale.
    pub async fn leader(&self) -> Result<Option<LockParticipant>, Error> {
        self.line.first().await
    }

    /// Returns the leader and the other candidates, in order of succession.
    pub async fn line(&self) -> Result<Vec<LockParticipant>, Error> {
        self.line.all().await
    }
}
