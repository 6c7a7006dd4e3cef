//! Owned ephemeral nodes, which are created exactly once despite lost replies and are reliably
//! deleted on release.

use std::cell::Cell;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use zooid_client::internal::expecting_denial;
use zooid_client::{
    Acl, Client, CreateMode, Error as ClientError, ErrorCode, NoReplyReason, Op, OpResult,
};

use crate::error::Error;
use crate::options::RecipeOptions;

/// Maximum number of consecutive attempts of a request. Each retry waits for a connection.
const MAX_ATTEMPTS: usize = 30;
/// Backoff after an overloaded server rejects a request.
const OVERLOAD_BACKOFF: Duration = Duration::from_millis(100);
/// Above this value, sequence numbers are close to overflowing, which breaks their order.
const MAX_SAFE_SEQUENCE: i64 = 2_000_000_000;

/// A description of the nodes to create.
#[derive(Debug, Clone)]
pub(crate) struct EphemeralSpec {
    pub(crate) client: Client,
    pub(crate) parent: String,
    /// The names of the nodes, which are created atomically. Each contains a [`uuid`] and is
    /// unique.
    pub(crate) names: Vec<String>,
    /// Whether the server appends a sequence number.
    pub(crate) sequential: bool,
}

/// A guard for ephemeral nodes. Dropping it deletes them in the background.
#[derive(Debug)]
pub(crate) struct EphemeralGuard {
    spec: EphemeralSpec,
    nodes: CreationState,
    /// The send time of the last successful request that proved the session alive.
    pub(crate) confirmed_at: Instant,
    runtime: Handle,
}

#[derive(Debug, Clone)]
enum CreationState {
    /// The nodes may exist, or a create may still be in flight.
    Unknown,
    Created(Vec<CreatedNode>),
    Deleted,
}

/// A created node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CreatedNode {
    pub(crate) path: String,
    pub(crate) czxid: i64,
}

impl EphemeralGuard {
    /// Creates the nodes and any missing parents. Dropping the future cleans up the nodes.
    pub(crate) async fn create(
        wanted: EphemeralSpec,
        setup: &RecipeOptions,
    ) -> Result<EphemeralGuard, Error> {
        EphemeralGuard::create_if_others_exist(wanted, setup, &[]).await
    }

    /// Like `make`, but succeeds only if all of `others` exist.
    pub(crate) async fn create_if_others_exist(
        spec: EphemeralSpec,
        setup: &RecipeOptions,
        others: &[String],
    ) -> Result<EphemeralGuard, Error> {
        // The guard exists before the first request is sent, so cancellation at any await cleans up
        // a create that may already have been applied.
        let mut own = EphemeralGuard {
            spec,
            nodes: CreationState::Unknown,
            confirmed_at: Instant::now(),
            runtime: Handle::current(),
        };
        let mut losses = 0;
        loop {
            own.confirmed_at = Instant::now();
            let error = match own.spec.create(setup, others).await {
                Ok(nodes) => return own.with_created(nodes),
                Err(error) => error,
            };
            // Parents are not recreated when other nodes must exist: the error may mean that one of
            // those is gone.
            if error.is_no_node() && others.is_empty() {
                let EphemeralSpec { client, parent, .. } = &own.spec;
                create_parents(client, parent, setup.convention().parents(), &setup.acl).await?;
                continue;
            }
            losses += 1;
            if !is_passing(&error) || losses >= MAX_ATTEMPTS {
                // If the create may have been applied, the guard stays armed and searches for the
                // nodes when it is dropped.
                if !error.may_have_executed() {
                    own.nodes = CreationState::Deleted;
                }
                return Err(match own.spec.sequential {
                    true => explain_sequence(&own.spec.client, &own.spec.parent, error).await,
                    false => error.into(),
                });
            }
            pause_after(&error).await;
            // The create may have succeeded with its reply lost. A blind retry would leave a second
            // node that blocks the queue for as long as the session lives.
            if let Some(nodes) = own.spec.find_one().await? {
                return own.with_created(nodes);
            }
        }
    }

    fn with_created(mut self, nodes: Vec<CreatedNode>) -> Result<EphemeralGuard, Error> {
        let last = nodes.last().expect("at least one name is wanted");
        let is_used_up = self.spec.sequential && number(&last.path).is_none();
        // Recorded before the error below, so that dropping the guard deletes the nodes.
        self.nodes = CreationState::Created(nodes);
        if is_used_up {
            let path = self.spec.parent.clone();
            return Err(Error::UsedUp { path });
        }
        Ok(self)
    }

    /// Returns the first node, which represents the set.
    pub(crate) fn node(&self) -> &CreatedNode {
        match &self.nodes {
            CreationState::Created(nodes) => &nodes[0],
            _ => unreachable!("callers get it when the nodes are made"),
        }
    }

    /// Returns the name of the first node.
    pub(crate) fn name(&self) -> &str {
        name(&self.node().path)
    }

    pub(crate) fn client(&self) -> &Client {
        &self.spec.client
    }

    /// Deletes the nodes. If the future is dropped, the deletion continues in the background.
    pub(crate) async fn remove(mut self) -> Result<(), Error> {
        // The guard is disarmed only after the await, so cancellation hands the deletion to the
        // destructor.
        let result = remove(&self.spec, &self.nodes).await;
        self.nodes = CreationState::Deleted;
        result
    }

    /// Drops the guard without deleting the nodes.
    pub(crate) fn forget(mut self) {
        self.nodes = CreationState::Deleted;
    }

    /// Returns all nodes.
    pub(crate) fn nodes(&self) -> &[CreatedNode] {
        match &self.nodes {
            CreationState::Created(nodes) => nodes,
            _ => &[],
        }
    }

    /// Returns the paths of all nodes.
    pub(crate) fn paths(&self) -> Vec<String> {
        self.nodes().iter().map(|node| node.path.clone()).collect()
    }

    /// Returns `true` if all nodes are among `children`.
    pub(crate) fn is_in(&self, children: &[String]) -> bool {
        let mut nodes = self.nodes().iter();
        nodes.all(|node| children.iter().any(|child| child == name(&node.path)))
    }
}

impl Drop for EphemeralGuard {
    fn drop(&mut self) {
        let nodes = std::mem::replace(&mut self.nodes, CreationState::Deleted);
        if matches!(nodes, CreationState::Deleted) {
            return;
        }
        let wanted = self.spec.clone();
        self.runtime.spawn(async move {
            if let Err(error) = remove(&wanted, &nodes).await {
                tracing::warn!(
                    %error,
                    "cannot delete a recipe's ephemeral node; it remains until its session ends"
                );
            }
        });
    }
}

/// Deletes the nodes, retrying until they are gone or the session has ended, which also deletes
/// them.
async fn remove(wanted: &EphemeralSpec, nodes: &CreationState) -> Result<(), Error> {
    let found;
    let nodes = match nodes {
        CreationState::Deleted => return Ok(()),
        CreationState::Created(nodes) => nodes,
        // Delete without a lookup, so that the node is gone before this process creates the next.
        CreationState::Unknown if !wanted.sequential => {
            for name in &wanted.names {
                delete(&wanted.client, &join(&wanted.parent, name)).await?;
            }
            return Ok(());
        }
        CreationState::Unknown => {
            // A session's requests execute in order, so a create in flight precedes this lookup.
            found = match retry_until_session_ends(|| wanted.find()).await {
                Ok(found) => found,
                Err(error) if is_session_ended(&error) => return Ok(()),
                Err(error) => return Err(error.into()),
            };
            &found
        }
    };
    if nodes.len() > 1 {
        // One transaction wakes the next waiter once. If it fails, as when one node is gone, each is deleted alone.
        let deletes: Vec<Op<'_>> = nodes
            .iter()
            .map(|node| Op::delete(&node.path, None))
            .collect();
        if wanted.client.multi(&deletes).await.is_ok() {
            return Ok(());
        }
    }
    for node in nodes {
        delete(&wanted.client, &node.path).await?;
    }
    Ok(())
}

/// Deletes a node of this session, retrying until it is gone or the session has ended.
pub(crate) async fn delete(client: &Client, path: &str) -> Result<(), Error> {
    match retry_until_session_ends(|| client.delete(path, None)).await {
        // A missing node counts as success: an earlier attempt may have deleted it and lost its
        // reply.
        Err(error) if !error.is_no_node() && !is_session_ended(&error) => Err(error.into()),
        _ => Ok(()),
    }
}

impl EphemeralSpec {
    async fn create(
        &self,
        setup: &RecipeOptions,
        others: &[String],
    ) -> Result<Vec<CreatedNode>, ClientError> {
        let mode = match self.sequential {
            true => CreateMode::EphemeralSequential,
            false => CreateMode::Ephemeral,
        };
        let paths: Vec<String> = self.names.iter().map(|n| join(&self.parent, n)).collect();
        if let ([path], []) = (&paths[..], others) {
            let data = setup.data.as_slice();
            let (path, stat) = self.client.create2(path, data, &setup.acl, mode).await?;
            let czxid = stat.czxid;
            return Ok(vec![CreatedNode { path, czxid }]);
        }
        let checks = others.iter().map(|path| Op::check(path, None));
        let create = |path| Op::create(path, setup.data.as_slice(), &setup.acl, mode);
        let ops: Vec<Op<'_>> = checks
            .chain(paths.iter().map(|path| create(path)))
            .collect();
        let results = self.client.multi(&ops).await?;
        let nodes = results.into_iter().filter_map(|result| match result {
            OpResult::Created { path, stat } => Some(CreatedNode {
                path,
                czxid: stat.czxid,
            }),
            _ => None,
        });
        let mut nodes: Vec<CreatedNode> = nodes.collect();
        for node in &mut nodes {
            // Servers before 3.7 omit the stat from a multi reply.
            if node.czxid == 0
                && let Some(stat) = self.client.exists(&node.path).await?
            {
                node.czxid = stat.czxid;
            }
        }
        Ok(nodes)
    }

    /// Finds the nodes of a create whose reply was lost. Keeps the first set and deletes
    /// duplicates.
    async fn find_one(&self) -> Result<Option<Vec<CreatedNode>>, Error> {
        let mut found = with_retries(|| self.find()).await?;
        let rest = found.split_off(found.len().min(self.names.len()));
        for node in rest {
            delete(&self.client, &node.path).await?;
        }
        Ok(Some(found).filter(|found| found.len() == self.names.len()))
    }

    /// Finds this session's nodes with the wanted names, in creation order.
    async fn find(&self) -> Result<Vec<CreatedNode>, ClientError> {
        // Without this barrier, the listing could miss a create that commits later.
        await_lost_write(&self.client, &self.parent).await?;
        let children = match self.client.get_children(&self.parent).await {
            Ok((children, _)) => children,
            Err(error) if error.is_no_node() => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let session = self.client.credentials().id;
        let mut found = Vec::new();
        for (at, name) in self.names.iter().enumerate() {
            let is_one = |child: &&String| match child.strip_prefix(name.as_str()) {
                Some(rest) => self.sequential != rest.is_empty(),
                None => false,
            };
            for child in children.iter().filter(is_one) {
                let path = join(&self.parent, child);
                // Only a node of the current session is adopted. Any other could vanish while this
                // session is still alive.
                if let Some(stat) = self.client.exists(&path).await?
                    && stat.ephemeral_owner == session
                {
                    let czxid = stat.czxid;
                    found.push((czxid, at, CreatedNode { path, czxid }));
                }
            }
        }
        found.sort_by_key(|(czxid, at, _)| (*czxid, *at));
        Ok(found.into_iter().map(|(.., node)| node).collect())
    }
}

/// Creates a node and any missing ancestors.
pub(crate) async fn create_parents(
    client: &Client,
    path: &str,
    mode: CreateMode,
    acl: &[Acl<'_>],
) -> Result<(), Error> {
    // Work from the bottom up, because an ancestor's ACL may reject a create even if the node
    // exists.
    let mut missing = vec![path];
    while let Some(path) = missing.last() {
        let made = with_retries(|| client.create(path, b"", acl, mode)).await;
        match made {
            Err(error) if error.is_no_node() => match parent(path) {
                Some(above) => missing.push(above),
                None => return Err(error.into()),
            },
            Err(error) if error.code() != Some(ErrorCode::NodeExists) => return Err(error.into()),
            _ => {
                missing.pop();
            }
        }
    }
    Ok(())
}

/// Waits until a write whose reply was lost is either visible or can never be applied.
///
/// `sync` is not sufficient: the leader answers it immediately, while a write from an earlier
/// connection may still be waiting for a quorum. A transaction is ordered after that write, even if
/// it fails or changes nothing.
pub(crate) async fn await_lost_write(client: &Client, path: &str) -> Result<(), ClientError> {
    let client = expecting_denial(client);
    match client.multi(&[Op::check(path, None)]).await {
        Err(error) if !matches!(error.code(), Some(ErrorCode::NoNode | ErrorCode::NoAuth)) => {
            Err(error)
        }
        _ => Ok(()),
    }
}

/// Retries a request after a connection loss or overload. The request must be safe to repeat.
pub(crate) async fn with_retries<T, F: Future<Output = Result<T, ClientError>>>(
    ask: impl Fn() -> F,
) -> Result<T, ClientError> {
    let mut tries = 1;
    loop {
        match ask().await {
            Err(error) if is_passing(&error) && tries < MAX_ATTEMPTS => pause_after(&error).await,
            result => return result,
        }
        tries += 1;
    }
}

/// Like `again`, but retries until the session ends.
async fn retry_until_session_ends<T, F: Future<Output = Result<T, ClientError>>>(
    ask: impl Fn() -> F,
) -> Result<T, ClientError> {
    loop {
        match ask().await {
            Err(error) if is_passing(&error) => pause_after(&error).await,
            result => return result,
        }
    }
}

/// Returns `true` for a transient error.
fn is_passing(error: &ClientError) -> bool {
    match error {
        ClientError::Lost { loss, .. } => *loss == NoReplyReason::Connection,
        _ => matches!(
            error.code(),
            Some(ErrorCode::ThrottledOp | ErrorCode::SessionMoved | ErrorCode::RequestTimeout)
        ),
    }
}

/// Backs off, except after a connection loss, when the client already waits to reconnect.
async fn pause_after(error: &ClientError) {
    if !matches!(error, ClientError::Lost { .. }) {
        sleep(OVERLOAD_BACKOFF).await;
    }
}

fn is_session_ended(error: &ClientError) -> bool {
    matches!(error, ClientError::Lost { loss, .. } if *loss != NoReplyReason::Connection)
        || error.code() == Some(ErrorCode::SessionExpired)
}

/// Returns a node's sequence number, or `None` if it has none or is close to overflowing.
pub(crate) fn number(name: &str) -> Option<i64> {
    let digits = name.get(name.len().checked_sub(10)?..)?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    let number = is_number.then(|| digits.parse().ok())??;
    (number <= MAX_SAFE_SEQUENCE).then_some(number)
}

/// The error of a sequential create below `parent`. Once its counter is exhausted, names repeat and the server says `NodeExists`.
pub(crate) async fn explain_sequence(client: &Client, parent: &str, error: ClientError) -> Error {
    if error.code() == Some(ErrorCode::NodeExists)
        && let Ok(Some(stat)) = with_retries(|| client.exists(parent)).await
    {
        // `cversion` counts creates and deletes, modulo 2^32. The counter counts only creates.
        let creates = stat
            .cversion
            .wrapping_add(stat.num_children)
            .cast_unsigned()
            / 2;
        if i64::from(creates) > MAX_SAFE_SEQUENCE {
            let path = parent.to_owned();
            return Error::UsedUp { path };
        }
    }
    error.into()
}

/// Returns the path of a child.
pub(crate) fn join(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Returns the last component of a path.
pub(crate) fn name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// Returns the parent path, or `None` for the root and its children.
pub(crate) fn parent(path: &str) -> Option<&str> {
    let (parent, _) = path.rsplit_once('/')?;
    Some(parent).filter(|parent| !parent.is_empty())
}

thread_local! {
    /// The seed for node names, which makes simulations reproducible.
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Derives this thread's node names from `seed`. Use it only in simulations: processes with the
/// same seed would mistake each other's nodes for their own.
#[doc(hidden)]
pub fn seed_names(seed: u64) {
    SEED.set(Some(seed));
}

/// Returns random bytes with the version and variant bits of a version 4 UUID.
fn random() -> [u8; 16] {
    let mut bytes = [0; 16];
    match SEED.get() {
        None => getrandom::fill(&mut bytes).expect("the system has random numbers"),
        Some(seed) => {
            // SplitMix64.
            let mut state = seed;
            for half in bytes.chunks_mut(8) {
                state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
                let mut z = state;
                z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
                z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
                half.copy_from_slice(&(z ^ (z >> 31)).to_be_bytes());
            }
            SEED.set(Some(state));
        }
    }
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}

/// Returns a random UUID as 32 hexadecimal digits.
pub(crate) fn hex() -> String {
    hex::encode(random())
}

/// Returns a random UUID in `8-4-4-4-12` format.
pub(crate) fn uuid() -> String {
    let hex = hex();
    let parts = [
        &hex[..8],
        &hex[8..12],
        &hex[12..16],
        &hex[16..20],
        &hex[20..],
    ];
    parts.join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_of_the_form_that_others_know() {
        let uuid = uuid();
        let lengths: Vec<usize> = uuid.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 12]);
        assert_eq!(&uuid[14..15], "4");
        assert_ne!(hex(), hex());
    }

    #[test]
    fn numbers_end_before_their_order_does() {
        assert_eq!(number("/a/lock-0000000007"), Some(7));
        assert_eq!(number("lock-2000000000"), Some(MAX_SAFE_SEQUENCE));
        for name in [
            "lock-2000000001",
            "lock--2147483648",
            "lock--000000001",
            "7",
        ] {
            assert_eq!(number(name), None, "{name}");
        }
    }

    #[test]
    fn paths_are_split_and_joined() {
        assert_eq!(
            (join("/", "a"), join("/a", "b")),
            ("/a".into(), "/a/b".into())
        );
        assert_eq!(
            (name("/a/b"), parent("/a/b"), parent("/a")),
            ("b", Some("/a"), None)
        );
    }
}
