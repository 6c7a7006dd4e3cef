//! Defines ZooKeeper's wire and storage formats and their codecs.
//!
//! The crate performs no I/O and reads no clock. It is built on two tables:
//! [`records!`](crate::jute) lists record fields in wire order, and [`ops`] lists the client
//! operations.
//!
//! - [`jute`]: the codec of ZooKeeper's records
//! - [`records`]: the records shared by requests, replies, transactions and files
//! - [`ops`]: operation codes, one line each
//! - [`client`]: handshake, headers, requests, replies, events
//! - [`keeper`]: ClickHouse Keeper's extensions of the client protocol
//! - [`paging`]: Zooid's paged listing of children
//! - [`leadership`]: Zooid's request to transfer leadership
//! - [`txn`]: transactions, as logged and as proposed
//! - [`quorum`]: packets between a leader and its learners
//! - [`vote`]: leader election messages
//! - [`timeline`], [`provenance`]: the identity of a history, and what a server records about its data
//! - [`filter`]: byte-stream layers such as TLS
//! - [`address`]: hosts and `host:port` pairs
//! - [`members`]: the membership and its text format
//! - [`error`]: the protocol's error codes
//! - [`compression`]: snapshot compression methods
//! - [`path`], [`zxid`]: node paths and transaction IDs
//! - [`properties`]: the text format of configurations
//! - [`secret`]: strings that are redacted in output
//! - [`defaults`]: default ports and addresses
//! - [`words`]: four-letter words
//! - [`reserved`]: the paths of Zooid's own nodes; [`version`]: how a node's versions advance
//! - [`text`]: decoding of text files; [`random`]: a seeded generator

#[macro_use]
pub mod jute;
pub mod address;
pub mod admin;
pub mod client;
pub mod compression;
mod counter_jump;
pub mod defaults;
pub mod error;
pub mod filter;
mod java;
pub mod keeper;
pub mod leadership;
pub mod members;
pub mod node_batch;
pub mod node_type;
pub mod ops;
pub mod paging;
pub mod path;
pub mod properties;
pub mod provenance;
pub mod quorum;
pub mod random;
pub mod records;
pub mod releases;
pub mod reserved;
pub mod rule_list;
pub mod secret;
pub mod text;
pub mod timeline;
pub mod txn;
pub mod version;
pub mod vote;
pub mod words;
pub mod zxid;

pub use compression::Compression;
pub use counter_jump::{HIGH_CHILD_COUNTER, counter_jump_acl, counter_jump_target};
pub use error::ErrorCode;
pub use jute::{Buf, Jute, JuteError, Reader, Str, Writer};
pub use ops::{OpClass, OpCode};
pub use secret::Secret;
