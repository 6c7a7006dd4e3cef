//! Resolves and connects to other members. The last successful result for each name is cached, so
//! that members can connect while DNS is slow or unavailable.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use zooid_proto::address;

/// How long to wait for a fresh result before using the cached one.
const FRESH_RESULT_TIMEOUT: Duration = Duration::from_millis(100);

/// How often member names are resolved to keep the cache fresh.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The cache size limit. Other servers can announce any number of names.
const MAX_NAMES: usize = 1024;

/// How long to wait for one address before trying the next in parallel.
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(50);

type LookupFuture = Pin<Box<dyn Future<Output = io::Result<Vec<IpAddr>>> + Send>>;

/// A caching DNS resolver.
pub struct DnsResolver {
    lookup: fn(String) -> LookupFuture,
    cache: Mutex<BTreeMap<String, watch::Sender<DnsCacheEntry>>>,
    /// The host names of all members.
    members: Mutex<Vec<String>>,
}

/// The cache entry for one name.
#[derive(Clone, Default)]
struct DnsCacheEntry {
    /// Whether a query is in flight. It can outlive its caller and serve the next one.
    in_flight: bool,
    /// The last successful result.
    addresses: Vec<IpAddr>,
    /// The error of the last query, if it failed.
    failure: Option<String>,
}

impl Default for DnsResolver {
    fn default() -> DnsResolver {
        DnsResolver::new(|host| {
            Box::pin(async move {
                let found = tokio::net::lookup_host((host, 0)).await?;
                Ok(found.map(|address| address.ip()).collect())
            })
        })
    }
}

impl DnsResolver {
    fn new(lookup: fn(String) -> LookupFuture) -> DnsResolver {
        DnsResolver {
            lookup,
            cache: Mutex::default(),
            members: Mutex::default(),
        }
    }

    /// Resolves the members' names now and refreshes them periodically.
    pub fn follow(self: &Arc<Self>, hosts: Vec<String>) {
        for host in &hosts {
            self.start_query(host);
        }
        let first = std::mem::replace(&mut *self.members.lock(), hosts).is_empty();
        if !first {
            return;
        }
        let names = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(REFRESH_INTERVAL).await;
                let Some(names) = names.upgrade() else {
                    return;
                };
                let hosts = names.members.lock().clone();
                for host in hosts {
                    names.start_query(&host);
                }
            }
        });
    }

    /// Resolves a host. `timeout` is the timeout for a name with no cached result.
    async fn addresses(&self, host: &str, timeout: Duration) -> Result<Vec<IpAddr>, String> {
        if let Some(ip) = address::ip(host) {
            return Ok(vec![ip]);
        }
        let mut answer = self.start_query(host);
        let is_known = !answer.borrow().addresses.is_empty();
        let timeout = if is_known {
            FRESH_RESULT_TIMEOUT
        } else {
            timeout
        };
        let answered = answer.wait_for(|answer| !answer.in_flight);
        let in_time = tokio::time::timeout(timeout, answered).await.is_ok();
        let answer = answer.borrow().clone();
        match answer.failure {
            _ if !answer.addresses.is_empty() => Ok(answer.addresses),
            Some(failure) if in_time => Err(failure),
            _ => Err(format!(
                "DNS lookup timed out after {} ms",
                timeout.as_millis()
            )),
        }
    }

    /// Whether a host has this address according to the cache. Sends no query.
    pub fn is_at(&self, host: &str, address: IpAddr) -> bool {
        if let Some(own) = address::ip(host) {
            return own == address;
        }
        let known = self.cache.lock();
        let answer = known.get(host);
        answer.is_some_and(|answer| answer.borrow().addresses.contains(&address))
    }

    /// Starts a query for a name, unless one is in flight.
    fn start_query(&self, host: &str) -> watch::Receiver<DnsCacheEntry> {
        let mut known = self.cache.lock();
        if known.len() >= MAX_NAMES && !known.contains_key(host) {
            known.pop_first();
        }
        let answer = known.entry(host.to_owned()).or_default();
        let receiver = answer.subscribe();
        let begins = |answer: &mut DnsCacheEntry| !std::mem::replace(&mut answer.in_flight, true);
        if address::ip(host).is_none() && answer.send_if_modified(begins) {
            let (answer, looking) = (answer.clone(), (self.lookup)(host.to_owned()));
            tokio::spawn(async move {
                let found = looking.await;
                answer.send_modify(|answer| {
                    answer.in_flight = false;
                    answer.failure = match found {
                        Ok(found) if !found.is_empty() => {
                            answer.addresses = found;
                            None
                        }
                        Ok(_) => Some("the host name does not resolve to an address".to_owned()),
                        Err(error) => Some(error.to_string()),
                    };
                });
            });
        }
        receiver
    }

    /// Connects to the first of `places` (`host:port`) that accepts, and returns which one it was.
    /// Resolving and connecting have separate timeouts.
    pub async fn connect(
        self: Arc<Self>,
        places: Vec<String>,
        timeout: Duration,
    ) -> Result<(TcpStream, String), ConnectError> {
        let connect = move |place: String| {
            let names = self.clone();
            async move { names.connect_to(place, timeout).await }
        };
        first_of(places, connect).await
    }

    async fn connect_to(
        &self,
        place: String,
        timeout: Duration,
    ) -> Result<(TcpStream, String), ConnectError> {
        let Some((host, port)) = address::split(&place) else {
            return Err(format!("{place}: expected HOST:PORT").into());
        };
        let found = self.addresses(host, timeout).await;
        let mut found = found.map_err(|why| format!("{place}: {why}"))?;
        // Java members listen only on the IPv4 address of their name.
        found.sort_by_key(IpAddr::is_ipv6);
        let is_name = address::ip(host).is_none();
        let literal = address::resolvable(host).to_owned();
        let name = place.clone();
        let connect = move |ip: IpAddr| {
            // A literal is dialled as written, because `IpAddr` has no zone.
            let (target, shown) = match is_name {
                true => (ip.to_string(), format!("{name} ({ip})")),
                false => (literal.clone(), name.clone()),
            };
            async move {
                let connecting = TcpStream::connect((target, port));
                match tokio::time::timeout(timeout, connecting).await {
                    Ok(Ok(stream)) => Ok(stream),
                    Ok(Err(error)) => Err(ConnectError {
                        message: format!("{shown}: {error}"),
                        is_port_closed: error.kind() == io::ErrorKind::ConnectionRefused,
                    }),
                    Err(_) => {
                        Err(format!("{shown}: no answer in {} ms", timeout.as_millis()).into())
                    }
                }
            }
        };
        Ok((first_of(found, connect).await?, place))
    }
}

/// Why none of a peer's addresses accepted a connection.
#[derive(Debug)]
pub struct ConnectError {
    /// Each address, and why it failed.
    pub message: String,
    /// Whether one of the hosts is reachable, and refused the connection.
    pub is_port_closed: bool,
}

impl From<String> for ConnectError {
    fn from(message: String) -> ConnectError {
        ConnectError {
            message,
            is_port_closed: false,
        }
    }
}

/// Returns the first successful attempt. Attempts are staggered: an unresponsive address delays the
/// next only briefly, and after a success no further address is tried.
async fn first_of<A, S, C>(all: Vec<A>, connect: impl Fn(A) -> C) -> Result<S, ConnectError>
where
    S: Send + 'static,
    C: Future<Output = Result<S, ConnectError>> + Send + 'static,
{
    let (mut failures, mut is_port_closed) = (Vec::new(), false);
    let mut untried = all.into_iter();
    let mut trying = JoinSet::new();
    loop {
        if let Some(one) = untried.next() {
            trying.spawn(connect(one));
        } else if trying.is_empty() {
            let message = match failures.is_empty() {
                true => "no address".to_owned(),
                false => failures.join("; "),
            };
            return Err(ConnectError {
                message,
                is_port_closed,
            });
        }
        let pause = tokio::time::sleep(CONNECTION_ATTEMPT_DELAY);
        let tried = tokio::select! {
            Some(tried) = trying.join_next() => tried,
            () = pause, if untried.len() > 0 => continue,
        };
        match tried {
            Ok(Ok(success)) => return Ok(success),
            Ok(Err(error)) => {
                is_port_closed |= error.is_port_closed;
                failures.push(error.message);
            }
            Err(error) => failures.push(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};
    use tokio::net::TcpListener;
    use tokio::sync::Semaphore;

    const TIMEOUT: Duration = Duration::from_secs(60);

    async fn answer(address: &'static str) -> Result<&'static str, ConnectError> {
        match address {
            "silent" => std::future::pending().await,
            "refused" => Err("refused".to_owned().into()),
            _ => Ok(address),
        }
    }

    #[tokio::test]
    async fn the_first_address_that_answers_is_used() {
        for (addresses, reached) in [
            (&["a", "b"][..], Ok("a")),
            (&["silent", "b"], Ok("b")),
            (&["refused", "b"], Ok("b")),
            (&["silent", "refused", "silent", "d"], Ok("d")),
            (&["refused", "refused"], Err("refused; refused")),
            (&[], Err("no address")),
        ] {
            let got = first_of(addresses.to_vec(), answer).await;
            assert_eq!(got.as_ref().copied().map_err(|it| &*it.message), reached);
        }
    }

    #[tokio::test]
    async fn a_name_is_reached_at_any_of_its_addresses() {
        let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let lookup = |_| -> LookupFuture {
            Box::pin(async { Ok(vec![[127, 0, 0, 1].into(), [127, 0, 0, 2].into()]) })
        };
        let names = Arc::new(DnsResolver::new(lookup));
        let places = vec![format!("zk:{port}")];
        let (stream, place) = names.connect(places.clone(), TIMEOUT).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap().ip().to_string(), "127.0.0.2");
        assert_eq!([place], *places);
    }

    #[tokio::test]
    async fn an_error_names_each_address_and_the_reason() {
        let port = zooid_ports::free_port();
        let lookup = |_| -> LookupFuture { Box::pin(async { Err(io::Error::other("unknown")) }) };
        let names = Arc::new(DnsResolver::new(lookup));
        let places = vec![format!("127.0.0.1:{port}"), "zk:1".to_owned()];
        let unresolved = names.clone().connect(places[1..].to_vec(), TIMEOUT).await;
        assert!(!unresolved.unwrap_err().is_port_closed);
        let error = names.connect(places, TIMEOUT).await.unwrap_err();
        assert!(error.is_port_closed);
        let why = error.message;
        assert!(
            why.contains(&format!("127.0.0.1:{port}: Connection refused")),
            "{why}"
        );
        assert!(why.contains("zk:1: unknown"), "{why}");
    }

    /// Gates the first response of the mock resolver.
    static ANSWERS: Semaphore = Semaphore::const_new(0);

    /// Set once the mock resolver has become unavailable.
    static AWAY: AtomicBool = AtomicBool::new(false);

    #[tokio::test]
    async fn a_cached_result_survives_a_dns_outage() {
        let lookup = |host: String| -> LookupFuture {
            Box::pin(async move {
                match (AWAY.load(Ordering::Relaxed), &*host) {
                    (true, "silent") => std::future::pending().await,
                    (true, _) => Err(io::Error::other("away")),
                    (false, _) => {
                        let _open = ANSWERS.acquire().await;
                        Ok(vec![[10, 0, 0, 1].into()])
                    }
                }
            })
        };
        let names = DnsResolver::new(lookup);
        let moment = Duration::from_millis(1);
        for name in ["silent", "refused"] {
            let why = names.addresses(name, moment).await.unwrap_err();
            assert!(why.contains("timed out after 1 ms"), "{why}");
        }
        // The query continues after its caller has timed out.
        ANSWERS.add_permits(1);
        for name in ["silent", "refused"] {
            assert!(names.addresses(name, TIMEOUT).await.is_ok());
        }
        AWAY.store(true, Ordering::Relaxed);
        for name in ["silent", "refused", "silent"] {
            let found = names.addresses(name, TIMEOUT).await.unwrap();
            assert_eq!(found, [IpAddr::from([10, 0, 0, 1])]);
        }
        assert_eq!(names.addresses("new", TIMEOUT).await.unwrap_err(), "away");
    }
}
