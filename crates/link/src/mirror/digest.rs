//! Compares the target with source nodes that include only a hash of their data.

use super::Target;
use crate::change::Change;
use crate::difference::Difference;
use crate::fingerprints::Fingerprints;
pub use crate::fingerprints::{Digests, Hash};

/// The result of [`Target::survey`].
#[derive(Debug, Default)]
pub struct TargetComparison {
    /// The digests of each replicated subtree.
    pub digests: Vec<Digests>,
    /// The differences, sorted by path.
    pub differences: Vec<Difference>,
}

impl Target {
    /// Compares the target with a scan from [`Source::hashed`](crate::Source::hashed).
    ///
    /// # Errors
    /// A target node is unreadable, or the connection was lost.
    pub async fn survey(&mut self, hashed: Vec<Change>) -> anyhow::Result<TargetComparison> {
        let mut fingerprints = Fingerprints::new(self.options.clone());
        for node in hashed {
            fingerprints.apply(node, &mut |_| {})?;
        }
        let differences = fingerprints.read_target(&self.client, |_| {}).await?;
        Ok(TargetComparison {
            digests: fingerprints.digests(),
            differences,
        })
    }
}
