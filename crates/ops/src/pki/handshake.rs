//! Performs a TLS handshake with a server and closes the connection.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::time::Duration;

use zooid_tls::Probe;

/// The timeout for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// Completes the handshake and waits for the server to close the connection. The error is a message for the operator.
pub(super) fn complete_handshake(probe: &mut Probe, mut socket: TcpStream) -> Result<(), String> {
    let filter = probe.filter();
    let mut arrived = vec![0; 16 << 10];
    let mut wire = Vec::new();
    let mut failure = None;
    while filter.is_handshaking() && failure.is_none() {
        wire.clear();
        filter
            .send(&[], &mut wire)
            .map_err(|error| error.to_string())?;
        let read = socket
            .write_all(&wire)
            .and_then(|()| socket.read(&mut arrived));
        let length = match read {
            Ok(length) => length,
            // The filter describes a closed connection better.
            Err(error) if is_end(error.kind()) => 0,
            Err(error) if is_timeout(error.kind()) => {
                return Err("accepts connections, but does not answer TLS".to_owned());
            }
            Err(error) => return Err(error.to_string()),
        };
        let taken = filter.receive(&arrived[..length], &mut |_| {});
        failure = taken.err().map(|error| error.to_string());
    }
    wire.clear();
    // In TLS 1.3 the client finishes before the server has verified its certificate, so a rejection arrives
    // later. The end of the stream makes a server that accepts the certificate close the connection too.
    let _ = filter.send(&[], &mut wire);
    let _ = socket.write_all(&wire);
    let _ = socket.shutdown(Shutdown::Write);
    while failure.is_none() && !filter.is_closed() {
        match socket.read(&mut arrived) {
            Ok(0) | Err(_) => break,
            Ok(length) => {
                let taken = filter.receive(&arrived[..length], &mut |_| {});
                failure = taken.err().map(|error| error.to_string());
            }
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Connects. The error is a message for the operator.
pub(super) fn connect((host, port): (&str, u16)) -> Result<TcpStream, String> {
    let addresses = (zooid_proto::address::resolvable(host), port).to_socket_addrs();
    let addresses = addresses.map_err(|error| format!("{host} has no address: {error}"))?;
    let mut why = format!("{host} has no address");
    for address in addresses {
        match TcpStream::connect_timeout(&address, STEP_TIMEOUT) {
            Ok(socket) => {
                let set = socket.set_read_timeout(Some(STEP_TIMEOUT));
                set.and_then(|()| socket.set_write_timeout(Some(STEP_TIMEOUT)))
                    .map_err(|error| error.to_string())?;
                return Ok(socket);
            }
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                why = format!(
                    "nothing listens at {address}: is the server running, and is this its port?"
                );
            }
            Err(error) if is_timeout(error.kind()) => {
                why = format!("no answer from {address}: check the address and any firewall");
            }
            Err(error) => why = format!("{address}: {error}"),
        }
    }
    Err(why)
}

fn is_timeout(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::TimedOut | ErrorKind::WouldBlock)
}

fn is_end(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::ConnectionAborted
    )
}
