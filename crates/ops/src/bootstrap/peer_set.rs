//! Derives the members' host names and server IDs from a headless service's naming scheme.

use anyhow::bail;
use zooid_config::{Member, Membership, Role};
use zooid_runtime::startup::admission::remove_member;

const QUORUM_PORT: u16 = 2888;
const ELECTION_PORT: u16 = 3888;
/// Upper bound on the number of peers that are probed.
pub(super) const MAX_MEMBERS: usize = 256;

/// A headless service, parsed from `dns:NAME` or `dns:NAME:QUORUM_PORT:ELECTION_PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeadlessService {
    domain: String,
    quorum_port: u16,
    election_port: u16,
}

impl HeadlessService {
    /// Returns the election port of `service`, or the default port.
    pub fn election_port(service: Option<&HeadlessService>) -> u16 {
        service.map_or(ELECTION_PORT, |service| service.election_port)
    }
}

impl std::str::FromStr for HeadlessService {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<HeadlessService> {
        let Some(rest) = text.strip_prefix("dns:").filter(|name| !name.is_empty()) else {
            bail!("--peers {text}: expected dns:NAME, the name of a headless service");
        };
        let (name, quorum_port, election_port) = match rest.split(':').collect::<Vec<_>>()[..] {
            [name] => (name, Ok(QUORUM_PORT), Ok(ELECTION_PORT)),
            [name, quorum, election] => (name, quorum.parse(), election.parse()),
            _ => {
                bail!("--peers {text}: expected dns:NAME or dns:NAME:{QUORUM_PORT}:{ELECTION_PORT}")
            }
        };
        let (Ok(quorum_port), Ok(election_port)) = (quorum_port, election_port) else {
            bail!("--peers {text}: expected two port numbers after the name");
        };
        // An SRV name such as _election._tcp.zk is the service name with two leading labels.
        let labels = name.trim_end_matches('.').split('.');
        let labels: Vec<&str> = labels.skip_while(|label| label.starts_with('_')).collect();
        Ok(HeadlessService {
            domain: labels.join("."),
            quorum_port,
            election_port,
        })
    }
}

/// How members discover each other.
#[derive(Debug, Clone)]
pub struct PeerOptions {
    /// The service whose hosts are the members.
    pub service: HeadlessService,
    /// How many members form a new ensemble. Others join later.
    pub initial_members: usize,
    /// The server ID of the host with ordinal 0.
    pub first_id: i64,
}

/// The members of a service, each identified by the ordinal at the end of its host name.
#[derive(Debug, Clone)]
pub(super) struct PeerSet {
    /// The host name without its ordinal.
    prefix: String,
    pub(super) options: PeerOptions,
    /// This host's ordinal.
    pub(super) ordinal: usize,
}

impl PeerSet {
    /// `host` is this container's host name, with or without the domain.
    pub(super) fn new(host: &str, options: PeerOptions) -> anyhow::Result<PeerSet> {
        if !(1..=MAX_MEMBERS).contains(&options.initial_members) {
            bail!(
                "--first-members {}: expected 1 to {MAX_MEMBERS}",
                options.initial_members
            );
        }
        let name = host.split('.').next().unwrap_or_default();
        let prefix = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let Ok(ordinal) = name[prefix.len()..].parse() else {
            bail!(
                "--peers: this host is called {host}: expected a number at the end of its name, as in zk-0, which \
                 identifies the member"
            );
        };
        Ok(PeerSet {
            prefix: prefix.to_owned(),
            options,
            ordinal,
        })
    }

    pub(super) fn election_port(&self) -> u16 {
        self.options.service.election_port
    }

    /// Returns the ordinals of the initial members other than this one.
    pub(super) fn other_initial_members(&self) -> impl Iterator<Item = usize> + Clone {
        (0..self.options.initial_members).filter(|ordinal| *ordinal != self.ordinal)
    }

    pub(super) fn is_initial_member(&self) -> bool {
        self.ordinal < self.options.initial_members
    }

    pub(super) fn id(&self, ordinal: usize) -> i64 {
        self.options.first_id.saturating_add(ordinal as i64)
    }

    pub(super) fn host(&self, ordinal: usize) -> String {
        format!("{}{ordinal}.{}", self.prefix, self.options.service.domain)
    }

    pub(super) fn member(
        &self,
        ordinal: usize,
        id: i64,
        role: Role,
        client_port: Option<u16>,
    ) -> Member {
        let HeadlessService {
            quorum_port,
            election_port,
            ..
        } = self.options.service;
        let role = match role {
            Role::Participant => "participant",
            Role::Observer => "observer",
        };
        let client = client_port.map_or(String::new(), |port| format!(";{port}"));
        let line = format!(
            "{}:{quorum_port}:{election_port}:{role}{client}",
            self.host(ordinal)
        );
        Member::parse(id, &line, false).expect("a host name and ports form a valid server line")
    }

    /// Returns `stored` with the names of this service, if it was written for another one. This host has the ID `own_id`.
    ///
    /// The IDs, the roles and the version stay, so the members agree on their quorum while a new name rolls out.
    pub(super) fn rename(&self, stored: &Membership, own_id: i64) -> Option<Membership> {
        let host_of = |id: i64| match id == own_id {
            true => Some(self.host(self.ordinal)),
            false => Some(self.host(usize::try_from(id.checked_sub(self.options.first_id)?).ok()?)),
        };
        let is_of_service = |member: &Member| {
            let mut addresses = member.addresses.iter();
            host_of(member.id)
                .is_some_and(|host| addresses.any(|it| it.host.eq_ignore_ascii_case(&host)))
        };
        // An ensemble can have further members outside its service.
        let is_current = match stored.members.get(&own_id) {
            Some(own) => is_of_service(own),
            None => stored.members.values().any(is_of_service),
        };
        if is_current {
            return None;
        }
        let mut renamed = stored.clone();
        for (&id, member) in &stored.members {
            let Some(host) = host_of(id) else {
                remove_member(&mut renamed, id);
                continue;
            };
            let mut line = self.member(self.ordinal, id, member.role, None);
            line.addresses[0].host = host;
            renamed.members.insert(id, line);
        }
        Some(renamed)
    }

    /// Three initial members of `zk.default.svc`.
    #[cfg(test)]
    pub(super) fn example(own: usize) -> PeerSet {
        let options = PeerOptions {
            service: "dns:zk.default.svc".parse().unwrap(),
            initial_members: 3,
            first_id: 1,
        };
        PeerSet::new(&format!("zk-{own}"), options).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_membership_of_another_service_is_renamed() {
        let list = |lines: &[(i64, &str)]| {
            let lines = lines
                .iter()
                .map(|(id, host)| format!("server.{id}={host}:2888:3888\n"));
            Membership::parse(&(String::from_iter(lines) + "version=1a"), false).unwrap()
        };
        let rename = |lines| PeerSet::example(1).rename(&list(lines), 2);
        let (first, own) = ((1, "zk-0.zk.default.svc"), (2, "zk-1.zk.default.svc"));
        let (usual, external) = ([first, own], [own, (7, "vm.example")]);
        assert_eq!(
            [&usual[..], &external, &usual[..1]].map(rename),
            [None, None, None]
        );
        let other_namespace = [(1, "zk-0.zk.prod.svc"), (2, "zk-1.zk.prod.svc")];
        let other_release = [
            (0, "vm.example"),
            (1, "old-0.old.default.svc"),
            (2, "old-1.old.default.svc"),
        ];
        for stored in [&other_namespace[..], &other_release] {
            assert_eq!(rename(stored), Some(list(&usual)));
        }
        assert_eq!(rename(&other_namespace[..1]), Some(list(&[first])));
    }

    #[test]
    fn the_host_name_identifies_the_member() {
        let member = PeerSet::example(2).member(2, 3, Role::Participant, Some(2181));
        let line = "zk-2.zk.default.svc:2888:3888:participant;0.0.0.0:2181";
        assert_eq!((member.id, member.to_string().as_str()), (3, line));
        let options = PeerOptions {
            service: "dns:_election._tcp.x.:5:6".parse().unwrap(),
            initial_members: 3,
            first_id: 0,
        };
        let peers = PeerSet::new("db7.local", options.clone()).unwrap();
        let member = peers.member(6, peers.id(6), Role::Observer, None);
        assert_eq!(
            (member.id, member.to_string().as_str()),
            (6, "db6.x:5:6:observer")
        );
        for service in ["x", "dns:", "dns:x:5", "dns:x:5:", "dns:x:5:six"] {
            assert!(service.parse::<HeadlessService>().is_err(), "{service}");
        }
        let error = PeerSet::new("zookeeper", options).unwrap_err().to_string();
        assert!(
            error.contains("called zookeeper: expected a number"),
            "{error}"
        );
    }
}
