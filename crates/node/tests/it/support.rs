//! Requests and models that the standalone and ensemble tests share.

pub(crate) mod keeper;
pub(crate) mod pipeline_model;
pub(crate) mod writes;
