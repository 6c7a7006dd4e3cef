//! Adds a member that was invited or used `--peers` to the membership once it is in sync, and removes it
//! when the file [`LEAVE`] appears or its StatefulSet shrinks. It sends ordinary reconfig requests with operator
//! permissions: any server that may follow the leader may do this.
//!
//! `member add` itself changes no membership, so a host that never starts costs no failure tolerance.

use crate::Server;
use crate::admin::cluster;
use crate::admin::member::in_force;
use crate::startup::admission::{ADMISSION_FILE, Admission, remove_member};
use crate::startup::stateful_set::StatefulSet;
use crate::tasks::local_client::submit_request;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use zooid_config::{Member, Membership, Role};
use zooid_proto::OpCode;
use zooid_proto::client::ReconfigRequest;
use zooid_zab::ZabState;

/// A file in the data directory that asks the member to leave the ensemble. The server removes it
/// afterwards.
pub const LEAVE: &str = "leave";

/// Like [`LEAVE`], but the file contains the server ID of the member to remove, which cannot ask for
/// itself because it is not running. It has its own name because older servers ignore the contents.
pub const LEAVE_ID: &str = "leave-id";

/// How often the membership is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout after which a reconfiguration is retried.
const RECONFIG_TIMEOUT: Duration = Duration::from_secs(20);

/// How often a leader looks for surplus members and client ports in the membership.
const PRUNE_INTERVAL: Duration = Duration::from_secs(5);

/// How long a scale-down may delay a shutdown. The chart's default grace period leaves this much time.
const SCALE_DOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Keeps this server in the membership if it discovered the ensemble, and removes it when the leave
/// file appears. Runs until shutdown.
pub async fn watch(server: Arc<Server>) {
    if let Err(error) = request_admission(&server).await {
        tracing::error!(%error, "cannot join the ensemble: stop this server, and repeat `zooid member add`");
    }
    let config = server.config();
    let [leave, leave_id] = [LEAVE, LEAVE_ID].map(|name| config.data_dir.join(name));
    for file in [&leave, &leave_id].into_iter().filter(|file| file.exists()) {
        // The file is left over from an abandoned request to the previous process.
        forget(file);
    }
    let listed = config.membership.as_ref().zip(config.my_id);
    let listed = listed.and_then(|(members, id)| members.members.get(&id).cloned());
    let Some(own) = config.joins.clone().or(listed) else {
        return;
    };
    let set = stateful_set(&server);
    // A statically configured member never adds itself.
    let mut has_left = config.joins.is_none();
    let mut said = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let leaving = match leave.exists() {
            true => Some((own.id, &leave)),
            false => read_id(&leave_id).map(|id| (id, &leave_id)),
        };
        if has_left && leaving.is_none() {
            continue;
        }
        if !is_in_sync(&server) {
            continue;
        }
        let mut members = in_force(&server);
        if let Some((id, file)) = leaving {
            if !members.members.contains_key(&id) {
                has_left |= id == own.id;
                forget(file);
                continue;
            }
            remove_member(&mut members, id);
        } else if !must_join(&members, &own) {
            continue;
        } else if let Some(set) = &set
            && (set.scale().await).is_ok_and(|(replicas, _)| set.is_surplus(&own, replicas))
        {
            continue;
        } else {
            let line = Member {
                client: None,
                ..own.clone()
            };
            members.members.insert(own.id, line);
        }
        reconfigure(&server, &members, &mut said).await;
    }
}

/// While this server leads an ensemble that uses `--peers`, removes surplus members, which may be down, and the
/// client ports that a stored membership may list. Runs until shutdown.
pub(crate) async fn prune(server: Arc<Server>) {
    let Some(own) = &server.config().joins else {
        return;
    };
    let (set, mut said, mut was_readable) = (stateful_set(&server), None, true);
    loop {
        tokio::time::sleep(PRUNE_INTERVAL).await;
        let leader = server.member_state().and_then(|seen| seen.status.leader);
        if leader != Some(own.id) || !is_in_sync(&server) {
            continue;
        }
        let current = in_force(&server);
        let mut next = current.clone();
        // Curator replaces its connect string by the listed client addresses, so all must go at once.
        if next.members.values().any(|it| it.client.is_some()) {
            next.members.values_mut().for_each(|it| it.client = None);
        }
        if let Some(set) = &set {
            let scale = set.scale().await;
            match &scale {
                // A removed leader may be unable to serve its clients, so it stays until it stops.
                Ok((replicas, _)) if !set.is_surplus(own, *replicas) => {
                    next.members.retain(|_, it| !set.is_surplus(it, *replicas));
                }
                Err(error) if was_readable => tracing::warn!(
                    %error,
                    "cannot read the StatefulSet, so scaling down would remove no member: allow access to the Kubernetes API"
                ),
                _ => {}
            }
            was_readable = scale.is_ok();
        }
        if next != current {
            reconfigure(&server, &next, &mut said).await;
        }
    }
}

/// Removes the surplus members before this server stops, because that may need its vote.
///
/// Kubernetes stops all surplus pods at once, and may restart another one at the same time.
pub(crate) async fn finish_scale_down(server: &Arc<Server>) {
    let Some(set) = stateful_set(server) else {
        return;
    };
    let mut failure = None;
    let removal = async {
        loop {
            // The membership is read first, so that its version protects a member that joins after a later scale-up.
            let mut next = cluster::membership(server);
            match set.scale().await {
                Ok((replicas, _))
                    if next.members.values().any(|it| set.is_surplus(it, replicas)) =>
                {
                    next.members.retain(|_, it| !set.is_surplus(it, replicas));
                    if is_in_sync(server) {
                        reconfigure(server, &next, &mut failure).await;
                    }
                }
                Err(error) if error.kind() != ErrorKind::PermissionDenied => {
                    failure = Some(error.to_string())
                }
                _ => return,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(SCALE_DOWN_TIMEOUT, removal)
        .await
        .is_err()
    {
        tracing::warn!(
            stateful_set = set.name,
            failure,
            "stopping without removing surplus members: if the quorum is lost, scale back to the previous number of replicas"
        );
    }
}

fn stateful_set(server: &Server) -> Option<StatefulSet> {
    StatefulSet::of(server.config().joins.as_ref()?)
}

/// Carries out a pending [`Admission`]. It is then deleted, so that a later removal is final.
async fn request_admission(
    server: &Arc<Server>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let data_dir = &server.config().data_dir;
    let Some(admission) = Admission::read(data_dir)? else {
        return Ok(());
    };
    let (own, mut said) = (admission.member()?, None);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if !is_in_sync(server) {
            continue;
        }
        let current = in_force(server);
        if current
            .members
            .get(&own.id)
            .is_some_and(|it| it.is_same(&own))
        {
            break;
        }
        let next = Membership {
            version: current.version,
            ..admission.apply(&current)?
        };
        if reconfigure(server, &next, &mut said).await {
            break;
        }
    }
    tracing::info!(member = %own, "joined the ensemble");
    Ok(std::fs::remove_file(data_dir.join(ADMISSION_FILE))?)
}

pub(crate) fn is_in_sync(server: &Server) -> bool {
    (server.member_state()).is_some_and(|seen| seen.status.progress == ZabState::Broadcast)
}

/// Replaces the membership that has the version of `next`, and returns whether that has succeeded. A failure is
/// logged unless it repeats the last one.
async fn reconfigure(
    server: &Arc<Server>,
    next: &Membership,
    last_failure: &mut Option<String>,
) -> bool {
    // As in Java, an incremental request cannot add a line without a client port.
    let members = next.dynamic_file(false).replace('\n', ",");
    let request = ReconfigRequest {
        joining: None,
        leaving: None,
        members: Some(members.as_str().into()),
        config_id: next.version,
    };
    let submitted = submit_request(server, OpCode::Reconfig, &request);
    let result = tokio::time::timeout(RECONFIG_TIMEOUT, submitted).await;
    let failure = result.unwrap_or_else(|_| Err("no answer".to_owned())).err();
    if failure.is_none() {
        tracing::info!(members, "changed the membership");
    } else if failure != *last_failure {
        // A concurrent reconfiguration and a lost quorum are both transient.
        tracing::info!(failure, "cannot change the membership yet; retrying");
    }
    *last_failure = failure;
    last_failure.is_none()
}

/// Whether the membership is known, and lacks a correct line for `own`. A line with another host is never replaced.
fn must_join(members: &Membership, own: &Member) -> bool {
    let Some(listed) = members.members.get(&own.id) else {
        return !members.members.is_empty();
    };
    let is_correct = listed.role == Role::Participant
        && listed.has_addresses_of(own)
        && (listed.client.is_none() || client_port(listed) == client_port(own));
    let is_own_host = |host: &str| {
        own.addresses
            .iter()
            .any(|it| it.host.eq_ignore_ascii_case(host))
    };
    !is_correct && listed.addresses.iter().any(|it| is_own_host(&it.host))
}

fn client_port(member: &Member) -> Option<u16> {
    member.plaintext_client().map(|client| client.port)
}

fn read_id(file: &Path) -> Option<i64> {
    std::fs::read_to_string(file).ok()?.trim().parse().ok()
}

fn forget(file: &Path) {
    if let Err(error) = std::fs::remove_file(file) {
        tracing::warn!(file = %file.display(), %error, "cannot remove the leave request file");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_joins_unless_its_line_is_correct() {
        let own = Member::parse(3, "c:1:2:participant;3", false).unwrap();
        let list = |text: &str| Membership::parse(text, false).unwrap();
        let others = "server.1=a:1:2;3\nserver.2=b:1:2;3\n";
        let with = |line: &str| list(&format!("{others}server.3={line}"));
        for (members, expected) in [
            // The member has not received the membership yet.
            (Membership::default(), false),
            (list(others), true),
            (with("c:1:2:observer;3"), true),
            (with("c:1:2:participant;3"), false),
            (with("c:1:2:participant"), false),
            (with("c:1:2:participant;4"), true),
            (with("c:5:6:participant"), true),
            (with("other:1:2:participant;3"), false),
            (with("other:1:2:observer"), false),
        ] {
            assert_eq!(must_join(&members, &own), expected, "{members}");
        }
    }
}
