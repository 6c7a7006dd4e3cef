//! Group membership, with one ephemeral node per member.

use futures_core::Stream;
use futures_util::stream;
use zooid_client::Client;

use crate::cache::{CacheStatus, Changes, Node, TreeCache};
use crate::ephemeral::{hex, join, name};
use crate::error::Error;
use crate::options::{NamingConvention, RecipeOptions};
use crate::persistent_node::{PersistentNode, PersistentNodeHandle, PersistentNodeStatus};

/// The marker in the node names of kazoo's `Party`.
const PARTY: &str = "__party__";

/// A group that processes can join, leave and observe.
///
/// It is compatible with Curator's `GroupMember` or kazoo's `Party`. With [`NamingConvention::Both`], members
/// are visible to both.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// use zooid_recipes::Group;
/// let group = Group::new(&client, "/workers");
/// let me = group.join("worker-7").await?;
/// for member in group.members().await? {
///     println!("{}", member.id);
/// }
/// let mut members = group.watch();
/// while let Some(now) = members.next().await {
///     println!("{} of us", now.len());
/// }
/// me.leave().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Group {
    client: Client,
    path: String,
    setup: RecipeOptions,
}

/// A member of a [`Group`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The member's ID.
    pub id: String,
    /// The path of the member's node.
    pub path: String,
    /// The member's data, from [`RecipeOptions::data`].
    pub data: Vec<u8>,
    /// The member's session ID.
    pub session: i64,
    /// When the member joined, in Unix milliseconds by the servers' clock.
    pub since_ms: i64,
}

impl Group {
    /// Creates a handle to the group at `path`.
    pub fn new(client: &Client, path: &str) -> Group {
        Group::with(client, path, RecipeOptions::default())
    }

    /// Like [`Group::new`], but with a custom [`RecipeOptions`]. [`RecipeOptions::data`] is this member's data,
    /// except with kazoo's names, where the data is always the ID.
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> Group {
        Group {
            client: client.clone(),
            path: path.to_owned(),
            setup,
        }
    }

    /// Joins the group and waits until the member is visible to other clients. The membership
    /// survives session expiry until the member [leaves](Membership::leave).
    ///
    /// If a member with the same node name exists, this waits until it is gone. That happens when a
    /// process is killed and restarted within its session timeout.
    ///
    /// # Errors
    ///
    /// Fails if the ID is not a valid path component, or if the servers reject the node.
    pub async fn join(&self, id: &str) -> Result<Membership, Error> {
        let mut setup = self.setup.clone();
        let name = match setup.convention() {
            NamingConvention::Curator => id.to_owned(),
            NamingConvention::Kazoo | NamingConvention::Both => {
                setup.data = id.as_bytes().to_vec();
                format!("{}{PARTY}", hex())
            }
        };
        if name.is_empty() || name.contains('/') {
            return Err(Error::Misuse {
                path: join(&self.path, id),
                problem: "a member ID must be non-empty and contain no slash",
            });
        }
        let path = join(&self.path, &name);
        let node = PersistentNode::with(&self.client, &path, setup).start();
        node.present().await?;
        Ok(Membership {
            id: id.to_owned(),
            node,
        })
    }

    /// Returns the current members, sorted by ID.
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let client = self.client.renew_session().await?;
        let nodes = crate::cache::children(&client, &self.path).await?;
        Ok(self.listed(nodes))
    }

    /// Returns a receiver for the member list and its changes.
    pub fn watch(&self) -> MemberUpdates {
        let cache = TreeCache::to_depth(&self.client, &self.path, 1);
        MemberUpdates {
            changes: cache.changes(),
            group: self.clone(),
            cache,
            last: None,
        }
    }

    fn listed(&self, nodes: impl IntoIterator<Item = (String, Node)>) -> Vec<Member> {
        let mut members: Vec<Member> = nodes
            .into_iter()
            .filter_map(|(path, node)| {
                let name = name(&path).to_owned();
                let is_party = name.contains(PARTY);
                let data = node.data.unwrap_or_default();
                let id = match self.setup.convention() {
                    NamingConvention::Kazoo if !is_party => return None,
                    NamingConvention::Kazoo | NamingConvention::Both if is_party => {
                        String::from_utf8_lossy(&data).into_owned()
                    }
                    _ => name,
                };
                Some(Member {
                    id,
                    path,
                    data,
                    session: node.stat.ephemeral_owner,
                    since_ms: node.stat.ctime,
                })
            })
            .collect();
        members.sort_by(|a, b| (&a.id, &a.path).cmp(&(&b.id, &b.path)));
        members
    }
}

/// This process's membership in a [`Group`]. Dropping it leaves the group in the background.
#[derive(Debug)]
pub struct Membership {
    id: String,
    node: PersistentNodeHandle,
}

impl Membership {
    /// Returns the member's ID.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the path of the member's node.
    pub fn path(&self) -> &str {
        self.node.path()
    }

    /// Returns the state of the member's node.
    pub fn presence(&self) -> PersistentNodeStatus {
        self.node.presence()
    }

    /// Waits for the presence to change and returns the new value.
    pub async fn changed(&mut self) -> PersistentNodeStatus {
        self.node.changed().await
    }

    /// Replaces the member's data. Do not use this with kazoo's names, where the data is the ID.
    pub fn set(&self, data: impl Into<Vec<u8>>) {
        self.node.set(data);
    }

    /// Leaves the group and waits until the node is deleted.
    pub async fn leave(self) -> Result<(), Error> {
        self.node.remove().await
    }
}

/// A receiver of a group's member lists.
#[derive(Debug)]
pub struct MemberUpdates {
    group: Group,
    cache: TreeCache,
    changes: Changes,
    last: Option<Vec<Member>>,
}

impl MemberUpdates {
    /// Returns the current members on the first call, and waits for a change on later calls.
    /// Returns `None` once the client is closed, or if the servers reject the initial read.
    pub async fn next(&mut self) -> Option<Vec<Member>> {
        if self.last.is_none() {
            self.cache.loaded().await.ok()?;
        }
        loop {
            let nodes = self.cache.children(&self.group.path).into_iter();
            let now = self
                .group
                .listed(nodes.map(|(path, node)| (path, (*node).clone())));
            if self.last.as_ref() != Some(&now) {
                self.last = Some(now.clone());
                return Some(now);
            }
            self.changes.next().await?;
        }
    }

    /// Converts the receiver into a stream.
    pub fn into_stream(self) -> impl Stream<Item = Vec<Member>> + Send {
        stream::unfold(self, |mut all| async { Some((all.next().await?, all)) })
    }

    /// Returns whether the list is up to date. While disconnected, the last known list is served.
    pub fn freshness(&self) -> CacheStatus {
        self.cache.freshness()
    }
}
