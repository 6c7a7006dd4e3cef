//! Tests the store with data directories written by Apache ZooKeeper 3.9.5, with corruption and
//! with crashes.

mod damage;
mod direct;
mod failing;
mod fixtures;
mod model;
mod purging;
mod real;
mod recovery;
mod snapshots;
mod truncation;
mod vectors;
