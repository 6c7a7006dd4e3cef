//! Checks permissions against ACLs and validates the ACLs that clients submit.

use crate::Settings;
use crate::access::auth::{SUPER, Scheme};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use zooid_proto::records::{Acl, Id, perms};
use zooid_proto::{ErrorCode, Jute};

/// Whether a connection with the identities `ids` has any of the permissions `wanted` under
/// `list`. Entries only grant; an empty list is open to all.
pub fn allows(settings: &Settings, list: &[Acl<'_>], wanted: i32, ids: &[Id<'_>]) -> bool {
    settings.skip_acl || list.is_empty() || grants(settings, list, wanted, ids)
}

/// Like [`allows`], whatever `skipACL` says. An empty list admits only the super user.
#[inline]
pub fn grants(settings: &Settings, list: &[Acl<'_>], wanted: i32, ids: &[Id<'_>]) -> bool {
    // Nearly every node has `world:anyone` as its first entry, and this is the cheapest check.
    if list
        .iter()
        .any(|entry| entry.perms & wanted != 0 && is_anyone(&entry.id))
    {
        return true;
    }
    if ids.iter().any(|id| id.scheme() == SUPER) {
        return true;
    }
    list.iter()
        .filter(|entry| entry.perms & wanted != 0)
        .any(|entry| {
            let Some(scheme) = Scheme::by_name(settings, entry.id.scheme()) else {
                // The policy reads as empty here, so a client that walks the tree need not fail on it.
                return list == policy_acl();
            };
            ids.iter().any(|id| {
                id.scheme() == entry.id.scheme()
                    && scheme.grants(settings, id.name(), entry.id.name())
            })
        })
}

/// The ACL of the policy. Java lets only a super user read it.
pub(crate) fn policy_acl() -> [Acl<'static>; 1] {
    [Acl::new(perms::READ, SUPER, "policy")]
}

/// Whether `ids` match every entry of `list` that grants a permission other than READ.
pub(crate) fn has_all_writes(settings: &Settings, list: &[Acl<'_>], ids: &[Id<'_>]) -> bool {
    const WRITES: i32 = perms::ALL & !perms::READ;
    let mut entries = list.iter().filter(|entry| entry.perms & WRITES != 0);
    entries.all(|entry| allows(settings, std::slice::from_ref(entry), WRITES, ids))
}

fn is_anyone(id: &Id<'_>) -> bool {
    id.scheme() == "world" && id.name() == "anyone"
}

/// Normalizes a client's ACL for storage: drops duplicates and replaces `auth` with the
/// connection's identities (`PrepRequestProcessor.fixupACL` in Java).
///
/// Returns `InvalidAcl` if the list is empty, an entry has no scheme, a scheme is disabled or
/// rejects the ID, or `auth` expands to no identity. Returns `MarshallingError` for a null ID that
/// Java would dereference.
pub fn accept<'a>(
    settings: &Settings,
    list: Option<Vec<Acl<'a>>>,
    ids: &[Id<'_>],
) -> Result<Vec<Acl<'a>>, ErrorCode> {
    accept_within(settings, list, ids, &mut settings.max_txn_bytes())
}

/// [`accept`] for one of several lists of a transaction. `budget` is the number of bytes that `auth`
/// entries may still expand to. Beyond it the transaction could not be logged, and is refused before a
/// small request has turned into gigabytes of identities.
pub(crate) fn accept_within<'a>(
    settings: &Settings,
    list: Option<Vec<Acl<'a>>>,
    ids: &[Id<'_>],
    budget: &mut usize,
) -> Result<Vec<Acl<'a>>, ErrorCode> {
    let list = list.unwrap_or_default();
    // Fast path for the open ACL, which nearly every request uses.
    if let [only] = &list[..]
        && is_anyone(&only.id)
    {
        return Ok(list);
    }
    let distinct = distinct(list)?;
    if distinct.is_empty() {
        return Err(ErrorCode::InvalidAcl);
    }
    let mut accepted = Vec::with_capacity(distinct.len());
    for entry in distinct {
        match entry.id.scheme.as_deref() {
            None => return Err(ErrorCode::InvalidAcl),
            Some("auth") => {
                let before = accepted.len();
                let authenticated = ids.iter().filter(|id| {
                    Scheme::by_name(settings, id.scheme()).is_some_and(Scheme::authenticates)
                });
                for id in authenticated {
                    let bytes = Acl::MIN_BYTES + id.scheme().len() + id.name().len();
                    *budget = budget.saturating_sub(bytes);
                    if *budget == 0 {
                        return Err(ErrorCode::MarshallingError);
                    }
                    accepted.push(Acl {
                        perms: entry.perms,
                        id: owned(id),
                    });
                }
                if accepted.len() == before {
                    return Err(ErrorCode::InvalidAcl);
                }
            }
            Some("world") => match entry.id.id.as_deref() {
                Some("anyone") => accepted.push(entry),
                Some(_) => return Err(ErrorCode::InvalidAcl),
                None => return Err(ErrorCode::MarshallingError),
            },
            Some(scheme) => {
                let scheme = Scheme::by_name(settings, scheme).ok_or(ErrorCode::InvalidAcl)?;
                let id = entry.id.id.as_deref().ok_or(ErrorCode::MarshallingError)?;
                if !scheme.accepts(id) {
                    return Err(ErrorCode::InvalidAcl);
                }
                accepted.push(entry);
            }
        }
    }
    Ok(accepted)
}

/// Removes duplicate entries. Java compares permissions, scheme and ID in that order, and fails if
/// it has to compare a null.
fn distinct(mut list: Vec<Acl<'_>>) -> Result<Vec<Acl<'_>>, ErrorCode> {
    if list.len() < 2 {
        return Ok(list);
    }
    // Ordered sets avoid quadratic time on a list with tens of thousands of entries.
    let mut seen: BTreeMap<i32, BTreeMap<Option<&str>, BTreeSet<Option<&str>>>> = BTreeMap::new();
    let mut is_first = Vec::with_capacity(list.len());
    for entry in &list {
        let (scheme, id) = (entry.id.scheme.as_deref(), entry.id.id.as_deref());
        let schemes = seen.entry(entry.perms).or_default();
        let compares_scheme = !schemes.is_empty();
        let ids = schemes.entry(scheme).or_default();
        if compares_scheme && scheme.is_none() || !ids.is_empty() && id.is_none() {
            return Err(ErrorCode::MarshallingError);
        }
        is_first.push(ids.insert(id));
    }
    let mut is_first = is_first.into_iter();
    list.retain(|_| is_first.next() == Some(true));
    Ok(list)
}

fn owned<'a>(id: &Id<'_>) -> Id<'a> {
    Id {
        scheme: Some(Cow::Owned(id.scheme().to_owned())),
        id: Some(Cow::Owned(id.name().to_owned())),
    }
}

/// Returns the ACL as shown to a client without ADMIN permission, with password hashes masked.
pub fn masked<'a>(list: &'a [Acl<'a>]) -> Vec<Acl<'a>> {
    list.iter()
        .map(
            |entry| match (entry.id.scheme(), entry.id.name().split_once(':')) {
                ("digest", Some((user, _))) => Acl {
                    perms: entry.perms,
                    id: Id {
                        scheme: entry.id.scheme.clone(),
                        id: Some(format!("{user}:x").into()),
                    },
                },
                _ => entry.clone(),
            },
        )
        .collect()
}

/// The open ACL, which is reported for a node that has no ACL of its own.
pub fn open() -> Vec<Acl<'static>> {
    vec![Acl::new(perms::ALL, "world", "anyone")]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_entries_expand_within_a_budget() {
        let settings = Settings::default();
        let ids = [digest_user("ann:hash"), digest_user("bob:hash")];
        let list = || Some(vec![Acl::new(perms::ALL, "auth", "")]);
        // Each entry takes 26 bytes in a transaction.
        let budget = &mut 103;
        let first = accept_within(&settings, list(), &ids, budget);
        assert_eq!(first.map(|list| list.len()), Ok(2));
        let second = accept_within(&settings, list(), &ids, budget);
        assert_eq!(second, Err(ErrorCode::MarshallingError));
    }

    fn digest_user(name: &'static str) -> Id<'static> {
        Id {
            scheme: Some("digest".into()),
            id: Some(name.into()),
        }
    }

    #[test]
    fn entries_grant_by_any_common_bit() {
        let settings = Settings::default();
        let list = [
            Acl::new(perms::READ, "world", "anyone"),
            Acl::new(perms::ALL, "digest", "a:h"),
        ];
        assert!(allows(&settings, &list, perms::READ, &[]));
        assert!(!allows(&settings, &list, perms::WRITE, &[]));
        assert!(allows(
            &settings,
            &list,
            perms::WRITE,
            &[digest_user("a:h")]
        ));
        assert!(!allows(
            &settings,
            &list,
            perms::WRITE,
            &[digest_user("b:h")]
        ));
        let super_user = Id {
            scheme: Some(SUPER.into()),
            id: Some("".into()),
        };
        assert!(allows(&settings, &list, perms::WRITE, &[super_user]));
        assert!(allows(&settings, &[], perms::ADMIN, &[]));
    }

    #[test]
    fn has_all_writes_requires_a_match_for_every_write_entry() {
        let settings = Settings::default();
        let ids = [digest_user("a:h"), digest_user("b:h")];
        let of = |list: &[Acl<'_>], ids: &[Id<'_>]| has_all_writes(&settings, list, ids);
        let read = Acl::new(perms::READ, "digest", "c:h");
        let [a, b, c] = ["a:h", "b:h", "c:h"].map(|id| Acl::new(perms::ADMIN, "digest", id));
        let anyone = Acl::new(perms::ALL, "world", "anyone");
        assert!(of(&[], &[]) && of(&[anyone.clone(), read.clone()], &[]));
        assert!(of(&[a.clone(), b.clone(), read], &ids));
        assert!(!of(&[a.clone(), b], &ids[..1]));
        // A `world:anyone` entry does not give the requester another user's identity.
        assert!(!of(&[anyone, a, c], &ids));
    }

    /// Checklist 101 and 102 of the client protocol.
    #[test]
    fn auth_expands_to_authenticated_identities_only() {
        let settings = Settings::default();
        let auth = || {
            let id = Id {
                scheme: Some("auth".into()),
                id: None,
            };
            Some(vec![Acl { perms: 31, id }])
        };
        let ip = Id {
            scheme: Some("ip".into()),
            id: Some("127.0.0.1".into()),
        };
        assert_eq!(
            accept(&settings, auth(), std::slice::from_ref(&ip)),
            Err(ErrorCode::InvalidAcl)
        );
        let accepted = accept(&settings, auth(), &[ip, digest_user("a:h")]).unwrap();
        assert_eq!(accepted, [Acl::new(31, "digest", "a:h")]);
    }

    #[test]
    fn invalid_acls_are_rejected() {
        let settings = Settings::default();
        let refused = |list| accept(&settings, list, &[]).unwrap_err();
        assert_eq!(refused(None), ErrorCode::InvalidAcl);
        assert_eq!(refused(Some(vec![])), ErrorCode::InvalidAcl);
        assert_eq!(refused(Some(vec![Acl::default()])), ErrorCode::InvalidAcl);
        assert_eq!(
            refused(Some(vec![Acl::new(1, "world", "me")])),
            ErrorCode::InvalidAcl
        );
        assert_eq!(
            refused(Some(vec![Acl::new(1, "sasl", "me")])),
            ErrorCode::InvalidAcl
        );
        let (kept, null_id) = (
            Acl::new(31, "auth", ""),
            Acl {
                perms: 31,
                id: Id::default(),
            },
        );
        assert_eq!(
            refused(Some(vec![kept, null_id])),
            ErrorCode::MarshallingError
        );
        let null = Id {
            scheme: Some("digest".into()),
            id: None,
        };
        assert_eq!(
            refused(Some(vec![Acl { perms: 1, id: null }])),
            ErrorCode::MarshallingError
        );
    }

    #[test]
    fn masks_hide_digests() {
        let list = [
            Acl::new(31, "digest", "user:hash"),
            Acl::new(1, "ip", "::1"),
        ];
        let masked = masked(&list);
        assert_eq!(
            masked,
            [Acl::new(31, "digest", "user:x"), Acl::new(1, "ip", "::1")]
        );
    }
}
