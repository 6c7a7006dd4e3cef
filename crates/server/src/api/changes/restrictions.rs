//! Remembers the ACLs that `setACL` left on nodes, so that deleting a node does not reopen its earlier changes.

use crate::api::visibility::ReadPermissions;
use std::collections::HashMap;
use std::sync::Arc;
use zooid_proto::records::Acl;

/// The smallest number of new entries between two passes of [`ReadRestrictions::prune`].
const MIN_PRUNE_INTERVAL: usize = 1024;

/// An ACL that does not let everyone read, or `None` if everyone may.
pub(super) type RestrictedAcl = Option<Arc<[Acl<'static>]>>;

/// Whether the caller may read a node that has this ACL.
pub(super) fn may_read(visibility: &ReadPermissions<'_>, list: &RestrictedAcl) -> bool {
    list.as_ref().is_none_or(|acl| visibility.allows(acl))
}

/// For each path, the last ACL of every node at that path whose last `setACL` did not let everyone read.
///
/// An ACL given at creation needs no entry: it is part of each change of that node.
#[derive(Default)]
pub(crate) struct ReadRestrictions {
    /// By path hash, oldest first.
    paths: HashMap<u64, Vec<ReadRestriction>>,
    len: usize,
    added_since_prune: usize,
    /// The position that the previous pass was given.
    prune_upto: i64,
}

struct ReadRestriction {
    zxid: i64,
    acl: RestrictedAcl,
    /// Set once the node is known to be gone: a later `setACL` at this path concerns another node.
    is_final: bool,
}

impl ReadRestrictions {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Records a `setACL`.
    pub(crate) fn set_acl(&mut self, hash: u64, zxid: i64, acl: RestrictedAcl) {
        let entries = self.paths.entry(hash).or_default();
        if entries.pop_if(|last| !last.is_final).is_some() {
            self.len -= 1;
        }
        if acl.is_some() {
            let is_final = false;
            entries.reserve_exact(1);
            entries.push(ReadRestriction {
                zxid,
                acl,
                is_final,
            });
            self.len += 1;
            self.added_since_prune += 1;
        } else if entries.is_empty() {
            self.paths.remove(&hash);
        }
    }

    /// Records a `create`, which proves that the previous node at this path is gone.
    pub(crate) fn create(&mut self, hash: u64) {
        let Some(entries) = self.paths.get_mut(&hash) else {
            return;
        };
        let Some(mut last) = entries.pop() else {
            return;
        };
        last.is_final = true;
        // An entry covers all earlier changes, so it replaces older ones with the same ACL.
        let address = |acl: &RestrictedAcl| acl.as_ref().map(Arc::<[Acl<'_>]>::as_ptr);
        let before = entries.len();
        entries.retain(|older| address(&older.acl) != address(&last.acl));
        self.len -= before - entries.len();
        entries.push(last);
    }

    /// Records a gap in the log, in which any node may have been replaced.
    pub(super) fn gap(&mut self) {
        let entries = self.paths.values_mut().flatten();
        entries.for_each(|entry| entry.is_final = true);
    }

    /// Whether every restriction that came after `zxid` lets the caller read.
    pub(crate) fn allow(&self, hash: u64, zxid: i64, visibility: &ReadPermissions<'_>) -> bool {
        let entries = self.paths.get(&hash).into_iter().flatten();
        let mut later = entries.filter(|entry| entry.zxid > zxid);
        later.all(|entry| may_read(visibility, &entry.acl))
    }

    /// Drops entries that only affect changes up to `upto`. It lags one pass behind, because a reader may still hold a
    /// page that has just been evicted.
    pub(super) fn prune(&mut self, upto: i64) {
        if self.added_since_prune < MIN_PRUNE_INTERVAL.max(self.len / 4) {
            return;
        }
        let upto = std::mem::replace(&mut self.prune_upto, upto);
        self.paths.retain(|_, entries| {
            entries.retain(|entry| entry.zxid > upto);
            !entries.is_empty()
        });
        self.len = self.paths.values().map(Vec::len).sum();
        self.added_since_prune = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_node::Settings;

    fn restricted() -> RestrictedAcl {
        Some(Arc::new([Acl::new(31, "digest", "ann:x")]))
    }

    #[test]
    fn only_the_same_node_can_lift_a_restriction() {
        let settings = Settings::default();
        let anyone = ReadPermissions::new(settings.clone().into(), &[]);
        let mut restrictions = ReadRestrictions::default();
        restrictions.set_acl(1, 5, restricted());
        assert!(!restrictions.allow(1, 4, &anyone) && restrictions.allow(1, 6, &anyone));
        restrictions.set_acl(1, 6, None);
        assert!(restrictions.is_empty());
        restrictions.set_acl(1, 7, restricted());
        restrictions.create(1);
        restrictions.set_acl(1, 10, None);
        assert!(!restrictions.allow(1, 4, &anyone));
    }

    #[test]
    fn pruning_keeps_the_size_proportional_to_the_window() {
        const WINDOW: i64 = 3_000;
        let (mut restrictions, acl) = (ReadRestrictions::default(), restricted());
        for zxid in 1..50_000_i64 {
            restrictions.set_acl(zxid.cast_unsigned(), zxid, acl.clone());
            restrictions.prune(zxid - WINDOW);
            let len = restrictions.len() as i64;
            assert!((zxid.min(WINDOW)..2 * WINDOW).contains(&len), "{len}");
        }
    }
}
