//! Rate-limits log lines about unreachable members and rejected peers.
//!
//! An unreachable member is logged, with its address and the cause, shortly after the failures
//! begin, once a minute while they last and once on recovery. A rejected peer is logged immediately
//! and then once a minute.

use crate::tasks::inbox::DialError;
use std::collections::BTreeMap;
use std::net::IpAddr;
use zooid_zab::{LogLimiter, Port, Sid};

/// How long attempts must fail before they are logged. Members that start together briefly find
/// ports closed, and a Java leader opens its quorum port only after its election.
const GRACE_PERIOD_MS: i64 = 1_000;

/// The interval between lines about the same port.
const LOG_INTERVAL_MS: i64 = 60_000;

/// How long a connection must stay open to count as accepted by the peer.
const REFUSED_WITHIN_MS: i64 = 500;

/// The maximum number of address and reason pairs that are logged separately.
const MAX_REJECTIONS: usize = 64;

/// Ports of other members that cannot be reached.
#[derive(Debug, Default)]
pub struct UnreachablePeers {
    outages: BTreeMap<(Sid, Port), Outage>,
    /// By address and reason, plus one key that the excess shares.
    turned_away: LogLimiter<LOG_INTERVAL_MS, (Option<IpAddr>, String), { MAX_REJECTIONS + 1 }>,
}

#[derive(Debug)]
struct Outage {
    since_ms: i64,
    /// The time of the last attempt. The entry expires once attempts stop.
    last_attempt_ms: i64,
    log: LogLimiter<LOG_INTERVAL_MS>,
    attempts: u64,
}

impl UnreachablePeers {
    /// Records the start of an attempt.
    pub fn trying(&mut self, sid: Sid, port: Port, now_ms: i64) {
        self.outages
            .retain(|_, outage| now_ms < outage.last_attempt_ms + LOG_INTERVAL_MS);
        let outage = self.outages.entry((sid, port)).or_insert(Outage {
            since_ms: now_ms,
            last_attempt_ms: now_ms,
            log: LogLimiter::default(),
            attempts: 0,
        });
        outage.last_attempt_ms = now_ms;
        outage.attempts += 1;
    }

    /// Records a failed attempt and returns a log line if one is due.
    pub fn failed(&mut self, sid: Sid, port: Port, why: &DialError, now_ms: i64) -> Option<String> {
        let outage = self.outages.get_mut(&(sid, port))?;
        if now_ms < outage.since_ms + GRACE_PERIOD_MS {
            return None;
        }
        outage.log.record(&(), now_ms)?;
        let s = (now_ms - outage.since_ms) / 1000;
        let port = port.name();
        Some(format!(
            "cannot connect to the {port} port of server {sid} for {s} s: {why}; {} attempts, retrying",
            outage.attempts
        ))
    }

    /// Records a successful connection and returns a log line if the failure was logged.
    pub fn record_connected(&mut self, sid: Sid, port: Port, now_ms: i64) -> Option<String> {
        let outage = self.outages.remove(&(sid, port))?;
        let (port, s) = (port.name(), (now_ms - outage.since_ms) / 1000);
        let was_logged = outage.log.contains(&());
        was_logged.then(|| format!("connected to the {port} port of server {sid} after {s} s"))
    }

    /// Records a rejected peer and returns a log line if one is due. `who` names the member at that
    /// address, if known.
    pub fn turned_away(
        &mut self,
        address: Option<IpAddr>,
        who: &str,
        why: String,
        now_ms: i64,
    ) -> Option<String> {
        let is_full = self.turned_away.expire(now_ms - 2 * LOG_INTERVAL_MS) >= MAX_REJECTIONS;
        let mut key = (address, why);
        if is_full && !self.turned_away.contains(&key) {
            // Share one entry, or reasons that vary would each produce a line.
            key = (None, String::new());
        }
        let is_repeat = self.turned_away.contains(&key);
        let times = self.turned_away.record(&key, now_ms)?;
        let line = format!("rejected a connection from {who}: {}", key.1);
        Some(match is_repeat {
            true => format!("{line} ({times} more times)"),
            false => line,
        })
    }

    /// Returns the servers whose election port was logged as unreachable and whose last attempt is
    /// older than a rejection takes. Such a server may have connected to this one instead.
    pub fn without_votes(&self, now_ms: i64) -> Vec<Sid> {
        let told = self.outages.iter().filter(|(_, outage)| {
            outage.log.contains(&()) && now_ms >= outage.last_attempt_ms + REFUSED_WITHIN_MS
        });
        let votes = told.filter(|((_, port), _)| *port == Port::Election);
        votes.map(|((sid, _), _)| *sid).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHY: &str = "zk3:3888: Connection refused";

    fn why() -> DialError {
        DialError::NoAnswer(WHY.to_owned())
    }

    fn fail(unreached: &mut UnreachablePeers, port: Port, now_ms: i64) -> Option<String> {
        unreached.trying(3, port, now_ms);
        unreached.failed(3, port, &why(), now_ms)
    }

    #[test]
    fn an_outage_is_logged_soon_and_then_once_a_minute() {
        let mut unreached = UnreachablePeers::default();
        let mut told = Vec::new();
        for now_ms in (0..=180_000).step_by(500) {
            if let Some(line) = fail(&mut unreached, Port::Election, now_ms) {
                assert!(line.contains("election port of server 3") && line.contains(WHY));
                told.push(now_ms);
            }
        }
        assert_eq!(told, [1000, 61_000, 121_000]);
        assert!(unreached.without_votes(180_499).is_empty());
        assert_eq!(unreached.without_votes(180_500), [3]);
        let line = unreached
            .record_connected(3, Port::Election, 200_000)
            .unwrap();
        assert!(line.contains("after 200 s"), "{line}");
        assert_eq!(unreached.record_connected(3, Port::Election, 200_001), None);
    }

    #[test]
    fn a_brief_outage_is_not_logged() {
        let mut unreached = UnreachablePeers::default();
        assert_eq!(fail(&mut unreached, Port::Quorum, 0), None);
        assert_eq!(fail(&mut unreached, Port::Quorum, 999), None);
        assert_eq!(unreached.record_connected(3, Port::Quorum, 1500), None);
        // The next election starts a new grace period.
        assert_eq!(fail(&mut unreached, Port::Quorum, 1600), None);
    }

    #[test]
    fn an_outage_expires_when_attempts_stop() {
        let mut unreached = UnreachablePeers::default();
        fail(&mut unreached, Port::Quorum, 0);
        assert!(fail(&mut unreached, Port::Quorum, 1000).is_some());
        assert_eq!(fail(&mut unreached, Port::Quorum, 90_000), None);
        assert!(fail(&mut unreached, Port::Quorum, 91_000).is_some());
    }

    #[test]
    fn each_port_is_logged_separately() {
        let mut unreached = UnreachablePeers::default();
        for port in [Port::Quorum, Port::Election] {
            assert_eq!(fail(&mut unreached, port, 0), None);
            assert!(fail(&mut unreached, port, 1000).is_some());
        }
    }

    #[test]
    fn a_rejection_is_logged_immediately_and_then_once_a_minute() {
        let mut unreached = UnreachablePeers::default();
        let mut told = |address: &str, why: &str, now_ms| {
            let address = address.parse().ok();
            unreached.turned_away(address, "server 2", why.to_owned(), now_ms)
        };
        let first = told("10.0.0.2", "wrong password", 0);
        assert_eq!(
            first.unwrap(),
            "rejected a connection from server 2: wrong password"
        );
        assert!(told("10.0.0.2", "expired", 1).is_some());
        assert!(told("10.0.0.3", "expired", 1).is_some());
        for now_ms in 1..100 {
            assert_eq!(told("10.0.0.2", "wrong password", now_ms), None);
        }
        let again = told("10.0.0.2", "wrong password", LOG_INTERVAL_MS).unwrap();
        assert!(again.ends_with("(100 more times)"), "{again}");
        // Reasons that vary do not flood the log.
        let lines = (0..10_000).filter_map(|at| told("10.0.0.4", &at.to_string(), LOG_INTERVAL_MS));
        assert!(lines.count() <= MAX_REJECTIONS);
    }
}
