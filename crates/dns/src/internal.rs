//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use crate::Services;

/// Sets whether services may exist that could not be read. Unknown names then get SERVFAIL instead of NXDOMAIN.
pub fn set_incomplete(services: &mut Services, is_incomplete: bool) {
    services.is_incomplete = is_incomplete;
}
