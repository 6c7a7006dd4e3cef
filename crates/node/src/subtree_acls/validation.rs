//! Explains why a path and an ACL cannot form a rule.

use crate::Settings;
use crate::auth::Scheme;
use zooid_proto::path;
use zooid_proto::records::{Acl, perms};

/// The number of paths that can have rules.
pub const MAX_RULE_PATHS: usize = 1000;

const MAX_PATH_BYTES: usize = 1024;
const MAX_ACL_ENTRIES: usize = 100;

/// The length of the suffix of a sequential node.
pub(super) const SEQUENCE_DIGITS: usize = 10;

/// Checks a new rule.
///
/// # Errors
/// The cause, and how to correct it.
pub fn validate_rule(settings: &Settings, path: &str, acl: &[Acl<'_>]) -> Result<(), String> {
    if path.len() > MAX_PATH_BYTES {
        return Err(format!("the path is longer than {MAX_PATH_BYTES} bytes"));
    }
    path::validate(path).map_err(|error| format!("invalid path {path:?}: {error}"))?;
    if path.bytes().rev().take_while(u8::is_ascii_digit).count() >= SEQUENCE_DIGITS {
        return Err(format!(
            "{path} ends in ten digits, so a sequential create could get this name without passing the rule: \
             set the rule on its parent"
        ));
    }
    if !(1..=MAX_ACL_ENTRIES).contains(&acl.len()) {
        return Err(format!("an ACL must have 1 to {MAX_ACL_ENTRIES} entries"));
    }
    acl.iter().try_for_each(|entry| {
        let (scheme, id) = (entry.id.scheme(), entry.id.name());
        // The ID of a mistyped `digest` entry could be a password.
        let shown = id.split(':').next().filter(|_| scheme == "digest");
        validate_entry(settings, entry).map_err(|why| {
            format!(
                "invalid ACL entry for {scheme}:{}: {why}",
                shown.unwrap_or(id)
            )
        })
    })
}

fn validate_entry(settings: &Settings, entry: &Acl<'_>) -> Result<(), &'static str> {
    let (name, id) = (entry.id.scheme(), entry.id.name());
    let is_known = Scheme::ALL.iter().any(|(known, _)| *known == name);
    match (name, Scheme::by_name(settings, name)) {
        _ if entry.perms & !perms::ALL != 0 => Err("it has an unknown permission"),
        ("world", _) if id == "anyone" => Ok(()),
        ("world", _) => Err("the only ID of that scheme is anyone"),
        ("auth", _) => {
            Err("auth stands for a node's creator; name the users, as in sasl:kafka:cdrwa")
        }
        ("sasl", None) => Err("SASL is off; first create the user with `zooid user add`"),
        (_, None) if is_known => Err("that scheme is off (authProvider.*)"),
        (_, None) => Err("the scheme is unknown; use world, sasl, x509, digest or ip"),
        _ if id.is_empty() && name != "key" => Err("the ID is empty"),
        ("digest", Some(scheme)) if !scheme.accepts(id) || !has_hash(id) => Err(
            "expected digest:USER:HASH:PERMISSIONS, where HASH is the output of \
             `printf %s USER:PASSWORD | openssl sha1 -binary | base64`",
        ),
        (_, Some(scheme)) if !scheme.accepts(id) => Err("that scheme has no such ID"),
        (_, Some(_)) => Ok(()),
    }
}

/// Whether a `digest` ID ends with a hash, and not with a password or with the mask of `getACL`.
fn has_hash(id: &str) -> bool {
    use base64::Engine as _;
    const MIN_HASH_BYTES: usize = 16;
    let hash = id.split_once(':').map_or("", |(_, hash)| hash);
    let decoded = base64::engine::general_purpose::STANDARD.decode(hash);
    decoded.is_ok_and(|bytes| bytes.len() >= MIN_HASH_BYTES)
}
