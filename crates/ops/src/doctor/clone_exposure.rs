//! Finds a setting that needlessly lets a clone of a member join its ensemble.

use zooid_config::Config;
use zooid_health::{Finding, Level};
use zooid_proto::address::{is_loopback, is_wildcard};
use zooid_runtime::net::listen::is_local;

/// Returns a note if the member listens on all addresses, although this machine has those of its `server.N` line.
pub fn check_listen_on_all(config: &Config) -> Option<Finding> {
    let ensemble = config
        .ensemble
        .as_ref()
        .filter(|it| it.listen_on_all && config.joins.is_none())?;
    let own = config.membership.as_ref()?.members.get(&ensemble.sid)?;
    // A wildcard or a loopback address is local on a clone too.
    let is_own = |host: &str| !is_wildcard(host) && !is_loopback(host) && is_local(host);
    own.addresses.iter().all(|it| is_own(&it.host)).then(|| {
        Finding::new(
            Level::Note,
            "quorumListenOnAllIPs",
            "this setting lets a clone of this machine join the ensemble, and this machine has the address in its server.N line",
            "remove quorumListenOnAllIPs from its zoo.cfg, unless a proxy forwards the members' connections; that applies from the next restart",
        )
    })
}
