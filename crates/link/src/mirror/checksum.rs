//! Tells a new instance whether other clients have written to the target, without the source's help.
//!
//! Each checkpoint holds weighted sums of the nodes and the versions that the link expects in the target. Any other write
//! changes the real sums. They do not name the node, so they only settle what `kept` cannot.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use zooid_model::link::Checksums;
use zooid_subtree::ReadFields;

use super::Target;
use super::kept_nodes::short_hash;
use crate::difference::{Difference, DifferenceKind, walk_fields};
use crate::session::has_transient_cause;

/// The number of nodes that an error names.
const MAX_NAMED: usize = 20;

/// Adds the changes in a node's existence, data version and ACL version.
pub(super) fn add(sums: &mut Checksums, path: &str, [nodes, data, acl]: [i32; 3]) {
    if [nodes, data, acl] == [0; 3] {
        return;
    }
    let hash = u64::from_be_bytes(short_hash(path.as_bytes()));
    // An odd weight makes a product 0 only for no change.
    let weighted = |weight: u64, steps: i32| (weight as u32 | 1).wrapping_mul(steps as u32);
    sums.nodes = sums.nodes.wrapping_add(weighted(hash >> 32, nodes));
    sums.versions = sums
        .versions
        .wrapping_add(weighted(hash >> 32, data))
        .wrapping_add(weighted(hash, acl));
}

impl Target {
    /// Fails unless the link may overwrite or delete `paths`, whose values in the target it cannot trace to the source.
    pub(super) async fn check_unverifiable(&mut self, paths: BTreeSet<&str>) -> anyhow::Result<()> {
        match self.needs_check(paths.len()) && !self.compare_checksums().await?.0 {
            true => self.refuse(&paths).await,
            false => Ok(()),
        }
    }

    /// Like [`Target::check_unverifiable`], for the differences that a full sync is about to remove.
    pub(super) async fn check_differences(
        &mut self,
        differences: &[Difference],
    ) -> anyhow::Result<()> {
        let is_unknown = |it: &&Difference| {
            self.versions.of(&it.path).is_none()
                && it.there.is_some_and(|stat| stat.ephemeral_owner == 0)
        };
        let mut unknown = Vec::from_iter(differences.iter().filter(is_unknown));
        if self.needs_check(unknown.len()) && !self.versions.is_complete {
            match self.compare_checksums().await? {
                (true, true) => unknown.clear(),
                (true, false) => unknown.retain(|it| it.what == DifferenceKind::Extra),
                (false, _) => {}
            }
        }
        let paths = BTreeSet::from_iter(unknown.iter().map(|it| &*it.path));
        match self.needs_check(paths.len()) {
            true => self.refuse(&paths).await,
            false => Ok(()),
        }
    }

    fn needs_check(&self, nodes: usize) -> bool {
        self.stored.copies > 0
            && self.keeps_conflicts()
            && nodes > self.allowed_deletes.load(Ordering::Relaxed)
    }

    async fn refuse(&mut self, paths: &BTreeSet<&str>) -> anyhow::Result<()> {
        // Recording the failure moves the checkpoint past the writes by which these were recognised.
        self.store_kept().await?;
        let cause = match self.stored.checksums {
            Some(_) => "another client has written to the target, or nodes have expired there",
            None => {
                "the checkpoint of Zooid 0.1.4 does not show whether another client has written to the target"
            }
        };
        let (count, names) = (
            paths.len(),
            Vec::from_iter(paths.iter().copied().take(MAX_NAMED)).join(", "),
        );
        let more = if count > MAX_NAMED {
            ", and more, which `zooid link verify` lists"
        } else {
            ""
        };
        anyhow::bail!(
            "{cause}. The link cannot tell whether it has written these nodes, which differ from the source: {names}{more}. \
             They were left unchanged: save what you need, then start the link with --allow-deletes {count} or more to \
             overwrite or delete them, and remove that option afterwards"
        )
    }

    /// Reads the target, and returns whether its versions and its nodes add up to the stored sums.
    async fn compare_checksums(&mut self) -> anyhow::Result<(bool, bool)> {
        let Some(stored) = self.stored.checksums else {
            return Ok((false, false));
        };
        loop {
            let mut sums = Checksums::default();
            let (client, roots) = (&self.client, &self.checksum_roots);
            let walked = walk_fields(client, roots, ReadFields::CHILDREN, |found| {
                let (path, stat) = (&found.path, found.stat);
                let version = if self.versions.kept.contains(path) {
                    0
                } else {
                    stat.version
                };
                add(
                    &mut sums,
                    path,
                    [i32::from(stat.ephemeral_owner == 0), version, stat.aversion],
                );
            });
            match walked.await {
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                walked => {
                    return walked
                        .map(|()| (sums.versions == stored.versions, sums.nodes == stored.nodes));
                }
            }
        }
    }

    /// Makes the following checkpoints carry the sums. Call it once every node of the target has been recorded and checked.
    pub(super) fn start_checksum(&mut self) {
        self.checksum_roots = self.options.map.target_roots();
        self.versions.is_complete = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sums_do_not_depend_on_the_release() {
        let mut sums = Checksums::default();
        add(&mut sums, "/app", [1, 3, 1]);
        assert_eq!((sums.nodes, sums.versions), (4_114_305_709, 1_288_946_930));
    }
}
