//! Records this member's sessions in `dataDir`, and reads them back. `zooid_health` turns the records into a history.
//!
//! No request waits for the records, and no part of the server depends on them.

mod availability;
mod files;
mod recorder;

use crate::Server;
use availability::{Availability, SAMPLE_INTERVAL_MS};
use recorder::Recorder;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use zooid_health::{
    EndedSessions, MAX_SESSIONS, MemberEvent, MemberEventKind, MemberRecords, find_ended,
    find_sessions,
};
use zooid_model::id::HexId;
use zooid_node::{SessionEnd, SessionEvent};

/// How often the member samples its own state and writes its records. A crash loses those of this interval.
const INTERVAL: Duration = Duration::from_millis(SAMPLE_INTERVAL_MS.unsigned_abs());

/// How long a request waits for the files, and for other requests.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// How long shutdown waits for the last records.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The session history of a running server.
pub(crate) struct SessionHistory {
    availability: parking_lot::Mutex<Availability>,
    /// It is locked before a blocking thread is taken, so a stalled disk occupies at most one.
    recorder: Arc<tokio::sync::Mutex<Recorder>>,
}

/// Starts recording. Call it before the first client connects.
pub(crate) fn start(server: &Arc<Server>) {
    server.shared.session_events.take();
    let history = SessionHistory {
        availability: Availability::new(server.clock.now()).into(),
        recorder: Arc::new(Recorder::new(server).into()),
    };
    if server.session_history.set(history).is_ok() {
        tokio::spawn(run(Arc::downgrade(server)));
    }
}

/// It runs on the workers that serve the clients, so its own delays are theirs.
async fn run(server: Weak<Server>) {
    while let Some(server) = server.upgrade() {
        if let Some(history) = server.session_history.get() {
            history.sample(&server);
            // The write is not awaited: a slow disk must not look like a stall.
            if history.has_news(&server)
                && let Ok(mut recorder) = history.recorder.clone().try_lock_owned()
            {
                let (server, events) = (server.clone(), history.availability.lock().take());
                spawn_blocking(move || recorder.flush(&server, events));
            }
        }
        drop(server);
        sleep(INTERVAL).await;
    }
}

impl SessionHistory {
    fn sample(&self, server: &Server) {
        let has_quorum = server.member().is_none() || server.shared.is_running();
        self.availability
            .lock()
            .sample(server.clock.now(), has_quorum);
    }

    /// Returns how long a report must wait because the member has just stalled.
    pub(crate) fn catch_up_delay(&self, server: &Server) -> Option<Duration> {
        // A query that has waited through a stall can precede the task that would notice the stall.
        self.sample(server);
        self.availability.lock().catch_up_delay()
    }

    fn has_news(&self, server: &Server) -> bool {
        self.availability.lock().has_events() || !server.shared.session_events.is_empty()
    }
}

/// Records the shutdown, and with it the end of every connection.
pub(crate) async fn stop(server: &Arc<Server>) {
    let stopped = with_recorder(server, |recorder, server, events| {
        recorder.stop(server, events)
    });
    // A failure to write has been logged.
    let _ = timeout(SHUTDOWN_TIMEOUT, stopped).await;
}

/// Runs `work` on a blocking thread, with the member's events that are not recorded yet.
async fn with_recorder<T: Send + 'static>(
    server: &Arc<Server>,
    work: impl FnOnce(&mut Recorder, &Server, Vec<MemberEvent>) -> T + Send + 'static,
) -> Result<T, String> {
    let history = server.session_history.get();
    let history = history.ok_or("this server does not record its sessions")?;
    // A request that has waited through a stall can precede the task that would record the stall.
    history.sample(server);
    let done = timeout(READ_TIMEOUT, async {
        let mut recorder = history.recorder.clone().lock_owned().await;
        let (server, events) = (server.clone(), history.availability.lock().take());
        spawn_blocking(move || work(&mut recorder, &server, events)).await
    });
    let timed_out = |_| "cannot read the session history in time: check the disk of dataDir";
    (done.await.map_err(timed_out)?).map_err(|error| error.to_string())
}

/// Returns this member's records of some sessions.
///
/// # Errors
/// There are too many, or the disk does not respond.
pub async fn read_sessions(server: &Arc<Server>, ids: Vec<HexId>) -> Result<MemberRecords, String> {
    if ids.len() > MAX_SESSIONS {
        return Err(format!(
            "a request can name at most {MAX_SESSIONS} sessions"
        ));
    }
    let mut found = with_recorder(server, move |recorder, server, events| {
        // A connection that ends or begins during the flush is in one of the two lists.
        let mut open = recorder::open_connections(server, Some(&ids));
        recorder.flush(server, events);
        open.extend(recorder::open_connections(server, Some(&ids)));
        let shared = &server.shared;
        let is_live = |id: &HexId| shared.sessions.get(id.0).is_some();
        let records = find_sessions(recorder, &ids, &open);
        MemberRecords {
            member: recorder::member_id(server),
            live: (shared.is_running()).then(|| ids.into_iter().filter(is_live).collect()),
            since_ms: recorder.since_ms(),
            fault: recorder.fault(),
            ..records
        }
    })
    .await?;
    let history = server.session_history.get();
    let since_ms = history.and_then(|it| it.availability.lock().without_quorum_since_ms());
    found.events.extend(since_ms.map(|from_ms| MemberEvent {
        from_ms,
        to_ms: server.clock.now().wall_ms,
        kind: MemberEventKind::NoQuorum,
    }));
    Ok(found)
}

/// Returns the most recently ended sessions of which this member has records, each with the time of its last one.
pub(crate) async fn read_ended(
    server: &Arc<Server>,
    request: EndedSessions,
) -> Result<Vec<(HexId, i64)>, String> {
    with_recorder(server, move |recorder, server, events| {
        recorder.flush(server, events);
        find_ended(recorder, &request, |id| {
            server.shared.sessions.get(id.0).is_some()
        })
    })
    .await
}

/// Records which administrator has closed a session. The transaction does not say.
pub fn record_close(server: &Server, session: i64, administrator: String) {
    let end = SessionEnd::ClosedByAdministrator(Some(administrator));
    let time_ms = server.clock.now().wall_ms;
    server
        .shared
        .session_events
        .push(SessionEvent::Ended(session, end, time_ms));
}
