//! Renews the [leases](crate::link::lease) of this server's clients, and disconnects those whose
//! lease cannot be renewed.

use super::ServerCore;
use super::learner::LeaderRequest;
use crate::service::ServingMode;
use crate::sessions::{Session, SessionOwner};
use crate::time::ClockReading;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::quorum::Touch;
use zooid_zab::ConnId;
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
    /// When the renewal that follows all of the activity was sent, if there is one.
    reported_ms: Option<i64>,
}

impl LeaseRenewals {
    /// When [`ServerCore::close_unconfirmed`] is next due, monotonic ms.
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
}

impl ServerCore {
    /// Renews the lease of a connection that waits for it.
    pub(crate) fn request_renewal(&mut self, session: Arc<Session>, now: ClockReading) {
        // The request may be left over from an earlier term.
        if !self.has_fast_failover() || !self.shared.sessions.holds(&session) {
            return;
        }
        let waits = &self.shared.ensemble.failover.lease_waits;
        waits.fetch_add(1, Ordering::Relaxed);
        self.leases.due.insert(session.id);
        self.leases.record(session, now);
        self.send_renewal(now);
    }

    /// Renews the leases of all sessions that have been active, so that a busy client never waits.
    pub(crate) fn renew_active(&mut self, now: ClockReading) {
        for session in self.shared.sessions.take_active() {
            if self.shared.sessions.holds(&session) {
                self.leases.record(session, now);
            }
        }
        self.leases.due = self.leases.unconfirmed.keys().copied().collect();
        if self.leases.in_flight.is_empty() {
            self.send_renewal(now);
        }
    }

    /// Starts a term with the sessions that were `kept` from the previous one. All of them are
    /// reported, because the leader knows only the timeout with which a session was created. An idle
    /// one is reported with the rest of its timeout: only its client's activity may extend it.
    pub(super) fn restart_renewals(&mut self, kept: Vec<Arc<Session>>, now: ClockReading) {
        let mut before = std::mem::take(&mut self.leases).unconfirmed;
        for session in kept.into_iter().filter(|session| !session.is_local()) {
            let activity = before.remove_entry(&session.id);
            if activity.is_some() || !session.lease.covers_activity() {
                self.leases.unconfirmed.extend(activity);
                self.leases.record(session, now);
                continue;
            }
            let idle_ms = now.mono_ms - session.lease.confirmed_ms();
            if let Ok(timeout_ms @ 1..) = (i64::from(session.timeout_ms()) - idle_ms).try_into() {
                self.leases.idle.push(Touch {
                    session_id: session.id,
                    timeout_ms,
                });
            }
        }
    }

    fn send_renewal(&mut self, now: ClockReading) {
        let leases = &mut self.leases;
        if leases.in_flight.len() >= MAX_RENEWALS_IN_FLIGHT
            || self.shared.service() == ServingMode::Nothing
        {
            return;
        }
        let mut sessions = Vec::new();
        while sessions.len() < MAX_SESSIONS_PER_RENEWAL
            && let Some(session_id) = leases.due.pop_first()
        {
            if let Some(activity) = leases.unconfirmed.get_mut(&session_id) {
                activity.reported_ms = Some(now.mono_ms);
                sessions.push(Touch {
                    session_id,
                    timeout_ms: activity.session.timeout_ms(),
                });
            }
        }
        if !sessions.is_empty() || !leases.idle.is_empty() {
            leases.in_flight.push_back((now.mono_ms, sessions.clone()));
            let idle = (MAX_SESSIONS_PER_RENEWAL - sessions.len()).min(leases.idle.len());
            sessions.extend(leases.idle.drain(..idle));
            (self.leader_requests.requests).push(LeaderRequest::Renew(sessions));
        }
    }

    /// On a leader, extends sessions for the member on `conn`. Returns those that are ending.
    pub(crate) fn extend_sessions(
        &mut self,
        conn: ConnId,
        mut sessions: Vec<Touch>,
        now: ClockReading,
    ) -> Vec<Touch> {
        let from = match conn {
            ConnId::LOCAL => SessionOwner::Here,
            learner => SessionOwner::Learner(learner.0),
        };
        if self.shared.service() == ServingMode::Leader {
            sessions.retain(|it| {
                let is_renewed =
                    (self.shared.sessions).renew(it.session_id, it.timeout_ms, from, now);
                if is_renewed {
                    self.extend_deadline(it.session_id, it.timeout_ms);
                }
                !is_renewed
            });
        }
        sessions
    }

    /// Grants the leases of the oldest renewal in flight, except for the `rejected` sessions.
    pub(crate) fn renewed(&mut self, rejected: &[Touch], now: ClockReading) {
        let Some((sent_ms, sessions)) = self.leases.in_flight.pop_front() else {
            return;
        };
        let rejected: BTreeSet<i64> = rejected.iter().map(|it| it.session_id).collect();
        for Touch {
            session_id,
            timeout_ms,
        } in sessions
        {
            let Some(mut activity) = self.leases.unconfirmed.remove(&session_id) else {
                continue;
            };
            let session = activity.session.clone();
            let is_renewed = !rejected.contains(&session_id) && !session.is_local();
            if is_renewed {
                // A reconnect may have granted a newer lease in the meantime.
                if sent_ms >= session.lease.confirmed_ms() {
                    self.grant_lease(&session, timeout_ms, sent_ms);
                } else {
                    self.wake_if_waiting(&session);
                }
                activity.since_ms = sent_ms;
            }
            // A connection that waits for a write does not read its client's pings.
            let is_waiting = session.waiting.load(Ordering::Relaxed) > 0;
            let is_settled = is_renewed && activity.reported_ms == Some(sent_ms) && !is_waiting;
            if !is_settled && !session.is_local() && self.shared.sessions.holds(&session) {
                self.leases.unconfirmed.insert(session_id, activity);
            }
        }
        self.send_renewal(now);
    }

    /// Grants a lease from `confirmed_ms`. The leader has extended the session by `timeout_ms`, but a
    /// new leader would use the timeout in the tree, so the shorter one counts.
    pub(super) fn grant_lease(&mut self, session: &Session, timeout_ms: i32, confirmed_ms: i64) {
        let stored_ms = self.shared.tree.read().sessions().get(&session.id).copied();
        let timeout_ms = timeout_ms.min(stored_ms.unwrap_or(timeout_ms));
        session.lease.grant(confirmed_ms, timeout_ms);
        self.wake_if_waiting(session);
    }

    fn wake_if_waiting(&mut self, session: &Session) {
        if session.lease.take_request() {
            self.woken.extend(session.link());
        }
    }

    /// Disconnects the clients whose sessions may soon expire. Some clients trust an open connection
    /// for as long as they keep sending.
    pub(super) fn close_unconfirmed(&mut self, now: ClockReading) {
        if self.shared.sessions.are_leases_waived() || without(PeerSafeguard::LeaseTimeoutCloses) {
            self.leases.next_timeout_ms = None;
            return;
        }
        let (mut next_ms, mut overdue) = (i64::MAX, Vec::new());
        self.leases.unconfirmed.retain(|_, activity| {
            if activity.session.is_local() {
                return false;
            }
            let due_ms = activity.session.lease.disconnect_ms(activity.since_ms);
            if due_ms <= now.mono_ms {
                overdue.extend(activity.session.link());
            } else {
                next_ms = next_ms.min(due_ms);
            }
            due_ms > now.mono_ms
        });
        self.leases.next_timeout_ms = (next_ms < i64::MAX).then_some(next_ms);
        overdue.retain(|link| !link.is_fenced());
        if overdue.is_empty() {
            return;
        }
        tracing::warn!(
            connections = overdue.len(),
            "connections closed: no quorum has confirmed their sessions in time"
        );
        let timeouts = &self.shared.ensemble.failover.lease_timeouts;
        timeouts.fetch_add(overdue.len() as u64, Ordering::Relaxed);
        overdue.into_iter().for_each(|link| self.disconnect(link));
    }
}
