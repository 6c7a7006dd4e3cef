//! Encodes the request that raises a parent's sequence counter to a given value in one transaction.
//!
//! It is a create in a multi, whose only ACL entry names the value. The log format is unchanged, because every create
//! transaction carries its parent's new counter. A leader without the extension rejects the scheme with `InvalidACL`,
//! so a client needs no discovery, and any member can forward the request.
//!
//! The same multi must first create and delete that child in the ordinary way. A reader of the log that checks only the first
//! change of a counter in a transaction would take a jump there for missing transactions.

use crate::records::{Acl, Id, perms};

const SCHEME: &str = "zooid-sequence";

/// The start of the last quarter of a counter's range. Only an administrator may jump to it, or beyond.
pub const HIGH_CHILD_COUNTER: i32 = 3 << 29;

/// Returns the ACL of a create after which the parent's next sequential child gets at least the number `next`.
pub fn counter_jump_acl(next: u32) -> Vec<Acl<'static>> {
    let id = Id {
        scheme: Some(SCHEME.into()),
        id: Some(next.to_string().into()),
    };
    let perms = perms::ALL;
    vec![Acl { perms, id }]
}

/// Returns the counter that a create with this ACL requests, if it is a jump.
#[inline]
pub fn counter_jump_target(acl: Option<&[Acl<'_>]>) -> Option<i32> {
    match acl? {
        [only] if only.id.scheme() == SCHEME => only.id.name().parse().ok(),
        _ => None,
    }
}
