//! Implements the admin commands and metrics of a running server.
//!
//! - [`commands`]: the command table; each command returns a [`value`] (`responses`, `mntr`)
//! - [`text`]: text responses; [`java`]: Java's number, address and date formats
//! - [`fourletter`]: the whitelist and dispatch of four-letter words; `keeper`: ClickHouse
//!   Keeper's words
//! - `json_responses`: the responses that differ over HTTP
//! - [`metrics`]: Java's metrics; [`zooid_metrics`]: Zooid-specific metrics; [`process`]: process metrics
//! - [`prometheus`]: the Prometheus format; [`scrape`]: the `/metrics` endpoint
//! - [`cluster`]: the reports of all members; `self_report`, `health_metrics`: this server's
//! - [`state_dump`]: the state dump on `SIGQUIT`; [`shed`]: disconnecting clients
//! - [`connections`], [`environment`], [`member`]: parts of responses
//! - [`peer_queries`]: queries to other members

#![allow(missing_docs)]

mod capacity_metrics;
pub mod cluster;
pub mod commands;
pub mod connections;
pub mod context;
mod data_metrics;
mod election_metrics;
pub mod environment;
pub mod fourletter;
mod health_metrics;
pub mod java;
mod json_responses;
mod keeper;
pub mod listing;
#[cfg(test)]
mod manual;
pub mod member;
mod metric_family;
pub mod metrics;
mod mntr;
pub mod peer_queries;
pub mod process;
pub mod prometheus;
pub mod query;
mod ranking_metrics;
mod responses;
pub mod scrape;
pub(crate) mod self_report;
pub use self_report::instance_id;
mod sequences;
pub mod shed;
pub mod state_dump;
mod subtree_metrics;
mod subtree_usage;
pub mod text;
pub mod value;
pub mod zooid_metrics;

#[cfg(test)]
mod testing;
