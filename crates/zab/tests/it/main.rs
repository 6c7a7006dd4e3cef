//! Tests of peers in ensembles, and against the packets that Java sends and expects.

mod conditional_commit;
mod detection;
#[cfg(feature = "mutations")]
mod detector_mutations;
mod ensemble;
mod failed_winner;
mod following;
mod foreign;
mod hand_over;
mod harness;
mod java_members;
mod leading;
mod members;
mod network;
mod observing;
mod partitions;
mod priority;
mod recorded;
mod repair;
mod settings;
mod slow_sync;
mod storm;
mod voters;
mod world;
