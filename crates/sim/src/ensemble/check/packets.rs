//! Checks the packet sequence between a leader and a learner: protocol state (I10), proposals
//! (I11), commits (I12), acknowledgements (I13), and direction and role (I14).

use std::collections::VecDeque;
use std::fmt::Display;

use zooid_proto::quorum::kind::SESSION_DEADLINES;
use zooid_proto::quorum::{LeaderPacket, LearnerPacket, Limits, PacketDecoder};
use zooid_proto::zxid::{counter, epoch};
use zooid_zab::{LOGGED, REQUEST_LOGGED};

use super::order::follows;
use crate::ensemble::history::digest;
use crate::ensemble::plan::MemberImplementation;

/// The protocol state of one quorum connection, tracked as each packet is sent.
#[derive(Debug, Default)]
pub struct QuorumConnState {
    /// The implementations of the learner and the leader.
    kinds: [MemberImplementation; 2],
    decoders: [Option<PacketDecoder>; 2],
    observer: bool,
    sent_info: bool,
    /// The learner's server ID and accepted epoch.
    learner_info: Option<(i64, i64)>,
    /// Epoch of LEADERINFO.
    epoch: Option<i64>,
    position: Option<i64>,
    sync: Option<SyncMode>,
    /// The last transaction that the learner has, or will have when it has read everything.
    proposed: i64,
    pending: VecDeque<i64>,
    sent: VecDeque<i64>,
    new_leader: Option<i64>,
    new_leader_acked: bool,
    up_to_date: bool,
    acked: i64,
    has_requested_logged: bool,
    revalidations: u64,
    /// The session and the body digest of each forwarded request, until the caller takes them.
    pub(crate) forwarded: Vec<(i64, u64)>,
}

/// How a learner is synchronized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncMode {
    /// By sending the transactions that it is missing.
    Diff,
    /// By truncating its log.
    Trunc,
    /// By sending a snapshot.
    Snap,
}

/// A summary of a packet, for the checks that span connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PacketSummary {
    /// LEADERINFO.
    LeaderInfo(i64),
    /// DIFF, TRUNC or SNAP in an epoch.
    Syncs(i64, SyncMode, i64),
    /// NEWLEADER.
    NewLeader(i64),
    /// UPTODATE.
    UpToDate(i64),
    /// A proposal, before or after NEWLEADER.
    Proposal {
        /// Its zxid.
        zxid: i64,
        /// Whether it belongs to the initial history.
        initial: bool,
    },
    /// COMMIT or INFORM; `early` between NEWLEADER and UPTODATE.
    Commit {
        /// Its zxid.
        zxid: i64,
        /// Whether the learner has yet to receive UPTODATE.
        early: bool,
    },
    /// ACKEPOCH for an epoch. The flag is `false` if it only reports a position without promising.
    AckEpoch(i64, bool),
    /// ACK of the initial history.
    AckHistory(i64),
    /// The ACK that answers UPTODATE.
    AckUpToDate,
    /// ACK of a transaction.
    Ack(i64),
    /// COMMITANDACTIVATE or INFORMANDACTIVATE.
    Activate(i64, i64),
    /// Anything else.
    Other,
}

/// The lowest packet type of Zooid's extensions.
const FIRST_EXTENSION_TYPE: i32 = 1000;

type PacketCheckResult = Result<PacketSummary, String>;

impl QuorumConnState {
    /// Decodes and checks the bytes that the learner (side 0) or the leader (side 1) sends.
    pub fn sends(
        &mut self,
        side: usize,
        bytes: &[u8],
        kind: MemberImplementation,
    ) -> Result<Vec<PacketSummary>, String> {
        self.kinds[side] = kind;
        let mut decoder = self.decoders[side]
            .take()
            .unwrap_or_else(|| PacketDecoder::new(Limits::new(1 << 20, None)));
        decoder.push(bytes);
        let mut all = Vec::new();
        while let Some(packet) = decoder
            .next_packet()
            .map_err(|error| format!("I14: invalid packet: {error}"))?
        {
            let kind = packet.kind;
            let said = if side == 0 {
                let packet =
                    LearnerPacket::read(packet).map_err(|error| format!("I14: {error}"))?;
                self.learner(packet)
            } else {
                let packet = LeaderPacket::read(packet).map_err(|error| format!("I14: {error}"))?;
                self.leader(packet)
            };
            let name = zooid_proto::quorum::kind::name(kind);
            all.push(said.map_err(|error| format!("{error} ({name})"))?);
        }
        self.decoders[side] = Some(decoder);
        Ok(all)
    }

    /// The learner's server ID, and the epoch that it had accepted when it connected.
    pub fn learner_info(&self) -> Option<(i64, i64)> {
        self.learner_info
    }

    /// Checks that a snapshot is sent only after SNAP.
    pub fn sends_snapshot(&self) -> Result<(), String> {
        match self.sync {
            Some(SyncMode::Snap) => Ok(()),
            other => Err(format!(
                "I10: a snapshot was sent without SNAP; the announced sync is {other:?}"
            )),
        }
    }

    fn learner(&mut self, packet: LearnerPacket<'_>) -> PacketCheckResult {
        match packet {
            LearnerPacket::Info {
                observer,
                accepted_epoch,
                info,
            } => {
                require(!self.sent_info, "I10: a second introduction")?;
                self.learner_info = info.sid.map(|sid| (sid, accepted_epoch));
                self.sent_info = true;
                self.observer = observer;
                Ok(PacketSummary::Other)
            }
            LearnerPacket::AckEpoch {
                last_zxid,
                current_epoch,
            } => {
                let epoch = self.epoch.ok_or("I10: no LEADERINFO before")?;
                require(self.position.is_none(), "I10: a second ACKEPOCH")?;
                self.position = Some(last_zxid);
                Ok(PacketSummary::AckEpoch(epoch, current_epoch.is_some()))
            }
            LearnerPacket::Ack { zxid } => self.ack(zxid),
            LearnerPacket::Ping { .. }
            | LearnerPacket::Revalidate(_)
            | LearnerPacket::Request(_) => {
                require(self.new_leader_acked, "I10: not synchronised yet")?;
                match packet {
                    LearnerPacket::Revalidate(_) => self.revalidations += 1,
                    LearnerPacket::Request(request) => self
                        .forwarded
                        .push((request.session_id, digest(&request.body))),
                    _ => {}
                }
                Ok(PacketSummary::Other)
            }
            LearnerPacket::Other {
                kind: kind @ (SESSION_DEADLINES | REQUEST_LOGGED),
            } => {
                self.has_requested_logged |= kind == REQUEST_LOGGED;
                let is_expected = self.epoch.is_some() && self.position.is_none();
                require(is_expected, "I10: not between LEADERINFO and ACKEPOCH")?;
                self.extension(0)?;
                self.extension(1)
            }
            LearnerPacket::Other { kind } if kind >= FIRST_EXTENSION_TYPE => {
                require(self.new_leader_acked, "I10: not synchronised yet")?;
                self.extension(0)
            }
            LearnerPacket::Other { kind } => Err(format!(
                "I14: a learner sent the unexpected packet type {kind}"
            )),
        }
    }

    fn ack(&mut self, zxid: i64) -> PacketCheckResult {
        // A report of progress.
        if zxid == 0 && self.sync.is_some() && !self.new_leader_acked {
            self.extension(0)?;
            return self.extension(1);
        }
        let new_leader = self.new_leader.ok_or("I13: nothing to acknowledge")?;
        if !self.new_leader_acked {
            require(
                zxid == new_leader,
                format_args!("I13: {zxid:x} acknowledged instead of NEWLEADER {new_leader:x}"),
            )?;
            self.new_leader_acked = true;
            return Ok(PacketSummary::AckHistory(epoch(zxid)));
        }
        if zxid == new_leader {
            return Ok(PacketSummary::AckUpToDate);
        }
        require(!self.observer, "I13: an observer acknowledges")?;
        let next = loop {
            match self.sent.pop_front() {
                Some(sent) if sent < zxid && self.acked == 0 => {}
                other => break other,
            }
        };
        require(
            next == Some(zxid),
            format_args!(
                "I13: zxid {zxid:x} was acknowledged after {:x}; the next proposal is {next:x?}",
                self.acked
            ),
        )?;
        self.acked = zxid;
        Ok(PacketSummary::Ack(zxid))
    }

    fn leader(&mut self, packet: LeaderPacket<'_>) -> PacketCheckResult {
        match packet {
            LeaderPacket::LeaderInfo { epoch, .. } => {
                require(self.sent_info, "I10: to a learner that said nothing")?;
                require(self.epoch.is_none(), "I10: a second LEADERINFO")?;
                self.epoch = Some(epoch);
                Ok(PacketSummary::LeaderInfo(epoch))
            }
            LeaderPacket::Diff { zxid } => self.begins(SyncMode::Diff, zxid),
            LeaderPacket::Trunc { zxid } => self.begins(SyncMode::Trunc, zxid),
            LeaderPacket::Snap { zxid } => self.begins(SyncMode::Snap, zxid),
            LeaderPacket::NewLeader { zxid, .. } => {
                require(self.sync.is_some(), "I10: not synchronised")?;
                require(self.new_leader.is_none(), "I10: a second NEWLEADER")?;
                require(
                    Some(epoch(zxid)) == self.epoch && counter(zxid) == 0,
                    "I10: of another epoch",
                )?;
                // Java sends outstanding proposals before NEWLEADER.
                require(
                    self.pending.is_empty() || self.kinds[1].is_java(),
                    "I10: the initial history is not committed",
                )?;
                self.new_leader = Some(zxid);
                Ok(PacketSummary::NewLeader(epoch(zxid)))
            }
            LeaderPacket::UpToDate => {
                require(self.new_leader_acked, "I10: without an acknowledgement")?;
                require(!self.up_to_date, "I10: a second UPTODATE")?;
                self.up_to_date = true;
                Ok(PacketSummary::UpToDate(self.epoch.unwrap_or_default()))
            }
            LeaderPacket::Proposal { zxid, .. } => {
                self.proposal(zxid)?;
                self.pending.push_back(zxid);
                if self.new_leader.is_some() {
                    require(!self.observer, "I14: a proposal to an observer")?;
                }
                // ZooKeeper 3.8.5 also acknowledges each proposal of the initial history.
                if Some(epoch(zxid)) == self.epoch || self.kinds[0] == MemberImplementation::Java38
                {
                    self.sent.push_back(zxid);
                }
                let initial = self.new_leader.is_none();
                Ok(PacketSummary::Proposal { zxid, initial })
            }
            LeaderPacket::Commit { zxid } => self.commit(zxid),
            LeaderPacket::CommitAndActivate {
                zxid,
                designated_leader,
            } => {
                self.commit(zxid)?;
                Ok(PacketSummary::Activate(zxid, designated_leader))
            }
            LeaderPacket::Inform { zxid, .. } => {
                self.inform(zxid)?;
                let early = !self.up_to_date;
                Ok(PacketSummary::Commit { zxid, early })
            }
            LeaderPacket::InformAndActivate {
                zxid,
                designated_leader,
                ..
            } => {
                self.inform(zxid)?;
                Ok(PacketSummary::Activate(zxid, designated_leader))
            }
            LeaderPacket::Ping { .. } => {
                require(self.sync.is_some(), "I10: before the synchronisation")?;
                Ok(PacketSummary::Other)
            }
            LeaderPacket::Revalidated { .. } => {
                require(self.revalidations > 0, "I10: no revalidation was requested")?;
                self.revalidations -= 1;
                Ok(PacketSummary::Other)
            }
            LeaderPacket::Sync => {
                require(self.up_to_date, "I10: not synchronised")?;
                Ok(PacketSummary::Other)
            }
            LeaderPacket::Other {
                kind: SESSION_DEADLINES,
            } => {
                require(self.position.is_some(), "I10: no ACKEPOCH before")?;
                self.extension(0)?;
                self.extension(1)
            }
            LeaderPacket::Other { kind: LOGGED } => {
                require(self.up_to_date, "I10: not synchronised")?;
                require(self.has_requested_logged, "I14: LOGGED was not requested")?;
                self.extension(1)
            }
            LeaderPacket::Other { kind } if kind >= FIRST_EXTENSION_TYPE => {
                require(self.sync.is_some(), "I10: before the synchronisation")?;
                self.extension(1)
            }
            LeaderPacket::Other { kind } => Err(format!(
                "I14: a leader sent the unexpected packet type {kind}"
            )),
        }
    }

    fn extension(&self, side: usize) -> PacketCheckResult {
        require(!self.kinds[side].is_java(), "I14: an extension from Java")?;
        Ok(PacketSummary::Other)
    }

    fn begins(&mut self, sync: SyncMode, zxid: i64) -> PacketCheckResult {
        let position = self.position.ok_or("I10: no ACKEPOCH before")?;
        require(self.sync.is_none(), "I10: synchronised twice")?;
        self.sync = Some(sync);
        self.proposed = match sync {
            SyncMode::Diff => position,
            SyncMode::Trunc | SyncMode::Snap => zxid,
        };
        if sync == SyncMode::Trunc {
            require(
                zxid < position,
                format_args!("I11: invalid TRUNC to zxid {zxid:x} for a learner at {position:x}"),
            )?;
        }
        Ok(PacketSummary::Syncs(
            self.epoch.unwrap_or_default(),
            sync,
            zxid,
        ))
    }

    fn proposal(&mut self, zxid: i64) -> Result<(), String> {
        require(self.sync.is_some(), "I10: not synchronised")?;
        require(
            follows(self.proposed, zxid),
            format_args!("I11: {zxid:x} behind {:x}", self.proposed),
        )?;
        self.proposed = zxid;
        Ok(())
    }

    fn inform(&mut self, zxid: i64) -> Result<(), String> {
        require(self.observer, "I14: INFORM to a follower")?;
        self.proposal(zxid)
    }

    fn commit(&mut self, zxid: i64) -> PacketCheckResult {
        let head = self.pending.pop_front();
        require(
            head == Some(zxid),
            format_args!(
                "I12: zxid {zxid:x} was committed out of order; the next proposal is {head:x?}"
            ),
        )?;
        let early = self.new_leader.is_some() && !self.up_to_date;
        Ok(PacketSummary::Commit { zxid, early })
    }
}

fn require(holds: bool, what: impl Display) -> Result<(), String> {
    if holds { Ok(()) } else { Err(what.to_string()) }
}
