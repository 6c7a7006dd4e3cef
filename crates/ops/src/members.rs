//! Finds the members of an ensemble that are still running.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zooid_model::api::integrity::MemberDataState;
use zooid_probe::hosts::{self, ConfigHosts};
use zooid_probe::internal::observe;
use zooid_proto::members::Membership;

/// A member that accepts connections on its election port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningMember {
    /// The election address that answered.
    pub address: String,
    /// Whether it has a quorum, if its client port answers.
    pub is_serving: Option<bool>,
    /// Its last zxid. Apache ZooKeeper reports it only while it has a quorum.
    pub zxid: Option<i64>,
}

/// Reads the membership and the client port from a configuration file.
pub(crate) fn from_config_file(file: &Path) -> anyhow::Result<ConfigHosts> {
    let config = hosts::from_file(file).map_err(anyhow::Error::msg)?;
    if let Some(reason) = &config.missing {
        bail!("cannot read the membership: {reason}");
    }
    Ok(config)
}

/// Probes all members concurrently. `client_port` applies to members without their own.
///
/// Also returns the server IDs of those that report being recovering.
pub(crate) async fn find_running(
    membership: &Membership,
    client_port: Option<u16>,
    limit: Duration,
) -> (BTreeMap<i64, RunningMember>, BTreeSet<i64>) {
    let mut probes = JoinSet::new();
    for member in membership.members.values() {
        for election in &member.addresses {
            let (id, host, port) = (member.id, election.host.clone(), election.election_port);
            let client_address = hosts::client_address(member, client_port);
            probes.spawn(async move {
                if !accepts_connections(&host, port, limit).await {
                    return None;
                }
                let report = match client_address {
                    Some(address) => Some(observe(&address, None, limit).await),
                    None => None,
                };
                let status = report.as_ref().filter(|one| one.is_running());
                let member = RunningMember {
                    address: format!("{host}:{port}"),
                    is_serving: status.map(|one| one.report.is_ok()),
                    zxid: status.and_then(|one| one.zxid),
                };
                Some((id, member, status.and_then(|one| one.data_state())))
            });
        }
    }
    let (mut running, mut recovering) = (BTreeMap::new(), BTreeSet::new());
    for (id, member, state) in probes.join_all().await.into_iter().flatten() {
        running.insert(id, member);
        recovering.extend((state == Some(MemberDataState::Recovering)).then_some(id));
    }
    (running, recovering)
}

async fn accepts_connections(host: &str, port: u16, limit: Duration) -> bool {
    let host = zooid_proto::address::resolvable(host);
    for address in lookup_host((host, port)).await.into_iter().flatten() {
        if let Ok(Ok(_)) = timeout(limit, TcpStream::connect(address)).await {
            return true;
        }
    }
    false
}
