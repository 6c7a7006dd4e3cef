//! Sends one reader its pages as server-sent events, from the ring or from the files.

use super::ChangeStreamState;
use super::cursor::{Cursor, StampedCursor};
use super::error::StreamError;
use super::lookahead::AclLookahead;
use super::page::ChangePage;
use super::ring::{PageRing, ReaderGuard, RingPoll};
use super::scan::{TreeScan, check_leader};
use super::send_budget::Client;
use super::source::{PageSource, SourceStart};
use super::subscription::{Subscription, heartbeat};
use crate::api::auth::Access;
use bytes::Bytes;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::task::yield_now;
use tokio::time::timeout;
use zooid_model::api::changes::StreamEnd;
use zooid_model::id::HexId;
use zooid_node::feed;
use zooid_proto::zxid::counter;
use zooid_runtime::security::visibility::ReadPermissions;

/// The maximum interval between two events.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// A reader that stalls for this long loses its catch-up slot or its send budget, if others wait for it.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a member may lag behind a reader's cursor. After that, the cursor belongs to another history.
const LAG_TIMEOUT: Duration = Duration::from_secs(30);

/// The value of `from` that requests the current tree.
pub(super) const STATE: &str = "state";

/// Keeps the connection alive while a scan finds nothing to send.
const SCAN_COMMENT: &[u8] = b": reading the tree\n\n";

/// Reads old changes from files for one reader, in one of a limited number of slots.
pub(super) struct CatchUpReader {
    pub(super) source: PageSource,
    /// `None` for a reader that ACLs do not apply to.
    pub(super) lookahead: Option<AclLookahead>,
    pub(super) _slot: OwnedSemaphorePermit,
}

pub(super) struct Reader {
    pub(super) streams: Arc<ChangeStreamState>,
    pub(super) ring: Arc<PageRing>,
    pub(super) _guard: ReaderGuard,
    pub(super) _registration: zooid_runtime::StreamRegistration,
    pub(super) updates: watch::Receiver<u64>,
    pub(super) subscription: Subscription,
    pub(super) cursor: Cursor,
    /// A zxid with the time of its transaction. It applies while the cursor has that zxid.
    pub(super) stamp: Option<(i64, i64)>,
    /// The stamp of the request, if this member had not reached its transaction yet.
    pub(super) unverified: Option<(i64, i64)>,
    /// When to ask again whether its cursors can get stamps, while a member runs 0.1.4.
    pub(super) stamps_due: Option<Instant>,
    /// The initial scan, for `from=state`.
    pub(super) state: Option<TreeScan>,
    /// The last transaction that was committed at the time of the request, or whose effects the scan may include.
    pub(super) shown: i64,
    /// Set while the reader is behind the ring.
    pub(super) catch_up: Option<CatchUpReader>,
    pub(super) out: mpsc::Sender<Bytes>,
    pub(super) client: Arc<Client>,
    /// The time of the last event.
    pub(super) last_sent: Instant,
    /// Whether it has reached the present at least once.
    pub(super) has_caught_up: bool,
    /// The feed's count of state replacements at the time of the request.
    pub(super) replaced: u64,
    pub(super) access: Arc<Access>,
    /// Since when the cursor has been ahead of this member.
    pub(super) ahead: Option<Instant>,
}

/// Why a stream ends.
enum StreamEndReason {
    /// The client disconnected.
    Disconnected,
    Error(StreamError),
}

impl From<StreamError> for StreamEndReason {
    fn from(error: StreamError) -> StreamEndReason {
        StreamEndReason::Error(error)
    }
}

impl Reader {
    /// Sends changes until the client disconnects or an error ends the stream.
    pub(super) async fn run(mut self) {
        let (end, cursor) = match self.send_state().await {
            Ok(()) => (self.serve().await, self.stamped_cursor().to_string()),
            // A partial scan cannot be resumed.
            end => (end, STATE.to_owned()),
        };
        if let Err(StreamEndReason::Error(error)) = end {
            // Release the slot first, because the client may be slow to read the last event.
            (self.catch_up, self.state) = (None, None);
            let _ = self.out.send(end_event(&error, &cursor)).await;
        }
    }

    async fn send_state(&mut self) -> Result<(), StreamEndReason> {
        while let Some(state) = &mut self.state {
            match state.page(&self.subscription)? {
                None => {
                    self.shown = self.shown.max(state.upto);
                    self.state = None;
                }
                Some(events) if !events.is_empty() => self.send(events).await?,
                // The scan is passing nodes that this reader may not see.
                Some(_) if self.last_sent.elapsed() > HEARTBEAT_INTERVAL => {
                    self.send(Bytes::from_static(SCAN_COMMENT)).await?;
                }
                Some(_) => yield_now().await,
            }
        }
        Ok(())
    }

    async fn serve(&mut self) -> Result<(), StreamEndReason> {
        self.heartbeat().await?;
        loop {
            self.updates.borrow_and_update();
            let next = self.ring.next(self.cursor);
            if self.is_restored() {
                return Err(StreamError::Diverged(self.cursor.zxid).into());
            }
            if let Some(stamp) = self
                .unverified
                .take_if(|(zxid, _)| self.ring.head() >= Some(*zxid))
            {
                self.streams.stamps.verify(&self.ring, stamp).await?;
            }
            if self.stamps_due.is_some_and(|due| due <= Instant::now()) {
                self.subscription.has_stamps = self.streams.stamps.poll();
                self.stamps_due =
                    (!self.subscription.has_stamps).then(|| Instant::now() + HEARTBEAT_INTERVAL);
            }
            let mut index = None;
            let page = match next {
                RingPoll::Page(page, now) => {
                    index = Some(now);
                    self.catch_up = None;
                    Some(page)
                }
                RingPoll::Wait => {
                    self.catch_up = None;
                    self.check_cursor()?;
                    None
                }
                RingPoll::Lagging => match self.catch_up_page().await {
                    Err(StreamEndReason::Error(_)) if self.is_restored() => continue,
                    page => page?,
                },
                RingPoll::Stopped(why) => return Err(StreamError::Failed(why).into()),
            };
            let Some(page) = page else {
                let left = HEARTBEAT_INTERVAL.saturating_sub(self.last_sent.elapsed());
                // The first heartbeat after catching up is sent at once.
                if self.cursor.zxid >= self.shown
                    && !std::mem::replace(&mut self.has_caught_up, true)
                {
                    self.heartbeat().await?;
                } else if timeout(left, self.updates.changed()).await.is_err() {
                    // The other members may be committing without this one, and a heartbeat would claim that nothing
                    // changed.
                    check_leader(&self.streams.server.shared)?;
                    self.heartbeat().await?;
                }
                continue;
            };
            if page.bypasses(self.cursor) {
                return Err(StreamError::Diverged(self.cursor.zxid).into());
            }
            let Some(now) = index.or_else(|| self.ring.now()) else {
                // The source has moved past this unsent page, so it must be reopened.
                self.catch_up = None;
                continue;
            };
            let visibility =
                ReadPermissions::on(&self.streams.server.shared, &self.subscription.ids);
            let ahead = self
                .catch_up
                .as_ref()
                .and_then(|catch_up| catch_up.lookahead.as_ref());
            let ahead = ahead.map(|lookahead| &lookahead.restrictions);
            let events =
                (self.subscription).show(&visibility, &page, self.cursor, &now, ahead, self.head());
            let cursor = self.cursor.max(Cursor::end_of(page.upto));
            let stamp = page
                .time_of(cursor.zxid)
                .map(|time_ms| (cursor.zxid, time_ms));
            drop(page);
            let has_events = !events.is_empty();
            if has_events {
                self.send(events).await?;
            }
            // The cursor advances only after the send, so an `end` event resumes before an unsent page.
            (self.cursor, self.stamp) = (cursor, stamp.or(self.stamp));
            if !has_events && self.last_sent.elapsed() > HEARTBEAT_INTERVAL {
                self.heartbeat().await?;
            }
        }
    }

    /// Whether a restore has replaced a standalone server's state. A member's state is replaced only by its leader's,
    /// which continues the same history.
    fn is_restored(&self) -> bool {
        let server = &self.streams.server;
        !server.is_member() && server.shared.feed.snapshots() != self.replaced
    }

    /// Fails if the cursor stays ahead of this member. The reader would otherwise resume in the middle of another
    /// history.
    fn check_cursor(&mut self) -> Result<(), StreamError> {
        let (server, cursor) = (&self.streams.server, self.cursor);
        let is_behind = |last: &i64| is_ahead_of(cursor, *last);
        let committed = match self.ring.head().filter(is_behind) {
            // The ring can briefly lag behind the server, and a member without a leader behind the ensemble.
            Some(_) if server.shared.is_running() => feed::committed(&server.shared),
            _ => None,
        };
        let Some(committed) = committed.filter(is_behind) else {
            self.ahead = None;
            return Ok(());
        };
        let since = *self.ahead.get_or_insert_with(Instant::now);
        // A standalone server cannot lag.
        match server.is_member() && since.elapsed() < LAG_TIMEOUT {
            true => Ok(()),
            false => Err(StreamError::Missing {
                after: cursor.zxid,
                next: Some(committed),
                backup_error: None,
            }),
        }
    }

    /// Reads the next page from the files.
    async fn catch_up_page(&mut self) -> Result<Option<Arc<ChangePage>>, StreamEndReason> {
        let mut catch_up = match self.catch_up.take() {
            Some(catch_up) => catch_up,
            None => {
                let begin = SourceStart::After(self.cursor.after());
                let streams = self.streams.clone();
                let mut opened =
                    pin!(streams.open(begin, self.ring.with_tree, self.subscription.clone()));
                loop {
                    // Send heartbeats while waiting for a slot.
                    match timeout(HEARTBEAT_INTERVAL, &mut opened).await {
                        Ok(catch_up) => break catch_up?,
                        Err(_) if self.out.is_closed() => {
                            return Err(StreamEndReason::Disconnected);
                        }
                        // Skip the keep-alive if the send queue is full.
                        Err(_) => drop(self.out.try_send(self.heartbeat_text())),
                    }
                }
            }
        };
        while catch_up.lookahead.is_some() {
            let is_complete;
            (catch_up, is_complete) = self.streams.look_ahead(catch_up).await?;
            if is_complete {
                break;
            }
            if self.out.is_closed() {
                return Err(StreamEndReason::Disconnected);
            }
            if self.last_sent.elapsed() > HEARTBEAT_INTERVAL {
                self.last_sent = Instant::now();
                drop(self.out.try_send(self.heartbeat_text()));
            }
        }
        let (mut catch_up, page) = self.streams.page(catch_up).await?;
        if page.is_none() {
            self.cursor = catch_up.source.advance_to_end(self.cursor)?;
        }
        self.catch_up = Some(catch_up);
        Ok(page.map(Arc::new))
    }

    async fn heartbeat(&mut self) -> Result<(), StreamEndReason> {
        let zxid = self.cursor.zxid;
        // A cursor that is ahead of this member belongs to the reader's history, whose time is unknown here.
        if self.subscription.has_stamps
            && self.stamp.is_none_or(|it| it.0 != zxid)
            && self.ring.head() >= Some(zxid)
        {
            let time_ms = self
                .streams
                .stamps
                .time_of(&self.ring, zxid, false)
                .await
                .ok()
                .flatten();
            self.stamp = time_ms.map(|time_ms| (zxid, time_ms));
        }
        self.send(self.heartbeat_text()).await
    }

    fn stamped_cursor(&self) -> StampedCursor {
        let stamp = self
            .stamp
            .filter(|(zxid, _)| *zxid == self.cursor.zxid && self.subscription.has_stamps);
        StampedCursor(self.cursor, stamp.map(|(_, time_ms)| time_ms))
    }

    fn heartbeat_text(&self) -> Bytes {
        heartbeat(self.stamped_cursor(), self.head()).into()
    }

    /// The last transaction of this member.
    fn head(&self) -> i64 {
        let head = self.ring.head().unwrap_or(self.cursor.zxid);
        // The ring trails the tree by a batch.
        head.max(self.shown)
    }

    /// Reserves send budget for events, and keeps the connection alive while it waits.
    async fn count(&mut self, events: Bytes) -> Result<Bytes, StreamEndReason> {
        let send_budget = &self.streams.send_budget;
        let mut counted = pin!(send_budget.count(events, &self.client));
        let mut left = HEARTBEAT_INTERVAL.saturating_sub(self.last_sent.elapsed());
        loop {
            if let Ok(events) = timeout(left, &mut counted).await {
                return Ok(events);
            }
            if self.out.is_closed() {
                return Err(StreamEndReason::Disconnected);
            }
            let sign = match self.state {
                // A heartbeat would signal the end of the scan.
                Some(_) => Bytes::from_static(SCAN_COMMENT),
                None => self.heartbeat_text(),
            };
            // Skip the keep-alive if the send queue is full.
            let _ = self.out.try_send(sign);
            send_budget.disconnect_slowest(STALL_TIMEOUT, &self.client);
            left = HEARTBEAT_INTERVAL;
        }
    }

    async fn send(&mut self, events: Bytes) -> Result<(), StreamEndReason> {
        let access = self.access.authorize().await;
        access.map_err(|problem| StreamError::Failed(problem.detail().to_owned()))?;
        let events = self.count(events).await?;
        // The wait for the budget does not count as this reader's stall.
        self.last_sent = Instant::now();
        let mut sent = pin!(self.out.send(events));
        loop {
            if let Ok(sent) = timeout(STALL_TIMEOUT, &mut sent).await {
                return sent.map_err(|_| StreamEndReason::Disconnected);
            }
            if self.out.is_closed() {
                return Err(StreamEndReason::Disconnected);
            }
            let has_slot = self.catch_up.is_some() || self.state.is_some();
            if has_slot && self.streams.is_full(self.ring.with_tree) {
                let why = "this reader stalled while others were waiting for a catch-up slot: resume from its cursor";
                return Err(StreamError::Failed(why.to_owned()).into());
            }
        }
    }
}

/// Whether a cursor names a transaction after `last`. The initial zxid of an epoch names none.
pub(super) fn is_ahead_of(cursor: Cursor, last: i64) -> bool {
    counter(cursor.zxid) != 0 && last < cursor.zxid
}

/// Encodes the `end` event: the reason, and the cursor to resume from.
pub(super) fn end_event(error: &StreamError, cursor: &str) -> Bytes {
    let end = StreamEnd {
        detail: error.to_string(),
        cursor: cursor.to_owned(),
        too_old: error.is_permanent(),
        cause: error.cause(),
        next: match error {
            StreamError::Missing { next, .. } => next.map(HexId),
            _ => None,
        },
    };
    let text = serde_json::to_string(&end).expect("the event has no fallible field");
    format!("event: end\ndata: {text}\n\n").into()
}
