//! The session deadlines that voters keep in memory, so that an election does not restart the
//! timeout of a dead client.
//!
//! The table is replicated like the log. A leader sends a copy to each follower before its history,
//! and each change before the packet that confirms the renewal. Every lease is therefore covered by
//! the tables of a quorum, and so by the newest table of any quorum.
//!
//! Deadlines are times of a clock that stops during outages. It never runs faster than real time, so
//! an inherited deadline can only be late.

use std::collections::BTreeMap;

use zooid_proto::quorum::kind::SESSION_DEADLINES;
use zooid_proto::quorum::{QuorumPacket, Touch};
use zooid_proto::{Jute, JuteError, Reader, Writer};

use crate::packets::renewal::encode_packet;

/// The most that the clock advances at once. A longer gap between two heartbeats is a pause.
const MAX_CLOCK_STEP_MS: u64 = 150;

/// Keeps a packet at 12 KB, far below any packet limit.
const MAX_SESSIONS_PER_PACKET: usize = 1_000;

/// The size limit of a received copy. A larger one is discarded, which restarts all timeouts.
const MAX_SESSIONS: usize = 4 << 20;

/// The first field of a packet: changes to the recipient's table, a part of a copy, its last part, or
/// the statement that the sender has no table.
const CHANGES: i32 = 0;
const COPY_PART: i32 = 1;
const COPY_END: i32 = 2;
const NO_TABLE: i32 = 3;

/// Orders tables from older to newer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    epoch: i64,
    /// Counts the leader's packets of changes.
    sequence: i64,
    clock_ms: i64,
}

/// The latest time at which each session expires. A session without an entry has no known limit.
#[derive(Debug, Clone, Default)]
pub(crate) struct DeadlineTable {
    version: Version,
    /// The driver's time at which the clock was last set.
    clock_set_at: u64,
    is_running: bool,
    deadlines: BTreeMap<i64, i64>,
}

impl DeadlineTable {
    pub(crate) fn is_newer_than(&self, other: &DeadlineTable) -> bool {
        self.version > other.version
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }

    pub(crate) fn begin_epoch(&mut self, epoch: i64) {
        (self.version.epoch, self.version.sequence) = (epoch, 0);
    }

    /// Advances the clock to the driver's time `now`. It then runs if the ensemble `is_serving`.
    pub(crate) fn advance(&mut self, now: u64, is_serving: bool) {
        let elapsed_ms = now - std::mem::replace(&mut self.clock_set_at, now);
        if std::mem::replace(&mut self.is_running, is_serving) {
            let step_ms = elapsed_ms.min(MAX_CLOCK_STEP_MS) as i64;
            self.version.clock_ms = self.version.clock_ms.saturating_add(step_ms);
        }
    }

    /// Each session with the time that it has left.
    pub(crate) fn remaining(&self) -> Vec<Touch> {
        let entry = |(&session_id, deadline_ms): (&i64, &i64)| {
            let remaining_ms = deadline_ms.saturating_sub(self.version.clock_ms);
            Touch {
                session_id,
                timeout_ms: remaining_ms.clamp(0, i32::MAX.into()) as i32,
            }
        };
        self.deadlines.iter().map(entry).collect()
    }

    /// Applies a leader's changes, and returns the packets for its followers. A negative time removes
    /// the session. Without changes, the packet only carries the clock.
    pub(crate) fn change(&mut self, changes: Vec<Touch>, now: u64) -> Vec<u8> {
        // Otherwise the clock's next step would count time from before these changes against them.
        self.advance(now, self.is_running);
        changes.iter().for_each(|change| self.apply(change));
        let mut bytes = Vec::new();
        for (part, _) in parts(&changes) {
            self.version.sequence += 1;
            bytes.extend(encode(CHANGES, self.version, part));
        }
        bytes
    }

    fn apply(&mut self, change: &Touch) {
        if change.timeout_ms < 0 {
            self.deadlines.remove(&change.session_id);
            return;
        }
        let new_ms = (self.version.clock_ms).saturating_add(change.timeout_ms.into());
        let deadline_ms = self.deadlines.entry(change.session_id).or_insert(new_ms);
        *deadline_ms = new_ms.max(*deadline_ms);
    }

    fn read(&mut self, clock_ms: i64, body: &mut Reader<'_>, now: u64) -> Result<(), JuteError> {
        self.version = Version {
            epoch: body.i64()?,
            sequence: body.i64()?,
            clock_ms,
        };
        self.clock_set_at = now;
        while body.remaining() > 0 {
            self.apply(&Touch::read(body)?);
        }
        Ok(())
    }
}

/// Encodes a copy of `table`, or the statement that there is none.
pub(crate) fn encode_copy(table: Option<&DeadlineTable>) -> Vec<u8> {
    let Some(table) = table else {
        return encode(NO_TABLE, Version::default(), &[]);
    };
    let mut bytes = Vec::new();
    for (part, is_last) in parts(&table.remaining()) {
        let form = if is_last { COPY_END } else { COPY_PART };
        bytes.extend(encode(form, table.version, part));
    }
    bytes
}

/// Splits `sessions` into at least one part, and marks the last.
fn parts(sessions: &[Touch]) -> impl Iterator<Item = (&[Touch], bool)> {
    let (full, last) = sessions.as_chunks::<MAX_SESSIONS_PER_PACKET>();
    let full = full.iter().map(|part| (part.as_slice(), false));
    full.chain([(last, true)])
}

fn encode(form: i32, version: Version, sessions: &[Touch]) -> Vec<u8> {
    let mut body = Vec::new();
    let mut writer = Writer::for_network(&mut body);
    writer.i32(form);
    writer.i64(version.epoch);
    writer.i64(version.sequence);
    sessions.iter().for_each(|it| it.write(&mut writer));
    encode_packet(SESSION_DEADLINES, version.clock_ms, body)
}

/// Reads the packets of one connection. A copy replaces the table only once it is complete.
#[derive(Debug, Default)]
pub(crate) struct DeadlineReceiver {
    partial: DeadlineTable,
}

impl DeadlineReceiver {
    /// Applies a packet to `table`. One that cannot be read leaves no table, which is always safe.
    pub(crate) fn receive(
        &mut self,
        packet: &QuorumPacket<'_>,
        table: &mut Option<DeadlineTable>,
        now: u64,
    ) -> Result<(), String> {
        self.read(packet, table, now).map_err(|error| {
            *table = None;
            format!("malformed session deadlines: {error}")
        })
    }

    fn read(
        &mut self,
        packet: &QuorumPacket<'_>,
        table: &mut Option<DeadlineTable>,
        now: u64,
    ) -> Result<(), JuteError> {
        let mut body = Reader::new(packet.data.as_deref().unwrap_or_default());
        match (body.i32()?, table.as_mut()) {
            (CHANGES, Some(table)) => table.read(packet.zxid, &mut body, now)?,
            (form @ (COPY_PART | COPY_END), _) if self.partial.deadlines.len() < MAX_SESSIONS => {
                self.partial.read(packet.zxid, &mut body, now)?;
                if form == COPY_END {
                    *table = Some(std::mem::take(&mut self.partial));
                }
            }
            _ => *table = None,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn touch(session_id: i64, timeout_ms: i32) -> Touch {
        Touch {
            session_id,
            timeout_ms,
        }
    }

    /// Delivers the complete packets in `bytes` on a new connection.
    fn deliver(bytes: &[u8], table: &mut Option<DeadlineTable>) {
        let (mut reader, mut receiver) = (Reader::new(bytes), DeadlineReceiver::default());
        while let Ok(packet) = QuorumPacket::read(&mut reader) {
            receiver.receive(&packet, table, 0).unwrap();
        }
    }

    #[test]
    fn an_interrupted_copy_changes_nothing() {
        let mut leader = DeadlineTable::default();
        leader.change((0..2_500).map(|id| touch(id, 4_000)).collect(), 0);
        let (bytes, mut follower) = (encode_copy(Some(&leader)), None);
        deliver(&bytes[..bytes.len() - 1], &mut follower);
        assert!(follower.is_none());
        deliver(&bytes, &mut follower);
        assert_eq!(follower.unwrap().remaining(), leader.remaining());
    }

    #[test]
    fn a_table_that_lacks_a_change_is_older_whatever_its_clock() {
        let mut leader = DeadlineTable::default();
        let mut follower = Some(leader.clone());
        let bytes = leader.change((0..1_500).map(|id| touch(id, 4_000)).collect(), 0);
        deliver(&bytes[..bytes.len() - 1], &mut follower);
        let mut follower = follower.unwrap();
        follower.advance(0, true);
        follower.advance(100, true);
        assert!(leader.is_newer_than(&follower));
    }

    #[test]
    fn only_time_in_service_brings_a_deadline_closer() {
        let mut table = DeadlineTable::default();
        table.change(
            vec![touch(1, 1_000), touch(1, 10), touch(2, 5), touch(2, -1)],
            0,
        );
        table.advance(0, true);
        table.advance(100, false);
        table.advance(200, true);
        table.advance(60_000, true);
        assert_eq!(table.remaining(), [touch(1, 750)]);
    }
}
