//! Dequeues items. An ephemeral mark records which consumer has claimed an item, and is deleted
//! atomically with it.
//!
//! kazoo's `LockingQueue` and Curator's queues with a lock path respect marks. The other kinds
//! delete an item before processing it. For those, this crate atomically moves the item aside and
//! marks it, so that other consumers cannot take it and it survives a crash.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::{Duration, SystemTime};

use futures_util::future::{join as both, join3, select_all};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use zooid_client::{Acl, Client, CreateMode, Error as ClientError, ErrorCode, Op, Watch};

use super::backlog::Backlog;
use super::{Queue, QueueKind, frame, names, unix_ms};
use crate::ephemeral::{await_lost_write, create_parents, hex, join, number, with_retries};
use crate::error::{Error, LockLossReason};
use crate::hold::OwnershipMonitor;

/// Maximum number of consecutive lost replies to one write.
const MAX_ATTEMPTS: usize = 30;
/// A claim is valid for half a session timeout. If claiming took more than the timeout divided by
/// this value, the claim is confirmed again before the item is returned.
const RECONFIRM_DIVISOR: u32 = 6;
/// Maximum wait before rereading the wall clock, which may be adjusted.
const CLOCK_RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The parent nodes of a queue's parts.
#[derive(Debug, Clone)]
struct QueuePaths {
    /// The parent of the enqueued items.
    items: String,
    /// The parent of items that are or were claimed. It equals `items` if all consumers respect
    /// marks.
    claimed: String,
    /// The parent of the marks, one ephemeral node per claimed item.
    markers: String,
    acl: Vec<Acl<'static>>,
}

impl QueuePaths {
    fn moves(&self) -> bool {
        self.claimed != self.items
    }
}

impl Queue {
    /// Claims the first item, waiting if the queue is empty.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, any item that it claimed is returned to the queue.
    pub async fn take(&self) -> Result<Item, Error> {
        loop {
            match self.claim_or_wait().await {
                Ok(Some(item)) => return Ok(item),
                // Continue in a new session, unless the client was closed.
                Err(error) if error.is_session_ended() => drop(self.client.renew_session().await?),
                result => drop(result?),
            }
        }
    }

    /// Claims the first item, or waits until the queue changes or an item may be due.
    async fn claim_or_wait(&self) -> Result<Option<Item>, Error> {
        let client = self.client.renew_session().await?;
        // The first pass sets no watches, so a busy queue accumulates none. The second lists and
        // watches atomically, so an item added in between cannot be missed.
        if let (Some(item), _) = self.try_claim(&client, None, &[]).await? {
            return Ok(Some(item));
        }
        let mut watches = Vec::new();
        let (item, due) = self.try_claim(&client, Some(&mut watches), &[]).await?;
        if item.is_some() {
            return Ok(item);
        }
        let events = watches.into_iter().map(|watch| Box::pin(watch.event()));
        tokio::select! {
            biased;
            (event, ..) = select_all(events) => drop(event?),
            () = sleep(due.unwrap_or(CLOCK_RECHECK_INTERVAL).min(CLOCK_RECHECK_INTERVAL)) => {}
        }
        Ok(None)
    }

    /// Claims the first item, or returns `None` if none is available.
    pub async fn try_take(&self) -> Result<Option<Item>, Error> {
        self.try_take_except(&[]).await
    }

    /// Like [`Queue::try_take`], but skips items whose [`Item::name`] is in `names`. A consumer can
    /// use this to try all other items before one that it gave back.
    pub async fn try_take_except(&self, names: &[String]) -> Result<Option<Item>, Error> {
        let client = self.client.renew_session().await?;
        Ok(self.try_claim(&client, None, names).await?.0)
    }

    /// Like [`Queue::take`], but returns `None` after `limit`. A zero limit is equivalent to
    /// [`Queue::try_take`].
    pub async fn take_within(&self, limit: Duration) -> Result<Option<Item>, Error> {
        if limit.is_zero() {
            return self.try_take().await;
        }
        match timeout(limit, self.take()).await {
            Ok(item) => item.map(Some),
            Err(_) => Ok(None),
        }
    }

    /// Returns the names of all unclaimed items.
    pub(super) async fn waiting(&self) -> Result<BTreeSet<String>, Error> {
        let kind = self.known_kind()?;
        let client = self.client.renew_session().await?;
        let places = self.queue_paths(kind);
        let mut waiting = BTreeSet::new();
        for path in [&places.claimed, &places.items] {
            waiting.extend(list(&client, path, false).await?.0);
        }
        for marked in list(&client, &places.markers, false).await?.0 {
            waiting.remove(&marked);
        }
        waiting.retain(|name| kind.order(name).is_some());
        Ok(waiting)
    }

    fn queue_paths(&self, kind: QueueKind) -> QueuePaths {
        let items = self.items(kind);
        let beside = self.setup.bookkeeping_path(&self.path, "taken");
        let (claimed, markers) = match (&self.lock_path, kind) {
            (_, QueueKind::Locking) => (items.clone(), join(&self.path, "taken")),
            (Some(marks), _) => (items.clone(), marks.clone()),
            (None, _) => (join(&beside, "items"), join(&beside, "marks")),
        };
        QueuePaths {
            items,
            claimed,
            markers,
            acl: self.setup.acl.clone(),
        }
    }

    /// Claims the first unclaimed item that is due. If there is none, returns the time until one is
    /// due.
    async fn try_claim(
        &self,
        client: &Client,
        watches: Option<&mut Vec<Watch>>,
        except: &[String],
    ) -> Result<(Option<Item>, Option<Duration>), Error> {
        let kind = self.known_kind()?;
        let places = self.queue_paths(kind);
        let is_watched = watches.is_some();
        let aside = async {
            match places.moves() {
                true => list(client, &places.claimed, is_watched).await,
                false => Ok((Vec::new(), None)),
            }
        };
        let items = async {
            if !is_watched {
                return Ok((
                    self.current_backlog(client, kind, &places.items).await?,
                    None,
                ));
            }
            let (names, watch) = list(client, &places.items, true).await?;
            Ok::<_, Error>((Backlog::of(kind, names), watch))
        };
        // The requests are pipelined in this order and take one round trip.
        let (aside, marked, items) =
            join3(aside, list(client, &places.markers, is_watched), items).await;
        let ((aside, one), (marked, two), (items, three)) = (aside?, marked?, items?);
        if let Some(watches) = watches {
            watches.extend([one, two, three].into_iter().flatten());
        }
        let marked: BTreeSet<String> = marked.into_iter().collect();
        let mut due = None;
        let now_ms = unix_ms(SystemTime::now());
        // Items that were moved aside and have no mark were abandoned by a consumer. They are
        // redelivered before new ones.
        for (from, mut backlog) in [
            (&places.claimed, Backlog::of(kind, aside)),
            (&places.items, items),
        ] {
            let mut position = 0;
            while let Some((due_ms, name)) = backlog.get(kind, position).await? {
                // Match by prefix, because an item left by a dead consumer has a suffix.
                if marked.contains(&name) || except.iter().any(|passed| name.starts_with(passed)) {
                    position += 1;
                    continue;
                }
                if due_ms > now_ms {
                    due = Some(Duration::from_millis(due_ms - now_ms));
                    break;
                }
                let path = join(from, &name);
                let (data, stat) = match with_retries(|| client.get(&path)).await {
                    Err(error) if error.is_no_node() => {
                        backlog.remove(position);
                        continue;
                    }
                    node => node?,
                };
                let node = (name, data.unwrap_or_default(), stat.czxid);
                let Some(item) = self.try_item(client, kind, &places, from, node).await? else {
                    position += 1;
                    continue;
                };
                if places.moves() {
                    backlog.remove(position);
                }
                if backlog.is_long() {
                    *self.backlog.lock().unwrap_or_else(PoisonError::into_inner) = Some(backlog);
                }
                return Ok((Some(item), None));
            }
        }
        Ok((None, due))
    }

    async fn current_backlog(
        &self,
        client: &Client,
        kind: QueueKind,
        path: &str,
    ) -> Result<Backlog, Error> {
        let kept = self
            .backlog
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(backlog) = kept
            && let Some(stat) = with_retries(|| client.exists(path)).await?
            && backlog.is_current(client, &stat)
        {
            return Ok(backlog);
        }
        Backlog::list(client, kind, path).await
    }

    /// Claims this item unless another consumer claims it first.
    async fn try_item(
        &self,
        client: &Client,
        kind: QueueKind,
        places: &QueuePaths,
        from: &str,
        (name, raw, czxid): (String, Vec<u8>, i64),
    ) -> Result<Option<Item>, Error> {
        let path = join(from, &name);
        let parts = match kind {
            QueueKind::Simple | QueueKind::Entries | QueueKind::Locking => vec![raw.clone()],
            _ => match frame::unpack(&raw) {
                Some(parts) => parts,
                None => {
                    tracing::warn!(
                        %path,
                        "skipping a queue item that is not in Curator's format"
                    );
                    return Ok(None);
                }
            },
        };
        let claimed_name = match from == places.claimed {
            true => name.clone(),
            false => names::claimed_name(&name, czxid),
        };
        // The guard exists before the claim is sent, so cancellation gives back an item whose claim
        // was applied but not yet acknowledged.
        let mut item = Item {
            parts,
            claim: Some(ItemClaim {
                client: client.clone(),
                paths: places.clone(),
                name: match places.moves() {
                    true => names::original(&name).to_owned(),
                    false => name,
                },
                claimed_name,
                raw,
                claim_id: hex(),
                monitor: None,
            }),
            runtime: Handle::current(),
        };
        let taken = item
            .claim
            .as_mut()
            .expect("the item was just created as taken");
        let mut sent = Instant::now();
        let is_ours = match from == places.claimed {
            true => taken.mark().await?,
            false => taken.pull().await?,
        };
        if !is_ours {
            // Another consumer won. Disarm the guard, because there is nothing to give back.
            item.claim = None;
            return Ok(None);
        }
        let [.., mark] = taken.paths();
        if sent.elapsed() >= client.session_timeout() / RECONFIRM_DIVISOR {
            // Lost replies have used up part of the claim's validity, so confirm it again.
            sent = Instant::now();
            with_retries(|| async { client.multi(&[Op::check(&mark, None)]).await }).await?;
        }
        taken.monitor = Some(OwnershipMonitor::new(client.clone(), vec![mark], sent));
        Ok(Some(item))
    }
}

/// A claimed queue item.
///
/// No other consumer receives the item until it is given back or the session ends. Dropping it
/// gives it back in the background.
#[derive(Debug)]
pub struct Item {
    parts: Vec<Vec<u8>>,
    /// `None` once it is done or given back.
    claim: Option<ItemClaim>,
    runtime: Handle,
}

impl Item {
    /// Returns the item's data.
    pub fn data(&self) -> &[u8] {
        self.parts.first().map_or(&[], Vec::as_slice)
    }

    /// Returns all parts of the item. Java clients can enqueue several values as one item.
    pub fn parts(&self) -> &[Vec<u8>] {
        &self.parts
    }

    /// Returns the name that the item's node had in the queue.
    pub fn name(&self) -> &str {
        &self.claim().name
    }

    /// Waits until the claim is lost and processing must stop. This completes before session expiry
    /// can pass the item to another consumer. See [`Hold::lost`](crate::Hold::lost).
    pub async fn lost(&self) -> LockLossReason {
        match &self.claim().monitor {
            Some(proof) => proof.lost().await,
            None => LockLossReason::Deleted,
        }
    }

    /// Returns the time until which session expiry cannot pass the item to another consumer. It
    /// advances while the servers respond.
    pub fn safe_until(&self) -> Instant {
        let proof = self.claim().monitor.as_ref();
        proof.map_or_else(Instant::now, OwnershipMonitor::safe_until)
    }

    /// Returns the path of the node that records this consumer's claim.
    pub fn path(&self) -> String {
        let [.., mark] = self.claim().paths();
        mark
    }

    /// Fetches the fencing token, which is higher for each later consumer of this item. See
    /// [`Hold::fence`](crate::Hold::fence).
    ///
    /// # Errors
    ///
    /// Fails if this consumer no longer owns the item.
    pub async fn fence(&self) -> Result<i64, Error> {
        let (taken, path) = (self.claim(), self.path());
        match with_retries(|| taken.client.get(&path)).await {
            Ok((Some(data), stat)) if data == taken.claim_id.as_bytes() => Ok(stat.czxid),
            Err(error) if !error.is_no_node() => Err(error.into()),
            _ => Err(Error::Lost {
                path,
                why: LockLossReason::Deleted,
            }),
        }
    }

    fn claim(&self) -> &ItemClaim {
        self.claim
            .as_ref()
            .expect("the item is taken until it is consumed")
    }

    /// Marks the item as processed and deletes it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the claim was lost, for example with its session. Another
    /// consumer may then have processed the same item.
    pub async fn done(mut self) -> Result<(), Error> {
        // The guard stays armed during the await. If this future is dropped before the delete is
        // applied, the item is given back.
        let result = self.claim().finish(false).await;
        self.claim = None;
        result
    }

    /// Returns the item to its original position in the queue.
    ///
    /// The item goes to the end instead if the servers have deleted the empty queue's node in the
    /// meantime, which restarts the sequence numbers.
    pub async fn requeue(mut self) -> Result<(), Error> {
        let result = self.claim().finish(true).await;
        self.claim = None;
        result
    }
}

impl Drop for Item {
    fn drop(&mut self) {
        if let Some(taken) = self.claim.take() {
            self.runtime.spawn(async move {
                match taken.finish(true).await {
                    Err(error) if !error.is_session_ended() => {
                        tracing::debug!("not given back: {error}");
                    }
                    _ => {}
                }
            });
        }
    }
}

/// A claim on an item, either established or in flight.
#[derive(Debug)]
struct ItemClaim {
    client: Client,
    paths: QueuePaths,
    /// The item's name in the queue.
    name: String,
    /// The name of the claimed item and of its mark.
    claimed_name: String,
    /// The raw data of the item's node.
    raw: Vec<u8>,
    /// The unique data of the mark.
    claim_id: String,
    /// Confirms that the mark exists. While this is `None`, the mark's create may still be in
    /// flight.
    monitor: Option<OwnershipMonitor>,
}

impl ItemClaim {
    fn paths(&self) -> [String; 3] {
        let QueuePaths {
            items,
            claimed,
            markers,
            ..
        } = &self.paths;
        let held_name = &self.claimed_name;
        [
            join(items, &self.name),
            join(claimed, held_name),
            join(markers, held_name),
        ]
    }

    /// Claims an item in place. Returns `false` if another consumer has it.
    async fn mark(&self) -> Result<bool, Error> {
        let [_, held, mark] = self.paths();
        let create = [self.create_marker(&mark)];
        if !self.write(&create, 0).await? {
            return Ok(false);
        }
        // Another consumer may have just completed the item.
        if with_retries(|| self.client.exists(&held)).await?.is_none() {
            crate::ephemeral::delete(&self.client, &mark).await?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Atomically moves an item aside and claims it. Returns `false` if another consumer has it.
    async fn pull(&self) -> Result<bool, Error> {
        let [item, held, mark] = self.paths();
        let acl = &self.paths.acl;
        // The delete decides the race between consumers. In a single multi, the item always exists
        // in exactly one of the two locations, even if this process crashes.
        let ops = [
            Op::delete(&item, None),
            Op::create(&held, self.raw.as_slice(), acl, CreateMode::Persistent),
            self.create_marker(&mark),
        ];
        self.write(&ops, 1).await
    }

    fn create_marker<'a>(&'a self, path: &'a str) -> Op<'a> {
        let acl = &self.paths.acl;
        Op::create(path, self.claim_id.as_str(), acl, CreateMode::Ephemeral)
    }

    /// Runs a multi that creates the mark. Operations from index `first` create nodes whose parents
    /// may be missing.
    async fn write(&self, ops: &[Op<'_>], first: usize) -> Result<bool, Error> {
        let mut tries = 1;
        loop {
            let error = match self.client.multi(ops).await {
                Ok(_) => return Ok(true),
                Err(error) => error,
            };
            let failed = match &error {
                ClientError::Multi { index, .. } => *index,
                _ => usize::MAX,
            };
            match error.code() {
                Some(ErrorCode::NodeExists) => return Ok(false),
                Some(ErrorCode::NoNode) if failed < first => return Ok(false),
                Some(ErrorCode::NoNode) => self.create_parents().await?,
                Some(ErrorCode::ConnectionLoss) if tries < MAX_ATTEMPTS => {
                    tries += 1;
                    // The multi may have committed. A blind retry would fail on its own changes and
                    // mistake them for another consumer's claim. The mark's unique data tells the
                    // two apart.
                    if self.owns_marker().await? {
                        return Ok(true);
                    }
                }
                _ => return Err(error.into()),
            }
        }
    }

    async fn create_parents(&self) -> Result<(), Error> {
        let QueuePaths {
            claimed,
            markers,
            acl,
            ..
        } = &self.paths;
        for place in [claimed, markers] {
            let made = create_parents(&self.client, place, CreateMode::Persistent, acl).await;
            match self.paths.moves() {
                true => made.map_err(Error::for_bookkeeping_node)?,
                false => made?,
            }
        }
        Ok(())
    }

    /// Returns `true` if the mark exists and belongs to this claim.
    async fn owns_marker(&self) -> Result<bool, ClientError> {
        let [.., mark] = self.paths();
        let found = with_retries(|| async {
            // The barrier is sent first, so the read observes any write whose reply was lost.
            let (settled, found) = both(
                await_lost_write(&self.client, &mark),
                self.client.get(&mark),
            )
            .await;
            settled.and(found)
        });
        match found.await {
            Ok((data, _)) => Ok(data.as_deref() == Some(self.claim_id.as_bytes())),
            Err(error) if error.is_no_node() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns `true` if the queue has already assigned this item's sequence number. A recreated
    /// queue may not have, and restoring the item would then collide with a later one.
    async fn is_sequence_assigned(&self) -> Result<bool, Error> {
        let stat = with_retries(|| self.client.exists(&self.paths.items)).await?;
        // `cversion` is twice the next sequence number minus the number of children.
        let next = stat.map_or(0, |stat| {
            (i64::from(stat.cversion) + i64::from(stat.num_children)) / 2
        });
        Ok(number(&self.name).is_none_or(|number| number < next))
    }

    /// Atomically deletes the mark and either deletes the item or, if `back` is set, requeues it.
    async fn finish(&self, back: bool) -> Result<(), Error> {
        let [item, held, mark] = self.paths();
        let acl = &self.paths.acl;
        let lost = || Error::Lost {
            path: mark.clone(),
            why: LockLossReason::Deleted,
        };
        // The claim was cancelled in flight. If it never took effect, the mark may belong to
        // another consumer and must be left alone.
        if self.monitor.is_none() && !self.owns_marker().await? {
            return Ok(());
        }
        let mut is_renamed = false;
        let mut tries = 1;
        loop {
            // Deleting the mark guards the multi: without a mark, nothing else changes. The error
            // handling below relies on the order of these operations.
            let mut ops = vec![Op::delete(&mark, None)];
            if !back || self.paths.moves() {
                ops.push(Op::delete(&held, None));
            }
            if back && self.paths.moves() {
                is_renamed = is_renamed || !self.is_sequence_assigned().await?;
                let (path, mode) = match is_renamed {
                    true => (without_number(&item), CreateMode::PersistentSequential),
                    false => (item.as_str(), CreateMode::Persistent),
                };
                ops.push(Op::create(path, self.raw.as_slice(), acl, mode));
            }
            let error = match self.client.multi(&ops).await {
                Ok(_) => return Ok(()),
                Err(error) => error,
            };
            let failed = match &error {
                ClientError::Multi { index, .. } => *index,
                _ => usize::MAX,
            };
            match error.code() {
                Some(ErrorCode::NoNode) if failed == 2 => {
                    create_parents(&self.client, &self.paths.items, CreateMode::Persistent, acl)
                        .await?;
                }
                Some(ErrorCode::NoNode) if failed == 1 => {
                    // Another client deleted the item itself.
                    crate::ephemeral::delete(&self.client, &mark).await?;
                    return Err(lost());
                }
                Some(ErrorCode::NoNode) => return Err(lost()),
                // A later item has taken its name.
                Some(ErrorCode::NodeExists) if !is_renamed => is_renamed = true,
                // A manually created node has the next name. Leave the item aside, where consumers
                // that use this crate still find it.
                Some(ErrorCode::NodeExists) => {
                    return crate::ephemeral::delete(&self.client, &mark).await;
                }
                Some(ErrorCode::ConnectionLoss) if tries < MAX_ATTEMPTS => {
                    tries += 1;
                    match self.owns_marker().await {
                        Ok(true) => {}
                        // The session is alive, so the multi whose reply was lost deleted the mark.
                        Ok(false) => return Ok(()),
                        Err(_) => return Err(error.into()),
                    }
                }
                _ => return Err(error.into()),
            }
        }
    }
}

/// Returns an item's path without its sequence number.
fn without_number(path: &str) -> &str {
    match number(path) {
        Some(_) => &path[..path.len() - 10],
        None => path,
    }
}

/// Lists the children of a node that may be missing, and optionally watches for a change.
async fn list(
    client: &Client,
    path: &str,
    is_watched: bool,
) -> Result<(Vec<String>, Option<Watch>), Error> {
    loop {
        let found = match is_watched {
            true => with_retries(|| client.get_children_watch(path)).await,
            false => {
                let found = with_retries(|| client.get_children(path)).await;
                match found {
                    Ok((names, _)) => return Ok((names, None)),
                    Err(error) if error.is_no_node() => return Ok((Vec::new(), None)),
                    Err(error) => Err(error),
                }
            }
        };
        match found {
            Ok((names, _, watch)) => return Ok((names, Some(watch))),
            Err(error) if error.is_no_node() => {
                // Listing a missing node sets no watch, so watch for its creation. If it has
                // appeared in the meantime, list again.
                let (stat, watch) = with_retries(|| client.exists_watch(path)).await?;
                if stat.is_none() {
                    return Ok((Vec::new(), Some(watch)));
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
}
