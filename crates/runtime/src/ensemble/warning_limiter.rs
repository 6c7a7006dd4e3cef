//! Rate-limits warnings about misbehaving connections on member ports. The first warning is logged
//! immediately. Those in the next five seconds are summarized by their count and the last one. A
//! program that connects a thousand times thus produces a few lines and does not hide warnings
//! about members.

use crate::net::foreign_protocols;
use std::collections::BTreeMap;
use zooid_proto::words::is_word;
use zooid_zab::{LogLimiter, Sid};

/// The minimum interval between lines about one member, or about all unknown peers.
const LOG_INTERVAL_MS: i64 = 5_000;

/// A line for the log.
#[derive(Debug, PartialEq, Eq)]
pub struct PeerWarning {
    /// The peer's address and the local port, as far as they are known.
    pub peer: String,
    /// What happened on the connection.
    pub what: String,
    /// The number of occurrences since the last line, including this one.
    pub times: u64,
}

/// Tracks recent and suppressed warnings.
#[derive(Debug, Default)]
pub struct WarningLimiter {
    /// Keyed by server ID, with `None` for all unknown peers.
    limiter: LogLimiter<LOG_INTERVAL_MS, Option<Sid>, { usize::MAX }>,
    /// The last suppressed warning, with the count.
    suppressed: BTreeMap<Option<Sid>, PeerWarning>,
}

impl WarningLimiter {
    /// Records a warning and returns its line if one is due. `sid` must be a member or `None`,
    /// which bounds the number of windows.
    pub fn record(
        &mut self,
        sid: Option<Sid>,
        peer: String,
        what: String,
        now_ms: i64,
    ) -> Option<PeerWarning> {
        let times = 1 + self.suppressed.get(&sid).map_or(0, |last| last.times);
        let line = PeerWarning { peer, what, times };
        // Only `due` ends a window, so that its summary precedes any later line.
        if self.limiter.contains(&sid) {
            self.suppressed.insert(sid, line);
            return None;
        }
        self.limiter.record(&sid, now_ms).map(|_| line)
    }

    /// Returns the suppressed lines whose window has ended.
    pub fn due(&mut self, now_ms: i64) -> Vec<PeerWarning> {
        self.limiter.expire(now_ms - LOG_INTERVAL_MS);
        let mut due = Vec::from_iter(self.suppressed.keys().copied());
        due.retain(|sid| self.limiter.record(sid, now_ms).is_some());
        Vec::from_iter(due.iter().filter_map(|sid| self.suppressed.remove(sid)))
    }

    /// Writes a line.
    pub fn log(line: &PeerWarning) {
        match line.times {
            1 => tracing::warn!("connection with {} {}", line.peer, line.what),
            times => tracing::warn!(
                times,
                "{times} more connections, the last one with {} {}",
                line.peer,
                line.what
            ),
        }
    }
}

/// Identifies the program that connected to a member port from its first bytes, if possible.
pub fn name(first: &[u8]) -> Option<&'static str> {
    match first {
        [0x16, 0x03, ..] => Some("a TLS client (members do not use TLS here; see sslQuorum)"),
        [0x15, 0x03, ..] => Some("a member that wants TLS (see sslQuorum)"),
        [0x5f, 0x24, 0x35, 0x01, ..] => Some(
            "a member that uses SASL (see quorum.auth.enableSasl and quorum.auth.learnerRequireSasl)",
        ),
        _ => foreign_protocols::name(first).or_else(|| {
            // A ZooKeeper client's handshake starts with its length and protocol version 0.
            let handshake = matches!(first, [0, 0, 0, 44 | 45, 0, 0, 0, 0, ..]);
            let word = first.first_chunk().is_some_and(is_word);
            (handshake || word).then_some(
                "a ZooKeeper client (this is a port for members; clients use clientPort)",
            )
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(warnings: &mut WarningLimiter, sid: Option<Sid>, at: i64) -> Option<PeerWarning> {
        warnings.record(sid, format!("peer {at}"), "is odd".into(), at)
    }

    #[test]
    fn the_first_warning_is_logged_and_the_rest_are_counted() {
        let mut warnings = WarningLimiter::default();
        assert_eq!(note(&mut warnings, None, 0).unwrap().times, 1);
        for at in 1..100 {
            assert_eq!(note(&mut warnings, None, at), None);
        }
        assert_eq!(warnings.due(LOG_INTERVAL_MS - 1), []);
        let due = warnings.due(LOG_INTERVAL_MS);
        assert_eq!((due.len(), due[0].times), (1, 99));
        assert_eq!(due[0].peer, "peer 99");
        // Continued warnings still produce one line per window.
        assert_eq!(note(&mut warnings, None, LOG_INTERVAL_MS + 1), None);
        assert_eq!(warnings.due(2 * LOG_INTERVAL_MS)[0].times, 1);
        assert_eq!(warnings.due(3 * LOG_INTERVAL_MS), []);
        assert!(note(&mut warnings, None, 3 * LOG_INTERVAL_MS).is_some());
    }

    #[test]
    fn unknown_peers_do_not_suppress_warnings_about_members() {
        let mut warnings = WarningLimiter::default();
        assert!(note(&mut warnings, None, 0).is_some());
        assert!(note(&mut warnings, None, 1).is_none());
        assert!(note(&mut warnings, Some(3), 2).is_some());
        assert!(note(&mut warnings, Some(3), 3).is_none());
        assert!(note(&mut warnings, Some(2), 4).is_some());
    }

    #[test]
    fn a_program_on_the_wrong_port_is_identified() {
        assert!(name(b"GET / HTTP/1.1").unwrap().contains("HTTP"));
        assert!(name(&[0x16, 3, 1, 2, 0]).unwrap().contains("sslQuorum"));
        assert!(name(&[0x15, 3, 3, 0, 2]).unwrap().contains("sslQuorum"));
        let sasl = name(&[0x5f, 0x24, 0x35, 1, 0x35, 1]);
        assert!(sasl.unwrap().contains("quorum.auth"));
        assert!(name(b"srvr").unwrap().contains("clientPort"));
        let handshake = [0, 0, 0, 45, 0, 0, 0, 0, 0, 0];
        assert!(name(&handshake).unwrap().contains("clientPort"));
        // These are a member's first bytes on each port.
        assert_eq!(name(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0]), None);
        assert_eq!(name(&[0, 0, 0, 11, 0, 0, 0, 0]), None);
    }
}
