//! The session invariants.
//!
//! S1: no write takes effect for a closed session, and a session's writes take effect in request
//! order.
//!
//! S2: a reply reflects every earlier write of its session that ever takes effect, including writes
//! whose connection was lost before their reply.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::txn::kind;
use zooid_proto::zxid::epoch;

/// The origin of a transaction: session, xid and kind.
pub type TxnOrigin = (i64, i32, i32);

/// The state of each session, updated in the order of first delivery.
#[derive(Debug, Default)]
pub struct SessionChecker {
    closed: BTreeSet<i64>,
    /// The newest write of each session that took effect.
    last_write: BTreeMap<i64, RequestPosition>,
    /// The newest request of each session that was answered.
    last_reply: BTreeMap<i64, RequestPosition>,
    /// Whether observers may connect through a Java follower, which passes on a write left at one
    /// of them after a later write at another.
    has_java_masters: bool,
}

/// A request's position in the order of its session, and in that of the ensemble.
#[derive(Debug, Clone, Copy)]
struct RequestPosition {
    xid: i32,
    zxid: i64,
}

impl SessionChecker {
    /// `has_java_masters` is set if observers may connect through a Java follower.
    pub fn new(has_java_masters: bool) -> SessionChecker {
        SessionChecker {
            has_java_masters,
            ..SessionChecker::default()
        }
    }

    /// A transaction is delivered for the first time.
    pub fn delivered(&mut self, zxid: i64, (session, cxid, txn): TxnOrigin) -> Result<(), String> {
        if session == 0 || txn == kind::ERROR {
            return Ok(());
        }
        if self.closed.contains(&session) && txn != kind::CLOSE_SESSION {
            return Err(format!(
                "S1: transaction {zxid:x} belongs to the closed session {session:x}"
            ));
        }
        if txn == kind::CLOSE_SESSION {
            self.closed.insert(session);
            return Ok(());
        }
        let last = self
            .last_write
            .insert(session, RequestPosition { xid: cxid, zxid });
        let last = last.map(|last| last.xid);
        if self.has_java_masters {
            return Ok(());
        }
        if last.is_some_and(|last| last >= cxid) {
            return Err(format!(
                "S1: transaction {zxid:x} is request {cxid} of session {session:x}, out of order after {last:?}"
            ));
        }
        self.reply_reflects_write(session)
    }

    /// A client receives the reply to request `xid`, made at `zxid`.
    pub fn answered(&mut self, session: i64, xid: i32, zxid: i64) -> Result<(), String> {
        self.last_reply
            .insert(session, RequestPosition { xid, zxid });
        self.reply_reflects_write(session)
    }

    /// Checked at both events, because either may come first.
    fn reply_reflects_write(&self, session: i64) -> Result<(), String> {
        let (Some(write), Some(reply)) =
            (self.last_write.get(&session), self.last_reply.get(&session))
        else {
            return Ok(());
        };
        // A deposed leader that has not noticed yet answers from its own epoch, as in Java.
        let is_comparable = !self.has_java_masters && epoch(write.zxid) == epoch(reply.zxid);
        if is_comparable && write.xid < reply.xid && write.zxid > reply.zxid {
            return Err(format!(
                "S2: request {} of session {session:x} was answered at {:x}, before its request {} took effect at {:x}",
                reply.xid, reply.zxid, write.xid, write.zxid
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_overtakes_a_write_is_seen_in_either_order() {
        let mut sessions = SessionChecker::default();
        assert_eq!(sessions.answered(5, 2, 7), Ok(()));
        assert!(sessions.delivered(8, (5, 1, kind::SET_DATA)).is_err());
        assert_eq!(sessions.delivered(9, (6, 1, kind::SET_DATA)), Ok(()));
        assert!(sessions.answered(6, 2, 8).is_err());
        assert_eq!(sessions.answered(6, 3, 9), Ok(()));
    }

    #[test]
    fn late_and_reordered_writes_are_seen() {
        let mut sessions = SessionChecker::default();
        assert_eq!(sessions.delivered(1, (5, 0, kind::CREATE_SESSION)), Ok(()));
        assert_eq!(sessions.delivered(2, (5, 2, kind::SET_DATA)), Ok(()));
        assert!(sessions.delivered(3, (5, 1, kind::SET_DATA)).is_err());
        assert_eq!(sessions.delivered(4, (5, 3, kind::CLOSE_SESSION)), Ok(()));
        assert!(sessions.delivered(5, (5, 4, kind::SET_DATA)).is_err());
    }
}
