//! The sans-IO state machine of one ZooKeeper server.
//!
//! - [`conn`]: one client connection: framing, handshake, authentication, reply ordering
//! - [`core`]: the write pipeline, which prepares and applies transactions and fires watches
//! - [`member`]: connects the core to the ZAB peer in an ensemble
//! - `prep`: write validation; `multi`: decoding of multis; `outstanding_changes`: the tree with in-flight
//!   changes; [`closed`]: write fencing of subtrees
//! - `read`: reads and watch registration; `reply`: reply encoding
//! - [`keeper`]: ClickHouse Keeper's extensions, with `conn/dialect`, `read/keeper` and
//!   `prep/keeper`
//! - [`recover`]: recovery from a data directory; [`disk`], [`log`], [`snapshot`]: persistence
//! - [`startup`]: opening possibly damaged data; [`storage`], [`scrub`]: the expected files, and
//!   checking them at run time
//! - [`sessions`], [`auth`], [`acl`]: sessions, authentication and authorization; `subtree_acls`: the
//!   rules of `zooid subtree-acl`
//! - [`link`], [`shared`], [`service`]: state shared by connections and the core; [`account`]:
//!   per-client limits; `admission`: the limits on requests in flight
//! - [`live_config`]: the settings after `zooid reload`
//! - [`cost`], [`scheduler`]: fair scheduling of reads and writes, with `conn/pacing`
//! - [`capacity`]: the memory and disk space that is left; `alarms`: refusing writes without it
//! - [`feed`]: committed transactions for backups and change streams; [`audit`]: the audit log
//! - [`throttle`]: connection rate limiting; [`limits`]: the rules of `zooid limit`; [`time`]: clock values
//! - [`stats`]: metrics, including [`operations`], [`stages`], [`hottest`], [`ranking`], [`namespaces`] and
//!   `subtree_requests`
//!
//! For a read, `conn` parses the frame, takes the tree's read lock and drains its mailbox, and then
//! `read` appends the reply.
//!
//! For a write, `conn` submits the request, and [`core::ServerCore`] prepares a transaction for the log.
//! Once the transaction is durable, the core applies it under the tree's write lock and posts the
//! watch events and the reply to mailboxes. The driver then wakes those connections.

#![cfg_attr(not(feature = "internal"), allow(dead_code, unreachable_pub))]

pub mod account;
pub mod acl;
pub mod administrators;
mod admission;
mod alarms;
mod append;
pub mod audit;
pub mod auth;
pub mod backlog;
pub mod capacity;
pub mod closed;
mod compat;
pub mod conn;
mod continuity;
pub mod core;
pub mod cost;
pub mod disk;
pub mod ensemble_stats;
pub mod feed;
mod first_write;
pub mod hottest;
#[cfg(feature = "internal")]
#[doc(hidden)]
pub mod internal;
pub mod keeper;
mod leader_priority;
pub mod limits;
mod lineage;
pub mod link;
pub mod live_config;
mod local_token;
pub mod log;
mod log_transfer;
pub mod member;
mod multi;
pub mod namespaces;
pub mod operations;
mod outstanding_changes;
mod policy_node;
mod prep;
pub mod provenance;
pub mod ranking;
mod read;
pub mod recover;
mod refusal;
mod reply;
pub mod scheduler;
pub mod scrub;
pub mod service;
pub mod sessions;
pub mod shared;
pub mod snapshot;
pub mod stages;
pub mod startup;
pub mod stats;
pub mod storage;
mod subtree_acls;
mod subtree_requests;
mod summary;
pub mod throttle;
pub mod time;
pub mod transfer;
mod windows;

#[doc(hidden)]
pub use compat::*;
pub use conn::{AuthRequest, AuthResult, CloseReason, Conn, DriverAction, ReceiveResult};
pub use core::{LogAppend, ServerCore};
pub use link::{CloseMode, ConnHandle, ConnId, ConnWaker};
pub use service::ServingMode;
pub use shared::ServerState;
pub use time::ClockReading;
pub use zooid_config::{DigestAlgorithm, Settings};
