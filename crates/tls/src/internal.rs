//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use std::time::SystemTime;

use zooid_proto::filter::Filter;

use crate::Context;
pub use crate::renewal::is_renewal_overdue;
pub use crate::trust::NameMismatch;

/// Like [`Context::accept_from`], and also admits a peer whose certificate is fit for a server of any host. After the
/// handshake, `mismatch` tells such a peer from one of `names`.
pub fn accept_from_any_server(
    context: &Context,
    names: &[String],
    mismatch: NameMismatch,
) -> Box<dyn Filter> {
    context.accept_peer(names, Some(mismatch))
}

/// Whether [`is_renewal_overdue`] holds for any of the certificates that [`Context::expires`] considers.
pub fn has_overdue_certificate(context: &Context, now: SystemTime) -> bool {
    let mut lifetimes = context.lifetimes().into_iter();
    lifetimes.any(|lifetime| is_renewal_overdue(lifetime, now))
}
