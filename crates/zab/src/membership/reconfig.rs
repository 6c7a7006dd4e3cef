//! Validates reconfiguration requests and decodes reconfiguration transactions.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::ErrorCode;
use zooid_proto::jute::{Jute, Reader};
use zooid_proto::members::{Member, MembersError, Membership, Role};
use zooid_proto::properties;
use zooid_proto::txn::{LogEntry, Txn, TxnHeader};

use crate::io::{Proposal, Sid};
use crate::membership::quorum::QuorumVerifier;

/// The transaction type of a reconfiguration.
const RECONFIG: i32 = 16;

/// A client's `reconfig` request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReconfigRequest<'a> {
    /// The comma-separated `server.N=…` lines of servers to add or change.
    pub joining: Option<&'a str>,
    /// The comma-separated IDs of servers to remove.
    pub leaving: Option<&'a str>,
    /// A complete new membership, separated by commas or newlines. It overrides `joining` and
    /// `leaving`.
    pub members: Option<&'a str>,
    /// The expected version of the committed configuration, or -1 for any.
    pub version: i64,
}

/// Decodes the transaction header. Returns `None` if it is truncated or names a different zxid.
pub(crate) fn header(proposal: &Proposal) -> Option<TxnHeader> {
    let header = TxnHeader::read(&mut Reader::new(&proposal.bytes)).ok()?;
    (header.zxid == proposal.zxid).then_some(header)
}

pub(crate) fn is_reconfig(proposal: &Proposal) -> bool {
    header(proposal).is_some_and(|header| header.kind == RECONFIG)
}

/// Decodes the configuration in a reconfiguration transaction.
pub(crate) fn config_of(proposal: &Proposal) -> Result<QuorumVerifier, String> {
    let entry = LogEntry::decode(&proposal.bytes).map_err(|error| error.to_string())?;
    let Txn::Reconfig(txn) = &entry.txn else {
        return Err(format!("transaction kind {}", entry.header.kind));
    };
    let text = String::from_utf8_lossy(txn.data.as_deref().unwrap_or_default());
    QuorumVerifier::parse(&text).map_err(|error| error.to_string())
}

/// Validates a request and builds the new configuration. The checks run in the order of
/// `PrepRequestProcessor`, so that clients get the same error code as from Java.
///
/// `synced` holds the leader and its up-to-date followers.
pub(crate) fn check(
    request: &ReconfigRequest<'_>,
    committed: &QuorumVerifier,
    seen: Option<&QuorumVerifier>,
    standalone_enabled: bool,
    synced: &BTreeSet<Sid>,
    zxid: i64,
) -> Result<QuorumVerifier, ErrorCode> {
    if seen.is_some_and(|seen| seen.version() != committed.version()) {
        return Err(ErrorCode::ReconfigInProgress);
    }
    if request.version != -1 && request.version != committed.version() {
        return Err(ErrorCode::BadVersion);
    }
    let mut membership = match request.members {
        Some(text) => parse_membership(&text.replace(',', "\n"), standalone_enabled)?,
        None => apply_changes(request, committed.membership())?,
    };
    membership.version = zxid;
    let config = QuorumVerifier::new(membership);
    let min_voters = if standalone_enabled { 2 } else { 1 };
    if config.voters().len() < min_voters {
        return Err(ErrorCode::BadArguments);
    }
    if !config.contains_quorum(synced) {
        return Err(ErrorCode::NewConfigNoQuorum);
    }
    Ok(config)
}

/// Parses a complete membership. Where Java's `QuorumPeerConfig` throws anything but its own
/// exception, the server replies with a marshalling error, and so does this function.
fn parse_membership(text: &str, standalone_enabled: bool) -> Result<Membership, ErrorCode> {
    let membership = match Membership::parse(text, true) {
        Ok(membership) => membership,
        Err(MembersError::Unweighted(_)) => return Err(ErrorCode::MarshallingError),
        Err(_) if has_invalid_number(text) => return Err(ErrorCode::MarshallingError),
        Err(_) => return Err(ErrorCode::BadArguments),
    };
    let observers = membership.observers() > 0;
    match membership.participants() {
        0 if observers || !standalone_enabled => Err(ErrorCode::MarshallingError),
        1 if observers && standalone_enabled => Err(ErrorCode::MarshallingError),
        _ => Ok(membership),
    }
}

/// Whether a server ID, group, weight or version fails to parse as a number.
fn has_invalid_number(text: &str) -> bool {
    let is_number = |text: &str| text.parse::<i64>().is_ok();
    let entries = properties::parse_text(text).unwrap_or_default();
    entries.iter().any(|entry| {
        let (key, value) = (entry.key.trim(), entry.value.trim());
        let number = key.split_once('.').map_or(key, |(_, number)| number);
        if key == "version" {
            i64::from_str_radix(value, 16).is_err()
        } else if key.starts_with("server.") {
            !is_number(number)
        } else if key.starts_with("group") {
            !is_number(number) || !value.split(':').all(is_number)
        } else {
            key.starts_with("weight") && !(is_number(number) && is_number(value))
        }
    })
}

/// Applies an incremental reconfiguration.
fn apply_changes(
    request: &ReconfigRequest<'_>,
    before: &Membership,
) -> Result<Membership, ErrorCode> {
    if before.hierarchical {
        return Err(ErrorCode::BadArguments);
    }
    let mut members: BTreeMap<Sid, Member> = before.members.clone();
    for sid in split_list(request.leaving) {
        members.remove(&parse_sid(sid)?);
    }
    // Java always requires a client address, and so rejects lines like those that it lists itself.
    let requires_client = before.members.values().all(|it| it.client.is_some());
    for line in split_list(request.joining) {
        let (key, value) = line.split_once('=').ok_or(ErrorCode::BadArguments)?;
        // Java ignores everything before the last dot.
        let key = key.trim();
        let sid = parse_sid(key.rsplit_once('.').map_or(key, |(_, sid)| sid))?;
        let member = Member::parse(sid, value.trim(), true).map_err(|_| ErrorCode::BadArguments)?;
        if member.client.is_none() && requires_client {
            return Err(ErrorCode::BadArguments);
        }
        members.remove(&sid);
        if members
            .values()
            .any(|other| addresses_conflict(other, &member))
        {
            return Err(ErrorCode::BadArguments);
        }
        members.insert(sid, member);
    }
    Ok(Membership {
        members,
        ..before.clone()
    })
}

/// Java reports an ID that is not a number as a marshalling error.
fn parse_sid(text: &str) -> Result<Sid, ErrorCode> {
    text.parse().map_err(|_| ErrorCode::MarshallingError)
}

fn split_list(list: Option<&str>) -> impl Iterator<Item = &str> {
    list.unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
}

/// Whether two members use the same address. Wildcard and loopback addresses are local to each
/// machine and never conflict.
fn addresses_conflict(a: &Member, b: &Member) -> bool {
    let is_machine_local = |host: &str| {
        host == "localhost"
            || host
                .parse()
                .is_ok_and(|ip: std::net::IpAddr| ip.is_unspecified() || ip.is_loopback())
    };
    let ports = |member: &Member| {
        let mut ports = BTreeSet::new();
        for address in &member.addresses {
            ports.insert((address.host.clone(), address.quorum_port));
            ports.insert((address.host.clone(), address.election_port));
        }
        let clients = member
            .plaintext_client()
            .into_iter()
            .chain(member.secure_client());
        ports.extend(clients.map(|client| (client.host, client.port)));
        ports
    };
    ports(a)
        .intersection(&ports(b))
        .any(|(host, _)| !is_machine_local(host))
}

pub(crate) fn is_participant(member: &Member) -> bool {
    member.role == Role::Participant
}
