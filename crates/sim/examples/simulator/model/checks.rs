//! Checks the invariants at each election, and names each loss that no rule can prevent.
//!
//! - M1: a member's membership goes back to an earlier version exactly if its `zoo.cfg` has new lines.
//! - M2: in a versioned membership, a server ID counts for one host.
//! - M3: a leader has every acknowledged write that a listed voter still holds.
//! - M4: no leader is behind a commit that one of its voters has recorded.
//! - M5: with all listed voters present and one complete copy, the ensemble serves it. A stranger changes nothing.
//! - M6: former members that reach a serving member of a recovered ensemble elect no leader.

use super::election::{Elected, Participant, Server, hosts_of};
use super::scenario::{Hosts, Origin, SPARE, each};
use super::state::{AcknowledgedWrite, Ending, State, Txn, TxnKind};
use super::steps::Ensemble;

pub(super) const INVARIANTS: [&str; 6] = ["M1", "M2", "M3", "M4", "M5", "M6"];

/// A loss that `docs/reference/durability.md` lists under the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Excuse {
    NoCopy,
    EmptyQuorum,
    OldImage,
    UnrecordedTail,
    DisjointQuorums,
    UnlistedCopy,
    Survivor,
    CopiedSeed,
    SecondHost,
    ReturningQuorum,
}

impl Excuse {
    pub(super) const ALL: [Excuse; 10] = {
        use Excuse::*;
        [
            NoCopy,
            EmptyQuorum,
            OldImage,
            UnrecordedTail,
            DisjointQuorums,
            UnlistedCopy,
            Survivor,
            CopiedSeed,
            SecondHost,
            ReturningQuorum,
        ]
    };

    pub(super) fn name(self) -> &'static str {
        match self {
            Excuse::NoCopy => "no copy",
            Excuse::EmptyQuorum => "empty quorum",
            Excuse::OldImage => "old image",
            Excuse::UnrecordedTail => "unrecorded tail",
            Excuse::DisjointQuorums => "disjoint quorums",
            Excuse::UnlistedCopy => "unlisted copy",
            Excuse::Survivor => "late survivor",
            Excuse::CopiedSeed => "copied seed",
            Excuse::SecondHost => "second host",
            Excuse::ReturningQuorum => "returning quorum",
        }
    }
}

impl Ensemble {
    /// Judges an election among `servers`, which are as they have started.
    pub(super) fn judge(
        &self,
        state: &State,
        servers: &[&Server],
        elected: Option<&Elected>,
    ) -> Option<Ending> {
        let has_wrong_membership = |it: &&Server| {
            let disk = &state.hosts[it.host].disk;
            let mut known = disk.stored.iter().map(|it| it.1).chain(disk.first_lines);
            let is_edited = self.scenario.edits && !known.any(|voters| voters == it.file);
            (disk.stored.last()).is_some_and(|newest| (it.config.0 < newest.0) != is_edited)
        };
        if servers.iter().any(has_wrong_membership) {
            return Some(Ending::Violation("M1"));
        }
        if matches!(self.scenario.origin, Origin::Recovered { .. }) {
            if self.has_second_leader(state, servers) {
                return Some(Ending::Violation("M6"));
            }
            if elected.is_some_and(|it| !state.hosts[it.leader.host].disk.has_fork()) {
                return Some(Ending::Excused(Excuse::ReturningQuorum));
            }
        }
        let Some(elected) = elected else {
            return self
                .must_serve(state, servers)
                .then_some(Ending::Violation("M5"));
        };
        let (leader, votes) = (&elected.leader, elected.votes);
        let is_impostor = |host: usize, holder: usize| {
            votes >> host & 1 == 1 && leader.config.1 >> holder & 1 == 1
        };
        if leader.config.0 > 0 && (is_impostor(2, SPARE) || is_impostor(SPARE, 2)) {
            return Some(Ending::Violation("M2"));
        }
        let log = &state.hosts[leader.host].disk;
        let lost = state.writes.iter().filter(|write| !log.has(write.id));
        let endings =
            Vec::from_iter(lost.map(|write| self.judge_loss(state, servers, elected, write)));
        let violation = endings.iter().find(|it| matches!(it, Ending::Violation(_)));
        violation.or(endings.first()).copied()
    }

    /// M6. Of the recovered ensemble, the former members know only host 1.
    fn has_second_leader(&self, state: &State, servers: &[&Server]) -> bool {
        let (mut recovered, former): (Vec<_>, Vec<_>) =
            (servers.iter().copied()).partition(|it| state.hosts[it.host].disk.has_fork());
        let serving = self.elect(&recovered).map_or(0, |it| it.followers);
        recovered.retain(|it| serving >> it.host & 1 == 1);
        serving & 1 == 1 && self.elects_beside(&former, &recovered)
    }

    fn judge_loss(
        &self,
        state: &State,
        servers: &[&Server],
        elected: &Elected,
        write: &AcknowledgedWrite,
    ) -> Ending {
        let disk = |host: usize| &state.hosts[host].disk;
        let (votes, present) = (elected.votes, hosts_of(servers.iter().copied()));
        // A supporter that the leader does not list is no part of its quorum.
        let voters = elected.supporters.iter();
        let voters = voters.filter(|it| elected.leader.lists_id_of(it.host));
        let listed = voters.fold(0, |all, it| all | it.listed());
        let holders: Hosts = (each(self.scenario.hosts()).filter(|&it| disk(it).has(write.id)))
            .map(|host| 1 << host)
            .sum();
        let is_recorded = each(votes).any(|host| disk(host).recorded_writes >> write.id & 1 == 1);
        // A member that knows of its loss gets no excuse, unless it trusts the end of the old state.
        let unnoticed = elected.supporters.iter().find_map(|it| {
            let trusts_disk = !it.is_recovering || it.knows_limit;
            state.hosts[it.host].reverted.filter(|_| trusts_disk)
        });
        let has_second_host = self.scenario.origin == Origin::Stranger
            && votes >> SPARE & 1 == 1
            && !self.is_refutable(state, elected);
        let has_passed = |other: usize, own: usize| {
            let (other, own) = (disk(other), disk(own));
            other.current_epoch > own.current_epoch || other.log.iter().any(|it| !own.has(it.id))
        };
        let is_late = each(holders).all(|own| each(present).any(|other| has_passed(other, own)));
        let is_late = is_late || holders & elected.leader.config.1 == 0;
        let is_unused = |host: usize| disk(host).log.iter().all(|txn| !state.is_write(txn));
        let is_founded = each(votes).all(|host| is_unused(host) && disk(host).recorded_writes == 0);
        // Until its first transaction, a member of an empty quorum has the disk of a lagging one.
        let has_founder = elected.supporters.iter().any(|it| {
            !it.is_recovering && disk(it.host).log.is_empty() && disk(it.host).current_epoch > 0
        });
        // These disks equal those of a standalone server's first start with new members.
        let looks_like_growth = disk(elected.leader.host).provenance().is_unreplicated()
            && each(votes).all(|host| host == elected.leader.host || is_unused(host));
        // An unnoticed old image has forgotten a promise, so two leaders have shared an epoch.
        let is_zxid_reused = !write.is_standalone
            && (disk(elected.leader.host).log.iter()).any(|txn| txn.zxid == write.zxid)
            && each(write.hosts).any(|host| state.hosts[host].reverted == Some(Excuse::OldImage));
        Ending::Excused(if has_second_host {
            Excuse::SecondHost
        } else if is_zxid_reused {
            Excuse::OldImage
        } else if is_recorded {
            return Ending::Violation("M4");
        } else if holders == 0 {
            Excuse::NoCopy
        } else if holders & listed == 0 {
            Excuse::UnlistedCopy
        } else if (is_founded || has_founder) && holders & present & elected.leader.listed() == 0 {
            Excuse::EmptyQuorum
        } else if looks_like_growth && holders & present == 0 {
            Excuse::CopiedSeed
        } else if let Some(excuse) = unnoticed {
            excuse
        } else if write.is_standalone
            && holders & !elected.followers != 0
            && (is_late || self.all_listed(servers) & !present != 0)
        {
            Excuse::Survivor
        } else if self.scenario.edits && self.scenario.lists.len() > 1 && write.hosts & votes == 0 {
            Excuse::DisjointQuorums
        } else {
            return Ending::Violation("M3");
        })
    }

    /// Whether a voter has data that shows the stranger's history to be another.
    fn is_refutable(&self, state: &State, elected: &Elected) -> bool {
        let mut members = elected.supporters.iter().filter(|it| it.host != SPARE);
        members.any(|it| {
            state.hosts[it.host]
                .disk
                .log
                .iter()
                .any(|txn| state.is_write(txn))
        })
    }

    fn all_listed(&self, servers: &[&Server]) -> Hosts {
        servers.iter().fold(0, |all, it| all | it.listed())
    }

    /// M5: whether these servers have no reason to wait.
    fn must_serve(&self, state: &State, servers: &[&Server]) -> bool {
        let present = hosts_of(servers.iter().copied());
        if self.scenario.origin == Origin::Stranger && present >> SPARE & 1 == 1 {
            let members = Vec::from_iter(servers.iter().filter(|it| it.host != SPARE).copied());
            let is_intact = |it: &Participant| !it.is_recovering && it.has_write;
            return (self.elect(&members)).is_some_and(|it| it.supporters.iter().all(is_intact));
        }
        let newest = servers.iter().max_by_key(|it| (it.config.0, it.proposed));
        let newest = newest.expect("an election has a server");
        let is_agreed = !self.scenario.edits
            || newest.config.0 > 0
            || servers.iter().all(|it| it.config == newest.config);
        if !is_agreed || present != newest.listed() {
            return false;
        }
        let is_used = |it: &&&Server| {
            it.report.first_write.is_some() || it.report.provenance.recovery.is_some()
        };
        // A complete copy has every write, and all that any server has recorded as committed.
        let is_complete = |it: &&Server| {
            let log = &state.hosts[it.host].disk;
            let has_commits = |other: &&Server| {
                let known = &other.report.provenance;
                let mut positions = known.witnessed.values().chain([&known.committed]);
                positions.all(|it| it.zxid == 0 || log.log.iter().any(|txn| txn.zxid == it.zxid))
            };
            newest.config.1 >> it.host & 1 == 1
                && state.writes.iter().all(|write| log.has(write.id))
                && servers.iter().filter(is_used).all(has_commits)
        };
        // An operator must choose if a standalone server or an unnoticed fault has forked the history.
        let is_unnoticed =
            state.has_reused_epoch || state.hosts.iter().any(|it| it.reverted.is_some());
        let is_forked = servers.iter().filter(is_used).any(|one| {
            let (known, mut others) = (&one.report.provenance, servers.iter().filter(is_used));
            (known.standalone_after.is_some() || known.is_unreplicated() || is_unnoticed)
                && others.any(|other| one.report.conflicts_with(&other.report))
        });
        // A voter that only a proposal adds cannot lead. If it is ahead of voters that have lost data, it
        // may have acknowledged writes, and M3 forbids any other leader.
        let (voters, joining): (Vec<_>, Vec<_>) =
            (servers.iter().copied()).partition(|it| newest.config.1 >> it.host & 1 == 1);
        let best = |all: &[&Server]| all.iter().map(|it| it.report.position).max();
        let has_lost_data =
            |it: &&Server| it.report.provenance.recovery.is_some() || it.report.position.zxid == 0;
        let is_outrun = voters.iter().any(has_lost_data) && best(&joining) > best(&voters);
        servers.iter().any(is_complete) && !is_forked && !is_outrun
    }
}

impl State {
    fn is_write(&self, txn: &Txn) -> bool {
        txn.kind == TxnKind::Write && self.writes.iter().any(|write| write.id == txn.id)
    }
}
