//! Elects the active instance of a link, and restarts its replication loop after transient failures.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use zooid_client::internal::wait_if_denied;
use zooid_client::{Client, Security, acl};
use zooid_model::link::{END, LOCK, Record};
use zooid_recipes::{Hold, Mutex, NamingConvention, RecipeOptions};

use crate::metrics::Metrics;
use crate::mirror::{SupersededError, Target};
use crate::options::TargetOptions;
use crate::session::{
    RETRY_INTERVAL, connect_with_timeout, create_link_node, ensemble_id, has_temporary_cause,
    is_transient, link_path, renew_target_session,
};
use crate::trust::TrustedIdentities;

/// A replication loop writes its state at least this often, so that its status stays current.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
/// The limit for each step of a shutdown. Exceeding it loses nothing: the checkpoint is in the target.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The additional delay before a retry while the target has no room.
const REFUSAL_PAUSE: Duration = Duration::from_secs(3);

/// A request to stop.
#[derive(Debug, Clone)]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// Returns a request that fires when the sender sends `true` or is dropped.
    pub fn channel() -> (watch::Sender<bool>, Shutdown) {
        let (sender, receiver) = watch::channel(false);
        (sender, Shutdown(receiver))
    }

    /// Completes once a stop has been requested. This method is cancel safe.
    pub async fn requested(&self) {
        let _ = self.0.clone().wait_for(|stop| *stop).await;
    }
}

/// The reason why a link exited without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkExitReason {
    /// A shutdown was requested.
    Shutdown,
    /// A switchover or promotion has ended the link.
    Ended,
}

/// Runs one instance of a link.
#[derive(Debug, Default)]
pub struct Supervisor {
    /// The target's connect string.
    pub servers: String,
    /// TLS and SASL for the target.
    pub security: Security,
    /// A standby takes over this long after the active instance was killed. `None` means 10 seconds.
    pub session_timeout: Option<Duration>,
    /// What to write.
    pub options: TargetOptions,
    /// The other identities that may modify the link's state.
    pub trust: TrustedIdentities,
    /// See [`Target::allow_deletes`].
    pub allowed_deletes: usize,
    /// The addresses from which the source of a direct link has moved; see [`SourceGuard::check`](crate::location::SourceGuard::check).
    pub previous_source: Vec<String>,
    /// Receives the role and the health of this instance.
    pub metrics: Metrics,
}

impl Supervisor {
    /// Calls `replicate` whenever this instance becomes the active one, until `shutdown` fires or the
    /// link is ended. `replicate` must return once the request that it is given fires.
    ///
    /// # Errors
    /// A failure that a retry cannot fix.
    pub async fn run(
        &self,
        shutdown: &Shutdown,
        replicate: impl AsyncFn(&mut Target, &Shutdown) -> anyhow::Result<()>,
    ) -> anyhow::Result<LinkExitReason> {
        self.metrics.lock().is_retrying = true;
        let auth = &self.options.auth;
        let mut security = self.security.clone();
        wait_if_denied(&mut security, true);
        let connect = connect_with_timeout(&self.servers, &security, auth, self.session_timeout);
        let client = tokio::select! {
            () = shutdown.requested() => return Ok(LinkExitReason::Shutdown),
            client = connect => client?,
        };
        let (mut is_first, mut target_id) = (true, String::new());
        let allowed_deletes = Arc::new(AtomicUsize::new(self.allowed_deletes));
        let result = loop {
            let acquired = tokio::select! {
                () = shutdown.requested() => break Ok(LinkExitReason::Shutdown),
                acquired = self.acquire(&client, &mut target_id, std::mem::take(&mut is_first)) => acquired,
            };
            let result = match acquired {
                Ok(Some((client, hold))) => {
                    self.metrics.lock().set_active(true);
                    let result = self
                        .lead(&client, &hold, shutdown, &allowed_deletes, &replicate)
                        .await;
                    self.metrics.lock().set_active(false);
                    let _ = timeout(SHUTDOWN_TIMEOUT, hold.release()).await;
                    result
                }
                Ok(None) => Ok(None),
                Err(error) => Err(error),
            };
            match result {
                Ok(Some(exit)) => break Ok(exit),
                Ok(None) => {}
                Err(error) if error.is::<SupersededError>() || has_temporary_cause(&error) => {
                    tracing::warn!(
                        error = format!("{error:#}"),
                        "replication interrupted, retrying"
                    );
                    // Each attempt may scan the source again.
                    if error.downcast_ref().is_some_and(|it| !is_transient(it)) {
                        self.metrics.lock().is_retrying = true;
                        let _ = timeout(REFUSAL_PAUSE, shutdown.requested()).await;
                    }
                }
                Err(error) => break Err(error),
            }
            self.metrics.lock().is_retrying = true;
            sleep(RETRY_INTERVAL).await;
        };
        if matches!(result, Ok(LinkExitReason::Ended)) {
            tracing::info!("the link was ended by a switchover or promotion");
        }
        // Closing the session lets a standby take over without waiting for it to expire.
        let close = async {
            if let Ok(client) = client.renew_session().await {
                client.close().await;
            }
        };
        let _ = timeout(SHUTDOWN_TIMEOUT, close).await;
        result
    }

    /// Waits for the link's lock. Returns `None` if the session was lost meanwhile. The first call sets `target_id`,
    /// and later ones reject any other ensemble.
    async fn acquire(
        &self,
        client: &Client,
        target_id: &mut String,
        is_first: bool,
    ) -> anyhow::Result<Option<(Client, Hold)>> {
        let client = renew_target_session(client, target_id).await?;
        // Only the active instance may change the ACLs, so this is less than `prepare`.
        let node = create_link_node(&client, &self.options.name).await?;
        self.trust.check(&client, &self.options.name).await?;
        *target_id = ensemble_id(&client).await?;
        let end = format!("{node}/{END}");
        if is_first && client.exists(&end).await?.is_some() {
            bail!(
                "this link was ended by a switchover or promotion, and its target may have newer data than its source: \
                 to start it anyway, delete {end} in the target"
            );
        }
        let host = rustix::system::uname();
        // Each node is counted as an instance.
        let setup = RecipeOptions::default()
            .names(NamingConvention::Curator)
            .acl(acl::read());
        let setup = setup.data(&*host.nodename().to_string_lossy());
        let mutex = Mutex::with(&client, &format!("{node}/{LOCK}"), setup);
        self.metrics.lock().is_retrying = false;
        let hold = match mutex.try_lock().await {
            Ok(None) => {
                tracing::info!("another instance is active, waiting as a standby");
                mutex.lock().await
            }
            Ok(Some(hold)) => Ok(hold),
            Err(error) => Err(error),
        };
        match hold {
            Ok(hold) => Ok(Some((client, hold))),
            Err(error) if error.is_session_ended() || error.may_have_executed() => {
                tracing::warn!(%error, "cannot take the link's lock, retrying");
                Ok(None)
            }
            Err(error) => Err(error).context("cannot take the link's lock in the target"),
        }
    }

    /// Replicates while this instance holds the lock. Returns `None` if it has lost the lock.
    async fn lead(
        &self,
        client: &Client,
        hold: &Hold,
        shutdown: &Shutdown,
        allowed_deletes: &Arc<AtomicUsize>,
        replicate: &impl AsyncFn(&mut Target, &Shutdown) -> anyhow::Result<()>,
    ) -> anyhow::Result<Option<LinkExitReason>> {
        let node = link_path(&self.options.name);
        // The watch is set while the lock is held. Whoever ends the link creates the node and then
        // waits for the lock to be free, which this instance allows only after it has stopped.
        let (None, ended) = client.exists_watch(&format!("{node}/{END}")).await? else {
            return Ok(Some(LinkExitReason::Ended));
        };
        let (stop_sender, stop) = Shutdown::channel();
        let mut work = pin!(async {
            let options = self.options.clone();
            let mut target = Target::with_trust(client.clone(), options, &self.trust).await?;
            target.share_allowed_deletes(allowed_deletes.clone());
            let result = replicate(&mut target, &stop).await;
            if let Err(error) = &result
                && !error.is::<SupersededError>()
                && !has_temporary_cause(error)
            {
                let _ = timeout(SHUTDOWN_TIMEOUT, mark_failed(target.client(), &node)).await;
            }
            result
        });
        // A slow target delays the lock's confirmation behind the pipelined multis, so a full sync is
        // allowed to finish. If another instance does take over, the versioned writes fail with `SupersededError`.
        let stop_if_lost = async {
            let reason = hold.lost().await;
            tracing::warn!(%reason, "lost the link's lock");
            stop_sender.send_replace(true);
            std::future::pending::<LinkExitReason>().await
        };
        let exit = tokio::select! {
            result = &mut work => return result.map(|()| None),
            never = stop_if_lost => never,
            () = shutdown.requested() => LinkExitReason::Shutdown,
            event = ended.event() => match event {
                // The session's rights have changed, so its state must be checked again.
                Ok(event) if event.kind.is_removal() => return Ok(None),
                Ok(_) => LinkExitReason::Ended,
                Err(error) => {
                    tracing::warn!(%error, "lost the link's session");
                    return Ok(None);
                }
            },
        };
        stop_sender.send_replace(true);
        match timeout(SHUTDOWN_TIMEOUT, work).await {
            Ok(Err(error)) => tracing::warn!(error = format!("{error:#}"), "unclean shutdown"),
            Err(_) => {
                tracing::warn!("shutdown timed out; the next start resumes from the checkpoint")
            }
            Ok(Ok(())) => {}
        }
        Ok(Some(exit))
    }
}

/// Records a fatal error, so that the status changes now rather than when the state is stale.
async fn mark_failed(client: &Client, node: &str) -> anyhow::Result<()> {
    let (data, stat) = client.get(node).await?;
    let mut record = Record::parse(node, &data.unwrap_or_default())?;
    record.problems.failed = true;
    let data = record.to_bytes();
    client.set(node, &data[..], Some(stat.version)).await?;
    Ok(())
}
