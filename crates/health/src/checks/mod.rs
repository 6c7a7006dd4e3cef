//! Derives the findings about one subject each from a survey.

pub(crate) mod access;
pub(crate) mod agreement;
pub(crate) mod backup;
pub(crate) mod consistency;
pub(crate) mod impairments;
pub(crate) mod integrity;
pub(crate) mod limits;
pub(crate) mod resources;
pub(crate) mod split_brain;
pub(crate) mod successors;
pub(crate) mod whitelist;
