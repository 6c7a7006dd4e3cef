//! Finds the addresses of the clients that are connected to other members, for `scope=ensemble`.
//!
//! A member is asked only through what it already offers without a login: the `cons` command if its whitelist allows it,
//! and otherwise `/commands/connections` on its HTTP port.

use crate::admin::member;
use crate::admin::peer_queries::{CandidateAddress, candidate_addresses};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;
use zooid_config::AdminHttps;
use zooid_health::Clients;
use zooid_http::client::Request;
use zooid_model::api::recipes::Recipes;
use zooid_model::api::sessions::{Session, UnavailableMember};
use zooid_model::id::parse_id;
use zooid_runtime::Server;

/// The limit for all queries to one member.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Bounds the load on the other members, however many callers there are.
const CACHE_TTL: Duration = Duration::from_secs(2);

/// An average over a longer time would not be a current rate.
const MAX_RATE_SPAN: Duration = Duration::from_secs(60);

const MAX_MEMBERS: usize = 100;

/// Enough for about 20,000 connections.
const MAX_RESPONSE_BYTES: usize = 10 << 20;

const NOT_ALLOWED: &str = "add cons to its 4lw.commands.whitelist";

/// A connection, with the keys of `/commands/connections`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Connection {
    /// Absent until the connection has a session.
    #[serde(default)]
    session_id: i64,
    remote_socket_address: String,
    established: Option<i64>,
    packets_received: Option<u64>,
    /// Known from the second query on.
    #[serde(skip)]
    requests_per_second: Option<u64>,
}

/// The clients of the other members.
#[derive(Default)]
pub(super) struct PeerClients {
    /// The server ID and the connection, by session ID.
    sessions: HashMap<i64, (i64, Connection)>,
    pub(super) unavailable: Vec<UnavailableMember>,
}

impl PeerClients {
    fn derive_rates(&mut self, earlier: &PeerClients, elapsed: Duration) {
        for (id, (_, now)) in &mut self.sessions {
            let before = earlier
                .sessions
                .get(id)
                .filter(|(_, before)| before.established == now.established);
            let requests = before.and_then(|(_, before)| {
                now.packets_received?.checked_sub(before.packets_received?)
            });
            now.requests_per_second =
                requests.map(|count| (count as f64 / elapsed.as_secs_f64()).round() as u64);
        }
    }

    /// Completes a session, and adds its request rate.
    pub(super) fn describe(&self, server: &Server, mut session: Session) -> Session {
        self.complete_session(&mut session);
        let id = session.session.0;
        session.requests_per_second =
            match server.shared.sessions.get(id).and_then(|it| it.handle()) {
                Some(link) => Some(link.requests_per_second(server.clock.now().mono_ms)),
                None => self
                    .sessions
                    .get(&id)
                    .and_then(|(_, it)| it.requests_per_second),
            };
        session
    }

    /// Fills in what this server does not know about a session.
    fn complete_session(&self, session: &mut Session) {
        if session.client.is_none()
            && let Some((member, connection)) = self.sessions.get(&session.session.0)
        {
            session.client = Some(connection.address());
            session.since_ms = connection.established;
            session.member = Some(*member);
        }
    }

    /// Fills in the addresses of participants. One whose session is hidden from the caller gets none.
    pub(super) fn complete_recipes(&self, found: &mut Recipes) {
        for member in found
            .recipes
            .iter_mut()
            .flat_map(|recipe| &mut recipe.members)
        {
            if let (Some(Some(session)), Some(client @ None)) = (member.session, &mut member.client)
            {
                let peer = self.sessions.get(&session.0);
                *client = peer.map(|(_, connection)| connection.address());
            }
        }
    }
}

impl Connection {
    /// The client's address in the form that local sessions have. Java does not abbreviate IPv6 addresses.
    fn address(&self) -> String {
        let text = &self.remote_socket_address;
        (text.parse::<SocketAddr>()).map_or_else(|_| text.clone(), |address| address.to_string())
    }
}

/// The latest result. Concurrent callers wait for the same round of queries.
#[derive(Default)]
pub(super) struct PeerClientCache(Mutex<Option<(Instant, Arc<PeerClients>)>>);

impl PeerClientCache {
    pub(super) async fn get(&self, server: &Server) -> Arc<PeerClients> {
        let mut cached = self.0.lock().await;
        match &*cached {
            Some((time, clients)) if time.elapsed() < CACHE_TTL => clients.clone(),
            _ => {
                let mut clients = query_peers(server).await;
                if let Some((time, earlier)) = cached
                    .as_ref()
                    .filter(|(time, _)| time.elapsed() < MAX_RATE_SPAN)
                {
                    clients.derive_rates(earlier, time.elapsed());
                }
                let clients = Arc::new(clients);
                *cached = Some((Instant::now(), clients.clone()));
                clients
            }
        }
    }
}

async fn query_peers(server: &Server) -> PeerClients {
    let mut found = PeerClients::default();
    let Some(ensemble) = &server.config().ensemble else {
        return found;
    };
    // The membership has no HTTP ports, so assume that the others are configured like this server.
    let admin = &server.config().admin;
    let http = HttpCommands {
        port: admin.port.to_string(),
        url: admin.command_url.trim_end_matches('/').to_owned(),
    };
    let http = (admin.https != AdminHttps::Only).then_some(http);
    let membership = member::in_force(server);
    let peers = membership
        .members
        .values()
        .filter(|peer| peer.id != ensemble.sid);
    let mut tasks = JoinSet::new();
    for peer in peers.take(MAX_MEMBERS) {
        let (id, places, http) = (peer.id, candidate_addresses(server, peer), http.clone());
        tasks.spawn(async move {
            let result = timeout(QUERY_TIMEOUT, query_peer(id, &places, http)).await;
            (
                id,
                result.unwrap_or_else(|_| Err("it did not respond in time".to_owned())),
            )
        });
    }
    for (member, result) in tasks.join_all().await {
        match result {
            Ok(connections) => {
                let entries = connections
                    .into_iter()
                    .map(|one| (one.session_id, (member, one)));
                found.sessions.extend(entries);
            }
            Err(reason) => found.unavailable.push(UnavailableMember { member, reason }),
        }
    }
    found.unavailable.sort_by_key(|one| one.member);
    found
}

async fn query_peer(
    id: i64,
    places: &[CandidateAddress],
    http: Option<HttpCommands>,
) -> Result<Vec<Connection>, String> {
    let mut first_error = None;
    for place in places {
        let error = match place
            .send_command("cons")
            .await
            .map(|text| parse_cons(&text))
        {
            Ok(Ok(connections)) => return Ok(connections),
            Ok(Err(reason)) => reason.to_owned(),
            Err(error) => format!("cannot query {place}: {error}"),
        };
        if let Some(http) = &http
            && let Some(connections) = http.connections(id, &place.to_string()).await
        {
            return Ok(connections);
        }
        first_error.get_or_insert(error);
    }
    Err(first_error.unwrap_or_else(|| "its server.N line has no client port".to_owned()))
}

fn parse_cons(text: &str) -> Result<Vec<Connection>, &'static str> {
    // A complete list ends with an empty line, and always includes the connection that asked.
    if !text.ends_with("\n\n") {
        return Err(match text {
            _ if text.contains("whitelist") => NOT_ALLOWED,
            _ if text.contains("not currently serving") => "it is not serving",
            _ => "its response to cons is incomplete or too large",
        });
    }
    let connections = Clients::parse(text)
        .connections
        .into_iter()
        .filter_map(|one| {
            Some(Connection {
                session_id: parse_id(one.fields.get("sid")?)?,
                established: one.number("est").map(u64::cast_signed),
                packets_received: one.number("recved"),
                requests_per_second: None,
                remote_socket_address: one.client,
            })
        });
    Ok(connections.collect())
}

/// The port and URL of the AdminServer commands.
#[derive(Clone)]
struct HttpCommands {
    port: String,
    url: String,
}

impl HttpCommands {
    /// Lists the connections of the server on the host of `client_address`, if it reports the server ID `id`.
    async fn connections(&self, id: i64, client_address: &str) -> Option<Vec<Connection>> {
        #[derive(Deserialize)]
        struct Configuration {
            server_id: i64,
        }

        #[derive(Deserialize)]
        struct Connections {
            connections: Vec<Connection>,
            secure_connections: Vec<Connection>,
        }

        let address = format!("{}:{}", client_address.rsplit_once(':')?.0, self.port);
        // On a shared host, another member may hold the port.
        let configuration: Configuration = self.run(&address, "configuration").await?;
        if configuration.server_id != id {
            return None;
        }
        let mut all: Connections = self.run(&address, "connections").await?;
        all.connections.append(&mut all.secure_connections);
        Some(all.connections)
    }

    async fn run<T: DeserializeOwned>(&self, address: &str, command: &str) -> Option<T> {
        let request = Request::get(address, &format!("{}/{command}", self.url), QUERY_TIMEOUT);
        let response = request.send().await.ok()?;
        serde_json::from_str(&response.text(MAX_RESPONSE_BYTES).await.ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONS: &str = " /[0:0:0:0:0:0:0:1]:5000[1](queued=0,recved=1,sent=1,sid=0x2a,lop=PING,est=77,to=30000)\n \
                        /127.0.0.1:5001[0](queued=0,recved=1,sent=0)\n\n";

    #[test]
    fn a_rate_needs_two_samples_of_one_connection() {
        let sample = |text: &str| PeerClients {
            sessions: [(0x2a, (2, parse_cons(text).unwrap().remove(0)))].into(),
            unavailable: Vec::new(),
        };
        for (established, expected) in [("est=77", Some(50)), ("est=99", None)] {
            let mut later = sample(
                &CONS
                    .replace("recved=1", "recved=101")
                    .replace("est=77", established),
            );
            later.derive_rates(&sample(CONS), Duration::from_secs(2));
            assert_eq!(later.sessions[&0x2a].1.requests_per_second, expected);
        }
    }

    #[test]
    fn cons_gives_the_connections_that_have_a_session() {
        let [connection] = &parse_cons(CONS).unwrap()[..] else {
            panic!("expected one connection");
        };
        assert_eq!(
            (connection.session_id, connection.established),
            (0x2a, Some(77))
        );
        assert_eq!(connection.address(), "[::1]:5000");
    }

    #[test]
    fn a_refused_or_truncated_list_is_not_an_empty_one() {
        let refusal = "cons is not executed because it is not in the whitelist.\n";
        assert_eq!(parse_cons(refusal), Err(NOT_ALLOWED));
        assert!(parse_cons("").is_err());
        assert!(parse_cons(&CONS[..CONS.len() - 1]).is_err());
    }
}
