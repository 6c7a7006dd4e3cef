//! Raises the file descriptor limit and divides it between clients and the server's own needs.

use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::signal::unix::SignalKind;
use zooid_http::MAX_CONNECTIONS;

/// Descriptors withheld from clients. If the next log or snapshot could not be created, the server
/// would have to stop.
const RESERVED_DESCRIPTORS: u64 = 64;

/// Connections beyond the limits for probes and operators: this many from the server's own host,
/// and as many from others. `zooid status` opens three at a time.
pub(crate) const RESERVED_CONNECTIONS: u64 = 8;

/// Raises the soft limit to the hard limit, as the JVM does (`MaxFDLimit`). Service managers start
/// programs with a soft limit of 1024.
pub fn raise() {
    let limit = getrlimit(Resource::Nofile);
    let current = crate::platform::highest_file_limit(limit);
    if limit.current == current {
        return;
    }
    let raised = Rlimit { current, ..limit };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::debug!(%error, "cannot raise the open file limit");
    }
}

/// Handles `SIGXFSZ`, so that a write beyond `ulimit -f` returns an error that can be logged. By
/// default the signal kills the process silently.
pub fn handle_sigxfsz() -> std::io::Result<()> {
    let signal = SignalKind::from_raw(Signal::XFSZ.as_raw());
    // Tokio keeps the handler installed after the stream is dropped.
    tokio::signal::unix::signal(signal).map(drop)
}

/// Returns the maximum number of client connections.
pub fn for_clients() -> u64 {
    clients_of(limit())
}

/// Returns the maximum number of connections on one HTTP port.
pub fn for_http() -> usize {
    usize::try_from(http_of(limit())).unwrap_or(MAX_CONNECTIONS)
}

fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The number of HTTP ports: `admin.serverPort` and `metricsProvider.httpPort`.
const HTTP_PORTS: u64 = 2;

/// The maximum number of connections on each HTTP port.
const MAX_HTTP_CONNECTIONS: u64 = MAX_CONNECTIONS as u64;

/// Below this descriptor limit, an HTTP port is restricted to its reservation.
const LOW_DESCRIPTOR_LIMIT: u64 = 16_384;

/// Returns the number of descriptors reserved for each HTTP port.
fn reserved_per_http_port(limit: u64) -> u64 {
    (limit / 16).min(MAX_HTTP_CONNECTIONS)
}

fn clients_of(limit: u64) -> u64 {
    let others = RESERVED_DESCRIPTORS
        + 2 * RESERVED_CONNECTIONS
        + HTTP_PORTS * reserved_per_http_port(limit);
    limit.saturating_sub(others).max(limit / 2)
}

fn http_of(limit: u64) -> u64 {
    match limit {
        ..LOW_DESCRIPTOR_LIMIT => reserved_per_http_port(limit),
        _ => MAX_HTTP_CONNECTIONS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_ports_together_leave_some_for_files() {
        for limit in [256, 1024, 4096, LOW_DESCRIPTOR_LIMIT - 1, 65_536, 1 << 20] {
            let taken = clients_of(limit) + 2 * RESERVED_CONNECTIONS + HTTP_PORTS * http_of(limit);
            assert!(taken + RESERVED_DESCRIPTORS <= limit, "{limit}: {taken}");
            assert!(clients_of(limit) >= limit / 2, "{limit}");
        }
    }
}
