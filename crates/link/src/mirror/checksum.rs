//! Tells a new instance whether other clients have written to the target, without the source's help.
//!
//! Each checkpoint holds a weighted sum of the versions that the link expects the target's nodes to have. Any other write of
//! data or an ACL changes the real sum. The sum does not name the node, so it only settles what `kept` cannot.

use std::sync::atomic::Ordering;

use zooid_subtree::ReadFields;

use super::Target;
use super::kept_nodes::short_hash;
use crate::difference::walk_fields;
use crate::session::has_transient_cause;

/// The sum of each node's data version and ACL version, both multiplied by a hash of its path.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VersionChecksum(pub(crate) u32);

impl VersionChecksum {
    /// Adds the differences between two pairs of a node's versions.
    pub(crate) fn add(&mut self, path: &str, data: i32, acl: i32) {
        if (data, acl) == (0, 0) {
            return;
        }
        let hash = short_hash(path.as_bytes());
        for (weight, steps) in hash.as_chunks().0.iter().zip([data, acl]) {
            // An odd weight makes the product 0 only for 0 steps.
            let weight = u32::from_be_bytes(*weight) | 1;
            self.0 = self.0.wrapping_add(weight.wrapping_mul(steps as u32));
        }
    }
}

impl Target {
    /// Fails unless the link may overwrite `paths`, whose values in the target it cannot trace to the source.
    pub(super) async fn check_unverifiable(&mut self, paths: &[&str]) -> anyhow::Result<()> {
        let Some(first) = paths.iter().min() else {
            return Ok(());
        };
        let count = paths.len();
        if self.stored.copies == 0
            || !self.keeps_conflicts()
            || count <= self.allowed_deletes.load(Ordering::Relaxed)
        {
            return Ok(());
        }
        let stored = self.stored.version_checksum;
        let cause = match stored {
            Some(stored) if self.read_checksum().await?.0 == stored => return Ok(()),
            Some(_) => "another client has written to the target, or nodes have expired there",
            None => {
                "the checkpoint of Zooid 0.1.4 does not show whether another client has written to the target"
            }
        };
        anyhow::bail!(
            "{cause}, and the source no longer shows the earlier values of {count} nodes that differ, such as {first}. The \
             target was left unchanged: save what you need of those nodes, then start the link with --allow-deletes {count} \
             to overwrite them, and remove that option afterwards"
        )
    }

    /// Computes the checksum from the target's nodes.
    async fn read_checksum(&mut self) -> anyhow::Result<VersionChecksum> {
        loop {
            let mut sum = VersionChecksum::default();
            let (client, roots) = (&self.client, &self.checksum_roots);
            let walked = walk_fields(client, roots, ReadFields::CHILDREN, |found| {
                let is_kept = self.versions.kept.contains(&found.path);
                let version = if is_kept { 0 } else { found.stat.version };
                sum.add(&found.path, version, found.stat.aversion);
            });
            match walked.await {
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                walked => return walked.map(|()| sum),
            }
        }
    }

    /// Makes the following checkpoints carry the checksum. Call it once every node of the target has been recorded and checked.
    pub(super) fn start_checksum(&mut self) {
        self.checksum_roots = self.options.map.target_roots();
        self.versions.is_complete = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sum_does_not_depend_on_the_release() {
        let mut sum = VersionChecksum::default();
        sum.add("/app", 3, 1);
        assert_eq!(sum.0, 1_288_946_930);
    }
}
