//! Finds a key in the table by its name, or the closest one to a misspelled name.

use crate::keys::table::{KEYS, Key, KeySpec, MANUAL_NAMES};

impl Key {
    /// The entry of the table for this key.
    pub fn spec(self) -> &'static KeySpec {
        &KEYS[self as usize]
    }
}

/// Looks up a `zoo.cfg` key, or a full property name for [`SettingScope::CommandLine`]. An exact match
/// takes precedence over a key family.
pub fn find(name: &str) -> Option<&'static KeySpec> {
    let family = |spec: &&KeySpec| spec.name.ends_with('*');
    let exact = KEYS.iter().find(|spec| !family(spec) && spec.matches(name));
    exact.or_else(|| KEYS.iter().find(|spec| family(spec) && spec.matches(name)))
}

/// Whether the server knows a `zoo.cfg` key or a full property name.
pub fn is_key(name: &str) -> bool {
    find(name).is_some()
}

/// Suggests a replacement for an unknown name: the key behind a name from Apache ZooKeeper's
/// manual, or the known name with the smallest edit distance, if it is close enough.
pub fn nearest(name: &str) -> Option<String> {
    if let Some((_, works)) = MANUAL_NAMES.iter().find(|(manual, _)| *manual == name) {
        return Some((*works).to_owned());
    }
    if let Some(bare) = name.strip_prefix("zookeeper.")
        && find(bare).is_some()
    {
        return Some(bare.to_owned());
    }
    // Bound the work, because the name is compared with about two hundred others.
    if name.len() > 100 {
        return None;
    }
    let lower = name.to_lowercase();
    let length = lower.chars().count();
    let near = (length / 4).clamp(1, 4);
    let (distance, best) = KEYS
        .iter()
        .filter(|spec| !spec.name.ends_with('*'))
        .flat_map(KeySpec::names)
        // The edit distance is at least the difference in length.
        .filter(|known| known.chars().count().abs_diff(length) <= near)
        .map(|known| (strsim::osa_distance(&lower, &known.to_lowercase()), known))
        .min()?;
    (distance <= near).then_some(best)
}
