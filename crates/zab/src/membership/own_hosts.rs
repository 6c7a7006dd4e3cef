//! Decides whether a membership's line for this server's ID means this host.
//!
//! An ID can be removed and given to another host while its former holder is down. If both counted,
//! a write could be acknowledged by fewer hosts than a quorum.

use std::collections::BTreeSet;

use zooid_proto::address::is_wildcard;
use zooid_proto::members::Member;

use crate::mutations::RepairSafeguard;

/// Whether a host name or address belongs to this machine. It is called only for a new name.
pub type IsLocalFn = fn(&str) -> bool;

/// The names under which memberships may list this server.
#[derive(Debug, Default)]
pub struct OwnHosts {
    known: BTreeSet<String>,
    /// `None` accepts every name.
    is_local: Option<IsLocalFn>,
}

impl OwnHosts {
    /// `own` is the line in the server's configuration. A wildcard there says nothing about its host.
    pub fn new(own: Option<&Member>, is_local: Option<IsLocalFn>) -> OwnHosts {
        let known = BTreeSet::from_iter(own.into_iter().flat_map(hosts));
        let has_name = own.is_some() && !known.iter().any(|host| is_wildcard(host));
        OwnHosts {
            is_local: is_local.filter(|_| has_name),
            known,
        }
    }

    /// Returns whether `line` can mean this host, and remembers its names if so.
    pub fn accept(&mut self, line: &Member) -> bool {
        let is_known = hosts(line).any(|host| self.known.contains(&host) || is_wildcard(&host));
        let is_own = is_known
            || !RepairSafeguard::OwnHostChecked.applies()
            || (self.is_local).is_none_or(|is_local| hosts(line).any(|host| is_local(&host)));
        if is_own {
            self.known.extend(hosts(line));
        }
        is_own
    }
}

fn hosts(member: &Member) -> impl Iterator<Item = String> {
    (member.addresses.iter()).map(|address| address.host.to_ascii_lowercase())
}
