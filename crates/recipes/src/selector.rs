//! Leader election with the node names of Curator's `LeaderSelector`.

use std::time::Duration;

use zooid_client::Client;

use crate::error::Error;
use crate::hold::Hold;
use crate::layout::LOCK;
use crate::options::RecipeOptions;
use crate::wait_queue::{LockParticipant, WaitQueue};

/// A rotating leader election: a candidate leads, releases the leadership and rejoins the queue.
///
/// It is compatible with Curator's `LeaderSelector` or kazoo's `Election`.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// # async fn one_round() {}
/// let selector = zooid_recipes::LeaderSelector::new(&client, "/billing/leader", "host-1");
/// loop {
///     let leadership = selector.lead().await?;
///     tokio::select! {
///         () = one_round() => leadership.release().await?,
///         why = leadership.lost() => eprintln!("not the leader any more: {why}"),
///     }
/// }
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct LeaderSelector {
    line: WaitQueue,
}

impl LeaderSelector {
    /// Creates a candidate named `id` for the election at `path`.
    pub fn new(client: &Client, path: &str, id: &str) -> LeaderSelector {
        LeaderSelector::with(client, path, id, RecipeOptions::default())
    }

    /// Like [`LeaderSelector::new`], but with custom node names or a custom ACL.
    pub fn with(client: &Client, path: &str, id: &str, setup: RecipeOptions) -> LeaderSelector {
        LeaderSelector {
            line: WaitQueue::new(client, path, setup.data(id), LOCK),
        }
    }

    /// Waits until this candidate is the leader, or fails when the session ends. Dropping the
    /// future withdraws the candidate.
    pub async fn lead(&self) -> Result<Hold, Error> {
        self.line.wait().await
    }

    /// Like [`LeaderSelector::lead`], but returns `None` after `limit`. A zero limit succeeds only if no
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
