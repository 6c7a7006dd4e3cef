//! Lists, closes and moves client sessions.

pub mod rebalance;
pub mod session_history;
pub mod sessions;
