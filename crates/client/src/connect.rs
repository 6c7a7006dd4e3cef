//! Resolves a server name and connects to it.
//!
//! A name can resolve to many servers, so every attempt repeats the lookup and tries all addresses
//! (`StaticHostProvider` in Java).

use std::hash::{BuildHasher, Hash, RandomState};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zooid_proto::filter::FilterError;

use crate::error::FailureKind;
use crate::stream::is_refusal;
use crate::transport::{Dialer, Transport};

/// Delay before the next address is tried concurrently, so that an unresponsive address does not
/// block the others.
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Maximum number of shares into which a host's timeout is divided among its addresses.
///
/// An unresponsive address must leave time to retry the others, which may have been in an election.
/// Smaller shares would be too short on a slow network.
const MAX_TIMEOUT_SHARES: usize = 5;

/// The outcome of a connection attempt.
#[derive(Default)]
pub(crate) struct ConnectResult {
    pub(crate) transport: Option<Transport>,
    /// Addresses of the name that may still be tried.
    pub(crate) left: Vec<SocketAddr>,
    /// The number of addresses that the lookup returned.
    pub(crate) count: usize,
    pub(crate) failures: Vec<ConnectFailure>,
}

/// The reason that a server did not accept the session.
#[derive(Debug, Clone)]
pub(crate) struct ConnectFailure {
    /// `None` if the name did not resolve to an address.
    pub(crate) address: Option<SocketAddr>,
    pub(crate) reason: String,
    pub(crate) refused: bool,
    pub(crate) kind: FailureKind,
    /// Whether the failure is permanent, as with an expired certificate.
    pub(crate) is_permanent: bool,
}

impl ConnectFailure {
    pub(crate) fn new(address: Option<SocketAddr>, error: &io::Error) -> ConnectFailure {
        ConnectFailure {
            address,
            reason: describe_io_error(error),
            refused: error.kind() == io::ErrorKind::ConnectionRefused,
            kind: FailureKind::of(error),
            is_permanent: is_refusal(error),
        }
    }
}

/// Connects to one of `left`, the remainder of `count` addresses. If `left` is empty, resolves
/// `server` (`host:port`) first.
pub(crate) async fn connect_any(
    server: String,
    left: Vec<SocketAddr>,
    count: usize,
    limit: Duration,
) -> ConnectResult {
    let mut reached = ConnectResult {
        left,
        count,
        ..ConnectResult::default()
    };
    if reached.left.is_empty() {
        match within(limit, resolve_host(&server)).await {
            Ok(addresses) => (reached.count, reached.left) = (addresses.len(), addresses),
            Err(error) => {
                let mut failure = ConnectFailure::new(None, &error);
                if failure.kind != FailureKind::TimedOut {
                    failure.kind = FailureKind::Unresolved;
                }
                reached.failures.push(failure);
                return reached;
            }
        }
    }
    let limit = limit / reached.count.clamp(1, MAX_TIMEOUT_SHARES) as u32;
    let mut waiting = reached.left.clone().into_iter();
    let mut trying = JoinSet::new();
    loop {
        if let Some(address) = waiting.next() {
            trying.spawn(async move { (address, within(limit, open(address)).await) });
        }
        match timeout(CONNECTION_ATTEMPT_DELAY, trying.join_next()).await {
            // The head start has elapsed, so try the next address too.
            Err(_) => {}
            Ok(None) => return reached,
            Ok(Some(tried)) => {
                let (address, stream) = tried.expect("the connect task does not panic");
                reached.left.retain(|other| *other != address);
                match stream {
                    Ok(stream) => {
                        reached.transport = Some(Transport::Tcp(stream));
                        return reached;
                    }
                    Err(error) => reached
                        .failures
                        .push(ConnectFailure::new(Some(address), &error)),
                }
            }
        }
    }
}

/// Like `reach`, but over a custom transport.
pub(crate) async fn dial(dial: Dialer, server: String, limit: Duration) -> ConnectResult {
    let mut reached = ConnectResult::default();
    match within(limit, dial.connect(&server)).await {
        Ok(wire) => reached.transport = Some(wire),
        Err(error) => reached.failures.push(ConnectFailure::new(None, &error)),
    }
    reached
}

/// Whether `name` consists of labels that are safe to print and to put in a connect string.
pub(crate) fn is_dns_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let mut labels = name.strip_suffix('.').unwrap_or(name).split('.');
    labels.all(|label| !label.is_empty() && label.chars().all(is_plain))
}

pub(crate) async fn resolve_host(server: &str) -> io::Result<Vec<SocketAddr>> {
    let endpoint = zooid_proto::address::endpoint(server)?;
    let mut addresses: Vec<SocketAddr> = lookup_host(endpoint).await?.collect();
    shuffle(&mut addresses);
    Ok(addresses)
}

async fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    // A connection to an unused local port connects to itself if the kernel picks that port as the
    // source.
    if stream.peer_addr()? == stream.local_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    Ok(stream)
}

pub(crate) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let late = || {
        let text = format!("no answer within {} ms", limit.as_millis());
        io::Error::new(io::ErrorKind::TimedOut, text)
    };
    timeout(limit, work).await.unwrap_or_else(|_| Err(late()))
}

/// Formats an OS error without its error number. Filter errors are left unchanged.
pub(crate) fn describe_io_error(error: &io::Error) -> String {
    let text = error.to_string();
    if error
        .get_ref()
        .is_some_and(|inner| inner.is::<FilterError>())
    {
        return text;
    }
    let end = text.find(" (os error").unwrap_or(text.len());
    text[..end].to_lowercase()
}

/// Shuffles `items` differently in each process, to spread clients across the servers.
pub(crate) fn shuffle<T: Hash>(items: &mut [T]) {
    let seed = RandomState::new();
    items.sort_by_cached_key(|item| seed.hash_one(item));
}
