//! Publishes a reloaded configuration to the request path, which reads it without a lock.

use arc_swap::{ArcSwap, ArcSwapOption};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use zooid_config::{Config, Settings};

/// The configuration in force. A replaced one is freed when its last reader has moved on.
pub struct LiveConfig {
    /// `None` until the first reload.
    config: ArcSwapOption<Config>,
    settings: ArcSwap<Settings>,
    /// Grows after each change of `settings`.
    version: AtomicU64,
    access_version: AtomicU64,
}

impl LiveConfig {
    pub(crate) fn new(settings: Settings) -> LiveConfig {
        LiveConfig {
            config: ArcSwapOption::empty(),
            settings: ArcSwap::from_pointee(settings),
            version: AtomicU64::new(0),
            access_version: AtomicU64::new(0),
        }
    }

    /// Returns `None` before the first reload.
    pub fn get(&self) -> Option<Arc<Config>> {
        self.config.load_full()
    }

    pub(crate) fn settings(&self) -> Arc<Settings> {
        self.settings.load_full()
    }

    pub(crate) fn publish(&self, config: &Config) {
        self.settings.store(Arc::new(config.settings.clone()));
        self.config.store(Some(Arc::new(config.clone())));
        self.version.fetch_add(1, Ordering::Release);
    }

    /// A counter of the changes of access rules. A login or an HTTP request that began under another value must authenticate again.
    pub fn access_version(&self) -> u64 {
        self.access_version.load(Ordering::Acquire)
    }

    /// Increments [`LiveConfig::access_version`].
    pub fn invalidate_access(&self) {
        self.access_version.fetch_add(1, Ordering::Release);
    }
}

/// The settings for one batch of work. Reading them costs nothing, and refreshing them one atomic load.
pub(crate) struct CachedSettings {
    version: u64,
    settings: Arc<Settings>,
}

impl CachedSettings {
    #[cold]
    pub(crate) fn load(live: &LiveConfig) -> CachedSettings {
        // The version is read first, so that a concurrent change causes another load.
        let version = live.version.load(Ordering::Acquire);
        CachedSettings {
            version,
            settings: live.settings(),
        }
    }

    #[inline]
    pub(crate) fn refresh(&mut self, live: &LiveConfig) -> &Arc<Settings> {
        if self.version != live.version.load(Ordering::Acquire) {
            *self = CachedSettings::load(live);
        }
        &self.settings
    }
}

impl Deref for CachedSettings {
    type Target = Settings;

    #[inline]
    fn deref(&self) -> &Settings {
        &self.settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_configuration_is_freed_once_its_readers_have_refreshed() {
        let mut config = Config::default_standalone();
        let live = LiveConfig::new(config.settings.clone());
        live.publish(&config);
        let mut cached = CachedSettings::load(&live);
        let (old_config, old_settings) = (
            Arc::downgrade(&live.get().unwrap()),
            Arc::downgrade(&live.settings()),
        );
        config.settings.slow_request_ms = 7;
        live.publish(&config);
        assert!(old_config.upgrade().is_none() && old_settings.upgrade().is_some());
        assert_eq!(cached.refresh(&live).slow_request_ms, 7);
        assert!(old_settings.upgrade().is_none());
    }
}
