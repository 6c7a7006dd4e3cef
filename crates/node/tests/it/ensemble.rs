//! Tests of an ensemble that run as scripts on the simulator.

mod capacity;
mod delays;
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
mod policy;
mod queued_reads;
mod random;
mod read_only;
mod resume;
mod rights;
mod sweep;

use zooid_node::Settings;
use zooid_proto::client::CreateRequest;
use zooid_proto::ops::Request;
use zooid_sim::{ClientId, Hello, Kind, MemberIndex, NEW, Reply, ScriptedEnsemble as World};

/// The settings of most tests.
fn settings() -> Settings {
    Settings {
        tick_time_ms: 1000,
        min_session_timeout_ms: 2000,
        local_sessions: true,
        local_sessions_upgrading: true,
        read_only_mode: true,
        ..Settings::default()
    }
}

fn create(path: &str, flags: i32) -> Request<'static> {
    Request::Create(CreateRequest {
        data: None,
        ..crate::support::keeper::node(path, flags)
    })
}
