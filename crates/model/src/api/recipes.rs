//! `GET /v1/recipes`: locks, elections, queues, groups and services, recognised by their node names.

use super::common::{RawJson, is_false, present};
use crate::id::HexId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The recipes in a subtree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Recipes {
    /// The recipes, by path.
    pub recipes: Vec<Recipe>,
    /// The root of the subtree.
    pub prefix: String,
    /// False if a limit on nodes or bytes was reached. Totals are then lower bounds; retry with a longer prefix.
    pub complete: bool,
}

/// A kind of recipe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RecipeKind {
    /// An exclusive lock.
    Lock,
    /// A shared or exclusive lock.
    #[serde(rename = "read-write lock")]
    ReadWriteLock,
    /// A counting semaphore.
    Semaphore,
    /// A leader election.
    Election,
    /// A queue.
    Queue,
    /// A group membership.
    Group,
    /// The instances of a service.
    Service,
}

/// One recipe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Recipe {
    /// Its kind.
    pub kind: RecipeKind,
    /// The name of a service, as its first instance states it.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub name: Option<RawJson>,
    /// Its path.
    pub path: String,
    /// The library whose node names it uses: `Curator` or `kazoo`.
    pub by: String,
    /// The number of participants.
    pub total: usize,
    /// The first 100 participants, in queue order.
    pub members: Vec<RecipeMember>,
}

/// A participant of a recipe. A caller that may not read its node sees only `node`, `place`, `holds` and `overlaps`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecipeMember {
    /// Its node.
    pub node: String,
    /// Its position, from 0.
    #[serde(rename = "place")]
    pub position: usize,
    /// Whether it holds the lock, lease or leadership. Absent in recipes without waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub holds: Option<bool>,
    /// Set if it should wait, but probably holds too: Curator and kazoo ignore each other's nodes.
    #[serde(default, skip_serializing_if = "is_false")]
    pub overlaps: bool,
    /// When the node was created, Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub since_ms: Option<i64>,
    /// The fencing token: the `czxid` of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub fence: Option<HexId>,
    /// The session that owns the node or processes the queue item; null for an unclaimed item.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<Option<HexId>>,
    /// The address of that session; null if unknown.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<Option<String>>,
    /// The first 200 bytes of the node's data; null if it is not text. Absent for a service instance.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<Option<String>>,
    /// The registration of a service instance.
    #[serde(flatten)]
    pub instance: Option<ServiceInstance>,
}

/// A service instance in Curator's format. The values are passed through unchecked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceInstance {
    /// The service name.
    pub name: RawJson,
    /// The instance ID.
    pub id: RawJson,
    /// The host.
    pub address: RawJson,
    /// The plaintext port.
    pub port: RawJson,
    /// The TLS port.
    pub ssl_port: RawJson,
    /// Curator's switch, if the record has one.
    pub enabled: RawJson,
    /// Application data.
    pub payload: RawJson,
    /// Whether clients may use it: it is valid, enabled, and not drained by Spring Cloud.
    #[serde(default)]
    pub serves: bool,
}
