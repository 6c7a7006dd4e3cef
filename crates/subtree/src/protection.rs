//! Decides which subtree ACLs a copy needs in order to be as private as its original.
//!
//! A *rule* is an enforced subtree ACL. It *restricts* reading unless it grants READ to everyone. All paths here are
//! the server's, without a chroot.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;

use serde::{Deserialize, Serialize};
use zooid_client::internal::{expecting_denial, get_virtual_node, is_administrator};
use zooid_client::{Acl, Client, Error, ErrorCode};
use zooid_proto::rule_list::{RULE_LIST, RuleList};
use zooid_proto::{Jute as _, Reader};

use crate::acl::{self, is_public};
use crate::path::{absolute, ancestors, is_within, relative};

type Entries = Vec<Acl<'static>>;

/// Rules by path. An ACL is `None` if it denies READ to the client that has listed it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "RuleTexts", try_from = "RuleTexts")]
pub struct Rules(pub BTreeMap<String, Option<Entries>>);

type RuleTexts = BTreeMap<String, Option<Vec<String>>>;

impl From<Rules> for RuleTexts {
    fn from(rules: Rules) -> RuleTexts {
        let format = |acl: Entries| acl.iter().map(acl::format_entry).collect();
        let rules = rules.0.into_iter();
        rules.map(|(path, acl)| (path, acl.map(format))).collect()
    }
}

impl TryFrom<RuleTexts> for Rules {
    type Error = String;

    fn try_from(texts: RuleTexts) -> Result<Rules, String> {
        let parse = |(path, acl): (String, Option<Vec<String>>)| {
            Ok((path, acl.as_deref().map(acl::parse_entries).transpose()?))
        };
        texts
            .into_iter()
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Rules)
    }
}

impl Rules {
    /// Reads the rules of a target. Returns `None` if the server is Apache ZooKeeper, or denies the list to this client.
    ///
    /// # Errors
    /// The request fails, or the list is invalid.
    pub async fn read(client: &Client) -> Result<Option<Rules>, Error> {
        match Rules::fetch(client).await {
            Err(error) if error.code() == Some(ErrorCode::NoAuth) => Ok(None),
            rules => rules,
        }
    }

    pub(crate) async fn fetch(client: &Client) -> Result<Option<Rules>, Error> {
        // A follower may not yet have applied a rule that was just set.
        client.sync("/").await?;
        let data = get_virtual_node(&expecting_denial(client), RULE_LIST).await?;
        // The rules of a long list are unknown, so this must not pass for a server without any.
        (data.as_deref().map(Rules::decode).transpose()).map_err(|_| Error::Refused {
            op: "GetData",
            path: RULE_LIST.to_owned(),
            code: ErrorCode::MarshallingError.code(),
        })
    }

    /// Decodes the data of [`RULE_LIST`].
    ///
    /// # Errors
    /// It is invalid, or the server has omitted the rules.
    pub fn decode(data: &[u8]) -> Result<Rules, String> {
        let list = RuleList::read(&mut Reader::new(data));
        let list = list.map_err(|error| format!("{RULE_LIST} is invalid: {error}"))?;
        let rules = list.into_owned().rules;
        let rules = rules
            .ok_or("the subtree ACLs exceed the size of one reply")?
            .into_iter();
        Ok(Rules(
            rules.map(|it| (it.path.into_owned(), it.acl)).collect(),
        ))
    }

    /// Whether there are no rules.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the rule that decides the requests for `path`.
    pub fn nearest(&self, path: &str) -> Option<(&str, Option<&[Acl<'static>]>)> {
        let mut paths = std::iter::once(path).chain(ancestors(path));
        let (path, acl) = paths.find_map(|path| self.0.get_key_value(path))?;
        Some((path, acl.as_deref()))
    }

    /// Whether a rule restricts reading `path`.
    pub fn restricts(&self, path: &str) -> bool {
        self.nearest(path).is_some_and(|(_, acl)| restricts(acl))
    }

    /// Returns the rules of a copy of the subtree `from` at `to`. The rule of an ancestor begins at `to`.
    pub fn mapped(&self, from: &str, to: &str) -> Rules {
        let root = self
            .nearest(from)
            .map(|(_, acl)| (to.to_owned(), acl.map(Vec::from)));
        let below = (self.0.iter())
            .filter_map(|(path, acl)| Some((absolute(to, relative(path, from)?), acl.clone())));
        Rules(root.into_iter().chain(below).collect())
    }
}

fn restricts(acl: Option<&[Acl<'_>]>) -> bool {
    acl.is_none_or(|acl| !is_public(acl))
}

/// Replaces the rule at one path. `None` stands for no rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleChange {
    /// The top of the subtree.
    pub path: String,
    /// The rule that the target has. The change fails if it has another one by then.
    pub old: Option<Entries>,
    /// The rule afterwards.
    pub new: Option<Entries>,
}

/// Changes an ensemble's rules, which takes an administrator's requests to all of its members.
pub trait RuleInstaller: fmt::Debug + Send + Sync {
    /// Makes all changes or none, and returns the reason for a failure.
    fn install<'a>(
        &'a self,
        changes: &'a [RuleChange],
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + 'a>>;
}

/// The reason why a copy of protected nodes would be open to anyone.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a subtree ACL protects the original of {path}, but anyone could read the copy: {reason}")]
pub struct Exposure {
    /// The path in the target.
    pub path: String,
    /// Why the target does not get the rule, and the remedy.
    pub reason: String,
}

/// The rules that a target needs before it receives data.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Installation {
    /// The rules to set.
    pub changes: Vec<RuleChange>,
    /// The first subtree that stays open even after those.
    pub exposure: Option<Exposure>,
}

impl Installation {
    /// Compares the `wanted` rules of a copy with the target's. Only those for which `is_own` holds may be replaced.
    ///
    /// A restrictive rule of the target suffices, whomever it admits. Below a rule that is installed, all of the source's
    /// rules are too, because they may admit fewer users, or others.
    pub fn new(wanted: &Rules, target: &Rules, is_own: impl Fn(&str) -> bool) -> Installation {
        let mut installation = Installation::default();
        let mut after = target.clone();
        after.0.retain(|path, _| !is_own(path));
        let foreign = after.clone();
        // An ancestor sorts before the paths below it. An unreadable rule hides its nodes, so they are not copied.
        for (path, acl) in wanted
            .0
            .iter()
            .filter_map(|(path, acl)| Some((path, acl.as_ref()?)))
        {
            let is_below_installed =
                (after.nearest(path)).is_some_and(|(above, _)| !foreign.0.contains_key(above));
            let is_exposed = restricts(Some(acl)) && !after.restricts(path);
            if foreign.0.contains_key(path) || !(is_exposed || is_below_installed || is_own(path)) {
                continue;
            }
            after.0.insert(path.clone(), Some(acl.clone()));
            let old = target.0.get(path).cloned().flatten();
            if old.as_ref().is_some_and(|old| acl::same(old, acl)) {
                continue;
            }
            match acl::masked_user(acl) {
                Some(user) => installation.expose(
                    path,
                    format!("the source has hidden the password hash of {user} in the rule. Read it as an administrator"),
                ),
                None => installation.changes.push(RuleChange { path: path.clone(), old, new: Some(acl.clone()) }),
            }
        }
        for (path, acl) in &foreign.0 {
            if !restricts(acl.as_deref()) && wanted.restricts(path) {
                installation.expose(path, "the target's own subtree ACL there grants READ to everyone. Change or remove it".to_owned());
            }
        }
        installation
    }

    /// Like [`Installation::new`] for the ensemble of `client`, and without the changes that this client cannot make.
    ///
    /// # Errors
    /// A request fails.
    pub async fn plan(
        client: &Client,
        wanted: &Rules,
        target: Option<&Rules>,
        is_own: impl Fn(&str) -> bool,
    ) -> Result<Installation, Error> {
        let mut installation =
            Installation::new(wanted, target.unwrap_or(&Rules::default()), is_own);
        let Some(first) = installation.changes.first().map(|it| it.path.clone()) else {
            return Ok(installation);
        };
        let reason = if target.is_none() {
            "the target runs Apache ZooKeeper, which has no subtree ACLs, or does not list them to this user"
        } else if is_administrator(client)
            || client
                .who_am_i()
                .await?
                .iter()
                .any(|id| id.scheme == "super")
        {
            return Ok(installation);
        } else {
            "only an administrator of the target can install the rule. Log in as one with --admin-file or --context, or run `zooid subtree-acl set` there"
        };
        installation.changes.clear();
        installation.expose(&first, reason.to_owned());
        Ok(installation)
    }

    /// Drops the changes if a new rule would lock clients out of one of `others`, the target's nodes that stay and are no
    /// part of the copy.
    pub fn spare(&mut self, others: impl IntoIterator<Item = String>) {
        let new = self.changes.iter().filter(|it| it.old.is_none());
        let new: Vec<&String> = new.map(|it| &it.path).collect();
        let covering = |other: String| {
            Some((
                (*new.iter().find(|rule| is_within(&other, rule))?).clone(),
                other,
            ))
        };
        if let Some((path, other)) = others.into_iter().find_map(covering) {
            self.changes.clear();
            self.expose(
                &path,
                format!("the rule would also apply to {other}, which is no part of the copy. Copy to another path, or run `zooid subtree-acl set` there"),
            );
        }
    }

    /// Makes the changes.
    ///
    /// # Errors
    /// The target refuses them.
    pub async fn install(&self, installer: Option<&dyn RuleInstaller>) -> Result<(), Exposure> {
        let Some(first) = self.changes.first() else {
            return Ok(());
        };
        let result = match installer {
            Some(installer) => installer.install(&self.changes).await,
            None => Err("this program installs no rules".to_owned()),
        };
        result.map_err(|reason| Exposure {
            path: first.path.clone(),
            reason: format!("the rule cannot be installed ({reason})"),
        })
    }

    fn expose(&mut self, path: &str, reason: String) {
        let path = path.to_owned();
        self.exposure.get_or_insert(Exposure { path, reason });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `PATH=ACL` words. The ACL `?` is unreadable.
    fn rules(text: &str) -> Rules {
        let pairs = text
            .split_whitespace()
            .map(|it| it.split_once('=').unwrap());
        let parse = |acl: &str| acl::parse_entries(&[acl.to_owned()]).ok();
        Rules(
            pairs
                .map(|(path, acl)| (path.to_owned(), parse(acl)))
                .collect(),
        )
    }

    #[test]
    fn a_copy_gets_the_rules_that_keep_it_private() {
        // The copy is of /a at /b. The target's rules for `own` users were installed by an earlier run.
        #[rustfmt::skip]
        let cases = [
            ("/a=sasl:a:r /ab=sasl:x:r", "", "/b=sasl:a:r", None),
            ("/=sasl:a:r", "/=world:anyone:r", "/b=sasl:a:r", None),
            ("/a=world:anyone:r /a/x=sasl:x:r", "", "/b/x=sasl:x:r", None),
            ("/a=sasl:a:r /a/x=world:anyone:r /a/y=?", "", "/b=sasl:a:r /b/x=world:anyone:r", None),
            ("/a=sasl:a:r /a/x=sasl:x:r", "/=sasl:t:r", "", None),
            ("/a=sasl:a:r /a/x=sasl:x:r", "/b=?", "", None),
            ("/a=sasl:a:r /a/x=sasl:x:r", "/b/x=sasl:t:r", "/b=sasl:a:r", None),
            ("/a=sasl:a:r /a/x=sasl:x:r", "/b=sasl:own:r", "/b=sasl:a:r /b/x=sasl:x:r", None),
            ("/a=sasl:own:r", "/b=sasl:own:r", "", None),
            ("/a=sasl:a:r", "/b=world:anyone:r", "", Some("/b")),
            ("/a=sasl:a:r", "/b/x=world:anyone:r", "/b=sasl:a:r", Some("/b/x")),
            ("/a=sasl:a:r", "/=ip:0.0.0.0/0:r", "/b=sasl:a:r", None),
            ("/a=digest:a:x:r", "", "", Some("/b")),
        ];
        for (source, target, changes, exposed) in cases {
            let is_own = |path: &str| target.contains(&format!("{path}=sasl:own"));
            let found =
                Installation::new(&rules(source).mapped("/a", "/b"), &rules(target), is_own);
            let set = Rules(
                found
                    .changes
                    .into_iter()
                    .map(|it| (it.path, it.new))
                    .collect(),
            );
            let path = found.exposure.map(|it| it.path);
            assert_eq!(
                (set, path.as_deref()),
                (rules(changes), exposed),
                "{source} {target}"
            );
        }
    }
}
