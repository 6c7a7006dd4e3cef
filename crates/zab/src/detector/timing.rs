//! The detector's clock, which stops while this member does not run, and its adaptive timeout.

use crate::mutations::DetectorSafeguard;

/// The suspicion timeout on a fast network and an idle machine. One lost TCP segment delays a
/// heartbeat by 200 ms.
const MIN_TIMEOUT_MS: u64 = 500;

/// A timer that fires later than this indicates that the member did not run.
const MAX_TIMER_SLACK_MS: u64 = 50;

/// A pause up to this length indicates an overloaded machine, on which more will follow. A longer
/// one is a freeze or a suspension, and predicts nothing.
const MAX_OVERLOAD_PAUSE_MS: u64 = 2_500;

/// A pause adds this multiple of its length to the timeout, up to `MAX_MARGIN_MS`, for
/// `MARGIN_DURATION_MS`.
const MARGIN_FACTOR: u64 = 3;
const MAX_MARGIN_MS: u64 = 1_500;
const MARGIN_DURATION_MS: u64 = 15_000;

/// The time without a false suspicion after which the timeout is halved again.
const BACKOFF_DECAY_MS: u64 = 600_000;

#[derive(Debug)]
pub(crate) struct Timing {
    /// The driver's time minus `paused_ms`. All times in the detector use this clock.
    now: u64,
    paused_ms: u64,
    /// When the detector has asked to run next. `None` before its first run.
    due: Option<u64>,
    /// The length and the end of the last pause.
    last_pause: (u64, u64),
    /// Set by a pause longer than the timeout.
    has_overslept: bool,
    margin_ms: u64,
    margin_until: u64,
    /// The timeout without the margin. It doubles with each false suspicion.
    base_ms: u64,
    base_changed_at: u64,
    /// The number of roles that suspicion has ended since this member last served.
    aborted_roles: u32,
    min_base_ms: u64,
    max_base_ms: u64,
}

impl Timing {
    pub(super) fn new(sync_limit_ms: u64) -> Timing {
        Timing {
            now: 0,
            paused_ms: 0,
            due: None,
            last_pause: (0, 0),
            has_overslept: false,
            margin_ms: 0,
            margin_until: 0,
            base_ms: MIN_TIMEOUT_MS,
            base_changed_at: 0,
            aborted_roles: 0,
            min_base_ms: MIN_TIMEOUT_MS,
            max_base_ms: sync_limit_ms.max(MIN_TIMEOUT_MS),
        }
    }

    /// Raises the shortest timeout, up to `syncLimit`.
    pub(crate) fn set_min_timeout(&mut self, ms: u64) {
        self.min_base_ms = ms.clamp(MIN_TIMEOUT_MS, self.max_base_ms);
        self.set_base(self.min_base_ms);
    }

    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    /// Converts a time of the driver. One before the last pause appears older than it is.
    pub(super) fn to_local(&self, driver_ms: u64) -> u64 {
        driver_ms.saturating_sub(self.paused_ms)
    }

    /// Advances the clock to the driver's time. It stops at the due time if that was missed, so the
    /// bytes that arrived meanwhile are read before any member counts as silent.
    pub(crate) fn advance(&mut self, driver_ms: u64) {
        let mut now = self.to_local(driver_ms).max(self.now);
        let late_ms = self
            .due
            .map_or(0, |due| now.saturating_sub(due.max(self.now)));
        if late_ms > MAX_TIMER_SLACK_MS && DetectorSafeguard::OwnPausesIgnored.applies() {
            self.paused_ms += late_ms;
            now -= late_ms;
            self.last_pause = (late_ms, now);
            self.has_overslept |= late_ms >= self.timeout_ms();
            let margin_ms = (late_ms * MARGIN_FACTOR).min(MAX_MARGIN_MS);
            if late_ms <= MAX_OVERLOAD_PAUSE_MS
                && 2 * margin_ms >= self.margin_ms
                && DetectorSafeguard::LatenessMargin.applies()
            {
                self.margin_ms = self.margin_ms.max(margin_ms);
                self.margin_until = now + MARGIN_DURATION_MS;
            }
        }
        self.now = now;
        if now >= self.margin_until {
            self.margin_ms = 0;
        }
        if now >= self.base_changed_at + BACKOFF_DECAY_MS {
            self.set_base(self.base_ms / 2);
        }
    }

    pub(super) fn schedule(&mut self, at: u64) {
        self.due = Some(at);
    }

    /// When the detector must run next, in the driver's time.
    pub(crate) fn next_timeout(&self) -> Option<u64> {
        self.due.map(|due| due + self.paused_ms)
    }

    /// The length of a pause that other members may still be reporting as this member's silence.
    pub(super) fn recent_pause_ms(&self) -> u64 {
        let (length, end) = self.last_pause;
        match self.now < end + self.timeout_ms() {
            true => length,
            false => 0,
        }
    }

    /// Whether a pause since the last call was long enough to make others suspect this member.
    pub(crate) fn take_overslept(&mut self) -> bool {
        std::mem::take(&mut self.has_overslept)
    }

    /// The suspicion timeout that this member asks for.
    pub(super) fn timeout_ms(&self) -> u64 {
        let base_ms = self.base_ms.saturating_mul(1 << self.aborted_roles.min(16));
        base_ms.min(self.max_base_ms) + self.margin_ms
    }

    /// The longest timeout that another member can ask for.
    pub(super) fn max_timeout_ms(&self) -> u64 {
        self.max_base_ms.saturating_add(MAX_MARGIN_MS)
    }

    pub(crate) fn back_off(&mut self) {
        self.set_base(self.base_ms.saturating_mul(2));
    }

    /// Doubles the timeout until [`Timing::on_serving`], so that suspicion cannot abort the same
    /// synchronisation forever.
    pub(crate) fn on_aborted_role(&mut self) {
        if DetectorSafeguard::AbortBackoff.applies() {
            self.aborted_roles = self.aborted_roles.saturating_add(1);
        }
    }

    pub(crate) fn on_serving(&mut self) {
        self.aborted_roles = 0;
    }

    fn set_base(&mut self, ms: u64) {
        self.base_ms = ms.clamp(self.min_base_ms, self.max_base_ms);
        self.base_changed_at = self.now;
    }
}
