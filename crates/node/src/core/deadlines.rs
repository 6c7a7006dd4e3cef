//! Carries the expiry times of sessions from one leader to the next, so that frequent elections do
//! not keep a dead client's session alive.

use super::ServerCore;
use crate::service::ServingMode;
use crate::time::ClockReading;
use std::sync::atomic::Ordering;
use zooid_proto::quorum::Touch;

impl ServerCore {
    /// Shortens the full timeouts of a new term to the time that earlier leaders have left each
    /// session. `inherited` is sorted by session ID.
    pub(crate) fn inherit_deadlines(&mut self, inherited: &[Touch], now: ClockReading) {
        for entry in inherited {
            match self.shared.sessions.get(entry.session_id) {
                Some(session) if !session.is_local() => {
                    let latest_ms = now.mono_ms + i64::from(entry.timeout_ms);
                    (session.expires_at_ms).fetch_min(latest_ms, Ordering::Relaxed);
                }
                _ => self.remove_deadline(entry.session_id),
            }
        }
        for session in self.shared.sessions.all() {
            let position = inherited.binary_search_by_key(&session.id, |it| it.session_id);
            if position.is_err() && !session.is_local() {
                self.extend_deadline(session.id, session.timeout_ms());
            }
        }
    }

    /// Records that this leader has extended a session by `timeout_ms`.
    ///
    /// A live client is silent for up to a third of its timeout, and a member takes up to half a tick
    /// to report it. The deadline includes both, so that such a client has a full timeout to reconnect
    /// after an election.
    pub(super) fn extend_deadline(&mut self, session_id: i64, timeout_ms: i32) {
        let margin_ms = timeout_ms / 3 + self.shared.settings.tick_time_ms / 2;
        self.change_deadline(session_id, timeout_ms.saturating_add(margin_ms).max(0));
    }

    /// Records that a session has ended.
    pub(super) fn remove_deadline(&mut self, session_id: i64) {
        self.change_deadline(session_id, -1);
    }

    fn change_deadline(&mut self, session_id: i64, timeout_ms: i32) {
        if self.has_fast_failover() && self.shared.service() == ServingMode::Leader {
            self.deadline_changes.push(Touch {
                session_id,
                timeout_ms,
            });
        }
    }

    /// Takes the changes for the followers, if there are any.
    pub(crate) fn take_deadline_changes(&mut self) -> Option<Vec<Touch>> {
        (!self.deadline_changes.is_empty()).then(|| std::mem::take(&mut self.deadline_changes))
    }
}
