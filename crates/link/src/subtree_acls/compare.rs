//! Decides at which paths the target's subtree ACLs differ from the source's.

use std::collections::BTreeMap;

use zooid_client::{Acl, Identity};
use zooid_proto::Jute as _;
use zooid_proto::records::Id;
use zooid_subtree::acl::{format, is_public};
use zooid_subtree::path::is_reserved;
use zooid_subtree::protection::Rules;

use crate::acls::AclPolicy;
use crate::options::TargetOptions;

/// The target's rules within the chroot, and the session that has read them.
#[derive(Debug)]
pub(super) struct TargetRules {
    pub rules: Rules,
    pub identities: Vec<Identity>,
    /// Whether no rule applies to the session.
    pub is_exempt: bool,
}

/// A rule that the target lacks, or may lack. Its texts are not escaped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleWarning {
    /// What was observed.
    pub problem: String,
    /// `None` if the source's rules are unknown.
    pub copy: Option<RuleCopy>,
    /// Whether anyone can read a protected subtree in the target, and the link does not accept that.
    pub is_exposure: bool,
}

/// The arguments with which `zooid subtree-acl set` copies a rule to the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleCopy {
    /// The path in the target, with the chroot.
    pub path: String,
    /// The ACL, after the link's `--acl` mapping.
    pub acl: String,
    /// What the operator must change in the ACL first.
    pub edits: Vec<&'static str>,
}

impl RuleWarning {
    pub(super) fn unknown_source(reason: &str) -> RuleWarning {
        RuleWarning {
            problem: format!(
                "the source's subtree ACLs are unknown ({reason}): compare `zooid subtree-acl list` on both sides"
            ),
            copy: None,
            is_exposure: false,
        }
    }
}

/// Returns the source's rules for the replicated subtrees, with their paths and identities in the target.
pub(crate) fn wanted_rules(source: &Rules, options: &TargetOptions) -> Rules {
    let mut source = source.clone();
    source.0.retain(|path, _| !is_reserved(path));
    let rules = (options.map.pairs().iter()).flat_map(|(from, to)| source.mapped(from, to).0);
    let rules = rules.map(|(path, acl)| (path, acl.map(|acl| mapped(&options.acls, &acl))));
    Rules(rules.collect())
}

impl TargetOptions {
    /// Whether the target needs none of the source's rules: the user has said so, or `--acl` restricts every node.
    pub(crate) fn ignores_rules(&self) -> bool {
        self.accepts_target_access
            || matches!(&self.acls, AclPolicy::Replace(acl) if !is_public(acl))
    }
}

/// Compares both sides at each path where a rule begins. `target` is the reason if its rules are unknown.
pub(super) fn compare(
    source: &Rules,
    target: Result<&TargetRules, &str>,
    options: &TargetOptions,
) -> Vec<RuleWarning> {
    let map = &options.map;
    // By target path: the source path, and whether a rule of the source begins there.
    let mut paths = BTreeMap::new();
    for to in target.iter().flat_map(|it| it.rules.0.keys()) {
        paths.extend(map.from(to).map(|from| (to.clone(), (from, false))));
    }
    for from in source.0.keys().cloned().chain(map.source_roots()) {
        paths.extend(map.to(&from).map(|to| (to, (from, true))));
    }
    let warnings = paths.into_iter().filter_map(|(to, (from, begins_rule))| {
        let (rule, acl) = source.nearest(&from)?;
        let wanted = acl.map(|acl| mapped(&options.acls, acl));
        let problem = match target {
            Err(reason) => format!(
                "the source has a subtree ACL for {rule}, and the target's are unknown ({reason})"
            ),
            Ok(target) => match (wanted.as_deref(), target.rules.nearest(&to)) {
                (_, None) => format!(
                    "the target lacks the source's subtree ACL for {rule}: no rule protects {to} there"
                ),
                (Some(wanted), Some((other, Some(found)))) => {
                    // The link needs more permissions in the target than in the source.
                    let others = found.iter().filter(|it| !target.has_identity(&it.id));
                    let differs = grants_more(others, wanted)
                        || begins_rule && grants_more(wanted.iter(), found);
                    differs.then(|| {
                        format!(
                            "the target lacks the source's subtree ACL for {rule}: {to} is under its rule for {other}, {}",
                            format(found)
                        )
                    })?
                }
                (_, Some((other, _))) => format!(
                    "cannot compare the source's subtree ACL for {rule} with the target's for {other}: one of them denies READ to this user"
                ),
            },
        };
        let is_exposure = !options.ignores_rules() && source.restricts(&from) && !target.is_ok_and(|it| it.rules.restricts(&to));
        let copy = Some(copy(to, wanted, target.is_ok_and(|it| it.is_exempt)));
        Some(RuleWarning { problem, copy, is_exposure })
    });
    warnings.collect()
}

impl TargetRules {
    fn has_identity(&self, id: &Id<'_>) -> bool {
        let mut own = self.identities.iter();
        own.any(|it| (&*it.scheme, &*it.user) == user(id))
    }
}

/// Replaces the identities that `--acl` maps. One ACL for all nodes says nothing about rules.
fn mapped(policy: &AclPolicy, acl: &[Acl<'static>]) -> Vec<Acl<'static>> {
    let entries = acl.iter().flat_map(|entry| {
        let unchanged = vec![entry.clone()];
        match policy {
            AclPolicy::Map(_) => policy.of("", unchanged.clone()).unwrap_or(unchanged),
            _ => unchanged,
        }
    });
    entries.collect()
}

/// Whether any of `entries` grants a permission that `acl` grants neither to that identity nor to everyone.
fn grants_more<'a>(mut entries: impl Iterator<Item = &'a Acl<'static>>, acl: &[Acl<'_>]) -> bool {
    entries.any(|entry| {
        let same =
            (acl.iter()).filter(|it| it.id.scheme() == "world" || user(&it.id) == user(&entry.id));
        entry.perms & !same.fold(0, |all, it| all | it.perms) != 0
    })
}

/// The scheme and the name. Servers mask password hashes, so those are not compared.
fn user<'a>(id: &'a Id<'_>) -> (&'a str, &'a str) {
    match (id.scheme(), id.name().split_once(':')) {
        ("digest", Some((user, _))) => ("digest", user),
        (scheme, _) => (scheme, id.name()),
    }
}

fn copy(path: String, acl: Option<Vec<Acl<'static>>>, is_exempt: bool) -> RuleCopy {
    let mut edits = Vec::new();
    let acl = match acl {
        None => {
            edits.push(
                "replace ACL with the entries that `zooid subtree-acl list` shows in the source",
            );
            "ACL".to_owned()
        }
        Some(mut acl) => {
            let digests = acl.iter_mut().filter(|it| it.id.scheme() == "digest");
            // The command is logged, so it must not hold a hash from `--acl` either.
            for entry in digests {
                let id = format!("{}:HASH", user(&entry.id).1);
                *entry = Acl::new(entry.perms, "digest", &id).into_owned();
                edits = vec!["replace HASH with that user's password hash"];
            }
            format(&acl)
        }
    };
    if !is_exempt {
        edits.push("give the link's user cdrwa, unless it is an administrator or the super user");
    }
    RuleCopy { path, acl, edits }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::PathMap;

    /// Parses `PATH=ACL` words. The ACL `?` is unreadable.
    fn rules(text: &str) -> Rules {
        let pairs = text
            .split_whitespace()
            .map(|it| it.split_once('=').unwrap());
        let parse = |acl| zooid_subtree::acl::parse(acl).ok();
        let owned = |acl: Vec<Acl<'_>>| acl.into_iter().map(Acl::into_owned).collect();
        let rules = pairs.map(|(path, acl)| (path.to_owned(), parse(acl).map(owned)));
        Rules(rules.collect())
    }

    /// The rules to set in the target, for a link that logs in there as `sasl:link`.
    fn copies(map: &str, source: &str, target: Result<&str, &str>) -> String {
        let options = TargetOptions {
            map: PathMap::new(&[map.to_owned()]).unwrap(),
            acls: AclPolicy::new(&["digest:old:..=sasl:new".to_owned()]).unwrap(),
            ..TargetOptions::default()
        };
        let (scheme, user) = ("sasl".to_owned(), "link".to_owned());
        let target = target.map(|text| TargetRules {
            rules: rules(text),
            identities: vec![Identity { scheme, user }],
            is_exempt: false,
        });
        let source = rules(source);
        let warnings = compare(&source, target.as_ref().map_err(|it| *it), &options);
        assert!(warnings.is_empty() || !wanted_rules(&source, &options).is_empty());
        let copies = warnings.into_iter().filter_map(|it| it.copy);
        Vec::from_iter(copies.map(|it| format!("{}={}", it.path, it.acl))).join(" ")
    }

    #[test]
    fn each_rule_that_the_target_lacks_is_reported_at_its_path_there() {
        #[rustfmt::skip]
        let cases = [
            ("/a", "/a=sasl:a:cdrwa", "", "/a=sasl:a:cdrwa"),
            ("/a=/b", "/a=sasl:a:r /a/x=sasl:x:r", "/a=sasl:a:r", "/b=sasl:a:r /b/x=sasl:x:r"),
            ("/apps/a=/b", "/=world:anyone:r /apps=sasl:a:r", "", "/b=sasl:a:r"),
            ("/", "/zooid=sasl:link:r /a=sasl:a:r", "", "/a=sasl:a:r"),
            ("/a", "/a=sasl:a:r", "/=world:anyone:r", "/a=sasl:a:r"),
            ("/a", "/a=sasl:a:r", "/a=sasl:a:rw", "/a=sasl:a:r"),
            ("/a", "/a=sasl:a:rw", "/a=sasl:a:r", "/a=sasl:a:rw"),
            ("/a", "/a=sasl:a:r", "/a=sasl:a:r /a/x=world:anyone:r", "/a/x=sasl:a:r"),
            ("/a", "/a=digest:old:x:r,digest:b:x:r", "", "/a=sasl:new:r,digest:b:HASH:r"),
            ("/a", "/a/x=?", "", "/a/x=ACL"),
            ("/a", "/a=sasl:a:r", "/a=?", "/a=sasl:a:r"),
        ];
        for (map, source, target, expected) in cases {
            assert_eq!(
                copies(map, source, Ok(target)),
                expected,
                "{source} {target}"
            );
        }
        assert_eq!(copies("/a", "/a=sasl:a:r", Err("old")), "/a=sasl:a:r");
    }

    #[test]
    fn equivalent_rules_and_those_of_other_subtrees_are_not_reported() {
        #[rustfmt::skip]
        let cases = [
            ("/ab=sasl:a:r", ""),
            ("", "/a=sasl:a:r"),
            ("/a=sasl:a:rw,sasl:b:r", "/=sasl:b:r,sasl:a:r,sasl:a:w"),
            ("/a=sasl:a:r,sasl:link:r", "/a=sasl:a:r,sasl:link:cdrwa"),
            ("/a=world:anyone:r", "/a=world:anyone:r /a/x=sasl:x:r"),
            ("/a=digest:old:x:r,digest:b:x:r", "/a=sasl:new:r,digest:b:x:r"),
        ];
        for (source, target) in cases {
            assert_eq!(copies("/a", source, Ok(target)), "", "{source} {target}");
        }
    }
}
