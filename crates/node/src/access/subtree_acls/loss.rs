//! Finds the ephemeral nodes, watches and change streams that lose access through a change of the rules, or a trial.

use super::{SubtreeAcls, SubtreeRule};
use crate::Settings;
use std::collections::{BTreeMap, BTreeSet};
use zooid_config::SubtreeAcl;
use zooid_proto::records::{Id, perms};
use zooid_tree::visit::is_below;

/// The rules before and after a change.
pub struct RuleChange {
    old: SubtreeAcls,
    new: SubtreeAcls,
    /// The paths of all rules. Any other path is decided like the nearest of these above it.
    boundaries: BTreeSet<String>,
}

/// What a client keeps open between its requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holding {
    /// An ephemeral node. Its owner must be able to read, update and delete it, and to create it again.
    Ephemeral,
    /// A watch on one node.
    Watch,
    /// A watch on a subtree.
    RecursiveWatch,
    /// A prefix of a change stream.
    Stream,
}

/// The holdings of one client to which one rule denies access.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccessLoss {
    /// The number of ephemeral nodes.
    pub ephemerals: usize,
    /// The number of watched paths.
    pub watches: usize,
    /// The number of streamed prefixes.
    pub streams: usize,
}

/// Collects the losses of one client.
pub struct ClientLosses<'a> {
    change: &'a RuleChange,
    settings: &'a Settings,
    ids: &'a [Id<'static>],
    /// The boundaries at which the client loses READ.
    unreadable: Vec<(&'a str, &'a SubtreeRule)>,
    /// By the rule's path, and whether it is a trial.
    losses: BTreeMap<(&'a str, bool), AccessLoss>,
}

impl RuleChange {
    /// With equal rules, only their trials cause losses.
    pub fn new(
        old: &BTreeMap<String, SubtreeAcl>,
        new: &BTreeMap<String, SubtreeAcl>,
    ) -> RuleChange {
        RuleChange {
            old: SubtreeAcls::new(old, None, 0),
            new: SubtreeAcls::new(new, None, 0),
            boundaries: old.keys().chain(new.keys()).cloned().collect(),
        }
    }

    /// Returns `None` if a client with these identities loses nothing, whatever it holds.
    pub fn client<'a>(
        &'a self,
        settings: &'a Settings,
        ids: &'a [Id<'static>],
    ) -> Option<ClientLosses<'a>> {
        let mut client = ClientLosses {
            change: self,
            settings,
            ids,
            unreadable: Vec::new(),
            losses: BTreeMap::new(),
        };
        let paths = self.boundaries.iter().map(String::as_str);
        let mut restricted =
            paths.filter(|path| client.denying_rule(path, &OWNER_PERMISSIONS).is_some());
        let first = restricted.next()?;
        let unreadable = [first].into_iter().chain(restricted);
        client.unreadable = unreadable
            .filter_map(|path| Some((path, client.denying_rule(path, &[perms::READ])?)))
            .collect();
        Some(client)
    }
}

/// See [`Holding::Ephemeral`].
const OWNER_PERMISSIONS: [i32; 4] = [perms::READ, perms::WRITE, perms::CREATE, perms::DELETE];

impl<'a> ClientLosses<'a> {
    /// Counts a holding once for each rule that takes its access.
    pub fn add(&mut self, holding: Holding, path: &str) {
        let needed: &[i32] = match holding {
            Holding::Ephemeral => &OWNER_PERMISSIONS,
            _ => &[perms::READ],
        };
        let below = self.unreadable.iter().filter(|(inner, _)| match holding {
            Holding::Ephemeral | Holding::Watch => false,
            Holding::RecursiveWatch => is_below(inner, path),
            Holding::Stream => {
                is_below(inner, path)
                    && (self.change.old).may_reach(self.settings, path, inner, self.ids)
            }
        });
        let rules = below.map(|it| it.1).chain(self.denying_rule(path, needed));
        for rule in BTreeSet::from_iter(rules.map(|it| (it.path.as_str(), it.is_trial))) {
            let loss = self.losses.entry(rule).or_default();
            match holding {
                Holding::Ephemeral => loss.ephemerals += 1,
                Holding::Watch | Holding::RecursiveWatch => loss.watches += 1,
                Holding::Stream => loss.streams += 1,
            }
        }
    }

    /// Returns each loss with the path of its rule, and whether that is a trial.
    pub fn finish(self) -> impl Iterator<Item = (&'a str, bool, AccessLoss)> {
        (self.losses.into_iter()).map(|((path, is_trial), loss)| (path, is_trial, loss))
    }

    /// The new rule that denies one of the `needed` permissions, which the client has had.
    fn denying_rule(&self, path: &str, needed: &[i32]) -> Option<&'a SubtreeRule> {
        let (old, new) = (self.change.old.enforced(path), &self.change.new);
        let grants = |rule: &SubtreeRule, wanted| rule.grants(self.settings, wanted, self.ids);
        let mut rules = new.enforced(path).into_iter().chain(new.trial(path));
        rules.find(|rule| {
            (needed.iter()).any(|&it| old.is_none_or(|old| grants(old, it)) && !grants(rule, it))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Holding::{Ephemeral, RecursiveWatch, Stream, Watch};
    use super::*;
    use zooid_proto::records::Acl;

    /// Each rule is a path, the permissions that everyone has there, and `?` for a trial.
    fn rules(text: &str) -> BTreeMap<String, SubtreeAcl> {
        let mut rules = BTreeMap::<String, SubtreeAcl>::new();
        for (path, letters) in text.split(' ').filter_map(|it| it.split_once(':')) {
            let bits = letters.chars().filter_map(perms::of).sum();
            let (acl, at) = (
                Some(vec![Acl::new(bits, "world", "anyone")]),
                rules.entry(path.to_owned()).or_default(),
            );
            match letters.ends_with('?') {
                true => at.trial = acl,
                false => at.enforced = acl,
            }
        }
        rules
    }

    #[test]
    fn a_holding_counts_for_the_rule_that_takes_its_access() {
        for (old, new, holding, path, expected) in [
            ("", "/a:", Ephemeral, "/a/lock", "/a"),
            ("", "/a:", Ephemeral, "/ab", ""),
            ("", "/a:r", Ephemeral, "/a/lock", "/a"),
            ("", "/a:cdrw", Ephemeral, "/a/lock", ""),
            ("", "/a:r", Watch, "/a/node", ""),
            ("/a:r", "/a:w", Watch, "/a", "/a"),
            ("/a:w", "/a:", Watch, "/a", ""),
            ("/a/b:r", "/a: /a/b:r", Watch, "/a/b/c", ""),
            ("/: /a:r", "/:", Watch, "/a/node", "/"),
            ("/a:", "", Ephemeral, "/a/lock", ""),
            ("", "/a:", Watch, "/", ""),
            ("", "/a: /b:r /c:", RecursiveWatch, "/", "/a /c"),
            ("", "/a:", RecursiveWatch, "/a", "/a"),
            ("", "/a:", Stream, "/a/b", "/a"),
            ("", "/a/b:", Stream, "/a", "/a/b"),
            // A stream never showed the nodes below one that it cannot list.
            ("/a: /a/b:r", "/a: /a/b:", Stream, "/", ""),
            ("/a: /a/b:r", "/a: /a/b:", RecursiveWatch, "/", "/a/b"),
            ("/a:?", "/a:?", Ephemeral, "/a/lock", "/a?"),
            ("/a:r /a:?", "/a:r /a:?", Stream, "/", "/a?"),
            ("/a: /a:?", "/a: /a:?", Watch, "/a", ""),
            ("/:? /a:r", "/:? /a:r", Watch, "/a", ""),
            ("/a:?", "/a:", Watch, "/a", "/a"),
        ] {
            let (change, settings) = (
                RuleChange::new(&rules(old), &rules(new)),
                Settings::default(),
            );
            let mut found = Vec::new();
            if let Some(mut client) = change.client(&settings, &[]) {
                client.add(holding, path);
                for (rule, is_trial, loss) in client.finish() {
                    assert_eq!(loss.ephemerals + loss.watches + loss.streams, 1);
                    found.push(format!("{rule}{}", if is_trial { "?" } else { "" }));
                }
            }
            let case = format!("{old} -> {new}: {holding:?} {path}");
            assert_eq!(found.join(" "), expected, "{case}");
        }
    }
}
