//! Surveys the ACL schemes in use, at a rate that does not disturb a live ensemble.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use zooid_client::{Client, Error, ErrorCode, Options, Security};
use zooid_proto::reserved::{CLOSED, POLICY};
use zooid_subtree::{NodeReadResult, Walker};

/// The ephemeral owner of a container node (`EphemeralType` in Java).
const CONTAINER_OWNER: i64 = i64::MIN;
/// The high byte of the ephemeral owner of a TTL node.
const EXTENDED_TYPE_MARKER: i64 = 0xff;
/// Requests per node: its ACL and its children.
const READS_PER_NODE: u32 = 2;
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The limits and credentials of a survey.
#[derive(Clone)]
pub struct AclScanOptions {
    /// Maximum number of nodes to read.
    pub max_nodes: u64,
    /// Maximum number of requests per second.
    pub reads_per_second: u32,
    /// The scheme and credentials of each identity to read with.
    pub auth: Vec<(String, Vec<u8>)>,
}

/// What a survey found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct AclScanReport {
    /// Nodes visited.
    pub nodes: u64,
    /// Visited nodes whose ACL this client may not read.
    #[serde(rename = "hidden")]
    pub unreadable: u64,
    /// Known nodes that were not visited because of the limit.
    #[serde(rename = "left")]
    pub skipped: u64,
    /// Number of nodes per scheme.
    pub schemes: BTreeMap<String, u64>,
    /// Number of TTL nodes.
    pub ttl_nodes: u64,
    /// Number of container nodes.
    pub containers: u64,
    /// Why the survey ended early.
    #[serde(skip)]
    pub error: Option<String>,
}

/// Walks breadth-first from the root through one member. Also returns whether [`CLOSED`] and the policy exist.
pub(super) async fn survey(
    address: &str,
    limits: &AclScanOptions,
    security: &Security,
    on_progress: &mut dyn FnMut(&AclScanReport),
) -> (AclScanReport, Result<bool, String>, bool) {
    let mut survey = AclScanReport::default();
    let client = match connect(address, &limits.auth, security).await {
        Ok(client) => client,
        Err(error) => {
            survey.error = Some(error.clone());
            return (survey, Err(error), false);
        }
    };
    let has_closed_node = match client.get_acl(CLOSED).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_no_node() => Ok(false),
        // The server looks for the node before it checks the ACL.
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => Ok(true),
        Err(error) => Err(error.to_string()),
    };
    let has_policy = client.get_acl(POLICY).await.is_ok();
    if let Err(error) = walk(&client, limits, &mut survey, on_progress).await {
        survey.error = Some(error.to_string());
    }
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, client.close()).await;
    (survey, has_closed_node, has_policy)
}

pub(super) async fn connect(
    address: &str,
    auth: &[(String, Vec<u8>)],
    security: &Security,
) -> Result<Client, String> {
    let options = Options {
        patience: Duration::ZERO,
        ..Options::default()
    };
    let client = Client::connect_secure(address, options, security).await;
    let client = client.map_err(|error| error.to_string())?;
    for (scheme, credentials) in auth {
        let added = client.add_auth(scheme, credentials).await;
        added.map_err(|error| format!("--auth {scheme}:…: {error}"))?;
    }
    Ok(client)
}

async fn walk(
    client: &Client,
    limits: &AclScanOptions,
    survey: &mut AclScanReport,
    on_progress: &mut dyn FnMut(&AclScanReport),
) -> Result<(), Error> {
    let mut walker = Walker::new(client, "/")
        .with_acl()
        .skip(|path| path == "/zookeeper")
        .rate_limit((limits.reads_per_second / READS_PER_NODE).max(1))
        .breadth_first(limits.max_nodes as _);
    while let Some(visit) = walker.next().await? {
        survey.nodes += 1;
        match visit.stat().map(|stat| stat.ephemeral_owner) {
            Some(CONTAINER_OWNER) => survey.containers += 1,
            Some(owner) if (owner >> 56) & 0xff == EXTENDED_TYPE_MARKER => survey.ttl_nodes += 1,
            _ => {}
        }
        let acl = match visit {
            NodeReadResult::Node(node) => Some(node.acl),
            NodeReadResult::Unreadable(node) => node.acl,
        };
        survey.unreadable += u64::from(acl.is_none());
        let schemes: BTreeSet<&str> = acl
            .iter()
            .flatten()
            .map(|entry| entry.id.scheme())
            .collect();
        for scheme in schemes {
            *survey.schemes.entry(scheme.to_owned()).or_default() += 1;
        }
        on_progress(survey);
    }
    survey.skipped = walker.unvisited() as _;
    Ok(())
}
