//! Applies the rules of `zooid limit` to a connection.

use super::{Conn, State};
use crate::access::auth::is_administrator;
use crate::access::limit_rules::{Action, RuleState};
use crate::clients::handle::close_cause::{ADMINISTRATORS_ONLY, BLOCKED, CloseCause};
use crate::time::ClockReading;
use std::sync::Arc;

/// How soon a throttled request notices that its rule was removed or has expired.
const RULE_CHECK_INTERVAL_MS: i64 = 1000;

/// The limits of one connection.
#[derive(Default)]
pub(super) struct ConnLimits {
    is_reserved: bool,
    /// Whether a request has been checked against the rules. Until then, a client may be logging in as the super user.
    has_sent_request: bool,
    /// The version of the rules and the number of identities from which `rules` was selected.
    /// Identities are only ever added.
    selected_at: (u64, usize),
    rules: Vec<Arc<RuleState>>,
}

impl ConnLimits {
    /// When a throttled connection must check its rules again, if it has any.
    pub(super) fn next_check_ms(&self, checked_ms: i64) -> i64 {
        match self.rules.is_empty() {
            true => i64::MAX,
            false => checked_ms + RULE_CHECK_INTERVAL_MS,
        }
    }
}

impl Conn {
    /// Marks a connection beyond a connection limit. It may send a four-letter word, or the
    /// handshake of an administrator.
    pub fn set_reserved(&mut self, is_reserved: bool) {
        self.limits.is_reserved = is_reserved;
    }

    /// Whether the handshake for `session`, which is 0 for a new one, may proceed.
    pub(super) fn admits_handshake(&self, session: i64, now: ClockReading) -> bool {
        if self.limits.is_reserved || self.shared.policy.is_closed() {
            return is_administrator(&self.ids);
        }
        // A super user with a password needs a session to log in. Any other client is then blocked
        // at its first request.
        let settings = self.shared.settings();
        let has_login =
            settings.super_digest.is_some() || !settings.auth.sasl_super_users.is_empty();
        if session == 0 && has_login {
            return true;
        }
        let rules = self.shared.limits.matching(&self.ids, session, now);
        self.find_block(&rules, now).is_none()
    }

    /// Why [`Conn::admits_handshake`] has returned `false`.
    pub(super) fn handshake_refusal(&self) -> CloseCause {
        if self.limits.is_reserved {
            CloseCause::server("a connection limit is reached, such as maxClientCnxns")
        } else if self.shared.policy.is_closed() {
            ADMINISTRATORS_ONLY
        } else {
            BLOCKED
        }
    }

    /// Whether a rule applies to the connection, or may have begun to.
    #[inline]
    pub(super) fn may_have_rules(&self) -> bool {
        self.limits.selected_at != (self.shared.limits.version(), self.ids.len())
            || !self.limits.rules.is_empty()
    }

    /// Keeps the connection's rules current. Call it before each frame.
    pub(super) fn refresh_rules(&mut self, now: ClockReading) {
        let current = (self.shared.limits.version(), self.ids.len());
        let has_expired = |one: &Arc<RuleState>| !one.rule.is_active(now.wall_ms);
        if self.limits.selected_at != current || self.limits.rules.iter().any(has_expired) {
            self.limits.selected_at = current;
            self.select_rules(now);
        }
    }

    #[cold]
    fn select_rules(&mut self, now: ClockReading) {
        let rules = self.shared.limits.matching(&self.ids, 0, now);
        if !rules
            .iter()
            .map(Arc::as_ptr)
            .eq(self.limits.rules.iter().map(Arc::as_ptr))
        {
            let rates = rules.iter().filter_map(|one| one.rate.clone());
            self.handle.meter.set_rate_limits(rates.collect());
            self.limits.rules = rules;
        }
    }

    /// Whether a rule blocks the connection. If so, its session cannot be resumed here either.
    #[inline]
    pub(super) fn is_blocked(&mut self, session: i64, now: ClockReading) -> bool {
        self.limits.has_sent_request = true;
        let rules = &self.limits.rules;
        !rules.is_empty()
            && self
                .find_block(rules, now)
                .inspect(|block| block.block_session(session))
                .is_some()
    }

    /// Applies [`Conn::is_blocked`] between requests, when the connection may have watch events to send.
    #[inline]
    pub(super) fn has_become_blocked(&mut self, now: ClockReading) -> bool {
        let session = match &self.state {
            State::Open(session) | State::Leaving(Some(session))
                if self.limits.has_sent_request =>
            {
                session.id
            }
            _ => return false,
        };
        self.refresh_rules(now);
        self.is_blocked(session, now)
    }

    /// Returns the rule that blocks the connection, and logs it.
    fn find_block<'r>(
        &self,
        rules: &'r [Arc<RuleState>],
        now: ClockReading,
    ) -> Option<&'r RuleState> {
        let block = rules.iter().find(|one| one.rule.action == Action::Block)?;
        if self.shared.may_log_rejection(now) {
            tracing::warn!(
                peer = %self.handle.peer,
                subject = %block.rule.subject,
                "connection closed: a rule blocks this client (zooid limit list)"
            );
        }
        Some(block)
    }
}
