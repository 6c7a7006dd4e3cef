//! Orders the backlog of a connection between members, so that lease renewals do not wait behind
//! transactions on a slow link.

use crate::tasks::peer_connection::SendJob;
use std::collections::VecDeque;
use zooid_proto::quorum::{QuorumPacket, kind};
use zooid_proto::{Jute, Reader};

/// The approximate number of bytes in one write, and so the most that a renewal waits for.
pub(super) const WRITE_BATCH_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Priority {
    /// A part of a renewal. None of these refers to a position in the history.
    Urgent,
    /// Urgent packets may overtake it.
    Normal,
    /// Nothing overtakes it, and it overtakes nothing.
    Barrier,
}

impl Priority {
    fn of(packet: &QuorumPacket<'_>) -> Priority {
        match packet.kind {
            kind::RENEW_SESSIONS | kind::SESSIONS_RENEWED | kind::SESSION_DEADLINES => {
                Priority::Urgent
            }
            // A confirmation round.
            kind::PING if packet.zxid < 0 => Priority::Urgent,
            kind::REQUEST
            | kind::REQUEST_ORIGIN
            | kind::PROPOSAL
            | kind::ACK
            | kind::COMMIT
            | kind::INFORM
            | kind::PING
            | kind::SYNC
            | kind::REVALIDATE => Priority::Normal,
            _ => Priority::Barrier,
        }
    }
}

/// The jobs of a connection's writer. Packets of the same priority keep their order.
#[derive(Default)]
pub(super) struct SendQueue {
    /// The jobs whose position is final.
    fixed: VecDeque<SendJob>,
    /// The normal packets that follow them.
    normal: VecDeque<SendJob>,
}

impl SendQueue {
    pub(super) fn push(&mut self, job: SendJob) {
        match job {
            SendJob::Packets { bytes, written } => self.push_packets(bytes, written),
            job => self.insert(Priority::Barrier, job),
        }
    }

    /// Takes the next job, which is never [`SendJob::Packets`].
    pub(super) fn pop(&mut self) -> Option<SendJob> {
        self.fixed.pop_front().or_else(|| self.normal.pop_front())
    }

    /// Queues `bytes` from the offset `written`, in runs of one priority.
    fn push_packets(&mut self, mut bytes: Vec<u8>, written: usize) {
        let mut reader = Reader::new(&bytes);
        // A packet that is partly written must be finished first.
        let (mut start, mut current) = (written, Priority::Barrier);
        while reader.remaining() > 0 {
            let offset = reader.position();
            let Ok(packet) = QuorumPacket::read(&mut reader) else {
                current = Priority::Barrier;
                break;
            };
            let priority = Priority::of(&packet);
            if offset > start && (priority != current || offset - start >= WRITE_BATCH_BYTES) {
                self.insert(current, SendJob::Bytes(bytes[start..offset].to_vec()));
                start = offset;
            }
            if offset == start {
                current = priority;
            }
        }
        if start > 0 {
            bytes = bytes[start..].to_vec();
        }
        self.insert(current, SendJob::Bytes(bytes));
    }

    fn insert(&mut self, priority: Priority, job: SendJob) {
        match priority {
            Priority::Urgent => self.fixed.push_back(job),
            Priority::Normal => self.normal.push_back(job),
            Priority::Barrier => {
                self.fixed.append(&mut self.normal);
                self.fixed.push_back(job);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::Writer;
    use zooid_proto::quorum::kind::*;

    /// Packets of 20 bytes each.
    fn packets(kinds: &[i32]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for &kind in kinds {
            let packet = QuorumPacket {
                kind,
                zxid: -1,
                ..QuorumPacket::default()
            };
            packet.write(&mut Writer::for_network(&mut bytes));
        }
        bytes
    }

    /// The stream that results if `written` bytes of `first` are sent before `second` is queued.
    fn stream(first: &[i32], written: usize, second: &[i32]) -> Vec<u8> {
        let (mut queue, mut out) = (SendQueue::default(), packets(first)[..written].to_vec());
        for (bytes, written) in [(packets(first), written), (packets(second), 0)] {
            queue.push(SendJob::Packets { bytes, written });
        }
        while let Some(SendJob::Bytes(bytes)) = queue.pop() {
            out.extend(bytes);
        }
        out
    }

    #[test]
    fn renewals_overtake_the_packets_that_have_not_begun() {
        let backlog = [PROPOSAL, COMMIT, SYNC];
        let renewal = [SESSION_DEADLINES, PING, SESSIONS_RENEWED];
        for written in 0..60_usize {
            let (begun, rest) = backlog.split_at(written.div_ceil(20));
            let expected = packets(&[begun, &renewal, rest].concat());
            assert_eq!(stream(&backlog, written, &renewal), expected, "{written}");
        }
    }

    #[test]
    fn nothing_overtakes_a_change_of_phase_or_membership() {
        for barrier in [
            NEW_LEADER,
            UP_TO_DATE,
            COMMIT_AND_ACTIVATE,
            DESIGNATE_LEADER,
            OBSERVER_JOINED,
            OBSERVER_REVOKED,
        ] {
            let sent = stream(&[PROPOSAL, barrier, INFORM], 0, &[COMMIT, PING]);
            assert_eq!(sent, packets(&[PROPOSAL, barrier, PING, INFORM, COMMIT]));
        }
    }
}
