//! Adds the client of each change to a response for an administrator.

use crate::api::context::RequestContext;
use crate::api::views::{is_administrator, session_history};
use std::collections::HashSet;
use zooid_health::MAX_SESSIONS;
use zooid_history::{ReplayRecord, ReplayResult};
use zooid_model::api::history::History;
use zooid_model::api::session_history::SessionClient;
use zooid_model::id::HexId;

/// The session and the time of a change, and the field for its client.
type ClientSlot<'a> = (HexId, i64, &'a mut Option<SessionClient>);

pub(in crate::api::views) async fn name_in_page(context: &RequestContext, page: &mut History) {
    let changes = page.changes.iter_mut();
    let slots = changes.map(|it| (it.session, it.time_ms, &mut it.session_client));
    fill(context, slots.collect()).await;
}

pub(in crate::api::views) async fn name_in_replay(
    context: &RequestContext,
    result: &mut ReplayResult,
) {
    let mut slots = Vec::new();
    for record in result.records.iter_mut().rev() {
        if let ReplayRecord::Transaction {
            session,
            time_ms,
            client,
            ..
        } = record
        {
            slots.push((*session, *time_ms, client));
        }
    }
    result.unavailable = fill(context, slots).await;
}

/// Looks up the newest [`MAX_SESSIONS`] sessions. A client that no member knows stays unnamed. Returns the members that
/// may know those.
async fn fill(context: &RequestContext, newest_first: Vec<ClientSlot<'_>>) -> Vec<String> {
    let mut seen = HashSet::new();
    let sessions = newest_first.iter().map(|slot| slot.0);
    let sessions = sessions.filter(|id| id.0 != 0 && seen.insert(id.0));
    let sessions = Vec::from_iter(sessions.take(MAX_SESSIONS));
    if sessions.is_empty() || !is_administrator(context) {
        return Vec::new();
    }
    let ids = Vec::from_iter(sessions.iter().map(|id| id.0));
    // It fails only for a caller who has just lost access, and whose response the authorization layer rejects.
    let Ok(evidence) = session_history::gather(context, sessions).await else {
        return Vec::new();
    };
    let clients = evidence.clients();
    for (session, time_ms, client) in newest_first {
        *client = clients.get(session.0, time_ms).cloned();
    }
    clients.gaps(&ids).to_vec()
}
