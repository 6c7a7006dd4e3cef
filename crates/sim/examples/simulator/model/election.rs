//! Runs a whole election among connected hosts as one step.
//!
//! It calls the shipped decisions about memberships, conflicts and eligibility. Counting votes, following a leader and
//! exchanging memberships are the model's own.

use std::collections::{BTreeMap, BTreeSet};

use zooid_config::{MembershipChoice, StoredVersions, choose_membership};
use zooid_proto::provenance::{Position, RecoveryCause};
use zooid_zab::{
    DataReport, Eligibility, OwnHosts, PeerSettings, Proposal, RecoveredPeerState, VotingEvidence,
    is_unlogged_proposal, reconcile,
};

use super::scenario::{Hosts, Mutation, SPARE, each, line, membership, sid};
use super::state::{Config, Disk, TxnKind};
use super::steps::Ensemble;

/// What the checks need to know of a running server.
#[derive(Clone, Copy)]
pub(super) struct Participant {
    pub(super) host: usize,
    pub(super) config: Config,
    pub(super) proposed: Option<Config>,
    pub(super) is_recovering: bool,
    /// Whether its disk shows a limit to what it can have acknowledged.
    pub(super) knows_limit: bool,
    pub(super) has_write: bool,
}

/// A running server.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) host: usize,
    pub(super) config: Config,
    pub(super) proposed: Option<Config>,
    pub(super) report: DataReport,
    max_acknowledged: Option<Position>,
    eligibility: Eligibility,
    /// The voters of another server's proposal that adds this one.
    fellow_voters: Hosts,
    /// The voters in its `zoo.cfg`.
    pub(super) file: Hosts,
    /// Whether it has started with those.
    pub(super) uses_file: bool,
}

/// The result of an election.
pub(super) struct Elected {
    pub(super) leader: Participant,
    /// The servers whose ACKEPOCH counts, with the leader.
    pub(super) supporters: Vec<Participant>,
    /// Their hosts.
    pub(super) votes: Hosts,
    /// All that synchronise, with the leader.
    pub(super) followers: Hosts,
    /// All that have the leader's membership.
    pub(super) agreeing: Hosts,
    /// The hosts that have started with the lines of their `zoo.cfg`, and those lines.
    pub(super) applied_files: Vec<(usize, Hosts)>,
}

impl Participant {
    /// The voters of its committed and its proposed membership.
    pub(super) fn listed(self) -> Hosts {
        self.config.1 | self.proposed.map_or(0, |proposed| proposed.1)
    }

    pub(super) fn lists_id_of(self, host: usize) -> bool {
        each(self.listed()).any(|listed| sid(listed) == sid(host))
    }
}

impl Server {
    fn participant(&self) -> Participant {
        Participant {
            host: self.host,
            config: self.config,
            proposed: self.proposed,
            is_recovering: self.report.provenance.recovery.is_some(),
            knows_limit: self.max_acknowledged.is_some(),
            has_write: self.report.first_write.is_some(),
        }
    }

    pub(super) fn listed(&self) -> Hosts {
        self.participant().listed()
    }

    fn lists_id_of(&self, other: &Server) -> bool {
        self.participant().lists_id_of(other.host)
    }

    fn is_connected_to(&self, other: &Server) -> bool {
        let dials =
            |from: &Server, to: &Server| (from.listed() | from.fellow_voters) >> to.host & 1 == 1;
        dials(self, other) || dials(other, self)
    }

    fn is_blank(&self) -> bool {
        let report = &self.report;
        report.position.zxid == 0
            && report.accepted_epoch == 0
            && report.provenance.recovery.is_none()
    }

    fn supports(&self, leader: &Server) -> bool {
        let position = leader.report.position;
        self.report.electorate.contains(&sid(self.host))
            && self.report.position <= position
            && match self.eligibility {
                Eligibility::Unrestricted => true,
                Eligibility::AtLeast { position: min, .. } => position >= min,
                _ => false,
            }
    }

    /// A learner refuses another history, and one that lacks what it knows to be committed.
    fn may_follow(&self, leader: &Server) -> bool {
        let (own, theirs) = (&self.report, &leader.report);
        self.host == leader.host
            || self.is_connected_to(leader)
                && self.lists_id_of(leader)
                && leader.proposed.is_none_or(|it| {
                    self.config.1 >> self.host & 1 == 1 || accepts(self.host, it.1)
                })
                && !own.conflicts_with(theirs)
                && (own.position.zxid == 0 || own.provenance.committed.zxid <= theirs.position.zxid)
    }
}

/// Whether the servers on `hosts` are a majority of `voters`. Servers know each other only by ID.
pub(super) fn is_quorum(voters: Hosts, hosts: Hosts) -> bool {
    let votes = each(voters).filter(|&voter| each(hosts).any(|host| sid(host) == sid(voter)));
    2 * votes.count() > voters.count_ones() as usize
}

impl Ensemble {
    /// Starts the server on a host whose `zoo.cfg` lists the voters in `file`. A damaged sole voter
    /// refuses to start, and so does a server whose stored membership gives its ID to another host.
    pub(super) fn start(&self, disk: &Disk, host: usize, file: Hosts) -> Option<Server> {
        let config = self.configured(file, disk);
        let mut boot = boot_state(host, disk);
        let mut report = DataReport::default();
        report.provenance = reconcile(&disk.provenance(), &mut boot);
        report.position = Position::new(boot.current_epoch, boot.last_zxid);
        if report.provenance.recovery.is_some() && boot.last_zxid == 0 {
            report.position = Position::default();
        }
        report.accepted_epoch = boot.accepted_epoch;
        let write = disk.log.iter().find(|txn| txn.kind == TxnKind::Write);
        report.first_write = write.map(|txn| txn.zxid);
        let is_damaged = report.provenance.recovery == Some(RecoveryCause::Damaged);
        let may_start = (!is_damaged || config.1 != 1 << host) && accepts(host, config.1);
        may_start.then(|| Server {
            host,
            config,
            proposed: disk.proposed.filter(|it| {
                let is_unlogged = is_unlogged_proposal(it.0, boot.last_zxid, &report.provenance);
                config.0 > 0 && it.0 > config.0 && !is_unlogged
            }),
            report,
            max_acknowledged: disk.stopped_at.map(|at| Position::new(at.0, at.1)),
            eligibility: Eligibility::Unrestricted,
            fellow_voters: 0,
            file,
            uses_file: config.0 == 0,
        })
    }

    fn configured(&self, file: Hosts, disk: &Disk) -> Config {
        if disk.stored.is_empty() || self.mutation == Some(Mutation::StoredMembership) {
            return (0, file);
        }
        let first_lines = (0, disk.first_lines.unwrap_or(file));
        let all = disk.stored.iter().copied().chain([first_lines]);
        let stored = StoredVersions::from_iter(all.map(|it| (it.0, Some(membership(it.1, it.0)))));
        match choose_membership(&membership(file, 0), &stored, true) {
            MembershipChoice::Stored(version) => {
                let found = disk.stored.iter().find(|it| it.0 == version);
                *found.expect("the version is stored")
            }
            _ => (0, file),
        }
    }

    /// Returns the leader that the servers establish, if any.
    pub(super) fn elect(&self, servers: &[&Server]) -> Option<Elected> {
        let applied = servers.iter().filter(|it| it.uses_file);
        let applied_files = Vec::from_iter(applied.map(|it| (it.host, it.file)));
        let mut servers = Vec::from_iter(servers.iter().copied().cloned());
        while exchange(&mut servers) {}
        for at in 0..servers.len() {
            let own = &servers[at];
            let requests = servers.iter().filter(|it| {
                it.proposed.is_some()
                    && own.lists_id_of(it)
                    && it.lists_id_of(own)
                    && !own.lists_id_of(own)
            });
            let accepted = requests
                .filter_map(|it| it.proposed)
                .find(|it| accepts(own.host, it.1));
            let server = &mut servers[at];
            server.fellow_voters = accepted.map_or(0, |it| it.1);
            let itself = Hosts::from(accepted.is_some()) << server.host;
            server.report.electorate = each(server.listed() | itself).map(sid).collect();
            server.report.proposal = (server.listed() != server.config.1).then(String::new);
        }
        for at in 0..servers.len() {
            servers[at].eligibility = self.eligibility(&servers[at], &servers);
        }
        servers.sort_by_key(|it| (it.report.position, sid(it.host)));
        servers.iter().rev().find_map(|leader| {
            let followers = deciding(servers.iter().filter(|it| it.may_follow(leader)).collect());
            let supporters = deciding(
                followers
                    .iter()
                    .copied()
                    .filter(|it| it.supports(leader))
                    .collect(),
            );
            let votes = hosts_of(supporters.iter().copied());
            let is_established = each(leader.config.1).any(|host| sid(host) == sid(leader.host))
                && votes >> leader.host & 1 == 1
                && leader.report.provenance.recovery != Some(RecoveryCause::Diverged)
                && is_quorum(leader.config.1, votes)
                && leader.proposed.is_none_or(|it| is_quorum(it.1, votes));
            is_established.then(|| Elected {
                leader: leader.participant(),
                supporters: supporters.into_iter().map(Server::participant).collect(),
                votes,
                followers: hosts_of(followers),
                agreeing: hosts_of(servers.iter().filter(|it| it.config == leader.config)),
                applied_files: applied_files.clone(),
            })
        })
    }

    /// Whether the `former` members elect a leader of their own, although the `serving` ones answer them.
    pub(super) fn elects_beside(&self, former: &[&Server], serving: &[&Server]) -> bool {
        let mut servers = Vec::from_iter(former.iter().chain(serving).copied().cloned());
        for server in &mut servers[former.len()..] {
            server.report.is_serving = self.mutation != Some(Mutation::Supersedes);
        }
        while exchange(&mut servers) {}
        let version = serving.iter().map(|it| it.config.0).min();
        let left_behind = servers.iter().filter(|it| Some(it.config.0) < version);
        self.elect(&Vec::from_iter(left_behind)).is_some()
    }

    fn eligibility(&self, own: &Server, servers: &[Server]) -> Eligibility {
        if own.is_blank() {
            return Eligibility::Unrestricted;
        }
        let connected = servers
            .iter()
            .filter(|it| it.is_connected_to(own) && !it.is_blank());
        let mut reports = Vec::from_iter(connected.map(|it| (sid(it.host), &it.report)));
        let mut silent = Vec::new();
        if self.mutation == Some(Mutation::ListsOfOthers) {
            silent.extend(reports.iter().map(|it| (it.0, it.1.clone())));
            silent.iter_mut().for_each(|it| it.1.electorate.clear());
            reports = silent.iter().map(|it| (it.0, &it.1)).collect();
        }
        reports.push((sid(own.host), &own.report));
        let evidence = VotingEvidence {
            sid: sid(own.host),
            reports: BTreeMap::from_iter(reports),
            max_acknowledged: own.max_acknowledged,
            is_versioned: own.config.0 > 0,
            is_uninitialised: false,
        };
        evidence.eligibility(|sids: &BTreeSet<i64>| {
            let hosts = (0..SPARE).filter(|&host| sids.contains(&sid(host)));
            is_quorum(own.config.1, hosts.map(|host| 1 << host).sum())
        })
    }
}

/// Whether the server on `host` accepts a membership with these voters.
pub(super) fn accepts(host: usize, voters: Hosts) -> bool {
    let listed = each(voters).find(|&it| sid(it) == sid(host));
    listed.is_none_or(|it| OwnHosts::new(Some(line(host)), Some(|_| false)).accept(line(it)))
}

/// Keeps the servers whose own membership has a quorum among those that remain, as each decides by that.
fn deciding(mut servers: Vec<&Server>) -> Vec<&Server> {
    loop {
        let hosts = hosts_of(servers.iter().copied());
        servers.retain(|it| is_quorum(it.config.1, hosts));
        if hosts_of(servers.iter().copied()) == hosts {
            return servers;
        }
    }
}

/// Lets one server act on another's notification. Returns `false` once none has anything to learn.
fn exchange(servers: &mut Vec<Server>) -> bool {
    let count = servers.len();
    let pairs = (0..count).flat_map(|a| (0..count).map(move |b| (a, b)));
    for (a, b) in pairs.filter(|(a, b)| a != b) {
        let (own, other) = (&servers[a], &servers[b]);
        if !own.is_connected_to(other) {
            continue;
        }
        if other.config.0 > own.config.0 && !own.report.conflicts_with(&other.report) {
            let config = other.config;
            if accepts(own.host, config.1) {
                servers[a].config = config;
                servers[a].proposed.take_if(|it| it.0 <= config.0);
            } else {
                servers.remove(a);
            }
            return true;
        }
        let is_voter = each(own.config.1).any(|host| sid(host) == sid(other.host));
        let cause = own.report.required_recovery(sid(own.host), &other.report);
        if let Some(cause) = cause.filter(|_| is_voter) {
            let own = &mut servers[a];
            own.report.provenance.recovery = Some(cause);
            own.max_acknowledged = None;
            if cause == RecoveryCause::Diverged || own.report.position.zxid == 0 {
                own.report.position = Position::default();
            }
            return true;
        }
    }
    false
}

pub(super) fn hosts_of<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Hosts {
    servers.into_iter().map(|it| 1 << it.host).sum()
}

fn boot_state(host: usize, disk: &Disk) -> RecoveredPeerState {
    // A recovery writes a snapshot, so no start replays anything before it.
    let since_fork = disk.log.rsplit(|txn| txn.kind == TxnKind::Fork).next();
    let recent = since_fork.into_iter().flatten().map(|txn| Proposal {
        zxid: txn.zxid,
        bytes: [txn.id].as_slice().into(),
    });
    RecoveredPeerState {
        params: PeerSettings::of(sid(host)),
        config: String::new(),
        next_config: None,
        accepted_epoch: disk.accepted_epoch,
        current_epoch: disk.current_epoch,
        last_zxid: disk.last_zxid(),
        log: Vec::new(),
        recent: recent.collect(),
        may_have_lost_data: false,
        origin: Default::default(),
    }
}
