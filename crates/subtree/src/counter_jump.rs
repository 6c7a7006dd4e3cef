//! Builds the writes that raise a sequence counter by any amount in one transaction.
//!
//! The leader must run Zooid 0.1.4 or later, and the client needs ADMIN permission on the parent. The requested
//! value is absolute, so two clients that raise one counter at the same time do not add their jumps.

use zooid_client::internal::expecting_denial;
use zooid_client::{Acl, Client, CreateMode, Error, ErrorCode, acl};
use zooid_proto::internal::counter_jump_acl;

use crate::path::child;
use crate::write::{STEP_NODE, Write, commit};

/// Returns the writes after which the next sequential child of `path` gets at least the number `next`.
pub(crate) fn writes(path: &str, next: u32) -> [Write; 4] {
    let delete = || Write::Delete {
        path: child(path, STEP_NODE),
        version: None,
    };
    [
        create(path, acl::open().to_vec()),
        delete(),
        create(path, counter_jump_acl(next)),
        delete(),
    ]
}

/// Raises the counter. Returns the error code if the server rejects that.
pub(crate) async fn send(client: &Client, path: &str, next: u32) -> Result<Option<i32>, Error> {
    rejection(client, &writes(path, next)).await
}

/// Returns the error code with which the server would refuse this client a jump. It changes nothing, and ignores
/// write fences.
pub(crate) async fn probe(client: &Client, path: &str, next: u32) -> Result<Option<i32>, Error> {
    // A leader that permits the jump rejects it only because no ordinary step precedes it.
    let code = rejection(client, &[create(path, counter_jump_acl(next))]).await?;
    Ok(code.filter(|code| *code != ErrorCode::BadArguments.code()))
}

async fn rejection(client: &Client, writes: &[Write]) -> Result<Option<i32>, Error> {
    let rejected = commit(&expecting_denial(client), writes.iter().collect()).await?;
    Ok(rejected.map(|(_, code)| code))
}

fn create(parent: &str, acl: Vec<Acl<'static>>) -> Write {
    Write::Create {
        path: child(parent, STEP_NODE),
        data: Some(Vec::new()),
        acl,
        mode: CreateMode::Persistent,
    }
}
