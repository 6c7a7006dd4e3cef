//! The sans-IO state machine of one ZooKeeper server.
//!
//! Each folder uses only those that precede it, and `state`, which they all share:
//!
//! | folder | responsibility |
//! |---|---|
//! | [`keeper_codec`] | translates the compressed, 64-bit xid and tracing streams of ClickHouse's client |
//! | `metrics` | costs, statistics and rankings |
//! | `protocol` | decodes multis, and encodes replies |
//! | `access` | authentication, ACLs, limit rules and the audit log |
//! | `clients` | sessions, mailboxes, and each client's share of memory and CPU |
//! | `persistence` | the log, snapshots, recovery and the transfer of data |
//! | `read` | answers reads, and registers watches |
//! | [`conn`] | one client connection: framing, handshake and the order of replies |
//! | `writes` | checks a write, and prepares its transaction |
//! | [`core`] | the write pipeline, which applies transactions and fires watches |
//! | [`member`] | connects the core to the ZAB peer in an ensemble |
//!
//! For a read, `conn` parses the frame, takes the tree's read lock and drains its mailbox, and then
//! `read` appends the reply.
//!
//! For a write, `conn` submits the request, and [`core::ServerCore`] prepares a transaction for the log.
//! Once the transaction is durable, the core applies it under the tree's write lock and posts the
//! watch events and the reply to mailboxes. The driver then wakes those connections.
//!
//! The *policy* has the users, settings and subtree ACLs that commands have set for all members; a znode stores it.
//! *Another leader* is one that runs Apache ZooKeeper.

mod access;
mod clients;
pub mod conn;
pub mod core;
pub mod keeper_codec;
pub mod member;
mod metrics;
mod persistence;
mod protocol;
mod read;
mod state;
pub mod time;
mod writes;

pub use clients::handle::{CloseMode, ConnHandle, ConnId, ConnWaker};
pub use conn::{AuthRequest, AuthResult, CloseReason, Conn, DriverAction, ReceiveResult};
pub use core::{LogAppend, ServerCore};
pub use state::service::ServingMode;
pub use state::shared::ServerState;
pub use time::ClockReading;
pub use zooid_config::{DigestAlgorithm, Settings};

// The folders are private, so these are the only public paths of their modules.
pub use access::auth::assumed::assumed_identities;
pub use access::local_token::LocalToken;
pub use access::policy_node::{policy_writer, read_policy, replace_policy};
pub use access::subtree_acls::{
    AccessExplanation, AccessLoss, AclCheck, AclSource, ClientLosses, DenialCount, Holding,
    LastDenial, MAX_RULE_PATHS, RuleChange, SubtreeAcls, SubtreeRule, describe_client,
    explain_access, explain_unmatchable, validate_rule, validate_rule_syntax,
};
pub use access::subtree_requests::RequestCounts;
pub use access::{acl, administrators, audit, auth, limit_rules, write_fences};
pub use clients::account::active::ActiveLimits;
pub use clients::account::demand::{Demand, demands};
pub use clients::account::watches::required_watch_bytes;
pub use clients::handle::close_cause::CloseCause;
pub use clients::sessions::events::{
    ConnectionSummary, SessionEnd, SessionEvent, SessionEvents, detect_unnamed_login,
    users as connection_users,
};
pub use clients::sessions::passwords::{
    MemberSupport, PasswordSetting, PasswordState, has_secret_password,
};
pub use clients::{account, handle, keeper, scheduler, sessions, throttle};
pub use conn::submission::Submission;
pub use metrics::{cost, ensemble_stats, hottest, namespaces, operations, ranking, stages, stats};
pub use persistence::disk::disk_job;
pub use persistence::disk::space::{LargeWrite, SpaceProvider};
pub use persistence::feed::boundary::with_verified_boundaries;
pub use persistence::first_write::is_unused;
pub use persistence::log_transfer::encode_log;
pub use persistence::recover::loader::{BatchExecutor, set_batch_executor};
pub use persistence::recover::selection::{Depth, Selection};
pub use persistence::transfer::guarded::GuardedNodes;
pub use persistence::{
    backlog, disk, expected_files, feed, log, provenance, recover, scrub, snapshot, startup,
    transfer,
};
pub use state::leader_priority::LeaderPriority;
pub use state::shared::access_change::AccessChange;
pub use state::shared::policy::{PolicyState, set_password_support, waive_session_secret};
pub use state::{capacity, live_config, service, shared};
