//! Finds and tracks the servers of a `dns-srv://` connect string (`DnsSrvHostProvider` in Java).
//!
//! As in Java, priorities and weights are ignored, a failed or empty refresh keeps the known servers, and a changed list
//! takes effect at the next reconnect.

#[cfg(feature = "dns-srv")]
mod query;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, FailedAttempt, FailureKind};

pub(crate) const SCHEME: &str = "dns-srv://";

/// Java's default for `zookeeper.hostProvider.dnsSrvRefreshIntervalSeconds`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// Limits the lookups of a client that cannot connect.
const MIN_LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// Returns at least one `host:port`, sorted.
#[cfg(feature = "dns-srv")]
async fn lookup_once(name: &str) -> Result<Vec<String>, Error> {
    let servers = query::servers(name).await;
    servers.map_err(|reason| lookup_failed(name, &reason))
}

#[cfg(not(feature = "dns-srv"))]
async fn lookup_once(name: &str) -> Result<Vec<String>, Error> {
    Err(Error::Address {
        address: format!("{SCHEME}{name}"),
        reason: "zooid-client was built without the feature dns-srv",
    })
}

/// Like [`lookup_once`], but blocks. It uses a thread of its own, because the caller may be inside a runtime.
pub(crate) fn lookup_blocking(name: &str) -> Result<Vec<String>, Error> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| lookup_failed(name, &error.to_string()))?;
        runtime.block_on(lookup_once(name))
    };
    std::thread::scope(|scope| scope.spawn(run).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Like [`lookup_once`], and retries until `deadline`.
pub(crate) async fn lookup(name: &str, deadline: Option<Instant>) -> Result<Vec<String>, Error> {
    loop {
        let result = lookup_once(name).await;
        let is_late = deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if is_late || !matches!(result, Err(Error::Connect { .. })) {
            return result;
        }
        sleep(MIN_LOOKUP_INTERVAL).await;
    }
}

fn lookup_failed(name: &str, reason: &str) -> Error {
    let attempt = FailedAttempt {
        address: format!("{SCHEME}{name}"),
        reason: format!("the SRV lookup failed: {reason}"),
        refused: false,
        kind: FailureKind::Unresolved,
    };
    Error::Connect {
        attempts: vec![attempt],
    }
}

/// Repeats the lookup in the background, so that a slow name server cannot use up the time of a reconnect.
pub(crate) struct SrvRefresher {
    servers: watch::Receiver<Vec<String>>,
    requested: Arc<Notify>,
    task: AbortHandle,
}

impl SrvRefresher {
    pub(crate) fn start(name: String, servers: Vec<String>) -> SrvRefresher {
        let (sender, servers) = watch::channel(servers);
        let requested = Arc::new(Notify::new());
        let requests = requested.clone();
        let task = tokio::spawn(async move {
            loop {
                sleep(MIN_LOOKUP_INTERVAL).await;
                let _ = timeout(REFRESH_INTERVAL - MIN_LOOKUP_INTERVAL, requests.notified()).await;
                match lookup(&name, Some(Instant::now())).await {
                    Ok(servers) if servers == *sender.borrow() => {}
                    Ok(servers) => {
                        tracing::info!(name, servers = servers.join(","), "SRV records changed");
                        sender.send_replace(servers);
                    }
                    Err(error) => tracing::debug!(%error, "keeping the known servers"),
                }
            }
        });
        SrvRefresher {
            servers,
            requested,
            task: task.abort_handle(),
        }
    }

    /// Brings the next lookup forward.
    pub(crate) fn request_lookup(&self) {
        self.requested.notify_one();
    }

    /// Returns the servers if they have changed since the last call.
    pub(crate) fn take_change(&mut self) -> Option<Vec<String>> {
        let servers = self.servers.borrow_and_update();
        servers.has_changed().then(|| servers.clone())
    }
}

impl Drop for SrvRefresher {
    fn drop(&mut self) {
        self.task.abort();
    }
}
