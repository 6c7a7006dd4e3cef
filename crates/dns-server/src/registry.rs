//! Follows the services in the tree, and stops serving them when they are too stale.

use std::future::pending;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep_until};
use zooid_client::Client;
use zooid_recipes::internal::polling_cache;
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
    let mut cache = polling_cache(client, prefix, CACHE_DEPTH);
    let mut changes = cache.changes();
    let mut previous = CacheStatus::Loading;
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
        // Apply changes first, so that the services are complete when they are reported current.
        let now = tokio::select! {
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
                    now = cache.freshness_changed() => now,
                    () = too_old => {
                        tracing::error!(
        stale_s = keep.as_secs(), "the cached services are too stale; DNS queries fail until ZooKeeper is reachable"
                        );
                        responder.set_loaded(false);
                        until = None;
                        continue;
                    }
                };
        responder.set_incomplete(matches!(now, CacheStatus::Refused(_)));
        match &now {
            CacheStatus::Current => {
                until = None;
                stale_since = None;
                responder.set_loaded(true);
                let count = responder.services().len();
                if !was_ready {
                    tracing::info!(count, ?prefix, "services loaded, answering queries");
                    on_ready();
                } else if previous != CacheStatus::Current {
                    tracing::info!(count, ?prefix, "the service list is up to date again");
                }
                was_ready = true;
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
