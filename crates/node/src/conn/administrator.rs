//! Authenticates an administrator in the handshake, and checks the access of an open connection.

use super::sampled::first_path;
use super::{CloseReason, Conn, DriverAction, ReceiveContext};
use crate::access::auth::{SUPER, is_administrator};
use crate::access::limit_rules::Rule;
use crate::clients::handle::close_cause::BLOCKED;
use crate::protocol::reply;
use std::sync::Arc;
use zooid_proto::OpCode;
use zooid_proto::admin::{AdminSecret, REJECTED_TIMEOUT};
use zooid_proto::client::{ConnectRequest, ConnectResponse};
use zooid_proto::records::Id;
use zooid_proto::reserved::ADMINISTRATORS;

impl Conn {
    /// Marks a connection from the server's own host, which may present the local administrator's token.
    pub fn set_local(&mut self, is_local: bool) {
        self.is_local = is_local;
    }

    pub(super) fn authenticate_administrator(
        &mut self,
        secret: &AdminSecret,
        request: &ConnectRequest<'_>,
        batch: &mut ReceiveContext<'_>,
    ) -> Result<(), CloseReason> {
        let (seen, have) = (
            request.last_zxid_seen,
            self.shared.tree.read().last_processed_zxid(),
        );
        if let Some(credential) = self.shared.authenticate(secret, self.is_local, batch.now) {
            self.handle.add_identities(vec![credential.identity()]);
            self.ids = self.handle.identities();
            self.credential = Some(Box::new(credential));
            return Ok(());
        }
        // A rejection ends the session, and a lagging member may not have the credential yet.
        if seen > have {
            return Err(CloseReason::ClientAhead { seen, have });
        }
        let rejection = ConnectResponse {
            timeout_ms: REJECTED_TIMEOUT,
            session_id: 0,
            password: [0; 16],
            read_only: Some(false),
        };
        reply::without_header(batch.out, |to| rejection.write(to));
        Err(invalid_credential())
    }

    /// Closes the connection if it has lost access.
    ///
    /// The core runs concurrently, so call this after obtaining the input, the tree's lock or the mailbox. The check
    /// then sees every revocation that precedes their content.
    #[inline]
    pub(super) fn check_access(&mut self, batch: &ReceiveContext<'_>) -> Option<DriverAction> {
        match self.credential.is_some() || self.may_have_rules() {
            true => self.close_if_denied(batch),
            false => None,
        }
    }

    #[cold]
    fn close_if_denied(&mut self, batch: &ReceiveContext<'_>) -> Option<DriverAction> {
        let reason = match &self.credential {
            Some(credential) => {
                let tree = batch.tree.as_deref();
                let found = batch
                    .shared
                    .find_credential(&credential.hash, true, tree, batch.now);
                found.is_none().then(invalid_credential)
            }
            None => self.has_become_blocked(batch.now).then(|| {
                self.handle.set_close_cause(BLOCKED);
                CloseReason::Now
            }),
        };
        reason.map(DriverAction::Close)
    }

    /// Returns the identities with which the leader authorizes a request. A stray delete lacks the super user's, so
    /// every leader refuses it. Only this member knows that the handshake had no secret: a Java member discards one.
    #[inline]
    pub(super) fn identities_for(
        &self,
        op: OpCode,
        body: &[u8],
        batch: &mut ReceiveContext<'_>,
    ) -> Arc<[Id<'static>]> {
        if op == OpCode::Delete
            && self.credential.is_none()
            && is_administrator(&self.ids)
            && is_stray_delete(body, batch)
        {
            let others = self.ids.iter().filter(|id| id.scheme() != SUPER);
            return others.cloned().collect();
        }
        self.ids.clone()
    }
}

/// Whether a super user deletes a credential outside `zooid admin`. With that login, the commands of every release
/// first store a temporary credential named [`SUPER`], and delete it last.
#[cold]
fn is_stray_delete(body: &[u8], batch: &mut ReceiveContext<'_>) -> bool {
    let path = first_path(OpCode::Delete, body).unwrap_or_default();
    let Some((ADMINISTRATORS, hash)) = path.rsplit_once('/') else {
        return false;
    };
    // The lock is not reentrant.
    batch.tree = None;
    let tree = batch.shared.tree.read();
    let all = batch.shared.administrators.list(&tree);
    let mut temporary = all.iter().filter(|it| it.is_stored && it.name == SUPER);
    // The commands clear a parent with another ACL before they store anything.
    tree.get(ADMINISTRATORS)
        .is_some_and(|parent| tree.acl(parent.acl()) == Rule::acl())
        && !temporary.any(|it| it.is_active(batch.now.wall_ms) || it.hash == hash)
}

fn invalid_credential() -> CloseReason {
    let why = "the administrator credential is unknown, revoked or expired".to_owned();
    CloseReason::Unauthenticated { why }
}
