//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use zooid_proto::filter::Filter;

use crate::Context;

/// Like [`Context::accept_from`], and also admits a peer whose certificate is fit for a server of any host.
pub fn accept_from_any_server(context: &Context, names: &[String]) -> Box<dyn Filter> {
    context.accept_peer(names, true)
}
