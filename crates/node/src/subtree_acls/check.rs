//! Checks the paths of one client request, and remembers which rules denied it.

use super::{SubtreeAcls, SubtreeRule};
use crate::Settings;
use crate::time::ClockReading;
use std::cell::RefCell;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use zooid_proto::OpCode;
use zooid_proto::records::{Id, perms};
use zooid_tree::visit::is_below;

/// The characters of a denied path that are kept.
const MAX_PATH_CHARS: usize = 200;

/// The check of one request.
pub(crate) struct SubtreeCheck<'r> {
    pub(super) acls: &'r SubtreeAcls,
    settings: &'r Settings,
    /// The region in which the connection last read.
    readable_region: &'r AtomicU64,
    ids: &'r [Id<'static>],
    /// Each rule that has denied the request, with the first path.
    denials: RefCell<Vec<(&'r SubtreeRule, String)>>,
}

impl<'r> SubtreeCheck<'r> {
    #[inline]
    pub(crate) fn new(
        acls: &'r SubtreeAcls,
        settings: &'r Settings,
        readable_region: &'r AtomicU64,
        ids: &'r [Id<'static>],
    ) -> SubtreeCheck<'r> {
        SubtreeCheck {
            acls,
            settings,
            readable_region,
            ids,
            denials: RefCell::default(),
        }
    }

    /// Whether the request may read `path`.
    #[inline]
    pub(crate) fn may_read(&self, path: &str) -> bool {
        // A connection only gains identities, so it may still read the subtree in which it last read.
        let last = self.readable_region.load(Relaxed);
        let index = usize::try_from(last.wrapping_sub(self.acls.first_region));
        let region = index.ok().and_then(|index| self.acls.regions.get(index));
        let top = region.and_then(|region| region.leaf.as_deref());
        top.is_some_and(|top| is_below(path, top)) || self.requires(path, perms::READ)
    }

    /// Whether the request has any of the permissions `wanted` at `path`.
    #[inline(never)]
    pub(crate) fn requires(&self, path: &str, wanted: i32) -> bool {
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
        let mut denials = self.denials.borrow_mut();
        if !denials.iter().any(|it| std::ptr::eq(it.0, &**rule)) {
            denials.push((rule, path.chars().take(MAX_PATH_CHARS).collect()));
        }
        rule.is_trial
    }

    /// Like [`SubtreeCheck::requires`], for a detail whose omission is no denial.
    pub(crate) fn permits(&self, path: &str, wanted: i32) -> bool {
        self.acls.permits(self.settings, path, wanted, self.ids)
    }

    /// Counts the request once for each rule that has denied it.
    #[inline]
    pub(crate) fn finish(&self, op: OpCode, now: ClockReading) {
        for (rule, path) in self.denials.borrow().iter() {
            rule.record_denial(op, path, self.ids, now);
        }
    }
}
