//! Defines the packets that a leader and its learners exchange on the quorum port.
//!
//! A connection carries an unframed sequence of [`QuorumPacket`]s, which [`PacketDecoder`] splits.
//! A packet's meaning depends on its sender, so each direction has its own type: [`LearnerPacket`]
//! and [`LeaderPacket`]. Transactions are opaque here, and [`LogEntry`](crate::txn::LogEntry) decodes
//! them.
//!
//! A snapshot follows [`LeaderPacket::Snap`]. [`PacketDecoder::take_rest`] returns the part that is
//! already buffered, and [`SnapshotDecoder`](crate::quorum::SnapshotDecoder) finds its end.

mod decoder;
mod snapshot;

pub use decoder::{Limits, PacketDecoder, StreamError};
pub use snapshot::{
    SnapshotDecoder, SnapshotEncoder, SnapshotItem, SnapshotStreamError, StreamedNode,
};

use crate::jute::{Buf, FixedSize, Jute, List, Reader, Writer};
use crate::records::Id;
use std::borrow::Cow;

/// The version of the protocol ("ZAB 1.0") in [`LearnerInfo`] and LEADERINFO.
pub const PROTOCOL_VERSION: i32 = 0x10000;

/// The version in the LEADERINFO of a master whose leader understands Zooid's extensions: the
/// writes in [`keeper`](crate::keeper), and [`kind::REQUEST_LEADERSHIP`]. Java learners ignore the
/// version, and Zooid's accept any later one.
pub const EXTENDED_PROTOCOL_VERSION: i32 = 0x10001;

/// The version in the LEADERINFO of a master whose leader also supports fast failover: it confirms
/// `sync` with a quorum, logs session moves, and answers [`kind::RENEW_SESSIONS`].
pub const FAST_FAILOVER_PROTOCOL_VERSION: i32 = 0x10002;

/// The cxid of the error transaction that records a session's move to another connection.
pub const SESSION_MOVE_CXID: i32 = i32::MIN + 1;

/// Packet types, with the values of the constants in Java's `Leader`.
pub mod kind {
    /// A learner forwards a request.
    pub const REQUEST: i32 = 1;
    /// A transaction to log and acknowledge.
    pub const PROPOSAL: i32 = 2;
    /// A transaction, or the initial history, is durable.
    pub const ACK: i32 = 3;
    /// A transaction is committed.
    pub const COMMIT: i32 = 4;
    /// A heartbeat. A learner's reply lists its active sessions.
    pub const PING: i32 = 5;
    /// A query or reply about whether a session is still valid.
    pub const REVALIDATE: i32 = 6;
    /// The answer to a forwarded sync.
    pub const SYNC: i32 = 7;
    /// A committed transaction, for observers.
    pub const INFORM: i32 = 8;
    /// A reconfiguration is committed.
    pub const COMMIT_AND_ACTIVATE: i32 = 9;
    /// The end of the initial history.
    pub const NEW_LEADER: i32 = 10;
    /// The first packet of a participant.
    pub const FOLLOWER_INFO: i32 = 11;
    /// The learner may start serving clients.
    pub const UP_TO_DATE: i32 = 12;
    /// Synchronisation by sending the missing transactions.
    pub const DIFF: i32 = 13;
    /// Synchronisation by truncating the learner's log.
    pub const TRUNC: i32 = 14;
    /// Synchronisation by a snapshot.
    pub const SNAP: i32 = 15;
    /// The first packet of an observer.
    pub const OBSERVER_INFO: i32 = 16;
    /// The epoch of the leader.
    pub const LEADER_INFO: i32 = 17;
    /// The learner accepts the leader's epoch.
    pub const ACK_EPOCH: i32 = 18;
    /// A committed reconfiguration, for observers.
    pub const INFORM_AND_ACTIVATE: i32 = 19;
    /// Zooid only: a follower asks to lead.
    pub const REQUEST_LEADERSHIP: i32 = 1000;
    /// Zooid only: the leader steps down for the server whose ID is in the zxid field.
    pub const DESIGNATE_LEADER: i32 = 1001;
    /// Zooid only: a learner asks to extend the sessions in the body, which is that of a PING reply.
    pub const RENEW_SESSIONS: i32 = 1002;
    /// Zooid only: the oldest RENEW_SESSIONS is confirmed, except for the sessions in the body.
    pub const SESSIONS_RENEWED: i32 = 1003;
    /// Zooid only: the latest times at which sessions expire, for the next leader.
    pub const SESSION_DEADLINES: i32 = 1004;
    /// Zooid only: the observer whose ID is in the zxid field has connected to this master.
    pub const OBSERVER_JOINED: i32 = 1010;
    /// Zooid only: a master's following REQUEST and REVALIDATE packets come from the server whose ID
    /// is in the zxid field. RENEW_SESSIONS may overtake them, and names its origin in that field itself.
    pub const REQUEST_ORIGIN: i32 = 1011;
    /// Zooid only: the leader discards the writes of the observer whose ID is in the zxid field, so this
    /// master must disconnect it.
    pub const OBSERVER_REVOKED: i32 = 1012;

    /// Returns the name that Java logs for a packet type, or `UNKNOWN`.
    pub fn name(kind: i32) -> &'static str {
        match kind {
            REQUEST => "REQUEST",
            PROPOSAL => "PROPOSAL",
            ACK => "ACK",
            COMMIT => "COMMIT",
            PING => "PING",
            REVALIDATE => "REVALIDATE",
            SYNC => "SYNC",
            INFORM => "INFORM",
            COMMIT_AND_ACTIVATE => "COMMITANDACTIVATE",
            NEW_LEADER => "NEWLEADER",
            FOLLOWER_INFO => "FOLLOWERINFO",
            UP_TO_DATE => "UPTODATE",
            DIFF => "DIFF",
            TRUNC => "TRUNC",
            SNAP => "SNAP",
            OBSERVER_INFO => "OBSERVERINFO",
            LEADER_INFO => "LEADERINFO",
            ACK_EPOCH => "ACKEPOCH",
            INFORM_AND_ACTIVATE => "INFORMANDACTIVATE",
            _ => "UNKNOWN",
        }
    }
}

records! {
    /// A packet in its wire format (at least 20 bytes).
    QuorumPacket<'a> {
        /// See [`kind`].
        kind: i32,
        /// A zxid, or another value that depends on the packet type.
        zxid: i64,
        /// The body. All receivers treat null and empty alike.
        data: Buf<'a>,
        /// Identities of the client that sent a REQUEST.
        authinfo: List<Id<'a>>,
    }

    /// A session that was active on a learner, and its timeout.
    Touch {
        /// The session ID.
        session_id: i64,
        /// The session timeout in milliseconds.
        timeout_ms: i32,
    }
}

/// The body of a learner's first packet, which identifies it to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LearnerInfo {
    /// The server ID, or `None` if the body is null. Java then assigns one, counting down from -1.
    pub sid: Option<i64>,
    /// The protocol version. Releases before 3.4 use a value below [`PROTOCOL_VERSION`].
    pub protocol_version: i32,
    /// The version of the learner's committed configuration. 3.4 sends none, which counts as 0.
    pub config_version: Option<i64>,
}

/// A client request that a learner forwards to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedRequest<'a> {
    /// Session of the client.
    pub session_id: i64,
    /// The request's xid, or 0 if a session is created or closed without a request.
    pub cxid: i32,
    /// The [`OpCode`](crate::OpCode), or the transaction type of a session operation.
    pub op: i32,
    /// The request body, which is empty for closeSession.
    pub body: Cow<'a, [u8]>,
    /// Identities of the client.
    pub authinfo: List<Id<'a>>,
}

/// A packet from a learner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LearnerPacket<'a> {
    /// FOLLOWERINFO or OBSERVERINFO: the learner's first packet.
    Info {
        /// Whether this is OBSERVERINFO. An observer receives committed transactions as INFORM.
        observer: bool,
        /// Its acceptedEpoch.
        accepted_epoch: i64,
        /// The learner's server ID and versions.
        info: LearnerInfo,
    },
    /// ACKEPOCH.
    AckEpoch {
        /// Its last zxid.
        last_zxid: i64,
        /// The learner's currentEpoch, or `None` (-1 on the wire) if it had already accepted the
        /// new epoch. In that case the packet only reports its last zxid and is not a promise.
        current_epoch: Option<i32>,
    },
    /// ACK.
    Ack {
        /// The zxid that is durable. A counter of 0 acknowledges the epoch's initial history.
        zxid: i64,
    },
    /// PING: the reply to the leader's ping.
    Ping {
        /// The zxid from the leader's ping.
        zxid: i64,
        /// The sessions that were active since the previous ping.
        touched: Vec<Touch>,
    },
    /// REVALIDATE: a client wants to resume a session.
    Revalidate(Touch),
    /// REQUEST.
    Request(ForwardedRequest<'a>),
    /// Any other kind; Java logs and ignores it once a learner is synchronised.
    Other {
        /// The kind as read.
        kind: i32,
    },
}

/// A packet from a leader or an observer master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderPacket<'a> {
    /// LEADERINFO.
    LeaderInfo {
        /// The new epoch.
        epoch: i64,
        /// [`PROTOCOL_VERSION`].
        protocol_version: i32,
    },
    /// DIFF: a PROPOSAL and a COMMIT follow for each missing transaction.
    Diff {
        /// The leader's last committed zxid, or the learner's last zxid if it is up to date.
        zxid: i64,
    },
    /// TRUNC.
    Trunc {
        /// The last zxid to keep.
        zxid: i64,
    },
    /// SNAP: a snapshot stream follows instead of the next packet.
    Snap {
        /// The zxid that the snapshot is guaranteed to include.
        zxid: i64,
    },
    /// NEWLEADER.
    NewLeader {
        /// The epoch, with counter 0.
        zxid: i64,
        /// The latest configuration. `None` if the body is absent, as from 3.4, or at most one byte
        /// long.
        config: Option<Cow<'a, str>>,
    },
    /// UPTODATE.
    UpToDate,
    /// PROPOSAL.
    Proposal {
        /// The transaction's zxid.
        zxid: i64,
        /// The transaction with its header and digest.
        txn: Cow<'a, [u8]>,
    },
    /// COMMIT.
    Commit {
        /// The committed zxid.
        zxid: i64,
    },
    /// COMMITANDACTIVATE.
    CommitAndActivate {
        /// The reconfiguration that is committed.
        zxid: i64,
        /// The server ID of the leader in the new configuration.
        designated_leader: i64,
    },
    /// INFORM.
    Inform {
        /// The transaction's zxid.
        zxid: i64,
        /// The transaction with its header and digest.
        txn: Cow<'a, [u8]>,
    },
    /// INFORMANDACTIVATE.
    InformAndActivate {
        /// The transaction's zxid.
        zxid: i64,
        /// The server ID of the leader in the new configuration.
        designated_leader: i64,
        /// The reconfiguration with its header and digest.
        txn: Cow<'a, [u8]>,
    },
    /// PING.
    Ping {
        /// The last zxid that was proposed.
        zxid: i64,
    },
    /// REVALIDATE: the reply to a learner's query.
    Revalidated {
        /// The session ID.
        session_id: i64,
        /// Whether the session is still valid.
        valid: bool,
    },
    /// SYNC: completes the oldest sync request that was forwarded on this connection.
    Sync,
    /// Any other kind; Java logs and ignores it.
    Other {
        /// The kind as read.
        kind: i32,
    },
}

/// A packet's body is too short for its type. Java closes the connection in this case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{} with a body of {length} bytes, at least {wanted} expected", kind::name(*kind))]
pub struct BodyError {
    /// Kind of the packet.
    pub kind: i32,
    /// Bytes in its body.
    pub length: usize,
    /// The minimum length of the body.
    pub wanted: usize,
}

impl<'a> LearnerPacket<'a> {
    /// Decodes a packet from a learner.
    ///
    /// Bytes after the end of a body are ignored, as in Java.
    ///
    /// # Errors
    /// The body is too short for the kind.
    #[inline]
    pub fn read(packet: QuorumPacket<'a>) -> Result<LearnerPacket<'a>, BodyError> {
        let QuorumPacket {
            kind,
            zxid,
            data,
            authinfo,
        } = packet;
        Ok(match kind {
            kind::FOLLOWER_INFO | kind::OBSERVER_INFO => LearnerPacket::Info {
                observer: kind == kind::OBSERVER_INFO,
                accepted_epoch: crate::zxid::epoch(zxid),
                info: LearnerInfo::read(data.as_deref()),
            },
            kind::ACK_EPOCH => {
                let epoch = BodyReader::new(kind, data.as_deref(), 4)?.i32();
                LearnerPacket::AckEpoch {
                    last_zxid: zxid,
                    current_epoch: (epoch != -1).then_some(epoch),
                }
            }
            kind::ACK => LearnerPacket::Ack { zxid },
            kind::PING => LearnerPacket::Ping {
                zxid,
                touched: read_touched(data.as_deref().unwrap_or_default())?,
            },
            kind::REVALIDATE => {
                let mut body = BodyReader::new(kind, data.as_deref(), 12)?;
                LearnerPacket::Revalidate(Touch {
                    session_id: body.i64(),
                    timeout_ms: body.i32(),
                })
            }
            kind::REQUEST => {
                let mut body = BodyReader::new(kind, data.as_deref(), 16)?;
                LearnerPacket::Request(ForwardedRequest {
                    session_id: body.i64(),
                    cxid: body.i32(),
                    op: body.i32(),
                    body: without_front(data, 16),
                    authinfo,
                })
            }
            _ => LearnerPacket::Other { kind },
        })
    }

    /// Appends the packet.
    ///
    /// # Panics
    /// The packet is [`LearnerPacket::Other`], which is never sent.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            LearnerPacket::Info {
                observer,
                accepted_epoch,
                info,
            } => {
                let kind = if *observer {
                    kind::OBSERVER_INFO
                } else {
                    kind::FOLLOWER_INFO
                };
                let zxid = crate::zxid::make(*accepted_epoch, 0);
                put(out, kind, zxid, None, |to| info.write(to));
            }
            LearnerPacket::AckEpoch {
                last_zxid,
                current_epoch,
            } => put(out, kind::ACK_EPOCH, *last_zxid, None, |to| {
                to.i32(current_epoch.unwrap_or(-1));
            }),
            LearnerPacket::Ack { zxid } => put_empty(out, kind::ACK, *zxid),
            LearnerPacket::Ping { zxid, touched } => put(out, kind::PING, *zxid, None, |to| {
                touched.iter().for_each(|touch| touch.write(to));
            }),
            LearnerPacket::Revalidate(touch) => {
                put(out, kind::REVALIDATE, -1, None, |to| touch.write(to));
            }
            LearnerPacket::Request(request) => {
                let authinfo = request.authinfo.as_deref();
                put(out, kind::REQUEST, -1, authinfo, |to| {
                    to.i64(request.session_id);
                    to.i32(request.cxid);
                    to.i32(request.op);
                    to.raw(&request.body);
                });
            }
            LearnerPacket::Other { kind } => panic!("packets of kind {kind} are not sent"),
        }
    }

    /// The kind of the packet.
    pub fn kind(&self) -> i32 {
        match self {
            LearnerPacket::Info { observer: true, .. } => kind::OBSERVER_INFO,
            LearnerPacket::Info { .. } => kind::FOLLOWER_INFO,
            LearnerPacket::AckEpoch { .. } => kind::ACK_EPOCH,
            LearnerPacket::Ack { .. } => kind::ACK,
            LearnerPacket::Ping { .. } => kind::PING,
            LearnerPacket::Revalidate(_) => kind::REVALIDATE,
            LearnerPacket::Request(_) => kind::REQUEST,
            LearnerPacket::Other { kind } => *kind,
        }
    }

    /// Copies all borrowed data.
    pub fn into_owned(self) -> LearnerPacket<'static> {
        match self {
            LearnerPacket::Info {
                observer,
                accepted_epoch,
                info,
            } => LearnerPacket::Info {
                observer,
                accepted_epoch,
                info,
            },
            LearnerPacket::AckEpoch {
                last_zxid,
                current_epoch,
            } => LearnerPacket::AckEpoch {
                last_zxid,
                current_epoch,
            },
            LearnerPacket::Ack { zxid } => LearnerPacket::Ack { zxid },
            LearnerPacket::Ping { zxid, touched } => LearnerPacket::Ping { zxid, touched },
            LearnerPacket::Revalidate(touch) => LearnerPacket::Revalidate(touch),
            LearnerPacket::Request(request) => LearnerPacket::Request(request.into_owned()),
            LearnerPacket::Other { kind } => LearnerPacket::Other { kind },
        }
    }
}

impl<'a> LeaderPacket<'a> {
    /// Decodes a packet from a leader.
    ///
    /// Bytes after the end of a body are ignored, as in Java.
    ///
    /// # Errors
    /// The body is too short for the kind.
    #[inline]
    pub fn read(packet: QuorumPacket<'a>) -> Result<LeaderPacket<'a>, BodyError> {
        let QuorumPacket {
            kind, zxid, data, ..
        } = packet;
        Ok(match kind {
            kind::LEADER_INFO => LeaderPacket::LeaderInfo {
                epoch: crate::zxid::epoch(zxid),
                protocol_version: BodyReader::new(kind, data.as_deref(), 4)?.i32(),
            },
            kind::DIFF => LeaderPacket::Diff { zxid },
            kind::TRUNC => LeaderPacket::Trunc { zxid },
            kind::SNAP => LeaderPacket::Snap { zxid },
            kind::NEW_LEADER => LeaderPacket::NewLeader {
                zxid,
                config: data.filter(|text| text.len() > 1).map(utf8),
            },
            kind::UP_TO_DATE => LeaderPacket::UpToDate,
            kind::PROPOSAL => LeaderPacket::Proposal {
                zxid,
                txn: data.unwrap_or_default(),
            },
            kind::COMMIT => LeaderPacket::Commit { zxid },
            kind::COMMIT_AND_ACTIVATE => LeaderPacket::CommitAndActivate {
                zxid,
                designated_leader: BodyReader::new(kind, data.as_deref(), 8)?.i64(),
            },
            kind::INFORM => LeaderPacket::Inform {
                zxid,
                txn: data.unwrap_or_default(),
            },
            kind::INFORM_AND_ACTIVATE => LeaderPacket::InformAndActivate {
                zxid,
                designated_leader: BodyReader::new(kind, data.as_deref(), 8)?.i64(),
                txn: without_front(data, 8),
            },
            kind::PING => LeaderPacket::Ping { zxid },
            kind::REVALIDATE => {
                let mut body = BodyReader::new(kind, data.as_deref(), 9)?;
                LeaderPacket::Revalidated {
                    session_id: body.i64(),
                    valid: body.bool(),
                }
            }
            kind::SYNC => LeaderPacket::Sync,
            _ => LeaderPacket::Other { kind },
        })
    }

    /// Appends the packet.
    ///
    /// # Panics
    /// The packet is [`LeaderPacket::Other`], which is never sent.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            LeaderPacket::LeaderInfo {
                epoch,
                protocol_version,
            } => {
                let zxid = crate::zxid::make(*epoch, 0);
                put(out, kind::LEADER_INFO, zxid, None, |to| {
                    to.i32(*protocol_version);
                });
            }
            LeaderPacket::NewLeader {
                zxid,
                config: Some(config),
            } => put(out, kind::NEW_LEADER, *zxid, None, |to| {
                to.raw(config.as_bytes());
            }),
            LeaderPacket::Proposal { zxid, txn } | LeaderPacket::Inform { zxid, txn } => {
                put(out, self.kind(), *zxid, None, |to| to.raw(txn));
            }
            LeaderPacket::CommitAndActivate {
                zxid,
                designated_leader,
            } => put(out, self.kind(), *zxid, None, |to| {
                to.i64(*designated_leader);
            }),
            LeaderPacket::InformAndActivate {
                zxid,
                designated_leader,
                txn,
            } => put(out, self.kind(), *zxid, None, |to| {
                to.i64(*designated_leader);
                to.raw(txn);
            }),
            LeaderPacket::Revalidated { session_id, valid } => {
                put(out, kind::REVALIDATE, -1, None, |to| {
                    to.i64(*session_id);
                    to.bool(*valid);
                });
            }
            LeaderPacket::Diff { zxid }
            | LeaderPacket::Trunc { zxid }
            | LeaderPacket::Snap { zxid }
            | LeaderPacket::Commit { zxid }
            | LeaderPacket::Ping { zxid }
            | LeaderPacket::NewLeader { zxid, config: None } => put_empty(out, self.kind(), *zxid),
            LeaderPacket::UpToDate => put_empty(out, kind::UP_TO_DATE, -1),
            LeaderPacket::Sync => put_empty(out, kind::SYNC, 0),
            LeaderPacket::Other { kind } => panic!("packets of kind {kind} are not sent"),
        }
    }

    /// The kind of the packet.
    pub fn kind(&self) -> i32 {
        match self {
            LeaderPacket::LeaderInfo { .. } => kind::LEADER_INFO,
            LeaderPacket::Diff { .. } => kind::DIFF,
            LeaderPacket::Trunc { .. } => kind::TRUNC,
            LeaderPacket::Snap { .. } => kind::SNAP,
            LeaderPacket::NewLeader { .. } => kind::NEW_LEADER,
            LeaderPacket::UpToDate => kind::UP_TO_DATE,
            LeaderPacket::Proposal { .. } => kind::PROPOSAL,
            LeaderPacket::Commit { .. } => kind::COMMIT,
            LeaderPacket::CommitAndActivate { .. } => kind::COMMIT_AND_ACTIVATE,
            LeaderPacket::Inform { .. } => kind::INFORM,
            LeaderPacket::InformAndActivate { .. } => kind::INFORM_AND_ACTIVATE,
            LeaderPacket::Ping { .. } => kind::PING,
            LeaderPacket::Revalidated { .. } => kind::REVALIDATE,
            LeaderPacket::Sync => kind::SYNC,
            LeaderPacket::Other { kind } => *kind,
        }
    }

    /// Copies all borrowed data.
    pub fn into_owned(self) -> LeaderPacket<'static> {
        let owned = |bytes: Cow<'a, [u8]>| Cow::Owned(bytes.into_owned());
        match self {
            LeaderPacket::NewLeader { zxid, config } => LeaderPacket::NewLeader {
                zxid,
                config: config.map(|text| Cow::Owned(text.into_owned())),
            },
            LeaderPacket::Proposal { zxid, txn } => LeaderPacket::Proposal {
                zxid,
                txn: owned(txn),
            },
            LeaderPacket::Inform { zxid, txn } => LeaderPacket::Inform {
                zxid,
                txn: owned(txn),
            },
            LeaderPacket::InformAndActivate {
                zxid,
                designated_leader,
                txn,
            } => LeaderPacket::InformAndActivate {
                zxid,
                designated_leader,
                txn: owned(txn),
            },
            LeaderPacket::LeaderInfo {
                epoch,
                protocol_version,
            } => LeaderPacket::LeaderInfo {
                epoch,
                protocol_version,
            },
            LeaderPacket::Diff { zxid } => LeaderPacket::Diff { zxid },
            LeaderPacket::Trunc { zxid } => LeaderPacket::Trunc { zxid },
            LeaderPacket::Snap { zxid } => LeaderPacket::Snap { zxid },
            LeaderPacket::UpToDate => LeaderPacket::UpToDate,
            LeaderPacket::Commit { zxid } => LeaderPacket::Commit { zxid },
            LeaderPacket::CommitAndActivate {
                zxid,
                designated_leader,
            } => LeaderPacket::CommitAndActivate {
                zxid,
                designated_leader,
            },
            LeaderPacket::Ping { zxid } => LeaderPacket::Ping { zxid },
            LeaderPacket::Revalidated { session_id, valid } => {
                LeaderPacket::Revalidated { session_id, valid }
            }
            LeaderPacket::Sync => LeaderPacket::Sync,
            LeaderPacket::Other { kind } => LeaderPacket::Other { kind },
        }
    }
}

impl ForwardedRequest<'_> {
    /// Copies all borrowed data.
    pub fn into_owned(self) -> ForwardedRequest<'static> {
        ForwardedRequest {
            session_id: self.session_id,
            cxid: self.cxid,
            op: self.op,
            body: Cow::Owned(self.body.into_owned()),
            authinfo: self.authinfo.into_owned(),
        }
    }
}

impl LearnerInfo {
    /// Creates the body that a learner of 3.5 or later sends.
    pub fn new(sid: i64, config_version: i64) -> LearnerInfo {
        LearnerInfo {
            sid: Some(sid),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(config_version),
        }
    }

    /// Reads the fields that are present, as `LearnerHandler` does. Releases send 8, 12 or 20
    /// bytes. As in Java, a body that is too short for a server ID yields ID 0.
    fn read(data: Option<&[u8]>) -> LearnerInfo {
        // A truncated field and all fields after it are treated as absent.
        let from = |at| Reader::new(data.and_then(|data| data.get(at..)).unwrap_or_default());
        LearnerInfo {
            sid: data.map(|_| from(0).i64().unwrap_or(0)),
            protocol_version: from(8).i32().unwrap_or(1),
            config_version: from(12).i64().ok(),
        }
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.i64(self.sid.expect("a learner knows its number"));
        to.i32(self.protocol_version);
        if let Some(version) = self.config_version {
            to.i64(version);
        }
    }
}

/// Reads the fixed fields at the start of a body whose length has been checked.
struct BodyReader<'b>(Reader<'b>);

impl<'b> BodyReader<'b> {
    fn new(kind: i32, data: Option<&'b [u8]>, wanted: usize) -> Result<BodyReader<'b>, BodyError> {
        let data = data.unwrap_or_default();
        if data.len() < wanted {
            return Err(BodyError {
                kind,
                length: data.len(),
                wanted,
            });
        }
        Ok(BodyReader(Reader::new(data)))
    }

    fn i32(&mut self) -> i32 {
        self.0.i32().expect("the length was checked")
    }

    fn i64(&mut self) -> i64 {
        self.0.i64().expect("the length was checked")
    }

    fn bool(&mut self) -> bool {
        self.0.bool().expect("the length was checked")
    }
}

fn read_touched(data: &[u8]) -> Result<Vec<Touch>, BodyError> {
    let (touched, rest) = data.as_chunks::<{ Touch::MIN_BYTES }>();
    if !rest.is_empty() {
        return Err(BodyError {
            kind: kind::PING,
            length: data.len(),
            wanted: (touched.len() + 1) * Touch::MIN_BYTES,
        });
    }
    let read = |bytes: &[u8; Touch::MIN_BYTES]| {
        Touch::from_bytes(bytes).expect("the chunk has the length of one touch")
    };
    Ok(touched.iter().map(read).collect())
}

fn without_front(data: Buf<'_>, n: usize) -> Cow<'_, [u8]> {
    match data {
        None => Cow::default(),
        Some(Cow::Borrowed(bytes)) => Cow::Borrowed(&bytes[n..]),
        Some(Cow::Owned(mut bytes)) => {
            bytes.drain(..n);
            Cow::Owned(bytes)
        }
    }
}

fn utf8(bytes: Cow<'_, [u8]>) -> Cow<'_, str> {
    match bytes {
        Cow::Borrowed(bytes) => String::from_utf8_lossy(bytes),
        Cow::Owned(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
    }
}

fn put_empty(out: &mut Vec<u8>, kind: i32, zxid: i64) {
    // The data and the identities are null, which is a length of -1.
    let mut bytes = [0xFF; QuorumPacket::MIN_BYTES];
    zxid.put(kind.put(&mut bytes));
    out.extend_from_slice(&bytes);
}

fn put(
    out: &mut Vec<u8>,
    kind: i32,
    zxid: i64,
    authinfo: Option<&[Id<'_>]>,
    body: impl FnOnce(&mut Writer<'_>),
) {
    let to = &mut Writer::for_network(out);
    to.i32(kind);
    to.i64(zxid);
    // The body length is filled in after the body has been written.
    to.i32(0);
    let begin = out.len();
    body(&mut Writer::for_network(out));
    let length = i32::try_from(out.len() - begin).expect("a body is shorter than 2 GiB");
    out[begin - 4..begin].copy_from_slice(&length.to_be_bytes());
    let to = &mut Writer::for_network(out);
    to.count(authinfo.map(<[Id<'_>]>::len));
    for id in authinfo.into_iter().flatten() {
        to.str(id.scheme.as_deref());
        to.str(id.id.as_deref());
    }
}
