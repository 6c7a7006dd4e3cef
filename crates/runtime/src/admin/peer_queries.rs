//! Sends four-letter words to the client ports of other members, which may run Apache ZooKeeper.

use crate::Server;
use crate::net::filtered_socket::FilteredSocket;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use zooid_proto::address;
use zooid_proto::members::{ClientAddress, Member};
use zooid_tls::Context;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Large enough for `mntr`.
const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// A candidate client address of another member.
pub struct CandidateAddress {
    host: String,
    port: u16,
    /// The TLS context, if the port requires TLS.
    tls: Option<Context>,
    /// This server's address, if it listens on the same port.
    local_address: Option<SocketAddr>,
}

impl fmt::Display for CandidateAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&address::join(&self.host, self.port))
    }
}

/// Returns a member's candidate addresses, plaintext first. A port that the membership omits is assumed to be
/// this server's.
pub fn candidate_addresses(server: &Server, member: &Member) -> Vec<CandidateAddress> {
    let known = server.member().map(|own| own.hosts.of(member.id));
    let hosts = member_hosts(member, known.unwrap_or_default());
    let mut candidates = Vec::new();
    let mut add = |listed, own: Option<SocketAddr>, tls: Option<&Context>| {
        for (host, port) in client_addresses(listed, &hosts, own.map(|own| own.port())) {
            candidates.push(CandidateAddress {
                host,
                port,
                tls: tls.cloned(),
                local_address: own.filter(|own| own.port() == port),
            });
        }
    };
    // A line with only a TLS address implies no plaintext port.
    let own = (*server.client_address.read())
        .filter(|_| member.client.is_none() || member.plaintext_client().is_some());
    add(member.plaintext_client(), own, None);
    if let Some(tls) = &server.security.clients {
        add(member.secure_client(), server.tls_address(), Some(tls));
    }
    candidates
}

/// Returns a member's candidate addresses, each with the context that it needs for TLS.
pub fn client_ports(server: &Server, member: &Member) -> Vec<(String, Option<Context>)> {
    let candidates = candidate_addresses(server, member).into_iter();
    candidates.map(|it| (it.to_string(), it.tls)).collect()
}

/// A member's hosts. If it is listed with a wildcard, which would reach this machine, the `known` ones replace it.
fn member_hosts(member: &Member, known: Vec<String>) -> Vec<String> {
    let listed: Vec<String> = (member.addresses.iter().map(|own| own.host.clone())).collect();
    let has_wildcard = listed.iter().any(|host| address::is_wildcard(host));
    if has_wildcard && !known.is_empty() {
        known
    } else {
        listed
    }
}

/// Expands a member's `listed` address. A wildcard stands for its `hosts`, and a missing port for `own`.
fn client_addresses(
    listed: Option<ClientAddress>,
    hosts: &[String],
    own: Option<u16>,
) -> Vec<(String, u16)> {
    let hosts = hosts.iter().cloned();
    let Some(client) = listed else {
        return hosts.zip(own.into_iter().cycle()).collect();
    };
    if !address::is_wildcard(&client.host) {
        return vec![(client.host.clone(), client.port)];
    }
    hosts.map(|host| (host, client.port)).collect()
}

impl CandidateAddress {
    /// Returns the port if this server has the same one.
    pub(super) fn local_port(&self) -> Option<u16> {
        self.local_address.map(|own| own.port())
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub(super) fn at_port(self, port: u16) -> CandidateAddress {
        CandidateAddress {
            port,
            local_address: None,
            ..self
        }
    }

    /// Sends a four-letter word and returns the response. Fails with `AddrInUse` if the address is this server's.
    pub async fn send_command(&self, question: &str) -> io::Result<String> {
        let socket = TcpStream::connect((address::resolvable(&self.host), self.port)).await?;
        let (there, here) = (socket.peer_addr()?.ip(), socket.local_addr()?.ip());
        let listens_there = |own: SocketAddr| own.ip().is_unspecified() || own.ip() == there;
        if there == here && self.local_address.is_some_and(listens_there) {
            let why =
                "that address is this server's own; add the client ports to the server.N lines";
            return Err(io::Error::new(ErrorKind::AddrInUse, why));
        }
        let filter = self.tls.as_ref().map(|tls| tls.connect(&self.host));
        let mut wire = FilteredSocket::with(socket, filter);
        wire.peer_handshake(HANDSHAKE_TIMEOUT).await?;
        let (mut from, mut to) = wire.split();
        to.write_all(question.as_bytes()).await?;
        let mut answer = Vec::new();
        while answer.len() < MAX_RESPONSE_BYTES {
            match from.read().await {
                Ok(more) if more.is_empty() => break,
                Ok(more) => answer.extend(more),
                // Java closes before it has read what follows the word, which resets the connection.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => break,
                Err(error) => return Err(error),
            }
        }
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::members::Membership;

    #[test]
    fn a_member_listed_with_a_wildcard_is_asked_at_its_known_host() {
        let text =
            "server.1=0.0.0.0:2888:3888;2181\nserver.2=zk2:2888:3888;2181\nserver.3=zk3:2888:3888";
        let members = Membership::parse(text, true).unwrap().members;
        for (id, expected) in [(1, "known"), (2, "zk2")] {
            let hosts = member_hosts(&members[&id], vec!["known".to_owned()]);
            let addresses = client_addresses(members[&id].plaintext_client(), &hosts, None);
            assert_eq!(addresses, [(expected.to_owned(), 2181)]);
        }
    }
}
