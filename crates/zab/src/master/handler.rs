//! The state of one learner connection on a leader or an observer master.

use std::collections::VecDeque;
use std::sync::Arc;

use zooid_proto::Jute;
use zooid_proto::quorum::{ForwardedRequest, Limits, PacketDecoder, kind};
use zooid_proto::records::Id;
use zooid_proto::zxid::counter;

use crate::core::PeerContext;
use crate::core::deadlines::{DeadlineReceiver, DeadlineTable};
use crate::io::{Effect, LearnerRequest, Sid, SyncReport};

/// The most bytes that a learner may send before it is identified. Its first packet has about 50.
const MAX_GREETING_BYTES: usize = 4 << 10;

/// A learner's position in the protocol, as its master sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The learner has not sent FOLLOWERINFO or OBSERVERINFO yet.
    Unidentified,
    /// Another connection with the same server ID was active recently. This one waits for it to
    /// close or go quiet.
    Duplicate {
        /// The learner's `acceptedEpoch`.
        accepted: i64,
    },
    /// The learner is identified, and the master cannot send LEADERINFO yet.
    AwaitingEpoch,
    /// LEADERINFO was sent.
    AwaitingAckEpoch,
    /// ACKEPOCH was received, and the master cannot start the synchronisation yet.
    AwaitingSync {
        /// The learner's last zxid.
        position: i64,
    },
    /// The missing history and NEWLEADER were sent.
    Syncing,
    /// The learner has acknowledged NEWLEADER. UPTODATE waits for a quorum to do the same.
    Synced,
    /// UPTODATE was sent.
    UpToDate,
}

/// How much of the data for a learner that is catching up has been sent.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// The bytes that the connection had taken at the last report.
    sent: u64,
    /// A position at or after the packet that the learner must answer next. Later bytes are no
    /// progress, because the connection of a hung learner takes pings and proposals too.
    end: Option<u64>,
}

impl CatchUp {
    /// Records a report of the driver, and returns whether it shows progress.
    pub(crate) fn advance(&mut self, sent: u64, unsent: Option<u64>) -> bool {
        let before = std::mem::replace(&mut self.sent, sent);
        let has_progressed = before < sent && self.end.is_none_or(|end| before < end);
        self.end = self.end.or(unsent.map(|unsent| sent + unsent));
        has_progressed
    }

    /// Includes everything that is queued by the next report.
    pub(crate) fn extend(&mut self) {
        self.end = None;
    }
}

/// One learner connection (`LearnerHandler` in Java).
#[derive(Debug)]
pub(crate) struct LearnerHandler {
    /// The learner's server ID. It is meaningless while the stage is `Unidentified`.
    pub(crate) sid: Sid,
    /// Whether the learner receives INFORM instead of PROPOSAL and COMMIT.
    pub(crate) observer: bool,
    /// Whether a snapshot would disconnect clients of the learner.
    pub(crate) holds_clients: bool,
    pub(crate) stage: Stage,
    /// The number of bytes received while unidentified, and the first four of them.
    greeting: (usize, [u8; 4]),
    /// `None` while the master handles packets that borrow from it.
    pub(crate) decoder: Option<PacketDecoder>,
    /// When the last packet arrived.
    pub(crate) last_received: u64,
    /// `Some` from the start of the synchronisation until the learner answers UPTODATE.
    pub(crate) catch_up: Option<CatchUp>,
    /// When the learner last made progress in catching up. This is no proof of contact.
    pub(crate) last_progress: u64,
    /// The last tick of the master at which the learner counts as responsive.
    pub(crate) deadline_tick: u64,
    /// The zxids of unacknowledged proposals, each with the time at which it was sent.
    pub(crate) unacked: VecDeque<(i64, u64)>,
    /// The last proposal that the learner acknowledged before NEWLEADER (ZOOKEEPER-4685).
    pub(crate) early_ack: Option<i64>,
    /// The highest acknowledged zxid.
    pub(crate) acked: i64,
    /// The zxid of the last LOGGED that it was sent, or `None` if it has asked for none.
    pub(crate) announced_logged: Option<i64>,
    /// Whether it has sent REQUEST_LOGGED, which acknowledges its log.
    pub(crate) has_acknowledged_log: bool,
    /// The last confirmation round that the learner has answered.
    pub(crate) answered_round: i64,
    /// `Some` if the learner keeps session deadlines, which it shows by sending its own.
    pub(crate) deadline_receiver: Option<DeadlineReceiver>,
    /// The learner's session deadlines, until discovery ends.
    pub(crate) deadlines: Option<DeadlineTable>,
    /// The start time and the report of the synchronisation in progress.
    pub(crate) sync: Option<(u64, SyncReport)>,
    /// The number of packets received since the learner was identified.
    pub(crate) received: u64,
    /// How many of those packets were client requests.
    pub(crate) requests: u64,
}

impl LearnerHandler {
    pub(crate) fn new(now: u64, deadline_tick: u64, limits: Limits) -> LearnerHandler {
        LearnerHandler {
            sid: 0,
            observer: false,
            holds_clients: false,
            stage: Stage::Unidentified,
            greeting: (0, [0; 4]),
            decoder: Some(PacketDecoder::new(limits)),
            last_received: now,
            catch_up: None,
            last_progress: now,
            deadline_tick,
            unacked: VecDeque::new(),
            early_ack: None,
            acked: 0,
            announced_logged: None,
            has_acknowledged_log: false,
            answered_round: 0,
            deadline_receiver: None,
            deadlines: None,
            sync: None,
            received: 0,
            requests: 0,
        }
    }

    /// Checks that the first bytes can be FOLLOWERINFO or OBSERVERINFO. This rejects a client on
    /// the wrong port at once, instead of after a timeout.
    pub(crate) fn check_greeting(&mut self, bytes: &[u8]) -> Result<(), String> {
        let (length, first) = &mut self.greeting;
        for byte in bytes {
            if let Some(slot) = first.get_mut(*length) {
                *slot = *byte;
            }
            *length += 1;
        }
        let number = i32::from_be_bytes(*first);
        if *length >= first.len() && !matches!(number, kind::FOLLOWER_INFO | kind::OBSERVER_INFO) {
            return Err(format!(
                "not a follower or observer: its first packet has type {number}"
            ));
        }
        if *length > MAX_GREETING_BYTES {
            return Err(format!("it sent {length} bytes before identifying itself"));
        }
        Ok(())
    }

    /// Whether the learner's server ID is known and belongs to this connection.
    pub(crate) fn is_identified(&self) -> bool {
        !matches!(self.stage, Stage::Unidentified | Stage::Duplicate { .. })
    }

    /// Whether new proposals and commits are sent to the learner.
    pub(crate) fn is_forwarding(&self) -> bool {
        matches!(self.stage, Stage::Syncing | Stage::Synced | Stage::UpToDate)
    }

    /// Whether the learner has the epoch's initial history.
    pub(crate) fn is_synced(&self) -> bool {
        matches!(self.stage, Stage::Synced | Stage::UpToDate)
    }

    /// Whether the learner has left a proposal unacknowledged for `syncLimit`. A learner with a
    /// stalled disk still answers pings.
    pub(crate) fn is_stalled(&self, core: &PeerContext) -> bool {
        let is_overdue = |&(_, sent): &(i64, u64)| {
            core.now > sent.max(self.last_progress) + core.ticks(core.params.sync_limit)
        };
        self.stage == Stage::UpToDate && self.unacked.front().is_some_and(is_overdue)
    }

    /// The read timeout in ticks. It is longer before UPTODATE, because Java is silent while it
    /// stores a snapshot.
    pub(crate) fn timeout_ticks(&self, init_limit: u64, sync_limit: u64) -> u64 {
        if self.stage == Stage::UpToDate {
            sync_limit
        } else {
            init_limit
        }
    }

    /// Counts an ACK as progress while the learner is catching up.
    pub(crate) fn record_ack(&mut self, zxid: i64, now: u64) {
        if self.catch_up.is_some() {
            self.last_progress = now;
            if self.stage == Stage::UpToDate && counter(zxid) == 0 {
                self.catch_up = None;
            }
        }
    }

    /// Reports the synchronisation as complete.
    pub(crate) fn finish_sync(&mut self, core: &mut PeerContext) {
        self.report(true, core);
    }

    /// Reports the synchronisation, if one is in progress, as failed.
    pub(crate) fn abort_sync(&mut self, core: &mut PeerContext) {
        self.report(false, core);
    }

    fn report(&mut self, done: bool, core: &mut PeerContext) {
        if let Some((since, report)) = self.sync.take() {
            let ms = core.now - since;
            core.out
                .push(Effect::BroughtUp(SyncReport { ms, done, ..report }));
        }
    }

    /// Records an ACK, which also covers all earlier proposals.
    pub(crate) fn acknowledged(&mut self, zxid: i64) {
        self.acked = self.acked.max(zxid);
        while self.unacked.front().is_some_and(|sent| sent.0 <= zxid) {
            self.unacked.pop_front();
        }
    }
}

/// Converts a request from its wire form to the one that the state machine takes. Consecutive
/// requests mostly come from one client, so they share the identities in `last`.
pub(crate) fn to_forwarded(
    request: ForwardedRequest<'_>,
    last: &mut Arc<[Id<'static>]>,
) -> LearnerRequest {
    let identities = request.authinfo.unwrap_or_default();
    if identities[..] != last[..] {
        *last = identities.into_iter().map(Jute::into_owned).collect();
    }
    LearnerRequest {
        session: request.session_id,
        cxid: request.cxid,
        op: request.op,
        body: request.body.into_owned(),
        identities: last.clone(),
    }
}
