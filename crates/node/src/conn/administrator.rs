//! Authenticates an administrator in the handshake, before any limit applies.

use super::{CloseReason, Conn, DriverAction, ReceiveContext};
use crate::reply;
use crate::time::ClockReading;
use zooid_proto::admin::{AdminSecret, REJECTED_TIMEOUT};
use zooid_proto::client::{ConnectRequest, ConnectResponse};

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
            self.link.add_identities(vec![credential.identity()]);
            self.ids = self.link.identities();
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

    /// Closes the connection if it has lost access, before it gets a further reply or event. The tree must not be
    /// locked.
    #[inline]
    pub(super) fn check_access(&mut self, now: ClockReading) -> Option<DriverAction> {
        let reason = match &self.credential {
            Some(credential) => (!self.shared.accepts(credential, now)).then(invalid_credential),
            None => self.has_become_blocked(now).then_some(CloseReason::Now),
        };
        reason.map(DriverAction::Close)
    }
}

fn invalid_credential() -> CloseReason {
    let why = "the administrator credential is unknown, revoked or expired".to_owned();
    CloseReason::Unproved { why }
}
