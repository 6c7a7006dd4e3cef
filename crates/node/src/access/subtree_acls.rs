//! Decides whether the subtree ACLs of the policy permit an access.
//!
//! A request needs permission from its node's ACL, and from the nearest enforced rule at or above its path. The check
//! needs no lookup in the tree, so a denial does not show whether the node exists.

mod check;
mod control_nodes;
mod denials;
mod explain;
mod listing;
mod loss;
mod validation;
mod writes;

pub(crate) use check::{RequestDenials, SubtreeCheck};
pub use denials::{DenialCount, LastDenial, describe_client};
pub use explain::{AccessExplanation, AclCheck, AclSource, explain_access};
pub(crate) use listing::encode_rule_list;
pub use loss::{AccessLoss, ClientLosses, Holding, RuleChange};
pub use validation::{MAX_RULE_PATHS, explain_unmatchable, validate_rule, validate_rule_syntax};
pub(crate) use writes::denied_operation;

use crate::Settings;
use crate::access::acl;
use crate::time::ClockReading;
use denials::Denials;
use hashbrown::HashMap;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use zooid_config::SubtreeAcl;
use zooid_proto::records::{Acl, Id, perms};
use zooid_tree::visit::is_below;

/// The rules of one version of the policy.
pub struct SubtreeAcls {
    /// By path, the enforced one first.
    rules: Vec<Arc<SubtreeRule>>,
    /// The paths of the rules and their ancestors, as a trie. The root is first.
    regions: Vec<Region>,
    /// The number of the first region. No two versions share a number, so a connection can remember one.
    first_region: u64,
}

/// An ACL for a path and everything below it.
pub struct SubtreeRule {
    /// The top of the subtree.
    pub path: String,
    /// Whether its denials are only counted.
    pub is_trial: bool,
    /// The ACL.
    pub acl: Arc<[Acl<'static>]>,
    denials: Mutex<Denials>,
}

/// A node of the trie. It stands for the paths at and below it that none of its children stands for.
#[derive(Default)]
struct Region {
    children: HashMap<Box<str>, usize, foldhash::fast::FixedState>,
    /// The nearest enforced rule.
    enforced: Option<Arc<SubtreeRule>>,
    /// The nearest trial, unless an enforced rule is nearer.
    trial: Option<Arc<SubtreeRule>>,
    /// The path, if there are no children.
    leaf: Option<Box<str>>,
}

impl SubtreeAcls {
    /// A rule that `previous` has too keeps its denials.
    fn new(
        stored: &BTreeMap<String, SubtreeAcl>,
        previous: Option<&SubtreeAcls>,
        generation: u64,
    ) -> SubtreeAcls {
        let mut new = SubtreeAcls {
            rules: Vec::new(),
            regions: vec![Region::default()],
            first_region: generation << 32,
        };
        // A path sorts before those below it, so a region is complete before its children inherit from it.
        for (path, rules) in stored {
            let [enforced, trial] =
                [(&rules.enforced, false), (&rules.trial, true)].map(|(acl, is_trial)| {
                    Some(SubtreeRule::new(path, acl.as_ref()?, is_trial, previous))
                });
            new.rules.extend(enforced.iter().chain(&trial).cloned());
            let region = new.add_region(path);
            region.enforced = enforced.or(region.enforced.take());
            region.trial = trial;
            region.leaf = Some(path.as_str().into());
        }
        new
    }

    fn add_region(&mut self, path: &str) -> &mut Region {
        let mut index = 0;
        for name in path.split('/').filter(|name| !name.is_empty()) {
            let next = self.regions.len();
            let parent = &mut self.regions[index];
            parent.leaf = None;
            index = *parent.children.entry(name.into()).or_insert(next);
            if index == next {
                let (enforced, trial) = (parent.enforced.clone(), parent.trial.clone());
                self.regions.push(Region {
                    enforced,
                    trial,
                    ..Region::default()
                });
            }
        }
        &mut self.regions[index]
    }

    /// Returns the index of a path's region. The path may be invalid.
    fn locate(&self, path: &str) -> usize {
        let mut index = 0;
        for name in path.split('/').skip(1) {
            match self.regions[index].children.get(name) {
                Some(&child) => index = child,
                None => break,
            }
        }
        index
    }

    /// All rules by path, the enforced one first.
    pub fn rules(&self) -> impl Iterator<Item = &SubtreeRule> {
        self.rules.iter().map(|rule| &**rule)
    }

    /// The rule that decides a request for `path`.
    pub fn enforced(&self, path: &str) -> Option<&SubtreeRule> {
        self.regions[self.locate(path)].enforced.as_deref()
    }

    /// The trial that observes a request for `path`.
    pub fn trial(&self, path: &str) -> Option<&SubtreeRule> {
        self.regions[self.locate(path)].trial.as_deref()
    }

    /// Whether `ids` have any of the permissions `wanted` at `path`. It counts no denial.
    pub fn permits(&self, settings: &Settings, path: &str, wanted: i32, ids: &[Id<'_>]) -> bool {
        (self.enforced(path)).is_none_or(|rule| rule.grants(settings, wanted, ids))
    }

    /// Whether `ids` may read `path`, and list every node from `top` down to it. It counts no denial.
    pub fn may_reach(&self, settings: &Settings, top: &str, path: &str, ids: &[Id<'_>]) -> bool {
        let ancestors = path
            .match_indices('/')
            .map(|(slash, _)| &path[..slash.max(1)]);
        let mut paths = ancestors.filter(|it| it.len() >= top.len()).chain([path]);
        paths.all(|it| self.permits(settings, it, perms::READ, ids))
    }

    /// Counts a read outside a client session, if a rule denies it or a trial would.
    pub fn count_read(
        &self,
        settings: &Settings,
        operation: &str,
        path: &str,
        ids: &[Id<'_>],
        now: ClockReading,
    ) {
        let mut rules = self.enforced(path).into_iter().chain(self.trial(path));
        if let Some(rule) = rules.find(|it| !it.grants(settings, perms::READ, ids)) {
            rule.record(operation.to_owned(), &check::shortened(path), ids, now);
        }
    }

    /// The rules strictly below a path.
    fn rules_below<'a>(&'a self, top: &'a str) -> impl Iterator<Item = &'a SubtreeRule> {
        self.rules()
            .filter(move |rule| rule.path != top && is_below(&rule.path, top))
    }
}

impl SubtreeRule {
    fn new(
        path: &str,
        acl: &[Acl<'static>],
        is_trial: bool,
        previous: Option<&SubtreeAcls>,
    ) -> Arc<SubtreeRule> {
        let region = previous.map(|all| &all.regions[all.locate(path)]);
        let mut known = (region.into_iter()).flat_map(|it| it.enforced.iter().chain(&it.trial));
        let same = known.find(|it| it.path == path && it.is_trial == is_trial && *it.acl == *acl);
        same.cloned().unwrap_or_else(|| {
            Arc::new(SubtreeRule {
                path: path.to_owned(),
                is_trial,
                acl: acl.into(),
                denials: Mutex::default(),
            })
        })
    }

    /// Administrators and super users pass every rule. `skipACL` has no effect on one.
    fn grants(&self, settings: &Settings, wanted: i32, ids: &[Id<'_>]) -> bool {
        acl::grants(settings, &self.acl, wanted, ids)
    }
}

/// The rules in force on a server. They change only while its tree is locked for writing.
#[derive(Default)]
pub(crate) struct SharedSubtreeAcls {
    generation: AtomicU64,
    /// `None` without rules.
    current: RwLock<Option<Arc<SubtreeAcls>>>,
}

impl SharedSubtreeAcls {
    /// Grows with each change of the rules.
    #[inline]
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    pub(crate) fn get(&self) -> Option<Arc<SubtreeAcls>> {
        self.current.read().clone()
    }

    pub(crate) fn replace(&self, stored: &BTreeMap<String, SubtreeAcl>) {
        let mut current = self.current.write();
        let generation = self.generation.fetch_add(1, Ordering::Relaxed) + 1;
        *current = (!stored.is_empty())
            .then(|| Arc::new(SubtreeAcls::new(stored, current.as_deref(), generation)));
    }
}

/// A copy of [`SharedSubtreeAcls`], which a connection or the core reads without a lock.
#[derive(Default)]
pub(crate) struct CachedSubtreeAcls {
    generation: u64,
    current: Option<Arc<SubtreeAcls>>,
}

impl CachedSubtreeAcls {
    /// Only the core, or a holder of the tree's lock, may rely on the result.
    #[inline]
    pub(crate) fn refresh(&mut self, shared: &SharedSubtreeAcls) -> Option<&SubtreeAcls> {
        if self.generation != shared.generation.load(Ordering::Relaxed) {
            self.reload(shared);
        }
        self.get()
    }

    #[cold]
    fn reload(&mut self, shared: &SharedSubtreeAcls) {
        let current = shared.current.read();
        self.generation = shared.generation.load(Ordering::Relaxed);
        self.current.clone_from(&current);
    }

    /// The rules as of the last [`CachedSubtreeAcls::refresh`].
    #[inline]
    pub(crate) fn get(&self) -> Option<&SubtreeAcls> {
        self.current.as_deref()
    }
}

#[cfg(test)]
mod tests;
