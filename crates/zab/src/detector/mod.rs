//! Tracks which members this one can exchange messages with, from heartbeats on the election
//! connections.
//!
//! The detector only gathers evidence; `peer::monitor` acts on it. A wrong suspicion can cost an
//! election, but never a transaction, because discovery validates every leader.

mod disk;
mod heartbeat;
mod timing;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use disk::DiskMonitor;
use heartbeat::Heartbeat;
pub(crate) use heartbeat::{
    HEARTBEAT_BYTES, Report, Standing, VoterBits, after_announcement, announce, is_announcement,
    is_heartbeat,
};
use timing::Timing;

use crate::boot::PeerSettings;
use crate::io::Sid;
use crate::mutations::DetectorSafeguard;

const HEARTBEAT_INTERVAL_MS: u64 = 100;

/// The suspicion timeout is at least this many round trips.
const MIN_ROUND_TRIPS: u64 = 5;

/// The most that one sample adds to the round-trip estimate. Heartbeats that were held up by a
/// pause or a partition must not inflate it.
const MAX_ROUND_TRIP_STEP_MS: u64 = 5;

/// A heartbeat is late once the previous one is this old.
const LATE_HEARTBEAT_MS: u64 = 250;

/// Whether a member sends heartbeats. The answer outlives the connection, because a frozen member's
/// kernel still accepts new ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Support {
    /// The member has sent nothing yet.
    #[default]
    Unknown,
    /// Java, or a member without fast failover.
    None,
    Heartbeats,
}

/// The state of the current election connection to a member.
#[derive(Debug, Default)]
struct Link {
    /// Whether the member has announced heartbeats on this connection. It gets none before that,
    /// since it may have been replaced by Java.
    has_announced: bool,
    /// Whether this server has sent its own announcement.
    is_informed: bool,
    last_frame: u64,
    /// The member's clock in its last heartbeat, and the arrival time.
    last_heartbeat: Option<(u64, u64)>,
    report: Option<Report>,
    /// Whether the member's last heartbeat was a busy one.
    is_busy: bool,
    last_sent: Option<Heartbeat>,
}

#[derive(Debug, Default)]
struct Remote {
    support: Support,
    link: Option<Link>,
    /// When bytes last arrived from the member, on any connection.
    last_heard: u64,
    /// When messages last flowed in both directions.
    last_contact: u64,
    /// Whether the member's last heartbeat said that it misses this server's.
    misses_heartbeats: bool,
    round_trip_ms: Option<u64>,
    /// The timeout that the member asks for.
    timeout_ms: u64,
    /// The result of the last [`FailureDetector::update`].
    was_suspected: bool,
    /// When the member was last found to be suspected.
    last_suspected: Option<u64>,
}

impl Remote {
    fn heard(&mut self, at: u64) {
        self.last_heard = self.last_heard.max(at);
        if !self.misses_heartbeats {
            self.last_contact = self.last_contact.max(at);
        }
    }

    fn timeout_ms(&self, timing: &Timing) -> u64 {
        let round_trip_ms = self
            .round_trip_ms
            .filter(|_| DetectorSafeguard::RoundTripScaling.applies());
        let network_ms = round_trip_ms.unwrap_or(0).saturating_mul(MIN_ROUND_TRIPS);
        let wanted_ms = self.timeout_ms.max(network_ms).min(timing.max_timeout_ms());
        timing.timeout_ms().max(wanted_ms)
    }

    /// A member without heartbeats is presumed to be in contact while it is connected.
    fn silence_ms(&self, timing: &Timing) -> u64 {
        match self.support != Support::Heartbeats && self.link.is_some() {
            true => 0,
            false => timing.now().saturating_sub(self.last_contact),
        }
    }

    fn is_silent_for(&self, timeouts: u64, timing: &Timing) -> bool {
        self.silence_ms(timing) >= timeouts * self.timeout_ms(timing)
            && DetectorSafeguard::Suspicion.applies()
    }

    fn is_suspected(&self, timing: &Timing) -> bool {
        self.support == Support::Heartbeats && self.is_silent_for(1, timing)
    }
}

/// What this member knows about the liveness of the others. It stays empty unless it is enabled.
#[derive(Debug)]
pub(crate) struct FailureDetector {
    is_enabled: bool,
    sync_limit_ms: u64,
    pub(crate) timing: Timing,
    remotes: BTreeMap<Sid, Remote>,
    /// Set when evidence has changed that the peer must evaluate before the next timer.
    has_news: bool,
    next_heartbeat: u64,
    /// The standing in the last heartbeats.
    sent: Standing,
}

impl FailureDetector {
    pub(crate) fn new(params: &PeerSettings) -> FailureDetector {
        let sync_limit_ms = params.tick_ms.saturating_mul(params.sync_limit);
        FailureDetector {
            is_enabled: false,
            sync_limit_ms,
            timing: Timing::new(sync_limit_ms),
            remotes: BTreeMap::new(),
            has_news: false,
            next_heartbeat: 0,
            sent: Standing::default(),
        }
    }

    /// Call this before the first input.
    pub(crate) fn set_enabled(&mut self, is_enabled: bool) {
        (self.is_enabled, self.has_news) = (is_enabled, true);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(crate) fn request_update(&mut self) {
        self.has_news = true;
    }

    #[inline]
    pub(crate) fn needs_update(&self, driver_ms: u64) -> bool {
        let is_due = || self.timing.next_timeout().is_some_and(|at| driver_ms >= at);
        self.is_enabled && (self.has_news || is_due())
    }

    /// Starts to track a member, whose silence counts from now.
    fn track(&mut self, sid: Sid) -> &mut Remote {
        let now = self.timing.now();
        self.remotes.entry(sid).or_insert_with(|| Remote {
            last_heard: now,
            last_contact: now,
            ..Remote::default()
        })
    }

    pub(crate) fn link_up(&mut self, sid: Sid) {
        let remote = self.track(sid);
        remote.link = Some(Link::default());
        remote.misses_heartbeats = false;
        self.has_news = true;
    }

    /// Records a notification, and whether it carried the announcement.
    pub(crate) fn on_notification(&mut self, sid: Sid, announces: bool) {
        let now = self.timing.now();
        let remote = self.track(sid);
        remote.heard(now);
        remote.support = match announces {
            true => Support::Heartbeats,
            false => Support::None,
        };
        let mut is_new = false;
        if let Some(link) = &mut remote.link {
            link.last_frame = now;
            is_new = !std::mem::replace(&mut link.has_announced, announces) && announces;
        }
        if is_new {
            self.next_heartbeat = now;
        }
        self.has_news = true;
    }

    /// Records a heartbeat. Returns `false` if it is malformed.
    pub(crate) fn on_heartbeat(&mut self, sid: Sid, body: &[u8]) -> bool {
        let Some(heartbeat) = Heartbeat::read(body) else {
            return false;
        };
        if !self.link(sid).is_some_and(|link| link.has_announced) {
            self.on_notification(sid, true);
        }
        let now = self.timing.now();
        // The sender normally misses up to one interval, and also this server's own pause.
        let expected_ms = HEARTBEAT_INTERVAL_MS + self.timing.recent_pause_ms();
        let missed_ms = heartbeat.silence_ms.saturating_sub(expected_ms);
        let remote = self.track(sid);
        remote.misses_heartbeats =
            missed_ms >= HEARTBEAT_INTERVAL_MS && DetectorSafeguard::TwoWayContact.applies();
        remote.heard(now);
        if remote.misses_heartbeats {
            remote.last_contact = now.saturating_sub(missed_ms);
        }
        remote.timeout_ms = heartbeat.timeout_ms;
        if let Some(sample) = heartbeat.echo_ms.map(|echo| now.saturating_sub(echo)) {
            let limit = remote.round_trip_ms.map(|ms| ms + MAX_ROUND_TRIP_STEP_MS);
            remote.round_trip_ms = Some(limit.map_or(sample, |limit| limit.min(sample)));
        }
        let mut has_news = remote.was_suspected || remote.misses_heartbeats;
        if let Some(link) = &mut remote.link {
            link.last_frame = now;
            link.last_heartbeat = Some((heartbeat.sent_ms, now));
            link.is_busy = heartbeat.is_busy;
            let previous = link.report.replace(heartbeat.report);
            has_news |= previous.is_none_or(|old| old.standing != heartbeat.report.standing);
        }
        self.has_news |= has_news;
        true
    }

    /// Records that a quorum connection to `sid` is open and last delivered bytes at `driver_ms`.
    pub(crate) fn on_quorum_traffic(&mut self, sid: Sid, driver_ms: u64) {
        let (now, at) = (self.timing.now(), self.timing.to_local(driver_ms));
        if let Some(remote) = self.remotes.get_mut(&sid) {
            remote.heard(match remote.support {
                Support::Heartbeats => at.min(now),
                Support::Unknown | Support::None => now,
            });
        }
    }

    /// Records that the announcement was sent to `sid`.
    pub(crate) fn on_informed(&mut self, sid: Sid) {
        if let Some(link) = &mut self.track(sid).link {
            link.is_informed = true;
        }
    }

    /// Brings the suspicions up to date. Returns whether a suspected member is in contact again.
    pub(crate) fn update(
        &mut self,
        voters: impl Iterator<Item = Sid>,
        is_connected: impl Fn(Sid) -> bool,
        is_member: impl Fn(Sid) -> bool,
    ) -> bool {
        self.has_news = false;
        for sid in voters {
            self.track(sid);
        }
        let (timing, mut has_recovered) = (&self.timing, false);
        self.remotes.retain(|&sid, remote| {
            if !is_connected(sid)
                && remote.link.take().is_some()
                && remote.support != Support::Heartbeats
            {
                remote.heard(timing.now());
            }
            let is_suspected = remote.is_suspected(timing);
            has_recovered |= remote.was_suspected && !is_suspected;
            remote.was_suspected = is_suspected;
            if is_suspected {
                remote.last_suspected = Some(timing.now());
            }
            remote.link.is_some() || is_member(sid)
        });
        has_recovered
    }

    /// Whether the periodic heartbeats are due.
    pub(crate) fn is_heartbeat_due(&self) -> bool {
        self.timing.now() >= self.next_heartbeat
    }

    /// Passes the heartbeats that are due to `send`, and schedules the next update.
    pub(crate) fn send_heartbeats(&mut self, report: Report, mut send: impl FnMut(Sid, Vec<u8>)) {
        let now = self.timing.now();
        if self.is_heartbeat_due() || report.standing != self.sent {
            (self.next_heartbeat, self.sent) = (now + HEARTBEAT_INTERVAL_MS, report.standing);
            for (&sid, remote) in &mut self.remotes {
                let Some(link) = remote.link.as_mut().filter(|link| link.has_announced) else {
                    continue;
                };
                link.is_informed = true;
                let heartbeat = Heartbeat {
                    sent_ms: now,
                    echo_ms: link
                        .last_heartbeat
                        .map(|(sent, arrived)| sent + (now - arrived)),
                    silence_ms: now - remote.last_heard,
                    timeout_ms: self.timing.timeout_ms(),
                    is_busy: false,
                    report,
                };
                link.last_sent = Some(heartbeat);
                send(sid, heartbeat.frame());
            }
        }
        let deadlines = self.remotes.values().flat_map(|remote| {
            let timeout_ms = remote.timeout_ms(&self.timing);
            [1, 2].map(|timeouts| remote.last_contact + timeouts * timeout_ms)
        });
        let next = deadlines
            .filter(|&at| at > now)
            .fold(self.next_heartbeat, u64::min);
        self.timing.schedule(next);
    }

    /// The last heartbeat to each connected member, in a form that can be repeated.
    pub(crate) fn busy_heartbeats(&self) -> impl Iterator<Item = (Sid, Vec<u8>)> {
        self.remotes.iter().filter_map(|(&sid, remote)| {
            let heartbeat = Heartbeat {
                // An old echo would inflate the round-trip estimate.
                echo_ms: None,
                is_busy: true,
                ..remote.link.as_ref()?.last_sent?
            };
            Some((sid, heartbeat.frame()))
        })
    }

    /// Whether `sid` is alive, but handles no messages at present.
    pub(crate) fn is_busy(&self, sid: Sid) -> bool {
        self.link(sid).is_some_and(|link| link.is_busy)
    }

    fn link(&self, sid: Sid) -> Option<&Link> {
        self.remotes.get(&sid)?.link.as_ref()
    }

    fn has(&self, sid: Sid, predicate: impl FnOnce(&Remote) -> bool) -> bool {
        self.remotes.get(&sid).is_some_and(predicate)
    }

    fn select(&self, predicate: impl Fn(&Remote) -> bool) -> BTreeSet<Sid> {
        let selected = self.remotes.iter().filter(|(_, remote)| predicate(remote));
        selected.map(|(&sid, _)| sid).collect()
    }

    pub(crate) fn sends_heartbeats(&self, sid: Sid) -> bool {
        self.has(sid, |remote| remote.support == Support::Heartbeats)
    }

    /// Whether `sid` is known to send no heartbeats.
    pub(crate) fn lacks_heartbeats(&self, sid: Sid) -> bool {
        self.has(sid, |remote| remote.support == Support::None)
    }

    /// Whether `sid` sends heartbeats and has been out of contact for the timeout.
    pub(crate) fn is_suspected(&self, sid: Sid) -> bool {
        self.has(sid, |remote| remote.is_suspected(&self.timing))
    }

    /// Whether `sid` has been out of contact for this many timeouts. Unlike suspicion, this also
    /// applies to a disconnected member that sends no heartbeats.
    pub(crate) fn is_silent_for(&self, sid: Sid, timeouts: u64) -> bool {
        self.has(sid, |remote| remote.is_silent_for(timeouts, &self.timing))
    }

    /// Whether `sid` has been suspected at any time after `driver_ms`.
    pub(crate) fn was_suspected_after(&self, sid: Sid, driver_ms: u64) -> bool {
        let since = self.timing.to_local(driver_ms);
        self.has(sid, |remote| {
            remote.last_suspected.is_some_and(|at| at > since)
        })
    }

    /// Whether heartbeats from or to `sid` are late.
    pub(crate) fn is_late(&self, sid: Sid) -> bool {
        let is_recent = |link: &Link| self.timing.now() < link.last_frame + LATE_HEARTBEAT_MS;
        self.has(sid, |remote| {
            remote.support == Support::Heartbeats
                && (remote.misses_heartbeats || !remote.link.as_ref().is_some_and(is_recent))
        })
    }

    pub(crate) fn silence_ms(&self, sid: Sid) -> u64 {
        self.remotes
            .get(&sid)
            .map_or(0, |remote| remote.silence_ms(&self.timing))
    }

    /// The last report of `sid`, unless it is suspected or disconnected.
    pub(crate) fn report(&self, sid: Sid) -> Option<&Report> {
        self.link(sid)?
            .report
            .as_ref()
            .filter(|_| !self.is_suspected(sid))
    }

    /// Like [`FailureDetector::report`], but only while heartbeats arrive. Traffic on the quorum
    /// connection prevents suspicion, and does not renew the report.
    pub(crate) fn current_report(&self, sid: Sid) -> Option<&Report> {
        let (_, arrived) = self.link(sid)?.last_heartbeat?;
        let timeout_ms = self.remotes.get(&sid)?.timeout_ms(&self.timing);
        let timeout_ms = timeout_ms.min(self.sync_limit_ms.max(LATE_HEARTBEAT_MS));
        self.report(sid)
            .filter(|_| self.timing.now() < arrived + timeout_ms)
    }

    /// The members that have a [`FailureDetector::current_report`].
    pub(crate) fn current_reports(&self) -> impl Iterator<Item = (Sid, &Report)> {
        let sids = self.remotes.keys();
        sids.filter_map(|&sid| Some((sid, self.current_report(sid)?)))
    }

    /// The timeout that this member asks for. No link has a shorter one.
    pub(crate) fn own_timeout_ms(&self) -> u64 {
        self.timing.timeout_ms()
    }

    /// The longest suspicion timeout toward any of `sids`.
    pub(crate) fn timeout_ms(&self, sids: &BTreeSet<Sid>) -> u64 {
        let remotes = sids.iter().filter_map(|sid| self.remotes.get(sid));
        let timeouts = remotes.map(|remote| remote.timeout_ms(&self.timing));
        timeouts.fold(self.timing.timeout_ms(), u64::max)
    }

    /// The members whose connection has carried heartbeats and then stopped for two timeouts. A new
    /// connection is never replaced, so none pile up in front of a frozen member.
    pub(crate) fn stalled_links(&self) -> BTreeSet<Sid> {
        self.select(|remote| {
            remote.link.as_ref().is_some_and(|link| {
                let deadline = link.last_frame + 2 * remote.timeout_ms(&self.timing);
                link.has_announced && self.timing.now() >= deadline
            })
        })
    }

    /// The suspected members that have no connection.
    pub(crate) fn missing_links(&self) -> BTreeSet<Sid> {
        self.select(|remote| remote.was_suspected && remote.link.is_none())
    }

    /// The connected members that have not been sent the announcement.
    pub(crate) fn uninformed_links(&self) -> BTreeSet<Sid> {
        self.select(|remote| remote.link.as_ref().is_some_and(|link| !link.is_informed))
    }
}
