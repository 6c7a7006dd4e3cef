//! Maps the ACLs of source nodes to those of their copies.

use anyhow::bail;
use zooid_client::{Acl, perms};
use zooid_proto::Jute as _;
use zooid_proto::records::split_acl;

/// Matches any password hash, as in `digest:alice:..`.
const ANY: &str = ":..";
/// Replaces a password hash for readers other than super.
const HIDDEN: &str = "x";

/// How to replicate ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum AclPolicy {
    /// Keep the source's ACL.
    #[default]
    Keep,
    /// Give every node this ACL.
    Replace(Vec<Acl<'static>>),
    /// Replace identities. Each pair is a `scheme:id` in the source and one in the target.
    Map(Vec<(String, String)>),
}

impl AclPolicy {
    /// Parses `keep`, one ACL such as `world:anyone:r`, or mappings such as `digest:alice:..=sasl:alice`.
    ///
    /// # Errors
    /// The words are none of these.
    pub fn new(words: &[String]) -> anyhow::Result<AclPolicy> {
        let words: Vec<&str> = words.iter().map(|word| word.trim()).collect();
        match &words[..] {
            [] | ["keep"] => return Ok(AclPolicy::Keep),
            [word] if pair(word).is_none() => {
                let entries = split_acl(word).into_iter().map(entry);
                return Ok(AclPolicy::Replace(entries.collect::<anyhow::Result<_>>()?));
            }
            _ => {}
        }
        let mut pairs = Vec::new();
        for word in words {
            match pair(word) {
                Some((from, to)) if from.contains(':') => {
                    pairs.push((from.to_owned(), to.to_owned()))
                }
                _ => bail!(
                    "invalid --acl {word:?}: expected a mapping such as digest:alice:..=sasl:alice, or one ACL for all nodes"
                ),
            }
        }
        Ok(AclPolicy::Map(pairs))
    }

    /// Returns the words that [`AclPolicy::new`] parses.
    pub fn words(&self) -> Vec<String> {
        match self {
            AclPolicy::Keep => vec!["keep".to_owned()],
            AclPolicy::Replace(list) => vec![text(list)],
            AclPolicy::Map(pairs) => pairs
                .iter()
                .map(|(from, to)| format!("{from}={to}"))
                .collect(),
        }
    }

    /// Returns the target's ACL for the source ACL `list`.
    ///
    /// # Errors
    /// A password hash is masked, so no user could access the copy.
    pub fn of(&self, path: &str, mut list: Vec<Acl<'static>>) -> anyhow::Result<Vec<Acl<'static>>> {
        if let AclPolicy::Replace(all) = self {
            return Ok(all.clone());
        }
        for entry in &mut list {
            if entry.id.scheme() == "world" {
                continue;
            }
            if let AclPolicy::Map(pairs) = self {
                let (scheme, id) = (entry.id.scheme(), entry.id.name());
                let found = pairs.iter().find(|(from, _)| is(from, scheme, id));
                if let Some((scheme, id)) = found.and_then(|(_, to)| to.split_once(':')) {
                    *entry = Acl::new(entry.perms, scheme, id).into_owned();
                }
            }
            let (scheme, id) = (entry.id.scheme(), entry.id.name());
            if scheme == "digest" && id.rsplit_once(':').is_some_and(|(_, hash)| hash == HIDDEN) {
                bail!(
                    "the source masks the password hash of {scheme}:{id} in the ACL of {path}, so no user could access the copy: \
                     pass --from-user super, or replace the identity with --acl"
                );
            }
        }
        Ok(list)
    }
}

/// Splits `from=scheme:id`. A hash may also end with `=`.
fn pair(word: &str) -> Option<(&str, &str)> {
    let equals = word
        .match_indices('=')
        .map(|(at, _)| (&word[..at], &word[at + 1..]));
    let mut pairs = equals.filter(|(from, to)| {
        let scheme = to.split_once(':').map(|(scheme, _)| scheme);
        scheme.is_some_and(is_scheme) && !ends_with_attribute(from)
    });
    pairs.next()
}

/// Whether the text ends with an attribute name of an X.509 subject, so that the next `=` belongs to the subject.
fn ends_with_attribute(text: &str) -> bool {
    let subject = text.rsplit_once("x509:").map(|(_, subject)| subject);
    let last = subject.and_then(|subject| subject.rsplit([',', '+']).next());
    last.is_some_and(|last| is_scheme(last.trim_start()))
}

fn is_scheme(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn is(pattern: &str, scheme: &str, id: &str) -> bool {
    let Some(rest) = pattern
        .strip_prefix(scheme)
        .and_then(|rest| rest.strip_prefix(':'))
    else {
        return false;
    };
    match rest.strip_suffix(ANY) {
        Some(user) => id.rsplit_once(':').is_some_and(|(name, _)| name == user),
        None => rest == id,
    }
}

fn entry(text: &str) -> anyhow::Result<Acl<'static>> {
    let parts = text.split_once(':');
    let parts = parts.and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
    let Some((scheme, (id, letters))) = parts else {
        bail!("invalid ACL entry {text:?}: expected scheme:id:cdrwa");
    };
    let mut bits = 0;
    for letter in letters.chars() {
        match perms::of(letter) {
            Some(bit) => bits |= bit,
            None => bail!("{letter:?} in {text:?} is not a permission: expected c, d, r, w or a"),
        }
    }
    Ok(Acl::new(bits, scheme, id).into_owned())
}

/// Formats an ACL as `scheme:id:cdrwa,...`.
pub fn text(list: &[Acl<'_>]) -> String {
    let entries = list.iter().map(|entry| {
        let letters: String = perms::letters(entry.perms).collect();
        format!("{}:{}:{letters}", entry.id.scheme(), entry.id.name())
    });
    entries.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acls(words: &[&str]) -> anyhow::Result<AclPolicy> {
        AclPolicy::new(
            &words
                .iter()
                .map(|&word| word.to_owned())
                .collect::<Vec<_>>(),
        )
    }

    fn list(text: &str) -> Vec<Acl<'static>> {
        let entries = text.split(',').map(entry);
        entries.collect::<anyhow::Result<_>>().expect("it is right")
    }

    #[test]
    fn identities_are_mapped_with_or_without_their_hash() {
        let map = acls(&[
            "digest:alice:..=sasl:alice",
            "digest:bob:Zm9v==digest:bob:YmFy=",
        ])
        .expect("it is right");
        let of = |text: &str| super::text(&map.of("/a", list(text)).expect("they are right"));
        assert_eq!(
            of("digest:alice:abc=:r,world:anyone:r"),
            "sasl:alice:r,world:anyone:r"
        );
        assert_eq!(of("digest:bob:Zm9v=:cdrwa"), "digest:bob:YmFy=:cdrwa");
        assert_eq!(of("digest:bob:other:rw"), "digest:bob:other:rw");
        assert_eq!(AclPolicy::new(&map.words()).expect("its own words"), map);
    }

    #[test]
    fn one_list_can_replace_all() {
        let one = acls(&["world:anyone:r,digest:ops:aGFzaA==:cdrwa"]).expect("it is right");
        assert_eq!(
            one.of("/a", list("ip:10.0.0.1:r"))
                .expect("it is right")
                .len(),
            2
        );
        assert_eq!(AclPolicy::new(&one.words()).expect("its own words"), one);
    }

    #[test]
    fn subjects_of_certificates_are_not_taken_for_mappings() {
        for word in ["x509:CN=a:r", "world:anyone:r,x509:CN=a,OU=b:cdrwa"] {
            let all = acls(&[word]).expect("it is right");
            assert!(matches!(all, AclPolicy::Replace(_)), "{all:?}");
            assert_eq!(all.words(), [word]);
        }
        let map = acls(&["x509:CN=a,OU=b=sasl:a"]).expect("it is right");
        let pair = ("x509:CN=a,OU=b".to_owned(), "sasl:a".to_owned());
        assert_eq!(map, AclPolicy::Map(vec![pair]));
    }

    #[test]
    fn hidden_hashes_and_wrong_words_are_errors() {
        let error = AclPolicy::Keep
            .of("/a", list("digest:alice:x:r"))
            .expect_err("the hash is lost");
        assert!(
            error
                .to_string()
                .contains("digest:alice:x in the ACL of /a"),
            "{error}"
        );
        let map = acls(&["digest:alice:..=sasl:alice"]).expect("it is right");
        assert!(
            map.of("/a", list("digest:alice:x:r")).is_ok(),
            "its hash is not needed"
        );
        for wrong in [
            &["all"][..],
            &["world:anyone:q"],
            &["a=b", "digest:a:..=sasl:a"],
        ] {
            assert!(acls(wrong).is_err(), "{wrong:?}");
        }
    }
}
