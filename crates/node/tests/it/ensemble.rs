//! Tests of an ensemble on one thread, with ordered in-memory streams, disks that
//! complete immediately, and a manual clock.

mod capacity;
mod disturbances;
mod expiry;
mod failover;
mod feed;
mod keeper;
mod leader;
mod leases;
mod local;
mod measures;
mod observer_masters;
mod queued_reads;
mod random;
mod read_only;
mod resume;
mod rights;
mod sweep;
mod world;
