//! Follows the services in the tree, and stops serving them when they are too stale.

use std::future::pending;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep_until};
use zooid_client::Client;
use zooid_recipes::CacheStatus;
use zooid_recipes::internal::{ready_change, serving_cache};

use crate::server::records::RecordUpdater;
use crate::server::responder::Responder;

/// The depth to track: services, then their instances.
const CACHE_DEPTH: usize = 2;

/// Follows the services below `prefix` as long as the client lives.
pub(super) async fn follow(
    client: &Client,
    prefix: &str,
    keep: Duration,
    responder: &Responder,
    on_ready: impl Fn(),
) -> anyhow::Result<()> {
    let (mut cache, mut denials) = serving_cache(client, prefix, CACHE_DEPTH, keep);
    let mut changes = cache.changes();
    let mut records = RecordUpdater::new(prefix, responder);
    let mut previous = CacheStatus::Loading;
    let mut was_denied = false;
    let mut was_ready = false;
    let mut until = None;
    let mut stale_since = None;
    loop {
        tokio::select! {
            biased;
            change = changes.next() => match change {
                Some(change) => {
                    records.apply(&change);
                    continue;
                }
                None => match cache.freshness() {
                    CacheStatus::Refused(error) => bail!(error),
                    _ => bail!(zooid_client::internal::final_error(client).await),
                },
            },
            _ = cache.freshness_changed() => {}
            Ok(()) = denials.changed() => {}
            () = reached(records.next_check(&previous)) => {
                records.remove_deferred(&cache, || denials.borrow().is_some());
                continue;
            }
            () = reached(until) => {
                let stale_s = keep.as_secs();
                tracing::error!(stale_s, "the cached services are too stale; DNS queries fail until they can be read");
                responder.set_loaded(false);
                until = None;
                continue;
            }
        }
        // The cache publishes changes, then a denial, then its status. Reading in reverse keeps NXDOMAIN from coming early.
        let (now, denial) = (cache.freshness(), denials.borrow_and_update().clone());
        while let Some(change) = ready_change(&mut changes) {
            records.apply(&change);
        }
        let is_denied = denial.is_some();
        records.set_denied(is_denied || matches!(now, CacheStatus::Refused(_)));
        match &now {
            CacheStatus::Current => {
                records.remove_deferred(&cache, || denials.borrow().is_some());
                until = None;
                stale_since = denial.as_ref().map(|(since, _)| *since);
                responder.set_loaded(true);
                let count = responder.services().len();
                if !was_ready {
                    tracing::info!(count, ?prefix, "services loaded, answering queries");
                    on_ready();
                } else if !is_denied && (was_denied || previous != CacheStatus::Current) {
                    tracing::info!(count, ?prefix, "the service list is up to date again");
                }
                if let Some((_, error)) = denial.filter(|_| !was_denied) {
                    tracing::warn!(%error, "cannot read some services, retrying");
                }
                (was_ready, was_denied) = (true, is_denied);
            }
            CacheStatus::Stale { since } => {
                until = until.or(Some(*since + keep));
                stale_since = stale_since.or(Some(*since));
                tracing::warn!(
                    keep_s = keep.as_secs(),
                    "no connection to ZooKeeper, serving the last known services"
                );
            }
            CacheStatus::Refused(error) if now != previous => {
                until = until.or_else(|| was_ready.then(|| Instant::now() + keep));
                stale_since = stale_since.or_else(|| Some(Instant::now()));
                tracing::warn!(%error, "cannot read the services, retrying");
            }
            _ => {}
        }
        responder.counts.stale_since(stale_since);
        previous = now;
    }
}

async fn reached(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}
