//! The wait queue of sequential nodes on which locks and elections are built.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;
use zooid_client::{Client, Stat};

use crate::ephemeral::{
    self, EphemeralGuard, EphemeralSpec, hex, join, number, uuid, with_retries,
};
use crate::error::Error;
use crate::hold::{Hold, REVOKE};
use crate::layout::{self, Namings, NodeNamePrefix, OverlapDetector, READ};
use crate::options::{NamingConvention, RecipeOptions};

/// The wait queue at one path.
#[derive(Debug, Clone)]
pub(crate) struct WaitQueue {
    pub(crate) client: Client,
    pub(crate) path: String,
    pub(crate) setup: RecipeOptions,
    pub(crate) label: NodeNamePrefix,
}

/// A participant that holds or waits for a lock, lease or leadership.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// for one in zooid_recipes::Mutex::new(&client, "/locks/report").line().await? {
///     println!("{} of session {:#x}", String::from_utf8_lossy(&one.data), one.session);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockParticipant {
    /// The path of the participant's node.
    pub path: String,
    /// The participant's data.
    pub data: Vec<u8>,
    /// The participant's session ID.
    pub session: i64,
    /// When the participant joined the queue, in Unix milliseconds by the servers' clock.
    pub since_ms: i64,
    /// The participant's fencing token, if it is a holder. See [`Hold::fence`](crate::Hold::fence).
    pub fence: i64,
    /// Whether the participant is a holder rather than a waiter.
    pub holds: bool,
    /// Whether the participant should wait, but probably does not: its library does not recognise the
    /// names of the earlier nodes.
    pub overlaps: bool,
}

impl WaitQueue {
    pub(crate) fn new(
        client: &Client,
        path: &str,
        setup: RecipeOptions,
        label: NodeNamePrefix,
    ) -> WaitQueue {
        WaitQueue {
            client: client.clone(),
            path: path.to_owned(),
            setup,
            label,
        }
    }

    /// Joins the queue and waits until no predecessor blocks this participant.
    pub(crate) async fn wait(&self) -> Result<Hold, Error> {
        loop {
            let (mut own, names) = self.enqueue().await?;
            let held = match self.wait_for_predecessors(&mut own, names).await? {
                true => Hold::new(own).await,
                // With two nodes, only one may have been deleted.
                false => {
                    own.remove().await?;
                    continue;
                }
            };
            match held {
                // The node was just deleted, so join again.
                Err(Error::Client(error)) if error.is_no_node() => {}
                held => return held,
            }
        }
    }

    /// Waits until no predecessor blocks `own`. Returns `false` if another client deleted the node
    /// or its parent.
    async fn wait_for_predecessors(
        &self,
        own: &mut EphemeralGuard,
        mut names: Vec<String>,
    ) -> Result<bool, Error> {
        loop {
            // A participant whose node is gone has no position in the queue, and must not acquire
            // the lock even if nobody precedes it.
            if !own.is_in(&names) {
                return Ok(false);
            }
            // Watching only the closest blocking predecessor avoids a thundering herd. Its deletion
            // does not grant the lock: it may have been a waiter that gave up, so the loop lists
            // again.
            match self.before(&names, own.name()) {
                None => return Ok(true),
                Some(before) => self.until_changed(before).await?,
            }
            // Acquisition is now likely and needs both results, so pipeline the requests.
            let (proved, listed) = tokio::join!(biased; own.confirm(), self.names());
            match proved {
                Err(error) if error.is_no_node() => return Ok(false),
                proved => proved?,
            }
            names = listed?;
        }
    }

    /// Like `wait`, but with a timeout. A zero limit is equivalent to [`WaitQueue::try_now`].
    pub(crate) async fn wait_within(&self, limit: Duration) -> Result<Option<Hold>, Error> {
        if limit.is_zero() {
            return self.try_now().await;
        }
        // A timeout drops the future, whose guard then deletes the node in the background.
        timeout(limit, self.wait()).await.ok().transpose()
    }

    /// Acquires immediately, or returns `None` and leaves no node in the queue.
    pub(crate) async fn try_now(&self) -> Result<Option<Hold>, Error> {
        // Check first, because creating and deleting a node would wake other waiters.
        if self
            .names()
            .await?
            .iter()
            .any(|name| self.is_blocked_by(name))
        {
            return Ok(None);
        }
        let (own, names) = self.enqueue().await?;
        // Another participant may have joined since the check above. Only this listing, which
        // includes the new node, decides.
        if own.is_in(&names) && self.before(&names, own.name()).is_none() {
            return match Hold::new(own).await {
                // The node was just deleted.
                Err(Error::Client(error)) if error.is_no_node() => Ok(None),
                held => held.map(Some),
            };
        }
        // Awaited, so that the node is gone before the caller can try again.
        own.remove().await?;
        Ok(None)
    }

    /// Returns the first participant.
    pub(crate) async fn first(&self) -> Result<Option<LockParticipant>, Error> {
        Ok(self.first_participants(1).await?.pop())
    }

    /// Returns all participants in queue order.
    pub(crate) async fn all(&self) -> Result<Vec<LockParticipant>, Error> {
        self.first_participants(usize::MAX).await
    }

    async fn first_participants(&self, most: usize) -> Result<Vec<LockParticipant>, Error> {
        let names = self.names().await?;
        let paths = in_order(&names).into_iter().take(most);
        let paths = paths.map(|(_, name)| join(&self.path, name)).collect();
        let nodes = waiting(&self.client, paths).await?;
        let (mut all, mut detector) = (Vec::new(), OverlapDetector::default());
        // With `NamingConvention::Both`, one participant has two nodes.
        for own in nodes.chunk_by(|a, b| (a.session, a.fence) == (b.session, b.fence)) {
            let names = own.iter().map(LockParticipant::name);
            let namings = names.fold(Namings::default(), Namings::with);
            let overlaps = detector.add(namings, READ.matches(own[0].name()));
            all.push(LockParticipant {
                overlaps,
                ..own[0].clone()
            });
        }
        let readers = all
            .iter()
            .take_while(|one| READ.matches(one.name()))
            .count();
        for one in all.iter_mut().take(readers.max(1)) {
            one.holds = true;
        }
        Ok(all)
    }

    /// Joins the queue. Also returns the children as listed immediately afterwards.
    async fn enqueue(&self) -> Result<(EphemeralGuard, Vec<String>), Error> {
        let NodeNamePrefix { curator, kazoo } = self.label;
        let names = match self.setup.names.unwrap_or(NamingConvention::Both) {
            NamingConvention::Curator => vec![format!("_c_{}-{curator}", uuid())],
            NamingConvention::Kazoo => vec![format!("{}{kazoo}", hex())],
            // Curator treats the second node as foreign and sorts it by its first letter, after all
            // sequence numbers.
            NamingConvention::Both => vec![
                format!("_c_{}-{curator}", uuid()),
                format!("f{}{kazoo}", &hex()[1..]),
            ],
        };
        let wanted = EphemeralSpec {
            client: self.client.clone(),
            parent: self.path.clone(),
            names,
            sequential: true,
        };
        // Pipelining the requests saves a round trip.
        let make = EphemeralGuard::create(wanted, &self.setup);
        let (own, names) = tokio::join!(biased; make, self.client.get_children(&self.path));
        let own = own?;
        let names = match names {
            Ok((names, _)) if own.is_in(&names) => names,
            // A retry created the node after the children were listed.
            _ => self.names().await?,
        };
        let checks = async {
            layout::reject_curator_leases(&self.client, &self.path, &names).await?;
            layout::reject_kazoo_leases(&self.client, &self.path, &names).await
        };
        if let Err(error) = checks.await {
            own.remove().await?;
            return Err(error);
        }
        Ok((own, names))
    }

    /// Lists all children. A missing parent has none.
    async fn names(&self) -> Result<Vec<String>, Error> {
        layout::children(&self.client, &self.path).await
    }

    /// Returns whether an earlier node with this name blocks this participant. Only readers share.
    fn is_blocked_by(&self, name: &str) -> bool {
        layout::is_contender(name) && !(self.label == READ && READ.matches(name))
    }

    /// Returns the closest predecessor that blocks `own`.
    fn before<'a>(&self, names: &'a [String], own: &str) -> Option<&'a str> {
        let own = number(own)?;
        let mut before = in_order(names);
        // Two nodes share a number while a writer is downgraded to a reader.
        before.retain(|(number, name)| *number < own && self.is_blocked_by(name));
        Some(before.last()?.1)
    }

    /// Waits until a node is changed or deleted.
    async fn until_changed(&self, name: &str) -> Result<(), Error> {
        let path = join(&self.path, name);
        // `exists` would leak a watch if the node is already gone, and would not notify a client
        // without read permission.
        match with_retries(|| self.client.get_watch(&path)).await {
            Ok((.., watch)) => watch.event().await.map(drop)?,
            Err(error) if error.is_no_node() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

/// Returns the participants' nodes in sequence order, ignoring unrelated nodes.
fn in_order(names: &[String]) -> Vec<(i64, &str)> {
    let contenders = names.iter().filter(|name| layout::is_contender(name));
    let mut line: Vec<_> = contenders
        .filter_map(|name| Some((number(name)?, name.as_str())))
        .collect();
    line.sort_unstable();
    line
}

/// Reads the participants at `paths`, preserving their order and skipping deleted nodes.
pub(crate) async fn waiting(
    client: &Client,
    paths: Vec<String>,
) -> Result<Vec<LockParticipant>, Error> {
    let mut asked = JoinSet::new();
    for (at, path) in paths.into_iter().enumerate() {
        let client = client.clone();
        asked.spawn(async move {
            match with_retries(|| client.get(&path)).await {
                Ok((data, stat)) => Ok(Some((at, LockParticipant::new(path, data, &stat)))),
                Err(error) if error.is_no_node() => Ok(None),
                Err(error) => Err(error),
            }
        });
    }
    let mut found = Vec::new();
    while let Some(one) = asked.join_next().await {
        found.extend(one.expect("the task is never aborted and does not panic")?);
    }
    found.sort_by_key(|(at, _)| *at);
    Ok(found.into_iter().map(|(_, one)| one).collect())
}

impl LockParticipant {
    pub(crate) fn new(path: String, data: Option<Vec<u8>>, stat: &Stat) -> LockParticipant {
        LockParticipant {
            path,
            data: data.unwrap_or_default(),
            session: stat.ephemeral_owner,
            since_ms: stat.ctime,
            fence: stat.czxid,
            holds: false,
            overlaps: false,
        }
    }

    pub(crate) async fn revoke(&self, client: &Client) -> Result<(), Error> {
        with_retries(|| client.set(&self.path, REVOKE, None)).await?;
        Ok(())
    }

    /// Returns the name of the participant's node.
    pub fn name(&self) -> &str {
        ephemeral::name(&self.path)
    }
}
