//! Adds a member that was invited or used `--peers` to the membership once it is in sync, and removes it
//! when the file [`LEAVE`] appears. It sends ordinary reconfig requests with operator permissions:
//! any server that may follow the leader may do this.

use crate::admin::member::in_force;
use crate::admission::{ADMISSION_FILE, Admission};
use crate::operator::submit_request;
use crate::state::Server;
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

/// The reconfiguration to request.
#[derive(Debug, PartialEq, Eq)]
enum MembershipChange {
    Join,
    Leave,
}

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
        let members = in_force(&server);
        let mut member = &own;
        if let Some((id, file)) = leaving {
            let Some(listed) = members.members.get(&id) else {
                has_left |= id == own.id;
                forget(file);
                continue;
            };
            member = listed;
        }
        let change = change(&members, member, leaving.is_some(), has_left);
        let Some(change) = change else {
            continue;
        };
        let (id, line) = (
            member.id.to_string(),
            format!("server.{}={member}", member.id),
        );
        let request = ReconfigRequest {
            joining: (change == MembershipChange::Join).then(|| line.as_str().into()),
            leaving: (change == MembershipChange::Leave).then(|| id.as_str().into()),
            members: None,
            config_id: -1,
        };
        if reconfigure(&server, &request, &mut said).await {
            tracing::info!(member = line, ?change, "changed the membership");
        }
    }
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
        let members = admission.apply(&current)?.dynamic_file(false);
        let request = ReconfigRequest {
            joining: None,
            leaving: None,
            members: Some(members.replace('\n', ",").into()),
            config_id: current.version,
        };
        if reconfigure(server, &request, &mut said).await {
            break;
        }
    }
    tracing::info!(member = %own, "joined the ensemble");
    Ok(std::fs::remove_file(data_dir.join(ADMISSION_FILE))?)
}

pub(crate) fn is_in_sync(server: &Server) -> bool {
    (server.member_state()).is_some_and(|seen| seen.status.progress == ZabState::Broadcast)
}

/// Returns whether the request has succeeded. A failure is logged unless it repeats the last one.
async fn reconfigure(
    server: &Arc<Server>,
    request: &ReconfigRequest<'_>,
    last_failure: &mut Option<String>,
) -> bool {
    let submitted = submit_request(server, OpCode::Reconfig, request);
    let result = tokio::time::timeout(RECONFIG_TIMEOUT, submitted).await;
    let failure = result.unwrap_or_else(|_| Err("no answer".to_owned())).err();
    // A concurrent reconfiguration and a lost quorum are both transient.
    if failure.is_some() && failure != *last_failure {
        tracing::info!(failure, "cannot change the membership yet; retrying");
    }
    *last_failure = failure;
    last_failure.is_none()
}

fn change(
    members: &Membership,
    own: &Member,
    wants_to_leave: bool,
    has_left: bool,
) -> Option<MembershipChange> {
    let listed = members.members.get(&own.id);
    match listed {
        _ if members.members.is_empty() => None,
        Some(_) if wants_to_leave => Some(MembershipChange::Leave),
        _ if wants_to_leave || has_left => None,
        Some(listed)
            if listed.role == Role::Participant
                && listed.has_addresses_of(own)
                && client_port(listed) == client_port(own) =>
        {
            None
        }
        _ => Some(MembershipChange::Join),
    }
}

fn client_port(member: &Member) -> Option<u16> {
    member.client.as_ref().map(|client| client.port)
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
    fn a_member_joins_once_and_leaves_when_it_is_told() {
        let own = Member::parse(3, "c:1:2:participant;3", false).unwrap();
        let list = |text: &str| Membership::parse(text, false).unwrap();
        let others = "server.1=a:1:2;3\nserver.2=b:1:2;3\n";
        let with = |line: &str| list(&format!("{others}server.3={line}"));
        for (members, wants_to_leave, has_left, expected) in [
            // The member has not received the membership yet.
            (Membership::default(), false, false, None),
            (list(others), false, false, Some(MembershipChange::Join)),
            (
                with("c:1:2:observer;3"),
                false,
                false,
                Some(MembershipChange::Join),
            ),
            (with("c:1:2:participant;3"), false, false, None),
            (
                with("c:1:2:participant"),
                false,
                false,
                Some(MembershipChange::Join),
            ),
            (
                with("old:1:2:participant;3"),
                false,
                false,
                Some(MembershipChange::Join),
            ),
            (
                with("c:1:2:participant;3"),
                true,
                false,
                Some(MembershipChange::Leave),
            ),
            (list(others), true, false, None),
            (list(others), false, true, None),
        ] {
            let got = change(&members, &own, wants_to_leave, has_left);
            assert_eq!(got, expected, "{members}");
        }
    }
}
