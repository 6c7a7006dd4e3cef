//! `GET /v1/replay`: answers the queries of `zooid log`, `show`, `diff` and `undo` from this member's snapshots and log.

use super::past_access::PastAccess;
use crate::api::context::{RequestContext, SYNC_TIMEOUT};
use crate::api::problem::Problem;
use crate::api::second_tree;
use crate::api::visibility::ReadPermissions;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use zooid_backup::PointInTime;
use zooid_history::{
    BudgetExceeded, OutdatedHistory, Query, ReadAccess, ReplayBudget, ReplayRecord, ReplayResult,
    ReplaySource, SizeLimit, TransactionNotFound, UnavailablePoint, UndoRefusal,
};
use zooid_http::axum::http::StatusCode;
use zooid_model::api::json_len;
use zooid_node::auth::SUPER;
use zooid_node::{ServingMode, feed};
use zooid_proto::ErrorCode;
use zooid_proto::zxid::counter;
use zooid_runtime::Server;
use zooid_runtime::resources::memory_limit;

/// The most nodes in the trees of one replay.
const MAX_NODES: usize = 1_000_000;

/// A replay holds the member's only permit for reading files, so other requests fail over meanwhile.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(60);

/// The most bytes of JSON in a response. It is lower on a server with little memory.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

const LOG_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How much further each search goes back for changes that the caller may read.
const SEARCH_GROWTH: usize = 8;

fn max_response_bytes() -> usize {
    memory_limit::at_most(MAX_RESPONSE_BYTES, 32)
}

/// A parsed request.
pub(in crate::api::views) struct ReplayRequest {
    pub(in crate::api::views) query: Query,
    pub(in crate::api::views) with_data: bool,
}

/// Stops a replay when its request is dropped.
pub(in crate::api::views) struct BudgetGuard(pub(in crate::api::views) Arc<ReplayBudget>);

/// How far a member's files reach.
#[derive(Clone, Copy)]
pub(in crate::api::views) struct Horizon {
    zxid: i64,
    /// Whether they have every write that was acknowledged before the request.
    pub(in crate::api::views) is_current: bool,
}

impl Horizon {
    /// Waits briefly for the files to catch up with the leader, unless they have all up to `end`.
    pub(in crate::api::views) async fn of(
        context: &RequestContext,
        end: PointInTime,
    ) -> Result<Horizon, Problem> {
        let shared = &context.api.server.shared;
        // An epoch's initial zxid is no transaction, and a member stores all earlier ones before it serves.
        let stored = |committed: i64| {
            if counter(committed) == 0 {
                committed
            } else {
                committed.min(feed::stored(shared))
            }
        };
        let known = || {
            feed::committed(shared)
                .map(stored)
                .ok_or_else(|| problem(&OutdatedHistory.into()))
        };
        let is_past = matches!((end, known()?), (PointInTime::Zxid(end), zxid) if end <= zxid);
        let catch_up = async {
            if context.api.server.is_member() && !context.sync().await {
                return None;
            }
            let committed = feed::committed(shared)?;
            while stored(committed) < committed {
                sleep(LOG_POLL_INTERVAL).await;
            }
            Some(committed)
        };
        let has_quorum = !matches!(
            shared.service(),
            ServingMode::NotServing | ServingMode::ReadOnly
        );
        if has_quorum
            && !is_past
            && let Ok(Some(zxid)) = timeout(SYNC_TIMEOUT, catch_up).await
        {
            return Ok(Horizon {
                zxid,
                is_current: true,
            });
        }
        Ok(Horizon {
            zxid: known()?,
            is_current: false,
        })
    }
}

impl BudgetGuard {
    /// Grants what the member can spare now.
    pub(in crate::api::views) fn new(
        server: &Server,
        query: &Query,
        horizon: Horizon,
    ) -> BudgetGuard {
        let (all, trees) = (
            second_tree::limit_now(&server.shared, MAX_NODES),
            query.trees(),
        );
        let size = SizeLimit {
            nodes: all.nodes / trees,
            bytes: all.bytes / trees as i64,
        };
        let deadline = Instant::now() + REPLAY_TIMEOUT;
        BudgetGuard(Arc::new(ReplayBudget::new(
            size,
            deadline,
            horizon.zxid,
            horizon.is_current,
        )))
    }
}

impl Drop for BudgetGuard {
    fn drop(&mut self) {
        self.0.exhaust(BudgetExceeded::Cancelled);
    }
}

/// Runs a query with the caller's permissions.
pub(in crate::api::views) fn run(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    request: &ReplayRequest,
    budget: Arc<ReplayBudget>,
) -> Result<ReplayResult, Problem> {
    // A transaction may be visible in part, although the root is not.
    if !matches!(request.query, Query::Transaction { .. }) {
        for root in request.query.roots() {
            require_present_access(server, visibility, root)?;
        }
    }
    let is_current = budget.is_current;
    let source = ReplaySource::of_member(&server.dirs, budget, max_response_bytes() / 2);
    let access = PastAccess::new(server, visibility, &source);
    let is_super = visibility.ids().iter().any(|id| id.scheme() == SUPER);
    let access = (!is_super).then_some(&access as &dyn ReadAccess);
    let mut query = request.query.clone();
    let (records, mut summary) = loop {
        let mut records = RecordBuffer::new(request);
        let summary = source.run(&query, access, &mut |record| {
            Ok(records.push(ReplayRecord::encode(record, request.with_data))?)
        });
        let summary = summary.map_err(|error| problem(&error))?;
        let is_short = records
            .max_count
            .is_some_and(|count| records.records.len() + records.omitted < count);
        match &mut query {
            // The caller may not read some of the newest changes.
            Query::Log {
                max_count: Some(count),
                ..
            } if is_short && summary.is_cut && summary.history_start.is_none() => {
                *count = count.saturating_mul(SEARCH_GROWTH);
            }
            _ => break (records, summary),
        }
    };
    summary.omitted += records.omitted;
    let records = records.records.into_iter().map(|(record, _)| record);
    Ok(ReplayResult::new(records.collect(), summary, is_current))
}

/// Rejects a path that the caller may not read now, before any file is read.
fn require_present_access(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    path: &str,
) -> Result<(), Problem> {
    server.count_denied_read("history", path, visibility.ids());
    let tree = server.shared.tree.read();
    let is_readable = (tree.get(path)).is_none_or(|node| visibility.may_read(&tree, node));
    match is_readable && visibility.may_reach(path, path) {
        true => Ok(()),
        false => Err(Problem::from(ErrorCode::NoAuth).with_detail(format!(
            "permission denied for {path}: its ACL or a subtree ACL does not let you read it"
        ))),
    }
}

/// The records of a response. A log keeps its newest records; any other result is complete or fails.
struct RecordBuffer {
    /// Each record with its size as JSON.
    records: VecDeque<(ReplayRecord, usize)>,
    bytes: usize,
    max_bytes: usize,
    /// `None` unless the query is a log.
    max_count: Option<usize>,
    /// The records that were dropped for their size rather than by `max_count`.
    omitted: usize,
}

/// The result does not fit in a response.
#[derive(Debug)]
struct ResponseTooLarge(usize);

impl std::fmt::Display for ResponseTooLarge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "the result exceeds the response limit of {} bytes",
            self.0
        )
    }
}

impl std::error::Error for ResponseTooLarge {}

impl RecordBuffer {
    fn new(request: &ReplayRequest) -> RecordBuffer {
        RecordBuffer {
            records: VecDeque::new(),
            bytes: 0,
            max_bytes: max_response_bytes(),
            max_count: match request.query {
                Query::Log { max_count, .. } => Some(max_count.unwrap_or(usize::MAX)),
                _ => None,
            },
            omitted: 0,
        }
    }

    fn push(&mut self, record: ReplayRecord) -> Result<(), ResponseTooLarge> {
        let bytes = json_len(&record);
        self.bytes += bytes;
        self.records.push_back((record, bytes));
        let Some(max_count) = self.max_count else {
            let fits = self.bytes <= self.max_bytes;
            return fits.then_some(()).ok_or(ResponseTooLarge(self.max_bytes));
        };
        while self.records.len() > max_count || self.bytes > self.max_bytes {
            self.omitted += usize::from(self.records.len() <= max_count);
            self.bytes -= self.records.pop_front().map_or(0, |(_, bytes)| bytes);
        }
        self.omitted = self.omitted.min(max_count - self.records.len());
        Ok(())
    }
}

/// A limit is a client error: another member would spend the same effort, and fail too.
fn problem(error: &anyhow::Error) -> Problem {
    if error.is::<BudgetExceeded>() || error.is::<ResponseTooLarge>() {
        let why = format!(
            "{error}: select a smaller subtree or a shorter period, or run the command on a member's files or a backup"
        );
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why)
    } else if error.is::<TransactionNotFound>() || error.is::<UnavailablePoint>() {
        Problem::new(StatusCode::NOT_FOUND, error.to_string())
    } else if error.is::<OutdatedHistory>() {
        let why = "this member has no quorum, or its log is behind, so its history may be outdated: use another member, a past zxid, or its files";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
    } else if error.is::<UndoRefusal>() {
        let why = format!("cannot revert the transaction: {error}");
        Problem::from(ErrorCode::NoAuth).with_detail(why)
    } else {
        // The cause may name files and nodes.
        tracing::warn!(error = format!("{error:#}"), "cannot replay the history");
        let why =
            "cannot read this server's snapshots or transaction log: its log output has the cause";
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_history::Record;

    #[test]
    fn a_full_response_drops_the_oldest_of_a_log_and_fails_any_other_result() {
        let gap = |upto| ReplayRecord::encode(Record::Gap { after: 0, upto }, true);
        let buffer = |max_count| RecordBuffer {
            records: VecDeque::new(),
            bytes: 0,
            max_bytes: 2 * json_len(&gap(1)),
            max_count,
            omitted: 0,
        };
        for (max_count, kept, omitted) in [(usize::MAX, 2, 3), (3, 2, 1), (1, 1, 0), (0, 0, 0)] {
            let mut log = buffer(Some(max_count));
            (1..=5).for_each(|upto| log.push(gap(upto)).unwrap());
            assert_eq!((log.records.len(), log.omitted), (kept, omitted));
            let newest = log.records.pop_back().map(|it| it.0.decode().unwrap());
            assert!(newest.is_none_or(|it| it == Record::Gap { after: 0, upto: 5 }));
        }
        let mut diff = buffer(None);
        let fits = [1, 2, 3].map(|upto| diff.push(gap(upto)).is_ok());
        assert_eq!(fits, [true, true, false]);
    }
}
