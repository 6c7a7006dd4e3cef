//! Counts this server's requests for each path that has a subtree ACL or a quota.
//!
//! Only sampled requests are attributed to a subtree ACL, because exact counters would cost every request.

use crate::access::subtree_acls::SharedSubtreeAcls;
use crate::metrics::hottest::Access;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use zooid_tree::Tree;

/// The quotas that are tracked besides the rules, because clients choose their number.
const MAX_QUOTA_PATHS: usize = 1000;

/// The length of a tracked quota's path. A rule's path has the same limit.
const MAX_PATH_BYTES: usize = 1024;

/// The requests at and below a path since it has been tracked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestCounts {
    /// Requests that change nothing.
    pub reads: u64,
    /// The other requests.
    pub writes: u64,
}

/// The tracked paths of one server. They change only while its tree is locked for writing.
#[derive(Default)]
pub(crate) struct SubtreeRequests {
    /// The sum of the versions of the rules and quotas that `counts` reflects.
    version: AtomicU64,
    /// The length of the longest tracked path, or 0 if there is none.
    max_path_bytes: AtomicUsize,
    counts: Mutex<BTreeMap<String, RequestCounts>>,
}

impl SubtreeRequests {
    /// Follows the changes of the rules and quotas within one tree.
    #[inline]
    pub(crate) fn refresh(&self, tree: &Tree, acls: &SharedSubtreeAcls) {
        if self.version.load(Relaxed) != tree.quota_version() + acls.generation() {
            self.load(tree, acls);
        }
    }

    /// Determines the paths again. A path that stays keeps its counts.
    #[cold]
    pub(crate) fn load(&self, tree: &Tree, acls: &SharedSubtreeAcls) {
        (self.version).store(tree.quota_version() + acls.generation(), Relaxed);
        let acls = acls.get();
        let rules = acls.iter().flat_map(|it| it.rules()).map(|it| &*it.path);
        let quotas = tree.quota_paths().take(MAX_QUOTA_PATHS);
        let paths = rules.chain(quotas.filter(|path| path.len() <= MAX_PATH_BYTES));
        let mut counts = self.counts.lock();
        let kept = |path: &str| {
            (
                path.to_owned(),
                counts.get(path).copied().unwrap_or_default(),
            )
        };
        *counts = paths.map(kept).collect();
        let longest = counts.keys().map(String::len).max();
        self.max_path_bytes.store(longest.unwrap_or(0), Relaxed);
    }

    #[inline]
    pub(crate) fn has_paths(&self) -> bool {
        self.max_path_bytes.load(Relaxed) > 0
    }

    /// Counts a sampled request for every tracked path at or above `path`, which may be invalid.
    pub(crate) fn record(&self, access: Access, path: &str, weight: u32) {
        let max_bytes = self.max_path_bytes.load(Relaxed);
        let ends = path.match_indices('/').map(|(slash, _)| slash.max(1));
        let ends = ends.chain((path != "/").then_some(path.len()));
        let mut counts = self.counts.lock();
        for end in ends.take_while(|end| *end <= max_bytes) {
            if let Some(counts) = counts.get_mut(&path[..end]) {
                match access {
                    Access::Read => counts.reads += u64::from(weight),
                    Access::Write => counts.writes += u64::from(weight),
                }
            }
        }
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, RequestCounts> {
        self.counts.lock().clone()
    }
}
