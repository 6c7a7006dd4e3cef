//! Verifies on each connection that the server has accepted the administrator's secret.
//!
//! Apache ZooKeeper ignores the secret, and ACLs then silently suppress watch events. The answer must
//! come from the session's own connection, because one address can lead to several servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use zooid_proto::admin::AdminSecret;
use zooid_proto::client::{ConnectResponse, Empty, ReplyHeader, WhoAmIResponse};
use zooid_proto::ops::Request;
use zooid_proto::{ErrorCode, Jute as _, OpCode};

use super::{PendingRequest, Phase, Session, multi_fails_with};
use crate::types::WatchKind;

/// The reason for leaving a server.
pub(crate) const IGNORES_SECRET: &str = "this server ignores the administrator's secret";

/// Whether a session accepts a server that ignores the secret.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RightsNeed {
    /// Not until all servers have been tried.
    #[default]
    Preferred,
    /// Yes.
    Optional,
    /// No, because such a server has denied a request.
    Required,
}

/// Decides whether a denied request makes a client wait for a Zooid member. Its successive sessions share it.
#[derive(Default)]
pub(crate) struct DenialWait {
    /// Set once a session has had the rights.
    has_seen_zooid: AtomicBool,
    /// Whether it also waits before that. Cleared once all its servers have turned out to ignore the secret.
    expects_zooid: AtomicBool,
}

impl DenialWait {
    pub(crate) fn new(expects_zooid: bool) -> DenialWait {
        DenialWait {
            has_seen_zooid: false.into(),
            expects_zooid: expects_zooid.into(),
        }
    }

    fn applies(&self) -> bool {
        self.has_seen_zooid.load(Ordering::Relaxed) || self.expects_zooid.load(Ordering::Relaxed)
    }
}

/// The rights that a session requests, and those that it has.
#[derive(Default)]
pub(crate) struct AdminRights {
    pub(crate) secret: Option<AdminSecret>,
    /// Whether the last accepted connection had the rights.
    pub(crate) are_held: bool,
    pub(crate) need: RightsNeed,
    pub(crate) waits_if_denied: Option<Arc<DenialWait>>,
    /// Set for a second attempt on a server that closes the connection after `whoAmI`: it is too old, or requires a
    /// login first.
    pub(crate) omits_secret: bool,
    /// The handshake response that awaits verification.
    hello: Option<ConnectResponse>,
}

impl AdminRights {
    /// Returns the secret for this connection. Without verification, only omitting it makes the rights certain.
    pub(super) fn presented(&self) -> Option<&AdminSecret> {
        self.secret.as_ref().filter(|_| !self.omits_secret)
    }

    /// Turns a denial that results from missing rights into a lost connection, which long-running commands outlast.
    pub(super) fn check_reply<T>(
        &mut self,
        request: &PendingRequest<T>,
        err: i32,
        body: &[u8],
    ) -> Result<(), String> {
        let is_denied = |code: ErrorCode| {
            err == code.code() || request.op == OpCode::Multi.code() && multi_fails_with(body, code)
        };
        if self.are_missing()
            && (self.waits_if_denied.as_ref()).is_some_and(|it| it.applies())
            && (!request.expects_denial && is_denied(ErrorCode::NoAuth)
                || is_denied(ErrorCode::SessionClosedRequireSaslAuth))
        {
            tracing::warn!(
                "access denied by a server that ignores the administrator's secret, waiting for a Zooid member"
            );
            self.need = RightsNeed::Required;
            return Err(IGNORES_SECRET.to_owned());
        }
        Ok(())
    }

    /// Ends a wait for rights that the client has never had, so that its caller learns what was denied.
    pub(crate) fn stop_expecting_zooid(&mut self) {
        if let Some(wait) = self
            .waits_if_denied
            .as_ref()
            .filter(|_| self.need == RightsNeed::Required)
        {
            wait.expects_zooid.store(false, Ordering::Relaxed);
            if !wait.applies() {
                self.need = RightsNeed::Preferred;
            }
        }
    }

    pub(crate) fn are_missing(&self) -> bool {
        self.secret.is_some() && !self.are_held
    }
}

impl<T> Session<T> {
    /// Returns the reason for leaving a server that ignores the secret.
    fn ignored_secret(&mut self) -> String {
        self.loss_kind = crate::error::FailureKind::IgnoresSecret;
        IGNORES_SECRET.to_owned()
    }

    /// Whether a reconnect would fail no request.
    pub(crate) fn is_idle(&self) -> bool {
        self.outstanding() == 0 && self.pending_auth.is_empty()
    }

    /// Lets `NoAuth` reach the caller of the request that was just submitted.
    pub(crate) fn expect_denial(&mut self) {
        let queued = self.waiting.back_mut().map(|(_, request)| request);
        if let Some(request) = queued.or(self.pending.back_mut()) {
            request.expects_denial = true;
        }
    }

    /// Accepts the handshake response as soon as the rights of the connection are known.
    pub(super) fn verify_rights(&mut self, hello: ConnectResponse, now_ms: u64) {
        if self.rights.presented().is_none() {
            self.set_rights(false);
            return self.attach(&hello, now_ms);
        }
        self.rights.hello = Some(hello);
        let deadline_ms = now_ms + self.config.handshake_ms;
        self.phase = Phase::Verifying { deadline_ms };
        self.send_before_queued(&Request::WhoAmI(Empty {}));
    }

    /// Handles a reply during the verification. An error drops the connection.
    pub(super) fn on_verification(
        &mut self,
        op: i32,
        header: ReplyHeader,
        body: &[u8],
        now_ms: u64,
    ) -> Result<(), String> {
        if op == OpCode::CloseSession.code() {
            return Err(self.ignored_secret());
        }
        let is_optional = self.rights.need == RightsNeed::Optional;
        let rejections = [
            ErrorCode::Unimplemented,
            ErrorCode::SessionClosedRequireSaslAuth,
        ];
        if rejections.iter().any(|it| it.code() == header.err) {
            self.rights.omits_secret = is_optional;
            return Err(self.ignored_secret());
        }
        let response = WhoAmIResponse::from_bytes(body)
            .map_err(|_| format!("no valid response to whoAmI (error code {})", header.err))?;
        // A super user has the same scheme, but no name.
        let are_held = response.infos.iter().flatten().any(|id| {
            id.scheme.as_deref() == Some("super")
                && id.user.as_ref().is_some_and(|it| it.starts_with("admin:"))
        });
        let hello = self
            .rights
            .hello
            .take()
            .expect("whoAmI follows a handshake");
        if are_held || is_optional {
            self.set_rights(are_held);
            self.attach(&hello, now_ms);
        } else if self.id == 0 {
            // The new session may be local to this server, so the next one opens its own.
            self.send_before_queued(&Request::CloseSession(Empty {}));
        } else {
            return Err(self.ignored_secret());
        }
        Ok(())
    }

    /// A watch is valid only for the rights with which it was set, so a change removes all watches. Their owners
    /// then read again, and receive either the current state or `NoAuth`.
    fn set_rights(&mut self, are_held: bool) {
        if are_held {
            self.rights.need = RightsNeed::Preferred;
            if let Some(waits_if_denied) = &self.rights.waits_if_denied {
                waits_if_denied
                    .has_seen_zooid
                    .store(true, Ordering::Relaxed);
            }
        }
        self.rights.omits_secret = false;
        if std::mem::replace(&mut self.rights.are_held, are_held) != are_held {
            for path in self.watches.paths() {
                self.remove_watches(WatchKind::Any, &path);
            }
        }
    }
}
