//! Verifies credentials off the threads that serve clients, because a slow password hash or a SASL
//! library that contacts other hosts may block.

use crate::access::auth;
use crate::state::shared::ServerState;
use parking_lot::Mutex;
use std::sync::Arc;
use zooid_proto::client::AuthPacket;
use zooid_proto::records::Id;
use zooid_sasl::{Acceptor, AcceptorStep, SaslError};

/// Credentials awaiting verification. The server calls [`AuthRequest::verify`] on a thread that may block,
/// and passes the result to [`Conn::set_auth_result`](super::Conn::proved).
pub struct AuthRequest {
    xid: i32,
    claim: AuthCredential,
    shared: Arc<ServerState>,
}

enum AuthCredential {
    Password(Vec<u8>),
    Token(Vec<u8>, SaslExchangeState),
}

/// The state of a connection's SASL exchange. As in Java, a connection has only one.
pub(super) enum SaslExchangeState {
    NotStarted,
    /// The server has no SASL users.
    NotConfigured {
        asked: u32,
    },
    /// The mutex is never locked. It only makes the connection `Sync`; the owner has exclusive
    /// access.
    Running(Mutex<Box<dyn Acceptor>>),
    /// The exchange succeeded or failed. Every further token is rejected.
    Finished {
        /// The number of rejected tokens.
        failed: u32,
    },
}

impl SaslExchangeState {
    /// The number of rejected tokens.
    pub(super) fn failed(&self) -> u32 {
        match self {
            SaslExchangeState::Finished { failed } => *failed,
            _ => 0,
        }
    }
}

/// The result of verifying a [`AuthRequest`].
pub struct AuthResult {
    pub(super) xid: i32,
    pub(super) outcome: AuthOutcome,
    /// Identifies the hash with which a SASL exchange has succeeded, or is 0.
    pub(super) password_id: u64,
}

pub(super) enum AuthOutcome {
    Password(Vec<Id<'static>>),
    Token(Result<AcceptorStep, SaslError>, SaslExchangeState),
}

impl AuthRequest {
    pub(super) fn password(xid: i32, text: Vec<u8>, shared: Arc<ServerState>) -> AuthRequest {
        let claim = AuthCredential::Password(text);
        AuthRequest { xid, claim, shared }
    }

    pub(super) fn token(
        xid: i32,
        token: Vec<u8>,
        exchange: SaslExchangeState,
        shared: Arc<ServerState>,
    ) -> AuthRequest {
        let claim = AuthCredential::Token(token, exchange);
        AuthRequest { xid, claim, shared }
    }

    /// Verifies the credentials. This may block.
    pub fn verify(self) -> AuthResult {
        let mut password_id = 0;
        let outcome = match self.claim {
            AuthCredential::Password(text) => {
                let packet = AuthPacket {
                    kind: 0,
                    scheme: Some("digest".into()),
                    auth: Some(text.into()),
                };
                let unspecified = [0, 0, 0, 0].into();
                let ids = auth::authenticate(&self.shared.settings(), &packet, unspecified);
                AuthOutcome::Password(ids.unwrap_or_default())
            }
            AuthCredential::Token(token, exchange) => {
                let failed = exchange.failed();
                let begun = match exchange {
                    SaslExchangeState::Running(acceptor) => Ok(acceptor.into_inner()),
                    SaslExchangeState::Finished { .. } => Err(SaslError::new(
                        "the SASL exchange on this connection has already ended",
                    )),
                    SaslExchangeState::NotStarted | SaslExchangeState::NotConfigured { .. } => {
                        match self.shared.exchanges.get() {
                            Some(exchanges) => exchanges.begin(&token),
                            None => Err(SaslError::new("this server has no SASL users")),
                        }
                    }
                };
                match begun.and_then(|mut acceptor| Ok((acceptor.step(&token)?, acceptor))) {
                    Ok((step @ AcceptorStep::Continue(_), acceptor)) => AuthOutcome::Token(
                        Ok(step),
                        SaslExchangeState::Running(Mutex::new(acceptor)),
                    ),
                    ended => {
                        password_id = ended.as_ref().map_or(0, |(_, it)| it.password_id());
                        let failed = failed + u32::from(ended.is_err());
                        AuthOutcome::Token(
                            ended.map(|(step, _)| step),
                            SaslExchangeState::Finished { failed },
                        )
                    }
                }
            }
        };
        AuthResult {
            xid: self.xid,
            outcome,
            password_id,
        }
    }
}
