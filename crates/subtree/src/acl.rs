//! Parses, formats and compares ACLs in the `scheme:id:perms` syntax of zkCli.sh.

use zooid_proto::Jute as _;
use zooid_proto::records::{Acl, perms, split_acl};

/// Servers replace the hash of a `digest` entry with this for clients without the ADMIN permission.
const MASK: &str = ":x";

/// Formats an ACL as [`parse`] reads it.
pub fn format(acl: &[Acl<'_>]) -> String {
    acl.iter().map(format_entry).collect::<Vec<_>>().join(",")
}

/// Formats one entry as `scheme:id:perms`.
pub fn format_entry(entry: &Acl<'_>) -> String {
    let (scheme, id) = (entry.id.scheme(), entry.id.name());
    let mut text = String::with_capacity(scheme.len() + id.len() + "::cdrwa".len());
    text.extend([scheme, ":", id, ":"]);
    text.extend(perms::letters(entry.perms));
    text
}

/// Parses `scheme:id:perms,...`. An ID may contain colons, and an `x509` ID also commas.
///
/// # Errors
/// As [`parse_entry`].
pub fn parse(text: &str) -> Result<Vec<Acl<'_>>, String> {
    split_acl(text).into_iter().map(parse_entry).collect()
}

/// Parses one entry.
///
/// # Errors
/// The entry has another form, or an unknown permission letter. zkCli.sh ignores such letters, and
/// so sets a different ACL than the one requested.
pub fn parse_entry(entry: &str) -> Result<Acl<'_>, String> {
    let parts = entry
        .split_once(':')
        .and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
    let Some((scheme, (id, letters))) = parts else {
        return Err(format!("{entry} does not have the form scheme:id:perm"));
    };
    let mut bits = 0;
    for letter in letters.chars() {
        bits |= perms::of(letter).ok_or_else(|| format!("Unknown perm type: {letter}"))?;
    }
    Ok(Acl::new(bits, scheme, id))
}

/// Parses entries that a file or a message lists separately.
///
/// # Errors
/// As [`parse_entry`], or the list is empty.
pub(crate) fn parse_entries(entries: &[String]) -> Result<Vec<Acl<'static>>, String> {
    if entries.is_empty() {
        return Err("the ACL is empty".to_owned());
    }
    let entries = entries.iter();
    entries
        .map(|entry| parse_entry(entry).map(Acl::into_owned))
        .collect()
}

/// Whether `world:anyone` has all of the permissions `wanted`.
pub(crate) fn is_granted_to_anyone(acl: &[Acl<'_>], wanted: i32) -> bool {
    let open = acl.iter().filter(|entry| entry.id.scheme() == "world");
    open.fold(0, |all, entry| all | entry.perms) & wanted == wanted
}

/// Whether a client can read without a login, from any address.
pub fn is_public(acl: &[Acl<'_>]) -> bool {
    let mut readers = acl.iter().filter(|entry| entry.perms & perms::READ != 0);
    readers.any(|Acl { id, .. }| {
        id.scheme() == "world" || id.scheme() == "ip" && id.name().ends_with("/0")
    })
}

/// Returns the first user whose password hash the server has masked. Writing such an ACL would lock
/// that user out.
pub fn masked_user<'a>(acl: &'a [Acl<'_>]) -> Option<&'a str> {
    let mut digests = acl.iter().filter(|entry| entry.id.scheme() == "digest");
    digests.find_map(|entry| entry.id.name().strip_suffix(MASK))
}

/// Compares two ACLs entry by entry. A masked hash matches any hash of the same user.
pub fn same(a: &[Acl<'_>], b: &[Acl<'_>]) -> bool {
    let masks = |masked: &Acl<'_>, other: &Acl<'_>| {
        let user = other.id.name().split_once(':').map(|(user, _)| user);
        other.id.scheme() == "digest"
            && user.is_some()
            && masked_user(std::slice::from_ref(masked)) == user
    };
    let same_entry = |(a, b): (&Acl<'_>, &Acl<'_>)| {
        a.perms == b.perms && (a.id == b.id || masks(a, b) || masks(b, a))
    };
    a.len() == b.len() && a.iter().zip(b).all(same_entry)
}

/// Returns `old` with READ limited to those whom `new` grants it too, or `None` if that excludes nobody.
///
/// No transaction can replace both the data and the ACL of a node. Writing the data first shows it to the old readers.
/// Writing the ACL first shows the old data to the new readers, and may forbid the write. A writer therefore sets this
/// ACL, then the data, then `new`, and stops at the first failure.
pub fn transitional<'a>(old: &[Acl<'a>], new: &[Acl<'a>]) -> Option<Vec<Acl<'a>>> {
    let reads = |entry: &Acl<'a>| entry.perms & perms::READ != 0;
    let grants_read = |acl: &[Acl<'a>], who: &Acl<'a>| {
        let mut readers = acl.iter().filter(|entry| reads(entry));
        readers.any(|entry| {
            entry.id == who.id || (entry.id.scheme(), entry.id.name()) == ("world", "anyone")
        })
    };
    let mut acl = old.to_vec();
    for entry in acl.iter_mut().filter(|entry| !grants_read(new, entry)) {
        entry.perms &= !perms::READ;
    }
    if acl == old || same(old, new) {
        return None;
    }
    for entry in new {
        if reads(entry) && grants_read(old, entry) && !grants_read(&acl, entry) {
            acl.push(Acl {
                perms: perms::READ,
                id: entry.id.clone(),
            });
        }
    }
    Some(acl)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transitional_acl_has_only_common_readers() {
        for (old, new, expected) in [
            (
                "world:anyone:rwa",
                "sasl:a:cr",
                Some("world:anyone:wa,sasl:a:r"),
            ),
            (
                "sasl:a:rwa,sasl:b:rw",
                "sasl:a:r,sasl:c:r",
                Some("sasl:a:rwa,sasl:b:w"),
            ),
            (
                "world:anyone:rwa",
                "world:anyone:w",
                Some("world:anyone:wa"),
            ),
            ("sasl:a:rwa", "world:anyone:r", None),
            ("digest:a:x:rw", "digest:a:hash:rw", None),
        ] {
            let found = transitional(&parse(old).unwrap(), &parse(new).unwrap());
            assert_eq!(
                found.map(|acl| format(&acl)).as_deref(),
                expected,
                "{old} {new}"
            );
        }
    }

    #[test]
    fn certificate_subjects_may_contain_commas() {
        let text = r"x509:CN=a,OU=b:cdrwa,x509:CN=c, O=Acme\,Inc:r,world:anyone:r";
        let acl = parse(text).unwrap();
        let ids: Vec<&str> = acl.iter().map(|entry| entry.id.name()).collect();
        assert_eq!(ids, ["CN=a,OU=b", r"CN=c, O=Acme\,Inc", "anyone"]);
        assert_eq!(format(&acl), text);
        for invalid in ["x509:CN=a,world:anyone:r", "x509:CN=a:r,", "sasl:a,b:r"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn acls_round_trip_and_errors_name_the_entry() {
        let text = "world:anyone:cdrwa,digest:bob:x=:r,ip:::1:w";
        assert_eq!(format(&parse(text).unwrap()), text);
        for (text, message) in [
            ("foo", "foo does not have the form scheme:id:perm"),
            ("foo:bar", "foo:bar does not have the form scheme:id:perm"),
            ("world:anyone:rq", "Unknown perm type: q"),
        ] {
            assert_eq!(parse(text).unwrap_err(), message);
        }
    }

    #[test]
    fn a_masked_hash_matches_the_same_user() {
        let acl = |id| [Acl::new(31, "digest", id)];
        assert!(same(&acl("bob:aGFzaA="), &acl("bob:x")));
        assert!(same(&acl("bob:x"), &acl("bob:aGFzaA=")));
        assert!(!same(&acl("bob:aGFzaA="), &acl("bob:b3RoZXI=")));
        assert!(!same(&acl("eve:aGFzaA="), &acl("bob:x")));
        assert!(!same(&acl("bob:x"), &[Acl::new(1, "digest", "bob:x")]));
        assert!(!same(&acl("bob:x"), &[]));
    }
}
