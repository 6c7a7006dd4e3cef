//! Holds the rules of `zooid limit`, which every member reads from its own tree.

mod rule;

pub use rule::{Action, Rule, Subject};

use crate::Settings;
use crate::access::auth::is_administrator;
use crate::metrics::cost::RateLimit;
use crate::time::ClockReading;
use parking_lot::{Mutex, RwLock};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use zooid_proto::path::QUOTA;
use zooid_proto::records::Id;
use zooid_proto::reserved::LIMITS;
use zooid_tree::{NodeRef, QuotaStats, Tree};

/// The maximum number of rules. Each new connection is compared with all of them.
pub const MAX_RULES: usize = 1000;

/// The number of blocked sessions that a rule remembers. An older one is closed again when it
/// authenticates.
const MAX_BLOCKED_SESSIONS: usize = 4096;

/// The number of nodes that a search for hard quotas visits while it holds the tree's lock.
const MAX_QUOTA_NODES: usize = 4096;

/// The path of the rule that enforces hard quotas.
const QUOTA_RULE: &str = "/zookeeper/limits/quotas";

/// The rules of one server.
#[derive(Default)]
pub struct LimitRules {
    /// Changes with `rules`, so that a connection needs no lock to see that its matches are current.
    version: AtomicU64,
    rules: RwLock<Vec<Arc<RuleState>>>,
}

/// A rule with the state that its connections share.
pub(crate) struct RuleState {
    pub(crate) rule: Rule,
    pub(crate) rate: Option<Arc<RateLimit>>,
    /// A handshake names no user, so a user's sessions are recognised by ID.
    blocked_sessions: Mutex<VecDeque<i64>>,
}

impl LimitRules {
    /// Reads the rules again. An unchanged rule keeps its state.
    #[cold]
    pub(crate) fn load(&self, tree: &Tree) {
        let parent = tree.get(LIMITS);
        let parent = parent.filter(|parent| tree.acl(parent.acl()) == Rule::acl());
        let names = parent.iter().flat_map(NodeRef::children).take(MAX_RULES);
        let stored = names.filter_map(|name| stored_rule(tree, &format!("{LIMITS}/{name}")));
        let mut rules = self.rules.write();
        let mut removed = std::mem::take(&mut *rules);
        for rule in stored {
            rules.push(match removed.iter().position(|old| old.rule == rule) {
                Some(at) => removed.remove(at),
                None => {
                    tracing::info!(subject = %rule.subject, action = %rule.action, expires_ms = rule.expires_ms, "limit rule loaded");
                    Arc::new(RuleState {
rate: match rule.action {
Action::Rate(rate) => Some(Arc::new(RateLimit::new(rate.get().into()))),
_ => None,
},
                        rule,
                        blocked_sessions: Mutex::default(),
                    })
                }
            });
        }
        for old in removed {
            tracing::info!(subject = %old.rule.subject, action = %old.rule.action, "limit rule removed");
        }
        self.version.fetch_add(1, Ordering::Release);
    }

    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the active rules for a client, and those that have blocked its session.
    pub(crate) fn matching(
        &self,
        ids: &[Id<'_>],
        session: i64,
        now: ClockReading,
    ) -> Vec<Arc<RuleState>> {
        if is_administrator(ids) {
            return Vec::new();
        }
        let rules = self.rules.read();
        let active = rules.iter().filter(|one| one.rule.is_active(now.wall_ms));
        let matching = active.filter(|one| {
            one.rule.subject.matches(ids)
                || session != 0 && one.blocked_sessions.lock().contains(&session)
        });
        matching.cloned().collect()
    }

    /// Whether a rule blocks a client with these identities.
    pub fn blocks(&self, ids: &[Id<'_>], now: ClockReading) -> bool {
        let rules = self.matching(ids, 0, now);
        rules.iter().any(|one| one.rule.action == Action::Block)
    }

    /// The number of active rules that throttle or block clients.
    pub fn client_rules(&self, now: ClockReading) -> usize {
        let rules = self.rules.read();
        let active = rules.iter().filter(|one| one.rule.is_active(now.wall_ms));
        active
            .filter(|one| one.rule.action != Action::Enforce)
            .count()
    }

    /// The addresses and users that a rule blocks now.
    pub fn blocked_subjects(&self, now: ClockReading) -> Vec<String> {
        let rules = self.rules.read();
        let active = rules
            .iter()
            .map(|one| &one.rule)
            .filter(|it| it.is_active(now.wall_ms));
        active
            .filter(|it| it.action == Action::Block)
            .map(|it| it.subject.to_string())
            .collect()
    }

    /// Whether a rule enforces hard quotas.
    pub(crate) fn has_quota_rule(&self) -> bool {
        let rules = self.rules.read();
        rules.iter().any(|one| one.rule.action == Action::Enforce)
    }
}

impl RuleState {
    pub(crate) fn block_session(&self, session: i64) {
        let mut sessions = self.blocked_sessions.lock();
        sessions.truncate(MAX_BLOCKED_SESSIONS - 1);
        sessions.push_front(session);
    }
}

fn stored_rule(tree: &Tree, path: &str) -> Option<Rule> {
    let (node, name) = (tree.get(path)?, &path[LIMITS.len() + 1..]);
    Rule::decode(name, node.data()?, tree.acl(node.acl()), &node.stat())
}

/// Whether a write must be checked against hard quotas.
#[inline]
pub(crate) fn checks_quotas(settings: &Settings, tree: &Tree) -> bool {
    settings.enforce_quota || tree.has_quotas() && stored_rule(tree, QUOTA_RULE).is_some()
}

/// Whether the tree has a hard quota that this server would not enforce as the leader.
pub fn has_unenforced_quota(settings: &Settings, tree: &Tree) -> bool {
    if !tree.has_quotas() || checks_quotas(settings, tree) {
        return false;
    }
    let (mut pending, mut budget) = (Vec::from_iter(tree.get(QUOTA)), MAX_QUOTA_NODES);
    while let Some(node) = pending.pop() {
        // Only a limits node has these keys.
        let limits = QuotaStats::of_data(node.data());
        if limits.is_some_and(|it| it.count_hard_limit() >= 0 || it.byte_hard_limit() >= 0) {
            return true;
        }
        pending.extend(node.child_nodes(0).take(budget).map(|(_, child)| child));
        budget = budget.saturating_sub(node.child_count());
    }
    false
}
