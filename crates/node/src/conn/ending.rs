//! Reports the end of a connection to the session history.

use super::{CloseReason, Conn, FrameResult, State};
use crate::clients::handle::close_cause::CloseCause;
use crate::clients::sessions::events::{ConnectionSummary, SessionEvent};
use crate::time::ClockReading;

/// Bounds a reason that quotes the client.
const MAX_REASON_CHARS: usize = 300;

impl Conn {
    /// Closes the connection without a reply.
    pub(super) fn close_now(&self, cause: CloseCause) -> FrameResult {
        self.handle.set_close_cause(cause);
        FrameResult::close(CloseReason::Now)
    }

    /// Reports that the connection has ended. `closing` is `None` if the client has ended it.
    pub fn report_end(&self, closing: Option<&CloseReason>, now: ClockReading) {
        let session = match &self.state {
            State::Open(session) | State::Leaving(Some(session)) => Some(session),
            State::Handshake | State::Opening | State::Leaving(None) => None,
        };
        let id = session.map_or(self.resumed_session, |it| it.id);
        let Some(connection) = ConnectionSummary::with_session(&self.handle, id) else {
            return;
        };
        // From here on the core cannot set a cause, and reports a close by the client itself.
        let observed = || closing.map_or(CloseCause::Disconnected, |it| self.cause_of(it));
        let cause = match self.handle.close_cause.get_or_init(observed) {
            // A member that shuts down first leaves its quorum.
            CloseCause::NoQuorum if self.shared.is_stopping() => CloseCause::MemberStopped,
            cause => cause.clone(),
        };
        let event = match session {
            Some(session) => {
                if cause != CloseCause::Moved {
                    session.remember_client(&self.handle, || connection.client());
                }
                SessionEvent::Disconnected(connection, cause, now.wall_ms)
            }
            None => SessionEvent::NotResumed(connection, cause, now.wall_ms),
        };
        self.shared.session_events.push(event);
    }

    fn cause_of(&self, closing: &CloseReason) -> CloseCause {
        let settings = self.shared.settings();
        let reason = match closing {
            CloseReason::NotServing | CloseReason::ReadOnly => return CloseCause::NoQuorum,
            // Zooid sets a cause wherever it asks for these. A program that embeds it may not.
            CloseReason::Flush | CloseReason::Now => "no reason was recorded".to_owned(),
            CloseReason::Unauthenticated { why } => {
                format!("authentication failed: {why:.MAX_REASON_CHARS$}")
            }
            CloseReason::OtherEnsemble { name } => {
                format!(
                    "the client expects the ensemble {name:.MAX_REASON_CHARS$} (ensembleAuthName)"
                )
            }
            CloseReason::NotAFrame { length, .. } => format!(
                "a request of {length} bytes exceeds the limit of {} (jute.maxbuffer)",
                self.max_frame_bytes()
            ),
            CloseReason::NotAHandshake { .. } => "the handshake is malformed".to_owned(),
            CloseReason::ClientAhead { seen, have } => {
                format!("the client has seen zxid {seen:#x}, and the member only {have:#x}")
            }
            CloseReason::Overflow => {
                let limit = self.handle.exceeded_limit();
                format!(
                    "the client is not reading, and its unsent replies and events exceed a limit ({})",
                    limit.map_or("waitingBytes.all", |it| it.key)
                )
            }
            CloseReason::TooManyWatches(limit) => format!(
                "the client's watches exceed the limit of {} ({})",
                limit.limit, limit.key
            ),
            CloseReason::Throttled => {
                "too many new connections (connection_throttle_tokens)".to_owned()
            }
            CloseReason::LargeRequest { length } => format!(
                "with a request of {length} bytes, large requests in flight exceed the limit of {} (largeRequestMaxBytes)",
                settings.large_request_max_bytes
            ),
        };
        CloseCause::Server(reason.into())
    }
}
