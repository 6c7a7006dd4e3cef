//! Tests of a standalone server's connections and core without sockets, threads, disk or clock. A
//! transaction becomes durable when the test says so.

mod bounds;
mod closed;
mod conditional;
mod counters;
mod driver;
mod fanout;
mod feed;
mod flow;
mod keeper;
mod limits;
mod malformed;
mod order;
mod oversized;
mod queued_reads;
mod random;
mod resume;
mod revocation;
mod rights;
mod sessions;
mod slow;
mod subtree_acls;
mod sweep;
mod workload;
mod write_window;
