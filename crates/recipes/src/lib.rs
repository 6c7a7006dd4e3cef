//! Distributed locks, elections and other coordination recipes, compatible with Curator and kazoo.
//!
//! - [`Mutex`] and [`MultiLock`] provide exclusive access to one lock or several.
//! - [`ReadWriteLock`] admits many readers or one writer, and [`Semaphore`] a fixed number of holders.
//! - [`LeaderLatch`] and [`LeaderSelector`] elect a leader.
//! - [`Hold`] is the guard that these recipes return. It provides a fencing token and timely notice
//!   of loss.
//! - [`Queue`] distributes work without losing or duplicating items.
//! - [`Barrier`] and [`DoubleBarrier`] make processes wait for each other.
//! - [`Condition`] waits for a node to exist, disappear, or have certain data or children.
//! - [`Group`] and [`PersistentNode`] track which processes are alive.
//! - [`Discovery`] registers services and selects instances, with optional [`ServiceHealthCheck`] checks.
//! - [`Counter`] is a shared atomic counter.
//! - [`Config`] is a typed value that tracks a node.
//! - [`NodeCache`] and [`TreeCache`] cache nodes locally.
//! - [`RecipeOptions`] and [`NamingConvention`] configure a recipe's node names, ACL and data.

mod barrier;
mod cache;
mod condition;
mod config;
mod counter;
mod discovery;
mod ephemeral;
mod error;
mod exactly_once;
mod group;
mod health;
mod hold;
#[doc(hidden)]
pub mod internal;
mod latch;
mod layout;
mod multi_lock;
mod mutex;
mod options;
mod persistent_node;
mod queue;
mod read_write;
mod selector;
mod semaphore;
mod wait_queue;

pub use barrier::{Barrier, DoubleBarrier, DoubleBarrierGuard};
pub use cache::{CacheStatus, Change, Changes, Node, NodeCache, TreeCache};
pub use condition::Condition;
pub use config::{Config, ConfigUpdates, Format};
pub use counter::{Counter, CounterEncoding, CounterUpdates};
pub use discovery::{
    Discovery, Instance, Provider, Registration, SelectedInstance, ServiceType, Strategy, UriSpec,
};
#[doc(hidden)]
pub use ephemeral::seed_names;
pub use error::{Error, LockLossReason};
pub use group::{Group, Member, MemberUpdates, Membership};
pub use health::ServiceHealthCheck;
pub use hold::Hold;
pub use latch::LeaderLatch;
pub use multi_lock::{Holds, MultiLock};
pub use mutex::Mutex;
pub use options::{NamingConvention, RecipeOptions};
pub use persistent_node::{PersistentNode, PersistentNodeHandle, PersistentNodeStatus};
pub use queue::{Item, Queue, QueueKind};
pub use read_write::{ReadWriteLock, ReadWriteLockHalf};
pub use selector::LeaderSelector;
pub use semaphore::Semaphore;
pub use wait_queue::LockParticipant;
// Released examples use these names.
#[doc(hidden)]
pub use self::{
    LeaderLatch as Latch, LeaderSelector as Selector, NamingConvention as Names,
    ReadWriteLock as ReadWrite, RecipeOptions as Setup, ServiceHealthCheck as Health,
};
