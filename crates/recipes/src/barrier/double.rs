//! A double barrier, which a fixed number of processes enter and leave together.

use std::collections::BTreeSet;

use zooid_client::{Client, CreateMode, ErrorCode, EventKind, Op, SessionState};

use crate::ephemeral::{EphemeralGuard, EphemeralSpec, hex, join, uuid, with_retries};
use crate::error::Error;
use crate::options::{NamingConvention, RecipeOptions};

/// The node that signals that all members have arrived.
const READY: &str = "ready";

/// A barrier that opens when enough processes have arrived, and again when all are ready to leave.
///
/// It is compatible with Curator's `DistributedDoubleBarrier` and kazoo's `DoubleBarrier`. If they
/// take part, use a new path for each round: both can leave a `ready` node behind, which starts the
/// next round too early.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// # async fn work() {}
/// let barrier = zooid_recipes::DoubleBarrier::new(&client, "/rounds", 3);
/// let inside = barrier.enter().await?;
/// work().await;
/// inside.leave().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct DoubleBarrier {
    client: Client,
    path: String,
    members: usize,
    setup: RecipeOptions,
}

impl DoubleBarrier {
    /// Creates a handle to the barrier at `path` for `members` processes.
    pub fn new(client: &Client, path: &str, members: usize) -> DoubleBarrier {
        DoubleBarrier::with(client, path, members, RecipeOptions::default())
    }

    /// Like [`DoubleBarrier::new`], but with a custom [`RecipeOptions`].
    pub fn with(
        client: &Client,
        path: &str,
        members: usize,
        setup: RecipeOptions,
    ) -> DoubleBarrier {
        DoubleBarrier {
            client: client.clone(),
            path: path.to_owned(),
            members,
            setup,
        }
    }

    /// Waits until all members have arrived.
    ///
    /// Dropping the future withdraws this member. A process that arrives while others are inside
    /// enters immediately. A killed process counts as inside until its session expires.
    ///
    /// # Errors
    ///
    /// Fails if a request fails, in which case this process does not count as a member.
    pub async fn enter(&self) -> Result<DoubleBarrierGuard, Error> {
        let client = self.client.renew_session().await?;
        let mut session = client.session_events();
        let ready = join(&self.path, READY);
        let mut own = self.create_member_node(&client).await?;
        loop {
            let (stat, watch) = with_retries(|| client.exists_watch(&ready)).await?;
            let is_left = match stat {
                Some(stat) => {
                    if !self.is_left(&own, stat.czxid).await? {
                        return Ok(self.new_guard(own, stat.czxid));
                    }
                    true
                }
                None => false,
            };
            let members = members(&client, &self.path).await?;
            if !members.contains(own.name()) {
                // Another client deleted this member's node.
                own.forget();
                own = self.create_member_node(&client).await?;
                continue;
            }
            if members.len() >= self.members {
                let RecipeOptions { acl, data, .. } = &self.setup;
                if is_left {
                    // Replace the stale node atomically, so that `ready` always exists even if
                    // another member does the same concurrently.
                    let replace = [
                        Op::delete(&ready, None),
                        Op::create(&ready, data.as_slice(), acl, CreateMode::Persistent),
                    ];
                    match with_retries(|| client.multi(&replace)).await {
                        Err(error) if !error.is_no_node() => return Err(error.into()),
                        // The next iteration finds the new node.
                        _ => continue,
                    }
                }
                let create =
                    || client.create2(&ready, data.as_slice(), acl, CreateMode::Persistent);
                match with_retries(create).await {
                    Ok((_, stat)) => return Ok(self.new_guard(own, stat.czxid)),
                    Err(error) if error.code() == Some(ErrorCode::NodeExists) => continue,
                    Err(error) => return Err(error.into()),
                }
            }
            let connected = async {
                while let Some(state) = session.next().await {
                    if state == SessionState::Connected {
                        return;
                    }
                }
            };
            tokio::select! {
                biased;
                event = watch.event() => {
                    let event = event?;
                    // The node may already be gone: kazoo deletes it when the first member leaves.
                    if event.kind == EventKind::NodeCreated {
                        let began = match event.zxid {
                            1.. => event.zxid,
                            // Servers before 3.9 do not report the event's zxid.
                            _ => with_retries(|| client.exists(&ready))
                                .await?
                                .map_or(i64::MAX, |stat| stat.czxid),
                        };
                        return Ok(self.new_guard(own, began));
                    }
                }
                // The node may have been created and deleted during the disconnect.
                () = connected => {}
            }
        }
    }

    /// Returns `true` if the `ready` node is left over from an earlier round: it is older than this
    /// member's node, and no member is inside.
    async fn is_left(&self, own: &EphemeralGuard, sign: i64) -> Result<bool, Error> {
        if sign > own.node().czxid {
            return Ok(false);
        }
        let client = own.client();
        for name in members(client, &self.path).await? {
            let path = join(&self.path, &name);
            let stat = with_retries(|| client.exists(&path)).await?;
            if stat.is_some_and(|stat| stat.czxid < sign) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn create_member_node(&self, client: &Client) -> Result<EphemeralGuard, Error> {
        let name = match self.setup.convention() {
            NamingConvention::Kazoo => hex(),
            NamingConvention::Curator | NamingConvention::Both => uuid(),
        };
        let wanted = EphemeralSpec {
            client: client.clone(),
            parent: self.path.clone(),
            names: vec![name],
            sequential: false,
        };
        EphemeralGuard::create(wanted, &self.setup).await
    }

    fn new_guard(&self, ephemeral: EphemeralGuard, round_czxid: i64) -> DoubleBarrierGuard {
        DoubleBarrierGuard {
            path: self.path.clone(),
            ephemeral,
            round_czxid,
        }
    }
}

/// A guard for a process that has entered a [`DoubleBarrier`]. Dropping it withdraws the member, so
/// that the others can leave.
#[derive(Debug)]
pub struct DoubleBarrierGuard {
    path: String,
    ephemeral: EphemeralGuard,
    /// The czxid of this round's `ready` node. Nodes created later belong to the next round.
    round_czxid: i64,
}

impl DoubleBarrierGuard {
    /// Returns the path of this member's node.
    pub fn path(&self) -> &str {
        &self.ephemeral.node().path
    }

    /// Waits until all members are ready to leave.
    ///
    /// # Errors
    ///
    /// Fails if a request fails, in which case this process does not block the others.
    pub async fn leave(self) -> Result<(), Error> {
        let client = self.ephemeral.client().clone();
        let ready = join(&self.path, READY);
        let here = members(&client, &self.path).await?;
        let is_lowest = here
            .first()
            .is_none_or(|first| first == self.ephemeral.name());
        if is_lowest {
            // The last member deletes `ready` together with its own node, so that no member that
            // has left mistakes it for that of the next round.
            let others: BTreeSet<String> = here
                .into_iter()
                .filter(|name| name != self.ephemeral.name())
                .collect();
            self.wait_until_left(&client, others).await?;
            let sign = with_retries(|| client.exists(&ready)).await?;
            if sign.is_some_and(|sign| sign.czxid > self.round_czxid) {
                // Other members have already started the next round.
                return self.ephemeral.remove().await;
            }
            let own = self.ephemeral.node().path.clone();
            let both = [Op::delete(&ready, None), Op::delete(&own, None)];
            match client.multi(&both).await {
                Ok(_) => self.ephemeral.forget(),
                // The outcome is unclear, so check and delete each node separately.
                Err(error) if error.is_no_node() || error.may_have_executed() => {
                    self.clear(&client, &ready).await?;
                    self.ephemeral.remove().await?;
                }
                Err(error) => return Err(error.into()),
            }
            return Ok(());
        }
        let own = self.ephemeral.node().path.clone();
        crate::ephemeral::delete(&client, &own).await?;
        self.wait_until_left(&client, here).await?;
        self.clear(&client, &ready).await?;
        self.ephemeral.forget();
        Ok(())
    }

    /// Waits until the given members have left.
    async fn wait_until_left(
        &self,
        client: &Client,
        mut names: BTreeSet<String>,
    ) -> Result<(), Error> {
        names.remove(self.ephemeral.name());
        // The lowest member leaves last. It watches the highest, and the others watch it.
        let is_lowest = names
            .first()
            .is_none_or(|first| self.ephemeral.name() < first.as_str());
        while let Some(name) = if is_lowest {
            names.pop_last()
        } else {
            names.pop_first()
        } {
            let path = join(&self.path, &name);
            loop {
                match with_retries(|| client.get_watch(&path)).await {
                    Ok((_, stat, watch)) if stat.czxid <= self.round_czxid => watch.event().await?,
                    Err(error) if !error.is_no_node() => return Err(error.into()),
                    _ => break,
                };
            }
            let here = members(client, &self.path).await?;
            names.retain(|name| here.contains(name));
        }
        Ok(())
    }

    /// Deletes this round's `ready` node if it still exists.
    async fn clear(&self, client: &Client, ready: &str) -> Result<(), Error> {
        match with_retries(|| client.exists(ready)).await? {
            Some(stat) if stat.czxid == self.round_czxid => {
                crate::ephemeral::delete(client, ready).await
            }
            _ => Ok(()),
        }
    }
}

/// Lists the members that are waiting at the barrier or are inside.
async fn members(client: &Client, path: &str) -> Result<BTreeSet<String>, Error> {
    match with_retries(|| client.get_children(path)).await {
        Ok((names, _)) => Ok(names.into_iter().filter(|name| name != READY).collect()),
        Err(error) if error.is_no_node() => Ok(BTreeSet::new()),
        Err(error) => Err(error.into()),
    }
}
