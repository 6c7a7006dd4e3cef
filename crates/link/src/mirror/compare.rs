//! Compares the target with source nodes that include their data.

use std::collections::{BTreeMap, HashSet};

use zooid_client::Client;

use super::Target;
use crate::change::Change;
pub use crate::difference::{Difference, DifferenceKind};
use crate::difference::{content_differences, walk};
pub use crate::node::Node;
use crate::node::{ReplicaNodes, owner_path};

impl Target {
    /// Returns the differences between the target and a scan of the source.
    ///
    /// # Errors
    /// A target node is unreadable, or the connection was lost.
    pub async fn compare(&mut self, state: Vec<Change>) -> anyhow::Result<Vec<Difference>> {
        let mut wanted = BTreeMap::new();
        for change in state {
            if let Some(path) = self.options.map.to(&change.path)
                && let Some(replica) = ReplicaNodes::new(&self.options, &path, change)?
            {
                wanted.extend(replica.owner.map(|owner| (owner_path(&path), owner)));
                wanted.insert(path, replica.node);
            }
        }
        let roots = self.options.map.target_roots();
        compare(&self.client, &roots, &wanted, |_, _| {}).await
    }
}

/// Compares the subtrees at `roots` with `wanted`, and passes the version of each wanted node that
/// exists to `known`. Extra nodes are listed children first, and all others parents first.
///
/// # Errors
/// A target node is unreadable, or the connection was lost.
pub async fn compare(
    client: &Client,
    roots: &[String],
    wanted: &BTreeMap<String, Node>,
    mut known: impl FnMut(&str, i32),
) -> anyhow::Result<Vec<Difference>> {
    let (mut differences, mut changed, mut present) = (Vec::new(), Vec::new(), HashSet::new());
    walk(client, roots, |found| {
        match wanted.get_key_value(&found.path) {
            None => differences.push(Difference::at(&found, DifferenceKind::Extra)),
            Some((path, node)) => {
                known(path, found.stat.version);
                changed.extend(content_differences(
                    node.data.as_deref(),
                    &node.acl,
                    &found,
                    roots,
                ));
                present.insert(path);
            }
        }
    })
    .await?;
    differences.reverse();
    let missing = wanted.keys().filter(|path| !present.contains(path));
    differences.extend(missing.map(|path| Difference::missing(path)));
    differences.extend(changed);
    Ok(differences)
}
