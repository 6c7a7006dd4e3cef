//! Checks the guarantees that clients observe. A write that starts after another was answered is
//! ordered after it, a `sync` reflects every write answered before it, and a client's view never
//! moves backwards.

/// The state of the ensemble when a request started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateAtRequest {
    /// The zxid of the newest write for which any client had a reply.
    pub answered: i64,
    /// The number of leader changes so far, and whether there was a single, current leader.
    pub leadership: (u64, bool),
}

/// Checks the zxid in the reply to a write. `seen` is the last zxid that its client had seen.
pub fn write(before: StateAtRequest, zxid: i64, seen: i64) -> Result<(), String> {
    if zxid <= before.answered {
        return Err(format!(
            "clients: a write got zxid {zxid:x}, although it started after {:x} was acknowledged",
            before.answered
        ));
    }
    if zxid <= seen {
        return Err(format!(
            "clients: a write got zxid {zxid:x}, although its client had already seen {seen:x}"
        ));
    }
    Ok(())
}

/// Checks that a read at `zxid` does not move its client's view backwards.
pub fn read(zxid: i64, seen: i64) -> Result<(), String> {
    if zxid < seen {
        return Err(format!(
            "clients: a read was served at zxid {zxid:x}, although its client had already seen {seen:x}"
        ));
    }
    Ok(())
}

/// Checks the reply to a `sync`, and returns whether the check applied. It is skipped during a
/// leader change: as in Java, the leader does not consult a quorum, so a deposed leader may briefly
/// still answer.
pub fn sync(before: StateAtRequest, leadership: (u64, bool), zxid: i64) -> Result<bool, String> {
    if leadership != before.leadership || !leadership.1 {
        return Ok(false);
    }
    if zxid < before.answered {
        return Err(format!(
            "clients: a sync returned at zxid {zxid:x}, although it started after {:x} was acknowledged",
            before.answered
        ));
    }
    Ok(true)
}
