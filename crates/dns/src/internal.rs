//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use crate::{Services, label};

/// Sets whether services may exist that could not be read. Unknown names then get SERVFAIL instead of NXDOMAIN.
pub fn set_incomplete(services: &mut Services, is_incomplete: bool) {
    services.is_incomplete = is_incomplete;
}

/// Whether removing this instance would remove its service.
pub fn is_only_instance(services: &Services, service: &str, id: &str) -> bool {
    let found = label(service).and_then(|it| services.labels.get(&it)?.get(service));
    found.is_some_and(|it| it.instances.keys().eq([id]))
}
