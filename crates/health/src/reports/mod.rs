//! Defines, parses and collects what one server reports.

pub(crate) mod member_facts;
pub(crate) mod metrics;
pub(crate) mod observation;
pub(crate) mod quorum_report;
pub(crate) mod redact;
pub(crate) mod report;
pub(crate) mod self_report;
pub(crate) mod wait;
