//! The integration tests of `zooid-sim`.

mod crash_points;
mod disk;
mod ensemble;
mod failover;
#[cfg(feature = "mutations")]
mod health;
mod past_bugs;
mod replaced;
mod rot;
mod startup;
mod storage;
mod zero_fill;
