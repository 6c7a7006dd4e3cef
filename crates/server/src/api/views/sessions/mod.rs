//! `GET /v1/sessions`: lists sessions and what they own.

pub(super) mod close;

use super::recipes;
use crate::api::visibility::ReadPermissions;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use zooid_model::api::sessions::{
    self as api, QueuePosition, SessionDetails, Sessions, WatchedPath,
};
use zooid_model::id::HexId;
use zooid_node::sessions::Session;
use zooid_node::{ConnHandle, audit};
use zooid_runtime::Server;
use zooid_zab::ConnId;

/// The largest page.
pub(super) const MAX_LIMIT: usize = 1_000;

/// The maximum number of ephemeral paths, and of watched paths, shown for a session.
const MAX_PATHS: usize = 1_000;

/// Paths of one kind are no longer added to a response once they reach this size.
const MAX_PATH_BYTES: usize = 1 << 20;

/// User names that are shown for one session, and the characters of each. Clients choose both freely.
const MAX_USERS: usize = 16;
const MAX_USER_CHARS: usize = 256;

/// The maximum number of nodes scanned to find a session's positions in wait queues.
const MAX_QUEUE_NODES: usize = 50_000;

/// A page of sessions, by ID.
pub(super) fn page(
    server: &Server,
    after: Option<i64>,
    limit: usize,
    shows_users: bool,
) -> Sessions {
    let shared = &server.shared;
    let start = after.map_or(i64::MIN, |after| after.saturating_add(1));
    let (mut ids, mut total): (BTreeSet<i64>, usize) = {
        let tree = shared.tree.read();
        let known = tree.sessions();
        let ids = known.range(start..).map(|(id, _)| *id);
        (ids.take(limit + 1).collect(), known.len())
    };
    // Local sessions are not in the tree.
    if shared.sessions.local_len() > 0 {
        let locals = shared.sessions.locals();
        total += locals.len();
        ids.extend(locals.into_iter().filter(|id| *id >= start));
    }
    let has_more = ids.len() > limit;
    let shown: Vec<i64> = ids.into_iter().take(limit).collect();
    let next = shown.last().filter(|_| has_more).map(|last| HexId(*last));
    let sessions = shown
        .iter()
        .filter_map(|id| summary(server, *id, shows_users))
        .collect();
    Sessions {
        sessions,
        next,
        total,
        unavailable: Vec::new(),
    }
}

/// A session without its details. `None` if it does not exist.
fn summary(server: &Server, id: i64, shows_users: bool) -> Option<api::Session> {
    let shared = &server.shared;
    let session = shared.sessions.get(id)?;
    let handle = session.handle();
    let ephemerals = shared.tree.read().ephemeral_count_of(id);
    let watches = (handle.as_ref()).map(|handle| shared.watches.lock().count_of(handle.id));
    let identities = handle.as_ref().filter(|_| shows_users).map(|handle| {
        let ids = handle.identities();
        let settings = shared.settings();
        let names = audit::users(&settings, &ids).take(MAX_USERS);
        let names = names.map(|name| name.chars().take(MAX_USER_CHARS).collect());
        names.collect::<Vec<String>>()
    });
    Some(api::Session {
        requests_per_second: None,
        session: HexId(id),
        client: handle.as_ref().map(|handle| handle.peer.to_string()),
        since_ms: handle.as_ref().map(|handle| handle.since_ms),
        member: member(server, &session, handle.as_deref()),
        timeout_ms: session.timeout_ms(),
        last_heard_ms: idle_ms(server, &session, handle.as_deref()),
        local: session.is_local(),
        ephemerals,
        watches,
        identities,
        details: None,
    })
}

/// The server that the client is connected to. Only the leader knows it for the clients of other members.
fn member(server: &Server, session: &Session, handle: Option<&ConnHandle>) -> Option<i64> {
    let status = server.member_state()?.status;
    if handle.is_some() {
        return Some(status.sid);
    }
    let learner = session.learner()?;
    let mut learners = status.learners.iter();
    learners
        .find(|one| one.conn == ConnId(learner))
        .map(|one| one.sid)
}

/// The time since the client's last activity. For remote clients, the leader knows it to within two ticks; followers do not.
fn idle_ms(server: &Server, session: &Session, handle: Option<&ConnHandle>) -> Option<i64> {
    let now_ms = server.clock.now().mono_ms;
    let heard_ms = match handle {
        Some(handle) => handle.counters.last_reply_ms.load(Ordering::Relaxed),
        None if server.shared.is_learning() => return None,
        None => session.expires_at_ms() - i64::from(session.timeout_ms()),
    };
    Some((now_ms - heard_ms).max(0))
}

/// A session with the details that the caller may see. `None` if it does not exist.
pub(super) fn one(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    id: i64,
    shows_users: bool,
) -> Option<api::Session> {
    let mut shown = summary(server, id, shows_users)?;
    let shared = &server.shared;
    let handle = shared.sessions.get(id)?.handle();
    let mut ephemerals: Vec<String> = {
        let (tree, mut fits) = (shared.tree.read(), path_budget());
        let paths = tree.ephemerals(id).take(MAX_PATHS);
        paths.take_while(|path| fits(path)).collect()
    };
    // The tree is locked for one path at a time.
    ephemerals.retain(|path| {
        let tree = shared.tree.read();
        // The owner of a node is part of its stat.
        let may_read = |node| visibility.may_read(&tree, node);
        visibility.may_see_path(&tree, path) && tree.get(path).is_some_and(may_read)
    });
    ephemerals.sort_unstable();
    let watched = handle.map(|handle| {
        let mut watched = shared.watches.lock().of_connection(handle.id, MAX_PATHS);
        let mut fits = path_budget();
        watched
            .retain(|(path, _)| fits(path) && visibility.may_see_path(&shared.tree.read(), path));
        watched.sort_unstable();
        watched
    });
    let watched = watched.into_iter().flatten().map(|(path, modes)| {
        let kinds = modes
            .into_iter()
            .map(|mode| super::watch_name(mode).to_owned());
        WatchedPath {
            path,
            kinds: kinds.collect(),
        }
    });
    let (holds, waits) = queue_positions(server, visibility, &ephemerals);
    shown.details = Some(SessionDetails {
        ephemeral_paths: ephemerals,
        watched: watched.collect(),
        holds,
        waits,
    });
    Some(shown)
}

/// Accepts paths until they reach [`MAX_PATH_BYTES`].
fn path_budget() -> impl FnMut(&str) -> bool {
    let mut bytes = 0;
    move |path| {
        let fits = bytes < MAX_PATH_BYTES;
        bytes += path.len();
        fits
    }
}

/// The locks, leases and elections that these nodes hold, and those that they wait for.
fn queue_positions(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    nodes: &[String],
) -> (Vec<QueuePosition>, Vec<QueuePosition>) {
    let mut queues: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (path, name) in nodes.iter().filter_map(|node| node.rsplit_once('/')) {
        queues.entry(path).or_default().insert(name);
    }
    let (mut holds, mut waits) = (Vec::new(), Vec::new());
    let mut left = MAX_QUEUE_NODES;
    for (path, names) in queues {
        let queue = recipes::wait_queue(server, visibility, path, &mut left);
        let Some((kind, by)) = queue.kind() else {
            continue;
        };
        for (at, place) in queue.participants().enumerate() {
            let Some(holding) = place.holds.filter(|_| names.contains(place.name)) else {
                continue;
            };
            let list = if holding { &mut holds } else { &mut waits };
            list.push(QueuePosition {
                kind,
                by: by.to_owned(),
                path: path.to_owned(),
                node: format!("{path}/{}", place.name),
                position: at,
            });
        }
    }
    (holds, waits)
}
