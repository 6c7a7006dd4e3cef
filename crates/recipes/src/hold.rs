//! The guard for a lock, lease or leadership, which detects loss before another process can acquire
//! it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use zooid_client::{Client, ErrorCode, Op};

use crate::ephemeral::{EphemeralGuard, with_retries};
use crate::error::{Error, LockLossReason};
use crate::options::RecipeOptions;

/// A hold is confirmed six times per session timeout.
const CONFIRMATIONS_PER_TIMEOUT: u32 = 6;
/// The data that Curator writes to a node to request its release.
pub(crate) const REVOKE: &[u8] = b"__REVOKE__";
/// A confirmation is valid for half the session timeout. This is safe because a server may report
/// session activity half a tick late, and a session lasts at least two ticks.
const VALIDITY_DIVISOR: u32 = 2;

/// A guard for a lock, lease or leadership that this process holds.
///
/// The hold lasts until it is released or lost. [`Hold::lost`] completes before another process can
/// acquire it through session expiry.
///
/// Dropping the guard releases it in the background. A process that is about to exit should await
/// [`Hold::release`] or [`Client::close`], or other processes must wait for its session to expire.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// # async fn work(fence: i64) {}
/// let hold = zooid_recipes::Mutex::new(&client, "/locks/report").lock().await?;
/// tokio::select! {
///     () = work(hold.fence()) => hold.release().await?,
///     why = hold.lost() => eprintln!("stopped: {why}"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Hold {
    ephemeral: EphemeralGuard,
    fence: i64,
    monitor: OwnershipMonitor,
    pub(crate) role: Option<ReadWriteRole>,
}

/// The read-write state of a [`Hold`] from a [`ReadWriteLock`](crate::ReadWriteLock).
#[derive(Debug)]
pub(crate) enum ReadWriteRole {
    Reader {
        _reads: Arc<()>,
    },
    /// Keeps what a downgrade needs. The weak reference does not count as a reader.
    Writer {
        parent: String,
        setup: RecipeOptions,
        reads: Weak<()>,
    },
}

/// The result of the latest confirmation.
#[derive(Debug, Clone, Copy)]
struct OwnershipStatus {
    safe_until: Instant,
    lost: Option<LockLossReason>,
}

/// Periodically confirms that ephemeral nodes exist, until it is dropped.
#[derive(Debug)]
pub(crate) struct OwnershipMonitor {
    status: watch::Receiver<OwnershipStatus>,
    task: JoinHandle<()>,
}

impl Drop for OwnershipMonitor {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl OwnershipMonitor {
    /// `proved` is the send time of the last request that confirmed the nodes.
    pub(crate) fn new(client: Client, paths: Vec<String>, proved: Instant) -> OwnershipMonitor {
        let (beat, status) = watch::channel(OwnershipStatus {
            safe_until: proved + client.session_timeout() / VALIDITY_DIVISOR,
            lost: None,
        });
        let task = tokio::spawn(monitor_ownership(client, paths, proved, beat));
        OwnershipMonitor { status, task }
    }

    pub(crate) async fn lost(&self) -> LockLossReason {
        let mut pulse = self.status.clone();
        loop {
            let OwnershipStatus { safe_until, lost } = *pulse.borrow_and_update();
            if let Some(lost) = lost {
                return lost;
            }
            // The deadline is checked here too, so loss is reported even if the confirming task is
            // stalled.
            tokio::select! {
                biased;
                () = sleep_until(safe_until) => return LockLossReason::Unconfirmed,
                changed = pulse.changed() => if changed.is_err() {
                    // The runtime is shutting down.
                    return LockLossReason::SessionOver;
                },
            }
        }
    }

    pub(crate) fn safe_until(&self) -> Instant {
        self.status.borrow().safe_until
    }
}

impl Hold {
    /// Creates a hold from nodes that have already reached the holder's position.
    pub(crate) async fn new(mut ephemeral: EphemeralGuard) -> Result<Hold, Error> {
        let client = ephemeral.client().clone();
        // The wait may have outlasted the last confirmation, and a listing from a partitioned
        // server does not show that the session is still alive.
        ephemeral.confirm().await?;
        let fence = ephemeral.node().czxid;
        let monitor = OwnershipMonitor::new(client, ephemeral.paths(), ephemeral.confirmed_at);
        Ok(Hold {
            ephemeral,
            fence,
            monitor,
            role: None,
        })
    }

    /// Moves the hold to another node. The fencing token is kept, because other parties compare it.
    pub(crate) async fn change(&mut self, own: EphemeralGuard) -> Result<(), Error> {
        // The new node is confirmed before the old one is deleted, so there is no moment at which
        // another participant could acquire the lock.
        let changed = Hold::new(own).await?;
        self.monitor = changed.monitor;
        std::mem::replace(&mut self.ephemeral, changed.ephemeral)
            .remove()
            .await
    }

    pub(crate) fn ephemeral(&self) -> &EphemeralGuard {
        &self.ephemeral
    }

    /// Returns the fencing token, which is higher for each later holder.
    ///
    /// A protected resource should store the highest token that it has seen and reject lower ones,
    /// because a paused process cannot know that it has lost the hold.
    pub fn fence(&self) -> i64 {
        self.fence
    }

    /// Returns the path of the hold's node. Deleting the node breaks the hold.
    ///
    /// By default, a lock or an election has a second node with kazoo's name, and
    /// deleting that also breaks the hold.
    pub fn path(&self) -> &str {
        &self.ephemeral.node().path
    }

    /// Waits until the hold is lost and the protected work must stop.
    ///
    /// This completes at most half a session timeout after the last confirmation, whether or not
    /// the client is connected. A lost hold never recovers.
    pub async fn lost(&self) -> LockLossReason {
        self.monitor.lost().await
    }

    /// Returns the time until which session expiry cannot pass the hold to another process. It
    /// advances while the servers respond.
    pub fn safe_until(&self) -> Instant {
        self.monitor.safe_until()
    }

    /// Returns the reason if the hold is already lost. See [`Hold::lost`].
    pub fn is_lost(&self) -> Option<LockLossReason> {
        let OwnershipStatus { safe_until, lost } = *self.monitor.status.borrow();
        lost.or_else(|| (Instant::now() >= safe_until).then_some(LockLossReason::Unconfirmed))
    }

    /// Returns an operation that, placed first in a [`Client::multi`], makes the writes fail if the
    /// hold has ended. It checks only [`Hold::path`].
    pub fn check(&self) -> Op<'_> {
        Op::check(self.path(), None)
    }

    /// Waits until another client requests the release, with Curator's `Revoker` or
    /// [`Mutex::revoke`](crate::Mutex::revoke). The hold stays valid until it is released.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the hold is lost first.
    pub async fn revoked(&self) -> Result<(), Error> {
        let (client, path) = (self.ephemeral.client(), self.path());
        loop {
            let why = match with_retries(|| client.get_watch(path)).await {
                Ok((Some(data), ..)) if data == REVOKE => return Ok(()),
                Ok((.., watch)) => match watch.event().await {
                    Ok(_) => continue,
                    Err(_) => LockLossReason::SessionOver,
                },
                Err(error) if error.is_no_node() => LockLossReason::Deleted,
                Err(error) => return Err(error.into()),
            };
            let path = path.to_owned();
            return Err(Error::Lost { path, why });
        }
    }

    /// Releases the hold. While disconnected, this waits until the client reconnects or the session
    /// ends.
    ///
    /// If the future is dropped, the release completes in the background.
    pub async fn release(self) -> Result<(), Error> {
        // Stop confirming first, so that the deletion is not reported as a loss.
        drop(self.monitor);
        self.ephemeral.remove().await
    }
}

impl EphemeralGuard {
    /// Confirms that all nodes exist, unless they were confirmed recently.
    pub(crate) async fn confirm(&mut self) -> Result<(), zooid_client::Error> {
        if self.confirmed_at.elapsed() < self.client().session_timeout() / CONFIRMATIONS_PER_TIMEOUT
        {
            return Ok(());
        }
        // Validity counts from before the first attempt. The server saw the request no earlier than
        // this, however late the reply arrives.
        let sent = Instant::now();
        let paths = self.paths();
        with_retries(|| confirm_nodes(self.client(), &paths)).await?;
        self.confirmed_at = sent;
        Ok(())
    }
}

/// Sends a no-op write. Unlike a read, it proves that the leader still knows the session.
async fn confirm_nodes(client: &Client, paths: &[String]) -> Result<(), zooid_client::Error> {
    let checks: Vec<Op<'_>> = paths.iter().map(|path| Op::check(path, None)).collect();
    client.multi(&checks).await.map(drop)
}

async fn monitor_ownership(
    client: Client,
    paths: Vec<String>,
    mut proved: Instant,
    beat: watch::Sender<OwnershipStatus>,
) {
    let mut session = client.session_events();
    let lose = |lost| {
        beat.send_modify(|pulse| pulse.lost = Some(lost));
    };
    loop {
        // After a reconnect, the new server may grant a shorter timeout.
        let timeout = client.session_timeout();
        let safe_until = proved + timeout / VALIDITY_DIVISOR;
        beat.send_if_modified(|pulse| {
            let is_new = pulse.safe_until != safe_until;
            pulse.safe_until = safe_until;
            is_new
        });
        let mut sent = Instant::now();
        let next = async {
            sleep_until(proved + timeout / CONFIRMATIONS_PER_TIMEOUT).await;
            sent = Instant::now();
            confirm_nodes(&client, &paths).await
        };
        // The deadline has priority over a reply that is ready at the same time, because the holder
        // may already have been told that the hold is lost.
        let result = tokio::select! {
            biased;
            () = sleep_until(safe_until) => return lose(LockLossReason::Unconfirmed),
            state = session.next() => match state {
                Some(state) if !state.is_final() => continue,
                _ => return lose(LockLossReason::SessionOver),
            },
            result = next => result,
        };
        match result {
            // The send time, not the time of the reply: the leader's expiry timer may have
            // restarted at any point in between.
            Ok(()) => proved = sent,
            Err(error) if error.is_no_node() => return lose(LockLossReason::Deleted),
            Err(error) if error.code() == Some(ErrorCode::SessionExpired) => {
                return lose(LockLossReason::SessionOver);
            }
            // After a connection loss, the retry waits for a connection. Other errors come from an
            // unhealthy server.
            Err(error) => {
                tracing::debug!("{} is not confirmed: {error}", paths.join(" with "));
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Delay before retrying a failed confirmation.
const RETRY_DELAY: Duration = Duration::from_millis(20);
