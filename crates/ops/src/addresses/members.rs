//! Finds the members of an ensemble that may still be running.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zooid_client::Tls;
use zooid_config::{ConfigSources, examine};
use zooid_health::Observation;
use zooid_model::api::integrity::MemberDataState;
use zooid_probe::hosts::{self, ConfigHosts};
use zooid_probe::observe;
use zooid_proto::members::Member;
use zooid_runtime::security::certificates;
use zooid_tls::Context;

/// A member whose election port accepts connections. Only an answer on its client port shows that it runs, because a
/// proxy accepts connections for a stopped member too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningMember {
    /// The election address that accepted a connection.
    pub address: String,
    /// Whether it has a quorum, if its client port answers.
    pub is_serving: Option<bool>,
    /// Its last zxid. Apache ZooKeeper reports it only while it has a quorum.
    pub zxid: Option<i64>,
}

impl RunningMember {
    pub(crate) fn has_answered(&self) -> bool {
        self.is_serving.is_some()
    }

    /// Describes what was seen of a member that has not answered.
    pub(crate) fn silence(&self, id: i64) -> String {
        format!(
            "server.{id} may be running: {} accepts connections, but no member answered on a client port",
            self.address
        )
    }
}

/// Reads the membership and the client port from a configuration file.
pub(crate) fn from_config_file(file: &Path) -> anyhow::Result<ConfigHosts> {
    let config = hosts::from_file(file).map_err(anyhow::Error::msg)?;
    if let Some(reason) = &config.missing {
        bail!("cannot read the membership: {reason}");
    }
    Ok(config)
}

/// Returns TLS settings with the stores of the client port in a configuration file, or `None` if they are unusable.
pub(crate) fn client_tls(file: &Path) -> Option<Tls> {
    let sources = ConfigSources {
        file: Some(file.to_owned()),
        ..ConfigSources::default()
    };
    let port = examine(sources).config?.clients_tls?;
    Some(
        Context::load(certificates::settings(&port.tls))
            .ok()?
            .into(),
    )
}

/// Probes all members concurrently.
///
/// Also returns the server IDs of those that report being recovering.
pub(crate) async fn find_running(
    config: &ConfigHosts,
    tls: Option<Tls>,
    limit: Duration,
) -> (BTreeMap<i64, RunningMember>, BTreeSet<i64>) {
    let mut probes = JoinSet::new();
    for member in config.membership.members.values() {
        for election in &member.addresses {
            let (id, host, port) = (member.id, election.host.clone(), election.election_port);
            let report = query(member, config, tls.clone(), limit);
            probes.spawn(async move {
                if !accepts_connections(&host, port, limit).await {
                    return None;
                }
                let report = report.await;
                let status = report.as_ref();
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

/// Queries a member's plaintext port, and then its TLS port. Those in `config` apply if its line names none.
fn query(
    member: &Member,
    config: &ConfigHosts,
    tls: Option<Tls>,
    limit: Duration,
) -> impl Future<Output = Option<Observation>> + use<> {
    let plaintext = hosts::client_address(member, config.client_port);
    let listed = member.secure_client().map(|client| client.port);
    let port = listed.or(config.secure_port).filter(|_| tls.is_some());
    let secure = port.and_then(|port| hosts::secure_address(member, port));
    let id = member.id;
    async move {
        for (address, tls) in [(plaintext, None), (secure, tls)] {
            let Some(address) = address else { continue };
            let member = observe(&address, tls.as_ref(), limit).await;
            // On a shared host, the common port belongs to only one of the members.
            if member.is_running() && member.id.is_none_or(|reported| reported == id) {
                return Some(member);
            }
        }
        None
    }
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
