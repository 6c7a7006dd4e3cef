//! Converts the string values of the keys into the typed [`Config`](crate::Config), one file per section.

pub(crate) mod admin;
pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod backup;
pub(crate) mod config;
pub(crate) mod ensemble;
pub(crate) mod jaas;
pub(crate) mod metrics;
pub(crate) mod quorum_sasl;
pub(crate) mod read;
pub(crate) mod sasl;
pub(crate) mod settings;
pub(crate) mod stored_membership;
pub(crate) mod tls;
pub(crate) mod zooid_keys;
