//! Sends multis to the target without waiting for each response, and recovers from failed ones.
//!
//! A link has its own write pipeline, because each of its transactions must begin with the conditional write of the
//! checkpoint.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use anyhow::{Context as _, bail};
use tokio::time::sleep;
use zooid_client::internal::expecting_denial;
use zooid_client::{Acl, Error, ErrorCode, Op};
use zooid_model::id::{HexId, parse_id};
use zooid_model::link::{Record, State, cursor_text, cursor_zxid};
use zooid_proto::reserved::CLOSED;
use zooid_subtree::MAX_BATCH_BYTES;
use zooid_subtree::acl::transitional;

use super::batch::{AclStep, Action, Batch, Expected, MAX_CONNECTION_LOSSES, MAX_OPS, Write};
use super::decision::ConflictKind;
use super::{SupersededError, Target};
use crate::clock::now_ms;
use crate::fence;
use crate::options::ConflictPolicy;
use crate::session::{RETRY_INTERVAL, has_transient_cause, is_transient, renew_target_session};

const MAX_IN_FLIGHT: usize = 32;
const NO_ROOM: &str = "the target has a capacity alarm: run `zooid status` there";

/// Other writers can make a multi fail a few times. More rejections than this are an error.
const MAX_REJECTIONS: u32 = 20;
const MAX_FENCE_REJECTIONS: u32 = 3;

/// A multi that the target has answered, or whose connection was lost.
struct Response {
    batch: Batch,
    /// The data that the multi writes to the state node.
    state_bytes: Vec<u8>,
    result: Result<(), Error>,
}

/// A multi that has been sent.
pub(super) struct InFlightMulti {
    future: Pin<Box<dyn Future<Output = Response> + Send>>,
    response: Option<Response>,
    /// The state that it writes, and the version that it expects the state node to have.
    state: State,
    version: i32,
}

impl InFlightMulti {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.response.is_none() {
            self.response = Some(std::task::ready!(self.future.as_mut().poll(context)));
        }
        Poll::Ready(())
    }
}

impl Target {
    /// Waits until all changes are applied.
    ///
    /// # Errors
    /// Those of [`Target::apply`].
    pub async fn flush(&mut self) -> anyhow::Result<()> {
        while !self.in_flight.is_empty() {
            self.ready().await;
            self.process_responses().await?;
        }
        Ok(())
    }

    /// Waits until there is a response to [`process_responses`](Target::settle), which is forever if nothing is
    /// in flight. This method is cancel safe.
    pub async fn ready(&mut self) {
        match self.in_flight.front_mut() {
            Some(multi) => poll_fn(|context| multi.poll(context)).await,
            None => std::future::pending().await,
        }
    }

    /// Processes the available responses, and recovers from failures. This method is not cancel safe.
    ///
    /// # Errors
    /// Those of [`Target::apply`].
    pub async fn process_responses(&mut self) -> anyhow::Result<()> {
        while let Some(response) = self.in_flight.front().and_then(|it| it.response.as_ref()) {
            if response.result.is_err() {
                self.recover().await?;
                continue;
            }
            let multi = self.in_flight.pop_front().expect("a multi is in flight");
            let response = multi.response.expect("the oldest multi has a response");
            (self.stored, self.stored_bytes) = (multi.state, response.state_bytes);
        }
        Ok(())
    }

    /// Sends `writes` in as many multis as they need. Only the final one carries the cursor and the
    /// counts of `last`.
    pub(super) async fn write(
        &mut self,
        writes: impl IntoIterator<Item = Write>,
        mut last: Batch,
    ) -> anyhow::Result<()> {
        let empty = Batch {
            origins: last.origins.clone(),
            last_zxid: last.last_zxid,
            ..Batch::default()
        };
        let (mut batch, mut bytes) = (empty.clone(), 0);
        for write in writes {
            let size = write.bytes();
            let is_full = batch.writes.len() >= MAX_OPS || bytes + size > MAX_BATCH_BYTES;
            if !batch.writes.is_empty() && (is_full || write.is_acl()) {
                let full = std::mem::replace(&mut batch, empty.clone());
                self.send(full).await?;
                bytes = 0;
            }
            if let Action::Acl(acl, step) = &write.action {
                self.set_acl(&write.path, acl, *step, &empty, &mut last)
                    .await?;
                continue;
            }
            bytes += size;
            batch.writes.push(write);
        }
        let writes = batch.writes;
        self.send(Batch { writes, ..last }).await
    }

    async fn send(&mut self, batch: Batch) -> anyhow::Result<()> {
        while self.in_flight.len() >= MAX_IN_FLIGHT {
            self.ready().await;
            self.process_responses().await?;
        }
        self.store_kept().await?;
        self.submit(batch).await;
        Ok(())
    }

    /// Sends a multi without waiting for its response.
    async fn submit(&mut self, mut batch: Batch) {
        if !self.has_ttl {
            batch.forget_ttl();
        }
        self.versions.expect(&mut batch.writes);
        let next = &mut self.next;
        if let Some(origins) = &batch.origins {
            next.origins.clone_from(origins);
        }
        if let Some(place) = &batch.cursor {
            next.cursor.clone_from(place);
            // A cursor without changes comes from a heartbeat, so the target has caught up to it.
            if batch.changes == 0 && cursor_zxid(place) > parse_id(&next.head).unwrap_or(0) {
                cursor_text(place).clone_into(&mut next.head);
            }
        }
        // If the link stops after a multi without a cursor, the next instance replays its changes.
        next.until = match batch.cursor {
            Some(_) => self.replay_until,
            None => self.replay_until.max(batch.last_zxid),
        };
        next.time = next.time.max(batch.time);
        next.checksums = self.versions.checksums().or(next.checksums);
        next.heard = now_ms();
        next.session = HexId(self.client.credentials().id).to_string();
        next.applied += batch.changes;
        for (kind, count) in &batch.conflicts {
            *next.conflicts.entry((*kind).to_owned()).or_default() += count;
        }
        let record = Record {
            state: next.clone(),
            problems: self.problems.clone(),
        };
        let version = self.next_version;
        self.next_version = zooid_proto::version::next(version);
        let (client, node, state_bytes) =
            (self.client.clone(), self.node.clone(), record.to_bytes());
        let request = async move {
            let mut ops = Vec::with_capacity(batch.writes.len() + 1);
            ops.push(Op::set(&node, &state_bytes[..], Some(version)));
            batch
                .writes
                .iter()
                .for_each(|write| write.push_ops(&mut ops));
            // The protocol reads an expected version of -1 as any version, so check the one that follows it. Without that,
            // this multi would be applied even after the one before it has failed.
            ops.extend((version == -1).then(|| Op::check(&node, Some(0))));
            let result = client.multi(&ops).await.map(|_| ());
            drop(ops);
            Response {
                batch,
                state_bytes,
                result,
            }
        };
        let mut multi = InFlightMulti {
            // The first poll sends the request. Tokio's cooperative budget must not defer it, or
            // multis would be reordered.
            future: Box::pin(tokio::task::unconstrained(request)),
            response: None,
            state: record.state,
            version,
        };
        poll_fn(|context| {
            let _ = multi.poll(context);
            Poll::Ready(())
        })
        .await;
        self.in_flight.push_back(multi);
    }

    /// Finds out which multis were applied, and sends the others again.
    async fn recover(&mut self) -> anyhow::Result<()> {
        // The version of the state node after none of the multis, after one, and so on.
        let mut predicted: Vec<i32> = self.in_flight.iter().map(|multi| multi.version).collect();
        predicted.push(self.next_version);
        let mut sent = Vec::with_capacity(self.in_flight.len());
        while let Some(mut multi) = self.in_flight.pop_front() {
            poll_fn(|context| multi.poll(context)).await;
            sent.push((
                multi.response.expect("the multi was polled to completion"),
                multi.state,
            ));
        }
        // The data includes the session, so it tells our writes from those of another instance.
        let (bytes, version) = self.read().await?;
        let applied = (predicted.iter()).position(|&it| zooid_proto::version::matches(it, version));
        let expected = match applied {
            Some(0) => Some(&self.stored_bytes),
            Some(count) => sent.get(count - 1).map(|(sent, _)| &sent.state_bytes),
            None => None,
        };
        if expected != Some(&bytes) {
            return Err(SupersededError(self.node.clone()).into());
        }
        let unapplied = sent.split_off(applied.unwrap_or(0));
        if let Some((response, state)) = sent.pop() {
            (self.stored, self.stored_bytes) = (state, response.state_bytes);
        }
        for (response, _) in unapplied.iter().rev() {
            self.versions.undo(&response.batch.writes);
        }
        self.next_version = version;
        let (stored, next) = (self.stored.clone(), &mut self.next);
        (next.cursor, next.time, next.origins) = (stored.cursor, stored.time, stored.origins);
        (next.applied, next.conflicts) = (stored.applied, stored.conflicts);
        // Only the first unapplied multi failed for a reason of its own.
        let mut unapplied = unapplied.into_iter().map(|(response, _)| response);
        if let Some(failed) = unapplied.next() {
            let batches = self.retry_batches(failed.batch, failed.result).await?;
            self.store_kept().await?;
            for mut batch in batches {
                if batch.writes.iter().any(Write::is_acl) {
                    // Nothing is in flight, so these writes still precede the remaining multis.
                    Box::pin(self.write(std::mem::take(&mut batch.writes), batch)).await?;
                } else {
                    self.submit(batch).await;
                }
            }
        }
        for response in unapplied {
            self.submit(response.batch).await;
        }
        Ok(())
    }

    /// Returns the batches that replace a multi that was not applied.
    async fn retry_batches(
        &mut self,
        mut batch: Batch,
        result: Result<(), Error>,
    ) -> anyhow::Result<Vec<Batch>> {
        let (code, path) = match result {
            Err(Error::Multi {
                index, path, code, ..
            }) if index > 0 => (code, path),
            // A server closes the connection if a request exceeds its `jute.maxbuffer`.
            Err(Error::Lost { .. }) => {
                batch.lost += 1;
                if batch.lost >= MAX_CONNECTION_LOSSES && batch.writes.len() > 1 {
                    return Ok(batch.split().into());
                }
                if batch.lost > 2 * MAX_CONNECTION_LOSSES
                    && let Some(write) = batch.writes.first()
                {
                    bail!(
                        "the target closes each connection that sends {} bytes for {}: raise jute.maxbuffer there",
                        write.bytes(),
                        write.path
                    );
                }
                return Ok(vec![batch]);
            }
            // A capacity alarm refuses a multi at its first operation.
            Err(error) if error.code() == Some(ErrorCode::QuotaExceeded) => {
                return Err(error).context(NO_ROOM);
            }
            // It failed on the state node's version, because an earlier multi had failed.
            Ok(()) | Err(Error::Multi { .. }) => return Ok(vec![batch]),
            Err(error) => return Err(error).context("the target rejects the changes"),
        };
        batch.rejections += 1;
        let known = ErrorCode::from_i32(code);
        let name = known.map_or_else(|| code.to_string(), |code| code.name().to_owned());
        if batch.rejections > MAX_REJECTIONS {
            bail!("the target keeps rejecting the change to {path}: {name}");
        }
        match known {
            // A target that does not skip the version -1 would reject the same multi again.
            Some(ErrorCode::BadVersion) if batch.continues_after_skip() => {
                return Ok(batch.split().into());
            }
            Some(
                ErrorCode::NodeExists
                | ErrorCode::NoNode
                | ErrorCode::NotEmpty
                | ErrorCode::BadVersion
                | ErrorCode::NoChildrenForEphemerals,
            ) => batch = self.resolve_conflicts(batch).await?,
            Some(ErrorCode::Unimplemented) if self.has_ttl => {
                tracing::info!(
                    "extendedTypesEnabled is off on the target, so TTL nodes become persistent"
                );
                self.has_ttl = false;
            }
            Some(ErrorCode::NotReadOnly) => self.pass_fence(&path, batch.rejections).await?,
            _ => return Err(rejection(&path, known, &name)),
        }
        Ok(vec![batch])
    }

    async fn pass_fence(&mut self, path: &str, rejections: u32) -> anyhow::Result<()> {
        if rejections >= MAX_FENCE_REJECTIONS {
            bail!("{path} is fenced in the target, even for this link: see {CLOSED} there");
        }
        self.exempt_from_fence(path).await
    }

    /// After a switchover the old source stays fenced, and only the reverse link may write to it.
    pub(super) async fn exempt_from_fence(&mut self, path: &str) -> anyhow::Result<()> {
        tracing::info!(
            ?path,
            "target subtree is fenced, exempting this link's session"
        );
        match fence::exempt_session(&self.client, path).await {
            // The write is rejected again, which repeats this call.
            Err(error) if has_transient_cause(&error) => Ok(()),
            result => result.with_context(|| format!("{path} is fenced in the target")),
        }
    }

    /// Returns the latest data and version of the state node. Waits while the target is unreachable.
    pub(super) async fn read(&mut self) -> anyhow::Result<(Vec<u8>, i32)> {
        let mut is_logged = false;
        loop {
            let read = async {
                self.client = renew_target_session(&self.client, &self.id).await?;
                self.client.sync(&self.node).await?;
                anyhow::Ok(self.client.get(&self.node).await?)
            };
            match read.await {
                Ok((data, stat)) => {
                    if is_logged {
                        tracing::info!("target reachable again, resuming from its checkpoint");
                    }
                    return Ok((data.unwrap_or_default(), stat.version));
                }
                Err(error) if !has_transient_cause(&error) => {
                    let context = format!("cannot read {} in the target", self.node);
                    return Err(error).context(context);
                }
                Err(error) if !std::mem::replace(&mut is_logged, true) => {
                    self.reconnects += 1;
                    tracing::warn!(%error, "target unreachable, retrying");
                }
                Err(_) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Changes an ACL, which a multi cannot do. The ACL's version is read first. Writing the state
    /// then proves that this instance is still active, and publishes the origins of the change.
    async fn set_acl(
        &mut self,
        path: &str,
        acl: &[Acl<'static>],
        step: AclStep,
        empty: &Batch,
        last: &mut Batch,
    ) -> anyhow::Result<()> {
        let target_wins = self.options.conflicts == ConflictPolicy::Refuse;
        let mut fenced = 0;
        for _ in 0..MAX_REJECTIONS {
            self.flush().await?;
            let expected = self
                .versions
                .of(path)
                .filter(|it| target_wins && (self.replay_until == 0 || *it == Expected::Foreign));
            let error = match self.client.get_acl(path).await {
                Ok((current, stat)) if current == acl => {
                    self.versions.record_acl(path, stat.aversion);
                    return Ok(());
                }
                Ok((_, stat))
                    if expected.is_some_and(|it| {
                        !it.matches(stat.version)
                            || step == AclStep::Standalone
                                && !self.versions.is_own_acl(path, stat.aversion)
                    }) =>
                {
                    self.conflict(last, ConflictKind::Changed, path, false);
                    self.versions.record(path, Some(Expected::Foreign));
                    return Ok(());
                }
                Ok((current, stat)) => {
                    self.submit(empty.clone()).await;
                    self.flush().await?;
                    let restricted = transitional(&current, acl);
                    // A replayed create can find a later ACL of the source, which the link may not change.
                    let is_optional = self.replay_until != 0
                        && step != AclStep::Standalone
                        && restricted.is_none();
                    let acl = match step {
                        AclStep::BeforeData => restricted.as_deref().unwrap_or(&current),
                        AclStep::Standalone | AclStep::AfterData => acl,
                    };
                    let client = match is_optional {
                        true => &expecting_denial(&self.client),
                        false => &self.client,
                    };
                    match client.set_acl(path, acl, Some(stat.aversion)).await {
                        Ok(stat) => {
                            self.versions.record_acl(path, stat.aversion);
                            return Ok(());
                        }
                        Err(error) if is_optional && error.code() == Some(ErrorCode::NoAuth) => {
                            tracing::warn!(
                                ?path,
                                "no permission to replay an ACL, keeping the target's, which has no additional readers"
                            );
                            return Ok(());
                        }
                        Err(error) => error,
                    }
                }
                Err(error) => error,
            };
            match error.code() {
                Some(ErrorCode::NoNode) => return Ok(()),
                Some(ErrorCode::BadVersion) => {}
                Some(ErrorCode::NotReadOnly) => {
                    fenced += 1;
                    self.pass_fence(path, fenced).await?;
                }
                Some(ErrorCode::QuotaExceeded) => return Err(error).context(NO_ROOM),
                _ if is_transient(&error) => _ = self.read().await?,
                code if step == AclStep::BeforeData => {
                    let reason =
                        format!("its ACL cannot be set ({error}), so its data was withheld");
                    return Err(rejection(path, code, &reason));
                }
                code => return Err(rejection(path, code, &error.to_string())),
            }
        }
        bail!("another client keeps changing the ACL of {path} in the target")
    }
}

/// Describes a rejection that a retry cannot fix.
fn rejection(path: &str, code: Option<ErrorCode>, reason: &str) -> anyhow::Error {
    let advice = match code {
        Some(ErrorCode::NoAuth) => "; log in there as a user who may, with --auth or --sasl",
        Some(ErrorCode::InvalidAcl) => {
            "; create its users in the target, or replace or map its ACL with --acl"
        }
        _ => "",
    };
    anyhow::anyhow!("the target rejects the change to {path}: {reason}{advice}")
}
