//! Checks the paths of one client request, and remembers which rules denied it.

use super::{SubtreeAcls, SubtreeRule};
use crate::Settings;
use crate::time::ClockReading;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use zooid_proto::OpCode;
use zooid_proto::records::{Id, perms};
use zooid_tree::visit::is_below;

/// The characters of a denied path that are kept.
const MAX_PATH_CHARS: usize = 200;

/// The check of one request.
#[derive(Clone, Copy)]
pub(crate) struct SubtreeCheck<'r> {
    pub acls: &'r SubtreeAcls,
    pub settings: &'r Settings,
    /// The region in which the connection last read.
    pub readable_region: &'r AtomicU64,
    pub ids: &'r [Id<'static>],
    pub denials: &'r RequestDenials,
}

/// The rules that have denied one request. Every read has one, so it is a single word until then.
#[derive(Default)]
pub(crate) struct RequestDenials(Cell<Option<Box<DeniedPaths>>>);

/// Each rule, with the first path that it has denied.
#[derive(Default)]
struct DeniedPaths(Vec<(Arc<SubtreeRule>, String)>);

impl SubtreeCheck<'_> {
    /// Whether the request may read `path`.
    #[inline]
    pub(crate) fn may_read(self, path: &str) -> bool {
        // A connection only gains identities, so it may still read the subtree in which it last read.
        let last = self.readable_region.load(Relaxed);
        let index = usize::try_from(last.wrapping_sub(self.acls.first_region));
        let region = index.ok().and_then(|index| self.acls.regions.get(index));
        let top = region.and_then(|region| region.leaf.as_deref());
        top.is_some_and(|top| is_below(path, top)) || self.requires(path, perms::READ)
    }

    /// Whether the request has any of the permissions `wanted` at `path`.
    #[inline(never)]
    pub(crate) fn requires(self, path: &str, wanted: i32) -> bool {
        let (acls, index) = (self.acls, self.acls.locate(path));
        let region = &acls.regions[index];
        let mut rules = region.enforced.iter().chain(&region.trial);
        let Some(rule) = rules.find(|it| !it.grants(self.settings, wanted, self.ids)) else {
            if wanted == perms::READ {
                let number = acls.first_region + index as u64;
                self.readable_region.store(number, Relaxed);
            }
            return true;
        };
        self.denials.add(rule, path);
        rule.is_trial
    }

    /// Like [`SubtreeCheck::requires`], for a detail whose omission is no denial.
    pub(crate) fn permits(self, path: &str, wanted: i32) -> bool {
        self.acls.permits(self.settings, path, wanted, self.ids)
    }
}

impl RequestDenials {
    pub(super) fn add(&self, rule: &Arc<SubtreeRule>, path: &str) {
        let mut denied = self.0.take().unwrap_or_default();
        if !denied.0.iter().any(|it| Arc::ptr_eq(&it.0, rule)) {
            denied.0.push((rule.clone(), shortened(path)));
        }
        self.0.set(Some(denied));
    }

    /// Forgets the denials of a request that succeeded after all.
    pub(crate) fn clear(&self) {
        self.0.take();
    }

    /// Returns the rules without counting the request.
    pub(super) fn into_rules(self) -> impl Iterator<Item = Arc<SubtreeRule>> {
        let denied = self.0.into_inner().unwrap_or_default();
        denied.0.into_iter().map(|(rule, _)| rule)
    }

    /// Counts the request once for each rule that has denied it.
    #[inline]
    pub(crate) fn count(self, op: OpCode, ids: &[Id<'static>], now: ClockReading) {
        if let Some(denied) = self.0.into_inner() {
            denied.count(op, ids, now);
        }
    }
}

/// The part of a denied path that is kept.
pub(super) fn shortened(path: &str) -> String {
    path.chars().take(MAX_PATH_CHARS).collect()
}

impl DeniedPaths {
    #[cold]
    #[expect(clippy::boxed_local, reason = "keeps the box's drop out of every read")]
    fn count(self: Box<Self>, op: OpCode, ids: &[Id<'static>], now: ClockReading) {
        for (rule, path) in &self.0 {
            rule.record_denial(op, path, ids, now);
        }
    }
}
