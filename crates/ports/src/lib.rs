//! Reserves loopback ports, so that concurrent tests do not collide.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// A range below the ephemeral ports that operating systems assign to clients.
const PORT_RANGE: std::ops::Range<u16> = 24_000..32_000;

/// A port reservation that lasts until it is dropped. A server can still listen on the TCP port.
#[derive(Debug)]
pub struct PortReservation {
    /// The port number.
    pub number: u16,
    /// Binding the UDP port of the same number makes the reservation visible to other processes.
    _reservation: UdpSocket,
}

impl PortReservation {
    /// Reserves a random free port.
    ///
    /// # Panics
    ///
    /// If every port of the range is taken.
    pub fn take() -> PortReservation {
        let at_random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        let first = (at_random % u64::from(PORT_RANGE.end - PORT_RANGE.start)) as u16;
        let mut all = PORT_RANGE
            .cycle()
            .skip(usize::from(first))
            .take(PORT_RANGE.len());
        let free = all.find_map(|number| {
            let _reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
            Some(PortReservation {
                number,
                _reservation,
            })
            .filter(PortReservation::is_free)
        });
        free.expect("a port of 127.0.0.1 between 24000 and 32000 is free")
    }

    /// Returns `true` if no server is listening on the port.
    pub fn is_free(&self) -> bool {
        TcpListener::bind((Ipv4Addr::LOCALHOST, self.number)).is_ok()
    }
}

/// Returns distinct ports on which nothing listens, and reserves them until the process exits.
///
/// Binding port 0 and closing the socket is no substitute: the kernel may give that port to the next socket.
/// Each port costs a file descriptor, so a long-running program should hold a [`PortReservation`] instead.
pub fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| std::mem::ManuallyDrop::new(PortReservation::take()).number)
}

/// Returns one of [`free_ports`].
pub fn free_port() -> u16 {
    let [port] = free_ports();
    port
}

/// Returns the loopback address `host` with one of [`free_ports`].
pub fn free_address(host: [u8; 4]) -> SocketAddr {
    (host, free_port()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_free_port_stays_reserved_and_can_be_listened_on() {
        for port in free_ports::<3>() {
            assert!(UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).is_err());
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        }
    }
}
