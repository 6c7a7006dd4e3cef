//! Renews the [leases](crate::clients::handle::lease) of this server's clients, and disconnects those whose
//! lease cannot be renewed.

use super::pipeline::Pipeline;
use crate::clients::sessions::{Session, Sessions};
use crate::time::ClockReading;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::quorum::Touch;
use zooid_zab::mutations::{PeerSafeguard, without};

/// The maximum number of sessions in one renewal, which keeps it below the smallest packet limit.
const MAX_SESSIONS_PER_RENEWAL: usize = 50_000;

/// The maximum number of renewals in flight. Only a connection that waits for its lease starts a
/// second one, because on a slow member it cannot afford two round trips.
const MAX_RENEWALS_IN_FLIGHT: usize = 32;

/// The client activity that the leader has yet to confirm. The sessions that cannot be sent at once
/// share the next renewal.
#[derive(Default)]
pub(super) struct LeaseRenewals {
    unconfirmed: BTreeMap<i64, UnconfirmedActivity>,
    /// The sessions for the next renewal. Other unconfirmed ones wait for the periodic report.
    due: BTreeSet<i64>,
    /// Idle sessions that a new term has yet to report. They get no new lease.
    idle: Vec<Touch>,
    /// When each renewal in flight was sent, monotonic ms, and its sessions. The oldest is first.
    in_flight: VecDeque<(i64, Vec<Touch>)>,
    next_timeout_ms: Option<i64>,
}

struct UnconfirmedActivity {
    session: Arc<Session>,
    since_ms: i64,
    /// When the first renewal that follows all of the activity was sent, if there is one. Later ones do not replace it.
    /// While renewals overlap, the session would otherwise never settle, and never expire.
    reported_ms: Option<i64>,
}

impl LeaseRenewals {
    /// When [`LeaseRenewals::close_unconfirmed`] is next due, monotonic ms.
    pub(super) fn next_timeout_ms(&self) -> Option<i64> {
        self.next_timeout_ms
    }

    /// Forgets the renewals in flight, whose leader is gone.
    pub(super) fn abandon_in_flight(&mut self) {
        self.in_flight.clear();
    }

    fn record(&mut self, session: Arc<Session>, now: ClockReading) {
        let activity = self.unconfirmed.entry(session.id);
        let activity = activity.or_insert_with(|| UnconfirmedActivity {
            session: session.clone(),
            since_ms: now.mono_ms,
            reported_ms: None,
        });
        activity.reported_ms = None;
    }

    /// Includes a session whose connection waits for its lease in the next renewal.
    pub(super) fn request(&mut self, session: Arc<Session>, now: ClockReading) {
        self.due.insert(session.id);
        self.record(session, now);
    }

    /// Includes all sessions that have been active in the next renewal.
    pub(super) fn request_active(&mut self, sessions: &Sessions, now: ClockReading) {
        for session in sessions.take_active() {
            if sessions.holds(&session) {
                self.record(session, now);
            }
        }
        self.due = self.unconfirmed.keys().copied().collect();
    }

    pub(super) fn is_renewing(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Starts a term with the sessions that were `kept` from the previous one. All of them are
    /// reported, because the leader knows only the timeout with which a session was created. An idle
    /// one is reported with the rest of its timeout: only its client's activity may extend it.
    pub(super) fn restart(&mut self, kept: Vec<Arc<Session>>, now: ClockReading) {
        let mut before = std::mem::take(self).unconfirmed;
        for session in kept.into_iter().filter(|session| !session.is_local()) {
            let activity = before.remove_entry(&session.id);
            if activity.is_some() || !session.lease.covers_activity() {
                self.unconfirmed.extend(activity);
                self.record(session, now);
                continue;
            }
            let idle_ms = now.mono_ms - session.lease.confirmed_ms();
            if let Ok(timeout_ms @ 1..) = (i64::from(session.timeout_ms()) - idle_ms).try_into() {
                self.idle.push(Touch {
                    session_id: session.id,
                    timeout_ms,
                });
            }
        }
    }

    /// Returns the sessions of the next renewal, if one is due. The caller must send it.
    pub(super) fn next_renewal(&mut self, now: ClockReading) -> Option<Vec<Touch>> {
        if self.in_flight.len() >= MAX_RENEWALS_IN_FLIGHT {
            return None;
        }
        let mut sessions = Vec::new();
        while sessions.len() < MAX_SESSIONS_PER_RENEWAL
            && let Some(session_id) = self.due.pop_first()
        {
            if let Some(activity) = self.unconfirmed.get_mut(&session_id) {
                activity.reported_ms.get_or_insert(now.mono_ms);
                sessions.push(Touch {
                    session_id,
                    timeout_ms: activity.session.timeout_ms(),
                });
            }
        }
        if sessions.is_empty() && self.idle.is_empty() {
            return None;
        }
        self.in_flight.push_back((now.mono_ms, sessions.clone()));
        let idle = (MAX_SESSIONS_PER_RENEWAL - sessions.len()).min(self.idle.len());
        sessions.extend(self.idle.drain(..idle));
        Some(sessions)
    }

    /// Grants the leases of the oldest renewal in flight, except for the `rejected` sessions. Returns
    /// `false` if none was in flight.
    pub(super) fn renewed(&mut self, pipeline: &mut Pipeline, rejected: &[Touch]) -> bool {
        let Some((sent_ms, sessions)) = self.in_flight.pop_front() else {
            return false;
        };
        let rejected: BTreeSet<i64> = rejected.iter().map(|it| it.session_id).collect();
        for Touch {
            session_id,
            timeout_ms,
        } in sessions
        {
            let Some(mut activity) = self.unconfirmed.remove(&session_id) else {
                continue;
            };
            let session = activity.session.clone();
            let is_renewed = !rejected.contains(&session_id) && !session.is_local();
            if is_renewed {
                // A reconnect may have granted a newer lease in the meantime.
                if sent_ms >= session.lease.confirmed_ms() {
                    pipeline.grant_lease(&session, timeout_ms, sent_ms);
                } else {
                    pipeline.wake_if_waiting(&session);
                }
                activity.since_ms = sent_ms;
            }
            // A connection that waits for a write does not read its client's pings.
            let is_waiting = session.waiting.load(Ordering::Relaxed) > 0;
            let is_covered = activity.reported_ms.is_some_and(|ms| ms <= sent_ms);
            let is_settled = is_renewed && is_covered && !is_waiting;
            if !is_settled && !session.is_local() && pipeline.shared.sessions.holds(&session) {
                self.unconfirmed.insert(session_id, activity);
            }
        }
        true
    }

    /// Disconnects the clients whose sessions may soon expire. Some clients trust an open connection
    /// for as long as they keep sending.
    pub(super) fn close_unconfirmed(&mut self, pipeline: &mut Pipeline, now: ClockReading) {
        if pipeline.shared.sessions.are_leases_waived()
            || without(PeerSafeguard::LeaseTimeoutCloses)
        {
            self.next_timeout_ms = None;
            return;
        }
        let (mut next_ms, mut overdue) = (i64::MAX, Vec::new());
        self.unconfirmed.retain(|_, activity| {
            if activity.session.is_local() {
                return false;
            }
            let due_ms = activity.session.lease.disconnect_ms(activity.since_ms);
            if due_ms <= now.mono_ms {
                overdue.extend(activity.session.handle());
            } else {
                next_ms = next_ms.min(due_ms);
            }
            due_ms > now.mono_ms
        });
        self.next_timeout_ms = (next_ms < i64::MAX).then_some(next_ms);
        overdue.retain(|handle| !handle.is_fenced());
        if overdue.is_empty() {
            return;
        }
        tracing::warn!(
            connections = overdue.len(),
            "connections closed: no quorum has confirmed their sessions in time"
        );
        let timeouts = &pipeline.shared.ensemble.failover.lease_timeouts;
        timeouts.fetch_add(overdue.len() as u64, Ordering::Relaxed);
        overdue
            .into_iter()
            .for_each(|handle| pipeline.disconnect(handle));
    }
}
