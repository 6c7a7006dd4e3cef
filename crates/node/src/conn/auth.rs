//! Handles auth packets and SASL requests, which add identities to an established connection.

use super::verification::{AuthOutcome, AuthRequest, AuthResult, SaslExchangeState};
use super::{CloseReason, Conn, DriverAction, FrameResult, ReceiveContext, count};
use crate::access::auth::{self, EnsembleMatch, Scheme};
use crate::clients::handle::close_cause::{ACCESS_CHANGED, MALFORMED_REQUEST};
use crate::clients::sessions::events::SessionEvent;
use crate::protocol::reply;
use std::sync::atomic::Ordering;
use zooid_proto::client::{AuthPacket, SaslRequest};
use zooid_proto::records::Id;
use zooid_proto::{ErrorCode, Jute, Reader};
use zooid_sasl::AcceptorStep as Answer;

/// The maximum number of characters of client input that a log line includes.
const MAX_LOGGED_CHARS: usize = 100;

/// The maximum number of SASL requests when SASL is not configured, or after a tolerated login
/// failure. Java answers these with success, which kazoo takes for a step of the exchange, so it
/// would repeat them until its session ends.
const MAX_SASL_ATTEMPTS: u32 = 1000;

impl Conn {
    /// The close reason for a client that has no identity of an enforced scheme.
    pub(super) fn missing_identity(&self) -> CloseReason {
        let enforced = &self.shared.settings().enforced_schemes;
        let schemes: Vec<&str> = self.ids.iter().map(|id| id.scheme()).collect();
        let why = format!(
            "the client has identities of {}, and needs one of {} (enforce.auth.schemes, \
             sessionRequireClientSASLAuth)",
            schemes.join(", "),
            enforced.join(", ")
        );
        CloseReason::Unauthenticated { why }
    }

    /// The new identity counts from the next frame on. The reply may overtake those of earlier
    /// requests.
    pub(super) fn auth(
        &mut self,
        xid: i32,
        mut from: Reader<'_>,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        let Ok(packet) = AuthPacket::read(&mut from) else {
            return self.close_now(MALFORMED_REQUEST);
        };
        self.login_version
            .get_or_insert(self.shared.live_config.access_version());
        let settings = batch.shared.settings();
        let name = packet.scheme.as_deref().unwrap_or_default();
        let credentials = packet.auth.as_deref();
        let scheme = Scheme::by_name(&settings, name);
        if matches!(scheme, Some(Scheme::Digest))
            && credentials.is_some_and(|it| !it.contains(&b':'))
        {
            self.handle.has_unnamed_login.store(true, Ordering::Relaxed);
        }
        let ids = match scheme {
            Some(Scheme::Ensemble) => {
                match self.check_ensemble_name(credentials.unwrap_or_default()) {
                    Ok(()) => Some(Vec::new()),
                    Err(closing) => return FrameResult::close(closing),
                }
            }
            Some(Scheme::Key) => {
                // Only a read keeps the lock, because it checks its access after taking it.
                batch.tree = None;
                credentials.and_then(|number| auth::by_key(&batch.shared.tree.read(), number))
            }
            // Only the TLS handshake can add this identity.
            Some(Scheme::X509) => {
                let has_one = self.ids.iter().any(|id| id.scheme() == "x509");
                has_one.then(Vec::new)
            }
            Some(Scheme::Digest)
                if settings.digest_algorithm.is_slow() && credentials.is_some() =>
            {
                let text = credentials.unwrap_or_default().to_vec();
                self.auth_request = Some(Box::new(AuthRequest::password(
                    xid,
                    text,
                    self.shared.clone(),
                )));
                return FrameResult::End(DriverAction::Authenticate);
            }
            Some(Scheme::Digest | Scheme::Ip | Scheme::Sasl) => {
                auth::authenticate(&settings, &packet, self.handle.peer.ip())
            }
            None => None,
        };
        let added = ids.ok_or_else(|| refusal(&settings, name));
        self.answer_auth(xid, added, batch)
    }

    fn answer_auth(
        &mut self,
        xid: i32,
        ids: Result<Vec<Id<'static>>, String>,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        self.sent();
        match ids.and_then(|ids| self.add(ids)) {
            Ok(()) => {
                reply::header(batch.out, xid, 0, ErrorCode::Ok);
                FrameResult::Done
            }
            Err(why) => {
                reply::header(batch.out, xid, 0, ErrorCode::AuthFailed);
                FrameResult::close(CloseReason::Unauthenticated { why })
            }
        }
    }

    fn add(&mut self, ids: Vec<Id<'static>>) -> Result<(), String> {
        let is_revocable = ids
            .iter()
            .any(|id| matches!(id.scheme(), "sasl" | auth::SUPER));
        if !self.handle.add_identities(ids) {
            let limit = self.handle.account().limits().identities.get();
            return Err(format!(
                "a connection can have at most {limit} identities (maxIdentities), of 4 KiB on average: \
                 the client should open another session for other users"
            ));
        }
        self.ids = self.handle.identities();
        (self.shared.session_events).push(SessionEvent::Connected(self.handle.id));
        // A change during the login has not found these identities on the connection. The client logs in again.
        if is_revocable && self.login_version != Some(self.shared.live_config.access_version()) {
            self.handle.fence();
            self.handle.disconnect_for(ACCESS_CHANGED);
        }
        if !matches!(self.exchange, SaslExchangeState::Running(_)) {
            self.login_version = None;
        }
        Ok(())
    }

    /// Checks the client's ensemble name. On a mismatch the client gets no reply, so it tries its
    /// next address.
    fn check_ensemble_name(&self, name: &[u8]) -> Result<(), CloseReason> {
        let events = &self.shared.stats.events;
        match EnsembleMatch::of(&self.shared.settings(), name) {
            EnsembleMatch::Nothing => count(&events.ensemble_auth_skipped),
            EnsembleMatch::This => count(&events.ensemble_auth_succeeded),
            EnsembleMatch::Other => {
                count(&events.ensemble_auth_failed);
                let name = sanitize(&String::from_utf8_lossy(name));
                return Err(CloseReason::OtherEnsemble { name });
            }
        }
        Ok(())
    }

    /// Handles one step of a SASL exchange. As in Java, a server without SASL users answers as if
    /// the exchange were complete.
    pub(super) fn sasl(
        &mut self,
        xid: i32,
        mut from: Reader<'_>,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        let Ok(SaslRequest { token: Some(token) }) = SaslRequest::read(&mut from) else {
            return self.close_now(MALFORMED_REQUEST);
        };
        if !self
            .shared
            .exchanges
            .get()
            .is_some_and(|it| it.is_enabled())
        {
            let why = "the client attempted SASL authentication, but this server has no users: set \
                 java.security.auth.login.config or sasl.passwordFile";
            let asked = match self.exchange {
                SaslExchangeState::NotConfigured { asked } => asked + 1,
                _ => 1,
            };
            self.exchange = SaslExchangeState::NotConfigured { asked };
            if asked > MAX_SASL_ATTEMPTS {
                self.answer_sasl(xid, ErrorCode::AuthFailed, None, batch);
                return FrameResult::close(CloseReason::Unauthenticated {
                    why: why.to_owned(),
                });
            }
            if asked == 1 {
                tracing::warn!(peer = %self.handle.peer, "{why}");
            }
            return self.answer_sasl(xid, ErrorCode::Ok, None, batch);
        }
        self.login_version
            .get_or_insert(self.shared.live_config.access_version());
        // Fail closed: the exchange counts as finished until the result of this step restores it.
        let exchange = std::mem::replace(
            &mut self.exchange,
            SaslExchangeState::Finished { failed: 0 },
        );
        let shared = self.shared.clone();
        let proof = AuthRequest::token(xid, token.into_owned(), exchange, shared);
        self.auth_request = Some(Box::new(proof));
        FrameResult::End(DriverAction::Authenticate)
    }

    fn answer_sasl(
        &mut self,
        xid: i32,
        code: ErrorCode,
        token: Option<&[u8]>,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        reply::reply_with_error(batch.out, xid, 0, code, |to| to.buf(token));
        self.sent();
        FrameResult::Done
    }

    /// Answers the client with a verification result. Returns the driver's next action if the
    /// connection must close.
    pub(super) fn reply_to_auth(
        &mut self,
        judged: AuthResult,
        batch: &mut ReceiveContext<'_>,
    ) -> Option<DriverAction> {
        match self.reply_with_auth_result(judged, batch) {
            FrameResult::End(next) => Some(next),
            FrameResult::Done | FrameResult::Blocked => None,
        }
    }

    fn reply_with_auth_result(
        &mut self,
        judged: AuthResult,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        let xid = judged.xid;
        let (answer, exchange) = match judged.outcome {
            AuthOutcome::Password(ids) => return self.answer_auth(xid, Ok(ids), batch),
            AuthOutcome::Token(answer, exchange) => (answer, exchange),
        };
        if judged.password_id != 0 {
            (self.handle.password_id).store(judged.password_id, Ordering::Relaxed);
        }
        let failed = exchange.failed();
        self.exchange = exchange;
        let settings = batch.settings;
        let answer = answer.map_err(|refused| refused.to_string());
        let token = answer.and_then(|answer| match answer {
            Answer::Continue(token) => Ok(Some(token)),
            Answer::Done { token, id } => {
                self.add(auth::sasl::identities(settings, id))?;
                Ok(token)
            }
        });
        let why = match token {
            Ok(token) => return self.answer_sasl(xid, ErrorCode::Ok, token.as_deref(), batch),
            Err(why) => why,
        };
        let is_required = settings.enforced_schemes.iter().any(|own| own == "sasl");
        if settings.auth.keeps_sasl_failed && !is_required && failed <= MAX_SASL_ATTEMPTS {
            if failed <= 1 {
                let peer = self.handle.peer;
                tracing::warn!(%peer, why, "SASL failed; the client continues unauthenticated (allowSaslFailedClients)");
            }
            return self.answer_sasl(xid, ErrorCode::Ok, None, batch);
        }
        let code = match is_required {
            true => ErrorCode::SessionClosedRequireSaslAuth,
            false => ErrorCode::AuthFailed,
        };
        self.answer_sasl(xid, code, None, batch);
        FrameResult::close(CloseReason::Unauthenticated { why })
    }
}

/// Explains why an auth packet was rejected.
fn refusal(settings: &crate::Settings, scheme: &str) -> String {
    match Scheme::by_name(settings, scheme) {
        Some(Scheme::X509) => {
            return "the client presented no certificate that this server trusts".to_owned();
        }
        Some(Scheme::Sasl) => {
            return "a SASL identity requires a SASL login, not addAuth".to_owned();
        }
        Some(_) => return format!("the scheme {scheme} rejected the client's credentials"),
        None => {}
    }
    let there = Scheme::ALL.iter().map(|(name, _)| *name);
    let there = there.filter(|name| Scheme::by_name(settings, name).is_some());
    format!(
        "no scheme \"{}\" here, only {} (authProvider.*)",
        sanitize(scheme),
        there.collect::<Vec<_>>().join(", ")
    )
}

/// Truncates client input and escapes its control characters for logging.
fn sanitize(text: &str) -> String {
    let mut sanitize = String::new();
    for ch in text.chars().take(MAX_LOGGED_CHARS) {
        match ch.is_control() {
            true => sanitize.extend(ch.escape_default()),
            false => sanitize.push(ch),
        }
    }
    sanitize
}
