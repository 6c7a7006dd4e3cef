//! What survives a server's crash, and the snapshots in which a history travels.

use zooid_proto::quorum::{SnapshotDecoder, SnapshotEncoder, SnapshotItem, StreamedNode};
use zooid_proto::records::StatPersisted;
use zooid_proto::txn::kind::SET_DATA;
use zooid_proto::zxid::make;
use zooid_zab::{PeerSettings, Proposal, RecoveredPeerState};

#[derive(Debug, Clone)]
pub(super) struct Storage {
    pub(super) accepted_epoch: i64,
    pub(super) current_epoch: i64,
    /// The zxids of the snapshot and the log.
    pub(super) history: Vec<i64>,
    pub(super) log: Vec<Proposal>,
}

impl Storage {
    /// The disk of a member with a past.
    pub(super) fn new() -> Storage {
        let first = transaction(make(1, 1), -1);
        Storage {
            accepted_epoch: 1,
            current_epoch: 1,
            history: vec![first.zxid],
            log: vec![first],
        }
    }

    pub(super) fn recover(&self, params: PeerSettings, config: String) -> RecoveredPeerState {
        let runs = self.log.chunk_by(|a, b| a.zxid + 1 == b.zxid);
        RecoveredPeerState {
            params,
            config,
            next_config: None,
            accepted_epoch: self.accepted_epoch,
            current_epoch: self.current_epoch,
            last_zxid: self.history.last().copied().unwrap_or(0),
            log: Vec::from_iter(runs.map(|run| (run[0].zxid, run[run.len() - 1].zxid))),
            recent: self.log.clone(),
            may_have_lost_data: false,
            origin: Default::default(),
        }
    }
}

/// The transaction of the request with this number.
pub(super) fn transaction(zxid: i64, number: i32) -> Proposal {
    let (session, time_ms) = (1i64.to_be_bytes(), 0i64.to_be_bytes());
    let (number, kind) = (number.to_be_bytes(), SET_DATA.to_be_bytes());
    let header: [&[u8]; 5] = [&session, &number, &zxid.to_be_bytes(), &time_ms, &kind];
    Proposal {
        zxid,
        bytes: header.concat().into(),
    }
}

pub(super) fn request_number(proposal: &Proposal) -> i32 {
    i32::from_be_bytes(*proposal.bytes[8..].first_chunk().expect("it has a header"))
}

/// Encodes a history as the data of a snapshot's root.
pub(super) fn encode_snapshot(history: &[i64]) -> Vec<u8> {
    let data = Vec::from_iter(history.iter().flat_map(|zxid| zxid.to_be_bytes()));
    let root = StreamedNode {
        path: "".into(),
        data: Some(data.into()),
        acl_id: -1,
        stat: StatPersisted::default(),
    };
    let mut bytes = Vec::new();
    SnapshotEncoder.sessions(0, &mut bytes);
    SnapshotEncoder.acls(0, &mut bytes);
    SnapshotEncoder.node(&root, &mut bytes);
    SnapshotEncoder.end(&mut bytes);
    bytes
}

pub(super) fn decode_snapshot(bytes: &[u8]) -> Vec<i64> {
    let mut decoder = SnapshotDecoder::new(Default::default());
    decoder.push(bytes);
    loop {
        let item = decoder.next_item().expect("the snapshot is valid");
        if let SnapshotItem::Node(root) = item.expect("the snapshot has a root") {
            let data = root.data.unwrap_or_default();
            return Vec::from_iter(data.as_chunks().0.iter().map(|it| i64::from_be_bytes(*it)));
        }
    }
}
