//! Keeps the usage of each quota up to date as the tree changes.

use crate::QuotaStats;
use crate::QuotaView;
use crate::arena::{NodeId, ROOT};
use crate::quota::LIMITS;
use crate::quota::STATS;
use crate::quota::split_quota_path;
use crate::tree::Tree;
use zooid_proto::path::QUOTA;

impl Tree {
    /// Returns the quota that applies to `path`: the deepest one at or above it.
    pub fn quota_for(&self, path: &str) -> Option<QuotaView> {
        let (top, stats) = self.quotas.deepest(path)?;
        let read = |path: &str| QuotaStats::of_data(self.get(path)?.data());
        Some(QuotaView {
            path: top.to_owned(),
            limits: read(&format!("{QUOTA}{top}/{LIMITS}")),
            usage: read(stats),
        })
    }

    /// Returns whether any quota is set.
    pub fn has_quotas(&self) -> bool {
        !self.quotas.stats_by_path.is_empty()
    }

    pub(crate) fn quota_created(&mut self, path: &str, bytes: usize) {
        if let Some((dir, name)) = split_quota_path(path) {
            match name {
                LIMITS => self.quotas.add(dir),
                STATS => self.recount(dir),
                _ => {}
            }
        }
        self.quota_used(path, 1, bytes as i64);
    }

    pub(crate) fn quota_deleted(&mut self, path: &str, bytes: usize) {
        if let Some((dir, LIMITS)) = split_quota_path(path) {
            self.quotas.remove(dir);
        }
        self.quota_used(path, -1, -(bytes as i64));
    }

    /// Updates the usage in place. This changes no version, timestamp or digest, and triggers no
    /// watch.
    pub(crate) fn quota_used(&mut self, path: &str, count: i64, bytes: i64) {
        let Some((_, stats)) = self.quotas.deepest(path) else {
            return;
        };
        let Some(id) = self.find(stats) else { return };
        // Leave malformed text as the client wrote it. Java crashes on it, and again on every
        // restart.
        let Some(mut usage) = QuotaStats::of_data(self.data_of(id)) else {
            return;
        };
        usage.add(count, bytes);
        self.write_usage(id, &usage);
    }

    /// Finds all quotas and recomputes their usage after a snapshot is loaded.
    pub(crate) fn quota_rebuild(&mut self) {
        let Some(quota_root) = self.find(QUOTA) else {
            return;
        };
        let mut limits = Vec::new();
        self.for_each_in_subtree(quota_root, |id| {
            if self.children_of(id).is_empty() && self.name_of(id) == LIMITS.as_bytes() {
                limits.push(self.path_of(id));
            }
        });
        for path in limits {
            if let Some((top, _)) = split_quota_path(&path) {
                self.recount(top);
                self.quotas.add(top);
            }
        }
    }

    /// Recomputes a subtree's usage and writes it to its stats node, if there is one.
    fn recount(&mut self, top: &str) {
        let (mut count, mut bytes) = (0, 0);
        if let Some(id) = self.find(top) {
            self.for_each_in_subtree(id, |id| {
                count += 1;
                bytes += self.data_len_of(id) as i64;
            });
        }
        if let Some(id) = self.find(&format!("{QUOTA}{top}/{STATS}")) {
            self.write_usage(id, &QuotaStats::counted(count, bytes));
        }
    }

    /// Overwrites a stats node. As in Java, the tree's approximate data size is not updated.
    fn write_usage(&mut self, id: NodeId, usage: &QuotaStats) {
        assert_ne!(id, ROOT, "stats have a path of their own");
        self.save_for_walks(id);
        let text = usage.to_string();
        self.put_data(id, Some(text.as_bytes()));
    }
}
