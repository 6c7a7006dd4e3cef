//! Encodes the packets and fields that Zooid adds to the quorum protocol.

pub(crate) mod conditional_commit;
pub(crate) mod designation;
pub(crate) mod leader_info;
pub(crate) mod relay;
pub(crate) mod renewal;
