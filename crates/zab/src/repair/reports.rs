//! Keeps the latest report of each member.

use std::collections::BTreeMap;

use zooid_proto::provenance::Position;
use zooid_proto::vote::{Notification, PeerState};

use super::report::{DataReport, UNKNOWN_WRITE};
use crate::io::Sid;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Report,
    /// The vote of Java, which is at least that server's own position.
    Vote,
    /// The notification of such a server that has a leader. Its log may have grown since.
    Role,
}

#[derive(Debug)]
struct Entry {
    report: DataReport,
    source: Source,
    /// Whether the report came on the connection that is open now.
    is_current: bool,
    is_conflicting: bool,
}

#[derive(Debug, Default)]
pub(crate) struct MemberReports {
    /// `None` if this server takes no part in the exchange.
    own: Option<DataReport>,
    members: BTreeMap<Sid, Entry>,
    /// Set when something has happened that the rules of `peer/repair` must see at once.
    pub(crate) needs_review: bool,
}

impl MemberReports {
    pub(crate) fn own(&self) -> Option<&DataReport> {
        self.own.as_ref()
    }

    pub(crate) fn set_own(&mut self, own: DataReport) {
        for entry in self.members.values_mut() {
            entry.is_conflicting =
                entry.source == Source::Report && own.conflicts_with(&entry.report);
        }
        self.own = Some(own);
    }

    /// Records a report, and returns whether it is the first on its connection.
    pub(crate) fn on_report(&mut self, sid: Sid, report: DataReport) -> bool {
        let before = self.insert(sid, report, Source::Report);
        before.is_none_or(|entry| !entry.is_current)
    }

    /// Infers what it can from a notification without a report.
    pub(crate) fn on_notification(&mut self, sid: Sid, vote: &Notification<'_>) {
        let position = Position::new(vote.peer_epoch, vote.zxid);
        let known = self.members.get(&sid).filter(|entry| entry.is_current);
        let source = match vote.state {
            // A leader that hands over sends a probe without a candidate.
            Some(PeerState::Looking) if vote.leader != i64::MIN => Source::Vote,
            // The election's result changes no log until a new epoch is established.
            _ if known.is_some_and(|entry| entry.report.position.epoch >= position.epoch) => return,
            _ => Source::Role,
        };
        let report = DataReport {
            position,
            accepted_epoch: position.epoch,
            first_write: Some(UNKNOWN_WRITE),
            ..DataReport::default()
        };
        self.insert(sid, report, source);
    }

    fn insert(&mut self, sid: Sid, report: DataReport, source: Source) -> Option<Entry> {
        let own = self.own.as_ref()?;
        let entry = Entry {
            is_conflicting: source == Source::Report && own.conflicts_with(&report),
            is_current: true,
            report,
            source,
        };
        self.needs_review = true;
        self.members.insert(sid, entry)
    }

    /// Records that the connections to the matching servers were closed or replaced.
    pub(crate) fn on_disconnected(&mut self, matches: impl Fn(Sid) -> bool) {
        for (&sid, entry) in &mut self.members {
            entry.is_current &= !matches(sid);
        }
        self.needs_review = true;
    }

    /// Forgets the disconnected servers that are not members.
    pub(crate) fn prune(&mut self, is_member: impl Fn(Sid) -> bool) {
        (self.members).retain(|&sid, entry| entry.is_current || is_member(sid));
    }

    pub(crate) fn is_conflicting(&self, sid: Sid) -> bool {
        (self.members.get(&sid)).is_some_and(|entry| entry.is_conflicting)
    }

    /// Whether `sid` has sent a notification or a report, on any connection.
    pub(crate) fn has_heard_from(&self, sid: Sid) -> bool {
        self.members.contains_key(&sid)
    }

    /// The last report that `sid` has sent, on any connection.
    pub(crate) fn last_of(&self, sid: Sid) -> Option<&DataReport> {
        let entry = self.members.get(&sid)?;
        (entry.source == Source::Report).then_some(&entry.report)
    }

    /// The connected servers that send reports.
    pub(crate) fn reporting(&self) -> impl Iterator<Item = (Sid, &DataReport)> {
        self.select(|source| source == Source::Report)
    }

    /// The connected servers whose position is known.
    pub(crate) fn present(&self) -> impl Iterator<Item = (Sid, &DataReport)> {
        self.select(|source| source != Source::Role)
    }

    /// The connected servers that have sent anything.
    pub(crate) fn connected(&self) -> impl Iterator<Item = (Sid, &DataReport)> {
        self.select(|_| true)
    }

    fn select(&self, wanted: fn(Source) -> bool) -> impl Iterator<Item = (Sid, &DataReport)> {
        let entries = self.members.iter();
        let entries = entries.filter(move |(_, entry)| entry.is_current && wanted(entry.source));
        entries.map(|(&sid, entry)| (sid, &entry.report))
    }
}
