//! Defines a control operation and its caller.

use crate::Server;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::sync::Arc;

/// A request that an administrator sends to one member.
pub trait Operation: Serialize + DeserializeOwned {
    /// The name on the wire and in the audit log. It has no spaces.
    const NAME: &'static str;

    /// The result.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// Describes the request for the audit log, without secrets. `None` if it changes nothing.
    fn audit(&self) -> Option<String>;

    /// Performs the operation, or returns the reason to refuse it. The member may have no quorum.
    fn run(
        self,
        server: &Arc<Server>,
        caller: &Caller,
    ) -> impl Future<Output = Result<Self::Reply, String>> + Send;
}

/// An authenticated administrator.
#[derive(Debug)]
#[non_exhaustive]
pub struct Caller {
    /// The name of its credential.
    pub name: String,
    /// The address that it connected from.
    pub address: SocketAddr,
}
