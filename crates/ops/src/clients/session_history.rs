//! Asks all members what they have recorded of sessions.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;
use zooid_health::{
    EndedSessions, MAX_SESSIONS, ReadSessions, SessionClients, SessionEvidence, SessionFilter,
};
use zooid_model::api::session_history::SessionHistory;
use zooid_model::id::HexId;

use crate::administrator::Administrator;
use crate::clients::sessions::Selector;

/// Client names only annotate other output, so a member that hangs must not cost those that the others know.
const CLIENTS_TIMEOUT: Duration = Duration::from_secs(2);

async fn gather(admin: &Administrator, sessions: Vec<HexId>) -> anyhow::Result<SessionEvidence> {
    let (replies, failures) = admin.gather(&ReadSessions { sessions }).await?;
    let replies = replies.into_iter().map(|(_, reply)| reply).collect();
    Ok(SessionEvidence { replies, failures })
}

/// Returns the history of a live or ended session.
///
/// # Errors
/// No member answers.
pub async fn show(admin: &Administrator, id: i64) -> anyhow::Result<SessionHistory> {
    Ok(gather(admin, vec![HexId(id)]).await?.history(HexId(id)))
}

/// Returns the clients of the first [`MAX_SESSIONS`] of these sessions, as far as the members that answer know them.
///
/// # Errors
/// No member answers.
pub async fn clients(admin: &Administrator, ids: &[i64]) -> anyhow::Result<SessionClients> {
    let ids = ids.iter().take(MAX_SESSIONS).map(|id| HexId(*id));
    let sessions = ids.collect();
    let (request, mut evidence) = (ReadSessions { sessions }, SessionEvidence::default());
    for member in admin.members().await? {
        match timeout(CLIENTS_TIMEOUT, admin.call(&member, &request)).await {
            Ok(Ok(reply)) => evidence.replies.push(reply),
            Ok(Err(error)) => evidence.failures.push(format!("{member}: {error}")),
            Err(_) => evidence.failures.push(format!("{member}: no answer")),
        }
    }
    anyhow::ensure!(
        !evidence.replies.is_empty(),
        "{}",
        evidence.failures.join("; ")
    );
    Ok(evidence.clients())
}

/// Returns up to `limit` of the selected sessions that have ended, the latest first, and a message for each member that did
/// not answer.
///
/// # Errors
/// No member answers.
pub async fn list_ended(
    admin: &Administrator,
    selector: Option<&Selector>,
    only_expired: bool,
    limit: usize,
) -> anyhow::Result<(Vec<SessionHistory>, Vec<String>)> {
    let filter = match selector {
        Some(Selector::Id(id)) => Err(HexId(*id)),
        Some(Selector::Address(ip)) => Ok(SessionFilter::Address(*ip)),
        Some(Selector::User(user)) => Ok(SessionFilter::User(user.clone())),
        None => Ok(SessionFilter::All),
    };
    let ids = match filter {
        Ok(filter) => {
            find_ended(
                admin,
                EndedSessions {
                    filter,
                    only_expired,
                    limit,
                },
            )
            .await?
        }
        Err(id) => vec![id],
    };
    let evidence = gather(admin, ids.clone()).await?;
    // A member without a quorum may have taken a live session for an ended one.
    let is_selected = |id: &&HexId| !only_expired || evidence.has_expired(**id);
    let histories = ids
        .iter()
        .filter(is_selected)
        .map(|id| evidence.history(*id));
    let ended = histories.filter(|it| it.state == "ended").collect();
    Ok((ended, evidence.failures))
}

/// Merges the members' latest sessions.
async fn find_ended(admin: &Administrator, request: EndedSessions) -> anyhow::Result<Vec<HexId>> {
    let (replies, _) = admin.gather(&request).await?;
    let mut last_ms = BTreeMap::new();
    for (id, time_ms) in replies.into_iter().flat_map(|(_, sessions)| sessions) {
        let known_ms = last_ms.entry(id).or_insert(time_ms);
        *known_ms = time_ms.max(*known_ms);
    }
    let mut ids = Vec::from_iter(last_ms.keys().copied());
    ids.sort_by_key(|id| Reverse(last_ms[id]));
    ids.truncate(request.limit.min(MAX_SESSIONS));
    Ok(ids)
}
