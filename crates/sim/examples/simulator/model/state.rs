//! Defines a state of the model: each host's disk, and what only the checks know.

use std::sync::Arc;

use zooid_proto::provenance::{Position, Provenance};
use zooid_proto::{Reader, Writer};

use super::checks::Excuse;
use super::scenario::{Hosts, SPARE};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TxnKind {
    Session,
    Write,
    Reconfig,
    /// The first zxid of a recovery's epoch.
    Fork,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Txn {
    pub(super) zxid: i64,
    pub(super) kind: TxnKind,
    /// Tells it from another transaction with the same zxid.
    pub(super) id: u8,
}

impl Txn {
    pub(super) fn acknowledged_by(self, hosts: Hosts) -> AcknowledgedWrite {
        AcknowledgedWrite {
            id: self.id,
            zxid: self.zxid,
            hosts,
            is_standalone: false,
        }
    }
}

/// A membership: its version and its voters.
pub(super) type Config = (i64, Hosts);

/// A data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Disk {
    pub(super) log: Vec<Txn>,
    pub(super) current_epoch: i64,
    pub(super) accepted_epoch: i64,
    /// The encoded provenance, or nothing.
    record: Vec<u8>,
    /// The epoch and zxid of a clean stop, on a damaged member.
    pub(super) stopped_at: Option<(i64, i64)>,
    /// The committed memberships, oldest first.
    pub(super) stored: Vec<Config>,
    /// The voters of the stored version 0, where `zoo.cfg` can change.
    pub(super) first_lines: Option<Hosts>,
    pub(super) proposed: Option<Config>,
    /// For the checks: the IDs of the writes that the record knows to be committed, as bits.
    pub(super) recorded_writes: u16,
}

impl Disk {
    pub(super) fn last_zxid(&self) -> i64 {
        self.log.last().map_or(0, |txn| txn.zxid)
    }

    pub(super) fn position(&self) -> Position {
        Position::new(self.current_epoch, self.last_zxid())
    }

    pub(super) fn has(&self, id: u8) -> bool {
        self.log.iter().any(|txn| txn.id == id)
    }

    pub(super) fn has_fork(&self) -> bool {
        self.log.iter().any(|txn| txn.kind == TxnKind::Fork)
    }

    pub(super) fn provenance(&self) -> Provenance {
        Provenance::decode(&mut Reader::new(&self.record)).unwrap_or_default()
    }

    pub(super) fn set_provenance(&mut self, provenance: &Provenance) {
        self.record.clear();
        provenance.encode(&mut Writer::disk(&mut self.record));
    }

    pub(super) fn commit_config(&mut self, config: Config) {
        if self.stored.last().is_none_or(|last| last.0 < config.0) {
            self.stored.push(config);
        }
        self.proposed.take_if(|proposed| proposed.0 <= config.0);
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Host {
    pub(super) disk: Arc<Disk>,
    /// Its disk before its last term, for an old image.
    pub(super) image: Arc<Disk>,
    /// Set if its disk has gone back to a state that looks intact, and it has not served since.
    pub(super) reverted: Option<Excuse>,
}

impl Host {
    pub(super) fn disk_mut(&mut self) -> &mut Disk {
        Arc::make_mut(&mut self.disk)
    }
}

/// A write that a client has seen succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct AcknowledgedWrite {
    pub(super) id: u8,
    pub(super) zxid: i64,
    /// The hosts that acknowledged it.
    pub(super) hosts: Hosts,
    pub(super) is_standalone: bool,
}

/// An established leader that has not committed a client's request yet, and the hosts that follow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Term {
    pub(super) leader: usize,
    pub(super) hosts: Hosts,
    pub(super) config: Config,
    /// The hosts whose `zoo.cfg` lists the leader's voters. The others have the scenario's other list.
    pub(super) agreeing: Hosts,
}

/// Why the exploration stops at a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Ending {
    Violation(&'static str),
    Excused(Excuse),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) hosts: [Host; SPARE + 1],
    pub(super) term: Option<Term>,
    pub(super) writes: Vec<AcknowledgedWrite>,
    /// Whether an unnoticed fault has let a leader begin an epoch that was not new.
    pub(super) has_reused_epoch: bool,
    pub(super) terms: u8,
    pub(super) faults: u8,
    pub(super) txns: u8,
    pub(super) ending: Option<Ending>,
}
