//! Finds the times that tie cursors to this history, and decides whether readers get them.

use super::error::StreamError;
use super::ring::PageRing;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use zooid_history::Storage;
use zooid_node::feed;
use zooid_proto::zxid::counter;
use zooid_runtime::Server;
use zooid_runtime::admin::cluster;

/// How long the members' releases count as known.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// A member that does not answer must not delay a reader that fails over from it.
const SURVEY_WAIT: Duration = Duration::from_millis(500);
/// Without any answer yet, a busy member must not cost a reader its stamps.
const FIRST_SURVEY_WAIT: Duration = Duration::from_secs(3);

pub(super) struct Stamps {
    server: Arc<Server>,
    /// Whether each member understood stamped cursors when it last answered.
    support: Mutex<BTreeMap<i64, bool>>,
    surveyed: tokio::sync::Mutex<Option<Instant>>,
    /// The generation of the feed, the zxid and the time of the last lookup in the log. New readers all ask for the same.
    last_lookup: Mutex<Option<(u64, i64, i64)>>,
}

impl Stamps {
    pub(super) fn new(server: Arc<Server>) -> Arc<Stamps> {
        Arc::new(Stamps {
            server,
            support: Mutex::default(),
            surveyed: tokio::sync::Mutex::default(),
            last_lookup: Mutex::default(),
        })
    }

    /// Whether no member is known to run 0.1.4, which cannot resume from a stamped cursor. An unknown member does not
    /// count: it would reject such a cursor with an error, whereas another history accepts a bare one.
    pub(super) async fn are_understood(self: &Arc<Stamps>, has_one: bool) -> bool {
        if self.server.is_member() {
            let is_known = has_one
                || self
                    .others()
                    .iter()
                    .all(|id| self.support.lock().contains_key(id));
            let wait = if is_known {
                SURVEY_WAIT
            } else {
                FIRST_SURVEY_WAIT
            };
            let _ = timeout(wait, tokio::spawn(self.clone().survey())).await;
        }
        self.were_understood()
    }

    /// Like [`Stamps::are_understood`], but answers from the last survey, and only starts the next one.
    pub(super) fn poll(self: &Arc<Stamps>) -> bool {
        tokio::spawn(self.clone().survey());
        self.were_understood()
    }

    fn were_understood(&self) -> bool {
        let others = self.others();
        let support = self.support.lock();
        others.iter().all(|id| support.get(id) != Some(&false))
    }

    fn others(&self) -> Vec<i64> {
        let Some(own) = self.server.config().ensemble.as_ref().map(|it| it.sid) else {
            return Vec::new();
        };
        let members = cluster::membership(&self.server).members;
        members.keys().copied().filter(|id| *id != own).collect()
    }

    async fn survey(self: Arc<Stamps>) {
        let mut surveyed = self.surveyed.lock().await;
        if surveyed.is_some_and(|at| at.elapsed() < SURVEY_INTERVAL) {
            return;
        }
        let survey = cluster::survey(&self.server, |_| true).await;
        for member in survey.members() {
            // Apache ZooKeeper has no report of its own, and no change stream either.
            let is_java = member.report.is_ok().then_some(true);
            let understands = survey
                .report_of(member)
                .map(|own| !own.instance.is_empty())
                .or(is_java);
            self.support.lock().extend(member.id.zip(understands));
        }
        *surveyed = Some(Instant::now());
    }

    /// Returns the time of a committed transaction, if this member still has it.
    pub(super) async fn time_of(
        &self,
        ring: &PageRing,
        zxid: i64,
        uses_backup: bool,
    ) -> Result<Option<i64>, StreamError> {
        let generation = self.server.shared.feed.snapshots();
        let last = self
            .last_lookup
            .lock()
            .filter(|it| (it.0, it.1) == (generation, zxid));
        let known = ring.time_of(zxid).or(last.map(|it| it.2));
        if known.is_some() || counter(zxid) == 0 {
            return Ok(known);
        }
        let server = self.server.clone();
        let look_up = move || {
            let config = server.config();
            Storage::of_server(&server.dirs, config.backup.as_ref().filter(|_| uses_backup))
                .time_of(zxid)
        };
        let found = spawn_blocking(look_up).await??;
        *self.last_lookup.lock() = found.map(|time_ms| (generation, zxid, time_ms));
        Ok(found)
    }

    /// Fails if a committed transaction has another time than a cursor states. One that was purged cannot be told apart.
    pub(super) async fn verify(
        &self,
        ring: &PageRing,
        (zxid, time_ms): (i64, i64),
    ) -> Result<(), StreamError> {
        let is_stored = feed::stored(&self.server.shared) >= zxid;
        match self.time_of(ring, zxid, true).await? {
            Some(found) if found != time_ms => Err(StreamError::Diverged(zxid)),
            None if !is_stored => Err(StreamError::Failed(
                "this member has not logged the cursor's transaction yet: retry".to_owned(),
            )),
            _ => Ok(()),
        }
    }
}
