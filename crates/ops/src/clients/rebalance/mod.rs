//! Spreads client connections evenly over the members, by closing a few at a time.

mod plan;

use std::collections::HashSet;
use std::num::NonZeroU16;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use zooid_model::id::HexId;
use zooid_runtime::control::sessions::{DisconnectSessions, ListSessions};

use crate::administrator::{Administrator, MemberEndpoint};
use plan::{Load, Planner, is_balanced};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// How long a disconnected client may take to resume its session.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// The state of a rebalance.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Balance {
    /// The members that accept clients.
    pub members: Vec<MemberConnections>,
    /// The connections that were closed. In a dry run, the clients that would have to move.
    pub disconnected: usize,
    /// Whether the members have about the same number of connections.
    pub balanced: bool,
}

/// The number of clients on one member.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct MemberConnections {
    /// The server ID.
    pub id: Option<i64>,
    /// The client address.
    pub address: String,
    /// The connections that have a session.
    pub connections: usize,
}

/// Returns the current balance, and how many clients would have to move.
///
/// # Errors
/// A member does not report its connections, or has no leader.
pub async fn dry_run(admin: &Administrator) -> anyhow::Result<Balance> {
    let sample = Sample::take(admin, &admin.members().await?).await?;
    Ok(sample.balance(
        Planner::default()
            .next_round(&sample.loads, usize::MAX)
            .len(),
    ))
}

/// Closes up to `rate` connections per second, until the members are balanced or the clients do not move.
///
/// # Errors
/// As for [`dry_run`], and if a client does not resume its session.
pub async fn run(
    admin: &Administrator,
    rate: NonZeroU16,
    mut progress: impl FnMut(&Balance),
) -> anyhow::Result<Balance> {
    let members = admin.members().await?;
    let mut sample = Sample::take(admin, &members).await?;
    let (mut planner, mut disconnected) = (Planner::default(), 0);
    loop {
        // Rounds start with one client and double, which limits the damage if clients cannot reconnect.
        let round =
            planner.next_round(&sample.loads, usize::from(rate.get()).min(disconnected + 1));
        if round.is_empty() {
            return Ok(sample.balance(disconnected));
        }
        progress(&sample.balance(disconnected));
        for (at, member) in sample.serving.iter().enumerate() {
            let ids = Vec::from_iter(
                round
                    .iter()
                    .filter(|(from, _)| *from == at)
                    .map(|(_, id)| HexId(*id)),
            );
            if !ids.is_empty() {
                disconnected += admin
                    .call(member, &DisconnectSessions::new(ids))
                    .await
                    .with_context(|| member.to_string())?;
            }
        }
        sample =
            await_reconnection(admin, &members, round.iter().map(|(_, id)| *id).collect()).await?;
    }
}

async fn await_reconnection(
    admin: &Administrator,
    members: &[MemberEndpoint],
    mut pending: Vec<i64>,
) -> anyhow::Result<Sample> {
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    sleep(ROUND_INTERVAL).await;
    let mut sample = Sample::take(admin, members).await?;
    // No movable session expires this soon, so one that is gone was closed by its client.
    pending.retain(|id| sample.alive.contains(id));
    loop {
        pending.retain(|id| !sample.connected.contains(id));
        let Some(id) = pending.first() else {
            return Ok(sample);
        };
        ensure!(
            Instant::now() < deadline && sample.alive.contains(id),
            "stopped: the client of session {} did not reconnect. Check that clients can reach every member",
            HexId(*id)
        );
        sleep(ROUND_INTERVAL).await;
        sample = Sample::take(admin, members).await?;
    }
}

#[derive(Default)]
struct Sample {
    serving: Vec<MemberEndpoint>,
    /// One entry for each of `serving`.
    loads: Vec<Load>,
    alive: HashSet<i64>,
    connected: HashSet<i64>,
}

impl Sample {
    /// Fails unless all members run, because a client could spend its session timeout on one that is down.
    async fn take(admin: &Administrator, members: &[MemberEndpoint]) -> anyhow::Result<Sample> {
        let mut sample = Sample::default();
        for (member, reply) in admin.call_each(members, &ListSessions::default()).await {
            let reply =
                reply.with_context(|| format!("a rebalance needs every member: {member}"))?;
            ensure!(
                reply.is_running,
                "a rebalance needs every member: {member} has no leader"
            );
            let mut load = Load {
                connections: 0,
                movable: Vec::new(),
            };
            for session in reply.sessions {
                let id = session.session.0;
                sample.alive.insert(id);
                if let Some(connection) = session
                    .connection
                    .filter(|_| Some(id) != admin.session_id())
                {
                    sample.connected.insert(id);
                    load.connections += 1;
                    load.movable.extend(connection.movable.then_some(id));
                }
            }
            if reply.is_serving {
                sample.serving.push(member);
                sample.loads.push(load);
            }
        }
        Ok(sample)
    }

    fn balance(&self, disconnected: usize) -> Balance {
        let members =
            self.serving
                .iter()
                .zip(&self.loads)
                .map(|(member, load)| MemberConnections {
                    id: member.id,
                    address: member.address.clone(),
                    connections: load.connections,
                });
        Balance {
            members: members.collect(),
            disconnected,
            balanced: is_balanced(&self.loads),
        }
    }
}
