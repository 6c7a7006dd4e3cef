//! Follows the services in the tree, and stops serving them when they are too stale.

use std::future::pending;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep_until};
use zooid_client::Client;
use zooid_recipes::internal::serving_cache;
use zooid_recipes::{CacheStatus, Change};

use crate::responder::Responder;

/// The depth to track: services, then their instances.
const CACHE_DEPTH: usize = 2;

/// Follows the services below `prefix` as long as the client lives.
pub(crate) async fn follow(
    client: &Client,
    prefix: &str,
    keep: Duration,
    responder: &Responder,
    on_ready: impl Fn(),
) -> anyhow::Result<()> {
    let (mut cache, mut denials) = serving_cache(client, prefix, CACHE_DEPTH, keep);
    let mut changes = cache.changes();
    let mut previous = CacheStatus::Loading;
    let mut was_denied = false;
    let mut was_ready = false;
    let mut until = None;
    let mut stale_since = None;
    loop {
        let too_old = async {
            match until {
                Some(until) => sleep_until(until).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            change = changes.next() => match change {
                Some(change) => {
                    apply(&change, prefix, responder);
                    continue;
                }
                None => match cache.freshness() {
                    CacheStatus::Refused(error) => bail!(error),
                    _ => bail!(zooid_client::internal::final_error(client).await),
                },
            },
            _ = cache.freshness_changed() => {}
            Ok(()) = denials.changed() => {}
            () = too_old => {
                let stale_s = keep.as_secs();
                tracing::error!(stale_s, "the cached services are too stale; DNS queries fail until they can be read");
                responder.set_loaded(false);
                until = None;
                continue;
            }
        }
        // The cache publishes changes, then a denial, then its status. Reading in reverse keeps NXDOMAIN from coming early.
        let (now, denial) = (cache.freshness(), denials.borrow_and_update().clone());
        while let Some(change) = changes.try_next() {
            apply(&change, prefix, responder);
        }
        let is_denied = denial.is_some();
        responder.set_incomplete(is_denied || matches!(now, CacheStatus::Refused(_)));
        match &now {
            CacheStatus::Current => {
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

fn apply(change: &Change, prefix: &str, responder: &Responder) {
    let Some((service, id)) = parts(&change.path, prefix) else {
        if let Some(service) = below(&change.path, prefix).filter(|name| !name.is_empty()) {
            let czxid = change.new.as_ref().map(|node| node.stat.czxid);
            if let Some((owner, hidden)) = responder.set_created(service, czxid) {
                tracing::warn!(
                    ?owner,
                    ?hidden,
                    "two services have the same DNS name; serving the one with the older node"
                );
            }
        }
        return;
    };
    let data = change.new.as_ref().map(|node| node.data.as_deref());
    let instance = data.and_then(|data| {
        responder
            .read(data.unwrap_or_default())
            .inspect_err(
                |why| tracing::debug!(path = ?change.path, ?why, "ignoring an invalid instance"),
            )
            .ok()?
    });
    if !responder.set(service, id, instance) {
        tracing::debug!(?service, "the service name is not a valid DNS label");
    }
}

/// Splits an instance's path into its service name and instance ID.
fn parts<'a>(path: &'a str, prefix: &str) -> Option<(&'a str, &'a str)> {
    below(path, prefix)?.split_once('/')
}

/// The path relative to the prefix.
fn below<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(prefix.trim_end_matches('/'))?;
    rest.strip_prefix('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_are_two_levels_below() {
        assert_eq!(
            parts("/services/web/i-1", "/services"),
            Some(("web", "i-1"))
        );
        assert_eq!(parts("/web/i-1", "/"), Some(("web", "i-1")));
        assert_eq!(parts("/services/web", "/services"), None);
        assert_eq!(parts("/services", "/services"), None);
    }
}
