//! Tracks this server's transactions, their durability and the room for more.

pub(crate) mod headroom;
pub(crate) mod history;
pub(crate) mod store;
