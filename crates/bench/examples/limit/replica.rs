//! The protocol, without I/O: forward, propose, acknowledge, commit and reply.

use std::collections::{BTreeMap, VecDeque};
use zooid_proto::Writer;
use zooid_proto::client::ConnectResponse;
use zooid_proto::ops::OpCode;

/// A message between replicas is its kind, a number and a client's request. The number is the
/// client's replica in a write, and a count of writes otherwise.
const WRITE: u8 = 0;
const ACK: u8 = 1;
const COMMIT: u8 = 2;

/// The approximate number of bytes by which ZooKeeper's log entry exceeds its request.
const LOG_OVERHEAD_BYTES: usize = 50;

/// Connections are numbered, starting with those to other replicas.
#[derive(Default)]
pub(crate) struct Replica {
    id: u64,
    is_leader: bool,
    /// The writes that each peer has acknowledged.
    acknowledged: Vec<u64>,
    /// The connection, xid and opcode of each unanswered write of this replica's clients.
    waiting: VecDeque<(usize, [u8; 8])>,
    /// The client's replica, for each uncommitted write.
    origins: VecDeque<u64>,
    unlogged: Vec<u8>,
    /// The count of each sync in flight, and whether it has ended.
    syncs: BTreeMap<u64, bool>,
    /// No sync begins before this count of writes.
    pub(crate) awaited: u64,
    synced: u64,
    committed: u64,
    pub(crate) output: BTreeMap<usize, Vec<u8>>,
}

impl Replica {
    pub(crate) fn new(id: usize, is_leader: bool, peers: usize) -> Replica {
        Replica {
            id: id as u64,
            is_leader,
            acknowledged: vec![0; peers],
            ..Replica::default()
        }
    }

    pub(crate) fn receive(&mut self, from: usize, frame: &[u8], is_first: bool) {
        if from < self.acknowledged.len() {
            let number = u64::from_be_bytes(*frame[1..].first_chunk().expect("a number"));
            match frame[0] {
                WRITE => self.append(number, &frame[9..]),
                ACK => {
                    self.acknowledged[from] = number;
                    self.commit_quorum();
                }
                _ => self.commit(number),
            }
        } else if is_first {
            let mut response = Vec::new();
            ConnectResponse {
                timeout_ms: 30_000,
                session_id: 1,
                password: [0; 16],
                read_only: Some(false),
            }
            .write(&mut Writer::for_network(&mut response));
            self.send(from, &[&response]);
        } else if let Some(&header) = frame.first_chunk() {
            if !matches!(opcode(header), Some(OpCode::SetData | OpCode::Create)) {
                return self.reply(from, header);
            }
            self.waiting.push_back((from, header));
            match self.is_leader {
                true => self.append(self.id, frame),
                false => self.send_to_peers(WRITE, self.id, frame),
            }
        }
    }

    fn received(&self) -> u64 {
        self.committed + self.origins.len() as u64
    }

    /// Takes the next batch, and the count for [`Replica::end_sync`].
    pub(crate) fn begin_sync(&mut self) -> Option<(Vec<u8>, u64)> {
        let count = self.received();
        if self.unlogged.is_empty() || count < self.awaited {
            return None;
        }
        self.syncs.insert(count, false);
        Some((std::mem::take(&mut self.unlogged), count))
    }

    /// Expects another write for each one of the sync that is about to end.
    pub(crate) fn await_writers(&mut self, count: u64) {
        self.awaited = self.received() + count - self.synced;
    }

    pub(crate) fn end_sync(&mut self, count: u64) {
        self.syncs.insert(count, true);
        while let Some(first) = self.syncs.first_entry().filter(|it| *it.get()) {
            self.synced = first.remove_entry().0;
        }
        match self.is_leader {
            true => self.commit_quorum(),
            false => self.send_to_peers(ACK, self.synced, &[]),
        }
    }

    fn append(&mut self, origin: u64, request: &[u8]) {
        if self.is_leader {
            self.send_to_peers(WRITE, origin, request);
        }
        self.origins.push_back(origin);
        self.unlogged.extend_from_slice(request);
        self.unlogged.extend_from_slice(&[1; LOG_OVERHEAD_BYTES]);
    }

    fn commit_quorum(&mut self) {
        let mut counts = [&self.acknowledged[..], &[self.synced]].concat();
        counts.sort_unstable();
        let count = counts[(counts.len() - 1) / 2];
        if count > self.committed {
            self.send_to_peers(COMMIT, count, &[]);
            self.commit(count);
        }
    }

    fn commit(&mut self, count: u64) {
        for _ in std::mem::replace(&mut self.committed, count)..count {
            if self.origins.pop_front() == Some(self.id) {
                let (client, header) = self.waiting.pop_front().expect("a client waits");
                self.reply(client, header);
            }
        }
    }

    fn reply(&mut self, to: usize, header: [u8; 8]) {
        // The zxid and the error code precede a stat, a path or an empty list.
        let rest: &[u8] = match opcode(header) {
            Some(OpCode::SetData | OpCode::Exists) => &[0; 12 + 68],
            Some(OpCode::Create) => &[0; 12 + 32],
            _ => &[0; 12 + 4],
        };
        self.send(to, &[&header[..4], rest]);
    }

    fn send_to_peers(&mut self, kind: u8, number: u64, request: &[u8]) {
        for peer in 0..self.acknowledged.len() {
            self.send(peer, &[&[kind], &number.to_be_bytes(), request]);
        }
    }

    fn send(&mut self, to: usize, parts: &[&[u8]]) {
        let output = self.output.entry(to).or_default();
        let length: usize = parts.iter().map(|part| part.len()).sum();
        output.extend_from_slice(&(length as u32).to_be_bytes());
        parts.iter().for_each(|part| output.extend_from_slice(part));
    }
}

fn opcode(header: [u8; 8]) -> Option<OpCode> {
    OpCode::from_i32(u64::from_be_bytes(header) as i32)
}
