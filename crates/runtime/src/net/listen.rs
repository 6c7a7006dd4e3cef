//! Binds and accepts on a port at every address of a host name.
//!
//! Binding and accepting are separate steps, so that startup can reserve its ports before it
//! touches any data.

use crate::net::during_load::EarlyConnections;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use zooid_proto::address::{ip, is_wildcard, resolvable, zone};

/// The default listen backlog.
const DEFAULT_BACKLOG: i32 = 1024;

/// Returns one spelling for all forms of an IP literal. A membership change rewrites IPv6 addresses in Java's
/// form, which must not move a listener.
pub(crate) fn normalise_host(host: &str) -> String {
    match (ip(host), zone(host)) {
        (Some(ip), Some(zone)) => format!("{ip}%{zone}"),
        (Some(ip), None) => ip.to_canonical().to_string(),
        (None, _) => host.to_owned(),
    }
}

/// A reserved port. As in Java, incoming connections wait in the backlog.
///
/// The sockets already listen, because binding alone reserves nothing: of two sockets bound with
/// `SO_REUSEADDR`, the first to listen gets the port.
#[derive(Debug)]
pub struct BoundPort(Vec<Socket>, EarlyConnections);

impl BoundPort {
    /// Creates an empty set of sockets, for a server that has no address yet.
    pub fn empty() -> BoundPort {
        BoundPort(Vec::new(), EarlyConnections::default())
    }

    /// Binds `port` at every address of `host`. Without a host, or with an unspecified address such as
    /// `0.0.0.0`, that is all addresses of both families, as in Java.
    pub async fn new(host: Option<&str>, port: u16) -> io::Result<BoundPort> {
        match host.filter(|host| !is_wildcard(host)) {
            Some(host) => {
                let found = tokio::net::lookup_host((resolvable(host), port)).await?;
                BoundPort::at(found.collect())
            }
            // Fall back to IPv4 if the system has no IPv6.
            None => match bind((Ipv6Addr::UNSPECIFIED, port).into()) {
                Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                    BoundPort::at(vec![(Ipv4Addr::UNSPECIFIED, port).into()])
                }
                bound => Ok(BoundPort(vec![bound?], EarlyConnections::default())),
            },
        }
    }

    /// Binds each of the addresses.
    ///
    /// A non-local address is skipped if another one can be bound. A port in use at any address is
    /// an error, because this server and another program would each answer on some of them.
    pub fn at(mut addresses: Vec<SocketAddr>) -> io::Result<BoundPort> {
        // Sort IPv4 first, because Java binds, dials and reports that address.
        addresses.sort_unstable();
        addresses.dedup();
        let mut sockets: Vec<Socket> = Vec::new();
        let mut last = io::Error::new(
            io::ErrorKind::NotFound,
            "the host name does not resolve to an address",
        );
        for mut address in addresses {
            if let (0, Some(first)) = (address.port(), sockets.first()) {
                // Port 0 must resolve to the same port on every address.
                let first = first.local_addr()?.as_socket();
                address.set_port(first.map_or(0, |first| first.port()));
            }
            match bind(address) {
                Ok(socket) => sockets.push(socket),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
                Err(error) => last = error,
            }
        }
        if sockets.is_empty() {
            return Err(last);
        }
        Ok(BoundPort(sockets, EarlyConnections::default()))
    }

    /// Tells `zooid status` that the server is starting, until this is cancelled. Other clients keep waiting.
    pub(crate) async fn announce_start(&mut self) -> std::convert::Infallible {
        self.1.hold(&self.0).await
    }

    /// Returns the listening sockets, for a caller with its own accept loop.
    pub fn into_sockets(self) -> Vec<std::net::TcpListener> {
        self.0.into_iter().map(Into::into).collect()
    }

    /// Starts accepting. A `backlog` of 0 or less selects the default.
    pub fn listen(self, backlog: i32) -> io::Result<Listener> {
        let sockets = self.0.into_iter().map(|socket| {
            if backlog > 0 {
                socket.listen(backlog)?;
            }
            TcpListener::from_std(socket.into())
        });
        Ok(Listener {
            sockets: sockets.collect::<io::Result<_>>()?,
            next_socket: 0,
            early: self.1,
        })
    }

    /// Resets incoming connections until [`RejectingListener::open`]. Otherwise other members would wait for
    /// a server that completes the TCP handshake but never responds.
    pub fn refuse(self) -> io::Result<RejectingListener> {
        let mut listener = self.listen(0)?;
        let (open, mut opened) = oneshot::channel();
        let refusing = tokio::spawn(async move {
            loop {
                let accepted = tokio::select! {
                    biased;
                    _ = &mut opened => return listener,
                    accepted = listener.accept() => accepted,
                };
                match accepted {
                    Ok((stream, _)) => {
                        let _ = SockRef::from(&stream).set_linger(Some(Duration::ZERO));
                    }
                    // This usually means that file descriptors ran out.
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        });
        Ok(RejectingListener { open, refusing })
    }
}

/// A bound port that resets all connections. Dropping it releases the port.
#[derive(Debug)]
pub struct RejectingListener {
    open: oneshot::Sender<()>,
    refusing: JoinHandle<Listener>,
}

impl RejectingListener {
    /// Stops resetting connections and returns the listener.
    pub async fn open(self) -> io::Result<Listener> {
        let _ = self.open.send(());
        self.refusing.await.map_err(io::Error::other)
    }
}

/// Returns the addresses that [`BoundPort::new`] would bind if the port were free. It blocks, and never listens.
pub(crate) fn probe(host: Option<&str>, port: u16) -> io::Result<Vec<IpAddr>> {
    let host = host.filter(|host| !is_wildcard(host));
    // Only a privileged port can fail because of its number.
    let port = if port < 1024 { port } else { 0 };
    let mut bindable = Vec::new();
    let mut last = io::Error::new(
        io::ErrorKind::NotFound,
        "the host name does not resolve to an address",
    );
    for address in (host.map_or("0.0.0.0", resolvable), port).to_socket_addrs()? {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None);
        let bound = socket.and_then(|socket| {
            socket.set_reuse_address(true)?;
            socket.bind(&address.into())
        });
        match bound {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => last = error,
            _ => bindable.push(address.ip()),
        }
    }
    if bindable.is_empty() {
        return Err(last);
    }
    Ok(bindable)
}

/// Whether this machine has the address of `host`. It blocks for a DNS lookup.
pub fn is_local(host: &str) -> bool {
    std::net::TcpListener::bind((resolvable(host), 0)).is_ok()
}

fn bind(address: SocketAddr) -> io::Result<Socket> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // The socket for all addresses serves both families, whatever the system's default is.
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    socket.set_reuse_address(true)?;
    socket.set_tcp_nodelay(true)?;
    socket.bind(&address.into())?;
    socket.listen(DEFAULT_BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Binds a port and starts accepting.
pub async fn listen(host: Option<&str>, port: u16, backlog: i32) -> io::Result<Listener> {
    BoundPort::new(host, port).await?.listen(backlog)
}

/// Accepts connections at all addresses of one port.
#[derive(Debug, Default)]
pub struct Listener {
    /// Empty if the port is not configured.
    sockets: Vec<TcpListener>,
    /// The socket to poll first. It rotates so that a busy address cannot starve the others.
    next_socket: usize,
    early: EarlyConnections,
}

impl Listener {
    /// Accepts the next connection on any address.
    pub async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        if let Some(accepted) = self.early.pop() {
            return accepted;
        }
        poll_fn(|context| {
            let count = self.sockets.len();
            for next in (0..count).map(|step| (self.next_socket + step) % count) {
                if let Poll::Ready(accepted) = self.sockets[next].poll_accept(context) {
                    self.next_socket = (next + 1) % count;
                    return Poll::Ready(accepted);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Whether no other machine can connect.
    pub(crate) fn is_loopback_only(&self) -> bool {
        let mut addresses = self.sockets.iter().filter_map(|it| it.local_addr().ok());
        addresses.all(|it| it.ip().to_canonical().is_loopback())
    }

    /// Returns the first address, or `None` if there is no socket.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.sockets.first()?.local_addr().ok()
    }

    /// Returns all bound addresses.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        let sockets = self.sockets.iter();
        sockets.flat_map(TcpListener::local_addr).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    async fn answers(listener: &mut Listener, at: SocketAddr) {
        let (accepted, client) = tokio::join!(listener.accept(), TcpStream::connect(at));
        client.unwrap_or_else(|error| panic!("{at}: {error}"));
        let has_it = cfg!(target_os = "linux");
        assert_eq!(accepted.unwrap().0.nodelay().unwrap(), has_it);
    }

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[tokio::test]
    async fn all_addresses_of_a_name_are_served() {
        let bound = BoundPort::at(addresses(&["127.0.0.2:0", "127.0.0.1:0", "127.0.0.2:0"]));
        let mut listener = bound.unwrap().listen(0).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(listener.addresses().len(), 2);
        for host in [[127, 0, 0, 2], [127, 0, 0, 1], [127, 0, 0, 1]] {
            answers(&mut listener, (host, port).into()).await;
        }
    }

    #[tokio::test]
    async fn an_unspecified_address_is_all_of_both_families() {
        for host in [None, Some("0.0.0.0"), Some("::")] {
            let mut listener = listen(host, 0, 0).await.unwrap();
            let at = listener.local_addr().unwrap();
            answers(&mut listener, ([127, 0, 0, 1], at.port()).into()).await;
            // The machine may have no IPv6.
            if at.is_ipv6() && std::net::TcpListener::bind("[::1]:0").is_ok() {
                answers(&mut listener, (Ipv6Addr::LOCALHOST, at.port()).into()).await;
            }
        }
    }

    #[test]
    fn an_address_of_another_machine_is_left_out_and_a_taken_port_is_not() {
        // 192.0.2.0/24 is reserved for documentation, so it is never local.
        let bound = BoundPort::at(addresses(&["192.0.2.1:0", "127.0.0.1:0"])).unwrap();
        assert_eq!(bound.0.len(), 1);
        assert!(BoundPort::at(addresses(&["192.0.2.1:0"])).is_err());
        let taken = bound.0[0].local_addr().unwrap().as_socket().unwrap();
        let beside = SocketAddr::from(([127, 0, 0, 2], taken.port()));
        let error = BoundPort::at(vec![beside, taken]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn a_port_refuses_until_it_is_opened() {
        let bound = BoundPort::at(addresses(&["127.0.0.1:0"])).unwrap();
        let at = bound.0[0].local_addr().unwrap().as_socket().unwrap();
        let refusing = bound.refuse().unwrap();
        let mut early = TcpStream::connect(at).await.unwrap();
        assert!(early.read_u8().await.is_err());
        let mut listener = refusing.open().await.unwrap();
        answers(&mut listener, at).await;
        drop(BoundPort::at(vec![at]).unwrap_err());
    }

    #[test]
    fn a_port_that_is_bound_cannot_be_taken() {
        let bound = BoundPort::at(addresses(&["127.0.0.1:0"])).unwrap();
        let taken = bound.0[0].local_addr().unwrap().as_socket().unwrap();
        assert!(std::net::TcpListener::bind(taken).is_err());
    }
}
