//! Applies the changes of the cached nodes to the served records.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Instance;
use tokio::time::Instant;
use zooid_recipes::internal::is_reading;
use zooid_recipes::{CacheStatus, Change, Node, TreeCache};

use crate::server::responder::Responder;

/// How often deferred removals are checked. The cache reports no change for a listing.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// How long a removed instance is served while its successor is unknown. Queries then get SERVFAIL.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(5);

/// The cache learns of a deletion at once, but must read a new node. A service's last instance therefore stays until
/// any successor is known, or resolvers would cache NXDOMAIN for a service that was never empty.
pub(super) struct RecordUpdater<'a> {
    prefix: &'a str,
    responder: &'a Responder,
    /// The ID and the deadline of each service's deferred removal. An overdue one has no deadline.
    deferred: BTreeMap<String, (String, Option<Instant>)>,
    is_denied: bool,
    checked: Instant,
}

impl<'a> RecordUpdater<'a> {
    pub(super) fn new(prefix: &'a str, responder: &'a Responder) -> RecordUpdater<'a> {
        RecordUpdater {
            prefix,
            responder,
            deferred: BTreeMap::new(),
            is_denied: false,
            checked: Instant::now(),
        }
    }

    pub(super) fn apply(&mut self, change: &Change) {
        let (path, node) = (&change.path, change.new.as_deref());
        if let Some((service, id)) = parts(path, self.prefix) {
            self.set(
                service,
                id,
                node.and_then(|it| instance(self.responder, path, it)),
            );
        } else if let Some(service) = below(path, self.prefix).filter(|name| !name.is_empty())
            && let Some((owner, hidden)) = self
                .responder
                .set_created(service, node.map(|it| it.stat.czxid))
        {
            tracing::warn!(
                ?owner,
                ?hidden,
                "two services have the same DNS name; serving the one with the older node"
            );
        }
    }

    fn set(&mut self, service: &str, id: &str, instance: Option<Instance>) {
        let is_served = instance.is_some();
        if !is_served && self.responder.services().is_only_instance(service, id) {
            let removal = (id.to_owned(), Some(Instant::now() + SUCCESSOR_TIMEOUT));
            self.deferred.entry(service.to_owned()).or_insert(removal);
        } else if !self.responder.set(service, id, instance) {
            tracing::debug!(?service, "the service name is not a valid DNS label");
        } else if is_served && let Some((old, _)) = self.deferred.remove(service) {
            if old != id {
                self.responder.set(service, &old, None);
            }
            self.publish_completeness();
        }
    }

    /// Records whether some services cannot be read.
    pub(super) fn set_denied(&mut self, is_denied: bool) {
        self.is_denied = is_denied;
        self.publish_completeness();
    }

    fn publish_completeness(&self) {
        let is_overdue = self.deferred.values().any(|(_, it)| it.is_none());
        self.responder.set_incomplete(self.is_denied || is_overdue);
    }

    /// When [`RecordUpdater::remove_deferred`] is due.
    pub(super) fn next_check(&self, status: &CacheStatus) -> Option<Instant> {
        match status {
            CacheStatus::Current if !self.deferred.is_empty() => {
                Some(self.checked + CHECK_INTERVAL)
            }
            _ => self.deferred.values().filter_map(|(_, it)| *it).min(),
        }
    }

    /// Removes the last instance of each service that has no successor, or whose deadline has passed.
    pub(super) fn remove_deferred(&mut self, cache: &TreeCache, is_denied: impl Fn() -> bool) {
        self.checked = Instant::now();
        let mut removed = Vec::new();
        self.deferred.retain(|service, (id, deadline)| {
            let path = format!("{}/{service}", self.prefix.trim_end_matches('/'));
            let may_have_successor = cache.freshness() != CacheStatus::Current
                || is_reading(cache, &path)
                || cache
                    .children(&path)
                    .iter()
                    .any(|(path, node)| instance(self.responder, path, node).is_some());
            if deadline
                .take_if(|it| !may_have_successor || *it <= self.checked)
                .is_some()
            {
                if may_have_successor {
                    tracing::warn!(?service, "cannot reread an emptied service in time; unknown names return SERVFAIL meanwhile");
                }
                removed.push((service.clone(), id.clone()));
            }
            may_have_successor
        });
        // A read may just have ended with a denial. SERVFAIL must apply before the records disappear.
        self.set_denied(self.is_denied || is_denied());
        for (service, id) in removed {
            self.responder.set(&service, &id, None);
        }
    }
}

/// Returns the instance in a node, unless it is invalid or disabled.
fn instance(responder: &Responder, path: &str, node: &Node) -> Option<Instance> {
    responder
        .read(node.data.as_deref().unwrap_or_default())
        .inspect_err(|why| tracing::debug!(?path, ?why, "ignoring an invalid instance"))
        .ok()?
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
