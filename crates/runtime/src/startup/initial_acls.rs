//! Restricts a new tree to its configured owners on first start. Until then, every client has full
//! access.

use crate::Server;
use crate::tasks::local_client::submit_request;
use std::sync::Arc;
use std::time::Duration;
use zooid_proto::OpCode;
use zooid_proto::client::SetAclRequest;
use zooid_proto::records::{Acl, perms};

/// The nodes whose ACLs Bitnami's image sets.
const PATHS: [&str; 3] = ["/", "/zookeeper", "/zookeeper/quota"];

/// A marker file in the data directory that exists until the ACLs have been set.
pub const PENDING: &str = "unprotected";

/// The retry interval while there is no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Grants these SASL users exclusive access to the built-in nodes.
pub async fn protect(server: Arc<Server>, users: Vec<String>) {
    for path in PATHS {
        let acl = users.iter().map(|user| Acl::new(perms::ALL, "sasl", user));
        let request = SetAclRequest {
            path: Some(path.into()),
            acl: Some(acl.collect()),
            version: -1,
        };
        let mut said = false;
        while let Err(why) = submit_request(&server, OpCode::SetAcl, &request).await {
            if !std::mem::replace(&mut said, true) {
                tracing::warn!(path, why, "cannot restrict this node's ACL yet; retrying");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        tracing::info!(
            path,
            users = users.join(","),
            "restricted this node's ACL to these users"
        );
    }
    let pending = server.config().data_dir.join(PENDING);
    if let Err(error) = std::fs::remove_file(&pending) {
        tracing::warn!(file = %pending.display(), %error, "cannot remove the marker file; the initial ACLs will be applied again at the next start");
    }
}
