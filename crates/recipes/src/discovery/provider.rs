//! Tracks the instances of one service and selects among them.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use zooid_client::Client;

use super::load_balancing::{InstanceSelector, RegisteredInstance};
use super::{Instance, Strategy};
use crate::cache::{CacheStatus, Changes, TreeCache};
use crate::ephemeral::hex;
use crate::error::Error;

/// Number of failures after which an instance is excluded, as in Curator.
const FAILURE_THRESHOLD: usize = 2;
/// Duration of the exclusion, measured from the first failure.
const EXCLUSION_PERIOD: Duration = Duration::from_secs(30);

/// A client-side load balancer over the instances of a service.
///
/// An instance that has [failed](Choice::failed) twice is excluded for 30 seconds. If all instances
/// are excluded, the provider selects among all of them rather than returning none.
#[derive(Debug, Clone)]
pub struct Provider {
    cache: TreeCache,
    state: Arc<Mutex<ProviderState>>,
}

#[derive(Debug)]
struct ProviderState {
    changes: Changes,
    listed: BTreeMap<String, RegisteredInstance>,
    chooser: InstanceSelector,
    failures: BTreeMap<(String, (i64, i64)), InstanceFailures>,
}

#[derive(Debug)]
struct InstanceFailures {
    count: usize,
    first: Instant,
}

impl ProviderState {
    /// Applies pending cache changes and expires old failures.
    fn update(&mut self) {
        while let Some(change) = self.changes.ready() {
            let Some(node) = change.new else {
                self.listed.remove(&change.path);
                continue;
            };
            match Instance::from_json(node.data.as_deref().unwrap_or_default()) {
                Ok(instance) => {
                    let instance = Arc::new(instance);
                    let version = (node.stat.czxid, node.stat.mzxid);
                    self.listed
                        .insert(change.path, RegisteredInstance { instance, version });
                }
                Err(error) => {
                    self.listed.remove(&change.path);
                    tracing::debug!("{} is not an instance: {error}", change.path);
                }
            }
        }
        self.failures
            .retain(|_, failures| failures.first.elapsed() < EXCLUSION_PERIOD);
    }

    fn is_excluded(&self, path: &str, listed: &RegisteredInstance) -> bool {
        let failures = self.failures.get(&(path.to_owned(), listed.version));
        failures.is_some_and(|failures| failures.count >= FAILURE_THRESHOLD)
    }
}

impl Provider {
    pub(super) fn new(client: &Client, path: &str, strategy: Strategy) -> Provider {
        let cache = TreeCache::to_depth(client, path, 1);
        let state = ProviderState {
            changes: cache.changes(),
            listed: BTreeMap::new(),
            chooser: InstanceSelector::new(strategy),
            failures: BTreeMap::new(),
        };
        Provider {
            cache,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Selects a [serving](Instance::is_serving) instance, or returns `None` if there is none.
    pub async fn choose(&self) -> Result<Option<SelectedInstance>, Error> {
        self.choose_where(|_| true).await
    }

    /// Like [`Provider::choose`], but only among the instances for which `suits` returns `true`.
    pub async fn choose_where(
        &self,
        suits: impl Fn(&Instance) -> bool,
    ) -> Result<Option<SelectedInstance>, Error> {
        self.cache.loaded().await?;
        let mut state = self.state();
        state.update();
        let suitable: BTreeMap<String, RegisteredInstance> = state
            .listed
            .iter()
            .filter(|(_, listed)| listed.instance.is_serving() && suits(&listed.instance))
            .map(|(path, listed)| (path.clone(), listed.clone()))
            .collect();
        let borrow = |(path, listed)| -> (&str, &RegisteredInstance) {
            let (path, listed): (&String, &RegisteredInstance) = (path, listed);
            (path, listed)
        };
        let all: BTreeMap<&str, &RegisteredInstance> = suitable.iter().map(borrow).collect();
        let mut good = all.clone();
        good.retain(|path, listed| !state.is_excluded(path, listed));
        let from = if good.is_empty() { &all } else { &good };
        let Some(path) = state.chooser.choose(from, random()) else {
            return Ok(None);
        };
        *state.chooser.load.entry(path.clone()).or_default() += 1;
        let RegisteredInstance { instance, version } = all[&*path].clone();
        Ok(Some(SelectedInstance {
            instance,
            key: (path, version),
            state: self.state.clone(),
        }))
    }

    /// Returns all instances, including disabled ones.
    pub async fn instances(&self) -> Result<Vec<Instance>, Error> {
        self.cache.loaded().await?;
        let mut state = self.state();
        state.update();
        let instances = state.listed.values();
        Ok(instances.map(|listed| (*listed.instance).clone()).collect())
    }

    /// Returns a stream that yields the current instances and then each addition, change and
    /// removal.
    pub fn changes(&self) -> Changes {
        self.cache.changes()
    }

    /// Returns whether the list is up to date. While disconnected, the last known list is served.
    pub fn freshness(&self) -> CacheStatus {
        self.cache.freshness()
    }

    fn state(&self) -> MutexGuard<'_, ProviderState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn random() -> u64 {
    u64::from_str_radix(&hex()[20..], 16).expect("the string has only hexadecimal digits")
}

/// A selected instance. Until dropped, it counts as load for [`Strategy::LeastLoaded`].
#[derive(Debug)]
pub struct SelectedInstance {
    instance: Arc<Instance>,
    key: (String, (i64, i64)),
    state: Arc<Mutex<ProviderState>>,
}

impl SelectedInstance {
    /// Reports a failed request. After two failures, this provider temporarily excludes the
    /// instance.
    pub fn failed(self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let failures = state
            .failures
            .entry(self.key.clone())
            .or_insert(InstanceFailures {
                count: 0,
                first: Instant::now(),
            });
        failures.count += 1;
    }
}

impl Deref for SelectedInstance {
    type Target = Instance;

    fn deref(&self) -> &Instance {
        &self.instance
    }
}

impl Drop for SelectedInstance {
    fn drop(&mut self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(load) = state.chooser.load.get_mut(&self.key.0) {
            *load -= 1;
            if *load == 0 {
                state.chooser.load.remove(&self.key.0);
            }
        }
    }
}
