//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use std::sync::Arc;
use std::time::Duration;

pub use crate::client::batch::{BatchFields, NodeParts};
use crate::session::administrator::DenialWait;
use crate::{Acl, Client, CreateMode, Error, ErrorCode, NoReplyReason, Security, Stat};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Splits a connect string before its chroot, which is empty if it is omitted.
pub fn split_chroot(servers: &str) -> (&str, &str) {
    crate::address::split_chroot(servers)
}

/// Whether a connect string names SRV records, so that [`crate::servers`] queries DNS.
pub fn is_srv(servers: &str) -> bool {
    servers.starts_with(crate::srv::SCHEME)
}

/// Checks the syntax of a connect string, without a lookup.
pub fn validate_connect_string(servers: &str) -> Result<(), Error> {
    crate::address::ConnectString::parse(servers).map(drop)
}

/// Whether an error can clear with no change on the client's side, so that a long-running command waits and retries.
///
/// A capacity alarm has the same code as a quota, and a blocked client sees a lost connection.
pub fn is_temporary(error: &Error) -> bool {
    use ErrorCode::{
        ConnectionLoss, OperationTimeout, QuotaExceeded, RequestTimeout, SessionMoved, ThrottledOp,
    };
    match error {
        Error::Connect { .. } | Error::WatchOverflow { .. } => true,
        Error::Lost { loss, .. } => {
            matches!(loss, NoReplyReason::Connection | NoReplyReason::Expired)
        }
        _ => matches!(
            error.code(),
            Some(
                ConnectionLoss
                    | OperationTimeout
                    | QuotaExceeded
                    | RequestTimeout
                    | SessionMoved
                    | ThrottledOp
            )
        ),
    }
}

/// Renews the session whenever it expires, and returns the error that ends it for good, such as a rejected login.
pub async fn final_error(client: &Client) -> Error {
    let mut client = client.clone();
    loop {
        let mut events = client.session_events();
        while !client.state().is_final() && events.next().await.is_some() {}
        match client.renew_session().await {
            Ok(next) => client = next,
            Err(error) if !is_temporary(&error) => return error,
            Err(_) => {}
        }
        tokio::time::sleep(RENEWAL_INTERVAL).await;
    }
}

/// Like [`Client::get_acl`], with the node's type if the server reveals it.
pub async fn get_acl_and_type(
    client: &Client,
    path: &str,
) -> Result<(Vec<Acl<'static>>, Stat, Option<CreateMode>), Error> {
    client.get_acl_and_type(path).await
}

/// Reads the first of `paths`, which must not be empty, and as many of the next as one reply holds. A missing node is
/// `None`. So is the whole result if the server offers no such request.
pub async fn read_batch(
    client: &Client,
    paths: &[String],
    fields: BatchFields,
) -> Result<Option<Vec<Option<NodeParts>>>, Error> {
    client.read_batch(paths, fields).await
}

/// Returns `path` with the client's chroot applied.
pub fn server_path(client: &Client, path: &str) -> String {
    client.server_path(path)
}

/// Reads a node that the server itself provides, regardless of the chroot. Returns `None` if it provides none.
pub async fn get_virtual_node(
    client: &Client,
    path: &'static str,
) -> Result<Option<Vec<u8>>, Error> {
    client.get_virtual_node(path).await
}

/// Whether the client presents an administrator's secret, which a server may ignore.
pub fn has_admin_secret(client: &Client) -> bool {
    client.origin().security.administrator().is_some()
}

/// Whether the server of the current or last connection has accepted the administrator's secret.
pub fn is_administrator(client: &Client) -> bool {
    client.is_administrator()
}

/// Makes an administrator's client wait for a Zooid member if a server that ignores the secret denies a request. It must
/// first have had the rights or, with `from_start`, have a server that may run Zooid.
/// The whole session waits, which suits only a command with one task.
pub fn wait_if_denied(security: &mut Security, from_start: bool) {
    if let Some(login) = &mut security.login {
        login.waits_if_denied = Some(Arc::new(DenialWait::new(from_start)));
    }
}

/// Returns a handle whose requests fail with `NoAuth` despite [`wait_if_denied`], for callers that handle that error.
pub fn expecting_denial(client: &Client) -> Client {
    let mut client = client.clone();
    client.expects_denial = true;
    client
}
