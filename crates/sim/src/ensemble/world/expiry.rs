//! Checks B2: a session without a client expires in bounded time, however unsteady the ensemble is.
//!
//! The client's last activity has 2T/3 to reach a leader, counted while no fault delays it. The
//! session must then expire within 4T/3 and two ticks of serving time, in which an established leader
//! runs and has a quorum. Both times are sampled from the simulated faults, never from the members'
//! own accounts.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::txn::{LogEntry, Txn, TxnHeader};
use zooid_proto::zxid::make;
use zooid_proto::{Jute, Reader};
use zooid_zab::Role;

use super::serving;
use super::{Event, Simulation};
use crate::ensemble::check::quorum::is_quorum;
use crate::ensemble::disk::PendingDiskOp;

const SAMPLES_PER_TICK: u64 = 8;

/// The silence of a session's client. All times are µs on the slowest clock.
#[derive(Default)]
struct Silence {
    /// The time that the last activity has had to reach a leader.
    reporting_us: u64,
    /// The serving time since then.
    serving_us: u64,
}

struct LiveSession {
    /// The longest timeout that its client has asked for.
    timeout_ms: i32,
    silence: Option<Silence>,
}

/// The state of the ensemble at one instant, or throughout the time between two.
#[derive(Clone, Copy, Default)]
struct Sample {
    is_serving: bool,
    /// Whether no member, link or disk holds anything up.
    is_prompt: bool,
}

/// The global sessions that have not ended.
#[derive(Default)]
pub(super) struct ExpiryChecker {
    sessions: BTreeMap<i64, LiveSession>,
    /// The epochs that a member has joined without knowing how long clients have been silent.
    uninformed_epochs: BTreeSet<i64>,
    /// The last sample, while the next one is scheduled.
    last: Option<Sample>,
}

impl ExpiryChecker {
    /// Records a committed transaction. Until now it was a pending write, which counts as activity.
    pub(super) fn commit(&mut self, entry: &LogEntry<'_>) {
        let id = entry.header.client_id;
        match entry.txn {
            Txn::CreateSession { timeout_ms } => {
                self.sessions.insert(
                    id,
                    LiveSession {
                        timeout_ms,
                        silence: None,
                    },
                );
            }
            Txn::CloseSession { .. } => {
                self.sessions.remove(&id);
            }
            _ => self.touch(id, 0),
        }
    }

    /// Records a client's activity, with the timeout that it asks for, or 0.
    pub(super) fn touch(&mut self, id: i64, timeout_ms: i32) {
        if let Some(session) = self.sessions.get_mut(&id) {
            (session.timeout_ms, session.silence) = (session.timeout_ms.max(timeout_ms), None);
        }
    }

    pub(super) fn clear(&mut self) {
        self.sessions.clear();
    }

    /// Discounts the current interval, in which a fault may begin and end unsampled.
    pub(super) fn interrupt(&mut self) {
        self.last = self.last.map(|_| Sample::default());
    }

    /// Restarts the count if the new leader of `epoch` cannot continue it.
    pub(super) fn establish(&mut self, epoch: i64) {
        if self.uninformed_epochs.remove(&epoch) {
            let silences = self
                .sessions
                .values_mut()
                .filter_map(|session| session.silence.as_mut());
            silences.for_each(|silence| silence.serving_us = 0);
        }
    }
}

impl Simulation {
    /// Records that a server takes part in establishing `epoch` under `leader`.
    pub(super) fn joins_epoch(&mut self, s: usize, leader: usize, epoch: i64) {
        let has_fast_failover = self.profile.has_fast_failover(&self.plan, leader);
        let process = self.process(s);
        let observes = matches!(process.role, Role::Observing { .. });
        process.knows_silences &= has_fast_failover && !observes;
        if !process.knows_silences && (!observes || self.would_vote(s)) {
            self.expiry.uninformed_epochs.insert(epoch);
        }
    }

    /// Starts sampling, because a session may be without a client.
    pub(super) fn watch_expiry(&mut self) {
        if self.expiry.last.is_none() {
            self.expiry.last = Some(Sample::default());
            self.after(self.sample_interval_us(), Event::ExpirySample);
        }
    }

    fn sample_interval_us(&self) -> u64 {
        self.plan.tick_ms * 1000 / SAMPLES_PER_TICK
    }

    /// Adds the last interval to the silence of each session without a client.
    pub(super) fn sample_expiry(&mut self) {
        let before = self.expiry.last.take().unwrap_or_default();
        let has_client = |id: i64| {
            self.clients.iter().any(|client| {
                client.connection.is_some() && client.session.is_some_and(|(own, _)| own == id)
            })
        };
        let ids = self.expiry.sessions.keys().copied();
        let abandoned: Vec<i64> = ids.filter(|id| !has_client(*id)).collect();
        if abandoned.is_empty() {
            return;
        }
        let now = self.sample();
        self.watch_expiry();
        self.expiry.last = Some(now);
        let interval = Sample {
            is_serving: before.is_serving && now.is_serving,
            is_prompt: before.is_prompt && now.is_prompt,
        };
        for id in abandoned {
            if self.has_unread_input(id) {
                self.expiry.touch(id, 0);
            } else if !self.has_proposal(id) {
                self.add_silence(id, interval);
            }
        }
    }

    fn add_silence(&mut self, id: i64, interval: Sample) {
        let slowest_ppm = self.plan.clocks.iter().fold(0, |min, ppm| min.min(*ppm));
        let elapsed_us = self.sample_interval_us() * (1_000_000 + slowest_ppm) as u64 / 1_000_000;
        let session = self
            .expiry
            .sessions
            .get_mut(&id)
            .expect("the session is live");
        let timeout_us = session.timeout_ms as u64 * 1000;
        let Some(silence) = &mut session.silence else {
            session.silence = Some(Silence::default());
            return;
        };
        if silence.reporting_us < timeout_us * 2 / 3 {
            silence.reporting_us += elapsed_us * u64::from(interval.is_prompt);
        } else if interval.is_serving {
            silence.serving_us += elapsed_us;
        }
        let limit_us = timeout_us * 4 / 3 + 2000 * self.plan.tick_ms;
        if silence.serving_us > limit_us {
            self.fail(format!("B2: session {id:x} is alive after {limit_us} us of serving time without a client; T is {timeout_us} us"));
        }
    }

    /// Whether the newest leader has proposed a write or the expiry of a session, and not committed it.
    fn has_proposal(&self, id: i64) -> bool {
        self.uncommitted
            .range(make(self.newest_epoch, 0)..)
            .any(|(_, txn)| {
                TxnHeader::read(&mut Reader::new(&txn.bytes))
                    .is_ok_and(|header| header.client_id == id)
            })
    }

    fn sample(&mut self) -> Sample {
        let (servers, epoch) = (&self.servers, self.newest_epoch);
        let delayed = self.delayed_learners();
        let is_prompt = delayed.is_empty()
            && servers.iter().all(|server| {
                let is_slow = |op: &PendingDiskOp| op.done_us > op.begins_us + self.plan.disk_us.1;
                server.paused == 0 && !server.disk.pending.iter().any(is_slow)
            });
        let serves = |s: usize| {
            servers[s].paused == 0
                && servers[s].process.as_ref().is_some_and(|process| {
                    serving(process.role) && process.term.epoch == epoch && !process.stopping
                })
        };
        let leader = self.epochs.leader(epoch).filter(|s| serves(*s));
        let leader = leader.and_then(|s| servers[s].process.as_ref());
        let is_serving = leader.is_some_and(|leader| {
            is_quorum(self.configurations.parsed(&leader.config), |id| {
                let s = id as usize - 1;
                serves(s) && !delayed.contains(&s)
            })
        });
        Sample {
            is_serving,
            is_prompt,
        }
    }
}
