//! Handles the connect request, which opens a new session or resumes an existing one.

use super::{CloseReason, Conn, FrameResult, ReceiveContext, State, Submission, count};
use crate::access::auth::is_administrator;
use crate::clients::admission::RequestSize;
use crate::clients::handle::close_cause::{ADMINISTRATORS_ONLY, CloseCause, PASSWORD_CHANGED};
use crate::clients::sessions::Session;
use crate::clients::sessions::events::SessionEvent;
use crate::clients::sessions::passwords::has_secret_password;
use crate::metrics::cost::Cost;
use crate::protocol::reply;
use crate::state::service::ServingMode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::Reader;
use zooid_proto::admin::AdminSecret;
use zooid_proto::client::{ConnectRequest, ConnectResponse};

/// Shortest frame that can hold a ConnectRequest, bytes.
const MIN_FRAME_BYTES: usize = 28;

impl Conn {
    pub(super) fn handshake(
        &mut self,
        frame: &[u8],
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        let mut from = Reader::new(frame);
        let request = match ConnectRequest::read(&mut from) {
            Ok(request) if frame.len() >= MIN_FRAME_BYTES => request,
            _ => {
                return FrameResult::close(CloseReason::NotAHandshake {
                    length: frame.len(),
                });
            }
        };
        let password = request.password.as_deref().unwrap_or_default();
        if (batch.shared.sessions.passwords).verify(request.session_id, password) {
            self.resumed_session = request.session_id;
        }
        if !batch.shared.is_serving() {
            return FrameResult::close(CloseReason::NotServing);
        }
        // Only the first sessions of a secured ensemble wait. The session in which the server commits the secret is an
        // administrator's from its start.
        if request.session_id == 0
            && !is_administrator(&self.ids)
            && batch.shared.is_running()
            && batch.shared.sessions.passwords.delay_new_session()
        {
            batch.shared.policy.wake_listener();
            return FrameResult::Blocked;
        }
        if let Some(secret) = AdminSecret::from_handshake(from.rest())
            && let Err(closing) = self.authenticate_administrator(&secret, &request, batch)
        {
            return FrameResult::close(closing);
        }
        if !self.admits_handshake(request.session_id, batch.now) {
            return self.close_now(self.handshake_refusal());
        }
        let service = batch.shared.service();
        if let Some(closing) = self.refusal(&request, service, batch) {
            return FrameResult::close(closing);
        }
        self.negotiate(&request);
        if request.session_id == 0 {
            return self.open_session(service, batch);
        }
        self.resume_session(&request, service, batch)
    }

    /// Returns the reason to close the connection without answering its handshake, if any.
    fn refusal(
        &self,
        request: &ConnectRequest<'_>,
        service: ServingMode,
        batch: &ReceiveContext<'_>,
    ) -> Option<CloseReason> {
        let shared = batch.shared;
        let events = &shared.stats.events;
        count(&events.connection_requests);
        let mut throttle = shared.throttle.lock();
        let admitted = throttle.admit(request.session_id != 0, batch.now.mono_ms);
        events.token_deficit.add(throttle.deficit());
        drop(throttle);
        if !admitted && !is_administrator(&self.ids) {
            count(&events.connections_dropped);
            return Some(CloseReason::Throttled);
        }
        if service == ServingMode::ReadOnly && request.read_only != Some(true) {
            return Some(CloseReason::ReadOnly);
        }
        // Serving a client that has seen a later zxid would move its view back in time.
        let seen = request.last_zxid_seen;
        let have = shared.tree.read().last_processed_zxid();
        (seen > have).then_some(CloseReason::ClientAhead { seen, have })
    }

    fn negotiate(&mut self, request: &ConnectRequest<'_>) {
        let settings = self.shared.settings();
        // `clamp` would panic if the configured bounds cross. Java applies them in this order.
        self.timeout_ms = request
            .timeout_ms
            .max(settings.min_session_timeout_ms)
            .min(settings.max_session_timeout_ms);
        self.supports_read_only = request.read_only.is_some();
        self.handle
            .counters
            .timeout_ms
            .store(self.timeout_ms, Ordering::Relaxed);
    }

    fn open_session(
        &mut self,
        service: ServingMode,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        // A new session needs a leader. Java answers with a frame that is not an answer to a
        // handshake, and the client waits until it times out.
        if service == ServingMode::ReadOnly && !batch.shared.settings().local_sessions {
            return FrameResult::close(CloseReason::ReadOnly);
        }
        self.submit_to_core(None, batch)
    }

    fn resume_session(
        &mut self,
        request: &ConnectRequest<'_>,
        service: ServingMode,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        let shared = batch.shared;
        count(&shared.stats.events.revalidations);
        let password = request.password.as_deref().unwrap_or_default();
        let (id, timeout_ms) = (request.session_id, self.timeout_ms);
        let known = shared.sessions.get(id);
        let is_local = known.as_ref().is_some_and(|session| session.is_local());
        if service == ServingMode::ReadOnly && known.is_some() && !is_local {
            return FrameResult::close(CloseReason::ReadOnly);
        }
        // The core orders the new connection after the session's earlier writes. A read-only server has none.
        if service != ServingMode::ReadOnly && self.resumed_session == id {
            return self.submit_to_core(Some(id), batch);
        }
        let sessions = &shared.sessions;
        let (handle, woken) = (&self.handle, &mut batch.woken);
        let attached = sessions.attach(id, password, timeout_ms, handle, batch.now, woken);
        let step = match attached {
            Ok(session) => {
                self.establish(session, batch.out);
                FrameResult::Done
            }
            Err(_) => {
                self.refuse_session(batch.out);
                FrameResult::close(CloseReason::Flush)
            }
        };
        self.sent();
        step
    }

    /// Submits the handshake to the core. No further frame is handled until the core answers.
    fn submit_to_core(
        &mut self,
        resumed: Option<i64>,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        self.state = State::Opening;
        let permit = self.admit(0, RequestSize::HANDSHAKE, Cost::ZERO);
        let (handle, times) = (self.handle.clone(), (self.timeout_ms, batch.now.mono_ms));
        let handshake = Submission::handshake(handle, resumed, times, batch.settings, permit);
        batch.submit.push(handshake);
        FrameResult::Done
    }

    pub(super) fn refuse_session(&self, out: &mut Vec<u8>) {
        self.handle.set_close_cause(CloseCause::SessionEnded);
        let refusal = ConnectResponse {
            timeout_ms: 0,
            session_id: 0,
            password: [0; 16],
            read_only: self.read_only_flag(),
        };
        reply::without_header(out, |to| refusal.write(to));
    }

    pub(super) fn establish(&mut self, session: Arc<Session>, out: &mut Vec<u8>) {
        let id = session.id;
        let password = || self.shared.sessions.passwords.of(id).unwrap_or_default();
        let response = ConnectResponse {
            timeout_ms: self.timeout_ms,
            session_id: session.id,
            password: password(),
            read_only: self.read_only_flag(),
        };
        reply::without_header(out, |to| response.write(to));
        self.handle
            .counters
            .session
            .store(session.id, Ordering::Relaxed);
        // A change of the passwords disconnects only the clients that already have a session.
        if has_secret_password(id) && password() != response.password {
            self.handle.disconnect_for(PASSWORD_CHANGED);
        }
        self.state = State::Open(session);
        (self.shared.session_events).push(SessionEvent::Connected(self.handle.id));
        // A member that closes disconnects only the clients that already have a session.
        if self.shared.policy.is_closed() && !crate::access::auth::is_administrator(&self.ids) {
            self.handle.fence();
            self.handle.disconnect_for(ADMINISTRATORS_ONLY);
        }
    }

    fn read_only_flag(&self) -> Option<bool> {
        self.supports_read_only.then(|| self.shared.is_read_only())
    }
}
