//! Publishes a reloaded configuration to the request path, which reads it without a lock.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use zooid_config::Config;

/// The number of different configurations that one process can load. Readers hold plain references,
/// so none is freed. Each takes a few kilobytes.
const MAX_CONFIGS: usize = 1024;

/// The configuration of the last reload.
pub struct LiveConfig {
    configs: Box<[OnceLock<Box<Config>>]>,
    /// An index into `configs`. It is out of bounds before the first reload.
    current: AtomicUsize,
    access_version: AtomicU64,
}

impl Default for LiveConfig {
    fn default() -> LiveConfig {
        LiveConfig {
            configs: (0..MAX_CONFIGS).map(|_| OnceLock::new()).collect(),
            current: AtomicUsize::new(usize::MAX),
            access_version: AtomicU64::new(0),
        }
    }
}

/// A configuration for which [`LiveConfig`] has reserved room.
#[derive(Clone, Copy)]
pub struct ConfigSlot(usize);

impl LiveConfig {
    /// Returns `None` before the first reload.
    #[inline]
    pub fn get(&self) -> Option<&Config> {
        let slot = self.configs.get(self.current.load(Ordering::Acquire))?;
        slot.get().map(|config| &**config)
    }

    /// Stores a configuration without publishing it. Returns `None` if there is no room.
    pub fn reserve(&self, config: &Config) -> Option<ConfigSlot> {
        let mut slots = self.configs.iter();
        let index = slots.position(|it| **it.get_or_init(|| Box::new(config.clone())) == *config);
        index.map(ConfigSlot)
    }

    /// Makes all settings of a configuration visible at once.
    pub fn publish(&self, slot: ConfigSlot) {
        self.current.store(slot.0, Ordering::Release);
    }

    /// Changes when an open request must be authenticated again.
    pub fn access_version(&self) -> u64 {
        self.access_version.load(Ordering::Acquire)
    }

    /// Increments [`LiveConfig::access_version`].
    pub fn invalidate_access(&self) {
        self.access_version.fetch_add(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_configuration_takes_room() {
        let (live, mut config) = (LiveConfig::default(), Config::default_standalone());
        let mut reserve = |number: usize| {
            config.initial_text = number.to_string();
            live.reserve(&config)
        };
        assert!((0..MAX_CONFIGS).all(|number| reserve(number).is_some()));
        assert!(reserve(MAX_CONFIGS).is_none() && live.get().is_none());
        live.publish(reserve(7).unwrap());
        assert_eq!(live.get().unwrap().initial_text, "7");
    }
}
